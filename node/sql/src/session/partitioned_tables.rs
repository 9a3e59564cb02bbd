//! The schema changes that involve a partitioned table. They always run in a transaction, so other
//! sessions see the table and its partitions change together.

use std::sync::Arc;

use crdb_settings::Version;
use crdb_sql_catalog::acl::CREATE;
use crdb_sql_catalog::{Access, CatalogData, LockMode, TableDesc, TableName, undefined_table};
use crdb_sql_plan::analyze::{display_name, new_name, new_table, partition_definition, table_name};
use crdb_sql_schema::{PartitionedChange, check_partitioned_action};
use crdb_sqlfront::ast::{
    self, AlterTableAction as Action, ColumnChange, DropBehavior, PartitionAction, Statement,
};
use crdb_value::{Result, SqlError, SqlState};
use futures::FutureExt as _;

use super::ddl::{Source, skipped, with_notices};
use super::retry::RetryState;
use super::{ExecResult, Session};

const FEATURE: &str = "partitioned tables";

fn change_of(statement: &Statement) -> PartitionedChange<'_> {
    let none = PartitionedChange::default();
    match statement {
        Statement::AlterTable(ast::AlterTable { actions, only, .. }) => {
            let cascades = actions.iter().any(|it| {
                matches!(it, Action::DropColumn { behavior, .. } | Action::DropConstraint { behavior, .. }
                    if *behavior == DropBehavior::Cascade)
            });
            PartitionedChange { actions, only: *only, cascades }
        }
        Statement::AddPrimaryKey(it) => PartitionedChange { only: it.only, ..none },
        Statement::CreateIndex(it) => PartitionedChange { only: it.only, ..none },
        Statement::DropIndex(it) => {
            PartitionedChange { cascades: it.behavior == DropBehavior::Cascade, ..none }
        }
        _ => none,
    }
}

/// Returns the actions that give the columns of a new partition their own options.
fn column_actions(columns: &[ast::ColumnOptions]) -> Vec<Action> {
    let actions = columns.iter().flat_map(|column| {
        let default = column.default.clone().map(ColumnChange::SetDefault);
        let changes =
            default.into_iter().chain(column.not_null.then_some(ColumnChange::SetNotNull));
        changes.map(|it| Action::AlterColumn(column.name.clone(), Box::new(it)))
    });
    actions.collect()
}

impl Session {
    /// Finds the existing tables that a statement alters or drops.
    async fn changed_tables(&mut self, statement: &Statement) -> Result<Vec<Arc<TableDesc>>> {
        let written = match statement {
            Statement::AlterTable(it) => std::slice::from_ref(&it.table),
            Statement::AddPrimaryKey(it) => std::slice::from_ref(&it.table),
            Statement::CreateIndex(it) => std::slice::from_ref(&it.table),
            Statement::DropTable(it) => &it.names,
            Statement::DropIndex(_) => &[],
            _ => return Ok(Vec::new()),
        };
        let catalog = self.begin_statement().await?.data();
        // The statement itself reports the names that do not resolve.
        let names =
            written.iter().filter_map(|it| table_name(self.info.analysis(), &catalog, it).ok());
        let mut names = Vec::from_iter(names);
        if let Statement::DropIndex(drop) = statement {
            for index in &drop.names {
                names.extend(self.indexed_table(index).await.unwrap_or_default());
            }
        }
        let ids = names.iter().filter_map(|it| catalog.relation_id(it.schema, &it.name));
        Ok(ids.filter_map(|id| catalog.table_by_id(id).cloned()).collect())
    }

    /// Whether a statement changes a partitioned table, or its set of partitions.
    pub(super) async fn changes_partitioned(&mut self, statement: &Statement) -> Result<bool> {
        Ok(match statement {
            Statement::CreateTable(create) => create.partition_of.is_some(),
            Statement::AlterPartitions(_) => true,
            Statement::DropTable(_) => {
                self.changed_tables(statement).await?.iter().any(|it| it.partition_of().is_some())
            }
            _ => self.changed_tables(statement).await?.iter().any(|it| it.is_partitioned_table()),
        })
    }

    /// Runs such a statement.
    pub(super) async fn change_partitioned(&mut self, source: Source<'_>) -> Result<ExecResult> {
        self.info.node.require_version(Version::V0_2, FEATURE).await?;
        if matches!(&source.parsed.statement, Statement::CreateIndex(it) if it.concurrently)
            || matches!(&source.parsed.statement, Statement::DropIndex(it) if it.concurrently)
        {
            return Err(SqlError::unsupported("CONCURRENTLY on a partitioned table"));
        }
        self.change_atomically(source).await
    }

    /// Runs a schema change in the open transaction, or in one of its own that is retried after a
    /// conflict.
    pub(super) async fn change_atomically(&mut self, source: Source<'_>) -> Result<ExecResult> {
        let (can_retry, mut retries) = (self.txn.is_none(), RetryState::default());
        loop {
            let outcome = self.attempt_change(source).boxed().await;
            self.running_job = None;
            match outcome {
                Err(error) if can_retry => self.roll_back_for_retry(error, &mut retries).await?,
                outcome => return outcome,
            }
        }
    }

    async fn attempt_change(&mut self, source: Source<'_>) -> Result<ExecResult> {
        source.cancel.check()?;
        let is_own = self.begin_schema_transaction(FEATURE, source.cancel).await?;
        let mut result = match &source.parsed.statement {
            Statement::CreateTable(create) if let Some(of) = &create.partition_of => with_notices(
                "CREATE TABLE",
                self.create_partition(create, of, source).boxed().await?,
            ),
            Statement::AlterPartitions(it) => {
                with_notices(it.tag(), self.alter_partitions(it, source).boxed().await?)
            }
            _ => self.change_with_partitions(source).boxed().await?,
        };
        if is_own {
            Box::pin(self.commit(source.cancel)).await?;
            result.committed = true;
        }
        Ok(result)
    }

