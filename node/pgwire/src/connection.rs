//! One client connection: startup, then a reader and a worker that run concurrently in one task.

use std::collections::HashMap;
use std::future::Future;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use crdb_sql::{
    CancelFlag, Effect, ExecResult, Prepared, Session, SessionArgs, SqlError, SqlState,
    TransactionStatus, WriteFlag,
};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tracing::debug;

use crate::extended::{Portal, Statement};
use crate::frame::{FrameError, Message};
use crate::inbox::{Inbox, Queued, Reading, read};
use crate::latency::Latencies;
use crate::output::Output;
use crate::report::{Fatal, error_fields, notice_fields, violation};
use crate::retirement::Retirement;
use crate::rows::Rows;
use crate::server::PgServer;
use crate::startup::{Opening, Startup, StartupError, open};

/// An error that interrupts the worker.
#[derive(Debug)]
pub(crate) enum End {
    /// The statement failed, and the session continues.
    Sql(SqlError),
    /// The session ends with this error to the client.
    Fatal(Fatal),
    /// The client disconnected or sent Terminate.
    Gone,
    /// Reading or writing the stream failed.
    Io(io::Error),
}

impl From<SqlError> for End {
    fn from(error: SqlError) -> End {
        End::Sql(error)
    }
}

impl From<io::Error> for End {
    fn from(error: io::Error) -> End {
        End::Io(error)
    }
}

pub(crate) type Step<T = ()> = Result<T, End>;

/// Serves one connection until it closes.
pub(crate) async fn serve<S>(server: &PgServer, mut stream: S, peer: &str, retirement: &Retirement)
where
    S: AsyncRead + AsyncWrite + Unpin + Send,
{
    let config = server.config;
    let mut buffer = BytesMut::with_capacity(config.read_bytes);
    let opening = open(&mut stream, &mut buffer, config.startup_bytes_max);
    let opening = tokio::select! {
        opening = timeout(config.startup_deadline, opening) => opening,
        () = server.stopping.cancelled() => Ok(Err(shutting_down().into())),
    };
    let fatal = match opening {
        Ok(Ok(Opening::Session(_))) if server.is_draining() => shutting_down(),
        Ok(Ok(Opening::Session(startup))) => {
            match session(server, stream, buffer, startup, peer, retirement).await {
                Ok(()) | Err(End::Gone | End::Sql(_) | End::Fatal(_)) => {}
                Err(End::Io(error)) => debug!(%peer, %error, "SQL connection broke"),
            }
            return;
        }
        Ok(Ok(Opening::Cancel { pid, key })) => {
            let found = server.cancel(pid, key).await;
            debug!(%peer, pid, found, "cancel request");
            return;
        }
        Ok(Ok(Opening::Gone)) => return,
        Ok(Err(StartupError::Refused(fatal))) => fatal,
        Ok(Err(StartupError::Io(error))) => {
            debug!(%peer, %error, "SQL connection broke before its startup packet");
            return;
        }
        Err(_) => Fatal::new("08006", "no startup packet arrived in time"),
    };
    debug!(%peer, reason = %fatal.0, "SQL client refused");
    let mut output = Output::default();
    output.error(error_fields(&fatal.0, "FATAL"));
    let farewell = async {
        stream.write_all(&output.buffer).await?;
        stream.shutdown().await
    };
    match timeout(config.farewell, farewell).await {
        Ok(Ok(())) => linger(server, &mut stream).await,
        Ok(Err(error)) => debug!(%peer, %error, "SQL client left before it was told"),
        Err(_) => debug!(%peer, "SQL client does not read why it was refused"),
    }
}

/// Discards the client's input until it closes its side. Closing a socket with unread bytes resets
/// the connection, and the client would lose the last response.
async fn linger<R: AsyncRead + Unpin>(server: &PgServer, reader: &mut R) {
    let mut bytes = [0; 1024];
    let drained = async {
        for _ in 0..server.config.linger_reads {
            if !matches!(reader.read(&mut bytes).await, Ok(1..)) {
                return;
            }
        }
    };
    tokio::select! {
        () = drained => {}
        () = tokio::time::sleep(server.config.farewell) => {}
        () = server.draining.cancelled() => {}
    }
}

