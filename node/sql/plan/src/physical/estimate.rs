//! Estimates of row counts and costs, from table statistics or, without them, from defaults.
//!
//! A plan serves all values of its parameters, so no estimate depends on a value. The unit of cost
//! is one row read in a scan.
#![expect(clippy::cast_precision_loss, reason = "estimates are approximate")]

use crdb_sql_catalog::elements::ColumnStatistics;
use crdb_sql_expr::{CmpOp, Expr};

use super::key_space::KeySpace;
use super::{Access, JoinKind, Plan, Scan};

/// The assumed rows of a table without statistics, and of a source that is not a table.
const DEFAULT_ROWS: f64 = 1000.0;
/// The size below which statistics are ignored. Such a table may have grown many times over.
const SMALL_TABLE_ROWS: u64 = 100;
/// The assumed number of values in an array parameter or a subquery's result.
const LIST_VALUES: f64 = 10.0;
/// The assumed share of rows that equal one value.
const EQUAL_SHARE: f64 = 0.01;
/// The assumed share of rows that pass one bound of a range.
const BOUND_SHARE: f64 = 0.1;
/// The assumed share of rows that pass any other condition.
const OTHER_SHARE: f64 = 0.5;
/// The cost of seeking to a key.
pub(super) const SEEK_COST: f64 = 4.0;
/// The cost of adding a row to a hash table or a sort.
pub(super) const BUFFER_COST: f64 = 1.0;

impl Scan {
    pub(super) fn table_rows(&self) -> f64 {
        let statistics = self.table.elements.statistics.as_ref();
        statistics.map_or(DEFAULT_ROWS, |it| it.rows.max(SMALL_TABLE_ROWS) as f64)
    }

    fn statistics(&self, value: &Expr) -> Option<&ColumnStatistics> {
        let Expr::Column(at) = value else { return None };
        let id = self.table.columns.get(*at)?.id;
        let statistics =
            self.table.elements.statistics.as_ref().filter(|it| it.rows >= SMALL_TABLE_ROWS)?;
        statistics.columns.iter().find(|it| it.column == id)
    }

    /// Returns the share of rows in which `value` equals a given constant.
    pub(super) fn equal_share(&self, value: &Expr) -> f64 {
        let column = if let Expr::Column(at) = value { self.table.columns.get(*at) } else { None };
        let is_unique = column.is_some_and(|column| {
            self.table.is_primary_key(&[column.id])
                || self.indexes.iter().any(|index| index.layout.desc.is_unique_on(&[column.id]))
        });
        match self.statistics(value) {
            _ if is_unique => 1.0 / self.table_rows(),
            Some(it) => (1.0 - self.null_share(value)) / it.distinct.max(1) as f64,
            None => EQUAL_SHARE,
        }
    }

    fn null_share(&self, value: &Expr) -> f64 {
        self.statistics(value).map_or(EQUAL_SHARE, |it| it.nulls as f64 / self.table_rows())
    }

    /// Returns the share of rows that satisfy a condition.
    pub(super) fn share(&self, condition: &Expr) -> f64 {
        let share = match condition {
            Expr::And(a, b) => self.share(a) * self.share(b),
            Expr::Or(a, b) => self.share(a) + self.share(b),
            Expr::Compare(CmpOp::Eq, a, b) => {
                self.equal_share(if a.is_row_independent() { b } else { a })
            }
            Expr::Compare(CmpOp::NotEq, ..) => OTHER_SHARE,
            Expr::Compare(..) => BOUND_SHARE,
            Expr::InList { expr, list, negated: false } => {
                self.equal_share(expr) * list.len() as f64
            }
            Expr::Quantified { left, op: CmpOp::Eq, all: false, .. } => {
                self.equal_share(left) * LIST_VALUES
            }
            Expr::IsNull(value, false) => self.null_share(value),
            _ => OTHER_SHARE,
        };
        share.min(1.0)
    }

