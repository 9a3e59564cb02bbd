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
//! 3. A query resumes only if the role that began it still has its privileges.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use crdb_kv::Txn;
use crdb_sql_catalog::role::ROOT_ROLE;
use crdb_sql_catalog::{Identity, Rights};
use crdb_sql_expr::row_memory;
use crdb_sql_plan::physical::{CachedPlan, StatementPlan};
use crdb_sql_runtime::activity::{CancelFlag, WriteFlag};
use crdb_sql_runtime::context::SessionInfo;
use crdb_value::{Datum, Result, SqlError};
use futures::future::BoxFuture;
use parking_lot::Mutex;

use super::build::build;
use super::txn_slot::{BorrowedTxn, RowBatch, TxnSlot};
use super::{ExecCtx, StatementTxn};

/// Everything that a suspended query needs, owned so that it can outlive the call that started it.
pub struct QueryContext {
    /// The session's state when the query began.
    pub info: SessionInfo,
    pub plan: Arc<CachedPlan>,
    pub params: Box<[Datum]>,
    pub cancel: CancelFlag,
    pub write_flag: WriteFlag,
    pub lock_timeout: Duration,
}

/// A query that produces its rows batch by batch.
pub struct Cursor {
    /// The query's future, or `None` once it has ended. The mutex is never contended; it only makes
    /// the cursor `Sync`.
    run: Option<Mutex<BoxFuture<'static, Result<()>>>>,
    slot: Arc<TxnSlot>,
}

impl Cursor {
    /// Creates a cursor for a query without starting it.
    pub fn new(query_context: QueryContext) -> Self {
        let slot = Arc::<TxnSlot>::default();
        let borrowed = BorrowedTxn::new(&slot);
        Self { run: Some(Mutex::new(Box::pin(run(query_context, borrowed)))), slot }
    }

    /// Returns the next non-empty batch, or `None` at the end. The transaction is moved out of
    /// `owner` for the duration of the call. An error, or dropping the future, ends the query.
    pub async fn next(&mut self, owner: &mut Option<Txn>) -> Result<Option<RowBatch>> {
        *self.slot.txn.lock() = owner.take();
        let mut call = NextCall { cursor: self, owner, ended: false };
        poll_fn(|cx| call.poll(cx)).await
    }
}

/// One call of [`Cursor::next`]. Dropping it gives the transaction back to the caller.
struct NextCall<'a> {
    cursor: &'a mut Cursor,
    owner: &'a mut Option<Txn>,
    ended: bool,
}

impl NextCall<'_> {
    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Result<Option<RowBatch>>> {
        let Some(run) = &mut self.cursor.run else {
            self.ended = true;
            return Poll::Ready(Ok(None));
        };
        let polled = run.get_mut().as_mut().poll(cx);
        let batch = self.cursor.slot.batch.lock().take();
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

impl Drop for NextCall<'_> {
    fn drop(&mut self) {
        if !self.ended {
            // Dropping the operators puts the borrowed transaction back into the slot.
            self.cursor.run = None;
        }
        *self.owner = self.cursor.slot.txn.lock().take();
    }
}

async fn run(query_context: QueryContext, borrowed: BorrowedTxn) -> Result<()> {
    let QueryContext { info, plan, params, cancel, write_flag, lock_timeout } = query_context;
    let StatementPlan::Query(query) = &plan.statement else {
        return Err(SqlError::internal("a cursor needs a query plan"));
    };
    let txn = StatementTxn::borrowed(borrowed, lock_timeout);
    let mut ctx = ExecCtx::new(&info, &params, &cancel, &write_flag, txn);
    let mut version = info.env.rights.catalog().map_or(0, |it| it.version());
    refresh_rights(&mut ctx, &plan, &mut version).await?;
    ctx.run_slots(query).await?;
    let mut root = build(&query.root);
    while let Some(rows) = root.next(&mut ctx).await? {
        let mut bytes = 0;
        for row in &rows {
            ctx.yield_budget.spend().await?;
            bytes += row_memory(row);
        }
        if !rows.is_empty()
            && let Some(borrowed) = ctx.txn.as_borrowed()
        {
            borrowed.yield_batch(RowBatch { rows, bytes }).await;
            refresh_rights(&mut ctx, &plan, &mut version).await?;
        }
    }
    Ok(())
}

/// Checks the needs of a running plan again if the catalog is newer than `version`, and then
/// returns the new rights. `info` is the session as it was when the plan began.
pub async fn recheck_rights(
    info: &SessionInfo,
    plan: &CachedPlan,
    version: &mut u64,
) -> Result<Option<Rights>> {
    // Root's follower reads must not wait for the node's liveness record.
    if info.env.identity == Identity::Role(ROOT_ROLE) || info.node.catalog().version() <= *version {
        return Ok(None);
    }
    let snapshot = Box::pin(info.pin_catalog()).await?;
    let rights = info.rights_at(&snapshot);
    plan.tables.needs.check_running(&rights, &info.env.rights)?;
    *version = snapshot.version();
    Ok(Some(rights))
}

async fn refresh_rights(ctx: &mut ExecCtx<'_>, plan: &CachedPlan, version: &mut u64) -> Result<()> {
    if let Some(rights) = recheck_rights(ctx.info, plan, version).await? {
        let mut env = ctx.info.env.clone();
        env.rights = rights;
        ctx.replaced_env = Some(Arc::new(env));
    }
    Ok(())
}
