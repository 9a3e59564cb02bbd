//! The inlining of WITH queries that are read only once.

use crdb_sql_expr::Expr;
use crdb_value::Datum;

use crate::logical::{ColumnIds, Node, Op, Query, Source};

/// The maximum number of MATERIALIZED queries that are inlined. Each makes the plan deeper.
const FENCED_MAX: usize = 64;

fn references(query: &Query, wanted: usize) -> usize {
    let mut count = 0;
    for tree in query.trees() {
        tree.node.each_node(&mut |node| {
            if let Node::Source { source: Source::Shared { number, .. }, .. } = node {
                count += usize::from(*number == wanted);
            }
        });
    }
    count
}

/// Whether a tree reads a WITH query in an operator that runs once, and may repeat that.
fn reads_once(root: &Node, wanted: usize) -> bool {
    let mut open = vec![root];
    while let Some(node) = open.pop() {
        match node {
            Node::Source { source: Source::Shared { number, is_volatile, .. }, .. }
                if *number == wanted =>
            {
                return !is_volatile;
            }
            Node::Unary(_, input) => open.push(input),
            Node::Join(join) if join.is_lateral => open.push(&join.left),
            Node::Join(join) => open.extend([&join.left, &join.right]),
            Node::SetOp(set) => open.extend(set.inputs.iter().map(|it| &it.node)),
            _ => {}
        }
    }
    false
}

/// Replaces the only reference to a WITH query with the query, so that conditions can reach it. A
/// MATERIALIZED one keeps them out by an OFFSET 0, and only gains that a LIMIT can end it.
pub(super) fn inline(query: &mut Query, ids: &mut ColumnIds) {
    // A query reads only those with smaller numbers.
    let numbers: Vec<usize> = query.shared.keys().rev().copied().collect();
    let mut fenced = 0;
    for wanted in numbers {
        if query.interrupt.is_raised() {
            return;
        }
        let may_inline =
            !query.has_other_readers && query.shared.get(&wanted).is_some_and(|it| it.may_inline);
        let is_fenced = !may_inline && !query.has_other_readers && fenced < FENCED_MAX && {
            let slots = query.slots.iter().flat_map(|it| &it.plan);
            slots.chain([&query.root]).any(|it| reads_once(&it.node, wanted))
        };
        if references(query, wanted) > usize::from(may_inline || is_fenced) {
            continue;
        }
        let Some(shared) = query.shared.remove(&wanted) else { continue };
        fenced += usize::from(is_fenced);
        query.rewrite_up(&mut |node| match node {
            Node::Source { source: Source::Shared { number, arguments, .. }, columns }
                if *number == wanted =>
            {
                *node = shared.inlined(arguments, columns, ids);
                if is_fenced {
                    let offset = Some(Box::new(Expr::Const(Datum::Int(0))));
                    node.update(|it| it.then(Op::Limit { limit: None, offset }));
                }
            }
            Node::Unary(Op::Scope(numbers), input) => {
                numbers.retain(|it| *it != wanted);
                if numbers.is_empty() {
                    *node = std::mem::take(&mut **input);
                }
            }
            _ => {}
        });
    }
}
