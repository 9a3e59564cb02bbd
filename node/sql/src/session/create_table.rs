//! The forms of CREATE TABLE that always run in a transaction: AS, SELECT INTO and ON COMMIT.
//!
//! ```text
//! describe the query ─▶ create the table in the draft ─▶ INSERT the query's rows ─▶ commit
//! ```
//!
//! Other sessions therefore see the table with all its rows, or not at all.

use std::collections::BTreeSet;
use std::sync::Arc;

use crdb_proto::kv::Isolation;
use crdb_sql_catalog::acl::CREATE;
use crdb_sql_catalog::{Access, CatalogData};
use crdb_sql_plan::analyze::{Params, new_name, new_table, stored_columns};
use crdb_sql_plan::physical::Prepared;
use crdb_sql_runtime::kv::retry_error;
use crdb_sqlfront::ast::{CreateTable, Statement};
use crdb_sqlfront::{Parsed, ast};
use crdb_value::{Result, SqlState, SqlType};

use super::ddl::with_notices;
use super::retry::RetryState;
use super::txn::Modes;
use super::{CancelFlag, ExecResult, Session};

/// One execution of a CREATE TABLE.
#[derive(Clone, Copy)]
struct Creation<'a> {
    parsed: &'a Parsed,
    create: &'a CreateTable,
    params: Params<'a>,
    cancel: &'a CancelFlag,
}

/// A column from which a query may take the name and the type of an output.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct UsedColumn {
    table: u64,
    id: u32,
    name: String,
    type_oid: u32,
    typmod: i32,
}

impl Session {
    /// Runs a CREATE TABLE in the open transaction, or in one of its own that is retried after a
    /// conflict.
    pub(super) async fn create_table_atomically(
        &mut self,
        parsed: &Parsed,
        create: &CreateTable,
        params: Params<'_>,
        cancel: &CancelFlag,
    ) -> Result<ExecResult> {
        let creation = Creation { parsed, create, params, cancel };
        let (notices, mut retries) = (self.pending_notices.len(), RetryState::default());
        let can_retry = self.txn.is_none();
        loop {
            // A retry cannot give the parameters other types, so this error is final.
            let query = self.describe_query(creation).await?;
            match self.attempt_creation(creation, query).await {
                Err(error) if can_retry => {
                    self.roll_back_for_retry(error, &mut retries).await?;
                    self.pending_notices.truncate(notices);
                }
                outcome => return outcome,
            }
        }
    }

    async fn describe_query(&mut self, creation: Creation<'_>) -> Result<Option<Arc<Prepared>>> {
        let Some(source) = &creation.create.as_query else { return Ok(None) };
        let described = self.plan_part(creation, Statement::Query(source.query.clone())).await?;
        let (plan, env) = (described.plan(), &self.info.env);
        // The catalogs show the names and types of all columns anyway.
        if !source.with_data && env.dialect.rules().has_version_15_catalogs {
            plan.tables.needs.check_described(&env.rights)?;
        } else {
            plan.tables.needs.check(&env.rights)?;
        }
        Ok(Some(described))
    }

    async fn attempt_creation(
        &mut self,
        creation: Creation<'_>,
        query: Option<Arc<Prepared>>,
    ) -> Result<ExecResult> {
        let cancel = creation.cancel;
        cancel.check()?;
        let is_own = self.txn.is_none();
        if is_own && query.iter().all(|it| it.plan().tables.uses.iter().all(|it| !it.writes)) {
            // One snapshot is all that a copy needs. Validating its reads at the commit would
            // fail for as long as others write the source.
            self.open(Modes { isolation: Isolation::ReadCommitted, ..self.default_modes() }, false);
        }
        let what = if query.is_some() { "tables from queries" } else { "temporary tables" };
        self.begin_schema_transaction(what, cancel).await?;
        let mut result = Box::pin(self.create_and_fill(creation, query.as_deref())).await?;
        if is_own {
            Box::pin(self.commit(cancel)).await?;
            result.committed = true;
        }
        Ok(result)
    }

