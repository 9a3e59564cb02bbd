//! Integration tests of the SQL layer: sessions on several gateways over one in-memory store.
//!
//! All tests share one process, so none may set environment variables or other global state.

#![expect(clippy::unwrap_used, reason = "a failed step fails the test")]

mod access;
mod alter_pairs;
mod alter_race;
mod audit;
mod backup;
mod backup_schedules;
mod backup_statements;
mod bank;
mod batches;
mod catalog_cost;
mod ddl_race;
mod deadlocks;
mod distinct_rows;
mod dumps;
mod generated_columns;
mod harness;
mod hostile;
mod index_equivalence;
mod inspect;
mod interrupted_changes;
mod job_rights;
mod jobs;
mod late_writes;
mod limits;
mod locking_policies;
mod lookups;
mod mutable_expressions;
mod online_changes;
mod optimizer;
mod order;
mod overlapping_keys;
mod partitions;
mod prepared;
mod privilege_table;
mod pushdown;
mod ranges;
mod recovered_catalog;
mod reference;
mod rekey_race;
mod restore;
mod restored_access;
mod results;
mod retention;
mod revocation;
mod schema_transactions;
mod scripts;
mod sequence_restarts;
mod session_effects;
mod sorting;
mod spilling;
mod stale_targets;
mod statement_stats;
mod stored_expressions;
mod stored_literals;
mod stored_names;
mod temporary_tables;
mod transactions;
mod variable_scope;
mod views_and_enums;
mod yielding;
mod zones;
