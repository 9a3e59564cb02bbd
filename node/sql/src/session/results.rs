//! Results that are larger than what is held back: their first rows go to the client while the
//! query still runs.
//!
//! ```text
//! answer ─▶ Cursor fills the results buffer ─┬─ it ended: Answer::Whole, which can run again unseen
//!                                            └─ no room:  Answer::Begun, and a Rest
//! Rest ─▶ more, more, ... ─▶ None;  an error ends the transaction as that of any statement does
//! ```
//!
//! A query goes on as one of its transaction, beside others and beside further statements: what is
//! left of it belongs to the caller that asks for the rows, and the transaction knows of it. A
//! query that was alone in its transaction becomes an implicit transaction, which ends with
//! [`Session::finish`].
//!
//! Invariants:
//! 1. A result is what there was when its statement began. Before the transaction writes, takes
//!    something back, or (under READ COMMITTED) begins another statement, what is left is read and
//!    held.
//! 2. Once rows have gone that are not in the log of the transaction, it never runs again by
//!    itself: a race it loses then is the client's to repeat.
//! 3. When the transaction ends, or fails, its open results end with it, and their memory is free.

use std::collections::VecDeque;
use std::fmt;
use std::sync::{Arc, Weak};

use crdb_kv::Txn;
use crdb_value::{Result, Row, SqlError, SqlState};
use futures::future::BoxFuture;
use parking_lot::Mutex;

use super::run::retryable;
use super::time::Waiting;
use super::{CancelFlag, ExecResult, Session};
use crate::activity::Text;
use crate::exec::{Batch, Cursor};
use crate::kv::retry_error;
use crate::memory::Account;

/// The answer to a statement.
#[derive(Debug)]
#[must_use]
pub enum Answer {
    /// All of it is here.
    Whole(ExecResult),
    /// The first rows of a query are here, whose command tag counts them all. The others come by
    /// [`Session::more`].
    Begun(ExecResult, Rest),
}

impl Answer {
    /// The answer to a statement whose result was to be held whatever its size.
    pub(super) fn whole(self) -> Result<ExecResult> {
        match self {
            Self::Whole(result) => Ok(result),
            Self::Begun(..) => Err(SqlError::internal("a part of a result is not all of it")),
        }
    }
}

/// What is left of a result. Dropped, it is not read any further.
#[derive(Debug)]
pub struct Rest {
    left: Shared,
    text: Text,
    /// While the client waits for rows.
    waiting: Option<Waiting>,
}

/// None when the transaction has ended.
#[derive(Clone, Default)]
struct Shared(Arc<Mutex<Option<Left>>>);

impl fmt::Debug for Shared {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Shared")
    }
}

impl Rest {
    /// The statement runs on, and its time with it.
    pub(super) fn go_on(&mut self, waiting: Waiting) {
        self.waiting = Some(waiting);
    }

    /// Says that the client waits for no more rows, for now.
    pub fn pause(&mut self) {
        self.waiting = None;
    }

    /// Ends when the time of the statement is over, with the error that ends it. The task that
    /// waits for the client to take the rows watches it.
    #[must_use]
    pub fn overdue(&self) -> BoxFuture<'static, SqlError> {
        match &self.waiting {
            Some(waiting) => waiting.over(),
            None => Box::pin(std::future::pending()),
        }
    }
}

/// What is left of a query, and what of it was read ahead.
pub(super) struct Left {
    /// None once all is read.
    cursor: Option<Cursor>,
    held: VecDeque<Batch>,
    held_bytes: usize,
    /// Bytes of the rows that were handed out last.
    out_bytes: usize,
    memory: Account,
    /// Why it could not be read to its end; told behind the rows that are held.
    failed: Option<SqlError>,
}

impl Left {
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

    /// The next rows, which count as held until others are asked for.
    async fn next(&mut self, kv: &mut Option<Txn>) -> Result<Option<Batch>> {
        let next = self.take(kv).await?;
        self.out_bytes = next.as_ref().map_or(0, |batch| batch.bytes);
        self.memory.cover(self.held_bytes + self.out_bytes)?;
        Ok(next)
    }

    async fn take(&mut self, kv: &mut Option<Txn>) -> Result<Option<Batch>> {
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

    /// Reads what is left and holds it. What goes wrong is for the caller that asks for the rows.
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

/// The results of a transaction that are not read to their end.
#[derive(Default)]
pub(super) struct Results(Vec<Weak<Mutex<Option<Left>>>>);

impl Results {
    fn add(&mut self, left: Left) -> Shared {
        let shared = Shared(Arc::new(Mutex::new(Some(left))));
        self.0.retain(|known| known.strong_count() > 0);
        self.0.push(Arc::downgrade(&shared.0));
        shared
    }

    /// Ends them all.
    pub(super) fn close(&mut self) {
        for shared in self.0.drain(..).filter_map(|known| known.upgrade()) {
            let left = shared.lock().take();
            drop(left);
        }
    }
}

impl Drop for Results {
    fn drop(&mut self) {
        self.close();
    }
}

impl Session {
    /// Makes what is left of a query one of the open results.
    pub(super) fn leave(&mut self, left: Left, text: Text) -> Result<Rest> {
        let open = self.open_transaction()?;
        // The rows that go now are nowhere to compare with.
        open.log = None;
        Ok(Rest { left: open.results.add(left), text, waiting: None })
    }

    /// The next rows of a result; `None` at its end. After an error, and when this is dropped, the
    /// result is over, and so is what the statement did, as for [`Self::execute`].
    pub async fn more(&mut self, rest: &mut Rest, cancel: &CancelFlag) -> Result<Option<Vec<Row>>> {
        let Some(mut left) = rest.left.0.lock().take() else {
            return Err(SqlError::new(
                SqlState::INVALID_CURSOR_NAME,
                "the transaction of the portal has ended",
            ));
        };
        let waiting = match rest.waiting.take() {
            Some(waiting) => waiting,
            None => self.waiting(self.listed(rest.text.clone(), false), self.time_limit()),
        };
        let limit = waiting.left().map(|limit| self.start(limit));
        let kv = &mut self.open_transaction()?.kv;
        let next = Box::pin(async {
            cancel.check()?;
            left.next(kv).await
        });
        let next = match limit {
            None => next.await,
            Some(limit) => limit.bound(cancel, next).await,
        };
        match next {
            Ok(batch) => {
                *rest.left.0.lock() = Some(left);
                rest.waiting = Some(waiting);
                let told = self.take_changes().await?;
                self.untold.extend(told);
                Ok(batch.map(|batch| batch.rows))
            }
            Err(error) => {
                let error = self.too_late(error);
                self.fail().await;
                Err(error)
            }
        }
    }

    /// What a client hears of an error behind rows that it has seen.
    fn too_late(&mut self, error: SqlError) -> SqlError {
        if !retryable(&error) {
            return error;
        }
        if let Some(open) = &mut self.txn {
            open.doomed = Some(error.message.clone());
        }
        retry_error(&error.message)
    }

    /// Reads what is left of the open results, before the transaction goes on to what they must not
    /// see.
    pub(super) async fn hold_results(&mut self, cancel: &CancelFlag) -> Result<()> {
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
