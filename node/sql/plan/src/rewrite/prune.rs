//! The removal of the columns, joins and subqueries that nothing reads.

use std::collections::BTreeSet;

use crdb_sql_expr::Expr;
use crdb_value::stack::maybe_grow;

use crate::logical::scalar::add_columns;
use crate::logical::{ColumnIds, ColumnSet, Item, ItemKind, Join, Node, Op, Query, SetOp, Subplan};
use crate::physical::JoinKind;

pub(super) fn prune(query: &mut Query, _: &mut ColumnIds) {
    let before = read_slots(query);
    query.trees_mut().for_each(|tree| prune_subplan(tree, &mut ColumnSet::new()));
    if before.is_empty() || query.has_other_readers {
        return;
    }
    // A slot that no tree has read belongs to another clause, such as RETURNING.
    let after = read_slots(query);
    for (number, slot) in (query.first_slot..).zip(&mut query.slots) {
        if before.contains(&number) && !after.contains(&number) {
            slot.plan.take_if(|it| !it.node.is_volatile() && !it.node.has_locks());
        }
    }
}

fn read_slots(query: &Query) -> BTreeSet<usize> {
    let mut slots = BTreeSet::new();
    for tree in query.trees().filter(|_| !query.slots.is_empty()) {
        tree.node.any_expr(&mut |e| {
            if let Expr::Slot(slot) | Expr::InSlot { slot, .. } = e {
                slots.insert(*slot);
            }
            false
        });
    }
    slots
}

fn prune_subplan(plan: &mut Subplan, read: &mut ColumnSet) {
    read.extend(&plan.columns);
    prune_node(&mut plan.node, read);
}

/// `read` has the columns that are read so far. Readers are visited before definitions.
fn prune_node(node: &mut Node, read: &mut ColumnSet) {
    maybe_grow(|| match node {
        Node::Unary(op, input) => {
            let is_used = prune_op(op, read);
            prune_node(input, read);
            if !is_used {
                *node = std::mem::take(&mut **input);
            }
        }
        Node::Join(join) if is_unused(join, read) => {
            *node = std::mem::take(&mut join.left);
            prune_node(node, read);
        }
        Node::Join(join) => {
            join.conditions.iter().for_each(|e| add_columns(e, read));
            if let Some((items, condition)) = &mut join.subquery_filter {
                add_columns(condition, read);
                prune_items(items, read);
            }
            prune_node(&mut join.right, read);
            prune_node(&mut join.left, read);
        }
        Node::SetOp(set) => {
            prune_union(set, read);
            set.inputs.iter_mut().for_each(|input| prune_subplan(input, read));
        }
        Node::Recursive(it) => it.inputs.iter_mut().for_each(|input| prune_subplan(input, read)),
        // Its expressions read no column of the tree, unless it is in a subquery.
        Node::Values { .. } | Node::Scan(_) | Node::Source { .. } => {
            node.each_expr(&mut |e| add_columns(e, read));
        }
    });
}

/// Removes the unused columns of an operator, and returns whether it is still needed.
fn prune_op(op: &mut Op, read: &mut ColumnSet) -> bool {
    match op {
        Op::Apply(items) => {
            prune_items(items, read);
            return !items.is_empty();
        }
        Op::Compute(columns) => {
            columns.retain(|(id, e)| read.contains(id) || e.is_volatile());
            if columns.is_empty() {
                return false;
            }
        }
        Op::Aggregate(it) => {
            it.aggs.retain(|(id, agg)| read.contains(id) || agg.args.iter().any(Expr::is_volatile));
        }
        Op::Window(id, it) if !read.contains(id) && !it.args.iter().any(Expr::is_volatile) => {
            return false;
        }
        _ => {}
    }
    op.each_expr(&mut |e| add_columns(e, read));
    true
}

fn prune_items(items: &mut Vec<Item>, read: &mut ColumnSet) {
    items.reverse();
    items.retain_mut(|item| {
        if !read.contains(&item.column) && !item.is_volatile() {
            return false;
        }
        item.each_expr(&mut |e| add_columns(e, read));
        if let ItemKind::Subquery(_, plan) = &mut item.kind {
            prune_subplan(plan, read);
        }
        true
    });
    items.reverse();
}

fn prune_union(set: &mut SetOp, read: &ColumnSet) {
    if !set.is_union_all() {
        return;
    }
    let is_read: Vec<bool> = set.columns.iter().map(|id| read.contains(id)).collect();
    for columns in set.inputs.iter_mut().map(|it| &mut it.columns).chain([&mut set.columns]) {
        let mut is_read = is_read.iter();
        columns.retain(|_| is_read.next() == Some(&true));
    }
}

/// Whether a join returns each left row once, and nothing reads what it adds.
fn is_unused(join: &Join, read: &ColumnSet) -> bool {
    let adds_nothing = match join.kind {
        JoinKind::Mark => join.mark.is_some_and(|id| !read.contains(&id)),
        JoinKind::Left => {
            join.right.defined().is_disjoint(read)
                && join.right.is_unique_on(join.right.equated_columns(&join.conditions))
        }
        _ => false,
    };
    adds_nothing
        && join.subquery_filter.is_none()
        && !join.conditions.iter().any(Expr::is_volatile)
        && !join.right.is_volatile()
        && !join.right.has_locks()
}
