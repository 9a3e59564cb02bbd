//! The content of gossip: node descriptors, the location of the meta range, store statistics,
//! samples of activity, the clock and the cluster version.
//!
//! Node descriptors are also saved in the `PEERS` file, so that a restarted node finds its peers
//! even if its `--join` list is out of date.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use crdb_keys::hlc::Clock;
use crdb_keys::{NodeId, layout};
use crdb_kv::RangeCache;
use crdb_proto::kv::NodeDescriptor;
use crdb_proto::peer::{GossipMessage, JoinResponse, StoreStats};
use crdb_settings::{ActiveVersion, Version};
use parking_lot::Mutex;
use prost::Message as _;
use tracing::warn;

use crate::clock::elapsed;
use crate::cluster_view::ClusterView;
use crate::history::History;
use crate::limits::Limits;
use crate::node::error::NodeError;
use crate::node::lifecycle::Lifecycle;
use crate::store_file::PEERS_FILE;

/// Builds outgoing gossip messages, and merges incoming ones into the node's view of the cluster.
pub(crate) struct Gossip {
    view: Arc<ClusterView>,
    range_cache: Arc<RangeCache>,
    pub(crate) history: History,
    /// The time for which a new sample is sent.
    sample_window: Duration,
    clock: Clock,
    version: Arc<ActiveVersion>,
    lifecycle: Lifecycle,
    /// The directory of the `PEERS` file. The lock serializes writes to it.
    dir: Mutex<PathBuf>,
}

impl Gossip {
    pub(crate) fn new(
        view: Arc<ClusterView>,
        range_cache: Arc<RangeCache>,
        clock: Clock,
        version: Arc<ActiveVersion>,
        dir: PathBuf,
        lifecycle: Lifecycle,
        limits: &Limits,
    ) -> Self {
        let (history, dir) = (History::new(limits.history_samples), Mutex::new(dir));
        let sample_window = limits.gossip_interval * limits.history_gossip_rounds;
        Self { view, range_cache, history, sample_window, clock, version, lifecycle, dir }
    }

    /// Builds the message of the node `own`. It has no `stats` until its store is open.
    pub(crate) fn message(&self, own: NodeDescriptor, stats: Option<StoreStats>) -> GossipMessage {
        let mut nodes = self.view.descriptors();
        nodes.retain(|node| node.node_id != own.node_id);
        let since = elapsed().saturating_sub(self.sample_window);
        let sample = self.history.fresh(NodeId(own.node_id), since);
        nodes.push(own);
        // The meta range is enough to find all others.
        let meta = self.range_cache.lookup(&layout::meta_span().start);
        let ranges = meta.into_iter().map(|range| range.descriptor.clone()).collect();
        GossipMessage {
            hello: None,
            nodes,
            ranges,
            now: Some(self.clock.now().into()),
            stores: stats.into_iter().collect(),
            active_version: self.version.get().bits(),
            sample,
            digest: None,
        }
    }

    /// Merges a peer's `request`, and builds the response.
    pub(crate) fn respond(
        &self,
        request: GossipMessage,
        own: NodeDescriptor,
        stats: Option<StoreStats>,
    ) -> GossipMessage {
        let known = request.digest;
        self.merge(request);
        let response = self.message(own, stats);
        if known == Some(digest(&response)) { abridge(response) } else { response }
    }

    /// Merges a peer's message.
    pub(crate) fn merge(&self, message: GossipMessage) {
        self.check_version(message.active_version);
        if let Some(now) = message.now
            && let Err(error) = self.clock.update(now.into())
        {
            warn!(%error, "gossip from a node whose clock is too far ahead");
        }
        let mut changed = false;
        for node in message.nodes {
            changed |= self.view.update_descriptor(node);
        }
        if changed {
            self.save_peers();
        }
        for range in message.ranges {
            self.range_cache.insert(range);
        }
        for stats in message.stores {
            self.view.update_stats(stats);
        }
        if let Some(sample) = message.sample {
            self.history.add(sample, elapsed());
        }
    }

