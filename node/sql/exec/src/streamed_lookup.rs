//! The lookup of one left row under a LIMIT, which reads only as many matches as are wanted.

use std::sync::Arc;

use crdb_sql_expr::SlotRows;
use crdb_sql_plan::physical::Join;
use crdb_value::{Result, Row};

use super::ExecCtx;
use super::batch::OutputBatch;
use super::join_keys::{keys, next_with_keys};
use super::op::{BuildFn, Op};
use super::probe::{join_rows, pad_left};

/// The progress of one left row through its matches, in an inner or left join.
pub(super) struct StreamedLookup<'p> {
    left: Row,
    /// Its values of the join's keys.
    key: Row,
    right: Op<'p>,
    /// The slot from which `right` reads the key, and its contents.
    slot: (usize, Arc<SlotRows>),
    /// The rows of `right` that did not fit in the last batch.
    unread: std::vec::IntoIter<Row>,
    has_matched: bool,
    /// The bytes that the operators of `right` have reserved.
    memory: usize,
}

impl<'p> StreamedLookup<'p> {
    pub(super) fn new(left: Row, key: Row, right: Op<'p>, slot: (usize, Arc<SlotRows>)) -> Self {
        Self {
            left,
            key,
            right,
            slot,
            unread: Vec::new().into_iter(),
            has_matched: false,
            memory: 0,
        }
    }

    /// Returns the next results, and itself unless they are the last.
    pub(super) async fn next(
        mut self: Box<Self>,
        ctx: &mut ExecCtx<'_>,
        (join, build): (&Join, BuildFn),
    ) -> Result<(Vec<Row>, Option<Box<Self>>)> {
        let mut out = OutputBatch::new(ctx);
        if self.unread.len() == 0 {
            let before = ctx.memory;
            let rows = next_with_keys(ctx, &mut self.right, self.slot.clone()).await?;
            self.memory = self.memory.saturating_add(ctx.memory).saturating_sub(before);
            let Some(rows) = rows else {
                ctx.release(self.memory);
                if join.kind.keeps_left() && !self.has_matched {
                    out.push(pad_left(join, &self.left))?;
                }
                return Ok((out.rows, None));
            };
            self.unread = rows.into_iter();
        }
        while !out.is_full()
            && let Some(row) = self.unread.next()
        {
            let key = keys(&ctx.eval(), join.keys.iter().map(|(_, it)| it), &row)?;
            if key.as_ref() == Some(&self.key)
                && let Some(joined) = join_rows(ctx, join, &self.left, &row, build).await?
            {
                self.has_matched = true;
                out.push(joined)?;
            }
        }
        Ok((out.rows, Some(self)))
    }
}
