//! Name resolution for values of `regclass` and `regproc`.

use std::sync::Arc;

use crdb_settings::Dialect;
use crdb_value::RelationNames;
use crdb_value::names::quote_ident;
use crdb_value::system_names::{CRDB_INTERNAL, INFORMATION_SCHEMA, PG_CATALOG, PUBLIC};

use super::registry;
use crate::catalog::{CatalogData, split_relation_name};
use crate::expr::Env;
use crate::func::procs;

const SCHEMAS: [&str; 4] = [PUBLIC, PG_CATALOG, INFORMATION_SCHEMA, CRDB_INTERNAL];

/// Resolves the names of relations for one catalog version and current database.
#[derive(Debug)]
pub(crate) struct CatalogNames {
    catalog: Arc<CatalogData>,
    database: String,
}

impl CatalogNames {
    /// Returns the resolver for a session, or `None` before it has a catalog.
    pub(crate) fn of(env: &Env) -> Option<Arc<dyn RelationNames>> {
        Some(Arc::new(Self { catalog: env.catalog.clone()?, database: env.database.clone() }))
    }

    /// Finds an index by name. If several tables have one, the oldest table wins.
    fn index_oid(&self, database: u64, name: &str) -> Option<u32> {
        let found = self.catalog.tables_with_index(database, name).filter_map(|table| {
            let index = table.shown_indexes(Dialect::CockroachDb).find(|it| it.name == name)?;
            Some((table.id, index.oid))
        });
        found.min().map(|(_, oid)| oid)
    }
}

impl RelationNames for CatalogNames {
    fn relation_oid(&self, name: &str) -> Option<u32> {
        let catalog = &self.catalog;
        let parts = split_relation_name(name);
        let current = self.database.as_str();
        let (database, schema, relation) = match parts.as_slice() {
            [relation] => (current, None, relation),
            // As in table names, a qualifier that is not a schema is a database.
            [first, relation] if !SCHEMAS.contains(&first.as_str()) => {
                (first.as_str(), Some(PUBLIC), relation)
            }
            [schema, relation] => (current, Some(schema.as_str()), relation),
            [database, schema, relation] => (database.as_str(), Some(schema.as_str()), relation),
            _ => return None,
        };
        let database = catalog.database(database).filter(|_| schema.is_none_or(|s| s == PUBLIC));
        let stored = database.and_then(|database| {
            let table = catalog.table(database.id, relation).map(|it| it.oid());
            table.or_else(|| catalog.sequence(database.id, relation).map(|it| it.oid()))
        });
        stored
            .or_else(|| registry::find(schema, relation).map(|table| table.oid))
            .or_else(|| self.index_oid(database?.id, relation))
    }

    fn relation_name(&self, oid: u32) -> Option<String> {
        let stored = self.catalog.table_by_id(oid.into()).map(|table| quote_ident(&table.name));
        let sequence = || self.catalog.sequence_by_id(oid.into()).map(|it| quote_ident(&it.name));
        let index = || self.catalog.shown_index(oid).map(|(_, it)| quote_ident(&it.name));
        stored.or_else(sequence).or_else(index).or_else(|| {
            registry::all().find(|table| table.oid == oid).map(|table| table.name.to_owned())
        })
    }

    fn function_oid(&self, name: &str) -> Option<u32> {
        procs::oid_of(name)
    }

    fn function_name(&self, oid: u32) -> Option<String> {
        procs::name_of(oid)
    }
}
