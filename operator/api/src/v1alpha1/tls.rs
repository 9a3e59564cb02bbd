//! The spec and status of a cluster's certificates.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

const DAY: u32 = 24 * 60 * 60;

/// TLS settings.
#[derive(Serialize, Deserialize, KubeSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = (
        "self.mode == 'OperatorCA' || !has(self.caSecretName)",
        "tls.caSecretName belongs to mode OperatorCA"
    ),
    validation = (
        "(self.mode == 'CertManager') == has(self.issuerRef)",
        "tls.issuerRef belongs to mode CertManager, which requires it"
    ),
    validation = (
        "(self.mode == 'UserProvided') == has(self.nodeSecretName) && \
         (self.mode == 'UserProvided') == has(self.rootSecretName)",
        "tls.nodeSecretName and tls.rootSecretName belong to mode UserProvided, which requires both"
    ),
    validation = (
        "self.mode != 'CertManager' || !has(self.certificateLifetimeSeconds) || \
         self.certificateLifetimeSeconds >= 3600",
        "tls.certificateLifetimeSeconds must be at least 3600 with cert-manager"
    ),
    validation = (
        "self.mode != 'Disabled' || !has(self.plaintextClients) || self.plaintextClients == 'Accept'",
        "tls.plaintextClients cannot be Refuse in mode Disabled"
    )
)]
pub struct Tls {
    /// The source of the certificates: OperatorCA, CertManager or UserProvided. With Disabled,
    /// traffic is not encrypted and clients are not authenticated. A running cluster can leave
    /// Disabled, by two rolling restarts, and cannot return to it.
    pub mode: TlsMode,
    /// Accept or Refuse SQL clients that use no TLS or have no credentials. Accepted clients are
    /// not authenticated. If omitted, a new cluster refuses them and a running one keeps its
    /// behaviour. A change restarts the nodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub plaintext_clients: Option<PlaintextClients>,
    /// Whether certificates must have the cluster's name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster_binding: Option<ClusterBinding>,
    /// More DNS names for the node certificate, such as that of an external load balancer.
    #[serde(default, rename = "extraDNSNames", skip_serializing_if = "Vec::is_empty")]
    #[schemars(
        length(max = 32),
        inner(
            length(min = 1, max = 253),
            regex(
                pattern = r"^(\*\.)?[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"
            )
        )
    )]
    pub extra_dns_names: Vec<String>,
    /// More IP addresses for the node certificate.
    #[serde(default, rename = "extraIPAddresses", skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32), inner(length(min = 2, max = 45)))]
    pub extra_ip_addresses: Vec<String>,
    /// The lifetime of node and client certificates, which are renewed after two thirds of it. If
    /// omitted, 90 days.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 60, max = 2_000_000_000))]
    pub certificate_lifetime_seconds: Option<u32>,
    /// The lifetime of a CA that the operator generates, which is rotated after two thirds of it.
    /// If omitted, 10 years.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 120, max = 2_000_000_000))]
    pub ca_lifetime_seconds: Option<u32>,
    /// The time that clients get in a CA rotation to load the new CA, and then again to load their
    /// new certificates. If omitted, one day. It is shortened if a certificate would expire.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(max = 2_000_000_000))]
    pub ca_overlap_seconds: Option<u32>,
    /// A Secret with the tls.crt and tls.key of a CA, which mode OperatorCA uses instead of
    /// generating one. It must have the label crdb.dev/cluster with the name of this cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253), regex(pattern = r"^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$"))]
    pub ca_secret_name: Option<String>,
    /// The issuer of mode CertManager. It must put its CA into ca.crt.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub issuer_ref: Option<IssuerRef>,
    /// The Secret with the nodes' ca.crt, tls.crt and tls.key in mode UserProvided. It must have
    /// the label crdb.dev/cluster with the name of this cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253), regex(pattern = r"^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$"))]
    pub node_secret_name: Option<String>,
    /// The Secret with the client certificate of root in mode UserProvided, with the same keys and
    /// label. The operator uses it for the admin API.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253), regex(pattern = r"^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$"))]
    pub root_secret_name: Option<String>,
    /// Changing this value renews the certificates of the nodes and of root in mode OperatorCA.
    /// `kubectl crdb cert renew` sets this field.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[schemars(length(max = 63))]
    pub renewal_request: String,
    /// Changing this value rotates a CA that the operator generated. `kubectl crdb cert rotate-ca`
    /// sets this field. The suffix `,overlap=SECONDS` replaces caOverlapSeconds for that rotation.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[schemars(length(max = 63))]
    pub ca_rotation_request: String,
}

