//! Detects another process that runs on a copy of this store, before the store is opened.
//!
//! Two processes with the same node id vote twice, and a copy lacks whatever the node acknowledged
//! after it was made. The liveness record stops one of them, but only once both are running, and it
//! may stop the one with all the data. So a process that restarts on a store first calls the node's
//! previous address, and the addresses at which its peers know it. If none responds as this node,
//! the node counts as stopped.

use std::collections::BTreeSet;

use crdb_keys::NodeId;
use crdb_proto::admin::{ClusterStatusRequest, ClusterStatusResponse};
use futures::future::join_all;

use crate::clock::elapsed;
use crate::node::error::NodeError;
use crate::node::process::Process;
use crate::peer::{AddressBook as _, admin_call};

/// Returns the cluster status from each known peer of `node` that responds in time.
pub(super) async fn peer_statuses(process: &Process, node: NodeId) -> Vec<ClusterStatusResponse> {
    let peers = process.view.peers(node, process.clock.now(), elapsed());
    let known = peers.into_iter().filter_map(|peer| process.view.peer_address(peer));
    let mut others: BTreeSet<String> = known.map(|known| known.address).collect();
    others.extend(process.config.mode.join_list().entries().iter().map(ToString::to_string));
    others.remove(&process.advertised.rpc.to_string());
    // Each call has its own timeout, so a dead peer neither blocks the start nor hides the others.
    let timeout = process.limits().duplicate_probe_timeout;
    let call = |address| tokio::time::timeout(timeout, status(process, address));
    let responses = join_all(others.iter().map(|address| call(address))).await;
    responses.into_iter().flatten().flatten().collect()
}

/// Fails if another process runs as `node`. `peers` is the result of [`peer_statuses`].
pub(super) async fn check(
    process: &Process,
    node: NodeId,
    peers: &[ClusterStatusResponse],
) -> Result<(), NodeError> {
    let rows = peers.iter().flat_map(|response| &response.nodes);
    let descriptors =
        rows.filter_map(|row| row.descriptor.as_ref()).filter(|it| it.node_id == node.get());
    let mut addresses: BTreeSet<String> =
        descriptors.map(|descriptor| descriptor.address.clone()).collect();
    addresses.extend(process.view.peer_address(node).map(|known| known.address));
    addresses.remove(&process.advertised.rpc.to_string());
    let calls = join_all(addresses.iter().map(|address| status(process, address)));
    for (address, response) in addresses.iter().zip(calls.await) {
        // The address may lead to this very process, but that does not report as initialized yet.
        let is_duplicate = |it: &ClusterStatusResponse| {
            it.initialized && it.answered_by_store_uuid == process.store_uuid
        };
        if response.as_ref().is_some_and(is_duplicate) {
            let store = process.dir.path().to_owned();
            return Err(NodeError::DuplicateNode { node, address: address.clone(), store });
        }
    }
    Ok(())
}

/// Returns the cluster status from the node at `address`, or `None` if the call fails.
async fn status(process: &Process, address: &str) -> Option<ClusterStatusResponse> {
    let call = admin_call(address, &process.dialer, |mut client| async move {
        client.cluster_status(ClusterStatusRequest {}).await
    });
    call.await.ok()
}
