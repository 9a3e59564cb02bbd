//! The switch from a scan that should stop early under a LIMIT, to a plan that reads all matches.
//!
//! The planner assumes that matches are spread evenly over a scan. If they are not, the scan ends
//! at its budget, its rows are discarded, and the other plan runs instead.
//!
//! Invariant: no row is returned while the switch is possible, so none is returned twice.

use crdb_sql_expr::row_memory;
use crdb_sql_plan::physical::{LimitFallback, Plan};
use crdb_value::{Result, Row};

use super::ExecCtx;
use super::context::ScanBudget;
use super::op::{BuildFn, NextBatch, Op, Operator};

/// The input of a LIMIT that has a fallback.
pub(super) struct FallbackOp<'p> {
    input: Op<'p>,
    /// The address of the scan that drives `input`, and the fallback, until the first batch.
    fallback: Option<(usize, &'p LimitFallback)>,
    build: BuildFn,
    limit_hint: Option<u64>,
    is_done: bool,
}

impl<'p> FallbackOp<'p> {
    pub(super) fn new(input: &'p Plan, fallback: &'p LimitFallback, build: BuildFn) -> Self {
        let fallback = input.driving_scan().map(|scan| (scan.address(), fallback));
        Self { input: build(input), fallback, build, limit_hint: None, is_done: false }
    }

    /// Reads the rows that the LIMIT wants, or as many as fit in one batch.
    async fn first_batch(&mut self, ctx: &mut ExecCtx<'_>) -> Result<Vec<Row>> {
        let (mut rows, mut bytes) = (Vec::new(), 0);
        while rows.len() < ctx.rows_wanted && bytes < ctx.limits.batch_bytes {
            let Some(more) = self.input.next_wanting(ctx, ctx.rows_wanted - rows.len()).await?
            else {
                self.is_done = true;
                break;
            };
            bytes += more.iter().map(|row| row_memory(row)).sum::<usize>();
            rows.extend(more);
        }
        Ok(rows)
    }
}

impl Operator for FallbackOp<'_> {
    fn next<'a>(&'a mut self, ctx: &'a mut ExecCtx<'_>) -> NextBatch<'a> {
        Box::pin(async move {
            if let Some((scan, fallback)) = self.fallback.take() {
                let until = ctx.txn.rows_read.saturating_add(fallback.after as u64);
                let outer = ctx.scan_budget.replace(ScanBudget { scan, until, is_spent: false });
                let rows = self.first_batch(ctx).await;
                let own = std::mem::replace(&mut ctx.scan_budget, outer);
                // The last group of a scan that has ended early is incomplete, and may have failed.
                let is_final = rows.as_ref().is_err_and(|error| !ctx.may_defer(error));
                if is_final || own.is_none_or(|it| !it.is_spent) {
                    return rows.map(Some);
                }
                (self.input, self.is_done) = ((self.build)(&fallback.input), false);
                self.limit_hint.into_iter().for_each(|rows| self.input.set_limit_hint(rows));
            }
            if self.is_done { Ok(None) } else { self.input.next(ctx).await }
        })
    }

    fn set_limit_hint(&mut self, rows: u64) {
        self.limit_hint = Some(rows);
        self.input.set_limit_hint(rows);
    }
}
