//! The dialect, the regions and the status of the databases that the operator creates.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The dialect of new sessions in the database: cockroachdb or postgresql. If omitted, it is left
/// as it is.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, PartialEq, Eq)]
#[serde(rename_all = "lowercase")]
pub enum Dialect {
    /// Sessions follow CockroachDB where it differs from PostgreSQL.
    CockroachDb,
    /// Sessions follow PostgreSQL.
    PostgreSql,
}

impl Dialect {
    /// Returns the value of the session variable `dialect`.
    pub fn as_str(self) -> &'static str {
        match self {
            Dialect::CockroachDb => "cockroachdb",
            Dialect::PostgreSql => "postgresql",
        }
    }
}

/// The regions and the survival goal of a multi-region database, whose tables take a LOCALITY. If
/// omitted, they are left as they are.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct MultiRegion {
    /// The region of the tables that name no other.
    #[schemars(length(min = 1, max = 63))]
    pub primary_region: String,
    /// The other regions. One that is not listed is dropped from the database, unless it has rows.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    pub regions: Vec<String>,
    /// The schema shows the doc comment of [`SurvivalGoal`] instead of this one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub survive: Option<SurvivalGoal>,
}

/// The failure that the database survives: zone, which is the default, or region.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, PartialEq, Eq)]
#[serde(rename_all = "lowercase")]
pub enum SurvivalGoal {
    /// The loss of an availability zone.
    Zone,
    /// The loss of a region.
    Region,
}

/// The status of a database that the operator creates.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct DatabaseStatus {
    /// Name of the database.
    pub name: String,
    /// Rejected, OwnerMissing, Pending or Applied.
    pub state: DatabaseState,
    /// The reason why the state is not Applied.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub message: String,
    /// The declared owner that the state refers to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
    /// The declared dialect that the state refers to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dialect: Option<Dialect>,
    /// The declared sqlDialect that the state refers to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sql_dialect: Option<String>,
    /// The declared regions that the state refers to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub multi_region: Option<MultiRegion>,
    /// The reasons why the survival goal is not met now.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub survival_problems: Vec<String>,
}

/// Whether a database is as declared. The worst state comes first.
#[derive(
    Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord,
)]
pub enum DatabaseState {
    /// The cluster refuses the declaration.
    Rejected,
    /// The database exists, but its declared owner does not.
    OwnerMissing,
    /// The operator has not applied the declaration yet.
    #[default]
    Pending,
    /// The database exists, with its owner, dialect and regions.
    Applied,
}
