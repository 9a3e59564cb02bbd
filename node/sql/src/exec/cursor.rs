//! A cursor: a query that is suspended between batches while its session does other work.
//!
//! The operators of the query and everything they read form one future, which pauses after each
//! batch of rows. The cursor owns no transaction. It borrows the session's while it computes a
//! batch, and returns it before it pauses.
//!
//! ```text
//! Cursor::next ── transaction ─────────▶ TxnSlot ──▶ operators pull, scans read
//!              ◀─ transaction and batch ─ TxnSlot ◀── the future pauses
//! ```
//!
//! Invariants:
//! 1. Outside a call of [`Cursor::next`] the session has its transaction. This also holds after a
//!    call was dropped halfway, which ends the query.
//! 2. Between calls the query holds the state of its operators but no batch.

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

/// Everything that a suspended query needs, owned so that it can outlive the call that started it.
pub(crate) struct Baggage {
    /// The session's state when the query began.
    pub(crate) info: SessionInfo,
    pub(crate) plan: Arc<CachedPlan>,
    pub(crate) params: Box<[Datum]>,
    pub(crate) cancel: CancelFlag,
    pub(crate) write_flag: WriteFlag,
    pub(crate) lock_timeout: Duration,
}

/// A batch of result rows with their size in bytes.
pub(crate) struct Batch {
    pub(crate) rows: Vec<Row>,
    pub(crate) bytes: usize,
}

/// A query that produces its rows batch by batch.
pub(crate) struct Cursor {
    /// The query's future, or `None` once it has ended. The mutex is never contended; it only makes
    /// the cursor `Sync`.
    run: Option<Mutex<BoxFuture<'static, Result<()>>>>,
    desk: Arc<Desk>,
}

/// The slot through which a session and its cursor exchange the transaction and result batches.
#[derive(Default)]
struct Desk {
    txn: Mutex<Option<Txn>>,
    batch: Mutex<Option<Batch>>,
}

impl Cursor {
    /// Creates a cursor for a query without starting it.
    pub(crate) fn new(baggage: Baggage) -> Self {
        let desk = Arc::<Desk>::default();
        let lent = Lent { txn: None, desk: Arc::clone(&desk) };
        Self { run: Some(Mutex::new(Box::pin(run(baggage, lent)))), desk }
    }

    /// Returns the next non-empty batch, or `None` at the end. The transaction is moved out of
    /// `home` for the duration of the call. An error, or dropping the future, ends the query.
    pub(crate) async fn next(&mut self, home: &mut Option<Txn>) -> Result<Option<Batch>> {
        *self.desk.txn.lock() = home.take();
        let mut visit = Visit { cursor: self, home, ended: false };
        poll_fn(|cx| visit.poll(cx)).await
    }
}

/// One call of [`Cursor::next`]. Dropping it gives the transaction back to the caller.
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
            // Dropping the operators puts the borrowed transaction back into the slot.
            self.cursor.run = None;
        }
        *self.home = self.cursor.desk.txn.lock().take();
    }
}

/// A cursor's handle on the session's transaction, which it takes from the slot on first use.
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

    /// Publishes a batch and pauses until the caller asks for the next one.
    async fn hand_over(&mut self, batch: Batch) {
        self.give_back();
        *self.desk.batch.lock() = Some(batch);
        let mut stopped = false;
        // No waker is needed: the next call of `Cursor::next` polls again.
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
