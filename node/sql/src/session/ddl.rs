//! The statements that change the schema: name resolution, and their results.

use std::sync::Arc;

use crdb_kv::ReadOptions;
use crdb_proto::kv::WaitPolicy;
use crdb_settings::Version;
use crdb_sql_catalog::collation::Locale;
use crdb_sql_catalog::{Access, Identity, Need, Object, TableDesc, TableName, undefined_index};
use crdb_sql_plan::analyze::{
    apply_partitioning, index_name, is_index_name, new_name, new_table, table_name, user_table,
    with_primary_key,
};
use crdb_sql_runtime::catalog_cache::Snapshot;
use crdb_sql_schema::{Analysis, ElementName, SchemaChanger, SchemaStatement, resolve_role};
use crdb_sqlfront::ast::{DropBehavior, Statement};
use crdb_sqlfront::{Parsed, ast};
use crdb_value::{Result, SqlError, SqlState};
use futures::FutureExt as _;

use super::login::variable_change;
use super::utility::{tagged, unsupported_statement};
use super::{CancelFlag, ExecResult, Notice, Session};

pub(super) fn with_notices(tag: &str, notices: Vec<String>) -> ExecResult {
    ExecResult { notices: notices.into_iter().map(Notice::new).collect(), ..tagged(tag) }
}

/// The command tag of a schema change that has run, and its notices or its error.
type Changed = (&'static str, Result<Vec<String>>);

/// A running statement and its cancel flag.
#[derive(Clone, Copy)]
pub(super) struct Source<'a> {
    pub(super) parsed: &'a Parsed,
    pub(super) cancel: &'a CancelFlag,
}

impl Session {
    /// Runs a schema change: in the open transaction if there is one, and otherwise online.
    pub(super) async fn change_schema(
        &mut self,
        parsed: &Parsed,
        cancel: &CancelFlag,
    ) -> Result<ExecResult> {
        let (node, source) = (Arc::clone(&self.services), Source { parsed, cancel });
        let started = node.runtime.clock.wall_nanos();
        self.lend_txn(cancel).await?;
        self.begin_statement().await?;
        self.prepare_persistence(&parsed.statement).await?;
        if self.changes_partitioned(&parsed.statement).boxed().await? {
            return self.change_partitioned(source).boxed().await;
        }
        if self.needs_table_lock(&parsed.statement) {
            return self.change_atomically(source).boxed().await;
        }
        let (tag, outcome) = match &parsed.statement {
            Statement::CreateTable(create) => return self.create_table(create).await,
            // Erasing the type keeps the check for `Send` within the compiler's recursion limit.
            _ => self.run_change(source).boxed().await?,
        };
        // Only a statement that was interrupted cancels its job.
        if self.txn.is_some() {
            self.running_job = None;
        } else if outcome.as_ref().is_ok() || cancel.check().is_ok() {
            self.running_job = None;
            match &outcome {
                Ok(_) => self.info.effects.mark_published(),
                // CANCEL JOB has reverted the change.
                Err(error) if error.code == SqlState::QUERY_CANCELED => {
                    *self.info.effects.published.lock() = None;
                }
                Err(_) => {}
            }
            node.schema.delete_dropped_rows(started).await;
        }
        outcome.map(|notices| with_notices(tag, notices))
    }

    async fn create_table(&self, create: &ast::CreateTable) -> Result<ExecResult> {
        let node = &self.info.node;
        if create.columns.iter().any(|it| it.generated.is_some()) {
            node.require_version(Version::MIGRATIONS, "generated columns").await?;
        }
        let (info, if_not_exists) = (&self.info, create.if_not_exists);
        let created = self
            .services
            .schema
            .create_table(
                &self.info,
                &|catalog| new_table(info.analysis(), catalog, create, &[]),
                if_not_exists,
            )
            .await;
        let created = created.or_else(|error| self.skip_existing(create, error));
        created.map(|notices| with_notices("CREATE TABLE", notices))
    }

