//! Names and OIDs of relations, as statements and `pg_catalog` use them.

use std::sync::Arc;

use crdb_value::{SqlError, SqlState, SqlType};

use super::{CatalogData, SequenceDesc, TableDesc};

/// The bit that turns a table's OID into the OID of its primary index.
const INDEX_BIT: u32 = 1 << 30;

/// A plan's reference to a virtual table.
#[derive(Clone, Debug)]
pub(crate) struct VirtualDesc {
    /// The database whose objects the table lists.
    pub(crate) database: String,
    pub(crate) schema: &'static str,
    pub(crate) name: &'static str,
    pub(crate) columns: &'static [(&'static str, SqlType)],
    /// The positions of the columns whose values can select the objects to list.
    pub(crate) keys: Vec<usize>,
}

/// A table name from a statement: the database id, the name, and its form in messages.
#[derive(Clone, Debug)]
pub(crate) struct TableName {
    pub(crate) database: u64,
    pub(crate) name: String,
    pub(crate) shown: String,
}

pub(crate) fn undefined_table(shown: &str) -> SqlError {
    SqlError::new(SqlState::UNDEFINED_TABLE, format!("relation \"{shown}\" does not exist"))
}

pub(crate) fn duplicate_relation(name: &str) -> SqlError {
    SqlError::new(SqlState::DUPLICATE_TABLE, format!("relation \"{name}\" already exists"))
}

/// Splits the text form of a `regclass` into its unquoted parts.
pub(crate) fn split_relation_name(name: &str) -> Vec<String> {
    let mut quoted = false;
    let parts = name.split(|c| {
        quoted ^= c == '"';
        c == '.' && !quoted
    });
    let unquote = |part: &str| match part.strip_prefix('"').and_then(|it| it.strip_suffix('"')) {
        Some(quoted) => quoted.replace("\"\"", "\""),
        None => part.trim().to_lowercase(),
    };
    parts.map(unquote).collect()
}

pub(crate) fn index_oid(table: &TableDesc) -> u32 {
    table.oid() | INDEX_BIT
}

impl CatalogData {
    /// Finds a table by the OID of its primary index.
    pub(crate) fn indexed_table(&self, index: u32) -> Option<&Arc<TableDesc>> {
        self.table_by_id(u64::from(index ^ INDEX_BIT)).filter(|table| index_oid(table) == index)
    }
}

/// A new table, before it has ids and a version.
pub(crate) struct NewTable {
    /// The descriptor, with [`NewTable::OWN_ID`] as its id, and without OIDs and version.
    pub(crate) desc: TableDesc,
    /// The sequences of its SERIAL and identity columns, without their ids.
    pub(crate) sequences: Vec<SequenceDesc>,
}

impl NewTable {
    /// The placeholder for the table's id, also in foreign keys that reference the table itself.
    pub(crate) const OWN_ID: u64 = 0;
}
