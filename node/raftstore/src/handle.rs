//! The state of a store that its scheduler thread shares with other threads.
//!
//! It holds the index of ranges and, for each replica, the lease cell, latches, lock table,
//! timestamp cache and status. The scheduler writes it, and the threads that evaluate requests read
//! it. It never touches raft.
//!
//! Invariants:
//! 1. A latch is released when its guard is dropped: by the evaluation for a read, and by the
//!    scheduler for a proposal, once that is applied or can no longer be.
//! 2. The lock table and the timestamp cache belong to the current lease or to the previous one.
//!    They are reset before a new lease serves anything.
//! 3. While a lease serves, no version of the range is above `newest_version`. Earlier leases wrote
//!    below its start, and it raises the bound before it proposes a write.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::Waker;
use std::time::Duration;

use crdb_allocator::WaitReason;
use crdb_concurrency::{Latches, Locks, TimestampCache, TxnWaits, WriteTracker};
use crdb_keys::hlc::Clock;
use crdb_keys::{RangeId, Span, Timestamp};
use crdb_proto::kv::{LockInfo, RangeDescriptor, ReplicaDescriptor};
use crdb_storage::Engine;
use crdb_storage::evaluate::ScanInterpreter;
use parking_lot::{Mutex, RwLock};

use crate::byte_counter::ByteCounter;
use crate::closed::ClosedTimestamps;
use crate::config::{Mono, PlantedBug, StoreConfig};
use crate::fence::FenceCell;
use crate::handover::{Handover, ReceivedHandover};
use crate::health::ReplicaHealth;
use crate::lease::{ActiveLease, LeaseCell};
use crate::limits::Limits;
use crate::load_sample::{LoadSample, LoadSampler};
use crate::observed_timestamps::ObservedTimestamps;
use crate::pinned::PinnedRanges;
use crate::skipped_locks::LiveHolders;
use crate::status::{LeaseView, RangeStatus, StoreCounts};

/// A replica's view of the raft leadership of its range.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct RoleView {
    /// Whether this replica is the raft leader.
    pub(crate) is_leader: bool,
    /// Whether the lease is being transferred to another replica.
    pub(crate) transferring: bool,
    /// Replica id of the leader; 0 when unknown.
    pub(crate) leader: u64,
}

/// The shared part of one replica.
#[derive(Debug)]
pub(crate) struct ReplicaHandle {
    pub(crate) range_id: RangeId,
    descriptor: RwLock<Arc<RangeDescriptor>>,
    /// The lead in `descriptor`, which every evaluation needs.
    lead_millis: AtomicU32,
    pub(crate) lease: LeaseCell,
    /// The last valid lease, kept for the planted bug that goes on serving under it.
    #[cfg(feature = "planted-bugs")]
    pub(crate) served_last: Mutex<Option<ActiveLease>>,
    role: Mutex<RoleView>,
    pub(crate) latches: Arc<Latches>,
    /// The lock table. It is kept after the lease ends, until the next one begins, so that a
    /// transfer can hand it over.
    pub(crate) locks: Arc<Locks>,
    /// The timestamp cache: the highest timestamp at which each key was read.
    pub(crate) reads: Mutex<TimestampCache>,
    /// Writes that have a timestamp and are not applied yet.
    pub(crate) writes: Arc<WriteTracker>,
    /// An upper bound on the timestamps of the range's versions, which is valid under the lease.
    newest_version: Mutex<Timestamp>,
    /// The lower limit for the observed timestamps of readers.
    pub(crate) observed_timestamps: ObservedTimestamps,
    pub(crate) live_holders: LiveHolders,
    /// The closed timestamp and the GC threshold.
    pub(crate) closed_timestamps: ClosedTimestamps,
    pub(crate) fence: FenceCell,
    pub(crate) health: ReplicaHealth,
    /// The load of the batches whose evaluation began under a lease of this replica.
    pub(crate) served: AtomicU64,
    /// The part of `served` that came from this node, and would cost it more if it were remote.
    pub(crate) served_locally: AtomicU64,
    pub(crate) sampler: LoadSampler,
    /// The sequence of the lease that `locks` and `reads` belong to.
    lease_begun: AtomicU64,
    /// Whether [`PlantedBug::LeaseForgetsReads`] is planted.
    forgets_reads: bool,
    lease_waiters: Mutex<Vec<Waker>>,
    removed: AtomicBool,
    status: Mutex<RangeStatus>,
}

