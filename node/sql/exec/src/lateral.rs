//! Lateral joins, whose right side refers to the left row and runs again for each one.

use async_trait::async_trait;
use crdb_sql_plan::physical::LateralJoin;
use crdb_value::{Datum, Result, Row};

use super::ExecCtx;
use super::batch::OutputBatch;
use super::op::{BuildFn, Op, Operator};

/// The operator for lateral joins.
pub(super) struct LateralOp<'p> {
    join: &'p LateralJoin,
    left: Op<'p>,
    build: BuildFn,
    /// Left rows that were read but not joined yet.
    pending: std::vec::IntoIter<Row>,
}

impl<'p> LateralOp<'p> {
    pub(super) fn new(join: &'p LateralJoin, build: BuildFn) -> Self {
        Self { join, left: build(&join.left), build, pending: Vec::new().into_iter() }
    }
}

#[async_trait]
impl Operator for LateralOp<'_> {
    async fn next(&mut self, ctx: &mut ExecCtx<'_>) -> Result<Option<Vec<Row>>> {
        if self.pending.len() == 0 {
            let Some(rows) = self.left.next(ctx).await? else { return Ok(None) };
            self.pending = rows.into_iter();
        }
        let mut out = OutputBatch::new(ctx);
        while !out.is_full()
            && let Some(left) = self.pending.next()
        {
            ctx.yield_budget.spend().await?;
            let before = ctx.memory;
            ctx.outer.push(left);
            let right = (self.build)(&self.join.right).drain(ctx).await;
            let left = ctx.outer.pop().unwrap_or_default();
            ctx.memory = before;
            combine(ctx, self.join, left, right?, &mut out).await?;
        }
        Ok(Some(out.rows))
    }
}

/// Joins a left row with the rows that the right side produced for it.
async fn combine(
    ctx: &mut ExecCtx<'_>,
    join: &LateralJoin,
    left: Row,
    right: Vec<Row>,
    out: &mut OutputBatch,
) -> Result<()> {
    let mut found = false;
    for row in right {
        ctx.yield_budget.spend().await?;
        let mut pair = Vec::with_capacity(join.left_width + join.right_width);
        pair.extend_from_slice(&left);
        pair.extend(row);
        if let Some(condition) = &join.condition
            && !condition.eval_bool(&ctx.eval(), &pair)?
        {
            continue;
        }
        found = true;
        out.push(pair)?;
    }
    if join.keeps_left && !found {
        let mut pair = left;
        pair.resize(join.left_width + join.right_width, Datum::Null);
        out.push(pair)?;
    }
    Ok(())
}
