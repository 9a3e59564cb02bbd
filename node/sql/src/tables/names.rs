//! Name resolution for values of `regclass` and `regproc`.

use std::sync::Arc;

use crdb_settings::Dialect;
use crdb_value::RelationNames;
use crdb_value::names::quote_ident;
use crdb_value::system_names::PUBLIC;

use super::registry;
use crate::catalog::{CatalogData, split_relation_name};
use crate::expr::Env;
use crate::func::procs;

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
    fn index_oid(&self, name: &str) -> Option<u32> {
        let database = self.catalog.database(&self.database)?;
        let found = self.catalog.tables_with_index(database.id, name).filter_map(|table| {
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
        let (schema, relation) = match parts.as_slice() {
            [relation] => (None, relation),
            [schema, relation] | [_, schema, relation] => (Some(schema.as_str()), relation),
            _ => return None,
        };
        if schema.is_none_or(|s| s == PUBLIC) {
            let database = catalog.database(&self.database)?;
            if let Some(table) = catalog.table(database.id, relation) {
                return Some(table.oid());
            }
            if let Some(sequence) = catalog.sequence(database.id, relation) {
                return Some(sequence.oid());
            }
        }
        let index = || self.index_oid(relation).filter(|_| schema.is_none_or(|s| s == PUBLIC));
        registry::find(schema, relation).map(|table| table.oid).or_else(index)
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
