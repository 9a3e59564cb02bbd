//! One reconcile of one cluster.
//!
//! ```text
//! validate -> observe (I/O) -> admit -> plan -> act (I/O) -> status -> write changes (I/O)
//! ```
//!
//! Certificates are tended during the observation, whatever the later stages decide: first what
//! needs no node, so that the operator can log in, and then what the nodes' reports allow.
//!
//! Each other stage runs once, and no stage changes the result of an earlier one. `act` reads only
//! to guard a write or to learn its result, and never to choose a different action.
//!
//! Invariants:
//! 1. A reconcile does not depend on what triggered it, and is correct without the caches and
//!    timers in [`super::state`].
//! 2. A disruptive step is recorded in `status.operation` before it is executed, and the
//!    CrdbCluster must then be unchanged since it was read. A stale reconcile stops there.
//! 3. The Lease is read again before each step, so only the leader executes steps.
//! 4. A reconcile never sleeps. If it has to wait, it returns and is requeued.
//! 5. Anything that blocks work on a cluster is reported in its status, not only in the log.

use std::time::Duration;

use crdb_api::v1alpha1::VolumePolicy;
use crdb_operator_core::certificates::{self, Policy};
use crdb_operator_core::observed::Observed;
use crdb_operator_core::planner::plan;
use crdb_operator_core::status::{self, StatusInputs};
use crdb_operator_core::validate::{Desired, validate};
use kube::runtime::controller::Action;

use super::act::{act, follow_protection};
use super::certificates::Certificates;
use super::context::{Context, now};
use super::error::Error;
use super::object::ClusterObject;
use super::observe::{observe_database, observe_objects};
use super::state::ClusterKey;
use super::{health_poll, teardown};
use crate::fault::FaultPoint;

/// Reconciles a cluster, whether it is live or deleted.
pub(super) async fn reconcile(ctx: &Context, key: &ClusterKey) -> Result<Action, Error> {
    let is_deleted =
        |object: &ClusterObject<'_>| object.cluster().metadata.deletion_timestamp.is_some();
    // Without the finalizer, the garbage collector deletes the objects and the volumes are kept.
    let object = ClusterObject::read(ctx, key).await?;
    let Some(mut object) = object.filter(|it| !is_deleted(it) || it.has_finalizer()) else {
        ctx.forget(key);
        return Ok(Action::await_change());
    };
    // Boxed: the futures are large.
    let result = if is_deleted(&object) {
        Box::pin(teardown::tear_down(ctx, &mut object)).await
    } else {
        Box::pin(reconcile_live(ctx, &mut object)).await
    };
    if let Err(error @ Error::Kube(_)) = &result
        && ctx.clusters.with(key, |state| state.is_failing_persistently())
    {
        report_failure(ctx, &mut object, error).await;
    }
    result
}

/// Reports in the status that a reconcile was abandoned at its timeout.
pub(super) async fn report_timeout(ctx: &Context, key: &ClusterKey, error: &Error) {
    let report = async {
        match ClusterObject::read(ctx, key).await {
            Ok(Some(mut object)) => report_failure(ctx, &mut object, error).await,
            Ok(None) => {}
            Err(error) => tracing::debug!(%error, "cannot report the timeout in the status"),
        }
    };
    if tokio::time::timeout(ctx.limits.call_timeout, Box::pin(report)).await.is_err() {
        tracing::debug!("cannot report the timeout in the status");
    }
}

async fn report_failure(ctx: &Context, object: &mut ClusterObject<'_>, error: &Error) {
    let new = status::failed(object.cluster(), &error.to_string(), &ctx.limits, &now());
    if let Err(error) = object.report(&new).await {
        tracing::debug!(%error, "cannot report the failure in the status");
    }
}

/// Reconciles a cluster that is not being deleted.
async fn reconcile_live(ctx: &Context, object: &mut ClusterObject<'_>) -> Result<Action, Error> {
    let limits = &ctx.limits;
    // The finalizer follows the policy even if the rest of the spec is invalid or paused.
    let policy = object.cluster().spec.deletion_policy.when_deleted;
    object.set_finalizer(policy == VolumePolicy::Delete).await?;
    // Read before observing, so that any later watch event causes another reconcile.
    let watch_events = ctx.clusters.with(object.key, |state| state.watch_events);

    let desired = validate(object.cluster());
    let (observed, policy, certificates_due) =
        Box::pin(observe(ctx, object, desired.as_ref().ok())).await?;
    ctx.fault.hit(FaultPoint::Observed);
    let desired = match desired.and_then(|it| ctx.allowlist.admit(it, &observed)) {
        Ok(desired) => desired,
        Err(violations) => {
            follow_protection(ctx, object, &observed).await?;
            let new = status::invalid(object.cluster(), &observed, &violations, limits, &now());
            object.report(&new).await?;
            return Ok(Action::requeue(limits.requeue_invalid.min(certificates_due)));
        }
    };

    let fresh_id = uuid::Uuid::new_v4().to_string();
    let plan = plan(&desired, &object.status(), &observed, &fresh_id, limits);

    let (outcome, step_error) = act(ctx, object, &desired, &observed, &plan, watch_events).await?;

    let inputs = StatusInputs {
        desired: &desired,
        policy: policy.as_ref(),
        before: &object.status(),
        observed: &observed,
        plan: &plan,
        outcome: &outcome,
        limits,
    };
    let new = status::status(&inputs, &now());
    object.report(&new).await?;
    ctx.fault.hit(FaultPoint::StatusWritten);

    if let Some(error) = step_error {
        return Err(Error::Step(error));
    }
    let requeue_after = status::requeue_after(&plan, &outcome, &new, limits).min(certificates_due);
    Ok(health_poll::schedule(ctx, object, &observed, watch_events, requeue_after))
}

/// Observes a cluster and brings its certificates up to date. Also returns their policy, and the
/// delay after which they need another reconcile.
async fn observe(
    ctx: &Context,
    object: &ClusterObject<'_>,
    desired: Option<&Desired>,
) -> Result<(Observed, Option<Policy>, Duration), Error> {
    let mut observed = observe_objects(ctx, object).await?;
    let cluster = Box::new(ctx.allowlist.confine(object.cluster(), &observed));
    let Some(mut secrets) = Certificates::read(ctx, &cluster, &observed).await? else {
        return Ok((observe_database(ctx, object, desired, observed).await, None, Duration::MAX));
    };
    secrets.converge(&mut observed).await?;
    let mut observed = observe_database(ctx, object, desired, observed).await;
    // Read before the last writes are planned, so that no deadline falls between the two.
    let now = now().0.as_second();
    secrets.converge(&mut observed).await?;
    secrets.refresh_pods(&observed).await?;
    let due = certificates::requeue_after(&secrets.policy, &observed, now, &ctx.limits);
    Ok((observed, Some(secrets.policy), due))
}
