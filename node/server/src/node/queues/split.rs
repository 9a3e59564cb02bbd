//! The split queue: it splits the ranges leased by this node at the boundaries of zone
//! configurations, and when they exceed their configured size.
//!
//! ```text
//! leased ranges ── due ──▶ SplitTarget::Keys ─────────────────────────────▶ SplitRequest
//!       ▲              └──▶ SplitTarget::AfterBytes ── reads the engine ──┘      │
//!       └── every split_check_interval, and when the configurations change ──────┘
//! ```
//!
//! The new range starts with the replicas of the old one, and the replicate queue moves them if
//! needed. Splits by load are in [`load_split`](super::load_split).
//!
//! Invariants:
//! 1. Only table ranges are split: system keys that are written atomically stay in one range.
//! 2. A row, with all its versions and column families, stays in one range.
//! 3. A range that cannot be split backs off on its own, and delays no other range.
//! 4. A range with several split keys is split at the last one first. A range follows the
//!    configuration of its first key, which must not move the keys still to be split off.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use crdb_allocator::SpanConfigs;
use crdb_keys::{Key, RangeId, Span, layout};
use crdb_raftstore::RangeStatus;
use crdb_storage::{Engine as _, SplitPoint};
use futures::{FutureExt as _, StreamExt as _, stream};
use tracing::debug;

use super::range_changes::RangeChanges;
use crate::clock::elapsed;
use crate::limits::Limits;
use crate::node::drain_state::DrainState;
use crate::node::span_configs::LatestSpanConfigs;
use crate::node::store::engine::DiskStore;
use crate::node::tasks::Tasks;

/// The place at which a range must be split.
#[derive(Clone, Debug, PartialEq, Eq)]
enum SplitTarget {
    /// At these keys, in this order.
    Keys(Vec<Key>),
    /// At the row that has about this many bytes before it.
    AfterBytes(u64),
}

/// The backoff after failed splits of one range. It resets when the range changes.
#[derive(Clone, Copy, Debug, Default)]
struct SplitBackoff {
    generation: u64,
    bytes: u64,
    failed: u32,
    not_before: Duration,
}

impl SplitBackoff {
    /// Whether a range with this `generation` and size may be split at `now`. Growth by a quarter
    /// resets the backoff, because the range may have a split key by then.
    fn may_split(&mut self, generation: u64, bytes: u64, now: Duration) -> bool {
        if self.generation != generation || bytes / 5 > self.bytes / 4 {
            *self = Self { generation, bytes, ..Self::default() };
        }
        self.not_before <= now
    }

    /// Records a failure and doubles the backoff.
    fn record_failure(&mut self, now: Duration, limits: &Limits) {
        let pause = limits.split_retry_min.saturating_mul(1 << self.failed.min(16));
        self.not_before = now + pause.min(limits.split_retry_max);
        self.failed += 1;
    }
}

/// Returns up to `most` keys in `span` at which the configuration changes, last first.
fn boundaries(configs: &SpanConfigs, span: Span, most: usize) -> Vec<Key> {
    let mut all = Vec::new();
    let mut rest = span;
    while let Some(key) = configs.boundary(&rest).cloned() {
        rest.start = key.clone();
        all.push(key);
    }
    all.into_iter().rev().take(most).collect()
}

/// Returns the place at which `range` must be split, if any.
fn required_split(
    range: &RangeStatus,
    configs: &SpanConfigs,
    limits: &Limits,
) -> Option<SplitTarget> {
    let descriptor = &range.descriptor;
    let whole = !descriptor.is_changing();
    let of_tables = descriptor.start_key >= layout::tables_span().start;
    if !range.is_leaseholder || range.transferring || !whole || !of_tables {
        return None;
    }
    let keys = boundaries(configs, span(range), limits.splits_in_row);
    if !keys.is_empty() {
        return Some(SplitTarget::Keys(keys));
    }
    // Intents count, so that a large load spreads over the stores before it commits.
    let (bytes, most) =
        (range.stats.total_bytes(), configs.at(&descriptor.start_key).range_max_bytes);
    // The size is only an estimate until the range has been recounted after its last split. A range
    // that is far too large loses one piece at a time, so that no search reads all of it.
    (bytes > most && !range.estimated).then(|| SplitTarget::AfterBytes((bytes / 2).min(most)))
}

