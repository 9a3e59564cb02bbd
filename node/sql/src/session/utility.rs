//! Utility statements, which run without a plan: SET, SHOW, and the dispatch of all others.

use crdb_sqlfront::ast::{SetScope, SetValue, Statement};
use crdb_sqlfront::{Parsed, ast};
use crdb_value::{Result, Retry, SqlError, SqlState};

use super::run::read_only_error;
use super::{CancelFlag, Effect, ExecResult, Notice, Session, Severity, literal_text};
use crate::analyze::undefined_database;
use crate::catalog::Need;
use crate::context::Params;
use crate::expr::VarChange;
use crate::tables::show::show_rows;

pub(super) fn tagged(tag: &str) -> ExecResult {
    ExecResult { tag: tag.to_owned(), ..ExecResult::default() }
}

impl Session {
    pub(super) async fn utility(
        &mut self,
        parsed: &Parsed,
        params: Params<'_>,
        cancel: &CancelFlag,
    ) -> Result<ExecResult> {
        let statement = &parsed.statement;
        cancel.check()?;
        self.set_transaction_time(self.txn.as_ref().map(|open| open.micros));
        if let Some(result) = Box::pin(self.control(statement, cancel)).await? {
            return Ok(result);
        }
        Box::pin(self.authorize(statement)).await?;
        // A schema change waits for all users of the old catalog, this session's transaction too.
        if let Some(what) = schema_change(statement)
            && let Some(done) = self.before_schema_change(what, statement, cancel).await?
        {
            return Ok(done);
        }
        match statement {
            Statement::Truncate(truncate) => {
                Box::pin(self.truncate(statement, truncate, cancel)).await
            }
            Statement::Access(access) => {
                Box::pin(self.change_access(parsed, access, params, cancel)).await
            }
            Statement::SetConstraints(set) => Box::pin(self.set_constraints(set, cancel)).await,
            Statement::ControlJobs(control) => {
                Box::pin(self.control_jobs(control, params, cancel)).await
            }
            Statement::Analyze(tables) => Box::pin(self.analyze_tables(tables, cancel)).await,
            Statement::Show(show) => self.show(show, params, cancel).await,
            Statement::SplitAt(_)
            | Statement::UnsplitAt(_)
            | Statement::Scatter(_)
            | Statement::Relocate(_) => self.change_ranges(statement, params, cancel).await,
            Statement::ConfigureZone(configure) => self.configure_zone(configure, params).await,
            Statement::SetVariable { scope, name, value, pos } => {
                self.set(*scope, name, value, params).await.map_err(|e| e.with_position(pos.0))
            }
            Statement::ResetVariable { name, pos } => {
                let changed = self.info.env.vars.reset(name).map_err(|e| e.with_position(pos.0))?;
                self.apply_variables()?;
                Ok(ExecResult { parameters: changed.into_iter().collect(), ..tagged("RESET") })
            }
            Statement::ResetAll => {
                let parameters = self.info.env.vars.reset_all();
                self.apply_variables()?;
                Ok(ExecResult { parameters, ..tagged("RESET") })
            }
            Statement::Discard(target) => self.discard(*target).await,
            Statement::Deallocate(name) => {
                let (effect, tag) = match name {
                    Some(name) => (Effect::Deallocate(name.value.clone()), "DEALLOCATE"),
                    None => (Effect::DeallocateAll, "DEALLOCATE ALL"),
                };
                Ok(ExecResult { effect, ..tagged(tag) })
            }
            Statement::Maintenance(what) => {
                let mut result = tagged(what.tag());
                let message = format!("{} has no effect in this database", what.tag());
                result.notices.push(Notice::new(message));
                Ok(result)
            }
            Statement::SetClusterSetting { name, value, pos } => {
                let node = std::sync::Arc::clone(&self.info.node);
                let value = value.as_ref().map(|it| self.bind_setting(it, params)).transpose()?;
                let event = self.audit_event("set_cluster_setting", &statement.to_string());
                let set = super::settings::set(&node, name, value.as_ref(), event, cancel).await;
                set.map_err(|error| error.with_position(pos.0))
            }
            Statement::Cancel(ids) => self.cancel(ids, params, cancel).await,
            _ => Box::pin(self.change_schema(parsed, cancel)).await,
        }
    }

    async fn show(
        &mut self,
        show: &ast::Show,
        params: Params<'_>,
        cancel: &CancelFlag,
    ) -> Result<ExecResult> {
        loop {
            cancel.check()?;
            let snapshot = self.begin_statement().await?;
            match show_rows(&self.info, show, params).await {
                Ok(rows) => {
                    let columns = crate::tables::show::show_columns(show)?;
                    return Ok(ExecResult {
                        columns: Some(columns.into()),
                        rows,
                        ..tagged("SHOW")
                    });
                }
                Err(error) if error.retry == Some(Retry::Offline) => {
                    drop(snapshot);
                    self.wait_for_offline_table().await?;
                }
                Err(error) => return Err(error),
            }
        }
    }

