//! The zones in force and the keys that they govern, including retained ones.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crdb_keys::{Key, Span, layout};
use crdb_value::Result;
use crdb_zoneconfig::{NamedZone, Zone};

use super::{CatalogData, Retained, TableDesc, ZoneName, ZoneObject};

impl CatalogData {
    /// Returns the id of the zone that governs the object `name`.
    pub fn governing_zone(&self, name: &ZoneName) -> Result<u64> {
        Ok(name.find(self)?.nearest_configured(self).path().id())
    }

    /// Whether constraints restrict where any part of a table is stored.
    pub fn has_constrained_replicas(&self, table: &Arc<TableDesc>) -> bool {
        let config = |it: ZoneObject| self.zones.compiled(&it.path());
        ZoneObject::table_and_subzones(table).any(|it| !config(it).constraints.is_empty())
    }

    /// Lists every zone with its own configuration. A zone that governs only retained keys has no
    /// name. Together their spans cover all keys except those of an unfinished copy.
    pub fn zones_in_force(&self) -> Vec<(Option<ZoneName>, Zone)> {
        let mut spans = self.spans_by_zone();
        let zone = |object: &ZoneObject, name, spans| {
            let path = object.path();
            let (parents, config) = (path.parents().to_vec(), self.zones.compiled(&path));
            Zone { id: path.id(), parents, name, config, spans }
        };
        let mut zones = Vec::new();
        for object in ZoneObject::configured(self) {
            let spans = spans.remove(&object.path().id()).unwrap_or_default();
            zones
                .push((Some(object.name(self)), zone(&object, object.qualified_name(self), spans)));
        }
        for (_, owner) in self.key_owners() {
            let object = owner.object.nearest_configured(self);
            // A restore records its zones when it publishes them.
            if owner
                .retained
                .is_some_and(|it| it.whole_table && it.writable_until == Retained::COPYING)
            {
                continue;
            }
            let state = match owner.retained.filter(|_| object.partition().is_some()) {
                // The target ranges of a copy start out empty and misplaced, which is no violation.
                Some(record) if record.writable_until == Retained::COPYING => continue,
                Some(record) if self.is_planned(record) => continue,
                Some(record) if !record.whole_table => "old rows",
                _ => "dropped",
            };
            if let Some(spans) = spans.remove(&object.path().id()) {
                zones.push((
                    None,
                    zone(&object, format!("{} ({state})", object.qualified_name(self)), spans),
                ));
            }
        }
        zones
    }

    fn spans_by_zone(&self) -> BTreeMap<u64, Vec<Span>> {
        let default = NamedZone::Default.id();
        let mut spans: BTreeMap<u64, Vec<Span>> = BTreeMap::new();
        // The ranges of a planned index are empty until they have reached their nodes.
        let planned = self.databases().flat_map(|database| self.tables(database.id));
        let planned: BTreeSet<Span> =
            planned.flat_map(|table| table.planned_index_zones()).map(|(span, _)| span).collect();
        let mut at: Key = layout::tables_span().start;
        for (span, path) in self.zone_spans() {
            if at < span.start {
                spans.entry(default).or_default().push(Span::new(at.clone(), span.start.clone()));
            }
            at = at.max(span.end.clone());
            if !planned.contains(&span) {
                spans.entry(path.id()).or_default().push(span);
            }
        }
        spans.entry(default).or_default().push(Span::new(at, layout::KEY_MAX));
        spans
    }

    /// Whether a record places the indexes that a transaction is building. Unlike all others, it
    /// shares the partitions of its live table.
    fn is_planned(&self, record: &Retained) -> bool {
        let own = record.table.primary.partitioning.partitions.first();
        let live = self.table_by_id(record.table.id).zip(own);
        live.is_some_and(|(table, own)| table.primary.partitioning.get(own.id).is_some())
    }

    /// Whether some part of a table must stay off some nodes.
    pub fn is_confined(&self, table: &Arc<TableDesc>) -> bool {
        let config = |it: ZoneObject| self.zones.compiled(&it.path());
        ZoneObject::table_and_subzones(table).any(|it| config(it).excludes_stores())
    }

    /// Whether a secondary index of a table has a zone configuration of its own.
    pub fn has_index_zones(&self, table: &TableDesc) -> bool {
        let table = Arc::new(table.clone());
        let mut objects = ZoneObject::table_and_subzones(&table);
        objects.any(|it| {
            matches!(it, ZoneObject::SecondaryIndex(..)) && self.zones.is_stored(it.path().id())
        })
    }

    /// The record for the index that the rows of `table` are being copied to.
    pub fn copy_target(&self, table: u64) -> Option<&Retained> {
        self.retained
            .iter()
            .find(|it| it.table.id == table && it.writable_until == Retained::COPYING)
    }

    /// Returns the spans whose zone configuration each retained-key record preserves, by record id.
    pub fn retained_spans(&self) -> BTreeMap<u64, Vec<Span>> {
        let dropped = self.retained.iter().filter(|record| record.whole_table);
        let mut spans: BTreeMap<_, _> =
            dropped.map(|it| (it.id, vec![layout::table_span(it.table.id)])).collect();
        for (span, owner) in self.key_owners() {
            if let Some(record) = owner.retained.filter(|record| !record.whole_table)
                && matches!(
                    owner.object.nearest_configured(self),
                    ZoneObject::Partition(..) | ZoneObject::SecondaryIndex(..)
                )
            {
                spans.entry(record.id).or_default().push(span);
            }
        }
        spans
    }
}
