//! The kinds of aggregates.

use crdb_value::Semantics;

/// An aggregate function.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AggKind {
    CountRows,
    Count,
    Sum,
    /// A `sum` that is rounded to a `real` after each row.
    SumReal,
    Avg,
    Min(Semantics),
    Max(Semantics),
    BoolAnd,
    BoolOr,
    StringAgg,
    ArrayAgg,
    /// `jsonb_agg`, or by its result type `json_agg`.
    JsonAgg(Semantics),
    /// `jsonb_object_agg`, or by its result type `json_object_agg`.
    JsonObjectAgg(Semantics),
    BitAnd,
    BitOr,
    BitXor,
    StddevSamp,
    StddevPop,
    VarSamp,
    VarPop,
    Regression(Regression),
    /// It gets its rows sorted, as do the percentiles. Their second argument is the fraction.
    Mode,
    PercentileCont,
    PercentileDisc,
    /// Its first argument tells whether a row sorts before the hypothetical one, and is NULL for a
    /// peer.
    Hypothetical(Hypothetical),
    /// Any non-NULL value, for a column that is constant within its group.
    AnyNotNull,
}

impl AggKind {
    /// Whether it is `min` or `max`.
    pub fn is_extreme(self) -> bool {
        matches!(self, Self::Min(_) | Self::Max(_))
    }

    /// Whether it keeps all its rows until the end.
    pub(super) fn collects(self) -> bool {
        use AggKind::{ArrayAgg, JsonAgg, JsonObjectAgg, Mode, PercentileCont, PercentileDisc};
        matches!(
            self,
            ArrayAgg | JsonAgg(_) | JsonObjectAgg(_) | Mode | PercentileCont | PercentileDisc
        )
    }

    /// Whether its result shows the order of its rows.
    pub fn shows_order(self) -> bool {
        self.collects() || self == Self::StringAgg
    }

    /// Whether its result for no rows is NULL.
    pub fn is_null_without_rows(self) -> bool {
        !matches!(
            self,
            Self::Count
                | Self::CountRows
                | Self::Regression(Regression::Count)
                | Self::Hypothetical(_)
        )
    }
}

/// A statistic of pairs `(y, x)`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Regression {
    Correlation,
    CovariancePop,
    CovarianceSamp,
    AverageX,
    AverageY,
    Count,
    Intercept,
    R2,
    Slope,
    Sxx,
    Sxy,
    Syy,
}

/// The window function whose value a row would have if it were added.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hypothetical {
    /// With DISTINCT, it is `dense_rank`.
    Rank,
    PercentRank,
    CumeDist,
}
