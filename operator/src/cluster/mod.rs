//! Reconciles one CrdbCluster: observe, validate, plan, build, apply, record and execute one
//! step, status.
//!
//! What it is not: a place for decisions. `validate`, `plan`, `build` and `status` are pure and
//! tested by the scripts in `testscripts/`; this module reads, calls them, and writes.
//!
//! ```text
//! observe (I/O) -> validate -> plan -> build -> apply (I/O) -> record, execute one step (I/O)
//!     -> zone configurations (I/O) -> status (one write, only when it changed)
//! ```
//!
//! Invariants:
//! 1. a pass assumes nothing about why it runs and nothing about the pass before;
//! 2. a disruptive step is in `status.operation` before it is done, and the object of the cluster
//!    is then still the one that was read, so a stale pass stops there;
//! 3. before a step is done, the Lease is read once more: only the leader does steps;
//! 4. a pass that must wait returns: nothing sleeps in here;
//! 5. whatever keeps a cluster from being worked on is told in its status, not in logs alone.

mod apply;
mod balancer;
mod build;
mod claims;
mod controller;
mod decommission;
mod events;
mod execute;
mod failure;
mod loss;
mod maintenance;
mod observe;
pub(crate) mod observed;
mod placement;
mod plan;
mod pod_template;
mod preconditions;
mod pulse;
mod restart;
mod slots;
mod status;
mod teardown;
mod validate;

#[cfg(test)]
mod script;
#[cfg(test)]
mod simulation;

use std::sync::Arc;
use std::time::Duration;

pub(crate) use build::OperatorIdentity;
use controller::Verdicts;
pub(crate) use controller::{Context, Table, run};
use crdb_api::v1alpha1::{CrdbCluster, CrdbClusterStatus, Reconcile};
use crdb_api::{conditions, keys};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::api::{Api, Patch, PatchParams};
use kube::runtime::controller::Action;
use kube::runtime::events::{Event, EventType};
use kube::{Resource as _, ResourceExt as _};
use observe::ClusterRef;
use observed::Observed;
use plan::{Plan, Step};
use serde_json::json;
use status::Applied;
use tokio::time::Instant;
use validate::Desired;

use crate::fault::FaultPoint;

/// Wait after a name conflict: the other object may be on its way out.
const CONFLICT_RECHECK: Duration = Duration::from_secs(5);
/// How long objects may go without being written again: changes of some kinds are not watched.
const WRITE_AGAIN_AFTER: Duration = Duration::from_secs(300);
/// How often a cluster with an invalid spec is looked at: whether it serves is still reported.
const INVALID_RECHECK: Duration = Duration::from_secs(60);

/// Why a pass failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    /// The stored object is not a CrdbCluster.
    #[error("the object cannot be decoded: {0}")]
    Undecodable(String),
    /// Something was changed in between: look again.
    #[error("the object changed while it was worked on")]
    Conflict,
    /// Another process leads now: this one may do nothing that cannot be taken back.
    #[error("another process holds the lease")]
    NotLeading,
    /// The API server failed or refused.
    #[error("Kubernetes API: {}", told(.0))]
    Kube(#[source] Box<kube::Error>),
    /// The pass did not end in time; it was dropped where it stood, as if the process had ended.
    #[error("the pass took longer than {0:?}")]
    Timeout(Duration),
    /// A step failed.
    #[error(transparent)]
    Step(#[from] execute::StepError),
}

impl Error {
    /// One stable word for metrics, events and logs.
    pub(crate) fn reason(&self) -> &'static str {
        match self {
            Error::Undecodable(_) => "Undecodable",
            Error::Conflict => "Conflict",
            Error::NotLeading => "NotLeading",
            Error::Kube(_) => "KubernetesApi",
            Error::Timeout(_) => "Late",
            Error::Step(_) => "StepFailed",
        }
    }
}

impl From<kube::Error> for Error {
    fn from(error: kube::Error) -> Error {
        match error {
            kube::Error::Api(status) if status.is_conflict() => Error::Conflict,
            error => Error::Kube(Box::new(error)),
        }
    }
}

