//! The closed timestamp and the garbage collection threshold of a range.
//!
//! A *closed* timestamp is the leaseholder's guarantee that no new version will be written at or
//! below it. A replica that has applied all commands preceding the guarantee can serve reads up to
//! that timestamp without a lease. The *GC threshold* is the lower limit for reads: versions below
//! it may have been removed.
//!
//! ```text
//! leaseholder   closed = min(now - 3 s, just below the oldest in-flight write)
//!               ├─ in each command ─▶ log ─▶ applied with it
//!               └─ every 200 ms, idle ranges too: (lease, lease index, closed) ─▶ each follower
//! follower      takes effect once that lease index is applied under that lease
//! ```
//!
//! [Quiescent](crate::quiescence) replicas follow a [`SharedClosed`] instead.
//!
//! A leaseholder closes only timestamps that its lease covers. A new lease starts above the bounds
//! of all earlier leases, and thus above everything they closed. After a handover the new
//! leaseholder may write below its lease's start, so it inherits the closed timestamp.
//!
//! Invariants:
//! 1. A timestamp is published as closed only once all writes at or below it are applied here.
//! 2. The threshold is published before the versions below it are removed. So a reader that checks
//!    the threshold after taking an engine snapshot notices if the snapshot may lack versions.
//! 3. While a raft snapshot replaces the replica's data, no timestamp is closed.

use std::sync::Arc;

use crdb_concurrency::{WriteGuard, WriteTracker};
use crdb_keys::{RangeId, Timestamp};
use crdb_proto::{kv, peer};
use parking_lot::Mutex;

/// The interval in which a replica may serve reads: from the GC threshold to the closed timestamp.
#[derive(Debug, Default)]
pub(crate) struct ClosedTimestamps {
    bounds: Mutex<Bounds>,
}

#[derive(Debug, Default)]
struct Bounds {
    closed: Timestamp,
    threshold: Timestamp,
    suspensions: u64,
    /// The closed timestamp that a quiescent replica follows.
    shared: Option<Arc<SharedClosed>>,
}

impl Bounds {
    fn closed(&self) -> Timestamp {
        self.shared.as_ref().map_or(self.closed, |shared| shared.get().max(self.closed))
    }

    /// Stops following the shared closed timestamp, and keeps `writes` above its last value. A
    /// `leaver` is reported to the store.
    fn unshare(&mut self, writes: &WriteTracker, leaver: Option<RangeId>) {
        let Some(shared) = self.shared.take() else { return };
        let (closed, leavers) = &mut *shared.0.lock();
        leavers.extend(leaver);
        self.closed = self.closed.max(*closed);
        writes.forward(self.closed);
    }
}

/// The closed timestamp of many quiescent replicas, with those that have left it for a write. One
/// lock covers both, so that the store sees a leaver before it announces a later timestamp.
#[derive(Debug, Default)]
pub(crate) struct SharedClosed(Mutex<(Timestamp, Vec<RangeId>)>);

impl SharedClosed {
    pub(crate) fn get(&self) -> Timestamp {
        self.0.lock().0
    }

    /// Raises the timestamp, and takes the leavers, to which it does not apply.
    #[must_use]
    pub(crate) fn close(&self, to: Timestamp) -> Vec<RangeId> {
        let (closed, leavers) = &mut *self.0.lock();
        *closed = to.max(*closed);
        std::mem::take(leavers)
    }

    pub(crate) fn take_leavers(&self) -> Vec<RangeId> {
        self.close(Timestamp::ZERO)
    }
}

/// Proof that a timestamp was closed, to be validated by [`ClosedTimestamps::is_token_valid`].
#[derive(Clone, Copy, Debug)]
pub(crate) struct ClosedToken {
    suspensions: u64,
}

impl ClosedTimestamps {
    /// Returns the closed timestamp, up to which reads need no lease.
    pub(crate) fn closed(&self) -> Timestamp {
        self.bounds.lock().closed()
    }

    /// Follows `shared` from now on. Returns false if `writes` has a write in flight.
    pub(crate) fn share(&self, shared: &Arc<SharedClosed>, writes: &WriteTracker) -> bool {
        let bounds = &mut *self.bounds.lock();
        bounds.shared = (!writes.has_writes()).then(|| Arc::clone(shared));
        bounds.shared.is_some()
    }

    /// Stops following a shared closed timestamp.
    pub(crate) fn unshare(&self, writes: &WriteTracker) {
        self.bounds.lock().unshare(writes, None);
    }

    /// Registers a write of `range` at or above `lowest`, and above any shared closed timestamp.
    pub(crate) fn begin_write(
        &self,
        range: RangeId,
        writes: &Arc<WriteTracker>,
        lowest: Timestamp,
    ) -> WriteGuard {
        // The lock keeps the store from sharing in between.
        let bounds = &mut *self.bounds.lock();
        bounds.unshare(writes, Some(range));
        writes.begin(lowest)
    }

