//! A minimal client for the PostgreSQL wire protocol.
//!
//! It uses only the simple query protocol, so every value is text. It is built directly on the
//! message types of `postgres-protocol`, because a shell shows what drivers hide: command tags,
//! column types, notices and the transaction state.
//!
//! It is not a driver: it runs one statement at a time, and has no prepared statements and no TLS
//! yet.
//!
//! Invariants:
//! 1. [`Connection::next`] is cancel-safe: dropping it loses no byte.
//! 2. After an I/O error or a malformed message, the connection returns only errors, and never a
//!    late response to an earlier statement.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use bytes::{Buf as _, BytesMut};
use postgres_protocol::message::backend::{self, DataRowBody, ErrorFields, Message};
use postgres_protocol::message::frontend;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::render::{Cell, Column};
use crate::target::Target;

/// The longest message accepted from a server. A longer one indicates a corrupt stream.
const MESSAGE_BYTES_MAX: i32 = 1 << 30;

/// The SQLSTATE of a server that runs but does not serve SQL yet.
const CANNOT_CONNECT_NOW: &str = "57P03";

/// The reason for failing a COPY for which the caller has no rows.
pub(crate) const NO_COPY_DATA: &str = "the shell has no data for this statement";

/// An error or notice as the server sent it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct ServerMessage {
    /// `ERROR`, `NOTICE` and so on.
    pub severity: String,
    /// SQLSTATE.
    pub code: String,
    /// The primary message.
    pub message: String,
    /// Optional details.
    pub detail: Option<String>,
    /// A suggested remedy.
    pub hint: Option<String>,
    /// The location of the error, such as the line of a COPY.
    pub context: Option<String>,
}

impl ServerMessage {
    fn read(mut fields: ErrorFields<'_>) -> io::Result<Self> {
        use fallible_iterator::FallibleIterator as _;
        let mut result = Self::default();
        while let Some(field) = fields.next()? {
            let text = String::from_utf8_lossy(field.value_bytes()).into_owned();
            match field.type_() {
                // The unlocalised severity comes after the localised one and replaces it.
                b'S' | b'V' => result.severity = text,
                b'C' => result.code = text,
                b'M' => result.message = text,
                b'D' => result.detail = Some(text),
                b'H' => result.hint = Some(text),
                b'W' => result.context = Some(text),
                _ => {}
            }
        }
        Ok(result)
    }
}

impl std::fmt::Display for ServerMessage {
    /// Prints one line per field; errors carry their SQLSTATE, notices do not.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}: {}", self.severity, self.message)?;
        if matches!(self.severity.as_str(), "ERROR" | "FATAL" | "PANIC") && !self.code.is_empty() {
            write!(f, "\nSQLSTATE: {}", self.code)?;
        }
        if let Some(detail) = &self.detail {
            write!(f, "\nDETAIL: {detail}")?;
        }
        if let Some(hint) = &self.hint {
            write!(f, "\nHINT: {hint}")?;
        }
        if let Some(context) = &self.context {
            write!(f, "\nCONTEXT: {context}")?;
        }
        Ok(())
    }
}

/// The error for a failed connection attempt.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ConnectError {
    /// The TCP connection failed.
    #[error("cannot connect to {address}: {}", describe_io_error(error))]
    Unreachable { address: String, error: io::Error },
    /// The login did not finish within the connect timeout.
    #[error("cannot connect to {address}: no answer within {timeout:?}")]
    Timeout { address: String, timeout: Duration },
    /// The server refused the login.
    #[error("{0}")]
    Refused(Box<ServerMessage>),
    /// The server requires credentials.
    #[error(
        "the server at {address} asks for {method}; this version logs in only to clusters started with --insecure"
    )]
    Authentication {
        address: String,
        /// The authentication method that the server requested.
        method: &'static str,
    },
    /// The server does not speak the PostgreSQL protocol.
    #[error("the server at {address} does not speak the PostgreSQL protocol: {error}")]
    Protocol { address: String, error: io::Error },
}

impl ConnectError {
    /// Whether the server reported that it does not serve SQL yet, as before initialization.
    #[must_use]
    pub(crate) fn is_not_ready(&self) -> bool {
        matches!(self, Self::Refused(message) if message.code == CANNOT_CONNECT_NOW)
    }
}

