//! The limit that a condition on a ranking function puts on the input of its window.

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
        let WindowFunction::Ranking(ranking) = window.function else { return };
        let last = conditions.iter().filter_map(|it| last_number(it, *id)).min();
        if let Some(last) = last.filter(|_| window.partitioning == 0)
            && !window.keys.iter().any(|key| key.expr.is_volatile())
            && !conditions.iter().any(Expr::is_volatile)
            && !rows.is_volatile()
            && !rows.has_locks()
        {
            if ranking == Ranking::RowNumber {
                rows.update(|rows| rows.then(Op::Sort(window.keys.clone())).limited(last.max(0)));
            } else {
                // Ties make the number of rows unknown.
                window.last_rank = Some(last);
            }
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
    match op {
        CmpOp::Lt => Some(value.saturating_sub(1)),
        CmpOp::LtEq | CmpOp::Eq => Some(*value),
        _ => None,
    }
}