fn span(range: &RangeStatus) -> Span {
    Span::new(range.descriptor.start_key.clone(), range.descriptor.end_key.clone())
}

/// The queue that splits ranges. It pauses while the node drains.
pub(crate) struct SplitQueue {
    pub(crate) store: DiskStore,
    pub(crate) changes: RangeChanges,
    pub(crate) span_configs: LatestSpanConfigs,
    pub(crate) drain: Arc<DrainState>,
    pub(crate) tasks: Tasks,
    pub(crate) limits: Limits,
}

impl SplitQueue {
    pub(crate) async fn run(self) {
        let limits = &self.limits;
        let mut known = self.span_configs.subscribe();
        let mut backoffs: BTreeMap<u64, SplitBackoff> = BTreeMap::new();
        let mut pause = limits.split_check_interval;
        loop {
            tokio::select! {
                _ = known.changed() => {}
                () = tokio::time::sleep(pause) => {}
            }
            let configs = known.borrow_and_update().clone();
            let Some(configs) = configs.filter(|_| !self.drain.is_draining()) else { continue };
            let ranges = self.store.ranges();
            backoffs
                .retain(|id, _| ranges.binary_search_by_key(id, |r| r.descriptor.range_id).is_ok());
            let mut wanted = Vec::new();
            for range in ranges {
                let Some(target) = required_split(&range, &configs, limits) else {
                    backoffs.remove(&range.descriptor.range_id);
                    continue;
                };
                let backoff = backoffs.entry(range.descriptor.range_id).or_default();
                if backoff.may_split(
                    range.descriptor.generation,
                    range.stats.total_bytes(),
                    elapsed(),
                ) {
                    wanted.push((range, target));
                }
            }
            let done = self.split_all(wanted, &mut backoffs).await;
            // The ranges that were just split may need further splits.
            pause = match done {
                0 => {
                    limits.split_check_interval.max(limits.scan_interval(self.store.range_count()))
                }
                _ => limits.split_recheck_delay,
            };
        }
    }

    /// Splits ranges, a few at a time, and returns how many were split.
    async fn split_all(
        &self,
        wanted: Vec<(RangeStatus, SplitTarget)>,
        backoffs: &mut BTreeMap<u64, SplitBackoff>,
    ) -> usize {
        let limits = &self.limits;
        let splits = wanted.into_iter().map(|(range, target)| {
            let id = range.descriptor.range_id;
            async move { (id, self.split(&range, target).await) }.boxed()
        });
        let mut splits = stream::iter(splits).buffer_unordered(limits.splits_at_once);
        let mut done = 0;
        while let Some((range, outcome)) = splits.next().await {
            match outcome {
                Ok(()) => done += 1,
                Err(reason) => {
                    debug!(range = %RangeId(range), reason, "split failed; will retry");
                    backoffs.entry(range).or_default().record_failure(elapsed(), limits);
                }
            }
        }
        done
    }

    async fn split(&self, range: &RangeStatus, target: SplitTarget) -> Result<(), String> {
        let descriptor = &range.descriptor;
        let now = self.store.descriptor_of(&descriptor.start_key);
        if now.is_none_or(|now| now.generation != descriptor.generation) {
            // The range changed since it was checked. The next check sees its new state.
            return Ok(());
        }
        let keys = match target {
            SplitTarget::Keys(keys) => keys,
            SplitTarget::AfterBytes(bytes) => {
                let row = self.find_row(SplitPoint::new(&span(range), bytes)).await?;
                vec![row.ok_or("the range holds a single row")?]
            }
        };
        for key in keys {
            self.changes.split(RangeId(descriptor.range_id), key, None).await?;
        }
        Ok(())
    }

