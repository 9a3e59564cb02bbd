//! The latches and locks that a request holds until its proposal is decided.

use std::sync::Arc;

use bytes::Bytes;
use crdb_concurrency::{LockGuard, WriteGuard};
use crdb_keys::{Key, Span};
use crdb_proto::kv::error::Kind as ErrorKind;
use crdb_proto::kv::{self, BatchRequest, LockStrength};

use super::classify;
use crate::handle::{LatchGuard, ReplicaHandle};
use crate::io::ProposalResult;

/// The guards that an evaluation holds once it has chosen its timestamps.
#[derive(Debug)]
pub(super) struct EvalGuards {
    /// Keeps the closed timestamp below the write. Released before the latches.
    pub(super) write: Option<WriteGuard>,
    pub(super) latch: LatchGuard,
}

/// The changes that a request makes to the lock table when it responds or is applied.
#[derive(Debug, Default)]
pub(super) struct LockChanges {
    /// Unreplicated locks to acquire for the transaction while the latches are still held.
    pub(super) locks: Vec<(Key, LockStrength)>,
    /// Transaction ids, each with a span in which its intents were resolved.
    pub(super) resolved: Vec<(Bytes, Span)>,
    /// The id of a transaction that has committed in this range; all its locks are released.
    pub(super) released: Option<Bytes>,
}

impl LockChanges {
    /// Returns the lock changes of a read that failed with `error`. A locking read that fails with
    /// `WriteTooOld` still acquires the lock. Its transaction then retries at a later timestamp
    /// ahead of the queued requests, which would otherwise each fail in turn.
    pub(super) fn after_error(error: &kv::Error, batch: &BatchRequest) -> Self {
        let Some(ErrorKind::WriteTooOld(old)) = &error.kind else { return Self::default() };
        let lock = classify::lock_of(batch, &old.key).map(|strength| (old.key.clone(), strength));
        Self { locks: lock.into_iter().collect(), ..Self::default() }
    }

    /// Removes the resolved and released locks from the lock table. This is safe even if the
    /// outcome is ambiguous: locks are advisory, and remaining intents are discovered again.
    pub(super) fn release(&self, replica: &ReplicaHandle) {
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
    pub(super) replica: Arc<ReplicaHandle>,
    pub(super) changes: LockChanges,
    pub(super) place: Option<LockGuard>,
    pub(super) hold: EvalGuards,
}

impl ProposalGuards {
    /// Updates the lock table if the proposal took effect or may have, then releases the latches.
    pub(crate) fn complete(self, result: ProposalResult) {
        if matches!(result, ProposalResult::Applied | ProposalResult::Ambiguous) {
            self.changes.release(&self.replica);
        }
        drop(self.place);
        drop(self.hold);
    }
}
