//! Descriptors of databases and tables, and their stored form.

use std::sync::Arc;

use bytes::Bytes;
use crdb_value::{Result, SqlError, SqlState, SqlType, TypeSpec};
use prost::Message;

use super::Partitioning;

/// First byte of every stored descriptor.
const FORMAT: u8 = 1;

/// The schema change state of a table or database.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DescState {
    /// Usable.
    Public,
    /// A TRUNCATE or primary key change is in progress. Every access waits for the next version.
    Offline,
    /// A DROP is in progress. Statements cannot see the object, but its name is still taken.
    Dropping,
}

/// A database.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DatabaseDesc {
    /// Id.
    pub id: u64,
    /// Name.
    pub name: String,
    /// The schema change state.
    pub state: DescState,
    /// Catalog version that wrote this descriptor.
    pub modified: u64,
    /// Wall time of that version.
    pub modified_nanos: u64,
}

/// A column of a table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ColumnDesc {
    /// The column id. Ids increase and are never reused within a table.
    pub id: u32,
    /// Name.
    pub name: String,
    /// Type.
    pub spec: TypeSpec,
    /// Whether NULL may be stored.
    pub nullable: bool,
    /// Default expression, as SQL.
    pub default: Option<String>,
    /// Whether `SELECT *` omits the column.
    pub hidden: bool,
}

/// A column of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyColumn {
    /// Position in the table's list of columns.
    pub column: usize,
    /// Whether the key sorts the column in descending order.
    pub descending: bool,
}

/// An index: a span of keys under `/Table/<table>/<id>`, ordered by some columns.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IndexDesc {
    /// The index id, never reused within the table. TRUNCATE allocates a new one.
    pub id: u64,
    /// The name of the index and of the constraint that it enforces.
    pub name: String,
    /// Columns of the stored key: implicit partition columns, then the declared ones.
    pub key: Vec<KeyColumn>,
    /// Empty unless the index is partitioned.
    pub partitioning: Partitioning,
}

/// A table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TableDesc {
    /// Id.
    pub id: u64,
    /// Id of its database.
    pub database: u64,
    /// Name.
    pub name: String,
    /// Columns in order of creation.
    pub columns: Vec<ColumnDesc>,
    /// The index that holds the rows.
    pub primary: IndexDesc,
    /// The next free id of an index.
    pub next_index_id: u64,
    /// The index to which the rows are being copied while the table is offline for a new primary
    /// key.
    pub rewriting: Option<u64>,
    /// The schema change state.
    pub state: DescState,
    /// Catalog version that wrote this descriptor.
    pub modified: u64,
    /// Wall time of that version.
    pub modified_nanos: u64,
}

impl TableDesc {
    /// Position of a column by name.
    #[must_use]
    pub fn column_index(&self, name: &str) -> Option<usize> {
        self.columns.iter().position(|c| c.name == name)
    }

    /// Whether the column at a position belongs to the primary key.
    #[must_use]
    pub fn is_key_column(&self, column: usize) -> bool {
        self.primary.key.iter().any(|k| k.column == column)
    }

    /// Fails unless the table has an index of this name.
    pub(crate) fn check_index(&self, name: &str) -> Result<()> {
        if name == self.primary.name || name == "primary" {
            return Ok(());
        }
        Err(SqlError::new(SqlState::UNDEFINED_OBJECT, format!("index \"{name}\" does not exist"))
            .with_detail(format!("The indexes of {}: {}.", self.name, self.primary.name)))
    }

    /// Allocates the id of a new index.
    pub(crate) fn take_index_id(&mut self) -> u64 {
        let id = self.next_index_id;
        self.next_index_id += 1;
        id
    }

    /// Returns the table's OID in `pg_class`.
    #[must_use]
    pub fn oid(&self) -> u32 {
        u32::try_from(self.id).unwrap_or(u32::MAX)
    }
}

/// A dropped or truncated index whose rows still have to be deleted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DroppedSpan {
    /// Id of the entry.
    pub id: u64,
    /// Table the rows belonged to.
    pub table: u64,
    /// The index that the rows belonged to, or `None` for the whole table.
    pub index: Option<u64>,
    /// Wall time at which the rows became garbage.
    pub dropped_nanos: u64,
}

