//! The worker of a session, which handles the client's messages in order.
//!
//! This file has the message loop. `simple`, `extended`, `cursor`, `copy` and `stream` add the
//! handlers.
//!
//! The worker's future is allocated once per session. The futures of common statements are part of
//! it, so that they are neither allocated nor moved; rare branches are boxed to keep it small.

use std::collections::HashMap;
use std::pin::pin;
use std::sync::Arc;

use crdb_sql::{Effect, ExecResult, Prepared, Session, SqlError, TransactionStatus};
use foldhash::fast::RandomState;
use tokio::io::AsyncWrite;

use crate::frame::Message;
use crate::inbox::{Inbox, Received};
use crate::interrupt::{Interrupts, WorkerError, WorkerResult};
use crate::latency::Latencies;
use crate::output::Output;
use crate::portal::{Portal, Statement};
use crate::report::{Fatal, error_fields, frame_error, notice_fields, shutting_down};
use crate::retirement::Retirement;
use crate::rows::PendingRows;
use crate::server::PgServer;
use crate::signals::Signal;
use crate::writer::Writer;

/// The protocol state of one session, which handles the client's messages in order.
pub(crate) struct Worker<'a, W> {
    pub(crate) server: &'a PgServer,
    pub(crate) retirement: &'a Retirement,
    pub(crate) session: Session,
    pub(crate) output: Output,
    pub(crate) writer: Writer<W>,
    pub(crate) interrupts: Interrupts,
    pub(crate) unnamed: Option<Statement>,
    pub(crate) portals: HashMap<String, Portal, RandomState>,
    /// The latencies of the last statement of the simple protocol.
    pub(crate) latencies: Latencies,
    /// Whether messages are skipped until the next Sync, after an error.
    pub(crate) skipping: bool,
    /// Whether extended-protocol messages have arrived since the last Sync.
    pub(crate) in_batch: bool,
    /// Whether a statement was counted since the last error or ReadyForQuery.
    pub(crate) is_counted: bool,
    /// The offset of the last statement's result in the output buffer, until it is flushed.
    pub(crate) result_offset: Option<usize>,
}

/// Whether a message belongs to the extended protocol, so that a Sync must follow.
fn begins_batch(message: &Message) -> bool {
    use Message as M;
    matches!(
        message,
        M::Parse { .. }
            | M::Bind(_)
            | M::Describe { .. }
            | M::Execute { .. }
            | M::Close { .. }
            | M::Flush
    )
}

