//! Streaming aggregation, for input that is ordered by the grouping columns.

use crdb_sql_expr::program::Aggregation;
use crdb_sql_expr::{AggCall, EvalCtx, Expr, eval_all};
use crdb_value::{Result, Row};

use super::ExecCtx;
use super::batch::OutputBatch;
use super::group::{Aggregator, Group};
use super::op::{NextBatch, Op, Operator};

/// The operator for GROUP BY and aggregates, if the rows of each group are adjacent.
pub(super) struct AggregateOp<'p> {
    input: Op<'p>,
    groups: &'p [Expr],
    aggregator: Aggregator<'p>,
    /// Input rows that have not been added to a group yet.
    pending: std::vec::IntoIter<Row>,
    /// The group being accumulated, with its key.
    current: Option<(Row, Group)>,
    done: bool,
}

impl<'p> AggregateOp<'p> {
    pub(super) fn new(mut input: Op<'p>, groups: &'p [Expr], aggs: &'p [AggCall]) -> Self {
        input.feed_aggregate(Aggregation { groups, aggs }, true);
        let mut aggregator = Aggregator::new(aggs, true);
        // Without GROUP BY there is exactly one group, even for empty input.
        let current = groups.is_empty().then(|| (Vec::new(), aggregator.new_group()));
        Self { input, groups, aggregator, pending: Vec::new().into_iter(), current, done: false }
    }

    fn is_in_current_group(&self, eval: &EvalCtx<'_>, row: &Row) -> Result<bool> {
        let Some((key, _)) = &self.current else { return Ok(false) };
        for (e, value) in self.groups.iter().zip(key) {
            if *e.eval_ref(eval, row)? != *value {
                return Ok(false);
            }
        }
        Ok(true)
    }

    async fn end_group(&mut self, ctx: &mut ExecCtx<'_>, out: &mut OutputBatch) -> Result<()> {
        if let Some((key, group)) = self.current.take() {
            out.push(self.aggregator.finish(ctx, key, group).await?)?;
        }
        Ok(())
    }
}

impl Operator for AggregateOp<'_> {
    fn next<'a>(&'a mut self, ctx: &'a mut ExecCtx<'_>) -> NextBatch<'a> {
        Box::pin(async move {
            let mut out = OutputBatch::new(ctx);
            while !out.is_full() && !self.done {
                let Some(row) = self.pending.next() else {
                    let wanted = if self.groups.is_empty() {
                        usize::MAX
                    } else {
                        ctx.rows_wanted.saturating_add(1)
                    };
                    match self.input.next_wanting(ctx, wanted).await? {
                        Some(rows) => {
                            self.aggregator.states_column = self.input.states_column();
                            self.pending = rows.into_iter();
                        }
                        None => {
                            self.done = true;
                            self.end_group(ctx, &mut out).await?;
                        }
                    }
                    continue;
                };
                ctx.yield_budget.spend().await?;
                if !self.is_in_current_group(&ctx.eval(), &row)? {
                    self.end_group(ctx, &mut out).await?;
                    let eval = ctx.eval();
                    let key = eval_all(self.groups, &eval, &row)?;
                    self.current = Some((key, self.aggregator.new_group()));
                }
                if let Some((_, group)) = &mut self.current {
                    self.aggregator.add(ctx, group, &row).await?;
                }
                self.input.recycle(ctx, row);
            }
            Ok((!out.rows.is_empty()).then_some(out.rows))
        })
    }
}
