//! The definition of a virtual table, and helpers for building its rows.

use std::sync::Arc;

use crdb_value::{Datum, Result, Row, SqlType};
use futures::future::BoxFuture;

use crate::catalog::{CatalogData, TableDesc};
use crate::context::SessionInfo;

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
    /// Computed from the catalog and the list of all virtual tables, for tables that describe them.
    Introspected(fn(&SessionInfo, &[&VirtualTable]) -> Result<Vec<Row>>),
    /// Fetched from ranges or other nodes.
    Fetched(for<'a> fn(&'a SessionInfo) -> BoxFuture<'a, Result<Vec<Row>>>),
}

/// The catalog and the tables of the current database.
pub(super) fn tables(info: &SessionInfo) -> (Option<&CatalogData>, Vec<Arc<TableDesc>>) {
    let catalog = info.env.catalog.as_deref();
    let tables = catalog.and_then(|c| {
        let database = c.database(&info.env.database)?;
        Some(c.tables(database.id).cloned().collect())
    });
    (catalog, tables.unwrap_or_default())
}

pub(super) fn text(value: impl Into<Arc<str>>) -> Datum {
    Datum::text(value)
}

pub(super) fn int(value: impl TryInto<i64>) -> Datum {
    Datum::Int(value.try_into().unwrap_or(0))
}
