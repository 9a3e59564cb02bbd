//! The loop that exchanges gossip with every known node once a second, and uses the exchanges to
//! check this node's clock.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use crdb_keys::NodeId;
use crdb_proto::peer::GossipMessage;
use parking_lot::Mutex;
use tokio::task::JoinSet;
use tokio::time::MissedTickBehavior;
use tracing::{debug, warn};

use super::gossip_client::{GossipCall, GossipClient};
use crate::clock::elapsed;
use crate::clock_guard::ClockGuard;
use crate::node::error::NodeError;
use crate::node::lifecycle::Lifecycle;
use crate::status_detail::{REMOVED, detail};

/// The gossip loop. It fails the node if its clock disagrees with the majority.
pub(crate) struct GossipLoop {
    pub(crate) client: Arc<GossipClient>,
    /// The measurements of the peers' clocks, which metrics read too.
    pub(crate) clocks: Arc<Mutex<ClockGuard>>,
    pub(crate) lifecycle: Lifecycle,
}

impl GossipLoop {
    pub(crate) async fn run(self) {
        let GossipClient { identity, gossip, view, clock, limits, .. } = &*self.client;
        let mut connections = HashMap::new();
        let mut calls = JoinSet::new();
        let mut in_flight = HashSet::new();
        let mut ticks = tokio::time::interval(limits.gossip_interval);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            let finished = tokio::select! {
                _ = ticks.tick() => {
                    let peers = view.peers(identity.node_id, clock.now(), elapsed());
                    // One call per peer, so that calls to an unresponsive one do not pile up.
                    for peer in peers.into_iter().filter(|peer| in_flight.insert(*peer)) {
                        let (client, open) = (Arc::clone(&self.client), connections.remove(&peer));
                        calls.spawn(async move { (peer, client.exchange(peer, open).await) });
                    }
                    continue;
                }
                Some(finished) = calls.join_next() => finished,
            };
            let finished = finished.inspect_err(|error| warn!(%error, "a gossip task failed"));
            let Ok((peer, call)) = finished else { continue };
            in_flight.remove(&peer);
            let Some(GossipCall { connection, response, sent, received }) = call else { continue };
            let message = match response {
                Ok(message) => message,
                // A recovery has removed this node, which may be serving with others like it.
                Err(status) if detail(&status).is_some_and(|it| it.reason == REMOVED) => {
                    let (peer, reason) = (peer.to_string(), status.message().to_owned());
                    return self.lifecycle.fail(NodeError::Refused { peer, reason });
                }
                Err(status) => {
                    debug!(%peer, reason = status.message(), "gossip failed");
                    continue;
                }
            };
            connections.insert(peer, connection);
            view.record_contact(peer, elapsed());
            if let Some(remote) = wall_clock_of(peer, &message) {
                self.clocks.lock().record(peer, elapsed(), sent, remote, received);
            }
            let checked = self.clocks.lock().check(elapsed());
            if let Err(error) = checked {
                return self.lifecycle.fail(NodeError::Clock(error));
            }
            gossip.merge(message);
        }
    }
}

/// Returns the wall clock of `peer` when it responded, taken from its own store's statistics. The
/// message's timestamp is no use: it is from the hybrid clock, which other nodes push forward.
fn wall_clock_of(peer: NodeId, message: &GossipMessage) -> Option<u64> {
    let own = message.stores.iter().find(|store| store.node_id == peer.get())?;
    (own.reported_at_nanos > 0).then_some(own.reported_at_nanos)
}
