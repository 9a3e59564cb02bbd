//! The list of a member's background loops, each with the handles it uses.
//!
//! All are critical tasks: a panic in one fails the node, and each is dropped when the node stops.

use std::sync::Arc;

use crdb_kv::TxnClient;
use crdb_raftstore::Store;
use crdb_rocks::RocksEngine;

use super::announce::Announcer;
use super::sampler::Sampler;
use crate::node::cluster::catalog_watch::CatalogWatch;
use crate::node::cluster::descriptor::DescriptorPublisher;
use crate::node::cluster::gossip_loop::GossipLoop;
use crate::node::cluster::health_loop::HealthLoop;
use crate::node::cluster::heartbeat::Heartbeater;
use crate::node::cluster::quorum_watch::QuorumWatch;
use crate::node::cluster::range_census::RangeCensus;
use crate::node::cluster::store_feed::StoreFeed;
use crate::node::consistency::queue::ConsistencyQueue;
use crate::node::drain::DrainOrderLoop;
use crate::node::error::NodeError;
use crate::node::jobs::adoption::{JobAdoption, refresh_statistics};
use crate::node::jobs::catalog::CatalogJob;
use crate::node::jobs::event_log::EventLog;
use crate::node::jobs::residency::ResidencyJob;
use crate::node::jobs::schedules::{run_schedules, watch_backups};
use crate::node::jobs::upgrade::UpgradeJob;
use crate::node::member::Member;
use crate::node::queues::compaction::CompactionQueue;
use crate::node::queues::gc::GcQueue;
use crate::node::queues::intents::IntentQueue;
use crate::node::queues::load_split::LoadSplitQueue;
use crate::node::queues::merge::MergeQueue;
use crate::node::queues::range_changes::RangeChanges;
use crate::node::queues::split::SplitQueue;
use crate::node::store::disk_health::{DirectoryCheck, StallReporter};
use crate::node::store::disk_usage::DiskUsageLoop;
use crate::node::store::range_work::{LookupBacklog, MetaBacklog, MetaWriter, RemovedReplicaCheck};
use crate::node::store::read_probe::ReadProbe;
use crate::node::store::snapshot_sender::SnapshotSender;
use crate::node::store::thread::{StoreDriver, StoreThread};
use crate::peer::PeerLinks;

/// Spawns the loops that heartbeat this node's transactions and clean up after them.
pub(super) fn spawn_transaction_loops(member: &Member) {
    let (tasks, txns) = (&member.process.tasks, member.txns.clone());
    tasks.spawn_critical_on_io("transaction heartbeats", async move {
        txns.run_heartbeats(Arc::new(|duration| Box::pin(tokio::time::sleep(duration)))).await;
    });
    let txns = CloseOnDrop(member.txns.clone());
    tasks.spawn_critical("transaction cleanup", async move { txns.0.run_cleanup().await });
}

/// A guard that closes the transaction client when the node stops. Pending cleanups cannot run
/// without the store; other nodes resolve those intents when they meet them.
struct CloseOnDrop(TxnClient);

impl Drop for CloseOnDrop {
    fn drop(&mut self) {
        self.0.close();
    }
}

/// Starts the store thread, and the loops that serve its requests.
pub(super) fn spawn_store_thread(
    member: &Member,
    store: Store<RocksEngine>,
    links: Arc<PeerLinks>,
) -> Result<StoreThread, NodeError> {
    let process = &member.process;
    let (meta, lookups) = (Arc::<MetaBacklog>::default(), Arc::<LookupBacklog>::default());
    let writer = MetaWriter {
        backlog: Arc::clone(&meta),
        sender: Arc::clone(&member.sender) as _,
        retry_delay: process.limits().own_write_retry,
        concurrency: process.limits().parallel_meta_writes,
    };
    process.tasks.spawn_critical("meta writer", writer.run());
    let check = RemovedReplicaCheck {
        backlog: Arc::clone(&lookups),
        sender: Arc::clone(&member.sender),
        inbox: Arc::clone(&member.inbox),
    };
    process.tasks.spawn_critical("removed replica check", check.run());
    let snapshots = Arc::new(SnapshotSender::new(
        member.store.clone(),
        Arc::clone(&member.inbox),
        Arc::clone(&links),
        Arc::clone(&member.inspector.local.transfers),
        Arc::clone(&process.settings),
        process.tasks.clone(),
        *process.limits(),
    ));
    let driver = StoreDriver {
        inbox: Arc::clone(&member.inbox),
        links,
        snapshots,
        meta,
        lookups,
        range_cache: Arc::clone(&process.range_cache),
        disk: Arc::clone(&member.disk),
        admission: Arc::clone(&member.admission),
        tasks: process.tasks.clone(),
        limits: *process.limits(),
    };
    StoreThread::spawn(store, driver, &process.lifecycle)
}

