//! Decides everything that one reconcile does: which slots exist, which cluster id applies, and at
//! most one disruptive step.
//!
//! [`plan`] is deterministic. It reads no clock: elapsed times are part of the observation. The
//! operator executes the plan without further choices, and the next reconcile plans from scratch.
//! The stages run in this order, and the first one that needs a step gets it:
//!
//! ```text
//! identity      volumes, nodes and status must agree on one cluster id, or the plan halts
//! sites         the spec must fit the database; whether this site holds the disruption lease
//! security      the TLS flags of the pod templates
//! adoption      a new object must fit the way in which its volumes were run, or the plan halts
//! loss          which nodes are lost, and which of those to decommission
//! roster        which slots exist, and which nodes are to be decommissioned
//! release       the version and image of each slot
//! bootstrap     once all initial slots wait for Init, initialize the first slot of the first pool
//! power         stop or start all nodes; a stopped cluster takes no step
//! restore       restore the backup from which a new cluster starts
//! volumes       expand volumes
//! claims        recreate a never-bound volume claim after the storage spec changed
//! repair        replace a pod that is down and has an outdated template
//! decommission  advance or cancel a decommission
//! maintenance   drain or undrain a node
//! upgrade       advance the phase of an upgrade, and give the next slot the new release
//! restart       restart the next pod of a rolling restart
//! eviction      close the disruption budget while the cluster cannot spare a node
//! balancer      choose the target of the SQL Service, and configure the proxies
//! settings      write the declared cluster settings
//! databases     create databases
//! zone_configs  write and discard zone configurations
//! sites         write the site records, and remove sites
//! ```
//!
//! Invariants:
//! 1. No cluster id is chosen while a node or a volume of the cluster carries one.
//! 2. `Init` is called on one slot only. The slot and its store are recorded first, and neither
//!    another slot nor a new store in that slot is ever initialized instead.
//! 3. Slot numbers increase and are never reused. A number is consumed only when the slot's
//!    StatefulSet is written, so after a rejected write the same number is planned again.
//! 4. A running pod is stopped only if the database says that its node is decommissioned, if it
//!    never joined and is unwanted, if it belongs to another cluster, or if the spec
//!    asks for a restart, an upgrade or a stop.

mod adoption;
mod balancer;
mod canary;
mod claims;
mod decommission;
mod eviction;
mod gate;
mod identity;
mod loss;
mod maintenance;
mod power;
mod queries;
mod release;
mod repair;
mod restart;
mod restore;
mod roster;
mod security;
mod settings;
mod sites;
mod upgrade;
mod volumes;
mod zone_configs;

use std::time::Duration;

use crdb_api::names::SlotName;
use crdb_api::v1alpha1::{
    CrdbClusterStatus, OperationType, PowerState, Reconcile, UpgradePhase, VolumePolicy,
};

pub(crate) use self::identity::is_initialized;
pub use self::queries::DecommissionQueries;
pub(crate) use self::restore::is_restore_pending;
pub use self::sites::{ProbeTarget, probe_targets};
pub use self::upgrade::upgrade_backup_name;
pub(crate) use self::volumes::{needs_replacement, refused_replacement};
pub use self::zone_configs::can_read_zone_configs;
use crate::observed::{ClusterView, NEVER_JOINED, NodeResponse, Observed, VolumeMark};
use crate::plan::{Halt, HaltReason, Plan, PlannedDecommission, Step};
use crate::validate::Desired;
use crate::{Limits, databases, declared_settings};

