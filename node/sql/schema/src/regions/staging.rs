//! Changes of tables that are REGIONAL BY ROW inside a transaction.
//!
//! A draft holds no zone configurations. So a new index is placed by a record that is published
//! beside the transaction, and the commit retains the keys of the indexes that have gone.

use std::sync::Arc;

use crdb_keys::layout;
use crdb_sql_catalog::elements::IndexState;
use crdb_sql_catalog::{CatalogData, DescState, Descriptor, Draft, Retained, TableDesc};
use crdb_sql_plan::physical::StatementPlan;
use crdb_sql_runtime::catalog_cache::Snapshot;
use crdb_value::{Result, SqlError};

use crate::change::{Change, Decision};
use crate::retention::PlacementWait;
use crate::{SchemaChanger, TxnChanger};

/// Whether the table or its second layout is REGIONAL BY ROW.
pub(crate) fn has_region_partitions(table: &TableDesc) -> bool {
    let layout = table.elements.rewrite.as_ref().and_then(|it| it.layout().ok());
    table.is_regional_by_row() || layout.is_some_and(|it| it.is_regional_by_row())
}

impl Change {
    /// Removes the zone records of a staged change, if they are only those of region partitions.
    pub(crate) fn omit_region_zones(&mut self, catalog: &CatalogData) -> Result<()> {
        let is_regional = |descriptor: &Descriptor| match descriptor {
            Descriptor::Table(new) => {
                has_region_partitions(new)
                    || catalog.table_by_id(new.id).is_some_and(|it| has_region_partitions(it))
            }
            _ => false,
        };
        if Draft::of(&self.writes)?.written().any(is_regional) {
            let spans = [layout::zone_config_span(), layout::retained_span()];
            self.writes.retain(|(key, _)| !spans.iter().any(|it| it.contains_key(key)));
        }
        Ok(())
    }

    /// Retains the keys of the region partitions that the writes of a commit leave behind.
    pub(crate) fn retain_replaced_indexes(&mut self, base: &CatalogData) -> Result<()> {
        for descriptor in Draft::of(&self.writes)?.written() {
            let Descriptor::Table(new) = descriptor else { continue };
            let Some(old) = base.table_by_id(new.id).filter(|it| it.is_regional_by_row()) else {
                continue;
            };
            let (mut left, mut owner) = (TableDesc::clone(old), TableDesc::clone(new));
            left.elements
                .indexes
                .retain(|it| new.elements.indexes.iter().all(|new| new.id != it.id));
            if left.primary.id == new.primary.id {
                left.primary.id = Retained::NO_PRIMARY_INDEX;
            }
            self.retain_partitions(base, (&left, &base.zones), &mut owner, 0);
            if owner != **new {
                self.put_table(&owner);
            }
        }
        Ok(())
    }
}

impl TxnChanger<'_> {
    /// Moves the ranges of the planned indexes of a confined table to the nodes that it allows.
    pub(crate) async fn place_planned(&self, table: &Arc<TableDesc>) -> Result<()> {
        let snapshot = self.txn.pin().await?;
        let Some(published) = snapshot.published().table_by_id(table.id).cloned() else {
            return Ok(());
        };
        let mut keys = match &table.elements.rewrite {
            Some(rewrite) => Arc::unwrap_or_clone(rewrite.layout()?),
            None => TableDesc::clone(table),
        };
        let mut catalog = CatalogData::clone(&snapshot);
        drop(snapshot);
        catalog.zones.set_derived(catalog.derived_zones(Some(&keys)));
        if !catalog.is_confined(&Arc::new(keys.clone())) {
            return Ok(());
        }
        if keys.primary.partitioning.partitions != published.primary.partitioning.partitions {
            return Err(SqlError::unsupported(
                "changing the locality of a confined table inside a transaction",
            )
            .with_hint("Run the statement outside of BEGIN and COMMIT."));
        }
        if table.elements.rewrite.is_none() {
            keys.primary.id = Retained::NO_PRIMARY_INDEX;
            keys.elements.indexes.retain(|it| it.state() == IndexState::Planned);
        }
        self.schema.place_keys(&keys).await
    }
}

impl SchemaChanger {
    /// Publishes a record for `keys` under the partitions of their table, and waits for its ranges.
    async fn place_keys(&self, keys: &TableDesc) -> Result<()> {
        let window = crdb_keys::nanos(self.node.limits.planned_keys_retention);
        let (record, version) = self
            .change_catalog(|snapshot, now| {
                let mut change = Change::new(snapshot);
                let record = Retained {
                    writable_until: now.saturating_add(window),
                    ..change.new_record(snapshot, keys)
                };
                change.put_retained(&record);
                Ok(Decision::Publish(change, record))
            })
            .await?;
        self.announce_zones(version).await;
        let (catalog, spans) =
            (self.node.catalog().pin().await?.data(), record.table.partition_zones());
        PlacementWait::of_spans(&self.node, &catalog, keys.id, spans).run(&self.node).await
    }
}

/// Fails if `plan` writes a confined table that its transaction has created. The table's ranges
/// move to its regions only after the commit.
pub fn check_placed(snapshot: &Snapshot, plan: &StatementPlan) -> Result<()> {
    let mut tables = plan.writes().map(|it| &it.target.table);
    let unplaced = tables.find(|table| is_unplaced(snapshot.published(), table));
    unplaced.map_or(Ok(()), |table| {
        let what =
            format!("writing the confined table \"{}\" before its creation commits", table.name);
        Err(SqlError::unsupported(what).with_hint("Create the table first, and then fill it."))
    })
}

/// Whether `table` is confined, and public only in a draft on top of `base`.
fn is_unplaced(base: &CatalogData, table: &TableDesc) -> bool {
    table.state == DescState::Public
        && base.table_by_id(table.id).is_none_or(|it| it.state == DescState::Creating)
        && base.regions(table.database).is_some_and(|it| it.confines(table))
}

/// Returns the new confined tables of `draft` as its commit publishes them: without writes until
/// their ranges are placed.
pub(crate) fn unplaced_tables(base: &CatalogData, draft: &Draft) -> Vec<Descriptor> {
    let hold = |descriptor: &Descriptor| {
        let Descriptor::Table(table) = descriptor else { return None };
        let held = || TableDesc { state: DescState::Creating, ..TableDesc::clone(table) };
        is_unplaced(base, table).then(|| Descriptor::Table(held().into()))
    };
    draft.written().filter_map(hold).collect()
}
