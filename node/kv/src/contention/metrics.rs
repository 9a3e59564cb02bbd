//! Metrics of lock waits and of transaction pushes.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Upper bounds of the buckets of wait times in milliseconds; the last bucket has none.
pub const WAIT_BUCKETS_MS: [u64; 10] = [1, 5, 10, 50, 100, 500, 1_000, 5_000, 10_000, 60_000];
const BUCKETS: usize = WAIT_BUCKETS_MS.len() + 1;

/// The live contention counters of one node's leaseholders; see [`ContentionCounts`].
#[derive(Debug, Default)]
pub struct ContentionMetrics {
    waiting: AtomicU64,
    wait_nanos: AtomicU64,
    waits: [AtomicU64; BUCKETS],
    deadlocks: AtomicU64,
    pushes: [AtomicU64; PushOutcome::COUNT],
}

/// The result of pushing a lock holder.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PushOutcome {
    /// The holder is still running.
    Alive,
    /// The holder has committed.
    Committed,
    /// The holder was aborted, by this push or before.
    Aborted,
    /// The holder's coordinator died during a parallel commit, and the push recovered the outcome.
    Recovered,
    /// The holder's record could not be reached.
    Failed,
}

impl PushOutcome {
    const COUNT: usize = 5;

    const fn index(self) -> usize {
        match self {
            Self::Alive => 0,
            Self::Committed => 1,
            Self::Aborted => 2,
            Self::Recovered => 3,
            Self::Failed => 4,
        }
    }
}

/// A snapshot of the lock waits and pushes on the ranges whose lease a node holds.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ContentionCounts {
    /// The number of requests that are currently waiting.
    pub waiting: u64,
    /// The total duration of all finished waits, in nanoseconds.
    pub wait_nanos: u64,
    /// The histogram of finished waits by duration, see [`WAIT_BUCKETS_MS`].
    pub waits: [u64; BUCKETS],
    /// The number of transactions aborted to break a deadlock.
    pub deadlocks: u64,
    /// The number of pushes by outcome, see [`Self::pushes`].
    pub pushes: [u64; PushOutcome::COUNT],
}

impl ContentionCounts {
    /// Returns the number of finished waits.
    #[must_use]
    pub fn waits_ended(&self) -> u64 {
        self.waits.iter().sum()
    }

    /// Returns the number of pushes with the given outcome.
    #[must_use]
    pub fn pushes(&self, outcome: PushOutcome) -> u64 {
        self.pushes.get(outcome.index()).copied().unwrap_or_default()
    }
}

impl ContentionMetrics {
    /// Reads the counters. They are not read atomically as a set.
    #[must_use]
    pub fn snapshot(&self) -> ContentionCounts {
        let load = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        ContentionCounts {
            waiting: load(&self.waiting),
            wait_nanos: load(&self.wait_nanos),
            waits: self.waits.each_ref().map(load),
            deadlocks: load(&self.deadlocks),
            pushes: self.pushes.each_ref().map(load),
        }
    }

    pub(super) fn record_push(&self, outcome: PushOutcome) {
        if let Some(counter) = self.pushes.get(outcome.index()) {
            counter.fetch_add(1, Ordering::Relaxed);
        }
    }

    pub(super) fn record_deadlock(&self) {
        self.deadlocks.fetch_add(1, Ordering::Relaxed);
    }

    pub(super) fn record_wait_start(&self) {
        self.waiting.fetch_add(1, Ordering::Relaxed);
    }

    pub(super) fn record_wait_end(&self, duration: Duration) {
        self.waiting.fetch_sub(1, Ordering::Relaxed);
        let (millis, nanos) = (duration.as_millis(), duration.as_nanos());
        let bucket = WAIT_BUCKETS_MS.partition_point(|bound| u128::from(*bound) < millis);
        if let Some(counter) = self.waits.get(bucket) {
            counter.fetch_add(1, Ordering::Relaxed);
        }
        let nanos = u64::try_from(nanos).unwrap_or(u64::MAX);
        self.wait_nanos.fetch_add(nanos, Ordering::Relaxed);
    }
}
