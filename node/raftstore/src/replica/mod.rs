//! One replica of a range: its raft node, applied state and leader support, and at the leader its
//! lease.
//!
//! | file | concern |
//! |---|---|
//! | `mod` | the `Replica` struct, its creation, and the bookkeeping after each call into raft |
//! | `ctx` | the parts of the store that a replica uses during a step |
//! | `receive` | incoming raft messages, deferred votes |
//! | `propose`, `pending`, `waiting` | proposals: appending, tracking, queueing for log space |
//! | `ready` | raft's `Ready`: log writes and outgoing messages |
//! | `unsynced` | the messages and the commits that wait for a sync |
//! | `apply` | application of committed entries |
//! | `ingest` | application of a received snapshot |
//! | `lead`, `leadership` | acquiring and renewing the lease, stepping down; the leader's state |
//! | `transfer` | lease transfers |
//! | `catch_up`, `lagging` | lagging replicas and their snapshots |
//! | `split` | application of a split |
//! | `freeze`, `merge` | the right and the left side of a merge |
//! | `close` | closed timestamps |
//! | `change` | proposal of replica changes |
//! | `queue`, `queue_state`, `load` | the replicate queue |
//! | `quorum_check` | the check that the new voters respond before a change |
//! | `count` | recounts of MVCC statistics |
//! | `consistency` | checksum commands, and the quarantine and replacement of bad replicas |
//! | `tick` | timers, log truncation, status |
//! | `idle` | the fast path for replicas that only exchange heartbeats |
//!
//! Between `ready` and `advance` (the store's `begin` and `finish`) nothing else touches the raft
//! node.
//!
//! Invariants:
//! 1. `after_raft` follows every call into raft: it clears the lease cell when leadership ended,
//!    proposes the lease when it began, and sets the election timeout again.
//! 2. The applied state on disk and `applied` differ only between collecting an apply batch and
//!    writing it.

mod apply;
mod backoff;
mod catch_up;
mod change;
mod close;
mod confinement;
mod consistency;
mod count;
mod ctx;
mod freeze;
mod idle;
mod ingest;
mod lagging;
mod lead;
mod leadership;
mod load;
mod merge;
mod pending;
mod propose;
mod queue;
mod queue_state;
mod quorum_check;
mod ready;
mod receive;
mod split;
mod tick;
mod transfer;
mod unsynced;
mod waiting;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use crdb_keys::layout::RangeLocal;
use crdb_keys::{RangeId, ReplicaId, StoreId};
use crdb_proto::CheckKnown as _;
use crdb_proto::kv::RangeDescriptor;
use crdb_storage::Engine;
use raft::{RawNode, Ready, StateRole};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use self::backoff::ElectionBackoff;
pub(crate) use self::ctx::Ctx;
use self::ctx::is_recent;
pub(crate) use self::idle::{IdleReplica, IdleReplicas};
use self::leadership::Leadership;
use self::pending::{LogReserve, PendingProposal};
use self::queue_state::ReplicateQueueState;
pub(crate) use self::receive::{MessageError, is_vote_request};
pub(crate) use self::tick::Tick;
use self::unsynced::UnsyncedWrites;
use self::waiting::ProposalQueues;
use crate::closed::SideTransportUpdate;
use crate::completion::Completion;
use crate::config::{Mono, PlantedBug, StoreConfig};
use crate::error::{StoreError, fatal};
use crate::handle::{ReplicaHandle, RoleView, StoreHandle};
use crate::leader_support::LeaderSupport;
use crate::lease::{Bound, LeaseTracker};
use crate::lease_ack::PendingAck;
use crate::log::LogStore;
use crate::logger;
use crate::record::{self, AppliedState, RecordError, SnapshotFiles};
use crate::snapshot::IncomingSnapshot;

