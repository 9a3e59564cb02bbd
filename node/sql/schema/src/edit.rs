//! The entry point for schema changes that need no job.

use crdb_sql_catalog::Rights;
use crdb_sql_runtime::context::SessionInfo;
use crdb_value::Result;

use super::SchemaChanger;
use super::publish::Applied;
use super::table_edits::TableEdits;

/// A schema change as a function of the catalog, and of the user's rights in it. It may be called
/// for several versions, so it must resolve its names each time and have no other effect.
pub(super) type SchemaEdit<'a> = &'a (dyn Fn(&mut TableEdits<'_>, &Rights) -> Result<()> + Sync);

impl SchemaChanger {
    /// Applies an edit, and removes the tables that it marks as dropping. Outside a
    /// transaction, waits until all nodes know it. Returns the notices.
    pub(super) async fn edit_schema(
        &self,
        info: &SessionInfo,
        edit: SchemaEdit<'_>,
    ) -> Result<Vec<String>> {
        let ((dropped, notices), applied) = self
            .apply_change(info, |snapshot, now| {
                let mut edits = TableEdits::new(snapshot, now);
                edit(&mut edits, &info.rights_at(snapshot))?;
                let dropped = edits.dropped_tables();
                Ok(edits.decide(dropped))
            })
            .await?;
        if !dropped.is_empty() && applied != Applied::Staged {
            self.finish_tables(&dropped).await?;
        }
        applied.wait_for_nodes(&self.node).await.map(|()| notices)
    }
}
