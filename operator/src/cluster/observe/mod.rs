//! Reads everything that the planner needs to know about a cluster.
//!
//! The reads form three rounds, because each determines the targets of the next:
//!
//! ```text
//! Kubernetes objects -> the status of every running node -> concurrently, from a gateway node:
//!                       cluster settings, decommission queries, zone configurations
//! ```
//!
//! A failed Kubernetes request fails the reconcile. A failed database request only leaves a gap in
//! the observation, and the planner postpones whatever depends on it.

mod balancer;
mod certificate_request;
mod database;
mod egress;
mod events;
mod failure;
mod image_check;
mod jobs;
mod kubernetes;
mod leftovers;
mod machines;
mod sites;
mod storage_classes;

use crdb_api::conditions;
use crdb_operator_core::observed::{ClusterView, Observed};
use crdb_operator_core::planner::DecommissionQueries;
use crdb_operator_core::validate::Desired;
use kube::ResourceExt as _;

pub(super) use self::kubernetes::{ClusterRef, claims, is_owned, read_objects, volume_view};
use super::context::{Context, now};
use super::object::ClusterObject;

/// Starts an observation with the cluster's Kubernetes objects.
pub(super) async fn observe_objects(
    ctx: &Context,
    object: &ClusterObject<'_>,
) -> Result<Observed, kube::Error> {
    let (key, uid) = (object.key, object.cluster().uid().unwrap_or_default());
    let cluster = ClusterRef { name: &key.name, namespace: &key.namespace, uid: &uid };
    let mut observed = read_objects(&ctx.client, &cluster, &ctx.limits).await?;
    observed.trust_domain = Some(ctx.trust_domain.clone());
    sites::read_spec(object.cluster(), &mut observed);
    Box::pin(jobs::read(&ctx.client, object.cluster(), &mut observed)).await;
    observed.has_leftover_certificates =
        Box::pin(leftovers::has_certificates(&ctx.client, object.cluster(), &observed)).await?;
    if ctx.allowlist.lacks_issuer(object.cluster()) {
        observed.certificate_request =
            Box::pin(certificate_request::read(&ctx.client, object.cluster())).await?;
    }
    // Events only explain a failure, so the repairs go on without them.
    if let Err(error) = events::diagnose(&ctx.client, &key.namespace, &mut observed).await {
        tracing::warn!(%error, "cannot read the events of pods that do not start");
    }
    Ok(observed)
}

/// Completes an observation, whose Secrets are the credentials for the database. `desired` is
/// `None` for an invalid spec, and then only the nodes' statuses and certificates are read.
pub(super) async fn observe_database(
    ctx: &Context,
    object: &ClusterObject<'_>,
    desired: Option<&Desired>,
    objects: Observed,
) -> Observed {
    let mut observed = observe_nodes(ctx, object, objects.clone()).await;
    let Some(desired) = desired else { return observed };
    // The queries need a quorum. Their timeouts must not delay the report that it is lost.
    let is_available = conditions::is_true(&object.status().conditions, conditions::AVAILABLE);
    let mut latest = observed.clone();
    let outage = async {
        while !latest.view().is_some_and(ClusterView::has_lost_quorum) {
            tokio::time::sleep(ctx.limits.health_poll_interval).await;
            latest = observe_nodes(ctx, object, objects.clone()).await;
        }
        latest
    };
    tokio::select! {
        biased;
        latest = Box::pin(outage), if is_available => observed = latest,
        () = Box::pin(query(ctx, object, desired, &mut observed)) => {}
    }
    observed.repair = ctx.clusters.with(object.key, |state| {
        state.repair = observed.track_repair(state.repair.clone(), &now(), &ctx.limits);
        state.repair.clone()
    });
    let stalled_after = i64::from(desired.spec.decommission_policy.stalled_after_seconds);
    observed.ignore_stalls_after(now().0.as_second() - stalled_after);
    observed
}

/// Adds the statuses and the certificates of the nodes.
async fn observe_nodes(
    ctx: &Context,
    object: &ClusterObject<'_>,
    mut observed: Observed,
) -> Observed {
    let key = object.key;
    observed.responses = database::statuses(ctx, key, &observed).await;
    observed.set_aside_foreign_slots(object.status().cluster_id.as_deref());
    if observed.secrets.is_some() {
        observed.certificates = database::certificates(ctx, key, &observed).await;
    }
    observed.infer_decommissioned_from_marks();
    observed.recognize_slow_pods(&ctx.limits);
    observed.discount_time_off(object.status().power.as_ref());
    let ranges = observed.view().and_then(|view| view.ranges).unwrap_or_default();
    observed.unavailable_for =
        ctx.clusters.with(key, |state| state.unavailable_for(ranges.unavailable > 0));
    observed
}

/// Adds the machines, the storage classes and the results of the queries to a gateway node.
async fn query(
    ctx: &Context,
    object: &ClusterObject<'_>,
    desired: &Desired,
    observed: &mut Observed,
) {
    let key = object.key;
    let applied_at = ctx.clusters.with(key, |state| state.databases_applied_at);
    observed.databases_applied_recently =
        applied_at.is_some_and(|at| at.elapsed() < ctx.limits.reapply_interval);
    observed.machines = machines::read(ctx, key, desired, observed).await;
    observed.retaining_classes = storage_classes::read(&ctx.client, desired, observed).await;
    Box::pin(sites::read(ctx, key, desired, observed)).await;
    let queries = DecommissionQueries::select(desired, &object.status(), observed);
    let together = queries.as_ref().map(|queries| queries.together.clone()).unwrap_or_default();
    let (settings, joint_preflight, (preflights, progress), zone_configs) = tokio::join!(
        database::settings(ctx, key, observed),
        database::joint_preflight(ctx, key, observed, together),
        database::decommissions(ctx, key, observed, queries),
        database::zone_configs(ctx, desired, observed),
    );
    observed.balancer.settings = settings;
    observed.preflights = preflights;
    observed.joint_preflight = joint_preflight;
    observed.progress = progress;
    observed.zone_configs_error = zone_configs.as_ref().and_then(|it| it.as_ref().err()).cloned();
    observed.zone_configs = zone_configs.and_then(Result::ok);
}
