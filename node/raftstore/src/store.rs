//! The store: all replicas of one data directory, driven in steps.
//!
//! ```text
//! begin(now, inputs):  messages ─▶ deferred votes ─▶ ticks ─▶ Readys of all ranges that have one
//!                      └▶ messages that leaders may send before their own sync
//! write_log(now):      ONE log batch ─▶ the driver syncs, and reports `log_synced`
//! finish(now):         durable votes and acknowledgements ─▶ ONE apply batch
//!                      └▶ answers, lease renewals, the rest of the messages
//! ```
//!
//! Between the two halves the driver sends the messages that `begin` returned, so that followers
//! write their logs concurrently with the leader. It normally waits for the sync before `finish`;
//! if that takes long, it goes on without. [`Store::step`] runs both halves and syncs by itself.
//!
//! The store has no clock of its own: the monotonic time is an argument, and the hybrid clock is
//! injected. `now` must have been read after the inputs were received, because leader support that
//! starts too early also ends too early.
//!
//! A driver is a loop on a dedicated thread:
//!
//! ```text
//! loop {
//!     wait for inputs, but not beyond `next_deadline`;      // a bounded channel
//!     let early = store.begin(mono(), &mut inputs)?;        // an error stops the process
//!     send(early.messages);
//!     if store.write_log(mono())? { sync()?; store.log_synced(mono()); }
//!     let late = store.finish(mono())?;
//!     send(late.messages); start(late.snapshots); publish(late.descriptors);
//! }
//! ```
//!
//! Invariants:
//! 1. No vote, append acknowledgement or lease acknowledgement is sent before the state that it
//!    depends on is durable.
//! 2. No lease acknowledgement is sent while the persisted wall stamp is older than half a second.
//!    A leader's support for itself ends there too.
//! 3. After the first error, the store accepts, writes and serves nothing.

mod log_write;
mod tick;

use std::any::Any;
use std::collections::{BTreeMap, BTreeSet};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use crdb_allocator::{Priority, SpanConfigs, StoreInfo};
use crdb_keys::hlc::Clock;
use crdb_keys::{RangeId, StoreId, Timestamp, nanos};
use crdb_proto::peer::{RaftBatch, RangeHeartbeat};
use crdb_storage::{Durability, Engine, WriteBatch};

use crate::campaign_queue::CampaignQueue;
use crate::config::{Mono, StoreConfig};
use crate::error::StoreError;
use crate::handle::StoreHandle;
use crate::input::Input;
use crate::lease::SentAt;
use crate::log_sync::{LogSync, SyncNeed};
use crate::outbox::Outbox;
use crate::output::Outputs;
use crate::pending_messages::PendingMessages;
use crate::replica::{Ctx, IdleReplicas, Replica};
use crate::snapshot_work::SnapshotWork;
use crate::store_heartbeat::Quiescence;

