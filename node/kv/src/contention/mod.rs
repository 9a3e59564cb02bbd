//! Drives the evaluation of a batch on its leaseholder, and handles lock contention.
//!
//! The driver polls an [`Evaluation`], submits its proposals, waits when it is blocked, and pushes
//! the transactions whose locks block it. Latches, leases and queue order are decided by the
//! evaluation. The clock and the network come from an [`EvalHost`].
//!
//! ```text
//! drive ─▶ poll ─┬ Yield ─────────▶ poll again, after a pause if the host wants one
//!                ├ Propose ───────▶ submitted to the store
//!                ├ WaitLock ──────▶ until woken; meanwhile, after 50 ms and then every 100 ms:
//!                │                    is the waiter aborted? ─ yes ─▶ TxnAborted
//!                │                    push the holder ─┬ finalized ─▶ resolve its intents, or
//!                │                                     │              release its locks
//!                │                                     ├ stale STAGING ─▶ recover, then as above
//!                │                                     └ alive ─────▶ keep waiting
//!                ├ CheckHolders ──▶ those that SKIP LOCKED would skip are pushed once
//!                ├ other waits ───▶ until woken
//!                └ Done ──────────▶ the response. After a NOWAIT read's lock conflict the holder
//!                                   is pushed once, and if it is finalized or its coordinator is
//!                                   dead, the request restarts
//! ```
//!
//! Deadlock detection: each push carries the pusher's dependents, the transactions that wait for it
//! directly or indirectly according to the reports that its record has received during its own
//! wait. If the pushee is among them, there is a deadlock, and the transaction with the higher
//! priority, or else the larger id, aborts the other. Every cycle contains a waiter that outranks
//! the transaction it waits for.
//!
//! Invariants:
//! 1. An evaluation is polled with a clock reading taken after its previous poll returned.
//! 2. A request that waits for a lease, or for a lock with a deadline, is polled again in time even
//!    if it is not woken.
//! 3. An intent is resolved only according to the finalized record of its transaction.
//! 4. A push runs only while the evaluation waits for a lock or has finished. A push may hold or
//!    await latches itself, so one that is no longer polled would block the very request it serves.

mod host;
mod metrics;
mod push;

use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

use crdb_keys::Key;
use crdb_proto::kv::{self, BatchRequest, BatchResponse, TxnMeta};
use crdb_raftstore::{Evaluation, LockWait, Mono, Progress, StoreHandle};
use crdb_storage::Engine;
use futures::future::{BoxFuture, Either, join_all, select};

pub use self::host::EvalHost;
pub use self::metrics::{ContentionCounts, ContentionMetrics, PushOutcome, WAIT_BUCKETS_MS};
pub use self::push::{ADVISORY_LOCKS, Waiter};

/// The interval at which a request that waits for a lease is polled again, even if not woken.
const LEASE_RECHECK: Duration = Duration::from_millis(100);

/// The next action of [`drive`] after a poll.
enum DriveStep {
    Done(Box<BatchResponse>),
    Pause(BoxFuture<'static, ()>),
    Check(Vec<(Key, TxnMeta)>),
    Fail(Box<kv::Error>),
}

/// The timers and the push that run concurrently with a blocked evaluation.
struct LockWaitState<'a> {
    waiter: &'a Waiter,
    host: &'a dyn EvalHost,
    recheck: Option<BoxFuture<'static, ()>>,
    /// The latest lock wait. `repeats` counts the preceding waits for the same holder.
    wait: Option<LockWait>,
    repeats: usize,
    /// The start of the first wait for that holder. It outlasts interruptions of the wait, which
    /// could otherwise postpone the first push forever.
    blocked_at: Mono,
    /// The running push of the holder.
    push: Option<BoxFuture<'a, kv::Error>>,
    deadline: Option<BoxFuture<'static, ()>>,
    waiting: Option<WaitGuard<'a>>,
    /// The number of finalized holders that a NOWAIT or SKIP LOCKED request has cleaned up.
    ended: usize,
    /// The number of times that a SKIP LOCKED request has checked a batch of holders.
    checks: usize,
}

/// Evaluates `batch` on `store` to completion. Dropping the future leaves the outcome of any
/// proposal unknown.
pub async fn serve<E: Engine>(
    store: &StoreHandle<E>,
    batch: BatchRequest,
    host: &dyn EvalHost,
) -> BatchResponse {
    let waiter = Waiter::of(&batch);
    let mut evaluation = store.evaluate(batch, host.mono());
    drive(&mut evaluation, &waiter, host).await
}

