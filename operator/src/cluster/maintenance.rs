//! Has nodes rest that spec.maintenance names: they give their leases and clients away, and keep
//! their data and their votes.
//!
//! Pure. The database holds a drain for a limited time only, so that a node serves again when
//! nobody renews it; each pass does, for those in `drained`.
//!
//! Invariants:
//! 1. a node begins to drain only while every node answers and every range has its replicas;
//! 2. a drain that somebody else ordered is neither renewed nor ended, nor is that of a node that
//!    is down: it begins anew when the node is back.

use crdb_api::names::SlotName;
use crdb_api::v1alpha1::{CrdbClusterStatus, Liveness, Membership};

use super::observed::Observed;
use super::plan::{Plan, Step, at_rest, silent_slots};
use super::slots::Departure;
use super::validate::Desired;

/// Finds the nodes that rest, and the next one that is to, or is not to any more.
pub(super) fn plan_maintenance(
    desired: &Desired,
    status: &CrdbClusterStatus,
    observed: &Observed,
    plan: &mut Plan,
) {
    let nodes = observed.view().map_or(&[][..], |view| &view.nodes);
    let ours = |node_id: u32| {
        status.node_rows.iter().any(|row| row.node_id == Some(node_id) && row.maintenance)
    };
    let busy = plan.departures.iter().any(Departure::is_under_way);
    let is_whole = at_rest(observed) && silent_slots(desired, observed).is_empty();
    let mut steps = Vec::new();
    for node in nodes.iter().filter(|node| node.membership == Membership::Active) {
        let Some(slot) = SlotName::from_address(&desired.name, &node.address) else { continue };
        let node_id = node.node_id;
        let wanted = desired.spec.maintenance.iter().any(|entry| {
            entry.node_id == node_id && plan.cluster_id.as_ref() == Some(&entry.cluster_id)
        });
        match (wanted, node.draining) {
            (true, true) if node.liveness == Liveness::Live => plan.drained.push(node_id),
            (true, false) if !busy && is_whole => steps.push(Step::Drain { slot, node_id }),
            (false, true) if ours(node_id) => steps.insert(0, Step::Undrain { slot, node_id }),
            _ => {}
        }
    }
    if plan.step == Step::None {
        plan.step = steps.into_iter().next().unwrap_or_default();
    }
}