/// Plans one reconcile. `fresh_id` is a random UUID, used if the cluster has no id yet.
pub fn plan(
    desired: &Desired,
    status: &CrdbClusterStatus,
    observed: &Observed,
    fresh_id: &str,
    limits: &Limits,
) -> Plan {
    let mut plan = Plan { initialized: is_initialized(status, observed), ..Plan::default() };
    plan.restore.is_pending = is_restore_pending(&desired.spec, status, observed);
    plan.restore.status.clone_from(&status.restore);
    let checked = plan_membership(desired, status, observed, fresh_id, &mut plan);
    if let Err(halt) = checked.and_then(|()| sites::check_unique(desired, observed, limits)) {
        let requeue_after = match halt.reason {
            HaltReason::PredecessorTerminating => limits.requeue_waiting,
            _ => limits.requeue_settled,
        };
        return Plan {
            halt: Some(halt),
            read_only: true,
            decommissions: Vec::new(),
            requeue_after,
            ..plan
        };
    }
    sites::prepare(desired, status, observed, limits, &mut plan);
    power::plan_power(desired, status, observed, &mut plan);
    restore::plan_restore(desired, observed, all_ready_or_slow(&plan, observed), &mut plan);
    plan.marks = pending_marks(desired, status, &plan, observed);
    identity::plan_foreign_slots(observed, &mut plan);
    plan.unready_pods = loss::unready_pods(observed);
    volumes::plan_volumes(desired, observed, &mut plan);
    claims::plan_claims(desired, status, observed, &mut plan);
    if plan.step == Step::None {
        repair::plan_repair(desired, status, observed, &mut plan);
    }
    decommission::plan_decommissions(desired, status, observed, &mut plan);
    maintenance::plan_maintenance(desired, status, observed, &mut plan);
    if plan.power.is_off {
        plan.step = Step::None;
        plan.unready_pods.clear();
    } else {
        upgrade::plan_upgrade(desired, status, observed, limits, &mut plan);
        restart::plan_restart(desired, observed, &mut plan);
    }
    plan.closed_budget = eviction::closed_budget(desired, observed, &plan);
    balancer::plan_balancer(desired, status, observed, &mut plan);
    plan.restricted_egress = observed.restricted_egress;
    if !plan.sites.is_follower && !plan.sites.is_closed {
        plan_shared_state(desired, status, observed, limits, &mut plan);
    }
    sites::finish(desired, status, observed, limits, &mut plan);
    plan.requeue_after = requeue_after(desired, observed, &plan, limits);
    match desired.spec.reconcile {
        Reconcile::Enabled => plan,
        Reconcile::Paused => Plan { read_only: true, step: Step::None, ..plan },
    }
}

/// Runs the stages that concern the whole database: settings, databases and zone configurations.
fn plan_shared_state(
    desired: &Desired,
    status: &CrdbClusterStatus,
    observed: &Observed,
    limits: &Limits,
    plan: &mut Plan,
) {
    let recorded = declared_settings::recorded(status, observed);
    plan.settings = declared_settings::due(&desired.spec, &recorded, &observed.balancer.settings);
    // The calls would hang whenever those about zone configurations would.
    if can_read_zone_configs(observed, limits) && !plan.restore.is_pending {
        plan.databases = databases::due(&desired.spec, status, observed.databases_applied_recently);
    }
    if !plan.restore.is_pending {
        plan.settings_record = declared_settings::due_record(&desired.spec, observed);
        plan.zone_configs = zone_configs::plan_zone_configs(desired, status, observed);
    }
}

