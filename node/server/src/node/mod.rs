//! A node: from its data directory and its flags to a process that serves.
//!
//! ```text
//! start: lock store, bind listeners, serve RPC and HTTP   ── "listening"
//!   ├─ STORE names a cluster ─────────────────────────┐
//!   └─ formation: join, bootstrap, or wait for init ──┴▶ open store, transport, SQL
//!        ── first liveness record and catalog ──▶ "serving" ── drain ──▶ stopped
//! ```
//!
//! Invariants:
//! 1. The STORE file names the cluster before the node acts as its member.
//! 2. SQL is served only under a valid liveness record, and after each node of `--join` was asked
//!    for its cluster's id, or could not be reached.
//! 3. Every task runs on one tracker, ends with one token, and is waited for at the end.

mod admin_drain;
mod admin_ranges;
mod admin_zones;
mod catalog_watch;
mod clock_guard;
mod config;
mod disk_watch;
mod drain;
mod events;
mod formation_driver;
mod gossip;
mod handler;
mod io_runtime;
mod jobs;
mod kv_client;
mod lifecycle;
mod listeners;
mod liveness_loop;
mod membership;
mod node_ids;
mod pg;
#[cfg(feature = "planted-bugs")]
mod planted;
mod probe;
mod queues;
mod quorum_watch;
mod running;
mod sessions;
mod shared;
mod snapshots;
mod store_feed;
mod store_thread;
mod transport;
mod twin;
mod upgrade;
mod vital;

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use std::{fmt, io};

pub use clock_guard::{ClockAstray, ClockOffsets};
pub use config::{HttpAddress, NodeConfig, StartMode};
use crdb_keys::NodeId;
use crdb_settings::{ActiveVersion, Settings, Version, VersionError};
use disk_watch::DiskWatch;
use io_runtime::IoRuntime;
pub use listeners::Advertised;
use listeners::Listeners;
use parking_lot::Mutex;
use shared::{Phase, Shared};
use store_thread::StoreThread;
use tokio::runtime::Handle;
use tokio::sync::{Notify, mpsc, watch};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tracing::{info, warn};
use uuid::Uuid;

use self::lifecycle::{Forming, Leaving};
use crate::address::Address;
use crate::admin::AdminService;
use crate::clock::{elapsed, hybrid};
use crate::cluster_view::ClusterView;
use crate::formation::Formation;
use crate::http;
use crate::metrics::Metrics;
use crate::net::accept::{AcceptLimits, Accepts, Destinations, accept_loop};
use crate::net::bind::{AddressLock, BindError};
use crate::net::evictable::MarkBusy;
use crate::net::slots::Slots;
use crate::open_files::{FileBudget, TooFewFiles};
use crate::peer::{KvStreams, PeerService};
use crate::store_file::{LockOwner, StoreDir, StoreDirError, StoreIdent, StoreMembership};

/// How often a start that is being waited for is looked at.
const SETTLE_TICK: Duration = Duration::from_millis(50);
/// How long the end of the node waits for its tasks.
const STOP_PATIENCE: Duration = Duration::from_secs(2);

