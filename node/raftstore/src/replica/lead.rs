//! The lease of a leader: gaining it, keeping it, giving it to another replica.
//!
//! Transfer, step by step:
//! 1. the lease cell is cleared, so that nothing new is served, and the whole range is latched, so
//!    that what is being written is decided;
//! 2. at T, the clock's present, "lease ended at T" goes through the log: the next lease starts
//!    above T and need not wait for the bounds of promises to this one;
//! 3. raft hands leadership to the target, whose votes are forced and pass every promise;
//! 4. if that has not happened within [`Limits::transfer_wait`], this replica steps down and
//!    campaigns itself, by force as well: it never serves again in a term whose lease it ended.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::task::Waker;
use std::time::Duration;

use crdb_allocator::StoreInfo;
use crdb_keys::{ReplicaId, StoreId};
use crdb_storage::{Engine, MvccStats};
use prost::Message as _;
use raft::eraftpb::{Message, MessageType};
use raft::{ProgressState, SnapshotStatus};

use super::apply::Effects;
use super::count::Counting;
use super::queue::Upkeep;
use super::{Ctx, Replica};
use crate::command::{AcquireLease, Command, EndLease, Kind};
use crate::config::{Mono, PlantedBug};
use crate::handle::{Completion, LatchGuard};
use crate::io::ProposalResult;
use crate::lease::{Bound, Serving};
use crate::limits::Limits;
use crate::outbox::Lane;
use crate::promise;
use crate::snapshot::LogHold;

#[derive(Debug)]
enum Stage {
    /// Waiting for the latch on the whole range.
    Latching,
    /// The end of the lease is in the log.
    Ending,
    /// The lease has ended; leadership moves.
    Moving,
}

#[derive(Debug)]
struct Transfer {
    target: Option<StoreId>,
    stage: Stage,
    since: Mono,
    /// Held until leadership is lost, so that the requests that wait behind it find a new leader.
    guard: LatchGuard,
}

/// The last snapshot for a replica that has not caught up since.
#[derive(Debug)]
struct SnapshotOut {
    /// Keeps the log behind it, which is what the replica needs next. None when it was given up.
    hold: Option<Arc<LogHold>>,
    /// Since it arrived: when the replica last got further.
    further_at: Option<Mono>,
    /// How far it was then.
    matched: u64,
}

/// Large entries that were sent to a replica of which raft does not know how far it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Probe {
    /// Of the entry before them, and of the last of them.
    indexes: (u64, u64),
    at: Mono,
}

/// What a replica keeps while it leads.
#[derive(Debug)]
pub(crate) struct Leadership {
    pub(crate) term: u64,
    /// When it began.
    pub(super) since: Mono,
    /// The largest lease index given to a command.
    pub(crate) lease_index: u64,
    /// Since when the leader has had no valid lease.
    lapsed_since: Option<Mono>,
    transfer: Option<Transfer>,
    /// By replica, of those that the log alone could not catch up.
    snapshots: BTreeMap<u64, SnapshotOut>,
    /// By replica: the last entry that was sent among bulk.
    bulk: BTreeMap<u64, u64>,
    /// By replica: what was sent last as a probe and is large.
    probes: BTreeMap<u64, Probe>,
    /// Index of the last truncation proposed.
    pub(crate) truncation: u64,
    /// The count of the range that was proposed last.
    pub(super) counting: Option<Counting>,
}

impl Leadership {
    pub(crate) fn is_transferring(&self) -> bool {
        self.transfer.is_some()
    }

    /// Notes that `replica` needs a snapshot; one for it before is void. The task that sends the
    /// new one shares what comes back.
    pub(super) fn note_snapshot(&mut self, replica: u64) -> Weak<LogHold> {
        let hold = Arc::new(LogHold::new());
        let shared = Arc::downgrade(&hold);
        let out = SnapshotOut { hold: Some(hold), further_at: None, matched: 0 };
        self.snapshots.insert(replica, out);
        shared
    }

    /// What is kept for the snapshot that `replica` is to take over.
    pub(super) fn snapshot_for(&self, replica: u64) -> Option<&LogHold> {
        self.snapshots.get(&replica)?.hold.as_deref()
    }

