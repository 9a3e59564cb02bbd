//! The state machine that evaluates one batch, on its caller's thread.
//!
//! ```text
//! find replica ─ lease? ─ latch ─▶ AfterLatch ─ lock table ─▶ AfterLocks ─ timestamps, lease
//!      ▲                             ▲             │ conflict: queue up, release the latches
//!      │                             └─ WaitLock ◀─┘◀──────────────────────────┐
//!      │                                                                       │
//!      │ ─▶ AfterLeaseCheck ─ snapshot ─▶ AfterSnapshot ─ evaluate ─┬─ intents of others
//!      │                                                           │
//!      │      reads into the timestamp cache, then ┌────────────────┤
//!      │                                           │                │
//!      │                                no effect ─┤                ├─ effect
//!      │                                           ▼                ▼
//!      └── lease lost ────── lease again ◀── BeforeReply     BeforePropose
//!                                 │                                 │ unreplicated locks
//!            unreplicated locks,  │                                 ▼
//!            releases             ▼                              Propose ─ applied: locks go,
//!                               Done ◀───────────────────────────── then latches
//! ```
//!
//! An evaluation is polled like a future, but takes the time as an argument, so that the simulator
//! can interleave evaluations at each arrow. Production calls [`Evaluation::poll`] in a loop, with
//! a fresh clock reading each time.
//!
//! Timestamps. A read without a timestamp gets the current time once it holds its latches and has
//! no conflicts. The clock is first forwarded past every timestamp in the batch. A
//! non-transactional write or a one-phase commit also gets the current time, which is above every
//! timestamp that this leaseholder served and, by the lease bounds, above those that earlier ones
//! served. An intent, or a commit at a fixed timestamp, may be lower: it must be written above the
//! timestamp cache and the write tracker, or fail. Everything up to the start of the lease counts
//! as read, unless the previous leaseholder handed over its timestamp cache.
//!
//! ```text
//!          (lease start)    closed         reads of others       clock
//! ───────────────┼─────────────┼────────────────┼──────────────────┼────▶
//! intent              at txn.write_timestamp, raised above all three
//! one-phase, no txn                                                 at the present, above all
//! ```
//!
//! Lock waits. [`Progress::WaitLock`] names the lock's holder. The driver polls again when it is
//! woken and also periodically, to learn the current holder. Checking whether that holder is alive
//! is the driver's job.
//!
//! Invariants:
//! 1. A response with data is returned only if the lease was valid both before and after the engine
//!    snapshot was taken. (I1, I2) A proposal carries the sequence of the lease under which it was
//!    evaluated.
//! 2. (I4) Latches are held from before the lock table check until the response. Once the request
//!    is proposed, the store holds them until the command is applied or can no longer be. A request
//!    waits for locks without latches, and then restarts.
//! 3. (I3) Reads are added to the timestamp cache before their latches are released. Writes are
//!    above other transactions' reads, under this lease or earlier ones, and above the closed
//!    timestamp.
//! 4. (I5) An intent is written only if, under the latch, neither the lock table nor the engine has
//!    a lock of another transaction on the key.
//! 5. Nothing is read or written above the batch's deadline: MVCC evaluation checks the final
//!    timestamps against it.
//! 6. An evaluation that was proposed ends in success, in a definite failure, or as ambiguous.
//! 7. An evaluation that is dropped before it is proposed leaves every queue and has no effect.
//! 8. An applied command updates the lock table before its latches are released, even if its caller
//!    has cancelled.

mod classify;
mod lease;
mod load;
mod lock_queries;
mod locking;
mod progress;
mod response;
mod timestamps;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::Waker;

use bytes::Bytes;
use crdb_concurrency::{LatchGuard, LockGuard};
use crdb_keys::{Key, RangeId, Span, Timestamp};
use crdb_proto::kv;
use crdb_proto::kv::error::Kind as ErrorKind;
use crdb_proto::kv::{BatchHeader, BatchRequest, BatchResponse, Response, TxnMeta};
use crdb_storage::evaluate::{Access, EvalError, Evaluated};
use crdb_storage::{Engine, evaluate};

