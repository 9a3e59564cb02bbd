//! The renaming of tables, indexes and sequences.

use std::sync::Arc;

use crdb_settings::{Dialect, Version};
use crdb_sql_catalog::acl::CREATE;
use crdb_sql_catalog::columns::edit_sql;
use crdb_sql_catalog::dialect_mark::dialect_of;
use crdb_sql_catalog::{
    Access, CatalogData, Need, Object, SequenceDesc, TableDesc, TableName, duplicate_relation,
    relation_name_readings, undefined_table,
};
use crdb_sql_plan::analyze::{is_index_name, rename_index};
use crdb_sql_runtime::context::SessionInfo;
use crdb_sqlfront::ast;
use crdb_value::Result;
use crdb_value::names::quote_ident;

use super::SchemaChanger;
use super::alter::SchemaStatement;
use super::table_edits::TableEdits;

/// Fails if a table or sequence of `schema` cannot get this name.
fn check_name(info: &SessionInfo, catalog: &CatalogData, schema: u64, name: &str) -> Result<()> {
    let is_taken = catalog.has_relation(schema, name)
        || info.env.dialect.rules().has_schema_wide_index_names
            && catalog.tables_with_index(schema, name).any(|it| is_index_name(it, name));
    if is_taken { Err(duplicate_relation(name)) } else { Ok(()) }
}

/// Renames a table, also where its stored expressions name it.
pub fn rename_table(table: &mut TableDesc, name: &str) {
    let old = std::mem::replace(&mut table.name, name.to_owned());
    let is_row = table.column_index(&old).is_none();
    for sql in table.sql_mut() {
        edit_sql(sql, |part| {
            let ast::Expr::Column(ast::ColumnRef { parts }) = part else { return false };
            match parts.as_mut_slice() {
                [only] if is_row && only.value == old => name.clone_into(&mut only.value),
                [.., table, _] => name.clone_into(&mut table.value),
                _ => return false,
            }
            true
        });
    }
    // PostgreSQL has no such index, so it must not keep a name that a new table would use.
    if table.row_id_key().is_some() && table.primary.name == format!("{old}_pkey") {
        table.primary.name = format!("{name}_pkey");
    }
}

/// Renames a sequence in the defaults of a table. Returns whether one of them calls it.
pub fn rename_in_defaults(table: &mut TableDesc, sequence: &SequenceDesc, name: &str) -> bool {
    let users = table.columns.iter_mut().filter(|it| it.sequences.contains(&sequence.id));
    let rename = |part: &mut ast::Expr, dialect: Dialect| {
        let ast::Expr::Function(call) = part else { return false };
        let takes_name = ["nextval", "currval", "setval"].contains(&call.name.last().as_str());
        let ast::FunctionArgs::List(args) = &mut call.args else { return false };
        let Some(first) = args.first_mut().filter(|_| takes_name) else { return false };
        first.visit(&mut |it: &mut ast::Expr| {
            let ast::Expr::Literal(ast::Literal::String(text), _) = it else { return };
            let mut readings = relation_name_readings(text, dialect).into_iter();
            if let Some(mut parts) = readings.find(|it| it.last() == Some(&sequence.name)) {
                parts.pop();
                let parts = parts.iter().map(String::as_str).chain([name]);
                *text = parts.map(quote_ident).collect::<Vec<_>>().join(".");
            }
        });
        true
    };
    let edit = |sql: &mut String| {
        let dialect = dialect_of(sql);
        edit_sql(sql, |part| rename(part, dialect));
    };
    users.filter_map(|it| it.default.as_mut()).map(edit).count() > 0
}

impl TableEdits<'_> {
    fn rename_sequence(&mut self, sequence: &SequenceDesc, name: &str) -> Result<()> {
        let snapshot = self.snapshot;
        for table in snapshot.tables(sequence.database) {
            if table.columns.iter().any(|it| it.sequences.contains(&sequence.id)) {
                rename_in_defaults(self.edit(table), sequence, name);
            }
            let Some(work) = table.elements.pending_alteration() else {
                continue;
            };
            let mut target = Arc::unwrap_or_clone(work.target()?);
            if rename_in_defaults(&mut target, sequence, name) {
                let work = &mut self.edit(table).elements.alteration;
                work.iter_mut().for_each(|it| it.target = target.encode());
            }
        }
        self.change.set_name(sequence.schema(), &sequence.name, None);
        let renamed = SequenceDesc { name: name.to_owned(), ..sequence.clone() };
        self.change.put_sequence(snapshot, renamed);
        Ok(())
    }
}

/// The relation that a statement renames.
pub enum Renamed<'a> {
    Table,
    /// An index of the named table.
    Index(&'a str),
    Sequence,
}

impl SchemaChanger {
    /// Renames a relation, which also needs CREATE on its schema, and returns the notices.
    pub async fn rename_relation(
        &self,
        statement: &SchemaStatement<'_>,
        (name, kind): (&TableName, Renamed<'_>),
        new: &str,
    ) -> Result<Vec<String>> {
        self.node.require_version(Version::MIGRATIONS, "renames").await?;
        let info = statement.info;
        info.env.rights.check(&[Need::Privilege(Object::Schema(name.schema), CREATE)])?;
        match kind {
            Renamed::Table => {
                self.alter_table(statement, name, &|edits, table| {
                    check_name(info, edits.snapshot, table.schema, new)?;
                    edits.snapshot.check_no_type(table.schema, new)?;
                    if table.column_index(new).is_some() {
                        table.check_shared_name()?;
                    }
                    edits.change.set_name(table.schema, &table.name, None);
                    edits.change.set_name(table.schema, new, Some(table.id));
                    rename_table(edits.edit(table), new);
                    Ok(())
                })
                .await
            }
            Renamed::Index(old) => {
                self.alter_table(statement, name, &|edits, table| {
                    rename_index(info.analysis(), edits.snapshot, edits.edit(table), (old, new))
                })
                .await
            }
            Renamed::Sequence => {
                self.edit_schema(info, &|edits, rights| {
                    let snapshot = edits.snapshot;
                    let sequence = snapshot.sequence(name.schema, &name.name);
                    let sequence = sequence.ok_or_else(|| undefined_table(&name.shown))?;
                    let sequence = sequence.check(rights, Access::Owner)?;
                    check_name(info, snapshot, name.schema, new)?;
                    edits.rename_sequence(sequence, new)
                })
                .await
            }
        }
    }
}
