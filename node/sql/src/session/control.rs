//! BEGIN, COMMIT, ROLLBACK, savepoints and SET TRANSACTION.

use crdb_sql_exec as exec;
use crdb_sql_expr::Vars;
use crdb_sql_runtime::kv::{retry_error, txn_error};
use crdb_sqlfront::ast;
use crdb_sqlfront::ast::{Statement, TransactionModes};
use crdb_value::{Result, SqlError, SqlState};

use super::retry::RetryState;
use super::txn::{
    LogLimits, LogStep, Modes, OpenTxn, RESTART_SAVEPOINT, is_retryable, no_transaction,
};
use super::variable_scope::ScopeEnd;
use super::{CancelFlag, Effect, ExecResult, Notice, Session, Severity};

fn tagged(tag: &str) -> ExecResult {
    ExecResult { tag: tag.to_owned(), ..ExecResult::default() }
}

fn warning(code: SqlState, message: &str) -> Notice {
    Notice { severity: Severity::Warning, code, message: message.to_owned(), hint: None }
}

pub(super) fn only_in_transaction(what: &str) -> SqlError {
    SqlError::new(
        SqlState::NO_ACTIVE_TRANSACTION,
        format!("{what} can only be used in transaction blocks"),
    )
}

/// Whether a statement is a transaction control statement.
pub(super) fn is_control(statement: &Statement) -> bool {
    ends_transaction(statement)
        || matches!(
            statement,
            Statement::Begin { .. }
                | Statement::Savepoint(_)
                | Statement::ReleaseSavepoint(_)
                | Statement::SetTransaction(_)
                | Statement::SetSessionCharacteristics(_)
        )
}

/// Whether a statement ends a transaction or rolls it back to a savepoint.
fn ends_transaction(statement: &Statement) -> bool {
    matches!(
        statement,
        Statement::Commit { .. } | Statement::Rollback { .. } | Statement::RollbackToSavepoint(_)
    )
}

impl Session {
    /// Fails if the transaction is aborted or already committed, and `statement` is not allowed in
    /// that state.
    pub fn check_usable(&self, statement: &Statement) -> Result<()> {
        let Some(open) = &self.txn else { return Ok(()) };
        if ends_transaction(statement) {
            return Ok(());
        }
        // Clients use SHOW TRANSACTION STATUS to detect these states.
        let asks = matches!(
            statement,
            Statement::Show(ast::Show::Variable { name, .. })
                if name.replace(' ', "_") == "transaction_status"
        );
        if open.failed && !asks {
            return Err(SqlError::new(
                SqlState::FAILED_TRANSACTION,
                "current transaction is aborted, commands ignored until end of transaction block",
            ));
        }
        if open.released && !asks {
            return Err(SqlError::new(
                SqlState::INVALID_TRANSACTION_STATE,
                "current transaction is committed, commands ignored until end of transaction block",
            ));
        }
        Ok(())
    }

    pub(super) fn open_transaction(&mut self) -> Result<&mut OpenTxn> {
        self.txn.as_mut().ok_or_else(no_transaction)
    }

    /// Opens a multi-statement transaction.
    pub(super) fn open(&mut self, modes: Modes, explicit: bool) {
        let modes = self.effective_isolation(modes);
        let vars = self.info.env.vars.clone();
        self.info.env.begin_transaction();
        let result_bytes = self.results_buffer();
        let limits = &self.info.node.limits;
        let log =
            LogLimits { steps: limits.log_steps, statement_bytes: limits.log_bytes, result_bytes };
        self.txn = Some(OpenTxn::new(modes, explicit, self.now_micros(), vars, log));
        self.publish_txn_state();
    }

