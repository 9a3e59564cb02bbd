//! The mapping from table keys, live or retained, to the zone objects that they belong to.

use std::collections::BTreeMap;
use std::sync::Arc;

use crdb_keys::{Key, Span, layout};

use super::elements::IndexState;
use super::{CatalogData, Retained, RowPartitions, TableDesc, ZoneObject, entry_prefix};

/// The innermost zone object that a span of keys belongs to.
#[derive(Clone, Debug)]
pub struct KeyOwner<'a> {
    pub object: ZoneObject,
    /// The record that retains the keys, or `None` if they belong to a live table.
    pub retained: Option<&'a Retained>,
}

/// A map in which each owner applies from its key up to the next entry.
#[derive(Default)]
struct Owners<'a>(BTreeMap<Key, Option<KeyOwner<'a>>>);

impl<'a> Owners<'a> {
    fn assign(&mut self, span: Span, object: ZoneObject, retained: Option<&'a Retained>) {
        let after = self.0.range(..=span.end.clone()).next_back().and_then(|(_, it)| it.clone());
        let covered = self.0.range(span.start.clone()..span.end.clone());
        for key in covered.map(|(key, _)| key.clone()).collect::<Vec<_>>() {
            self.0.remove(&key);
        }
        self.0.insert(span.start, Some(KeyOwner { object, retained }));
        self.0.insert(span.end, after);
    }
}

impl TableDesc {
    /// The spans that lie in a partition and may hold rows, each with its innermost partition.
    pub fn partition_zones(self: &Arc<Self>) -> Vec<(Span, ZoneObject)> {
        let prefixes = self.declared_key_prefixes();
        let is_listed = |key: &[u8]| {
            let after = prefixes.partition_point(|prefix| prefix.as_slice() <= key);
            prefixes.iter().take(after).next_back().is_some_and(|prefix| key.starts_with(prefix))
        };
        let has_rows = self.primary.id != Retained::NO_PRIMARY_INDEX;
        let spans = self
            .partition_spans()
            .into_iter()
            .filter(|(span, _)| has_rows && is_listed(&span.start));
        let rows = spans
            .filter_map(|(span, it)| Some((span, ZoneObject::Partition(Arc::clone(self), it?.id))));
        rows.chain(self.elements.indexes.iter().flat_map(|index| self.index_zones(index.id)))
            .collect()
    }

    /// The spans of the indexes that have no entry yet, each with its partition.
    pub fn planned_index_zones(self: &Arc<Self>) -> Vec<(Span, ZoneObject)> {
        let planned = self.elements.indexes.iter().filter(|it| it.state() == IndexState::Planned);
        planned.flat_map(|index| self.index_zones(index.id)).collect()
    }

    /// The spans of a secondary index that lie in a partition, each with that partition.
    fn index_zones(self: &Arc<Self>, index: u64) -> Vec<(Span, ZoneObject)> {
        let used = RowPartitions::of(self).ordinals;
        let ordinals = self.primary.partitioning.with_ordinals().map(|(ordinal, _)| ordinal);
        let partitions =
            ordinals.zip(ZoneObject::partitions(self)).filter(|(at, _)| used.contains(at));
        partitions
            .map(|(at, it)| (layout::prefix_span(&entry_prefix(self.id, index, Some(at))), it))
            .collect()
    }
}

impl CatalogData {
    /// The keys of all tables, live or retained, as sorted and disjoint spans.
    pub fn key_owners(&self) -> Vec<(Span, KeyOwner<'_>)> {
        let live = || self.tables.values().filter(|it| !it.is_view()).map(|table| (table, None));
        let retained = || self.retained.iter().map(|it| (&it.table, Some(it)));
        let mut owners = Owners::default();
        for (table, record) in retained().chain(live()) {
            if record.is_none_or(|it| it.whole_table) {
                // This includes the keys that the primary index had before it was rewritten.
                let index = ZoneObject::Index(Arc::clone(table));
                owners.assign(layout::table_span(table.id), index, record);
            }
        }
        for (table, record) in retained().chain(live()) {
            let has_own_indexes = record
                .is_none_or(|it| it.whole_table || table.primary.id == Retained::NO_PRIMARY_INDEX);
            for index in table.elements.indexes.iter().filter(|_| has_own_indexes) {
                let object = ZoneObject::SecondaryIndex(Arc::clone(table), index.subzone);
                if self.zones.is_stored(object.path().id()) {
                    owners.assign(layout::index_span(table.id, index.id), object, record);
                }
            }
            for (span, partition) in table.partition_zones() {
                owners.assign(span, partition, record);
            }
        }
        let pairs = owners.0.iter().zip(owners.0.keys().skip(1));
        pairs
            .filter_map(|((start, it), end)| {
                Some((Span::new(start.clone(), end.clone()), it.clone()?))
            })
            .collect()
    }
}
