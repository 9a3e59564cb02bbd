//! The pairs of nodes that could still reach each other without some others, given the links that
//! are broken now.

use std::collections::{BTreeMap, BTreeSet};

use crdb_keys::NodeId;
use crdb_proto::admin::{Liveness, Membership, NodeStatus};
use crdb_proto::faults::faulty_links;
use crdb_proto::kv::{RangeDescriptor, ReplicaType};

use crate::quorum::has_quorum;

/// The broken links of a cluster, and the nodes that can relay for each.
#[derive(Debug, Default)]
pub(crate) struct Connectivity {
    /// Keyed by the two ends, the lower id first.
    relays: BTreeMap<[NodeId; 2], BTreeSet<NodeId>>,
}

fn link(one: NodeId, other: NodeId) -> [NodeId; 2] {
    [one.min(other), one.max(other)]
}

impl Connectivity {
    /// Reads the links between the live members among `nodes`. `may_leave_region` says whether a
    /// relay may be in another region than both ends.
    pub(crate) fn new(nodes: &[NodeStatus], may_leave_region: bool) -> Self {
        let live = nodes.iter().filter(|it| {
            it.liveness() == Liveness::Live && it.membership() != Membership::Decommissioned
        });
        let regions = live.filter_map(|it| it.descriptor.as_ref()).map(|node| {
            let region = node.locality.iter().find(|tier| tier.key == "region");
            (NodeId(node.node_id), region.map(|tier| &tier.value))
        });
        let regions = BTreeMap::from_iter(regions);
        let broken = faulty_links(nodes).into_iter().filter(|(_, fault)| fault.broken);
        let broken = broken.map(|(from, fault)| link(NodeId(from), NodeId(fault.peer)));
        let broken: BTreeSet<_> =
            broken.filter(|ends| ends.iter().all(|it| regions.contains_key(it))).collect();
        let relays = |ends: &[NodeId; 2]| {
            let candidates = regions.iter().filter(|(node, region)| {
                ends.iter().all(|end| end != *node && !broken.contains(&link(*end, **node)))
                    && (may_leave_region || ends.iter().any(|it| regions.get(it) == Some(region)))
            });
            (*ends, candidates.map(|(node, _)| *node).collect())
        };
        Self { relays: broken.iter().map(relays).collect() }
    }

    /// Whether a voter of `range` could reach a quorum, with only the nodes that are up.
    pub(crate) fn has_quorum(
        &self,
        range: &RangeDescriptor,
        is_up: impl Fn(NodeId) -> bool,
    ) -> bool {
        let votes = |kind| !matches!(kind, ReplicaType::Learner | ReplicaType::NonVoter);
        let voters = range.replicas.iter().filter(|it| votes(it.r#type()));
        voters
            .map(|it| NodeId(it.node_id))
            .filter(|it| is_up(*it))
            .any(|leader| has_quorum(range, |it| is_up(it) && self.connects([leader, it], &is_up)))
    }

    /// Whether two nodes have a working link, or a relay that is up.
    fn connects(&self, ends: [NodeId; 2], is_up: impl Fn(NodeId) -> bool) -> bool {
        let relays = self.relays.get(&link(ends[0], ends[1]));
        relays.is_none_or(|relays| relays.iter().any(|it| is_up(*it)))
    }

    /// Returns the ends of the links between other nodes that only `removed` can relay.
    pub(crate) fn cut_by(&self, removed: &BTreeSet<NodeId>) -> Vec<[NodeId; 2]> {
        let cut = self.relays.iter().filter(|(ends, relays)| {
            !relays.is_empty()
                && relays.is_subset(removed)
                && !ends.iter().any(|it| removed.contains(it))
        });
        cut.map(|(ends, _)| *ends).collect()
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use crdb_proto::admin::LinkFault;
    use crdb_proto::kv::{NodeDescriptor, Tier};

    use super::*;

    /// A live node for each letter, which names its region, with the `broken` links.
    pub(crate) fn nodes(regions: &str, broken: &[(u32, u32)]) -> Vec<NodeStatus> {
        let node = |(node_id, region): (u32, char)| {
            let locality = vec![Tier { key: "region".into(), value: region.into() }];
            let faults = broken.iter().filter(|it| it.0 == node_id);
            let faults = faults.map(|it| LinkFault { peer: it.1, broken: true, ..<_>::default() });
            NodeStatus {
                descriptor: Some(NodeDescriptor { node_id, locality, ..<_>::default() }),
                liveness: Liveness::Live.into(),
                link_faults: faults.collect(),
                ..NodeStatus::default()
            }
        };
        (1..).zip(regions.chars()).map(node).collect()
    }

    #[test]
    fn a_removal_cuts_the_links_that_lose_their_last_relay() {
        let cuts = |nodes: &[NodeStatus], may_leave_region, removed: &[u32]| {
            let removed = removed.iter().copied().map(NodeId).collect();
            !Connectivity::new(nodes, may_leave_region).cut_by(&removed).is_empty()
        };
        let mut four = nodes("aaab", &[(2, 1)]);
        assert!(!cuts(&four, true, &[3]) && cuts(&four, false, &[3]));
        assert!(cuts(&four, true, &[3, 4]) && !cuts(&four, true, &[1, 3, 4]));
        assert!(cuts(&nodes("aaaa", &[(2, 1), (4, 2)]), true, &[3]));
        four[3].liveness = Liveness::Suspect.into();
        assert!(cuts(&four, true, &[3]) && !cuts(&four, true, &[4]));
    }
}
