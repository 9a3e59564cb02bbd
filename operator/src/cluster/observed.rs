//! The observed state of a cluster: its Kubernetes objects and the responses of its nodes.
//!
//! This is plain data. The operator fills it in at the start of a reconcile and never changes it
//! afterwards; tests construct it without a cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use crdb_api::names::SlotName;
use crdb_api::v1alpha1::{Liveness, Membership, RemovalStatus, ZoneStatus};

use super::balancer::BalancerView;

/// The kinds of object that the operator creates.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Kind {
    ServiceAccount,
    Service,
    NetworkPolicy,
    PodDisruptionBudget,
    StatefulSet,
    PersistentVolumeClaim,
    ConfigMap,
    Deployment,
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

/// Everything that one reconcile observed.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Observed {
    /// The UIDs of the objects that this cluster controls, by kind and name.
    pub(crate) owned: BTreeMap<(Kind, String), String>,
    /// Slots that have a StatefulSet of this cluster.
    pub(crate) slots: BTreeMap<SlotName, SlotView>,
    /// Volume claims that carry this cluster's labels.
    pub(crate) volumes: BTreeMap<SlotName, VolumeView>,
    /// Slots whose StatefulSet is gone but whose pod is still terminating.
    pub(crate) terminating_pods: BTreeSet<SlotName>,
    /// The status response of each node whose container is running.
    pub(crate) responses: BTreeMap<SlotName, NodeResponse>,
    /// The time for which some ranges have been reported as unavailable.
    pub(crate) unavailable_for: Duration,
    /// The address that the cloud provider assigned to the SQL Service.
    pub(crate) external_address: Option<String>,
    /// The state of the load balancer.
    pub(crate) balancer: BalancerView,
    /// The zone configurations, or `None` if they could not be read.
    pub(crate) zone_configs: Option<Vec<ZoneStatus>>,
    /// The results of the decommission preflight check, by node id.
    pub(crate) preflights: BTreeMap<u32, Preflight>,
    /// The progress of decommissioning nodes, by node id.
    pub(crate) progress: BTreeMap<u32, DecommissionProgress>,
}

impl Observed {
    /// Fills in decommissioned memberships from volume marks, for nodes whose liveness records the
    /// responder has not read yet. Otherwise, after a restart of all nodes, the slots of
    /// long-decommissioned nodes would be recreated.
    pub(crate) fn infer_decommissioned_from_marks(&mut self) {
        let left =
            self.volumes.values().map(|volume| &volume.mark).filter(|mark| {
                mark.membership.as_deref() == Some(Membership::Decommissioned.as_str())
            });
        let left: BTreeSet<&String> = left.filter_map(|mark| mark.store_uuid.as_ref()).collect();
        for response in self.responses.values_mut() {
            let NodeResponse::Member { view, .. } = response else { continue };
            let ClusterView { nodes, unread, .. } = view.as_mut();
            let guessed = nodes.iter_mut().filter(|node| unread.contains(&node.node_id));
            for node in guessed.filter(|node| left.contains(&node.store_uuid)) {
                node.membership = Membership::Decommissioned;
            }
        }
    }

    /// Ignores stalls that began after `second` (Unix time). The database reports a stall after one
    /// minute, but a cluster's policy may allow longer.
    pub(crate) fn ignore_stalls_after(&mut self, second: i64) {
        for progress in self.progress.values_mut() {
            progress.stalled_since.take_if(|since| *since > second);
        }
    }

    /// Returns the cluster as the gateway node sees it.
    pub(crate) fn view(&self) -> Option<&ClusterView> {
        self.gateway().map(|(_, view)| view)
    }

