//! The rate limiter of `--max-rate`.

use std::time::Duration;

use tokio::time::Instant;

/// The lag that workers may make up for. It covers late timers, but not a server's stall.
const MAX_LAG: Duration = Duration::from_millis(20);

/// A schedule of evenly spaced starts.
#[derive(Debug)]
pub(crate) struct RateLimiter {
    interval: Duration,
    next: Instant,
}

impl RateLimiter {
    /// Creates a schedule from `now`. `per_second` is not 0.
    pub(crate) fn new(per_second: u32, now: Instant) -> Self {
        Self { interval: Duration::from_secs(1) / per_second, next: now }
    }

    /// Reserves the next start, and returns the time until then.
    pub(crate) fn reserve(&mut self, now: Instant) -> Duration {
        let start = self.next.max(now.checked_sub(MAX_LAG).unwrap_or(now));
        self.next = start + self.interval;
        start.saturating_duration_since(now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn starts_are_evenly_spaced_and_a_stall_causes_only_a_short_burst() {
        let start = Instant::now();
        let mut limiter = RateLimiter::new(100, start);
        let mut waits = |now| [(); 5].map(|()| limiter.reserve(now).as_millis());
        assert_eq!(waits(start), [0, 10, 20, 30, 40]);
        assert_eq!(waits(start + Duration::from_secs(60)), [0, 0, 0, 10, 20]);
    }
}
