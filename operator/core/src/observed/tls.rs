//! The contents of a cluster's TLS Secrets, and the certificates that its nodes have loaded.
//!
//! PEM text is opaque here: the operator parses it and checks the signatures. Times are in Unix
//! seconds.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use crdb_api::v1alpha1::{PeerSecurity, RotationPhase};

/// A parsed certificate. Two are equal if their fingerprints are.
#[derive(Clone, Debug, Default)]
pub struct Certificate {
    /// The certificate, followed by its intermediate CAs if it has any.
    pub pem: String,
    /// The SHA-256 hash.
    pub fingerprint: String,
    /// The fingerprints of those CAs in the cluster's Secrets to which the certificate chains.
    pub issuers: BTreeSet<String>,
    /// The intermediate CA of its chain that signed it, with that CA's own issuers.
    pub intermediate: Option<Box<Certificate>>,
    /// The common name of the subject.
    pub common_name: String,
    /// The DNS names and IP addresses.
    pub hosts: BTreeSet<String>,
    /// The cluster names.
    pub clusters: BTreeSet<String>,
    /// Whether it may sign other certificates.
    pub is_ca: bool,
    /// Whether it has name constraints on URIs, so that nodes refuse a cluster name under it.
    pub constrains_uris: bool,
    /// The period of validity.
    pub validity: Validity,
}

impl PartialEq for Certificate {
    fn eq(&self, other: &Certificate) -> bool {
        self.fingerprint == other.fingerprint
    }
}

impl Certificate {
    /// Whether the certificate chains to one of `authorities` that has not expired.
    pub fn is_signed_by(&self, authorities: &[Certificate], now: i64) -> bool {
        let mut valid = authorities.iter().filter(|ca| !ca.validity.has_expired(now));
        valid.any(|ca| self.issuers.contains(&ca.fingerprint))
    }

    /// Whether one of `authorities` that has not expired signed the certificate itself. Only then
    /// do nodes accept it whatever their own issuer is.
    pub fn is_issued_by(&self, authorities: &[Certificate], now: i64) -> bool {
        authorities.iter().any(|ca| !ca.validity.has_expired(now) && self.has_signer(ca))
    }

    /// Whether `ca` signed the certificate itself, and not only its intermediate CA.
    fn has_signer(&self, ca: &Certificate) -> bool {
        let is_issuer = |it: &Certificate| it.issuers.contains(&ca.fingerprint);
        is_issuer(self) && !self.intermediate.as_deref().is_some_and(is_issuer)
    }
}

/// The accepted certificates among those without a cluster name, from the fewest to the most.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Unnamed {
    /// None of them.
    Refused,
    /// Those of SQL users other than root.
    Users,
    /// All of them.
    #[default]
    All,
}

/// The cluster names that a bundle accepts. The default accepts every certificate.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Binding {
    /// The accepted names. If there is none, no name is checked.
    pub clusters: BTreeSet<String>,
    /// The accepted certificates without a name.
    pub unnamed: Unnamed,
}

impl Binding {
    /// Whether a certificate of a node or of root with these cluster names is accepted.
    pub fn accepts(&self, names: &BTreeSet<String>) -> bool {
        self.clusters.is_empty()
            || !self.clusters.is_disjoint(names)
            || (names.is_empty() && self.unnamed == Unnamed::All)
    }
}

/// Returns the fingerprints of a list of certificates.
pub fn fingerprints(certificates: &[Certificate]) -> BTreeSet<String> {
    certificates.iter().map(|it| it.fingerprint.clone()).collect()
}

/// The period in which a certificate is valid.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Validity {
    /// The start.
    pub not_before: i64,
    /// The end.
    pub not_after: i64,
}

impl Validity {
    /// Whether the period has ended.
    pub fn has_expired(self, now: i64) -> bool {
        now >= self.not_after
    }

    /// Returns the end of the second third of the period.
    pub fn renewal_time(self) -> i64 {
        self.not_after - (self.not_after - self.not_before) / 3
    }

    /// Returns the time at which a renewal is overdue: half of the last third has passed.
    pub fn overdue_time(self) -> i64 {
        self.not_after - (self.not_after - self.not_before) / 6
    }
}

/// A private key in PEM.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct PrivateKey(pub String);

impl fmt::Debug for PrivateKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("PrivateKey")
    }
}

