//! ALTER ... SET SCHEMA. An object keeps its id and its rows, so running statements are unaffected.

use crdb_settings::{Dialect, Version};
use crdb_sql_catalog::acl::CREATE;
use crdb_sql_catalog::{
    Access, CatalogData, Rights, SchemaDesc, SequenceDesc, TableDesc, TableName, TypeDesc,
    undefined_table,
};
use crdb_sql_plan::analyze::{find_domain, target_schema, undefined_type};
use crdb_sql_runtime::context::SessionInfo;
use crdb_sqlfront::ast;
use crdb_sqlfront::ast::MovedKind;
use crdb_value::{Result, SqlError, SqlState};

use super::SchemaChanger;
use super::alter::SchemaStatement;
use super::ddl::wrong_kind_error;
use super::materialized_views::find_materialized_view;
use super::table_edits::TableEdits;
use super::views::find_view;

/// Resolves the schema that an object moves to. Returns `None` if it is there already.
fn destination<'a>(
    info: &SessionInfo,
    catalog: &'a CatalogData,
    rights: &Rights,
    name: &TableName,
    set: &ast::SetSchema,
) -> Result<Option<&'a SchemaDesc>> {
    let schema = target_schema(catalog, &info.env.path, name.database, &set.schema)?;
    let schema = schema.check(rights, Access::Privilege(CREATE))?;
    if schema.is_temporary() || catalog.is_temporary(name.schema) {
        let message = "cannot move objects into or out of temporary schemas";
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
    }
    Ok((schema.id != name.schema).then_some(schema))
}

fn taken_error(name: &str, schema: &SchemaDesc) -> SqlError {
    let message = format!("relation \"{name}\" already exists in schema \"{}\"", schema.name);
    SqlError::new(SqlState::DUPLICATE_TABLE, message)
}

impl TableEdits<'_> {
    fn move_name(&mut self, id: u64, name: &str, from: u64, to: &SchemaDesc) -> Result<()> {
        if self.snapshot.has_relation(to.id, name) {
            return Err(taken_error(name, to));
        }
        self.snapshot.check_no_type(to.id, name)?;
        self.change.set_name(from, name, None);
        self.change.set_name(to.id, name, Some(id));
        Ok(())
    }

    fn move_sequence(&mut self, sequence: &SequenceDesc, to: &SchemaDesc) -> Result<()> {
        self.move_name(sequence.id, &sequence.name, sequence.schema(), to)?;
        self.change.put_sequence(self.snapshot, sequence.clone().with_schema(to.id));
        Ok(())
    }

    fn move_view(
        &mut self,
        info: &SessionInfo,
        rights: &Rights,
        name: &TableName,
        set: &ast::SetSchema,
    ) -> Result<()> {
        let view = find_view(self.snapshot, name)?.ok_or_else(|| undefined_table(&name.shown))?;
        let view = view.check(rights, Access::Owner)?;
        let Some(to) = destination(info, self.snapshot, rights, name, set)? else { return Ok(()) };
        self.edit(view).schema = to.id;
        self.move_name(view.id, &view.name, view.schema, to)
    }

    fn move_type(
        &mut self,
        info: &SessionInfo,
        rights: &Rights,
        set: &ast::SetSchema,
    ) -> Result<()> {
        let ty =
            find_domain(&info.env.path, self.snapshot, (&set.name, set.kind == MovedKind::Domain))?;
        let ty = ty.ok_or_else(|| undefined_type(&set.name))?.check(rights, Access::Owner)?;
        let (name, shown) = (ty.name.clone(), ty.name.clone());
        let name = TableName { database: ty.database, schema: ty.schema, name, shown };
        let Some(to) = destination(info, self.snapshot, rights, &name, set)? else { return Ok(()) };
        let moved = TypeDesc { schema: to.id, ..ty.clone() };
        self.change.put_type(&moved);
        self.follow_moved_type(&moved)
    }

    /// Moves a table with its indexes and the sequences of its columns.
    fn move_table(&mut self, table: &TableDesc, to: &SchemaDesc, dialect: Dialect) -> Result<()> {
        let snapshot = self.snapshot;
        self.move_name(table.id, &table.name, table.schema, to)?;
        for index in
            table.shown_indexes(dialect).filter(|_| dialect.rules().has_schema_wide_index_names)
        {
            let name = &index.name;
            if snapshot.has_relation(to.id, name)
                || snapshot.tables_with_index(to.id, name).next().is_some()
            {
                return Err(taken_error(name, to));
            }
        }
        self.edit(table).schema = to.id;
        snapshot.owned_sequences(table).try_for_each(|it| self.move_sequence(it, to))
    }
}

impl SchemaChanger {
    /// Moves a table, view, sequence or type to another schema.
    pub async fn set_schema(
        &self,
        statement: &SchemaStatement<'_>,
        name: &TableName,
        set: &ast::SetSchema,
    ) -> Result<Vec<String>> {
        self.node.require_version(Version::MIGRATIONS, "schemas").await?;
        let info = statement.info;
        let known = info.env.catalog.as_ref().and_then(|it| it.table(name.schema, &name.name));
        if matches!(set.kind, MovedKind::Type | MovedKind::Domain) {
            return self
                .edit_schema(info, &|edits, rights| edits.move_type(info, rights, set))
                .await;
        }
        if let (MovedKind::MaterializedView, Some(catalog)) = (set.kind, &info.env.catalog) {
            find_materialized_view(catalog, name)?;
        }
        if set.kind == MovedKind::View
            || set.kind == MovedKind::Table && known.is_some_and(|it| it.is_view())
        {
            return self
                .edit_schema(info, &|edits, rights| edits.move_view(info, rights, name, set))
                .await;
        }
        if known.is_some() {
            if set.kind == MovedKind::Sequence {
                return Err(wrong_kind_error(name, "sequence"));
            }
            // This waits for the table's job, which may hold a copy of the descriptor.
            return self
                .alter_table(statement, name, &|edits, table| {
                    let rights = info.rights_at(edits.snapshot);
                    let to = destination(info, edits.snapshot, &rights, name, set)?;
                    to.map_or(Ok(()), |to| edits.move_table(table, to, info.env.dialect))
                })
                .await;
        }
        self.edit_schema(info, &|edits, rights| {
            let snapshot = edits.snapshot;
            let sequence = snapshot.sequence(name.schema, &name.name);
            let sequence = sequence.ok_or_else(|| undefined_table(&name.shown))?;
            let sequence = sequence.check(rights, Access::Owner)?;
            if let Some(table) = sequence.owner.and_then(|it| snapshot.table_by_id(it.table)) {
                let message = "cannot move an owned sequence into another schema";
                return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message).with_detail(
                    format!(
                        "Sequence \"{}\" is linked to table \"{}\".",
                        sequence.name, table.name
                    ),
                ));
            }
            destination(info, snapshot, rights, name, set)?
                .map_or(Ok(()), |to| edits.move_sequence(sequence, to))
        })
        .await
    }
}
