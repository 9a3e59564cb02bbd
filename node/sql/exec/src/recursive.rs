//! WITH RECURSIVE. Iterations run on demand, so a LIMIT above can end an infinite recursion.

use crdb_sql_expr::row_memory;
use crdb_sql_plan::physical::Recursive;
use crdb_value::{Result, Row, RowSet};

use super::ExecCtx;
use super::op::{BuildFn, NextBatch, Operator};

pub(super) struct RecursiveOp<'p> {
    plan: &'p Recursive,
    build: BuildFn,
    /// The rows of the last iteration, or `None` before the first.
    newest: Option<Vec<Row>>,
    /// The number of rows of `newest` that were already returned.
    sent: usize,
    /// All rows so far, unless the recursion is a UNION ALL.
    seen: RowSet,
}

impl<'p> RecursiveOp<'p> {
    pub(super) fn new(plan: &'p Recursive, build: BuildFn) -> Self {
        Self { plan, build, newest: None, sent: 0, seen: RowSet::default() }
    }

    async fn iterate(&mut self, ctx: &mut ExecCtx<'_>) -> Result<()> {
        let plan = if self.newest.is_some() { &self.plan.step } else { &self.plan.first };
        let work = self.newest.take().unwrap_or_default();
        // An iteration releases its own memory, and that of the previous iteration's rows unless
        // `seen` keeps them.
        let freed = if self.plan.all { work.iter().map(|row| row_memory(row)).sum() } else { 0 };
        let held = ctx.memory.saturating_sub(freed);
        ctx.work_tables.insert(self.plan.number, work);
        let rows = (self.build)(plan).drain(ctx).await?;
        ctx.work_tables.remove(&self.plan.number);
        ctx.memory = held;
        let mut newest = Vec::with_capacity(rows.len());
        for row in rows {
            ctx.yield_budget.spend().await?;
            if self.plan.all || self.seen.insert(row.clone()) {
                ctx.hold_row(&row)?;
                newest.push(row);
            }
        }
        (self.newest, self.sent) = (Some(newest), 0);
        Ok(())
    }
}

impl Operator for RecursiveOp<'_> {
    fn next<'a>(&'a mut self, ctx: &'a mut ExecCtx<'_>) -> NextBatch<'a> {
        Box::pin(async move {
            if self.newest.as_ref().is_none_or(|rows| !rows.is_empty() && self.sent == rows.len()) {
                self.iterate(ctx).await?;
            }
            let unsent =
                self.newest.as_ref().and_then(|rows| rows.get(self.sent..)).unwrap_or_default();
            let rows: Vec<Row> = unsent.iter().take(ctx.limits.batch_rows).cloned().collect();
            self.sent += rows.len();
            Ok((!rows.is_empty()).then_some(rows))
        })
    }
}
