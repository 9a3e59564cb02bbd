//! Decides what one pass does: which slots exist, who the cluster is, and at most one step.
//!
//! Pure and deterministic: `plan(desired, status, observed, fresh id)`; the pass executes what is
//! planned without choosing, and the next pass plans anew. How long something has been so is part
//! of what was observed.
//!
//! ```text
//! identity  -> every volume, node and the status must speak of one cluster id, else halt
//! loss      -> see `loss`: which nodes do not come back, and which of them are given up
//! slots     -> see `slots`: which there are, and which nodes are to leave
//! bootstrap -> all initial slots wait for Init: Init on the first slot of the first pool, once
//! claims    -> see `claims`: a volume claim that asks for what there is not is made anew
//! repair    -> a pod that is down and whose template is outdated is replaced
//! departure -> see `departure`: the next act for the nodes that are to leave
//! maintenance -> see `maintenance`: the next node that is to rest, or to serve again
//! restart   -> see `restart`: the next pod that was made for an older request
//! balancer  -> see `balancer`: where the SQL Service leads, and what proxies need
//! ```
//!
//! Invariants:
//! 1. no id is ever chosen while a node or a volume of the cluster carries one;
//! 2. Init is called on one slot only: the slot and its store are recorded before, and neither a
//!    new store in that slot nor another slot is ever initialized in its place;
//! 3. slot numbers rise and are never given out twice, whatever was deleted in between; a number is
//!    given out when the slot's StatefulSet is written, so a refused write plans the same one
//!    again;
//! 4. a running pod is taken down only when the database says that its node has left, when it never
//!    joined and is not wanted any more, or when a restart was asked for.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crdb_api::conditions;
use crdb_api::names::SlotName;
use crdb_api::v1alpha1::{
    CrdbClusterStatus, Liveness, Membership, Operation, OperationType, VolumePolicy,
};

use super::balancer::{BalancerPlan, plan_balancer};
use super::claims::plan_claims;
use super::departure::plan_departures;
use super::loss::{Loss, losses, unheard};
use super::maintenance::plan_maintenance;
use super::observed::{
    Answer, ClusterView, NEVER_JOINED, Observed, RangeCounts, TroubleKind, VolumeMark, VolumeView,
};
use super::restart::plan_restart;
use super::slots::{Departure, plan_slots};
use super::validate::Desired;

/// What one pass does.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Plan {
    /// Every slot whose node belongs to the cluster, those that are to leave included.
    pub(crate) slots: Vec<PlannedSlot>,
    /// Slots that exist and whose node has left for good.
    pub(crate) gone: Vec<SlotName>,
    /// Nodes that each pool is to have.
    pub(crate) wanted: BTreeMap<String, u32>,
    /// Nodes that do not come back by themselves.
    pub(crate) losses: Vec<Loss>,
    /// Pods, with their UIDs, that are not to be called ready any more.
    pub(crate) unheard: Vec<(SlotName, String)>,
    /// Nodes that are to leave, or that leave.
    pub(crate) departures: Vec<Departure>,
    /// Entries of spec.decommission that have no effect, and why.
    pub(crate) ignored: Vec<String>,
    /// Whether it cannot be told whom an entry of spec.decommission means, so that no slot is
    /// added.
    pub(crate) unclear: bool,
    /// Highest number given out so far in each pool; a slot that this pass makes counts once its
    /// StatefulSet is written, or each refused write would use up a number.
    pub(crate) last_slots: BTreeMap<String, u32>,
    /// Id of the cluster, if it has one.
    pub(crate) cluster_id: Option<String>,
    /// Whether the cluster was bootstrapped.
    pub(crate) initialized: bool,
    /// Nodes that may hold votes.
    pub(crate) members: usize,
    /// Why nothing may be changed.
    pub(crate) halt: Option<Halt>,
    /// Slots whose StatefulSet is to be made anew, and not to be written as it is.
    pub(crate) remade: BTreeSet<SlotName>,
    /// The one step of this pass.
    pub(crate) step: Step,
    /// Annotations that volumes lack.
    pub(crate) marks: Vec<(SlotName, VolumeMark)>,
    /// What the cluster waits for before it is bootstrapped.
    pub(crate) waiting: Option<String>,
    /// Nodes that rest, whose drain is to be renewed.
    pub(crate) drained: Vec<u32>,
    /// How far a restart of all nodes is, in words.
    pub(crate) restarting: Option<String>,
    /// What stands between clients and nodes.
    pub(crate) balancer: BalancerPlan,
    /// When to look again.
    pub(crate) recheck_after: Duration,
}

