//! The database as processes: three real nodes on one host, real clients, real kills.
//!
//! Each test starts its own cluster on free ports in a temporary directory and leaves nothing.
//! `CRDB_SOAK_ROUNDS=20` makes the rounds of kills as many; seeds are printed.

mod availability;
mod bad_input;
mod balancer;
mod busy;
mod cli;
mod cluster;
mod durability;
mod files;
mod garbage;
mod large;
mod leftovers;
mod membership;
mod open_files;
mod pgbench;
mod placement;
mod residency;
mod schema;
mod service;
mod transactions;
mod upgrade;
mod workload;
mod zones;
