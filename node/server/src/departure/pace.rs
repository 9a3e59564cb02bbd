//! How fast nodes get rid of their replicas, as far as this process has watched them.

use std::collections::BTreeMap;
use std::time::Duration;

use crdb_keys::NodeId;

/// What was seen of nodes on their way out.
#[derive(Debug, Default)]
pub(crate) struct Pace(BTreeMap<NodeId, Watched>);

#[derive(Debug)]
struct Watched {
    /// The membership generation that it began with: another one is another departure.
    generation: u64,
    began: Duration,
    replicas: u64,
    bytes: u64,
    /// The fewest replicas, and since when there are so few.
    fewest: u64,
    fell: Duration,
}

/// What follows from what was seen of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Observed {
    /// Replicas when it was looked at first.
    pub(crate) start_replicas: u64,
    pub(crate) bytes_per_second: u64,
    /// None while nothing has moved.
    pub(crate) eta: Option<Duration>,
    /// For how long the number of replicas has not fallen, while there are some.
    pub(crate) unchanged: Duration,
}

impl Pace {
    /// Takes in that at `now` a node held so many replicas and bytes, in the departure that began
    /// with `generation`.
    pub(crate) fn observe(
        &mut self,
        node: NodeId,
        generation: u64,
        (replicas, bytes): (u64, u64),
        now: Duration,
    ) -> Observed {
        let new =
            || Watched { generation, began: now, replicas, bytes, fewest: replicas, fell: now };
        let watched = self.0.entry(node).or_insert_with(new);
        if watched.generation != generation {
            *watched = new();
        }
        if replicas < watched.fewest {
            (watched.fewest, watched.fell) = (replicas, now);
        }
        let took = u64::try_from(now.saturating_sub(watched.began).as_millis()).unwrap_or(u64::MAX);
        let moved = watched.bytes.saturating_sub(bytes);
        let bytes_per_second = moved.saturating_mul(1000).checked_div(took).unwrap_or(0);
        let unchanged =
            if replicas == 0 { Duration::ZERO } else { now.saturating_sub(watched.fell) };
        Observed {
            start_replicas: watched.replicas,
            bytes_per_second,
            eta: bytes.checked_div(bytes_per_second).map(Duration::from_secs),
            unchanged,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_departure_has_a_rate_an_end_and_perhaps_a_stall() {
        let mut pace = Pace::default();
        let mut see = |seconds, generation, replicas, bytes| {
            let now = Duration::from_secs(seconds);
            let seen = pace.observe(NodeId(2), generation, (replicas, bytes), now);
            let eta = seen.eta.map(|eta| eta.as_secs());
            (seen.start_replicas, seen.bytes_per_second, eta, seen.unchanged.as_secs())
        };
        assert_eq!(see(100, 3, 10, 1_000), (10, 0, None, 0));
        assert_eq!(see(110, 3, 8, 800), (10, 20, Some(40), 0));
        // A range grew, and none left.
        assert_eq!(see(130, 3, 8, 850), (10, 5, Some(170), 20));
        assert_eq!(see(150, 3, 0, 0), (10, 20, Some(0), 0));
        // It came back, and leaves again.
        assert_eq!(see(160, 5, 12, 500), (12, 0, None, 0));
    }
}