impl Plan {
    /// Whether the node in a slot is to leave.
    pub(crate) fn leaves(&self, slot: &SlotName) -> bool {
        self.departures.iter().any(|it| it.holds_slot && it.slot == *slot && it.is_wanted())
    }

    /// Whether the cluster has a disruption budget. A single node has none, because it could never
    /// be evicted.
    pub(crate) fn has_budget(&self) -> bool {
        self.initialized && self.members > 1
    }

    /// Whether a slot is given up before its node joined.
    fn never_joins(&self, slot: &SlotName) -> bool {
        self.departures.iter().any(|it| it.slot == *slot && it.node_id.is_none())
    }
}

/// A slot of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PlannedSlot {
    pub(crate) slot: SlotName,
    /// Revision that the spec asks for.
    pub(crate) revision: String,
}

/// Why a pass changes nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Halt {
    pub(crate) reason: HaltReason,
    pub(crate) message: String,
}

/// Kind of a halt; the text is the reason of a condition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum HaltReason {
    /// The spec asks for something that is not possible.
    SpecInvalid,
    /// Volumes, nodes and status speak of different clusters.
    StaleVolume,
    /// The store that was to be initialized first is gone.
    BootstrapVolumeLost,
}

impl HaltReason {
    pub(crate) fn as_str(self) -> &'static str {
        match self {
            HaltReason::SpecInvalid => "SpecInvalid",
            HaltReason::StaleVolume => "StaleVolume",
            HaltReason::BootstrapVolumeLost => "BootstrapVolumeLost",
        }
    }
}

/// A disruptive act. It is recorded in status before it is done.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum Step {
    #[default]
    None,
    /// Initializes the first node.
    Bootstrap { slot: SlotName, cluster_id: String, store_uuid: String },
    /// Deletes a pod that is down, so that it is made anew from the declared template.
    ReplacePod { slot: SlotName, pod_uid: String },
    /// Evicts a pod that runs, to have it made anew.
    RestartPod { slot: SlotName, pod_uid: String },
    /// Has a node give its leases and clients away for maintenance.
    Drain { slot: SlotName, node_id: u32 },
    /// Has a node serve again.
    Undrain { slot: SlotName, node_id: u32 },
    /// Has a node give its replicas away, if no other node left or came back since `generation`.
    StartDecommission { slot: SlotName, node_id: u32, generation: u64 },
    /// Has a node stay that was on its way out.
    Recommission { slot: SlotName, node_id: u32 },
    /// Ends the membership of an empty node.
    Finalize { slot: SlotName, node_id: u32 },
    /// Deletes the StatefulSet of a node that left, or that never joined.
    RemoveSlot { slot: SlotName, uid: String, node_id: Option<u32> },
    /// Deletes the volume of a node that left.
    DeleteVolume { slot: SlotName, uid: String, node_id: u32, store_uuid: String },
    /// Deletes a claim that never got a volume, and the pod that waits for it.
    ReplaceClaim { slot: SlotName, uid: String, pod_uid: Option<String> },
}

const SOON: Duration = Duration::from_secs(1);
const WHILE_LEAVING: Duration = Duration::from_secs(2);
const WHILE_STARTING: Duration = Duration::from_secs(5);
/// Each look asks the database about all ranges.
const WHILE_STUCK: Duration = Duration::from_secs(10);
/// What the status says of the removal of nodes is no older than this.
const WHEN_SETTLED: Duration = Duration::from_secs(30);

