//! Statements on zone configurations.

use std::fmt::{self, Display, Formatter};

use super::display::list;
use super::{Expr, Ident, ObjectName, Pos, TableOrIndex};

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

/// `ALTER ... CONFIGURE ZONE`.
#[derive(Clone, Debug)]
pub struct ConfigureZone {
    /// The object to configure.
    pub target: ZoneTarget,
    /// The change to its configuration.
    pub action: ZoneAction,
    /// The position of the statement.
    pub pos: Pos,
}

/// A change to a zone configuration.
#[derive(Clone, Debug)]
pub enum ZoneAction {
    /// `USING f = v, ...`.
    Set(Vec<ZoneField>),
    /// `USING DEFAULT`.
    Default,
    /// `DISCARD`, also `= NULL`.
    Discard,
    /// `= '<yaml>'`.
    Yaml(Expr),
}

/// A field of a zone configuration and its new value.
#[derive(Clone, Debug)]
pub struct ZoneField {
    /// The field, lower case, dots kept.
    pub name: String,
    /// The position of the name.
    pub pos: Pos,
    /// The value; `None` for `COPY FROM PARENT`.
    pub value: Option<Expr>,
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

impl Display for ConfigureZone {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "ALTER {} CONFIGURE ZONE ", self.target)?;
        match &self.action {
            ZoneAction::Set(fields) => {
                f.write_str("USING ")?;
                list(f, fields)
            }
            ZoneAction::Default => f.write_str("USING DEFAULT"),
            ZoneAction::Discard => f.write_str("DISCARD"),
            ZoneAction::Yaml(text) => write!(f, "= {text}"),
        }
    }
}

impl Display for ZoneField {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match &self.value {
            Some(value) => write!(f, "{} = {value}", self.name),
            None => write!(f, "{} = COPY FROM PARENT", self.name),
        }
    }
}