#[derive(Clone, PartialEq, Message)]
struct WireDescriptor {
    #[prost(message, optional, tag = "1")]
    database: Option<WireDatabase>,
    #[prost(message, optional, tag = "2")]
    table: Option<WireTable>,
    #[prost(uint32, tag = "3")]
    state: u32,
    #[prost(uint64, tag = "4")]
    modified: u64,
    #[prost(uint64, tag = "5")]
    modified_nanos: u64,
}

#[derive(Clone, PartialEq, Message)]
struct WireDatabase {
    #[prost(uint64, tag = "1")]
    id: u64,
    #[prost(string, tag = "2")]
    name: String,
}

#[derive(Clone, PartialEq, Message)]
struct WireTable {
    #[prost(uint64, tag = "1")]
    id: u64,
    #[prost(uint64, tag = "2")]
    database: u64,
    #[prost(string, tag = "3")]
    name: String,
    #[prost(message, repeated, tag = "4")]
    columns: Vec<WireColumn>,
    #[prost(message, repeated, tag = "5")]
    key: Vec<WireKeyColumn>,
    #[prost(string, tag = "6")]
    key_name: String,
    #[prost(uint64, tag = "7")]
    index_id: u64,
    /// Absent in descriptors of the first release, where it defaults to `index_id + 1`.
    #[prost(uint64, optional, tag = "8")]
    next_index_id: Option<u64>,
    #[prost(uint64, optional, tag = "9")]
    rewriting: Option<u64>,
    #[prost(message, optional, tag = "10")]
    partitioning: Option<Partitioning>,
}

#[derive(Clone, PartialEq, Message)]
struct WireColumn {
    #[prost(uint32, tag = "1")]
    id: u32,
    #[prost(string, tag = "2")]
    name: String,
    #[prost(uint32, tag = "3")]
    type_oid: u32,
    #[prost(sint32, tag = "4")]
    typmod: i32,
    #[prost(bool, tag = "5")]
    nullable: bool,
    #[prost(string, optional, tag = "6")]
    default: Option<String>,
    #[prost(bool, tag = "7")]
    hidden: bool,
}

#[derive(Clone, PartialEq, Message)]
struct WireKeyColumn {
    #[prost(uint32, tag = "1")]
    column_id: u32,
    #[prost(bool, tag = "2")]
    descending: bool,
}

#[derive(Clone, PartialEq, Message)]
struct WireDropped {
    #[prost(uint64, tag = "1")]
    id: u64,
    #[prost(uint64, tag = "2")]
    table: u64,
    #[prost(uint64, optional, tag = "3")]
    index: Option<u64>,
    #[prost(uint64, tag = "4")]
    dropped_nanos: u64,
}

pub(super) fn encode(message: &impl Message) -> Bytes {
    let mut bytes = Vec::with_capacity(1 + message.encoded_len());
    bytes.push(FORMAT);
    bytes.extend(message.encode_to_vec());
    bytes.into()
}

pub(super) fn corrupt_error(what: &str, why: impl std::fmt::Display) -> SqlError {
    SqlError::new(SqlState::DATA_CORRUPTED, format!("stored {what} is damaged: {why}"))
}

pub(super) fn decode<M: Message + Default>(bytes: &[u8], what: &str) -> Result<M> {
    match bytes.split_first() {
        None => Err(corrupt_error(what, "it is empty")),
        Some((&FORMAT, rest)) => M::decode(rest).map_err(|error| corrupt_error(what, error)),
        Some((format, _)) => Err(SqlError::new(
            SqlState::OBJECT_NOT_IN_STATE,
            format!("stored {what} has format {format}, this version reads format {FORMAT}"),
        )
        .with_hint("Upgrade this node.")),
    }
}

fn state_number(state: DescState) -> u32 {
    match state {
        DescState::Public => 0,
        DescState::Offline => 1,
        DescState::Dropping => 2,
    }
}

fn state_of(number: u32) -> Result<DescState> {
    Ok(match number {
        0 => DescState::Public,
        1 => DescState::Offline,
        2 => DescState::Dropping,
        other => return Err(corrupt_error("descriptor", format!("unknown state {other}"))),
    })
}

/// A descriptor of any kind.
#[derive(Clone, Debug)]
pub enum Descriptor {
    /// A database descriptor.
    Database(Arc<DatabaseDesc>),
    /// A table descriptor.
    Table(Arc<TableDesc>),
}