/// A certificate with its key.
#[derive(Clone, Debug, PartialEq)]
pub struct KeyPair {
    /// The certificate.
    pub certificate: Certificate,
    /// The key, which matches the certificate.
    pub key: PrivateKey,
}

/// The CAs of one source of certificates.
#[derive(Clone, Debug, Default)]
pub struct Authorities {
    /// The CAs. There is exactly one if there is a key.
    pub certificates: Vec<Certificate>,
    /// The CA's key, if the operator issues the certificates.
    pub key: Option<PrivateKey>,
}

impl PartialEq for Authorities {
    fn eq(&self, other: &Authorities) -> bool {
        fingerprints(&self.certificates) == fingerprints(&other.certificates)
            && self.key.is_some() == other.key.is_some()
    }
}

impl Authorities {
    /// Returns the CA with which the operator can issue certificates.
    pub fn signer(&self, now: i64) -> Option<&Certificate> {
        self.certificates.first().filter(|ca| self.key.is_some() && !ca.validity.has_expired(now))
    }
}

/// The CAs of one site, and the cluster names in its certificates.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct SiteBundle {
    /// The CAs.
    pub certificates: Vec<Certificate>,
    /// The names.
    pub names: BTreeSet<String>,
}

impl SiteBundle {
    pub(crate) fn digest(&self) -> String {
        crate::sites::digest(&(fingerprints(&self.certificates), &self.names))
    }
}

/// Writes the bundle in the format of a node's `ca.crt`, or nothing if it has no CA.
impl fmt::Display for SiteBundle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for name in self.names.iter().filter(|_| !self.certificates.is_empty()) {
            writeln!(f, "crdb-cluster: {name}")?;
        }
        self.certificates.iter().try_for_each(|ca| f.write_str(&ca.pem))
    }
}

/// The last known CAs of another site.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TrustedSite {
    /// The bundle in this object's spec.
    pub introduced: SiteBundle,
    /// The bundle in the site's record.
    pub published: SiteBundle,
    /// The fingerprints of the site's former CAs.
    pub retired: BTreeSet<String>,
    /// Whether the site has a tombstone, so that nothing of it is trusted.
    pub removed: bool,
}

impl TrustedSite {
    pub(crate) fn names(&self) -> impl Iterator<Item = &String> {
        self.published.names.union(&self.introduced.names)
    }
}

/// The contents of the Secret of the CA, which is the whole state of a rotation.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Trust {
    /// The CAs whose certificates are handed out.
    pub current: Authorities,
    /// The CAs that replace `current` once everybody trusts them.
    pub next: Authorities,
    /// Former CAs, which are trusted until nobody uses their certificates.
    pub previous: Vec<Certificate>,
    /// Whether nodes may still trust CAs that were dropped.
    pub dropping: bool,
    /// The time at which all nodes and CrdbUsers had the certificates of this phase.
    pub loaded_at: Option<i64>,
    /// The rotation request for which the last CA was generated.
    pub request: String,
    /// The overlap in seconds that the request of the running rotation has asked for.
    pub overlap: Option<u32>,
    /// The time at which all nodes had a certificate with the cluster's name. It is kept only
    /// while they have yet to refuse others.
    pub named_at: Option<i64>,
    /// The CAs of the other sites, by name.
    pub sites: BTreeMap<String, TrustedSite>,
}

impl Trust {
    /// Returns the phase of the rotation in progress.
    pub fn phase(&self) -> Option<RotationPhase> {
        if !self.next.certificates.is_empty() {
            Some(RotationPhase::TrustBoth)
        } else if !self.previous.is_empty() {
            Some(RotationPhase::Reissue)
        } else {
            self.dropping.then_some(RotationPhase::DropOld)
        }
    }

    /// Whether the current phase has an overlap that has not started.
    pub fn awaits_overlap(&self) -> bool {
        self.loaded_at.is_none() && self.phase().is_some_and(|it| it != RotationPhase::DropOld)
    }

    /// Returns the CAs of all sites, each once.
    pub fn shared_bundle(&self) -> Vec<Certificate> {
        let mut all = self.bundle();
        for site in self.sites.values().filter(|it| !it.removed) {
            for ca in site.published.certificates.iter().chain(&site.introduced.certificates) {
                if !site.retired.contains(&ca.fingerprint) && !all.contains(ca) {
                    all.push(ca.clone());
                }
            }
        }
        all
    }