/// Plans one pass. `fresh_id` is a random UUID, used if the cluster has no id yet.
pub(crate) fn plan(
    desired: &Desired,
    status: &CrdbClusterStatus,
    observed: &Observed,
    fresh_id: &str,
) -> Plan {
    let mut plan = Plan { recheck_after: WHEN_SETTLED, ..Plan::default() };
    plan.initialized = is_initialized(status, observed);
    // First of all: no step is safe while a volume may belong to another cluster.
    match identity(status, observed) {
        Ok(cluster_id) => plan.cluster_id = cluster_id,
        Err(message) => {
            plan.cluster_id = status.cluster_id.clone();
            return halted(plan, HaltReason::StaleVolume, message);
        }
    }
    plan.losses = losses(desired, status, observed);
    plan.unheard = unheard(observed);
    if let Err(message) = plan_slots(desired, status, observed, &mut plan) {
        return halted(plan, HaltReason::SpecInvalid, message);
    }
    if let Some(message) = replaced_store(&plan, observed) {
        return halted(plan, HaltReason::StaleVolume, message);
    }
    let members = observed.view().map_or(0, ClusterView::members);
    plan.members = members.max(plan.slots.len());
    plan.marks = marks(desired, &plan, observed);
    if !plan.initialized {
        plan.recheck_after = if all_run(&plan, observed) { SOON } else { WHILE_STARTING };
        if let Err(message) = plan_bootstrap(desired, status, observed, fresh_id, &mut plan) {
            return halted(plan, HaltReason::BootstrapVolumeLost, message);
        }
    } else if !all_ready(&plan, observed) || !at_rest(observed) {
        plan.recheck_after = WHILE_STARTING;
    }
    plan_claims(desired, status, observed, &mut plan);
    if plan.step == Step::None {
        plan_repair(desired, status, observed, &mut plan);
    }
    plan_departures(desired, status, observed, &mut plan);
    if plan.departures.iter().any(Departure::is_under_way) {
        plan.recheck_after = plan.recheck_after.min(WHILE_LEAVING);
    } else if !plan.departures.is_empty() {
        plan.recheck_after = plan.recheck_after.min(WHILE_STUCK);
    }
    plan_maintenance(desired, status, observed, &mut plan);
    if !desired.spec.maintenance.is_empty() {
        plan.recheck_after = plan.recheck_after.min(WHILE_STUCK);
    }
    plan_restart(desired, observed, &mut plan);
    if plan.restarting.is_some() {
        plan.recheck_after = plan.recheck_after.min(WHILE_LEAVING);
    }
    plan_balancer(desired, status, observed, &mut plan);
    if plan.step != Step::None {
        plan.recheck_after = SOON;
    }
    plan
}

fn halted(mut plan: Plan, reason: HaltReason, message: String) -> Plan {
    plan.halt = Some(Halt { reason, message });
    plan.step = Step::None;
    plan.marks.clear();
    plan.unheard.clear();
    plan.departures.clear();
    plan.recheck_after = WHEN_SETTLED;
    plan
}

/// Whether the cluster was bootstrapped. Initialized never turns back; a node or a volume that
/// belongs to a cluster proves it too.
pub(crate) fn is_initialized(status: &CrdbClusterStatus, observed: &Observed) -> bool {
    conditions::is_true(&status.conditions, conditions::INITIALIZED)
        || observed.answers.values().any(|answer| answer.view().is_some())
        || live_volumes(observed).any(|(_, volume)| volume.mark.cluster_id.is_some())
}

fn live_volumes(observed: &Observed) -> impl Iterator<Item = (&SlotName, &VolumeView)> {
    observed.volumes.iter().filter(|(_, volume)| volume.may_hold_member())
}

/// The one cluster id that everything speaks of.
fn identity(status: &CrdbClusterStatus, observed: &Observed) -> Result<Option<String>, String> {
    let mut claims: Vec<(String, String)> = Vec::new();
    if let Some(id) = &status.cluster_id {
        claims.push((id.clone(), "status.clusterID".to_owned()));
    }
    for (slot, volume) in live_volumes(observed) {
        if let Some(id) = &volume.mark.cluster_id {
            claims.push((id.clone(), format!("the volume of {slot}")));
        }
    }
    for (slot, answer) in &observed.answers {
        if let Some(view) = answer.view() {
            claims.push((view.cluster_id.clone(), format!("the node in {slot}")));
        }
    }
    let distinct: BTreeSet<&String> = claims.iter().map(|(id, _)| id).collect();
    if distinct.len() > 1 {
        let told: Vec<String> =
            claims.iter().map(|(id, source)| format!("{source} says {id}")).collect();
        return Err(format!(
            "different clusters meet here: {}; nothing is changed. Remove the volumes that do not \
             belong to this cluster, or delete this object and declare it under another name",
            told.join(", ")
        ));
    }
    Ok(distinct.into_iter().next().cloned())
}

