//! The loop that exchanges gossip with every known node once a second, and uses the exchanges to
//! check this node's clock.
//!
//! Traffic between regions costs money, so many nodes in other regions take turns. An exchange
//! informs both sides, and each side calls the other.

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
use crate::limits::Limits;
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
        let mut round = 0_usize;
        loop {
            let finished = tokio::select! {
                _ = ticks.tick() => {
                    round = round.wrapping_add(1);
                    let mut peers = view.peers(identity.node_id, clock.now(), elapsed());
                    let resting = resting_peers(&self.remote_peers(&peers), round, limits);
                    // A new peer, or one whose last call failed, does not wait for its turn.
                    peers.retain(|peer| !(resting.contains(peer) && connections.contains_key(peer)));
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

    /// Returns those of `peers` whose first locality tier differs from this node's.
    fn remote_peers(&self, peers: &[NodeId]) -> Vec<NodeId> {
        let GossipClient { identity, descriptor, view, .. } = &*self.client;
        let is_remote = |peer: &NodeId| view.shared_tiers(identity.node_id, *peer) == 0;
        peers
            .iter()
            .copied()
            .filter(|it| !descriptor.locality.is_empty() && is_remote(it))
            .collect()
    }
}

/// Returns those of the `remote` peers that are not called in `round`.
fn resting_peers(remote: &[NodeId], round: usize, limits: &Limits) -> HashSet<NodeId> {
    let rounds = remote.len().div_ceil(limits.gossip_remote_peers);
    let rounds = rounds.clamp(1, limits.gossip_remote_rounds_max);
    let resting = remote.iter().enumerate().filter(|(at, _)| at % rounds != round % rounds);
    resting.map(|(_, peer)| *peer).collect()
}

/// Returns the wall clock of `peer` when it responded, taken from its own store's statistics. The
/// message's timestamp is no use: it is from the hybrid clock, which other nodes push forward.
fn wall_clock_of(peer: NodeId, message: &GossipMessage) -> Option<u64> {
    let own = message.stores.iter().find(|store| store.node_id == peer.get())?;
    (own.reported_at_nanos > 0).then_some(own.reported_at_nanos)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn few_remote_peers_are_called_each_round_and_many_in_turns() {
        for (count, period) in [(1, 1), (2, 1), (3, 2), (6, 3), (100, 3)] {
            let remote = Vec::from_iter((1..=count).map(NodeId));
            let resting = |round| resting_peers(&remote, round, &Limits::default());
            for peer in &remote {
                let calls = Vec::from_iter((0..6).filter(|round| !resting(*round).contains(peer)));
                assert_eq!(calls.len(), 6 / period, "{peer} of {count}");
                assert!(calls.windows(2).all(|pair| pair[1] - pair[0] == period), "{calls:?}");
            }
        }
    }
}