    async fn create_and_fill(
        &mut self,
        creation: Creation<'_>,
        query: Option<&Prepared>,
    ) -> Result<ExecResult> {
        let Creation { parsed, create, params, cancel } = creation;
        let sources = query.map(|it| self.used_columns(it)).unwrap_or_default();
        self.begin_statement().await?;
        self.prepare_persistence(&parsed.statement).await?;
        let catalog = self.begin_statement().await?.data();
        let (info, name) = (&self.info, new_name(self.info.analysis(), &catalog, &create.name)?);
        let name = name.check(&info.env.rights, Access::Privilege(CREATE))?;
        let columns = query.and_then(|it| it.columns.as_deref()).unwrap_or_default();
        let columns = create.as_query.as_ref().map(|it| {
            let query = (&*it.query, params.types);
            stored_columns(info.analysis(), &catalog, query, it.with_data, columns)
        });
        let columns = columns.transpose()?.unwrap_or_default();
        let analyze = |catalog: &CatalogData| new_table(info.analysis(), catalog, create, &columns);
        let tag = if query.is_some() { "CREATE TABLE AS" } else { "CREATE TABLE" };
        let created = match self.services.schema.create_table(info, &analyze, false).await {
            Err(error) if create.if_not_exists && catalog.has_relation(name.schema, &name.name) => {
                if error.code != SqlState::DUPLICATE_TABLE {
                    return Err(error);
                }
                return Ok(with_notices(tag, vec![format!("{}, skipping", error.message)]));
            }
            created => with_notices(tag, created?),
        };
        let Some(source) = create.as_query.as_ref().filter(|it| it.with_data) else {
            return Ok(created);
        };
        self.open_transaction()?.reclaim_kv();
        let table = catalog.full_name(name.schema, &name.name);
        let insert = self.plan_part(creation, insert_into(table, source.query.clone())).await?;
        let filled = self.run_in_transaction(&insert, params.values, cancel, usize::MAX).await;
        let filled = filled.inspect_err(|error| self.audit_failed_plan(error, &insert))?;
        let tag = filled.into_complete()?.tag.replace("INSERT 0", "SELECT");
        // The INSERT may have waited for a change of its sources.
        if !sources.is_subset(&self.used_columns(&insert)) {
            return Err(retry_error("the columns of the query have changed"));
        }
        Ok(ExecResult { tag, ..created })
    }

    /// Returns the columns of the tables of the statement that was planned or run last.
    fn used_columns(&self, prepared: &Prepared) -> BTreeSet<UsedColumn> {
        let (plan, catalog) = (prepared.plan(), self.info.env.catalog.as_deref());
        let tables = plan.tables.uses.iter().filter_map(|it| catalog?.table_by_id(it.table));
        let columns = tables.flat_map(|table| {
            table.columns.iter().filter(|it| it.is_public()).map(|it| UsedColumn {
                table: table.id,
                id: it.id,
                name: it.name.clone(),
                type_oid: it.spec.ty.oid(),
                typmod: it.spec.typmod,
            })
        });
        columns.collect()
    }

    /// Plans a statement that has the text and the parameters of the CREATE TABLE.
    async fn plan_part(
        &mut self,
        Creation { parsed, params, .. }: Creation<'_>,
        statement: Statement,
    ) -> Result<Arc<Prepared>> {
        let part =
            Parsed { statement, text: parsed.text.clone(), placeholders: parsed.placeholders };
        let types: Vec<Option<SqlType>> = params.types.iter().copied().map(Some).collect();
        let snapshot = self.begin_statement().await?;
        let prepared = self.analyze(&snapshot, &Arc::new(part), &types)?;
        self.check_inferred(&prepared, &snapshot).map(|()| Arc::new(prepared))
    }
}

/// Returns the INSERT that fills a new table.
fn insert_into(table: ast::ObjectName, mut query: Box<ast::Query>) -> Statement {
    Statement::Insert(Box::new(ast::Insert {
        table,
        alias: None,
        columns: Vec::new(),
        // Only the WITH of the outermost statement may write.
        with: query.with.take(),
        source: ast::InsertSource::Query(query),
        upsert: false,
        fills_new_table: true,
        overriding: None,
        on_conflict: None,
        returning: Vec::new(),
    }))
}
