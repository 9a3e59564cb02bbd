//! Decides whether the disruption budget allows an eviction.
//!
//! Kubernetes counts only Ready pods, and a restarted node is Ready before its replicas have caught
//! up. A machine upgrade that only evicts would stop the next node too early. So the budget allows
//! no disruption while a rolling restart would wait, or while another site has its turn.
//!
//! Invariant: the budget closes as soon as a pod is down, so it is already closed when that pod
//! becomes Ready again.

use crdb_api::v1alpha1::Liveness;

use super::gate;
use crate::observed::Observed;
use crate::plan::{ClosedBudget, Plan, Step};
use crate::validate::Desired;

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
    let until = gate::closed_until(desired, observed, None)
        .or_else(|| gate::unstable_until(observed, slots()))
        .or_else(|| gate::remote_slowness(observed))
        .or_else(|| plan.sites.lease_wait.clone())?;
    // A drained or slow node is not Ready but votes, so it may go only if all others are in order.
    let unready: Vec<_> = slots().filter(|slot| pod_of(slot).is_none_or(|it| !it.ready)).collect();
    let evicts_unready = match unready.as_slice() {
        [slot] => {
            let is_down = observed.member(slot).is_none_or(|it| it.liveness != Liveness::Live);
            let wait = gate::pending_repair(observed)
                .or_else(|| gate::broken_link(observed, Some(*slot)))
                .or_else(|| gate::remote_disruption(observed))
                .or_else(|| plan.sites.lease_wait.clone());
            observed.view().is_some() && (is_down || wait.is_none())
        }
        _ => false,
    };
    Some(ClosedBudget { until, evicts_unready })
}
