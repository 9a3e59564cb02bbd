//! The network and clock interface of a [`crate::DistSender`].

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use crdb_keys::NodeId;
use crdb_proto::kv::{BatchRequest, BatchResponse, RangeDescriptor};
use futures::future::BoxFuture;

/// The reason why a node returned no response to a batch.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TransportError {
    /// The batch certainly never reached a store.
    #[error("{0}")]
    NotSent(String),
    /// The batch may have been received, but no response arrived.
    #[error("{0}")]
    Lost(String),
}

impl TransportError {
    /// Returns the error for a write whose sender took its [`SendTicket`].
    #[must_use]
    pub fn withdrawn() -> Self {
        Self::NotSent("no connection could take the batch in time".to_owned())
    }
}

/// The time of the last keepalive for a batch in flight.
///
/// A batch can be slow because of a busy machine, latches or a queue. Its node sends a keepalive
/// about once a second, so that the sender does not time out or probe other replicas. The node
/// sends keepalives only while it holds the range's lease, because without a quorum the batch would
/// never finish.
#[derive(Clone, Debug, Default)]
pub struct LastKeepalive(Arc<AtomicU64>);

impl LastKeepalive {
    /// Records a keepalive at the time `elapsed`, as measured by [`Transport::elapsed`].
    pub fn record(&self, elapsed: Duration) {
        let nanos = crdb_keys::nanos(elapsed);
        self.0.fetch_max(nanos.max(1), Ordering::Relaxed);
    }

    /// Returns the time of the last keepalive, or `None` if there was none.
    pub(crate) fn last(&self) -> Option<Duration> {
        match self.0.load(Ordering::Relaxed) {
            0 => None,
            nanos => Some(Duration::from_nanos(nanos)),
        }
    }
}

/// The right to decide whether a queued write is sent. The transport takes it to hand the write to
/// a connection, or the sender takes it to withdraw the write. Only the first of them gets it.
#[derive(Clone, Debug, Default)]
pub struct SendTicket(Arc<AtomicBool>);

impl SendTicket {
    /// Takes the ticket, and returns false if it was already taken.
    #[must_use]
    pub fn take(&self) -> bool {
        !self.0.swap(true, Ordering::AcqRel)
    }
}

/// Carries batches to the stores of the cluster, including the local one.
pub trait Transport: Send + Sync + 'static {
    /// The node this transport belongs to.
    fn local_node(&self) -> NodeId;

    /// Returns the number of leading locality tiers that `node` shares with the local node.
    fn shared_tiers(&self, node: NodeId) -> usize;

    /// Sends `batch` to the store of `node` and waits for the response, which may carry an error
    /// from the range. Records keepalives in `keepalive`. There is no timeout; dropping the future
    /// stops waiting.
    fn send(
        &self,
        node: NodeId,
        batch: BatchRequest,
        keepalive: LastKeepalive,
    ) -> BoxFuture<'_, Result<BatchResponse, TransportError>>;

    /// Like [`Self::send`], for a write that the sender may withdraw while it waits for a
    /// connection. The batch must not leave the node unless the transport has taken `ticket`.
    fn send_write(
        &self,
        node: NodeId,
        batch: BatchRequest,
        keepalive: LastKeepalive,
        ticket: SendTicket,
    ) -> BoxFuture<'_, Result<BatchResponse, TransportError>> {
        match ticket.take() {
            true => self.send(node, batch, keepalive),
            false => Box::pin(std::future::ready(Err(TransportError::withdrawn()))),
        }
    }

    /// Evaluates a read on the local store with [`crate::try_serve`], or declines with `None`.
    fn try_serve_locally(&self, _batch: &mut BatchRequest) -> Option<BatchResponse> {
        None
    }

    /// Returns the descriptor of the local replica that holds `key`, if there is one.
    fn local_descriptor(&self, _key: &[u8]) -> Option<RangeDescriptor> {
        None
    }

    /// See [`Sender::has_global_reads`](crate::Sender::has_global_reads).
    fn has_global_reads(&self, _key: &[u8]) -> bool {
        false
    }

    /// Returns the keys of its table that share the configuration of `key`, if that confines it.
    fn confined_span(&self, _key: &[u8]) -> Option<crdb_keys::Span> {
        None
    }

    /// See [`Sender::may_store_at`](crate::Sender::may_store_at).
    fn may_store_at(&self, _place: &[u8], _key: &[u8]) -> bool {
        true
    }

    /// Whether `node` is in another region than the local node.
    fn is_in_other_region(&self, _node: NodeId) -> bool {
        false
    }

    /// Returns the region of `node` if none of its nodes answers, and requests for it are to fail
    /// at once.
    fn unreachable_region(&self, _node: NodeId) -> Option<String> {
        None
    }

    /// Whether `node` has stopped answering pings, which outdates its keepalives.
    fn is_silent(&self, _node: NodeId) -> bool {
        false
    }

    /// Whether `node` is known to shed its leases, because it is draining or slow.
    fn is_draining(&self, _node: NodeId) -> bool {
        false
    }

    /// Completes after `duration`.
    fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()>;

    /// Monotonic time since some fixed moment.
    fn elapsed(&self) -> Duration;
}
