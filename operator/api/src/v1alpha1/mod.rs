//! Version v1alpha1 of the API.
//!
//! The doc comments of this module are the text of `kubectl explain`. Rules that depend only on the
//! object are CEL rules in the schema. The operator checks the rules that depend on the cluster's
//! state, and reports violations as conditions.

#![expect(unreachable_pub, reason = "the derive of KubeSchema makes hidden copies of the types")]

mod backup;
mod backup_schedule;
mod backup_storage;
mod balancer;
mod database;
mod departure;
mod multi_cluster;
mod nodes;
mod power;
mod replication;
mod service;
mod status;
mod tls;
mod upgrade;
mod user;

use std::collections::BTreeMap;

pub use backup::{
    BackupInfo, CrdbBackup, CrdbBackupSpec, CrdbRestore, CrdbRestoreSpec, InitialRestoreState,
    InitialRestoreStatus, JobPhase, JobStatus,
};
pub use backup_schedule::{
    BackupGap, BackupLoss, ChainStatus, CrdbBackupSchedule, CrdbBackupScheduleSpec,
    CrdbBackupScheduleStatus, Drill, DrillStatus, IntervalStatus, LastBackup, ListingStatus,
    RestorablePeriod,
};
pub use backup_storage::{BackupStorage, RegionStorage, RestoreSource, UpgradeBackup};
pub use balancer::{LoadBalancer, LoadBalancerStatus, LoadBalancerType, ProxySpec, ZoneEndpoint};
pub use database::{DatabaseState, DatabaseStatus, Dialect, MultiRegion, SurvivalGoal};
pub use departure::{
    AutoReplace, DecommissionPolicy, DepartureSource, Finalization, NodeDecommission, NodeLoss,
    NodeMaintenance, VictimRule,
};
use kube::{CustomResource, KubeSchema};
pub use multi_cluster::{
    DisruptionLeaseStatus, LinkStage, MultiCluster, MultiClusterStatus, Site, SiteLink, SitePhase,
    SiteState, SiteStatus,
};
pub use nodes::{
    ALLOWED_FLAGS, AutoGrow, DataVolume, ExtraArgs, FREE_FLAGS, HostAntiAffinity,
    LABEL_TOPOLOGY_REGION, LABEL_TOPOLOGY_ZONE, NodeDefaults, PodTemplate, Pool, RESERVED_FLAGS,
    Storage, is_reserved_flag,
};
pub use power::{Power, PowerState, PowerStatus};
pub use replication::{
    ConstraintSet, Database, Partition, Replication, ZONE_ROWS_MAX, ZoneConfig, ZoneSettings,
    ZoneState, ZoneStatus,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
pub use service::{
    ExternalTrafficPolicy, NetworkPolicySpec, ServiceAccountSpec, ServiceType, SqlService,
};
pub use status::{
    CrdbClusterStatus, DecommissionState, DecommissionStatus, EndpointsStatus, Liveness,
    Membership, NodeCounts, NodeRow, Operation, OperationType, PlacementState, PlacementStatus,
    PoolStatus, RangeStatus, RemovalStatus, RemovalVerdict, SettingStatus, VersionStatus,
    VolumeStatus,
};
pub use tls::{
    CertificateRole, CertificateStatus, ClusterBinding, IssuerRef, PeerSecurity, PlaintextClients,
    RotationPhase, RotationStatus, Tls, TlsMode, TlsStatus,
};
pub use upgrade::{
    Canary, MaintenanceWindow, PodUpdatePolicy, Release, Upgrade, UpgradeFinalization,
    UpgradePhase, UpgradeStatus, Weekday,
};
pub use user::{
    Authentication, CrdbUser, CrdbUserSpec, CrdbUserStatus, Grant, GrantTarget, PasswordSecret,
    USER_NAME_MAX, UserDeletionPolicy,
};

/// The length limit of a cluster name, which keeps derived object names within 63 characters.
pub const CLUSTER_NAME_MAX: usize = 24;
/// The length limit of a pool name.
pub const POOL_NAME_MAX: usize = 20;

/// Desired state of a database cluster.
#[derive(CustomResource, KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[kube(
    group = "crdb.dev",
    version = "v1alpha1",
    kind = "CrdbCluster",
    plural = "crdbclusters",
    shortname = "crdb",
    category = "crdb",
    namespaced,
    status = "CrdbClusterStatus",
    derive = "Default",
    derive = "PartialEq",
    doc = "A replicated SQL database cluster.",
    printcolumn(name = "Desired", type_ = "integer", json_path = ".status.nodes.desired"),
    printcolumn(name = "Ready", type_ = "integer", json_path = ".status.nodes.ready"),
    printcolumn(name = "Version", type_ = "string", json_path = ".status.version.running"),
    printcolumn(
        name = "Available",
        type_ = "string",
        json_path = r#".status.conditions[?(@.type=="Available")].status"#
    ),
    printcolumn(
        name = "Reason",
        type_ = "string",
        json_path = r#".status.conditions[?(@.type=="Ready")].reason"#
    ),
    printcolumn(
        name = "UnderRepl",
        type_ = "integer",
        json_path = ".status.ranges.underReplicated"
    ),
    printcolumn(name = "Op", type_ = "string", json_path = ".status.operation.type"),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    printcolumn(
        name = "ClusterID",
        type_ = "string",
        json_path = ".status.clusterID",
        priority = 1
    ),
    printcolumn(name = "SQL", type_ = "string", json_path = ".status.endpoints.sql", priority = 1),
    validation = (
        "size(self.metadata.name) <= 24",
        "metadata.name must be no longer than 24 characters: names of the nodes are made from it"
    ),
    validation = (
        "self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')",
        "metadata.name must start with a letter and hold only lower case letters, digits and '-'"
    ),
    validation = (
        "self.spec.tls.mode != 'Disabled' || oldSelf.spec.tls.mode == 'Disabled' || \
         !has(oldSelf.status) || !has(oldSelf.status.clusterID) || !has(oldSelf.status.tls) || \
         oldSelf.status.tls.peers == 'Plaintext'",
        "tls.mode cannot return to Disabled once nodes run with certificates: to let clients in without TLS, set tls.plaintextClients to Accept"
    ),
    validation = (
        "self.spec.profile != 'Production' || oldSelf.spec.profile == 'Production' || \
         has(self.spec.tls.plaintextClients) || !has(oldSelf.status) || \
         !has(oldSelf.status.clusterID) || \
         (has(oldSelf.status.tls) && oldSelf.status.tls.plaintextClients == 'Refuse')",
        "profile Production needs authenticated clients, and this cluster accepts others: set tls.plaintextClients to Refuse"
    ),
    validation = (
        "!has(oldSelf.spec.multiCluster) || !has(oldSelf.status) || \
         !has(oldSelf.status.multiCluster) || !has(oldSelf.status.clusterID) || \
         (has(self.spec.multiCluster) && \
         self.spec.multiCluster.site == oldSelf.spec.multiCluster.site)",
        "multiCluster cannot be removed, and its site cannot be changed"
    ),
    validation = (
        "!has(oldSelf.spec.multiCluster) || !has(oldSelf.spec.multiCluster.clusterID) || \
         (has(oldSelf.status) && has(oldSelf.status.clusterID)) || \
         (has(self.spec.multiCluster) && has(self.spec.multiCluster.clusterID))",
        "multiCluster.clusterID cannot be removed: this site would initialize a second database"
    ),
    // The id is recorded just before the bootstrap, and so earlier than the condition.
    validation = (
        "!has(oldSelf.status) || !has(oldSelf.status.clusterID) || \
         oldSelf.spec.pools.all(o, o.nodes == 0 || self.spec.pools.exists(p, p.name == o.name))",
        "a pool can be removed once its nodes is 0: set that first"
    ),
    validation = (
        "!has(oldSelf.status) || !has(oldSelf.status.clusterID) || \
         oldSelf.spec.pools.all(o, self.spec.pools.all(p, p.name != o.name || \
         (has(p.region) == has(o.region) && has(p.zone) == has(o.zone) && \
         (!has(o.region) || p.region == o.region) && (!has(o.zone) || p.zone == o.zone))))",
        "region and zone of a pool are immutable: make a new pool"
    ),
    validation = (
        "oldSelf.spec.pools.all(o, self.spec.pools.all(p, p.name != o.name || \
         (has(p.storage) ? p.storage.ephemeral : self.spec.nodeDefaults.storage.ephemeral) == \
         (has(o.storage) ? o.storage.ephemeral : oldSelf.spec.nodeDefaults.storage.ephemeral))) || \
         !has(oldSelf.status) || !has(oldSelf.status.conditions) || \
         !oldSelf.status.conditions.exists(c, c.type == 'Initialized' && c.status == 'True')",
        "storage.ephemeral of an initialized cluster cannot be changed: make a new pool"
    )
)]
#[serde(rename_all = "camelCase")]
// The profile's rules are on the spec because a field's default must satisfy the field's own rules.
#[x_kube(
    validation = Rule::new("self.profile != 'Production' || self.tls.mode != 'Disabled'")
        .field_path(".tls.mode")
        .message("profile Production needs TLS: choose another tls.mode, or profile Dev"),
    validation = (
        "self.profile != 'Production' || !has(self.tls.plaintextClients) || \
         self.tls.plaintextClients == 'Refuse'",
        "profile Production needs authenticated clients: tls.plaintextClients cannot be Accept"
    ),
    validation = (
        "self.profile != 'Production' || self.pools.all(p, p.nodes == 0 || (has(p.resources) ? \
         has(p.resources.requests) && 'cpu' in p.resources.requests && \
         has(p.resources.limits) && 'memory' in p.resources.limits : \
         has(self.nodeDefaults.resources) && has(self.nodeDefaults.resources.requests) && \
         'cpu' in self.nodeDefaults.resources.requests && \
         has(self.nodeDefaults.resources.limits) && \
         'memory' in self.nodeDefaults.resources.limits))",
        "profile Production needs requests.cpu and limits.memory, in a pool's resources or else in nodeDefaults.resources"
    ),
    validation = (
        "self.profile != 'Production' || self.pools.all(p, p.nodes == 0 || \
         !(has(p.storage) ? p.storage.ephemeral : self.nodeDefaults.storage.ephemeral))",
        "profile Production needs volumes: storage.ephemeral must be false"
    ),
    validation = (
        "self.profile != 'Production' || has(self.multiCluster) || \
         self.pools.map(p, p.nodes).sum() >= 3",
        "profile Production needs at least three nodes"
    ),
    validation = (
        "self.profile != 'Production' || !has(self.nodeDefaults.hostAntiAffinity) || \
         self.pools.all(p, p.nodes == 0) || \
         self.nodeDefaults.hostAntiAffinity == 'Required' || (has(self.topology) && \
         self.topology.regions.map(r, size(r.zones.filter(z, \
         self.pools.exists(p, p.nodes > 0 && has(p.zone) && p.zone == z)))).sum() >= 3)",
        "profile Production needs nodes in three zones, or nodeDefaults.hostAntiAffinity Required"
    ),
    validation = (
        "!has(self.topology) ? self.pools.all(p, !has(p.region)) : \
         self.pools.all(p, !has(p.region) || \
         self.topology.regions.exists(r, r.name == p.region))",
        "every pool's region must be listed in topology.regions"
    ),
    validation = (
        "!has(self.topology) || self.pools.all(p, !has(p.region) || !has(p.zone) || \
         self.topology.regions.all(r, r.name != p.region || p.zone in r.zones))",
        "every pool's zone must be listed in the zones of its region in topology.regions"
    ),
    validation = Rule::new(
        "self.loadBalancer.service.type != 'LoadBalancer' || \
         size(self.loadBalancer.service.loadBalancerSourceRanges) > 0 || \
         (self.tls.mode != 'Disabled' && \
         (!has(self.tls.plaintextClients) || self.tls.plaintextClients == 'Refuse'))"
    ).field_path(".loadBalancer.service").message(
        "a Service of type LoadBalancer needs loadBalancerSourceRanges: without TLS anybody who reaches it has all rights"
    ),
    validation = (
        "self.power != 'Stopped' || self.pools.all(p, p.nodes == 0 || \
         !(has(p.storage) ? p.storage.ephemeral : self.nodeDefaults.storage.ephemeral))",
        "power cannot be Stopped with ephemeral storage: the data would be lost with the pods"
    ),
    validation = (
        "self.pools.exists(p, p.nodes > 0) || \
         (has(self.multiCluster) && has(self.multiCluster.clusterID))",
        "a cluster needs at least one node: pools[].nodes of one pool must be above 0"
    )
)]
pub struct CrdbClusterSpec {
    /// Version of the nodes, for example v0.2.0. It is the tag of the image. Changing it upgrades
    /// the cluster, and setting the old value again before the finalization rolls it back.
    #[schemars(
        length(min = 2, max = 64),
        regex(pattern = r"^v[0-9]+\.[0-9]+\.[0-9]+([-.][0-9A-Za-z.-]+)?$")
    )]
    pub version: String,
    /// The container image of the nodes.
    #[serde(default)]
    pub image: Image,
    /// Production, or Dev for clusters whose data may be lost. Production needs TLS, a CPU request,
    /// a memory limit, volumes, and three nodes in different zones or on different machines. It
    /// refuses a decommission that would leave ranges with too few replicas.
    #[serde(default)]
    pub profile: Profile,
    /// TLS settings. Required, with no default.
    pub tls: Tls,
    /// The regions and zones that pools may refer to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub topology: Option<Topology>,
    /// Node settings shared by all pools.
    #[serde(default)]
    pub node_defaults: NodeDefaults,
    /// Groups of nodes, each in one zone. A pool can be removed once its nodes field is 0.
    #[schemars(length(min = 1, max = 32))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["name".into()]))]
    pub pools: Vec<Pool>,
    /// Nodes to decommission. Each entry reduces its pool by one node, unless it sets replace.
    /// Removing an entry before the decommission completes keeps the node. `kubectl crdb
    /// decommission` writes these entries.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["nodeID".into()]))]
    pub decommission: Vec<NodeDecommission>,
    /// The concurrency of decommissions, and the scale-down order.
    #[serde(default)]
    pub decommission_policy: DecommissionPolicy,
    /// Nodes to drain for maintenance. A drained node keeps its data but has no leases or clients.
    /// It serves again when its entry is removed, or shortly after the operator stops. `kubectl
    /// crdb drain` writes these entries.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["nodeID".into()]))]
    pub maintenance: Vec<NodeMaintenance>,
    /// The number and placement of replicas. The operator reverts SQL changes to the zone
    /// configurations declared here, and ignores all others.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replication: Option<Replication>,
    /// Databases to create, and the regions of databases and partitions as a short form of
    /// replication.zoneConfigs.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["name".into()]))]
    pub databases: Vec<Database>,
    /// The handling of lost nodes.
    #[serde(default)]
    pub node_loss: NodeLoss,
    /// Upgrades and rolling restarts of running nodes.
    #[serde(default)]
    pub upgrade: Upgrade,
    /// Running, or Stopped: the nodes end their sessions, then their pods are deleted. The volumes
    /// are kept.
    #[serde(default)]
    pub power: Power,
    /// Cluster settings by name, with quoted values. They apply without a restart. The operator
    /// reverts SQL changes to them, and resets a setting that is removed from this map.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 128))]
    pub cluster_settings: BTreeMap<String, String>,
    /// The load balancer for SQL clients.
    #[serde(default)]
    pub load_balancer: LoadBalancer,
    /// Enabled, or Paused: the operator only observes and writes status.
    #[serde(default)]
    pub reconcile: Reconcile,
    /// The retention of volumes after a deletion or decommission.
    #[serde(default)]
    pub deletion_policy: DeletionPolicy,
    /// Whether the admission policy of the operator's chart refuses to delete this object once the
    /// cluster is initialized.
    #[serde(default = "yes")]
    pub deletion_protection: bool,
    /// The NetworkPolicies that restrict traffic to the nodes and proxies.
    #[serde(default)]
    pub network_policy: NetworkPolicySpec,
    /// The ServiceAccount of the nodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub service_account: Option<ServiceAccountSpec>,
    /// The backup from which a new cluster starts. It serves no clients until that is restored. A
    /// cluster that already exists is not changed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore: Option<RestoreSource>,
    /// Makes this object one site of a database that spans several Kubernetes clusters. topology
    /// then lists the regions of all sites, and pools only the nodes of this one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub multi_cluster: Option<MultiCluster>,
}

