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
//! ADD PRIMARY KEY, PARTITION BY  a job: see `rewrite`; before `Version::INDEXES`, see `rekey`
//! ```
//!
//! Rows on the garbage list keep their zone configuration; see `retention`.
//!
//! The invariants are those of `catalog`.

mod access;
mod alter;
mod auto_zones;
mod backfill;
mod change;
mod conformance;
mod create;
mod ddl;
mod elements;
mod gc;
mod job_runner;
mod migration;
mod rekey;
mod retention;
mod rewrite;
mod sequences;
mod statistics;
mod table_edits;
mod topology;
mod wait;
mod zone_history;
mod zones;

pub use access::Login;
pub(crate) use access::{AccessNotice, RoleChange, resolve_role};
pub(crate) use alter::{ElementName, SchemaStatement};
pub use conformance::ConformanceReport;
pub(crate) use ddl::truncated_tables;
pub use zone_history::ZoneAuthor;
pub use zones::ZoneReport;