impl Tls {
    /// The text that precedes the overlap in `ca_rotation_request`.
    pub const OVERLAP_SEPARATOR: &str = ",overlap=";

    /// Returns the default settings of a mode.
    pub fn new(mode: TlsMode) -> Tls {
        Tls {
            mode,
            plaintext_clients: None,
            cluster_binding: None,
            extra_dns_names: Vec::new(),
            extra_ip_addresses: Vec::new(),
            certificate_lifetime_seconds: None,
            ca_lifetime_seconds: None,
            ca_overlap_seconds: None,
            ca_secret_name: None,
            issuer_ref: None,
            node_secret_name: None,
            root_secret_name: None,
            renewal_request: String::new(),
            ca_rotation_request: String::new(),
        }
    }

    /// Whether the mode asks for certificates.
    pub fn is_enabled(&self) -> bool {
        self.mode != TlsMode::Disabled
    }

    /// Returns the lifetime of node and client certificates in seconds.
    pub fn certificate_lifetime(&self) -> u32 {
        self.certificate_lifetime_seconds.unwrap_or(90 * DAY)
    }

    /// Returns the lifetime of a generated CA in seconds.
    pub fn ca_lifetime(&self) -> u32 {
        self.ca_lifetime_seconds.unwrap_or(3650 * DAY)
    }

    /// Returns the wait for clients in each of the first two phases of a CA rotation, in seconds.
    pub fn ca_overlap(&self) -> u32 {
        self.ca_overlap_seconds.unwrap_or(DAY)
    }

    /// Returns the overlap that is part of `ca_rotation_request`, in seconds.
    pub fn requested_ca_overlap(&self) -> Option<u32> {
        self.ca_rotation_request.rsplit_once(Tls::OVERLAP_SEPARATOR)?.1.parse().ok()
    }
}

/// Source of the certificates.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TlsMode {
    /// The operator runs its own certificate authority.
    #[default]
    OperatorCA,
    /// cert-manager issues the certificates.
    CertManager,
    /// The user provides the certificates in Secrets.
    UserProvided,
    /// No certificates: plain text, no authentication.
    Disabled,
}

/// The handling of SQL clients that use no TLS or have no credentials.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum PlaintextClients {
    /// They are accepted without authentication.
    Accept,
    /// They are refused.
    #[default]
    Refuse,
}

/// Whether certificates must have the URI name in status.tls.clusterName. Optional also accepts
/// those without a name, and Disabled issues none with it. If omitted, the name is required once no
/// client lacks it, unless the operator has generated the CA.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ClusterBinding {
    /// Certificates without the name are refused, even if clients still use them.
    #[default]
    Required,
    /// Certificates without a name are accepted.
    Optional,
    /// Certificates are issued and accepted without a name.
    Disabled,
}

/// An issuer of cert-manager.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct IssuerRef {
    /// Name of the issuer.
    #[schemars(length(min = 1, max = 253))]
    pub name: String,
    /// Kind of the issuer, such as ClusterIssuer. If omitted, Issuer. The operator's chart must
    /// allow each issuer of another kind or group.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 63))]
    pub kind: Option<String>,
    /// API group of the issuer. If omitted, cert-manager.io.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub group: Option<String>,
}

