//! Materialized WITH queries, which run once however often they are read.

use std::sync::Arc;

use crdb_sql_expr::{Expr, row_memory};
use crdb_sql_plan::physical::Plan;
use crdb_sql_runtime::memory::HeldBytes;
use crdb_sql_runtime::temp::{RunReader, RunWriter, StoredRows};
use crdb_value::Result;

use super::ExecCtx;
use super::batch::OutputBatch;
use super::op::{BuildFn, NextBatch, Op, Operator};

/// The operator for one reference to a materialized WITH query.
pub(super) struct SharedOp<'p> {
    number: usize,
    plan: &'p Plan,
    arguments: &'p [Expr],
    build: BuildFn,
    /// The rows, the number of those in memory that were returned, and a reader of the others.
    reading: Option<(Arc<StoredRows>, usize, RunReader)>,
}

impl<'p> SharedOp<'p> {
    pub(super) fn new(
        number: usize,
        plan: &'p Plan,
        arguments: &'p [Expr],
        build: BuildFn,
    ) -> Self {
        Self { number, plan, arguments, build, reading: None }
    }

    /// Returns the rows, and runs the query unless another reference has.
    async fn rows(&self, ctx: &mut ExecCtx<'_>) -> Result<Arc<StoredRows>> {
        if let Some(rows) = ctx.shared.get(&self.number) {
            return Ok(Arc::clone(rows));
        }
        let before = ctx.memory;
        let outer =
            self.arguments.iter().map(|e| e.eval(&ctx.eval(), &[])).collect::<Result<_>>()?;
        ctx.outer.push(outer);
        let rows = store(ctx, (self.build)(self.plan)).await;
        ctx.outer.pop();
        let rows = Arc::new(rows?);
        ctx.memory = before;
        ctx.shared.insert(self.number, Arc::clone(&rows));
        Ok(rows)
    }
}

impl Operator for SharedOp<'_> {
    fn next<'a>(&'a mut self, ctx: &'a mut ExecCtx<'_>) -> NextBatch<'a> {
        Box::pin(async move {
            if self.reading.is_none() {
                let rows = self.rows(ctx).await?;
                let spilled = rows.spilled.clone().into_reader();
                self.reading = Some((rows, 0, spilled));
            }
            let Some((rows, sent, spilled)) = &mut self.reading else { return Ok(None) };
            let mut out = OutputBatch::new(ctx);
            while !out.is_full() {
                ctx.yield_budget.spend().await?;
                if let Some(row) = rows.in_memory.get(*sent) {
                    *sent += 1;
                    out.push(row.clone())?;
                } else if let Some(entry) = spilled.next().await? {
                    out.push(entry.row)?;
                } else {
                    break;
                }
            }
            Ok((!out.rows.is_empty()).then_some(out.rows))
        })
    }
}

/// The operator that discards the rows of correlated WITH queries before its input runs.
pub(super) struct ScopeOp<'p> {
    pub(super) input: Op<'p>,
    /// The numbers of the queries, until the first pull.
    pub(super) numbers: &'p [usize],
}

impl Operator for ScopeOp<'_> {
    fn next<'a>(&'a mut self, ctx: &'a mut ExecCtx<'_>) -> NextBatch<'a> {
        Box::pin(async move {
            for number in std::mem::take(&mut self.numbers) {
                ctx.shared.remove(number);
            }
            self.input.next(ctx).await
        })
    }

    fn set_limit_hint(&mut self, rows: u64) {
        self.input.set_limit_hint(rows);
    }
}

/// Pulls all rows, and keeps in memory as many as fit.
async fn store(ctx: &mut ExecCtx<'_>, mut input: Op<'_>) -> Result<StoredRows> {
    let (mut in_memory, mut held) = (Vec::new(), HeldBytes::default());
    let mut writer = RunWriter::default();
    while let Some(rows) = input.next_unlimited(ctx).await? {
        for row in rows {
            ctx.yield_budget.spend().await?;
            if writer.is_empty() && ctx.try_hold(&mut held, row_memory(&row))? {
                in_memory.push(row);
            } else {
                ctx.spill(&mut writer, 0, &row).await?;
            }
        }
    }
    Ok(StoredRows { in_memory, spilled: ctx.finish_run(writer).await?, _held: held })
}
