//! Join graphs: trees of joins, flattened into inputs and conditions so that they can be reordered.
//!
//! The right side of a left, semi, anti, mark or lateral join is a *dependent* input. It keeps its
//! own conditions, and can be joined as soon as the inputs that those read are.

use std::borrow::Cow;

use crdb_sql_expr::{CmpOp, Expr, SrfKind};
use crdb_value::stack::maybe_grow;

use super::cardinality::column_of;
use super::selectivity::{Estimator, OTHER_SHARE, estimate_of};
use crate::logical::scalar::{columns_of, is_repeatable, may_fail};
use crate::logical::{ColumnId, ColumnSet, Join, Node, Op};
use crate::physical::JoinKind;
use crate::rewrite::implied_for;

/// A set of inputs, with a bit for each.
pub(super) type Inputs = u64;

/// The maximum number of expressions in a class of equal ones for which equalities are derived.
const CLASS_MEMBERS: usize = 8;
/// The maximum number of equalities that form classes, which takes quadratic time.
const CLASS_EQUALITIES: usize = 256;
/// The assumed share of rows that an anti join keeps, at least.
const UNMATCHED_SHARE: f64 = 0.1;

pub(super) struct Input<'n> {
    pub(super) node: &'n Node,
    /// The join whose right side it is, if it is dependent.
    pub(super) join: Option<&'n Join>,
    /// The inputs that have to be joined before it.
    pub(super) requires: Inputs,
    pub(super) columns: ColumnSet,
    /// The columns of other inputs that a lateral input reads.
    pub(super) lateral_columns: Vec<ColumnId>,
    pub(super) rows: f64,
    /// Whether it certainly has at most one row.
    pub(super) is_single: bool,
    /// Whether it was written in a correlated subquery.
    pub(super) is_decorrelated: bool,
}

impl Input<'_> {
    pub(super) fn kind(&self) -> JoinKind {
        self.join.map_or(JoinKind::Inner, |it| it.kind)
    }

    fn may_switch(&self) -> bool {
        !(self.node.has_locks() || self.node.is_volatile() || self.node.has_virtual_table())
    }

    /// Whether it has to drive the joins if it is written first: for its order, or because a hash
    /// table of it might never be complete.
    pub(super) fn must_come_first(&self) -> bool {
        self.node.is_sorted() || self.node.may_be_endless()
    }
}

/// One side of an equality.
#[derive(Clone, Copy)]
pub(super) struct Operand {
    pub(super) inputs: Inputs,
    pub(super) distinct: f64,
    table_rows: f64,
}

pub(super) struct Condition<'n> {
    pub(super) expr: Cow<'n, Expr>,
    pub(super) inputs: Inputs,
    /// The dependent input to whose join it belongs.
    pub(super) owner: Option<usize>,
    /// Its operands, if it is an equality between different inputs.
    operands: Option<[Operand; 2]>,
    /// The class of equal expressions that it belongs to.
    class: Option<usize>,
    /// Whether it only follows from the others of its class.
    is_derived: bool,
    share: f64,
}

/// An equality that can be a key when an input is joined.
pub(super) struct Key<'g> {
    /// The operand over the rows that are joined already.
    pub(super) left: (&'g Expr, Operand),
    pub(super) right: (&'g Expr, Operand),
}

impl Condition<'_> {
    pub(super) fn key_for(&self, input: usize) -> Option<Key<'_>> {
        let (Expr::Compare(_, a, b), Some([of_a, of_b])) = (&*self.expr, self.operands) else {
            return None;
        };
        let (a, b) = ((&**a, of_a), (&**b, of_b));
        let (left, right) = if of_a.inputs == 1 << input { (b, a) } else { (a, b) };
        (right.1.inputs == 1 << input).then_some(Key { left, right })
    }
}

/// The conditions that can be tested once an input is joined, by their indexes.
#[derive(Default)]
pub(super) struct Step {
    pub(super) on: Vec<usize>,
    /// The conditions on the result of an outer join.
    pub(super) after: Vec<usize>,
}

pub(super) struct Graph<'n> {
    pub(super) inputs: Vec<Input<'n>>,
    pub(super) conditions: Vec<Condition<'n>>,
    /// Whether it is a single join that stays as it is written.
    pub(super) is_fixed: bool,
    /// The classes of expressions that are equal in all rows.
    pub(super) classes: Vec<Vec<&'n Expr>>,
}

