//! A cache of historical catalog versions, for analyzing AS OF SYSTEM TIME statements.
//!
//! Each cached version has the time interval in which it is known to have been current. The read
//! timestamp is chosen in `session::as_of`. Historical versions never count as in use, because the
//! state at a past timestamp cannot change.
//!
//! ```text
//! regular poll ── the version record is unchanged at ts ──▶ extend its interval up to ts
//! read at ts ─┬─ ts is within an interval ────────────────▶ use that version, read nothing
//!             ├─ the record at ts is of a cached version ─▶ extend its interval to ts
//!             └─ otherwise ───────────────────────────────▶ read all descriptors at ts
//! ```
//!
//! Invariants:
//! 1. Versions only increase, so a version that was current at two timestamps was current in
//!    between.
//! 2. A table that was offline for a TRUNCATE or a new primary key kept its old rows until it came
//!    back online, so historical reads treat it as public. Such a version gets a distinct number,
//!    so that no current statement reuses a plan made for it.

use std::sync::Arc;

use crdb_keys::Timestamp;
use crdb_sql_catalog::CatalogData;
use parking_lot::Mutex;

use super::Snapshot;
use super::lease::CatalogLease;

struct CachedVersion {
    snapshot: Arc<Snapshot>,
    from: Timestamp,
    until: Timestamp,
}

/// A node's LRU cache of historical catalog versions.
pub(super) struct CatalogHistory {
    /// The cached versions, least recently used first.
    known: Mutex<Vec<CachedVersion>>,
    /// The maximum number of cached versions.
    capacity: usize,
    /// A lease that never expires, shared by all historical snapshots.
    lease: Arc<CatalogLease>,
}

impl CatalogHistory {
    pub(super) fn new(capacity: usize) -> Self {
        Self { known: Mutex::default(), capacity, lease: Arc::new(CatalogLease::unlimited()) }
    }

    /// Returns the version that was current at `at`, if it is cached.
    pub(super) fn find(&self, at: Timestamp) -> Option<Arc<Snapshot>> {
        let mut known = self.known.lock();
        let place = known.iter().rposition(|k| k.from <= at && at <= k.until)?;
        let found = known.remove(place);
        let snapshot = Arc::clone(&found.snapshot);
        known.push(found);
        Some(snapshot)
    }

    /// Returns the cached form of `data`, if that version was current at or before `at`.
    pub(super) fn find_since(&self, data: &CatalogData, at: Timestamp) -> Option<Arc<Snapshot>> {
        let known = self.known.lock();
        let found = known.iter().find(|k| k.snapshot.record_bytes == data.record_bytes);
        found.filter(|k| k.from <= at).map(|k| Arc::clone(&k.snapshot))
    }

    /// Returns the cached version that has this stored version record.
    pub(super) fn find_by_record(&self, record: &[u8]) -> Option<Arc<CatalogData>> {
        let known = self.known.lock();
        known.iter().find(|k| k.snapshot.record_bytes == record).map(|k| k.snapshot.data())
    }

    /// Records that a version was current at `at`.
    pub(super) fn confirm(&self, data: &Arc<CatalogData>, at: Timestamp) -> Arc<Snapshot> {
        let mut known = self.known.lock();
        if let Some(found) = known.iter_mut().find(|k| k.snapshot.record_bytes == data.record_bytes)
        {
            found.from = found.from.min(at);
            found.until = found.until.max(at);
            return Arc::clone(&found.snapshot);
        }
        let snapshot = Arc::new(Snapshot::new(data.with_offline_tables_public(), &self.lease));
        let gone = (known.len() >= self.capacity).then(|| known.remove(0));
        known.push(CachedVersion { snapshot: Arc::clone(&snapshot), from: at, until: at });
        drop(known);
        drop(gone);
        snapshot
    }
}

#[cfg(test)]
mod tests {
    use crdb_sql_catalog::{DescState, IndexDesc, TableDesc, VersionRecord};

    use super::*;

    fn version(version: u64, states: &[DescState]) -> Arc<CatalogData> {
        let tables = (1..).zip(states).map(|(id, state)| {
            let table = TableDesc {
                id,
                database: 1,
                schema: 1,
                on_commit: Default::default(),
                name: format!("t{id}"),
                columns: Vec::new(),
                primary: IndexDesc {
                    id: 1,
                    name: String::new(),
                    key: Vec::new(),
                    partitioning: Default::default(),
                },
                elements: Default::default(),
                acl: Default::default(),
                next_index_id: 2,
                rewriting: None,
                view: None,
                state: *state,
                modified: version,
                modified_nanos: 0,
            };
            table.encode()
        });
        let record = VersionRecord { version, next_id: 100, recent: Vec::new(), log: Vec::new() };
        let empty = CatalogData::decode(record.encode(), &[], Default::default()).unwrap();
        empty.with_changes(record.encode(), &[], &Vec::from_iter(tables), None).unwrap()
    }

    fn at(nanos: u64) -> Timestamp {
        Timestamp::new(nanos, 0)
    }

    fn found(history: &CatalogHistory, nanos: u64) -> Option<u64> {
        history.find(at(nanos)).map(|snapshot| snapshot.version())
    }

    #[test]
    fn a_version_covers_only_the_interval_between_its_observations() {
        let history = CatalogHistory::new(8);
        let (first, second) = (version(1, &[]), version(2, &[]));
        history.confirm(&first, at(10));
        history.confirm(&second, at(30));
        assert_eq!(
            [9, 10, 11, 29, 30, 31].map(|t| found(&history, t)),
            [None, Some(1), None, None, Some(2), None]
        );
        history.confirm(&first, at(20));
        history.confirm(&second, at(25));
        assert_eq!(
            [15, 20, 21, 24, 25, 30].map(|t| found(&history, t)),
            [Some(1), Some(1), None, None, Some(2), Some(2)]
        );
    }

    #[test]
    fn the_cache_evicts_the_least_recently_used_version() {
        let history = CatalogHistory::new(8);
        for number in 1..=100 {
            history.confirm(&version(number, &[]), at(10 * number));
            assert_eq!(found(&history, 10), Some(1), "after {number}");
        }
        assert_eq!(history.known.lock().len(), 8);
        assert_eq!(found(&history, 500), None);
        assert_eq!(found(&history, 1000), Some(100));
    }

    #[test]
    fn offline_tables_are_readable_under_a_distinct_version() {
        let history = CatalogHistory::new(8);
        let data = version(7, &[DescState::Public, DescState::Offline, DescState::Dropping]);
        let snapshot = history.confirm(&data, at(10));
        let states = [1, 2, 3].map(|id| snapshot.table_by_id(id).map(|table| table.state));
        assert_eq!(
            states,
            [Some(DescState::Public), Some(DescState::Public), Some(DescState::Dropping)]
        );
        assert_ne!(snapshot.version(), data.version());
        // The stored record still identifies the version.
        let again = history.find_by_record(&data.record_bytes).map(|found| found.version());
        assert_eq!(again, Some(snapshot.version()));
        assert!(Arc::ptr_eq(&history.confirm(&data, at(20)), &snapshot));
        assert_eq!(history.confirm(&version(8, &[DescState::Public]), at(30)).version(), 8);
    }
}
