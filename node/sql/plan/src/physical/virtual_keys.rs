//! Conditions and join keys that select the objects which a virtual table has to list.
//!
//! Invariant: they only save work. The filters and joins stay in the plan and check every row.

use crdb_sql_catalog::VirtualDesc;
use crdb_sql_expr::{CmpOp, EvalCtx, Expr};
use crdb_value::Datum;

use super::{JoinKind, JoinStrategy, Plan};

/// A condition that a key column of a virtual table equals one of some values.
pub struct KeyCondition<'a> {
    pub column: usize,
    /// Row-independent expressions, each of a value or of an array of values.
    values: &'a [Expr],
}

impl<'a> KeyCondition<'a> {
    /// Lists the conjuncts of `predicate` that restrict a key column of `table`.
    pub fn all(table: &VirtualDesc, predicate: &'a Expr) -> Vec<Self> {
        let of = |key: &Expr, values: &'a [Expr]| {
            let column = key.key_column().filter(|column| table.keys.contains(column))?;
            values.iter().all(Expr::is_row_independent).then_some(Self { column, values })
        };
        let one = |value: &'a Expr| std::slice::from_ref(value);
        let (mut found, mut open) = (Vec::new(), vec![predicate]);
        while let Some(condition) = open.pop() {
            match condition {
                Expr::And(a, b) => open.extend([&**a, &**b]),
                Expr::Compare(CmpOp::Eq, a, b) => found.extend(of(a, one(b)).or(of(b, one(a)))),
                Expr::InList { expr, list, negated: false } => found.extend(of(expr, list)),
                Expr::Quantified { left, op: CmpOp::Eq, array, all: false } => {
                    found.extend(of(left, one(array)));
                }
                _ => {}
            }
        }
        found
    }

    /// Evaluates the values. Returns `None` after an error, which is for the filter to report.
    pub fn values(&self, eval: &EvalCtx<'_>) -> Option<Vec<Datum>> {
        let mut values = Vec::new();
        for value in self.values {
            match value.eval(eval, &[]).ok()? {
                Datum::Array(array) => values.extend_from_slice(&array.items),
                value => values.push(value),
            }
        }
        Some(values)
    }
}

impl Plan {
    /// Whether a column is the key of a virtual table that a join above can narrow.
    pub fn is_virtual_key(&self, column: usize) -> bool {
        crdb_value::stack::maybe_grow(|| match self {
            Self::Virtual(table) => table.keys.contains(&column),
            Self::Filter { input, .. } => {
                matches!(**input, Self::Virtual(_)) && input.is_virtual_key(column)
            }
            Self::Join(join) if join.strategy == JoinStrategy::Hash => {
                let Some(column) = join.output.get(column).copied() else { return false };
                match column.checked_sub(join.left_width) {
                    None => !join.kind.keeps_right() && join.left.is_virtual_key(column),
                    Some(at) => !join.kind.keeps_left() && join.right.is_virtual_key(at),
                }
            }
            _ => false,
        })
    }

    /// Whether the rows come from virtual tables and describe only objects that a condition names.
    pub fn lists_few_objects(&self) -> bool {
        crdb_value::stack::maybe_grow(|| match self {
            Self::Filter { input, predicate } => match &**input {
                Self::Virtual(table) => !KeyCondition::all(table, predicate).is_empty(),
                input => input.lists_few_objects(),
            },
            Self::Project { input, .. }
            | Self::ProjectSet { input, .. }
            | Self::Apply { input, .. }
            | Self::Aggregate { input, .. }
            | Self::Distinct { input, .. }
            | Self::Sort { input, .. } => input.lists_few_objects(),
            Self::Join(join) => match join.kind {
                _ if matches!(join.strategy, JoinStrategy::Apply(_)) => {
                    join.left.lists_few_objects()
                }
                JoinKind::Left | JoinKind::Semi | JoinKind::Anti | JoinKind::Mark => {
                    join.left.lists_few_objects()
                }
                JoinKind::Right => join.right.lists_few_objects(),
                JoinKind::Inner if !join.keys.is_empty() => {
                    join.left.lists_few_objects() || join.right.lists_few_objects()
                }
                _ => join.left.lists_few_objects() && join.right.lists_few_objects(),
            },
            _ => false,
        })
    }
}
