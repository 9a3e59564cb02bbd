//! The decision of how a login proceeds, before any password is checked.

use crate::rules::{Attempt, Method, Rules};

/// The user whom a certificate always admits, so that no rule can lock out every administrator.
const ROOT: &str = "root";

/// A node's options for clients without TLS or credentials.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Policy {
    /// Whether clients without credentials are accepted, as in insecure mode.
    pub accept_insecure: bool,
    /// Whether passwords are accepted without TLS.
    pub accept_without_tls: bool,
}

/// The properties of an existing user that a login depends on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Account {
    /// Whether it has LOGIN.
    pub can_login: bool,
    /// Whether it has a password.
    pub has_password: bool,
}

/// The next step of a login.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Decision {
    /// The client's certificate proves its identity.
    Certificate,
    /// A rule trusts the client.
    Trusted,
    /// The client is accepted without authentication.
    Insecure,
    /// The client must prove a password, whether or not the user exists.
    Password,
    /// The client is refused.
    Refuse(Refusal),
}

/// The reason for refusing a login. Only a client with a valid certificate or from a trusted
/// address can learn from it whether a user exists.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The connection is not encrypted.
    #[error("this node requires TLS; connect with sslmode=verify-full")]
    Plaintext,
    /// No rule matches, or one rejects the client.
    #[error("the host-based authentication rules do not allow this user from this address")]
    Rule,
    /// A rule requires a certificate.
    #[error("a client certificate is required")]
    NoCertificate,
    /// The certificate names another user.
    #[error("the client certificate belongs to another user")]
    OtherUser,
    /// The user does not exist or lacks LOGIN.
    #[error("the user does not exist or may not log in")]
    CannotLogIn,
}

impl Policy {
    /// Decides on a login. `certificate` is the common name of a verified client certificate.
    #[must_use]
    pub fn decide(
        self,
        rules: &Rules,
        attempt: &Attempt<'_>,
        certificate: Option<&str>,
        account: Option<Account>,
    ) -> Decision {
        if attempt.user == ROOT && certificate == Some(ROOT) {
            return Decision::Certificate;
        }
        if !attempt.tls && !self.accept_insecure && !self.accept_without_tls {
            return Decision::Refuse(Refusal::Plaintext);
        }
        let admit = |decision| match account {
            Some(Account { can_login: true, .. }) => decision,
            _ => Decision::Refuse(Refusal::CannotLogIn),
        };
        // With sslmode=prefer, a client of an insecure cluster switches to TLS by itself, so TLS
        // alone does not show that it has credentials.
        let has_password = account.is_some_and(|account| account.has_password);
        let has_credentials = certificate.is_some() || (attempt.tls && has_password);
        match (rules.method(attempt), certificate) {
            (None | Some(Method::Reject), _) => Decision::Refuse(Refusal::Rule),
            (Some(Method::CertificateOrPassword), _)
                if self.accept_insecure && !has_credentials =>
            {
                Decision::Insecure
            }
            (Some(Method::Trust), _) => admit(Decision::Trusted),
            (Some(Method::Password), _) | (Some(Method::CertificateOrPassword), None) => {
                Decision::Password
            }
            (Some(Method::Certificate), None) => Decision::Refuse(Refusal::NoCertificate),
            (_, Some(name)) if name == attempt.user => admit(Decision::Certificate),
            (_, Some(_)) => Decision::Refuse(Refusal::OtherUser),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each line: policy, method, user, transport or certificate, decision. `app` has a password,
    /// `bare` and `root` have none, `group` lacks LOGIN, and other users do not exist.
    const CASES: &str = "
        strict   cert-password app    tls    Password
        strict   cert-password nobody tls    Password
        strict   cert-password group  tls    Password
        strict   cert-password app    app    Certificate
        strict   cert-password root   app    Refuse(OtherUser)
        strict   cert-password root   node   Refuse(OtherUser)
        strict   cert-password node   node   Refuse(CannotLogIn)
        strict   cert-password group  group  Refuse(CannotLogIn)
        strict   cert-password app    plain  Refuse(Plaintext)
        strict   trust         app    plain  Refuse(Plaintext)
        strict   trust         app    tls    Trusted
        strict   trust         nobody tls    Refuse(CannotLogIn)
        strict   password      app    app    Password
        strict   cert          app    tls    Refuse(NoCertificate)
        strict   reject        app    app    Refuse(Rule)
        strict   reject        root   tls    Refuse(Rule)
        strict   reject        root   root   Certificate
        no-tls   cert-password app    plain  Password
        insecure cert-password app    plain  Insecure
        insecure cert-password nobody tls    Insecure
        insecure cert-password bare   tls    Insecure
        insecure cert-password app    tls    Password
        insecure cert-password bare   bare   Certificate
        insecure cert-password group  plain  Insecure
        insecure password      app    plain  Password
        insecure reject        app    plain  Refuse(Rule)";

    #[test]
    fn logins_are_decided_as_listed() {
        for case in CASES.lines().skip(1) {
            let words: Vec<&str> = case.split_whitespace().collect();
            let [policy, method, user, client, expected] = words[..] else { panic!("{case}") };
            let policy = Policy {
                accept_insecure: policy == "insecure",
                accept_without_tls: policy == "no-tls",
            };
            let rules = Rules::parse(&format!("host all all all {method}")).unwrap();
            let (address, tls) = ([10, 0, 0, 1].into(), client != "plain");
            let attempt = Attempt { user, address, tls };
            let certificate = Some(client).filter(|client| !["plain", "tls"].contains(client));
            let account = Account { can_login: user != "group", has_password: user == "app" };
            let account = ["app", "bare", "root", "group"].contains(&user).then_some(account);
            let decision = policy.decide(&rules, &attempt, certificate, account);
            assert_eq!(format!("{decision:?}"), expected, "{case}");
        }
    }
}