/// Drives `evaluation` to completion. `waiter` must describe the same batch.
pub async fn drive<E: Engine>(
    evaluation: &mut Evaluation<E>,
    waiter: &Waiter,
    host: &dyn EvalHost,
) -> BatchResponse {
    let mut waits = LockWaitState::new(waiter, host);
    loop {
        let next = poll_fn(|cx| {
            loop {
                let progress = evaluation.poll(host.mono(), cx.waker());
                // Cancel the push once the request no longer waits for a lock.
                if !matches!(progress, Progress::WaitLock(_)) {
                    waits.push = None;
                    waits.waiting = None;
                }
                match progress {
                    Progress::Yield(point) => {
                        if let Some(pause) = host.at(point, evaluation.range_id()) {
                            return Poll::Ready(DriveStep::Pause(pause));
                        }
                    }
                    Progress::Propose(proposal) => host.propose(proposal),
                    Progress::WaitLatch | Progress::WaitProposal => return Poll::Pending,
                    Progress::WaitLease => {
                        let timer = waits.recheck.insert(host.sleep(LEASE_RECHECK));
                        if timer.as_mut().poll(cx).is_pending() {
                            return Poll::Pending;
                        }
                    }
                    Progress::WaitClock(left) => {
                        return Poll::Ready(DriveStep::Pause(host.sleep(left)));
                    }
                    Progress::WaitLock(wait) => {
                        waits.waiting.get_or_insert_with(|| WaitGuard::begin(host));
                        let timer = waits.deadline(evaluation.lock_deadline());
                        if timer.is_some_and(|timer| timer.as_mut().poll(cx).is_ready()) {
                            waits.deadline = None;
                            continue;
                        }
                        let push = waits.push(*wait);
                        return push.as_mut().poll(cx).map(|e| DriveStep::Fail(Box::new(e)));
                    }
                    Progress::CheckHolders(holders) => {
                        return Poll::Ready(DriveStep::Check(holders));
                    }
                    Progress::Done(response) => return Poll::Ready(DriveStep::Done(response)),
                }
            }
        })
        .await;
        match next {
            DriveStep::Done(response) if !waits.has_ended(&response).await => return *response,
            DriveStep::Done(_) => evaluation.restart(host.mono()),
            DriveStep::Check(holders) => Box::pin(waits.check(evaluation, holders)).await,
            DriveStep::Pause(pause) => pause.await,
            DriveStep::Fail(error) => {
                return BatchResponse { error: Some(*error), ..BatchResponse::default() };
            }
        }
    }
}

impl<'a> LockWaitState<'a> {
    fn new(waiter: &'a Waiter, host: &'a dyn EvalHost) -> Self {
        Self {
            waiter,
            host,
            recheck: None,
            wait: None,
            repeats: 0,
            blocked_at: Mono::default(),
            push: None,
            deadline: None,
            waiting: None,
            ended: 0,
            checks: 0,
        }
    }

    /// Whether `response` is a NOWAIT lock conflict whose holder turns out to be finalized. If so,
    /// its lock has been removed.
    async fn has_ended(&mut self, response: &BatchResponse) -> bool {
        let Some(error) = &response.error else { return false };
        let Some(kv::error::Kind::LockConflict(conflict)) = &error.kind else { return false };
        if conflict.timed_out
            || self.waiter.writes
            || self.ended >= self.host.limits().nowait_cleanups
        {
            return false;
        }
        let Some(holder) = &conflict.holder else { return false };
        let lock = (&conflict.key, holder);
        let ended = Box::pin(push::has_ended(self.host, self.waiter, lock, self.ended)).await;
        self.ended += usize::from(ended);
        ended
    }

    /// Removes the locks of those `holders` that are finalized or have expired. One whose record
    /// cannot be reached in time counts as alive.
    async fn check<E: Engine>(
        &mut self,
        evaluation: &mut Evaluation<E>,
        holders: Vec<(Key, TxnMeta)>,
    ) {
        let Self { host, waiter, ended, .. } = *self;
        let push = async |(key, holder): &(Key, TxnMeta)| {
            let pushed = pin!(push::has_ended(host, waiter, (key, holder), ended));
            match select(pushed, host.sleep(host.limits().skipped_holder_timeout)).await {
                Either::Left((has_ended, _)) => Some(has_ended),
                Either::Right(_) => None,
            }
        };
        let has_ended = join_all(holders.iter().map(push)).await;
        let has_changed = has_ended.contains(&Some(true));
        self.ended += usize::from(has_changed);
        self.checks += 1;
        // A batch of live holders may hide an expired one, so only a timeout ends the checks early.
        let has_stalled = !has_changed && has_ended.contains(&None);
        let is_last = has_stalled || self.checks >= host.limits().nowait_cleanups;
        let alive = holders.into_iter().zip(has_ended).filter(|(_, it)| *it != Some(true));
        evaluation.finish_check(alive.map(|((_, holder), _)| holder.id), is_last, host.mono());
    }

