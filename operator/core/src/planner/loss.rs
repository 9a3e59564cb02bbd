//! Distinguishes lost nodes from nodes that are merely down.
//!
//! The database reports how long a node has been down, and Kubernetes shows why it may not return:
//! - **Lost volume:** another node has taken the slot, or the claim is gone, has lost its volume or
//!   has come back empty, as local disks do when their machine is upgraded. The data is gone.
//! - **Lost machine:** the pod's kubelet is unresponsive, or the pod is unschedulable. The data may
//!   be intact.
//!
//! A crash-looping node is not lost, because its replacement would crash in the same way.
//!
//! Invariants:
//! 1. A lost node is decommissioned only after it has been down for the whole grace period,
//!    according to a cluster in which more than half of the nodes are live. The usual preflight
//!    check decides whether its ranges can do without it.
//! 2. A node listed in `spec.maintenance` is expected to return.
//! 3. Once started, the decommission of a lost node continues even if the node returns, because it
//!    has been replaced.

use std::time::Duration;

use crdb_api::names::SlotName;
use crdb_api::v1alpha1::{AutoReplace, CrdbClusterStatus, Liveness, Membership};

use crate::observed::{ClusterView, MemberView, NodeResponse, Observed, PodFailureKind};
use crate::plan::{Loss, SCHEDULER};
use crate::validate::Desired;

/// Returns the lost nodes.
pub(super) fn losses(
    desired: &Desired,
    status: &CrdbClusterStatus,
    observed: &Observed,
) -> Vec<Loss> {
    let Some(view) = observed.view() else { return Vec::new() };
    let members = view.nodes.iter().filter(|node| node.membership != Membership::Decommissioned);
    let loss = |node: &MemberView| {
        let slot = SlotName::from_address(&desired.name, &node.address)?;
        let exists = observed.slots.contains_key(&slot) || observed.volumes.contains_key(&slot);
        let holds_slot = exists && !observed.is_displaced(node, &slot);
        let node_id = node.node_id;
        let (removed_by_policy, message) = if is_decommissioning_as_lost(status, node)
            && desired.spec.node_loss.auto_replace != AutoReplace::Never
        {
            (true, "it was declared lost and is being decommissioned".to_owned())
        } else {
            let (data_is_gone, why) = loss_reason(desired, observed, node, &slot, holds_slot)?;
            let (removed_by_policy, action) =
                apply_policy(desired, view, node, holds_slot, data_is_gone);
            (removed_by_policy, format!("{why}; {action}"))
        };
        Some(Loss { node_id, slot, holds_slot, removed_by_policy, message })
    };
    members.filter_map(loss).collect()
}

/// Whether a node is already decommissioning because it was lost.
fn is_decommissioning_as_lost(status: &CrdbClusterStatus, node: &MemberView) -> bool {
    let rows = status.node_rows.iter().filter(|row| row.node_id == Some(node.node_id));
    let mut recorded = rows.filter_map(|row| row.decommission.as_ref());
    node.membership == Membership::Decommissioning && recorded.any(|found| found.lost)
}

/// Returns whether a node's data is certainly gone and why it is lost, or `None` if it is not.
fn loss_reason(
    desired: &Desired,
    observed: &Observed,
    node: &MemberView,
    slot: &SlotName,
    holds_slot: bool,
) -> Option<(bool, String)> {
    if node.liveness == Liveness::Live {
        return None;
    }
    if !holds_slot {
        let text = match observed.is_displaced(node, slot) {
            true => "its store is gone, and a new node has taken its slot".to_owned(),
            false => format!("its store is gone with the claim {}", slot.volume_claim()),
        };
        return Some((true, text));
    }
    if observed.volumes.get(slot).is_some_and(|volume| volume.lost) {
        return Some((true, format!("the claim {} has lost its volume", slot.volume_claim())));
    }
    if let Some(NodeResponse::Uninitialized { store_uuid }) = observed.responses.get(slot)
        && *store_uuid != node.store_uuid
    {
        return Some((true, format!("the volume of {} came back empty", slot.volume_claim())));
    }
    let pod = observed.slots.get(slot)?.pod.as_ref()?;
    if pod.kubelet_unresponsive {
        let machine = pod.machine.as_deref().unwrap_or("unknown");
        return Some((false, format!("its machine {machine} does not answer")));
    }
    // A pod is also unschedulable while its machine is cordoned for maintenance, so wait first.
    let grace = Duration::from_secs(u64::from(desired.spec.node_loss.grace_seconds));
    let failure = pod.failure.as_ref().filter(|_| node.downtime >= grace)?;
    (failure.kind == PodFailureKind::Unschedulable)
        .then(|| (false, format!("{}{})", SCHEDULER.0, failure.message)))
}

