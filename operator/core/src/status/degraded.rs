//! The Degraded condition, which names the node, pod or object at fault.

use crdb_api::conditions::{self, State};
use crdb_api::names::SlotName;
use crdb_api::v1alpha1::{Liveness, Membership, NodeRow, OperationType, UpgradePhase};

use super::inputs::{ConditionUpdate, StatusInputs};
use super::{faults, placement};
use crate::observed::{MemberView, NodeResponse, PodFailureKind, PodView};
use crate::plan::HaltReason;
use crate::reason::Reason;

impl StatusInputs<'_> {
    /// Computes the condition. `tls` is the problem with the certificates, if there is one.
    pub(super) fn degraded(
        &self,
        rows: &[NodeRow],
        tls: Option<(Reason, String)>,
    ) -> ConditionUpdate {
        let update = |reason, text: String| (conditions::DEGRADED, State::True, reason, text);
        if let Some(halt) = &self.plan.halt
            && halt.reason != HaltReason::SpecInvalid
        {
            return update(halt.reason.into(), halt.message.clone());
        }
        let applied = &self.outcome.applied;
        if !applied.conflicts.is_empty() {
            return update(Reason::NameConflict, applied.conflicts.join("; "));
        }
        if self.plan.power.is_off && applied.rejected.is_empty() {
            return (conditions::DEGRADED, State::False, Reason::AsExpected, String::new());
        }
        if let Some(text) = self.all_stores_lost() {
            return update(Reason::NodeLost, text);
        }
        let lost = self.lost_nodes();
        if !lost.is_empty() {
            return update(Reason::NodeLost, lost.join("; "));
        }
        // Without certificates pods do not start, and nodes do not reach each other.
        if let Some((reason, text)) = tls {
            return update(reason, text);
        }
        if !applied.slot_conflicts.is_empty() {
            return update(Reason::NameConflict, applied.slot_conflicts.join("; "));
        }
        if !applied.rejected.is_empty() {
            return update(Reason::ReconcileError, applied.rejected.join("; "));
        }
        for planned in &self.plan.slots {
            if let Some((reason, text)) = self.slot_failure(&planned.slot) {
                return update(reason, text);
            }
        }
        let mut down: Vec<String> = self.down_members().map(|node| self.name_of(node)).collect();
        down.extend(self.down_remote_members());
        if !down.is_empty() {
            return update(Reason::NodeDown, format!("not alive: {}", down.join(", ")));
        }
        if let Some(text) = self.damaged_stores() {
            return update(Reason::StoreDamaged, text);
        }
        if let Some(text) = placement::mismatches(rows) {
            return update(Reason::ZoneMismatch, text);
        }
        if let Some(text) = &self.outcome.step_error {
            return update(Reason::ReconcileError, text.clone());
        }
        if let Some(upgrade) = &self.plan.upgrade.status
            && let Some(why) = &upgrade.failure
        {
            let is_refused = upgrade.phase == UpgradePhase::Refused;
            let reason = if is_refused { Reason::UpgradeRefused } else { Reason::UpgradeFailed };
            return update(reason, format!("{why}; {}", upgrade.message));
        }
        if let Some((reason @ (Reason::ResizeFailed | Reason::ResizeRefused), text)) =
            self.volume_change()
        {
            return update(reason, text);
        }
        if let Some((slot, (foreign, _))) = self.observed.foreign.first_key_value() {
            let (claim, id) = (slot.volume_claim(), &foreign.cluster_id);
            let text = format!(
                "{claim} holds data of cluster {id}, so no node runs on it. If you do not need \
                 that data, label the claim crdb.dev/release=true and delete it; to keep it, \
                 remove its label crdb.dev/cluster"
            );
            return update(Reason::StaleVolume, text);
        }
        if let Some((reason, text)) = faults::degraded(rows).or_else(|| self.residency_violation())
        {
            return update(reason, text);
        }
        let remark = placement::unverified(rows).unwrap_or_default();
        (conditions::DEGRADED, State::False, Reason::AsExpected, remark)
    }

    /// Describes the replicas that are outside their constraints and have no node to move to.
    fn residency_violation(&self) -> Option<(Reason, String)> {
        let reason = Reason::ResidencyViolated;
        let view =
            self.outcome.zone_configs.read_back.as_ref().or(self.observed.zone_configs.as_ref());
        let Some(view) = view.filter(|it| it.stored.is_empty() || !it.conformance.is_empty())
        else {
            // A report that cannot be read does not end the violation.
            let before = conditions::find(&self.before.conditions, conditions::DEGRADED)?;
            return (before.reason == reason.as_str()).then(|| (reason, before.message.clone()));
        };
        let stuck = view.conformance.iter().filter(|(_, it)| {
            it.ranges_to_go == 0 && !it.unsatisfiable.is_empty() && !it.violations.is_empty()
        });
        let mut zones = stuck.filter_map(|(target, it)| Some((target, it.outside.as_ref()?)));
        let ((target, outside), others) = (zones.next()?, zones.count());
        let others = if others > 0 { format!(" (other zones: {others})") } else { String::new() };
        let remedy = "add a node that meets the constraints, or change them";
        Some((reason, format!("{target} is {outside}{others}; {remedy}")))
    }

    /// Describes the loss of all stores: the cluster was initialized, yet every node waits for
    /// `Init`.
    pub(super) fn all_stores_lost(&self) -> Option<String> {
        let empty = self.plan.slots.iter().all(|planned| {
            let response = self.observed.responses.get(&planned.slot);
            matches!(response, Some(NodeResponse::Uninitialized { .. }))
        });
        let id = self.plan.cluster_id.as_deref().unwrap_or("unknown");
        (self.plan.initialized
            && empty
            && !self.plan.slots.is_empty()
            && self.plan.sites.remote_members == 0)
            .then(|| {
                format!(
                    "no node has a store of cluster {id}, which was initialized: the data is \
                 missing, and the operator will not initialize a new cluster. Restore the \
                 volumes, or delete this object and its volumes and declare the cluster again"
                )
            })
    }

    /// Describes each lost node, with the reason and the action that follows.
    pub(super) fn lost_nodes(&self) -> Vec<String> {
        let lost = self.down_members().filter_map(|node| {
            let loss = self.plan.losses.iter().find(|loss| loss.node_id == node.node_id)?;
            Some(format!("{}: {}", self.name_of(node), loss.message))
        });
        lost.collect()
    }

    /// Describes the members that have a damaged file. They stop once a compaction reads it.
    fn damaged_stores(&self) -> Option<String> {
        let nodes = self.observed.view()?.nodes.iter();
        let damaged = nodes.filter(|it| it.damaged && it.membership != Membership::Decommissioned);
        let names: Vec<String> = damaged.map(|node| self.name_of(node)).collect();
        let advice = "check the disk, and replace each such node with kubectl crdb replace";
        (!names.is_empty()).then(|| format!("a file is damaged on {}: {advice}", names.join(", ")))
    }

    /// Returns the members that are not live, except one that the operator is restarting.
    fn down_members(&self) -> impl Iterator<Item = &MemberView> {
        let nodes = self.observed.view().map_or(&[][..], |view| &view.nodes);
        let restarts = self.before.operation.as_ref().filter(|operation| {
            matches!(operation.type_, OperationType::RestartPod | OperationType::ReplacePod)
        });
        nodes.iter().filter(move |node| {
            let slot = SlotName::from_address(&self.desired.name, &node.address);
            let restarts = restarts.is_some_and(|operation| {
                slot.is_some_and(|slot| slot.stateful_set() == operation.slot)
            });
            node.membership != Membership::Decommissioned
                && node.liveness != Liveness::Live
                && !restarts
        })
    }

    fn name_of(&self, node: &MemberView) -> String {
        let slot = SlotName::from_address(&self.desired.name, &node.address);
        let place = slot.map_or_else(|| node.address.clone(), |slot| slot.to_string());
        format!("n{} ({place})", node.node_id)
    }

    /// Returns the reason and message for a slot whose pod cannot be created or does not run.
    fn slot_failure(&self, slot: &SlotName) -> Option<(Reason, String)> {
        let view = self.observed.slots.get(slot)?;
        if let Some(error) = &view.creation_error {
            return Some((
                Reason::PodCreationFailed,
                format!("{} is refused: {error}", slot.pod()),
            ));
        }
        let claim = self.observed.volumes.get(slot);
        if let Some(error) = claim.and_then(|claim| claim.provisioning_error.as_ref()) {
            let text = format!("{} gets no volume: {error}", slot.volume_claim());
            return Some((Reason::VolumePending, text));
        }
        self.failure(slot, view.pod.as_ref()?)
    }

    /// Returns the reason and message for a failing pod. For an unschedulable pod, the message
    /// lists the spec's placement requirements.
    fn failure(&self, slot: &SlotName, pod: &PodView) -> Option<(Reason, String)> {
        let failure = pod.failure.as_ref()?;
        let (name, message) = (slot.pod(), &failure.message);
        if failure.kind != PodFailureKind::Unschedulable {
            return Some((failure.kind.reason(), format!("{name}: {message}")));
        }
        let claim = self.observed.volumes.get(slot).filter(|claim| !claim.bound);
        let class = claim.map(|claim| match &claim.class {
            Some(class) => format!("storage class {class}"),
            None => "the default storage class, if there is one".to_owned(),
        });
        // The scheduler mentions the claim if its storage class provisions no volume.
        if let Some(class) = &class
            && message.contains("PersistentVolumeClaim")
        {
            let claim = slot.volume_claim();
            let text = format!("{name}: {claim} gets no volume of {class}: {message}");
            return Some((Reason::VolumePending, text));
        }
        let mut requirements = Vec::new();
        if let Some(pool) = self.desired.pool(&slot.pool) {
            match (&pool.zone, &pool.region) {
                (Some(zone), _) => requirements.push(format!("in zone {zone}")),
                (None, Some(region)) => requirements.push(format!("in region {region}")),
                (None, None) => {}
            }
            let labels = pool.node_selector.iter();
            requirements.extend(labels.map(|(key, value)| format!("with label {key}={value}")));
        }
        requirements.extend(class.map(|class| format!("with a volume of {class}")));
        let requirements = match requirements.as_slice() {
            [] => String::new(),
            requirements => format!(" (it must run {})", requirements.join(", ")),
        };
        Some((
            Reason::PodUnschedulable,
            format!("{name} cannot be scheduled{requirements}: {message}"),
        ))
    }
}
