//! Decides what one reconcile of a CrdbUser does.

use crdb_api::conditions;
use crdb_api::keys::FINALIZER_USER;
use crdb_api::v1alpha1::{CrdbCluster, CrdbUser, Reconcile, UserDeletionPolicy};

use super::access::Access;
use super::credential::{self, Credential, Login};
use super::follower::{self, SecretUpdate};
use super::observed::{ClusterAccess, Observed, StoredSecret};
use super::problem::{Problem, Reason};
use super::secret;
use super::validate::validate;
use crate::Limits;
use crate::sites::is_site_up;

/// The finalizer with which the API server marks a deletion with `--cascade=orphan`.
const FINALIZER_ORPHAN: &str = "orphan";

/// The plan of one reconcile.
#[derive(Clone, Debug, PartialEq)]
pub enum Plan {
    /// Nothing is changed, and the status says why.
    Wait(Problem),
    /// The SQL user and the Secret are brought up to date.
    Update(Box<Update>),
    /// Only the Secret is written, because the SQL user is the coordinator's to manage.
    SecretOnly(Box<SecretUpdate>),
    /// The SQL user is dropped, and then the finalizer is removed.
    Drop {
        /// Whether a failure keeps the finalizer. It does not for a user that was never confirmed.
        must_succeed: bool,
    },
    /// The finalizer is removed and nothing is dropped, for the given reason.
    Release(String),
}

/// The changes to a SQL user and its Secret.
#[derive(Clone, Debug, PartialEq)]
pub struct Update {
    /// The id of the cluster.
    pub cluster_id: String,
    /// Whether the status says that this CrdbUser manages the SQL user in that cluster.
    pub is_managed: bool,
    /// The roles and privileges that this CrdbUser may have granted so far.
    pub recorded: Access,
    /// The call to the database, if one is due and possible.
    pub change: Option<Change>,
    /// The reason why a change of the spec or of the password cannot be applied.
    pub unreachable: Option<Problem>,
    /// The declared credential, or the reason why there is none.
    pub login: Result<Login, Problem>,
    /// The credential in the Secret. It stays there until the declared one is in effect.
    pub stored: Option<Credential>,
    /// Whether the Secret holds the declared kind of credential, and for a password the same one.
    pub is_login_applied: bool,
}

/// The roles and privileges of a call to the database.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// Everything that the spec lists.
    pub grant: Access,
    /// Everything that is recorded and no longer listed.
    pub revoke: Access,
}

/// A [`Change`] with the record that the database stores in the same transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AccessCall {
    /// The roles and privileges.
    pub change: Change,
    /// The new record.
    pub record: String,
}

impl Change {
    /// Returns the call for a user whose record in the database is `stored`, and the call without
    /// grants to make if that is refused. After a restore, a takeover or the re-creation of the
    /// CrdbUser, that record has grants that the status lacks.
    pub fn calls(&self, stored: &str) -> Result<[AccessCall; 2], String> {
        let stored = Access::from_record(stored).map_err(|error| {
            format!(
                "cannot read the database's record of the user's grants: {error}. Drop the user"
            )
        })?;
        let revoke = self.revoke.union(&stored.difference(&self.grant));
        let call = |grant: &Access, record: &Access| AccessCall {
            change: Change { grant: grant.clone(), revoke: revoke.clone() },
            record: record.to_record(),
        };
        Ok([call(&self.grant, &self.grant), call(&Access::default(), &stored.difference(&revoke))])
    }
}

/// Whether the CrdbUser has the finalizer that lets the operator drop its SQL user.
pub fn has_finalizer(user: &CrdbUser) -> bool {
    user.metadata.finalizers.iter().flatten().any(|name| name == FINALIZER_USER)
}

/// Whether a CrdbUser that is not being deleted needs that finalizer.
pub fn wants_finalizer(user: &CrdbUser) -> bool {
    user.spec.deletion_policy == UserDeletionPolicy::Drop
}

/// Plans one reconcile. `fresh_password` is random, and is used if one has to be generated.
pub fn plan(user: &CrdbUser, observed: &Observed, fresh_password: &str, limits: &Limits) -> Plan {
    if user.metadata.deletion_timestamp.is_some() {
        return plan_deletion(user, observed, limits);
    }
    plan_update(user, observed, fresh_password, limits).unwrap_or_else(Plan::Wait)
}