/// Spawns the queues and the jobs, which allocate ids and so must wait for the end of a recovery.
pub(super) fn spawn_maintenance_loops(member: &Member) {
    spawn_queues(member);
    spawn_boundary_queues(member);
    spawn_jobs(member);
}

/// Spawns all other loops, once the store thread runs.
pub(super) fn spawn_member_loops(member: &Member) {
    spawn_cluster_loops(member);
    spawn_monitors(member);
    let process = &member.process;
    let drains =
        DrainOrderLoop { drainer: Arc::clone(&member.drainer), state: Arc::clone(&process.drain) };
    process.tasks.spawn_critical("drain orders", drains.run());
    let events = EventLog {
        audit: Arc::clone(&process.audit),
        node: member.node_id(),
        sender: Arc::clone(&member.sender),
        clock: process.clock.clone(),
        limits: *process.limits(),
    };
    process.tasks.spawn_critical("event log", events.run());
}

/// Spawns the loops that detect faulty links and this node's slowness.
pub(super) fn spawn_health_monitor(member: &Member, links: Arc<PeerLinks>) {
    let process = &member.process;
    let reads = ReadProbe {
        disk: Arc::clone(&member.disk),
        directory: process.dir.db(),
        tracker: process.tasks.tracker.clone(),
        interval: process.limits().read_probe_interval,
    };
    process.tasks.spawn_critical_on_io("read probe", reads.run());
    let health = HealthLoop {
        own: member.identity.clone(),
        monitor: Arc::clone(&member.monitor),
        links,
        disk: Arc::clone(&member.disk),
        inbox: Arc::clone(&member.inbox),
        view: Arc::clone(&process.view),
        settings: Arc::clone(&process.settings),
        clock: process.clock.clone(),
        tracker: process.tasks.tracker.clone(),
        is_ready: Box::new(member.readiness()),
    };
    process.tasks.spawn_critical_on_io("health monitor", health.run());
}

