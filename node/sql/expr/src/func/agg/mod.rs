//! Aggregate functions: their overloads, and the accumulators that compute them.

mod accumulator;
mod collections;
mod kind;
mod overloads;
mod statistics;

pub use accumulator::{Accumulator, PartialState};
pub use collections::EMPTY_PERCENTILE;
pub use kind::{AggKind, Hypothetical, Regression};
pub use overloads::{Resolved, all, is_aggregate, is_ordered_set, resolve};