fn plan_update(
    user: &CrdbUser,
    observed: &Observed,
    fresh_password: &str,
    limits: &Limits,
) -> Result<Plan, Problem> {
    validate(user)?;
    let name = &user.spec.cluster;
    let Some(cluster) = live_cluster(observed) else {
        let text = format!("there is no CrdbCluster {name} in this namespace");
        return Err(Reason::ClusterNotFound.with(text));
    };
    let Some(cluster_id) = initialized_id(&cluster.object) else {
        return Err(Reason::ClusterNotReady.with(format!("cluster {name} is not initialized yet")));
    };
    if is_removed_site(&cluster.object) {
        return Err(Reason::ClusterNotReady.with(format!("this site of {name} is removed")));
    }
    check_rivals(user, observed, cluster_id)?;
    if secret::serves_tls(cluster) && cluster.trust.is_none() {
        let text = format!("the CA of cluster {name} is missing; see its CertificatesValid");
        return Err(Reason::ClusterNotReady.with(text));
    }
    let login = match observed.stored {
        StoredSecret::Foreign => Err(Reason::NameConflict.with(format!(
            "Secret {} belongs to somebody else: remove it, or create this CrdbUser again with \
             another spec.secretName",
            user.secret_name()
        ))),
        _ => credential::declared(user, cluster, observed, fresh_password, limits),
    };
    if let Some(site) = cluster.object.remote_coordinator() {
        let update = follower::plan(user, observed, site, cluster_id, login)?;
        return Ok(Plan::SecretOnly(Box::new(update)));
    }
    let is_managed = manages(user, cluster_id);
    let unreachable = obstacle(&cluster.object, observed);
    // A user that exists is kept up as far as possible: a revocation must not wait for a password,
    // nor a renewal for the database.
    if !is_managed && let Some(problem) = login.as_ref().err().or(unreachable.as_ref()) {
        return Err(problem.clone());
    }
    let status = user.status.clone().unwrap_or_default();
    let recorded = match status.cluster_id.as_deref() == Some(cluster_id) {
        true => Access::new(&status.roles, &status.grants),
        false => Access::default(),
    };
    let stored = credential::stored(user, observed);
    let is_login_applied = is_managed
        && match (&login, &stored) {
            (_, Some(Credential::Password(stored)))
                if observed.applied_password.as_ref().is_some_and(|it| it != stored) =>
            {
                false
            }
            (Ok(declared), Some(stored)) => declared.continues(stored),
            _ => false,
        };
    let holds = |type_| conditions::is_true(&status.conditions, type_);
    let is_settled = is_managed
        && status.observed_generation == user.metadata.generation
        && holds(conditions::PRIVILEGES_GRANTED)
        && (login.is_err() || (is_login_applied && holds(conditions::LOGIN_READY)));
    let is_due = !is_settled || !observed.applied_recently;
    let change = (is_due && unreachable.is_none()).then(|| {
        let grant = Access::new(&user.spec.roles, &user.spec.grants);
        Change { revoke: recorded.difference(&grant), grant }
    });
    let (cluster_id, unreachable) = (cluster_id.to_owned(), unreachable.filter(|_| !is_settled));
    Ok(Plan::Update(Box::new(Update {
        cluster_id,
        is_managed,
        recorded,
        change,
        unreachable,
        login,
        stored,
        is_login_applied,
    })))
}

