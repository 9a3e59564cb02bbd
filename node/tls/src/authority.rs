//! A certificate authority, which issues the certificates of nodes and users.

use std::time::SystemTime;

use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyUsagePurpose, SanType, SerialNumber, SignatureAlgorithm,
};
use rustls::SignatureScheme;
use rustls::pki_types::ServerName;
use rustls::sign::Signer;
use sha2::{Digest as _, Sha256};

use crate::binding::is_name;
use crate::certificate::{CertificateInfo, NODE_NAME, date_time, parse};
use crate::error::Error;
use crate::key_pair::{KeyPair, signing_key};

/// The validity period of a certificate. Both ends are rounded down to the second.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Validity {
    /// The start. Set it somewhat in the past, because clocks differ.
    pub not_before: SystemTime,
    /// The end.
    pub not_after: SystemTime,
}

/// The holder of a certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Subject {
    /// A node, which is both server and client.
    Node {
        /// Its DNS names, which may start with `*.`, and IP addresses.
        hosts: Vec<String>,
    },
    /// A SQL user.
    Client {
        /// The user's name.
        user: String,
    },
}

/// A CA certificate with its private key.
pub struct Authority {
    certificate: CertificateInfo,
    pem: KeyPair,
    issuer: Issuer<'static, AuthorityKey>,
}

impl std::fmt::Debug for Authority {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Authority").field(&self.certificate).finish()
    }
}

impl Authority {
    /// Creates a self-signed CA with a new ECDSA P-256 key.
    pub fn generate(common_name: &str, validity: Validity) -> Result<Self, Error> {
        Self::with_key(common_name, validity, &new_key()?.serialize_pem())
    }

    /// Creates a self-signed CA with an existing key.
    pub fn with_key(common_name: &str, validity: Validity, key_pem: &str) -> Result<Self, Error> {
        let key = AuthorityKey::from_pem(key_pem)?;
        let mut params = params(common_name, Vec::new(), validity)?;
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages.extend([KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign]);
        // The default serial number derives from the key alone, which may be reused.
        let unique = Sha256::new().chain_update(&key.public).chain_update(format!("{validity:?}"));
        let serial: Vec<u8> = unique.finalize().into_iter().take(16).collect();
        params.serial_number = Some(SerialNumber::from(serial));
        let certificate = params.self_signed(&key).map_err(cannot_issue)?;
        Self::from_pem(&certificate.pem(), key_pem)
    }

    /// Loads the first CA of the bundle `certificates` to which `key_pem` belongs.
    pub fn from_pem(certificates: &str, key_pem: &str) -> Result<Self, Error> {
        let key = AuthorityKey::from_pem(key_pem)?;
        let has_key = |certificate: &CertificateInfo| {
            let parsed = parse(&certificate.der);
            parsed.is_ok_and(|parsed| *parsed.public_key().subject_public_key.data == *key.public)
        };
        let certificate = CertificateInfo::parse_all(certificates)?.into_iter().find(has_key);
        let Some(certificate) = certificate.filter(|certificate| certificate.is_ca) else {
            return Err(Error::Invalid("the CA key belongs to no CA certificate".to_owned()));
        };
        let issuer = Issuer::from_ca_cert_der(&certificate.der, key)
            .map_err(|error| Error::invalid("unsupported CA certificate", error))?;
        let pem = KeyPair { certificate_pem: certificate.to_pem(), key_pem: key_pem.to_owned() };
        Ok(Self { certificate, pem, issuer })
    }

    /// The CA's certificate.
    #[must_use]
    pub fn certificate(&self) -> &CertificateInfo {
        &self.certificate
    }

    /// The CA's certificate in PEM.
    #[must_use]
    pub fn certificate_pem(&self) -> &str {
        &self.pem.certificate_pem
    }

    /// The CA's private key in PEM.
    #[must_use]
    pub fn key_pem(&self) -> &str {
        &self.pem.key_pem
    }

    /// Issues a certificate with a new ECDSA P-256 key, and without a cluster name.
    pub fn issue(&self, subject: &Subject, validity: Validity) -> Result<KeyPair, Error> {
        self.issue_for(None, subject, validity)
    }

