//! Scans of spans that lock their rows.

use bytes::Bytes;
use crdb_keys::Span;
use crdb_proto::kv::{KeyValue, ScanRequest, request};
use crdb_sql_plan::physical::{LockWait, RowLock};
use crdb_sql_runtime::kv::Batch;
use crdb_value::{Result, Row};

use super::ScanOp;
use crate::ExecCtx;
use crate::key_lock::ReadLocks;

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
        let locks = ReadLocks::new(ctx, &self.scan.table, self.scan.lock)?;
        let request = ScanRequest { lock: locks.row.into(), ..self.request(ctx, wanted) };
        let mut pairs =
            self.read_to_lock(ctx, (span, spans), (request, self.scan.lock), left).await?;
        locks.lock_keys(ctx, &self.scan.table, &mut pairs).await?;
        self.decode_all(ctx, pairs).await
    }

    fn request(&self, ctx: &ExecCtx<'_>, max_rows: u64) -> ScanRequest {
        let (max_bytes, reverse) = (ctx.limits.scan_bytes, self.scan.order.reverse);
        ScanRequest { max_rows, max_bytes, reverse, ..ScanRequest::default() }
    }

    /// Reads the next page of `span`, from several ranges at a time if all its rows will be locked.
    async fn read_to_lock(
        &mut self,
        ctx: &mut ExecCtx<'_>,
        (span, spans): (Span, &mut Vec<Span>),
        (request, lock): (ScanRequest, Option<RowLock>),
        left: Option<u64>,
    ) -> Result<Vec<KeyValue>> {
        let waits = self.scan.lock.is_some_and(|it| it.wait == LockWait::Block);
        let pairs = if waits && left.is_none() && ctx.rows_wanted == usize::MAX {
            Box::pin(self.read_ranges(ctx, (span, spans), request, lock)).await?
        } else {
            let mut batch = Batch::new();
            batch.push(request::Kind::Scan(ScanRequest {
                start: span.start,
                end: span.end,
                ..request
            }));
            ctx.txn.read_locking(batch, lock, &self.scan.table).await?.page(0)?.into_rows(spans)
        };
        self.keys_read += pairs.len() as u64;
        Ok(pairs)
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
        let program = self.lock_filter.clone();
        let request = ScanRequest { program, ..self.request(ctx, self.page_rows(ctx)) };
        // NOWAIT and SKIP LOCKED do not wait for intents either.
        let no_wait = self.scan.lock.filter(|lock| lock.wait != LockWait::Block);
        let pairs = self.read_to_lock(ctx, (span, spans), (request, no_wait), left).await?;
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
