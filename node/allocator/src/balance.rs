//! Rebalancing of replicas and leases between healthy stores.
//!
//! A fully replicated range moves a replica if that satisfies more constraints, increases
//! diversity, or balances the stores. A move begins by adding a learner on the new store. No state
//! is kept: the next call finds the learner and decides which replica to drop. If the move is no
//! longer worthwhile, that is the learner itself.
//!
//! Load is charged to the leaseholder, so an overloaded store sheds leases. If no voter has room
//! for the load, a follower first moves to a store that has, and then the lease follows. A lease
//! that serves mostly its own node's sessions stays.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use crdb_keys::StoreId;
use crdb_proto::kv::{RangeDescriptor, ReplicaDescriptor};

use crate::span_config::ConstraintViolations;
use crate::store::holders;
use crate::weight::{WeightDistribution, is_load_local};
use crate::{
    Action, RangeState, Relocation, SpanConfig, StoreInfo, StoreStatus, WaitReason, diversity,
};

/// The difference between two stores' replica or lease counts, as a percentage of the mean, above
/// which rebalancing starts.
const SLACK_PERCENT: u64 = 5;

/// The largest difference in counts that never causes rebalancing. A move would only reverse it,
/// and store statistics are a second old.
const SLACK_MIN: u64 = 2;

/// The lease count up to which a store gives none away to balance counts. The first ranges of a
/// small cluster thus stay together, and transactions across them stay on one node.
const LEASES_KEPT_MIN: u64 = 4;

/// The inverse of the share of the excess leases that all stores together transfer per interval.
const LEASE_SHARE_DIVISOR: u64 = 2;

/// Plans the moves of a range whose voters need no repair, or cannot get one.
pub(crate) struct Rebalancer<'a> {
    state: &'a RangeState,
    stores: &'a [StoreInfo],
    config: &'a SpanConfig,
    pub(crate) voters: Vec<&'a StoreInfo>,
}

impl<'a> Rebalancer<'a> {
    pub(crate) fn of(
        range: &RangeDescriptor,
        state: &'a RangeState,
        stores: &'a [StoreInfo],
        config: &'a SpanConfig,
    ) -> Self {
        Self { state, stores, config, voters: holders(range, stores, ReplicaDescriptor::votes) }
    }

    /// Returns the next action of a manual relocation; `None` if there is none, or if it is done or
    /// impossible. If the leaseholder's own replica is to move, the lease moves first, and only the
    /// leaseholder knows of the request.
    pub(crate) fn relocate(&self, learners: &BTreeSet<StoreId>) -> Option<Action> {
        let Relocation { from, to } = self.state.relocation?;
        let holds = |store: StoreId| self.voters.iter().any(|voter| voter.store_id == store);
        if holds(to) && learners.contains(&from) {
            return Some(Action::RemoveLearner(from));
        }
        let new = self.stores.iter().find(|store| store.store_id == to)?;
        let others = || self.voters.iter().filter(|voter| voter.store_id != from);
        let shares = others().any(|voter| voter.node_id == new.node_id);
        if !holds(from) || shares || !new.is_candidate() || !self.config.allows_voter(new) {
            return None;
        }
        if from == self.state.leaseholder {
            let successor = others().filter(|voter| self.may_lead(voter));
            let successor = successor.min_by_key(|it| (it.slow, it.leases, it.store_id));
            let successor = successor.map(|successor| Action::TransferLease(successor.store_id));
            return Some(successor.unwrap_or(Action::Wait(WaitReason::NoLeaseTarget)));
        }
        Some(match learners.contains(&to) {
            false => Action::AddLearner(to),
            true if !self.state.caught_up.contains(&to) => Action::Wait(WaitReason::NotCaughtUp),
            true => Action::Promote { promote: vec![to], demote: vec![from] },
        })
    }

