//! Validation and delivery of incoming raft messages, and deferral of vote requests.

use std::cmp::Reverse;

use crdb_keys::StoreId;
use crdb_proto::peer::{LeaseAck, RangeHeartbeat};
use crdb_storage::Engine;
use raft::eraftpb::{Message, MessageType};
use raft::{CAMPAIGN_TRANSFER, StateRole};

use super::{Ctx, Replica};
use crate::error::StoreError;
use crate::leader_support::DeferredVote;
use crate::lease::{Bound, SentAt};
use crate::lease_ack::{BatchMeta, PendingAck};
use crate::snapshot::IncomingSnapshot;

/// The reason why a raft message was rejected.
#[derive(Debug)]
pub(crate) enum MessageError {
    /// The message is invalid and was dropped.
    Malformed(String),
    /// The message proves that this store lost log entries that it had acknowledged.
    Fatal(StoreError),
}

/// Whether a message of this type may come from the network. Raft obeys proposals, reads and
/// leadership transfers from any sender, which would bypass the lease.
fn is_expected(kind: MessageType) -> bool {
    matches!(
        kind,
        MessageType::MsgAppend
            | MessageType::MsgAppendResponse
            | MessageType::MsgHeartbeat
            | MessageType::MsgHeartbeatResponse
            | MessageType::MsgRequestVote
            | MessageType::MsgRequestVoteResponse
            | MessageType::MsgRequestPreVote
            | MessageType::MsgRequestPreVoteResponse
            | MessageType::MsgTimeoutNow
    )
}

/// Whether `kind` is a vote or pre-vote request.
pub(crate) fn is_vote_request(kind: MessageType) -> bool {
    matches!(kind, MessageType::MsgRequestVote | MessageType::MsgRequestPreVote)
}

impl<E: Engine> Replica<E> {
    /// Handles a raft message from another replica.
    pub(crate) fn receive(
        &mut self,
        ctx: &mut Ctx<'_, E>,
        meta: &BatchMeta,
        message: Message,
        vote_bound: Option<Bound>,
    ) -> Result<(), MessageError> {
        let kind = message.get_msg_type();
        // Raft treats a message with term 0 as a local one.
        if !is_expected(kind) || message.term == 0 || message.from == 0 {
            let what = format!("{kind:?} of term {} must not come from the network", message.term);
            return Err(MessageError::Malformed(what));
        }
        self.check_message(&message)?;
        self.learn_address(message.from, meta.from);
        // A replica that receives nothing campaigns for ever, so that is no sign of health.
        if !is_vote_request(kind) {
            self.heard.insert(message.from, ctx.now);
        }
        // A replica cannot take over leadership without its data. The leader's transfer then times
        // out.
        if kind == MessageType::MsgTimeoutNow && self.is_ingesting() {
            return Ok(());
        }
        if is_vote_request(kind) && !self.may_vote_now(ctx, &message) {
            self.leader_support.defer_vote(DeferredVote { request: message, arrived: ctx.now });
            return Ok(());
        }
        if kind == MessageType::MsgRequestVoteResponse && !message.reject {
            self.record_vote(&message, vote_bound);
        }
        self.step(ctx, Some(meta), message);
        Ok(())
    }

    /// Refuses entries and indexes that raft would panic on.
    fn check_message(&self, message: &Message) -> Result<(), MessageError> {
        let kind = message.get_msg_type();
        let last = self.raw.raft.raft_log.last_index();
        let malformed = |why: String| Err(MessageError::Malformed(why));
        // Leave room for the term to grow without overflowing.
        if message.term > u64::MAX / 2 {
            return malformed(format!("{kind:?} of term {}", message.term));
        }
        // Raft reports term 0 for an index beyond its log, so such an append would appear to match.
        if kind == MessageType::MsgAppend && message.index > 0 && message.log_term == 0 {
            return malformed(format!("an append after entry {} of term 0", message.index));
        }
        let mut previous = (message.index, message.log_term);
        for entry in message.get_entries() {
            if Some(entry.index) != previous.0.checked_add(1)
                || entry.term < previous.1
                || entry.term > message.term
            {
                return malformed(format!(
                    "entry {} of term {} does not follow entry {} of term {}",
                    entry.index, entry.term, previous.0, previous.1
                ));
            }
            previous = (entry.index, entry.term);
        }
        // A follower cannot have entries beyond the end of its leader's log.
        if kind == MessageType::MsgAppendResponse
            && self.is_leader()
            && message.term == self.raw.raft.term
            && message.index.max(message.reject_hint) > last
        {
            return malformed(format!(
                "an acknowledgement of entry {}, rejected at {}, of a log that ends at {last}",
                message.index, message.reject_hint
            ));
        }
        if kind == MessageType::MsgHeartbeat
            && message.term >= self.raw.raft.term
            && message.commit > last
        {
            return Err(MessageError::Fatal(StoreError::Corrupt {
                store: self.store_id,
                what: format!("the raft log of {}", self.range_id),
                detail: format!(
                    "it ends at {last}, but this store had acknowledged {}",
                    message.commit
                ),
            }));
        }
        Ok(())
    }

