//! The choice and validation of a request's read and write timestamps.

use std::task::Waker;
use std::time::Duration;

use crdb_concurrency::{LatchGuard, ReaderId};
use crdb_keys::{Timestamp, nanos};
use crdb_proto::CheckKnown as _;
use crdb_proto::kv::error::Kind as ErrorKind;
use crdb_proto::kv::{self, LockStrength, TxnStatus, request};
use crdb_storage::Engine;
use crdb_storage::evaluate::{self, BatchTimestamps, EvalArgs, EvalError, Evaluated, ServedRead};

use super::classify::{self, WriteMode};
use super::{ChosenTimestamps, EvalStage, Evaluation, Progress, YieldPoint};
use crate::config::{Mono, PlantedBug};
use crate::guards::EvalGuards;
use crate::handle::ReplicaHandle;
use crate::skipped_locks::SkippedHolders;

impl<E: Engine> Evaluation<E> {
    /// The timestamp of the reads, if the sender names one.
    pub(super) fn read_timestamp(&self) -> Option<Timestamp> {
        let header = self.request.header.as_ref()?;
        header.read_timestamp.map(Timestamp::from).filter(|timestamp| !timestamp.is_zero())
    }

    /// Validates the batch and forwards the clock past every timestamp in it.
    pub(super) fn validate_and_update_clock(&self) -> Result<(), Box<kv::BatchResponse>> {
        if let Err(unknown) = self.request.check_known() {
            return Err(Box::new(self.invalid(&unknown.to_string())));
        }
        if let Err(message) = self.check_txn() {
            return Err(Box::new(self.invalid(message)));
        }
        let latest = classify::latest_timestamp(&self.request);
        if latest.is_zero() {
            return Ok(());
        }
        self.store.shared.clock.update(latest).map_err(|error| {
            let invalid = ErrorKind::Invalid(kv::Invalid {});
            Box::new(self.failure(error.to_string(), invalid))
        })
    }

