//! Utility statements, which run without a plan: SET, SHOW, and the dispatch of all others.

use crdb_sql_catalog::Need;
use crdb_sql_expr::VarChange;
use crdb_sql_plan::analyze::{Params, undefined_database};
use crdb_sql_schema::DeadlockCheck;
use crdb_sqlfront::ast::{SetScope, SetValue, Statement};
use crdb_sqlfront::{Parsed, ast};
use crdb_value::names::quote_ident;
use crdb_value::{Result, Retry, SqlError, SqlState};
use futures::FutureExt as _;

use super::drop_owned::DropOwned;
use super::{CancelFlag, Effect, ExecResult, Notice, Session, Severity, literal_text};
use crate::tables::show::{show_rows, statement_columns};

/// The variable of SET SESSION AUTHORIZATION. It never changes, so setting it only resets the role.
const SESSION_AUTHORIZATION: &str = "session_authorization";

pub(super) fn tagged(tag: &str) -> ExecResult {
    ExecResult { tag: tag.to_owned(), ..ExecResult::default() }
}

/// Returns the text of one value of a SET. A custom variable has no type, so it keeps a boolean as
/// it is written.
pub(super) fn setting_text(name: &str, value: &ast::Expr) -> Result<String> {
    match value {
        ast::Expr::Literal(ast::Literal::Bool(it), _) if name.contains('.') => Ok(it.to_string()),
        other => literal_text(other),
    }
}

