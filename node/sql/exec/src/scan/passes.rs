//! Lookups in passes, for a join that needs only one match for each key.
//!
//! A pass reads a few rows of every span in one round trip, and then the scan ends. The join starts
//! the next pass for the keys that have no match yet. The last one is an ordinary scan of the rest,
//! which pushes its filter down.

use crdb_keys::Span;
use crdb_proto::kv::KeyValue;
use crdb_sql_plan::physical::ScanOrder;
use crdb_sql_runtime::kv::Batch;
use crdb_value::Result;

use super::{Pass, ScanOp, State};
use crate::ExecCtx;

/// The factor by which each pass reads more rows than the one before.
const GROWTH: u64 = 4;

impl Pass {
    fn new(ctx: &ExecCtx<'_>, rows: u64) -> Option<Box<Self>> {
        (rows <= ctx.limits.pass_rows_max).then(|| Box::new(Self { rows, unfinished: Vec::new() }))
    }
}

impl ScanOp<'_> {
    /// Makes a scan that has not started read in passes, and returns whether it does. The caller
    /// must then call [`Self::next_pass`] at each end, or [`Self::end_passes`].
    pub(crate) fn begin_passes(&mut self, ctx: &ExecCtx<'_>) -> bool {
        let scan = self.scan;
        // The scan cache takes the end of a scan for that of its spans.
        let is_plain = !scan.is_repeated && scan.limit.is_none() && self.wait_policy.is_none();
        // A round trip to another region costs more than the rows that a pass saves.
        if scan.has_long_spans && is_plain && !scan.is_remote && scan.order == ScanOrder::default()
        {
            self.pass = Pass::new(ctx, ctx.limits.first_pass_rows);
        }
        self.is_in_pass()
    }

    /// Whether it reads only some rows of each span, unlike in the last pass.
    pub(crate) fn is_in_pass(&self) -> bool {
        self.pass.is_some()
    }

    /// Whether the pass has left rows unread.
    pub(crate) fn has_next_pass(&self) -> bool {
        self.pass.as_ref().is_some_and(|it| !it.unfinished.is_empty())
    }

    /// Starts the next pass, over the spans of the keys that are still in the scan's slot.
    pub(crate) fn next_pass(&mut self, ctx: &ExecCtx<'_>) -> Result<()> {
        let Some(pass) = self.pass.take() else { return Ok(()) };
        let Pass { rows, mut unfinished } = *pass;
        let lanes = self.scan.spans(&ctx.eval())?.groups.into_iter().flatten();
        let wanted = Vec::from_iter(lanes.map(|lane| lane.span));
        unfinished.retain(|span| {
            let next = wanted.get(wanted.partition_point(|it| it.end <= span.start));
            next.is_some_and(|it| it.start < span.end)
        });
        unfinished.sort_by(|a, b| a.start.cmp(&b.start));
        self.pass = Pass::new(ctx, rows.saturating_mul(GROWTH));
        (self.narrowed, self.state) = (Some(unfinished), State::Start);
        Ok(())
    }

    /// Makes a scan that is in the middle of a pass read all its remaining rows.
    pub(crate) fn end_passes(&mut self) {
        if let (Some(pass), State::Spans(spans, _)) = (self.pass.take(), &mut self.state) {
            spans.extend(pass.unfinished);
        }
    }

    /// Reads the first keys of each of the next spans.
    pub(super) async fn read_in_pass(
        &mut self,
        ctx: &mut ExecCtx<'_>,
        spans: &mut Vec<Span>,
    ) -> Result<Vec<KeyValue>> {
        let rows = self.pass.as_ref().map_or(1, |it| it.rows);
        let fitting = usize::try_from(ctx.limits.scan_rows / rows).unwrap_or(usize::MAX);
        let most = self.lookups.next(ctx.limits).min(self.span_batch).min(fitting);
        let count = most.max(1).min(spans.len());
        let (mut batch, mut pairs) = (Batch::new(), Vec::new());
        for span in spans.iter().rev().take(count) {
            batch.scan(span, rows, ctx.limits.scan_bytes.div_ceil(count as u64), false);
        }
        let reply = match count {
            0 | 1 => Some(ctx.txn.read_locking(batch, None, &self.scan.table).await?),
            // Each span returns at least one row, however large.
            _ => self.read_within_budget(ctx, batch, None).await?,
        };
        let (Some(mut reply), Some(pass)) = (reply, &mut self.pass) else {
            self.span_batch = count / 2;
            return Ok(pairs);
        };
        spans.truncate(spans.len() - count);
        for at in 0..count {
            pairs.append(&mut reply.page(at)?.into_rows(&mut pass.unfinished));
        }
        pairs.iter().for_each(|pair| self.lookups.record_row_size(pair.value.len()));
        Ok(pairs)
    }
}
