//! Opens the store and builds a [`Member`] on it, from the bottom up: transport, transactions, SQL.
//! Nothing is spawned here.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use bytes::Bytes;
use crdb_keys::{Key, NodeId, StoreId, layout};
use crdb_kv::{DistSender, DistSenderConfig, TxnClient, TxnClientConfig};
use crdb_liveness::HealthMonitor;
use crdb_raftstore::{Input, Store, StoreConfig, StoreSettings};
use crdb_rocks::{RocksEngine, RocksOptions};
use crdb_sql::{Destinations, SqlNode, SqlNodeConfig, Timer};
use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use crate::clock_guard::ClockGuard;
use crate::cluster_view::LinkAddressBook;
use crate::node::cluster::gossip_client::GossipClient;
use crate::node::cluster::heartbeat::OwnLiveness;
use crate::node::cluster::inspector::Inspector;
use crate::node::cluster::node_ids;
use crate::node::consistency::checker::ConsistencyChecker;
use crate::node::consistency::replicas::Replicas;
use crate::node::drain::Drainer;
use crate::node::error::NodeError;
use crate::node::member::Member;

#[cfg(feature = "planted-bugs")]
use crate::node::planted;
use crate::node::process::Process;
use crate::node::span_configs::LatestSpanConfigs;
use crate::node::sql::authenticator::Authenticator;
use crate::node::sql::connections::SqlConnections;
use crate::node::sql::job_tasks::JobTasks;
use crate::node::sql::peers::NodeSqlPeers;
use crate::node::store::admission::Admission;
use crate::node::store::disk_health::DiskHealth;
use crate::node::store::disk_usage::DiskUsage;
use crate::node::store::engine::{self, DiskStore};
use crate::node::store::evaluator::Evaluator;
use crate::node::store::inbox::Inbox;
use crate::node::store::inspection::StoreInspector;
use crate::node::store::residency_guard::ResidencyGuard;
use crate::node::store::snapshot_burst::SnapshotBurst;
use crate::node::store::snapshot_receiver::SnapshotReceiver;
use crate::node::store::snapshot_sender::RateLimiter;
use crate::node::store::stats::StatsSource;
use crate::node::store::temp_file::FileTempStorage;
use crate::node::store::transport::NodeTransport;
use crate::peer::{Identity, PeerLinks};
use crate::store_file::StoreMembership;
use crate::transfers::TransferLog;

/// Opens the store, completes a pending bootstrap, and seeds the range cache with the local
/// replicas of the first ranges.
pub(super) async fn open_store(
    process: &Process,
    membership: &StoreMembership,
) -> Result<Store<RocksEngine>, NodeError> {
    let path = process.dir.db();
    let cache_bytes = usize::try_from(process.config.cache_bytes).unwrap_or(usize::MAX);
    let ingest_file_bytes = process.limits().snapshot_file_bytes;
    let open_files = process.files.table_files;
    let options =
        RocksOptions { cache_bytes, ingest_file_bytes, open_files, ..RocksOptions::default() };
    let (node, store) = (NodeId(membership.node_id), StoreId(membership.node_id));
    let all = &process.config.limits;
    let config = StoreConfig {
        limits: all.raftstore,
        concurrency: all.concurrency,
        storage: all.storage,
        settings: Arc::new(StoreSettings::new(process.version.get())),
        ..StoreConfig::new(node, store, process.incarnation)
    };
    #[cfg(feature = "planted-bugs")]
    let config = StoreConfig { planted: planted::from_env()?.0, ..config };
    let clock = process.clock.clone();
    let data = membership.bootstrap.as_ref().map(|_| initial_data(process, membership));
    let open = move || engine::open(&path, &options, &clock, node, &config, data);
    let opened = tokio::task::spawn_blocking(open).await;
    let store = opened.map_err(|error| NodeError::Panicked(error.to_string()))??;
    if membership.bootstrap.is_some() {
        let done = StoreMembership { bootstrap: None, ..membership.clone() };
        process.save_membership(&done, process.version.get(), || true)?;
    }
    let handle = store.handle();
    for (_, span) in layout::bootstrap_ranges() {
        if let Some(descriptor) = handle.descriptor_of(&span.start) {
            process.range_cache.insert((*descriptor).clone());
        }
    }
    Ok(store)
}

