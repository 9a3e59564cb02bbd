//! Reads the spans of a scan in rounds, each of which asks several ranges for a page at once.
//!
//! ```text
//! spans ─▶ lanes, in scan order ─▶ one batch: a request for each lane ─▶ pages, queued by lane
//! ```
//!
//! A lane is a span with the pages that were read from it. A span that does not end with its first
//! page is cut at range boundaries into several lanes, so a short scan looks up no range. Each
//! round is an ordinary read of the transaction, and has more lanes than the one before.
//!
//! Invariants:
//! 1. Each key is covered by exactly one page, because a lane advances only to the resume span of a
//!    response that it keeps.
//! 2. Pages are returned in scan order, unless the consumer needs no order.
//! 3. A round asks for at most three times `scan_bytes`, and a lane that waits for its turn stops
//!    once it has its share of that.

use std::collections::VecDeque;

use bytes::Bytes;
use crdb_keys::{Span, encoding};
use crdb_proto::kv::{ScanRequest, ScanResponse, request};
use crdb_sql_runtime::kv::{Batch, ResumeSpan, sql};
use crdb_value::Result;

use crate::ExecCtx;
use crate::context::LookupSizer;

/// The state of a scan that reads several ranges at a time.
pub(super) struct ParallelReader {
    /// The request for each page, apart from its span and limits.
    pub(super) template: ScanRequest,
    pub(super) demand: Demand,
    /// The spans that have no lane yet, the next one last.
    spans: Vec<Span>,
    lanes: VecDeque<Lane>,
    /// The maximum number of lanes in the next round.
    pub(super) width: usize,
    sizer: LookupSizer,
    /// The number of rows in the pages so far.
    returned: u64,
}

/// The way in which the consumer uses the rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Demand {
    /// It needs all rows, in any order.
    Unordered,
    /// It needs the rows in scan order.
    Ordered,
    /// It stops after the first rows, so no range is read ahead. It needs this many more returned
    /// rows, if that is known.
    Limited(Option<u64>),
}

#[derive(Default)]
struct Lane {
    /// The part that is still to be read.
    span: Option<Span>,
    /// The request of the next round, once that is planned.
    request: Option<ScanRequest>,
    pages: VecDeque<ScanResponse>,
    /// The bytes of `pages`.
    bytes: u64,
    /// Whether the span is known to take more than one page.
    is_long: bool,
    /// Whether the span has been cut at the end of its first range.
    is_cut: bool,
}

impl ParallelReader {
    /// Creates a reader of `spans`, which has the next one last.
    pub(super) fn new(spans: Vec<Span>, template: ScanRequest, demand: Demand) -> Self {
        let (lanes, sizer) = (VecDeque::new(), LookupSizer::default());
        Self { template, demand, spans, lanes, width: 2, sizer, returned: 0 }
    }

    /// Returns the next page, or `None` at the end.
    pub(super) async fn next(&mut self, ctx: &mut ExecCtx<'_>) -> Result<Option<ScanResponse>> {
        loop {
            if let Some(page) = self.next_queued() {
                return Ok(Some(page));
            }
            if self.lanes.is_empty() && self.spans.is_empty() {
                return Ok(None);
            }
            ctx.cancel.check()?;
            if self.lanes.iter().all(|lane| lane.request.is_none()) {
                self.plan_round(ctx).await?;
            }
            self.read_round(ctx).await?;
            let continues = self.lanes.iter().any(|lane| lane.span.is_some());
            if continues && !matches!(self.demand, Demand::Limited(_)) {
                self.plan_round(ctx).await?;
                ctx.txn.read_ahead(self.round(), None)?;
            }
        }
    }

    /// Returns the next page if it has already been read.
    pub(super) fn next_queued(&mut self) -> Option<ScanResponse> {
        let at = match self.demand {
            Demand::Unordered => self.lanes.iter().position(|lane| !lane.pages.is_empty())?,
            Demand::Ordered | Demand::Limited(_) => 0,
        };
        let lane = self.lanes.get_mut(at)?;
        let page = lane.pages.pop_front()?;
        lane.bytes -= page_bytes(&page);
        if lane.pages.is_empty() && lane.span.is_none() {
            self.lanes.remove(at);
        }
        Some(page)
    }

    /// Chooses the lanes of the next round, and returns their indexes.
    async fn choose_lanes(&mut self, ctx: &ExecCtx<'_>) -> Result<Vec<usize>> {
        let width = self.width.min(self.sizer.next(ctx.limits));
        self.width = self.width.saturating_mul(4);
        let is_limited = matches!(self.demand, Demand::Limited(_));
        let mut long_lanes = if is_limited { 1 } else { ctx.limits.scan_ranges };
        // The finished lanes in front are consumed before the round.
        let first = self.lanes.iter().take_while(|lane| lane.span.is_none()).count();
        let mut chosen = Vec::new();
        for at in first..first + width {
            if at == self.lanes.len() {
                let Some(span) = self.spans.pop() else { break };
                self.lanes.push_back(Lane { span: Some(non_point(span)), ..Lane::default() });
            }
            if !is_limited {
                self.cut(ctx, at).await?;
            }
            let Some(lane) = self.lanes.get(at).filter(|lane| lane.span.is_some()) else {
                continue;
            };
            chosen.push(at);
            long_lanes -= usize::from(lane.is_long);
            if long_lanes == 0 {
                break;
            }
        }
        Ok(chosen)
    }

