//! Cost-based planning of a FROM clause: the index of each scan, the order of inner joins, and
//! lookup joins.
//!
//! Joins stay as written unless one of their tables has statistics or a secondary index.

use std::collections::BTreeSet;

use crdb_sql_expr::{CmpOp, Expr};
use crdb_value::Result;

use super::estimate::BUFFER_COST;
use super::subquery::hoist_projections;
use super::{Join, JoinKind, JoinStrategy, Plan, with_condition};

/// The maximum number of inputs whose order is searched. The search takes cubic time.
const ORDERED_INPUTS: usize = 12;

/// Plans the scans and joins of a FROM clause. Call it after the used columns are marked.
pub(crate) fn optimize_from(plan: &mut Plan) -> Result<()> {
    if matches!(plan, Plan::Join(_)) {
        hoist_projections(plan)?;
    }
    crdb_value::stack::maybe_grow(|| match plan {
        Plan::Scan(scan) if !scan.is_planned => scan.choose_index(None),
        Plan::Filter { input, .. }
        | Plan::Project { input, .. }
        | Plan::Apply { input, .. }
        | Plan::ProjectSet { input, .. }
        | Plan::Sort { input, .. }
        | Plan::Limit { input, .. }
        | Plan::Barrier(input)
        | Plan::Ordinality(input) => optimize_from(input),
        Plan::LateralJoin(join) => optimize_from(&mut join.left),
        Plan::SetOp { left, right, .. } => optimize_from(left).and_then(|()| optimize_from(right)),
        Plan::Join(join) if join.strategy == JoinStrategy::Open => {
            if is_reorderable(join) && has_estimates(&join.left) | has_estimates(&join.right) {
                let width = join.left_width + join.right_width;
                let mut graph = JoinGraph::default();
                graph.add(std::mem::replace(plan, Plan::one_row()), 0, width)?;
                *plan = graph.into_plan()?;
                return Ok(());
            }
            optimize_from(&mut join.left)?;
            optimize_from(&mut join.right)?;
            choose_strategy(join);
            Ok(())
        }
        _ => Ok(()),
    })
}

fn is_reorderable(join: &Join) -> bool {
    join.kind == JoinKind::Inner
        && join.strategy == JoinStrategy::Open
        && join.subquery_filter.is_none()
}

/// Whether a table in a tree of joins has statistics or a secondary index.
fn has_estimates(plan: &Plan) -> bool {
    match plan {
        Plan::Scan(scan) => !scan.indexes.is_empty() || scan.table.elements.statistics.is_some(),
        Plan::Join(join) => crdb_value::stack::maybe_grow(|| {
            has_estimates(&join.left) || has_estimates(&join.right)
        }),
        _ => false,
    }
}

/// Returns the cost of reading all rows of a join's input.
fn input_cost(plan: &Plan) -> f64 {
    if let Plan::Scan(scan) = plan { scan.cost() } else { plan.estimated_rows() }
}

/// Returns the cost of joining `rows` rows with `right` on its `keys`, and the plan for lookups in
/// it if those are cheaper than a hash table.
fn join_cost(rows: f64, right: &Plan, keys: &[&Expr]) -> (f64, Option<Plan>) {
    let right_rows = right.estimated_rows();
    let pairs = if keys.is_empty() { rows * right_rows } else { rows };
    let hash = input_cost(right) + right_rows * BUFFER_COST + pairs;
    let lookups = match right {
        Plan::Scan(scan) if scan.limit.is_none() => scan.for_lookups(keys),
        _ => None,
    };
    match lookups.filter(|(each, _)| rows * each < hash) {
        Some((each, scan)) => (rows * each, Some(Plan::Scan(Box::new(scan)))),
        None => (hash, None),
    }
}

