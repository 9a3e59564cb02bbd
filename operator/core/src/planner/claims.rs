//! Corrects slots after their pool's storage or zone has changed.
//!
//! This happens only before the cluster is initialized, when no claim holds data:
//! 1. A StatefulSet whose claim template differs from the spec is deleted and recreated.
//! 2. A never-bound claim that is older than its StatefulSet is deleted with its pod and recreated.
//! 3. A slot whose claim already has a volume of the old size, class or zone is retired, and a new
//!    slot takes its place. The volume is kept.
//!
//! Invariant: a claim that ever had a volume is never chosen, and this is checked again just before
//! the deletion.

use crdb_api::names::SlotName;
use crdb_api::v1alpha1::{CrdbClusterStatus, OperationType, Storage};

use super::identity::is_initialized;
use crate::observed::{ClaimTemplate, Observed};
use crate::plan::{Plan, Step};
use crate::quantity;
use crate::validate::Desired;

/// The scheduler's words, in different versions, for a volume that the pod's machines cannot reach.
const VOLUME_ELSEWHERE: [&str; 2] =
    ["volume node affinity conflict", "PersistentVolume's node affinity"];

/// Chooses the next StatefulSet or claim to recreate.
pub(super) fn plan_claims(
    desired: &Desired,
    status: &CrdbClusterStatus,
    observed: &Observed,
    plan: &mut Plan,
) {
    if !is_correctable(status, observed) {
        return;
    }
    let mut steps = Vec::new();
    for planned in &plan.slots {
        let slot = &planned.slot;
        let (Some(pool), Some(view)) = (desired.pool(&slot.pool), observed.slots.get(slot)) else {
            continue;
        };
        if is_retired(desired, status, observed, slot) {
            // Its StatefulSet must keep the old template, by which it is recognized.
            plan.recreated.insert(slot.clone());
        } else if is_template_outdated(view.claim.as_ref(), desired.spec.storage_of(pool)) {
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

/// Whether the bootstrap has not begun, so that no node holds data.
pub(super) fn is_correctable(status: &CrdbClusterStatus, observed: &Observed) -> bool {
    let bootstraps = |type_: OperationType| type_ == OperationType::Bootstrap;
    !is_initialized(status, observed)
        && !status.operation.as_ref().is_some_and(|it| bootstraps(it.type_))
}

/// Whether a slot must make way for a new one, because its volume does not fit the corrected spec.
pub(super) fn is_retired(
    desired: &Desired,
    status: &CrdbClusterStatus,
    observed: &Observed,
    slot: &SlotName,
) -> bool {
    let (Some(pool), Some(view)) = (desired.pool(&slot.pool), observed.slots.get(slot)) else {
        return false;
    };
    let Some(claim) = observed.volumes.get(slot).filter(|claim| !claim.never_bound) else {
        return false;
    };
    // The cluster was deleted and declared again with other zones.
    let failure = view.pod.as_ref().and_then(|pod| pod.failure.as_ref());
    let is_elsewhere = claim.created < view.created
        && failure.is_some_and(|it| VOLUME_ELSEWHERE.iter().any(|text| it.message.contains(text)));
    is_correctable(status, observed)
        && (is_elsewhere
            || view.locality != pool.locality()
            || is_template_outdated(view.claim.as_ref(), desired.spec.storage_of(pool)))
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