    /// Returns the gateway node, which receives this reconcile's admin calls, and its view of the
    /// cluster.
    ///
    /// Active nodes are preferred to decommissioning ones, and those to decommissioned ones, which
    /// the others ignore. Next comes the node that sees the most live nodes, then the first slot.
    pub(crate) fn gateway(&self) -> Option<(&SlotName, &ClusterView)> {
        let all =
            self.responses.values().filter_map(NodeResponse::view).flat_map(|view| &view.nodes);
        let (mut leaving, mut decommissioned) = (BTreeSet::new(), BTreeSet::new());
        for node in all {
            match node.membership {
                Membership::Active => {}
                Membership::Decommissioning => drop(leaving.insert(node.node_id)),
                Membership::Decommissioned => drop(decommissioned.insert(node.node_id)),
            }
        }
        let mut best = None;
        for (slot, response) in &self.responses {
            let NodeResponse::Member { node_id, view, .. } = response else { continue };
            let rank = (!decommissioned.contains(node_id), !leaving.contains(node_id), view.live());
            if best.as_ref().is_none_or(|(highest, _)| rank > *highest) {
                best = Some((rank, (slot, view.as_ref())));
            }
        }
        best.map(|(_, gateway)| gateway)
    }

    /// Returns the database's record of the node in a slot.
    pub(crate) fn member(&self, slot: &SlotName) -> Option<&MemberView> {
        let view = self.view()?;
        if let Some(NodeResponse::Member { store_uuid, .. }) = self.responses.get(slot) {
            return view.by_store(store_uuid);
        }
        let volume = self.volumes.get(slot).and_then(|volume| volume.mark.store_uuid.as_ref());
        if let Some(store) = volume {
            return view.by_store(store);
        }
        // A node with a new store has its predecessor's address and a higher id.
        let here = view.nodes.iter().filter(|node| {
            SlotName::from_address(&slot.cluster, &node.address).as_ref() == Some(slot)
        });
        here.max_by_key(|node| node.node_id)
    }
}

/// The result of the decommission preflight check for one node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Preflight {
    /// The verdict and its reasons, as the status reports them.
    pub(crate) status: RemovalStatus,
    /// The membership generation on which the verdict is based.
    pub(crate) generation: u64,
    /// The number of ranges under repair, which may still change the verdict.
    pub(crate) in_repair: u64,
}

/// The progress of a decommissioning node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct DecommissionProgress {
    pub(crate) replicas: u64,
    pub(crate) leases: u64,
    pub(crate) start_replicas: u64,
    pub(crate) bytes_per_second: u64,
    pub(crate) eta_seconds: u64,
    /// The start of a stall in Unix seconds, if replicas have stopped moving.
    pub(crate) stalled_since: Option<i64>,
    /// The reasons why replicas cannot move.
    pub(crate) blockers: Vec<String>,
}

/// The volume claim template of a StatefulSet.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ClaimTemplate {
    pub(crate) class: Option<String>,
    pub(crate) bytes: Option<u64>,
}

/// A slot's StatefulSet and pod.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct SlotView {
    /// The StatefulSet's UID, used as the precondition for deleting it.
    pub(crate) uid: String,
    /// Revision of the StatefulSet's template.
    pub(crate) revision: String,
    /// The restart request in the pod template, or empty.
    pub(crate) restart: String,
    /// The volume claim template, or `None` for ephemeral storage.
    pub(crate) claim: Option<ClaimTemplate>,
    /// The StatefulSet's creation time in Unix seconds.
    pub(crate) created: i64,
    /// The slot's pod.
    pub(crate) pod: Option<PodView>,
}

/// A slot's pod.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct PodView {
    /// The pod's UID, used as the precondition for deleting it.
    pub(crate) uid: String,
    /// The revision of the template from which the pod was created.
    pub(crate) revision: String,
    /// The restart request with which the pod was created, or empty.
    pub(crate) restart: String,
    /// The Kubernetes node on which the pod is scheduled.
    pub(crate) machine: Option<String>,
    /// The pod's IP address.
    pub(crate) ip: Option<String>,
    /// Whether the node's container runs.
    pub(crate) running: bool,
    /// Whether the node's container ever ran, so that ephemeral storage may hold data.
    pub(crate) ran: bool,
    /// Whether the pod is Ready.
    pub(crate) ready: bool,
    /// Whether the pod has been Ready for at least `Limits::min_ready`.
    pub(crate) stable: bool,
    /// Whether the pod is being deleted.
    pub(crate) terminating: bool,
    /// Whether the kubelet is unresponsive: it has not corrected the pod's Ready condition, or has
    /// not terminated the pod in time.
    pub(crate) kubelet_unresponsive: bool,
    /// The failure that keeps the pod from running, if any.
    pub(crate) failure: Option<PodFailure>,
}

