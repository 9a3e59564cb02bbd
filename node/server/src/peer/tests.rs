//! Tests of the peer transport over real sockets, with a handler that records what it receives.

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use crdb_keys::{NodeId, RangeId, StoreId, layout};
use crdb_kv::TransportError;
use crdb_liveness::Removed;
use crdb_proto::kv::{
    BatchHeader, BatchRequest, BatchResponse, ConditionalPutRequest, GetRequest, GetResponse,
    HeartbeatTxnRequest, PutRequest, Request, Response, ScanRequest, request, response,
};
use crdb_proto::peer::{
    CatalogUsersQuery, GossipMessage, InspectQuery, Inspection, JoinRequest, JoinResponse,
    ListReplicasResponse, Ping, Pong, PromiseRequest, PromiseResponse, RaftBatch, SnapshotFrame,
    SnapshotOffer, SnapshotQueue, SnapshotResult, SqlSession,
};
use crdb_settings::{ActiveVersion, Version};
use crdb_sql::CancelTarget;
use crdb_testkit::Timeout;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::net::TcpListener;
use tokio::runtime::Handle;
use tokio::sync::{Notify, mpsc};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tonic::Status;

use super::Relay;
use super::{
    AddressBook, Identity, KvStreams, PeerAddress, PeerDialer, PeerHandler, PeerLinks, PeerService,
};
use crate::limits::Limits;
use crate::net::accept::{
    AcceptLimits, Accepts, Destinations, RemoteAddress, SqlHandler, accept_loop,
};
use crate::net::negotiate::TlsAcceptor;
use crate::net::slots::{Slot, Slots};
use crate::net::stream::NetStream;
use crate::security::Credentials;
use crate::security::fixture::TestCredentials;

struct RecordingHandler {
    identity: Identity,
    /// If set, batches get no response.
    silent: bool,
    /// Node 1 counts as decommissioned.
    removed: AtomicBool,
    raft: Mutex<Vec<(StoreId, u64)>>,
    /// The range id of each batch, in arrival order.
    batches: Mutex<Vec<u64>>,
    got_batch: Notify,
    /// Notified when a batch is dropped without a response.
    cancelled: Notify,
}

struct NotifyOnDrop<'a>(&'a Notify);

impl Drop for NotifyOnDrop<'_> {
    fn drop(&mut self) {
        self.0.notify_one();
    }
}

impl PeerHandler for RecordingHandler {
    fn identity(&self) -> Option<Identity> {
        Some(self.identity.clone())
    }

    fn known_store(&self, _: NodeId) -> Option<String> {
        None
    }

    fn removed(&self, node: NodeId) -> Option<Removed> {
        self.removed.load(Ordering::SeqCst).then_some(Removed { node, at_nanos: 0 })
    }

    fn raft(&self, from: StoreId, batch: RaftBatch) {
        self.raft.lock().push((from, batch.sequence));
    }

    fn ping(&self, _: NodeId, ping: &Ping) -> Option<Pong> {
        Some(Pong { sent_millis: ping.sent_millis, ..Pong::default() })
    }

    fn serves(&self, range: RangeId) -> bool {
        range == RangeId(7)
    }

