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
    /// Whether a statement has read many rows by a plan that lacked its statistics.
    pub is_needed: bool,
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
        known.is_needed |= more.is_needed;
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

/// The tables of a running statement that lack statistics.
pub struct MissingStatistics<'a> {
    pub tables: &'a [u64],
    /// The number of rows read from which better statistics are worth a scan of each table.
    pub after: u64,
    /// The stale tables of the statement's transaction.
    pub stale: &'a StaleTables,
}

impl MissingStatistics<'_> {
    pub fn report(self) {
        for table in self.tables {
            self.stale.add(*table, Staleness { is_needed: true, ..Staleness::default() });
        }
    }
}
