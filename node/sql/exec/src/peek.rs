//! An input that is read one row at a time.

use crdb_value::{Result, Row};

use super::ExecCtx;
use super::op::Op;

/// An operator with the unread rest of its last batch.
pub(super) struct PeekableOp<'p> {
    pub(super) input: Op<'p>,
    pub(super) rows: std::vec::IntoIter<Row>,
    is_done: bool,
}

impl<'p> PeekableOp<'p> {
    pub(super) fn new(input: Op<'p>) -> Self {
        Self { input, rows: Vec::new().into_iter(), is_done: false }
    }

    /// Returns the next row without consuming it, or `None` at the end.
    pub(super) async fn peek(&mut self, ctx: &mut ExecCtx<'_>) -> Result<Option<&Row>> {
        self.peek_wanting(ctx, ctx.rows_wanted).await
    }

    /// Like [`Self::peek`], for a caller that expects to need `wanted` more rows.
    pub(super) async fn peek_wanting(
        &mut self,
        ctx: &mut ExecCtx<'_>,
        wanted: usize,
    ) -> Result<Option<&Row>> {
        while self.rows.len() == 0 && !self.is_done {
            match self.input.next_wanting(ctx, wanted).await? {
                Some(rows) => self.rows = rows.into_iter(),
                None => self.is_done = true,
            }
        }
        Ok(self.rows.as_slice().first())
    }

    pub(super) async fn next(&mut self, ctx: &mut ExecCtx<'_>) -> Result<Option<Row>> {
        self.peek(ctx).await?;
        Ok(self.rows.next())
    }
}
