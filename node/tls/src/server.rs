//! The server side of a TLS connection, and the checks of a node's own certificate.

use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use rustls::ServerConfig;
use rustls::client::danger::ServerCertVerifier as _;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{Acceptor, NoServerSessionStorage};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::LazyConfigAcceptor;
use tokio_rustls::server::TlsStream;

use crate::binding::Binding;
use crate::certificate::{CertificateInfo, NODE_NAME, server_end_point};
use crate::client::{Client, Protocol, server_name};
use crate::error::Error;
use crate::handshake_error::{HandshakeError, describe_certificate};
use crate::key_pair::KeyPair;
use crate::verifier::{ClientVerifier, ServerVerifier, TrustStore};

/// A node's certificate and CAs, with its configurations as a server and as a client of its peers.
#[derive(Debug)]
pub struct Server {
    authorities: Vec<CertificateInfo>,
    certificate: CertificateInfo,
    ca_not_after: SystemTime,
    /// The first expiration among the intermediate CAs that the node sends.
    sent_not_after: Option<SystemTime>,
    key: Arc<CertifiedKey>,
    trust: Arc<TrustStore>,
    end_point: Option<Vec<u8>>,
    client_verifier: Arc<dyn ClientCertVerifier>,
    server_verifier: ServerVerifier,
    rpc: Arc<ServerConfig>,
    postgres: Arc<ServerConfig>,
    http: Arc<ServerConfig>,
    grpc_client: Client,
    peer_client: Client,
}

/// A connection whose handshake has succeeded.
#[derive(Debug)]
pub struct Accepted<S> {
    /// The stream.
    pub stream: TlsStream<S>,
    /// The protocol that the client will speak.
    pub protocol: Protocol,
    /// The client's verified certificate. Only SQL and HTTP clients may have none.
    pub client: Option<CertificateInfo>,
}

impl Server {
    /// Creates the configurations. [`Server::check`] tells whether peers will accept them.
    pub fn new(ca_bundle: &str, node: &KeyPair) -> Result<Self, Error> {
        let provider = crate::provider::provider();
        let (key, chain) = (node.certified()?, CertificateInfo::parse_all(&node.certificate_pem)?);
        let trust = Arc::new(TrustStore::for_node(ca_bundle, &chain)?);
        let [required, optional] = [true, false].map(|is_mandatory| {
            let (provider, trust) = (Arc::clone(&provider), Arc::clone(&trust));
            Arc::new(ClientVerifier::new(provider, trust, is_mandatory))
                as Arc<dyn ClientCertVerifier>
        });
        let config = |verifier: &Arc<dyn ClientCertVerifier>, protocols: &[Protocol]| {
            let mut config = ServerConfig::builder_with_provider(Arc::clone(&provider))
                .with_safe_default_protocol_versions()
                .map_err(|error| Error::invalid("cannot configure TLS", error))?
                .with_client_cert_verifier(Arc::clone(verifier))
                .with_cert_resolver(Arc::new(SingleCertAndKey::from(Arc::clone(&key))));
            config.alpn_protocols = protocols.iter().map(|one| one.alpn().to_vec()).collect();
            config.session_storage = Arc::new(NoServerSessionStorage {});
            config.send_tls13_tickets = 0;
            Ok::<_, Error>(Arc::new(config))
        };
        let verifier = ServerVerifier {
            provider: Arc::clone(&provider),
            trust: Some(Arc::clone(&trust)),
            checks_name: true,
        };
        let client = |protocol| Client::with_verifier(verifier.clone(), Some(node), protocol);
        let certificate = CertificateInfo::parse_first(&node.certificate_pem)?;
        let authorities = CertificateInfo::parse_all(ca_bundle)?;
        let is_intermediate = |ca: &&CertificateInfo| {
            !ca.is_signed_by(ca) && chain.iter().any(|it| it.is_signed_by(ca))
        };
        Ok(Self {
            sent_not_after: chain.iter().filter(is_intermediate).map(|ca| ca.not_after).min(),
            ca_not_after: ca_not_after(&chain, &authorities).unwrap_or(certificate.not_after),
            authorities,
            end_point: server_end_point(&certificate.der),
            certificate,
            rpc: config(&required, &[Protocol::Peer, Protocol::Grpc])?,
            postgres: config(&optional, &[Protocol::Postgres])?,
            http: config(&optional, &[Protocol::Http])?,
            grpc_client: client(Protocol::Grpc)?,
            peer_client: client(Protocol::Peer)?,
            server_verifier: verifier,
            client_verifier: required,
            trust,
            key,
        })
    }

    /// Checks that at `now` a peer with the same CAs accepts this node as a client, and as the
    /// server `host`.
    pub fn check(&self, host: &str, now: SystemTime) -> Result<(), Error> {
        let invalid = |reason| Err(Error::Invalid(format!("the node certificate {reason}")));
        if !self.certificate.is_node() {
            return invalid(format!(
                "has the common name {:?}, but must have {NODE_NAME:?}; create it with \
                 crdb cert create-node",
                self.certificate.common_name
            ));
        }
        let Some((leaf, rest)) = self.key.cert.split_first() else { return Ok(()) };
        let (name, now) = (server_name(host)?, unix_time(now));
        let as_server = self.server_verifier.verify_server_cert(leaf, rest, &name, &[], now);
        match as_server.and_then(|_| self.client_verifier.verify_client_cert(leaf, rest, now)) {
            Ok(_) => Ok(()),
            Err(rustls::Error::InvalidCertificate(error)) => invalid(describe_certificate(&error)),
            Err(error) => invalid(format!("is invalid: {error}")),
        }
    }

