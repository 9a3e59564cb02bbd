//! The choice between two scans by the result of a subquery.

use crdb_sql_expr::SlotValue;
use crdb_sql_plan::physical::ScanChoice;

use super::ScanOp;
use crate::ExecCtx;
use crate::op::{NextBatch, Op, Operator};

/// The operator for `Plan::ScanChoice`.
pub(crate) struct ChoiceOp<'p> {
    choice: &'p ScanChoice,
    limit_hint: Option<u64>,
    chosen: Option<Op<'p>>,
}

impl<'p> ChoiceOp<'p> {
    pub(crate) fn new(choice: &'p ScanChoice) -> Self {
        Self { choice, limit_hint: None, chosen: None }
    }
}

/// Whether the subquery has a skewed value, or has spilled and so cannot be looked up.
fn prefers_filter(ctx: &ExecCtx<'_>, choice: &ScanChoice) -> bool {
    let Some(SlotValue::Rows(rows)) = ctx.slots.get(choice.slot) else { return false };
    rows.in_memory().is_none_or(|it| it.iter().flatten().any(|it| choice.skewed.contains(it)))
}

impl Operator for ChoiceOp<'_> {
    fn next<'a>(&'a mut self, ctx: &'a mut ExecCtx<'_>) -> NextBatch<'a> {
        let chosen = self.chosen.get_or_insert_with(|| {
            let [lookup, filter] = &self.choice.scans;
            let mut scan =
                ScanOp::new(if prefers_filter(ctx, self.choice) { filter } else { lookup });
            if let Some(rows) = self.limit_hint {
                scan.set_limit_hint(rows);
            }
            Op::Scan(Box::new(scan))
        });
        Box::pin(chosen.next(ctx))
    }

    fn set_limit_hint(&mut self, rows: u64) {
        self.limit_hint = Some(rows);
    }
}
