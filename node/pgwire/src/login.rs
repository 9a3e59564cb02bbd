//! The messages between a client's startup packet and its session: the SASL exchange of a password
//! login. The caller decides whether a password is needed, and enforces the timeout.

use std::io;

use bytes::{Buf as _, Bytes, BytesMut};
use crdb_auth::{ScramError, ScramExchange, Verifier};
use pgwire::messages::startup::Authentication;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};

use crate::output::Output;
use crate::startup::Startup;

/// A client that has asked for a session, and has none yet.
#[derive(Debug)]
pub struct PendingSession {
    pub(crate) startup: Startup,
    /// The bytes that were read beyond the last message.
    pub(crate) buffer: BytesMut,
    /// The messages that are not sent yet.
    pub(crate) output: Output,
    message_bytes_max: usize,
}

/// The error for a SASL exchange that did not reach the client's proof.
#[derive(Debug, thiserror::Error)]
pub enum ExchangeError {
    /// The connection ended. psql does this before it prompts for a password.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// The client violated the protocol.
    #[error(transparent)]
    Scram(#[from] ScramError),
}

/// A client's proof of its password, not yet checked.
pub struct PasswordProof {
    exchange: ScramExchange,
    client_final: Bytes,
}

impl PendingSession {
    pub(crate) fn new(mut startup: Startup, buffer: BytesMut, message_bytes_max: usize) -> Self {
        let mut output = Output::default();
        if let Some(refused) = startup.negotiate.take() {
            output.negotiate(startup.minor, refused);
        }
        Self { startup, buffer, output, message_bytes_max }
    }

    /// The requested user.
    #[must_use]
    pub fn user(&self) -> &str {
        &self.startup.user
    }

    /// Runs SCRAM up to the client's proof. `end_point` is the channel binding data, if any.
    pub async fn request_password<S: AsyncRead + AsyncWrite + Unpin>(
        &mut self,
        stream: &mut S,
        verifier: Verifier,
        end_point: Option<&[u8]>,
    ) -> Result<PasswordProof, ExchangeError> {
        let offered = ScramExchange::mechanisms(end_point.is_some());
        let offer = Authentication::SASL(offered.iter().map(|name| (*name).to_owned()).collect());
        let initial = self.exchange(stream, &offer).await?;
        let (mechanism, client_first) = split_initial(&initial).ok_or(ScramError::Malformed)?;
        let (exchange, first) = ScramExchange::start(verifier, end_point, mechanism, client_first)?;
        let client_final =
            self.exchange(stream, &Authentication::SASLContinue(first.into())).await?;
        Ok(PasswordProof { exchange, client_final })
    }

    /// Checks the client's proof. If it is valid, the session begins with the server's proof.
    pub fn check_password(&mut self, proof: PasswordProof) -> Result<(), ScramError> {
        let server_final = proof.exchange.finish(&proof.client_final)?;
        self.output.authentication(&Authentication::SASLFinal(server_final.into()));
        Ok(())
    }

    /// Sends `request`, and returns the body of the client's SASL response.
    async fn exchange<S: AsyncRead + AsyncWrite + Unpin>(
        &mut self,
        stream: &mut S,
        request: &Authentication,
    ) -> Result<Bytes, ExchangeError> {
        self.output.authentication(request);
        stream.write_all_buf(&mut self.output.buffer).await?;
        stream.flush().await?;
        loop {
            if let Some(body) = take_response(&mut self.buffer, self.message_bytes_max)? {
                return Ok(body);
            }
            if stream.read_buf(&mut self.buffer).await? == 0 {
                return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
            }
        }
    }
}

/// Takes the body of a SASL response from `buffer`, once it is complete.
fn take_response(buffer: &mut BytesMut, bytes_max: usize) -> Result<Option<Bytes>, ExchangeError> {
    let Some(&[tag, ref length @ ..]) = buffer.first_chunk::<5>() else { return Ok(None) };
    let length = usize::try_from(u32::from_be_bytes(*length)).unwrap_or(usize::MAX);
    if tag == b'X' {
        return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
    }
    if tag != b'p' || !(4..=bytes_max).contains(&length) {
        return Err(ScramError::Malformed.into());
    }
    if buffer.len() <= length {
        return Ok(None);
    }
    buffer.advance(5);
    Ok(Some(buffer.split_to(length - 4).freeze()))
}

/// Splits a SASLInitialResponse into the mechanism and the client's first message.
fn split_initial(body: &[u8]) -> Option<(&[u8], &[u8])> {
    let (mechanism, rest) = body.split_at(body.iter().position(|byte| *byte == 0)?);
    let (length, message) = rest.get(1..)?.split_first_chunk()?;
    (usize::try_from(u32::from_be_bytes(*length)) == Ok(message.len()))
        .then_some((mechanism, message))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_response_is_bounded_before_it_is_read() {
        let take = |bytes: &[u8]| take_response(&mut BytesMut::from(bytes), 8).ok();
        assert_eq!(take(b"p\0\0\0\x06abQ"), Some(Some(Bytes::from("ab"))));
        assert_eq!(take(b"p\0\0\0\x06a"), Some(None));
        for bad in [b"p\0\0\0\x09", b"p\0\0\0\x03", b"Q\0\0\0\x04"] {
            assert_eq!(take(bad), None);
        }
        assert_eq!(split_initial(b"M\0\0\0\0\x01x"), Some((&b"M"[..], &b"x"[..])));
        for bad in [&b"M"[..], b"M\0\0", b"M\0\xff\xff\xff\xff"] {
            assert_eq!(split_initial(bad), None);
        }
    }
}
