//! A simulated node: its store, disk, clocks and gateway.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use crdb_keys::hlc::{Clock, ManualClock};
use crdb_keys::{NodeId, RangeId, StoreId};
use crdb_kv::DistSender;
use crdb_liveness::HealthMonitor;
use crdb_proto::kv::RangeDescriptor;
use crdb_raftstore::{Input, Mono, RangeStatus, Store, StoreConfig, StoreError, StoreHandle};
use crdb_storage::MemoryEngine;
use parking_lot::Mutex;

use crate::exec::{Caller, Runtime};
use crate::gateway::{Gateway, SimTransport};
use crate::gray_state::Prober;
use crate::ids::{node_id, store_id};
use crate::plan::{Bug, Options, Plan};
use crate::serve::RequestServer;
use crate::time::{EPOCH, MAX_OFFSET, MS};

/// The free space of a store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Disk {
    Available,
    /// The store rejects snapshots, and reports that it is full.
    Full,
    /// The store rejects snapshots although it reports free space, as when the range is larger than
    /// that space.
    NearlyFull,
}

/// A sync of the log that has not ended.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RunningSync {
    pub(crate) began: u64,
    pub(crate) ends: u64,
    /// The engine's position at the start. Later writes are not covered.
    pub(crate) position: usize,
}

/// A simulated node. Its index starts at 0, and its store id is the index plus one.
pub(crate) struct Node {
    pub(crate) index: usize,
    pub(crate) engine: MemoryEngine,
    pub(crate) wall: Arc<ManualClock>,
    /// The lead of the wall clock over the true time.
    pub(crate) offset: u64,
    /// The monotonic clock's reading at time zero; different in each process.
    mono_origin: u64,
    pub(crate) store: Option<Store<MemoryEngine>>,
    pub(crate) handle: Option<StoreHandle<MemoryEngine>>,
    pub(crate) inputs: Vec<Input>,
    /// The number of the current process. Events for an earlier one are ignored.
    pub(crate) process: u64,
    /// Whether the store is between the two halves of a step.
    pub(crate) busy: bool,
    /// The time of the next step.
    pub(crate) wake_at: u64,
    pub(crate) paused_until: u64,
    pub(crate) slow_disk_until: u64,
    /// The duration of a sync while the disk is slow.
    pub(crate) slow_sync: Range<u64>,
    /// The time before which no new sync ends.
    pub(crate) stalled_until: u64,
    pub(crate) sync: Option<RunningSync>,
    /// The duration of the last sync.
    pub(crate) last_sync: u64,
    pub(crate) monitor: Arc<Mutex<HealthMonitor>>,
    /// Whether the monitor has told the store that no peer is heard.
    pub(crate) reports_isolation: bool,
    /// The calls on the current connection to each peer.
    pub(crate) calls: BTreeMap<usize, Vec<Caller>>,
    pub(crate) prober: Prober,
    pub(crate) down_since: u64,
    pub(crate) decommissioning: bool,
    /// Whether the node runs but is partitioned from all others for so long that it counts as down.
    pub(crate) isolated: bool,
    pub(crate) disk: Disk,
    /// Whether the node's disk is destroyed, so that it never restarts.
    pub(crate) lost: bool,
    /// The range cache of the previous process.
    heard: Vec<RangeDescriptor>,
    pub(crate) server: Option<RequestServer>,
    pub(crate) gateway: Option<Gateway>,
}

impl Node {
    pub(crate) fn new(index: usize) -> Self {
        let monitor = HealthMonitor::new(node_id(index), crdb_liveness::Limits::default());
        Self {
            index,
            engine: MemoryEngine::new(),
            wall: Arc::new(ManualClock::new(EPOCH)),
            offset: 0,
            mono_origin: 0,
            store: None,
            handle: None,
            inputs: Vec::new(),
            process: 0,
            busy: false,
            wake_at: u64::MAX,
            paused_until: 0,
            slow_disk_until: 0,
            slow_sync: 50 * MS..900 * MS,
            stalled_until: 0,
            sync: None,
            last_sync: 0,
            monitor: Arc::new(Mutex::new(monitor)),
            reports_isolation: false,
            calls: BTreeMap::new(),
            prober: Prober::default(),
            down_since: 0,
            decommissioning: false,
            isolated: false,
            disk: Disk::Available,
            lost: false,
            heard: Vec::new(),
            server: None,
            gateway: None,
        }
    }

    pub(crate) fn store_id(&self) -> StoreId {
        store_id(self.index)
    }

    pub(crate) fn node_id(&self) -> NodeId {
        node_id(self.index)
    }

