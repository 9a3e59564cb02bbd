//! ALTER TABLE with a list of actions, and the renaming of relations: name resolution.

use std::sync::Arc;

use crdb_settings::Version;
use crdb_sql_catalog::{Access, Need, Object, TableName, undefined_table};
use crdb_sql_plan::analyze::{display_name, missing_region_column, new_name};
use crdb_sql_schema::Renamed;
use crdb_sqlfront::ast;
use crdb_sqlfront::ast::{
    AlterTableAction as Action, AlteredKind, ColumnChange, RelationChange, ViewAction,
};
use crdb_value::{Result, SqlError, SqlState};

use super::ddl::{Source, skipped};
use super::{CancelFlag, Session};

/// Returns the column and the options, if an action alters the sequence of an identity column.
fn sequence_options(action: &Action) -> Option<(&str, &ast::SequenceOptions)> {
    let Action::AlterColumn(name, change) = action else { return None };
    let ColumnChange::SetIdentity { options, .. } = &**change else { return None };
    (!options.to_string().is_empty()).then_some((name.as_str(), options))
}

/// Whether the actions change a sequence's counter and also something else, which only a
/// transaction makes atomic.
fn needs_transaction(actions: &[Action]) -> bool {
    let is_alone = matches!(actions, [Action::AlterColumn(_, change)]
        if matches!(**change, ColumnChange::SetIdentity { always: None, .. }));
    !is_alone && actions.iter().any(|it| sequence_options(it).is_some())
}

/// Whether an action exists before `Version::MIGRATIONS`.
fn is_on_constraint(action: &Action) -> bool {
    match action {
        Action::AddConstraint { constraint, .. } => {
            !matches!(**constraint, ast::TableConstraint::PrimaryKey { .. })
        }
        Action::DropConstraint { .. } | Action::ValidateConstraint(_) => true,
        _ => false,
    }
}

impl Session {
    /// Runs ALTER TABLE, and returns the notices.
    pub(super) async fn alter_table(
        &mut self,
        alter: &ast::AlterTable,
        source: Source<'_>,
    ) -> Result<Vec<String>> {
        let (node, actions) = (Arc::clone(&self.services), alter.actions.as_slice());
        let (name, exists) = self.altered_name(&alter.table, alter.if_exists).await?;
        let mut notices = skipped(&name, exists);
        if !exists {
            return Ok(notices);
        }
        if let [Action::RenameColumn(old, new)] = actions {
            let action = ViewAction::RenameColumn(old.clone(), new.clone());
            if self.alter_if_view(&alter.table, action).await? {
                return Ok(notices);
            }
        }
        let commits = needs_transaction(actions)
            && self.begin_schema_transaction("changes of identity columns", source.cancel).await?;
        if !actions.iter().all(is_on_constraint) {
            node.runtime
                .require_version(Version::MIGRATIONS, "changes of columns and keys")
                .await?;
        }
        // An older cluster runs its actions one after the other.
        let is_stepwise = !node.runtime.has_version(Version::MIGRATIONS).await?;
        for actions in actions.chunks(if is_stepwise { 1 } else { actions.len().max(1) }) {
            notices.extend(
                node.schema.run_actions(&self.schema_statement(source), &name, actions).await?,
            );
        }
        for (column, options) in actions.iter().filter_map(sequence_options) {
            let sequence = self.identity_sequence(&name, column).await?;
            Box::pin(self.alter_sequence(source, &sequence, options)).await?;
        }
        if commits {
            self.commit(source.cancel).await?;
        }
        Ok(notices)
    }

    /// Runs an ALTER TABLE that changes its locality, and returns the notices. A hidden region
    /// column is added first, and stays if the rest fails.
    pub(super) async fn alter_locality(
        &mut self,
        alter: &ast::AlterLocality,
        source: Source<'_>,
    ) -> Result<Vec<String>> {
        let node = Arc::clone(&self.services);
        let (name, exists) = self.altered_name(&alter.table, alter.if_exists).await?;
        let mut notices = skipped(&name, exists);
        if !exists {
            return Ok(notices);
        }
        let catalog = self.begin_statement().await?.data();
        if let ast::LocalityChange::Set(locality) = &alter.change
            && let Some(table) = catalog.table(name.schema, &name.name).filter(|it| !it.is_view())
        {
            let table = table.check(&self.info.env.rights, Access::Owner)?;
            table.refuse_declarative_partitioning("LOCALITY")?;
            let actions = missing_region_column(&catalog, table, locality)?;
            if !actions.is_empty() {
                notices = node
                    .schema
                    .run_actions(&self.schema_statement(source), &name, &actions)
                    .await?;
            }
        }
        let statement = self.schema_statement(source);
        notices.extend(node.schema.alter_locality(&statement, &name, &alter.change).await?);
        Ok(notices)
    }