/// Joins the values of a SET. Those of `search_path` are identifiers, unless the only one is a
/// list.
pub(super) fn setting_list(name: &str, mut values: Vec<String>) -> String {
    if name == "search_path" && !matches!(values.as_slice(), [only] if only.contains([',', '"'])) {
        values = values.iter().map(|it| quote_ident(it)).collect();
    }
    values.join(", ")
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
        if let Some(result) = self.control(statement, cancel).await? {
            return Ok(result);
        }
        // Unlike BEGIN and COMMIT, these statements are rare and their futures large.
        Box::pin(self.authorize_and_run(parsed, params, cancel)).await
    }

    async fn authorize_and_run(
        &mut self,
        parsed: &Parsed,
        params: Params<'_>,
        cancel: &CancelFlag,
    ) -> Result<ExecResult> {
        let statement = &parsed.statement;
        self.check_outside_transaction(statement)?;
        Box::pin(self.authorize(statement)).await?;
        if let Some(what) = schema_change(statement) {
            self.before_schema_change(what, statement, cancel).await?;
            let event = self.begin_ddl_event(what, statement);
            let changed = Box::pin(self.run_utility(parsed, params, cancel)).await;
            event.finish(changed.as_ref().err());
            return self.end_schema_change(changed);
        }
        self.run_utility(parsed, params, cancel).await
    }

    /// Fails for a statement that the dialect does not allow inside a transaction block.
    fn check_outside_transaction(&self, statement: &Statement) -> Result<()> {
        let what = match statement {
            Statement::Maintenance(ast::Maintenance::Vacuum) => "VACUUM",
            Statement::CreateIndex(it) if it.concurrently => "CREATE INDEX CONCURRENTLY",
            Statement::DropIndex(it) if it.concurrently => "DROP INDEX CONCURRENTLY",
            _ => return Ok(()),
        };
        let is_restricted = self.info.env.dialect.rules().has_postgres_restrictions;
        if !is_restricted || !self.txn.as_ref().is_some_and(|open| open.explicit) {
            return Ok(());
        }
        let message = format!("{what} cannot run inside a transaction block");
        Err(SqlError::new(SqlState::ACTIVE_TRANSACTION, message))
    }

    async fn run_utility(
        &mut self,
        parsed: &Parsed,
        params: Params<'_>,
        cancel: &CancelFlag,
    ) -> Result<ExecResult> {
        let statement = &parsed.statement;
        match statement {
            Statement::LockTable(lock) => Box::pin(self.lock_tables(lock, cancel)).await,
            Statement::Truncate(truncate) if self.txn.is_some() => {
                Box::pin(self.truncate_in_transaction(truncate, cancel)).await
            }
            Statement::Truncate(truncate) => Box::pin(self.truncate(truncate, cancel)).await,
            Statement::CreateTable(create)
                if create.as_query.is_some() || create.on_commit.is_some() =>
            {
                Box::pin(self.create_table_atomically(parsed, create, params, cancel)).await
            }
            Statement::View(view) => self.view_statement(view, parsed, cancel).boxed().await,
            Statement::Access(access) => match &**access {
                ast::AccessStatement::DropOwned { roles, behavior } => {
                    let drop = DropOwned { access, roles, behavior: *behavior, params, cancel };
                    Box::pin(self.drop_owned(drop)).await
                }
                _ => Box::pin(self.change_access(access, params, cancel)).await,
            },
            Statement::SetConstraints(set) => Box::pin(self.set_constraints(set, cancel)).await,
            Statement::ControlJobs(control) => {
                Box::pin(self.control_jobs(control, params, cancel)).await
            }
            // Erasing the type keeps the check for `Send` within the compiler's recursion limit.
            Statement::Backup(it) => self.backup_statement(it, params, cancel).boxed().await,
            Statement::Inspect(it) => self.inspect(it, cancel).boxed().await,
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
                let name = if name == SESSION_AUTHORIZATION { "role" } else { name };
                let changed = self.info.env.vars.reset(name).map_err(|e| e.with_position(pos.0))?;
                self.apply_variables()?;
                Ok(ExecResult { parameters: changed.into_iter().collect(), ..tagged("RESET") })
            }
            Statement::ResetAll => {
                let parameters = self.info.env.vars.reset_all();
                self.apply_variables()?;
                Ok(ExecResult { parameters, ..tagged("RESET") })
            }
            Statement::Discard(target) => self.discard(*target, cancel).await,
            Statement::Prepare(it) => Box::pin(self.prepare_statement(&parsed.text, it)).await,
            Statement::Deallocate(name) => self.deallocate(name.as_ref()),
            Statement::Close(name) => self.close_statement(name.as_ref()),
            Statement::Maintenance(what) => {
                let mut result = tagged(what.tag());
                let message = format!("{} has no effect in this database", what.tag());
                result.notices.push(Notice::new(message));
                Ok(result)
            }
            Statement::SetClusterSetting { name, value, pos } => {
                let value = value.as_ref().map(|it| self.bind_setting(it, params)).transpose()?;
                let event = self.audit_event("set_cluster_setting", &statement.to_string());
                self.info.effects.mark_published();
                let set =
                    super::settings::set(&self.services, name, value.as_ref(), event, cancel).await;
                set.map_err(|error| error.with_position(pos.0))
            }
            Statement::Cancel(ids) => self.cancel(ids, params, cancel).await,
            Statement::Unsupported(_) | Statement::Copy(_) => Err(unsupported_statement(statement)),
            _ => Box::pin(self.change_schema(parsed, cancel)).await,
        }
    }

    async fn show(
        &mut self,
        show: &ast::Show,
        params: Params<'_>,
        cancel: &CancelFlag,
    ) -> Result<ExecResult> {
        let mut check = DeadlockCheck::default();
        loop {
            cancel.check()?;
            let snapshot = self.begin_statement().await?;
            match show_rows(&self.services, &self.info, show, params).await {
                Ok(rows) => {
                    let columns = statement_columns(show, self.info.env.dialect)?;
                    return Ok(ExecResult {
                        columns: Some(columns.into()),
                        rows,
                        ..tagged("SHOW")
                    });
                }
                Err(error) if error.retry == Some(Retry::Offline) => {
                    drop(snapshot);
                    Box::pin(self.wait_after_offline_error(&mut check, &error)).await?;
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
        let (name, value) = match name {
            SESSION_AUTHORIZATION => {
                self.check_session_authorization(value)?;
                ("role", &SetValue::Default)
            }
            _ => (name, value),
        };
        let mut notices = Vec::new();
        if scope == SetScope::Local && !self.has_variable_scope() {
            notices.push(Notice {
                severity: Severity::Warning,
                code: SqlState::NO_ACTIVE_TRANSACTION,
                message: "SET LOCAL can only be used in transaction blocks".to_owned(),
                hint: None,
            });
            return Ok(ExecResult { notices, ..tagged("SET") });
        }
        let text = |value: &ast::Expr| setting_text(name, &self.bind_setting(value, params)?);
        let value = match value {
            SetValue::Default => None,
            SetValue::Values(values)
                if name == "timezone"
                    && matches!(values.as_slice(), [ast::Expr::Cast { ty, .. }]
                        if ty.name.last().value == "interval") =>
            {
                Some(format!("interval {}", values.iter().map(text).collect::<Result<String>>()?))
            }
            SetValue::Values(values) => {
                Some(setting_list(name, values.iter().map(text).collect::<Result<_>>()?))
            }
        };
        let change = VarChange { name: name.to_owned(), value, local: scope == SetScope::Local };
        let changed = self.change_variable(change).await?;
        Ok(ExecResult { parameters: changed.into_iter().collect(), ..tagged("SET") })
    }

    /// Replaces a parameter in the value of a SET with its text.
    pub(super) fn bind_setting(&self, value: &ast::Expr, params: Params<'_>) -> Result<ast::Expr> {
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
            let snapshot = self.info.pin_catalog().await?;
            let database = snapshot.database(value).ok_or_else(|| undefined_database(value))?;
            self.info.env.rights.check(&[Need::connect(database.id)])?;
        }
        if name == "role" {
            let snapshot = self.info.pin_catalog().await?;
            self.info.env.check_role(&snapshot.data(), value)?;
        }
        self.set_variable(name, value)
    }

    /// Applies the statement's calls of `set_config`, and returns the changes to report to the
    /// client.
    pub(super) async fn apply_set_config(&mut self) -> Result<Vec<(String, String)>> {
        let changes = std::mem::take(&mut *self.info.env.changes.lock());
        let mut changed = Vec::new();
        for change in changes {
            if change.name == VarChange::SNAPSHOT {
                self.fix_exported_snapshot().await?;
            } else if !change.local || self.has_variable_scope() {
                changed.extend(self.change_variable(change).await?);
            } else {
                self.info.env.vars.declare(&change.name);
            }
        }
        Ok(changed)
    }

    /// Sets a variable, or resets it without a `value`. Returns the change to report, if any.
    async fn change_variable(&mut self, change: VarChange) -> Result<Option<(String, String)>> {
        let VarChange { name, value, local } = change;
        let is_local = local && !name.starts_with("transaction_");
        let lasting = is_local.then(|| self.info.env.vars.lasting_value(&name)).transpose()?;
        let changed = match value {
            Some(value) => self.assign(&name, &value).await?,
            None => {
                let changed = self.info.env.vars.reset(&name)?;
                self.apply_variables()?;
                changed
            }
        };
        if let Some(lasting) = lasting {
            self.info.env.vars.mark_local(&name, lasting);
        }
        Ok(changed)
    }

    async fn discard(
        &mut self,
        target: ast::DiscardTarget,
        cancel: &CancelFlag,
    ) -> Result<ExecResult> {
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
                self.discard_temporary(cancel).await?;
                self.info.effects.statements.clear();
                self.cursors.0.clear();
                let result = tagged("DISCARD ALL");
                ExecResult { parameters, effect: Effect::ClosePortals, ..result }
            }
            ast::DiscardTarget::Plans => tagged("DISCARD PLANS"),
            ast::DiscardTarget::Sequences => {
                self.info.effects.sequences.discard();
                tagged("DISCARD SEQUENCES")
            }
            ast::DiscardTarget::Temp => {
                self.discard_temporary(cancel).await?;
                tagged("DISCARD TEMP")
            }
        })
    }
}

