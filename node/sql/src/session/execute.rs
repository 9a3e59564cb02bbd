//! The entry points for executing a statement: its timeout, its dispatch, and the end of its
//! implicit transaction.

use std::sync::Arc;

use crdb_sql_plan::physical::{Prepared, StatementPlan};
use crdb_sql_runtime::activity::{CancelFlag, StatementText};
use crdb_sqlfront::ast::Statement;
use crdb_value::{Datum, Result, SqlError, SqlState};

use super::api::Request;
use super::prepare::{has_same_columns, is_changed_columns, text_of};
use super::statements::execute_of;
use super::txn::OpenTxn;
use super::variable_scope::ScopeEnd;
use super::{ExecResult, Execution, Session};

impl Session {
    /// Runs a statement and buffers its whole result. If `last` is set, the statement ends its
    /// implicit transaction and commits it; otherwise [`Self::finish`] commits later. Inside BEGIN,
    /// `last` has no effect.
    ///
    /// Dropping the future cancels the statement. Check [`Self::write_flag`] before doing so, and
    /// call [`Self::fail_with`] afterwards.
    pub async fn execute(
        &mut self,
        prepared: &Arc<Prepared>,
        params: &[Datum],
        cancel: &CancelFlag,
        last: bool,
    ) -> Result<ExecResult> {
        let request =
            Request { prepared, params, cancel, last, buffer: usize::MAX, is_simple: false };
        self.execute_request(request).await?.into_complete()
    }

