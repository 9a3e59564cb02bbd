//! A cursor: a query that pauses after each batch of rows, while its session does other work.
//!
//! Invariants:
//! 1. Between calls the query holds the state of its operators but no batch.
//! 2. A query resumes only if the role that began it still has its privileges.

use std::sync::Arc;
use std::time::Duration;

use crdb_kv::{LockMark, Txn};
use crdb_sql_catalog::role::ROOT_ROLE;
use crdb_sql_catalog::{Identity, Rights};
use crdb_sql_expr::row_memory;
use crdb_sql_plan::physical::{CachedPlan, StatementPlan};
use crdb_sql_runtime::activity::{CancelFlag, WriteFlag};
use crdb_sql_runtime::context::SessionInfo;
use crdb_value::{Datum, Result, SqlError};

use super::build::build;
use super::coroutine::{BorrowedTxn, Coroutine, Pause, RowBatch, Step};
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
pub struct Cursor(Coroutine<'static, ()>);

impl Cursor {
    /// Creates a cursor for a query without starting it.
    pub fn new(query_context: QueryContext) -> Self {
        Self::with_restarts(query_context, None, None)
    }

    /// Like [`Self::new`], for a caller that runs the query again after a conflict, unless it has
    /// returned more than `buffer` bytes. See [`StatementTxn::may_restart`] and
    /// [`StatementTxn::first_attempt`].
    pub fn with_restarts(
        query_context: QueryContext,
        buffer: Option<usize>,
        first_attempt: Option<LockMark>,
    ) -> Self {
        Self(Coroutine::new(move |borrowed| run(query_context, borrowed, buffer, first_attempt)))
    }

    /// Returns the next non-empty batch, or `None` at the end. See [`Coroutine::advance`].
    pub async fn next(&mut self, owner: &mut Option<Txn>) -> Result<Option<RowBatch>> {
        if self.0.has_ended() {
            return Ok(None);
        }
        match self.0.advance(owner).await? {
            Step::Paused(Pause::Rows(batch)) => Ok(Some(batch)),
            Step::Paused(Pause::Nested(_)) => Err(SqlError::internal("a cursor ran a statement")),
            Step::Done(()) => Ok(None),
        }
    }
}

async fn run(
    query_context: QueryContext,
    borrowed: BorrowedTxn,
    mut buffer: Option<usize>,
    first_attempt: Option<LockMark>,
) -> Result<()> {
    let QueryContext { info, plan, params, cancel, write_flag, lock_timeout } = query_context;
    let StatementPlan::Query(query) = &plan.statement else {
        return Err(SqlError::internal("a cursor needs a query plan"));
    };
    let mut txn = StatementTxn::borrowed(borrowed, lock_timeout);
    if buffer.is_some() {
        txn.first_lock = Some(txn.kv()?.lock_mark());
        txn.first_attempt = first_attempt;
        txn.may_restart = true;
    }
    let mut ctx = ExecCtx::new(&info, &params, &cancel, &write_flag, txn);
    ctx.report_missing_statistics(&plan.tables);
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
        buffer = buffer.and_then(|left| left.checked_sub(bytes));
        ctx.txn.may_restart = buffer.is_some();
        let is_foreign = ctx.has_foreign_rows;
        if !rows.is_empty()
            && let Some(borrowed) = ctx.txn.as_borrowed()
        {
            borrowed.pause(Pause::Rows(RowBatch { rows, bytes, is_foreign })).await;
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
