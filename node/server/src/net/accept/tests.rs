//! Tests of protocol detection and of the limits on new connections.

use crdb_testkit::Timeout;
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::sync::Notify;

use super::*;

/// A SQL handler that holds each connection's slot until the test releases it.
#[derive(Default)]
struct HoldingHandler {
    clients: Mutex<Vec<SocketAddr>>,
    accepted: Notify,
    release: Notify,
}

impl SqlHandler for HoldingHandler {
    fn trusts_proxy(&self, _: IpAddr) -> bool {
        true
    }

    fn retire_proxy(&self, _: IpAddr) {}

    fn serve(
        self: Arc<Self>,
        _stream: NetStream,
        peer: RemoteAddress,
        slot: Slot,
    ) -> futures::future::BoxFuture<'static, ()> {
        Box::pin(async move {
            self.clients.lock().push(peer.client);
            self.accepted.notify_one();
            self.release.notified().await;
            drop(slot);
        })
    }
}

struct Fixture {
    address: SocketAddr,
    handler: Arc<HoldingHandler>,
    rpc: mpsc::Receiver<io::Result<Evictable>>,
    tasks: TaskTracker,
    stop: CancellationToken,
}

async fn fixture(accept_limits: AcceptLimits) -> Fixture {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let (rpc, incoming) = mpsc::channel(4);
    let handler = Arc::new(HoldingHandler::default());
    let (streams, _) = mpsc::channel(1);
    let (rpc_slots, sql) =
        (Slots::new(1, &Limits::default()), Arc::<HoldingHandler>::clone(&handler));
    let destinations = Destinations { rpc, rpc_slots, streams, sql, tls: None };
    let (tasks, stop) = (TaskTracker::new(), CancellationToken::new());
    tasks.spawn(accept_loop(
        listener,
        Accepts::Both,
        accept_limits,
        destinations,
        tasks.clone(),
        stop.clone(),
    ));
    Fixture { address, handler, rpc: incoming, tasks, stop }
}

impl Fixture {
    async fn connect_and_send(&self, bytes: &[u8]) -> TcpStream {
        let mut stream = TcpStream::connect(self.address).await.unwrap();
        stream.write_all(bytes).await.unwrap();
        stream
    }

    async fn end(self) {
        self.stop.cancel();
        self.handler.release.notify_waiters();
        self.tasks.close();
        tokio::time::timeout(Timeout::Short.duration(), self.tasks.wait()).await.unwrap();
    }
}

async fn with_timeout<T>(what: impl Future<Output = T>) -> T {
    tokio::time::timeout(Timeout::Short.duration(), what).await.unwrap()
}

fn accept_limits() -> AcceptLimits {
    AcceptLimits::new(8, &Limits::default())
}

#[tokio::test]
async fn protocols_are_detected_however_the_bytes_are_split() {
    let mut fixture = fixture(accept_limits()).await;
    let mut slow = fixture.connect_and_send(b"PRI * HT").await;
    // The delay is the input under test: the listener first sees half a preface.
    tokio::time::sleep(PEEK_RECHECK * 3).await;
    slow.write_all(b"TP/2.0\r\n\r\nSM\r\n\r\n and more").await.unwrap();
    let mut taken = with_timeout(fixture.rpc.recv()).await.unwrap().unwrap();
    // The handler reads the stream from its first byte.
    let mut sent = [0; 33];
    taken.read_exact(&mut sent).await.unwrap();
    assert_eq!(sent[..], [&HTTP2_PREFACE[..], b" and more"].concat());
    for prefix in [&[0, 0, 0, 8][..], b"POST / HTTP/1.1\r\n", b"x"] {
        let client = fixture.connect_and_send(prefix).await;
        with_timeout(fixture.handler.accepted.notified()).await;
        let last = fixture.handler.clients.lock().last().copied();
        assert_eq!(last, Some(client.local_addr().unwrap()), "{prefix:?}");
        fixture.handler.release.notify_one();
    }
    fixture.end().await;
}

#[tokio::test]
async fn a_connection_without_a_protocol_is_closed_at_the_deadline() {
    let accept_limits = AcceptLimits { deadline: Duration::from_millis(50), ..accept_limits() };
    let fixture = fixture(accept_limits).await;
    for prefix in [&b""[..], b"P", b"PRI * HTTP/2.0\r\n", &SIGNATURE[..5], SIGNATURE] {
        let mut client = fixture.connect_and_send(prefix).await;
        let mut answer = Vec::new();
        // A reset counts as closed.
        drop(with_timeout(client.read_to_end(&mut answer)).await);
        assert!(answer.is_empty(), "{prefix:?}: {answer:?}");
    }
    assert!(fixture.handler.clients.lock().is_empty());
    fixture.end().await;
}

#[tokio::test]
async fn silent_connections_are_evicted_long_before_their_deadline() {
    let fixture =
        fixture(AcceptLimits { deadline: Duration::from_secs(3_600), ..accept_limits() }).await;
    let mut silent = Vec::new();
    for _ in 0..24 {
        silent.push(fixture.connect_and_send(b"").await);
    }
    let _client = fixture.connect_and_send(&[0]).await;
    with_timeout(fixture.handler.accepted.notified()).await;
    let mut response = Vec::new();
    with_timeout(silent[0].read_to_end(&mut response)).await.unwrap();
    assert!(String::from_utf8_lossy(&response).contains("C53300"), "{response:?}");
    fixture.end().await;
}

#[tokio::test]
async fn an_idle_grpc_connection_fails_when_another_needs_its_slot() {
    let mut fixture = fixture(accept_limits()).await;
    let _first = fixture.connect_and_send(HTTP2_PREFACE).await;
    let mut idle = with_timeout(fixture.rpc.recv()).await.unwrap().unwrap();
    let _second = fixture.connect_and_send(HTTP2_PREFACE).await;
    let error = with_timeout(idle.read_to_end(&mut Vec::new())).await.unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::ConnectionAborted);
    drop(idle);
    with_timeout(fixture.rpc.recv()).await.unwrap().unwrap();
    fixture.end().await;
}

#[tokio::test]
async fn a_connection_waits_until_a_slot_is_free() {
    let fixture = fixture(AcceptLimits::new(1, &Limits::default())).await;
    let first = fixture.connect_and_send(&[0]).await;
    with_timeout(fixture.handler.accepted.notified()).await;
    let second = fixture.connect_and_send(&[0]).await;
    let early =
        tokio::time::timeout(Duration::from_millis(100), fixture.handler.accepted.notified());
    assert!(early.await.is_err(), "there was room for one only");
    fixture.handler.release.notify_one();
    with_timeout(fixture.handler.accepted.notified()).await;
    let expected = [&first, &second].map(|client| client.local_addr().unwrap());
    assert_eq!(*fixture.handler.clients.lock(), expected);
    fixture.end().await;
}
