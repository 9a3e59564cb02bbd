//! The rewrites that turn subqueries into joins, for which the optimizer can choose an order and an
//! algorithm.

use std::collections::BTreeMap;

use crdb_sql_expr::{CmpOp, Expr};
use crdb_value::Datum;
use crdb_value::stack::maybe_grow;

use super::correlation::{Decorrelated, Decorrelator, cannot_fail, is_joinable};
use crate::logical::scalar::{may_fail, substitute};
use crate::logical::{ColumnId, ColumnIds, Item, ItemKind, Join, Node, Op, Query, Subplan};
use crate::physical::{JoinKind, SubqueryKind};

/// The depth of its input from which a subquery stays an item. Each join makes the tree deeper.
const JOINED_DEPTH: usize = 128;

fn decorrelated_join(kind: JoinKind, left: Node, right: Decorrelated) -> Join {
    Join { is_decorrelated: true, ..Join::new(kind, left, right.node, right.conditions) }
}

/// Offers each subquery of an Apply to `join`, together with its input. `join` returns false if it
/// leaves both as they are.
fn replace_items(node: &mut Node, join: &mut dyn FnMut(&mut Node, &Item) -> bool) {
    // The order of side effects, and their number under a LIMIT, must not change.
    if !matches!(node, Node::Unary(Op::Apply(items), _) if !items.iter().any(Item::is_volatile)) {
        return;
    }
    node.update(|node| {
        let Node::Unary(Op::Apply(items), input) = node else { return node };
        let (mut input, mut kept) = (*input, Vec::<Item>::new());
        for item in items {
            let is_candidate = item.when.is_none()
                && matches!(&item.kind, ItemKind::Subquery(_, plan) if is_joinable(&plan.node))
                && input.depth(&BTreeMap::new()) < JOINED_DEPTH;
            if is_candidate {
                input = input.then(Op::Apply(std::mem::take(&mut kept)));
            }
            if !(is_candidate && join(&mut input, &item)) {
                kept.push(item);
            }
        }
        input.then(Op::Apply(kept))
    });
}

/// Removes the computed columns from the top of a tree, and substitutes them in its result.
fn peeled(plan: &Subplan) -> Option<(&Node, Vec<Expr>)> {
    let mut values: Vec<Expr> = plan.columns.iter().copied().map(Expr::Column).collect();
    let mut node = &plan.node;
    while let Node::Unary(Op::Compute(columns), input) = node {
        values = values.iter().map(|it| substitute(it, columns)).collect::<Option<_>>()?;
        node = input;
    }
    Some((node, values))
}

/// Turns EXISTS, IN, ANY and ALL into semi and anti joins where they are conditions of their own,
/// and any other EXISTS into a mark join.
pub(super) fn join_existence_tests(query: &mut Query, ids: &mut ColumnIds) {
    query.rewrite_up(&mut |node| {
        let Node::Unary(Op::Filter(conditions), input) = node else { return };
        replace_items(input, &mut |input, item| {
            let (is_true, column) = (Expr::Column(item.column), item.column);
            let is_false = Expr::Not(Box::new(is_true.clone()));
            let Some(at) = conditions.iter().position(|it| *it == is_true || *it == is_false)
            else {
                return false;
            };
            let wanted = conditions.get(at) == Some(&is_true);
            let Some((kind, right)) = existence_test(input, item, wanted, ids) else {
                return false;
            };
            conditions.remove(at);
            let value = vec![(column, Expr::Const(Datum::Bool(wanted)))];
            input.update(|left| {
                Node::from(decorrelated_join(kind, left, right)).then(Op::Compute(value))
            });
            true
        });
    });
    query.rewrite_up(&mut |node| {
        replace_items(node, &mut |input, item| {
            let is_exists = matches!(item.kind, ItemKind::Subquery(SubqueryKind::Exists, _));
            let Some((_, right)) =
                is_exists.then(|| existence_test(input, item, true, ids)).flatten()
            else {
                return false;
            };
            let mark = Some(item.column);
            input.update(|left| {
                Join { mark, ..decorrelated_join(JoinKind::Mark, left, right) }.into()
            });
            true
        });
    });
}

