//! One attempt at a planned statement, within a KV transaction that the session provides.

use std::sync::Arc;
use std::time::Duration;

use crdb_kv::Txn;
use crdb_sql_exec::{
    Cursor, DeferredChecks, ExecCtx, QueryContext, StatementTxn, WriteOutcome, commit_statement,
    finish_statement, run_delete, run_insert, run_staged, run_update,
};
use crdb_sql_plan::physical::{
    CachedPlan, Explain, ExplainFormat, Explainer, Profile, QueryPlan, StagedPlan, StatementPlan,
};
use crdb_sql_runtime::activity::WriteFlag;
use crdb_sql_runtime::context::SessionInfo;
use crdb_sql_runtime::memory::{Account, HeldMemory};
use crdb_value::{Datum, Result, Row, SqlError, SqlState};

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
) -> ExecResult {
    let explainer = Explainer::new(info.pushes_down(), run);
    let row = |line: &String| vec![Datum::text(line.as_str())];
    let rows = match (&explain.rewrites, explain.format) {
        (Some(lines), _) => lines.iter().map(row).collect(),
        (None, ExplainFormat::Text) => explainer.text(&explain.plan).iter().map(row).collect(),
        (None, ExplainFormat::Json) => vec![vec![Datum::json(explainer.json(&explain.plan))]],
    };
    ExecResult { rows, tag: "EXPLAIN".to_owned(), ..ExecResult::default() }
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
            StatementPlan::Explain(explain) => explain_result(self.info, explain, None),
            StatementPlan::ExplainAnalyze(plan) => {
                Box::pin(self.explain_analyze(plan, kv_slot, deferred)).await?
            }
            statement => {
                let mut ctx = self.ctx(kv_slot)?;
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

    /// Runs a write. Its errors show the values of a row only to a user who may read the table.
    async fn write(
        &self,
        ctx: &mut ExecCtx<'_>,
        plan: &StatementPlan,
        deferred: Option<&mut DeferredChecks>,
    ) -> Result<ExecResult> {
        self.run_write(ctx, plan, deferred).await.map_err(|error| {
            // A foreign key involves two tables, so its check decides by itself.
            let shows_row = error.code == SqlState::PROGRAM_LIMIT
                || error.code.0.starts_with("23") && error.code != SqlState::FOREIGN_KEY_VIOLATION;
            let name = error.fields().table;
            let written = plan.writes().flat_map(|it| [&it.target].into_iter().chain(&it.cascades));
            let written = written.map(|it| &it.table);
            let mut meant = written.filter(|it| name.as_ref().is_none_or(|name| *name == it.name));
            let is_readable = meant.all(|table| self.info.env.rights.may_read(table.id));
            if shows_row && !is_readable { error.without_detail() } else { error }
        })
    }

    async fn run_write(
        &self,
        ctx: &mut ExecCtx<'_>,
        plan: &StatementPlan,
        deferred: Option<&mut DeferredChecks>,
    ) -> Result<ExecResult> {
        let (tag, rules, outcome) = match plan {
            StatementPlan::Insert(insert) => {
                ("INSERT 0", &insert.rules, run_insert(ctx, insert).await?)
            }
            StatementPlan::Update(update) => {
                ("UPDATE", &update.rules, run_update(ctx, update).await?)
            }
            StatementPlan::Delete(delete) => {
                ("DELETE", &delete.rules, run_delete(ctx, delete).await?)
            }
            StatementPlan::Staged(staged) => {
                return Box::pin(self.run_staged(ctx, plan, staged, deferred)).await;
            }
            _ => return Err(SqlError::internal("a query or utility statement was run as a write")),
        };
        let WriteOutcome { count, rows, unchecked } = outcome;
        finish_statement(ctx, rules, deferred).await?;
        if self.autocommit {
            commit_statement(ctx, Some(&rules.target.table), &unchecked).await?;
        }
        self.info.node.count_changed_rows(&rules.target.table, count as u64);
        Ok(ExecResult {
            rows,
            tag: counted_tag(tag, count),
            committed: self.autocommit,
            ..ExecResult::default()
        })
    }

    async fn run_staged(
        &self,
        ctx: &mut ExecCtx<'_>,
        plan: &StatementPlan,
        staged: &StagedPlan,
        deferred: Option<&mut DeferredChecks>,
    ) -> Result<ExecResult> {
        let WriteOutcome { count, rows, .. } = run_staged(ctx, staged, deferred).await?;
        if self.autocommit {
            let table = plan.writes().next().map(|rules| &*rules.target.table);
            commit_statement(ctx, table, &[]).await?;
        }
        let command = match plan.main() {
            StatementPlan::Insert(_) => "INSERT 0",
            StatementPlan::Update(_) => "UPDATE",
            StatementPlan::Delete(_) => "DELETE",
            _ => "SELECT",
        };
        let tag = format!("{command} {count}");
        Ok(ExecResult { rows, tag, committed: self.autocommit, ..ExecResult::default() })
    }

    /// Runs a statement, and returns its plan with the rows that each operator produced.
    async fn explain_analyze(
        &self,
        explain: &Explain,
        kv_slot: &mut Option<Txn>,
        deferred: Option<&mut DeferredChecks>,
    ) -> Result<ExecResult> {
        let (mut ctx, started) = (self.ctx(kv_slot)?, self.info.node.clock.wall_nanos());
        ctx.start_profile();
        let committed = match &explain.plan {
            StatementPlan::Query(query) => {
                ctx.discard_query(query).await?;
                self.release_locks(&mut ctx, query).await.map(|()| false)?
            }
            plan => self.write(&mut ctx, plan, deferred).await?.committed,
        };
        let micros = self.info.node.clock.wall_nanos().saturating_sub(started) / 1000;
        let result = explain_result(self.info, explain, Some((&ctx.finish_profile(), micros)));
        Ok(ExecResult { committed, ..result })
    }

    fn ctx<'a>(&'a self, kv_slot: &'a mut Option<Txn>) -> Result<ExecCtx<'a>> {
        let kv = kv_slot.as_mut().ok_or_else(no_transaction)?;
        let mut txn = StatementTxn::new(kv, self.autocommit, self.lock_timeout);
        txn.locks_reads = self.locks_reads;
        Ok(ExecCtx::new(self.info, self.params, self.cancel, self.write_flag, txn))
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
        let mut ctx = self.ctx(kv_slot)?;
        if let Some(rows) = ctx.run_fast_path(query).await? {
            self.release_locks(&mut ctx, query).await?;
            return Ok(PlanResult::Complete(selected(rows, ctx.into_memory())));
        }
        drop(ctx);
        let account = || Account::new(&self.info.memory, &self.info.node.limits);
        let (mut rows, mut bytes, mut memory) = (Vec::new(), 0, account());
        let mut cursor = Cursor::new(self.query_context(plan));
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
        self.release_locks(&mut self.ctx(kv_slot)?, query).await?;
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
