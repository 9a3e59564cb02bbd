//! The membership transitions of a node: decommission and recommission.

use std::time::Duration;

use crdb_keys::{NodeId, Timestamp};

use crate::{LivenessRecord, Membership};

/// The inputs of a membership transition besides the liveness record.
#[derive(Clone, Copy, Debug)]
pub struct ChangeContext {
    /// The current time.
    pub now: Timestamp,
    /// The cluster-wide membership generation after the change.
    pub generation: u64,
    /// The recommission window of a decommissioned node; `None` means as long as its process runs.
    pub window: Option<Duration>,
}

/// The error for a membership transition that is not allowed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MembershipError {
    /// The node is permanently decommissioned.
    #[error("can only recommission a decommissioning node; {node} found to be decommissioned")]
    Gone {
        /// The node.
        node: NodeId,
    },
    /// An active node must be decommissioning before it can be decommissioned.
    #[error(
        "{node} is active; it can be marked as decommissioned once it is decommissioning and holds \
         no replicas"
    )]
    StillActive {
        /// The node.
        node: NodeId,
    },
}

/// The error for a node that was decommissioned.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "{node} was permanently removed from the cluster at {}; it is not allowed to rejoin the cluster",
    Timestamp::new(*.at_nanos, 0).utc()
)]
pub struct Removed {
    /// The node.
    pub node: NodeId,
    /// The time of the removal, in nanoseconds since the Unix epoch.
    pub at_nanos: u64,
}

impl LivenessRecord {
    /// The removal of the node, if it is decommissioned.
    #[must_use]
    pub fn removed(&self) -> Option<Removed> {
        let (node, at_nanos) = (self.node, self.membership_since_nanos);
        (self.membership == Membership::Decommissioned).then_some(Removed { node, at_nanos })
    }

    /// Whether the recommission `window` of a decommissioned node is still open at `now`.
    pub(crate) fn in_recommission_window(&self, window: Option<Duration>, now: Timestamp) -> bool {
        window.is_none_or(|window| {
            let window = crdb_keys::nanos(window);
            now.wall_nanos < self.membership_since_nanos.saturating_add(window)
        })
    }
}

/// Returns `record` with its membership changed to `to`, or `None` if no change is needed.
pub fn change_membership(
    record: &LivenessRecord,
    to: Membership,
    change: &ChangeContext,
) -> Result<Option<LivenessRecord>, MembershipError> {
    use Membership::{Active, Decommissioned, Decommissioning};
    let node = record.node;
    match (record.membership, to) {
        (Active, Decommissioned) => return Err(MembershipError::StillActive { node }),
        // A valid record proves that the original process still runs, and so that its store is
        // unchanged: no other process can renew the record of a decommissioned node.
        (Decommissioned, Active)
            if change.now >= record.expiration
                || !record.in_recommission_window(change.window, change.now) =>
        {
            return Err(MembershipError::Gone { node });
        }
        // The decommission is already complete.
        (Decommissioned, Decommissioning) => return Ok(None),
        (from, to) if from == to => return Ok(None),
        _ => {}
    }
    Ok(Some(LivenessRecord {
        // A recommissioned node should serve. If it is about to stop, its next heartbeat sets
        // `draining` again.
        draining: record.draining && to != Active,
        membership: to,
        membership_generation: change.generation,
        membership_since_nanos: change.now.wall_nanos,
        revision: record.revision + 1,
        ..record.clone()
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: u64 = 1_000_000_000;

    fn at(seconds: u64, window: Option<u64>) -> ChangeContext {
        let (now, window) = (Timestamp::new(seconds * SECOND, 0), window.map(Duration::from_secs));
        ChangeContext { now, generation: 7, window }
    }

    /// The record of node 2, which is live until 110 s and has had `membership` since 100 s.
    fn record(membership: Membership) -> LivenessRecord {
        LivenessRecord {
            node: NodeId(2),
            expiration: Timestamp::new(110 * SECOND, 0),
            membership,
            membership_since_nanos: 100 * SECOND,
            revision: 4,
            ..LivenessRecord::default()
        }
    }

    /// Formats the result of a transition: the new membership, `=` for no change, or the error.
    fn outcome(from: Membership, to: Membership, change: &ChangeContext) -> String {
        match change_membership(&record(from), to, change) {
            Ok(Some(changed)) => {
                assert_eq!((changed.revision, changed.membership_generation), (5, 7));
                assert_eq!(changed.membership_since_nanos, change.now.wall_nanos);
                changed.membership.to_string()
            }
            Ok(None) => "=".to_owned(),
            Err(error) => error.to_string(),
        }
    }

    #[test]
    fn a_node_is_decommissioned_in_two_steps_and_recommissioned_from_either() {
        use Membership::{Active, Decommissioned, Decommissioning};
        let change = at(105, None);
        let all = [Active, Decommissioning, Decommissioned];
        let table = all.map(|from| all.map(|to| outcome(from, to, &change)));
        assert!(table[0][2].starts_with("n2 is active; "), "{}", table[0][2]);
        assert_eq!(table[0][..2], ["=", "decommissioning"]);
        assert_eq!(table[1], ["active", "=", "decommissioned"]);
        assert_eq!(table[2], ["active", "=", "="]);
    }

    #[test]
    fn recommission_needs_a_live_node_and_an_open_window() {
        let back = |seconds, window| {
            outcome(Membership::Decommissioned, Membership::Active, &at(seconds, window))
        };
        let gone = "can only recommission a decommissioning node; n2 found to be decommissioned";
        assert_eq!(back(109, None), "active");
        assert_eq!(back(110, None), gone);
        assert_eq!(back(104, Some(5)), "active");
        assert_eq!(back(105, Some(5)), gone);
        assert_eq!(back(100, Some(0)), gone);
        // A decommissioning node can always be recommissioned, even while it is down.
        let change = at(500, Some(0));
        assert_eq!(outcome(Membership::Decommissioning, Membership::Active, &change), "active");
    }

    #[test]
    fn the_removal_error_names_the_node_and_time() {
        assert_eq!(record(Membership::Decommissioning).removed(), None);
        assert_eq!(
            record(Membership::Decommissioned).removed().unwrap().to_string(),
            "n2 was permanently removed from the cluster at 1970-01-01 00:01:40.000000 +0000 UTC; \
             it is not allowed to rejoin the cluster"
        );
    }
}
