//! The second plan of a LIMIT, for matches that differ from their estimate in number or place.

use crdb_value::Result;
use crdb_value::stack::maybe_grow;

use super::cost::{SEEK, count};
use super::optimizer::Optimizer;
use super::order::RowOrder;
use super::planned::{Goal, Planned};
use super::selectivity::table_rows;
use crate::logical::Node;
use crate::physical::{
    FallbackKind, JoinStrategy, LimitFallback, LimitProbe, Plan, Scan, ScanOrder,
};

/// The assumed cost of a row that a plan reads. An index join reads two for one seek.
const ROW_READ: f64 = (1.0 + SEEK) / 2.0;
/// The factor by which a probe comes after the expected end of the first plan, and at least before
/// the switch. It costs a round trip, and the first plan starts over after it.
const PROBE_MARGIN: usize = 3;
/// The share of the rows for which a scan in order is planned, so that any sort costs more.
const FIRST_ROWS: f64 = 1e-9;
/// The share of a sort's estimated rows that a promising scan in order may read before it.
const HEAD_START_SHARE: f64 = 0.5;

/// A plan, the number of rows read after which it runs, and its kind.
type SecondPlan = (Planned, usize, FallbackKind);

/// Returns the narrowest scan of a plan that depends on no other rows, unless all are full scans.
fn narrowest_scan(plan: &Plan) -> Option<&Scan> {
    maybe_grow(|| match plan {
        Plan::Scan(scan) => {
            (!scan.constraint.is_full() && scan.policy.is_none()).then_some(&**scan)
        }
        Plan::Join(join) => {
            let is_whole = matches!(join.strategy, JoinStrategy::Hash | JoinStrategy::Merge(_));
            let right = is_whole.then(|| narrowest_scan(&join.right)).flatten();
            let both = narrowest_scan(&join.left).into_iter().chain(right);
            both.min_by(|a, b| a.estimated_keys.total_cmp(&b.estimated_keys))
        }
        Plan::Filter { input, .. }
        | Plan::Project { input, .. }
        | Plan::Apply { input, .. }
        | Plan::Aggregate { input, .. }
        | Plan::Distinct { input, .. }
        | Plan::Sort { input, .. } => narrowest_scan(input),
        _ => None,
    })
}

/// Returns the probe for the number of keys at which two plans cost the same. With fewer keys than
/// estimated, the `first` gets dearer by the factor by which the `whole` one gets cheaper.
fn probe(first: &Planned, whole: &Planned, after: usize) -> Option<LimitProbe> {
    let scan = narrowest_scan(&whole.plan)?;
    let keys = count(scan.estimated_keys * (first.cost.work / whole.cost.work).min(1.0).sqrt());
    let entries = Scan {
        needed: vec![false; scan.needed.len()],
        filter: None,
        order: ScanOrder::default(),
        ..scan.clone()
    };
    (keys > 0).then(|| LimitProbe { after, scan: Plan::Scan(Box::new(entries)), keys })
}

impl Optimizer<'_> {
    /// Returns the plan for the input of a LIMIT, with a fallback for a wrong estimate.
    pub(super) fn with_fallback(
        &mut self,
        mut planned: Planned,
        input: &Node,
        goal: Goal<'_>,
    ) -> Result<(Planned, Option<Box<LimitFallback>>)> {
        // A second run must have no effects.
        if !self.may_explore() || input.is_volatile() || input.has_locks() {
            return Ok((planned, None));
        }
        let second = match planned.plan.driving_scan() {
            Some(scan) if goal.fraction < 1.0 => self.all_matches((&planned, scan), input, goal)?,
            None if input.is_sorted() => self.ordered_scan(&planned, input, goal)?,
            _ => None,
        };
        let Some((mut second, mut after, mut kind)) = second else { return Ok((planned, None)) };
        // Some outer rows have no match, and each of them would spend the budget.
        if self.is_repeated
            && matches!(kind, FallbackKind::AllMatches(_))
            && after / PROBE_MARGIN <= self.early_budget(&planned)
        {
            std::mem::swap(&mut planned, &mut second);
            (after, kind) =
                (self.full_budget(&planned), FallbackKind::OrderedScan { head_start: None });
        }
        // The two plans may differ in any order beyond that of the query.
        let planned = Planned { order: RowOrder::default(), ..planned.narrowed(goal.needed) };
        let second = second.select(&planned.layout).ok();
        Ok((planned, second.map(|it| Box::new(LimitFallback { after, input: it.plan, kind }))))
    }

    /// Returns the number of rows after which a plan that should stop early is far behind.
    fn early_budget(&self, first: &Planned) -> usize {
        let least = self.settings.limits.limit_fallback_rows_min;
        count(first.cost.work).saturating_mul(PROBE_MARGIN).max(least)
    }

    /// Returns the number of rows within which a plan ends if its estimate holds. A row costs at
    /// least 1.
    fn full_budget(&self, plan: &Planned) -> usize {
        count(plan.cost.total()).max(self.settings.limits.limit_fallback_rows_min)
    }

    /// Plans all rows, if the `scan` of the first plan drops most of its rows, and they cost less
    /// than the whole scan, or would if its matches were few.
    fn all_matches(
        &mut self,
        (first, scan): (&Planned, &Scan),
        input: &Node,
        goal: Goal<'_>,
    ) -> Result<Option<SecondPlan>> {
        let least = self.settings.limits.limit_fallback_rows_min;
        let drops_most = scan.estimated_keys > 2.0 * first.rows;
        if !drops_most || count(scan.estimated_keys) <= least || !input.has_statistics() {
            return Ok(None);
        }
        let worst = scan.estimated_keys * if scan.is_index_join() { ROW_READ } else { 1.0 };
        let whole = self.plan(input, Goal::all(goal.needed))?;
        let early = self.early_budget(first);
        let after = match whole.cost.work < worst {
            true => count((whole.cost.work / ROW_READ).max(first.cost.work)).max(least),
            false => usize::MAX,
        };
        let probe = probe(first, &whole, early).filter(|_| after / PROBE_MARGIN > early);
        let is_useful = after < usize::MAX || probe.is_some();
        Ok(is_useful.then_some((whole, after, FallbackKind::AllMatches(probe.map(Box::new)))))
    }

    /// Plans a scan in the wanted order, if the `first` plan sorts a small part of a table.
    fn ordered_scan(
        &mut self,
        first: &Planned,
        input: &Node,
        goal: Goal<'_>,
    ) -> Result<Option<SecondPlan>> {
        let least = self.settings.limits.limit_fallback_rows_min;
        let after = self.full_budget(first);
        let is_large = |it: &Node| matches!(it, Node::Scan(scan) if count(table_rows(&scan.source.table)) > after);
        if !input.any(&mut |it| is_large(it)) || input.has_virtual_table() {
            return Ok(None);
        }
        let expected = std::mem::replace(&mut self.expects_clusters, false);
        let ordered = self.plan(input, Goal { fraction: FIRST_ROWS, ..Goal::all(goal.needed) });
        self.expects_clusters = expected;
        let ordered = ordered?;
        let Some(scan) = ordered.plan.driving_scan() else { return Ok(None) };
        // It would be the first plan, but for the risk of clustered matches.
        let is_promising =
            !self.is_repeated && scan.estimated_keys * goal.fraction < first.cost.work;
        let head_start = count(HEAD_START_SHARE * first.cost.work / ROW_READ);
        let head_start = Some(head_start).filter(|it| is_promising && *it >= least);
        Ok(Some((ordered, after, FallbackKind::OrderedScan { head_start })))
    }
}
