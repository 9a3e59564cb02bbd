//! Makes volume claims anew that ask for what they cannot have, once the spec asks for something
//! else.
//!
//! Pure. Only before the cluster is initialized, when no claim holds data:
//!
//! ```text
//! a StatefulSet with another claim template than the declared one   is deleted, and made anew
//! a claim that is older than its StatefulSet and was never bound    is deleted with its pod, and made anew
//! ```
//!
//! Invariant: a claim that ever had a volume is never chosen, and looked at once more before it
//! goes.

use crdb_api::v1alpha1::{CrdbClusterStatus, OperationType, Storage};

use super::observed::{ClaimTemplate, Observed};
use super::plan::{Plan, Step};
use super::validate::Desired;
use crate::quantity;

/// Chooses the next slot whose claim is to be made anew.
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
        if differs(view.claim.as_ref(), desired.spec.storage_of(pool)) {
            plan.remade.insert(slot.clone());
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

/// Whether a StatefulSet asks for another volume than the spec does. A size that cannot be compared
/// is no reason to make anything anew.
fn differs(claim: Option<&ClaimTemplate>, storage: &Storage) -> bool {
    let Some(claim) = claim else { return !storage.ephemeral };
    let sizes = claim.bytes.zip(quantity::bytes(&storage.data.size.0));
    storage.ephemeral
        || claim.class != storage.data.storage_class_name
        || sizes.is_some_and(|(made, declared)| made != declared)
}
