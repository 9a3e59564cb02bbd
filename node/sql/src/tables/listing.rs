//! The selection of the objects that a catalog table lists for one query.
//!
//! Invariant: a selection includes every object that has a row with one of the wanted key values,
//! in the order of the full listing. It may include others.

use std::collections::BTreeSet;
use std::sync::Arc;

use crdb_settings::Dialect;
use crdb_sql_catalog::{CatalogData, DescState, TableDesc, table_of_default};
use crdb_sql_runtime::context::{KeyValues, SessionInfo};
use crdb_value::Datum;
use crdb_value::system_names::INFORMATION_SCHEMA;

use super::virtual_table::{Key, Listing, VirtualTable, is_listed_schema};

/// The most names that are searched among indexes. Each search visits all tables.
const SEARCHED_NAMES: usize = 64;

/// The wanted values of a key column.
struct Wanted<'a> {
    key: Key,
    oids: BTreeSet<u32>,
    names: BTreeSet<&'a str>,
}

impl<'a> Wanted<'a> {
    /// Returns `None` if the values do not help to select objects.
    fn new(catalog: &CatalogData, key: Key, values: &'a [Datum]) -> Option<Self> {
        let (mut oids, mut names) = (BTreeSet::new(), BTreeSet::new());
        for value in values {
            match value {
                Datum::Null => {}
                Datum::Oid(oid) => oids.extend([*oid]),
                Datum::Int(number) => oids.extend([u32::try_from(*number).ok()?]),
                Datum::Text(name) => names.extend([&**name]),
                _ => return None,
            }
        }
        let is_useless = match key {
            Key::RelationName => names.len() > SEARCHED_NAMES,
            // Every constraint that is not a foreign key has this value.
            Key::ReferencedOid => oids.contains(&0),
            // Only the dependents of a table can be found from its OID.
            Key::RequiredOid => oids.iter().any(|oid| catalog.table_by_id((*oid).into()).is_none()),
            Key::DependentOid => catalog.record.next_id > table_of_default(u32::MAX),
            _ => false,
        };
        (!is_useless).then_some(Self { key, oids, names })
    }

    fn includes(&self, table: &VirtualTable) -> bool {
        self.oids.contains(&table.oid) || self.names.contains(table.name)
    }

    /// Returns the ids of the tables and sequences that may have a wanted row.
    fn ids(&self, catalog: &CatalogData, database: u64) -> BTreeSet<u64> {
        let mut ids = BTreeSet::new();
        for oid in &self.oids {
            let id = u64::from(*oid);
            ids.insert(id);
            match self.key {
                Key::ReferencedOid => ids.extend(catalog.foreign_keys_to(id).map(|(it, _)| it.id)),
                Key::DependentOid => {
                    ids.extend(catalog.owning_table(*oid).map(|it| it.id));
                    ids.insert(table_of_default(*oid));
                }
                Key::RequiredOid => {
                    ids.extend(catalog.foreign_keys_to(id).map(|(it, _)| it.id));
                    ids.extend(catalog.views_using(id).map(|it| it.id));
                    let table = catalog.table_by_id(id).into_iter();
                    ids.extend(table.flat_map(|it| catalog.owned_sequences(it)).map(|it| it.id));
                }
                _ => ids.extend(catalog.owning_table(*oid).map(|it| it.id)),
            }
        }
        for name in &self.names {
            ids.extend(catalog.relations_named(database, name));
            if self.key == Key::RelationName {
                ids.extend(catalog.all_tables_with_index(name).map(|it| it.id));
            }
        }
        if self.key == Key::ConstraintName {
            for table in catalog.tables(database).filter(|it| self.names_constraint_of(it)) {
                // A foreign key is also listed with the table that it references.
                ids.extend(table.elements.foreign_keys.iter().map(|key| key.parent));
                ids.insert(table.id);
            }
        }
        ids
    }

    fn names_constraint_of(&self, table: &TableDesc) -> bool {
        let mut names = table.elements.names().chain([table.primary.name.as_str()]);
        names.any(|name| self.names.contains(name))
    }
}

impl<'a> Listing<'a> {
    /// Selects the objects of the current database for which `table` may have rows with `values`.
    /// As in PostgreSQL, `information_schema` has only those on which the user has a privilege.
    pub(super) fn new(
        info: &'a SessionInfo,
        catalog: &'a CatalogData,
        (table, values): (&VirtualTable, &[KeyValues]),
        virtuals: impl Iterator<Item = &'static VirtualTable>,
    ) -> Self {
        let mut listing = Self::by_keys(info, catalog, (table, values), virtuals);
        listing.tables.retain(|it| !info.env.path.is_foreign(catalog, it.schema));
        listing.sequences.retain(|it| !info.env.path.is_foreign(catalog, it.schema()));
        if table.schema == INFORMATION_SCHEMA {
            listing.tables.retain(|it| info.env.rights.sees(it.id));
            // The standard has no materialized views.
            listing.tables.retain(|it| !it.is_materialized());
            listing.sequences.retain(|it| info.env.rights.sees(it.id));
        }
        listing.views = listing.tables.extract_if(.., |it| it.is_view()).collect();
        listing
    }

    fn by_keys(
        info: &'a SessionInfo,
        catalog: &'a CatalogData,
        (table, values): (&VirtualTable, &[KeyValues]),
        virtuals: impl Iterator<Item = &'static VirtualTable>,
    ) -> Self {
        let wanted =
            values.iter().filter_map(|it| Wanted::new(catalog, table.key(it.column)?, &it.values));
        let wanted: Vec<Wanted<'_>> = wanted.collect();
        let virtuals = virtuals.filter(|it| is_listed_schema(info, it.schema));
        let virtuals = virtuals.filter(|it| wanted.iter().all(|key| key.includes(it))).collect();
        let mut listing = Self {
            info,
            catalog,
            tables: Vec::new(),
            views: Vec::new(),
            sequences: Vec::new(),
            virtuals,
        };
        let Some(database) = catalog.database(&info.env.database).map(|it| it.id) else {
            return listing;
        };
        let selections = wanted.iter().map(|key| key.ids(catalog, database));
        let Some(ids) = selections.reduce(|a, b| &a & &b) else {
            listing
                .tables
                .extend(catalog.tables(database).chain(catalog.views(database)).map(Arc::as_ref));
            listing.sequences.extend(catalog.sequences(database).map(Arc::as_ref));
            return listing;
        };
        let tables = ids.iter().filter_map(|id| catalog.table_by_id(*id)).map(Arc::as_ref);
        listing.tables.extend(tables);
        listing.tables.retain(|it| it.database == database && it.state != DescState::Dropping);
        listing.tables.sort_by_key(|it| (&it.name, it.schema));
        let sequences = ids.iter().filter_map(|id| catalog.sequence_by_id(*id)).map(Arc::as_ref);
        listing.sequences.extend(sequences.filter(|it| it.database == database));
        listing.sequences.sort_by_key(|it| (&it.name, it.schema()));
        listing
    }

    pub(super) fn tables_and_views(&self) -> impl Iterator<Item = &'a TableDesc> {
        self.tables.iter().chain(&self.views).copied()
    }

    pub(super) fn dialect(&self) -> Dialect {
        self.info.env.dialect
    }

    /// Returns the name of a schema as a value.
    pub(super) fn schema(&self, id: u64) -> Datum {
        Datum::text(self.catalog.schema_name(id))
    }

    /// Returns the name of the database as a value.
    pub(super) fn database(&self) -> Datum {
        Datum::text(self.info.env.database.as_str())
    }
}
