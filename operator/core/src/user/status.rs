//! Computes the status of a CrdbUser from the plan and its outcome, and the events of a change.

use std::time::Duration;

use crdb_api::conditions::{self, State, condition, set_condition};
use crdb_api::v1alpha1::{CrdbUser, CrdbUserStatus, PlaintextClients};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;

use super::access::Access;
use super::credential::{Credential, Login, Password};
use super::observed::Observed;
use super::plan::Update;
use super::problem::{Problem, Reason};
use crate::Limits;
use crate::events::ClusterEvent;
use crate::kstatus::{self, Summary};

/// The result of applying a user to the database.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Applied {
    /// Everything was applied, except grants of the roles and objects that these messages name.
    Done(Vec<String>),
    /// The user, its password and the revocations were applied. The database refused the grants,
    /// and made none of them.
    GrantsRejected(String),
    /// The user exists and is somebody else's. Nothing was changed.
    Exists,
    /// The database refused the user itself. Nothing was changed.
    Rejected(String),
    /// The call failed, and may or may not have had its effect.
    Failed(String),
}

/// The results of carrying out an [`Update`].
#[derive(Clone, Debug, Default)]
pub struct Outcome {
    /// The result of the call to the database, if one was planned.
    pub applied: Option<Applied>,
    /// The credential that the Secret now holds, if it is known to be up to date.
    pub written: Option<Credential>,
    /// The error of writing the Secret.
    pub secret_error: Option<String>,
}

impl Update {
    /// Returns the next [`Observed::applied_password`].
    pub fn password_after(
        &self,
        applied: Option<&Applied>,
        observed: &Observed,
    ) -> Option<Password> {
        match (applied, &self.login) {
            (Some(Applied::Done(_) | Applied::GrantsRejected(_)), Ok(login)) => match login {
                Login::Known(Credential::Password(password)) => Some(password.clone()),
                Login::Known(Credential::Certificate(_)) | Login::Issue(_) => None,
            },
            _ => observed.applied_password.clone(),
        }
    }

    /// Returns the credential for the Secret after the call, or `None` to leave the Secret alone.
    pub fn login_after(&self, applied: Option<&Applied>) -> Option<Login> {
        let is_in_effect = match applied {
            Some(Applied::Done(_) | Applied::GrantsRejected(_)) => true,
            Some(Applied::Exists | Applied::Rejected(_)) => return None,
            Some(Applied::Failed(_)) | None if !self.is_managed => return None,
            Some(Applied::Failed(_)) | None => self.is_login_applied,
        };
        // The old credential is written again, because the CAs or the port may have changed.
        let declared = self.login.clone().ok().filter(|_| is_in_effect);
        declared.or_else(|| self.stored.clone().map(Login::Known))
    }
}

/// Returns the stored status with a new record of what this CrdbUser has done in the cluster.
fn with_record(user: &CrdbUser, update: &Update, managed: bool, access: &Access) -> CrdbUserStatus {
    CrdbUserStatus {
        managed,
        cluster_id: Some(update.cluster_id.clone()),
        roles: access.roles(),
        grants: access.grants(),
        ..user.status.clone().unwrap_or_default()
    }
}

/// Returns the status to store before the call, or `None` if it grants nothing new.
pub fn record(user: &CrdbUser, update: &Update) -> Option<CrdbUserStatus> {
    let access = update.recorded.union(&update.change.as_ref()?.grant);
    (access != update.recorded).then(|| with_record(user, update, update.is_managed, &access))
}

/// Returns the status of a user that a problem keeps from being reconciled.
pub fn waiting(user: &CrdbUser, problem: &Problem, now: &Time, limits: &Limits) -> CrdbUserStatus {
    let unknown = || (State::Unknown, problem.clone());
    let status = user.status.clone().unwrap_or_default();
    with_conditions(
        user,
        status,
        [(State::False, problem.clone()), unknown(), unknown()],
        now,
        limits,
    )
}

