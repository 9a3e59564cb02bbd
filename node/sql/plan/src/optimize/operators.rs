//! The planning of sources, and of the operators that have one input and one algorithm.

use std::sync::Arc;

use crdb_sql_expr::{Expr, SortKey};
use crdb_value::stack::maybe_grow;
use crdb_value::{Datum, Result, SqlError};

use super::cost::{BUFFER, Cost, RESTART, ROW, float};
use super::optimizer::Optimizer;
use super::order::RowOrder;
use super::planned::{Goal, Planned, position, positions};
use crate::logical::scalar::{add_columns, is_leakproof, may_fail, reads, substitute};
use crate::logical::{ColumnId, ColumnSet, Definition, Item, ItemKind, Node, Op, Source, Subplan};
use crate::physical::{ApplyItem, ApplyKind, Plan, Window};

/// Returns the leading keys that can be expressed without the computed `columns`.
pub(super) fn keys_below(keys: &[SortKey], columns: &[Definition]) -> Vec<SortKey> {
    keys.iter()
        .map_while(|key| Some(SortKey { expr: substitute(&key.expr, columns)?, ..*key }))
        .collect()
}

/// Adds the columns that items read to a set.
pub(super) fn add_item_columns(items: &[Item], columns: &mut ColumnSet) {
    for item in items {
        item.each_expr(&mut |e| add_columns(e, columns));
        if let ItemKind::Subquery(_, plan) = &item.kind {
            columns.extend(plan.node.outer_columns());
        }
    }
}

