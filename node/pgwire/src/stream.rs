//! Streaming of result rows to the client: first the buffered rows, then the rest of the query.
//!
//! The query advances only as the client reads. While the client does not read, the statement holds
//! only its operators' state. It still ends on cancellation, timeout, disconnection or shutdown.

use crdb_sql::{HeldMemory, RemainingRows};
use tokio::io::AsyncWrite;

use crate::interrupt::{End, Step};
use crate::report::shutting_down;
use crate::rows::{Rows, Shape};
use crate::worker::Worker;

impl<W: AsyncWrite + Unpin> Worker<'_, W> {
    /// Sends at most `most` rows, flushing as the buffer fills, and returns their number.
    /// Afterwards [`Rows::is_over`] is accurate.
    pub(crate) async fn send(
        &mut self,
        rows: &mut Rows,
        shape: &Shape<'_>,
        most: usize,
    ) -> Step<usize> {
        let mut sent = 0;
        let mut line = Vec::new();
        loop {
            while sent < most
                && let Some(row) = rows.here.next()
            {
                let settings = self.session.format_settings();
                match shape {
                    Shape::Data(columns, formats) => {
                        self.output.row(columns, &row, formats, settings);
                    }
                    Shape::Lines(lines) => {
                        line.clear();
                        lines.write(&mut line, &row, settings);
                        self.output.copy_data(&line);
                    }
                }
                sent += 1;
                match &rows.rest {
                    None => self.flush_full(rows.committed).await?,
                    Some(rest) => self.flush_between(rest).await?,
                }
            }
            if rows.here.len() > 0 {
                return Ok(sent);
            }
            rows.memory = HeldMemory::default();
            let Some(rest) = &mut rows.rest else { return Ok(sent) };
            let flag = self.guard.flag.clone();
            match self.guard.run(self.session.fetch(rest, &flag)).await? {
                Some(more) => rows.here = more.into_iter(),
                None => rows.rest = None,
            }
        }
    }

    /// Flushes a full buffer while the query is still running. The statement's timeout also limits
    /// the wait for a client that does not read.
    async fn flush_between(&mut self, rest: &RemainingRows) -> Step {
        if self.output.buffer.len() < self.server.config.output_bytes {
            return Ok(());
        }
        self.answer = None;
        let end = tokio::select! {
            // The write usually completes at once.
            biased;
            written = self.writer.flush(&mut self.output) => {
                written?;
                None
            }
            () = self.guard.flag.cancelled() => Some(self.guard.cancelled()),
            () = self.server.stopping.cancelled() => Some(End::Fatal(shutting_down())),
            error = rest.overdue() => Some(End::Sql(error)),
        };
        match end {
            Some(end) => Err(end),
            None => {
                // Writes to a fast client never block, so yield explicitly.
                tokio::task::yield_now().await;
                self.guard.check(false)
            }
        }
    }
}
