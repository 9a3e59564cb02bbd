//! Index selection: the cheapest way to read the rows of one table.

use std::sync::Arc;

use crdb_sql_catalog::distribution::FrequentValues;
use crdb_sql_expr::{CmpOp, Expr, SortKey};
use crdb_value::{Result, Semantics, SqlError, SqlState};

use super::computed_region::implied_region;
use super::cost::{
    Cost, KEYS_PER_ROUND_TRIP, LOCAL_ROUND_TRIP, LOCK, LOOKUP_SHARE, REMOTE_ROUND_TRIP, SEEK, float,
};
use super::disjunctions::drop_guesses;
use super::operators::without_rows;
use super::optimizer::Optimizer;
use super::order::{OrderKey, RowOrder};
use super::planned::{Goal, Planned, bind};
use super::selectivity::{ColumnEstimate, LIST_VALUES, estimate_of, table_rows};
use crate::logical::TableScan;
use crate::logical::scalar::{columns_of, rename};
use crate::physical::{
    Access, ConditionUse, Constraint, IndexHint, IndexPlan, KeyLookup, KeySpace, Plan, Scan,
    ScanChoice, ScanOrder, implies,
};
use crate::rewrite::{is_contradiction, is_test};

/// The rows that a smaller table is costed with. It may have grown many times since its ANALYZE.
const SMALL_TABLE_ROWS: f64 = 100.0;
/// The factor on the rows that an index reads of such a table, by its constraint or its order. The
/// values of so few rows say little about later ones, and an index costs little if they stay few.
const SMALL_TABLE_SHARE: f64 = 0.05;
/// The assumed share of rows in a partial index, at most.
const PARTIAL_SHARE: f64 = 0.1;
/// The assumed share of rows with one value of an indexed boolean expression, at most. There are no
/// statistics on it, and such an index serves to find the rare value.
const TEST_SHARE: f64 = 0.01;
/// The share of the rows outside a filter's range that a scan under LIMIT is assumed to read.
const CORRELATED_SHARE: f64 = 0.25;
/// The rows of a span above which it pays to look for a match in its first few.
const LONG_SPAN_ROWS: f64 = 16.0;

/// One way to read a table. Its expressions have positions.
pub(super) struct Candidate {
    pub(super) scan: Scan,
    pub(super) order: RowOrder,
    pub(super) spans: f64,
    /// The number of keys in the spans.
    pub(super) entries: f64,
    /// The cost of finding the keys, for an index union.
    pub(super) search: f64,
}

impl Candidate {
    /// Returns the work and the round trips for reading a share of the rows.
    pub(super) fn work(&self, fraction: f64) -> (f64, f64) {
        let seeks =
            if self.scan.order.is_merged { self.spans } else { (self.spans * fraction).max(1.0) };
        let is_point = self.scan.constraint.is_point_lookup(self.scan.key_space());
        let entries = self.entries * fraction;
        let lookups = if self.scan.is_index_join() { entries } else { 0.0 };
        let work = self.search + (seeks + lookups) * SEEK + if is_point { 0.0 } else { entries };
        let stages = 1 + u8::from(self.scan.is_index_join() || self.search > 0.0);
        (work, f64::from(stages) + (seeks + lookups) / KEYS_PER_ROUND_TRIP)
    }

    /// Returns the expected cost of the rows that a scan for `rows` matches reads before the first.
    /// Ids and times tend to grow together, so a range of one lies at one place in another's order.
    /// So may any rows that an index in the same order skips, which reads `narrowest` entries.
    fn correlation_cost(&self, rows: f64, narrowest: f64) -> f64 {
        let is_bound = |e: &Expr| matches!(e, Expr::Compare(op, ..) if !matches!(op, CmpOp::Eq | CmpOp::NotEq));
        let has_range = self.scan.filter.iter().flat_map(Expr::and_operands).any(is_bound);
        let needed = if has_range { rows.min(narrowest) } else { narrowest };
        CORRELATED_SHARE * (self.entries - needed).max(0.0)
    }
}

/// Returns the values of a subquery for which one span of `lookup` costs far more than `other`.
fn skewed_values(
    lookup: &Candidate,
    other: &Candidate,
    conditions: &[Expr],
) -> Option<FrequentValues> {
    let scan = &lookup.scan;
    let column = conditions.iter().find_map(|it| match it {
        Expr::InSlot { left, slot, .. } if scan.constraint.slot() == Some(*slot) => Some(left),
        _ => None,
    });
    let [column] = column?.as_slice() else { return None };
    let average = (lookup.work(1.0).0 / lookup.spans.max(1.0) - SEEK).max(1.0);
    estimate_of(column, &|at| ColumnEstimate::of(scan, at, scan.policy.is_some()))
        .skewed_values(other.work(1.0).0 / LOOKUP_SHARE / average)
}

