//! The inlining of WITH queries that are read only once.

use crate::logical::{ColumnIds, Node, Op, Query, Source};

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

/// Replaces the only reference to a WITH query with the query, so that conditions can reach it.
pub(super) fn inline(query: &mut Query, ids: &mut ColumnIds) {
    // A query reads only those with smaller numbers.
    let numbers: Vec<usize> = query.shared.keys().rev().copied().collect();
    for wanted in numbers {
        if query.interrupt.is_raised() {
            return;
        }
        let may_inline =
            !query.has_other_readers && query.shared.get(&wanted).is_some_and(|it| it.may_inline);
        if references(query, wanted) > usize::from(may_inline) {
            continue;
        }
        let Some(shared) = query.shared.remove(&wanted) else { continue };
        query.rewrite_up(&mut |node| match node {
            Node::Source { source: Source::Shared { number, arguments, .. }, columns }
                if *number == wanted =>
            {
                *node = shared.inlined(arguments, columns, ids);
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
