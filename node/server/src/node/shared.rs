//! What all parts of a running node share.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};

use crdb_allocator::SpanConfigs;
use crdb_keys::hlc::Clock;
use crdb_keys::{NodeId, Timestamp};
use crdb_kv::{DistSender, RangeCache, TxnClient};
use crdb_liveness::Membership;
use crdb_proto::kv::{CriticalLocality, NodeDescriptor, Tier};
use crdb_proto::peer::StoreStats;
use crdb_raftstore::StoreHandle;
use crdb_rocks::RocksEngine;
use crdb_settings::{ActiveVersion, Settings, Version};
use crdb_sql::SqlNode;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::{Notify, watch};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tracing::{error, info};

use super::NodeError;
use super::catalog_watch::CatalogWatch;
use super::clock_guard::ClockOffsets;
use super::config::NodeConfig;
use super::disk_watch::DiskWatch;
use super::lifecycle::{Forming, Leaving};
use super::listeners::Advertised;
use super::pg::PgFront;
use super::store_thread::Inbox;
use super::transport::NodeSite;
use crate::clock::elapsed;
use crate::cluster_view::ClusterView;
use crate::decommission::ProgressEstimator;
use crate::limits::Limits;
use crate::metrics::Metrics;
use crate::open_files::FileBudget;
use crate::peer::{Identity, KvStreams};
use crate::store_file::{StoreDir, StoreIdent};

/// The store as this binary runs it.
pub(crate) type DiskStore = StoreHandle<RocksEngine>;

/// The state of a node, from its start to its end.
pub(crate) struct Shared {
    pub(crate) config: NodeConfig,
    pub(crate) files: FileBudget,
    pub(crate) advertised: Advertised,
    pub(crate) clock: Clock,
    pub(crate) dir: StoreDir,
    pub(crate) store_uuid: String,
    /// Version of the cluster, never above the one that the `STORE` file names.
    pub(crate) version: Arc<ActiveVersion>,
    pub(crate) incarnation: u64,
    pub(crate) started_at: Timestamp,
    pub(crate) identity: OnceLock<Identity>,
    pub(crate) forming: Forming,
    pub(crate) leaving: Leaving,
    pub(crate) view: Arc<ClusterView>,
    /// The cluster settings, as last read.
    pub(crate) settings: Arc<Settings>,
    pub(crate) cache: Arc<RangeCache>,
    pub(crate) running: OnceLock<Running>,
    pub(crate) phase: watch::Sender<Phase>,
    /// How the disk of the store does.
    pub(crate) disk: DiskWatch,
    /// Asks for a liveness record at once.
    pub(crate) heartbeat_now: Notify,
    /// Where schema changes ask this node to take on their version.
    pub(crate) catalog: Arc<CatalogWatch>,
    /// What ranges should be like, as the catalog says; none before it was read.
    pub(crate) span_configs: watch::Sender<Option<Arc<SpanConfigs>>>,
    /// Until when the liveness record written last is valid, nanoseconds.
    pub(crate) alive_until: std::sync::atomic::AtomicU64,
    /// The clocks of the other nodes against the own one, as of the last exchange.
    pub(crate) clock_offsets: Mutex<ClockOffsets>,
    /// How fast nodes that leave get rid of their replicas, as seen from here.
    pub(crate) departures: Mutex<ProgressEstimator>,
    /// Ranges of the whole cluster without a quorum on live nodes, see [`super::quorum_watch`].
    pub(crate) ranges_without_quorum: std::sync::atomic::AtomicU64,
    /// Those of the ranges led from here. Counting visits every range, so it is done once a second.
    pub(crate) critical_localities: Mutex<Vec<CriticalLocality>>,
    pub(crate) metrics: Metrics,
    /// Held while the list of known nodes is written.
    pub(crate) peers_file: Mutex<()>,
    pub(crate) kv_streams: KvStreams,
    pub(crate) tasks: TaskTracker,
    /// Where bytes are carried, see [`super::io_runtime`].
    pub(crate) io: Handle,
    /// Where everything else runs.
    pub(crate) main: Handle,
    pub(crate) stop: CancellationToken,
}

/// How far a node has come.
#[derive(Debug, Clone)]
pub(crate) enum Phase {
    /// Listening, not serving SQL.
    Starting,
    /// Serving SQL.
    Serving(super::Serving),
    /// It cannot go on.
    Failed(Arc<NodeError>),
}

/// What exists once the node is a member.
pub(crate) struct Running {
    pub(crate) store: DiskStore,
    pub(crate) inbox: Arc<Inbox>,
    pub(crate) site: Arc<NodeSite>,
    pub(crate) sender: Arc<DistSender>,
    pub(crate) txns: TxnClient,
    pub(crate) sql: Arc<SqlNode>,
    pub(crate) pg: Arc<PgFront>,
}

impl Shared {
    /// The bounds of the server itself.
    pub(crate) fn limits(&self) -> &Limits {
        &self.config.limits.server
    }

    /// Whether at least `nodes` nodes are alive and no range is known to lack replicas.
    pub(crate) fn is_whole(&self, nodes: usize) -> bool {
        let (now, mono) = (self.clock.now(), elapsed());
        let ranges = self.view.status(now, mono, self.range_total()).ranges.unwrap_or_default();
        self.view.live_nodes(now, mono) >= nodes && ranges.total > 0 && ranges.under_replicated == 0
    }