/// Returns the name of a statement that changes the schema or otherwise cannot run in a
/// transaction.
pub(super) fn schema_change(statement: &Statement) -> Option<&'static str> {
    Some(match statement {
        Statement::CreateDatabase(_) => "CREATE DATABASE",
        Statement::CreateTable(_) => "CREATE TABLE",
        Statement::DropDatabase(_) => "DROP DATABASE",
        Statement::RenameDatabase(_) => "ALTER DATABASE",
        Statement::CreateSchema(_) => "CREATE SCHEMA",
        Statement::DropSchema(_) => "DROP SCHEMA",
        Statement::RenameSchema(_) => "ALTER SCHEMA",
        Statement::SetSchema(set) => set.tag(),
        Statement::DropTable(_) => "DROP TABLE",
        Statement::Truncate(_) => "TRUNCATE",
        Statement::CreateIndex(_) => "CREATE INDEX",
        Statement::DropIndex(_) => "DROP INDEX",
        Statement::AlterTable(_) => "ALTER TABLE",
        Statement::AlterRelation(alter) => alter.kind.tag(),
        Statement::CreateSequence(_) => "CREATE SEQUENCE",
        Statement::AlterSequence(_) => "ALTER SEQUENCE",
        Statement::DropSequence(_) => "DROP SEQUENCE",
        Statement::View(view) => view.tag(),
        Statement::Policy(policy) => policy.tag(),
        Statement::Type(ty) => ty.tag(),
        Statement::Comment(_) => "COMMENT",
        Statement::CreateExtension(_) => "CREATE EXTENSION",
        Statement::DropExtension(_) => "DROP EXTENSION",
        Statement::SetDatabaseDefault(_) => "ALTER DATABASE",
        Statement::Access(access) => access.tag(),
        Statement::SetClusterSetting { .. } => "SET CLUSTER SETTING",
        Statement::AddPrimaryKey(_) => "ALTER TABLE ... ADD PRIMARY KEY",
        Statement::Repartition(_) => "ALTER TABLE ... PARTITION BY",
        Statement::AlterRegions(_) => "ALTER DATABASE ... REGION",
        Statement::AlterLocality(_) => "ALTER TABLE",
        Statement::AlterPartitions(alter) => alter.tag(),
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
