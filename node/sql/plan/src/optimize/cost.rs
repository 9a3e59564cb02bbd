//! The cost model. Its unit is one row that a scan reads.

use std::ops::{Add, AddAssign};

/// The cost of passing a row through an operator.
pub(super) const ROW: f64 = 0.2;
/// The cost of seeking to a key.
pub(super) const SEEK: f64 = 6.0;
/// The cost of adding a row to a hash table or a sort.
pub(super) const BUFFER: f64 = 1.5;
/// The cost of locking a row that a join may then drop. It is high, because that blocks others.
pub(super) const LOCK: f64 = 50.0;
/// The cost of starting a plan again for another outer row.
pub(super) const RESTART: f64 = 10.0;
/// The cost of a round trip within the gateway's region.
pub(super) const LOCAL_ROUND_TRIP: f64 = 20.0;
/// The cost of a round trip to another region. It is below their true ratio, because a plan that
/// reads many rows also loads the nodes and conflicts with more writes.
pub(super) const REMOTE_ROUND_TRIP: f64 = 2000.0;
/// The assumed number of keys that share a round trip.
pub(super) const KEYS_PER_ROUND_TRIP: f64 = 512.0;
/// The share of a side's cost that the lookups which replace it may have. It is below 1, because
/// the keys may have more matches than the average.
pub(super) const LOOKUP_SHARE: f64 = 0.5;

/// An estimated cost.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Cost {
    /// The part that is paid for each key of a lookup.
    pub(super) work: f64,
    /// The cost of the round trips, which the keys of a batch share.
    pub(super) latency: f64,
}

impl Cost {
    pub(super) fn work(work: f64) -> Self {
        Self { work, latency: 0.0 }
    }

    pub(super) fn total(self) -> f64 {
        self.work + self.latency
    }

    /// Returns the cost of a plan that runs once for each of `rows` outer rows.
    pub(super) fn repeated(self, rows: f64) -> Self {
        Self { work: (self.work + RESTART) * rows, latency: self.latency * rows }
    }

    /// Returns the cost of a plan for one key, if it runs for batches of `keys` keys in all.
    pub(super) fn batched(self, keys: f64) -> Self {
        Self { work: self.work * keys, latency: self.latency * (1.0 + keys / KEYS_PER_ROUND_TRIP) }
    }
}

impl Add for Cost {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self { work: self.work + other.work, latency: self.latency + other.latency }
    }
}

impl AddAssign for Cost {
    fn add_assign(&mut self, other: Self) {
        *self = *self + other;
    }
}

/// Converts a count for use in an estimate.
#[expect(clippy::cast_precision_loss, reason = "estimates are approximate")]
pub(super) fn float(count: impl TryInto<u64>) -> f64 {
    count.try_into().unwrap_or(0) as f64
}

/// Rounds an estimate down.
#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "it saturates")]
pub(super) fn count(estimate: f64) -> usize {
    estimate as usize
}