    /// Which way an append up to `last` takes to `replica`, which has acknowledged `matched`. It
    /// overtakes no append before it: the replica would refuse it, and all that it lacks would be
    /// sent again.
    pub(super) fn lane(&mut self, replica: u64, matched: u64, last: u64, is_large: bool) -> Lane {
        let before = self.bulk.get(&replica).copied().filter(|sent| matched < *sent);
        if is_large || before.is_some() {
            self.bulk.insert(replica, last.max(before.unwrap_or_default()));
            return Lane::Bulk;
        }
        self.bulk.remove(&replica);
        Lane::Prompt
    }

    /// Notes a large probe of `replica`; false if the same one left less than `wait` ago. Raft
    /// repeats it with each answer to a heartbeat, which overtakes it: a slow connection would
    /// carry ten copies.
    pub(super) fn note_probe(
        &mut self,
        replica: u64,
        indexes: (u64, u64),
        now: Mono,
        wait: Duration,
    ) -> bool {
        let before = self.probes.get(&replica);
        if before.is_some_and(|probe| probe.indexes == indexes && now.since(probe.at) < wait) {
            return false;
        }
        self.probes.insert(replica, Probe { indexes, at: now });
        true
    }

    /// What was on its way to `replica` is lost.
    pub(super) fn forget_probe(&mut self, replica: u64) {
        self.probes.remove(&replica);
    }

    /// Whether any replica has to be caught up by a snapshot.
    pub(super) fn sends_snapshots(&self) -> bool {
        !self.snapshots.is_empty()
    }

    /// Whether `replica` has to be caught up by a snapshot, and is not yet.
    pub(super) fn is_cut_off(&self, replica: u64) -> bool {
        self.snapshots.contains_key(&replica)
    }
}

impl<E: Engine> Replica<E> {
    /// Begins to lead: proposes the lease right behind raft's own empty entry.
    pub(super) fn gain_leadership(&mut self, ctx: &mut Ctx<'_, E>) {
        let term = self.raw.raft.term;
        tracing::info!(range = %self.range_id, replica = %self.replica_id, term, "became leader");
        self.tracker.clear();
        self.failed_campaigns = 0;
        self.jitter = 0;
        self.upkeep = Upkeep::default();
        self.leadership = Some(Leadership {
            term,
            since: ctx.now,
            lease_index: self.applied.lease_index,
            lapsed_since: Some(ctx.now),
            transfer: None,
            snapshots: BTreeMap::new(),
            bulk: BTreeMap::new(),
            probes: BTreeMap::new(),
            truncation: 0,
            counting: None,
        });
        self.show_role();
        let mut bounds: Vec<Bound> = Vec::new();
        if self.votes_term == term {
            bounds.extend(self.votes.values().cloned());
        }
        if !ctx.config.has(PlantedBug::LeaseForgetsOwnBound) {
            bounds.push(Bound::new(self.promise.bound()));
        }
        let acquire =
            AcquireLease { replica_id: self.replica_id.get(), now: ctx.clock.now().into(), bounds };
        let command = Command { kind: Some(Kind::AcquireLease(acquire)), ..Command::default() };
        if let Err(error) = self.raw.propose(Vec::new(), command.encode_to_vec()) {
            // Raft takes a small proposal from a new leader; if not, another one must lead.
            tracing::warn!(range = %self.range_id, %error, "the lease could not be proposed");
            self.raw.raft.become_follower(term, 0);
            self.lose_leadership();
        }
    }

    /// Ends leading: nothing is served from here on.
    pub(super) fn lose_leadership(&mut self) {
        if let Some(led) = self.leadership.take() {
            tracing::info!(
                range = %self.range_id, replica = %self.replica_id, term = led.term, "leads no more"
            );
            self.handle.set_serving(None);
            self.tracker.clear();
            self.show_role();
            self.refuse_waiting();
            // The latch of a transfer goes with `led`: a request that waited behind it finds the
            // lease gone.
        }
    }

    /// Records, as the leader, the bound of the support that the leader gives itself.
    pub(super) fn support_self(&mut self, ctx: &Ctx<'_, E>) {
        self.promise.support_self(ctx.sent.timestamp, self.raw.raft.term, ctx.config);
    }

