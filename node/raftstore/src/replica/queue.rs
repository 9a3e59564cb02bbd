//! The replicate queue, which repairs and rebalances the replicas of each range.
//!
//! It runs only at the leaseholder. It asks the allocator for the next action, proposes it, and
//! asks again once it is applied. The replicated state is all that it needs between two actions.
//!
//! ```text
//! stores or span configurations changed            ─┐
//! replicas are changing (each tick), manual enqueue ├─▶ next action ─▶ propose it, or record why
//! the last check had to wait (each queue_ticks)     │        │         it has to wait
//! periodic scan (each queue_scan_interval)         ─┘        └─ none ─▶ rebalance, rate-limited
//! ```
//!
//! Invariants:
//! 1. A range to which nothing happens costs one check per `queue_scan_interval`.
//! 2. At most `moves_max` ranges led by a store begin to change their replicas concurrently, the
//!    most urgent first. A range that has begun always continues.
//! 3. Repair comes first: rebalancing starts only while few other ranges are changing.
//! 4. A change of span configurations costs a check only for the ranges whose keys it affects.
//! 5. A range with keys of several configurations is repaired, but not otherwise moved before it is
//!    split: the constraints of its first key would drag the other keys along.
//! 6. The voters change only after the new quorum has responded; see `quorum_check`.
//! 7. A stalled replica is replaced like a dead one; see `catch_up`. A stalled learner is removed
//!    even without a replacement, because it blocks splits and counts against `moves_max`.
//! 8. So is a quarantined replica, on its own store if there is no other; see `consistency`.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::time::Duration;

use crdb_allocator::{
    Action, Conformance, Priority, RangeState, Relocation, SpanConfigs, StoreInfo, StoreStatus,
    WaitReason, Weight,
};
use crdb_keys::{NodeId, Span, StoreId, nanos};
use crdb_proto::kv::{RangeDescriptor, ReplicaDescriptor};
use crdb_storage::Engine;
use raft::ProgressState;

use super::consistency::replace_in_place;
use super::{Ctx, Replica};
use crate::completion::ProposalResult;
use crate::config::{Mono, PlantedBug};
use crate::input::ReplicaChange;
use crate::proposal::EnqueueOptions;

impl<E: Engine> Replica<E> {
    /// Whether the replicate queue should check the range now. `often` is true every `queue_ticks`.
    pub(super) fn is_queue_check_due(&self, ctx: &Ctx<'_, E>, often: bool) -> bool {
        self.is_moving()
            || ctx.now >= self.next_queue_check(ctx)
            || (often && self.queue_state.is_unfinished())
    }

    /// Returns the time of the next check if nothing else triggers one.
    pub(super) fn next_queue_check(&self, ctx: &Ctx<'_, E>) -> Mono {
        if !ctx.config.replicate_queue {
            Mono::NEVER
        } else if self.queue_state.placement == ctx.placement {
            self.queue_state.next
        } else {
            Mono::default()
        }
    }

    /// Schedules a check if `old` and `new` configure the range's keys differently, and returns
    /// whether they do.
    pub(crate) fn reconfigure(&mut self, old: &SpanConfigs, new: &SpanConfigs) -> bool {
        let Some(span) = self.descriptor.as_ref().map(span_of) else { return false };
        let differs = self.is_leader() && !old.within(&span).eq(new.within(&span));
        if differs {
            self.queue_state.next = Mono::default();
            self.queue_state.assessed = None;
        }
        differs
    }

    /// Whether this replica leads a range that is changing its replicas.
    pub(crate) fn is_moving(&self) -> bool {
        self.changing && self.is_leader()
    }

    /// Returns the range's priority, if it waits for permission to change its replicas.
    pub(crate) fn waiting_priority(&self) -> Option<Priority> {
        self.queue_state.waiting_priority.filter(|_| self.is_leader())
    }

