//! The pushing of conditions towards the scans, also through equal columns.

use crdb_sql_expr::func::agg::AggKind;
use crdb_sql_expr::{CmpOp, Expr};
use crdb_value::stack::maybe_grow;

use super::conditions::implied_for;
use super::outer_joins::reduce_join;
use crate::logical::scalar::{
    equality, is_leakproof, is_repeatable, may_fail, reads, rename, respects_equality, substitute,
    terms,
};
use crate::logical::{ColumnId, ColumnIds, Join, Node, Op, Query, SetOp};
use crate::physical::{JoinKind, SetKind};

/// The maximum length of an IN list that is copied to an equal column. It is tested item by item.
const COPIED_LIST_ITEMS: usize = 100;
/// The maximum number of terms in the copies of conditions for all branches of a set operation.
const BRANCH_TERMS: usize = 250_000;

pub(super) fn push_down(query: &mut Query, _: &mut ColumnIds) {
    let pushdown = Pushdown::new(query.first_slot + query.slots.len());
    query.rewrite_up(&mut |node| match node {
        Node::Unary(Op::Filter(conditions), input) => {
            pushdown.push(input, std::mem::take(conditions));
            node.update(|node| if let Node::Unary(_, input) = node { *input } else { node });
        }
        Node::Join(join) => {
            let mut conditions = std::mem::take(&mut join.conditions);
            // As a filter they still see each pair once, but no longer fix the order of the join.
            let is_inner = join.kind == JoinKind::Inner && join.subquery_filter.is_none();
            let first = conditions.iter().position(|it| is_inner && !is_repeatable(it));
            let rest = conditions.split_off(first.unwrap_or(conditions.len()));
            let (above, safe): (Vec<_>, Vec<_>) =
                rest.into_iter().partition(|it| it.is_volatile() || may_fail(it));
            conditions.extend(safe);
            pushdown.place(join, conditions, Sides::default());
            node.update(|node| node.then(Op::Filter(above)));
        }
        _ => {}
    });
}

/// The context in which conditions move.
#[derive(Clone, Copy)]
pub(crate) struct Pushdown {
    /// See [`is_leakproof`].
    first_key_slot: usize,
    /// Whether the conditions have passed a security barrier.
    is_behind_barrier: bool,
}

/// The conditions for each side of a join.
#[derive(Default)]
struct Sides {
    left: Vec<Expr>,
    right: Vec<Expr>,
}

fn add_new(conditions: &mut Vec<Expr>, new: Vec<Expr>) {
    let known = conditions.len();
    for condition in new {
        if condition.is_volatile() || !conditions.iter().take(known).any(|it| *it == condition) {
            conditions.push(condition);
        }
    }
}

impl Pushdown {
    pub(crate) fn new(first_key_slot: usize) -> Self {
        Self { first_key_slot, is_behind_barrier: false }
    }

    /// Restricts `node` to the rows that satisfy `conditions`, each as far down as it can go.
    pub(crate) fn push(self, node: &mut Node, conditions: Vec<Expr>) {
        if conditions.is_empty() {
            return;
        }
        let stuck = maybe_grow(|| match node {
            Node::Scan(scan) => {
                add_new(&mut scan.conditions, conditions);
                Vec::new()
            }
            _ => self.push_below(node, conditions),
        });
        match node {
            // The earlier conditions stay first, because they may keep the new ones from failing.
            Node::Unary(Op::Filter(earlier), _) => add_new(earlier, stuck),
            _ => node.update(|node| node.then(Op::Filter(stuck))),
        }
    }

    /// Pushes conditions into the inputs of an operator, and returns those that stay above it.
    fn push_below(self, node: &mut Node, conditions: Vec<Expr>) -> Vec<Expr> {
        let (volatile, conditions): (Vec<_>, Vec<_>) =
            conditions.into_iter().partition(Expr::is_volatile);
        let mut stuck = match node {
            // They were written after the conditions of this filter, and must not overtake those.
            Node::Unary(Op::Filter(_), input) => {
                let (safe, mut stuck): (Vec<_>, Vec<_>) =
                    conditions.into_iter().partition(|it| !may_fail(it));
                stuck.splice(0..0, maybe_grow(|| self.push_below(input, safe)));
                stuck
            }
            Node::Unary(op, input) => {
                let inner = Self {
                    is_behind_barrier: self.is_behind_barrier || matches!(op, Op::Barrier),
                    ..self
                };
                let (mut below, mut stuck) = (Vec::new(), Vec::new());
                for condition in conditions {
                    // One that may fail must not overtake an earlier one that may guard it.
                    let is_guarded = !stuck.is_empty() && may_fail(&condition);
                    match through(op, &condition).filter(|it| inner.allows(it) && !is_guarded) {
                        Some(condition) => below.push(condition),
                        None => stuck.push(condition),
                    }
                }
                inner.push(input, below);
                stuck
            }
            Node::Join(join) => self.push_into_join(join, conditions),
            Node::SetOp(it) => self.push_into_branches(it, conditions),
            _ => conditions,
        };
        stuck.extend(volatile);
        stuck
    }