/// Returns the keys and values that a new cluster starts with, apart from the meta entries.
fn initial_data(process: &Process, membership: &StoreMembership) -> Vec<(Key, Bytes)> {
    let highest = layout::bootstrap_ranges().iter().map(|(id, _)| id.get()).max().unwrap_or(0);
    let mut data = crdb_sql::catalog::bootstrap();
    data.push((layout::range_id_counter(), highest.to_string().into()));
    data.push((layout::setting_key("version"), process.version.get().to_string().into()));
    data.extend(node_ids::initial_data(membership, &process.store_uuid));
    data
}

/// Builds the evaluator, and the handle from which it reads the zone configurations.
fn evaluator(
    process: &Process,
    store: &DiskStore,
    inbox: &Arc<Inbox>,
) -> (Arc<Evaluator>, LatestSpanConfigs) {
    let span_configs = LatestSpanConfigs::default();
    let residency =
        ResidencyGuard { view: Arc::clone(&process.view), span_configs: span_configs.clone() };
    let evaluator = Evaluator::new(store.clone(), Arc::clone(inbox), residency, process.limits());
    (Arc::new(evaluator), span_configs)
}

/// Builds the member. Also returns its links to peers, which the store thread sends on.
pub(super) fn member(
    process: &Arc<Process>,
    identity: Identity,
    store: DiskStore,
) -> Result<(Member, Arc<PeerLinks>), NodeError> {
    let (node_id, limits) = (identity.node_id, *process.limits());
    let small_bytes = process.config.limits.raftstore.small_command_bytes_max;
    let inbox = Arc::new(Inbox::new(&limits, small_bytes));
    let (evaluator, span_configs) = evaluator(process, &store, &inbox);
    let links = peer_links(process, &identity, &inbox);
    let monitor = Arc::new(Mutex::new(HealthMonitor::new(node_id, process.config.limits.liveness)));
    let (sender, txns) =
        kv_layer(process, node_id, &store, (&evaluator, &span_configs), &links, &monitor)?;
    let inspector = inspector(process, &identity, &store);
    let admission = Arc::new(Admission::new(&limits));
    let (sql, connections, job_tasks) =
        sql_layer(process, &identity, &store, &txns, &inspector, &admission);
    let (disk, liveness) = (Arc::<DiskHealth>::default(), Arc::<OwnLiveness>::default());
    let snapshots = snapshot_receiver(process, &store, &inbox, &admission);
    let stats = Arc::new(StatsSource {
        node_id,
        store: store.clone(),
        txns: txns.clone(),
        disk: Arc::clone(&disk),
        monitor: Arc::clone(&monitor),
        usage: Arc::new(Mutex::new(DiskUsage::measure(&process.dir, &limits))),
        clock: process.clock.clone(),
        limits,
        version: Arc::clone(&process.version.active),
        ranges_without_quorum: AtomicU64::new(0),
        critical_localities: Mutex::default(),
        membership_generation: AtomicU64::new(0),
        counts: Mutex::default(),
    });
    let gossip_client = Arc::new(GossipClient {
        identity: identity.clone(),
        descriptor: process.descriptor(node_id),
        gossip: Arc::clone(&process.gossip),
        stats: Arc::clone(&stats),
        view: Arc::clone(&process.view),
        clock: process.clock.clone(),
        limits,
        dialer: process.dialer.clone(),
    });
    let drainer = Arc::new(Drainer {
        node_id,
        store: store.clone(),
        inbox: Arc::clone(&inbox),
        connections: Arc::clone(&connections),
        liveness: Arc::clone(&liveness),
        view: Arc::clone(&process.view),
        clock: process.clock.clone(),
        settings: Arc::clone(&process.settings),
    });
    let member = Member {
        process: Arc::clone(process),
        authenticator: authenticator(process, &identity, &sql, &liveness),
        checker: checker(process, &identity, &store, &inbox, &sender),
        identity,
        store,
        inbox,
        evaluator,
        snapshots,
        disk,
        admission,
        stats,
        sender,
        txns,
        sql,
        connections,
        job_tasks,
        liveness,
        monitor,
        gossip_client,
        clocks: Arc::new(Mutex::new(ClockGuard::new(process.clock.max_offset()))),
        inspector,
        span_configs,
        drainer,
    };
    Ok((member, links))
}

