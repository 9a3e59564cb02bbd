//! The conformance report of a zone, which compares its observed ranges with its configuration.

use std::collections::BTreeMap;

use crdb_allocator::{
    Conformance, SpanConfig, SpanConfigs, StoreInfo, StoreStatus, critical_localities,
    unsatisfiable_reason,
};
use crdb_keys::{NodeId, Span, StoreId};
use crdb_proto::admin::{RangeCounts, ZoneConformance, ZoneViolation};
use crdb_proto::kv::{RangeDescriptor, RangeStatusResponse};
use crdb_proto::what_if::node_list;

/// An object with a configuration of its own.
#[derive(Clone, Debug, Default)]
pub struct Zone {
    /// The zone id.
    pub id: u64,
    /// The ids of the objects that it inherits from.
    pub parents: Vec<u64>,
    /// The zone's name in SQL.
    pub name: String,
    /// The zone's effective configuration.
    pub config: SpanConfig,
    /// The sorted key spans that this zone governs, excluding those of more specific zones.
    pub spans: Vec<Span>,
}

/// The observed state of one range.
#[derive(Clone, Debug, Default)]
pub struct ObservedRange {
    /// The descriptor from the range's leaseholder, or else from its meta entry.
    pub descriptor: RangeDescriptor,
    /// `None` if no leaseholder answered.
    pub status: Option<RangeStatusResponse>,
}

/// A node's report of the replicas on its store.
#[derive(Clone, Debug)]
pub enum NodeReplicas {
    /// The node holds data of these ranges, in key order.
    Ranges(Vec<RangeDescriptor>),
    /// The node did not respond.
    Unreachable,
    /// The node was decommissioned and has stopped, so it will never respond.
    Decommissioned,
}

/// The state of the whole cluster, as one conformance check observed it.
#[derive(Clone, Debug, Default)]
pub struct Observation {
    /// All ranges, in the order of their keys.
    pub ranges: Vec<ObservedRange>,
    /// All stores.
    pub stores: Vec<StoreInfo>,
    /// The replicas that each node reported.
    pub holdings: BTreeMap<NodeId, NodeReplicas>,
}

impl Zone {
    /// Returns each of the sorted `ranges` that overlaps the zone, with the shared keys. A range
    /// appears once for each span that it overlaps.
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

