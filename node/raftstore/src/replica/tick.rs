//! A replica's periodic work: raft ticks, log truncation, removal probes and status updates.

use crdb_keys::StoreId;
use crdb_storage::{Engine, MvccStats};
use raft::{Progress, StateRole};

use super::ctx::is_recent;
use super::leadership::Leadership;
use super::{Ctx, Replica};
use crate::campaign_queue::CampaignRank;
use crate::command::Kind;
use crate::config::Mono;
use crate::output::Lookup;
use crate::status::RangeStatus;

/// The periodic work that is due in a tick, besides ticking raft.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Tick {
    /// Whether periodic maintenance is due, which is every `queue_ticks`.
    pub(crate) is_due: bool,
    /// Whether leaseholders send their closed timestamps over the side transport.
    pub(crate) closes: bool,
    /// Whether the heartbeats of the quiescent ranges are due.
    pub(crate) sends_store_heartbeats: bool,
}

impl<E: Engine> Replica<E> {
    /// Handles one tick. Work that is added here must also keep a replica off the idle fast path.
    pub(crate) fn tick(&mut self, ctx: &mut Ctx<'_, E>, tick: Tick) {
        let due = tick.is_due;
        self.ingestion.is_blocked = false;
        if due {
            self.raw.mut_store().expire_cache();
            let closed = self.handle.closed_timestamps.closed();
            self.handle.reads.lock().expire(closed);
        }
        if self.is_leader() {
            self.raw.tick();
            self.after_raft(ctx);
            self.tick_leader(ctx);
            self.tick_frozen(ctx);
            self.propose_waiting(ctx);
            let interval = ctx.config.limits.load_sample_interval;
            self.queue_state.meter.sample(ctx.now, &self.handle, interval);
            if self.is_leader() && (due || self.is_log_long(ctx)) {
                self.maybe_truncate(ctx);
            }
            if self.is_leader() && self.is_queue_check_due(ctx, due) {
                self.run_replicate_queue(ctx);
            }
            if self.is_leader() && due {
                self.begin_recount(ctx);
            }
            // Keep the lease in a joint configuration: that also needs the old voters, and this
            // replica may be the only one.
            if ctx.draining && !self.applied.conf.is_joint() && self.has_transfer_target(ctx) {
                self.transfer_lease(ctx, None);
            }
            self.shed_lease_if_untrusted(ctx);
        } else {
            self.tick_follower(ctx);
        }
        self.expire_transfer_waiters(ctx.now);
        self.refresh_status(ctx);
        let has_lead = self.is_leader() && self.has_lead(ctx);
        if has_lead {
            self.record_lead(ctx);
        }
        if tick.closes || has_lead {
            self.send_closed_timestamp(ctx);
        }
    }

    /// Whether the periodic maintenance may have anything to do.
    pub(super) fn has_periodic_work(&self, ctx: &Ctx<'_, E>) -> bool {
        let log = self.raw.store();
        let of_leader = || {
            log.bytes() >= ctx.config.limits.log_bytes_stale
                || self.queue_state.is_unfinished()
                || !self.applied.stats.is_some_and(|stats| stats.exact)
        };
        log.has_cached()
            || self.handle.reads.lock().may_expire()
            || (self.is_leader() && of_leader())
    }

    fn is_election_timeout_due(&self) -> bool {
        let raft = &self.raw.raft;
        raft.election_elapsed + 1 >= raft.randomized_election_timeout()
    }

    /// Whether the next tick would start a campaign.
    pub(crate) fn is_campaign_due(&self, now: Mono) -> bool {
        !self.is_leader()
            && self.is_election_timeout_due()
            && self.backoff.is_over()
            && self.raw.raft.promotable()
            && self.may_elect(now)
            && !self.is_ingesting()
    }

    /// Gives up on the leader as a campaign would, so that the replica votes for others and reports
    /// its range as unavailable while it waits for its turn.
    pub(crate) fn park(&mut self, ctx: &mut Ctx<'_, E>) -> CampaignRank {
        self.raw.raft.leader_id = 0;
        self.after_raft(ctx);
        self.refresh_status(ctx);
        if self.election_rank() == 0 { CampaignRank::First } else { CampaignRank::Later }
    }

