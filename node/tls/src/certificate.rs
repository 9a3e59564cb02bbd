//! The fields of an X.509 certificate that we act on.

use std::net::IpAddr;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use sha2::{Digest as _, Sha256, Sha384, Sha512};
use time::OffsetDateTime;
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::GeneralName;
use x509_parser::oid_registry as oids;
use x509_parser::time::ASN1Time;

use crate::error::Error;

/// The common name of node certificates. No SQL user can have it.
pub const NODE_NAME: &str = "node";
/// The start of a URI that names a cluster.
pub(crate) const CLUSTER_SCHEME: &str = "crdb://";

/// A parsed certificate. Parsing verifies nothing.
#[derive(Clone, PartialEq, Eq)]
pub struct CertificateInfo {
    /// The subject's common name; empty unless there is exactly one.
    pub common_name: String,
    /// The DNS names and IP addresses among the subject alternative names.
    pub hosts: Vec<String>,
    /// The cluster names among the subject alternative names: the URIs that start with `crdb://`.
    pub clusters: Vec<String>,
    /// The start of the validity period.
    pub not_before: SystemTime,
    /// The end of the validity period.
    pub not_after: SystemTime,
    /// Whether it may sign other certificates.
    pub is_ca: bool,
    /// Whether it has name constraints on URIs. webpki then refuses every URI under it.
    pub constrains_uris: bool,
    /// The SHA-256 hash of the DER encoding, in lower-case hexadecimal.
    pub fingerprint: String,
    pub(crate) der: CertificateDer<'static>,
}

impl std::fmt::Debug for CertificateInfo {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Certificate({:?}, {})", self.common_name, self.fingerprint)
    }
}

impl CertificateInfo {
    /// Parses the certificates of a PEM bundle, of which there must be at least one.
    pub fn parse_all(pem: &str) -> Result<Vec<Self>, Error> {
        decode_pem(pem)?.iter().map(|der| Self::from_der(der)).collect()
    }

    /// Parses the first certificate of a PEM bundle, which is the leaf of a chain.
    pub fn parse_first(pem: &str) -> Result<Self, Error> {
        Self::parse_all(pem)?.into_iter().next().ok_or_else(no_certificate)
    }

    /// Parses one DER-encoded certificate.
    pub fn from_der(der: &[u8]) -> Result<Self, Error> {
        let parsed = parse(der)?;
        let mut names = parsed.subject().iter_common_name().map(|name| name.as_str());
        let common_name = match (names.next(), names.next()) {
            (Some(Ok(name)), None) => name.to_owned(),
            _ => String::new(),
        };
        let alternatives = parsed.subject_alternative_name().ok().flatten();
        let alternatives = alternatives.iter().flat_map(|names| &names.value.general_names);
        let alternatives: Vec<_> = alternatives.collect();
        Ok(Self {
            common_name,
            hosts: alternatives.iter().copied().filter_map(host).collect(),
            clusters: alternatives.iter().copied().filter_map(cluster).collect(),
            not_before: system_time(parsed.validity().not_before),
            not_after: system_time(parsed.validity().not_after),
            is_ca: parsed.is_ca(),
            constrains_uris: constrains_uris(&parsed),
            fingerprint: hex::encode(Sha256::digest(der)),
            der: CertificateDer::from(der.to_vec()),
        })
    }

    /// Whether the key of `ca` signed this certificate.
    #[must_use]
    pub fn is_signed_by(&self, ca: &Self) -> bool {
        let (Ok(own), Ok(ca)) = (parse(&self.der), parse(&ca.der)) else { return false };
        own.issuer() == ca.subject() && own.verify_signature(Some(ca.public_key())).is_ok()
    }

    /// Whether the issuer of this certificate has the name of `ca`. It verifies no signature.
    pub(crate) fn names_issuer(&self, ca: &Self) -> bool {
        let (Ok(own), Ok(ca)) = (parse(&self.der), parse(&ca.der)) else { return false };
        own.issuer().as_raw() == ca.subject().as_raw()
    }

    /// Whether this is the certificate of a SQL user other than root.
    #[must_use]
    pub fn is_ordinary_user(&self) -> bool {
        !self.is_node() && self.common_name != "root"
    }

    /// Whether this is a node's certificate.
    #[must_use]
    pub fn is_node(&self) -> bool {
        self.common_name == NODE_NAME
    }

