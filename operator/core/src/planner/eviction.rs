//! Decides whether the disruption budget allows an eviction.
//!
//! Kubernetes counts only Ready pods, and a restarted node is Ready before its replicas have caught
//! up. A machine upgrade that only evicts would stop the next node too early. So the budget allows
//! no disruption while a rolling restart would wait.
//!
//! Invariant: the budget closes as soon as a pod is down, so it is already closed when that pod
//! becomes Ready again.

use crdb_api::v1alpha1::{Liveness, Membership};

use crate::observed::Observed;
use crate::plan::{ClosedBudget, Plan, Step};
use crate::validate::Desired;

/// The number of nodes below which even the default configuration cannot be met.
const DEFAULT_REPLICAS: usize = 3;

/// Returns the reason why no ready pod may be evicted, or `None` if one may.
pub(super) fn closed_budget(
    desired: &Desired,
    observed: &Observed,
    plan: &Plan,
) -> Option<ClosedBudget> {
    // The restart has applied the same rules, except to the pod that it evicts.
    if !plan.has_budget() || matches!(plan.step, Step::RestartPod { .. }) {
        return None;
    }
    let pod_of = |slot| observed.slots.get(slot).and_then(|view| view.pod.as_ref());
    let slots = || plan.slots.iter().map(|planned| &planned.slot);
    let is_repaired = is_repaired(observed);
    let until = if !is_repaired {
        "every node is live and every range is fully replicated".to_owned()
    } else if let Some(slot) = observed.unresponsive_slots(&desired.name).first() {
        format!("{slot} responds")
    } else {
        let slot =
            slots().find(|slot| pod_of(slot).is_none_or(|it| !it.stable || it.terminating))?;
        format!("{slot} has been ready for a while")
    };
    // A drained node is not Ready but still votes, so it may go only if all others are in order.
    let unready: Vec<_> = slots().filter(|slot| pod_of(slot).is_none_or(|it| !it.ready)).collect();
    let evicts_unready = match unready.as_slice() {
        [slot] => {
            let is_down = observed.member(slot).is_none_or(|it| it.liveness != Liveness::Live);
            observed.view().is_some() && (is_down || is_repaired)
        }
        _ => false,
    };
    Some(ClosedBudget { until, evicts_unready })
}

/// Whether all members are live and no range awaits a repair. Ranges that lack replicas because
/// there are too few nodes for them do not count, or no machine could ever be upgraded.
fn is_repaired(observed: &Observed) -> bool {
    let Some(view) = observed.view() else { return false };
    let ranges = view.ranges.unwrap_or_default();
    let zones = observed.zone_configs.iter().flat_map(|configs| configs.conformance.values());
    let unsatisfiable = zones.filter(|zone| !zone.unsatisfiable.is_empty());
    let beyond_repair = unsatisfiable.map(|zone| zone.under_replicated).sum::<u64>()
        + observed.dropped_under_replicated();
    let mut members = view.nodes.iter().filter(|it| it.membership != Membership::Decommissioned);
    members.all(|node| node.liveness == Liveness::Live)
        && ranges.unavailable == 0
        && (ranges.under_replicated <= beyond_repair || view.members() < DEFAULT_REPLICAS)
}
