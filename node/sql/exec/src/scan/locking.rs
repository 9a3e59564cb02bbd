//! Scans of spans that lock their rows.

use bytes::Bytes;
use crdb_keys::Span;
use crdb_proto::kv::{KeyValue, ScanRequest, request};
use crdb_sql_plan::physical::LockWait;
use crdb_sql_runtime::kv::Batch;
use crdb_value::{Result, Row};

use super::ScanOp;
use crate::ExecCtx;
use crate::txn::strength;

impl ScanOp<'_> {
    /// Reads and locks the next page of `spans`, at most `left` rows.
    pub(super) async fn read_and_lock(
        &mut self,
        ctx: &mut ExecCtx<'_>,
        spans: &mut Vec<Span>,
        left: Option<u64>,
    ) -> Result<Vec<Row>> {
        let Some(span) = spans.pop() else { return Ok(Vec::new()) };
        let most = self.page_rows(ctx);
        let wanted = left.map_or(most, |left| left.min(most));
        let mut batch = Batch::new();
        let lock = strength(self.scan.lock);
        batch.scan_locked(&span, wanted, ctx.limits.scan_bytes, self.scan.order.reverse, lock);
        let mut reply = ctx.txn.read_locking(batch, self.scan.lock, &self.scan.table).await?;
        let pairs = reply.page(0)?.into_rows(spans);
        self.keys_read += pairs.len() as u64;
        self.decode_all(ctx, pairs).await
    }

    /// Reads the next page of `spans`, then locks the rows that pass the filter, up to `left` of
    /// them.
    pub(super) async fn read_then_lock(
        &mut self,
        ctx: &mut ExecCtx<'_>,
        spans: &mut Vec<Span>,
        left: Option<u64>,
    ) -> Result<Vec<Row>> {
        let Some(mut span) = spans.pop() else { return Ok(Vec::new()) };
        if span.is_point() {
            span.end = crdb_keys::encoding::next_key(&span.start).into();
        }
        let mut batch = Batch::new();
        batch.push(request::Kind::Scan(ScanRequest {
            start: span.start,
            end: span.end,
            max_rows: self.page_rows(ctx),
            max_bytes: ctx.limits.scan_bytes,
            reverse: self.scan.order.reverse,
            program: self.lock_filter.clone(),
            ..ScanRequest::default()
        }));
        // NOWAIT and SKIP LOCKED do not wait for intents either.
        let no_wait = self.scan.lock.filter(|lock| lock.wait != LockWait::Block);
        let mut reply = ctx.txn.read_locking(batch, no_wait, &self.scan.table).await?;
        let pairs = reply.page(0)?.into_rows(spans);
        self.keys_read += pairs.len() as u64;
        self.lock_passing(ctx, pairs, left).await
    }

    /// Like [`Self::read_then_lock`], for the next point keys of `spans`.
    pub(super) async fn look_up_then_lock(
        &mut self,
        ctx: &mut ExecCtx<'_>,
        spans: &mut Vec<Span>,
        left: Option<u64>,
    ) -> Result<Vec<Row>> {
        let keys = self.next_keys(ctx, spans);
        let Some(pairs) = self.get_pairs(ctx, &keys, None).await? else { return Ok(Vec::new()) };
        spans.truncate(spans.len() - keys.len());
        self.lock_passing(ctx, pairs, left).await
    }

    async fn lock_passing(
        &mut self,
        ctx: &mut ExecCtx<'_>,
        pairs: Vec<KeyValue>,
        left: Option<u64>,
    ) -> Result<Vec<Row>> {
        let wanted = left.and_then(|left| usize::try_from(left).ok()).unwrap_or(usize::MAX);
        let mut passing = Vec::new();
        for pair in pairs {
            ctx.yield_budget.spend().await?;
            self.lookups.record_row_size(pair.value.len());
            let row = self.decoder.decode(&pair.key, &pair.value)?;
            if self.passes_filter(ctx, &row)? {
                passing.push(pair.key);
            }
        }
        self.lock_rows(ctx, &passing, wanted).await
    }

    /// Locks the rows with the keys `passing`, until `wanted` of them have passed the filter again.
    pub(super) async fn lock_rows(
        &mut self,
        ctx: &mut ExecCtx<'_>,
        mut passing: &[Bytes],
        wanted: usize,
    ) -> Result<Vec<Row>> {
        let mut rows = Vec::new();
        while rows.len() < wanted && !passing.is_empty() {
            let most = self.lookups.next(ctx.limits).min(wanted - rows.len());
            let (chunk, behind) = passing.split_at(most.min(passing.len()));
            let Some(found) = self.look_up(ctx, chunk).await? else { continue };
            passing = behind;
            for row in found {
                if self.passes_filter(ctx, &row)? {
                    rows.push(row);
                }
            }
        }
        Ok(rows)
    }
}
