//! The thread that steps the store, and the dispatch of each step's outputs.
//!
//! The thread blocks only on its inbox and on the log sync. Everything else that a step requests
//! is sent without blocking, queued for a loop, or spawned.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use crdb_keys::NodeId;
use crdb_kv::RangeCache;
use crdb_raftstore::{
    DescriptorChange, Input, Mono, Outputs, RangeCount, SnapshotWork, Store, StoreError,
};
use crdb_rocks::RocksEngine;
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

/// The owner of a running store thread. Dropping it stops and joins the thread.
pub(crate) struct StoreThread {
    inbox: Arc<Inbox>,
    thread: Option<JoinHandle<()>>,
}

impl StoreThread {
    /// Starts to step `store` on a new thread. A store error fails the node.
    pub(crate) fn spawn(
        mut store: Store<RocksEngine>,
        driver: StoreDriver,
        lifecycle: Lifecycle,
    ) -> Result<Self, NodeError> {
        let (inbox, guard) = (Arc::clone(&driver.inbox), driver.tasks.panic_guard("store"));
        let body = move || {
            let _guard = guard;
            // Dispatching outputs may spawn tasks.
            let _runtime = driver.tasks.main.enter();
            if let Err(error) = driver.run(&mut store) {
                lifecycle.fail(NodeError::Store(error));
            }
            store.stop();
            debug!("the store thread ended");
        };
        let thread = std::thread::Builder::new().name("store".to_owned()).spawn(body);
        Ok(Self { inbox, thread: Some(thread.map_err(NodeError::Thread)?) })
    }

    /// Stops the thread and waits for its end.
    pub(crate) fn join(&mut self) {
        self.inbox.stop();
        if let Some(thread) = self.thread.take() {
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
    fn run(&self, store: &mut Store<RocksEngine>) -> Result<(), StoreError> {
        let mut deadline = Mono(0);
        while !self.inbox.is_stopped() {
            let mut inputs = self.inbox.take(deadline, mono());
            self.dispatch(store.begin(mono(), &mut inputs)?);
            let began = elapsed();
            self.disk.begin(began);
            let after_sync = store.finish(mono());
            let ended = elapsed();
            self.record_write_end(ended);
            let after_sync = after_sync?;
            if after_sync.synced {
                self.admission.record_sync(ended.saturating_sub(began), ended);
            }
            deadline = after_sync.next_deadline;
            self.dispatch(after_sync);
        }
        store.sync()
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