    /// Whether a vote request may be passed to raft now: the leader support has ended, and raft
    /// would not discard the request because it still has a leader. Requests from a leadership
    /// transfer always pass, because the leader has ended its lease first.
    fn may_vote_now(&self, ctx: &Ctx<'_, E>, request: &Message) -> bool {
        if request.context == CAMPAIGN_TRANSFER {
            return true;
        }
        let raft = &self.raw.raft;
        let in_raft_lease = raft.leader_id != 0 && raft.election_elapsed < raft.election_timeout();
        self.may_elect(ctx.now) && !(in_raft_lease && request.term > raft.term)
    }

    /// Passes the deferred vote requests to raft once that is allowed.
    pub(crate) fn release_deferred_votes(&mut self, ctx: &mut Ctx<'_, E>) {
        self.leader_support.expire_deferred_votes(ctx.now, &ctx.config.timing);
        if !self.leader_support.has_deferred_votes() || !self.may_elect(ctx.now) {
            return;
        }
        for vote in self.leader_support.take_deferred_votes() {
            if self.may_vote_now(ctx, &vote.request) {
                self.step(ctx, None, vote.request);
            } else {
                self.leader_support.defer_vote(vote);
            }
        }
    }

    /// Whether every step must check this replica, even if it has no input.
    pub(crate) fn is_watched(&self) -> bool {
        self.leader_support.has_deferred_votes()
            || self.removed
            || self.freeze().is_some()
            || self
                .leadership
                .as_ref()
                .is_some_and(|led| led.is_transferring() || led.merge.is_some())
    }

    /// Returns the time at which deferred vote requests may be released, if there are any.
    pub(crate) fn votes_deferred_until(&self) -> Option<crate::config::Mono> {
        self.leader_support.has_deferred_votes().then(|| self.leader_support.deadline())
    }

    /// Records the support bound that came with a vote for the current campaign. A late vote from
    /// an earlier term must not displace the recorded bounds, or the lease could start below what
    /// its predecessor served.
    fn record_vote(&mut self, message: &Message, bound: Option<Bound>) {
        if message.term != self.raw.raft.term || self.raw.raft.state != StateRole::Candidate {
            return;
        }
        if self.votes_term != message.term {
            self.votes.clear();
            self.votes_term = message.term;
        }
        if let Some(bound) = bound {
            self.votes.insert(message.from, bound);
        }
    }

    fn step(&mut self, ctx: &mut Ctx<'_, E>, meta: Option<&BatchMeta>, message: Message) {
        let (from, term, kind) = (message.from, message.term, message.get_msg_type());
        if self.yields_to(&message) {
            self.raw.raft.become_follower(self.raw.raft.term, 0);
        }
        let role = self.raw.raft.state;
        if let Err(error) = self.raw.step(message) {
            // Harmless: the sender was removed, or the current role does not accept this message.
            tracing::trace!(range = %self.range_id, from, ?kind, %error, "raft ignored a message");
        }
        if matches!(kind, MessageType::MsgTimeoutNow) && role != self.raw.raft.state {
            self.record_campaign();
        }
        if let Some(meta) = meta
            && matches!(kind, MessageType::MsgAppend | MessageType::MsgHeartbeat)
            && self.raw.raft.term == term
            && self.raw.raft.leader_id == from
        {
            self.silent_ticks = 0;
            self.extend_leader_support(ctx, meta, from, term);
        }
        self.after_raft(ctx);
    }

