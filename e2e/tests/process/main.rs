//! Tests of real `crdb` processes on one host, with real clients and real kills.
//!
//! Each test starts its own cluster on free ports in a temporary directory and leaves nothing
//! behind. Several tests share the cores, so none may rely on the machine being idle.
//! `CRDB_SOAK_ROUNDS` sets the number of kill rounds.

// `cargo xtask test` runs this module first, with a core for each test.
mod anomalies;
mod availability;
mod background;
mod backup;
mod backup_job;
mod bad_input;
mod balancer;
mod busy;
mod cli;
mod cluster;
mod consistency;
mod debug_zip;
mod disk_full;
mod durability;
mod file_modes;
mod files;
mod garbage;
mod gray_failures;
mod hot_table;
mod interfaces;
mod jobs;
mod large;
mod leftovers;
mod membership;
mod monitoring;
mod namespace;
mod open_files;
mod pgbench;
mod placement;
mod planned_stops;
mod recovery;
mod regions;
mod residency;
mod rolling_upgrade;
mod schema;
mod secure;
mod service;
mod spilling;
mod terminal;
mod transactions;
mod type_ahead;
mod upgrade;
mod what_if;
mod workload;
mod writers;
mod zones;
