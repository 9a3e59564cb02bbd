//! `status.operation`, the record of the current disruptive step. It is written before the step is
//! executed and kept until the step has taken effect.

use crdb_api::names::SlotName;
use crdb_api::v1alpha1::{
    CrdbClusterStatus, DecommissionStatus, NodeRow, Operation, OperationType,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use super::inputs::StatusInputs;
use super::rows::{NODE_ROWS_MAX, truncate_rows};
use crate::plan::{Plan, PlannedDecommission, Step};

/// Returns the status with the planned step recorded, or `None` if there is no step or it is
/// already recorded.
pub fn record(status: &CrdbClusterStatus, plan: &Plan, now: &Time) -> Option<CrdbClusterStatus> {
    let mut new = Operation {
        type_: OperationType::Bootstrap,
        slot: String::new(),
        store_uuid: None,
        pod_uid: None,
        node_id: None,
        start_time: now.clone(),
    };
    let slot = match &plan.step {
        Step::None => return None,
        Step::Bootstrap { slot, store_uuid, .. } => {
            new.store_uuid = Some(store_uuid.clone());
            slot
        }
        Step::ReplacePod { slot, pod_uid } => {
            new.type_ = OperationType::ReplacePod;
            new.pod_uid = Some(pod_uid.clone());
            slot
        }
        Step::RestartPod { slot, pod_uid } => {
            new.type_ = OperationType::RestartPod;
            new.pod_uid = Some(pod_uid.clone());
            slot
        }
        Step::Drain { slot, node_id } => {
            (new.type_, new.node_id) = (OperationType::Drain, Some(*node_id));
            slot
        }
        Step::Undrain { slot, node_id } => {
            (new.type_, new.node_id) = (OperationType::Undrain, Some(*node_id));
            slot
        }
        Step::StartDecommission { slot, node_id, .. } | Step::Finalize { slot, node_id } => {
            (new.type_, new.node_id) = (OperationType::Decommission, Some(*node_id));
            slot
        }
        Step::Recommission { slot, node_id } => {
            (new.type_, new.node_id) = (OperationType::Recommission, Some(*node_id));
            slot
        }
        Step::RemoveSlot { slot, node_id, .. } => {
            (new.type_, new.node_id) = (OperationType::RemoveSlot, *node_id);
            slot
        }
        Step::RemoveForeignSlot { slot, .. } => {
            new.type_ = OperationType::RemoveSlot;
            slot
        }
        Step::DeleteVolume { slot, node_id, store_uuid, .. } => {
            (new.type_, new.node_id) = (OperationType::DeleteVolume, Some(*node_id));
            new.store_uuid = Some(store_uuid.clone());
            slot
        }
        Step::ReplaceClaim { slot, .. } => {
            new.type_ = OperationType::ReplaceClaim;
            slot
        }
    };
    new.slot = slot.stateful_set();
    if let Some(old) = &status.operation {
        let since = old.start_time.clone();
        let same = Operation { start_time: since.clone(), ..new.clone() } == *old;
        new.start_time = if same { since } else { new.start_time };
    }
    let mut recorded = status.clone();
    recorded.operation = Some(new);
    match &plan.step {
        Step::Bootstrap { cluster_id, .. } => recorded.cluster_id = Some(cluster_id.clone()),
        Step::StartDecommission { node_id, .. } => {
            let mut decommissions = plan.decommissions.iter();
            if let Some(decommission) = decommissions.find(|it| it.node_id == Some(*node_id)) {
                record_cause(&mut recorded.node_rows, decommission);
                // The API server refuses a longer list.
                truncate_rows(&mut recorded.node_rows, NODE_ROWS_MAX);
            }
        }
        _ => {}
    }
    (recorded != *status).then_some(recorded)
}

/// Records the cause of a decommission in the node's row.
///
/// Later reconciles need the cause: they cancel a decommission that the spec stops asking for, but
/// not that of a lost node or one started directly in the database. `status.operation` cannot hold
/// the cause, because a repair may overwrite it.
fn record_cause(rows: &mut Vec<NodeRow>, decommission: &PlannedDecommission) {
    let noted = DecommissionStatus::from(decommission);
    if let Some(row) = rows.iter_mut().find(|row| row.node_id == decommission.node_id) {
        row.decommission = Some(noted);
        return;
    }
    let mut name = decommission.slot.stateful_set();
    if !decommission.holds_slot || rows.iter().any(|row| row.name == name) {
        name = format!("{name}.n{}", decommission.node_id.unwrap_or_default());
    }
    rows.push(NodeRow {
        name,
        pod: decommission.slot.pod(),
        pool: decommission.slot.pool.clone(),
        node_id: decommission.node_id,
        decommission: Some(noted),
        ..NodeRow::default()
    });
}

impl StatusInputs<'_> {
    /// Returns the operation to report. The recorded one stays until it is complete. After that, a
    /// decommission that a repair had displaced is recorded again.
    pub(super) fn operation(&self, now: &Time) -> Option<Operation> {
        let recorded =
            self.before.operation.clone().filter(|operation| !self.is_complete(operation));
        let resumed = || {
            let decommission =
                self.plan.decommissions.iter().find(|it| it.is_wanted() && it.is_moving())?;
            Some(Operation {
                type_: OperationType::Decommission,
                slot: decommission.slot.stateful_set(),
                store_uuid: None,
                pod_uid: None,
                node_id: Some(decommission.node_id?),
                start_time: now.clone(),
            })
        };
        recorded.or_else(resumed)
    }

    fn is_complete(&self, operation: &Operation) -> bool {
        let same_slot = |slot: &SlotName| slot.stateful_set() == operation.slot;
        match operation.type_ {
            OperationType::Bootstrap => self.plan.initialized,
            OperationType::ReplacePod => {
                let mut slots = self.observed.slots.iter().filter(|(slot, _)| same_slot(slot));
                let pod = slots.find_map(|(_, view)| view.pod.as_ref());
                pod.is_none_or(|pod| Some(&pod.uid) != operation.pod_uid.as_ref() || pod.ready)
            }
            // The replacement pod has to become ready first, or turn out to be slow.
            OperationType::RestartPod => {
                let mut slots = self.observed.slots.iter().filter(|(slot, _)| same_slot(slot));
                let pod = slots.find_map(|(_, view)| view.pod.as_ref());
                let chosen = matches!(self.step(), Step::RestartPod { slot, .. }
                    if same_slot(slot));
                let is_slow = self.observed.slow_pods.iter().any(same_slot);
                !chosen && (is_slow || pod.is_some_and(|pod| pod.ready && !pod.terminating))
            }
            OperationType::Decommission => {
                let starts = matches!(self.step(), Step::StartDecommission { slot, .. }
                    if same_slot(slot));
                let mut decommissions = self.plan.decommissions.iter();
                !starts
                    && !decommissions.any(|it| it.node_id == operation.node_id && it.is_moving())
            }
            OperationType::Drain => {
                !matches!(self.step(), Step::Drain { slot, .. } if same_slot(slot))
            }
            OperationType::Undrain => {
                !matches!(self.step(), Step::Undrain { slot, .. } if same_slot(slot))
            }
            OperationType::Recommission => {
                !matches!(self.step(), Step::Recommission { slot, .. } if same_slot(slot))
            }
            OperationType::RemoveSlot => {
                !matches!(self.step(), Step::RemoveSlot { slot, .. } | Step::RemoveForeignSlot { slot, .. } if same_slot(slot))
            }
            OperationType::DeleteVolume => {
                !matches!(self.step(), Step::DeleteVolume { slot, .. } if same_slot(slot))
            }
            OperationType::ReplaceClaim => {
                !matches!(self.step(), Step::ReplaceClaim { slot, .. } if same_slot(slot))
            }
        }
    }
}
