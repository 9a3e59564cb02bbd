//! Recreates volume claims that were never bound, after the storage spec has changed.
//!
//! This happens only before the cluster is initialized, when no claim holds data:
//! 1. A StatefulSet whose claim template differs from the spec is deleted and recreated.
//! 2. A never-bound claim that is older than its StatefulSet is deleted with its pod and recreated.
//!
//! Invariant: a claim that ever had a volume is never chosen, and this is checked again just before
//! the deletion.

use crdb_api::v1alpha1::{CrdbClusterStatus, OperationType, Storage};

use crate::observed::{ClaimTemplate, Observed};
use crate::plan::{Plan, Step};
use crate::quantity;
use crate::validate::Desired;

/// Chooses the next StatefulSet or claim to recreate.
pub(super) fn plan_claims(
    desired: &Desired,
    status: &CrdbClusterStatus,
    observed: &Observed,
    plan: &mut Plan,
) {
    let bootstraps = |type_: OperationType| type_ == OperationType::Bootstrap;
    if plan.initialized || status.operation.as_ref().is_some_and(|it| bootstraps(it.type_)) {
        return;
    }
    let mut steps = Vec::new();
    for planned in &plan.slots {
        let slot = &planned.slot;
        let (Some(pool), Some(view)) = (desired.pool(&slot.pool), observed.slots.get(slot)) else {
            continue;
        };
        if is_template_outdated(view.claim.as_ref(), desired.spec.storage_of(pool)) {
            plan.recreated.insert(slot.clone());
            let (slot, uid) = (slot.clone(), view.uid.clone());
            steps.push(Step::RemoveSlot { slot, uid, node_id: None });
        } else if let Some(claim) = observed.volumes.get(slot)
            && claim.never_bound
            && claim.created < view.created
            && !claim.terminating
        {
            let pod_uid = view.pod.as_ref().map(|pod| pod.uid.clone());
            let (slot, uid) = (slot.clone(), claim.uid.clone());
            steps.push(Step::ReplaceClaim { slot, uid, pod_uid });
        }
    }
    if let (Step::None, Some(step)) = (&plan.step, steps.into_iter().next()) {
        plan.step = step;
    }
}

/// Whether a StatefulSet's claim template differs from the spec. A size that cannot be parsed
/// counts as equal.
fn is_template_outdated(claim: Option<&ClaimTemplate>, storage: &Storage) -> bool {
    let Some(claim) = claim else { return !storage.ephemeral };
    let sizes = claim.bytes.zip(quantity::bytes(&storage.data.size.0));
    storage.ephemeral
        || claim.class != storage.data.storage_class_name
        || sizes.is_some_and(|(made, declared)| made != declared)
}
