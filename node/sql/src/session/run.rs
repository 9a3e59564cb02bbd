//! Running planned statements, in autocommit mode or within an open transaction.

use std::sync::Arc;
use std::time::Duration;

use crdb_kv::{AsOf, Txn};
use crdb_proto::kv::Isolation;
use crdb_value::{Datum, Result, Retry, Row, SqlError, SqlState, SqlType};

use super::results::Left;
use super::txn::Step;
use super::{Answer, CancelFlag, ExecResult, Session, text_of};
use crate::activity::WriteFlag;
use crate::catalog::Snapshot;
use crate::context::SessionInfo;
use crate::exec::{
    Baggage, Cursor, ExecCtx, StatementTxn, WriteOutcome, commit_alone, run_delete, run_insert,
    run_update,
};
use crate::kv::retry_error;
use crate::memory::{Account, HeldMemory};
use crate::plan::{CachedPlan, Prepared, QueryPlan, StatementPlan};

/// The automatic retries of one statement or commit: their number and the first cause.
#[derive(Default)]
pub(super) struct Tries {
    count: u32,
    cause: String,
}

/// Whether an error is a conflict, an abort or an expired catalog lease, all of which a retry may
/// fix.
pub(super) fn retryable(error: &SqlError) -> bool {
    matches!(error.retry, Some(Retry::Conflict | Retry::Aborted | Retry::Expired))
}

/// The inputs for running one plan.
struct Run<'a> {
    info: &'a SessionInfo,
    write_flag: &'a WriteFlag,
    params: &'a [Datum],
    cancel: &'a CancelFlag,
    lock_timeout: Duration,
    /// Whether this is the only statement of its transaction.
    alone: bool,
    /// See [`StatementTxn::locks_reads`].
    locks_reads: bool,
    /// The bytes of rows that a query may buffer before it returns a partial result.
    buffer: usize,
}

/// The result of running a plan.
enum Ran {
    Whole(ExecResult),
    /// The first rows of a query, and the unfinished query.
    Begun(ExecResult, Left),
}

impl Tries {
    /// Records a failed attempt. Fails with the error for the client once the retries are
    /// exhausted.
    pub(super) fn failed(&mut self, session: &Session, error: &SqlError) -> Result<()> {
        self.count += 1;
        // The first conflict is the most useful one to report.
        if self.cause.is_empty() {
            self.cause.clone_from(&error.message);
        }
        session.info.node.count_auto_retry();
        session.seat.retried(&error.message);
        if self.count > session.info.node.limits.retries { Err(self.give_up()) } else { Ok(()) }
    }

    /// Whether the next attempt of an autocommit statement locks what it reads. This helps only a
    /// serializable write, whose commit must validate its reads.
    fn locks_reads(&self, session: &Session, isolation: Isolation, plan: &StatementPlan) -> bool {
        self.count >= session.info.node.limits.optimistic_tries
            && isolation == Isolation::Serializable
            && !matches!(plan, StatementPlan::Query(_))
    }

    /// Returns the error for the client when retrying stops.
    pub(super) fn give_up(&self) -> SqlError {
        retry_error(&self.cause)
    }

    /// Sleeps with exponential backoff and jitter.
    pub(super) async fn back_off(&self, session: &Session) {
        if self.count < 2 {
            return;
        }
        let limit = 1u64 << self.count.min(6);
        let millis = session.info.node.env.random_u64() % limit;
        session.info.node.timer.sleep(Duration::from_millis(millis)).await;
    }
}

