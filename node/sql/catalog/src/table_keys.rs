//! A table's unique keys, its new indexes, and the parents of its foreign keys.

use crdb_zoneconfig::PRIMARY_INDEX_SUBZONE;

use super::elements::SecondaryIndex;
use super::{CatalogData, DescState, TableDesc};

impl TableDesc {
    /// Whether the primary key or a public index makes exactly these columns unique, or exactly
    /// those other than the region column.
    pub fn has_unique_key(&self, columns: &[u32]) -> bool {
        [columns, &self.without_region_column(columns)].into_iter().any(|columns| {
            self.is_primary_key(columns)
                || self.elements.public_indexes().any(|index| index.is_unique_on(columns))
        })
    }

    pub fn without_region_column(&self, columns: &[u32]) -> Vec<u32> {
        let region = self.primary.partitioning.region_column;
        columns.iter().copied().filter(|id| Some(*id) != region).collect()
    }

    /// Adds an index, and gives it an id and a subzone.
    pub fn push_index(&mut self, index: SecondaryIndex) {
        let last_id = &mut self.primary.partitioning.last_id;
        *last_id = (*last_id).max(PRIMARY_INDEX_SUBZONE).saturating_add(1);
        let index = SecondaryIndex { subzone: *last_id, id: self.take_index_id(), ..index };
        self.elements.indexes.push(index);
    }

    /// Lists the other tables that this one references.
    pub fn parents(&self) -> impl Iterator<Item = u64> {
        self.elements.foreign_keys.iter().map(|key| key.parent).filter(|id| *id != self.id)
    }

    /// Finds a table that this one references and that is being truncated or rewritten offline.
    pub fn offline_parent(&self, catalog: &CatalogData) -> Option<u64> {
        self.parents()
            .find(|id| catalog.table_by_id(*id).is_some_and(|it| it.state == DescState::Offline))
    }
}
