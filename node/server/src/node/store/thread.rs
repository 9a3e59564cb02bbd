//! The thread that steps the store, and the dispatch of each step's outputs.
//!
//! The thread blocks only on its inbox and on the log sync. Everything else that a step requests
//! is sent without blocking, queued for a loop, or spawned.
//!
//! If a sync takes long, a standby thread steps the store until it ends. A thread for the syncs
//! would do the same, but add two wake-ups to every commit on a healthy disk.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::thread::{JoinHandle, Thread};
use std::time::Duration;

use crdb_keys::NodeId;
use crdb_kv::RangeCache;
use crdb_raftstore::{
    DescriptorChange, Input, Mono, Outputs, RangeCount, SnapshotWork, Store, StoreError,
};
use crdb_rocks::RocksEngine;
use crdb_storage::{Durability, Engine as _, WriteBatch};
use parking_lot::{Mutex, MutexGuard};
use tracing::{debug, error, info, warn};

use super::admission::Admission;
use super::disk_health::DiskHealth;
use super::inbox::Inbox;
use super::range_work::{LookupBacklog, MetaBacklog};
use super::snapshot_sender::SnapshotSender;
use crate::clock::{elapsed, mono};
use crate::limits::Limits;
use crate::node::error::NodeError;
use crate::node::lifecycle::Lifecycle;
use crate::node::tasks::Tasks;
use crate::peer::PeerLinks;

/// The owner of a running store's threads. Dropping it stops and joins them.
pub(crate) struct StoreThread {
    inbox: Arc<Inbox>,
    threads: Vec<JoinHandle<()>>,
}

/// The store, which its thread unlocks only during a sync.
struct Stepper {
    store: Store<RocksEngine>,
    /// Whether the second half of a step is outstanding.
    is_mid_step: bool,
    deadline: Mono,
}

impl StoreThread {
    /// Starts to step `store` on a new thread. A store error fails the node.
    pub(crate) fn spawn(
        store: Store<RocksEngine>,
        driver: StoreDriver,
        lifecycle: &Lifecycle,
    ) -> Result<Self, NodeError> {
        let mut owner = Self { inbox: Arc::clone(&driver.inbox), threads: Vec::new() };
        let stepper = Mutex::new(Stepper { store, is_mid_step: false, deadline: Mono(0) });
        let shared = Arc::new((driver, stepper));
        let standby = owner.add("store-standby", &shared, lifecycle, StoreDriver::stand_by)?;
        owner.add("store", &shared, lifecycle, move |driver, stepper| {
            let stepper = &mut stepper.lock();
            let result = driver.run(stepper, &standby);
            stepper.store.stop();
            result
        })?;
        Ok(owner)
    }

    fn add(
        &mut self,
        name: &'static str,
        shared: &Arc<(StoreDriver, Mutex<Stepper>)>,
        lifecycle: &Lifecycle,
        run: impl FnOnce(&StoreDriver, &Mutex<Stepper>) -> Result<(), StoreError> + Send + 'static,
    ) -> Result<Thread, NodeError> {
        let (shared, lifecycle) = (Arc::clone(shared), lifecycle.clone());
        let body = move || {
            let (driver, stepper) = &*shared;
            let _guard = driver.tasks.panic_guard(name);
            // Dispatching outputs may spawn tasks.
            let _runtime = driver.tasks.main.enter();
            match run(driver, stepper) {
                // The other thread reports the cause of a stop.
                Ok(()) | Err(StoreError::Stopped { .. }) => debug!(name, "a store thread ended"),
                Err(error) => lifecycle.fail(NodeError::Store(error)),
            }
        };
        let spawned = std::thread::Builder::new().name(name.to_owned()).spawn(body);
        let spawned = spawned.map_err(NodeError::Thread)?;
        let thread = spawned.thread().clone();
        self.threads.push(spawned);
        Ok(thread)
    }

    /// Stops the threads and waits for their end.
    pub(crate) fn join(&mut self) {
        self.inbox.stop();
        for thread in self.threads.drain(..) {
            thread.thread().unpark();
            // The panic hook has already reported a panic.
            drop(thread.join());
        }
    }
}

impl Drop for StoreThread {
    fn drop(&mut self) {
        self.join();
    }
}

/// The loop of the store thread, with the destinations of the store's outputs.
pub(crate) struct StoreDriver {
    pub(crate) inbox: Arc<Inbox>,
    pub(crate) links: Arc<PeerLinks>,
    pub(crate) snapshots: Arc<SnapshotSender>,
    pub(crate) meta: Arc<MetaBacklog>,
    pub(crate) lookups: Arc<LookupBacklog>,
    pub(crate) range_cache: Arc<RangeCache>,
    pub(crate) disk: Arc<DiskHealth>,
    pub(crate) admission: Arc<Admission>,
    pub(crate) tasks: Tasks,
    pub(crate) limits: Limits,
}

impl StoreDriver {
    /// Steps the store until the inbox is stopped.
    fn run(
        &self,
        stepper: &mut MutexGuard<'_, Stepper>,
        standby: &Thread,
    ) -> Result<(), StoreError> {
        let handle = stepper.store.handle();
        while !self.inbox.is_stopped() {
            self.begin(stepper)?;
            self.disk.begin(elapsed());
            if stepper.store.write_log(mono())? {
                let synced = MutexGuard::unlocked(stepper, || self.sync(handle.engine(), standby));
                let store = handle.config().store_id;
                synced.map_err(|source| StoreError::Storage { store, source })?;
                stepper.store.log_synced(mono());
                stepper.deadline = Mono(0);
            }
            self.finish(stepper)?;
            self.record_write_end(elapsed());
        }
        stepper.store.sync()
    }

