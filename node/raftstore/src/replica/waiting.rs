//! The queues of proposals that wait for space in the raft log.
//!
//! Each range has three FIFO queues:
//!
//! | queue | commands | budget |
//! |---|---|---|
//! | unblocking | small, and others wait for them: transaction records, intents | half of the reserve |
//! | small | other small commands | the other half |
//! | bulk | the rest | the shared budget |
//!
//! Without the first two, a transaction's heartbeat could queue behind a bulk load for so long that
//! others consider the transaction abandoned. No queue can starve another, because each has its own
//! budget. Overtaking commands use only the reserve, so the uncommitted bytes never exceed the
//! shared budget plus the reserve plus one command.
//!
//! Overtaking is safe, because the order in which proposals reach the scheduler has no meaning:
//!
//! 1. A proposal holds its latches until it is applied or rejected, so of two queued proposals
//!    neither has read what the other writes. A split or the end of a lease, which needs all
//!    earlier proposals decided, latches the whole range and so finds the queues empty. Garbage
//!    collection removes only versions that no write can bring back.
//! 2. The lease index and the closed timestamp are assigned when a command is appended. A queued
//!    proposal holds its write guard, which keeps the closed timestamp below its writes whatever is
//!    appended meanwhile. Truncations and replica changes bypass the queues in the same way.
//! 3. A proposal's lease is checked again when it leaves the queue.

use std::collections::VecDeque;

use crate::byte_counter::{ByteCounter, ByteReservation};
use crate::completion::ProposalResult;
use crate::limits::Limits;
use crate::proposal::Proposal;

/// The class of a proposal, which selects its queue and its budget.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum ProposalClass {
    /// A small command that ends other requests' waits, or a transaction heartbeat.
    Unblocking,
    /// Any other small command.
    Small,
    /// A command larger than [`Limits::small_command_bytes_max`].
    Bulk,
}

impl ProposalClass {
    pub(super) const ALL: [Self; 3] = [Self::Unblocking, Self::Small, Self::Bulk];

    pub(super) fn of(proposal: &Proposal, limits: &Limits) -> Self {
        if proposal.size() > limits.small_command_bytes_max {
            Self::Bulk
        } else if proposal.unblocking {
            Self::Unblocking
        } else {
            Self::Small
        }
    }
}

#[derive(Debug)]
struct QueuedProposal {
    proposal: Proposal,
    /// The proposal's bytes in the range's counter and, for a bulk command, in the store's.
    _taken: (ByteReservation, Option<ByteReservation>),
}

/// The queues of one range.
#[derive(Debug, Default)]
pub(super) struct ProposalQueues {
    unblocking: VecDeque<QueuedProposal>,
    small: VecDeque<QueuedProposal>,
    bulk: VecDeque<QueuedProposal>,
    bulk_bytes: ByteCounter,
    /// Bytes in the two queues of small commands.
    small_bytes: ByteCounter,
}

impl ProposalQueues {
    fn queue(&self, class: ProposalClass) -> &VecDeque<QueuedProposal> {
        match class {
            ProposalClass::Unblocking => &self.unblocking,
            ProposalClass::Small => &self.small,
            ProposalClass::Bulk => &self.bulk,
        }
    }

    fn queue_mut(&mut self, class: ProposalClass) -> &mut VecDeque<QueuedProposal> {
        match class {
            ProposalClass::Unblocking => &mut self.unblocking,
            ProposalClass::Small => &mut self.small,
            ProposalClass::Bulk => &mut self.bulk,
        }
    }

    pub(super) fn is_empty(&self, class: ProposalClass) -> bool {
        self.queue(class).is_empty()
    }

    pub(super) fn is_all_empty(&self) -> bool {
        ProposalClass::ALL.into_iter().all(|class| self.is_empty(class))
    }

    /// Returns the proposal at the head of the queue.
    pub(super) fn first(&self, class: ProposalClass) -> Option<&Proposal> {
        self.queue(class).front().map(|waiter| &waiter.proposal)
    }

    /// Removes the proposal at the head of the queue.
    pub(super) fn pop(&mut self, class: ProposalClass) -> Option<Proposal> {
        self.queue_mut(class).pop_front().map(|waiter| waiter.proposal)
    }

    /// Removes the proposals of all queues.
    pub(super) fn drain(&mut self) -> impl Iterator<Item = Proposal> {
        let queues = [&mut self.unblocking, &mut self.small, &mut self.bulk];
        queues.into_iter().flat_map(std::mem::take).map(|waiter| waiter.proposal)
    }

    /// Appends a proposal to its queue, or rejects it if the range's byte limit is reached or, for
    /// a bulk command, the limit on the store-wide counter `store`. Each range can always queue one
    /// command, so that no range starves another.
    pub(super) fn push(
        &mut self,
        class: ProposalClass,
        proposal: Proposal,
        store: &ByteCounter,
        limits: &Limits,
    ) {
        let bytes = proposal.size();
        let bulk = class == ProposalClass::Bulk;
        let (range, max) = if bulk {
            (&self.bulk_bytes, limits.waiting_bytes_max)
        } else {
            (&self.small_bytes, limits.waiting_small_bytes_max)
        };
        let crowded =
            bulk && !self.bulk.is_empty() && !store.has_room(bytes, limits.store_waiting_bytes_max);
        if crowded || !range.has_room(bytes, max) {
            return proposal.slot.complete(ProposalResult::Refused);
        }
        let taken = (range.reserve(bytes), bulk.then(|| store.reserve(bytes)));
        self.queue_mut(class).push_back(QueuedProposal { proposal, _taken: taken });
    }
}
