//! The incoming side of the streams: raft and key-value batches, pings and tunnels.

use std::collections::HashMap;
use std::io;
use std::sync::Arc;

use crdb_keys::{NodeId, RangeId, StoreId, layout};
use crdb_proto::kv::error::Kind;
use crdb_proto::kv::request::Kind as Request;
use crdb_proto::kv::{Ambiguous, BatchRequest, BatchResponse, Error, Invalid, Unavailable};
use crdb_proto::peer::{KvFrame, StreamAnswer, StreamKind, StreamOffer};
use prost::Message as _;
use tokio::sync::mpsc;
use tokio::task::AbortHandle;
use tokio::time::MissedTickBehavior;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tracing::debug;

use super::PeerService;
use super::framing::{self, FrameReader, FrameWriter, WriteMode};
use crate::net::slots::Slot;
use crate::net::stream::NetStream;

/// The maximum number of requests in a heartbeat batch, which is evaluated on the I/O runtime.
const HEARTBEAT_REQUESTS_MAX: usize = 4;

/// The task that evaluates one batch.
struct Task {
    handle: AbortHandle,
    range: RangeId,
}

/// The batches in flight on one stream. A cancelled batch leaves the queues that it waits in, but a
/// command that it has proposed proceeds.
#[derive(Default)]
struct InFlight {
    tasks: HashMap<u64, Task>,
    /// The number of tasks above which the finished ones are removed.
    sweep_at: usize,
    /// Cloned by each task, so that its reference count gives the number of batches in flight.
    unanswered: Arc<()>,
}

impl InFlight {
    fn add(&mut self, id: u64, task: Task) {
        self.tasks.insert(id, task);
        if self.tasks.len() > self.sweep_at {
            self.reap_finished();
        }
    }

    /// Removes finished tasks. Doubling the threshold keeps the amortized cost per batch constant.
    fn reap_finished(&mut self) {
        self.tasks.retain(|_, task| !task.handle.is_finished());
        self.sweep_at = (2 * self.tasks.len()).max(64);
    }

    /// Whether fewer than `max` batches are in flight.
    fn has_room(&mut self, max: usize) -> bool {
        if self.tasks.len() >= max {
            self.reap_finished();
        }
        self.tasks.len() < max
    }

    fn cancel(&mut self, id: u64) {
        if let Some(task) = self.tasks.remove(&id) {
            task.handle.abort();
        }
    }

    /// Returns the ids of the batches to send keepalives for: those whose range has its lease here.
    /// A partitioned leaseholder may never finish a batch, and the missing keepalives reveal that.
    fn keepalive_ids(&mut self, serves: impl Fn(RangeId) -> bool) -> Vec<u64> {
        self.reap_finished();
        let mut served: HashMap<RangeId, bool> = HashMap::new();
        let mut is_served = |range| *served.entry(range).or_insert_with(|| serves(range));
        let tasks = self.tasks.iter();
        tasks.filter(|(_, task)| is_served(task.range)).map(|(id, _)| *id).collect()
    }
}

impl Drop for InFlight {
    fn drop(&mut self) {
        self.tasks.values().for_each(|task| task.handle.abort());
    }
}

/// Whether a batch is small and only writes or checks the heartbeat of a node or transaction.
/// Delaying it could make a live node or transaction appear dead.
pub(super) fn is_heartbeat_batch(batch: &BatchRequest) -> bool {
    let liveness = layout::liveness_span();
    (1..=HEARTBEAT_REQUESTS_MAX).contains(&batch.requests.len())
        && batch.requests.iter().all(|request| match &request.kind {
            Some(Request::HeartbeatTxn(_) | Request::PushTxn(_) | Request::QueryTxn(_)) => true,
            Some(Request::Get(get)) => liveness.contains_key(&get.key),
            Some(Request::ConditionalPut(put)) => liveness.contains_key(&put.key),
            Some(Request::Scan(scan)) => {
                liveness.contains_key(&scan.start) && scan.end <= liveness.end
            }
            _ => false,
        })
}

fn failed(message: String, kind: Kind) -> BatchResponse {
    let error = Some(Error { message, kind: Some(kind) });
    BatchResponse { error, ..BatchResponse::default() }
}

/// The error response for a batch that exceeds the in-flight limit and was not evaluated.
fn overloaded_response(max: usize) -> BatchResponse {
    let message = format!("too many batches in flight from this peer; the limit is {max}");
    failed(message, Kind::Unavailable(Unavailable {}))
}

