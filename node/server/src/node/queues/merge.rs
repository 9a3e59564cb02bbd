//! The merge queue: it merges the ranges leased by this node with their right neighbours, if one of
//! the two is small and both have little load.
//!
//! ```text
//! leased range ─ status of its neighbour ─ cold for merge_cold_period? ─ same protections?
//!                       same stores? ─┬─ no: move one voter of the neighbour, and check again
//!                                     └─ yes: MergeRequest; the stores do the rest
//! ```
//!
//! Invariants:
//! 1. No queue undoes a merge: the merged range has one configuration, at most three quarters of
//!    its maximum size, and at most a quarter of the load at which it would be split.
//! 2. Both ranges have the same protected timestamp. The merged range takes the higher of their GC
//!    thresholds, which could otherwise pass the timestamp that a backup needs.
//! 3. Only a small range is moved, and always towards its left neighbour, so moves cannot cycle.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crdb_allocator::{Alignment, SpanConfigs, check_boundary};
use crdb_keys::{RangeId, Span, Timestamp, layout};
use crdb_proto::kv::{RangeDescriptor, RangeStatusResponse};
use crdb_raftstore::RangeStatus;
use crdb_settings::{RANGE_MERGE_ENABLED, Settings, Version};
use crdb_sql::SqlNode;
use serde_json::json;
use tracing::{debug, info};

use super::load_split::split_threshold;
use super::range_changes::RangeChanges;
use crate::clock::elapsed;
use crate::limits::Limits;
use crate::node::drain_state::DrainState;
use crate::node::own_batch::OwnBatch;
use crate::node::span_configs::LatestSpanConfigs;
use crate::node::store::engine::DiskStore;

/// The number of times that the load of a neighbour is checked during `merge_cold_period`.
const CHECKS_PER_COLD_PERIOD: u32 = 4;

/// One of the two ranges of a merge.
#[derive(Clone, Debug, Default)]
struct Side {
    descriptor: Arc<RangeDescriptor>,
    bytes: u64,
    load: u64,
}

impl Side {
    /// Reads a status on this store. The load is zero unless the store leads the range.
    fn of_local(status: &RangeStatus) -> Self {
        let descriptor = Arc::clone(&status.descriptor);
        Self { descriptor, bytes: status.stats.total_bytes(), load: status.load }
    }

    /// Reads a leaseholder's status; `None` until its size and load are known.
    fn of_leaseholder(status: RangeStatusResponse) -> Option<Self> {
        let stats = status.stats.filter(|stats| !stats.estimated)?;
        let bytes = stats.key_bytes + stats.val_bytes + stats.intent_bytes;
        Some(Self { descriptor: Arc::new(status.descriptor?), bytes, load: status.load? })
    }

    fn span(&self) -> Span {
        Span::new(self.descriptor.start_key.clone(), self.descriptor.end_key.clone())
    }
}

/// The conditions under which ranges merge.
struct MergePolicy {
    configs: Arc<SpanConfigs>,
    split_threshold: u64,
    now: Timestamp,
}

impl MergePolicy {
    /// Whether `range` may be the left side of a merge, as far as its own status shows.
    fn is_candidate(&self, range: &RangeStatus) -> bool {
        let RangeDescriptor { start_key, end_key, .. } = &*range.descriptor;
        range.is_leaseholder
            && range.has_load
            && !range.estimated
            && !range.under_replicated
            && self.is_cold(range.load)
            && *start_key >= layout::tables_span().start
            && *end_key < layout::KEY_MAX
            && self.configs.at(start_key) == self.configs.at(end_key)
    }

    fn is_cold(&self, load: u64) -> bool {
        load <= self.split_threshold / 4
    }

    /// Checks that the ranges should merge, and returns the reason if not.
    fn check(&self, left: &Side, right: &Side) -> Result<(), &'static str> {
        check_boundary(&left.descriptor, &right.descriptor, &self.configs, self.now)?;
        let config = self.configs.at(&left.descriptor.start_key);
        let needs_move = Alignment::of(&left.descriptor, &right.descriptor) != Alignment::Aligned;
        let small = if needs_move { right.bytes } else { left.bytes.min(right.bytes) };
        if small >= config.range_min_bytes
            || left.bytes + right.bytes > config.range_max_bytes / 4 * 3
        {
            return Err("the ranges are too large");
        }
        if self.is_cold(left.load + right.load) { Ok(()) } else { Err("the ranges have load") }
    }
}

