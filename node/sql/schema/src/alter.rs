//! The first step of CREATE INDEX, DROP INDEX and the changes of constraints: the descriptor gets
//! the element in its initial state, and a job does the rest (`elements`).

use std::time::Duration;

use crdb_settings::Version;
use crdb_sql_catalog::elements::{IndexState, Validity};
use crdb_sql_catalog::{Access, DescState, TableDesc, TableName, undefined_index, undefined_table};
use crdb_sql_plan::analyze::{
    add_constraint, add_index, awaits_mutable_check, dependent_keys, not_valid_error,
    undefined_constraint, validate_constraint,
};
use crdb_sql_runtime::activity::CancelFlag;
use crdb_sql_runtime::context::SessionInfo;
use crdb_sql_runtime::jobs::{Claim, JobKind, JobRecord, JobWrite};
use crdb_sql_runtime::planted::PlantedSqlBug;
use crdb_sqlfront::ast;
use crdb_sqlfront::ast::AlterTableAction as Action;
use crdb_value::{Result, SqlError, SqlState};

use super::SchemaChanger;
use super::change::Decision;
use super::ddl::find_table;
use super::partition_guards::{check_edit, check_key_kept, check_own_action, check_own_index};
use super::publish::Applied;
use super::table_edits::TableEdits;
use super::wait::CatalogWait;

/// A statement that may start a schema change job.
pub struct SchemaStatement<'a> {
    pub info: &'a SessionInfo,
    /// The authority by which it changes its table.
    pub access: Access,
    /// Whether it passes the change of a partitioned table on to a partition.
    pub is_inherited: bool,
    pub text: &'a str,
    /// The id for its job.
    pub job: i64,
    /// The token under which it claims the job.
    pub token: u64,
    pub lock_timeout: Duration,
    pub cancel: &'a CancelFlag,
}