/// A node whose store is not the one that its volume is marked with.
fn replaced_store(plan: &Plan, observed: &Observed) -> Option<String> {
    plan.slots.iter().find_map(|planned| {
        let marked = observed.volumes.get(&planned.slot)?.mark.store_uuid.as_ref()?;
        let found = match observed.answers.get(&planned.slot)? {
            Answer::Unreachable(_) => return None,
            Answer::Uninitialized { store_uuid } | Answer::Member { store_uuid, .. } => store_uuid,
        };
        (marked != found).then(|| {
            format!(
                "the volume of {} held store {marked}, the node reports store {found}: the data on \
                 it was replaced; nothing is changed",
                planned.slot
            )
        })
    })
}

/// Chooses the bootstrap step when every initial slot waits for Init.
fn plan_bootstrap(
    desired: &Desired,
    status: &CrdbClusterStatus,
    observed: &Observed,
    fresh_id: &str,
    plan: &mut Plan,
) -> Result<(), String> {
    let recorded = status.operation.as_ref();
    let recorded = recorded.filter(|operation| operation.type_ == OperationType::Bootstrap);
    // The recorded store may be initialized already; choosing another could make two clusters.
    if let Some(operation) = recorded {
        let target = plan.slots.iter().find(|p| p.slot.stateful_set() == operation.slot);
        let (Some(target), Some(cluster_id)) = (target, plan.cluster_id.clone()) else {
            return Err(format!(
                "{} was to be initialized and is not declared any more: delete this object and \
                 declare the cluster again",
                operation.slot
            ));
        };
        match observed.answers.get(&target.slot) {
            Some(Answer::Uninitialized { store_uuid })
                if operation.store_uuid.as_ref() == Some(store_uuid) =>
            {
                plan.step = Step::Bootstrap {
                    slot: target.slot.clone(),
                    cluster_id,
                    store_uuid: store_uuid.clone(),
                };
            }
            Some(Answer::Uninitialized { store_uuid }) => {
                return Err(format!(
                    "the store of {} was replaced ({} by {store_uuid}) after it was chosen to be \
                     initialized; it may have been initialized before. Delete this object and \
                     declare the cluster again",
                    target.slot,
                    operation.store_uuid.as_deref().unwrap_or("unknown")
                ));
            }
            Some(Answer::Unreachable(_) | Answer::Member { .. }) | None => {
                plan.waiting = Some(format!("{} does not answer", target.slot));
            }
        }
        return Ok(());
    }
    let silent: Vec<String> = plan
        .slots
        .iter()
        .filter(|p| !plan.leaves(&p.slot))
        .filter(|p| !matches!(observed.answers.get(&p.slot), Some(Answer::Uninitialized { .. })))
        .map(|p| p.slot.to_string())
        .collect();
    if !silent.is_empty() {
        plan.waiting = Some(format!("no answer yet from {}", silent.join(", ")));
        return Ok(());
    }
    let first_pool = desired.spec.pools.iter().find(|pool| pool.nodes > 0);
    let first_pool = first_pool.map(|pool| pool.name.as_str());
    let mut staying = plan.slots.iter().filter(|p| !plan.leaves(&p.slot));
    let first = staying.find(|p| Some(p.slot.pool.as_str()) == first_pool);
    if let Some(first) = first
        && let Some(Answer::Uninitialized { store_uuid }) = observed.answers.get(&first.slot)
    {
        let cluster_id = plan.cluster_id.clone().unwrap_or_else(|| fresh_id.to_owned());
        plan.step = Step::Bootstrap {
            slot: first.slot.clone(),
            cluster_id,
            store_uuid: store_uuid.clone(),
        };
    }
    Ok(())
}

/// Whether every slot's process runs: then its answer comes by itself, and nothing else tells when.
fn all_run(plan: &Plan, observed: &Observed) -> bool {
    plan.slots.iter().all(|planned| {
        let pod = observed.slots.get(&planned.slot).and_then(|view| view.pod.as_ref());
        pod.is_some_and(|pod| pod.running)
    })
}

fn all_ready(plan: &Plan, observed: &Observed) -> bool {
    plan.slots.iter().all(|planned| {
        let pod = observed.slots.get(&planned.slot).and_then(|view| view.pod.as_ref());
        pod.is_some_and(|pod| pod.ready)
    })
}

/// Whether the database answers and has nothing to heal: when it has healed, no object of
/// Kubernetes changes that would make a pass, and the status would speak of the past.
pub(super) fn at_rest(observed: &Observed) -> bool {
    observed.view().is_some_and(|view| {
        let whole = |ranges: RangeCounts| ranges.unavailable + ranges.under_replicated == 0;
        let mut members =
            view.nodes.iter().filter(|node| node.membership != Membership::Decommissioned);
        view.ranges.is_none_or(whole) && members.all(|node| node.liveness == Liveness::Live)
    })
}

