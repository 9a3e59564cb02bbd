//! Node arguments, which name a node by its id (`2` or `n2`) or by one of its addresses.

use crdb_proto::admin::{ClusterStatusResponse, Membership, NodeStatus};
use crdb_shell::names;

use super::failure::Failure;

/// A node argument that is not yet resolved to an id.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum NodeName {
    Id(u32),
    /// The node's RPC, SQL or HTTP address.
    Address(String),
}

impl NodeName {
    pub(super) fn parse(text: &str) -> Result<Self, Failure> {
        match names::node_id(text) {
            Some(id) => Ok(Self::Id(id)),
            None if text.contains(':') => {
                Ok(Self::Address(text.strip_prefix("http://").unwrap_or(text).to_owned()))
            }
            None => Err(Failure::new(format!("could not parse node_id {text}"))
                .hint("a node is named by its id, such as 2 or n2, or by its HOST:PORT.")),
        }
    }

    /// Resolves the argument to a node id. If several nodes share the address, decommissioned ones
    /// are skipped; it is an error if more than one remains.
    pub(super) fn resolve(&self, cluster: &ClusterStatusResponse) -> Result<u32, Failure> {
        let address = match self {
            Self::Id(id) => return Ok(*id),
            Self::Address(address) => address,
        };
        let has_address = |node: &&NodeStatus| {
            let descriptor = node.descriptor.as_ref();
            descriptor.is_some_and(|it| {
                [&it.address, &it.sql_address, &it.http_address].contains(&address)
            })
        };
        let (left, members): (Vec<_>, Vec<_>) = (cluster.nodes.iter().filter(has_address))
            .partition(|node| node.membership() == Membership::Decommissioned);
        match if members.is_empty() { left } else { members }.as_slice() {
            [node] => Ok(id(node)),
            [] => Err(Failure::new(format!("no node has the address {address}"))
                .hint("'crdb node status' lists the addresses.")),
            several => {
                let ids: Vec<String> = several.iter().map(|it| format!("n{}", id(it))).collect();
                Err(Failure::new(format!("{address} is the address of {}", ids.join(" and ")))
                    .hint("name the node by its id."))
            }
        }
    }
}

/// The id of the node in a status row.
pub(super) fn id(node: &NodeStatus) -> u32 {
    node.descriptor.as_ref().map_or(0, |descriptor| descriptor.node_id)
}

#[cfg(test)]
mod tests {
    use crdb_proto::kv::NodeDescriptor;

    use super::*;

    #[test]
    fn an_address_names_one_member_or_none() {
        use Membership::{Active, Decommissioned};
        let nodes = [("a", Decommissioned), ("a", Active), ("b", Active), ("b", Active)];
        let node = |(node_id, (host, membership)): (u32, (&str, Membership))| NodeStatus {
            descriptor: Some(NodeDescriptor {
                node_id,
                address: format!("{host}:1"),
                sql_address: format!("{host}:2"),
                http_address: format!("{host}:3"),
                ..NodeDescriptor::default()
            }),
            membership: membership.into(),
            ..NodeStatus::default()
        };
        let nodes = (1..).zip(nodes).map(node).collect();
        let cluster = ClusterStatusResponse { nodes, ..ClusterStatusResponse::default() };
        let id = |text| {
            NodeName::parse(text).and_then(|it| it.resolve(&cluster)).map_err(|it| it.message)
        };
        for text in ["n2", "a:1", "a:2", "http://a:3"] {
            assert_eq!(id(text), Ok(2), "{text}");
        }
        assert_eq!(id("b:1").unwrap_err(), "b:1 is the address of n3 and n4");
        assert_eq!(id("c:1").unwrap_err(), "no node has the address c:1");
        assert_eq!(id("x").unwrap_err(), "could not parse node_id x");
    }
}
