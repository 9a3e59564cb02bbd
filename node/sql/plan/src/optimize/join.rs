//! The construction of the physical joins for the path that the search has chosen.

use std::num::NonZeroUsize;

use crdb_sql_expr::Expr;
use crdb_value::{Result, SqlError};

use super::cost::{BUFFER, count, float};
use super::graph::{Inputs, Step};
use super::optimizer::Optimizer;
use super::order::RowOrder;
use super::planned::{Planned, position, positions};
use super::search::{MatchSource, Method, Path, Search};
use crate::logical::scalar::add_columns;
use crate::logical::{self, ColumnId, ColumnSet};
use crate::physical::{HashFallback, Join, JoinKind, JoinStrategy, LookupFallback, MergeKey, Plan};

/// The share of a hash join's cost that lookups may spend before it takes over. It is below 1,
/// because an estimate that is exceeded at all is usually exceeded by far.
const FALLBACK_SHARE: f64 = 0.25;

fn missing_plan_error() -> SqlError {
    SqlError::internal("a join order names a plan that does not exist")
}

/// The parts of one join, before its expressions have positions.
struct Parts<'g> {
    kind: JoinKind,
    left: Planned,
    right: Planned,
    keys: Vec<(&'g Expr, &'g Expr)>,
    rest: Vec<&'g Expr>,
    strategy: JoinStrategy,
    fallback: Option<HashFallback>,
    lookups: Vec<LookupFallback>,
    stops_at_matches: bool,
}

impl Parts<'_> {
    /// Creates a hash join without conditions.
    fn new(kind: JoinKind, left: Planned, right: Planned) -> Self {
        Self {
            kind,
            left,
            right,
            keys: Vec::new(),
            rest: Vec::new(),
            strategy: JoinStrategy::Hash,
            fallback: None,
            lookups: Vec::new(),
            stops_at_matches: false,
        }
    }

    /// Returns the keys of a merge join, if both sides are sorted by them.
    fn merge_keys(&self) -> Option<Vec<MergeKey>> {
        // A hash join can narrow a locking scan to the keys of its other side.
        if [&self.left, &self.right]
            .iter()
            .any(|it| matches!(&it.plan, Plan::Scan(scan) if scan.lock.is_some()))
        {
            return None;
        }
        let key = |(at, descending): (usize, bool)| {
            let (Expr::Column(left), Expr::Column(right)) = self.keys.get(at)? else { return None };
            let (left, right) =
                (position(&self.left.layout, *left)?, position(&self.right.layout, *right)?);
            Some(MergeKey { left, right, descending })
        };
        self.left.order.merge_order(&self.right.order, &self.keys)?.into_iter().map(key).collect()
    }

    fn swap(&mut self) {
        std::mem::swap(&mut self.left, &mut self.right);
        self.keys.iter_mut().for_each(|(left, right)| std::mem::swap(left, right));
        self.lookups.iter_mut().for_each(|it| it.is_left = !it.is_left);
        // The lookups that may replace the former right side do not have its order.
        if self.lookups.iter().any(|it| it.is_left) {
            self.left.order = RowOrder::default();
        }
        if self.kind == JoinKind::Left {
            self.kind = JoinKind::Right;
        }
    }
}