/// Returns the join that keeps the rows for which an item has the `wanted` value.
fn existence_test(
    input: &Node,
    item: &Item,
    wanted: bool,
    ids: &mut ColumnIds,
) -> Option<(JoinKind, Decorrelated)> {
    let ItemKind::Subquery(kind, plan) = &item.kind else { return None };
    let (node, values) = match (kind, &plan.node) {
        (SubqueryKind::Exists, Node::Unary(Op::Limit { .. }, input)) => (&**input, Vec::new()),
        _ => peeled(plan)?,
    };
    let compared = |op| {
        let pairs = item.operands.iter().cloned().zip(values.iter().cloned());
        Vec::from_iter(pairs.map(|(operand, value)| Expr::compare(op, operand, value)))
    };
    let (must_match, tests) = match *kind {
        SubqueryKind::Exists => (wanted, Vec::new()),
        // `x op ALL (..)` is `NOT (x negated-op ANY (..))`.
        SubqueryKind::Quantified { op, all } => {
            let op = if all { op.negated() } else { op };
            if op != CmpOp::Eq && values.len() > 1 {
                return None;
            }
            let may_match = |e| Expr::IsBool { expr: Box::new(e), value: false, negated: true };
            match wanted != all {
                true => (true, compared(op)),
                false => (false, compared(op).into_iter().map(may_match).collect()),
            }
        }
        SubqueryKind::Scalar | SubqueryKind::Array(_) => return None,
    };
    let mut right = Decorrelator::new(input, ids).separate(node)?;
    // As a key of the join, a value would also be computed for rows that no outer row asks for.
    let guard = right.conditions.first().filter(|_| values.iter().any(may_fail)).cloned();
    match guard.filter(|_| !tests.is_empty()) {
        Some(guard) => right.conditions.extend(Expr::all_of([guard].into_iter().chain(tests))),
        None => right.conditions.extend(tests),
    }
    Some((if must_match { JoinKind::Semi } else { JoinKind::Anti }, right))
}

/// Turns a scalar subquery into a left join, if it aggregates or has at most one row.
pub(super) fn join_scalars(query: &mut Query, ids: &mut ColumnIds) {
    query.rewrite_up(&mut |node| {
        replace_items(node, &mut |input, item| {
            let ItemKind::Subquery(SubqueryKind::Scalar, plan) = &item.kind else { return false };
            let Some((right, value)) = scalar(input, plan, ids) else { return false };
            input.update(|left| {
                let join = decorrelated_join(JoinKind::Left, left, right);
                Node::from(join).then(Op::Compute(vec![(item.column, value)]))
            });
            true
        });
    });
}

/// Returns the right side of the join for a scalar subquery, and its value after the join.
fn scalar(input: &Node, plan: &Subplan, ids: &mut ColumnIds) -> Option<(Decorrelated, Expr)> {
    let (node, mut values) = peeled(plan)?;
    let value = values.pop()?;
    let mut decorrelator = Decorrelator::new(input, ids);
    if let Some((right, counts)) = decorrelator.separate_aggregate(node) {
        return Some((right, substitute(&value, &counts)?));
    }
    let mut right = decorrelator.separate(node).filter(|_| cannot_fail(node))?;
    if !right.node.is_unique_on(right.node.equated_columns(&right.conditions)) {
        return None;
    }
    if matches!(value, Expr::Column(id) if right.node.defines(id)) {
        return Some((right, value));
    }
    let is_matched = ids.add();
    right.node = right.node.then(Op::Compute(vec![(is_matched, Expr::Const(Datum::Bool(true)))]));
    let branches = vec![(Expr::Column(is_matched), value)];
    Some((right, Expr::Case { branches, otherwise: Box::new(Expr::Const(Datum::Null)) }))
}

