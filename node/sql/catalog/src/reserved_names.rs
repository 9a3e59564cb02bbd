//! The stored form of a reservation; `reservation` enforces it.

use prost::{Enumeration, Message};

/// The names that a restore job will publish. Written from `Version::BACKUPS` on.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Reservation {
    #[prost(uint64, tag = "1")]
    pub id: u64,
    #[prost(int64, tag = "2")]
    pub job: i64,
    /// Sorted.
    #[prost(message, repeated, tag = "3")]
    pub names: Vec<ReservedName>,
}

/// A name with the set in which it is unique. Written from `Version::BACKUPS` on.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Message)]
pub struct ReservedName {
    #[prost(enumeration = "NameClass", tag = "1")]
    pub class: i32,
    /// The database of a schema, the schema of a member, or 0.
    #[prost(uint64, tag = "2")]
    pub parent: u64,
    #[prost(string, tag = "3")]
    pub name: String,
}

/// The kind of object that a name belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Enumeration)]
#[repr(i32)]
pub(crate) enum NameClass {
    Database = 0,
    Role = 1,
    Schema = 2,
    /// A table, view, sequence or type.
    Member = 3,
}
