//! The server side of SCRAM-SHA-256 with `tls-server-end-point` channel binding, on `rsasl`.

use rsasl::callback::{Context, Request, SessionCallback, SessionData};
use rsasl::mechanisms::scram::properties::ScramStoredPassword;
use rsasl::mechanisms::scram::{SCRAM_SHA256, SCRAM_SHA256_PLUS};
use rsasl::prelude::{
    ChannelBindingCallback, Mechanism, Mechname, Registry, SASLConfig, SASLServer, Session,
    SessionError, Validation,
};
use rsasl::validate::{Validate, ValidationError};

use crate::verifier::Verifier;

pub(crate) const PLAIN: &str = "SCRAM-SHA-256";
pub(crate) const BOUND: &str = "SCRAM-SHA-256-PLUS";
static WITH_BINDING: [Mechanism; 2] = [SCRAM_SHA256_PLUS, SCRAM_SHA256];
pub(crate) static WITHOUT_BINDING: [Mechanism; 1] = [SCRAM_SHA256];

/// The error for a failed exchange.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ScramError {
    /// The client's proof does not match the verifier.
    #[error("wrong password")]
    WrongPassword,
    /// The client saw another certificate than ours, or was told that we cannot bind.
    #[error("SCRAM channel binding failed: something between client and server terminates TLS")]
    ChannelBinding,
    /// The client chose a mechanism that was not offered.
    #[error("the client chose a SASL mechanism that was not offered")]
    Mechanism,
    /// A message violates RFC 5802.
    #[error("malformed SCRAM message")]
    Malformed,
}

/// An exchange that waits for the client's proof.
pub struct ScramExchange(Session<Proven, EndPoint>);

impl ScramExchange {
    /// The mechanisms to offer on a connection with or without channel binding data.
    #[must_use]
    pub fn mechanisms(can_bind: bool) -> &'static [&'static str] {
        if can_bind { &[BOUND, PLAIN] } else { &[PLAIN] }
    }

    /// Handles the client's first message, and returns the server's. The user name in it is
    /// ignored, as in PostgreSQL.
    pub fn start(
        verifier: Verifier,
        end_point: Option<&[u8]>,
        mechanism: &[u8],
        client_first: &[u8],
    ) -> Result<(Self, Vec<u8>), ScramError> {
        let fields: Vec<&[u8]> = client_first.split(|byte| *byte == b',').collect();
        let [binding, b"", attributes @ ..] = fields.as_slice() else {
            return Err(ScramError::Malformed);
        };
        check_attributes(attributes.iter().copied())?;
        let offered: &[Mechanism] =
            if end_point.is_some() { &WITH_BINDING } else { &WITHOUT_BINDING };
        let config = SASLConfig::builder()
            .with_registry(Registry::with_mechanisms(offered))
            .with_callback(Credentials(verifier))
            .map_err(|_| ScramError::Mechanism)?;
        let name = Mechname::parse(mechanism).map_err(|_| ScramError::Mechanism)?;
        let server = SASLServer::with_cb(config, EndPoint(end_point.map(<[u8]>::to_vec)));
        let mut session = server.start_suggested(name).map_err(|_| ScramError::Mechanism)?;
        if *binding == b"y" && end_point.is_some() {
            return Err(ScramError::ChannelBinding);
        }
        // rsasl does not compare the flag with the mechanism.
        if binding.starts_with(b"p=") != (mechanism == BOUND.as_bytes()) {
            return Err(ScramError::Malformed);
        }
        let mut server_first = Vec::new();
        session.step(Some(client_first), &mut server_first).map_err(|_| ScramError::Malformed)?;
        Ok((Self(session), server_first))
    }

    /// Checks the client's proof, and returns the server's.
    pub fn finish(mut self, client_final: &[u8]) -> Result<Vec<u8>, ScramError> {
        check_attributes(client_final.split(|byte| *byte == b','))?;
        let mut server_final = Vec::new();
        self.0.step(Some(client_final), &mut server_final).map_err(|_| ScramError::Malformed)?;
        match self.0.validation() {
            Some(()) => Ok(server_final),
            None if server_final.starts_with(b"e=channel") => Err(ScramError::ChannelBinding),
            None => Err(ScramError::WrongPassword),
        }
    }
}

/// Checks that each field has the form `x=...`. rsasl's parser panics on a shorter one.
pub(crate) fn check_attributes<'a>(
    mut fields: impl Iterator<Item = &'a [u8]>,
) -> Result<(), ScramError> {
    let valid = fields.all(|field| matches!(field, [_, b'=', ..]));
    if valid { Ok(()) } else { Err(ScramError::Malformed) }
}

