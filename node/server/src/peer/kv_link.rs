//! The client side of a stream of key-value batches to one peer.
//!
//! Invariant: a batch is reported as not sent only if it was never handed to the connection. If the
//! stream ends after that without a response, the batch is reported as lost: the peer may have
//! received it.
//!
//! While the peer evaluates a batch, it sends periodic keepalives, which are passed on to the
//! caller.
//!
//! A peer announces that it is about to stop. It then gets no more batches, and the stream closes
//! after the last response, so a graceful stop loses none.
//!
//! A caller cancels a batch by dropping its receiver. A periodic sweep finds such batches and sends
//! the peer a cancellation for each.

use std::collections::HashMap;
use std::sync::Arc;

use crdb_keys::NodeId;
use crdb_kv::{SendTicket, TransportError};
use crdb_proto::kv::error::Kind;
use crdb_proto::kv::{BatchRequest, BatchResponse, Error, Invalid};
use crdb_proto::peer::{KvFrame, StreamKind};
use parking_lot::Mutex;
use prost::Message as _;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tracing::{debug, info};

use super::dial::{PeerDialer, open_stream};
use super::framing::{FrameReader, FrameWriter, WriteMode};
use super::{AddressBook, Identity};
use crate::limits::Limits;
use crate::net::stream::NetStream;

/// A batch and the caller that waits for its response.
pub(super) struct Call {
    pub(super) batch: BatchRequest,
    pub(super) caller: Caller,
    /// Present if the caller may withdraw the batch while it is queued.
    pub(super) ticket: Option<SendTicket>,
}

/// A caller that waits for the response to a batch.
pub(super) struct Caller {
    pub(super) response: oneshot::Sender<Result<BatchResponse, TransportError>>,
    /// Called for each keepalive that the peer sends for the batch.
    pub(super) on_keepalive: OnKeepalive,
}

/// The callback for the keepalives of a batch.
pub(super) type OnKeepalive = Box<dyn Fn() + Send + Sync>;

impl Caller {
    fn has_cancelled(&self) -> bool {
        self.response.is_closed()
    }

    fn respond(self, response: Result<BatchResponse, TransportError>) {
        // The send fails only if the caller has cancelled.
        drop(self.response.send(response));
    }
}

/// The maximum size of a frame without its batch.
const FRAME_BYTES: usize = 32;

pub(super) const CLOSED: &str = "the link is broken, or this node is stopping";
const STOPPING: &str = "the peer is stopping";

/// One lane of key-value batches.
pub(super) struct KvLink {
    /// Calls that wait for a stream to open, or for space in its send queue.
    queue: mpsc::Sender<Call>,
    stream: Mutex<Option<OpenStream>>,
    limits: Limits,
}

/// An open stream and its batches in flight.
struct OpenStream {
    writer: Arc<FrameWriter>,
    pending: HashMap<u64, Caller>,
    /// The id of the latest batch.
    id: u64,
    /// The peer is about to stop.
    is_closing: bool,
}

impl KvLink {
    /// Returns the link, and the receiver to pass to [`Self::run`].
    pub(super) fn new(limits: Limits) -> (Arc<Self>, mpsc::Receiver<Call>) {
        let (queue, queued) = mpsc::channel(limits.kv_link_batches);
        (Arc::new(Self { queue, stream: Mutex::new(None), limits }), queued)
    }

    /// Sends or queues a batch without blocking. Returns false if the queue is full.
    pub(super) fn call(&self, call: Call) -> bool {
        // Never overtake queued calls, or they would starve on a busy connection.
        let is_next = self.queue.capacity() == self.queue.max_capacity();
        let left = if is_next { self.send(call) } else { Some(call) };
        left.is_none_or(|call| self.queue.try_send(call).is_ok())
    }

    /// Hands a batch to the stream. Returns the call if no stream is open or its send queue is
    /// full.
    fn send(&self, call: Call) -> Option<Call> {
        let max = self.limits.message_bytes_max;
        let bytes = call.batch.encoded_len() + FRAME_BYTES;
        if bytes > max {
            // The peer would close the connection, failing all other batches on it.
            call.caller.respond(Ok(too_large(bytes, max)));
            return None;
        }
        let mut guard = self.stream.lock();
        let Some(stream) = guard.as_mut().filter(|it| it.is_closing || it.writer.has_room()) else {
            return Some(call);
        };
        if stream.is_closing {
            refuse(call, STOPPING);
            return None;
        }
        if call.ticket.is_some_and(|ticket| !ticket.take()) {
            call.caller.respond(Err(TransportError::withdrawn()));
            return None;
        }
        stream.id += 1;
        let frame = KvFrame { id: stream.id, request: Some(call.batch), ..KvFrame::default() };
        stream.pending.insert(stream.id, call.caller);
        let few = stream.pending.len() <= self.limits.kv_direct_max;
        let writer = Arc::clone(&stream.writer);
        drop(guard);
        writer.send(&frame, if few { WriteMode::Inline } else { WriteMode::Task });
        None
    }

