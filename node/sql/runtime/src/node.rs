//! The node-wide state of the SQL layer, shared by all sessions.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use crdb_keys::hlc::Clock;
use crdb_keys::{NodeId, Timestamp};
use crdb_kv::{ScanInterpreter, TxnClient};
use crdb_proto::peer::{self, SqlSession};
use crdb_settings::Settings;
use crdb_sql_catalog::limits::Limits;
use crdb_sql_expr::program::Interpreter;
use crdb_sql_expr::{Env, NodeEnv, RandomState};
use crdb_sql_plan::analyze::ListStores;
use crdb_sql_plan::physical::cache::PlanCache;
use parking_lot::Mutex;

use crate::activity::{CancelTarget, Registry, SqlPeers};
use crate::audit_log::AuditLog;
use crate::catalog_cache::{Catalog, LateWrites};
use crate::jobs::JobRegistry;
use crate::kv::Kv;
use crate::memory::{NodeMemory, SessionMemory, statement_limit};
use crate::planted::PlantedSqlBug;
use crate::stale_tables::StaleTables;
use crate::statement_stats::{Latencies, StatementStats};
use crate::temp::{TempSpace, TempStorage, TempUsage};
use crate::timer::Timer;
use crate::usage::NodeUsage;

/// The configuration and dependencies of a node's SQL layer.
pub struct SqlNodeConfig {
    /// The id of this node.
    pub node_id: NodeId,
    /// The cluster id, as a UUID in text form.
    pub cluster_id: String,
    /// The value of the node's locality tier `region`.
    pub region: Option<String>,
    /// The client for KV transactions, which also provides the node's clock.
    pub txns: TxnClient,
    /// The node's timer.
    pub timer: Arc<dyn Timer>,
    /// The seed for UUIDs, `random()` and retry backoff.
    pub seed: u64,
    /// The seed for `gen_random_bytes`, which must not be predictable.
    pub secret_seed: [u8; 32],
    /// Version of the binary, for `version()`.
    pub build_tag: String,
    /// The most SQL connections that the node accepts.
    pub connections_max: usize,
    /// The bytes of memory that all sessions may use together.
    pub memory_bytes: usize,
    /// Returns the bytes that the calling thread has allocated, less those that it has freed.
    pub thread_heap_bytes: fn() -> i64,
    /// The storage to which statements spill.
    pub temp_storage: Arc<dyn TempStorage>,
    /// The bytes of temporary storage that all sessions may use together. Zero turns spilling off.
    pub temp_bytes: u64,
    /// The limits of the SQL layer.
    pub limits: Limits,
    /// The node's copy of the cluster settings, which [`NodeRuntime::refresh_settings`] updates.
    pub settings: Arc<Settings>,
    /// The node's audit log.
    pub audit_log: AuditLog,
}

/// The handles and caches that all SQL work on a node shares.
pub struct NodeRuntime {
    pub node_id: NodeId,
    pub env: Arc<NodeEnv>,
    pub clock: Clock,
    pub timer: Arc<dyn Timer>,
    pub limits: Limits,
    memory: Arc<NodeMemory>,
    /// See [`SqlNodeConfig::connections_max`].
    pub connections_max: usize,
    /// See [`SqlNodeConfig::thread_heap_bytes`].
    pub thread_heap_bytes: fn() -> i64,
    pub temp: Arc<TempSpace>,
    pub settings: Arc<Settings>,
    pub audit_log: AuditLog,
    /// The read timestamp of the values in `settings`.
    pub(crate) settings_read_at: Mutex<Option<Timestamp>>,
    pub kv: Kv,
    /// The records of jobs.
    pub jobs: JobRegistry,
    pub txns: TxnClient,
    /// The number of automatic retries of statements and transactions.
    auto_retries: AtomicU64,
    /// The number of private views of the catalog that transactions have made.
    views: AtomicU64,
    pub plans: PlanCache,
    pub activity: Arc<Registry>,
    pub statement_stats: Arc<StatementStats>,
    pub usage: NodeUsage,
    peers: Arc<OnceLock<Arc<dyn SqlPeers>>>,
    pub(crate) stores: Box<ListStores>,
    catalog: Catalog,
    /// The environment for the expressions of indexes, whose values must not depend on a session.
    pub neutral_env: Env,
    /// The tables that this node has written since the last refresh of their statistics.
    pub stale_tables: StaleTables,
    planted: OnceLock<PlantedSqlBug>,
}