    /// Returns the ids of the enclosing zones whose constraints this one loosens: it allows a store
    /// that they, and all zones between, exclude. `find` returns the zone that has an id.
    pub fn loosened_zones<'a>(
        &self,
        stores: &[StoreInfo],
        find: impl Fn(u64) -> Option<&'a Zone>,
    ) -> Vec<u64> {
        let mut added: Vec<_> =
            stores.iter().filter(|it| !it.decommissioning && self.config.allows(it)).collect();
        let parents = self.parents.iter().filter_map(|id| find(*id));
        let loosened = parents.take_while(|parent| {
            added.retain(|store| !parent.config.allows(store));
            !added.is_empty()
        });
        loosened.map(|parent| parent.id).collect()
    }

    /// Names the preferred nodes that shed their leases. The text is empty if there are none.
    fn explain_lease_preference(&self, stores: &[StoreInfo]) -> String {
        let is_preferred =
            |it: &StoreInfo| self.config.lease_rank(it) < self.config.lease_preferences.len();
        let slow = stores
            .iter()
            .filter(|it| it.slow && it.status == StoreStatus::Live && is_preferred(it));
        let slow: Vec<u32> = slow.map(|it| it.node_id.get()).collect();
        match slow.len() {
            0 => String::new(),
            1 => format!("leases avoid {} while it is slow", node_list(&slow)),
            _ => format!("leases avoid {} while they are slow", node_list(&slow)),
        }
    }

    /// Builds the report, without its target and history. It lists up to `range_ids_max` ranges for
    /// each violation.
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
        let (mut bytes, mut bytes_to_go) = (0, 0);
        let mut violations: BTreeMap<(&str, String), Vec<u64>> = BTreeMap::new();
        for (ObservedRange { descriptor, status }, _) in ranges {
            let holder = status.as_ref().and_then(|status| status.leaseholder);
            let holder = StoreId(holder.map_or(0, |replica| replica.store_id));
            let found = Conformance::of(descriptor, holder, &observation.stores, &self.config);
            let live = status.as_ref().map_or(0, |status| status.live_voters as usize);
            // A range that still spans two zones has to split before it can obey either.
            let span = Span::new(descriptor.start_key.clone(), descriptor.end_key.clone());
            let is_pending = found.pending || configs.boundary(&span).is_some();
            let size = status.as_ref().map_or(0, |status| status.logical_bytes());
            ranges_to_go += u64::from(is_pending);
            bytes_to_go += if is_pending { size } else { 0 };
            bytes += size;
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
            explanation: match kind {
                "lease_preference" => self.explain_lease_preference(&observation.stores),
                _ => String::new(),
            },
        });
        ZoneConformance {
            zone_id: self.id,
            name: self.name.clone(),
            ranges: Some(counts),
            ranges_to_go,
            bytes,
            bytes_to_go,
            unsatisfiable: unsatisfiable_reason(&observation.stores, &self.config)
                .unwrap_or_default(),
            violations: violations.collect(),
            critical_localities,
            ..ZoneConformance::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use crdb_allocator::{Conjunction, Constraint};
    use crdb_proto::kv::ReplicaDescriptor;

    use super::*;

    #[test]
    fn a_violated_lease_preference_names_the_slow_nodes_that_meet_it() {
        let mut zone = Zone { spans: vec![Span::new("c", "e")], ..Zone::default() };
        let first = Constraint { prohibited: false, key: "zone".into(), value: "1".into() };
        zone.config.lease_preferences =
            vec![Conjunction { replicas: None, constraints: vec![first] }];
        let replica = |id| ReplicaDescriptor { node_id: id, store_id: id, ..<_>::default() };
        let replicas = [1, 2, 3].map(replica).into();
        let range = ObservedRange {
            descriptor: RangeDescriptor { end_key: "z".into(), replicas, ..<_>::default() },
            status: Some(RangeStatusResponse { leaseholder: Some(replica(2)), ..<_>::default() }),
        };
        let explanation = |slow: u32| {
            let stores = [1_u32, 2, 3].map(|id| StoreInfo {
                locality: vec![("zone".into(), id.to_string())],
                slow: id == slow,
                ..StoreInfo::empty(NodeId(id))
            });
            let observation = Observation {
                ranges: vec![range.clone()],
                stores: stores.into(),
                ..<_>::default()
            };
            let violations = zone.report(&observation, &SpanConfigs::default(), 1).violations;
            violations.into_iter().find(|it| it.kind == "lease_preference").unwrap().explanation
        };
        assert_eq!([1, 3].map(explanation), ["leases avoid n1 while it is slow", ""]);
    }

    #[test]
    fn only_the_zone_that_allows_an_excluded_store_loosens_its_parents() {
        let stores = [(1, "us"), (2, "eu"), (3, "ap")].map(|(id, region)| StoreInfo {
            locality: vec![("region".into(), region.into())],
            ..StoreInfo::empty(NodeId(id))
        });
        let zone = |id, constraints: &str| {
            let mut zone = Zone { id, parents: (0..id).rev().collect(), ..Zone::default() };
            zone.config.constraints = crate::constraint::parse(constraints).unwrap();
            zone
        };
        for (table, partition, loosened) in [
            ("[+region=us]", "[+region=us]", vec![]),
            ("[+region=us]", "[+region=eu]", vec![2]),
            ("[+region=us]", "[+region=ap]", vec![2, 1]),
            ("[+region=us]", "[]", vec![2, 1]),
            ("[+region=us]", "{+region=us: 1}", vec![2, 1]),
            ("[+region=ap]", "[+region=ap]", vec![]),
        ] {
            let parents = [zone(0, "[]"), zone(1, "[+region=us|eu]"), zone(2, table)];
            let find = |id| parents.iter().find(|it| it.id == id);
            assert_eq!(zone(3, partition).loosened_zones(&stores, find), loosened, "{partition}");
        }
    }
}