fn choose_strategy(join: &mut Join) {
    join.strategy = JoinStrategy::ReadBoth;
    if !matches!(join.kind, JoinKind::Inner | JoinKind::Left)
        || !(has_estimates(&join.left) || has_estimates(&join.right))
    {
        return;
    }
    let keys: Vec<&Expr> = join.keys.iter().map(|(_, right)| right).collect();
    if let (_, Some(lookups)) = join_cost(join.left.estimated_rows(), &join.right, &keys) {
        join.right = lookups;
        join.strategy = JoinStrategy::Lookup;
    }
}

/// An input of a tree of inner joins.
struct Input {
    plan: Plan,
    /// The position of its first column in the joined row as written.
    offset: usize,
    width: usize,
}

/// A tree of inner joins, flattened.
#[derive(Default)]
struct JoinGraph {
    inputs: Vec<Input>,
    /// The join conditions, over the joined row as written.
    conditions: Vec<Expr>,
}

/// One direction of an equality between an input and others.
struct Edge {
    input: usize,
    /// The operand, over the input's own row.
    value: Expr,
    /// The inputs that the other operand reads.
    others: BTreeSet<usize>,
    /// The share of pairs of rows that satisfy the equality.
    share: f64,
}

fn shifted(mut e: Expr, from: usize, to: usize) -> Expr {
    e.shift(to.cast_signed() - from.cast_signed());
    e
}

impl JoinGraph {
    fn add(&mut self, mut plan: Plan, offset: usize, width: usize) -> Result<()> {
        let join = match plan {
            Plan::Join(join) if is_reorderable(&join) => *join,
            _ => {
                optimize_from(&mut plan)?;
                self.inputs.push(Input { plan, offset, width });
                return Ok(());
            }
        };
        let middle = offset + join.left_width;
        crdb_value::stack::maybe_grow(|| self.add(join.left, offset, join.left_width))?;
        crdb_value::stack::maybe_grow(|| self.add(join.right, middle, join.right_width))?;
        for (left, right) in join.keys {
            let (left, right) = (shifted(left, 0, offset), shifted(right, 0, middle));
            self.conditions.push(Expr::Compare(CmpOp::Eq, Box::new(left), Box::new(right)));
        }
        if let Some(condition) = join.condition {
            shifted(condition, 0, offset).conjuncts(&mut self.conditions);
        }
        Ok(())
    }

    /// Returns the inputs that an expression reads.
    fn inputs_of(&self, e: &Expr) -> BTreeSet<usize> {
        let mut columns = Vec::new();
        e.columns(&mut columns);
        columns
            .iter()
            .map(|at| self.inputs.partition_point(|it| it.offset + it.width <= *at))
            .collect()
    }

    fn edges(&self) -> Vec<Edge> {
        let operand = |e: &Expr| {
            let inputs = self.inputs_of(e);
            let at = inputs.first().copied().filter(|_| inputs.len() == 1)?;
            let input = self.inputs.get(at)?;
            let value = shifted(e.clone(), input.offset, 0);
            let share = match &input.plan {
                Plan::Scan(_) => input.plan.equal_share(&value),
                other => 1.0 / other.estimated_rows().max(1.0),
            };
            Some((at, share, value))
        };
        let mut edges = Vec::new();
        for condition in &self.conditions {
            let Expr::Compare(CmpOp::Eq, a, b) = condition else { continue };
            for (own, other) in [(a, b), (b, a)] {
                let Some((input, share, value)) = operand(own) else { continue };
                let share = operand(other).map_or(share, |(_, other, _)| share.min(other));
                edges.push(Edge { input, value, others: self.inputs_of(other), share });
            }
        }
        edges
    }

