//! Balancing by load and by bytes, for ranges of unequal weight.
//!
//! Counts treat a hot range like an idle one, and a full range like an empty one. A
//! [`WeightDistribution`] adds two rules for one metric:
//!
//! 1. A store well above the mean sheds ranges that are heavier than its average range.
//! 2. A move that only balances counts does not bring a heavy range to a store that would then be
//!    well above the mean.
//!
//! So heavy ranges leave, light ones come back to balance the counts, and neither rule undoes the
//! other.

use crate::{StoreInfo, StoreStatus};

/// The percentage above the mean at which a store counts as overloaded.
const EXCESS_PERCENT: u64 = 20;

/// The minimum excess load of an overloaded store, in batches per second. Less is noise.
const LOAD_EXCESS_MIN: u64 = 100;

/// The minimum excess size of an overloaded store: two ranges of the default size. Less is not
/// worth the snapshots.
const BYTES_EXCESS_MIN: u64 = 1 << 30;

/// The load and the size of a range, or of all ranges of a store.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Weight {
    /// Batches per second, charged to the leaseholder.
    pub load: u64,
    /// Bytes of keys and values, charged to every replica.
    pub bytes: u64,
}

/// Whether a range has noticeable `load`, of which at least three quarters are `local_load`.
///
/// Such a range is neither split by load nor rebalanced. A remote request costs its gateway more
/// than a local one, so moving the lease would add load to both nodes.
#[must_use]
pub fn is_load_local(load: u64, local_load: u64) -> bool {
    load >= LOAD_EXCESS_MIN && local_load >= load / 4 * 3
}

/// The distribution of one metric, load or bytes, over the stores of a cluster.
pub(crate) struct WeightDistribution {
    /// Returns a store's weight and the number of ranges that contribute to it.
    of: fn(&StoreInfo) -> (u64, u64),
    /// The weight above which a store is overloaded.
    limit: u64,
    /// The weight of the cluster's average range.
    average: u64,
    /// The weight below which differences are noise.
    excess_min: u64,
}

impl WeightDistribution {
    pub(crate) fn of_load(stores: &[StoreInfo]) -> Self {
        Self::new(stores, |store| (store.weight.load, store.leases), LOAD_EXCESS_MIN)
    }

    pub(crate) fn of_bytes(stores: &[StoreInfo]) -> Self {
        Self::new(stores, |store| (store.weight.bytes, store.replicas), BYTES_EXCESS_MIN)
    }

    fn new(stores: &[StoreInfo], of: fn(&StoreInfo) -> (u64, u64), excess_min: u64) -> Self {
        let (mut members, mut total, mut ranges) = (0, 0_u64, 0_u64);
        for store in
            stores.iter().filter(|it| it.status == StoreStatus::Live && !it.needs_replacement())
        {
            let (weight, count) = of(store);
            members += 1;
            total = total.saturating_add(weight);
            ranges = ranges.saturating_add(count);
        }
        let mean = total / members.max(1);
        let limit = mean.saturating_add((mean / 100 * EXCESS_PERCENT).max(excess_min));
        Self { of, limit, average: total / ranges.max(1), excess_min }
    }

    /// Whether a range of `weight` is above the average range, and above the noise.
    pub(crate) fn is_hot(&self, weight: u64) -> bool {
        weight > self.average && weight >= self.excess_min
    }

    /// Rule 1: whether a range of `weight` should move from one store to the other. The stores must
    /// be at least `gap` apart, or the move would only reverse the difference.
    pub(crate) fn should_move_load(
        &self,
        from: &StoreInfo,
        to: &StoreInfo,
        weight: u64,
        gap: u64,
    ) -> bool {
        let ((own, ranges), (other, _)) = ((self.of)(from), (self.of)(to));
        let heavy = weight > 0 && weight >= own / ranges.max(1);
        heavy && own > self.limit && other < self.limit && own - other >= gap
    }

    /// Rule 2: whether a range of `weight` is heavy, and `times` that weight would overload the
    /// store `to`.
    pub(crate) fn would_overload(&self, to: &StoreInfo, weight: u64, times: u64) -> bool {
        let after = (self.of)(to).0.saturating_add(weight.saturating_mul(times));
        weight > self.average && after > self.limit
    }
}
