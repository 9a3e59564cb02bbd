//! INSERT, UPSERT, UPDATE, DELETE and MERGE, which turn rows into a transaction's buffered writes.
//!
//! A new key is checked by a locking read that also locks an absent key, so a duplicate fails the
//! statement at once. The write itself always requires the key to be absent, which lets three cases
//! skip the read:
//! - an autocommit statement, whose commit reports the duplicate;
//! - a large insert in a transaction that already has intents, which is flushed at once;
//! - a key with a freshly generated unique value.
//!
//! The first two do not apply to implicitly partitioned tables; see `unique`.
//!
//! Each batch of changed rows also updates the secondary indexes (`entries`), and queues the checks
//! and actions of foreign keys (`foreign_key`, `cascade`).
//!
//! Each row's key is encoded once and passed along with the row. If a statement's query cannot see
//! the statement's own writes, rows are written as they are read. Otherwise all rows are first
//! buffered in the statement's memory. With several writes in one statement, see `staged`.

mod backfill;
mod cascade;
mod change;
mod computed;
mod conflict;
mod entries;
mod foreign_key;
mod insert;
mod merge;
mod ordered_rows;
mod policy;
mod problem;
mod regions;
mod routed_change;
mod routed_insert;
mod routing;
mod rows;
mod staged;
mod statement;
mod unique;
mod verify;
mod writer;

pub use backfill::{backfill_indexes, fill_rows, validate_rows};
pub use foreign_key::check_deferred;
pub use problem::{Problem, ProblemKind};
pub use rows::{WriteOutcome, commit_statement};
pub use statement::run_write;
pub use verify::Verifier;
