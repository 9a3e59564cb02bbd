//! RocksDB snapshots, and a pool that reuses them between writes.
//!
//! Creating and dropping an iterator costs about as much as a seek. A short-lived snapshot
//! therefore keeps the iterator of its point reads, and both go to a pool when it is dropped. The
//! pool does not cache rows: each read still seeks.
//!
//! ```text
//! short_lived ── pooled or new snapshot ─▶ reads ─▶ drop ── no write since ─▶ pool
//! write, ingest, flush ─▶ invalidate: the pool is emptied
//! ```
//!
//! Invariants:
//! 1. A pooled snapshot contains every write that has returned: the write count is read before the
//!    snapshot is taken, and a write increments the count and empties the pool before it returns.
//! 2. The pool holds no more snapshots than were in use at one time.
//! 3. A long-lived snapshot keeps no iterator, which would pin memtables and files.

use std::sync::Arc;

use crdb_storage::{Error, Family};
use parking_lot::Mutex;
use rocksdb::{ColumnFamily, DBPinnableSlice, DBRawIterator, ReadOptions, Snapshot};

use crate::damage::DamageMark;
use crate::database::Database;
use crate::read::{EntryResult, Source, impl_reader, versions_options};

/// A snapshot of a [`RocksEngine`](crate::RocksEngine). It keeps the database open.
pub struct RocksSnapshot {
    // Declared before `inner`, which it borrows from, so that it is dropped first. Only `drop`
    // takes it out.
    raw: Option<RawSnapshot>,
    /// For a short-lived snapshot, the write count just before it was taken.
    writes: Option<u64>,
    fills_cache: bool,
    inner: Arc<Database>,
}

struct RawSnapshot {
    // Declared before `snapshot`, which it reads, so that it is dropped first.
    versions: Mutex<Option<DBRawIterator<'static>>>,
    /// The options of all point reads, which refer to `snapshot`.
    point_reads: ReadOptions,
    snapshot: Snapshot<'static>,
}

/// The short-lived snapshots that are unused and still up to date.
#[derive(Default)]
pub(crate) struct SnapshotPool(Mutex<PoolState>);

#[derive(Default)]
struct PoolState {
    /// The number of changes to the store so far.
    writes: u64,
    pool: Vec<RawSnapshot>,
}

impl SnapshotPool {
    /// Empties the pool. Must be called after each change to the store, before the change returns.
    pub(crate) fn invalidate(&self) {
        let mut current = self.0.lock();
        current.writes += 1;
        let outdated = std::mem::take(&mut current.pool);
        drop(current);
        drop(outdated);
    }
}

impl RawSnapshot {
    /// Takes a snapshot. The caller must keep it only in `inner`, or next to an `Arc` of `inner`.
    fn take(inner: &Arc<Database>) -> Self {
        let snapshot: Snapshot<'_> = inner.db.snapshot();
        #[expect(unsafe_code, reason = "a snapshot that owns its store needs a self-reference")]
        // SAFETY: the snapshot refers to the `DB` inside `inner`. It is on the heap behind the
        // `Arc`, so it does not move. A `RawSnapshot` lives in a `RocksSnapshot` or in the pool,
        // and the field order drops both before the `DB`. The longer lifetime never leaves this
        // module.
        let snapshot = unsafe { std::mem::transmute::<Snapshot<'_>, Snapshot<'static>>(snapshot) };
        let mut point_reads = ReadOptions::default();
        point_reads.set_snapshot(&snapshot);
        Self { versions: Mutex::new(None), point_reads, snapshot }
    }

    fn new_versions(&self, inner: &Database) -> DBRawIterator<'static> {
        let cf = inner.family(Family::State);
        let versions = self.snapshot.raw_iterator_cf_opt(cf, versions_options());
        #[expect(unsafe_code, reason = "the iterator is stored next to the snapshot that it reads")]
        // SAFETY: the iterator points to RocksDB's own snapshot and store, not into `self`, which
        // may move. It is kept only in `self.versions`, which is dropped before the snapshot.
        unsafe {
            std::mem::transmute::<DBRawIterator<'_>, DBRawIterator<'static>>(versions)
        }
    }
}

impl RocksSnapshot {
    pub(crate) fn long_lived(inner: Arc<Database>) -> Self {
        Self { raw: Some(RawSnapshot::take(&inner)), writes: None, fills_cache: true, inner }
    }

    pub(crate) fn uncached(inner: Arc<Database>) -> Self {
        Self { raw: Some(RawSnapshot::take(&inner)), writes: None, fills_cache: false, inner }
    }

    pub(crate) fn short_lived(inner: Arc<Database>) -> Self {
        let mut current = inner.pool.0.lock();
        let (writes, pooled) = (current.writes, current.pool.pop());
        drop(current);
        let raw = pooled.unwrap_or_else(|| RawSnapshot::take(&inner));
        Self { raw: Some(raw), writes: Some(writes), fills_cache: true, inner }
    }

    fn raw(&self) -> &RawSnapshot {
        self.raw.as_ref().expect("only drop takes it out")
    }
}

impl Drop for RocksSnapshot {
    fn drop(&mut self) {
        let mut current = self.inner.pool.0.lock();
        if self.writes == Some(current.writes) {
            current.pool.extend(self.raw.take());
        }
    }
}

impl Source for RocksSnapshot {
    fn family(&self, family: Family) -> &ColumnFamily {
        self.inner.family(family)
    }

    fn damage(&self) -> &DamageMark {
        &self.inner.damage
    }