    /// Checks that a node can change to these certificates while its peers still have `loaded`.
    /// A change of the bundle is deliberate, and passes.
    pub fn check_change_from(&self, loaded: &Self, now: SystemTime) -> Result<(), Error> {
        let is_same_bundle =
            self.authorities == loaded.authorities && self.binding() == loaded.binding();
        let accepts = |verifier: &Self, holder: &Self| verifier.trusts(&holder.key.cert, now);
        let is_compatible = accepts(self, loaded) && accepts(loaded, self);
        if is_same_bundle && !is_compatible && accepts(loaded, loaded) {
            return Err(Error::Invalid(
                "the node certificate has another issuer than the loaded one, so nodes would \
                 refuse each other; first add both issuers to ca.crt on all nodes"
                    .to_owned(),
            ));
        }
        Ok(())
    }

    /// Whether the chain of an established connection is still valid under these CAs at `now`.
    #[must_use]
    pub fn trusts(&self, chain: &[CertificateDer<'_>], now: SystemTime) -> bool {
        chain.split_first().is_some_and(|(leaf, rest)| {
            self.client_verifier.verify_client_cert(leaf, rest, unix_time(now)).is_ok()
        })
    }

    /// Runs the handshake. The protocol is the first of `allowed` that the client offers, or else
    /// the first of `allowed`. It has no timeout.
    pub async fn accept<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        stream: S,
        allowed: &[Protocol],
    ) -> Result<Accepted<S>, HandshakeError> {
        let failed = |error| HandshakeError::from_io(&error, "client");
        let start = Box::pin(LazyConfigAcceptor::new(Acceptor::default(), stream)).await;
        let start = start.map_err(failed)?;
        let is_offered = |protocol: &&Protocol| {
            start.client_hello().alpn().is_some_and(|mut all| all.any(|id| id == protocol.alpn()))
        };
        let config = match allowed.iter().find(is_offered).or(allowed.first()) {
            Some(Protocol::Postgres) => &self.postgres,
            Some(Protocol::Http) => &self.http,
            Some(Protocol::Grpc | Protocol::Peer) | None => &self.rpc,
        };
        let stream = Box::pin(start.into_stream(Arc::clone(config))).await.map_err(failed)?;
        let connection = stream.get_ref().1;
        let negotiated = |protocol: &&Protocol| connection.alpn_protocol() == Some(protocol.alpn());
        let protocol = allowed.iter().find(negotiated).or(allowed.first());
        let protocol = protocol.copied().unwrap_or(Protocol::Grpc);
        let leaf = connection.peer_certificates().and_then(<[_]>::first);
        let client = leaf.map(|der| CertificateInfo::from_der(der)).transpose();
        let client = client.map_err(|error| HandshakeError::new(error.to_string()))?;
        Ok(Accepted { stream, protocol, client })
    }

    /// The client with which this node opens gRPC connections to its peers.
    #[must_use]
    pub fn grpc_client(&self) -> &Client {
        &self.grpc_client
    }

    /// The client with which this node opens framed streams to its peers.
    #[must_use]
    pub fn peer_client(&self) -> &Client {
        &self.peer_client
    }

    /// The trusted CAs.
    #[must_use]
    pub fn authorities(&self) -> &[CertificateInfo] {
        &self.authorities
    }

    /// The accepted cluster names.
    #[must_use]
    pub fn binding(&self) -> &Binding {
        self.trust.binding()
    }

    /// The time at which the node's certificate or its CA expires.
    #[must_use]
    pub fn not_after(&self) -> SystemTime {
        self.ca_not_after.min(self.certificate.not_after)
    }

    /// The time at which the first CA expires that the node's certificate depends on. Unlike the
    /// peers, a client that trusts only the root depends on the intermediate CAs as they are sent.
    #[must_use]
    pub fn ca_not_after(&self) -> SystemTime {
        self.sent_not_after.map_or(self.ca_not_after, |sent| sent.min(self.ca_not_after))
    }

    /// The node's certificate.
    #[must_use]
    pub fn certificate(&self) -> &CertificateInfo {
        &self.certificate
    }

    /// The channel binding data of the node's certificate; see [`server_end_point`].
    #[must_use]
    pub fn end_point(&self) -> Option<&[u8]> {
        self.end_point.as_deref()
    }
}

/// Returns the end of the longest-lived path from the first certificate of `chain` to one of
/// `authorities`. A path ends when any CA on it expires.
fn ca_not_after(chain: &[CertificateInfo], authorities: &[CertificateInfo]) -> Option<SystemTime> {
    let (leaf, rest) = chain.split_first()?;
    let direct = authorities.iter().filter(|ca| leaf.is_signed_by(ca)).map(|ca| ca.not_after).max();
    let next = rest.iter().position(|ca| leaf.is_signed_by(ca));
    let indirect = next.and_then(|at| {
        // Intermediate CAs may be in any order.
        let mut rest = rest.to_vec();
        rest.swap(0, at);
        Some(ca_not_after(&rest, authorities)?.min(rest.first()?.not_after))
    });
    direct.max(indirect)
}

fn unix_time(time: SystemTime) -> UnixTime {
    UnixTime::since_unix_epoch(time.duration_since(UNIX_EPOCH).unwrap_or_default())
}