/// All replicas of one data directory.
pub struct Store<E: Engine> {
    pub(crate) handle: StoreHandle<E>,
    /// Boxed, so that the tree stays small enough for the processor's cache.
    pub(crate) replicas: BTreeMap<RangeId, Box<Replica<E>>>,
    /// The fast-path state of the replicas that only exchange heartbeats.
    pub(crate) idle: IdleReplicas,
    /// The replicas that are neither quiescent nor parked, which are all that a tick visits.
    pub(crate) active: BTreeSet<RangeId>,
    pub(crate) quiescence: Quiescence,
    campaigns: CampaignQueue,
    /// Idle leaders whose leases the second half of the step renews.
    pub(crate) renewing: Vec<RangeId>,
    /// Heartbeat responses of idle followers. Like raft's, they are sent in the second half of the
    /// step.
    pub(crate) responses: Vec<(StoreId, RangeHeartbeat)>,
    pub(crate) outbox: Outbox,
    /// Replicas that may have a raft `Ready`.
    pub(crate) dirty: BTreeSet<RangeId>,
    /// Replicas that every step checks even without input. The set keeps a step's cost independent
    /// of the number of ranges.
    pub(crate) watched: BTreeSet<RangeId>,
    /// Replicas with a pending lease acknowledgement.
    pub(crate) pending_acks: Vec<RangeId>,
    pub(crate) stores: Vec<StoreInfo>,
    pub(crate) span_configs: Arc<SpanConfigs>,
    /// A counter of the changes to `stores` that require the replicate queue to check every range.
    pub(crate) placement: u64,
    /// Ranges led from here that are changing their replicas.
    pub(crate) moving: BTreeSet<RangeId>,
    /// Ranges that wait for permission to change their replicas, by priority.
    pub(crate) throttled: BTreeSet<(Priority, RangeId)>,
    /// The earliest time for the next rebalancing move.
    balance_at: Mono,
    /// For each store, the time at which a stalled replica was last removed from it.
    stalled_at: BTreeMap<StoreId, Mono>,
    pub(crate) draining: bool,
    /// Whether the store sheds its leases because its disk stalls.
    pub(crate) unhealthy: bool,
    /// Whether the node receives nothing from its peers.
    pub(crate) isolated: bool,
    pub(crate) log_batch: WriteBatch,
    /// The tombstones in the unwritten log batch: for each range, the lowest replica id that may be
    /// created.
    pub(crate) tombstoned: BTreeMap<RangeId, u64>,
    /// Ingested snapshot files, to be deleted once the log batch has removed their record.
    pub(crate) ingested: Vec<u64>,
    /// Buffered messages for ranges that this store does not have yet.
    pub(crate) pending_messages: PendingMessages,
    pub(crate) sync_need: SyncNeed,
    log: LogSync,
    /// Whether `write_log` has written this step's log batch.
    is_log_written: bool,
    /// The replicas that wait for a sync.
    unsynced: BTreeSet<RangeId>,
    /// Whether a sync was postponed to the next write, which only a planted bug does.
    sync_owed: bool,
    pub(crate) outputs: Outputs<E>,
    pub(crate) sent: SentAt,
    next_tick: Mono,
    ticks: u64,
    /// The time at which closed timestamps were last sent over the side transport.
    side_transport_sent_at: Mono,
    started: bool,
    failed: bool,
    /// The start of the process, for replicas created later.
    pub(crate) opened_at: Mono,
    pub(crate) restart_bound: Timestamp,
}

/// The disjoint borrows that [`Store::parts`] returns.
type StoreParts<'a, E> =
    (Ctx<'a, E>, &'a mut BTreeMap<RangeId, Box<Replica<E>>>, &'a mut IdleReplicas);

impl<E: Engine> std::fmt::Debug for Store<E> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "store {}", self.handle.shared.config.store_id)
    }
}

impl<E: Engine> Store<E> {
    pub(crate) fn assemble(
        handle: StoreHandle<E>,
        replicas: BTreeMap<RangeId, Box<Replica<E>>>,
        stored_stamp: Option<Timestamp>,
        restart_bound: Timestamp,
        now: Mono,
    ) -> Self {
        let config = &handle.shared.config;
        let incarnation = config.incarnation;
        let next_tick = now.after(config.timing.tick);
        Self {
            outbox: Outbox::new(incarnation, &config.limits),
            pending_messages: PendingMessages::new(&config.limits),
            dirty: replicas.keys().copied().collect(),
            watched: BTreeSet::new(),
            pending_acks: Vec::new(),
            idle: IdleReplicas::default(),
            active: replicas.keys().copied().collect(),
            quiescence: Quiescence::default(),
            campaigns: CampaignQueue::default(),
            renewing: Vec::new(),
            responses: Vec::new(),
            handle,
            replicas,
            stores: Vec::new(),
            span_configs: Arc::default(),
            placement: 0,
            moving: BTreeSet::new(),
            throttled: BTreeSet::new(),
            balance_at: Mono::default(),
            stalled_at: BTreeMap::new(),
            draining: false,
            unhealthy: false,
            isolated: false,
            log_batch: WriteBatch::new(),
            tombstoned: BTreeMap::new(),
            ingested: Vec::new(),
            sync_need: SyncNeed::None,
            log: LogSync::after(stored_stamp),
            is_log_written: false,
            unsynced: BTreeSet::new(),
            sync_owed: false,
            outputs: Outputs::default(),
            sent: SentAt::default(),
            next_tick,
            ticks: 0,
            side_transport_sent_at: Mono::default(),
            started: false,
            failed: false,
            opened_at: now,
            restart_bound,
        }
    }

