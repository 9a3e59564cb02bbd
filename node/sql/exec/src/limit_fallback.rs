//! The switch from a scan that should stop early under a LIMIT, to a plan that reads all matches.
//!
//! The planner assumes that matches are spread evenly over a scan. If they are not, the scan fails
//! at its budget, its rows are discarded, and the other plan runs instead. A probe after a smaller
//! budget switches at once if the matches are far fewer than estimated.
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
    plan: &'p Plan,
    input: Op<'p>,
    /// The fallback, until the first batch.
    fallback: Option<&'p LimitFallback>,
    build: BuildFn,
    limit_hint: Option<u64>,
    is_done: bool,
}

impl<'p> FallbackOp<'p> {
    pub(super) fn new(plan: &'p Plan, fallback: &'p LimitFallback, build: BuildFn) -> Self {
        let fallback = Some(fallback);
        Self { plan, input: build(plan), fallback, build, limit_hint: None, is_done: false }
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

    /// Returns the first batch, or `None` if the plan was abandoned after `budget` rows.
    async fn first_batch_within(
        &mut self,
        ctx: &mut ExecCtx<'_>,
        budget: usize,
    ) -> Result<Option<Vec<Row>>> {
        let until = ctx.txn.rows_read.saturating_add(budget as u64);
        let outer = ctx.scan_budget.replace(ScanBudget { until, is_spent: false });
        let (memory, outer_rows) = (ctx.memory, ctx.outer.len());
        let rows = self.first_batch(ctx).await;
        if std::mem::replace(&mut ctx.scan_budget, outer).is_none_or(|it| !it.is_spent) {
            return rows.map(Some);
        }
        ctx.memory = memory;
        ctx.outer.truncate(outer_rows);
        Ok(None)
    }

    fn start(&mut self, plan: &'p Plan) {
        (self.input, self.is_done) = ((self.build)(plan), false);
        self.limit_hint.into_iter().for_each(|rows| self.input.set_limit_hint(rows));
    }

    /// Runs the first plan until it has the first batch, or returns `None` if it is to be replaced.
    async fn try_first_plan(
        &mut self,
        ctx: &mut ExecCtx<'_>,
        fallback: &LimitFallback,
    ) -> Result<Option<Vec<Row>>> {
        if let Some(probe) = &fallback.probe {
            let rows = self.first_batch_within(ctx, probe.after).await?;
            if rows.is_some() || has_few_keys(ctx, (self.build)(&probe.scan), probe.keys).await? {
                return Ok(rows);
            }
            self.start(self.plan);
        }
        self.first_batch_within(ctx, fallback.after).await
    }
}

/// Whether a scan has fewer than `keys` rows.
async fn has_few_keys(ctx: &mut ExecCtx<'_>, mut scan: Op<'_>, keys: usize) -> Result<bool> {
    scan.set_limit_hint(keys as u64);
    let mut found = 0;
    while found < keys
        && let Some(rows) = scan.next_wanting(ctx, keys - found).await?
    {
        found += rows.len();
    }
    Ok(found < keys)
}

impl Operator for FallbackOp<'_> {
    fn next<'a>(&'a mut self, ctx: &'a mut ExecCtx<'_>) -> NextBatch<'a> {
        Box::pin(async move {
            if let Some(fallback) = self.fallback.take() {
                match self.try_first_plan(ctx, fallback).await? {
                    Some(rows) => return Ok(Some(rows)),
                    None => self.start(&fallback.input),
                }
            }
            if self.is_done { Ok(None) } else { self.input.next(ctx).await }
        })
    }

    fn set_limit_hint(&mut self, rows: u64) {
        self.limit_hint = Some(rows);
        self.input.set_limit_hint(rows);
    }
}