    /// Runs the replicate queue for a manual enqueue request.
    pub(super) fn enqueue(
        &mut self,
        ctx: &mut Ctx<'_, E>,
        options: EnqueueOptions,
    ) -> ProposalResult {
        if let Some(nodes) = options.relocation {
            match self.relocation(ctx, nodes) {
                Ok(relocation) => {
                    let until = ctx.now.after(ctx.config.limits.relocation_timeout);
                    self.queue_state.relocation = Some((relocation, until));
                }
                Err(why) => return ProposalResult::Invalid(why),
            }
        }
        self.check_replicas(ctx, options.rebalance);
        ProposalResult::Applied
    }

    /// Resolves and validates a request to move a replica between two nodes.
    fn relocation(
        &self,
        ctx: &Ctx<'_, E>,
        (from, to): (NodeId, NodeId),
    ) -> Result<Relocation, &'static str> {
        let descriptor = self.descriptor.as_ref().ok_or("the replica is not initialized yet")?;
        let store_of = |node: NodeId| {
            let known = ctx.stores.iter().find(|store| store.node_id == node);
            known.map(|store| store.store_id)
        };
        let from = store_of(from).ok_or("the source node is not known here")?;
        let to = store_of(to).ok_or("the target node is not known here")?;
        let relocation = Relocation { from, to };
        let config = ctx.span_configs.at(&descriptor.start_key);
        relocation.check(descriptor, ctx.stores, config).map(|()| relocation)
    }

    /// Takes the next step towards the replicas the range should have.
    pub(crate) fn run_replicate_queue(&mut self, ctx: &mut Ctx<'_, E>) {
        self.check_replicas(ctx, false);
    }

    /// Asks the allocator for the next action and starts it. `rebalance` bypasses the rate limit
    /// for rebalancing.
    fn check_replicas(&mut self, ctx: &mut Ctx<'_, E>, rebalance: bool) {
        let pauses = ctx.stores.is_empty() || ctx.draining;
        if !ctx.config.replicate_queue || (pauses && !self.applied.conf.is_joint()) {
            return;
        }
        let Some(descriptor) = &self.descriptor else { return };
        if self.handle.lease.get().is_none() || self.raw.raft.has_pending_conf() {
            return;
        }
        let relocation = self.queue_state.relocation;
        let relocation =
            relocation.filter(|(it, until)| ctx.now < *until && !it.is_done(descriptor));
        let (action, waiting_priority) =
            self.next_action(ctx, descriptor, relocation.map(|(it, _)| it), rebalance);
        let action = action.restrict_to_allowed_stores(descriptor, ctx.stores, ctx.span_configs);
        self.queue_state.relocation = relocation;
        self.queue_state.waiting_priority = waiting_priority;
        let passes = self.passes_quorum_check(ctx, &action);
        let action = if passes { action } else { Action::Wait(WaitReason::NotCaughtUp) };
        self.record_queue_check(ctx, &action);
        let change = match action {
            Action::None | Action::Wait(_) => return,
            Action::TransferLease(target) => return self.transfer_lease(ctx, Some(target)),
            Action::AddLearner(store) => {
                ctx.handle.shared.counters.replicas_added.fetch_add(1, Ordering::Relaxed);
                ReplicaChange::AddLearner(store)
            }
            Action::Promote { promote, demote } => ReplicaChange::Promote { promote, demote },
            Action::LeaveJoint => ReplicaChange::LeaveJoint,
            Action::RemoveLearner(store) => ReplicaChange::RemoveLearner(store),
            Action::MakeNonVoter(store) => ReplicaChange::MakeNonVoter(store),
            Action::RemoveNonVoter(store) => ReplicaChange::RemoveNonVoter(store),
        };
        self.change_replicas(ctx, &change);
    }

    /// Returns the allocator's next action, subject to the store's concurrency limits. If those
    /// delay the action, also returns the priority with which the range waits.
    fn next_action(
        &self,
        ctx: &mut Ctx<'_, E>,
        descriptor: &RangeDescriptor,
        relocation: Option<Relocation>,
        rebalance: bool,
    ) -> (Action, Option<Priority>) {
        let config = ctx.span_configs.at(&descriptor.start_key);
        let (stalled, quarantined) = (self.stalled_stores(ctx), self.quarantined_stores());
        let unusable = &stalled | &quarantined;
        let stores = &*usable_stores(ctx, &unusable, ctx.config.limits.stalled_store_backoff);
        if !self.is_moving()
            && ctx.span_configs.boundary(&span_of(descriptor)).is_some()
            && crdb_allocator::priority(descriptor, stores, config) == Priority::Placement
        {
            return (Action::Wait(WaitReason::Split), None);
        }
        let caught_up = self.caught_up_stores(ctx);
        let leaseholder = self.store_id;
        let load = self.queue_state.meter.load();
        let bytes = self.applied.stats.unwrap_or_default().sums.version_bytes();
        let weight = Weight { load: load.unwrap_or_default(), bytes };
        let local_load = self.queue_state.meter.local_load();
        let late = caught_up.iter().copied().filter(|it| self.is_late_target(ctx, *it)).collect();
        let mut progress = RangeState {
            leaseholder,
            caught_up,
            late,
            may_balance: false,
            relocation,
            weight,
            local_load,
        };
        let limits = &ctx.config.limits;
        let mut action = crdb_allocator::next_action(descriptor, &progress, stores, config);
        // Prefer stores on which no replica has stalled recently. Otherwise several bad stores
        // could alternate forever, each leaving its backoff when another stalls.
        if matches!(action, Action::AddLearner(store) if ctx.stalled_at.contains_key(&store)) {
            let others = usable_stores(ctx, &unusable, limits.stalled_store_memory);
            let other = crdb_allocator::next_action(descriptor, &progress, &others, config);
            if matches!(other, Action::AddLearner(_)) {
                action = other;
            }
        }
        let caught_up = &progress.caught_up;
        let action = replace_in_place(action, descriptor, &quarantined, caught_up, ctx.stores);
        // Wait for a load sample, so that a lease that was moved here for its load does not move
        // again at once.
        let due = load.is_some() && ctx.now >= *ctx.balance_at;
        // A lease transfer would cancel the range's snapshots.
        let sends = self.leadership.as_ref().is_some_and(|led| led.catch_up.sends_snapshots());
        let quiet = due && !sends && ctx.moving < limits.balance_moves_max;
        match action {
            // A move could remove the only replica whose data is right.
            Action::None if self.inconsistency().is_some() => (action, None),
            Action::AddLearner(_) if !self.is_moving() => {
                let own = crdb_allocator::priority(descriptor, stores, config);
                let others_first = ctx.top_waiting_priority.is_some_and(|first| first > own);
                if ctx.moving >= limits.moves_max || others_first {
                    return (Action::Wait(WaitReason::Throttled), Some(own));
                }
                (action, None)
            }
            Action::None if limits.balance_moves_max > 0 && (quiet || rebalance) => {
                progress.may_balance = true;
                let action = crdb_allocator::next_action(descriptor, &progress, stores, config);
                if action != Action::None {
                    tracing::info!(range = %self.range_id, %action, "rebalancing");
                    delay_next_rebalancing(ctx, &action);
                }
                (action, None)
            }
            Action::RemoveLearner(store) | Action::RemoveNonVoter(store)
                if stalled.contains(&store) =>
            {
                tracing::warn!(range = %self.range_id, %store, "removing a stalled replica");
                // Back off only from a live store. One that is down is no candidate anyway, and may
                // be a good one when it returns.
                let is_live =
                    |it: &StoreInfo| it.store_id == store && it.status == StoreStatus::Live;
                if ctx.stores.iter().any(is_live) {
                    ctx.stalled_at.insert(store, ctx.now);
                }
                (action, None)
            }
            action => (action, None),
        }
    }

    /// Records the result of a check and schedules the next one.
    fn record_queue_check(&mut self, ctx: &Ctx<'_, E>, action: &Action) {
        ctx.handle.shared.counters.queue_checks.fetch_add(1, Ordering::Relaxed);
        let scan = ctx.config.limits.queue_scan_interval;
        // Stagger by range id, or ranges created together would always be checked in the same step.
        let part = u32::try_from(self.range_id.get() % 16).unwrap_or_default();
        self.queue_state.next = ctx.now.after(scan / 2 + scan / 32 * part);
        self.queue_state.placement = ctx.placement;
        self.queue_state.waits = match (action, self.queue_state.waits) {
            (Action::Wait(reason), Some((before, since))) if *reason == before => {
                Some((before, since))
            }
            (Action::Wait(reason), _) => Some((*reason, ctx.now)),
            _ => None,
        };
    }

    /// Brings [`ReplicateQueueState::conformance`] up to date.
    pub(super) fn update_conformance(&mut self, ctx: &Ctx<'_, E>) {
        let Some(descriptor) = &self.descriptor else { return };
        let now = (ctx.placement, descriptor.generation);
        if self.queue_state.assessed.replace(now) != Some(now) {
            let config = ctx.span_configs.at(&descriptor.start_key);
            self.queue_state.conformance =
                Conformance::of(descriptor, self.store_id, ctx.stores, config);
        }
    }

    /// Returns the stores whose replica is responsive and has nearly the whole log.
    pub(super) fn caught_up_stores(&self, ctx: &Ctx<'_, E>) -> BTreeSet<StoreId> {
        let index = self.caught_up_index(ctx);
        let early = ctx.config.has(PlantedBug::PromoteEarly);
        let caught_up = |replica: &&ReplicaDescriptor| {
            early
                || self.raw.raft.prs().get(replica.replica_id).is_some_and(|progress| {
                    // After a snapshot, a range without writes stays in the probe state until its
                    // next entry. So rely on the acknowledged index, not on the state.
                    progress.state != ProgressState::Snapshot
                        && progress.matched > 0
                        && self.is_responsive(ctx, replica.replica_id)
                        && progress.matched >= index
                })
        };
        let replicas = self.descriptor.iter().flat_map(|descriptor| &descriptor.replicas);
        replicas.filter(caught_up).map(|replica| StoreId(replica.store_id)).collect()
    }
}

