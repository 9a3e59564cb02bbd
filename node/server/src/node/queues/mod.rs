//! Queues: maintenance that each node does for its own ranges, usually those whose lease it holds.
//!
//! A queue is one task that picks the ranges that are due and sends them ordinary requests. It
//! persists nothing, so a new leaseholder simply continues. The replicate queue is not here: it
//! needs raft's view of the followers, and runs inside the store.
//!
//! Each queue is a struct of the handles it uses, whose `run` method loops until it is dropped when
//! the node stops. Pure functions decide what is due, and long reads run on blocking threads.

pub(super) mod compaction;
pub(super) mod gc;
pub(super) mod intents;
pub(super) mod load_split;
pub(super) mod merge;
pub(super) mod range_changes;
pub(super) mod split;
