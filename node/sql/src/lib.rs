//! SQL: from a syntax tree to rows and batches of keys.
//!
//! What it is: the catalog, the analyzer, the planner and the executor of SQL, and the
//! session that ties them together. What it is not: it parses no text (`crdb-sqlfront`), speaks no
//! wire protocol (`crdb-pgwire`), owns no socket, clock or timer, and knows ranges only through the
//! transactions of `crdb_kv`.
//!
//! ```text
//! Parsed -> analyze (names, types, operators) -> plan (spans, joins, order) -> exec -> rows
//!               ^ catalog snapshot, pinned          reads and writes: crdb_kv::Txn <-/
//! ```
//!
//! The way of `UPDATE t SET v = v + 1 WHERE k = $1`, outside of any transaction:
//! 1. [`Session::prepare`] hands the syntax tree to `analyze`, which looks up `t` in a catalog
//!    snapshot, types `$1` and `v + 1`, and turns `k = $1` into a look-up by key. The result is a
//!    [`Prepared`], which serves until the catalog changes.
//! 2. [`Session::answer`] gets the value of `$1`, begins a transaction and pins the catalog.
//! 3. `exec` builds the key, reads and locks the row, and has `expr` compute the new value.
//! 4. The `RowWriter` encodes the row, and the transaction buffers that write.
//! 5. The session commits. If the transaction lost a race and the client has seen no row yet, the
//!    session runs the statement again.
//!
//! A module uses only its own floor and the floors below, which a tidy rule checks. From the top:
//!
//! | floor | holds |
//! |---|---|
//! | `session` | transactions, retries, statements that need no plan |
//! | `tables` | `pg_catalog`, `information_schema`, `crdb_internal`, SHOW |
//! | `schema` | schema changes, and the work that follows them |
//! | `exec` | operators that pull rows, and writes |
//! | `analyze` | from a syntax tree to a plan |
//! | `context`, `pace`, `ranges` | what a running statement may ask for |
//! | `node` | what the sessions of a node share |
//! | `activity` | the registry of sessions, cancellation |
//! | `plan` | plans as data |
//! | `expr`, `func` | expressions, operators and functions |
//! | `catalog`, `encoding` | descriptors, and rows as keys and values |
//! | `kv`, `memory` | the key-value layer as SQL sees it, memory budgets |
//! | `limits`, `timer` | bounds and waiting; values and errors are in `crdb-value` |
//!
//! Invariants:
//! 1. A statement uses one catalog version from its first look-up to its last batch, and its
//!    transaction neither reads nor commits after the deadline of the liveness record under which
//!    that version was adopted.
//! 2. A statement belongs to a transaction of the key-value layer, which is serializable unless it
//!    was asked to be READ COMMITTED; the session alone begins, commits and rolls back.
//! 3. A commit whose fate is unknown is reported as such (40003) and never sent again.
//! 4. What is not served answers 0A000 and names the feature.
//! 5. Whatever goes over rows gives way to all others after a slice of time (`pace`).

mod activity;
mod analyze;
pub mod catalog;
mod context;
mod encoding;
mod exec;
mod expr;
mod func;
mod kv;
mod limits;
mod memory;
mod node;
mod pace;
mod plan;
mod ranges;
mod schema;
mod session;
mod tables;
mod timer;

pub use activity::{CancelFlag, SqlPeers, Target, WriteFlag};
pub use crdb_value::{
    ArrayValue, Category, Datum, Decimal, ErrorFields, FormatSettings, Interval, Json,
    RelationNames, Result, Row, SqlError, SqlState, SqlType, TypeSpec,
};
pub use limits::Limits;
pub use memory::HeldMemory;
pub use node::{SqlNode, SqlNodeConfig};
pub use plan::{Column, Prepared};
pub use ranges::RangeInfo;
pub use schema::{ConformanceReport, ZoneAuthor, ZoneReport};
pub use session::{
    Answer, CopyIn, CopyLines, CopyListed, CopyOut, Effect, ExecResult, Notice, Rest, Session,
    SessionArgs, Severity, TransactionStatus,
};
pub use timer::Timer;
