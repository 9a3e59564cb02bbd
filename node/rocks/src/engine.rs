//! The engine handle: opening, writes, and size and memory statistics.

use std::io;
use std::path::Path;
use std::sync::{Arc, OnceLock};

use crdb_storage::{Durability, Engine, Error, Family, WriteBatch};
use rocksdb::{
    Cache, ColumnFamily, ColumnFamilyDescriptor, DB, DBPinnableSlice, DBRawIterator, FlushOptions,
    Options, ReadOptions, WriteOptions,
};

use crate::damage::DamageMark;
use crate::database::Database;
use crate::files::RocksFiles;
use crate::open_check;
use crate::options::{MIB, RocksOptions, db_options, family_options};
use crate::read::{Source, impl_reader};
use crate::snapshot::{RocksSnapshot, SnapshotPool};

/// A store on disk. Clones share the database, which closes when the last clone and the last
/// snapshot are dropped.
#[derive(Clone)]
pub struct RocksEngine {
    pub(crate) inner: Arc<Database>,
}

/// The memory usage of a [`RocksEngine`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RocksMemory {
    /// Bytes used by the block cache.
    pub cache_bytes: u64,
    /// Bytes of the block cache that readers have pinned.
    pub pinned_bytes: u64,
    /// Bytes of memtables that are not flushed yet, or that a reader still pins.
    pub write_buffer_bytes: u64,
}

impl RocksEngine {
    /// Opens the store at `path`, or creates an empty one.
    pub fn open(path: &Path, options: &RocksOptions) -> Result<Self, Error> {
        let cache = Cache::new_lru_cache(MIB);
        open_check::check(path, &db_options(options), family_descriptors(&cache))?;
        let damage = DamageMark::load(path, true);
        let engine = Self::open_with(path, options, damage, |db, families| {
            DB::open_cf_descriptors(db, path, families)
        })?;
        open_check::finish(path).map(|()| engine)
    }

    /// Opens the store at `path` without locking it or changing a file. May fail if another process
    /// replaces files at the same time.
    pub fn open_read_only(path: &Path) -> Result<Self, Error> {
        // The library would create a missing directory.
        std::fs::metadata(path).map_err(|error| open_error(path, &error.to_string()))?;
        let damage = DamageMark::load(path, false);
        Self::open_with(path, &RocksOptions::default(), damage, |db, families| {
            DB::open_cf_descriptors_read_only(db, path, families, false)
        })
    }

    /// Whether the store at `path` has a file of its write-ahead log, as every opened store does.
    /// RocksDB opens a store without one, and silently lacks the writes since its last flush.
    pub fn has_write_ahead_log(path: &Path) -> io::Result<bool> {
        open_check::has_file(path, &["log"])
    }

    fn open_with(
        path: &Path,
        options: &RocksOptions,
        damage: DamageMark,
        open: impl FnOnce(&Options, Vec<ColumnFamilyDescriptor>) -> Result<DB, rocksdb::Error>,
    ) -> Result<Self, Error> {
        // An estimated entry charge of 0 lets the cache size its table automatically.
        let cache = Cache::new_hyper_clock_cache(options.cache_bytes.max(MIB), 0);
        let db = open(&db_options(options), family_descriptors(&cache))
            .map_err(|error| open_error(path, error.as_ref()))?;
        let inner = Database {
            pool: SnapshotPool::default(),
            db,
            cache,
            path: path.to_owned(),
            ingest_file_bytes: options.ingest_file_bytes,
            poisoned: OnceLock::new(),
            damage,
        };
        Ok(Self { inner: Arc::new(inner) })
    }