    /// Returns the certificate names of the other sites.
    pub(crate) fn site_names(&self) -> impl Iterator<Item = &String> {
        self.sites.values().filter(|it| !it.removed).flat_map(TrustedSite::names)
    }

    /// Returns all CAs of this object that nodes and clients are to trust, each once.
    pub fn bundle(&self) -> Vec<Certificate> {
        let all = self.current.certificates.iter().chain(&self.next.certificates);
        let mut seen = BTreeSet::new();
        all.chain(&self.previous).filter(|ca| seen.insert(&ca.fingerprint)).cloned().collect()
    }
}

/// The contents of a Secret with a node or client certificate.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Credentials {
    /// The trusted CAs.
    pub bundle: Vec<Certificate>,
    /// The accepted cluster names.
    pub binding: Binding,
    /// The certificate, unless it or its key is missing or damaged.
    pub pair: Option<KeyPair>,
    /// The renewal request for which the certificate was issued.
    pub request: String,
}

impl Credentials {
    /// Returns the certificate.
    pub fn certificate(&self) -> Option<&Certificate> {
        self.pair.as_ref().map(|pair| &pair.certificate)
    }

    /// Returns the time at which the certificate, or a CA that it depends on, expires.
    pub fn not_after(&self) -> Option<i64> {
        Some(self.ca_validity()?.not_after.min(self.certificate()?.validity.not_after))
    }

    /// Returns the validity of the first CA to expire among those that the certificate depends on.
    pub fn ca_validity(&self) -> Option<Validity> {
        let certificate = self.certificate()?;
        let issuers = self.bundle.iter().filter(|ca| certificate.issuers.contains(&ca.fingerprint));
        // The bundle may have a later copy of the intermediate CA.
        let paths = issuers.map(|ca| match &certificate.intermediate {
            Some(chained) if !certificate.has_signer(ca) => {
                std::cmp::min_by_key(ca.validity, chained.validity, |it| it.not_after)
            }
            _ => ca.validity,
        });
        paths.max_by_key(|it| it.not_after)
    }

    /// Returns the certificate if it and its CAs have not expired.
    pub fn usable(&self, now: i64) -> Option<&Certificate> {
        self.certificate().filter(|_| self.not_after().is_some_and(|end| now < end))
    }
}

/// The holder of a certificate that the operator maintains.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Holder {
    /// All nodes.
    Node,
    /// The operator and the plugin, as the user root.
    Root,
}

impl Holder {
    /// Both holders in the order of writes: the operator trusts a CA before the nodes do.
    pub const ALL: [Holder; 2] = [Holder::Root, Holder::Node];

    /// Returns the common name of the holder's certificate.
    pub fn common_name(self) -> &'static str {
        match self {
            Holder::Node => "node",
            Holder::Root => "root",
        }
    }
}

/// The origin of new certificates.
#[derive(Clone, Debug, Default, PartialEq)]
pub enum Source {
    /// The operator generates the CA.
    #[default]
    Generated,
    /// The operator issues certificates with the user's CA.
    Imported(Authorities),
    /// Somebody else issues the certificates.
    External {
        /// The nodes' certificate.
        node: Box<Credentials>,
        /// The certificate of root.
        root: Box<Credentials>,
    },
    /// The source cannot be used. The certificates in use are kept.
    Unavailable(TlsProblem),
}

/// A problem that keeps certificates from being issued or stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsProblem {
    /// The kind of problem.
    pub kind: TlsProblemKind,
    /// The details, with the remedy.
    pub message: String,
}

/// The kind of a [`TlsProblem`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TlsProblemKind {
    /// cert-manager has not issued a certificate yet.
    Pending,
    /// The API server does not know cert-manager's Certificate.
    CertManagerMissing,
    /// A Secret is missing, holds something unusable, or cannot be written.
    Unusable,
    /// A needed name belongs to an object of somebody else.
    NameConflict,
}

