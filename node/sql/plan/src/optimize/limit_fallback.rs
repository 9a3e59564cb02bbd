//! The second plan of a LIMIT, for matches that are not spread evenly over the scan of the first.

use crdb_value::Result;

use super::cost::{SEEK, count};
use super::optimizer::Optimizer;
use super::order::RowOrder;
use super::planned::{Goal, Planned};
use crate::logical::{ColumnSet, Node};
use crate::physical::LimitFallback;

/// The assumed cost of a row that a plan reads. An index join reads two for one seek.
const ROW_READ: f64 = (1.0 + SEEK) / 2.0;

impl Optimizer<'_> {
    /// Returns the plan for the input of a LIMIT, with a fallback if its scan drops most rows, and
    /// a plan for all rows costs less than the whole scan.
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
        if whole.cost.work >= worst {
            return Ok((planned, None));
        }
        let after = count((whole.cost.work / ROW_READ).max(planned.cost.work)).max(least);
        // The two plans may differ in any order beyond that of the query.
        let planned = Planned { order: RowOrder::default(), ..planned.narrowed(needed) };
        let fallback = whole.select(&planned.layout).ok();
        Ok((planned, fallback.map(|it| Box::new(LimitFallback { after, input: it.plan }))))
    }
}
