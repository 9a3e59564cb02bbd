//! A query that runs piece by piece, for a session that does other things in between.
//!
//! What it is: the operators of one query with all that they read, as one future that stops behind
//! each batch of rows. What it is not: it has no transaction. It is lent that of its session while
//! it computes, and everybody else of the session may use it in between.
//!
//! ```text
//! Session::next ── the transaction ──▶ desk ──▶ operators pull, scans read
//!              ◀── it, and a batch ─── desk ◀── the future stops
//! ```
//!
//! Invariants:
//! 1. When no call of [`Cursor::next`] runs, the transaction is where it was lent from; also after
//!    a call that was given up halfway, and then the query is over.
//! 2. Between two calls the query holds the state of its operators and no batch.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use crdb_kv::Txn;
use crdb_value::{Datum, Result, Row, SqlError};
use futures::future::BoxFuture;
use parking_lot::Mutex;

use super::{ExecCtx, Op, StatementTxn, row_memory};
use crate::activity::{CancelFlag, WriteFlag};
use crate::context::SessionInfo;
use crate::plan::{CachedPlan, StatementPlan};

/// What a query takes with it.
pub(crate) struct Baggage {
    /// As the session was when the query began.
    pub(crate) info: SessionInfo,
    pub(crate) plan: Arc<CachedPlan>,
    pub(crate) params: Box<[Datum]>,
    pub(crate) cancel: CancelFlag,
    pub(crate) write_flag: WriteFlag,
    pub(crate) lock_timeout: Duration,
}

/// Rows that come at once, and how many bytes they are.
pub(crate) struct Batch {
    pub(crate) rows: Vec<Row>,
    pub(crate) bytes: usize,
}

/// A query that runs piece by piece.
pub(crate) struct Cursor {
    /// None once the query is over. Nobody ever waits for the lock: it is there because futures are
    /// not shared between threads, and sessions are.
    run: Option<Mutex<BoxFuture<'static, Result<()>>>>,
    desk: Arc<Desk>,
}

/// Where the transaction and the rows change hands.
#[derive(Default)]
struct Desk {
    txn: Mutex<Option<Txn>>,
    batch: Mutex<Option<Batch>>,
}

impl Cursor {
    /// A query that has not begun.
    pub(crate) fn new(baggage: Baggage) -> Self {
        let desk = Arc::<Desk>::default();
        let lent = Lent { txn: None, desk: Arc::clone(&desk) };
        Self { run: Some(Mutex::new(Box::pin(run(baggage, lent)))), desk }
    }

    /// The next rows, never none of them; `None` at the end. The transaction is taken out of `home`
    /// meanwhile. After an error, and when this is dropped, the query is over.
    pub(crate) async fn next(&mut self, home: &mut Option<Txn>) -> Result<Option<Batch>> {
        *self.desk.txn.lock() = home.take();
        let mut visit = Visit { cursor: self, home, ended: false };
        poll_fn(|cx| visit.poll(cx)).await
    }
}

/// One call of [`Cursor::next`].
struct Visit<'a> {
    cursor: &'a mut Cursor,
    home: &'a mut Option<Txn>,
    ended: bool,
}

impl Visit<'_> {
    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Result<Option<Batch>>> {
        let Some(run) = &mut self.cursor.run else {
            self.ended = true;
            return Poll::Ready(Ok(None));
        };
        let polled = run.get_mut().as_mut().poll(cx);
        let batch = self.cursor.desk.batch.lock().take();
        let outcome = match (polled, batch) {
            (Poll::Pending, None) => return Poll::Pending,
            (Poll::Pending, batch) => Ok(batch),
            (Poll::Ready(result), _) => {
                self.cursor.run = None;
                result.map(|()| None)
            }
        };
        self.ended = true;
        Poll::Ready(outcome)
    }
}

impl Drop for Visit<'_> {
    fn drop(&mut self) {
        if !self.ended {
            // The operators go, and leave what they were lent on the desk.
            self.cursor.run = None;
        }
        *self.home = self.cursor.desk.txn.lock().take();
    }
}

/// The transaction in the hands of a query, which takes it from the desk when it needs it.
pub(super) struct Lent {
    txn: Option<Txn>,
    desk: Arc<Desk>,
}

impl Lent {
    pub(super) fn txn(&mut self) -> Result<&mut Txn> {
        if self.txn.is_none() {
            self.txn = self.desk.txn.lock().take();
        }
        self.txn.as_mut().ok_or_else(|| SqlError::internal("a query has lost its transaction"))
    }

    fn give_back(&mut self) {
        if let Some(txn) = self.txn.take() {
            *self.desk.txn.lock() = Some(txn);
        }
    }

    /// Hands rows over and stops until more are asked for.
    async fn hand_over(&mut self, batch: Batch) {
        self.give_back();
        *self.desk.batch.lock() = Some(batch);
        let mut stopped = false;
        // The caller that asks for more polls again by itself: nobody need be woken.
        let asked = |_: &mut Context<'_>| match std::mem::replace(&mut stopped, true) {
            true => Poll::Ready(()),
            false => Poll::Pending,
        };
        poll_fn(asked).await;
    }
}

impl Drop for Lent {
    fn drop(&mut self) {
        self.give_back();
    }
}

async fn run(baggage: Baggage, lent: Lent) -> Result<()> {
    let Baggage { info, plan, params, cancel, write_flag, lock_timeout } = baggage;
    let StatementPlan::Query(query) = &plan.statement else {
        return Err(SqlError::internal("only queries run piece by piece"));
    };
    let txn = StatementTxn::lent(lent, lock_timeout);
    let mut ctx = ExecCtx::new(&info, &params, &cancel, &write_flag, txn);
    ctx.run_slots(query).await?;
    let mut root = Op::new(&query.root);
    while let Some(rows) = root.next(&mut ctx).await? {
        let mut bytes = 0;
        for row in &rows {
            ctx.pace.row().await?;
            bytes += row_memory(row);
        }
        if !rows.is_empty()
            && let Some(lent) = ctx.txn.as_lent()
        {
            lent.hand_over(Batch { rows, bytes }).await;
        }
    }
    Ok(())
}
