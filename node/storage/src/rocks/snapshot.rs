//! Snapshots of the store on disk, and their reuse.
//!
//! To make and drop an iterator costs about as much as its seek. So a brief snapshot keeps the
//! iterator of its point reads, and when it is dropped both wait as a spare for the next reader.
//! This is no cache of rows: each read still seeks.
//!
//! ```text
//! brief ── takes a spare, or a new one ─▶ reads ─▶ drop ── no write since ─▶ spares
//! write, ingest, flush ─▶ outdate: all spares go
//! ```
//!
//! Invariants:
//! 1. A spare has every write that has returned: the count of writes is read before its snapshot is
//!    taken, and a write raises the count and drops the spares before it returns.
//! 2. There are no more spares than brief snapshots were held at one time.
//! 3. A lasting snapshot keeps no iterator, which would hold on to write buffers and files.

use std::sync::Arc;

use parking_lot::Mutex;
use rocksdb::{ColumnFamily, DBPinnableSlice, DBRawIterator, ReadOptions, Snapshot};

use super::Inner;
use super::read::{Found, Source, versions_options};
use crate::Family;

/// A frozen state of a [`RocksEngine`](super::RocksEngine), which it keeps open.
pub struct RocksSnapshot {
    // Dropped before `inner`, which it refers to. Taken out only by `drop`.
    frozen: Option<Frozen>,
    /// Of a brief one: the count of writes before it was taken.
    writes: Option<u64>,
    inner: Arc<Inner>,
}

struct Frozen {
    // Dropped before `snapshot`, which it reads.
    versions: Mutex<Option<DBRawIterator<'static>>>,
    snapshot: Snapshot<'static>,
}

/// The brief snapshots that nobody holds and that are up to date.
#[derive(Default)]
pub(super) struct Spares(Mutex<Current>);

#[derive(Default)]
struct Current {
    /// How often the store has changed.
    writes: u64,
    spares: Vec<Frozen>,
}

impl Spares {
    /// To be called after each change of the store, before its caller hears of it.
    pub(super) fn outdate(&self) {
        let mut current = self.0.lock();
        current.writes += 1;
        let outdated = std::mem::take(&mut current.spares);
        drop(current);
        drop(outdated);
    }
}

impl Frozen {
    /// The caller keeps it only in `inner`, or beside an `Arc` of it.
    fn take(inner: &Arc<Inner>) -> Self {
        let snapshot: Snapshot<'_> = inner.db.snapshot();
        #[expect(unsafe_code, reason = "a snapshot that owns its store needs a self-reference")]
        // SAFETY: the snapshot refers to the `DB` inside `inner`. It is on the heap behind the
        // `Arc`, so it does not move. A `Frozen` lies in a `RocksSnapshot` or in the spares, and
        // the order of fields drops both before the `DB`. The longer lifetime never leaves this
        // module.
        let snapshot = unsafe { std::mem::transmute::<Snapshot<'_>, Snapshot<'static>>(snapshot) };
        Self { versions: Mutex::new(None), snapshot }
    }

    fn new_versions(&self, inner: &Inner) -> DBRawIterator<'static> {
        let cf = inner.family(Family::State);
        let versions = self.snapshot.raw_iterator_cf_opt(cf, versions_options());
        #[expect(unsafe_code, reason = "the iterator lies beside the snapshot that it reads")]
        // SAFETY: the iterator points to RocksDB's own snapshot and store, not into `self`, which
        // may move. It is kept only in `self.versions`, which is dropped before the snapshot.
        unsafe {
            std::mem::transmute::<DBRawIterator<'_>, DBRawIterator<'static>>(versions)
        }
    }
}

impl RocksSnapshot {
    pub(super) fn lasting(inner: Arc<Inner>) -> Self {
        Self { frozen: Some(Frozen::take(&inner)), writes: None, inner }
    }

    pub(super) fn brief(inner: Arc<Inner>) -> Self {
        let mut current = inner.spares.0.lock();
        let (writes, spare) = (current.writes, current.spares.pop());
        drop(current);
        let frozen = spare.unwrap_or_else(|| Frozen::take(&inner));
        Self { frozen: Some(frozen), writes: Some(writes), inner }
    }

    fn frozen(&self) -> &Frozen {
        self.frozen.as_ref().expect("only drop takes it out")
    }
}

