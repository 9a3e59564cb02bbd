//! Apply joins, whose right side refers to the left row and runs again for each one. One that
//! reads far more than was estimated becomes a hash join.

use crdb_sql_plan::physical::{Join, JoinKind, SetKind};
use crdb_value::{Result, Row};

use super::ExecCtx;
use super::apply::outer_row;
use super::batch::OutputBatch;
use super::blocking::BlockingOp;
use super::join::JoinOp;
use super::op::{BuildFn, NextBatch, Op, Operator};
use super::peek::PeekableOp;
use super::probe::{join_rows, pad_left, pass_limit_hint};
use super::setop::set_operation;

/// The operator for apply joins.
pub(super) struct ApplyJoinOp<'p> {
    join: &'p Join,
    /// The left columns that the right side reads.
    columns: &'p [usize],
    left: PeekableOp<'p>,
    build: BuildFn,
    running: Option<RightSide<'p>>,
    /// The number of rows that the right side has read.
    rows_read: u64,
    /// The hash join that has taken over.
    hash_join: Option<Op<'p>>,
}

/// The right side for one left row.
struct RightSide<'p> {
    left: Row,
    outer: Row,
    op: Op<'p>,
    has_matched: bool,
    /// The bytes that its operators have reserved.
    memory: usize,
}

impl RightSide<'_> {
    async fn next(&mut self, ctx: &mut ExecCtx<'_>, wanted: usize) -> Result<Option<Vec<Row>>> {
        let before = ctx.memory;
        ctx.outer.push(std::mem::take(&mut self.outer));
        let rows = self.op.next_wanting(ctx, wanted).await;
        self.outer = ctx.outer.pop().unwrap_or_default();
        self.memory = self.memory.saturating_add(ctx.memory).saturating_sub(before);
        rows
    }
}

impl<'p> ApplyJoinOp<'p> {
    pub(super) fn new(join: &'p Join, columns: &'p [usize], build: BuildFn) -> Self {
        let left = PeekableOp::new(build(&join.left));
        Self { join, columns, left, build, running: None, rows_read: 0, hash_join: None }
    }

    /// Hands the remaining left rows to a hash join, if the right side has read too many rows.
    fn fall_back(&mut self) -> bool {
        let fallback = self.join.fallback.as_ref().filter(|it| self.rows_read >= it.after as u64);
        let Some(fallback) = fallback else { return false };
        let rows = |rows| Op::new(BlockingOp::Rows(rows));
        let first = rows(std::mem::take(&mut self.left.rows));
        let rest = std::mem::replace(&mut self.left.input, rows(Vec::new().into_iter()));
        let left = set_operation(SetKind::Union, true, first, rest);
        let right = (self.build)(&fallback.right);
        self.hash_join = Some(Op::new(JoinOp::of_inputs(self.join, left, right, self.build)));
        true
    }

    /// Joins the next batch of the right side. Returns whether the left row is finished.
    async fn join_batch(
        &mut self,
        ctx: &mut ExecCtx<'_>,
        right: &mut RightSide<'_>,
        out: &mut OutputBatch,
    ) -> Result<bool> {
        let kind = self.join.kind;
        let wanted = if kind.tests_existence() { 1 } else { ctx.rows_wanted };
        let before = ctx.txn.rows_read;
        let rows = right.next(ctx, wanted).await?;
        self.rows_read += ctx.txn.rows_read - before;
        let Some(rows) = rows else {
            if kind.keeps_left() && !right.has_matched {
                out.push(pad_left(self.join, &right.left))?;
            }
            return Ok(true);
        };
        for row in rows {
            let Some(joined) = join_rows(ctx, self.join, &right.left, &row, self.build).await?
            else {
                continue;
            };
            right.has_matched = true;
            if kind != JoinKind::Anti {
                out.push(joined)?;
            }
            if kind.tests_existence() {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

impl Operator for ApplyJoinOp<'_> {
    fn next<'a>(&'a mut self, ctx: &'a mut ExecCtx<'_>) -> NextBatch<'a> {
        Box::pin(async move {
            if let Some(hash_join) = &mut self.hash_join {
                return hash_join.next(ctx).await;
            }
            let mut out = OutputBatch::new(ctx);
            while !out.is_full() {
                let mut right = match self.running.take() {
                    Some(right) => right,
                    None => {
                        if self.left.peek(ctx).await?.is_some() && self.fall_back() {
                            return Ok(Some(out.rows));
                        }
                        let Some(left) = self.left.next(ctx).await? else { break };
                        let (outer, op) =
                            (outer_row(&left, self.columns), (self.build)(&self.join.right));
                        RightSide { left, outer, op, has_matched: false, memory: 0 }
                    }
                };
                match self.join_batch(ctx, &mut right, &mut out).await? {
                    true => ctx.release(right.memory),
                    false => self.running = Some(right),
                }
            }
            Ok((!out.rows.is_empty()).then_some(out.rows))
        })
    }

    fn set_limit_hint(&mut self, rows: u64) {
        pass_limit_hint(self.join, &mut self.left.input, rows);
    }
}
