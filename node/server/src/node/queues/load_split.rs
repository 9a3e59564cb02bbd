//! The load-based split queue: it splits the ranges leased by this node whose load exceeds
//! `kv.range_split.load_qps_threshold`, so that their leases can spread over the nodes.
//!
//! ```text
//! hot ranges ─ sample for load_split_window ─ still hot? ─ key ─ next row ─▶ sticky SplitRequest
//! ```
//!
//! The invariants of the [split queue](super::split) on system ranges and rows hold here too. A
//! range without a useful key is simply sampled again.

use std::ops::ControlFlow;
use std::sync::Arc;

use crdb_allocator::{is_load_local, load_split_key};
use crdb_keys::{Key, RangeId, Span, layout, nanos};
use crdb_proto::kv::RangeDescriptor;
use crdb_raftstore::{LoadSample, RangeStatus};
use crdb_settings::{
    LOAD_SPLIT_ENABLED, LOAD_SPLIT_MERGE_DELAY, LOAD_SPLIT_THRESHOLD, Settings, Version,
};
use crdb_storage::{Engine as _, Reader, mvcc};
use serde_json::json;
use tracing::debug;

use super::range_changes::RangeChanges;
use crate::clock::mono;
use crate::limits::Limits;
use crate::node::drain_state::DrainState;
use crate::node::store::engine::DiskStore;
use crate::node::tasks::Tasks;

/// Returns the load above which a range is split.
pub(super) fn split_threshold(settings: &Settings) -> u64 {
    settings.get(LOAD_SPLIT_THRESHOLD).unsigned_abs()
}

/// Whether `range` is worth sampling. With a single replica, no other node could share its load.
fn is_hot(range: &RangeStatus, threshold: u64) -> bool {
    range.is_leaseholder
        && range.load > threshold
        && !is_load_local(range.load, range.local_load)
        && range.descriptor.start_key >= layout::tables_span().start
        && range.descriptor.replicas.len() > 1
}

/// Returns the start of the first row in `span`. A sampled key may be any bound of a scan.
fn first_row(reader: &impl Reader, span: &Span) -> Result<Option<Key>, crdb_storage::Error> {
    let mut found = None;
    mvcc::scan_versions(reader, span, &mut |key, _, _| {
        found = layout::row_start(key).map(Key::copy_from_slice);
        ControlFlow::Break(())
    })?;
    Ok(found)
}

/// The queue that splits ranges by load. It pauses while the node drains.
pub(crate) struct LoadSplitQueue {
    pub(crate) store: DiskStore,
    pub(crate) changes: RangeChanges,
    pub(crate) settings: Arc<Settings>,
    pub(crate) drain: Arc<DrainState>,
    pub(crate) tasks: Tasks,
    pub(crate) limits: Limits,
}

impl LoadSplitQueue {
    pub(crate) async fn run(self) {
        loop {
            let scan_interval = self.limits.scan_interval(self.store.range_count());
            tokio::time::sleep(self.limits.split_check_interval.max(scan_interval)).await;
            for (range, sample) in self.sample_hot_ranges().await {
                if let Err(reason) = self.split(&range, &sample).await {
                    let (range, load) = (RangeId(range.range_id), sample.load);
                    debug!(%range, load, reason, "a hot range was not split");
                }
            }
        }
    }