    /// Ticks a replica that is not the leader, but does not let it campaign while it supports a
    /// leader.
    fn tick_follower(&mut self, ctx: &mut Ctx<'_, E>) {
        // Its vote or its request for votes has not been sent yet.
        if self.has_unsynced_term() && self.raw.raft.leader_id == 0 {
            return self.backoff.extend();
        }
        let due = self.is_election_timeout_due();
        if due && !self.backoff.is_over() {
            return self.backoff.tick();
        }
        // A replica that is ingesting a snapshot could not serve as the leader.
        if due && (!self.may_elect(ctx.now) || self.is_ingesting()) {
            return;
        }
        if due && self.raw.raft.promotable() {
            self.record_campaign();
        }
        self.raw.tick();
        self.after_raft(ctx);
        if self.raw.raft.leader_id == 0 {
            self.silent_ticks += 1;
        }
        // A learner never campaigns and so never forgets its leader. Silence is its only hint that
        // it was removed.
        let raft = &self.raw.raft;
        let unheard = if raft.promotable() { 0 } else { raft.election_elapsed };
        let unheard = u32::try_from(unheard).unwrap_or(u32::MAX).max(self.silent_ticks);
        let probe_ticks = ctx.config.limits.probe_ticks;
        if unheard > 0 && unheard.is_multiple_of(probe_ticks) {
            self.probe_for_removal(ctx);
            if unheard > probe_ticks {
                self.request_descriptor(ctx);
            }
        }
    }

    /// Asks the other replicas whether this one was removed. A removed learner would otherwise
    /// never find out.
    fn probe_for_removal(&mut self, ctx: &mut Ctx<'_, E>) {
        let stores: std::collections::BTreeSet<StoreId> =
            self.addresses.values().copied().filter(|store| *store != self.store_id).collect();
        for store in stores {
            ctx.outbox.probe(store, self.range_id, self.replica_id.get());
        }
    }

    /// Requests the range's descriptor through the meta range, because the range may have left
    /// every store that this replica knows. Until the replica learns of its removal, it blocks
    /// other replicas of its keys on this store.
    fn request_descriptor(&self, ctx: &mut Ctx<'_, E>) {
        let Some(descriptor) = &self.descriptor else { return };
        ctx.outputs
            .lookups
            .push(Lookup { range_id: self.range_id, key: descriptor.start_key.clone() });
    }

    /// Whether the log is so long that truncation should be tried on every tick.
    pub(super) fn is_log_long(&self, ctx: &Ctx<'_, E>) -> bool {
        self.raw.store().bytes() >= ctx.config.limits.log_bytes_max
    }

    /// Proposes to truncate the log up to the lowest index that a replica still needs. A replica
    /// that is cut off needs a snapshot, so the log is kept for it up to a limit: `log_bytes_max`
    /// if it is unresponsive, and `log_bytes_lag_max` if it responds.
    fn maybe_truncate(&mut self, ctx: &mut Ctx<'_, E>) {
        let limits = ctx.config.limits;
        let Some(led) = &self.leadership else { return };
        let log = self.raw.store();
        if log.bytes() < limits.log_bytes_stale || led.is_transferring() {
            return;
        }
        let replicas = self.raw.raft.prs().iter();
        let needed = replicas
            .filter_map(|(replica, progress)| self.log_needed_after(ctx, led, *replica, progress));
        let applied = self.applied.index;
        let truncated = log.truncated_index();
        let index = needed.min().unwrap_or(applied).min(applied);
        let index = index.min(truncated.saturating_add(limits.truncated_entries_max));
        let index = log.truncation_index_within(index, limits.truncated_bytes_max);
        let lease = &self.applied.lease;
        let current = lease.term == led.term && lease.end().is_none();
        if !current || index <= truncated.max(led.truncation) {
            return;
        }
        let sequence = lease.sequence;
        if self
            .propose_command(ctx, sequence, Kind::Truncate(index), MvccStats::default())
            .is_some()
            && let Some(led) = &mut self.leadership
        {
            led.truncation = index;
        }
    }

