//! The right side of a merge: freezing and thawing. See [`merge`](crate::merge) for the protocol.
//!
//! A freeze takes no latch. The lease cell is cleared before T is read, and a request forwards the
//! clock before it checks the lease for the last time, so nothing is served above T. Writes that
//! are in the log before the freeze are applied, and later ones are refused.

use crdb_allocator::Alignment;
use crdb_keys::{Span, StoreId};
use crdb_proto::kv::RangeDescriptor;
use crdb_settings::Version;
use crdb_storage::{Engine, MvccStats, WriteBatch};

use super::apply::ApplyEffects;
use super::leadership::FreezeWait;
use super::split::CONCURRENT_CHANGE;
use super::{Ctx, Replica};
use crate::command::Kind;
use crate::completion::{Completion, ProposalResult};
use crate::config::PlantedBug;
use crate::merge::{Freeze, MergeOutcome};
use crate::output::Lookup;
use crate::proposal::MergeSides;

impl<E: Engine> Replica<E> {
    /// The applied freeze, if the range is frozen.
    pub(crate) fn freeze(&self) -> Option<&Freeze> {
        self.applied.freeze.as_deref()
    }

    /// Whether the range is frozen, or this leader has proposed a freeze that is not decided yet.
    pub(super) fn is_freezing(&self) -> bool {
        self.freeze().is_some()
            || self.leadership.as_ref().is_some_and(|led| led.freeze_index > self.applied.index)
    }

    /// Stops serving and proposes the freeze, or reports through `slot` why that is not possible.
    pub(super) fn propose_freeze(
        &mut self,
        ctx: &mut Ctx<'_, E>,
        sides: &MergeSides,
        slot: Completion,
    ) {
        if let Err(refusal) = self.check_freeze(ctx, sides) {
            return slot.complete(refusal);
        }
        self.handle.set_serving(None);
        // Earlier leases served below the start of this one, which may be ahead of the clock.
        let at = ctx.clock.now().max(self.applied.lease.start()).max(self.handle.newest_version());
        // With global reads, so may the closed timestamp.
        let at = at.max(self.handle.writes.closed());
        let limits = &ctx.config.limits;
        let (locks_max, bytes_max) = (limits.handover_locks_max, limits.handover_bytes_max);
        let freeze = Kind::Freeze(Box::new(Freeze {
            left: sides.left.clone(),
            generation: sides.right.generation,
            at: at.into(),
            locks: self.handle.locks.export(None, locks_max, bytes_max, ctx.now.0),
        }));
        let sequence = self.applied.lease.sequence;
        let Some(pending) = self.propose_command(ctx, sequence, freeze, MvccStats::default())
        else {
            return slot.complete(ProposalResult::Refused);
        };
        if let Some(led) = &mut self.leadership {
            led.freeze_index = pending.index;
        }
        self.pending.push_back(pending.of(slot, None, None));
        self.refuse_waiting();
    }

    /// Checks that the merge is allowed, and likely to complete: the range is unavailable until it
    /// does.
    fn check_freeze(&self, ctx: &Ctx<'_, E>, sides: &MergeSides) -> Result<(), ProposalResult> {
        let MergeSides { left, right } = sides;
        if !ctx.config.settings.version().has(Version::SCALE) {
            return Err(ProposalResult::Invalid("merges need a newer cluster version"));
        }
        crdb_allocator::check_boundary(left, right, ctx.span_configs, ctx.sent.timestamp)
            .map_err(ProposalResult::Invalid)?;
        let caught_up = self.caught_up_stores(ctx);
        let why = if Alignment::of(left, right) != Alignment::Aligned {
            "the ranges do not have the same replicas"
        } else if self.inconsistency().is_some() || !self.handle.health.is_trusted() {
            "a replica differs or is damaged"
        } else if !right.replicas.iter().all(|it| caught_up.contains(&StoreId(it.store_id))) {
            "a replica is lagging or unresponsive"
        } else {
            return Ok(());
        };
        Err(ProposalResult::Invalid(why))
    }

