//! The SQL layer's sessions and virtual tables, and the API of the crates below it.
//!
//! The wire protocol is in `crdb-pgwire`. The layer owns no socket, file, clock or timer, and
//! reaches the ranges only through `crdb_kv`.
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
//! 4. `write_rows` encodes the row, and the transaction buffers that write.
//! 5. The session commits. After a conflict it retries the statement, unless the client has already
//!    received rows.
//!
//! | module | contents |
//! |---|---|
//! | `session` | transactions, retries, statements that need no plan |
//! | `tables` | `pg_catalog`, `information_schema`, `crdb_internal`, SHOW |
//! | `node` | the services of a node |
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

mod node;
mod session;
mod tables;

pub use crdb_backup::Destinations;
pub use crdb_sql_backup::{
    BackupHealth, BackupMode, BackupScope, BackupSpec, BackupStatus, Backups, KeepProtected,
    Protections, RestoreOptions, RestoreSpec, RestoreTargets, ScheduleTask, backup_error,
    backup_info,
};
pub use crdb_sql_catalog as catalog;
pub use crdb_sql_catalog::limits::Limits;
pub use crdb_sql_plan::named::CursorDesc;
pub use crdb_sql_plan::physical::{Column, Prepared};
pub use crdb_sql_runtime::activity::{CancelFlag, CancelTarget, SqlPeers, WriteFlag};
pub use crdb_sql_runtime::audit::Actor;
pub use crdb_sql_runtime::audit_log::{AuditBatch, AuditLog, AuditStream};
pub use crdb_sql_runtime::cancel::PID_SESSION_BITS;
pub use crdb_sql_runtime::catalog_cache::{Catalog, Snapshot};
pub use crdb_sql_runtime::jobs::{JobCommand, JobInfo, JobRegistry};
pub use crdb_sql_runtime::memory::HeldMemory;
pub use crdb_sql_runtime::node::{NodeRuntime, SqlNodeConfig};
pub use crdb_sql_runtime::planted::PlantedSqlBug;
pub use crdb_sql_runtime::ranges::RangeInfo;
pub use crdb_sql_runtime::ranges::inventory::{Inventory, InventoryObject, ObjectKind};
pub use crdb_sql_runtime::statement_stats::Latencies;
pub use crdb_sql_runtime::temp::{MemoryTempStorage, TempBlock, TempStorage, TempUsage};
pub use crdb_sql_runtime::timer::Timer;
pub use crdb_sql_schema::upgrade::{Finalization, Migration, Upgrader};
pub use crdb_sql_schema::{ConformanceReport, Login, SchemaChanger, ZoneAuthor, ZoneReport};
pub use crdb_sqlfront::ast::SystemPrivilege;
pub use crdb_value::{
    ArrayValue, Category, Datum, Decimal, ErrorFields, FormatSettings, Interval, Json, Record,
    RelationNames, Result, Row, Semantics, SqlError, SqlState, SqlType, TypeSpec,
};
pub use node::SqlNode;
pub use session::{
    CopyGuard, CopyIn, CopyLines, CopyOut, Effect, ExecResult, Execution, Notice, PortalRows,
    RemainingRows, ResultRights, Session, SessionArgs, Severity, TransactionStatus,
};
