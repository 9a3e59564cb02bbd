//! Deferral of automatic compactions while snapshots keep arriving.
//!
//! Each snapshot adds an L0 file, and a compaction of a few such files from all over the key space
//! rewrites the whole next level. Compacting once for many of them writes a fraction of the bytes.

use std::time::Duration;

use crdb_rocks::RocksEngine;
use parking_lot::Mutex;
use tracing::warn;

use crate::limits::Limits;

/// The current series of incoming snapshots, if there is one. Its methods may wait for the disk.
pub(crate) struct SnapshotBurst {
    engine: RocksEngine,
    /// The time at which the last snapshot was received, during a burst.
    last_snapshot: Mutex<Option<Duration>>,
    level0_files: u64,
    gap: Duration,
}

impl SnapshotBurst {
    pub(crate) fn new(engine: RocksEngine, limits: &Limits) -> Self {
        // Stay well below the number at which snapshots wait for a compaction.
        let level0_files = limits.snapshot_level0_files / 2;
        Self {
            engine,
            last_snapshot: Mutex::default(),
            level0_files,
            gap: limits.snapshot_burst_gap,
        }
    }

    /// Begins a burst, or extends it.
    pub(crate) fn extend(&self, now: Duration) {
        let mut last_snapshot = self.last_snapshot.lock();
        if last_snapshot.replace(now).is_none() {
            self.defer(Some(self.level0_files));
        }
    }

    /// Ends the burst if no snapshot has arrived for a while. Returns whether it goes on.
    pub(crate) fn poll(&self, now: Duration) -> bool {
        let mut last_snapshot = self.last_snapshot.lock();
        if last_snapshot.take_if(|last| now >= *last + self.gap).is_some() {
            self.defer(None);
        }
        last_snapshot.is_some()
    }

    fn defer(&self, files: Option<u64>) {
        if let Err(error) = self.engine.defer_level0_compactions(files) {
            warn!(%error, "cannot change the compaction trigger of the store");
        }
    }
}

#[cfg(test)]
mod tests {
    use crdb_rocks::RocksOptions;
    use crdb_storage::{Durability, Engine as _, Family, WriteBatch};

    use super::*;

    #[test]
    fn files_are_not_compacted_until_the_snapshots_have_ended() {
        let directory = tempfile::tempdir().unwrap();
        let engine = RocksEngine::open(directory.path(), &RocksOptions::default()).unwrap();
        let burst = SnapshotBurst::new(engine.clone(), &Limits::default());
        assert!(!burst.poll(Duration::ZERO));
        for second in 0..12 {
            burst.extend(Duration::from_secs(second));
            let mut batch = WriteBatch::new();
            batch.put(Family::State, vec![1; 16], vec![1]);
            engine.write(&batch, Durability::Buffered).unwrap();
            engine.flush().unwrap();
        }
        assert!(burst.poll(Duration::from_secs(20)));
        assert_eq!(engine.level0_files().unwrap(), 12);
        assert!(!burst.poll(Duration::from_secs(21)));
    }
}
