//! What one pass saw of a cluster: Kubernetes objects and the nodes' own answers.
//!
//! Plain data, so that plan, build and status can be tested without a cluster. Filled by
//! [`super::observe`], read only.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use crdb_api::names::SlotName;
use crdb_api::v1alpha1::{Liveness, Membership, RemovalStatus, ZoneStatus};

use super::balancer::BalancerView;

/// Kinds of the objects that the operator makes.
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

/// Everything one pass saw.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Observed {
    /// Objects whose controller is this cluster, with their UID.
    pub(crate) owned: BTreeMap<(Kind, String), String>,
    /// Slots that have a StatefulSet of this cluster.
    pub(crate) slots: BTreeMap<SlotName, SlotView>,
    /// Volume claims that carry this cluster's labels.
    pub(crate) volumes: BTreeMap<SlotName, VolumeView>,
    /// Slots without a StatefulSet whose pod has still to end.
    pub(crate) ending: BTreeSet<SlotName>,
    /// What each asked node answered.
    pub(crate) answers: BTreeMap<SlotName, Answer>,
    /// For how long ranges have been said to lack a quorum.
    pub(crate) unavailable_for: Duration,
    /// Address that the cloud gave the SQL Service.
    pub(crate) external_address: Option<String>,
    /// The proxies, and what else the load balancer depends on.
    pub(crate) balancer: BalancerView,
    /// State of the zone configurations; none if the database could not tell.
    pub(crate) zone_configs: Option<Vec<ZoneStatus>>,
    /// Whether nodes could leave, by node id.
    pub(crate) removals: BTreeMap<u32, Removal>,
    /// How far nodes are on their way out, by node id.
    pub(crate) progress: BTreeMap<u32, Progress>,
}

impl Observed {
    /// Has the marks of volumes tell who left, where nodes have started too lately to know. When
    /// all started at once, those that left long ago would get their slots back otherwise.
    pub(crate) fn recall_who_left(&mut self) {
        let left =
            self.volumes.values().map(|volume| &volume.mark).filter(|mark| {
                mark.membership.as_deref() == Some(Membership::Decommissioned.as_str())
            });
        let left: BTreeSet<&String> = left.filter_map(|mark| mark.store_uuid.as_ref()).collect();
        for answer in self.answers.values_mut() {
            let Answer::Member { view, .. } = answer else { continue };
            let ClusterView { nodes, unread, .. } = view.as_mut();
            let guessed = nodes.iter_mut().filter(|node| unread.contains(&node.node_id));
            for node in guessed.filter(|node| left.contains(&node.store_uuid)) {
                node.membership = Membership::Decommissioned;
            }
        }
    }

    /// Treats a node as moving if its last replica left after `second` (since the Unix epoch). The
    /// database reports a stall after one minute; a cluster's policy may be more patient.
    pub(crate) fn ignore_stalls_after(&mut self, second: i64) {
        for progress in self.progress.values_mut() {
            progress.stalled_since.take_if(|since| *since > second);
        }
    }

    /// The cluster as the node sees it that speaks for all.
    pub(crate) fn view(&self) -> Option<&ClusterView> {
        self.speaker().map(|(_, view)| view)
    }

    /// The node that speaks for all, and the cluster as it sees it. A node that stays knows more
    /// than one that leaves, and than one that has left, to which the others do not talk any more.
    /// Of those that stay it is the one that sees the most living nodes; ties go to the first slot.
    pub(crate) fn speaker(&self) -> Option<(&SlotName, &ClusterView)> {
        let all = self.answers.values().filter_map(Answer::view).flat_map(|view| &view.nodes);
        let (mut leaving, mut gone) = (BTreeSet::new(), BTreeSet::new());
        for node in all {
            match node.membership {
                Membership::Active => {}
                Membership::Decommissioning => drop(leaving.insert(node.node_id)),
                Membership::Decommissioned => drop(gone.insert(node.node_id)),
            }
        }
        let mut best = None;
        for (slot, answer) in &self.answers {
            let Answer::Member { node_id, view, .. } = answer else { continue };
            let rank = (!gone.contains(node_id), !leaving.contains(node_id), view.live());
            if best.as_ref().is_none_or(|(highest, _)| rank > *highest) {
                best = Some((rank, (slot, view.as_ref())));
            }
        }
        best.map(|(_, speaker)| speaker)
    }

    /// The node in a slot, as the database knows it.
    pub(crate) fn member(&self, slot: &SlotName) -> Option<&MemberView> {
        let view = self.view()?;
        if let Some(Answer::Member { store_uuid, .. }) = self.answers.get(slot) {
            return view.by_store(store_uuid);
        }
        let volume = self.volumes.get(slot).and_then(|volume| volume.mark.store_uuid.as_ref());
        if let Some(store) = volume {
            return view.by_store(store);
        }
        // A node with a new store has the address of the one before it, and a higher id.
        let here = view.nodes.iter().filter(|node| {
            SlotName::from_address(&slot.cluster, &node.address).as_ref() == Some(slot)
        });
        here.max_by_key(|node| node.node_id)
    }
}

