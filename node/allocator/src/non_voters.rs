//! Where the non-voting replicas of a range go, given its voters.
//!
//! A non-voter begins as a learner, like every replica, and a voter ends as one. So one question
//! covers additions and demotions: is a learner that the voters do not need worth keeping?

use std::cmp::Reverse;

use crdb_keys::StoreId;
use crdb_proto::kv::{RangeDescriptor, ReplicaDescriptor, ReplicaType};

use crate::span_config::shortfall;
use crate::store::holders;
use crate::{Action, SpanConfig, StoreInfo, diversity};

/// The replicas of one range, by their stores.
pub(crate) struct NonVoters<'a> {
    stores: &'a [StoreInfo],
    config: &'a SpanConfig,
    voters: Vec<&'a StoreInfo>,
    /// Non-voters that may stay.
    good: Vec<&'a StoreInfo>,
    /// Those that are dead, leave the cluster, or are not allowed.
    bad: Vec<&'a StoreInfo>,
}

impl<'a> NonVoters<'a> {
    /// `None` while the store of a replica is unknown: its locality could change every answer.
    pub(crate) fn of(
        range: &RangeDescriptor,
        stores: &'a [StoreInfo],
        config: &'a SpanConfig,
    ) -> Option<Self> {
        let known = holders(range, stores, |_| true).len() == range.replicas.len();
        let voters = holders(range, stores, ReplicaDescriptor::votes);
        let all = holders(range, stores, |replica| replica.r#type() == ReplicaType::NonVoter);
        let (good, bad) = all.into_iter().partition(|it| !it.is_bad() && config.allows(it));
        known.then_some(Self { stores, config, voters, good, bad })
    }

    /// Whether the learner on `store` should stay as a non-voter.
    pub(crate) fn keeps(&self, store: StoreId) -> bool {
        self.stores.iter().any(|it| it.store_id == store && self.wants(it))
    }

    /// The next step, for a range without learners. A replacement comes before a removal.
    pub(crate) fn step(&self) -> Option<Action> {
        if self.good.len() > self.config.non_voters as usize {
            let spare = self
                .good
                .iter()
                .max_by_key(|old| (self.worth(Some(old), None), old.replicas, old.store_id));
            return spare.map(|old| Action::RemoveNonVoter(old.store_id));
        }
        let wanted = self.stores.iter().filter(|new| self.wants(new));
        let best = wanted
            .max_by_key(|new| (self.worth(None, Some(new)), Reverse((new.replicas, new.store_id))));
        best.map(|new| Action::AddLearner(new.store_id))
            .or_else(|| self.bad.first().map(|old| Action::RemoveNonVoter(old.store_id)))
    }

    /// Whether a non-voter on `new` is missing, or better than one that the range has.
    fn wants(&self, new: &StoreInfo) -> bool {
        let taken = self.voters.iter().chain(&self.good).any(|it| it.node_id == new.node_id);
        if taken || !new.is_candidate() || !self.config.allows(new) {
            return false;
        }
        let beats = |old: &&StoreInfo| self.worth(Some(old), Some(new)) > self.worth(None, None);
        let wanted = self.config.non_voters as usize;
        self.good.len() < wanted || (self.good.len() == wanted && self.good.iter().any(beats))
    }

    /// How good the range is without `old` and with `new`: constraints come before distance.
    fn worth(&self, old: Option<&StoreInfo>, new: Option<&StoreInfo>) -> (Reverse<usize>, u64) {
        let mut all: Vec<_> = self.voters.iter().chain(&self.good).copied().chain(new).collect();
        all.retain(|store| old.is_none_or(|old| old.store_id != store.store_id));
        (Reverse(shortfall(&self.config.constraints, &all)), diversity::spread(&all))
    }
}