/// Runs the stages that can halt the plan: identity, security, adoption, roster and bootstrap.
fn plan_membership(
    desired: &Desired,
    status: &CrdbClusterStatus,
    observed: &Observed,
    fresh_id: &str,
    plan: &mut Plan,
) -> Result<(), Halt> {
    let halt = |reason| move |message| Halt { reason, message };
    // Identity comes first: no step is safe while a volume may belong to another cluster.
    plan.cluster_id.clone_from(&status.cluster_id);
    identity::check_predecessor(status, observed)
        .map_err(halt(HaltReason::PredecessorTerminating))?;
    plan.cluster_id =
        identity::cluster_id(status, observed).map_err(halt(HaltReason::StaleVolume))?;
    sites::check(desired, observed, plan)?;
    security::check_secret_names(observed).map_err(halt(HaltReason::NameConflict))?;
    security::plan_security(desired, status, observed, plan)
        .map_err(halt(HaltReason::SpecInvalid))?;
    adoption::check(desired, status, observed, plan).map_err(halt(HaltReason::AdoptionRefused))?;
    plan.losses = loss::losses(desired, status, observed);
    let cluster_id = plan.cluster_id.as_deref();
    let roster = roster::roster(desired, status, observed, cluster_id, &plan.losses)
        .map_err(halt(HaltReason::SpecInvalid))?;
    release::plan_slots(desired, status, observed, roster.slots, plan);
    plan.decommissioned = roster.decommissioned;
    plan.decommissions = roster.decommissions;
    plan.ignored = roster.ignored;
    plan.wanted = roster.wanted;
    plan.last_slots = roster.last_slots;
    plan.members = observed.view().map_or(0, ClusterView::local_members).max(plan.slots.len());
    if !plan.initialized && desired.joins() {
        let cause = observed.sites.join_refusal.as_deref();
        let cause = cause.unwrap_or("see its log, and the condition SitesConnected of every site");
        plan.waiting = Some(format!("waiting until a node has joined the other sites: {cause}"));
    } else if !plan.initialized {
        plan_bootstrap(desired, status, observed, fresh_id, plan)
            .map_err(halt(HaltReason::BootstrapVolumeLost))?;
    }
    Ok(())
}

