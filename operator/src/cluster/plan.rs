//! Decides everything that one reconcile does: which slots exist, which cluster id applies, and at
//! most one disruptive step.
//!
//! [`plan`] is deterministic. It reads no clock: elapsed times are part of the observation. The
//! operator executes the plan without further choices, and the next reconcile plans from scratch.
//! The stages run in this order, and the first one that needs a step gets it:
//!
//! ```text
//! identity      volumes, nodes and status must agree on one cluster id, or the plan halts
//! loss          which nodes are lost, and which of those to decommission
//! slots         which slots exist, and which nodes are to be decommissioned
//! bootstrap     once all initial slots wait for Init, initialize the first slot of the first pool
//! claims        recreate a never-bound volume claim after the storage spec changed
//! repair        replace a pod that is down and has an outdated template
//! decommission  advance or cancel a decommission
//! maintenance   drain or undrain a node
//! restart       restart the next pod of a rolling restart
//! balancer      choose the target of the SQL Service, and configure the proxies
//! zone_configs  write and discard zone configurations
//! ```
//!
//! Invariants:
//! 1. No cluster id is chosen while a node or a volume of the cluster carries one.
//! 2. `Init` is called on one slot only. The slot and its store are recorded first, and neither
//!    another slot nor a new store in that slot is ever initialized instead.
//! 3. Slot numbers increase and are never reused. A number is consumed only when the slot's
//!    StatefulSet is written, so after a rejected write the same number is planned again.
//! 4. A running pod is stopped only if the database says that its node is decommissioned, if it
//!    never joined and is unwanted, or if a restart was requested.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crdb_api::conditions;
use crdb_api::names::SlotName;
use crdb_api::v1alpha1::{
    CrdbClusterStatus, Liveness, Membership, Operation, OperationType, VolumePolicy,
};

use super::balancer::{BalancerPlan, plan_balancer};
use super::claims::plan_claims;
use super::decommission::plan_decommissions;
use super::loss::{Loss, losses, unready_pods};
use super::maintenance::plan_maintenance;
use super::observed::{
    ClusterView, NEVER_JOINED, NodeResponse, Observed, PodFailureKind, RangeCounts, VolumeMark,
    VolumeView,
};
use super::restart::plan_restart;
use super::slots::{PlannedDecommission, plan_slots};
use super::validate::Desired;

/// The decisions of one reconcile.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Plan {
    /// All slots of the cluster, including those that are to be decommissioned.
    pub(crate) slots: Vec<PlannedSlot>,
    /// Slots that still exist although their node is decommissioned.
    pub(crate) decommissioned: Vec<SlotName>,
    /// The target number of nodes, by pool.
    pub(crate) wanted: BTreeMap<String, u32>,
    /// The lost nodes.
    pub(crate) losses: Vec<Loss>,
    /// The slots and UIDs of pods to mark as not ready, because their nodes are not live.
    pub(crate) unready_pods: Vec<(SlotName, String)>,
    /// The pending and running decommissions.
    pub(crate) decommissions: Vec<PlannedDecommission>,
    /// The reasons why entries of `spec.decommission` are ignored.
    pub(crate) ignored: Vec<String>,
    /// Whether it cannot be told whom an entry of spec.decommission means, so that no slot is
    /// added.
    pub(crate) unresolved_entry: bool,
    /// The highest slot number consumed so far, by pool. A new slot counts only once its
    /// StatefulSet is written; otherwise each rejected write would consume a number.
    pub(crate) last_slots: BTreeMap<String, u32>,
    /// Id of the cluster, if it has one.
    pub(crate) cluster_id: Option<String>,
    /// Whether the cluster was bootstrapped.
    pub(crate) initialized: bool,
    /// The number of nodes that may hold votes.
    pub(crate) members: usize,
    /// The reason why nothing may be changed, if there is one.
    pub(crate) halt: Option<Halt>,
    /// Slots whose StatefulSet is to be deleted and recreated, and so must not be applied.
    pub(crate) recreated: BTreeSet<SlotName>,
    /// The single disruptive step of this reconcile.
    pub(crate) step: Step,
    /// The volume marks to write.
    pub(crate) marks: Vec<(SlotName, VolumeMark)>,
    /// The reason why the bootstrap cannot start yet.
    pub(crate) waiting: Option<String>,
    /// The nodes under maintenance, whose drains are to be renewed.
    pub(crate) drained: Vec<u32>,
    /// The progress message of a rolling restart.
    pub(crate) restarting: Option<String>,
    /// The planned load balancer.
    pub(crate) balancer: BalancerPlan,
    /// The delay until the next reconcile, unless the outcome calls for an earlier one.
    pub(crate) requeue_after: Duration,
}

