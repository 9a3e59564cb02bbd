//! The interface of all operators.

use crdb_sql_expr::program::Aggregation;
use crdb_sql_plan::physical::Plan;
use crdb_sql_runtime::context::KeyValues;
use crdb_value::{Result, Row};
use futures::FutureExt as _;
use futures::future::BoxFuture;

use super::ExecCtx;
use super::scan::ScanOp;

/// The future of an operator's next batch.
///
/// `async_trait` would give each method where clauses of its own. The compiler then proves anew for
/// each that the statement's state is `Send`, which takes seconds.
pub(super) type NextBatch<'a> = BoxFuture<'a, Result<Option<Vec<Row>>>>;

/// An operator that produces batches of rows on demand.
pub(super) trait Operator: Send {
    /// Returns the next batch, which may be empty, or `None` at the end.
    fn next<'a>(&'a mut self, ctx: &'a mut ExecCtx<'_>) -> NextBatch<'a>;

    /// Passes down the number of rows that a LIMIT needs, before the first batch.
    fn set_limit_hint(&mut self, _rows: u64) {}

    /// Allows leaving out the rows that have none of `keys`, before the first batch. The column
    /// must satisfy [`Plan::is_virtual_key`].
    fn narrow(&mut self, _keys: KeyValues) {}
}

/// The function that builds the operators of a plan, for operators that run subplans repeatedly.
pub(super) type BuildFn = for<'p> fn(&'p Plan) -> Op<'p>;

/// A node of the operator tree.
pub(super) enum Op<'p> {
    /// A scan, which its parent may narrow or return rows to.
    Scan(Box<ScanOp<'p>>),
    /// Any other operator, with the address of its plan node.
    Other(Box<dyn Operator + 'p>, usize),
}

impl<'p> Op<'p> {
    pub(super) fn new(operator: impl Operator + 'p) -> Self {
        Self::Other(Box::new(operator), 0)
    }

    /// Returns the next batch, which may be empty, or `None` at the end.
    pub(super) async fn next(&mut self, ctx: &mut ExecCtx<'_>) -> Result<Option<Vec<Row>>> {
        // Charge every pull, because a parent may loop over empty batches.
        ctx.yield_budget.spend().await?;
        let parent = ctx.enter_operator();
        let (address, mut pull) = match self {
            Self::Scan(scan) => (scan.address(), scan.next(ctx).boxed()),
            Self::Other(operator, address) => (*address, operator.next(ctx)),
        };
        // Operators nest as deeply as queries do, so the stack may have to grow.
        let rows = std::future::poll_fn(move |cx| {
            crdb_value::stack::maybe_grow(|| pull.as_mut().poll(cx))
        })
        .await;
        if let Some(parent) = parent {
            ctx.leave_operator(address, parent, rows.iter().flatten().map(Vec::len).sum());
        }
        rows
    }

    /// Like [`Self::next`], for a caller that needs full batches whatever LIMIT is above it.
    pub(super) async fn next_unlimited(
        &mut self,
        ctx: &mut ExecCtx<'_>,
    ) -> Result<Option<Vec<Row>>> {
        self.next_wanting(ctx, usize::MAX).await
    }

    /// Like [`Self::next`], for a caller that expects to need `wanted` more rows.
    pub(super) async fn next_wanting(
        &mut self,
        ctx: &mut ExecCtx<'_>,
        wanted: usize,
    ) -> Result<Option<Vec<Row>>> {
        let above = std::mem::replace(&mut ctx.rows_wanted, wanted);
        let rows = self.next(ctx).await;
        ctx.rows_wanted = above;
        rows
    }

    /// See [`Operator::set_limit_hint`].
    pub(super) fn set_limit_hint(&mut self, rows: u64) {
        match self {
            Self::Scan(scan) => scan.set_limit_hint(rows),
            Self::Other(operator, _) => operator.set_limit_hint(rows),
        }
    }

    /// See [`Operator::narrow`].
    pub(super) fn narrow(&mut self, keys: KeyValues) {
        if let Self::Other(operator, _) = self {
            crdb_value::stack::maybe_grow(|| operator.narrow(keys));
        }
    }

    /// Lets a scan push an aggregation down, and makes it return small batches. The consumer must
    /// merge the states in [`Self::states_column`], and should call [`Self::recycle`].
    pub(super) fn feed_aggregate(&mut self, aggregation: Aggregation<'p>, is_streaming: bool) {
        if let Self::Scan(scan) = self {
            scan.feed_aggregate(aggregation, is_streaming);
        }
    }

    /// See [`ScanOp::begin_passes`].
    pub(super) fn begin_passes(&mut self, ctx: &ExecCtx<'_>) -> bool {
        if let Self::Scan(scan) = self { scan.begin_passes(ctx) } else { false }
    }

    /// Returns the column in which the rows so far have partial states of aggregates, if any.
    pub(super) fn states_column(&self) -> Option<usize> {
        if let Self::Scan(scan) = self { scan.states_column() } else { None }
    }

    /// Returns a row's allocation to a scan for reuse.
    pub(super) fn recycle(&mut self, ctx: &ExecCtx<'_>, row: Row) {
        if let Self::Scan(scan) = self {
            scan.recycle(ctx, row);
        }
    }

    /// Pulls `count` rows, or as many as there are.
    pub(super) async fn first_rows(
        &mut self,
        ctx: &mut ExecCtx<'_>,
        count: usize,
    ) -> Result<Vec<Row>> {
        self.set_limit_hint(count as u64);
        let mut first = Vec::new();
        while first.len() < count
            && let Some(rows) = self.next_wanting(ctx, count - first.len()).await?
        {
            first.extend(rows.into_iter().take(count - first.len()));
        }
        Ok(first)
    }

    /// Pulls all rows, and reserves memory for them.
    pub(super) async fn drain(&mut self, ctx: &mut ExecCtx<'_>) -> Result<Vec<Row>> {
        let mut all: Vec<Row> = Vec::new();
        while let Some(rows) = self.next_unlimited(ctx).await? {
            for row in &rows {
                ctx.yield_budget.spend().await?;
                ctx.hold_row(row)?;
            }
            if all.is_empty() {
                all = rows;
            } else {
                all.extend(rows);
            }
        }
        Ok(all)
    }
}
