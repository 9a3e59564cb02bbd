//! The parts of the schema changes of materialized views that differ from those of tables.

use crdb_sql_catalog::{Access, CatalogData, ResolvedTable, TableName, undefined_table};
use crdb_sql_runtime::context::SessionInfo;
use crdb_value::Result;

use super::SchemaChanger;
use super::ddl::wrong_kind_error;

/// Finds a materialized view, and fails if the name is that of another relation.
pub fn find_materialized_view<'a>(
    catalog: &'a CatalogData,
    name: &TableName,
) -> Result<Option<ResolvedTable<'a>>> {
    match catalog.table(name.schema, &name.name) {
        Some(view) if view.is_materialized() => Ok(Some(view)),
        _ if catalog.has_live_relation(name.schema, &name.name) => {
            Err(wrong_kind_error(name, "materialized view"))
        }
        _ => Ok(None),
    }
}

impl SchemaChanger {
    /// Runs the second step of the drop of the materialized views that an ALTER TABLE has cascaded
    /// to since the wall time `started`. Their names would otherwise stay taken until a takeover.
    pub(super) async fn finish_dropped_views(&self, database: u64, started: u64) -> Result<()> {
        let ids = {
            let snapshot = self.node.catalog().pin().await?;
            let views = snapshot.unfinished_tables().filter(|it| it.is_materialized());
            let views = views.filter(|it| it.database == database && it.modified_nanos >= started);
            Vec::from_iter(views.map(|it| it.id))
        };
        if ids.is_empty() { Ok(()) } else { self.finish_tables(&ids).await }
    }

    /// Marks a materialized view as readable or not, in the transaction that refreshes it.
    pub async fn set_populated(
        &self,
        info: &SessionInfo,
        name: &TableName,
        is_populated: bool,
    ) -> Result<()> {
        self.edit_schema(info, &|edits, rights| {
            let view = find_materialized_view(edits.snapshot, name)?;
            let view = view.ok_or_else(|| undefined_table(&name.shown))?;
            edits.edit(view.check(rights, Access::Owner)?).elements.is_unpopulated = !is_populated;
            Ok(())
        })
        .await
        .map(drop)
    }
}
