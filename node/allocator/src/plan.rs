//! The choice of a range's next action, and the repair of its voters.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use crdb_keys::StoreId;
use crdb_proto::kv::{RangeDescriptor, ReplicaDescriptor, ReplicaType};

use crate::action::{Action, RangeState, WaitReason};
use crate::balance::Rebalancer;
use crate::non_voters::NonVoters;
use crate::target::replica_target;
use crate::{SpanConfig, StoreInfo, StoreStatus, diversity};

/// Returns the next action that brings `range` closer to `config`. Voters come first, then
/// non-voters, then the lease, and rebalancing last.
#[must_use]
pub fn next_action(
    range: &RangeDescriptor,
    state: &RangeState,
    stores: &[StoreInfo],
    config: &SpanConfig,
) -> Action {
    let non_voters = || NonVoters::of(range, stores, config);
    let action = voter_action(range, state, stores, config);
    // A change of voters goes first: the lease may have come here only to allow it.
    if matches!(action, Action::None | Action::Wait(_) | Action::AddLearner(_))
        && stores.iter().any(|it| it.slow && it.store_id == state.leaseholder)
        && let Some(shed) = Rebalancer::of(range, state, stores, config).shed_lease(range)
    {
        return shed;
    }
    match action {
        Action::RemoveLearner(store) if non_voters().is_some_and(|it| it.should_keep(store)) => {
            // A learner counts against the limit of concurrent moves, so it stays a learner until
            // it has its snapshot, unless that would delay a repair.
            let urgent = crate::priority(range, stores, config) > crate::Priority::Placement;
            if urgent || state.caught_up.contains(&store) {
                Action::MakeNonVoter(store)
            } else {
                Action::Wait(WaitReason::NotCaughtUp)
            }
        }
        idle @ (Action::None | Action::Wait(WaitReason::NoStore)) => {
            let rebalancer = Rebalancer::of(range, state, stores, config);
            let step = non_voters().and_then(|it| it.step()).or_else(|| rebalancer.prefer_lease());
            let balances = idle == Action::None && state.may_balance;
            step.unwrap_or_else(|| if balances { rebalancer.start() } else { idle })
        }
        action => action,
    }
}