    /// Runs a transaction control statement. Returns `None` for any other statement.
    pub(super) async fn control(
        &mut self,
        statement: &Statement,
        cancel: &CancelFlag,
    ) -> Result<Option<ExecResult>> {
        Ok(Some(match statement {
            Statement::Begin { start, modes } => {
                let result = self.begin(modes).await?;
                let tag = if *start { "START TRANSACTION" } else { "BEGIN" };
                ExecResult { tag: tag.to_owned(), ..result }
            }
            Statement::Commit { chain } => self.commit_statement(*chain, cancel).await?,
            Statement::Rollback { chain } => Box::pin(self.rollback(*chain)).await?,
            Statement::Savepoint(name) => self.savepoint(&name.value)?,
            Statement::ReleaseSavepoint(name) => {
                Box::pin(self.release_savepoint(&name.value, cancel)).await?
            }
            Statement::RollbackToSavepoint(name) => {
                Box::pin(self.rollback_to(&name.value, cancel)).await?
            }
            Statement::SetTransaction(modes) => self.set_transaction(modes).await?,
            Statement::SetSessionCharacteristics(modes) => {
                self.set_characteristics(modes)?;
                tagged("SET")
            }
            _ => return Ok(None),
        }))
    }

    async fn begin(&mut self, requested: &TransactionModes) -> Result<ExecResult> {
        let mut result = ExecResult::default();
        match &mut self.txn {
            Some(open) if open.explicit => {
                let message = "there is already a transaction in progress";
                result.notices.push(warning(SqlState::ACTIVE_TRANSACTION, message));
            }
            Some(open) => {
                let (modes, used) = (open.modes, open.used);
                let modes = self.with_modes(modes, requested, used).await?;
                let open = self.open_transaction()?;
                open.modes = modes;
                open.explicit = true;
            }
            None => {
                let mut modes = self.with_modes(self.default_modes(), requested, false).await?;
                if modes.read_only && modes.as_of.is_none() {
                    modes.as_of = self.follower_read();
                }
                self.open(modes, true);
            }
        }
        if let Some(vars) = self.vars_before_batch.take() {
            self.open_transaction()?.vars = vars;
        }
        Ok(result)
    }

    async fn set_transaction(&mut self, requested: &TransactionModes) -> Result<ExecResult> {
        let mut result = tagged("SET");
        if self.txn.is_none() && self.has_variable_scope() {
            self.open(self.default_modes(), false);
        }
        let Some(open) = self.txn.as_ref().filter(|_| self.has_variable_scope()) else {
            let message = "SET TRANSACTION can only be used in transaction blocks";
            result.notices.push(warning(SqlState::NO_ACTIVE_TRANSACTION, message));
            return Ok(result);
        };
        let (modes, used) = (open.modes, open.used);
        let modes = self.with_modes(modes, requested, used).await?;
        self.open_transaction()?.modes = modes;
        Ok(result)
    }

    async fn commit_statement(&mut self, chain: bool, cancel: &CancelFlag) -> Result<ExecResult> {
        let Some(open) = &mut self.txn else {
            let result = outside_transaction("COMMIT", chain)?;
            return Ok(ExecResult {
                parameters: self.end_variable_scope(ScopeEnd::Commit),
                ..result
            });
        };
        let (modes, explicit, failed) = (open.modes, open.explicit, open.failed);
        if !explicit && chain {
            return outside_transaction("COMMIT", chain);
        }
        open.ends = true;
        let mut result = if failed {
            let parameters = Box::pin(self.rollback_open()).await;
            ExecResult { parameters, ..tagged("ROLLBACK") }
        } else {
            match self.commit(cancel).await {
                Ok(()) => tagged("COMMIT"),
                Err(error) => {
                    self.pending_parameters = Box::pin(self.rollback_open()).await;
                    return Err(error);
                }
            }
        };
        // Committed rows stay valid, so a dialect may keep their portals open.
        let closes = failed || self.info.env.dialect.rules().has_postgres_restrictions;
        result.effect = if closes { Effect::ClosePortals } else { Effect::ReleasePortals(0) };
        result.parameters.extend(self.end_variable_scope(ScopeEnd::Commit));
        if !explicit {
            let message = "there is no transaction in progress";
            result.notices.push(warning(SqlState::NO_ACTIVE_TRANSACTION, message));
        }
        if chain {
            self.open(modes, true);
        }
        Ok(result)
    }

