//! Conditions and join keys that select the objects which a virtual table has to list.
//!
//! Invariant: they only save work. The filters and joins stay in the plan and check every row.

use crdb_value::{Datum, SqlType};

use super::{JoinKind, Plan};
use crate::catalog::VirtualDesc;
use crate::expr::{CmpOp, EvalCtx, Expr};

/// A condition that a key column of a virtual table equals one of some values.
pub(crate) struct KeyCondition<'a> {
    pub(crate) column: usize,
    /// Row-independent expressions, each of a value or of an array of values.
    values: &'a [Expr],
}

impl<'a> KeyCondition<'a> {
    /// Lists the conjuncts of `predicate` that restrict a key column of `table`.
    pub(crate) fn all(table: &VirtualDesc, predicate: &'a Expr) -> Vec<Self> {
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
    pub(crate) fn values(&self, eval: &EvalCtx<'_>) -> Option<Vec<Datum>> {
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

impl Expr {
    /// Returns the column that the expression reads, if it leaves a name or an OID as it is.
    pub(crate) fn key_column(&self) -> Option<usize> {
        let is_name = |ty| matches!(ty, SqlType::Name | SqlType::Text);
        let is_number = |ty: SqlType| ty.is_oid() || ty == SqlType::Int8;
        match self {
            Self::Column(at) => Some(*at),
            Self::Cast { expr, from, to, .. }
                if is_name(*from) && to.ty == SqlType::Text
                    || is_number(*from) && is_number(to.ty) =>
            {
                if let Self::Column(at) = **expr {
                    Some(at)
                } else {
                    None
                }
            }
            _ => None,
        }
    }
}

impl Plan {
    /// Whether a column is the key of a virtual table that a join above can narrow.
    pub(crate) fn is_virtual_key(&self, column: usize) -> bool {
        crdb_value::stack::maybe_grow(|| match self {
            Self::Virtual(table) => table.keys.contains(&column),
            Self::Filter { input, .. } => {
                matches!(**input, Self::Virtual(_)) && input.is_virtual_key(column)
            }
            Self::Join(join) => match (column.checked_sub(join.left_width), join.kind) {
                (None, JoinKind::Inner | JoinKind::Left) => join.left.is_virtual_key(column),
                (Some(at), JoinKind::Inner | JoinKind::Right) => join.right.is_virtual_key(at),
                _ => false,
            },
            _ => false,
        })
    }

    /// Whether the rows come from virtual tables and describe only objects that a condition names.
    pub(crate) fn lists_few_objects(&self) -> bool {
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
            Self::LateralJoin(join) => join.left.lists_few_objects(),
            Self::Join(join) => match join.kind {
                JoinKind::Left => join.left.lists_few_objects(),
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