/// Converts a framing error to the error that the client receives.
pub(crate) fn unreadable(error: &FrameError) -> SqlError {
    match error {
        FrameError::TooLong(..) | FrameError::Skipped(..) => {
            SqlError::new(SqlState::PROGRAM_LIMIT, error.to_string()).with_hint(
                "Send large values as parameters or by COPY, rows in several statements.",
            )
        }
        FrameError::TooShort(..) | FrameError::UnknownType(_) | FrameError::Malformed(_) => {
            violation(error.to_string())
        }
    }
}

pub(crate) fn shutting_down() -> Fatal {
    Fatal(
        SqlError::new(SqlState::ADMIN_SHUTDOWN, "the node is shutting down")
            .with_hint("Connect to another node."),
    )
}

impl From<Fatal> for StartupError {
    fn from(fatal: Fatal) -> StartupError {
        StartupError::Refused(fatal)
    }
}

/// Runs a session: completes the handshake, then runs the reader and the worker until they end.
async fn session<S>(
    server: &PgServer,
    stream: S,
    buffer: BytesMut,
    startup: Startup,
    peer: &str,
    retirement: &Retirement,
) -> Step
where
    S: AsyncRead + AsyncWrite + Unpin + Send,
{
    let (mut reader, writer) = tokio::io::split(stream);
    let closed = CancellationToken::new();
    let args = SessionArgs {
        user: startup.user,
        database: startup.database,
        client_address: peer.to_owned(),
        session_id: server.next_session(),
        settings: startup.settings,
    };
    let mut output = Output::default();
    if let Some(refused) = startup.negotiate {
        output.negotiate(startup.minor, refused);
    }
    let opened = async {
        let mut session = Session::new(Arc::clone(&server.node), args)?;
        session.check_database().await?;
        Ok::<_, SqlError>(session)
    };
    // Checking the database may wait for unavailable ranges, which must not delay a shutdown.
    let session = tokio::select! {
        session = opened => session,
        () = server.stopping.cancelled() => Err(shutting_down().0),
    };
    let mut writer = Writer::new(writer, closed.clone(), server);
    let session = match session {
        Ok(session) => session,
        Err(error) => {
            output.error(error_fields(&error, "FATAL"));
            writer.closed.cancel();
            return writer.last(&mut output).await;
        }
    };
    writer.flag = session.cancel_flag();
    let registered = server.registry.register(session.cancel_flag(), startup.minor >= 2);
    output.authentication_ok();
    for (name, value) in session.parameters() {
        output.parameter(&name, &value);
    }
    output.key(registered.pid, registered.key.clone());
    output.ready(session.status());
    let guard = Guard {
        flag: session.cancel_flag(),
        write: session.write_flag(),
        closed: closed.clone(),
        stopping: server.stopping.clone(),
    };
    let mut worker = Worker {
        server,
        retirement,
        session,
        output,
        writer,
        guard,
        statements: HashMap::new(),
        portals: HashMap::new(),
        latencies: Latencies::default(),
        skipping: false,
        in_batch: false,
        answer: None,
    };
    let (send, receive) = mpsc::channel(server.config.queue_messages);
    let outcome = {
        let mut reading = pin!(read(&mut reader, buffer, send, server.config));
        let mut working = pin!(worker.run(receive));
        tokio::select! {
            outcome = &mut working => outcome,
            ended = &mut reading => {
                if ended == Reading::HungUp {
                    closed.cancel();
                }
                working.await
            }
        }
    };
    if outcome.is_ok() {
        linger(server, &mut reader).await;
    }
    outcome
}

/// The write half of a connection.
pub(crate) struct Writer<W> {
    half: W,
    closed: CancellationToken,
    stopping: CancellationToken,
    /// The session's cancel flag, or a placeholder during startup.
    flag: CancelFlag,
    farewell: Duration,
    /// The maximum capacity that the output buffer keeps after a flush.
    keep_bytes: usize,
    /// The number of buffered bytes that are already written.
    written: usize,
}

impl<W: AsyncWrite + Unpin> Writer<W> {
    fn new(half: W, closed: CancellationToken, server: &PgServer) -> Self {
        let config = server.config;
        Self {
            half,
            closed,
            stopping: server.stopping.clone(),
            flag: CancelFlag::new(),
            farewell: config.farewell,
            keep_bytes: config.output_keep_bytes,
            written: 0,
        }
    }