use self::classify::WriteMode;
pub use self::progress::{Progress, YieldPoint};
use crate::admin;
use crate::completion::{Completion, CompletionSlot};
use crate::config::Mono;
use crate::gc;
use crate::guards::{EvalGuards, LockChanges, ProposalGuards};
use crate::handle::{ReplicaHandle, StoreHandle};
use crate::proposal::{Effect, Proposal};
use crate::skipped_locks::SkippedHolders;

enum EvalStage<E: Engine> {
    Start,
    Latching(LatchGuard),
    Latched(LatchGuard),
    Queued(LockGuard),
    Unlocked(LatchGuard),
    CommitWait(EvalGuards, ChosenTimestamps),
    Checked(EvalGuards, ChosenTimestamps),
    Snapshotted(EvalGuards, ChosenTimestamps, E::Snapshot),
    Replying(EvalGuards, ChosenTimestamps, PendingReply),
    Proposing(EvalGuards, ChosenTimestamps, Effect, (Vec<Response>, LockChanges)),
    Proposed(Arc<CompletionSlot>, ChosenTimestamps, Vec<Response>),
    Finished,
}

/// The result of a request that proposes nothing.
struct PendingReply {
    result: Result<Vec<Response>, Box<kv::Error>>,
    changes: LockChanges,
}

/// Timestamps of a request and the lease they were chosen under.
#[derive(Clone, Copy, Debug)]
struct ChosenTimestamps {
    read: Timestamp,
    /// The highest timestamp that the request writes at; the lease must cover it.
    write: Timestamp,
    /// The write timestamp to report in the response.
    wrote: Option<Timestamp>,
    lease_sequence: u64,
}

impl ChosenTimestamps {
    /// Returns the timestamps of a follower read at `read`.
    fn follower_read_timestamps(read: Timestamp) -> Self {
        Self { read, write: Timestamp::ZERO, wrote: None, lease_sequence: 0 }
    }
}

/// The evaluation of one batch. Dropping it releases its latches and its position in a lock queue,
/// but does not cancel a proposal.
pub struct Evaluation<E: Engine> {
    store: StoreHandle<E>,
    request: BatchRequest,
    writes: bool,
    versions: WriteMode,
    spans: Vec<(Span, Access)>,
    replica: Option<Arc<ReplicaHandle>>,
    /// The descriptor that holds all keys of the request.
    descriptor: Option<Arc<kv::RangeDescriptor>>,
    lease_deadline: Mono,
    /// The request's position in the lock queues, kept after a wait so that later requests cannot
    /// overtake it.
    lock_guard: Option<LockGuard>,
    /// The key whose lock the request waits for, and the deadline of that wait.
    lock_deadline: Option<(Key, Mono)>,
    /// Whether the request may still return [`Progress::CheckHolders`].
    checks_holders: bool,
    /// The holders that those checks have found alive.
    checked_holders: BTreeSet<Bytes>,
    stage: EvalStage<E>,
}

impl<E: Engine> std::fmt::Debug for Evaluation<E> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let range = self.replica.as_ref().map(|replica| replica.range_id);
        f.debug_struct("Evaluation").field("range", &range).finish_non_exhaustive()
    }
}

impl<E: Engine> StoreHandle<E> {
    /// Starts the evaluation of `request`; see [`Evaluation`].
    #[must_use]
    pub fn evaluate(&self, request: BatchRequest, now: Mono) -> Evaluation<E> {
        Evaluation::new(self.clone(), request, now)
    }
}

impl<E: Engine> Evaluation<E> {
    fn new(store: StoreHandle<E>, request: BatchRequest, now: Mono) -> Self {
        let writes = request.has_writes();
        let versions = WriteMode::of(&request);
        let spans = evaluate::latch_spans(&request);
        let lease_deadline = now.after(store.shared.config.limits.lease_wait_timeout);
        Self {
            store,
            request,
            writes,
            versions,
            spans,
            replica: None,
            descriptor: None,
            lease_deadline,
            lock_guard: None,
            lock_deadline: None,
            checks_holders: !writes,
            checked_holders: BTreeSet::new(),
            stage: EvalStage::Start,
        }
    }