    /// A handle for the threads that evaluate requests.
    #[must_use]
    pub fn handle(&self) -> StoreHandle<E> {
        self.handle.clone()
    }

    /// Runs both halves of a step.
    pub fn step(&mut self, now: Mono, inputs: &mut Vec<Input>) -> Result<Outputs<E>, StoreError> {
        let mut early = self.begin(now, inputs)?;
        let late = self.finish(now)?;
        early.messages.extend(late.messages);
        early.snapshots.extend(late.snapshots);
        early.work.extend(late.work);
        early.lookups.extend(late.lookups);
        early.counts.extend(late.counts);
        early.descriptors.extend(late.descriptors);
        early.synced = late.synced;
        early.next_deadline = late.next_deadline;
        Ok(early)
    }

    /// Runs the first half of a step, which handles `inputs`. The returned messages can be sent at
    /// once.
    pub fn begin(&mut self, now: Mono, inputs: &mut Vec<Input>) -> Result<Outputs<E>, StoreError> {
        self.run_unless_failed(|store| store.begin_inner(now, inputs))
    }

    /// Runs the second half of a step, which applies committed entries and renews leases.
    pub fn finish(&mut self, now: Mono) -> Result<Outputs<E>, StoreError> {
        self.run_unless_failed(|store| store.finish_inner(now))
    }

    /// Runs half a step, unless the store has failed. Any error stops the store and fails all
    /// waiting requests. So does a panic, the raft library's reaction to a violated invariant; the
    /// process would otherwise look alive but serve nothing.
    fn run_unless_failed<T>(
        &mut self,
        work: impl FnOnce(&mut Self) -> Result<T, StoreError>,
    ) -> Result<T, StoreError> {
        let store = self.config().store_id;
        if self.failed {
            return Err(StoreError::Stopped { store });
        }
        // Unwind safety: state that a panic leaves inconsistent is never used again.
        let result = catch_unwind(AssertUnwindSafe(|| work(self))).unwrap_or_else(|panic| {
            Err(StoreError::Panicked { store, detail: panic_message(&*panic) })
        });
        if let Err(error) = &result {
            tracing::error!(%error, "the store stops");
            self.stop();
        }
        result
    }

    /// Makes the applied state durable, so that offline tools find it after a graceful stop.
    pub fn sync(&self) -> Result<(), StoreError> {
        self.write(&WriteBatch::new(), Durability::Synced)
    }

    /// Stops serving permanently. In-flight proposals end as ambiguous.
    pub fn stop(&mut self) {
        self.failed = true;
        self.handle.stop();
        for replica in self.replicas.values_mut() {
            replica.shut_down();
        }
    }

    fn begin_inner(
        &mut self,
        now: Mono,
        inputs: &mut Vec<Input>,
    ) -> Result<Outputs<E>, StoreError> {
        self.sent = SentAt { mono: now, timestamp: self.clock().now() };
        self.refresh_wall_stamp();
        if !self.started {
            self.started = true;
            self.for_each(now, |replica, ctx| {
                replica.ingest(ctx, true);
                replica.campaign_if_sole(ctx);
            });
        }
        for input in inputs.drain(..) {
            self.handle_input(now, input)?;
        }
        self.for_each_watched(now, Replica::release_deferred_votes);
        if now >= self.next_tick {
            let tick = self.count_tick(now);
            self.tick(now, tick);
            self.frozen_ranges().into_iter().for_each(|range| self.advance_frozen(now, range));
        }
        self.for_each_watched(now, |replica, ctx| {
            replica.advance_transfer(ctx);
            replica.advance_merge(ctx);
        });
        self.collect(now)?;
        let mut early = self.take_outputs();
        // Otherwise the messages wait for the second half, which normally has a new stamp.
        if self.is_wall_stamp_fresh() {
            early.messages = self.outbox.flush(self.sent);
        }
        Ok(early)
    }

