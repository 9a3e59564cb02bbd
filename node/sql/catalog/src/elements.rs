//! The elements of a table besides its columns and primary key, in their stored form: secondary
//! indexes, constraints and statistics. All are written from `Version::INDEXES` on.
//!
//! Elements name columns by id, and hold expressions as SQL. Their OIDs come from the counter of
//! descriptor ids.

use bytes::Bytes;
use crdb_sqlfront::ast::{ConstraintTiming, ReferentialAction};
use prost::{Enumeration, Message};

use super::alteration::Alteration;
use super::comment::TableComment;
use super::distribution::Distribution;
use super::policy::RowSecurity;
use super::stored_partitions::{PartitionKey, PartitionOf};
use super::stored_regions::Home;
use super::view::ViewDesc;

/// All elements of a table.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Elements {
    #[prost(message, repeated, tag = "1")]
    pub indexes: Vec<SecondaryIndex>,
    #[prost(message, repeated, tag = "2")]
    pub checks: Vec<Check>,
    #[prost(message, repeated, tag = "3")]
    pub foreign_keys: Vec<ForeignKey>,
    /// The job that is adding or dropping elements. A table has at most one.
    #[prost(int64, optional, tag = "4")]
    pub job: Option<i64>,
    #[prost(message, optional, tag = "5")]
    pub statistics: Option<Statistics>,
    #[prost(message, optional, tag = "6")]
    pub rewrite: Option<Rewrite>,
    /// The ids of the dropped columns that take no `attnum`. Old rows may still hold their values.
    #[prost(uint32, repeated, tag = "7")]
    pub dropped_columns: Vec<u32>,
    /// The ALTER TABLE that the job runs. Written from `Version::MIGRATIONS` on, like the next.
    #[prost(message, optional, boxed, tag = "8")]
    pub alteration: Option<Box<Alteration>>,
    /// The highest id that a DROP COLUMN has removed.
    #[prost(uint32, tag = "9")]
    pub last_dropped_column: u32,
    /// The comments on the table and its parts. Those on dropped parts are not stored.
    #[prost(message, repeated, tag = "11")]
    pub comments: Vec<TableComment>,
    /// Whether the TRUNCATE for which the table is offline also restarts its sequences. Written
    /// from `Version::V0_2` on.
    #[prost(bool, tag = "12")]
    pub restarts_sequences: bool,
    /// Written from `Version::V0_2` on.
    #[prost(message, optional, tag = "13")]
    pub row_security: Option<RowSecurity>,
    /// Written from `Version::V0_2` on.
    #[prost(message, optional, tag = "14")]
    pub home: Option<Home>,
    /// The query that fills the table, if it is a materialized view. Written from `Version::V0_2`
    /// on.
    #[prost(message, optional, boxed, tag = "20")]
    pub materialized: Option<Box<ViewDesc>>,
    /// Whether it is a materialized view that cannot be read before its next refresh. Written from
    /// `Version::V0_2` on.
    #[prost(bool, tag = "21")]
    pub is_unpopulated: bool,
    /// The key, if it is a partitioned table. Written from `Version::V0_2` on.
    #[prost(message, optional, tag = "30")]
    pub partition_key: Option<PartitionKey>,
    /// Its table and bound, if it is a partition. Written from `Version::V0_2` on.
    #[prost(message, optional, boxed, tag = "31")]
    pub partition_of: Option<Box<PartitionOf>>,
}

/// A change of the primary key or the partitions. While it lasts, writes also maintain a second
/// layout of the table: first the new one and, after the switch, the old one.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Rewrite {
    /// The descriptor of the second layout. It has the same columns as the table.
    #[prost(bytes = "bytes", tag = "1")]
    pub layout: Bytes,
    /// The state of all indexes of the second layout.
    #[prost(enumeration = "IndexState", tag = "2")]
    pub state: i32,
    /// The hidden key column that is dropped with the old layout.
    #[prost(uint32, optional, tag = "3")]
    pub dropped_column: Option<u32>,
    /// Whether the partitions change.
    #[prost(bool, tag = "4")]
    pub repartitions: bool,
}

impl IndexState {
    /// Whether statements add entries.
    pub fn is_written(self) -> bool {
        matches!(self, Self::Public | Self::WriteOnly | Self::DropWriteOnly)
    }