fn spawn_cluster_loops(member: &Member) {
    let process = &member.process;
    let gossip = GossipLoop {
        client: Arc::clone(&member.gossip_client),
        clocks: Arc::clone(&member.clocks),
        lifecycle: process.lifecycle.clone(),
    };
    process.tasks.spawn_critical_on_io("gossip", gossip.run());
    let announcer = Announcer {
        descriptor: process.descriptor(member.node_id()),
        cluster_id: member.identity.cluster_id.clone(),
        is_cluster_expected: process.config.expected_cluster_id.is_some(),
        entries: process.join_peers(),
        gossip: Arc::clone(&process.gossip),
        forming: Arc::clone(&process.forming),
        dir: Arc::clone(&process.dir),
        lifecycle: process.lifecycle.clone(),
        dialer: process.dialer.clone(),
    };
    process.tasks.spawn_critical("announcer", announcer.run());
    let heartbeater = Heartbeater {
        identity: member.identity.clone(),
        liveness: Arc::clone(&member.liveness),
        sender: Arc::clone(&member.sender),
        sql: Arc::clone(&member.sql),
        catalog_adoption: Arc::clone(&process.catalog_adoption),
        drain: Arc::clone(&process.drain),
        view: Arc::clone(&process.view),
        settings: Arc::clone(&process.settings),
        clock: process.clock.clone(),
        lifecycle: process.lifecycle.clone(),
        limits: *process.limits(),
    };
    process.tasks.spawn_critical_on_io("liveness heartbeat", heartbeater.run());
    let feed = StoreFeed {
        store: member.store.clone(),
        inbox: Arc::clone(&member.inbox),
        stats: Arc::clone(&member.stats),
        liveness: Arc::clone(&member.liveness),
        span_configs: member.span_configs.clone(),
        view: Arc::clone(&process.view),
        clock: process.clock.clone(),
        interval: process.limits().store_feed_interval,
    };
    process.tasks.spawn_critical_on_io("store feed", feed.run());
    let catalog = CatalogWatch {
        sql: Arc::clone(&member.sql),
        adoption: Arc::clone(&process.catalog_adoption),
        liveness: Arc::clone(&member.liveness),
        settings: Arc::clone(&process.settings),
        lifecycle: process.lifecycle.clone(),
        limits: *process.limits(),
        span_configs: member.span_configs.clone(),
        view: Arc::clone(&process.view),
        inbox: Arc::clone(&member.inbox),
        version: process.version.clone(),
        store_settings: Arc::clone(&member.store.config().settings),
        txns: member.txns.clone(),
    };
    process.tasks.spawn_critical("catalog watch", catalog.run());
    let publisher = DescriptorPublisher {
        descriptor: process.descriptor(member.node_id()),
        sender: Arc::clone(&member.sender),
        view: Arc::clone(&process.view),
        retry_delay: process.limits().own_write_retry,
    };
    process.tasks.spawn_critical("descriptor publisher", publisher.run());
}

fn spawn_queues(member: &Member) {
    let process = &member.process;
    let gc = GcQueue {
        store: member.store.clone(),
        sql: Arc::clone(&member.sql),
        evaluator: Arc::clone(&member.evaluator),
        admission: Arc::clone(&member.admission),
        sender: Arc::clone(&member.sender),
        span_configs: member.span_configs.clone(),
        stats: Arc::clone(&member.stats),
        view: Arc::clone(&process.view),
        clock: process.clock.clone(),
        tasks: process.tasks.clone(),
        limits: *process.limits(),
        kv_limits: process.config.limits.kv,
    };
    process.tasks.spawn_critical("GC queue", gc.run());
    let intents = IntentQueue {
        store: member.store.clone(),
        sender: Arc::clone(&member.sender),
        clock: process.clock.clone(),
        tracker: process.tasks.tracker.clone(),
        limits: *process.limits(),
        kv_limits: process.config.limits.kv,
    };
    process.tasks.spawn_critical("intent queue", intents.run());
    let compaction = CompactionQueue {
        store: member.store.clone(),
        burst: Arc::clone(&member.snapshots.burst),
        dir: Arc::clone(&process.dir),
        tracker: process.tasks.tracker.clone(),
        limits: *process.limits(),
    };
    process.tasks.spawn_critical("compaction queue", compaction.run());
    let checks =
        ConsistencyQueue { checker: Arc::clone(&member.checker), limits: *process.limits() };
    process.tasks.spawn_critical("consistency queue", checks.run());
}

/// Spawns the queues that split and merge ranges.
fn spawn_boundary_queues(member: &Member) {
    let process = &member.process;
    let changes = RangeChanges {
        node: member.node_id(),
        sender: Arc::clone(&member.sender),
        clock: process.clock.clone(),
        counters: process.metrics.queues.clone(),
    };
    let splits = SplitQueue {
        store: member.store.clone(),
        changes: changes.clone(),
        span_configs: member.span_configs.clone(),
        drain: Arc::clone(&process.drain),
        tasks: process.tasks.clone(),
        limits: *process.limits(),
    };
    process.tasks.spawn_critical("split queue", splits.run());
    let load_splits = LoadSplitQueue {
        store: member.store.clone(),
        changes: changes.clone(),
        settings: Arc::clone(&process.settings),
        drain: Arc::clone(&process.drain),
        tasks: process.tasks.clone(),
        limits: *process.limits(),
    };
    process.tasks.spawn_critical("load split queue", load_splits.run());
    let merges = MergeQueue {
        store: member.store.clone(),
        changes,
        sql: Arc::clone(&member.sql),
        settings: Arc::clone(&process.settings),
        span_configs: member.span_configs.clone(),
        drain: Arc::clone(&process.drain),
        limits: *process.limits(),
    };
    process.tasks.spawn_critical("merge queue", merges.run());
}

