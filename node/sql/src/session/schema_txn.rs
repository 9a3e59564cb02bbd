//! Schema changes and the open transaction: whether they join it or commit it first, and its
//! commit once they have joined.

use std::sync::Arc;

use crdb_settings::{CLUSTER_VERSION, Version};
use crdb_sql_plan::analyze::check_early_needs;
use crdb_sql_runtime::kv::retry_error;
use crdb_sql_runtime::schema_txn::{Loan, LockWaitPolicy, SchemaTxn};
use crdb_sql_schema::TxnChanger;
use crdb_sqlfront::ast::Statement;
use crdb_value::{Result, SqlError, SqlState};

use super::retry::RetryState;
use super::run::read_only_error;
use super::txn::{is_retryable, no_transaction};
use super::utility::schema_change;
use super::variable_scope::ScopeEnd;
use super::{CancelFlag, ExecResult, Notice, Session};

/// Whether a statement acts on ranges, replicas or the cluster, which no rollback can undo.
fn is_never_transactional(statement: &Statement) -> bool {
    matches!(
        statement,
        Statement::CreateDatabase(_)
            | Statement::DropDatabase(_)
            | Statement::SetClusterSetting { .. }
            | Statement::Repartition(_)
            | Statement::AlterRegions(_)
            | Statement::ConfigureZone(_)
            | Statement::SplitAt(_)
            | Statement::UnsplitAt(_)
            | Statement::Scatter(_)
            | Statement::Relocate(_)
    )
}

impl Session {
    fn commits_before_ddl(&self) -> bool {
        self.info.env.vars.get("autocommit_before_ddl").is_ok_and(|value| value == "on")
    }

    /// Whether a statement is a schema change that becomes part of the transaction around it.
    pub(super) fn joins_transaction(&self, statement: &Statement) -> bool {
        schema_change(statement).is_some()
            && (!self.commits_before_ddl() || self.creates_temporary(statement))
            && !is_never_transactional(statement)
            && self.info.node.settings.get(CLUSTER_VERSION) >= Version::MIGRATIONS
    }

    /// Commits the open transaction before a schema change, unless the change joins it. An online
    /// change waits for all users of the old catalog, which would include that transaction.
    pub(super) async fn before_schema_change(
        &mut self,
        what: &'static str,
        statement: &Statement,
        cancel: &CancelFlag,
    ) -> Result<()> {
        let Some(open) = &self.txn else {
            return if self.default_modes().read_only {
                Err(read_only_error(what))
            } else {
                Ok(())
            };
        };
        if open.modes.read_only {
            return Err(read_only_error(what));
        }
        if self.joins_transaction(statement) {
            return Ok(());
        }
        let is_explicit = open.explicit;
        if let Some(catalog) = &self.rights_catalog {
            check_early_needs(self.info.analysis(), catalog, statement)?;
        }
        if !is_explicit {
            return self.commit(cancel).await;
        }
        if let Statement::Truncate(truncate) = statement
            && !self.restarts_sequences(truncate).await?
        {
            return Ok(());
        }
        if matches!(statement, Statement::SetClusterSetting { .. }) {
            return Err(SqlError::new(
                SqlState::ACTIVE_TRANSACTION,
                "SET CLUSTER SETTING cannot be used inside a multi-statement transaction",
            ));
        }
        if !self.commits_before_ddl() {
            // This node may not have polled the new version yet.
            if !is_never_transactional(statement)
                && self.info.node.has_version(Version::MIGRATIONS).await?
            {
                return Ok(());
            }
            return Err(SqlError::unsupported(format!("{what} inside a transaction")).with_hint(
                "Run it outside of BEGIN and COMMIT, or SET autocommit_before_ddl = on to have \
                 the transaction committed before it.",
            ));
        }
        if self.info.env.vars.is_local("role") {
            return Err(SqlError::unsupported(format!("{what} after SET LOCAL ROLE")).with_hint(
                "The transaction would be committed first, which ends the role. Use SET ROLE.",
            ));
        }
        self.commit_before_ddl(what, cancel).await?;
        if is_never_transactional(statement) {
            self.end_batch(ScopeEnd::Commit);
        }
        Ok(())
    }

    async fn commit_before_ddl(&mut self, what: &str, cancel: &CancelFlag) -> Result<()> {
        if let Err(error) = self.commit(cancel).await {
            // The client did not ask for this commit, so its failure aborts the transaction
            // like any error. Only after a conflict may the client retry from a savepoint.
            if error.code != SqlState::SERIALIZATION_FAILURE {
                self.open_transaction()?.end().await;
            }
            return Err(error);
        }
        self.pending_notices.push(Notice::new(format!(
            "auto-committing transaction before processing {what} due to autocommit_before_ddl \
             setting"
        )));
        Ok(())
    }

