//! Virtual tables and SHOW, whose rows are computed rather than stored.
//!
//! `pg_catalog` and `information_schema` come from the statement's catalog. `crdb_internal`, SHOW
//! and the tables of the `system` database also query ranges and nodes. Nothing here writes.

mod absent;
mod activity;
mod conformance;
mod crdb_internal;
mod information_schema;
mod locks;
mod names;
mod nodes;
mod partitions;
mod pg_catalog;
pub(crate) mod range_columns;
pub(crate) mod ranges;
mod server;
pub(crate) mod settings;
pub(crate) mod show;
mod system;
mod types;
pub(crate) mod zones;

use std::sync::Arc;

use crdb_value::system_names::{PG_CATALOG, PUBLIC, SYSTEM};
use crdb_value::{Datum, Result, Row, SqlType};
use futures::FutureExt as _;
use futures::future::BoxFuture;
pub(crate) use names::CatalogNames;

use crate::catalog::{CatalogData, TableDesc, VirtualDesc, undefined_table};
use crate::context::{FetchedRows, SessionInfo, SystemTables};

/// A table whose rows are computed.
pub(crate) struct VirtualTable {
    pub(crate) schema: &'static str,
    pub(crate) name: &'static str,
    pub(crate) oid: u32,
    pub(crate) columns: &'static [(&'static str, SqlType)],
    pub(crate) rows: Rows,
}

/// The source of a virtual table's rows.
#[derive(Clone, Copy)]
pub(crate) enum Rows {
    /// Computed from the catalog and the session.
    Computed(fn(&SessionInfo) -> Result<Vec<Row>>),
    /// Fetched from ranges or other nodes.
    Fetched(for<'a> fn(&'a SessionInfo) -> BoxFuture<'a, Result<Vec<Row>>>),
}

/// Lists the virtual tables that every database has.
pub(crate) fn all() -> impl Iterator<Item = &'static VirtualTable> {
    pg_catalog::TABLES
        .iter()
        .chain(types::TABLES)
        .chain(server::TABLES)
        .chain(absent::OF_PG_CATALOG)
        .chain(information_schema::TABLES)
        .chain(absent::OF_INFORMATION_SCHEMA)
        .chain(crdb_internal::TABLES)
        .chain(conformance::OF_CRDB_INTERNAL)
}

/// The callbacks that sessions pass down to the analyzer and the executor.
pub(crate) static SYSTEM_TABLES: SystemTables = SystemTables {
    find: describe,
    rows,
    show_columns: show::show_columns,
    show_rows: |info, show, params| show::show_rows(info, show, params).boxed(),
};

/// The tables of the database `system`.
fn of_system() -> impl Iterator<Item = &'static VirtualTable> {
    system::TABLES.iter().chain(conformance::OF_SYSTEM)
}

fn describe(database: &str, schema: Option<&str>, name: &str) -> Option<VirtualDesc> {
    let in_system = database == SYSTEM && schema.is_none_or(|schema| schema == PUBLIC);
    let table =
        find(schema, name).or_else(|| of_system().find(|it| in_system && it.name == name))?;
    Some(VirtualDesc {
        database: database.to_owned(),
        schema: table.schema,
        name: table.name,
        columns: table.columns,
    })
}

fn rows<'a>(info: &'a SessionInfo, desc: &'a VirtualDesc) -> FetchedRows<'a> {
    Box::pin(async move {
        let mut info = info.clone();
        // CockroachDB's clients use the empty database name for tables that belong to no database.
        if !desc.database.is_empty() {
            info.env.database.clone_from(&desc.database);
        }
        let table =
            all().chain(of_system()).find(|it| (it.schema, it.name) == (desc.schema, desc.name));
        match table.ok_or_else(|| undefined_table(desc.name))?.rows {
            Rows::Computed(rows) => rows(&info),
            Rows::Fetched(rows) => rows(&info).await,
        }
    })
}

/// Finds a virtual table by name. The default schema is `pg_catalog`.
pub(crate) fn find(schema: Option<&str>, name: &str) -> Option<&'static VirtualTable> {
    let schema = schema.unwrap_or(PG_CATALOG);
    all().find(|t| t.schema == schema && t.name == name)
}

/// The catalog and the tables of the current database.
fn tables(info: &SessionInfo) -> (Option<&CatalogData>, Vec<Arc<TableDesc>>) {
    let catalog = info.env.catalog.as_deref();
    let tables = catalog.and_then(|c| {
        let database = c.database(&info.env.database)?;
        Some(c.tables(database.id).cloned().collect())
    });
    (catalog, tables.unwrap_or_default())
}

fn text(value: impl Into<Arc<str>>) -> Datum {
    Datum::text(value)
}

fn int(value: impl TryInto<i64>) -> Datum {
    Datum::Int(value.try_into().unwrap_or(0))
}
