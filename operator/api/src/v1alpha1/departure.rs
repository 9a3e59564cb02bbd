//! Spec types for decommissioning, maintenance and node loss.

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A request to decommission a node.
#[derive(Serialize, Deserialize, KubeSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct NodeDecommission {
    /// The node's ID in the database. IDs are never reused.
    #[serde(rename = "nodeID")]
    #[schemars(range(min = 1))]
    pub node_id: u32,
    /// The ID of the node's cluster, from status.clusterID. An entry with another ID is ignored, so
    /// that reusing a manifest cannot remove a node of a new cluster.
    #[serde(rename = "clusterID")]
    #[schemars(length(min = 1, max = 36))]
    pub cluster_id: String,
    /// The UUID of the node's store. The entry is ignored if the node has a different store.
    #[serde(default, rename = "storeUUID", skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 36))]
    pub store_uuid: Option<String>,
    /// Live, or Dead for a node that will never return. With Live, a node that is down is not
    /// removed, because it may come back.
    #[serde(default)]
    pub source: DepartureSource,
    /// Adds a replacement node to the pool first. Otherwise the pool keeps one node fewer.
    #[serde(default)]
    pub replace: bool,
    /// Automatic or Manual. With Manual, the emptied node stays a member, and can be
    /// recommissioned, until this is set to Automatic.
    #[serde(default)]
    pub finalize: Finalization,
    /// A free-text reason.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 256))]
    pub reason: Option<String>,
}

/// The source from which a decommissioned node's data is copied.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum DepartureSource {
    /// The node is live and transfers its own replicas.
    #[default]
    Live,
    /// The node is lost, so its ranges are copied from their other replicas.
    Dead,
}

/// The trigger that ends an emptied node's membership.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Finalization {
    /// The operator ends it immediately.
    #[default]
    Automatic,
    /// The operator waits until this field is changed to Automatic.
    Manual,
}

/// The concurrency of decommissions, and the scale-down order.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase", default)]
pub struct DecommissionPolicy {
    /// The number of nodes in one zone that may be decommissioned concurrently. Nodes in different
    /// zones are always decommissioned in turn. A pool without a zone counts as its own zone.
    #[schemars(range(min = 1, max = 16))]
    pub max_parallel: u32,
    /// The time without progress after which a decommission is reported as Stalled and stops
    /// blocking the next one.
    #[schemars(range(min = 60, max = 86400))]
    pub stalled_after_seconds: u32,
    /// The order in which nodes are removed when a pool is scaled down. The first rule that
    /// distinguishes two nodes decides. If none does, the newer node is removed.
    #[schemars(length(max = 4))]
    pub victim_order: Vec<VictimRule>,
}

impl Default for DecommissionPolicy {
    fn default() -> DecommissionPolicy {
        DecommissionPolicy {
            max_parallel: 1,
            stalled_after_seconds: 60,
            victim_order: vec![VictimRule::Listed, VictimRule::NotReady, VictimRule::Newest],
        }
    }
}

/// A rule for choosing the node to remove when a pool is scaled down.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, PartialEq, Eq)]
pub enum VictimRule {
    /// Prefers a node listed in spec.decommission. Such a node is removed regardless of the order.
    Listed,
    /// Prefers a node that is not ready.
    NotReady,
    /// Prefers the higher slot number.
    Newest,
    /// Prefers the lower slot number.
    Oldest,
}

/// A request to drain a node for maintenance.
#[derive(Serialize, Deserialize, KubeSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct NodeMaintenance {
    /// The node's ID in the database.
    #[serde(rename = "nodeID")]
    #[schemars(range(min = 1))]
    pub node_id: u32,
    /// The ID of the node's cluster, from status.clusterID. An entry with another ID is ignored.
    #[serde(rename = "clusterID")]
    #[schemars(length(min = 1, max = 36))]
    pub cluster_id: String,
    /// A free-text reason.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 256))]
    pub reason: Option<String>,
}

/// The handling of nodes whose store or machine is lost. A node in a crash loop does not count as
/// lost.
#[derive(Serialize, Deserialize, KubeSchema, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct NodeLoss {
    /// Never, WhenVolumeLost (the node's data is certainly gone) or Always (also if its machine is
    /// gone or unreachable). A new node replaces the lost one, and the old volume is treated as
    /// after any decommission.
    #[serde(default)]
    pub auto_replace: AutoReplace,
    /// The time for which the database must have had no heartbeat from the node before it is
    /// replaced.
    #[serde(default = "NodeLoss::default_grace_seconds")]
    #[schemars(range(min = 30, max = 604800))]
    pub grace_seconds: u32,
}

impl NodeLoss {
    fn default_grace_seconds() -> u32 {
        600
    }
}

impl Default for NodeLoss {
    fn default() -> NodeLoss {
        NodeLoss {
            auto_replace: AutoReplace::default(),
            grace_seconds: NodeLoss::default_grace_seconds(),
        }
    }
}

/// The lost nodes that are replaced automatically.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum AutoReplace {
    /// No node is replaced.
    Never,
    /// Nodes whose data is gone.
    #[default]
    WhenVolumeLost,
    /// Also nodes whose machine is gone or unreachable.
    Always,
}

impl AutoReplace {
    /// Returns the value as it appears in the API.
    pub fn as_str(self) -> &'static str {
        match self {
            AutoReplace::Never => "Never",
            AutoReplace::WhenVolumeLost => "WhenVolumeLost",
            AutoReplace::Always => "Always",
        }
    }
}