/// The queue's state for a range whose merge is possible as far as this store can tell.
#[derive(Clone, Copy, Debug, Default)]
struct Candidate {
    /// The id of the right neighbour, and the time since which every check has allowed the merge.
    cold_since: Option<(u64, Duration)>,
    next_check: Duration,
}

impl Candidate {
    /// Records a check that allowed a merge with `right`, and returns for how long all have.
    fn record_cold(&mut self, right: u64, now: Duration) -> Duration {
        let known = self.cold_since.filter(|(id, _)| *id == right);
        let (_, since) = *self.cold_since.insert(known.unwrap_or((right, now)));
        now.saturating_sub(since)
    }
}

/// The queue that merges ranges. It pauses while the node drains.
pub(crate) struct MergeQueue {
    pub(crate) store: DiskStore,
    pub(crate) changes: RangeChanges,
    pub(crate) sql: Arc<SqlNode>,
    pub(crate) settings: Arc<Settings>,
    pub(crate) span_configs: LatestSpanConfigs,
    pub(crate) drain: Arc<DrainState>,
    pub(crate) limits: Limits,
}

impl MergeQueue {
    pub(crate) async fn run(self) {
        let limits = &self.limits;
        let mut candidates: BTreeMap<RangeId, Candidate> = BTreeMap::new();
        loop {
            let scan_interval = limits.scan_interval(self.store.range_count());
            tokio::time::sleep(limits.merge_check_interval.max(scan_interval)).await;
            let known = std::mem::take(&mut candidates);
            let Some(policy) = self.policy() else { continue };
            let cold = self.store.ranges_where(|range| policy.is_candidate(range));
            for range in cold.iter().filter(|it| self.may_merge(it, &policy)) {
                let id = RangeId(range.descriptor.range_id);
                candidates.insert(id, known.get(&id).copied().unwrap_or_default());
            }
            let mut due: Vec<_> =
                candidates.iter_mut().filter(|(_, it)| it.next_check <= elapsed()).collect();
            due.sort_by_key(|(_, candidate)| candidate.next_check);
            for (&range, candidate) in due.into_iter().take(limits.merge_checks_max) {
                let check = self.check(range, candidate, &policy);
                let checked = tokio::time::timeout(limits.merge_check_timeout, check).await;
                let pause = checked.unwrap_or_else(|_| Err("timed out".to_owned()));
                let pause = pause.unwrap_or_else(|reason| {
                    debug!(%range, reason, "a range is not merged with its right neighbour");
                    candidate.cold_since = None;
                    limits.merge_retry_delay
                });
                candidate.next_check = elapsed() + pause;
            }
        }
    }

    /// Returns the current policy, or `None` if the queue is disabled or paused.
    fn policy(&self) -> Option<MergePolicy> {
        let is_enabled = self.settings.get(RANGE_MERGE_ENABLED)
            && self.store.config().settings.version().has(Version::SCALE);
        Some(MergePolicy {
            configs: self.span_configs.get().filter(|_| is_enabled && !self.drain.is_draining())?,
            split_threshold: split_threshold(&self.settings),
            now: self.changes.clock.now(),
        })
    }

    /// Whether nothing on this store rules out the merge. This saves most requests to neighbours.
    fn may_merge(&self, range: &RangeStatus, policy: &MergePolicy) -> bool {
        let neighbour = || {
            let right = self.store.descriptor_of(&range.descriptor.end_key)?;
            self.store.range(RangeId(right.range_id))
        };
        let allows = |right| policy.check(&Side::of_local(range), &Side::of_local(&right)).is_ok();
        policy.is_candidate(range) && neighbour().is_none_or(allows)
    }

