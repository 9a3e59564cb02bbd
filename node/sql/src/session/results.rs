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

use std::collections::VecDeque;
use std::fmt;
use std::sync::{Arc, Weak};

use crdb_kv::Txn;
use crdb_value::{Result, Row, SqlError, SqlState};
use futures::future::BoxFuture;
use parking_lot::Mutex;

use super::run::retryable;
use super::timeout::StatementClock;
use super::{CancelFlag, ExecResult, Session};
use crate::activity::StatementText;
use crate::exec::{Cursor, RowBatch};
use crate::kv::retry_error;
use crate::memory::Account;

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
            Self::Partial(..) => Err(SqlError::internal("a part of a result is not all of it")),
        }
    }
}

/// A handle on the unread rows of a result. Dropping it stops the query.
#[derive(Debug)]
pub struct RemainingRows {
    left: SharedResult,
    text: StatementText,
    /// The statement's clock, which runs only while the client waits for rows.
    clock: Option<StatementClock>,
}

/// An open result, shared between its handle and its transaction. `None` once the transaction has
/// ended.
#[derive(Clone, Default)]
struct SharedResult(Arc<Mutex<Option<OpenResult>>>);

impl fmt::Debug for SharedResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SharedResult")
    }
}

impl RemainingRows {
    /// Keeps the statement listed and its timeout running.
    pub(super) fn keep_running(&mut self, clock: StatementClock) {
        self.clock = Some(clock);
    }

    /// Suspends the statement's timeout until the client asks for more rows.
    pub fn pause(&mut self) {
        self.clock = None;
    }

    /// Returns a future that completes with the error when the statement times out. The task that
    /// waits for the client to receive rows must watch it.
    #[must_use]
    pub fn overdue(&self) -> BoxFuture<'static, SqlError> {
        match &self.clock {
            Some(clock) => clock.over(),
            None => Box::pin(std::future::pending()),
        }
    }
}

/// A query that is not finished, with any rows that were buffered ahead of the client.
pub(super) struct OpenResult {
    /// The running query, or `None` once all rows are buffered.
    cursor: Option<Cursor>,
    held: VecDeque<RowBatch>,
    held_bytes: usize,
    /// The size in bytes of the batch that was returned last.
    out_bytes: usize,
    memory: Account,
    /// The error that ended the query, reported after the buffered rows.
    failed: Option<SqlError>,
}

impl OpenResult {
    pub(super) fn new(cursor: Cursor, memory: Account) -> Self {
        Self {
            cursor: Some(cursor),
            held: VecDeque::new(),
            held_bytes: 0,
            out_bytes: 0,
            memory,
            failed: None,
        }
    }

    /// Returns the next batch, whose memory stays reserved until the following call.
    async fn next(&mut self, kv: &mut Option<Txn>) -> Result<Option<RowBatch>> {
        let next = self.take(kv).await?;
        self.out_bytes = next.as_ref().map_or(0, |batch| batch.bytes);
        self.memory.cover(self.held_bytes + self.out_bytes)?;
        Ok(next)
    }

    async fn take(&mut self, kv: &mut Option<Txn>) -> Result<Option<RowBatch>> {
        if let Some(batch) = self.held.pop_front() {
            self.held_bytes -= batch.bytes;
            return Ok(Some(batch));
        }
        match (&mut self.cursor, self.failed.take()) {
            (_, Some(error)) => Err(error),
            (Some(cursor), None) => cursor.next(kv).await,
            (None, None) => Ok(None),
        }
    }

    /// Reads and buffers all remaining rows. An error is saved for the caller that fetches them.
    async fn hold(&mut self, kv: &mut Option<Txn>) {
        let Some(mut cursor) = self.cursor.take() else { return };
        let failed = loop {
            match cursor.next(kv).await {
                Ok(None) => return,
                Ok(Some(batch)) => {
                    self.held_bytes += batch.bytes;
                    if let Err(error) = self.memory.cover(self.held_bytes + self.out_bytes) {
                        (self.held, self.held_bytes) = (VecDeque::new(), 0);
                        drop(self.memory.cover(self.out_bytes));
                        break error.with_detail(
                            "What is left of an open result is held when its transaction writes.",
                        );
                    }
                    self.held.push_back(batch);
                }
                Err(error) => break error,
            }
        };
        self.failed = Some(failed);
    }
}

/// The open results of a transaction.
#[derive(Default)]
pub(super) struct OpenResults(Vec<Weak<Mutex<Option<OpenResult>>>>);

impl OpenResults {
    fn add(&mut self, left: OpenResult) -> SharedResult {
        let shared = SharedResult(Arc::new(Mutex::new(Some(left))));
        self.0.retain(|known| known.strong_count() > 0);
        self.0.push(Arc::downgrade(&shared.0));
        shared
    }

    /// Closes all open results.
    pub(super) fn close(&mut self) {
        for shared in self.0.drain(..).filter_map(|known| known.upgrade()) {
            let left = shared.lock().take();
            drop(left);
        }
    }
}

impl Drop for OpenResults {
    fn drop(&mut self) {
        self.close();
    }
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
        Ok(RemainingRows { left: open.results.add(left), text, clock: None })
    }

    /// Returns the next rows of a result, or `None` at its end. An error, or dropping the future,
    /// closes the result and fails the statement as for [`Self::execute`].
    pub async fn fetch(
        &mut self,
        rest: &mut RemainingRows,
        cancel: &CancelFlag,
    ) -> Result<Option<Vec<Row>>> {
        let Some(mut left) = rest.left.0.lock().take() else {
            return Err(SqlError::new(
                SqlState::INVALID_CURSOR_NAME,
                "the transaction of the portal has ended",
            ));
        };
        let clock = match rest.clock.take() {
            Some(clock) => clock,
            None => {
                self.start_clock(self.list_statement(rest.text.clone(), false), self.time_limit())
            }
        };
        let limit = clock.left().map(|limit| self.start(limit));
        let kv = &mut self.open_transaction()?.kv;
        let next = Box::pin(async {
            cancel.check()?;
            left.next(kv).await
        });
        let next = match limit {
            None => next.await,
            Some(limit) => limit.enforce(cancel, next).await,
        };
        match next {
            Ok(batch) => {
                *rest.left.0.lock() = Some(left);
                rest.clock = Some(clock);
                let changed = self.apply_set_config().await?;
                self.pending_parameters.extend(changed);
                Ok(batch.map(|batch| batch.rows))
            }
            Err(error) => {
                let error = self.after_first_rows(error);
                self.fail().await;
                Err(error)
            }
        }
    }

    /// Turns a retryable error into 40001, because the client has already received rows.
    fn after_first_rows(&mut self, error: SqlError) -> SqlError {
        if !retryable(&error) {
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
            left.hold(&mut open.kv).await;
            *shared.lock() = Some(left);
            cancel.check()?;
        }
        Ok(())
    }
}
