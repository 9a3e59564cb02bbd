//! The logins of a secure node's SQL and HTTP clients.
//!
//! A login reads only the node's cached catalog and settings, so it needs no other node.
//!
//! Invariants:
//! 1. An unknown user, one without a password and one with an expired password go through the same
//!    exchange as a wrong password, and get the same error.
//! 2. A password is checked only if the throttle allows it, and the outcome is recorded before the
//!    next check. Parallel connections therefore get no more guesses.
//! 3. A node that is not live may have missed a change of a password or rule. It accepts only
//!    root's certificate, which no change can revoke.
//! 4. The empty password is never accepted, whatever verifier is stored.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use crdb_auth::{Account, Attempt, Decision, FailureRate, Policy, ScramError, Throttle, Verifier};
use crdb_pgwire::{ExchangeError, PendingSession};
use crdb_settings::Settings;
use crdb_sql::{SqlError, SqlNode, SqlState, SystemPrivilege};
use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;

use super::empty_passwords::EmptyPasswords;
use crate::clock::{elapsed, system_time};
use crate::http::{BasicCredentials, HttpRefusal};
use crate::net::caller::{Caller, Principal};
use crate::net::stream::NetStream;
use crate::node::audit::{Audit, AuditKind};
use crate::security::Credentials;

/// The check of whether this node has a valid liveness record.
pub(crate) type IsLive = Box<dyn Fn() -> bool + Send + Sync>;

/// The error for a SQL client that gets no session.
pub(crate) enum LoginError {
    /// The client has left.
    Disconnected,
    /// The client is to be sent this error.
    Refused(SqlError),
}

/// The reason for a failed login.
#[derive(Debug, thiserror::Error)]
enum Failure {
    #[error(transparent)]
    Refused(crdb_auth::Refusal),
    /// The text is the true reason, which only the audit trail shows.
    #[error("{0}")]
    Password(&'static str),
    #[error("too many failed logins")]
    Throttled(Duration),
    #[error(transparent)]
    Exchange(ScramError),
    #[error("the password exchange timed out")]
    TimedOut,
    #[error("the node has lost contact with its cluster, and cannot check logins")]
    NotLive,
}

/// The state and the policy of a secure node's logins.
pub(crate) struct Authenticator {
    policy: Policy,
    timeout: Duration,
    throttled_delay: Duration,
    /// The secret behind the salts of unknown users. Only users who have logged in can read it.
    cluster_id: String,
    sql: Arc<SqlNode>,
    settings: Arc<Settings>,
    audit: Arc<Audit>,
    failures: Counter,
    is_live: IsLive,
    throttle: Mutex<Throttle>,
    empty_passwords: EmptyPasswords,
    /// Held while an HTTP password is hashed, which takes milliseconds of this node's CPU.
    hashing: Arc<tokio::sync::Mutex<()>>,
}

impl Authenticator {
    pub(crate) fn new(
        credentials: &Credentials,
        cluster_id: String,
        sql: Arc<SqlNode>,
        settings: Arc<Settings>,
        audit: Arc<Audit>,
        failures: Counter,
        is_live: IsLive,
    ) -> Self {
        let (config, limits) = (&credentials.config, &credentials.limits);
        let rate = |burst, interval| FailureRate { burst, interval };
        let throttle = Throttle::new(
            rate(limits.login_failures_per_user, limits.login_user_interval),
            rate(limits.login_failures_per_address, limits.login_address_interval),
            limits.login_throttle_slots,
            rand::random(),
        );
        let policy = Policy {
            accept_insecure: config.accept_insecure_sql,
            accept_without_tls: config.accept_sql_without_tls,
        };
        Self {
            policy,
            timeout: limits.login_timeout,
            throttled_delay: limits.login_throttled_delay,
            cluster_id,
            sql,
            settings,
            audit,
            failures,
            is_live,
            throttle: Mutex::new(throttle),
            empty_passwords: EmptyPasswords::new(limits.login_verifiers_max),
            hashing: Arc::default(),
        }
    }

