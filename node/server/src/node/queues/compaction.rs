//! The compaction queue: it compacts spans whose files are mostly deleted data, to free disk space.
//!
//! Unlike the other queues it covers every local replica, and sends no requests. It is not notified
//! of deletions. It compares the live bytes of the replicas with the size of the files, so it
//! handles every cause alike, even after a restart:
//!
//! | family | measured for | deleted by |
//! |---|---|---|
//! | state | each replica, and each gap between two | garbage collection, removal of a replica |
//! | lock | the whole store, blob files included | resolution of intents |
//! | raft | the whole store | truncation of logs |
//!
//! One compaction runs at a time, followed by a pause as long as it took. While replicas
//! arrive or leave, the queue waits, since it would rewrite the same files for each of them.

mod dead_space;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use crdb_keys::{Span, layout};
use crdb_raftstore::RangeStatus;
use crdb_rocks::RocksEngine;
use crdb_storage::{Engine as _, Error, Family, FamilySpan, mvcc};
use tokio_util::task::TaskTracker;
use tracing::{info, warn};

use self::dead_space::{DeadSpace, SpanUsage};
use crate::clock::elapsed;
use crate::limits::Limits;
use crate::node::store::disk_space::DiskSpace;
use crate::node::store::engine::DiskStore;
use crate::node::store::snapshot_burst::SnapshotBurst;
use crate::store_file::StoreDir;

/// An engine key above all others.
const ENGINE_KEY_MAX: Bytes = Bytes::from_static(&[0xff; 8]);

/// The queue that compacts deleted data.
pub(crate) struct CompactionQueue {
    pub(crate) store: DiskStore,
    pub(crate) burst: Arc<SnapshotBurst>,
    pub(crate) dir: Arc<StoreDir>,
    pub(crate) tracker: TaskTracker,
    pub(crate) limits: Limits,
}

impl CompactionQueue {
    pub(crate) async fn run(self) {
        let (mut sizes, mut dead) = (SizeCache::default(), DeadSpace::default());
        let mut deferral = Deferral::default();
        loop {
            tokio::time::sleep(self.limits.compaction_scan_interval).await;
            let burst = Arc::clone(&self.burst);
            let receives = self.tracker.spawn_blocking(move || burst.poll(elapsed())).await;
            let (receives, replicas) = (receives.unwrap_or_default(), self.store.range_count());
            let space = DiskSpace::measure(&self.dir, &self.limits).unwrap_or_default();
            let defers = deferral.update(receives, replicas, elapsed(), &self.limits);
            if defers && space.free > 2 * space.reserve {
                continue;
            }
            let (store, mut cache) = (self.store.clone(), std::mem::take(&mut sizes));
            let measured =
                self.tracker.spawn_blocking(move || (cache.measure(&store), cache)).await;
            let usages = match measured {
                Ok((Ok(usages), cache)) => {
                    sizes = cache;
                    usages
                }
                Ok((Err(error), _)) => {
                    warn!(%error, "cannot measure the files of the store");
                    continue;
                }
                Err(_) => continue,
            };
            for span in dead.plan(&usages, space.free, elapsed(), &self.limits) {
                let began = elapsed();
                if let Err(error) = self.compact(span).await {
                    warn!(error, "cannot compact the files of the store");
                }
                tokio::time::sleep(elapsed().saturating_sub(began)).await;
            }
        }
    }

    async fn compact(&self, span: FamilySpan) -> Result<(), String> {
        let engine = self.store.engine().clone();
        let compaction = self.tracker.spawn_blocking(move || -> Result<(), Error> {
            let (began, family, before) = (elapsed(), span.family, engine.file_bytes(span.family)?);
            engine.compact(&span)?;
            let freed_bytes = before.saturating_sub(engine.file_bytes(family)?);
            info!(%family, freed_bytes, took = ?elapsed().saturating_sub(began), "compacted files");
            Ok(())
        });
        let mut running = CancelOnDrop(Some(self.store.engine()));
        let done = compaction.await;
        running.0.take();
        done.map_err(|error| error.to_string())?.map_err(|error| error.to_string())
    }
}

/// The deferral of the queue while replicas move.
#[derive(Default)]
struct Deferral {
    /// The number of replicas at the last update.
    replicas: usize,
    since: Option<Duration>,
}

impl Deferral {
    /// Returns whether the queue should wait: the store `receives` snapshots or is losing replicas,
    /// and the queue has run within `compaction_delay_max`.
    fn update(&mut self, receives: bool, replicas: usize, now: Duration, limits: &Limits) -> bool {
        let loses = replicas < std::mem::replace(&mut self.replicas, replicas);
        let since = self.since.unwrap_or(now);
        let defers = (receives || loses) && now < since + limits.compaction_delay_max;
        self.since = defers.then_some(since);
        defers
    }
}