    fn allows(self, condition: &Expr) -> bool {
        !self.is_behind_barrier || is_leakproof(condition, self.first_key_slot)
    }

    fn push_into_branches(self, set: &mut SetOp, conditions: Vec<Expr>) -> Vec<Expr> {
        // Only a union returns a row for each row of its inputs.
        let is_safe = |e: &Expr| set.kind == SetKind::Union || !may_fail(e);
        let passes = |e: &Expr| set.is_union_all() || respects_equality(e) && is_safe(e);
        let mut branches = 0;
        for input in &set.inputs {
            input.node.each_node(&mut |it| branches += usize::from(matches!(it, Node::SetOp(_))));
        }
        let (mut room, mut is_full) = (BRANCH_TERMS / (branches + 2), false);
        let (passing, stuck): (Vec<_>, Vec<_>) = conditions.into_iter().partition(|e| {
            // One that may fail must not overtake a long one that may guard it.
            let rest = room.checked_sub(terms(e)).filter(|_| !(is_full && may_fail(e)));
            is_full |= rest.is_none();
            rest.filter(|_| passes(e)).inspect(|rest| room = *rest).is_some()
        });
        for input in &mut set.inputs {
            let own = |id| Some(*input.columns.get(set.columns.iter().position(|it| *it == id)?)?);
            let mut conditions = passing.clone();
            conditions.iter_mut().for_each(|it| rename(it, &own));
            self.push(&mut input.node, conditions);
        }
        stuck
    }

    fn push_into_join(self, join: &mut Join, mut conditions: Vec<Expr>) -> Vec<Expr> {
        let is_guarded = |e: &mut Expr| {
            join.is_guard()
                && may_fail(e)
                && !join.right.is_read_by(e)
                && !is_indexed(&join.left, e)
        };
        let mut stuck = Vec::from_iter(conditions.extract_if(.., is_guarded));
        reduce_join(join, &Vec::from_iter(&conditions));
        let mut sides = Sides::default();
        if join.kind == JoinKind::Inner && join.subquery_filter.is_none() {
            self.place(join, conditions, sides);
            return stuck;
        }
        if join.kind.keeps_right() {
            let sides = on_merged_columns(join, &conditions);
            self.push(&mut join.left, sides.left);
            self.push(&mut join.right, sides.right);
            return conditions;
        }
        let is_right = |id| join.right.defines(id) || join.mark == Some(id);
        for condition in conditions {
            if reads(&condition, is_right) {
                sides.left.extend(implied_for(&condition, &is_right));
                stuck.push(condition);
            } else {
                sides.left.push(condition);
            }
        }
        self.place(join, Vec::new(), sides);
        stuck
    }

    /// Adds ON conditions to a join, or to `sides`, and then pushes those into the sides.
    fn place(self, join: &mut Join, conditions: Vec<Expr>, mut sides: Sides) {
        // A side whose unmatched rows are kept must not lose any.
        let (filters_left, filters_right) = (!join.kind.keeps_left(), !join.kind.keeps_right());
        let mut own = Vec::new();
        for condition in conditions {
            let reads_right = join.right.is_read_by(&condition);
            if condition.is_volatile() {
                own.push(condition);
            } else if !reads_right && filters_left {
                sides.left.push(condition);
            } else if filters_right && (join.is_lateral || !join.left.is_read_by(&condition)) {
                sides.right.push(condition);
            } else {
                let (is_left, is_right) = (|id| join.left.defines(id), |id| join.right.defines(id));
                sides.left.extend(implied_for(&condition, &is_right).filter(|_| filters_left));
                sides.right.extend(implied_for(&condition, &is_left).filter(|_| filters_right));
                own.push(condition);
            }
        }
        add_new(&mut join.conditions, own);
        self.push(&mut join.left, sides.left);
        self.push(&mut join.right, sides.right);
        if join.is_lateral {
            return;
        }
        if filters_right {
            let conditions = copied(&join.conditions, &join.left, &join.right);
            self.push(&mut join.right, conditions);
        }
        if filters_left {
            let conditions = copied(&join.conditions, &join.right, &join.left);
            self.push(&mut join.left, conditions);
        }
    }
}

/// Returns the conditions for both sides of a full join that follow from those on its USING
/// columns, each of which is the COALESCE of two equal ones. A pair passes or fails as a whole.
fn on_merged_columns(join: &Join, conditions: &[Expr]) -> Sides {
    let merged = |e: &Expr| {
        let Expr::Coalesce(list) = e else { return None };
        let [a @ Expr::Column(first), b @ Expr::Column(second)] = list.as_slice() else {
            return None;
        };
        let is_equality = |it: &Expr| matches!(it, Expr::Compare(CmpOp::Eq, l, r) if [[a, b], [b, a]].contains(&[l, r]));
        let mut pairs = [[*first, *second], [*second, *first]].into_iter();
        let pair = pairs.find(|[l, r]| join.left.defines(*l) && join.right.defines(*r));
        pair.filter(|_| join.conditions.iter().any(is_equality))
    };
    let mut sides = Sides::default();
    for condition in conditions.iter().filter(|_| join.kind == JoinKind::Full) {
        let with = |value: fn([ColumnId; 2]) -> Expr| {
            let mut copy = condition.clone();
            copy.replace(&mut |part| merged(part).map(value));
            copy
        };
        let rest = with(|_| Expr::Param(0));
        let reads_others = join.left.is_read_by(&rest) || join.right.is_read_by(&rest);
        if !reads_others
            && rest != *condition
            && respects_equality(condition)
            && !may_fail(condition)
        {
            sides.left.push(with(|[left, _]| Expr::Column(left)));
            sides.right.push(with(|[_, right]| Expr::Column(right)));
        }
    }
    sides
}

