//! The RocksDB storage engine: one database with a column family for each
//! [`Family`](crdb_storage::Family).
//!
//! This is the only crate that needs a C++ compiler. The layers above storage are generic over
//! [`Engine`](crdb_storage::Engine), and only the server chooses this implementation.
//!
//! Every write goes through the write-ahead log.
//!
//! Invariants:
//! 1. The bloom filter of the state family hashes a key without its 12-byte version suffix, so one
//!    lookup covers all versions of a user key. Scans over more than one user key never use the
//!    filter.
//! 2. After a failed write or sync the engine refuses writes until the process exits.
//! 3. Files of the write-ahead log are not recycled. Recovery mistakes the stale tail of a recycled
//!    file for corruption, and replays the next file only if the sequence numbers have no gap. An
//!    ingestion leaves such a gap, so synced writes would be dropped without an error.

mod compact;
mod damage;
mod database;
mod engine;
mod files;
mod heap;
mod open_check;
mod options;
mod read;
mod snapshot;

pub use engine::{RocksEngine, RocksMemory};
pub use files::RocksFiles;
pub use heap::thread_heap_bytes;
pub use options::RocksOptions;
pub use snapshot::RocksSnapshot;
