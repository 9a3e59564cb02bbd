//! Integration tests of the SQL layer: sessions on several gateways over one in-memory store.
//!
//! All tests share one process, so none may set environment variables or other global state.

#![expect(clippy::unwrap_used, reason = "a failed step fails the test")]

mod access;
mod bank;
mod batches;
mod catalog_cost;
mod ddl_race;
mod harness;
mod hostile;
mod index_equivalence;
mod jobs;
mod limits;
mod lookups;
mod online_changes;
mod order;
mod partitions;
mod prepared;
mod privilege_table;
mod ranges;
mod rekey_race;
mod results;
mod retention;
mod scripts;
mod session_effects;
mod sorting;
mod transactions;
mod yielding;
mod zones;