    pub(crate) fn is_up(&self) -> bool {
        self.store.is_some()
    }

    pub(crate) fn is_reachable(&self) -> bool {
        self.is_up() && !self.isolated
    }

    /// The status of the replica of `range` here, if the node runs and has one.
    pub(crate) fn status(&self, range: RangeId) -> Option<RangeStatus> {
        let ranges = self.handle.as_ref()?.ranges();
        ranges.into_iter().find(|status| status.descriptor.range_id == range.get())
    }

    /// Sets the wall clock to match `now`, and returns the monotonic time.
    pub(crate) fn set_time(&self, now: u64) -> Mono {
        self.wall.set(EPOCH + now + self.offset);
        self.mono(now)
    }

    /// The reading of the monotonic clock.
    pub(crate) fn mono(&self, now: u64) -> Mono {
        Mono(self.mono_origin + now)
    }

    /// Returns a fresh hybrid clock over the node's wall clock, as a new process has.
    pub(crate) fn clock(&self) -> Clock {
        Clock::new(Arc::clone(&self.wall) as _, MAX_OFFSET)
    }

    /// Starts a process on the existing disk.
    pub(crate) fn start(
        &mut self,
        now: u64,
        bits: u64,
        runtime: &Arc<Runtime>,
        options: Options,
        plan: &Plan,
    ) -> Result<(), StoreError> {
        self.process += 1;
        self.mono_origin = 1_000 * MS + bits % (1 << 40);
        let mono = self.set_time(now);
        let mut config = StoreConfig::new(self.node_id(), self.store_id(), bits | 1);
        config.planted = options.bug.and_then(Bug::of_store);
        config.limits = plan.limits;
        config.storage = plan.storage;
        config.settings.set_closed_target(Duration::from_nanos(plan.closed_target));
        // The store must time out before the gateway does.
        config.limits.lease_wait_timeout = Duration::from_millis(700);
        let clock = self.clock();
        let store = Store::open(self.engine.clone(), clock.clone(), config, mono)?;
        let handle = store.handle();
        let (runtime, mono_origin) = (Arc::clone(runtime), self.mono_origin);
        let bug = options.bug.and_then(Bug::of_gateway);
        let transport = SimTransport {
            runtime: Arc::clone(&runtime),
            node: self.index,
            clock,
            mono_origin,
            monitor: Arc::clone(&self.monitor),
            // A gateway that does not know of them yet must be correct too.
            has_global_reads: plan.global_reads && !bits.is_multiple_of(5),
        };
        let heard = std::mem::take(&mut self.heard);
        let gateway =
            Gateway::new(transport, &handle, heard, (plan.call_timeout, plan.kv), (bits, bug));
        gateway.spawn_background_task();
        self.server = Some(RequestServer {
            runtime,
            node: self.index,
            store: handle.clone(),
            sender: Arc::<DistSender>::clone(&gateway.sender),
            mono_origin,
            long_pause: plan.long_pause,
            bug,
        });
        self.gateway = Some(gateway);
        self.handle = Some(handle);
        self.store = Some(store);
        self.busy = false;
        Ok(())
    }

    pub(crate) fn slow_down_disk(&mut self, sync: Range<u64>, until: u64) {
        (self.slow_sync, self.slow_disk_until) = (sync, until);
    }

    /// Reports the running sync to the store, if it has ended.
    pub(crate) fn complete_sync(&mut self, now: u64) {
        let mono = self.mono(now);
        if let Some(store) = &mut self.store
            && let Some(sync) = self.sync.take_if(|it| it.ends <= now)
        {
            self.engine.sync_up_to(sync.position);
            self.last_sync = now - sync.began;
            store.log_synced(mono);
        }
    }

    /// The duration of the last sync, or of the running one if that is longer.
    pub(crate) fn latest_sync(&self, now: u64) -> u64 {
        self.last_sync.max(self.sync.map_or(0, |it| now - it.began))
    }

    /// Destroys the disk of a node that is down.
    pub(crate) fn destroy_disk(&mut self) {
        self.lost = true;
        self.engine = MemoryEngine::new();
        self.heard.clear();
    }

    /// Crashes the process. The disk keeps all synced batches and `keep` unsynced ones.
    pub(crate) fn crash(&mut self, now: u64, keep: usize) {
        self.inputs.clear();
        if let Some(gateway) = self.gateway.take() {
            self.heard = gateway.cache().descriptors();
        }
        self.server = None;
        self.handle = None;
        self.store = None;
        (self.sync, self.last_sync) = (None, 0);
        self.wake_at = u64::MAX;
        self.down_since = now;
        self.engine.crash(keep);
    }
}
