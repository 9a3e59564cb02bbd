//! The catalog versions that a transaction's batches carry, and those of the commits that may still
//! arrive at a range.

use std::collections::{BTreeMap, BTreeSet};

use crdb_keys::{Key, Timestamp, layout};
use crdb_proto::kv::TableVersion;
use parking_lot::Mutex;

/// The catalog versions under which a transaction uses its tables.
#[derive(Debug, Default)]
pub struct CatalogVersions {
    /// The version for reads, or 0 if the transaction does not depend on the catalog.
    newest: u64,
    /// The version of the first write to each table, which the buffer may still hold.
    written: BTreeMap<u64, u64>,
    /// Whether a version in `written` may be below `newest`.
    is_mixed: bool,
}

impl CatalogVersions {
    /// Records a statement of `version`, which is the first to write the tables `written`.
    pub fn bind(&mut self, version: u64, written: impl IntoIterator<Item = u64>) {
        self.is_mixed |= self.newest != 0 && self.newest != version;
        self.newest = self.newest.max(version);
        for table in written {
            let bound = self.written.entry(table).or_default();
            *bound = version.max(*bound);
        }
    }

    /// Lets the transaction pass the fence that it raises itself, for its lock on `table`.
    pub fn pass_fence(&mut self, table: u64, version: u64) {
        if self.newest != 0 {
            self.bind(version, self.written.contains_key(&table).then_some(table));
        }
    }

    pub(super) fn newest(&self) -> u64 {
        self.newest
    }

    /// Lists those tables of `keys` that are written under an older version than the newest.
    pub(super) fn older_tables<'a>(
        &self,
        keys: impl Iterator<Item = &'a Key>,
    ) -> Vec<TableVersion> {
        if !self.is_mixed {
            return Vec::new();
        }
        let tables: BTreeSet<u64> = keys.filter_map(|key| layout::table_of(key)).collect();
        let bound = |table| Some(TableVersion { table, version: *self.written.get(&table)? });
        tables.into_iter().filter_map(bound).filter(|it| it.version < self.newest).collect()
    }
}

/// The writes of a node's commits with an unknown outcome: for each table and catalog version, the
/// time until which one may still take effect.
#[derive(Debug, Default)]
pub(super) struct UnknownCommits(Mutex<BTreeMap<(u64, u64), Timestamp>>);

impl UnknownCommits {
    pub(super) fn record(&self, versions: &CatalogVersions, now: Timestamp, until: Timestamp) {
        let mut writes = self.0.lock();
        writes.retain(|_, until| now <= *until);
        for (table, version) in &versions.written {
            let latest = writes.entry((*table, *version)).or_default();
            *latest = until.max(*latest);
        }
    }

    pub(super) fn list(&self, now: Timestamp) -> Vec<TableVersion> {
        let mut writes = self.0.lock();
        writes.retain(|_, until| now <= *until);
        writes.keys().map(|&(table, version)| TableVersion { table, version }).collect()
    }
}
