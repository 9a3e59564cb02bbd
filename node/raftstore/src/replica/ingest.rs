//! Application of a received snapshot.
//!
//! Once raft has accepted a snapshot, the log batch atomically replaces the replica's state and
//! records the id of the data files. From then on the replica acknowledges, votes and writes its
//! log like any follower. But it applies nothing, serves no reads, sends no snapshot and does not
//! campaign until a worker has ingested the files into the engine. Entries committed meanwhile are
//! then applied from the log.

use crdb_keys::layout::RangeLocal;
use crdb_storage::{Engine, WriteBatch};
use raft::eraftpb::Entry;
use raft::{GetEntriesContext, Storage as _};

use super::{Ctx, Ingestion, Replica};
use crate::config::PlantedBug;
use crate::error::StoreError;
use crate::record;
use crate::snapshot::{self, IncomingSnapshot};
use crate::snapshot_work::SnapshotWork;

impl<E: Engine> Replica<E> {
    /// Whether the replica's state is that of a snapshot whose data is not in the engine yet.
    pub(crate) fn is_ingesting(&self) -> bool {
        self.ingestion.files.is_some()
    }

    /// Whether raft has accepted a snapshot whose data is not in the engine yet.
    pub(crate) fn is_busy_with_snapshot(&self) -> bool {
        self.incoming.is_some() || self.is_ingesting()
    }

    /// Whether the replica is ingesting the files with the id `files`.
    pub(crate) fn is_ingesting_files(&self, files: u64) -> bool {
        self.ingestion.files == Some(files)
    }

    /// Drops a snapshot that was accepted in this step, and returns its files, which no record
    /// names yet.
    pub(crate) fn abandon_snapshot(&mut self) -> Option<u64> {
        self.incoming.take().map(|incoming| incoming.files)
    }

    /// Adds a snapshot that raft accepted to the log batch.
    pub(super) fn accept_snapshot(
        &mut self,
        accepted: &raft::eraftpb::Snapshot,
        batch: &mut WriteBatch,
    ) -> Result<(), StoreError> {
        let index = accepted.get_metadata().index;
        let incoming = self.incoming.take().filter(|incoming| incoming.applied.index == index);
        let Some(incoming) = incoming else {
            return Err(StoreError::Raft {
                store: self.store_id,
                range_id: self.range_id,
                detail: format!("raft accepted a snapshot at {index} whose data is not here"),
            });
        };
        let applied = &incoming.applied;
        self.handle.closed_timestamps.suspend();
        self.handle.closed_timestamps.raise_threshold(applied.gc_threshold());
        self.handle.fence.set(incoming.fence.clone());
        // If the snapshot skips a split, the keys of the right side no longer belong to this
        // replica.
        if let Some(old) = &self.descriptor
            && (old.start_key < incoming.descriptor.start_key
                || old.end_key > incoming.descriptor.end_key)
        {
            snapshot::clear_data(batch, old);
        }
        self.raw.mut_store().restore(applied.index, applied.term, applied.conf.clone(), batch);
        incoming.write(batch, self.replica_id);
        self.ingestion = Ingestion::of(Some(incoming.files));
        self.adopting = Some(incoming);
        Ok(())
    }

    /// Switches to the state of a snapshot that is now on disk, and requests the ingestion of its
    /// data.
    pub(super) fn install_snapshot_state(
        &mut self,
        ctx: &mut Ctx<'_, E>,
        incoming: IncomingSnapshot,
    ) {
        let IncomingSnapshot { descriptor, applied, .. } = incoming;
        self.applied = applied;
        self.raw.advance_apply_to(self.applied.index);
        // The snapshot covers this replica's earlier proposals but does not tell their outcome, so
        // they are ambiguous.
        self.pending.clear();
        let first = !self.is_initialized();
        self.set_descriptor(descriptor);
        if first {
            ctx.handle.insert(std::sync::Arc::clone(&self.handle));
        }
        self.after_raft(ctx);
        self.refresh_status(ctx);
        self.ingest(ctx, false);
    }

    /// Requests the ingestion of a snapshot's files, if one is pending. After a restart it starts
    /// over.
    pub(crate) fn ingest(&mut self, ctx: &mut Ctx<'_, E>, restarted: bool) {
        let Some(files) = self.ingestion.files else { return };
        let forgets = restarted && ctx.config.has(PlantedBug::SnapshotForgotten);
        let engine = &ctx.handle.shared.engine;
        ctx.outputs.work.push(SnapshotWork::ingest(engine, self.range_id, files, forgets));
    }

    /// Resumes the replica once `files` are ingested. Adds the removal of their record to `batch`,
    /// which must be synced before the files are deleted.
    pub(crate) fn on_ingested(&mut self, ctx: &mut Ctx<'_, E>, files: u64, batch: &mut WriteBatch) {
        if self.ingestion.files != Some(files) {
            return;
        }
        let index = self.applied.index;
        tracing::info!(range = %self.range_id, replica = %self.replica_id, index, "took over a snapshot");
        record::remove(batch, self.range_id, RangeLocal::Applying);
        self.ingestion.files = None;
        self.raw.mut_store().set_applied((index, self.applied.term), &self.applied.conf);
        self.publish_closed();
        self.refresh_status(ctx);
    }

    /// Returns the committed entries to apply now. During an ingestion there are none; afterwards
    /// the deferred entries come first, in portions of limited size.
    pub(super) fn release(
        &mut self,
        ctx: &Ctx<'_, E>,
        committed: Vec<Entry>,
    ) -> Result<Vec<Entry>, StoreError> {
        if !self.is_ingesting() && self.ingestion.deferred_index == 0 {
            return Ok(committed);
        }
        if let Some(last) = committed.last() {
            self.ingestion.deferred_index = last.index;
        }
        if !self.has_deferred_entries() {
            return Ok(Vec::new());
        }
        let (next, end) = (self.applied.index + 1, self.ingestion.deferred_index + 1);
        let context = GetEntriesContext::empty(false);
        let bytes_max = ctx.config.limits.applied_bytes_max;
        let entries = self.raw.store().entries(next, end, bytes_max, context);
        let entries = entries.map_err(|error| StoreError::Raft {
            store: self.store_id,
            range_id: self.range_id,
            detail: format!("entry {next}, which is committed, cannot be read: {error}"),
        })?;
        if entries.last().is_some_and(|last| last.index == self.ingestion.deferred_index) {
            self.ingestion.deferred_index = 0;
        }
        Ok(entries)
    }

    /// Whether entries that were deferred during an ingestion can be applied now.
    pub(super) fn has_deferred_entries(&self) -> bool {
        !self.is_ingesting() && !self.ingestion.is_blocked && self.ingestion.deferred_index > 0
    }
}