    fn batch(self: Arc<Self>, batch: BatchRequest) -> BoxFuture<'static, BatchResponse> {
        Box::pin(async move {
            self.batches.lock().push(batch.header.map_or(0, |header| header.range_id));
            self.got_batch.notify_one();
            if self.silent {
                let _unanswered = NotifyOnDrop(&self.cancelled);
                std::future::pending::<()>().await;
            }
            let large_row = |request: &Request| {
                let Some(request::Kind::Get(_)) = request.kind else { return None };
                let row = GetResponse { value: Some(vec![0; 15 << 20].into()), own_intent: false };
                Some(Response { kind: Some(response::Kind::Get(row)) })
            };
            let responses = batch.requests.iter().filter_map(large_row).collect();
            BatchResponse { responses, ..BatchResponse::default() }
        })
    }

    fn has_room(&self, offer: &SnapshotOffer) -> Result<(), String> {
        if offer.bytes > 1_000 { Err("the disk is full".to_owned()) } else { Ok(()) }
    }

    fn snapshot(
        self: Arc<Self>,
        _: StoreId,
        _: SnapshotQueue,
        mut frames: mpsc::Receiver<SnapshotFrame>,
    ) -> BoxFuture<'static, SnapshotResult> {
        Box::pin(async move {
            self.got_batch.notify_one();
            let mut accepted = false;
            while let Some(frame) = frames.recv().await {
                accepted = frame.done;
            }
            SnapshotResult { accepted, message: "it has no end".to_owned() }
        })
    }

    fn join(self: Arc<Self>, _: JoinRequest) -> BoxFuture<'static, Result<JoinResponse, Status>> {
        Box::pin(async { Err(Status::unavailable("not in this test")) })
    }

    fn promise(&self, _: &PromiseRequest) -> PromiseResponse {
        PromiseResponse::default()
    }

    fn gossip(&self, message: GossipMessage) -> Result<GossipMessage, Status> {
        Ok(message)
    }

    fn replicas(&self) -> Result<ListReplicasResponse, Status> {
        Ok(ListReplicasResponse::default())
    }

    fn check_range(
        self: Arc<Self>,
        _: RangeId,
    ) -> BoxFuture<'static, Option<crdb_proto::kv::ConsistencyReport>> {
        Box::pin(async { None })
    }

    fn checksum(
        self: Arc<Self>,
        _: crdb_proto::peer::ChecksumQuery,
    ) -> BoxFuture<'static, Result<crdb_proto::peer::ReplicaChecksum, Status>> {
        Box::pin(async { Err(Status::unavailable("there is no store")) })
    }

    fn inspect(self: Arc<Self>, _: InspectQuery) -> BoxFuture<'static, Result<Inspection, Status>> {
        Box::pin(async { Ok(Inspection::default()) })
    }

    fn sql_sessions(&self) -> Vec<SqlSession> {
        Vec::new()
    }

    fn cancel_sql(&self, _: CancelTarget) -> bool {
        false
    }

    fn cancel_backend(&self, _: i32, _: &[u8]) -> bool {
        false
    }

    fn catalog_users(
        self: Arc<Self>,
        _: CatalogUsersQuery,
    ) -> BoxFuture<'static, Result<Vec<String>, Status>> {
        Box::pin(async { Ok(Vec::new()) })
    }

    fn run_job_task(self: Arc<Self>, task: Bytes) -> BoxFuture<'static, Result<Bytes, Status>> {
        Box::pin(async { Ok(task) })
    }

    fn adopt_catalog(self: Arc<Self>, _: u64) -> BoxFuture<'static, ()> {
        Box::pin(async {})
    }
}

pub(super) fn identity(node: u32) -> Identity {
    Identity {
        cluster_id: "c".into(),
        node_id: NodeId(node),
        store_uuid: format!("store-{node}"),
        incarnation: 1,
        version: Arc::new(ActiveVersion::new(Version::NEWEST)),
    }
}

fn handler(node: u32, silent: bool) -> Arc<RecordingHandler> {
    Arc::new(RecordingHandler {
        identity: identity(node),
        silent,
        removed: AtomicBool::new(false),
        raft: Mutex::default(),
        batches: Mutex::default(),
        got_batch: Notify::new(),
        cancelled: Notify::new(),
    })
}

pub(super) struct FixedAddress(pub(super) String);

impl AddressBook for FixedAddress {
    fn peer_address(&self, _: NodeId) -> Option<PeerAddress> {
        Some(PeerAddress { address: self.0.clone(), store_uuid: "store-2".into() })
    }
}

struct NoSql;

impl SqlHandler for NoSql {
    fn trusts_proxy(&self, _: IpAddr) -> bool {
        false
    }

    fn retire_proxy(&self, _: IpAddr) {}