impl Optimizer<'_> {
    /// Plans a tree so that it returns exactly its result columns.
    pub(super) fn subplan(&mut self, plan: &Subplan, fraction: f64) -> Result<Planned> {
        let needed = plan.columns.iter().copied().collect();
        self.plan(&plan.node, Goal { fraction, ..Goal::all(&needed) })?.select(&plan.columns)
    }

    pub(super) fn plan(&mut self, node: &Node, goal: Goal<'_>) -> Result<Planned> {
        self.effort += 1;
        self.settings.interrupt.check()?;
        let mut planned = maybe_grow(|| match node {
            Node::Values { columns, rows } => {
                let rows = rows.iter().map(|row| self.bind_all(row, &[])).collect::<Result<_>>()?;
                Ok(self.leaf(node, Plan::Values(rows), columns))
            }
            Node::Scan(scan) => self.scan(scan, self.estimator.rows(node), goal),
            Node::Source { source, columns } => self.source(node, source, columns),
            Node::Unary(op, input) => self.unary(op, input, goal),
            Node::Join(join) => self.joins(join, goal),
            Node::SetOp(set) => self.set_operation(set, goal),
            Node::Recursive(it) => self.recursive(it, self.estimator.rows(node)),
        })?;
        if !self.settings.is_enabled {
            planned.order = RowOrder::default();
        }
        Ok(planned)
    }

    fn leaf(&self, node: &Node, plan: Plan, columns: &[ColumnId]) -> Planned {
        let rows = self.estimator.rows(node);
        Planned::new(plan, columns.to_vec(), rows, Cost::work(rows * ROW))
    }

    fn source(&self, node: &Node, source: &Source, columns: &[ColumnId]) -> Result<Planned> {
        let plan = match source {
            Source::Virtual(table) => Plan::Virtual((**table).clone()),
            Source::Show(show) => Plan::Show(Arc::clone(show)),
            Source::WorkTable(number) => Plan::WorkTable(*number),
            Source::Shared { number, arguments, .. } => {
                let missing = || SqlError::internal("a WITH query is read before it is planned");
                let plan = Arc::clone(self.shared.get(number).ok_or_else(missing)?);
                Plan::Shared { number: *number, plan, arguments: self.bind_all(arguments, &[])? }
            }
        };
        Ok(self.leaf(node, plan, columns))
    }

    fn unary(&mut self, op: &Op, input: &Node, goal: Goal<'_>) -> Result<Planned> {
        let mut needed =
            if matches!(op, Op::Aggregate(_)) { ColumnSet::new() } else { goal.needed.clone() };
        op.each_expr(&mut |e| add_columns(e, &mut needed));
        if let Op::Apply(items) = op {
            add_item_columns(items, &mut needed);
        }
        let below = Goal { needed: &needed, ..goal };
        let mut planned = match op {
            Op::Filter(conditions) => {
                // With its value, a bound on a ranking can become a limit.
                if let Node::Unary(Op::Window(id, _), rows) = input {
                    for bound in conditions.iter().filter(|it| reads(it, |it| it == *id)) {
                        self.estimator.note_guess(bound, self.estimator.rows(rows));
                        self.has_choices = true;
                    }
                }
                let planned = self.plan(input, below.with_keys(|key| !may_fail(key)))?;
                self.filter(planned, &Vec::from_iter(conditions))?
            }
            Op::Compute(columns) => self.compute(columns, input, below, goal.needed)?,
            Op::ProjectSet(calls) => {
                let mut planned = self.plan(input, below.without(&op.defined()))?;
                let bind = |(_, kind, args): &(_, _, Vec<Expr>)| {
                    Ok((*kind, self.bind_all(args, &planned.layout)?))
                };
                let calls = calls.iter().map(bind).collect::<Result<_>>()?;
                planned.layout.extend(op.defined());
                planned.order.is_unique = false;
                planned.then(ROW, |input| Plan::ProjectSet { input, calls })
            }
            Op::Apply(items) => self.apply(items, input, below)?,
            Op::Expand(expand) => self.expand(expand, input, &needed, goal.needed)?,
            Op::Aggregate(aggregate) => return self.aggregate(op, aggregate, input, below),
            Op::Distinct(on) => return self.distinct(op, on, input, below),
            Op::Window(id, window) => self.window(*id, window, input, below)?,
            Op::Ordinality(id) => {
                let mut planned =
                    self.plan(input, Goal { order: &[], fraction: goal.fraction_for(0), ..below })?;
                planned.layout.push(*id);
                planned.then(ROW, Plan::Ordinality)
            }
            Op::Sort(keys) => {
                let fraction = goal.fraction_for(RowOrder::of(keys).sorted_prefix(goal.order));
                let below = Goal { order: keys, fraction, ..below };
                let planned = self.plan(input, below)?;
                self.sorted(planned, below)?
            }
            Op::Limit { limit, offset } => {
                self.limit(input, [limit, offset].map(Option::as_deref), below)?
            }
            Op::Lock(locking) => self.lock(locking, input, goal)?,
            Op::Barrier => {
                let slot = self.estimator.first_key_slot;
                self.plan(input, below.with_keys(|key| is_leakproof(key, slot)))?
            }
            Op::Scope(numbers) => self
                .plan(input, below)?
                .then(0.0, |input| Plan::Scope { input, numbers: numbers.clone() }),
        };
        planned.rows = self.estimator.rows_after(op, input, planned.rows);
        Ok(planned)
    }

    pub(super) fn filter(&self, mut planned: Planned, conditions: &[&Expr]) -> Result<Planned> {
        if conditions.contains(&&Expr::Const(Datum::Bool(false))) {
            return Ok(without_rows(planned));
        }
        let bound = self.bind_all(conditions.iter().copied(), &planned.layout)?;
        let Some(predicate) = Expr::all_of(bound) else { return Ok(planned) };
        let is_value =
            |e: &Expr| !e.is_volatile() && !reads(e, |id| position(&planned.layout, id).is_some());
        planned.order.fix(conditions.iter().copied(), is_value);
        Ok(planned.then(ROW, |input| Plan::Filter { input, predicate }))
    }

    /// `above` are the columns that the parent needs.
    fn compute(
        &mut self,
        columns: &[Definition],
        input: &Node,
        goal: Goal<'_>,
        above: &ColumnSet,
    ) -> Result<Planned> {
        let order = keys_below(goal.order, columns);
        let fraction = goal.fraction_for(order.len());
        let mut planned = self.plan(input, Goal { order: &order, fraction, ..goal })?;
        let (mut exprs, mut layout) = planned.passed(above);
        exprs.extend(self.bind_all(columns.iter().map(|(_, e)| e), &planned.layout)?);
        layout.extend(columns.iter().map(|(id, _)| *id));
        planned.order.define(columns);
        Ok(planned.project(exprs, layout))
    }

    /// Completes the order of a goal.
    pub(super) fn sorted(&self, planned: Planned, goal: Goal<'_>) -> Result<Planned> {
        let presorted = planned.order.sorted_prefix(goal.order);
        if presorted == goal.order.len() {
            return Ok(planned);
        }
        let mut planned = planned.narrowed(goal.needed);
        let keys = self.bind_keys(goal.order, &planned.layout)?;
        planned.cost += goal.sort_cost(planned.rows, presorted);
        let planned = planned.then(0.0, |input| Plan::Sort { input, keys, presorted });
        Ok(Planned { order: RowOrder::of(goal.order), fraction: goal.fraction, ..planned })
    }

    pub(super) fn limit(
        &mut self,
        input: &Node,
        [limit, offset]: [Option<&Expr>; 2],
        goal: Goal<'_>,
    ) -> Result<Planned> {
        let skipped =
            offset.map(|it| self.estimator.count(it)).filter(|it| it.is_finite()).unwrap_or(0.0);
        // An outer LIMIT may read only some of the rows, but not spare any its lock.
        let read = if input.has_locks() || limit.is_none() { 1.0 } else { goal.fraction_for(0) };
        let fraction = limit.map_or(1.0, |limit| {
            let rows = self.estimator.rows(input);
            ((self.estimator.count(limit).min(rows) * read + skipped) / rows).min(1.0)
        });
        let mut planned = self.plan(input, Goal { order: &[], fraction, ..goal })?;
        let mut fallback = None;
        if limit.is_some() {
            (planned, fallback) = self.with_fallback(planned, input, Goal { fraction, ..goal })?;
        }
        planned.rows =
            limit.map_or(planned.rows, |it| planned.rows.min(self.estimator.count(it).max(1.0)));
        let [limit, offset] = [limit, offset].map(|it| it.map(|e| self.bind(e, &[])).transpose());
        let (limit, offset) = (limit?, offset?);
        // A scan with a limit asks for all those rows at once.
        if let (Some(limit), None, 1.0..) = (&limit, &offset, read) {
            push_limit(&mut planned.plan, limit);
        }
        Ok(Planned {
            fraction: read,
            ..planned.then(0.0, |input| Plan::Limit { input, limit, offset, fallback })
        })
    }

    fn window(
        &mut self,
        id: ColumnId,
        window: &Window,
        input: &Node,
        goal: Goal<'_>,
    ) -> Result<Planned> {
        let sorted = RowOrder::of(&window.keys).sorted_prefix(goal.order);
        let mut fraction = if window.streams() { goal.fraction_for(sorted) } else { 1.0 };
        if let Some(last) = window.last_rank {
            fraction = fraction.min(float(last.max(1)) / self.estimator.rows(input));
        }
        let below = Goal { order: &window.keys, fraction, ..goal };
        let planned = self.plan(input, below)?;
        let mut planned = self.sorted(planned, below)?;
        let (mut op, mut bound) = (Op::Window(id, Box::new(window.clone())), Ok(()));
        op.each_expr_mut(&mut |e| {
            bound = bound.clone().and(self.bind_in_place(e, &planned.layout))
        });
        let Op::Window(_, window) = op else { return Err(SqlError::internal("a window was lost")) };
        planned.layout.push(id);
        bound.map(|()| planned.then(BUFFER, |input| Plan::Window { input, window }))
    }

    fn apply(&mut self, items: &[Item], input: &Node, goal: Goal<'_>) -> Result<Planned> {
        let defined: Vec<ColumnId> = items.iter().map(|it| it.column).collect();
        let mut planned = self.plan(input, goal.without(&defined))?;
        // Under a LIMIT, sorting first leaves the subqueries fewer rows.
        let is_available =
            |key: &SortKey| !reads(&key.expr, |id| position(&planned.layout, id).is_none());
        if goal.fraction < planned.fraction
            && self.settings.is_enabled
            && goal.order.iter().all(is_available)
            && !items.iter().any(Item::is_volatile)
        {
            planned = self.sorted(planned, goal)?;
        }
        let (items, cost) = self.items(items, &mut planned.layout)?;
        planned.cost += cost.repeated(planned.rows * planned.fraction);
        Ok(planned.then(0.0, |input| Plan::Apply { input, items }))
    }

    /// Plans items for rows with `layout`, which gets their columns. Returns the cost for one row.
    pub(super) fn items(
        &mut self,
        items: &[Item],
        layout: &mut Vec<ColumnId>,
    ) -> Result<(Vec<ApplyItem>, Cost)> {
        let (mut planned, mut cost) = (Vec::new(), Cost::default());
        for item in items {
            let kind = match &item.kind {
                ItemKind::Subquery(kind, plan) => {
                    let outer = plan.node.outer_columns().into_iter();
                    let row: Vec<ColumnId> =
                        outer.filter(|id| position(layout, *id).is_some()).collect();
                    let columns = positions(layout, &row)?;
                    let subquery = self.for_each_row(row, |this| this.subplan(plan, 1.0))?;
                    cost += subquery.cost + Cost::work(RESTART);
                    ApplyKind::Subquery(*kind, Box::new(subquery.plan), columns)
                }
                ItemKind::Call(function) => ApplyKind::Call(*function),
                ItemKind::Value => ApplyKind::Value,
            };
            let when = item.when.as_ref().map(|e| self.bind(e, layout)).transpose()?;
            planned.push(ApplyItem {
                kind,
                operands: self.bind_all(&item.operands, layout)?,
                when,
            });
            layout.push(item.column);
        }
        Ok((planned, cost))
    }
}

/// Returns a plan with the same layout that never runs its input.
pub(super) fn without_rows(planned: Planned) -> Planned {
    let limit = Some(Expr::Const(Datum::Int(0)));
    let planned =
        planned.then(0.0, |input| Plan::Limit { input, limit, offset: None, fallback: None });
    Planned { rows: 1.0, cost: Cost::default(), ..planned }
}

/// Pushes a limit into a scan, if no operator in between drops or reorders rows.
fn push_limit(mut plan: &mut Plan, limit: &Expr) {
    while let Plan::Project { input, .. } = plan {
        plan = input;
    }
    let scans = match plan {
        Plan::Scan(scan) => std::slice::from_mut(&mut **scan),
        Plan::ScanChoice(choice) => &mut choice.scans,
        _ => return,
    };
    for scan in scans {
        // A locking scan with a filter stops by itself once it has locked enough.
        if (scan.filter.is_none() || scan.lock.is_some()) && !scan.order.is_merged {
            scan.limit = Some(limit.clone());
        }
    }
}