impl Descriptor {
    /// Decodes a stored descriptor.
    pub fn decode(bytes: &[u8]) -> Result<Self> {
        let wire: WireDescriptor = decode(bytes, "descriptor")?;
        let state = state_of(wire.state)?;
        match (wire.database, wire.table) {
            (Some(db), None) => Ok(Self::Database(Arc::new(DatabaseDesc {
                id: db.id,
                name: db.name,
                state,
                modified: wire.modified,
                modified_nanos: wire.modified_nanos,
            }))),
            (None, Some(table)) => {
                let mut columns = Vec::with_capacity(table.columns.len());
                for column in table.columns {
                    let ty = SqlType::from_oid(column.type_oid).ok_or_else(|| {
                        corrupt_error("descriptor", format!("unknown type {}", column.type_oid))
                    })?;
                    columns.push(ColumnDesc {
                        id: column.id,
                        name: column.name,
                        spec: TypeSpec { ty, typmod: column.typmod },
                        nullable: column.nullable,
                        default: column.default,
                        hidden: column.hidden,
                    });
                }
                let mut key = Vec::with_capacity(table.key.len());
                for part in table.key {
                    let column =
                        columns.iter().position(|c| c.id == part.column_id).ok_or_else(|| {
                            corrupt_error("descriptor", "a key column does not exist")
                        })?;
                    key.push(KeyColumn { column, descending: part.descending });
                }
                Ok(Self::Table(Arc::new(TableDesc {
                    id: table.id,
                    database: table.database,
                    name: table.name,
                    columns,
                    primary: IndexDesc {
                        id: table.index_id,
                        name: table.key_name,
                        key,
                        partitioning: table.partitioning.unwrap_or_default(),
                    },
                    next_index_id: table.next_index_id.unwrap_or(table.index_id + 1),
                    rewriting: table.rewriting,
                    state,
                    modified: wire.modified,
                    modified_nanos: wire.modified_nanos,
                })))
            }
            _ => Err(corrupt_error("descriptor", "it is of no known kind")),
        }
    }
}

impl DatabaseDesc {
    /// Encodes the descriptor for storage.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        encode(&WireDescriptor {
            database: Some(WireDatabase { id: self.id, name: self.name.clone() }),
            table: None,
            state: state_number(self.state),
            modified: self.modified,
            modified_nanos: self.modified_nanos,
        })
    }
}

impl TableDesc {
    /// Encodes the descriptor for storage.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let columns = self.columns.iter().map(|c| WireColumn {
            id: c.id,
            name: c.name.clone(),
            type_oid: c.spec.ty.oid(),
            typmod: c.spec.typmod,
            nullable: c.nullable,
            default: c.default.clone(),
            hidden: c.hidden,
        });
        let key = self.primary.key.iter().map(|k| WireKeyColumn {
            column_id: self.columns.get(k.column).map_or(0, |c| c.id),
            descending: k.descending,
        });
        encode(&WireDescriptor {
            database: None,
            table: Some(WireTable {
                id: self.id,
                database: self.database,
                name: self.name.clone(),
                columns: columns.collect(),
                key: key.collect(),
                key_name: self.primary.name.clone(),
                index_id: self.primary.id,
                next_index_id: Some(self.next_index_id),
                rewriting: self.rewriting,
                partitioning: (self.primary.partitioning.last_id > 0)
                    .then(|| self.primary.partitioning.clone()),
            }),
            state: state_number(self.state),
            modified: self.modified,
            modified_nanos: self.modified_nanos,
        })
    }
}

impl DroppedSpan {
    /// Encodes the entry for storage.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        encode(&WireDropped {
            id: self.id,
            table: self.table,
            index: self.index,
            dropped_nanos: self.dropped_nanos,
        })
    }

    /// Decodes a stored entry.
    pub fn decode(bytes: &[u8]) -> Result<Self> {
        let wire: WireDropped = decode(bytes, "list of dropped spans")?;
        Ok(Self {
            id: wire.id,
            table: wire.table,
            index: wire.index,
            dropped_nanos: wire.dropped_nanos,
        })
    }

    /// The keys to delete.
    #[must_use]
    pub fn span(&self) -> crdb_keys::Span {
        match self.index {
            Some(index) => crdb_keys::layout::index_span(self.table, index),
            None => crdb_keys::layout::table_span(self.table),
        }
    }
}
