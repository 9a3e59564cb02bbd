//! Determines the state of each decommission and chooses the next step.
//!
//! ```text
//! Active --StartDecommission--> Decommissioning --(no replicas) Finalize--> Decommissioned
//!    ^                                |                                           |
//!    +--------- Recommission ---------+         RemoveSlot, then DeleteVolume if the policy says so
//! ```
//!
//! If the database refuses a decommission, nothing changes and its reason is reported.
//!
//! Invariants:
//! 1. At most `maxParallel` nodes move replicas at a time, all in one zone. A node that is blocked,
//!    stalled or awaiting finalization does not hold up the others.
//! 2. A slot is removed only after its volume is marked as decommissioned, so that no later
//!    reconcile mistakes the volume for a member's.
//! 3. A volume is deleted only if the policy said Delete when its node was decommissioned and still
//!    does.
//! 4. If the spec removes several live nodes, none starts unless all of them can leave.

use std::collections::BTreeSet;

use crdb_api::names::SlotName;
use crdb_api::v1alpha1::{
    CrdbClusterStatus, DecommissionState as State, DepartureSource, Finalization, Liveness,
    Membership, OperationType, Profile, RemovalStatus, RemovalVerdict, VolumePolicy,
};

use super::gate;
use crate::observed::{MemberView, NodeResponse, Observed};
use crate::plan::{DecommissionCause, Plan, PlannedDecommission, Step};
use crate::validate::Desired;

/// Sets the state of every decommission, and chooses a step if the plan has none yet.
pub(super) fn plan_decommissions(
    desired: &Desired,
    status: &CrdbClusterStatus,
    observed: &Observed,
    plan: &mut Plan,
) {
    let mut decommissions = std::mem::take(&mut plan.decommissions);
    let leaving =
        decommissions.iter().filter(|it| it.holds_slot).map(|it| it.slot.clone()).collect();
    let mut moving: Vec<PlannedDecommission> =
        decommissions.iter().filter(|it| is_moving_replicas(observed, it)).cloned().collect();
    let mut steps = Vec::new();
    for slot in &plan.decommissioned {
        steps.extend(remove_decommissioned_slot(observed, slot));
    }
    for decommission in &mut decommissions {
        let busy =
            blocking_decommission(desired, &moving, decommission).map(PlannedDecommission::name);
        let busy = busy.or_else(|| plan.decommissioned.first().map(ToString::to_string));
        let planner = DecommissionPlanner {
            status,
            observed,
            plan,
            leaving: &leaving,
            strict: desired.spec.profile == Profile::Production,
            busy: busy.as_deref(),
        };
        let (state, mut message, mut step) = planner.next_action(decommission);
        // The removal of a node that is down, or has a bad disk, is a repair.
        if let Some(Step::StartDecommission { node_id, .. }) = step
            && node(observed, node_id)
                .is_some_and(|it| it.liveness == Liveness::Live && !it.damaged && !it.faults.stalls)
            && let Some(until) = plan.sites.request_lease(format!("decommission n{node_id}"))
        {
            (message, step) = (format!("waiting until {until}"), None);
        }
        (decommission.state, decommission.message) = (state, message);
        if matches!(step, Some(Step::StartDecommission { .. })) {
            moving.push(decommission.clone());
        }
        steps.extend(step);
    }
    plan.decommissions = decommissions;
    for slot in plan.decommissioned.clone() {
        let node_id = observed.member(&slot).map(|node| node.node_id);
        plan.decommissions.push(PlannedDecommission {
            slot,
            holds_slot: true,
            node_id,
            cause: DecommissionCause::Surplus,
            kept: None,
            state: State::RemovingSlot,
            message: "decommissioned; deleting its StatefulSet".to_owned(),
        });
    }
    steps.extend(volume_deletion_step(desired, observed, plan));
    if plan.step == Step::None {
        // Cancelling a decommission takes priority over advancing one.
        let first = steps.iter().position(|step| matches!(step, Step::Recommission { .. }));
        plan.step = steps.into_iter().nth(first.unwrap_or(0)).unwrap_or_default();
    }
}

