//! `PARTITION BY`, in CREATE TABLE and ALTER TABLE.

use std::fmt::{self, Display, Formatter};

use super::list::list;
use super::{Expr, Ident, TableOrIndex};

/// `PARTITION BY LIST | RANGE (columns) (partitions)`.
#[derive(Clone, Debug)]
pub struct PartitionBy {
    /// The columns whose values select the partition.
    pub columns: Vec<Ident>,
    /// At least one partition; all are lists, or all are ranges.
    pub partitions: Vec<Partition>,
}

/// `PARTITION name VALUES ... [PARTITION BY ...]`.
#[derive(Clone, Debug)]
pub struct Partition {
    /// The name.
    pub name: Ident,
    /// The values that select its rows.
    pub values: PartitionValues,
    /// Its subpartitions.
    pub partition_by: Option<PartitionBy>,
}

/// The values of a partition, as tuples.
#[derive(Clone, Debug)]
pub enum PartitionValues {
    /// `IN (tuple, ...)`.
    List(Vec<Vec<PartitionValue>>),
    /// `FROM tuple TO tuple`.
    Range([Vec<PartitionValue>; 2]),
}

/// One element of a tuple.
#[derive(Clone, Debug)]
pub enum PartitionValue {
    /// An expression, which must be constant.
    Expr(Box<Expr>),
    /// `DEFAULT`.
    Default,
    /// `MINVALUE`.
    Min,
    /// `MAXVALUE`.
    Max,
}

/// `ALTER TABLE | INDEX ... PARTITION BY`.
#[derive(Clone, Debug)]
pub struct Repartition {
    /// The table or index.
    pub of: TableOrIndex,
    /// `IF EXISTS`.
    pub if_exists: bool,
    /// `None` for `PARTITION BY NOTHING`.
    pub partition_by: Option<PartitionBy>,
}

impl Display for PartitionBy {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let ranges = self.partitions.iter().any(|p| matches!(p.values, PartitionValues::Range(_)));
        write!(f, "PARTITION BY {} (", if ranges { "RANGE" } else { "LIST" })?;
        list(f, &self.columns)?;
        f.write_str(") (")?;
        list(f, &self.partitions)?;
        f.write_str(")")
    }
}

struct Tuple<'a>(&'a [PartitionValue]);

impl Display for Tuple<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str("(")?;
        list(f, self.0)?;
        f.write_str(")")
    }
}

impl Display for Partition {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "PARTITION {} VALUES ", self.name)?;
        match &self.values {
            PartitionValues::List(tuples) => {
                f.write_str("IN (")?;
                list(f, tuples.iter().map(|tuple| Tuple(tuple)))?;
                f.write_str(")")?;
            }
            PartitionValues::Range([from, to]) => {
                write!(f, "FROM {} TO {}", Tuple(from), Tuple(to))?;
            }
        }
        self.partition_by.iter().try_for_each(|by| write!(f, " {by}"))
    }
}

impl Display for PartitionValue {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Expr(expr) => expr.fmt(f),
            Self::Default => f.write_str("DEFAULT"),
            Self::Min => f.write_str("MINVALUE"),
            Self::Max => f.write_str("MAXVALUE"),
        }
    }
}

impl Display for Repartition {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let (table, exists) = (&self.of.table, if self.if_exists { "IF EXISTS " } else { "" });
        match &self.of.index {
            Some(index) => write!(f, "ALTER INDEX {exists}{table}@{index} ")?,
            None => write!(f, "ALTER TABLE {exists}{table} ")?,
        }
        match &self.partition_by {
            Some(by) => by.fmt(f),
            None => f.write_str("PARTITION BY NOTHING"),
        }
    }
}