    async fn set(
        &mut self,
        scope: SetScope,
        name: &str,
        value: &SetValue,
        params: Params<'_>,
    ) -> Result<ExecResult> {
        let mut notices = Vec::new();
        if scope == SetScope::Local && !self.remember_local(name)? {
            notices.push(Notice {
                severity: Severity::Warning,
                code: SqlState::NO_ACTIVE_TRANSACTION,
                message: "SET LOCAL can only be used in transaction blocks".to_owned(),
                hint: None,
            });
            return Ok(ExecResult { notices, ..tagged("SET") });
        }
        let text = |value: &ast::Expr| literal_text(&self.bind_setting(value, params)?);
        let values = match value {
            SetValue::Default => {
                let changed = self.info.env.vars.reset(name)?;
                self.apply_variables()?;
                return Ok(ExecResult {
                    parameters: changed.into_iter().collect(),
                    ..tagged("SET")
                });
            }
            SetValue::Values(values)
                if name == "timezone"
                    && matches!(values.as_slice(), [ast::Expr::Cast { ty, .. }]
                        if ty.name.last().value == "interval") =>
            {
                format!("interval {}", values.iter().map(text).collect::<Result<String>>()?)
            }
            SetValue::Values(values) => {
                values.iter().map(text).collect::<Result<Vec<_>>>()?.join(", ")
            }
        };
        let changed = self.assign(name, &values).await?;
        Ok(ExecResult { parameters: changed.into_iter().collect(), ..tagged("SET") })
    }

    /// Replaces a parameter in the value of a SET with its text.
    fn bind_setting(&self, value: &ast::Expr, params: Params<'_>) -> Result<ast::Expr> {
        let (number, pos) = match value {
            ast::Expr::Placeholder(number, pos) => (*number, *pos),
            // A setting ignores casts, as in `$1::INT`.
            ast::Expr::Cast { expr, .. } => return self.bind_setting(expr, params),
            other => return Ok(other.clone()),
        };
        match params.values.iter().zip(params.types).nth(usize::from(number).wrapping_sub(1)) {
            Some((value, ty)) if !value.is_null() => {
                let text = value.to_text(*ty, self.format_settings());
                Ok(ast::Expr::Literal(ast::Literal::String(text), pos))
            }
            _ => Err(SqlError::new(SqlState::NULL_NOT_ALLOWED, "a setting cannot be NULL")
                .with_hint("RESET returns it to its default.")
                .with_position(pos.0)),
        }
    }

    /// Sets a variable, and returns the change to report to the client, if any.
    async fn assign(&mut self, name: &str, value: &str) -> Result<Option<(String, String)>> {
        if self.set_mode(name, value)? {
            return Ok(None);
        }
        if name == "database" {
            let snapshot = self.info.node.catalog().pin().await?;
            let database = snapshot.database(value).ok_or_else(|| undefined_database(value))?;
            self.info.env.rights.check(&[Need::connect(database.id)])?;
        }
        if name == "role" {
            let snapshot = self.info.node.catalog().pin().await?;
            self.check_role(&snapshot.data(), value)?;
        }
        self.set_variable(name, value)
    }

    /// Applies the statement's calls of `set_config`, and returns the changes to report to the
    /// client.
    pub(super) async fn apply_set_config(&mut self) -> Result<Vec<(String, String)>> {
        let changes = std::mem::take(&mut *self.info.env.changes.lock());
        let mut changed = Vec::new();
        for VarChange { name, value, local } in changes {
            if local && !self.remember_local(&name)? {
                // Outside BEGIN, a local setting lasts only for its statement.
                continue;
            }
            changed.extend(match value {
                Some(value) => self.assign(&name, &value).await?,
                None => {
                    let changed = self.info.env.vars.reset(&name)?;
                    self.apply_variables()?;
                    changed
                }
            });
        }
        Ok(changed)
    }

    /// Saves a variable's value before SET LOCAL changes it. Returns false outside BEGIN.
    fn remember_local(&mut self, name: &str) -> Result<bool> {
        let Some(open) = self.txn.as_mut().filter(|open| open.explicit) else { return Ok(false) };
        if !name.starts_with("transaction_") {
            let before = match self.info.env.vars.get(name) {
                // A custom variable that was never set reverts to the empty string, as in
                // PostgreSQL.
                Err(_) if name.contains('.') => String::new(),
                before => before?.to_owned(),
            };
            open.locals.push((name.to_owned(), before));
        }
        Ok(true)
    }

