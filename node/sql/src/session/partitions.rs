//! ALTER TABLE ... PARTITION BY.

use crdb_sqlfront::ast;
use crdb_value::Result;

use super::{CancelFlag, ExecResult, Session};
use crate::analyze::{apply_partitioning, table_name};
use crate::catalog::TableDesc;

impl Session {
    /// Runs ALTER TABLE ... PARTITION BY.
    pub(super) async fn repartition(
        &mut self,
        alter: &ast::Repartition,
        cancel: &CancelFlag,
    ) -> Result<ExecResult> {
        // Holding the snapshot would make the schema change wait for this very statement.
        let catalog = self.begin_statement().await?.data();
        let info = &self.info;
        let name = table_name(info, &catalog, &alter.of.table)?;
        let placement = info.node.placement().await?;
        let new_key = |table: &TableDesc| {
            alter.of.index.iter().try_for_each(|index| table.check_index(&index.value))?;
            apply_partitioning(info, &catalog, table, alter.partition_by.as_ref())
        };
        let altered = info.node.alter_primary_index(&name, &new_key, Some(&placement), cancel);
        let tag = if alter.of.index.is_some() { "ALTER INDEX" } else { "ALTER TABLE" };
        super::utility::alter_result(tag, &name, alter.if_exists, altered.await)
    }
}
