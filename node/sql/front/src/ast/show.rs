//! SHOW statements.

use std::fmt::{self, Display, Formatter};

use super::list::list;
use super::{Ident, ObjectName, Pos, ShowBackup, ShowGrants, TableOrIndex, ZoneTarget};

/// A SHOW statement whose arguments are expressions of type `E`.
#[derive(Clone, Debug)]
pub enum ShowStatement<E> {
    /// `SHOW DATABASES`.
    Databases,
    /// `SHOW SCHEMAS [FROM db]`.
    Schemas {
        /// The database, or the current one.
        database: Option<Ident>,
    },
    /// `SHOW TABLES [FROM db[.schema]]`.
    Tables {
        /// The database or schema, or the current one.
        from: Option<ObjectName>,
    },
    /// `SHOW COLUMNS FROM t`.
    Columns {
        /// The table.
        table: ObjectName,
    },
    /// `SHOW INDEXES FROM t`, also spelled INDEX or KEYS.
    Indexes {
        /// The table.
        table: ObjectName,
    },
    /// `SHOW CONSTRAINTS FROM t`.
    Constraints {
        /// The table.
        table: ObjectName,
    },
    /// `SHOW CREATE [TABLE] t`.
    CreateTable {
        /// The table.
        table: ObjectName,
    },
    /// `SHOW CREATE DATABASE d`.
    CreateDatabase {
        /// The database.
        database: Ident,
    },
    /// `SHOW ALL`: every session variable.
    All,
    /// `SHOW name`: one session variable, lower case.
    Variable {
        /// The variable.
        name: String,
        /// The position of the name.
        pos: Pos,
    },
    /// `SHOW CLUSTER SETTING name`.
    ClusterSetting {
        /// The setting.
        name: String,
        /// The position of the name.
        pos: Pos,
    },
    /// `SHOW [ALL | PUBLIC] CLUSTER SETTINGS`.
    ClusterSettings {
        /// Whether `ALL` was written, which includes the non-public settings.
        all: bool,
    },
    /// `SHOW RANGES ...` and `SHOW CLUSTER RANGES ...`.
    Ranges {
        /// The object whose ranges are listed.
        of: RangesTarget,
        /// The words after WITH: `DETAILS`, `TABLES`, `KEYS`, ...
        options: Vec<String>,
        /// The position of the statement.
        pos: Pos,
    },
    /// `SHOW RANGE FROM TABLE | INDEX t[@i] FOR ROW (...)`.
    RangeForRow {
        /// The table or index.
        of: TableOrIndex,
        /// The row's key.
        values: Vec<E>,
        /// The position of the row.
        pos: Pos,
    },
    /// `SHOW PARTITIONS FROM DATABASE d`.
    DatabasePartitions(Ident),
    /// `SHOW PARTITIONS FROM TABLE t | INDEX t@i`.
    Partitions(TableOrIndex),
    /// `SHOW REGIONS FROM CLUSTER`.
    Regions,
    /// `SHOW JOBS`, or `SHOW JOB id` with a number.
    Jobs(Option<i64>),
    /// A SHOW of backups, external connections or schedules.
    Backup(Box<ShowBackup>),
    /// `SHOW SEQUENCES`.
    Sequences,
    /// `SHOW STATISTICS FOR TABLE t`.
    Statistics(ObjectName),
    /// A SHOW of the regions of databases.
    DatabaseRegions(super::ShowRegions),
    /// `SHOW LOCALITY`.
    Locality,
    /// `SHOW USERS` and `SHOW ROLES`.
    Users,
    /// `SHOW [SYSTEM] GRANTS`.
    Grants(ShowGrants),
    /// `SHOW [ALL] [CLUSTER | LOCAL] SESSIONS | QUERIES | TRANSACTIONS`.
    Activity {
        /// The kind of activity to list.
        kind: Activity,
        /// Whether `LOCAL` was written, which lists only this node.
        local: bool,
        /// Whether `ALL` was written, which includes the database's internal activity.
        all: bool,
    },
    /// `SHOW ZONE CONFIGURATION FROM ...`.
    Zone {
        /// The object whose configuration is shown.
        target: ZoneTarget,
    },
    /// `SHOW [ALL] ZONE CONFIGURATIONS`.
    Zones,
    /// `SHOW TYPES`.
    Types,
}

