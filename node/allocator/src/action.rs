//! The next step for a range.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::fmt;

use crdb_keys::{NodeId, StoreId};
use crdb_proto::kv::{RangeDescriptor, ReplicaDescriptor, ReplicaType};

use crate::balance::Settled;
use crate::non_voters::NonVoters;
use crate::{Relocation, SpanConfig, StoreInfo, StoreStatus, Weight, diversity};

/// What the leaseholder knows about the replicas of its range.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// Store of the leaseholder.
    pub leaseholder: StoreId,
    /// Stores whose replica holds nearly the whole log and was heard from lately.
    pub caught_up: BTreeSet<StoreId>,
    /// Whether the range may begin to move a replica or its lease although nothing forces it to.
    pub may_balance: bool,
    /// A move that somebody asked for.
    pub relocation: Option<Relocation>,
    /// The load and the bytes of the range.
    pub weight: Weight,
}

/// One step towards the replicas a range should have.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// The range is as it should be.
    None,
    /// It is not, and nothing can be done about that now.
    Wait(Obstacle),
    /// Add a learner on a store, or make its non-voter one.
    AddLearner(StoreId),
    /// Make learners voters and voters learners through a joint configuration.
    Promote {
        /// Stores whose learner becomes a voter.
        promote: Vec<StoreId>,
        /// Stores whose voter becomes a learner.
        demote: Vec<StoreId>,
    },
    /// Leave the joint configuration.
    LeaveJoint,
    /// Remove the learner on a store.
    RemoveLearner(StoreId),
    /// Keep the learner on a store as a non-voter.
    MakeNonVoter(StoreId),
    /// Remove the non-voter on a store.
    RemoveNonVoter(StoreId),
    /// Give the lease to a store: a better one, or so that the leaseholder can be replaced.
    TransferLease(StoreId),
}

/// What keeps a range from the next step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Obstacle {
    /// No other store may take a replica of it.
    NoStore,
    /// Replicas that have to carry the range afterwards do not have all of it yet, or do not
    /// answer.
    NotCaughtUp,
    /// The lease has to leave its replica, and no voter that stays could take it.
    NoHeir,
    /// Other ranges of the store come first. Only the replicate queue says so.
    Turn,
    /// It holds keys of several configurations. Only the replicate queue says so.
    Split,
}

impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NoStore => "no other live store may take a replica",
            Self::NotCaughtUp => {
                "replicas that are to stay have still to catch up or do not answer"
            }
            Self::NoHeir => "no replica that is to stay could take the lease",
            Self::Turn => "other ranges are being moved",
            Self::Split => "it has still to be split where a zone configuration ends",
        })
    }
}

impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let list = |stores: &[StoreId]| {
            stores.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ")
        };
        match self {
            Self::None => f.write_str("nothing"),
            Self::Wait(obstacle) => write!(f, "wait: {obstacle}"),
            Self::AddLearner(store) => write!(f, "add learner {store}"),
            Self::Promote { promote, demote } => {
                let mut parts = Vec::new();
                if !promote.is_empty() {
                    parts.push(format!("promote {}", list(promote)));
                }
                if !demote.is_empty() {
                    parts.push(format!("demote {}", list(demote)));
                }
                f.write_str(&parts.join(", "))
            }
            Self::LeaveJoint => f.write_str("leave joint configuration"),
            Self::RemoveLearner(store) => write!(f, "remove learner {store}"),
            Self::MakeNonVoter(store) => write!(f, "make non-voter {store}"),
            Self::RemoveNonVoter(store) => write!(f, "remove non-voter {store}"),
            Self::TransferLease(store) => write!(f, "transfer lease to {store}"),
        }
    }
}

/// How many voters `range` should have among `stores`: as many as `config` asks for, or the largest
/// odd number of nodes that may have one. A node counts, dead or alive, until it is decommissioned:
/// a range waits for a dead one, or for its replacement, with the voters it has. Where a removal
/// leaves two nodes it is two, also for a range that was about to get its second replica. But one
/// that never had more than one grows to three only: two survive no failure more. Where constraints
/// leave two nodes it is two in any case, since no third is expected.
///
/// The node of a replica that `stores` does not list counts as well: a node that just started has
/// not heard of all nodes yet, and must not take those it has not heard of for gone.
#[must_use]
pub fn replica_target(range: &RangeDescriptor, stores: &[StoreInfo], config: &SpanConfig) -> usize {
    let nodes = members(range, stores, |store| config.allows_voter(store));
    let takes_two = || range.replicas.len() > 1 || members(range, stores, |_| true) > nodes;
    match voter_target(nodes, config) {
        1 if nodes.min(config.voters()) == 2 && takes_two() => 2,
        target => crate::survival::voter_count(target, range, stores, config),
    }
}

