//! Running planned statements, in autocommit mode or within an open transaction.

use std::sync::Arc;
use std::time::Duration;

use crdb_kv::{AsOf, Txn};
use crdb_proto::kv::Isolation;
use crdb_value::{Datum, Result, Retry, Row, SqlError, SqlState, SqlType};

use super::open_result::OpenResult;
use super::prepare::text_of;
use super::retry::RetryState;
use super::txn::{LogStep, is_retryable, no_transaction};
use super::{CancelFlag, ExecResult, Execution, Session};
use crate::activity::WriteFlag;
use crate::catalog::Snapshot;
use crate::context::SessionInfo;
use crate::exec::{
    Cursor, ExecCtx, QueryContext, StatementTxn, WriteOutcome, commit_statement, run_delete,
    run_insert, run_update,
};
use crate::memory::{Account, HeldMemory};
use crate::plan::{CachedPlan, PlanTables, Prepared, QueryPlan, StatementPlan};

/// The inputs for running one plan.
struct PlanRun<'a> {
    info: &'a SessionInfo,
    write_flag: &'a WriteFlag,
    params: &'a [Datum],
    cancel: &'a CancelFlag,
    lock_timeout: Duration,
    /// Whether this is the only statement of its transaction.
    autocommit: bool,
    /// See [`StatementTxn::locks_reads`].
    locks_reads: bool,
    /// The bytes of rows that a query may buffer before it returns a partial result.
    buffer: usize,
}

/// The result of running a plan.
enum PlanResult {
    Complete(ExecResult),
    /// The first rows of a query, and the unfinished query.
    Partial(ExecResult, OpenResult),
}

impl Session {
    /// Runs a statement in its own transaction and commits it. A query with more than `buffer`
    /// bytes of rows leaves the transaction open instead.
    pub(super) async fn run_autocommit(
        &mut self,
        prepared: &Prepared,
        params: &[Datum],
        cancel: &CancelFlag,
        as_of: Option<AsOf>,
        buffer: usize,
    ) -> Result<Execution> {
        let mut retries = RetryState::default();
        self.set_transaction_time(None);
        let mut modes = self.effective_isolation(self.defaults);
        modes.as_of = as_of;
        modes.read_only |= as_of.is_some();
        self.info.env.txn.read_timestamp = as_of.map(|as_of| as_of.timestamp);
        loop {
            cancel.check()?;
            let (snapshot, plan) = self.plan_of(prepared, cancel, as_of).await?;
            self.check_read_only(&plan.statement, modes.read_only)?;
            let pin = snapshot.pin_tables(self.registration.id(), Arc::clone(&plan.tables.uses));
            drop(snapshot);
            let mut kv = self.info.node.txns.begin(modes.options(true));
            kv.bind_deadline(pin.lease());
            kv.set_lock_timeout(self.write_lock_timeout());
            self.registration
                .set_autocommit_txn(modes.info(Some(&kv), self.info.env.statement_micros));
            let run = PlanRun {
                info: &self.info,
                write_flag: &self.write_flag,
                params,
                cancel,
                lock_timeout: self.lock_timeout,
                autocommit: true,
                locks_reads: retries.locks_reads(self, modes.isolation, &plan.statement),
                buffer,
            };
            let mut kv_slot = Some(kv);
            let error = match run.plan(&plan, &mut kv_slot).await {
                Ok(PlanResult::Complete(mut result)) => {
                    result.columns.clone_from(&prepared.columns);
                    return Ok(Execution::Complete(result));
                }
                Ok(PlanResult::Partial(mut result, left)) => {
                    result.columns.clone_from(&prepared.columns);
                    // The client is about to see rows, so no automatic retry is possible from here
                    // on.
                    self.open(modes, false);
                    self.open_transaction()?.adopt_autocommit_txn(kv_slot, pin, &plan.tables.uses);
                    let rest = self.register_result(left, text_of(prepared))?;
                    return Ok(Execution::Partial(result, rest));
                }
                Err(error) => error,
            };
            if let Some(kv) = &mut kv_slot {
                kv.rollback().await;
            }
            drop(pin);
            if !is_retryable(&error) {
                return Err(error);
            }
            retries.record_failure(self, &error)?;
            retries.back_off(self).await;
        }
    }

    /// Runs a statement in the open transaction. For `buffer`, see [`Self::run_autocommit`].
    pub(super) async fn run_in_transaction(
        &mut self,
        prepared: &Arc<Prepared>,
        params: &[Datum],
        cancel: &CancelFlag,
        buffer: usize,
    ) -> Result<Execution> {
        let mut retries = RetryState::default();
        let began = self.open_transaction()?.micros;
        loop {
            self.set_transaction_time(Some(began));
            let error = match self.attempt_statement(prepared, params, cancel, buffer).await {
                Ok(answer) => {
                    if let Execution::Complete(result) = &answer {
                        self.log_statement(prepared, params, result);
                    }
                    return Ok(answer);
                }
                Err(error) if is_retryable(&error) => error,
                Err(error) => return Err(error),
            };
            self.prepare_retry(&mut retries, &error, false, cancel).await?;
        }
    }