    /// Continues a move that has a learner on `new`: swaps it for a voter if that improves the
    /// range, and otherwise removes it.
    pub(crate) fn finish(&self, new: &StoreInfo) -> Action {
        // The learner already counts in its store's totals, so the threshold is lower than at the
        // start of a move. It is not zero, because the learner may be the voter that the last move
        // demoted.
        let slack = self.replica_slack() / 2;
        let (distribution, bytes) =
            (WeightDistribution::of_bytes(self.stores), self.state.weight.bytes);
        let lightens =
            |old| distribution.should_move_load(old, new, bytes, bytes.saturating_mul(3) / 2);
        let takes_load = self.takes_load(new, 3);
        let replaced = self.voters.iter().copied().filter(|old| {
            let (with, without) = (self.score_with(old, new), self.score(&self.voters));
            let relief = old.replicas.saturating_sub(new.replicas);
            let balances = lightens(old)
                || (takes_load && old.store_id != self.state.leaseholder)
                || (relief > slack && !distribution.would_overload(new, bytes, 1));
            with > without || (with == without && balances && self.voters.len() > 1)
        });
        let replaced = replaced.max_by_key(|old| {
            let follows = takes_load && old.store_id != self.state.leaseholder;
            (self.score_with(old, new), follows, lightens(old), old.replicas, Reverse(old.store_id))
        });
        let Some(old) = replaced else { return Action::RemoveLearner(new.store_id) };
        if !self.state.caught_up.contains(&new.store_id) {
            return Action::Wait(WaitReason::NotCaughtUp);
        }
        if self.voters.len() == 1 {
            // Only a voter can take the lease, so the range briefly has two.
            return Action::Promote { promote: vec![new.store_id], demote: Vec::new() };
        }
        if old.store_id == self.state.leaseholder {
            let others = self.voters.iter().filter(|voter| voter.store_id != old.store_id);
            let successor = others.filter(|voter| self.may_lead(voter));
            let successor = successor.min_by_key(|it| (it.slow, it.leases, it.store_id));
            let successor = successor.map(|successor| Action::TransferLease(successor.store_id));
            return successor.unwrap_or(Action::Wait(WaitReason::NoLeaseTarget));
        }
        Action::Promote { promote: vec![new.store_id], demote: vec![old.store_id] }
    }

    /// Starts a move that reduces the constraint violations, if there is one.
    pub(crate) fn reduce_violations(&self) -> Action {
        let now = self.config.violations(&self.voters);
        if now == ConstraintViolations::default() {
            return Action::None;
        }
        self.move_replica(|score, _, _| score.fit > Reverse(now)).unwrap_or(Action::None)
    }

    /// Transfers the lease to a live voter that the lease preferences rank higher, if there is one.
    pub(crate) fn prefer_lease(&self) -> Option<Action> {
        let rank = |voter| self.config.lease_rank(voter);
        let own = self.leaseholder()?;
        let better =
            self.voters.iter().copied().filter(|it| rank(it) < rank(own) && self.keeps_leases(it));
        let best =
            better.min_by_key(|it| (!self.may_lead(it), rank(it), it.leases, it.store_id))?;
        Some(if self.may_lead(best) {
            Action::TransferLease(best.store_id)
        } else {
            Action::Wait(WaitReason::NotCaughtUp)
        })
    }

    /// Transfers the lease off a slow store, to the best voter that would keep it.
    pub(crate) fn shed_lease(&self, range: &RangeDescriptor) -> Option<Action> {
        let able = self.voters.iter().filter(|it| self.keeps_leases(it) && self.may_lead(it));
        let rank = |it: &StoreInfo| self.config.lease_rank(it);
        let best = able.clone().map(|it| rank(it)).min()?;
        let equals = Vec::from_iter(able.filter(|it| rank(it) == best));
        // All ranges decide on the same statistics, so the lowest count would get every lease.
        let nth = usize::try_from(range.range_id % equals.len() as u64).ok()?;
        Some(Action::TransferLease(equals.get(nth)?.store_id))
    }

    fn keeps_leases(&self, voter: &StoreInfo) -> bool {
        let leaves =
            voter.draining || voter.needs_replacement() || !self.config.allows_voter(voter);
        voter.status == StoreStatus::Live && !voter.slow && !leaves
    }

