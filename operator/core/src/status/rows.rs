//! Builds `status.nodeRows`.

use crdb_api::names::SlotName;
use crdb_api::v1alpha1::{DecommissionStatus, Membership, NodeRow, OperationType, VolumeStatus};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;

use super::faults::FAULTS_MAX;
use super::inputs::StatusInputs;
use crate::observed::MemberView;
use crate::plan::{DecommissionCause, PlannedDecommission};

/// The maximum number of node rows, which limits the size of the object.
pub(super) const NODE_ROWS_MAX: usize = 100;
/// The granularity to which used bytes are rounded up.
const USED_BYTES_STEP: u64 = 64 << 20;

/// Copies each node's decommission status from the previous rows.
pub(super) fn keep_decommissions(rows: &mut [NodeRow], before: &[NodeRow]) {
    for row in rows.iter_mut().filter(|row| row.node_id.is_some()) {
        let known = before.iter().find(|old| old.node_id == row.node_id);
        row.decommission = known.and_then(|old| old.decommission.clone());
    }
}

/// Truncates the list to `max` rows. Decommissioned nodes are dropped first, then ordinary rows
/// from the end. Rows of running decommissions are dropped last, because the planner reads them.
pub(super) fn truncate_rows(rows: &mut Vec<NodeRow>, max: usize) {
    let mut surplus = rows.len().saturating_sub(max);
    rows.retain(|row| {
        let left = row.membership == Some(Membership::Decommissioned) && row.decommission.is_none();
        let goes = left && surplus > 0;
        surplus -= usize::from(goes);
        !goes
    });
    while rows.len() > max
        && let Some(at) = rows.iter().rposition(|row| row.decommission.is_none())
    {
        rows.remove(at);
    }
    rows.truncate(max);
}

