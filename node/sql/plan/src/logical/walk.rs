//! Traversal of logical plans, and the renaming of their columns.

use std::collections::BTreeMap;

use crdb_sql_expr::Expr;
use crdb_sqlfront::ast::FrameBound;
use crdb_value::stack::maybe_grow;

use super::node::{
    ColumnId, ColumnIds, ColumnSet, Item, ItemKind, Node, Op, Query, SharedQuery, Source, Subplan,
};
use super::scalar::{add_columns, rename};

/// The number of operators that a rewrite visits before it checks the interrupt.
const UNCHECKED_OPERATORS: usize = 8;

/// Defines the traversals for shared references, and with `mut` for mutable ones.
macro_rules! traversals {
    ($children:ident, $subqueries:ident, $exprs:ident, $items:ident $(, $mut:tt)?) => {
        impl Item {
            pub(crate) fn $exprs<'a>(&'a $($mut)? self, f: &mut dyn FnMut(&'a $($mut)? Expr)) {
                (&$($mut)? self.when).into_iter().chain(&$($mut)? self.operands).for_each(f);
            }
        }

        impl Node {
            /// Calls `f` for each input, and then for the root of each subquery.
            pub(crate) fn $children<'a>(&'a $($mut)? self, f: &mut dyn FnMut(&'a $($mut)? Self)) {
                let mut visit = |node| maybe_grow(|| f(node));
                let items = match self {
                    Self::Values { .. } | Self::Scan(_) | Self::Source { .. } => None,
                    Self::Unary(op, input) => {
                        visit(&$($mut)? **input);
                        if let Op::Apply(items) = op { Some(items) } else { None }
                    }
                    Self::Join(join) => {
                        visit(&$($mut)? join.left);
                        visit(&$($mut)? join.right);
                        (&$($mut)? join.subquery_filter).into_iter().next().map(|(it, _)| it)
                    }
                    Self::SetOp(it) => {
                        (&$($mut)? it.inputs).into_iter().for_each(|it| visit(&$($mut)? it.node));
                        None
                    }
                    Self::Recursive(it) => {
                        (&$($mut)? it.inputs).into_iter().for_each(|it| visit(&$($mut)? it.node));
                        None
                    }
                };
                for item in items.into_iter().flatten() {
                    if let ItemKind::Subquery(_, plan) = &$($mut)? item.kind {
                        visit(&$($mut)? plan.node);
                    }
                }
            }

            /// Returns the subqueries and calls of this operator.
            pub(crate) fn $items(&$($mut)? self) -> &$($mut)? [Item] {
                match self {
                    Self::Unary(Op::Apply(items), _) => items,
                    Self::Join(join) => match &$($mut)? join.subquery_filter {
                        Some((items, _)) => items,
                        None => &$($mut)? [],
                    },
                    _ => &$($mut)? [],
                }
            }

            /// Lists the trees whose result columns this operator reads by their position.
            pub(crate) fn $subqueries(&$($mut)? self) -> Vec<&$($mut)? Subplan> {
                match self {
                    Self::SetOp(it) => (&$($mut)? it.inputs).into_iter().collect(),
                    Self::Recursive(it) => (&$($mut)? it.inputs).into_iter().collect(),
                    other => other.$items().into_iter().filter_map(|it| match &$($mut)? it.kind {
                        ItemKind::Subquery(_, plan) => Some(plan),
                        _ => None,
                    }).collect(),
                }
            }

            /// Calls `f` for each expression of this operator.
            pub(crate) fn $exprs<'a>(&'a $($mut)? self, f: &mut dyn FnMut(&'a $($mut)? Expr)) {
                match self {
                    Self::Values { rows, .. } => rows.into_iter().flatten().for_each(f),
                    Self::Scan(scan) => {
                        let policy = (&$($mut)? scan.policy).into_iter().flatten();
                        policy.chain(&$($mut)? scan.conditions).for_each(f);
                    }
                    Self::Source { source: Source::Shared { arguments, .. }, .. } => {
                        arguments.into_iter().for_each(f);
                    }
                    Self::Source { .. } | Self::SetOp(_) | Self::Recursive(_) => {}
                    Self::Unary(op, _) => op.$exprs(f),
                    Self::Join(join) => {
                        (&$($mut)? join.conditions).into_iter().for_each(&mut *f);
                        if let Some((items, condition)) = &$($mut)? join.subquery_filter {
                            items.into_iter().for_each(|item| item.$exprs(f));
                            f(condition);
                        }
                    }
                }
            }
        }

        impl Op {
            pub(crate) fn $exprs<'a>(&'a $($mut)? self, f: &mut dyn FnMut(&'a $($mut)? Expr)) {
                match self {
                    Self::Filter(exprs) | Self::Distinct(exprs) => exprs.into_iter().for_each(f),
                    Self::Compute(columns) => columns.into_iter().for_each(|(_, e)| f(e)),
                    Self::ProjectSet(calls) => calls.into_iter().flat_map(|(_, _, it)| it).for_each(f),
                    Self::Apply(items) => items.into_iter().for_each(|item| item.$exprs(f)),
                    Self::Expand(it) => (&$($mut)? it.keys).into_iter().for_each(|(_, e)| f(e)),
                    Self::Aggregate(it) => {
                        (&$($mut)? it.groups).into_iter().for_each(|(_, e)| f(e));
                        for (_, agg) in &$($mut)? it.aggs {
                            (&$($mut)? agg.args).into_iter().chain(&$($mut)? agg.filter).for_each(&mut *f);
                            (&$($mut)? agg.order_by).into_iter().for_each(|key| f(&$($mut)? key.expr));
                        }
                    }
                    Self::Window(_, it) => {
                        let it = &$($mut)? **it;
                        (&$($mut)? it.args).into_iter().chain(&$($mut)? it.filter).for_each(&mut *f);
                        (&$($mut)? it.keys).into_iter().for_each(|key| f(&$($mut)? key.expr));
                        for bound in [&$($mut)? it.frame.start, &$($mut)? it.frame.end] {
                            if let FrameBound::Preceding(e) | FrameBound::Following(e) = bound {
                                f(e);
                            }
                        }
                    }
                    Self::Sort(keys) => keys.into_iter().for_each(|key| f(&$($mut)? key.expr)),
                    Self::Limit { limit, offset } => limit.into_iter().chain(offset).for_each(|e| f(e)),
                    Self::Lock(it) => (&$($mut)? it.scans).into_iter().for_each(f),
                    Self::Ordinality(_) | Self::Barrier | Self::Scope(_) => {}
                }
            }
        }
    };
}

