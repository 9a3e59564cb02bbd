//! Usage counters: the transactions of each database, the scans of each table and index, and the
//! rows written to each table. The `pg_stat_` views add up those of all nodes.
//!
//! Invariants:
//! 1. A session counts on its own, and locks the node's counters once per transaction.
//! 2. The number of counters grows with the catalog, not with its history.

use std::collections::{HashMap, HashSet};

pub use crdb_proto::peer::UsageCounter;
use crdb_proto::peer::{UsageCount, UsageReport};
use parking_lot::Mutex;

/// One counter of one object.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct UsageKey {
    pub counter: UsageCounter,
    /// The id of the database or table.
    pub object: u64,
    /// The OID of a secondary index, or 0.
    pub index: u32,
}

impl UsageKey {
    /// Returns the key of a counter of a database, or of a table and its primary index.
    pub fn new(counter: UsageCounter, object: u64) -> Self {
        Self { counter, object, index: 0 }
    }

    pub fn secondary_index(table: u64, index: u32) -> Self {
        Self { counter: UsageCounter::IndexScans, object: table, index }
    }
}

/// The counts of a session's transaction.
#[derive(Default)]
pub struct SessionUsage(Mutex<HashMap<UsageKey, u64>>);

impl SessionUsage {
    pub fn add(&self, key: UsageKey, count: u64) {
        *self.0.lock().entry(key).or_default() += count;
    }
}

/// The counts of a node since its start.
pub struct NodeUsage {
    since_micros: u64,
    /// The number of new counters after which those of dropped objects are looked for.
    prune_interval: usize,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    counts: HashMap<UsageKey, u64>,
    /// The number of counters that the last pruning left.
    kept: usize,
    /// The counters whose objects were not in the catalog then. They are removed only at the second
    /// miss, because the node's catalog may lack an object that was just created.
    missed: HashSet<UsageKey>,
}

impl NodeUsage {
    pub fn new(since_micros: u64, prune_interval: usize) -> Self {
        Self { since_micros, prune_interval, state: Mutex::default() }
    }

    /// Moves the counts of a session here. Returns whether it is time to [prune](Self::prune).
    pub fn absorb(&self, session: &SessionUsage) -> bool {
        let (mut counts, mut state) = (session.0.lock(), self.state.lock());
        for (key, count) in counts.drain() {
            *state.counts.entry(key).or_default() += count;
        }
        state.counts.len() >= state.kept.saturating_add(self.prune_interval)
    }

    /// Removes the counters of dropped objects.
    pub fn prune(&self, exists: impl Fn(UsageKey) -> bool) {
        let state = &mut *self.state.lock();
        let missed = std::mem::take(&mut state.missed);
        state
            .counts
            .retain(|key, _| exists(*key) || !missed.contains(key) && state.missed.insert(*key));
        state.kept = state.counts.len();
    }

    pub fn report(&self) -> UsageReport {
        let state = self.state.lock();
        let counts = state.counts.iter().map(|(key, count)| UsageCount {
            counter: key.counter.into(),
            object: key.object,
            index: key.index,
            count: *count,
        });
        UsageReport { since_micros: self.since_micros, counts: counts.collect() }
    }
}

/// The sums of the counts of several nodes.
#[derive(Default)]
pub struct ClusterUsage {
    /// The latest start of one of the nodes. Earlier events may be missing.
    pub since_micros: u64,
    counts: HashMap<UsageKey, u64>,
}

impl ClusterUsage {
    pub fn add(&mut self, report: &UsageReport) {
        self.since_micros = self.since_micros.max(report.since_micros);
        for it in &report.counts {
            let key = UsageKey { counter: it.counter(), object: it.object, index: it.index };
            let sum = self.counts.entry(key).or_default();
            *sum = sum.saturating_add(it.count);
        }
    }

    pub fn get(&self, key: UsageKey) -> u64 {
        self.counts.get(&key).copied().unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counters_of_dropped_tables_do_not_pile_up() {
        let (node, session) = (NodeUsage::new(0, 4), SessionUsage::default());
        let key = |table| UsageKey::new(UsageCounter::FullScans, table);
        for table in 2..1000 {
            session.add(key(1), 1);
            session.add(key(table), 1);
            if node.absorb(&session) {
                node.prune(|it| it.object == 1);
            }
            assert!(node.report().counts.len() <= 9);
        }
        let mut sums = ClusterUsage::default();
        sums.add(&node.report());
        assert_eq!(sums.get(key(1)), 998);
    }

    #[test]
    fn a_table_that_reaches_the_catalog_late_keeps_its_counts() {
        let (node, session) = (NodeUsage::new(0, 1), SessionUsage::default());
        session.add(UsageKey::new(UsageCounter::InsertedRows, 7), 3);
        assert!(node.absorb(&session));
        for exists in [false, true, false] {
            node.prune(|_| exists);
        }
        assert_eq!(node.report().counts.len(), 1);
    }
}
