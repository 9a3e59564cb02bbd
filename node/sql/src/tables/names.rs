//! Name resolution for values of `regclass` and `regproc`.

use std::sync::Arc;

use crdb_settings::Dialect;
use crdb_sql_catalog::{
    CatalogData, SchemaRef, SearchPath, relation_name_readings, split_relation_name,
};
use crdb_sql_expr::Env;
use crdb_sql_expr::func::procs;
use crdb_sqlfront::TYPE_KEYWORDS;
use crdb_value::names::quote_ident;
use crdb_value::system_names::schema_oid;
use crdb_value::{RelationNames, SqlType};

use super::registry;

/// Resolves the names of relations for one catalog version and search path.
#[derive(Debug)]
pub(crate) struct CatalogNames {
    catalog: Arc<CatalogData>,
    path: Arc<SearchPath>,
    dialect: Dialect,
}

impl CatalogNames {
    /// Returns the resolver for a session, or `None` before it has a catalog.
    pub(crate) fn of(env: &Env) -> Option<Arc<dyn RelationNames>> {
        let (catalog, path) = (env.catalog.clone()?, Arc::clone(&env.path));
        Some(Arc::new(Self { catalog, path, dialect: env.dialect }))
    }

    /// Finds an index by name. If several tables have one, the oldest table wins.
    fn index_oid(&self, schema: u64, name: &str) -> Option<u32> {
        let found = self.catalog.tables_with_index(schema, name).filter_map(|table| {
            let index = table.shown_indexes(Dialect::CockroachDb).find(|it| it.name == name)?;
            Some((table.id, index.oid))
        });
        found.min().map(|(_, oid)| oid)
    }

    /// Finds a table, sequence, virtual table or index in one schema.
    fn find(&self, schema: SchemaRef, name: &str) -> Option<u32> {
        match schema {
            SchemaRef::BuiltIn(schema) => {
                registry::find(self.dialect, Some(schema), name).map(|it| it.oid)
            }
            SchemaRef::Stored(id) if self.path.is_foreign(&self.catalog, id) => None,
            SchemaRef::Stored(id) => {
                let oid = self.catalog.relation_id(id, name).and_then(|id| u32::try_from(id).ok());
                let composite = || {
                    let ty = self.catalog.type_by_id(self.catalog.resolve_type(id, name)?.id())?;
                    Some(ty.composite.as_ref()?.relation_oid)
                };
                oid.or_else(|| self.index_oid(id, name)).or_else(composite)
            }
        }
    }

    /// Formats the name of a relation, with its schema unless the search path leads there.
    fn text(&self, schema: SchemaRef, name: &str) -> String {
        let mut path = self.path.schemas().iter();
        let first = path.find(|it| **it == schema || self.find(**it, name).is_some());
        match schema {
            _ if first == Some(&schema) => quote_ident(name),
            SchemaRef::Stored(id) => self.path.qualified_text(&self.catalog, id, name),
            SchemaRef::BuiltIn(schema) => format!("{schema}.{}", quote_ident(name)),
        }
    }
}

impl RelationNames for CatalogNames {
    fn relation_oid(&self, name: &str) -> Option<u32> {
        relation_name_readings(name, self.dialect).iter().find_map(|parts| {
            let parts: Vec<&str> = parts.iter().map(String::as_str).collect();
            let (relation, qualifier) = parts.split_last()?;
            let qualifier = self.path.qualifier(&self.catalog, qualifier)?;
            let schemas = self.path.candidates(&self.catalog, qualifier);
            schemas.into_iter().find_map(|schema| self.find(schema, relation))
        })
    }

    fn relation_name(&self, oid: u32) -> Option<String> {
        let stored = |schema, name: &str| self.text(SchemaRef::Stored(schema), name);
        let table = self.catalog.table_by_id(oid.into()).map(|it| stored(it.schema, &it.name));
        let sequence =
            || self.catalog.sequence_by_id(oid.into()).map(|it| stored(it.schema(), &it.name));
        let index =
            || self.catalog.shown_index(oid).map(|(table, it)| stored(table.schema, &it.name));
        let composite =
            || self.catalog.composite_by_relation(oid).map(|it| stored(it.schema, &it.name));
        table.or_else(sequence).or_else(index).or_else(composite).or_else(|| {
            let table = registry::all().find(|table| table.oid == oid)?;
            Some(self.text(SchemaRef::BuiltIn(table.schema), table.name))
        })
    }

    fn schema_oid(&self, name: &str) -> Option<u32> {
        let [name] = <[String; 1]>::try_from(split_relation_name(name, self.dialect)).ok()?;
        match self.path.schema(&self.catalog, &self.path.database, &name)? {
            SchemaRef::Stored(id) => Some(self.catalog.schema_oid(id)),
            SchemaRef::BuiltIn(name) => schema_oid(name),
        }
    }

    fn schema_name(&self, oid: u32) -> Option<String> {
        Some(quote_ident(self.path.schema_with_oid(&self.catalog, oid)?.name(&self.catalog)))
    }

    fn type_oid(&self, name: &str) -> Option<u32> {
        let element = name.trim_end().strip_suffix("[]");
        let parts = split_relation_name(element.unwrap_or(name), self.dialect);
        let ty = self
            .path
            .user_type(&self.catalog, &Vec::from_iter(parts.iter().map(String::as_str)))?;
        Some(if element.is_some() { ty.array_of()? } else { ty }.oid())
    }

    fn hiding_type_oid(&self, name: &str) -> Option<u32> {
        let element = name.trim().trim_end_matches("[]");
        let [only] = <[String; 1]>::try_from(split_relation_name(element, self.dialect)).ok()?;
        let is_searched = self.dialect.rules().has_postgres_overloads
            && !TYPE_KEYWORDS.iter().any(|it| it.eq_ignore_ascii_case(element));
        self.path.type_before_catalog(&self.catalog, &only).filter(|_| is_searched)?;
        self.type_oid(name)
    }

    fn type_name(&self, oid: u32) -> Option<String> {
        self.path.type_text(&self.catalog, oid)
    }

    fn function_oid(&self, name: &str) -> Option<u32> {
        procs::oid_of(name, self.dialect)
    }

    fn integer_type(&self) -> SqlType {
        if self.dialect.rules().has_four_byte_int { SqlType::Int4 } else { SqlType::Int8 }
    }

    fn json_type(&self) -> SqlType {
        if self.dialect.rules().has_json_type { SqlType::Json } else { SqlType::Jsonb }
    }

    fn overload_oid(&self, name: &str, types: &[u32]) -> Option<u32> {
        // `integer` has 4 or 8 bytes by dialect, and most functions take only 8.
        let widened =
            |oid: &u32| if *oid == SqlType::Int4.oid() { SqlType::Int8.oid() } else { *oid };
        let mut all = procs::overloads(name, self.dialect);
        let exact = procs::overloads(name, self.dialect).find(|it| it.args == types);
        let wider = || all.find(|it| it.args.iter().map(widened).eq(types.iter().map(widened)));
        exact.or_else(wider).map(|it| it.oid)
    }

    fn argument_types(&self, oid: u32) -> Option<Vec<u32>> {
        procs::all(self.dialect).find(|it| it.oid == oid).map(|it| it.args)
    }

    fn function_name(&self, oid: u32) -> Option<String> {
        procs::name_of(oid, self.dialect)
    }
}