/// What the API server said, without the client's wrapping.
fn told(error: &kube::Error) -> String {
    match error {
        kube::Error::Api(status) => status.message.clone(),
        error => error.to_string(),
    }
}

/// The present, in the whole seconds that the API stores.
fn now() -> Time {
    let now = jiff::Timestamp::now();
    Time(jiff::Timestamp::from_second(now.as_second()).unwrap_or(now))
}

/// One pass over one cluster.
async fn pass(ctx: &Context, namespace: &str, name: &str) -> Result<Action, Error> {
    let api: Api<CrdbCluster> = Api::namespaced(ctx.client.clone(), namespace);
    // Read anew: the record of a step must be based on what is stored now.
    let Some(mut cluster) = api.get_opt(name).await? else {
        ctx.forget(namespace, name);
        return Ok(Action::await_change());
    };
    let deleted = cluster.metadata.deletion_timestamp.is_some();
    if deleted && !teardown::has_finalizer(&cluster) {
        // Everything of the cluster is garbage collected; volumes stay.
        ctx.forget(namespace, name);
        return Ok(Action::await_change());
    }
    let result = if deleted {
        Box::pin(teardown::tear_down(ctx, &api, namespace, &cluster)).await
    } else {
        Box::pin(work(ctx, &api, namespace, &mut cluster)).await
    };
    if let Err(error @ Error::Kube(_)) = &result
        && ctx.fails_again(namespace, name)
    {
        let new = status::failed(&cluster, error.to_string(), &now());
        if let Err(error) = write_status(ctx, &api, &mut cluster, new).await {
            tracing::debug!(%error, "the failure could not be reported");
        }
    }
    result
}

/// What a pass does to a cluster that is there to stay.
async fn work(
    ctx: &Context,
    api: &Api<CrdbCluster>,
    namespace: &str,
    cluster: &mut CrdbCluster,
) -> Result<Action, Error> {
    teardown::sync_finalizer(api, cluster).await?;
    let (name, uid) = (cluster.name_any(), cluster.uid().unwrap_or_default());
    let cluster = ClusterRef { name: &name, namespace, uid: &uid };
    let key = format!("{namespace}/{name}");
    // What is touched from now on calls for another pass.
    let touches = ctx.touches.get(&key).unwrap_or(0);
    let mut observed = observe::observe(&ctx.client, &ctx.admin, &cluster).await?;
    let unavailable = observed.view().and_then(|view| view.ranges).unwrap_or_default().unavailable;
    observed.unavailable_for = ctx.unavailable_for(&key, unavailable > 0);
    ctx.fault.hit(FaultPoint::Observed);
    let desired = match validate::validate(cluster) {
        Ok(desired) => desired,
        Err(violations) => {
            let new = status::invalid(cluster, &observed, &violations, &now());
            write_status(ctx, api, cluster, new).await?;
            return Ok(Action::requeue(INVALID_RECHECK));
        }
    };
    let stored = cluster.status.clone().unwrap_or_default();
    let fresh_id = uuid::Uuid::new_v4().to_string();
    // A first plan tells whom the database has to be asked about.
    let draft = plan::plan(&desired, &stored, &observed, &fresh_id);
    ask_departures(ctx, &desired, &draft, &mut observed).await;
    let mut plan = plan::plan(&desired, &stored, &observed, &fresh_id);
    let mut failed = None;
    let mut applied = Applied::default();
    let acts = plan.halt.is_none() && desired.spec.reconcile == Reconcile::Enabled;
    if acts {
        let objects = build::build(&desired, &plan, &ctx.operator);
        applied = bring_about(ctx, &key, touches, &desired, &observed, objects).await?;
        ctx.fault.hit(FaultPoint::Applied);
        if applied.conflicts.is_empty() {
            failed = act(ctx, api, cluster, &desired, &observed, &plan).await?;
        } else {
            plan.step = Step::None;
            plan.requeue_after = CONFLICT_RECHECK;
        }
    } else {
        plan.step = Step::None;
    }
    if let Some(error) = &failed
        && ctx.fails_again(namespace, &name)
    {
        applied.failed = Some(error.to_string());
    }
    observed.zone_configs = placement::reconcile(ctx, &desired, &observed, acts).await;
    let before = cluster.status.clone().unwrap_or_default();
    let new = status::status(&desired, &before, &observed, &plan, &applied, &now());
    if let Some(sooner) = placement::requeue_after(&new.zone_configs) {
        plan.requeue_after = plan.requeue_after.min(sooner);
    }
    write_status(ctx, api, cluster, new).await?;
    ctx.fault.hit(FaultPoint::StatusWritten);
    match failed {
        Some(error) => Err(error),
        None => {
            let version = cluster.resource_version().unwrap_or_default();
            let next_pass = plan.requeue_after;
            Ok(pulse::rest(ctx, (namespace, &name), touches, version, &observed, next_pass))
        }
    }
}

