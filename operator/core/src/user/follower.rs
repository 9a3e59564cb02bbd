//! Plans a CrdbUser at another site than the coordinator, where only its Secret is written.

use crdb_api::conditions::{self, READY};
use crdb_api::v1alpha1::CrdbUser;
use crdb_auth::Verifier;

use super::credential::{self, Credential, Login};
use super::observed::Observed;
use super::problem::{Problem, Reason};
use crate::sites::digest;

/// The plan of a CrdbUser whose SQL user the coordinator manages.
#[derive(Clone, Debug, PartialEq)]
pub struct SecretUpdate {
    /// The credential for the Secret.
    pub login: Login,
    /// The reason why the spec or the password is not in effect.
    pub problem: Option<Problem>,
}

/// Returns the digest by which sites compare logins. It derives from a SCRAM verifier, so it makes
/// a password no easier to guess than the database's own entry does.
pub fn login_digest(cluster_id: &str, user: &CrdbUser, login: &Login) -> String {
    let seed = format!("{cluster_id}/{}", user.username());
    let Login::Known(Credential::Password(password)) = login else { return digest(&seed) };
    digest(&Verifier::with_seed(&password.text, seed.as_bytes()).to_text())
}

/// Plans the Secret. It gets the `declared` login only once the coordinator has applied that, but a
/// certificate that it already has is renewed in any case.
pub(super) fn plan(
    user: &CrdbUser,
    observed: &Observed,
    coordinator: &str,
    cluster_id: &str,
    declared: Result<Login, Problem>,
) -> Result<SecretUpdate, Problem> {
    let stored = credential::stored(user, observed);
    let declared = match declared {
        Ok(login) => login,
        Err(problem) => return keep(stored, problem),
    };
    let is_stored = stored.as_ref().is_some_and(|it| declared.continues(it));
    let (is_accepted, comparison) = match &observed.coordinator_objects {
        Some(objects) => {
            let applied = objects.users.get(user.resource_name()).and_then(|it| it.login.as_ref());
            let is_accepted = applied == Some(&login_digest(cluster_id, user, &declared));
            let text = "has not applied this password: use the same one at every site";
            let login = if is_accepted { Ok(()) } else { Err(text.to_owned()) };
            (is_accepted, objects.check_user(user).and(login))
        }
        // The operator has just started. As at the coordinator, an applied user stays Ready.
        None if is_stored && is_ready(user) => (true, Ok(())),
        None => (false, Err("has not listed its objects yet: see SitesConnected".to_owned())),
    };
    let explain = |why| Reason::NotInEffect.with(format!("the coordinator {coordinator} {why}"));
    match comparison.err().map(explain) {
        Some(problem) if !is_accepted && !is_stored => keep(stored, problem),
        problem => Ok(SecretUpdate { login: declared, problem }),
    }
}

/// Keeps the stored credential, whose Secret still has to follow the CAs.
fn keep(stored: Option<Credential>, problem: Problem) -> Result<SecretUpdate, Problem> {
    let Some(stored) = stored else { return Err(problem) };
    Ok(SecretUpdate { login: Login::Known(stored), problem: Some(problem) })
}

fn is_ready(user: &CrdbUser) -> bool {
    user.status.as_ref().is_some_and(|status| {
        status.observed_generation == user.metadata.generation
            && conditions::is_true(&status.conditions, READY)
    })
}
