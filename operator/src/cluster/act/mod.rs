//! Carries out a plan, without making decisions.
//!
//! ```text
//! apply the objects -> mark volumes and pods -> write site records -> resize volumes -> drains
//!   -> update the load balancer -> write settings -> create a restore or backup
//!   -> finalize an upgrade -> record and execute the step -> create databases
//!   -> write zone configurations
//! ```
//!
//! A name conflict skips everything except the last two, which involve no objects.

mod apply;
mod balancer;
mod databases;
mod jobs;
mod sites;
mod step;
mod upkeep;
mod zone_configs;

use std::sync::Arc;

use crdb_api::names::SlotName;
use crdb_operator_core::build::{Objects, build};
use crdb_operator_core::observed::{Observed, VolumeMark};
use crdb_operator_core::outcome::{Applied, Outcome};
use crdb_operator_core::plan::{Plan, Step};
use crdb_operator_core::planner::release_marks;
use crdb_operator_core::status;
use crdb_operator_core::validate::Desired;
use tokio::time::Instant;

pub(crate) use self::apply::delete;
pub(super) use self::apply::delete_if;
pub(crate) use self::jobs::create;
use self::step::StepExecutor;
use super::context::{Context, now};
use super::error::{Error, StepError};
use super::object::ClusterObject;
use super::state::{ClusterKey, LastApply};
use crate::fault::FaultPoint;

/// Carries out `plan`. The error of a failed step is returned with the outcome, because the status
/// is written even then. `watch_events` is the count from the start of the reconcile.
pub(super) async fn act(
    ctx: &Context,
    object: &mut ClusterObject<'_>,
    desired: &Desired,
    observed: &Observed,
    plan: &Plan,
    watch_events: u64,
) -> Result<(Outcome, Option<StepError>), Error> {
    if plan.read_only {
        follow_protection(ctx, object, observed).await?;
        return Ok((Outcome::default(), None));
    }
    // The objects may have been orphaned just now, by a deletion of this very cluster.
    if !observed.orphans.is_empty() {
        object.check_unchanged().await?;
    }
    let objects = build(desired, plan, &ctx.operator);
    let applied =
        apply_if_changed(ctx, object.key, desired, observed, objects, watch_events).await?;
    ctx.fault.hit(FaultPoint::Applied);
    let mut outcome = Outcome { applied, ..Outcome::default() };
    let error = match outcome.applied.conflicts.is_empty() {
        true => Box::pin(update_nodes(ctx, object, observed, plan, &mut outcome)).await?,
        false => None,
    };
    let (error, refused_eviction) = match error {
        Some(StepError::EvictionRefused(message)) => (None, Some(message)),
        error => (error, None),
    };
    let databases = Box::pin(databases::apply(ctx, object.key, observed, &plan.databases)).await;
    let zone_configs = zone_configs::write(ctx, desired, observed, &plan.zone_configs).await;
    let persistent = ctx.clusters.with(object.key, |state| state.is_failing_persistently());
    let step_error = error.as_ref().filter(|_| persistent).map(ToString::to_string);
    Ok((Outcome { step_error, refused_eviction, databases, zone_configs, ..outcome }, error))
}

/// Releases or protects the claims of a cluster that is otherwise left alone, because it is paused,
/// halted or invalid. Its namespace can be deleted all the same. A site also closes its budget,
/// because it will lose the disruption lease.
pub(super) async fn follow_protection(
    ctx: &Context,
    object: &ClusterObject<'_>,
    observed: &Observed,
) -> Result<(), Error> {
    Box::pin(sites::close_budget(ctx, object, observed)).await?;
    let marks = release_marks(object.cluster().is_protected(), observed);
    mark_volumes(ctx, &object.key.namespace, observed, &marks).await
}