    /// Writes all buffered output. If the client has hung up or the session is ending, waits no
    /// longer than the close timeout. Cancellation-safe: the next call resumes where a dropped one
    /// stopped.
    pub(crate) async fn flush(&mut self, output: &mut Output) -> Step {
        if let Err(error) = output.check() {
            return Err(End::Fatal(Fatal(SqlError::internal(error.to_string()))));
        }
        if output.buffer.is_empty() {
            return Ok(());
        }
        let (half, written) = (&mut self.half, &mut self.written);
        let mut write = pin!(async {
            while let Some(left) = output.buffer.get(*written..).filter(|left| !left.is_empty()) {
                match half.write(left).await? {
                    0 => return Err(io::ErrorKind::WriteZero.into()),
                    more => *written += more,
                }
            }
            half.flush().await
        });
        let ends = tokio::select! {
            // The write usually completes at once.
            biased;
            written = &mut write => {
                written?;
                false
            }
            () = self.closed.cancelled() => true,
            () = self.flag.closed() => true,
            () = self.stopping.cancelled() => true,
        };
        if ends {
            match timeout(self.farewell, write).await {
                Ok(written) => written?,
                Err(_) => return Err(End::Gone),
            }
        }
        self.written = 0;
        output.buffer.clear();
        if output.buffer.capacity() > self.keep_bytes {
            output.buffer = BytesMut::new();
        }
        Ok(())
    }

    /// Flushes the last responses and shuts the stream down.
    async fn last(&mut self, output: &mut Output) -> Step {
        self.flush(output).await?;
        if let Ok(closed) = timeout(self.farewell, self.half.shutdown()).await {
            closed?;
        }
        Ok(())
    }
}

/// The signals that can interrupt a statement.
#[derive(Clone)]
pub(crate) struct Guard {
    /// Set when the statement or the session is cancelled.
    pub(crate) flag: CancelFlag,
    write: WriteFlag,
    closed: CancellationToken,
    stopping: CancellationToken,
}

impl Guard {
    /// Runs a statement until it ends or is interrupted. Waits for a write in flight, because its
    /// result decides the statement's outcome.
    pub(crate) async fn run<T>(
        &self,
        statement: impl Future<Output = Result<T, SqlError>>,
    ) -> Step<T> {
        let mut statement = pin!(statement);
        let end = tokio::select! {
            biased;
            result = &mut statement => return self.ended(result),
            () = self.flag.cancelled() => self.cancelled(),
            () = self.closed.cancelled() => End::Gone,
            () = self.stopping.cancelled() => End::Fatal(shutting_down()),
        };
        self.flag.cancel();
        if !self.write.in_flight() {
            return Err(end);
        }
        match statement.await {
            // The statement saw the same cancellation and had no effect.
            Err(error) if error.code == SqlState::QUERY_CANCELED => Err(end),
            result => self.ended(result),
        }
    }

    /// Converts a statement's result. The error of a cancelled session becomes fatal.
    fn ended<T>(&self, result: Result<T, SqlError>) -> Step<T> {
        result.map_err(|error| {
            let closed = self.flag.is_closed() && error.code == SqlState::ADMIN_SHUTDOWN;
            if closed { End::Fatal(Fatal(error)) } else { End::Sql(error) }
        })
    }

    /// Fails if sending a result must stop. Cancelling a query does not cut off a committed result,
    /// because the client would believe that the statement had no effect.
    pub(crate) fn check(&self, committed: bool) -> Step {
        let stop = self.flag.is_closed() || (self.flag.is_cancelled() && !committed);
        if stop { Err(self.cancelled()) } else { Ok(()) }
    }

    /// Returns the error for a set cancel flag, which is fatal if the whole session was cancelled.
    pub(crate) fn cancelled(&self) -> End {
        let error = self.flag.error();
        if self.flag.is_closed() { End::Fatal(Fatal(error)) } else { End::Sql(error) }
    }
}

