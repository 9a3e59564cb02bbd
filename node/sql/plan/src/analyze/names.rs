//! Resolution of table names against the catalog and the search path.

use std::sync::Arc;

use crdb_sql_catalog::{
    CatalogData, Object, Resolved, ResolvedTable, SchemaRef, SearchPath, SequenceDesc, TableDesc,
    TableName, VirtualDesc, denied, undefined_schema, undefined_table,
};
use crdb_sqlfront::{NAME_BYTES_MAX, ast};
use crdb_value::{Result, Retry, SqlError, SqlState};

use super::context::AnalysisContext;
use super::missing_catalogs::is_missing_catalog;
use super::scope::{Place, Relation};

/// The relation that a name in FROM resolves to.
pub(super) enum NamedRelation<'a> {
    Table(ResolvedTable<'a>, Place),
    Sequence(Resolved<&'a Arc<SequenceDesc>>),
    Virtual(VirtualDesc),
    Cte(Relation),
}

impl NamedRelation<'_> {
    /// Returns the id of a table, view or sequence.
    pub(super) fn id(&self) -> Option<u64> {
        match self {
            Self::Table(table, _) => Some(table.id()),
            Self::Sequence(sequence) => Some(sequence.id()),
            Self::Virtual(_) | Self::Cte(_) => None,
        }
    }
}

/// Returns the database of a name, and its schema if it has one.
fn qualifier<'a>(
    path: &'a SearchPath,
    catalog: &CatalogData,
    name: &'a ast::ObjectName,
) -> Result<(&'a str, Option<&'a str>)> {
    let mut parts: Vec<&str> = name.parts.iter().map(ast::Ident::as_str).collect();
    parts.pop();
    let found = path.qualifier(catalog, &parts);
    found.ok_or_else(|| SqlError::syntax("improper qualified name (too many dotted names)"))
}

/// Formats a name for messages, without quotes.
pub fn display_name(name: &ast::ObjectName) -> String {
    name.parts.iter().map(|p| p.value.as_str()).collect::<Vec<_>>().join(".")
}

pub fn undefined_database(name: &str) -> SqlError {
    SqlError::new(SqlState::INVALID_CATALOG_NAME, format!("database \"{name}\" does not exist"))
}

/// Returns the id of a schema whose objects the session can name in a schema change.
fn changeable(path: &SearchPath, catalog: &CatalogData, schema: SchemaRef) -> Result<u64> {
    match schema {
        SchemaRef::BuiltIn(name) => Err(denied(format!("schema \"{name}\" cannot be changed"))),
        SchemaRef::Stored(id) if path.is_foreign(catalog, id) => Err(foreign_temporary_error()),
        SchemaRef::Stored(id) => Ok(id),
    }
}

fn foreign_temporary_error() -> SqlError {
    let message = "cannot access temporary tables of other sessions";
    SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message)
}

/// Resolves the database and schema of a table or sequence, which need not exist.
///
/// The schema is chosen in the catalog that the statement began with, so that a schema change stays
/// with it when it is computed again for a later version.
pub fn table_name(
    info: AnalysisContext<'_>,
    snapshot: &CatalogData,
    name: &ast::ObjectName,
) -> Result<TableName> {
    table_name_in(&info.env.path, info.env.catalog.as_deref().unwrap_or(snapshot), name)
}

/// Like [`table_name`], at any catalog version.
pub(super) fn table_name_in(
    path: &SearchPath,
    catalog: &CatalogData,
    name: &ast::ObjectName,
) -> Result<TableName> {
    object_name(path, catalog, name, |schema, name| catalog.has_live_relation(schema, name))
}

/// Like [`table_name`], for the name of an index.
pub fn index_name(
    info: AnalysisContext<'_>,
    snapshot: &CatalogData,
    name: &ast::ObjectName,
) -> Result<TableName> {
    let catalog = info.env.catalog.as_deref().unwrap_or(snapshot);
    object_name(&info.env.path, catalog, name, |schema, name| {
        catalog.tables_with_index(schema, name).next().is_some()
    })
}

/// Resolves the database and schema of any object. A name without a schema gets the first one in
/// the path that `has` the name.
pub fn object_name(
    path: &SearchPath,
    catalog: &CatalogData,
    name: &ast::ObjectName,
    has: impl Fn(u64, &str) -> bool,
) -> Result<TableName> {
    let (database, schema) = qualifier(path, catalog, name)?;
    let found = catalog.database(database).ok_or_else(|| undefined_database(database))?;
    let object = name.last().as_str();
    let schema = match schema {
        Some(schema) => {
            let found = path.schema(catalog, database, schema);
            changeable(path, catalog, found.ok_or_else(|| undefined_schema(schema))?)?
        }
        None => path.stored().find(|id| has(*id, object)).unwrap_or(TableName::NO_SCHEMA),
    };
    Ok(TableName { database: found.id, schema, name: object.to_owned(), shown: display_name(name) })
}

