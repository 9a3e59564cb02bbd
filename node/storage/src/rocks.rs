//! The engine on disk: one RocksDB with a column family for each [`Family`].
//!
//! Every write goes through the write-ahead log.
//!
//! Invariants:
//! 1. The filter of the state family sees a key without its 12 bytes of version, so one look-up
//!    answers for all versions of a user key. Scans over more than one user key never ask it.
//! 2. After a failed write or sync the handle refuses writes until the process is gone.
//! 3. Files of the write-ahead log are not recycled. Recovery takes the stale tail of a recycled
//!    file for corruption, and replays the next file only if the sequence numbers have no gap. An
//!    ingestion leaves such a gap, so synced writes would be dropped without an error.

mod compact;
mod files;
mod read;
mod snapshot;

use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use rocksdb::{
    BlockBasedOptions, Cache, ColumnFamily, ColumnFamilyDescriptor, DB, DBCompressionType,
    FlushOptions, LogLevel, Options, SliceTransform, WriteOptions,
};

pub use self::files::RocksFiles;
pub use self::snapshot::RocksSnapshot;
use self::snapshot::Spares;
use crate::batch::Op;
use crate::mvcc::VERSION_LEN;
use crate::{Durability, Engine, Error, Family, WriteBatch};

const MIB: usize = 1 << 20;

/// Bytes of a block of versions. With RocksDB's 4 KiB a scan asks the cache every 30 small rows,
/// and each point read searches an index that is four times as large.
const STATE_BLOCK_BYTES: usize = 16 << 10;

/// Bytes from which on the value of an intent is kept beside the sorted files.
const LARGE_INTENT: u64 = 1 << 10;

/// A quarter of so many neighbours that are removals is worth a compaction of locks.
const REMOVALS_WINDOW: usize = 512;

/// Range deletions at which a write buffer is flushed. After each new one, the next read sorts all
/// of them again.
const RANGE_DELETIONS_MAX: u32 = 2_000;

/// Files in the first level of a family at which RocksDB slows all writes, the raft log and with it
/// the leases of all ranges; at twice as many it stops them. Every snapshot adds such a file, so
/// its default of 20 is reached within seconds of a decommission. Snapshots wait long before this.
const LEVEL0_SLOWDOWN: i32 = 100;

/// What of the engine a node may set.
#[derive(Clone, Debug)]
pub struct RocksOptions {
    /// Bytes of the cache that all families share.
    pub cache_bytes: usize,
    /// Threads that flush and compact.
    pub background_jobs: i32,
    /// Bytes of keys and values of a file that is written beside the store; one entry is taken
    /// whatever its size.
    pub ingest_file_bytes: usize,
    /// Table and blob files that are kept open; others are opened when they are read.
    pub open_files: usize,
}

impl Default for RocksOptions {
    fn default() -> Self {
        Self {
            cache_bytes: 128 * MIB,
            background_jobs: 2,
            ingest_file_bytes: 64 * MIB,
            open_files: 192,
        }
    }
}

/// A store on disk. Clones share it; it closes with the last of them and of its snapshots.
#[derive(Clone)]
pub struct RocksEngine {
    inner: Arc<Inner>,
}

/// What the engine keeps in memory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RocksMemory {
    /// Bytes of the cache that all families share.
    pub cache_bytes: u64,
    /// Bytes of it that are being read, and cannot go.
    pub pinned_bytes: u64,
    /// Bytes of writes that no file holds yet, or that somebody still reads.
    pub write_buffer_bytes: u64,
}

struct Inner {
    // Dropped before `db`, which they refer to.
    spares: Spares,
    db: DB,
    cache: Cache,
    path: PathBuf,
    ingest_file_bytes: usize,
    poisoned: OnceLock<String>,
}

impl RocksEngine {
    /// Opens the store at `path`, or makes an empty one there.
    pub fn open(path: &Path, options: &RocksOptions) -> Result<Self, Error> {
        Self::open_with(path, options, |db, families| DB::open_cf_descriptors(db, path, families))
    }

    /// Opens the store at `path` as it is now, without locking it or changing a file. It may fail
    /// if another process replaces files meanwhile.
    pub fn open_read_only(path: &Path) -> Result<Self, Error> {
        // The library would create a missing directory.
        std::fs::metadata(path).map_err(|error| open_error(path, &error.to_string()))?;
        Self::open_with(path, &RocksOptions::default(), |db, families| {
            DB::open_cf_descriptors_read_only(db, path, families, false)
        })
    }

