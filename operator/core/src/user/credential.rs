//! Chooses a user's password, or decides whether its client certificate is renewed.

use std::fmt;

use crdb_api::keys;
use crdb_api::v1alpha1::{Authentication, CrdbUser, PasswordSecret};
use k8s_openapi::api::core::v1::Secret;

use super::observed::{ClusterAccess, Observed, SourceSecret};
use super::problem::{Problem, Reason};
use crate::Limits;
use crate::certificates::validity;
use crate::observed::{KeyPair, Validity};

/// The length limit of a password in bytes.
const PASSWORD_BYTES_MAX: usize = 1024;

/// A password and its origin.
#[derive(Clone, PartialEq, Eq)]
pub struct Password {
    /// The password.
    pub text: String,
    /// Whether the operator generated it.
    pub is_generated: bool,
}

impl fmt::Debug for Password {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Password").finish_non_exhaustive()
    }
}

/// The proof of identity in a user's Secret.
#[derive(Clone, Debug, PartialEq)]
pub enum Credential {
    /// A password.
    Password(Password),
    /// A client certificate.
    Certificate(KeyPair),
}

/// The planned credential.
#[derive(Clone, Debug, PartialEq)]
pub enum Login {
    /// A credential that exists.
    Known(Credential),
    /// A client certificate that the cluster's current CA is to issue.
    Issue(Validity),
}

impl Login {
    /// Whether this is the `stored` credential or its renewal.
    pub(super) fn continues(&self, stored: &Credential) -> bool {
        match self {
            Login::Known(declared) => declared == stored,
            Login::Issue(_) => matches!(stored, Credential::Certificate(_)),
        }
    }
}

/// Returns the credential in the user's Secret, if it is intact.
pub(super) fn stored(user: &CrdbUser, observed: &Observed) -> Option<Credential> {
    let secret = observed.stored.own()?;
    // A CrdbUser of the same name may have left a Secret for another SQL user behind.
    if entry(secret, keys::SECRET_USERNAME)? != user.username().as_bytes() {
        return None;
    }
    if let Some(bytes) = entry(secret, keys::SECRET_PASSWORD) {
        let annotations = secret.metadata.annotations.as_ref();
        let is_generated =
            annotations.is_some_and(|it| it.contains_key(keys::ANNOTATION_GENERATED));
        return Some(Credential::Password(Password { text: decode(bytes).ok()?, is_generated }));
    }
    let pair = observed.certificate.clone();
    pair.filter(|it| it.certificate.common_name == user.username()).map(Credential::Certificate)
}

/// Returns the credential that the spec asks for. `fresh_password` is random.
pub(super) fn declared(
    user: &CrdbUser,
    cluster: &ClusterAccess,
    observed: &Observed,
    fresh_password: &str,
    limits: &Limits,
) -> Result<Login, Problem> {
    let stored = stored(user, observed);
    if user.spec.authentication == Authentication::Certificate {
        return certificate(cluster, stored, observed.now, limits);
    }
    let password = match (&user.spec.password_secret, stored) {
        (Some(source), _) => {
            Password { text: provided(user, source, &observed.source)?, is_generated: false }
        }
        (None, Some(Credential::Password(stored))) if stored.is_generated => stored,
        // Each new coordinator would replace the password.
        (None, _) if cluster.object.spec.multi_cluster.is_some() => {
            let text = "a site generates no password: set spec.passwordSecret with the same \
                        password at every site, or use authentication Certificate";
            return Err(Reason::PasswordNotFound.with(text));
        }
        (None, _) => Password { text: fresh_password.to_owned(), is_generated: true },
    };
    Ok(Login::Known(Credential::Password(password)))
}

fn provided(
    user: &CrdbUser,
    PasswordSecret { name, key }: &PasswordSecret,
    source: &SourceSecret,
) -> Result<String, Problem> {
    let missing = |text: String| Reason::PasswordNotFound.with(text);
    match source {
        SourceSecret::Missing => Err(missing(format!("Secret {name} does not exist"))),
        SourceSecret::NotAllowed => Err(Reason::PasswordNotAllowed.with(format!(
            "Secret {name} does not allow this CrdbUser to read it. Its owner can run: kubectl \
             annotate secret {name} {}={} (or add the name to that list, after a comma)",
            keys::ANNOTATION_PASSWORD_FOR,
            user.resource_name(),
        ))),
        SourceSecret::Allowed(secret) => {
            let bytes = entry(secret, key);
            let bytes =
                bytes.ok_or_else(|| missing(format!("Secret {name} has no entry {key}")))?;
            decode(bytes).map_err(|why| {
                Reason::PasswordInvalid.with(format!("the entry {key} of Secret {name} {why}"))
            })
        }
    }
}

fn entry<'a>(secret: &'a Secret, key: &str) -> Option<&'a [u8]> {
    Some(&secret.data.as_ref()?.get(key)?.0)
}

/// Accepts the passwords that a client can send. The error does not quote the input.
fn decode(bytes: &[u8]) -> Result<String, String> {
    if !(1..=PASSWORD_BYTES_MAX).contains(&bytes.len()) {
        return Err(format!("must have 1 to {PASSWORD_BYTES_MAX} bytes"));
    }
    let text = String::from_utf8(bytes.to_vec()).ok().filter(|text| !text.contains('\0'));
    text.ok_or_else(|| "must be UTF-8 without zero bytes".to_owned())
}

fn certificate(
    cluster: &ClusterAccess,
    stored: Option<Credential>,
    now: i64,
    limits: &Limits,
) -> Result<Login, Problem> {
    let tls = &cluster.object.spec.tls;
    let Some(signer) = cluster.trust.as_ref().and_then(|trust| trust.current.signer(now)) else {
        return Err(Reason::CannotIssue.with(format!(
            "the operator has no valid CA key of cluster {}, whose tls.mode is {:?}. Client \
             certificates need OperatorCA; otherwise use authentication Password",
            cluster.object.metadata.name.as_deref().unwrap_or_default(),
            tls.mode,
        )));
    };
    let new = validity(tls.certificate_lifetime(), Some(signer.validity), now, limits);
    let is_current = |pair: &KeyPair| {
        let old = pair.certificate.validity;
        let life = |it: Validity| it.not_after - it.not_before;
        // A certificate that ends with its CA gains nothing from a renewal.
        let is_due = now >= old.renewal_time() && new.not_after > old.not_after;
        // A shortened lifetime must not wait for the old one.
        let is_too_long = life(old) > 2 * i64::from(tls.certificate_lifetime());
        let is_named =
            cluster.cluster_name().is_none_or(|it| pair.certificate.clusters.contains(it));
        pair.certificate.issuers.contains(&signer.fingerprint)
            && is_named
            && !is_due
            && !is_too_long
    };
    Ok(match stored {
        Some(Credential::Certificate(pair)) if is_current(&pair) => {
            Login::Known(Credential::Certificate(pair))
        }
        _ => Login::Issue(new),
    })
}