/// Lists the indexes that have all rows of a scan and that its hint allows. `None` stands for the
/// primary index, which comes first.
fn usable_indexes(scan: &Scan, conditions: &[Expr]) -> Vec<Option<Arc<IndexPlan>>> {
    let mut indexes: Vec<_> = match &scan.hint {
        Some(IndexHint::Primary) => vec![None],
        Some(IndexHint::Secondary(index)) => vec![Some(Arc::clone(index))],
        None => [None].into_iter().chain(scan.indexes.iter().cloned().map(Some)).collect(),
    };
    indexes.retain(|index| {
        index.as_ref().is_none_or(|index| {
            let tests = index.passed_tests(conditions);
            index.conditions.iter().all(|it| implies(conditions, it) || implies(&tests, it))
        })
    });
    indexes
}

fn hint_error() -> SqlError {
    let message = "the hinted partial index does not contain all rows that the query needs";
    SqlError::new(SqlState::WRONG_OBJECT_TYPE, message)
        .with_hint("Add the index's predicate to the WHERE clause, or remove the hint.")
}

/// Returns the best constraint on the primary index, which may fan out.
fn primary_constraint(scan: &Scan, conditions: &[Expr]) -> (Constraint, Vec<ConditionUse>) {
    let stored = KeySpace { table: &scan.table, index: None, fans_out: false };
    let direct = Constraint::new(stored, scan.points, conditions);
    if !scan.table.has_listed_prefixes() {
        return direct;
    }
    let declared = KeySpace { fans_out: true, ..stored };
    let fanned = Constraint::new(declared, scan.points, conditions);
    let is_narrower = match direct.0.is_full() {
        true => !fanned.0.is_full(),
        false => {
            direct.0.listed_columns() < scan.table.implicit_key().len()
                && fanned.0.is_point_lookup(declared)
        }
    };
    if is_narrower { fanned } else { direct }
}

/// Returns the order of a scan's rows, in terms of positions.
fn scan_order(scan: &Scan, conditions: &[Expr]) -> RowOrder {
    let (space, mut order) = (scan.key_space(), RowOrder::default());
    let (key, equal) = (space.key(), scan.constraint.equal_columns());
    order.fix(conditions, Expr::is_row_independent);
    order.fixed.extend(key.iter().take(equal).cloned());
    if space.prefix_count() > 1 && !scan.order.is_merged {
        return RowOrder { is_unique: scan.constraint.is_single_key(space), ..order };
    }
    let is_nullable = |e: &Expr| {
        let column = if let Expr::Column(at) = e { scan.table.columns.get(*at) } else { None };
        column.is_none_or(|it| it.nullable)
            && !implies(conditions, &Expr::IsNull(Box::new(e.clone()), true))
    };
    let listed = scan.constraint.listed_columns();
    let skipped = if scan.order.is_merged { listed } else { equal };
    for (at, (e, column)) in key.iter().zip(space.columns()).enumerate().skip(skipped) {
        // An implicit column may occur again in the declared key, where it adds no order.
        if order.keys.iter().all(|it| it.expr != *e) {
            let descending = column.descending != scan.order.reverse;
            let is_moved = scan.order.moves_nulls && at == listed;
            let nulls_first = is_nullable(e).then_some(descending == is_moved);
            let moves_nan = scan.order.moves_nan && at == listed;
            let semantics = if moves_nan { Semantics::Postgres } else { Semantics::Cockroach };
            order.keys.push(OrderKey { expr: e.clone(), descending, nulls_first, semantics });
        }
    }
    // A unique index may repeat NULL.
    let may_repeat =
        scan.index().is_some_and(|it| it.layout.desc.unique) && key.iter().any(is_nullable);
    order.is_unique = !may_repeat && (skipped == equal || listed == 0);
    order
}

/// The inputs of index selection for one table.
pub(super) struct Selection<'a> {
    pub(super) optimizer: &'a Optimizer<'a>,
    /// The scan with its needed columns, and without conditions.
    pub(super) base: &'a Scan,
    pub(super) conditions: &'a [Expr],
    /// The wanted order, in terms of positions.
    pub(super) order: &'a [SortKey],
    /// The number of unions in whose branches it is.
    pub(super) union_depth: usize,
}

