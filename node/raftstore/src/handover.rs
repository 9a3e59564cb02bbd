//! The state that a lease transfer passes on: timestamp cache, locks and closed timestamp.
//!
//! ```text
//! old   all latched ─ EndLease{T, handover} ─▶ log
//! new                                          └▶ AcquireLease ─ import ─▶ serves
//! ```
//!
//! Without a handover, a new lease must treat all keys as read at its start, which pushes every
//! write above that timestamp. With one, transactions that began before the transfer keep their
//! write timestamps unless their keys were read at a later one. Locks are advisory: losing one
//! costs a retry.
//!
//! Invariants:
//! 1. A handover exists only together with the end of a lease, and only the next lease uses it.
//! 2. Nothing is served between the creation of a handover and the end of its lease.
//! 3. The new leaseholder does not write below the old one's closed timestamp.

use crdb_concurrency::ReadSummary;
use crdb_proto::kv;
use prost::Message;

use crate::config::{Mono, StoreConfig};

/// The state that a leaseholder passes to its successor.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Handover {
    /// A summary of the timestamp cache, with its low-water mark.
    #[prost(message, required, tag = "1")]
    pub(crate) reads: ReadSummary,
    /// Unreplicated locks.
    #[prost(message, repeated, tag = "2")]
    pub(crate) locks: Vec<kv::LockInfo>,
    /// The closed timestamp.
    #[prost(message, required, tag = "3")]
    pub(crate) closed: kv::Timestamp,
}

/// A handover, with the time and the configuration of the store that imports it.
#[derive(Debug)]
pub(crate) struct ReceivedHandover<'a> {
    pub(crate) handover: &'a Handover,
    pub(crate) now: Mono,
    pub(crate) config: &'a StoreConfig,
}
