//! The tables whose statistics await a refresh.

use std::collections::BTreeMap;

use crdb_keys::Key;
use crdb_sql_catalog::TableDesc;
use parking_lot::Mutex;

/// The reasons to refresh the statistics of a table.
#[derive(Default)]
pub struct Staleness {
    /// The number of rows written since the last refresh.
    pub changed_rows: u64,
    /// Whether an ANALYZE has left the table to the next refresh.
    pub is_requested: bool,
    /// The key of an intent that stopped the last refresh.
    pub blocked_at: Option<Key>,
}

/// The stale tables of a node or of a transaction, by id.
#[derive(Default)]
pub struct StaleTables(Mutex<BTreeMap<u64, Staleness>>);

impl StaleTables {
    pub fn add(&self, table: u64, more: Staleness) {
        let mut tables = self.0.lock();
        let known = tables.entry(table).or_default();
        known.changed_rows += more.changed_rows;
        known.is_requested |= more.is_requested;
        known.blocked_at = more.blocked_at.or(known.blocked_at.take());
    }

    /// Counts written rows, if the table's statistics are refreshed automatically.
    pub fn count(&self, table: &TableDesc, changed_rows: u64) {
        if table.has_automatic_statistics() {
            self.add(table.id, Staleness { changed_rows, ..Staleness::default() });
        }
    }

    /// Asks for a refresh, however few rows have changed.
    pub fn request(&self, table: u64) {
        self.add(table, Staleness { is_requested: true, ..Staleness::default() });
    }

    pub fn take(&self) -> BTreeMap<u64, Staleness> {
        std::mem::take(&mut self.0.lock())
    }
}
