//! The objects that administrative and SHOW statements refer to.

use std::fmt::{self, Display, Formatter};

use super::{Ident, ObjectName};

/// A table, or one index of it.
#[derive(Clone, Debug)]
pub struct TableOrIndex {
    /// The table.
    pub table: ObjectName,
    /// The index, when one was named.
    pub index: Option<Ident>,
}

impl Display for TableOrIndex {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match &self.index {
            None => write!(f, "TABLE {}", self.table),
            Some(index) => write!(f, "INDEX {}@{index}", self.table),
        }
    }
}

/// The object that a zone configuration belongs to.
#[derive(Clone, Debug)]
pub enum ZoneTarget {
    /// `RANGE name`: a built-in zone.
    Range(Ident),
    /// `DATABASE d`.
    Database(Ident),
    /// `TABLE t`.
    Table(ObjectName),
    /// `INDEX t@i`.
    Index(TableOrIndex),
    /// `PARTITION p OF TABLE t`, `PARTITION p OF INDEX t@i`.
    Partition {
        /// The partition.
        name: Ident,
        /// The partitioned table or index.
        of: TableOrIndex,
        /// Whether `t@*` was written, which means the partition of every index.
        every_index: bool,
    },
}

impl Display for ZoneTarget {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Range(name) => write!(f, "RANGE {name}"),
            Self::Database(name) => write!(f, "DATABASE {name}"),
            Self::Table(name) => write!(f, "TABLE {name}"),
            Self::Index(TableOrIndex { table, index: None }) => write!(f, "INDEX {table}"),
            Self::Index(of) => of.fmt(f),
            Self::Partition { name, of, every_index: true } => {
                write!(f, "PARTITION {name} OF INDEX {}@*", of.table)
            }
            Self::Partition { name, of, .. } => write!(f, "PARTITION {name} OF {of}"),
        }
    }
}
