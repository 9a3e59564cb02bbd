//! The public handle of a node: start it, wait for it, and stop it.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use crdb_settings::Version;
use parking_lot::Mutex;
use tokio::signal::unix::{SignalKind, signal};
use tracing::{info, warn};
use uuid::Uuid;

use crate::address::Address;
use crate::lock_owner::{LockOwner, OwnerState};
use crate::net::bind::AddressLock;
use crate::node::config::NodeConfig;
use crate::node::error::{NodeError, StartError};
use crate::node::io_runtime::IoRuntime;
use crate::node::lifecycle::Serving;
use crate::node::member::MemberSlot;
use crate::node::process::Process;
use crate::node::startup::blocked::wait_until_blocked;
use crate::node::startup::log_check::wait_until_logs_checked;
use crate::node::startup::recovery;
use crate::node::startup::sequence::{Startup, wait_until_settled};
use crate::node::store::engine;
use crate::node::store::thread::StoreThread;
use crate::node::{drain, listeners, services};
use crate::open_files::FileBudget;
use crate::quorum::has_quorum;
use crate::security::Credentials;
use crate::store_file::{StoreDir, StoreDirError, StoreIdent};

/// The timeout at shutdown for the store thread, and again for all tasks.
const STOP_TIMEOUT: Duration = Duration::from_secs(2);

/// A node that runs in this process. Dropping it stops the node without a drain.
pub struct Node {
    // Fields are dropped in this order: threads end before the engine closes and the locks go.
    store_thread: Arc<Mutex<Option<StoreThread>>>,
    _io: IoRuntime,
    slot: Arc<MemberSlot>,
    process: Arc<Process>,
    _address_locks: Vec<Option<AddressLock>>,
    http_moved: Option<String>,
}

impl Node {
    /// Keeps RocksDB open and the data directory locked until the process exits.
    ///
    /// A process that is about to exit must not close RocksDB: that can hang on a stalled disk, and
    /// on an I/O thread it races with RocksDB's static destructors, which aborts.
    pub fn keep_open_until_exit(&self) {
        std::mem::forget(Arc::clone(&self.slot));
    }

    /// Opens the listeners and returns. The rest of the start-up continues in the background.
    /// Must be called within a tokio runtime, which becomes the node's main runtime.
    pub fn start(config: NodeConfig, mut dir: StoreDir) -> Result<Self, StartError> {
        let files = FileBudget::new(config.open_files, &config.limits.server)?;
        info!(limit = config.open_files, sql_connections = files.sql, "open files");
        let ident = dir.load()?;
        let io = IoRuntime::start(config.limits.server.io_threads).map_err(StartError::Serve)?;
        let listeners = {
            // A socket belongs to the runtime that opens it, and these must never wait for SQL.
            let _runtime = io.handle().enter();
            listeners::open(&config)?
        };
        let advertised = listeners::advertised(&config, &listeners);
        let load =
            |security| Credentials::load(security, &advertised.rpc.host, config.limits.server);
        let credentials = config.security.clone().map(load).transpose()?.map(Arc::new);
        let http_address = Some(listeners.http.local);
        dir.announce(&LockOwner { http_address, ..config.lock_owner() })?;
        let restarted = ident.is_some();
        let ident = ident.map_or_else(|| create_ident(&dir), Ok)?;
        engine::create_or_check(&dir, &ident)?;
        let (stored, runtime) = ((&ident, restarted), io.handle().clone());
        let (process, init_actions) =
            Process::new(config, files, advertised, dir, stored, credentials, runtime);
        let (process, slot) = (Arc::new(process), Arc::<MemberSlot>::default());
        let changed = process.config.limits.changed();
        if !changed.is_empty() {
            warn!(limits = changed, "running with non-default limits, which is meant for tests");
        }
        if let Some(credentials) = &process.credentials {
            let hangups = signal(SignalKind::hangup()).map_err(StartError::Serve)?;
            let watch = Arc::clone(credentials).watch(hangups);
            process.tasks.spawn_critical("certificate reload", watch);
        }
        recovery::prepare(&process)?;
        process.gossip.load_peers();
        let http_moved = listeners.http_moved.clone();
        let locks = services::listen::serve(&process, &slot, listeners);
        let store_thread = Arc::default();
        let startup = Startup {
            process: Arc::clone(&process),
            slot: Arc::clone(&slot),
            store_thread: Arc::clone(&store_thread),
        };
        process.tasks.spawn_critical("start-up", startup.run(ident.member, init_actions));
        Ok(Self { store_thread, _io: io, slot, process, _address_locks: locks, http_moved })
    }

    /// Waits until the node serves SQL, or has failed.
    pub async fn serving(&self) -> Result<Serving, Arc<NodeError>> {
        self.process.lifecycle.serving().await
    }

    /// Waits until all nodes of `--join` serve and every range is fully replicated, so that any one
    /// node may fail. Returns earlier if that needs outside action (another node has to start, or
    /// `init` has to be called), or if this node has failed.
    pub async fn settled(&self) {
        wait_until_settled(&self.process).await;
    }