traversals!(each_child, subplans, each_expr, items);
traversals!(each_child_mut, subplans_mut, each_expr_mut, items_mut, mut);

impl Op {
    /// Lists the columns that the operator defines.
    pub(crate) fn defined(&self) -> Vec<ColumnId> {
        match self {
            Self::Compute(columns) => columns.iter().map(|(id, _)| *id).collect(),
            Self::ProjectSet(calls) => calls.iter().map(|(id, ..)| *id).collect(),
            Self::Apply(items) => items.iter().map(|it| it.column).collect(),
            Self::Expand(it) => {
                it.keys.iter().map(|(id, _)| *id).chain([it.number, it.is_real]).collect()
            }
            Self::Aggregate(it) => it
                .groups
                .iter()
                .map(|(id, _)| *id)
                .chain(it.aggs.iter().map(|(id, _)| *id))
                .collect(),
            Self::Window(id, _) | Self::Ordinality(id) => vec![*id],
            _ => Vec::new(),
        }
    }

    fn defined_mut(&mut self) -> Vec<&mut ColumnId> {
        match self {
            Self::Compute(columns) => columns.iter_mut().map(|(id, _)| id).collect(),
            Self::ProjectSet(calls) => calls.iter_mut().map(|(id, ..)| id).collect(),
            Self::Apply(items) => items.iter_mut().map(|it| &mut it.column).collect(),
            Self::Expand(it) => it
                .keys
                .iter_mut()
                .map(|(id, _)| id)
                .chain([&mut it.number, &mut it.is_real])
                .collect(),
            Self::Aggregate(it) => {
                let groups = it.groups.iter_mut().map(|(id, _)| id);
                groups.chain(it.aggs.iter_mut().map(|(id, _)| id)).collect()
            }
            Self::Window(id, _) | Self::Ordinality(id) => vec![id],
            _ => Vec::new(),
        }
    }
}