/// Formats an I/O error without the OS error number.
fn describe_io_error(error: &io::Error) -> String {
    match error.kind() {
        io::ErrorKind::ConnectionRefused => "connection refused".to_owned(),
        io::ErrorKind::TimedOut => "timed out".to_owned(),
        io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset => {
            "the server closed the connection".to_owned()
        }
        _ => error.to_string(),
    }
}

/// State of the session's transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum TransactionState {
    /// No transaction block.
    #[default]
    Idle,
    /// Inside a transaction block.
    Open,
    /// Inside a transaction block that only ROLLBACK can end.
    Failed,
}

/// A response from the server to the running statement.
#[derive(Debug)]
pub(crate) enum Event {
    /// A result set begins.
    Columns(Vec<Column>),
    /// A row of the current result set.
    Row(Vec<Cell>),
    /// A statement ended, with its command tag.
    Complete(String),
    /// The statement was empty.
    Empty,
    /// The statement failed.
    Error(ServerMessage),
    /// A notice, at any time.
    Notice(ServerMessage),
    /// The server waits for data of `COPY ... FROM STDIN`, and all earlier data has been sent.
    CopyIn,
    /// Data of `COPY ... TO STDOUT`.
    CopyData(bytes::Bytes),
    /// The server waits for the next statement.
    Ready,
}

/// The key for cancelling the statement that runs on a connection.
#[derive(Debug, Clone, Copy)]
pub(crate) struct CancelKey {
    address: SocketAddr,
    process_id: i32,
    secret_key: i32,
}

impl CancelKey {
    /// Sends a cancel request. Its effect, if any, shows as an error on the original connection.
    ///
    /// # Errors
    ///
    /// The request cannot be delivered.
    pub(crate) async fn cancel(self) -> io::Result<()> {
        let mut stream = TcpStream::connect(self.address).await?;
        let mut request = BytesMut::new();
        frontend::cancel_request(self.process_id, self.secret_key, &mut request);
        stream.write_all(&request).await?;
        // The server closes the stream once it has processed the request.
        let mut rest = [0; 16];
        while stream.read(&mut rest).await? > 0 {}
        Ok(())
    }
}

/// A session with a server.
#[derive(Debug)]
pub(crate) struct Connection {
    stream: TcpStream,
    received: BytesMut,
    /// The unsent messages, of which the first may be partly sent.
    outgoing: BytesMut,
    /// Whether a `COPY ... FROM STDIN` is accepting data.
    copying: bool,
    parameters: BTreeMap<String, String>,
    cancel_key: Option<CancelKey>,
    transaction: TransactionState,
    broken: bool,
}

impl Connection {
    /// Connects and logs in. Also returns the notices received during the login.
    ///
    /// # Errors
    ///
    /// The connection fails or times out, or the server refuses the login.
    pub(crate) async fn open(target: &Target) -> Result<(Self, Vec<ServerMessage>), ConnectError> {
        let timeout = target.connect_timeout;
        let opened = tokio::time::timeout(timeout, Self::connect(target)).await;
        opened.unwrap_or_else(|_| Err(ConnectError::Timeout { address: target.address(), timeout }))
    }

    async fn connect(target: &Target) -> Result<(Self, Vec<ServerMessage>), ConnectError> {
        let address = target.address();
        let unreachable = |error| ConnectError::Unreachable { address: address.clone(), error };
        let stream =
            TcpStream::connect((target.host.as_str(), target.port)).await.map_err(unreachable)?;
        stream.set_nodelay(true).map_err(unreachable)?;
        let peer = stream.peer_addr().map_err(unreachable)?;
        let mut connection = Self {
            stream,
            received: BytesMut::with_capacity(16 * 1024),
            outgoing: BytesMut::new(),
            copying: false,
            parameters: BTreeMap::new(),
            cancel_key: None,
            transaction: TransactionState::Idle,
            broken: false,
        };
        let notices = connection.log_in(target, peer).await?;
        Ok((connection, notices))
    }