/// The protocol state of one session, which handles the client's messages in order.
pub(crate) struct Worker<'a, W> {
    pub(crate) server: &'a PgServer,
    retirement: &'a Retirement,
    pub(crate) session: Session,
    pub(crate) output: Output,
    pub(crate) writer: Writer<W>,
    pub(crate) guard: Guard,
    pub(crate) statements: HashMap<String, Arc<Statement>>,
    pub(crate) portals: HashMap<String, Portal>,
    /// The latencies of the last statement of the simple protocol.
    pub(crate) latencies: Latencies,
    /// Whether messages are skipped until the next Sync, after an error.
    skipping: bool,
    /// Whether extended-protocol messages have arrived since the last Sync.
    in_batch: bool,
    /// The offset of the last statement's result in the output buffer, until it is flushed.
    pub(crate) answer: Option<usize>,
}

impl<W: AsyncWrite + Unpin> Worker<'_, W> {
    async fn run(&mut self, queue: mpsc::Receiver<Queued>) -> Step {
        let mut inbox = Inbox::new(queue);
        let end = Box::pin(self.serve(&mut inbox)).await;
        let end = match end {
            Err(End::Fatal(fatal)) => {
                self.output.error(error_fields(&fatal.0, "FATAL"));
                // Unblock a client that is still sending. Its input is no longer needed.
                drop(inbox);
                self.writer.closed.cancel();
                self.writer.last(&mut self.output).await
            }
            Err(End::Gone) => {
                self.writer.closed.cancel();
                self.writer.last(&mut self.output).await
            }
            end => end,
        };
        // Release the session's locks, so that other transactions do not wait for them.
        self.session.close().await;
        end
    }

    async fn serve(&mut self, inbox: &mut Inbox) -> Step {
        self.flush().await?;
        loop {
            let queued = self.next(inbox).await?;
            // A pipeline of short statements never blocks, so yield to other tasks here.
            tokio::task::consume_budget().await;
            let last = queued.kind == b'E' && (queued.before_sync || inbox.sync_is_next());
            match self.message(queued.kind, queued.message, last, inbox).await {
                Err(End::Sql(error)) => {
                    self.failed(&error).await;
                    self.skipping = true;
                    // The client may be waiting for the error after a Flush, which is skipped too.
                    self.flush().await?;
                }
                step => step?,
            }
        }
    }

    /// Sends an error, and fails the open transaction if there is one.
    pub(crate) async fn failed(&mut self, error: &SqlError) {
        self.session.fail().await;
        let notices = self.session.take_notices();
        self.aside(&notices, &[]);
        self.output.error(error_fields(error, "ERROR"));
    }

    /// Commits the implicit transaction at the end of a simple query or at a Sync. If the commit
    /// fails, its error replaces the last result, provided that is still buffered.
    pub(crate) async fn finish(&mut self) -> Step {
        if !self.session.is_unfinished() {
            return Ok(());
        }
        self.guard.flag.reset();
        let flag = self.guard.flag.clone();
        let finished = self.guard.run(self.session.finish(&flag)).await;
        if let (Err(End::Sql(_)), Some(at)) = (&finished, self.answer.take()) {
            self.output.buffer.truncate(at);
        }
        finished
    }

    /// Waits for the next message, or for a shutdown, cancellation or idle timeout.
    async fn next(&mut self, inbox: &mut Inbox) -> Step<Queued> {
        // Fast path. Nothing ends a session in the middle of a batch, and statements check for
        // shutdown themselves, so skip the waits on tokens that all sessions share.
        if self.in_batch
            && let Some(queued) = inbox.try_next()
        {
            return Ok(queued);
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
        tokio::select! {
            biased;
            () = self.server.stopping.cancelled() => Err(End::Fatal(shutting_down())),
            () = self.guard.flag.closed() => Err(self.guard.cancelled()),
            () = self.server.draining.cancelled(), if !self.in_batch && !in_transaction => {
                Err(End::Fatal(shutting_down()))
            }
            fatal = self.retirement.requested(), if !self.in_batch && !in_transaction => {
                Err(End::Fatal(fatal))
            }
            queued = inbox.next() => queued.ok_or(End::Gone),
            () = idle_over => Err(End::Fatal(if in_transaction {
                Fatal::new("25P03", "terminating connection due to idle-in-transaction timeout")
            } else {
                Fatal::new("57P05", "terminating connection due to idle-session timeout")
            })),
        }
    }

    pub(crate) async fn flush(&mut self) -> Step {
        self.answer = None;
        self.writer.flush(&mut self.output).await
    }

    /// Flushes in the middle of a result if the buffer is full. `committed` is set if the statement
    /// has already committed.
    pub(crate) async fn flush_full(&mut self, committed: bool) -> Step {
        if self.output.buffer.len() < self.server.config.output_bytes {
            return Ok(());
        }
        self.flush().await?;
        // Writes to a fast client never block, so yield explicitly.
        tokio::task::yield_now().await;
        self.guard.check(committed)
    }

    /// Handles one message. `last` is set if a Sync follows it.
    async fn message(
        &mut self,
        kind: u8,
        message: Result<Message, FrameError>,
        last: bool,
        inbox: &mut Inbox,
    ) -> Step {
        let message = match message {
            Err(error) if !error.in_step() => {
                return Err(End::Fatal(Fatal(unreadable(&error))));
            }
            Err(_) if self.skipping => return Ok(()),
            Err(error) => {
                let error = unreadable(&error);
                if kind == b'Q' {
                    self.failed(&error).await;
                    return self.ready().await;
                }
                return Err(End::Sql(error));
            }
            Ok(message) => message,
        };
        match message {
            Message::Terminate => return Err(End::Gone),
            Message::Sync => {
                match self.finish().await {
                    Err(End::Sql(error)) => self.failed(&error).await,
                    finished => finished?,
                }
                return self.ready().await;
            }
            _ if self.skipping => return Ok(()),
            Message::Query(text) => return Box::pin(self.simple_query(&text, inbox)).await,
            Message::Password => {
                return Err(End::Fatal(Fatal::new("08P01", "no password was asked for")));
            }
            Message::FunctionCall => {
                let error = SqlError::unsupported("the function call protocol");
                self.failed(&error).await;
                return self.ready().await;
            }
            // A client keeps sending after its COPY has failed. The protocol says to drop that
            // data.
            Message::CopyData(_) | Message::CopyDone | Message::CopyFail(_) => return Ok(()),
            _ => {}
        }
        self.in_batch = true;
        match message {
            Message::Parse { name, query, types } => {
                Box::pin(self.parse(name, &query, &types)).await
            }
            Message::Bind(bind) => self.bind(bind).await,
            Message::Describe { target, name } => self.describe(target, &name).await,
            Message::Execute { portal, max_rows } => {
                Box::pin(self.execute(&portal, max_rows, last, inbox)).await
            }
            Message::Close { target, name } => {
                self.close(target, &name);
                Ok(())
            }
            _ => self.flush().await,
        }
    }

    pub(crate) async fn ready(&mut self) -> Step {
        self.skipping = false;
        self.in_batch = false;
        let status = self.session.status();
        if status == TransactionStatus::Idle {
            // Portals end with their transaction.
            self.portals.clear();
        }
        self.output.ready(status);
        self.flush().await
    }

    /// Runs a bound statement. `last` is set if a Sync follows it.
    pub(crate) async fn run_prepared(
        &mut self,
        prepared: &Arc<Prepared>,
        params: &[crdb_sql::Datum],
        last: bool,
    ) -> Step<(ExecResult, Rows)> {
        self.guard.flag.reset();
        let flag = self.guard.flag.clone();
        let answer =
            self.guard.run(self.session.execute_streaming(prepared, params, &flag, last)).await?;
        let (result, rows) = Rows::of(answer);
        self.answer = Some(self.output.buffer.len());
        self.aside(&result.notices, &result.parameters);
        self.effect(result.effect.clone())?;
        Ok((result, rows))
    }

    /// Sends notices and ParameterStatus messages.
    pub(crate) fn aside(&mut self, notices: &[crdb_sql::Notice], parameters: &[(String, String)]) {
        for notice in notices {
            self.output.notice(notice_fields(notice));
        }
        for (name, value) in parameters {
            self.output.parameter(name, value);
        }
    }

    /// Applies a statement's effect on prepared statements and portals.
    pub(crate) fn effect(&mut self, effect: Effect) -> Step {
        match effect {
            Effect::None => {}
            Effect::Deallocate(name) => {
                if self.statements.remove(&name).is_none() {
                    let message = format!("prepared statement \"{name}\" does not exist");
                    return Err(SqlError::new(SqlState::INVALID_STATEMENT_NAME, message).into());
                }
            }
            Effect::DeallocateAll => self.statements.clear(),
            Effect::DiscardAll => {
                self.statements.clear();
                self.portals.clear();
            }
        }
        Ok(())
    }
}