/// Returns the next action that the voters need. A store with a non-voter is a candidate for a
/// voter.
fn voter_action(
    range: &RangeDescriptor,
    state: &RangeState,
    stores: &[StoreInfo],
    config: &SpanConfig,
) -> Action {
    let of_type = |wanted: ReplicaType| {
        range
            .replicas
            .iter()
            .filter(move |replica| replica.r#type() == wanted)
            .map(|replica| StoreId(replica.store_id))
    };
    if range.replicas.iter().any(is_joint) {
        return leave_joint(range, state, stores);
    }
    let find = |id: StoreId| stores.iter().find(|store| store.store_id == id);
    let is_bad = |id: &StoreId| {
        find(*id).is_some_and(|it| it.needs_replacement() || !config.allows_voter(it))
    };

    if let Some(store) = of_type(ReplicaType::Learner).filter(is_bad).min() {
        return Action::RemoveLearner(store);
    }
    let learners: BTreeSet<_> = of_type(ReplicaType::Learner).collect();
    let voters: BTreeSet<_> = of_type(ReplicaType::Voter).collect();
    let (mut bad, good): (Vec<_>, Vec<_>) = voters.iter().copied().partition(is_bad);
    let target = replica_target(range, stores, config);

    if good.len() == target && bad.is_empty() {
        let rebalancer = Rebalancer::of(range, state, stores, config);
        if let Some(action) = rebalancer.relocate(&learners) {
            return action;
        }
        return match learners.first() {
            Some(learner) => find(*learner)
                .map_or(Action::RemoveLearner(*learner), |learner| rebalancer.finish(learner)),
            None if rebalancer.voters.len() == target => rebalancer.reduce_violations(),
            None => Action::None,
        };
    }
    if good.len() >= target {
        return remove_excess_voters(state, &good, &bad, target, config, find);
    }
    let missing = target - good.len();
    if learners.len() < missing {
        let held: Vec<_> = good.iter().chain(&learners).filter_map(|store| find(*store)).collect();
        if let Some(store) = best_candidate(range, stores, &held, config) {
            return Action::AddLearner(store);
        }
    }
    // If there are too few stores to replace every bad voter, replace as many as there are
    // learners.
    let missing = if voters.len() < target { missing } else { missing.min(learners.len()) };
    let promote: Vec<_> = learners
        .iter()
        .copied()
        .filter(|store| state.caught_up.contains(store))
        .take(missing)
        .collect();
    if promote.is_empty() || promote.len() < missing {
        let arriving = !learners.is_empty();
        return Action::Wait(if arriving { WaitReason::NotCaughtUp } else { WaitReason::NoStore });
    }
    if bad.contains(&state.leaseholder) && voters.len() + missing > target {
        // Promote the new voters first, then transfer the lease, then demote the old voter.
        return transfer(state, &good, find)
            .unwrap_or(Action::Promote { promote, demote: Vec::new() });
    }
    // A voter that only violates a constraint still protects the data, so it is demoted last.
    bad.sort_by_key(|store| !find(*store).is_some_and(StoreInfo::needs_replacement));
    let excess = (voters.len() + missing).saturating_sub(target);
    Action::Promote { promote, demote: bad.into_iter().take(excess).collect() }
}

/// Returns the action that leaves a joint configuration. If the leaseholder is the replica being
/// demoted, its lease first moves to a remaining voter that is caught up.
fn leave_joint(range: &RangeDescriptor, state: &RangeState, stores: &[StoreInfo]) -> Action {
    let leaves = range.replicas.iter().any(|replica| {
        replica.store_id == state.leaseholder.get()
            && replica.r#type() == ReplicaType::VoterOutgoing
    });
    let stays = |replica: &&ReplicaDescriptor| {
        matches!(replica.r#type(), ReplicaType::Voter | ReplicaType::VoterIncoming)
    };
    let is_slow = |store| stores.iter().any(|it| it.slow && it.store_id == store);
    let staying = range.replicas.iter().filter(stays).map(|replica| StoreId(replica.store_id));
    staying
        .filter(|store| leaves && state.caught_up.contains(store))
        .min_by_key(|store| (state.late.contains(store), is_slow(*store), *store))
        .map_or(Action::LeaveJoint, Action::TransferLease)
}

/// Returns the action that removes the bad and the surplus voters of a range that has enough good
/// ones.
fn remove_excess_voters<'a>(
    state: &RangeState,
    good: &[StoreId],
    bad: &[StoreId],
    target: usize,
    config: &SpanConfig,
    find: impl Fn(StoreId) -> Option<&'a StoreInfo>,
) -> Action {
    if bad.contains(&state.leaseholder) {
        return transfer(state, good, find).unwrap_or(Action::Wait(WaitReason::NoLeaseTarget));
    }
    let is_down = |store| find(store).is_some_and(|info| info.status != StoreStatus::Live);
    let mut demote = bad.to_vec();
    let mut keep = good.to_vec();
    while keep.len() > target {
        // Remove the voter that the configuration needs least. Ties prefer one that is down, then
        // one that is not the leaseholder, then the one that adds the least diversity, then the
        // highest id.
        let worst = keep.iter().copied().min_by_key(|&store| {
            let others = keep.iter().filter(|other| **other != store);
            let others: Vec<_> = others.filter_map(|other| find(*other)).collect();
            let adds = find(store).map_or(0, |info| diversity::score(info, others.iter().copied()));
            let leads = store == state.leaseholder;
            (config.violations(&others), leads || !is_down(store), leads, adds, Reverse(store))
        });
        let Some(worst) = worst else { break };
        keep.retain(|store| *store != worst);
        demote.push(worst);
    }
    // The remaining voters must be caught up, or committed writes could be lost. But the removal of
    // a dead or decommissioning voter does not wait for a minority that is down.
    let behind: Vec<_> = keep.iter().filter(|store| !state.caught_up.contains(store)).collect();
    let forced = bad.iter().any(|store| find(*store).is_some_and(StoreInfo::needs_replacement));
    let whole = behind.len() * 2 < keep.len() && behind.iter().all(|it| forced && is_down(**it));
    if !whole {
        return Action::Wait(WaitReason::NotCaughtUp);
    }
    if demote.contains(&state.leaseholder) {
        return transfer(state, &keep, find).unwrap_or(Action::Wait(WaitReason::NoLeaseTarget));
    }
    if demote.is_empty() { Action::None } else { Action::Promote { promote: Vec::new(), demote } }
}

/// Transfers the lease to a caught-up voter among `good`, since a transfer to any other would fail.
/// Prefers a live store that is not draining, slow or late, then the lowest store id.
fn transfer<'a>(
    state: &RangeState,
    good: &[StoreId],
    find: impl Fn(StoreId) -> Option<&'a StoreInfo>,
) -> Option<Action> {
    let able = good.iter().filter(|store| state.caught_up.contains(store));
    let best = able.max_by_key(|store| {
        let known = find(**store);
        let lives = known.is_some_and(|info| info.status == StoreStatus::Live);
        let is_fast = known.is_some_and(|info| !info.slow) && !state.late.contains(store);
        (lives && known.is_some_and(|info| !info.draining), lives, is_fast, Reverse(**store))
    });
    best.copied().map(Action::TransferLease)
}

fn is_joint(replica: &ReplicaDescriptor) -> bool {
    matches!(replica.r#type(), ReplicaType::VoterIncoming | ReplicaType::VoterOutgoing)
}

/// Returns the best store for a new replica of `range`, given its replicas on `held`. Stores are
/// ranked by constraint violations, then by diversity, then by replica count.
fn best_candidate(
    range: &RangeDescriptor,
    stores: &[StoreInfo],
    held: &[&StoreInfo],
    config: &SpanConfig,
) -> Option<StoreId> {
    let taken = range.replicas.iter().filter(|replica| replica.r#type() != ReplicaType::NonVoter);
    let taken: BTreeSet<_> = taken.map(|replica| replica.node_id).collect();
    let fits = |store: &&StoreInfo| store.is_candidate() && config.allows_voter(store);
    let stores = stores.iter().filter(fits);
    stores
        .filter(|store| !taken.contains(&store.node_id.get()))
        .max_by_key(|store| {
            let violations = config.violations(&[held, &[*store]].concat());
            let score = diversity::score(store, held.iter().copied());
            (Reverse(violations), score, Reverse((store.slow, store.replicas, store.store_id)))
        })
        .map(|store| store.store_id)
}

#[cfg(test)]
mod tests;
