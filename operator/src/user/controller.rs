//! The controller loop for CrdbUsers.
//!
//! Only CrdbUsers are watched. Their Secrets and clusters are polled by name, because a watch would
//! need the right to list every Secret.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crdb_api::v1alpha1::CrdbUser;
use crdb_operator_core::user::Password;
use futures::StreamExt as _;
use kube::ResourceExt as _;
use kube::api::Api;
use kube::core::DeserializeGuard;
use kube::runtime::controller::{self, Action, Controller};
use kube::runtime::reflector::Store;
use kube::runtime::watcher;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::reconcile::reconcile;
use crate::cluster::{Context, Error};

/// A CrdbUser that may have failed to decode, so that one bad object does not break the watch.
type Guarded = DeserializeGuard<CrdbUser>;

/// The maximum number of users that are reconciled concurrently.
const CONCURRENCY: u16 = 4;

/// The in-memory state of one CrdbUser. Losing it costs one call to the database.
#[derive(Clone)]
struct UserState {
    /// The generation that was last reconciled.
    generation: Option<i64>,
    /// The time of the next reconcile of that generation.
    due: Instant,
    /// The time at which the database last accepted the user.
    applied_at: Option<Instant>,
    /// The password that it last accepted.
    applied_password: Option<Password>,
}

struct Users {
    ctx: Arc<Context>,
    store: Store<Guarded>,
    /// The states by UID.
    states: Mutex<HashMap<String, UserState>>,
}

impl Users {
    fn states(&self) -> MutexGuard<'_, HashMap<String, UserState>> {
        self.states.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the cached CrdbUsers that name the same SQL user as `user`.
    fn namesakes(&self, user: &CrdbUser) -> Vec<CrdbUser> {
        let all = self.store.state();
        let same = all.iter().filter_map(|it| it.0.as_ref().ok()).filter(|other| {
            other.metadata.namespace == user.metadata.namespace
                && other.username() == user.username()
        });
        same.cloned().collect()
    }

    /// Stores a state, and drops those of deleted users, for which no reconcile runs.
    fn remember(&self, uid: String, state: UserState) {
        let stale = self.ctx.limits.reconcile_timeout;
        let mut all = self.states();
        all.retain(|_, it| it.due.elapsed() < stale);
        all.insert(uid, state);
    }
}

/// Reconciles the users of one namespace, or of all, until `stop`.
pub(crate) async fn run(ctx: Arc<Context>, namespace: Option<String>, stop: CancellationToken) {
    let api: Api<Guarded> = match &namespace {
        Some(namespace) => Api::namespaced(ctx.client.clone(), namespace),
        None => Api::all(ctx.client.clone()),
    };
    let config =
        controller::Config::default().debounce(ctx.limits.debounce).concurrency(CONCURRENCY);
    let controller = Controller::new(api, watcher::Config::default()).with_config(config);
    let _exported = ctx.metrics.export(controller.store());
    let users = Arc::new(Users { ctx, store: controller.store(), states: Mutex::default() });
    let reconciles =
        controller.graceful_shutdown_on(stop.clone().cancelled_owned()).run(handle, retry, users);
    let reconciles = reconciles.for_each(|result| async move {
        if let Err(controller::Error::QueueError(error)) = result {
            tracing::warn!(%error, "the watch of CrdbUsers failed");
        }
    });
    Box::pin(reconciles).await;
}

async fn handle(object: Arc<Guarded>, users: Arc<Users>) -> Result<Action, Error> {
    let user = object.0.as_ref().map_err(|it| Error::Undecodable(it.error.to_string()))?;
    let (ctx, limits) = (&users.ctx, &users.ctx.limits);
    let (uid, generation) = (user.uid().unwrap_or_default(), user.metadata.generation);
    let state = users.states().get(&uid).cloned();
    // A status write triggers the watch. A refused grant is recorded and then taken back, which
    // would loop. A change of the spec, and a deletion, raise the generation.
    if let Some(state) =
        state.as_ref().filter(|it| it.generation == generation && it.due > Instant::now())
    {
        return Ok(Action::requeue(state.due.saturating_duration_since(Instant::now())));
    }
    let (applied_at, mut applied_password) =
        state.map(|it| (it.applied_at, it.applied_password)).unwrap_or_default();
    let is_recent = applied_at.is_some_and(|at| at.elapsed() < limits.reapply_interval);
    // Boxed: the future is large.
    let work =
        Box::pin(reconcile(ctx, user, users.namesakes(user), is_recent, &mut applied_password));
    let result = tokio::time::timeout(limits.reconcile_timeout, work).await;
    let result = result.unwrap_or(Err(Error::Timeout(limits.reconcile_timeout)));
    let (delay, applied_at) = match result {
        Ok(done) if done.called => (done.requeue_after, Some(Instant::now())),
        Ok(done) => (done.requeue_after, applied_at),
        // The database may have a password that the Secret lacks, so it is called again.
        Err(Error::Conflict | Error::NotLeading) => (limits.requeue_soon, None),
        Err(error) => {
            let (namespace, user) = (user.namespace(), user.name_any());
            tracing::warn!(namespace, user, %error, "the reconcile of a CrdbUser failed");
            (limits.requeue_blocked, None)
        }
    };
    users.remember(
        uid,
        UserState { generation, due: Instant::now() + delay, applied_at, applied_password },
    );
    Ok(Action::requeue(delay))
}

/// Handles an object that cannot be decoded, which only a change can repair.
#[expect(clippy::needless_pass_by_value, reason = "the controller requires this signature")]
fn retry(object: Arc<Guarded>, error: &Error, _: Arc<Users>) -> Action {
    let (namespace, user) = (object.namespace(), object.name_any());
    tracing::error!(namespace, user, %error, "cannot reconcile a CrdbUser");
    Action::await_change()
}