/// One replica of a range.
pub(crate) struct Replica<E: Engine> {
    pub(crate) range_id: RangeId,
    pub(crate) replica_id: ReplicaId,
    store_id: StoreId,
    raw: RawNode<LogStore<E>>,
    pub(crate) handle: Arc<ReplicaHandle>,
    /// The applied descriptor; `None` until the replica is initialized by a snapshot.
    descriptor: Option<RangeDescriptor>,
    applied: AppliedState,
    leader_support: LeaderSupport,
    /// The lease acknowledgements that the leader has collected.
    tracker: LeaseTracker,
    /// The bound that each voter sent with its vote in `votes_term`. It limits the timestamps
    /// that an earlier leader may have served.
    votes: BTreeMap<u64, Bound>,
    votes_term: u64,
    leadership: Option<Leadership>,
    queue_state: ReplicateQueueState,
    pending: VecDeque<PendingProposal>,
    /// Proposals that are queued for log space.
    waiting: ProposalQueues,
    /// Uncommitted bytes in each half of the reserve for small commands.
    reserved: LogReserve,
    pending_ack: Option<PendingAck>,
    /// The store of each replica, from the descriptor and from incoming messages.
    addresses: BTreeMap<u64, StoreId>,
    /// A snapshot that raft accepted.
    incoming: Option<IncomingSnapshot>,
    ready: Option<Ready>,
    unsynced: UnsyncedWrites,
    /// A snapshot whose state is being written by the current step.
    adopting: Option<IncomingSnapshot>,
    ingestion: Ingestion,
    rng: StdRng,
    failed_campaigns: u32,
    backoff: ElectionBackoff,
    /// Ticks of the random part of the election timeout.
    jitter: usize,
    last_leader: u64,
    /// Term seen by the last `after_raft`.
    seen_term: u64,
    /// Ticks without a known leader.
    silent_ticks: u32,
    /// The time of the last message from each other replica, apart from vote requests.
    heard: BTreeMap<u64, Mono>,
    /// The newest closed timestamp from the side transport.
    side_update: Option<SideTransportUpdate>,
    /// The requests that wait for a lease transfer, each with its deadline.
    transfer_waiters: Vec<(Completion, Mono)>,
    /// Whether the descriptor no longer lists this replica.
    removed: bool,
    /// Whether the descriptor shows a replica change in progress. Cached, because every step checks
    /// it.
    changing: bool,
}

/// Reads the stored descriptor of a range, and fails if it has a value that this binary does not
/// know.
fn read_descriptor<E: Engine>(
    engine: &E,
    range: RangeId,
) -> Result<Option<RangeDescriptor>, RecordError> {
    let descriptor: Option<RangeDescriptor> = record::read(engine, range, RangeLocal::Descriptor)?;
    descriptor.check_known().map_err(|unknown| {
        RecordError::corrupt(format!("the descriptor of {range}"), unknown.to_string())
    })?;
    Ok(descriptor)
}

impl<E: Engine> Replica<E> {
    /// Loads the replica of `range_id` from the engine, or creates an uninitialized one.
    pub(crate) fn load(
        handle: &StoreHandle<E>,
        range_id: RangeId,
        replica_id: ReplicaId,
        leader_support: impl FnOnce(u64, bool) -> LeaderSupport,
    ) -> Result<Self, StoreError> {
        let shared = &handle.shared;
        let (store_id, engine) = (shared.config.store_id, shared.engine.clone());
        let fail = |error| fatal(store_id, error);
        let applied: AppliedState = record::read(&engine, range_id, RangeLocal::AppliedState)
            .map_err(fail)?
            .unwrap_or_default();
        let descriptor = read_descriptor(&engine, range_id).map_err(fail)?;
        let log = LogStore::load(
            engine,
            range_id,
            applied.conf.clone(),
            (applied.index, applied.term),
            shared.config.limits.entry_cache_bytes,
        )
        .map_err(fail)?;
        let files: Option<SnapshotFiles> =
            record::read(&shared.engine, range_id, RangeLocal::Applying).map_err(fail)?;
        // A sole voter that once had peers may have served with their support, whose bounds reach
        // further than its wall stamp.
        let alone = descriptor.as_ref().is_none_or(|range| range.next_replica_id <= 2);
        let sole = alone && applied.conf.is_sole_voter(replica_id.get());
        let leader_support = leader_support(log.hard_state().term, sole);
        let config = raft_config(&shared.config, replica_id, applied.index);
        let logger = logger::logger(format!("{range_id}/{replica_id}"));
        let raw = RawNode::new(&config, log, &logger).map_err(|error| StoreError::Raft {
            store: store_id,
            range_id,
            detail: error.to_string(),
        })?;
        let blank = RangeDescriptor { range_id: range_id.get(), ..RangeDescriptor::default() };
        let shown = descriptor.clone().unwrap_or(blank);
        let seed = shared.config.seed ^ (range_id.get() << 32) ^ replica_id.get();
        let seen_term = raw.raft.term;
        let mut replica = Self {
            range_id,
            replica_id,
            store_id,
            raw,
            handle: Arc::new(ReplicaHandle::new(shown, &shared.config)),
            descriptor: None,
            applied,
            leader_support,
            tracker: LeaseTracker::default(),
            votes: BTreeMap::new(),
            votes_term: 0,
            leadership: None,
            queue_state: ReplicateQueueState::default(),
            pending: VecDeque::new(),
            waiting: ProposalQueues::default(),
            reserved: LogReserve::default(),
            pending_ack: None,
            addresses: BTreeMap::new(),
            incoming: None,
            ready: None,
            unsynced: UnsyncedWrites::new(seen_term),
            adopting: None,
            ingestion: Ingestion::of(files.map(|files| files.id)),
            rng: StdRng::seed_from_u64(seed),
            failed_campaigns: 0,
            backoff: ElectionBackoff::default(),
            jitter: 0,
            last_leader: 0,
            seen_term,
            silent_ticks: 0,
            heard: BTreeMap::new(),
            side_update: None,
            transfer_waiters: Vec::new(),
            removed: false,
            changing: false,
        };
        if let Some(descriptor) = descriptor {
            replica.set_descriptor(descriptor);
            replica.handle.closed_timestamps.raise_threshold(replica.applied.gc_threshold());
            replica.handle.fence.set(record::read_fence(&shared.engine, range_id).map_err(fail)?);
            if replica.is_ingesting() {
                replica.raw.mut_store().hold_snapshots();
            }
            replica.publish_closed();
            handle.insert(Arc::clone(&replica.handle));
        }
        replica.reset_election_timeout();
        Ok(replica)
    }

