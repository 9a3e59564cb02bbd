//! The state that a node's SQL connections share: cancel keys, counters and shutdown signals.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use crdb_sql::SqlNode;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use crate::cancel::{self, CancelRegistry};
use crate::config::Config;
use crate::counters::{StatementCounters, StatementCounts};

/// The SQL server of a node. The node's listener passes it each connection, which runs entirely in
/// the task that calls [`PgServer::serve`].
pub struct PgServer {
    pub(crate) node: Arc<SqlNode>,
    pub(crate) config: Config,
    pub(crate) registry: CancelRegistry,
    /// Ends each session as soon as it is idle outside a transaction.
    pub(crate) draining: CancellationToken,
    /// Ends all sessions immediately.
    pub(crate) stopping: CancellationToken,
    pub(crate) counters: Arc<StatementCounters>,
    connections: AtomicU64,
    left: Notify,
}

impl fmt::Debug for PgServer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PgServer").field("connections", &self.connections()).finish_non_exhaustive()
    }
}

/// An open connection, which is counted until this is dropped.
pub(crate) struct OpenConnection<'a>(&'a PgServer);

impl Drop for OpenConnection<'_> {
    fn drop(&mut self) {
        self.0.connections.fetch_sub(1, Ordering::AcqRel);
        self.0.left.notify_waiters();
    }
}

impl PgServer {
    /// Creates a server. Cancel keys contain `node_id`, and their secrets derive from `seed`.
    #[must_use]
    pub fn new(node: Arc<SqlNode>, node_id: u32, seed: u64, config: Config) -> Arc<PgServer> {
        Self::with_counters(node, CancelRegistry::new(node_id, seed), config, Arc::default())
    }

    /// Creates the server that replaces this one after a drain, and continues its statement counts.
    #[must_use]
    pub fn successor(&self, seed: u64) -> Arc<PgServer> {
        let registry = CancelRegistry::new(self.registry.node(), seed);
        let counters = Arc::clone(&self.counters);
        Self::with_counters(Arc::clone(&self.node), registry, self.config, counters)
    }

    fn with_counters(
        node: Arc<SqlNode>,
        registry: CancelRegistry,
        config: Config,
        counters: Arc<StatementCounters>,
    ) -> Arc<PgServer> {
        Arc::new(PgServer {
            node,
            config,
            registry,
            counters,
            draining: CancellationToken::new(),
            stopping: CancellationToken::new(),
            connections: AtomicU64::new(0),
            left: Notify::new(),
        })
    }

    /// Cancels the statement of a session on this node, if the secret matches.
    #[must_use]
    pub fn cancel_local(&self, process_id: i32, secret: &[u8]) -> bool {
        self.registry.cancel(process_id, secret)
    }

    /// Cancels the statement of a session on any node, because a load balancer may send the request
    /// to another node than the session's.
    pub async fn cancel(&self, process_id: i32, secret: Bytes) -> bool {
        let owner = cancel::node_of(process_id);
        if owner == self.registry.node() {
            return self.cancel_local(process_id, &secret);
        }
        self.node.runtime.forward_cancel(owner, process_id, secret).await
    }

    /// Returns the number of open connections.
    #[must_use]
    pub fn connections(&self) -> u64 {
        self.connections.load(Ordering::Acquire)
    }

    /// Returns the numbers of statements that this server and its predecessors have run.
    #[must_use]
    pub fn statement_counts(&self) -> StatementCounts {
        self.counters.read()
    }

    /// Counts a connection as open until the guard is dropped.
    pub(crate) fn count_connection(&self) -> OpenConnection<'_> {
        self.connections.fetch_add(1, Ordering::AcqRel);
        OpenConnection(self)
    }

    /// Refuses new clients, and ends each session with 57P01 as soon as it is idle outside a
    /// transaction. Returns when all have closed. To enforce a timeout, call [`PgServer::stop`].
    pub async fn drain(&self) {
        self.draining.cancel();
        self.all_closed().await;
    }

    /// Whether new clients are refused.
    #[must_use]
    pub fn is_draining(&self) -> bool {
        self.draining.is_cancelled()
    }

    /// Ends all sessions immediately. Running statements are cancelled, but writes in flight
    /// complete.
    pub async fn stop(&self) {
        self.draining.cancel();
        self.stopping.cancel();
        self.all_closed().await;
    }

    async fn all_closed(&self) {
        loop {
            let left = self.left.notified();
            if self.connections() == 0 {
                return;
            }
            left.await;
        }
    }
}
