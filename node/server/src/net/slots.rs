//! A limit on connections that closes idle ones to make room for new ones.
//!
//! A plain limit would let idle connections lock out peers, probes and admin commands, which use
//! the same ports. Here a new connection waits for a free slot, and has the longest idle connection
//! evicted once that has been idle for the grace period. A burst of clients that do their work
//! within the grace period is only delayed.
//!
//! Invariants:
//! 1. A slot is free again only when its holder has dropped it, so the limit counts descriptors.
//! 2. Nothing is evicted while a slot is free, and never a connection that is busy.

use std::collections::{BTreeSet, HashMap};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};

use super::bind::BACKLOG;
use crate::limits::Limits;

/// The slots for one kind of connection.
#[derive(Debug)]
pub(crate) struct Slots {
    free: Arc<Semaphore>,
    backlog_wait: Duration,
    grace_min: Duration,
    holders: Mutex<Holders>,
}

#[derive(Debug, Default)]
struct Holders {
    next_id: u64,
    /// The holders that have not been evicted.
    by_id: HashMap<u64, Holder>,
    /// The holders that are not busy, longest idle first.
    idle: BTreeSet<(Instant, u64)>,
}

impl Holders {
    fn insert(&mut self, id: u64, holder: Holder) {
        if holder.busy == 0 {
            self.idle.insert((holder.idle_since, id));
        }
        self.by_id.insert(id, holder);
    }

    fn remove(&mut self, id: u64) -> Option<Holder> {
        let holder = self.by_id.remove(&id)?;
        self.idle.remove(&(holder.idle_since, id));
        Some(holder)
    }
}

#[derive(Debug)]
struct Holder {
    idle_since: Instant,
    /// The number of [`BusyGuard`] guards.
    busy: usize,
    evicted: CancellationToken,
}

impl Slots {
    pub(crate) fn new(count: usize, limits: &Limits) -> Arc<Self> {
        Arc::new(Self {
            free: Arc::new(Semaphore::new(count)),
            backlog_wait: limits.backlog_wait,
            grace_min: limits.eviction_grace_min,
            holders: Mutex::default(),
        })
    }

    /// Waits for a slot. Callers are served in the order of their arrival.
    pub(crate) async fn acquire(self: &Arc<Self>) -> Slot {
        // Unconstrained, or a task that has to yield would mistake that for a lack of slots.
        let mut acquire = pin!(tokio::task::unconstrained(Arc::clone(&self.free).acquire_owned()));
        let permit = loop {
            if let Some(permit) = acquire.as_mut().now_or_never() {
                break permit;
            }
            if let Ok(permit) = tokio::time::timeout(self.evict_one(), &mut acquire).await {
                break permit;
            }
        };
        let evicted = CancellationToken::new();
        let mut holders = self.holders.lock();
        let id = holders.next_id;
        holders.next_id += 1;
        let holder = Holder { idle_since: Instant::now(), busy: 0, evicted: evicted.clone() };
        holders.insert(id, holder);
        let activity = Activity { slots: Arc::clone(self), id };
        Slot { activity, evicted, _permit: permit.expect("the semaphore is never closed") }
    }

    /// Evicts the longest idle connection if it is due. Returns the time until the next attempt.
    fn evict_one(&self) -> Duration {
        let mut holders = self.holders.lock();
        // The kernel's queue advances by the number of idle connections per grace period.
        let share = (holders.idle.len() as f64 / f64::from(BACKLOG)).min(1.0);
        let grace = self.backlog_wait.mul_f64(share).max(self.grace_min);
        let Some(&(since, id)) = holders.idle.first() else { return grace };
        let left = grace.saturating_sub(since.elapsed());
        if !left.is_zero() {
            return left;
        }
        if let Some(holder) = holders.remove(id) {
            holder.evicted.cancel();
        }
        grace
    }
}

/// The slot of one connection, which has to close when it is evicted.
#[derive(Debug)]
pub(crate) struct Slot {
    activity: Activity,
    evicted: CancellationToken,
    _permit: OwnedSemaphorePermit,
}

impl Slot {
    /// Completes when the connection is evicted.
    pub(crate) fn evicted(&self) -> WaitForCancellationFutureOwned {
        self.evicted.clone().cancelled_owned()
    }

    /// Runs `work` until eviction. Work that can finish at once still does.
    pub(crate) async fn until_evicted<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            outcome = work => Some(outcome),
            () = self.evicted.cancelled() => None,
        }
    }

    pub(crate) fn activity(&self) -> &Activity {
        &self.activity
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.activity.slots.holders.lock().remove(self.activity.id);
    }
}

/// A handle by which the requests of a connection mark it as busy.
#[derive(Clone, Debug)]
pub(crate) struct Activity {
    slots: Arc<Slots>,
    id: u64,
}

impl Activity {
    pub(crate) fn busy(&self) -> BusyGuard {
        self.update(|holder| holder.busy += 1);
        BusyGuard(self.clone())
    }

    fn update(&self, change: impl FnOnce(&mut Holder)) {
        let mut holders = self.slots.holders.lock();
        if let Some(mut holder) = holders.remove(self.id) {
            change(&mut holder);
            holders.insert(self.id, holder);
        }
    }
}

/// A guard that protects a connection from eviction.
#[derive(Debug)]
pub(crate) struct BusyGuard(Activity);

impl Drop for BusyGuard {
    fn drop(&mut self) {
        self.0.update(|holder| {
            holder.busy -= 1;
            holder.idle_since = Instant::now();
        });
    }
}

#[cfg(test)]
mod tests {
    use futures::poll;

    use super::*;

    fn slots(count: usize, grace: Duration) -> Arc<Slots> {
        let limits =
            Limits { backlog_wait: Duration::ZERO, eviction_grace_min: grace, ..Limits::default() };
        Slots::new(count, &limits)
    }

    fn is_evicted(slot: &Slot) -> bool {
        slot.evicted.is_cancelled()
    }

    #[tokio::test]
    async fn the_longest_idle_connection_makes_room_once_it_has_closed() {
        let slots = slots(3, Duration::from_millis(1));
        let (busy, used, idle) =
            (slots.acquire().await, slots.acquire().await, slots.acquire().await);
        let _call = busy.activity().busy();
        drop(used.activity().busy());
        assert!(![&busy, &used, &idle].into_iter().any(is_evicted));
        let mut next = pin!(slots.acquire());
        tokio::select! {
            biased;
            () = idle.evicted() => {}
            _ = &mut next => panic!("a fourth slot"),
        }
        assert!(!is_evicted(&busy) && !is_evicted(&used));
        drop(idle);
        next.await;
    }

    #[tokio::test]
    async fn a_connection_within_its_grace_period_only_delays_the_next() {
        let slots = slots(1, Duration::from_secs(3_600));
        let first = slots.acquire().await;
        let mut next = pin!(slots.acquire());
        assert!(poll!(&mut next).is_pending());
        assert!(!is_evicted(&first));
        drop(first);
        next.await;
    }

    #[tokio::test]
    async fn a_busy_connection_is_evicted_only_after_its_call() {
        let slots = slots(1, Duration::ZERO);
        let first = slots.acquire().await;
        let call = first.activity().busy();
        let mut next = pin!(slots.acquire());
        assert!(poll!(&mut next).is_pending());
        assert!(!is_evicted(&first));
        drop(call);
        tokio::select! {
            () = first.evicted() => {}
            _ = &mut next => panic!("a second slot"),
        }
    }
}
