//! Temporary storage for the rows that do not fit in a statement's memory.
//!
//! This crate does no I/O, so the node passes in a [`TempStorage`], which stores blocks of bytes.
//!
//! ```text
//! RunWriter ─▶ Run ─▶ RunReader      rows, as a stream of bytes that is cut into blocks
//!          TempSpace                 the node's limit, and its counters
//!         TempStorage                a file on a real node, memory in tests
//! ```
//!
//! Invariants:
//! 1. The blocks of a node never hold more than its limit in total.
//! 2. A block is freed when the last run or reader that has it is dropped, however its statement
//!    ended.
//! 3. A row reads back exactly as it was written. The format lasts no longer than the process, so
//!    it needs no version.

mod codec;
mod run;
mod space;
mod storage;

pub use run::{Entry, Run, RunReader, RunWriter, StoredRows};
pub(crate) use space::TempSpace;
pub use space::TempUsage;
pub use storage::{MemoryTempStorage, TempBlock, TempStorage};
