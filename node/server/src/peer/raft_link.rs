//! The stream of raft batches to one peer.

use std::sync::Arc;

use crdb_keys::{NodeId, StoreId};
use crdb_proto::peer::{RaftBatch, StreamKind};
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;
use tracing::{debug, info};

use super::dial::{PeerDialer, open_stream};
use super::framing::{FrameWriter, WriteMode};
use super::{AddressBook, Identity};
use crate::limits::Limits;
use crate::net::stream::NetStream;

/// The callback that reports that raft messages to a store were lost.
pub(super) type OnUnreachable = Arc<dyn Fn(StoreId) + Send + Sync>;

/// One lane of raft batches.
#[derive(Debug)]
pub(super) struct RaftLink {
    /// The writer of the open connection, or of the next one.
    writer: Mutex<Arc<FrameWriter>>,
}

impl RaftLink {
    pub(super) fn new(limits: &Limits) -> Arc<Self> {
        Arc::new(Self { writer: Mutex::new(FrameWriter::new(limits.raft_link_bytes)) })
    }

    /// Sends a batch, or drops it if the send queue is full. Raft retransmits lost messages.
    pub(super) fn send(&self, batch: &RaftBatch) {
        let writer = Arc::clone(&self.writer.lock());
        if writer.has_room() {
            // The store has already batched all messages of its step, so waiting gains nothing.
            writer.send(batch, WriteMode::Inline);
        }
    }

    /// Keeps a stream to `node` open, until `stop`.
    pub(super) async fn run(
        self: Arc<Self>,
        node: NodeId,
        own: Identity,
        book: Arc<dyn AddressBook>,
        on_unreachable: OnUnreachable,
        dialer: PeerDialer,
        stop: CancellationToken,
    ) {
        let limits = dialer.limits();
        let mut backoff = limits.raft_backoff_min;
        let sessions = async {
            loop {
                let opened = open_stream(node, StreamKind::Raft, &own, &*book, &dialer).await;
                let reason = match opened {
                    Ok(stream) => {
                        backoff = limits.raft_backoff_min;
                        info!(peer = %node, "raft stream open");
                        self.pump(stream, limits).await
                    }
                    Err(reason) => reason,
                };
                debug!(peer = %node, %reason, "raft stream closed");
                // Drop the queued batches, which will be stale when the stream reopens.
                *self.writer.lock() = FrameWriter::new(limits.raft_link_bytes);
                on_unreachable(StoreId(node.get()));
                tokio::time::sleep(backoff).await;
                backoff = (backoff * 2).min(limits.raft_backoff_max);
            }
        };
        stop.run_until_cancelled(sessions).await;
        // Close the connection, as the link outlives this task.
        *self.writer.lock() = FrameWriter::new(0);
    }

    /// Sends batches until either side closes the stream; returns the reason.
    async fn pump(&self, stream: NetStream, limits: &Limits) -> String {
        let writer = Arc::clone(&self.writer.lock());
        let mut reader = writer.connect(stream, limits);
        tokio::select! {
            error = writer.drain() => error.to_string(),
            response = reader.next::<()>() => match response {
                Ok(()) => "the peer sent an unexpected message on a one-way raft stream".to_owned(),
                Err(error) => error.to_string(),
            },
        }
    }
}
