//! The cluster as one database node reports it.

use std::collections::BTreeSet;
use std::time::Duration;

use crdb_api::v1alpha1::{Liveness, Membership};
use crdb_settings::Version;

use super::faults::NodeFaults;
use super::sites::RemoteMember;
use super::upgrade::StatementCounts;

/// A node's response to the status request.
#[derive(Clone, Debug, PartialEq)]
#[expect(missing_docs, reason = "the fields identify the responding node")]
pub enum NodeResponse {
    /// The request failed.
    Unreachable(String),
    /// The node is waiting for `Init`.
    Uninitialized { store_uuid: String },
    /// The node belongs to a cluster.
    Member { node_id: u32, store_uuid: String, view: Box<ClusterView> },
}

impl NodeResponse {
    /// Returns the node's view of the cluster, if it is a member.
    pub fn view(&self) -> Option<&ClusterView> {
        match self {
            NodeResponse::Member { view, .. } => Some(view),
            NodeResponse::Unreachable(_) | NodeResponse::Uninitialized { .. } => None,
        }
    }
}

/// The cluster as one node sees it.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ClusterView {
    /// The cluster's id.
    pub cluster_id: String,
    /// The cluster version that gates new formats.
    pub active_version: String,
    /// The newest cluster version that the responder's binary supports.
    pub newest_version: Option<Version>,
    /// The statements that the responder has run, if it reports them.
    pub statements: Option<StatementCounts>,
    /// The nodes of this object, including decommissioned ones.
    pub nodes: Vec<MemberView>,
    /// The members at other sites.
    pub remote: Vec<RemoteMember>,
    /// Nodes whose liveness records the responder has not read since it started, and which it
    /// therefore assumes to be active.
    pub unread: BTreeSet<u32>,
    /// The range counts, if the node reported them.
    pub ranges: Option<RangeCounts>,
}

impl ClusterView {
    /// Counts the live nodes of all sites.
    pub(super) fn live(&self) -> usize {
        let local = self.nodes.iter().filter(|node| node.liveness == Liveness::Live);
        local.count() + self.remote.iter().filter(|node| node.is_live()).count()
    }

    /// Whether at least half of the members are down. The remaining nodes then cannot judge which
    /// nodes are lost.
    pub fn is_outage(&self) -> bool {
        let local = self.nodes.iter().filter(|n| n.membership != Membership::Decommissioned);
        let all = local.map(|it| it.liveness).chain(self.remote.iter().map(|it| it.liveness));
        all.filter(|it| *it != Liveness::Live).count() * 2 >= self.members()
    }

    /// Whether the cluster cannot serve, so that no new lease would end the unavailability.
    pub fn has_lost_quorum(&self) -> bool {
        match self.ranges {
            Some(ranges) => ranges.unavailable > 0 && self.is_outage(),
            None => self.nodes.iter().all(|node| node.liveness != Liveness::Live),
        }
    }

    /// Whether a newer node has taken over the address of `node`.
    pub fn has_successor(&self, node: &MemberView) -> bool {
        let mut later = self.nodes.iter().filter(|other| other.node_id > node.node_id);
        later.any(|other| other.address == node.address)
    }

    /// Counts the nodes of all sites that are not decommissioned, and so may hold votes.
    pub fn members(&self) -> usize {
        self.local_members() + self.remote.len()
    }

    /// Counts the members of this object.
    pub(crate) fn local_members(&self) -> usize {
        let left = Membership::Decommissioned;
        self.nodes.iter().filter(|node| node.membership != left).count()
    }

    /// Returns the node that has the given store.
    pub fn by_store(&self, store_uuid: &str) -> Option<&MemberView> {
        self.nodes.iter().find(|node| node.store_uuid == store_uuid)
    }
}

/// A node of this object, as the database knows it.
#[derive(Clone, Debug, PartialEq)]
pub struct MemberView {
    /// The node's id.
    pub node_id: u32,
    /// The RPC address within its Kubernetes cluster, which contains the name of the slot.
    pub address: String,
    /// The UUID of the node's store.
    pub store_uuid: String,
    /// The build tag of the node's binary.
    pub version: String,
    /// The node's liveness status.
    pub liveness: Liveness,
    /// The time since the node's liveness expired, or zero if it is live.
    pub downtime: Duration,
    /// The membership from the responder's cache, which may be stale.
    pub membership: Membership,
    /// Whether the node is shedding its leases and SQL clients.
    pub draining: bool,
    /// The number of replicas on the node.
    pub replicas: u64,
    /// The number of leases on the node, or zero if it is not live.
    pub leases: u64,
    /// The disk space that the node's store uses.
    pub used_bytes: u64,
    /// Whether the node's store has a damaged file.
    pub damaged: bool,
    /// The node's slowness and faulty links.
    pub faults: NodeFaults,
}

/// Cluster-wide range counts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RangeCounts {
    /// The number of ranges.
    pub total: u64,
    /// The number of ranges without quorum or leaseholder.
    pub unavailable: u64,
    /// The number of ranges with too few replicas.
    pub under_replicated: u64,
    /// The number of ranges that violate their zone's constraints.
    pub constraint_violations: u64,
}
