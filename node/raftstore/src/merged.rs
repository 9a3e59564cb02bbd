//! The store's part in merges: reporting frozen replicas, and removing those of merged ranges. See
//! [`merge`](crate::merge) for the protocol.
//!
//! A replica of a merged range goes in one of three ways:
//!
//! | the left replica here | the right replica | its data |
//! |---|---|---|
//! | applies the merge | is deleted in the same batch | stays |
//! | accepts a snapshot from after the merge | is destroyed in the same batch | is replaced |
//! | is gone, or beyond the merge | is destroyed once a descriptor proves the merge | is deleted |

use crdb_keys::{RangeId, StoreId};
use crdb_proto::kv::RangeDescriptor;
use crdb_proto::peer::FreezeReport;
use crdb_storage::Engine;

use crate::config::{Mono, PlantedBug};
use crate::merge::{MergeOutcome, proves_merged};
use crate::store::Store;

impl<E: Engine> Store<E> {
    /// Returns the ranges whose replica here is frozen.
    pub(crate) fn frozen_ranges(&self) -> Vec<RangeId> {
        let is_frozen =
            |id: &RangeId| self.replicas.get(id).is_some_and(|it| it.freeze().is_some());
        self.watched.iter().copied().filter(is_frozen).collect()
    }

    /// Does the work of one tick for the frozen replica of `right`: reports it while its merge is
    /// undecided here, and then lets it act on the outcome.
    pub(crate) fn advance_frozen(&mut self, now: Mono, right: RangeId) {
        self.report_freeze(now, right);
        let own = self.replicas.get(&right).and_then(|replica| replica.descriptor());
        if let Some(left) = own.and_then(|own| self.handle.descriptor_before(&own.start_key)) {
            self.learn_merge_outcome(now, right, &left);
        }
    }

    /// Tells the replicas of the left range that this store can apply the merge of `right`, if so.
    pub(crate) fn report_freeze(&mut self, now: Mono, right: RangeId) {
        let replica = self.replicas.get(&right).filter(|replica| !replica.is_ingesting());
        let Some(freeze) = replica.and_then(|replica| replica.freeze()) else { return };
        let left = self.handle.descriptor_before(&freeze.left.end_key);
        let Some(left) = left.filter(|left| freeze.is_for(left)) else { return };
        let report = FreezeReport {
            right_range_id: right.get(),
            left_range_id: left.range_id,
            left_generation: left.generation,
        };
        for store in left.replicas.iter().map(|replica| StoreId(replica.store_id)) {
            if store == self.config().store_id {
                self.handle_freeze_report(now, store, &report);
            } else {
                self.outbox.freeze_report(store, report);
            }
        }
    }

    pub(crate) fn handle_freeze_report(&mut self, now: Mono, from: StoreId, report: &FreezeReport) {
        self.on_range(now, RangeId(report.left_range_id), |left, ctx| {
            left.record_freeze_report(ctx, from, report);
        });
    }

    /// Shows the applied descriptor `other` to the frozen replica of `right`.
    pub(crate) fn learn_merge_outcome(
        &mut self,
        now: Mono,
        right: RangeId,
        other: &RangeDescriptor,
    ) {
        self.dirty.insert(right);
        let outcome = self.with(now, right, |replica, ctx| replica.learn_merge_outcome(ctx, other));
        if outcome.flatten() == Some(MergeOutcome::Merged) && self.may_destroy_merged(right, &[]) {
            self.destroy(right);
        }
    }

    /// Destroys the replicas that `descriptor` proves to be merged away, and that nothing needs.
    pub(crate) fn destroy_merged(&mut self, descriptor: &RangeDescriptor) {
        for range in self.merged_into(descriptor, Vec::new()) {
            self.destroy(range);
        }
    }

    /// Returns the replicas that a snapshot with `descriptor` replaces, besides that of its range.
    pub(crate) fn subsumed_by_snapshot(&self, descriptor: &RangeDescriptor) -> Vec<RangeId> {
        let mut replaced = self.merged_into(descriptor, vec![RangeId(descriptor.range_id)]);
        replaced.remove(0);
        replaced
    }

    /// Extends `replaced`, in key order, by the replicas that `descriptor` proves to be merged away
    /// and that only replaced ones still need.
    fn merged_into(
        &self,
        descriptor: &RangeDescriptor,
        mut replaced: Vec<RangeId>,
    ) -> Vec<RangeId> {
        for other in self.handle.overlapping(descriptor) {
            let range = RangeId(other.range_id);
            if proves_merged(descriptor, &other) && self.may_destroy_merged(range, &replaced) {
                replaced.push(range);
            }
        }
        replaced
    }

    /// Whether the replica of a merged range may be destroyed with its data. It may not while its
    /// left neighbour here can still apply the merge from its log, unless that is `replaced` too.
    fn may_destroy_merged(&self, range: RangeId, replaced: &[RangeId]) -> bool {
        let Some(replica) = self.replicas.get(&range) else { return false };
        let is_needed = replica.freeze().is_some_and(|freeze| {
            let left = RangeId(freeze.left.range_id);
            let here = self.replicas.get(&left).and_then(|left| left.descriptor());
            here.is_some_and(|here| freeze.is_for(here)) && !replaced.contains(&left)
        });
        let is_needed = is_needed && !self.config().has(PlantedBug::DestroysFrozenEarly);
        !is_needed && !replica.is_busy_with_snapshot()
    }
}