    fn serve(self: Arc<Self>, _: NetStream, _: RemoteAddress, _: Slot) -> BoxFuture<'static, ()> {
        Box::pin(async {})
    }
}

struct Fixture {
    tasks: TaskTracker,
    stop: CancellationToken,
    server_stop: CancellationToken,
    streams: KvStreams,
    links: PeerLinks,
}

/// Connects node 1's links to `server`, which listens at the address of node 2.
async fn fixture(server: &Arc<RecordingHandler>) -> Fixture {
    fixture_with(server, Handle::current()).await
}

/// Like [`fixture`], but the server evaluates batches on `evaluators`.
async fn fixture_with(server: &Arc<RecordingHandler>, evaluators: Handle) -> Fixture {
    fixture_of(server, evaluators, None).await
}

/// Like [`fixture_with`], but both sides use `credentials`.
async fn fixture_of(
    server: &Arc<RecordingHandler>,
    evaluators: Handle,
    credentials: Option<Arc<Credentials>>,
) -> Fixture {
    let limits = Limits {
        keepalive_interval: Duration::from_millis(50),
        certificate_grace: Duration::ZERO,
        ..Limits::default()
    };
    let (tasks, stop, server_stop) =
        (TaskTracker::new(), CancellationToken::new(), CancellationToken::new());
    let here = Handle::current();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let streams = KvStreams::default();
    let (book, dialer) =
        (Arc::new(FixedAddress(address)), PeerDialer::new(&limits, credentials.clone()));
    let service = PeerService::new(
        server.clone(),
        Relay::new(book.clone(), &dialer, 2),
        limits,
        evaluators,
        streams.clone(),
        tasks.clone(),
        server_stop.clone(),
    );
    let ((rpc, calls), (offers, offered)) = (mpsc::channel(4), mpsc::channel(4));
    let rpc_slots = Slots::new(limits.grpc_connections_max, &limits);
    let acceptor =
        |credentials| TlsAcceptor { credentials, runtime: here.clone(), tasks: tasks.clone() };
    let tls = credentials.clone().map(acceptor);
    let destinations = Destinations { rpc, rpc_slots, streams: offers, sql: Arc::new(NoSql), tls };
    let (bounds, ends) =
        (AcceptLimits::new(limits.pending_handshakes_max, &limits), server_stop.clone());
    tasks.spawn(accept_loop(listener, Accepts::Rpc, bounds, destinations, tasks.clone(), ends));
    tasks.spawn(Arc::clone(&service).serve_streams(offered));
    let serving = tonic::transport::Server::builder()
        .add_service(service.calls())
        .serve_with_incoming_shutdown(
            ReceiverStream::new(calls),
            server_stop.clone().cancelled_owned(),
        );
    tasks.spawn(async move {
        serving.await.unwrap();
    });
    let lost = Arc::new(|_| ());
    let links = PeerLinks::new(identity(1), dialer, book, lost, here, tasks.clone(), stop.clone());
    Fixture { tasks, stop, server_stop, streams, links }
}

impl Fixture {
    async fn end(self) {
        self.stop.cancel();
        self.server_stop.cancel();
        self.tasks.close();
        tokio::time::timeout(Timeout::Short.duration(), self.tasks.wait()).await.unwrap();
    }
}

#[tokio::test]
async fn kv_and_raft_batches_reach_their_recipient() {
    let server = handler(2, false);
    let fixture = fixture(&server).await;
    for _ in 0..3 {
        fixture.links.send_batch(NodeId(2), BatchRequest::default(), || {}).await.unwrap();
    }
    for sequence in 1..=3 {
        fixture.links.send_raft(NodeId(2), &RaftBatch { sequence, ..RaftBatch::default() });
    }
    let all_arrived = async || match server.raft.lock().len() {
        3.. => Ok(()),
        count => Err(count),
    };
    Timeout::Short.poll("three raft batches arrive").until_async(all_arrived).await.unwrap();
    assert_eq!(*server.raft.lock(), [1, 2, 3].map(|n| (StoreId(1), n)));
    fixture.end().await;
}

