//! Scans whose filter, projection or aggregation runs on the replicas.
//! See [`crdb_sql_expr::program`].
//!
//! The returned rows are decoded like any others. Under an aggregate, each gets one more column:
//! the encoded states of the rows that it stands for besides itself, or NULL.

use bytes::Bytes;
use crdb_keys::Span;
use crdb_proto::kv::{KeyValue, ScanRequest};
use crdb_sql_expr::program::Aggregation;
use crdb_sql_plan::physical::ScanPushdown;
use crdb_value::{Datum, Result, Row, SqlError};

use super::parallel::{Demand, ParallelReader};
use super::pushed::{Consumer, Page, PushedScan};
use super::{ScanOp, State};
use crate::ExecCtx;

/// Encodes a program, unless it is too large to send with each request.
fn encode(ctx: &ExecCtx<'_>, pushdown: &ScanPushdown<'_>) -> Option<Bytes> {
    pushdown.spec().encode(&ctx.eval()).filter(|it| it.len() <= ctx.limits.pushdown_bytes)
}

impl<'p> ScanOp<'p> {
    /// Tells the scan of the aggregation over its rows, before the first batch.
    pub(crate) fn feed_aggregate(&mut self, aggregation: Aggregation<'p>, is_streaming: bool) {
        self.consumer = Consumer::Aggregate { aggregation, is_streaming };
    }

    pub(super) fn feeds_aggregate(&self) -> bool {
        matches!(self.consumer, Consumer::Aggregate { .. })
    }

    /// Returns the column with the states, if the rows so far have one.
    pub(crate) fn states_column(&self) -> Option<usize> {
        matches!(self.state, State::Pushed(_)).then_some(self.scan.table.columns.len())
    }

    /// See [`crate::op::Operator::set_limit_hint`].
    pub(crate) fn set_limit_hint(&mut self, rows: u64) {
        self.consumer = Consumer::Rows(Some(rows));
    }

    /// Starts to read `spans` with a program, or returns them if the gateway has to do all work.
    pub(super) fn start_pushed(
        &mut self,
        ctx: &ExecCtx<'_>,
        spans: Vec<Span>,
    ) -> Option<Vec<Span>> {
        let Some(first) = spans.last().filter(|_| spans.iter().any(|span| !span.is_point())) else {
            return Some(spans);
        };
        // The branch of a union has the union's wait policy, but no lock of its own.
        let is_branch = self.wait_policy != self.scan.lock;
        if is_branch || ctx.txn.locks_reads || !ctx.info.pushes_down() {
            return Some(spans);
        }
        let mut template =
            ScanRequest { reverse: self.scan.order.reverse, ..ScanRequest::default() };
        let aggregation = match self.consumer {
            Consumer::Rows(_) => None,
            // A replica would aggregate a whole page before the LIMIT gets its first group.
            Consumer::Aggregate { .. } if ctx.rows_wanted != usize::MAX => None,
            Consumer::Aggregate { aggregation, .. } => Some(aggregation),
            Consumer::Count => {
                template.count_only = true;
                let reader = ParallelReader::new(spans, template, Demand::Unordered);
                self.state = State::Pushed(Box::new(PushedScan::new(reader, true, None)));
                return None;
            }
        };
        let Some(mut pushdown) = self.scan.pushdown(aggregation) else { return Some(spans) };
        let only_projects = pushdown.conditions.is_empty() && pushdown.aggregation.is_none();
        if only_projects && !ctx.info.node.txns.is_remote(&first.start) {
            return Some(spans);
        }
        let Some(program) = encode(ctx, &pushdown) else { return Some(spans) };
        if self.scan.lock.is_some() {
            self.lock_filter = program;
            return Some(spans);
        }
        template.program = program;
        let demand = self.demand(ctx, &pushdown);
        let rows_program = pushdown.aggregation.take().and_then(|_| encode(ctx, &pushdown));
        let mut reader = ParallelReader::new(spans, template, demand);
        reader.width = self.span_batch;
        let pushed = PushedScan::new(reader, pushdown.has_whole_filter, rows_program);
        self.state = State::Pushed(Box::new(pushed));
        None
    }

    fn demand(&self, ctx: &ExecCtx<'_>, pushdown: &ScanPushdown<'_>) -> Demand {
        match self.consumer {
            Consumer::Rows(Some(rows)) => {
                Demand::Limited(Some(rows).filter(|rows| *rows > 0 && pushdown.has_whole_filter))
            }
            _ if ctx.rows_wanted != usize::MAX => Demand::Limited(None),
            Consumer::Aggregate { aggregation, is_streaming }
                if aggregation.is_commutative()
                    && (!is_streaming || aggregation.groups.is_empty()) =>
            {
                Demand::Unordered
            }
            _ => Demand::Ordered,
        }
    }

    /// Returns the next batch of a scan with a program.
    pub(super) async fn next_pushed(&mut self, ctx: &mut ExecCtx<'_>) -> Result<Option<Vec<Row>>> {
        let State::Pushed(mut pushed) = std::mem::replace(&mut self.state, State::Done) else {
            return Err(SqlError::internal("a scan has no program"));
        };
        let rows = self.decode_pages(ctx, &mut pushed).await;
        self.state = State::Pushed(pushed);
        rows
    }

    async fn decode_pages(
        &mut self,
        ctx: &mut ExecCtx<'_>,
        pushed: &mut PushedScan,
    ) -> Result<Option<Vec<Row>>> {
        if let Some(error) = pushed.error.take() {
            return Err(error);
        }
        if pushed.page.rows.len() == 0 {
            pushed.reader.template.max_rows_read = ctx.scan_budget_left().unwrap_or(0);
            let response = pushed.reader.next(ctx).await?;
            let is_end = response.is_none();
            pushed.begin_page(ctx, self.address(), response.unwrap_or_default())?;
            if is_end {
                return Ok(None);
            }
        }
        let limits = ctx.limits;
        let most =
            if self.feeds_aggregate() { limits.aggregate_batch_rows } else { limits.batch_rows };
        let mut rows = Vec::with_capacity(pushed.page.rows.len().min(most));
        while rows.len() < most {
            ctx.yield_budget.spend().await?;
            let Some((index, pair)) = pushed.page.rows.next() else {
                let Some(response) = pushed.reader.next_queued() else { break };
                pushed.begin_page(ctx, self.address(), response)?;
                continue;
            };
            match self.decode_returned(ctx, &mut pushed.page, index, &pair) {
                Ok(row) => rows.extend(row),
                // A LIMIT may be satisfied by the rows before this one.
                Err(error) => {
                    pushed.error = Some(error);
                    break;
                }
            }
        }
        Ok(Some(rows))
    }

    /// Decodes the row at `index` of a page, unless it fails the filter.
    fn decode_returned(
        &mut self,
        ctx: &ExecCtx<'_>,
        page: &mut Page,
        index: usize,
        pair: &KeyValue,
    ) -> Result<Option<Row>> {
        let width = self.scan.table.columns.len();
        let mut row = self.spare.pop().unwrap_or_else(|| Row::with_capacity(width + 1));
        self.decoder.decode_into(&mut row, &pair.key, &pair.value)?;
        if !page.is_filtered && !self.passes_filter(ctx, &row)? {
            self.recycle(ctx, row);
            return Ok(None);
        }
        if self.feeds_aggregate() {
            let states = page.states.next_if(|(row, _)| *row == index as u64);
            row.push(states.map_or(Datum::Null, |(_, states)| Datum::Bytes(states.into())));
        }
        Ok(Some(row))
    }
}