/// Returns the running decommission that `next` has to wait for, if any.
fn blocking_decommission<'a>(
    desired: &Desired,
    moving: &'a [PlannedDecommission],
    next: &PlannedDecommission,
) -> Option<&'a PlannedDecommission> {
    let limit = desired.spec.decommission_policy.max_parallel;
    if u32::try_from(moving.len()).unwrap_or(u32::MAX) >= limit {
        return moving.first();
    }
    let zone =
        |it: &PlannedDecommission| desired.pool(&it.slot.pool).and_then(|pool| pool.zone.as_ref());
    moving.iter().find(|other| {
        other.slot.pool != next.slot.pool && (zone(next).is_none() || zone(other) != zone(next))
    })
}

/// Whether the node's replicas are moving or about to move.
fn is_moving_replicas(observed: &Observed, decommission: &PlannedDecommission) -> bool {
    let member = decommission.node_id.and_then(|id| node(observed, id));
    if member.is_none_or(|member| member.membership != Membership::Decommissioning) {
        return false;
    }
    let progress = decommission.node_id.and_then(|id| observed.progress.get(&id));
    progress.is_none_or(|progress| {
        let waits = is_manual(decommission)
            || decommission.cause == DecommissionCause::Database
            || awaited_link(observed, decommission).is_some();
        progress.stalled_since.is_none() && (progress.replicas > 0 || !waits)
    })
}

/// Returns the repair of a broken link between other nodes, for which a live node may have to stay.
fn awaited_link(observed: &Observed, decommission: &PlannedDecommission) -> Option<String> {
    let is_live = node(observed, decommission.node_id?)?.liveness == Liveness::Live;
    gate::broken_link(observed, Some(&decommission.slot)).filter(|_| is_live)
}

fn is_manual(decommission: &PlannedDecommission) -> bool {
    matches!(&decommission.cause, DecommissionCause::Listed(entry) if entry.finalize == Finalization::Manual)
}

fn node(observed: &Observed, node_id: u32) -> Option<&MemberView> {
    observed.view()?.nodes.iter().find(|node| node.node_id == node_id)
}

/// Returns the step that removes a decommissioned node's slot, once its volume is marked.
fn remove_decommissioned_slot(observed: &Observed, slot: &SlotName) -> Option<Step> {
    let marked = observed.volumes.get(slot).is_none_or(|volume| volume.mark.is_abandoned());
    let view = observed.slots.get(slot).filter(|_| marked)?;
    let member = observed.member(slot)?;
    Some(Step::RemoveSlot {
        slot: slot.clone(),
        uid: view.uid.clone(),
        node_id: Some(member.node_id),
    })
}

/// Returns the step that deletes a decommissioned node's volume, if the policy says so.
fn volume_deletion_step(desired: &Desired, observed: &Observed, plan: &Plan) -> Option<Step> {
    if desired.spec.deletion_policy.when_decommissioned != VolumePolicy::Delete {
        return None;
    }
    let view = observed.view()?;
    observed.volumes.iter().find_map(|(slot, volume)| {
        let mark = &volume.mark;
        let node = view.by_store(mark.store_uuid.as_ref()?)?;
        let left = node.membership == Membership::Decommissioned
            && mark.membership.as_deref() == Some(node.membership.as_str())
            && mark.node_id == Some(node.node_id)
            && mark.cluster_id.is_some()
            && mark.cluster_id == plan.cluster_id;
        let used = observed.slots.contains_key(slot) || observed.terminating_pods.contains(slot);
        let free = mark.disposal && !volume.terminating && !used;
        (left && free).then(|| Step::DeleteVolume {
            slot: slot.clone(),
            uid: volume.uid.clone(),
            node_id: node.node_id,
            store_uuid: node.store_uuid.clone(),
        })
    })
}

/// The inputs for choosing the next step of one decommission.
struct DecommissionPlanner<'a> {
    status: &'a CrdbClusterStatus,
    observed: &'a Observed,
    plan: &'a Plan,
    /// The slots whose nodes are to be decommissioned.
    leaving: &'a BTreeSet<SlotName>,
    /// Whether a decommission that leaves ranges under-replicated is refused.
    strict: bool,
    /// The name of the node whose decommission must finish first.
    busy: Option<&'a str>,
}

type NextAction = (State, String, Option<Step>);

