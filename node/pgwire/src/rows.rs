//! Streaming of result rows to the client: first the buffered rows, then the rest of the query.
//!
//! The query advances only as the client reads. While the client does not read, the statement holds
//! only its operators' state. It still ends on cancellation, timeout, disconnection or shutdown.

use crdb_sql::{Column, CopyLines, ExecResult, Execution, HeldMemory, RemainingRows, Row};
use tokio::io::AsyncWrite;

use crate::connection::{End, Step, Worker, shutting_down};
use crate::output::Formats;

/// The rows of a result that are not sent yet.
#[derive(Debug)]
pub(crate) struct Rows {
    here: std::vec::IntoIter<Row>,
    /// The memory reservation for the buffered rows.
    memory: HeldMemory,
    rest: Option<RemainingRows>,
    /// Whether the statement has already committed.
    committed: bool,
}

/// The wire encoding of rows.
pub(crate) enum Shape<'a> {
    /// DataRow messages.
    Data(&'a [Column], &'a Formats),
    /// CopyData messages.
    Lines(&'a CopyLines),
}

impl Rows {
    /// Splits a statement's result into its metadata and its rows.
    pub(crate) fn of(answer: Execution) -> (ExecResult, Rows) {
        let (mut result, rest) = match answer {
            Execution::Complete(result) => (result, None),
            Execution::Partial(result, rest) => (result, Some(rest)),
        };
        let here = std::mem::take(&mut result.rows).into_iter();
        let memory = std::mem::take(&mut result.memory);
        let committed = result.committed;
        (result, Rows { here, memory, rest, committed })
    }

    /// Wraps rows that the connection produced itself.
    pub(crate) fn made(rows: Vec<Row>) -> Rows {
        let (here, memory) = (rows.into_iter(), HeldMemory::default());
        Rows { here, memory, rest: None, committed: false }
    }

    /// Whether all rows are sent.
    pub(crate) fn is_over(&self) -> bool {
        self.here.len() == 0 && self.rest.is_none()
    }

    /// Marks the query as paused until the client fetches more rows.
    pub(crate) fn pause(&mut self) {
        if let Some(rest) = &mut self.rest {
            rest.pause();
        }
    }
}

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

/// Returns the command tag. That of a SELECT counts the `sent` rows.
pub(crate) fn tag(result: &ExecResult, sent: usize) -> String {
    if result.tag.starts_with("SELECT") { format!("SELECT {sent}") } else { result.tag.clone() }
}
