//! The statements about types. A drop that cascades to columns is a transaction of several steps.

use std::collections::BTreeSet;
use std::sync::Arc;

use crdb_sql_catalog::{Access, CatalogData, LockMode, TableName};
use crdb_sql_plan::analyze::find_domain;
use crdb_sql_runtime::kv::retry_error;
use crdb_sql_schema::{SchemaStatement, dependent_columns};
use crdb_sqlfront::ast::{AlterTableAction, DropBehavior, Ident, ObjectName, TypeStatement};
use crdb_value::Result;

use super::Session;
use super::ddl::Source;

/// A column that DROP TYPE ... CASCADE drops.
struct DependentColumn {
    ty: u64,
    table_id: u64,
    table: TableName,
    column: Ident,
    described: String,
}

impl Session {
    /// Runs a statement about types, and returns the notices.
    pub(super) async fn change_types(
        &mut self,
        statement: &TypeStatement,
        source: Source<'_>,
    ) -> Result<Vec<String>> {
        let (node, had_txn) = (Arc::clone(&self.services), self.txn.is_some());
        let columns = match statement {
            TypeStatement::Drop { is_domain, names, behavior: DropBehavior::Cascade, .. } => {
                Box::pin(self.lock_dependent_columns((names, *is_domain), source)).await?
            }
            _ => Vec::new(),
        };
        let commits = !had_txn && self.txn.is_some();
        let (mut notices, types) =
            (Vec::new(), BTreeSet::from_iter(columns.iter().map(|it| it.ty)));
        for DependentColumn { ty, table, column, described, .. } in columns {
            notices.push(format!("drop cascades to {described}"));
            // An earlier cascade may have dropped a generated column.
            let (if_exists, behavior) = (true, DropBehavior::Cascade);
            let drop = [AlterTableAction::DropColumn { name: column, if_exists, behavior }];
            let access = Access::DropOfType(ty);
            let statement = SchemaStatement { access, ..self.schema_statement(source) };
            notices.extend(node.schema.run_actions(&statement, &table, &drop).await?);
        }
        notices.extend(node.schema.change_types(&self.info, statement).await?);
        // After a rename of its schema, the name of a type finds another one, or none.
        for ty in types {
            if self.begin_statement().await?.type_by_id(ty).is_some() {
                return Err(retry_error("the name of a dropped type has changed"));
            }
        }
        if commits {
            self.commit(source.cancel).await?;
        }
        Ok(notices)
    }

    /// Returns the columns that depend on the types once their tables are locked. Opens a
    /// transaction for the locks if there is none.
    async fn lock_dependent_columns(
        &mut self,
        names: (&[ObjectName], bool),
        Source { cancel, .. }: Source<'_>,
    ) -> Result<Vec<DependentColumn>> {
        let mut locked = BTreeSet::new();
        loop {
            let catalog = self.begin_statement().await?.data();
            let columns = self.columns_of_types(&catalog, names)?;
            let unlocked = columns.iter().map(|it| it.table_id).filter(|id| !locked.contains(id));
            let Some(table) = unlocked.min() else { return Ok(columns) };
            self.begin_schema_transaction("enums", cancel).await?;
            self.take_table_lock(table, LockMode::All, false, cancel).await?;
            locked.insert(table);
        }
    }

    /// Lists the columns that depend on the types to drop. The drop itself reports a name that does
    /// not resolve.
    fn columns_of_types(
        &self,
        catalog: &CatalogData,
        (names, is_domain): (&[ObjectName], bool),
    ) -> Result<Vec<DependentColumn>> {
        let (env, mut found) = (&self.info.env, Vec::new());
        for ty in
            names.iter().filter_map(|it| find_domain(&env.path, catalog, (it, is_domain)).ok()?)
        {
            let ty = ty.check(&env.rights, Access::Drop)?;
            for (table, column) in dependent_columns(catalog, ty) {
                let column = Ident::synthetic(column.name.as_str());
                let described = format!("column {column} of {}", table.described());
                found.push(DependentColumn {
                    ty: ty.id,
                    table_id: table.id,
                    table: TableName::of(table),
                    column,
                    described,
                });
            }
        }
        Ok(found)
    }
}
