//! Relations as statements and `pg_catalog` name them.

use std::sync::Arc;

use crdb_value::names::quote_ident;
use crdb_value::system_names::PUBLIC;
use crdb_value::{SqlError, SqlState, SqlType};

use super::{CatalogData, TableDesc};

/// Indexes get the id of their table with this bit.
const INDEX_BIT: u32 = 1 << 30;

/// A table whose rows are computed, as a plan names it.
#[derive(Clone, Debug)]
pub(crate) struct VirtualDesc {
    /// The database whose objects it lists.
    pub(crate) database: String,
    pub(crate) schema: &'static str,
    pub(crate) name: &'static str,
    pub(crate) columns: &'static [(&'static str, SqlType)],
}

/// A table named by a statement: database id, name and how messages call it.
#[derive(Clone, Debug)]
pub(crate) struct TableName {
    pub(crate) database: u64,
    pub(crate) name: String,
    pub(crate) shown: String,
}

pub(crate) fn undefined_table(shown: &str) -> SqlError {
    SqlError::new(SqlState::UNDEFINED_TABLE, format!("relation \"{shown}\" does not exist"))
}

pub(crate) fn index_oid(table: &TableDesc) -> u32 {
    table.oid() | INDEX_BIT
}

/// The statement that would create a table's primary index.
pub(crate) fn index_definition(database: &str, table: &TableDesc) -> String {
    format!(
        "CREATE UNIQUE INDEX {} ON {}.{PUBLIC}.{} USING btree ({})",
        quote_ident(&table.primary.name),
        quote_ident(database),
        quote_ident(&table.name),
        key_list(table)
    )
}

/// The columns of a table's primary key with their directions.
pub(crate) fn key_list(table: &TableDesc) -> String {
    let parts: Vec<String> = table
        .declared_key()
        .iter()
        .filter_map(|k| {
            let column = table.columns.get(k.column)?;
            let direction = if k.descending { "DESC" } else { "ASC" };
            Some(format!("{} {direction}", quote_ident(&column.name)))
        })
        .collect();
    parts.join(", ")
}

impl CatalogData {
    /// The table whose primary index has an object id.
    pub(crate) fn indexed_table(&self, index: u32) -> Option<&Arc<TableDesc>> {
        self.table_by_id(u64::from(index ^ INDEX_BIT)).filter(|table| index_oid(table) == index)
    }
}

/// A new table, before it has ids and a version.
pub(crate) struct NewTable {
    pub(crate) database: u64,
    pub(crate) if_not_exists: bool,
    /// Descriptor without id and version.
    pub(crate) desc: TableDesc,
}