    async fn rollback(&mut self, chain: bool) -> Result<ExecResult> {
        let Some(open) = &self.txn else {
            let result = outside_transaction("ROLLBACK", chain)?;
            return Ok(ExecResult {
                parameters: self.end_variable_scope(ScopeEnd::Rollback),
                ..result
            });
        };
        let (modes, explicit) = (open.modes, open.explicit);
        if !explicit && chain {
            return outside_transaction("ROLLBACK", chain);
        }
        let mut parameters = self.rollback_open().await;
        parameters.extend(self.end_variable_scope(ScopeEnd::Rollback));
        let mut result =
            ExecResult { parameters, effect: Effect::ClosePortals, ..tagged("ROLLBACK") };
        if !explicit {
            let message = "there is no transaction in progress";
            result.notices.push(warning(SqlState::NO_ACTIVE_TRANSACTION, message));
        }
        if chain {
            self.open(modes, true);
        }
        Ok(result)
    }

    /// Commits the open transaction. After an error it is still open but cannot commit.
    pub(super) async fn commit(&mut self, cancel: &CancelFlag) -> Result<()> {
        self.commit_open(cancel).await?;
        self.info.report_transaction(true);
        let open = self.txn.take();
        // The transaction has committed, so a cancellation must no longer fail the statement.
        let committed = self.write_flag.raise();
        self.info.effects.locks.end_transaction().await;
        drop((committed, open));
        self.publish_txn_state();
        Ok(())
    }

    /// Commits the KV transaction, and replays it after a conflict if possible.
    async fn commit_open(&mut self, cancel: &CancelFlag) -> Result<()> {
        self.hold_cursors(cancel).await?;
        let mut retries = RetryState::default();
        loop {
            match self.try_commit(cancel).await {
                Err(error) if is_retryable(&error) => {
                    // A conflict at commit affects the whole transaction, at any isolation level.
                    Box::pin(self.prepare_retry(&mut retries, &error, true, cancel)).await?;
                }
                result => return result.map(|()| self.cursors.commit()),
            }
        }
    }

    async fn try_commit(&mut self, cancel: &CancelFlag) -> Result<()> {
        // The last guard against committing a part of the statements that the client has run.
        if let Some(cause) = &self.open_transaction()?.doomed {
            return Err(retry_error(cause));
        }
        self.check_deferred(true, cancel).await?;
        if self.has_commit_actions && !self.open_transaction()?.released {
            Box::pin(self.run_commit_actions(cancel)).await?;
        }
        let open = self.open_transaction()?;
        match (open.released, open.schema.is_some()) {
            (true, _) => Ok(()),
            (false, true) => Box::pin(self.commit_with_schema(cancel)).await,
            (false, false) => self.commit_kv(cancel).await,
        }
    }

    pub(super) async fn commit_kv(&mut self, cancel: &CancelFlag) -> Result<()> {
        let lock_timeout = self.write_lock_timeout();
        let open = self.txn.as_mut().ok_or_else(no_transaction)?;
        let Some(kv) = open.txn_if_begun() else { return Ok(()) };
        kv.set_lock_timeout(lock_timeout);
        self.info.effects.locks.bind(kv);
        exec::commit(kv, &self.write_flag, cancel).await?.map_err(txn_error)
    }

    /// Rolls back the open transaction, and returns the changed variables to report to the client.
    pub(super) async fn rollback_open(&mut self) -> Vec<(String, String)> {
        self.cursors.rollback(0);
        if let Some(open) = &mut self.txn {
            // A cancellation may drop this future while it waits. The session keeps the transaction
            // until then, so that the following call of `fail` finishes the rollback.
            (open.ends, open.failed) = (true, true);
            open.restart().await;
            self.info.effects.locks.end_transaction().await;
        }
        let Some(open) = self.txn.take() else { return Vec::new() };
        self.info.report_transaction(open.released);
        let changed = if open.released {
            self.end_variable_scope(ScopeEnd::Commit)
        } else {
            self.restore(open.vars)
        };
        self.publish_txn_state();
        changed
    }