impl Plan {
    /// Whether the spec or the loss policy wants the slot's node decommissioned.
    pub(crate) fn leaves(&self, slot: &SlotName) -> bool {
        self.decommissions.iter().any(|it| it.holds_slot && it.slot == *slot && it.is_wanted())
    }

    /// Whether the cluster has a disruption budget. A single node has none, because it could never
    /// be evicted.
    pub(crate) fn has_budget(&self) -> bool {
        self.initialized && self.members > 1
    }

    /// Whether a slot is being removed before its node has joined.
    fn never_joins(&self, slot: &SlotName) -> bool {
        self.decommissions.iter().any(|it| it.slot == *slot && it.node_id.is_none())
    }
}

/// A slot of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PlannedSlot {
    pub(crate) slot: SlotName,
    /// The pod template revision that the spec calls for.
    pub(crate) revision: String,
}

/// The reason why a reconcile must change nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Halt {
    pub(crate) reason: HaltReason,
    pub(crate) message: String,
}

/// The kind of a halt, which is reported as the reason of a condition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum HaltReason {
    /// The spec cannot be carried out.
    SpecInvalid,
    /// The volumes, nodes and status disagree about the cluster id or a store.
    StaleVolume,
    /// The store chosen for the bootstrap is gone.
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

/// A disruptive action. It is recorded in the status before it is executed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum Step {
    #[default]
    None,
    /// Initializes the first node.
    Bootstrap { slot: SlotName, cluster_id: String, store_uuid: String },
    /// Deletes a pod that is down, so that it is recreated from the current template.
    ReplacePod { slot: SlotName, pod_uid: String },
    /// Evicts a running pod, so that it is recreated.
    RestartPod { slot: SlotName, pod_uid: String },
    /// Drains a node's leases and SQL clients for maintenance.
    Drain { slot: SlotName, node_id: u32 },
    /// Ends a node's drain.
    Undrain { slot: SlotName, node_id: u32 },
    /// Starts moving a node's replicas away, unless a membership changed since `generation`.
    StartDecommission { slot: SlotName, node_id: u32, generation: u64 },
    /// Cancels a node's decommission.
    Recommission { slot: SlotName, node_id: u32 },
    /// Marks an empty node as decommissioned.
    Finalize { slot: SlotName, node_id: u32 },
    /// Deletes the StatefulSet of a node that is decommissioned or never joined.
    RemoveSlot { slot: SlotName, uid: String, node_id: Option<u32> },
    /// Deletes the volume claim of a decommissioned node.
    DeleteVolume { slot: SlotName, uid: String, node_id: u32, store_uuid: String },
    /// Deletes a never-bound claim and the pod that waits for it.
    ReplaceClaim { slot: SlotName, uid: String, pod_uid: Option<String> },
}

const SOON: Duration = Duration::from_secs(1);
const WHILE_LEAVING: Duration = Duration::from_secs(2);
const WHILE_STARTING: Duration = Duration::from_secs(5);
/// Each look asks the database about all ranges.
const WHILE_STUCK: Duration = Duration::from_secs(10);
/// What the status says of the removal of nodes is no older than this.
const WHEN_SETTLED: Duration = Duration::from_secs(30);

/// Plans one reconcile. `fresh_id` is a random UUID, used if the cluster has no id yet.
pub(crate) fn plan(
    desired: &Desired,
    status: &CrdbClusterStatus,
    observed: &Observed,
    fresh_id: &str,
) -> Plan {
    let mut plan = Plan { requeue_after: WHEN_SETTLED, ..Plan::default() };
    plan.initialized = is_initialized(status, observed);
    // Identity comes first: no step is safe while a volume may belong to another cluster.
    match identity(status, observed) {
        Ok(cluster_id) => plan.cluster_id = cluster_id,
        Err(message) => {
            plan.cluster_id = status.cluster_id.clone();
            return halted(plan, HaltReason::StaleVolume, message);
        }
    }
    plan.losses = losses(desired, status, observed);
    plan.unready_pods = unready_pods(observed);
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
        plan.requeue_after = if all_run(&plan, observed) { SOON } else { WHILE_STARTING };
        if let Err(message) = plan_bootstrap(desired, status, observed, fresh_id, &mut plan) {
            return halted(plan, HaltReason::BootstrapVolumeLost, message);
        }
    } else if !all_ready(&plan, observed) || !is_healthy(observed) {
        plan.requeue_after = WHILE_STARTING;
    }
    plan_claims(desired, status, observed, &mut plan);
    if plan.step == Step::None {
        plan_repair(desired, status, observed, &mut plan);
    }
    plan_decommissions(desired, status, observed, &mut plan);
    if plan.decommissions.iter().any(PlannedDecommission::is_in_progress) {
        plan.requeue_after = plan.requeue_after.min(WHILE_LEAVING);
    } else if !plan.decommissions.is_empty() {
        plan.requeue_after = plan.requeue_after.min(WHILE_STUCK);
    }
    plan_maintenance(desired, status, observed, &mut plan);
    if !desired.spec.maintenance.is_empty() {
        plan.requeue_after = plan.requeue_after.min(WHILE_STUCK);
    }
    plan_restart(desired, observed, &mut plan);
    if plan.restarting.is_some() {
        plan.requeue_after = plan.requeue_after.min(WHILE_LEAVING);
    }
    plan_balancer(desired, status, observed, &mut plan);
    if plan.step != Step::None {
        plan.requeue_after = SOON;
    }
    plan
}