/// The objects of a cluster as they were written last.
pub(crate) struct Written {
    objects: build::Objects,
    /// How often objects of the cluster had been touched before.
    touches: u64,
    at: Instant,
    applied: Applied,
}

/// Applies the objects, unless they are those of the last time and nobody has touched any since.
async fn bring_about(
    ctx: &Context,
    key: &str,
    touches: u64,
    desired: &Desired,
    observed: &Observed,
    objects: build::Objects,
) -> Result<Applied, Error> {
    let present = objects.apply.iter().all(|object| observed.owned.contains_key(&object.id()));
    let holds = |last: &Arc<Written>| {
        present
            && last.touches == touches
            && last.at.elapsed() < WRITE_AGAIN_AFTER
            && last.objects == objects
    };
    if let Some(last) = ctx.written.get(key).filter(holds) {
        return Ok(last.applied.clone());
    }
    let (client, owner) = (&ctx.client, &desired.owner.uid);
    let applied = apply::apply(client, &desired.namespace, observed, &objects, owner).await?;
    if applied.conflicts.is_empty() && applied.rejected.is_empty() {
        let written = Written { objects, touches, at: Instant::now(), applied: applied.clone() };
        ctx.written.insert(key, Arc::new(written));
    }
    Ok(applied)
}

/// Asks the database whether nodes can leave and how far others are. Of nodes that nobody wants to
/// leave an answer of a moment ago will do.
async fn ask_departures(ctx: &Context, desired: &Desired, draft: &Plan, observed: &mut Observed) {
    if draft.halt.is_some() || !draft.initialized {
        return;
    }
    let (admin, namespace) = (&ctx.admin, &desired.namespace);
    let queries = observe::DecommissionQueries::of(draft, observed);
    let key = format!("{namespace}/{}", desired.name);
    let nodes = queries.reported;
    if let Some(known) = ctx.preflights.get(&key).filter(|known| known.hold_for(&nodes)) {
        observed.preflights.extend(known.found);
    } else {
        observe::ask_departures(admin, namespace, observed, &nodes, &[]).await;
        let found = observed.preflights.clone();
        ctx.preflights.insert(&key, Verdicts { at: Instant::now(), nodes, found });
    }
    let (judged, leaving) = (&queries.judged, &queries.leaving);
    observe::ask_departures(admin, namespace, observed, judged, leaving).await;
    let patience = i64::from(desired.spec.decommission_policy.stalled_after_seconds);
    observed.ignore_stalls_after(now().0.as_second() - patience);
}