/// Whether the values of an outer row can make a LATERAL input fail.
fn may_fail_for_a_row(node: &Node) -> bool {
    let is_safe = |(_, kind, args): &(_, SrfKind, Vec<Expr>)| {
        *kind == SrfKind::Unnest || *kind == SrfKind::Series && args.len() == 2
    };
    node.any(&mut |node| {
        let mut fails = !node.items().is_empty()
            || matches!(node, Node::Unary(Op::ProjectSet(calls), _) if !calls.iter().all(is_safe));
        node.each_expr(&mut |e| fails = fails || may_fail(e));
        fails
    })
}

fn is_reorderable(join: &Join) -> bool {
    let is_volatile =
        !join.conditions.iter().all(is_repeatable) || join.is_lateral && join.right.is_volatile();
    !join.kind.keeps_right() && join.subquery_filter.is_none() && !is_volatile
}

impl<'n> Graph<'n> {
    pub(super) fn new(estimator: &Estimator<'_>, join: &'n Join, may_reorder: bool) -> Self {
        let is_fixed = !may_reorder
            || !is_reorderable(join)
            || join.right.has_virtual_table()
            || join.left.has_virtual_table();
        let mut graph =
            Self { inputs: Vec::new(), conditions: Vec::new(), is_fixed, classes: Vec::new() };
        let mut written = Vec::new();
        if is_fixed {
            graph.add_input(&join.left, None);
            graph.add_dependent(join, &mut written);
        } else {
            graph.add_join(join, &mut written, &mut (Inputs::BITS - 2), false);
        }
        for at in 0..graph.inputs.len() {
            let outer = graph
                .inputs
                .get(at)
                .filter(|it| it.join.is_some_and(|it| it.is_lateral))
                .map(|it| it.node.outer_columns());
            let read: Vec<ColumnId> =
                outer.into_iter().flatten().filter(|id| graph.input_of(*id).is_some()).collect();
            let requires = graph.inputs_of(read.iter().copied());
            if let Some(input) = graph.inputs.get_mut(at) {
                (input.rows, input.requires, input.lateral_columns) =
                    (estimator.rows(input.node), requires, read);
            }
        }
        for (expr, owner) in &written {
            let condition = graph.condition(estimator, Cow::Borrowed(expr), *owner);
            if let Some((at, input)) = owner.and_then(|at| Some((at, graph.inputs.get_mut(at)?))) {
                input.requires |= condition.inputs & !(1 << at);
            }
            graph.conditions.push(condition);
        }
        graph.derive_equalities(estimator, &written);
        graph.guard_laterals();
        graph
    }

    /// Keeps each LATERAL input that may fail behind the earlier joins that filter its outer rows.
    fn guard_laterals(&mut self) {
        for (at, input) in self.inputs.iter_mut().enumerate() {
            if !input.join.is_some_and(|it| it.is_lateral) || !may_fail_for_a_row(input.node) {
                continue;
            }
            let earlier = self.conditions.iter().map(|it| it.inputs).filter(|it| it >> at == 0);
            while let Some(linked) =
                earlier.clone().find(|it| it & input.requires != 0 && it & !input.requires != 0)
            {
                input.requires |= linked;
            }
        }
    }

    fn add_input(&mut self, node: &'n Node, join: Option<&'n Join>) {
        let mut columns = node.defined();
        columns.extend(join.and_then(|it| it.mark));
        self.inputs.push(Input {
            node,
            join,
            requires: 0,
            columns,
            lateral_columns: Vec::new(),
            rows: 1.0,
            is_single: node.is_unique_on(ColumnSet::default()),
            is_decorrelated: join.is_some_and(|it| it.is_decorrelated),
        });
    }