    /// Waits until the node's start needs outside action: another node has to start, or `init` has
    /// to be called. Meant to race with [`Self::serving`].
    pub async fn blocked(&self) {
        Box::pin(wait_until_blocked(&self.process, &self.slot)).await;
    }

    /// Waits until the leaders have accepted the store's raft logs. Meant to race with
    /// [`Self::failed`], which reports a store that is older than what the node has acknowledged.
    pub async fn logs_checked(&self) {
        if let Some(member) = self.slot.member() {
            wait_until_logs_checked(member).await;
        }
    }

    /// Whether the meta range shows that every range keeps a quorum without `nodes`.
    pub async fn survives_loss_of(&self, nodes: &[u32]) -> bool {
        let Some(member) = self.slot.member() else { return false };
        let Ok(ranges) = member.sql.runtime.range_descriptors().await else { return false };
        ranges.iter().all(|range| has_quorum(range, |node| !nodes.contains(&node.get())))
    }

    /// Waits for a fatal error of the node.
    pub async fn failed(&self) -> Arc<NodeError> {
        self.process.lifecycle.failed().await
    }

    /// Waits until an administrator asks the process to exit. Such requests are refused while no
    /// caller waits here.
    pub async fn stop_requested(&self) {
        let mut requests = self.process.drain.stop_requests.subscribe();
        // The sender lives as long as the node.
        drop(requests.wait_for(|stop| *stop).await);
    }

    /// Whether the node belongs to a cluster.
    #[must_use]
    pub fn is_member(&self) -> bool {
        self.process.forming.has_joined()
    }

    /// A notice for the user if the default HTTP port was in use.
    #[must_use]
    pub fn http_port_notice(&self) -> Option<&str> {
        self.http_moved.as_deref()
    }

    /// The advertised RPC address.
    #[must_use]
    pub fn rpc_address(&self) -> &Address {
        &self.process.advertised.rpc
    }

    /// The advertised SQL address.
    #[must_use]
    pub fn sql_address(&self) -> &Address {
        &self.process.advertised.sql
    }

    /// The advertised HTTP address.
    #[must_use]
    pub fn http_address(&self) -> &Address {
        &self.process.advertised.http
    }

    /// The connection URL for SQL clients of an insecure node.
    #[must_use]
    pub fn sql_url(&self) -> String {
        format!("postgresql://root@{}/defaultdb?sslmode=disable", self.sql_address())
    }

    /// The data directory.
    #[must_use]
    pub fn store_path(&self) -> &Path {
        self.process.dir.path()
    }

    /// Stops gracefully: lets clients finish, transfers the leases, and waits for peers to close
    /// their streams. Every wait has a timeout.
    pub async fn drain(&self) {
        self.process.dir.announce_state(OwnerState::Stopping);
        let process = &self.process;
        process.drain.shutting_down.store(true, Ordering::Release);
        let mut drained = None;
        if let Some(member) = self.slot.member() {
            drained = member.drainer.drain(false).await.then_some(member);
            // Intents that stay behind block other gateways until their transaction expires.
            drain::wait(process.limits().cleanup_wait, || member.txns.is_cleaned_up()).await;
            // An idle node drains faster than its heartbeat is written. It would then count as
            // running after its exit, and an upgrade could be finalized before it is rolled back.
            let is_announced = || !member.liveness.appears_to_serve(&process.clock);
            drain::wait(process.limits().liveness_timeout, is_announced).await;
        }
        let closed = process.kv_streams.close();
        if tokio::time::timeout(process.limits().kv_close_wait, closed).await.is_err() {
            warn!("timed out waiting for peers to close their key-value streams");
        }
        // A peer that had not heard of the drain may have moved a lease here meanwhile.
        if let Some(member) = drained {
            member.drainer.transfer_leases().await;
        }
        self.stop_now().await;
    }

    /// Stops immediately, without transferring leases or waiting for clients.
    pub async fn stop_now(&self) {
        let tasks = &self.process.tasks;
        tasks.stop.cancel();
        let thread = self.store_thread.lock().take();
        if let Some(mut thread) = thread {
            let joined = tokio::task::spawn_blocking(move || thread.join());
            if tokio::time::timeout(STOP_TIMEOUT, joined).await.is_err() {
                warn!("the store did not stop in time");
            }
        }
        tasks.tracker.close();
        if tokio::time::timeout(STOP_TIMEOUT, tasks.tracker.wait()).await.is_err() {
            warn!("some tasks did not end in time");
        }
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.process.tasks.stop.cancel();
    }
}

/// Writes the first `STORE` file of a new store.
fn create_ident(dir: &StoreDir) -> Result<StoreIdent, StoreDirError> {
    let store_uuid = Uuid::new_v4().to_string();
    let ident = StoreIdent { store_uuid, version: Version::OLDEST, member: None };
    dir.save(&ident, || true)?;
    Ok(ident)
}
