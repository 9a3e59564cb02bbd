//! The Progressing and Decommissioning conditions, which say what the operator is doing.

use crdb_api::conditions::{self, State};
use crdb_api::names::SlotName;
use crdb_api::v1alpha1::{
    Liveness, OperationType, PeerSecurity, PodUpdatePolicy, PowerState, Reconcile, UpgradePhase,
};

use super::inputs::{ConditionUpdate, StatusInputs};
use crate::observed::NodeResponse;
use crate::plan::Step;
use crate::reason::Reason;

impl StatusInputs<'_> {
    pub(super) fn progressing(&self, ready: u32, wanted: u32) -> ConditionUpdate {
        let update = |state, reason, text: String| (conditions::PROGRESSING, state, reason, text);
        // The condition has room for one reason, so those that block all progress come first.
        if let Some(halt) = &self.plan.halt {
            return update(State::False, halt.reason.into(), halt.message.clone());
        }
        if !self.outcome.applied.conflicts.is_empty() {
            return update(
                State::False,
                Reason::NameConflict,
                self.outcome.applied.conflicts.join("; "),
            );
        }
        if self.desired.spec.reconcile == Reconcile::Paused {
            return update(State::False, Reason::Idle, "spec.reconcile is Paused".to_owned());
        }
        if let Some((state, reason, text)) = self.power_change() {
            return update(state, reason, text.to_owned());
        }
        if let Step::ReplacePod { slot, .. } = self.step() {
            return update(State::True, Reason::Repairing, format!("replacing the pod of {slot}"));
        }
        if !self.plan.initialized {
            let waiting = self.plan.waiting.clone();
            let text = waiting.unwrap_or_else(|| "initializing the first node".to_owned());
            return update(State::True, Reason::Initializing, text);
        }
        if let Some(text) = self.all_stores_lost() {
            return update(State::False, Reason::NodeLost, text);
        }
        if let Some(decommission) = self.plan.decommissions.iter().find(|it| it.is_in_progress()) {
            let text = format!("{}: {}", decommission.name(), decommission.message);
            return update(State::True, Reason::Decommissioning, text);
        }
        if let Some(text) = self.joining() {
            return update(State::True, Reason::ScalingUp, text);
        }
        let restarting = self.plan.restarting.clone().map(|text| (Reason::Restarting, text));
        if let Some((reason, text)) = self.upgrading().or(restarting) {
            let text = match &self.outcome.refused_eviction {
                Some(why) => format!("{text}, but a disruption budget refuses the eviction: {why}"),
                None => text,
            };
            return update(State::True, reason, text);
        }
        if let Some((reason @ Reason::Resizing, text)) = self.volume_change() {
            return update(State::True, reason, text);
        }
        if let Some(blocker) = &self.plan.migration_blocker {
            return update(
                State::False,
                Reason::Migrating,
                format!("TLS is not on yet: {blocker}"),
            );
        }
        if self.plan.security.peers == PeerSecurity::Mixed {
            let text = "waiting until every node runs with certificates".to_owned();
            return update(State::True, Reason::Migrating, text);
        }
        if let Some(id) = self.plan.refused_drain {
            let text = format!(
                "n{id} is not drained, because it is the last node that serves clients: undrain \
                 another node first"
            );
            return update(State::False, Reason::DrainRefused, text);
        }
        self.idle(ready, wanted)
    }

    /// Describes a stop or a start, or the reason why a site does not stop.
    fn power_change(&self) -> Option<(State, Reason, &str)> {
        if let Some((reason, text)) = &self.plan.sites.stop_blocker {
            return Some((State::from(*reason == Reason::StopPending), *reason, text));
        }
        self.plan.power.is_off.then(|| match self.plan.power.status.as_ref().map(|it| it.state) {
            Some(PowerState::Draining) => (State::True, Reason::Stopping, "ending all sessions"),
            Some(PowerState::Stopping) => (State::True, Reason::Stopping, "stopping all pods"),
            Some(PowerState::Stopped) => (State::False, Reason::Stopped, "spec.power is Stopped"),
            Some(PowerState::Running) | None => {
                (State::True, Reason::Restarting, "starting all pods")
            }
        })
    }

    /// Describes the slots whose nodes have not joined, by the state of the first.
    fn joining(&self) -> Option<String> {
        let slots = self.plan.slots.iter().map(|planned| &planned.slot);
        let missing: Vec<&SlotName> = slots.filter(|slot| self.member(slot).is_none()).collect();
        let (slot, all) = (*missing.first()?, self.plan.slots.len());
        let state = match self.observed.responses.get(slot) {
            None => "does not run yet",
            Some(NodeResponse::Unreachable(_)) => "does not respond",
            Some(NodeResponse::Uninitialized { .. }) => "runs and has not joined: see its log",
            Some(NodeResponse::Member { .. }) => "is not known to the other nodes yet",
        };
        Some(format!("{} of {all} nodes have joined; {slot} {state}", all - missing.len()))
    }

    /// Describes an upgrade that advances by itself.
    fn upgrading(&self) -> Option<(Reason, String)> {
        use UpgradePhase::{AwaitingFinalize, Refused, RolledBack, RollingBack};
        let upgrade = self.plan.upgrade.status.as_ref()?;
        let reason = match upgrade.phase {
            AwaitingFinalize | Refused | RolledBack => return None,
            RollingBack => Reason::RollingBack,
            _ => Reason::Upgrading,
        };
        let pods = self.plan.slots.iter().filter_map(|planned| self.pod(&planned.slot));
        let (ready, unready): (Vec<_>, Vec<_>) = pods
            .filter(|pod| self.plan.upgrade.runs(&pod.release, &upgrade.to))
            .partition(|pod| pod.ready);
        let others = match unready.len() {
            0 => String::new(),
            count => format!(", not counting {count} upgraded but not ready"),
        };
        let (done, all, version) = (ready.len(), upgrade.total_nodes, &upgrade.to.version);
        Some((reason, format!("{done} of {all} nodes run {version}{others}; {}", upgrade.message)))
    }

    /// Computes the Progressing condition when the operator has no step under way.
    fn idle(&self, ready: u32, wanted: u32) -> ConditionUpdate {
        let update = |state, reason, text: String| (conditions::PROGRESSING, state, reason, text);
        if let Some(text) = &self.plan.pending_drain {
            return update(State::True, Reason::DrainPending, text.clone());
        }
        if let Some(upgrade) = &self.plan.upgrade.status
            && self.plan.upgrade.is_finalization_gated
        {
            return update(State::False, Reason::AwaitingFinalize, upgrade.message.clone());
        }
        let outdated: Vec<String> = self.outdated_pods();
        let policy = &self.desired.spec.upgrade;
        if !outdated.is_empty()
            && policy.pod_update_policy == Some(PodUpdatePolicy::Rolling)
            && policy.maintenance_window.is_some()
        {
            let text = format!("{} wait for spec.upgrade.maintenanceWindow", outdated.join(", "));
            return update(State::False, Reason::Idle, text);
        }
        if !outdated.is_empty() {
            return update(
                State::False,
                Reason::Idle,
                format!(
                    "{} run with an outdated pod template until their pods are replaced: change \
                     spec.upgrade.restartRequest for a rolling restart",
                    outdated.join(", ")
                ),
            );
        }
        if !self.plan.drained.is_empty() {
            let nodes: Vec<String> = self.plan.drained.iter().map(|id| format!("n{id}")).collect();
            let text = format!("drained for maintenance: {}", nodes.join(", "));
            return update(State::False, Reason::Idle, text);
        }
        if ready < wanted {
            let text = format!("{ready} of {wanted} nodes are ready");
            return match self.is_restarting() {
                true => update(State::True, Reason::Restarting, text),
                false => update(State::False, Reason::Idle, format!("{text}: see Degraded")),
            };
        }
        if !self.plan.decommissions.is_empty() {
            let text = "a decommission is not progressing: see the condition Decommissioning";
            return update(State::False, Reason::Idle, text.to_owned());
        }
        if let Some(upgrade) = &self.plan.upgrade.status {
            let awaits = upgrade.phase == UpgradePhase::AwaitingFinalize;
            let reason = if awaits { Reason::AwaitingFinalize } else { Reason::Idle };
            return update(State::False, reason, upgrade.message.clone());
        }
        if let Some((_, text)) = self.volume_change() {
            return update(State::False, Reason::Idle, text);
        }
        update(State::False, Reason::Idle, "everything is as declared".to_owned())
    }

    /// Whether the nodes that are not ready are on their way back, as opposed to having failed.
    fn is_restarting(&self) -> bool {
        // A node that restarts has a new pod, or responds. One on a dead machine does neither.
        let has_failed = |slot: &SlotName| {
            let response = self.observed.responses.get(slot);
            let is_down = self.member(slot).is_some_and(|it| it.liveness != Liveness::Live);
            let view = self.observed.slots.get(slot);
            view.is_some_and(|view| view.creation_error.is_some())
                || self.pod(slot).is_some_and(|pod| pod.failure.is_some())
                || self.observed.slowness(slot).is_some()
                || (is_down && matches!(response, Some(NodeResponse::Unreachable(_))))
        };
        let failed = self.plan.slots.iter().any(|planned| has_failed(&planned.slot));
        let is_ours = self.before.operation.as_ref().is_some_and(|operation| {
            matches!(operation.type_, OperationType::RestartPod | OperationType::ReplacePod)
        });
        self.lost_nodes().is_empty() && (is_ours || !failed)
    }

    /// Computes the Decommissioning condition. A blocked decommission takes precedence over a
    /// running one.
    pub(super) fn decommissioning(&self) -> ConditionUpdate {
        let type_ = conditions::DECOMMISSIONING;
        let decommissions = &self.plan.decommissions;
        let Some(first) = decommissions.iter().map(|it| it.state).min() else {
            return match self.plan.ignored.as_slice() {
                [] => (type_, State::False, Reason::None, "no decommission is pending".to_owned()),
                ignored => {
                    let text = format!(
                        "entries of spec.decommission have no effect: {}",
                        ignored.join("; ")
                    );
                    (type_, State::False, Reason::StaleIntent, text)
                }
            };
        };
        let parts = decommissions.iter().map(|it| format!("{}: {}", it.name(), it.message));
        let ignored = self.plan.ignored.iter().map(|text| format!("ignored: {text}"));
        let text = parts.chain(ignored).collect::<Vec<_>>().join("; ");
        (type_, State::True, first.into(), text)
    }

    fn outdated_pods(&self) -> Vec<String> {
        let slots = self.plan.slots.iter().filter(|planned| {
            self.pod(&planned.slot).is_some_and(|pod| pod.revision != planned.revision)
        });
        slots.map(|planned| planned.slot.to_string()).collect()
    }
}
