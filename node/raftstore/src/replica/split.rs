//! Application of a split, which narrows a range and creates the replica of its right side.
//!
//! ```text
//! evaluation   whole range latched ─ T = clock ─▶ Split{left, right, T}
//! apply        left: narrower descriptor        ┐ one batch, synced
//!              right: descriptor, empty log,    │
//!                     applied state, hard state ┘
//! then         the store creates the right replica, delivers its buffered vote requests,
//!              and campaigns if the left lease is here; the latch is released
//! ```
//!
//! No data moves. The right side begins with a lease that has no holder and ended at T. Its first
//! leaseholder starts above T. Support given to the left side's leader does not matter, because
//! that leader served none of the right side's keys from T on.
//!
//! A replica of the right side that was created before this store applied the split would overlap
//! the left side. So a store neither creates a replica nor accepts a snapshot for a range that
//! overlaps one of its own. Meanwhile it buffers the right side's vote requests and first
//! heartbeats, and drops its other messages. A store that was removed from the right side before it
//! applied the split finds a tombstone or a newer replica, and deletes the keys instead.
//!
//! Invariants:
//! 1. A split takes effect only on the generation it was evaluated for, so the right side has the
//!    same replicas as the left.
//! 2. An existing hard state of the right side is not overwritten by an older one.

use crdb_keys::RangeId;
use crdb_keys::layout::RangeLocal;
use crdb_proto::kv::RangeDescriptor;
use crdb_storage::{Engine, WriteBatch};

use super::apply::ApplyEffects;
use super::{Ctx, Replica};
use crate::command::Split;
use crate::completion::ProposalResult;
use crate::leader_support::LeaderSupport;
use crate::lease::Lease;
use crate::range_stats::AppliedStats;
use crate::record::{
    self, AppliedState, HardState, INITIAL_INDEX, INITIAL_TERM, RecordError, ReplicaRecord,
    Tombstone,
};
use crate::snapshot;

/// The error for a descriptor change that lost a race with another.
pub(super) const CONCURRENT_CHANGE: &str =
    "the range or its replicas changed at the same time, try again";

impl<E: Engine> Replica<E> {
    /// Adds a split to `batch`.
    pub(super) fn apply_split(
        &mut self,
        split: Split,
        batch: &mut WriteBatch,
        effects: &mut ApplyEffects,
    ) -> Result<ProposalResult, RecordError> {
        if !self.is_next_generation(&split.left) {
            return Ok(ProposalResult::Failed(CONCURRENT_CHANGE));
        }
        // A late copy of a request must not bring back a range whose tombstones are everywhere.
        if split.right.range_id <= self.applied.merged_id_max {
            return Ok(ProposalResult::Invalid(
                "the id of the new range may have been used before",
            ));
        }
        let stats = self.applied.stats.get_or_insert_default().split(split.stats.as_ref());
        if self.should_create_right(&split.right)? {
            self.write_right_replica(&split, stats, batch)?;
            effects.created.push(split.right);
        } else {
            tracing::info!(
                range = %self.range_id, right = split.right.range_id,
                "applied a split whose right side was already removed from this store"
            );
            snapshot::clear_data(batch, &split.right);
        }
        self.set_fence(self.handle.fence.get().within(&split.left), batch);
        self.replace_descriptor(split.left, batch, effects);
        Ok(ProposalResult::Applied)
    }

    /// Adds a new descriptor with the same span and replicas to `batch`.
    pub(super) fn apply_describe(
        &mut self,
        descriptor: RangeDescriptor,
        batch: &mut WriteBatch,
        effects: &mut ApplyEffects,
    ) -> ProposalResult {
        if !self.is_next_generation(&descriptor) {
            return ProposalResult::Failed(CONCURRENT_CHANGE);
        }
        self.replace_descriptor(descriptor, batch, effects);
        ProposalResult::Applied
    }

    pub(super) fn replace_descriptor(
        &mut self,
        descriptor: RangeDescriptor,
        batch: &mut WriteBatch,
        effects: &mut ApplyEffects,
    ) {
        record::write(batch, self.range_id, RangeLocal::Descriptor, &descriptor);
        self.learn_descriptor(descriptor.clone());
        effects.descriptor = Some(descriptor);
    }

    pub(super) fn is_next_generation(&self, descriptor: &RangeDescriptor) -> bool {
        let generation = self.descriptor.as_ref().map_or(0, |descriptor| descriptor.generation);
        descriptor.generation == generation + 1
    }

    /// Whether the split should create the right side's replica here: no tombstone or newer replica
    /// supersedes it.
    fn should_create_right(&self, right: &RangeDescriptor) -> Result<bool, RecordError> {
        let (engine, range) = (self.raw.store().engine(), RangeId(right.range_id));
        let own = self.replica_id.get();
        let tombstone: Option<Tombstone> = record::read(engine, range, RangeLocal::Tombstone)?;
        let here: Option<ReplicaRecord> = record::read(engine, range, RangeLocal::Replica)?;
        if record::read::<RangeDescriptor>(engine, range, RangeLocal::Descriptor)?.is_some() {
            return Err(RecordError::corrupt(
                format!("{range}"),
                format!("it already holds keys that still belong to {}", self.range_id),
            ));
        }
        let tombstoned = tombstone.is_some_and(|tombstone| own < tombstone.next_replica_id);
        Ok(!tombstoned && here.is_none_or(|here| here.replica_id <= own))
    }

    fn write_right_replica(
        &self,
        split: &Split,
        stats: AppliedStats,
        batch: &mut WriteBatch,
    ) -> Result<(), RecordError> {
        let range = RangeId(split.right.range_id);
        let start = self.applied.lease.start();
        let applied = AppliedState {
            index: INITIAL_INDEX,
            term: INITIAL_TERM,
            lease_index: 0,
            lease: Lease::of_split(INITIAL_TERM, start, split.at.into()),
            conf: self.applied.conf.clone(),
            closed: self.applied.closed,
            gc_threshold: self.applied.gc_threshold,
            handover: Some(split.handover.clone()),
            stats: Some(stats),
            inconsistency: self.applied.inconsistency.clone(),
            freeze: None,
            merged_id_max: self.applied.merged_id_max,
        };
        // An uninitialized replica of the right side may already have voted.
        let voted: Option<HardState> =
            record::read(self.raw.store().engine(), range, RangeLocal::HardState)?;
        record::write_initial(batch, &split.right, self.replica_id.get(), &applied, voted);
        record::write_fence(batch, range, self.handle.fence.get().within(&split.right));
        Ok(())
    }

    /// Whether this replica is the leader and the holder of the applied lease, which has not ended.
    pub(crate) fn is_leader_and_leaseholder(&self) -> bool {
        let lease = &self.applied.lease;
        lease.replica_id == self.replica_id.get()
            && lease.end().is_none()
            && self.leadership.as_ref().is_some_and(|led| led.term == lease.term)
    }

    /// Campaigns without waiting for an election timeout, in a range that a split has just created.
    pub(crate) fn campaign_after_split(&mut self, ctx: &mut Ctx<'_, E>) {
        if self.is_leader() || !self.may_elect(ctx.now) {
            return;
        }
        self.record_campaign();
        if let Err(error) = self.raw.campaign() {
            tracing::debug!(range = %self.range_id, %error, "raft refused to campaign");
        }
        self.after_raft(ctx);
    }

    /// Shuts the replica down and returns its leader support, for the replica that replaces it.
    pub(crate) fn into_leader_support(mut self) -> LeaderSupport {
        self.shut_down();
        std::mem::take(&mut self.leader_support)
    }
}