impl Selection<'_> {
    fn share<'e>(&self, conditions: impl IntoIterator<Item = &'e Expr>) -> f64 {
        let columns = |at| ColumnEstimate::of(self.base, at, self.base.policy.is_some());
        self.optimizer.estimator.shares(conditions, &columns)
    }

    /// Returns the candidate for reading an index under a constraint. If that has the branches of
    /// an OR, `or` is its position and the part of it that they use.
    pub(super) fn read(
        &self,
        index: Option<&Arc<IndexPlan>>,
        (constraint, uses): (Constraint, Vec<ConditionUse>),
        or: Option<(usize, &Expr)>,
    ) -> Candidate {
        let estimator = &self.optimizer.estimator;
        let mut scan = Scan {
            access: index.cloned().map_or(Access::Primary, Access::Index),
            constraint,
            ..self.base.clone()
        };
        let predicate = index.map_or(&[][..], |it| &it.conditions);
        // The join compares its keys again, but a lock must not be taken on other rows.
        let is_whole_key = |condition: &Expr| {
            matches!(condition, Expr::InSlot { left, slot, .. } if *slot >= estimator.first_key_slot
                && scan.constraint.slot() == Some(*slot)
                && scan.constraint.slot_columns() == left.len()
                && scan.lock.is_none())
        };
        let used = || self.conditions.iter().zip(uses.iter().copied());
        let rest = used().filter(|(it, used)| {
            *used != ConditionUse::Covers && !predicate.contains(it) && !is_whole_key(it)
        });
        let rest = rest.map(|(it, _)| it.clone()).collect();
        scan.set_filter(rest);
        if index.is_some_and(|it| it.layout.prefixes.len() > 1) {
            let (rows, _) = primary_constraint(&scan, self.conditions);
            scan.partition_constraint = Some(rows).filter(|it| !it.is_full() && !it.fans_out());
        }
        let (space, (combinations, is_final)) = (scan.key_space(), scan.constraint.span_count());
        let more = scan.constraint.slot().map_or(LIST_VALUES, |slot| estimator.rows_of_slot(slot));
        let keys = float(combinations) * if is_final { 1.0 } else { more };
        let narrowing = used().enumerate().map(|(nth, (it, used))| match or {
            Some((position, part)) if position == nth => (part, used),
            _ => (it, used),
        });
        let narrowing =
            narrowing.filter(|(it, used)| *used != ConditionUse::Unused && !predicate.contains(it));
        let of_index =
            if predicate.is_empty() { 1.0 } else { self.share(predicate).min(PARTIAL_SHARE) };
        let rows = table_rows(&scan.table).max(SMALL_TABLE_ROWS) * of_index;
        let share: f64 = self.share(
            narrowing.filter(|(it, _)| !matches!(it, Expr::InSlot { .. })).map(|(it, _)| it),
        );
        let has_test = index.is_some_and(|it| {
            let key = space.key();
            let mut fixed = key.iter().take(scan.constraint.equal_columns());
            !it.tests.is_empty() && fixed.any(is_test)
        });
        let share = if has_test { share.min(TEST_SHARE) } else { share };
        let is_small = table_rows(&scan.table) < SMALL_TABLE_ROWS && !scan.constraint.is_full();
        let share = if is_small { share * SMALL_TABLE_SHARE } else { share };
        // A point lookup reads no further key, whatever the statistics say.
        let entries = if scan.constraint.is_point_lookup(space) {
            keys
        } else {
            (rows * share * self.slot_share(&scan)).max(keys)
        };
        let (spans, order) = (keys * float(space.prefix_count()), RowOrder::default());
        Candidate { scan, order, spans, entries, search: 0.0 }
    }

    /// Returns the share of rows that have the values of a slot in the key columns that use it.
    fn slot_share(&self, scan: &Scan) -> f64 {
        let key = scan.key_space().key();
        let listed = key.get(..scan.constraint.listed_columns()).unwrap_or_default();
        let on_key = |condition: &Expr| {
            let Expr::InSlot { left, slot, op, all } = condition else { return None };
            let is_listed = |e: &&Expr| {
                listed
                    .iter()
                    .any(|it| it == *e || matches!(e, Expr::Cast { expr, .. } if **expr == *it))
            };
            let left = left.iter().filter(is_listed).cloned().collect();
            (scan.constraint.slot() == Some(*slot)).then_some(Expr::InSlot {
                left,
                slot: *slot,
                op: *op,
                all: *all,
            })
        };
        self.share(&self.conditions.iter().find_map(on_key))
    }

    /// Chooses the direction of a candidate, the place of its NULLs, and whether it merges spans.
    pub(super) fn arrange(&self, candidate: &mut Candidate) {
        let scan = &mut candidate.scan;
        let (combinations, is_final) = scan.constraint.combinations();
        let lanes = combinations.saturating_mul(scan.key_space().prefix_count());
        let (spans, has_known_spans) = scan.constraint.span_count();
        let spans = spans.saturating_mul(scan.key_space().prefix_count());
        let has_ranges = !scan.constraint.is_point_lookup(scan.key_space())
            && !matches!(scan.access, Access::Union(_));
        let may_merge = has_ranges
            && has_known_spans
            && scan.wait_policy().is_none()
            && lanes > 1
            && spans <= self.optimizer.settings.limits.merged_spans;
        let mut best = (scan.order, scan_order(scan, self.conditions));
        let mut sorted = best.1.sorted_prefix(self.order);
        for flags in 1..if scan.nan().is_some() { 16 } else { 8 } {
            scan.order = ScanOrder {
                reverse: flags & 1 > 0,
                moves_nulls: flags & 2 > 0,
                is_merged: flags & 4 > 0,
                moves_nan: flags & 8 > 0,
            };
            let may_move = has_ranges && is_final && (scan.order.is_merged || lanes == 1);
            if sorted == self.order.len()
                || scan.order.is_merged && !may_merge
                || (scan.order.moves_nulls || scan.order.moves_nan) && !may_move
            {
                continue;
            }
            let order = scan_order(scan, self.conditions);
            if order.sorted_prefix(self.order) > sorted {
                sorted = order.sorted_prefix(self.order);
                best = (scan.order, order);
            }
        }
        (scan.order, candidate.order) = best;
    }

    pub(super) fn candidates(&self) -> Vec<Candidate> {
        let (table, points) = (&self.base.table, self.base.points);
        let mut candidates = Vec::new();
        for index in usable_indexes(self.base, self.conditions) {
            let space = |fans_out| KeySpace { table, index: index.as_deref(), fans_out };
            let tests = index.as_ref().map_or(Vec::new(), |it| it.passed_tests(self.conditions));
            let constraint = match index {
                Some(_) if tests.is_empty() => {
                    Constraint::new(space(false), points, self.conditions)
                }
                Some(_) => {
                    Constraint::new(space(false), points, &[self.conditions, &tests].concat())
                }
                None => primary_constraint(self.base, self.conditions),
            };
            let may_fan_out =
                index.is_none() && table.has_listed_prefixes() && constraint.0.is_full();
            let is_partial = index.as_ref().is_some_and(|it| it.predicate.is_some());
            let is_useful = index.is_none()
                || is_partial
                || self.base.hint.is_some()
                || !constraint.0.is_full();
            let fanned = (may_fan_out && !self.order.is_empty())
                .then(|| Constraint::new(space(true), points, self.conditions));
            let ways = [(constraint, is_useful)].into_iter().chain(fanned.map(|it| (it, false)));
            for (constraint, is_useful) in
                ways.filter(|(_, is_useful)| *is_useful || !self.order.is_empty())
            {
                let mut candidate = self.read(index.as_ref(), constraint, None);
                self.arrange(&mut candidate);
                if is_useful || candidate.order.sorted_prefix(self.order) > 0 {
                    candidates.push(candidate);
                }
            }
            candidates.extend(self.branched(index.as_ref(), false));
            if index.is_none() && table.has_listed_prefixes() {
                candidates.extend(self.branched(None, true));
            }
        }
        candidates.extend(self.unions());
        drop_guesses(&mut candidates);
        candidates
    }
}