/// Resolves the name of an object to create, which the privileges on its schema guard. Without a
/// schema, it gets the first one in the path.
pub fn new_name(
    info: AnalysisContext<'_>,
    snapshot: &CatalogData,
    name: &ast::ObjectName,
) -> Result<Resolved<TableName>> {
    let (path, catalog) = (&*info.env.path, info.env.catalog.as_deref().unwrap_or(snapshot));
    let at_name = |error: SqlError| error.with_position(name.pos().0);
    // Only the statements that can create a temporary object have created its schema by now.
    if path.is_temporary_target(name) && path.temporary.is_none() {
        return Err(at_name(SqlError::unsupported("this kind of object in a temporary schema")));
    }
    let mut resolved = object_name(path, catalog, name, |_, _| false).map_err(at_name)?;
    if resolved.schema == TableName::NO_SCHEMA {
        let first = path.explicit().first().ok_or_else(|| {
            let message = "no schema has been selected to create in";
            at_name(SqlError::new(SqlState::INVALID_SCHEMA_NAME, message))
        })?;
        resolved.schema = changeable(path, catalog, *first)?;
    }
    Ok(Resolved::new(Object::Schema(resolved.schema), resolved))
}

pub(super) fn lookup_table<'a>(
    info: AnalysisContext<'_>,
    snapshot: &'a CatalogData,
    name: &ast::ObjectName,
) -> Result<NamedRelation<'a>> {
    lookup_except(info, snapshot, name, None)
}

/// Like [`lookup_table`], but the search through the path passes over the table `hidden`.
pub(super) fn lookup_except<'a>(
    info: AnalysisContext<'_>,
    snapshot: &'a CatalogData,
    name: &ast::ObjectName,
    hidden: Option<u64>,
) -> Result<NamedRelation<'a>> {
    let (path, object) = (&*info.env.path, name.last().as_str());
    let (database, written) = qualifier(path, snapshot, name)?;
    let has_database =
        database.is_empty() || database == path.database || snapshot.database(database).is_some();
    for schema in path.candidates(snapshot, (database, written)) {
        let schema_name = schema.name(snapshot);
        // The database `system` also has virtual tables in `public`.
        if let Some(table) = info.tables.find(info.env.dialect, database, Some(schema_name), object)
            && has_database
        {
            return Ok(NamedRelation::Virtual(table));
        }
        let Some(schema) = schema.stored() else { continue };
        if path.is_foreign(snapshot, schema) {
            return Err(foreign_temporary_error());
        }
        if let Some(sequence) = snapshot.sequence(schema, object) {
            return Ok(NamedRelation::Sequence(sequence));
        }
        // The session waits for an offline table before it runs the plan.
        if let Some(table) = snapshot.table(schema, object)
            && (written.is_some() || hidden != Some(table.id()))
        {
            let schema = path.schema_alias(snapshot, schema).to_owned();
            let place = Place { database: database.to_owned(), schema };
            return Ok(NamedRelation::Table(table, place));
        }
    }
    if info.env.dialect.rules().has_version_15_catalogs && is_missing_catalog(written, object) {
        return Err(
            SqlError::unsupported(format!("the catalog {object}")).with_position(name.pos().0)
        );
    }
    Err(undefined_table(&display_name(name)).with_position(name.pos().0))
}

/// Resolves the name of a user table.
pub fn user_table<'a>(
    info: AnalysisContext<'_>,
    snapshot: &'a CatalogData,
    name: &ast::ObjectName,
) -> Result<ResolvedTable<'a>> {
    let found = user_relation(info, snapshot, name)?;
    if found.is_view() { Err(not_a_table_error(name)) } else { Ok(found) }
}

/// Like [`user_table`], but accepts an offline table, since INSPECT reads at a fixed time.
pub fn inspected_table<'a>(
    info: AnalysisContext<'_>,
    snapshot: &'a CatalogData,
    name: &ast::ObjectName,
) -> Result<ResolvedTable<'a>> {
    match lookup_table(info, snapshot, name)? {
        NamedRelation::Table(table, _) if !table.is_view() => Ok(table),
        _ => Err(not_a_table_error(name)),
    }
}

fn not_a_table_error(name: &ast::ObjectName) -> SqlError {
    SqlError::new(SqlState::WRONG_OBJECT_TYPE, format!("\"{}\" is not a table", display_name(name)))
}

