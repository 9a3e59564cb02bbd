//! The client's side of authentication, as a state machine without I/O.
//!
//! Invariants:
//! 1. A password is never sent in clear text without TLS.
//! 2. Once SCRAM has begun, the login succeeds only if the server proves that it has the verifier.
//! 3. Under `channel_binding=require`, only SCRAM-SHA-256-PLUS uses the password or succeeds.

use std::io;

use bytes::BytesMut;
use crdb_auth::{ClientBinding, Saslprep, ScramClient, ScramVerdict};
use fallible_iterator::FallibleIterator as _;
use postgres_protocol::authentication::sasl::SCRAM_SHA_256_PLUS;
use postgres_protocol::message::backend::Message;
use postgres_protocol::message::frontend;

use crate::security::{ChannelBinding, Security};

/// The error for an authentication that the client cannot or will not complete.
#[derive(Debug, thiserror::Error)]
pub(crate) enum AuthenticationError {
    #[error("asks for a password, but none was given")]
    PasswordMissing,
    #[error("asks for a password in clear text on a connection without TLS")]
    CleartextWithoutTls,
    #[error("asks for an unsupported authentication method")]
    Unsupported,
    #[error("does not authenticate with channel binding, which channel_binding=require demands")]
    NotBound,
    #[error("did not prove that it knows the password: {0}")]
    Unproven(#[from] io::Error),
}

/// The progress of a login.
enum State {
    Started,
    Scram {
        client: Box<ScramClient>,
        is_bound: bool,
    },
    /// The client has sent its proof, and the server's is due.
    Proven {
        verdict: Box<ScramVerdict>,
        is_bound: bool,
    },
    /// The client has done its part, and the server's verdict is due.
    Responded {
        is_bound: bool,
    },
    Authenticated,
}

/// The authentication of one connection.
pub(crate) struct Authentication<'a> {
    security: &'a Security,
    saslprep: Saslprep,
    has_tls: bool,
    /// The channel binding data, which a connection without TLS lacks.
    end_point: Option<Vec<u8>>,
    state: State,
}

impl<'a> Authentication<'a> {
    pub(crate) fn new(
        security: &'a Security,
        saslprep: Saslprep,
        has_tls: bool,
        end_point: Option<Vec<u8>>,
    ) -> Self {
        Self { security, saslprep, has_tls, end_point, state: State::Started }
    }

    /// Whether the server has accepted the login.
    pub(crate) fn is_complete(&self) -> bool {
        matches!(self.state, State::Authenticated)
    }

    /// Processes a message of the server, and appends any response to `out`.
    pub(crate) fn step(
        &mut self,
        message: &Message,
        out: &mut BytesMut,
    ) -> Result<(), AuthenticationError> {
        self.state = match (std::mem::replace(&mut self.state, State::Started), message) {
            (State::Started, Message::AuthenticationOk) => {
                self.check_binding(false)?;
                State::Authenticated
            }
            (State::Responded { is_bound }, Message::AuthenticationOk) => {
                self.check_binding(is_bound)?;
                State::Authenticated
            }
            (State::Started, Message::AuthenticationCleartextPassword) => {
                self.check_binding(false)?;
                if !self.has_tls {
                    return Err(AuthenticationError::CleartextWithoutTls);
                }
                frontend::password_message(self.password()?, out)?;
                State::Responded { is_bound: false }
            }
            (State::Started, Message::AuthenticationSasl(body)) => {
                let offered: Vec<&str> = body.mechanisms().collect()?;
                self.begin_scram(&offered, out)?
            }
            (State::Scram { client, is_bound }, Message::AuthenticationSaslContinue(body)) => {
                let (verdict, proof) = client.prove(body.data()).map_err(io::Error::other)?;
                frontend::sasl_response(&proof, out)?;
                State::Proven { verdict: Box::new(verdict), is_bound }
            }
            (State::Proven { verdict, is_bound }, Message::AuthenticationSaslFinal(body)) => {
                verdict.verify(body.data()).map_err(io::Error::other)?;
                State::Responded { is_bound }
            }
            (State::Scram { .. } | State::Proven { .. }, _) => {
                return Err(io::Error::other("it broke off the SCRAM exchange").into());
            }
            _ => return Err(AuthenticationError::Unsupported),
        };
        Ok(())
    }