/// Returns `frame`, or an error frame if it exceeds the message size limit and would end the stream
/// with all its batches. The error is ambiguous if the batch `writes`, as its writes stand.
fn within_size_limit(frame: KvFrame, writes: bool, max: usize) -> KvFrame {
    let bytes = frame.encoded_len();
    if bytes <= max {
        return frame;
    }
    let message = format!("a response of {bytes} bytes is too large to send; the limit is {max}");
    let kind = if writes { Kind::Ambiguous(Ambiguous {}) } else { Kind::Invalid(Invalid {}) };
    KvFrame { response: Some(failed(message, kind)), ..frame }
}

/// The incoming key-value streams of this node.
#[derive(Clone, Debug, Default)]
pub struct KvStreams {
    closing: CancellationToken,
    open: TaskTracker,
}

impl KvStreams {
    /// Refuses new streams, asks the peers to close theirs, and waits until they have. Cutting a
    /// stream instead would make the outcome of each write on it ambiguous, even of one that was
    /// never read.
    pub async fn close(&self) {
        self.closing.cancel();
        self.open.close();
        self.open.wait().await;
    }
}

impl PeerService {
    /// Serves the connections that begin with the preface of a stream, until the service stops.
    pub(crate) async fn serve_streams(
        self: Arc<Self>,
        mut incoming: mpsc::Receiver<(NetStream, Slot)>,
    ) {
        while let Some(Some((stream, handshake))) =
            self.stop.run_until_cancelled(incoming.recv()).await
        {
            let service = Arc::clone(&self);
            self.tasks.spawn(async move {
                let served = service.stop.run_until_cancelled(service.serve(stream, handshake));
                if let Some(Err(error)) = served.await {
                    debug!(%error, "stream from a peer ended");
                }
            });
        }
    }

    async fn serve(&self, mut stream: NetStream, handshake: Slot) -> io::Result<()> {
        let offer = handshake.until_evicted(framing::read_offer(&mut stream));
        let offer = tokio::time::timeout(self.limits.handshake_timeout, offer).await?;
        let offer = offer.ok_or(io::ErrorKind::ConnectionAborted)??;
        // Taken before `closing` is checked, so that `close` misses no stream.
        let _open = (offer.kind() == StreamKind::Kv).then(|| self.kv_streams.open.token());
        let (mut from, mut far_end) = (self.validate_offer(&offer), None);
        if from.is_ok() && offer.kind() == StreamKind::Tunnel {
            match self.relay.connect(NodeId(offer.tunnel_to)).await {
                Ok(connected) => far_end = Some(connected),
                Err(reason) => from = Err(reason),
            }
        }
        let refusal = from.as_ref().err().cloned().unwrap_or_default();
        let versions = super::hello::versions_for(offer.hello.as_ref());
        let answer = StreamAnswer { accepted: from.is_ok(), refusal, versions };
        framing::respond_to_offer(&mut stream, &answer).await?;
        drop(handshake);
        let Ok(from) = from else { return Ok(()) };
        if let Some(far_end) = far_end {
            return far_end.join(stream).await;
        }
        let writer = FrameWriter::new(self.limits.kv_link_bytes);
        let reader = writer.connect(stream, &self.limits);
        let take = async {
            match offer.kind() {
                StreamKind::Raft => self.receive_raft(from, reader).await,
                StreamKind::Ping => self.answer_pings(from, reader, &writer).await,
                _ => self.receive_batches(reader, &writer).await,
            }
        };
        tokio::select! {
            error = writer.drain() => Err(error),
            ended = take => ended,
        }
    }

    /// Validates an offer. Returns the sender's node id, or the reason for refusing it.
    fn validate_offer(&self, offer: &StreamOffer) -> Result<NodeId, String> {
        let hello = offer.hello.as_ref();
        let checked = match offer.kind() {
            StreamKind::Raft | StreamKind::Tunnel => self.check_member(hello),
            StreamKind::Kv if self.kv_streams.closing.is_cancelled() => {
                return Err("the node is stopping".to_owned());
            }
            StreamKind::Kv | StreamKind::Ping => self.check(hello),
            StreamKind::Unknown => {
                return Err(format!("this node does not support streams of kind {}", offer.kind));
            }
        };
        checked.map_err(|status| status.message().to_owned())
    }

    async fn receive_raft(&self, from: NodeId, mut reader: FrameReader) -> io::Result<()> {
        loop {
            let batch = reader.next().await?;
            // The next handshake reports the reason to the peer.
            if self.handler.removed(from).is_some() {
                return Ok(());
            }
            self.handler.raft(StoreId(from.get()), batch);
        }
    }

    async fn answer_pings(
        &self,
        from: NodeId,
        mut reader: FrameReader,
        writer: &FrameWriter,
    ) -> io::Result<()> {
        let mut last_report = None;
        loop {
            let Some(mut pong) = self.handler.ping(from, &reader.next().await?) else { continue };
            match pong.report == last_report {
                true => pong.report = None,
                false => last_report.clone_from(&pong.report),
            }
            writer.wait_for_capacity().await;
            writer.send(&pong, WriteMode::Inline);
        }
    }

