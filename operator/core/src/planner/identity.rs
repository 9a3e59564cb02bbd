//! Checks that the status, the volumes and the nodes all belong to the same database.

use std::collections::BTreeSet;

use crdb_api::conditions;
use crdb_api::names::SlotName;
use crdb_api::v1alpha1::CrdbClusterStatus;

use crate::observed::{Observed, VolumeMark, VolumeView};
use crate::plan::{Plan, Step};

/// Whether the cluster was bootstrapped, according to the Initialized condition, which never
/// reverts, or to any node or volume that belongs to a cluster.
pub(crate) fn is_initialized(status: &CrdbClusterStatus, observed: &Observed) -> bool {
    conditions::is_true(&status.conditions, conditions::INITIALIZED)
        || observed.responses.values().any(|response| response.view().is_some())
        || (stores(observed).next().is_some() && check_predecessor(status, observed).is_ok())
}

/// Fails while all stores that a new object could adopt are being deleted. With their id it would
/// wait for their data forever.
pub(super) fn check_predecessor(
    status: &CrdbClusterStatus,
    observed: &Observed,
) -> Result<(), String> {
    let is_new = status.cluster_id.is_none() && observed.slots.is_empty();
    let claims = stores(observed).map(|(slot, it)| it.terminating.then(|| slot.volume_claim()));
    match claims.collect::<Option<Vec<_>>>() {
        Some(claims) if is_new && !claims.is_empty() => Err(format!(
            "waiting for the deletion of the claims of a former cluster of this name: {}",
            claims.join(", ")
        )),
        _ => Ok(()),
    }
}

/// Returns the volumes that are marked as holding the store of a member.
fn stores(observed: &Observed) -> impl Iterator<Item = (&SlotName, &VolumeView)> {
    live_volumes(observed).filter(|(_, volume)| volume.mark.cluster_id.is_some())
}

fn live_volumes(observed: &Observed) -> impl Iterator<Item = (&SlotName, &VolumeView)> {
    observed.volumes.iter().filter(|(_, volume)| volume.may_hold_member())
}

/// Returns the cluster id on which the status, volumes and nodes agree, or describes the conflict.
pub(super) fn cluster_id(
    status: &CrdbClusterStatus,
    observed: &Observed,
) -> Result<Option<String>, String> {
    let mut claims: Vec<(String, String)> = Vec::new();
    if let Some(id) = &status.cluster_id {
        claims.push((id.clone(), "status.clusterID".to_owned()));
    }
    for (slot, volume) in live_volumes(observed) {
        if let Some(id) = &volume.mark.cluster_id {
            claims.push((id.clone(), format!("the volume of {slot}")));
        }
    }
    for (slot, response) in &observed.responses {
        if let Some(view) = response.view() {
            claims.push((view.cluster_id.clone(), format!("the node in {slot}")));
        }
    }
    let distinct: BTreeSet<&String> = claims.iter().map(|(id, _)| id).collect();
    if distinct.len() > 1 {
        let sources: Vec<String> =
            claims.iter().map(|(id, source)| format!("{source} says {id}")).collect();
        return Err(format!(
            "conflicting cluster ids: {}; nothing is changed. To keep one cluster, remove the \
             StatefulSets and volume claims of the others. To keep all data, delete this object and \
             declare it under another name",
            sources.join(", ")
        ));
    }
    Ok(distinct.into_iter().next().cloned())
}

/// Stops the nodes of another cluster, which would serve its data to this cluster's clients. Their
/// volumes are marked first, so that no later reconcile starts them again.
pub(super) fn plan_foreign_slots(observed: &Observed, plan: &mut Plan) {
    for (slot, (foreign, volume)) in &observed.foreign {
        let cluster_id = Some(foreign.cluster_id.clone());
        if volume.as_ref().is_some_and(|volume| volume.mark.cluster_id != cluster_id) {
            let mark = VolumeMark { cluster_id, labelled: true, ..VolumeMark::default() };
            plan.marks.push((slot.clone(), mark));
        } else if let (Some(uid), Step::None) = (&foreign.stateful_set, &plan.step) {
            plan.step = Step::RemoveForeignSlot { slot: slot.clone(), uid: uid.clone() };
        }
    }
}