/// Marks volumes, takes pods out of the Services whose nodes are silent, records the step and does
/// it. A step that fails is returned beside: the status is written all the same.
async fn act(
    ctx: &Context,
    api: &Api<CrdbCluster>,
    cluster: &mut CrdbCluster,
    desired: &Desired,
    observed: &Observed,
    plan: &Plan,
) -> Result<Option<Error>, Error> {
    for (slot, mark) in &plan.marks {
        if let Some(volume) = observed.volumes.get(slot) {
            let (client, namespace) = (&ctx.client, &desired.namespace);
            apply::mark_volume(client, namespace, slot, &volume.uid, mark).await?;
        }
    }
    for (slot, uid) in &plan.unready_pods {
        apply::mark_unready(&ctx.client, &desired.namespace, &slot.pod(), uid, &now()).await?;
    }
    let (client, admin, namespace) = (&ctx.client, &ctx.admin, &desired.namespace);
    let executor = execute::StepExecutor { client, admin, namespace, observed };
    // What fails here keeps no step from being done: it may be the repair of the very node.
    let renewed = executor.renew_drains(&plan.drained).await;
    let renewed = renewed.and(executor.update_balancer(&plan.balancer).await);
    if plan.step == Step::None {
        return Ok(renewed.err().map(Error::Step));
    }
    let before = cluster.status.clone().unwrap_or_default();
    if let Some(recorded) = status::record(&before, plan, &now()) {
        patch_status(api, cluster, &recorded).await?;
        publish(ctx, cluster, &before, &recorded).await;
    } else {
        // Recorded by an earlier pass: the spec may have changed since this one began all the same.
        check_unchanged(api, cluster).await?;
    }
    ctx.fault.hit(FaultPoint::Recorded);
    // The record alone does not stop a process that resumes a step after a long pause.
    check_leading(ctx).await?;
    let done = executor.execute(&plan.step).await;
    ctx.fault.hit(FaultPoint::Executed);
    Ok(done.and(renewed).err().map(Error::Step))
}

/// Fails if the stored object is no longer the one that this pass read.
async fn check_unchanged(api: &Api<CrdbCluster>, cluster: &CrdbCluster) -> Result<(), Error> {
    let stored = api.get_metadata_opt(&cluster.name_any()).await?;
    let version = stored.and_then(|stored| stored.resource_version());
    if version == cluster.resource_version() { Ok(()) } else { Err(Error::Conflict) }
}

/// Reads the Lease, and fails if another process holds it.
async fn check_leading(ctx: &Context) -> Result<(), Error> {
    if ctx.leadership.holds().await? { Ok(()) } else { Err(Error::NotLeading) }
}

/// Writes a status if it is worth it, and tells what changed.
async fn write_status(
    ctx: &Context,
    api: &Api<CrdbCluster>,
    cluster: &mut CrdbCluster,
    new: CrdbClusterStatus,
) -> Result<(), Error> {
    let old = cluster.status.clone().unwrap_or_default();
    ctx.metrics.observe_conditions(
        &cluster.namespace().unwrap_or_default(),
        &cluster.name_any(),
        &new.conditions,
    );
    let key = format!("{}/{}", cluster.namespace().unwrap_or_default(), cluster.name_any());
    if status::worth_writing(&old, &new, ctx.since_last_write(&key)) {
        patch_status(api, cluster, &new).await?;
        ctx.note_write(&key);
        publish(ctx, cluster, &old, &new).await;
    }
    Ok(())
}

/// Writes the whole status, on condition that the object is still the one that was read.
async fn patch_status(
    api: &Api<CrdbCluster>,
    cluster: &mut CrdbCluster,
    status: &CrdbClusterStatus,
) -> Result<(), Error> {
    let name = cluster.name_any();
    let object = json!({
        "apiVersion": CrdbCluster::api_version(&()),
        "kind": CrdbCluster::kind(&()),
        "metadata": {"name": name, "resourceVersion": cluster.resource_version()},
        "status": status,
    });
    let params = PatchParams::apply(keys::STATUS_MANAGER).force();
    *cluster = api.patch_status(&name, &params, &Patch::Apply(&object)).await?;
    Ok(())
}

async fn publish(
    ctx: &Context,
    cluster: &CrdbCluster,
    old: &CrdbClusterStatus,
    new: &CrdbClusterStatus,
) {
    for notice in events::events(old, new) {
        let type_ = if notice.warning { EventType::Warning } else { EventType::Normal };
        let event = Event {
            type_,
            reason: notice.reason,
            note: Some(notice.note.chars().take(1000).collect()),
            action: notice.action.to_owned(),
            secondary: None,
        };
        ctx.publish(&event, &cluster.object_ref(&())).await;
    }
    if conditions::is_true(&new.conditions, conditions::DEGRADED)
        && !conditions::is_true(&old.conditions, conditions::DEGRADED)
    {
        let condition = conditions::find(&new.conditions, conditions::DEGRADED);
        let reason = condition.map_or("", |condition| condition.reason.as_str());
        tracing::warn!(cluster = cluster.name_any(), reason, "the cluster is degraded");
    }
}