impl<W: AsyncWrite + Unpin> Worker<'_, W> {
    pub(crate) async fn run(&mut self, inbox: &Inbox) -> WorkerResult {
        let end = match self.serve(inbox).await {
            Err(WorkerError::Fatal(fatal)) => {
                self.output.error(error_fields(&fatal.0, "FATAL"));
                self.writer.close(&mut self.output).await
            }
            Err(WorkerError::Disconnected) => self.writer.close(&mut self.output).await,
            end => end,
        };
        // Release the session's locks, so that other transactions do not wait for them.
        Box::pin(self.session.close()).await;
        end
    }

    async fn serve(&mut self, inbox: &Inbox) -> WorkerResult {
        self.flush().await?;
        loop {
            match self.handle_messages(inbox).await {
                Err(WorkerError::Sql(error)) => {
                    self.send_error(&error).await;
                    self.skipping = true;
                    // The client may be waiting for the error after a Flush, which is skipped too.
                    self.flush().await?;
                }
                end => return end,
            }
        }
    }

    /// Counts a statement that starts.
    pub(crate) fn count_statement(&mut self) {
        self.server.counters.record_statement();
        self.is_counted = true;
    }

    /// Sends an error, and fails the open transaction if there is one.
    pub(crate) async fn send_error(&mut self, error: &SqlError) {
        // A statement that fails to parse or bind never starts.
        if !std::mem::take(&mut self.is_counted) {
            self.server.counters.record_statement();
        }
        let error = Box::pin(self.session.fail_with(error.clone())).await;
        self.server.counters.record_error(error.code);
        let notices = self.session.take_notices();
        self.send_notices(&notices, &[]);
        self.output.error(error_fields(&error, "ERROR"));
    }

    /// Commits the implicit transaction at the end of a simple query or at a Sync. If the commit
    /// fails, its error replaces the last result, provided that is still buffered.
    pub(crate) async fn finish(&mut self) -> WorkerResult {
        if !self.session.is_unfinished() {
            return Ok(());
        }
        self.interrupts.flag.reset();
        let flag = self.interrupts.flag.clone();
        let finished = self.interrupts.run(pin!(self.session.finish(&flag))).await;
        if let (Err(WorkerError::Sql(_)), Some(at)) = (&finished, self.result_offset.take()) {
            self.output.buffer.truncate(at);
        }
        finished
    }

    /// Waits for the next message, or for a shutdown, cancellation or idle timeout.
    async fn next(&mut self, inbox: &Inbox) -> WorkerResult<Received> {
        // Nothing ends a session in the middle of a batch, and statements check for a shutdown.
        if self.in_batch
            && let Some(received) = inbox.try_next()
        {
            return Ok(received);
        }
        let in_transaction = self.session.status() != TransactionStatus::Idle;
        let idle = if in_transaction {
            self.session.idle_in_transaction_timeout().filter(|_| !self.in_batch)
        } else {
            self.session.idle_timeout()
        };
        let idle_over = async {
            match idle {
                Some(idle) => tokio::time::sleep(idle).await,
                None => std::future::pending().await,
            }
        };
        let (signals, may_end) = (&self.interrupts.signals, !self.in_batch && !in_transaction);
        tokio::select! {
            biased;
            () = signals.raised(Signal::Stopping) => Err(WorkerError::Fatal(shutting_down())),
            () = self.interrupts.flag.closed() => Err(self.interrupts.cancelled()),
            () = signals.raised(Signal::Draining), if may_end => {
                Err(WorkerError::Fatal(shutting_down()))
            }
            () = signals.raised(Signal::Retiring), if may_end => {
                Err(WorkerError::Fatal(self.retirement.error()))
            }
            received = inbox.next() => received.ok_or(WorkerError::Disconnected),
            () = idle_over => Err(WorkerError::Fatal(if in_transaction {
                Fatal::new("25P03", "terminating connection due to idle-in-transaction timeout")
            } else {
                Fatal::new("57P05", "terminating connection due to idle-session timeout")
            })),
        }
    }

    pub(crate) async fn flush(&mut self) -> WorkerResult {
        self.result_offset = None;
        self.writer.flush(&mut self.output).await
    }

    /// Flushes in the middle of a result if the buffer is full. `committed` is set if the statement
    /// has already committed.
    pub(crate) async fn flush_if_full(&mut self, committed: bool) -> WorkerResult {
        if self.output.buffer.len() < self.server.config.output_bytes {
            return Ok(());
        }
        self.flush().await?;
        // Writes to a fast client never block, so yield explicitly.
        tokio::task::yield_now().await;
        self.interrupts.check(committed)
    }

    /// Handles messages until one fails. The loop is in here because this future is large, and each
    /// call copies it.
    async fn handle_messages(&mut self, inbox: &Inbox) -> WorkerResult {
        loop {
            let Received { kind, message, before_sync } = self.next(inbox).await?;
            // A pipeline of short statements never blocks, so yield to other tasks here.
            tokio::task::consume_budget().await;
            let message = match message {
                Err(error) if !error.is_recoverable() => {
                    return Err(WorkerError::Fatal(Fatal(frame_error(&error))));
                }
                Err(_) if self.skipping => continue,
                Err(error) if kind == b'Q' => {
                    self.send_error(&frame_error(&error)).await;
                    self.ready_for_query().await?;
                    continue;
                }
                Err(error) => return Err(WorkerError::Sql(frame_error(&error))),
                Ok(message) => message,
            };
            self.in_batch |= !self.skipping && begins_batch(&message);
            match message {
                Message::Terminate => return Err(WorkerError::Disconnected),
                Message::Sync => {
                    match self.finish().await {
                        Err(WorkerError::Sql(error)) => self.send_error(&error).await,
                        finished => finished?,
                    }
                    self.ready_for_query().await?;
                }
                _ if self.skipping => {}
                Message::Query(text) => self.simple_query(&text, inbox).await?,
                Message::Password => {
                    return Err(WorkerError::Fatal(Fatal::new(
                        "08P01",
                        "unexpected password message: none was requested",
                    )));
                }
                Message::FunctionCall => {
                    self.send_error(&SqlError::unsupported("the function call protocol")).await;
                    self.ready_for_query().await?;
                }
                // A client keeps sending after its COPY has failed. The protocol says to drop that
                // data.
                Message::CopyData(_) | Message::CopyDone | Message::CopyFail(_) => {}
                Message::Parse { name, query, types } => {
                    Box::pin(self.parse(name, &query, &types)).await?;
                }
                Message::Bind(bind) => self.bind(bind).await?,
                Message::Describe { target, name } => self.describe(target, &name).await?,
                Message::Execute { portal, max_rows } => {
                    self.execute(&portal, max_rows, before_sync, inbox).await?;
                }
                Message::Close { target, name } => self.close(target, &name),
                Message::Flush => self.flush().await?,
            }
        }
    }

    pub(crate) async fn ready_for_query(&mut self) -> WorkerResult {
        self.skipping = false;
        self.in_batch = false;
        self.is_counted = false;
        let status = self.session.status();
        if status == TransactionStatus::Idle {
            // Portals end with their transaction.
            self.portals.clear();
        }
        self.output.ready_for_query(status);
        self.flush().await
    }

    /// Runs a bound statement. `last` is set if a Sync follows it.
    pub(crate) async fn run_prepared(
        &mut self,
        prepared: &Arc<Prepared>,
        params: &[crdb_sql::Datum],
        last: bool,
    ) -> WorkerResult<(ExecResult, PendingRows)> {
        self.count_statement();
        self.interrupts.flag.reset();
        let Self { session, interrupts, .. } = self;
        let answer = interrupts
            .run(pin!(session.execute_streaming(prepared, params, &interrupts.flag, last)))
            .await?;
        let (result, rows) = PendingRows::of(answer);
        self.result_offset = Some(self.output.buffer.len());
        self.send_notices(&result.notices, &result.parameters);
        self.apply_effect(&result.effect);
        Ok((result, rows))
    }

    /// Sends notices and ParameterStatus messages.
    pub(crate) fn send_notices(
        &mut self,
        notices: &[crdb_sql::Notice],
        parameters: &[(String, String)],
    ) {
        for notice in notices {
            self.output.notice(notice_fields(notice));
        }
        for (name, value) in parameters {
            self.output.parameter(name, value);
        }
    }

    /// Applies a statement's effect on the connection.
    pub(crate) fn apply_effect(&mut self, effect: &Effect) {
        match effect {
            Effect::None => {}
            Effect::ClosePortals => self.portals.clear(),
            Effect::RollBackPortals(count) => self.portals.retain(|_, it| it.savepoints < *count),
            Effect::ReleasePortals(count) => {
                for portal in self.portals.values_mut() {
                    portal.savepoints = portal.savepoints.min(*count);
                }
            }
        }
    }
}