    /// Whether this replica abandons its own pre-vote in favour of `request`. Two crossing
    /// pre-votes would both be granted and then split the vote, repeatedly if the latency between
    /// the replicas exceeds the difference of their election timeouts. The longer log wins, then
    /// the lower id.
    fn yields_to(&self, request: &Message) -> bool {
        let raft = &self.raw.raft;
        let own = || (raft.raft_log.last_term(), raft.raft_log.last_index(), Reverse(raft.id));
        request.get_msg_type() == MessageType::MsgRequestPreVote
            && raft.state == StateRole::PreCandidate
            && request.term > raft.term
            && (request.log_term, request.index, Reverse(request.from)) > own()
    }

    /// Extends the support for the leader of `term`, and schedules a lease acknowledgement.
    fn extend_leader_support(
        &mut self,
        ctx: &Ctx<'_, E>,
        meta: &BatchMeta,
        leader: u64,
        term: u64,
    ) {
        if !meta.creditable {
            return;
        }
        self.leader_support.support(ctx.now, meta.sent_at, term, &ctx.config.timing);
        self.pending_ack = Some(PendingAck::new(self.pending_ack, meta, leader, term));
    }

    pub(crate) fn has_pending_ack(&self) -> bool {
        self.pending_ack.is_some()
    }

    /// Takes the pending lease acknowledgement, unless the leader or the term has changed. Called
    /// once the step is durable.
    pub(crate) fn take_ack(&mut self) -> Option<(StoreId, LeaseAck)> {
        let owed = self.pending_ack.take()?;
        let raft = &self.raw.raft;
        let leads = raft.term == owed.term && raft.leader_id == owed.leader;
        leads.then(|| owed.to_wire(self.range_id.get(), self.replica_id))
    }

    /// Records an acknowledgement of the batch sent at `sent`.
    pub(crate) fn record_ack(&mut self, ctx: &mut Ctx<'_, E>, ack: &LeaseAck, sent: SentAt) {
        if self.is_leader() && self.raw.raft.term == ack.term {
            let awaited = self.awaits_ack(ack.from_replica);
            let voters = &self.applied.conf.voters;
            self.tracker.record_ack_in(voters, ack.from_replica, sent, ctx.config);
            if awaited && !self.awaits_ack(ack.from_replica) {
                self.run_replicate_queue(ctx);
            }
        }
    }

    /// Handles a coalesced heartbeat or heartbeat response.
    pub(crate) fn receive_heartbeat(
        &mut self,
        ctx: &mut Ctx<'_, E>,
        meta: &BatchMeta,
        heartbeat: &RangeHeartbeat,
        kind: MessageType,
    ) -> Result<(), MessageError> {
        let mut message = Message::default();
        message.set_msg_type(kind);
        message.from = heartbeat.from_replica;
        message.to = heartbeat.to_replica;
        message.term = heartbeat.term;
        message.commit = heartbeat.commit;
        self.receive(ctx, meta, message, None)
    }

    /// Passes a received snapshot to raft. Returns the snapshot that is rejected or superseded, if
    /// any.
    pub(crate) fn receive_snapshot(
        &mut self,
        ctx: &mut Ctx<'_, E>,
        from: StoreId,
        mut incoming: IncomingSnapshot,
    ) -> Option<IncomingSnapshot> {
        // Ingest one snapshot at a time. The leader sends another if it is still needed.
        if self.is_ingesting() {
            return Some(incoming);
        }
        let message = std::mem::take(&mut incoming.message);
        let index = message.get_snapshot().get_metadata().index;
        self.learn_address(message.from, from);
        for replica in &incoming.descriptor.replicas {
            self.learn_address(replica.replica_id, StoreId(replica.store_id));
        }
        self.step(ctx, None, message);
        let accepted =
            self.raw.snap().is_some_and(|snapshot| snapshot.get_metadata().index == index);
        if accepted { self.incoming.replace(incoming) } else { Some(incoming) }
    }

    /// Tells raft that the replicas on `store` are unreachable.
    pub(crate) fn report_unreachable(&mut self, ctx: &mut Ctx<'_, E>, store: StoreId) {
        if !self.is_leader() {
            return;
        }
        let there: Vec<u64> = self
            .addresses
            .iter()
            .filter(|(_, address)| **address == store)
            .map(|(replica, _)| *replica)
            .collect();
        for replica in there {
            self.raw.report_unreachable(replica);
            if let Some(led) = &mut self.leadership {
                led.forget_probe(replica);
            }
        }
        self.after_raft(ctx);
    }
}
