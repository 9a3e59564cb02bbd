//! Tells nodes that are lost from nodes that are down.
//!
//! Pure. The database says for how long it has not heard of a node, Kubernetes why it may not come
//! back:
//!
//! ```text
//! volume    another node has its place, or its claim is gone or has lost its volume: the data is gone
//! machine   the kubelet of its pod is silent, or no machine fits its pod: the data may be intact
//! ```
//!
//! What it is not: a judge of processes that end again and again. A new node would end as they do.
//!
//! Invariants:
//! 1. a node that is given up has been away for the whole grace period, as a database says of which
//!    more than half of the nodes are alive. Whether ranges can do without it is judged as for any
//!    node that leaves;
//! 2. a node that spec.maintenance names is expected back;
//! 3. a node that was given up and has begun to leave goes on, also if it returns: another one has
//!    its place.

use std::time::Duration;

use crdb_api::names::SlotName;
use crdb_api::v1alpha1::{AutoReplace, CrdbClusterStatus, Liveness, Membership};

use super::observed::{ClusterView, MemberView, Observed, TroubleKind};
use super::validate::Desired;

/// A node that does not come back by itself.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Loss {
    pub(crate) node_id: u32,
    /// The slot that it has, or had.
    pub(crate) slot: SlotName,
    /// Whether the slot is still its own.
    pub(crate) holds_slot: bool,
    /// Whether it is to leave.
    pub(crate) given_up: bool,
    /// Why it is lost, and what becomes of it.
    pub(crate) message: String,
}

/// Finds the nodes that are lost.
pub(super) fn losses(
    desired: &Desired,
    status: &CrdbClusterStatus,
    observed: &Observed,
) -> Vec<Loss> {
    let Some(view) = observed.view() else { return Vec::new() };
    let members = view.nodes.iter().filter(|node| node.membership != Membership::Decommissioned);
    let loss = |node: &MemberView| {
        let slot = SlotName::from_address(&desired.name, &node.address)?;
        let stands = observed.slots.contains_key(&slot) || observed.volumes.contains_key(&slot);
        let holds_slot = stands && !view.has_successor(node);
        let node_id = node.node_id;
        let (given_up, message) = if was_given_up(status, node)
            && desired.spec.node_loss.auto_replace != AutoReplace::Never
        {
            (true, "it was given up, and leaves".to_owned())
        } else {
            let (data_is_gone, why) = reason(desired, observed, node, &slot, holds_slot)?;
            let (given_up, so) = fate(desired, view, node, holds_slot, data_is_gone);
            (given_up, format!("{why}; {so}"))
        };
        Some(Loss { node_id, slot, holds_slot, given_up, message })
    };
    members.filter_map(loss).collect()
}

/// Whether a node is on its way out because it was lost.
fn was_given_up(status: &CrdbClusterStatus, node: &MemberView) -> bool {
    let rows = status.node_rows.iter().filter(|row| row.node_id == Some(node.node_id));
    let mut told = rows.filter_map(|row| row.decommission.as_ref());
    node.membership == Membership::Decommissioning && told.any(|found| found.lost)
}

/// Why a node does not come back by itself, and whether its data is gone for certain.
fn reason(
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
        let text = match observed.view().is_some_and(|view| view.has_successor(node)) {
            true => "its store is gone, another node has its place".to_owned(),
            false => format!("its store is gone, with the claim {}", slot.volume_claim()),
        };
        return Some((true, text));
    }
    if observed.volumes.get(slot).is_some_and(|volume| volume.lost) {
        return Some((true, format!("the claim {} has lost its volume", slot.volume_claim())));
    }
    let pod = observed.slots.get(slot)?.pod.as_ref()?;
    if pod.unattended {
        let machine = pod.machine.as_deref().unwrap_or("unknown");
        return Some((false, format!("its machine {machine} does not answer")));
    }
    // For a while that is what a machine does that is taken out of use, to come back.
    let grace = Duration::from_secs(u64::from(desired.spec.node_loss.grace_seconds));
    let trouble = pod.trouble.as_ref().filter(|_| node.away >= grace)?;
    (trouble.kind == TroubleKind::Unschedulable)
        .then(|| (false, format!("{}{})", SCHEDULER.0, trouble.message)))
}

