//! Converts the slowness and the faulty links that nodes report.

use crdb_operator_core::observed::{FaultyLink, NodeFaults};
use crdb_proto::admin::{LinkFault, NodeStatus};
use crdb_proto::faults::describe_link;

/// Returns the faults of a node. `links` are those of the whole cluster.
pub(super) fn of(node: &NodeStatus, links: &[(u32, LinkFault)]) -> NodeFaults {
    let id = node.descriptor.as_ref().map(|it| it.node_id);
    let links = links.iter().filter(|(from, _)| Some(*from) == id).map(|(from, it)| FaultyLink {
        peer: it.peer,
        broken: it.broken,
        message: describe_link(*from, it),
    });
    NodeFaults {
        slowness: node.describe_slowness(),
        sheds: node.slowness.is_some_and(|it| it.sheds) || node.disk_stalling,
        stalls: node.disk_stalling,
        links: links.collect(),
    }
}

#[cfg(test)]
mod tests {
    use crdb_proto::admin::{Liveness, Slowness};
    use crdb_proto::kv::NodeDescriptor;

    use super::*;

    #[test]
    fn a_node_has_its_own_links_and_sheds_while_it_is_slow_or_stalls() {
        let descriptor = Some(NodeDescriptor { node_id: 1, ..NodeDescriptor::default() });
        let mut node =
            NodeStatus { descriptor, liveness: Liveness::Live.into(), ..NodeStatus::default() };
        let link = LinkFault { peer: 3, broken: true, ..LinkFault::default() };
        assert_eq!(of(&node, &[(2, link)]), NodeFaults::default());
        assert!(of(&node, &[(1, link)]).links[0].broken);
        node.slowness = Some(Slowness { sheds: true, ..Slowness::default() });
        assert!(matches!(of(&node, &[]), NodeFaults { sheds: true, stalls: false, .. }));
        (node.slowness, node.disk_stalling) = (None, true);
        assert!(matches!(of(&node, &[]), NodeFaults { sheds: true, stalls: true, .. }));
    }
}
