//! PostgreSQL's declarative partitioning, in which each partition is a table.

use std::fmt::{self, Display, Formatter};

use super::list::list;
use super::{Expr, Ident, ObjectName, PartitionValue};

/// `PARTITION BY LIST | RANGE (columns)`, without a list of partitions.
#[derive(Clone, Debug)]
pub struct PartitionKey {
    /// `RANGE` rather than `LIST`.
    pub is_range: bool,
    /// The columns whose values select the partition.
    pub columns: Vec<Ident>,
}

/// The values of the partition key that a partition accepts.
#[derive(Clone, Debug)]
pub enum PartitionBound {
    /// `DEFAULT`.
    Default,
    /// `FOR VALUES IN (value, ...)`.
    List(Vec<Expr>),
    /// `FOR VALUES FROM (value, ...) TO (value, ...)`.
    Range([Vec<PartitionValue>; 2]),
}

/// The `PARTITION OF` clause of a CREATE TABLE, without its constraints.
#[derive(Clone, Debug)]
pub struct PartitionOf {
    /// The partitioned table.
    pub table: ObjectName,
    /// The columns that have options of their own.
    pub columns: Vec<ColumnOptions>,
    /// The bound.
    pub bound: PartitionBound,
}

/// The options that a new partition adds to an inherited column.
#[derive(Clone, Debug)]
pub struct ColumnOptions {
    /// The column.
    pub name: Ident,
    /// `NOT NULL`.
    pub not_null: bool,
    /// `DEFAULT expr`.
    pub default: Option<Expr>,
}

/// An ATTACH PARTITION or DETACH PARTITION.
#[derive(Clone, Debug)]
pub struct AlterPartitions {
    /// The partitioned table or index.
    pub name: ObjectName,
    /// `IF EXISTS`.
    pub if_exists: bool,
    /// The table or index that is attached or detached.
    pub partition: ObjectName,
    /// The action.
    pub action: PartitionAction,
}

/// The action of an [`AlterPartitions`].
#[derive(Clone, Debug)]
pub enum PartitionAction {
    /// `ALTER TABLE ... ATTACH PARTITION`.
    Attach(PartitionBound),
    /// `ALTER TABLE ... DETACH PARTITION`.
    Detach,
    /// `ALTER INDEX ... ATTACH PARTITION`.
    AttachIndex,
}

impl AlterPartitions {
    /// Returns the command tag.
    pub fn tag(&self) -> &'static str {
        match self.action {
            PartitionAction::AttachIndex => "ALTER INDEX",
            PartitionAction::Attach(_) | PartitionAction::Detach => "ALTER TABLE",
        }
    }
}

impl Display for PartitionKey {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "PARTITION BY {} (", if self.is_range { "RANGE" } else { "LIST" })?;
        list(f, &self.columns)?;
        f.write_str(")")
    }
}

impl Display for PartitionBound {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Default => return f.write_str("DEFAULT"),
            Self::List(values) => {
                f.write_str("FOR VALUES IN (")?;
                list(f, values)?;
            }
            Self::Range([from, to]) => {
                f.write_str("FOR VALUES FROM (")?;
                list(f, from)?;
                f.write_str(") TO (")?;
                list(f, to)?;
            }
        }
        f.write_str(")")
    }
}

impl Display for ColumnOptions {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.name, if self.not_null { " NOT NULL" } else { "" })?;
        self.default.iter().try_for_each(|default| write!(f, " DEFAULT {default}"))
    }
}

impl Display for AlterPartitions {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let (exists, partition) = (if self.if_exists { "IF EXISTS " } else { "" }, &self.partition);
        write!(f, "{} {exists}{} ", self.tag(), self.name)?;
        match &self.action {
            PartitionAction::Attach(bound) => write!(f, "ATTACH PARTITION {partition} {bound}"),
            PartitionAction::Detach => write!(f, "DETACH PARTITION {partition}"),
            PartitionAction::AttachIndex => write!(f, "ATTACH PARTITION {partition}"),
        }
    }
}
