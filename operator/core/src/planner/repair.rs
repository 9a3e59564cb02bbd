//! Replaces pods that are down, when a new pod is likely to run.

use crdb_api::names::SlotName;
use crdb_api::v1alpha1::{CrdbClusterStatus, Liveness, Operation, OperationType};

use super::gate;
use super::volumes::is_unblocked_by_restart;
use crate::observed::{ClusterView, NodeResponse, Observed};
use crate::plan::{Plan, Step};
use crate::validate::Desired;

/// Replaces a pod that is down and has an outdated template, once its StatefulSet has the current
/// template, or whose volume has grown.
pub(super) fn plan_repair(
    desired: &Desired,
    status: &CrdbClusterStatus,
    observed: &Observed,
    plan: &mut Plan,
) {
    // The recorded bootstrap names the only store that may be initialized, so no other step may
    // overwrite that record before it completes.
    let bootstraps = |operation: &Operation| operation.type_ == OperationType::Bootstrap;
    if !plan.initialized && status.operation.as_ref().is_some_and(bootstraps) {
        return;
    }
    for planned in &plan.slots {
        let Some(view) = observed.slots.get(&planned.slot) else { continue };
        let Some(pod) = &view.pod else { continue };
        // The join list and the cluster id are not part of the revision.
        let cannot_join = desired.joins()
            && matches!(
                observed.responses.get(&planned.slot),
                Some(NodeResponse::Uninitialized { .. })
            );
        let is_stuck = pod.failure.is_some() || cannot_join;
        let changed = pod.revision != planned.revision || (pod.has_old_template && is_stuck);
        let outdated = (changed && view.revision == planned.revision)
            || is_unblocked_by_restart(desired, observed, &planned.slot);
        // The cluster may be unhealthy because of this very pod, so its rollback cannot wait.
        let is_rolled_back =
            plan.upgrade.is_rolling_back() && !plan.upgrade.runs(&pod.release, &planned.release);
        let has_failed = !plan.initialized || is_stuck || is_rolled_back;
        let down = !pod.ready && !pod.terminating && has_failed;
        if !outdated || !down {
            continue;
        }
        // A sidecar may fail beside a node that runs and votes. Stopping that one needs a change of
        // the spec, and a cluster that can spare it.
        let votes =
            matches!(observed.responses.get(&planned.slot), Some(NodeResponse::Member { .. }));
        let can_spare = || {
            (gate::closed_until(desired, observed, None).is_none()
                && are_others_voting(observed, &planned.slot))
                || (is_rolled_back && are_others_stable(observed, plan, &planned.slot))
        };
        if votes && (pod.revision == planned.revision || !can_spare()) {
            continue;
        }
        let pool = desired.pool(&planned.slot.pool);
        let ephemeral = pool.is_some_and(|pool| desired.spec.storage_of(pool).ephemeral);
        if ephemeral && plan.initialized && pod.ran {
            continue;
        }
        let is_live =
            observed.member(&planned.slot).is_some_and(|it| it.liveness == Liveness::Live)
                && observed.sites.records.is_some();
        if votes
            && (is_live || !is_rolled_back)
            && plan.sites.request_lease(format!("restart {}", planned.slot)).is_some()
        {
            continue;
        }
        plan.step = Step::ReplacePod { slot: planned.slot.clone(), pod_uid: pod.uid.clone() };
        return;
    }
}

/// Whether no other node is about to lose its vote. The gate stays open while a terminating node
/// drains, and while a disk stalls.
fn are_others_voting(observed: &Observed, slot: &SlotName) -> bool {
    observed.slots.keys().filter(|other| *other != slot).all(|other| {
        !observed.stalls(other) && observed.pod(other).is_none_or(|pod| !pod.terminating)
    })
}

/// Whether the nodes of all other slots respond and have been Ready for a while.
fn are_others_stable(observed: &Observed, plan: &Plan, slot: &SlotName) -> bool {
    // A canary that cannot reach the others sees them as down, and has no vote to lose.
    let is_isolated = observed.view().is_none_or(ClusterView::is_outage);
    (is_isolated || gate::remote_disruption(observed).is_none())
        && plan.slots.iter().map(|it| &it.slot).filter(|other| *other != slot).all(|other| {
            observed.responses.get(other).and_then(NodeResponse::view).is_some()
                && observed.pod(other).is_some_and(|pod| pod.stable && !pod.terminating)
        })
}
