//! The verification of the other side's certificate, in both directions.
//!
//! rustls verifies the chain. This module adds three rules:
//! 1. A CA counts only within its validity period, which webpki ignores for a trust anchor.
//! 2. A node accepts a certificate only from its own issuer, or directly from a CA of its bundle.
//!    Another intermediate under the same root may be that of another cluster.
//! 3. The certificate must satisfy the [`Binding`] of the bundle.

use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{CryptoProvider, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, TrustAnchor, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, RootCertStore, SignatureScheme,
};

use crate::binding::Binding;
use crate::certificate::{CertificateInfo, format_time};
use crate::error::Error;
use crate::handshake_error::{refusal, unlisted_issuer_refusal};

/// A CA as a trust anchor.
#[derive(Debug)]
struct Anchor {
    certificate: CertificateInfo,
    anchor: TrustAnchor<'static>,
}

impl Anchor {
    fn all(certificates: Vec<CertificateInfo>) -> Result<Vec<Self>, Error> {
        let mut store = RootCertStore::empty();
        for certificate in &certificates {
            let added = store.add(certificate.der.clone());
            added.map_err(|error| Error::invalid("unsupported CA certificate", error))?;
        }
        let pairs = certificates.into_iter().zip(store.roots);
        Ok(pairs.map(|(certificate, anchor)| Self { certificate, anchor }).collect())
    }

    fn is_valid(&self, now: SystemTime) -> bool {
        (self.certificate.not_before..=self.certificate.not_after).contains(&now)
    }

    /// Returns the error for a certificate of this CA outside the CA's validity period.
    fn out_of_date(&self, now: SystemTime) -> rustls::Error {
        let (start, end) = (self.certificate.not_before, self.certificate.not_after);
        refusal(if now > end {
            format!("is signed by a CA that expired at {}; create a new CA", format_time(end))
        } else {
            let start = format_time(start);
            format!("is signed by a CA that is not valid before {start}; check the clocks")
        })
    }
}

fn store<'a>(anchors: impl IntoIterator<Item = &'a Anchor>) -> RootCertStore {
    RootCertStore { roots: anchors.into_iter().map(|it| it.anchor.clone()).collect() }
}

/// The CAs and the cluster names that a bundle accepts.
#[derive(Debug)]
pub(crate) struct TrustStore {
    authorities: Vec<Anchor>,
    /// The intermediate CAs that issued the node's certificate; `None` for a client.
    own_issuers: Option<Vec<Anchor>>,
    binding: Binding,
}

impl TrustStore {
    /// Creates the store of a client, which accepts any intermediate CA.
    pub(crate) fn for_client(bundle: &str) -> Result<Self, Error> {
        let authorities = Anchor::all(CertificateInfo::parse_all(bundle)?)?;
        Ok(Self { authorities, own_issuers: None, binding: Binding::parse(bundle)? })
    }

    /// Creates the store of the node that has `chain`.
    pub(crate) fn for_node(bundle: &str, chain: &[CertificateInfo]) -> Result<Self, Error> {
        let store = Self::for_client(bundle)?;
        let is_issuer = |ca: &&CertificateInfo| chain.first().is_some_and(|it| it.names_issuer(ca));
        let mut issuers = Vec::from_iter(chain.iter().skip(1).filter(is_issuer).cloned());
        // A CA keeps its name with a new key. The only candidate needs no check of its own,
        // which would support fewer algorithms than rustls does.
        if let Some(leaf) = chain.first()
            && (issuers.len() > 1
                || store.authorities.iter().any(|ca| leaf.is_signed_by(&ca.certificate)))
        {
            issuers.retain(|ca| leaf.is_signed_by(ca));
        }
        Ok(Self { own_issuers: Some(Anchor::all(issuers)?), ..store })
    }

    pub(crate) fn binding(&self) -> &Binding {
        &self.binding
    }