    /// The directory of the store.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.inner.path
    }

    /// Whether a read has ever met a damaged file. Such a store fails once a compaction does.
    #[must_use]
    pub fn is_damaged(&self) -> bool {
        self.inner.damage.is_set()
    }

    /// Returns the size of the live files and memtables, excluding the write-ahead log.
    pub fn disk_bytes(&self) -> Result<u64, Error> {
        self.sum(&[
            "rocksdb.live-sst-files-size",
            "rocksdb.live-blob-file-size",
            "rocksdb.cur-size-all-mem-tables",
        ])
    }

    /// Returns the number of L0 files in all families. Every read has to consult all L0 files of
    /// its family.
    pub fn level0_files(&self) -> Result<u64, Error> {
        self.sum(&["rocksdb.num-files-at-level0"])
    }

    /// Returns the current memory usage.
    pub fn memory(&self) -> Result<RocksMemory, Error> {
        let bytes = |bytes: usize| u64::try_from(bytes).unwrap_or(u64::MAX);
        Ok(RocksMemory {
            cache_bytes: bytes(self.inner.cache.get_usage()),
            pinned_bytes: bytes(self.inner.cache.get_pinned_usage()),
            write_buffer_bytes: self.sum(&["rocksdb.size-all-mem-tables"])?,
        })
    }

    /// Sums RocksDB properties over all families.
    fn sum(&self, properties: &[&str]) -> Result<u64, Error> {
        Family::ALL.into_iter().map(|family| self.sum_of(family, properties)).sum()
    }

    pub(crate) fn sum_of(&self, family: Family, properties: &[&str]) -> Result<u64, Error> {
        let mut total = 0;
        for property in properties {
            let value = self.inner.db.property_int_value_cf(self.inner.family(family), *property);
            total += value.map_err(|it| self.inner.damage.read_error(it))?.unwrap_or(0);
        }
        Ok(total)
    }
}

fn family_descriptors(cache: &Cache) -> Vec<ColumnFamilyDescriptor> {
    let families = Family::ALL
        .map(|family| ColumnFamilyDescriptor::new(family.name(), family_options(family, cache)));
    // RocksDB always opens the column family called `default`, although we do not use it.
    let default = ColumnFamilyDescriptor::new("default", Options::default());
    families.into_iter().chain([default]).collect()
}

fn open_error(path: &Path, message: &str) -> Error {
    let path = path.to_owned();
    // Only the message distinguishes a held lock file from other I/O errors.
    if message.contains("lock hold by current process") || message.contains("While lock file") {
        Error::Locked { path }
    } else {
        Error::Open { path, message: message.to_owned() }
    }
}

impl Engine for RocksEngine {
    type Snapshot = RocksSnapshot;
    type Files = RocksFiles;

    fn snapshot(&self) -> RocksSnapshot {
        RocksSnapshot::long_lived(Arc::clone(&self.inner))
    }

    fn short_lived_snapshot(&self) -> RocksSnapshot {
        RocksSnapshot::short_lived(Arc::clone(&self.inner))
    }

    fn uncached_snapshot(&self) -> RocksSnapshot {
        RocksSnapshot::uncached(Arc::clone(&self.inner))
    }

    fn write(&self, batch: &WriteBatch, sync: Durability) -> Result<(), Error> {
        self.inner.check_poison()?;
        let encoded = (!batch.is_empty()).then(|| self.inner.encode(batch));
        // RocksDB skips an empty batch, including its sync.
        let result = match (encoded.filter(|it| !it.is_empty()), sync) {
            (Some(encoded), _) => {
                let mut options = WriteOptions::default();
                options.set_sync(sync == Durability::Synced);
                let written = self.inner.db.write_opt(encoded, &options);
                self.inner.pool.invalidate();
                written
            }
            (None, Durability::Synced) => self.inner.db.flush_wal(true),
            (None, Durability::Buffered) => Ok(()),
        };
        result.map_err(|error| self.inner.poison(&error))
    }

    fn approximate_size(&self, family: Family, start: &[u8], end: &[u8]) -> Result<u64, Error> {
        let ranges = [rocksdb::Range::new(start, end)];
        let sizes = self.inner.db.get_approximate_sizes_cf(self.inner.family(family), &ranges);
        Ok(sizes.first().copied().unwrap_or(0))
    }

    fn flush(&self) -> Result<(), Error> {
        self.inner.check_poison()?;
        let families = Family::ALL.map(|family| self.inner.family(family));
        let result = self.inner.db.flush_cfs_opt(&families.each_ref(), &FlushOptions::default());
        self.inner.pool.invalidate();
        result.map_err(|error| self.inner.poison(&error))
    }

    fn create_files(&self, id: u64) -> Result<RocksFiles, Error> {
        self.inner.begin_files(id)
    }

    fn files(&self) -> Result<Vec<u64>, Error> {
        self.inner.find_files()
    }

