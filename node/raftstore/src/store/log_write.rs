//! The write and the sync of a step's log batch, and the wall stamp in it.

use std::sync::atomic::Ordering;
use std::time::Duration;

use crdb_keys::{Timestamp, nanos};
use crdb_storage::{Durability, Engine};

use super::Store;
use crate::config::{Mono, PlantedBug};
use crate::error::StoreError;
use crate::leader_support::{STAMP_INTERVAL, STAMP_VALIDITY};
use crate::log_sync::SyncNeed;
use crate::record;

impl<E: Engine> Store<E> {
    /// Writes the log batch between the halves of a step, so that [`Self::finish`] does not wait
    /// for the disk. If it returns true, the driver must sync the engine and then call
    /// [`Self::log_synced`]. It may go on stepping the store meanwhile.
    pub fn write_log(&mut self, now: Mono) -> Result<bool, StoreError> {
        self.run_unless_failed(|store| {
            let config = store.config();
            let blocks = store.sync_need == SyncNeed::Blocking
                // The previous process may have left writes that it had not synced.
                || store.log.stamp.is_none()
                || store.log.must_block(now, &config.limits)
                || config.has(PlantedBug::AckBeforeSync)
                || config.has(PlantedBug::SkipSync);
            if blocks {
                return Ok(false);
            }
            store.is_log_written = true;
            store.write_log_batch(Durability::Buffered)?;
            let starts = store.log.is_due();
            if starts {
                store.log.start(now);
            }
            Ok(starts)
        })
    }

    /// Whether [`Self::finish`] would wait for the disk, after [`Self::write_log`].
    #[must_use]
    pub fn is_finish_blocking(&self) -> bool {
        !self.is_log_written
    }

    /// Records the end of the sync that [`Self::write_log`] asked for. The next [`Self::finish`],
    /// which is due at once, acts on it.
    pub fn log_synced(&mut self, now: Mono) {
        self.log.complete(now, &self.handle.config().limits);
        self.record_sync();
    }

    fn record_sync(&mut self) {
        self.handle.shared.counters.log_syncs.fetch_add(1, Ordering::Relaxed);
        self.dirty.extend(std::mem::take(&mut self.unsynced));
    }

    /// Writes the log batch and syncs the log, unless the driver has seen to that.
    pub(super) fn write_log_blocking(&mut self) -> Result<(), StoreError> {
        if std::mem::take(&mut self.is_log_written) {
            return Ok(());
        }
        let mut wanted = self.sync_need != SyncNeed::None || !self.log.is_durable();
        if self.config().has(PlantedBug::AckBeforeSync) && !self.log_batch.is_empty() {
            std::mem::swap(&mut wanted, &mut self.sync_owed);
        }
        let syncs = wanted && !self.config().has(PlantedBug::SkipSync);
        self.write_log_batch(if syncs { Durability::Synced } else { Durability::Buffered })?;
        self.log.complete_all();
        if syncs {
            self.record_sync();
            self.outputs.synced = true;
        }
        self.tombstoned.clear();
        for files in std::mem::take(&mut self.ingested) {
            self.remove_files(files);
        }
        Ok(())
    }

    fn write_log_batch(&mut self, durability: Durability) -> Result<(), StoreError> {
        let batch = std::mem::take(&mut self.log_batch);
        if std::mem::take(&mut self.sync_need) != SyncNeed::None {
            self.log.record_write(batch.byte_size());
        }
        if batch.is_empty() && durability == Durability::Buffered {
            return Ok(());
        }
        self.write(&batch, durability)
    }

    /// Adds a new wall stamp to the log batch when the one on disk gets old. During a sync it would
    /// only age until the next. On a slow disk it is ahead of the clock, or the store could support
    /// no lease.
    pub(super) fn refresh_wall_stamp(&mut self) {
        let (now, lead) = (self.sent.timestamp, self.log.stamp_lead(&self.config().limits));
        let stamp = now.add_nanos(nanos(lead));
        if !self.is_wall_stamp_within(STAMP_INTERVAL, stamp) && self.log.running_since().is_none() {
            let stamp = stamp.max(self.log.written_stamp.unwrap_or_default());
            record::write_stamp(&mut self.log_batch, stamp, now);
            self.log.written_stamp = Some(stamp);
            self.sync_need = self.sync_need.max(SyncNeed::Background);
        }
    }

    /// Whether the persisted stamp is recent enough for the acknowledgements of this step.
    pub(super) fn is_wall_stamp_fresh(&self) -> bool {
        self.is_wall_stamp_within(STAMP_VALIDITY, self.sent.timestamp)
    }

    fn is_wall_stamp_within(&self, age: Duration, of: Timestamp) -> bool {
        self.log.stamp.is_some_and(|it| of.wall_nanos.saturating_sub(it.wall_nanos) <= nanos(age))
    }

    /// Whether the running sync takes much longer than the recent ones, while another store still
    /// has a fresh stamp to acknowledge with. Stores that are all slow keep their leases.
    pub(super) fn is_sync_stalled(&self) -> bool {
        let acknowledged = self.outbox.acknowledged();
        self.log.running_since().filter(|since| acknowledged > *since).is_some_and(|since| {
            let timeout = STAMP_VALIDITY + self.log.stamp_lead(&self.config().limits) / 2;
            acknowledged > since.after(timeout)
        })
    }
}
