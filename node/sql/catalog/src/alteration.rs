//! The stored state of an ALTER TABLE that runs as a job. `schema::alteration` has its steps. All
//! of it is written from `Version::MIGRATIONS` on.

use bytes::Bytes;
use prost::{Enumeration, Message};

use super::sequence::SequenceDesc;

/// The schema change state of a column. Statements can name only a public column, but they keep
/// the values of all.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Enumeration)]
#[repr(i32)]
pub enum ColumnState {
    /// Usable.
    Public = 0,
    /// Not usable yet.
    Adding = 1,
    /// No longer usable.
    Dropping = 2,
}

/// The stage of an alteration.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Enumeration)]
#[repr(i32)]
pub enum Stage {
    /// The existing rows get the values of new columns.
    Fill = 0,
    /// Writes must satisfy the target too, while its indexes are built and its rows validated.
    Build = 1,
    /// The copy is complete, and the job waits for long transactions before it pauses the table.
    Ready = 2,
    /// Transactions that have not used the table yet wait.
    Paused = 3,
    /// The target is in use, and the dropped columns and indexes are being removed.
    Cleanup = 4,
    /// The job has failed, and the added columns and indexes are being removed.
    Revert = 5,
}

/// The unfinished work of an ALTER TABLE.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Alteration {
    /// The descriptor that the table gets. It has the table's columns at the same positions.
    #[prost(bytes = "bytes", tag = "1")]
    pub target: Bytes,
    #[prost(enumeration = "Stage", tag = "2")]
    pub stage: i32,
    /// The new columns whose values differ between rows.
    #[prost(uint32, repeated, tag = "3")]
    pub filled_columns: Vec<u32>,
    /// The values of the target's columns that are not those of the table's.
    #[prost(message, repeated, tag = "4")]
    pub conversions: Vec<Conversion>,
    /// The values of temporary columns for volatile USING expressions. Each write stores them, so
    /// that the row's copy can be computed again.
    #[prost(message, repeated, tag = "5")]
    pub volatile_values: Vec<Conversion>,
    #[prost(message, optional, tag = "6")]
    pub settings: Option<ConversionSettings>,
    /// Whether the existing rows may violate a NOT NULL or a CHECK of the target.
    #[prost(bool, tag = "7")]
    pub validates: bool,
    /// Whether the old rows cannot be derived from the new ones, so that the switch needs a pause.
    #[prost(bool, tag = "8")]
    pub needs_pause: bool,
    /// The number of pauses that took too long and were ended.
    #[prost(uint32, tag = "9")]
    pub ended_pauses: u32,
    /// The OIDs of the foreign keys that a failure removes.
    #[prost(uint32, repeated, tag = "10")]
    pub added_keys: Vec<u32>,
    /// The ids of the sequences that a failure removes.
    #[prost(uint64, repeated, tag = "11")]
    pub added_sequences: Vec<u64>,
    /// The sequences of identity columns, with their new types and bounds.
    #[prost(message, repeated, tag = "12")]
    pub retyped_sequences: Vec<SequenceDesc>,
    #[prost(message, repeated, tag = "13")]
    pub drops: Vec<DroppedPart>,
}

/// The expression that computes one column from a row of the table.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Conversion {
    #[prost(uint32, tag = "1")]
    pub column: u32,
    #[prost(string, tag = "2")]
    pub expression: String,
    /// Whether the column is on either side of a foreign key, so that its values must not change.
    #[prost(bool, tag = "3")]
    pub keeps_values: bool,
}

/// The settings of the session that ran the statement, under which every node converts rows.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct ConversionSettings {
    #[prost(string, tag = "1")]
    pub time_zone: String,
    /// `MDY`, `DMY` or `YMD`.
    #[prost(string, tag = "2")]
    pub date_order: String,
    #[prost(bool, tag = "3")]
    pub iso_intervals: bool,
    #[prost(sint32, tag = "4")]
    pub extra_float_digits: i32,
    #[prost(int64, tag = "5")]
    pub now_micros: i64,
    #[prost(bool, tag = "6")]
    pub is_postgres: bool,
    #[prost(string, tag = "7")]
    pub user: String,
    #[prost(string, tag = "8")]
    pub database: String,
    #[prost(string, tag = "9")]
    pub search_path: String,
    /// The id of the role whose privileges count.
    #[prost(uint64, tag = "10")]
    pub role: u64,
    #[prost(bool, tag = "11")]
    pub escape_bytes: bool,
    /// See [`StoredDialect`](crate::dialect_mark::StoredDialect). Written from `Version::V0_2` on.
    #[prost(string, tag = "12")]
    pub dialect_name: String,
}

/// A part of the table that the switch drops, with the other objects that go with it.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct DroppedPart {
    /// The description for messages, such as `column a of table t`.
    #[prost(string, tag = "1")]
    pub object: String,
    #[prost(bool, tag = "2")]
    pub cascade: bool,
    /// The id of the column, if the part is one.
    #[prost(uint32, optional, tag = "3")]
    pub column: Option<u32>,
    /// The foreign keys that reference it.
    #[prost(message, repeated, tag = "4")]
    pub keys: Vec<KeyAddress>,
    /// The ids of the sequences that it owns.
    #[prost(uint64, repeated, tag = "5")]
    pub sequences: Vec<u64>,
    /// Whether the primary key goes with it.
    #[prost(bool, tag = "6")]
    pub has_key: bool,
}

/// A foreign key of any table.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct KeyAddress {
    #[prost(uint64, tag = "1")]
    pub table: u64,
    #[prost(uint32, tag = "2")]
    pub oid: u32,
}

impl Alteration {
    /// Whether the table still has its old definition, and the job has not failed.
    pub fn is_pending(&self) -> bool {
        !matches!(self.stage(), Stage::Cleanup | Stage::Revert)
    }

    /// Whether the current stage has work on the existing rows, other than for indexes.
    pub(crate) fn reads_rows(&self) -> bool {
        self.stage() == Stage::Fill || self.stage() == Stage::Build && self.validates
    }

    /// Whether the next step must also wait for the readers of older catalog versions.
    pub fn waits_for_readers(&self) -> bool {
        matches!(self.stage(), Stage::Ready | Stage::Paused | Stage::Cleanup)
    }

    /// Whether the switch drops a foreign key of any table as a dependent.
    pub fn drops_key(&self, table: u64, oid: u32) -> bool {
        self.drops.iter().any(|part| part.keys.contains(&KeyAddress { table, oid }))
    }
}