    /// Runs a change of a relation or a type, and passes any other on.
    pub(super) async fn run_change(&mut self, source: Source<'_>) -> Result<Changed> {
        let node = Arc::clone(&self.services);
        Ok(match &source.parsed.statement {
            Statement::DropTable(drop) => {
                let names = self.table_names(&drop.names, drop.if_exists).await?;
                let cascade = drop.behavior == DropBehavior::Cascade;
                (
                    "DROP TABLE",
                    node.schema.drop_tables(&self.info, &names, drop.if_exists, cascade).await,
                )
            }
            Statement::CreateIndex(create) => {
                let name = self.relation_name(&create.table).await?;
                (
                    "CREATE INDEX",
                    node.schema.create_index(&self.schema_statement(source), &name, create).await,
                )
            }
            Statement::DropIndex(drop) => ("DROP INDEX", self.drop_indexes(drop, source).await),
            Statement::AlterTable(alter) => ("ALTER TABLE", self.alter_table(alter, source).await),
            Statement::AlterRelation(alter) => {
                (alter.kind.tag(), self.alter_relation(alter, source).await)
            }
            Statement::AddPrimaryKey(add) => {
                ("ALTER TABLE", self.add_primary_key(add, source).await)
            }
            Statement::Repartition(alter) => (
                if alter.of.index.is_some() { "ALTER INDEX" } else { "ALTER TABLE" },
                self.repartition(alter, source).await,
            ),
            Statement::AlterLocality(it) => ("ALTER TABLE", self.alter_locality(it, source).await),
            Statement::CreateSequence(create) => {
                ("CREATE SEQUENCE", node.schema.create_sequence(&self.info, create).await)
            }
            Statement::AlterSequence(alter) => {
                let (name, exists) = self.altered_name(&alter.name, alter.if_exists).await?;
                let altered = if exists {
                    Box::pin(self.alter_sequence(source, &name, &alter.options)).await
                } else {
                    Ok(())
                };
                ("ALTER SEQUENCE", altered.map(|()| skipped(&name, exists)))
            }
            Statement::DropSequence(drop) => {
                let names = self.table_names(&drop.names, drop.if_exists).await?;
                let cascade = drop.behavior == DropBehavior::Cascade;
                (
                    "DROP SEQUENCE",
                    node.schema.drop_sequences(&self.info, &names, drop.if_exists, cascade).await,
                )
            }
            Statement::View(it) => match &**it {
                ast::ViewStatement::AlterMaterialized { name, if_exists, action } => {
                    let altered = self.alter_materialized_view((name, *if_exists), action, source);
                    (it.tag(), Box::pin(altered).await)
                }
                _ => (it.tag(), node.schema.change_views(&self.info, it).await),
            },
            Statement::Policy(it) => (it.tag(), node.schema.change_policies(&self.info, it).await),
            Statement::Type(it) => (it.tag(), self.change_types(it, source).await),
            _ => return self.change_database(source).await,
        })
    }

    /// Runs a change of a database, or of its schemas, extensions or comments.
    async fn change_database(&mut self, source: Source<'_>) -> Result<Changed> {
        let node = Arc::clone(&self.services);
        Ok(match &source.parsed.statement {
            Statement::CreateDatabase(create) => {
                ("CREATE DATABASE", self.create_database(create).await)
            }
            Statement::DropDatabase(drop) => ("DROP DATABASE", self.drop_database(drop).await),
            Statement::SetDatabaseDefault(set) => {
                ("ALTER DATABASE", self.set_database_default(set).await)
            }
            Statement::AlterRegions(it) => {
                ("ALTER DATABASE", node.schema.alter_regions(&self.info, it).await)
            }
            Statement::RenameDatabase(it) => {
                ("ALTER DATABASE", node.schema.rename_database(&self.info, it).await)
            }
            Statement::CreateSchema(it) => {
                ("CREATE SCHEMA", node.schema.create_schema(&self.info, it).await)
            }
            Statement::DropSchema(it) => {
                ("DROP SCHEMA", node.schema.drop_schemas(&self.info, it).await)
            }
            Statement::RenameSchema(it) => {
                ("ALTER SCHEMA", node.schema.rename_schema(&self.info, it).await)
            }
            Statement::SetSchema(it) => (it.tag(), self.set_schema(it, source).await),
            Statement::Discard(_) => (
                "DISCARD TEMP",
                node.schema.discard_temporary(&self.info, self.registration.id()).await,
            ),
            Statement::Comment(it) => ("COMMENT", node.schema.comment(&self.info, it).await),
            Statement::CreateExtension(it) => {
                ("CREATE EXTENSION", node.schema.create_extension(&self.info, it).await)
            }
            Statement::DropExtension(it) => {
                ("DROP EXTENSION", node.schema.drop_extensions(&self.info, it).await)
            }
            other => return Err(unsupported_statement(other)),
        })
    }

