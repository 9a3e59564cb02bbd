//! The search path: the schemas in which a session looks for a name without a schema.
//!
//! Invariant: apart from the catalog, a [`SearchPath`] is all that name resolution depends on.
//! Sessions with equal paths can therefore share plans, and a session with a temporary schema
//! shares none.

use std::sync::Arc;

use crdb_settings::Dialect;
use crdb_sqlfront::ast::{Ident, ObjectName, PG_TEMP};
use crdb_value::names::quote_ident;
use crdb_value::system_names::{CRDB_INTERNAL, INFORMATION_SCHEMA, PG_CATALOG, PUBLIC, schema_oid};

use super::acl::USAGE;
use super::data::CatalogData;
use super::relation::split_names;
use super::rights::{Object, Rights};
use super::schemas::SchemaDesc;

/// The schemas of virtual tables, which every database has.
pub const BUILT_IN_SCHEMAS: [&str; 3] = [CRDB_INTERNAL, INFORMATION_SCHEMA, PG_CATALOG];

/// A schema that a name can refer to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum SchemaRef {
    Stored(u64),
    BuiltIn(&'static str),
}

impl SchemaRef {
    pub fn stored(self) -> Option<u64> {
        if let Self::Stored(id) = self { Some(id) } else { None }
    }

    pub fn name(self, catalog: &CatalogData) -> &str {
        match self {
            Self::Stored(id) => catalog.schema_name(id),
            Self::BuiltIn(name) => name,
        }
    }
}

/// The session state from which a search path is resolved.
#[derive(Clone, Copy)]
pub struct PathSource<'a> {
    pub database: &'a str,
    /// The value of the variable `search_path`.
    pub setting: &'a str,
    pub dialect: Dialect,
    pub user: &'a str,
    pub rights: &'a Rights,
    pub session: u128,
}

/// Lists the schemas that a value of `search_path` names for `user`, whether or not they exist.
pub fn named_schemas(setting: &str, user: &str, dialect: Dialect) -> Vec<String> {
    let names = split_names(setting, ',', dialect).into_iter();
    names.map(|name| if name == "$user" { user.to_owned() } else { name }).collect()
}

/// A search path, resolved for one user at one catalog version.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct SearchPath {
    /// The name of the current database.
    pub database: String,
    /// The schemas in the order of the search, without those that the user may not use.
    schemas: Vec<SchemaRef>,
    /// The number of leading schemas that the setting does not name.
    implicit: usize,
    /// The session's temporary schema in the current database.
    pub temporary: Option<u64>,
    /// Whether the setting begins with `pg_temp`, which makes new objects temporary.
    pub(crate) creates_temporary: bool,
}

impl CatalogData {
    /// Returns the name that stands for a relation under any search path.
    pub fn full_name(&self, schema: u64, name: &str) -> ObjectName {
        let database = self.schema_by_id(schema).and_then(|it| self.database_by_id(it.database));
        let parts = [database.map_or("", |it| &it.name), self.schema_name(schema), name];
        ObjectName { parts: parts.map(Ident::synthetic).into() }
    }
}

impl SearchPath {
    pub fn new(catalog: Option<&CatalogData>, source: PathSource<'_>) -> Self {
        let mut path = Self { database: source.database.to_owned(), ..Self::default() };
        let Some(catalog) = catalog else { return path };
        let own = SchemaDesc::temporary_name(source.session);
        let database = catalog.database(source.database);
        path.temporary = database.and_then(|it| catalog.schema(it.id, &own)).map(|it| it.id);
        // A session whose role is gone shall be told so, by the privilege check.
        let has_role = source.rights.role().is_ok();
        let is_usable =
            |id| !has_role || source.rights.held(Object::Schema(id)).privileges & USAGE != 0;
        for name in &named_schemas(source.setting, source.user, source.dialect) {
            path.creates_temporary |= name == PG_TEMP && path.schemas.is_empty();
            let found = path.schema(catalog, source.database, name).filter(|schema| {
                let is_allowed = |id| is_usable(id) && !path.is_foreign(catalog, id);
                schema.stored().is_none_or(is_allowed) && !path.schemas.contains(schema)
            });
            path.schemas.extend(found);
        }
        for schema in [Some(SchemaRef::BuiltIn(PG_CATALOG)), path.temporary.map(SchemaRef::Stored)]
        {
            if let Some(schema) = schema.filter(|it| !path.schemas.contains(it)) {
                path.schemas.insert(0, schema);
                path.implicit += 1;
            }
        }
        path
    }

    /// Lists the schemas in the order of the search.
    pub fn schemas(&self) -> &[SchemaRef] {
        &self.schemas
    }

    /// Lists the schemas that the setting names. New objects go into the first.
    pub fn explicit(&self) -> &[SchemaRef] {
        self.schemas.get(self.implicit..).unwrap_or_default()
    }

    /// Lists the ids of the stored schemas in the order of the search.
    pub fn stored(&self) -> impl Iterator<Item = u64> {
        self.schemas.iter().filter_map(|it| it.stored())
    }

