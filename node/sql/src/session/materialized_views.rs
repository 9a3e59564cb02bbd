//! CREATE, REFRESH and ALTER MATERIALIZED VIEW.
//!
//! ```text
//! CREATE:  create the table in the draft ───────────▶ INSERT the query's rows ─▶ commit
//! REFRESH: lock it against writes ─▶ DELETE all rows ─▶ INSERT the query's rows ─▶ commit
//! ```
//!
//! Other sessions therefore see all of the old rows or all of the new ones.

use std::sync::Arc;

use crdb_proto::kv::Isolation;
use crdb_settings::Version;
use crdb_sql_catalog::acl::CREATE;
use crdb_sql_catalog::{Access, CatalogData, LockMode, TableDesc, TableName, undefined_table};
use crdb_sql_expr::Vars;
use crdb_sql_plan::analyze::{new_materialized_view, new_name};
use crdb_sql_schema::{Renamed, find_materialized_view};
use crdb_sqlfront::Parsed;
use crdb_sqlfront::ast::{self, RefreshView, Statement, ViewAction, ViewStatement};
use crdb_value::{Result, SqlError, SqlState};

use super::ddl::{Source, skipped, with_notices};
use super::retry::RetryState;
use super::txn::Modes;
use super::utility::tagged;
use super::{CancelFlag, ExecResult, Session};

const FEATURE: &str = "materialized views";

/// A statement that fills a materialized view.
#[derive(Clone, Copy)]
enum Materialization<'a> {
    Create { create: &'a ast::CreateView, with_data: bool },
    Refresh(&'a RefreshView),
}

/// A session that runs the query of a materialized view as its owner. Dropping it restores the
/// variables and discards the query's calls of `set_config`.
struct OwnerScope<'a> {
    session: &'a mut Session,
    vars: Vars,
    pending_parameters: usize,
}

impl<'a> OwnerScope<'a> {
    fn enter(session: &'a mut Session, catalog: &Arc<CatalogData>, view: &TableDesc) -> Self {
        let (vars, pending_parameters) =
            (session.info.env.vars.clone(), session.pending_parameters.len());
        let (env, owner) = (&mut session.info.env, catalog.roles.name(view.acl.owner()));
        // The plan checks the owner's privileges also if the user cannot take on that role.
        if env.current_user() != owner && env.check_role(catalog, &owner).is_ok() {
            env.vars.set_fixed("role", owner);
            session.reapply_variables();
        }
        Self { session, vars, pending_parameters }
    }
}

impl Drop for OwnerScope<'_> {
    fn drop(&mut self) {
        self.session.info.env.changes.lock().clear();
        self.session.info.env.vars = std::mem::take(&mut self.vars);
        self.session.reapply_variables();
        self.session.pending_parameters.truncate(self.pending_parameters);
    }
}

/// Fails unless a materialized view meets PostgreSQL's conditions for CONCURRENTLY.
fn check_concurrent_refresh(view: &TableDesc, with_data: bool) -> Result<()> {
    if view.elements.is_unpopulated {
        let message = "CONCURRENTLY cannot be used when the materialized view is not populated";
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
    }
    if !with_data {
        let message = "CONCURRENTLY and WITH NO DATA options cannot be used together";
        return Err(SqlError::syntax(message));
    }
    let mut keys = view.elements.visible_indexes().filter(|it| it.unique && it.predicate.is_none());
    if keys.any(|it| it.key.iter().all(|part| part.expression.is_none())) {
        return Ok(());
    }
    let message = format!("cannot refresh materialized view \"{}\" concurrently", view.name);
    Err(SqlError::new(SqlState::OBJECT_NOT_IN_STATE, message).with_hint(
        "Create a unique index with no WHERE clause on one or more columns of the materialized \
         view.",
    ))
}

