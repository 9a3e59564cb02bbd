//! Placement of a range's non-voting replicas, given its voters.
//!
//! Every new replica starts as a learner, and a demoted voter also becomes one. So one decision
//! covers both additions and demotions: whether to keep a learner that the voters do not need.

use std::cmp::Reverse;

use crdb_keys::StoreId;
use crdb_proto::kv::{RangeDescriptor, ReplicaDescriptor, ReplicaType};

use crate::span_config::shortfall;
use crate::store::holders;
use crate::{Action, SpanConfig, StoreInfo, diversity};

/// Plans the non-voters of one range.
pub(crate) struct NonVoters<'a> {
    stores: &'a [StoreInfo],
    config: &'a SpanConfig,
    voters: Vec<&'a StoreInfo>,
    /// Non-voters that may stay.
    good: Vec<&'a StoreInfo>,
    /// Non-voters on stores that are dead, decommissioning or excluded by constraints.
    bad: Vec<&'a StoreInfo>,
}

impl<'a> NonVoters<'a> {
    /// Returns `None` while the store of a replica is unknown, since its locality could change
    /// every decision.
    pub(crate) fn of(
        range: &RangeDescriptor,
        stores: &'a [StoreInfo],
        config: &'a SpanConfig,
    ) -> Option<Self> {
        let known = holders(range, stores, |_| true).len() == range.replicas.len();
        let voters = holders(range, stores, ReplicaDescriptor::votes);
        let all = holders(range, stores, |replica| replica.r#type() == ReplicaType::NonVoter);
        let (good, bad) =
            all.into_iter().partition(|it| !it.needs_replacement() && config.allows(it));
        known.then_some(Self { stores, config, voters, good, bad })
    }

    /// Whether the learner on `store` should stay as a non-voter.
    pub(crate) fn should_keep(&self, store: StoreId) -> bool {
        self.stores.iter().any(|it| it.store_id == store && self.should_add(it))
    }

    /// Returns the next action for a range without learners. A replacement is added before a bad
    /// non-voter is removed.
    pub(crate) fn step(&self) -> Option<Action> {
        if self.good.len() > self.config.non_voters as usize {
            let spare = self
                .good
                .iter()
                .max_by_key(|old| (self.score(Some(old), None), old.replicas, old.store_id));
            return spare.map(|old| Action::RemoveNonVoter(old.store_id));
        }
        let wanted = self.stores.iter().filter(|new| self.should_add(new));
        let best = wanted
            .max_by_key(|new| (self.score(None, Some(new)), Reverse((new.replicas, new.store_id))));
        best.map(|new| Action::AddLearner(new.store_id))
            .or_else(|| self.bad.first().map(|old| Action::RemoveNonVoter(old.store_id)))
    }

    /// Whether a non-voter on `new` would fill a gap, or be better than an existing one.
    fn should_add(&self, new: &StoreInfo) -> bool {
        let taken = self.voters.iter().chain(&self.good).any(|it| it.node_id == new.node_id);
        if taken || !new.is_candidate() || !self.config.allows(new) {
            return false;
        }
        let beats = |old: &&StoreInfo| self.score(Some(old), Some(new)) > self.score(None, None);
        let wanted = self.config.non_voters as usize;
        self.good.len() < wanted || (self.good.len() == wanted && self.good.iter().any(beats))
    }

    /// Scores the replicas without `old` and with `new`; higher is better. Constraints take
    /// precedence over diversity.
    fn score(&self, old: Option<&StoreInfo>, new: Option<&StoreInfo>) -> (Reverse<usize>, u64) {
        let mut all: Vec<_> = self.voters.iter().chain(&self.good).copied().chain(new).collect();
        all.retain(|store| old.is_none_or(|old| old.store_id != store.store_id));
        (Reverse(shortfall(&self.config.constraints, &all)), diversity::total_distance(&all))
    }
}