    /// Whether the index is being added.
    pub fn is_building(self) -> bool {
        matches!(self, Self::Planned | Self::DeleteOnly | Self::WriteOnly)
    }

    /// Returns the state of the next catalog version, or `None` if that removes the index.
    pub fn next(self) -> Option<Self> {
        match self {
            Self::Planned => Some(Self::DeleteOnly),
            Self::DeleteOnly => Some(Self::WriteOnly),
            Self::WriteOnly | Self::Public => Some(Self::Public),
            Self::DropWriteOnly => Some(Self::DropDeleteOnly),
            Self::DropDeleteOnly => None,
        }
    }

    /// Returns the state after a step, or `None` if the step removes the index.
    pub fn after_step(self, reverts: bool) -> Option<Self> {
        match self {
            // No statement has added an entry yet.
            Self::Planned | Self::DeleteOnly if reverts => None,
            Self::WriteOnly if reverts => Some(Self::DropDeleteOnly),
            state => state.next(),
        }
    }
}

/// The schema change state of a secondary index. Adjacent states can be in use at the same time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Enumeration)]
#[repr(i32)]
pub enum IndexState {
    /// Read and written.
    Public = 0,
    /// Not touched by statements, while its ranges move to the zones of the table's partitions.
    Planned = 1,
    /// Entries are deleted but not added.
    DeleteOnly = 2,
    /// Written but not read, while the backfill runs.
    WriteOnly = 3,
    /// Like `WriteOnly`, in a drop.
    DropWriteOnly = 4,
    /// Like `DeleteOnly`, in a drop.
    DropDeleteOnly = 5,
}

/// A secondary index.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct SecondaryIndex {
    /// The index id in keys. TRUNCATE and a change of the primary index allocate a new one.
    #[prost(uint64, tag = "1")]
    pub id: u64,
    #[prost(uint32, tag = "2")]
    pub oid: u32,
    #[prost(string, tag = "3")]
    pub name: String,
    #[prost(enumeration = "IndexState", tag = "4")]
    pub state: i32,
    #[prost(bool, tag = "5")]
    pub unique: bool,
    /// Whether it was declared as a UNIQUE constraint.
    #[prost(bool, tag = "6")]
    pub is_constraint: bool,
    #[prost(message, repeated, tag = "7")]
    pub key: Vec<IndexKeyPart>,
    /// The columns of INCLUDE.
    #[prost(uint32, repeated, tag = "8")]
    pub stored: Vec<u32>,
    /// The condition of a partial index.
    #[prost(string, optional, tag = "9")]
    pub predicate: Option<String>,
    /// The subzone number for the index's own zone configuration.
    #[prost(uint32, tag = "10")]
    pub subzone: u32,
    /// Whether it keeps the declared primary key unique, because the values of the implicit
    /// partition columns cannot be listed. It then has the primary key's name, and the catalog
    /// hides it.
    #[prost(bool, tag = "11")]
    pub backs_primary_key: bool,
}

/// A column or expression in the key of a secondary index.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct IndexKeyPart {
    /// The column, or 0 for an expression.
    #[prost(uint32, tag = "1")]
    pub column: u32,
    #[prost(string, optional, tag = "2")]
    pub expression: Option<String>,
    #[prost(uint32, tag = "3")]
    pub type_oid: u32,
    #[prost(bool, tag = "4")]
    pub descending: bool,
    /// The declared operator class. It changes nothing, because strings always compare by bytes.
    #[prost(string, optional, tag = "5")]
    pub operator_class: Option<String>,
}

/// The state of a CHECK or FOREIGN KEY constraint. New rows must satisfy it in every state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Enumeration)]
#[repr(i32)]
pub enum Validity {
    /// All rows satisfy it.
    Valid = 0,
    /// It was added with NOT VALID.
    NotValid = 1,
    /// A job checks the existing rows, and removes the constraint if that fails.
    Adding = 2,
    /// A job checks the existing rows, and restores `NotValid` if that fails.
    Validating = 3,
}

impl Validity {
    /// Whether a job has yet to check the existing rows.
    pub fn is_pending(self) -> bool {
        matches!(self, Self::Adding | Self::Validating)
    }

    /// Returns the state after a step, or `None` if the step removes the constraint.
    pub fn after_step(self, reverts: bool) -> Option<Self> {
        match self {
            Self::Adding if reverts => None,
            Self::Validating if reverts => Some(Self::NotValid),
            Self::Adding | Self::Validating => Some(Self::Valid),
            other => Some(other),
        }
    }
}

