//! Starts what a member runs: store, transport, SQL, and the loops that keep them going.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use crdb_keys::{Key, NodeId, StoreId, layout};
use crdb_kv::{DistSender, DistSenderConfig, Sender, Transport, TxnClient, TxnClientConfig};
use crdb_proto::kv::{NodeDescriptor, RangeDescriptor};
use crdb_raftstore::{
    DescriptorChange, Input, Mono, Outputs, RangeCount, SnapshotWork, Store, StoreConfig,
    StoreSettings,
};
use crdb_rocks::{RocksEngine, RocksOptions};
use crdb_sql::{SqlNode, SqlNodeConfig, Timer};
use futures::future::BoxFuture;
use parking_lot::Mutex;
use prost::Message as _;
use tokio::sync::Notify;
use tracing::{debug, error, info, warn};

use super::kv_client::OwnBatch;
use super::sessions::NodeSqlPeers;
use super::shared::{Running, Shared};
use super::snapshots::SnapshotSender;
use super::store_thread::{Inbox, StoreThread};
use super::transport::{NodeSite, NodeTransport};
use super::{
    NodeError, admin_drain, catalog_watch, disk_watch, formation_driver, gossip, jobs,
    liveness_loop, node_ids, queues, store_feed,
};
use crate::clock::{elapsed, mono};
use crate::cluster_view::LinkAddressBook;
use crate::peer::{Identity, PeerHandler, PeerLinks};
use crate::store_file::StoreMembership;

/// The node's timer, for the SQL layer.
struct TokioTimer;

impl Timer for TokioTimer {
    fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()> {
        Box::pin(tokio::time::sleep(duration))
    }

    fn yield_now(&self) -> BoxFuture<'static, ()> {
        // Sockets and timers come first.
        Box::pin(tokio::task::yield_now())
    }
}

/// Opens the store of a member and starts everything on it. Returns once SQL can be served.
pub(crate) async fn start(
    shared: &Arc<Shared>,
    member: StoreMembership,
) -> Result<StoreThread, NodeError> {
    let node_id = NodeId(member.node_id);
    let identity = Identity {
        cluster_id: member.cluster_id.clone(),
        node_id,
        store_uuid: shared.store_uuid.clone(),
        incarnation: shared.incarnation,
        version: Arc::clone(&shared.version),
    };
    // First, so that the node never answers as a member with the descriptor of an earlier process.
    shared
        .view
        .update_descriptor(NodeDescriptor { node_id: member.node_id, ..shared.descriptor() });
    // Set once: a node becomes a member once in its life.
    drop(shared.identity.set(identity.clone()));
    let store = open_store(shared, &member).await?;
    let handle = store.handle();
    for (_, span) in layout::bootstrap_ranges() {
        if let Some(descriptor) = handle.descriptor_of(&span.start) {
            shared.cache.insert((*descriptor).clone());
        }
    }
    let small_bytes = shared.config.limits.raftstore.small_command_bytes_max;
    let inbox = Arc::new(Inbox::new(shared.limits(), small_bytes));
    let site = Arc::new(NodeSite::new(Arc::clone(&inbox), shared.limits()));
    let peers = NodeSqlPeers::new(shared, identity.clone(), store.handle());
    let links = links(shared, identity);
    let transport: Arc<dyn Transport> = Arc::new(NodeTransport {
        node: node_id,
        store: handle.clone(),
        site: Arc::clone(&site),
        links: Arc::clone(&links),
        clock: shared.clock.clone(),
        view: Arc::clone(&shared.view),
        keepalive_interval: shared.limits().keepalive_interval,
        sent: shared.metrics.batches_sent.clone(),
    });
    let cache = Arc::clone(&shared.cache);
    let limits = shared.config.limits.kv;
    let config = DistSenderConfig {
        max_offset: shared.clock.max_offset(),
        limits,
        #[cfg(feature = "planted-bugs")]
        planted: super::planted::from_env()?.1,
        ..DistSenderConfig::default()
    };
    let sender = Arc::new(DistSender::new(transport, cache, config));
    site.connect(&sender);
    let config = TxnClientConfig {
        sender: Arc::<DistSender>::clone(&sender),
        clock: shared.clock.clone(),
        node_id,
        seed: rand::random(),
        limits,
    };
    #[cfg(not(feature = "planted-bugs"))]
    let txns = TxnClient::new(config);
    #[cfg(feature = "planted-bugs")]
    let txns = TxnClient::with_bug(config, super::planted::from_env()?.1);
    shared.spawn_prompt("the heartbeats of transactions", beat(Arc::clone(shared), txns.clone()));
    shared.spawn_vital("the clean-up of transactions", clean_up(Arc::clone(shared), txns.clone()));
    let sql = SqlNode::new(SqlNodeConfig {
        node_id,
        cluster_id: member.cluster_id.clone(),
        txns: txns.clone(),
        timer: Arc::new(TokioTimer),
        seed: shared.incarnation,
        build_tag: shared.config.build_tag.clone(),
        memory_bytes: usize::try_from(shared.config.sql_memory_bytes).unwrap_or(usize::MAX),
        limits: shared.config.limits.sql,
        settings: Arc::clone(&shared.settings),
    });
    sql.connect_peers(Arc::new(peers));
    let pg =
        super::pg::server(Arc::clone(&sql), node_id, rand::random(), shared.config.limits.pgwire);
    let thread = start_thread(shared, store, &inbox, &links)?;
    let running = Running { store: handle, inbox, site, sender, txns, sql, pg };
    if shared.running.set(running).is_err() {
        return Err(NodeError::StartedTwice);
    }
    start_loops(shared);
    Ok(thread)
}

