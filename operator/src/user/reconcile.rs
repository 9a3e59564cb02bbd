//! One reconcile of one CrdbUser.
//!
//! ```text
//! observe -> plan -> record the grants -> ApplyUser -> write the Secret -> write the status
//! ```
//!
//! Each write can be repeated, so the operator may stop after any of them.

use std::time::Duration;

use crdb_api::keys;
use crdb_api::v1alpha1::CrdbUser;
use crdb_operator_core::user::{
    self as core, Applied, ClusterAccess, Credential, Login, Observed, Outcome, Password, Plan,
    Problem, Reason, SecretUpdate, Update, secret,
};
use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt as _;
use kube::api::{Api, PostParams};

use super::database::UserAdmin;
use super::object::UserObject;
use super::observe::observe;
use crate::cluster::{Context, Error, access, now};

/// The result of a reconcile.
pub(super) struct Reconciled {
    /// The delay until the next one.
    pub(super) requeue_after: Duration,
    /// Whether the database was called.
    pub(super) called: bool,
}

/// Reconciles a CrdbUser, whether it is live or deleted. `namesakes` are its possible rivals.
/// `applied_password` is updated even if a later step fails.
pub(super) async fn reconcile(
    ctx: &Context,
    cached: &CrdbUser,
    namesakes: Vec<CrdbUser>,
    applied_recently: bool,
    applied_password: &mut Option<Password>,
) -> Result<Reconciled, Error> {
    let is_live = |user: &CrdbUser| user.metadata.deletion_timestamp.is_none();
    let object = UserObject::read(ctx, cached).await?;
    let Some(mut object) = object.filter(|it| is_live(&it.user) || core::has_finalizer(&it.user))
    else {
        return Ok(Reconciled { requeue_after: ctx.limits.user_poll_interval, called: false });
    };
    let work = async {
        if is_live(&object.user) {
            object.set_finalizer(core::wants_finalizer(&object.user)).await?;
        }
        let observed = Box::pin(observe(ctx, &object.user)).await?;
        let observed = Observed {
            users: namesakes,
            applied_recently,
            applied_password: applied_password.clone(),
            ..observed
        };
        let called = Box::pin(act(ctx, &mut object, &observed, applied_password)).await?;
        let status = object.user.status.clone().unwrap_or_default();
        Ok(Reconciled {
            requeue_after: core::requeue_after(&status, &observed, &ctx.limits),
            called,
        })
    };
    let result = Box::pin(work).await;
    if let Err(error @ Error::Kube(_)) = &result
        && let Err(error) =
            wait(ctx, &mut object, &Reason::ReconcileError.with(error.to_string())).await
    {
        tracing::debug!(%error, "cannot report the failure in the status");
    }
    result
}

/// Plans and carries out the plan. Returns whether the user was applied to the database.
async fn act(
    ctx: &Context,
    object: &mut UserObject<'_>,
    observed: &Observed,
    applied_password: &mut Option<Password>,
) -> Result<bool, Error> {
    // 122 bits from the operating system's generator, in characters that no URL has to encode.
    let fresh_password = uuid::Uuid::new_v4().simple().to_string();
    let plan = core::plan(&object.user, observed, &fresh_password, &ctx.limits);
    let cluster = || observed.cluster.as_ref().expect("only a user with a cluster is changed");
    match plan {
        Plan::Wait(problem) => wait(ctx, object, &problem).await?,
        Plan::Update(update) => {
            Box::pin(update_user(ctx, object, cluster(), observed, &update, applied_password))
                .await?;
            return Ok(update.change.is_some());
        }
        Plan::SecretOnly(update) => {
            let (user, SecretUpdate { login, problem }) = (object.user.clone(), *update);
            let status =
                match Box::pin(write_secret(ctx, &user, cluster(), observed.stored.own(), login))
                    .await?
                {
                    Ok(credential) => {
                        core::secret_only(&user, &credential, problem, &now(), &ctx.limits)
                    }
                    Err(why) => {
                        core::waiting(&user, &Reason::ReconcileError.with(why), &now(), &ctx.limits)
                    }
                };
            object.report(&status).await?;
        }
        Plan::Drop { must_succeed } => match Box::pin(drop_user(ctx, object, cluster())).await? {
            Some(problem) if must_succeed => wait(ctx, object, &problem).await?,
            Some(_) => release(object, "this CrdbUser does not manage it").await?,
            None => {}
        },
        Plan::Release(why) => release(object, &why).await?,
    }
    Ok(false)
}

