//! The planning of aggregation and DISTINCT: by a hash table, by the order of the input, by
//! counting keys, or from the ends of indexes.

use crdb_sql_expr::func::agg::AggKind;
use crdb_sql_expr::{AggCall, Expr, KeyOrder, SortKey};
use crdb_value::stack::maybe_grow;
use crdb_value::{Datum, Result, SqlError};

use super::cost::{BUFFER, ROW};
use super::operators::keys_below;
use super::optimizer::Optimizer;
use super::order::RowOrder;
use super::planned::{Goal, Planned};
use crate::logical::scalar::columns_of;
use crate::logical::{Aggregate, ColumnId, ColumnSet, Expand, Node, Op};
use crate::physical::{Access, Grouping, Join, JoinKind, JoinStrategy, Plan, Scan};
use crate::rewrite::Pushdown;

/// Returns an order that makes groups adjacent, and starts with as much of `wanted` as it can.
fn grouping_order<'a>(
    wanted: &[SortKey],
    groups: impl Iterator<Item = &'a Expr> + Clone,
) -> Vec<SortKey> {
    let is_group = |key: &&SortKey| groups.clone().any(|e| *e == key.expr);
    let mut order: Vec<SortKey> = wanted.iter().take_while(is_group).cloned().collect();
    for e in groups.clone() {
        if order.iter().all(|key| key.expr != *e) {
            order.push(SortKey { expr: e.clone(), order: KeyOrder::STORED });
        }
    }
    order
}

/// Whether `aggs` only count the rows of a scan, so that counting its keys is enough.
fn counts_keys(input: &Plan, aggs: &[AggCall]) -> bool {
    let Plan::Scan(scan) = input else { return false };
    let is_set = |e: &Expr| match e {
        Expr::Column(at) => scan.table.columns.get(*at).is_some_and(|column| !column.nullable),
        _ => false,
    };
    let counts_rows = |agg: &AggCall| {
        matches!(agg.kind, AggKind::CountRows | AggKind::Count)
            && !agg.distinct
            && agg.filter.is_none()
            && agg.args.iter().all(is_set)
    };
    scan.filter.is_none()
        && scan.limit.is_none()
        && scan.lock.is_none()
        && aggs.iter().all(counts_rows)
}

/// Whether the plan for `min` and `max` reads only the index that the `whole` aggregation reads.
fn reads_ends_of(ends: &Plan, whole: &Plan) -> bool {
    fn only_scan(plan: &Plan) -> Option<&Scan> {
        match plan {
            Plan::Scan(scan) => Some(&**scan).filter(|it| !matches!(it.access, Access::Union(_))),
            Plan::Aggregate { input, .. }
            | Plan::Limit { input, .. }
            | Plan::Project { input, .. } => only_scan(input),
            _ => None,
        }
    }
    if let Plan::Join(join) = ends {
        return maybe_grow(|| reads_ends_of(&join.left, whole))
            && reads_ends_of(&join.right, whole);
    }
    let index = |scan: &Scan| scan.index().map(|it| it.layout.desc.id);
    only_scan(ends).zip(only_scan(whole)).is_some_and(|(ends, whole)| {
        index(ends) == index(whole) && !whole.constraint.is_point_lookup(whole.key_space())
    })
}

/// Returns the cheaper of a plan and its alternative.
fn cheaper(planned: Planned, alternative: Option<Planned>, goal: Goal<'_>) -> Planned {
    alternative.filter(|it| it.cost_for(goal) < planned.cost_for(goal)).unwrap_or(planned)
}

