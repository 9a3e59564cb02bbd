//! Appending proposals to the raft log, and matching applied entries to them.
//!
//! A proposal is tracked by the index and term of its entry. The entry that is applied at that
//! index decides its outcome: with the same term it is the proposal; with another, the proposal was
//! overwritten and never takes effect. Nothing is proposed twice.
//!
//! A range's uncommitted bytes are limited. Further proposals are queued, with their latches, until
//! earlier ones are applied, so that none starves in a retry loop. Small commands overtake large
//! ones; see [`waiting`](super::waiting).

use std::sync::atomic::Ordering;

use crdb_storage::{Engine, MvccStats};
use prost::Message as _;

use super::close::close;
use super::pending::PendingProposal;
use super::waiting::ProposalClass;
use super::{Ctx, Replica};
use crate::byte_counter::ByteCounter;
use crate::command::{Command, Kind};
use crate::completion::ProposalResult;
use crate::proposal::{Effect, Proposal};

/// The maximum size that a command adds to its write batch in the log.
const ENVELOPE_BYTES: usize = 256;

/// The budget of uncommitted bytes that a command is charged to.
enum LogBudget {
    /// The budget shared by all commands.
    Common,
    /// One half of the reserve.
    Reserve(ByteCounter),
}

impl<E: Engine> Replica<E> {
    /// Appends or queues `proposal`, or rejects it at once.
    pub(crate) fn propose(&mut self, ctx: &mut Ctx<'_, E>, proposal: Proposal) {
        if !self.lease_still_matches(&proposal) {
            return proposal.slot.complete(ProposalResult::NotLeaseholder);
        }
        if matches!(
            proposal.effect,
            Effect::TransferLease(_) | Effect::Enqueue(_) | Effect::Freeze(_)
        ) {
            return self.propose_now(ctx, proposal, LogBudget::Common);
        }
        let class = ProposalClass::of(&proposal, &ctx.config.limits);
        match self
            .budget_with_capacity(ctx, class, proposal.size())
            .filter(|_| self.waiting.is_empty(class))
        {
            Some(room) => self.propose_now(ctx, proposal, room),
            None => {
                let store = &ctx.handle.shared.waiting;
                self.waiting.push(class, proposal, store, &ctx.config.limits);
            }
        }
    }

    /// Whether this replica still holds the lease under which `proposal` was evaluated.
    fn lease_still_matches(&self, proposal: &Proposal) -> bool {
        let lease = &self.applied.lease;
        self.leadership.as_ref().is_some_and(|led| {
            !led.is_transferring()
                && !self.is_freezing()
                && lease.term == led.term
                && lease.end().is_none()
                && lease.sequence == proposal.lease_sequence
        })
    }

    /// Returns the budget that has room for `bytes` more bytes. An oversized command fits if
    /// nothing else is in flight. While bulk commands are queued, small ones use only the reserve,
    /// so that they cannot starve them.
    fn budget_with_capacity(
        &self,
        ctx: &Ctx<'_, E>,
        class: ProposalClass,
        bytes: usize,
    ) -> Option<LogBudget> {
        let limits = &ctx.config.limits;
        let max = usize::try_from(limits.uncommitted_bytes_max).unwrap_or(usize::MAX);
        let common = self.raw.raft.uncommitted_size().saturating_sub(self.reserved.bytes());
        let encoded = bytes.saturating_add(ENVELOPE_BYTES);
        let fits = common == 0 || self.pending.is_empty() || common.saturating_add(encoded) <= max;
        if fits && (class == ProposalClass::Bulk || self.waiting.is_empty(ProposalClass::Bulk)) {
            return Some(LogBudget::Common);
        }
        let half = self.reserved.reserved_budget(class)?;
        half.has_room(encoded, limits.reserved_bytes / 2).then(|| LogBudget::Reserve(half.clone()))
    }

    /// Appends the queued proposals for which there is log space again.
    pub(super) fn propose_waiting(&mut self, ctx: &mut Ctx<'_, E>) {
        for class in ProposalClass::ALL {
            while let Some(first) = self.waiting.first(class) {
                let fits = self.lease_still_matches(first);
                let room = self.budget_with_capacity(ctx, class, first.size());
                if fits && room.is_none() {
                    break;
                }
                let Some(first) = self.waiting.pop(class) else { break };
                match room.filter(|_| fits) {
                    Some(room) => self.propose_now(ctx, first, room),
                    None => first.slot.complete(ProposalResult::NotLeaseholder),
                }
            }
        }
    }

