//! The calls of sequence functions in parts of a statement, and whether their order shows.

use std::collections::BTreeSet;

use crdb_sql_expr::Expr;
use crdb_value::Datum;
use crdb_value::stack::maybe_grow;

use super::Analyzer;
use super::raw::Raw;
use super::recorded_calls::Call;
use crate::logical::{Item, ItemKind, Node, Op, Slot, Source};
use crate::physical::BlockingFn;

pub(super) fn call_of<X>(function: BlockingFn, args: &[Expr<X>]) -> Call {
    let oid = if let [Expr::Const(Datum::Oid(oid)), ..] = args { Some(*oid) } else { None };
    (function, oid)
}

/// The sequences that some calls use. `None` stands for any sequence.
#[derive(Clone, Default)]
pub(super) struct Calls {
    changed: BTreeSet<Option<u32>>,
    read: BTreeSet<Option<u32>>,
}

fn overlap(left: &BTreeSet<Option<u32>>, right: &BTreeSet<Option<u32>>) -> bool {
    left.iter().any(|a| right.iter().any(|b| a.is_none() || b.is_none() || a == b))
}

impl Calls {
    pub(super) fn of<'c>(calls: impl IntoIterator<Item = &'c Call>) -> Self {
        let mut all = Self::default();
        calls.into_iter().for_each(|call| all.add(*call));
        all
    }

    fn add(&mut self, (function, oid): Call) {
        match function {
            BlockingFn::NextValue | BlockingFn::SetValue => _ = self.changed.insert(oid),
            BlockingFn::CurrentValue | BlockingFn::LastValue => _ = self.read.insert(oid),
            _ => {}
        }
    }

    pub(super) fn with(mut self, other: &Self) -> Self {
        self.changed.extend(&other.changed);
        self.read.extend(&other.read);
        self
    }

    pub(super) fn is_empty(&self) -> bool {
        self.changed.is_empty() && self.read.is_empty()
    }

    /// Whether a `currval` or `lastval` among them sees a change that `other` makes.
    pub(super) fn sees(&self, other: &Self) -> bool {
        overlap(&self.read, &other.changed)
    }

    /// Whether a result depends on which of the two runs first.
    pub(super) fn interferes(&self, other: &Self) -> bool {
        self.sees(other) || other.sees(self) || overlap(&self.changed, &other.changed)
    }

    /// Whether both change sequences, so that their order decides a later `lastval`.
    pub(super) fn both_change(&self, other: &Self) -> bool {
        !self.changed.is_empty() && !other.changed.is_empty()
    }
}

/// The calls that produce the rows of a query, by when they run.
#[derive(Default)]
pub(super) struct QueryCalls {
    /// Those that run for one row at a time if the rows are pulled singly.
    pub(super) per_row: Calls,
    /// Those that run for many rows at once in any case.
    pub(super) batched: Calls,
    /// Whether the calls of two operators interfere unless the rows are pulled singly.
    pub(super) needs_single_rows: bool,
    /// Whether they interfere even then.
    pub(super) is_unordered: bool,
}

impl QueryCalls {
    /// Accounts for calls that run for each of the rows.
    pub(super) fn then(mut self, later: &Calls) -> Self {
        self.needs_single_rows |= later.interferes(&self.per_row);
        self.is_unordered |= later.interferes(&self.batched);
        Self { per_row: self.per_row.with(later), ..self }
    }

    /// Accounts for a consumer that reads many rows at once.
    pub(super) fn in_batches(self) -> Self {
        Self {
            per_row: Calls::default(),
            batched: self.batched.with(&self.per_row),
            needs_single_rows: false,
            is_unordered: self.is_unordered || self.needs_single_rows,
        }
    }

    fn union(self, other: &Self) -> Self {
        Self {
            per_row: self.per_row.with(&other.per_row),
            batched: self.batched.with(&other.batched),
            needs_single_rows: self.needs_single_rows || other.needs_single_rows,
            is_unordered: self.is_unordered || other.is_unordered,
        }
    }
}