    fn remove_files(&self, id: u64) -> Result<(), Error> {
        self.inner.drop_files(id)
    }

    fn ingest(&self, id: u64, family: Family) -> Result<(), Error> {
        self.inner.check_poison()?;
        let result = self.inner.ingest_links(id, family);
        self.inner.pool.invalidate();
        result
    }
}

impl Source for RocksEngine {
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
        self.inner.db.get_pinned_cf(cf, key)
    }

    fn iterator(&self, cf: &ColumnFamily, options: ReadOptions) -> DBRawIterator<'_> {
        self.inner.db.raw_iterator_cf_opt(cf, options)
    }
}

impl_reader!(RocksEngine);

#[cfg(test)]
mod tests {
    use std::fs;
    use std::ops::ControlFlow;
    use std::path::PathBuf;

    use bytes::Bytes;
    use crdb_storage::Reader as _;

    use super::*;

    fn open(path: &Path) -> Result<RocksEngine, Error> {
        let options =
            RocksOptions { cache_bytes: 8 * MIB, background_jobs: 1, ..RocksOptions::default() };
        RocksEngine::open(path, &options)
    }

    fn one(key: &str, value: &str) -> WriteBatch {
        let mut batch = WriteBatch::new();
        batch.put(Family::State, key.to_owned(), value.to_owned());
        batch
    }

    #[test]
    fn a_store_can_be_reopened_but_not_opened_twice() {
        let directory = tempfile::TempDir::new().unwrap();
        let engine = open(directory.path()).unwrap();
        engine.write(&one("a", "1"), Durability::Synced).unwrap();
        let error = open(directory.path()).err().unwrap();
        assert!(matches!(error, Error::Locked { .. }), "{error}");
        // A snapshot keeps the store open. Dropping it releases the lock.
        let snapshot = engine.snapshot();
        drop(engine);
        assert!(open(directory.path()).is_err());
        assert_eq!(snapshot.get(Family::State, b"a").unwrap().unwrap(), "1");
        drop(snapshot);
        let engine = open(directory.path()).unwrap();
        assert_eq!(engine.get(Family::State, b"a").unwrap().unwrap(), "1");
        assert!(engine.disk_bytes().unwrap() > 0);
        assert!(engine.memory().unwrap().write_buffer_bytes > 0);
    }

    /// The files in `directory` whose names contain `part`, oldest first.
    fn files_named(directory: &Path, part: &str) -> Vec<PathBuf> {
        let entries = fs::read_dir(directory).unwrap().map(Result::unwrap);
        let named = entries.filter(|entry| entry.file_name().to_string_lossy().contains(part));
        let mut files: Vec<PathBuf> = named.map(|entry| entry.path()).collect();
        files.sort();
        files
    }

    #[test]
    fn log_files_are_not_recycled() {
        let directory = tempfile::TempDir::new().unwrap();
        let engine = open(directory.path()).unwrap();
        let options = files_named(directory.path(), "OPTIONS").pop().unwrap();
        assert!(fs::read_to_string(options).unwrap().contains(" recycle_log_file_num=0\n"));
        for _ in 0..4 {
            engine.write(&one("a", &"x".repeat(100_000)), Durability::Synced).unwrap();
            engine.flush().unwrap();
        }
        let newest = files_named(directory.path(), ".log").pop().unwrap();
        assert_eq!(fs::metadata(newest).unwrap().len(), 0);
    }

    #[test]
    fn a_store_whose_log_files_were_recycled_opens_with_all_its_writes() {
        let (directory, crashed) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let path = directory.path();
        let damage = DamageMark::load(path, true);
        let old = RocksEngine::open_with(path, &RocksOptions::default(), damage, |db, families| {
            let mut db = db.clone();
            db.set_recycle_log_file_num(4);
            DB::open_cf_descriptors(&db, path, families)
        })
        .unwrap();
        for _ in 0..3 {
            old.write(&one("a", &"x".repeat(100_000)), Durability::Synced).unwrap();
            old.flush().unwrap();
        }
        old.write(&one("b", "in the log"), Durability::Synced).unwrap();
        // A clean close would truncate the stale tail.
        for file in files_named(path, "") {
            fs::copy(&file, crashed.path().join(file.file_name().unwrap())).unwrap();
        }
        let newest = files_named(crashed.path(), ".log").pop().unwrap();
        assert!(fs::metadata(newest).unwrap().len() > 100_000, "the log has no stale tail");

        let engine = open(crashed.path()).unwrap();
        engine.write(&one("c", "written later"), Durability::Synced).unwrap();
        drop(engine);
        let engine = open(crashed.path()).unwrap();
        let length = |key: &[u8]| engine.get(Family::State, key).unwrap().unwrap().len();
        assert_eq!([length(b"a"), length(b"b"), length(b"c")], [100_000, 10, 13]);
    }