    /// Moves the part of a long lane that lies beyond its first range to a new lane behind it.
    async fn cut(&mut self, ctx: &ExecCtx<'_>, at: usize) -> Result<()> {
        let Some(Lane { span: Some(span), is_long: true, is_cut: is_cut @ false, .. }) =
            self.lanes.get_mut(at)
        else {
            return Ok(());
        };
        *is_cut = true;
        let reverse = self.template.reverse;
        let Some(boundary) = sql(ctx.info.node.txns.range_boundary(span, reverse).await)? else {
            return Ok(());
        };
        let rest = match reverse {
            true => Span::new(std::mem::replace(&mut span.start, boundary.clone()), boundary),
            false => Span::new(boundary.clone(), std::mem::replace(&mut span.end, boundary)),
        };
        self.lanes.insert(at + 1, Lane { span: Some(rest), is_long: true, ..Lane::default() });
        Ok(())
    }

    /// Sets the requests of the next round.
    async fn plan_round(&mut self, ctx: &ExecCtx<'_>) -> Result<()> {
        let chosen = self.choose_lanes(ctx).await?;
        let limits = ctx.limits;
        let share = limits.scan_bytes.saturating_mul(2).div_ceil(chosen.len().max(2) as u64);
        let parts = chosen.len().div_ceil(limits.scan_ranges).max(1) as u64;
        let max_rows = match self.demand {
            Demand::Limited(Some(rows)) => rows.min(limits.scan_rows.div_ceil(parts)),
            Demand::Limited(None) => {
                growing_limit(ctx.rows_wanted, self.returned).min(limits.scan_rows.div_ceil(parts))
            }
            _ => limits.scan_rows.div_ceil(parts),
        };
        for (nth, at) in chosen.into_iter().enumerate() {
            let Some(Lane { span: Some(span), request, bytes, .. }) = self.lanes.get_mut(at) else {
                continue;
            };
            let max_bytes = match self.demand {
                _ if nth == 0 => limits.scan_bytes,
                Demand::Unordered => share,
                Demand::Ordered | Demand::Limited(_) => share.saturating_sub(*bytes),
            };
            let (start, end) = (span.start.clone(), span.end.clone());
            *request = (max_bytes > 0).then(|| ScanRequest {
                start,
                end,
                max_rows,
                max_bytes,
                ..self.template.clone()
            });
        }
        Ok(())
    }

    /// Returns the batch of the planned round.
    fn round(&self) -> Batch {
        let mut batch = Batch::new();
        let requests = self.lanes.iter().filter_map(|lane| lane.request.clone());
        requests.for_each(|scan| batch.push(request::Kind::Scan(scan)));
        batch
    }

    async fn read_round(&mut self, ctx: &mut ExecCtx<'_>) -> Result<()> {
        let mut reply = ctx.txn.read(self.round()).await?;
        let lanes = self.lanes.iter_mut().filter(|lane| lane.request.is_some());
        for (index, lane) in lanes.enumerate() {
            let (page, rest) = reply.scan(index)?;
            lane.request = None;
            lane.span = match rest {
                ResumeSpan::Nothing => None,
                ResumeSpan::More(span) => Some(span),
            };
            lane.is_long |= lane.span.is_some();
            lane.bytes += page_bytes(&page);
            // A page exceeds its byte limit by up to one row, and by the output for that row.
            let output = page.program.as_ref().map_or(0, |program| program.output.len());
            let largest = page.rows.iter().map(|row| row.value.len()).max().unwrap_or(0);
            self.sizer.record_row_size(largest + output / page.rows.len().max(1));
            if let Demand::Limited(rows) = &mut self.demand {
                *rows = rows.and_then(|rows| rows.checked_sub(page.count)).filter(|it| *it > 0);
            }
            self.returned += page.count;
            lane.pages.push_back(page);
        }
        Ok(())
    }
}

/// Returns the row limit of a request for `wanted` rows, after `read` rows were not enough.
pub(super) fn growing_limit(wanted: usize, read: u64) -> u64 {
    u64::try_from(wanted).unwrap_or(u64::MAX).max(read.saturating_mul(2))
}

/// Returns a span with the same keys and an end key.
pub(super) fn non_point(span: Span) -> Span {
    match span.is_point() {
        true => Span::new(span.start.clone(), Bytes::from(encoding::next_key(&span.start))),
        false => span,
    }
}

/// Returns the memory of a page, which is never zero.
fn page_bytes(page: &ScanResponse) -> u64 {
    let rows = page.rows.iter().map(|row| size_of_val(row) + row.key.len() + row.value.len());
    let output = page.program.as_ref().map_or(0, |program| program.output.len());
    (size_of::<ScanResponse>() + rows.sum::<usize>() + output) as u64
}