/// Returns the status after an update. The status of `user` includes the [`record`], if it was
/// stored.
pub fn status(
    user: &CrdbUser,
    observed: &Observed,
    update: &Update,
    outcome: &Outcome,
    now: &Time,
    limits: &Limits,
) -> CrdbUserStatus {
    let applied = outcome.applied.as_ref();
    let failure = applied.and_then(|it| failure(user, it)).or_else(|| update.unreachable.clone());
    let mut status = match (applied, &update.change) {
        (Some(Applied::Done(_)), Some(change)) => with_record(user, update, true, &change.grant),
        (Some(Applied::GrantsRejected(_)), Some(change)) => {
            with_record(user, update, true, &update.recorded.difference(&change.revoke))
        }
        (Some(Applied::Rejected(_)), _) => {
            with_record(user, update, update.is_managed, &update.recorded)
        }
        (Some(Applied::Exists), _) => with_record(user, update, false, &Access::default()),
        _ => user.status.clone().unwrap_or_default(),
    };
    if let Some(credential) = &outcome.written {
        note_secret(&mut status, user, credential);
    }
    let privileges = match applied {
        Some(Applied::Done(missing)) if !missing.is_empty() => {
            Some(Reason::ObjectMissing.with(missing.join("; ")))
        }
        Some(Applied::GrantsRejected(why)) => {
            Some(Reason::Rejected.with(format!("no role or privilege was granted: {why}")))
        }
        _ => failure.clone(),
    };
    let secret_error = outcome.secret_error.as_ref().map(|error| {
        Reason::ReconcileError.with(format!("cannot write Secret {}: {error}", user.secret_name()))
    });
    let login = update.login.clone().err().or(failure).or(secret_error);
    let ready = login.clone().or_else(|| privileges.clone());
    let state = |problem: Option<Problem>, otherwise: Problem| match problem {
        Some(problem) => (State::False, problem),
        None => (State::True, otherwise),
    };
    let all = [
        state(ready, success(user, observed)),
        state(login, success(user, observed)),
        state(privileges, Reason::Applied.with("")),
    ];
    with_conditions(user, status, all, now, limits)
}

fn note_secret(status: &mut CrdbUserStatus, user: &CrdbUser, credential: &Credential) {
    status.secret_name = Some(user.secret_name());
    status.certificate_not_after = match credential {
        Credential::Password(_) => None,
        Credential::Certificate(pair) => {
            Timestamp::from_second(pair.certificate.validity.not_after).ok().map(Time)
        }
    };
}

/// Returns the status after a Secret was written at another site than the coordinator.
pub fn secret_only(
    user: &CrdbUser,
    credential: &Credential,
    problem: Option<Problem>,
    now: &Time,
    limits: &Limits,
) -> CrdbUserStatus {
    let mut status = user.status.clone().unwrap_or_default();
    note_secret(&mut status, user, credential);
    let ready = if problem.is_some() { State::False } else { State::True };
    let text = "the Secret is written, and the same CrdbUser is Ready at the coordinator";
    let problem = problem.unwrap_or_else(|| Reason::NotCoordinator.with(text));
    let states = [ready, State::Unknown, State::Unknown];
    with_conditions(user, status, states.map(|it| (it, problem.clone())), now, limits)
}

fn failure(user: &CrdbUser, applied: &Applied) -> Option<Problem> {
    match applied {
        Applied::Done(_) | Applied::GrantsRejected(_) => None,
        Applied::Exists => Some(Reason::UserExists.with(format!(
            "the user {:?} exists and was not created by this CrdbUser. spec.takeOver: true takes \
             it over and replaces its password",
            user.username()
        ))),
        Applied::Rejected(why) => Some(Reason::Rejected.with(why)),
        Applied::Failed(why) => Some(Reason::ReconcileError.with(why)),
    }
}

