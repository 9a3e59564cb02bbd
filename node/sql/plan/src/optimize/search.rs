//! The search for the order and the algorithms of a graph's joins.
//!
//! Inputs are added one at a time. For each set of joined inputs only the cheapest way is kept, and
//! in a large graph only the cheapest sets.

use std::collections::BTreeMap;

use crdb_sql_expr::{CmpOp, Expr, SortKey};
use crdb_value::{Datum, Result, SqlError, SqlType};

use super::access::may_have_long_spans;
use super::cost::{BUFFER, Cost, ROW};
use super::graph::{Graph, Input, Inputs, Step};
use super::operators::add_item_columns;
use super::optimizer::Optimizer;
use super::planned::{Goal, Planned};
use crate::logical::scalar::{add_columns, columns_of, is_repeatable, may_fail};
use crate::logical::{ColumnId, ColumnSet, Join, Node, Op};
use crate::physical::{JoinKind, Plan};
use crate::rewrite::{Pushdown, cannot_fail};

/// The number of steps that one level of the search tries, at most.
const STEPS_PER_LEVEL: usize = 1024;
/// The maximum number of a step's keys that are each tried for a lookup of their own.
const SINGLE_KEYS_TRIED: usize = 32;
/// The factor on the cost of a step that departs from the written order, which so wins a tie.
const REORDER_PENALTY: f64 = 1.05;
/// The factor on the cost of reading all of a former subquery without statistics. Its table may be
/// far larger than assumed, while lookups cost about what the subquery did.
const GUESS_PENALTY: f64 = 20.0;
/// The assumed probability that the rows of one parent are adjacent in the order of a scan.
const CLUSTERED_SHARE: f64 = 0.5;

/// The algorithm of a step.
#[derive(Clone, Copy)]
pub(super) enum Method {
    /// Builds a hash table of the new input.
    Hash,
    /// Builds a hash table of the rows so far, which loses their order.
    HashSwapped,
    /// Uses the variant of the new input with this index.
    Variant(usize),
}

/// The place from which a variant takes the values to match.
pub(super) enum MatchSource {
    /// The slot with the keys of a batch of rows.
    Batch(usize),
    /// These columns of a single row.
    Row(Vec<ColumnId>),
}

/// An input that is restricted to the matches of the rows so far.
pub(super) struct Variant {
    pub(super) input: usize,
    /// The conditions that it was planned for.
    pub(super) conditions: Vec<usize>,
    pub(super) source: MatchSource,
    /// The plan, or `None` if it is of no use.
    pub(super) planned: Option<Planned>,
}

/// The first input of a join order.
pub(super) struct Start {
    pub(super) input: usize,
    pub(super) planned: Planned,
    /// The number of the goal's keys by which its rows are sorted.
    pub(super) sorted: usize,
}

/// A join order, or its beginning.
#[derive(Clone)]
pub(super) struct Path {
    /// The index of its [`Start`].
    pub(super) start: usize,
    joined: Inputs,
    /// Each further input with its method and the rows after it.
    pub(super) steps: Vec<(usize, Method, f64)>,
    pub(super) rows: f64,
    pub(super) cost: Cost,
}

pub(super) struct Search<'s, 'a, 'n> {
    pub(super) optimizer: &'s mut Optimizer<'a>,
    pub(super) graph: Graph<'n>,
    pub(super) goal: Goal<'s>,
    /// The columns that the goal or any join reads.
    pub(super) needed: ColumnSet,
    /// The plan for all rows of each input, unless it is lateral.
    pub(super) whole: Vec<Option<Planned>>,
    pub(super) variants: Vec<Variant>,
    pub(super) starts: Vec<Start>,
}

impl Optimizer<'_> {
    /// Plans a tree of joins.
    pub(super) fn joins(&mut self, join: &Join, goal: Goal<'_>) -> Result<Planned> {
        self.has_choices = true;
        let graph = Graph::new(&self.estimator, join, self.settings.is_enabled);
        let mut needed = goal.needed.clone();
        graph.conditions.iter().for_each(|it| add_columns(&it.expr, &mut needed));
        needed.extend(graph.inputs.iter().flat_map(|it| &it.lateral_columns));
        if let Some((items, condition)) = &join.subquery_filter {
            add_item_columns(items, &mut needed);
            add_columns(condition, &mut needed);
        }
        let is_lateral = |input: &Input<'_>| input.join.is_some_and(|it| it.is_lateral);
        let whole = graph.inputs.iter().map(|it| {
            (!is_lateral(it)).then(|| self.join_input(it.node, Goal::all(&needed))).transpose()
        });
        let whole = whole.collect::<Result<_>>()?;
        let mut search = Search {
            optimizer: self,
            graph,
            goal,
            needed,
            whole,
            variants: Vec::new(),
            starts: Vec::new(),
        };
        let path = search.best_path()?;
        search.build(&path)
    }
}