    /// Works out until when the leader may serve, and lets the evaluations know.
    pub(crate) fn renew(&mut self, ctx: &mut Ctx<'_, E>) {
        let Some(led) = &self.leadership else { return };
        let own = self.replica_id.get();
        let lease = &self.applied.lease;
        let conf = &self.applied.conf;
        let voter = conf.voters.contains(&own) || conf.voters_outgoing.contains(&own);
        let holds = voter
            && (led.transfer.is_none() || ctx.config.has(PlantedBug::LeaseServesAfterEnd))
            && lease.term == led.term
            && lease.replica_id == own
            && (lease.end().is_none() || ctx.config.has(PlantedBug::LeaseServesAfterEnd));
        let quorum = ctx.stamp.filter(|_| holds).and_then(|_| {
            self.tracker.quorum(own, ctx.sent, [&conf.voters[..], &conf.voters_outgoing[..]])
        });
        let mut serving = quorum
            .map(|quorum| Serving::new(&self.applied.lease, quorum, &ctx.config.timing))
            .filter(|serving| ctx.now < serving.expires);
        if let (Some(serving), Some(stamp), true) = (&mut serving, ctx.stamp, self.is_sole_voter())
        {
            // Nobody else keeps a bound of what a sole voter serves; its stamp does.
            serving.bound = serving.bound.min(promise::sole_voter_bound(stamp));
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
        self.handle.set_serving(serving);
    }

    /// Whether this replica leads without a lease that others keep up: a sole voter hears of
    /// nobody, and one that nobody answers has to notice that its lease is over.
    pub(crate) fn lapses(&self, now: Mono) -> bool {
        let lease = || self.handle.lease.get();
        self.is_leader()
            && (self.is_sole_voter() || lease().is_none_or(|serving| serving.expires <= now))
    }

    /// Looks after a leader once a tick: pings while the lease has lapsed, steps down after E
    /// without one, forgets the snapshots that served their purpose.
    pub(super) fn tick_leader(&mut self, ctx: &mut Ctx<'_, E>) {
        self.sweep_snapshots(ctx);
        let Some(led) = &self.leadership else { return };
        let lapsed = led.lapsed_since.map(|since| ctx.now.since(since));
        let moving = led.transfer.is_some();
        match lapsed {
            Some(lapsed) if lapsed > ctx.config.timing.election_timeout() && !moving => {
                tracing::info!(range = %self.range_id, "steps down: no lease for an election timeout");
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

    /// Forgets the snapshots whose receivers caught up since, and gives up those whose receivers do
    /// not get any further.
    fn sweep_snapshots(&mut self, ctx: &Ctx<'_, E>) {
        let Some(led) = &mut self.leadership else { return };
        let (limits, raft) = (&ctx.config.limits, &self.raw.raft);
        let (last, truncated) = (raft.raft_log.last_index(), raft.store().truncated_index());
        led.snapshots.retain(|replica, out| {
            let Some(progress) = raft.prs().get(*replica) else { return false };
            let matched = progress.matched;
            if let Some(at) = &mut out.further_at {
                if matched > out.matched {
                    (out.matched, *at) = (matched, ctx.now);
                } else if ctx.now.since(*at) > limits.snapshot_adopt_wait {
                    out.hold = None;
                }
            }
            let start = out.hold.as_ref().and_then(|hold| hold.index()).unwrap_or(truncated);
            progress.state == ProgressState::Snapshot
                || matched < start
                || matched.saturating_add(limits.caught_up_entries) < last
        });
    }

    /// Takes in the end of a snapshot's way. Its receiver has still to catch up from there.
    pub(crate) fn report_snapshot(&mut self, ctx: &mut Ctx<'_, E>, replica: u64, accepted: bool) {
        let Some(led) = &mut self.leadership else { return };
        let Some(out) = led.snapshots.get_mut(&replica) else { return };
        let sent = out.hold.as_ref().and_then(|hold| hold.index());
        if accepted && let Some(index) = sent {
            out.further_at = Some(ctx.now);
            // It goes on behind what was sent, which is later than what raft asked for.
            let progress = self.raw.raft.mut_prs().get_mut(replica);
            if let Some(progress) = progress.filter(|it| it.state == ProgressState::Snapshot) {
                progress.pending_snapshot = progress.pending_snapshot.max(index);
            }
        } else {
            out.hold = None;
        }
        let status = if accepted { SnapshotStatus::Finish } else { SnapshotStatus::Failure };
        self.raw.report_snapshot(replica, status);
        self.after_raft(ctx);
    }

    /// Begins to give the lease away, if this replica has it.
    pub(crate) fn transfer_lease(&mut self, ctx: &mut Ctx<'_, E>, target: Option<StoreId>) {
        let Some(led) = &mut self.leadership else { return };
        let lease = &self.applied.lease;
        if led.transfer.is_some() || lease.term != led.term || lease.end().is_some() {
            return;
        }
        self.handle.set_serving(None);
        led.lapsed_since = led.lapsed_since.or(Some(ctx.now));
        let guard = self.handle.latches.acquire_all();
        led.transfer = Some(Transfer { target, stage: Stage::Latching, since: ctx.now, guard });
        self.refuse_waiting();
        self.show_role();
        self.handle.wake_lease_waiters();
        self.advance_transfer(ctx);
    }

    /// Begins to give the lease to the store `target`, and tells `slot` when it is elsewhere, or
    /// that it stays.
    pub(super) fn transfer_for(&mut self, ctx: &mut Ctx<'_, E>, target: StoreId, slot: Completion) {
        let there = self.transfer_target(ctx, Some(target));
        let heard = there.filter(|replica| self.is_responsive(ctx, replica.get()));
        let obstacle = match heard {
            None => Some("the lease stays: the node it is for was not heard from lately"),
            Some(replica) if !self.can_lead(ctx, replica.get()) => {
                Some("the lease stays: the node it is for has still to catch up by a snapshot")
            }
            Some(_) => None,
        };
        if let Some(why) = obstacle {
            return slot.complete(ProposalResult::Failed(why));
        }
        self.transfer_waiters.push((slot, ctx.now.after(ctx.config.limits.transfer_answer)));
        self.transfer_lease(ctx, Some(target));
    }

    /// Tells the requests that wait for a transfer what the applied lease says about it.
    pub(super) fn settle_transfer(&mut self, effects: &Effects) {
        let lease = &self.applied.lease;
        if !effects.lease_changed || lease.end().is_some() || self.transfer_waiters.is_empty() {
            return;
        }
        let elsewhere = lease.replica_id != self.replica_id.get();
        let result = if elsewhere {
            ProposalResult::Applied
        } else {
            ProposalResult::Failed("the lease stays: the node it is for did not take it in time")
        };
        self.answer_transfer(result);
    }

    fn answer_transfer(&mut self, result: ProposalResult) {
        for (slot, _) in self.transfer_waiters.drain(..) {
            slot.complete(result);
        }
    }

    /// Lets go of the requests that have waited long enough for a transfer.
    pub(super) fn expire_transfer_waiters(&mut self, now: Mono) {
        let expired = |(_, until): &mut (Completion, Mono)| *until <= now;
        for (slot, _) in self.transfer_waiters.extract_if(.., expired) {
            slot.complete(ProposalResult::Failed(
                "the lease was given up, and nobody is known to have taken it yet",
            ));
        }
    }

    /// Takes a transfer as far as it goes now.
    pub(crate) fn advance_transfer(&mut self, ctx: &mut Ctx<'_, E>) {
        let Some(transfer) = self.leadership.as_ref().and_then(|led| led.transfer.as_ref()) else {
            return;
        };
        match transfer.stage {
            Stage::Latching if transfer.guard.is_granted(Waker::noop()) => self.end_lease(ctx),
            Stage::Latching
                if ctx.now.since(transfer.since) > ctx.config.limits.transfer_latch_wait =>
            {
                self.give_up_transfer("writes under way were not decided in time");
            }
            Stage::Latching => {}
            Stage::Ending if self.applied.lease.end().is_some() => self.move_leadership(ctx),
            Stage::Ending => {}
            Stage::Moving if ctx.now.since(transfer.since) > ctx.config.limits.transfer_wait => {
                self.reelect_self(ctx);
            }
            Stage::Moving => {}
        }
    }

    /// When a transfer wants to be looked at again.
    pub(crate) fn transfer_deadline(&self, limits: &Limits) -> Option<Mono> {
        let transfer = self.leadership.as_ref()?.transfer.as_ref()?;
        Some(transfer.since.after(limits.transfer_wait))
    }

    fn end_lease(&mut self, ctx: &mut Ctx<'_, E>) {
        let sequence = self.applied.lease.sequence;
        let end = ctx.clock.now();
        let handover = self.handle.hand_over(None, &ctx.config.limits, ctx.now);
        let end = EndLease { end: end.into(), handover };
        match self.propose_command(ctx, sequence, Kind::EndLease(end), MvccStats::default()) {
            Some(pending) => {
                // Nobody waits for it; it is watched through the applied lease.
                pending.complete(ProposalResult::Applied);
                if let Some(transfer) =
                    self.leadership.as_mut().and_then(|led| led.transfer.as_mut())
                {
                    transfer.stage = Stage::Ending;
                    transfer.since = ctx.now;
                }
            }
            None => self.give_up_transfer("raft refused the end of the lease"),
        }
    }

    fn give_up_transfer(&mut self, why: &str) {
        tracing::info!(range = %self.range_id, why, "keeps the lease");
        if let Some(led) = &mut self.leadership {
            led.transfer = None;
        }
        self.answer_transfer(ProposalResult::Failed(
            "the lease stays: writes under way were not decided in time",
        ));
        self.show_role();
    }

    fn move_leadership(&mut self, ctx: &mut Ctx<'_, E>) {
        let Some(transfer) = self.leadership.as_mut().and_then(|led| led.transfer.as_mut()) else {
            return;
        };
        transfer.stage = Stage::Moving;
        transfer.since = ctx.now;
        let target = transfer.target;
        if let Some(replica) = self.transfer_target(ctx, target) {
            tracing::info!(range = %self.range_id, to = %replica, "transfers leadership");
            self.raw.transfer_leader(replica.get());
            self.after_raft(ctx);
        }
    }

    /// The voter to hand leadership to: the one on `target`, or the one with most of the log,
    /// rather one that does not have to hand it on at once.
    fn transfer_target(&self, ctx: &Ctx<'_, E>, target: Option<StoreId>) -> Option<ReplicaId> {
        let own = self.replica_id.get();
        self.applied
            .conf
            .voters
            .iter()
            .filter(|voter| **voter != own)
            .filter(|voter| target.is_none() || self.addresses.get(voter) == target.as_ref())
            .filter_map(|voter| Some((voter, self.raw.raft.prs().get(*voter)?)))
            .max_by_key(|(voter, progress)| {
                let there = self.can_lead(ctx, **voter);
                let stays = there && self.stays(ctx, **voter);
                (stays, there, progress.matched, std::cmp::Reverse(**voter))
            })
            .map(|(voter, _)| ReplicaId(*voter))
    }

    /// Whether somebody could take the lease, and keep it.
    pub(crate) fn has_transfer_target(&self, ctx: &Ctx<'_, E>) -> bool {
        let mut others =
            self.applied.conf.voters.iter().filter(|voter| **voter != self.replica_id.get());
        others.any(|voter| self.can_lead(ctx, *voter) && self.stays(ctx, *voter))
    }

    /// Whether a voter answers and has the log. One that waits for a snapshot never wins, and each
    /// attempt would end the snapshot with the term.
    fn can_lead(&self, ctx: &Ctx<'_, E>, voter: u64) -> bool {
        let cut_off = self.leadership.as_ref().is_some_and(|led| led.is_cut_off(voter));
        self.is_responsive(ctx, voter) && !cut_off
    }

    /// Whether the store of `replica` is not known to be about to stop, or to lose its replicas.
    fn stays(&self, ctx: &Ctx<'_, E>, replica: u64) -> bool {
        let store = self.addresses.get(&replica);
        let leaves = |info: &StoreInfo| info.draining || info.decommissioning;
        !ctx.stores.iter().any(|info| leaves(info) && Some(&info.store_id) == store)
    }

    /// The transfer did not happen: leads in a new term instead.
    fn reelect_self(&mut self, ctx: &mut Ctx<'_, E>) {
        tracing::info!(range = %self.range_id, "the transfer did not happen, campaigns again");
        let term = self.raw.raft.term;
        self.raw.raft.become_follower(term, 0);
        self.after_raft(ctx);
        let mut timeout = Message::default();
        timeout.set_msg_type(MessageType::MsgTimeoutNow);
        timeout.from = self.replica_id.get();
        timeout.to = self.replica_id.get();
        self.note_campaign();
        if let Err(error) = self.raw.raft.step(timeout) {
            tracing::debug!(range = %self.range_id, %error, "raft refused to campaign");
        }
        self.after_raft(ctx);
    }

    /// Leads at once if no other voter is needed.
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