/// Describes a login that works, with a warning if the cluster does not insist on it.
fn success(user: &CrdbUser, observed: &Observed) -> Problem {
    let tls = observed.cluster.as_ref().and_then(|it| it.object.status.as_ref()?.tls.as_ref());
    let text = format!("applications connect with Secret {}", user.secret_name());
    match tls.is_some_and(|tls| tls.plaintext_clients == PlaintextClients::Refuse) {
        true => Reason::Applied.with(text),
        false => Reason::Insecure
            .with(format!("{text}, but the cluster also accepts clients without credentials")),
    }
}

/// Sets the conditions Ready, LoginReady and PrivilegesGranted, and the fields that the spec gives.
fn with_conditions(
    user: &CrdbUser,
    mut status: CrdbUserStatus,
    all: [(State, Problem); 3],
    now: &Time,
    limits: &Limits,
) -> CrdbUserStatus {
    let generation = user.metadata.generation;
    status.observed_generation = generation;
    status.username = Some(user.username().to_owned());
    let [(_, Problem { reason, message }), ..] = all.clone();
    let types = [conditions::READY, conditions::LOGIN_READY, conditions::PRIVILEGES_GRANTED];
    for (type_, (state, Problem { reason, message })) in types.into_iter().zip(all) {
        let new = condition(type_, state, &format!("{reason:?}"), message, generation, now);
        set_condition(&mut status.conditions, new);
    }
    let overall =
        Summary { class: reason.class(), reason: &format!("{reason:?}"), message: &message };
    kstatus::update(&mut status.conditions, overall, generation, now, limits);
    status
}

/// Returns the events for a change of status: one for each new reason of Ready, and one for a
/// renewed certificate or a stall.
pub fn events(old: &CrdbUserStatus, new: &CrdbUserStatus) -> Vec<ClusterEvent> {
    let event = |warning, reason: &str, note: String| ClusterEvent {
        warning,
        reason: reason.to_owned(),
        action: "Reconcile",
        note,
    };
    let mut events = Vec::new();
    let [before, ready] = [old, new].map(|it| conditions::find(&it.conditions, conditions::READY));
    if let Some(ready) = ready.filter(|it| before.is_none_or(|before| before.reason != it.reason)) {
        let is_normal =
            ["Applied", "ClusterNotReady", "NotCoordinator"].contains(&ready.reason.as_str());
        events.push(event(!is_normal, &ready.reason, ready.message.clone()));
    }
    if let (Some(old), Some(new)) = (&old.certificate_not_after, &new.certificate_not_after)
        && old != new
    {
        let note = format!("the new certificate expires at {}", new.0);
        events.push(event(false, "CertificateRenewed", note));
    }
    kstatus::add_event(&mut events, &old.conditions, &new.conditions);
    events
}

/// Returns the delay until the next reconcile. Secrets and clusters are polled, not watched.
pub fn requeue_after(status: &CrdbUserStatus, observed: &Observed, limits: &Limits) -> Duration {
    let ready = conditions::find(&status.conditions, conditions::READY);
    let mut delay = match ready.map(|it| (it.status.as_str(), it.reason.as_str())) {
        Some(("True", _)) => limits.user_poll_interval,
        // These are found without a call to the database.
        Some((_, "ClusterNotFound" | "ClusterNotReady" | "NotInEffect")) => limits.requeue_waiting,
        _ => limits.requeue_blocked,
    };
    // Several polls must fit into the last third of a certificate's life, and into each phase of a
    // CA rotation.
    if let Some(cluster) = &observed.cluster {
        let tls = &cluster.object.spec.tls;
        let overlap = cluster.trust.as_ref().and_then(|it| it.overlap).unwrap_or(tls.ca_overlap());
        let seconds = (tls.certificate_lifetime() / 3).min(overlap) / 4;
        delay = delay.min(Duration::from_secs(seconds.into()).max(limits.requeue_active));
    }
    delay
}
