//! An estimate of how much of a range's garbage is old enough to collect.
//!
//! A version becomes garbage when it is overwritten, and is collectable once that moment is below
//! the GC threshold. Range statistics give the amount of garbage but not its age. So the amount is
//! sampled over the TTL: garbage that existed at the threshold and has not been removed since is
//! collectable.

use std::collections::VecDeque;
use std::time::Duration;

use crdb_keys::Timestamp;

/// Samples per TTL, which sets the resolution of the age estimate.
const SAMPLES_PER_TTL: u32 = 32;

/// Samples of the amount of garbage in a range.
#[derive(Clone, Debug, Default)]
pub(crate) struct GarbageAge {
    /// The time of each sample and its bytes that have not been removed since, oldest first.
    samples: VecDeque<(Timestamp, u64)>,
    /// The last sample at which the garbage grew. It gives the exact age of a dropped table,
    /// however long the TTL is.
    grown: (Timestamp, u64),
}

impl GarbageAge {
    /// Records a sample of `bytes` at `now`, for a range with the GC TTL `ttl`.
    pub(crate) fn record(&mut self, now: Timestamp, bytes: u64, ttl: Duration) {
        let step = u64::try_from((ttl / SAMPLES_PER_TTL).as_nanos()).unwrap_or(u64::MAX);
        if self.samples.back().is_none_or(|(last, _)| last.add_nanos(step) <= now) {
            self.samples.push_back((now, bytes));
        }
        if bytes > self.grown.1 {
            self.grown.0 = now;
        }
        self.grown.1 = bytes;
        // Keep two TTLs of samples, because the threshold may lag.
        while self.samples.len() > 2 * SAMPLES_PER_TTL as usize {
            self.samples.pop_front();
        }
    }

    /// Returns a lower bound on the bytes that a collection at `threshold` removes.
    pub(crate) fn bytes_below(&self, threshold: Timestamp) -> u64 {
        if self.grown.0 <= threshold {
            return self.grown.1;
        }
        let known = self.samples.partition_point(|(at, _)| *at <= threshold);
        let last = known.checked_sub(1).and_then(|last| self.samples.get(last));
        last.map_or(0, |(_, bytes)| *bytes)
    }

    /// Records that the oldest `bytes` were removed.
    pub(crate) fn record_collected(&mut self, bytes: u64) {
        for (_, left) in self.samples.iter_mut().chain([&mut self.grown]) {
            *left = left.saturating_sub(bytes);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Timestamp {
        Timestamp::new(seconds * 1_000_000_000, 0)
    }

    #[test]
    fn garbage_is_collectable_once_it_is_as_old_as_the_threshold() {
        let ttl = Duration::from_secs(320);
        let mut garbage = GarbageAge::default();
        for second in (0..1_000).step_by(5) {
            garbage.record(at(1_000 + second), second * 10, ttl);
        }
        assert!(garbage.samples.len() <= 64);
        assert_eq!(garbage.bytes_below(at(100)), 0);
        assert_eq!(garbage.bytes_below(at(1_500)), 5_000);
        assert_eq!(garbage.bytes_below(at(1_509)), 5_000);
        // Collect the garbage from before 1500, about half of what existed at 1990.
        garbage.record_collected(5_000);
        assert_eq!(garbage.bytes_below(at(1_500)), 0);
        assert_eq!(garbage.bytes_below(at(1_600)), 1_000);
        assert_eq!(garbage.bytes_below(at(1_990)), 4_900);
        assert_eq!(garbage.bytes_below(at(9_999)), 4_950);
    }

    #[test]
    fn the_age_of_the_newest_garbage_is_exact_to_one_sample() {
        let ttl = Duration::from_secs(14_400);
        let mut garbage = GarbageAge::default();
        for second in (0..15_000).step_by(10) {
            garbage.record(at(second), if second < 20 { 0 } else { 1 << 30 }, ttl);
        }
        assert_eq!((garbage.bytes_below(at(19)), garbage.bytes_below(at(20))), (0, 1 << 30));
    }
}