    /// Whether the request was proposed, and so may take effect even if the evaluation is dropped.
    #[must_use]
    pub fn is_proposed(&self) -> bool {
        matches!(self.stage, EvalStage::Proposed(..))
    }

    /// Range of the request, once found.
    #[must_use]
    pub fn range_id(&self) -> Option<RangeId> {
        self.replica.as_ref().map(|replica| replica.range_id)
    }

    /// The transaction of the request.
    fn txn(&self) -> Option<&TxnMeta> {
        self.header()?.txn.as_ref()
    }

    /// Returns the deadline of the current lock wait, if the request has a lock timeout.
    #[must_use]
    pub fn lock_deadline(&self) -> Option<Mono> {
        self.lock_deadline.as_ref().map(|(_, deadline)| *deadline)
    }

    /// Restarts an evaluation that ended without effect, to retry its request.
    pub fn restart(&mut self, now: Mono) {
        self.lease_deadline = now.after(self.store.shared.config.limits.lease_wait_timeout);
        self.lock_deadline = None;
        self.stage = EvalStage::Start;
    }

    /// Drops the evaluation, and returns its request.
    #[must_use]
    pub fn into_request(self) -> BatchRequest {
        self.request
    }

    /// Cancels the request and returns its error: ambiguous if it was proposed, otherwise
    /// unavailable.
    #[must_use]
    pub fn abandon(self, why: &str) -> BatchResponse {
        let kind = if self.is_proposed() {
            ErrorKind::Ambiguous(kv::Ambiguous {})
        } else {
            ErrorKind::Unavailable(kv::Unavailable {})
        };
        self.failure(why.to_owned(), kind)
    }

    /// Advances to the next yield point or wait. `now` must have been read after the previous call
    /// returned.
    pub fn poll(&mut self, now: Mono, waker: &Waker) -> Progress {
        let progress = self.advance(now, waker);
        if matches!(progress, Progress::Done(_)) {
            // Leave the lock queues here, because the driver may keep the evaluation for a while.
            self.lock_guard = None;
        }
        progress
    }

    fn advance(&mut self, now: Mono, waker: &Waker) -> Progress {
        match std::mem::replace(&mut self.stage, EvalStage::Finished) {
            EvalStage::Start => self.start(now, waker),
            EvalStage::Latching(latch) => self.latch(latch, waker),
            EvalStage::Latched(latch) => self.lock(latch, now, waker),
            EvalStage::Queued(lock_guard) => self.queue(lock_guard, now, waker),
            EvalStage::Unlocked(latch) => self.choose_timestamps(latch, now, waker),
            EvalStage::CommitWait(guards, chosen) => self.check_lease(guards, chosen, now, waker),
            EvalStage::Checked(guards, chosen) => {
                let engine = &self.store.shared.engine;
                let snapshot = match classify::is_export(&self.request) {
                    // A backup must not evict the blocks that statements need.
                    true => engine.uncached_snapshot(),
                    false => engine.short_lived_snapshot(),
                };
                self.stage = EvalStage::Snapshotted(guards, chosen, snapshot);
                Progress::Yield(YieldPoint::AfterSnapshot)
            }
            EvalStage::Snapshotted(guards, chosen, snapshot) => {
                self.run(guards, chosen, &snapshot, now, waker)
            }
            EvalStage::Replying(guards, chosen, outcome) => {
                self.reply(guards, chosen, outcome, now, waker)
            }
            EvalStage::Proposing(guards, chosen, effect, result) => {
                self.propose(guards, chosen, effect, result, now, waker)
            }
            EvalStage::Proposed(slot, chosen, mut responses) => {
                let Some(result) = slot.poll(waker) else {
                    self.stage = EvalStage::Proposed(slot, chosen, responses);
                    return Progress::WaitProposal;
                };
                if let Some(replica) = &self.replica {
                    lock_queries::complete(
                        &self.store,
                        replica,
                        &self.request,
                        &mut responses,
                        now,
                    );
                }
                done(self.proposal_response(result, &chosen, responses))
            }
            EvalStage::Finished => done(self.invalid("the evaluation was polled after its end")),
        }
    }

