//! The state that all transactions of one node share.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use crdb_keys::hlc::Clock;
use crdb_keys::{NodeId, Timestamp};
use crdb_proto::kv::{BatchRequest, BatchResponse, TableVersion};

use super::background::Background;
use super::catalog_versions::UnknownCommits;
use super::metrics::{TxnCounts, TxnMetrics};
use super::open_reads::{OpenRead, OpenReads};
use crate::{Limits, SendError, Sender};

/// The configuration of a [`TxnClient`].
pub struct TxnClientConfig {
    /// The sender for all batches.
    pub sender: Arc<dyn Sender>,
    /// The node's clock.
    pub clock: Clock,
    /// The id of the gateway node.
    pub node_id: NodeId,
    /// Random bits, fresh for each process start, from which transaction ids are derived.
    pub seed: u128,
    /// The gateway's limits.
    pub limits: Limits,
}

impl std::fmt::Debug for TxnClientConfig {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("TxnClientConfig").field("node_id", &self.node_id).finish_non_exhaustive()
    }
}

/// Begins the transactions of one node. Clones share everything.
#[derive(Clone)]
pub struct TxnClient {
    pub(super) shared: Arc<ClientState>,
}

pub(super) struct ClientState {
    pub(super) config: TxnClientConfig,
    begun: AtomicU64,
    background: Background,
    metrics: TxnMetrics,
    open_reads: OpenReads,
    pub(super) unknown_commits: UnknownCommits,
    /// The size at which a write buffer must be flushed.
    buffer_bytes: AtomicUsize,
    #[cfg(feature = "planted-bugs")]
    planted: Option<crate::PlantedTxnBug>,
}

impl ClientState {
    fn new(config: TxnClientConfig) -> Self {
        Self {
            buffer_bytes: AtomicUsize::new(config.limits.buffer_bytes),
            background: Background::new(&config.limits),
            config,
            begun: AtomicU64::new(0),
            metrics: TxnMetrics::default(),
            open_reads: OpenReads::default(),
            unknown_commits: UnknownCommits::default(),
            #[cfg(feature = "planted-bugs")]
            planted: None,
        }
    }
}

impl std::fmt::Debug for TxnClient {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "transactions of {}", self.shared.config.node_id)
    }
}

impl TxnClient {
    /// Creates a client.
    #[must_use]
    pub fn new(config: TxnClientConfig) -> Self {
        Self { shared: Arc::new(ClientState::new(config)) }
    }

    /// Creates a client with a planted bug.
    #[cfg(feature = "planted-bugs")]
    #[must_use]
    pub fn with_bug(config: TxnClientConfig, bug: Option<crate::PlantedTxnBug>) -> Self {
        Self { shared: Arc::new(ClientState { planted: bug, ..ClientState::new(config) }) }
    }

    /// Whether `bug` is planted; never, unless built for tests.
    #[cfg(feature = "planted-bugs")]
    pub(super) fn has(&self, bug: crate::PlantedTxnBug) -> bool {
        self.shared.planted == Some(bug)
    }

    /// Whether `bug` is planted; never, unless built for tests.
    #[cfg(not(feature = "planted-bugs"))]
    #[expect(clippy::unused_self, reason = "same signature as with planted bugs")]
    pub(super) fn has(&self, _bug: crate::PlantedTxnBug) -> bool {
        false
    }

    /// Sets the buffer size at which transactions reject writes with
    /// [`TxnError::BufferFull`](super::TxnError). The write that reaches the size is accepted. If
    /// `Limits::buffer_bytes` was lowered from its default, it caps the value.
    pub fn set_max_buffered_writes(&self, bytes: usize) {
        let limit = self.limits().buffer_bytes;
        let lowered = limit < Limits::default().buffer_bytes;
        let bytes = if lowered { bytes.min(limit) } else { bytes };
        self.shared.buffer_bytes.store(bytes, Ordering::Relaxed);
    }

    /// The gateway's limits.
    #[must_use]
    pub fn limits(&self) -> &Limits {
        &self.shared.config.limits
    }

    pub(super) fn buffer_bytes(&self) -> usize {
        self.shared.buffer_bytes.load(Ordering::Relaxed)
    }

    /// Sends a non-transactional batch. If it writes, it must lie in one range and commits
    /// atomically.
    pub async fn send_non_txn(&self, batch: BatchRequest) -> Result<BatchResponse, SendError> {
        self.shared.config.sender.send(batch).await
    }

    /// The sender for all batches.
    #[must_use]
    pub fn sender(&self) -> &Arc<dyn Sender> {
        &self.shared.config.sender
    }

    /// The node's clock.
    #[must_use]
    pub fn clock(&self) -> &Clock {
        &self.shared.config.clock
    }

    /// The id of the gateway node.
    #[must_use]
    pub fn node_id(&self) -> NodeId {
        self.shared.config.node_id
    }

    /// The largest difference between two clocks of the cluster.
    pub(super) fn max_offset(&self) -> Duration {
        self.shared.config.clock.max_offset()
    }

    /// Returns the lowest timestamp at which an open transaction may read, at most `now`. The
    /// caller must read `now` before the call.
    #[must_use]
    pub fn oldest_read(&self, now: Timestamp) -> Timestamp {
        self.shared.open_reads.oldest().map_or(now, |oldest| oldest.min(now))
    }

    /// Lists the writes of the commits whose outcome is unknown, and whose deadline has not yet
    /// passed on every clock.
    #[must_use]
    pub fn unknown_commits(&self) -> Vec<TableVersion> {
        self.shared.unknown_commits.list(Timestamp::new(self.clock().wall_nanos(), 0))
    }

    /// Registers a transaction that may read at or above `from`.
    pub(super) fn open_read(&self, from: Timestamp) -> OpenRead {
        self.shared.open_reads.open(from)
    }

    /// Returns the transaction counters of this node.
    #[must_use]
    pub fn counts(&self) -> TxnCounts {
        self.metrics().snapshot()
    }

    /// Runs the cleanup of finished transactions until [`TxnClient::close`]. The owner of the
    /// client runs this on a dedicated task and joins it.
    ///
    /// While it is not running, transactions clean up before they return.
    pub async fn run_cleanup(&self) {
        self.background().run_jobs().await;
    }

    /// Whether the cleanup of all ended transactions has finished.
    #[must_use]
    pub fn is_cleaned_up(&self) -> bool {
        self.background().is_idle()
    }

    /// Makes [`TxnClient::run_cleanup`] return once its queue is empty, and
    /// [`TxnClient::run_heartbeats`] soon.
    pub fn close(&self) {
        self.background().close();
    }

    pub(super) fn background(&self) -> &Background {
        &self.shared.background
    }

    pub(super) fn metrics(&self) -> &TxnMetrics {
        &self.shared.metrics
    }

    /// Returns the next transaction's number on this node and its unique 16-byte id: 10 bytes that
    /// are random for each process start, then the inverted number. Of two transactions of a node
    /// the older thus has the larger id, and wins a deadlock.
    pub(super) fn next_id(&self) -> (u64, Bytes) {
        let begun = self.shared.begun.fetch_add(1, Ordering::Relaxed);
        let random = self.shared.config.seed << 48;
        let counter = u128::from(!begun & 0xffff_ffff_ffff);
        (begun, Bytes::copy_from_slice(&(random | counter).to_be_bytes()))
    }
}
