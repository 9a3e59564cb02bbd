//! The storage layer: the engine interface, MVCC, and the evaluation of requests.
//!
//! * [`Engine`], [`Reader`] and [`WriteBatch`] are the engine interface. [`MemoryEngine`]
//!   implements it here; the RocksDB engine is in `crdb-rocks`.
//! * [`mvcc`] stores versions of keys at timestamps.
//! * [`lock`] stores intents and transaction records.
//! * [`evaluate`] executes a batch of requests against a snapshot.
//!
//! The crate knows nothing of replication, leases or clocks; the caller chooses all timestamps.
//!
//! The path of a write: [`evaluate`] turns a request into a [`WriteBatch`], the raft log carries
//! its encoding to every replica, and each replica applies it to its [`Engine`] together with its
//! own replica state.
//!
//! Invariants:
//! 1. A batch is atomic, and a synced batch survives a crash.
//! 2. After a failed write or sync, the process writes nothing more.
//! 3. Evaluation is deterministic and has no side effects: the same request on the same state at
//!    the same timestamps gives the same batch.

mod batch;
mod engine;
mod error;
pub mod evaluate;
mod family;
mod ingest;
mod limits;
pub mod lock;
mod memory;
pub mod mvcc;
mod split_point;
mod stats;

pub use batch::{Op, WriteBatch};
pub use engine::{Durability, Engine, Reader, ScanStep, SeekingVisitor, SpanFiles, Visitor};
pub use error::Error;
pub use family::{Family, FamilySpan};
pub use ingest::SpanWriter;
pub use limits::Limits;
pub use memory::{MemoryEngine, MemoryFiles, MemorySnapshot};
pub use split_point::SplitPoint;
pub use stats::{MvccStats, SpanCount, count};
