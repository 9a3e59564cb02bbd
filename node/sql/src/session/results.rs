//! Streaming of results that exceed the results buffer: the first rows go to the client while the
//! query still runs.
//!
//! ```text
//! execute_streaming ─▶ a Cursor fills the buffer ─┬─ it ended: Execution::Complete, can be retried
//!                                                 └─ it is full: Execution::Partial, RemainingRows
//! RemainingRows ─▶ fetch, fetch, ... ─▶ None;  an error fails the transaction as in any statement
//! ```
//!
//! The query stays open within its transaction, alongside other open queries and later statements.
//! The caller that fetches the rows owns the query, and the transaction tracks it. An autocommit
//! query becomes an implicit transaction, which ends with [`Session::finish`].
//!
//! Invariants:
//! 1. A result shows the data as of the start of its statement. The remaining rows are read and
//!    buffered before the transaction writes, rolls back to a savepoint, or (under READ COMMITTED)
//!    begins another statement.
//! 2. Once the client has rows that are not in the replay log, the transaction is never retried
//!    automatically. The client must retry after a conflict.
//! 3. When the transaction ends or fails, its open results are closed and their memory is released.
//!    Those of cursors survive a failure if there is a savepoint to return to.

use std::sync::Weak;

use crdb_sql_plan::named::CursorDesc;
use crdb_sql_runtime::activity::StatementText;
use crdb_sql_runtime::kv::retry_error;
use crdb_sql_runtime::statement_stats::Measurement;
use crdb_value::{Result, Row, SqlError, SqlState};
use futures::future::BoxFuture;

use super::cursor_rows::Movement;
use super::open_result::{OpenResult, SharedResult};
use super::timeout::StatementClock;
use super::txn::is_retryable;
use super::{CancelFlag, ExecResult, Session};

/// The outcome of a statement whose result may be streamed.
#[derive(Debug)]
#[must_use]
pub enum Execution {
    /// The whole result.
    Complete(ExecResult),
    /// The first rows of a query, with a command tag that counts only these. [`Session::fetch`]
    /// returns the others.
    Partial(ExecResult, RemainingRows),
}

impl Execution {
    /// Unwraps the result of a statement that ran with an unlimited buffer.
    pub(super) fn into_complete(self) -> Result<ExecResult> {
        match self {
            Self::Complete(result) => Ok(result),
            Self::Partial(..) => {
                Err(SqlError::internal("expected a complete result, got a partial one"))
            }
        }
    }
}

/// A handle on the unread rows of a result. Dropping it stops the query.
#[derive(Debug)]
pub struct RemainingRows {
    source: RowSource,
    text: StatementText,
    /// The statement's clock, which runs only while the client waits for rows.
    clock: Option<StatementClock>,
    /// The execution, which ends with the last row.
    measured: Option<Measurement>,
}

/// The origin of a result's unread rows.
#[derive(Debug)]
pub(super) enum RowSource {
    Query(SharedResult),
    /// The rest of a FETCH.
    Cursor(Weak<CursorDesc>, Movement),
}

impl RemainingRows {
    pub(super) fn new(source: RowSource, text: StatementText) -> Self {
        Self { source, text, clock: None, measured: None }
    }

    pub(super) fn into_source(self) -> RowSource {
        self.source
    }

    /// Keeps the statement listed and measured, and its timeout running.
    pub(super) fn keep_running(&mut self, clock: StatementClock, measured: Option<Measurement>) {
        (self.clock, self.measured) = (Some(clock), measured);
    }

    /// Suspends the statement's timeout until the client asks for more rows.
    pub fn pause(&mut self) {
        self.clock = None;
    }

    /// Returns a future that completes with the error when the statement times out. The task that
    /// waits for the client to receive rows must watch it.
    pub fn wait_for_timeout(&self) -> BoxFuture<'static, SqlError> {
        match &self.clock {
            Some(clock) => clock.expired(),
            None => Box::pin(std::future::pending()),
        }
    }
}

