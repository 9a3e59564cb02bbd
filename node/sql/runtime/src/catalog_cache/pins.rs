//! The record of which transactions use which tables at a catalog version.
//!
//! A statement starts with a [`Snapshot`](super::Snapshot), which counts as a use of every table.
//! Once it is planned, it exchanges that for a [`TablePin`] on the tables of its plan. A schema
//! change therefore waits only for the transactions that use its table.
//!
//! Invariant: a pin is registered before its snapshot is dropped, so a check that looks at the
//! snapshot first misses no user.

use std::collections::BTreeMap;
use std::sync::Arc;

use crdb_proto::peer::CatalogUsersQuery;
use crdb_sql_catalog::TableUse;
use parking_lot::Mutex;

use super::lease::CatalogLease;

/// The pins on one catalog version under one lease.
#[derive(Debug)]
pub(super) struct VersionPins {
    pub(super) version: u64,
    pub(super) lease: Arc<CatalogLease>,
    held: Mutex<HeldPins>,
}

#[derive(Debug, Default)]
struct HeldPins {
    last_id: u64,
    /// The session and the tables of each pin.
    by_id: BTreeMap<u64, (u128, Arc<[TableUse]>)>,
}

impl VersionPins {
    pub(super) fn new(version: u64, lease: Arc<CatalogLease>) -> Arc<Self> {
        Arc::new(Self { version, lease, held: Mutex::default() })
    }

    pub(super) fn pin(self: &Arc<Self>, session: u128, tables: Arc<[TableUse]>) -> TablePin {
        let id = (!tables.is_empty()).then(|| {
            let mut held = self.held.lock();
            held.last_id += 1;
            let id = held.last_id;
            held.by_id.insert(id, (session, Arc::clone(&tables)));
            id
        });
        TablePin { pins: Arc::clone(self), id, tables }
    }

    /// Lists the sessions whose pins match a query.
    pub(super) fn sessions(&self, query: &CatalogUsersQuery) -> Vec<u128> {
        let matches = |it: &TableUse| {
            query.used_tables.contains(&it.table)
                || it.writes && query.written_tables.contains(&it.table)
        };
        let held = self.held.lock();
        let pins = held.by_id.values().filter(|(_, tables)| tables.iter().any(matches));
        pins.map(|(session, _)| *session).collect()
    }
}

/// A use of some tables at one catalog version. Their schema changes wait until it is dropped.
#[derive(Debug)]
pub struct TablePin {
    pins: Arc<VersionPins>,
    /// `None` for a pin without tables, which is not registered.
    id: Option<u64>,
    tables: Arc<[TableUse]>,
}

impl TablePin {
    pub fn version(&self) -> u64 {
        self.pins.version
    }

    /// Gives a transaction the pin's version, and its deadline, which advances with each liveness
    /// heartbeat.
    pub fn bind(&self, kv: &mut crdb_kv::Txn) {
        kv.bind_deadline(Arc::<CatalogLease>::clone(&self.pins.lease));
        let written = self.tables.iter().filter(|it| it.writes).map(|it| it.table);
        kv.catalog_versions().bind(self.pins.version, written);
    }

    /// Whether both pins are of the same version under the same lease.
    pub fn has_same_catalog(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.pins, &other.pins)
    }
}

impl Drop for TablePin {
    fn drop(&mut self) {
        if let Some(id) = self.id {
            self.pins.held.lock().by_id.remove(&id);
        }
    }
}
