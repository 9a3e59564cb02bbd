//! Reading the next page of keys from the spans of a scan, without locks.

use crdb_keys::Span;
use crdb_proto::kv::KeyValue;
use crdb_sql_plan::physical::LockWait;
use crdb_sql_runtime::kv::Batch;
use crdb_value::Result;

use super::ScanOp;
use super::parallel::growing_limit;
use crate::ExecCtx;

impl ScanOp<'_> {
    /// Returns the row limit for one scan request. Under a LIMIT, pages start small and grow.
    pub(super) fn page_rows(&self, ctx: &ExecCtx<'_>) -> u64 {
        let limits = ctx.limits;
        let least = match self.scan.lock {
            // Only a complete scan is cached. One try is enough: a larger table would cost a
            // full page on each repetition.
            None if self.recording.as_ref().is_some_and(|it| it.is_first)
                && self.scan.is_full() =>
            {
                limits.scan_rows
            }
            None if self.scan.is_remote => limits.remote_scan_rows,
            _ => 1,
        };
        let most =
            self.scan.lock.map_or(limits.scan_rows, |_| limits.lock_rows.min(limits.scan_rows));
        let most = most.min(ctx.scan_budget_left().unwrap_or(most));
        growing_limit(ctx.rows_wanted, self.keys_read).max(least).min(most)
    }

    /// Reads about `rows` keys from the next spans, which are not points.
    pub(super) async fn read_page(
        &mut self,
        ctx: &mut ExecCtx<'_>,
        spans: &mut Vec<Span>,
        rows: u64,
    ) -> Result<Vec<KeyValue>> {
        let pairs = match &mut self.merged {
            Some(merged) => Box::pin(merged.next(ctx, &self.scan.table, rows)).await?,
            None if self.reads_first_keys => Box::pin(self.read_first_keys(ctx, spans)).await?,
            None if self.pass.is_some() => Box::pin(self.read_in_pass(ctx, spans)).await?,
            None => self.read_in_order(ctx, spans, rows).await?,
        };
        self.keys_read += pairs.len() as u64;
        Ok(pairs)
    }

    /// Reads the first key of each of the next spans.
    async fn read_first_keys(
        &mut self,
        ctx: &mut ExecCtx<'_>,
        spans: &mut Vec<Span>,
    ) -> Result<Vec<KeyValue>> {
        let count = self.lookups.next(ctx.limits).min(spans.len());
        let (mut batch, mut pairs) = (Batch::new(), Vec::new());
        for span in spans.iter().rev().take(count) {
            batch.scan(span, 1, ctx.limits.scan_bytes, self.scan.order.reverse);
        }
        let Some(mut reply) = self.read_within_budget(ctx, batch, None).await? else {
            return Ok(pairs);
        };
        spans.truncate(spans.len() - count);
        for at in 0..count {
            let mut rest = Vec::new();
            match reply.page(at)?.into_rows(&mut rest).pop() {
                Some(pair) => pairs.push(pair),
                None => spans.append(&mut rest),
            }
        }
        pairs.iter().for_each(|pair| self.lookups.record_row_size(pair.value.len()));
        Ok(pairs)
    }

    /// Reads short spans together. After a long one, the next page is prefetched.
    async fn read_in_order(
        &mut self,
        ctx: &mut ExecCtx<'_>,
        spans: &mut Vec<Span>,
        rows: u64,
    ) -> Result<Vec<KeyValue>> {
        let ranges = spans.iter().rev().take_while(|span| !span.is_point());
        let count = match ranges.take(self.span_batch).count() {
            count @ 2.. => {
                count.min(self.lookups.next(ctx.limits)).min(usize::try_from(rows).unwrap_or(count))
            }
            count => count,
        };
        let (bytes, reverse) = (ctx.limits.scan_bytes, self.scan.order.reverse);
        let page_of = |spans: &[Span]| {
            let (mut batch, parts) = (Batch::new(), spans.len() as u64);
            spans.iter().rev().for_each(|span| {
                batch.scan(span, rows.div_ceil(parts), bytes.div_ceil(parts), reverse)
            });
            batch
        };
        let mut asked = spans.split_off(spans.len() - count);
        // NOWAIT and SKIP LOCKED do not wait for intents either.
        let no_wait = self.wait_policy.filter(|lock| lock.wait != LockWait::Block);
        let reply = match count {
            0 | 1 => Some(ctx.txn.read_locking(page_of(&asked), no_wait, &self.scan.table).await?),
            // Each span returns at least one row, however large.
            _ => self.read_within_budget(ctx, page_of(&asked), no_wait).await?,
        };
        let Some(mut reply) = reply else {
            spans.append(&mut asked);
            self.span_batch = count / 2;
            return Ok(Vec::new());
        };
        let mut pairs = Vec::new();
        for at in 0..count {
            let page = reply.page(at)?;
            asked.pop();
            if page.is_complete() {
                pairs.append(&mut page.all_rows()?);
                continue;
            }
            // The later responses would be out of order, so their spans are read again.
            spans.append(&mut asked);
            pairs.append(&mut page.into_rows(spans));
            self.span_batch = 1;
            if self.index_join.is_none()
                && no_wait.is_none()
                && ctx.rows_wanted == usize::MAX
                && let Some(next) = spans.last().filter(|span| !span.is_point())
            {
                ctx.txn.read_ahead(page_of(std::slice::from_ref(next)), None)?;
            }
            return Ok(pairs);
        }
        if count > 1 {
            pairs.iter().for_each(|pair| self.lookups.record_row_size(pair.value.len()));
        }
        if (pairs.len() as u64) < rows / 4 {
            self.span_batch = (count * 4).min(ctx.limits.lookup_keys);
        }
        Ok(pairs)
    }
}
