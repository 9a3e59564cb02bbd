//! Estimates the rate and remaining time of a decommission from this process's observations.

use std::collections::BTreeMap;
use std::time::Duration;

use crdb_keys::NodeId;

/// The progress observed so far for each decommissioning node.
#[derive(Debug, Default)]
pub(crate) struct ProgressEstimator(BTreeMap<NodeId, NodeProgress>);

#[derive(Debug)]
struct NodeProgress {
    /// The membership generation at the start. A different one means a new decommission.
    generation: u64,
    began: Duration,
    replicas: u64,
    bytes: u64,
    /// The lowest replica count so far.
    fewest: u64,
    fewest_since: Duration,
}

/// The estimated progress of one node's decommission.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ProgressEstimate {
    /// The replica count at the first observation.
    pub(crate) start_replicas: u64,
    pub(crate) bytes_per_second: u64,
    /// The estimated time to completion; `None` until data has moved.
    pub(crate) eta: Option<Duration>,
    /// The time since the replica count last fell; zero once no replica is left.
    pub(crate) stalled_for: Duration,
}

impl ProgressEstimator {
    /// Records that `node` held `replicas` and `bytes` at `now`, in the decommission that began
    /// with `generation`, and returns the new estimate.
    pub(crate) fn observe(
        &mut self,
        node: NodeId,
        generation: u64,
        (replicas, bytes): (u64, u64),
        now: Duration,
    ) -> ProgressEstimate {
        let new = || NodeProgress {
            generation,
            began: now,
            replicas,
            bytes,
            fewest: replicas,
            fewest_since: now,
        };
        let progress = self.0.entry(node).or_insert_with(new);
        if progress.generation != generation {
            *progress = new();
        }
        if replicas < progress.fewest {
            (progress.fewest, progress.fewest_since) = (replicas, now);
        }
        let took =
            u64::try_from(now.saturating_sub(progress.began).as_millis()).unwrap_or(u64::MAX);
        let moved = progress.bytes.saturating_sub(bytes);
        let bytes_per_second = moved.saturating_mul(1000).checked_div(took).unwrap_or(0);
        let stalled_for =
            if replicas == 0 { Duration::ZERO } else { now.saturating_sub(progress.fewest_since) };
        ProgressEstimate {
            start_replicas: progress.replicas,
            bytes_per_second,
            eta: bytes.checked_div(bytes_per_second).map(Duration::from_secs),
            stalled_for,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn estimates_rate_and_remaining_time_and_detects_a_stall() {
        let mut estimator = ProgressEstimator::default();
        let mut see = |seconds, generation, replicas, bytes| {
            let now = Duration::from_secs(seconds);
            let seen = estimator.observe(NodeId(2), generation, (replicas, bytes), now);
            let eta = seen.eta.map(|eta| eta.as_secs());
            (seen.start_replicas, seen.bytes_per_second, eta, seen.stalled_for.as_secs())
        };
        assert_eq!(see(100, 3, 10, 1_000), (10, 0, None, 0));
        assert_eq!(see(110, 3, 8, 800), (10, 20, Some(40), 0));
        // A range grew, and no replica moved.
        assert_eq!(see(130, 3, 8, 850), (10, 5, Some(170), 20));
        assert_eq!(see(150, 3, 0, 0), (10, 20, Some(0), 0));
        // The node was recommissioned and is decommissioned again.
        assert_eq!(see(160, 5, 12, 500), (12, 0, None, 0));
    }
}