fn snapshot_receiver(
    process: &Process,
    store: &DiskStore,
    inbox: &Arc<Inbox>,
    admission: &Arc<Admission>,
) -> Arc<SnapshotReceiver> {
    Arc::new(SnapshotReceiver {
        store: store.clone(),
        inbox: Arc::clone(inbox),
        admission: Arc::clone(admission),
        burst: Arc::new(SnapshotBurst::new(store.engine().clone(), process.limits())),
        dir: Arc::clone(&process.dir),
        tasks: process.tasks.clone(),
        limits: *process.limits(),
    })
}

fn checker(
    process: &Process,
    own: &Identity,
    store: &DiskStore,
    inbox: &Arc<Inbox>,
    sender: &Arc<DistSender>,
) -> Arc<ConsistencyChecker> {
    let replicas = Replicas {
        own: own.clone(),
        store: store.clone(),
        view: Arc::clone(&process.view),
        dialer: process.dialer.clone(),
        settings: Arc::clone(&process.settings),
        rate_limiter: RateLimiter::default(),
        tasks: process.tasks.clone(),
        limits: *process.limits(),
    };
    Arc::new(ConsistencyChecker {
        replicas,
        inbox: Arc::clone(inbox),
        sender: Arc::clone(sender),
        clock: process.clock.clone(),
        evidence_dir: process.dir.evidence(),
        counts: Mutex::default(),
    })
}

fn inspector(process: &Process, own: &Identity, store: &DiskStore) -> Arc<Inspector> {
    let local = StoreInspector {
        store: store.clone(),
        transfers: Arc::new(TransferLog::new(process.limits())),
        tasks: process.tasks.clone(),
        scan_bytes: process.limits().survey_scan_bytes,
    };
    Arc::new(Inspector {
        own: own.clone(),
        local,
        view: Arc::clone(&process.view),
        clock: process.clock.clone(),
        dialer: process.dialer.clone(),
        limits: *process.limits(),
        clients: Mutex::default(),
    })
}

fn peer_links(process: &Process, own: &Identity, inbox: &Arc<Inbox>) -> Arc<PeerLinks> {
    let book = LinkAddressBook { view: Arc::clone(&process.view), clock: process.clock.clone() };
    let (inbox, tasks) = (Arc::clone(inbox), &process.tasks);
    Arc::new(PeerLinks::new(
        own.clone(),
        process.dialer.clone(),
        Arc::new(book),
        Arc::new(move |store| inbox.push(Input::Unreachable(store))),
        tasks.io.clone(),
        tasks.tracker.clone(),
        tasks.stop.clone(),
    ))
}

/// Builds the sender that routes batches to leaseholders, and the transaction client on top of it.
fn kv_layer(
    process: &Process,
    node_id: NodeId,
    store: &DiskStore,
    (evaluator, span_configs): (&Arc<Evaluator>, &LatestSpanConfigs),
    links: &Arc<PeerLinks>,
    monitor: &Arc<Mutex<HealthMonitor>>,
) -> Result<(Arc<DistSender>, TxnClient), NodeError> {
    let transport = Arc::new(NodeTransport {
        node: node_id,
        store: store.clone(),
        evaluator: Arc::clone(evaluator),
        links: Arc::clone(links),
        monitor: Arc::clone(monitor),
        clock: process.clock.clone(),
        view: Arc::clone(&process.view),
        span_configs: span_configs.clone(),
        settings: Arc::clone(&process.settings),
        keepalive_interval: process.limits().keepalive_interval,
        sent: process.metrics.batches_sent.clone(),
    });
    let cache = Arc::clone(&process.range_cache);
    let limits = process.config.limits.kv;
    let config = DistSenderConfig {
        max_offset: process.clock.max_offset(),
        limits,
        #[cfg(feature = "planted-bugs")]
        planted: planted::from_env()?.1,
        ..DistSenderConfig::default()
    };
    let sender = Arc::new(DistSender::new(transport, cache, config));
    evaluator.connect(&sender);
    let config = TxnClientConfig {
        sender: Arc::<DistSender>::clone(&sender),
        clock: process.clock.clone(),
        node_id,
        seed: rand::random(),
        limits,
    };
    #[cfg(not(feature = "planted-bugs"))]
    let txns = TxnClient::new(config);
    #[cfg(feature = "planted-bugs")]
    let txns = TxnClient::with_bug(config, planted::from_env()?.1);
    Ok((sender, txns))
}