async fn wait(ctx: &Context, object: &mut UserObject<'_>, problem: &Problem) -> Result<(), Error> {
    object.report(&core::waiting(&object.user, problem, &now(), &ctx.limits)).await
}

async fn update_user(
    ctx: &Context,
    object: &mut UserObject<'_>,
    cluster: &ClusterAccess,
    observed: &Observed,
    update: &Update,
    applied_password: &mut Option<Password>,
) -> Result<(), Error> {
    let user = object.user.clone();
    let mut outcome = Outcome::default();
    if let Some(change) = &update.change {
        outcome.applied = Some(match UserAdmin::connect(ctx, &cluster.object, &user).await {
            Ok(mut database) => {
                ctx.check_leading().await?;
                if let Some(recorded) = core::record(&user, update) {
                    object.report(&recorded).await?;
                }
                let (applied, took_over) = database.apply(update.login.as_ref().ok(), change).await;
                if took_over {
                    let note = format!("took over the existing user {:?}", user.username());
                    object.publish(true, "UserTakenOver", &note).await;
                }
                applied
            }
            Err(error) => Applied::Failed(error),
        });
    }
    *applied_password = update.password_after(outcome.applied.as_ref(), observed);
    if let Some(login) = update.login_after(outcome.applied.as_ref()) {
        if cluster.object.spec.multi_cluster.is_some() {
            let digest = core::login_digest(&update.cluster_id, &user, &login);
            ctx.clusters.record_login(&cluster.object, user.name_any(), digest);
        }
        match write_secret(ctx, &user, cluster, observed.stored.own(), login).await? {
            Ok(credential) => outcome.written = Some(credential),
            Err(error) => outcome.secret_error = Some(error),
        }
    }
    object
        .report(&core::status(&object.user, observed, update, &outcome, &now(), &ctx.limits))
        .await
}

/// Writes the Secret unless it is up to date. The inner error is one for the status.
async fn write_secret(
    ctx: &Context,
    user: &CrdbUser,
    cluster: &ClusterAccess,
    stored: Option<&Secret>,
    login: Login,
) -> Result<Result<Credential, String>, Error> {
    let credential = match login {
        Login::Known(credential) => credential,
        Login::Issue(validity) => {
            match access::issue(
                cluster.trust.as_ref(),
                cluster.cluster_name(),
                user.username(),
                validity,
            ) {
                Ok(pair) => Credential::Certificate(pair),
                Err(error) => return Ok(Err(error.to_string())),
            }
        }
    };
    let new = secret::build(user, cluster, &credential, stored);
    if stored == Some(&new) {
        return Ok(Ok(credential));
    }
    let secrets = Api::namespaced(ctx.client.clone(), &user.namespace().unwrap_or_default());
    let params = PostParams { field_manager: Some(keys::MANAGER.to_owned()), dry_run: false };
    // Neither call can overwrite a Secret that has appeared or changed since it was read.
    let written = match stored {
        Some(_) => secrets.replace(&user.secret_name(), &params, &new).await,
        None => secrets.create(&params, &new).await,
    };
    match written.map_err(Error::from) {
        Ok(_) => Ok(Ok(credential)),
        Err(error @ Error::Kube(_)) => Ok(Err(error.to_string())),
        Err(error) => Err(error),
    }
}

/// Drops the user and removes the finalizer, or returns the problem that prevents it.
async fn drop_user(
    ctx: &Context,
    object: &mut UserObject<'_>,
    cluster: &ClusterAccess,
) -> Result<Option<Problem>, Error> {
    let user = object.user.clone();
    let mut database = match UserAdmin::connect(ctx, &cluster.object, &user).await {
        Ok(database) => database,
        Err(error) => return Ok(Some(Reason::ReconcileError.with(error))),
    };
    ctx.check_leading().await?;
    match database.drop_user().await {
        Ok(true) => {
            let note = format!("dropped the user {:?}", user.username());
            object.publish(false, "UserDropped", &note).await;
            object.set_finalizer(false).await?;
        }
        Ok(false) => release(object, "it does not exist, or is somebody else's").await?,
        Err(problem) => return Ok(Some(problem)),
    }
    Ok(None)
}

async fn release(object: &mut UserObject<'_>, why: &str) -> Result<(), Error> {
    let note = format!("the user {:?} is not dropped: {why}", object.user.username());
    object.publish(false, "UserKept", &note).await;
    object.set_finalizer(false).await
}
