//! The window functions `row_number`, `rank` and `dense_rank`, over input in window order.

use crdb_sql_plan::physical::{Ranking, Window};
use crdb_value::{Datum, Result, Row};

use crate::ExecCtx;
use crate::op::{NextBatch, Op, Operator};

pub(super) struct RankOp<'p> {
    input: Op<'p>,
    window: &'p Window,
    function: Ranking,
    /// The window keys of the previous row.
    last: Option<Row>,
    /// The number of rows in the current partition so far.
    rows: i64,
    rank: i64,
}

impl<'p> RankOp<'p> {
    pub(super) fn new(input: Op<'p>, window: &'p Window, function: Ranking) -> Self {
        Self { input, window, function, last: None, rows: 0, rank: 0 }
    }
}

impl Operator for RankOp<'_> {
    fn next<'a>(&'a mut self, ctx: &'a mut ExecCtx<'_>) -> NextBatch<'a> {
        Box::pin(async move {
            let wanted = match self.window.last_rank {
                Some(last) if self.rank > last => return Ok(None),
                // One more row shows the end. The batches grow if there are many ties.
                Some(last) => usize::try_from(last.saturating_add(1).max(self.rows))
                    .map_or(ctx.rows_wanted, |rows| rows.min(ctx.rows_wanted)),
                None => ctx.rows_wanted,
            };
            let Some(mut rows) = self.input.next_wanting(ctx, wanted).await? else {
                return Ok(None);
            };
            for row in &mut rows {
                ctx.yield_budget.spend().await?;
                let keys: Row = self
                    .window
                    .keys
                    .iter()
                    .map(|it| it.expr.eval(&ctx.eval(), row))
                    .collect::<Result<_>>()?;
                let partition = ..self.window.partitioning;
                if self.last.as_ref().is_some_and(|last| last.get(partition) != keys.get(partition))
                {
                    (self.rows, self.rank) = (0, 0);
                }
                self.rows += 1;
                self.rank = match self.function {
                    Ranking::Rank | Ranking::DenseRank if self.last.as_ref() == Some(&keys) => {
                        self.rank
                    }
                    Ranking::RowNumber | Ranking::Rank => self.rows,
                    Ranking::DenseRank => self.rank + 1,
                };
                self.last = Some(keys);
                row.push(Datum::Int(self.rank));
            }
            Ok(Some(rows))
        })
    }
}
