//! The databases, tables, indexes and partitions with their key spans, as one user may see them.
//!
//! It reads only the node's cached catalog, so it works without a quorum.

use std::collections::BTreeMap;
use std::sync::Arc;

use crdb_keys::{Span, layout};
use crdb_proto::admin::ZoneSummary;
use crdb_sql_catalog::{CatalogData, Identity, NO_ROLE, Rights, TableDesc, ZoneObject};

use super::pretty;
use crate::node::NodeRuntime;

/// The kind of an [`InventoryObject`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ObjectKind {
    /// A database, which consists of its visible tables.
    Database,
    /// A table with all its indexes.
    Table,
    /// The primary or a secondary index.
    Index,
    /// A partition, in all indexes and with its subpartitions.
    Partition,
}

/// An object that owns keys.
#[derive(Clone, Debug)]
pub struct InventoryObject {
    /// The kind.
    pub kind: ObjectKind,
    /// The database that it is or belongs to.
    pub database: String,
    /// The schema; empty for a database.
    pub schema: String,
    /// The table that it is or belongs to; 0 for a database.
    pub table_id: u64,
    /// The unqualified name.
    pub name: String,
    /// The keys, as sorted and disjoint spans.
    pub spans: Vec<Span>,
    /// The name of the zone configuration that governs it, and then those of its parts.
    pub zones: Vec<String>,
    /// The survival goal of a multi-region database.
    pub survival_goal: Option<&'static str>,
    /// The sorted spans that such a database needs besides: hidden tables, and sequences.
    pub other_spans: Vec<Span>,
}

/// A user's view of the cached catalog.
pub struct Inventory {
    catalog: Arc<CatalogData>,
    rights: Rights,
    /// The zone configurations that the objects listed so far name.
    zones: BTreeMap<u64, ZoneSummary>,
}

impl NodeRuntime {
    /// Returns the inventory as `user` sees it, or `None` until the node has read the catalog.
    #[must_use]
    pub fn inventory(&self, user: &str) -> Option<Inventory> {
        let catalog = self.catalog().latest()?;
        let rights = Identity::new(Some(&catalog), user, true).rights(&catalog, NO_ROLE);
        Some(Inventory { catalog, rights, zones: BTreeMap::new() })
    }
}

impl Inventory {
    /// Lists each database that has a visible table, followed by those tables.
    pub fn databases(&mut self) -> Vec<InventoryObject> {
        let (catalog, mut all) = (Arc::clone(&self.catalog), Vec::new());
        for database in catalog.databases() {
            let tables = catalog.tables(database.id).filter_map(|table| self.table(table.id));
            let tables: Vec<_> = tables.collect();
            let mut spans: Vec<_> = tables.iter().flat_map(|it| it.spans.clone()).collect();
            if spans.is_empty() {
                continue;
            }
            spans.sort();
            let hidden =
                catalog.tables(database.id).map(|it| it.id).filter(|it| !self.rights.sees(*it));
            let others = hidden.chain(catalog.sequences(database.id).map(|it| it.id));
            let mut other_spans = Vec::from_iter(others.map(layout::table_span));
            other_spans.sort();
            all.push(InventoryObject {
                other_spans,
                kind: ObjectKind::Database,
                database: database.name.clone(),
                schema: String::new(),
                table_id: 0,
                name: database.name.clone(),
                spans,
                zones: vec![self.zone_of(&ZoneObject::Database(Arc::clone(database)))],
                survival_goal: database.regions.as_ref().map(|it| it.survival_goal()),
            });
            all.extend(tables);
        }
        all
    }

    /// Returns the spans of the tables that the user may not see.
    #[must_use]
    pub fn hidden_spans(&self) -> Vec<Span> {
        let tables = self.catalog.databases().flat_map(|it| self.catalog.tables(it.id));
        tables.filter(|it| !self.rights.sees(it.id)).map(|it| layout::table_span(it.id)).collect()
    }

