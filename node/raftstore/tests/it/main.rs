//! Integration tests of the store: clusters of stores on in-memory engines, in simulated time.
//!
//! Tests with random faults run fixed lists of seeds, so every run is the same. The search under
//! fresh seeds is the simulator's job.

#![expect(clippy::unwrap_used, clippy::indexing_slicing, reason = "a failed step fails the test")]

mod append_batching;
mod basics;
mod campaigns;
mod closed;
mod cluster;
mod consistency;
mod fence;
mod gray_failures;
mod idle;
mod limits;
mod log_length;
mod members;
mod merges;
mod observed_timestamps;
mod orphans;
mod pitfalls;
mod quiescence;
mod recovery;
mod repair;
mod resolved_intents;
mod scripts;
mod snapshots;
mod splits;
mod stats;
mod transactions;
mod wakes;
mod zones;