/// Whether a node could leave.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Removal {
    /// The answer, as it is reported.
    pub(crate) status: RemovalStatus,
    /// Membership that the answer rests on.
    pub(crate) generation: u64,
    /// Ranges that are being repaired; what they look like then is what counts.
    pub(crate) in_repair: u64,
}

/// How far a node is on its way out.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Progress {
    pub(crate) replicas: u64,
    pub(crate) leases: u64,
    pub(crate) start_replicas: u64,
    pub(crate) bytes_per_second: u64,
    pub(crate) eta_seconds: u64,
    /// Seconds since the Unix epoch.
    pub(crate) stalled_since: Option<i64>,
    /// What is in the way, in words.
    pub(crate) blockers: Vec<String>,
}

/// What a StatefulSet asks of the volume of its pod.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ClaimTemplate {
    pub(crate) class: Option<String>,
    pub(crate) bytes: Option<u64>,
}

/// A slot's StatefulSet and pod.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct SlotView {
    /// UID of the StatefulSet, the precondition of deleting it.
    pub(crate) uid: String,
    /// Revision of the StatefulSet's template.
    pub(crate) revision: String,
    /// The restart that the template asks for; empty if for none.
    pub(crate) restart: String,
    /// What the StatefulSet asks of the volume; none if the data lives in the pod.
    pub(crate) claim: Option<ClaimTemplate>,
    /// When the StatefulSet was made, in seconds since the Unix epoch.
    pub(crate) created: i64,
    /// The slot's pod.
    pub(crate) pod: Option<PodView>,
}

/// A slot's pod.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct PodView {
    /// UID, the precondition of deleting it.
    pub(crate) uid: String,
    /// Revision of the template it was made from.
    pub(crate) revision: String,
    /// The restart that it was made for; empty if for none.
    pub(crate) restart: String,
    /// Machine it runs on.
    pub(crate) machine: Option<String>,
    /// Address of the pod.
    pub(crate) ip: Option<String>,
    /// Whether the node's container runs.
    pub(crate) running: bool,
    /// Whether the node's container ever ran, so that ephemeral storage may hold data.
    pub(crate) ran: bool,
    /// Whether the pod is Ready.
    pub(crate) ready: bool,
    /// Whether it has been Ready for long enough to count on it.
    pub(crate) steady: bool,
    /// Whether the pod is being deleted.
    pub(crate) terminating: bool,
    /// Whether the kubelet of its machine is silent: it lets others contradict it, or has not ended
    /// the pod in time.
    pub(crate) unattended: bool,
    /// What keeps it from running.
    pub(crate) trouble: Option<Trouble>,
}

/// What keeps a pod from running, that waiting alone does not cure.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Trouble {
    /// Kind of the trouble.
    pub(crate) kind: TroubleKind,
    /// Kubernetes' words.
    pub(crate) message: String,
}

/// Kind of a pod's trouble.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TroubleKind {
    /// No machine fits.
    Unschedulable,
    /// The image cannot be had.
    ImagePull,
    /// The container cannot be made.
    ContainerConfig,
    /// The node's process ends again and again.
    CrashLoop,
    /// It is killed again and again since it uses too much memory.
    OutOfMemory,
}

/// A slot's volume claim.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct VolumeView {
    /// UID, the precondition of writing to it.
    pub(crate) uid: String,
    /// Whether a volume is bound to the claim.
    pub(crate) bound: bool,
    /// Whether it waits for its first volume.
    pub(crate) never_bound: bool,
    /// When it was made, in seconds since the Unix epoch.
    pub(crate) created: i64,
    /// Whether the volume that was bound to it is gone.
    pub(crate) lost: bool,
    /// The storage class that it asks for.
    pub(crate) class: Option<String>,
    /// Whether the claim is being deleted.
    pub(crate) terminating: bool,
    /// What is known of the store on it.
    pub(crate) mark: VolumeMark,
}

impl VolumeView {
    /// Whether the volume may hold the store of a member.
    pub(crate) fn may_hold_member(&self) -> bool {
        !self.mark.is_abandoned()
    }
}

/// What a volume claim's annotations say about the store on the volume.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct VolumeMark {
    pub(crate) cluster_id: Option<String>,
    pub(crate) node_id: Option<u32>,
    pub(crate) store_uuid: Option<String>,
    pub(crate) membership: Option<String>,
    /// Whether the claim has the labels by which it is found.
    pub(crate) labelled: bool,
    /// Whether deletion of the claim is allowed.
    pub(crate) released: bool,
    /// Whether the claim was to be deleted with its slot, by the policy of then.
    pub(crate) disposal: bool,
}