impl ReplicaHandle {
    pub(crate) fn new(descriptor: RangeDescriptor, config: &StoreConfig) -> Self {
        let range_id = RangeId(descriptor.range_id);
        let limits = &config.concurrency;
        Self {
            range_id,
            lead_millis: AtomicU32::new(descriptor.closed_lead_millis),
            descriptor: RwLock::new(Arc::new(descriptor)),
            lease: LeaseCell::default(),
            #[cfg(feature = "planted-bugs")]
            served_last: Mutex::default(),
            role: Mutex::default(),
            latches: Arc::new(Latches::new(limits)),
            locks: Arc::new(Locks::new(limits)),
            reads: Mutex::new(TimestampCache::new(limits)),
            writes: Arc::default(),
            newest_version: Mutex::default(),
            observed_timestamps: ObservedTimestamps::default(),
            live_holders: LiveHolders::default(),
            closed_timestamps: ClosedTimestamps::default(),
            fence: FenceCell::default(),
            health: ReplicaHealth::default(),
            served: AtomicU64::new(0),
            served_locally: AtomicU64::new(0),
            sampler: LoadSampler::default(),
            lease_begun: AtomicU64::new(0),
            forgets_reads: config.has(PlantedBug::LeaseForgetsReads),
            lease_waiters: Mutex::default(),
            removed: AtomicBool::new(false),
            status: Mutex::default(),
        }
    }

    pub(crate) fn descriptor(&self) -> Arc<RangeDescriptor> {
        Arc::clone(&self.descriptor.read())
    }

    pub(crate) fn set_descriptor(&self, descriptor: RangeDescriptor) {
        let new_end = descriptor.end_key.clone();
        self.lead_millis.store(descriptor.closed_lead_millis, Ordering::Release);
        let before = std::mem::replace(&mut *self.descriptor.write(), Arc::new(descriptor));
        if new_end < before.end_key {
            // The range has split. Waiters on the keys it lost are woken and redirected to the new
            // range.
            self.locks.clear(Some(&Span::new(new_end, before.end_key.clone())));
        }
    }

    /// Returns the lead that the descriptor records; see [`crate::global_reads`].
    pub(crate) fn lead(&self) -> Duration {
        Duration::from_millis(self.lead_millis.load(Ordering::Acquire).into())
    }

    pub(crate) fn role(&self) -> RoleView {
        *self.role.lock()
    }

    pub(crate) fn set_role(&self, role: RoleView) {
        *self.role.lock() = role;
    }

    /// Updates the lease cell and wakes the requests that wait for a lease.
    pub(crate) fn set_serving(&self, serving: Option<ActiveLease>) {
        #[cfg(feature = "planted-bugs")]
        if serving.is_some() {
            *self.served_last.lock() = serving;
        }
        if let Some(serving) = &serving {
            self.begin_lease(serving.sequence, serving.start, None);
        }
        let had_lease = self.lease.get().is_some();
        self.lease.set(serving);
        if serving.is_some() {
            self.wake_lease_waiters();
        } else if had_lease {
            self.locks.wake_all();
        }
    }

    /// Fixes the lease and the closed timestamp of a quiescent replica at their current values.
    pub(crate) fn stop_sharing(&self) {
        self.lease.set(self.lease.get());
        self.closed_timestamps.unshare(&self.writes);
    }

