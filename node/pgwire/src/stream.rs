//! Streaming of result rows to the client: first the buffered rows, then the rest of the query.
//!
//! The query advances only as the client reads. While the client does not read, the statement holds
//! only its operators' state. It still ends on cancellation, timeout, disconnection or shutdown.

use crdb_sql::{HeldMemory, RemainingRows};
use tokio::io::AsyncWrite;

use crate::interrupt::{WorkerError, WorkerResult};
use crate::report::shutting_down;
use crate::rows::{PendingRows, RowEncoding};
use crate::signals::Signal;
use crate::worker::Worker;

impl<W: AsyncWrite + Unpin> Worker<'_, W> {
    /// Sends at most `max` rows, flushing as the buffer fills, and returns their number.
    /// Afterwards [`PendingRows::is_exhausted`] is accurate.
    pub(crate) async fn send(
        &mut self,
        rows: &mut PendingRows,
        encoding: &RowEncoding<'_>,
        max: usize,
    ) -> WorkerResult<usize> {
        let mut sent = 0;
        let mut line = Vec::new();
        loop {
            while sent < max
                && let Some(row) = rows.buffered.next()
            {
                let settings = self.session.format_settings();
                match encoding {
                    RowEncoding::DataRow(columns, formats) => {
                        self.output.row(columns, &row, formats, settings);
                    }
                    RowEncoding::CopyData(lines) => {
                        line.clear();
                        lines.write(&mut line, Some(&row), sent == 0, settings);
                        self.output.copy_data(&line);
                    }
                }
                sent += 1;
                match &rows.rest {
                    None => self.flush_if_full(rows.committed).await?,
                    Some(rest) => self.flush_streaming(rest).await?,
                }
            }
            if rows.buffered.len() > 0 {
                return Ok(sent);
            }
            rows.memory = HeldMemory::default();
            let Some(rest) = &mut rows.rest else { return Ok(sent) };
            let flag = self.interrupts.flag.clone();
            match self.interrupts.run(Box::pin(self.session.fetch(rest, &flag))).await? {
                Some(more) => rows.buffered = more.into_iter(),
                None => rows.rest = None,
            }
        }
    }

    /// Flushes a full buffer while the query is still running. The statement's timeout also limits
    /// the wait for a client that does not read.
    async fn flush_streaming(&mut self, rest: &RemainingRows) -> WorkerResult {
        if self.output.buffer.len() < self.server.config.output_bytes {
            return Ok(());
        }
        self.result_offset = None;
        let end = tokio::select! {
            // The write usually completes at once.
            biased;
            written = self.writer.flush(&mut self.output) => {
                written?;
                None
            }
            () = self.interrupts.flag.cancelled() => Some(self.interrupts.cancelled()),
            () = self.interrupts.signals.raised(Signal::Stopping) => {
                Some(WorkerError::Fatal(shutting_down()))
            }
            error = rest.wait_for_timeout() => Some(WorkerError::Sql(error)),
        };
        match end {
            Some(end) => Err(end),
            None => {
                // Writes to a fast client never block, so yield explicitly.
                tokio::task::yield_now().await;
                self.interrupts.check(false)
            }
        }
    }
}