    fn check_txn(&self) -> Result<(), &'static str> {
        let Some(txn) = self.txn() else {
            // Without a transaction, the request would wait for locks that it can never hold.
            let locks = classify::locks_rows(&self.request);
            return if locks { Err("a locking read requires a transaction") } else { Ok(()) };
        };
        if ReaderId::new(&txn.id).is_none() {
            return Err("a transaction id must have 16 bytes");
        }
        let one_phase = self.header().is_some_and(|header| header.one_phase);
        let intents = self.versions != WriteMode::Nothing && !one_phase;
        if txn.anchor.is_empty() && (intents || classify::locks_rows(&self.request)) {
            return Err(
                "a transaction that locks or writes must have an anchor key for its record",
            );
        }
        Ok(())
    }

    /// Chooses the timestamps and checks that the lease covers them. Runs under the latches, after
    /// the lock table check.
    pub(super) fn choose_timestamps(
        &mut self,
        latch: LatchGuard,
        now: Mono,
        waker: &Waker,
    ) -> Progress {
        let Some(replica) = self.replica.clone() else {
            return self.start(now, waker);
        };
        let Some(serving) = self.serving(&replica) else {
            drop(latch);
            return self.handle_missing_lease(&replica, now, waker);
        };
        let clock = &self.store.shared.clock;
        let read = self.read_timestamp().unwrap_or_else(|| clock.now());
        let read = read.max(classify::prevented_write_timestamp(&self.request));
        let lowest = match self.versions {
            WriteMode::Nothing => None,
            WriteMode::Present => Some(clock.now()),
            WriteMode::AtLeast(timestamp) => Some(timestamp),
        };
        let write = lowest.map(|lowest| {
            if self.store.shared.config.has(PlantedBug::QuiescenceIgnoresClosed) {
                return replica.writes.begin(lowest);
            }
            replica.closed_timestamps.begin_write(replica.range_id, &replica.writes, lowest)
        });
        let write_at = match &write {
            Some(write) => write.timestamp(),
            None if self.writes => clock.now(),
            None => Timestamp::ZERO,
        };
        if write.is_some() && self.lead().is_zero() {
            clock.forward(write_at);
        }
        let lease_sequence = serving.sequence;
        let chosen = ChosenTimestamps { read, write: write_at, wrote: None, lease_sequence };
        self.check_lease(EvalGuards { write, latch }, chosen, now, waker)
    }

    /// Checks that the lease covers the timestamps, after any commit wait.
    pub(super) fn check_lease(
        &mut self,
        guards: EvalGuards,
        chosen: ChosenTimestamps,
        now: Mono,
        waker: &Waker,
    ) -> Progress {
        let Some(replica) = self.replica.clone() else {
            return self.start(now, waker);
        };
        if let Some(left) = self.commit_wait(chosen.write) {
            self.stage = EvalStage::CommitWait(guards, chosen);
            return Progress::WaitClock(left);
        }
        if !self.lease_still_covers(&replica, now, &chosen) {
            drop(guards);
            return self.handle_missing_lease(&replica, now, waker);
        }
        self.stage = EvalStage::Checked(guards, chosen);
        Progress::Yield(YieldPoint::AfterLeaseCheck)
    }

    /// Returns the most by which the range's closed timestamp and intents may lead the clock.
    pub(super) fn lead(&self) -> Duration {
        self.replica.as_ref().map_or(Duration::ZERO, |replica| replica.lead())
    }

    /// Returns the time until the clock passes `write`, if the batch would commit there before.
    fn commit_wait(&self, write: Timestamp) -> Option<Duration> {
        if self.lead().is_zero()
            || !(self.versions == WriteMode::Present
                || classify::commits_where_written(&self.request))
            || self.store.shared.config.has(PlantedBug::SkipsCommitWait)
        {
            return None;
        }
        self.store.shared.clock.time_until(write)
    }

    /// Gives a read at the current time an uncertainty interval, if the range may have intents in
    /// the future. Their transaction may have committed by a clock that is ahead of this one.
    pub(super) fn cover_future_intents(&mut self) {
        if self.lead().is_zero() || self.writes || self.read_timestamp().is_some() {
            return;
        }
        let clock = &self.store.shared.clock;
        let limit = clock.now().add_nanos(nanos(clock.max_offset()));
        self.request.header.get_or_insert_default().uncertainty_limit.get_or_insert(limit.into());
    }

    /// Evaluates the request on `snapshot`. `skipped` gets the holders of the rows that it skips.
    pub(super) fn evaluate(
        &self,
        replica: &ReplicaHandle,
        guards: &EvalGuards,
        chosen: &ChosenTimestamps,
        snapshot: &E::Snapshot,
        skipped: &SkippedHolders<'_>,
    ) -> Result<Evaluated, EvalError> {
        self.record_commit_timestamps(replica);
        let own = self.txn().and_then(|txn| ReaderId::new(&txn.id));
        // The lowest write timestamp that the lease and the closed timestamp allow.
        let lowest = guards.write.as_ref().map(|write| write.timestamp()).unwrap_or_default();
        let floor = |key: &[u8]| {
            let unread = replica.reads.lock().floor_of_key(key, own);
            lowest.max(unread).prev()
        };
        let (own_id, now) = (self.txn().map(|txn| &txn.id), self.store.shared.clock.now());
        let skip = |key: &[u8], strength: LockStrength| {
            replica
                .locks
                .holder(key, strength, own_id)
                .map(|it| skipped.note(key, &it, now))
                .is_some()
        };
        let args = EvalArgs {
            at: BatchTimestamps { read: chosen.read, write: chosen.write },
            now,
            // Read after the engine snapshot was taken, so it covers all versions that the snapshot
            // lacks.
            gc_threshold: replica.closed_timestamps.threshold(),
            newest_version: replica.newest_version(),
            floor: &floor,
            certain_above: self.certain_above(replica, chosen),
            skip: &skip,
            skipped_intent: &|key, holder| skipped.note(key, holder, now),
            committed: &|txn_id| replica.locks.committed_at(txn_id),
            interpreter: self.store.scan_interpreter(),
            limits: self.store.shared.config.storage,
        };
        evaluate::evaluate(snapshot, &self.request, &args)
    }

    /// Records the commit timestamps found in intent resolution requests, so that reads need not
    /// wait until all of a transaction's intents are resolved.
    fn record_commit_timestamps(&self, replica: &ReplicaHandle) {
        for request in &self.request.requests {
            if let Some(request::Kind::ResolveIntent(resolve)) = &request.kind
                && resolve.status() == TxnStatus::Committed
                && let Some(at) = resolve.commit_timestamp
            {
                replica.locks.commit(&resolve.txn_id, at.into());
            }
        }
    }

    /// Returns the timestamp above which versions certainly postdate the reader's start. That is
    /// known only if this node is also the transaction's gateway, and its clock has passed every
    /// intent; otherwise it is `Timestamp::MAX`.
    fn certain_above(&self, replica: &ReplicaHandle, chosen: &ChosenTimestamps) -> Timestamp {
        let here = self.store.shared.config.node_id.get();
        let own = self.header().filter(|header| {
            header.gateway_node_id == here
                && self.lead().is_zero()
                && header.uncertainty_limit.is_some()
                && header.txn.as_ref().is_some_and(|txn| txn.gateway_node_id == here)
        });
        let observed = own.and_then(|header| header.observed).map(Timestamp::from);
        observed.map_or(Timestamp::MAX, |observed| {
            let clock = &self.store.shared.clock;
            replica.observed_timestamps.certain_above(observed, chosen.lease_sequence, clock)
        })
    }

    /// Returns the timestamps after the evaluation, which may have raised them, and forwards the
    /// clock past them.
    pub(super) fn raise_timestamps(
        &self,
        chosen: ChosenTimestamps,
        evaluated: &Evaluated,
    ) -> ChosenTimestamps {
        let read = chosen.read.max(evaluated.read_timestamp);
        let wrote = evaluated.write_timestamp;
        let write = chosen.write.max(wrote.unwrap_or_default());
        // With a lead, the clock has passed the write already, or the write is in the future.
        self.store.shared.clock.forward(if self.lead().is_zero() { read.max(write) } else { read });
        ChosenTimestamps { read, write, wrote, ..chosen }
    }

    /// Adds `reads` to the timestamp cache, while the latches still block writers.
    pub(super) fn record_reads(&self, replica: &ReplicaHandle, reads: &[ServedRead]) {
        if reads.is_empty() {
            return;
        }
        let own = self.txn().and_then(|txn| ReaderId::new(&txn.id));
        let mut cache = replica.reads.lock();
        for read in reads {
            cache.add(&read.span, read.timestamp, own.filter(|_| read.by_txn));
        }
    }
}
