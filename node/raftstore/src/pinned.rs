//! The engine snapshots that replicas take at checksum commands, until a worker claims them.
//!
//! A snapshot holds back compactions, so their number and their unclaimed time are limited. Nobody
//! claims those of commands that are applied late or again after a restart.

use std::collections::VecDeque;
use std::sync::Arc;

use crdb_keys::{RangeId, ReplicaId};
use crdb_proto::kv::RangeDescriptor;
use parking_lot::Mutex;

use crate::config::Mono;
use crate::verdict::Inconsistency;

/// The state of a replica right after a checksum command.
pub(crate) struct PinnedRange<S> {
    pub(crate) id: u64,
    pub(crate) replica_id: ReplicaId,
    pub(crate) index: u64,
    pub(crate) descriptor: RangeDescriptor,
    /// The fields of the applied state that all replicas must agree on.
    pub(crate) state: Vec<u64>,
    pub(crate) inconsistency: Inconsistency,
    pub(crate) snapshot: S,
    pub(crate) expires: Mono,
    /// Counts the snapshot against the store's limit, also once it is claimed.
    pub(crate) _permit: Arc<()>,
}

/// The unclaimed [`PinnedRange`]s of a store, oldest first.
pub(crate) struct PinnedRanges<S> {
    unclaimed: Mutex<VecDeque<PinnedRange<S>>>,
    permits: Arc<()>,
}

impl<S> Default for PinnedRanges<S> {
    fn default() -> Self {
        Self { unclaimed: Mutex::default(), permits: Arc::default() }
    }
}

impl<S> PinnedRanges<S> {
    /// Adds the range that `pin` builds from its permit, unless `max` are being hashed.
    pub(crate) fn insert(&self, max: usize, pin: impl FnOnce(Arc<()>) -> PinnedRange<S>) {
        let mut unclaimed = self.unclaimed.lock();
        // One of the references is our own.
        let is_full = || Arc::strong_count(&self.permits) > max;
        if is_full() {
            unclaimed.pop_front();
        }
        if !is_full() {
            unclaimed.push_back(pin(Arc::clone(&self.permits)));
        }
    }

    pub(crate) fn claim(&self, range: RangeId, id: u64) -> Option<PinnedRange<S>> {
        let mut unclaimed = self.unclaimed.lock();
        let is_it = |it: &PinnedRange<S>| it.id == id && it.descriptor.range_id == range.get();
        let position = unclaimed.iter().position(is_it)?;
        unclaimed.remove(position)
    }

    pub(crate) fn expire(&self, now: Mono) {
        self.unclaimed.lock().retain(|pinned| now < pinned.expires);
    }
}