    fn header(&self) -> Option<&BatchHeader> {
        self.request.header.as_ref()
    }

    fn start(&mut self, now: Mono, waker: &Waker) -> Progress {
        if let Err(response) = self.validate_and_update_clock() {
            return Progress::Done(response);
        }
        let replica = match self.find_replica() {
            Ok(replica) => replica,
            Err(response) => return Progress::Done(response),
        };
        if let Err(response) = self.check_bounds(&replica) {
            return Progress::Done(response);
        }
        self.replica = Some(Arc::clone(&replica));
        if self.serving(&replica).is_none() {
            return self.handle_missing_lease(&replica, now, waker);
        }
        if let Some(response) = self.read_without_waiting(&replica) {
            return done(response);
        }
        self.cover_future_intents();
        replica.served.fetch_add(1, Ordering::Relaxed);
        let latch = match admin::of(&self.request) {
            Some(request) => Some(admin::latch(request, &replica.latches)),
            None if gc::is_gc_batch(&self.request) => {
                replica.latches.try_acquire(&gc::latches(&self.spans))
            }
            None if classify::skips_latches(&self.request) => Some(replica.latches.acquire(&[])),
            None => replica.latches.try_acquire(&self.spans),
        };
        match latch {
            Some(latch) => self.latch(latch, waker),
            None => done(self.queue_full(replica.latches.waits_max())),
        }
    }

    fn latch(&mut self, latch: LatchGuard, waker: &Waker) -> Progress {
        if latch.is_granted(waker) {
            self.stage = EvalStage::Latched(latch);
            Progress::Yield(YieldPoint::AfterLatch)
        } else {
            self.stage = EvalStage::Latching(latch);
            Progress::WaitLatch
        }
    }

    fn find_replica(&self) -> Result<Arc<ReplicaHandle>, Box<BatchResponse>> {
        let range = RangeId(self.header().map_or(0, |header| header.range_id));
        if self.store.is_stopped() {
            return Err(Box::new(self.failure(
                format!("{} is stopping", self.store.shared.config.store_id),
                ErrorKind::Unavailable(kv::Unavailable {}),
            )));
        }
        let first = self.spans.iter().map(|(span, _)| &span.start).min();
        let here = if range == RangeId(0) {
            first.and_then(|first| self.store.find_by_key(first))
        } else {
            self.store.find(range)
        };
        let Some(here) = here.filter(|replica| !replica.is_removed()) else {
            let descriptors = first.and_then(|first| self.store.descriptor_of(first));
            let descriptors = descriptors.iter().map(|descriptor| (**descriptor).clone()).collect();
            return Err(Box::new(self.failure(
                format!("{range} has no replica on {}", self.store.shared.config.store_id),
                ErrorKind::RangeMismatch(kv::RangeMismatch { descriptors }),
            )));
        };
        Ok(here)
    }

    /// Checks that the range holds all keys of the request. The result is cached until the
    /// descriptor changes.
    fn check_bounds(&mut self, replica: &ReplicaHandle) -> Result<(), Box<BatchResponse>> {
        let descriptor = replica.descriptor();
        if self.descriptor.as_ref().is_some_and(|known| Arc::ptr_eq(known, &descriptor)) {
            return Ok(());
        }
        if let Some(error) = evaluate::out_of_bounds(&self.request, &descriptor) {
            return Err(Box::new(self.range_mismatch_response(error)));
        }
        self.descriptor = Some(descriptor);
        Ok(())
    }