fn plan_deletion(user: &CrdbUser, observed: &Observed, limits: &Limits) -> Plan {
    let release = |why: &str| Plan::Release(why.to_owned());
    if !wants_finalizer(user) {
        return release("spec.deletionPolicy is Retain");
    }
    if user.metadata.finalizers.iter().flatten().any(|name| name == FINALIZER_ORPHAN) {
        return release("the CrdbUser was deleted with --cascade=orphan");
    }
    let Some(cluster) = live_cluster(observed) else { return release("its cluster is gone") };
    let Some(id) = initialized_id(&cluster.object) else {
        return release("its cluster is not initialized");
    };
    if let Some(coordinator) = cluster.object.remote_coordinator() {
        // This site may succeed it, and would then be the only one that knew of the deletion.
        let is_pending = !is_site_up(&cluster.object, coordinator, limits)
            || observed.coordinator_objects.as_ref().is_some_and(|it| it.is_dropping(user));
        if is_pending && !is_removed_site(&cluster.object) {
            return Plan::Wait(Reason::ClusterNotReady.with(format!(
                "the coordinator {coordinator} is down, or has not dropped the user yet. To keep \
                 it, set spec.deletionPolicy to Retain"
            )));
        }
        return release("this site is not the coordinator");
    }
    // A former coordinator may have created the user.
    let must_succeed = manages(user, id) || cluster.object.spec.multi_cluster.is_some();
    match obstacle(&cluster.object, observed) {
        // Even without a record: the operator may have stopped just after creating the user.
        None => Plan::Drop { must_succeed },
        Some(_) if !must_succeed => release("this CrdbUser does not manage it"),
        Some(Problem { reason, message }) => Plan::Wait(reason.with(format!(
            "the user cannot be dropped: {message}. To keep it, set spec.deletionPolicy to Retain"
        ))),
    }
}

fn is_removed_site(cluster: &CrdbCluster) -> bool {
    cluster.spec.multi_cluster.as_ref().is_some_and(|it| it.removes(&it.site))
}

fn live_cluster(observed: &Observed) -> Option<&ClusterAccess> {
    observed.cluster.as_ref().filter(|it| it.object.metadata.deletion_timestamp.is_none())
}

fn initialized_id(cluster: &CrdbCluster) -> Option<&str> {
    let status = cluster.status.as_ref()?;
    let is_initialized = conditions::is_true(&status.conditions, conditions::INITIALIZED);
    status.cluster_id.as_deref().filter(|_| is_initialized)
}

/// Returns the reason why the database is not called now.
fn obstacle(cluster: &CrdbCluster, observed: &Observed) -> Option<Problem> {
    let name = cluster.metadata.name.as_deref().unwrap_or_default();
    if cluster.spec.reconcile == Reconcile::Paused {
        let text = format!("spec.reconcile of cluster {name} is Paused");
        return Some(Reason::ClusterPaused.with(text));
    }
    if cluster.is_powered_off() {
        return Some(Reason::ClusterStopped.with(format!("cluster {name} is Stopped")));
    }
    if cluster.awaits_restore() {
        return Some(Reason::ClusterNotReady.with(format!("cluster {name} is not restored yet")));
    }
    if let Some(error) = &observed.coordinator_error {
        return Some(Reason::ClusterNotReady.with(error.clone()));
    }
    let list = cluster.status.as_ref().map_or(&[][..], |status| &status.conditions);
    (!conditions::is_true(list, conditions::AVAILABLE))
        .then(|| Reason::ClusterNotReady.with(format!("cluster {name} is not Available")))
}

fn manages(user: &CrdbUser, cluster_id: &str) -> bool {
    user.status
        .as_ref()
        .is_some_and(|it| it.managed && it.cluster_id.as_deref() == Some(cluster_id))
}

/// Lets only one CrdbUser work on a SQL user: the one that manages it, or else the oldest.
/// Otherwise two with `takeOver` would take it from each other for ever.
fn check_rivals(user: &CrdbUser, observed: &Observed, cluster_id: &str) -> Result<(), Problem> {
    let rank = |it: &CrdbUser| {
        (!manages(it, cluster_id), it.metadata.creation_timestamp.clone(), it.metadata.name.clone())
    };
    let rivals = observed.users.iter().filter(|other| {
        other.metadata.name != user.metadata.name
            && other.spec.cluster == user.spec.cluster
            && other.username() == user.username()
    });
    match rivals.filter(|other| rank(other) < rank(user)).min_by_key(|other| rank(other)) {
        Some(first) => Err(Reason::DuplicateUser.with(format!(
            "CrdbUser {} already declares the user {:?}: delete one of the two",
            first.resource_name(),
            user.username()
        ))),
        None => Ok(()),
    }
}
