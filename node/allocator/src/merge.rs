//! The conditions for merging two ranges that depend on their descriptors and configurations, and
//! the replica moves that bring them onto the same stores.

use std::collections::BTreeSet;

use crdb_keys::{Span, Timestamp, layout};
use crdb_proto::kv::{RangeDescriptor, ReplicaMove, ReplicaType};

use crate::SpanConfigs;

/// Checks that the boundary at the start of `right` may be removed at `now`, and returns the reason
/// if it must stay.
pub fn check_boundary(
    left: &RangeDescriptor,
    right: &RangeDescriptor,
    configs: &SpanConfigs,
    now: Timestamp,
) -> Result<(), &'static str> {
    if left.end_key != right.start_key {
        return Err("the ranges are not adjacent");
    }
    let mut first_ranges = layout::bootstrap_ranges().into_iter();
    if first_ranges.any(|(_, span)| span.start == right.start_key) {
        return Err("the system ranges keep their boundaries");
    }
    if right.sticky_until.is_some_and(|until| now < until.into()) {
        return Err("the split between the ranges is still enforced");
    }
    if configs.boundary(&Span::new(left.start_key.clone(), right.end_key.clone())).is_some() {
        return Err("the ranges have different zone configurations");
    }
    // The residency history follows the replica ids of each key, and the merged range has only the
    // ids of the left one.
    let same_ids = left.replicas == right.replicas && left.next_replica_id == right.next_replica_id;
    if configs.at(&left.start_key).excludes_stores() && !same_ids {
        return Err("the residency history of the ranges would be lost");
    }
    Ok(())
}

/// The relation between the replicas of two ranges.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Alignment {
    /// Both have the same types of replicas on the same stores, and no change in progress.
    Aligned,
    /// This move of a voter of the right range brings it closer to the left one.
    Move(ReplicaMove),
    /// No move helps: replicas are changing, or the voter counts or the non-voters differ.
    Blocked,
}

impl Alignment {
    /// Compares the replicas of `right` with those of `left`.
    #[must_use]
    pub fn of(left: &RangeDescriptor, right: &RangeDescriptor) -> Self {
        let stores = |range: &RangeDescriptor, kind| -> BTreeSet<(u32, u32)> {
            let replicas = range.replicas.iter().filter(|replica| replica.r#type() == kind);
            replicas.map(|replica| (replica.store_id, replica.node_id)).collect()
        };
        let [wanted, present] = [left, right].map(|range| stores(range, ReplicaType::Voter));
        if left.is_changing()
            || right.is_changing()
            || wanted.len() != present.len()
            || stores(left, ReplicaType::NonVoter) != stores(right, ReplicaType::NonVoter)
        {
            return Self::Blocked;
        }
        match present.difference(&wanted).zip(wanted.difference(&present)).next() {
            Some((from, to)) => Self::Move(ReplicaMove { from_node: from.1, to_node: to.1 }),
            None => Self::Aligned,
        }
    }
}

#[cfg(test)]
mod tests {
    use crdb_keys::Key;
    use crdb_proto::kv::ReplicaDescriptor;

    use super::*;
    use crate::{Conjunction, Constraint, SpanConfig};

    #[test]
    fn system_sticky_and_configuration_boundaries_stay() {
        let table = |id| layout::table_span(id).start;
        let range = |start_key: Key, end_key: Key| RangeDescriptor {
            start_key,
            end_key,
            ..RangeDescriptor::default()
        };
        let five = SpanConfig { replicas: 5, ..SpanConfig::default() };
        let configs = SpanConfigs::new(SpanConfig::default(), [(layout::table_span(105), five)]);
        let now = Timestamp::new(10, 0);
        let merges = |left: &_, right: &_| check_boundary(left, right, &configs, now).is_ok();
        let of_table = |id| range(table(id), table(id + 1));
        assert!(merges(&of_table(103), &of_table(104)));
        assert!(!merges(&of_table(102), &of_table(104)));
        assert!(!merges(&of_table(104), &of_table(105)) && !merges(&of_table(105), &of_table(106)));
        for (until, expired) in [(10, true), (11, false)] {
            let sticky_until = Some(Timestamp::new(until, 0).into());
            let right = RangeDescriptor { sticky_until, ..of_table(104) };
            assert_eq!(merges(&of_table(103), &right), expired);
        }
        let first = layout::bootstrap_ranges().map(|(_, span)| range(span.start, span.end));
        let uniform = SpanConfigs::default();
        assert!(first.windows(2).all(|it| check_boundary(&it[0], &it[1], &uniform, now).is_err()));
    }

    #[test]
    fn confined_ranges_merge_only_with_the_same_replica_ids() {
        let region = Constraint { prohibited: false, key: "region".into(), value: "eu".into() };
        let constraints = vec![Conjunction { replicas: None, constraints: vec![region] }];
        let confined = SpanConfigs::new(SpanConfig { constraints, ..SpanConfig::default() }, []);
        let range = |table, next_replica_id| {
            let Span { start, end } = layout::table_span(table);
            RangeDescriptor { start_key: start, end_key: end, next_replica_id, ..<_>::default() }
        };
        let merges = |configs: &SpanConfigs, right_next| {
            check_boundary(&range(104, 4), &range(105, right_next), configs, Timestamp::ZERO)
                .is_ok()
        };
        assert!(merges(&confined, 4) && !merges(&confined, 5));
        assert!(merges(&SpanConfigs::default(), 5));
    }

    #[test]
    fn only_voters_are_moved_to_align_ranges() {
        let range = |voters: &[u32], other: Option<(u32, ReplicaType)>| {
            let all = voters.iter().map(|id| (*id, ReplicaType::Voter)).chain(other);
            let replica = |(id, kind): (u32, ReplicaType)| ReplicaDescriptor {
                node_id: id,
                store_id: id,
                replica_id: 0,
                r#type: kind.into(),
            };
            RangeDescriptor { replicas: all.map(replica).collect(), ..RangeDescriptor::default() }
        };
        let to_left = |right| Alignment::of(&range(&[1, 2, 3], None), &right);
        assert_eq!(to_left(range(&[3, 1, 2], None)), Alignment::Aligned);
        let first = ReplicaMove { from_node: 4, to_node: 1 };
        assert_eq!(to_left(range(&[5, 4, 3], None)), Alignment::Move(first));
        assert_eq!(to_left(range(&[1, 2], None)), Alignment::Blocked);
        for kind in [ReplicaType::Learner, ReplicaType::NonVoter] {
            assert_eq!(to_left(range(&[1, 2, 3], Some((4, kind)))), Alignment::Blocked);
        }
    }
}