    fn run(
        &mut self,
        guards: EvalGuards,
        chosen: ChosenTimestamps,
        snapshot: &E::Snapshot,
        now: Mono,
        waker: &Waker,
    ) -> Progress {
        let Some(replica) = self.replica.clone() else {
            return self.start(now, waker);
        };
        if let Some(request) = admin::of(&self.request) {
            let at = (chosen.write, chosen.lease_sequence);
            let outcome = admin::evaluate(&self.store, &replica, snapshot, request, at, now);
            // A status takes no latch, so a split may have moved its key to another range.
            if matches!(request, kv::request::Kind::RangeStatus(_))
                && let Err(response) = self.check_bounds(&replica)
            {
                return Progress::Done(response);
            }
            return self.run_admin(guards, chosen, outcome);
        }
        let outdated = replica.fence.check(&self.request);
        if let Some(error) = outdated.or_else(|| gc::check(&replica, &self.request)) {
            return self.reply_later(guards, chosen, Err(error), LockChanges::default());
        }
        let limits = &self.store.shared.config.limits;
        if lock_queries::is_lock_table_batch(&self.request) {
            return match lock_queries::query_intents(
                &self.request,
                snapshot,
                limits.locks_shown_max,
            ) {
                Ok(found) => self.reply_later(guards, chosen, Ok(found), LockChanges::default()),
                Err(error) => self.storage_failure(&error),
            };
        }
        let most = limits.skipped_holders_max;
        let skipped = SkippedHolders::new(&replica.live_holders, &self.checked_holders, now, most);
        let evaluated = self.evaluate(&replica, &guards, &chosen, snapshot, &skipped);
        let skipped = skipped.into_holders();
        match evaluated {
            Ok(_) if !skipped.is_empty() && self.checks_holders => {
                self.stage = EvalStage::Start;
                Progress::CheckHolders(skipped)
            }
            Ok(evaluated) => self.accept_evaluated(&replica, guards, chosen, evaluated, now, waker),
            Err(EvalError::Kv(error)) => {
                let changes = classify::lock_changes_after(&error, &self.request);
                self.reply_later(guards, chosen, Err(error), changes)
            }
            Err(EvalError::Intents(intents)) => {
                self.wait_for_intents(&replica, guards, intents, now, waker)
            }
            Err(EvalError::WriteTooOld { newest, .. }) => {
                // Not expected while the lease bounds hold, but harmless: retry above that version.
                self.store.shared.clock.forward(newest);
                self.stage = EvalStage::Unlocked(guards.latch);
                Progress::Yield(YieldPoint::AfterLocks)
            }
            Err(EvalError::Storage(error)) => self.storage_failure(&error),
        }
    }

    /// Fails the request because of a storage error.
    fn storage_failure(&self, error: &crdb_storage::Error) -> Progress {
        if let Some(replica) = &self.replica {
            replica.health.record_error(replica.range_id, error);
        }
        done(self.failure(error.to_string(), ErrorKind::Unavailable(kv::Unavailable {})))
    }

    /// Records the reads of a successful evaluation, and moves on to the reply or the proposal.
    fn accept_evaluated(
        &mut self,
        replica: &ReplicaHandle,
        guards: EvalGuards,
        chosen: ChosenTimestamps,
        evaluated: Evaluated,
        now: Mono,
        waker: &Waker,
    ) -> Progress {
        let chosen = self.raise_timestamps(chosen, &evaluated);
        if !self.lease_still_covers(replica, now, &chosen) {
            drop(guards);
            return self.handle_missing_lease(replica, now, waker);
        }
        self.record_reads(replica, &evaluated.reads);
        self.record_load(replica, &evaluated);
        if let Some(moved) = evaluated.moved {
            let clock = &self.store.shared.clock;
            replica.observed_timestamps.record_commit(moved, chosen.lease_sequence, clock);
            replica.raise_newest_version(moved);
        }
        let Evaluated { responses, batch, stats, locks, resolved, released, .. } = evaluated;
        let changes = LockChanges { locks, resolved, released };
        if batch.is_empty() {
            return self.reply_later(guards, chosen, Ok(responses), changes);
        }
        replica.raise_newest_version(chosen.write);
        // Encode on the caller's thread, because the scheduler thread is shared by all ranges.
        let encoded = batch.encode();
        let (bytes, max) = (encoded.len(), self.store.shared.config.limits.command_bytes_max);
        if bytes > max {
            let why = format!("the batch writes {bytes} bytes, more than the limit of {max}");
            return done(self.invalid(&why));
        }
        let effect = Effect::Command(gc::command(&self.request, encoded), Box::new(stats));
        self.stage = EvalStage::Proposing(guards, chosen, effect, (responses, changes));
        Progress::Yield(YieldPoint::BeforePropose)
    }

