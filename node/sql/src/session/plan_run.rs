//! One attempt at a planned statement, within a KV transaction that the session provides.

use std::sync::Arc;
use std::time::Duration;

use crdb_kv::Txn;
use crdb_sql_exec::{
    BorrowedTxn, Cursor, DeferredChecks, ExecCtx, QueryContext, StatementTxn, WriteOutcome,
    commit_statement, run_write,
};
use crdb_sql_plan::physical::{
    CachedPlan, Explain, ExplainFormat, Explainer, Profile, QueryPlan, StatementPlan,
};
use crdb_sql_runtime::activity::WriteFlag;
use crdb_sql_runtime::context::SessionInfo;
use crdb_sql_runtime::memory::{Account, HeldMemory};
use crdb_value::{Datum, Result, Row};

use super::open_result::OpenResult;
use super::txn::no_transaction;
use super::{CancelFlag, ExecResult};

/// The inputs for running one plan.
pub(super) struct PlanRun<'a> {
    pub(super) info: &'a SessionInfo,
    pub(super) write_flag: &'a WriteFlag,
    pub(super) params: &'a [Datum],
    pub(super) cancel: &'a CancelFlag,
    pub(super) lock_timeout: Duration,
    /// Whether this is the only statement of its transaction.
    pub(super) autocommit: bool,
    /// See [`StatementTxn::locks_reads`].
    pub(super) locks_reads: bool,
    /// See [`StatementTxn::may_restart`].
    pub(super) may_restart: bool,
    /// See [`StatementTxn::first_attempt`].
    pub(super) first_attempt: Option<crdb_kv::LockMark>,
    /// The bytes of rows that a query may buffer before it returns a partial result.
    pub(super) buffer: usize,
}

/// The result of running a plan.
pub(super) enum PlanResult {
    Complete(ExecResult),
    /// The first rows of a query, and the unfinished query.
    Partial(ExecResult, Box<OpenResult>),
}

/// Returns the result of EXPLAIN, with the profile and the microseconds of an execution if any.
fn explain_result(
    info: &SessionInfo,
    explain: &Explain,
    run: Option<(&Profile, u64)>,
) -> Result<ExecResult> {
    let explainer = Explainer::new(info.pushes_down(), run);
    let row = |line: &String| vec![Datum::text(line.as_str())];
    let rows = match (&explain.rewrites, explain.format) {
        (Some(lines), _) => lines.iter().map(row).collect(),
        (None, ExplainFormat::Text) => explainer.text(&explain.plan).iter().map(row).collect(),
        (None, ExplainFormat::Json) => vec![vec![Datum::json(explainer.json(&explain.plan)?)]],
        (None, ExplainFormat::JsonText) => {
            vec![vec![Datum::JsonText(explainer.json(&explain.plan)?.to_string().into())]]
        }
    };
    Ok(ExecResult { rows, tag: "EXPLAIN".to_owned(), ..ExecResult::default() })
}

/// Returns a command tag with its number of rows. Most statements have one, and skip the formatter.
fn counted_tag(command: &str, rows: usize) -> String {
    if rows == 1 { [command, " 1"].concat() } else { format!("{command} {rows}") }
}

