//! The operator that repeats each row once per grouping set.
//! See [`crdb_sql_plan::physical::Plan::Expand`].

use crdb_value::{Datum, Row};

use super::ExecCtx;
use super::batch::OutputBatch;
use super::op::{NextBatch, Op, Operator};

/// The operator for grouping sets.
pub(super) struct ExpandOp<'p> {
    input: Op<'p>,
    sets: &'p [Vec<bool>],
    width: usize,
    /// The input rows that are left, of which the first has been through `next_set` sets.
    pending: std::vec::IntoIter<Row>,
    next_set: usize,
    has_rows: bool,
    /// Whether the input has ended, so that `pending` can only have the placeholder.
    has_ended: bool,
}

impl<'p> ExpandOp<'p> {
    pub(super) fn new(input: Op<'p>, sets: &'p [Vec<bool>], width: usize) -> Self {
        let pending = Vec::new().into_iter();
        Self { input, sets, width, pending, next_set: 0, has_rows: false, has_ended: false }
    }
}

impl Operator for ExpandOp<'_> {
    fn next<'a>(&'a mut self, ctx: &'a mut ExecCtx<'_>) -> NextBatch<'a> {
        Box::pin(async move {
            if self.pending.len() == 0 {
                if self.has_ended {
                    return Ok(None);
                }
                let rows = self.input.next(ctx).await?;
                self.has_ended = rows.is_none();
                let placeholder = (!self.has_rows).then(|| vec![Datum::Null; self.width]);
                self.pending = rows.unwrap_or_else(|| Vec::from_iter(placeholder)).into_iter();
                self.has_rows |= self.pending.len() > 0;
            }
            let mut out = OutputBatch::new(ctx);
            while !out.is_full()
                && let Some(row) = self.pending.as_slice().first()
            {
                ctx.yield_budget.spend().await?;
                let Some(set) = self.sets.get(self.next_set) else {
                    self.pending.next();
                    self.next_set = 0;
                    continue;
                };
                self.next_set += 1;
                if self.has_ended && set.contains(&true) {
                    continue;
                }
                let kept = set.iter().chain(std::iter::repeat(&true));
                let values = row
                    .iter()
                    .zip(kept)
                    .map(|(it, kept)| if *kept { it.clone() } else { Datum::Null });
                let number = Datum::Int(i64::try_from(self.next_set).unwrap_or(i64::MAX));
                out.push(values.chain([number, Datum::Bool(!self.has_ended)]).collect())?;
            }
            Ok(Some(out.rows))
        })
    }
}