#[tokio::test]
async fn a_peer_that_closes_before_it_stops_loses_no_batch() {
    let server = handler(2, false);
    let fixture = fixture(&server).await;
    let send_until_refused = async |_| loop {
        if let Err(error) =
            fixture.links.send_batch(NodeId(2), BatchRequest::default(), || {}).await
        {
            return error;
        }
    };
    let stop = async {
        server.got_batch.notified().await;
        fixture.streams.close().await;
        fixture.server_stop.cancel();
    };
    let (errors, ()) =
        tokio::join!(futures::future::join_all((0..8).map(send_until_refused)), stop);
    assert!(errors.iter().all(|error| matches!(error, TransportError::NotSent(_))), "{errors:?}");
    fixture.end().await;
}

#[tokio::test]
async fn new_certificates_replace_the_streams_and_lose_no_batch() {
    let (server, secure) = (handler(2, false), TestCredentials::new(Limits::default()));
    let credentials = Some(Arc::clone(&secure.credentials));
    let fixture = fixture_of(&server, Handle::current(), credentials).await;
    let send = async |_| loop {
        fixture.links.send_batch(NodeId(2), BatchRequest::default(), || {}).await.unwrap();
    };
    let rotate = async {
        for round in 0..3 {
            await_raft(&fixture, &server, round * 1_000_000).await;
            server.got_batch.notified().await;
            secure.rotate(true);
        }
        await_raft(&fixture, &server, 9_000_000).await;
        assert!(fixture.links.send_batch(NodeId(2), batch_to(7), || {}).await.is_ok());
    };
    let mut senders = Box::pin(futures::future::join_all((0..8).map(send)));
    tokio::select! {
        biased;
        () = rotate => {}
        _ = &mut senders => {}
    }
    drop(senders);
    fixture.end().await;
}

/// Sends raft batches numbered from `first` until the server receives one, and returns its number.
async fn await_raft(fixture: &Fixture, server: &RecordingHandler, first: u64) -> u64 {
    let mut sequence = first;
    let send = async || {
        fixture.links.send_raft(NodeId(2), &RaftBatch { sequence, ..RaftBatch::default() });
        sequence += 1;
        let last = server.raft.lock().last().map(|(_, sequence)| *sequence);
        last.filter(|last| *last >= first).ok_or("none has arrived")
    };
    Timeout::Short.poll("a raft batch arrives").until_async(send).await.unwrap()
}

#[tokio::test]
async fn a_decommissioned_node_is_fenced_except_for_kv_batches() {
    let server = handler(2, false);
    let fixture = fixture(&server).await;
    let last = await_raft(&fixture, &server, 1).await;
    server.removed.store(true, Ordering::SeqCst);
    // Raft batches are refused on the open stream and on every new one.
    for sequence in last + 1_000..last + 1_050 {
        fixture.links.send_raft(NodeId(2), &RaftBatch { sequence, ..RaftBatch::default() });
        fixture.links.send_batch(NodeId(2), BatchRequest::default(), || {}).await.unwrap();
    }
    let offer = SnapshotOffer { range_id: 7, bytes: 5, ..SnapshotOffer::default() };
    let refused = fixture.links.offer_snapshot(NodeId(2), offer).await.err().unwrap();
    assert!(refused.starts_with("n1 was permanently removed from the cluster at "), "{refused}");
    assert!(server.raft.lock().iter().all(|(_, sequence)| *sequence < last + 1_000));
    // The node is recommissioned.
    server.removed.store(false, Ordering::SeqCst);
    await_raft(&fixture, &server, last + 2_000).await;
    fixture.end().await;
}

