//! The fast path for replicas that only exchange heartbeats.
//!
//! An idle replica's ticks, heartbeats, lease acknowledgements and closed timestamps read and
//! change only a few values. These are kept in one small record, so that a store with thousands of
//! idle replicas neither steps raft for them nor loads them into the CPU cache. An idle range
//! still sends every message, so other stores cannot tell that it is idle. One that stays unused
//! goes on to [quiescence](crate::quiescence).
//!
//! ```text
//!              a tick finds nothing to do
//! Replica ───────────────────────────────────▶ Idle ─┐ tick, heartbeat or its answer,
//!         ◀───────────────────────────────────   ▲   │ lease acknowledgement, closed timestamp
//!              anything else, by `wake`        └───┘
//! ```
//!
//! Invariants:
//! 1. A store sends, serves and closes the same, at the same moments, with and without this module.
//! 2. A method that returns false has changed nothing that matters: the replica is woken and does
//!    the work itself.
//! 3. While a replica is idle, its leader support and its acknowledgements are stored only here.
//!    `Store::with` wakes it before they can be read or changed.

mod quiesce;

use std::collections::BTreeMap;
use std::mem::{replace, take};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use crdb_keys::{RangeId, ReplicaId, StoreId};
use crdb_proto::peer::{ClosedTimestamp, LeaseAck, RangeHeartbeat};
use crdb_storage::Engine;
use raft::{ProgressState, StateRole};
use smallvec::SmallVec;

use super::close::close;
use super::ctx::is_recent;
use super::load::LoadMeter;
use super::{Ctx, Replica, Tick};
use crate::closed::SideTransportUpdate;
use crate::config::{Mono, StoreConfig, Timing};
use crate::handle::ReplicaHandle;
use crate::leader_support::LeaderSupport;
use crate::lease::{ActiveLease, Lease, LeaseTracker, SentAt};
use crate::lease_ack::{BatchMeta, PendingAck};

/// The idle replicas of a store.
#[derive(Default)]
pub(crate) struct IdleReplicas {
    pub(crate) ticking: BTreeMap<RangeId, IdleReplica>,
    pub(crate) quiescent: BTreeMap<RangeId, IdleReplica>,
}

impl IdleReplicas {
    /// Returns an idle replica of either kind. A quiescent one still gets the signals that were in
    /// flight.
    pub(crate) fn get_mut(&mut self, range: RangeId) -> Option<&mut IdleReplica> {
        self.ticking.get_mut(&range).or_else(|| self.quiescent.get_mut(&range))
    }
}

/// The state that an idle replica changes, and the state that decides whether it stays idle.
pub(crate) struct IdleReplica {
    common: IdleCommon,
    role: IdleRole,
}

/// The state common to idle leaders and followers.
struct IdleCommon {
    handle: Arc<ReplicaHandle>,
    range_id: u64,
    replica_id: ReplicaId,
    term: u64,
    leader_support: LeaderSupport,
    /// Raft's ticks since a follower last heard from its leader, or since a leader last checked its
    /// quorum.
    election_elapsed: usize,
    /// The sequence of the applied lease, and the lease index applied under it.
    applied: (u64, u64),
    side_update: Option<SideTransportUpdate>,
    /// Whether the replica has work every `queue_ticks`, such as evicting cache entries.
    has_periodic_work: bool,
}

#[expect(clippy::large_enum_variant, reason = "boxing would add a cache miss")]
enum IdleRole {
    Follower(IdleFollower),
    Leader(IdleLeader),
}

struct IdleFollower {
    leader: u64,
    leader_store: StoreId,
    committed: u64,
    heard: Mono,
    pending_ack: Option<PendingAck>,
}

struct IdleLeader {
    peers: Peers,
    voters: SmallVec<u64, 3>,
    lease: Lease,
    tracker: LeaseTracker,
    /// A copy of the lease cell's value.
    serving: ActiveLease,
    /// Raft's count of ticks since the last heartbeat.
    heartbeat_elapsed: usize,
    /// The value of [`Ctx::placement`] when the status was computed, and the time of the next
    /// replicate queue check.
    placement: u64,
    next_queue_check: Mono,
    meter: LoadMeter,
    /// Batches served and the load, as they were when the replica became idle.
    served: u64,
    load: Option<u64>,
    /// The time since which the range has had neither a new entry nor a reason to unquiesce.
    unused_since: Mono,
}

type Peers = SmallVec<IdlePeer, 2>;

/// Another replica, as its leader sees it.
struct IdlePeer {
    id: u64,
    store: StoreId,
    /// The commit index that heartbeats to this peer carry.
    commit: u64,
    /// Whether the peer may lack the range, so that its heartbeats must carry the descriptor.
    may_lack_range: bool,
    /// Whether the peer has the whole log, so that its responses cause no appends.
    has_whole_log: bool,
    heard: Option<Mono>,
    /// Whether the published status counts the peer as responsive.
    is_responsive: bool,
    /// Whether the peer has responded since the leader last checked its quorum.
    is_active: bool,
}

