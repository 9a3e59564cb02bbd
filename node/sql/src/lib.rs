//! The SQL layer: catalog, analyzer, planner, executor, and the session that ties them together.
//!
//! Parsing is in `crdb-sqlfront` and the wire protocol in `crdb-pgwire`. This crate owns no socket,
//! file, clock or timer, and reaches the ranges only through `crdb_kv`.
//!
//! ```text
//! Parsed -> analyze (names, types, operators) -> plan (spans, joins, order) -> exec -> rows
//!               ^ catalog snapshot, pinned          reads and writes: crdb_kv::Txn <-/
//! ```
//!
//! The path of `UPDATE t SET v = v + 1 WHERE k = $1` outside an explicit transaction:
//! 1. [`Session::prepare`] passes the syntax tree to `analyze`, which resolves `t` in a catalog
//!    snapshot, types `$1` and `v + 1`, and turns `k = $1` into a key lookup. The result is a
//!    [`Prepared`], which stays valid until the catalog changes.
//! 2. [`Session::execute_streaming`] receives the value of `$1`, begins a transaction and pins the
//!    catalog.
//! 3. `exec` builds the key, reads and locks the row, and has `expr` compute the new value.
//! 4. The `RowWriter` encodes the row, and the transaction buffers that write.
//! 5. The session commits. After a conflict it retries the statement, unless the client has already
//!    received rows.
//!
//! A module uses only its own layer and those below, which a tidy rule checks. From the top:
//!
//! | layer | contents |
//! |---|---|
//! | `session` | transactions, retries, statements that need no plan |
//! | `tables` | `pg_catalog`, `information_schema`, `crdb_internal`, SHOW |
//! | `backup` | BACKUP and RESTORE, protected timestamps, external connections, schedules |
//! | `schema` | schema changes and their background work |
//! | `exec` | operators that pull rows, and writes |
//! | `analyze` | from a syntax tree to a plan |
//! | `context`, `ranges`, `yield_budget` | services for a running statement |
//! | `advisory`, `audit`, `sequences`, `jobs` | advisory locks, events, counters, job records |
//! | `named`, `cancel` | a session's prepared statements and its list of cursors, cancellation on any node |
//! | `node` | state that the sessions of a node share |
//! | `activity`, `statement_stats` | the registry of sessions, cancellation, statistics by fingerprint |
//! | `plan`, `temp` | plans as data, temporary storage |
//! | `program` | the filters, projections and aggregates that scans push down to the replicas |
//! | `expr`, `func` | expressions, operators and functions |
//! | `catalog`, `encoding` | descriptors, roles and privileges, and rows as keys and values |
//! | `kv`, `memory`, `audit_log` | KV batches and errors, memory accounting, the queue of audit records |
//! | `limits`, `timer`, `planted` | limits and sleeping; values and errors are in `crdb-value` |
//!
//! Invariants:
//! 1. A statement uses one catalog version from its first lookup to its last batch. Its transaction
//!    neither reads nor commits after the expiration of the liveness record under which that
//!    version was adopted.
//! 2. Every statement runs in a KV transaction, which is serializable unless READ COMMITTED was
//!    requested. Only the session begins, commits and rolls back.
//! 3. A commit with an unknown outcome is reported as ambiguous (40003) and never sent again.
//! 4. An unsupported feature fails with 0A000, and the error names the feature.
//! 5. Every loop over rows yields to other tasks after a time slice (`yield_budget`).
//! 6. Every statement lists the privileges that it needs, and each execution checks them against
//!    the current catalog (`catalog::rights`).

mod activity;
mod advisory;
mod analyze;
mod audit;
mod audit_log;
mod backup;
mod cancel;
pub mod catalog;
mod cluster_settings;
mod context;
mod edit_key;
mod encoding;
mod exec;
mod export_cursor;
mod expr;
mod func;
mod jobs;
mod kv;
mod limits;
mod memory;
mod named;
mod node;
mod plan;
mod planted;
mod program;
mod ranges;
mod runtime;
mod schema;
mod schema_txn;
mod sequences;
mod session;
mod statement_stats;
mod tables;
mod temp;
mod timer;
mod upgrade;
mod yield_budget;

pub use activity::{CancelFlag, CancelTarget, SqlPeers, WriteFlag};
pub use audit::Actor;
pub use audit_log::{AuditBatch, AuditLog, AuditStream};
pub use backup::{
    BackupHealth, BackupMode, BackupScope, BackupSpec, BackupStatus, Backups, KeepProtected,
    Protections, RestoreOptions, RestoreSpec, RestoreTargets, ScheduleTask, backup_error,
    backup_info,
};
pub use cancel::PID_SESSION_BITS;
pub use crdb_backup::Destinations;
pub use crdb_sqlfront::ast::SystemPrivilege;
pub use crdb_value::{
    ArrayValue, Category, Datum, Decimal, ErrorFields, FormatSettings, Interval, Json,
    RelationNames, Result, Row, SqlError, SqlState, SqlType, TypeSpec,
};
pub use jobs::{JobCommand, JobInfo, JobRegistry};
pub use limits::Limits;
pub use memory::HeldMemory;
pub use named::CursorDesc;
pub use node::SqlNode;
pub use plan::{Column, Prepared};
pub use planted::PlantedSqlBug;
pub use ranges::RangeInfo;
pub use ranges::inventory::{Inventory, InventoryObject, ObjectKind};
pub use runtime::{NodeRuntime, SqlNodeConfig};
pub use schema::{ConformanceReport, Login, SchemaChanger, ZoneAuthor, ZoneReport};
pub use session::{
    CopyGuard, CopyIn, CopyLines, CopyOut, Effect, ExecResult, Execution, Notice, PortalRows,
    RemainingRows, ResultRights, Session, SessionArgs, Severity, TransactionStatus,
};
pub use statement_stats::Latencies;
pub use temp::{MemoryTempStorage, TempBlock, TempStorage, TempUsage};
pub use timer::Timer;
pub use upgrade::{Finalization, Migration, Upgrader};