/// A CHECK constraint.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Check {
    #[prost(uint32, tag = "1")]
    pub oid: u32,
    #[prost(string, tag = "2")]
    pub name: String,
    #[prost(enumeration = "Validity", tag = "3")]
    pub validity: i32,
    #[prost(string, tag = "4")]
    pub expression: String,
    /// The columns that the expression reads.
    #[prost(uint32, repeated, tag = "5")]
    pub columns: Vec<u32>,
}

/// A FOREIGN KEY constraint, stored with the referencing table, the *child*.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct ForeignKey {
    #[prost(uint32, tag = "1")]
    pub oid: u32,
    #[prost(string, tag = "2")]
    pub name: String,
    #[prost(enumeration = "Validity", tag = "3")]
    pub validity: i32,
    #[prost(uint32, repeated, tag = "4")]
    pub columns: Vec<u32>,
    /// The referenced table.
    #[prost(uint64, tag = "5")]
    pub parent: u64,
    #[prost(uint32, repeated, tag = "6")]
    pub parent_columns: Vec<u32>,
    #[prost(bool, tag = "7")]
    pub match_full: bool,
    #[prost(enumeration = "KeyAction", tag = "8")]
    pub on_delete: i32,
    #[prost(enumeration = "KeyAction", tag = "9")]
    pub on_update: i32,
    #[prost(bool, tag = "10")]
    pub deferrable: bool,
    #[prost(bool, tag = "11")]
    pub initially_deferred: bool,
    /// Whether a new row takes its region from its parent. Written from `Version::V0_2` on.
    #[prost(bool, tag = "12")]
    pub infers_region: bool,
}

/// The stored form of a referential action.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Enumeration)]
#[repr(i32)]
pub enum KeyAction {
    NoAction = 0,
    Restrict = 1,
    Cascade = 2,
    SetNull = 3,
    SetDefault = 4,
}

impl From<ReferentialAction> for KeyAction {
    fn from(action: ReferentialAction) -> Self {
        match action {
            ReferentialAction::NoAction => Self::NoAction,
            ReferentialAction::Restrict => Self::Restrict,
            ReferentialAction::Cascade => Self::Cascade,
            ReferentialAction::SetNull => Self::SetNull,
            ReferentialAction::SetDefault => Self::SetDefault,
        }
    }
}

impl ForeignKey {
    pub fn with_timing(self, timing: ConstraintTiming) -> Self {
        Self {
            deferrable: timing != ConstraintTiming::NotDeferrable,
            initially_deferred: timing == ConstraintTiming::InitiallyDeferred,
            ..self
        }
    }
}

/// The result of the last ANALYZE of a table.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Statistics {
    #[prost(uint64, tag = "1")]
    pub rows: u64,
    #[prost(uint64, tag = "2")]
    pub collected_nanos: u64,
    #[prost(message, repeated, tag = "3")]
    pub columns: Vec<ColumnStatistics>,
    /// Written from `Version::V0_2` on.
    #[prost(message, repeated, tag = "4")]
    pub expressions: Vec<ExpressionStatistics>,
}

/// The statistics of an expression in the key of an index.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct ExpressionStatistics {
    /// The expression as the index stores it. After a rename it matches none.
    #[prost(string, tag = "1")]
    pub text: String,
    /// The statistics of its values, with the column 0.
    #[prost(message, required, tag = "2")]
    pub values: ColumnStatistics,
}

/// The statistics of one column.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct ColumnStatistics {
    #[prost(uint32, tag = "1")]
    pub column: u32,
    /// The estimated number of distinct values other than NULL.
    #[prost(uint64, tag = "2")]
    pub distinct: u64,
    #[prost(uint64, tag = "3")]
    pub nulls: u64,
    /// Written from `Version::V0_2` on.
    #[prost(message, optional, tag = "4")]
    pub distribution: Option<Distribution>,
}

impl Elements {
    /// Lists the indexes that statements may read.
    pub fn public_indexes(&self) -> impl Iterator<Item = &SecondaryIndex> + Clone {
        self.indexes.iter().filter(|index| index.state() == IndexState::Public)
    }