    /// Describes the statement to `schema`, and remembers the job that it may start.
    pub(super) fn schema_statement<'a>(
        &'a mut self,
        Source { parsed, cancel }: Source<'a>,
    ) -> SchemaStatement<'a> {
        let env = &self.info.node.env;
        let (job, token) = *self.running_job.insert((env.unique_row_id(), env.random_u64()));
        SchemaStatement {
            info: &self.info,
            access: Access::Owner,
            is_inherited: false,
            text: &parsed.text,
            job,
            token,
            lock_timeout: self.lock_timeout,
            cancel,
        }
    }

    async fn relation_name(&mut self, name: &ast::ObjectName) -> Result<TableName> {
        let snapshot = self.begin_statement().await?;
        table_name(self.info.analysis(), &snapshot, name)
    }

    /// Resolves the name in an ALTER, and returns false with it if IF EXISTS skips the statement.
    pub(super) async fn altered_name(
        &mut self,
        name: &ast::ObjectName,
        if_exists: bool,
    ) -> Result<(TableName, bool)> {
        let snapshot = self.begin_statement().await?;
        let name = match table_name(self.info.analysis(), &snapshot, name) {
            Err(error) if if_exists && error.code == SqlState::INVALID_SCHEMA_NAME => {
                let name = ast::ObjectName::unqualified(name.last().clone());
                TableName {
                    schema: TableName::NO_SCHEMA,
                    ..table_name(self.info.analysis(), &snapshot, &name)?
                }
            }
            resolved => resolved?,
        };
        let exists = !if_exists || snapshot.has_relation(name.schema, &name.name);
        Ok((name, exists))
    }

    pub(super) async fn table_names(
        &mut self,
        names: &[ast::ObjectName],
        if_exists: bool,
    ) -> Result<Vec<TableName>> {
        let snapshot = self.begin_statement().await?;
        let mut found = Vec::new();
        for name in names {
            match table_name(self.info.analysis(), &snapshot, name) {
                Ok(name) => found.push(name),
                Err(error) if if_exists && error.code == SqlState::INVALID_CATALOG_NAME => {}
                Err(error) if if_exists && error.code == SqlState::INVALID_SCHEMA_NAME => {
                    self.pending_notices.push(Notice::new(format!("{}, skipping", error.message)));
                }
                Err(error) if error.code == SqlState::INVALID_CATALOG_NAME => {
                    return Err(crdb_sql_catalog::undefined_table(
                        &crdb_sql_plan::analyze::display_name(name),
                    ));
                }
                Err(error) => return Err(error),
            }
        }
        Ok(found)
    }

    /// Returns the notice of IF NOT EXISTS for a table that exists, in place of an `error` about
    /// the name of one of its indexes.
    fn skip_existing(&self, create: &ast::CreateTable, error: SqlError) -> Result<Vec<String>> {
        let may_skip = create.if_not_exists && error.code == SqlState::DUPLICATE_TABLE;
        let Some(catalog) = self.info.env.catalog.as_deref().filter(|_| may_skip) else {
            return Err(error);
        };
        let (schema, name) =
            (new_name(self.info.analysis(), catalog, &create.name)?.id(), create.name.last());
        if !catalog.has_live_relation(schema, name.as_str()) {
            return Err(error);
        }
        Ok(vec![format!("relation \"{}\" already exists, skipping", name.value)])
    }

    async fn create_database(&self, create: &ast::CreateDatabase) -> Result<Vec<String>> {
        let (name, env) = (&create.name.value, &self.info.env);
        // Without authentication any name is accepted, as a user and also as an owner.
        let is_unknown = |spec: &&ast::RoleSpec| {
            matches!(spec, ast::RoleSpec::Named(owner) if !self.is_authenticated
                && env.rights.is_admin()
                && Identity::new(env.catalog.as_deref(), &owner.value, false) == Identity::Unchecked)
        };
        let named = create.owner.as_ref().filter(|spec| !is_unknown(spec));
        let owner = |snapshot: &Snapshot| {
            let rights = self.info.rights_at(snapshot);
            rights.check(&[Need::system(ast::SystemPrivilege::CreateDb)])?;
            let Some(spec) = named else { return rights.role() };
            let owner = resolve_role(env, &snapshot.roles, &rights, spec)?;
            rights.check(&[Need::Member(owner)]).map(|()| owner)
        };
        let schema = &self.services.schema;
        let topology = match create.regions.is_empty() {
            true => None,
            false => Some(schema.topology_for_regions().await?),
        };
        let plan = |snapshot: &Snapshot| {
            let (owner, rights) = (owner(snapshot)?, self.info.rights_at(snapshot));
            let regions = topology
                .as_ref()
                .map(|it| SchemaChanger::new_regions((snapshot, &rights), it, &create.regions));
            Ok((owner, regions.transpose()?))
        };
        let mut locale = Locale { collate: create.collate.clone(), ctype: create.ctype.clone() };
        // Earlier releases accept a locale and forget it.
        if locale != Locale::default() && !self.info.node.has_version(Version::V0_2).await? {
            locale = Locale::default();
        }
        self.info.effects.mark_published();
        let created = schema.create_database(name, create.if_not_exists, &locale, &plan).await?;
        Ok(Vec::from_iter(match &create.owner {
            _ if !created => Some(format!("database \"{name}\" already exists, skipping")),
            Some(owner) if named.is_none() => {
                Some(format!("role {owner} does not exist, so the current user owns the database"))
            }
            _ => None,
        }))
    }

    async fn drop_database(&self, drop: &ast::DropDatabase) -> Result<Vec<String>> {
        let name = &drop.name.value;
        if name == "system" {
            return Err(SqlError::new(
                SqlState::INSUFFICIENT_PRIVILEGE,
                "the database \"system\" cannot be dropped",
            ));
        }
        let dropped = self
            .services
            .schema
            .drop_database(
                &self.info,
                name,
                drop.if_exists,
                drop.behavior == DropBehavior::Restrict,
            )
            .await?;
        Ok(Vec::from_iter(
            (!dropped).then(|| format!("database \"{name}\" does not exist, skipping")),
        ))
    }

    async fn set_database_default(&self, set: &ast::SetDatabaseDefault) -> Result<Vec<String>> {
        let change = variable_change(&self.info.node, set.name.as_deref(), &set.value, false);
        let change = change.map_err(|error| error.with_position(set.pos.0))?;
        let edit =
            |defaults: &mut std::collections::BTreeMap<String, String>| change.apply(defaults);
        self.services
            .schema
            .alter_database_defaults(&self.info, &set.database.value, edit)
            .await
            .map(|()| Vec::new())
    }

    async fn set_schema(
        &mut self,
        set: &ast::SetSchema,
        source: Source<'_>,
    ) -> Result<Vec<String>> {
        let node = Arc::clone(&self.services);
        match self.altered_name(&set.name, set.if_exists).await? {
            (name, true) => {
                node.schema.set_schema(&self.schema_statement(source), &name, set).await
            }
            (name, false) => Ok(skipped(&name, false)),
        }
    }

    async fn drop_indexes(
        &mut self,
        drop: &ast::DropIndex,
        source: Source<'_>,
    ) -> Result<Vec<String>> {
        let (node, mut notices) = (Arc::clone(&self.services), Vec::new());
        if self.info.env.dialect.rules().has_postgres_restrictions {
            self.refuse_other_relations(&drop.names).await?;
        }
        for written in &drop.names {
            let index = written.index.as_ref().unwrap_or(written.table.last()).as_str();
            match self.indexed_table(written).await? {
                Some(table) => notices.extend(
                    node.schema
                        .drop_index(
                            &self.schema_statement(source),
                            &table,
                            ElementName::Index(index),
                            drop,
                        )
                        .await?,
                ),
                None if drop.if_exists => {
                    notices.push(format!("index \"{index}\" does not exist, skipping"))
                }
                None => return Err(undefined_index(index)),
            }
        }
        Ok(notices)
    }

    /// Fails if a name in a DROP INDEX is that of a table, view or sequence. All are checked first,
    /// because an online drop cannot be undone.
    async fn refuse_other_relations(&mut self, names: &[ast::TableOrIndex]) -> Result<()> {
        for written in names {
            if written.index.is_some() || !matches!(self.indexed_table(written).await, Ok(None)) {
                continue;
            }
            let catalog = self.begin_statement().await?.data();
            if let Ok(name) = table_name(self.info.analysis(), &catalog, &written.table)
                && catalog.has_live_relation(name.schema, &name.name)
            {
                let message = format!("\"{}\" is not an index", name.name);
                return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
            }
        }
        Ok(())
    }

    /// Finds the table of an index that is named with or without its table.
    pub(super) async fn indexed_table(
        &mut self,
        written: &ast::TableOrIndex,
    ) -> Result<Option<TableName>> {
        let snapshot = self.begin_statement().await?;
        if written.index.is_some() {
            let name = table_name(self.info.analysis(), &snapshot, &written.table)?;
            return Ok(snapshot.has_relation(name.schema, &name.name).then_some(name));
        }
        let name = index_name(self.info.analysis(), &snapshot, &written.table)?;
        let shows_row_ids = !self.info.env.dialect.rules().has_postgres_catalogs;
        let tables = snapshot.tables_with_index(name.schema, &name.name);
        let mut tables = tables.filter(|it| shows_row_ids || is_index_name(it, &name.name));
        match (tables.next(), tables.next()) {
            (Some(_), Some(_)) => Err(SqlError::new(
                SqlState::AMBIGUOUS_PARAMETER,
                format!("index name \"{}\" is ambiguous", name.name),
            )
            .with_hint("Name its table too, as in table@index.")),
            (table, _) => Ok(table.map(|it| TableName::of(it))),
        }
    }

    async fn add_primary_key(
        &mut self,
        add: &ast::AddPrimaryKey,
        source: Source<'_>,
    ) -> Result<Vec<String>> {
        let node = Arc::clone(&self.services);
        let (name, exists) = self.altered_name(&add.table, add.if_exists).await?;
        if !exists {
            return Ok(skipped(&name, exists));
        }
        let catalog = self.begin_statement().await?.data();
        let statement = self.schema_statement(source);
        let new_key =
            |table: &TableDesc| with_primary_key(statement.info.analysis(), &catalog, table, add);
        node.schema.rewrite_table(&statement, &name, &new_key, None).await
    }

    async fn repartition(
        &mut self,
        alter: &ast::Repartition,
        source: Source<'_>,
    ) -> Result<Vec<String>> {
        let node = Arc::clone(&self.services);
        // Holding the snapshot would make the schema change wait for this very statement.
        let catalog = self.begin_statement().await?.data();
        let (name, exists) = self.altered_name(&alter.of.table, alter.if_exists).await?;
        if !exists {
            return Ok(skipped(&name, exists));
        }
        let (placement, statement) =
            (node.schema.placement().await?, self.schema_statement(source));
        let new_key = |table: &TableDesc| {
            alter.of.index.iter().try_for_each(|index| table.check_index(&index.value))?;
            apply_partitioning(
                statement.info.analysis(),
                &catalog,
                table,
                alter.partition_by.as_ref(),
            )
        };
        node.schema.rewrite_table(&statement, &name, &new_key, Some(&placement)).await
    }

    /// Runs ANALYZE. It is not part of the open transaction, so it sees none of its changes, and
    /// must not wait for its locks or for others that do.
    pub(super) async fn analyze_tables(
        &mut self,
        names: &[ast::ObjectName],
        cancel: &CancelFlag,
    ) -> Result<ExecResult> {
        let node = Arc::clone(&self.services);
        if !node.runtime.has_version(Version::INDEXES).await? {
            return Ok(with_notices(
                "ANALYZE",
                vec![format!("ANALYZE has no effect before cluster version {}", Version::INDEXES)],
            ));
        }
        let catalog = self.begin_statement_at(None).await?.data();
        let mut tables: Vec<_> = names
            .iter()
            .map(|name| {
                user_table(self.info.analysis(), &catalog, name)?
                    .check(&self.info.env.rights, Access::Owner)
            })
            .collect::<Result<_>>()?;
        tables.extend(tables.clone().into_iter().flat_map(|it| catalog.partitions_of(it.id)));
        if let Some(database) =
            catalog.database(&self.info.env.database).filter(|_| names.is_empty())
        {
            let owns = |id| self.info.env.rights.allows(Need::Owner(Object::Relation(id)));
            let is_seen = |schema| !self.info.env.path.is_foreign(&catalog, schema);
            let own = catalog.tables(database.id).filter(|it| owns(it.id) && is_seen(it.schema));
            tables.extend(own);
        }
        let has_changes = self.txn.as_ref().is_some_and(|open| {
            open.schema.is_some() || open.kv.as_ref().is_some_and(crdb_kv::Txn::has_writes)
        });
        let (wait_policy, stale) = match self.txn {
            Some(_) => (WaitPolicy::WaitError, &self.info.effects.stale_tables),
            None => (WaitPolicy::WaitBlock, &node.runtime.stale_tables),
        };
        let (options, mut notices) =
            (ReadOptions { wait_policy, ..Default::default() }, Vec::new());
        for table in tables {
            let is_stored =
                node.schema.analyze_table(table, options, cancel).await? == Analysis::Stored;
            if !is_stored {
                notices.push(format!(
                    "\"{}\" is locked by a transaction, and will be analyzed after it",
                    table.name
                ));
            }
            if !is_stored || has_changes {
                stale.request(table.id);
            }
        }
        Ok(with_notices("ANALYZE", notices))
    }
}

/// Returns the notice for a relation that IF EXISTS skips, unless it `exists`.
pub(super) fn skipped(name: &TableName, exists: bool) -> Vec<String> {
    Vec::from_iter(
        (!exists).then(|| format!("relation \"{}\" does not exist, skipping", name.shown)),
    )
}