impl PlanRun<'_> {
    /// Runs a plan. An autocommit statement also commits, unless it returns a partial result. Any
    /// other gets the `deferred` checks of its transaction.
    pub(super) async fn plan(
        &self,
        plan: &Arc<CachedPlan>,
        kv_slot: &mut Option<Txn>,
        deferred: Option<&mut DeferredChecks>,
    ) -> Result<PlanResult> {
        let result = match &plan.statement {
            StatementPlan::Query(query) => return self.query(plan, query, kv_slot).await,
            StatementPlan::Explain(explain) => explain_result(self.info, explain, None)?,
            StatementPlan::ExplainAnalyze(explain) => {
                let mut ctx = self.ctx(plan, kv_slot)?;
                Box::pin(self.explain_analyze(&mut ctx, explain, deferred)).await?
            }
            statement => {
                let mut ctx = self.ctx(plan, kv_slot)?;
                let result = self.write(&mut ctx, statement, deferred).await?;
                if result.rows.is_empty() {
                    result
                } else {
                    ExecResult { memory: ctx.into_memory(), ..result }
                }
            }
        };
        Ok(PlanResult::Complete(result))
    }

    /// Runs a statement that has nested ones to its end. Returns the checks that it has added to
    /// `deferred` too.
    pub(super) async fn with_nested(
        self,
        plan: &CachedPlan,
        borrowed: BorrowedTxn,
        mut deferred: DeferredChecks,
    ) -> Result<(ExecResult, DeferredChecks)> {
        let txn = StatementTxn::borrowed(borrowed, self.lock_timeout);
        let mut ctx = ExecCtx::new(self.info, self.params, self.cancel, self.write_flag, txn);
        ctx.allow_nested(Arc::clone(&plan.tables.uses), deferred.fork());
        ctx.report_missing_statistics(&plan.tables);
        let result = match &plan.statement {
            StatementPlan::Query(query) => {
                let rows = ctx.run_query(query).await?;
                ExecResult { tag: counted_tag("SELECT", rows.len()), rows, ..ExecResult::default() }
            }
            StatementPlan::Explain(explain) => explain_result(self.info, explain, None)?,
            StatementPlan::ExplainAnalyze(explain) => {
                self.explain_analyze(&mut ctx, explain, Some(&mut deferred)).await?
            }
            statement => self.write(&mut ctx, statement, Some(&mut deferred)).await?,
        };
        deferred.merge(ctx.take_nested_checks(), ctx.limits.memory_bytes)?;
        Ok((ExecResult { memory: ctx.into_memory(), ..result }, deferred))
    }

    async fn write(
        &self,
        ctx: &mut ExecCtx<'_>,
        plan: &StatementPlan,
        deferred: Option<&mut DeferredChecks>,
    ) -> Result<ExecResult> {
        let WriteOutcome { count, rows, .. } = run_write(ctx, plan, deferred).await?;
        let command = match plan.main() {
            StatementPlan::Insert(_) => "INSERT 0",
            StatementPlan::Update(_) => "UPDATE",
            StatementPlan::Delete(_) => "DELETE",
            StatementPlan::Merge(_) => "MERGE",
            _ => "SELECT",
        };
        let tag = counted_tag(command, count);
        Ok(ExecResult { rows, tag, committed: self.autocommit, ..ExecResult::default() })
    }

    /// Runs a statement, and returns its plan with the rows that each operator produced.
    async fn explain_analyze(
        &self,
        ctx: &mut ExecCtx<'_>,
        explain: &Explain,
        deferred: Option<&mut DeferredChecks>,
    ) -> Result<ExecResult> {
        let started = self.info.node.clock.wall_nanos();
        ctx.start_profile();
        let committed = match &explain.plan {
            StatementPlan::Query(query) => {
                ctx.discard_query(query).await?;
                self.release_locks(ctx, query).await.map(|()| false)?
            }
            plan => self.write(ctx, plan, deferred).await?.committed,
        };
        let micros = self.info.node.clock.wall_nanos().saturating_sub(started) / 1000;
        let result = explain_result(self.info, explain, Some((&ctx.finish_profile(), micros)))?;
        Ok(ExecResult { committed, ..result })
    }

    fn ctx<'a>(
        &'a self,
        plan: &'a CachedPlan,
        kv_slot: &'a mut Option<Txn>,
    ) -> Result<ExecCtx<'a>> {
        let kv = kv_slot.as_mut().ok_or_else(no_transaction)?;
        let mut txn = StatementTxn::new(kv, self.autocommit, self.lock_timeout);
        txn.locks_reads = self.locks_reads;
        txn.may_restart = self.may_restart;
        txn.first_attempt = self.first_attempt;
        let mut ctx = ExecCtx::new(self.info, self.params, self.cancel, self.write_flag, txn);
        ctx.report_missing_statistics(&plan.tables);
        Ok(ctx)
    }

    /// Runs a query until it ends or its rows exceed the buffer.
    async fn query(
        &self,
        plan: &Arc<CachedPlan>,
        query: &QueryPlan,
        kv_slot: &mut Option<Txn>,
    ) -> Result<PlanResult> {
        let selected = |rows: Vec<Row>, memory| {
            let tag = counted_tag("SELECT", rows.len());
            ExecResult { rows, tag, memory, ..ExecResult::default() }
        };
        let mut ctx = self.ctx(plan, kv_slot)?;
        if let Some(rows) = ctx.run_fast_path(query).await? {
            self.release_locks(&mut ctx, query).await?;
            return Ok(PlanResult::Complete(selected(rows, ctx.into_memory())));
        }
        drop(ctx);
        let account = || Account::new(&self.info.memory, &self.info.node.limits);
        let (mut rows, mut bytes, mut memory) = (Vec::new(), 0, account());
        let mut cursor = Cursor::with_restarts(
            self.query_context(plan),
            self.may_restart.then_some(self.buffer),
            self.first_attempt,
        );
        while let Some(mut batch) = cursor.next(kv_slot).await? {
            bytes += batch.bytes;
            memory.resize_to(bytes)?;
            rows.append(&mut batch.rows);
            if bytes > self.buffer {
                let first = selected(rows, HeldMemory::of(memory));
                let rest = OpenResult::new(cursor, &self.info.node, account());
                return Ok(PlanResult::Partial(first, Box::new(rest)));
            }
        }
        self.release_locks(&mut self.ctx(plan, kv_slot)?, query).await?;
        Ok(PlanResult::Complete(selected(rows, HeldMemory::of(memory))))
    }

    /// Releases the locks of an autocommit query.
    async fn release_locks(&self, ctx: &mut ExecCtx<'_>, query: &QueryPlan) -> Result<()> {
        if self.autocommit && query.locks { commit_statement(ctx, None, &[]).await } else { Ok(()) }
    }

    /// Copies the state that a cursor needs to outlive this call.
    fn query_context(&self, plan: &Arc<CachedPlan>) -> QueryContext {
        QueryContext {
            info: self.info.clone(),
            plan: Arc::clone(plan),
            params: self.params.into(),
            cancel: self.cancel.clone(),
            write_flag: self.write_flag.clone(),
            lock_timeout: self.lock_timeout,
        }
    }
}
