//! Converts between Secrets and the planner's view of them, and creates keys and certificates.
//!
//! An entry that is damaged reads as absent, so the planner replaces it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use crdb_api::keys::{self, SECRET_CA, SECRET_CERTIFICATE, SECRET_KEY};
use crdb_api::names;
use crdb_api::v1alpha1::RotationPhase;
use crdb_operator_core::certificates::{NewCertificate, Policy, Write};
use crdb_operator_core::observed::{
    Authorities, Binding, Certificate, Credentials, Holder, KeyPair, PrivateKey, Trust, Unnamed,
    Validity,
};
use crdb_tls::{Authority, CertificateInfo, Subject};
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt as _;

use crate::cluster::site_bundle;

/// The entries that the Secret of the CA has during a rotation.
const NEXT_CERTIFICATE: &str = "next.crt";
const NEXT_KEY: &str = "next.key";
const PREVIOUS_CERTIFICATE: &str = "previous.crt";
/// The entry with the CAs of the other sites.
const SITES: &str = "sites.json";

/// One of the Secrets that the operator writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SecretKind {
    Ca,
    Node,
    Root,
    Bundle,
}

impl SecretKind {
    pub(super) const ALL: [SecretKind; 4] =
        [SecretKind::Ca, SecretKind::Node, SecretKind::Root, SecretKind::Bundle];

    pub(super) fn of(write: &Write) -> SecretKind {
        match write {
            Write::Trust(_) | Write::GenerateCa(..) => SecretKind::Ca,
            Write::Credentials { holder: Holder::Node, .. } => SecretKind::Node,
            Write::Credentials { holder: Holder::Root, .. } => SecretKind::Root,
            Write::Bundle(_) => SecretKind::Bundle,
        }
    }

    pub(super) fn name(self, cluster: &str) -> String {
        match self {
            SecretKind::Ca => names::ca_secret(cluster),
            SecretKind::Node => names::node_secret(cluster),
            SecretKind::Root => names::root_secret(cluster),
            SecretKind::Bundle => names::bundle_secret(cluster),
        }
    }
}

/// Returns an entry of a Secret, or an empty string.
pub(super) fn entry(secret: &Secret, key: &str) -> String {
    let bytes = secret.data.as_ref().and_then(|data| data.get(key));
    bytes.map(|bytes| String::from_utf8_lossy(&bytes.0).into_owned()).unwrap_or_default()
}

pub(super) fn key_pair(secret: &Secret) -> crdb_tls::KeyPair {
    let (certificate_pem, key_pem) = (entry(secret, SECRET_CERTIFICATE), entry(secret, SECRET_KEY));
    crdb_tls::KeyPair { certificate_pem, key_pem }
}

fn parse(secret: &Secret, key: &str) -> Vec<CertificateInfo> {
    CertificateInfo::parse_all(&entry(secret, key)).unwrap_or_default()
}

/// Whether a CA in the Secret has name constraints on URIs.
pub(super) fn constrains_uris(secret: &Secret) -> bool {
    let mut all = [SECRET_CA, SECRET_CERTIFICATE].into_iter().flat_map(|key| parse(secret, key));
    all.any(|it| it.constrains_uris)
}

fn annotation(secret: &Secret, key: &str) -> String {
    secret.annotations().get(key).cloned().unwrap_or_default()
}

/// Returns the validity period of a certificate.
pub(crate) fn validity_of(info: &CertificateInfo) -> Validity {
    let second = |time: SystemTime| {
        let since = time.duration_since(UNIX_EPOCH).unwrap_or_default();
        i64::try_from(since.as_secs()).unwrap_or(i64::MAX)
    };
    Validity { not_before: second(info.not_before), not_after: second(info.not_after) }
}

/// Converts a certificate, without its issuers.
pub(crate) fn certificate(info: &CertificateInfo) -> Certificate {
    Certificate {
        pem: info.to_pem(),
        fingerprint: info.fingerprint.clone(),
        issuers: BTreeSet::new(),
        intermediate: None,
        common_name: info.common_name.clone(),
        hosts: info.hosts.iter().cloned().collect(),
        clusters: info.clusters.iter().cloned().collect(),
        is_ca: info.is_ca,
        constrains_uris: info.constrains_uris,
        validity: validity_of(info),
    }
}

/// Decodes the Secret of the CA.
pub(crate) fn decode_trust(secret: &Secret) -> Trust {
    let authorities = |certificates: &str, key: &str| {
        let key = entry(secret, key);
        let is_signer = Authority::from_pem(&entry(secret, certificates), &key).is_ok();
        let certificates: Vec<_> = parse(secret, certificates).iter().map(certificate).collect();
        let key = (is_signer && certificates.len() == 1).then_some(PrivateKey(key));
        Authorities { certificates, key }
    };
    let phase = annotation(secret, keys::ANNOTATION_ROTATION_PHASE);
    let loaded_at = annotation(secret, keys::ANNOTATION_ROTATION_LOADED).parse::<u32>();
    let named_at = annotation(secret, keys::ANNOTATION_NAMED).parse::<u32>();
    Trust {
        sites: site_bundle::decode(&entry(secret, SITES)),
        named_at: named_at.ok().map(i64::from),
        current: authorities(SECRET_CERTIFICATE, SECRET_KEY),
        next: authorities(NEXT_CERTIFICATE, NEXT_KEY),
        previous: parse(secret, PREVIOUS_CERTIFICATE).iter().map(certificate).collect(),
        dropping: phase == RotationPhase::DropOld.as_str(),
        loaded_at: loaded_at.ok().map(i64::from),
        overlap: annotation(secret, keys::ANNOTATION_ROTATION_OVERLAP).parse().ok(),
        request: annotation(secret, keys::ANNOTATION_REQUEST),
    }
}

