//! Whether a range has a quorum, judged by its descriptor alone.

use crdb_keys::NodeId;
use crdb_proto::kv::{RangeDescriptor, ReplicaType};

/// Whether a majority of the voters of `range` is on nodes that are up. A joint configuration needs
/// a majority of both its old and its new voters.
pub(crate) fn has_quorum(range: &RangeDescriptor, is_up: impl Fn(NodeId) -> bool) -> bool {
    [ReplicaType::VoterOutgoing, ReplicaType::VoterIncoming].into_iter().all(|half| {
        let replicas = range.replicas.iter();
        let voters = replicas.filter(|it| [ReplicaType::Voter, half].contains(&it.r#type()));
        voters.clone().filter(|voter| is_up(NodeId(voter.node_id))).count() * 2 > voters.count()
    })
}

#[cfg(test)]
pub(crate) mod tests {
    use crdb_proto::kv::ReplicaDescriptor;

    use super::*;

    /// A range with replicas of these types on nodes 1, 2, ...
    pub(crate) fn range(types: &[ReplicaType]) -> RangeDescriptor {
        let replica = |(node_id, kind): (u32, &ReplicaType)| ReplicaDescriptor {
            node_id,
            r#type: (*kind).into(),
            ..ReplicaDescriptor::default()
        };
        RangeDescriptor { replicas: (1..).zip(types).map(replica).collect(), ..Default::default() }
    }

    #[test]
    fn only_voters_count_and_a_joint_configuration_needs_both_majorities() {
        use ReplicaType::{Learner, NonVoter, Voter, VoterIncoming, VoterOutgoing};
        let has = |types: &[ReplicaType], up: &[u32]| {
            has_quorum(&range(types), |node| up.contains(&node.get()))
        };
        assert!(has(&[Voter, Voter, Voter], &[1, 3]));
        assert!(!has(&[Voter, Voter], &[1]));
        assert!(!has(&[Voter, Learner, NonVoter], &[2, 3]));
        let joint = [Voter, Voter, VoterOutgoing, VoterIncoming];
        assert!(has(&joint, &[1, 2]) && has(&joint, &[1, 3, 4]));
        assert!(!has(&joint, &[1, 3]) && !has(&joint, &[1, 4]));
    }
}