/// Turns a lateral join into a plain one, if its right side reads the left only in conditions.
pub(super) fn join_laterals(query: &mut Query, ids: &mut ColumnIds) {
    query.rewrite_up(&mut |node| {
        let Node::Join(join) = node else { return };
        if !join.is_lateral || join.subquery_filter.is_some() || !is_joinable(&join.right) {
            return;
        }
        let mut decorrelator = Decorrelator::new(&join.left, ids);
        let may_run_whole = cannot_fail(&join.right) && !join.right.may_be_endless();
        if let Some(right) = decorrelator.separate(&join.right).filter(|_| may_run_whole) {
            join.conditions.splice(0..0, right.conditions);
            (join.right, join.is_lateral, join.is_decorrelated) = (right.node, false, true);
            return;
        }
        // An aggregation has exactly one row, so its computed columns can follow the join.
        let (mut computed, mut below) = (Vec::new(), &join.right);
        while let Node::Unary(Op::Compute(columns), input) = below {
            computed.push(columns.clone());
            below = input;
        }
        if join.kind == JoinKind::Left && !join.conditions.is_empty() {
            return;
        }
        let Some((right, counts)) = decorrelator.separate_aggregate(below) else { return };
        let (left, conditions) =
            (std::mem::take(&mut join.left), std::mem::take(&mut join.conditions));
        let joined = Node::from(decorrelated_join(JoinKind::Left, left, right));
        let computed = [counts].into_iter().chain(computed.into_iter().rev());
        *node = computed.map(Op::Compute).fold(joined, Node::then).then(Op::Filter(conditions));
    });
}

/// Turns a condition `x IN (uncorrelated subquery)` into a semi join, so that either side can look
/// up the other. Without statistics the subquery stays a list of keys, which is safer.
pub(super) fn join_slots(query: &mut Query, ids: &mut ColumnIds) {
    // A locking scan tests such a condition before it locks a row.
    if query.slots.is_empty() || query.has_other_readers || query.root.node.has_locks() {
        return;
    }
    let mut readers = vec![0; query.slots.len()];
    for tree in query.trees() {
        tree.node.any_expr(&mut |e| {
            if let Expr::InSlot { slot, .. } = e {
                let count = slot.checked_sub(query.first_slot).and_then(|at| readers.get_mut(at));
                count.into_iter().for_each(|it| *it += 1);
            }
            false
        });
    }
    let Query { root, slots, first_slot, .. } = query;
    join_slots_below(&mut root.node, &mut |slot| {
        let at = slot.checked_sub(*first_slot).filter(|at| readers.get(*at) == Some(&1))?;
        let is_fit = |it: &mut Subplan| is_joinable(&it.node) && it.node.has_statistics();
        Some(slots.get_mut(at)?.plan.take_if(is_fit)?.copy(ids))
    });
}

/// Visits only the operators that run once. `take` removes a slot that may become a join.
fn join_slots_below(node: &mut Node, take: &mut dyn FnMut(usize) -> Option<Subplan>) {
    maybe_grow(|| match node {
        Node::Unary(Op::Filter(conditions), input) => {
            join_slots_below(input, take);
            if input.has_virtual_table() || !input.has_statistics() {
                return;
            }
            // The join comes after all conditions, so it must guard none.
            let (mut joins, mut guards) =
                (Vec::new(), conditions.iter().rposition(may_fail).unwrap_or(0));
            conditions.retain(|condition| {
                if let Some(rest) = guards.checked_sub(1) {
                    guards = rest;
                    return true;
                }
                let Expr::InSlot { left, slot, op: CmpOp::Eq, all: false } = condition else {
                    return true;
                };
                let Some(plan) = (!condition.is_volatile()).then(|| take(*slot)).flatten() else {
                    return true;
                };
                let equal = |(e, id): (&Expr, ColumnId)| {
                    Expr::compare(CmpOp::Eq, e.clone(), Expr::Column(id))
                };
                joins.push((plan.node, left.iter().zip(plan.columns).map(equal).collect()));
                false
            });
            for (mut right, conditions) in joins {
                join_slots_below(&mut right, take);
                node.update(|left| Join::new(JoinKind::Semi, left, right, conditions).into());
            }
        }
        Node::Unary(_, input) => join_slots_below(input, take),
        Node::Join(join) => {
            join_slots_below(&mut join.left, take);
            if !join.is_lateral {
                join_slots_below(&mut join.right, take);
            }
        }
        Node::SetOp(set) => {
            set.inputs.iter_mut().for_each(|it| join_slots_below(&mut it.node, take))
        }
        _ => {}
    });
}
