//! Jepsen-style consistency tests: clients run SQL against a real cluster under faults, and
//! checkers verify the recorded history against the database's guarantees.
//!
//! The guarantees are: every transaction is serializable, each key is linearizable while clocks
//! stay within the maximum offset, no acknowledged write is lost, no read is stale, and an unknown
//! outcome is reported as such. Real-time order across keys is not guaranteed.
//!
//! ```text
//! workloads  the operations of each workload, and the checker of its history
//! oracle     random statements of all sizes, compared with a model
//! driver     clients: one call at a time, no hidden retry           <- session, history
//! nemesis    kills, pauses, partitions, clocks, splits, leases      <- cluster, links
//! gray       slow disks, slow nodes, partly broken networks         <- cluster, disks
//! run        driver and nemesis together, then the verdict          <- plan, target
//! ```
//!
//! Invariants:
//! 1. A checker is a pure function of a history, and has a test with a bad history that it rejects.
//! 2. A run with too little evidence has the verdict unknown, and fails.
//! 3. All random choices come from the seed in the report. The timing of the processes does not.

pub mod cluster;
mod disks;
pub mod driver;
pub mod frozen_store;
pub mod gray;
pub mod history;
pub mod hot_table;
pub mod isolated_region;
pub mod linearizable;
pub mod links;
pub mod nemesis;
pub mod oracle;
pub mod outage;
pub mod plan;
pub mod planted;
pub mod ports;
pub mod postgres;
pub mod process;
pub mod progress;
pub mod regions;
pub mod release;
pub mod report;
pub mod run;
pub mod security;
pub mod session;
pub mod target;
pub mod verdict;
pub mod workload;
pub mod workloads;
