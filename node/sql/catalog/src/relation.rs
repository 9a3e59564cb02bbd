//! Names and OIDs of relations, as statements and `pg_catalog` use them.

use std::sync::Arc;

use crdb_settings::Dialect;
use crdb_sqlfront::NAME_BYTES_MAX;
use crdb_value::{SqlError, SqlState, SqlType};

use super::comment::NamedComment;
use super::{CatalogData, SequenceDesc, TableDesc};

/// The bit that turns a table's OID into the OID of its primary index.
const INDEX_BIT: u32 = 1 << 30;

/// A plan's reference to a virtual table.
#[derive(Clone, Debug)]
pub struct VirtualDesc {
    /// The database whose objects the table lists.
    pub database: String,
    pub schema: &'static str,
    pub name: &'static str,
    pub columns: &'static [(&'static str, SqlType)],
    /// The positions of the columns whose values can select the objects to list.
    pub keys: Vec<usize>,
}

impl VirtualDesc {
    /// Whether its rows end with the system column `tableoid`.
    pub fn has_tableoid(&self) -> bool {
        self.schema == crdb_value::system_names::PG_CATALOG
    }
}

/// A table name from a statement: the ids of database and schema, the name, and its form in
/// messages.
#[derive(Clone, Debug)]
pub struct TableName {
    pub database: u64,
    /// [`TableName::NO_SCHEMA`] if the search path has no relation of this name.
    pub schema: u64,
    pub name: String,
    pub shown: String,
}

impl TableName {
    /// An id that no schema has.
    pub const NO_SCHEMA: u64 = 0;

    pub fn of(table: &TableDesc) -> Self {
        let TableDesc { database, schema, name, .. } = table;
        Self { database: *database, schema: *schema, name: name.clone(), shown: name.clone() }
    }
}

pub fn undefined_table(shown: &str) -> SqlError {
    SqlError::new(SqlState::UNDEFINED_TABLE, format!("relation \"{shown}\" does not exist"))
}

pub fn duplicate_relation(name: &str) -> SqlError {
    SqlError::new(SqlState::DUPLICATE_TABLE, format!("relation \"{name}\" already exists"))
}

/// Splits the text form of a `regclass` into its unquoted parts.
pub fn split_relation_name(name: &str, dialect: Dialect) -> Vec<String> {
    split_names(name, '.', dialect)
}

/// Lists the names that the text form of a `regclass` may stand for, the best first. The released
/// dialects generate names that are longer than an identifier, and those must stay reachable.
pub fn relation_name_readings(name: &str, dialect: Dialect) -> Vec<Vec<String>> {
    let mut readings = vec![split_untruncated(name, '.', dialect), split_names(name, '.', dialect)];
    readings.dedup();
    readings
}

/// Truncates a name from a string like an identifier, if the dialect does.
pub fn truncated_name(name: &str, dialect: Dialect) -> &str {
    let end = name.floor_char_boundary(NAME_BYTES_MAX);
    name.get(..end).filter(|_| dialect.rules().has_postgres_grammar).unwrap_or(name)
}

/// Splits a list of identifiers, and unquotes or folds, and truncates each.
pub(super) fn split_names(list: &str, separator: char, dialect: Dialect) -> Vec<String> {
    let names = split_untruncated(list, separator, dialect);
    names.iter().map(|name| truncated_name(name, dialect).to_owned()).collect()
}

fn split_untruncated(list: &str, separator: char, dialect: Dialect) -> Vec<String> {
    let is_ascii = dialect.rules().has_postgres_grammar;
    let mut quoted = false;
    let parts = list.split(|c| {
        quoted ^= c == '"';
        c == separator && !quoted
    });
    let unquote = |part: &str| match part.strip_prefix('"').and_then(|it| it.strip_suffix('"')) {
        Some(quoted) => quoted.replace("\"\"", "\""),
        None if is_ascii => part.to_ascii_lowercase(),
        None => part.to_lowercase(),
    };
    parts.map(|part| unquote(if is_ascii { part.trim_ascii() } else { part.trim() })).collect()
}

pub fn index_oid(table: &TableDesc) -> u32 {
    primary_index_oid(table.id)
}

/// Returns the OID of the primary index of the table with this id.
pub(super) fn primary_index_oid(table: u64) -> u32 {
    u32::try_from(table).unwrap_or(u32::MAX) | INDEX_BIT
}

/// The number of OIDs for the defaults of one table.
const DEFAULTS_PER_TABLE: u32 = 2048;

/// Returns the OID of the default of the column at a position.
pub fn default_oid(table: &TableDesc, at: usize) -> u32 {
    let number = u32::try_from(at + 1).unwrap_or(0);
    table.oid().wrapping_mul(DEFAULTS_PER_TABLE).wrapping_add(number)
}

/// Returns the id of a default's table, unless that id is so large that the OID has wrapped.
pub fn table_of_default(oid: u32) -> u64 {
    (oid / DEFAULTS_PER_TABLE).into()
}

impl CatalogData {
    /// Finds a table by the OID of its primary index.
    pub fn indexed_table(&self, index: u32) -> Option<&Arc<TableDesc>> {
        self.table_by_id(u64::from(index ^ INDEX_BIT)).filter(|table| index_oid(table) == index)
    }
}

/// A new table, before it has ids and a version.
pub struct NewTable {
    /// The descriptor, with [`NewTable::OWN_ID`] as its id, and without OIDs and version.
    pub desc: TableDesc,
    /// The sequences of its SERIAL and identity columns, without their ids.
    pub sequences: Vec<SequenceDesc>,
    /// The comments that LIKE has copied.
    pub comments: Vec<NamedComment>,
}

impl NewTable {
    /// The placeholder for the table's id, also in foreign keys that reference the table itself.
    pub const OWN_ID: u64 = 0;
}

/// The maximum number of dependents that an error lists, as in PostgreSQL.
const LISTED_DEPENDENTS: usize = 100;

/// Returns the error for dropping `object` without CASCADE. Each of `lines` names a dependent.
pub fn dependents_error(object: &str, lines: &[String]) -> SqlError {
    let mut detail = lines.get(..LISTED_DEPENDENTS).unwrap_or(lines).join("\n");
    if let Some(more @ 1..) = lines.len().checked_sub(LISTED_DEPENDENTS) {
        detail += &format!("\nand {more} other objects");
    }
    let message = format!("cannot drop {object} because other objects depend on it");
    SqlError::new(SqlState::DEPENDENT_OBJECTS, message)
        .with_detail(detail)
        .with_hint("Use DROP ... CASCADE to drop the dependent objects too.")
}
