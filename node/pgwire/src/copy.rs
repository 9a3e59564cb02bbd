//! The COPY subprotocol: `COPY FROM STDIN` and `COPY TO STDOUT`.

use crdb_sql::{CopyOut, SqlError, SqlState};
use crdb_sqlfront::ast;
use tokio::io::AsyncWrite;

use crate::frame::Message;
use crate::inbox::Inbox;
use crate::interrupt::{WorkerError, WorkerResult};
use crate::report::{Fatal, frame_error, protocol_violation, shutting_down};
use crate::rows::{PendingRows, RowEncoding};
use crate::signals::Signal;
use crate::worker::Worker;

impl<W: AsyncWrite + Unpin> Worker<'_, W> {
    /// Runs a COPY. `last` is set if a Sync follows it or it ends a simple query.
    pub(crate) async fn copy(
        &mut self,
        copy: &ast::Copy,
        last: bool,
        inbox: &Inbox,
    ) -> WorkerResult {
        self.count_statement();
        self.interrupts.flag.reset();
        let tag = if copy.from {
            self.copy_from(copy, inbox).await?
        } else {
            self.copy_to(copy, last).await?
        };
        self.output.command_complete(&tag);
        Ok(())
    }

    async fn copy_to(&mut self, copy: &ast::Copy, last: bool) -> WorkerResult<String> {
        let flag = self.interrupts.flag.clone();
        let out = self.interrupts.run(Box::pin(self.session.copy_out(copy, &flag, last))).await?;
        let CopyOut { header, lines, answer, listed } = out;
        let (_, mut rows) = PendingRows::of(answer);
        self.result_offset = Some(self.output.buffer.len());
        self.output.copy_out(lines.width(), lines.is_binary());
        if let Some(header) = header {
            self.output.copy_data(&header);
        }
        let sent = self.send(&mut rows, &RowEncoding::CopyData(&lines), usize::MAX).await?;
        let mut trailer = Vec::new();
        lines.write(&mut trailer, None, sent == 0, self.session.format_settings());
        if !trailer.is_empty() {
            self.output.copy_data(&trailer);
        }
        drop(listed);
        self.output.copy_done();
        Ok(format!("COPY {sent}"))
    }

    async fn copy_from(&mut self, copy: &ast::Copy, inbox: &Inbox) -> WorkerResult<String> {
        let mut rows = self.interrupts.run(self.session.copy_in(copy)).await?;
        self.output.copy_in(rows.width(), rows.is_binary());
        self.flush().await?;
        let flag = self.interrupts.flag.clone();
        loop {
            let received = tokio::select! {
                biased;
                () = self.interrupts.signals.raised(Signal::Stopping) => {
                    return Err(WorkerError::Fatal(shutting_down()));
                }
                () = flag.cancelled() => return Err(self.interrupts.cancelled()),
                received = inbox.next() => received.ok_or(WorkerError::Disconnected)?,
            };
            match received.message {
                Ok(Message::CopyData(chunk)) => {
                    self.interrupts.run(self.session.copy_data(&mut rows, &chunk, &flag)).await?;
                }
                Ok(Message::CopyDone) => break,
                Ok(Message::CopyFail(why)) => {
                    let message = format!("COPY from stdin failed: {why}");
                    return Err(SqlError::new(SqlState::QUERY_CANCELED, message).into());
                }
                // The client sent these before it knew that a COPY had begun.
                Ok(Message::Flush | Message::Sync) => {}
                Ok(Message::Terminate) => return Err(WorkerError::Disconnected),
                Ok(_) => {
                    let kind = char::from(received.kind);
                    let message =
                        format!("unexpected message type \"{kind}\" during COPY from stdin");
                    return Err(WorkerError::Fatal(Fatal(protocol_violation(message))));
                }
                Err(error) if error.is_recoverable() => {
                    return Err(WorkerError::Sql(frame_error(&error)));
                }
                Err(error) => return Err(WorkerError::Fatal(Fatal(frame_error(&error)))),
            }
        }
        let result = self.interrupts.run(self.session.copy_done(rows, &flag)).await?;
        self.result_offset = Some(self.output.buffer.len());
        self.send_notices(&result.notices, &[]);
        Ok(result.tag)
    }
}
