//! The descriptor of a sequence, and the arithmetic of its values.
//!
//! A sequence's state is a counter under its own id, which `nextval` increments outside any
//! transaction. The last value is the counter plus a fixed origin, so a new sequence needs no
//! initial write.

use crdb_keys::{Key, encoding as prim, layout};
use crdb_value::SqlType;
use prost::Message;

use super::acl::Acl;

/// A sequence. Written from `Version::INDEXES` on.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct SequenceDesc {
    /// The id, which also prefixes the key of the counter.
    #[prost(uint64, tag = "1")]
    pub id: u64,
    /// The id of its database.
    #[prost(uint64, tag = "2")]
    pub database: u64,
    /// The name, which no table of the schema has.
    #[prost(string, tag = "3")]
    pub name: String,
    #[prost(uint32, tag = "4")]
    pub type_oid: u32,
    #[prost(sint64, tag = "5")]
    pub start: i64,
    #[prost(sint64, tag = "6")]
    pub increment: i64,
    #[prost(sint64, tag = "7")]
    pub min: i64,
    #[prost(sint64, tag = "8")]
    pub max: i64,
    /// The number of values that a session reserves at once.
    #[prost(sint64, tag = "9")]
    pub cache: i64,
    #[prost(bool, tag = "10")]
    pub cycle: bool,
    /// The column that the sequence is dropped with.
    #[prost(message, optional, tag = "11")]
    pub owner: Option<SequenceOwner>,
    /// The first value of a new counter, which together with the next field fixes the origin.
    #[prost(sint64, tag = "12")]
    pub first_start: i64,
    /// The `increment` when the origin was fixed.
    #[prost(sint64, tag = "13")]
    pub first_increment: i64,
    /// The catalog version that wrote this descriptor. Sessions discard older cached values.
    #[prost(uint64, tag = "14")]
    pub modified: u64,
    /// The owner and privileges, unless they are the default. Written from
    /// `Version::ACCESS_CONTROL` on.
    #[prost(message, optional, tag = "15")]
    pub stored_acl: Option<Acl>,
    /// Written from `Version::MIGRATIONS` on.
    #[prost(string, optional, tag = "20")]
    pub comment: Option<String>,
    /// Absent for the initial schema. Written from `Version::MIGRATIONS` on.
    #[prost(uint64, optional, tag = "17")]
    pub stored_schema: Option<u64>,
    /// The id of the counter. A restart inside a transaction adds one, so that a rollback finds the
    /// old counter unchanged; see also `restarted`. Written from `Version::MIGRATIONS` on.
    #[prost(uint64, tag = "21")]
    pub restarts: u64,
}

/// The column that owns a sequence.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct SequenceOwner {
    #[prost(uint64, tag = "1")]
    pub table: u64,
    #[prost(uint32, tag = "2")]
    pub column: u32,
}

impl SequenceDesc {
    pub fn oid(&self) -> u32 {
        u32::try_from(self.id).unwrap_or(u32::MAX)
    }

    /// Returns the id of its schema.
    #[must_use]
    pub fn schema(&self) -> u64 {
        self.stored_schema.unwrap_or(self.database)
    }

    pub fn with_schema(self, schema: u64) -> Self {
        Self { stored_schema: Some(schema).filter(|id| *id != self.database), ..self }
    }

    pub fn acl(&self) -> &Acl {
        self.stored_acl.as_ref().unwrap_or(Acl::OF_ROOT)
    }

    pub fn with_acl(self, acl: &Acl) -> Self {
        Self { stored_acl: acl.stored(), ..self }
    }

    pub fn ty(&self) -> SqlType {
        SqlType::from_oid(self.type_oid).unwrap_or(SqlType::Int8)
    }

    /// Returns the sequence with a new counter, whose first value is `value` without any write.
    ///
    /// Restarts that were rolled back have left values under the ids just after the current one.
    /// So the new id is a multiple of 2^32. It also grows with the catalog `version`, whose jump in
    /// a recovery skips the ids of the restarts that were lost.
    pub fn restarted(&self, value: i64, version: u64) -> Self {
        let restarts = (self.restarts.max(version << 20) | u64::from(u32::MAX)) + 1;
        Self { restarts, first_start: value, first_increment: self.increment, ..self.clone() }
    }

    /// The ids that a statement which draws from the sequence may have pinned. One that computes
    /// the sequence's name pins the database instead.
    pub fn pinned_ids(&self) -> [u64; 2] {
        [self.id, self.database]
    }

    /// The key of the counter.
    pub fn counter_key(&self) -> Key {
        self.key(0)
    }

    /// The key of the counter's value at the last restart. While the two are equal, no value has
    /// been drawn since. The keys form one row, so no split separates them.
    pub fn restart_key(&self) -> Key {
        self.key(1)
    }

    /// The index id in the keys of the counter.
    pub fn counter_index(&self) -> u64 {
        self.restarts + 1
    }

    fn key(&self, family: u64) -> Key {
        let mut key = layout::index_prefix(self.id, self.counter_index());
        prim::encode_int_asc(&mut key, 0);
        prim::encode_uvarint(&mut key, family);
        key.into()
    }

    /// The value that a counter of 0 stands for.
    pub fn origin(&self) -> i128 {
        i128::from(self.first_start) - i128::from(self.first_increment)
    }

    pub fn contains(&self, value: i128) -> bool {
        (self.min.into()..=self.max.into()).contains(&value)
    }
}
