//! The RocksDB options of the database and of each column family.

use crdb_storage::Family;
use crdb_storage::mvcc::VERSION_LEN;
use rocksdb::{BlockBasedOptions, Cache, DBCompressionType, LogLevel, Options, SliceTransform};

pub(crate) const MIB: usize = 1 << 20;

/// The block size of the state family. With RocksDB's default of 4 KiB, a scan queries the block
/// cache every 30 small rows, and each point read searches an index that is four times as large.
const STATE_BLOCK_BYTES: usize = 16 << 10;

/// The size at which an intent is stored in a blob file instead of an SST file.
const MIN_BLOB_BYTES: u64 = 1 << 10;

/// The window of consecutive entries in a lock file that triggers a compaction if a quarter of them
/// are tombstones.
const TOMBSTONE_WINDOW: usize = 512;

/// The number of range deletions at which a memtable is flushed. After each new range deletion, the
/// next read sorts all of them again.
const RANGE_DELETIONS_MAX: u32 = 2_000;

/// The number of L0 files in a family at which RocksDB throttles all writes, including the raft log
/// and therefore the leases of all ranges. At twice this number it stops them. Every raft snapshot
/// adds an L0 file, so the default of 20 is reached within seconds of a decommission. Snapshots are
/// throttled long before this limit.
const LEVEL0_SLOWDOWN: i32 = 100;

/// The number of L0 files in a family at which they are compacted.
pub(crate) const LEVEL0_TRIGGER: i32 = 4;

/// The configurable options of a [`RocksEngine`](crate::RocksEngine).
#[derive(Clone, Debug)]
pub struct RocksOptions {
    /// The size of the block cache, which all families share.
    pub cache_bytes: usize,
    /// The number of threads for flushes and compactions.
    pub background_jobs: i32,
    /// The target size of an SST file written for ingestion, in bytes of keys and values. A file
    /// always takes at least one entry.
    pub ingest_file_bytes: usize,
    /// The number of SST and blob files that are kept open. Others are opened on demand.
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

pub(crate) fn db_options(options: &RocksOptions) -> Options {
    let mut db = Options::default();
    db.create_if_missing(true);
    db.create_missing_column_families(true);
    db.set_max_open_files(i32::try_from(options.open_files).unwrap_or(i32::MAX));
    // Each shard of the table cache rounds its share up, so the default of 64 exceeds a low limit.
    db.set_table_cache_num_shard_bits(if options.open_files < 4_096 { 3 } else { 6 });
    db.set_max_background_jobs(options.background_jobs);
    // See invariant 3 in the crate documentation.
    db.set_recycle_log_file_num(0);
    // Rarely written families would otherwise keep gigabytes of write-ahead log alive.
    db.set_max_total_wal_size(160 * MIB as u64);
    db.set_wal_bytes_per_sync(0);
    // A write that is not synced makes no system call: the next synced one takes it along.
    db.set_manual_wal_flush(true);
    // The advice would turn off the kernel's readahead, and RocksDB has none for blob files. A scan
    // or a resolution of large intents would then wait for the disk once per row.
    db.set_advise_random_on_open(false);
    db.set_bytes_per_sync(MIB as u64);
    db.set_db_write_buffer_size(256 * MIB);
    db.set_keep_log_file_num(4);
    db.set_max_log_file_size(16 * MIB);
    db.set_log_level(LogLevel::Warn);
    // Nothing consumes RocksDB's periodic statistics dumps or their history.
    db.set_stats_dump_period_sec(0);
    db.set_stats_persist_period_sec(0);
    db
}

pub(crate) fn family_options(family: Family, cache: &Cache) -> Options {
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
    // LZ4 for the bottom level too. A stronger compression there cost a third of the CPU time of a
    // bulk load, because files had to be rewritten instead of being moved down unchanged.
    cf.set_compression_type(DBCompressionType::Lz4);
    cf.set_level_compaction_dynamic_level_bytes(true);
    cf.set_level_zero_file_num_compaction_trigger(LEVEL0_TRIGGER);
    cf.set_level_zero_slowdown_writes_trigger(LEVEL0_SLOWDOWN);
    cf.set_level_zero_stop_writes_trigger(2 * LEVEL0_SLOWDOWN);
    match family {
        Family::Raft => {
            // Log entries are rarely read and soon deleted, mostly before they are flushed.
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
            // A family without a free memtable stalls the writes of all families, including the
            // raft log and therefore all heartbeats. The database-wide write buffer size only
            // triggers a flush: with a slow disk all memtables can fill up, 704 MiB in total.
            cf.set_max_write_buffer_number(8);
            table.set_bloom_filter(10.0, false);
        }
    }
    if family == Family::Lock {
        // Intents are short-lived. Files with many tombstones, which reads would step over one by
        // one, are compacted at once. Large values go to blob files, which compactions do not
        // rewrite; otherwise they were written seven times. A blob file is deleted with its last
        // value. Blob garbage collection stays off, because it would rewrite a quarter of a large
        // transaction with each compaction.
        cf.add_compact_on_deletion_collector_factory(TOMBSTONE_WINDOW, TOMBSTONE_WINDOW / 4, 0.25);
        cf.set_enable_blob_files(true);
        cf.set_min_blob_size(MIN_BLOB_BYTES);
        cf.set_blob_compression_type(DBCompressionType::Lz4);
    }
    cf.set_block_based_table_factory(&table);
    cf
}

pub(crate) fn without_version(key: &[u8]) -> &[u8] {
    key.split_last_chunk::<VERSION_LEN>().map_or(key, |(user, _)| user)
}

fn has_version(key: &[u8]) -> bool {
    key.len() >= VERSION_LEN
}