fn sql_layer(
    process: &Process,
    identity: &Identity,
    store: &DiskStore,
    txns: &TxnClient,
    inspector: &Arc<Inspector>,
    admission: &Arc<Admission>,
) -> (Arc<SqlNode>, Arc<SqlConnections>, Arc<JobTasks>) {
    let node_id = identity.node_id;
    let sql_config = SqlNodeConfig {
        region: process.config.locality.iter().find(|it| it.0 == "region").map(|it| it.1.clone()),
        node_id,
        cluster_id: identity.cluster_id.clone(),
        txns: txns.clone(),
        timer: Arc::new(TokioTimer { admission: Arc::clone(admission) }),
        seed: process.incarnation,
        secret_seed: rand::random(),
        connections_max: process.files.sql,
        build_tag: process.config.build_tag.clone(),
        memory_bytes: usize::try_from(process.config.sql_memory_bytes).unwrap_or(usize::MAX),
        thread_heap_bytes: crdb_rocks::thread_heap_bytes,
        temp_storage: Arc::new(FileTempStorage::new(
            Arc::clone(&process.dir),
            process.tasks.tracker.clone(),
            &process.config.limits,
        )),
        temp_bytes: process.config.sql_temp_bytes,
        limits: process.config.limits.sql,
        settings: Arc::clone(&process.settings),
        audit_log: process.config.audit_log.clone(),
    };
    let sql = SqlNode::new(sql_config, destinations(process));
    store.install_scan_interpreter(sql.runtime.scan_interpreter());
    sql.upgrader.register_migrations(crate::node::migrations::all());
    let job_tasks =
        Arc::new(JobTasks::new(&sql, process.tasks.clone(), process.limits().job_tasks));
    sql.runtime.connect_peers(Arc::new(NodeSqlPeers {
        own: identity.clone(),
        store: store.clone(),
        view: Arc::clone(&process.view),
        catalog_adoption: Arc::clone(&process.catalog_adoption),
        clock: process.clock.clone(),
        limits: *process.limits(),
        dialer: process.dialer.clone(),
        calls: Semaphore::new(process.files.sql_peer_calls),
        job_tasks: Arc::clone(&job_tasks),
        inspector: Arc::clone(inspector),
    }));
    let connections = SqlConnections::new(
        Arc::clone(&sql),
        node_id,
        process.config.limits.pgwire,
        Arc::clone(&process.settings),
        process.limits().retirement_interval,
    );
    (sql, Arc::new(connections), job_tasks)
}

fn destinations(process: &Process) -> Destinations {
    // `vars` would panic at a variable that is not Unicode.
    let environment = std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)));
    Destinations::new(process.config.external_io_dir.clone(), environment)
        .with_limits(process.config.limits.backup)
}

/// Builds the authenticator of a secure node.
fn authenticator(
    process: &Process,
    own: &Identity,
    sql: &Arc<SqlNode>,
    liveness: &Arc<OwnLiveness>,
) -> Option<Authenticator> {
    let (liveness, clock) = (Arc::clone(liveness), process.clock.clone());
    Some(Authenticator::new(
        process.credentials.as_ref()?,
        own.cluster_id.clone(),
        Arc::clone(sql),
        Arc::clone(&process.settings),
        Arc::clone(&process.audit),
        process.metrics.logins_failed.clone(),
        Box::new(move || liveness.may_serve(&clock)),
    ))
}

/// The SQL layer's timer, implemented with tokio.
struct TokioTimer {
    admission: Arc<Admission>,
}

impl Timer for TokioTimer {
    fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()> {
        Box::pin(tokio::time::sleep(duration))
    }

    fn yield_now(&self) -> BoxFuture<'static, ()> {
        // Tokio polls its sockets and timers before it resumes a task that yielded.
        Box::pin(tokio::task::yield_now())
    }

    fn run_blocking(&self, work: &mut dyn FnMut()) {
        match tokio::runtime::Handle::current().runtime_flavor() {
            tokio::runtime::RuntimeFlavor::MultiThread => tokio::task::block_in_place(work),
            _ => work(),
        }
    }

    fn yield_to_foreground(&self) -> BoxFuture<'static, ()> {
        let admitted = self.admission.admit();
        Box::pin(async {
            admitted.await;
            tokio::task::yield_now().await;
        })
    }
}
