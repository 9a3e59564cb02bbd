//! Spec types for nodes: pools, storage and the pod template.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::ResourceRequirements;
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use kube::KubeSchema;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};

/// Standard label: the zone of a machine.
pub const LABEL_TOPOLOGY_ZONE: &str = "topology.kubernetes.io/zone";
/// Standard label: the region of a machine.
pub const LABEL_TOPOLOGY_REGION: &str = "topology.kubernetes.io/region";

/// The pattern of a non-negative Kubernetes quantity.
const QUANTITY_PATTERN: &str =
    r"^([0-9]+(\.[0-9]*)?|\.[0-9]+)([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]+)?$";

/// The pattern of a positive size.
const SIZE_PATTERN: &str = r"^([0-9]*[1-9][0-9]*(\.[0-9]*)?|[0-9]*\.[0-9]*[1-9][0-9]*)([KMGTPE]i|[kMGTPE]|[eE][+-]?[0-9]+)?$";

fn size_schema(_: &mut SchemaGenerator) -> Schema {
    json_schema!({
        "x-kubernetes-int-or-string": true,
        "pattern": SIZE_PATTERN,
        "minimum": 1,
        "nullable": false,
    })
}

// The derived schema accepts any string and an explicit null, so a typo would surface only when a
// pod is created.
fn quantity_schema(_: &mut SchemaGenerator) -> Schema {
    json_schema!({
        "x-kubernetes-int-or-string": true,
        "pattern": QUANTITY_PATTERN,
        "minimum": 0,
        "nullable": false,
    })
}

// The derived schema repeats the long description of quantities at every use, and offers resource
// claims, which our pods do not declare.
pub(super) fn resources_schema(generator: &mut SchemaGenerator) -> Schema {
    let quantity = quantity_schema(generator);
    let map = |description: &str| {
        json_schema!({
            "type": "object",
            "description": description,
            "maxProperties": 16,
            "additionalProperties": quantity,
        })
    };
    json_schema!({
        "type": "object",
        "nullable": true,
        "properties": {
            "requests": map("The resources reserved for the container, for example cpu: \"2\", memory: 8Gi."),
            "limits": map("The resource limits of the container, for example memory: 8Gi."),
        },
    })
}

/// Node settings shared by all pools.
#[derive(Serialize, Deserialize, KubeSchema, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct NodeDefaults {
    /// Requests and limits of a node's container. The cache is a quarter of the memory limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "resources_schema")]
    pub resources: Option<ResourceRequirements>,
    /// The storage of each node.
    #[serde(default)]
    pub storage: Storage,
    /// Flags to add to, or remove from, the operator's `crdb start` command.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub extra_args: Option<ExtraArgs>,
    /// Labels, annotations and a pod spec that are merged into the generated pod template. Fields
    /// that would grant more privileges (host paths, service accounts, Secrets, privileged mode)
    /// are rejected. The operator's chart limits priority classes, tolerations, schedulers and
    /// annotations.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pod_template: Option<PodTemplate>,
    /// The schema shows the doc comment of [`HostAntiAffinity`] instead of this one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host_anti_affinity: Option<HostAntiAffinity>,
    /// The termination grace period of a node. It is raised to the sum of the cluster settings
    /// server.shutdown.* plus 30 s. Values below 60 are rejected.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 86400))]
    pub termination_grace_period_seconds: Option<i64>,
}

/// The storage of a node.
#[derive(Serialize, Deserialize, KubeSchema, Clone, Debug, PartialEq, Default)]
#[serde(rename_all = "camelCase")]
pub struct Storage {
    /// The volume of the node's store.
    #[serde(default)]
    pub data: DataVolume,
    /// Keeps the data in the pod instead of on a volume: it is lost with the pod. Profile Dev
    /// only. Immutable once the cluster is initialized.
    #[serde(default)]
    pub ephemeral: bool,
}