    fn add_dependent(&mut self, join: &'n Join, conditions: &mut Vec<(&'n Expr, Option<usize>)>) {
        conditions.extend(join.conditions.iter().map(|it| (it, Some(self.inputs.len()))));
        self.add_input(&join.right, Some(join));
    }

    /// `room` is the number of further joins that fit into the graph. `is_fallible` says that a
    /// condition above may fail, so that the joins which guard it must come first.
    fn add_join(
        &mut self,
        join: &'n Join,
        conditions: &mut Vec<(&'n Expr, Option<usize>)>,
        room: &mut u32,
        is_fallible: bool,
    ) {
        let is_fallible = is_fallible || join.conditions.iter().any(may_fail);
        maybe_grow(|| self.add_node(&join.left, conditions, room, is_fallible));
        if join.kind != JoinKind::Inner || join.is_lateral {
            return self.add_dependent(join, conditions);
        }
        let left = self.inputs.len();
        maybe_grow(|| self.add_node(&join.right, conditions, room, is_fallible));
        self.inputs.iter_mut().skip(left).for_each(|it| it.is_decorrelated |= join.is_decorrelated);
        conditions.extend(join.conditions.iter().map(|it| (it, None)));
    }

    fn add_node(
        &mut self,
        node: &'n Node,
        conditions: &mut Vec<(&'n Expr, Option<usize>)>,
        room: &mut u32,
        is_fallible: bool,
    ) {
        let (filter, below) = match node {
            Node::Unary(Op::Filter(filter), input) if filter.iter().all(is_repeatable) => {
                (filter.as_slice(), &**input)
            }
            _ => (&[][..], node),
        };
        // A filter on the result of an outer join, or of a former subquery, is a guard too.
        let is_reduced = matches!(below, Node::Join(join) if join.is_reduced);
        let guards = is_fallible && (is_reduced || !filter.is_empty());
        let is_fallible = is_fallible || filter.iter().any(may_fail);
        match below {
            Node::Join(join) if guards || is_fallible && join.is_guard() => {
                self.add_input(node, None)
            }
            Node::Join(join) if *room > 0 && is_reorderable(join) => {
                *room -= 1;
                self.add_join(join, conditions, room, is_fallible);
                conditions.extend(filter.iter().map(|it| (it, None)));
            }
            _ => self.add_input(node, None),
        }
    }

    /// Whether a join may change, while it runs, how much of its sides it reads and in which order.
    pub(super) fn may_switch(&self) -> bool {
        self.inputs.iter().all(Input::may_switch)
    }

    /// Whether a join may read its left side first. A single row is read and locked in any case.
    pub(super) fn may_read_ahead(&self) -> bool {
        let is_one_row =
            |it: &Input<'_>| it.join.is_none() && it.is_single && !it.node.is_volatile();
        self.inputs
            .iter()
            .all(|it| it.may_switch() || is_one_row(it) && !it.node.has_virtual_table())
    }

    pub(super) fn input_of(&self, id: ColumnId) -> Option<usize> {
        self.inputs.iter().position(|it| it.columns.contains(&id))
    }

    pub(super) fn inputs_of(&self, columns: impl IntoIterator<Item = ColumnId>) -> Inputs {
        columns.into_iter().filter_map(|id| self.input_of(id)).fold(0, |all, at| all | 1 << at)
    }

    fn operand(&self, estimator: &Estimator<'_>, e: &Expr) -> Operand {
        let inputs = self.inputs_of(columns_of([e]));
        let read = || {
            self.inputs.iter().enumerate().filter(|(at, _)| inputs & 1 << at != 0).map(|(_, it)| it)
        };
        let rows = read().map(|it| it.rows).fold(1.0, f64::max);
        let only = read().next().filter(|_| inputs.count_ones() == 1);
        let distinct = only.and_then(|it| estimator.distinct(it.node, e));
        let table_rows =
            only.and_then(|it| estimate_of(e, &|id| column_of(it.node, id)).table_rows);
        Operand {
            inputs,
            distinct: distinct.unwrap_or(rows),
            table_rows: table_rows.unwrap_or(rows),
        }
    }

    fn condition(
        &self,
        estimator: &Estimator<'_>,
        expr: Cow<'n, Expr>,
        owner: Option<usize>,
    ) -> Condition<'n> {
        let operands = match &*expr {
            Expr::Compare(CmpOp::Eq, a, b) if !expr.is_volatile() => {
                Some([a, b].map(|e| self.operand(estimator, e)))
            }
            _ => None,
        };
        let operands =
            operands.filter(|[a, b]| a.inputs != 0 && b.inputs != 0 && a.inputs & b.inputs == 0);
        let columns = |id| column_of(self.inputs.get(self.input_of(id)?)?.node, id);
        let share = match operands {
            Some([a, b]) => 1.0 / a.distinct.max(b.distinct),
            None => {
                // The inputs have applied the conditions that follow from an OR already.
                let implied = self
                    .inputs
                    .iter()
                    .filter_map(|it| implied_for(&expr, &|id| !it.columns.contains(&id)));
                let implied: Vec<Expr> = implied.filter(|it| *it != *expr).collect();
                (estimator.shares([&*expr], &columns)
                    / estimator.shares(&implied, &columns).max(1e-30))
                .min(1.0)
            }
        };
        // One that reads no input is tested with the first.
        let inputs = self.inputs_of(columns_of([&*expr])).max(1);
        Condition { expr, inputs, owner, operands, class: None, is_derived: false, share }
    }

    /// Adds the equalities that follow from others, as `a = c` does from `a = b` and `b = c`.
    fn derive_equalities(
        &mut self,
        estimator: &Estimator<'_>,
        written: &[(&'n Expr, Option<usize>)],
    ) {
        let mut pairs: Vec<(usize, [&'n Expr; 2])> = Vec::new();
        for (at, ((expr, owner), condition)) in written.iter().zip(&self.conditions).enumerate() {
            if let (Expr::Compare(_, a, b), None, Some(operands)) =
                (*expr, owner, condition.operands)
                && operands.iter().all(|it| it.inputs.count_ones() == 1)
            {
                pairs.push((at, [a, b]));
            }
        }
        pairs.truncate(CLASS_EQUALITIES);
        for (_, pair) in &pairs {
            let linked =
                self.classes.extract_if(.., |class| pair.iter().any(|e| class.contains(e)));
            let mut class: Vec<&Expr> = linked.flatten().collect();
            for e in pair {
                class.extend((!class.contains(e)).then_some(*e));
            }
            self.classes.push(class);
        }
        for (at, [a, _]) in &pairs {
            let class = self.classes.iter().position(|it| it.contains(a));
            self.conditions.get_mut(*at).into_iter().for_each(|it| it.class = class);
        }
        let mut derived = Vec::new();
        for (class, members) in
            self.classes.iter().enumerate().filter(|(_, it)| it.len() <= CLASS_MEMBERS)
        {
            let all = members
                .iter()
                .enumerate()
                .flat_map(|(at, a)| members.iter().take(at).map(move |b| (*a, *b)));
            for (a, b) in
                all.filter(|(a, b)| !pairs.iter().any(|(_, it)| it.contains(a) && it.contains(b)))
            {
                let expr = Cow::Owned(Expr::compare(CmpOp::Eq, a.clone(), b.clone()));
                let condition = Condition {
                    class: Some(class),
                    is_derived: true,
                    ..self.condition(estimator, expr, None)
                };
                derived.extend(condition.operands.is_some().then_some(condition));
            }
        }
        self.conditions.append(&mut derived);
    }

    /// Returns the conditions for joining `next` to the `joined` inputs, of which `first` was the
    /// first. A semi join whose input comes first has become an inner join.
    pub(super) fn step(&self, first: usize, joined: Inputs, next: usize) -> Step {
        let (mut step, bit) = (Step::default(), 1 << next);
        let is_inner = self.inputs.get(next).is_some_and(|it| it.join.is_none()) && joined != 0;
        for (at, condition) in self.conditions.iter().enumerate() {
            let list = match condition.owner.filter(|owner| *owner != first) {
                Some(owner) if owner == next => &mut step.on,
                None if condition.inputs & bit != 0 && condition.inputs & !(joined | bit) == 0 => {
                    if is_inner {
                        &mut step.on
                    } else {
                        &mut step.after
                    }
                }
                _ => continue,
            };
            let is_known = |other: &usize| {
                self.conditions.get(*other).is_some_and(|it| it.class == condition.class)
            };
            if !condition.is_derived || !list.iter().any(is_known) {
                list.push(at);
            }
        }
        step
    }

    /// Returns the inputs that would form a cross product with the `joined` ones, while a condition
    /// connects another. Such a plan is quadratic if two estimates are too low.
    pub(super) fn needless_products(&self, first: usize, joined: Inputs) -> Inputs {
        if self.is_single_row(joined) {
            return 0;
        }
        let (mut products, mut is_connected) = (0, false);
        for (at, input) in self
            .inputs
            .iter()
            .enumerate()
            .filter(|(at, it)| joined & 1 << at == 0 && it.join.is_none())
        {
            match self.step(first, joined, at).on.is_empty() {
                true => products |= Inputs::from(!input.is_single) << at,
                false => is_connected |= input.requires & !joined == 0,
            }
        }
        if is_connected { products } else { 0 }
    }

    /// Counts the steps of a join order that pair several rows with several, without a condition.
    pub(super) fn cross_products(&self, first: usize, rest: impl Iterator<Item = usize>) -> usize {
        let (mut joined, mut products) = (1 << first, 0);
        for next in rest {
            let is_product = self.inputs.get(next).is_some_and(|it| it.join.is_none())
                && !self.is_single_row(1 << next)
                && !self.is_single_row(joined)
                && self.step(first, joined, next).on.is_empty();
            (joined, products) = (joined | 1 << next, products + usize::from(is_product));
        }
        products
    }

    pub(super) fn is_single_row(&self, inputs: Inputs) -> bool {
        self.inputs.iter().enumerate().all(|(at, it)| inputs & 1 << at == 0 || it.is_single)
    }

    pub(super) fn listed<'g>(
        &'g self,
        indexes: &'g [usize],
    ) -> impl Iterator<Item = &'g Condition<'n>> + Clone {
        indexes.iter().filter_map(|at| self.conditions.get(*at))
    }

    /// Returns the share of pairs that have equal keys.
    pub(super) fn key_share(&self, on: &[usize], next: usize) -> f64 {
        // The keys to one input often form a foreign key, whose columns are not independent.
        let mut by_input: Vec<(Inputs, f64)> = Vec::new();
        let mut classes = Vec::new();
        for condition in self.listed(on) {
            let Some(Key { left: (_, left), right: (_, right) }) = condition.key_for(next) else {
                continue;
            };
            if condition.class.is_some() && classes.contains(&condition.class) {
                continue;
            }
            classes.push(condition.class);
            match by_input.iter_mut().find(|(inputs, _)| *inputs == left.inputs) {
                Some((_, share)) => {
                    let least = 1.0 / left.table_rows.min(right.table_rows);
                    *share = (*share * condition.share).max(least).min(share.min(condition.share));
                }
                None => by_input.push((left.inputs, condition.share)),
            }
        }
        by_input.iter().map(|(_, share)| share).product()
    }

    /// Estimates the rows after a step that joins `next` to `rows` rows.
    pub(super) fn rows_after(&self, step: &Step, rows: f64, next: usize) -> f64 {
        let Some(input) = self.inputs.get(next) else { return rows };
        let rest = || self.listed(&step.on).filter(|it| it.key_for(next).is_none());
        let pairs = rows
            * input.rows
            * self.key_share(&step.on, next)
            * rest().map(|it| it.share).product::<f64>();
        let matched = || {
            let keys = self.listed(&step.on).filter_map(|it| it.key_for(next));
            let shares = keys.map(|key| key.right.1.distinct.min(input.rows) / key.left.1.distinct);
            shares.fold(1.0, f64::min) * if rest().next().is_some() { OTHER_SHARE } else { 1.0 }
        };
        let joined = match input.kind() {
            JoinKind::Inner => pairs,
            JoinKind::Left => pairs.max(rows),
            JoinKind::Right | JoinKind::Full => pairs.max(rows).max(input.rows),
            JoinKind::Semi => rows * matched(),
            JoinKind::Anti => rows * (1.0 - matched()).max(UNMATCHED_SHARE),
            JoinKind::Mark => rows,
        };
        // After an outer join, the statistics miss its NULLs.
        let after: f64 = self.listed(&step.after).map(|it| it.share.max(UNMATCHED_SHARE)).product();
        (joined * after).clamp(1.0, 1e30)
    }

    /// Estimates the rows of the whole graph.
    pub(super) fn written_rows(&self) -> f64 {
        let first = self.inputs.first().map_or(1.0, |it| it.rows);
        (1..self.inputs.len()).fold(first, |rows, next| {
            self.rows_after(&self.step(0, (1 << next) - 1, next), rows, next)
        })
    }
}
