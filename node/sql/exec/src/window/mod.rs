//! Window functions, over input in window order.
//!
//! ```text
//! rank       the functions that stream      partition  the buffered rows, in peer groups
//! frame      the rows in a row's frame      function   the value for a row
//! ```

mod frame;
mod function;
mod partition;
mod rank;

use crdb_sql_plan::physical::{Window, WindowFunction};
use crdb_value::{Result, Row};

use self::function::Evaluator;
use self::partition::Partition;
use self::rank::RankOp;
use super::ExecCtx;
use super::batch::OutputBatch;
use super::op::{NextBatch, Op, Operator};

/// Builds the operator that appends the value of a window function to each row.
pub(super) fn operator<'p>(input: Op<'p>, window: &'p Window) -> Op<'p> {
    match window.function {
        WindowFunction::Ranking(function) => Op::new(RankOp::new(input, window, function)),
        _ => Op::new(WindowOp {
            input: Some(input),
            window,
            pending: Vec::new().into_iter(),
            filling: Partition::default(),
            emitting: None,
        }),
    }
}

/// The operator that buffers one partition at a time.
struct WindowOp<'p> {
    /// The input, until it has ended.
    input: Option<Op<'p>>,
    window: &'p Window,
    /// Input rows that are not in a partition yet.
    pending: std::vec::IntoIter<Row>,
    filling: Partition,
    emitting: Option<Evaluator<'p>>,
}

impl WindowOp<'_> {
    /// Reads the input up to the end of the next partition.
    async fn next_partition(&mut self, ctx: &mut ExecCtx<'_>) -> Result<Option<Partition>> {
        loop {
            for row in self.pending.by_ref() {
                ctx.yield_budget.spend().await?;
                let keys = self.window.keys.iter().map(|key| key.expr.eval(&ctx.eval(), &row));
                let keys: Row = keys.collect::<Result<_>>()?;
                let is_complete = self.filling.ends_before(self.window, &keys);
                let complete = is_complete.then(|| std::mem::take(&mut self.filling));
                self.filling.push(ctx, self.window, keys, row).await?;
                if complete.is_some() {
                    return Ok(complete);
                }
            }
            let Some(input) = &mut self.input else {
                return Ok(Some(std::mem::take(&mut self.filling)).filter(|it| it.len() > 0));
            };
            match input.next_unlimited(ctx).await? {
                Some(rows) => self.pending = rows.into_iter(),
                None => self.input = None,
            }
        }
    }
}

impl Operator for WindowOp<'_> {
    fn next<'a>(&'a mut self, ctx: &'a mut ExecCtx<'_>) -> NextBatch<'a> {
        Box::pin(async move {
            let mut out = OutputBatch::new(ctx);
            while !out.is_full() {
                let Some(evaluator) = &mut self.emitting else {
                    let Some(mut partition) = self.next_partition(ctx).await? else { break };
                    partition.finish(ctx).await?;
                    self.emitting = Some(Evaluator::new(ctx, self.window, partition)?);
                    continue;
                };
                ctx.yield_budget.spend().await?;
                match evaluator.next_row(ctx).await? {
                    Some(row) => out.push(row)?,
                    None => {
                        ctx.release(evaluator.reserved_bytes());
                        self.emitting = None;
                    }
                }
            }
            Ok((!out.rows.is_empty()).then_some(out.rows))
        })
    }
}
