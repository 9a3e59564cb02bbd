//! The status of a cluster.
//!
//! Most fields are rebuilt by observing the cluster. Those that the operator reads again are
//! written ahead of the action they describe: `clusterID` before the first Init, `operation` before
//! a disruptive step, and `upgrade` and `power` before each of their phases.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use k8s_openapi::jiff::Timestamp;
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::ZoneStatus;

/// Observed state of a database cluster.
#[derive(Serialize, Deserialize, KubeSchema, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct CrdbClusterStatus {
    /// The generation of the spec that this status describes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// The time at which the operator wrote this status. It rewrites the status about every five
    /// minutes, so a much older time means that the cluster is not being reconciled.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_time: Option<Time>,
    /// The leader election Lease of the operator that wrote this status, as NAMESPACE/NAME. The
    /// status is current only while that Lease is renewed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub operator_lease: Option<String>,
    /// Id of the cluster, chosen once before the first node is initialized.
    #[serde(default, rename = "clusterID", skip_serializing_if = "Option::is_none")]
    pub cluster_id: Option<String>,
    /// The running and target versions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<VersionStatus>,
    /// The release that the nodes run, or that an upgrade started from.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub release: Option<super::Release>,
    /// The state of an upgrade. Absent once it is finalized or withdrawn.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub upgrade: Option<super::UpgradeStatus>,
    /// The effect of spec.power. Absent if the cluster was never stopped.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub power: Option<super::PowerStatus>,
    /// The state of spec.restore.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore: Option<super::InitialRestoreStatus>,
    /// The state of spec.multiCluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub multi_cluster: Option<super::MultiClusterStatus>,
    /// State of each entry of spec.clusterSettings.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub cluster_settings: Vec<SettingStatus>,
    /// Node counts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub nodes: Option<NodeCounts>,
    /// Range counts. Absent while no node responds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ranges: Option<RangeStatus>,
    /// The addresses for clients.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub endpoints: Option<EndpointsStatus>,
    /// The status of the load balancer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub load_balancer: Option<super::LoadBalancerStatus>,
    /// The state of TLS and of the certificates. Absent in mode Disabled.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<super::TlsStatus>,
    /// The disruptive step in progress, recorded before it starts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub operation: Option<Operation>,
    /// State of each pool.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["name".into()]))]
    pub pools: Vec<PoolStatus>,
    /// The status of each node that the database knows, including decommissioned ones. At most 100
    /// entries.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 100))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["name".into()]))]
    pub node_rows: Vec<NodeRow>,
    /// State of each zone configuration, those that need attention first; at most 256 of them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 256))]
    pub zone_configs: Vec<ZoneStatus>,
    /// State of each database that the operator creates.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32))]
    pub databases: Vec<super::DatabaseStatus>,
    /// The cluster's conditions.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".into()]))]
    pub conditions: Vec<Condition>,
}

/// State of a declared cluster setting.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct SettingStatus {
    /// Name of the setting.
    pub name: String,
    /// The declared value that was last written.
    pub value: String,
    /// That value as the database prints it. Absent until it is applied.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub applied: Option<String>,
    /// The database's reason for rejecting the value.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

/// The running and target versions.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct VersionStatus {
    /// Version of the running nodes, the lowest when they differ.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub running: Option<String>,
    /// The active cluster version, which every node supports.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub active: Option<String>,
    /// Version that the spec asks for.
    pub target: String,
}

/// Node counts.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct NodeCounts {
    /// The number of nodes that the pools ask for, minus those removed by spec.decommission.
    pub desired: u32,
    /// The number of nodes whose pods are Ready, excluding nodes to be decommissioned.
    pub ready: u32,
    /// The number of nodes that the database considers live.
    pub live: u32,
}

/// Range counts.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct RangeStatus {
    /// All ranges.
    pub total: u64,
    /// Ranges with fewer live replicas than configured.
    pub under_replicated: u64,
    /// Ranges without a quorum.
    pub unavailable: u64,
    /// Ranges with a replica that violates its zone configuration.
    pub constraint_violations: u64,
}

/// The addresses for clients.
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

