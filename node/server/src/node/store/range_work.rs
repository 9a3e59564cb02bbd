//! Work that the store requests but cannot do itself, because it needs key-value requests: writing
//! meta entries, and looking up the current descriptor of a range.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crdb_keys::Key;
use crdb_kv::DistSender;
use crdb_proto::kv::RangeDescriptor;
use crdb_raftstore::Input;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tracing::debug;

use super::inbox::Inbox;

/// Pending work by range id. It keeps one item per range, which limits its size.
pub(crate) struct RangeBacklog<T> {
    waiting: Mutex<BTreeMap<u64, T>>,
    arrived: Notify,
}

/// The descriptors whose meta entries must be written.
pub(crate) type MetaBacklog = RangeBacklog<RangeDescriptor>;
/// The start keys of the ranges whose descriptors must be looked up.
pub(crate) type LookupBacklog = RangeBacklog<Key>;

impl<T> Default for RangeBacklog<T> {
    fn default() -> Self {
        Self { waiting: Mutex::default(), arrived: Notify::new() }
    }
}

impl MetaBacklog {
    /// Queues a descriptor, unless a newer one is queued.
    pub(super) fn push_newest(&self, descriptor: RangeDescriptor) {
        let mut waiting = self.waiting.lock();
        let known = waiting.get(&descriptor.range_id).map_or(0, |known| known.generation);
        if descriptor.generation >= known {
            waiting.insert(descriptor.range_id, descriptor);
        }
        drop(waiting);
        self.arrived.notify_one();
    }
}

impl<T> RangeBacklog<T> {
    pub(super) fn push(&self, range: u64, work: T) {
        self.waiting.lock().insert(range, work);
        self.arrived.notify_one();
    }

    /// Waits for work, and takes all of it.
    async fn take(&self) -> BTreeMap<u64, T> {
        loop {
            let waiting = std::mem::take(&mut *self.waiting.lock());
            if !waiting.is_empty() {
                return waiting;
            }
            self.arrived.notified().await;
        }
    }
}

/// The loop that writes the meta entries of the ranges led by this node. A failed write is retried,
/// unless a newer descriptor of the range has replaced it.
pub(crate) struct MetaWriter {
    pub(crate) backlog: Arc<MetaBacklog>,
    pub(crate) sender: Arc<DistSender>,
    pub(crate) retry_delay: Duration,
}

impl MetaWriter {
    pub(crate) async fn run(self) {
        loop {
            let mut failed = false;
            for descriptor in self.backlog.take().await.into_values() {
                if let Err(error) = crdb_kv::update_meta(self.sender.as_ref(), &descriptor).await {
                    debug!(%error, range = descriptor.range_id, "meta entry not written yet");
                    failed = true;
                    self.backlog.push_newest(descriptor);
                }
            }
            if failed {
                tokio::time::sleep(self.retry_delay).await;
            }
        }
    }
}

/// The loop that fetches the descriptors of ranges whose local replica receives no raft messages,
/// so that the store can tell whether the replica was removed. The store repeats a failed lookup.
pub(crate) struct RemovedReplicaCheck {
    pub(crate) backlog: Arc<LookupBacklog>,
    pub(crate) sender: Arc<DistSender>,
    pub(crate) inbox: Arc<Inbox>,
}

impl RemovedReplicaCheck {
    pub(crate) async fn run(self) {
        loop {
            for (range, key) in self.backlog.take().await {
                match crdb_kv::fetch_descriptor(self.sender.as_ref(), &key).await {
                    Ok(descriptor) => self.inbox.push(Input::Descriptor(descriptor)),
                    Err(error) => debug!(%error, range, "descriptor lookup failed; will retry"),
                }
            }
        }
    }
}