    fn value(
        &self,
        cf: &ColumnFamily,
        key: &[u8],
    ) -> Result<Option<DBPinnableSlice<'_>>, rocksdb::Error> {
        self.inner.db.get_pinned_cf_opt(cf, key, &self.raw().point_reads)
    }

    fn iterator(&self, cf: &ColumnFamily, mut options: ReadOptions) -> DBRawIterator<'_> {
        options.fill_cache(self.fills_cache);
        self.raw().snapshot.raw_iterator_cf_opt(cf, options)
    }

    fn with_versions(
        &self,
        read: impl FnOnce(&mut DBRawIterator<'_>) -> EntryResult,
    ) -> EntryResult {
        let raw = self.raw();
        let kept = raw.versions.lock().take();
        let mut versions = kept.unwrap_or_else(|| raw.new_versions(&self.inner));
        let found = read(&mut versions);
        if self.writes.is_some() && found.is_ok() {
            *raw.versions.lock() = Some(versions);
        }
        found
    }
}

impl_reader!(RocksSnapshot);

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering};

    use crdb_keys::{Span, Timestamp};
    use crdb_storage::{
        Durability, Engine as _, Family, FamilySpan, Reader, SpanWriter, WriteBatch, mvcc,
    };

    use crate::{RocksEngine, RocksOptions};

    fn open() -> (RocksEngine, tempfile::TempDir) {
        let directory = tempfile::TempDir::new().unwrap();
        (RocksEngine::open(directory.path(), &RocksOptions::default()).unwrap(), directory)
    }

    fn put(engine: &RocksEngine, key: &[u8], number: u64) {
        let mut batch = WriteBatch::new();
        let value = number.to_string();
        mvcc::put(&mut batch, key, Timestamp::new(number, 0), Some(value.as_bytes()));
        engine.write(&batch, Durability::Buffered).unwrap();
    }

    fn get(reader: &impl Reader, key: &[u8]) -> Option<u64> {
        let value = mvcc::get(reader, key, Timestamp::MAX).unwrap()?;
        Some(String::from_utf8_lossy(&value).parse().unwrap())
    }

    fn pool(engine: &RocksEngine) -> usize {
        engine.inner.pool.0.lock().pool.len()
    }

    #[test]
    fn a_short_lived_snapshot_is_reused_until_the_next_write() {
        let (engine, _directory) = open();
        put(&engine, b"a", 1);
        put(&engine, b"c", 2);
        engine.flush().unwrap();
        for (key, expected) in [(b"c", Some(2)), (b"b", None), (b"a", Some(1)), (b"d", None)] {
            assert_eq!(get(&engine.short_lived_snapshot(), key), expected);
            assert_eq!(pool(&engine), 1);
        }
        let held = engine.short_lived_snapshot();
        assert_eq!(get(&engine.short_lived_snapshot(), b"a"), Some(1));
        put(&engine, b"a", 3);
        assert_eq!((pool(&engine), get(&held, b"a")), (0, Some(1)));
        drop(held);
        assert_eq!(pool(&engine), 0, "it lacks a write");
        assert_eq!(get(&engine.short_lived_snapshot(), b"a"), Some(3));
    }

    #[test]
    fn a_scan_of_an_uncached_snapshot_leaves_the_block_cache_alone() {
        let (engine, _directory) = open();
        let mut batch = WriteBatch::new();
        (0..=u8::MAX).for_each(|key| batch.put(Family::State, vec![key; 16], vec![key; 8 << 10]));
        engine.write(&batch, Durability::Buffered).unwrap();
        engine.flush().unwrap();
        let cached_after = |snapshot: super::RocksSnapshot| {
            let next = std::ops::ControlFlow::Continue(());
            snapshot.scan(Family::State, b"", &[u8::MAX; 17], &mut |_, _| Ok(next)).unwrap();
            engine.memory().unwrap().cache_bytes
        };
        let uncached = cached_after(engine.uncached_snapshot());
        assert!(cached_after(engine.snapshot()) > uncached + (1 << 20));
    }

    #[test]
    fn a_short_lived_snapshot_sees_ingested_files() {
        let (engine, _directory) = open();
        put(&engine, b"a", 1);
        let (start, end) = mvcc::engine_span(&Span::point("a"));
        let spans = vec![FamilySpan { family: Family::State, start, end }];
        SpanWriter::create(&engine, 1, spans).unwrap().finish().unwrap();
        assert_eq!(get(&engine.short_lived_snapshot(), b"a"), Some(1));
        engine.ingest(1, Family::State).unwrap();
        assert_eq!(get(&engine.short_lived_snapshot(), b"a"), None);
    }

    #[test]
    fn a_long_lived_snapshot_keeps_no_iterator_and_the_pool_does_not_keep_the_store_open() {
        let (engine, directory) = open();
        put(&engine, b"a", 1);
        assert_eq!(get(&engine.short_lived_snapshot(), b"a"), Some(1));
        let long_lived = engine.snapshot();
        assert_eq!(get(&long_lived, b"a"), Some(1));
        assert!(long_lived.raw().versions.lock().is_none());
        drop(long_lived);
        assert_eq!(pool(&engine), 1);
        drop(engine);
        RocksEngine::open(directory.path(), &RocksOptions::default()).unwrap();
    }

    #[test]
    fn a_short_lived_snapshot_sees_every_write_that_has_returned() {
        const WRITES: u64 = 20_000;
        let (engine, _directory) = open();
        let written = AtomicU64::new(0);
        std::thread::scope(|scope| {
            for _ in 0..3 {
                scope.spawn(|| {
                    let mut least = 0;
                    while least < WRITES {
                        least = written.load(Ordering::SeqCst);
                        let read = get(&engine.short_lived_snapshot(), b"a").unwrap_or(0);
                        assert!(read >= least, "read {read} after write {least}");
                    }
                });
            }
            for number in 1..=WRITES {
                put(&engine, b"a", number);
                written.store(number, Ordering::SeqCst);
            }
        });
    }
}