    #[test]
    fn a_slow_disk_does_not_stall_writes() {
        for family in Family::ALL {
            let directory = tempfile::TempDir::new().unwrap();
            let engine = open(directory.path()).unwrap();
            // Stop flushes, so that full memtables pile up.
            engine.inner.db.cancel_all_background_work(true);
            let value = Bytes::from(vec![7; MIB]);
            for at in 0..100_u8 {
                let mut batch = WriteBatch::new();
                batch.put(family, vec![at; 16], value.clone());
                engine.write(&batch, Durability::Buffered).unwrap();
            }
        }
    }

    #[test]
    fn l0_files_are_counted_and_do_not_throttle_writes() {
        let directory = tempfile::TempDir::new().unwrap();
        let engine = open(directory.path()).unwrap();
        // Simulate a backlog of compactions.
        engine.defer_level0_compactions(Some(30)).unwrap();
        for _ in 0..25 {
            engine.write(&one("a", "1"), Durability::Buffered).unwrap();
            engine.flush().unwrap();
        }
        assert_eq!(engine.level0_files().unwrap(), 25);
        assert_eq!(engine.sum(&["rocksdb.actual-delayed-write-rate"]).unwrap(), 0);
        engine.defer_level0_compactions(None).unwrap();
        engine.inner.db.wait_for_compact(&rocksdb::WaitForCompactOptions::default()).unwrap();
        assert_eq!(engine.level0_files().unwrap(), 0);
    }

    #[test]
    fn damaged_files_are_reported() {
        let directory = tempfile::TempDir::new().unwrap();
        let engine = open(directory.path()).unwrap();
        for at in 0..100 {
            engine
                .write(&one(&format!("key-{at:04}"), &"x".repeat(200)), Durability::Buffered)
                .unwrap();
        }
        engine.flush().unwrap();
        drop(engine);
        let table = fs::read_dir(directory.path())
            .unwrap()
            .map(|entry| entry.unwrap().path())
            .find(|path| path.extension().is_some_and(|extension| extension == "sst"))
            .unwrap();
        let mut bytes = fs::read(&table).unwrap();
        bytes[20..60].fill(0xa5);
        fs::write(&table, bytes).unwrap();
        let engine = open(directory.path()).unwrap();
        assert!(!engine.is_damaged());
        let mut rows = 0;
        let error = engine
            .scan(Family::State, b"", b"z", &mut |_, _| {
                rows += 1;
                Ok(ControlFlow::Continue(()))
            })
            .unwrap_err();
        assert!(matches!(error, Error::Corrupt { .. }), "{error} after {rows} rows");
        assert!(engine.is_damaged());
        drop(engine);
        let engine = open(directory.path()).unwrap();
        assert!(engine.is_damaged(), "the mark outlasts a restart");
        // A failed read does not stop the store. A compaction does, even of deleted entries.
        let mut batch = WriteBatch::new();
        batch.delete_range(Family::State, "a", "z");
        engine.write(&batch, Durability::Synced).unwrap();
        let (family, start, end) = (Family::State, "a".into(), "z".into());
        drop(engine.compact(&crdb_storage::FamilySpan { family, start, end }));
        let error = engine.write(&one("a", "1"), Durability::Synced).unwrap_err();
        assert!(error.to_string().contains("replace this node"), "{error}");
        drop(engine);

        fs::write(directory.path().join("CURRENT"), "nonsense").unwrap();
        let error = open(directory.path()).err().unwrap();
        assert!(matches!(error, Error::Open { .. }), "{error}");
        assert!(error.to_string().contains(&*directory.path().to_string_lossy()), "{error}");
    }
}
