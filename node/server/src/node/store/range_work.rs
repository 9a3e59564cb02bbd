//! Work that the store requests but cannot do itself, because it needs key-value requests: writing
//! meta entries, and looking up the current descriptor of a range.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crdb_keys::Key;
use crdb_kv::{DistSender, Sender};
use crdb_proto::kv::RangeDescriptor;
use crdb_raftstore::Input;
use futures::stream::{self, StreamExt as _};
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
    pub(crate) sender: Arc<dyn Sender>,
    pub(crate) retry_delay: Duration,
    /// The writes in flight. Each takes several round trips, which may cross regions.
    pub(crate) concurrency: usize,
}

impl MetaWriter {
    pub(crate) async fn run(self) {
        loop {
            let mut ranges = Vec::from_iter(self.backlog.take().await.into_values());
            // The write of a new entry conflicts with those of later keys that arrive before it.
            ranges.sort_by(|a, b| a.start_key.cmp(&b.start_key));
            let writes = stream::iter(ranges).map(|it| self.write(it));
            let written: Vec<bool> = writes.buffer_unordered(self.concurrency).collect().await;
            if !written.contains(&true) {
                tokio::time::sleep(self.retry_delay).await;
            }
        }
    }

    /// Writes one entry, or else queues it again and returns false.
    async fn write(&self, descriptor: RangeDescriptor) -> bool {
        let Err(error) = crdb_kv::update_meta(self.sender.as_ref(), &descriptor).await else {
            return true;
        };
        debug!(%error, range = descriptor.range_id, "meta entry not written yet");
        self.backlog.push_newest(descriptor);
        false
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

#[cfg(test)]
mod tests {
    use crdb_keys::layout;
    use crdb_kv::SendError;
    use crdb_kv::local::LocalSender;
    use crdb_proto::kv::{BatchRequest, BatchResponse};
    use futures::future::BoxFuture;

    use super::*;
    use crate::clock::hybrid;
    use crate::node::own_batch::OwnBatch;

    /// A sender whose requests take 150 ms of the paused clock.
    struct Far(LocalSender);

    impl Sender for Far {
        fn send(&self, batch: BatchRequest) -> BoxFuture<'_, Result<BatchResponse, SendError>> {
            Box::pin(async move {
                tokio::time::sleep(Duration::from_millis(150)).await;
                self.0.send(batch).await
            })
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_hundred_splits_reach_a_far_meta_range_before_a_lookup_times_out() {
        let (backlog, local) =
            (Arc::<MetaBacklog>::default(), LocalSender::new(hybrid(Duration::ZERO)));
        let bound = |id| Key::from(layout::table_prefix(id));
        for id in 100..200 {
            let (start_key, end_key) = (bound(id), bound(id + 1));
            backlog.push_newest(RangeDescriptor {
                range_id: id,
                start_key,
                end_key,
                generation: 1,
                ..<_>::default()
            });
        }
        let sender = Arc::new(Far(local.clone()));
        let writer = MetaWriter {
            backlog,
            sender,
            retry_delay: Duration::from_millis(100),
            concurrency: 64,
        };
        drop(tokio::time::timeout(Duration::from_secs(5), writer.run()).await);
        for id in 101..=200 {
            let read = OwnBatch::default().get(layout::meta_key(&bound(id))).send(&local).await;
            assert!(read.unwrap().value(0).is_some(), "{id}");
        }
    }
}