/// Returns the delay until the next reconcile. Progress inside the database changes no Kubernetes
/// object, so no watch reports it and it has to be polled.
fn requeue_after(desired: &Desired, observed: &Observed, plan: &Plan, limits: &Limits) -> Duration {
    let moves_lease = plan.sites.writes.iter().any(|write| write.record.site.is_empty());
    let soon = moves_lease
        || plan.step != Step::None
        || (!plan.initialized && all_running(plan, observed));
    let upgrade = plan.upgrade.status.as_ref().map(|it| it.phase);
    let power = plan.power.status.as_ref().map(|it| it.state);
    if power == Some(PowerState::Stopped) && plan.resizes.is_empty() {
        return limits.requeue_settled;
    }
    let is_resting = |phase| {
        use UpgradePhase::{AwaitingFinalize, Refused, RolledBack};
        matches!(phase, AwaitingFinalize | Refused | RolledBack)
    };
    let active = plan.restarting.is_some()
        || plan.sites.lease_request.is_some()
        || plan.sites.removal.is_some()
        || plan.power.is_off
        || plan.restore.is_pending
        || upgrade.is_some_and(|phase| !is_resting(phase))
        || plan.decommissions.iter().any(PlannedDecommission::is_in_progress);
    let ranges = observed.view().and_then(|view| view.ranges).unwrap_or_default();
    let waiting = !plan.initialized
        || !all_ready(plan, observed)
        || gate::pending_repair(observed).is_some()
        || ranges.under_replicated > observed.dropped_under_replicated()
        || plan.closed_budget.is_some();
    let blocked = !plan.decommissions.is_empty()
        || !desired.spec.maintenance.is_empty()
        || !plan.resizes.is_empty()
        || upgrade == Some(UpgradePhase::AwaitingFinalize);
    let delays = [
        (soon, limits.requeue_soon),
        (active, limits.requeue_active),
        (waiting, limits.requeue_waiting),
        (desired.spec.multi_cluster.is_some(), limits.site_poll_interval),
        (blocked, limits.requeue_blocked),
    ];
    let delays = delays.into_iter().filter_map(|(applies, delay)| applies.then_some(delay));
    delays.fold(limits.requeue_settled, Duration::min)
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
        .filter(|p| !plan.should_decommission(&p.slot))
        .filter(|p| {
            !matches!(observed.responses.get(&p.slot), Some(NodeResponse::Uninitialized { .. }))
        })
        .map(|p| p.slot.to_string())
        .collect();
    if !unresponsive.is_empty() {
        plan.waiting = Some(format!("no answer yet from {}", unresponsive.join(", ")));
        return Ok(());
    }
    // A node from before a correction would join with its old version or locality.
    let outdated = plan.slots.iter().find(|planned| {
        let pod = observed.slots.get(&planned.slot).and_then(|view| view.pod.as_ref());
        pod.is_some_and(|pod| pod.revision != planned.revision)
            || desired.pool(&planned.slot.pool).is_none()
            || claims::is_retired(desired, status, observed, &planned.slot)
    });
    if let Some(slot) = outdated.map(|it| &it.slot).or(observed.terminating_pods.first()) {
        plan.waiting = Some(format!("{slot} does not match the corrected spec yet"));
        return Ok(());
    }
    let first_pool = desired.spec.pools.iter().find(|pool| pool.nodes > 0);
    let first_pool = first_pool.map(|pool| pool.name.as_str());
    let mut staying = plan.slots.iter().filter(|p| !plan.should_decommission(&p.slot));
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
fn all_running(plan: &Plan, observed: &Observed) -> bool {
    plan.slots.iter().all(|planned| {
        let pod = observed.slots.get(&planned.slot).and_then(|view| view.pod.as_ref());
        pod.is_some_and(|pod| pod.running)
    })
}

fn all_ready_or_slow(plan: &Plan, observed: &Observed) -> bool {
    let mut slots = plan.slots.iter().map(|planned| &planned.slot);
    slots.all(|it| observed.slow_pods.contains(it) || observed.pod(it).is_some_and(|pod| pod.ready))
}

fn all_ready(plan: &Plan, observed: &Observed) -> bool {
    plan.slots.iter().all(|planned| {
        let pod = observed.slots.get(&planned.slot).and_then(|view| view.pod.as_ref());
        pod.is_some_and(|pod| pod.ready)
    })
}

/// Returns the marks that make every claim follow the cluster's deletion protection, including the
/// claims of former nodes. An unreleased one would leave a deleted namespace in Terminating.
pub fn release_marks(is_protected: bool, observed: &Observed) -> Vec<(SlotName, VolumeMark)> {
    let claims = observed.volumes.iter();
    let claims = claims.filter(|(_, it)| !it.terminating && it.mark.released == is_protected);
    let mark = |old: &VolumeMark| VolumeMark { released: !is_protected, ..old.clone() };
    claims.map(|(slot, claim)| (slot.clone(), mark(&claim.mark))).collect()
}

/// Returns the volume marks that need to be written.
fn pending_marks(
    desired: &Desired,
    status: &CrdbClusterStatus,
    plan: &Plan,
    observed: &Observed,
) -> Vec<(SlotName, VolumeMark)> {
    let slots = || plan.slots.iter().map(|planned| &planned.slot).chain(&plan.decommissioned);
    let mut marks = release_marks(desired.is_protected, observed);
    marks.retain(|(slot, _)| !slots().any(|planned| planned == slot));
    let settings = declared_settings::recorded(status, observed);
    for slot in slots() {
        let Some(volume) = observed.volumes.get(slot) else { continue };
        if volume.terminating {
            continue;
        }
        let mut mark = volume.mark.clone();
        mark.labelled = true;
        mark.awaits_restore = plan.restore.is_pending;
        mark.released = !desired.is_protected;
        mark.settings = settings.iter().map(|row| row.name.clone()).collect();
        mark.size = volumes::newly_reached_size(desired, observed, slot).or(mark.size);
        if let Some(NodeResponse::Member { node_id, store_uuid, view }) =
            observed.responses.get(slot)
        {
            // The volume came back empty and holds a new node.
            if mark.store_uuid.as_ref().is_some_and(|marked| marked != store_uuid) {
                mark.membership = None;
            }
            mark.cluster_id = Some(view.cluster_id.clone());
            mark.node_id = Some(*node_id);
            mark.store_uuid = Some(store_uuid.clone());
        }
        if let Some(node) = observed.member(slot) {
            // For a volume whose store is unknown, record only that its node was decommissioned.
            if mark.store_uuid.is_some() || plan.decommissioned.contains(slot) {
                mark.membership = Some(node.membership.as_str().to_owned());
            }
        } else if plan.is_removed_before_join(slot)
            && plan.knows_members(observed)
            && mark.store_uuid.is_none()
        {
            mark.membership = Some(NEVER_JOINED.to_owned());
        }
        adoption::record(plan, &mut mark);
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
