//! A minimal client for the PostgreSQL wire protocol.
//!
//! It is built directly on the message types of `postgres-protocol`, because a shell shows what
//! drivers hide: command tags, column types, notices and the transaction state.
//!
//! It is not a driver: it runs one statement at a time, and every value and parameter is text.
//!
//! Invariants:
//! 1. [`Connection::next`] is cancel-safe: dropping it loses no byte.
//! 2. After an I/O error or a malformed message, the connection returns only errors, and never a
//!    late response to an earlier statement.

use std::collections::BTreeMap;
use std::fmt::{Display, Write as _};
use std::io;

use bytes::BytesMut;
use postgres_protocol::IsNull;
use postgres_protocol::message::backend::{self, DataRowBody, ErrorFields, Message};
use postgres_protocol::message::frontend::{self, BindError};
use tokio::io::AsyncWriteExt as _;

use crate::render::{Cell, Column};
use crate::transport::{self, CancelKey, Stream};

/// The longest message accepted from a server. A longer one indicates a corrupt stream.
const MESSAGE_BYTES_MAX: i32 = 1 << 30;

/// The reason for failing a COPY for which the caller has no rows.
pub(crate) const NO_COPY_DATA: &str = "the shell has no data for this statement";

/// A parameter of a prepared statement, which is sent as its text.
pub type Parameter<'a> = &'a (dyn Display + Sync);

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
    pub(crate) fn read(mut fields: ErrorFields<'_>) -> io::Result<Self> {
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

impl Display for ServerMessage {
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

/// A session with a server.
#[derive(Debug)]
pub(crate) struct Connection {
    stream: Stream,
    received: BytesMut,
    /// The unsent messages, of which the first may be partly sent.
    outgoing: BytesMut,
    /// Whether TLS may still buffer bytes that were taken from `outgoing`.
    needs_flush: bool,
    /// Whether a `COPY ... FROM STDIN` is accepting data.
    copying: bool,
    parameters: BTreeMap<String, String>,
    cancel_key: Option<CancelKey>,
    transaction: TransactionState,
    broken: bool,
}

impl Connection {
    /// Wraps a stream on which the login has not begun.
    pub(crate) fn new(stream: Stream) -> Self {
        Self {
            stream,
            received: BytesMut::with_capacity(16 * 1024),
            outgoing: BytesMut::new(),
            needs_flush: false,
            copying: false,
            parameters: BTreeMap::new(),
            cancel_key: None,
            transaction: TransactionState::Idle,
            broken: false,
        }
    }

    /// Sends encoded messages.
    pub(crate) async fn send_bytes(&mut self, bytes: &[u8]) -> io::Result<()> {
        let sent = transport::send(&mut self.stream, bytes).await;
        self.broken |= sent.is_err();
        sent
    }

    /// Sends a statement. [`Self::next`] returns its responses, ending with [`Event::Ready`].
    ///
    /// # Errors
    ///
    /// The connection is lost, or the text contains a zero byte.
    pub(crate) async fn send(&mut self, statement: &str) -> io::Result<()> {
        let mut message = BytesMut::new();
        frontend::query(statement, &mut message)?;
        self.send_request(message).await
    }

    /// Like [`Self::send`], but only prepares the statement. The server infers parameter types.
    pub(crate) async fn send_prepare(&mut self, name: &str, statement: &str) -> io::Result<()> {
        let mut message = BytesMut::new();
        frontend::parse(name, statement, [], &mut message)?;
        frontend::sync(&mut message);
        self.send_request(message).await
    }

    /// Like [`Self::send`], for the prepared statement `name`.
    pub(crate) async fn send_execute(
        &mut self,
        name: &str,
        parameters: &[Parameter<'_>],
    ) -> io::Result<()> {
        let as_text = |parameter: &Parameter<'_>, buffer: &mut BytesMut| {
            write!(buffer, "{parameter}")?;
            Ok(IsNull::No)
        };
        let mut message = BytesMut::new();
        let bound = frontend::bind("", name, [], parameters, as_text, [], &mut message);
        bound.map_err(|error| match error {
            BindError::Conversion(error) => io::Error::other(error),
            BindError::Serialization(error) => error,
        })?;
        frontend::execute("", 0, &mut message)?;
        frontend::sync(&mut message);
        self.send_request(message).await
    }

    async fn send_request(&mut self, message: BytesMut) -> io::Result<()> {
        self.check()?;
        // A failed COPY may have left a message partly sent.
        let mut messages = self.outgoing.split();
        messages.unsplit(message);
        self.send_bytes(&messages).await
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
        let (mut reader, mut writer) = tokio::io::split(&mut self.stream);
        while self.received.is_empty() {
            if self.outgoing.is_empty() && !self.needs_flush {
                return Ok(true);
            }
            let write = async {
                if self.outgoing.is_empty() {
                    writer.flush().await.map(|()| false)
                } else {
                    writer.write_buf(&mut self.outgoing).await.map(|_| true)
                }
            };
            tokio::select! {
                biased;
                read = transport::receive(&mut reader, &mut self.received) => read?,
                needs_flush = write => self.needs_flush = needs_flush?,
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
            let has_unsent = !self.outgoing.is_empty() || self.needs_flush;
            if has_unsent && self.flush().await? && self.copying {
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
                Message::ParseComplete
                | Message::BindComplete
                | Message::CopyOutResponse(_)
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
        self.cancel_key.clone()
    }

    pub(crate) fn set_cancel_key(&mut self, key: CancelKey) {
        self.cancel_key = Some(key);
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

    /// Makes the next statement open a new connection.
    pub(crate) fn mark_broken(&mut self) {
        self.broken = true;
        self.transaction = TransactionState::Idle;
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

    pub(crate) fn set_parameter(&mut self, body: &backend::ParameterStatusBody) -> io::Result<()> {
        self.parameters.insert(body.name()?.to_owned(), body.value()?.to_owned());
        Ok(())
    }

    /// Waits for the next message.
    pub(crate) async fn receive(&mut self) -> io::Result<Message> {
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
            transport::receive(&mut self.stream, &mut self.received).await?;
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

pub(crate) fn unexpected(place: &str) -> io::Error {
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