    /// This node's descriptor; `node_id` 0 before it has one.
    pub(crate) fn descriptor(&self) -> NodeDescriptor {
        let tier =
            |(key, value): &(String, String)| Tier { key: key.clone(), value: value.clone() };
        NodeDescriptor {
            node_id: self.identity.get().map_or(0, |own| own.node_id.get()),
            address: self.advertised.rpc.to_string(),
            sql_address: self.advertised.sql.to_string(),
            http_address: self.advertised.http.to_string(),
            locality: self.config.locality.iter().map(tier).collect(),
            locality_inferred: self.config.locality_inferred,
            store_uuid: self.store_uuid.clone(),
            incarnation: self.incarnation,
            build_tag: self.config.build_tag.clone(),
            started_at_nanos: self.started_at.wall_nanos,
            revision: self.started_at.wall_nanos,
            newest_version: Version::NEWEST.bits(),
            oldest_version: Version::OLDEST.bits(),
        }
    }

    /// Hears from another node that the cluster is at `version`; if this one cannot run it, it ends
    /// here, before it meets something that it cannot read.
    pub(crate) fn heard_version(&self, version: u64) {
        if let Err(error) = Version::named(version).check(Version::FIRST, Version::NEWEST) {
            self.fail(NodeError::Version(error));
        }
    }

    /// Follows the cluster to `version`, once the `STORE` file names it.
    pub(crate) fn adopt_version(&self, version: Version) -> Result<(), NodeError> {
        version.check_own().map_err(NodeError::Version)?;
        if self.version.has(version) {
            return Ok(());
        }
        if let Some(ident) = self.dir.load().map_err(NodeError::StoreDir)? {
            let ident = StoreIdent { version, ..ident };
            self.dir.save(&ident, || true).map_err(NodeError::StoreDir)?;
        }
        info!(%version, "the cluster has a new version");
        self.version.raise(version);
        Ok(())
    }

    /// The node's number; 0 before it has one.
    pub(crate) fn node_id(&self) -> NodeId {
        self.identity.get().map_or(NodeId(0), |own| own.node_id)
    }

    /// The load of the own store, at this moment.
    pub(crate) fn own_stats(&self) -> Option<StoreStats> {
        let running = self.running.get()?;
        let counts = running.store.counts();
        let used = running.store.engine().disk_bytes().unwrap_or(0);
        let without_quorum = self.ranges_without_quorum.load(Ordering::Relaxed);
        Some(StoreStats {
            node_id: self.node_id().get(),
            replicas: counts.replicas,
            leases: counts.leases,
            load: counts.load,
            used_bytes: used,
            // Where others fill the disk as well, less is left for the store.
            capacity_bytes: used.saturating_add(available(&self.dir)),
            reserved_bytes: super::snapshots::disk_space(self).map_or(0, |space| space.reserve),
            ranges_unavailable: counts.unavailable.max(without_quorum),
            ranges_underreplicated: counts.under_replicated,
            ranges_overreplicated: counts.over_replicated,
            ranges_violating: counts.violating,
            critical_localities: self.critical_localities.lock().clone(),
            leaders: counts.leaders,
            reported_at_nanos: self.clock.wall_nanos(),
            // Asked for before the transactions are looked at: what begins later is above.
            oldest_read: Some(running.txns.oldest_read(self.clock.now()).into()),
            sums: Some(counts.stats.to_wire(false)),
            log_bytes: counts.log_bytes,
            ails: self.disk.is_ill(elapsed(), self.limits()),
        })
    }

    /// Whether SQL is served and a balancer should send it here.
    pub(crate) fn is_ready(&self) -> bool {
        let serving = matches!(*self.phase.borrow(), Phase::Serving(_));
        let alive = self.clock.wall_nanos() < self.alive_until.load(Ordering::Acquire);
        let stays = self
            .view
            .record(self.node_id())
            .is_some_and(|own| own.membership == Membership::Active);
        let settled = self.forming.settled.load(Ordering::Acquire);
        let ill = self.disk.is_ill(elapsed(), self.limits());
        serving && alive && stays && settled && !ill && !self.is_draining()
    }

    /// Sleeps; false if the node stops meanwhile.
    pub(crate) async fn pause(&self, length: std::time::Duration) -> bool {
        self.stop.run_until_cancelled(tokio::time::sleep(length)).await.is_some()
    }

    pub(crate) fn is_draining(&self) -> bool {
        self.leaving.draining.load(Ordering::Acquire) || self.leaving.drain_order.borrow().is_some()
    }

    /// Notes that the node cannot go on; the first reason counts.
    pub(crate) fn fail(&self, reason: NodeError) {
        error!(%reason, "the node stops");
        self.phase.send_if_modified(|phase| {
            if matches!(phase, Phase::Failed(_)) {
                return false;
            }
            *phase = Phase::Failed(Arc::new(reason));
            true
        });
    }

    /// Counts of the cluster's ranges that the own store can vouch for.
    pub(crate) fn range_total(&self) -> u64 {
        let mut ids: BTreeMap<u64, ()> = BTreeMap::new();
        ids.extend(self.cache.descriptors().iter().map(|d| (d.range_id, ())));
        u64::try_from(ids.len()).unwrap_or(u64::MAX)
    }
}

/// Bytes that are free on the store's file system.
pub(super) fn available(dir: &StoreDir) -> u64 {
    rustix::fs::statvfs(dir.path()).map_or(0, |stat| stat.f_frsize.saturating_mul(stat.f_bavail))
}

/// Bytes of memory this process has, where the system tells: 0 elsewhere than on Linux.
pub(super) fn resident_bytes() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
    let kib = line.and_then(|line| line.trim().strip_suffix("kB")?.trim().parse::<u64>().ok());
    kib.map_or(0, |kib| kib * 1024)
}