impl Session {
    /// Runs a statement about views or materialized views.
    pub(super) async fn view_statement(
        &mut self,
        statement: &ViewStatement,
        parsed: &Parsed,
        cancel: &CancelFlag,
    ) -> Result<ExecResult> {
        let statement = match statement {
            ViewStatement::CreateMaterialized { create, with_data } => {
                Materialization::Create { create, with_data: *with_data }
            }
            ViewStatement::Refresh(refresh) => Materialization::Refresh(refresh),
            _ => return Box::pin(self.change_schema(parsed, cancel)).await,
        };
        Box::pin(self.materialize(statement, Source { parsed, cancel })).await
    }

    /// Runs a CREATE or REFRESH in the open transaction, or in one of its own that is retried after
    /// a conflict.
    async fn materialize(
        &mut self,
        statement: Materialization<'_>,
        source: Source<'_>,
    ) -> Result<ExecResult> {
        self.info.node.require_version(Version::V0_2, FEATURE).await?;
        let (can_retry, mut retries) = (self.txn.is_none(), RetryState::default());
        loop {
            match Box::pin(self.attempt_materialization(statement, source)).await {
                Err(error) if can_retry => self.roll_back_for_retry(error, &mut retries).await?,
                outcome => return outcome,
            }
        }
    }

    async fn attempt_materialization(
        &mut self,
        statement: Materialization<'_>,
        source: Source<'_>,
    ) -> Result<ExecResult> {
        source.cancel.check()?;
        let is_own = self.txn.is_none();
        if is_own {
            // As for CREATE TABLE AS, one snapshot of the sources is enough.
            self.open(Modes { isolation: Isolation::ReadCommitted, ..self.default_modes() }, false);
        }
        self.begin_schema_transaction(FEATURE, source.cancel).await?;
        let mut result = match statement {
            Materialization::Create { create, with_data } => {
                Box::pin(self.create_materialized_view(create, with_data, source)).await?
            }
            Materialization::Refresh(it) => Box::pin(self.refresh_view(it, source)).await?,
        };
        if is_own {
            Box::pin(self.commit(source.cancel)).await?;
            result.committed = true;
        }
        Ok(result)
    }

    async fn create_materialized_view(
        &mut self,
        create: &ast::CreateView,
        with_data: bool,
        source: Source<'_>,
    ) -> Result<ExecResult> {
        const TAG: &str = "CREATE MATERIALIZED VIEW";
        let catalog = self.begin_statement().await?.data();
        let info = &self.info;
        if info.env.path.is_temporary_target(&create.name) {
            return Err(SqlError::unsupported("temporary materialized views"));
        }
        let name = new_name(info.analysis(), &catalog, &create.name)?;
        let name = name.check(&info.env.rights, Access::Privilege(CREATE))?;
        let analyze = |catalog: &CatalogData| {
            new_materialized_view(info.analysis(), catalog, create, with_data)
        };
        let created = match self.services.schema.create_table(info, &analyze, false).await {
            Err(error) if create.if_not_exists && error.code == SqlState::DUPLICATE_TABLE => {
                return Ok(with_notices(TAG, vec![format!("{}, skipping", error.message)]));
            }
            created => with_notices(TAG, created?),
        };
        if !with_data {
            return Ok(created);
        }
        self.open_transaction()?.reclaim_kv();
        let (catalog, view) = self.owned_materialized_view(&name).await?;
        let tag = Box::pin(self.fill_view(&catalog, &view, source)).await?;
        Ok(ExecResult { tag, ..created })
    }

    async fn owned_materialized_view(
        &mut self,
        name: &TableName,
    ) -> Result<(Arc<CatalogData>, Arc<TableDesc>)> {
        let catalog = self.begin_statement().await?.data();
        let view = find_materialized_view(&catalog, name)?;
        let view = view.ok_or_else(|| undefined_table(&name.shown))?;
        let view = Arc::clone(view.check(&self.info.env.rights, Access::Owner)?);
        Ok((catalog, view))
    }

