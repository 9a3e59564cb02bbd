//! The parts from which operators that spill to temporary storage are built.
//!
//! An operator asks [`ExecCtx::try_hold`](super::ExecCtx::try_hold) before it buffers a row, and
//! spills when that refuses.
//!
//! ```text
//! sort             sorted runs ───────────────────────────────────────▶ merge by keys
//! hash operators   partitions by hash ─▶ each in memory, or split again ─▶ merge by position
//! ```
//!
//! Invariants:
//! 1. Spilling changes neither the rows of an operator nor their order, on which the planner relies
//!    for joins. A hash operator numbers its input rows, and merges its results by these positions.
//! 2. Every pass makes progress. A table takes its first row whatever its size, and a merge reads
//!    at least two runs. Like the batch between two operators, these rows are not counted.

mod keys;
mod merge;
mod partition;
mod set;
mod sorter;

pub(super) use keys::KeyColumns;
pub(super) use merge::OrderedEntries;
pub(super) use partition::{Partition, Partitioner};
pub(crate) use set::collect_set;
pub(super) use sorter::Sorter;