/// A guard that cancels the running compaction if the queue is dropped, so that a node that stops
/// does not wait for it.
struct CancelOnDrop<'a>(Option<&'a RocksEngine>);

impl Drop for CancelOnDrop<'_> {
    fn drop(&mut self) {
        if let Some(engine) = self.0 {
            engine.cancel_compactions();
        }
    }
}

/// A cache of the on-disk size of spans in the state family. Each estimate reads index blocks, so
/// it is kept until the files change.
#[derive(Default)]
struct SizeCache {
    file_bytes: u64,
    spans: BTreeMap<(Bytes, Bytes), u64>,
}

impl SizeCache {
    /// Measures the whole store, ordered by family and key.
    fn measure(&mut self, store: &DiskStore) -> Result<Vec<SpanUsage>, Error> {
        let (engine, ranges) = (store.engine(), store.ranges());
        let mut known = std::mem::take(&mut self.spans);
        let file_bytes = engine.file_bytes(Family::State)?;
        if std::mem::replace(&mut self.file_bytes, file_bytes) != file_bytes {
            known.clear();
        }
        let mut usages = Vec::new();
        for (span, live) in state_spans(&ranges) {
            let (start, end) = mvcc::engine_span(&span);
            let bounds = (start.clone(), end.clone());
            let disk = match known.get(&bounds) {
                Some(disk) => *disk,
                None => engine.approximate_size(Family::State, &start, &end)?,
            };
            self.spans.insert(bounds, disk);
            usages.push(SpanUsage {
                span: FamilySpan { family: Family::State, start, end },
                live,
                disk,
            });
        }
        let intents = ranges.iter().map(|range| range.stats.intent_bytes.max(0).cast_unsigned());
        let logs = ranges.iter().map(|range| range.log_bytes);
        for (family, live) in [(Family::Lock, intents.sum()), (Family::Raft, logs.sum())] {
            let span = FamilySpan { family, start: Bytes::new(), end: ENGINE_KEY_MAX };
            usages.push(SpanUsage { span, live, disk: engine.file_bytes(family)? });
        }
        Ok(usages)
    }
}

/// Returns the spans of the replicas and the gaps between them in key order, each with the bytes of
/// its versions. Replicas with estimated statistics are omitted.
fn state_spans(ranges: &[RangeStatus]) -> Vec<(Span, u64)> {
    let mut ranges: Vec<&RangeStatus> = ranges.iter().collect();
    ranges.sort_by(|a, b| a.descriptor.start_key.cmp(&b.descriptor.start_key));
    let (mut spans, mut covered) = (Vec::new(), layout::KEY_MIN);
    for range in ranges {
        let (start, end) = (&range.descriptor.start_key, &range.descriptor.end_key);
        if covered < *start {
            spans.push((Span::new(covered.clone(), start.clone()), 0));
        }
        if start < end && !range.estimated {
            spans.push((Span::new(start.clone(), end.clone()), range.stats.version_bytes()));
        }
        covered = covered.max(end.clone());
    }
    if covered < layout::KEY_MAX {
        spans.push((Span::new(covered, layout::KEY_MAX), 0));
    }
    spans
}

#[cfg(test)]
mod tests {
    use crdb_proto::kv::RangeDescriptor;
    use crdb_storage::MvccStats;

    use super::*;

    #[test]
    fn the_queue_waits_while_replicas_move_but_not_forever() {
        let (mut deferral, limits) = (Deferral::default(), Limits::default());
        let mut at = |second, receives, replicas| {
            deferral.update(receives, replicas, Duration::from_secs(second), &limits)
        };
        assert_eq!([at(0, false, 50), at(5, false, 49), at(10, false, 49)], [false, true, false]);
        assert_eq!([at(15, true, 50), at(70, true, 60), at(75, true, 61)], [true, true, false]);
        assert_eq!([at(80, true, 62), at(85, false, 70)], [true, false]);
    }

    #[test]
    fn the_keys_of_removed_replicas_count_as_dead() {
        let range = |start: &'static str, end: &'static str, estimated| {
            let (start_key, end_key) = (start.into(), end.into());
            let descriptor = Arc::new(RangeDescriptor { start_key, end_key, ..Default::default() });
            let stats = MvccStats { val_bytes: 7, intent_bytes: 100, ..MvccStats::default() };
            RangeStatus { descriptor, stats, estimated, ..RangeStatus::default() }
        };
        let ranges = [range("m", "n", false), range("c", "d", true), range("b", "c", false)];
        let expected = [
            (Span::new(layout::KEY_MIN, "b"), 0),
            (Span::new("b", "c"), 7),
            (Span::new("d", "m"), 0),
            (Span::new("m", "n"), 7),
            (Span::new("n", layout::KEY_MAX), 0),
        ];
        assert_eq!(state_spans(&ranges), expected);
    }
}
