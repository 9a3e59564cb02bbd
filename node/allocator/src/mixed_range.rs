//! Placement of ranges that hold keys of several configurations and are not split yet.
//!
//! Such a range is repaired according to the configuration of its first key, but a new replica
//! receives all of its keys. So the replica may only go to a store that all of the configurations
//! allow.

use crdb_keys::{Span, StoreId};
use crdb_proto::kv::{RangeDescriptor, ReplicaType};

use crate::{Action, SpanConfigs, StoreInfo, WaitReason};

impl Action {
    /// Returns this action, unless it would copy keys of `range` to a store that their constraints
    /// exclude. In that case the range removes its learners, which would block the split, and waits
    /// for the split.
    #[must_use]
    pub fn restrict_to_allowed_stores(
        self,
        range: &RangeDescriptor,
        stores: &[StoreInfo],
        configs: &SpanConfigs,
    ) -> Self {
        let Self::AddLearner(target) = self else { return self };
        let span = Span::new(range.start_key.clone(), range.end_key.clone());
        let target = stores.iter().find(|store| store.store_id == target);
        if target.is_none_or(|store| configs.within(&span).all(|config| config.allows(store))) {
            return self;
        }
        match range.replicas.iter().find(|it| it.r#type() == ReplicaType::Learner) {
            Some(learner) => Self::RemoveLearner(StoreId(learner.store_id)),
            None => Self::Wait(WaitReason::Split),
        }
    }
}

#[cfg(test)]
mod tests {
    use crdb_keys::NodeId;
    use crdb_proto::kv::ReplicaDescriptor;

    use super::*;
    use crate::{Conjunction, Constraint, SpanConfig};

    #[test]
    fn a_repair_takes_no_key_out_of_its_region() {
        let stores = [(1, "eu"), (2, "eu"), (3, "us")].map(|(id, region)| StoreInfo {
            locality: vec![("region".into(), region.into())],
            ..StoreInfo::empty(NodeId(id))
        });
        let eu = Constraint { prohibited: false, key: "region".into(), value: "eu".into() };
        let constraints = vec![Conjunction { replicas: None, constraints: vec![eu] }];
        let pinned = SpanConfig { constraints, ..SpanConfig::default() };
        let configs = SpanConfigs::new(SpanConfig::default(), [(Span::new("m", "n"), pinned)]);
        let add = |store, end: &'static str, kind: ReplicaType| {
            let replica = ReplicaDescriptor { store_id: 1, r#type: kind.into(), ..<_>::default() };
            let range = RangeDescriptor {
                start_key: "a".into(),
                end_key: end.into(),
                replicas: vec![replica],
                ..RangeDescriptor::default()
            };
            Action::AddLearner(StoreId(store)).restrict_to_allowed_stores(&range, &stores, &configs)
        };
        assert_eq!(add(2, "z", ReplicaType::Voter), Action::AddLearner(StoreId(2)));
        assert_eq!(add(3, "z", ReplicaType::Voter), Action::Wait(WaitReason::Split));
        assert_eq!(add(3, "z", ReplicaType::Learner), Action::RemoveLearner(StoreId(1)));
        assert_eq!(add(3, "m", ReplicaType::Voter), Action::AddLearner(StoreId(3)));
    }
}