    /// Locks the materialized view that has a name once the lock is granted. Refreshes and schema
    /// changes of it then wait for the transaction.
    async fn lock_materialized_view(
        &mut self,
        written: &ast::ObjectName,
        cancel: &CancelFlag,
    ) -> Result<(TableName, Arc<CatalogData>, Arc<TableDesc>)> {
        let mut locked = None;
        loop {
            let (name, _) = self.altered_name(written, false).await?;
            let (catalog, view) = self.owned_materialized_view(&name).await.map_err(|error| {
                // PostgreSQL has this code only for REFRESH.
                if error.code != SqlState::WRONG_OBJECT_TYPE {
                    return error;
                }
                SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, error.message.clone())
            })?;
            if locked == Some(view.id) {
                return Ok((name, catalog, view));
            }
            Box::pin(self.take_table_lock(view.id, LockMode::Writes, false, cancel)).await?;
            locked = Some(view.id);
        }
    }

    async fn refresh_view(
        &mut self,
        refresh: &RefreshView,
        source: Source<'_>,
    ) -> Result<ExecResult> {
        let (with_data, cancel) = (refresh.with_data, source.cancel);
        let (name, catalog, view) = self.lock_materialized_view(&refresh.name, cancel).await?;
        if refresh.concurrently {
            check_concurrent_refresh(&view, with_data)?;
        }
        if view.elements.is_unpopulated == with_data {
            self.services.schema.set_populated(&self.info, &name, with_data).await?;
        }
        self.open_transaction()?.reclaim_kv();
        Box::pin(self.delete_all_rows(&catalog, std::slice::from_ref(&view), cancel)).await?;
        if with_data {
            Box::pin(self.fill_view(&catalog, &view, source)).await?;
        }
        Ok(tagged("REFRESH MATERIALIZED VIEW"))
    }

    /// Inserts the rows of the query into an empty materialized view, and returns the command tag
    /// of a SELECT of them.
    async fn fill_view(
        &mut self,
        catalog: &Arc<CatalogData>,
        view: &TableDesc,
        source: Source<'_>,
    ) -> Result<String> {
        let statement = Statement::Insert(Box::new(ast::Insert {
            table: catalog.full_name(view.schema, &view.name),
            alias: None,
            columns: Vec::new(),
            with: None,
            source: ast::InsertSource::DefaultValues,
            upsert: false,
            fills_new_table: true,
            overriding: None,
            on_conflict: None,
            returning: Vec::new(),
        }));
        let text = source.parsed.text.clone();
        let parsed = Arc::new(Parsed { statement, text, placeholders: 0 });
        let scope = OwnerScope::enter(self, catalog, view);
        let snapshot = scope.session.begin_statement().await?;
        let insert = Arc::new(scope.session.analyze(&snapshot, &parsed, &[])?);
        drop(snapshot);
        let filled =
            scope.session.run_in_transaction(&insert, &[], source.cancel, usize::MAX).await;
        let filled = filled.inspect_err(|error| scope.session.audit_failed_plan(error, &insert))?;
        Ok(filled.into_complete()?.tag.replace("INSERT 0", "SELECT"))
    }

    /// Renames a materialized view or one of its columns, and returns the notices.
    pub(super) async fn alter_materialized_view(
        &mut self,
        (written, if_exists): (&ast::ObjectName, bool),
        action: &ViewAction,
        source: Source<'_>,
    ) -> Result<Vec<String>> {
        let (name, exists) = self.altered_name(written, if_exists).await?;
        if !exists {
            return Ok(skipped(&name, exists));
        }
        self.owned_materialized_view(&name).await?;
        let services = Arc::clone(&self.services);
        let (schema, statement) = (&services.schema, self.schema_statement(source));
        match action {
            ViewAction::Rename(new) => {
                schema.rename_relation(&statement, (&name, Renamed::Table), new.as_str()).await
            }
            ViewAction::RenameColumn(old, new) => {
                let action = ast::AlterTableAction::RenameColumn(old.clone(), new.clone());
                schema.run_actions(&statement, &name, &[action]).await
            }
            ViewAction::SetOptions(_) => {
                Err(SqlError::unsupported("options of materialized views"))
            }
        }
    }
}