    fn run_admin(
        &mut self,
        guards: EvalGuards,
        chosen: ChosenTimestamps,
        outcome: admin::AdminOutcome,
    ) -> Progress {
        let response = |kind: Box<kv::response::Kind>| vec![Response { kind: Some(*kind) }];
        let unchanged = LockChanges::default();
        match outcome {
            admin::AdminOutcome::Propose(effect, kind) => {
                let chosen = ChosenTimestamps { wrote: Some(chosen.write), ..chosen };
                self.stage =
                    EvalStage::Proposing(guards, chosen, effect, (response(kind), unchanged));
                Progress::Yield(YieldPoint::BeforePropose)
            }
            admin::AdminOutcome::Reply(outcome) => {
                self.reply_later(guards, chosen, outcome.map(response), unchanged)
            }
        }
    }

    fn reply_later(
        &mut self,
        guards: EvalGuards,
        chosen: ChosenTimestamps,
        result: Result<Vec<Response>, Box<kv::Error>>,
        changes: LockChanges,
    ) -> Progress {
        self.stage = EvalStage::Replying(guards, chosen, PendingReply { result, changes });
        Progress::Yield(YieldPoint::BeforeReply)
    }

    fn reply(
        &mut self,
        guards: EvalGuards,
        chosen: ChosenTimestamps,
        outcome: PendingReply,
        now: Mono,
        waker: &Waker,
    ) -> Progress {
        let Some(replica) = self.replica.clone() else {
            return self.start(now, waker);
        };
        if !self.lease_still_covers(&replica, now, &chosen) {
            drop(guards);
            return self.handle_missing_lease(&replica, now, waker);
        }
        let PendingReply { result, changes } = outcome;
        let guards = match self.acquire(&replica, guards, &changes, now, waker) {
            Ok(guards) => guards,
            Err(progress) => return *progress,
        };
        changes.release(&replica);
        let mut responses = match result {
            Ok(responses) => responses,
            Err(error) => {
                return done(BatchResponse { error: Some(*error), ..self.empty_response() });
            }
        };
        lock_queries::complete(&self.store, &replica, &self.request, &mut responses, now);
        drop(guards);
        done(self.success(&chosen, responses))
    }

    fn propose(
        &mut self,
        guards: EvalGuards,
        chosen: ChosenTimestamps,
        effect: Effect,
        (responses, changes): (Vec<Response>, LockChanges),
        now: Mono,
        waker: &Waker,
    ) -> Progress {
        let Some(replica) = self.replica.clone() else {
            return self.start(now, waker);
        };
        let guards = match self.acquire(&replica, guards, &changes, now, waker) {
            Ok(guards) => guards,
            Err(progress) => return *progress,
        };
        let slot = Arc::new(CompletionSlot::default());
        let lock_guard = self.lock_guard.take();
        let proposal = Proposal {
            range_id: replica.range_id,
            lease_sequence: chosen.lease_sequence,
            effect,
            unblocking: self.request.is_txn_maintenance(),
            guards: Some(Box::new(ProposalGuards { replica, changes, lock_guard, guards })),
            slot: Completion::new(&slot),
        };
        self.stage = EvalStage::Proposed(slot, chosen, responses);
        Progress::Propose(proposal)
    }
}

fn done(response: BatchResponse) -> Progress {
    Progress::Done(Box::new(response))
}