    /// Makes the steps of a statement all or nothing: opens an implicit transaction if there is
    /// none, and lends it. Returns whether the statement has to [`Self::commit`] it. After an
    /// error it is rolled back like any implicit transaction.
    pub(super) async fn begin_schema_transaction(
        &mut self,
        what: &'static str,
        cancel: &CancelFlag,
    ) -> Result<bool> {
        self.info.node.require_version(Version::MIGRATIONS, what).await?;
        let is_new = self.txn.is_none();
        if is_new {
            self.open(self.default_modes(), false);
        }
        self.lend_txn(cancel).await.map(|()| is_new)
    }

    /// Rolls back the transaction that a statement has opened for itself, and backs off. Returns
    /// `error` instead if it is no conflict, or if the retries are used up.
    pub(super) async fn roll_back_for_retry(
        &mut self,
        error: SqlError,
        retries: &mut RetryState,
    ) -> Result<()> {
        if !is_retryable(&error) && error.code != SqlState::SERIALIZATION_FAILURE {
            return Err(error);
        }
        let changed = self.rollback_open().await;
        self.pending_parameters.extend(changed);
        retries.record_failure(self, &error).map_err(|_| error)?;
        self.info.effects.changed_objects.lock().clear();
        retries.back_off(self).await;
        Ok(())
    }

    /// Lends the open transaction, if there is one, to the schema change that follows. The next
    /// use of the transaction takes it back.
    pub(super) async fn lend_txn(&mut self, cancel: &CancelFlag) -> Result<()> {
        if self.txn.is_none() {
            return Ok(());
        }
        let wait =
            LockWaitPolicy { timeout: self.lock_timeout, nowait: false, cancel: cancel.clone() };
        self.lend_with(wait).await.map(drop)
    }

    /// Like [`Self::lend_txn`], for a transaction that is open.
    pub(super) async fn lend_with(&mut self, wait: LockWaitPolicy) -> Result<Arc<SchemaTxn>> {
        let (node, lock_timeout) = (Arc::clone(&self.info.node), self.write_lock_timeout());
        self.open_transaction()?.reclaim_kv();
        // Results that are still being read must not see the change.
        self.buffer_results(&wait.cancel).await?;
        let open = self.txn.as_mut().ok_or_else(no_transaction)?;
        // A replay would have to give up the locks, and other changes could come in between.
        (open.used, open.log) = (true, None);
        open.txn(&node.txns).set_lock_timeout(lock_timeout);
        self.registration.count_in_open_txn(open.info());
        let schema =
            open.schema.get_or_insert_with(|| SchemaTxn::new(node, self.registration.id()));
        *self.info.effects.schema.lock() = Arc::downgrade(schema);
        let mut loan = schema.loan.lock().await;
        let format = self.info.env.format.clone();
        *loan = Some(Loan { kv: open.kv.take().ok_or_else(no_transaction)?, wait, format });
        Ok(Arc::clone(schema))
    }

    /// Takes the transaction back from a schema change. After a conflict it can only start over.
    pub(super) fn end_schema_change(&mut self, outcome: Result<ExecResult>) -> Result<ExecResult> {
        let Some(open) = &mut self.txn else { return outcome };
        open.reclaim_kv();
        outcome.map_err(|error| {
            if !is_retryable(&error) {
                return error;
            }
            open.doomed = Some(error.message.clone());
            retry_error(&error.message)
        })
    }

    /// Commits a transaction with its schema changes.
    pub(super) async fn commit_with_schema(&mut self, cancel: &CancelFlag) -> Result<()> {
        let started = self.info.node.clock.wall_nanos();
        let wait =
            LockWaitPolicy { timeout: self.lock_timeout, nowait: false, cancel: cancel.clone() };
        let schema = self.lend_with(wait).await?;
        let written_tables = self.open_transaction()?.written_tables().collect();
        TxnChanger::of(&schema).write_draft(written_tables).await?;
        self.commit_kv(cancel).await?;
        // The transaction has committed, so a cancellation must no longer fail the statement.
        let flag = self.write_flag.clone();
        let _committed = flag.raise();
        let open = self.open_transaction()?;
        open.schema = None;
        open.unpin();
        TxnChanger::of(&schema).after_commit(started).await;
        Ok(())
    }
}