fn halted(mut plan: Plan, reason: HaltReason, message: String) -> Plan {
    plan.halt = Some(Halt { reason, message });
    plan.step = Step::None;
    plan.marks.clear();
    plan.unready_pods.clear();
    plan.decommissions.clear();
    plan.requeue_after = WHEN_SETTLED;
    plan
}

/// Whether the cluster was bootstrapped, according to the Initialized condition, which never
/// reverts, or to any node or volume that belongs to a cluster.
pub(crate) fn is_initialized(status: &CrdbClusterStatus, observed: &Observed) -> bool {
    conditions::is_true(&status.conditions, conditions::INITIALIZED)
        || observed.responses.values().any(|response| response.view().is_some())
        || live_volumes(observed).any(|(_, volume)| volume.mark.cluster_id.is_some())
}

fn live_volumes(observed: &Observed) -> impl Iterator<Item = (&SlotName, &VolumeView)> {
    observed.volumes.iter().filter(|(_, volume)| volume.may_hold_member())
}

/// Returns the cluster id on which the status, volumes and nodes agree, or describes the conflict.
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
            "different clusters meet here: {}; nothing is changed. Remove the volumes that do not \
             belong to this cluster, or delete this object and declare it under another name",
            sources.join(", ")
        ));
    }
    Ok(distinct.into_iter().next().cloned())
}