/// The outcome that rsasl reports only for a valid proof.
struct Proven;

impl Validation for Proven {
    type Value = ();
}

/// The channel binding data of a connection.
pub(crate) struct EndPoint(pub(crate) Option<Vec<u8>>);

impl ChannelBindingCallback for EndPoint {
    fn get_cb_data(&self, name: &str) -> Option<&[u8]> {
        self.0.as_deref().filter(|_| name == "tls-server-end-point")
    }
}

struct Credentials(Verifier);

impl SessionCallback for Credentials {
    fn callback(
        &self,
        _session: &SessionData,
        _context: &Context<'_>,
        request: &mut Request<'_>,
    ) -> Result<(), SessionError> {
        let Verifier { iterations, salt, stored_key, server_key } = &self.0;
        let stored = ScramStoredPassword::new(*iterations, salt, stored_key, server_key);
        request.satisfy::<ScramStoredPassword<'static>>(&stored).map(drop)
    }

    fn enable_channel_binding(&self) -> bool {
        true
    }

    fn validate(
        &self,
        _session: &SessionData,
        _context: &Context<'_>,
        validate: &mut Validate<'_>,
    ) -> Result<(), ValidationError> {
        validate.finalize::<Proven>(());
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use postgres_protocol::authentication::sasl::{ChannelBinding, ScramSha256};

    use super::*;

    fn log_in(
        verifier: Verifier,
        end_point: Option<&[u8]>,
        mechanism: &str,
        binding: ChannelBinding,
    ) -> Result<(), ScramError> {
        let mut client = ScramSha256::new(b"pencil", binding);
        let (exchange, first) =
            ScramExchange::start(verifier, end_point, mechanism.as_bytes(), client.message())?;
        client.update(&first).unwrap();
        client.finish(&exchange.finish(client.message())?).unwrap();
        Ok(())
    }

    #[test]
    fn only_the_right_password_on_the_right_channel_logs_in() {
        use ScramError::{Malformed, Mechanism, WrongPassword};
        let right = || Verifier::new("pencil", [7; 16]);
        let bound = |data: &[u8]| ChannelBinding::tls_server_end_point(data.to_vec());
        let (unable, able) = (ChannelBinding::unsupported, ChannelBinding::unrequested);
        let tls = Some(b"ours".as_slice());
        assert_eq!(log_in(right(), tls, BOUND, bound(b"ours")), Ok(()));
        assert_eq!(log_in(right(), tls, PLAIN, unable()), Ok(()));
        assert_eq!(log_in(right(), None, PLAIN, able()), Ok(()));
        assert_eq!(log_in(right(), tls, BOUND, bound(b"other")), Err(ScramError::ChannelBinding));
        assert_eq!(log_in(right(), tls, PLAIN, able()), Err(ScramError::ChannelBinding));
        assert_eq!(log_in(right(), tls, BOUND, unable()), Err(Malformed));
        assert_eq!(log_in(right(), None, BOUND, bound(b"ours")), Err(Mechanism));
        assert_eq!(log_in(right(), tls, "PLAIN", unable()), Err(Mechanism));
        for wrong in [Verifier::new("pen", [7; 16]), Verifier::decoy("secret", "nobody")] {
            assert_eq!(log_in(wrong, tls, BOUND, bound(b"ours")), Err(WrongPassword));
        }
    }

    #[test]
    fn no_mutation_of_a_message_panics_or_logs_in() {
        let verifier = Verifier::decoy("secret", "nobody");
        let start = |first: &[u8]| {
            ScramExchange::start(verifier.clone(), None, PLAIN.as_bytes(), first).map(|pair| pair.0)
        };
        let mutations = |message: &'static [u8]| {
            (0..message.len()).flat_map(move |at| {
                let (head, tail) = message.split_at(at);
                let insertions = [b",", b"=", b"\xff"].map(|byte| [head, byte, tail].concat());
                insertions.into_iter().chain([head.to_vec(), [head, &tail[1..]].concat()])
            })
        };
        let first = b"n,,n=,r=abc";
        assert!(mutations(first).filter(|message| start(message).is_err()).count() > 30);
        for last in mutations(b"c=biws,r=abc,p=AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=") {
            assert!(start(first).unwrap().finish(&last).is_err());
        }
    }
}