/// Sets the time of the store's next rebalancing move, after it has started `action`.
fn delay_next_rebalancing<E: Engine>(ctx: &mut Ctx<'_, E>, action: &Action) {
    let (limits, tick) = (&ctx.config.limits, ctx.config.timing.tick);
    let moves = crdb_allocator::moves_per_interval(action, ctx.stores);
    let pause = limits.balance_interval / moves.min(limits.balance_moves_per_interval_max);
    // Ranges are checked on ticks, so a shorter pause counts from the last one.
    let last_tick = Mono(ctx.now.0.saturating_sub(nanos(tick)));
    let from = if pause < tick { last_tick.max(*ctx.balance_at) } else { ctx.now };
    *ctx.balance_at = from.after(pause);
}

/// Returns the stores as the allocator should see them for one range. A store with an `unusable`
/// replica is shown as dead, and a store with a stalled one within `backoff` gets no new replica.
fn usable_stores<'a, E: Engine>(
    ctx: &Ctx<'a, E>,
    unusable: &BTreeSet<StoreId>,
    backoff: Duration,
) -> Cow<'a, [StoreInfo]> {
    if unusable.is_empty() && ctx.stalled_at.is_empty() {
        return Cow::Borrowed(ctx.stores);
    }
    let view = |store: &StoreInfo| StoreInfo {
        status: if unusable.contains(&store.store_id) { StoreStatus::Dead } else { store.status },
        in_backoff: ctx
            .stalled_at
            .get(&store.store_id)
            .is_some_and(|at| ctx.now.since(*at) < backoff),
        ..store.clone()
    };
    ctx.stores.iter().map(view).collect()
}

fn span_of(descriptor: &RangeDescriptor) -> Span {
    Span::new(descriptor.start_key.clone(), descriptor.end_key.clone())
}