/// Why a node did not start to listen.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// A listener could not be opened.
    #[error(transparent)]
    Bind(#[from] BindError),
    /// The data directory cannot be used.
    #[error(transparent)]
    StoreDir(#[from] StoreDirError),
    /// The limit of open files is too low.
    #[error(transparent)]
    OpenFiles(#[from] TooFewFiles),
    /// The gRPC or HTTP server could not be set up.
    #[error("cannot serve: {0}")]
    Serve(io::Error),
}

/// Why a node that listened cannot go on.
#[derive(Debug, thiserror::Error)]
pub enum NodeError {
    /// The data directory cannot be used.
    #[error(transparent)]
    StoreDir(StoreDirError),
    /// The engine could not be opened.
    #[error("the store cannot be opened: {0}")]
    Engine(crdb_storage::Error),
    /// The store stopped.
    #[error(transparent)]
    Store(crdb_raftstore::StoreError),
    /// The liveness record says that this process may not go on.
    #[error(transparent)]
    Liveness(crdb_liveness::HeartbeatError),
    /// The binary cannot run the version of the cluster.
    #[error(transparent)]
    Version(VersionError),
    /// A peer still runs a binary from which there is no rolling upgrade.
    #[error("{peer} still runs an old binary, and the store was left unchanged: {error}")]
    NeedsFullStop {
        /// The peer.
        peer: NodeId,
        /// The versions, and what to do.
        error: VersionError,
    },
    /// A member says so.
    #[error("{peer} does not take this node into its cluster: {reason}")]
    Refused {
        /// The member.
        peer: String,
        /// What it said.
        reason: String,
    },
    /// The wall clock is off.
    #[error(transparent)]
    Clock(ClockAstray),
    /// The member joined through gave no cluster or no node id.
    #[error("{peer} answered the request to join without a cluster id or node id")]
    BadJoin {
        /// The member.
        peer: Address,
    },
    /// The store's cluster is not that of the nodes of `--join`.
    #[error(
        "store {store} belongs to cluster {own}, but {peer} of --join belongs to cluster {theirs}; \
         start it with the --join list of its own cluster, or with an empty --store",
        store = .store.display()
    )]
    OtherCluster {
        /// The data directory.
        store: PathBuf,
        /// Its cluster.
        own: String,
        /// The node of the join list.
        peer: String,
        /// That node's cluster.
        theirs: String,
    },
    /// The node is there already, on this store or a copy of it.
    #[error(
        "another process runs as {node} at {address}, so {store} is a copy, or in use: two processes that \
         are one node would lose data; stop the other one first, or start this one with an empty --store",
        store = .store.display()
    )]
    Twin {
        /// The node.
        node: NodeId,
        /// Where the other process listens.
        address: String,
        /// The data directory.
        store: PathBuf,
    },
    /// The files of the store are gone.
    #[error(
        "the files of store {} were removed while the node ran; started again on an empty \
         directory it joins as a new node, then decommission the old one",
        .0.display()
    )]
    Wiped(PathBuf),
    /// A thread could not be started.
    #[error("cannot start a thread: {0}")]
    Thread(io::Error),
    /// A bug is to be planted that there is not.
    #[cfg(feature = "planted-bugs")]
    #[error("CRDB_PLANTED_BUG: there is no bug {0} to plant")]
    NoSuchBug(String),
    /// A part of the node panicked.
    #[error("a part of the node ended unexpectedly: {0}")]
    Panicked(String),
    /// The parts of a running node were set up twice; a bug.
    #[error("the node was started twice; please report this")]
    StartedTwice,
}

impl NodeError {
    /// What `peer` said when it was asked to take this node in.
    fn refused(peer: &Address, status: &tonic::Status) -> Self {
        Self::Refused { peer: peer.to_string(), reason: status.message().to_owned() }
    }
}

/// How a node came to its cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StartStatus {
    /// It made the cluster.
    NewCluster,
    /// It joined as a new node.
    NewNode,
    /// It was a member before.
    Restarted,
}

impl fmt::Display for StartStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NewCluster => "initialized new cluster",
            Self::NewNode => "initialized new node, joined pre-existing cluster",
            Self::Restarted => "restarted pre-existing node",
        })
    }
}

/// What a node is once it serves SQL.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Serving {
    /// UUID of the cluster.
    pub cluster_id: String,
    /// Number of the node.
    pub node_id: NodeId,
    /// How it came there.
    pub status: StartStatus,
}

/// A node of this process.
pub struct Node {
    shared: Arc<Shared>,
    phase: watch::Receiver<Phase>,
    http_moved: Option<String>,
    thread: Arc<Mutex<Option<StoreThread>>>,
    _io: IoRuntime,
    /// Released when the node is gone.
    _locks: Vec<Option<AddressLock>>,
}