    fn open_with(
        path: &Path,
        options: &RocksOptions,
        open: impl FnOnce(&Options, Vec<ColumnFamilyDescriptor>) -> Result<DB, rocksdb::Error>,
    ) -> Result<Self, Error> {
        // The charge 0 lets the cache find the size of its entries by itself.
        let cache = Cache::new_hyper_clock_cache(options.cache_bytes.max(MIB), 0);
        let families = Family::ALL.map(|family| {
            ColumnFamilyDescriptor::new(family.name(), family_options(family, &cache))
        });
        // RocksDB opens the family called default whether it is used or not.
        let default = ColumnFamilyDescriptor::new("default", Options::default());
        let all = families.into_iter().chain([default]);
        let db = open(&db_options(options), all.collect())
            .map_err(|error| open_error(path, error.as_ref()))?;
        let inner = Inner {
            spares: Spares::default(),
            db,
            cache,
            path: path.to_owned(),
            ingest_file_bytes: options.ingest_file_bytes,
            poisoned: OnceLock::new(),
        };
        Ok(Self { inner: Arc::new(inner) })
    }

    /// The directory of the store.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.inner.path
    }

    /// Bytes of the files that are in use, without the write-ahead log.
    pub fn disk_bytes(&self) -> Result<u64, Error> {
        self.sum(&[
            "rocksdb.live-sst-files-size",
            "rocksdb.live-blob-file-size",
            "rocksdb.cur-size-all-mem-tables",
        ])
    }

    /// The files of all families that wait for their first compaction. Each read has to ask them
    /// all.
    pub fn level0_files(&self) -> Result<u64, Error> {
        self.sum(&["rocksdb.num-files-at-level0"])
    }

    /// What the engine keeps in memory now.
    pub fn memory(&self) -> Result<RocksMemory, Error> {
        let bytes = |bytes: usize| u64::try_from(bytes).unwrap_or(u64::MAX);
        Ok(RocksMemory {
            cache_bytes: bytes(self.inner.cache.get_usage()),
            pinned_bytes: bytes(self.inner.cache.get_pinned_usage()),
            write_buffer_bytes: self.sum(&["rocksdb.size-all-mem-tables"])?,
        })
    }

    /// The sum of some properties over all families.
    fn sum(&self, properties: &[&str]) -> Result<u64, Error> {
        Family::ALL.into_iter().map(|family| self.sum_of(family, properties)).sum()
    }

    fn sum_of(&self, family: Family, properties: &[&str]) -> Result<u64, Error> {
        let mut total = 0;
        for property in properties {
            let value = self.inner.db.property_int_value_cf(self.inner.family(family), *property);
            total += value.map_err(read_error)?.unwrap_or(0);
        }
        Ok(total)
    }
}

fn open_error(path: &Path, message: &str) -> Error {
    let path = path.to_owned();
    // The lock file is the only thing RocksDB locks; the message is all that tells the cases apart.
    if message.contains("lock hold by current process") || message.contains("While lock file") {
        Error::Locked { path }
    } else {
        Error::Open { path, message: message.to_owned() }
    }
}

fn db_options(options: &RocksOptions) -> Options {
    let mut db = Options::default();
    db.create_if_missing(true);
    db.create_missing_column_families(true);
    db.set_max_open_files(i32::try_from(options.open_files).unwrap_or(i32::MAX));
    // Each shard of the table cache rounds its share up, so the default of 64 exceeds a low limit.
    db.set_table_cache_num_shard_bits(if options.open_files < 4_096 { 3 } else { 6 });
    db.set_max_background_jobs(options.background_jobs);
    // Invariant 3.
    db.set_recycle_log_file_num(0);
    // The families that change little would otherwise keep gigabytes of log from being deleted.
    db.set_max_total_wal_size(160 * MIB as u64);
    db.set_wal_bytes_per_sync(0);
    db.set_bytes_per_sync(MIB as u64);
    db.set_db_write_buffer_size(256 * MIB);
    db.set_keep_log_file_num(4);
    db.set_max_log_file_size(16 * MIB);
    db.set_log_level(LogLevel::Warn);
    // Neither statistics in the log nor a history of them: nobody reads them there.
    db.set_stats_dump_period_sec(0);
    db.set_stats_persist_period_sec(0);
    db
}