/// Decodes a Secret with a certificate, whose issuers are sought in that Secret alone.
pub(crate) fn decode_credentials(secret: &Secret) -> Credentials {
    Decoder::new([secret]).credentials(secret)
}

/// The decoder of Secrets with certificates. It knows the CAs that may have signed them.
pub(super) struct Decoder {
    authorities: BTreeMap<String, CertificateInfo>,
}

impl Decoder {
    pub(super) fn new<'a>(secrets: impl IntoIterator<Item = &'a Secret>) -> Decoder {
        let entries = [SECRET_CA, SECRET_CERTIFICATE, NEXT_CERTIFICATE, PREVIOUS_CERTIFICATE];
        let all = secrets.into_iter().flat_map(|it| entries.map(|key| parse(it, key))).flatten();
        let authorities = all.filter(|it| it.is_ca).map(|ca| (ca.fingerprint.clone(), ca));
        Decoder { authorities: authorities.collect() }
    }

    pub(super) fn credentials(&self, secret: &Secret) -> Credentials {
        let pair = key_pair(secret);
        let chain = pair.check().map(|()| parse(secret, SECRET_CERTIFICATE)).unwrap_or_default();
        let key = PrivateKey(pair.key_pem);
        // Nodes refuse a bundle with a malformed line, so it must be written again as a whole.
        let (bundle, binding) = match crdb_tls::Binding::parse(&entry(secret, SECRET_CA)) {
            Ok(binding) => (parse(secret, SECRET_CA), decode_binding(binding)),
            Err(_) => (Vec::new(), Binding::default()),
        };
        Credentials {
            bundle: bundle.iter().map(certificate).collect(),
            binding,
            pair: self.leaf(&chain).map(|certificate| KeyPair { certificate, key }),
            request: annotation(secret, keys::ANNOTATION_REQUEST),
        }
    }

    /// Converts the first certificate of a chain, and finds the CAs to which the chain leads.
    fn leaf(&self, chain: &[CertificateInfo]) -> Option<Certificate> {
        let (first, rest) = chain.split_first()?;
        let is_intermediate =
            |ca: &&CertificateInfo| ca.is_ca && first.is_signed_by(ca) && !ca.is_signed_by(ca);
        let intermediate = rest.first().filter(is_intermediate);
        Some(Certificate {
            pem: chain.iter().map(CertificateInfo::to_pem).collect(),
            issuers: self.issuers(chain),
            intermediate: intermediate
                .map(|ca| Box::new(Certificate { issuers: self.issuers(rest), ..certificate(ca) })),
            ..certificate(first)
        })
    }

    /// Returns the fingerprints of the CAs to which a chain leads.
    fn issuers(&self, chain: &[CertificateInfo]) -> BTreeSet<String> {
        let (mut found, mut links) = (BTreeSet::new(), chain.iter().peekable());
        while let Some(link) = links.next() {
            let issuers = self.authorities.values().filter(|ca| link.is_signed_by(ca));
            found.extend(issuers.map(|ca| ca.fingerprint.clone()));
            if !links.peek().is_some_and(|next| link.is_signed_by(next)) {
                break;
            }
        }
        found
    }
}

fn decode_binding(binding: crdb_tls::Binding) -> Binding {
    let unnamed = match binding.unnamed {
        crdb_tls::Unnamed::All => Unnamed::All,
        crdb_tls::Unnamed::Users => Unnamed::Users,
        crdb_tls::Unnamed::Refused => Unnamed::Refused,
    };
    Binding { clusters: binding.clusters, unnamed }
}

/// Returns the `ca.crt` of the nodes or of root: the accepted cluster names, and the CAs.
fn bound_bundle(binding: &Binding, certificates: &[Certificate]) -> String {
    let unnamed = match binding.unnamed {
        Unnamed::All => crdb_tls::Unnamed::All,
        Unnamed::Users => crdb_tls::Unnamed::Users,
        Unnamed::Refused => crdb_tls::Unnamed::Refused,
    };
    let binding = crdb_tls::Binding { clusters: binding.clusters.clone(), unnamed };
    format!("{binding}{}", bundle_pem(certificates))
}

/// Returns certificates as one PEM text.
pub(crate) fn bundle_pem(certificates: &[Certificate]) -> String {
    certificates.iter().map(|certificate| certificate.pem.as_str()).collect()
}

