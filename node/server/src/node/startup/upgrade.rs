//! Upgrades a store whose version is below [`Version::OLDEST`], which requires a full stop.
//!
//! Nodes of such a version speak another peer protocol and cannot read current liveness records. No
//! data is rewritten, because every old stored format still has a reader.
//!
//! Invariants:
//! 1. While a peer responds with an old binary, the store stays as that binary left it.
//! 2. The `STORE` file names the new version before the engine opens. From then on the old binary
//!    refuses the store, and this node refuses old peers.

use crdb_keys::NodeId;
use crdb_proto::admin::ClusterStatusResponse;
use crdb_settings::Version;

use crate::node::error::NodeError;
use crate::node::version::ClusterVersion;

/// Raises an older store to [`Version::OLDEST`], unless one of `peers` still runs an old binary.
pub(super) fn upgrade_after_full_stop(
    version: &ClusterVersion,
    cluster_id: &str,
    peers: &[ClusterStatusResponse],
) -> Result<(), NodeError> {
    if version.active.has(Version::OLDEST) {
        return Ok(());
    }
    peers.iter().filter(|peer| peer.cluster_id == cluster_id).try_for_each(check_binary)?;
    version.persist_and_activate(Version::OLDEST)
}

/// Checks the responding node by its own row. The rows of other nodes may predate the stop.
fn check_binary(status: &ClusterStatusResponse) -> Result<(), NodeError> {
    let mut nodes = status.nodes.iter().filter_map(|row| row.descriptor.as_ref());
    let Some(own) = nodes.find(|node| node.node_id == status.answered_by) else { return Ok(()) };
    // A newer binary is no obstacle.
    let newest = Version::from_wire(own.newest_version).min(Version::newest());
    let peer = NodeId(own.node_id);
    newest.check_own().map_err(|error| NodeError::NeedsFullStop { peer, error })
}

#[cfg(test)]
mod tests {
    use crdb_proto::admin::NodeStatus;
    use crdb_proto::kv::NodeDescriptor;

    use super::*;

    #[test]
    fn only_the_binary_of_the_answering_node_counts() {
        let newest = [0, Version::NEWEST.bits(), Version::new(99, 1, 0).bits()];
        let row = |(node_id, newest_version)| NodeStatus {
            descriptor: Some(NodeDescriptor { node_id, newest_version, ..Default::default() }),
            ..Default::default()
        };
        let check = |answered_by| {
            let nodes = (1..).zip(newest).map(row).collect();
            check_binary(&ClusterStatusResponse { answered_by, nodes, ..Default::default() })
        };
        let error = check(1).unwrap_err().to_string();
        assert!(error.starts_with("n1 still runs an old binary"), "{error}");
        assert!(error.contains("stop all nodes"), "{error}");
        // 0 is a node that has not opened its store yet.
        for node in [0, 2, 3] {
            check(node).unwrap();
        }
    }
}