/// Whether a condition can fail only in expressions that an index has computed for all rows.
fn is_indexed(node: &Node, condition: &Expr) -> bool {
    let mut rest = condition.clone();
    node.each_node(&mut |node| {
        let Node::Scan(scan) = node else { return };
        let whole = scan.source.indexes.iter().filter(|it| it.predicate.is_none());
        for mut indexed in whole.flat_map(|it| &it.expressions).cloned() {
            rename(&mut indexed, &|at| Some(scan.first + at));
            rest.replace(&mut |part| (*part == indexed).then_some(Expr::Column(scan.first)));
        }
    });
    !may_fail(&rest)
}

/// Returns the form of a condition below an operator, if it may be tested there.
fn through(op: &Op, condition: &Expr) -> Option<Expr> {
    let is_on = |keys: &mut dyn Iterator<Item = &Expr>| {
        let keys: Vec<&Expr> = keys.collect();
        let mut rest = condition.clone();
        rest.replace(&mut |part| keys.contains(&part).then_some(Expr::Param(0)));
        rest.is_row_independent() && respects_equality(condition)
    };
    let passes = match op {
        Op::Compute(columns) => return substitute(condition, columns),
        Op::Aggregate(it) => {
            // A column that the primary key determines is the same in all rows of a group.
            let determined = it.aggs.iter().filter_map(|(id, call)| match call.args.as_slice() {
                [e @ Expr::Column(_)] if call.kind == AggKind::AnyNotNull => Some((*id, e.clone())),
                _ => None,
            });
            let keys = Vec::from_iter(it.groups.iter().cloned().chain(determined));
            let below = substitute(condition, &keys)?;
            let reads_aggregate = reads(&below, |id| it.aggs.iter().any(|(agg, _)| *agg == id));
            let passes = !it.groups.is_empty() && !reads_aggregate && respects_equality(condition);
            return passes.then_some(below);
        }
        Op::Apply(_) | Op::ProjectSet(_) => {
            let defined = op.defined();
            !reads(condition, |id| defined.contains(&id))
        }
        Op::Distinct(on) => is_on(&mut on.iter()),
        Op::Window(_, it) => is_on(&mut it.keys.iter().take(it.partitioning).map(|key| &key.expr)),
        Op::Filter(_) | Op::Sort(_) | Op::Lock(_) | Op::Barrier | Op::Scope(_) => true,
        Op::Expand(_) | Op::Ordinality(_) | Op::Limit { .. } => false,
    };
    passes.then(|| condition.clone())
}

/// Returns the new conditions on `to` that follow from those on `from`, through the equalities of
/// a join.
fn copied(join_conditions: &[Expr], from: &Node, to: &Node) -> Vec<Expr> {
    let mut copies = Vec::new();
    for condition in join_conditions {
        let Expr::Compare(_, a, b) = condition else { continue };
        if !matches!((&**a, &**b), (Expr::Column(_), Expr::Column(_))) {
            continue;
        }
        let Some((Expr::Column(target), Expr::Column(source))) =
            equality(condition, |id| to.defines(id), |_| false)
        else {
            continue;
        };
        let on = |node: &Node, id: ColumnId| -> Vec<Expr> {
            let renamed = |(condition, named): (&Expr, ColumnId)| {
                let is_long = matches!(condition, Expr::InList { list, .. } if list.len() > COPIED_LIST_ITEMS);
                if is_long
                    || condition.is_volatile()
                    || reads(condition, |id| id != named && node.defines(id))
                {
                    return None;
                }
                let mut copy = condition.clone();
                rename(&mut copy, &|id| (id == named).then_some(*target));
                is_on_one_operand(&copy, *target).then_some(copy)
            };
            node.conditions_on(id).into_iter().filter_map(renamed).collect()
        };
        let mut new = on(from, *source);
        if !new.is_empty() && from.defines(*source) {
            let known = on(to, *target);
            new.retain(|it| !known.contains(it));
            add_new(&mut copies, new);
        }
    }
    copies
}

/// Whether a comparison reads a column only once, and so not within its other operands.
fn is_on_one_operand(condition: &Expr, id: ColumnId) -> bool {
    let mut columns = Vec::new();
    condition.columns(&mut columns);
    columns.iter().filter(|it| **it == id).count() == 1
}