    /// Commits the open transaction before a schema change. With `autocommit_before_ddl = off`, a
    /// schema change inside BEGIN is rejected instead. A TRUNCATE inside BEGIN runs here as a
    /// DELETE of all rows, and its result is returned.
    async fn before_schema_change(
        &mut self,
        what: &'static str,
        statement: &Statement,
        cancel: &CancelFlag,
    ) -> Result<Option<ExecResult>> {
        let Some(open) = &self.txn else {
            return if self.defaults.read_only { Err(read_only_error(what)) } else { Ok(None) };
        };
        if open.modes.read_only {
            return Err(read_only_error(what));
        }
        let has_local_role = open.locals.iter().any(|(name, _)| name == "role");
        if !open.explicit {
            drop(self.commit(cancel).await?);
            return Ok(None);
        }
        if let Statement::Truncate(truncate) = statement
            && !self.restarts_sequences(truncate).await?
        {
            return self.truncate_rows(truncate, cancel).await.map(Some);
        }
        if matches!(statement, Statement::SetClusterSetting { .. }) {
            return Err(SqlError::new(
                SqlState::ACTIVE_TRANSACTION,
                "SET CLUSTER SETTING cannot be used inside a multi-statement transaction",
            ));
        }
        if self.info.env.vars.get("autocommit_before_ddl")? != "on" {
            return Err(SqlError::unsupported(format!("{what} inside a transaction")).with_hint(
                "Run it outside of BEGIN and COMMIT, or SET autocommit_before_ddl = on to have \
                 the transaction committed before it.",
            ));
        }
        if has_local_role {
            return Err(SqlError::unsupported(format!("{what} after SET LOCAL ROLE")).with_hint(
                "The transaction would be committed first, which ends the role. Use SET ROLE.",
            ));
        }
        match self.commit(cancel).await {
            Ok(changed) => self.pending_parameters.extend(changed),
            Err(error) => {
                // The client did not ask for this commit, so its failure aborts the transaction
                // like any error. Only after a conflict may the client retry from a savepoint.
                if error.code != SqlState::SERIALIZATION_FAILURE {
                    self.open_transaction()?.end().await;
                }
                return Err(error);
            }
        }
        self.pending_notices.push(Notice::new(format!(
            "auto-committing transaction before processing {what} due to autocommit_before_ddl \
             setting"
        )));
        Ok(None)
    }

    async fn discard(&mut self, target: ast::DiscardTarget) -> Result<ExecResult> {
        Ok(match target {
            ast::DiscardTarget::All => {
                if self.txn.as_ref().is_some_and(|open| open.explicit) {
                    return Err(SqlError::new(
                        SqlState::ACTIVE_TRANSACTION,
                        "DISCARD ALL cannot run inside a transaction block",
                    ));
                }
                let parameters = self.info.env.vars.reset_all();
                self.info.env.vars.reset("role")?;
                self.apply_variables()?;
                self.info.effects.sequences.discard();
                self.info.effects.locks.unlock_all().await;
                let result = tagged("DISCARD ALL");
                ExecResult { parameters, effect: Effect::DiscardAll, ..result }
            }
            ast::DiscardTarget::Plans => tagged("DISCARD PLANS"),
            ast::DiscardTarget::Sequences => {
                self.info.effects.sequences.discard();
                tagged("DISCARD SEQUENCES")
            }
            ast::DiscardTarget::Temp => tagged("DISCARD TEMP"),
        })
    }
}

/// Returns the name of a statement that changes the schema or otherwise cannot run in a
/// transaction.
fn schema_change(statement: &Statement) -> Option<&'static str> {
    Some(match statement {
        Statement::CreateDatabase(_) => "CREATE DATABASE",
        Statement::CreateTable(_) => "CREATE TABLE",
        Statement::DropDatabase(_) => "DROP DATABASE",
        Statement::DropTable(_) => "DROP TABLE",
        Statement::Truncate(_) => "TRUNCATE",
        Statement::CreateIndex(_) => "CREATE INDEX",
        Statement::DropIndex(_) => "DROP INDEX",
        Statement::AlterTable(_) => "ALTER TABLE",
        Statement::CreateSequence(_) => "CREATE SEQUENCE",
        Statement::AlterSequence(_) => "ALTER SEQUENCE",
        Statement::DropSequence(_) => "DROP SEQUENCE",
        Statement::SetDatabaseDefault(_) => "ALTER DATABASE",
        Statement::Access(access) => access.tag(),
        Statement::SetClusterSetting { .. } => "SET CLUSTER SETTING",
        Statement::AddPrimaryKey(_) => "ALTER TABLE ... ADD PRIMARY KEY",
        Statement::Repartition(_) => "ALTER TABLE ... PARTITION BY",
        Statement::ConfigureZone(_) => "ALTER ... CONFIGURE ZONE",
        Statement::SplitAt(_) => "ALTER TABLE ... SPLIT AT",
        Statement::UnsplitAt(_) => "ALTER TABLE ... UNSPLIT AT",
        Statement::Scatter(_) => "ALTER TABLE ... SCATTER",
        Statement::Relocate(_) => "ALTER RANGE ... RELOCATE",
        _ => return None,
    })
}

pub(super) fn unsupported_statement(statement: &Statement) -> SqlError {
    match statement {
        Statement::Unsupported(what) => {
            let error = SqlError::unsupported(&what.feature).with_position(what.pos.0);
            match &what.hint {
                Some(hint) => error.with_hint(hint),
                None => error,
            }
        }
        Statement::Copy(_) => SqlError::unsupported("COPY inside another statement"),
        _ => SqlError::unsupported("this statement"),
    }
}