impl NodeRuntime {
    /// Creates the runtime. It reads nothing until [`Catalog::adopt_latest`] is called.
    #[must_use]
    pub fn new(config: SqlNodeConfig) -> Arc<Self> {
        let clock = config.txns.clock().clone();
        let kv = Kv::new(config.txns.clone());
        let memory = NodeMemory::new(config.memory_bytes);
        let memory_bytes = statement_limit(config.memory_bytes, &config.limits);
        let limits = Limits { memory_bytes, ..config.limits };
        let env = Arc::new(NodeEnv {
            node_id: config.node_id,
            cluster_id: config.cluster_id,
            region: config.region,
            clock: clock.clone(),
            build_tag: config.build_tag,
            limits: config.limits,
            random: Mutex::new(RandomState::new(config.seed, config.secret_seed)),
        });
        let peers = Arc::<OnceLock<Arc<dyn SqlPeers>>>::default();
        Arc::new(Self {
            node_id: config.node_id,
            connections_max: config.connections_max,
            neutral_env: Env::detached(Arc::clone(&env)),
            jobs: JobRegistry::new(kv.clone(), Arc::clone(&config.timer), Arc::clone(&env)),
            env,
            stale_tables: StaleTables::default(),
            planted: OnceLock::new(),
            catalog: Catalog::new(
                kv.clone(),
                clock.clone(),
                Arc::clone(&config.timer),
                config.limits,
                LateWrites::new(config.txns.clone(), Arc::clone(&config.settings)),
            ),
            statement_stats: StatementStats::new(
                clock.clone(),
                Arc::clone(&config.settings),
                limits,
            ),
            usage: NodeUsage::new(clock.wall_nanos() / 1000, limits.usage_prune_interval),
            clock,
            timer: config.timer,
            limits,
            temp: TempSpace::new(config.temp_storage, config.temp_bytes, &limits),
            settings: config.settings,
            audit_log: config.audit_log,
            settings_read_at: Mutex::default(),
            kv,
            txns: config.txns,
            auto_retries: AtomicU64::new(0),
            views: AtomicU64::new(0),
            plans: PlanCache::new(&config.limits),
            activity: Registry::new(config.node_id, config.limits.statement_text_bytes, &memory),
            memory,
            thread_heap_bytes: config.thread_heap_bytes,
            peers: Arc::clone(&peers),
            stores: Box::new(move || peers.get().map(|it| it.stores()).unwrap_or_default()),
        })
    }

    /// Returns this node's view of the catalog.
    #[must_use]
    pub fn catalog(&self) -> &Catalog {
        &self.catalog
    }

    /// Returns the loader of the programs that scans push down, for the node's store.
    #[must_use]
    pub fn scan_interpreter(&self) -> Arc<dyn ScanInterpreter> {
        Arc::new(Interpreter { env: self.neutral_env.clone() })
    }

    /// Returns the number of automatic retries of statements and transactions on this node. The KV
    /// layer counts their causes.
    #[must_use]
    pub fn auto_retries(&self) -> u64 {
        self.auto_retries.load(Ordering::Relaxed)
    }

    /// Returns the bytes of memory that this node's sessions have reserved.
    #[must_use]
    pub fn memory_used(&self) -> usize {
        self.memory.used()
    }

    /// Returns the use of this node's temporary storage.
    #[must_use]
    pub fn temp_usage(&self) -> TempUsage {
        self.temp.usage()
    }

    /// Turns on a deliberate bug. Only the first call has an effect.
    #[cfg(feature = "planted-bugs")]
    pub fn plant(&self, bug: PlantedSqlBug) {
        self.planted.get_or_init(|| bug);
    }

    pub fn has_bug(&self, bug: PlantedSqlBug) -> bool {
        cfg!(feature = "planted-bugs") && self.planted.get() == Some(&bug)
    }

    /// Creates a memory pool for work that has no session.
    pub(crate) fn background_memory(&self) -> Arc<SessionMemory> {
        SessionMemory::new(&self.memory)
    }

    /// Returns a number for a private view of the catalog that no other view has.
    pub(crate) fn next_view_number(&self) -> u64 {
        self.views.fetch_add(1, Ordering::Relaxed)
    }

    pub fn count_auto_retry(&self) {
        self.auto_retries.fetch_add(1, Ordering::Relaxed);
    }

    /// Connects the SQL layer to the other nodes. Until then it acts as if it were the only node.
    /// Only the first call has an effect.
    pub fn connect_peers(&self, peers: Arc<dyn SqlPeers>) {
        drop(self.peers.set(peers));
    }

    pub fn peers(&self) -> Option<&dyn SqlPeers> {
        self.peers.get().map(|peers| &**peers)
    }

    /// Lists the sessions of this node, oldest first.
    #[must_use]
    pub fn sessions(&self) -> Vec<SqlSession> {
        self.activity.list()
    }

    /// Lists the statement statistics of this node, in no particular order.
    #[must_use]
    pub fn statement_stats(&self) -> Vec<peer::StatementStats> {
        self.statement_stats.list()
    }

    /// Returns the latencies of all statements that clients have run on this node.
    #[must_use]
    pub fn latencies(&self) -> Latencies {
        self.statement_stats.latencies()
    }

    /// Cancels a statement or session on this node, and returns whether the id was found.
    #[must_use]
    pub fn cancel(&self, target: CancelTarget) -> bool {
        self.activity.cancel(target)
    }

    /// Forwards a client's CancelRequest to the node that has its session. Returns whether that
    /// node was reached and accepted the request.
    pub async fn forward_cancel(&self, node: u32, process_id: i32, secret: Bytes) -> bool {
        let node = NodeId(node);
        let Some(peers) = self.peers().filter(|peers| peers.nodes().contains(&node)) else {
            return false;
        };
        peers.cancel_backend(node, process_id, secret).await.unwrap_or(false)
    }

    /// Returns the numbers of running statements and of open transactions on this node.
    #[must_use]
    pub fn activity_counts(&self) -> (u64, u64) {
        self.activity.counts()
    }

    /// Records the expiration of this node's liveness record; call it after each heartbeat.
    /// Statements use it as their deadline, so a partitioned node can neither read nor write with a
    /// stale catalog.
    pub fn set_liveness_expiration(&self, expiration: Timestamp) {
        self.catalog.set_liveness(expiration, std::time::Duration::ZERO);
    }
}
