//! A catalog version that a statement has pinned.

use std::sync::Arc;

use crdb_keys::Timestamp;
use crdb_sql_catalog::{CatalogData, TableUse};

use super::lease::CatalogLease;
use super::pins::{TablePin, VersionPins};

/// The bit that marks the plan version of a transaction's private view.
pub const PRIVATE_VERSION: u64 = 1 << 63;

/// The catalog at one version, pinned for a statement. The node reports the version as in use while
/// the snapshot is held.
#[derive(Debug)]
pub struct Snapshot {
    pub(super) data: Arc<CatalogData>,
    pub(super) pins: Arc<VersionPins>,
    /// For a transaction's private view, the published snapshot under it and the view's number.
    private: Option<(Arc<Snapshot>, u64)>,
}

impl Snapshot {
    pub(super) fn new(data: Arc<CatalogData>, lease: &Arc<CatalogLease>) -> Self {
        Self { pins: VersionPins::new(data.version(), Arc::clone(lease)), data, private: None }
    }

    /// Returns a view that has a transaction's `data` and keeps this snapshot pinned. No other view
    /// on this node may have the same `number`.
    pub(crate) fn private_view(self: Arc<Self>, data: Arc<CatalogData>, number: u64) -> Arc<Self> {
        Arc::new(Self { data, pins: Arc::clone(&self.pins), private: Some((self, number)) })
    }

    /// Returns the catalog without the changes of the session's transaction.
    pub fn published(&self) -> &CatalogData {
        self.private.as_ref().map_or(self, |(base, _)| base)
    }

    /// Returns the number that identifies these descriptors among the plans of this node.
    pub fn plan_version(&self) -> u64 {
        self.private.as_ref().map_or(self.version(), |(_, number)| PRIVATE_VERSION | number)
    }

    /// Pins only some tables, so that the snapshot can be dropped.
    pub fn pin_tables(&self, session: u128, tables: Arc<[TableUse]>) -> TablePin {
        self.pins.pin(session, tables)
    }

    /// Returns the descriptors without pinning their version.
    pub fn data(&self) -> Arc<CatalogData> {
        Arc::clone(&self.data)
    }

    /// Returns the time after which the snapshot may not be used for reads or writes.
    #[must_use]
    pub fn deadline(&self) -> Timestamp {
        crdb_kv::TxnDeadline::until(&*self.pins.lease)
    }
}

impl std::ops::Deref for Snapshot {
    type Target = CatalogData;

    fn deref(&self) -> &CatalogData {
        &self.data
    }
}