    /// Samples the hot ranges, and returns those that stayed hot and unchanged meanwhile.
    async fn sample_hot_ranges(&self) -> Vec<(Arc<RangeDescriptor>, LoadSample)> {
        // Without merges, nothing would undo the splits.
        let is_enabled = self.settings.get(LOAD_SPLIT_ENABLED)
            && self.store.config().settings.version().has(Version::SCALE);
        if !is_enabled || self.drain.is_draining() {
            return Vec::new();
        }
        let threshold = split_threshold(&self.settings);
        let hot = self.store.ranges_where(|range| is_hot(range, threshold));
        let hot: Vec<_> = hot.into_iter().map(|range| range.descriptor).collect();
        if hot.is_empty() {
            return Vec::new();
        }
        hot.iter().for_each(|range| self.store.start_load_sample(RangeId(range.range_id), mono()));
        tokio::time::sleep(self.limits.load_split_window).await;
        let finish = |range: Arc<RangeDescriptor>| {
            let sample = self.store.finish_load_sample(RangeId(range.range_id), mono())?;
            let now = self.store.descriptor_of(&range.start_key)?;
            let is_due = sample.load > threshold && now.end_key == range.end_key;
            (is_due && !now.is_changing()).then_some((now, sample))
        };
        hot.into_iter().filter_map(finish).collect()
    }

    async fn split(&self, range: &RangeDescriptor, sample: &LoadSample) -> Result<(), String> {
        let key = self.choose_row(range, sample).await.inspect_err(|_| {
            self.changes.counters.no_split_key.inc();
        })?;
        let delay = nanos(self.settings.get(LOAD_SPLIT_MERGE_DELAY));
        let sticky_until = self.changes.clock.now().add_nanos(delay);
        let right = self.changes.split(RangeId(range.range_id), key, Some(sticky_until)).await?;
        self.changes.counters.load_splits.inc();
        let info =
            json!({"RangeID": range.range_id, "NewRangeID": right.get(), "Load": sample.load});
        self.changes.record_event("range_split_by_load", info).await;
        Ok(())
    }

    async fn choose_row(
        &self,
        range: &RangeDescriptor,
        sample: &LoadSample,
    ) -> Result<Key, String> {
        let key = load_split_key(&sample.batches).map_err(|reason| reason.to_string())?;
        let (engine, rest) = (self.store.engine().clone(), Span::new(key, range.end_key.clone()));
        let row = self.tasks.tracker.spawn_blocking(move || first_row(&engine.snapshot(), &rest));
        let row =
            row.await.map_err(|error| error.to_string())?.map_err(|error| error.to_string())?;
        row.filter(|row| *row > range.start_key).ok_or_else(|| "no row follows the key".to_owned())
    }
}

#[cfg(test)]
mod tests {
    use crdb_keys::Timestamp;
    use crdb_keys::encoding::next_key;
    use crdb_storage::{Durability, MemoryEngine, WriteBatch};

    use super::*;

    #[test]
    fn a_range_that_serves_its_own_node_is_not_split() {
        let (start_key, replicas) = (layout::tables_span().start, vec![Default::default(); 3]);
        let descriptor = Arc::new(RangeDescriptor { start_key, replicas, ..Default::default() });
        let hot =
            RangeStatus { descriptor, is_leaseholder: true, load: 9_000, ..Default::default() };
        assert!(is_hot(&RangeStatus { local_load: 3_000, ..hot.clone() }, 2_500));
        assert!(!is_hot(&RangeStatus { local_load: 8_000, ..hot }, 2_500));
    }

    #[test]
    fn a_key_inside_a_row_or_between_rows_moves_to_the_start_of_a_row() {
        let row = |id: u8| [layout::index_prefix(104, 1), vec![id]].concat();
        let key = |id, family: u8| [row(id), vec![family]].concat();
        let (engine, mut batch) = (MemoryEngine::new(), WriteBatch::new());
        for key in [key(3, 0), key(3, 1), key(7, 0)] {
            mvcc::put(&mut batch, &key, Timestamp::new(1, 0), Some(b"value"));
        }
        engine.write(&batch, Durability::Buffered).unwrap();
        let from = |start: Vec<u8>| first_row(&engine, &Span::new(start, layout::KEY_MAX)).unwrap();
        assert_eq!(from(key(3, 0)), Some(row(3).into()));
        assert_eq!(from(next_key(&key(3, 0))), Some(row(3).into()));
        assert_eq!(from(row(4)), Some(row(7).into()));
        assert_eq!(from(row(8)), None);
    }
}
