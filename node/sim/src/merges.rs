//! Merges, in every second run: requests for them, faults that are aimed at them, and the check
//! that a merged range never serves again.
//!
//! A merge takes a few round trips, so random faults alone would rarely hit one. Splits at the same
//! rate keep up the supply of ranges, and often recreate a boundary that a merge has just removed.

use crdb_allocator::Alignment;
use crdb_keys::{Key, RangeId, StoreId};
use crdb_proto::kv::{EnqueueRequest, MergeRequest, RangeDescriptor, SplitRequest, request};

use crate::event::Event;
use crate::ids::index_of;
use crate::time::MS;
use crate::world::World;

/// The number of most recently merged ranges whose leases are checked after every step.
const CHECKED_MERGED_MAX: usize = 4;

impl World {
    /// Requests a merge or a split at random, in a run that has merges.
    pub(crate) fn churn_ranges(&mut self) {
        if !self.has_merges || !self.is_in_chaos() {
            return;
        }
        if self.rng.chance(50) {
            let again = self.merged.last().map(|range| range.start_key.clone());
            let key = again.filter(|_| self.rng.chance(40)).or_else(|| self.random_key());
            key.into_iter().for_each(|key| self.split_for_merge(key));
        }
        if self.rng.chance(80)
            && let Some(left) = self.request_merge()
            && self.rng.chance(15)
        {
            self.disturb_merge(&left);
        }
    }

    /// Requests a split that is not sticky.
    pub(crate) fn split_for_merge(&mut self, key: Key) {
        let new_range_id = 100 + self.runtime.unique_number();
        let split = SplitRequest { key, new_range_id, sticky_until: None };
        self.send_admin_request(request::Kind::Split(split));
    }

    /// Requests the merge of a random range that was split off, and returns its left neighbour. If
    /// their replicas differ, it may request a move instead.
    pub(crate) fn request_merge(&mut self) -> Option<RangeDescriptor> {
        let live = self.ranges.iter().filter_map(|range| self.liveness.descriptors.get(range));
        let live: Vec<&RangeDescriptor> = live.map(|(descriptor, _)| descriptor).collect();
        // Some requests are for sticky ranges, which must refuse.
        let any = self.rng.chance(10);
        let split_off =
            |it: &&RangeDescriptor| it.range_id > 4 && (any || it.sticky_until.is_none());
        let right = self.rng.pick(&live.iter().copied().filter(split_off).collect::<Vec<_>>())?;
        let left = (*live.iter().find(|left| left.end_key == right.start_key)?).clone();
        let key = right.start_key.clone();
        let request = match Alignment::of(&left, right) {
            // A move may transfer the lease.
            Alignment::Move(to) if !self.plan.steady && self.rng.chance(70) => {
                request::Kind::Enqueue(EnqueueRequest { key, r#move: Some(to), level: false })
            }
            _ => request::Kind::Merge(MergeRequest {
                key,
                left_generation: left.generation,
                right_generation: right.generation,
            }),
        };
        self.send_admin_request(request);
        Some(left)
    }

    /// Returns a delay after a merge request that falls into any step of the merge.
    pub(crate) fn time_within_merge(&mut self) -> u64 {
        let one_way = self.plan.delay.1 + self.plan.sync + self.plan.distance.round_trip / 2;
        self.rng.within(0..one_way * 6)
    }

    /// Schedules a fault for one store of `left`, or a split of it, during its merge.
    fn disturb_merge(&mut self, left: &RangeDescriptor) {
        let stores: Vec<usize> =
            left.replicas.iter().map(|it| index_of(StoreId(it.store_id))).collect();
        let leader = stores.iter().copied().find(|it| self.node_holds_lease(*it, &left.start_key));
        let leader = leader.filter(|_| self.rng.chance(50));
        let Some(node) = leader.or_else(|| self.rng.pick(&stores)) else { return };
        let (delay, length) = (self.time_within_merge(), self.rng.within(100 * MS..2_000 * MS));
        let until = self.now + delay + length;
        self.trace(|| format!("s{} is disturbed in {} us", node + 1, delay / 1_000));
        match self.rng.index(5) {
            0 | 1 => self.schedule_after(delay, Event::CrashNow { node, restart_after: length }),
            2 => self.split_range(),
            _ => {
                for from in 0..self.nodes.len() {
                    self.schedule_after(delay, Event::CutNow { from, to: node, until });
                    self.schedule_after(delay, Event::CutNow { from: node, to: from, until });
                }
            }
        }
    }

    /// Records the range of an applied descriptor, and the ranges that it shows to be merged away.
    pub(crate) fn record_range(&mut self, new: &RangeDescriptor) -> Result<(), String> {
        if self.merged.iter().all(|old| old.range_id != new.range_id) {
            self.ranges.insert(RangeId(new.range_id));
        }
        for (range, (old, _)) in &self.liveness.descriptors {
            let is_inside = new.start_key < old.start_key && old.start_key < new.end_key;
            if is_inside && old.generation < new.generation && self.ranges.remove(range) {
                if old.sticky_until.is_some() {
                    return Err(format!("{range} was merged although its split is sticky"));
                }
                self.merged.push(old.clone());
                self.stats.merges += 1;
            }
        }
        Ok(())
    }

    /// Checks that no store may serve a range that was merged away.
    pub(crate) fn check_merged(&self) -> Result<(), String> {
        for range in self.merged.iter().rev().take(CHECKED_MERGED_MAX) {
            let range = RangeId(range.range_id);
            for node in &self.nodes {
                if node.handle.as_ref().is_some_and(|it| it.holds_lease(range, node.mono(self.now)))
                {
                    return Err(format!("s{} serves {range}, which was merged", node.index + 1));
                }
            }
        }
        Ok(())
    }
}