    /// Runs an ordinary schema change, and passes it on to the partitions of its tables.
    async fn change_with_partitions(&mut self, source: Source<'_>) -> Result<ExecResult> {
        let (node, statement) = (Arc::clone(&self.services), &source.parsed.statement);
        let (change, mut parents) = (change_of(statement), Vec::<Arc<TableDesc>>::new());
        let is_drop = matches!(statement, Statement::DropTable(_));
        for table in self.changed_tables(statement).await? {
            if !is_drop
                && table.is_partitioned_table()
                && parents.iter().all(|it| it.id != table.id)
            {
                let name = TableName::of(&table);
                parents.push(
                    node.schema.lock_partitioned(&self.info, &name, LockMode::Changes).await?,
                );
            }
        }
        let catalog = self.begin_statement().await?.data();
        for (parent, action) in
            parents.iter().flat_map(|it| std::iter::repeat(it).zip(change.actions))
        {
            check_partitioned_action(&catalog, (parent, change.only), action)?;
        }
        for parent in &parents {
            node.schema.release_sequences(&self.info, parent.id, change.actions).boxed().await?;
        }
        let (tag, notices) = self.run_change(source).boxed().await?;
        let notices = notices?;
        for parent in &parents {
            self.begin_statement().await?;
            node.schema
                .change_partitions(self.schema_statement(source), parent, change)
                .boxed()
                .await?;
        }
        Ok(with_notices(tag, notices))
    }

    /// Runs CREATE TABLE ... PARTITION OF as a CREATE TABLE and an ATTACH, and returns the notices.
    async fn create_partition(
        &mut self,
        create: &ast::CreateTable,
        of: &ast::PartitionOf,
        source: Source<'_>,
    ) -> Result<Vec<String>> {
        let (node, (parent, _)) =
            (Arc::clone(&self.services), self.altered_name(&of.table, false).await?);
        let catalog = self.begin_statement().await?.data();
        let name = new_name(self.info.analysis(), &catalog, &create.name)?;
        let name = name.check(&self.info.env.rights, Access::Privilege(CREATE))?;
        let skips = |it: &CatalogData| {
            create.if_not_exists && it.has_live_relation(name.schema, &name.name)
        };
        let notice = format!("relation \"{}\" already exists, skipping", name.name);
        if skips(&catalog) {
            return Ok(vec![notice]);
        }
        let parent = node.schema.lock_partitioned(&self.info, &parent, LockMode::All).await?;
        let catalog = self.begin_statement().await?.data();
        if skips(&catalog) {
            return Ok(vec![notice]);
        }
        let (info, plain) = (&self.info, partition_definition(&catalog, &parent, create)?);
        let analyze = |catalog: &CatalogData| new_table(info.analysis(), catalog, &plain, &[]);
        let notices = node.schema.create_table(info, &analyze, false).await?;
        self.begin_statement().await?;
        let (statement, actions) = (self.schema_statement(source), column_actions(&of.columns));
        if !actions.is_empty() {
            node.schema.run_actions(&statement, &name, &actions).boxed().await?;
        }
        node.schema.attach_partition(&statement, (&parent, &name), &of.bound, true).boxed().await?;
        Ok(notices)
    }

    /// Runs an ATTACH PARTITION or DETACH PARTITION, and returns the notices.
    async fn alter_partitions(
        &mut self,
        alter: &ast::AlterPartitions,
        source: Source<'_>,
    ) -> Result<Vec<String>> {
        let (name, exists) = self.altered_name(&alter.name, alter.if_exists).await?;
        let bound = match &alter.action {
            PartitionAction::AttachIndex => return self.attach_index(alter, &name).await,
            _ if !exists => return Ok(skipped(&name, exists)),
            PartitionAction::Attach(bound) => Some(bound),
            PartitionAction::Detach => None,
        };
        let node = Arc::clone(&self.services);
        let parent = node.schema.lock_partitioned(&self.info, &name, LockMode::All).await?;
        let (partition, _) = self.altered_name(&alter.partition, false).await?;
        let (statement, schema) = (self.schema_statement(source), &node.schema);
        match bound {
            Some(bound) => {
                schema.attach_partition(&statement, (&parent, &partition), bound, false).await?
            }
            None => schema.detach_partition(statement.info, &parent, &partition).await?,
        }
        Ok(Vec::new())
    }

    async fn attach_index(
        &mut self,
        alter: &ast::AlterPartitions,
        name: &TableName,
    ) -> Result<Vec<String>> {
        let [index, own] = [&alter.name, &alter.partition]
            .map(|it| ast::TableOrIndex { table: it.clone(), index: None });
        let Some(parent) = self.indexed_table(&index).await? else {
            return if alter.if_exists {
                Ok(skipped(name, false))
            } else {
                Err(undefined_table(&name.shown))
            };
        };
        let catalog = self.begin_statement().await?.data();
        if !catalog.table(parent.schema, &parent.name).is_some_and(|it| it.is_partitioned_table()) {
            let message = format!("\"{}\" is not a partitioned index", name.name);
            return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
        }
        let node = Arc::clone(&self.services);
        let parent = node.schema.lock_partitioned(&self.info, &parent, LockMode::Changes).await?;
        let partition = self.indexed_table(&own).await?;
        let partition =
            partition.ok_or_else(|| undefined_table(&display_name(&alter.partition)))?;
        let own = (&partition, alter.partition.last().as_str());
        node.schema.attach_index(&self.info, (&parent, &name.name), own).await.map(|()| Vec::new())
    }
}
