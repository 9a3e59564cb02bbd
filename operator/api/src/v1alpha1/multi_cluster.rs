//! Spec and status types for a database that spans several Kubernetes clusters.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The sites of a database. A site is one CrdbCluster with its own operator. The manifests of the
/// sites differ only in site and in the pools.
#[derive(Serialize, Deserialize, KubeSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct MultiCluster {
    /// The name of this site. It cannot be changed.
    #[schemars(length(min = 1, max = 63))]
    pub site: String,
    /// The id of the database, from status.clusterID of the first site. Required once a second site
    /// is listed. An object that has it never initializes a database.
    #[serde(default, rename = "clusterID", skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 36), regex(pattern = r"^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$"))]
    pub cluster_id: Option<String>,
    /// The site that writes zone configurations, settings, databases and users, runs backup
    /// schedules, finalizes upgrades and removes sites. It changes once all live sites agree.
    #[schemars(length(min = 1, max = 63))]
    pub coordinator: String,
    /// All sites, including this one. Deleting an entry does not remove its site; set its state.
    #[schemars(length(min = 1, max = 16))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["name".into()]))]
    pub sites: Vec<Site>,
}

impl MultiCluster {
    /// Returns the entry of a site.
    pub fn entry(&self, name: &str) -> Option<&Site> {
        self.sites.iter().find(|site| site.name == name)
    }

    /// Returns the entries that are not Removed.
    pub fn active(&self) -> impl Iterator<Item = &Site> {
        self.sites.iter().filter(|site| site.state == SiteState::Active)
    }

    /// Whether a site is listed as Removed.
    pub fn removes(&self, name: &str) -> bool {
        self.entry(name).is_some_and(|site| site.state == SiteState::Removed)
    }
}

/// One site, as the others reach and trust it.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct Site {
    /// Name of the site.
    #[schemars(length(min = 1, max = 63), regex(pattern = r"^[a-z]([-a-z0-9]*[a-z0-9])?$"))]
    pub name: String,
    /// Active, or Removed: the coordinator revokes the site and decommissions its nodes, provided
    /// that none of them is live.
    #[serde(default)]
    pub state: SiteState,
    /// The domain under which every site resolves this site's pods as POD.peerDomain, for example
    /// prod-peers.db.svc.eu.example. Required for an active site.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[schemars(length(max = 189))]
    pub peer_domain: String,
    /// A name that resolves to this site's pods, if peerDomain itself does not, as with the
    /// Multi-Cluster Services API.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub join_host: Option<String>,
    /// The networks of this site's pods, to which the NetworkPolicies of the other sites open the
    /// RPC port.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16), inner(length(max = 49)))]
    pub cidrs: Vec<String>,
    /// The CAs that introduce this site, from its status.multiCluster.caBundle. Later CAs travel
    /// through the database, so a rotation needs no change here.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[schemars(length(max = 16384))]
    pub ca_bundle: String,
}

impl Site {
    /// Returns the name through which new nodes find this site.
    pub fn join_host(&self) -> &str {
        self.join_host.as_deref().unwrap_or(&self.peer_domain)
    }
}

/// The declared state of a site.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SiteState {
    /// The site belongs to the database.
    #[default]
    Active,
    /// The site has left, or is lost.
    Removed,
}

/// The sites as this one sees them. It keeps the last known values while the database is
/// unreachable.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct MultiClusterStatus {
    /// The coordinator that the database has recorded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub coordinator: Option<String>,
    /// The disruption lease, unless it is free.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lease: Option<DisruptionLeaseStatus>,
    /// This site's CAs and certificate names, for its entry in spec.multiCluster.sites.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub ca_bundle: String,
    /// Whether this site serves no clients, because it has not joined, or another site still
    /// restores the database.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub closed: bool,
    /// Whether spec.power asks for a stop of this site alone, which waits for the disruption lease
    /// and for every range to have a quorum without it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub stop_deferred: bool,
    /// Each site of the spec or of the database, including this one.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub sites: Vec<SiteStatus>,
}

/// The lease without which no site stops a healthy node.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct DisruptionLeaseStatus {
    /// The site that holds it.
    pub site: String,
    /// The work for which it is held, such as "restart prod-a-1".
    pub purpose: String,
}

/// State of one site.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct SiteStatus {
    /// Name of the site.
    pub name: String,
    /// The state that the database has recorded.
    pub phase: SitePhase,
    /// The ids of its nodes that are not decommissioned.
    #[serde(default, rename = "nodeIDs", skip_serializing_if = "Vec::is_empty")]
    pub node_ids: Vec<u32>,
    /// The number of those that are live.
    #[serde(default)]
    pub live_nodes: u32,
    /// Whether it has asked for a stop, and has no live node.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub stopped: bool,
    /// The regions of its pools.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub regions: Vec<String>,
    /// The versions of its nodes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub versions: Vec<String>,
    /// The version of its operator.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub operator_version: String,
    /// The last heartbeat of its operator, as of status.observedTime.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub heartbeat_time: Option<Time>,
    /// The networks that it declares for its own pods.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub cidrs: Vec<String>,
    /// The result of the last probe from a node of this object. Absent if none could be made.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub link: Option<SiteLink>,
}

/// The state of a site in the database.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SitePhase {
    /// Its operator has not reported yet, or some of its nodes do not have its name and domain.
    #[default]
    Joining,
    /// It belongs to the database.
    Active,
    /// It is revoked, and its nodes are being decommissioned.
    Removing,
    /// It is revoked, and has no nodes.
    Removed,
}

/// The result of a probe from one site to another.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct SiteLink {
    /// The first stage that fails. Absent if all pass.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failed_stage: Option<LinkStage>,
    /// The error of that stage.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub message: String,
}

/// A stage of the connection between two sites.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, PartialEq, Eq)]
pub enum LinkStage {
    /// The name resolves.
    #[serde(rename = "DNS")]
    Dns,
    /// The RPC port accepts a connection.
    Route,
    /// Both nodes accept each other's certificates.
    #[serde(rename = "TLS")]
    Tls,
    /// The node belongs to the expected database and site.
    Identity,
    /// Large packets pass in both directions.
    #[serde(rename = "MTU")]
    Mtu,
    /// The clocks differ by less than half the maximum offset.
    Clock,
    /// The database has not removed the probing site.
    Membership,
}

impl LinkStage {
    /// Returns the stage as it appears in the API.
    pub fn as_str(self) -> &'static str {
        match self {
            LinkStage::Dns => "DNS",
            LinkStage::Route => "Route",
            LinkStage::Tls => "TLS",
            LinkStage::Identity => "Identity",
            LinkStage::Mtu => "MTU",
            LinkStage::Clock => "Clock",
            LinkStage::Membership => "Membership",
        }
    }

    /// Returns the remedy for a failure at this stage.
    pub fn remedy(self) -> &'static str {
        match self {
            LinkStage::Dns => {
                "check that the site's pods run, and that its peerDomain resolves here"
            }
            LinkStage::Route => "check that its pods run, the routes and firewalls, and cidrs",
            LinkStage::Tls => "check caBundle of both sites, and that neither was removed",
            LinkStage::Identity => "check clusterID and peerDomain",
            LinkStage::Mtu => "lower the MTU of the pods to that of the link between the sites",
            LinkStage::Clock => "synchronize the clocks of the machines",
            LinkStage::Membership => "delete this object and its volumes",
        }
    }
}