impl Node {
    /// Starts to listen, and goes on in the background. Returns when the listeners are up. To be
    /// called within a runtime, which runs the node from then on.
    pub fn start(config: NodeConfig, mut dir: StoreDir) -> Result<Self, StartError> {
        let files = FileBudget::new(config.open_files, &config.limits.server)?;
        info!(limit = config.open_files, sql_connections = files.sql, "open files");
        let ident = dir.load()?;
        let io = IoRuntime::start(config.limits.server.io_threads).map_err(StartError::Serve)?;
        let listeners = {
            // A socket belongs to the runtime that opens it, and these must never wait behind SQL.
            let _carried = io.handle().enter();
            listeners::open(&config)?
        };
        let advertised = listeners::advertised(&config, &listeners);
        let listen_address = config.listen.to_string();
        dir.announce(&LockOwner { pid: std::process::id(), listen_address })?;
        let restarted = ident.is_some();
        let ident = ident.map_or_else(|| first_ident(&dir), Ok)?;
        let (actions, init_actions) = mpsc::channel(16);
        let (phase, phases) = watch::channel(Phase::Starting);
        let clock = hybrid(config.max_offset);
        let incarnation = rand::random::<u64>();
        let auto = matches!(config.mode, StartMode::Join { auto_init: true, .. });
        let list = config.mode.join_list();
        let own = advertised.rpc.clone();
        let formation = Formation::new(own, list, auto, restarted, incarnation, elapsed());
        let settings = Arc::<Settings>::default();
        let shared = Arc::new(Shared {
            config,
            files,
            advertised,
            started_at: clock.now(),
            clock,
            dir,
            store_uuid: ident.store_uuid.clone(),
            version: Arc::new(ActiveVersion::new(ident.version)),
            incarnation,
            identity: OnceLock::new(),
            forming: Forming::new(formation, actions),
            leaving: Leaving::default(),
            view: Arc::new(ClusterView::new(Arc::clone(&settings))),
            settings,
            cache: Arc::default(),
            running: OnceLock::new(),
            phase,
            disk: DiskWatch::default(),
            heartbeat_now: Notify::new(),
            catalog: Arc::default(),
            span_configs: watch::Sender::default(),
            alive_until: AtomicU64::new(0),
            clock_offsets: Mutex::default(),
            departures: Mutex::default(),
            ranges_without_quorum: 0.into(),
            critical_localities: Mutex::default(),
            peers_file: Mutex::default(),
            kv_streams: KvStreams::default(),
            metrics: Metrics::default(),
            tasks: TaskTracker::new(),
            io: io.handle().clone(),
            main: Handle::current(),
            stop: CancellationToken::new(),
        });
        let changed = shared.config.limits.changed();
        if !changed.is_empty() {
            warn!(limits = changed, "runs with limits that are not those of production");
        }
        gossip::recall(&shared);
        if let Some(member) = &ident.member {
            shared.forming.machine.lock().set_member(member.cluster_id.clone());
        }
        let http_moved = listeners.http_moved.clone();
        let locks = serve(&shared, listeners);
        let thread = spawn_start(&shared, ident.member, init_actions);
        Ok(Self { shared, phase: phases, http_moved, thread, _io: io, _locks: locks })
    }

    /// Waits until SQL is served.
    pub async fn serving(&self) -> Result<Serving, Arc<NodeError>> {
        let mut phase = self.phase.clone();
        loop {
            match &*phase.borrow_and_update() {
                Phase::Serving(serving) => return Ok(serving.clone()),
                Phase::Failed(error) => return Err(Arc::clone(error)),
                Phase::Starting => {}
            }
            if phase.changed().await.is_err() {
                return Err(Arc::new(NodeError::Panicked("the node is gone".to_owned())));
            }
        }
    }

    /// Waits until the node and the others of its `--join` serve and every range has its replicas,
    /// so that any one of them may fail, or until that cannot be before something else happens:
    /// another node has to start, or somebody has to call `init`. Also returns when the node cannot
    /// go on.
    pub async fn settled(&self) {
        settle(&self.shared).await;
    }

    /// Waits until the node cannot go on.
    pub async fn failed(&self) -> Arc<NodeError> {
        let mut phase = self.phase.clone();
        loop {
            if let Phase::Failed(error) = &*phase.borrow_and_update() {
                return Arc::clone(error);
            }
            if phase.changed().await.is_err() {
                return Arc::new(NodeError::Panicked("the node is gone".to_owned()));
            }
        }
    }

    /// Waits until an administrator wants the process to end. Without somebody who waits here, no
    /// such order is taken.
    pub async fn ordered_to_stop(&self) {
        let mut orders = self.shared.leaving.stop_orders.subscribe();
        // The other end lives as long as the node.
        drop(orders.wait_for(|stop| *stop).await);
    }

    /// Whether the node belongs to a cluster.
    #[must_use]
    pub fn is_member(&self) -> bool {
        self.shared.forming.machine.lock().is_member()
    }

    /// What to tell the user about the HTTP port, if it is not the one expected.
    #[must_use]
    pub fn http_moved(&self) -> Option<&str> {
        self.http_moved.as_deref()
    }

    /// The advertised RPC address.
    #[must_use]
    pub fn rpc_address(&self) -> &Address {
        &self.shared.advertised.rpc
    }

    /// The advertised SQL address.
    #[must_use]
    pub fn sql_address(&self) -> &Address {
        &self.shared.advertised.sql
    }