    fn begin_scram(
        &mut self,
        offered: &[&str],
        out: &mut BytesMut,
    ) -> Result<State, AuthenticationError> {
        let is_wanted = self.security.channel_binding != ChannelBinding::Disable;
        let binding = match self.end_point.take().filter(|_| is_wanted) {
            Some(data) if offered.contains(&SCRAM_SHA_256_PLUS) => ClientBinding::EndPoint(data),
            Some(_) => ClientBinding::NotOffered,
            None => ClientBinding::Unsupported,
        };
        let mechanism = binding.mechanism();
        if !offered.contains(&mechanism) {
            return Err(AuthenticationError::Unsupported);
        }
        let is_bound = mechanism == SCRAM_SHA_256_PLUS;
        self.check_binding(is_bound)?;
        let (client, first) = ScramClient::start(self.password()?, self.saslprep, binding)
            .map_err(io::Error::other)?;
        frontend::sasl_initial_response(mechanism, &first, out)?;
        Ok(State::Scram { client: Box::new(client), is_bound })
    }

    fn password(&self) -> Result<&'a [u8], AuthenticationError> {
        let password = self.security.password.as_ref();
        password.map(|password| password.0.as_slice()).ok_or(AuthenticationError::PasswordMissing)
    }

    fn check_binding(&self, is_bound: bool) -> Result<(), AuthenticationError> {
        if self.security.channel_binding == ChannelBinding::Require && !is_bound {
            return Err(AuthenticationError::NotBound);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::security::Password;

    const OK: (u32, &str) = (0, "");
    const CLEARTEXT: (u32, &str) = (3, "");
    const MD5: (u32, &str) = (5, "salt");
    const PLAIN: (u32, &str) = (10, "SCRAM-SHA-256\0\0");
    const BOTH: (u32, &str) = (10, "SCRAM-SHA-256-PLUS\0SCRAM-SHA-256\0\0");

    /// Feeds authentication messages to a client. Returns what it sent, and its error if any.
    fn run(binding: ChannelBinding, has_tls: bool, messages: &[(u32, &str)]) -> (String, String) {
        let password = Some(Password(b"secret".to_vec()));
        let security = Security { password, channel_binding: binding, ..Security::default() };
        let end_point = has_tls.then(|| vec![1]);
        let mut authentication =
            Authentication::new(&security, Saslprep::Libpq, has_tls, end_point);
        let mut out = BytesMut::new();
        let outcome = messages.iter().try_for_each(|(code, body)| {
            let length = u32::try_from(8 + body.len()).unwrap().to_be_bytes();
            let bytes = [b"R", &length[..], &code.to_be_bytes(), body.as_bytes()].concat();
            let message = Message::parse(&mut BytesMut::from(&bytes[..])).unwrap().unwrap();
            authentication.step(&message, &mut out)
        });
        let error = outcome.err().map(|error| error.to_string()).unwrap_or_default();
        (String::from_utf8_lossy(&out).into_owned(), error)
    }

    #[test]
    fn scram_binds_the_channel_if_both_sides_can() {
        use ChannelBinding::{Disable, Prefer, Require};
        for (binding, has_tls, offer, header) in [
            (Prefer, true, BOTH, "p=tls-server-end-point,,n="),
            (Require, true, BOTH, "p=tls-server-end-point,,n="),
            (Prefer, true, PLAIN, "y,,n="),
            (Disable, true, BOTH, "n,,n="),
            (Prefer, false, PLAIN, "n,,n="),
        ] {
            let (sent, error) = run(binding, has_tls, &[offer]);
            assert!(sent.contains(header) && error.is_empty(), "{header}: {sent:?} {error}");
        }
    }

    #[test]
    fn a_required_binding_rules_out_every_other_login() {
        for (has_tls, request) in [(true, OK), (true, CLEARTEXT), (true, PLAIN), (false, BOTH)] {
            let (sent, error) = run(ChannelBinding::Require, has_tls, &[request]);
            assert!(sent.is_empty() && error.contains("channel_binding=require"), "{request:?}");
        }
    }

    #[test]
    fn a_password_is_sent_in_clear_text_only_over_tls() {
        let (sent, error) = run(ChannelBinding::Prefer, true, &[CLEARTEXT, OK]);
        assert!(sent.contains("secret") && error.is_empty(), "{error}");
        for (request, expected) in [(CLEARTEXT, "without TLS"), (MD5, "unsupported")] {
            let (sent, error) = run(ChannelBinding::Prefer, false, &[request]);
            assert!(sent.is_empty() && error.contains(expected), "{error}");
        }
    }

    #[test]
    fn a_server_that_skips_its_proof_is_refused() {
        for next in [OK, CLEARTEXT, (11, "r=other,s=c2FsdA==,i=4096"), (12, "v=AAAA")] {
            let (sent, error) = run(ChannelBinding::Prefer, true, &[BOTH, next]);
            assert!(!sent.contains("secret") && error.contains("did not prove"), "{next:?}");
        }
    }
}