impl Search<'_, '_, '_> {
    fn best_path(&mut self) -> Result<Path> {
        let keeps_first =
            self.graph.is_fixed || self.graph.inputs.first().is_some_and(Input::must_come_first);
        let firsts = 0..if keeps_first { 1 } else { self.graph.inputs.len() };
        for input in firsts.clone() {
            let planned = self.start(input, Goal::all(&self.needed.clone()))?;
            self.starts.extend(planned.map(|planned| Start { input, planned, sorted: 0 }));
        }
        let mut paths = vec![self.search(0..self.starts.len(), !keeps_first)?];
        // A pipeline starts with an input in the wanted order, and stops when enough rows are read.
        let is_wanted = !self.goal.order.is_empty() || self.goal.fraction < 1.0;
        let keeps_order = self.graph.inputs.iter().all(|it| !it.kind().keeps_right());
        for input in firsts.filter(|_| is_wanted && keeps_order) {
            if let Some(start) = self
                .optimizer
                .may_explore()
                .then(|| self.pipeline_start(input))
                .transpose()?
                .flatten()
            {
                self.starts.push(start);
                paths.push(self.search(self.starts.len() - 1..self.starts.len(), false)?);
            }
        }
        let total = |path: &Path| {
            let sorted = self.starts.get(path.start).map_or(0, |it| it.sorted);
            (path.cost + self.goal.sort_cost(path.rows, sorted)).total()
                + if self.optimizer.expects_clusters { self.clustering_cost(path) } else { 0.0 }
                + self.unmatched_cost(path)
        };
        // A pipeline that forms a needless cross product is quadratic if its matches come late.
        let rank = |path: Path| (self.cross_products(&path), total(&path), path);
        let ranked = paths.into_iter().flatten().map(rank);
        let best = ranked.min_by(|a, b| a.0.cmp(&b.0).then(a.1.total_cmp(&b.1))).map(|it| it.2);
        best.ok_or_else(|| SqlError::internal("the inputs of a join have no valid order"))
    }

    fn cross_products(&self, path: &Path) -> usize {
        let first = self.starts.get(path.start).map_or(0, |it| it.input);
        self.graph.cross_products(first, path.steps.iter().map(|(next, ..)| *next))
    }

    /// Returns the expected cost of the rows that a pipeline reads before its first match. If it
    /// keeps only the rows of a few parents, these may lie together, and far from its beginning.
    fn clustering_cost(&self, path: &Path) -> f64 {
        let Some(start) = self.starts.get(path.start).filter(|it| it.planned.fraction < 1.0) else {
            return 0.0;
        };
        let Some(Some(whole)) = self.whole.get(start.input) else { return 0.0 };
        let links = self.graph.conditions.iter().filter(|it| it.inputs & 1 << start.input != 0);
        let linked = links.fold(0, |all: Inputs, it| all | it.inputs) & !(1 << start.input);
        let parents = self.graph.inputs.iter().enumerate().filter(|(at, it)| {
            linked & 1 << at != 0 && matches!(it.kind(), JoinKind::Inner | JoinKind::Semi)
        });
        let clusters = parents.map(|(_, it)| it.rows).fold(f64::INFINITY, f64::min);
        let dropped = (1.0 - path.rows / start.planned.rows.max(1.0)).max(0.0);
        CLUSTERED_SHARE * whole.cost.work * dropped / (clusters + 1.0)
    }

    /// Returns the expected cost of the keys without a match, for a pipeline in the order of a join
    /// key that the other side could drive too. They often lie at one end, as new parents do.
    fn unmatched_cost(&self, path: &Path) -> f64 {
        let is_pipeline = |it: &&Start| it.planned.fraction < 1.0;
        let Some(start) = self.starts.get(path.start).filter(is_pipeline) else { return 0.0 };
        let (Some(Some(whole)), Some(first)) =
            (self.whole.get(start.input), self.goal.order.first())
        else {
            return 0.0;
        };
        let may_drive = |inputs: Inputs| {
            let mut others = self.starts.iter().filter(is_pipeline);
            others.any(|it| 1 << it.input == inputs && it.sorted >= start.sorted)
        };
        let unmatched = (self.graph.conditions.iter())
            .filter_map(|it| it.key_for(start.input))
            .filter(|key| [key.left.0, key.right.0].contains(&&first.expr))
            .filter(|key| may_drive(key.left.1.inputs))
            .map(|key| {
                let other = self.graph.inputs.get(key.left.1.inputs.trailing_zeros() as usize);
                let kept = key.left.1.distinct.min(other.map_or(f64::INFINITY, |it| it.rows));
                1.0 - kept / key.right.1.distinct.max(1.0)
            });
        CLUSTERED_SHARE * whole.cost.work * unmatched.fold(0.0, f64::max)
    }

    /// Plans an input as the first, if it can be. That of a semi join first loses its duplicates.
    fn start(&mut self, at: usize, goal: Goal<'_>) -> Result<Option<Planned>> {
        let Some(input) = self.graph.inputs.get(at) else { return Ok(None) };
        let is_whole = goal.order.is_empty() && goal.fraction >= 1.0;
        let Some(join) = input.join else {
            return match self.whole.get(at).filter(|_| is_whole) {
                Some(planned) => Ok(planned.clone()),
                None => self.optimizer.join_input(input.node, goal).map(Some),
            };
        };
        let own = self.graph.conditions.iter().filter(|it| it.owner == Some(at));
        let keys: Option<Vec<Expr>> = own.map(|it| Some(it.key_for(at)?.right.0.clone())).collect();
        // For a single outer row, the join ends at the first match, while this would read all. But
        // finding that row may cost more.
        let work = |at: usize| self.whole.get(at).and_then(Option::as_ref).map(|it| it.cost.work);
        let mut outer = self.graph.inputs.iter().enumerate();
        let may_pay = outer.any(|(other, it)| {
            input.requires & 1 << other != 0
                && (it.rows > 1.0 || !it.is_single && work(other) > work(at))
        });
        let is_semi = join.kind == JoinKind::Semi
            && may_pay
            && !join.is_lateral
            && !(join.is_decorrelated && input.node.may_be_endless())
            && self.optimizer.may_explore();
        // A subquery that may fail must not run unless there is an outer row.
        let is_safe = |keys: &[Expr]| cannot_fail(input.node) && !keys.iter().any(may_fail);
        let Some(keys) = keys.filter(|it| is_semi && !it.is_empty() && is_safe(it)) else {
            return Ok(None);
        };
        let needed = columns_of(&keys);
        let distinct = input.node.clone().then(Op::Distinct(keys));
        self.optimizer.plan(&distinct, Goal { needed: &needed, ..goal }).map(Some)
    }

    fn pipeline_start(&mut self, at: usize) -> Result<Option<Start>> {
        let is_own = |e: &&Expr| self.graph.inputs_of(columns_of([*e])) == 1 << at;
        // The keys of a semi join form no class, because its columns end with it.
        let matched = |e: &Expr| {
            let own = self.graph.conditions.iter().filter(|it| it.owner == Some(at));
            own.filter_map(|it| it.key_for(at)).find(|it| it.left.0 == e).map(|it| it.right.0)
        };
        let own_key = |key: &SortKey| {
            let equal =
                self.graph.classes.iter().filter(|it| it.contains(&&key.expr)).flatten().copied();
            let mut equal = [&key.expr].into_iter().chain(equal);
            let own = equal.find_map(|e| Some(e).filter(is_own).or_else(|| matched(e)))?;
            Some(SortKey { expr: own.clone(), ..*key })
        };
        let keys = self.goal.with_keys(|key| !may_fail(key)).order;
        let order: Vec<SortKey> = keys.iter().map_while(own_key).collect();
        if order.is_empty() && !self.goal.order.is_empty() {
            return Ok(None);
        }
        let needed = self.needed.clone();
        let goal =
            Goal { needed: &needed, order: &order, fraction: self.goal.fraction_for(order.len()) };
        let Some(mut planned) = self.start(at, goal)? else { return Ok(None) };
        if goal.fraction < 1.0 {
            planned = self.optimizer.sorted(planned, goal)?;
        }
        let sorted = planned.order.sorted_prefix(&order);
        planned.fraction = self.goal.fraction_for(sorted);
        Ok((sorted > 0 || order.is_empty()).then_some(Start { input: at, planned, sorted }))
    }

    fn guess_penalty(&self, at: usize) -> f64 {
        let input = self.graph.inputs.get(at);
        let is_guess = input.is_some_and(|it| it.is_decorrelated && !it.node.has_statistics());
        if is_guess { GUESS_PENALTY } else { 1.0 }
    }

    /// Returns the cheapest path from any of these starts.
    fn search(&mut self, starts: std::ops::Range<usize>, may_swap: bool) -> Result<Option<Path>> {
        let count = self.graph.inputs.len();
        let begin = |(start, it): (usize, &Start)| {
            let mut cost = it.planned.cost;
            cost.work *= if it.input == 0 { 1.0 } else { REORDER_PENALTY };
            cost.work *= self.guess_penalty(it.input);
            Path { start, joined: 1 << it.input, steps: Vec::new(), rows: it.planned.rows, cost }
        };
        let mut paths: Vec<Path> = self
            .starts
            .iter()
            .enumerate()
            .filter(|(at, _)| starts.contains(at))
            .map(begin)
            .collect();
        for _ in 1..count {
            paths.sort_by(|a, b| (a.cost.total() + a.rows).total_cmp(&(b.cost.total() + b.rows)));
            paths.truncate((STEPS_PER_LEVEL * 8 / (count * count.max(8))).max(2));
            let mut best: BTreeMap<Inputs, Path> = BTreeMap::new();
            for path in &paths {
                self.optimizer.settings.interrupt.check()?;
                let first = self.starts.get(path.start).map_or(0, |it| it.input);
                let needless = self.graph.needless_products(first, path.joined);
                for next in (0..count).filter(|next| needless & 1 << next == 0) {
                    let Some(longer) = self.extend(path, next, may_swap)? else { continue };
                    if best
                        .get(&longer.joined)
                        .is_none_or(|it| longer.cost.total() < it.cost.total())
                    {
                        best.insert(longer.joined, longer);
                    }
                }
            }
            paths = best.into_values().collect();
        }
        Ok(paths.pop())
    }

    /// Joins another input by the cheapest method, if it can come next.
    fn extend(&mut self, path: &Path, next: usize, may_swap: bool) -> Result<Option<Path>> {
        let (Some(input), Some(start)) = (self.graph.inputs.get(next), self.starts.get(path.start))
        else {
            return Ok(None);
        };
        if path.joined & 1 << next != 0 || input.requires & !path.joined != 0 {
            return Ok(None);
        }
        let (step, fraction) =
            (self.graph.step(start.input, path.joined, next), start.planned.fraction);
        let (rows, read) =
            (self.graph.rows_after(&step, path.rows, next), (path.rows * fraction).max(1.0));
        let pairs = read * input.rows * self.graph.key_share(&step.on, next);
        let mut methods = Vec::new();
        if let Some(Some(whole)) = self.whole.get(next) {
            let scan = Cost {
                work: whole.cost.work * self.guess_penalty(next) + pairs * ROW,
                ..whole.cost
            };
            methods.push((Method::Hash, scan + Cost::work(whole.rows * BUFFER + read * ROW)));
            if may_swap && matches!(input.kind(), JoinKind::Inner | JoinKind::Left) {
                let cost = Cost::work((path.rows * BUFFER + whole.rows * ROW) * REORDER_PENALTY);
                methods.push((Method::HashSwapped, scan + cost));
            }
        }
        for at in self.variants_for(next, &step)? {
            let Some(Variant { planned: Some(planned), source, conditions, .. }) =
                self.variants.get(at)
            else {
                continue;
            };
            let each = planned.cost + Cost::work(planned.rows * BUFFER);
            let keys = self.graph.listed(conditions).filter_map(|it| it.key_for(next));
            let cost = match source {
                MatchSource::Batch(_) => {
                    each.batched(read.min(keys.map(|it| it.left.1.distinct).product()))
                        + Cost::work(pairs.min(read * planned.rows) * ROW)
                }
                MatchSource::Row(_) => each.repeated(read),
            };
            methods.push((Method::Variant(at), cost + Cost::work(read * ROW)));
        }
        let Some((method, mut cost)) =
            methods.into_iter().min_by(|a, b| a.1.total().total_cmp(&b.1.total()))
        else {
            return Ok(None);
        };
        cost.work += rows * fraction * ROW;
        cost.work *=
            if path.joined.trailing_ones() as usize == next { 1.0 } else { REORDER_PENALTY };
        let mut steps = path.steps.clone();
        steps.push((next, method, rows));
        Ok(Some(Path {
            start: path.start,
            joined: path.joined | 1 << next,
            steps,
            rows,
            cost: path.cost + cost,
        }))
    }

    /// Returns the indexes of the variants of an input that a step can use, and plans the new ones.
    fn variants_for(&mut self, at: usize, step: &Step) -> Result<Vec<usize>> {
        let Some(input) = self.graph.inputs.get(at) else { return Ok(Vec::new()) };
        let is_key =
            |it: &usize| self.graph.conditions.get(*it).is_some_and(|it| it.key_for(at).is_some());
        let keys: Vec<usize> = step.on.iter().copied().filter(is_key).collect();
        // A value of a wider type gives a range of such a column, and not a key.
        let is_widened = self.graph.listed(&keys).filter_map(|it| it.key_for(at)).any(|key| {
            matches!(key.right.0, Expr::Cast { from: SqlType::Date | SqlType::Timestamp, .. })
        });
        // Each entry has its conditions, and whether it is planned for batches of keys.
        let mut wanted = Vec::new();
        if input.join.is_some_and(|it| it.is_lateral) {
            wanted.push((Vec::new(), false));
        } else if self.optimizer.settings.is_enabled && !input.kind().keeps_right() {
            wanted.extend((!keys.is_empty()).then(|| (keys.clone(), true)));
            let single = keys.iter().filter(|_| keys.len() > 1).take(SINGLE_KEYS_TRIED);
            wanted.extend(single.map(|key| (vec![*key], true)));
            let is_by_row = is_widened
                || keys.len() < step.on.len()
                || input.kind().tests_existence() && !keys.is_empty();
            let has_subqueries = input.join.is_some_and(|it| it.subquery_filter.is_some());
            wanted.extend((is_by_row && !has_subqueries).then(|| (step.on.clone(), false)));
        }
        let mut found = Vec::<usize>::new();
        // Without statistics a range may be the whole table, and no hash join would take over.
        let is_range_safe = keys.is_empty()
            || input.node.has_statistics()
            || input.is_decorrelated
            || input.join.is_some_and(|it| it.is_lateral)
            || is_widened;
        for (conditions, is_batched) in wanted {
            let has_lookup = || {
                found.iter().any(|it| self.variants.get(*it).is_some_and(|it| it.planned.is_some()))
            };
            if !is_batched && !is_range_safe && !has_lookup() {
                continue;
            }
            let is_same = |it: &Variant| {
                it.input == at
                    && it.conditions == conditions
                    && matches!(it.source, MatchSource::Batch(_)) == is_batched
            };
            if let Some(known) = self.variants.iter().position(is_same) {
                found.push(known);
            } else if conditions.is_empty() || self.optimizer.may_explore() {
                let variant = match is_batched {
                    true => self.batched_variant(at, conditions, step)?,
                    false => self.row_variant(at, conditions)?,
                };
                found.push(self.variants.len());
                self.variants.push(variant);
            }
        }
        Ok(found)
    }

    /// Returns an input with further conditions, unless it must run only once.
    fn restricted(&self, at: usize, conditions: Vec<Expr>) -> Option<Node> {
        let node = self.graph.inputs.get(at)?.node;
        let has_limit = || node.any(&mut |it| matches!(it, Node::Unary(Op::Limit { .. }, _)));
        let has_table = node.any(&mut |it| matches!(it, Node::Scan(_)));
        let runs_once = node.is_volatile()
            || node.has_virtual_table()
            || node.has_locks() && has_limit()
            || node.has_locking_clause()
            || !conditions.iter().all(is_repeatable);
        let is_fit = has_table && !runs_once;
        let mut node = is_fit.then(|| node.clone())?;
        Pushdown::new(self.optimizer.estimator.first_key_slot).push(&mut node, conditions);
        Some(node)
    }

    /// Keeps a plan only if the conditions spare it much of the input, or of its locks.
    fn if_narrower(&self, at: usize, planned: Option<Planned>) -> Option<Planned> {
        let whole = self.whole.get(at)?.as_ref()?;
        planned.filter(|it| it.cost.work < whole.cost.work / 2.0)
    }

    pub(super) fn batched_variant(
        &mut self,
        at: usize,
        conditions: Vec<usize>,
        step: &Step,
    ) -> Result<Variant> {
        let slot = self.optimizer.estimator.first_key_slot + self.optimizer.lookup_depth;
        let keys = self.graph.listed(&conditions).filter_map(|it| it.key_for(at));
        let left: Vec<Expr> = keys.map(|key| key.right.0.clone()).collect();
        let node =
            self.restricted(at, vec![Expr::InSlot { left, slot, op: CmpOp::Eq, all: false }]);
        self.optimizer.lookup_depth += 1;
        let planned = node.map(|it| self.optimizer.plan(&it, Goal::all(&self.needed))).transpose();
        self.optimizer.lookup_depth -= 1;
        let mut planned = planned?;
        if let Some(it) = &mut planned
            && let Plan::Scan(scan) = &mut it.plan
            && let Some(join) = self.graph.inputs.get(at).and_then(|it| it.join)
            && join.kind.tests_existence()
            && scan.constraint.slot() == Some(slot)
            && !scan.constraint.is_point_lookup(scan.key_space())
        {
            let has_only_keys = join.subquery_filter.is_none() && conditions == step.on;
            if has_only_keys && scan.filter.is_none() && !scan.is_index_join() {
                scan.needs_one_row_per_span = true;
                (it.cost.work, it.rows) = ((it.cost.work - it.rows + 1.0).max(1.0), 1.0);
            } else {
                scan.has_long_spans = may_have_long_spans(scan);
            }
        }
        Ok(Variant {
            input: at,
            conditions,
            source: MatchSource::Batch(slot),
            planned: self.if_narrower(at, planned),
        })
    }

    fn row_variant(&mut self, at: usize, conditions: Vec<usize>) -> Result<Variant> {
        let input = self
            .graph
            .inputs
            .get(at)
            .ok_or_else(|| SqlError::internal("a join has no such input"))?;
        let exprs: Vec<Expr> =
            self.graph.listed(&conditions).map(|it| it.expr.as_ref().clone()).collect();
        let is_of_row = |id: &ColumnId| self.graph.input_of(*id).is_some_and(|it| it != at);
        let row: Vec<ColumnId> = columns_of(&exprs)
            .into_iter()
            .filter(is_of_row)
            .chain(input.lateral_columns.iter().copied())
            .collect();
        let is_lateral = conditions.is_empty();
        let node = if is_lateral { Some(input.node.clone()) } else { self.restricted(at, exprs) };
        let stops = !is_lateral && input.kind().tests_existence();
        let has_keys = self.graph.listed(&conditions).any(|it| it.key_for(at).is_some());
        let (goal, one) = (Goal::all(&self.needed), Expr::Const(Datum::Int(1)));
        let mut plan = |stops| {
            self.optimizer.for_each_row(row.clone(), |optimizer| {
                let plan = |it| match stops {
                    true => optimizer.limit(it, [Some(&one), None], goal),
                    false => optimizer.plan(it, goal),
                };
                node.as_ref().map(plan).transpose()
            })
        };
        let planned = plan(stops)?;
        // Stopping at the first match helps no row that has none. Without an index, a hash join is
        // the only plan that is not quadratic.
        let unmatched = (stops && has_keys).then(|| plan(false)).transpose()?;
        let has_index = unmatched.is_none_or(|it| self.if_narrower(at, it).is_some());
        let planned = planned.filter(|_| has_index);
        // The range for a single row is like one with constant bounds, and needs no margin.
        let has_one_range = !stops && self.graph.is_single_row(self.graph.inputs_of(row.clone()));
        let planned =
            if is_lateral || has_one_range { planned } else { self.if_narrower(at, planned) };
        Ok(Variant { input: at, conditions, source: MatchSource::Row(row), planned })
    }
}