impl Search<'_, '_, '_> {
    pub(super) fn build(mut self, path: &Path) -> Result<Planned> {
        let mut start = self.starts.swap_remove(path.start);
        let (first, fraction) = (start.input, start.planned.fraction);
        let mut lookup = None;
        if let Some((next, Method::Hash, _)) = path.steps.first().copied() {
            let step = self.graph.step(first, 1 << first, next);
            self.add_start_variant(first, (next, &step))?;
            lookup = self.start_fallback(&mut start, (next, &step));
        }
        let mut planned = self.filtered(start.planned, &self.graph.step(first, 0, first))?;
        let mut joined: Inputs = 1 << first;
        for (next, method, rows) in path.steps.iter().copied() {
            let step = self.graph.step(first, joined, next);
            joined |= 1 << next;
            planned = self.join(
                (planned, lookup.take()),
                (next, method, rows),
                &step,
                &self.live_columns(first, joined, &step),
            )?;
            planned = self.filtered(Planned { rows, ..planned }, &step)?;
        }
        if start.sorted > 0 {
            planned.order = RowOrder::of(self.goal.order.get(..start.sorted).unwrap_or_default());
        }
        Ok(Planned { fraction, cost: path.cost, ..planned })
    }

    fn filtered(&self, planned: Planned, step: &Step) -> Result<Planned> {
        let conditions: Vec<&Expr> = self.graph.listed(&step.after).map(|it| &*it.expr).collect();
        self.optimizer.filter(planned, &conditions)
    }

    /// Returns the columns that are still read after a step has completed the `joined` inputs.
    fn live_columns(&self, first: usize, joined: Inputs, step: &Step) -> ColumnSet {
        let mut columns = self.goal.needed.clone();
        let is_open = |at: usize| joined & 1 << at == 0;
        let open = self.graph.conditions.iter().filter(|it| {
            match it.owner.filter(|owner| *owner != first) {
                Some(owner) => is_open(owner),
                None => it.inputs & !joined != 0,
            }
        });
        open.chain(self.graph.listed(&step.after))
            .for_each(|it| add_columns(&it.expr, &mut columns));
        let laterals = self.graph.inputs.iter().enumerate().filter(|(at, _)| is_open(*at));
        columns.extend(laterals.flat_map(|(_, it)| &it.lateral_columns));
        columns
    }

    /// Joins an input to `left` for an estimated `rows` results, and keeps the `live` columns.
    /// `lookup` is the alternative to `left`.
    fn join(
        &mut self,
        (left, lookup): (Planned, Option<LookupFallback>),
        (next, method, rows): (usize, Method, f64),
        step: &Step,
        live: &ColumnSet,
    ) -> Result<Planned> {
        let input = self.graph.inputs.get(next).ok_or_else(missing_plan_error)?;
        let (right, variant) = match method {
            Method::Hash | Method::HashSwapped => {
                (self.whole.get_mut(next).and_then(Option::take), None)
            }
            Method::Variant(at) => {
                (self.variants.get_mut(at).and_then(|it| it.planned.take()), self.variants.get(at))
            }
        };
        let right = right.ok_or_else(missing_plan_error)?;
        let mut parts = Parts::new(input.kind(), left, right);
        let (pushed, source) =
            variant.map_or((&[][..], None), |it| (it.conditions.as_slice(), Some(&it.source)));
        let (is_by_row, mut looked_up) = (matches!(source, Some(MatchSource::Row(_))), Vec::new());
        let has_keys = self.graph.listed(&step.on).any(|it| it.key_for(next).is_some());
        if let Some(source) = source.filter(|_| has_keys && !pushed.is_empty()) {
            parts.fallback = self.fallback(next, &parts.right, source);
        }
        // The right side of an apply join tests the conditions, but its fallback needs them too.
        let is_by_row = is_by_row && parts.fallback.is_none();
        for (at, condition) in step.on.iter().zip(self.graph.listed(&step.on)) {
            match condition
                .key_for(next)
                .filter(|_| !is_by_row && self.optimizer.settings.is_enabled)
            {
                Some(key) => {
                    looked_up.extend(pushed.contains(at).then_some(parts.keys.len()));
                    parts.keys.push((key.left.0, key.right.0));
                }
                None if is_by_row && pushed.contains(at) => {}
                None => parts.rest.push(&condition.expr),
            }
        }
        if let (Some(fallback), Some(variant), Some(Some(whole))) =
            (&mut parts.fallback, variant, self.whole.get(next))
            && matches!(variant.source, MatchSource::Batch(_))
        {
            fallback.skewed = self.skewed_keys((variant, &looked_up), &parts.right, whole);
        }
        let is_endless = input.node.may_be_endless();
        // A merge can neither stop at the match of its one key, nor look up its left side.
        let needs_hash = parts.kind.tests_existence() && (parts.left.rows <= 1.0 || is_endless)
            || lookup.as_ref().is_some_and(|it| parts.right.rows <= float(it.keys_max));
        parts.strategy = match source {
            Some(MatchSource::Batch(slot)) => {
                let fan_out = NonZeroUsize::new(count(rows / parts.left.rows.max(1.0)));
                let fan_out = fan_out.unwrap_or(NonZeroUsize::MIN);
                JoinStrategy::Lookup { slot: *slot, keys: looked_up, fan_out }
            }
            Some(MatchSource::Row(row)) => JoinStrategy::Apply(positions(&parts.left.layout, row)?),
            None if needs_hash => JoinStrategy::Hash,
            None => parts.merge_keys().map_or(JoinStrategy::Hash, JoinStrategy::Merge),
        };
        if parts.strategy == JoinStrategy::Hash {
            let is_swapped = matches!(method, Method::HashSwapped);
            // The rows of a hash table take less memory without their undecoded columns.
            let mut read = live.clone();
            self.graph.listed(&step.on).for_each(|it| add_columns(&it.expr, &mut read));
            match is_swapped {
                _ if self.graph.is_fixed => {}
                true => parts.left = parts.left.narrowed(&read),
                false => parts.right = parts.right.narrowed(&read),
            }
            // The left side is read first only if that can spare the dearer one.
            if lookup.is_none() || parts.left.cost.total() < parts.right.cost.total() {
                parts.lookups.extend(self.lookup_fallback((next, &parts.right), (next, step), &[]));
            }
            let spares_left = lookup.is_some() && parts.left.cost.work > parts.right.cost.work;
            parts.lookups.extend(lookup);
            let few = float(self.optimizer.settings.limits.first_match_rows);
            // A repeated join reads all rows once, for the scan cache.
            let is_worthwhile =
                parts.left.rows <= few && !spares_left && !self.optimizer.is_repeated;
            parts.stops_at_matches = parts.kind.tests_existence()
                && (is_worthwhile || is_endless)
                && self.graph.may_read_ahead();
            if is_swapped {
                parts.swap();
            }
        }
        Self::assemble(self.optimizer, parts, input.join, live)
    }

    /// Returns the alternative to looking up the rows of an input by `lookup`, if it has one.
    fn fallback(
        &self,
        next: usize,
        lookup: &Planned,
        source: &MatchSource,
    ) -> Option<HashFallback> {
        let node = self.graph.inputs.get(next)?.node;
        let whole = self.whole.get(next)?.as_ref()?;
        let work = |it: &Planned| it.cost.work + it.rows * BUFFER;
        let after = match source {
            MatchSource::Batch(_) => FALLBACK_SHARE * work(whole) / work(lookup),
            MatchSource::Row(_) => whole.cost.work,
        };
        let after = count(after).max(self.optimizer.settings.limits.lookup_join_keys_min);
        let whole = (node.has_statistics() && !node.has_locks()).then(|| whole.clone())?;
        Some(HashFallback { after, skewed: None, right: whole.select(&lookup.layout).ok()?.plan })
    }

    /// Binds the expressions of a join to positions. `written` is its logical form, if any.
    fn assemble(
        optimizer: &mut Optimizer<'_>,
        parts: Parts<'_>,
        written: Option<&logical::Join>,
        live: &ColumnSet,
    ) -> Result<Planned> {
        let Parts { kind, left, right, keys, rest, strategy, fallback, lookups, stops_at_matches } =
            parts;
        let (left_width, right_width) = (left.layout.len(), right.layout.len());
        let bind = |(l, r): (&Expr, &Expr)| {
            Ok((optimizer.bind(l, &left.layout)?, optimizer.bind(r, &right.layout)?))
        };
        let keys = keys.into_iter().map(bind).collect::<Result<_>>()?;
        let pair = [left.layout, right.layout].concat();
        let condition = Expr::all_of(optimizer.bind_all(rest, &pair)?);
        let mut subquery_filter = None;
        if let Some((items, condition)) = written.and_then(|it| it.subquery_filter.as_ref()) {
            let mut layout = pair.clone();
            let (items, _) = optimizer.items(items, &mut layout)?;
            subquery_filter = Some((items, optimizer.bind(condition, &layout)?));
        }
        let visible = pair.iter().enumerate().take(if kind.tests_existence() {
            left_width
        } else {
            pair.len()
        });
        let (output, mut layout): (Vec<usize>, Vec<ColumnId>) =
            visible.filter(|(_, id)| live.contains(id)).map(|(at, id)| (at, *id)).unzip();
        layout.extend(written.and_then(|it| it.mark));
        let mut order = if kind.keeps_right() { RowOrder::default() } else { left.order };
        order.is_unique &= kind.tests_existence();
        let (cost, fraction, rows) = (left.cost, left.fraction, left.rows);
        let (left, right) = (left.plan, right.plan);
        let join = Join {
            kind,
            left,
            right,
            left_width,
            right_width,
            keys,
            condition,
            subquery_filter,
            strategy,
            fallback,
            lookups,
            stops_at_matches,
            output,
        };
        Ok(Planned { plan: Plan::Join(Box::new(join)), layout, order, rows, fraction, cost })
    }
}