impl Optimizer<'_> {
    pub(super) fn aggregate(
        &mut self,
        op: &Op,
        aggregate: &Aggregate,
        input: &Node,
        goal: Goal<'_>,
    ) -> Result<Planned> {
        let planned = self.plan(input, Goal::all(goal.needed))?;
        let rows = self.estimator.rows_after(op, input, planned.rows);
        let planned = Planned { rows, ..self.grouped(planned, aggregate)? };
        let is_wanted = !goal.order.is_empty() || goal.fraction < 1.0;
        let alternative = if !self.may_explore() {
            None
        } else if aggregate.groups.is_empty() {
            match self.extremes(aggregate, input)? {
                // An estimate of a few rows may be far too low, and the ends never cost more.
                Some(ends) if reads_ends_of(&ends.plan, &planned.plan) => return Ok(ends),
                other => other,
            }
        } else if is_wanted {
            let wanted = keys_below(goal.order, &aggregate.groups);
            let order = grouping_order(&wanted, aggregate.groups.iter().map(|(_, e)| e));
            let fraction = goal.fraction_for(RowOrder::of(&order).sorted_prefix(&wanted));
            let mut sorted = self.plan(input, Goal { order: &order, fraction, ..goal })?;
            // The groups under a leading key are few, so sorting them keeps the rows streaming.
            if fraction < 1.0
                && sorted.order.sorted_prefix(&order) > 0
                && !sorted.order.is_grouped_by(order.iter().map(|it| &it.expr))
            {
                sorted = self.sorted(sorted, Goal { order: &order, fraction, ..goal })?;
            }
            let streams = sorted.order.is_grouped_by(order.iter().map(|it| &it.expr));
            streams
                .then(|| self.grouped(sorted, aggregate))
                .transpose()?
                .map(|it| Planned { rows, ..it })
        } else {
            None
        };
        Ok(cheaper(planned, alternative, goal))
    }

    /// Aggregates a planned input by the algorithm that its order allows.
    fn grouped(&self, mut input: Planned, aggregate: &Aggregate) -> Result<Planned> {
        let (mut op, mut bound) = (Op::Aggregate(aggregate.clone()), Ok(()));
        op.each_expr_mut(&mut |e| bound = bound.clone().and(self.bind_in_place(e, &input.layout)));
        bound?;
        input.layout = op.defined();
        let Op::Aggregate(Aggregate { groups, aggs }) = op else {
            return Err(SqlError::internal("an aggregation was lost"));
        };
        let groups: Vec<Expr> = groups.into_iter().map(|(_, e)| e).collect();
        let aggs: Vec<AggCall> = aggs.into_iter().map(|(_, agg)| agg).collect();
        let grouping =
            if groups.is_empty() && self.settings.is_enabled && counts_keys(&input.plan, &aggs) {
                Grouping::CountKeys
            } else if input.order.is_grouped_by(aggregate.groups.iter().map(|(_, e)| e)) {
                Grouping::Streaming
            } else {
                Grouping::Hash
            };
        if groups.is_empty() || grouping == Grouping::Hash {
            input.order = RowOrder { is_unique: groups.is_empty(), ..RowOrder::default() };
        }
        input.order.define(&aggregate.groups);
        let per_row = if grouping == Grouping::Hash { BUFFER } else { ROW };
        Ok(input.then(per_row, |input| Plan::Aggregate { input, groups, aggs, grouping }))
    }

    /// Plans each `min` and `max` as the first row in an order that needs no sort.
    fn extremes(&mut self, aggregate: &Aggregate, input: &Node) -> Result<Option<Planned>> {
        let is_extreme = |agg: &AggCall| {
            agg.kind.is_extreme()
                && agg.filter.is_none()
                && !agg.arg_type.is_row()
                && !agg.args.iter().any(|e| e.is_volatile() || !input.is_read_by(e))
        };
        // Several reads see the same rows only if nothing is volatile.
        if !aggregate.aggs.iter().all(|(_, agg)| is_extreme(agg))
            || input.is_volatile()
            || input.has_locks()
        {
            return Ok(None);
        }
        let mut joined: Option<Planned> = None;
        for (id, agg) in &aggregate.aggs {
            let Some(planned) = self.extreme(*id, agg, input)? else { return Ok(None) };
            joined = Some(match joined {
                Some(left) => side_by_side(left, planned),
                None => planned,
            });
        }
        Ok(joined)
    }

    fn extreme(&mut self, id: ColumnId, agg: &AggCall, input: &Node) -> Result<Option<Planned>> {
        let [value] = agg.args.as_slice() else { return Ok(None) };
        let mut input = input.clone();
        let is_set = Expr::IsNull(Box::new(value.clone()), true);
        Pushdown::new(self.estimator.first_key_slot).push(&mut input, vec![is_set]);
        let (AggKind::Min(semantics) | AggKind::Max(semantics)) = agg.kind else { return Ok(None) };
        let descending = matches!(agg.kind, AggKind::Max(_));
        let order = KeyOrder { descending, nulls_first: !descending, semantics };
        let order = vec![SortKey { expr: value.clone(), order }];
        let (needed, one) = (columns_of([value]), Expr::Const(Datum::Int(1)));
        let first =
            self.limit(&input.then(Op::Sort(order)), [Some(&one), None], Goal::all(&needed))?;
        if matches!(&first.plan, Plan::Limit { input, .. } if matches!(**input, Plan::Sort { .. }))
        {
            return Ok(None);
        }
        let agg = AggCall { order_by: Vec::new(), ..agg.clone() };
        self.grouped(first, &Aggregate { groups: Vec::new(), aggs: vec![(id, agg)] }).map(Some)
    }

    pub(super) fn distinct(
        &mut self,
        op: &Op,
        on: &[Expr],
        input: &Node,
        goal: Goal<'_>,
    ) -> Result<Planned> {
        // Both algorithms return each first row at once, and so keep the order.
        let order = grouping_order(goal.order, on.iter());
        let is_wanted = !goal.order.is_empty()
            && order.len() >= goal.order.len()
            && order.starts_with(goal.order);
        let below = match is_wanted {
            true => goal,
            false => Goal { order: &[], fraction: goal.fraction_for(0), ..goal },
        };
        let mut planned = self.plan(input, below)?;
        let rows = self.estimator.rows_after(op, input, planned.rows);
        let is_streaming = planned.order.is_grouped_by(on);
        planned = planned.narrowed(goal.needed);
        let keys = self.bind_all(on, &planned.layout)?;
        let is_whole_row = (0..planned.layout.len()).all(|at| keys.contains(&Expr::Column(at)));
        let on =
            (!is_whole_row || keys.iter().any(|e| !matches!(e, Expr::Column(_)))).then_some(keys);
        let per_row = if is_streaming { ROW } else { BUFFER };
        Ok(Planned {
            rows,
            ..planned.then(per_row, |input| Plan::Distinct { input, on, is_streaming })
        })
    }

    /// `below` and `above` are the columns that the operator and its parent need.
    pub(super) fn expand(
        &mut self,
        expand: &Expand,
        input: &Node,
        below: &ColumnSet,
        above: &ColumnSet,
    ) -> Result<Planned> {
        let planned = self.plan(input, Goal::all(below))?;
        let mut exprs = self.bind_all(expand.keys.iter().map(|(_, e)| e), &planned.layout)?;
        let (passed, columns) = planned.passed(above);
        exprs.extend(passed);
        let layout: Vec<ColumnId> = expand.keys.iter().map(|(id, _)| *id).chain(columns).collect();
        let (sets, width) = (expand.sets.clone(), layout.len());
        let mut planned =
            planned.project(exprs, layout).then(ROW, |input| Plan::Expand { input, sets, width });
        planned.layout.extend([expand.number, expand.is_real]);
        Ok(Planned { order: RowOrder::default(), ..planned })
    }
}

/// Combines two plans of one row each.
fn side_by_side(left: Planned, right: Planned) -> Planned {
    let (left_width, right_width) = (left.layout.len(), right.layout.len());
    let join = Join {
        kind: JoinKind::Inner,
        left: left.plan,
        right: right.plan,
        left_width,
        right_width,
        keys: Vec::new(),
        condition: None,
        subquery_filter: None,
        strategy: JoinStrategy::Hash,
        fallback: None,
        lookups: Vec::new(),
        stops_at_matches: false,
        output: (0..left_width + right_width).collect(),
    };
    Planned::new(
        Plan::Join(Box::new(join)),
        [left.layout, right.layout].concat(),
        1.0,
        left.cost + right.cost,
    )
}