    /// The advertised HTTP address.
    #[must_use]
    pub fn http_address(&self) -> &Address {
        &self.shared.advertised.http
    }

    /// The URL by which a SQL client reaches the node.
    #[must_use]
    pub fn sql_url(&self) -> String {
        format!("postgresql://root@{}/defaultdb?sslmode=disable", self.sql_address())
    }

    /// The data directory.
    #[must_use]
    pub fn store_path(&self) -> &Path {
        self.shared.dir.path()
    }

    /// Stops gracefully: clients finish, leases move, then everything ends.
    pub async fn drain(&self) {
        drain::drain(&self.shared).await;
        self.stop_now().await;
    }

    /// Stops at once, without giving anything away.
    pub async fn stop_now(&self) {
        self.shared.stop.cancel();
        let thread = self.thread.lock().take();
        if let Some(mut thread) = thread {
            let joined = tokio::task::spawn_blocking(move || thread.join());
            if tokio::time::timeout(STOP_PATIENCE, joined).await.is_err() {
                warn!("the store did not stop in time");
            }
        }
        self.shared.tasks.close();
        if tokio::time::timeout(STOP_PATIENCE, self.shared.tasks.wait()).await.is_err() {
            warn!("some tasks did not end in time");
        }
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.shared.stop.cancel();
    }
}

/// Gives a new store its identity.
fn first_ident(dir: &StoreDir) -> Result<StoreIdent, StoreDirError> {
    let store_uuid = Uuid::new_v4().to_string();
    let ident = StoreIdent { store_uuid, version: Version::OLDEST, member: None };
    dir.save(&ident, || true)?;
    Ok(ident)
}

/// See [`Node::settled`].
async fn settle(shared: &Shared) {
    let listed = shared.config.mode.join_list().entries().len();
    let mut ticks = tokio::time::interval(SETTLE_TICK);
    loop {
        ticks.tick().await;
        let serving = match &*shared.phase.borrow() {
            Phase::Serving(_) => true,
            Phase::Failed(_) => return,
            Phase::Starting => false,
        };
        let (waits, all_peers_reachable) = {
            let formation = shared.forming.machine.lock();
            (formation.waits_for_others(), formation.all_peers_reachable())
        };
        // A client that asks another node right behind the start finds this one there.
        let whole = || shared.forming.announced.load(Ordering::Acquire) && shared.is_whole(listed);
        if waits || (serving && (!all_peers_reachable || whole())) {
            return;
        }
    }
}

/// Runs [`come_up`] in the background; returns where the store's thread will be.
fn spawn_start(
    shared: &Arc<Shared>,
    member: Option<StoreMembership>,
    init_actions: mpsc::Receiver<Vec<crate::formation::Action>>,
) -> Arc<Mutex<Option<StoreThread>>> {
    let thread = Arc::new(Mutex::new(None));
    let (life, slot) = (Arc::clone(shared), Arc::clone(&thread));
    shared.spawn_vital("the start", async move {
        let run = come_up(&life, member, init_actions, &slot);
        tokio::select! {
            () = life.stop.cancelled() => {}
            outcome = run => if let Err(error) = outcome {
                life.fail(error);
            },
        }
    });
    thread
}

/// Brings a node from listening to serving, and a new one from there to being ready.
async fn come_up(
    shared: &Arc<Shared>,
    member: Option<StoreMembership>,
    mut init_actions: mpsc::Receiver<Vec<crate::formation::Action>>,
    slot: &Mutex<Option<StoreThread>>,
) -> Result<(), NodeError> {
    let (member, status) = match (member, &shared.config.mode) {
        (Some(member), _) => (member, StartStatus::Restarted),
        (None, StartMode::SingleNode) => {
            let member = formation_driver::first_member(shared, Uuid::new_v4().to_string());
            formation_driver::save(shared, &member, Version::NEWEST, || true)?;
            shared.forming.machine.lock().set_member(member.cluster_id.clone());
            (member, StartStatus::NewCluster)
        }
        (None, StartMode::Join { .. }) => {
            formation_driver::become_member(shared, &mut init_actions).await?
        }
    };
    let (cluster_id, node_id) = (member.cluster_id.clone(), NodeId(member.node_id));
    if status == StartStatus::Restarted {
        let peers = twin::ask_peers(shared, node_id).await;
        twin::refuse_twin(shared, node_id, &peers).await?;
        upgrade::after_full_stop(shared, &cluster_id, &peers)?;
    }
    let thread = running::start(shared, member).await?;
    *slot.lock() = Some(thread);
    if let Some(waiter) = shared.forming.init_waiter.lock().take() {
        // The caller that called init may have left meanwhile.
        drop(waiter.send(Ok(())));
    }
    wait_until_usable(shared).await;
    // A store that strayed into another cluster's `--join` list does not serve at all.
    shared.forming.join_checked.notified().await;
    let serving = Serving { cluster_id, node_id, status };
    shared.phase.send_if_modified(|phase| {
        let starting = matches!(phase, Phase::Starting);
        if starting {
            *phase = Phase::Serving(serving);
        }
        starting
    });
    info!(node = %node_id, %status, "serving SQL");
    if status != StartStatus::Restarted {
        // Balancers may wait until a crash loses nothing, but not for ever: nodes may be missing.
        drop(tokio::time::timeout(shared.limits().settle_timeout, settle(shared)).await);
    }
    shared.forming.settled.store(true, Ordering::Release);
    Ok(())
}