    /// Rejects all queued proposals. None of them has reached a log.
    pub(super) fn refuse_waiting(&mut self) {
        for proposal in self.waiting.drain() {
            proposal.slot.complete(ProposalResult::NotLeaseholder);
        }
    }

    fn propose_now(&mut self, ctx: &mut Ctx<'_, E>, proposal: Proposal, room: LogBudget) {
        let Proposal { lease_sequence, effect, guards, slot, .. } = proposal;
        let (kind, stats) = match effect {
            Effect::Command(kind, stats) => (kind, *stats),
            Effect::TransferLease(target) => return self.transfer_and_report(ctx, target, slot),
            Effect::Enqueue(options) => return slot.complete(self.enqueue(ctx, options)),
            Effect::Freeze(sides) => return self.propose_freeze(ctx, &sides, slot),
        };
        if let Some(pending) = self.propose_command(ctx, lease_sequence, kind, stats) {
            let reserved = match room {
                LogBudget::Common => None,
                LogBudget::Reserve(half) => Some(half.reserve(pending.bytes)),
            };
            self.pending.push_back(pending.of(slot, guards, reserved));
        } else {
            slot.complete(ProposalResult::Refused);
        }
    }

    /// Appends a command to the log; `None` if raft refused it.
    pub(super) fn propose_command(
        &mut self,
        ctx: &mut Ctx<'_, E>,
        lease_sequence: u64,
        kind: Kind,
        stats: MvccStats,
    ) -> Option<PendingProposal> {
        let command = self.build_command(ctx, lease_sequence, kind)?;
        let command = Command { stats: Some(stats), ..command }.encode_to_vec();
        let (term, bytes) = (self.raw.raft.term, command.len());
        if let Err(error) = self.raw.propose(Vec::new(), command) {
            tracing::debug!(range = %self.range_id, %error, "raft refused a proposal");
            return None;
        }
        ctx.handle.shared.counters.proposals.fetch_add(1, Ordering::Relaxed);
        let index = self.raw.raft.raft_log.last_index();
        self.after_raft(ctx);
        Some(PendingProposal {
            index,
            term,
            lease_sequence,
            slot: None,
            guards: None,
            bytes,
            reserved: None,
        })
    }

    /// Builds a command with the next lease index and the current closed timestamp.
    pub(super) fn build_command(
        &mut self,
        ctx: &Ctx<'_, E>,
        lease_sequence: u64,
        mut kind: Kind,
    ) -> Option<Command> {
        let closed = close(&self.handle, ctx, self.is_lead_settled()).map(Into::into);
        self.drop_absent_keys(ctx, &mut kind);
        if let Kind::Split(split) = &mut kind {
            // The right side must also inherit timestamps closed since the split was evaluated,
            // including by this command.
            let closed = self.handle.writes.closed().max(self.handle.closed_timestamps.closed());
            split.handover.closed = closed.max(split.handover.closed.into()).into();
        }
        let applied = self.applied.lease_index;
        let led = self.leadership.as_mut()?;
        led.lease_index = led.lease_index.max(applied) + 1;
        let (lease_index, kind) = (led.lease_index, Some(kind));
        Some(Command { lease_sequence, lease_index, kind, closed, stats: None })
    }

    /// Removes the proposals that the entry at `index` and `term` decides, and returns them with
    /// their results.
    pub(super) fn take_decided(
        &mut self,
        index: u64,
        term: u64,
        outcome: ProposalResult,
    ) -> Vec<(PendingProposal, ProposalResult)> {
        let mut decided = Vec::new();
        while let Some(pending) = self.pending.front() {
            if pending.index > index {
                break;
            }
            let own = pending.index == index && pending.term == term;
            let Some(pending) = self.pending.pop_front() else { break };
            let result = if own { outcome } else { ProposalResult::NotLeaseholder };
            decided.push((pending, result));
        }
        decided
    }

    /// Removes and returns the proposals of leases before `sequence`, which can no longer take
    /// effect.
    pub(super) fn take_superseded(
        &mut self,
        sequence: u64,
    ) -> Vec<(PendingProposal, ProposalResult)> {
        let (old, current): (Vec<_>, Vec<_>) =
            self.pending.drain(..).partition(|pending| pending.lease_sequence < sequence);
        self.pending.extend(current);
        old.into_iter().map(|pending| (pending, ProposalResult::NotLeaseholder)).collect()
    }
}
