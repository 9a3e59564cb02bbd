//! The stored form of descriptors.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use crdb_value::{Result, SqlError, SqlState, SqlType, TypeSpec};
use prost::Message;

use super::Partitioning;
use super::acl::{Acl, DatabaseAccess};
use super::alteration::{Alteration, ColumnState};
use super::collation::Locale;
use super::comment::DatabaseComments;
use super::desc::{
    ColumnDesc, DatabaseDesc, DescState, DroppedSpan, IdentityKind, IndexDesc, KeyColumn, TableDesc,
};
use super::elements::{Elements, Rewrite};
use super::enums::TypeDesc;
use super::extension::Extensions;
use super::lock::SchemaLock;
use super::reserved_names::Reservation;
use super::role::RoleDesc;
use super::schemas::{InitialSchema, OnCommit, SchemaDesc};
use super::sequence::SequenceDesc;
use super::stored_regions::Regions;
use super::view::ViewDesc;

/// First byte of every stored descriptor.
const FORMAT: u8 = 1;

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
    /// Written from `Version::INDEXES` on.
    #[prost(message, optional, tag = "6")]
    sequence: Option<SequenceDesc>,
    /// Written from `Version::ACCESS_CONTROL` on.
    #[prost(message, optional, tag = "7")]
    role: Option<RoleDesc>,
    /// Written from `Version::MIGRATIONS` on.
    #[prost(message, optional, tag = "8")]
    lock: Option<SchemaLock>,
    /// Written from `Version::MIGRATIONS` on.
    #[prost(message, optional, tag = "9")]
    schema: Option<SchemaDesc>,
    /// Written from `Version::MIGRATIONS` on.
    #[prost(message, optional, tag = "10")]
    user_type: Option<TypeDesc>,
    /// Written from `Version::BACKUPS` on.
    #[prost(message, optional, tag = "11")]
    reservation: Option<Reservation>,
}

#[derive(Clone, PartialEq, Message)]
struct WireDatabase {
    #[prost(uint64, tag = "1")]
    id: u64,
    #[prost(string, tag = "2")]
    name: String,
    /// Written from `Version::INDEXES` on.
    #[prost(btree_map = "string, string", tag = "3")]
    defaults: BTreeMap<String, String>,
    /// Written from `Version::ACCESS_CONTROL` on.
    #[prost(message, optional, tag = "4")]
    access: Option<DatabaseAccess>,
    /// Written from `Version::MIGRATIONS` on.
    #[prost(message, optional, tag = "6")]
    comments: Option<DatabaseComments>,
    /// Written from `Version::MIGRATIONS` on.
    #[prost(message, optional, tag = "7")]
    extensions: Option<Extensions>,
    /// Written from `Version::MIGRATIONS` on.
    #[prost(string, optional, tag = "5")]
    initial_schema: Option<String>,
    /// Written from `Version::V0_2` on.
    #[prost(message, optional, tag = "8")]
    regions: Option<Regions>,
    /// Written from `Version::V0_2` on.
    #[prost(message, optional, tag = "9")]
    locale: Option<Locale>,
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
    /// Written from `Version::INDEXES` on.
    #[prost(message, optional, tag = "11")]
    elements: Option<Elements>,
    /// Written from `Version::ACCESS_CONTROL` on.
    #[prost(message, optional, tag = "12")]
    acl: Option<Acl>,
    /// Absent for the initial schema. Written from `Version::MIGRATIONS` on.
    #[prost(uint64, optional, tag = "17")]
    schema: Option<u64>,
    /// Written from `Version::MIGRATIONS` on.
    #[prost(enumeration = "OnCommit", tag = "18")]
    on_commit: i32,
    /// Written from `Version::MIGRATIONS` on.
    #[prost(message, optional, tag = "19")]
    view: Option<ViewDesc>,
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
    /// Present for an identity column, and true for ALWAYS. Written from `Version::INDEXES` on.
    #[prost(bool, optional, tag = "8")]
    generated_always: Option<bool>,
    /// Written from `Version::INDEXES` on.
    #[prost(uint64, repeated, tag = "9")]
    sequences: Vec<u64>,
    /// The name of a user's type, for messages. Written from `Version::MIGRATIONS` on.
    #[prost(string, optional, tag = "17")]
    enum_name: Option<String>,
    /// Written from `Version::MIGRATIONS` on.
    #[prost(string, optional, tag = "10")]
    generated: Option<String>,
    /// Written from `Version::MIGRATIONS` on.
    #[prost(bytes = "bytes", optional, tag = "11")]
    missing: Option<Bytes>,
    /// Written from `Version::MIGRATIONS` on.
    #[prost(enumeration = "ColumnState", tag = "12")]
    state: i32,
    /// Written from `Version::MIGRATIONS` on.
    #[prost(uint32, optional, tag = "19")]
    collation: Option<u32>,
    /// The OID of a domain or of its array type. Written from `Version::V0_2` on.
    #[prost(uint32, tag = "24")]
    domain: u32,
    /// Whether the user's type is composite. Written from `Version::V0_2` on.
    #[prost(bool, tag = "25")]
    is_composite: bool,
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

impl WireColumn {
    fn into_desc(self) -> Result<ColumnDesc> {
        let of_enum = self.enum_name.as_ref().map(|it| match self.is_composite {
            true => SqlType::of_composite(self.type_oid, Some(it)),
            false => SqlType::of_enum(self.type_oid, it),
        });
        let ty = of_enum.or(SqlType::from_oid(self.type_oid)).ok_or_else(|| {
            corrupt_error("descriptor", format!("unknown type {}", self.type_oid))
        })?;
        Ok(ColumnDesc {
            state: self.state(),
            id: self.id,
            name: self.name,
            spec: TypeSpec { ty, typmod: self.typmod, domain: self.domain },
            nullable: self.nullable,
            default: self.default,
            hidden: self.hidden,
            identity: self.generated_always.map(IdentityKind::of),
            generated: self.generated,
            missing: self.missing,
            sequences: self.sequences,
            collation: self.collation,
        })
    }
}

pub fn encode(message: &impl Message) -> Bytes {
    let mut bytes = Vec::with_capacity(1 + message.encoded_len());
    bytes.push(FORMAT);
    bytes.extend(message.encode_to_vec());
    bytes.into()
}

fn decode_table(bytes: &[u8]) -> Result<Arc<TableDesc>> {
    match Descriptor::decode(bytes)? {
        Descriptor::Table(table) => Ok(table),
        _ => Err(corrupt_error("descriptor", "its second layout is not a table")),
    }
}

impl Rewrite {
    pub fn layout(&self) -> Result<Arc<TableDesc>> {
        decode_table(&self.layout)
    }
}

impl Alteration {
    pub fn target(&self) -> Result<Arc<TableDesc>> {
        decode_table(&self.target)
    }
}

pub(super) fn corrupt_error(what: &str, why: impl std::fmt::Display) -> SqlError {
    SqlError::new(SqlState::DATA_CORRUPTED, format!("stored {what} is damaged: {why}"))
}

pub fn decode<M: Message + Default>(bytes: &[u8], what: &str) -> Result<M> {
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
        DescState::Creating => 3,
    }
}