#[tokio::test]
async fn another_node_at_the_recipients_address_receives_nothing() {
    let other = handler(3, false);
    let fixture = fixture(&other).await;
    let error =
        fixture.links.send_batch(NodeId(2), BatchRequest::default(), || {}).await.unwrap_err();
    let TransportError::NotSent(reason) = error else { panic!("{error:?}") };
    assert!(reason.contains("this is n3, the stream is meant for n2"), "{reason}");
    fixture.links.send_raft(NodeId(2), &RaftBatch { sequence: 1, ..RaftBatch::default() });
    let error =
        fixture.links.send_batch(NodeId(2), BatchRequest::default(), || {}).await.unwrap_err();
    assert!(matches!(error, TransportError::NotSent(_)), "{error:?}");
    assert!(other.raft.lock().is_empty());
    fixture.end().await;
}

#[tokio::test]
async fn a_batch_in_flight_is_lost_with_the_stream_and_a_later_one_is_not_sent() {
    let server = handler(2, true);
    let fixture = fixture(&server).await;
    let call = fixture.links.send_batch(NodeId(2), BatchRequest::default(), || {});
    let kill = async {
        server.got_batch.notified().await;
        fixture.server_stop.cancel();
    };
    let (answer, ()) = tokio::join!(call, kill);
    assert!(matches!(answer, Err(TransportError::Lost(_))), "{answer:?}");
    let send =
        async || match fixture.links.send_batch(NodeId(2), BatchRequest::default(), || {}).await {
            Err(TransportError::NotSent(_)) => Ok(()),
            other => Err(format!("{other:?}")),
        };
    Timeout::Short.poll("a batch fails as not sent").until_async(send).await.unwrap();
    fixture.end().await;
}

#[tokio::test]
async fn the_peer_aborts_a_cancelled_batch() {
    let server = handler(2, true);
    let fixture = fixture(&server).await;
    let (first, second) = (BatchRequest::default(), BatchRequest::default());
    let patient = fixture.links.send_batch(NodeId(2), first, || {});
    let hasty = async {
        let call = fixture.links.send_batch(NodeId(2), second, || {});
        tokio::select! {
            answer = call => panic!("{answer:?}"),
            () = async {
                server.got_batch.notified().await;
                server.got_batch.notified().await;
            } => {}
        }
        tokio::time::timeout(Timeout::Short.duration(), server.cancelled.notified()).await.unwrap();
        // The batch that still has a caller runs until the stream ends.
        let other = tokio::time::timeout(Duration::from_millis(300), server.cancelled.notified());
        assert!(other.await.is_err(), "a batch was aborted without a cancellation");
        fixture.stop.cancel();
        tokio::time::timeout(Timeout::Short.duration(), server.cancelled.notified()).await.unwrap();
    };
    let (answer, ()) = tokio::join!(patient, hasty);
    assert!(matches!(answer, Err(TransportError::Lost(_))), "{answer:?}");
    fixture.end().await;
}

/// An empty batch addressed to `range_id`.
fn batch_to(range_id: u64) -> BatchRequest {
    let header = BatchHeader { range_id, ..BatchHeader::default() };
    BatchRequest { header: Some(header), requests: Vec::new() }
}

#[tokio::test]
async fn a_running_batch_gets_keepalives_while_its_range_is_served() {
    let server = handler(2, true);
    let fixture = fixture(&server).await;
    let (sign, signs) = mpsc::channel(100);
    let (served, other) = (sign.clone(), sign);
    let served = fixture.links.send_batch(NodeId(2), batch_to(7), move || {
        let _room = served.try_send(7);
    });
    let other = fixture.links.send_batch(NodeId(2), batch_to(8), move || {
        let _room = other.try_send(8);
    });
    let mut signs = signs;
    let await_raft = async {
        for _ in 0..3 {
            assert_eq!(signs.recv().await, Some(7), "a range that is not served gave a sign");
        }
    };
    tokio::select! {
        answer = served => panic!("{answer:?}"),
        answer = other => panic!("{answer:?}"),
        await_raft = tokio::time::timeout(Timeout::Short.duration(), await_raft) => await_raft.unwrap(),
    }
    fixture.end().await;
}

