//! The health gate: the one rule for whether the cluster can spare a node.
//!
//! Restarts, upgrades, rollbacks, the change to TLS, finalization, drains, repairs and evictions
//! all pass through it. Each function returns the event to wait for, worded to follow "until".
//!
//! Invariant: the gate waits only for what can happen. Ranges that lack replicas because there are
//! too few nodes for them do not close it, once they have all the replicas that they can get.

use crdb_api::names::SlotName;
use crdb_api::v1alpha1::{Liveness, Membership};

use crate::observed::Observed;
use crate::validate::Desired;

/// The number of nodes below which even the default configuration cannot be met.
const DEFAULT_REPLICAS: usize = 3;

/// Returns the event that opens the gate, or `None` if it is open. The node of `exempt` need not
/// respond or have working links, because it is the one to be stopped.
pub(super) fn closed_until(
    desired: &Desired,
    observed: &Observed,
    exempt: Option<&SlotName>,
) -> Option<String> {
    pending_repair(observed)
        .or_else(|| {
            let unresponsive = observed.unresponsive_slots(&desired.name);
            let slot = unresponsive.iter().find(|slot| Some(*slot) != exempt)?;
            Some(format!("{slot} responds"))
        })
        .or_else(|| broken_link(observed, exempt))
        .or_else(|| remote_disruption(observed))
}

/// Returns the wait for a node of another site that is about to stop or cannot vote. That happens
/// without the lease too, as when somebody deletes a pod.
pub(super) fn remote_disruption(observed: &Observed) -> Option<String> {
    let mut remote = observed.view()?.remote.iter();
    let node = remote.find(|it| it.draining || it.faults.stalls || !it.is_live())?;
    Some(format!("{} serves again", node.name()))
}

/// Returns the wait for a slow node of another site, which every quorum might then need.
pub(super) fn remote_slowness(observed: &Observed) -> Option<String> {
    let node = observed.view()?.remote.iter().find(|it| it.faults.slowness.is_some())?;
    Some(format!("{} is no longer slow", node.name()))
}

/// Returns the wait for a broken link that does not end at `exempt`. The node to be stopped may be
/// its only relay.
pub(super) fn broken_link(observed: &Observed, exempt: Option<&SlotName>) -> Option<String> {
    let exempt = exempt.and_then(|slot| observed.member(slot)).map(|node| node.node_id);
    let view = observed.view()?;
    let local = view.nodes.iter().map(|it| (it.node_id, &it.faults));
    let all = local.chain(view.remote.iter().map(|it| (it.node_id, &it.faults)));
    all.filter(|(id, _)| Some(*id) != exempt).find_map(|(id, faults)| {
        let link = faults.links.iter().find(|it| it.broken && Some(it.peer) != exempt)?;
        Some(format!("the link from n{id} to n{} works", link.peer))
    })
}

/// Returns the part of [`closed_until`] that the database itself reports.
pub(super) fn pending_repair(observed: &Observed) -> Option<String> {
    let Some(view) = observed.view() else { return Some("a node responds".to_owned()) };
    let mut members = view.nodes.iter().filter(|it| it.membership != Membership::Decommissioned);
    if let Some(node) = members.find(|node| node.liveness != Liveness::Live) {
        return Some(format!("n{} is live", node.node_id));
    }
    if let Some(node) = view.remote.iter().find(|node| !node.is_live()) {
        return Some(format!("{} is live", node.name()));
    }
    let Some(ranges) = view.ranges else { return Some("the ranges are counted".to_owned()) };
    if ranges.unavailable > 0 {
        return Some("every range is available".to_owned());
    }
    (observed.repairable_ranges() > Some(0) && view.members() >= DEFAULT_REPLICAS)
        .then(|| "every range is fully replicated".to_owned())
}

/// Returns the further wait before a ready pod is stopped: the pods of `slots` must have been Ready
/// for `Limits::min_ready`, and their nodes must not be slow.
pub(super) fn unstable_until<'a>(
    observed: &Observed,
    mut slots: impl Iterator<Item = &'a SlotName>,
) -> Option<String> {
    let slot = slots.find(|it| {
        observed.pod(it).is_none_or(|pod| !pod.stable || pod.terminating)
            || observed.slowness(it).is_some()
    })?;
    Some(stable_event(observed, slot))
}

/// Returns the event that makes the pod of a slot stable.
pub(super) fn stable_event(observed: &Observed, slot: &SlotName) -> String {
    match observed.slowness(slot) {
        Some(_) => format!("{slot} is no longer slow, or is replaced (kubectl crdb replace)"),
        None => format!("{slot} has been ready for a while"),
    }
}