    async fn receive_batches(
        &self,
        mut reader: FrameReader,
        writer: &Arc<FrameWriter>,
    ) -> io::Result<()> {
        let (mut in_flight, mut warned) = (InFlight::default(), false);
        let mut keepalives = tokio::time::interval(self.limits.keepalive_interval);
        keepalives.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut closing = std::pin::pin!(self.kv_streams.closing.cancelled());
        loop {
            let KvFrame { id, request, given_up, .. } = tokio::select! {
                frame = reader.next() => frame?,
                () = &mut closing, if !warned => {
                    warned = true;
                    writer.send(&KvFrame { closing: true, ..KvFrame::default() }, WriteMode::Task);
                    continue;
                }
                _ = keepalives.tick() => {
                    let working = in_flight.keepalive_ids(|range| self.handler.serves(range));
                    // If the send queue is full, the responses in it serve as keepalives.
                    if !working.is_empty() && writer.has_room() {
                        writer.send(&KvFrame { working, ..KvFrame::default() }, WriteMode::Task);
                    }
                    continue;
                }
            };
            if given_up {
                in_flight.cancel(id);
            }
            let Some(batch) = request else { continue };
            let max = self.limits.batches_max * if batch.is_txn_maintenance() { 2 } else { 1 };
            if in_flight.has_room(max) {
                let task = self.evaluate(id, batch, writer, &in_flight.unanswered);
                in_flight.add(id, task);
            } else {
                writer.wait_for_capacity().await;
                let response = Some(overloaded_response(max));
                writer.send(&KvFrame { id, response, ..KvFrame::default() }, WriteMode::Task);
            }
        }
    }

    /// Spawns the task that evaluates a batch and sends the response. It is aborted when the stream
    /// ends.
    fn evaluate(
        &self,
        id: u64,
        batch: BatchRequest,
        writer: &Arc<FrameWriter>,
        unanswered: &Arc<()>,
    ) -> Task {
        let range = RangeId(batch.header.as_ref().map_or(0, |header| header.range_id));
        let (writes, here) = (batch.has_writes(), is_heartbeat_batch(&batch));
        let (handler, writer) = (Arc::clone(&self.handler), Arc::clone(writer));
        let (bytes_max, direct_max) = (self.limits.message_bytes_max, self.limits.kv_direct_max);
        let unanswered = Arc::clone(unanswered);
        let work = async move {
            let response = Some(handler.batch(batch).await);
            let frame = within_size_limit(
                KvFrame { id, response, ..KvFrame::default() },
                writes,
                bytes_max,
            );
            writer.wait_for_capacity().await;
            let few = Arc::strong_count(&unanswered) - 1 <= direct_max;
            writer.send(&frame, if few { WriteMode::Inline } else { WriteMode::Task });
        };
        let task = match here {
            true => self.tasks.spawn(work),
            false => self.tasks.spawn_on(work, &self.evaluators),
        };
        Task { handle: task.abort_handle(), range }
    }
}

#[cfg(test)]
mod tests {
    use crdb_proto::kv::{EndTxnRequest, GetRequest, GetResponse, response};

    use super::*;

    fn answer(bytes: usize) -> KvFrame {
        let get = GetResponse { value: Some(vec![0; bytes].into()), ..GetResponse::default() };
        let answer = crdb_proto::kv::Response { kind: Some(response::Kind::Get(get)) };
        let response = BatchResponse { responses: vec![answer], ..BatchResponse::default() };
        KvFrame { id: 3, response: Some(response), ..KvFrame::default() }
    }

    #[test]
    fn an_oversized_response_is_an_error_and_ambiguous_for_writes() {
        assert_eq!(within_size_limit(answer(500), false, 1_000), answer(500));
        let kind = |writes| {
            let frame = within_size_limit(answer(1_000), writes, 1_000);
            assert_eq!(frame.id, 3);
            frame.response.unwrap().error.unwrap().kind.unwrap()
        };
        assert!(matches!(kind(false), Kind::Invalid(_)));
        assert!(matches!(kind(true), Kind::Ambiguous(_)));
    }

    #[test]
    fn only_batches_that_end_waits_may_exceed_the_limit() {
        let batch = |kinds: Vec<Request>| BatchRequest {
            header: None,
            requests: kinds
                .into_iter()
                .map(|kind| crdb_proto::kv::Request { kind: Some(kind) })
                .collect(),
        };
        let end = Request::EndTxn(EndTxnRequest::default());
        let get = Request::Get(GetRequest::default());
        assert!(batch(vec![end.clone()]).is_txn_maintenance());
        assert!(!batch(vec![end, get]).is_txn_maintenance());
    }
}