    fn collect(&mut self, now: Mono) -> Result<(), StoreError> {
        self.destroy_removed();
        let dirty = std::mem::take(&mut self.dirty);
        let mut batch = std::mem::take(&mut self.log_batch);
        let mut result = Ok(());
        for range in &dirty {
            let collected = self.with(now, *range, |replica, ctx| replica.collect(ctx, &mut batch));
            match collected {
                Some(Ok(need)) => self.sync_need = self.sync_need.max(need),
                Some(Err(error)) => result = Err(error),
                None => {}
            }
        }
        self.log_batch = batch;
        self.dirty = dirty;
        result
    }

    fn finish_inner(&mut self, now: Mono) -> Result<Outputs<E>, StoreError> {
        self.write_log_blocking()?;
        // Read the clock again, since the messages of this half need their own send time.
        self.sent = SentAt { mono: now, timestamp: self.clock().now() };
        self.renew_idle(now);
        if self.is_wall_stamp_fresh() {
            self.renew_quiescent(now);
        }
        for (to, response) in self.responses.drain(..) {
            self.outbox.heartbeat_response(to, response);
        }
        let dirty = std::mem::take(&mut self.dirty);
        self.apply_committed(now, &dirty)?;
        for range in dirty {
            let more = self.with(now, range, |replica, ctx| {
                replica.advance_transfer(ctx);
                replica.renew(ctx);
                replica.advance_merge(ctx);
                (replica.has_ready() || replica.is_removed(), replica.awaits_sync())
            });
            let (has_more, awaits_sync) = more.unwrap_or_default();
            self.dirty.extend(has_more.then_some(range));
            self.unsynced.extend(awaits_sync.then_some(range));
        }
        self.send_lease_acks();
        let mut outputs = self.take_outputs();
        outputs.messages = self.outbox.flush(self.sent);
        outputs.next_deadline = self.next_deadline(now);
        Ok(outputs)
    }

    /// Whether the store transfers each lease as soon as there is a target.
    pub(crate) fn sheds_leases(&self) -> bool {
        self.draining || self.unhealthy || self.is_sync_stalled()
    }

    /// Requests the deletion of snapshot files that no record names.
    pub(crate) fn remove_files(&mut self, files: u64) {
        let work = SnapshotWork::remove(&self.handle.shared.engine, files);
        self.outputs.work.push(work);
    }

    pub(crate) fn write(&self, batch: &WriteBatch, sync: Durability) -> Result<(), StoreError> {
        let shared = &self.handle.shared;
        shared
            .engine
            .write(batch, sync)
            .map_err(|source| StoreError::Storage { store: shared.config.store_id, source })
    }

    fn send_lease_acks(&mut self) {
        if !self.is_wall_stamp_fresh() {
            return;
        }
        for range in std::mem::take(&mut self.pending_acks) {
            let ack = match self.idle.get_mut(range) {
                Some(idle) => idle.take_ack(),
                None => match self.replicas.get_mut(&range) {
                    Some(replica) if replica.has_unsynced_term() => {
                        self.pending_acks.push(range);
                        None
                    }
                    replica => replica.and_then(|replica| replica.take_ack()),
                },
            };
            if let Some((store, ack)) = ack {
                self.outbox.lease_ack(store, ack);
            }
        }
    }

    fn next_deadline(&self, now: Mono) -> Mono {
        if !self.dirty.is_empty() || self.log.is_due() {
            return now;
        }
        let limits = &self.config().limits;
        let waits = self
            .watched
            .iter()
            .filter_map(|range| self.replicas.get(range))
            .flat_map(|replica| [replica.votes_deferred_until(), replica.transfer_deadline(limits)])
            .flatten()
            .filter(|deadline| *deadline > now);
        waits.chain(self.outbox.deadline()).min().unwrap_or(Mono::NEVER).min(self.next_tick)
    }

    fn take_outputs(&mut self) -> Outputs<E> {
        let mut outputs = std::mem::take(&mut self.outputs);
        outputs.next_deadline = self.next_tick;
        outputs
    }

    pub(crate) fn config(&self) -> &StoreConfig {
        &self.handle.shared.config
    }

    pub(crate) fn clock(&self) -> &Clock {
        &self.handle.shared.clock
    }

