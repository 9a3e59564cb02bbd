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
use crdb_keys::{Span, Timestamp};
use crdb_proto::kv;
use prost::Message;

use crate::config::{Mono, PlantedBug, StoreConfig};
use crate::handle::ReplicaHandle;
use crate::limits::Limits;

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

impl ReplicaHandle {
    /// Builds the handover for `span`, or for the whole range. The caller must have latched the
    /// whole range. Reads beyond the size limits are covered by a low-water mark.
    pub(crate) fn build_handover(
        &self,
        span: Option<&Span>,
        limits: &Limits,
        now: Mono,
    ) -> Handover {
        let bytes_max = limits.handover_bytes_max;
        let (reads_max, locks_max) = (limits.handover_reads_max, limits.handover_locks_max);
        Handover {
            reads: self.reads.lock().summary(reads_max, bytes_max),
            locks: self.locks.export(span, locks_max, bytes_max, now.0),
            closed: self.writes.closed().max(self.closed_timestamps.closed()).into(),
        }
    }
}

/// A handover, with the time and the configuration of the store that imports it.
#[derive(Debug)]
pub(crate) struct ReceivedHandover<'a> {
    pub(crate) handover: &'a Handover,
    pub(crate) now: Mono,
    pub(crate) config: &'a StoreConfig,
}

impl ReceivedHandover<'_> {
    /// Replaces the timestamp cache and the locks with those of the handover.
    pub(crate) fn take_over(&self, replica: &ReplicaHandle) {
        replica.writes.forward(self.handover.closed.into());
        let reads = &mut *replica.reads.lock();
        reads.reset(Timestamp::ZERO);
        let forgets = self.config.has(PlantedBug::SkipTscacheOnTransfer)
            || self.config.has(PlantedBug::LeaseForgetsReads);
        if !forgets {
            reads.import(&self.handover.reads);
        }
        replica.locks.import(&self.handover.locks, self.now.0);
    }
}
