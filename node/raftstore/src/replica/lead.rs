//! The lease of a leader: acquiring it, renewing it, and stepping down without it.

use crdb_storage::Engine;
use prost::Message as _;

use super::leadership::Leadership;
use super::queue_state::ReplicateQueueState;
use super::{Ctx, Replica};
use crate::command::{AcquireLease, Command, Kind};
use crate::config::{Mono, PlantedBug};
use crate::leader_support;
use crate::lease::{ActiveLease, Bound};

impl<E: Engine> Replica<E> {
    /// Initializes the leader's state and proposes the lease, right after raft's own empty entry.
    pub(super) fn gain_leadership(&mut self, ctx: &mut Ctx<'_, E>) {
        let term = self.raw.raft.term;
        tracing::info!(range = %self.range_id, replica = %self.replica_id, term, "became leader");
        self.tracker.clear();
        self.failed_campaigns = 0;
        self.jitter = 0;
        self.queue_state = ReplicateQueueState::default();
        self.leadership = Some(Leadership::new(term, self.applied.lease_index, ctx.now));
        self.publish_role();
        let mut bounds: Vec<Bound> = Vec::new();
        if self.votes_term == term {
            bounds.extend(self.votes.values().cloned());
        }
        if !ctx.config.has(PlantedBug::LeaseForgetsOwnBound) {
            bounds.push(Bound::new(self.leader_support.bound()));
        }
        let acquire =
            AcquireLease { replica_id: self.replica_id.get(), now: ctx.clock.now().into(), bounds };
        let command = Command { kind: Some(Kind::AcquireLease(acquire)), ..Command::default() };
        if let Err(error) = self.raw.propose(Vec::new(), command.encode_to_vec()) {
            // Raft should accept a small proposal from a new leader. If it does not, step down.
            tracing::warn!(range = %self.range_id, %error, "the lease could not be proposed");
            self.raw.raft.become_follower(term, 0);
            self.lose_leadership();
        }
    }

    /// Drops the leader's state and stops serving.
    pub(super) fn lose_leadership(&mut self) {
        if let Some(led) = self.leadership.take() {
            tracing::info!(
                range = %self.range_id, replica = %self.replica_id, term = led.term,
                "lost leadership"
            );
            self.handle.set_serving(None);
            self.tracker.clear();
            self.publish_role();
            self.refuse_waiting();
            // Dropping `led` releases a transfer's latch last, so requests that waited for it find
            // the lease gone.
        }
    }

    /// Raises the leader's own support bound for the messages that it sends in this step.
    pub(super) fn support_self(&mut self, ctx: &Ctx<'_, E>) {
        self.leader_support.support_self(ctx.sent.timestamp, self.raw.raft.term, ctx.config);
    }

    /// Recomputes the lease's expiration and publishes it to the evaluations.
    pub(crate) fn renew(&mut self, ctx: &mut Ctx<'_, E>) {
        let Some(led) = &self.leadership else { return };
        let own = self.replica_id.get();
        let lease = &self.applied.lease;
        let conf = &self.applied.conf;
        let voter = conf.voters.contains(&own) || conf.voters_outgoing.contains(&own);
        let holds = voter
            && !self.is_quarantined(own)
            && (led.transfer.is_none() || ctx.config.has(PlantedBug::LeaseServesAfterEnd))
            && lease.term == led.term
            && lease.replica_id == own
            && (lease.end().is_none() || ctx.config.has(PlantedBug::LeaseServesAfterEnd));
        let voters = [&conf.voters[..], &conf.voters_outgoing[..]];
        let quorum = self.tracker.quorum_ack_time(own, ctx.sent, voters).filter(|_| holds);
        let mut serving = quorum
            .and_then(|quorum| ctx.within_stamp(quorum))
            .map(|quorum| ActiveLease::new(&self.applied.lease, quorum, &ctx.config.timing))
            .filter(|serving| ctx.now < serving.expires);
        if let (Some(serving), Some(stamp), true) = (&mut serving, ctx.stamp, self.is_sole_voter())
        {
            // No other replica records a bound for a sole voter, so its wall stamp has to limit
            // what it serves.
            serving.bound = serving.bound.min(leader_support::sole_voter_bound(stamp));
        }
        if serving.is_some() {
            self.support_self(ctx);
        }
        if let Some(led) = &mut self.leadership {
            led.lapsed_since = match serving {
                Some(_) => None,
                None => led.lapsed_since.or(Some(ctx.now)),
            };
        }
        let is_frozen = self.is_freezing() && !ctx.config.has(PlantedBug::ServesWhileFrozen);
        self.handle.set_serving(serving.filter(|_| !is_frozen));
    }