impl Default for CrdbClusterSpec {
    fn default() -> Self {
        Self {
            version: String::new(),
            image: Image::default(),
            profile: Profile::default(),
            tls: Tls::default(),
            topology: None,
            node_defaults: NodeDefaults::default(),
            pools: Vec::new(),
            decommission: Vec::new(),
            decommission_policy: DecommissionPolicy::default(),
            maintenance: Vec::new(),
            replication: None,
            databases: Vec::new(),
            node_loss: NodeLoss::default(),
            upgrade: Upgrade::default(),
            power: Power::default(),
            cluster_settings: BTreeMap::new(),
            load_balancer: LoadBalancer::default(),
            reconcile: Reconcile::default(),
            deletion_policy: DeletionPolicy::default(),
            deletion_protection: yes(),
            network_policy: NetworkPolicySpec::default(),
            service_account: None,
            restore: None,
            multi_cluster: None,
        }
    }
}

impl CrdbClusterSpec {
    /// Returns the full image reference of the nodes. A digest overrides the version.
    pub fn image_reference(&self) -> String {
        Release::of(self).image_reference()
    }

    /// Returns the effective host anti-affinity, whose default depends on the profile.
    pub fn host_anti_affinity(&self) -> HostAntiAffinity {
        self.node_defaults.host_anti_affinity.unwrap_or(match self.profile {
            Profile::Production => HostAntiAffinity::Required,
            Profile::Dev => HostAntiAffinity::Preferred,
        })
    }