impl Node {
    /// Calls `f` for each operator of the tree and of its subqueries, parents first.
    pub(crate) fn each_node<'a>(&'a self, f: &mut dyn FnMut(&'a Self)) {
        f(self);
        self.each_child(&mut |child| child.each_node(f));
    }

    /// Calls `f` for each operator of the tree and of its subqueries, children first.
    pub(crate) fn rewrite_up(&mut self, f: &mut dyn FnMut(&mut Self)) {
        self.each_child_mut(&mut |child| child.rewrite_up(f));
        f(self);
    }

    /// Returns the largest number of operators above each other, given that of each shared query.
    pub(crate) fn depth(&self, shared: &BTreeMap<usize, usize>) -> usize {
        let mut below = match self {
            Self::Source { source: Source::Shared { number, .. }, .. } => {
                shared.get(number).copied()
            }
            _ => None,
        };
        self.each_child(&mut |child| below = below.max(Some(child.depth(shared))));
        below.unwrap_or(0) + 1
    }

    /// Whether an operator of the tree or of its subqueries satisfies `f`.
    pub(crate) fn any(&self, f: &mut dyn FnMut(&Self) -> bool) -> bool {
        let mut found = f(self);
        if !found {
            self.each_child(&mut |child| found = found || child.any(f));
        }
        found
    }

    /// Whether a subexpression of the tree or of its subqueries satisfies `f`.
    pub(crate) fn any_expr(&self, f: &mut dyn FnMut(&Expr) -> bool) -> bool {
        self.any(&mut |node| {
            let mut found = false;
            node.each_expr(&mut |e| found = found || e.any(f));
            found
        })
    }

    /// Calls `f` for each column that this operator defines.
    fn each_defined(&self, f: &mut dyn FnMut(ColumnId)) {
        match self {
            Self::Values { columns, .. } | Self::Source { columns, .. } => {
                columns.iter().copied().for_each(f)
            }
            Self::Scan(scan) => scan.columns().for_each(f),
            Self::Unary(op, _) => op.defined().into_iter().for_each(f),
            Self::Join(join) => {
                self.items().iter().map(|it| it.column).chain(join.mark).for_each(f)
            }
            Self::SetOp(it) => it.columns.iter().copied().for_each(f),
            Self::Recursive(it) => it.columns.iter().copied().for_each(f),
        }
    }

    /// Whether a column is defined within the tree.
    pub(crate) fn defines(&self, id: ColumnId) -> bool {
        self.any(&mut |node| match node {
            Self::Scan(scan) => scan.columns().contains(&id),
            node => {
                let mut found = false;
                node.each_defined(&mut |it| found |= it == id);
                found
            }
        })
    }

    /// Whether an expression reads a column of the tree.
    pub(crate) fn is_read_by(&self, e: &Expr) -> bool {
        e.any(&mut |part| matches!(part, Expr::Column(id) if self.defines(*id)))
    }

    /// Returns the columns that are defined within the tree, including the hidden ones.
    pub(crate) fn defined(&self) -> ColumnSet {
        let mut columns = ColumnSet::new();
        self.each_node(&mut |node| node.each_defined(&mut |id| _ = columns.insert(id)));
        columns
    }

    /// Returns the columns that the tree reads from outer queries.
    pub(crate) fn outer_columns(&self) -> ColumnSet {
        let mut read = ColumnSet::new();
        self.each_node(&mut |node| node.each_expr(&mut |e| add_columns(e, &mut read)));
        self.each_node(&mut |node| node.each_defined(&mut |id| _ = read.remove(&id)));
        read
    }

    /// Whether the tree reads one of `columns`.
    pub(crate) fn reads_any(&self, columns: &ColumnSet) -> bool {
        self.any_expr(&mut |e| matches!(e, Expr::Column(id) if columns.contains(id)))
    }

