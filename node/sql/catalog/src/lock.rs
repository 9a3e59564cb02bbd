//! The catalog's records of the locks that open transactions hold for their schema changes.
//!
//! A record tells statements to wait. The lock itself is an intent of its holder on the record's
//! key, so waiting, deadlock detection and the expiry after a crash are those of any other lock.
//!
//! Invariants:
//! 1. The intent is written before the record is published.
//! 2. A commit removes the records that its transaction holds. So a record whose key is free
//!    belongs to work that was rolled back, and anybody may remove it.

use crdb_keys::{Key, encoding as prim, layout};
use crdb_proto::kv::TxnMeta;
use prost::{Enumeration, Message};

/// A statement's use of a table or sequence.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TableUse {
    pub table: u64,
    pub writes: bool,
}

/// The reserved table id whose key space holds the intents.
const SCHEMA_LOCKS: u64 = 91;

/// The kind of a lock. Those of objects are ordered by strength, and all exclude each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Enumeration)]
#[repr(i32)]
pub enum LockMode {
    /// Excludes other changes of the object.
    Changes = 0,
    /// Also excludes statements that write it.
    Writes = 1,
    /// Excludes all statements that use it.
    All = 2,
    /// Reserves descriptor ids, under which the holder writes the rows of its new tables.
    Ids = 3,
    /// Announces a commit. Until it has ended, nodes read the catalog before each statement, and
    /// the statements that use a table with rows of that transaction wait.
    Commit = 4,
}

/// A lock record. Written from `Version::MIGRATIONS` on.
#[derive(Clone, PartialEq, Message)]
pub struct SchemaLock {
    /// The descriptor id of the record.
    #[prost(uint64, tag = "1")]
    pub id: u64,
    /// The random number from which the key is derived.
    #[prost(fixed64, tag = "2")]
    pub token: u64,
    #[prost(enumeration = "LockMode", tag = "3")]
    pub mode: i32,
    /// The id of the locked object, or the first reserved id.
    #[prost(uint64, tag = "4")]
    pub object: u64,
    /// The id after the last reserved one.
    #[prost(uint64, tag = "5")]
    pub ids_end: u64,
    #[prost(message, required, tag = "6")]
    pub holder: TxnMeta,
    /// The id of the holder's session, as SHOW SESSIONS prints it.
    #[prost(string, tag = "7")]
    pub session: String,
    /// The catalog version that published the record.
    #[prost(uint64, tag = "8")]
    pub version: u64,
    #[prost(uint64, tag = "9")]
    pub created_nanos: u64,
    /// The tables that a committing transaction has written. Old nodes may ignore it, because all
    /// their statements wait for the commit.
    #[prost(uint64, repeated, tag = "10")]
    pub written_tables: Vec<u64>,
}

impl SchemaLock {
    /// Returns the key of the holder's intent.
    pub fn key(&self) -> Key {
        let mut key = layout::index_prefix(SCHEMA_LOCKS, 1);
        prim::encode_int_asc(&mut key, self.token.cast_signed());
        key.into()
    }

    /// Whether this is a lock on the object `id`.
    pub fn is_on(&self, id: u64) -> bool {
        self.object == id && self.mode() <= LockMode::All
    }

    /// Whether the lock excludes a statement's use of a table.
    pub fn excludes(&self, used: TableUse) -> bool {
        match self.mode() {
            LockMode::Changes | LockMode::Ids => false,
            LockMode::Writes => self.object == used.table && used.writes,
            LockMode::All => self.object == used.table,
            // The statement would get the rows of the commit, but not its schema.
            LockMode::Commit => self.written_tables.contains(&used.table),
        }
    }
}
