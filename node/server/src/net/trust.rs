//! The continued validity of the certificate on a long-lived RPC connection.
//!
//! Without it, a stolen certificate would work for as long as its connection stays open. A node
//! replaces its connections when it loads a new certificate, so the grace period only has to cover
//! the requests in flight.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use crdb_tls::rustls::pki_types::CertificateDer;

use crate::clock::{elapsed, system_time};
use crate::security::Credentials;

/// A periodic check of a client's certificate chain against the node's current CAs.
#[derive(Debug)]
pub(super) struct TrustCheck {
    credentials: Arc<Credentials>,
    chain: Vec<CertificateDer<'static>>,
    next_check: Duration,
    was_invalid: bool,
}

impl TrustCheck {
    pub(super) fn new(credentials: Arc<Credentials>, chain: Vec<CertificateDer<'static>>) -> Self {
        let next_check = elapsed() + credentials.limits.certificate_grace;
        Self { credentials, chain, next_check, was_invalid: false }
    }

    /// Fails if the certificate is invalid, unless it was valid at the last check and that was
    /// recent. Call it before each read: a client that sends nothing does no harm.
    pub(super) fn check(&mut self) -> io::Result<()> {
        let now = elapsed();
        if now < self.next_check {
            return Ok(());
        }
        let is_invalid = !self.credentials.current().trusts(&self.chain, system_time());
        let grace = self.credentials.limits.certificate_grace;
        if is_invalid && (self.was_invalid || now > self.next_check + grace) {
            let why = "the connection's certificate has expired, or its CA was removed";
            return Err(io::Error::new(io::ErrorKind::PermissionDenied, why));
        }
        self.was_invalid = is_invalid;
        self.next_check = now + grace;
        Ok(())
    }
}
