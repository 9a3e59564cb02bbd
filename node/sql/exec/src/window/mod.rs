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
            next_first: None,
            evaluator: None,
        }),
    }
}

/// The operator that buffers one partition at a time. Under a LIMIT it returns a row as soon as it
/// has read all that the row's value depends on, so that the input can end early. Otherwise it
/// waits, because several windows that stream all hold their arguments at the same time.
struct WindowOp<'p> {
    /// The input, until it has ended.
    input: Option<Op<'p>>,
    window: &'p Window,
    /// Input rows that are not in a partition yet.
    pending: std::vec::IntoIter<Row>,
    /// The window keys and the values of the row that has ended the current partition.
    next_first: Option<(Row, Row)>,
    evaluator: Option<Evaluator<'p>>,
}

impl WindowOp<'_> {
    fn has_pending(&self) -> bool {
        self.next_first.is_some() || self.pending.len() > 0
    }

    /// Reads the next batch, or completes the last partition. Returns false if neither is left.
    async fn read(&mut self, ctx: &mut ExecCtx<'_>) -> Result<bool> {
        let Some(input) = &mut self.input else { return Ok(false) };
        let buffered = self.evaluator.as_ref().map_or(0, |it| it.partition.len());
        let wanted = if self.window.streams() { ctx.rows_wanted.max(buffered) } else { usize::MAX };
        match input.next_wanting(ctx, wanted).await? {
            Some(rows) => self.pending = rows.into_iter(),
            None => {
                self.input = None;
                if let Some(evaluator) = &mut self.evaluator {
                    evaluator.partition.finish(ctx).await?;
                }
            }
        }
        Ok(true)
    }

    /// Moves the pending rows to the current partition, up to its end.
    async fn fill(&mut self, ctx: &mut ExecCtx<'_>) -> Result<()> {
        let window = self.window;
        let partition = match &mut self.evaluator {
            Some(evaluator) => &mut evaluator.partition,
            none => &mut none.insert(Evaluator::new(ctx, window)?).partition,
        };
        if let Some((keys, row)) = self.next_first.take() {
            partition.push(ctx, window, keys, row).await?;
        }
        for row in self.pending.by_ref() {
            ctx.yield_budget.spend().await?;
            let keys = window.keys.iter().map(|key| key.expr.eval(&ctx.eval(), &row));
            let keys: Row = keys.collect::<Result<_>>()?;
            if partition.ends_before(window, &keys) {
                self.next_first = Some((keys, row));
                return partition.finish(ctx).await;
            }
            partition.push(ctx, window, keys, row).await?;
        }
        Ok(())
    }
}

impl Operator for WindowOp<'_> {
    fn next<'a>(&'a mut self, ctx: &'a mut ExecCtx<'_>) -> NextBatch<'a> {
        Box::pin(async move {
            let mut out = OutputBatch::new(ctx);
            while !out.is_full() {
                ctx.yield_budget.spend().await?;
                if let Some(evaluator) = &mut self.evaluator
                    && (evaluator.partition.is_complete()
                        || ctx.rows_wanted < usize::MAX && evaluator.is_next_known(ctx)?)
                {
                    match evaluator.next_row(ctx).await? {
                        Some(row) => out.push(row)?,
                        None => {
                            ctx.release(evaluator.reserved_bytes());
                            self.evaluator = None;
                        }
                    }
                } else if self.has_pending() {
                    self.fill(ctx).await?;
                } else if !out.rows.is_empty() || !self.read(ctx).await? {
                    break;
                }
            }
            Ok((!out.rows.is_empty()).then_some(out.rows))
        })
    }
}
