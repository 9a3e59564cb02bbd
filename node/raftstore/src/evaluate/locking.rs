//! The lock table steps of an evaluation: finding conflicts, waiting for locks and acquiring them.

use std::task::Waker;
use std::time::Duration;

use bytes::Bytes;
use crdb_concurrency::{LatchGuard, LockGuard, LockRequest, Sequenced};
use crdb_keys::{Access, Key, Span};
use crdb_proto::kv::{BatchHeader, TxnMeta, WaitPolicy};
use crdb_storage::{Engine, lock};

use super::{EvalStage, Evaluation, Progress, YieldPoint, classify, done};
use crate::config::Mono;
use crate::guards::{EvalGuards, LockChanges};
use crate::handle::ReplicaHandle;

impl<E: Engine> Evaluation<E> {
    /// Checks the lock table for conflicts, under the latches.
    pub(super) fn lock(&mut self, latch: LatchGuard, now: Mono, waker: &Waker) -> Progress {
        let Some(replica) = self.replica.clone() else {
            return self.start(now, waker);
        };
        // The range may have split while this request waited for its latches.
        if let Err(response) = self.check_bounds(&replica) {
            return Progress::Done(response);
        }
        if self.writes_after_txn_end(&replica, now) {
            return done(self.txn_ended_error());
        }
        let policy = self.wait_policy();
        if policy != WaitPolicy::WaitSkip && !replica.locks.is_empty() {
            let request = self.lock_request();
            if policy == WaitPolicy::WaitError
                && let Some(wait) = replica.locks.check(&request)
            {
                return done(self.lock_conflict(wait.key, wait.holder, false));
            }
            match replica.locks.sequence(&request, self.lock_guard.take(), now.0) {
                Sequenced::Ready(lock_guard) => self.lock_guard = lock_guard,
                Sequenced::Queued(lock_guard) => {
                    drop(latch);
                    return self.queue(lock_guard, now, waker);
                }
                Sequenced::QueueFull => return done(self.lock_queue_full()),
                Sequenced::TxnEnded => return done(self.txn_ended_error()),
            }
        }
        self.stage = EvalStage::Unlocked(latch);
        Progress::Yield(YieldPoint::AfterLocks)
    }

    /// Answers [`Progress::CheckHolders`] with the ids of those that still hold their locks. After
    /// the last check, the request skips any locked row.
    pub fn finish_check(&mut self, alive: impl Iterator<Item = Bytes>, is_last: bool, now: Mono) {
        let alive = Vec::from_iter(alive);
        if let Some(replica) = &self.replica {
            let recheck = self.store.shared.config.limits.skipped_holder_recheck;
            replica.live_holders.add(alive.iter().cloned(), now, recheck);
        }
        self.checked_holders.extend(alive);
        self.checks_holders = !is_last;
        self.restart(now);
    }

    /// Whether the request writes for a transaction that has already ended. Reads skip this check.
    fn writes_after_txn_end(&self, replica: &ReplicaHandle, now: Mono) -> bool {
        classify::WriteMode::of(&self.request) != classify::WriteMode::Nothing
            && self.txn().is_some_and(|txn| replica.locks.has_ended(&txn.id, now.0))
    }

    fn wait_policy(&self) -> WaitPolicy {
        self.header().map(BatchHeader::wait_policy).unwrap_or_default()
    }

    /// Builds the request for the lock table. It is not cached, because the table is usually empty.
    fn lock_request(&self) -> LockRequest {
        let read = self.read_timestamp().unwrap_or_else(|| self.store.shared.clock.now());
        classify::locks(&self.request, read)
    }

    /// Waits in the lock queue at `lock_guard` without holding latches, or restarts the evaluation
    /// if the request is no longer blocked.
    pub(super) fn queue(&mut self, lock_guard: LockGuard, now: Mono, waker: &Waker) -> Progress {
        let lease_wait_timeout = self.store.shared.config.limits.lease_wait_timeout;
        self.lease_deadline = now.after(lease_wait_timeout);
        // Register the waker before checking the lease, so that the end of the lease wakes this
        // request.
        let blocker = lock_guard.blocker(waker);
        let served = self
            .replica
            .as_ref()
            .is_some_and(|replica| !replica.is_removed() && self.serving(replica).is_some());
        match blocker {
            Some(wait) if served => {
                if self.lock_wait_deadline(&wait.key, now).is_some_and(|deadline| deadline <= now) {
                    return done(self.lock_conflict(wait.key, wait.holder, true));
                }
                self.stage = EvalStage::Queued(lock_guard);
                Progress::WaitLock(Box::new(wait))
            }
            Some(_) => self.start(now, waker),
            None => {
                self.lock_guard = Some(lock_guard);
                self.start(now, waker)
            }
        }
    }