/// A pod failure that will not resolve by waiting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PodFailure {
    /// The kind of failure.
    pub(crate) kind: PodFailureKind,
    /// The details, as Kubernetes reports them.
    pub(crate) message: String,
}

/// The kind of a pod failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PodFailureKind {
    /// The scheduler finds no machine for the pod.
    Unschedulable,
    /// The image cannot be pulled.
    ImagePull,
    /// The container cannot be created.
    ContainerConfig,
    /// The process exits repeatedly.
    CrashLoop,
    /// The process is repeatedly killed for using too much memory.
    OutOfMemory,
}

/// A slot's volume claim.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct VolumeView {
    /// The claim's UID, used as the precondition for writing to it.
    pub(crate) uid: String,
    /// Whether a volume is bound to the claim.
    pub(crate) bound: bool,
    /// Whether the claim has never had a volume.
    pub(crate) never_bound: bool,
    /// The claim's creation time in Unix seconds.
    pub(crate) created: i64,
    /// Whether the claim's bound volume is gone.
    pub(crate) lost: bool,
    /// The requested storage class.
    pub(crate) class: Option<String>,
    /// Whether the claim is being deleted.
    pub(crate) terminating: bool,
    /// The operator's annotations on the claim.
    pub(crate) mark: VolumeMark,
}

impl VolumeView {
    /// Whether the volume may hold the store of a member.
    pub(crate) fn may_hold_member(&self) -> bool {
        !self.mark.is_abandoned()
    }
}

/// The annotations and labels with which the operator identifies the store on a volume claim.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct VolumeMark {
    pub(crate) cluster_id: Option<String>,
    pub(crate) node_id: Option<u32>,
    pub(crate) store_uuid: Option<String>,
    pub(crate) membership: Option<String>,
    /// Whether the claim has the cluster and slot labels.
    pub(crate) labelled: bool,
    /// Whether deletion of the claim is allowed.
    pub(crate) released: bool,
    /// Whether the policy said to delete the claim at the time its node was decommissioned.
    pub(crate) disposal: bool,
}

/// The membership in the volume mark of a node that never joined the cluster.
pub(crate) const NEVER_JOINED: &str = "NeverJoined";

impl VolumeMark {
    /// Whether the volume's node was decommissioned or never joined.
    pub(crate) fn is_abandoned(&self) -> bool {
        let left = Membership::Decommissioned.as_str();
        self.membership.as_deref().is_some_and(|found| found == left || found == NEVER_JOINED)
    }
}

/// A node's response to the status request.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum NodeResponse {
    /// The request failed.
    Unreachable(String),
    /// The node is waiting for `Init`.
    Uninitialized { store_uuid: String },
    /// The node belongs to a cluster.
    Member { node_id: u32, store_uuid: String, view: Box<ClusterView> },
}

impl NodeResponse {
    /// Returns the node's view of the cluster, if it is a member.
    pub(crate) fn view(&self) -> Option<&ClusterView> {
        match self {
            NodeResponse::Member { view, .. } => Some(view),
            NodeResponse::Unreachable(_) | NodeResponse::Uninitialized { .. } => None,
        }
    }
}

/// The cluster as one node sees it.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct ClusterView {
    pub(crate) cluster_id: String,
    pub(crate) active_version: String,
    pub(crate) nodes: Vec<MemberView>,
    /// Nodes whose liveness records the responder has not read since it started, and which it
    /// therefore assumes to be active.
    pub(crate) unread: BTreeSet<u32>,
    pub(crate) ranges: Option<RangeCounts>,
}

impl ClusterView {
    fn live(&self) -> usize {
        self.nodes.iter().filter(|node| node.liveness == Liveness::Live).count()
    }

    /// Whether at least half of the members are down. The remaining nodes then cannot judge which
    /// nodes are lost.
    pub(crate) fn is_outage(&self) -> bool {
        let members = self.nodes.iter().filter(|n| n.membership != Membership::Decommissioned);
        let (down, all) = members.fold((0, 0), |(down, all), node| {
            (down + usize::from(node.liveness != Liveness::Live), all + 1)
        });
        down * 2 >= all
    }

