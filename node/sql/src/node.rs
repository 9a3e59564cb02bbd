//! What the SQL layer of a node shares between its sessions.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use crdb_keys::hlc::Clock;
use crdb_keys::{NodeId, Timestamp};
use crdb_kv::TxnClient;
use crdb_proto::peer::SqlSession;
use crdb_settings::Settings;
use parking_lot::Mutex;

use crate::activity::{Registry, SqlPeers, Target};
use crate::catalog::Catalog;
use crate::expr::{NodeEnv, RandomState};
use crate::kv::Kv;
use crate::limits::Limits;
use crate::memory::{NodeMemory, share};
use crate::plan::cache::PlanCache;
use crate::timer::Timer;

/// What a node gives its SQL layer.
pub struct SqlNodeConfig {
    /// The node.
    pub node_id: NodeId,
    /// The cluster, as a UUID in text form.
    pub cluster_id: String,
    /// Begins transactions; knows the way to the ranges and the node's clock.
    pub txns: TxnClient,
    /// The node's timer.
    pub timer: Arc<dyn Timer>,
    /// Seed of what is random: uuids, `random()`, back-off.
    pub seed: u64,
    /// Version of the binary, for `version()`.
    pub build_tag: String,
    /// Bytes that all sessions may hold together.
    pub memory_bytes: usize,
    /// Bounds.
    pub limits: Limits,
    /// The cluster settings as this node knows them; [`SqlNode::refresh_settings`] fills them.
    pub settings: Arc<Settings>,
}

/// The SQL layer of a node.
pub struct SqlNode {
    pub(crate) node_id: NodeId,
    pub(crate) env: Arc<NodeEnv>,
    pub(crate) clock: Clock,
    pub(crate) timer: Arc<dyn Timer>,
    pub(crate) limits: Limits,
    memory: Arc<NodeMemory>,
    pub(crate) settings: Arc<Settings>,
    pub(crate) kv: Kv,
    pub(crate) txns: TxnClient,
    /// How often statements and transactions ran again, unseen by their clients.
    auto_retries: AtomicU64,
    pub(crate) plans: PlanCache,
    pub(crate) activity: Arc<Registry>,
    peers: OnceLock<Arc<dyn SqlPeers>>,
    catalog: Catalog,
}

impl SqlNode {
    /// The SQL layer of a node. Nothing is read until [`Catalog::adopt_latest`] is called.
    #[must_use]
    pub fn new(config: SqlNodeConfig) -> Arc<Self> {
        let clock = config.txns.clock().clone();
        let kv = Kv::new(config.txns.clone());
        let memory = NodeMemory::new(config.memory_bytes);
        let memory_bytes = share(config.memory_bytes, &config.limits);
        Arc::new(Self {
            node_id: config.node_id,
            env: Arc::new(NodeEnv {
                node_id: config.node_id,
                cluster_id: config.cluster_id,
                clock: clock.clone(),
                build_tag: config.build_tag,
                limits: config.limits,
                random: Mutex::new(RandomState::new(config.seed)),
            }),
            catalog: Catalog::new(
                kv.clone(),
                clock.clone(),
                Arc::clone(&config.timer),
                config.limits,
            ),
            clock,
            timer: config.timer,
            limits: Limits { memory_bytes, ..config.limits },
            settings: config.settings,
            kv,
            txns: config.txns,
            auto_retries: AtomicU64::new(0),
            plans: PlanCache::new(&config.limits),
            activity: Registry::new(config.node_id, config.limits.shown_bytes, &memory),
            memory,
            peers: OnceLock::new(),
        })
    }

    /// The catalog as this node knows it.
    #[must_use]
    pub fn catalog(&self) -> &Catalog {
        &self.catalog
    }

    /// How often statements and transactions of this node ran again unseen by their clients. Why is
    /// counted by the transactions of the key-value layer.
    #[must_use]
    pub fn auto_retries(&self) -> u64 {
        self.auto_retries.load(Ordering::Relaxed)
    }

    /// Bytes that the sessions of this node hold.
    #[must_use]
    pub fn memory_used(&self) -> usize {
        self.memory.used()
    }

    pub(crate) fn count_auto_retry(&self) {
        self.auto_retries.fetch_add(1, Ordering::Relaxed);
    }

    /// Shows the way to the sessions of the other nodes. Before, the node believes that it is
    /// alone; after the first, further calls change nothing.
    pub fn connect_peers(&self, peers: Arc<dyn SqlPeers>) {
        drop(self.peers.set(peers));
    }

    pub(crate) fn peers(&self) -> Option<&dyn SqlPeers> {
        self.peers.get().map(|peers| &**peers)
    }

    /// The sessions of this node, oldest first.
    #[must_use]
    pub fn sessions(&self) -> Vec<SqlSession> {
        self.activity.list()
    }

    /// Cancels a statement or a session of this node; false when nothing of that id is here.
    #[must_use]
    pub fn cancel(&self, target: Target) -> bool {
        self.activity.cancel(target)
    }

    /// Passes the request of a client to cancel a statement on to the node of its session; false
    /// when nothing came of it.
    pub async fn cancel_elsewhere(&self, node: u32, process_id: i32, secret: Bytes) -> bool {
        let node = NodeId(node);
        let Some(peers) = self.peers().filter(|peers| peers.nodes().contains(&node)) else {
            return false;
        };
        peers.cancel_backend(node, process_id, secret).await.unwrap_or(false)
    }

    /// How many statements of this node run, and how many transactions are open.
    #[must_use]
    pub fn activity_counts(&self) -> (u64, u64) {
        self.activity.counts()
    }

    /// Tells the SQL layer until when this node's liveness record is valid, as soon as the record
    /// is written. Statements carry it as their deadline, so that a node that was cut off can
    /// neither read nor write by an outdated catalog.
    pub fn set_liveness_expiration(&self, expiration: Timestamp) {
        self.catalog.set_liveness_expiration(expiration);
    }
}