    /// The descriptor, once there is one.
    pub(crate) fn descriptor(&self) -> Option<&RangeDescriptor> {
        self.descriptor.as_ref()
    }

    /// Whether the replica holds the range's state.
    pub(crate) fn is_initialized(&self) -> bool {
        self.descriptor.is_some()
    }

    /// Whether this replica is the range's only voter.
    pub(crate) fn is_sole_voter(&self) -> bool {
        self.applied.conf.is_sole_voter(self.replica_id.get())
    }

    /// Whether the replica has applied its own removal. This also holds after a restart, since a
    /// crash may come between the removal and the replica's destruction.
    pub(crate) fn is_removed(&self) -> bool {
        self.removed
    }

    pub(crate) fn is_leader(&self) -> bool {
        self.raw.raft.state == StateRole::Leader
    }

    pub(crate) fn has_ready(&self) -> bool {
        self.raw.has_ready() || self.has_deferred_entries()
    }

    /// Replaces the descriptor, and publishes it to the evaluations.
    fn set_descriptor(&mut self, descriptor: RangeDescriptor) {
        self.handle.set_descriptor(descriptor.clone());
        self.learn_descriptor(descriptor);
        self.publish_quarantine();
    }

    /// Replaces the descriptor without publishing it, and records the stores of its replicas.
    fn learn_descriptor(&mut self, descriptor: RangeDescriptor) {
        for replica in &descriptor.replicas {
            self.addresses.insert(replica.replica_id, StoreId(replica.store_id));
        }
        let own = self.replica_id.get();
        self.removed = !descriptor.replicas.iter().any(|replica| replica.replica_id == own);
        self.changing = descriptor.is_changing();
        self.descriptor = Some(descriptor);
    }

    /// Whether the replica holds, or is about to hold, keys of `span`.
    pub(crate) fn overlaps(&self, span: &RangeDescriptor) -> bool {
        let arriving = self.adopting.as_ref().map(|incoming| &incoming.descriptor);
        let accepted = self.incoming.as_ref().map(|incoming| &incoming.descriptor);
        [self.descriptor.as_ref(), arriving, accepted]
            .into_iter()
            .flatten()
            .any(|own| own.start_key < span.end_key && span.start_key < own.end_key)
    }

    /// Records the store of a replica that sent a message.
    fn learn_address(&mut self, replica: u64, store: StoreId) {
        self.addresses.entry(replica).or_insert(store);
    }

    /// Reacts to changes of term, role and leader. Must follow every call into raft.
    fn after_raft(&mut self, ctx: &mut Ctx<'_, E>) {
        let raft = &self.raw.raft;
        let (term, role, leader) = (raft.term, raft.state, raft.leader_id);
        if term > self.seen_term {
            self.seen_term = term;
            let failed_max = ctx.config.limits.election_backoff_max;
            self.backoff.begin_term(raft.election_timeout(), failed_max);
            if ctx.config.has(PlantedBug::PromiseClearedByTerm) {
                self.leader_support.clear_for_planted_bug();
            }
        }
        let leading = role == StateRole::Leader;
        if self.leadership.as_ref().is_some_and(|led| !leading || led.term != term) {
            self.lose_leadership();
        }
        if leader != 0 {
            self.last_leader = leader;
            self.failed_campaigns = 0;
            self.jitter = 0;
            self.backoff = ElectionBackoff::default();
        }
        self.publish_role();
        if leading && self.leadership.is_none() {
            self.gain_leadership(ctx);
        }
        self.reset_election_timeout();
    }