    /// Returns the pool's storage settings, or the defaults if it has none.
    pub fn storage_of<'a>(&'a self, pool: &'a Pool) -> &'a Storage {
        pool.storage.as_ref().unwrap_or(&self.node_defaults.storage)
    }
}

impl CrdbCluster {
    /// Whether this object writes what the whole database shares. That holds without
    /// `spec.multiCluster`, and for the site that the database has recorded as the coordinator.
    pub fn is_coordinator(&self) -> bool {
        let sites = self.status.as_ref().and_then(|status| status.multi_cluster.as_ref());
        let recorded = sites.and_then(|sites| sites.coordinator.as_ref());
        self.spec.multi_cluster.as_ref().is_none_or(|spec| recorded == Some(&spec.site))
    }

    /// Returns the coordinator if it is another site: the recorded one, or else the declared one.
    pub fn remote_coordinator(&self) -> Option<&str> {
        let spec = self.spec.multi_cluster.as_ref()?;
        let recorded =
            self.status.as_ref().and_then(|it| it.multi_cluster.as_ref()?.coordinator.as_deref());
        Some(recorded.unwrap_or(&spec.coordinator)).filter(|it| *it != spec.site)
    }
}

impl Release {
    /// Returns the release that a spec asks for.
    pub fn of(spec: &CrdbClusterSpec) -> Release {
        let (repository, digest) = (spec.image.repository.clone(), spec.image.digest.clone());
        Release { version: spec.version.clone(), repository, digest }
    }
}