/// Converts a validity period.
pub(crate) fn tls_validity(validity: Validity) -> crdb_tls::Validity {
    let time = |second: i64| UNIX_EPOCH + Duration::from_secs(second.try_into().unwrap_or(0));
    crdb_tls::Validity {
        not_before: time(validity.not_before),
        not_after: time(validity.not_after),
    }
}

/// The entries and annotations of a Secret. Empty ones are removed.
type Contents = (Vec<(&'static str, String)>, Vec<(&'static str, String)>);

/// Returns the Secret that a write calls for. It keeps the version of `stored`, and whatever
/// others have added to that.
pub(super) fn encode(
    write: Write,
    cluster: &str,
    trust: Option<&Trust>,
    stored: Option<&Secret>,
) -> Result<Secret, crdb_tls::Error> {
    let kind = SecretKind::of(&write);
    let (entries, annotations): Contents = match write {
        Write::Trust(trust) => trust_contents(trust),
        Write::GenerateCa(trust, validity) => {
            let ca = Authority::generate(&Policy::ca_name(cluster), tls_validity(validity))?;
            let key = Some(PrivateKey(ca.key_pem().to_owned()));
            let next = Authorities { certificates: vec![certificate(ca.certificate())], key };
            trust_contents(Trust { next, ..trust })
        }
        Write::Credentials { holder, bundle, binding, certificate, request } => {
            let pair = resolve(certificate, holder, trust)?;
            let entries = vec![
                (SECRET_CA, bound_bundle(&binding, &bundle)),
                (SECRET_CERTIFICATE, pair.certificate_pem),
                (SECRET_KEY, pair.key_pem),
            ];
            (entries, vec![(keys::ANNOTATION_REQUEST, request)])
        }
        Write::Bundle(bundle) => (vec![(SECRET_CA, bundle_pem(&bundle))], Vec::new()),
    };
    let mut secret = stored.cloned().unwrap_or_else(|| {
        let is_pair = matches!(kind, SecretKind::Node | SecretKind::Root);
        Secret { type_: is_pair.then(|| "kubernetes.io/tls".to_owned()), ..Secret::default() }
    });
    secret.metadata.name = Some(kind.name(cluster));
    let labels = keys::cluster_labels(cluster).into_iter();
    secret.labels_mut().extend(labels.filter(|(key, _)| key != keys::LABEL_INSTANCE));
    for (key, value) in entries {
        let data = secret.data.get_or_insert_default();
        match value.is_empty() {
            true => data.remove(key),
            false => data.insert(key.to_owned(), ByteString(value.into_bytes())),
        };
    }
    for (key, value) in annotations {
        match value.is_empty() {
            true => secret.annotations_mut().remove(key),
            false => secret.annotations_mut().insert(key.to_owned(), value),
        };
    }
    Ok(secret)
}

fn trust_contents(trust: Trust) -> Contents {
    let phase = trust.phase().map_or("", RotationPhase::as_str).to_owned();
    let entries = vec![
        (SECRET_CERTIFICATE, bundle_pem(&trust.current.certificates)),
        (SECRET_KEY, trust.current.key.unwrap_or_default().0),
        (NEXT_CERTIFICATE, bundle_pem(&trust.next.certificates)),
        (NEXT_KEY, trust.next.key.unwrap_or_default().0),
        (SITES, site_bundle::encode(&trust.sites)),
        (PREVIOUS_CERTIFICATE, bundle_pem(&trust.previous)),
    ];
    let loaded_at = trust.loaded_at.map(|second| second.to_string()).unwrap_or_default();
    let overlap = trust.overlap.map(|seconds| seconds.to_string()).unwrap_or_default();
    let annotations = vec![
        (keys::ANNOTATION_ROTATION_PHASE, phase),
        (keys::ANNOTATION_ROTATION_LOADED, loaded_at),
        (keys::ANNOTATION_ROTATION_OVERLAP, overlap),
        (keys::ANNOTATION_NAMED, trust.named_at.map(|it| it.to_string()).unwrap_or_default()),
        (keys::ANNOTATION_REQUEST, trust.request),
    ];
    (entries, annotations)
}

/// Returns the certificate of a write, which is issued now if it does not exist.
fn resolve(
    certificate: NewCertificate,
    holder: Holder,
    trust: Option<&Trust>,
) -> Result<crdb_tls::KeyPair, crdb_tls::Error> {
    match certificate {
        NewCertificate::Existing(KeyPair { certificate, key }) => {
            Ok(crdb_tls::KeyPair { certificate_pem: certificate.pem, key_pem: key.0 })
        }
        NewCertificate::Issue(hosts, name, validity) => {
            let current = trust.map(|trust| trust.current.clone()).unwrap_or_default();
            let key = current.key.unwrap_or_default();
            let ca = Authority::from_pem(&bundle_pem(&current.certificates), &key.0)?;
            let subject = match holder {
                Holder::Node => Subject::Node { hosts: hosts.into_iter().collect() },
                Holder::Root => Subject::Client { user: holder.common_name().to_owned() },
            };
            ca.issue_for(name.as_deref(), &subject, tls_validity(validity))
        }
    }
}