/// The object whose ranges SHOW RANGES lists.
#[derive(Clone, Debug)]
pub enum RangesTarget {
    /// The whole cluster.
    Cluster,
    /// The current database.
    CurrentCatalog,
    /// A named database.
    Database(Ident),
    /// A table or an index.
    Table(TableOrIndex),
}

/// A kind of cluster activity that SHOW lists.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "each variant is the list of its name")]
pub enum Activity {
    Sessions,
    Queries,
    Transactions,
}

impl<E: Display> Display for ShowStatement<E> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str("SHOW ")?;
        match self {
            Self::Databases => f.write_str("DATABASES"),
            Self::Schemas { database: None } => f.write_str("SCHEMAS"),
            Self::Schemas { database: Some(name) } => write!(f, "SCHEMAS FROM {name}"),
            Self::Tables { from: None } => f.write_str("TABLES"),
            Self::Tables { from: Some(name) } => write!(f, "TABLES FROM {name}"),
            Self::Columns { table } => write!(f, "COLUMNS FROM {table}"),
            Self::Indexes { table } => write!(f, "INDEXES FROM {table}"),
            Self::Constraints { table } => write!(f, "CONSTRAINTS FROM {table}"),
            Self::CreateTable { table } => write!(f, "CREATE TABLE {table}"),
            Self::CreateDatabase { database } => write!(f, "CREATE DATABASE {database}"),
            Self::All => f.write_str("ALL"),
            Self::Variable { name, .. } => f.write_str(name),
            Self::ClusterSetting { name, .. } => write!(f, "CLUSTER SETTING {name}"),
            Self::ClusterSettings { all: true } => f.write_str("ALL CLUSTER SETTINGS"),
            Self::ClusterSettings { all: false } => f.write_str("CLUSTER SETTINGS"),
            Self::Ranges { of, options, .. } => {
                match of {
                    RangesTarget::Cluster => f.write_str("CLUSTER RANGES")?,
                    RangesTarget::CurrentCatalog => f.write_str("RANGES")?,
                    RangesTarget::Database(name) => write!(f, "RANGES FROM DATABASE {name}")?,
                    RangesTarget::Table(of) => write!(f, "RANGES FROM {of}")?,
                }
                if options.is_empty() { Ok(()) } else { write!(f, " WITH {}", options.join(", ")) }
            }
            Self::RangeForRow { of, values, .. } => {
                write!(f, "RANGE FROM {of} FOR ROW (")?;
                list(f, values)?;
                f.write_str(")")
            }
            Self::DatabasePartitions(name) => write!(f, "PARTITIONS FROM DATABASE {name}"),
            Self::Partitions(of) => write!(f, "PARTITIONS FROM {of}"),
            Self::Regions => f.write_str("REGIONS FROM CLUSTER"),
            Self::DatabaseRegions(show) => show.fmt(f),
            Self::Jobs(None) => f.write_str("JOBS"),
            Self::Jobs(Some(id)) => write!(f, "JOB {id}"),
            Self::Backup(show) => show.fmt(f),
            Self::Sequences => f.write_str("SEQUENCES"),
            Self::Statistics(table) => write!(f, "STATISTICS FOR TABLE {table}"),
            Self::Locality => f.write_str("LOCALITY"),
            Self::Grants(grants) => grants.fmt(f),
            Self::Users => f.write_str("USERS"),
            Self::Activity { kind, local, all } => {
                f.write_str(if *all { "ALL " } else { "" })?;
                f.write_str(if *local { "LOCAL " } else { "CLUSTER " })?;
                f.write_str(match kind {
                    Activity::Sessions => "SESSIONS",
                    Activity::Queries => "QUERIES",
                    Activity::Transactions => "TRANSACTIONS",
                })
            }
            Self::Zone { target } => write!(f, "ZONE CONFIGURATION FROM {target}"),
            Self::Zones => f.write_str("ALL ZONE CONFIGURATIONS"),
            Self::Types => f.write_str("TYPES"),
        }
    }
}