impl Analyzer<'_> {
    /// Returns the calls that were analyzed since `self.calls` had this length.
    pub(super) fn calls_since(&self, mark: usize) -> Calls {
        Calls::of(self.calls.iter().skip(mark))
    }

    /// Analyzes something, and also returns its calls.
    pub(super) fn with_calls<T, E>(
        &mut self,
        analyze: impl FnOnce(&mut Self) -> Result<T, E>,
    ) -> Result<(T, Calls), E> {
        let mark = self.calls.len();
        analyze(self).map(|it| (it, self.calls_since(mark)))
    }

    /// Puts assignments into the order of their columns, if the dialect evaluates them so.
    pub(super) fn order_assignments(&self, sets: &mut [(usize, Raw)]) {
        if self.has_postgres_overloads() && !self.calls.is_empty() {
            sets.sort_by_key(|(at, _)| *at);
        }
    }

    /// Returns the calls of a tree, its correlated subqueries and the WITH queries that they read.
    pub(super) fn tree_calls(&self, tree: &Node) -> Calls {
        let (mut calls, mut open, mut seen) = (Calls::default(), vec![tree], BTreeSet::new());
        while let Some(tree) = open.pop() {
            tree.each_node(&mut |node| {
                for item in node.items() {
                    if let ItemKind::Call(function) = item.kind {
                        calls.add(call_of(function, &item.operands));
                    }
                }
                if let Node::Source { source: Source::Shared { number, .. }, .. } = node
                    && seen.insert(*number)
                {
                    open.extend(self.shared_queries.get(number).map(|it| &it.plan.node));
                }
            });
        }
        calls
    }

    pub(super) fn slot_calls<'s>(&self, slots: impl IntoIterator<Item = &'s Slot>) -> Calls {
        let plans = slots.into_iter().filter_map(|it| it.plan.as_ref());
        plans.fold(Calls::default(), |all, plan| all.with(&self.tree_calls(&plan.node)))
    }

    fn item_calls(&self, items: &[Item]) -> Calls {
        items.iter().fold(Calls::default(), |all, item| match &item.kind {
            ItemKind::Call(function) => all.with(&Calls::of([&call_of(*function, &item.operands)])),
            ItemKind::Subquery(_, plan) => all.with(&self.tree_calls(&plan.node)),
            ItemKind::Value => all,
        })
    }

    /// Whether a tree computes one row without reading a table.
    pub(super) fn is_single_row<'n>(&'n self, mut node: &'n Node) -> bool {
        loop {
            node = match node {
                Node::Values { rows, .. } => return rows.len() <= 1,
                Node::Unary(Op::Compute(_) | Op::Apply(_) | Op::Filter(_), input) => input,
                Node::Source { source: Source::Shared { number, .. }, .. } => {
                    // A write in WITH has a placeholder without calls.
                    let Some(query) = self.shared_queries.get(number) else { return false };
                    if matches!(&query.plan.node, Node::Values { rows, .. } if rows.is_empty()) {
                        return false;
                    }
                    &query.plan.node
                }
                _ => return false,
            };
        }
    }

    /// Classifies the calls of a query. Those for a single row precede all that read the row, and
    /// are left out.
    pub(super) fn query_calls(&self, node: &Node) -> QueryCalls {
        let batched = |batched| QueryCalls { batched, ..QueryCalls::default() };
        maybe_grow(|| match node {
            _ if self.is_single_row(node) => QueryCalls::default(),
            Node::Unary(op, input) => {
                let below = self.query_calls(input);
                match op {
                    Op::Apply(items) => below.then(&self.item_calls(items)),
                    Op::Compute(_) | Op::Filter(_) | Op::Limit { .. } | Op::Barrier => below,
                    _ => below.in_batches(),
                }
            }
            Node::SetOp(set) => {
                let [left, right] = set.inputs.each_ref().map(|it| match &it.node {
                    it if self.is_single_row(it) => {
                        QueryCalls::default().then(&self.tree_calls(it))
                    }
                    it => self.query_calls(it),
                });
                let both = left.union(&right);
                if set.is_union_all() { both } else { both.in_batches() }
            }
            Node::Join(join) => {
                let left = self.query_calls(&join.left).in_batches();
                let right = match join.is_lateral {
                    true => batched(self.tree_calls(&join.right)),
                    false => self.query_calls(&join.right).in_batches(),
                };
                let is_unordered = left.is_unordered || left.batched.interferes(&right.batched);
                let both = QueryCalls { is_unordered, ..left }.union(&right);
                both.then(&self.item_calls(node.items())).in_batches()
            }
            Node::Values { .. } => {
                let mut slots = Vec::new();
                node.any_expr(&mut |e| {
                    if let Expr::Slot(number) = e {
                        let at = number.checked_sub(self.taken_slots);
                        slots.extend(at.and_then(|at| self.slots.get(at)));
                    }
                    false
                });
                batched(self.slot_calls(slots))
            }
            _ => batched(self.tree_calls(node)),
        })
    }
}