    /// Resets the lock table and the timestamp cache for the lease `sequence`, and imports the
    /// handover if there is one. Without one, all keys count as read at `start`. Must be called
    /// before the lease serves anything; a second call for the same lease does nothing.
    pub(crate) fn begin_lease(
        &self,
        sequence: u64,
        start: Timestamp,
        received: Option<ReceivedHandover<'_>>,
    ) {
        if self.lease_begun.swap(sequence, Ordering::AcqRel) == sequence {
            return;
        }
        self.raise_newest_version(start);
        self.locks.clear(None);
        match received {
            None if self.forgets_reads => self.reads.lock().reset(Timestamp::ZERO),
            None => self.reads.lock().reset(start),
            Some(received) => self.import_handover(&received),
        }
    }

    pub(crate) fn newest_version(&self) -> Timestamp {
        *self.newest_version.lock()
    }

    pub(crate) fn raise_newest_version(&self, to: Timestamp) {
        let mut newest = self.newest_version.lock();
        *newest = to.max(*newest);
    }

    /// Builds the handover for `span`, or for the whole range. The caller must have latched the
    /// whole range. Reads beyond the size limits are covered by a low-water mark.
    pub(crate) fn build_handover(
        &self,
        span: Option<&Span>,
        limits: &Limits,
        now: Mono,
    ) -> Handover {
        let bytes_max = limits.handover_bytes_max;
        let (reads_max, locks_max) = (limits.handover_reads_max, limits.handover_locks_max);
        Handover {
            reads: self.reads.lock().summary(reads_max, bytes_max),
            locks: self.locks.export(span, locks_max, bytes_max, now.0),
            closed: self.writes.closed().max(self.closed_timestamps.closed()).into(),
        }
    }

    /// Replaces the timestamp cache and the locks with those of the handover.
    fn import_handover(&self, received: &ReceivedHandover<'_>) {
        self.writes.forward(received.handover.closed.into());
        let reads = &mut *self.reads.lock();
        reads.reset(Timestamp::ZERO);
        let forgets = received.config.has(PlantedBug::SkipTscacheOnTransfer)
            || received.config.has(PlantedBug::LeaseForgetsReads);
        if !forgets {
            reads.import(&received.handover.reads);
        }
        self.locks.import(&received.handover.locks, received.now.0);
    }

    pub(crate) fn wait_for_lease(&self, waker: &Waker) {
        self.lease_waiters.lock().push(waker.clone());
    }

    pub(crate) fn wake_lease_waiters(&self) {
        let waiters = std::mem::take(&mut *self.lease_waiters.lock());
        waiters.into_iter().for_each(Waker::wake);
    }

    /// Marks the replica as removed, stops serving and wakes the waiting requests.
    pub(crate) fn remove(&self) {
        self.removed.store(true, Ordering::Release);
        self.set_serving(None);
        self.set_role(RoleView::default());
        self.wake_lease_waiters();
    }

    pub(crate) fn is_removed(&self) -> bool {
        self.removed.load(Ordering::Acquire)
    }

    pub(crate) fn set_status(&self, status: RangeStatus) {
        *self.status.lock() = status;
    }

    /// Returns the reason and start time of the replicate queue's wait, and the number of live
    /// voters. Both are set only at the leader.
    pub(crate) fn queue_status(&self) -> (Option<(WaitReason, Mono)>, usize) {
        let status = self.status.lock();
        (status.waits, status.live_voters)
    }

    /// Whether a consistency check has findings that are not repaired yet.
    pub(crate) fn is_inconsistent(&self) -> bool {
        self.status.lock().inconsistency.is_some()
    }

    /// The replica believed to hold the lease.
    pub(crate) fn leader_hint(&self) -> Option<ReplicaDescriptor> {
        let leader = self.role().leader;
        self.descriptor().replicas.iter().find(|replica| replica.replica_id == leader).copied()
    }
}

/// Counters of a store's activity since it was opened, for metrics and tests.
#[derive(Debug, Default)]
pub(crate) struct EventCounters {
    pub(crate) proposals: AtomicU64,
    pub(crate) log_syncs: AtomicU64,
    pub(crate) queue_checks: AtomicU64,
    pub(crate) busy_ticks: AtomicU64,
    pub(crate) replicas_added: AtomicU64,
    /// The current number of quiescent replicas.
    pub(crate) quiescent: AtomicU64,
}