impl Optimizer<'_> {
    /// Plans a scan that is estimated to return `rows` rows.
    pub(super) fn scan(
        &mut self,
        logical: &TableScan,
        rows: f64,
        goal: Goal<'_>,
    ) -> Result<Planned> {
        let (base, conditions) = self.unplanned_scan(logical, goal)?;
        let own = |id| logical.columns().contains(&id).then(|| id - logical.first);
        let bound = |key: &SortKey| {
            let mut key = key.clone();
            bind(&mut key.expr, &own, &self.outer).ok().map(|()| key)
        };
        let order: Vec<SortKey> =
            goal.order.iter().filter(|_| self.settings.is_enabled).map_while(bound).collect();
        let mut candidates = Selection {
            optimizer: self,
            base: &base,
            conditions: &conditions,
            order: &order,
            union_depth: 0,
        }
        .candidates();
        // A subquery may return no key, whatever its estimate. Looking up even all rows reads only
        // twice as much as a full scan.
        if goal.fraction >= 1.0 && candidates.iter().any(|it| self.looks_up_subquery(it)) {
            candidates.retain(|it| !it.scan.is_full());
        }
        let is_looked_up = conditions.iter().any(
            |it| matches!(it, Expr::InSlot { slot, .. } if *slot >= self.estimator.first_key_slot),
        );
        let lock = if base.lock.is_some() && !is_looked_up { LOCK } else { 0.0 };
        let is_small = table_rows(&base.table) < SMALL_TABLE_ROWS;
        // A union finds all its keys before the first row.
        let stopping = candidates.iter().filter(|it| goal.fraction < 1.0 && it.search == 0.0);
        let sizes = Vec::from_iter(stopping.map(|it| (it.order.sorted_prefix(&order), it.entries)));
        let costed = candidates.into_iter().map(|it| {
            let sorted = it.order.sorted_prefix(&order);
            let fraction = goal.fraction_for(sorted);
            let may_stop = is_small && sorted > 0;
            let (work, round_trips) =
                it.work(if may_stop { fraction.min(SMALL_TABLE_SHARE) } else { fraction });
            let work = work + rows * fraction * lock;
            // The region does not count here: a scan must not read more rows, in more regions, to
            // save the second round trip of an index join.
            let cost = work + round_trips * LOCAL_ROUND_TRIP + goal.sort_cost(rows, sorted).total();
            let ordered = sizes.iter().filter(|(keys, _)| *keys >= sorted);
            let narrowest = ordered.map(|(_, entries)| *entries).fold(it.entries, f64::min);
            let rows = if self.expects_clusters { rows } else { it.entries };
            let risk = if fraction < 1.0 { it.correlation_cost(rows, narrowest) } else { 0.0 };
            (cost + risk, it, fraction, work, round_trips)
        });
        let mut costed = Vec::from_iter(costed);
        costed.sort_by(|a, b| a.0.total_cmp(&b.0));
        let mut ranked = costed.into_iter();
        let (_, best, fraction, work, round_trips) = ranked.next().ok_or_else(hint_error)?;
        // Only the lookups are trusted to provide an order, or to stop early.
        let is_whole = fraction >= 1.0 && best.order.sorted_prefix(&order) == 0;
        let other = (is_whole && self.looks_up_subquery(&best))
            .then(|| ranked.find(|it| !it.1.scan.is_lookup()))
            .flatten()
            .and_then(|(_, it, ..)| Some((skewed_values(&best, &it, &conditions)?, it)));
        let Candidate { mut scan, mut order, entries, .. } = best;
        self.note_index_choice(&scan, &conditions);
        scan.estimated_keys = entries;
        let has_statistics = scan.table.elements.statistics.is_some();
        let round_trip =
            if scan.is_remote && has_statistics { REMOTE_ROUND_TRIP } else { LOCAL_ROUND_TRIP };
        let is_empty = is_contradiction(&conditions);
        (scan.estimated_rows, scan.conditions) = (has_statistics.then_some(rows), conditions);
        let exprs = order.keys.iter_mut().map(|it| &mut it.expr).chain(&mut order.fixed);
        exprs.for_each(|e| rename(e, &|at| Some(logical.first + at)));
        let cost = Cost { work, latency: round_trips * round_trip };
        let (plan, order) = match (other, scan.constraint.slot()) {
            (Some((skewed, Candidate { scan: mut other, entries, .. })), Some(slot)) => {
                (other.estimated_keys, other.estimated_rows) = (entries, scan.estimated_rows);
                other.conditions.clone_from(&scan.conditions);
                let choice = ScanChoice { slot, skewed, scans: [scan, other] };
                (Plan::ScanChoice(Box::new(choice)), RowOrder::default())
            }
            _ => (Plan::Scan(Box::new(scan)), order),
        };
        let layout = logical.columns().collect();
        let planned = Planned { plan, layout, order, rows, fraction, cost };
        Ok(if is_empty { without_rows(planned) } else { planned })
    }

    /// Whether a candidate has one span for each row of an uncorrelated subquery.
    fn looks_up_subquery(&self, Candidate { scan, spans, .. }: &Candidate) -> bool {
        scan.constraint.slot().is_some_and(|slot| slot < self.estimator.first_key_slot)
            && *spans <= float(scan.points)
    }

    /// Returns a scan of the whole table with its needed columns, and its conditions by positions.
    fn unplanned_scan(&self, logical: &TableScan, goal: Goal<'_>) -> Result<(Scan, Vec<Expr>)> {
        let own = |id| logical.columns().contains(&id).then(|| id - logical.first);
        let mut conditions: Vec<Expr> =
            logical.policy.iter().flatten().chain(&logical.conditions).cloned().collect();
        conditions.iter_mut().try_for_each(|e| bind(e, &own, &self.outer))?;
        let region = implied_region(&logical.source, &conditions);
        conditions.extend(region.filter(|_| self.settings.is_enabled));
        let mut scan = Scan { is_repeated: self.is_repeated, ..logical.source.clone() };
        scan.needed = logical.columns().map(|id| goal.needed.contains(&id)).collect();
        let policy = logical.policy.as_ref().and_then(|it| conditions.get(..it.len()));
        scan.policy = policy.map(Arc::from);
        // SKIP LOCKED checks these again on the locked row, also those that an index has consumed.
        let checked = if scan.wait_policy().is_some() {
            conditions.as_slice()
        } else {
            policy.unwrap_or_default()
        };
        checked.iter().for_each(|it| scan.need_columns_of(it));
        if !self.settings.is_enabled {
            scan.hint = Some(IndexHint::Primary);
        }
        Ok((scan, conditions))
    }

    /// Records whether other values of the parameters could lead to another index.
    fn note_index_choice(&mut self, scan: &Scan, conditions: &[Expr]) {
        if scan.hint.is_some() || scan.constraint.is_single_key(scan.key_space()) {
            return;
        }
        let read = columns_of(conditions);
        let is_relevant = |index: &IndexPlan| {
            index.predicate.is_some()
                || !index.expressions.is_empty()
                || index.layout.key.first().is_some_and(|it| read.contains(&it.column))
        };
        self.has_choices |= scan.is_full()
            || scan.index().is_some()
            || scan.indexes.iter().any(|it| is_relevant(it));
        if scan.indexes.iter().any(|it| it.predicate.is_some()) {
            conditions.iter().for_each(|it| self.estimator.note_guess(it, 0.0));
        }
    }
}

