//! A node's gateway: its `DistSender` and transaction client, over the simulated network.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crdb_keys::hlc::Clock;
use crdb_keys::{NodeId, layout, nanos};
use crdb_kv::{
    DistSender, DistSenderConfig, LastKeepalive, Limits, PlantedTxnBug, RangeCache, Sender as _,
    Sleep, Transport, TransportError, TxnClient, TxnClientConfig, fetch_descriptor, update_meta,
};
use crdb_liveness::HealthMonitor;
use crdb_proto::kv::{BatchRequest, BatchResponse, RangeDescriptor};
use crdb_raftstore::{Input, Lookup, StoreHandle};
use crdb_storage::MemoryEngine;
use futures::future::BoxFuture;
use parking_lot::Mutex;

use crate::exec::{Runtime, TaskRequest};
use crate::ids::{index_of_node, node_id};
use crate::time::MS;

/// The simulated transport from one node to all stores.
pub(crate) struct SimTransport {
    pub(crate) runtime: Arc<Runtime>,
    pub(crate) node: usize,
    pub(crate) clock: Clock,
    /// The monotonic clock's reading at time zero.
    pub(crate) mono_origin: u64,
    pub(crate) monitor: Arc<Mutex<HealthMonitor>>,
    /// Whether the gateway assumes global reads, which the stores may have turned off. It then
    /// also treats one group of keys as confined.
    pub(crate) has_global_reads: bool,
}

impl Transport for SimTransport {
    fn local_node(&self) -> NodeId {
        node_id(self.node)
    }

    fn shared_tiers(&self, _node: NodeId) -> usize {
        0
    }

    fn send(
        &self,
        node: NodeId,
        mut batch: BatchRequest,
        _life: LastKeepalive,
    ) -> BoxFuture<'_, Result<BatchResponse, TransportError>> {
        let to = index_of_node(node);
        Box::pin(async move {
            if to == self.node {
                return self.runtime.call(self.node, to, batch).await;
            }
            if let Some(header) = &mut batch.header {
                header.now = Some(self.clock.now().into());
            }
            let response = self.runtime.call(self.node, to, batch).await?;
            if let Some(now) = response.now {
                // Like a real node, ignore a clock that is too far ahead.
                self.clock.update(now.into()).ok();
            }
            Ok(response)
        })
    }

    fn has_global_reads(&self, key: &[u8]) -> bool {
        self.has_global_reads && key >= b"\x03z".as_slice()
    }

    fn confined_span(&self, key: &[u8]) -> Option<crdb_keys::Span> {
        let span = crdb_keys::Span::new("\x04z", "\x04{");
        (self.has_global_reads && span.contains_key(key)).then_some(span)
    }

    fn may_store_at(&self, place: &[u8], key: &[u8]) -> bool {
        self.confined_span(key).is_none() || self.confined_span(place).is_some()
    }

    fn is_silent(&self, node: NodeId) -> bool {
        self.monitor.lock().is_silent(node)
    }

    fn is_draining(&self, node: NodeId) -> bool {
        !self.is_silent(node) && self.monitor.lock().sheds(node) == Some(true)
    }

    fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()> {
        Box::pin(self.runtime.sleep(nanos(duration)))
    }

    fn elapsed(&self) -> Duration {
        Duration::from_nanos(self.mono_origin + self.runtime.now())
    }
}

/// The gateway of one process.
pub(crate) struct Gateway {
    pub(crate) sender: Arc<DistSender>,
    pub(crate) txns: TxnClient,
    pub(crate) clock: Clock,
    runtime: Arc<Runtime>,
    node: usize,
    /// For each range, the newest descriptor generation for which a meta update was started.
    newest: Arc<Mutex<BTreeMap<u64, u64>>>,
}