    /// Issues a certificate with a new ECDSA P-256 key, and with the name of `cluster`.
    pub fn issue_for(
        &self,
        cluster: Option<&str>,
        subject: &Subject,
        validity: Validity,
    ) -> Result<KeyPair, Error> {
        let mut params = match subject {
            Subject::Node { hosts } => {
                check_hosts(hosts)?;
                let mut params = params(NODE_NAME, hosts.clone(), validity)?;
                params.extended_key_usages.push(ExtendedKeyUsagePurpose::ServerAuth);
                params
            }
            Subject::Client { user } if user.is_empty() || user == NODE_NAME => {
                return Err(Error::Invalid(format!("{user:?} cannot be the name of a user")));
            }
            Subject::Client { user } => params(user, Vec::new(), validity)?,
        };
        if let Some(name) = cluster {
            if !is_name(name) {
                return Err(Error::Invalid(format!("{name:?} is not a cluster name")));
            }
            if self.certificate.constrains_uris {
                let why = "the CA has name constraints on URIs, so it cannot name a cluster";
                return Err(Error::Invalid(why.to_owned()));
            }
            params.subject_alt_names.push(SanType::URI(name.try_into().map_err(cannot_issue)?));
        }
        params.is_ca = IsCa::ExplicitNoCa;
        params.extended_key_usages.push(ExtendedKeyUsagePurpose::ClientAuth);
        // During a rotation two CAs have the same name, and OpenSSL tells them apart by this.
        params.use_authority_key_identifier_extension = true;
        let key = new_key()?;
        let certificate = params.signed_by(&key, &self.issuer).map_err(cannot_issue)?;
        Ok(KeyPair { certificate_pem: certificate.pem(), key_pem: key.serialize_pem() })
    }
}

fn params(name: &str, hosts: Vec<String>, validity: Validity) -> Result<CertificateParams, Error> {
    let mut params = CertificateParams::new(hosts).map_err(cannot_issue)?;
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::OrganizationName, "crdb");
    params.distinguished_name.push(DnType::CommonName, name);
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    let out_of_range = || Error::Invalid("a certificate must expire by the year 9999".to_owned());
    params.not_before = date_time(validity.not_before).ok_or_else(out_of_range)?;
    params.not_after = date_time(validity.not_after).ok_or_else(out_of_range)?;
    Ok(params)
}

fn check_hosts(hosts: &[String]) -> Result<(), Error> {
    if hosts.is_empty() {
        return Err(Error::Invalid("a node certificate needs at least one host".to_owned()));
    }
    let is_invalid = |host: &&String| {
        let concrete = host.strip_prefix("*.").map(|domain| format!("any.{domain}"));
        ServerName::try_from(concrete.as_deref().unwrap_or(host)).is_err()
    };
    match hosts.iter().find(is_invalid) {
        Some(host) => Err(Error::Invalid(format!(
            "{host:?} is neither a DNS name nor an IP address; give hosts without a port"
        ))),
        None => Ok(()),
    }
}

fn new_key() -> Result<rcgen::KeyPair, Error> {
    rcgen::KeyPair::generate().map_err(cannot_issue)
}

fn cannot_issue(error: rcgen::Error) -> Error {
    Error::invalid("cannot issue the certificate", error)
}

/// A CA's key. rustls loads it, because rcgen reads only PKCS #8, and most tools write PKCS #1 or
/// SEC 1.
struct AuthorityKey {
    signer: Box<dyn Signer>,
    algorithm: &'static SignatureAlgorithm,
    public: Vec<u8>,
}

impl AuthorityKey {
    fn from_pem(pem: &str) -> Result<Self, Error> {
        use x509_parser::prelude::FromDer as _;
        let key = signing_key(pem)?;
        let algorithms = [
            (SignatureScheme::ECDSA_NISTP256_SHA256, &rcgen::PKCS_ECDSA_P256_SHA256),
            (SignatureScheme::ECDSA_NISTP384_SHA384, &rcgen::PKCS_ECDSA_P384_SHA384),
            (SignatureScheme::RSA_PKCS1_SHA256, &rcgen::PKCS_RSA_SHA256),
            (SignatureScheme::ED25519, &rcgen::PKCS_ED25519),
        ];
        let load = |(scheme, algorithm)| {
            let signer = key.choose_scheme(&[scheme])?;
            let info = key.public_key()?;
            let (_, info) = x509_parser::x509::SubjectPublicKeyInfo::from_der(&info).ok()?;
            Some(Self { signer, algorithm, public: info.subject_public_key.data.to_vec() })
        };
        let loaded = algorithms.into_iter().find_map(load);
        loaded.ok_or_else(|| Error::Invalid("unsupported type of CA key".to_owned()))
    }
}

impl rcgen::PublicKeyData for AuthorityKey {
    fn der_bytes(&self) -> &[u8] {
        &self.public
    }

    fn algorithm(&self) -> &'static SignatureAlgorithm {
        self.algorithm
    }
}

impl rcgen::SigningKey for AuthorityKey {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, rcgen::Error> {
        self.signer.sign(message).map_err(|_| rcgen::Error::RemoteKeyError)
    }
}