/// With fewer live voters than this `range` counts as under-replicated: it has not what was asked
/// for, also where there are not nodes enough for that. Only a cluster of one node lacks nothing.
#[must_use]
pub fn lacks_below(range: &RangeDescriptor, stores: &[StoreInfo], config: &SpanConfig) -> usize {
    let wanted = (config.lacks_below as usize).min(config.voters());
    if members(range, stores, |_| true) > 1 { wanted } else { 1 }
}

/// How many nodes stay in the cluster and are `allowed`.
pub(crate) fn members(
    range: &RangeDescriptor,
    stores: &[StoreInfo],
    allowed: impl Fn(&StoreInfo) -> bool,
) -> usize {
    let stays = |store: &&StoreInfo| !store.decommissioning && allowed(store);
    let mut nodes: BTreeSet<_> = stores.iter().filter(stays).map(|store| store.node_id).collect();
    let known = |id: u32| stores.iter().any(|store| store.store_id.get() == id);
    let unheard_of = range.replicas.iter().filter(|replica| !known(replica.store_id));
    nodes.extend(unheard_of.map(|replica| NodeId(replica.node_id)));
    nodes.len()
}

/// How many voters a range should grow to where `nodes` nodes may have one: as many as `config`
/// asks for, or else the largest odd number.
#[must_use]
pub fn voter_target(nodes: usize, config: &SpanConfig) -> usize {
    let target = nodes.min(config.voters()).max(1);
    if target < config.voters() && target.is_multiple_of(2) { target - 1 } else { target }
}

/// The next step for `range`, which should be like `config`: voters first, then non-voters, then
/// the lease, and last what only levels the stores.
#[must_use]
pub fn next_action(
    range: &RangeDescriptor,
    progress: &Progress,
    stores: &[StoreInfo],
    config: &SpanConfig,
) -> Action {
    let non_voters = || NonVoters::of(range, stores, config);
    match voter_action(range, progress, stores, config) {
        Action::RemoveLearner(store) if non_voters().is_some_and(|it| it.keeps(store)) => {
            // A learner counts against the limit of concurrent moves, so it stays one until it has
            // its snapshot, unless that would hold up a repair.
            let urgent = crate::priority(range, stores, config) > crate::Priority::Placement;
            if urgent || progress.caught_up.contains(&store) {
                Action::MakeNonVoter(store)
            } else {
                Action::Wait(Obstacle::NotCaughtUp)
            }
        }
        idle @ (Action::None | Action::Wait(Obstacle::NoStore)) => {
            let settled = Settled::of(range, progress, stores, config);
            let step = non_voters().and_then(|it| it.step()).or_else(|| settled.prefer_lease());
            let balances = idle == Action::None && progress.may_balance;
            step.unwrap_or_else(|| if balances { settled.start() } else { idle })
        }
        action => action,
    }
}

/// The next step that the voters need. A store with a non-voter counts as free.
fn voter_action(
    range: &RangeDescriptor,
    progress: &Progress,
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
        return leave_joint(range, progress);
    }
    let find = |id: StoreId| stores.iter().find(|store| store.store_id == id);
    let is_bad = |id: &StoreId| find(*id).is_some_and(|it| it.is_bad() || !config.allows_voter(it));

    if let Some(store) = of_type(ReplicaType::Learner).filter(is_bad).min() {
        return Action::RemoveLearner(store);
    }
    let learners: BTreeSet<_> = of_type(ReplicaType::Learner).collect();
    let voters: BTreeSet<_> = of_type(ReplicaType::Voter).collect();
    let (mut bad, good): (Vec<_>, Vec<_>) = voters.iter().copied().partition(is_bad);
    let target = replica_target(range, stores, config);

    if good.len() == target && bad.is_empty() {
        let settled = Settled::of(range, progress, stores, config);
        if let Some(action) = settled.relocate(&learners) {
            return action;
        }
        return match learners.first() {
            Some(learner) => find(*learner)
                .map_or(Action::RemoveLearner(*learner), |learner| settled.finish(learner)),
            None if settled.voters.len() == target => settled.conform(),
            None => Action::None,
        };
    }
    if good.len() >= target {
        return shrink(progress, &good, &bad, target, config, find);
    }
    let missing = target - good.len();
    if learners.len() < missing {
        let held: Vec<_> = good.iter().chain(&learners).filter_map(|store| find(*store)).collect();
        if let Some(store) = candidate(range, stores, &held, config) {
            return Action::AddLearner(store);
        }
    }
    // Where there are not stores for all, those there are take the places of voters that are there.
    let missing = if voters.len() < target { missing } else { missing.min(learners.len()) };
    let promote: Vec<_> = learners
        .iter()
        .copied()
        .filter(|store| progress.caught_up.contains(store))
        .take(missing)
        .collect();
    if promote.is_empty() || promote.len() < missing {
        let arriving = !learners.is_empty();
        return Action::Wait(if arriving { Obstacle::NotCaughtUp } else { Obstacle::NoStore });
    }
    if bad.contains(&progress.leaseholder) && voters.len() + missing > target {
        // The new voters come first, then the lease moves, then the old voter goes.
        return transfer(progress, &good, find)
            .unwrap_or(Action::Promote { promote, demote: Vec::new() });
    }
    // A voter that is only in the wrong place still protects the data, so it goes last.
    bad.sort_by_key(|store| !find(*store).is_some_and(StoreInfo::is_bad));
    let excess = (voters.len() + missing).saturating_sub(target);
    Action::Promote { promote, demote: bad.into_iter().take(excess).collect() }
}