    /// Raises the closed timestamp. All writes up to `closed` must be applied here.
    pub(crate) fn close(&self, closed: Timestamp) {
        let bounds = &mut *self.bounds.lock();
        bounds.closed = bounds.closed.max(closed);
    }

    /// Resets the closed timestamp to zero until the next call of [`Self::close`].
    pub(crate) fn suspend(&self) {
        let bounds = &mut *self.bounds.lock();
        bounds.closed = Timestamp::ZERO;
        bounds.suspensions += 1;
    }

    /// Returns a token if `timestamp` is closed.
    pub(crate) fn token_for(&self, timestamp: Timestamp) -> Option<ClosedToken> {
        let bounds = self.bounds.lock();
        (timestamp <= bounds.closed()).then_some(ClosedToken { suspensions: bounds.suspensions })
    }

    /// Whether the data has stayed in place since `token` was issued. Checking the closed timestamp
    /// again is not enough: a snapshot may have cleared and replaced the data in between.
    pub(crate) fn is_token_valid(&self, token: ClosedToken) -> bool {
        self.bounds.lock().suspensions == token.suspensions
    }

    /// Returns the GC threshold. Reads below it may miss versions.
    pub(crate) fn threshold(&self) -> Timestamp {
        self.bounds.lock().threshold
    }

    /// Raises the GC threshold. Must be called before the versions below it are removed.
    pub(crate) fn raise_threshold(&self, threshold: Timestamp) {
        let bounds = &mut *self.bounds.lock();
        bounds.threshold = bounds.threshold.max(threshold);
    }
}

/// A closed timestamp sent over the side transport, outside of the raft log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SideTransportUpdate {
    pub(crate) lease_sequence: u64,
    pub(crate) lease_index: u64,
    pub(crate) closed: Timestamp,
}

impl SideTransportUpdate {
    pub(crate) fn from_wire(closed: &peer::ClosedTimestamp) -> Self {
        Self {
            lease_sequence: closed.lease_sequence,
            lease_index: closed.lease_index,
            closed: closed.closed.map(Timestamp::from).unwrap_or_default(),
        }
    }

    pub(crate) fn to_wire(self, range_id: u64) -> peer::ClosedTimestamp {
        peer::ClosedTimestamp {
            range_id,
            lease_sequence: self.lease_sequence,
            lease_index: self.lease_index,
            closed: Some(kv::Timestamp::from(self.closed)),
        }
    }

    /// Whether this update is at least as new as `known`.
    pub(crate) fn supersedes(&self, known: Option<Self>) -> bool {
        known.is_none_or(|it| (it.lease_sequence, it.closed) <= (self.lease_sequence, self.closed))
    }

    /// Whether a replica that has applied `lease_index` under `lease_sequence` has all the writes
    /// that this update covers.
    pub(crate) fn is_usable_at(&self, lease_sequence: u64, lease_index: u64) -> bool {
        self.lease_sequence == lease_sequence && self.lease_index <= lease_index
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_update_counts_under_its_lease_once_its_index_is_applied() {
        let update = SideTransportUpdate {
            lease_sequence: 3,
            lease_index: 10,
            closed: Timestamp::new(5, 0),
        };
        assert!(!update.is_usable_at(3, 9));
        assert!(update.is_usable_at(3, 10) && update.is_usable_at(3, 11));
        assert!(!update.is_usable_at(2, 10) && !update.is_usable_at(4, 10));
    }

    #[test]
    fn the_closed_timestamp_rises_until_it_is_suspended() {
        let closed_timestamps = ClosedTimestamps::default();
        closed_timestamps.close(Timestamp::new(5, 0));
        closed_timestamps.close(Timestamp::new(4, 0));
        assert_eq!(closed_timestamps.closed(), Timestamp::new(5, 0));
        closed_timestamps.suspend();
        assert_eq!(closed_timestamps.closed(), Timestamp::ZERO);
        closed_timestamps.close(Timestamp::new(4, 0));
        assert_eq!(closed_timestamps.closed(), Timestamp::new(4, 0));
    }

    #[test]
    fn a_token_does_not_outlive_a_suspension() {
        let (closed_timestamps, read) = (ClosedTimestamps::default(), Timestamp::new(5, 0));
        assert!(closed_timestamps.token_for(read).is_none());
        closed_timestamps.close(read);
        let token = closed_timestamps.token_for(read).unwrap();
        closed_timestamps.close(Timestamp::new(6, 0));
        assert!(closed_timestamps.is_token_valid(token));
        closed_timestamps.suspend();
        closed_timestamps.close(Timestamp::new(7, 0));
        assert!(!closed_timestamps.is_token_valid(token));
    }
}
