//! Materialized views. One is a table with a hidden key, whose elements hold the query that fills
//! it. Storage, indexes, statistics, zones and backups therefore treat it as a table.

use std::sync::Arc;

use crdb_value::{Result, SqlError, SqlState};

use super::zone_object::ZoneObject;
use super::{CatalogData, TableDesc, ViewDesc};

impl TableDesc {
    /// Whether it is a materialized view, for which [`Self::is_view`] is false.
    pub fn is_materialized(&self) -> bool {
        self.elements.materialized.is_some()
    }

    /// Returns the query of a view or a materialized view.
    pub fn query(&self) -> Option<&ViewDesc> {
        self.view.as_ref().or(self.elements.materialized.as_deref())
    }

    /// Returns its kind, as messages name it.
    pub fn noun(&self) -> &'static str {
        match (self.is_view(), self.is_materialized()) {
            (true, _) => "view",
            (_, true) => "materialized view",
            _ => "table",
        }
    }

    /// Fails with 42809 if it is a materialized view. `verb` is the refused action.
    pub fn refuse_materialized(&self, verb: &str) -> Result<()> {
        if !self.is_materialized() {
            return Ok(());
        }
        let message = format!("cannot {verb} materialized view \"{}\"", self.name);
        Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message))
    }
}

impl CatalogData {
    /// Whether each part of `copy` has the replica constraints of each confined part of `source`.
    pub fn preserves_confinement(&self, source: &Arc<TableDesc>, copy: &Arc<TableDesc>) -> bool {
        let config = |it: ZoneObject| self.zones.compiled(&it.path());
        let parts = ZoneObject::table_and_subzones(source).map(config);
        parts.filter(|it| it.excludes_stores()).all(|confined| {
            ZoneObject::table_and_subzones(copy).map(config).all(|it| {
                it.excludes_stores()
                    && it.constraints == confined.constraints
                    && it.voter_constraints == confined.voter_constraints
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use prost::Message as _;

    use super::*;
    use crate::elements::Elements;

    #[test]
    fn the_stored_form_is_frozen() {
        let stored = b"\xa2\x01\x0a\x0a\x08SELECT 1\xa8\x01\x01";
        let query = ViewDesc { query: "SELECT 1".to_owned(), ..ViewDesc::default() };
        let materialized = Some(Box::new(query));
        let elements = Elements { materialized, is_unpopulated: true, ..Elements::default() };
        assert_eq!(elements.encode_to_vec(), stored);
        assert_eq!(Elements::decode(&stored[..]).unwrap(), elements);
    }
}
