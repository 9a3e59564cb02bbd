//! Nodes that are to leave the cluster, to rest, or that are lost.

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A node that is to leave the cluster.
#[derive(Serialize, Deserialize, KubeSchema, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct NodeDecommission {
    /// Id that the database gave the node; it is never given out twice.
    #[serde(rename = "nodeID")]
    #[schemars(range(min = 1))]
    pub node_id: u32,
    /// Id of the cluster that the node belongs to, status.clusterID. An entry for another cluster
    /// is ignored, so that a manifest that is used again removes no node of the new cluster.
    #[serde(rename = "clusterID")]
    #[schemars(length(min = 1, max = 36))]
    pub cluster_id: String,
    /// Store of the node. If the node has another one, the entry is ignored.
    #[serde(default, rename = "storeUUID", skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 36))]
    pub store_uuid: Option<String>,
    /// Live, or Dead for a node that never returns. A node that is down is not removed as Live: it
    /// may come back.
    #[serde(default)]
    pub source: DepartureSource,
    /// Adds a new node to the pool first. Without it the place stays empty.
    #[serde(default)]
    pub replace: bool,
    /// Automatic, or Manual: the node stays, empty, until this is set to Automatic, and can be
    /// taken back all the while.
    #[serde(default)]
    pub finalize: Finalization,
    /// Why, for people.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 256))]
    pub reason: Option<String>,
}

/// Where the data of a node that leaves comes from.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum DepartureSource {
    /// The node is alive and hands its data over.
    #[default]
    Live,
    /// The node is lost; other replicas are copied.
    Dead,
}

/// What ends the membership of a node that is empty.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Finalization {
    /// The operator, at once.
    #[default]
    Automatic,
    /// A change of this field to Automatic.
    Manual,
}

/// How nodes leave, and which ones leave when a pool shrinks.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase", default)]
pub struct DecommissionPolicy {
    /// How many nodes of one zone may move their replicas at the same time. Nodes of different
    /// zones always take turns. A pool without a zone counts as a zone of its own.
    #[schemars(range(min = 1, max = 16))]
    pub max_parallel: u32,
    /// A node from which no replica has moved for this long is reported as Stalled, and no longer
    /// holds up the next node.
    #[schemars(range(min = 60, max = 86400))]
    pub stalled_after_seconds: u32,
    /// Which nodes leave when a pool has too many. The first rule that tells two nodes apart
    /// decides; if none does, the newer node leaves.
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

/// A reason to choose one node before another when a pool shrinks.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, PartialEq, Eq)]
pub enum VictimRule {
    /// It stands in spec.decommission. Such a node leaves whatever the order says.
    Listed,
    /// It does not serve.
    NotReady,
    /// Its slot has the higher number.
    Newest,
    /// Its slot has the lower number.
    Oldest,
}

/// A node that is to serve nobody for a while.
#[derive(Serialize, Deserialize, KubeSchema, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct NodeMaintenance {
    /// Id that the database gave the node.
    #[serde(rename = "nodeID")]
    #[schemars(range(min = 1))]
    pub node_id: u32,
    /// Id of the cluster that the node belongs to, status.clusterID. An entry for another cluster
    /// is ignored.
    #[serde(rename = "clusterID")]
    #[schemars(length(min = 1, max = 36))]
    pub cluster_id: String,
    /// Why, for people.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 256))]
    pub reason: Option<String>,
}

/// What happens when a node is lost: its store is gone, or its machine. A node whose process ends
/// again and again is not lost.
#[derive(Serialize, Deserialize, KubeSchema, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct NodeLoss {
    /// Never; WhenVolumeLost, when its data is gone for certain; or Always, also when its machine
    /// is gone or does not answer. A new node takes the place of a lost one, whose volume is
    /// treated as that of any node that leaves.
    #[serde(default)]
    pub auto_replace: AutoReplace,
    /// How long the database must not have heard of the node before that.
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

/// Which lost nodes are replaced without being told.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum AutoReplace {
    /// None.
    Never,
    /// Those whose data is gone.
    #[default]
    WhenVolumeLost,
    /// Those whose machine is gone or does not answer, too.
    Always,
}

impl AutoReplace {
    /// The text that the API uses.
    pub fn as_str(self) -> &'static str {
        match self {
            AutoReplace::Never => "Never",
            AutoReplace::WhenVolumeLost => "WhenVolumeLost",
            AutoReplace::Always => "Always",
        }
    }
}