/// The node's links to its peers.
fn links(shared: &Arc<Shared>, own: Identity) -> Arc<PeerLinks> {
    let handler: Arc<dyn PeerHandler> = Arc::<Shared>::clone(shared);
    let book = LinkAddressBook { view: Arc::clone(&shared.view), clock: shared.clock.clone() };
    Arc::new(PeerLinks::new(
        own,
        *shared.limits(),
        Arc::new(book),
        handler,
        shared.io.clone(),
        shared.tasks.clone(),
        shared.stop.clone(),
    ))
}

/// Opens the engine. A store that its node was about to bootstrap gets its first ranges, unless an
/// earlier process came that far.
async fn open_store(
    shared: &Arc<Shared>,
    member: &StoreMembership,
) -> Result<Store<RocksEngine>, NodeError> {
    let path = shared.dir.db();
    let cache_bytes = usize::try_from(shared.config.cache_bytes).unwrap_or(usize::MAX);
    let ingest_file_bytes = shared.limits().snapshot_file_bytes;
    let open_files = shared.files.table_files;
    let options =
        RocksOptions { cache_bytes, ingest_file_bytes, open_files, ..RocksOptions::default() };
    let (node, store) = (NodeId(member.node_id), StoreId(member.node_id));
    let all = &shared.config.limits;
    let config = StoreConfig {
        limits: all.raftstore,
        concurrency: all.concurrency,
        storage: all.storage,
        settings: Arc::new(StoreSettings::new(shared.version.get())),
        ..StoreConfig::new(node, store, shared.incarnation)
    };
    #[cfg(feature = "planted-bugs")]
    let config = StoreConfig { planted: super::planted::from_env()?.0, ..config };
    let clock = shared.clock.clone();
    let first = member.bootstrap.as_ref().map(|_| first_data(shared, member));
    let open = move || -> Result<Store<RocksEngine>, NodeError> {
        let engine = RocksEngine::open(&path, &options).map_err(NodeError::Engine)?;
        let reopen = || Store::open(engine.clone(), clock.clone(), config.clone(), mono());
        let opened = reopen().map_err(NodeError::Store)?;
        match first {
            Some(first) if opened.handle().counts().replicas == 0 => {
                drop(opened);
                Store::bootstrap(&engine, &clock, node, store, &first).map_err(NodeError::Store)?;
                reopen().map_err(NodeError::Store)
            }
            _ => Ok(opened),
        }
    };
    let opened = match tokio::task::spawn_blocking(open).await {
        Ok(store) => store?,
        Err(error) => return Err(NodeError::Panicked(error.to_string())),
    };
    if member.bootstrap.is_some() {
        let done = StoreMembership { bootstrap: None, ..member.clone() };
        formation_driver::save(shared, &done, shared.version.get(), || true)?;
    }
    Ok(opened)
}

fn start_thread(
    shared: &Arc<Shared>,
    mut store: Store<RocksEngine>,
    inbox: &Arc<Inbox>,
    links: &Arc<PeerLinks>,
) -> Result<StoreThread, NodeError> {
    let meta = Arc::<MetaQueue>::default();
    shared.spawn_vital("the meta entries", keep_meta(Arc::clone(shared), Arc::clone(&meta)));
    let lookups = Arc::<LookupQueue>::default();
    shared.spawn_vital(
        "the look for removed replicas",
        look_up(Arc::clone(shared), Arc::clone(&lookups), Arc::clone(inbox)),
    );
    let delivery = Delivery {
        shared: Arc::clone(shared),
        links: Arc::clone(links),
        inbox: Arc::clone(inbox),
        meta,
        lookups,
        snapshots: SnapshotSender::new(shared, store.handle(), inbox, links),
    };
    let runtime = shared.main.clone();
    let alarm = shared.alarm("the store");
    let body = move |inbox: &Inbox| {
        let _alarm = alarm;
        // What is delivered may spawn tasks.
        let _runtime = runtime.enter();
        let mut deadline = Mono(0);
        while !inbox.is_stopped() {
            let mut inputs = inbox.take(deadline, mono());
            let stepped = store.begin(mono(), &mut inputs).and_then(|early| {
                delivery.deliver(early);
                delivery.shared.disk.begin(elapsed());
                let late = store.finish(mono());
                delivery.tell_of_disk();
                late
            });
            match stepped {
                Ok(late) => {
                    deadline = late.next_deadline;
                    delivery.deliver(late);
                }
                Err(error) => {
                    delivery.shared.fail(NodeError::Store(error));
                    break;
                }
            }
        }
        store.stop();
        debug!("the store thread ended");
    };
    StoreThread::spawn(Arc::clone(inbox), body).map_err(NodeError::Thread)
}

