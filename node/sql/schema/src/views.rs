//! CREATE, ALTER and DROP VIEW.

use crdb_settings::Version;
use crdb_sql_catalog::acl::{CREATE, ObjectKind};
use crdb_sql_catalog::{
    Access, CatalogData, ColumnDesc, ResolvedTable, Rights, TableDesc, TableName, collation,
    duplicate_relation, undefined_table,
};
use crdb_sql_plan::analyze::{display_name, new_name, new_view, table_name};
use crdb_sql_runtime::context::SessionInfo;
use crdb_sqlfront::ast::{self, ViewAction, ViewStatement};
use crdb_value::system_names::DEFAULT_COLLATION;
use crdb_value::{Result, SqlError, SqlState};

use super::SchemaChanger;
use super::ddl::wrong_kind_error;
use super::materialized_views::find_materialized_view;
use super::table_edits::TableEdits;

/// Finds a view, and fails if the name is that of another relation.
pub(super) fn find_view<'a>(
    catalog: &'a CatalogData,
    name: &TableName,
) -> Result<Option<ResolvedTable<'a>>> {
    match catalog.table(name.schema, &name.name) {
        Some(view) if view.is_view() => Ok(Some(view)),
        _ if catalog.has_live_relation(name.schema, &name.name) => {
            Err(wrong_kind_error(name, "view"))
        }
        _ => Ok(None),
    }
}

/// Returns `None` in place of the error for a missing database or schema, which IF EXISTS skips.
pub(super) fn unless_missing<T>(found: Result<T>, if_exists: bool) -> Result<Option<T>> {
    let missing = [SqlState::INVALID_CATALOG_NAME, SqlState::INVALID_SCHEMA_NAME];
    match found {
        Err(error) if if_exists && missing.contains(&error.code) => Ok(None),
        found => found.map(Some),
    }
}

/// Fails unless `new` begins with the columns of `old`, which other views may read.
fn check_replacement(old: &[ColumnDesc], new: &[ColumnDesc]) -> Result<()> {
    let invalid = |message: String| SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message);
    if new.len() < old.len() {
        return Err(invalid("cannot drop columns from view".to_owned()));
    }
    for (old, new) in old.iter().zip(new) {
        if old.name != new.name {
            let (old, new) = (&old.name, &new.name);
            return Err(invalid(format!(
                "cannot change name of view column \"{old}\" to \"{new}\""
            ))
            .with_hint(
                "Use ALTER VIEW ... RENAME COLUMN ... to change name of view column instead.",
            ));
        }
        if old.spec != new.spec {
            let (name, old, new) = (&old.name, old.spec.format_name(), new.spec.format_name());
            return Err(invalid(format!(
                "cannot change data type of view column \"{name}\" from {old} to {new}"
            )));
        }
        let collations = [old, new].map(|it| it.collation.unwrap_or(DEFAULT_COLLATION));
        if old.collation != new.collation && collations.into_iter().any(collation::is_language) {
            let [from, to] = collations.map(|it| collation::name(it).unwrap_or_default());
            return Err(invalid(format!(
                "cannot change collation of view column \"{}\" from \"{from}\" to \"{to}\"",
                old.name
            )));
        }
    }
    Ok(())
}

impl SchemaChanger {
    /// Runs a statement about views, and returns the notices.
    pub async fn change_views(
        &self,
        info: &SessionInfo,
        statement: &ViewStatement,
    ) -> Result<Vec<String>> {
        if matches!(statement, ViewStatement::Create(_)) {
            self.node.require_version(Version::MIGRATIONS, "views").await?;
        }
        if let ViewStatement::Create(ast::CreateView { options, .. })
        | ViewStatement::Alter { action: ViewAction::SetOptions(options), .. } = statement
            && [options.security_barrier, options.security_invoker].contains(&Some(true))
        {
            self.node.require_version(Version::V0_2, "the security options of views").await?;
        }
        self.edit_schema(info, &|edits, rights| match statement {
            ViewStatement::Create(create) => self.create_view(edits, info, rights, create),
            ViewStatement::Alter { name, if_exists, action } => {
                edits.alter_view(info, rights, name, *if_exists, action)
            }
            ViewStatement::Drop { is_materialized, names, if_exists, behavior } => {
                let cascade = *behavior == ast::DropBehavior::Cascade;
                edits.drop_views(info, rights, (names, *is_materialized), *if_exists, cascade)
            }
            ViewStatement::CreateMaterialized { .. }
            | ViewStatement::Refresh(_)
            | ViewStatement::AlterMaterialized { .. } => {
                Err(SqlError::internal(format!("the session runs {}", statement.tag())))
            }
        })
        .await
    }

