//! The transfer of a lease to another replica.
//!
//! 1. The lease cell is cleared, so that no new request is served, and the whole range is latched,
//!    so that in-flight writes are decided.
//! 2. "The lease ended at T", with T the current time, is replicated. The next lease starts above
//!    T, and need not wait for the support bounds of this one.
//! 3. Raft transfers leadership to the target, whose vote requests override leader support.
//! 4. If that has not happened within [`Limits::transfer_timeout`] plus three round trips to the
//!    target, this replica steps down and campaigns with the same override. It never serves again
//!    in a term whose lease it ended.

use std::task::Waker;
use std::time::Duration;

use crdb_allocator::StoreInfo;
use crdb_keys::{ReplicaId, StoreId};
use crdb_storage::{Engine, MvccStats};
use raft::eraftpb::{Message, MessageType};

use super::apply::ApplyEffects;
use super::ctx::is_late;
use super::leadership::{Transfer, TransferStage};
use super::{Ctx, Replica};
use crate::command::{EndLease, Kind};
use crate::completion::{Completion, ProposalResult};
use crate::config::{Mono, PlantedBug};
use crate::limits::Limits;

impl<E: Engine> Replica<E> {
    /// Starts a transfer of the lease, if this replica holds it.
    pub(crate) fn transfer_lease(&mut self, ctx: &mut Ctx<'_, E>, target: Option<StoreId>) {
        let Some(led) = &mut self.leadership else { return };
        let lease = &self.applied.lease;
        if led.transfer.is_some() || lease.term != led.term || lease.end().is_some() {
            return;
        }
        self.handle.set_serving(None);
        led.lapsed_since = led.lapsed_since.or(Some(ctx.now));
        let guard = self.handle.latches.acquire_all();
        let (stage, round_trip) = (TransferStage::Latching, Duration::ZERO);
        led.transfer = Some(Transfer { target, stage, since: ctx.now, round_trip, guard });
        self.refuse_waiting();
        self.publish_role();
        self.handle.wake_lease_waiters();
        self.advance_transfer(ctx);
    }

    /// Starts a transfer of the lease to `target`, and reports its success or failure through
    /// `slot`.
    pub(super) fn transfer_and_report(
        &mut self,
        ctx: &mut Ctx<'_, E>,
        target: StoreId,
        slot: Completion,
    ) {
        let there = self.transfer_target(ctx, Some(target));
        let heard = there.filter(|replica| self.is_responsive(ctx, replica.get()));
        let reason = match heard {
            None if self.quarantined_stores().contains(&target) => {
                Some("cannot transfer the lease: the target node's replica differs or is damaged")
            }
            None => Some("cannot transfer the lease: the target node has not responded recently"),
            Some(replica) if !self.can_lead(ctx, replica.get()) => {
                Some("cannot transfer the lease: the target node must first catch up by a snapshot")
            }
            Some(_) => None,
        };
        if let Some(why) = reason {
            return slot.complete(ProposalResult::Failed(why));
        }
        self.transfer_waiters
            .push((slot, ctx.now.after(ctx.config.limits.transfer_response_timeout)));
        self.transfer_lease(ctx, Some(target));
    }

    /// Completes the requests that wait for a transfer, once a new lease is applied.
    pub(super) fn settle_transfer(&mut self, effects: &ApplyEffects) {
        let lease = &self.applied.lease;
        if !effects.lease_changed || lease.end().is_some() || self.transfer_waiters.is_empty() {
            return;
        }
        let elsewhere = lease.replica_id != self.replica_id.get();
        let result = if elsewhere {
            ProposalResult::Applied
        } else {
            ProposalResult::Failed(
                "the lease transfer failed: the target node did not take over in time",
            )
        };
        self.complete_transfer_waiters(result);
    }

    fn complete_transfer_waiters(&mut self, result: ProposalResult) {
        for (slot, _) in self.transfer_waiters.drain(..) {
            slot.complete(result);
        }
    }

    /// Fails the transfer requests whose deadline has passed.
    pub(super) fn expire_transfer_waiters(&mut self, now: Mono) {
        let expired = |(_, until): &mut (Completion, Mono)| *until <= now;
        for (slot, _) in self.transfer_waiters.extract_if(.., expired) {
            slot.complete(ProposalResult::Failed(
                "the lease transfer timed out: no new leaseholder is known yet",
            ));
        }
    }