/// A disruptive step, recorded before it starts so that a restarted operator can resume it.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Operation {
    /// The type of the step.
    #[serde(rename = "type")]
    pub type_: OperationType,
    /// The name of the affected slot.
    pub slot: String,
    /// The UUID of the slot's store when the step was planned.
    #[serde(default, rename = "storeUUID", skip_serializing_if = "Option::is_none")]
    pub store_uuid: Option<String>,
    /// The UID of the slot's pod when the step was planned.
    #[serde(default, rename = "podUID", skip_serializing_if = "Option::is_none")]
    pub pod_uid: Option<String>,
    /// The affected node, if the step changes a node's membership.
    #[serde(default, rename = "nodeID", skip_serializing_if = "Option::is_none")]
    pub node_id: Option<u32>,
    /// The time at which the step was planned.
    pub start_time: Time,
}

impl Default for Operation {
    fn default() -> Self {
        Self {
            type_: OperationType::default(),
            slot: String::new(),
            store_uuid: None,
            pod_uid: None,
            node_id: None,
            start_time: Time(Timestamp::UNIX_EPOCH),
        }
    }
}

/// Kind of a disruptive step.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum OperationType {
    /// The first node is initialized.
    #[default]
    Bootstrap,
    /// A broken pod is replaced by one with the declared template.
    ReplacePod,
    /// A pod is evicted and recreated for a rolling restart, an upgrade or a rollback.
    RestartPod,
    /// A node transfers its leases and closes its sessions for maintenance.
    Drain,
    /// A node serves again after maintenance.
    Undrain,
    /// A node transfers its replicas and leaves the cluster.
    Decommission,
    /// A decommission is cancelled.
    Recommission,
    /// The StatefulSet of a decommissioned node is deleted.
    RemoveSlot,
    /// The volume of a decommissioned node is deleted.
    DeleteVolume,
    /// A volume claim that was never bound is recreated from the current spec.
    ReplaceClaim,
}

impl OperationType {
    /// Returns the value as it appears in the API.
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
    /// The number of nodes that the pool asks for, minus those removed by spec.decommission.
    pub desired: u32,
    /// The number of nodes whose pods are Ready, excluding nodes to be decommissioned.
    pub ready: u32,
    /// The highest slot number ever assigned.
    pub last_slot: u32,
    /// Zone of the pool.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub zone: Option<String>,
}

/// State of a node.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct NodeRow {
    /// The name of the slot. If another node has since taken the slot, the node ID is appended, as
    /// in prod-a-1.n1.
    pub name: String,
    /// The node's ID in the database. Absent until the node has joined.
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
    /// The result of comparing the machine's zone with the pool's. Absent if the pool has no zone
    /// or region, or the pod has no machine.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub placement: Option<PlacementStatus>,
    /// Version that the node runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// Whether the pod is Ready.
    pub ready: bool,
    /// The node's liveness according to the database.
    pub liveness: Liveness,
    /// Membership in the database.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub membership: Option<Membership>,
    /// Whether the node is draining.
    #[serde(default)]
    pub draining: bool,
    /// Whether the node was drained because of spec.maintenance.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub maintenance: bool,
    /// The evidence that the node is much slower than its peers. Absent if it is not.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub slowness: Option<String>,
    /// The first few of the node's broken or slow links to running peers, with their relays.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub link_faults: Vec<String>,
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
    /// The node's volume. Absent while its claim is not bound.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub volume: Option<VolumeStatus>,
    /// The result of the decommission preflight check, at most 30 s old.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub removal: Option<RemovalStatus>,
    /// The progress of the node's decommission. Absent if there is none or it is complete.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub decommission: Option<DecommissionStatus>,
}

impl NodeRow {
    /// Returns the node's name followed by the evidence, if it is slow.
    pub fn describe_slowness(&self) -> Option<String> {
        Some(format!("n{} ({}) {}", self.node_id?, self.name, self.slowness.as_ref()?))
    }
}

/// State of a node's volume.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct VolumeStatus {
    /// The size that the volume has.
    pub capacity_bytes: u64,
    /// The storage class.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub storage_class_name: Option<String>,
}

/// The result of comparing the zone of a node's machine with the declared one.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct PlacementStatus {
    /// Whether the machine is in the declared zone.
    pub state: PlacementState,
    /// The details, unless the state is Verified.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub message: String,
}

