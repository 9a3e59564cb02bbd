//! The local store: its thread, its disk, and the traffic to and from it.
//!
//! ```text
//! peers, evaluator, loops ──▶ inbox ──▶ thread ──▶ raft messages, snapshot_sender, range_work
//! ```

pub(super) mod admission;
mod ballast;
pub(super) mod disk_health;
pub(super) mod disk_space;
pub(super) mod disk_usage;
pub(super) mod engine;
pub(super) mod evaluator;
pub(super) mod inbox;
pub(crate) mod inspection;
pub(super) mod range_work;
pub(super) mod read_probe;
pub(super) mod residency_guard;
pub(super) mod snapshot_burst;
pub(super) mod snapshot_receiver;
pub(super) mod snapshot_sender;
pub(super) mod stats;
pub(super) mod temp_file;
pub(super) mod thread;
pub(super) mod transport;