/// Takes the store's outputs where they belong, from the store's thread.
struct Delivery {
    shared: Arc<Shared>,
    links: Arc<PeerLinks>,
    inbox: Arc<Inbox>,
    meta: Arc<MetaQueue>,
    lookups: Arc<LookupQueue>,
    snapshots: SnapshotSender,
}

impl Delivery {
    /// Has the store give its leases away while its disk hangs again and again.
    fn tell_of_disk(&self) {
        let Some(ails) = self.shared.disk.end(elapsed(), self.shared.limits()) else { return };
        if ails {
            warn!("the disk of the store hangs again and again: its leases go to other nodes");
        } else {
            info!("the disk of the store is well again: it takes leases as before");
        }
        self.inbox.push(Input::Unhealthy(ails));
    }

    fn deliver(&self, outputs: Outputs<RocksEngine>) {
        for (store, batch) in outputs.messages {
            self.links.send_raft(NodeId(store.get()), &batch);
        }
        for request in outputs.snapshots {
            self.snapshots.send(request);
        }
        for work in outputs.work {
            self.start_work(work);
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
            self.shared.cache.insert(descriptor.clone());
            if leader {
                self.meta.push_newest(descriptor);
            }
        }
    }

    /// Counts a range, where reading is no harm.
    fn count(&self, mut count: RangeCount<RocksEngine>) {
        let (inbox, stop) = (Arc::clone(&self.inbox), self.shared.stop.clone());
        self.shared.tasks.spawn_blocking(move || {
            while !stop.is_cancelled() {
                match count.advance() {
                    Ok(None) => {}
                    Ok(Some(counted)) => return inbox.push(counted),
                    Err(error) => return error!(%error, "a range cannot be counted"),
                }
            }
        });
    }

