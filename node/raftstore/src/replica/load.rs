//! Measurement of a leader's load per second; see [`load_sample`](crate::load_sample) for the unit.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use crate::config::Mono;
use crate::handle::ReplicaHandle;

/// The inverse weight of a new sample in the moving average. Smoothing keeps a burst from moving a
/// lease.
const SMOOTHING: u64 = 4;

/// The load of a range, and its local part.
#[derive(Debug, Default)]
pub(super) struct LoadMeter {
    total: Rate,
    local: Rate,
}

impl LoadMeter {
    /// Samples the counters of `replica` if the last sample is at least `interval` old.
    pub(super) fn sample(&mut self, now: Mono, replica: &ReplicaHandle, interval: Duration) {
        self.total.sample(now, || replica.served.load(Relaxed), interval);
        self.local.sample(now, || replica.served_locally.load(Relaxed), interval);
    }

    /// Returns the batches per second, or `None` during the first interval.
    pub(super) fn load(&self) -> Option<u64> {
        self.total.per_second()
    }

    /// Returns the part of the load that comes from this node.
    pub(super) fn local_load(&self) -> u64 {
        self.local.per_second().unwrap_or_default()
    }
}

/// A moving average of a counter's rate.
#[derive(Debug, Default)]
struct Rate {
    /// The time and the counter value of the last sample.
    last: Option<(Mono, u64)>,
    /// The average rate, in thousandths of a batch per second.
    average: Option<u64>,
}

impl Rate {
    fn sample(&mut self, now: Mono, counter: impl Fn() -> u64, interval: Duration) {
        let (at, before) = *self.last.get_or_insert_with(|| (now, counter()));
        let took = now.since(at);
        if took < interval {
            return;
        }
        let counter = counter();
        let millis = u64::try_from(took.as_millis()).unwrap_or(u64::MAX).max(1);
        let rate = counter.saturating_sub(before) * 1_000_000 / millis;
        self.average = Some((self.average.unwrap_or(rate) * (SMOOTHING - 1) + rate) / SMOOTHING);
        self.last = Some((now, counter));
    }

    fn per_second(&self) -> Option<u64> {
        self.average.map(|thousandths| (thousandths + 500) / 1_000)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_sample_counts_whole_and_later_ones_in_part() {
        let mut rate = Rate::default();
        let mut at = |millis: u64, counter| {
            rate.sample(Mono(millis * 1_000_000), || counter, Duration::from_secs(1));
            rate.per_second()
        };
        assert_eq!(at(0, 7_000), None);
        assert_eq!(at(500, 7_100), None);
        assert_eq!(at(2_000, 7_800), Some(400));
        assert_eq!(at(3_000, 7_800), Some(300));
        assert_eq!((4..40).map(|second| at(second * 1_000, 7_800)).min(), Some(Some(0)));
    }
}