    /// Runs ALTER SEQUENCE, in a transaction of its own if it has to lock the sequence.
    pub(super) async fn alter_sequence(
        &mut self,
        source: Source<'_>,
        name: &TableName,
        options: &ast::SequenceOptions,
    ) -> Result<()> {
        let (node, mut commits) = (Arc::clone(&self.services), false);
        while !node.schema.try_alter_sequence(&self.info, name, options).await? {
            commits |=
                self.begin_schema_transaction("changes of increments", source.cancel).await?;
        }
        if commits {
            self.commit(source.cancel).await?;
        }
        Ok(())
    }

    /// Runs a rename as an ALTER VIEW if it names a view, and returns whether it does.
    async fn alter_if_view(&mut self, name: &ast::ObjectName, action: ViewAction) -> Result<bool> {
        let (resolved, _) = self.altered_name(name, false).await?;
        let catalog = self.begin_statement().await?.data();
        if !catalog.table(resolved.schema, &resolved.name).is_some_and(|it| it.is_view()) {
            return Ok(false);
        }
        let statement = ast::ViewStatement::Alter { name: name.clone(), if_exists: false, action };
        self.services.schema.change_views(&self.info, &statement).await.map(|_| true)
    }

    /// Waits a moment for tables that are offline or `paused`, and ends overdue pauses.
    pub(super) async fn wait_for_pause(&self, paused: &[u64], cancel: &CancelFlag) -> Result<()> {
        cancel.check()?;
        if let Some(catalog) = &self.info.env.catalog {
            self.services.schema.end_long_pauses(catalog, paused).await?;
        }
        self.wait_for_offline_table().await
    }

    async fn identity_sequence(&mut self, table: &TableName, column: &str) -> Result<TableName> {
        let snapshot = self.begin_statement().await?;
        let sequence = snapshot.table(table.schema, &table.name).and_then(|table| {
            let table = snapshot.table_by_id(table.id())?;
            snapshot.serial_sequence(table, table.columns.get(table.column_index(column)?)?)
        });
        let name = sequence.ok_or_else(|| undefined_table(&table.shown))?.name.clone();
        Ok(TableName { shown: name.clone(), name, ..*table })
    }

    /// Runs a RENAME TO or an ALTER INDEX, and returns the notices.
    pub(super) async fn alter_relation(
        &mut self,
        alter: &ast::AlterRelation,
        source: Source<'_>,
    ) -> Result<Vec<String>> {
        let Some((name, kind)) = self.altered_relation(alter).await? else {
            let written = alter.name.index.as_ref().unwrap_or(alter.name.table.last());
            if !alter.if_exists {
                return Err(undefined_table(&display_name(&alter.name.table)));
            }
            return Ok(vec![format!("relation \"{}\" does not exist, skipping", written.value)]);
        };
        let catalog = self.begin_statement().await?.data();
        let new = match &alter.change {
            RelationChange::Storage(clause) => {
                let id = catalog.relation_id(name.schema, &name.name);
                let owner = id.map(|id| Need::Owner(Object::Relation(id)));
                self.info.env.rights.check(owner.as_slice())?;
                return Ok(vec![format!("{clause} has no effect")]);
            }
            RelationChange::Rename(new) => new,
        };
        if new.parts.len() > 1 && new_name(self.info.analysis(), &catalog, new)?.id() != name.schema
        {
            return Err(SqlError::unsupported("moving a relation with RENAME TO")
                .with_hint("Use SET SCHEMA to move it within its database."));
        }
        let action = ViewAction::Rename(new.last().clone());
        if matches!(kind, Renamed::Table) && self.alter_if_view(&alter.name.table, action).await? {
            return Ok(Vec::new());
        }
        let node = Arc::clone(&self.services);
        node.schema
            .rename_relation(&self.schema_statement(source), (&name, kind), new.last().as_str())
            .await
    }

    /// Finds the relation that a statement names, or the table if that is an index. As in
    /// PostgreSQL, ALTER TABLE and ALTER INDEX accept every kind.
    async fn altered_relation<'a>(
        &mut self,
        alter: &'a ast::AlterRelation,
    ) -> Result<Option<(TableName, Renamed<'a>)>> {
        let written = &alter.name;
        let (name, _) = self.altered_name(&written.table, alter.if_exists).await?;
        let catalog = self.begin_statement().await?.data();
        let exists = written.index.is_none() && catalog.has_live_relation(name.schema, &name.name);
        if exists && catalog.sequence(name.schema, &name.name).is_some() {
            return Ok(Some((name, Renamed::Sequence)));
        }
        let index = written.index.as_ref().unwrap_or(written.table.last()).as_str();
        let table = match self.indexed_table(written).await {
            _ if exists && alter.kind != AlteredKind::Index => None,
            Err(error) if alter.if_exists && error.code == SqlState::INVALID_SCHEMA_NAME => None,
            found => found?,
        };
        let shown = name.shown.clone();
        let found = table.map(|it| (it, Renamed::Index(index)));
        let found = found.or_else(|| exists.then_some((name, Renamed::Table)));
        if found.is_some() && alter.kind == AlteredKind::Sequence {
            let message = format!("\"{shown}\" is not a sequence");
            return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
        }
        Ok(found)
    }
}