    /// Lists the public indexes that users declared.
    pub fn visible_indexes(&self) -> impl Iterator<Item = &SecondaryIndex> {
        self.public_indexes().filter(|index| !index.backs_primary_key)
    }

    /// Lists the names of all indexes and constraints.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        let constraints = self.checks.iter().map(|it| &it.name);
        let constraints = constraints.chain(self.foreign_keys.iter().map(|it| &it.name));
        self.indexes.iter().map(|it| &it.name).chain(constraints).map(String::as_str)
    }

    /// Lists the names of the constraints. An index that is none may have one of them too.
    pub fn constraint_names(&self) -> impl Iterator<Item = &str> {
        let unique = self.indexes.iter().filter(|it| it.is_constraint).map(|it| &it.name);
        let checks = self.checks.iter().map(|it| &it.name);
        unique.chain(checks).chain(self.foreign_keys.iter().map(|it| &it.name)).map(String::as_str)
    }

    /// Lists the OIDs of all indexes and constraints.
    pub fn oids(&self) -> impl Iterator<Item = u32> {
        let constraints = self.checks.iter().map(|it| it.oid);
        let constraints = constraints.chain(self.foreign_keys.iter().map(|it| it.oid));
        self.indexes.iter().map(|it| it.oid).chain(constraints)
    }

    /// Whether a job is adding something that it would have to remove if it failed.
    pub fn has_additions(&self) -> bool {
        self.has_pending_constraints()
            || self.states().any(IndexState::is_building)
            || self.pending_alteration().is_some()
    }

    /// Returns the table's ALTER TABLE, if that has neither taken effect nor failed.
    pub fn pending_alteration(&self) -> Option<&Alteration> {
        self.alteration.as_deref().filter(|it| it.is_pending())
    }

    /// Whether a new index or layout is not written yet.
    pub fn is_preparing(&self) -> bool {
        self.states().any(|state| matches!(state, IndexState::Planned | IndexState::DeleteOnly))
    }

    /// Whether a job has yet to validate a constraint.
    pub fn has_pending_constraints(&self) -> bool {
        self.checks.iter().any(|it| it.validity().is_pending())
            || self.foreign_keys.iter().any(|it| it.validity().is_pending())
            || self.partition_of.as_ref().is_some_and(|it| it.is_validating)
    }

    /// Whether the next step of a job needs a pass over the rows.
    pub fn needs_row_pass(&self) -> bool {
        self.has_pending_constraints()
            || self.states().any(|state| state == IndexState::WriteOnly)
            || self.pending_alteration().is_some_and(Alteration::reads_rows) && !self.is_preparing()
    }

    /// Lists the states of the indexes and of the second layout.
    pub fn states(&self) -> impl Iterator<Item = IndexState> {
        self.indexes
            .iter()
            .map(SecondaryIndex::state)
            .chain(self.rewrite.iter().map(Rewrite::state))
    }

    /// Whether a job has to finish a change of an element.
    pub fn is_changing(&self) -> bool {
        self.has_pending_constraints()
            || self.states().any(|state| state != IndexState::Public)
            || self.alteration.is_some()
    }
}

impl SecondaryIndex {
    /// Whether the index makes exactly these columns unique in all rows, in any order.
    pub fn is_unique_on(&self, columns: &[u32]) -> bool {
        self.unique
            && self.predicate.is_none()
            && self.key.len() == columns.len()
            && columns.iter().all(|id| self.key.iter().any(|part| part.column == *id))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_form_of_statistics_is_frozen() {
        let stored =
            b"\x08\x09\x10\x01\x1a\x04\x08\x01\x10\x09\x22\x17\x0a\x02-a\x12\x11\x10\x03\x18\x02\
            \x22\x0b\x08\x07\x12\x04\x05\0\0\0\x1a\x01\x04";
        let distribution =
            Distribution { sampled: 7, frequent: vec![5], counts: vec![4], ..Default::default() };
        let values =
            ColumnStatistics { column: 0, distinct: 3, nulls: 2, distribution: Some(distribution) };
        let statistics = Statistics {
            rows: 9,
            collected_nanos: 1,
            columns: vec![ColumnStatistics { column: 1, distinct: 9, ..Default::default() }],
            expressions: vec![ExpressionStatistics { text: "-a".to_owned(), values }],
        };
        assert_eq!(Statistics::decode(&stored[..]), Ok(statistics));
    }
}