fn state_of(number: u32) -> Result<DescState> {
    Ok(match number {
        0 => DescState::Public,
        1 => DescState::Offline,
        2 => DescState::Dropping,
        3 => DescState::Creating,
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
    /// A sequence descriptor.
    Sequence(Arc<SequenceDesc>),
    /// A role descriptor.
    Role(Arc<RoleDesc>),
    /// A schema descriptor.
    Schema(Arc<SchemaDesc>),
    /// An enum descriptor.
    Type(Arc<TypeDesc>),
    /// The record of a transaction's lock.
    Lock(Arc<SchemaLock>),
    /// The names that a restore has reserved.
    Reservation(Arc<Reservation>),
}

impl Descriptor {
    /// Decodes a stored descriptor.
    pub fn decode(bytes: &[u8]) -> Result<Self> {
        let wire: WireDescriptor = decode(bytes, "descriptor")?;
        let state = state_of(wire.state)?;
        if let Some(sequence) = wire.sequence {
            return Ok(Self::Sequence(Arc::new(sequence)));
        }
        if let Some(role) = wire.role {
            return Ok(Self::Role(Arc::new(role)));
        }
        if let Some(schema) = wire.schema {
            return Ok(Self::Schema(Arc::new(schema)));
        }
        if let Some(lock) = wire.lock {
            return Ok(Self::Lock(Arc::new(lock)));
        }
        if let Some(ty) = wire.user_type {
            return Ok(Self::Type(Arc::new(ty)));
        }
        if let Some(reservation) = wire.reservation {
            return Ok(Self::Reservation(Arc::new(reservation)));
        }
        match (wire.database, wire.table) {
            (Some(db), None) => Ok(Self::Database(Arc::new(DatabaseDesc {
                id: db.id,
                name: db.name,
                defaults: db.defaults,
                access: db.access.unwrap_or_default(),
                comments: db.comments.unwrap_or_default(),
                extensions: db.extensions,
                regions: db.regions,
                locale: db.locale.unwrap_or_default(),
                initial_schema: InitialSchema::from_stored(db.initial_schema),
                state,
                modified: wire.modified,
                modified_nanos: wire.modified_nanos,
            }))),
            (None, Some(table)) => {
                let columns = table.columns.into_iter().map(WireColumn::into_desc);
                let columns = columns.collect::<Result<Vec<_>>>()?;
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
                    schema: table.schema.unwrap_or(table.database),
                    on_commit: OnCommit::try_from(table.on_commit).unwrap_or_default(),
                    name: table.name,
                    columns,
                    primary: IndexDesc {
                        id: table.index_id,
                        name: table.key_name,
                        key,
                        partitioning: table.partitioning.unwrap_or_default(),
                    },
                    elements: table.elements.unwrap_or_default(),
                    view: table.view,
                    acl: table.acl.unwrap_or_default(),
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
            database: Some(WireDatabase {
                id: self.id,
                name: self.name.clone(),
                defaults: self.defaults.clone(),
                access: (self.access != DatabaseAccess::default()).then(|| self.access.clone()),
                comments: Some(self.comments.clone()).filter(|it| it.encoded_len() > 0),
                extensions: self.extensions.clone(),
                regions: self.regions.clone(),
                locale: Some(self.locale.clone()).filter(|it| it.encoded_len() > 0),
                initial_schema: self.initial_schema.stored(),
            }),
            table: None,
            role: None,
            schema: None,
            user_type: None,
            lock: None,
            reservation: None,
            sequence: None,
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
            generated_always: c.identity.map(|kind| kind == IdentityKind::Always),
            sequences: c.sequences.clone(),
            enum_name: c.spec.ty.enum_type().map(|it| SqlType::Enum(it).pg_name().to_owned()),
            generated: c.generated.clone(),
            missing: c.missing.clone(),
            state: c.state.into(),
            collation: c.collation,
            domain: c.spec.domain,
            is_composite: c.spec.ty.element().is_row(),
        });
        let mut acl = self.acl.clone();
        acl.columns.retain(|it| self.column_with_id(it.column).is_some_and(ColumnDesc::is_public));
        let comments = self.live_comments().cloned().collect();
        let elements = Elements { comments, ..self.elements.clone() };
        let key = self.primary.key.iter().map(|k| WireKeyColumn {
            column_id: self.columns.get(k.column).map_or(0, |c| c.id),
            descending: k.descending,
        });
        encode(&WireDescriptor {
            database: None,
            role: None,
            schema: None,
            user_type: None,
            lock: None,
            reservation: None,
            sequence: None,
            table: Some(WireTable {
                id: self.id,
                database: self.database,
                schema: Some(self.schema).filter(|id| *id != self.database),
                on_commit: self.on_commit.into(),
                name: self.name.clone(),
                columns: columns.collect(),
                key: key.collect(),
                key_name: self.primary.name.clone(),
                index_id: self.primary.id,
                next_index_id: Some(self.next_index_id),
                rewriting: self.rewriting,
                view: self.view.clone(),
                acl: acl.stored(),
                elements: (elements != Elements::default()).then_some(elements),
                partitioning: (self.primary.partitioning.last_id > 0)
                    .then(|| self.primary.partitioning.clone()),
            }),
            state: state_number(self.state),
            modified: self.modified,
            modified_nanos: self.modified_nanos,
        })
    }
}

impl SequenceDesc {
    /// Encodes the descriptor for storage, which needs `Version::INDEXES`.
    pub fn encode_descriptor(&self) -> Bytes {
        encode(&WireDescriptor { sequence: Some(self.clone()), ..WireDescriptor::default() })
    }
}

impl SchemaDesc {
    /// Encodes the descriptor for storage, which needs `Version::MIGRATIONS`.
    #[must_use]
    pub fn encode_descriptor(&self) -> Bytes {
        encode(&WireDescriptor { schema: Some(self.clone()), ..WireDescriptor::default() })
    }
}

impl TypeDesc {
    /// Encodes the descriptor for storage, which needs `Version::MIGRATIONS`.
    #[must_use]
    pub fn encode_descriptor(&self) -> Bytes {
        encode(&WireDescriptor { user_type: Some(self.clone()), ..WireDescriptor::default() })
    }
}

impl RoleDesc {
    /// Encodes the descriptor for storage, which needs `Version::ACCESS_CONTROL`.
    #[must_use]
    pub fn encode_descriptor(&self) -> Bytes {
        encode(&WireDescriptor { role: Some(self.clone()), ..WireDescriptor::default() })
    }
}

impl SchemaLock {
    /// Encodes the record for storage, which needs `Version::MIGRATIONS`.
    pub fn encode_descriptor(&self) -> Bytes {
        encode(&WireDescriptor { lock: Some(self.clone()), ..WireDescriptor::default() })
    }
}

impl Reservation {
    /// Encodes the record for storage, which needs `Version::BACKUPS`.
    pub fn encode_descriptor(&self) -> Bytes {
        encode(&WireDescriptor { reservation: Some(self.clone()), ..WireDescriptor::default() })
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