    /// Advances the current transfer as far as possible.
    pub(crate) fn advance_transfer(&mut self, ctx: &mut Ctx<'_, E>) {
        let Some(transfer) = self.leadership.as_ref().and_then(|led| led.transfer.as_ref()) else {
            return;
        };
        match transfer.stage {
            TransferStage::Latching if transfer.guard.is_granted(Waker::noop()) => {
                self.end_lease(ctx)
            }
            TransferStage::Latching
                if ctx.now.since(transfer.since) > ctx.config.limits.transfer_latch_timeout =>
            {
                self.abort_transfer("in-flight writes did not finish in time");
            }
            TransferStage::Latching => {}
            TransferStage::Ending if self.applied.lease.end().is_some() => {
                self.move_leadership(ctx)
            }
            TransferStage::Ending => {}
            TransferStage::Moving if ctx.now > transfer.deadline(&ctx.config.limits) => {
                self.reelect_self(ctx);
            }
            TransferStage::Moving => {}
        }
    }

    /// Returns the time at which the current transfer must be checked again.
    pub(crate) fn transfer_deadline(&self, limits: &Limits) -> Option<Mono> {
        let transfer = self.leadership.as_ref()?.transfer.as_ref()?;
        Some(transfer.deadline(limits))
    }

    fn end_lease(&mut self, ctx: &mut Ctx<'_, E>) {
        let sequence = self.applied.lease.sequence;
        let end = ctx.clock.now();
        let handover = self.handle.build_handover(None, &ctx.config.limits, ctx.now);
        let end = EndLease { end: end.into(), handover };
        match self.propose_command(ctx, sequence, Kind::EndLease(end), MvccStats::default()) {
            Some(pending) => {
                // No request waits for this command. The transfer watches the applied lease
                // instead.
                pending.complete(ProposalResult::Applied);
                if let Some(transfer) =
                    self.leadership.as_mut().and_then(|led| led.transfer.as_mut())
                {
                    transfer.stage = TransferStage::Ending;
                    transfer.since = ctx.now;
                }
            }
            None => self.abort_transfer("raft refused the end of the lease"),
        }
    }

    /// Ends an expired lease and tells a successor to campaign, without waiting for any response.
    /// If the end does not arrive, the next lease starts above the support bounds as usual.
    pub(super) fn resign(&mut self, ctx: &mut Ctx<'_, E>) {
        let (Some(led), lease) = (&self.leadership, &self.applied.lease) else { return };
        let (term, sequence) = (led.term, lease.sequence);
        let is_busy = led.is_transferring() || led.merge.is_some() || self.is_freezing();
        let serves = self.handle.lease.get().is_some_and(|it| ctx.now < it.expires);
        if serves || is_busy || lease.term != term || lease.end().is_some() {
            return;
        }
        let Some(successor) = self.transfer_target(ctx, None) else { return };
        tracing::info!(range = %self.range_id, to = %successor, "resigning: no peer is heard");
        self.handle.set_serving(None);
        let end = ctx.clock.now();
        let mut handover = self.handle.build_handover(None, &ctx.config.limits, ctx.now);
        // Nothing is latched, so a read may not be in the timestamp cache yet.
        let low_water = handover.reads.low_water.map_or(end, |it| end.max(it.into()));
        handover.reads.low_water = Some(low_water.into());
        let end = Kind::EndLease(EndLease { end: end.into(), handover });
        drop(self.propose_command(ctx, sequence, end, MvccStats::default()));
        self.raw.raft.send_timeout_now(successor.get());
        self.raw.raft.become_follower(term, 0);
        self.after_raft(ctx);
    }

    fn abort_transfer(&mut self, why: &str) {
        tracing::info!(range = %self.range_id, why, "lease transfer aborted");
        if let Some(led) = &mut self.leadership {
            led.transfer = None;
        }
        self.complete_transfer_waiters(ProposalResult::Failed(
            "the lease transfer failed: in-flight writes did not finish in time",
        ));
        self.publish_role();
    }

    fn move_leadership(&mut self, ctx: &mut Ctx<'_, E>) {
        let wanted = self.leadership.as_ref().and_then(|led| led.transfer.as_ref()?.target);
        let target = self.transfer_target(ctx, wanted);
        let store = target.and_then(|replica| self.addresses.get(&replica.get()));
        let Some(transfer) = self.leadership.as_mut().and_then(|led| led.transfer.as_mut()) else {
            return;
        };
        transfer.stage = TransferStage::Moving;
        transfer.since = ctx.now;
        if let Some(store) = store.filter(|_| !ctx.config.has(PlantedBug::FixedTransferTimeout)) {
            // The range is unavailable during the wait, so limit the effect of one slow response on
            // the estimate.
            let longest = ctx.config.timing.election_timeout() / 2;
            transfer.round_trip = ctx.outbox.round_trip(*store).min(longest);
        }
        if let Some(replica) = target {
            tracing::info!(range = %self.range_id, to = %replica, "transferring leadership");
            self.raw.transfer_leader(replica.get());
            self.after_raft(ctx);
        }
    }