    /// Searches for the split key on a blocking thread.
    async fn find_row(&self, mut search: SplitPoint) -> Result<Option<Key>, String> {
        let (engine, stop) = (self.store.engine().clone(), self.tasks.stop.clone());
        let page = self.limits.split_page;
        let found = self.tasks.tracker.spawn_blocking(move || -> Result<_, crdb_storage::Error> {
            let snapshot = engine.snapshot();
            while !stop.is_cancelled() {
                if let ControlFlow::Break(found) = search.advance(&snapshot, page)? {
                    return Ok(found);
                }
            }
            Ok(None)
        });
        found.await.map_err(|error| error.to_string())?.map_err(|error| error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use crdb_allocator::SpanConfig;
    use crdb_proto::kv::{RangeDescriptor, ReplicaDescriptor};
    use crdb_storage::MvccStats;

    use super::*;

    fn range(start: Key, end: Key, bytes: i64) -> RangeStatus {
        let descriptor = RangeDescriptor {
            range_id: 9,
            start_key: start,
            end_key: end,
            replicas: vec![ReplicaDescriptor::default(); 3],
            ..RangeDescriptor::default()
        };
        let stats = MvccStats { val_bytes: bytes, ..MvccStats::default() };
        RangeStatus {
            descriptor: descriptor.into(),
            is_leaseholder: true,
            stats,
            ..RangeStatus::default()
        }
    }

    #[test]
    fn a_range_is_split_between_configurations_and_when_it_is_too_large() {
        let small = SpanConfig { range_max_bytes: 100, ..SpanConfig::default() };
        let configs = SpanConfigs::new(SpanConfig::default(), [(layout::table_span(105), small)]);
        let tables = layout::tables_span();
        let (start, end) = (layout::table_span(105).start, layout::table_span(105).end);
        let at = |start: &Key, end: &Key, bytes| {
            required_split(&range(start.clone(), end.clone(), bytes), &configs, &Limits::default())
        };
        let keys = |keys: &[&Key]| Some(SplitTarget::Keys(keys.iter().copied().cloned().collect()));
        assert_eq!(at(&tables.start, &tables.end, 0), keys(&[&end, &start]));
        assert_eq!(at(&start, &tables.end, 900), keys(&[&end]));
        assert_eq!(boundaries(&configs, tables.clone(), 1).len(), 1);
        assert_eq!(at(&start, &end, 100), None);
        assert_eq!(at(&start, &end, 102), Some(SplitTarget::AfterBytes(51)));
        assert_eq!(at(&start, &end, 900), Some(SplitTarget::AfterBytes(100)));
        assert_eq!(at(&end, &tables.end, 900), None);
        // System ranges are never split, however large.
        for (_, span) in layout::bootstrap_ranges().into_iter().take(3) {
            assert_eq!(at(&span.start, &span.end, i64::MAX), None);
        }
        let whole = range(start, end, 900);
        let mut joint = whole.clone();
        Arc::make_mut(&mut joint.descriptor).replicas[1].r#type =
            crdb_proto::kv::ReplicaType::Learner.into();
        let mut written = whole.clone();
        (written.stats.val_bytes, written.stats.intent_bytes) = (10, 100);
        assert_eq!(
            required_split(&written, &configs, &Limits::default()),
            Some(SplitTarget::AfterBytes(55))
        );
        for range in [
            joint,
            RangeStatus { is_leaseholder: false, ..whole.clone() },
            RangeStatus { transferring: true, ..whole.clone() },
            RangeStatus { estimated: true, ..whole },
        ] {
            assert_eq!(required_split(&range, &configs, &Limits::default()), None);
        }
    }

    #[test]
    fn failed_splits_back_off_until_the_range_changes() {
        let limits = Limits::default();
        let mut backoff = SplitBackoff::default();
        let mut now = Duration::from_secs(100);
        let mut pauses = Vec::new();
        for _ in 0..20 {
            assert!(backoff.may_split(7, 1_000, now));
            backoff.record_failure(now, &limits);
            assert!(!backoff.may_split(7, 1_200, now));
            pauses.push((backoff.not_before - now).as_secs());
            now = backoff.not_before;
        }
        assert_eq!(pauses[..4], [1, 2, 4, 8]);
        assert_eq!(pauses.last(), Some(&limits.split_retry_max.as_secs()));
        backoff.record_failure(now, &limits);
        assert!(!backoff.may_split(7, 1_200, now) && backoff.may_split(7, 1_300, now));
        backoff.record_failure(now, &limits);
        assert!(!backoff.may_split(7, 1_300, now) && backoff.may_split(8, 1_300, now));
    }
}