impl<E: Engine> Replica<E> {
    /// Moves the heartbeat state into an [`IdleReplica`] if the replica has nothing else to do.
    /// Called right after a tick, so the status is up to date.
    pub(crate) fn idle(&mut self, ctx: &Ctx<'_, E>) -> Option<IdleReplica> {
        if !self.is_settled() {
            return None;
        }
        let role = match self.raw.raft.state {
            StateRole::Leader => IdleRole::Leader(self.idle_leader(ctx)?),
            StateRole::Follower => IdleRole::Follower(self.idle_follower()?),
            StateRole::Candidate | StateRole::PreCandidate => return None,
        };
        let common = IdleCommon {
            handle: Arc::clone(&self.handle),
            range_id: self.range_id.get(),
            replica_id: self.replica_id,
            term: self.raw.raft.term,
            leader_support: take(&mut self.leader_support),
            election_elapsed: self.raw.raft.election_elapsed,
            applied: (self.applied.lease.sequence, self.applied.lease_index),
            side_update: self.side_update,
            has_periodic_work: self.has_periodic_work(ctx),
        };
        Some(IdleReplica { common, role })
    }

    /// Whether the whole log is applied and no proposal, message or transfer is pending.
    fn is_settled(&self) -> bool {
        self.pending.is_empty()
            && self.applied.index == self.raw.raft.raft_log.last_index()
            && self.is_initialized()
            && !self.is_watched()
            && !self.is_ingesting()
            && !self.has_ready()
            && !self.has_pending_ack()
            && !self.awaits_sync()
            && self.waiting.is_all_empty()
            && self.transfer_waiters.is_empty()
    }

    fn idle_follower(&self) -> Option<IdleFollower> {
        let leader = self.raw.raft.leader_id;
        (self.silent_ticks == 0).then_some(IdleFollower {
            leader,
            leader_store: *self.addresses.get(&leader)?,
            committed: self.raw.raft.raft_log.committed,
            heard: *self.heard.get(&leader)?,
            pending_ack: None,
        })
    }

    fn idle_leader(&mut self, ctx: &Ctx<'_, E>) -> Option<IdleLeader> {
        let (led, conf) = (self.leadership.as_ref()?, &self.applied.conf);
        let busy = self.changing
            || self.queue_state.quorum_check.is_some()
            || conf.is_joint()
            || self.is_sole_voter()
            || self.handle.health.is_suspect()
            || self.is_log_long(ctx)
            || led.catch_up.sends_snapshots()
            || led.lease_index > self.applied.lease_index
            || self.has_lead(ctx)
            || self.raw.raft.lead_transferee.is_some();
        if busy || !self.is_leader_and_leaseholder() {
            return None;
        }
        let serving = self.handle.lease.get()?;
        let peers = self.peers(ctx)?;
        let unused = led.unused_since.filter(|(index, _)| *index == self.applied.index);
        Some(IdleLeader {
            unused_since: unused.map_or(ctx.now, |(_, since)| since),
            peers,
            voters: SmallVec::from(conf.voters.as_slice()),
            lease: self.applied.lease.clone(),
            serving,
            heartbeat_elapsed: self.raw.raft.heartbeat_elapsed(),
            placement: ctx.placement,
            next_queue_check: self.next_queue_check(ctx),
            served: self.handle.served.load(Ordering::Relaxed),
            load: self.queue_state.meter.load(),
            meter: take(&mut self.queue_state.meter),
            tracker: take(&mut self.tracker),
        })
    }

    /// Returns the other replicas, or `None` if one of them is getting a snapshot.
    fn peers(&self, ctx: &Ctx<'_, E>) -> Option<Peers> {
        let log = &self.raw.raft.raft_log;
        let others = self.raw.raft.prs().iter().filter(|(id, _)| **id != self.replica_id.get());
        let peers = others.map(|(id, progress)| {
            (progress.state != ProgressState::Snapshot).then_some(IdlePeer {
                may_lack_range: progress.matched == 0,
                id: *id,
                store: *self.addresses.get(id)?,
                commit: progress.matched.min(log.committed),
                has_whole_log: progress.matched == log.last_index() && !progress.is_paused(),
                heard: self.heard.get(id).copied(),
                is_responsive: self.is_responsive(ctx, *id),
                is_active: progress.recent_active,
            })
        });
        peers.collect()
    }

