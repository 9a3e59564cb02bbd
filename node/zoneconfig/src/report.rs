//! The conformance report of a zone: its ranges, as they were observed, against its configuration.

use std::collections::BTreeMap;

use crdb_allocator::{
    Conformance, SpanConfig, SpanConfigs, StoreInfo, critical_localities, unsatisfiable,
};
use crdb_keys::{NodeId, Span, StoreId};
use crdb_proto::admin::{RangeCounts, ZoneConformance, ZoneViolation};
use crdb_proto::kv::{RangeDescriptor, RangeStatusResponse};

/// An object with a configuration of its own.
#[derive(Clone, Debug, Default)]
pub struct Zone {
    /// The id of its record.
    pub id: u64,
    /// The ids of the objects that it inherits from.
    pub parents: Vec<u64>,
    /// Its name in SQL.
    pub name: String,
    /// Its whole configuration.
    pub config: SpanConfig,
    /// The keys for which it is the nearest such object, in order.
    pub spans: Vec<Span>,
}

/// A range as it was found.
#[derive(Clone, Debug, Default)]
pub struct ObservedRange {
    /// From its leaseholder, or else from its meta entry.
    pub descriptor: RangeDescriptor,
    /// `None` if no leaseholder answered.
    pub status: Option<RangeStatusResponse>,
}

/// What a node says of its own store.
#[derive(Clone, Debug)]
pub enum NodeReplicas {
    /// It holds data of these ranges, in the order of their keys.
    Ranges(Vec<RangeDescriptor>),
    /// It does not answer.
    Unreachable,
    /// It was decommissioned and has stopped, so it will never answer.
    Decommissioned,
}

/// One look at the whole cluster.
#[derive(Clone, Debug, Default)]
pub struct Observation {
    /// All ranges, in the order of their keys.
    pub ranges: Vec<ObservedRange>,
    /// All stores.
    pub stores: Vec<StoreInfo>,
    /// What each node holds.
    pub holdings: BTreeMap<NodeId, NodeReplicas>,
}

impl Zone {
    /// Those of the ordered `ranges` that hold keys of the zone, once for each span that they
    /// overlap, with the keys that they share.
    pub(crate) fn overlaps<'a, T>(
        &self,
        ranges: &'a [T],
        of: fn(&T) -> &RangeDescriptor,
    ) -> Vec<(&'a T, Span)> {
        let mut found = Vec::new();
        for span in &self.spans {
            let first = ranges.partition_point(|range| of(range).end_key <= span.start);
            for range in ranges.iter().skip(first).take_while(|it| of(it).start_key < span.end) {
                let start = (&of(range).start_key).max(&span.start).clone();
                let end = (&of(range).end_key).min(&span.end).clone();
                found.push((range, Span::new(start, end)));
            }
        }
        found
    }

    /// The report without target and history; it names up to `range_ids_max` ranges for each violation.
    #[must_use]
    pub fn report(
        &self,
        observation: &Observation,
        configs: &SpanConfigs,
        range_ids_max: usize,
    ) -> ZoneConformance {
        let mut ranges = self.overlaps(&observation.ranges, |range| &range.descriptor);
        ranges.dedup_by_key(|(range, _)| range.descriptor.range_id);
        let descriptors = ranges.iter().map(|(range, _)| &range.descriptor);
        let critical_localities = critical_localities(descriptors, &observation.stores);
        let (mut counts, mut ranges_to_go) = (RangeCounts::default(), 0);
        let mut violations: BTreeMap<(&str, String), Vec<u64>> = BTreeMap::new();
        for (ObservedRange { descriptor, status }, _) in ranges {
            let holder = status.as_ref().and_then(|status| status.leaseholder);
            let holder = StoreId(holder.map_or(0, |replica| replica.store_id));
            let found = Conformance::of(descriptor, holder, &observation.stores, &self.config);
            let live = status.as_ref().map_or(0, |status| status.live_voters as usize);
            // A range that still spans two zones has to split before it can obey either.
            let span = Span::new(descriptor.start_key.clone(), descriptor.end_key.clone());
            ranges_to_go += u64::from(found.pending || configs.boundary(&span).is_some());
            counts.total += 1;
            counts.constraint_violations += u64::from(found.violates_constraints());
            let mut note = |kind, constraint| {
                violations.entry((kind, constraint)).or_default().push(descriptor.range_id);
            };
            for (kind, holds, count) in [
                ("unavailable", status.is_none(), &mut counts.unavailable),
                ("under_replicated", found.is_under_replicated(live), &mut counts.under_replicated),
                ("over_replicated", found.over_replicated, &mut counts.over_replicated),
            ] {
                if holds {
                    *count += 1;
                    note(kind, String::new());
                }
            }
            for (kind, sets) in [
                ("constraint", found.constraints.as_slice()),
                ("voter_constraint", found.voter_constraints.as_slice()),
                ("lease_preference", found.lease_preference.as_slice()),
            ] {
                sets.iter().for_each(|set| note(kind, set.to_string()));
            }
        }
        let violations = violations.into_iter().map(|((kind, constraint), ids)| ZoneViolation {
            kind: kind.to_owned(),
            constraint,
            ranges: ids.len() as u64,
            range_ids: ids.into_iter().take(range_ids_max).collect(),
        });
        ZoneConformance {
            zone_id: self.id,
            name: self.name.clone(),
            ranges: Some(counts),
            ranges_to_go,
            unsatisfiable: unsatisfiable(&observation.stores, &self.config).unwrap_or_default(),
            violations: violations.collect(),
            critical_localities,
            ..ZoneConformance::default()
        }
    }
}
