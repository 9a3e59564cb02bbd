//! Balance by load and by bytes, for ranges that are not alike.
//!
//! Counts treat a hot range like an idle one, and a full range like an empty one. A [`Scale`] adds
//! two rules for one measure:
//!
//! 1. A store well above the mean gives away ranges that are heavier than its average range.
//! 2. A move that only levels counts does not bring a heavy range to a store that would then be
//!    well above the mean.
//!
//! So heavy ranges leave, light ones come back to level the counts, and neither rule undoes the
//! other.

use crate::{StoreInfo, StoreStatus};

/// A store is overloaded when it exceeds the mean by this share.
const EXCESS_PERCENT: u64 = 20;

/// An excess of fewer batches a second is noise.
const LOAD_EXCESS_MIN: u64 = 100;

/// An excess of fewer bytes is not worth the snapshots: two ranges of the default size.
const BYTES_EXCESS_MIN: u64 = 1 << 30;

/// How much a range, or all that a store has, weighs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Weight {
    /// Batches a second, which count at the leaseholder.
    pub load: u64,
    /// Bytes of keys and values, which count at every replica.
    pub bytes: u64,
}

/// One measure of weight over the stores of a cluster.
pub(crate) struct Scale {
    /// The weight of a store, and the number of ranges that make it up.
    of: fn(&StoreInfo) -> (u64, u64),
    /// A store with more is overloaded.
    limit: u64,
    /// The weight of the cluster's average range.
    average: u64,
}

impl Scale {
    pub(crate) fn of_load(stores: &[StoreInfo]) -> Self {
        Self::new(stores, |store| (store.weight.load, store.leases), LOAD_EXCESS_MIN)
    }

    pub(crate) fn of_bytes(stores: &[StoreInfo]) -> Self {
        Self::new(stores, |store| (store.weight.bytes, store.replicas), BYTES_EXCESS_MIN)
    }

    fn new(stores: &[StoreInfo], of: fn(&StoreInfo) -> (u64, u64), excess_min: u64) -> Self {
        let (mut members, mut total, mut ranges) = (0, 0_u64, 0_u64);
        for store in stores.iter().filter(|it| it.status == StoreStatus::Live && !it.is_bad()) {
            let (weight, count) = of(store);
            members += 1;
            total = total.saturating_add(weight);
            ranges = ranges.saturating_add(count);
        }
        let mean = total / members.max(1);
        let limit = mean.saturating_add((mean / 100 * EXCESS_PERCENT).max(excess_min));
        Self { of, limit, average: total / ranges.max(1) }
    }

    /// Rule 1: whether a range of `weight` should go from one store to another. The stores must be
    /// `gap` apart at least, or the move would only turn the difference round.
    pub(crate) fn relieves(&self, from: &StoreInfo, to: &StoreInfo, weight: u64, gap: u64) -> bool {
        let ((own, ranges), (other, _)) = ((self.of)(from), (self.of)(to));
        let heavy = weight > 0 && weight >= own / ranges.max(1);
        heavy && own > self.limit && other < self.limit && own - other >= gap
    }

    /// Rule 2: whether a range of `weight` is heavy, and a store has no room for so many `times`
    /// that.
    pub(crate) fn overloads(&self, to: &StoreInfo, weight: u64, times: u64) -> bool {
        let after = (self.of)(to).0.saturating_add(weight.saturating_mul(times));
        weight > self.average && after > self.limit
    }
}