    fn savepoint(&mut self, name: &str) -> Result<ExecResult> {
        let Some(open) = self.txn.as_mut().filter(|open| open.explicit) else {
            return Err(only_in_transaction("SAVEPOINT"));
        };
        let vars = self.info.env.vars.clone();
        if name == RESTART_SAVEPOINT {
            if !open.savepoints.is_empty() {
                return Err(SqlError::syntax(format!("SAVEPOINT \"{name}\" cannot be nested")));
            }
            if open.used {
                return Err(SqlError::syntax(format!(
                    "SAVEPOINT \"{name}\" needs to be the first statement in a transaction"
                )));
            }
            open.restart_savepoint(vars);
        } else {
            open.savepoint(&self.info.node.txns, name, vars);
            open.log_step(LogStep::Savepoint(name.to_owned()));
        }
        self.info.effects.locks.set_savepoints(open.savepoints.len());
        Ok(tagged("SAVEPOINT"))
    }

    async fn release_savepoint(&mut self, name: &str, cancel: &CancelFlag) -> Result<ExecResult> {
        let Some(open) = self.txn.as_mut().filter(|open| open.explicit) else {
            return Err(only_in_transaction("RELEASE SAVEPOINT"));
        };
        let at = open.find(name)?;
        if open.savepoints.get(at).is_some_and(|s| s.id.is_none()) {
            if let Err(error) = self.commit_open(cancel).await {
                if error.code == SqlState::COMPLETION_UNKNOWN {
                    // The commit may have succeeded, so it can be neither retried nor rolled back.
                    self.pending_parameters = Box::pin(self.rollback_open()).await;
                }
                return Err(error);
            }
            let open = self.open_transaction()?;
            open.released = true;
            open.results.close();
            open.kv = None;
        } else {
            open.release(name)?;
            open.log_step(LogStep::Release(name.to_owned()));
            self.cursors.release(at);
            self.info.effects.locks.set_savepoints(at);
        }
        Ok(ExecResult { effect: Effect::ReleasePortals(at), ..tagged("RELEASE") })
    }

    async fn rollback_to(&mut self, name: &str, cancel: &CancelFlag) -> Result<ExecResult> {
        let Some(open) = self.txn.as_mut().filter(|open| open.explicit) else {
            return Err(only_in_transaction("ROLLBACK TO SAVEPOINT"));
        };
        if open.released {
            return Err(SqlError::new(
                SqlState::INVALID_TRANSACTION_STATE,
                "current transaction is committed, commands ignored until end of transaction block",
            ));
        }
        if let Some(cause) = open.doomed.as_ref().filter(|_| name != RESTART_SAVEPOINT) {
            return Err(retry_error(cause));
        }
        let at = open.find(name)?;
        self.cursors.rollback(at + 1);
        if self.info.effects.locks.roll_back_to(at) {
            // A replay would take these locks again, and keep them.
            open.log = None;
        }
        let vars = if open.savepoints.get(at).is_some_and(|s| s.id.is_none()) {
            open.restart().await;
            self.registration.record_client_retry();
            open.restart_from_savepoint()
        } else {
            if !open.failed {
                self.buffer_results(cancel).await?;
            }
            let open = self.open_transaction()?;
            if open.failed {
                // The client has seen an error, which a replay could not verify.
                open.log = None;
            }
            let vars = open.rollback_to(name).await.map_err(|it| self.end_retries(it))?;
            self.open_transaction()?.log_step(LogStep::RollbackTo(name.to_owned()));
            vars
        };
        self.info.effects.locks.release_unused().await;
        self.open_transaction()?.failed = false;
        let parameters = self.restore(vars);
        Ok(ExecResult { parameters, effect: Effect::RollBackPortals(at + 1), ..tagged("ROLLBACK") })
    }

    /// Restores all variables, and returns the changed ones to report to the client.
    pub(super) fn restore(&mut self, mut vars: Vars) -> Vec<(String, String)> {
        vars.keep_declared(&self.info.env.vars);
        let before = std::mem::replace(&mut self.info.env.vars, vars);
        let changed = self.info.env.vars.reported_changes(&before);
        self.reapply_variables();
        changed
    }
}

/// Handles COMMIT and ROLLBACK outside a transaction.
fn outside_transaction(what: &str, chain: bool) -> Result<ExecResult> {
    if chain {
        return Err(only_in_transaction(&format!("{what} AND CHAIN")));
    }
    let mut result = tagged(what);
    let message = "there is no transaction in progress";
    result.notices.push(warning(SqlState::NO_ACTIVE_TRANSACTION, message));
    Ok(result)
}