    /// Returns the deadline for the lock wait on `key`. The timeout starts anew for each key.
    fn lock_wait_deadline(&mut self, key: &Key, now: Mono) -> Option<Mono> {
        let timeout = self.header().map_or(0, |header| header.lock_timeout_ms);
        if timeout == 0 {
            return None;
        }
        match &self.lock_deadline {
            Some((waited_for, deadline)) if waited_for == key => Some(*deadline),
            _ => {
                let deadline = now.after(Duration::from_millis(timeout));
                self.lock_deadline = Some((key.clone(), deadline));
                Some(deadline)
            }
        }
    }

    /// Adds intents that the evaluation discovered to the lock table, and waits for them.
    pub(super) fn wait_for_intents(
        &mut self,
        replica: &ReplicaHandle,
        guards: EvalGuards,
        intents: Vec<(Key, TxnMeta)>,
        now: Mono,
        waker: &Waker,
    ) -> Progress {
        if self.wait_policy() == WaitPolicy::WaitError {
            let (key, holder) = intents.into_iter().next().unwrap_or_default();
            if self.is_resolved(&key, &holder) {
                self.stage = EvalStage::Latched(guards.latch);
                return Progress::Yield(YieldPoint::AfterLatch);
            }
            return done(self.lock_conflict(key, holder, false));
        }
        let lock_guard = self.lock_guard.take();
        let sequenced = replica.locks.discover(&self.lock_request(), lock_guard, &intents, now.0);
        // A read latch does not exclude resolutions. One that is in the engine may have updated the
        // lock table already; any other will do so later.
        if self.spans.iter().any(|(_, access)| *access == Access::Read) {
            for (key, holder) in intents.iter().filter(|(key, txn)| self.is_resolved(key, txn)) {
                replica.locks.release(&holder.id, Some(&Span::point(key.clone())));
            }
        }
        match sequenced {
            Sequenced::Queued(lock_guard) => {
                drop(guards);
                self.queue(lock_guard, now, waker)
            }
            // The error named no intent, so there is nothing to wait for.
            Sequenced::Ready(_) => {
                done(self.invalid("the request reported a conflict without an intent"))
            }
            Sequenced::QueueFull => done(self.lock_queue_full()),
            Sequenced::TxnEnded => done(self.txn_ended_error()),
        }
    }

    /// Whether the engine shows that the intent of `holder` at `key` is gone by now.
    fn is_resolved(&self, key: &Key, holder: &TxnMeta) -> bool {
        lock::get_intent(&self.store.shared.engine, key)
            .is_ok_and(|intent| intent.and_then(|it| it.txn).is_none_or(|txn| txn.id != holder.id))
    }

    /// Acquires the locks of a locking read. If another transaction took one first, the request
    /// waits, fails or is evaluated again, depending on its wait policy.
    pub(super) fn acquire(
        &mut self,
        replica: &ReplicaHandle,
        guards: EvalGuards,
        changes: &LockChanges,
        now: Mono,
        waker: &Waker,
    ) -> Result<EvalGuards, Box<Progress>> {
        if changes.locks.is_empty() {
            return Ok(guards);
        }
        let txn = self.txn().cloned();
        let lock_guard =
            match replica.locks.acquire(txn, self.lock_guard.take(), &changes.locks, now.0) {
                Sequenced::Ready(lock_guard) => {
                    self.lock_guard = lock_guard;
                    return Ok(guards);
                }
                Sequenced::Queued(lock_guard) => lock_guard,
                Sequenced::QueueFull => return Err(Box::new(done(self.lock_queue_full()))),
                Sequenced::TxnEnded => return Err(Box::new(done(self.txn_ended_error()))),
            };
        Err(Box::new(match (self.wait_policy(), lock_guard.blocker(waker)) {
            (WaitPolicy::WaitError, Some(wait)) => {
                done(self.lock_conflict(wait.key, wait.holder, false))
            }
            (WaitPolicy::WaitError | WaitPolicy::WaitSkip, _) => {
                drop(lock_guard);
                self.stage = EvalStage::Latched(guards.latch);
                Progress::Yield(YieldPoint::AfterLatch)
            }
            (WaitPolicy::WaitBlock, _) => {
                drop(guards);
                self.queue(lock_guard, now, waker)
            }
        }))
    }
}