impl DecommissionPlanner<'_> {
    fn next_action(&self, decommission: &PlannedDecommission) -> NextAction {
        let Some(node_id) = decommission.node_id else { return self.remove_unjoined(decommission) };
        let Some(member) = node(self.observed, node_id) else {
            return (State::Preflight, "no database node responds".to_owned(), None);
        };
        let slot = decommission.slot.clone();
        match (&decommission.cause, member.membership) {
            (DecommissionCause::Revoked, _) => {
                let text =
                    "recommissioning, because the spec no longer removes this node".to_owned();
                (State::Preflight, text, Some(Step::Recommission { slot, node_id }))
            }
            (_, Membership::Active) => self.start(decommission, member),
            (_, Membership::Decommissioning) => self.advance(decommission, node_id),
            (_, Membership::Decommissioned) => {
                (State::RemovingSlot, "decommissioned".to_owned(), None)
            }
        }
    }

    /// Handles a slot that became unwanted before its node joined the cluster.
    fn remove_unjoined(&self, decommission: &PlannedDecommission) -> NextAction {
        let wait = |text: &str| (State::Preflight, text.to_owned(), None);
        let bootstraps = self.status.operation.as_ref();
        let bootstraps = bootstraps.is_some_and(|it| it.type_ == OperationType::Bootstrap);
        if !self.plan.initialized && bootstraps {
            return wait("the cluster is being initialized");
        }
        if !self.plan.knows_members(self.observed) {
            return wait("no database node responds");
        }
        let slot = &decommission.slot;
        if matches!(self.observed.responses.get(slot), Some(NodeResponse::Member { .. })) {
            return wait("it has just joined; waiting until the other nodes know it");
        }
        let volume = self.observed.volumes.get(slot);
        let marked = volume.is_none_or(|volume| volume.mark.is_abandoned());
        if !marked && let Some(store) = volume.and_then(|volume| volume.mark.store_uuid.as_ref()) {
            let text = format!(
                "its volume holds store {store}, which the database does not know; nothing is \
                 changed"
            );
            return (State::Blocked, text, None);
        }
        let step = self.observed.slots.get(slot).filter(|_| marked).map(|view| Step::RemoveSlot {
            slot: slot.clone(),
            uid: view.uid.clone(),
            node_id: None,
        });
        (State::RemovingSlot, "it never joined; deleting its StatefulSet".to_owned(), step)
    }

    /// Decides whether an active node may start decommissioning.
    fn start(&self, decommission: &PlannedDecommission, member: &MemberView) -> NextAction {
        let wait = |text: String| (State::Preflight, text, None);
        if let Some(text) = &decommission.kept {
            return wait(text.clone());
        }
        let entry = match &decommission.cause {
            DecommissionCause::Listed(entry) => Some(entry),
            DecommissionCause::Surplus
            | DecommissionCause::Storage
            | DecommissionCause::Lost
            | DecommissionCause::Database
            | DecommissionCause::Revoked => None,
        };
        let mut lost = self.plan.losses.iter().filter(|loss| loss.removed_by_policy);
        if entry.is_some_and(|entry| entry.source == DepartureSource::Live)
            && member.liveness != Liveness::Live
            && !lost.any(|loss| loss.node_id == member.node_id)
        {
            let text = "it is down and may return; if it never will, set source: Dead in its \
                        entry of spec.decommission, as --node-is-dead does";
            return (State::Blocked, text.to_owned(), None);
        }
        let replaced = decommission.holds_slot
            && matches!(decommission.cause, DecommissionCause::Lost | DecommissionCause::Storage);
        if (replaced || entry.is_some_and(|entry| entry.replace))
            && let Some(text) = self.replacement_blocker(decommission)
        {
            return wait(text);
        }
        if let Some(busy) = self.busy {
            return wait(format!("waiting until {busy} is decommissioned"));
        }
        let node_id = member.node_id;
        let Some(preflight) = self.observed.preflights.get(&node_id) else {
            return wait("waiting for the result of the preflight check".to_owned());
        };
        // Only live nodes wait: repairing the ranges of a down node may require its decommission.
        if preflight.in_repair > 0 && member.liveness == Liveness::Live {
            let text = format!(
                "waiting for under-replicated ranges to be repaired: {}",
                preflight.in_repair
            );
            return wait(text);
        }
        if let Some(reasons) = self.refusal(&preflight.status) {
            return (State::Blocked, format!("nothing is changed: {reasons}"), None);
        }
        if let Some(action) = self.joint_blocker(node_id) {
            return action;
        }
        let reasons = preflight.status.messages.join("; ");
        let reasons =
            if reasons.is_empty() { "the preflight check passed".to_owned() } else { reasons };
        let (slot, generation) = (decommission.slot.clone(), preflight.generation);
        (State::Preflight, reasons, Some(Step::StartDecommission { slot, node_id, generation }))
    }

    /// Returns the reasons for refusing a removal, if the preflight check's verdict forbids it.
    fn refusal(&self, status: &RemovalStatus) -> Option<String> {
        let reasons = status.messages.join("; ");
        match status.verdict {
            RemovalVerdict::Refused => Some(reasons),
            // The database refuses this too, but only while nobody has changed its setting.
            RemovalVerdict::Degraded if self.strict => {
                Some(format!("profile Production keeps all replicas: {reasons}"))
            }
            RemovalVerdict::Degraded | RemovalVerdict::Ready => None,
        }
    }

    /// Holds a node back if it is one of several that cannot all leave.
    fn joint_blocker(&self, node_id: u32) -> Option<NextAction> {
        let joint =
            self.observed.joint_preflight.as_ref().filter(|it| it.nodes.contains(&node_id))?;
        let wait = |text: String| Some((State::Preflight, text, None));
        let Some(status) = &joint.status else {
            return wait("waiting for the result of the preflight check".to_owned());
        };
        let reasons = self.refusal(status)?;
        let mut slots = self.plan.slots.iter().map(|planned| &planned.slot);
        let is_new = |slot: &&SlotName| {
            !self.leaving.contains(*slot) && self.observed.member(slot).is_none()
        };
        if let Some(new) = slots.find(is_new) {
            return wait(format!("waiting until {new} has joined"));
        }
        let names: Vec<String> = joint.nodes.iter().map(|id| format!("n{id}")).collect();
        let names = names.join(", ");
        let text = format!("nothing is changed, because {names} cannot all be removed: {reasons}");
        Some((State::Blocked, text, None))
    }

    /// Returns why the replacement of a node is not ready yet, or `None` if it is.
    fn replacement_blocker(&self, decommission: &PlannedDecommission) -> Option<String> {
        let pool = &decommission.slot.pool;
        let slots = self.plan.slots.iter().map(|planned| &planned.slot);
        let mut staying = slots.filter(|slot| slot.pool == *pool && !self.leaving.contains(slot));
        let lost = decommission.cause == DecommissionCause::Lost;
        let missing = staying.find(|slot| {
            let member = self.observed.member(slot);
            // A lost node does not wait for other down nodes to return.
            member.is_none_or(|node| !lost && node.liveness != Liveness::Live)
        });
        missing.map(|slot| format!("waiting until {slot} has joined and is live"))
    }

    /// Handles a node that is already decommissioning.
    fn advance(&self, decommission: &PlannedDecommission, node_id: u32) -> NextAction {
        let Some(progress) = self.observed.progress.get(&node_id) else {
            let text = "the database has not reported the progress".to_owned();
            return (State::MovingReplicas, text, None);
        };
        if progress.replicas == 0 {
            if decommission.cause == DecommissionCause::Database {
                let text = "it has no replicas left; the decommission was started outside the \
                            operator and must be finished there";
                return (State::AwaitingFinalize, text.to_owned(), None);
            }
            if is_manual(decommission) {
                let text = "it has no replicas left; to finish, set finalize to Automatic in its \
                            entry of spec.decommission";
                return (State::AwaitingFinalize, text.to_owned(), None);
            }
            if let Some(event) = awaited_link(self.observed, decommission) {
                let text = format!("it has no replicas left, but may be a relay until {event}");
                return (State::Stalled, text, None);
            }
            let step = Step::Finalize { slot: decommission.slot.clone(), node_id };
            return (State::MovingReplicas, "it has no replicas left".to_owned(), Some(step));
        }
        let start = progress.start_replicas.max(progress.replicas);
        let mut text = format!("{} of {start} replicas are left", progress.replicas);
        if !progress.blockers.is_empty() {
            text = format!("{text}: {}", progress.blockers.join("; "));
        }
        if progress.stalled_since.is_some() {
            return (State::Stalled, text, None);
        }
        let state = if progress.leases > 0 { State::DrainingLeases } else { State::MovingReplicas };
        (state, text, None)
    }
}
