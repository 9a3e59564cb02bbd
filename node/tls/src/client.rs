//! The client side of a TLS connection.

use std::sync::Arc;

use rustls::ClientConfig;
use rustls::client::Resumption;
use rustls::pki_types::ServerName;
use rustls::sign::SingleCertAndKey;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use crate::certificate::{CertificateInfo, NODE_NAME};
use crate::error::Error;
use crate::handshake_error::HandshakeError;
use crate::key_pair::KeyPair;
use crate::verifier::{ServerVerifier, TrustStore};

/// The checks of a server's certificate. The text is a bundle of trusted CAs in PEM.
#[derive(Clone, Copy, Debug)]
pub enum Verification<'a> {
    /// None, as with `sslmode=require`.
    None,
    /// Its chain, as with `sslmode=verify-ca`.
    Ca(&'a str),
    /// Its chain and its name, as with `sslmode=verify-full`.
    Full(&'a str),
}

/// The protocol inside a TLS connection, which ALPN names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    /// gRPC: the admin API and the peer service.
    Grpc,
    /// The PostgreSQL wire protocol.
    Postgres,
    /// HTTP/1.1.
    Http,
    /// The framed streams between nodes.
    Peer,
}

impl Protocol {
    /// The ALPN identifier.
    #[must_use]
    pub fn alpn(self) -> &'static [u8] {
        match self {
            Self::Grpc => b"h2",
            Self::Postgres => b"postgresql",
            Self::Http => b"http/1.1",
            Self::Peer => b"crdb-peer",
        }
    }
}

/// A TLS client configuration for one protocol. It is cheap to clone.
#[derive(Clone, Debug)]
pub struct Client {
    config: Arc<ClientConfig>,
    /// Whether the server must have a node's certificate, not merely one for its name.
    requires_node: bool,
}

impl Client {
    /// Creates a client that presents `identity`, if it has one.
    pub fn new(
        verification: Verification<'_>,
        identity: Option<&KeyPair>,
        protocol: Protocol,
    ) -> Result<Self, Error> {
        let trust = match verification {
            Verification::None => None,
            Verification::Ca(bundle) | Verification::Full(bundle) => {
                Some(Arc::new(TrustStore::for_client(bundle)?))
            }
        };
        let provider = crate::provider::provider();
        let checks_name = matches!(verification, Verification::Full(_));
        Self::with_verifier(ServerVerifier { provider, trust, checks_name }, identity, protocol)
    }

    pub(crate) fn with_verifier(
        verifier: ServerVerifier,
        identity: Option<&KeyPair>,
        protocol: Protocol,
    ) -> Result<Self, Error> {
        let verifies = verifier.trust.is_some();
        let builder = ClientConfig::builder_with_provider(Arc::clone(&verifier.provider))
            .with_safe_default_protocol_versions()
            .map_err(|error| Error::invalid("cannot configure TLS", error))?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier));
        let mut config = match identity {
            Some(identity) => builder
                .with_client_cert_resolver(Arc::new(SingleCertAndKey::from(identity.certified()?))),
            None => builder.with_no_client_auth(),
        };
        config.alpn_protocols = vec![protocol.alpn().to_vec()];
        config.resumption = Resumption::disabled();
        let requires_node = verifies && matches!(protocol, Protocol::Grpc | Protocol::Peer);
        Ok(Self { config: Arc::new(config), requires_node })
    }

    /// The rustls configuration, for libraries that do the handshake themselves.
    #[must_use]
    pub fn config(&self) -> Arc<ClientConfig> {
        Arc::clone(&self.config)
    }

    /// Runs the handshake with the server `name`, a DNS name or an IP address. It has no timeout.
    pub async fn connect<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        name: &str,
        stream: S,
    ) -> Result<TlsStream<S>, HandshakeError> {
        let name = server_name(name).map_err(|error| HandshakeError::new(error.to_string()))?;
        // The future holds the whole TLS state, which is too large for a caller's stack.
        let stream = Box::pin(TlsConnector::from(self.config()).connect(name, stream)).await;
        let stream = stream.map_err(|error| HandshakeError::from_io(&error, "server"))?;
        let leaf = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
        let leaf = leaf.and_then(|der| CertificateInfo::from_der(der).ok());
        if self.requires_node && !leaf.is_some_and(|leaf| leaf.is_node()) {
            return Err(HandshakeError::new(format!(
                "the server's certificate is not a node's: its common name must be {NODE_NAME}"
            )));
        }
        Ok(stream)
    }
}

pub(crate) fn server_name(host: &str) -> Result<ServerName<'static>, Error> {
    let bare = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
    ServerName::try_from(bare.to_owned())
        .map_err(|_| Error::Invalid(format!("{host:?} is neither a DNS name nor an IP address")))
}