fn family_options(family: Family, cache: &Cache) -> Options {
    let mut table = BlockBasedOptions::default();
    table.set_block_cache(cache);
    table.set_cache_index_and_filter_blocks(true);
    table.set_cache_index_and_filter_blocks_with_high_priority(true);
    table.set_pin_l0_filter_and_index_blocks_in_cache(true);
    table.set_format_version(6);

    // The library has no setter for this option.
    let mut cf = Options::default()
        .get_options_from_string(format!("memtable_max_range_deletions={RANGE_DELETIONS_MAX}"))
        .expect("RocksDB has this option");
    // The last level as well: a tighter one there cost a third of all processor time of a large
    // load, as files had to be written again which could have been moved down as they were.
    cf.set_compression_type(DBCompressionType::Lz4);
    cf.set_level_compaction_dynamic_level_bytes(true);
    cf.set_level_zero_slowdown_writes_trigger(LEVEL0_SLOWDOWN);
    cf.set_level_zero_stop_writes_trigger(2 * LEVEL0_SLOWDOWN);
    match family {
        Family::Raft => {
            // Entries are written, read back rarely, and deleted soon: most die in memory.
            cf.set_write_buffer_size(32 * MIB);
            cf.set_max_write_buffer_number(6);
        }
        Family::State => {
            cf.set_write_buffer_size(64 * MIB);
            cf.set_max_write_buffer_number(4);
            cf.set_prefix_extractor(SliceTransform::create(
                "crdb.user_key",
                without_version,
                Some(has_version),
            ));
            cf.set_memtable_prefix_bloom_ratio(0.05);
            table.set_block_size(STATE_BLOCK_BYTES);
            table.set_bloom_filter(10.0, false);
            table.set_whole_key_filtering(false);
        }
        Family::Lock | Family::Local => {
            cf.set_write_buffer_size(16 * MIB);
            // One family that has no buffer left stops the writes of all: the log and with it the
            // heartbeats of all ranges. The size for all families only begins a flush: a disk that
            // lags can have all of them full, which are 704 MiB.
            cf.set_max_write_buffer_number(8);
            table.set_bloom_filter(10.0, false);
        }
    }
    if family == Family::Lock {
        // Intents go soon after they came: files of many removals, which reads would step over one
        // by one, are compacted at once, and only those. Large values stand beside the files, where
        // compactions leave them alone: they were written seven times otherwise. The file of such
        // values goes with the last of them; to gather what is left of the oldest files, as RocksDB
        // can, would write a quarter of a large transaction again with each compaction.
        cf.add_compact_on_deletion_collector_factory(REMOVALS_WINDOW, REMOVALS_WINDOW / 4, 0.25);
        cf.set_enable_blob_files(true);
        cf.set_min_blob_size(LARGE_INTENT);
        cf.set_blob_compression_type(DBCompressionType::Lz4);
    }
    cf.set_block_based_table_factory(&table);
    cf
}

fn without_version(key: &[u8]) -> &[u8] {
    key.split_last_chunk::<VERSION_LEN>().map_or(key, |(user, _)| user)
}

fn has_version(key: &[u8]) -> bool {
    key.len() >= VERSION_LEN
}

impl Inner {
    fn family(&self, family: Family) -> &ColumnFamily {
        self.db.cf_handle(family.name()).expect("open creates every family")
    }

    fn poison(&self, error: &rocksdb::Error) -> Error {
        let message = self.poisoned.get_or_init(|| error.to_string());
        tracing::error!(store = %self.path.display(), %message, "write failed, store is closed");
        Error::Poisoned { message: message.clone() }
    }

    fn check_poison(&self) -> Result<(), Error> {
        match self.poisoned.get() {
            Some(message) => Err(Error::Poisoned { message: message.clone() }),
            None => Ok(()),
        }
    }

    fn encode(&self, batch: &WriteBatch) -> rocksdb::WriteBatch {
        let mut out = rocksdb::WriteBatch::with_capacity_bytes(batch.byte_size() + 64);
        for op in batch.ops() {
            match op {
                Op::Put { family, key, value } => out.put_cf(self.family(*family), key, value),
                Op::Delete { family, key } => out.delete_cf(self.family(*family), key),
                Op::DeleteRange { family, start, end } if start < end => {
                    out.delete_range_cf(self.family(*family), start, end);
                }
                Op::DeleteRange { .. } => {}
            }
        }
        out
    }
}