    fn sync(&self, engine: &RocksEngine, standby: &Thread) -> Result<(), crdb_storage::Error> {
        let (syncs, began) = (&self.disk.syncs, elapsed());
        syncs.begin(began);
        let was_slow = self.is_sync_slow(began);
        if was_slow {
            standby.unpark();
        }
        let result = engine.write(&WriteBatch::new(), Durability::Synced);
        let ended = elapsed();
        self.admission.record_sync(syncs.end(ended), ended);
        // The clock is read again, since the standby may have read it after `ended`.
        if was_slow || elapsed().saturating_sub(began) >= self.limits.sync_wait_max {
            self.inbox.interrupt();
        }
        result
    }

    /// Whether a sync is running that is slow, or that follows a slow one.
    fn is_sync_slow(&self, now: Duration) -> bool {
        let syncs = &self.disk.syncs;
        syncs.running_for(now).is_some() && syncs.latest(now) >= self.limits.sync_wait_max
    }

    /// Steps the store during slow syncs, until the inbox is stopped.
    fn stand_by(&self, stepper: &Mutex<Stepper>) -> Result<(), StoreError> {
        let is_needed = || self.is_sync_slow(elapsed()) && !self.inbox.is_stopped();
        while !self.inbox.is_stopped() {
            std::thread::park_timeout(self.limits.sync_check_interval);
            let Some(mut stepper) = is_needed().then(|| stepper.try_lock()).flatten() else {
                continue;
            };
            while is_needed() {
                if !stepper.is_mid_step {
                    self.begin(&mut stepper)?;
                    // It asks for no sync while one is running.
                    stepper.store.write_log(mono())?;
                }
                self.finish(&mut stepper)?;
            }
        }
        Ok(())
    }

    fn begin(&self, stepper: &mut Stepper) -> Result<(), StoreError> {
        let mut inputs = self.inbox.take(stepper.deadline, mono());
        self.disk.steps.begin(elapsed());
        self.dispatch(stepper.store.begin(mono(), &mut inputs)?);
        stepper.is_mid_step = true;
        Ok(())
    }

    /// Runs the second half of a step, unless the other thread has.
    fn finish(&self, stepper: &mut Stepper) -> Result<(), StoreError> {
        if std::mem::take(&mut stepper.is_mid_step) {
            let began = mono();
            let outputs = stepper.store.finish(began)?;
            if outputs.synced {
                self.admission.record_sync(mono().since(began), elapsed());
            }
            stepper.deadline = outputs.next_deadline;
            self.dispatch(outputs);
        }
        Ok(())
    }

    /// Records the end of a log write, and informs the store if its disk degraded or recovered.
    fn record_write_end(&self, now: Duration) {
        let Some(degraded) = self.disk.end(now, &self.limits) else { return };
        if degraded {
            warn!("the disk stalls repeatedly: the store transfers its leases to other nodes");
        } else {
            info!("the disk has recovered: the store accepts leases again");
        }
        self.inbox.push(Input::Unhealthy(degraded));
    }

    fn dispatch(&self, outputs: Outputs<RocksEngine>) {
        for (store, batch) in outputs.messages {
            self.links.send_raft(NodeId(store.get()), &batch);
        }
        for request in outputs.snapshots {
            self.snapshots.send(request);
        }
        for work in outputs.work {
            self.apply_snapshot(work);
        }
        for lookup in outputs.lookups {
            self.lookups.push(lookup.range_id.get(), lookup.key);
        }
        for count in outputs.counts {
            self.count(count);
        }
        for DescriptorChange { descriptor, leader } in outputs.descriptors {
            debug!(
                range = descriptor.range_id,
                generation = descriptor.generation,
                "new descriptor"
            );
            self.range_cache.insert(descriptor.clone());
            self.snapshots.transfers.observe(&descriptor);
            if leader {
                self.meta.push_newest(descriptor);
            }
        }
    }

    /// Recomputes the statistics of a range on a blocking thread.
    fn count(&self, mut count: RangeCount<RocksEngine>) {
        let (inbox, stop) = (Arc::clone(&self.inbox), self.tasks.stop.clone());
        self.tasks.tracker.spawn_blocking(move || {
            while !stop.is_cancelled() {
                match count.advance() {
                    Ok(None) => {}
                    Ok(Some(counted)) => return inbox.push(counted),
                    Err(error) => return error!(%error, "cannot recompute range statistics"),
                }
            }
        });
    }

    /// Applies a snapshot on a blocking thread, because that takes too long for a step.
    fn apply_snapshot(&self, mut work: SnapshotWork<RocksEngine>) {
        let inbox = Arc::clone(&self.inbox);
        // After a panic the replica would wait for its data forever, without any error.
        let guard = self.tasks.panic_guard("snapshot application");
        self.tasks.tracker.spawn_blocking(move || {
            let _guard = guard;
            let done = loop {
                if let ControlFlow::Break(done) = work.advance() {
                    break done;
                }
            };
            if let Some(input) = done {
                inbox.push(input);
            }
        });
    }
}
