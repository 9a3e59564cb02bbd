//! Rows on their way to the client: those that are here, and then those that are still to be read.
//!
//! The query runs on only as the client takes its rows. While it takes none, the statement holds no
//! more than the state of its operators, and ends when it is cancelled, when its time is over, and
//! when the client has gone or the node stops.

use crdb_sql::{Answer, Column, CopyLines, ExecResult, HeldMemory, Rest, Row};
use tokio::io::AsyncWrite;

use crate::connection::{End, Step, Worker, shutting_down};
use crate::output::Formats;

/// A result that is sent, maybe in parts.
#[derive(Debug)]
pub(crate) struct Rows {
    here: std::vec::IntoIter<Row>,
    /// Of the rows that are here.
    memory: HeldMemory,
    rest: Option<Rest>,
    /// As that of the result.
    committed: bool,
}

/// What rows look like on the wire.
pub(crate) enum Shape<'a> {
    /// The rows of a query.
    Data(&'a [Column], &'a Formats),
    /// The lines of a COPY.
    Lines(&'a CopyLines),
}

impl Rows {
    /// Takes the rows out of an answer.
    pub(crate) fn of(answer: Answer) -> (ExecResult, Rows) {
        let (mut result, rest) = match answer {
            Answer::Whole(result) => (result, None),
            Answer::Begun(result, rest) => (result, Some(rest)),
        };
        let here = std::mem::take(&mut result.rows).into_iter();
        let memory = std::mem::take(&mut result.memory);
        let committed = result.committed;
        (result, Rows { here, memory, rest, committed })
    }

    /// Rows that were no statement's.
    pub(crate) fn made(rows: Vec<Row>) -> Rows {
        let (here, memory) = (rows.into_iter(), HeldMemory::default());
        Rows { here, memory, rest: None, committed: false }
    }

    /// Whether all are sent.
    pub(crate) fn is_over(&self) -> bool {
        self.here.len() == 0 && self.rest.is_none()
    }

    /// Says that the client waits for no more, for now.
    pub(crate) fn pause(&mut self) {
        if let Some(rest) = &mut self.rest {
            rest.pause();
        }
    }
}

impl<W: AsyncWrite + Unpin> Worker<'_, W> {
    /// Sends at most `most` rows, writing whenever enough is gathered; returns how many. Then it is
    /// known whether they are over.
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
            match self.guard.run(self.session.more(rest, &flag)).await? {
                Some(more) => rows.here = more.into_iter(),
                None => rows.rest = None,
            }
        }
    }

    /// Writes if enough is gathered, while the statement is still to be read on. A client that does
    /// not take the rows is waited for no longer than the statement may run.
    async fn flush_between(&mut self, rest: &Rest) -> Step {
        if self.output.buffer.len() < self.server.config.output_bytes {
            return Ok(());
        }
        self.answer = None;
        let end = tokio::select! {
            // Mostly it is done at once.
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
                // A client that reads as fast as rows are encoded is never waited for.
                tokio::task::yield_now().await;
                self.guard.check(false)
            }
        }
    }
}

/// The command tag of a query of which so many rows were sent; that of any other statement stays.
pub(crate) fn tag(result: &ExecResult, sent: usize) -> String {
    if result.tag.starts_with("SELECT") { format!("SELECT {sent}") } else { result.tag.clone() }
}