/// Describes the first node whose store differs from the one in its volume's mark.
fn replaced_store(plan: &Plan, observed: &Observed) -> Option<String> {
    plan.slots.iter().find_map(|planned| {
        let marked = observed.volumes.get(&planned.slot)?.mark.store_uuid.as_ref()?;
        let found = match observed.responses.get(&planned.slot)? {
            NodeResponse::Unreachable(_) => return None,
            NodeResponse::Uninitialized { store_uuid }
            | NodeResponse::Member { store_uuid, .. } => store_uuid,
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
        match observed.responses.get(&target.slot) {
            Some(NodeResponse::Uninitialized { store_uuid })
                if operation.store_uuid.as_ref() == Some(store_uuid) =>
            {
                plan.step = Step::Bootstrap {
                    slot: target.slot.clone(),
                    cluster_id,
                    store_uuid: store_uuid.clone(),
                };
            }
            Some(NodeResponse::Uninitialized { store_uuid }) => {
                return Err(format!(
                    "the store of {} was replaced ({} by {store_uuid}) after it was chosen to be \
                     initialized; it may have been initialized before. Delete this object and \
                     declare the cluster again",
                    target.slot,
                    operation.store_uuid.as_deref().unwrap_or("unknown")
                ));
            }
            Some(NodeResponse::Unreachable(_) | NodeResponse::Member { .. }) | None => {
                plan.waiting = Some(format!("{} does not answer", target.slot));
            }
        }
        return Ok(());
    }
    let unresponsive: Vec<String> = plan
        .slots
        .iter()
        .filter(|p| !plan.leaves(&p.slot))
        .filter(|p| {
            !matches!(observed.responses.get(&p.slot), Some(NodeResponse::Uninitialized { .. }))
        })
        .map(|p| p.slot.to_string())
        .collect();
    if !unresponsive.is_empty() {
        plan.waiting = Some(format!("no answer yet from {}", unresponsive.join(", ")));
        return Ok(());
    }
    let first_pool = desired.spec.pools.iter().find(|pool| pool.nodes > 0);
    let first_pool = first_pool.map(|pool| pool.name.as_str());
    let mut staying = plan.slots.iter().filter(|p| !plan.leaves(&p.slot));
    let first = staying.find(|p| Some(p.slot.pool.as_str()) == first_pool);
    if let Some(first) = first
        && let Some(NodeResponse::Uninitialized { store_uuid }) =
            observed.responses.get(&first.slot)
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

/// Whether every slot's container is running. Its node will then respond soon, and no watch event
/// announces that.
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

/// Whether the database responds, all members are live and all ranges are fully replicated.
/// Recovery changes no Kubernetes object, so an unhealthy cluster has to be polled.
pub(super) fn is_healthy(observed: &Observed) -> bool {
    observed.view().is_some_and(|view| {
        let whole = |ranges: RangeCounts| ranges.unavailable + ranges.under_replicated == 0;
        let mut members =
            view.nodes.iter().filter(|node| node.membership != Membership::Decommissioned);
        view.ranges.is_none_or(whole) && members.all(|node| node.liveness == Liveness::Live)
    })
}

/// Returns the slots of members that did not respond in this reconcile. The database still reports
/// a node as live for seconds after a crash.
pub(super) fn unresponsive_slots(desired: &Desired, observed: &Observed) -> Vec<SlotName> {
    let nodes = observed.view().into_iter().flat_map(|view| &view.nodes);
    let members = nodes.filter(|node| node.membership != Membership::Decommissioned);
    let slots = members.filter_map(|node| SlotName::from_address(&desired.name, &node.address));
    slots
        .filter(|slot| !matches!(observed.responses.get(slot), Some(NodeResponse::Member { .. })))
        .collect()
}

/// Replaces a pod that is down and has an outdated template, once its StatefulSet has the current
/// template.
fn plan_repair(
    desired: &Desired,
    status: &CrdbClusterStatus,
    observed: &Observed,
    plan: &mut Plan,
) {
    // The recorded bootstrap names the only store that may be initialized, so no other step may
    // overwrite that record before it completes.
    let bootstraps = |operation: &Operation| operation.type_ == OperationType::Bootstrap;
    if !plan.initialized && status.operation.as_ref().is_some_and(bootstraps) {
        return;
    }
    for planned in &plan.slots {
        let Some(view) = observed.slots.get(&planned.slot) else { continue };
        let Some(pod) = &view.pod else { continue };
        let outdated = pod.revision != planned.revision && view.revision == planned.revision;
        let down = !pod.ready && !pod.terminating && (!plan.initialized || pod.failure.is_some());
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

/// Whether the list of members is known. If no node responds, a slot without a known member may
/// still have one.
pub(super) fn knows_members(plan: &Plan, observed: &Observed) -> bool {
    observed.view().is_some() || !plan.initialized
}

/// Returns the volume marks that need to be written.
fn marks(desired: &Desired, plan: &Plan, observed: &Observed) -> Vec<(SlotName, VolumeMark)> {
    let mut marks = Vec::new();
    for slot in plan.slots.iter().map(|planned| &planned.slot).chain(&plan.decommissioned) {
        let Some(volume) = observed.volumes.get(slot) else { continue };
        if volume.terminating {
            continue;
        }
        let mut mark = volume.mark.clone();
        mark.labelled = true;
        mark.released = !desired.spec.deletion_protection;
        if let Some(NodeResponse::Member { node_id, store_uuid, view }) =
            observed.responses.get(slot)
        {
            mark.cluster_id = Some(view.cluster_id.clone());
            mark.node_id = Some(*node_id);
            mark.store_uuid = Some(store_uuid.clone());
        }
        if let Some(node) = observed.member(slot) {
            // For a volume whose store is unknown, record only that its node was decommissioned.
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
            // Record the policy in force at the time of the decommission; later changes do not
            // apply.
            let policy = desired.spec.deletion_policy.when_decommissioned;
            mark.disposal = policy == VolumePolicy::Delete;
        }
        if mark != volume.mark {
            marks.push((slot.clone(), mark));
        }
    }
    marks
}

/// Returns the condition reason for a kind of pod failure.
pub(crate) fn failure_reason(kind: PodFailureKind) -> &'static str {
    match kind {
        PodFailureKind::Unschedulable => "PodUnschedulable",
        PodFailureKind::ImagePull => "ImagePullFailed",
        PodFailureKind::ContainerConfig => "ContainerConfigError",
        PodFailureKind::CrashLoop => "CrashLooping",
        PodFailureKind::OutOfMemory => "OutOfMemory",
    }
}
