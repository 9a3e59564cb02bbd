//! Probes: proof that other nodes answer now.
//!
//! A liveness record stays valid for seconds after its node has crashed. A decision that counts on
//! a node for a quorum therefore calls it first, and trusts only an answer to that call.

use std::time::Duration;

use crdb_allocator::{StoreInfo, StoreStatus};
use crdb_keys::NodeId;
use crdb_proto::peer::GossipMessage;
use futures::future::join_all;
use tracing::info;

use super::gossip;
use super::shared::Shared;
use crate::clock::elapsed;
use crate::peer::hello::hello;
use crate::peer::{AddressBook as _, call_once};

/// The stores of the cluster, of which only those are live that answer a probe within `timeout`.
pub(super) async fn stores(shared: &Shared, timeout: Duration) -> Vec<StoreInfo> {
    let mut stores = shared.view.stores(shared.clock.now(), elapsed());
    let own = shared.node_id();
    let others = stores.iter_mut().filter(|it| it.status == StoreStatus::Live && it.node_id != own);
    join_all(others.map(|store| async move {
        let answer = tokio::time::timeout(timeout, probe(shared, store.node_id)).await;
        if let Err(reason) = answer.unwrap_or_else(|elapsed| Err(elapsed.to_string())) {
            info!(node = %store.node_id, reason, "a node that counts as live failed a probe");
            store.status = StoreStatus::Suspect;
        }
    }))
    .await;
    stores
}

/// Exchanges gossip with `node` on a new connection. The hello makes any other process at its
/// address refuse.
async fn probe(shared: &Shared, node: NodeId) -> Result<(), String> {
    let peer = shared.view.peer_address(node).ok_or("its address is not known")?;
    let own = shared.identity.get().ok_or("this node is starting")?;
    let hello = Some(hello(own, node, &peer.store_uuid));
    let message = GossipMessage { hello, ..gossip::outgoing(shared) };
    let answer = call_once(&peer.address, shared.limits(), |mut client| async move {
        client.gossip(message).await
    });
    let answer = answer.await.map_err(|status| status.message().to_owned())?;
    // A node that restarts gossips before its store is open and can vote.
    let has_store = answer.stores.iter().any(|stats| stats.node_id == node.get());
    if has_store { Ok(()) } else { Err("its store is not open yet".to_owned()) }
}
