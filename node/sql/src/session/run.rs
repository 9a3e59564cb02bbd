//! Running planned statements, in autocommit mode or within an open transaction.

use std::pin::pin;
use std::sync::Arc;

use crdb_kv::{AsOf, StalenessBound};
use crdb_proto::kv::Isolation;
use crdb_sql_catalog::denied;
use crdb_sql_plan::physical::{CachedPlan, Plan, PlanTables, Prepared, StatementPlan};
use crdb_sql_runtime::catalog_cache::Snapshot;
use crdb_sql_runtime::kv::txn_error;
use crdb_sql_schema::DeadlockCheck;
use crdb_value::{Datum, Result, Retry, SqlError, SqlState, SqlType};
use futures::FutureExt as _;
use futures::future::select;

use super::plan_run::{PlanResult, PlanRun};
use super::prepare::text_of;
use super::retry::RetryState;
use super::txn::{LogStep, is_retryable, no_transaction};
use super::{CancelFlag, ExecResult, Execution, Session};

impl Session {
    /// Runs a statement in its own transaction and commits it. A query with more than `buffer`
    /// bytes of rows leaves the transaction open instead.
    pub(super) async fn run_autocommit(
        &mut self,
        prepared: &Prepared,
        params: &[Datum],
        cancel: &CancelFlag,
        (mut as_of, bound): (Option<AsOf>, Option<StalenessBound>),
        buffer: usize,
    ) -> Result<Execution> {
        let mut retries = RetryState::default();
        self.set_transaction_time(None);
        let mut modes = self.effective_isolation(self.default_modes());
        modes.read_only |= as_of.is_some();
        self.info.env.txn.read_only = modes.read_only;
        loop {
            modes.as_of = as_of;
            self.info.env.txn.read_timestamp = as_of.map(|as_of| as_of.timestamp);
            cancel.check()?;
            let (snapshot, plan) = self.plan_of(prepared, params, cancel, as_of).await?;
            self.check_read_only(&plan.statement, modes.read_only, as_of)?;
            let pin = snapshot.pin_tables(self.registration.id(), Arc::clone(&plan.tables.uses));
            drop(snapshot);
            let mut kv = self.info.node.txns.begin(modes.options(true));
            pin.bind(&mut kv);
            kv.set_staleness_bound(bound);
            kv.report_release(&self.releases);
            self.info.effects.locks.bind(&mut kv);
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
                // Each attempt is a new transaction, which loses the locks that it has waited for.
                may_restart: retries.is_optimistic(self),
                first_attempt: None,
                buffer,
            };
            let mut kv_slot = Some(kv);
            let error = match run.plan(&plan, &mut kv_slot, None).await {
                Ok(PlanResult::Complete(mut result)) => {
                    self.info.report_transaction(true);
                    result.columns.clone_from(&prepared.columns);
                    return Ok(Execution::Complete(result));
                }
                Ok(PlanResult::Partial(mut result, left)) => {
                    let left = *left;
                    result.columns.clone_from(&prepared.columns);
                    // The client is about to see rows, so no automatic retry is possible from here
                    // on.
                    if let Some(kv) =
                        kv_slot.as_mut().filter(|_| bound.is_some_and(|it| !it.nearest_only))
                    {
                        kv.set_staleness_bound(None);
                    }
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
            self.info.report_transaction(false);
            let resolved = kv_slot.as_ref().and_then(crdb_kv::Txn::resolved_timestamp);
            // Each attempt is older than the one before, and as old as one replica or intent.
            if let Some(timestamp) =
                resolved.filter(|it| bound.is_some_and(|bound| *it >= bound.oldest))
            {
                as_of = Some(AsOf { timestamp, nearest: true });
                continue;
            }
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
            let attempt = self.attempt_statement(prepared, params, cancel, buffer, &mut retries);
            let error = match attempt.await {
                Ok(answer) => {
                    if let Execution::Complete(result) = &answer {
                        self.log_statement(prepared, params, result);
                    }
                    return Ok(answer);
                }
                Err(error) if is_retryable(&error) => error,
                Err(error) => return Err(error),
            };
            Box::pin(self.prepare_retry(&mut retries, &error, false, cancel)).await?;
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
        retries: &mut RetryState,
    ) -> Result<Execution> {
        let as_of = self.txn_as_of();
        let (snapshot, plan) = self.plan_of(prepared, params, cancel, as_of).await?;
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
        if !reads || plan.tables.has_nested {
            open.record_write();
        }
        let (read_only, committed) =
            (open.modes.read_only, open.modes.isolation == Isolation::ReadCommitted);
        // In PostgreSQL the first query takes the snapshot, whether or not it reads a table.
        let takes_snapshot = !committed && self.info.env.dialect.rules().has_postgres_locks;
        let kv = open.txn(&client);
        kv.begin_statement();
        // Otherwise a read goes first: at its leaseholder's timestamp, no write is uncertain.
        if takes_snapshot && plan.tables.uses.is_empty() {
            kv.take_snapshot();
        }
        kv.report_release(&self.releases);
        kv.set_lock_timeout(lock_timeout);
        let mark = committed.then(|| kv.savepoint());
        retries.first_lock = retries.first_lock.or(Some(kv.lock_mark()));
        self.registration.count_in_open_txn(open.info());
        self.check_read_only(&plan.statement, read_only, as_of)?;
        let ran = if plan.tables.has_nested {
            self.run_with_nested(&plan, params, cancel).boxed().await.map(PlanResult::Complete)
        } else {
            let run = PlanRun {
                info: &self.info,
                write_flag: &self.write_flag,
                params,
                cancel,
                lock_timeout: self.lock_timeout,
                autocommit: false,
                locks_reads: false,
                may_restart: retries.is_optimistic(self),
                first_attempt: retries.first_lock,
                buffer,
            };
            let open = self.txn.as_mut().ok_or_else(no_transaction)?;
            run.plan(&plan, &mut open.kv, Some(&mut open.deferred)).await
        };
        self.record_unpinned_draws(&plan.tables.uses);
        let open = self.txn.as_mut().ok_or_else(no_transaction)?;
        // A replay would let go of an advisory lock that the client relies on from now on.
        let effects = &self.info.effects;
        if !effects.is_repeatable() || ran.is_ok() && effects.locks.has_own_intent() {
            open.log = None;
        }
        let kv = open.txn_if_begun().ok_or_else(no_transaction)?;
        match (ran, mark) {
            (Ok(ran), mark) => {
                mark.into_iter().for_each(|mark| kv.release(mark));
                if takes_snapshot {
                    kv.take_snapshot();
                }
                self.execution_of(prepared, ran)
            }
            (Err(error), Some(mark)) if error.retry == Some(Retry::Conflict) => {
                kv.undo_statement(mark).await.map_err(txn_error)?;
                kv.release(mark);
                Err(error)
            }
            (Err(error), Some(_)) if may_stem_from_lost_lock(&error, &plan.statement) => {
                Box::pin(kv.validate_locks(None)).await.map_err(txn_error)?;
                Err(error)
            }
            (Err(error), _) => Err(error),
        }
    }

    /// Gives a result its columns, and registers its unread rows with the open transaction.
    fn execution_of(&mut self, prepared: &Prepared, ran: PlanResult) -> Result<Execution> {
        let (mut result, left) = match ran {
            PlanResult::Complete(result) => (result, None),
            PlanResult::Partial(result, left) => (result, Some(*left)),
        };
        result.columns.clone_from(&prepared.columns);
        let Some(left) = left else { return Ok(Execution::Complete(result)) };
        let rest = self.register_result(left, text_of(prepared))?;
        Ok(Execution::Partial(result, rest))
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
        self.check_unpinned_draws(&snapshot, &tables.uses)?;
        let (session, version) = (self.registration.id(), snapshot.version());
        let open = self.open_transaction()?;
        open.pin(&snapshot, session, &tables.uses);
        drop(snapshot);
        let keeps_snapshot =
            open.modes.isolation == Isolation::Serializable && open.modes.as_of.is_none();
        // A table that the transaction has changed itself counts as changed in the next version.
        if !keeps_snapshot || open.read_version >= Some(tables.modified.min(version)) {
            return Ok(());
        }
        self.buffer_results(cancel).await?;
        let open = self.open_transaction()?;
        if let Some(kv) = open.txn_if_begun() {
            kv.refresh_to_present().await.map_err(txn_error)?;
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

    /// Returns the plan to run, after checking the privileges that it needs. Every execution of a
    /// plan comes through here, whichever session made it.
    pub(super) async fn plan_of(
        &mut self,
        prepared: &Prepared,
        params: &[Datum],
        cancel: &CancelFlag,
        as_of: Option<AsOf>,
    ) -> Result<(Arc<Snapshot>, Arc<CachedPlan>)> {
        let (snapshot, plan) = self.current_plan(prepared, cancel, as_of).await?;
        self.check_plan(&snapshot, &plan, as_of)?;
        self.check_inferred(prepared, &snapshot)?;
        self.audit_accesses(&snapshot, &plan.tables);
        if plan.tables.has_lock_policy {
            self.wait_for_releases().boxed().await;
        }
        let custom = self.custom_plan(&snapshot, prepared, &plan, params)?;
        Ok((snapshot, custom.map_or(plan, Arc::new)))
    }

    /// Waits until the session's ended transactions hold no lock, which NOWAIT and SKIP LOCKED
    /// would take for that of another.
    async fn wait_for_releases(&self) {
        let node = &self.info.node;
        select(pin!(self.releases.wait()), node.timer.sleep(node.limits.release_wait)).await;
    }

    /// Checks the privileges that a plan needs.
    pub(super) fn check_plan(
        &self,
        snapshot: &Snapshot,
        plan: &CachedPlan,
        as_of: Option<AsOf>,
    ) -> Result<()> {
        let (env, needs) = (&self.info.env, &plan.tables.needs);
        match as_of {
            Some(_) => needs.check_historical(&env.rights, &snapshot.data())?,
            None => needs.check(&env.rights)?,
        }
        if let Some(table) = needs.filtered_table().and_then(|id| snapshot.table_by_id(id))
            && env.vars.get("row_security")? == "off"
        {
            return Err(denied(format!(
                "query would be affected by row-level security policy for table \"{}\"",
                table.name
            )));
        }
        Ok(())
    }

    /// Pins the current or historical catalog, and plans the statement again if its plan is for
    /// another version or for other policies.
    pub(super) async fn current_plan(
        &mut self,
        prepared: &Prepared,
        cancel: &CancelFlag,
        as_of: Option<AsOf>,
    ) -> Result<(Arc<Snapshot>, Arc<CachedPlan>)> {
        let mut check = DeadlockCheck::default();
        // The new table that this statement may write although it is not public yet.
        let mut created = None;
        loop {
            cancel.check()?;
            let snapshot = self.begin_statement_at(as_of).await?;
            let plan = prepared.plan();
            if self.is_current(snapshot.plan_version(), &plan)
                && plan.tables.needs.has_policies_of(&self.info.env.rights)
            {
                if let Some(lock) = self.excluding_lock(&snapshot, &plan.tables.uses)
                    && as_of.is_none()
                {
                    drop(snapshot);
                    Box::pin(self.wait_for_lock(lock, false, cancel)).await?;
                    continue;
                }
                let is_blocked = |version: &u64| {
                    self.txn.as_ref().is_some_and(|open| open.blocks_change(&snapshot, *version))
                };
                self.check_placed(&snapshot, &plan)?;
                if let Some(table) = plan.tables.creating.filter(|table| created != Some(*table)) {
                    drop(snapshot);
                    Box::pin(self.services.schema.wait_for_creation(
                        table,
                        self.registration.id(),
                        self.waiting_txn(),
                    ))
                    .await?;
                    if let Some(open) = self.txn.as_mut().filter(|open| open.has_pins()) {
                        let node = &self.info.node;
                        Box::pin(self.services.schema.fence_parents(table, open.txn(&node.txns)))
                            .await?;
                    }
                    created = Some(table);
                    continue;
                }
                // A job waits for the transactions that have used its table, so those go on.
                let is_new = |id: &u64| self.txn.as_ref().is_none_or(|open| !open.has_pinned(*id));
                let is_paused = as_of.is_none() && plan.tables.paused.iter().any(is_new);
                if !is_paused && plan.tables.offline.iter().all(is_blocked) {
                    return Ok((snapshot, plan));
                }
                let mut awaited = plan.tables.offline.clone();
                awaited.retain(|version| !is_blocked(version));
                drop(snapshot);
                Box::pin(self.check_offline_wait(&mut check, |it| awaited.contains(&it.modified)))
                    .await?;
                Box::pin(self.wait_for_pause(&plan.tables.paused, cancel)).await?;
                continue;
            }
            let given: Vec<Option<SqlType>> =
                prepared.param_types.iter().copied().map(Some).collect();
            let again = self.analyze(&snapshot, &prepared.parsed, &given)?;
            super::prepare::check_columns(prepared, again.columns.as_deref())?;
            let (old, plan) = (plan, again.plan.into_inner());
            for (one, other) in [(&plan, &old), (&old, &plan)] {
                let writes = |id| other.tables.uses.iter().any(|it| it.writes && it.table == id);
                super::prepare::check_truncated(prepared, one, writes)?;
            }
            // Save the plan for the next execution.
            prepared.replace_plan(Arc::clone(&plan));
            self.check_placed(&snapshot, &plan)?;
            let is_locked =
                as_of.is_none() && self.excluding_lock(&snapshot, &plan.tables.uses).is_some();
            if plan.tables.offline.is_empty()
                && plan.tables.paused.is_empty()
                && plan.tables.creating.is_none()
                && !is_locked
            {
                return Ok((snapshot, plan));
            }
        }
    }

    fn check_placed(&self, snapshot: &Snapshot, plan: &CachedPlan) -> Result<()> {
        match self.txn {
            Some(_) => crdb_sql_schema::check_placed(snapshot, &plan.statement),
            None => Ok(()),
        }
    }

    pub(super) fn check_read_only(
        &self,
        plan: &StatementPlan,
        read_only: bool,
        as_of: Option<AsOf>,
    ) -> Result<()> {
        let catalog = self.info.env.catalog.as_ref().filter(|_| as_of.is_none());
        let is_temporary = |schema| catalog.is_some_and(|it| it.is_temporary(schema));
        let mut schemas = plan.writes().map(|it| it.target.table.schema).peekable();
        if !read_only || schemas.peek().is_some() && schemas.all(is_temporary) {
            return Ok(());
        }
        let what = match plan.main() {
            StatementPlan::Insert(_) => "INSERT",
            StatementPlan::Update(_) => "UPDATE",
            StatementPlan::Delete(_) => "DELETE",
            StatementPlan::Merge(_) => "MERGE",
            StatementPlan::Query(query) if query.locks_rows => "SELECT FOR UPDATE",
            _ if plan.writes().next().is_some() => "SELECT",
            _ => return Ok(()),
        };
        Err(read_only_error(what))
    }
}

/// Returns the error for a write in a read-only transaction.
pub(super) fn read_only_error(what: &str) -> SqlError {
    SqlError::new(
        SqlState::READ_ONLY_TRANSACTION,
        format!("cannot execute {what} in a read-only transaction"),
    )
}

/// Whether an error may come from reading two versions of one row.
fn may_stem_from_lost_lock(error: &SqlError, statement: &StatementPlan) -> bool {
    let inserts_values = matches!(statement, StatementPlan::Insert(insert)
        if matches!(insert.query.root, Plan::Values(_)));
    error.code == SqlState::CARDINALITY || error.code.0.starts_with("23") && !inserts_values
}