impl Engine for RocksEngine {
    type Snapshot = RocksSnapshot;
    type Files = RocksFiles;

    fn snapshot(&self) -> RocksSnapshot {
        RocksSnapshot::lasting(Arc::clone(&self.inner))
    }

    fn brief_snapshot(&self) -> RocksSnapshot {
        RocksSnapshot::brief(Arc::clone(&self.inner))
    }

    fn write(&self, batch: &WriteBatch, sync: Durability) -> Result<(), Error> {
        self.inner.check_poison()?;
        let mut options = WriteOptions::default();
        options.set_sync(sync == Durability::Synced);
        let encoded = self.inner.encode(batch);
        // A batch without operations is not written, and so not synced either.
        let result = match (encoded.is_empty(), sync) {
            (false, _) => self.inner.db.write_opt(encoded, &options),
            (true, Durability::Synced) => self.inner.db.flush_wal(true),
            (true, Durability::Buffered) => Ok(()),
        };
        self.inner.spares.outdate();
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
        self.inner.spares.outdate();
        result.map_err(|error| self.inner.poison(&error))
    }

    fn create_files(&self, id: u64) -> Result<RocksFiles, Error> {
        self.begin_files(id)
    }

    fn files(&self) -> Result<Vec<u64>, Error> {
        self.find_files()
    }

    fn remove_files(&self, id: u64) -> Result<(), Error> {
        self.drop_files(id)
    }

    fn ingest(&self, id: u64, family: Family) -> Result<(), Error> {
        self.inner.check_poison()?;
        let result = self.ingest_links(id, family);
        self.inner.spares.outdate();
        result
    }
}

fn read_error(error: rocksdb::Error) -> Error {
    match error.kind() {
        rocksdb::ErrorKind::Corruption => {
            Error::corrupt("a file of the store", error.into_string())
        }
        _ => Error::Read { message: error.into_string() },
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::ops::ControlFlow;

    use bytes::Bytes;

    use super::*;
    use crate::Reader as _;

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
    fn a_store_is_found_again_and_only_once_open() {
        let directory = tempfile::TempDir::new().unwrap();
        let engine = open(directory.path()).unwrap();
        engine.write(&one("a", "1"), Durability::Synced).unwrap();
        let error = open(directory.path()).err().unwrap();
        assert!(matches!(error, Error::Locked { .. }), "{error}");
        // A snapshot keeps the store open; without it the lock is gone.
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
        let old = RocksEngine::open_with(path, &RocksOptions::default(), |db, families| {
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
    fn a_disk_that_lags_behind_stops_no_writes() {
        for family in Family::ALL {
            let directory = tempfile::TempDir::new().unwrap();
            let engine = open(directory.path()).unwrap();
            // From now on no full buffer goes to the disk.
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
    fn files_that_wait_for_a_compaction_are_counted_and_slow_no_writes() {
        let directory = tempfile::TempDir::new().unwrap();
        let engine = open(directory.path()).unwrap();
        // As if compactions were that far behind.
        let family = engine.inner.family(Family::State);
        engine
            .inner
            .db
            .set_options_cf(family, &[("level0_file_num_compaction_trigger", "30")])
            .unwrap();
        for _ in 0..25 {
            engine.write(&one("a", "1"), Durability::Buffered).unwrap();
            engine.flush().unwrap();
        }
        assert_eq!(engine.level0_files().unwrap(), 25);
        assert_eq!(engine.sum(&["rocksdb.actual-delayed-write-rate"]).unwrap(), 0);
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
        let mut rows = 0;
        let error = engine
            .scan(Family::State, b"", b"z", &mut |_, _| {
                rows += 1;
                Ok(ControlFlow::Continue(()))
            })
            .unwrap_err();
        assert!(matches!(error, Error::Corrupt { .. }), "{error} after {rows} rows");
        drop(engine);

        fs::write(directory.path().join("CURRENT"), "nonsense").unwrap();
        let error = open(directory.path()).err().unwrap();
        assert!(matches!(error, Error::Open { .. }), "{error}");
        assert!(error.to_string().contains(&*directory.path().to_string_lossy()), "{error}");
    }
}