    /// Returns the number of rows that satisfy all conditions.
    pub(super) fn estimated_rows(&self) -> f64 {
        if self.constraint.is_single_key(self.key_space()) {
            return 1.0;
        }
        let share: f64 = self.conditions.iter().map(|it| self.share(it)).product();
        (self.table_rows() * share).max(1.0)
    }

    /// Returns the cost of reading `entries` keys in `spans` spans under each prefix.
    pub(super) fn read_cost(&self, space: KeySpace<'_>, spans: f64, entries: f64) -> f64 {
        let per_entry = if self.is_index_join() { 1.0 + SEEK_COST } else { 1.0 };
        spans * space.prefix_count() as f64 * SEEK_COST + entries * per_entry
    }

    /// Returns the number of entries in the index that the scan reads.
    pub(super) fn index_entries(&self) -> f64 {
        let predicate = self.index().and_then(|index| index.predicate.as_ref());
        self.table_rows() * predicate.map_or(1.0, |it| self.share(it).min(BOUND_SHARE))
    }

    /// Returns the cost of reading all rows of the scan.
    pub(super) fn cost(&self) -> f64 {
        if let Access::Union(branches) = &self.access {
            return branches
                .iter()
                .map(|it| it.cost() + it.estimated_rows() * (BUFFER_COST + SEEK_COST))
                .sum();
        }
        let space = self.key_space();
        let (mut spans, mut entries) = (1.0, self.index_entries());
        for (count, value) in self.constraint.value_counts().zip(&space.key()) {
            let values = count.map_or(LIST_VALUES, |count| count.max(1) as f64);
            let share =
                if count == Some(0) { self.null_share(value) } else { self.equal_share(value) };
            spans *= values;
            entries *= (share * values).min(1.0);
        }
        for _ in 0..self.constraint.bound_count() {
            entries *= BOUND_SHARE;
        }
        // A point lookup reads no further key, whatever the statistics say.
        if self.constraint.is_point_lookup(space) {
            return self.read_cost(space, spans, 0.0)
                + spans * f64::from(u8::from(self.is_index_join()));
        }
        self.read_cost(space, spans, entries.max(spans))
    }
}

impl Plan {
    /// Estimates the number of rows.
    pub(super) fn estimated_rows(&self) -> f64 {
        crdb_value::stack::maybe_grow(|| match self {
            Self::Scan(scan) => scan.estimated_rows(),
            Self::Values(rows) => rows.len() as f64,
            Self::Aggregate { groups, .. } if groups.is_empty() => 1.0,
            Self::Limit { input, limit: Some(limit), .. } => {
                input.estimated_rows().min(limit_rows(limit))
            }
            Self::Filter { input, .. } | Self::Aggregate { input, .. } => {
                (input.estimated_rows() * OTHER_SHARE).max(1.0)
            }
            Self::Project { input, .. }
            | Self::Sort { input, .. }
            | Self::Apply { input, .. }
            | Self::Barrier(input)
            | Self::Distinct { input, .. } => input.estimated_rows(),
            Self::Join(join) => {
                let (left, right) = (join.left.estimated_rows(), join.right.estimated_rows());
                let key =
                    |(l, r): &(Expr, Expr)| join.left.equal_share(l).min(join.right.equal_share(r));
                let rows = left * right * join.keys.iter().map(key).fold(1.0, f64::min);
                rows.max(if join.kind == JoinKind::Inner { 1.0 } else { left })
            }
            _ => DEFAULT_ROWS,
        })
    }

    /// Returns the share of a table's rows in which `value` equals a given constant, or 1 if the
    /// plan is not a scan.
    pub(super) fn equal_share(&self, value: &Expr) -> f64 {
        if let Self::Scan(scan) = self { scan.equal_share(value) } else { 1.0 }
    }
}

/// Returns the number of rows that a LIMIT is assumed to need.
pub(super) fn limit_rows(limit: &Expr) -> f64 {
    match limit {
        Expr::Const(crdb_value::Datum::Int(rows)) => *rows as f64,
        _ => LIST_VALUES,
    }
}