/// The volume of a node's store.
#[derive(Serialize, Deserialize, KubeSchema, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct DataVolume {
    /// The requested size, for example 100Gi. Raising it expands the volumes online. Lowering it
    /// below a size that they have reached replaces the nodes one at a time.
    #[serde(default = "DataVolume::default_size")]
    #[schemars(schema_with = "size_schema")]
    pub size: Quantity,
    /// The storage class. Defaults to the Kubernetes cluster's default class. Naming another class
    /// replaces the nodes one at a time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub storage_class_name: Option<String>,
    /// Expands a volume beyond its size when it fills up.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub auto_grow: Option<AutoGrow>,
}

/// The automatic expansion of a volume.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct AutoGrow {
    /// The size beyond which the volume is not expanded, for example 1Ti.
    #[schemars(schema_with = "size_schema")]
    pub limit: Quantity,
    /// The share of the volume that the store must use.
    #[serde(default = "AutoGrow::default_threshold_percent")]
    #[schemars(range(min = 1, max = 90))]
    pub threshold_percent: u32,
    /// The size of each expansion, as a share of the volume.
    #[serde(default = "AutoGrow::default_step_percent")]
    #[schemars(range(min = 10, max = 1000))]
    pub step_percent: u32,
}

impl Default for AutoGrow {
    fn default() -> Self {
        Self {
            limit: Quantity::default(),
            threshold_percent: Self::default_threshold_percent(),
            step_percent: Self::default_step_percent(),
        }
    }
}

impl AutoGrow {
    fn default_threshold_percent() -> u32 {
        75
    }

    fn default_step_percent() -> u32 {
        50
    }
}

impl DataVolume {
    fn default_size() -> Quantity {
        Quantity("10Gi".to_owned())
    }
}

impl DataVolume {
    /// Whether a new volume of `size` bytes can take over a store of `used` bytes. A tenth must
    /// stay free, because a store that is almost full gets no replicas.
    pub fn can_hold(size: u64, used: u64) -> bool {
        used <= size - size / 10
    }
}

impl Default for DataVolume {
    fn default() -> DataVolume {
        DataVolume { size: DataVolume::default_size(), storage_class_name: None, auto_grow: None }
    }
}

/// The flags of `crdb start` that users may set, without dashes. The CEL rules of [`ExtraArgs`]
/// list the same flags.
pub const ALLOWED_FLAGS: &[&str] =
    &["cache", "max-sql-memory", "max-disk-temp-storage", "max-offset", "logtostderr"];

/// A subset of [`ALLOWED_FLAGS`]. Its length is part of its public type, so it cannot grow.
pub const FREE_FLAGS: [&str; 4] = ["cache", "max-sql-memory", "max-offset", "logtostderr"];

/// The flags of `crdb start` that only the operator may set, without dashes. Flags that begin with
/// `accept-`, `advertise-`, `external-io-`, `http-` or `no-auto-` are also reserved.
pub const RESERVED_FLAGS: [&str; 18] = [
    "insecure",
    "host",
    "port",
    "listen-addr",
    "sql-addr",
    "http-addr",
    "http-host",
    "http-port",
    "join",
    "locality",
    "locality-file",
    "listening-url-file",
    "store",
    "no-auto-init",
    "no-infer-locality",
    "certs-dir",
    "background",
    "pid-file",
];

/// Whether a flag of `crdb start`, with or without a value, is reserved for the operator.
pub fn is_reserved_flag(flag: &str) -> bool {
    let name = flag.trim_start_matches('-').split('=').next().unwrap_or_default();
    let prefixes =
        ["accept-", "advertise-", "audit-", "expect-", "external-io-", "http-", "no-auto-", "site"];
    RESERVED_FLAGS.contains(&name) || prefixes.iter().any(|prefix| name.starts_with(prefix))
}