    /// Does what would take a step of the store too long.
    fn start_work(&self, mut work: SnapshotWork<RocksEngine>) {
        let inbox = Arc::clone(&self.inbox);
        // A replica whose data never comes in serves nothing, and says nothing.
        let alarm = self.shared.alarm("taking a snapshot in");
        self.shared.tasks.spawn_blocking(move || {
            let _alarm = alarm;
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

fn start_loops(shared: &Arc<Shared>) {
    let own = || Arc::clone(shared);
    shared.spawn_prompt("gossip", gossip::run(own()));
    shared.spawn_vital("the announcement", gossip::announce(own()));
    shared.spawn_prompt("the heartbeat", liveness_loop::run(own()));
    shared.spawn_prompt("the view of the stores", store_feed::run(own()));
    shared.spawn_vital("the watch over the catalog", catalog_watch::run(own()));
    shared.spawn_vital("the upkeep of the catalog", jobs::catalog::run(own()));
    shared.spawn_vital("the collection of garbage", queues::gc::run(own()));
    shared.spawn_vital("the resolution of old intents", queues::intents::run(own()));
    shared.spawn_vital("the compaction of deleted data", queues::compaction::run(own()));
    shared.spawn_vital("the splits of ranges", queues::split::run(own()));
    shared.spawn_vital("the residency history", jobs::residency::run(own()));
    shared.spawn_vital("the descriptor", publish_descriptor(own()));
    shared.spawn_prompt("the watch over the disk", disk_watch::report_stalls(own()));
    shared.spawn_vital("the watch over the files", disk_watch::guard_directory(own()));
    shared.spawn_vital("the count of unavailable ranges", super::quorum_watch::run(own()));
    shared.spawn_vital("the drain", admin_drain::run(own()));
}

/// Says that the node's transactions are alive, until the node stops.
async fn beat(shared: Arc<Shared>, txns: TxnClient) {
    let beats = txns.run_heartbeats(Arc::new(|duration| Box::pin(tokio::time::sleep(duration))));
    tokio::select! {
        () = beats => {}
        () = shared.stop.cancelled() => {}
    }
}

/// Cleans up after the node's transactions, until the node stops.
async fn clean_up(shared: Arc<Shared>, txns: TxnClient) {
    tokio::select! {
        () = txns.run_cleanup() => {}
        () = shared.stop.cancelled() => {
            // What waits cannot be done without the store: others will find out.
            txns.close();
        }
    }
}

/// The keys and values a new cluster starts with, beside the meta entries.
fn first_data(shared: &Shared, member: &StoreMembership) -> Vec<(Key, Bytes)> {
    let highest = layout::bootstrap_ranges().iter().map(|(id, _)| id.get()).max().unwrap_or(0);
    let mut data = crdb_sql::catalog::bootstrap();
    data.push((layout::range_id_counter(), highest.to_string().into()));
    data.push((layout::setting_key("version"), shared.version.get().to_string().into()));
    data.extend(node_ids::first_data(member, &shared.store_uuid));
    data
}

/// Work about ranges that waits: of each range one piece, so that there are never more than ranges.
struct RangeQueue<T> {
    waiting: Mutex<BTreeMap<u64, T>>,
    arrived: Notify,
}

/// Descriptors whose meta entries are to be written.
type MetaQueue = RangeQueue<RangeDescriptor>;
/// The first keys of ranges that are to be asked for their descriptors.
type LookupQueue = RangeQueue<Key>;

impl<T> Default for RangeQueue<T> {
    fn default() -> Self {
        Self { waiting: Mutex::default(), arrived: Notify::new() }
    }
}

impl MetaQueue {
    /// Queues a descriptor, unless a newer one waits.
    fn push_newest(&self, descriptor: RangeDescriptor) {
        let mut waiting = self.waiting.lock();
        let known = waiting.get(&descriptor.range_id).map_or(0, |known| known.generation);
        if descriptor.generation >= known {
            waiting.insert(descriptor.range_id, descriptor);
        }
        drop(waiting);
        self.arrived.notify_one();
    }
}

impl<T> RangeQueue<T> {
    fn push(&self, range: u64, work: T) {
        self.waiting.lock().insert(range, work);
        self.arrived.notify_one();
    }

    /// All that wait, once there is one.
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

/// Keeps the meta entries of the ranges led from here up to date. What cannot be written yet is
/// tried again, for each range the newest only.
async fn keep_meta(shared: Arc<Shared>, queue: Arc<MetaQueue>) {
    loop {
        let waiting = tokio::select! {
            () = shared.stop.cancelled() => return,
            waiting = queue.take() => waiting,
        };
        let Some(running) = shared.running.get() else { return };
        let mut failed = false;
        for descriptor in waiting.into_values() {
            let written = tokio::select! {
                () = shared.stop.cancelled() => return,
                written = crdb_kv::update_meta(running.sender.as_ref(), &descriptor) => written,
            };
            if let Err(error) = written {
                debug!(%error, range = descriptor.range_id, "meta entry not written yet");
                failed = true;
                queue.push_newest(descriptor);
            }
        }
        if failed {
            tokio::select! {
                () = shared.stop.cancelled() => return,
                () = tokio::time::sleep(shared.limits().own_write_retry) => {}
            }
        }
    }
}

/// Asks ranges, one after the other, whether they went on without their replicas here, which hear
/// nothing. A replica that gets no answer comes again.
async fn look_up(shared: Arc<Shared>, queue: Arc<LookupQueue>, inbox: Arc<Inbox>) {
    loop {
        let waiting = tokio::select! {
            () = shared.stop.cancelled() => return,
            waiting = queue.take() => waiting,
        };
        let Some(running) = shared.running.get() else { continue };
        for (range, key) in waiting {
            let asked = tokio::select! {
                () = shared.stop.cancelled() => return,
                asked = crdb_kv::fetch_descriptor(running.sender.as_ref(), &key) => asked,
            };
            match asked {
                Ok(descriptor) => inbox.push(Input::Descriptor(descriptor)),
                Err(error) => debug!(%error, range, "a silent range is asked again"),
            }
        }
    }
}

/// Writes this node's descriptor into the system range, where it outlives gossip.
async fn publish_descriptor(shared: Arc<Shared>) {
    let Some(running) = shared.running.get() else { return };
    let key = layout::node_descriptor_key(shared.node_id());
    let sender = running.sender.as_ref() as &dyn Sender;
    let mut read = false;
    let mut written = false;
    while !(read && written) {
        let put = OwnBatch::default().put(key.clone(), shared.descriptor().encode_to_vec());
        written = written || put.send(sender).await.is_ok();
        match OwnBatch::default().scan(layout::node_descriptor_span()).send(sender).await {
            Ok(mut found) => {
                read = true;
                for row in found.rows(0) {
                    if let Ok(node) = NodeDescriptor::decode(row.value) {
                        shared.view.update_descriptor(node);
                    }
                }
            }
            Err(error) => debug!(%error, "node descriptors not read yet"),
        }
        tokio::select! {
            () = shared.stop.cancelled() => return,
            () = tokio::time::sleep(shared.limits().own_write_retry) => {}
        }
    }
}
