//! The left side of a merge: deciding and applying it. [`merge`](crate::merge) has the protocol.
//!
//! The leader latches its whole range from before it proposes the merge until that is applied. So
//! no command that was evaluated for the narrower span follows it, and no lease transfer hands over
//! a timestamp cache that lacks the right range's reads.

use std::task::Waker;

use crdb_keys::layout::RangeLocal;
use crdb_keys::{RangeId, Span, StoreId, Timestamp, nanos};
use crdb_proto::kv::RangeDescriptor;
use crdb_proto::peer::FreezeReport;
use crdb_storage::{Engine, MvccStats, WriteBatch};

use super::apply::{ApplyEffects, max_timestamp};
use super::leadership::MergeAttempt;
use super::split::CONCURRENT_CHANGE;
use super::{Ctx, Replica};
use crate::command::Kind;
use crate::completion::ProposalResult;
use crate::config::PlantedBug;
use crate::merge::{Merge, merged_descriptor};
use crate::record::{self, AppliedState, RecordError, SnapshotFiles};

impl<E: Engine> Replica<E> {
    /// Records that the store `from` can apply a merge, if this replica leads the left range.
    pub(crate) fn record_freeze_report(
        &mut self,
        ctx: &mut Ctx<'_, E>,
        from: StoreId,
        report: &FreezeReport,
    ) {
        let (Some(own), Some(led)) = (&self.descriptor, &mut self.leadership) else { return };
        if own.generation != report.left_generation {
            return;
        }
        let attempt = led.merge.take().filter(|attempt| attempt.generation == own.generation);
        let right = RangeId(report.right_range_id);
        let attempt = attempt.unwrap_or_else(|| MergeAttempt::new(right, own.generation, ctx.now));
        led.merge.insert(attempt).reported.insert(from);
        self.advance_merge(ctx);
    }

    /// Advances the leader's merge attempt as far as possible.
    pub(crate) fn advance_merge(&mut self, ctx: &mut Ctx<'_, E>) {
        let Some(mut attempt) = self.leadership.as_mut().and_then(|led| led.merge.take()) else {
            return;
        };
        let Some(own) = self.descriptor.as_ref().filter(|it| it.generation == attempt.generation)
        else {
            return;
        };
        let missing =
            own.replicas.iter().filter(|it| !attempt.reported.contains(&StoreId(it.store_id)));
        let tolerated = usize::from(ctx.config.has(PlantedBug::MergesWithoutAllReports));
        let proposed = match attempt.proposed {
            // The command had no effect. The next report starts a new attempt.
            Some(index) if index <= self.applied.index => return,
            Some(index) => Some(index),
            // The lease is lapsing or moving, or this range is frozen itself.
            None if self.handle.lease.get().is_none() => {
                attempt.latch = None;
                None
            }
            None if ctx.now.since(attempt.since) > ctx.config.limits.merge_timeout => {
                attempt.latch = None;
                self.abort_merge(ctx, attempt.right)
            }
            None if missing.count() > tolerated => None,
            None => {
                let latch = attempt.latch.get_or_insert_with(|| self.handle.latches.acquire_all());
                let is_granted = latch.is_granted(Waker::noop());
                is_granted.then(|| self.propose_merge(ctx, attempt.right)).flatten()
            }
        };
        if let Some(led) = &mut self.leadership {
            led.merge = Some(MergeAttempt { proposed, ..attempt });
        }
    }

    /// Proposes a new generation, which proves to the right range that it may thaw.
    fn abort_merge(&mut self, ctx: &mut Ctx<'_, E>, right: RangeId) -> Option<u64> {
        let own = self.descriptor.as_ref()?;
        tracing::info!(range = %self.range_id, %right, "aborting a merge that has timed out");
        let next = RangeDescriptor { generation: own.generation + 1, ..own.clone() };
        self.propose_under_lease(ctx, Kind::Describe(next))
    }

    /// Proposes the merge once the clock and the lease are past T, so that every later lease starts
    /// above T too.
    fn propose_merge(&mut self, ctx: &mut Ctx<'_, E>, right: RangeId) -> Option<u64> {
        let merge = self.build_merge(right).inspect_err(|error| {
            tracing::warn!(range = %self.range_id, %right, %error, "cannot read a frozen range");
        });
        let merge = merge.ok()??;
        let (at, serving) = (Timestamp::from(merge.freeze.at), self.handle.lease.get()?);
        if at >= ctx.clock.now().min(serving.bound) || self.inconsistency().is_some() {
            return None;
        }
        self.propose_under_lease(ctx, Kind::Merge(Box::new(merge)))
    }