/// Resolves the name of a user table or a view.
pub fn user_relation<'a>(
    info: AnalysisContext<'_>,
    snapshot: &'a CatalogData,
    name: &ast::ObjectName,
) -> Result<ResolvedTable<'a>> {
    match lookup_table(info, snapshot, name)? {
        NamedRelation::Table(table, _) if table.is_offline() => {
            Err(SqlError::retry(Retry::Offline, "the table is offline").with_table(table.name()))
        }
        NamedRelation::Table(table, _) => Ok(table),
        _ => Err(not_a_table_error(name)),
    }
}

/// Returns the name `<table>_<parts>_<suffix>`, with a number appended if that name `is_taken`.
pub(super) fn generated_name<'a>(
    info: AnalysisContext<'_>,
    table: &'a str,
    parts: impl IntoIterator<Item = &'a str>,
    suffix: &'a str,
    is_taken: impl Fn(&str) -> bool,
) -> String {
    let truncates = info.env.dialect.rules().truncates_generated_names;
    let mut columns: Vec<String> = Vec::new();
    for part in parts {
        // PostgreSQL numbers the columns of an index that have the same name.
        let name = numbered(part).find(|it| !truncates || !columns.contains(it));
        columns.extend(name);
    }
    let columns = columns.join("_");
    let mut names = numbered(suffix).map(|suffix| {
        let (table, columns) = match truncates {
            true => truncated(table, &columns, suffix.len()),
            false => (table, columns.as_str()),
        };
        let separator = if columns.is_empty() { "" } else { "_" };
        format!("{table}{separator}{columns}_{suffix}")
    });
    names.find(|name| !is_taken(name)).unwrap_or_default()
}

/// Lists `name`, `name1`, `name2` and so on.
fn numbered(name: &str) -> impl Iterator<Item = String> {
    std::iter::once(name.to_owned()).chain((1_u32..).map(move |number| format!("{name}{number}")))
}

/// Cuts the two parts of a generated name so that it fits with its separators and its suffix. The
/// longer part is cut first, and the table gets an odd byte.
fn truncated<'a>(table: &'a str, columns: &'a str, suffix_bytes: usize) -> (&'a str, &'a str) {
    let separators = 1 + usize::from(!columns.is_empty());
    let room = NAME_BYTES_MAX.saturating_sub(suffix_bytes + separators);
    let column_bytes = columns.len().min(room.saturating_sub(table.len()).max(room / 2));
    let cut = |text: &'a str, bytes| text.get(..text.floor_char_boundary(bytes)).unwrap_or(text);
    (cut(table, room - column_bytes), cut(columns, column_bytes))
}

/// Resolves a column to its id. `role` completes the error, as in `column "a" <role>does not
/// exist`.
pub(super) fn column_id(table: &TableDesc, name: &ast::Ident, role: &str) -> Result<u32> {
    let column = table.column_index(&name.value).and_then(|at| table.columns.get(at));
    column.map(|column| column.id).ok_or_else(|| {
        SqlError::new(
            SqlState::UNDEFINED_COLUMN,
            format!("column \"{}\" {role}does not exist", name.value),
        )
        .with_position(name.pos.0)
    })
}

/// Returns an expression over the row of `table` without the qualifiers of its columns that name a
/// schema, if the dialect allows those. A stored expression does not know where its table is.
pub(super) fn without_schemas(
    info: AnalysisContext<'_>,
    catalog: &CatalogData,
    table: &TableDesc,
    e: &ast::Expr,
) -> ast::Expr {
    let mut e = e.clone();
    if !info.env.dialect.rules().has_postgres_overloads {
        return e;
    }
    let is_own_database = |name: &ast::Ident| {
        catalog.database(name.as_str()).is_some_and(|it| it.id == table.database)
    };
    e.visit(&mut |part: &mut ast::Expr| {
        if let ast::Expr::Column(column) = part
            && let [database @ .., schema, name] = column.qualifier()
            && database.iter().all(is_own_database)
            && schema.as_str() == info.env.path.schema_alias(catalog, table.schema)
            && name.value == table.name
            && table.column_index(column.column().as_str()).is_some()
        {
            column.parts = vec![column.column().clone()];
        }
    });
    e
}

/// Resolves a column that a key names.
pub(super) fn key_column(
    columns: &[crdb_sql_catalog::ColumnDesc],
    name: &ast::Ident,
    descending: bool,
) -> Result<crdb_sql_catalog::KeyColumn> {
    let column =
        columns.iter().position(|c| c.name == name.value && c.is_public()).ok_or_else(|| {
            SqlError::new(
                SqlState::UNDEFINED_COLUMN,
                format!("column \"{}\" named in key does not exist", name.value),
            )
            .with_position(name.pos.0)
        })?;
    Ok(crdb_sql_catalog::KeyColumn { column, descending })
}