    async fn log_in(
        &mut self,
        target: &Target,
        peer: SocketAddr,
    ) -> Result<Vec<ServerMessage>, ConnectError> {
        // Invalid data means that another service listens there. Other errors may be transient.
        let protocol = |error: io::Error| match error.kind() {
            io::ErrorKind::InvalidData | io::ErrorKind::InvalidInput => {
                ConnectError::Protocol { address: target.address(), error }
            }
            _ => ConnectError::Unreachable { address: target.address(), error },
        };
        let mut parameters = vec![
            ("user", target.user.as_str()),
            ("database", target.database.as_str()),
            ("application_name", target.application_name.as_str()),
            ("client_encoding", "UTF8"),
        ];
        if let Some(options) = &target.options {
            parameters.push(("options", options));
        }
        let mut startup = BytesMut::new();
        frontend::startup_message(parameters, &mut startup).map_err(protocol)?;
        self.stream.write_all(&startup).await.map_err(protocol)?;

        let mut notices = Vec::new();
        loop {
            let authentication =
                |method| Err(ConnectError::Authentication { address: target.address(), method });
            match self.receive().await.map_err(protocol)? {
                Message::AuthenticationOk => {}
                Message::AuthenticationCleartextPassword
                | Message::AuthenticationMd5Password(_)
                | Message::AuthenticationSasl(_) => return authentication("a password"),
                Message::AuthenticationGss
                | Message::AuthenticationKerberosV5
                | Message::AuthenticationSspi
                | Message::AuthenticationScmCredential => {
                    return authentication("an unsupported authentication method");
                }
                Message::BackendKeyData(body) => {
                    self.cancel_key = Some(CancelKey {
                        address: peer,
                        process_id: body.process_id(),
                        secret_key: body.secret_key(),
                    });
                }
                Message::ParameterStatus(body) => self.set_parameter(&body).map_err(protocol)?,
                Message::NoticeResponse(body) => {
                    notices.push(ServerMessage::read(body.fields()).map_err(protocol)?);
                }
                Message::ErrorResponse(body) => {
                    let message = ServerMessage::read(body.fields()).map_err(protocol)?;
                    return Err(ConnectError::Refused(Box::new(message)));
                }
                Message::ReadyForQuery(body) => {
                    self.transaction = transaction_state(body.status());
                    return Ok(notices);
                }
                _ => return Err(protocol(unexpected("login"))),
            }
        }
    }

    /// Sends a statement. [`Self::next`] returns its responses, ending with [`Event::Ready`].
    ///
    /// # Errors
    ///
    /// The connection is lost, or the text contains a zero byte.
    pub(crate) async fn send(&mut self, statement: &str) -> io::Result<()> {
        self.check()?;
        let mut message = BytesMut::new();
        frontend::query(statement, &mut message)?;
        // A failed COPY may have left a message partly sent.
        let mut messages = self.outgoing.split().chain(message);
        let sent = self.stream.write_all_buf(&mut messages).await;
        self.broken |= sent.is_err();
        sent
    }

    /// Queues data of a COPY; [`Self::next`] sends it and then returns [`Event::CopyIn`] again.
    pub(crate) fn copy_data(&mut self, data: &[u8]) -> io::Result<()> {
        frontend::CopyData::new(data)?.write(&mut self.outgoing);
        Ok(())
    }

    /// Queues the end of a COPY's data.
    pub(crate) fn copy_done(&mut self) {
        self.copying = false;
        frontend::copy_done(&mut self.outgoing);
    }

    /// Aborts a COPY that is still accepting data. The server's error repeats `reason`.
    pub(crate) fn copy_fail(&mut self, reason: &str) -> io::Result<()> {
        if std::mem::take(&mut self.copying) {
            frontend::copy_fail(&reason.replace('\0', " "), &mut self.outgoing)?;
        }
        Ok(())
    }

    /// Sends the queued messages. Returns true when all are sent, or false as soon as the server
    /// sends something.
    async fn flush(&mut self) -> io::Result<bool> {
        let (mut reader, mut writer) = self.stream.split();
        while self.received.is_empty() {
            if self.outgoing.is_empty() {
                return Ok(true);
            }
            tokio::select! {
                biased;
                read = reader.read_buf(&mut self.received) => if read? == 0 { break },
                written = writer.write_buf(&mut self.outgoing) => { written?; },
            }
        }
        Ok(false)
    }

    /// Waits for the server's next response.
    ///
    /// # Errors
    ///
    /// The connection is lost, or the server violates the protocol.
    pub(crate) async fn next(&mut self) -> io::Result<Event> {
        self.check()?;
        let event = self.next_event().await;
        self.broken |= event.is_err();
        event
    }

