//! The loop that counts the cluster's ranges that have no quorum of live nodes.
//!
//! A store reports only those leaderless ranges of which it has a replica, so no store reports a
//! range whose replicas are all down. While a node is down, every other node therefore compares the
//! meta entries with the live nodes. While all nodes are live, nothing is read.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use crdb_keys::NodeId;
use crdb_keys::hlc::Clock;
use crdb_kv::RangeCache;
use crdb_proto::kv::RangeDescriptor;
use crdb_sql::SqlNode;
use tracing::debug;

use crate::clock::elapsed;
use crate::cluster_view::ClusterView;
use crate::node::store::stats::StatsSource;
use crate::quorum::has_quorum;

/// The loop that updates [`StatsSource::ranges_without_quorum`].
pub(crate) struct QuorumWatch {
    pub(crate) node_id: NodeId,
    pub(crate) sql: Arc<SqlNode>,
    pub(crate) stats: Arc<StatsSource>,
    pub(crate) range_cache: Arc<RangeCache>,
    pub(crate) view: Arc<ClusterView>,
    pub(crate) clock: Clock,
    pub(crate) interval: Duration,
}

impl QuorumWatch {
    pub(crate) async fn run(self) {
        loop {
            tokio::time::sleep(self.interval).await;
            self.stats.ranges_without_quorum.store(self.count().await, Ordering::Relaxed);
        }
    }

    async fn count(&self) -> u64 {
        let down = || {
            let mut nodes = self.view.down_nodes(self.clock.now(), elapsed());
            nodes.remove(&self.node_id);
            nodes
        };
        if down().is_empty() {
            return 0;
        }
        let lacking = |ranges: Vec<RangeDescriptor>| {
            let down = down();
            let is_up = |node: NodeId| !down.contains(&node);
            ranges.iter().filter(|range| !has_quorum(range, is_up)).count() as u64
        };
        match self.sql.runtime.range_descriptors().await {
            Ok(ranges) => lacking(ranges),
            // The meta range is unavailable. The cache is incomplete, but has at least that range.
            Err(error) => {
                debug!(%error, "unavailable ranges are counted from the range cache");
                let before = self.stats.ranges_without_quorum.load(Ordering::Relaxed);
                lacking(self.range_cache.descriptors()).max(before)
            }
        }
    }
}
