//! Application of committed entries.
//!
//! `apply` adds the entries' writes to the store's apply batch. `on_applied` runs once the batch is
//! written; it publishes the new state to evaluations and completes the waiting proposals. The
//! batch need not be synced: it includes the applied index, so after a crash the lost entries are
//! applied again from the log.
//!
//! Whether a command takes effect depends only on the replicated state, so all replicas decide
//! alike.

use bytes::Bytes;
use crdb_keys::layout::RangeLocal;
use crdb_keys::{ReplicaId, Timestamp};
use crdb_proto::CheckKnown as _;
use crdb_proto::kv::RangeDescriptor;
use crdb_storage::{Engine, WriteBatch};
use prost::Message as _;
use protobuf::Message as _;
use raft::eraftpb::{ConfChangeV2, Entry, EntryType};

use super::pending::PendingProposal;
use super::{Ctx, Replica};
use crate::command::{Command, Kind};
use crate::completion::ProposalResult;
use crate::error::{StoreError, fatal};
use crate::fence::CatalogFence;
use crate::global_reads::inherited_floor;
use crate::handover::{Handover, ReceivedHandover};
use crate::merge::Merge;
use crate::output::DescriptorChange;
use crate::record::{self, ConfState, RecordError};

/// The side effects of applied entries, to be handled once the apply batch is written.
#[derive(Debug, Default)]
pub(crate) struct ApplyEffects {
    decided: Vec<(PendingProposal, ProposalResult)>,
    pub(super) descriptor: Option<RangeDescriptor>,
    /// The right sides of splits, whose replicas the store has to create.
    pub(crate) created: Vec<RangeDescriptor>,
    /// A merge, which is the last entry that was applied.
    pub(super) merge: Option<Box<Merge>>,
    /// Whether the range was frozen.
    pub(crate) has_freeze: bool,
    pub(super) lease_changed: bool,
    /// The handover for the lease that has just begun.
    handover: Option<Handover>,
    /// The id of a checksum command, which is the last entry that was applied.
    checksum: Option<u64>,
    /// Whether the result of a consistency check was recorded.
    has_verdict: bool,
    index: u64,
}

impl ApplyEffects {
    /// Whether the apply batch must be synced. A former sole voter that lost a descriptor change in
    /// a crash would elect itself at once, and a merge relies on the freezes that were reported.
    pub(crate) fn needs_sync(&self) -> bool {
        self.descriptor.is_some() || self.has_freeze
    }

    /// The range that was merged into this one, whose replica the store has to delete.
    pub(crate) fn merged(&self) -> Option<&RangeDescriptor> {
        self.merge.as_ref().map(|merge| &merge.right)
    }
}

impl<E: Engine> Replica<E> {
    /// Adds the effects of `entries` to `batch`.
    pub(crate) fn apply(
        &mut self,
        entries: Vec<Entry>,
        batch: &mut WriteBatch,
    ) -> Result<Option<ApplyEffects>, StoreError> {
        let Some(last) = entries.last().map(|entry| entry.index) else { return Ok(None) };
        let mut effects = ApplyEffects::default();
        for entry in entries {
            let (index, term) = (entry.index, entry.term);
            if index != self.applied.index + 1 {
                return Err(self.bug(format!(
                    "entry {index} cannot be applied after entry {}",
                    self.applied.index
                )));
            }
            let outcome = self
                .apply_entry(entry, batch, &mut effects)
                .map_err(|error| fatal(self.store_id, error))?;
            if self.ingestion.is_blocked {
                self.ingestion.deferred_index = self.ingestion.deferred_index.max(last);
                break;
            }
            self.applied.index = index;
            self.applied.term = term;
            effects.decided.extend(self.take_decided(index, term, outcome));
            // Later entries wait for the next step: all replicas must hash the same state, and a
            // merged range serves follower reads until the store has deleted its replica.
            if (effects.checksum.is_some() || effects.merge.is_some()) && index < last {
                self.ingestion.deferred_index = self.ingestion.deferred_index.max(last);
                break;
            }
        }
        effects.index = self.applied.index;
        record::write(batch, self.range_id, RangeLocal::AppliedState, &self.applied);
        Ok(Some(effects))
    }

    fn bug(&self, detail: String) -> StoreError {
        StoreError::Raft { store: self.store_id, range_id: self.range_id, detail }
    }

    fn apply_entry(
        &mut self,
        entry: Entry,
        batch: &mut WriteBatch,
        effects: &mut ApplyEffects,
    ) -> Result<ProposalResult, RecordError> {
        match entry.get_entry_type() {
            EntryType::EntryNormal if entry.data.is_empty() => Ok(ProposalResult::Refused),
            EntryType::EntryNormal => {
                let command = self.decode(&entry, entry.data.clone())?;
                self.apply_command(&entry, command, batch, effects)
            }
            EntryType::EntryConfChangeV2 | EntryType::EntryConfChange => {
                self.apply_conf_change(&entry, batch, effects)
            }
        }
    }

