//! A limiter of bytes per second, whose rate may change at any time.

use std::time::Duration;

const NANOS_PER_SECOND: u128 = 1_000_000_000;

/// A leaky bucket that admits a request of any size once the previous one has drained.
#[derive(Default)]
pub(crate) struct RateLimiter {
    /// The time and the size of the last request that was admitted.
    last: (u64, u64),
}

impl RateLimiter {
    /// Admits `bytes` at the wall time `now`, or returns the time after which to ask again. A rate
    /// of 0 admits everything.
    pub(crate) fn admit(&mut self, bytes: u64, rate: u64, now: u64) -> Result<(), Duration> {
        // The wall clock may have stepped back.
        self.last.0 = self.last.0.min(now);
        let cost = (u128::from(self.last.1) * NANOS_PER_SECOND).checked_div(rate.into());
        let cost = u64::try_from(cost.unwrap_or(0)).unwrap_or(u64::MAX);
        match cost.saturating_sub(now - self.last.0) {
            0 => self.last = (now, bytes),
            left => return Err(Duration::from_nanos(left)),
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_waits_for_the_previous_one_at_the_current_rate() {
        let mut limiter = RateLimiter::default();
        let mut admit = |bytes, rate, seconds: u64| {
            limiter.admit(bytes, rate, seconds * 1_000_000_000).map_err(|it| it.as_secs())
        };
        assert_eq!(admit(1000, 100, 50), Ok(()));
        assert_eq!(admit(1, 100, 51), Err(9));
        assert_eq!(admit(1, 500, 51), Err(1));
        assert_eq!(admit(300, 100, 90), Ok(()));
        assert_eq!(admit(1, 100, 90), Err(3), "idle time earns no burst");
        assert_eq!(admit(1, 100, 10), Err(3));
        assert_eq!(admit(1, 0, 10), Ok(()));
    }
}
