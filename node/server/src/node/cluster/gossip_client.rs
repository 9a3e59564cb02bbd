//! Outgoing gossip calls: the periodic exchange, and probes.
//!
//! A probe proves that a node responds right now. A liveness record stays valid for seconds after
//! its node has crashed, so a decision that counts on a node for a quorum probes it first.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use crdb_allocator::{StoreInfo, StoreStatus};
use crdb_keys::NodeId;
use crdb_keys::hlc::Clock;
use crdb_proto::kv::NodeDescriptor;
use crdb_proto::peer::peer_client::PeerClient;
use crdb_proto::peer::{GossipMessage, StoreStats};
use futures::future::join_all;
use tonic::Status;
use tonic::transport::Channel;
use tracing::info;

use super::gossip::{Gossip, abridge};
use crate::clock::elapsed;
use crate::cluster_view::ClusterView;
use crate::limits::Limits;
use crate::node::store::stats::StatsSource;
use crate::peer::hello::hello;
use crate::peer::{AddressBook as _, Identity, PeerAddress, PeerDialer, call_once, dial_any};

/// Sends this member's gossip to peers.
pub(crate) struct GossipClient {
    pub(crate) identity: Identity,
    pub(crate) descriptor: NodeDescriptor,
    pub(crate) gossip: Arc<Gossip>,
    pub(crate) stats: Arc<StatsSource>,
    pub(crate) view: Arc<ClusterView>,
    pub(crate) clock: Clock,
    pub(crate) limits: Limits,
    pub(crate) dialer: PeerDialer,
}

/// The connection of an earlier gossip call.
pub(super) struct GossipConnection {
    client: PeerClient<Channel>,
    /// Whether the peer has shown that it knows this node. It then fetches all else with its own
    /// calls.
    knows_this_node: bool,
    is_relayed: bool,
    /// The time at which it is replaced. Only a handshake verifies the peer's certificate, and a
    /// response makes the peer count as live.
    expires: Duration,
}

/// A gossip call to a peer that accepted the connection.
pub(super) struct GossipCall {
    /// The connection, for reuse by the next call.
    pub(super) connection: GossipConnection,
    pub(super) response: Result<GossipMessage, Status>,
    /// The local wall clock before and after the call, in nanoseconds.
    pub(super) sent: u64,
    pub(super) received: u64,
}

impl GossipClient {
    /// Builds the message for `peer`. Its hello makes any other process at the address refuse it.
    fn message_for(&self, peer: NodeId, address: &PeerAddress) -> GossipMessage {
        let hello = Some(hello(&self.identity, peer, &address.store_uuid));
        let message = self.gossip.message(self.descriptor.clone(), Some(self.stats.read()));
        GossipMessage { hello, ..message }
    }

    /// Exchanges gossip with `peer`, over `open` or a new connection. Returns `None` if the
    /// peer's address is unknown or unreachable.
    pub(super) async fn exchange(
        &self,
        peer: NodeId,
        open: Option<GossipConnection>,
    ) -> Option<GossipCall> {
        let address = self.view.peer_address(peer)?;
        let is_relayed = self.dialer.has_tunnel(peer);
        let open = open.filter(|it| it.is_relayed == is_relayed && elapsed() < it.expires);
        let (mut client, is_known, expires) = match open {
            Some(open) => (open.client, open.knows_this_node, open.expires),
            None => {
                let client = dial_any(&address.address, &self.dialer).await.ok()?;
                (client, false, elapsed() + self.limits.certificate_grace)
            }
        };
        let message = self.message_for(peer, &address);
        let message = if is_known { abridge(message) } else { message };
        let sent = self.clock.wall_nanos();
        let call = tokio::time::timeout(self.limits.gossip_timeout, client.gossip(message));
        let response = match call.await {
            Ok(response) => response.map(tonic::Response::into_inner),
            Err(_) => Err(Status::deadline_exceeded("the gossip call timed out")),
        };
        let received = self.clock.wall_nanos();
        let lists = |it: &GossipMessage| it.digest.is_some() || it.nodes.contains(&self.descriptor);
        let connection = GossipConnection {
            client,
            knows_this_node: response.as_ref().is_ok_and(lists),
            is_relayed,
            expires,
        };
        Some(GossipCall { connection, response, sent, received })
    }

    /// Asks `peer` for its current descriptor.
    pub(crate) async fn fetch_descriptor(&self, peer: NodeId) -> Result<NodeDescriptor, String> {
        let unreachable = || format!("the address of {peer} is unknown or unreachable");
        let call = self.exchange(peer, None).await.ok_or_else(unreachable)?;
        let message = call.response.map_err(|status| status.message().to_owned())?;
        let own = message.nodes.into_iter().find(|node| node.node_id == peer.get());
        own.ok_or_else(|| format!("the response of {peer} lacks its own descriptor"))
    }

    /// Returns the cluster's stores. A live one that fails a probe within `timeout` is suspect.
    pub(crate) async fn probe_stores(&self, timeout: Duration) -> Vec<StoreInfo> {
        let mut stores = self.view.stores(self.clock.now(), elapsed());
        let others = stores.iter_mut().filter(|it| self.is_live_peer(it));
        join_all(others.map(|store| async move {
            let probed = tokio::time::timeout(timeout, self.probe(store.node_id)).await;
            if let Err(reason) = probed.unwrap_or_else(|elapsed| Err(elapsed.to_string())) {
                info!(node = %store.node_id, reason, "a node that counts as live failed a probe");
                store.status = StoreStatus::Suspect;
            }
        }))
        .await;
        stores
    }

    /// Waits until the allocators of all reachable stores know the membership in this node's view.
    /// One that does not would give a leaving node new replicas.
    ///
    /// The wait ends after `probe_timeout`, by when a working node has read the records itself.
    /// A node of an older version reports no generation, and is given that time.
    pub(crate) async fn announce_membership(&self) {
        let generation = self.view.membership_generation();
        let pause = || tokio::time::sleep(self.limits.store_feed_interval / 2);
        let is_behind = |it: StoreStats| it.membership_generation.is_none_or(|it| it < generation);
        let announce = async {
            // Peers learn of the change from this store's statistics.
            while self.stats.membership_generation.load(Ordering::Acquire) < generation {
                pause().await;
            }
            let stores = self.view.stores(self.clock.now(), elapsed());
            let others = stores.iter().filter(|it| self.is_live_peer(it));
            join_all(others.map(|store| async {
                while self.probe(store.node_id).await.is_ok_and(is_behind) {
                    pause().await;
                }
            }))
            .await
        };
        if tokio::time::timeout(self.limits.probe_timeout, announce).await.is_err() {
            info!(generation, "not every live node has confirmed the membership change");
        }
    }

    fn is_live_peer(&self, store: &StoreInfo) -> bool {
        store.status == StoreStatus::Live && store.node_id != self.identity.node_id
    }

    /// Exchanges gossip with `node` on a new connection, and returns its store's statistics.
    async fn probe(&self, node: NodeId) -> Result<StoreStats, String> {
        let peer = self.view.peer_address(node).ok_or("its address is not known")?;
        let message = self.message_for(node, &peer);
        let call = call_once(&peer.address, &self.dialer, |mut client| async move {
            client.gossip(message).await
        });
        let response = call.await.map_err(|status| status.message().to_owned())?;
        // A restarting node answers gossip before its store is open and can vote.
        let own = response.stores.into_iter().find(|stats| stats.node_id == node.get());
        own.ok_or_else(|| "its store is not open yet".to_owned())
    }
}