    fn publish_role(&mut self) {
        let raft = &self.raw.raft;
        let view = RoleView {
            is_leader: raft.state == StateRole::Leader,
            transferring: self.leadership.as_ref().is_some_and(Leadership::is_transferring),
            leader: raft.leader_id,
        };
        if self.handle.role() != view {
            self.handle.set_role(view);
            if !view.is_leader {
                self.handle.wake_lease_waiters();
            }
        }
    }

    /// Counts a campaign by this replica, and draws the jitter for its next election timeout.
    fn record_campaign(&mut self) {
        self.failed_campaigns = self.failed_campaigns.saturating_add(1);
        let most = usize::try_from(self.failed_campaigns).unwrap_or(usize::MAX).min(5);
        self.jitter = self.rng.random_range(0..=most);
    }

    /// Sets the election timeout to E, plus the replica's rank among the voters other than the last
    /// leader, plus the jitter from failed campaigns. Ranks keep followers from campaigning
    /// simultaneously. Raft's own randomization is overridden because it cannot be seeded.
    fn reset_election_timeout(&mut self) {
        let (own, rank) = (self.replica_id.get(), self.election_rank());
        let base = self.raw.raft.election_timeout();
        // A quarantined replica campaigns last: it could only pass the leadership on.
        let delay = if self.is_quarantined(own) { base } else { rank.min(9) + self.jitter };
        let timeout = (base + delay).min(2 * base - 1);
        self.raw.raft.set_randomized_election_timeout(timeout);
    }

    /// Returns the number of voters that campaign before this one.
    fn election_rank(&self) -> usize {
        let precedes = |voter: &u64| *voter != self.last_leader && *voter < self.replica_id.get();
        self.applied.conf.all_voters().filter(precedes).count()
    }

    /// Whether `replica` is this one or has responded within two election timeouts.
    fn is_responsive(&self, ctx: &Ctx<'_, E>, replica: u64) -> bool {
        replica == self.replica_id.get()
            || self.heard.get(&replica).is_some_and(|heard| is_recent(ctx, *heard))
    }

    /// Whether this replica may vote or campaign at `now`.
    fn may_elect(&self, now: Mono) -> bool {
        self.is_sole_voter() || !self.leader_support.is_active(now)
    }

    /// Fails all waiting requests, because the replica is being removed or stopped.
    pub(crate) fn shut_down(&mut self) {
        self.lose_leadership();
        // Dropped proposals report an ambiguous result.
        self.pending.clear();
        self.transfer_waiters.clear();
    }
}

fn raft_config(config: &StoreConfig, replica_id: ReplicaId, applied: u64) -> raft::Config {
    raft::Config {
        id: replica_id.get(),
        election_tick: config.timing.election_ticks,
        heartbeat_tick: config.timing.heartbeat_ticks,
        min_election_tick: config.timing.election_ticks,
        max_election_tick: config.timing.election_ticks * 2,
        applied,
        max_size_per_msg: config.limits.append_bytes_max,
        max_inflight_msgs: config.limits.appends_in_flight_max,
        check_quorum: true,
        pre_vote: true,
        read_only_option: raft::ReadOnlyOption::Safe,
        // Send the commit index with the next append or heartbeat. A follower then wakes up and
        // responds once per command instead of twice.
        skip_bcast_commit: true,
        batch_append: true,
        priority: 0,
        // Raft only counts these bytes; `propose` enforces the limit, because raft would drop
        // proposals instead of queueing them.
        max_uncommitted_size: u64::MAX / 2,
        max_committed_size_per_ready: config.limits.applied_bytes_max,
    }
}

/// A replica's progress in ingesting a snapshot and applying the entries committed meanwhile.
#[derive(Debug, Default)]
struct Ingestion {
    /// The id of the files that are not ingested yet.
    files: Option<u64>,
    /// The index of the last committed entry whose application was deferred, by an ingestion or by
    /// a checksum or merge command before it; 0 if there is none.
    deferred_index: u64,
    /// Whether the next entry is a merge that has to wait. Each tick tries it again.
    is_blocked: bool,
}

impl Ingestion {
    fn of(files: Option<u64>) -> Self {
        Self { files, deferred_index: 0, is_blocked: false }
    }
}