    /// Returns the cost of joining an input to `rows` rows of the `joined` inputs, and the rows
    /// after it.
    fn step(&self, edges: &[Edge], joined: &[usize], rows: f64, next: usize) -> (f64, f64) {
        let Some(input) = self.inputs.get(next) else { return (0.0, rows) };
        if joined.is_empty() {
            return (input_cost(&input.plan), input.plan.estimated_rows());
        }
        let usable = edges
            .iter()
            .filter(|it| it.input == next && it.others.iter().all(|at| joined.contains(at)));
        let keys: Vec<&Expr> = usable.clone().map(|it| &it.value).collect();
        let share = usable.map(|it| it.share).fold(1.0, f64::min);
        let after = (rows * input.plan.estimated_rows() * share).max(1.0);
        (join_cost(rows, &input.plan, &keys).0 + after, after)
    }

    /// Returns the cheapest order that is found by starting from each input and always adding the
    /// cheapest next one. The written order wins a tie.
    fn best_order(&self) -> Vec<usize> {
        let written: Vec<usize> = (0..self.inputs.len()).collect();
        if written.len() > ORDERED_INPUTS {
            return written;
        }
        let edges = self.edges();
        let extend = |mut order: Vec<usize>| {
            let (mut cost, mut rows) = (0.0, 0.0);
            for at in 0..written.len() {
                let joined = order.get(..at).unwrap_or_default();
                let step = |next: usize| (self.step(&edges, joined, rows, next), next);
                let cheapest = || {
                    let open = written.iter().copied().filter(|it| !joined.contains(it));
                    open.map(step).min_by(|((a, _), _), ((b, _), _)| a.total_cmp(b))
                };
                let Some(((more, after), next)) =
                    order.get(at).copied().map(step).or_else(cheapest)
                else {
                    break;
                };
                (cost, rows) = (cost + more, after);
                if at == order.len() {
                    order.push(next);
                }
            }
            (cost, order)
        };
        let starts = [written.clone()].into_iter().chain(written.iter().map(|first| vec![*first]));
        let best = starts.map(extend).min_by(|(a, _), (b, _)| a.total_cmp(b));
        best.map_or_else(|| written.clone(), |(_, order)| order)
    }

    /// Builds the joins in the best order, with the columns in the written order.
    fn into_plan(self) -> Result<Plan> {
        let order = self.best_order();
        let mut conditions: Vec<_> =
            self.conditions.iter().map(|it| (self.inputs_of(it), it.clone())).collect();
        let ordered = order.iter().filter_map(|at| self.inputs.get(*at));
        let mut columns: Vec<(usize, usize)> =
            ordered.flat_map(|it| it.offset..it.offset + it.width).zip(0..).collect();
        columns.sort_unstable();
        let positions: Vec<usize> = columns.into_iter().map(|(_, position)| position).collect();
        for (_, condition) in &mut conditions {
            condition.rewrite(&mut |part| {
                if let Expr::Column(at) = part {
                    *at = positions.get(*at).copied().unwrap_or(*at);
                }
                Ok(())
            })?;
        }
        let mut inputs: Vec<Option<Input>> = self.inputs.into_iter().map(Some).collect();
        let mut joined: Option<(Plan, usize)> = None;
        for at in &order {
            let Some(Input { plan, width, .. }) = inputs.get_mut(*at).and_then(Option::take) else {
                continue;
            };
            let Some(left) = joined.take() else {
                joined = Some((plan, width));
                continue;
            };
            let is_joined = |at: &usize| inputs.get(*at).is_none_or(Option::is_none);
            let ready = conditions.extract_if(.., |(reads, _)| reads.iter().all(is_joined));
            let (ready, total) = (ready.map(|(_, it)| it).collect(), left.1 + width);
            let mut join = with_condition(Join::new(JoinKind::Inner, left, (plan, width)), ready);
            choose_strategy(&mut join);
            joined = Some((Plan::Join(Box::new(join)), total));
        }
        let plan = joined.map_or_else(Plan::one_row, |(plan, _)| plan);
        if order.is_sorted() {
            return Ok(plan);
        }
        Ok(Plan::Project {
            input: Box::new(plan),
            exprs: positions.into_iter().map(Expr::Column).collect(),
        })
    }
}
