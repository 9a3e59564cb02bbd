//! The services that running statements and jobs use. A tidy rule checks their layers. From the
//! top:
//!
//! | modules | contents |
//! |---|---|
//! | `context`, `ranges`, `export_cursor`, `yield_budget` | services for a running statement |
//! | `schema_txn` | a transaction's schema changes and table locks |
//! | `advisory`, `audit`, `cancel`, `sequences` | advisory locks, events, cancellation, counters |
//! | `node` | the handles that all work on a node shares |
//! | `jobs` | the records of jobs, and the loop that runs them |
//! | `activity`, `statement_stats`, `stale_tables`, `usage` | sessions, statistics and counters |
//! | `catalog_cache`, `temp` | catalog versions and their pins, temporary storage |
//! | `kv`, `memory`, `audit_log`, `timer` | KV batches and errors, memory accounting, sleeping |

#![allow(missing_docs, reason = "only the SQL layer uses this crate; its API is `crdb-sql`")]

pub mod activity;
pub mod advisory;
pub mod audit;
pub mod audit_log;
pub mod cancel;
pub mod catalog_cache;
pub(crate) mod cluster_settings;
pub mod context;
pub(crate) mod edit_key;
pub mod export_cursor;
pub mod jobs;
pub mod kv;
pub mod memory;
pub mod node;
pub mod planted;
pub mod ranges;
pub mod schema_txn;
pub mod sequences;
pub mod stale_tables;
pub mod statement_stats;
pub mod temp;
pub mod timer;
pub mod usage;
pub mod yield_budget;
