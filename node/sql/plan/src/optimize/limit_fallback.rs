//! The second plan of a LIMIT, for matches that are not spread evenly over the scan of the first.

use crdb_value::Result;
use crdb_value::stack::maybe_grow;

use super::cost::{SEEK, count};
use super::optimizer::Optimizer;
use super::order::RowOrder;
use super::planned::{Goal, Planned};
use crate::logical::{ColumnSet, Node};
use crate::physical::{JoinStrategy, LimitFallback, LimitProbe, Plan, Scan, ScanOrder};

/// The assumed cost of a row that a plan reads. An index join reads two for one seek.
const ROW_READ: f64 = (1.0 + SEEK) / 2.0;
/// The factor by which a probe comes after the expected end of the first plan, and at least before
/// the switch. It costs a round trip, and the first plan starts over after it.
const PROBE_MARGIN: usize = 3;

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
    /// Returns the plan for the input of a LIMIT, with a fallback if its scan drops most rows, and
    /// a plan for all rows costs less than the whole scan, or would if its matches were few.
    pub(super) fn with_fallback(
        &mut self,
        planned: Planned,
        input: &Node,
        needed: &ColumnSet,
    ) -> Result<(Planned, Option<Box<LimitFallback>>)> {
        let least = self.settings.limits.limit_fallback_rows_min;
        let scan = planned.plan.driving_scan().filter(|scan| {
            scan.estimated_keys > 2.0 * planned.rows && count(scan.estimated_keys) > least
        });
        let Some(scan) = scan else { return Ok((planned, None)) };
        // A second run must have no effects.
        let may_repeat = !input.is_volatile() && !input.has_locks();
        if !may_repeat || !self.outer.is_empty() || !input.has_statistics() || !self.may_explore() {
            return Ok((planned, None));
        }
        let worst = scan.estimated_keys * if scan.is_index_join() { ROW_READ } else { 1.0 };
        let whole = self.plan(input, Goal::all(needed))?;
        let early = count(planned.cost.work).saturating_mul(PROBE_MARGIN).max(least);
        let after = match whole.cost.work < worst {
            true => count((whole.cost.work / ROW_READ).max(planned.cost.work)).max(least),
            false => usize::MAX,
        };
        let probe = probe(&planned, &whole, early).filter(|_| after / PROBE_MARGIN > early);
        if after == usize::MAX && probe.is_none() {
            return Ok((planned, None));
        }
        // The two plans may differ in any order beyond that of the query.
        let planned = Planned { order: RowOrder::default(), ..planned.narrowed(needed) };
        let fallback = whole.select(&planned.layout).ok();
        Ok((planned, fallback.map(|it| Box::new(LimitFallback { after, input: it.plan, probe }))))
    }
}
