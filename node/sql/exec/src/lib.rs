//! The executor: a tree of operators that pull batches of rows, and the statements that write.
//!
//! Only scans and spilling wait for I/O. Operators charge each row to the statement's yield budget
//! so that other tasks get to run. Buffered state, such as hash tables and sorted rows, counts
//! against the statement's memory limit, and most of it spills to temporary storage (`spill`).

#![allow(missing_docs, reason = "only the SQL layer uses this crate; its API is `crdb-sql`")]

mod aggregate;
mod apply;
mod apply_join;
mod batch;
mod blocking;
mod build;
mod context;
mod coroutine;
mod count;
mod cursor;
mod expand;
mod first_matches;
mod group;
mod hash_aggregate;
mod hash_filter;
mod join;
mod join_keys;
mod key_lock;
mod limit_fallback;
mod merge;
mod nested;
mod op;
mod peek;
mod pending_keys;
mod probe;
mod query;
mod recursive;
mod scan;
mod sequence;
mod setop;
mod shared;
mod sort;
mod spill;
mod spilled_join;
mod srf;
mod staged_writes;
mod streamed_lookup;
mod streaming;
mod txn;
mod virtual_table;
mod waiting;
mod window;
mod write;

pub use self::context::foreign_spill_error;
pub use context::ExecCtx;
pub use coroutine::{BorrowedTxn, Coroutine, NestedPlan, NestedRequest, Pause, RowBatch, Step};
pub use cursor::{Cursor, QueryContext, recheck_rights};
pub use pending_keys::DeferredChecks;
pub use txn::{StatementTxn, commit};
pub use write::{
    Problem, ProblemKind, Verifier, WriteOutcome, backfill_indexes, check_deferred,
    commit_statement, fill_rows, run_write, validate_rows,
};