    /// Takes the next step towards merging `range` with its right neighbour, and returns the time
    /// until its next check.
    async fn check(
        &self,
        range: RangeId,
        candidate: &mut Candidate,
        policy: &MergePolicy,
    ) -> Result<Duration, String> {
        // An earlier check of this round may have merged the range away.
        let Some(status) = self.store.range(range) else { return Ok(Duration::ZERO) };
        let (left, sender) = (Side::of_local(&status), self.changes.sender.as_ref());
        let key = left.descriptor.end_key.clone();
        let status = OwnBatch::default().range_status(key.clone()).send(sender).await;
        let status = status.map_err(|error| error.to_string())?.range_status(0);
        let Some(right) = status.and_then(Side::of_leaseholder) else { return Ok(Duration::ZERO) };
        policy.check(&left, &right)?;
        let period = self.limits.merge_cold_period;
        if candidate.record_cold(right.descriptor.range_id, elapsed()) < period {
            return Ok(period / CHECKS_PER_COLD_PERIOD);
        }
        let protections =
            self.sql.backups.protections().await.map_err(|error| error.to_string())?;
        if protections.threshold_limit(&left.span()) != protections.threshold_limit(&right.span()) {
            return Err("the ranges have different protected timestamps".to_owned());
        }
        match Alignment::of(&left.descriptor, &right.descriptor) {
            Alignment::Aligned => self.merge(&left.descriptor, &right.descriptor).await?,
            Alignment::Move(voter) => {
                let moved = OwnBatch::default().relocate(key, voter).send(sender).await;
                moved.map_err(|error| error.to_string())?;
            }
            Alignment::Blocked => return Ok(period / CHECKS_PER_COLD_PERIOD),
        }
        Ok(Duration::ZERO)
    }

    /// Requests the merge, and waits until this store has applied it or its abort.
    async fn merge(&self, left: &RangeDescriptor, right: &RangeDescriptor) -> Result<(), String> {
        let request = OwnBatch::default().merge(left, right);
        request.send(self.changes.sender.as_ref()).await.map_err(|error| error.to_string())?;
        let next = loop {
            let now = self.store.descriptor_of(&left.start_key).ok_or("the range has moved")?;
            if now.generation != left.generation {
                break now;
            }
            tokio::time::sleep(self.limits.merge_poll_interval).await;
        };
        if next.end_key < right.end_key {
            self.changes.counters.merges_aborted.inc();
            return Err("the merge was aborted".to_owned());
        }
        info!(range = %RangeId(left.range_id), right = %RangeId(right.range_id), "merged ranges");
        self.changes.counters.merges.inc();
        let info = json!({"RangeID": left.range_id, "MergedRangeID": right.range_id});
        self.changes.record_event("range_merge", info).await;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use crdb_allocator::SpanConfig;
    use crdb_proto::kv::ReplicaDescriptor;

    use super::*;

    fn side(table: u64, store_id: u32, bytes: u64, load: u64) -> Side {
        let Span { start, end } = layout::table_span(table);
        let replicas = vec![ReplicaDescriptor { store_id, ..ReplicaDescriptor::default() }];
        let descriptor =
            RangeDescriptor { start_key: start, end_key: end, replicas, ..<_>::default() };
        Side { descriptor: descriptor.into(), bytes, load }
    }

    #[test]
    fn ranges_merge_only_well_below_the_size_and_the_load_that_split_them() {
        let config = SpanConfig { range_min_bytes: 100, range_max_bytes: 400, ..<_>::default() };
        let configs = Arc::new(SpanConfigs::new(config, []));
        let policy = MergePolicy { configs, split_threshold: 1_000, now: Timestamp::ZERO };
        let merges = |(left_bytes, right_bytes), load, store| {
            policy
                .check(&side(104, 1, left_bytes, load), &side(105, store, right_bytes, load))
                .is_ok()
        };
        assert!(merges((99, 201), 125, 1) && merges((201, 99), 125, 1));
        assert!(!merges((99, 202), 0, 1) && !merges((100, 100), 0, 1));
        assert!(!merges((0, 0), 126, 1));
        // Only a small range is moved to its neighbour.
        assert!(merges((201, 99), 0, 2) && !merges((99, 201), 0, 2));
    }

    #[test]
    fn the_cold_period_restarts_with_a_new_neighbour() {
        let mut candidate = Candidate::default();
        let mut cold = |right, at| candidate.record_cold(right, Duration::from_secs(at)).as_secs();
        assert_eq!([cold(5, 10), cold(5, 17), cold(6, 20), cold(6, 21)], [0, 7, 0, 1]);
    }
}