    /// Returns the index after which the log must be kept for `replica`, if any.
    ///
    /// A snapshot in progress is useless without the entries after it. These are kept until the
    /// replica has caught up, unless they outgrow the snapshot so far that a new one is as cheap. A
    /// new leader assumes that replicas it has not heard from yet are responsive.
    fn log_needed_after(
        &self,
        ctx: &Ctx<'_, E>,
        led: &Leadership,
        replica: u64,
        progress: &Progress,
    ) -> Option<u64> {
        let limits = &ctx.config.limits;
        let (log, matched) = (self.raw.store(), progress.matched);
        if let Some(hold) = led.catch_up.snapshot_for(replica) {
            // A snapshot that is still queued will include everything written until it starts.
            let index = hold.index()?;
            let snapshot = hold.bytes().saturating_mul(limits.snapshot_log_ratio);
            let kept = log.bytes() < limits.log_bytes_lag_max.max(snapshot);
            return kept.then(|| matched.max(index));
        }
        if led.catch_up.needs_snapshot(replica) && matched < log.truncated_index() {
            return None;
        }
        let here = self.is_responsive(ctx, replica) || is_recent(ctx, led.since);
        let lag_max = if here { limits.log_bytes_lag_max } else { 0 };
        let kept = log.bytes() < limits.log_bytes_max.max(lag_max);
        kept.then_some(matched)
    }

    /// Publishes the replica's [`RangeStatus`].
    pub(crate) fn refresh_status(&mut self, ctx: &Ctx<'_, E>) {
        if self.descriptor.is_none() {
            return;
        }
        let raft = &self.raw.raft;
        let is_leader = raft.state == StateRole::Leader;
        let is_leaseholder = self.handle.lease.get().is_some();
        let (live, under_replicated) = if is_leader { self.count_voters(ctx) } else { (0, false) };
        let raft = &self.raw.raft;
        let stats = self.applied.stats.unwrap_or_default();
        let inconsistency = self.inconsistency();
        let is_damaged = inconsistency.is_some() || self.handle.health.is_suspect();
        self.handle.set_status(RangeStatus {
            descriptor: self.handle.descriptor(),
            replica_id: self.replica_id,
            term: raft.term,
            is_leader,
            is_leaseholder,
            transferring: self.leadership.as_ref().is_some_and(Leadership::is_transferring),
            leader: self.addresses.get(&raft.leader_id).copied(),
            applied_index: if self.is_ingesting() { 0 } else { self.applied.index },
            last_index: self.raw.store().last_index(),
            log_bytes: self.raw.store().bytes(),
            under_replicated: under_replicated || (is_leader && is_damaged),
            over_replicated: is_leader && self.queue_state.conformance.over_replicated,
            violates_constraints: is_leader && self.queue_state.conformance.violates_constraints(),
            waits: if is_leader { self.queue_state.blocked_reason() } else { None },
            unavailable: if is_leader {
                !is_leaseholder && !self.is_freezing()
            } else {
                raft.leader_id == 0
            },
            live_voters: live,
            load: self.queue_state.meter.load().filter(|_| is_leader).unwrap_or_default(),
            local_load: if is_leader { self.queue_state.meter.local_load() } else { 0 },
            has_load: is_leader && self.queue_state.meter.load().is_some(),
            frozen: self.is_freezing(),
            stats: stats.sums,
            estimated: !stats.exact,
            inconsistency,
        });
    }

    /// Returns the number of responsive voters, and whether the range is under-replicated.
    fn count_voters(&mut self, ctx: &Ctx<'_, E>) -> (usize, bool) {
        self.update_conformance(ctx);
        let (conf, led) = (&self.applied.conf, self.leadership.as_ref());
        let (mut live, mut whole) = (0, 0);
        for voter in conf.voters.iter().filter(|voter| self.is_responsive(ctx, **voter)) {
            live += 1;
            // A replica that needs a snapshot lacks committed writes, so it does not protect them.
            whole += usize::from(!led.is_some_and(|led| led.catch_up.needs_snapshot(*voter)));
        }
        (live, self.queue_state.conformance.is_under_replicated(whole) || conf.is_joint())
    }
}
