//! Interruption of a running statement by cancellation, disconnection or shutdown.

use std::future::Future;
use std::io;
use std::pin::pin;

use crdb_sql::{CancelFlag, SqlError, SqlState, WriteFlag};

use crate::report::{Fatal, shutting_down};
use crate::signals::{Signal, Signals};

/// An error that interrupts the worker.
#[derive(Debug)]
pub(crate) enum WorkerError {
    /// The statement failed, and the session continues.
    Sql(SqlError),
    /// The session ends with this error to the client.
    Fatal(Fatal),
    /// The client disconnected or sent Terminate.
    Disconnected,
    /// Reading or writing the stream failed.
    Io(io::Error),
}

impl From<SqlError> for WorkerError {
    fn from(error: SqlError) -> WorkerError {
        WorkerError::Sql(error)
    }
}

impl From<io::Error> for WorkerError {
    fn from(error: io::Error) -> WorkerError {
        WorkerError::Io(error)
    }
}

pub(crate) type WorkerResult<T = ()> = Result<T, WorkerError>;

/// The signals that can interrupt a statement.
#[derive(Clone)]
pub(crate) struct Interrupts {
    /// Set when the statement or the session is cancelled.
    pub(crate) flag: CancelFlag,
    pub(crate) write: WriteFlag,
    pub(crate) signals: Signals,
}

impl Interrupts {
    /// Runs a statement until it ends or is interrupted. Waits for a write in flight, because its
    /// result decides the statement's outcome. Pin a large `statement` first, or it is stored
    /// twice.
    pub(crate) async fn run<T>(
        &self,
        statement: impl Future<Output = Result<T, SqlError>>,
    ) -> WorkerResult<T> {
        let mut statement = pin!(statement);
        let end = tokio::select! {
            biased;
            result = &mut statement => return self.map_statement_result(result),
            () = self.flag.cancelled() => self.cancelled(),
            () = self.signals.raised(Signal::Closed) => WorkerError::Disconnected,
            () = self.signals.raised(Signal::Stopping) => WorkerError::Fatal(shutting_down()),
        };
        self.flag.cancel();
        if !self.write.in_flight() {
            return Err(end);
        }
        match statement.await {
            // The statement saw the same cancellation and had no effect.
            Err(error) if error.code == SqlState::QUERY_CANCELED => Err(end),
            result => self.map_statement_result(result),
        }
    }

    /// Converts a statement's result. The error of a cancelled session becomes fatal.
    fn map_statement_result<T>(&self, result: Result<T, SqlError>) -> WorkerResult<T> {
        result.map_err(|error| {
            let closed = self.flag.is_closed() && error.code == SqlState::ADMIN_SHUTDOWN;
            if closed { WorkerError::Fatal(Fatal(error)) } else { WorkerError::Sql(error) }
        })
    }

    /// Fails if sending a result must stop. Cancelling a query does not cut off a committed result,
    /// because the client would believe that the statement had no effect.
    pub(crate) fn check(&self, committed: bool) -> WorkerResult {
        let stop = self.flag.is_closed() || (self.flag.is_cancelled() && !committed);
        if stop { Err(self.cancelled()) } else { Ok(()) }
    }

    /// Returns the error for a set cancel flag, which is fatal if the whole session was cancelled.
    pub(crate) fn cancelled(&self) -> WorkerError {
        let error = self.flag.error();
        if self.flag.is_closed() {
            WorkerError::Fatal(Fatal(error))
        } else {
            WorkerError::Sql(error)
        }
    }
}
