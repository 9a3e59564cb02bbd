//! The move of subqueries out of a left join's ON condition, so that their results can be keys.

use crdb_sql_expr::Expr;

use super::conditions::simplified;
use super::correlation::cannot_fail;
use crate::logical::scalar::may_fail;
use crate::logical::{ColumnIds, ColumnSet, Item, ItemKind, Node, Op, Query};
use crate::physical::{JoinKind, SubqueryKind};

/// Runs subqueries that read only the left side once for each of its rows, and not for each pair.
pub(super) fn move_left(query: &mut Query, _: &mut ColumnIds) {
    query.rewrite_up(&mut |node| {
        let Node::Join(join) = node else { return };
        // The other conditions of the join may guard one that can fail.
        let is_safe = |(_, it): &&(_, Expr)| !may_fail(it) && !it.is_volatile();
        let Some((items, _)) = join.subquery_filter.as_ref().filter(is_safe) else { return };
        let right = join.right.defined();
        if join.kind != JoinKind::Left || !items.iter().all(|it| is_movable(it, &right)) {
            return;
        }
        let Some((items, condition)) = join.subquery_filter.take() else { return };
        join.conditions.extend(simplified([condition]));
        join.left.update(|left| left.then(Op::Apply(items)));
    });
}

/// Whether an item can run for a left row that has no pair.
fn is_movable(item: &Item, right: &ColumnSet) -> bool {
    let ItemKind::Subquery(kind, plan) = &item.kind else { return false };
    let has_one_value = match kind {
        SubqueryKind::Scalar => plan.node.is_unique_on(ColumnSet::new()),
        _ => item.operands.is_empty(),
    };
    has_one_value
        && item.when.is_none()
        && !item.is_volatile()
        && !plan.node.reads_any(right)
        && cannot_fail(&plan.node)
}
