//! Queues: upkeep that each node does for the ranges whose lease it holds.
//!
//! A queue is one task that picks the ranges that are due and sends them ordinary requests, so it
//! needs no state of its own and a new leaseholder simply goes on. The replicate queue is not here:
//! it needs raft's view of the followers, and runs inside the store.

pub(super) mod compaction;
pub(super) mod gc;
pub(super) mod intents;
pub(super) mod split;