    fn create_view(
        &self,
        edits: &mut TableEdits<'_>,
        info: &SessionInfo,
        rights: &Rights,
        create: &ast::CreateView,
    ) -> Result<()> {
        let snapshot = edits.snapshot;
        let name = new_name(info.analysis(), snapshot, &create.name)?
            .check(rights, Access::Privilege(CREATE))?;
        if snapshot.is_temporary(name.schema) {
            return Err(SqlError::unsupported("temporary views"));
        }
        let old = if create.or_replace { find_view(snapshot, &name)? } else { None };
        let old = old.map(|it| it.check(rights, Access::Replace)).transpose()?;
        if old.is_none() && snapshot.has_relation(name.schema, &name.name) {
            if !create.if_not_exists {
                return Err(duplicate_relation(&name.name));
            }
            edits.notices.push(format!("relation \"{}\" already exists, skipping", name.name));
            return Ok(());
        }
        snapshot.check_no_type(name.schema, &name.name)?;
        let id = old.map_or_else(|| edits.change.take_id(), |it| it.id);
        let (columns, view) = new_view(info.analysis(), snapshot, create, (name.database, id))?;
        edits.await_changes_of(view.used_objects());
        if let Some(old) = old {
            check_replacement(&old.columns, &columns)?;
            let new = edits.edit(old);
            (new.columns, new.view) = (columns, Some(view));
            return Ok(());
        }
        let owner = rights.role()?;
        let acl = self.new_acl(snapshot, name.schema, ObjectKind::Table, owner)?;
        edits.change.set_name(name.schema, &name.name, Some(id));
        edits.edit(&TableDesc { acl, ..TableDesc::of_view(id, &name, columns, view) });
        Ok(())
    }
}

impl TableEdits<'_> {
    fn alter_view(
        &mut self,
        info: &SessionInfo,
        rights: &Rights,
        written: &ast::ObjectName,
        if_exists: bool,
        action: &ViewAction,
    ) -> Result<()> {
        let snapshot = self.snapshot;
        let name = unless_missing(table_name(info.analysis(), snapshot, written), if_exists)?;
        let Some(view) = name.as_ref().map(|it| find_view(snapshot, it)).transpose()?.flatten()
        else {
            let shown = display_name(written);
            self.notices.push(format!("relation \"{shown}\" does not exist, skipping"));
            return if if_exists { Ok(()) } else { Err(undefined_table(&shown)) };
        };
        let view = view.check(rights, Access::Owner)?;
        match action {
            ViewAction::Rename(new) => self.rename_view(view, view.schema, new.as_str()),
            ViewAction::SetOptions(options) => {
                self.edit(view).view.iter_mut().for_each(|it| it.set_options(*options));
                Ok(())
            }
            ViewAction::RenameColumn(old, new) => {
                let at = view.column_index(old.as_str()).ok_or_else(|| {
                    let message = format!("column \"{}\" does not exist", old.value);
                    SqlError::new(SqlState::UNDEFINED_COLUMN, message)
                })?;
                if view.column_index(new.as_str()).is_some() {
                    let (new, view) = (&new.value, &view.name);
                    let message = format!("column \"{new}\" of relation \"{view}\" already exists");
                    return Err(SqlError::new(SqlState::DUPLICATE_COLUMN, message));
                }
                if let Some(column) = self.edit(view).columns.get_mut(at) {
                    column.name.clone_from(&new.value);
                }
                Ok(())
            }
        }
    }

    fn rename_view(&mut self, view: &TableDesc, schema: u64, name: &str) -> Result<()> {
        if self.snapshot.has_relation(schema, name) {
            return Err(duplicate_relation(name));
        }
        self.snapshot.check_no_type(schema, name)?;
        self.change.set_name(view.schema, &view.name, None);
        self.change.set_name(schema, name, Some(view.id));
        let new = self.edit(view);
        (new.schema, new.name) = (schema, name.to_owned());
        Ok(())
    }

    fn drop_views(
        &mut self,
        info: &SessionInfo,
        rights: &Rights,
        (names, is_materialized): (&[ast::ObjectName], bool),
        if_exists: bool,
        cascade: bool,
    ) -> Result<()> {
        let (snapshot, mut views) = (self.snapshot, Vec::new());
        for written in names {
            let name = unless_missing(table_name(info.analysis(), snapshot, written), if_exists)?;
            let noun = if is_materialized { "materialized view" } else { "view" };
            let missing = format!("{noun} \"{}\" does not exist", written.last().value);
            let find = |name: TableName| match is_materialized {
                true => find_materialized_view(snapshot, &name),
                false => find_view(snapshot, &name),
            };
            match name.map(find).transpose()?.flatten() {
                Some(view) => views.push(view.check(rights, Access::Drop)?),
                None if if_exists => self.notices.push(format!("{missing}, skipping")),
                None => return Err(SqlError::new(SqlState::UNDEFINED_TABLE, missing)),
            }
        }
        views.iter().for_each(|view| self.remove_view(view));
        views.iter().try_for_each(|view| self.drop_views_of(view.id, &view.described(), cascade))
    }
}