    /// Records a freeze in the applied state, unless the range has changed since it was checked.
    pub(super) fn apply_freeze(
        &mut self,
        freeze: Box<Freeze>,
        effects: &mut ApplyEffects,
    ) -> ProposalResult {
        if self.descriptor.as_ref().is_none_or(|own| own.generation != freeze.generation) {
            return ProposalResult::Failed(CONCURRENT_CHANGE);
        }
        self.applied.freeze = Some(freeze);
        effects.has_freeze = true;
        ProposalResult::Applied
    }

    /// Adds a thaw to `batch`. It raises the generation, which identifies the freeze that it ends.
    pub(super) fn apply_thaw(
        &mut self,
        descriptor: RangeDescriptor,
        batch: &mut WriteBatch,
        effects: &mut ApplyEffects,
    ) -> ProposalResult {
        let result = self.apply_describe(descriptor, batch, effects);
        if result == ProposalResult::Applied {
            self.applied.freeze = None;
        }
        result
    }

    /// Does a frozen leader's work for one tick. The left neighbour normally has a replica on this
    /// store, which shows the outcome. If none has after two timeouts, it is looked up.
    pub(super) fn tick_frozen(&mut self, ctx: &mut Ctx<'_, E>) {
        let (Some(freeze), Some(led)) = (&self.applied.freeze, &mut self.leadership) else {
            return;
        };
        let timeout = ctx.config.limits.merge_timeout;
        let wait = led.freeze_wait.take().filter(|wait| wait.generation == freeze.generation);
        let wait = led.freeze_wait.insert(wait.unwrap_or_else(|| FreezeWait {
            generation: freeze.generation,
            key: freeze.left.start_key.clone(),
            next_lookup: ctx.now.after(timeout * 2),
            is_thawing: false,
        }));
        let is_overdue = ctx.now >= wait.next_lookup;
        if is_overdue {
            wait.next_lookup = ctx.now.after(timeout);
            ctx.outputs.lookups.push(Lookup { range_id: self.range_id, key: wait.key.clone() });
        }
        if is_overdue && ctx.config.has(PlantedBug::ThawsOnTimeout) {
            self.propose_thaw(ctx);
        }
        // Waiting requests check their deadlines.
        self.handle.wake_lease_waiters();
    }

    /// Acts on the applied descriptor of another range, and returns the outcome that it proves.
    pub(crate) fn learn_merge_outcome(
        &mut self,
        ctx: &mut Ctx<'_, E>,
        other: &RangeDescriptor,
    ) -> Option<MergeOutcome> {
        let own = self.descriptor.as_ref()?;
        let outcome = self.freeze()?.outcome(own, other);
        // The left range may have split, so the lookups walk up to this one.
        let wait = self.leadership.as_mut().and_then(|led| led.freeze_wait.as_mut());
        if let Some(wait) = wait
            && other.end_key < own.start_key
            && Span::new(other.start_key.clone(), other.end_key.clone()).contains_key(&wait.key)
        {
            (wait.key, wait.next_lookup) = (other.end_key.clone(), ctx.now);
        }
        if outcome == Some(MergeOutcome::Aborted) {
            self.propose_thaw(ctx);
        }
        outcome
    }

    fn propose_thaw(&mut self, ctx: &mut Ctx<'_, E>) {
        let may_propose = self.is_leader_and_leaseholder();
        let (Some(own), Some(led)) = (&self.descriptor, &mut self.leadership) else { return };
        let may_propose = may_propose && !led.is_transferring();
        let wait = led.freeze_wait.as_mut().filter(|wait| wait.generation == own.generation);
        let Some(wait) = wait.filter(|wait| may_propose && !wait.is_thawing) else { return };
        wait.is_thawing = true;
        tracing::info!(range = %self.range_id, "thawing: the merge was aborted");
        let thaw = Kind::Thaw(RangeDescriptor { generation: own.generation + 1, ..own.clone() });
        let sequence = self.applied.lease.sequence;
        if self.propose_command(ctx, sequence, thaw, MvccStats::default()).is_none()
            && let Some(led) = &mut self.leadership
        {
            led.freeze_wait = None;
        }
    }
}