fn closed_error() -> SqlError {
    SqlError::new(SqlState::INVALID_CURSOR_NAME, "the transaction of the portal has ended")
}

impl Session {
    /// Registers an unfinished query as an open result of the transaction.
    pub(super) fn register_result(
        &mut self,
        left: OpenResult,
        text: StatementText,
    ) -> Result<RemainingRows> {
        let open = self.open_transaction()?;
        // Streamed rows are not logged, so a replay could not verify them.
        open.log = None;
        Ok(RemainingRows::new(RowSource::Query(open.results.add(left)), text))
    }

    /// Returns the next rows of a result, or `None` at its end. An error, or dropping the future,
    /// closes the result and fails the statement as for [`Self::execute`].
    pub async fn fetch(
        &mut self,
        rest: &mut RemainingRows,
        cancel: &CancelFlag,
    ) -> Result<Option<Vec<Row>>> {
        let is_open = match &rest.source {
            RowSource::Query(shared) => shared.0.lock().is_some(),
            RowSource::Cursor(cursor, _) => cursor.strong_count() > 0,
        };
        if !is_open {
            return Err(closed_error());
        }
        let clock = match rest.clock.take() {
            Some(clock) => clock,
            None => self
                .start_clock(self.register_statement(rest.text.clone(), false), self.time_limit()),
        };
        let limit = clock.time_remaining().map(|limit| self.start(limit));
        // An error or a cancellation drops it as failed.
        let mut measured = rest.measured.take();
        measured.iter_mut().for_each(|it| it.failed = true);
        let next = Box::pin(self.next_rows(&mut rest.source, cancel));
        let next = match limit {
            None => next.await,
            Some(limit) => limit.enforce(cancel, next).await,
        };
        match next {
            Ok(rows) => {
                rest.clock = Some(clock);
                if let Some(measured) = &mut measured {
                    measured.rows += rows.as_ref().map_or(0, Vec::len) as u64;
                    measured.failed = false;
                }
                rest.measured = measured.filter(|_| rows.is_some());
                let changed = self.apply_set_config().await?;
                self.pending_parameters.extend(changed);
                Ok(rows)
            }
            Err(error) => {
                self.audit_refusal(&error);
                let error = self.end_retries(error);
                self.fail().await;
                Err(error)
            }
        }
    }

    async fn next_rows(
        &mut self,
        source: &mut RowSource,
        cancel: &CancelFlag,
    ) -> Result<Option<Vec<Row>>> {
        cancel.check()?;
        match source {
            RowSource::Query(shared) => {
                let mut left = shared.0.lock().take().ok_or_else(closed_error)?;
                let batch = left.next(&mut self.open_transaction()?.kv).await?;
                *shared.0.lock() = Some(left);
                Ok(batch.map(|batch| batch.rows))
            }
            RowSource::Cursor(cursor, movement) => {
                let (cursor, mut rows) = (cursor.upgrade().ok_or_else(closed_error)?, Vec::new());
                self.move_cursor(&cursor.name, movement, Some(&mut rows), cancel).await?;
                Ok((!rows.is_empty()).then_some(rows))
            }
        }
    }

    /// Turns a retryable error into 40001, where a retry is impossible, as after rows were sent.
    pub(super) fn end_retries(&mut self, error: SqlError) -> SqlError {
        if !is_retryable(&error) {
            return error;
        }
        if let Some(open) = &mut self.txn {
            open.doomed = Some(error.message.clone());
        }
        retry_error(&error.message)
    }

    /// Buffers the remaining rows of all open results, before the transaction does something that
    /// they must not see.
    pub(super) async fn buffer_results(&mut self, cancel: &CancelFlag) -> Result<()> {
        let Some(open) = &mut self.txn else { return Ok(()) };
        for shared in open.results.0.iter().filter_map(Weak::upgrade) {
            let Some(mut left) = shared.lock().take() else { continue };
            left.buffer_remaining(&mut open.kv).await;
            *shared.lock() = Some(left);
            cancel.check()?;
        }
        Ok(())
    }
}
