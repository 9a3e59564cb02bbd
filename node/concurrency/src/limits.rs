//! The memory limits of concurrency control.
//!
//! Reaching a limit is always safe. An evicted read raises the timestamp cache's low-water mark, an
//! evicted intent is discovered again, an unreplicated lock is only advisory, and a rejected
//! request has not been evaluated.

use std::time::Duration;

crdb_settings::limits! {
    /// The limits on latches, locks, reads and waits. The last three apply to a store, the others
    /// to each range.
    pub struct Limits {
        /// Conflicting requests that one request may queue behind for latches before it is
        /// rejected. Each request lists all later ones, so memory grows quadratically on a hot key.
        pub latch_waits_max: usize = 2_000, min 16;
        /// Locks in the lock table. A new lock evicts the oldest.
        pub locks_max: usize = 10_000, min 1;
        /// Requests that may wait for locks before further ones are rejected. Each release has to
        /// check all waiters on its key.
        pub lock_waiters_max: usize = 10_000, min 16;
        /// Ended transactions that are remembered, and searched for each lock acquisition. A new
        /// one evicts the oldest. If an evicted one still acquires a lock, a waiter removes it by
        /// pushing.
        pub ended_txns_max: usize = 256, min 1;
        /// The time for which an ended transaction is remembered. By then its gateway has cancelled
        /// its request, or the connection has closed and ended the request.
        pub ended_txn_ttl: Duration = Duration::from_secs(5), min Duration::from_millis(50);
        /// Committed transactions that are remembered, so that reads need not wait for their
        /// intents. A new one evicts the oldest, whose status is then discovered again.
        pub committed_txns_max: usize = 1_000, min 1;
        /// Single keys in each of the two generations of the timestamp cache. An evicted read
        /// counts as a read of all keys.
        pub read_points_max: usize = 32_768, min 1;
        /// Span boundaries in each of the two generations of the timestamp cache.
        pub read_spans_max: usize = 2_048, min 1;
        /// Wait-for edges that a store remembers. A new one evicts the oldest, which delays the
        /// detection of a deadlock.
        pub txn_waits_max: usize = 10_000, min 16;
        /// Dependents of one transaction that are stored or reported at a time. If there are more,
        /// successive responses report different ones.
        pub txn_dependents_max: usize = 256, min 2;
        /// The time for which a reported wait stays valid. It must exceed the push interval.
        pub txn_wait_ttl: Duration = Duration::from_secs(1), min Duration::from_secs(1);
    }
}

#[cfg(test)]
impl Limits {
    /// Draws random limits from `seed`.
    pub(crate) fn from_seed(mut seed: u64) -> Self {
        Self::draw(&mut |below| {
            seed = seed.wrapping_mul(0x5851_f42d_4c95_7f2d).wrapping_add(0x1405_7b7e_f767_814f);
            (seed >> 33) % below
        })
    }
}
