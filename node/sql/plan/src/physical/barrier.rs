//! The conditions that may pass a [`Plan::Barrier`], and so be evaluated on hidden rows.

use crdb_sql_expr::Expr;
use crdb_value::SqlType;

use super::subquery::below_projection;
use super::{JoinKind, Plan};

/// Whether an expression reveals nothing but its result: it cannot fail, and has no effect.
///
/// A part that reads no column counts too. Whether it fails would show that it was reached.
fn is_leakproof(e: &Expr) -> bool {
    use SqlType::{Int2, Int4, Int8, Text, Varchar};
    !e.any(&mut |part| match part {
        Expr::Const(_) | Expr::Column(_) | Expr::Param(_) | Expr::Outer { .. } => false,
        Expr::Compare(..) | Expr::Distinct { .. } | Expr::InList { .. } => false,
        Expr::And(..) | Expr::Or(..) | Expr::Not(_) | Expr::Quantified { .. } => false,
        Expr::IsNull(..) | Expr::IsBool { .. } => false,
        Expr::Cast { from, to, .. } => {
            !matches!((from, to.ty), (Int2, Int4) | (Int2 | Int4, Int8) | (Varchar, Text))
        }
        _ => true,
    })
}

/// Returns the number of columns of the plans that a condition can pass.
fn width(plan: &Plan) -> Option<usize> {
    match plan {
        Plan::Scan(scan) => Some(scan.needed.len()),
        Plan::Project { exprs, .. } => Some(exprs.len()),
        Plan::Filter { input, .. } | Plan::Barrier(input) => width(input),
        Plan::Join(join) => Some(join.left_width + join.right_width),
        _ => None,
    }
}

/// Adds a condition to a scan below a barrier if that is safe, and returns whether it did.
pub(super) fn push_leakproof(plan: &mut Plan, condition: &Expr) -> bool {
    let mut columns = Vec::new();
    condition.columns(&mut columns);
    let reads_only = |width: usize| columns.iter().all(|at| *at < width);
    is_leakproof(condition)
        && crdb_value::stack::maybe_grow(|| match plan {
            Plan::Scan(scan) if scan.limit.is_none() => {
                scan.add_conditions(vec![condition.clone()]);
                true
            }
            Plan::Filter { input, .. } | Plan::Barrier(input) => push_leakproof(input, condition),
            Plan::Apply { input, .. } => {
                width(input).is_some_and(reads_only) && push_leakproof(input, condition)
            }
            Plan::Project { input, exprs } => {
                below_projection(condition, exprs).is_some_and(|it| push_leakproof(input, &it))
            }
            Plan::Join(join) if reads_only(join.left_width) => {
                !join.kind.keeps_right()
                    && join.reopen()
                    && push_leakproof(&mut join.left, condition)
            }
            Plan::Join(join) if columns.iter().all(|at| *at >= join.left_width) => {
                let mut shifted = condition.clone();
                shifted.shift(-join.left_width.cast_signed());
                join.kind == JoinKind::Inner
                    && join.reopen()
                    && push_leakproof(&mut join.right, &shifted)
            }
            _ => false,
        })
}
