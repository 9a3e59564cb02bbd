//! Counts the ranges of the cluster that have no quorum on live nodes.
//!
//! A store reports the ranges of its own replicas that have no leader, so no store reports a range
//! whose replicas are all down. While a node is down, every other node therefore compares the meta
//! entries with the live nodes. While all are live this costs no read.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use crdb_keys::NodeId;
use crdb_proto::kv::RangeDescriptor;
use tracing::debug;

use super::shared::{Running, Shared};
use crate::clock::elapsed;
use crate::quorum::has_quorum;

/// Updates [`Shared::ranges_without_quorum`] until the node stops.
pub(crate) async fn run(shared: Arc<Shared>) {
    let Some(running) = shared.running.get() else { return };
    let watch = async {
        loop {
            tokio::time::sleep(shared.limits().quorum_check_interval).await;
            shared.ranges_without_quorum.store(count(&shared, running).await, Ordering::Relaxed);
        }
    };
    shared.stop.run_until_cancelled(watch).await;
}

async fn count(shared: &Shared, running: &Running) -> u64 {
    let down = || {
        let mut nodes = shared.view.down_nodes(shared.clock.now(), elapsed());
        nodes.remove(&shared.node_id());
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
    match running.sql.range_descriptors().await {
        Ok(ranges) => lacking(ranges),
        // The cache holds only some ranges, but always the meta range, which is unavailable now.
        Err(error) => {
            debug!(%error, "unavailable ranges are counted from the range cache");
            let before = shared.ranges_without_quorum.load(Ordering::Relaxed);
            lacking(shared.cache.descriptors()).max(before)
        }
    }
}