    /// Applies the rules. `verify_path` verifies `leaf` with the given anchors and intermediates.
    fn verify(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
        verify_path: impl Fn(RootCertStore, &[CertificateDer<'_>]) -> Result<(), rustls::Error>,
    ) -> Result<(), rustls::Error> {
        let now = UNIX_EPOCH + Duration::from_secs(now.as_secs());
        let valid = || self.authorities.iter().filter(move |ca| ca.is_valid(now));
        if let Err(error) = verify_path(store(valid()), intermediates) {
            let mut invalid = self.authorities.iter().filter(|ca| !ca.is_valid(now));
            let signer = invalid.find(|ca| verify_path(store([*ca]), intermediates).is_ok());
            return Err(signer.map_or(error, |ca| ca.out_of_date(now)));
        }
        if let Some(own) = &self.own_issuers
            && !intermediates.is_empty()
            && verify_path(store(valid().chain(own)), &[]).is_err()
        {
            let is_ours = |name: &String| self.binding.clusters.contains(name);
            let named =
                CertificateInfo::from_der(leaf).ok().filter(|it| it.clusters.iter().any(is_ours));
            return Err(unlisted_issuer_refusal(named.map(|it| it.common_name)));
        }
        if self.binding.clusters.is_empty() {
            return Ok(());
        }
        let leaf = CertificateInfo::from_der(leaf).map_err(|_| CertificateError::BadEncoding)?;
        self.binding.check(&leaf).map_err(refusal)
    }
}

/// The verifier of a server's certificate, for libpq's three levels. At every level the server
/// must prove that it has the certificate's key, which channel binding relies on.
#[derive(Clone, Debug)]
pub(crate) struct ServerVerifier {
    pub(crate) provider: Arc<CryptoProvider>,
    /// `None` accepts any certificate.
    pub(crate) trust: Option<Arc<TrustStore>>,
    pub(crate) checks_name: bool,
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        if let Some(trust) = &self.trust {
            let parsed = ParsedCertificate::try_from(leaf)?;
            let algorithms = self.provider.signature_verification_algorithms.all;
            trust.verify(leaf, intermediates, now, |roots, rest| {
                verify_server_cert_signed_by_trust_anchor(&parsed, &roots, rest, now, algorithms)
            })?;
            if self.checks_name {
                verify_server_name(&parsed, name)?;
            }
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let algorithms = &self.provider.signature_verification_algorithms;
        verify_tls12_signature(message, leaf, signature, algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let algorithms = &self.provider.signature_verification_algorithms;
        verify_tls13_signature(message, leaf, signature, algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider.signature_verification_algorithms.supported_schemes()
    }
}

/// The verifier of a client's certificate.
#[derive(Debug)]
pub(crate) struct ClientVerifier {
    provider: Arc<CryptoProvider>,
    trust: Arc<TrustStore>,
    /// The names of the CAs, by which a client chooses among its certificates.
    hints: Vec<DistinguishedName>,
    is_mandatory: bool,
}

impl ClientVerifier {
    pub(crate) fn new(
        provider: Arc<CryptoProvider>,
        trust: Arc<TrustStore>,
        is_mandatory: bool,
    ) -> Self {
        let hints = store(&trust.authorities).subjects();
        Self { provider, trust, hints, is_mandatory }
    }
}

impl ClientCertVerifier for ClientVerifier {
    fn client_auth_mandatory(&self) -> bool {
        self.is_mandatory
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.hints
    }

    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, rustls::Error> {
        self.trust.verify(leaf, intermediates, now, |roots, rest| {
            let provider = Arc::clone(&self.provider);
            let builder = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider);
            // It fails only without an anchor.
            let verifier = builder.build().map_err(|_| CertificateError::UnknownIssuer)?;
            verifier.verify_client_cert(leaf, rest, now).map(drop)
        })?;
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let algorithms = &self.provider.signature_verification_algorithms;
        verify_tls12_signature(message, leaf, signature, algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let algorithms = &self.provider.signature_verification_algorithms;
        verify_tls13_signature(message, leaf, signature, algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider.signature_verification_algorithms.supported_schemes()
    }
}
