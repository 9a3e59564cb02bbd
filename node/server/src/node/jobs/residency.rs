//! The residency job: it keeps the zones' residency histories current between queries for them.
//!
//! It runs on the live member with the lowest id. Nodes need not agree on which one that is:
//! concurrent checks are safe, and a late one covers the time since the previous one.

use std::sync::Arc;
use std::time::Duration;

use crdb_allocator::StoreStatus;
use crdb_keys::NodeId;
use crdb_keys::hlc::Clock;
use crdb_sql::SqlNode;
use tracing::debug;

use crate::clock::elapsed;
use crate::cluster_view::ClusterView;
use crate::node::span_configs::LatestSpanConfigs;

/// The residency job. It checks every `interval`, and when the zone configurations change.
pub(crate) struct ResidencyJob {
    pub(crate) node_id: NodeId,
    pub(crate) sql: Arc<SqlNode>,
    pub(crate) span_configs: LatestSpanConfigs,
    pub(crate) view: Arc<ClusterView>,
    pub(crate) clock: Clock,
    pub(crate) interval: Duration,
}

impl ResidencyJob {
    pub(crate) async fn run(self) {
        let mut configs = self.span_configs.subscribe();
        loop {
            drop(tokio::time::timeout(self.interval, configs.changed()).await);
            if self.has_lowest_id()
                && let Err(error) = self.sql.schema.record_residency().await
            {
                debug!(%error, "the residency check failed; will retry");
            }
        }
    }

    fn has_lowest_id(&self) -> bool {
        let stores = self.view.stores(self.clock.now(), elapsed());
        let live = stores.iter().filter(|it| it.status == StoreStatus::Live && !it.decommissioning);
        live.map(|store| store.node_id).min() == Some(self.node_id)
    }
}