/// Changes to the flags of `crdb start`.
#[derive(Serialize, Deserialize, KubeSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct ExtraArgs {
    /// Flags added or replaced, for example --cache=1GiB.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32), inner(length(max = 512)))]
    #[x_kube(validation = (
        "self.all(a, a.matches('^--((cache|max-sql-memory|max-disk-temp-storage|max-offset)=[0-9]+([.][0-9]+)?[A-Za-z%]*|logtostderr(=[A-Za-z]+)?)$'))",
        "extraArgs.set takes --cache=, --max-sql-memory=, --max-disk-temp-storage= and --max-offset= with a number and its unit, and --logtostderr; other flags belong to the operator, or do not exist"
    ))]
    pub set: Vec<String>,
    /// Names of flags to remove, for example --cache.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32), inner(length(max = 512)))]
    #[x_kube(validation = (
        "self.all(a, a.matches('^--(cache|max-sql-memory|max-disk-temp-storage|max-offset|logtostderr)$'))",
        "extraArgs.unset takes --cache, --max-sql-memory, --max-disk-temp-storage, --max-offset and --logtostderr; other flags belong to the operator, or do not exist"
    ))]
    pub unset: Vec<String>,
}

/// Labels, annotations and a pod spec, in the form of a pod template. Named list items, such as
/// containers and volumes, are merged by name. The node's container is named `crdb`. Fields that
/// would grant more privileges are rejected.
#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(transparent)]
pub struct PodTemplate(
    /// The template as written; the operator checks it.
    pub serde_json::Map<String, serde_json::Value>,
);

impl JsonSchema for PodTemplate {
    fn schema_name() -> std::borrow::Cow<'static, str> {
        "PodTemplate".into()
    }

    // The full pod template schema would use most of a CRD's size limit.
    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({
            "type": "object",
            "x-kubernetes-preserve-unknown-fields": true,
        })
    }
}

/// The anti-affinity between nodes. With Required, two nodes never share a machine. With Preferred,
/// they do only if no other machine fits. Default: Required in profile Production, Preferred in
/// Dev.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, PartialEq, Eq)]
pub enum HostAntiAffinity {
    /// Nodes never share a machine. A pod without a free machine stays Pending.
    Required,
    /// Nodes share a machine only if no other fits.
    Preferred,
}

/// A group of nodes in one zone.
#[derive(Serialize, Deserialize, KubeSchema, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = (
    "!has(self.zone) || has(self.region)",
    "a pool with a zone needs a region"
))]
pub struct Pool {
    /// Name of the pool, part of the names of its nodes.
    #[schemars(length(min = 1, max = 20), regex(pattern = r"^[a-z]([-a-z0-9]*[a-z0-9])?$"))]
    pub name: String,
    /// Region of the pool, one of topology.regions; the locality tier `region` of its nodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 63))]
    pub region: Option<String>,
    /// The zone of the pool, one of its region's zones. It is the locality tier `zone` of the
    /// nodes, which run only on machines with this value of the label topology.kubernetes.io/zone.
    /// If omitted, they run on any machine.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 63))]
    pub zone: Option<String>,
    /// The number of nodes, including those that entries in spec.decommission remove. When it is
    /// lowered, nodes that are not ready are removed first, then the newest.
    #[schemars(range(min = 0, max = 99))]
    pub nodes: u32,
    /// Additional labels that the machines must have.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 16))]
    pub node_selector: BTreeMap<String, String>,
    /// Requests and limits that override nodeDefaults.resources.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "resources_schema")]
    pub resources: Option<ResourceRequirements>,
    /// Storage that overrides nodeDefaults.storage.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub storage: Option<Storage>,
}

impl Pool {
    /// Returns the label and value that the pool's machines must have: its zone, or else its
    /// region.
    pub fn machine_label(&self) -> Option<(&'static str, &str)> {
        let zone = self.zone.as_deref().map(|zone| (LABEL_TOPOLOGY_ZONE, zone));
        zone.or(self.region.as_deref().map(|region| (LABEL_TOPOLOGY_REGION, region)))
    }

    /// The value of `--locality`; empty when the pool names neither region nor zone.
    pub fn locality(&self) -> String {
        let tiers = [("region", &self.region), ("zone", &self.zone)];
        let tiers = tiers
            .iter()
            .filter_map(|(key, value)| value.as_ref().map(|value| format!("{key}={value}")));
        tiers.collect::<Vec<_>>().join(",")
    }
}
