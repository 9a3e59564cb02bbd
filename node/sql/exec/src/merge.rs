//! Merge joins, for inputs that are both ordered by the join keys. Only one group of right rows
//! with equal keys is buffered at a time, in memory if it fits.

use std::cmp::Ordering;

use crdb_sql_expr::row_memory;
use crdb_sql_plan::physical::{Join, MergeKey};
use crdb_sql_runtime::memory::HeldBytes;
use crdb_sql_runtime::temp::{RunReader, RunWriter};
use crdb_value::{Datum, Result, Row, SqlError};

use super::ExecCtx;
use super::batch::OutputBatch;
use super::op::{BuildFn, NextBatch, Operator};
use super::peek::PeekableOp;
use super::probe::{InnerRun, InnerScan, pad_left, pad_right, probe};

/// The operator for merge joins.
pub(super) struct MergeOp<'p> {
    join: &'p Join,
    keys: &'p [MergeKey],
    build: BuildFn,
    left: PeekableOp<'p>,
    right: PeekableOp<'p>,
    /// The current group: right rows with equal keys. Only the first, if they are `spilled`.
    group: Vec<Row>,
    /// Whether each row of `group` has matched.
    matched: Vec<bool>,
    /// The reservation for `group`.
    held: HeldBytes,
    spilled: Option<InnerRun>,
    /// The left row that is being joined with `spilled`.
    scan: Option<InnerScan>,
    /// The output for the unmatched rows of the last spilled group.
    unmatched: RunReader,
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
    pub(super) fn new(join: &'p Join, keys: &'p [MergeKey], build: BuildFn) -> Self {
        Self {
            join,
            keys,
            build,
            left: PeekableOp::new(build(&join.left)),
            right: PeekableOp::new(build(&join.right)),
            group: Vec::new(),
            matched: Vec::new(),
            held: HeldBytes::default(),
            spilled: None,
            scan: None,
            unmatched: RunReader::default(),
        }
    }

    /// Advances past one row or one group. Returns false when the join is finished.
    async fn step(&mut self, ctx: &mut ExecCtx<'_>, out: &mut OutputBatch) -> Result<bool> {
        if let (Some(scan), Some(inner)) = (self.scan.take(), &mut self.spilled) {
            self.scan = scan.fill_batch(ctx, self.join, inner, out, self.build).await?;
            return Ok(true);
        }
        if let Some(entry) = self.unmatched.next().await? {
            return out.push(entry.row).map(|()| true);
        }
        let Some(left) = self.left.peek(ctx).await? else { return self.finish(ctx, out).await };
        // NULL is equal to nothing.
        if self.keys.iter().any(|key| value(left, key.left).is_null()) {
            return self.skip_left(out);
        }
        match self.group.first().map(|first| compare(self.keys, left, first)) {
            Some(Ordering::Equal) => {
                let Some(left) = self.left.rows.next() else { return Ok(true) };
                if let Some(inner) = &self.spilled {
                    self.scan = Some(inner.scan(left));
                } else {
                    let right = (self.group.as_slice(), None, self.matched.as_mut_slice());
                    probe(ctx, self.join, right, left, out, self.build).await?;
                }
                return Ok(true);
            }
            Some(Ordering::Less) => {
                return Err(SqlError::internal("an input of a merge join is not sorted"));
            }
            Some(Ordering::Greater) => return self.release_group(ctx, out).await,
            None => {}
        }
        let Some(right) = self.right.peek(ctx).await? else {
            return if self.join.kind.keeps_left() { self.skip_left(out) } else { Ok(false) };
        };
        let Some(left) = self.left.rows.as_slice().first() else { return Ok(true) };
        match compare(self.keys, left, right) {
            Ordering::Less => self.skip_left(out),
            Ordering::Greater => self.skip_right(out),
            Ordering::Equal => self.take_group(ctx).await,
        }
    }

    /// Skips a left row that has no match, and outputs it if the join is an outer join on that
    /// side.
    fn skip_left(&mut self, out: &mut OutputBatch) -> Result<bool> {
        if let Some(row) = self.left.rows.next().filter(|_| self.join.kind.keeps_left()) {
            out.push(pad_left(self.join, &row))?;
        }
        Ok(true)
    }

    /// Skips a right row that has no match, and outputs it if the join is an outer join on that
    /// side.
    fn skip_right(&mut self, out: &mut OutputBatch) -> Result<bool> {
        if let Some(row) = self.right.rows.next().filter(|_| self.join.kind.keeps_right()) {
            out.push(pad_right(self.join, &row))?;
        }
        Ok(true)
    }

    /// Buffers the right rows whose keys equal those of the next left row.
    async fn take_group(&mut self, ctx: &mut ExecCtx<'_>) -> Result<bool> {
        while let Some(row) = self.next_of_group(ctx).await? {
            let fits = ctx.try_hold(&mut self.held, row_memory(&row))? || self.group.is_empty();
            self.group.push(row);
            if !fits {
                return Box::pin(self.spill_group(ctx)).await;
            }
        }
        self.matched.resize(self.group.len(), false);
        Ok(true)
    }

    /// Takes the next right row, if its keys equal those of the next left row.
    async fn next_of_group(&mut self, ctx: &mut ExecCtx<'_>) -> Result<Option<Row>> {
        ctx.yield_budget.spend().await?;
        let pair = self.left.rows.as_slice().first().zip(self.right.peek(ctx).await?);
        let is_equal = pair.is_some_and(|(left, right)| compare(self.keys, left, right).is_eq());
        Ok(if is_equal { self.right.rows.next() } else { None })
    }

    /// Writes the group, and the rest of its rows, to a run.
    async fn spill_group(&mut self, ctx: &mut ExecCtx<'_>) -> Result<bool> {
        let mut writer = RunWriter::default();
        for row in &self.group {
            ctx.spill(&mut writer, 0, row).await?;
        }
        self.group.truncate(1);
        self.group.shrink_to_fit();
        self.held = HeldBytes::default();
        while let Some(row) = self.next_of_group(ctx).await? {
            ctx.spill(&mut writer, 0, &row).await?;
        }
        let run = ctx.finish_run(writer).await?;
        self.spilled = Some(InnerRun::new(ctx, self.join, run)?);
        Ok(true)
    }

    /// Releases the current group, after outputting its unmatched rows for an outer join.
    async fn release_group(
        &mut self,
        ctx: &mut ExecCtx<'_>,
        out: &mut OutputBatch,
    ) -> Result<bool> {
        if let Some(inner) = self.spilled.take() {
            self.unmatched = Box::pin(inner.into_unmatched(ctx, self.join)).await?.into_reader();
        } else if self.join.kind.keeps_right() {
            for (row, matched) in self.group.iter().zip(&self.matched) {
                ctx.yield_budget.spend().await?;
                if !matched {
                    out.push(pad_right(self.join, row))?;
                }
            }
        }
        self.group.clear();
        self.matched.clear();
        self.held.shrink(usize::MAX);
        Ok(true)
    }

    /// Handles the end of the left input, after which no right row can match.
    async fn finish(&mut self, ctx: &mut ExecCtx<'_>, out: &mut OutputBatch) -> Result<bool> {
        if !self.group.is_empty() {
            return self.release_group(ctx, out).await;
        }
        if !self.join.kind.keeps_right() || self.right.peek(ctx).await?.is_none() {
            return Ok(false);
        }
        self.skip_right(out)
    }
}

impl Operator for MergeOp<'_> {
    fn next<'a>(&'a mut self, ctx: &'a mut ExecCtx<'_>) -> NextBatch<'a> {
        Box::pin(async move {
            let mut out = OutputBatch::new(ctx);
            while !out.is_full() {
                ctx.yield_budget.spend().await?;
                if !self.step(ctx, &mut out).await? {
                    return Ok((!out.rows.is_empty()).then_some(out.rows));
                }
            }
            Ok(Some(out.rows))
        })
    }
}