    /// Merges the nodes and ranges of a join response.
    pub(crate) fn merge_join_response(&self, response: JoinResponse) {
        for node in response.nodes {
            self.view.update_descriptor(node);
        }
        for range in response.ranges {
            self.range_cache.insert(range);
        }
    }

    /// Fails the node if a peer reports a cluster version that this binary cannot run, before the
    /// node meets data that it cannot read.
    pub(crate) fn check_version(&self, version: u64) {
        if let Err(error) = Version::from_wire(version).check(Version::FIRST, Version::newest()) {
            self.lifecycle.fail(NodeError::Version(error));
        }
    }

    /// Writes the known nodes to the `PEERS` file. It is only a hint, so a failure is just logged.
    pub(crate) fn save_peers(&self) {
        let dir = self.dir.lock();
        let message = GossipMessage { nodes: self.view.descriptors(), ..GossipMessage::default() };
        let (path, next) = (dir.join(PEERS_FILE), dir.join("PEERS.next"));
        let written = std::fs::write(&next, message.encode_to_vec())
            .and_then(|()| std::fs::rename(&next, &path));
        if let Err(error) = written {
            warn!(%error, "cannot save the list of known nodes");
        }
    }

    /// Reads the known nodes from the `PEERS` file, if it exists.
    pub(crate) fn load_peers(&self) {
        let Ok(bytes) = std::fs::read(self.dir.lock().join(PEERS_FILE)) else { return };
        match GossipMessage::decode(bytes.as_slice()) {
            Ok(message) => {
                for node in message.nodes {
                    self.view.update_descriptor(node);
                }
            }
            Err(error) => warn!(%error, "ignoring the corrupt list of known nodes"),
        }
    }
}

/// Replaces the nodes and ranges of a message by their digest. They rarely change, and would make
/// the gossip of a cluster grow with the cube of its size.
pub(super) fn abridge(message: GossipMessage) -> GossipMessage {
    let digest = Some(digest(&message));
    GossipMessage { nodes: Vec::new(), ranges: Vec::new(), digest, ..message }
}

/// Returns a digest of the versions of a message's nodes and ranges, whatever their order.
fn digest(message: &GossipMessage) -> u32 {
    let nodes = message.nodes.iter().map(|node| (u64::from(node.node_id), node.revision));
    let ranges = message.ranges.iter().map(|range| (!range.range_id, range.generation));
    let mut versions = Vec::from_iter(nodes.chain(ranges));
    versions.sort_unstable();
    let mut hasher = crc32fast::Hasher::new();
    for (id, version) in versions {
        hasher.update(&id.to_be_bytes());
        hasher.update(&version.to_be_bytes());
    }
    hasher.finalize()
}

#[cfg(test)]
mod tests {
    use crdb_proto::kv::RangeDescriptor;

    use super::*;

    fn message(nodes: &[(u32, u64)], generation: u64) -> GossipMessage {
        let node =
            |&(node_id, revision)| NodeDescriptor { node_id, revision, ..Default::default() };
        let meta = RangeDescriptor { range_id: 1, generation, ..RangeDescriptor::default() };
        let nodes = nodes.iter().map(node).collect();
        GossipMessage { nodes, ranges: vec![meta], ..GossipMessage::default() }
    }

    #[test]
    fn the_digest_ignores_the_order_of_nodes_but_no_change() {
        let known = abridge(message(&[(1, 5), (2, 7)], 3)).digest.unwrap();
        assert_eq!(digest(&message(&[(2, 7), (1, 5)], 3)), known);
        assert_ne!(digest(&message(&[(1, 5), (2, 8)], 3)), known);
        assert_ne!(digest(&message(&[(1, 5), (2, 7), (3, 1)], 3)), known);
        assert_ne!(digest(&message(&[(1, 5), (2, 7)], 4)), known);
    }
}