fn yes() -> bool {
    true
}

/// The strictness of a cluster's defaults and checks.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Profile {
    /// The cluster must be secure and survive the loss of a machine.
    #[default]
    Production,
    /// Data may be lost: nodes may share a machine, storage may be ephemeral.
    Dev,
}

/// The container image of the nodes.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct Image {
    /// Repository without tag; the tag is spec.version. A name without a slash is looked up in the
    /// registry of the operator's chart. Changing it, or the digest, upgrades the cluster.
    #[serde(default = "Image::default_repository")]
    #[schemars(length(min = 1, max = 255))]
    pub repository: String,
    /// A digest that overrides the tag, for example sha256:6f0c...
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 160), regex(pattern = r"^sha(256|512):[0-9a-f]{64,128}$"))]
    pub digest: Option<String>,
    /// The image pull policy.
    #[serde(default)]
    pub pull_policy: PullPolicy,
    /// Names of Secrets in this namespace that hold registry credentials.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16), inner(length(min = 1, max = 253)))]
    pub pull_secrets: Vec<String>,
}

impl Image {
    fn default_repository() -> String {
        "crdb-node".to_owned()
    }
}

impl Default for Image {
    fn default() -> Image {
        Image {
            repository: Image::default_repository(),
            digest: None,
            pull_policy: PullPolicy::default(),
            pull_secrets: Vec::new(),
        }
    }
}