    /// Chooses the voter to transfer leadership to: the one on `target`, or else the one with the
    /// longest log, preferring responsive voters that are not draining, decommissioning or slow.
    fn transfer_target(&self, ctx: &Ctx<'_, E>, target: Option<StoreId>) -> Option<ReplicaId> {
        let own = self.replica_id.get();
        self.applied
            .conf
            .voters
            .iter()
            .filter(|voter| **voter != own && !self.is_quarantined(**voter))
            .filter(|voter| target.is_none() || self.addresses.get(voter) == target.as_ref())
            .filter_map(|voter| Some((voter, self.raw.raft.prs().get(*voter)?)))
            .max_by_key(|(voter, progress)| {
                let there = self.can_lead(ctx, **voter);
                let keeps = there && self.can_keep_lease(ctx, **voter);
                let store = self.addresses.get(voter);
                let is_slow = ctx.stores.iter().any(|it| it.slow && Some(&it.store_id) == store)
                    || store.is_some_and(|it| self.is_late_target(ctx, *it));
                (keeps, there, !is_slow, progress.matched, std::cmp::Reverse(**voter))
            })
            .map(|(voter, _)| ReplicaId(*voter))
    }

    /// Whether a store responds too late to take the lease, or to renew it before it expires. Its
    /// quorum would overlap with this replica's, so the latter holds if that one is nearby.
    pub(super) fn is_late_target(&self, ctx: &Ctx<'_, E>, store: StoreId) -> bool {
        let limit = ctx.config.timing.lease_duration() * 3 / 4;
        let is_near = |it: &&StoreId| !is_late(ctx, **it) && ctx.outbox.round_trip(**it) <= limit;
        let voters = &self.applied.conf.voters;
        let others = voters.iter().filter(|it| **it != self.replica_id.get());
        let near = others.filter_map(|it| self.addresses.get(it)).filter(is_near);
        is_late(ctx, store) || !is_near(&&store) && near.count() >= voters.len() / 2
    }

    /// Whether another voter could take the lease and keep it.
    pub(crate) fn has_transfer_target(&self, ctx: &Ctx<'_, E>) -> bool {
        let mut others =
            self.applied.conf.voters.iter().filter(|voter| **voter != self.replica_id.get());
        others.any(|voter| self.can_lead(ctx, *voter) && self.can_keep_lease(ctx, *voter))
    }

    /// Whether a voter is responsive and has the log. One that needs a snapshot cannot win the
    /// election, and each attempt would cancel its snapshot by starting a new term.
    pub(super) fn can_lead(&self, ctx: &Ctx<'_, E>, voter: u64) -> bool {
        let cut_off =
            self.leadership.as_ref().is_some_and(|led| led.catch_up.needs_snapshot(voter));
        self.is_responsive(ctx, voter) && !cut_off && !self.is_quarantined(voter)
    }

    /// Whether the store of `replica` is neither draining nor decommissioning, as far as is known.
    fn can_keep_lease(&self, ctx: &Ctx<'_, E>, replica: u64) -> bool {
        let store = self.addresses.get(&replica);
        let leaves = |info: &StoreInfo| info.draining || info.decommissioning;
        !ctx.stores.iter().any(|info| leaves(info) && Some(&info.store_id) == store)
    }

    /// Campaigns for a new term after a failed transfer.
    fn reelect_self(&mut self, ctx: &mut Ctx<'_, E>) {
        tracing::info!(range = %self.range_id, "leadership transfer timed out, campaigning again");
        let term = self.raw.raft.term;
        self.raw.raft.become_follower(term, 0);
        self.after_raft(ctx);
        let mut timeout = Message::default();
        timeout.set_msg_type(MessageType::MsgTimeoutNow);
        timeout.from = self.replica_id.get();
        timeout.to = self.replica_id.get();
        self.record_campaign();
        if let Err(error) = self.raw.raft.step(timeout) {
            tracing::debug!(range = %self.range_id, %error, "raft refused to campaign");
        }
        self.after_raft(ctx);
    }
}