/// The step out of a joint configuration. A replica that became leader in it may be the very
/// replica that it demotes: then the lease goes first to a voter that stays and is caught up.
fn leave_joint(range: &RangeDescriptor, progress: &Progress) -> Action {
    let leaves = range.replicas.iter().any(|replica| {
        replica.store_id == progress.leaseholder.get()
            && replica.r#type() == ReplicaType::VoterOutgoing
    });
    let stays = |replica: &&ReplicaDescriptor| {
        matches!(replica.r#type(), ReplicaType::Voter | ReplicaType::VoterIncoming)
    };
    let staying = range.replicas.iter().filter(stays).map(|replica| StoreId(replica.store_id));
    staying
        .filter(|store| leaves && progress.caught_up.contains(store))
        .min()
        .map_or(Action::LeaveJoint, Action::TransferLease)
}

/// The step that rids a range with enough good voters of what it has too much of.
fn shrink<'a>(
    progress: &Progress,
    good: &[StoreId],
    bad: &[StoreId],
    target: usize,
    config: &SpanConfig,
    find: impl Fn(StoreId) -> Option<&'a StoreInfo>,
) -> Action {
    if bad.contains(&progress.leaseholder) {
        return transfer(progress, good, find).unwrap_or(Action::Wait(Obstacle::NoHeir));
    }
    let is_down = |store| find(store).is_some_and(|info| info.status != StoreStatus::Live);
    let mut demote = bad.to_vec();
    let mut keep = good.to_vec();
    while keep.len() > target {
        // The voter goes that the configuration needs least; among equals one that is down, then
        // not the leaseholder, then the one that adds the least diversity, then the highest id.
        let worst = keep.iter().copied().min_by_key(|&store| {
            let others = keep.iter().filter(|other| **other != store);
            let others: Vec<_> = others.filter_map(|other| find(*other)).collect();
            let adds = find(store).map_or(0, |info| diversity::score(info, others.iter().copied()));
            let leads = store == progress.leaseholder;
            (config.misfit(&others), leads || !is_down(store), leads, adds, Reverse(store))
        });
        let Some(worst) = worst else { break };
        keep.retain(|store| *store != worst);
        demote.push(worst);
    }
    // Those that stay must carry the range alone: what only the others have must not go. The
    // removal of a dead or decommissioning voter does not wait for a minority that is down.
    let behind: Vec<_> = keep.iter().filter(|store| !progress.caught_up.contains(store)).collect();
    let forced = bad.iter().any(|store| find(*store).is_some_and(StoreInfo::is_bad));
    let whole = behind.len() * 2 < keep.len() && behind.iter().all(|it| forced && is_down(**it));
    if !whole {
        return Action::Wait(Obstacle::NotCaughtUp);
    }
    if demote.contains(&progress.leaseholder) {
        return transfer(progress, &keep, find).unwrap_or(Action::Wait(Obstacle::NoHeir));
    }
    if demote.is_empty() { Action::None } else { Action::Promote { promote: Vec::new(), demote } }
}

/// The lease goes to one of the `good` voters that has the log and answers, rather to one that
/// lives and stays up, the lowest store id among equals. From any other it would only come back.
fn transfer<'a>(
    progress: &Progress,
    good: &[StoreId],
    find: impl Fn(StoreId) -> Option<&'a StoreInfo>,
) -> Option<Action> {
    let able = good.iter().filter(|store| progress.caught_up.contains(store));
    let best = able.max_by_key(|store| {
        let known = find(**store);
        let lives = known.is_some_and(|info| info.status == StoreStatus::Live);
        (lives && known.is_some_and(|info| !info.draining), lives, Reverse(**store))
    });
    best.copied().map(Action::TransferLease)
}

fn is_joint(replica: &ReplicaDescriptor) -> bool {
    matches!(replica.r#type(), ReplicaType::VoterIncoming | ReplicaType::VoterOutgoing)
}

/// The best store for a new replica of `range`, which counts on those in `held`: one that meets
/// what not enough of those do, then one far from them, then one with little on it.
fn candidate(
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
            let misfit = config.misfit(&[held, &[*store]].concat());
            let score = diversity::score(store, held.iter().copied());
            (Reverse(misfit), score, Reverse(store.replicas), Reverse(store.store_id))
        })
        .map(|store| store.store_id)
}

#[cfg(test)]
mod tests;