    /// Lists the ids of the stored schemas that are searched before `pg_catalog`.
    pub fn before_catalog(&self) -> impl Iterator<Item = u64> {
        let early = self.schemas.iter().take_while(|it| **it != SchemaRef::BuiltIn(PG_CATALOG));
        early.filter_map(|it| it.stored())
    }

    /// Finds a schema of a database by name, whether or not it is in the path.
    pub fn schema(&self, catalog: &CatalogData, database: &str, name: &str) -> Option<SchemaRef> {
        if let Some(built_in) = BUILT_IN_SCHEMAS.into_iter().find(|it| *it == name) {
            return Some(SchemaRef::BuiltIn(built_in));
        }
        let id = match name {
            PG_TEMP => self.temporary.filter(|_| database == self.database),
            _ => catalog.schema(catalog.database(database)?.id, name).map(|it| it.id),
        };
        id.map(SchemaRef::Stored)
    }

    /// Finds a schema of the current database by its OID.
    pub fn schema_with_oid(&self, catalog: &CatalogData, oid: u32) -> Option<SchemaRef> {
        let built_in = BUILT_IN_SCHEMAS.into_iter().find(|it| schema_oid(it) == Some(oid));
        let stored = || catalog.schema_by_oid(catalog.database(&self.database)?.id, oid);
        built_in.map(SchemaRef::BuiltIn).or_else(|| stored().map(|it| SchemaRef::Stored(it.id)))
    }

    /// Returns the database and the schema that the qualifier of a name stands for. A single part
    /// that is no schema of the current database may be a database, and then means its `public`.
    pub fn qualifier<'a>(
        &'a self,
        catalog: &CatalogData,
        parts: &[&'a str],
    ) -> Option<(&'a str, Option<&'a str>)> {
        let is_database = |name: &str| {
            ![PUBLIC, PG_TEMP].contains(&name)
                && self.schema(catalog, &self.database, name).is_none()
                && catalog.database(name).is_some()
        };
        match *parts {
            [] => Some((&self.database, None)),
            [database] if is_database(database) => Some((database, Some(PUBLIC))),
            [schema] => Some((&self.database, Some(schema))),
            [database, schema] => Some((database, Some(schema))),
            _ => None,
        }
    }

    /// Lists the schemas to search for a name with this database and schema.
    pub fn candidates(
        &self,
        catalog: &CatalogData,
        (database, schema): (&str, Option<&str>),
    ) -> Vec<SchemaRef> {
        match schema {
            Some(name) => Vec::from_iter(self.schema(catalog, database, name)),
            None => self.schemas.clone(),
        }
    }

    /// Whether a new relation of this name would be temporary.
    pub fn is_temporary_target(&self, name: &ObjectName) -> bool {
        match name.parts.as_slice() {
            [_] => self.creates_temporary,
            [schema, _] => schema.value == PG_TEMP,
            [database, schema, _] => database.value == self.database && schema.value == PG_TEMP,
            _ => false,
        }
    }

    /// Whether a schema is temporary, and not the session's own in the current database.
    pub fn is_foreign(&self, catalog: &CatalogData, schema: u64) -> bool {
        self.temporary != Some(schema) && catalog.is_temporary(schema)
    }

    /// Lists the stored schemas of a database that the session sees, in name order.
    pub fn listed<'a>(
        &'a self,
        catalog: &'a CatalogData,
        database: &str,
    ) -> impl Iterator<Item = &'a Arc<SchemaDesc>> + use<'a> {
        let database = catalog.database(database).into_iter();
        database.flat_map(|it| catalog.schemas(it.id)).filter(|it| !self.is_foreign(catalog, it.id))
    }

    /// Formats the name of a table or sequence for SQL, with its schema unless the search finds it.
    pub fn relation_text(&self, catalog: &CatalogData, schema: u64, name: &str) -> String {
        match self.stored().find(|id| catalog.has_live_relation(*id, name)) == Some(schema) {
            true => quote_ident(name),
            false => self.qualified_text(catalog, schema, name),
        }
    }

    /// Formats a name for SQL with its schema, and with its database unless that is current.
    pub fn qualified_text(&self, catalog: &CatalogData, schema: u64, name: &str) -> String {
        let database =
            catalog.schema_by_id(schema).and_then(|it| catalog.database_by_id(it.database));
        let database = database.map(|it| it.name.as_str()).filter(|it| *it != self.database);
        let parts = database.into_iter().chain([self.schema_alias(catalog, schema), name]);
        parts.map(quote_ident).collect::<Vec<_>>().join(".")
    }

    /// Returns the name of a schema, or `pg_temp` for the session's temporary one.
    pub fn schema_alias<'a>(&self, catalog: &'a CatalogData, schema: u64) -> &'a str {
        if self.temporary == Some(schema) { PG_TEMP } else { catalog.schema_name(schema) }
    }
}