/// The element that a statement drops.
#[derive(Clone, Copy)]
pub enum ElementName<'a> {
    Index(&'a str),
    Constraint(&'a str),
}

/// Whether an action validates a CHECK under the session's settings, which only an alteration
/// stores for its job.
fn needs_settings(
    info: &SessionInfo,
    edits: &TableEdits<'_>,
    table: &TableDesc,
    action: &Action,
) -> Result<bool> {
    let (info, catalog, mut new) = (info.analysis(), edits.snapshot, table.clone());
    match action {
        Action::AddConstraint { constraint, not_valid: false }
            if matches!(**constraint, ast::TableConstraint::Check { .. }) =>
        {
            let states = (IndexState::Public, Validity::Adding);
            add_constraint(info, catalog, &mut new, constraint, states)?;
        }
        Action::ValidateConstraint(name) => _ = validate_constraint(&mut new, &name.value)?,
        _ => return Ok(false),
    }
    awaits_mutable_check(info, catalog, &new)
}

impl SchemaChanger {
    /// Applies `edit` to a table once it has no other job, and runs a job if the edit needs one.
    /// Returns the notices.
    pub(super) async fn alter_table(
        &self,
        statement: &SchemaStatement<'_>,
        name: &TableName,
        edit: &(dyn Fn(&mut TableEdits<'_>, &TableDesc) -> Result<()> + Sync),
    ) -> Result<Vec<String>> {
        self.node.require_version(Version::INDEXES, "indexes and constraints").await?;
        // The job may have to wait for the session's own transaction.
        if statement.info.schema_txn().is_none() {
            self.finish_abandoned_job(name).await?;
        }
        let mut new_parents = Vec::new();
        let (((has_job, has_zones), mut notices), applied) = self
            .apply_change(statement.info, |snapshot, now| {
                let rights = statement.info.rights_at(snapshot);
                let table = find_table(snapshot, name)?;
                let table = table.ok_or_else(|| undefined_table(&name.shown))?;
                let table = table.check(&rights, statement.access)?;
                if table.state == DescState::Offline || table.elements.job.is_some() {
                    return Ok(Decision::WaitFor(vec![table.id]));
                }
                let mut edits = TableEdits::new(snapshot, now);
                edit(&mut edits, table)?;
                let Some(new) = edits.edited(table.id) else {
                    return Ok(edits.decide((false, false)));
                };
                check_edit(statement.info, snapshot, (table, new))?;
                if new.elements.rewrite.is_some() {
                    table.refuse_materialized("change the key or the partitions of")?;
                }
                if let Some(parent) = new.offline_parent(snapshot) {
                    return Ok(Decision::WaitFor(vec![parent]));
                }
                let (has_job, is_revertible) =
                    (new.elements.is_changing(), new.elements.has_additions());
                // Without a job, nothing else waits for the writers that do not know a new foreign
                // key.
                let added = new.elements.foreign_keys.iter().filter(|key| key.oid == 0 && !has_job);
                new_parents = added.map(|key| key.parent).collect();
                let has_zones = new.elements.rewrite.is_some()
                    || new.elements.home != table.elements.home
                    || [table, new].iter().any(|it| !it.primary.partitioning.partitions.is_empty());
                if has_job {
                    let text = statement
                        .text
                        .chars()
                        .take(self.node.limits.statement_text_bytes)
                        .collect();
                    let mut job = JobRecord::new(
                        statement.job,
                        JobKind::SchemaChange,
                        text,
                        statement.info.env.current_user(),
                        now,
                    )
                    .of_role(snapshot);
                    job.claim =
                        Some(Claim { node: self.node.node_id.get(), token: statement.token });
                    (job.table, job.is_revertible) = (table.id, is_revertible);
                    edits.change.jobs.push(JobWrite::create(&job));
                    edits.edit(table).elements.job = Some(job.id);
                }
                Ok(edits.decide((has_job, has_zones)))
            })
            .await?;
        let Applied::Published(mut version) = applied else { return Ok(notices) };
        if has_zones {
            self.announce_zones(version).await;
        }
        if has_job {
            let job = self.follow_job(statement).await?;
            notices.extend(job.notices);
            version = job.catalog_version;
        }
        CatalogWait::new(version).writers_of(new_parents).run(&self.node).await.map(|()| notices)
    }

    /// Returns the state in which a new index of `table` starts.
    pub(super) fn first_index_state(&self, table: &TableDesc) -> IndexState {
        match table.primary.partitioning.partitions.is_empty() {
            _ if self.node.has_bug(PlantedSqlBug::SkipDeleteOnly) => IndexState::WriteOnly,
            true => IndexState::DeleteOnly,
            false => IndexState::Planned,
        }
    }

    /// Runs CREATE INDEX, and returns the notices.
    pub async fn create_index(
        &self,
        statement: &SchemaStatement<'_>,
        name: &TableName,
        create: &ast::CreateIndex,
    ) -> Result<Vec<String>> {
        let info = statement.info;
        self.alter_table(statement, name, &|edits, table| {
            let snapshot = edits.snapshot;
            let (rules, state) = (info.env.dialect.rules(), self.first_index_state(table));
            // PostgreSQL checks the definition first, and then skips for any relation of that name.
            let mut is_taken = false;
            if create.if_not_exists && rules.has_postgres_restrictions {
                let mut copy = TableDesc::clone(table);
                match add_index(info.analysis(), snapshot, &mut copy, &create.index, state) {
                    Err(error) if error.code == SqlState::DUPLICATE_TABLE => is_taken = true,
                    added => added?,
                }
            }
            let exists = |name: &&ast::Ident| {
                let mut tables = snapshot.tables_with_index(table.schema, &name.value);
                is_taken || tables.any(|it| it.id == table.id || rules.has_schema_wide_index_names)
            };
            if let Some(name) =
                create.index.name.as_ref().filter(|name| create.if_not_exists && exists(name))
            {
                edits.notices.push(format!("relation \"{}\" already exists, skipping", name.value));
                return Ok(());
            }
            add_index(info.analysis(), snapshot, edits.edit(table), &create.index, state)
        })
        .await
    }

    /// Runs the actions of an ALTER TABLE, and returns the notices.
    pub async fn run_actions(
        &self,
        statement: &SchemaStatement<'_>,
        name: &TableName,
        actions: &[Action],
    ) -> Result<Vec<String>> {
        let is_current = self.node.has_version(Version::MIGRATIONS).await?;
        let started = self.node.clock.wall_nanos();
        let notices = self
            .alter_table(statement, name, &|edits, table| {
                if !actions
                    .iter()
                    .all(|it| matches!(it, Action::RenameColumn(..) | Action::Storage(_)))
                {
                    table.refuse_materialized("change the columns or constraints of")?;
                }
                for action in actions {
                    // DROP TYPE drops a column from each table that has it.
                    let drops_type = matches!(statement.access, Access::DropOfType(_));
                    if !statement.is_inherited && !drops_type {
                        check_own_action(edits.snapshot, table, action)?;
                    }
                    check_key_kept(table, action).map_err(|error| match drops_type {
                        true => SqlError::unsupported("dropping the type of a partition key"),
                        false => error,
                    })?;
                }
                if let [action] = actions
                    && !(is_current && needs_settings(statement.info, edits, table, action)?)
                    && self.alter_constraint(statement.info, edits, table, action)?
                {
                    return Ok(());
                }
                if !is_current {
                    return Err(self
                        .node
                        .version_error(Version::MIGRATIONS, "changes of columns and keys"));
                }
                self.begin_alteration(edits, statement.info, table, actions)
            })
            .await?;
        let drops =
            |it: &Action| matches!(it, Action::DropColumn { .. } | Action::DropConstraint { .. });
        if statement.info.schema_txn().is_none() && actions.iter().any(drops) {
            Box::pin(self.finish_dropped_views(name.database, started)).await?;
        }
        Ok(notices)
    }

    /// Applies an action that changes only one constraint other than the primary key. Returns false
    /// for any other.
    fn alter_constraint(
        &self,
        info: &SessionInfo,
        edits: &mut TableEdits<'_>,
        table: &TableDesc,
        action: &Action,
    ) -> Result<bool> {
        match action {
            Action::AddConstraint { constraint, not_valid } => {
                match **constraint {
                    ast::TableConstraint::PrimaryKey { .. } => return Ok(false),
                    ast::TableConstraint::Index(_) if *not_valid => {
                        return Err(not_valid_error("UNIQUE"));
                    }
                    _ => {}
                }
                let validity = if *not_valid { Validity::NotValid } else { Validity::Adding };
                let states = (self.first_index_state(table), validity);
                add_constraint(
                    info.analysis(),
                    edits.snapshot,
                    edits.edit(table),
                    constraint,
                    states,
                )?;
            }
            Action::DropConstraint { name, if_exists, behavior }
                if name.value != table.primary.name =>
            {
                let name = ElementName::Constraint(&name.value);
                drop_element(edits, table, name, *if_exists, *behavior)?;
            }
            Action::ValidateConstraint(name) => {
                let mut new = table.clone();
                if validate_constraint(&mut new, &name.value)? {
                    edits.edit(table).elements = new.elements;
                }
            }
            _ => return Ok(false),
        }
        Ok(true)
    }

    /// Runs DROP INDEX for one index, and returns the notices.
    pub async fn drop_index(
        &self,
        statement: &SchemaStatement<'_>,
        table: &TableName,
        index: ElementName<'_>,
        drop: &ast::DropIndex,
    ) -> Result<Vec<String>> {
        self.alter_table(statement, table, &|edits, table| {
            let (ElementName::Index(name) | ElementName::Constraint(name)) = index;
            check_own_index(edits.snapshot, table, name)?;
            drop_element(edits, table, index, drop.if_exists, drop.behavior)
        })
        .await
    }
}

fn drop_element(
    edits: &mut TableEdits<'_>,
    table: &TableDesc,
    element: ElementName<'_>,
    if_exists: bool,
    behavior: ast::DropBehavior,
) -> Result<()> {
    let (ElementName::Index(name) | ElementName::Constraint(name)) = element;
    let (is_index, cascade) =
        (matches!(element, ElementName::Index(_)), behavior == ast::DropBehavior::Cascade);
    let required = || {
        let constraint = format!("constraint {name} on table {}", table.name);
        SqlError::new(
            SqlState::DEPENDENT_OBJECTS,
            format!("cannot drop index {name} because {constraint} requires it"),
        )
        .with_hint(format!("You can drop {constraint} instead."))
    };
    if name == table.primary.name {
        return Err(required());
    }
    let index =
        table.elements.indexes.iter().find(|it| it.name == name && (is_index || it.is_constraint));
    match index {
        Some(index) if is_index && index.is_constraint && !cascade => Err(required()),
        Some(index) => {
            let (snapshot, new) = (edits.snapshot, edits.edit(table));
            new.elements
                .indexes
                .iter_mut()
                .filter(|it| it.id == index.id)
                .for_each(|it| it.set_state(IndexState::DropWriteOnly));
            let (keys, kind) =
                (dependent_keys(snapshot, new), if is_index { "index" } else { "constraint" });
            edits.drop_foreign_keys(&keys, &format!("{kind} {name}"), cascade)
        }
        None if !is_index && table.elements.constraint_names().any(|it| it == name) => {
            let elements = &mut edits.edit(table).elements;
            elements.checks.retain(|it| it.name != name);
            elements.foreign_keys.retain(|it| it.name != name);
            Ok(())
        }
        None => {
            let error =
                if is_index { undefined_index(name) } else { undefined_constraint(table, name) };
            edits.notices.push(format!("{}, skipping", error.message));
            if if_exists { Ok(()) } else { Err(error) }
        }
    }
}