    async fn next_event(&mut self) -> io::Result<Event> {
        loop {
            if !self.outgoing.is_empty() && self.flush().await? && self.copying {
                return Ok(Event::CopyIn);
            }
            return Ok(match self.receive().await? {
                Message::RowDescription(body) => Event::Columns(read_columns(&body)?),
                Message::DataRow(body) => Event::Row(read_cells(&body)?),
                Message::CommandComplete(body) => Event::Complete(body.tag()?.to_owned()),
                Message::EmptyQueryResponse => Event::Empty,
                Message::ErrorResponse(body) => {
                    self.copying = false;
                    Event::Error(ServerMessage::read(body.fields())?)
                }
                Message::NoticeResponse(body) => Event::Notice(ServerMessage::read(body.fields())?),
                Message::CopyData(body) => Event::CopyData(body.into_bytes()),
                Message::CopyInResponse(_) => {
                    self.copying = true;
                    Event::CopyIn
                }
                Message::ParameterStatus(body) => {
                    self.set_parameter(&body)?;
                    continue;
                }
                Message::CopyOutResponse(_)
                | Message::CopyDone
                | Message::NotificationResponse(_) => continue,
                Message::ReadyForQuery(body) => {
                    self.transaction = transaction_state(body.status());
                    Event::Ready
                }
                _ => return Err(unexpected("query")),
            });
        }
    }

    /// The key for cancel requests, if the server sent one.
    #[must_use]
    pub(crate) fn cancel_key(&self) -> Option<CancelKey> {
        self.cancel_key
    }

    /// State of the transaction after the last statement.
    #[must_use]
    pub(crate) fn transaction(&self) -> TransactionState {
        self.transaction
    }

    /// A parameter the server reported, such as `server_version`.
    #[must_use]
    pub(crate) fn parameter(&self, name: &str) -> Option<&str> {
        self.parameters.get(name).map(String::as_str)
    }

    /// Whether the connection is no longer usable.
    #[must_use]
    pub(crate) fn is_broken(&self) -> bool {
        self.broken
    }

    /// Marks the connection as unusable, for a caller that stops waiting for a pending response.
    pub(crate) fn abandon(&mut self) {
        self.broken = true;
    }

    /// Sends Terminate and closes the connection.
    pub(crate) async fn close(mut self) {
        frontend::terminate(&mut self.outgoing);
        // Errors do not matter, because the server may already be gone.
        if self.stream.write_all(&self.outgoing).await.is_ok() {
            self.stream.shutdown().await.unwrap_or_default();
        }
    }

    fn check(&self) -> io::Result<()> {
        if self.broken {
            return Err(io::Error::new(io::ErrorKind::NotConnected, "the connection is lost"));
        }
        Ok(())
    }

    fn set_parameter(&mut self, body: &backend::ParameterStatusBody) -> io::Result<()> {
        self.parameters.insert(body.name()?.to_owned(), body.value()?.to_owned());
        Ok(())
    }

    async fn receive(&mut self) -> io::Result<Message> {
        loop {
            if let Some(header) = backend::Header::parse(&self.received)?
                && header.len() > MESSAGE_BYTES_MAX
            {
                let text = format!("message too large: {} bytes", header.len());
                return Err(io::Error::new(io::ErrorKind::InvalidData, text));
            }
            if let Some(message) = Message::parse(&mut self.received)? {
                return Ok(message);
            }
            if self.stream.read_buf(&mut self.received).await? == 0 {
                let text = "the server closed the connection";
                return Err(io::Error::new(io::ErrorKind::UnexpectedEof, text));
            }
        }
    }
}

fn transaction_state(status: u8) -> TransactionState {
    match status {
        b'T' => TransactionState::Open,
        b'E' => TransactionState::Failed,
        _ => TransactionState::Idle,
    }
}

fn unexpected(place: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("unexpected message during {place}"))
}

fn read_columns(body: &backend::RowDescriptionBody) -> io::Result<Vec<Column>> {
    use fallible_iterator::FallibleIterator as _;
    body.fields().map(|field| Ok(Column::of_type(field.name(), field.type_oid()))).collect()
}

fn read_cells(body: &DataRowBody) -> io::Result<Vec<Cell>> {
    use fallible_iterator::FallibleIterator as _;
    let buffer = body.buffer();
    body.ranges()
        .map(|range| match range {
            None => Ok(None),
            Some(range) => match buffer.get(range) {
                Some(bytes) => Ok(Some(String::from_utf8_lossy(bytes).into_owned())),
                None => Err(io::Error::new(io::ErrorKind::InvalidData, "a cell exceeds its row")),
            },
        })
        .collect()
}
