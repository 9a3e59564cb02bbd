//! What the operator reports about a cluster.
//!
//! Every field can be rebuilt by observing the cluster, with two exceptions that are written
//! before the act they describe: `clusterID` before the first Init, and `operation` before a
//! disruptive step.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::ZoneStatus;

/// Observed state of a database cluster.
#[derive(Serialize, Deserialize, KubeSchema, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct CrdbClusterStatus {
    /// Generation of the spec that this status speaks of.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// When the operator wrote this status. It does so about every five minutes even if nothing
    /// changes, so a much older status is no longer looked after.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_time: Option<Time>,
    /// Id of the cluster, chosen once before the first node is initialized.
    #[serde(default, rename = "clusterID", skip_serializing_if = "Option::is_none")]
    pub cluster_id: Option<String>,
    /// Versions that run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<VersionStatus>,
    /// Numbers of nodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub nodes: Option<NodeCounts>,
    /// Numbers of ranges; absent while no node answers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ranges: Option<RangeStatus>,
    /// Where clients connect.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub endpoints: Option<EndpointsStatus>,
    /// What stands between clients and nodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub load_balancer: Option<super::LoadBalancerStatus>,
    /// The one disruptive step under way, written before it is done.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub operation: Option<Operation>,
    /// State of each pool.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["name".into()]))]
    pub pools: Vec<PoolStatus>,
    /// State of each node that the database knows, those that left included; at most 100 of them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 100))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["name".into()]))]
    pub node_rows: Vec<NodeRow>,
    /// State of each zone configuration, those that need attention first; at most 256 of them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 256))]
    pub zone_configs: Vec<ZoneStatus>,
    /// What holds and what does not, with reasons.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".into()]))]
    pub conditions: Vec<Condition>,
}

/// Versions that run.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct VersionStatus {
    /// Version of the running nodes, the lowest when they differ.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub running: Option<String>,
    /// Version of the cluster, that every node supports.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub active: Option<String>,
    /// Version that the spec asks for.
    pub target: String,
}

/// Numbers of nodes.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct NodeCounts {
    /// Nodes that the pools ask for, without the places that entries of decommission leave empty.
    pub desired: u32,
    /// Nodes whose pods are Ready, without those that are to leave.
    pub ready: u32,
    /// Nodes that the database sees alive.
    pub live: u32,
}

/// Numbers of ranges.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct RangeStatus {
    /// All ranges.
    pub total: u64,
    /// Ranges with fewer live replicas than wanted.
    pub under_replicated: u64,
    /// Ranges without a quorum.
    pub unavailable: u64,
    /// Ranges with a replica in a place that the zone configs do not allow.
    pub constraint_violations: u64,
}

/// Where clients connect.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct EndpointsStatus {
    /// Host and port for SQL within the Kubernetes cluster.
    pub sql: String,
    /// Host and port for HTTP within the Kubernetes cluster.
    pub http: String,
    /// Address of the cloud's load balancer, if there is one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub external: Option<String>,
}

/// A disruptive step, written before it is done so that a restarted operator carries it on.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Operation {
    /// What is done.
    #[serde(rename = "type")]
    pub type_: OperationType,
    /// Name of the slot it is done to.
    pub slot: String,
    /// Store of the slot when the step was chosen.
    #[serde(default, rename = "storeUUID", skip_serializing_if = "Option::is_none")]
    pub store_uuid: Option<String>,
    /// Pod of the slot when the step was chosen.
    #[serde(default, rename = "podUID", skip_serializing_if = "Option::is_none")]
    pub pod_uid: Option<String>,
    /// Node that it concerns, when it changes the membership of one.
    #[serde(default, rename = "nodeID", skip_serializing_if = "Option::is_none")]
    pub node_id: Option<u32>,
    /// When the step was chosen.
    pub start_time: Time,
}

/// Kind of a disruptive step.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, PartialEq, Eq)]
pub enum OperationType {
    /// The first node is initialized.
    Bootstrap,
    /// A broken pod is replaced by one with the declared template.
    ReplacePod,
    /// A pod is evicted to be made anew, as spec.upgrade.restartRequest asks for.
    RestartPod,
    /// A node gives its leases and clients away for maintenance.
    Drain,
    /// A node serves again after maintenance.
    Undrain,
    /// A node hands its data over and leaves.
    Decommission,
    /// A node that was on its way out stays.
    Recommission,
    /// The StatefulSet of a node that left is deleted.
    RemoveSlot,
    /// The volume of a node that left is deleted.
    DeleteVolume,
    /// A volume claim that never got a volume is made anew, as the spec says now.
    ReplaceClaim,
}

impl OperationType {
    /// The text that the API uses.
    pub fn as_str(self) -> &'static str {
        match self {
            OperationType::Bootstrap => "Bootstrap",
            OperationType::ReplacePod => "ReplacePod",
            OperationType::RestartPod => "RestartPod",
            OperationType::Drain => "Drain",
            OperationType::Undrain => "Undrain",
            OperationType::Decommission => "Decommission",
            OperationType::Recommission => "Recommission",
            OperationType::RemoveSlot => "RemoveSlot",
            OperationType::DeleteVolume => "DeleteVolume",
            OperationType::ReplaceClaim => "ReplaceClaim",
        }
    }
}

/// State of a pool.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct PoolStatus {
    /// Name of the pool.
    pub name: String,
    /// Nodes that the pool asks for, without the places that entries of decommission leave empty.
    pub desired: u32,
    /// Nodes whose pods are Ready, without those that are to leave.
    pub ready: u32,
    /// Highest slot number ever given out.
    pub last_slot: u32,
    /// Zone of the pool.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub zone: Option<String>,
}

