//! The switch between a scan that should stop early under a LIMIT, and a plan for all matches.
//!
//! The planner assumes that matches are spread evenly over a scan. If they are not, the scan fails
//! at its budget, its rows are discarded, and the other plan runs instead. A probe after a smaller
//! budget switches at once if the matches are far fewer than estimated.
//!
//! A plan that sorts all matches has a budget too. With more matches than estimated, a scan in
//! order may end at once or may not, so the two take turns with growing budgets.
//!
//! Invariant: no row is returned while the switch is possible, so none is returned twice.

use crdb_sql_expr::row_memory;
use crdb_sql_plan::physical::{FallbackKind, LimitFallback, LimitProbe, Plan};
use crdb_value::{Result, Row};

use super::ExecCtx;
use super::context::ScanBudget;
use super::op::{BuildFn, NextBatch, Op, Operator};

/// The factor on the budgets from one turn to the next. Each turn starts over, so with a smaller
/// one the abandoned turns would add up to several times the last.
const TURN_GROWTH: usize = 8;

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
        let is_spent = std::mem::replace(&mut ctx.scan_budget, outer).is_some_and(|it| it.is_spent);
        if is_spent || rows.is_err() {
            ctx.memory = memory;
            ctx.outer.truncate(outer_rows);
        }
        if is_spent { Ok(None) } else { rows.map(Some) }
    }

    fn start(&mut self, plan: &'p Plan) {
        (self.input, self.is_done) = ((self.build)(plan), false);
        self.limit_hint.into_iter().for_each(|rows| self.input.set_limit_hint(rows));
    }

    /// Runs the first plan until it has the first batch, or returns `None` if it is to be replaced.
    async fn try_first_plan(
        &mut self,
        ctx: &mut ExecCtx<'_>,
        budget: usize,
        probe: Option<&LimitProbe>,
    ) -> Result<Option<Vec<Row>>> {
        if let Some(probe) = probe {
            let rows = self.first_batch_within(ctx, probe.after).await?;
            if rows.is_some() || has_few_keys(ctx, (self.build)(&probe.scan), probe.keys).await? {
                return Ok(rows);
            }
            self.start(self.plan);
        }
        self.first_batch_within(ctx, budget).await
    }

    /// Runs the ordered scan and the sort in turns, until one has the first batch.
    async fn take_turns(
        &mut self,
        ctx: &mut ExecCtx<'_>,
        fallback: &'p LimitFallback,
        head_start: Option<usize>,
    ) -> Result<Vec<Row>> {
        let (mut of_scan, mut of_sort) = (head_start, fallback.after);
        loop {
            if let Some(budget) = of_scan {
                self.start(&fallback.input);
                match self.first_batch_within(ctx, budget).await {
                    Ok(Some(rows)) => return Ok(rows),
                    Ok(None) => {}
                    // The scan tests rows that the sort's index leaves out.
                    Err(error) if ctx.may_defer(&error) => of_sort = usize::MAX,
                    Err(error) => return Err(error),
                }
                self.start(self.plan);
            }
            if let Some(rows) = self.first_batch_within(ctx, of_sort).await? {
                return Ok(rows);
            }
            (of_scan, of_sort) = (Some(of_sort / 2), of_sort.saturating_mul(TURN_GROWTH));
        }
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
                let rows = match &fallback.kind {
                    FallbackKind::AllMatches(probe) => {
                        self.try_first_plan(ctx, fallback.after, probe.as_deref()).await?
                    }
                    FallbackKind::OrderedScan { head_start } => {
                        Some(self.take_turns(ctx, fallback, *head_start).await?)
                    }
                };
                match rows {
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