    /// Makes one attempt at a statement in the open transaction. Under READ COMMITTED, a conflict
    /// rolls the statement back.
    pub(super) async fn attempt_statement(
        &mut self,
        prepared: &Prepared,
        params: &[Datum],
        cancel: &CancelFlag,
        buffer: usize,
    ) -> Result<Execution> {
        let as_of = self.txn_as_of();
        let (snapshot, plan) = self.plan_of(prepared, cancel, as_of).await?;
        let reads = matches!(plan.statement, StatementPlan::Query(_) | StatementPlan::Explain(_));
        let moves = self.open_transaction()?.modes.isolation == Isolation::ReadCommitted;
        // Results that are still being read must not see the new snapshot or the new writes.
        if moves || !reads {
            self.buffer_results(cancel).await?;
        }
        self.pin_tables(snapshot, &plan.tables, cancel).await?;
        let client = self.info.node.txns.clone();
        let lock_timeout = self.write_lock_timeout();
        let open = self.txn.as_mut().ok_or_else(no_transaction)?;
        open.used = true;
        let (read_only, committed) =
            (open.modes.read_only, open.modes.isolation == Isolation::ReadCommitted);
        let kv = open.txn(&client);
        kv.begin_statement();
        kv.set_lock_timeout(lock_timeout);
        let mark = committed.then(|| kv.savepoint());
        self.registration.count_in_open_txn(open.info());
        self.check_read_only(&plan.statement, read_only)?;
        let run = PlanRun {
            info: &self.info,
            write_flag: &self.write_flag,
            params,
            cancel,
            lock_timeout: self.lock_timeout,
            autocommit: false,
            locks_reads: false,
            buffer,
        };
        let open = self.txn.as_mut().ok_or_else(no_transaction)?;
        let ran = run.plan(&plan, &mut open.kv).await;
        let kv = open.txn_if_begun().ok_or_else(no_transaction)?;
        match (ran, mark) {
            (Ok(ran), mark) => {
                mark.into_iter().for_each(|mark| kv.release(mark));
                let (mut result, left) = match ran {
                    PlanResult::Complete(result) => (result, None),
                    PlanResult::Partial(result, left) => (result, Some(left)),
                };
                result.columns.clone_from(&prepared.columns);
                let Some(left) = left else { return Ok(Execution::Complete(result)) };
                let rest = self.register_result(left, text_of(prepared))?;
                Ok(Execution::Partial(result, rest))
            }
            (Err(error), Some(mark)) if error.retry == Some(Retry::Conflict) => {
                kv.rollback_to(mark).await.map_err(crate::kv::txn_error)?;
                kv.release(mark);
                Err(error)
            }
            (Err(error), _) => Err(error),
        }
    }

    /// Exchanges a snapshot for the open transaction's pin on the tables of a statement.
    ///
    /// If one of them has changed since the transaction took its read timestamp, that moves to the
    /// present: a new index has no entries at earlier times.
    pub(super) async fn pin_tables(
        &mut self,
        snapshot: Arc<Snapshot>,
        tables: &PlanTables,
        cancel: &CancelFlag,
    ) -> Result<()> {
        let (session, version) = (self.registration.id(), snapshot.version());
        let open = self.open_transaction()?;
        open.pin(&snapshot, session, &tables.uses);
        drop(snapshot);
        let keeps_snapshot =
            open.modes.isolation == Isolation::Serializable && open.modes.as_of.is_none();
        if !keeps_snapshot || open.read_version >= Some(tables.modified) {
            return Ok(());
        }
        self.buffer_results(cancel).await?;
        let open = self.open_transaction()?;
        if let Some(kv) = open.txn_if_begun() {
            kv.refresh_to_present().await.map_err(crate::kv::txn_error)?;
        }
        open.read_version = Some(version);
        Ok(())
    }

    fn log_statement(&mut self, prepared: &Arc<Prepared>, params: &[Datum], result: &ExecResult) {
        let micros = self.info.env.statement_micros;
        let Some(open) = &mut self.txn else { return };
        if !open.has_room(prepared, params, &result.rows) {
            return;
        }
        let step = LogStep::Statement {
            prepared: Arc::clone(prepared),
            params: params.into(),
            micros,
            rows: result.rows.clone(),
            tag: result.tag.clone(),
        };
        open.log_step(step);
    }