#[derive(Default)]
struct Ranges {
    by_id: BTreeMap<RangeId, Arc<ReplicaHandle>>,
    by_start: BTreeMap<bytes::Bytes, Arc<ReplicaHandle>>,
}

pub(crate) struct Shared<E: Engine> {
    pub(crate) engine: E,
    pub(crate) clock: Clock,
    pub(crate) config: StoreConfig,
    /// The ranges in which a request has found no leader, or a leader without its lease, since the
    /// last tick.
    pub(crate) awaited: Mutex<BTreeSet<RangeId>>,
    /// The wait-for graph of transactions, built from the pushes that this store served.
    pub(crate) txn_waits: Mutex<TxnWaits>,
    pub(crate) counters: EventCounters,
    /// Bytes of the bulk proposals of all ranges that are queued for log space.
    pub(crate) waiting: ByteCounter,
    /// The id for the files of the next incoming snapshot.
    pub(crate) next_files: AtomicU64,
    /// Cloned by each running recount, so that its reference count limits their number.
    pub(crate) counts: Arc<()>,
    pub(crate) pinned: PinnedRanges<E::Snapshot>,
    ranges: RwLock<Ranges>,
    stopped: AtomicBool,
    interpreter: OnceLock<Arc<dyn ScanInterpreter>>,
}

/// A shared handle on a store: looks ranges up and evaluates requests on the caller's thread.
/// Cheap to clone.
pub struct StoreHandle<E: Engine> {
    pub(crate) shared: Arc<Shared<E>>,
}

impl<E: Engine> Clone for StoreHandle<E> {
    fn clone(&self) -> Self {
        Self { shared: Arc::clone(&self.shared) }
    }
}

impl<E: Engine> std::fmt::Debug for StoreHandle<E> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "handle of {}", self.shared.config.store_id)
    }
}

impl<E: Engine> StoreHandle<E> {
    pub(crate) fn new(engine: E, clock: Clock, config: StoreConfig) -> Self {
        let shared = Shared {
            engine,
            clock,
            txn_waits: Mutex::new(TxnWaits::new(&config.concurrency)),
            config,
            awaited: Mutex::default(),
            counters: EventCounters::default(),
            waiting: ByteCounter::default(),
            next_files: AtomicU64::new(0),
            interpreter: OnceLock::new(),
            counts: Arc::default(),
            pinned: PinnedRanges::default(),
            ranges: RwLock::default(),
            stopped: AtomicBool::new(false),
        };
        Self { shared: Arc::new(shared) }
    }

    /// The store's clock.
    #[must_use]
    pub fn clock(&self) -> &Clock {
        &self.shared.clock
    }

    /// The store's engine.
    #[must_use]
    pub fn engine(&self) -> &E {
        &self.shared.engine
    }

    /// The store's configuration.
    #[must_use]
    pub fn config(&self) -> &StoreConfig {
        &self.shared.config
    }

    /// Installs the loader of scan programs. Only the first call has an effect.
    pub fn install_scan_interpreter(&self, interpreter: Arc<dyn ScanInterpreter>) {
        drop(self.shared.interpreter.set(interpreter));
    }

    pub(crate) fn scan_interpreter(&self) -> Option<&dyn ScanInterpreter> {
        self.shared.interpreter.get().map(|interpreter| &**interpreter)
    }

    /// Returns the status of each range as of the last tick, ordered by id.
    #[must_use]
    pub fn ranges(&self) -> Vec<RangeStatus> {
        self.ranges_where(|_| true)
    }

    /// Returns the entries of [`Self::ranges`] that are `wanted`, which must not use the store.
    #[must_use]
    pub fn ranges_where(&self, wanted: impl Fn(&RangeStatus) -> bool) -> Vec<RangeStatus> {
        let ranges = self.shared.ranges.read();
        let statuses = ranges.by_id.values().map(|replica| replica.status.lock());
        statuses.filter(|status| wanted(status)).map(|status| status.clone()).collect()
    }

