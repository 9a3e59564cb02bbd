//! The writes of this node that may still commit although their statements have ended.
//!
//! From `Version::V0_2` on, the fence in the ranges refuses them. Before, they count as users of
//! their catalog version until their deadline has passed on every clock.

use std::sync::Arc;

use crdb_keys::nanos;
use crdb_kv::TxnClient;
use crdb_liveness::LivenessRecord;
use crdb_proto::kv::TableVersion;
use crdb_proto::peer::CatalogUsersQuery;
use crdb_settings::{CLUSTER_VERSION, Settings, Version};
use parking_lot::Mutex;

/// The commits with an unknown outcome, of this process and of the previous one.
pub struct LateWrites {
    txns: TxnClient,
    settings: Arc<Settings>,
    /// The oldest version of the previous process, and the wall time until which it is in use.
    predecessor: Mutex<Option<(u64, u64)>>,
}

impl LateWrites {
    pub fn new(txns: TxnClient, settings: Arc<Settings>) -> Self {
        Self { txns, settings, predecessor: Mutex::default() }
    }

    pub(super) fn inherit(&self, record: &LivenessRecord) {
        let until = record.expiration.add_nanos(nanos(self.txns.clock().max_offset()));
        *self.predecessor.lock() = Some((record.min_catalog_version_in_use, until.wall_nanos));
    }

    /// Returns the oldest version under which a write may still commit.
    pub(super) fn min_version(&self) -> Option<u64> {
        self.unfenced().into_iter().map(|it| it.version).chain(self.predecessor_version()).min()
    }

    /// Describes the writes that match a query, if there are any.
    pub(super) fn user(&self, query: &CatalogUsersQuery) -> Option<String> {
        if self.predecessor_version().is_some_and(|version| version < query.version) {
            return Some("the writes of the previous process".to_owned());
        }
        let matches = |it: &TableVersion| {
            it.version < query.version
                && (query.used_tables.contains(&it.table)
                    || query.written_tables.contains(&it.table))
        };
        self.unfenced().iter().any(matches).then(|| "a commit with an unknown outcome".to_owned())
    }

    fn predecessor_version(&self) -> Option<u64> {
        let (version, until) = (*self.predecessor.lock())?;
        (self.txns.clock().wall_nanos() <= until).then_some(version)
    }

    fn unfenced(&self) -> Vec<TableVersion> {
        match self.settings.get(CLUSTER_VERSION) < Version::V0_2 {
            true => self.txns.unknown_commits(),
            false => Vec::new(),
        }
    }
}