/// State of a node.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct NodeRow {
    /// Name of the slot. A node whose slot another one has since has its id behind it, as in
    /// prod-a-1.n1.
    pub name: String,
    /// Id that the database gave the node; absent before it joined.
    #[serde(default, rename = "nodeID", skip_serializing_if = "Option::is_none")]
    pub node_id: Option<u32>,
    /// Name of the pod.
    pub pod: String,
    /// Pool of the slot.
    pub pool: String,
    /// Region of the pool.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub region: Option<String>,
    /// Zone of the pool.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub zone: Option<String>,
    /// Machine that the pod runs on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub k8s_node: Option<String>,
    /// Version that the node runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// Whether the pod is Ready.
    pub ready: bool,
    /// Whether the database sees the node alive.
    pub liveness: Liveness,
    /// Membership in the database.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub membership: Option<Membership>,
    /// Whether the node is draining.
    #[serde(default)]
    pub draining: bool,
    /// Whether spec.maintenance had it drain.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub maintenance: bool,
    /// UUID of the node's store.
    #[serde(default, rename = "storeUUID", skip_serializing_if = "Option::is_none")]
    pub store_uuid: Option<String>,
    /// Replicas on the node; refreshed at intervals.
    #[serde(default)]
    pub ranges: u64,
    /// Leases held by the node; refreshed at intervals.
    #[serde(default)]
    pub leases: u64,
    /// Bytes used on the node's disk, in steps of 64 MiB; refreshed at intervals.
    #[serde(default)]
    pub used_bytes: u64,
    /// Whether the node could leave, as the database said at most 30 s ago.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub removal: Option<RemovalStatus>,
    /// How far the node is on its way out; absent when it stays, and once nothing is left to do.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub decommission: Option<DecommissionStatus>,
}

/// Whether a node could leave.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct RemovalStatus {
    /// The short answer.
    pub verdict: RemovalVerdict,
    /// Warnings, or what is in the way.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 5))]
    pub messages: Vec<String>,
}

/// Whether a node could leave.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, PartialEq, Eq)]
pub enum RemovalVerdict {
    /// Every range will have all its replicas.
    Ready,
    /// Nothing is lost, but ranges will run with fewer replicas than they should have.
    Degraded,
    /// It cannot.
    Refused,
}

impl RemovalVerdict {
    /// The text that the API uses.
    pub fn as_str(self) -> &'static str {
        match self {
            RemovalVerdict::Ready => "Ready",
            RemovalVerdict::Degraded => "Degraded",
            RemovalVerdict::Refused => "Refused",
        }
    }
}

/// How far a node is on its way out.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct DecommissionStatus {
    /// What happens to it now.
    pub state: DecommissionState,
    /// The same in words, with what it waits for.
    #[serde(default)]
    pub message: String,
    /// Whether the spec had it leave, and not somebody who asked the database itself. Such a node
    /// stays when the spec does not ask for it any more.
    #[serde(default)]
    pub declared: bool,
    /// Whether it was given up as lost. It leaves then, also if it returns meanwhile.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lost: bool,
    /// Replicas on the node when it began to leave.
    #[serde(default)]
    pub start_replicas: u64,
    /// Replicas that are still there; refreshed at intervals.
    #[serde(default)]
    pub remaining_replicas: u64,
    /// Bytes that leave the node each second; 0 while that is not known.
    #[serde(default)]
    pub bytes_per_second: u64,
    /// Seconds until the node is empty at that rate; 0 while that is not known.
    #[serde(default)]
    pub eta_seconds: u64,
    /// Since when nothing has moved, if that is long.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stalled_since: Option<Time>,
    /// What is in the way.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 5))]
    pub blockers: Vec<String>,
}

/// What happens to a node on its way out. The names are reasons of the condition Decommissioning
/// too.
#[derive(
    Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord,
)]
pub enum DecommissionState {
    /// It cannot leave; nothing was changed.
    Blocked,
    /// Its replicas do not move any more.
    Stalled,
    /// It is empty, and can be taken back until somebody ends its membership.
    AwaitingFinalize,
    /// It gives its leases away.
    DrainingLeases,
    /// Its replicas move to other nodes.
    MovingReplicas,
    /// It has left; its StatefulSet goes.
    RemovingSlot,
    /// It is looked at whether it can leave, or it waits for its turn.
    Preflight,
}

impl DecommissionState {
    /// The text that the API uses.
    pub fn as_str(self) -> &'static str {
        match self {
            DecommissionState::Blocked => "Blocked",
            DecommissionState::Stalled => "Stalled",
            DecommissionState::AwaitingFinalize => "AwaitingFinalize",
            DecommissionState::DrainingLeases => "DrainingLeases",
            DecommissionState::MovingReplicas => "MovingReplicas",
            DecommissionState::RemovingSlot => "RemovingSlot",
            DecommissionState::Preflight => "Preflight",
        }
    }
}

/// Whether the database sees a node alive.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Liveness {
    /// It renews its record.
    Live,
    /// Its record lapsed a short time ago.
    Suspect,
    /// Its record lapsed a long time ago.
    Dead,
    /// Nobody could be asked, or the node never joined.
    #[default]
    Unknown,
}

/// Membership of a node in the database.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, PartialEq, Eq)]
pub enum Membership {
    /// A member.
    Active,
    /// On its way out.
    Decommissioning,
    /// Out for good.
    Decommissioned,
}

impl Membership {
    /// The text that annotations use.
    pub fn as_str(self) -> &'static str {
        match self {
            Membership::Active => "Active",
            Membership::Decommissioning => "Decommissioning",
            Membership::Decommissioned => "Decommissioned",
        }
    }
}