    /// The length of [`Self::ranges`].
    #[must_use]
    pub fn range_count(&self) -> usize {
        self.shared.ranges.read().by_id.len()
    }

    /// The entry of one range in [`Self::ranges`].
    #[must_use]
    pub fn range(&self, range: RangeId) -> Option<RangeStatus> {
        self.find(range).map(|replica| replica.status.lock().clone())
    }

    /// Returns the descriptors, without replicas, of the ranges that have data here, in key order.
    /// Unlike [`Self::ranges`], it does not wait for a tick.
    #[must_use]
    pub fn spans(&self) -> Vec<RangeDescriptor> {
        let ranges = self.shared.ranges.read();
        let all = ranges.by_start.values().map(|replica| (*replica.descriptor()).clone());
        all.map(|range| RangeDescriptor { replicas: Vec::new(), ..range }).collect()
    }

    /// Sums over the store's ranges, as of the last tick.
    #[must_use]
    pub fn counts(&self) -> StoreCounts {
        let load = |count: &AtomicU64| count.load(Ordering::Relaxed);
        let mut counts = StoreCounts {
            proposals: load(&self.shared.counters.proposals),
            log_syncs: load(&self.shared.counters.log_syncs),
            queue_checks: load(&self.shared.counters.queue_checks),
            busy_ticks: load(&self.shared.counters.busy_ticks),
            replicas_added: load(&self.shared.counters.replicas_added),
            quiescent: load(&self.shared.counters.quiescent),
            ..StoreCounts::default()
        };
        for replica in self.shared.ranges.read().by_id.values() {
            let status = replica.status.lock();
            counts.replicas += 1;
            counts.leaders += u64::from(status.is_leader);
            counts.leases += u64::from(status.is_leaseholder || status.transferring);
            counts.frozen += u64::from(status.is_leader && status.frozen);
            counts.under_replicated += u64::from(status.under_replicated);
            counts.over_replicated += u64::from(status.over_replicated);
            counts.violating += u64::from(status.violates_constraints);
            // A store that rebalances is always in some transfer. One that fails soon ends.
            counts.unavailable += u64::from(status.unavailable && !status.transferring);
            // The leader reports what is replicated, and each replica what only it knows.
            counts.inconsistent += u64::from(if status.inconsistency.is_some() {
                status.is_leader
            } else {
                replica.health.is_suspect()
            });
            counts.load += status.load;
            counts.stats += status.stats;
            counts.log_bytes += status.log_bytes;
            counts.log_bytes_longest = counts.log_bytes_longest.max(status.log_bytes);
        }
        counts
    }

    /// Lists the locks that have waiters, up to the limit `locks_shown_max`.
    #[must_use]
    pub fn contended_locks(&self, now: Mono) -> Vec<LockInfo> {
        let (max, mut all) = (self.shared.config.limits.locks_shown_max, Vec::new());
        for replica in self.shared.ranges.read().by_id.values() {
            let locks = replica.locks.list_contended(max - all.len(), now.0).into_iter();
            all.extend(locks.map(|lock| LockInfo { range_id: replica.range_id.get(), ..lock }));
        }
        all
    }

    /// Returns the ranges whose replica here has met corrupt data since it was last hashed.
    #[must_use]
    pub fn suspects(&self) -> Vec<RangeId> {
        let ranges = self.shared.ranges.read();
        ranges.by_id.values().filter(|it| it.health.is_suspect()).map(|it| it.range_id).collect()
    }

    /// The descriptor of the range here that holds `key`.
    #[must_use]
    pub fn descriptor_of(&self, key: &[u8]) -> Option<Arc<RangeDescriptor>> {
        self.find_by_key(key).map(|replica| replica.descriptor())
    }

    /// Whether this store holds a valid lease of `range` at `now`.
    #[must_use]
    pub fn holds_lease(&self, range: RangeId, now: Mono) -> bool {
        self.find(range)
            .and_then(|replica| replica.lease.get())
            .is_some_and(|serving| now < serving.expires)
    }

