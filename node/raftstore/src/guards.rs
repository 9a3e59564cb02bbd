//! The latches and locks that a request holds until its proposal is decided.

use std::sync::Arc;

use bytes::Bytes;
use crdb_concurrency::{LatchGuard, LockGuard, WriteGuard};
use crdb_keys::{Key, Span};
use crdb_proto::kv::LockStrength;

use crate::completion::ProposalResult;
use crate::handle::ReplicaHandle;

/// The guards that an evaluation holds once it has chosen its timestamps.
#[derive(Debug)]
pub(crate) struct EvalGuards {
    /// Keeps the closed timestamp below the write. Released before the latches.
    pub(crate) write: Option<WriteGuard>,
    pub(crate) latch: LatchGuard,
}

/// The changes that a request makes to the lock table when it responds or is applied.
#[derive(Debug, Default)]
pub(crate) struct LockChanges {
    /// Unreplicated locks to acquire for the transaction while the latches are still held.
    pub(crate) locks: Vec<(Key, LockStrength)>,
    /// Transaction ids, each with a span in which its intents were resolved.
    pub(crate) resolved: Vec<(Bytes, Span)>,
    /// The id of a transaction that has committed in this range; all its locks are released.
    pub(crate) released: Option<Bytes>,
}

impl LockChanges {
    /// Removes the resolved and released locks from the lock table. This is safe even if the
    /// outcome is ambiguous: locks are advisory, and remaining intents are discovered again.
    pub(crate) fn release(&self, replica: &ReplicaHandle) {
        for (txn, span) in &self.resolved {
            replica.locks.release(txn, Some(span));
        }
        if let Some(txn) = &self.released {
            replica.locks.release(txn, None);
        }
    }
}

/// The guards and lock changes that move with a proposal, so that they are handled even if the
/// caller cancels. Dropping this releases the latches and the queue position and changes no lock.
#[derive(Debug)]
pub(crate) struct ProposalGuards {
    pub(crate) replica: Arc<ReplicaHandle>,
    pub(crate) changes: LockChanges,
    pub(crate) lock_guard: Option<LockGuard>,
    pub(crate) guards: EvalGuards,
}

impl ProposalGuards {
    /// Updates the lock table if the proposal took effect or may have, then releases the latches.
    pub(crate) fn complete(self, result: ProposalResult) {
        if matches!(result, ProposalResult::Applied | ProposalResult::Ambiguous) {
            self.changes.release(&self.replica);
        }
        drop(self.lock_guard);
        drop(self.guards);
    }
}