    /// Moves the state back from `idle`, as if the replica had handled everything itself.
    pub(crate) fn wake(&mut self, idle: IdleReplica) {
        let IdleReplica { common, role } = idle;
        self.leader_support = common.leader_support;
        self.side_update = common.side_update;
        match role {
            IdleRole::Follower(follower) => {
                self.heard.insert(follower.leader, follower.heard);
                self.pending_ack = follower.pending_ack;
            }
            IdleRole::Leader(leader) => self.wake_leader(leader),
        }
        self.raw.raft.election_elapsed = common.election_elapsed;
    }

    fn wake_leader(&mut self, leader: IdleLeader) {
        if let Some(led) = &mut self.leadership {
            led.unused_since = Some((self.applied.index, leader.unused_since));
        }
        self.tracker = leader.tracker;
        self.queue_state.meter = leader.meter;
        let raft = &mut self.raw.raft;
        for peer in leader.peers {
            self.heard.extend(peer.heard.map(|heard| (peer.id, heard)));
            if let Some(progress) = raft.mut_prs().get_mut(peer.id) {
                progress.recent_active = peer.is_active;
            }
        }
        // Raft's heartbeat counter can only be set by ticking. The resulting heartbeats are
        // discarded because the fast path has sent them, and raft held no other message when the
        // replica became idle.
        let period = raft.heartbeat_timeout();
        raft.election_elapsed = 0;
        for _ in 0..(leader.heartbeat_elapsed + period - raft.heartbeat_elapsed()) % period {
            raft.tick();
        }
        raft.msgs.clear();
    }
}

impl IdleReplica {
    /// Whether this replica has the id `replica`.
    pub(crate) fn is(&self, replica: u64) -> bool {
        self.common.replica_id.get() == replica
    }

    /// Handles one tick. Returns false if there is more to do than heartbeats.
    pub(crate) fn tick<E: Engine>(&mut self, ctx: &mut Ctx<'_, E>, tick: Tick) -> bool {
        let common = &mut self.common;
        if tick.is_due && common.has_periodic_work {
            return false;
        }
        match &mut self.role {
            IdleRole::Leader(leader) => leader.tick(common, ctx, tick),
            IdleRole::Follower(_) => {
                let probe_ticks = usize::try_from(ctx.config.limits.probe_ticks);
                let timeout = ctx.config.timing.election_ticks.min(probe_ticks.unwrap_or(0));
                let stays_idle = common.election_elapsed + 1 < timeout;
                common.election_elapsed += usize::from(stays_idle);
                stays_idle
            }
        }
    }

    /// Handles a heartbeat and returns the response, or `None` if raft has to see it.
    pub(crate) fn heartbeat(
        &mut self,
        now: Mono,
        meta: &BatchMeta,
        heartbeat: &RangeHeartbeat,
        timing: &Timing,
    ) -> Option<RangeHeartbeat> {
        let (common, IdleRole::Follower(follower)) = (&mut self.common, &mut self.role) else {
            return None;
        };
        let sender = (meta.from, heartbeat.from_replica, heartbeat.term);
        if sender != (follower.leader_store, follower.leader, common.term)
            || heartbeat.commit > follower.committed
        {
            return None;
        }
        common.election_elapsed = 0;
        follower.heard = now;
        if meta.creditable {
            common.leader_support.support(now, meta.sent_at, common.term, timing);
            let owed = PendingAck::new(follower.pending_ack, meta, follower.leader, common.term);
            follower.pending_ack = Some(owed);
        }
        Some(common.heartbeat_to(follower.leader, follower.committed))
    }

    /// Takes a follower's pending lease acknowledgement. Called once the step is durable.
    pub(crate) fn take_ack(&mut self) -> Option<(StoreId, LeaseAck)> {
        let IdleRole::Follower(follower) = &mut self.role else { return None };
        Some(follower.pending_ack.take()?.to_wire(self.common.range_id, self.common.replica_id))
    }

    pub(crate) fn has_pending_ack(&self) -> bool {
        matches!(&self.role, IdleRole::Follower(follower) if follower.pending_ack.is_some())
    }

    /// Handles a closed timestamp from the side transport.
    pub(crate) fn receive_closed(&mut self, closed: &ClosedTimestamp) {
        self.common.record_closed(SideTransportUpdate::from_wire(closed));
    }

    /// Handles a heartbeat response. Returns false if raft has to see it.
    pub(crate) fn heartbeat_response(&mut self, now: Mono, response: &RangeHeartbeat) -> bool {
        let IdleRole::Leader(leader) = &mut self.role else { return false };
        let peer = leader.peers.iter_mut().find(|peer| peer.id == response.from_replica);
        let Some(peer) =
            peer.filter(|peer| peer.has_whole_log && response.term == self.common.term)
        else {
            return false;
        };
        (peer.heard, peer.is_active) = (Some(now), true);
        true
    }