/// The state of a cluster's TLS.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct TlsStatus {
    /// The mode that the operator follows.
    pub mode: TlsMode,
    /// Plaintext, Mixed or TLS: the connections that nodes accept from each other.
    pub peers: PeerSecurity,
    /// Accept while any node accepts SQL clients without authentication, otherwise Refuse.
    pub plaintext_clients: PlaintextClients,
    /// The number of such sessions on the nodes that run with certificates. Absent unless all
    /// nodes report it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub plaintext_sessions: Option<u64>,
    /// The URI that names this cluster in a certificate's subject alternative names. Absent if
    /// certificates are issued without it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster_name: Option<String>,
    /// The certificates in the cluster's Secrets.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32))]
    pub certificates: Vec<CertificateStatus>,
    /// The slots that have not reported loading the current certificate and CAs.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 100))]
    pub pending_slots: Vec<String>,
    /// The CA rotation in progress.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rotation: Option<RotationStatus>,
    /// The last spec.tls.renewalRequest for which certificates were issued.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub renewal_request: String,
    /// The last spec.tls.caRotationRequest for which a CA was generated.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub ca_rotation_request: String,
}

/// The connections that nodes accept from each other and for the admin API.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum PeerSecurity {
    /// Only plain text.
    #[default]
    Plaintext,
    /// Both, during the change from mode Disabled.
    Mixed,
    /// Only mutual TLS.
    #[serde(rename = "TLS")]
    Tls,
}

/// A certificate in one of the cluster's Secrets.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct CertificateStatus {
    /// Node, Root, CA, NextCA or PreviousCA.
    pub role: CertificateRole,
    /// The SHA-256 hash of the certificate.
    pub fingerprint: String,
    /// The time at which the certificate expires.
    pub not_after: Time,
    /// The time at which two thirds of its life have passed.
    pub renewal_time: Time,
}

impl Default for CertificateStatus {
    fn default() -> Self {
        Self {
            role: CertificateRole::default(),
            fingerprint: String::new(),
            not_after: Time(Timestamp::UNIX_EPOCH),
            renewal_time: Time(Timestamp::UNIX_EPOCH),
        }
    }
}

/// The use of a certificate.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CertificateRole {
    /// The certificate of all nodes.
    #[default]
    Node,
    /// The client certificate of root.
    Root,
    /// A CA of the certificates in use.
    CA,
    /// A CA that is trusted and about to be used.
    NextCA,
    /// A CA that is still trusted, and about to be dropped.
    PreviousCA,
}

impl CertificateRole {
    /// Every role.
    pub const ALL: [CertificateRole; 5] = [
        CertificateRole::Node,
        CertificateRole::Root,
        CertificateRole::CA,
        CertificateRole::NextCA,
        CertificateRole::PreviousCA,
    ];

    /// Returns the value as it appears in the API.
    pub fn as_str(self) -> &'static str {
        match self {
            CertificateRole::Node => "Node",
            CertificateRole::Root => "Root",
            CertificateRole::CA => "CA",
            CertificateRole::NextCA => "NextCA",
            CertificateRole::PreviousCA => "PreviousCA",
        }
    }
}

/// The progress of a CA rotation.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct RotationStatus {
    /// TrustBoth, Reissue or DropOld.
    pub phase: RotationPhase,
    /// The event that ends the phase.
    pub message: String,
}

/// The phase of a CA rotation.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RotationPhase {
    /// Nodes and clients load the new CA beside the old one.
    #[default]
    TrustBoth,
    /// Nodes and clients load certificates of the new CA.
    Reissue,
    /// Nodes stop trusting the old CA.
    DropOld,
}

impl RotationPhase {
    /// Every phase, in order.
    pub const ALL: [RotationPhase; 3] =
        [RotationPhase::TrustBoth, RotationPhase::Reissue, RotationPhase::DropOld];

    /// Returns the value as it appears in the API.
    pub fn as_str(self) -> &'static str {
        match self {
            RotationPhase::TrustBoth => "TrustBoth",
            RotationPhase::Reissue => "Reissue",
            RotationPhase::DropOld => "DropOld",
        }
    }
}
