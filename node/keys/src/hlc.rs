//! The hybrid logical clock of a node.
//!
//! Its timestamps are monotonic, stay close to the wall clock, and advance past every timestamp
//! received from another node. Wall time is injected as a [`WallClock`], so that tests and the
//! simulator control it.
//!
//! Invariants:
//! 1. Each `now()` is larger than every timestamp this clock has returned or accepted before.
//! 2. A remote timestamp that is more than the maximum offset ahead of the local wall clock is
//!    refused and leaves the clock unchanged: one broken peer must not drag the cluster into the
//!    future.

use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use crate::Timestamp;

/// A source of wall time. The server implements it with the system clock.
pub trait WallClock: Send + Sync {
    /// Nanoseconds since the Unix epoch.
    fn wall_nanos(&self) -> u64;
}

/// A manually advanced wall clock, for tests and the simulator.
#[derive(Debug, Default)]
pub struct ManualClock(AtomicU64);

impl ManualClock {
    /// Creates a clock that reads `wall_nanos`.
    #[must_use]
    pub fn new(wall_nanos: u64) -> Self {
        Self(AtomicU64::new(wall_nanos))
    }

    /// Sets the clock to `wall_nanos`, which may be in the past.
    pub fn set(&self, wall_nanos: u64) {
        self.0.store(wall_nanos, Ordering::SeqCst);
    }

    /// Moves the clock forward by `by`.
    pub fn advance(&self, by: Duration) {
        self.0.fetch_add(nanos(by), Ordering::SeqCst);
    }
}

impl WallClock for ManualClock {
    fn wall_nanos(&self) -> u64 {
        self.0.load(Ordering::SeqCst)
    }
}

/// The error for a remote timestamp that exceeds the maximum clock offset.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "remote timestamp {remote} is {}ms ahead of this node's clock, more than the maximum offset \
     of {}ms; check that the clocks of both nodes are synchronised",
    .ahead.as_millis(), .max_offset.as_millis()
)]
pub struct OffsetTooLarge {
    /// The refused timestamp.
    pub remote: Timestamp,
    /// Its lead over the local wall clock.
    pub ahead: Duration,
    /// The maximum clock offset.
    pub max_offset: Duration,
}

/// The hybrid logical clock. Clones share one state.
#[derive(Clone)]
pub struct Clock {
    inner: Arc<Inner>,
}

struct Inner {
    wall: Arc<dyn WallClock>,
    max_offset: Duration,
    last: Mutex<Timestamp>,
}

impl Clock {
    /// A clock over `wall` that refuses remote timestamps more than `max_offset` ahead.
    pub fn new(wall: Arc<dyn WallClock>, max_offset: Duration) -> Self {
        Self { inner: Arc::new(Inner { wall, max_offset, last: Mutex::new(Timestamp::ZERO) }) }
    }

    /// The next timestamp: larger than any returned or accepted before.
    #[must_use]
    pub fn now(&self) -> Timestamp {
        let mut last = self.last();
        let wall = self.inner.wall.wall_nanos();
        *last = if wall > last.wall_nanos { Timestamp::new(wall, 0) } else { last.next() };
        *last
    }

    /// Advances the clock past `remote`, a timestamp received from another node.
    pub fn update(&self, remote: Timestamp) -> Result<(), OffsetTooLarge> {
        let wall = self.inner.wall.wall_nanos();
        let ahead = Duration::from_nanos(remote.wall_nanos.saturating_sub(wall));
        if ahead > self.inner.max_offset {
            return Err(OffsetTooLarge { remote, ahead, max_offset: self.inner.max_offset });
        }
        self.forward(remote);
        Ok(())
    }

    /// Advances the clock past `timestamp` without checking the offset. Only for trusted timestamps
    /// from this node or its replicated state, such as the wall stamp that is read at startup.
    pub fn forward(&self, timestamp: Timestamp) {
        let mut last = self.last();
        *last = (*last).max(timestamp);
    }

    /// Returns the time until the clock passes `timestamp`, or `None` if it has.
    #[must_use]
    pub fn time_until(&self, timestamp: Timestamp) -> Option<Duration> {
        let is_ahead = timestamp >= self.now();
        let nanos = || timestamp.wall_nanos.saturating_sub(self.wall_nanos()) + 1;
        is_ahead.then(|| Duration::from_nanos(nanos()))
    }

    /// Reads the wall clock, which is not monotonic.
    #[must_use]
    pub fn wall_nanos(&self) -> u64 {
        self.inner.wall.wall_nanos()
    }

    /// The largest offset between two clocks of the cluster that the node tolerates.
    #[must_use]
    pub fn max_offset(&self) -> Duration {
        self.inner.max_offset
    }

    fn last(&self) -> MutexGuard<'_, Timestamp> {
        // A panic in another thread cannot leave the timestamp invalid.
        self.inner.last.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl fmt::Debug for Clock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Clock")
            .field("last", &*self.last())
            .field("max_offset", &self.inner.max_offset)
            .finish_non_exhaustive()
    }
}

/// The length of `duration` in nanoseconds; saturates at 584 years.
pub fn nanos(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn clock(wall_nanos: u64) -> (Arc<ManualClock>, Clock) {
        let wall = Arc::new(ManualClock::new(wall_nanos));
        (Arc::clone(&wall), Clock::new(wall, Duration::from_nanos(100)))
    }

    #[test]
    fn follows_the_wall_clock_and_never_goes_back() {
        let (wall, clock) = clock(10);
        assert_eq!(clock.now(), Timestamp::new(10, 0));
        assert_eq!(clock.now(), Timestamp::new(10, 1));
        wall.set(5);
        assert_eq!(clock.now(), Timestamp::new(10, 2));
        wall.advance(Duration::from_nanos(15));
        assert_eq!(clock.now(), Timestamp::new(20, 0));
    }

    #[test]
    fn moves_past_a_remote_timestamp_within_the_offset() {
        let (_, clock) = clock(10);
        clock.update(Timestamp::new(110, 7)).unwrap();
        assert_eq!(clock.now(), Timestamp::new(110, 8));
        clock.update(Timestamp::new(50, 0)).unwrap();
        assert_eq!(clock.now(), Timestamp::new(110, 9));
    }

    #[test]
    fn refuses_a_remote_timestamp_beyond_the_offset() {
        let (_, clock) = clock(10);
        let error = clock.update(Timestamp::new(111, 0)).unwrap_err();
        assert_eq!(error.ahead, Duration::from_nanos(101));
        assert_eq!(clock.now(), Timestamp::new(10, 0));
        // The check is against the wall clock, not against a clock already moved ahead.
        clock.update(Timestamp::new(110, 0)).unwrap();
        clock.update(Timestamp::new(120, 0)).unwrap_err();
    }

    #[test]
    fn logical_counter_carries_into_wall_time() {
        let (_, clock) = clock(10);
        clock.update(Timestamp::new(10, u32::MAX)).unwrap();
        assert_eq!(clock.now(), Timestamp::new(11, 0));
    }
}
