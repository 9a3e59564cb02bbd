//! Identifiers, timestamps, spans and the order-preserving encoding of keys.
//!
//! All other database crates share these types. The crate reads no clock, does no I/O, and knows
//! nothing of SQL values except how their bytes sort.
//!
//! Invariants:
//! 1. Encoded keys sort like the values they hold, and no encoding is a prefix of another.
//! 2. `Timestamp` orders by wall time first, then by the logical counter.

pub mod encoding;
pub mod hlc;
mod id;
pub mod layout;
pub mod pretty;
mod span;
mod timestamp;

pub use hlc::nanos;
pub use id::{NodeId, RangeId, ReplicaId, StoreId};
pub use span::{Access, Key, Span};
pub use timestamp::Timestamp;
