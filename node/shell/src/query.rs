//! A minimal SQL client for CLI commands that run statements on the user's behalf. Parameters and
//! results are text.

use std::collections::HashMap;
use std::io::{self, Write as _};

use crate::connect::{ConnectError, connect};
use crate::interrupt::Interrupt;
use crate::render::Cell;
use crate::run::connect_retrying;
use crate::target::Target;
use crate::wire::{Connection, Event, NO_COPY_DATA, Parameter, TransactionState};

/// The size of a message with the data of a COPY.
const COPY_MESSAGE_BYTES: usize = 64 << 10;

/// The result of a statement.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct QueryResult {
    /// The rows.
    pub rows: Vec<Vec<Cell>>,
    /// The command tag, such as `CONFIGURE ZONE 1`.
    pub tag: String,
}

/// The error for a failed statement or connection.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct QueryError {
    /// The server's message, or the connection error.
    pub message: String,
    /// A suggested remedy.
    pub hint: Option<String>,
    /// The SQLSTATE, if the error came from the server.
    pub sqlstate: Option<String>,
}

impl QueryError {
    fn new(message: impl Into<String>) -> Self {
        Self { message: message.into(), hint: None, sqlstate: None }
    }

    fn lost(error: io::Error) -> Self {
        Self::new(format!("the connection was lost: {error}"))
    }

    fn of_connect(error: &ConnectError) -> Self {
        let text = error.report();
        let (message, hint) = match text.split_once("\nHINT: ") {
            Some((message, hint)) => (message, Some(hint.to_owned())),
            None => (text.as_str(), None),
        };
        let message = message.trim_start_matches("ERROR: ").to_owned();
        Self { message, hint, sqlstate: error.sqlstate().map(str::to_owned) }
    }
}

/// A SQL session for a CLI command. It prints the notices of statements to standard error.
#[derive(Debug)]
pub struct Client {
    connection: Connection,
    /// The name of each prepared statement, by its text.
    prepared: HashMap<&'static str, String>,
}

impl Client {
    fn new(connection: Connection) -> Self {
        Self { connection, prepared: HashMap::new() }
    }

    /// Connects. If the node does not serve SQL yet, says so on standard error and retries.
    ///
    /// # Errors
    /// The server is unreachable or refuses the login.
    pub async fn connect(target: &Target) -> Result<Self, QueryError> {
        let mut err: Box<dyn io::Write + Send> = Box::new(io::stderr());
        match connect_retrying(&mut target.clone(), &Interrupt::signal(), &mut err).await {
            Ok(Ok(connection)) => Ok(Self::new(connection)),
            Ok(Err(error)) => Err(QueryError::of_connect(&error)),
            Err(stop) => Err(QueryError::new(stop.to_string())),
        }
    }

    /// Connects without retries or notices, for a command that opens many sessions. A password that
    /// the user enters is kept in `target`.
    ///
    /// # Errors
    /// The server is unreachable or refuses the login.
    pub async fn connect_once(target: &mut Target) -> Result<Self, QueryError> {
        let opened = connect(target).await.map_err(|error| QueryError::of_connect(&error))?;
        Ok(Self::new(opened.0))
    }

    /// Runs one statement.
    ///
    /// # Errors
    /// The statement failed, or the connection was lost, in which case its outcome is unknown.
    pub async fn run(&mut self, statement: &str) -> Result<QueryResult, QueryError> {
        self.connection.send(statement).await.map_err(QueryError::lost)?;
        self.collect().await
    }

    /// Runs one statement, and passes each row to `on_row` instead of keeping it.
    ///
    /// # Errors
    /// As for [`Self::run`].
    pub async fn for_each_row(
        &mut self,
        statement: &str,
        on_row: impl FnMut(Vec<Cell>),
    ) -> Result<(), QueryError> {
        self.connection.send(statement).await.map_err(QueryError::lost)?;
        self.finish(None, on_row).await.map(drop)
    }

    /// Runs a statement with parameters. The session prepares it on its first use.
    ///
    /// # Errors
    /// As for [`Self::run`].
    pub async fn execute(
        &mut self,
        statement: &'static str,
        parameters: &[Parameter<'_>],
    ) -> Result<QueryResult, QueryError> {
        let name = match self.prepared.get(statement) {
            Some(name) => name,
            None => {
                let name = format!("s{}", self.prepared.len());
                self.connection.send_prepare(&name, statement).await.map_err(QueryError::lost)?;
                self.collect().await?;
                self.prepared.entry(statement).or_insert(name)
            }
        };
        self.connection.send_execute(name, parameters).await.map_err(QueryError::lost)?;
        self.collect().await
    }

    /// Runs a `COPY ... FROM STDIN` with `data`.
    ///
    /// # Errors
    /// As for [`Self::run`].
    pub async fn copy_in(&mut self, statement: &str, data: &[u8]) -> Result<(), QueryError> {
        self.connection.send(statement).await.map_err(QueryError::lost)?;
        self.finish(Some(data), drop).await.map(drop)
    }

    /// A parameter that the server reported, such as `server_version`.
    #[must_use]
    pub fn parameter(&self, name: &str) -> Option<&str> {
        self.connection.parameter(name)
    }

    /// Whether a transaction block is open or has failed.
    #[must_use]
    pub fn is_in_transaction(&self) -> bool {
        self.connection.transaction() != TransactionState::Idle
    }

    /// Whether the connection is lost.
    #[must_use]
    pub fn is_broken(&self) -> bool {
        self.connection.is_broken()
    }

    async fn collect(&mut self) -> Result<QueryResult, QueryError> {
        let mut rows = Vec::new();
        let tag = self.finish(None, |row| rows.push(row)).await?;
        Ok(QueryResult { rows, tag })
    }

    /// Reads the responses to a request, and returns its command tag.
    async fn finish(
        &mut self,
        copy_data: Option<&[u8]>,
        mut on_row: impl FnMut(Vec<Cell>),
    ) -> Result<String, QueryError> {
        let mut chunks = copy_data.map(|data| data.chunks(COPY_MESSAGE_BYTES));
        let (mut tag, mut failed) = (String::new(), None);
        loop {
            let event = match self.connection.next().await {
                Ok(event) => event,
                // A server that closes a session says why first.
                Err(error) => return Err(failed.unwrap_or_else(|| QueryError::lost(error))),
            };
            match event {
                Event::Row(row) => on_row(row),
                Event::Complete(completed) => tag = completed,
                Event::Error(error) => {
                    let sqlstate = Some(error.code);
                    failed =
                        Some(QueryError { message: error.message, hint: error.hint, sqlstate });
                }
                // A failure to write to stderr cannot be reported.
                Event::Notice(notice) => writeln!(io::stderr(), "{notice}").unwrap_or_default(),
                Event::CopyIn => match chunks.as_mut().map(Iterator::next) {
                    Some(Some(data)) => {
                        self.connection.copy_data(data).map_err(QueryError::lost)?
                    }
                    Some(None) => self.connection.copy_done(),
                    None => self.connection.copy_fail(NO_COPY_DATA).map_err(QueryError::lost)?,
                },
                Event::Columns(_) | Event::Empty | Event::CopyData(_) => {}
                Event::Ready => return failed.map_or(Ok(tag), Err),
            }
        }
    }
}
