//! Resolution of table names against the catalog and the search path.

use std::sync::Arc;

use crdb_sqlfront::ast;
use crdb_value::system_names::{CRDB_INTERNAL, INFORMATION_SCHEMA, PG_CATALOG, PUBLIC};
use crdb_value::{Result, Retry, SqlError, SqlState};

use super::scope::Relation;
use crate::catalog::{
    CatalogData, DescState, SequenceDesc, TableDesc, TableName, VirtualDesc, undefined_table,
};
use crate::context::SessionInfo;

/// The relation that a name in FROM resolves to.
pub(super) enum NamedRelation {
    Table(Arc<TableDesc>, String),
    Sequence(Arc<SequenceDesc>),
    Virtual(VirtualDesc),
    Cte(Relation),
}

/// Splits a name into database, schema and object.
fn qualify<'n>(
    current: &str,
    snapshot: &CatalogData,
    name: &'n ast::ObjectName,
) -> Result<(String, Option<&'n str>, &'n str)> {
    let current = current.to_owned();
    match name.parts.as_slice() {
        [object] => Ok((current, None, &object.value)),
        [first, object] => {
            let known = [PUBLIC, PG_CATALOG, INFORMATION_SCHEMA, CRDB_INTERNAL, "pg_temp"];
            if known.contains(&first.value.as_str()) || snapshot.database(&first.value).is_none() {
                Ok((current, Some(&first.value), &object.value))
            } else {
                Ok((first.value.clone(), Some(PUBLIC), &object.value))
            }
        }
        [database, schema, object] => {
            Ok((database.value.clone(), Some(&schema.value), &object.value))
        }
        _ => Err(SqlError::syntax("improper qualified name (too many dotted names)")),
    }
}

/// Formats a name for messages, without quotes.
pub(crate) fn display_name(name: &ast::ObjectName) -> String {
    name.parts.iter().map(|p| p.value.as_str()).collect::<Vec<_>>().join(".")
}

/// Resolves the database and schema of a table name. The table need not exist.
pub(crate) fn table_name(
    info: &SessionInfo,
    snapshot: &CatalogData,
    name: &ast::ObjectName,
) -> Result<TableName> {
    table_name_in(&info.env.database, snapshot, name)
}

/// Like [`table_name`], with `current` as the current database.
pub(super) fn table_name_in(
    current: &str,
    snapshot: &CatalogData,
    name: &ast::ObjectName,
) -> Result<TableName> {
    let (database, schema, object) = qualify(current, snapshot, name)?;
    let Some(found) = snapshot.database(&database) else {
        return Err(SqlError::new(
            SqlState::INVALID_CATALOG_NAME,
            format!("database \"{database}\" does not exist"),
        ));
    };
    match schema {
        None | Some(PUBLIC) => {}
        Some(PG_CATALOG | INFORMATION_SCHEMA | CRDB_INTERNAL) => {
            return Err(SqlError::new(
                SqlState::INSUFFICIENT_PRIVILEGE,
                format!("schema \"{}\" cannot be changed", schema.unwrap_or_default()),
            ));
        }
        Some(other) => {
            return Err(SqlError::new(
                SqlState::INVALID_SCHEMA_NAME,
                format!("unknown schema \"{other}\""),
            ));
        }
    }
    Ok(TableName { database: found.id, name: object.to_owned(), shown: display_name(name) })
}

pub(super) fn lookup_table(
    info: &SessionInfo,
    snapshot: &CatalogData,
    name: &ast::ObjectName,
) -> Result<NamedRelation> {
    let (database, schema, object) = qualify(&info.env.database, snapshot, name)?;
    let missing = || undefined_table(&display_name(name)).with_position(name.pos().0);
    // Unqualified names resolve to system tables first, as in PostgreSQL.
    if let Some(table) = (info.tables.find)(&database, schema, object) {
        let exists = database.is_empty()
            || database == info.env.database
            || snapshot.database(&database).is_some();
        return if exists { Ok(NamedRelation::Virtual(table)) } else { Err(missing()) };
    }
    if schema.is_some_and(|s| s != PUBLIC) {
        return Err(missing());
    }

    let found = snapshot.database(&database).ok_or_else(missing)?;
    if schema.is_none() && !info.env.search_path().any(|s| s == PUBLIC) {
        return Err(missing());
    }
    let Some(table) = snapshot.table(found.id, object) else {
        return snapshot
            .sequence(found.id, object)
            .cloned()
            .map(NamedRelation::Sequence)
            .ok_or_else(missing);
    };
    match table.state {
        // The session waits for an offline table before it runs the plan.
        DescState::Public | DescState::Offline | DescState::Creating => {
            Ok(NamedRelation::Table(Arc::clone(table), database))
        }
        DescState::Dropping => Err(missing()),
    }
}

/// Resolves the name of a user table.
pub(crate) fn user_table(
    info: &SessionInfo,
    snapshot: &CatalogData,
    name: &ast::ObjectName,
) -> Result<Arc<TableDesc>> {
    match lookup_table(info, snapshot, name)? {
        NamedRelation::Table(table, _) if table.state == DescState::Offline => {
            Err(SqlError::retry(Retry::Offline, "the table is offline"))
        }
        NamedRelation::Table(table, _) => Ok(table),
        _ => Err(SqlError::new(
            SqlState::WRONG_OBJECT_TYPE,
            format!("\"{}\" is not a table", display_name(name)),
        )),
    }
}

/// Returns the name `<table>_<parts>_<suffix>`, with a number appended if that name `is_taken`.
pub(super) fn generated_name<'a>(
    table: &'a str,
    parts: impl IntoIterator<Item = &'a str>,
    suffix: &'a str,
    is_taken: impl Fn(&str) -> bool,
) -> String {
    let base = [table].into_iter().chain(parts).chain([suffix]).collect::<Vec<_>>().join("_");
    let numbered = (1..).map(|number| format!("{base}{number}"));
    [base.clone()].into_iter().chain(numbered).find(|name| !is_taken(name)).unwrap_or_default()
}

/// Resolves a column to its id. `role` completes the error, as in `column "a" <role>does not
/// exist`.
pub(super) fn column_id(table: &TableDesc, name: &ast::Ident, role: &str) -> Result<u32> {
    let column = table.columns.iter().find(|column| column.name == name.value);
    column.map(|column| column.id).ok_or_else(|| {
        SqlError::new(
            SqlState::UNDEFINED_COLUMN,
            format!("column \"{}\" {role}does not exist", name.value),
        )
        .with_position(name.pos.0)
    })
}