impl Session {
    /// Runs a statement in its own transaction and commits it. A query with more than `buffer`
    /// bytes of rows leaves the transaction open instead.
    pub(super) async fn run_alone(
        &mut self,
        prepared: &Prepared,
        params: &[Datum],
        cancel: &CancelFlag,
        as_of: Option<AsOf>,
        buffer: usize,
    ) -> Result<Answer> {
        let mut tries = Tries::default();
        self.set_transaction_time(None);
        let mut modes = self.allowed(self.defaults);
        modes.as_of = as_of;
        modes.read_only |= as_of.is_some();
        self.info.env.txn.read_timestamp = as_of.map(|as_of| as_of.timestamp);
        loop {
            cancel.check()?;
            let (snapshot, plan) = self.plan_of(prepared, cancel, as_of).await?;
            self.check_read_only(&plan.statement, modes.read_only)?;
            let mut kv = self.info.node.txns.begin(modes.options(true));
            kv.bind_deadline(snapshot.lease());
            kv.set_lock_timeout(self.write_patience());
            self.seat.alone(modes.info(Some(&kv), self.info.env.statement_micros));
            let run = Run {
                info: &self.info,
                write_flag: &self.write_flag,
                params,
                cancel,
                lock_timeout: self.lock_timeout,
                alone: true,
                locks_reads: tries.locks_reads(self, modes.isolation, &plan.statement),
                buffer,
            };
            let mut home = Some(kv);
            let error = match run.plan(&plan, &mut home).await {
                Ok(Ran::Whole(mut result)) => {
                    result.columns.clone_from(&prepared.columns);
                    return Ok(Answer::Whole(result));
                }
                Ok(Ran::Begun(mut result, left)) => {
                    result.columns.clone_from(&prepared.columns);
                    // The client is about to see rows, so no automatic retry is possible from here
                    // on.
                    self.open(modes, false);
                    self.open_transaction()?.adopt(home, &snapshot);
                    let rest = self.leave(left, text_of(prepared))?;
                    return Ok(Answer::Begun(result, rest));
                }
                Err(error) => error,
            };
            if let Some(kv) = &mut home {
                kv.rollback().await;
            }
            drop(snapshot);
            if !retryable(&error) {
                return Err(error);
            }
            tries.failed(self, &error)?;
            tries.back_off(self).await;
        }
    }

    /// Runs a statement in the open transaction. For `buffer`, see [`Self::run_autocommit`].
    pub(super) async fn run_in_transaction(
        &mut self,
        prepared: &Arc<Prepared>,
        params: &[Datum],
        cancel: &CancelFlag,
        buffer: usize,
    ) -> Result<Answer> {
        let mut tries = Tries::default();
        let began = self.open_transaction()?.micros;
        loop {
            self.set_transaction_time(Some(began));
            let error = match self.step(prepared, params, cancel, buffer).await {
                Ok(answer) => {
                    if let Answer::Whole(result) = &answer {
                        self.note_statement(prepared, params, result);
                    }
                    return Ok(answer);
                }
                Err(error) if retryable(&error) => error,
                Err(error) => return Err(error),
            };
            self.again(&mut tries, &error, false, cancel).await?;
        }
    }

    /// Prepares the open transaction for another attempt at the statement or commit that failed.
    /// With `whole`, the transaction is replayed even under READ COMMITTED.
    pub(super) async fn again(
        &mut self,
        tries: &mut Tries,
        error: &SqlError,
        whole: bool,
        cancel: &CancelFlag,
    ) -> Result<()> {
        let mut error = error.clone();
        loop {
            if let Err(end) = tries.failed(self, &error) {
                return Err(self.doom(tries, end));
            }
            cancel.check()?;
            tries.back_off(self).await;
            // Under READ COMMITTED only the statement is retried, and it is already rolled back.
            let open = self.open_transaction()?;
            if !whole
                && open.modes.isolation == Isolation::ReadCommitted
                && error.retry == Some(Retry::Conflict)
            {
                return Ok(());
            }
            match self.replay(&tries.cause, cancel).await {
                Ok(true) => return Ok(()),
                Ok(false) => {
                    let end = tries.give_up();
                    return Err(self.doom(tries, end));
                }
                Err(again) if retryable(&again) => error = again,
                Err(other) => return Err(other),
            }
        }
    }

    /// Marks the open transaction as beyond recovery by ordinary savepoints.
    fn doom(&mut self, tries: &Tries, error: SqlError) -> SqlError {
        if let Some(open) = &mut self.txn {
            open.doomed = Some(tries.cause.clone());
        }
        error
    }