/// Whether an average key of a lookup, or a most common one, may have many rows.
pub(super) fn may_have_long_spans(scan: &Scan) -> bool {
    let times = LONG_SPAN_ROWS / scan.estimated_keys.max(1.0);
    let key = scan.key_space().key();
    let is_skewed = |e: &Expr| {
        estimate_of(e, &|at| ColumnEstimate::of(scan, at, false)).skewed_values(times).is_some()
    };
    scan.table.elements.statistics.is_none()
        || times < 1.0
        || key.iter().take(scan.constraint.listed_columns()).any(is_skewed)
}

/// Plans a scan for lookups by `values` if an index allows that, and in any case with `filter`,
/// which holds only for rows in which no value is NULL.
pub(crate) fn plan_probe(mut scan: Scan, values: &[Expr], filter: Expr) -> Scan {
    scan.conditions =
        values.iter().map(|value| Expr::IsNull(Box::new(value.clone()), true)).collect();
    scan.set_filter(vec![filter]);
    let costed = |index: Option<Arc<IndexPlan>>| {
        let scan = Scan { access: index.map_or(Access::Primary, Access::Index), ..scan.clone() };
        let (space, fixed) = KeyLookup::new(&scan, values.iter())?.key_space(&scan);
        let distinct =
            |e: &Expr| estimate_of(e, &|at| ColumnEstimate::of(&scan, at, false)).distinct;
        let values: f64 = space.key().iter().take(fixed).filter_map(distinct).product();
        let entries = if fixed == space.columns().len() {
            1.0
        } else {
            (table_rows(&scan.table) / values).max(2.0)
        };
        let per_entry = if scan.is_index_join() { 1.0 + SEEK } else { 1.0 };
        Some((float(space.prefix_count()) * SEEK + entries * per_entry, scan))
    };
    let best = usable_indexes(&scan, &scan.conditions)
        .into_iter()
        .filter_map(costed)
        .min_by(|a, b| a.0.total_cmp(&b.0));
    best.map_or(scan, |(_, best)| best)
}