    fn decode(&self, entry: &Entry, data: Bytes) -> Result<Command, RecordError> {
        let what = || format!("entry {} of {}", entry.index, self.range_id);
        let command = Command::decode(data)
            .map_err(|error| RecordError::corrupt(what(), error.to_string()))?;
        command
            .check_known()
            .map_err(|unknown| RecordError::corrupt(what(), unknown.to_string()))?;
        Ok(command)
    }

    /// Whether `command` must be skipped, because it was not evaluated under the current lease, is
    /// a duplicate, or would change a frozen range.
    fn is_fenced_off(&self, entry: &Entry, command: &Command) -> bool {
        let lease = &self.applied.lease;
        let passes_freeze =
            matches!(command.kind, Some(Kind::Thaw(_) | Kind::EndLease(_) | Kind::Truncate(_)));
        (self.freeze().is_some() && !passes_freeze)
            || command.lease_sequence != lease.sequence
            || entry.term != lease.term
            || lease.end().is_some()
            || command.lease_index <= self.applied.lease_index
    }

    fn apply_command(
        &mut self,
        entry: &Entry,
        command: Command,
        batch: &mut WriteBatch,
        effects: &mut ApplyEffects,
    ) -> Result<ProposalResult, RecordError> {
        if let Some(Kind::AcquireLease(acquire)) = &command.kind {
            if entry.term > self.applied.lease.term {
                let replica = ReplicaId(acquire.replica_id);
                self.applied.lease = self.applied.lease.successor(
                    entry.term,
                    replica,
                    acquire.now(),
                    &acquire.bounds,
                );
                effects.lease_changed = true;
                effects.handover = self.applied.handover.take();
                effects.decided.extend(self.take_superseded(self.applied.lease.sequence));
            }
            return Ok(ProposalResult::Applied);
        }
        if self.is_fenced_off(entry, &command) {
            tracing::debug!(
                range = %self.range_id, index = entry.index, lease = command.lease_sequence,
                "skipped a command of an earlier lease, or a duplicate"
            );
            return Ok(ProposalResult::NotLeaseholder);
        }
        if let Some(Kind::Merge(merge)) = &command.kind
            && self.must_defer_merge(merge)?
        {
            self.ingestion.is_blocked = true;
            return Ok(ProposalResult::Refused);
        }
        self.applied.lease_index = command.lease_index;
        self.applied.closed = max_timestamp(self.applied.closed, command.closed);
        self.apply_kind(entry, command, batch, effects)
    }

    /// Applies a command that has passed the checks against the lease.
    fn apply_kind(
        &mut self,
        entry: &Entry,
        command: Command,
        batch: &mut WriteBatch,
        effects: &mut ApplyEffects,
    ) -> Result<ProposalResult, RecordError> {
        let stats = self.applied.stats.get_or_insert_default();
        match command.kind {
            Some(Kind::Write(effect)) => {
                stats.change(command.stats);
                batch.append(WriteBatch::decode(effect)?);
            }
            Some(Kind::Recount(recount)) => stats.recount(&recount, entry.index),
            Some(Kind::Fence(raise)) => {
                self.set_fence(self.handle.fence.get().joined(&raise), batch)
            }
            Some(Kind::Checksum(id)) => effects.checksum = Some(id),
            Some(Kind::Verdict(verdict)) => effects.has_verdict |= self.apply_verdict(&verdict),
            Some(Kind::EndLease(end)) => {
                self.applied.lease = self.applied.lease.relinquished_at(end.end.into());
                self.applied.closed = max_timestamp(self.applied.closed, Some(end.handover.closed));
                self.applied.handover = Some(end.handover);
                effects.lease_changed = true;
            }
            Some(Kind::Truncate(index)) => {
                let index = index.min(entry.index.saturating_sub(1));
                self.raw.mut_store().truncate(index, batch)?;
            }
            Some(Kind::Split(split)) => return self.apply_split(*split, batch, effects),
            Some(Kind::Freeze(freeze)) => return Ok(self.apply_freeze(freeze, effects)),
            Some(Kind::Merge(merge)) => return self.apply_merge(merge, batch, effects),
            Some(Kind::Thaw(next)) => return Ok(self.apply_thaw(next, batch, effects)),
            Some(Kind::Gc(gc)) => {
                self.applied.gc_threshold =
                    max_timestamp(self.applied.gc_threshold, Some(gc.threshold));
                // Publish the threshold before the versions are removed, so that no reader misses
                // them silently.
                self.handle.closed_timestamps.raise_threshold(gc.threshold.into());
                stats.change(command.stats);
                batch.append(WriteBatch::decode(gc.batch)?);
            }
            Some(Kind::Describe(descriptor)) => {
                return Ok(self.apply_describe(descriptor, batch, effects));
            }
            Some(Kind::ChangeReplicas(_) | Kind::AcquireLease(_)) | None => {
                return Err(RecordError::corrupt(
                    format!("entry {} of {}", entry.index, self.range_id),
                    "its command is of a kind that this version of the binary does not know: a newer \
                     version wrote it, use that",
                ));
            }
        }
        Ok(ProposalResult::Applied)
    }