/// The TLS Secrets of a cluster. Those that do not exist are `None`.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TlsSecrets {
    /// The Secret of the CA.
    pub trust: Option<Trust>,
    /// The Secret that the nodes mount.
    pub node: Option<Credentials>,
    /// The Secret of root.
    pub root: Option<Credentials>,
    /// The CAs in the Secret for clients.
    pub bundle: Option<Vec<Certificate>>,
    /// The Secrets of the CrdbUsers that can log in, by name. Read only before an overlap starts.
    pub users: Vec<(String, Credentials)>,
    /// The origin of new certificates.
    pub source: Source,
    /// The reason why cert-manager does not issue what the spec declares. Its earlier certificates
    /// stay in use.
    pub issuer_failure: Option<String>,
    /// The reason why these Secrets cannot be written.
    pub unwritable: Option<TlsProblem>,
}

impl TlsSecrets {
    /// Returns the Secret of a holder.
    pub fn of(&self, holder: Holder) -> Option<&Credentials> {
        match holder {
            Holder::Node => self.node.as_ref(),
            Holder::Root => self.root.as_ref(),
        }
    }

    /// Returns the problem that needs attention first.
    pub fn problem(&self) -> Option<&TlsProblem> {
        match &self.source {
            Source::Unavailable(problem) => self.unwritable.as_ref().or(Some(problem)),
            _ => self.unwritable.as_ref(),
        }
    }
}

/// A node's report of its certificates. A node without TLS reports none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LoadedCertificates {
    /// The fingerprint and validity of the node's certificate.
    pub node: Option<(String, Validity)>,
    /// The fingerprints of the CAs that the node trusts.
    pub authorities: BTreeSet<String>,
    /// The cluster names that the node accepts; `None` if its version checks none.
    pub binding: Option<Binding>,
    /// The time since an ordinary user last had a connection without a cluster name, or since the
    /// node started.
    pub unnamed_idle_seconds: u64,
    /// The user who last opened such a connection, or an empty string.
    pub last_unnamed_user: String,
    /// The time since root last had such a connection, or since the node started.
    pub unnamed_root_idle_seconds: u64,
    /// The user whose certificate it has recently refused only for its intermediate CA.
    pub unlisted_issuer_user: Option<String>,
    /// The number of SQL sessions that are not authenticated.
    pub plaintext_sessions: u64,
    /// The reason why the node refuses the files that it has now.
    pub reload_error: Option<String>,
}

impl LoadedCertificates {
    /// Whether the node has loaded exactly the contents of `secret`.
    pub fn matches(&self, secret: &Credentials) -> bool {
        let loaded = self.node.as_ref().map(|(fingerprint, _)| fingerprint);
        secret.certificate().is_some_and(|it| Some(&it.fingerprint) == loaded)
            && self.authorities == fingerprints(&secret.bundle)
            && self.binding.as_ref().is_none_or(|binding| *binding == secret.binding)
    }
}

/// The security flags of a node's pod. The default is that of `--insecure`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct NodeSecurity {
    /// The connections that the node accepts from peers.
    pub peers: PeerSecurity,
    /// Whether SQL clients must use TLS and authenticate.
    pub authenticates_clients: bool,
}

const INSECURE: &str = "--insecure";
const CERTS_DIR: &str = "--certs-dir=";
const INSECURE_PEERS: &str = "--accept-insecure-peers";
const INSECURE_SQL: &str = "--accept-insecure-sql";

impl NodeSecurity {
    /// Whether the node runs with certificates.
    pub fn has_certificates(self) -> bool {
        self.peers != PeerSecurity::Plaintext
    }

    /// Returns the flags of `crdb start`.
    pub(crate) fn flags(self, certs_dir: &str) -> Vec<String> {
        if !self.has_certificates() {
            return vec![INSECURE.to_owned()];
        }
        let mut flags = vec![format!("{CERTS_DIR}{certs_dir}")];
        flags.extend((self.peers == PeerSecurity::Mixed).then(|| INSECURE_PEERS.to_owned()));
        flags.extend((!self.authenticates_clients).then(|| INSECURE_SQL.to_owned()));
        flags
    }

    /// Reads the flags from the arguments of a node's container.
    pub fn from_arguments(arguments: &[String]) -> NodeSecurity {
        let has = |flag: &str| arguments.iter().any(|it| it.starts_with(flag));
        if !has(CERTS_DIR) {
            return NodeSecurity::default();
        }
        let peers = if has(INSECURE_PEERS) { PeerSecurity::Mixed } else { PeerSecurity::Tls };
        NodeSecurity { peers, authenticates_clients: !has(INSECURE_SQL) }
    }
}
