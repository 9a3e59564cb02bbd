//! An idle replica's part in [quiescence](crate::quiescence).

use std::sync::Arc;
use std::sync::atomic::Ordering;

use crdb_keys::StoreId;
use crdb_proto::peer::RangeHeartbeat;
use crdb_storage::Engine;
use smallvec::SmallVec;

use super::{IdleReplica, IdleRole};
use crate::closed::SharedClosed;
use crate::config::{Mono, PlantedBug, StoreConfig, Timing};
use crate::handle::ReplicaHandle;
use crate::lease::{SentAt, SharedQuorum};
use crate::replica::{Ctx, Replica};
use crate::store_heartbeat::{HeartbeatReceiver, HeartbeatSender};

impl<E: Engine> Replica<E> {
    /// Does the periodic work of a quiescent leader, which is that of a tick without raft's.
    pub(crate) fn check_while_quiescent(&mut self, ctx: &mut Ctx<'_, E>) {
        self.queue_state.meter.sample(
            ctx.now,
            &self.handle,
            ctx.config.limits.load_sample_interval,
        );
        if self.is_queue_check_due(ctx, true) {
            self.run_replicate_queue(ctx);
        }
        self.refresh_status(ctx);
    }
}

impl IdleReplica {
    pub(crate) fn handle(&self) -> &Arc<ReplicaHandle> {
        &self.common.handle
    }

    /// The store of the leader, if this replica is a follower.
    pub(crate) fn leader_store(&self) -> Option<StoreId> {
        match &self.role {
            IdleRole::Follower(follower) => Some(follower.leader_store),
            IdleRole::Leader(_) => None,
        }
    }

    /// Whether this is a leader that has been unused for long enough to quiesce.
    pub(crate) fn is_unused<E: Engine>(&self, ctx: &Ctx<'_, E>) -> bool {
        let IdleRole::Leader(leader) = &self.role else { return false };
        !ctx.draining && ctx.now.since(leader.unused_since) >= ctx.config.limits.quiesce_after
    }

    /// Whether this is a leader with nothing to do for itself or for any follower that is
    /// reachable.
    pub(crate) fn has_no_work(&self, is_silent: impl Fn(StoreId) -> bool) -> bool {
        let IdleRole::Leader(leader) = &self.role else { return false };
        !self.common.has_periodic_work
            && leader.served == self.common.handle.served.load(Ordering::Relaxed)
            && leader
                .peers
                .iter()
                .all(|peer| peer.has_whole_log && peer.is_responsive || is_silent(peer.store))
    }

    /// Returns the heartbeat that a leader sends to each store.
    pub(crate) fn heartbeats(&self) -> SmallVec<(StoreId, RangeHeartbeat), 2> {
        let IdleRole::Leader(leader) = &self.role else { return SmallVec::new() };
        let peers = leader.peers.iter();
        peers.map(|peer| (peer.store, self.common.heartbeat_to(peer.id, peer.commit))).collect()
    }

    /// Whether this is a follower with exactly the state of the leader that sends `heartbeat`.
    pub(crate) fn follows(&self, from: StoreId, heartbeat: &RangeHeartbeat) -> bool {
        let IdleRole::Follower(follower) = &self.role else { return false };
        self.is(heartbeat.to_replica)
            && !self.common.has_periodic_work
            && (from, heartbeat.from_replica) == (follower.leader_store, follower.leader)
            && (heartbeat.term, heartbeat.commit) == (self.common.term, follower.committed)
    }

    /// Makes the replica's closed timestamp follow `shared`. Returns false if a write is in flight,
    /// or if a leader's lease does not cover `shared`.
    pub(crate) fn share_closed(&self, shared: &Arc<SharedClosed>) -> bool {
        let handle = &self.common.handle;
        !matches!(&self.role, IdleRole::Leader(leader) if leader.serving.bound <= shared.get())
            && handle.closed_timestamps.share(shared, &handle.writes)
    }

    /// Makes a leader's lease follow the acknowledgements of its followers' stores. Returns false
    /// if a store has no `sender` yet, or if that would shorten the lease.
    pub(crate) fn share_lease<'a>(
        &self,
        sender: impl Fn(StoreId) -> Option<&'a HeartbeatSender>,
        timing: &Timing,
    ) -> bool {
        let IdleRole::Leader(leader) = &self.role else { return false };
        let mut acks = SmallVec::new();
        for peer in &leader.peers {
            let Some(sender) = sender(peer.store) else { return false };
            acks.extend(leader.voters.contains(&peer.id).then(|| Arc::clone(&sender.ack)));
        }
        self.common.handle.lease.share(SharedQuorum { acks, duration: timing.lease_duration() })
    }

    /// Records at a leader what the stores that have a `sender` have acknowledged.
    pub(crate) fn catch_up_leader<'a>(
        &mut self,
        sender: impl Fn(StoreId) -> Option<&'a HeartbeatSender>,
        now: SentAt,
        config: &StoreConfig,
    ) {
        let (common, IdleRole::Leader(leader)) = (&mut self.common, &mut self.role) else { return };
        for peer in &mut leader.peers {
            if let Some(sender) = sender(peer.store) {
                leader.tracker.record_ack_in(&leader.voters, peer.id, sender.ack.get(), config);
                peer.heard = peer.heard.max(Some(sender.heard));
            }
            let timeout = config.timing.election_timeout();
            peer.is_active = peer.heard.is_some_and(|heard| now.mono.since(heard) < timeout);
        }
        leader.serving = common.handle.lease.get().unwrap_or(leader.serving);
        common.leader_support.support_self(now.timestamp, common.term, config);
    }

    /// Records at a follower the heartbeats that its store has received.
    pub(crate) fn catch_up_follower(&mut self, receiver: &HeartbeatReceiver, config: &StoreConfig) {
        let (common, IdleRole::Follower(follower)) = (&mut self.common, &mut self.role) else {
            return;
        };
        follower.heard = follower.heard.max(receiver.heard);
        common.election_elapsed = receiver.silent_ticks;
        if let Some((at, sent_at)) = receiver.support
            && !config.has(PlantedBug::QuiescenceForgetsSupport)
        {
            common.leader_support.support(at, sent_at, common.term, &config.timing);
        }
    }

    /// Ends the sharing of the lease and of the closed timestamp.
    pub(crate) fn unquiesce(&mut self, now: Mono, timing: &Timing) {
        self.common.handle.stop_sharing();
        if let IdleRole::Leader(leader) = &mut self.role {
            // The next tick sends heartbeats, since the store's no longer count.
            leader.heartbeat_elapsed = timing.heartbeat_ticks - 1;
            leader.unused_since = now;
            self.common.election_elapsed = 0;
        }
    }

    /// Whether a quiescent leader's status would change, or it has other work.
    pub(crate) fn needs_check<E: Engine>(&mut self, ctx: &Ctx<'_, E>) -> bool {
        let IdleRole::Leader(leader) = &mut self.role else { return false };
        self.common.handle.health.is_suspect() || leader.needs_full_tick(&self.common, ctx, true)
    }
}
