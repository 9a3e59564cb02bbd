//! The queue of replicas that wait for their turn to campaign.
//!
//! When a store with thousands of leases fails, all its followers time out together. Their
//! elections would make each step longer than a lease, so the other ranges would lose their leaders
//! too, and none could be elected again. A store therefore starts a limited number of campaigns per
//! tick, and *parks* the other replicas: they are not ticked until it is their turn.
//!
//! Invariants:
//! 1. A parked replica handles messages and votes like any other.
//! 2. A replica that a request waits for campaigns in the next tick, whatever the limit.
//! 3. The others campaign in the order in which they were parked, so none starves.

use std::collections::{BTreeSet, VecDeque};

use crdb_keys::RangeId;

/// Whether a replica is the first of its range's voters to time out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CampaignRank {
    First,
    Later,
}

/// The parked replicas of a store.
#[derive(Debug, Default)]
pub(crate) struct CampaignQueue {
    parked: BTreeSet<RangeId>,
    /// The turns. A replica keeps its turn while a message has unparked it.
    turns: VecDeque<RangeId>,
    has_turn: BTreeSet<RangeId>,
}

impl CampaignQueue {
    /// Parks the replicas of one tick, which are ordered by id. Those of later rank queue up in
    /// reverse, so that two stores rarely campaign for the same range at once.
    pub(crate) fn park(&mut self, replicas: &[(RangeId, CampaignRank)]) {
        let first = replicas.iter().filter(|(_, rank)| *rank == CampaignRank::First);
        let later = replicas.iter().rev().filter(|(_, rank)| *rank == CampaignRank::Later);
        for (range, _) in first.chain(later) {
            self.parked.insert(*range);
            if self.has_turn.insert(*range) {
                self.turns.push_back(*range);
            }
        }
    }

    /// Unparks a replica, and returns whether it was parked.
    pub(crate) fn unpark(&mut self, range: RangeId) -> bool {
        self.parked.remove(&range)
    }

    /// Returns up to `count` replicas whose turn it is, and unparks them. One that is unparked
    /// already loses its turn, unless its campaign still `is_due`.
    pub(crate) fn next_turns(
        &mut self,
        count: usize,
        is_due: impl Fn(RangeId) -> bool,
    ) -> BTreeSet<RangeId> {
        let mut next = BTreeSet::new();
        while next.len() < count
            && let Some(range) = self.turns.pop_front()
        {
            self.has_turn.remove(&range);
            next.extend((self.unpark(range) || is_due(range)).then_some(range));
        }
        next
    }
}

#[cfg(test)]
mod tests {
    use super::CampaignRank::{First, Later};
    use super::*;

    #[test]
    fn replicas_take_turns_and_keep_them_across_messages() {
        let mut queue = CampaignQueue::default();
        let ranks = [(1, Later), (2, First), (3, Later), (4, First), (5, Later)];
        queue.park(&ranks.map(|(range, rank)| (RangeId(range), rank)));
        assert!(queue.unpark(RangeId(4)) && queue.unpark(RangeId(5)) && !queue.unpark(RangeId(5)));
        queue.park(&[(RangeId(4), First)]);
        assert_eq!(queue.next_turns(2, |_| false), [2, 4].map(RangeId).into());
        // A failed campaign goes to the back.
        queue.park(&[(RangeId(2), First)]);
        assert_eq!(queue.next_turns(1, |_| false), [RangeId(3)].into());
        assert_eq!(queue.next_turns(9, |_| false), [1, 2].map(RangeId).into());
        assert!(queue.turns.is_empty() && queue.has_turn.is_empty() && queue.parked.is_empty());
    }

    #[test]
    fn a_replica_that_is_unparked_before_every_tick_gets_its_turn() {
        let (mut queue, watched) = (CampaignQueue::default(), RangeId(2));
        queue.park(&[1, 2, 3].map(|range| (RangeId(range), First)));
        let mut campaigns = Vec::new();
        // No campaign succeeds, so the queue stays full.
        for _ in 0..6 {
            queue.unpark(watched);
            let admitted = queue.next_turns(1, |range| range == watched);
            let again = admitted.iter().chain([&watched]).map(|range| (*range, First));
            queue.park(&again.collect::<Vec<_>>());
            campaigns.extend(admitted);
        }
        assert_eq!(campaigns, [1, 2, 3, 1, 2, 3].map(RangeId));
    }
}
