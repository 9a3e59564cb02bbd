//! Polls one database node between reconciles, to notice failures quickly and cheaply.
//!
//! Watches report every change in Kubernetes, but a dead database node changes nothing there for
//! most of a minute, and a full reconcile is too expensive to run every few seconds. So the
//! controller requeues at the poll interval, and skips the reconcile if nothing has changed.
//!
//! Invariant: a reconcile is skipped only if it is not due yet, the CrdbCluster has the version
//! that the last reconcile read or wrote, no watch event has arrived since that reconcile began,
//! and the polled node reports the same health.

use std::time::Duration;

use crdb_operator_core::observed::Observed;
use kube::ResourceExt as _;
use kube::runtime::controller::Action;
use tokio::time::Instant;

use super::context::Context;
use super::object::ClusterObject;
use super::state::{ClusterKey, HealthSummary, LastReconcile};

/// Records a successful reconcile, and schedules the first poll after it. `watch_events` is the
/// count from the start of the reconcile.
pub(super) fn schedule(
    ctx: &Context,
    object: &ClusterObject<'_>,
    observed: &Observed,
    watch_events: u64,
    requeue_after: Duration,
) -> Action {
    let gateway = ctx.admin.gateway(&object.key.namespace, observed);
    let last = LastReconcile {
        next_due: Instant::now() + requeue_after,
        resource_version: object.cluster().resource_version(),
        watch_events,
        health: gateway.zip(observed.view().map(HealthSummary::of)),
    };
    ctx.clusters.with(object.key, |state| state.last_reconcile = Some(last));
    Action::requeue(requeue_after.min(ctx.limits.health_poll_interval))
}

/// Returns the delay until the next poll, or `None` if the cluster needs a reconcile now.
pub(super) async fn poll(
    ctx: &Context,
    key: &ClusterKey,
    resource_version: Option<String>,
) -> Option<Duration> {
    // Taken, and put back only if nothing changed: a failed reconcile must not be skipped later.
    let (last, watch_events) =
        ctx.clusters.with(key, |state| (state.last_reconcile.take(), state.watch_events));
    let last = last?;
    let left = last.next_due.saturating_duration_since(Instant::now());
    if left.is_zero()
        || watch_events != last.watch_events
        || resource_version != last.resource_version
    {
        return None;
    }
    if let Some((node, health)) = &last.health
        && ctx.admin.status(node).await.view().map(HealthSummary::of).as_ref() != Some(health)
    {
        tracing::debug!(cluster = %key, "the health of the database changed");
        return None;
    }
    ctx.clusters.with(key, |state| state.last_reconcile = Some(last));
    Some(left.min(ctx.limits.health_poll_interval))
}
