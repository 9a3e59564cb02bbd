//! Drains the nodes listed in `spec.maintenance`. They shed leases and SQL clients but keep their
//! data and votes.
//!
//! A drain expires unless it is renewed, so every reconcile renews those in `Plan::drained`.
//!
//! Invariants:
//! 1. A drain starts only while the [`gate`] is open.
//! 2. A drain that the operator did not start is neither renewed nor ended. The drain of a down
//!    node is not renewed either; it starts again when the node is back.
//! 3. The last node that serves clients is not drained.

use crdb_api::names::SlotName;
use crdb_api::v1alpha1::{CrdbClusterStatus, Liveness, Membership};

use super::gate;
use crate::observed::Observed;
use crate::plan::{Plan, PlannedDecommission, Step};
use crate::validate::Desired;

/// Lists the drains to renew, and chooses the next node to drain or undrain.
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
    let busy = plan.decommissions.iter().any(PlannedDecommission::is_in_progress);
    let until = gate::closed_until(desired, observed, None)
        .or_else(|| busy.then(|| "the decommissions have ended".to_owned()));
    let serving = nodes.iter().filter(|node| {
        node.membership == Membership::Active && node.liveness == Liveness::Live && !node.draining
    });
    let serving: Vec<u32> = serving.map(|node| node.node_id).collect();
    let mut steps = Vec::new();
    for node in nodes.iter().filter(|node| node.membership == Membership::Active) {
        let Some(slot) = SlotName::from_address(&desired.name, &node.address) else { continue };
        let node_id = node.node_id;
        let wanted = desired.spec.maintenance.iter().any(|entry| {
            entry.node_id == node_id && plan.cluster_id.as_ref() == Some(&entry.cluster_id)
        });
        match (wanted, node.draining) {
            (true, true) if node.liveness == Liveness::Live => plan.drained.push(node_id),
            (true, false) if serving == [node_id] => plan.refused_drain = Some(node_id),
            (true, false) if node.liveness == Liveness::Live => match until
                .clone()
                .or_else(|| plan.sites.request_lease(format!("drain n{node_id}")))
            {
                None => steps.push(Step::Drain { slot, node_id }),
                Some(until) => {
                    plan.pending_drain = Some(format!("n{node_id} is not drained until {until}"));
                }
            },
            (false, true) if ours(node_id) => steps.insert(0, Step::Undrain { slot, node_id }),
            _ => {}
        }
    }
    if plan.step == Step::None {
        plan.step = steps.into_iter().next().unwrap_or_default();
    }
}