async fn mark_volumes(
    ctx: &Context,
    namespace: &str,
    observed: &Observed,
    marks: &[(SlotName, VolumeMark)],
) -> Result<(), Error> {
    for (slot, mark) in marks {
        if let Some(volume) = observed.volume(slot) {
            apply::mark_volume(&ctx.client, namespace, slot, &volume.uid, mark).await?;
        }
    }
    for (slot, volume) in &observed.volumes {
        if volume.has_instance_label && !volume.terminating {
            apply::remove_instance_label(&ctx.client, namespace, slot).await?;
        }
    }
    Ok(())
}

/// Applies the objects, unless the same ones were applied recently and none has changed since.
async fn apply_if_changed(
    ctx: &Context,
    key: &ClusterKey,
    desired: &Desired,
    observed: &Observed,
    objects: Objects,
    watch_events: u64,
) -> Result<Applied, Error> {
    if let Some(last) = ctx.clusters.with(key, |state| state.last_apply.clone())
        && last.watch_events == watch_events
        && last.at.elapsed() < ctx.limits.reapply_interval
        && last.objects == objects
        && objects.apply.iter().all(|object| observed.owned.contains_key(&object.id()))
    {
        return Ok(last.applied.clone());
    }
    let owner = &desired.owner.uid;
    let applied = apply::apply(&ctx.client, &key.namespace, observed, &objects, owner).await?;
    if [&applied.conflicts, &applied.slot_conflicts, &applied.rejected]
        .iter()
        .all(|it| it.is_empty())
    {
        let last =
            LastApply { at: Instant::now(), watch_events, objects, applied: applied.clone() };
        ctx.clusters.with(key, |state| state.last_apply = Some(Arc::new(last)));
    }
    Ok(applied)
}

/// Makes the writes that concern single nodes, ending with the step. Returns the step's error, or
/// else that of another call to the database.
async fn update_nodes(
    ctx: &Context,
    object: &mut ClusterObject<'_>,
    observed: &Observed,
    plan: &Plan,
    outcome: &mut Outcome,
) -> Result<Option<StepError>, Error> {
    let (client, admin, namespace) = (&ctx.client, &ctx.admin, &object.key.namespace);
    mark_volumes(ctx, namespace, observed, &plan.marks).await?;
    for (slot, uid) in &plan.unready_pods {
        apply::mark_unready(client, namespace, &slot.pod(), uid, &now()).await?;
    }
    let executor = StepExecutor { client, admin, namespace, observed };
    let mut sites = Ok(());
    if !plan.sites.writes.is_empty() || plan.sites.removal.is_some() {
        object.check_unchanged().await?;
        ctx.check_leading().await?;
        sites = Box::pin(executor.update_sites(&plan.sites, ctx.fault)).await;
    }
    outcome.refused_resizes = executor.resize(&plan.resizes).await?;
    outcome.is_drained = executor.drain_all(&plan.power).await;
    // A failure here must not block the step, which may be the repair of the node at fault.
    let upkeep = sites.and(executor.renew_drains(&plan.drained).await);
    let upkeep = upkeep.and(executor.update_balancer(&plan.balancer).await);
    let mut upkeep = upkeep.and(executor.write_settings(plan, &mut outcome.settings).await);
    upkeep = upkeep.and(Box::pin(jobs::update(client, namespace, plan)).await);
    if plan.upgrade.finalizes {
        object.check_unchanged().await?;
        ctx.check_leading().await?;
        upkeep = upkeep.and(executor.finalize_upgrade().await);
    }
    if plan.step == Step::None {
        return Ok(upkeep.err());
    }
    match status::record(&object.status(), plan, &now()) {
        Some(recorded) => object.write_status(&recorded).await?,
        // An earlier reconcile recorded the step, but the spec may have changed during this one.
        None => object.check_unchanged().await?,
    }
    ctx.fault.hit(FaultPoint::Recorded);
    // The record alone would not stop a former leader that resumes after a long pause.
    ctx.check_leading().await?;
    let executed = executor.execute(&plan.step).await;
    ctx.fault.hit(FaultPoint::Executed);
    Ok(executed.and(upkeep).err())
}