    /// Whether a newer node has taken over the address of `node`.
    pub(crate) fn has_successor(&self, node: &MemberView) -> bool {
        let mut later = self.nodes.iter().filter(|other| other.node_id > node.node_id);
        later.any(|other| other.address == node.address)
    }

    /// Counts the nodes that are not decommissioned, and so may hold votes.
    pub(crate) fn members(&self) -> usize {
        let left = Membership::Decommissioned;
        self.nodes.iter().filter(|node| node.membership != left).count()
    }

    /// Returns the node that has the given store.
    pub(crate) fn by_store(&self, store_uuid: &str) -> Option<&MemberView> {
        self.nodes.iter().find(|node| node.store_uuid == store_uuid)
    }
}

/// A node as the database knows it.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct MemberView {
    pub(crate) node_id: u32,
    pub(crate) address: String,
    pub(crate) store_uuid: String,
    pub(crate) version: String,
    pub(crate) liveness: Liveness,
    /// The time since the node's liveness expired, or zero if it is live.
    pub(crate) downtime: Duration,
    pub(crate) membership: Membership,
    pub(crate) draining: bool,
    pub(crate) replicas: u64,
    pub(crate) leases: u64,
    pub(crate) used_bytes: u64,
}

/// Cluster-wide range counts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct RangeCounts {
    pub(crate) total: u64,
    pub(crate) unavailable: u64,
    pub(crate) under_replicated: u64,
    pub(crate) constraint_violations: u64,
}

#[cfg(test)]
mod tests {
    use crdb_api::names::RPC_PORT;

    use super::*;

    #[test]
    fn a_stall_counts_only_once_it_is_old_enough() {
        let stalled = |since| DecommissionProgress {
            stalled_since: Some(since),
            ..DecommissionProgress::default()
        };
        let progress = [(1, stalled(100)), (2, stalled(101))].into();
        let mut observed = Observed { progress, ..Observed::default() };
        observed.ignore_stalls_after(100);
        assert_eq!(
            observed.progress,
            [(1, stalled(100)), (2, DecommissionProgress::default())].into()
        );
    }

    #[test]
    fn volume_marks_stand_in_for_unread_liveness_records() {
        let slot = |number| SlotName::new("prod", "a", number);
        let node = |node_id: u32| MemberView {
            node_id,
            address: format!("{}:{RPC_PORT}", slot(node_id).host("db")),
            store_uuid: format!("store-{node_id}"),
            version: String::new(),
            liveness: Liveness::Suspect,
            downtime: Duration::ZERO,
            membership: Membership::Active,
            draining: false,
            replicas: 0,
            leases: 0,
            used_bytes: 0,
        };
        let volume = |node_id: u32, membership: &str| {
            let store_uuid = Some(format!("store-{node_id}"));
            let mark = VolumeMark {
                store_uuid,
                membership: Some(membership.to_owned()),
                ..VolumeMark::default()
            };
            (slot(node_id), VolumeView { mark, ..VolumeView::default() })
        };
        let memberships = |unread: &[u32]| {
            let unread = unread.iter().copied().collect();
            let view =
                ClusterView { nodes: vec![node(1), node(2)], unread, ..ClusterView::default() };
            let (node_id, store_uuid) = (1, "store-1".to_owned());
            let response = NodeResponse::Member { node_id, store_uuid, view: Box::new(view) };
            let mut observed = Observed {
                responses: [(slot(1), response)].into(),
                volumes: [volume(1, "Active"), volume(2, "Decommissioned")].into(),
                ..Observed::default()
            };
            observed.infer_decommissioned_from_marks();
            let nodes = observed.view().unwrap().nodes.iter();
            nodes.map(|node| node.membership).collect::<Vec<_>>()
        };
        use Membership::{Active, Decommissioned};
        assert_eq!(memberships(&[1, 2]), [Active, Decommissioned]);
        // A record that has been read wins: the node was recommissioned, and its mark is stale.
        assert_eq!(memberships(&[1]), [Active, Active]);
    }
}