    /// Starts a move for diversity or balance, if one is worthwhile.
    pub(crate) fn start(&self) -> Action {
        // Moving a sole voter needs two voters for a while, and the failure of either stops the
        // range. Balance is not worth that risk.
        let single = self.voters.len() == 1;
        if single || self.voters.iter().any(|voter| voter.status != StoreStatus::Live) {
            return Action::None;
        }
        let (now, slack) = (self.score(&self.voters), self.replica_slack());
        let (distribution, bytes) =
            (WeightDistribution::of_bytes(self.stores), self.state.weight.bytes);
        // Light ranges balance the counts. A hot one could lose the replica that its load needs.
        let is_hot = WeightDistribution::of_load(self.stores).is_hot(self.state.weight.load);
        let is_worthwhile = |score, old: &StoreInfo, new: &StoreInfo| {
            // The thresholds are higher than in `finish`, by the bytes that the learner will add.
            let lightens = distribution.should_move_load(old, new, bytes, bytes.saturating_mul(3));
            let fewer = !is_hot && old.replicas.saturating_sub(new.replicas) > slack;
            let balances =
                (lightens || fewer) && !new.slow && !distribution.would_overload(new, bytes, 2);
            score > now || (score == now && balances)
        };
        let makes_room = |score, old: &StoreInfo, new: &StoreInfo| {
            is_hot
                && score == now
                && old.store_id != self.state.leaseholder
                && self.takes_load(new, 4)
        };
        let action = self.move_replica(is_worthwhile).or_else(|| self.move_lease());
        action.or_else(|| self.move_replica(makes_room)).unwrap_or(Action::None)
    }

    /// Whether [`Self::start`] has a move to make for diversity, now or once all voters are live.
    pub(crate) fn lacks_diversity(&self) -> bool {
        let now = self.score(&self.voters);
        self.move_replica(|score, _, _| score > now).is_some()
    }

    /// Starts the best move that `is_worthwhile` accepts. It is called with the score after the
    /// move, the old store and the new store.
    fn move_replica(
        &self,
        is_worthwhile: impl Fn(CandidateScore, &StoreInfo, &StoreInfo) -> bool,
    ) -> Option<Action> {
        let taken = |store: &StoreInfo| self.voters.iter().any(|it| it.node_id == store.node_id);
        let free = self.stores.iter().filter(|store| {
            store.is_candidate() && self.config.allows_voter(store) && !taken(store)
        });
        let moves = free.flat_map(|new| self.voters.iter().map(move |old| (*old, new)));
        let best = moves
            .filter_map(|(old, new)| {
                let relief = old.replicas.saturating_sub(new.replicas);
                let score = self.score_with(old, new);
                is_worthwhile(score, old, new).then_some((score, relief, Reverse(new.store_id)))
            })
            .max()?;
        let (_, _, Reverse(store)) = best;
        Some(Action::AddLearner(store))
    }

    fn replica_slack(&self) -> u64 {
        balance_tolerance(self.stores.iter().map(|store| store.replicas))
    }

    /// Transfers the lease to a store with less load, or else to one with fewer leases.
    fn move_lease(&self) -> Option<Action> {
        let slack = balance_tolerance(self.stores.iter().map(|store| store.leases));
        let own = self.leaseholder().filter(|_| !self.serves_own_node())?;
        let as_good = |voter| self.config.lease_rank(voter) <= self.config.lease_rank(own);
        let others = self.voters.iter().filter(|it| !it.slow && self.may_lead(it) && as_good(it));
        let (distribution, load) =
            (WeightDistribution::of_load(self.stores), self.state.weight.load);
        let coolest = others.clone().min_by_key(|voter| (voter.weight.load, voter.store_id));
        let by_load = coolest.filter(|to| self.has_room_for_load(to, 3));
        let with_room = others.filter(|voter| !distribution.would_overload(voter, load, 1));
        let least = with_room.min_by_key(|voter| (voter.leases, voter.store_id));
        let by_count = least.filter(|to| own.leases > to.leases.saturating_add(slack));
        let to = by_load.or(by_count.filter(|_| own.leases > LEASES_KEPT_MIN))?;
        Some(Action::TransferLease(to.store_id))
    }

    /// Whether the lease should move to `to` for its load. The loads of the two stores must differ
    /// by `gap_halves` halves of the range's load.
    fn has_room_for_load(&self, to: &StoreInfo, gap_halves: u64) -> bool {
        let (distribution, load) =
            (WeightDistribution::of_load(self.stores), self.state.weight.load);
        self.leaseholder().is_some_and(|own| {
            !to.slow
                && self.config.lease_rank(to) <= self.config.lease_rank(own)
                && distribution.should_move_load(own, to, load, load.saturating_mul(gap_halves) / 2)
        })
    }

