//! Merge joins, for inputs that are both ordered by the join keys. Only one group of right rows
//! with equal keys is buffered at a time.

use std::cmp::Ordering;

use async_trait::async_trait;
use crdb_value::{Datum, Result, Row, SqlError};

use super::ExecCtx;
use super::batch::OutputBatch;
use super::context::row_memory;
use super::join::{pad_left, pad_right, probe};
use super::op::{BuildFn, Op, Operator};
use crate::plan::{Join, JoinKind, MergeKey};

/// The operator for merge joins.
pub(super) struct MergeOp<'p> {
    join: &'p Join,
    keys: Vec<MergeKey>,
    build: BuildFn,
    left: Side<'p>,
    right: Side<'p>,
    /// The current group: right rows with equal keys.
    group: Vec<Row>,
    /// Whether each row of `group` has matched.
    matched: Vec<bool>,
    /// The bytes reserved for `group`.
    held: usize,
}

/// One peekable input of the join.
struct Side<'p> {
    input: Op<'p>,
    rows: std::vec::IntoIter<Row>,
    done: bool,
}

impl<'p> Side<'p> {
    fn new(input: Op<'p>) -> Self {
        Self { input, rows: Vec::new().into_iter(), done: false }
    }

    /// Returns the next row without consuming it, or `None` at the end.
    async fn peek(&mut self, ctx: &mut ExecCtx<'_>) -> Result<Option<&Row>> {
        while self.rows.len() == 0 && !self.done {
            match self.input.next(ctx).await? {
                Some(rows) => self.rows = rows.into_iter(),
                None => self.done = true,
            }
        }
        Ok(self.rows.as_slice().first())
    }
}

fn value(row: &Row, column: usize) -> &Datum {
    row.get(column).unwrap_or(&Datum::Null)
}

/// Compares a left row with a right row in the order of the inputs.
fn compare(keys: &[MergeKey], left: &Row, right: &Row) -> Ordering {
    keys.iter()
        .map(|key| {
            let order = value(left, key.left).cmp(value(right, key.right));
            if key.descending { order.reverse() } else { order }
        })
        .find(|order| order.is_ne())
        .unwrap_or(Ordering::Equal)
}

impl<'p> MergeOp<'p> {
    pub(super) fn new(join: &'p Join, keys: Vec<MergeKey>, build: BuildFn) -> Self {
        Self {
            join,
            keys,
            build,
            left: Side::new(build(&join.left)),
            right: Side::new(build(&join.right)),
            group: Vec::new(),
            matched: Vec::new(),
            held: 0,
        }
    }

    fn keeps_left(&self) -> bool {
        matches!(self.join.kind, JoinKind::Left | JoinKind::Full)
    }

    fn keeps_right(&self) -> bool {
        matches!(self.join.kind, JoinKind::Right | JoinKind::Full)
    }

    /// Advances past one row or one group. Returns false when the join is finished.
    async fn step(&mut self, ctx: &mut ExecCtx<'_>, out: &mut OutputBatch) -> Result<bool> {
        let Some(left) = self.left.peek(ctx).await? else { return self.finish(ctx, out).await };
        // NULL is equal to nothing.
        if self.keys.iter().any(|key| value(left, key.left).is_null()) {
            return self.skip_left(out);
        }
        match self.group.first().map(|first| compare(&self.keys, left, first)) {
            Some(Ordering::Equal) => {
                if let Some(left) = self.left.rows.next() {
                    let keeps_left = self.keeps_left();
                    let (rows, matched) = (&self.group, &mut self.matched);
                    probe(ctx, self.join, (rows, None, matched), left, keeps_left, out, self.build)
                        .await?;
                }
                return Ok(true);
            }
            Some(Ordering::Less) => {
                return Err(SqlError::internal("an input of a merge join is not sorted"));
            }
            Some(Ordering::Greater) => self.release_group(ctx, out).await?,
            None => {}
        }
        let Some(right) = self.right.peek(ctx).await? else {
            return if self.keeps_left() { self.skip_left(out) } else { Ok(false) };
        };
        let Some(left) = self.left.rows.as_slice().first() else { return Ok(true) };
        match compare(&self.keys, left, right) {
            Ordering::Less => self.skip_left(out),
            Ordering::Greater => self.skip_right(out),
            Ordering::Equal => self.take_group(ctx).await,
        }
    }

    /// Skips a left row that has no match, and outputs it if the join is an outer join on that
    /// side.
    fn skip_left(&mut self, out: &mut OutputBatch) -> Result<bool> {
        if let Some(row) = self.left.rows.next().filter(|_| self.keeps_left()) {
            out.push(pad_left(self.join, row))?;
        }
        Ok(true)
    }

    /// Skips a right row that has no match, and outputs it if the join is an outer join on that
    /// side.
    fn skip_right(&mut self, out: &mut OutputBatch) -> Result<bool> {
        if let Some(row) = self.right.rows.next().filter(|_| self.keeps_right()) {
            out.push(pad_right(self.join, &row))?;
        }
        Ok(true)
    }

    /// Buffers the right rows whose keys equal those of the next left row.
    async fn take_group(&mut self, ctx: &mut ExecCtx<'_>) -> Result<bool> {
        while let Some(right) = self.right.peek(ctx).await? {
            let Some(left) = self.left.rows.as_slice().first() else { break };
            if compare(&self.keys, left, right).is_ne() {
                break;
            }
            ctx.yield_budget.spend().await?;
            if let Some(row) = self.right.rows.next() {
                let bytes = row_memory(&row);
                ctx.reserve_memory(bytes)?;
                self.held += bytes;
                self.group.push(row);
                self.matched.push(false);
            }
        }
        Ok(true)
    }

    /// Releases the current group, after outputting its unmatched rows for an outer join.
    async fn release_group(&mut self, ctx: &mut ExecCtx<'_>, out: &mut OutputBatch) -> Result<()> {
        if self.keeps_right() {
            for (row, matched) in self.group.iter().zip(&self.matched) {
                ctx.yield_budget.spend().await?;
                if !matched {
                    out.push(pad_right(self.join, row))?;
                }
            }
        }
        self.group.clear();
        self.matched.clear();
        ctx.release(std::mem::take(&mut self.held));
        Ok(())
    }

    /// Handles the end of the left input, after which no right row can match.
    async fn finish(&mut self, ctx: &mut ExecCtx<'_>, out: &mut OutputBatch) -> Result<bool> {
        self.release_group(ctx, out).await?;
        if !self.keeps_right() || self.right.peek(ctx).await?.is_none() {
            return Ok(false);
        }
        self.skip_right(out)
    }
}

#[async_trait]
impl Operator for MergeOp<'_> {
    async fn next(&mut self, ctx: &mut ExecCtx<'_>) -> Result<Option<Vec<Row>>> {
        let mut out = OutputBatch::new(ctx);
        while !out.is_full() {
            ctx.yield_budget.spend().await?;
            if !self.step(ctx, &mut out).await? {
                return Ok((!out.rows.is_empty()).then_some(out.rows));
            }
        }
        Ok(Some(out.rows))
    }
}