    /// Replays the logged steps in a new KV transaction. Returns false if there is no log or a
    /// statement gives a different result.
    ///
    /// Unless the replay succeeds, the transaction no longer matches what the client has seen, so
    /// no savepoint can recover it. This also holds if the future is dropped.
    async fn replay(&mut self, cause: &str, cancel: &CancelFlag) -> Result<bool> {
        let open = self.open_transaction()?;
        let Some(log) = open.log.clone() else { return Ok(false) };
        let began = open.micros;
        open.doomed = Some(cause.to_owned());
        open.restart().await;
        let client = self.info.node.txns.clone();
        for step in &log.steps {
            match step {
                Step::Statement { prepared, params, micros, rows, tag } => {
                    self.set_transaction_time(Some(began));
                    self.info.env.statement_micros = *micros;
                    match self.step(prepared, params, cancel, usize::MAX).await {
                        Ok(Answer::Whole(result)) if result.rows == *rows && result.tag == *tag => {
                        }
                        Ok(_) => return Ok(false),
                        Err(error) if retryable(&error) || cancel.check().is_err() => {
                            return Err(error);
                        }
                        Err(_) => return Ok(false),
                    }
                }
                Step::Savepoint(name) => {
                    let vars = self.info.env.vars.clone();
                    self.open_transaction()?.savepoint(&client, name, vars);
                }
                Step::Release(name) => self.open_transaction()?.release(name)?,
                Step::RollbackTo(name) => {
                    self.open_transaction()?.rollback_to(name).await?;
                }
            }
        }
        self.open_transaction()?.doomed = None;
        Ok(true)
    }

    /// Makes one attempt at a statement in the open transaction. Under READ COMMITTED, a conflict
    /// rolls the statement back.
    async fn step(
        &mut self,
        prepared: &Prepared,
        params: &[Datum],
        cancel: &CancelFlag,
        buffer: usize,
    ) -> Result<Answer> {
        let as_of = self.txn_as_of();
        let (snapshot, plan) = self.plan_of(prepared, cancel, as_of).await?;
        let reads = matches!(plan.statement, StatementPlan::Query(_) | StatementPlan::Explain(_));
        let moves = self.open_transaction()?.modes.isolation == Isolation::ReadCommitted;
        // Results that are still being read must not see the new snapshot or the new writes.
        if moves || !reads {
            self.hold_results(cancel).await?;
        }
        let client = self.info.node.txns.clone();
        let patience = self.write_patience();
        let open = self.txn.as_mut().ok_or_else(no_transaction)?;
        open.used = true;
        open.pin(&snapshot);
        let (read_only, committed) =
            (open.modes.read_only, open.modes.isolation == Isolation::ReadCommitted);
        let kv = open.txn(&client);
        kv.begin_statement();
        kv.set_lock_timeout(patience);
        let mark = committed.then(|| kv.savepoint());
        self.seat.in_open(open.info());
        self.check_read_only(&plan.statement, read_only)?;
        let run = Run {
            info: &self.info,
            write_flag: &self.write_flag,
            params,
            cancel,
            lock_timeout: self.lock_timeout,
            alone: false,
            locks_reads: false,
            buffer,
        };
        let open = self.txn.as_mut().ok_or_else(no_transaction)?;
        let ran = run.plan(&plan, &mut open.kv).await;
        let kv = open.begun().ok_or_else(no_transaction)?;
        match (ran, mark) {
            (Ok(ran), mark) => {
                mark.into_iter().for_each(|mark| kv.release(mark));
                let (mut result, left) = match ran {
                    Ran::Whole(result) => (result, None),
                    Ran::Begun(result, left) => (result, Some(left)),
                };
                result.columns.clone_from(&prepared.columns);
                let Some(left) = left else { return Ok(Answer::Whole(result)) };
                let rest = self.leave(left, text_of(prepared))?;
                Ok(Answer::Begun(result, rest))
            }
            (Err(error), Some(mark)) if error.retry == Some(Retry::Conflict) => {
                kv.rollback_to(mark).await.map_err(crate::kv::txn_error)?;
                kv.release(mark);
                Err(error)
            }
            (Err(error), _) => Err(error),
        }
    }