    /// Logs a SQL client in, and returns whether it was authenticated.
    pub(crate) async fn log_in_sql(
        &self,
        stream: &mut NetStream,
        pending: &mut PendingSession,
        address: SocketAddr,
    ) -> Result<bool, LoginError> {
        let (user, tls) = (pending.user().to_owned(), stream.tls().cloned());
        let attempt = Attempt { user: &user, address: address.ip(), tls: tls.is_some() };
        let tls = tls.unwrap_or_default();
        let decision = self.decide(self.policy, &attempt, tls.client_name.as_deref());
        let outcome = match decision {
            Decision::Refuse(refusal) => Err(Failure::Refused(refusal)),
            Decision::Password => {
                let (verifier, mismatch) = self.verifier(&user);
                let end_point = tls.end_point.as_deref();
                let request = pending.request_password(stream, verifier.clone(), end_point);
                let proven = match tokio::time::timeout(self.timeout, request).await {
                    Ok(Ok(proof)) => self.throttled(address, &user, || {
                        pending.check_password(proof).map_err(|error| match error {
                            ScramError::WrongPassword => Failure::Password(mismatch),
                            other => Failure::Exchange(other),
                        })
                    }),
                    Ok(Err(ExchangeError::Io(_))) => return Err(LoginError::Disconnected),
                    Ok(Err(ExchangeError::Scram(error))) => Err(Failure::Exchange(error)),
                    Err(_) => Err(Failure::TimedOut),
                };
                // The client can delay its proof until after a NOLOGIN or a new password.
                let proven = proven.and_then(|()| match self.verifier(&user) {
                    (current, _) if current == verifier => Ok(()),
                    (_, reason) => Err(Failure::Password(reason)),
                });
                // Only after the proof, so that a stranger can neither cause nor time the hash.
                if proven.is_ok() && self.empty_passwords.contains(verifier).await {
                    Err(Failure::Password("the password is empty"))
                } else {
                    proven
                }
            }
            Decision::Certificate | Decision::Trusted | Decision::Insecure => Ok(()),
        };
        let outcome = outcome.and_then(|()| self.check_current(&user, decision));
        self.record("SQL", &user, address, decision, &outcome);
        outcome.map_err(|failure| LoginError::Refused(sql_error(&failure, &user)))?;
        Ok(decision != Decision::Insecure)
    }

    /// Logs an HTTP client in for the routes that show the state of the node.
    pub(crate) async fn log_in_http(
        &self,
        caller: &Caller,
        basic: Option<BasicCredentials>,
    ) -> Result<(), HttpRefusal> {
        if caller.principal == Principal::Node {
            return Ok(());
        }
        let user = self.identify_http(caller, basic).await?;
        let may_view =
            self.sql.schema.has_system_privilege(&user, SystemPrivilege::ViewClusterMetadata);
        may_view.then_some(()).ok_or(HttpRefusal::Forbidden)
    }

    /// Returns the user of an HTTP client, by its certificate or by a password.
    pub(crate) async fn identify_http(
        &self,
        caller: &Caller,
        basic: Option<BasicCredentials>,
    ) -> Result<String, HttpRefusal> {
        let certificate = match &caller.principal {
            Principal::User(name) => Some(name.as_str()),
            Principal::Anonymous | Principal::Plaintext | Principal::Node => None,
        };
        let user = basic.as_ref().map(|basic| basic.user.as_str()).or(certificate);
        let user = user.ok_or(HttpRefusal::Unauthenticated)?.to_owned();
        let (address, tls) = (caller.address.ip(), caller.principal != Principal::Plaintext);
        let attempt = Attempt { user: &user, address, tls };
        let decision = self.decide(Policy::default(), &attempt, certificate);
        let outcome = match (decision, basic) {
            (Decision::Refuse(refusal), _) => Err(Failure::Refused(refusal)),
            (Decision::Certificate | Decision::Trusted, _) => Ok(()),
            (Decision::Password, Some(basic)) => self.check_basic(caller.address, basic).await,
            (Decision::Password | Decision::Insecure, _) => Err(Failure::Password("no password")),
        };
        let outcome = outcome.and_then(|()| self.check_current(&user, decision));
        self.record("HTTP", &user, caller.address, decision, &outcome);
        match outcome {
            Ok(()) => Ok(user),
            Err(Failure::Throttled(wait)) => Err(HttpRefusal::Throttled(wait)),
            Err(Failure::NotLive) => Err(HttpRefusal::Unavailable),
            Err(_) => Err(HttpRefusal::Unauthenticated),
        }
    }

    async fn check_basic(&self, from: SocketAddr, basic: BasicCredentials) -> Result<(), Failure> {
        let began = elapsed();
        let outcome = self.hash_basic(from, basic).await;
        if matches!(outcome, Err(Failure::Throttled(_))) {
            // Only the password of a user who has logged in was hashed, which must not show.
            let spent = elapsed().saturating_sub(began);
            tokio::time::sleep(self.throttled_delay.saturating_sub(spent)).await;
        }
        outcome
    }