/// Membership, in the mark of a volume, of a node that never joined.
pub(crate) const NEVER_JOINED: &str = "NeverJoined";

impl VolumeMark {
    /// Whether the slot of the volume was given up, since its node left or never joined.
    pub(crate) fn is_abandoned(&self) -> bool {
        let left = Membership::Decommissioned.as_str();
        self.membership.as_deref().is_some_and(|found| found == left || found == NEVER_JOINED)
    }
}

/// What a node said, or that it said nothing.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Answer {
    /// It could not be asked.
    Unreachable(String),
    /// It waits for Init.
    Uninitialized { store_uuid: String },
    /// It belongs to a cluster.
    Member { node_id: u32, store_uuid: String, view: Box<ClusterView> },
}

impl Answer {
    /// The cluster as the node sees it.
    pub(crate) fn view(&self) -> Option<&ClusterView> {
        match self {
            Answer::Member { view, .. } => Some(view),
            Answer::Unreachable(_) | Answer::Uninitialized { .. } => None,
        }
    }
}

/// The cluster as one node sees it.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct ClusterView {
    pub(crate) cluster_id: String,
    pub(crate) active_version: String,
    pub(crate) nodes: Vec<MemberView>,
    /// Nodes whose records it has not read since it started: it takes them for members.
    pub(crate) unread: BTreeSet<u32>,
    pub(crate) ranges: Option<RangeCounts>,
}

impl ClusterView {
    fn live(&self) -> usize {
        self.nodes.iter().filter(|node| node.liveness == Liveness::Live).count()
    }

    /// Whether half of the members or more are away: that is no loss of single nodes, and who is
    /// left cannot judge who is lost.
    pub(crate) fn is_outage(&self) -> bool {
        let members = self.nodes.iter().filter(|n| n.membership != Membership::Decommissioned);
        let (away, all) = members.fold((0, 0), |(away, all), node| {
            (away + usize::from(node.liveness != Liveness::Live), all + 1)
        });
        away * 2 >= all
    }

    /// Whether another node has had the place of a node since.
    pub(crate) fn has_successor(&self, node: &MemberView) -> bool {
        let mut later = self.nodes.iter().filter(|other| other.node_id > node.node_id);
        later.any(|other| other.address == node.address)
    }

    /// Nodes that hold votes or may hold votes.
    pub(crate) fn members(&self) -> usize {
        let left = Membership::Decommissioned;
        self.nodes.iter().filter(|node| node.membership != left).count()
    }

    /// The member whose store is the given one.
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
    /// For how long nobody has heard of it; zero for one that is alive.
    pub(crate) away: Duration,
    pub(crate) membership: Membership,
    pub(crate) draining: bool,
    pub(crate) replicas: u64,
    pub(crate) leases: u64,
    pub(crate) used_bytes: u64,
}

/// Numbers of ranges.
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
        let stalled = |since| Progress { stalled_since: Some(since), ..Progress::default() };
        let progress = [(1, stalled(100)), (2, stalled(101))].into();
        let mut observed = Observed { progress, ..Observed::default() };
        observed.ignore_stalls_after(100);
        assert_eq!(observed.progress, [(1, stalled(100)), (2, Progress::default())].into());
    }

    #[test]
    fn who_left_is_known_before_any_record_was_read() {
        let slot = |number| SlotName::new("prod", "a", number);
        let node = |node_id: u32| MemberView {
            node_id,
            address: format!("{}:{RPC_PORT}", slot(node_id).host("db")),
            store_uuid: format!("store-{node_id}"),
            version: String::new(),
            liveness: Liveness::Suspect,
            away: Duration::ZERO,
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
        let told = |unread: &[u32]| {
            let unread = unread.iter().copied().collect();
            let view =
                ClusterView { nodes: vec![node(1), node(2)], unread, ..ClusterView::default() };
            let (node_id, store_uuid) = (1, "store-1".to_owned());
            let answer = Answer::Member { node_id, store_uuid, view: Box::new(view) };
            let mut observed = Observed {
                answers: [(slot(1), answer)].into(),
                volumes: [volume(1, "Active"), volume(2, "Decommissioned")].into(),
                ..Observed::default()
            };
            observed.recall_who_left();
            let nodes = observed.view().unwrap().nodes.iter();
            nodes.map(|node| node.membership).collect::<Vec<_>>()
        };
        use Membership::{Active, Decommissioned};
        assert_eq!(told(&[1, 2]), [Active, Decommissioned]);
        // Read by now: it was taken back, and its volume still says otherwise.
        assert_eq!(told(&[1]), [Active, Active]);
    }
}