    /// Whether this leader must renew its lease without an acknowledgement to trigger that: it is
    /// the sole voter, or its lease is missing or has expired.
    pub(crate) fn must_renew(&self, now: Mono) -> bool {
        let lease = || self.handle.lease.get();
        self.is_leader()
            && (self.is_sole_voter() || lease().is_none_or(|serving| serving.expires <= now))
    }

    /// Does a leader's work for one tick: tracks lagging replicas, sends heartbeats while it has no
    /// lease, and steps down after an election timeout without one.
    pub(super) fn tick_leader(&mut self, ctx: &mut Ctx<'_, E>) {
        if ctx.isolated {
            self.resign(ctx);
        }
        self.track_catch_up(ctx);
        self.wait_for_quorum_to_catch_up(ctx);
        let Some(led) = &self.leadership else { return };
        let lapsed = led.lapsed_since.map(|since| ctx.now.since(since));
        let moving = led.transfer.is_some();
        match lapsed {
            Some(lapsed) if lapsed > ctx.config.timing.election_timeout() && !moving => {
                tracing::info!(range = %self.range_id, "stepping down: no lease in time");
                let term = self.raw.raft.term;
                self.raw.raft.become_follower(term, 0);
                self.after_raft(ctx);
            }
            Some(_) => {
                self.raw.ping();
                self.after_raft(ctx);
                self.handle.wake_lease_waiters();
            }
            None => {}
        }
    }

    /// Keeps a new leader from stepping down while a quorum supports it but lacks the log to commit
    /// its lease. Stepping down would abandon the snapshot, or the large entries, that the quorum
    /// needs, and the next leader would begin again.
    fn wait_for_quorum_to_catch_up(&mut self, ctx: &Ctx<'_, E>) {
        let Some(led) = self.leadership.as_mut().filter(|led| led.term != self.applied.lease.term)
        else {
            return;
        };
        let conf = &self.applied.conf;
        if conf.all_voters().any(|voter| led.catch_up.snapshot_for(voter).is_some()) {
            led.catching_up_at = ctx.now;
        }
        let voters = [&conf.voters[..], &conf.voters_outgoing[..]];
        let quorum = self.tracker.quorum_ack_time(self.replica_id.get(), ctx.sent, voters);
        let supported = quorum
            .and_then(|quorum| ctx.within_stamp(quorum))
            .is_some_and(|sent| ctx.now.since(sent.mono) < ctx.config.timing.lease_duration());
        let in_time = ctx.now.since(led.catching_up_at) < ctx.config.limits.lease_commit_timeout;
        if supported && in_time && !ctx.config.has(PlantedBug::StepsDownDuringSnapshot) {
            led.lapsed_since = Some(ctx.now);
        }
    }

    /// Campaigns at once if this replica is the sole voter.
    pub(crate) fn campaign_if_sole(&mut self, ctx: &mut Ctx<'_, E>) {
        let can_serve = self.is_initialized() && !self.is_ingesting();
        if can_serve && self.is_sole_voter() && !self.is_leader() {
            if let Err(error) = self.raw.campaign() {
                tracing::warn!(range = %self.range_id, %error, "raft refused to campaign");
            }
            self.after_raft(ctx);
        }
    }
}
