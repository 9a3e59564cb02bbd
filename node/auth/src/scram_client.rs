//! The client side of SCRAM-SHA-256, on `rsasl`. Unlike that of `postgres-protocol`, it leaves the
//! choice of SASLprep to its caller.
//!
//! Each step consumes its state, because rsasl panics on a step after the last or after an error.

use rsasl::callback::{Context, Request, SessionCallback, SessionData};
use rsasl::mechanisms::scram::SCRAM_SHA256_PLUS;
use rsasl::prelude::{
    Mechanism, Mechname, Registry, SASLClient, SASLConfig, Session, SessionError,
};
use rsasl::property::{AuthId, OverrideCBType, Password};
use rsasl::validate::NoValidation;

use crate::saslprep::Saslprep;
use crate::scram::{BOUND, EndPoint, PLAIN, WITHOUT_BINDING, check_attributes};
use crate::verifier::ITERATIONS_MAX;

static ONLY_BINDING: [Mechanism; 1] = [SCRAM_SHA256_PLUS];

/// The error for a server that violates the protocol or does not have the verifier.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct ScramClientError(String);

fn failed(reason: impl ToString) -> ScramClientError {
    ScramClientError(reason.to_string())
}

/// A client's use of channel binding.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClientBinding {
    /// The client cannot bind, or does not want to.
    Unsupported,
    /// The server has not offered it. The client says that it can bind, so that the server notices
    /// a tampered offer.
    NotOffered,
    /// The client binds to this `tls-server-end-point` data.
    EndPoint(Vec<u8>),
}

impl ClientBinding {
    /// The name of the SASL mechanism to ask for.
    #[must_use]
    pub fn mechanism(&self) -> &'static str {
        if matches!(self, Self::EndPoint(_)) { BOUND } else { PLAIN }
    }
}

/// An exchange that waits for the server's challenge.
pub struct ScramClient(Session<NoValidation, EndPoint>);

/// An exchange that waits for the server's proof.
pub struct ScramVerdict(Session<NoValidation, EndPoint>);

impl ScramClient {
    /// Begins an exchange, and returns the client's first message.
    pub fn start(
        password: &[u8],
        saslprep: Saslprep,
        binding: ClientBinding,
    ) -> Result<(Self, Vec<u8>), ScramClientError> {
        let name = Mechname::parse(binding.mechanism().as_bytes()).map_err(failed)?;
        let can_bind = binding != ClientBinding::Unsupported;
        let end_point = match binding {
            ClientBinding::EndPoint(data) => Some(data),
            ClientBinding::Unsupported | ClientBinding::NotOffered => None,
        };
        let mechanisms: &'static [Mechanism] =
            if end_point.is_some() { &ONLY_BINDING } else { &WITHOUT_BINDING };
        let prepared = saslprep.apply(password).into_owned();
        let config = SASLConfig::builder()
            .with_registry(Registry::with_mechanisms(mechanisms))
            .with_callback(Credentials { prepared, can_bind })
            .map_err(failed)?;
        let client = SASLClient::with_cb(config, EndPoint(end_point));
        let mut session = client.start_suggested_iter([name]).map_err(failed)?;
        let mut client_first = Vec::new();
        session.step(None, &mut client_first).map_err(failed)?;
        Ok((Self(session), client_first))
    }

    /// Handles the server's challenge, and returns the client's proof.
    pub fn prove(
        mut self,
        server_first: &[u8],
    ) -> Result<(ScramVerdict, Vec<u8>), ScramClientError> {
        let fields = || server_first.split(|byte| *byte == b',');
        check_attributes(fields()).map_err(failed)?;
        // rsasl would hash for as long as the server asks.
        let is_excessive = |count: &[u8]| {
            String::from_utf8_lossy(count).parse::<u32>().is_ok_and(|count| count > ITERATIONS_MAX)
        };
        if fields().filter_map(|field| field.strip_prefix(b"i=")).any(is_excessive) {
            return Err(failed(format!("it asks for more than {ITERATIONS_MAX} iterations")));
        }
        let mut client_final = Vec::new();
        self.0.step(Some(server_first), &mut client_final).map_err(failed)?;
        Ok((ScramVerdict(self.0), client_final))
    }
}