/// Applies `spec.nodeLoss`: returns whether to decommission a lost node now, and an explanation.
fn apply_policy(
    desired: &Desired,
    view: &ClusterView,
    node: &MemberView,
    holds_slot: bool,
    data_is_gone: bool,
) -> (bool, String) {
    let (policy, id) = (&desired.spec.node_loss, node.node_id);
    if is_in_maintenance(desired, view, node) {
        return (false, "it is listed in spec.maintenance, so it is expected to return".to_owned());
    }
    let covered = match policy.auto_replace {
        AutoReplace::Never => false,
        AutoReplace::WhenVolumeLost => data_is_gone,
        AutoReplace::Always => true,
    };
    if !covered {
        // Without --replace the pool would permanently have one node fewer.
        let more = if view.has_successor(node) { "" } else { " --replace" };
        let policy = policy.auto_replace.as_str();
        let text = format!(
            "nodeLoss.autoReplace is {policy}, so it stays a member: if it never returns, run \
             kubectl crdb decommission n{id} --node-is-dead{more}"
        );
        return (false, text);
    }
    let end = if holds_slot { "a new node will replace it" } else { "it will be decommissioned" };
    if view.is_outage() {
        return (false, format!("{end} once more than half of the nodes are alive"));
    }
    let grace = policy.grace_seconds;
    if node.downtime < Duration::from_secs(u64::from(grace)) {
        return (false, format!("{end} after it has been down for {grace} s"));
    }
    (true, end.to_owned())
}

fn is_in_maintenance(desired: &Desired, view: &ClusterView, node: &MemberView) -> bool {
    let mut entries = desired.spec.maintenance.iter();
    entries.any(|it| it.node_id == node.node_id && it.cluster_id == view.cluster_id)
}

/// Whether a node is down but may return, in which case a shrinking pool keeps a live node in its
/// stead. After the grace period the down node is the first to be removed, regardless of
/// `autoReplace`, because it needs no replacement.
pub(super) fn may_return(desired: &Desired, view: &ClusterView, node: &MemberView) -> bool {
    let grace = Duration::from_secs(u64::from(desired.spec.node_loss.grace_seconds));
    let expected =
        node.downtime < grace || view.is_outage() || is_in_maintenance(desired, view, node);
    node.liveness != Liveness::Live && expected
}

/// Returns the slots and UIDs of pods that are Ready although the database considers their nodes
/// not live. They are marked unready; a working kubelet reverts that within seconds.
pub(super) fn unready_pods(observed: &Observed) -> Vec<(SlotName, String)> {
    if observed.view().is_none_or(ClusterView::is_outage) {
        return Vec::new();
    }
    let unresponsive = |slot: &SlotName| {
        let node = observed.member(slot);
        node.is_some_and(|node| matches!(node.liveness, Liveness::Suspect | Liveness::Dead))
    };
    let pods = observed.slots.iter().filter_map(|(slot, view)| Some((slot, view.pod.as_ref()?)));
    let led = pods.filter(|(slot, pod)| pod.stable && !pod.terminating && unresponsive(slot));
    led.map(|(slot, pod)| (slot.clone(), pod.uid.clone())).collect()
}