/// The slots of the members that did not answer in this reconcile. The database calls a node live
/// for seconds after it has crashed.
pub(super) fn silent_slots(desired: &Desired, observed: &Observed) -> Vec<SlotName> {
    let nodes = observed.view().into_iter().flat_map(|view| &view.nodes);
    let members = nodes.filter(|node| node.membership != Membership::Decommissioned);
    let slots = members.filter_map(|node| SlotName::from_address(&desired.name, &node.address));
    slots
        .filter(|slot| !matches!(observed.answers.get(slot), Some(Answer::Member { .. })))
        .collect()
}

/// Replaces a pod that is down and was made from another template than the declared one. Its
/// StatefulSet already has the declared template, so the new pod will.
fn plan_repair(
    desired: &Desired,
    status: &CrdbClusterStatus,
    observed: &Observed,
    plan: &mut Plan,
) {
    // The record of the bootstrap names the one store that may be initialized: until that has come
    // about, no other step may take its place in the status.
    let bootstraps = |operation: &Operation| operation.type_ == OperationType::Bootstrap;
    if !plan.initialized && status.operation.as_ref().is_some_and(bootstraps) {
        return;
    }
    for planned in &plan.slots {
        let Some(view) = observed.slots.get(&planned.slot) else { continue };
        let Some(pod) = &view.pod else { continue };
        let outdated = pod.revision != planned.revision && view.revision == planned.revision;
        let down = !pod.ready && !pod.terminating && (!plan.initialized || pod.trouble.is_some());
        if !outdated || !down {
            continue;
        }
        let pool = desired.pool(&planned.slot.pool);
        let ephemeral = pool.is_some_and(|pool| desired.spec.storage_of(pool).ephemeral);
        if ephemeral && plan.initialized && pod.ran {
            continue;
        }
        plan.step = Step::ReplacePod { slot: planned.slot.clone(), pod_uid: pod.uid.clone() };
        return;
    }
}

/// Whether a node that nobody speaks of is none: silence of the database says nothing.
pub(super) fn knows_members(plan: &Plan, observed: &Observed) -> bool {
    observed.view().is_some() || !plan.initialized
}

/// What volumes should say of the stores on them.
fn marks(desired: &Desired, plan: &Plan, observed: &Observed) -> Vec<(SlotName, VolumeMark)> {
    let mut marks = Vec::new();
    for slot in plan.slots.iter().map(|planned| &planned.slot).chain(&plan.gone) {
        let Some(volume) = observed.volumes.get(slot) else { continue };
        if volume.terminating {
            continue;
        }
        let mut mark = volume.mark.clone();
        mark.labelled = true;
        mark.released = !desired.spec.deletion_protection;
        if let Some(Answer::Member { node_id, store_uuid, view }) = observed.answers.get(slot) {
            mark.cluster_id = Some(view.cluster_id.clone());
            mark.node_id = Some(*node_id);
            mark.store_uuid = Some(store_uuid.clone());
        }
        if let Some(node) = observed.member(slot) {
            // Of a volume whose store nobody has told of, only that its slot was given up is known.
            if mark.store_uuid.is_some() || node.membership == Membership::Decommissioned {
                mark.membership = Some(node.membership.as_str().to_owned());
            }
        } else if plan.never_joins(slot)
            && knows_members(plan, observed)
            && mark.store_uuid.is_none()
        {
            mark.membership = Some(NEVER_JOINED.to_owned());
        }
        if !mark.is_abandoned() {
            mark.disposal = false;
        } else if !volume.mark.is_abandoned() {
            // The policy of the moment at which its node left, and not a later one.
            let policy = desired.spec.deletion_policy.when_decommissioned;
            mark.disposal = policy == VolumePolicy::Delete;
        }
        if mark != volume.mark {
            marks.push((slot.clone(), mark));
        }
    }
    marks
}

/// Reason words of a pod's trouble, as conditions use them.
pub(crate) fn trouble_reason(kind: TroubleKind) -> &'static str {
    match kind {
        TroubleKind::Unschedulable => "PodUnschedulable",
        TroubleKind::ImagePull => "ImagePullFailed",
        TroubleKind::ContainerConfig => "ContainerConfigError",
        TroubleKind::CrashLoop => "CrashLooping",
        TroubleKind::OutOfMemory => "OutOfMemory",
    }
}