impl StatusInputs<'_> {
    /// Returns a row for each slot, then one for each other node that the database knows.
    pub(super) fn rows(&self) -> Vec<NodeRow> {
        let slots =
            self.plan.slots.iter().map(|planned| &planned.slot).chain(&self.plan.decommissioned);
        let mut rows: Vec<NodeRow> = slots.map(|slot| self.row(slot)).collect();
        let Some(view) = self.observed.view() else {
            // Keep the previous rows of nodes that have no slot.
            let former = self.before.node_rows.iter();
            let former = former.filter(|old| !rows.iter().any(|row| row.name == old.name));
            let former: Vec<NodeRow> = former.cloned().collect();
            rows.extend(former);
            return rows;
        };
        for node in &view.nodes {
            if rows.iter().any(|row| row.node_id == Some(node.node_id)) {
                continue;
            }
            let Some(slot) = SlotName::from_address(&self.desired.name, &node.address) else {
                continue;
            };
            let mut row = self.location_row(&slot);
            if rows.iter().any(|other| other.name == row.name) {
                row.name = format!("{slot}.n{}", node.node_id);
            }
            self.fill_from_member(&mut row, node);
            rows.push(row);
        }
        rows
    }

    /// Keeps the previous lease counts if the new ones exceed the number of ranges. Nodes report at
    /// different times, so a lease that moved in between is counted twice.
    pub(super) fn discard_double_counted_leases(&self, rows: &mut [NodeRow]) {
        let Some(total) = self.ranges().map(|ranges| ranges.total) else { return };
        if rows.iter().map(|row| row.leases).sum::<u64>() <= total {
            return;
        }
        let mut left = total;
        for row in rows {
            let before = self.before.node_rows.iter().find(|old| old.node_id == row.node_id);
            let before = before.map_or(0, |old| old.leases);
            row.leases = if row.leases == 0 { 0 } else { before.min(left) };
            left -= row.leases;
        }
    }

    /// Returns a row with only the slot's name and location.
    fn location_row(&self, slot: &SlotName) -> NodeRow {
        let pool = self.desired.pool(&slot.pool);
        NodeRow {
            name: slot.stateful_set(),
            pod: slot.pod(),
            pool: slot.pool.clone(),
            region: pool.and_then(|pool| pool.region.clone()),
            zone: pool.and_then(|pool| pool.zone.clone()),
            ..NodeRow::default()
        }
    }

    fn row(&self, slot: &SlotName) -> NodeRow {
        let mut row = self.location_row(slot);
        let known = self.before.node_rows.iter().find(|row| row.name == slot.stateful_set());
        if let (None, Some(known)) = (self.observed.view(), known) {
            // Keep the node's identity while the database is unreachable.
            row.node_id = known.node_id;
            row.store_uuid.clone_from(&known.store_uuid);
            row.membership = known.membership;
            row.decommission.clone_from(&known.decommission);
        }
        let pod = self.pod(slot);
        row.k8s_node = pod.and_then(|pod| pod.machine.clone());
        row.placement = self.placement(slot);
        row.volume = self.observed.volumes.get(slot).and_then(|claim| {
            Some(VolumeStatus {
                capacity_bytes: claim.capacity?,
                storage_class_name: claim.class.clone(),
            })
        });
        row.ready = pod.is_some_and(|pod| pod.ready);
        if let Some(node) = self.member(slot) {
            self.fill_from_member(&mut row, node);
        }
        if let Some(decommission) = self.plan.decommissions.iter().find(|it| {
            it.holds_slot && it.slot == *slot && (it.node_id.is_some() || row.node_id.is_none())
        }) {
            row.decommission = Some(self.progress_of(decommission));
        }
        row
    }

    /// Fills in the fields that come from the database.
    fn fill_from_member(&self, row: &mut NodeRow, node: &MemberView) {
        row.node_id = Some(node.node_id);
        row.version = Some(node.version.clone()).filter(|text| !text.is_empty());
        row.liveness = node.liveness;
        row.membership = Some(node.membership);
        row.draining = node.draining;
        row.slowness.clone_from(&node.faults.slowness);
        row.link_faults =
            node.faults.links.iter().take(FAULTS_MAX).map(|it| it.message.clone()).collect();
        // The flag stays set from the record of a drain until the drain ends, so that the operator
        // undrains only the nodes that it drained.
        let operation = self.before.operation.as_ref();
        let ordered = operation.is_some_and(|operation| {
            operation.type_ == OperationType::Drain && operation.node_id == row.node_id
        });
        let before = self.before.node_rows.iter();
        let known = before.into_iter().any(|old| old.node_id == row.node_id && old.maintenance);
        row.maintenance =
            ordered || self.plan.drained.contains(&node.node_id) || (known && node.draining);
        row.store_uuid = Some(node.store_uuid.clone());
        row.ranges = node.replicas;
        row.leases = node.leases;
        row.used_bytes = node.used_bytes.div_ceil(USED_BYTES_STEP).saturating_mul(USED_BYTES_STEP);
        row.removal = self.observed.preflights.get(&node.node_id).map(|found| found.status.clone());
        let decommission =
            self.plan.decommissions.iter().find(|it| it.node_id == Some(node.node_id));
        row.decommission = decommission.map(|decommission| self.progress_of(decommission));
    }

    fn progress_of(&self, decommission: &PlannedDecommission) -> DecommissionStatus {
        let progress = decommission.node_id.and_then(|id| self.observed.progress.get(&id));
        let progress = progress.cloned().unwrap_or_default();
        let since = progress.stalled_since.and_then(|at| Timestamp::from_second(at).ok());
        DecommissionStatus {
            start_replicas: progress.start_replicas,
            remaining_replicas: progress.replicas,
            start_bytes: progress.start_bytes,
            remaining_bytes: progress.bytes,
            bytes_per_second: progress.bytes_per_second,
            eta_seconds: progress.eta_seconds,
            stalled_since: since.map(Time),
            blockers: progress.blockers,
            ..DecommissionStatus::from(decommission)
        }
    }
}

/// The status of a decommission, without progress counters.
impl From<&PlannedDecommission> for DecommissionStatus {
    fn from(decommission: &PlannedDecommission) -> DecommissionStatus {
        DecommissionStatus {
            state: decommission.state,
            message: decommission.message.clone(),
            declared: decommission.is_declared(),
            lost: decommission.cause == DecommissionCause::Lost,
            start_replicas: 0,
            remaining_replicas: 0,
            start_bytes: 0,
            remaining_bytes: 0,
            bytes_per_second: 0,
            eta_seconds: 0,
            stalled_since: None,
            blockers: Vec::new(),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn truncation_keeps_decommissioning_nodes_longest() {
        let row = |name: &str| NodeRow { name: name.to_owned(), ..NodeRow::default() };
        let moving = serde_json::from_value(json!({"state": "MovingReplicas"})).unwrap();
        let rows = [
            NodeRow { membership: Some(Membership::Decommissioned), ..row("a") },
            row("b"),
            row("c"),
            NodeRow { decommission: Some(moving), ..row("d") },
        ];
        let left = |max| {
            let mut rows = rows.to_vec();
            truncate_rows(&mut rows, max);
            rows.iter().map(|row| row.name.as_str()).collect::<String>()
        };
        assert_eq!([left(4), left(3), left(2), left(1)], ["abcd", "bcd", "bd", "d"]);
    }
}
