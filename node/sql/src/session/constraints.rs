//! SET CONSTRAINTS, and the deferred checks of a transaction.

use crdb_sqlfront::ast;
use crdb_value::{Result, SqlError, SqlState};

use super::retry::RetryState;
use super::txn::{is_retryable, no_transaction};
use super::{CancelFlag, ExecResult, Notice, Session, Severity};
use crate::analyze::{display_name, table_name};
use crate::exec::{ExecCtx, StatementTxn, check_deferred};

impl Session {
    /// Runs the deferred checks: all if the transaction `commits`, and otherwise those that are now
    /// immediate.
    pub(super) async fn check_deferred(
        &mut self,
        commits: bool,
        cancel: &CancelFlag,
    ) -> Result<()> {
        let open = self.txn.as_mut().ok_or_else(no_transaction)?;
        if open.deferred.is_empty() || open.txn_if_begun().is_none() {
            return Ok(());
        }
        let txn = StatementTxn::new(
            open.kv.as_mut().ok_or_else(no_transaction)?,
            false,
            self.lock_timeout,
        );
        let mut ctx = ExecCtx::new(&self.info, &[], cancel, &self.write_flag, txn);
        Box::pin(check_deferred(&mut ctx, &open.deferred, commits)).await
    }

    pub(super) async fn set_constraints(
        &mut self,
        set: &ast::SetConstraints,
        cancel: &CancelFlag,
    ) -> Result<ExecResult> {
        let mut result = ExecResult { tag: "SET CONSTRAINTS".to_owned(), ..ExecResult::default() };
        let constraints = self.deferrable_constraints(set).await?;
        let Some(open) = &mut self.txn else {
            let message = "SET CONSTRAINTS can only be used in transaction blocks".to_owned();
            result.notices.push(Notice {
                severity: Severity::Warning,
                code: SqlState::NO_ACTIVE_TRANSACTION,
                message,
                hint: None,
            });
            return Ok(result);
        };
        if constraints.is_empty() && !set.names.is_empty() {
            return Ok(result);
        }
        open.deferred.set_mode(&constraints, set.deferred);
        self.buffer_results(cancel).await?;
        let mut retries = RetryState::default();
        while let Err(error) = self.check_deferred(false, cancel).await {
            if !is_retryable(&error) {
                return Err(error);
            }
            self.prepare_retry(&mut retries, &error, true, cancel).await?;
        }
        // A replay would run the earlier statements under the new modes.
        self.open_transaction()?.disable_replay();
        Ok(result)
    }

    /// Resolves the names of SET CONSTRAINTS to the OIDs of the deferrable constraints that have
    /// them.
    async fn deferrable_constraints(&mut self, set: &ast::SetConstraints) -> Result<Vec<u32>> {
        let snapshot = self.begin_statement().await?;
        let mut oids = Vec::new();
        for written in &set.names {
            let name = table_name(&self.info, &snapshot, written)?;
            let tables = snapshot.tables(name.database).filter(|it| {
                it.primary.name == name.name || it.elements.names().any(|it| it == name.name)
            });
            let deferrable = |table: &std::sync::Arc<crate::catalog::TableDesc>| {
                table
                    .elements
                    .foreign_keys
                    .iter()
                    .find(|key| key.name == name.name && key.deferrable)
                    .map(|key| key.oid)
            };
            let found: Vec<Option<u32>> = tables.map(deferrable).collect();
            if found.is_empty() {
                return Err(SqlError::new(
                    SqlState::UNDEFINED_OBJECT,
                    format!("constraint \"{}\" does not exist", display_name(written)),
                ));
            }
            if set.deferred && found.contains(&None) {
                return Err(SqlError::new(
                    SqlState::WRONG_OBJECT_TYPE,
                    format!("constraint \"{}\" is not deferrable", name.name),
                ));
            }
            oids.extend(found.into_iter().flatten());
        }
        Ok(oids)
    }
}
