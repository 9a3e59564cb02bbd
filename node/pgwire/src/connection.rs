//! One client connection: startup, then the task that reads the socket and polls the worker.

use std::collections::HashMap;
use std::future::poll_fn;
use std::sync::Arc;

use bytes::BytesMut;
use crdb_sql::{Session, SessionArgs, SqlError};
use pgwire::messages::startup::Authentication;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::time::timeout;
use tracing::debug;

use crate::inbox::Inbox;
use crate::interrupt::{Interrupts, WorkerError, WorkerResult};
use crate::latency::Latencies;
use crate::login::PendingSession;
use crate::output::Output;
use crate::report::{Fatal, error_fields, shutting_down};
use crate::retirement::Retirement;
use crate::server::PgServer;
use crate::signals::{Signal, Signals};
use crate::startup::{StartupError, StartupRequest, read_request};
use crate::worker::Worker;
use crate::writer::Writer;

impl PgServer {
    /// Serves one connection without authentication, until it closes. `peer` is the client address
    /// that its session shows.
    pub async fn serve<S>(&self, mut stream: S, peer: &str)
    where
        S: AsyncRead + AsyncWrite + Unpin + Send,
    {
        if let Some(pending) = self.read_startup(&mut stream, peer).await {
            self.serve_session(stream, pending, false, peer, &Retirement::default()).await;
        }
    }

    /// Reads a client's startup packets. Returns `None` if the connection needs nothing more: it
    /// has ended, was refused, or carried a cancel request.
    pub async fn read_startup<S>(&self, stream: &mut S, peer: &str) -> Option<PendingSession>
    where
        S: AsyncRead + AsyncWrite + Unpin + Send,
    {
        let (config, _counted) = (self.config, self.count_connection());
        let mut buffer = BytesMut::with_capacity(config.read_bytes);
        let request = read_request(stream, &mut buffer, config.startup_bytes_max);
        let request = tokio::select! {
            request = timeout(config.startup_timeout, request) => request,
            () = self.stopping.cancelled() => Ok(Err(shutting_down().into())),
        };
        let fatal = match request {
            Ok(Ok(StartupRequest::Session(startup))) => {
                return Some(PendingSession::new(startup, buffer, config.startup_bytes_max));
            }
            Ok(Ok(StartupRequest::Cancel { pid, key })) => {
                let found = self.cancel(pid, key).await;
                debug!(%peer, pid, found, "cancel request");
                return None;
            }
            Ok(Ok(StartupRequest::Disconnected)) => return None,
            Ok(Err(StartupError::Refused(fatal))) => fatal,
            Ok(Err(StartupError::Io(error))) => {
                debug!(%peer, %error, "SQL connection failed before its startup packet");
                return None;
            }
            Err(_) => Fatal::new("08006", "no startup packet arrived in time"),
        };
        self.refuse(stream, peer, &fatal.0).await;
        None
    }

    /// Sends a fatal error to a client that has no session, and closes the connection.
    pub async fn refuse<S>(&self, stream: &mut S, peer: &str, error: &SqlError)
    where
        S: AsyncRead + AsyncWrite + Unpin + Send,
    {
        debug!(%peer, reason = %error, "SQL client refused");
        let mut output = Output::default();
        output.error(error_fields(error, "FATAL"));
        let send_error = async {
            stream.write_all(&output.buffer).await?;
            stream.shutdown().await
        };
        match timeout(self.config.close_timeout, send_error).await {
            Ok(Ok(())) => linger(self, stream).await,
            Ok(Err(error)) => {
                debug!(%peer, %error, "SQL client disconnected before the startup error was sent")
            }
            Err(_) => debug!(%peer, "timed out sending the startup error to a SQL client"),
        }
    }

    /// Runs a session until it closes. `authenticated` is whether the client has proved to be its
    /// user, and `retirement` lets the caller end the session gracefully.
    pub async fn serve_session<S>(
        &self,
        mut stream: S,
        pending: PendingSession,
        authenticated: bool,
        peer: &str,
        retirement: &Retirement,
    ) where
        S: AsyncRead + AsyncWrite + Unpin + Send,
    {
        let _counted = self.count_connection();
        if self.is_draining() {
            return self.refuse(&mut stream, peer, &shutting_down().0).await;
        }
        let session = Box::pin(session(self, stream, pending, authenticated, peer, retirement));
        if let Err(WorkerError::Io(error)) = session.await {
            debug!(%peer, %error, "SQL connection failed");
        }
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
        () = tokio::time::sleep(server.config.close_timeout) => {}
        () = server.draining.cancelled() => {}
    }
}

/// Runs a session: completes the handshake, then runs the worker until it ends.
async fn session<S>(
    server: &PgServer,
    stream: S,
    pending: PendingSession,
    authenticated: bool,
    peer: &str,
    retirement: &Retirement,
) -> WorkerResult
where
    S: AsyncRead + AsyncWrite + Unpin + Send,
{
    let PendingSession { startup, buffer, mut output, .. } = pending;
    let (mut reader, writer) = tokio::io::split(stream);
    let signals = Signals::default();
    let registered = server.registry.register(startup.minor >= 2);
    let args = SessionArgs {
        user: startup.user,
        database: startup.database,
        client_address: peer.to_owned(),
        session_id: registered.pid.unsigned_abs().into(),
        settings: startup.settings,
        authenticated,
        internal: false,
    };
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
    let mut writer = Writer::new(writer, signals.clone(), &server.config);
    let session = match session {
        Ok(session) => session,
        Err(error) => {
            output.error(error_fields(&error, "FATAL"));
            return writer.close(&mut output).await;
        }
    };
    writer.flag = session.cancel_flag();
    registered.attach(session.cancel_flag());
    output.authentication(&Authentication::Ok);
    for (name, value) in session.parameters() {
        output.parameter(&name, &value);
    }
    output.backend_key_data(registered.pid, registered.key.clone());
    output.ready_for_query(session.status());
    let interrupts =
        Interrupts { flag: session.cancel_flag(), write: session.write_flag(), signals };
    let mut worker = Worker {
        server,
        retirement,
        session,
        output,
        writer,
        interrupts,
        unnamed: None,
        portals: HashMap::default(),
        latencies: Latencies::default(),
        skipping: false,
        in_batch: false,
        is_counted: false,
        result_offset: None,
    };
    let outcome = drive(&mut worker, &mut reader, &Inbox::new(buffer, server.config)).await;
    if outcome.is_ok() {
        linger(server, &mut reader).await;
    }
    outcome
}

/// Polls the worker until it ends, each time after updating its signals and its inbox.
async fn drive(
    worker: &mut Worker<'_, impl AsyncWrite + Unpin>,
    reader: &mut (impl AsyncRead + Unpin),
    inbox: &Inbox,
) -> WorkerResult {
    let (server, signals) = (worker.server, worker.interrupts.signals.clone());
    let mut watch = signals.watch([
        (&server.stopping, Signal::Stopping),
        (&server.draining, Signal::Draining),
        (&worker.retirement.requested, Signal::Retiring),
    ]);
    let mut working = Box::pin(worker.run(inbox));
    poll_fn(|cx| {
        watch(cx);
        if inbox.fill(reader, cx) {
            signals.raise(Signal::Closed);
        }
        let outcome = working.as_mut().poll(cx);
        if inbox.must_resume() {
            cx.waker().wake_by_ref();
        }
        outcome
    })
    .await
}