    /// Returns this store's lease of `range` if it is valid at `now`. Used by tests.
    #[must_use]
    pub fn lease_of(&self, range: RangeId, now: Mono) -> Option<LeaseView> {
        let replica = self.find(range)?;
        let serving = replica.lease.get()?;
        (now < serving.expires).then_some(LeaseView {
            sequence: serving.sequence,
            term: serving.term,
            start: serving.start,
            expires: serving.expires,
            bound: serving.bound,
            newest_version: replica.newest_version(),
        })
    }

    /// Returns the closed timestamp of this store's replica of `range`.
    #[must_use]
    pub fn closed_timestamp_of(&self, range: RangeId) -> Option<Timestamp> {
        Some(self.find(range)?.closed_timestamps.closed())
    }

    pub(crate) fn find(&self, range: RangeId) -> Option<Arc<ReplicaHandle>> {
        self.shared.ranges.read().by_id.get(&range).cloned()
    }

    pub(crate) fn find_by_key(&self, key: &[u8]) -> Option<Arc<ReplicaHandle>> {
        let ranges = self.shared.ranges.read();
        let (_, replica) = ranges
            .by_start
            .range::<[u8], _>((std::ops::Bound::Unbounded, std::ops::Bound::Included(key)))
            .next_back()?;
        let inside = key < replica.descriptor.read().end_key.as_ref();
        inside.then(|| Arc::clone(replica))
    }

    /// The descriptor of the range here that ends at `key`.
    pub(crate) fn descriptor_before(&self, key: &bytes::Bytes) -> Option<Arc<RangeDescriptor>> {
        let ranges = self.shared.ranges.read();
        let (_, replica) = ranges.by_start.range::<bytes::Bytes, _>(..key).next_back()?;
        Some(replica.descriptor()).filter(|descriptor| descriptor.end_key == *key)
    }

    /// Returns the other ranges on this store whose spans overlap that of `range`, in key order.
    pub(crate) fn overlapping(&self, range: &RangeDescriptor) -> Vec<Arc<RangeDescriptor>> {
        let ranges = self.shared.ranges.read();
        let before_end = ranges.by_start.range::<bytes::Bytes, _>(..&range.end_key).rev();
        let mut others: Vec<_> = before_end
            .map(|(_, replica)| replica.descriptor())
            .take_while(|other| range.start_key < other.end_key)
            .filter(|other| other.range_id != range.range_id)
            .collect();
        others.reverse();
        others
    }

    /// Starts to sample the batches that `range` serves here.
    pub fn start_load_sample(&self, range: RangeId, now: Mono) {
        self.find(range).inspect(|replica| replica.sampler.start(range, self.config(), now));
    }

    /// Ends the sample of `range` and returns it, if one was started.
    #[must_use]
    pub fn finish_load_sample(&self, range: RangeId, now: Mono) -> Option<LoadSample> {
        self.find(range)?.sampler.finish(now)
    }

    pub(crate) fn insert(&self, replica: Arc<ReplicaHandle>) {
        let start = replica.descriptor().start_key.clone();
        let mut ranges = self.shared.ranges.write();
        ranges.by_start.insert(start, Arc::clone(&replica));
        ranges.by_id.insert(replica.range_id, replica);
    }

    pub(crate) fn remove(&self, range: RangeId) {
        let mut ranges = self.shared.ranges.write();
        if let Some(replica) = ranges.by_id.remove(&range) {
            ranges.by_start.retain(|_, other| other.range_id != range);
            drop(ranges);
            replica.remove();
        }
    }

    /// Whether the store stopped.
    #[must_use]
    pub fn is_stopped(&self) -> bool {
        self.shared.stopped.load(Ordering::Acquire)
    }

    /// Permanently stops serving all ranges.
    pub(crate) fn stop(&self) {
        self.shared.stopped.store(true, Ordering::Release);
        let ranges = self.shared.ranges.read();
        ranges.by_id.values().for_each(|replica| replica.remove());
    }
}