    /// Pins the current or historical catalog, and plans the statement again if its plan is for
    /// another version.
    pub(super) async fn plan_of(
        &mut self,
        prepared: &Prepared,
        cancel: &CancelFlag,
        as_of: Option<AsOf>,
    ) -> Result<(Arc<Snapshot>, Arc<CachedPlan>)> {
        loop {
            cancel.check()?;
            let snapshot = self.begin_statement_at(as_of).await?;
            let plan = prepared.plan();
            if self.is_current(snapshot.version(), &plan) {
                let is_blocked = |version: &u64| {
                    self.txn.as_ref().is_some_and(|open| open.blocks_change(&snapshot, *version))
                };
                if plan.tables.offline.iter().all(is_blocked) {
                    return Ok((snapshot, plan));
                }
                drop(snapshot);
                self.wait_for_offline_table().await?;
                continue;
            }
            let given: Vec<Option<SqlType>> =
                prepared.param_types.iter().copied().map(Some).collect();
            let again = match self.analyze(&snapshot, &prepared.parsed, &given) {
                Ok(again) => again,
                Err(error) if error.retry == Some(Retry::Offline) => {
                    drop(snapshot);
                    self.wait_for_offline_table().await?;
                    continue;
                }
                Err(error) => return Err(error),
            };
            if !super::prepare::has_same_columns(
                again.columns.as_deref(),
                prepared.columns.as_deref(),
            ) {
                return Err(SqlError::new(
                    SqlState::FEATURE_NOT_SUPPORTED,
                    "cached plan must not change result type",
                )
                // Drivers that cache statements recognize this name and prepare again.
                .with_routine("RevalidateCachedQuery"));
            }
            let plan = again.plan.into_inner();
            // Save the plan for the next execution.
            prepared.replace_plan(Arc::clone(&plan));
            if plan.tables.offline.is_empty() {
                return Ok((snapshot, plan));
            }
        }
    }

    fn check_read_only(&self, plan: &StatementPlan, read_only: bool) -> Result<()> {
        let what = match plan {
            StatementPlan::Insert(_) => "INSERT",
            StatementPlan::Update(_) => "UPDATE",
            StatementPlan::Delete(_) => "DELETE",
            StatementPlan::Query(query) if query.locks => "SELECT FOR UPDATE",
            _ => return Ok(()),
        };
        if read_only { Err(read_only_error(what)) } else { Ok(()) }
    }
}

/// Returns the error for a write in a read-only transaction.
pub(super) fn read_only_error(what: &str) -> SqlError {
    SqlError::new(
        SqlState::READ_ONLY_TRANSACTION,
        format!("cannot execute {what} in a read-only transaction"),
    )
}

impl PlanRun<'_> {
    /// Runs a plan. An autocommit statement also commits, unless it returns a partial result.
    async fn plan(&self, plan: &Arc<CachedPlan>, kv_slot: &mut Option<Txn>) -> Result<PlanResult> {
        if let StatementPlan::Query(query) = &plan.statement {
            return self.query(plan, query, kv_slot).await;
        }
        let mut ctx = self.ctx(kv_slot)?;
        let (tag, table, outcome) = match &plan.statement {
            StatementPlan::Explain(lines) => {
                let rows = lines.iter().map(|l| vec![Datum::text(l.as_str())]).collect();
                let tag = "EXPLAIN".to_owned();
                return Ok(PlanResult::Complete(ExecResult { rows, tag, ..ExecResult::default() }));
            }
            StatementPlan::Insert(insert) => {
                ("INSERT 0", &insert.table, run_insert(&mut ctx, insert).await?)
            }
            StatementPlan::Update(update) => {
                ("UPDATE", &update.table, run_update(&mut ctx, update).await?)
            }
            StatementPlan::Delete(delete) => {
                ("DELETE", &delete.table, run_delete(&mut ctx, delete).await?)
            }
            StatementPlan::Query(_) | StatementPlan::Utility => {
                return Err(SqlError::internal("a query or utility statement was run as a write"));
            }
        };
        let WriteOutcome { count, rows, unchecked } = outcome;
        if self.autocommit {
            commit_statement(&mut ctx, Some(table), &unchecked).await?;
        }
        let memory = if rows.is_empty() { HeldMemory::default() } else { ctx.into_memory() };
        let tag = format!("{tag} {count}");
        let committed = self.autocommit;
        Ok(PlanResult::Complete(ExecResult {
            rows,
            tag,
            committed,
            memory,
            ..ExecResult::default()
        }))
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
            let tag = format!("SELECT {}", rows.len());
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
                return Ok(PlanResult::Partial(first, OpenResult::new(cursor, account())));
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
