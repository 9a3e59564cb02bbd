//! SET CONSTRAINTS, and the deferred checks of a transaction.

use crdb_sql_catalog::TableUse;
use crdb_sql_exec::{ExecCtx, StatementTxn, check_deferred};
use crdb_sql_plan::analyze::{display_name, job_rules, object_name};
use crdb_sqlfront::ast;
use crdb_value::{Result, SqlError, SqlState};

use super::retry::RetryState;
use super::txn::{is_retryable, no_transaction};
use super::{CancelFlag, ExecResult, Notice, Session, Severity};

impl Session {
    /// Names the schema of the table that an error is about. Among tables of one name, those that
    /// the statement `uses` come first, and then those in the search path.
    pub(super) fn with_schema_field(&self, error: SqlError, uses: &[TableUse]) -> SqlError {
        let env = &self.info.env;
        let (Some(catalog), Some(name)) = (&env.catalog, error.fields().table) else {
            return error;
        };
        let ids = uses.iter().filter(|it| it.writes).chain(uses).map(|it| it.table);
        let used = ids.filter_map(|id| catalog.table_by_id(id)).filter(|it| it.name == name);
        let in_path = env.path.stored().filter_map(|schema| catalog.relation_id(schema, &name));
        let database = catalog.database(&env.database).into_iter();
        let others = database.flat_map(|it| catalog.relations_named(it.id, &name));
        let mut tables = used.chain(in_path.chain(others).filter_map(|id| catalog.table_by_id(id)));
        match tables.next() {
            Some(table) => error.with_schema(catalog.schema_name(table.schema)),
            None => error,
        }
    }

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
        let replanned = match &open.schema {
            Some(schema) => {
                let catalog = Box::pin(schema.pin()).await?.data();
                Some(open.deferred.replanned(|key| {
                    let Some(child) = catalog.element_table(key.desc.oid) else { return Ok(None) };
                    let (rules, _) = job_rules(self.info.analysis(), &catalog, child)?;
                    Ok(rules.foreign_keys.into_iter().find(|it| it.desc.oid == key.desc.oid))
                })?)
            }
            None => None,
        };
        let txn = StatementTxn::new(
            open.kv.as_mut().ok_or_else(no_transaction)?,
            false,
            self.lock_timeout,
        );
        let mut ctx = ExecCtx::new(&self.info, &[], cancel, &self.write_flag, txn);
        let deferred = replanned.as_ref().unwrap_or(&open.deferred);
        let Err(error) = Box::pin(check_deferred(&mut ctx, deferred, commits)).await else {
            return Ok(());
        };
        drop(ctx);
        let tables = deferred.tables_of(error.fields().constraint.as_deref());
        self.audit_shown_row(&error, tables.into_iter());
        Err(error)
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
            let wanted = written.last().as_str();
            let having = |schema: u64| {
                let database = snapshot.schema_by_id(schema).map_or(0, |it| it.database);
                snapshot.tables(database).filter(move |it| {
                    let mut names =
                        it.elements.constraint_names().chain([it.primary.name.as_str()]);
                    it.schema == schema && names.any(|it| it == wanted)
                })
            };
            let has = |schema, _: &str| having(schema).next().is_some();
            let name = object_name(&self.info.env.path, &snapshot, written, has)?;
            let tables = having(name.schema);
            let deferrable = |table: &std::sync::Arc<crdb_sql_catalog::TableDesc>| {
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