impl Drop for RocksSnapshot {
    fn drop(&mut self) {
        let mut current = self.inner.spares.0.lock();
        if self.writes == Some(current.writes) {
            current.spares.extend(self.frozen.take());
        }
    }
}

impl Source for RocksSnapshot {
    fn inner(&self) -> &Inner {
        &self.inner
    }

    fn value(
        &self,
        cf: &ColumnFamily,
        key: &[u8],
    ) -> Result<Option<DBPinnableSlice<'_>>, rocksdb::Error> {
        self.frozen().snapshot.get_pinned_cf(cf, key)
    }

    fn iterator(&self, cf: &ColumnFamily, options: ReadOptions) -> DBRawIterator<'_> {
        self.frozen().snapshot.raw_iterator_cf_opt(cf, options)
    }

    fn with_versions(&self, read: impl FnOnce(&mut DBRawIterator<'_>) -> Found) -> Found {
        let frozen = self.frozen();
        let kept = frozen.versions.lock().take();
        let mut versions = kept.unwrap_or_else(|| frozen.new_versions(&self.inner));
        let found = read(&mut versions);
        if self.writes.is_some() && found.is_ok() {
            *frozen.versions.lock() = Some(versions);
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering};

    use crdb_keys::{Span, Timestamp};

    use crate::{
        Durability, Engine as _, Family, FamilySpan, Reader, RocksEngine, RocksOptions, SpanWriter,
        WriteBatch, mvcc,
    };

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

    fn spares(engine: &RocksEngine) -> usize {
        engine.inner.spares.0.lock().spares.len()
    }

    #[test]
    fn a_brief_snapshot_is_used_again_until_the_next_write() {
        let (engine, _directory) = open();
        put(&engine, b"a", 1);
        put(&engine, b"c", 2);
        engine.flush().unwrap();
        for (key, expected) in [(b"c", Some(2)), (b"b", None), (b"a", Some(1)), (b"d", None)] {
            assert_eq!(get(&engine.brief_snapshot(), key), expected);
            assert_eq!(spares(&engine), 1);
        }
        let held = engine.brief_snapshot();
        assert_eq!(get(&engine.brief_snapshot(), b"a"), Some(1));
        put(&engine, b"a", 3);
        assert_eq!((spares(&engine), get(&held, b"a")), (0, Some(1)));
        drop(held);
        assert_eq!(spares(&engine), 0, "it lacks a write");
        assert_eq!(get(&engine.brief_snapshot(), b"a"), Some(3));
    }

    #[test]
    fn a_brief_snapshot_has_the_files_that_were_taken_in() {
        let (engine, _directory) = open();
        put(&engine, b"a", 1);
        let (start, end) = mvcc::engine_span(&Span::point("a"));
        let spans = vec![FamilySpan { family: Family::State, start, end }];
        SpanWriter::create(&engine, 1, spans).unwrap().finish().unwrap();
        assert_eq!(get(&engine.brief_snapshot(), b"a"), Some(1));
        engine.ingest(1, Family::State).unwrap();
        assert_eq!(get(&engine.brief_snapshot(), b"a"), None);
    }

    #[test]
    fn a_lasting_snapshot_keeps_no_iterator_and_a_spare_does_not_keep_the_store_open() {
        let (engine, directory) = open();
        put(&engine, b"a", 1);
        assert_eq!(get(&engine.brief_snapshot(), b"a"), Some(1));
        let lasting = engine.snapshot();
        assert_eq!(get(&lasting, b"a"), Some(1));
        assert!(lasting.frozen().versions.lock().is_none());
        drop(lasting);
        assert_eq!(spares(&engine), 1);
        drop(engine);
        RocksEngine::open(directory.path(), &RocksOptions::default()).unwrap();
    }

    #[test]
    fn no_brief_snapshot_lacks_a_write_that_has_returned() {
        const WRITES: u64 = 20_000;
        let (engine, _directory) = open();
        let written = AtomicU64::new(0);
        std::thread::scope(|scope| {
            for _ in 0..3 {
                scope.spawn(|| {
                    let mut least = 0;
                    while least < WRITES {
                        least = written.load(Ordering::SeqCst);
                        let read = get(&engine.brief_snapshot(), b"a").unwrap_or(0);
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