    /// Replaces the catalog version fence. It may take effect before `batch` is written, because
    /// its command is committed.
    pub(super) fn set_fence(&self, fence: CatalogFence, batch: &mut WriteBatch) {
        record::write_fence(batch, self.range_id, fence.clone());
        self.handle.fence.set(fence);
    }

    fn apply_conf_change(
        &mut self,
        entry: &Entry,
        batch: &mut WriteBatch,
        effects: &mut ApplyEffects,
    ) -> Result<ProposalResult, RecordError> {
        let corrupt = |detail: String| {
            RecordError::corrupt(format!("entry {} of {}", entry.index, self.range_id), detail)
        };
        let change = ConfChangeV2::parse_from_bytes(&entry.data)
            .map_err(|error| corrupt(error.to_string()))?;
        let command = self.decode(entry, entry.context.clone())?;
        let Some(Kind::ChangeReplicas(descriptor)) = &command.kind else {
            return Err(corrupt("a change of the configuration without a descriptor".into()));
        };
        if self.is_fenced_off(entry, &command) || !self.is_next_generation(descriptor) {
            return Ok(ProposalResult::NotLeaseholder);
        }
        let conf = self
            .raw
            .apply_conf_change(&change)
            .map_err(|error| corrupt(format!("raft rejected the change: {error}")))?;
        self.applied.lease_index = command.lease_index;
        self.applied.closed = max_timestamp(self.applied.closed, command.closed);
        self.applied.conf = ConfState::from_raft(&conf);
        self.replace_descriptor(descriptor.clone(), batch, effects);
        Ok(ProposalResult::Applied)
    }

    /// Updates the shared state after a lease has begun or ended.
    fn on_lease_change(&self, ctx: &Ctx<'_, E>, handover: Option<&Handover>) {
        let lease = &self.applied.lease;
        if lease.replica_id != self.replica_id.get() {
            self.handle.set_serving(None);
        } else if lease.end().is_none() {
            let (now, config) = (ctx.now, ctx.config);
            let received = handover.map(|handover| ReceivedHandover { handover, now, config });
            self.handle.begin_lease(lease.sequence, lease.start(), received);
            let range = self.descriptor.as_ref();
            if let Some(floor) = range.and_then(|it| inherited_floor(it, lease.start())) {
                self.handle.writes.forward(floor);
                self.handle.raise_newest_version(floor);
            }
        }
    }

    /// Handles `effects` after the apply batch was written.
    pub(crate) fn on_applied(&mut self, ctx: &mut Ctx<'_, E>, effects: ApplyEffects) {
        let applied = (effects.index, self.applied.term);
        self.raw.mut_store().set_applied(applied, &self.applied.conf);
        self.raw.advance_apply_to(effects.index);
        if effects.lease_changed {
            self.on_lease_change(ctx, effects.handover.as_ref());
        }
        // Send the commit index now instead of with the next heartbeat: the right side of a split
        // cannot serve until the followers have created their replicas.
        if self.is_leader() && (effects.lease_changed || effects.needs_sync()) {
            self.raw.ping();
        }
        if let Some(merge) = &effects.merge {
            self.inherit_from_right(ctx, merge);
        }
        // Publish the narrower span first: the new closed timestamp does not cover keys that a
        // split gave to another range.
        if let Some(descriptor) = &effects.descriptor {
            self.handle.set_descriptor(descriptor.clone());
        }
        self.publish_quarantine();
        self.publish_closed();
        self.settle_transfer(&effects);
        if let Some(descriptor) = effects.descriptor {
            ctx.outputs.descriptors.push(DescriptorChange { leader: self.is_leader(), descriptor });
            // Leave a joint configuration promptly, since it also depends on the old voters.
            if self.is_leader() && self.applied.conf.is_joint() {
                self.run_replicate_queue(ctx);
            }
        } else if effects.lease_changed && self.is_leader_and_leaseholder() {
            // The previous leaseholder may have crashed before it wrote the meta entry.
            let descriptor = self.descriptor.clone();
            ctx.outputs
                .descriptors
                .extend(descriptor.map(|descriptor| DescriptorChange { descriptor, leader: true }));
        }
        if let Some(id) = effects.checksum {
            self.pin(ctx, id);
        }
        if effects.has_verdict {
            self.on_verdict(ctx);
        }
        self.count(ctx);
        self.after_raft(ctx);
        // Release latches and complete proposals last, so that woken requests see the new state.
        for (pending, result) in effects.decided {
            pending.complete(result);
        }
        self.propose_waiting(ctx);
    }
}

pub(super) fn max_timestamp(
    one: Option<crdb_proto::kv::Timestamp>,
    other: Option<crdb_proto::kv::Timestamp>,
) -> Option<crdb_proto::kv::Timestamp> {
    let newest = one.map(Timestamp::from).max(other.map(Timestamp::from));
    newest.map(Into::into)
}
