//! ALTER TABLE ... SET LOCALITY, and the first placement of a new table.
//!
//! A change to or from REGIONAL BY ROW is a `rewrite`; any other takes one catalog version. The new
//! home applies from the start, so that the rows of a second layout are copied straight to it.

use std::sync::Arc;

use crdb_keys::layout;
use crdb_sql_catalog::{CatalogData, DescState, Draft, TableDesc, TableName, ZoneObject};
use crdb_sql_plan::analyze::{apply_locality, set_region_constraint};
use crdb_sqlfront::ast::LocalityChange;
use crdb_value::{Result, SqlState};

use crate::retention::PlacementWait;
use crate::{SchemaChanger, SchemaStatement};

impl SchemaChanger {
    /// Changes the locality of a table that has the column it needs. Returns the notices.
    pub async fn alter_locality(
        &self,
        statement: &SchemaStatement<'_>,
        name: &TableName,
        change: &LocalityChange,
    ) -> Result<Vec<String>> {
        self.alter_table(statement, name, &|edits, table| match change {
            LocalityChange::RegionConstraint(key) => {
                set_region_constraint(edits.snapshot, edits.edit(table), key.as_ref())
            }
            LocalityChange::Set(locality) => {
                let new = apply_locality(edits.snapshot, table, locality)?;
                edits.edit(table).elements.home.clone_from(&new.elements.home);
                match new.primary == table.primary {
                    true => Ok(()),
                    false => self.begin_rewrite(edits, table, new, None),
                }
            }
        })
        .await
    }

    /// Returns the wait for a new table to leave the nodes that its locality excludes, if any. The
    /// table takes no writes until then.
    pub(crate) fn first_placement(
        &self,
        catalog: &CatalogData,
        table: &Arc<TableDesc>,
    ) -> Option<PlacementWait> {
        catalog.regions(table.database).filter(|it| it.confines(table))?;
        let spans = match table.is_regional_by_row() {
            true => table.partition_zones(),
            false => vec![(layout::table_span(table.id), ZoneObject::Table(Arc::clone(table)))],
        };
        Some(PlacementWait::of_spans(&self.node, catalog, table.id, spans))
    }

    /// Places the confined tables that the commit of `draft` has created. Their first writer does
    /// so if this fails.
    pub(crate) async fn place_new_tables(&self, draft: &Draft) -> Result<()> {
        if draft.is_empty() {
            return Ok(());
        }
        let catalog = self.node.catalog().pin().await?.data();
        let tables = draft.written().filter_map(|it| catalog.table_by_id(it.id()));
        let is_confined = |table: &TableDesc| {
            catalog.regions(table.database).is_some_and(|it| it.confines(table))
        };
        let new = tables.filter(|it| it.state == DescState::Creating && is_confined(it));
        for id in Vec::from_iter(new.map(|it| it.id)) {
            self.announce_zones(catalog.version()).await;
            if self.place_new_table(id).await?.is_some() {
                break;
            }
            self.try_finish_creation(id).await?;
        }
        Ok(())
    }

    /// Waits for the [`Self::first_placement`] of a table. Returns a notice if that takes too long.
    pub(crate) async fn place_new_table(&self, id: u64) -> Result<Option<String>> {
        let catalog = self.node.catalog().pin().await?.data();
        let wait = catalog.table_by_id(id).and_then(|it| self.first_placement(&catalog, it));
        let Some(wait) = wait else { return Ok(None) };
        match wait.run(&self.node).await {
            Err(error) if error.code == SqlState::LOCK_NOT_AVAILABLE => {
                Ok(Some(format!("{}; writes to the table wait until then", error.message)))
            }
            outcome => outcome.map(|()| None),
        }
    }
}