    fn note_statement(&mut self, prepared: &Arc<Prepared>, params: &[Datum], result: &ExecResult) {
        let micros = self.info.env.statement_micros;
        let Some(open) = &mut self.txn else { return };
        if !open.has_room(prepared, params, &result.rows) {
            return;
        }
        let step = Step::Statement {
            prepared: Arc::clone(prepared),
            params: params.into(),
            micros,
            rows: result.rows.clone(),
            tag: result.tag.clone(),
        };
        open.note(step);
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
                return Ok((snapshot, plan));
            }
            let given: Vec<Option<SqlType>> =
                prepared.param_types.iter().copied().map(Some).collect();
            let again = match self.analyze(&snapshot, &prepared.parsed, &given) {
                Ok(again) => again,
                Err(error) if error.retry == Some(Retry::Offline) => {
                    drop(snapshot);
                    self.wait_offline().await?;
                    continue;
                }
                Err(error) => return Err(error),
            };
            if !super::prepare::same_shape(again.columns.as_deref(), prepared.columns.as_deref()) {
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
            return Ok((snapshot, plan));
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

/// Returns the internal error for a transaction that should be open but is not.
pub(super) fn no_transaction() -> SqlError {
    SqlError::internal("no transaction is open")
}

impl Run<'_> {
    /// Runs a plan. An autocommit statement also commits, unless it returns a partial result.
    async fn plan(&self, plan: &Arc<CachedPlan>, home: &mut Option<Txn>) -> Result<Ran> {
        if let StatementPlan::Query(query) = &plan.statement {
            return self.query(plan, query, home).await;
        }
        let mut ctx = self.ctx(home)?;
        let (tag, table, outcome) = match &plan.statement {
            StatementPlan::Explain(lines) => {
                let rows = lines.iter().map(|l| vec![Datum::text(l.as_str())]).collect();
                let tag = "EXPLAIN".to_owned();
                return Ok(Ran::Whole(ExecResult { rows, tag, ..ExecResult::default() }));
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
                return Err(SqlError::internal("a statement without a plan of its own"));
            }
        };
        let WriteOutcome { count, rows, unproven } = outcome;
        if self.alone {
            commit_alone(&mut ctx, Some(table), &unproven).await?;
        }
        let memory = if rows.is_empty() { HeldMemory::default() } else { ctx.into_memory() };
        let tag = format!("{tag} {count}");
        let committed = self.alone;
        Ok(Ran::Whole(ExecResult { rows, tag, committed, memory, ..ExecResult::default() }))
    }

    fn ctx<'a>(&'a self, home: &'a mut Option<Txn>) -> Result<ExecCtx<'a>> {
        let kv = home.as_mut().ok_or_else(no_transaction)?;
        let mut txn = StatementTxn::new(kv, self.alone, self.lock_timeout);
        txn.locks_reads = self.locks_reads;
        Ok(ExecCtx::new(self.info, self.params, self.cancel, self.write_flag, txn))
    }

    /// Runs a query until it ends or its rows exceed the buffer.
    async fn query(
        &self,
        plan: &Arc<CachedPlan>,
        query: &QueryPlan,
        home: &mut Option<Txn>,
    ) -> Result<Ran> {
        let selected = |rows: Vec<Row>, memory| {
            let tag = format!("SELECT {}", rows.len());
            ExecResult { rows, tag, memory, ..ExecResult::default() }
        };
        let mut ctx = self.ctx(home)?;
        if let Some(rows) = ctx.run_small(query).await? {
            self.end_locks(&mut ctx, query).await?;
            return Ok(Ran::Whole(selected(rows, ctx.into_memory())));
        }
        drop(ctx);
        let account = || Account::new(&self.info.memory, &self.info.node.limits);
        let (mut rows, mut bytes, mut memory) = (Vec::new(), 0, account());
        let mut cursor = Cursor::new(self.baggage(plan));
        while let Some(mut batch) = cursor.next(home).await? {
            bytes += batch.bytes;
            memory.cover(bytes)?;
            rows.append(&mut batch.rows);
            if bytes > self.buffer {
                let first = selected(rows, HeldMemory::of(memory));
                return Ok(Ran::Begun(first, Left::new(cursor, account())));
            }
        }
        self.end_locks(&mut self.ctx(home)?, query).await?;
        Ok(Ran::Whole(selected(rows, HeldMemory::of(memory))))
    }

    /// Releases the locks of an autocommit query.
    async fn end_locks(&self, ctx: &mut ExecCtx<'_>, query: &QueryPlan) -> Result<()> {
        if self.alone && query.locks { commit_alone(ctx, None, &[]).await } else { Ok(()) }
    }

    /// Copies the state that a cursor needs to outlive this call.
    fn baggage(&self, plan: &Arc<CachedPlan>) -> Baggage {
        Baggage {
            info: self.info.clone(),
            plan: Arc::clone(plan),
            params: self.params.into(),
            cancel: self.cancel.clone(),
            write_flag: self.write_flag.clone(),
            lock_timeout: self.lock_timeout,
        }
    }
}