    /// Whether the range is hot, and the store `new` has room for its load while no voter has.
    fn takes_load(&self, new: &StoreInfo, gap_halves: u64) -> bool {
        WeightDistribution::of_load(self.stores).is_hot(self.state.weight.load)
            && !self.serves_own_node()
            && self.has_room_for_load(new, gap_halves)
            && !self.voters.iter().any(|voter| self.has_room_for_load(voter, 3))
    }

    fn serves_own_node(&self) -> bool {
        is_load_local(self.state.weight.load, self.state.local_load)
    }

    fn leaseholder(&self) -> Option<&'a StoreInfo> {
        self.voters.iter().copied().find(|it| it.store_id == self.state.leaseholder)
    }

    fn may_lead(&self, voter: &StoreInfo) -> bool {
        voter.status == StoreStatus::Live
            && !voter.draining
            && self.state.caught_up.contains(&voter.store_id)
            && !self.state.late.contains(&voter.store_id)
    }

    /// Returns the score of the voters with `old` replaced by `new`.
    fn score_with(&self, old: &StoreInfo, new: &StoreInfo) -> CandidateScore {
        let rest = self.voters.iter().copied().filter(|voter| voter.store_id != old.store_id);
        let with: Vec<&StoreInfo> = rest.chain([new]).collect();
        self.score(&with)
    }

    fn score(&self, voters: &[&StoreInfo]) -> CandidateScore {
        CandidateScore {
            fit: Reverse(self.config.violations(voters)),
            spread: diversity::total_distance(voters),
        }
    }
}

/// The quality of a set of voters; higher is better. Constraints take precedence over diversity.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct CandidateScore {
    fit: Reverse<ConstraintViolations>,
    spread: u64,
}

/// Returns the number of moves like `action` that a store may make on one set of statistics, at
/// least 1. The larger the imbalance is, the less stale statistics matter.
#[must_use]
pub fn moves_per_interval(action: &Action, stores: &[StoreInfo]) -> u32 {
    let is_transfer = matches!(action, Action::TransferLease(_));
    let count = |store: &StoreInfo| if is_transfer { store.leases } else { store.replicas };
    // Ignore dead and decommissioned stores, which would make the cluster look imbalanced forever.
    let counts: Vec<u64> =
        stores.iter().filter(|store| !store.needs_replacement()).map(count).collect();
    let most = counts.iter().max().copied().unwrap_or_default();
    let apart = most - counts.iter().min().copied().unwrap_or_default();
    let tolerance = balance_tolerance(counts.iter().copied());
    // A transfer copies no data, so a fixed share of the excess can go at once. All stores may
    // choose the same target, so they divide that share.
    let share =
        apart.saturating_sub(tolerance) / (LEASE_SHARE_DIVISOR * counts.len().max(1) as u64);
    let moves = (apart / tolerance).max(if is_transfer { share } else { 0 });
    u32::try_from(moves).unwrap_or(u32::MAX).max(1)
}

/// Returns the difference in counts up to which stores are considered balanced.
fn balance_tolerance(loads: impl ExactSizeIterator<Item = u64>) -> u64 {
    let stores = u64::try_from(loads.len()).unwrap_or(u64::MAX).max(1);
    let mean = loads.sum::<u64>() / stores;
    (mean * SLACK_PERCENT / 100).max(SLACK_MIN)
}

#[cfg(test)]
mod tests {
    use crdb_keys::NodeId;

    use super::*;

    #[test]
    fn leases_move_in_proportion_to_their_excess_and_replicas_to_the_tolerance() {
        let moves = |action: Action, counts: [u64; 3]| {
            let store = |(node, count)| StoreInfo {
                leases: count,
                replicas: count,
                ..StoreInfo::empty(NodeId(node))
            };
            moves_per_interval(&action, &Vec::from_iter((1..).zip(counts).map(store)))
        };
        let (transfer, add) = (Action::TransferLease(StoreId(2)), Action::AddLearner(StoreId(2)));
        assert_eq!(moves(transfer.clone(), [11, 10, 9]), 1);
        assert_eq!(moves(transfer.clone(), [6_000, 0, 0]), 983);
        assert_eq!(moves(transfer, [2_200, 1_900, 1_900]), 33);
        assert_eq!(moves(add, [6_000, 0, 0]), 60);
    }
}