    /// Returns a table, unless it does not exist or is hidden.
    pub fn table(&mut self, id: u64) -> Option<InventoryObject> {
        let table = self.catalog.table_by_id(id).filter(|it| !it.is_view() && self.rights.sees(id));
        let table = Arc::clone(table?);
        let mut zones = Vec::new();
        for object in ZoneObject::table_and_subzones(&table) {
            if zones.is_empty() || self.catalog.zones.is_configured(object.path().id()) {
                zones.push(self.zone_of(&object));
            }
        }
        zones.dedup();
        Some(InventoryObject {
            kind: ObjectKind::Table,
            database: self.catalog.database_of(&table)?.name.clone(),
            schema: self.catalog.schema_name(table.schema).to_owned(),
            table_id: id,
            name: table.name.clone(),
            spans: vec![layout::table_span(id)],
            zones,
            survival_goal: None,
            other_spans: Vec::new(),
        })
    }

    /// Lists a table, followed by its indexes and its partitions.
    pub fn table_with_parts(&mut self, id: u64) -> Option<Vec<InventoryObject>> {
        let whole = self.table(id)?;
        let table = Arc::clone(self.catalog.table_by_id(id)?);
        let mut all = vec![whole.clone()];
        let mut add = |kind, name: &str, spans, object| {
            let (name, zones) = (name.to_owned(), vec![self.zone_of(&object)]);
            all.push(InventoryObject { kind, name, spans, zones, ..whole.clone() });
        };
        let span = |index| vec![layout::index_span(id, index)];
        let primary = ZoneObject::Index(Arc::clone(&table));
        add(ObjectKind::Index, &table.primary.name, span(table.primary.id), primary);
        for index in table.elements.visible_indexes() {
            let object = ZoneObject::SecondaryIndex(Arc::clone(&table), index.subzone);
            add(ObjectKind::Index, &index.name, span(index.id), object);
        }
        let mut spans = partition_spans(&table);
        for partition in &table.primary.partitioning.partitions {
            let object = ZoneObject::Partition(Arc::clone(&table), partition.id);
            let spans = spans.remove(&partition.id).unwrap_or_default();
            add(ObjectKind::Partition, &partition.name, spans, object);
        }
        Some(all)
    }

    /// Returns the zone configurations that the listed objects name.
    #[must_use]
    pub fn into_zones(self) -> Vec<ZoneSummary> {
        self.zones.into_values().collect()
    }

    /// Formats a key, with the values of a row only if the user may read it.
    #[must_use]
    pub fn format_key(&self, key: &[u8]) -> String {
        pretty(self.rights.visible_key(key))
    }

    /// Returns the name of the zone configuration that governs an object.
    fn zone_of(&mut self, object: &ZoneObject) -> String {
        let (catalog, zone) = (&self.catalog, object.nearest_configured(&self.catalog));
        let path = zone.path();
        let summary = self.zones.entry(path.id()).or_insert_with(|| {
            let compiled = catalog.zones.compiled(&path);
            ZoneSummary {
                name: zone.qualified_name(catalog),
                replicas: compiled.replicas,
                is_constrained: compiled.excludes_stores(),
                assignments: catalog.zones.effective(&path).assignments(),
            }
        });
        summary.name.clone()
    }
}

/// Returns the sorted spans of each partition, including those of its subpartitions.
fn partition_spans(table: &Arc<TableDesc>) -> BTreeMap<u32, Vec<Span>> {
    let mut found = BTreeMap::<u32, Vec<Span>>::new();
    for (span, object) in table.partition_zones() {
        let parent = |id: &u32| table.primary.partitioning.get(*id)?.parent;
        for id in std::iter::successors(object.partition().map(|it| it.id), parent) {
            found.entry(id).or_default().push(span.clone());
        }
    }
    found.values_mut().for_each(|spans| spans.sort());
    found
}
