//! Catalog changes: DDL, zone configurations, and the maintenance that finishes the changes of a
//! dead gateway. Sessions decide what to change; this module makes it safe across nodes.
//!
//! A schema change is a sequence of catalog versions. The next version of a descriptor is published
//! only when no transaction on a live node uses the table at an older version (`wait`):
//!
//! ```text
//! CREATE    v+1 public                              (visible everywhere when it returns)
//! DROP      v+1 dropping, wait; v+2 removed, rows on the garbage list
//! TRUNCATE  v+1 offline, wait;  v+2 new index, public, old rows on the garbage list
//! indexes, constraints           a job: see `elements`
//! ALTER TABLE                    a job, unless it only edits the catalog: see `alteration`
//! ADD PRIMARY KEY, PARTITION BY  a job: see `rewrite`; before `Version::INDEXES`, see `rekey`
//! ```
//!
//! Inside a transaction the same edits go into a draft instead; see `crdb_sql_runtime::schema_txn`.
//!
//! Rows on the garbage list keep their zone configuration; see `retention`.
//!
//! The invariants are those of `catalog`.

#![allow(missing_docs, reason = "only the SQL layer uses this crate; its API is `crdb-sql`")]

mod access;
mod alter;
mod alteration;
mod auto_zones;
mod backfill;
mod change;
mod changer;
mod comment;
mod commit;
mod conformance;
mod create;
mod ddl;
mod deadlock;
mod dependent_views;
mod edit;
mod elements;
mod enum_uses;
mod enums;
mod extension;
mod gc;
mod job_runner;
mod large_change;
mod locks;
mod materialized_views;
mod migration;
mod partition_guards;
mod partitioned_tables;
mod policies;
mod publish;
mod recovery;
mod regions;
mod rekey;
mod rename;
mod retention;
mod rewrite;
mod schemas;
mod sequences;
mod set_schema;
mod staging;
mod statistics;
mod table_edits;
mod temporary;
mod topology;
mod truncate;
mod type_definitions;
pub mod upgrade;
mod views;
mod wait;
mod zone_history;
mod zones;

pub use access::{AccessNotice, Login, RoleChange, VariableChange, resolve_grantee, resolve_role};
pub use alter::{ElementName, SchemaStatement};
pub use change::Change;
pub use changer::{SchemaChanger, TxnChanger};
pub use conformance::ConformanceReport;
pub use deadlock::DeadlockCheck;
pub use enum_uses::dependent_columns;
pub use gc::DeletionRunner;
pub use job_runner::SchemaChangeRunner;
pub use materialized_views::find_materialized_view;
pub use partition_guards::check_partitioned_action;
pub use partitioned_tables::PartitionedChange;
pub use regions::{DatabaseSurvival, check_placed};
pub use rename::{Renamed, rename_in_defaults, rename_table};
pub use retention::is_placed;
pub use statistics::Analysis;
pub use topology::Topology;
pub use truncate::truncated_tables;
pub use wait::CatalogWait;
pub use zone_history::ZoneAuthor;
pub use zones::ZoneReport;
