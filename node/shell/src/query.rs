//! A minimal SQL client for CLI commands that run statements on the user's behalf. Results are
//! text.

use std::io::{self, Write as _};

use crate::interrupt::Interrupt;
use crate::render::Cell;
use crate::run::connect_retrying;
use crate::target::Target;
use crate::wire::{Connection, Event, NO_COPY_DATA};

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
}

impl QueryError {
    fn new(message: impl Into<String>) -> Self {
        Self { message: message.into(), hint: None }
    }
}

/// A SQL session for a CLI command.
#[derive(Debug)]
pub struct Client(Connection);

impl Client {
    /// Connects. If the node does not serve SQL yet, says so on standard error and retries.
    ///
    /// # Errors
    /// The server is unreachable or refuses the login.
    pub async fn connect(target: &Target) -> Result<Self, QueryError> {
        let mut err: Box<dyn io::Write + Send> = Box::new(io::stderr());
        match connect_retrying(&mut target.clone(), &Interrupt::Signal, &mut err).await {
            Ok(Ok(connection)) => Ok(Self(connection)),
            Ok(Err(error)) => {
                let text = error.report();
                let (message, hint) = match text.split_once("\nHINT: ") {
                    Some((message, hint)) => (message, Some(hint.to_owned())),
                    None => (text.as_str(), None),
                };
                let message = message.trim_start_matches("ERROR: ").to_owned();
                Err(QueryError { message, hint })
            }
            Err(stop) => Err(QueryError::new(stop.to_string())),
        }
    }

    /// Runs one statement, and prints its notices to standard error.
    ///
    /// # Errors
    /// The statement failed, or the connection was lost, in which case its outcome is unknown.
    pub async fn run(&mut self, statement: &str) -> Result<QueryResult, QueryError> {
        let lost = |error: io::Error| QueryError::new(format!("the connection was lost: {error}"));
        self.0.send(statement).await.map_err(lost)?;
        let mut result = QueryResult::default();
        let mut failed = None;
        loop {
            match self.0.next().await.map_err(lost)? {
                Event::Row(row) => result.rows.push(row),
                Event::Complete(tag) => result.tag = tag,
                Event::Error(error) => {
                    failed = Some(QueryError { message: error.message, hint: error.hint });
                }
                // A failure to write to stderr cannot be reported.
                Event::Notice(notice) => writeln!(io::stderr(), "{notice}").unwrap_or_default(),
                Event::CopyIn => self.0.copy_fail(NO_COPY_DATA).map_err(lost)?,
                Event::Columns(_) | Event::Empty | Event::CopyData(_) => {}
                Event::Ready => return failed.map_or(Ok(result), Err),
            }
        }
    }
}