/// The image pull policy.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum PullPolicy {
    /// Pulls the image unless the machine already has it.
    #[default]
    IfNotPresent,
    /// Pulls the image at every start.
    Always,
    /// Never pulls the image.
    Never,
}

impl PullPolicy {
    /// Returns the value as it appears in the Pod API.
    pub fn as_str(self) -> &'static str {
        match self {
            PullPolicy::IfNotPresent => "IfNotPresent",
            PullPolicy::Always => "Always",
            PullPolicy::Never => "Never",
        }
    }
}

/// The regions and zones that pools may refer to.
#[derive(Serialize, Deserialize, KubeSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct Topology {
    /// The regions. If spec.replication declares a default without lease preferences, leases prefer
    /// the regions in this order.
    #[schemars(length(min = 1, max = 16))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["name".into()]))]
    pub regions: Vec<Region>,
}

/// A region and its zones.
#[derive(Serialize, Deserialize, KubeSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct Region {
    /// Name of the region, the value of the locality tier `region`.
    #[schemars(
        length(min = 1, max = 63),
        regex(pattern = r"^[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$")
    )]
    pub name: String,
    /// The zones, as values of the Kubernetes node label topology.kubernetes.io/zone.
    #[serde(default)]
    #[schemars(
        length(max = 16),
        inner(
            length(min = 1, max = 63),
            regex(pattern = r"^[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$")
        )
    )]
    #[x_kube(merge_strategy = ListMerge::Set)]
    pub zones: Vec<String>,
}

/// Whether the operator reconciles the cluster.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Reconcile {
    /// The operator reconciles the cluster to its spec.
    #[default]
    Enabled,
    /// The operator only observes and writes status.
    Paused,
}

/// The retention of volumes after a deletion or decommission.
#[derive(Serialize, Deserialize, KubeSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct DeletionPolicy {
    /// The policy when this object is deleted. With Delete, a finalizer keeps the object until the
    /// volumes of all nodes, including decommissioned ones, are deleted.
    #[serde(default)]
    pub when_deleted: VolumePolicy,
    /// The policy when a node is decommissioned. Delete applies to nodes decommissioned while it is
    /// set, not to volumes retained earlier.
    #[serde(default)]
    pub when_decommissioned: VolumePolicy,
}

/// The retention policy of a volume.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum VolumePolicy {
    /// The volume is kept.
    #[default]
    Retain,
    /// The volume is deleted.
    Delete,
}

#[cfg(test)]
mod tests;