    /// Splits the store into the context for replicas, the replicas, and their idle states.
    pub(crate) fn parts(&mut self, now: Mono) -> StoreParts<'_, E> {
        let draining = self.sheds_leases();
        let shared = &self.handle.shared;
        let ctx = Ctx {
            now,
            sent: self.sent,
            stamp: self.log.stamp,
            log: self.log.position,
            clock: &shared.clock,
            config: &shared.config,
            handle: &self.handle,
            stores: &self.stores,
            span_configs: &self.span_configs,
            placement: self.placement,
            moving: self.moving.len(),
            top_waiting_priority: self.throttled.last().map(|(priority, _)| *priority),
            balance_at: &mut self.balance_at,
            stalled_at: &mut self.stalled_at,
            outbox: &mut self.outbox,
            outputs: &mut self.outputs,
            draining,
            isolated: self.isolated,
        };
        (ctx, &mut self.replicas, &mut self.idle)
    }

    /// Runs `work` on one replica, after waking it if it is idle, and updates the store's indexes
    /// of replicas.
    pub(crate) fn with<T>(
        &mut self,
        now: Mono,
        range: RangeId,
        work: impl FnOnce(&mut Replica<E>, &mut Ctx<'_, E>) -> T,
    ) -> Option<T> {
        self.unquiesce(range);
        if self.campaigns.unpark(range) && self.replicas.contains_key(&range) {
            self.active.insert(range);
        }
        let (mut ctx, replicas, idle) = self.parts(now);
        let replica = replicas.get_mut(&range)?;
        if let Some(idle) = idle.ticking.remove(&range) {
            replica.wake(idle);
        }
        let (waiting_priority, owed) = (replica.waiting_priority(), replica.has_pending_ack());
        let result = work(replica, &mut ctx);
        let (next, is_watched) = (replica.waiting_priority(), replica.is_watched());
        let (owes, is_moving) = (replica.has_pending_ack(), replica.is_moving());
        if owes && !owed {
            self.pending_acks.push(range);
        }
        if next != waiting_priority {
            if let Some(waiting_priority) = waiting_priority {
                self.throttled.remove(&(waiting_priority, range));
            }
            self.throttled.extend(next.map(|next| (next, range)));
        }
        if is_watched {
            self.watched.insert(range);
        } else {
            self.watched.remove(&range);
        }
        if is_moving {
            self.moving.insert(range);
        } else {
            self.moving.remove(&range);
        }
        Some(result)
    }

    fn for_each(&mut self, now: Mono, work: impl Fn(&mut Replica<E>, &mut Ctx<'_, E>)) {
        let ranges: Vec<RangeId> = self.replicas.keys().copied().collect();
        self.for_ranges(now, &ranges, work);
    }

    fn for_each_watched(&mut self, now: Mono, work: impl Fn(&mut Replica<E>, &mut Ctx<'_, E>)) {
        self.watched.retain(|range| self.replicas.contains_key(range));
        let ranges: Vec<RangeId> = self.watched.iter().copied().collect();
        self.for_ranges(now, &ranges, work);
    }

    fn for_ranges(
        &mut self,
        now: Mono,
        ranges: &[RangeId],
        work: impl Fn(&mut Replica<E>, &mut Ctx<'_, E>),
    ) {
        for range in ranges.iter().copied() {
            let ready = self.with(now, range, |replica, ctx| {
                work(replica, ctx);
                replica.has_ready() || replica.must_renew(ctx.now)
            });
            if ready == Some(true) {
                self.dirty.insert(range);
            }
        }
    }

    /// Whether `batch` may get a lease acknowledgement: its sender's clock is at most the maximum
    /// offset ahead.
    pub(crate) fn may_acknowledge(&self, batch: &RaftBatch) -> bool {
        let sent_at = batch.sent_at.map(Timestamp::from).unwrap_or_default();
        let clock = self.clock();
        let limit = clock.wall_nanos().saturating_add(nanos(clock.max_offset()));
        !sent_at.is_zero() && sent_at.wall_nanos <= limit
    }
}

/// Returns the message of a panic.
fn panic_message(panic: &(dyn Any + Send)) -> String {
    let text = panic.downcast_ref::<String>().map(String::as_str);
    let text = text.or_else(|| panic.downcast_ref::<&str>().copied());
    text.unwrap_or("a panic of unknown kind").to_owned()
}
