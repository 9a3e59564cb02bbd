//! The limit that a condition on `row_number()` puts on the input of its window.

use crdb_sql_expr::{CmpOp, Expr};
use crdb_value::Datum;

use crate::logical::{ColumnId, ColumnIds, Node, Op, Query};
use crate::physical::{Ranking, WindowFunction};

/// Reads only the first rows of a window without partitions, if a condition rejects the numbers of
/// the others.
pub(super) fn limit(query: &mut Query, _: &mut ColumnIds) {
    query.rewrite_up(&mut |node| {
        let Node::Unary(Op::Filter(conditions), input) = node else { return };
        let Node::Unary(Op::Window(id, window), rows) = &mut **input else { return };
        let is_row_number = window.function == WindowFunction::Ranking(Ranking::RowNumber);
        let last = conditions.iter().filter_map(|it| last_number(it, *id)).min();
        if let Some(last) = last.filter(|_| is_row_number && window.partitioning == 0)
            && !window.keys.iter().any(|key| key.expr.is_volatile())
            && !conditions.iter().any(Expr::is_volatile)
            && !rows.is_volatile()
            && !rows.has_locks()
        {
            rows.update(|rows| rows.then(Op::Sort(window.keys.clone())).limited(last.max(0)));
        }
    });
}

/// Returns the largest value that a condition allows for a column.
fn last_number(condition: &Expr, id: ColumnId) -> Option<i64> {
    let Expr::Compare(op, a, b) = condition else { return None };
    let (op, value) = match (&**a, &**b) {
        (Expr::Column(it), Expr::Const(Datum::Int(value))) if *it == id => (*op, value),
        (Expr::Const(Datum::Int(value)), Expr::Column(it)) if *it == id => (op.swapped(), value),
        _ => return None,
    };
    matches!(op, CmpOp::Lt | CmpOp::LtEq | CmpOp::Eq).then_some(*value)
}
