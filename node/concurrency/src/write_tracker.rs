//! Tracks the timestamps of in-flight writes, so that a range can advance its closed timestamp.
//!
//! A closed timestamp guarantees that no new version appears at or below it. It must stay below
//! every write that has a timestamp but is not applied yet, and later writes must go above it.
//!
//! ```text
//! begin(5) ─▶ 5      close(8) ─▶ 4, just below the write in flight
//! begin(3) ─▶ 4+     above the closed timestamp
//! both end           close(8) ─▶ 8
//! begin(6) ─▶ 8+
//! ```
//!
//! Invariants:
//! 1. (I12) A new write gets a timestamp above the closed timestamp.
//! 2. The closed timestamp is below every write in flight, and never decreases.

use std::collections::BTreeMap;
use std::sync::Arc;

use crdb_keys::Timestamp;
use parking_lot::Mutex;

/// The writes of one range that have a timestamp and are not applied yet.
#[derive(Debug, Default)]
pub struct WriteTracker {
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    closed: Timestamp,
    in_flight: BTreeMap<Timestamp, u32>,
}

impl WriteTracker {
    /// Registers a write at or above `lowest` until the guard is dropped. The write may use a
    /// timestamp above the guard's, but not below it.
    #[must_use]
    pub fn begin(self: &Arc<Self>, lowest: Timestamp) -> WriteGuard {
        let state = &mut *self.state.lock();
        let timestamp = lowest.max(state.closed.next());
        *state.in_flight.entry(timestamp).or_insert(0) += 1;
        WriteGuard { tracker: Arc::clone(self), timestamp }
    }

    /// Advances the closed timestamp towards `target` as far as in-flight writes allow, and returns
    /// it.
    #[must_use]
    pub fn close(&self, target: Timestamp) -> Timestamp {
        let state = &mut *self.state.lock();
        let below_writes = state.in_flight.first_key_value().map(|(first, _)| first.prev());
        let reachable = below_writes.map_or(target, |below| below.min(target));
        state.closed = state.closed.max(reachable);
        state.closed
    }

    /// Advances the closed timestamp to `closed`, which an earlier leaseholder has guaranteed.
    pub fn forward(&self, closed: Timestamp) {
        let state = &mut *self.state.lock();
        state.closed = state.closed.max(closed);
    }

    /// Whether any write is in flight.
    #[must_use]
    pub fn has_writes(&self) -> bool {
        !self.state.lock().in_flight.is_empty()
    }

    /// The current closed timestamp.
    #[must_use]
    pub fn closed(&self) -> Timestamp {
        self.state.lock().closed
    }
}

/// A guard for one in-flight write.
#[derive(Debug)]
pub struct WriteGuard {
    tracker: Arc<WriteTracker>,
    timestamp: Timestamp,
}

impl WriteGuard {
    /// The lowest timestamp of the write.
    #[must_use]
    pub fn timestamp(&self) -> Timestamp {
        self.timestamp
    }
}

impl Drop for WriteGuard {
    fn drop(&mut self) {
        let state = &mut *self.tracker.state.lock();
        if let Some(count) = state.in_flight.get_mut(&self.timestamp) {
            *count -= 1;
            if *count == 0 {
                state.in_flight.remove(&self.timestamp);
            }
        }
    }
}

#[cfg(test)]
mod tests;