    /// Gives another id to each column for which `new` returns one.
    pub(crate) fn rename(&mut self, new: &dyn Fn(ColumnId) -> Option<ColumnId>) {
        let set = |id: &mut ColumnId| *id = new(*id).unwrap_or(*id);
        self.rewrite_up(&mut |node| {
            node.each_expr_mut(&mut |e| rename(e, new));
            node.subplans_mut().into_iter().flat_map(|it| &mut it.columns).for_each(set);
            match node {
                Self::Values { columns, .. } | Self::Source { columns, .. } => {
                    columns.iter_mut().for_each(set)
                }
                Self::Scan(scan) => set(&mut scan.first),
                Self::Unary(op, _) => op.defined_mut().into_iter().for_each(set),
                Self::Join(join) => {
                    let items = join.subquery_filter.iter_mut().flat_map(|(items, _)| items);
                    items.map(|it| &mut it.column).chain(&mut join.mark).for_each(set);
                }
                Self::SetOp(it) => it.columns.iter_mut().for_each(set),
                Self::Recursive(it) => it.columns.iter_mut().for_each(set),
            }
        });
    }
}

impl Subplan {
    /// Returns a copy with new ids, which can be part of the same tree as the original.
    pub(crate) fn copy(&self, ids: &mut ColumnIds) -> Self {
        let (mut copy, own) = (self.clone(), self.node.defined());
        if let Some((first, last)) = own.first().zip(own.last()) {
            // One offset keeps the columns of a scan consecutive.
            let offset = ids.add_range(last - first + 1).start - first;
            let new = |id| own.contains(&id).then_some(id + offset);
            copy.node.rename(&new);
            copy.columns.iter_mut().for_each(|id| *id = new(*id).unwrap_or(*id));
        }
        copy
    }
}

impl SharedQuery {
    /// Returns a copy of the query that takes the place of a reference to it.
    pub(crate) fn inlined(
        &self,
        arguments: &[Expr],
        columns: &[ColumnId],
        ids: &mut ColumnIds,
    ) -> Node {
        let mut plan = self.plan.copy(ids);
        plan.node.rename(&|id| match self
            .parameters
            .iter()
            .zip(arguments)
            .find(|(it, _)| **it == id)?
        {
            (_, Expr::Column(argument)) => Some(*argument),
            _ => None,
        });
        let aliases = columns.iter().copied().zip(plan.columns.into_iter().map(Expr::Column));
        plan.node.then(Op::Compute(aliases.collect()))
    }
}

impl Query {
    /// Lists the trees: the main one, the slots, and the shared queries.
    pub(crate) fn trees(&self) -> impl Iterator<Item = &Subplan> {
        let slots = self.slots.iter().filter_map(|it| it.plan.as_ref());
        [&self.root].into_iter().chain(slots).chain(self.shared.values().map(|it| &it.plan))
    }

    /// Returns the depth of the deepest tree, through the shared queries that it reads.
    pub(crate) fn depth(&self) -> usize {
        let mut shared = BTreeMap::new();
        for (number, query) in &self.shared {
            shared.insert(*number, query.plan.node.depth(&shared));
        }
        self.trees().map(|it| it.node.depth(&shared)).max().unwrap_or(0)
    }

    pub(crate) fn trees_mut(&mut self) -> impl Iterator<Item = &mut Subplan> {
        let slots = self.slots.iter_mut().filter_map(|it| it.plan.as_mut());
        let shared = self.shared.values_mut().map(|it| &mut it.plan);
        [&mut self.root].into_iter().chain(slots).chain(shared)
    }

    /// Calls `f` for each operator of each tree, children first, until an interrupt.
    pub(crate) fn rewrite_up(&mut self, f: &mut dyn FnMut(&mut Node)) {
        let (interrupt, mut visited) = (self.interrupt.clone(), 0usize);
        let mut step = |node: &mut Node| {
            visited += 1;
            // A small query should not pay for reading the clock.
            if visited <= UNCHECKED_OPERATORS || !interrupt.is_raised() {
                f(node);
            }
        };
        self.trees_mut().for_each(|tree| tree.node.rewrite_up(&mut step));
    }
}
