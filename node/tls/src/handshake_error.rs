//! Failed handshakes, explained.

use std::io;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use rustls::{AlertDescription, CertificateError, OtherError};

use crate::certificate::format_time;

/// The error for a failed TLS handshake. Its text names the cause and the remedy.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub struct HandshakeError {
    message: String,
    kind: io::ErrorKind,
    not_tls: bool,
    unlisted_issuer_user: Option<String>,
}

impl HandshakeError {
    /// Whether the other side answered with something other than TLS, or closed the connection
    /// without an answer, as an insecure node does.
    #[must_use]
    pub fn is_not_tls(&self) -> bool {
        self.not_tls
    }

    /// The user whose certificate has this cluster's name, and was refused only for its
    /// intermediate CA. That happens when the issuer has been renewed with a new key.
    #[must_use]
    pub fn unlisted_issuer_user(&self) -> Option<&str> {
        self.unlisted_issuer_user.as_deref()
    }

    /// Explains a TLS error anywhere in the chain of `error`. In TLS 1.3 a client learns only at
    /// its first read that the server has refused its certificate.
    #[must_use]
    pub fn explain(error: &(dyn std::error::Error + 'static)) -> Option<String> {
        std::iter::successors(Some(error), |error| error.source()).find_map(|error| {
            // `io::Error::source` skips the error that it wraps.
            let error = match error.downcast_ref::<io::Error>().and_then(io::Error::get_ref) {
                Some(inner) => inner,
                None => error,
            };
            let own = error.downcast_ref::<Self>().map(|own| own.message.clone());
            own.or_else(|| error.downcast_ref().map(|error| describe(error, "server")))
        })
    }

    pub(crate) fn new(message: String) -> Self {
        Self {
            message,
            kind: io::ErrorKind::InvalidData,
            not_tls: false,
            unlisted_issuer_user: None,
        }
    }

    /// Explains the failure of a handshake with `other`, which is "server" or "client".
    pub(crate) fn from_io(error: &io::Error, other: &str) -> Self {
        let kind = error.kind();
        let tls = error.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>());
        let closed = matches!(kind, io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset);
        let not_tls = closed
            || matches!(
                tls,
                Some(
                    rustls::Error::InvalidMessage(_)
                        | rustls::Error::AlertReceived(AlertDescription::HandshakeFailure)
                )
            );
        let message = match tls {
            _ if not_tls && other == "server" => {
                "the server does not speak TLS; a node started with --insecure needs --insecure \
                 on its clients and peers too"
                    .to_owned()
            }
            Some(error) => describe(error, other),
            None => format!("the TLS handshake failed: {error}"),
        };
        let unlisted_issuer_user = match tls {
            Some(rustls::Error::InvalidCertificate(CertificateError::Other(OtherError(inner)))) => {
                inner.downcast_ref::<Refusal>().and_then(|it| it.unlisted_issuer_user.clone())
            }
            _ => None,
        };
        Self { message, kind, not_tls, unlisted_issuer_user }
    }
}

impl From<HandshakeError> for io::Error {
    fn from(error: HandshakeError) -> Self {
        Self::new(error.kind, error)
    }
}

/// The reason for refusing a certificate that rustls accepts. It completes a sentence about it.
#[derive(Debug, thiserror::Error)]
#[error("{reason}")]
struct Refusal {
    reason: String,
    unlisted_issuer_user: Option<String>,
}

impl From<Refusal> for rustls::Error {
    fn from(refusal: Refusal) -> Self {
        CertificateError::Other(OtherError(Arc::new(refusal))).into()
    }
}

/// Returns the error with which a verifier refuses a certificate for `reason`.
pub(crate) fn refusal(reason: String) -> rustls::Error {
    Refusal { reason, unlisted_issuer_user: None }.into()
}

/// Returns the error for a certificate of another intermediate CA. `user` is its common name if it
/// has this cluster's name.
pub(crate) fn unlisted_issuer_refusal(user: Option<String>) -> rustls::Error {
    let reason = "is from an intermediate CA that did not issue this node's certificate; if that \
                  CA belongs to this cluster, add it to ca.crt";
    Refusal { reason: reason.to_owned(), unlisted_issuer_user: user }.into()
}

fn describe(error: &rustls::Error, other: &str) -> String {
    use AlertDescription as Alert;
    let refused = |why: &str| format!("the {other} refused our certificate: {why}");
    match error {
        rustls::Error::InvalidCertificate(error) => {
            format!("the {other}'s certificate {}", describe_certificate(error))
        }
        rustls::Error::NoCertificatesPresented => "the client sent no certificate".to_owned(),
        rustls::Error::AlertReceived(Alert::CertificateRequired) => {
            "the server requires a client certificate; create one with crdb cert create-client"
                .to_owned()
        }
        rustls::Error::AlertReceived(Alert::CertificateExpired) => {
            refused("it has expired or is not valid yet; renew it, or correct the clocks")
        }
        rustls::Error::AlertReceived(Alert::UnknownCA | Alert::DecryptError) => {
            refused("it is not signed by a CA that the other side trusts")
        }
        rustls::Error::AlertReceived(Alert::BadCertificate | Alert::UnsupportedCertificate) => {
            refused("its name or key usage is wrong")
        }
        rustls::Error::AlertReceived(Alert::CertificateUnknown) => refused(
            "it may belong to another cluster or an expired CA; that side's log has the reason",
        ),
        error => format!("the TLS handshake failed: {error}"),
    }
}

/// Completes a sentence whose subject is a certificate.
pub(crate) fn describe_certificate(error: &CertificateError) -> String {
    let time = |time: &rustls::pki_types::UnixTime| {
        format_time(UNIX_EPOCH + Duration::from_secs(time.as_secs()))
    };
    match error {
        CertificateError::ExpiredContext { not_after, .. } => {
            format!("expired at {}; renew it", time(not_after))
        }
        CertificateError::Expired => "has expired; renew it".to_owned(),
        CertificateError::NotValidYetContext { not_before, .. } => {
            format!("is not valid before {}; check the clocks", time(not_before))
        }
        // The signature is bad if a foreign CA has the same name as ours.
        CertificateError::UnknownIssuer | CertificateError::BadSignature => {
            "is not signed by a trusted CA; both sides need the same ca.crt".to_owned()
        }
        CertificateError::NotValidForNameContext { expected, presented } => {
            let names = presented.iter().map(|name| {
                let inner = name.split_once('(').map_or(name.as_str(), |(_, inner)| inner);
                inner.trim_matches([')', '"'])
            });
            format!(
                "is not valid for the name {}, only for [{}]; use one of those, or add the name \
                 to the certificate",
                expected.to_str(),
                names.collect::<Vec<_>>().join(", ").escape_debug()
            )
        }
        CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. } => {
            "has the wrong extended key usage; a node needs serverAuth and clientAuth, a user \
             clientAuth"
                .to_owned()
        }
        CertificateError::Other(other) if other.0.is::<Refusal>() => other.0.to_string(),
        error => format!("is invalid: {error}"),
    }
}
