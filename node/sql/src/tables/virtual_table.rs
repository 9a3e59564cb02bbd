//! The definition of a virtual table, and helpers for building its rows.

use std::sync::Arc;

use crdb_settings::Dialect;
use crdb_sql_catalog::{CatalogData, SequenceDesc, TableDesc};
use crdb_sql_runtime::context::SessionInfo;
use crdb_value::system_names::{CRDB_INTERNAL, PG_CATALOG};
use crdb_value::{Datum, Result, Row, SqlType};
use futures::future::BoxFuture;

use crate::node::SqlNode;

/// The OID from which on PostgreSQL's system views follow its system catalogs.
const FIRST_VIEW_OID: u32 = 10_000;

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
    /// Computed from the objects that the query's values of the key columns select.
    Listed(Keys, fn(&Listing<'_>) -> Vec<Row>),
    /// Like `Listed`, with values that are fetched from ranges.
    ListedAndFetched(Keys, for<'a> fn(&'a Listing<'a>) -> BoxFuture<'a, Result<Vec<Row>>>),
    /// Reported by the services for schema changes or backups.
    Reported(for<'a> fn(&'a SqlNode, &'a SessionInfo) -> BoxFuture<'a, Result<Vec<Row>>>),
    /// Fetched from ranges or other nodes.
    Fetched(for<'a> fn(&'a SessionInfo) -> BoxFuture<'a, Result<Vec<Row>>>),
}

/// The key columns of a virtual table, by name.
pub(crate) type Keys = &'static [(&'static str, Key)];

/// The meaning of a key column, which leads from a value to the objects that may have rows with it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Key {
    /// The OID of a table or sequence, or of one of a table's indexes or constraints.
    Oid,
    /// The OID of the table that a foreign key references.
    ReferencedOid,
    /// The OID of an object that depends on another: as `Oid`, or that of a column's default.
    DependentOid,
    /// The OID of an object that others depend on.
    RequiredOid,
    /// The name of a table or sequence.
    Name,
    /// The name of a table, sequence or index.
    RelationName,
    ConstraintName,
}

/// The objects of the current database that a catalog table lists for one query.
pub(crate) struct Listing<'a> {
    pub(super) info: &'a SessionInfo,
    pub(super) catalog: &'a CatalogData,
    pub(super) tables: Vec<&'a TableDesc>,
    pub(super) views: Vec<&'a TableDesc>,
    pub(super) sequences: Vec<&'a SequenceDesc>,
    pub(super) virtuals: Vec<&'static VirtualTable>,
}

impl VirtualTable {
    /// Whether the catalogs list it as a table rather than a view.
    pub(super) fn is_base_table(&self, dialect: Dialect) -> bool {
        dialect.rules().has_version_15_catalogs
            && self.schema == PG_CATALOG
            && self.oid < FIRST_VIEW_OID
    }

    /// Returns the meaning of the column at a position, if it is a key.
    pub(super) fn key(&self, column: usize) -> Option<Key> {
        let (Rows::Listed(keys, _) | Rows::ListedAndFetched(keys, _)) = self.rows else {
            return None;
        };
        let (name, _) = self.columns.get(column)?;
        keys.iter().find(|(it, _)| it == name).map(|(_, key)| *key)
    }
}

pub(super) fn text(value: impl Into<Arc<str>>) -> Datum {
    Datum::text(value)
}

pub(super) fn int(value: impl TryInto<i64>) -> Datum {
    Datum::Int(value.try_into().unwrap_or(0))
}

pub(super) fn oid(value: u32) -> Datum {
    Datum::Oid(value)
}

/// Converts a flag to the form that `information_schema` uses.
pub(super) fn yes_or_no(value: bool) -> Datum {
    text(if value { "YES" } else { "NO" })
}

/// Whether the catalogs list a built-in schema and its tables. PostgreSQL's tools would take
/// `crdb_internal` for a user's schema, and dump it.
pub(super) fn is_listed_schema(info: &SessionInfo, schema: &str) -> bool {
    schema != CRDB_INTERNAL || !info.env.dialect.rules().has_postgres_catalogs
}

/// Defines a computed table of `pg_catalog`.
pub(super) const fn table(
    oid: u32,
    name: &'static str,
    columns: &'static [(&'static str, SqlType)],
    rows: fn(&SessionInfo) -> Result<Vec<Row>>,
) -> VirtualTable {
    VirtualTable { schema: PG_CATALOG, name, oid, columns, rows: Rows::Computed(rows) }
}

pub(super) fn char1(c: &str) -> Datum {
    text(c)
}
