//! The rewrites of outer joins.

use crdb_sql_expr::Expr;
use crdb_value::stack::maybe_grow;

use crate::logical::scalar::{rejects_nulls, substitute};
use crate::logical::{ColumnIds, Join, Node, Op, Query};
use crate::physical::JoinKind;

/// Turns each right join into a left join.
pub(super) fn mirror(query: &mut Query, _: &mut ColumnIds) {
    query.rewrite_up(&mut |node| {
        if let Node::Join(join) = node {
            mirror_join(join);
        }
    });
}

fn mirror_join(join: &mut Join) {
    if join.kind == JoinKind::Right {
        std::mem::swap(&mut join.left, &mut join.right);
        join.kind = JoinKind::Left;
    }
}

/// Makes a join inner on each side whose NULL-extended rows `conditions` reject.
pub(super) fn reduce_join(join: &mut Join, conditions: &[&Expr]) {
    let rejects =
        |side: &Node| conditions.iter().any(|it| rejects_nulls(it, &|id| side.defines(id)));
    if join.kind == JoinKind::Full && rejects(&join.left) {
        join.kind = JoinKind::Left;
    } else if join.kind == JoinKind::Full && rejects(&join.right) {
        join.kind = JoinKind::Right;
        mirror_join(join);
    }
    if join.kind == JoinKind::Left && rejects(&join.right) {
        (join.kind, join.is_reduced) = (JoinKind::Inner, true);
    }
}

/// Makes the outer joins inner whose NULL-extended rows a condition further up rejects.
pub(super) fn reduce(query: &mut Query, _: &mut ColumnIds) {
    let is_outer = &mut |node: &Node| matches!(node, Node::Join(join) if matches!(join.kind, JoinKind::Left | JoinKind::Full));
    for tree in query.trees_mut().filter(|tree| tree.node.any(is_outer)) {
        reduce_below(&mut tree.node, &[]);
    }
}

/// `above` are the conditions without which a row of `node` does not matter.
fn reduce_below(node: &mut Node, above: &[&Expr]) {
    maybe_grow(|| match node {
        Node::Unary(Op::Filter(conditions), input) => {
            reduce_below(input, &Vec::from_iter(above.iter().copied().chain(&*conditions)));
        }
        Node::Unary(Op::Compute(columns), input) => {
            let below: Vec<Expr> = above.iter().filter_map(|it| substitute(it, columns)).collect();
            reduce_below(input, &Vec::from_iter(&below));
        }
        Node::Unary(Op::Sort(_) | Op::Lock(_), input) => reduce_below(input, above),
        Node::Join(join) if join.subquery_filter.is_none() => {
            reduce_join(join, above);
            let Join { kind, left, right, conditions, .. } = &mut **join;
            let own = Vec::from_iter(&*conditions);
            let both = [above, &own].concat();
            let (of_left, of_right) = match kind {
                JoinKind::Inner => (both.as_slice(), both.as_slice()),
                JoinKind::Semi => (both.as_slice(), own.as_slice()),
                JoinKind::Left | JoinKind::Anti | JoinKind::Mark => (above, own.as_slice()),
                JoinKind::Right | JoinKind::Full => (&[][..], &[][..]),
            };
            reduce_below(left, of_left);
            reduce_below(right, of_right);
        }
        other => other.each_child_mut(&mut |child| reduce_below(child, &[])),
    });
}