/// Waits for the first liveness record and the catalog, without which SQL has nothing to say.
async fn wait_until_usable(shared: &Shared) {
    let mut ticks = tokio::time::interval(Duration::from_millis(20));
    loop {
        ticks.tick().await;
        let alive = shared.alive_until.load(Ordering::Acquire);
        let catalog = shared.running.get().map_or(0, |running| running.sql.catalog().version());
        if catalog > 0 && shared.clock.wall_nanos() < alive {
            return;
        }
    }
}

/// Starts the RPC, SQL and HTTP servers on the listeners.
fn serve(shared: &Arc<Shared>, listeners: Listeners) -> Vec<Option<AddressLock>> {
    // What is spawned here runs there.
    let _carried = shared.io.enter();
    let (rpc, incoming) = mpsc::channel(64);
    let sql: Arc<pg::SqlGate> = Arc::new(pg::SqlGate::new(Arc::clone(shared)));
    let (streams, offered) = mpsc::channel(64);
    let (tasks, stop, limits) = (&shared.tasks, &shared.stop, shared.limits());
    let bounds = AcceptLimits::new(shared.files.sql + shared.files.handshakes, limits);
    let rpc_slots = Slots::new(shared.files.grpc, limits);
    let destinations = Destinations { rpc, rpc_slots, streams, sql };
    let rpc_accepts = if listeners.sql.is_some() { Accepts::Rpc } else { Accepts::Both };
    let mut locks = vec![listeners.rpc.lock];
    tasks.spawn(accept_loop(
        listeners.rpc.listener,
        rpc_accepts,
        bounds.clone(),
        destinations.clone(),
        tasks.clone(),
        stop.clone(),
    ));
    if let Some(sql) = listeners.sql {
        locks.push(sql.lock);
        tasks.spawn(accept_loop(
            sql.listener,
            Accepts::Sql,
            bounds,
            destinations,
            tasks.clone(),
            stop.clone(),
        ));
    }
    let handler: Arc<dyn crate::peer::PeerHandler> = Arc::<Shared>::clone(shared);
    let (main, streams) = (shared.main.clone(), shared.kv_streams.clone());
    let peer = PeerService::new(handler, *limits, main, streams, tasks.clone(), stop.clone());
    tasks.spawn(Arc::clone(&peer).serve_streams(offered));
    let admin = AdminService::server(Arc::clone(shared));
    let server = tonic::transport::Server::builder()
        .http2_keepalive_interval(Some(Duration::from_secs(5)))
        .http2_keepalive_timeout(Some(Duration::from_secs(5)))
        .initial_stream_window_size(limits.window_bytes)
        .initial_connection_window_size(limits.window_bytes)
        .layer(tower::layer::layer_fn(MarkBusy))
        .add_service(peer.calls())
        .add_service(admin);
    let stopped = stop.clone();
    tasks.spawn(async move {
        let streams = ReceiverStream::new(incoming);
        let served = server.serve_with_incoming_shutdown(streams, stopped.cancelled_owned()).await;
        if let Err(error) = served {
            warn!(%error, "the RPC server ended");
        }
    });
    let source: Arc<dyn http::HttpSource> = Arc::<Shared>::clone(shared);
    let slots = Slots::new(shared.files.http, limits);
    let served = http::serve(listeners.http.listener, slots, source, stop.clone());
    tasks.spawn(async move {
        if let Err(error) = served.await {
            warn!(%error, "the HTTP server ended");
        }
    });
    locks
}
