//! Named prepared statements: PREPARE, EXECUTE and DEALLOCATE, and those of the protocol.
//!
//! An EXECUTE evaluates its arguments, and the named statement then runs in its place. The
//! privileges, retries and tag are therefore that statement's own.

use std::sync::Arc;

use crdb_sql_plan::analyze::{Params, constant, parameter_types};
use crdb_sql_plan::named::NamedStatement;
use crdb_sql_plan::physical::{Column, Prepared};
use crdb_sqlfront::ast::Statement;
use crdb_sqlfront::{Parsed, ast};
use crdb_value::{Datum, Result, SqlError, SqlType, TypeSpec};
use parking_lot::Mutex;

use super::api::Request;
use super::prepare::{check_columns, text_of};
use super::{ExecResult, Session};

/// Returns the EXECUTE that a statement is or explains.
pub(super) fn execute_of(statement: &Statement) -> Option<&ast::Execute> {
    match statement {
        Statement::Execute(execute) => Some(execute),
        Statement::Explain(explain) => execute_of(&explain.statement),
        _ => None,
    }
}

impl Session {
    /// Names a statement for the protocol. `None` stands for an empty query string.
    pub fn add_statement(&self, name: String, prepared: Option<Arc<Prepared>>) -> Result<()> {
        let micros = self.now_micros();
        let statement = NamedStatement { prepared, prepare_text: None, micros, executions: 0 };
        self.info.effects.statements.add(name, statement, &self.info.node.limits)
    }

    /// Returns a named statement, or `None` if it is empty. With `executes`, counts an execution.
    pub fn statement(&self, name: &str, executes: bool) -> Result<Option<Arc<Prepared>>> {
        self.info.effects.statements.get(name, executes)
    }

    /// Forgets a named statement, if it exists.
    pub fn remove_statement(&self, name: &str) {
        drop(self.info.effects.statements.remove(name));
    }

    /// Returns the columns of a FETCH or EXECUTE, which are those of the object that it names.
    pub(super) fn named_columns(&self, statement: &Statement) -> Option<Arc<[Column]>> {
        match statement {
            Statement::Fetch(fetch) if !fetch.moves => {
                Some(Arc::clone(&self.cursor(&fetch.cursor.value)?.columns))
            }
            Statement::Execute(execute) => {
                self.statement(&execute.name.value, false).ok()??.columns.clone()
            }
            _ => None,
        }
    }

    /// Returns the statement with the columns that it has now. Those of a FETCH or EXECUTE change
    /// whenever the name is given to another object.
    #[must_use]
    pub fn with_current_columns(&self, prepared: Arc<Prepared>) -> Arc<Prepared> {
        if !matches!(prepared.parsed.statement, Statement::Fetch(_) | Statement::Execute(_)) {
            return prepared;
        }
        Arc::new(Prepared {
            parsed: Arc::clone(&prepared.parsed),
            param_types: prepared.param_types.clone(),
            columns: self.named_columns(&prepared.parsed.statement),
            plan: Mutex::new(prepared.plan()),
            sent: None,
            is_replanned: false.into(),
            custom_plans: 0.into(),
            fingerprint: prepared.fingerprint.clone(),
        })
    }

    /// Runs a PREPARE, whose source is `text`.
    pub(super) async fn prepare_statement(
        &mut self,
        text: &str,
        prepare: &ast::Prepare,
    ) -> Result<ExecResult> {
        let catalog = self.begin_statement().await?.data();
        let types = parameter_types(self.info.analysis(), &catalog, &prepare.types)?;
        let parsed = Arc::new(Parsed {
            statement: prepare.statement.clone().into(),
            text: text.to_owned(),
            placeholders: prepare.placeholders,
        });
        let statement = NamedStatement {
            prepared: Some(Arc::new(self.prepare_typed(&parsed, &types).await?)),
            prepare_text: Some(text.into()),
            micros: self.info.env.statement_micros,
            executions: 0,
        };
        let name = prepare.name.value.clone();
        self.info.effects.statements.add(name, statement, &self.info.node.limits)?;
        Ok(ExecResult { tag: "PREPARE".to_owned(), ..ExecResult::default() })
    }

    /// Runs a DEALLOCATE, of all statements if there is no name.
    pub(super) fn deallocate(&self, name: Option<&ast::Ident>) -> Result<ExecResult> {
        let statements = &self.info.effects.statements;
        match name {
            Some(name) => statements.remove(&name.value)?,
            None => statements.clear(),
        }
        let tag = if name.is_some() { "DEALLOCATE" } else { "DEALLOCATE ALL" };
        Ok(ExecResult { tag: tag.to_owned(), ..ExecResult::default() })
    }

    /// Returns the statement to run for an EXECUTE or its EXPLAIN, with its parameters.
    pub(super) async fn bind_execute(
        &mut self,
        request: Request<'_>,
        execute: &ast::Execute,
    ) -> Result<(Arc<Prepared>, Vec<Datum>)> {
        let target = self.statement(&execute.name.value, true)?;
        // Only the protocol can prepare these.
        let mut target = target
            .filter(|it| execute_of(&it.parsed.statement).is_none())
            .map(|it| self.with_current_columns(it))
            .ok_or_else(|| SqlError::unsupported("EXECUTE of an empty statement or an EXECUTE"))?;
        self.audit.executed = self.registration.statement_id().map(|id| (id, text_of(&target)));
        let params = Params { types: &request.prepared.param_types, values: request.params };
        let values = self.arguments(execute, &target.param_types, params).await?;
        if let Statement::Explain(ast::Explain { analyze, options, .. }) =
            &request.prepared.parsed.statement
        {
            let statement = Box::new(target.parsed.statement.clone());
            let explain = ast::Explain { analyze: *analyze, options: options.clone(), statement };
            let parsed = Parsed {
                statement: Statement::Explain(explain),
                text: target.parsed.text.clone(),
                placeholders: target.parsed.placeholders,
            };
            let types: Vec<_> = target.param_types.iter().copied().map(Some).collect();
            target = Arc::new(self.prepare_typed(&Arc::new(parsed), &types).await?);
        }
        check_columns(request.prepared, target.columns.as_deref())?;
        Ok((target, values))
    }

    /// Evaluates the arguments of an EXECUTE. As in PostgreSQL, a statement without parameters
    /// ignores them.
    async fn arguments(
        &mut self,
        execute: &ast::Execute,
        types: &[SqlType],
        params: Params<'_>,
    ) -> Result<Vec<Datum>> {
        let (name, wanted, given) = (&execute.name.value, types.len(), execute.arguments.len());
        if wanted > 0 && given != wanted {
            let message = format!("wrong number of parameters for prepared statement \"{name}\"");
            let detail = format!("Expected {wanted} parameters but got {given}.");
            return Err(SqlError::syntax(message).with_detail(detail));
        }
        self.set_transaction_time(self.txn.as_ref().map(|open| open.micros));
        let catalog = self.begin_statement().await?;
        let value = |(e, ty): (&ast::Expr, &SqlType)| {
            constant(self.info.analysis(), &catalog, e, TypeSpec::plain(*ty), params)
        };
        execute.arguments.iter().zip(types).map(value).collect()
    }
}