    /// Connects to `node` whenever there is something to send, until `stop`.
    pub(super) async fn run(
        self: Arc<Self>,
        node: NodeId,
        own: Identity,
        book: Arc<dyn AddressBook>,
        dialer: PeerDialer,
        mut queue: mpsc::Receiver<Call>,
        stop: CancellationToken,
    ) {
        let sessions = async {
            let mut failed: Option<(Instant, String)> = None;
            while let Some(first) = queue.recv().await {
                let recent =
                    failed.as_ref().filter(|it| it.0.elapsed() < self.limits.kv_reconnect_backoff);
                if let Some((_, reason)) = recent {
                    refuse(first, reason);
                } else if !first.caller.has_cancelled() {
                    match open_stream(node, StreamKind::Kv, &own, &*book, &dialer).await {
                        Ok(stream) => {
                            info!(peer = %node, "key-value stream open");
                            let reason = self.pump(stream, first, &mut queue).await;
                            debug!(peer = %node, %reason, "key-value stream closed");
                            self.end(&reason);
                        }
                        Err(reason) => {
                            refuse(first, &reason);
                            while let Ok(call) = queue.try_recv() {
                                refuse(call, &reason);
                            }
                            failed = Some((Instant::now(), reason));
                        }
                    }
                }
            }
        };
        stop.run_until_cancelled(sessions).await;
        self.end(CLOSED);
    }

    /// Sends queued batches and delivers responses until the stream ends; returns the reason.
    async fn pump(
        &self,
        stream: NetStream,
        first: Call,
        queue: &mut mpsc::Receiver<Call>,
    ) -> String {
        let writer = FrameWriter::new(self.limits.kv_link_bytes);
        let reader = writer.connect(stream, &self.limits);
        let (shared, pending) = (Arc::clone(&writer), HashMap::new());
        *self.stream.lock() =
            Some(OpenStream { writer: shared, pending, id: 0, is_closing: false });
        let mut next = Some(first);
        let send = async {
            loop {
                next = next
                    .take()
                    .filter(|it| !it.caller.has_cancelled())
                    .and_then(|it| self.send(it));
                match next {
                    Some(_) => writer.wait_for_capacity().await,
                    None => next = Some(queue.recv().await?),
                }
            }
        };
        let reason = tokio::select! {
            None::<()> = send => "this node is stopping".to_owned(),
            error = writer.drain() => error.to_string(),
            reason = self.receive(reader) => reason,
            () = self.send_cancellations() => "unreachable".to_owned(),
        };
        if let Some(call) = next {
            refuse(call, &reason);
        }
        reason
    }

    /// Drops the stream and fails its batches in flight as lost, since the peer may have received
    /// them.
    fn end(&self, reason: &str) {
        let stream = self.stream.lock().take();
        for caller in stream.into_iter().flat_map(|stream| stream.pending.into_values()) {
            caller.respond(Err(TransportError::Lost(reason.to_owned())));
        }
    }

    /// Delivers responses until the stream ends, or is closing with no batch in flight; returns the
    /// reason.
    async fn receive(&self, mut reader: FrameReader) -> String {
        loop {
            let frame: KvFrame = match reader.next().await {
                Ok(frame) => frame,
                Err(error) => return error.to_string(),
            };
            let mut guard = self.stream.lock();
            let Some(stream) = guard.as_mut() else { return STOPPING.to_owned() };
            stream.is_closing |= frame.closing;
            for caller in frame.working.iter().filter_map(|id| stream.pending.get(id)) {
                (caller.on_keepalive)();
            }
            let caller = stream.pending.remove(&frame.id);
            let is_done = stream.is_closing && stream.pending.is_empty();
            drop(guard);
            if let (Some(caller), Some(response)) = (caller, frame.response) {
                caller.respond(Ok(response));
            }
            if is_done {
                return STOPPING.to_owned();
            }
        }
    }

    /// Periodically sends the peer a cancellation for each batch whose caller is gone.
    async fn send_cancellations(&self) {
        loop {
            tokio::time::sleep(self.limits.kv_cancel_check_interval).await;
            let mut guard = self.stream.lock();
            let Some(OpenStream { writer, pending, .. }) = guard.as_mut() else { return };
            pending.retain(|id, caller| {
                // If the send queue is full, the next sweep retries.
                let cancel = caller.has_cancelled() && writer.has_room();
                if cancel {
                    let frame = KvFrame { id: *id, given_up: true, ..KvFrame::default() };
                    writer.send(&frame, WriteMode::Task);
                }
                !cancel
            });
        }
    }
}

fn refuse(call: Call, reason: &str) {
    call.caller.respond(Err(TransportError::NotSent(reason.to_owned())));
}

/// The error response for a batch that exceeds the message size limit and was not sent.
fn too_large(bytes: usize, max: usize) -> BatchResponse {
    let message = format!("a batch of {bytes} bytes is too large to send; the limit is {max}");
    let kind = Some(Kind::Invalid(Invalid {}));
    BatchResponse { error: Some(Error { message, kind }), ..BatchResponse::default() }
}
