//! Proposals that wait for room in the log.
//!
//! Three queues, each in the order in which its proposals came:
//!
//! | queue | who | room |
//! |---|---|---|
//! | vital | small commands that others wait for: records, intents | half of the reserve |
//! | small | other small commands | the other half |
//! | bulk | the rest | what the log takes |
//!
//! Without the first two a heartbeat of a transaction would stand behind all that a bulk load wrote
//! before it, for longer than others take the transaction for alive. None of the three can keep
//! another out: each has room of its own. What passes uses no more than the reserve, so that the
//! log never holds more than its room and the reserve, and one command.
//!
//! Passing is safe, because the order in which proposals come to the scheduler means nothing:
//!
//! 1. Each holds its latches until it is applied or refused. Of two that wait at a time, none
//!    evaluated anything that the other writes. What must have others decided before it, a split or
//!    the end of a lease, waits for the latch on the whole range, and so finds no queue. Garbage
//!    collection holds no latches, and removes only what no write brings back.
//! 2. A lease index and a closed timestamp are given when a command is appended, never before. What
//!    waits holds its write guard, and keeps closed timestamps below what it writes, whoever is
//!    appended meanwhile. Truncations and changes of the replicas have always been.
//! 3. Whether the lease of its evaluation is still in force is asked again when its turn comes.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use crate::io::{Proposal, ProposalResult};
use crate::limits::Limits;

/// Counts bytes in use: each taker's until it is dropped.
#[derive(Clone, Debug, Default)]
pub(crate) struct Tally(Arc<AtomicUsize>);

impl Tally {
    pub(crate) fn bytes(&self) -> usize {
        self.0.load(Ordering::Relaxed)
    }

    pub(crate) fn take(&self, bytes: usize) -> Taken {
        self.0.fetch_add(bytes, Ordering::Relaxed);
        Taken { tally: self.clone(), bytes }
    }

    /// Whether another `bytes` bytes stay within `max`; the first are taken however many.
    pub(crate) fn has_room(&self, bytes: usize, max: usize) -> bool {
        let taken = self.bytes();
        taken == 0 || taken.saturating_add(bytes) <= max
    }
}

/// Bytes that count in a [`Tally`] as long as this lives.
#[derive(Debug)]
pub(crate) struct Taken {
    tally: Tally,
    bytes: usize,
}

impl Drop for Taken {
    fn drop(&mut self) {
        self.tally.0.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

/// Which queue a proposal stands in.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Urgency {
    /// Small, and the end of what others wait for, or what keeps it alive.
    Vital,
    /// Small.
    Small,
    /// Anything else.
    Bulk,
}

impl Urgency {
    pub(super) const ALL: [Self; 3] = [Self::Vital, Self::Small, Self::Bulk];

    pub(super) fn of(proposal: &Proposal, limits: &Limits) -> Self {
        if proposal.size() > limits.small_command_bytes_max {
            Self::Bulk
        } else if proposal.vital {
            Self::Vital
        } else {
            Self::Small
        }
    }
}

#[derive(Debug)]
struct Waiter {
    proposal: Proposal,
    /// Its bytes, in the range and, of bulk, in the store.
    _taken: (Taken, Option<Taken>),
}

/// The queues of one range.
#[derive(Debug, Default)]
pub(super) struct Waiting {
    vital: VecDeque<Waiter>,
    small: VecDeque<Waiter>,
    bulk: VecDeque<Waiter>,
    bulk_bytes: Tally,
    /// Bytes of the other two.
    small_bytes: Tally,
}

impl Waiting {
    fn queue(&self, urgency: Urgency) -> &VecDeque<Waiter> {
        match urgency {
            Urgency::Vital => &self.vital,
            Urgency::Small => &self.small,
            Urgency::Bulk => &self.bulk,
        }
    }

    fn queue_mut(&mut self, urgency: Urgency) -> &mut VecDeque<Waiter> {
        match urgency {
            Urgency::Vital => &mut self.vital,
            Urgency::Small => &mut self.small,
            Urgency::Bulk => &mut self.bulk,
        }
    }

    /// Whether nobody stands in the queue.
    pub(super) fn is_empty(&self, urgency: Urgency) -> bool {
        self.queue(urgency).is_empty()
    }

    /// Whether nobody stands in any queue.
    pub(super) fn is_all_empty(&self) -> bool {
        Urgency::ALL.into_iter().all(|urgency| self.is_empty(urgency))
    }

    /// The request that is next in the queue.
    pub(super) fn first(&self, urgency: Urgency) -> Option<&Proposal> {
        self.queue(urgency).front().map(|waiter| &waiter.proposal)
    }

    /// Takes the request that is next out of the queue.
    pub(super) fn pop(&mut self, urgency: Urgency) -> Option<Proposal> {
        self.queue_mut(urgency).pop_front().map(|waiter| waiter.proposal)
    }

    /// Takes all out of all queues.
    pub(super) fn drain(&mut self) -> impl Iterator<Item = Proposal> {
        let queues = [&mut self.vital, &mut self.small, &mut self.bulk];
        queues.into_iter().flat_map(std::mem::take).map(|waiter| waiter.proposal)
    }

    /// Puts a proposal at the end of its queue, or refuses it if there are too many bytes: in the
    /// range, or of bulk in the store, whose ranges count it together in `store`. One of a range
    /// waits in any case, so that no range keeps another from going on.
    pub(super) fn push(
        &mut self,
        urgency: Urgency,
        proposal: Proposal,
        store: &Tally,
        limits: &Limits,
    ) {
        let bytes = proposal.size();
        let bulk = urgency == Urgency::Bulk;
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
        let taken = (range.take(bytes), bulk.then(|| store.take(bytes)));
        self.queue_mut(urgency).push_back(Waiter { proposal, _taken: taken });
    }
}
