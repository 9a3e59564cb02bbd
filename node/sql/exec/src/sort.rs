//! ORDER BY: sorting, and merging sorted inputs.

use std::cmp::Ordering;

use crdb_sql_expr::{EvalCtx, SortKey};
use crdb_value::{Result, Row};

use super::ExecCtx;
use super::batch::OutputBatch;
use super::op::{NextBatch, Op, Operator};
use super::peek::PeekableOp;
use super::spill::{OrderedEntries, Sorter};

fn compare(eval: &EvalCtx<'_>, keys: &[SortKey], a: &Row, b: &Row) -> Result<Ordering> {
    for key in keys {
        let order = key.order.compare(&*key.expr.eval_ref(eval, a)?, &*key.expr.eval_ref(eval, b)?);
        if order.is_ne() {
            return Ok(order);
        }
    }
    Ok(Ordering::Equal)
}

/// The operator for a stable sort. An input that is sorted by the leading keys is sorted in parts,
/// each of which ends where those keys change.
pub(super) struct SortOp<'p> {
    /// The input, until it has ended.
    input: Option<PeekableOp<'p>>,
    keys: &'p [SortKey],
    presorted: &'p [SortKey],
    /// The number of rows that a LIMIT above needs, if there is one.
    limit: Option<u64>,
    sorted: OrderedEntries<'p>,
}

impl<'p> SortOp<'p> {
    pub(super) fn new(input: Op<'p>, keys: &'p [SortKey], presorted: usize) -> Self {
        let (input, presorted) =
            (Some(PeekableOp::new(input)), keys.get(..presorted).unwrap_or_default());
        Self { input, keys, presorted, limit: None, sorted: OrderedEntries::default() }
    }

    async fn sort_part(&mut self, ctx: &mut ExecCtx<'_>, mut input: PeekableOp<'p>) -> Result<()> {
        let (least, wanted) = match self.presorted {
            [] => (usize::MAX, usize::MAX),
            _ => (ctx.rows_wanted.min(ctx.limits.batch_rows), ctx.rows_wanted.saturating_add(1)),
        };
        let (mut sorter, mut count, mut last) = (Sorter::new(self.keys, self.limit), 0, None);
        while let Some(row) = input.peek_wanting(ctx, wanted).await? {
            if let Some(last) = &last
                && compare(&ctx.eval(), self.presorted, last, row)?.is_ne()
            {
                self.input = Some(input);
                self.sorted = sorter.finish(ctx).await?;
                return Ok(());
            }
            let Some(row) = input.rows.next() else { break };
            count += 1;
            if count == least {
                last = Some(row.clone());
            }
            sorter.push(ctx, 0, row).await?;
        }
        drop(input);
        self.sorted = sorter.finish(ctx).await?;
        Ok(())
    }
}

impl Operator for SortOp<'_> {
    fn next<'a>(&'a mut self, ctx: &'a mut ExecCtx<'_>) -> NextBatch<'a> {
        Box::pin(async move {
            loop {
                if let Some(rows) = self.sorted.next_batch(ctx).await? {
                    return Ok(Some(rows));
                }
                let Some(input) = self.input.take() else { return Ok(None) };
                self.sorted = OrderedEntries::default();
                self.sort_part(ctx, input).await?;
            }
        })
    }

    fn set_limit_hint(&mut self, rows: u64) {
        self.limit = Some(rows);
    }
}

/// The operator that merges two sorted inputs.
pub(super) struct SortedMergeOp<'p> {
    inputs: [PeekableOp<'p>; 2],
    keys: &'p [SortKey],
}

impl<'p> SortedMergeOp<'p> {
    pub(super) fn new(inputs: [Op<'p>; 2], keys: &'p [SortKey]) -> Self {
        Self { inputs: inputs.map(PeekableOp::new), keys }
    }
}

impl Operator for SortedMergeOp<'_> {
    fn next<'a>(&'a mut self, ctx: &'a mut ExecCtx<'_>) -> NextBatch<'a> {
        Box::pin(async move {
            let (mut out, [first, second]) = (OutputBatch::new(ctx), &mut self.inputs);
            while !out.is_full() {
                ctx.yield_budget.spend().await?;
                let is_first = match (first.peek(ctx).await?, second.peek(ctx).await?) {
                    (Some(a), Some(b)) => compare(&ctx.eval(), self.keys, a, b)?.is_le(),
                    (a, _) => a.is_some(),
                };
                let Some(row) = (if is_first { first.rows.next() } else { second.rows.next() })
                else {
                    break;
                };
                out.push(row)?;
            }
            Ok((!out.rows.is_empty()).then_some(out.rows))
        })
    }

    fn set_limit_hint(&mut self, rows: u64) {
        self.inputs.iter_mut().for_each(|it| it.input.set_limit_hint(rows));
    }
}
