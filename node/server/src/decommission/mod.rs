//! Predicts and tracks the effect of decommissioning nodes on the ranges that they hold.
//!
//! ```text
//! ranges, stores ──▶ ClusterSnapshot ─┬─▶ preflight: may the nodes be removed?     (before)
//!                                     └─▶ blocker: why does a replica not move?    (during)
//! ```
//!
//! The module is pure: the caller passes in the ranges, the stores and the time. It moves no
//! replicas. The stores' replicate queues do, with the same allocator functions that are called
//! here.

mod cluster_snapshot;
mod preflight;
mod progress;

pub(crate) use cluster_snapshot::{ClusterSnapshot, PreflightOptions, counts_for_quorum};
pub(crate) use preflight::preflight;
pub(crate) use progress::{ProgressEstimator, ReplicaSizes};
