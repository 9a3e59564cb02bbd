//! Manual compaction, which returns the disk space of deleted entries.
//!
//! RocksDB compacts a level when writes have made it too large. Deletions are small, so on their
//! own they never cause the compaction of the files that hold the deleted data.

use crdb_storage::{Error, Family, FamilySpan};
use rocksdb::{BottommostLevelCompaction, CompactOptions, FlushOptions};

use crate::engine::RocksEngine;
use crate::options::LEVEL0_TRIGGER;

impl RocksEngine {
    /// Returns the size of the SST and blob files of `family`.
    pub fn file_bytes(&self, family: Family) -> Result<u64, Error> {
        self.sum_of(family, &["rocksdb.live-sst-files-size", "rocksdb.live-blob-file-size"])
    }

    /// Rewrites the files that overlap `span` without their deleted entries, and blocks until that
    /// is done. Reads and writes continue. Entries that an open snapshot can see are kept.
    pub fn compact(&self, span: &FamilySpan) -> Result<(), Error> {
        self.inner.check_poison()?;
        let db = &self.inner.db;
        // Flush all families, so that the write-ahead log, which has copies of the entries, is
        // deleted too. An error here means a cancellation, or fails the next write as well.
        let families = Family::ALL.map(|family| self.inner.family(family));
        db.flush_cfs_opt(&families.each_ref(), &FlushOptions::default())
            .map_err(|it| self.inner.damage.read_error(it))?;
        self.inner.pool.invalidate();
        let mut options = CompactOptions::default();
        options.set_exclusive_manual_compaction(false);
        // A tombstone can sit in the bottom level next to its entry if a snapshot once kept both
        // alive.
        options.set_bottommost_level_compaction(BottommostLevelCompaction::ForceOptimized);
        let family = self.inner.family(span.family);
        db.compact_range_cf_opt(family, Some(&span.start), Some(&span.end), &options);
        // The iterators of pooled snapshots would keep the old files on disk.
        self.inner.pool.invalidate();
        Ok(())
    }

    /// Defers the compaction of the state family's L0 files until there are `files` of them, or
    /// they are as large as the next level. `None` restores the default.
    pub fn defer_level0_compactions(&self, files: Option<u64>) -> Result<(), Error> {
        let trigger = files.unwrap_or(0).max(LEVEL0_TRIGGER.unsigned_abs().into()).to_string();
        let options = [("level0_file_num_compaction_trigger", trigger.as_str())];
        let set = self.inner.db.set_options_cf(self.inner.family(Family::State), &options);
        set.map_err(|it| self.inner.damage.read_error(it))
    }

    /// Makes a running [`Self::compact`] return soon. This also stops all flushes and automatic
    /// compactions permanently, so call it only just before closing the store.
    pub fn cancel_compactions(&self) {
        self.inner.db.cancel_all_background_work(false);
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::Path;

    use bytes::Bytes;
    use crdb_storage::{Durability, Engine as _, Reader as _, WriteBatch};

    use super::*;
    use crate::RocksOptions;

    const ENTRIES: u32 = 1_000;
    const VALUE_BYTES: u64 = 4_096;

    fn key(index: u32) -> Bytes {
        format!("key-of-entry-{index:06}").into()
    }

    /// Returns an incompressible value.
    fn value(index: u32) -> Vec<u8> {
        let mut state = u64::from(index) + 1;
        let mut next = || {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            state.to_be_bytes()[0]
        };
        (0..VALUE_BYTES).map(|_| next()).collect()
    }

    fn directory_bytes(path: &Path) -> u64 {
        let files = fs::read_dir(path).unwrap();
        files.map(|file| file.unwrap().metadata().map_or(0, |file| file.len())).sum()
    }

    #[test]
    fn a_compaction_returns_the_space_in_sorted_files_blob_files_and_the_log() {
        let whole = u64::from(ENTRIES) * VALUE_BYTES;
        for (family, flushed) in [
            (Family::State, true),
            (Family::State, false),
            (Family::Lock, true),
            (Family::Raft, true),
        ] {
            let directory = tempfile::TempDir::new().unwrap();
            let engine = RocksEngine::open(directory.path(), &RocksOptions::default()).unwrap();
            let mut batch = WriteBatch::new();
            (0..ENTRIES).for_each(|index| batch.put(family, key(index), value(index)));
            batch.put(family, key(ENTRIES), "kept");
            batch.put(Family::Local, "another family", "keeps the log");
            engine.write(&batch, Durability::Buffered).unwrap();
            if flushed {
                engine.flush().unwrap();
                assert!(engine.file_bytes(family).unwrap() >= whole, "{family}");
            }
            batch.clear();
            batch.delete_range(family, key(0), key(ENTRIES / 2));
            (ENTRIES / 2..ENTRIES).for_each(|index| batch.delete(family, key(index)));
            engine.write(&batch, Durability::Synced).unwrap();
            assert!(directory_bytes(directory.path()) >= whole, "{family}");

            engine.compact(&FamilySpan { family, start: key(0), end: key(ENTRIES) }).unwrap();
            assert!(engine.file_bytes(family).unwrap() < whole / 100, "{family}");
            assert_eq!(engine.get(family, &key(ENTRIES)).unwrap().unwrap(), "kept");
            // Closing waits for background file deletions and flushes nothing.
            drop(engine);
            assert!(directory_bytes(directory.path()) < whole / 10, "{family}");
        }
    }
}