impl ScramVerdict {
    /// Checks the server's proof that it has the verifier.
    pub fn verify(mut self, server_final: &[u8]) -> Result<(), ScramClientError> {
        check_attributes(server_final.split(|byte| *byte == b',')).map_err(failed)?;
        self.0.step(Some(server_final), &mut Vec::<u8>::new()).map(drop).map_err(failed)
    }
}

struct Credentials {
    prepared: Vec<u8>,
    can_bind: bool,
}

impl SessionCallback for Credentials {
    fn callback(
        &self,
        _session: &SessionData,
        _context: &Context<'_>,
        request: &mut Request<'_>,
    ) -> Result<(), SessionError> {
        // The server takes the user from the startup packet, but rsasl refuses an empty name.
        request
            .satisfy::<AuthId>("*")?
            .satisfy::<OverrideCBType>("tls-server-end-point")?
            .satisfy::<Password>(self.prepared.as_slice())?;
        Ok(())
    }

    fn enable_channel_binding(&self) -> bool {
        self.can_bind
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scram::{ScramError, ScramExchange};
    use crate::verifier::Verifier;

    /// Runs an exchange up to the server's proof.
    fn exchange(
        verifier: &Verifier,
        password: &str,
        saslprep: Saslprep,
        binding: ClientBinding,
    ) -> Result<(ScramVerdict, Vec<u8>), ScramError> {
        let mechanism = binding.mechanism().as_bytes();
        let (client, first) = ScramClient::start(password.as_bytes(), saslprep, binding).unwrap();
        let (server, challenge) =
            ScramExchange::start(verifier.clone(), Some(b"ours".as_slice()), mechanism, &first)?;
        let (verdict, proof) = client.prove(&challenge).unwrap();
        Ok((verdict, server.finish(&proof)?))
    }

    #[test]
    fn the_client_logs_in_with_the_right_preparation_on_the_right_channel() {
        let password = "x\u{2150}y";
        let current = Verifier::new(password, [7; 16]);
        let earlier = postgres_protocol::password::scram_sha_256(password.as_bytes());
        let earlier = Verifier::parse(&earlier).unwrap();
        let bound = |data: &str| ClientBinding::EndPoint(data.into());
        for (verifier, saslprep, binding, expected) in [
            (&current, Saslprep::Libpq, bound("ours"), Ok(())),
            (&current, Saslprep::Libpq, ClientBinding::Unsupported, Ok(())),
            (&current, Saslprep::Libpq, bound("other"), Err(ScramError::ChannelBinding)),
            (&current, Saslprep::Libpq, ClientBinding::NotOffered, Err(ScramError::ChannelBinding)),
            (&earlier, Saslprep::Libpq, bound("ours"), Err(ScramError::WrongPassword)),
            (&earlier, Saslprep::Rfc4013, bound("ours"), Ok(())),
        ] {
            let outcome = exchange(verifier, password, saslprep, binding);
            assert_eq!(outcome.map(|(verdict, proof)| verdict.verify(&proof).unwrap()), expected);
        }
    }

    #[test]
    fn a_bad_message_of_the_server_is_an_error() {
        for template in [
            "",
            "r",
            "r=NONCE+,s",
            "r=NONCE+,s=c2FsdA==,",
            "r=NONCE+,s=c2FsdA==,i=0",
            "r=NONCE+,s=c2FsdA==,i=4000000000",
            "r=NONCE,s=c2FsdA==,i=1",
            "r=other,s=c2FsdA==,i=1",
        ] {
            let (client, first) =
                ScramClient::start(b"p", Saslprep::Libpq, ClientBinding::Unsupported).unwrap();
            let first = String::from_utf8(first).unwrap();
            let challenge = template.replace("NONCE", first.split_once(",r=").unwrap().1);
            assert!(client.prove(challenge.as_bytes()).is_err(), "{template}");
        }
        let verifier = Verifier::new("p", [7; 16]);
        for proof in ["", "v", "v=", "v=AAAA", "e=other-error"] {
            let (verdict, _) =
                exchange(&verifier, "p", Saslprep::Libpq, ClientBinding::Unsupported).unwrap();
            assert!(verdict.verify(proof.as_bytes()).is_err(), "{proof}");
        }
    }
}
