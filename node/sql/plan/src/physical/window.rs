//! The plan of a window function.

use crdb_sql_expr::func::agg::AggKind;
use crdb_sql_expr::{Expr, SortKey};
use crdb_sqlfront::ast::{FrameBound, FrameExclusion, FrameUnits};
use crdb_value::SqlType;

/// A call of a window function.
#[derive(Clone, Debug)]
pub struct Window {
    pub function: WindowFunction,
    pub args: Vec<Expr>,
    /// The FILTER of an aggregate.
    pub filter: Option<Expr>,
    /// The keys of PARTITION BY, then those of ORDER BY.
    pub keys: Vec<SortKey>,
    /// The number of leading `keys` that come from PARTITION BY.
    pub partitioning: usize,
    pub frame: Frame,
    /// The largest value of a ranking without partitions whose rows are needed.
    pub last_rank: Option<i64>,
}

impl Window {
    /// Whether it can return rows before its input has ended.
    pub fn streams(&self) -> bool {
        match self.function {
            _ if self.partitioning > 0 => true,
            WindowFunction::Ranking(_) | WindowFunction::Lag | WindowFunction::Lead => true,
            function => {
                let has_order = self.frame.units == FrameUnits::Rows || !self.keys.is_empty();
                has_order
                    && self.frame.end != FrameBound::UnboundedFollowing
                    && !function.needs_row_count()
            }
        }
    }
}

/// A window function.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WindowFunction {
    Ranking(Ranking),
    PercentRank,
    CumeDist,
    Ntile,
    Lag,
    Lead,
    FirstValue,
    LastValue,
    NthValue,
    Aggregate { kind: AggKind, arg_type: SqlType, result: SqlType },
}

impl WindowFunction {
    /// Whether its values depend on the size of the partition.
    pub fn needs_row_count(self) -> bool {
        matches!(self, Self::PercentRank | Self::CumeDist | Self::Ntile)
    }

    /// Looks up a function that requires an OVER clause.
    pub fn named(name: &str) -> Option<Self> {
        Some(match name {
            "row_number" => Self::Ranking(Ranking::RowNumber),
            "rank" => Self::Ranking(Ranking::Rank),
            "dense_rank" => Self::Ranking(Ranking::DenseRank),
            "percent_rank" => Self::PercentRank,
            "cume_dist" => Self::CumeDist,
            "ntile" => Self::Ntile,
            "lag" => Self::Lag,
            "lead" => Self::Lead,
            "first_value" => Self::FirstValue,
            "last_value" => Self::LastValue,
            "nth_value" => Self::NthValue,
            _ => return None,
        })
    }
}

/// A window function that depends only on the rows before the current one, so it needs no buffer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ranking {
    RowNumber,
    Rank,
    DenseRank,
}

/// The rows of its partition that a function sees from the current row.
#[derive(Clone, Debug, PartialEq)]
pub struct Frame {
    pub units: FrameUnits,
    pub start: FrameBound<Expr>,
    pub end: FrameBound<Expr>,
    pub exclusion: FrameExclusion,
    /// Present if the unit is RANGE and a bound has an offset.
    pub arithmetic: Option<RangeArithmetic>,
}

impl Default for Frame {
    /// Returns the frame of a window without a frame clause.
    fn default() -> Self {
        Self {
            units: FrameUnits::Range,
            start: FrameBound::UnboundedPreceding,
            end: FrameBound::CurrentRow,
            exclusion: FrameExclusion::NoOthers,
            arithmetic: None,
        }
    }
}

/// The expressions that turn an ORDER BY key and an offset into a bound of a RANGE frame.
#[derive(Clone, Debug, PartialEq)]
pub struct RangeArithmetic {
    /// Converts the key in column 0 to a type in which adding an offset does not wrap or overflow.
    pub widen: Expr,
    /// Adds the offset in column 1 to the widened key in column 0.
    pub add: Expr,
    pub subtract: Expr,
}
