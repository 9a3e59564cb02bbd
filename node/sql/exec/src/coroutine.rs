//! A statement that pauses and gives the transaction back to its session.
//!
//! The operators of the statement and everything they read form one future. It owns no transaction,
//! but borrows the session's while it runs.
//!
//! ```text
//! Coroutine::advance ─ transaction ─────────▶ Exchange ──▶ operators pull, scans read
//!                   ◀─ transaction and Pause ─ Exchange ◀── the future pauses
//! ```
//!
//! Invariant: outside a call of [`Coroutine::advance`] the session has its transaction. This also
//! holds after a call was dropped halfway, which ends the statement.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll};

use crdb_kv::Txn;
use crdb_sql_plan::physical::{CachedPlan, Column};
use crdb_sql_runtime::context::SessionInfo;
use crdb_value::{Result, Row, SqlError};
use futures::channel::oneshot;
use futures::future::BoxFuture;
use parking_lot::Mutex;

/// A batch of result rows with their size in bytes.
pub struct RowBatch {
    pub rows: Vec<Row>,
    pub bytes: usize,
    /// Whether the rows must not spill to this node's disk.
    pub is_foreign: bool,
}

/// The reason for which a statement pauses.
pub enum Pause {
    Rows(RowBatch),
    /// The session has to plan and admit a nested statement.
    Nested(Box<NestedRequest>),
}

/// A statement that a running one wants to run.
pub struct NestedRequest {
    pub text: String,
    /// The OIDs of the types of `params`.
    pub param_oids: Vec<u32>,
    pub params: Row,
    pub reply: oneshot::Sender<Result<NestedPlan>>,
}

/// A nested statement whose privileges are checked and whose tables are pinned.
pub struct NestedPlan {
    /// The session's state, with the catalog of the plan.
    pub info: SessionInfo,
    pub plan: Arc<CachedPlan>,
    pub columns: Option<Arc<[Column]>>,
}

/// The outcome of resuming a statement.
pub enum Step<T> {
    Paused(Pause),
    Done(T),
}

/// The place where a session and its statement pass each other the transaction.
#[derive(Default)]
struct Exchange {
    txn: Mutex<Option<Txn>>,
    pause: Mutex<Option<Pause>>,
}

/// A statement that can pause, and ends with a `T`.
pub struct Coroutine<'a, T> {
    /// The future, or `None` once it has ended. The mutex is never contended; it only makes the
    /// coroutine `Sync`.
    run: Option<Mutex<BoxFuture<'a, Result<T>>>>,
    exchange: Arc<Exchange>,
}

impl<'a, T> Coroutine<'a, T> {
    /// Creates the statement's future without starting it.
    pub fn new<F>(start: impl FnOnce(BorrowedTxn) -> F) -> Self
    where
        F: Future<Output = Result<T>> + Send + 'a,
    {
        let exchange = Arc::<Exchange>::default();
        let borrowed = BorrowedTxn { txn: None, exchange: Arc::clone(&exchange) };
        Self { run: Some(Mutex::new(Box::pin(start(borrowed)))), exchange }
    }

    pub(super) fn has_ended(&self) -> bool {
        self.run.is_none()
    }

    /// Runs the statement until it pauses or ends. The transaction is moved out of `owner` for the
    /// duration of the call. An error, or dropping the future, ends the statement.
    pub async fn advance(&mut self, owner: &mut Option<Txn>) -> Result<Step<T>> {
        *self.exchange.txn.lock() = owner.take();
        let mut call = AdvanceCall { coroutine: self, owner, has_returned: false };
        poll_fn(|cx| call.poll(cx)).await
    }
}

/// One call of [`Coroutine::advance`]. Dropping it gives the transaction back to the caller.
struct AdvanceCall<'c, 'a, T> {
    coroutine: &'c mut Coroutine<'a, T>,
    owner: &'c mut Option<Txn>,
    has_returned: bool,
}

impl<T> AdvanceCall<'_, '_, T> {
    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Result<Step<T>>> {
        let Some(run) = &mut self.coroutine.run else {
            return Poll::Ready(Err(SqlError::internal("a statement was resumed after its end")));
        };
        let polled = run.get_mut().as_mut().poll(cx);
        let pause = self.coroutine.exchange.pause.lock().take();
        let step = match (polled, pause) {
            (Poll::Pending, None) => return Poll::Pending,
            (Poll::Pending, Some(pause)) => Ok(Step::Paused(pause)),
            (Poll::Ready(result), _) => {
                self.coroutine.run = None;
                result.map(Step::Done)
            }
        };
        self.has_returned = true;
        Poll::Ready(step)
    }
}

impl<T> Drop for AdvanceCall<'_, '_, T> {
    fn drop(&mut self) {
        if !self.has_returned {
            // Dropping the operators puts the borrowed transaction back into the exchange.
            self.coroutine.run = None;
        }
        *self.owner = self.coroutine.exchange.txn.lock().take();
    }
}

/// A coroutine's handle on the session's transaction, which it takes on first use.
pub struct BorrowedTxn {
    txn: Option<Txn>,
    exchange: Arc<Exchange>,
}

impl BorrowedTxn {
    pub(super) fn txn(&mut self) -> Result<&mut Txn> {
        if self.txn.is_none() {
            self.txn = self.exchange.txn.lock().take();
        }
        self.txn.as_mut().ok_or_else(|| SqlError::internal("a statement ran without a transaction"))
    }

    fn return_txn(&mut self) {
        if let Some(txn) = self.txn.take() {
            *self.exchange.txn.lock() = Some(txn);
        }
    }

    /// Returns a handle for a nested statement. This one must not be used until that is dropped.
    pub(super) fn lend(&mut self) -> Self {
        self.return_txn();
        Self { txn: None, exchange: Arc::clone(&self.exchange) }
    }

    /// Pauses until the session resumes the statement.
    pub(super) async fn pause(&mut self, reason: Pause) {
        self.return_txn();
        *self.exchange.pause.lock() = Some(reason);
        let mut stopped = false;
        // No waker is needed: the next call of `Coroutine::advance` polls again.
        let asked = |_: &mut Context<'_>| match std::mem::replace(&mut stopped, true) {
            true => Poll::Ready(()),
            false => Poll::Pending,
        };
        poll_fn(asked).await;
    }
}

impl Drop for BorrowedTxn {
    fn drop(&mut self) {
        self.return_txn();
    }
}