    async fn hash_basic(&self, from: SocketAddr, basic: BasicCredentials) -> Result<(), Failure> {
        let BasicCredentials { user, password } = basic;
        let turn = Arc::clone(&self.hashing).lock_owned().await;
        // Checked before the hash too, so that a throttled client costs no CPU.
        let wait = self.throttle.lock().refusal(from.ip(), &user, elapsed());
        wait.map_or(Ok(()), |wait| Err(Failure::Throttled(wait)))?;
        let (verifier, mismatch) = self.verifier(&user);
        // The hash keeps the turn, because it continues if the client disconnects.
        let hashed = tokio::task::spawn_blocking(move || (verifier.matches(&password), turn)).await;
        let matches = hashed.as_ref().is_ok_and(|(matches, _turn)| *matches);
        self.throttled(from, &user, || matches.then_some(()).ok_or(Failure::Password(mismatch)))
    }

    fn decide(&self, policy: Policy, attempt: &Attempt<'_>, certificate: Option<&str>) -> Decision {
        let account = self.sql.schema.login(attempt.user).map(|login| Account {
            can_login: login.can_login,
            has_password: login.verifier.is_some(),
        });
        policy.decide(&self.settings.authentication_rules(), attempt, certificate, account)
    }

    /// Fails if an accepted login rests on a catalog that may be outdated.
    fn check_current(&self, user: &str, decision: Decision) -> Result<(), Failure> {
        let needs_no_catalog =
            matches!((user, decision), ("root", Decision::Certificate) | (_, Decision::Insecure));
        if needs_no_catalog || (self.is_live)() { Ok(()) } else { Err(Failure::NotLive) }
    }

    /// Returns the verifier to check a password against, and the true reason for a mismatch.
    fn verifier(&self, user: &str) -> (Verifier, &'static str) {
        let decoy = Verifier::decoy(&self.cluster_id, user);
        let Some(login) = self.sql.schema.login(user) else { return (decoy, "unknown user") };
        if !login.can_login {
            return (decoy, "the role may not log in");
        }
        if login.valid_until.is_some_and(|end| end < system_time()) {
            return (decoy, "the password has expired");
        }
        login.verifier.map_or((decoy, "the user has no password"), |own| (own, "wrong password"))
    }

    /// Runs a password check if the throttle allows it, and counts its failure.
    fn throttled(
        &self,
        address: SocketAddr,
        user: &str,
        check: impl FnOnce() -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let (mut throttle, now) = (self.throttle.lock(), elapsed());
        throttle.check(address.ip(), user, now, check).map_err(Failure::Throttled)?
    }

    fn record(
        &self,
        protocol: &str,
        user: &str,
        address: SocketAddr,
        decision: Decision,
        outcome: &Result<(), Failure>,
    ) {
        let (kind, detail) = match (outcome, decision) {
            (Err(failure), _) => {
                self.failures.inc();
                (AuditKind::LoginFailed, format!("{protocol}: {failure}"))
            }
            (Ok(()), Decision::Certificate) => {
                (AuditKind::Login, format!("{protocol}: certificate"))
            }
            (Ok(()), Decision::Password) => (AuditKind::Login, format!("{protocol}: password")),
            (Ok(()), Decision::Trusted) => (AuditKind::Login, format!("{protocol}: trust")),
            (Ok(()), _) => (AuditKind::Login, format!("{protocol}: insecure")),
        };
        self.audit.record(kind, user, address, &detail);
    }
}

fn sql_error(failure: &Failure, user: &str) -> SqlError {
    let (code, message) = match failure {
        Failure::Password(_) => {
            ("28P01", format!("password authentication failed for user \"{user}\""))
        }
        Failure::Throttled(wait) => {
            let seconds = wait.as_secs() + 1;
            ("28000", format!("{failure} for user \"{user}\"; try again in {seconds} s"))
        }
        Failure::Refused(_) | Failure::Exchange(ScramError::ChannelBinding) => {
            ("28000", format!("login of user \"{user}\" refused: {failure}"))
        }
        Failure::Exchange(_) => ("08P01", failure.to_string()),
        Failure::NotLive => ("57P03", failure.to_string()),
        Failure::TimedOut => ("08006", failure.to_string()),
    };
    SqlError::new(SqlState(code), message)
}