    /// Records an acknowledgement of the batch sent at `sent`. Returns false if it is not for this
    /// leader's term.
    pub(crate) fn record_ack(
        &mut self,
        ack: &LeaseAck,
        sent: SentAt,
        config: &StoreConfig,
    ) -> bool {
        let IdleRole::Leader(leader) = &mut self.role else { return false };
        let counts = ack.term == self.common.term;
        if counts {
            leader.tracker.record_ack_in(&leader.voters, ack.from_replica, sent, config);
        }
        counts
    }

    /// Extends a leader's lease as far as its acknowledgements allow. Returns false if the lease
    /// has expired.
    pub(crate) fn renew<E: Engine>(&mut self, ctx: &Ctx<'_, E>) -> bool {
        let (common, IdleRole::Leader(leader)) = (&mut self.common, &mut self.role) else {
            return false;
        };
        let serving = leader
            .tracker
            .quorum_ack_time(common.replica_id.get(), ctx.sent, [&leader.voters[..]])
            .and_then(|quorum| ctx.within_stamp(quorum))
            .map(|quorum| ActiveLease::new(&leader.lease, quorum, &ctx.config.timing));
        let Some(serving) = serving.filter(|serving| ctx.now < serving.expires) else {
            return false;
        };
        common.leader_support.support_self(ctx.sent.timestamp, common.term, ctx.config);
        if replace(&mut leader.serving, serving) != serving {
            common.handle.set_serving(Some(serving));
        }
        true
    }

    /// Whether the last tick sent heartbeats, after which a leader renews its lease.
    pub(crate) fn sent_heartbeats(&self) -> bool {
        matches!(&self.role, IdleRole::Leader(leader) if leader.heartbeat_elapsed == 0)
    }
}

impl IdleCommon {
    fn heartbeat_to(&self, to_replica: u64, commit: u64) -> RangeHeartbeat {
        let from_replica = self.replica_id.get();
        RangeHeartbeat {
            range_id: self.range_id,
            from_replica,
            to_replica,
            term: self.term,
            commit,
        }
    }

    fn record_closed(&mut self, update: SideTransportUpdate) {
        if update.supersedes(self.side_update) {
            self.side_update = Some(update);
            if update.is_usable_at(self.applied.0, self.applied.1) {
                self.handle.closed_timestamps.close(update.closed);
            }
        }
    }
}

impl IdleLeader {
    fn tick<E: Engine>(
        &mut self,
        common: &mut IdleCommon,
        ctx: &mut Ctx<'_, E>,
        tick: Tick,
    ) -> bool {
        let timing = &ctx.config.timing;
        let checks_quorum = common.election_elapsed + 1 >= timing.election_ticks;
        let misses_peer = checks_quorum && self.peers.iter().any(|peer| !peer.is_active);
        // A leader with such a peer is idle only on its way to quiescence, if that store is down.
        if misses_peer
            || self.peers.iter().any(|peer| peer.may_lack_range)
            || common.handle.health.is_suspect()
            || self.needs_full_tick(common, ctx, tick.is_due)
        {
            return false;
        }
        common.election_elapsed = (common.election_elapsed + 1) % timing.election_ticks;
        if checks_quorum {
            self.peers.iter_mut().for_each(|peer| peer.is_active = false);
        }
        self.heartbeat_elapsed = (self.heartbeat_elapsed + 1) % timing.heartbeat_ticks;
        if self.heartbeat_elapsed == 0 {
            common.leader_support.support_self(ctx.sent.timestamp, common.term, ctx.config);
            for peer in &self.peers {
                ctx.outbox.heartbeat(peer.store, common.heartbeat_to(peer.id, peer.commit));
            }
        }
        if tick.closes
            && let Some(closed) = close(&common.handle, ctx, false)
        {
            let (lease_sequence, lease_index) = common.applied;
            let update = SideTransportUpdate { lease_sequence, lease_index, closed };
            for peer in &self.peers {
                ctx.outbox.closed(peer.store, update.to_wire(common.range_id));
            }
            common.record_closed(update);
        }
        true
    }

    /// Whether the range's status would change or the leader has work, so that it must be woken.
    fn needs_full_tick<E: Engine>(
        &mut self,
        common: &IdleCommon,
        ctx: &Ctx<'_, E>,
        is_due: bool,
    ) -> bool {
        // Reads bypass the scheduler, but they change the load and fill the timestamp cache, which
        // has to be expired.
        let served = || common.handle.served.load(Ordering::Relaxed);
        self.meter.sample(ctx.now, &common.handle, ctx.config.limits.load_sample_interval);
        let responsiveness_changed =
            |peer: &IdlePeer| peer.heard.is_some_and(|at| is_recent(ctx, at)) != peer.is_responsive;
        ctx.draining
            || ctx.now >= self.serving.expires.min(self.next_queue_check)
            || ctx.placement != self.placement
            || self.meter.load() != self.load
            || (is_due && served() != self.served)
            || self.peers.iter().any(responsiveness_changed)
    }
}