/// Whether a lost node is given up, and what becomes of it.
fn fate(
    desired: &Desired,
    view: &ClusterView,
    node: &MemberView,
    holds_slot: bool,
    data_is_gone: bool,
) -> (bool, String) {
    let (policy, id) = (&desired.spec.node_loss, node.node_id);
    if is_in_maintenance(desired, view, node) {
        return (false, "spec.maintenance names it, so it is expected back".to_owned());
    }
    let covered = match policy.auto_replace {
        AutoReplace::Never => false,
        AutoReplace::WhenVolumeLost => data_is_gone,
        AutoReplace::Always => true,
    };
    if !covered {
        // Without it the pool would have one node less from then on.
        let more = if view.has_successor(node) { "" } else { " --replace" };
        let policy = policy.auto_replace.as_str();
        let text = format!(
            "nodeLoss.autoReplace is {policy}, so it stays a member: if it never returns, run \
             kubectl crdb decommission n{id} --node-is-dead{more}"
        );
        return (false, text);
    }
    let end = if holds_slot { "a new node takes its place" } else { "it leaves the cluster" };
    if view.is_outage() {
        return (false, format!("{end} once more than half of the nodes are alive"));
    }
    let grace = policy.grace_seconds;
    if node.away < Duration::from_secs(u64::from(grace)) {
        return (false, format!("{end} when it has been away for {grace} s"));
    }
    (true, end.to_owned())
}

fn is_in_maintenance(desired: &Desired, view: &ClusterView, node: &MemberView) -> bool {
    let mut entries = desired.spec.maintenance.iter();
    entries.any(|it| it.node_id == node.node_id && it.cluster_id == view.cluster_id)
}

/// Whether a node is away and may come back, so that a pool with too many nodes keeps another one
/// for it. Once the grace period is over it is the first to go there, whatever the policy says of
/// replacements: it needs none.
pub(super) fn may_return(desired: &Desired, view: &ClusterView, node: &MemberView) -> bool {
    let grace = Duration::from_secs(u64::from(desired.spec.node_loss.grace_seconds));
    let expected = node.away < grace || view.is_outage() || is_in_maintenance(desired, view, node);
    node.liveness != Liveness::Live && expected
}

/// What stands around the scheduler's words in the message of a loss.
const SCHEDULER: (&str, &str) = ("no machine fits its pod (", "); ");

/// What a message says of lost nodes without the scheduler's words, which change with each machine
/// that comes or goes.
pub(super) fn without_scheduler(message: &str) -> String {
    let mut parts = message.split(SCHEDULER.0);
    let first = parts.next().unwrap_or_default().to_owned();
    let rest = parts.map(|part| part.split_once(SCHEDULER.1).map_or(part, |(_, rest)| rest));
    first + &rest.collect::<String>()
}

/// Pods that Kubernetes leads clients to although the database has not heard of their nodes, with
/// their UIDs. A kubelet that knows better says so within seconds.
pub(super) fn unheard(observed: &Observed) -> Vec<(SlotName, String)> {
    let Some(view) = observed.view().filter(|view| !view.is_outage()) else { return Vec::new() };
    let silent = |slot: &SlotName| {
        let here = view.nodes.iter().filter(|node| {
            SlotName::from_address(&slot.cluster, &node.address).as_ref() == Some(slot)
        });
        let latest = here.max_by_key(|node| node.node_id);
        latest.is_some_and(|node| matches!(node.liveness, Liveness::Suspect | Liveness::Dead))
    };
    let pods = observed.slots.iter().filter_map(|(slot, view)| Some((slot, view.pod.as_ref()?)));
    let led = pods.filter(|(slot, pod)| pod.steady && !pod.terminating && silent(slot));
    led.map(|(slot, pod)| (slot.clone(), pod.uid.clone())).collect()
}
