//! The hoisting of computed columns above joins, so that the joins of a view can be reordered with
//! those around it.

use crate::logical::scalar::substitute;
use crate::logical::{ColumnIds, Definition, Join, Node, Op, Query};
use crate::physical::JoinKind;

pub(super) fn hoist(query: &mut Query, _: &mut ColumnIds) {
    query.rewrite_up(&mut |node| {
        let Node::Join(join) = node else { return };
        if join.subquery_filter.is_some() || join.kind.keeps_right() {
            return;
        }
        let mut hoisted = Vec::new();
        while let Some(columns) = take_columns(join, false).or_else(|| take_columns(join, true)) {
            hoisted.push(columns);
        }
        for columns in hoisted.into_iter().rev() {
            node.update(|input| input.then(Op::Compute(columns)));
        }
    });
}

/// Removes the computed columns from the top of a side that has joins, and substitutes them in the
/// conditions. Above a single table they stay, where they are computed for fewer rows.
fn take_columns(join: &mut Join, is_right: bool) -> Option<Vec<Definition>> {
    // An outer join has to make the columns of its right side NULL.
    let side = match is_right {
        true if join.kind == JoinKind::Inner => &mut join.right,
        false if !join.is_lateral => &mut join.left,
        _ => return None,
    };
    let Node::Unary(Op::Compute(columns), input) = side else { return None };
    let mut below = &**input;
    while let Node::Unary(Op::Compute(_) | Op::Filter(_), input) = below {
        below = input;
    }
    if !matches!(below, Node::Join(_)) || columns.iter().any(|(_, e)| e.is_volatile()) {
        return None;
    }
    join.conditions =
        join.conditions.iter().map(|it| substitute(it, columns)).collect::<Option<_>>()?;
    let columns = std::mem::take(columns);
    *side = std::mem::take(&mut **input);
    Some(columns)
}
