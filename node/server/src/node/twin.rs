//! Looks whether another process runs on a copy of the store, before the store is opened again.
//!
//! Two processes that are one node vote twice, and a copy has forgotten what the node acknowledged
//! since it was made. The liveness record ends one of them, but only once both take part, and that
//! may be the one with all of the data. So a process that starts on a used store first asks where
//! the node was before, and where others know it to be. Where nobody answers, the node counts as
//! stopped.

use std::collections::BTreeSet;

use crdb_keys::NodeId;
use crdb_proto::admin::{ClusterStatusRequest, ClusterStatusResponse};
use futures::future::join_all;

use super::NodeError;
use super::shared::Shared;
use crate::clock::elapsed;
use crate::peer::{AddressBook as _, admin_call};

/// The cluster status according to each node that `node` knows of and that answers in time.
pub(crate) async fn ask_peers(shared: &Shared, node: NodeId) -> Vec<ClusterStatusResponse> {
    let peers = shared.view.peers(node, shared.clock.now(), elapsed());
    let known = peers.into_iter().filter_map(|peer| shared.view.peer_address(peer));
    let mut others: BTreeSet<String> = known.map(|known| known.address).collect();
    others.extend(shared.config.mode.join_list().entries().iter().map(ToString::to_string));
    others.remove(&shared.advertised.rpc.to_string());
    // Nodes that are gone must not hold up those that start without them, nor hide what others say.
    let patience = shared.limits().duplicate_probe_timeout;
    let soon = |address| tokio::time::timeout(patience, status(shared, address));
    let heard = join_all(others.iter().map(|address| soon(address))).await;
    heard.into_iter().flatten().flatten().collect()
}

/// Refuses to go on as `node` while another process does. `peers` are from [`ask_peers`].
pub(crate) async fn refuse_twin(
    shared: &Shared,
    node: NodeId,
    peers: &[ClusterStatusResponse],
) -> Result<(), NodeError> {
    let rows = peers.iter().flat_map(|answer| &answer.nodes);
    let said = rows.filter_map(|row| row.descriptor.as_ref()).filter(|it| it.node_id == node.get());
    let mut places: BTreeSet<String> = said.map(|descriptor| descriptor.address.clone()).collect();
    places.extend(shared.view.peer_address(node).map(|known| known.address));
    places.remove(&shared.advertised.rpc.to_string());
    let asked = join_all(places.iter().map(|address| status(shared, address)));
    for (address, answer) in places.iter().zip(asked.await) {
        // This process may answer there as well; it belongs to no cluster before its store is open.
        let is_twin = |it: &ClusterStatusResponse| {
            it.initialized && it.answered_by_store_uuid == shared.store_uuid
        };
        if answer.as_ref().is_some_and(is_twin) {
            let store = shared.dir.path().to_owned();
            return Err(NodeError::Twin { node, address: address.clone(), store });
        }
    }
    Ok(())
}

/// What the node at an address says; nothing if nobody answers.
async fn status(shared: &Shared, address: &str) -> Option<ClusterStatusResponse> {
    let call = admin_call(address, shared.limits(), |mut client| async move {
        client.cluster_status(ClusterStatusRequest {}).await
    });
    call.await.ok()
}