    /// Like [`Self::execute`], but returns the first rows of a large result before the rest is
    /// read. In that case [`Self::finish`] commits after the last row, whatever `last` is.
    pub fn execute_streaming<'a>(
        &'a mut self,
        prepared: &'a Arc<Prepared>,
        params: &'a [Datum],
        cancel: &'a CancelFlag,
        last: bool,
    ) -> impl Future<Output = Result<Execution>> {
        let buffer = self.streaming_threshold();
        self.execute_request(Request { prepared, params, cancel, last, buffer, is_simple: false })
    }

    /// Like [`Self::execute_streaming`], for a statement that the client has not prepared. A schema
    /// change may therefore have changed its columns.
    pub fn execute_simple<'a>(
        &'a mut self,
        prepared: &'a Arc<Prepared>,
        params: &'a [Datum],
        cancel: &'a CancelFlag,
        last: bool,
    ) -> impl Future<Output = Result<Execution>> {
        let buffer = self.streaming_threshold();
        self.execute_request(Request { prepared, params, cancel, last, buffer, is_simple: true })
    }

    /// Runs a statement under its timeout, and adds the pending notices and variable changes.
    async fn execute_request(&mut self, request: Request<'_>) -> Result<Execution> {
        let Request { prepared, cancel, .. } = request;
        let started = self.info.node.clock.wall_nanos();
        let listed = self.registration.begin_statement(text_of(prepared), started, false);
        let mut measured = self.stats.as_ref().map(|scope| scope.measure(prepared, started));
        // ROLLBACK has no timeout, so that a transaction that timed out can be rolled back.
        let limit = match &prepared.parsed.statement {
            Statement::Rollback { .. } => None,
            _ => self.time_limit(),
        };
        let clock = self.start_clock(listed, limit);
        self.info.env.changes.lock().clear();
        if !request.last {
            self.begin_batch();
        }
        self.info.effects.begin_statement(self.txn.as_ref().is_some_and(OpenTxn::has_logged_steps));
        let execution = match limit.map(|limit| self.start(limit)) {
            None => self.dispatch_current(request).await,
            Some(limit) => {
                let run = Box::pin(self.dispatch_current(request));
                limit.enforce(cancel, run).await
            }
        };
        let execution = match execution {
            Ok(execution) => self.apply_set_config().await.map(|changed| (execution, changed)),
            Err(error) => Err(error),
        };
        if self.txn.is_none() {
            // The statement may have committed, so a cancellation must no longer fail it.
            let _ended = self.write_flag.raise();
            self.info.effects.locks.end_transaction().await;
        }
        self.publish_txn_state();
        match execution {
            Ok((mut execution, changed)) => {
                let (Execution::Complete(result) | Execution::Partial(result, _)) = &mut execution;
                result.committed |= self.info.effects.published.lock().take().is_some();
                result.parameters.extend(changed);
                if request.last && self.txn.is_none() {
                    result.parameters.extend(self.end_variable_scope(ScopeEnd::Commit));
                }
                // Pending reports are older, so they go first.
                if !self.pending_parameters.is_empty() || !self.pending_notices.is_empty() {
                    result.parameters.splice(0..0, self.pending_parameters.drain(..));
                    result.notices.splice(0..0, self.pending_notices.drain(..));
                }
                if let Some(measured) = &mut measured {
                    (measured.rows, measured.failed) = (result.row_count(), false);
                }
                if let Execution::Partial(_, rest) = &mut execution {
                    rest.keep_running(clock, measured);
                }
                Ok(execution)
            }
            Err(error) => {
                self.audit_refusal(&error);
                let error = self.with_schema_field(error, &prepared.plan().tables.uses);
                Err(Box::pin(self.fail_with(error)).await)
            }
        }
    }

    /// Runs a statement, and prepares a simple one again if its columns have changed.
    async fn dispatch_current(&mut self, request: Request<'_>) -> Result<Execution> {
        let mut again = None;
        loop {
            let prepared = again.as_ref().unwrap_or(request.prepared);
            match self.dispatch(Request { prepared, ..request }).await {
                Err(error) if request.is_simple && is_changed_columns(&error) => {
                    let oids = Vec::from_iter(prepared.param_types.iter().map(|it| it.oid()));
                    let new = Box::pin(self.try_prepare(&prepared.parsed, &oids)).await?;
                    if has_same_columns(new.columns.as_deref(), prepared.columns.as_deref()) {
                        return Err(error);
                    }
                    again = Some(Arc::new(Prepared { sent: prepared.sent.clone(), ..new }));
                }
                done => return done,
            }
        }
    }

    async fn dispatch(&mut self, request: Request<'_>) -> Result<Execution> {
        let Request { prepared, params, .. } = request;
        if params.len() != prepared.param_types.len() {
            return Err(SqlError::new(
                SqlState("08P01"),
                format!(
                    "bind message supplies {} parameters, but the statement requires {}",
                    params.len(),
                    prepared.param_types.len()
                ),
            ));
        }
        if self.audit.has_recorded() {
            Box::pin(self.wait_for_audit_log(request.cancel)).await?;
        }
        if self.txn.is_some() {
            self.check_usable(&prepared.parsed.statement)?;
        }
        let locks = &self.info.effects.locks;
        if locks.has_any() && !matches!(prepared.parsed.statement, Statement::Rollback { .. }) {
            let now = self.info.node.clock.now();
            Box::pin(locks.renew(now)).await;
            locks.check_held(now)?;
        }
        if let Some(execute) = execute_of(&prepared.parsed.statement) {
            let (prepared, params) = &Box::pin(self.bind_execute(request, execute)).await?;
            return Box::pin(self.run_statement(Request { prepared, params, ..request })).await;
        }
        self.run_statement(request).await
    }

    async fn run_statement(&mut self, request: Request<'_>) -> Result<Execution> {
        let Request { prepared, params, cancel, .. } = request;
        if !matches!(prepared.plan().statement, StatementPlan::Utility) {
            let ran = self.run_planned(request).await;
            return ran.inspect_err(|error| self.audit_failed_plan(error, prepared));
        }
        if !request.last && self.txn.is_none() && self.joins_transaction(&prepared.parsed.statement)
        {
            self.open(self.default_modes(), false);
        }
        let params =
            crdb_sql_plan::analyze::Params { types: &prepared.param_types, values: params };
        let done = match &prepared.parsed.statement {
            Statement::Fetch(fetch) => return Box::pin(self.fetch_statement(request, fetch)).await,
            Statement::Declare(declare) => Box::pin(self.declare(request, declare)).await,
            _ => self.utility(&prepared.parsed, params, cancel).await,
        };
        done.map(Execution::Complete)
    }

    pub(super) async fn run_planned(&mut self, request: Request<'_>) -> Result<Execution> {
        let Request { prepared, params, cancel, last, buffer, .. } = request;
        if last
            && self.txn.is_none()
            && !prepared.plan().tables.has_nested
            && let Some((as_of, bound)) = self.bounded_staleness(&prepared.parsed.statement).await?
        {
            return self
                .run_autocommit(prepared, params, cancel, (Some(as_of), Some(bound)), buffer)
                .await;
        }
        let mut as_of = self.statement_as_of(&prepared.parsed.statement).await?;
        if self.txn.is_none() {
            let plan = prepared.plan();
            // Nested statements pin their tables in an open transaction.
            let is_alone = last && !plan.tables.has_nested;
            if as_of.is_none() && matches!(&plan.statement, StatementPlan::Query(it) if !it.locks) {
                as_of = self.follower_read().filter(|_| is_alone);
            }
            // An autocommit statement would skip the ON COMMIT actions of temporary tables.
            let writes = || plan.tables.uses.iter().any(|it| it.writes);
            if is_alone && !(self.has_commit_actions && writes()) {
                return self.run_autocommit(prepared, params, cancel, (as_of, None), buffer).await;
            }
            self.open(self.default_modes(), false);
        }
        self.set_as_of(as_of)?;
        // An implicit transaction that has written must commit before the client sees the rows of
        // its last statement.
        let commits = last && self.is_unfinished();
        let buffer = if commits && self.has_written() { usize::MAX } else { buffer };
        let ran = self.run_in_transaction(prepared, params, cancel, buffer).await?;
        match ran {
            Execution::Complete(mut result) if commits => {
                result.committed = self.has_written();
                Box::pin(self.commit(cancel)).await?;
                Ok(Execution::Complete(result))
            }
            ran => Ok(ran),
        }
    }

    /// Whether [`Self::finish`] has something to commit.
    #[must_use]
    pub fn is_unfinished(&self) -> bool {
        self.txn.as_ref().map_or_else(|| self.has_scoped_variables(), |open| !open.explicit)
    }

    /// Commits the implicit transaction, if one is open. Call it at the end of a simple query
    /// string and at a Sync.
    pub async fn finish(&mut self, cancel: &CancelFlag) -> Result<()> {
        if !self.is_unfinished() {
            return Ok(());
        }
        if self.txn.is_none() {
            self.end_batch(ScopeEnd::Commit);
            return Ok(());
        }
        // A read-only transaction commits instantly, so it is not worth listing.
        let _listed = self
            .has_written()
            .then(|| self.register_statement(StatementText::Fixed("COMMIT"), false));
        let committed = match self.time_limit().map(|limit| self.start(limit)) {
            None => self.commit(cancel).await,
            Some(limit) => limit.enforce(cancel, Box::pin(self.commit(cancel))).await,
        };
        match committed {
            Ok(()) => self.end_batch(ScopeEnd::Commit),
            Err(_) => self.fail().await,
        }
        committed
    }

    /// Handles the failure of a statement at any stage: marks an explicit transaction as aborted,
    /// rolls back an implicit one, and cancels the job that the statement was waiting for.
    pub async fn fail(&mut self) {
        self.fail_transaction().await;
        if self.txn.is_none() {
            self.end_batch(ScopeEnd::Rollback);
        }
    }

    /// Like [`Self::fail`], for a statement that goes on with another attempt.
    pub(super) async fn fail_transaction(&mut self) {
        *self.info.effects.published.lock() = None;
        if let Some((job, token)) = self.running_job.take() {
            // If this fails, the claim expires and the job is finished instead.
            drop(Box::pin(self.info.node.jobs.abandon_job(job, token)).await);
        }
        let Some(open) = &mut self.txn else {
            return self.info.effects.locks.end_transaction().await;
        };
        open.deferred.is_copying = false;
        open.reclaim_kv();
        if open.released {
            // The transaction has already committed.
            return;
        }
        if open.explicit && !open.ends {
            open.failed = true;
            open.results.close_after_error();
            // Without a savepoint it cannot recover, so release its locks before the ROLLBACK.
            // An interrupted commit may hold the catalog's version record, which all nodes read.
            let is_committing =
                open.schema.as_ref().is_some_and(|it| it.state.lock().is_committing);
            if open.savepoints.is_empty() || is_committing {
                open.restart().await;
                Box::pin(self.info.effects.locks.end_transaction()).await;
            }
        } else {
            let mut changed = self.rollback_open().await;
            self.pending_parameters.append(&mut changed);
        }
        self.publish_txn_state();
    }
}
