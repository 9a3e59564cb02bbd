//! `count(*)` pushed down to the ranges, which count their keys without returning rows.

use crdb_sql_plan::physical::Scan;
use crdb_value::Datum;

use super::ExecCtx;
use super::op::{NextBatch, Operator};
use super::scan::ScanOp;

/// The operator that counts the rows of a scan.
pub(super) struct CountOp<'p> {
    scan: ScanOp<'p>,
    /// The number of output columns, each of which holds the count.
    width: usize,
    done: bool,
}

impl<'p> CountOp<'p> {
    pub(super) fn new(scan: &'p Scan, width: usize) -> Self {
        Self { scan: ScanOp::new(scan), width, done: false }
    }
}

impl Operator for CountOp<'_> {
    fn next<'a>(&'a mut self, ctx: &'a mut ExecCtx<'_>) -> NextBatch<'a> {
        Box::pin(async move {
            if std::mem::replace(&mut self.done, true) {
                return Ok(None);
            }
            let mut count = 0u64;
            while let Some(more) = self.scan.count(ctx).await? {
                ctx.yield_budget.spend().await?;
                count = count.saturating_add(more);
            }
            let count = Datum::Int(i64::try_from(count).unwrap_or(i64::MAX));
            Ok(Some(vec![vec![count; self.width]]))
        })
    }
}