fn spawn_jobs(member: &Member) {
    let process = &member.process;
    let catalog =
        CatalogJob { sql: Arc::clone(&member.sql), interval: process.limits().catalog_upkeep };
    process.tasks.spawn_critical("catalog job", catalog.run());
    let limits = process.limits();
    let upgrade = UpgradeJob {
        sql: Arc::clone(&member.sql),
        version: Arc::clone(&process.version.active),
        auto_finalize: process.config.auto_finalize,
        limits: *limits,
    };
    process.tasks.spawn_critical("upgrade job", upgrade.run());
    let adoption = JobAdoption {
        sql: Arc::clone(&member.sql),
        interval: limits.job_adoption,
        concurrency: limits.adopted_jobs,
    };
    process.tasks.spawn_critical("job adoption", adoption.run());
    let schedules = run_schedules(Arc::clone(&member.sql), limits.schedule_poll);
    process.tasks.spawn_critical("backup schedules", schedules);
    let gauges = process.metrics.backups.clone();
    let backups = watch_backups(Arc::clone(&member.sql), gauges, limits.schedule_poll);
    process.tasks.spawn_critical("backup metrics", backups);
    let statistics = refresh_statistics(Arc::clone(&member.sql), limits.catalog_upkeep);
    process.tasks.spawn_critical("table statistics", statistics);
    let residency = ResidencyJob {
        node_id: member.node_id(),
        sql: Arc::clone(&member.sql),
        span_configs: member.span_configs.clone(),
        view: Arc::clone(&process.view),
        clock: process.clock.clone(),
        interval: process.limits().residency_check,
    };
    process.tasks.spawn_critical("residency job", residency.run());
}

fn spawn_monitors(member: &Member) {
    let process = &member.process;
    let stalls = StallReporter {
        disk: Arc::clone(&member.disk),
        dir: Arc::clone(&process.dir),
        limits: *process.limits(),
    };
    process.tasks.spawn_critical_on_io("disk stall reporter", stalls.run());
    let directory = DirectoryCheck {
        dir: Arc::clone(&process.dir),
        tracker: process.tasks.tracker.clone(),
        lifecycle: process.lifecycle.clone(),
        interval: process.limits().disk_check_interval,
    };
    process.tasks.spawn_critical("directory check", directory.run());
    let usage = DiskUsageLoop {
        latest: Arc::clone(&member.stats.usage),
        dir: Arc::clone(&process.dir),
        tracker: process.tasks.tracker.clone(),
        limits: *process.limits(),
    };
    process.tasks.spawn_critical("disk usage", usage.run());
    let quorums = QuorumWatch {
        node_id: member.node_id(),
        sql: Arc::clone(&member.sql),
        stats: Arc::clone(&member.stats),
        range_cache: Arc::clone(&process.range_cache),
        view: Arc::clone(&process.view),
        clock: process.clock.clone(),
        interval: process.limits().quorum_check_interval,
    };
    process.tasks.spawn_critical("quorum watch", quorums.run());
    let census = RangeCensus {
        sql: Arc::clone(&member.sql),
        range_cache: Arc::clone(&process.range_cache),
        view: Arc::clone(&process.view),
        clock: process.clock.clone(),
        limits: *process.limits(),
    };
    process.tasks.spawn_critical("range census", census.run());
    let sampler = Sampler {
        sql: Arc::clone(&member.sql),
        connections: Arc::clone(&member.connections),
        stats: Arc::clone(&member.stats),
        transfers: Arc::clone(&member.inspector.local.transfers),
        clocks: Arc::clone(&member.clocks),
        process: Arc::clone(process),
    };
    process.tasks.spawn_critical("sampler", sampler.run());
}
