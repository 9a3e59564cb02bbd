//! The spec and status of replica placement.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::database::{Dialect, MultiRegion};

/// The limit on entries in `status.zoneConfigs`.
pub const ZONE_ROWS_MAX: usize = 256;

/// The zone configurations that the operator manages.
#[derive(Serialize, Deserialize, KubeSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = (
    "!has(self.zoneReplicas) || !has(self.default) || !has(self.default.constraints)",
    "zoneReplicas stands for default.constraints: set only one of them"
))]
pub struct Replication {
    /// The configuration of RANGE default, which all user data inherits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub default: Option<ZoneSettings>,
    /// Replicas of each range by zone, such as {us-east-1a: 2, us-east-1b: 2, us-east-1c: 1}. Their
    /// sum is the number of replicas, unless default.numReplicas asks for more.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 32))]
    pub zone_replicas: BTreeMap<String, u8>,
    /// Zone configurations of individual objects. Removing an entry makes the object inherit again.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 128))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["target".into()]))]
    pub zone_configs: Vec<ZoneConfig>,
}

/// The zone configuration of one object.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct ZoneConfig {
    /// The object, as in SQL: RANGE meta, DATABASE shop, TABLE shop.users, INDEX
    /// shop.users@users_pkey, or PARTITION eu OF TABLE shop.users.
    #[schemars(length(min = 1, max = 512))]
    pub target: String,
    /// The fields that the object overrides.
    #[serde(flatten)]
    pub settings: ZoneSettings,
}

/// Fields of a zone configuration. An absent field is inherited.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct ZoneSettings {
    /// Replicas of each range.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub num_replicas: Option<i32>,
    /// The number of voting replicas. By default all replicas vote.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub num_voters: Option<i32>,
    /// Placement constraints: one entry for all replicas, or several entries that each have a
    /// replica count.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub constraints: Option<Vec<ConstraintSet>>,
    /// Placement constraints for the voting replicas.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub voter_constraints: Option<Vec<ConstraintSet>>,
    /// Preferred leaseholder locations, best first. Each is a list of constraints.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lease_preferences: Option<Vec<Vec<String>>>,
    /// The retention of overwritten versions, in seconds.
    #[serde(default, rename = "gcTTLSeconds", skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub gc_ttl_seconds: Option<i32>,
    /// The minimum size of a range. Set it together with rangeMaxBytes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub range_min_bytes: Option<i64>,
    /// Size at which a range is split.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub range_max_bytes: Option<i64>,
    /// Replaces a configuration that was set through SQL. Otherwise such a configuration is left
    /// unchanged.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub take_over: bool,
}

/// Constraints that a replica's node must all satisfy.
#[derive(
    Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord,
)]
pub struct ConstraintSet {
    /// Tiers that the node must have (+region=eu) or must not have (-zone=eu-1a).
    pub all: Vec<String>,
    /// The number of replicas that these constraints apply to. Defaults to all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub replicas: Option<u32>,
}

/// A database, and the regions of its data.
#[derive(Serialize, Deserialize, KubeSchema, Clone, Debug, Default, PartialEq, Eq)]
#[x_kube(validation = (
    "(has(self.create) && self.create) || (!has(self.owner) && !has(self.dialect))",
    "owner and dialect of a database need create: true"
))]
#[x_kube(validation = (
    "!has(self.sqlDialect) || (has(self.create) && self.create && !has(self.dialect))",
    "sqlDialect needs create: true, and replaces dialect"
))]
#[x_kube(validation = (
    "!has(self.multiRegion) || (has(self.create) && self.create && !has(self.regions) && !has(self.partitions))",
    "multiRegion needs create: true, and replaces regions and partitions"
))]
#[serde(rename_all = "camelCase")]
pub struct Database {
    /// Exact name of the database. The operator never drops it.
    #[schemars(length(min = 1, max = 128))]
    pub name: String,
    /// Creates the database unless it exists. Otherwise the operator waits until it does.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub create: bool,
    /// Exact name of the user or role that owns the database, once that exists. If omitted, the
    /// owner is left as it is, which is root for a new database.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 63))]
    pub owner: Option<String>,
    /// The schema shows the doc comment of [`Dialect`] instead of this one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dialect: Option<Dialect>,
    /// The dialect of new sessions in the database, by its name in SQL, such as postgresql15. It
    /// replaces dialect, which has only two of the names. If omitted, it is left as it is.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 63))]
    pub sql_dialect: Option<String>,
    /// The regions and the survival goal of a multi-region database, whose tables take a LOCALITY.
    /// If omitted, they are left as they are.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub multi_region: Option<MultiRegion>,
    /// The only regions that may hold its data. Leases prefer the first one.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    pub regions: Vec<String>,
    /// Partitions that have regions of their own.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 128))]
    pub partitions: Vec<Partition>,
}

/// The regions of a partition.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
pub struct Partition {
    /// Exact name of the table.
    #[schemars(length(min = 1, max = 128))]
    pub table: String,
    /// Exact name of the partition.
    #[schemars(length(min = 1, max = 128))]
    pub name: String,
    /// The only regions that may hold its rows. Leases prefer the first one.
    #[schemars(length(min = 1, max = 16))]
    pub regions: Vec<String>,
}

/// The status of a zone configuration that is declared in the spec or was set through SQL.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct ZoneStatus {
    /// The object, as in SQL.
    pub target: String,
    /// Whether the database has the declared configuration.
    pub state: ZoneState,
    /// The reason why the declared configuration is not applied.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub message: String,
    /// The fields that the object has in the database, by their names in the spec.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub live: BTreeMap<String, String>,
    /// The time of the last change to this configuration or one that it inherits from.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub applied_time: Option<Time>,
    /// The number of ranges that still have to split or move replicas. Absent until it is measured.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ranges_to_go: Option<u64>,
    /// The size of those ranges' keys and values. Absent unless data still has to move.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bytes_to_go: Option<u64>,
    /// The size of the keys and values in all ranges of the zone. Present with `bytesToGo`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bytes: Option<u64>,
    /// Ranges that lack replicas.
    #[serde(default)]
    pub under_replicated: u64,
    /// The constraints that ranges violate now.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub violations: Vec<String>,
    /// The reason why the cluster's nodes cannot satisfy the configuration.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub unsatisfiable: String,
}

/// Whether the database has a declared zone configuration.
#[derive(
    Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord,
)]
pub enum ZoneState {
    /// The declaration is invalid, so the previous configuration remains.
    Rejected,
    /// The configuration was first set through SQL, so the operator does not change it.
    UserManaged,
    /// The operator has not applied the configuration yet.
    #[default]
    Pending,
    /// The object does not exist yet.
    TargetMissing,
    /// The configuration is applied.
    Applied,
    /// The spec does not name this object.
    Undeclared,
}

impl ZoneState {
    /// Returns the value as it appears in the API.
    pub fn as_str(self) -> &'static str {
        match self {
            ZoneState::Rejected => "Rejected",
            ZoneState::UserManaged => "UserManaged",
            ZoneState::Pending => "Pending",
            ZoneState::TargetMissing => "TargetMissing",
            ZoneState::Applied => "Applied",
            ZoneState::Undeclared => "Undeclared",
        }
    }
}