    /// Returns the timer for the evaluation's lock timeout, if it has one.
    fn deadline(&mut self, at: Option<Mono>) -> Option<&mut BoxFuture<'static, ()>> {
        let at = at?;
        let host = self.host;
        Some(self.deadline.get_or_insert_with(|| host.sleep(at.since(host.mono()))))
    }

    /// Returns the push for `wait`, reusing the running one if the key and holder are unchanged.
    fn push(&mut self, wait: LockWait) -> &mut BoxFuture<'a, kv::Error> {
        let same_holder = self.wait.as_ref().is_some_and(|w| w.holder.id == wait.holder.id);
        let same_key = self.wait.as_ref().is_some_and(|w| w.key == wait.key);
        if !same_holder {
            self.blocked_at = self.host.mono();
        }
        if !(same_holder && same_key) {
            self.repeats = if same_holder { self.repeats + 1 } else { 0 };
            self.push = None;
            self.wait = Some(wait.clone());
        }
        let Self { waiter, host, repeats, blocked_at, .. } = *self;
        self.push.get_or_insert_with(|| {
            Box::pin(push::push_until_released(host, waiter, wait, repeats, blocked_at))
        })
    }
}

/// A guard that counts a request as waiting for a lock, and records the duration when dropped.
struct WaitGuard<'a> {
    host: &'a dyn EvalHost,
    since: Mono,
}

impl<'a> WaitGuard<'a> {
    fn begin(host: &'a dyn EvalHost) -> Self {
        if let Some(metrics) = host.metrics() {
            metrics.record_wait_start();
        }
        Self { host, since: host.mono() }
    }
}

impl Drop for WaitGuard<'_> {
    fn drop(&mut self) {
        if let Some(metrics) = self.host.metrics() {
            metrics.record_wait_end(self.host.mono().since(self.since));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use crdb_keys::hlc::{Clock, ManualClock};
    use futures::FutureExt as _;
    use parking_lot::Mutex;

    use super::*;
    use crate::Sender;
    use crate::local::LocalSender;

    /// A host that records its sleeps, none of which ends.
    struct Host {
        now: Mutex<Mono>,
        sleeps: Mutex<Vec<u128>>,
        sender: Arc<LocalSender>,
    }

    impl EvalHost for Host {
        fn mono(&self) -> Mono {
            *self.now.lock()
        }

        fn propose(&self, _: crdb_raftstore::Proposal) {}

        fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()> {
            self.sleeps.lock().push(duration.as_millis());
            std::future::pending().boxed()
        }

        fn sender(&self) -> Option<Arc<dyn Sender>> {
            Some(Arc::<LocalSender>::clone(&self.sender))
        }
    }

    #[test]
    fn interruptions_of_a_lock_wait_do_not_postpone_the_first_push() {
        let clock = Clock::new(Arc::new(ManualClock::new(1_000)), Duration::from_nanos(500));
        let sender = Arc::new(LocalSender::new(clock));
        let host = Host { now: Mutex::default(), sleeps: Mutex::default(), sender };
        let (waiter, key) = (Waiter::default(), bytes::Bytes::from_static(b"\x05a"));
        let id = vec![1; 16].into();
        let holder = kv::TxnMeta { id, anchor: key.clone(), ..Default::default() };
        let strength = kv::LockStrength::LockExclusive;
        let wait = LockWait { key, holder, replicated: true, strength };
        let mut state = LockWaitState::new(&waiter, &host);
        for millis in [0, 30, 60] {
            *host.now.lock() = Mono(0).after(Duration::from_millis(millis));
            assert!(state.push(wait.clone()).now_or_never().is_none());
            state.push = None;
        }
        // The last sleep is the interval after a push.
        assert_eq!(*host.sleeps.lock(), [50, 20, 100]);
    }
}
