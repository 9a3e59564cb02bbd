//! Reads one page of a span from several ranges at a time, for a scan that locks all its rows.
//!
//! The first range is read alone, so that two scans of one span queue there instead of deadlocking.
//! While the ranges hold less than their share of a page, each round reads more of them.
//!
//! Invariant: rows are returned in scan order. The pages after the first unfinished range are
//! discarded, and read again later.

use crdb_keys::Span;
use crdb_proto::kv::{KeyValue, ScanRequest, request};
use crdb_sql_plan::physical::RowLock;
use crdb_sql_runtime::kv::{Batch, sql};
use crdb_value::Result;

use super::ScanOp;
use crate::ExecCtx;

/// The factor by which the number of ranges in a round grows.
const GROWTH: usize = 16;

impl ScanOp<'_> {
    /// Reads the next page of `span` with `request`, and pushes the remainder onto `spans`.
    pub(super) async fn read_ranges(
        &mut self,
        ctx: &mut ExecCtx<'_>,
        (span, spans): (Span, &mut Vec<Span>),
        request: ScanRequest,
        lock: Option<RowLock>,
    ) -> Result<Vec<KeyValue>> {
        let (parts, rest) = cut(ctx, span, self.range_batch, request.reverse).await?;
        let (mut batch, count) = (Batch::new(), parts.len() as u64);
        for Span { start, end } in parts.iter().cloned() {
            let (max_rows, max_bytes) =
                (request.max_rows.div_ceil(count), request.max_bytes.div_ceil(count));
            batch.push(request::Kind::Scan(ScanRequest {
                start,
                end,
                max_rows,
                max_bytes,
                ..request.clone()
            }));
        }
        let mut reply = ctx.txn.read_locking(batch, lock, &self.scan.table).await?;
        let (mut pairs, mut unread, mut parts) =
            (Vec::new(), Vec::new(), parts.into_iter().enumerate());
        while unread.is_empty()
            && let Some((at, _)) = parts.next()
        {
            pairs.append(&mut reply.page(at)?.into_rows(&mut unread));
        }
        let is_sparse = unread.is_empty() && (pairs.len() * GROWTH) as u64 <= request.max_rows;
        self.range_batch = match (is_sparse, unread.is_empty()) {
            (true, _) => {
                self.range_batch.saturating_mul(GROWTH).min(ctx.limits.locking_scan_ranges)
            }
            (false, true) => self.range_batch,
            (false, false) => 1,
        };
        unread.extend(parts.map(|(_, part)| part).chain(rest));
        let start = unread.iter().map(|it| it.start.clone()).min();
        let end = unread.iter().map(|it| it.end.clone()).max();
        spans.extend(start.zip(end).map(|(start, end)| Span::new(start, end)));
        Ok(pairs)
    }
}

/// Cuts the parts of the next `count` ranges off `span`, and returns them with the remainder.
async fn cut(
    ctx: &ExecCtx<'_>,
    mut span: Span,
    count: usize,
    reverse: bool,
) -> Result<(Vec<Span>, Option<Span>)> {
    let mut parts = Vec::new();
    while parts.len() < count {
        let Some(key) = sql(ctx.info.node.txns.sender().range_boundary(&span, reverse).await)?
        else {
            parts.push(span);
            return Ok((parts, None));
        };
        parts.push(match reverse {
            true => Span::new(key.clone(), std::mem::replace(&mut span.end, key)),
            false => Span::new(std::mem::replace(&mut span.start, key.clone()), key),
        });
    }
    Ok((parts, Some(span)))
}