#[tokio::test]
async fn an_oversized_batch_fails_without_ending_the_stream() {
    let server = handler(2, false);
    let fixture = fixture(&server).await;
    let put = PutRequest { key: "k".into(), value: vec![0; 65 << 20].into() };
    let requests = vec![Request { kind: Some(request::Kind::Put(put)) }];
    let large = BatchRequest { header: None, requests };
    let answer = fixture.links.send_batch(NodeId(2), large, || {}).await.unwrap();
    let error = answer.error.unwrap();
    assert!(error.message.contains("too large to send"), "{error:?}");
    let answer = fixture.links.send_batch(NodeId(2), batch_to(7), || {}).await;
    assert_eq!(answer.unwrap().error, None);
    fixture.end().await;
}

#[tokio::test]
async fn small_batches_do_not_queue_behind_large_ones() {
    let server = handler(2, false);
    let fixture = fixture(&server).await;
    // Open both connections first.
    let long = |range_id, bytes| {
        let put = PutRequest { key: "k".into(), value: vec![0; bytes].into() };
        let requests = vec![Request { kind: Some(request::Kind::Put(put)) }];
        BatchRequest { requests, ..batch_to(range_id) }
    };
    for batch in [long(1, 100_000), batch_to(2)] {
        fixture.links.send_batch(NodeId(2), batch, || {}).await.unwrap();
    }
    let bulk = (0..8).map(|_| fixture.links.send_batch(NodeId(2), long(1, 32 << 20), || {}));
    let bulk = futures::future::join_all(bulk);
    let small = async {
        for _ in 0..3 {
            fixture.links.send_batch(NodeId(2), batch_to(2), || {}).await.unwrap();
        }
    };
    let (all, ()) = tokio::join!(bulk, small);
    assert!(all.iter().all(Result::is_ok), "{all:?}");
    let order = server.batches.lock().clone();
    assert_eq!(order.last(), Some(&1), "{order:?}");
    fixture.end().await;
}

#[tokio::test]
async fn heartbeats_do_not_queue_behind_large_rows() {
    let server = handler(2, false);
    let fixture = fixture(&server).await;
    let answered = Mutex::new(Vec::new());
    let send = async |name, kind| {
        let batch = BatchRequest { requests: vec![Request { kind: Some(kind) }], header: None };
        fixture.links.send_batch(NodeId(2), batch, || {}).await.unwrap();
        answered.lock().push(name);
    };
    let get = || send("row", request::Kind::Get(GetRequest::default()));
    let beat = || send("heartbeat", request::Kind::HeartbeatTxn(HeartbeatTxnRequest::default()));
    // Open both connections first.
    tokio::join!(get(), beat());
    let beats = async {
        for _ in 0..3 {
            beat().await;
        }
    };
    tokio::join!(futures::future::join_all((0..16).map(|_| get())), beats);
    let order = answered.lock().clone();
    assert_eq!(order.last(), Some(&"row"), "{order:?}");
    fixture.end().await;
}

#[tokio::test]
async fn heartbeats_do_not_wait_for_evaluations() {
    let busy = tokio::runtime::Builder::new_multi_thread().worker_threads(1).build().unwrap();
    let (done, until) = std::sync::mpsc::channel::<()>();
    let evaluation = busy.spawn(async move { until.recv().is_err() });
    let server = handler(2, false);
    let fixture = fixture_with(&server, busy.handle().clone()).await;
    let send = async |kind| {
        let batch = BatchRequest { requests: vec![Request { kind: Some(kind) }], header: None };
        fixture.links.send_batch(NodeId(2), batch, || {}).await
    };
    let liveness = layout::liveness_span();
    let put = ConditionalPutRequest { key: layout::liveness_key(NodeId(1)), ..Default::default() };
    let scan = ScanRequest { start: liveness.start, end: liveness.end, ..Default::default() };
    for kind in [
        request::Kind::HeartbeatTxn(HeartbeatTxnRequest::default()),
        request::Kind::ConditionalPut(put),
        request::Kind::Scan(scan),
    ] {
        send(kind).await.unwrap();
    }
    assert!(!evaluation.is_finished());
    drop(done);
    send(request::Kind::Put(PutRequest::default())).await.unwrap();
    assert!(evaluation.await.unwrap());
    fixture.end().await;
    busy.shutdown_background();
}

