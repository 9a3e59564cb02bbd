//! How much of the garbage of a range may go.
//!
//! A version is garbage from the moment it is overwritten, and may go once that lies below the
//! threshold of collection. The statistics of a range say how much garbage there is, not how old it
//! is; so what they said is kept for as long as versions are, and what was there at the threshold
//! and has not gone since may go.

use std::collections::VecDeque;
use std::time::Duration;

use crdb_keys::Timestamp;

/// Looks kept in the time that versions are kept: the age of garbage is known to a part of it.
const LOOKS: u32 = 32;

/// The garbage of a range, as of some moments.
#[derive(Clone, Debug, Default)]
pub(crate) struct Garbage {
    /// When it was looked at, and bytes there were that have not gone since; oldest first.
    looks: VecDeque<(Timestamp, u64)>,
    /// The same for the last look at which there was more than before. It gives the age of a
    /// dropped table exactly, however long versions are kept.
    grown: (Timestamp, u64),
}

impl Garbage {
    /// Notes that there are `bytes` at `now`, in a range that keeps versions for `ttl`.
    pub(crate) fn note(&mut self, now: Timestamp, bytes: u64, ttl: Duration) {
        let step = u64::try_from((ttl / LOOKS).as_nanos()).unwrap_or(u64::MAX);
        if self.looks.back().is_none_or(|(last, _)| last.add_nanos(step) <= now) {
            self.looks.push_back((now, bytes));
        }
        if bytes > self.grown.1 {
            self.grown.0 = now;
        }
        self.grown.1 = bytes;
        // Of a threshold that lags behind, the oldest look still says something.
        while self.looks.len() > 2 * LOOKS as usize {
            self.looks.pop_front();
        }
    }

    /// Bytes that a collection with this threshold removes, at least.
    pub(crate) fn below(&self, threshold: Timestamp) -> u64 {
        if self.grown.0 <= threshold {
            return self.grown.1;
        }
        let known = self.looks.partition_point(|(at, _)| *at <= threshold);
        let last = known.checked_sub(1).and_then(|last| self.looks.get(last));
        last.map_or(0, |(_, bytes)| *bytes)
    }

    /// Notes that `bytes`, the oldest there were, are gone.
    pub(crate) fn collected(&mut self, bytes: u64) {
        for (_, left) in self.looks.iter_mut().chain([&mut self.grown]) {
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
    fn garbage_may_go_once_it_is_as_old_as_the_threshold() {
        let ttl = Duration::from_secs(320);
        let mut garbage = Garbage::default();
        for second in (0..1_000).step_by(5) {
            garbage.note(at(1_000 + second), second * 10, ttl);
        }
        assert!(garbage.looks.len() <= 64);
        assert_eq!(garbage.below(at(100)), 0);
        assert_eq!(garbage.below(at(1_500)), 5_000);
        assert_eq!(garbage.below(at(1_509)), 5_000);
        // That of before 1500 goes; half of what there was at 1990 is left.
        garbage.collected(5_000);
        assert_eq!(garbage.below(at(1_500)), 0);
        assert_eq!(garbage.below(at(1_600)), 1_000);
        assert_eq!(garbage.below(at(1_990)), 4_900);
        assert_eq!(garbage.below(at(9_999)), 4_950);
    }

    #[test]
    fn the_age_of_the_newest_garbage_is_known_to_the_look() {
        let ttl = Duration::from_secs(14_400);
        let mut garbage = Garbage::default();
        for second in (0..15_000).step_by(10) {
            garbage.note(at(second), if second < 20 { 0 } else { 1 << 30 }, ttl);
        }
        assert_eq!((garbage.below(at(19)), garbage.below(at(20))), (0, 1 << 30));
    }
}