/// Whether a node's machine is in the declared zone.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum PlacementState {
    /// The machine has the declared zone, or the region of a pool without a zone.
    Verified,
    /// The machine is elsewhere, so the node's data is not where its locality says.
    Mismatch,
    /// The operator cannot read the machine's labels.
    #[default]
    Unverified,
}

/// The result of the decommission preflight check for a node.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct RemovalStatus {
    /// Whether the node can be decommissioned.
    pub verdict: RemovalVerdict,
    /// Warnings, or the reasons for a refusal.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 5))]
    pub messages: Vec<String>,
}

/// Whether a node can be decommissioned.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RemovalVerdict {
    /// Every range will have all its replicas.
    Ready,
    /// Nothing is lost, but ranges will run with fewer replicas than they should have.
    Degraded,
    /// The node cannot be decommissioned.
    #[default]
    Refused,
}

impl RemovalVerdict {
    /// Returns the value as it appears in the API.
    pub fn as_str(self) -> &'static str {
        match self {
            RemovalVerdict::Ready => "Ready",
            RemovalVerdict::Degraded => "Degraded",
            RemovalVerdict::Refused => "Refused",
        }
    }
}

/// The progress of a decommission.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct DecommissionStatus {
    /// The current phase.
    pub state: DecommissionState,
    /// A description of the phase and of what it is waiting for.
    #[serde(default)]
    pub message: String,
    /// Whether the spec requested the decommission, rather than a direct request to the database.
    /// If so, removing the request from the spec recommissions the node.
    #[serde(default)]
    pub declared: bool,
    /// Whether the node was declared lost. It is then decommissioned even if it returns.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lost: bool,
    /// The number of replicas on the node when the decommission began.
    #[serde(default)]
    pub start_replicas: u64,
    /// Replicas that are still there; refreshed at intervals.
    #[serde(default)]
    pub remaining_replicas: u64,
    /// The size of the node's replicas when the decommission began, or 0 if unknown.
    #[serde(default)]
    pub start_bytes: u64,
    /// The size of the replicas that are still there; refreshed at intervals.
    #[serde(default)]
    pub remaining_bytes: u64,
    /// The transfer rate in bytes per second, or 0 if unknown.
    #[serde(default)]
    pub bytes_per_second: u64,
    /// The estimated seconds until the node is empty, or 0 if unknown.
    #[serde(default)]
    pub eta_seconds: u64,
    /// The time of the last progress, if the decommission is stalled.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stalled_since: Option<Time>,
    /// The reasons why the decommission cannot proceed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 5))]
    pub blockers: Vec<String>,
}

/// The phase of a decommission. The names are also reasons of the Decommissioning condition.
#[derive(
    Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord,
)]
pub enum DecommissionState {
    /// The node cannot be decommissioned. Nothing was changed.
    Blocked,
    /// The node's replicas have stopped moving.
    Stalled,
    /// The node is empty, and can be recommissioned until the decommission is finalized.
    AwaitingFinalize,
    /// The node is transferring its leases.
    DrainingLeases,
    /// The node's replicas are moving to other nodes.
    MovingReplicas,
    /// The node has left the cluster, and its StatefulSet is being deleted.
    RemovingSlot,
    /// The preflight check is running, or the node is waiting for another decommission.
    #[default]
    Preflight,
}

impl DecommissionState {
    /// Returns the value as it appears in the API.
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

/// The liveness of a node according to the database.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Liveness {
    /// The node renews its liveness record.
    Live,
    /// The node's liveness record expired recently.
    Suspect,
    /// The node's liveness record expired long ago.
    Dead,
    /// The database is unreachable, or the node never joined.
    #[default]
    Unknown,
}

/// Membership of a node in the database.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, PartialEq, Eq)]
pub enum Membership {
    /// The node is a full member.
    Active,
    /// The node is being decommissioned.
    Decommissioning,
    /// The node has permanently left the cluster.
    Decommissioned,
}

impl Membership {
    /// Returns the value as it appears in annotations.
    pub fn as_str(self) -> &'static str {
        match self {
            Membership::Active => "Active",
            Membership::Decommissioning => "Decommissioning",
            Membership::Decommissioned => "Decommissioned",
        }
    }
}