#[tokio::test]
async fn a_snapshot_waits_for_room_and_is_taken_whole_or_not_at_all() {
    let server = handler(2, false);
    let fixture = fixture(&server).await;
    let offer_in = |queue: SnapshotQueue, bytes| {
        fixture
            .links
            .offer_snapshot(NodeId(2), SnapshotOffer { range_id: 7, bytes, queue: queue.into() })
    };
    let offer = |bytes| offer_in(SnapshotQueue::Normal, bytes);
    assert_eq!(offer(1_001).await.err().unwrap(), "the disk is full");
    let (mut first, mut second) = (offer(5).await.unwrap(), offer(5).await.unwrap());
    // The limit is two, so the third waits until one of them ends.
    let mut third = Box::pin(offer(5));
    for _ in 0..20 {
        first.send(SnapshotFrame::default()).await.unwrap();
    }
    let early = tokio::time::timeout(Duration::from_millis(200), &mut third);
    assert!(early.await.is_err(), "more are taken than there is room for");
    for queue in [SnapshotQueue::Small, SnapshotQueue::Quorum] {
        tokio::time::timeout(Timeout::Short.duration(), offer_in(queue, 5)).await.unwrap().unwrap();
    }
    first.send(SnapshotFrame { done: true, ..SnapshotFrame::default() }).await.unwrap();
    first.close().await.unwrap();
    tokio::time::timeout(Timeout::Short.duration(), &mut third).await.unwrap().unwrap();
    drop(third);
    second.send(SnapshotFrame::default()).await.unwrap();
    assert_eq!(second.close().await.unwrap_err(), "it has no end");
    fixture.end().await;
}

#[test]
fn a_hello_is_checked_in_every_part() {
    use super::hello::{HelloRefusal as R, check, hello};
    let own = identity(2);
    let good = hello(&identity(1), NodeId(2), "store-2");
    let verdict = |change: &dyn Fn(&mut crdb_proto::peer::Hello), known: &str| {
        let mut hello = good.clone();
        change(&mut hello);
        check(Some(&hello), Some(&own), |_| Some(known.to_owned()))
    };
    assert_eq!(verdict(&|_| {}, ""), Ok(NodeId(1)));
    assert_eq!(verdict(&|h| h.to_store_uuid.clear(), "store-1"), Ok(NodeId(1)));
    assert!(matches!(verdict(&|h| h.cluster_id = "x".into(), ""), Err(R::OtherCluster { .. })));
    assert!(matches!(verdict(&|h| h.to_node = 3, ""), Err(R::WrongRecipient { .. })));
    assert!(matches!(verdict(&|h| h.to_store_uuid = "x".into(), ""), Err(R::OtherStore { .. })));
    assert!(matches!(verdict(&|h| h.from_node = 2, ""), Err(R::InvalidCaller(2))));
    assert!(matches!(verdict(&|h| h.from_node = 0, ""), Err(R::InvalidCaller(0))));
    assert!(matches!(verdict(&|_| {}, "other"), Err(R::CallerStoreMismatch { .. })));
    let later = Version::new(99, 1, 0);
    let own_too_old = verdict(&|h| h.active_version = later.bits(), "").unwrap_err().to_string();
    assert!(own_too_old.contains("the cluster is at version 99.1"), "{own_too_old}");
    own.version.raise(later);
    let too_old = verdict(&|_| {}, "").unwrap_err().to_string();
    assert!(too_old.starts_with("n1 is refused: the cluster is at version 99.1"), "{too_old}");
    assert_eq!(verdict(&|h| h.newest_version = later.bits(), ""), Ok(NodeId(1)));
    assert_eq!(check(None, Some(&own), |_| None), Err(R::Missing));
    assert_eq!(check(Some(&good), None, |_| None), Err(R::Uninitialized));
}
