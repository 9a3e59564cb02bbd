//! Estimates the rate and remaining time of a decommission from this process's observations.
//!
//! Small ranges move first, and their time goes into consensus rounds instead of bytes. A rate that
//! included them would announce hours for a move of seconds. So the rate is measured from the last
//! moment at which only a negligible share of the bytes had moved, and is unknown until then.

use std::collections::BTreeMap;
use std::time::Duration;

use crdb_keys::NodeId;

/// Moves are negligible while they sum to less than 1/N of the bytes, and to less than
/// [`SAMPLE_BYTES`].
const SAMPLE_PART: u64 = 20;
/// The bytes that suffice to measure a rate, however large the node is.
const SAMPLE_BYTES: u64 = 64 << 20;

/// The size of each range with a replica on a node, or `None` if the range did not respond.
pub(crate) type ReplicaSizes = BTreeMap<u64, Option<u64>>;

/// The progress observed so far for each decommissioning node.
#[derive(Debug, Default)]
pub(crate) struct ProgressEstimator(BTreeMap<NodeId, NodeProgress>);

#[derive(Debug)]
struct NodeProgress {
    /// The membership generation at the start. A different one means a new decommission.
    generation: u64,
    start_replicas: u64,
    start_bytes: u64,
    /// The last known size of each remaining replica.
    sizes: BTreeMap<u64, u64>,
    /// The size of the replicas that have left. Writes to the others do not change it.
    moved: u64,
    /// The time from which the rate is measured, and the value of `moved` then.
    baseline: (Duration, u64),
    /// The lowest replica count so far.
    fewest: u64,
    fewest_since: Duration,
}

/// The estimated progress of one node's decommission.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ProgressEstimate {
    /// The replica count at the first observation.
    pub(crate) start_replicas: u64,
    /// The size of the replicas at the first observation.
    pub(crate) start_bytes: u64,
    /// The size of the remaining replicas.
    pub(crate) bytes: u64,
    /// Zero until enough data has moved.
    pub(crate) bytes_per_second: u64,
    /// The estimated time to completion; `None` without a rate.
    pub(crate) eta: Option<Duration>,
    /// The time since the replica count last fell; zero once no replica is left.
    pub(crate) stalled_for: Duration,
}

impl ProgressEstimator {
    /// Records that `node` held `replicas` at `now`, in the decommission that began with
    /// `generation`, and returns the new estimate.
    pub(crate) fn observe(
        &mut self,
        node: NodeId,
        generation: u64,
        replicas: &ReplicaSizes,
        now: Duration,
    ) -> ProgressEstimate {
        let count = replicas.len() as u64;
        let new = || NodeProgress {
            generation,
            start_replicas: count,
            start_bytes: replicas.values().flatten().sum(),
            sizes: BTreeMap::new(),
            moved: 0,
            baseline: (now, 0),
            fewest: count,
            fewest_since: now,
        };
        let progress = self.0.entry(node).or_insert_with(new);
        if progress.generation != generation {
            *progress = new();
        }
        if count < progress.fewest {
            (progress.fewest, progress.fewest_since) = (count, now);
        }
        let bytes_per_second = progress.measure_rate(replicas, now);
        let bytes: u64 = progress.sizes.values().sum();
        let stalled_for =
            if count == 0 { Duration::ZERO } else { now.saturating_sub(progress.fewest_since) };
        ProgressEstimate {
            start_replicas: progress.start_replicas,
            start_bytes: progress.start_bytes,
            bytes,
            bytes_per_second,
            eta: (bytes_per_second > 0)
                .then(|| Duration::from_secs(bytes.div_ceil(bytes_per_second))),
            stalled_for,
        }
    }
}

impl NodeProgress {
    /// Records the remaining replicas, and returns the bytes per second, or 0 if that is unknown.
    fn measure_rate(&mut self, replicas: &ReplicaSizes, now: Duration) -> u64 {
        let mut before = std::mem::take(&mut self.sizes);
        for (range, size) in replicas {
            let known = before.remove(range);
            self.sizes.insert(*range, size.or(known).unwrap_or(0));
        }
        self.moved += before.values().sum::<u64>();
        let whole = self.moved + self.sizes.values().sum::<u64>();
        if self.moved < (whole / SAMPLE_PART).min(SAMPLE_BYTES) {
            if !before.is_empty() {
                self.baseline = (now, self.moved);
            }
            return 0;
        }
        let (since, moved_then) = self.baseline;
        let took = u64::try_from(now.saturating_sub(since).as_millis()).unwrap_or(u64::MAX);
        (self.moved - moved_then).saturating_mul(1000).checked_div(took).unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sizes(ranges: std::ops::Range<u64>, bytes: u64) -> ReplicaSizes {
        ranges.map(|range| (range, Some(bytes))).collect()
    }

    #[test]
    fn estimates_rate_and_remaining_time_and_detects_a_stall() {
        let mut estimator = ProgressEstimator::default();
        let mut see = |seconds, generation, replicas: ReplicaSizes| {
            let now = Duration::from_secs(seconds);
            let seen = estimator.observe(NodeId(2), generation, &replicas, now);
            let eta = seen.eta.map(|eta| eta.as_secs());
            let start = (seen.start_replicas, seen.start_bytes);
            (start, seen.bytes_per_second, eta, seen.stalled_for.as_secs())
        };
        assert_eq!(see(100, 3, sizes(0..10, 100)), ((10, 1_000), 0, None, 0));
        assert_eq!(see(110, 3, sizes(2..10, 100)), ((10, 1_000), 20, Some(40), 0));
        // Ranges that do not respond have not moved.
        let silent = (2..10).map(|range| (range, None)).collect();
        assert_eq!(see(120, 3, silent), ((10, 1_000), 10, Some(80), 10));
        // The ranges grew by more than has moved.
        assert_eq!(see(140, 3, sizes(2..10, 200)), ((10, 1_000), 5, Some(320), 30));
        assert_eq!(see(150, 3, sizes(0..0, 0)), ((10, 1_000), 36, Some(0), 0));
        // The node was recommissioned and is decommissioned again.
        assert_eq!(see(160, 5, sizes(0..12, 50)), ((12, 600), 0, None, 0));
    }

    #[test]
    fn small_ranges_that_move_first_do_not_set_the_rate() {
        let mut estimator = ProgressEstimator::default();
        let mut eta = |seconds, small, large: u64| {
            let mut replicas = sizes(0..small, 1_000);
            replicas.extend(sizes(100..100 + large, 50 << 20));
            let seen = estimator.observe(NodeId(2), 1, &replicas, Duration::from_secs(seconds));
            seen.eta.map(|eta| eta.as_secs())
        };
        assert_eq!([eta(0, 40, 4), eta(2, 20, 4), eta(4, 0, 4), eta(5, 0, 4)], [None; 4]);
        assert_eq!([eta(6, 0, 3), eta(8, 0, 2)], [Some(6), Some(4)]);
    }
}
