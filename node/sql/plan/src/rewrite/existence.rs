//! The rewrites of joins that only have to show whether a row has a match.

use std::collections::BTreeMap;

use crdb_sql_expr::{CmpOp, Expr};
use crdb_value::Datum;
use crdb_value::stack::maybe_grow;

use super::correlation::is_joinable;
use super::hoist::hoist;
use crate::logical::scalar::{
    columns_of, definition, is_repeatable, rejects_nulls, rename, respects_equality,
};
use crate::logical::{ColumnId, ColumnIds, Join, Node, Op, Query};
use crate::physical::JoinKind;

/// Whether a join may skip rows of its right side.
fn may_skip_matches(join: &Join) -> bool {
    !join.is_lateral
        && join.subquery_filter.is_none()
        && join.conditions.iter().all(is_repeatable)
        && is_joinable(&join.right)
}

fn has_join(node: &Node, is_kind: impl Fn(JoinKind) -> bool) -> bool {
    node.any(&mut |it| matches!(it, Node::Join(join) if is_kind(join.kind)))
}

fn is_outer(kind: JoinKind) -> bool {
    matches!(kind, JoinKind::Left | JoinKind::Right | JoinKind::Full)
}

/// Returns whether a column can be NULL, or `None` unless it is that of a table.
fn is_nullable(node: &Node, id: ColumnId) -> Option<bool> {
    maybe_grow(|| match node {
        Node::Scan(scan) => {
            Some(scan.source.table.columns.get(id.checked_sub(scan.first)?)?.nullable)
        }
        Node::Unary(op, input) => {
            let computed = match op {
                Op::Compute(columns) => definition(columns, id),
                Op::Aggregate(it) => definition(&it.groups, id),
                _ => None,
            };
            match computed {
                Some(Expr::Column(source)) => is_nullable(input, *source),
                Some(_) => None,
                None => is_nullable(input, id),
            }
        }
        Node::Join(join) => {
            let found = is_nullable(&join.right, id).or_else(|| is_nullable(&join.left, id));
            found.map(|it| it || is_outer(join.kind))
        }
        _ => None,
    })
}

/// Whether a condition holds for exactly the rows of a left join that have no match. A record can
/// also be NULL by its fields, so it must test the column of a table.
fn selects_unmatched(join: &Join, condition: &Expr) -> bool {
    let Expr::IsNull(value, false) = condition else { return false };
    let Expr::Column(id) = **value else { return false };
    is_nullable(&join.right, id).is_some_and(|is_nullable| {
        !is_nullable || join.conditions.iter().any(|it| rejects_nulls(it, &|it| it == id))
    })
}

/// Turns `a LEFT JOIN b ... WHERE b.id IS NULL` into an anti join, after which the columns of `b`
/// are NULL.
pub(super) fn make_anti(query: &mut Query, ids: &mut ColumnIds) {
    let mut has_changed = false;
    query.rewrite_up(&mut |node| {
        let Node::Unary(Op::Filter(conditions), input) = node else { return };
        let Node::Join(join) = &mut **input else { return };
        let test = conditions.iter().position(|it| selects_unmatched(join, it));
        // Each nested one would double the number of columns.
        let is_fit = |_: &usize| {
            join.kind == JoinKind::Left
                && may_skip_matches(join)
                && !has_join(&join.right, |it| it == JoinKind::Anti)
        };
        let Some(test) = test.filter(is_fit) else { return };
        conditions.remove(test);
        // The ids pass to the NULLs. Ascending new ones keep the columns of a scan consecutive.
        let old = join.right.defined();
        let new: BTreeMap<_, _> = old.iter().copied().zip(ids.add_range(old.len())).collect();
        let renamed = |id| new.get(&id).copied();
        join.right.rename(&renamed);
        join.conditions.iter_mut().for_each(|it| rename(it, &renamed));
        join.kind = JoinKind::Anti;
        let nulls = old.into_iter().map(|id| (id, Expr::Const(Datum::Null))).collect();
        let rest = Op::Filter(std::mem::take(conditions));
        *node = std::mem::take(&mut **input).then(Op::Compute(nulls)).then(rest);
        has_changed = true;
    });
    if has_changed {
        hoist(query, ids);
    }
}

/// Whether a condition of the tree gives a column one value.
fn is_fixed(node: &Node, id: ColumnId) -> bool {
    node.conditions_on(id).iter().any(|(condition, _)| {
        matches!(condition, Expr::Compare(CmpOp::Eq, a, b)
            if a.is_row_independent() || b.is_row_independent())
    })
}

/// Limits the right side of a semi, anti or mark join to one row, if all its rows have the same
/// values for the join's conditions, as under a fixed tenant.
pub(super) fn limit_fixed(query: &mut Query, _: &mut ColumnIds) {
    query.rewrite_up(&mut |node| {
        let Node::Join(join) = node else { return };
        if !join.kind.tests_existence() {
            return;
        }
        let mut read = columns_of(&join.conditions);
        read.retain(|id| join.right.defines(*id));
        // An outer join can make a fixed column NULL.
        if !read.is_empty()
            && read.iter().all(|id| is_fixed(&join.right, *id))
            && join.conditions.iter().all(respects_equality)
            && may_skip_matches(join)
            && !has_join(&join.right, is_outer)
            && !join.right.is_unique_on(read)
        {
            join.right.update(|right| right.limited(1));
        }
    });
}