    /// Proposes a command that no request waits for, and returns its index.
    pub(super) fn propose_under_lease(&mut self, ctx: &mut Ctx<'_, E>, kind: Kind) -> Option<u64> {
        let sequence = self.applied.lease.sequence;
        self.propose_command(ctx, sequence, kind, MvccStats::default()).map(|it| it.index)
    }

    /// Builds the merge from this store's replica of `right`, if that is frozen for it.
    fn build_merge(&self, right: RangeId) -> Result<Option<Merge>, RecordError> {
        let engine = self.raw.store().engine();
        let applied: Option<AppliedState> = record::read(engine, right, RangeLocal::AppliedState)?;
        let right: Option<RangeDescriptor> = record::read(engine, right, RangeLocal::Descriptor)?;
        let (Some(own), Some(applied), Some(right)) = (&self.descriptor, applied, right) else {
            return Ok(None);
        };
        Ok(applied.freeze.filter(|freeze| freeze.is_for(own)).map(|freeze| Merge {
            merged: merged_descriptor(own, &right),
            freeze: *freeze,
            stats: applied.stats.unwrap_or_default(),
            gc_threshold: applied.gc_threshold,
            merged_id_max: applied.merged_id_max.max(right.range_id),
            right,
        }))
    }

    /// Whether the application of `merge` has to wait. The right replica may be ingesting a
    /// snapshot, which would overwrite later writes. A removed replica has no right replica to
    /// rely on, and waits for its destruction.
    pub(super) fn must_defer_merge(&self, merge: &Merge) -> Result<bool, RecordError> {
        let (engine, right) = (self.raw.store().engine(), RangeId(merge.right.range_id));
        let files: Option<SnapshotFiles> = record::read(engine, right, RangeLocal::Applying)?;
        let takes_effect = self.descriptor.as_ref().is_some_and(|own| merge.freeze.is_for(own));
        Ok(takes_effect && (self.removed || files.is_some()))
    }

    /// Adds a merge to `batch`. The store adds the deletion of the right replica.
    pub(super) fn apply_merge(
        &mut self,
        merge: Box<Merge>,
        batch: &mut WriteBatch,
        effects: &mut ApplyEffects,
    ) -> Result<ProposalResult, RecordError> {
        if !self.descriptor.as_ref().is_some_and(|own| merge.freeze.is_for(own)) {
            return Ok(ProposalResult::Failed(CONCURRENT_CHANGE));
        }
        let right = RangeId(merge.right.range_id);
        if self.build_merge(right)?.is_none() {
            let detail = format!("it is not frozen here, although {} merges it", self.range_id);
            return Err(RecordError::corrupt(format!("{right}"), detail));
        }
        // The right range is frozen, so all stores have the same fence for it.
        let fence = record::read_fence(self.raw.store().engine(), right)?;
        self.set_fence(self.handle.fence.get().joined(&fence), batch);
        let applied = &mut self.applied;
        applied.stats.get_or_insert_default().merge(&merge.stats);
        applied.gc_threshold = max_timestamp(applied.gc_threshold, merge.gc_threshold);
        applied.merged_id_max = applied.merged_id_max.max(merge.merged_id_max);
        self.handle.closed_timestamps.raise_threshold(applied.gc_threshold());
        self.replace_descriptor(merge.merged.clone(), batch, effects);
        effects.merge = Some(merge);
        Ok(ProposalResult::Applied)
    }

    /// Makes the leaseholder respect what the right range served. Must precede the publication of
    /// the wider descriptor.
    pub(super) fn inherit_from_right(&self, ctx: &Ctx<'_, E>, merge: &Merge) {
        if !self.is_leader_and_leaseholder() {
            return;
        }
        let at = Timestamp::from(merge.freeze.at);
        let span = Span::new(merge.right.start_key.clone(), merge.right.end_key.clone());
        if !ctx.config.has(PlantedBug::MergeForgetsReads) {
            self.handle.reads.lock().add(&span, at, None);
        }
        self.handle.raise_newest_version(at);
        // Another node's clock wrote these versions, as if under an earlier lease.
        let uncertain = ctx.clock.now().add_nanos(nanos(ctx.clock.max_offset()));
        let sequence = self.applied.lease.sequence;
        self.handle.observed_timestamps.record_commit(uncertain, sequence, ctx.clock);
        self.handle.locks.import(&merge.freeze.locks, ctx.now.0);
    }
}