impl Gateway {
    /// Creates a gateway whose range cache holds `heard`, the cache of the previous process, and
    /// the store's own descriptors.
    pub(crate) fn new(
        transport: SimTransport,
        store: &StoreHandle<MemoryEngine>,
        heard: Vec<RangeDescriptor>,
        (timeout, limits): (u64, Limits),
        (seed, bug): (u64, Option<PlantedTxnBug>),
    ) -> Self {
        let cache = Arc::new(RangeCache::default());
        for descriptor in heard {
            cache.insert(descriptor);
        }
        for (_, span) in layout::bootstrap_ranges() {
            if let Some(descriptor) = store.descriptor_of(&span.start) {
                cache.insert((*descriptor).clone());
            }
        }
        let config = DistSenderConfig {
            timeout: Duration::from_nanos(timeout),
            limits,
            planted: bug,
            ..DistSenderConfig::default()
        };
        let (runtime, node, clock) =
            (Arc::clone(&transport.runtime), transport.node, transport.clock.clone());
        let sender = Arc::new(DistSender::new(Arc::new(transport), cache, config));
        let config = TxnClientConfig {
            sender: Arc::<DistSender>::clone(&sender),
            clock: clock.clone(),
            node_id: node_id(node),
            seed: seed.into(),
            limits,
        };
        let txns = TxnClient::with_bug(config, bug);
        Self { sender, txns, clock, runtime, node, newest: Arc::default() }
    }

    /// Spawns the task that cleans up finished transactions and sends heartbeats for running ones.
    pub(crate) fn spawn_background_task(&self) {
        let (txns, runtime) = (self.txns.clone(), Arc::clone(&self.runtime));
        let sleep: Sleep = Arc::new(move |duration| Box::pin(runtime.sleep(nanos(duration))));
        let work = Box::pin(async move {
            futures::future::join(txns.run_cleanup(), txns.run_heartbeats(sleep)).await;
        });
        self.runtime.submit(TaskRequest::Spawn { node: self.node, future: work });
    }

    pub(crate) fn cache(&self) -> &RangeCache {
        self.sender.cache()
    }

    /// Caches a changed descriptor. If this store leads the range, also writes its meta entry,
    /// retrying until that succeeds or a newer descriptor exists.
    pub(crate) fn descriptor_changed(&self, descriptor: RangeDescriptor, leader: bool) {
        self.cache().insert(descriptor.clone());
        if !leader {
            return;
        }
        let (range, generation) = (descriptor.range_id, descriptor.generation);
        self.newest.lock().insert(range, generation);
        let (sender, runtime) = (Arc::clone(&self.sender), Arc::clone(&self.runtime));
        let newest = Arc::clone(&self.newest);
        let update = async move {
            while newest.lock().get(&range) == Some(&generation) {
                if update_meta(&*sender, &descriptor).await.is_ok() {
                    return;
                }
                runtime.sleep(100 * MS).await;
            }
        };
        self.runtime.submit(TaskRequest::Spawn { node: self.node, future: Box::pin(update) });
    }

    /// Fetches a range's descriptor for a replica that may have been removed.
    pub(crate) fn look_up(&self, lookup: Lookup) {
        let (sender, runtime, node) =
            (Arc::clone(&self.sender), Arc::clone(&self.runtime), self.node);
        let ask = async move {
            if let Ok(descriptor) = fetch_descriptor(&*sender, &lookup.key).await {
                let input = Box::new(Input::Descriptor(descriptor));
                runtime.submit(TaskRequest::Input { node, input });
            }
        };
        self.runtime.submit(TaskRequest::Spawn { node: self.node, future: Box::pin(ask) });
    }

    /// Sends a batch and hands its outcome to `then`.
    pub(crate) fn send(
        &self,
        batch: BatchRequest,
        then: impl FnOnce(Result<BatchResponse, crdb_kv::SendError>) + Send + 'static,
    ) -> BoxFuture<'static, ()> {
        let sender = Arc::clone(&self.sender);
        Box::pin(async move { then(sender.send(batch).await) })
    }
}