    /// The DER encoding.
    #[must_use]
    pub fn der(&self) -> &[u8] {
        &self.der
    }

    /// The PEM encoding.
    #[must_use]
    pub fn to_pem(&self) -> String {
        let config = pem::EncodeConfig::new().set_line_ending(pem::LineEnding::LF);
        pem::encode_config(&pem::Pem::new("CERTIFICATE", self.der.to_vec()), config)
    }
}

/// Returns the `tls-server-end-point` channel binding data (RFC 5929) of a server's certificate,
/// or `None` if its signature algorithm defines none, as Ed25519 does not.
#[must_use]
pub fn server_end_point(der: &[u8]) -> Option<Vec<u8>> {
    let algorithm = parse(der).ok()?.signature_algorithm.algorithm;
    if [oids::OID_PKCS1_SHA256WITHRSA, oids::OID_SIG_ECDSA_WITH_SHA256].contains(&algorithm) {
        Some(Sha256::digest(der).to_vec())
    } else if [oids::OID_PKCS1_SHA384WITHRSA, oids::OID_SIG_ECDSA_WITH_SHA384].contains(&algorithm)
    {
        Some(Sha384::digest(der).to_vec())
    } else if algorithm == oids::OID_PKCS1_SHA512WITHRSA {
        Some(Sha512::digest(der).to_vec())
    } else {
        None
    }
}

/// Formats a time as `2030-01-31 12:00:00 UTC`.
#[must_use]
pub fn format_time(time: SystemTime) -> String {
    let Some(at) = date_time(time) else { return "a date out of range".to_owned() };
    format!("{} {:02}:{:02}:{:02} UTC", at.date(), at.hour(), at.minute(), at.second())
}

/// Converts a time between the years 1970 and 9999, rounding down to the second.
pub(crate) fn date_time(time: SystemTime) -> Option<OffsetDateTime> {
    let seconds = time.duration_since(UNIX_EPOCH).ok()?.as_secs();
    OffsetDateTime::from_unix_timestamp(i64::try_from(seconds).ok()?).ok()
}

/// Decodes the certificates of a PEM bundle, of which there must be at least one.
pub(crate) fn decode_pem(pem: &str) -> Result<Vec<CertificateDer<'static>>, Error> {
    let decoded: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(tidy(pem).as_bytes()).collect();
    let decoded = decoded.map_err(|error| Error::invalid("malformed PEM", error))?;
    if decoded.is_empty() { Err(no_certificate()) } else { Ok(decoded) }
}

/// Removes what editors and `cat` add to PEM: byte order marks, also within a bundle, indentation,
/// other line ends, and the missing one between two files.
pub(crate) fn tidy(pem: &str) -> String {
    let pem = pem.replace('\u{feff}', "").replace("----------BEGIN", "-----\n-----BEGIN");
    crdb_text::split_lines(&pem).flat_map(|line| [line.trim(), "\n"]).collect()
}

pub(crate) fn parse(der: &[u8]) -> Result<X509Certificate<'_>, Error> {
    let parsed = x509_parser::parse_x509_certificate(der);
    parsed.map(|(_, parsed)| parsed).map_err(|error| Error::invalid("malformed certificate", error))
}

fn no_certificate() -> Error {
    Error::Invalid("no certificate found; expected PEM with BEGIN CERTIFICATE".to_owned())
}

fn host(name: &GeneralName<'_>) -> Option<String> {
    match *name {
        GeneralName::DNSName(name) => Some(name.to_owned()),
        GeneralName::IPAddress(bytes) => {
            let v4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
            let address = v4.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from));
            address.ok().map(|address| address.to_string())
        }
        _ => None,
    }
}

fn cluster(name: &GeneralName<'_>) -> Option<String> {
    match *name {
        GeneralName::URI(uri) if uri.starts_with(CLUSTER_SCHEME) => Some(uri.to_owned()),
        _ => None,
    }
}

fn constrains_uris(certificate: &X509Certificate<'_>) -> bool {
    let Ok(Some(constraints)) = certificate.name_constraints() else { return false };
    let lists = [&constraints.value.permitted_subtrees, &constraints.value.excluded_subtrees];
    lists.into_iter().flatten().flatten().any(|it| matches!(it.base, GeneralName::URI(_)))
}

fn system_time(time: ASN1Time) -> SystemTime {
    UNIX_EPOCH + Duration::from_secs(u64::try_from(time.timestamp()).unwrap_or(0))
}
