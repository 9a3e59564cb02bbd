//! The accept loop, which detects each connection's protocol from its first bytes.
//!
//! A gRPC client opens with [`HTTP2_PREFACE`], a peer's stream with [`PREFACE`], and a TLS client
//! with 0x16. A PostgreSQL client opens with the length of its startup packet, whose high byte is
//! zero because the packet has at most 10,000 bytes. The bytes are only peeked at, so the
//! protocol's handler reads the whole stream.
//!
//! A trusted proxy may prepend one PROXY header, which is consumed; the same rules then apply to
//! the bytes after it. A proxy sends a special header to retire the sessions that it relays.
//!
//! A connection must identify its protocol within [`AcceptLimits::deadline`], and holds one of
//! [`AcceptLimits::slots`] meanwhile. A SQL session keeps that slot, a gRPC connection exchanges it
//! for a gRPC slot, and a peer's stream releases it after its handshake. There are more slots than
//! sessions, so no kind of client can lock out another.

use std::net::{IpAddr, SocketAddr};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};

use socket2::{SockRef, TcpKeepalive};
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tracing::{debug, warn};

use super::evictable::Evictable;
use super::proxy_protocol::{self, Header, SIGNATURE, SIGNATURE_V1};
use super::reject::{reject, reject_now};
use super::slots::{Slot, Slots};
use super::stream::NetStream;
use crate::limits::Limits;
use crate::peer::framing::PREFACE;

/// The connection preface of every HTTP/2 client.
const HTTP2_PREFACE: &[u8; 24] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// The delay before peeking again at an incomplete preface.
const PREFACE_RECHECK: Duration = Duration::from_millis(10);
/// The idle time before TCP keepalive probes start, which detect vanished clients.
const KEEPALIVE: Duration = Duration::from_secs(30);
/// The interval between TCP keepalive probes.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);
/// The delay after a failed `accept`, most likely for lack of file descriptors.
const ACCEPT_RETRY: Duration = Duration::from_millis(100);

/// The limits that the RPC and SQL listeners share.
#[derive(Clone, Debug)]
pub(crate) struct AcceptLimits {
    /// The timeout for a client to identify its protocol.
    pub deadline: Duration,
    /// Slots for SQL sessions and for connections of still unknown protocol. Sharing them lets a
    /// burst of clients connect before sending anything, as long as session slots are free.
    pub slots: Arc<Slots>,
}

impl AcceptLimits {
    pub(crate) fn new(slots: usize, limits: &Limits) -> Self {
        Self { deadline: limits.handshake_timeout, slots: Slots::new(slots, limits) }
    }
}

/// The protocols that a listener accepts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Accepts {
    /// RPC and SQL.
    Both,
    /// RPC only; SQL has its own listener.
    Rpc,
    /// SQL only.
    Sql,
}

/// The handlers of accepted connections, by protocol.
#[derive(Clone)]
pub(crate) struct Destinations {
    /// The queue of HTTP/2 connections. It fills up when the RPC server is overloaded, which slows
    /// down accepting.
    pub rpc: mpsc::Sender<io::Result<Evictable>>,
    /// The slots for HTTP/2 connections.
    pub rpc_slots: Arc<Slots>,
    /// The queue of peers' raft and key-value streams.
    pub streams: mpsc::Sender<(NetStream, Slot)>,
    /// The handler of PostgreSQL connections.
    pub sql: Arc<dyn SqlHandler>,
}

/// The remote end of an accepted connection.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RemoteAddress {
    /// The client's address, from the socket or from a PROXY header.
    pub client: SocketAddr,
    /// The address of the proxy that sent a PROXY header, if any.
    pub proxy: Option<IpAddr>,
}

impl fmt::Display for RemoteAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.proxy {
            Some(proxy) => write!(f, "{} via {proxy}", self.client),
            None => write!(f, "{}", self.client),
        }
    }
}

/// The handler of PostgreSQL client connections.
pub(crate) trait SqlHandler: Send + Sync {
    /// Whether a PROXY header is accepted from an address.
    fn trusts_proxy(&self, address: IpAddr) -> bool;

    /// Ends the sessions that a proxy has opened so far, each between transactions.
    fn retire_proxy(&self, address: IpAddr);

    /// Serves one connection until it ends.
    fn serve(
        self: Arc<Self>,
        stream: NetStream,
        peer: RemoteAddress,
        slot: Slot,
    ) -> futures::future::BoxFuture<'static, ()>;
}

/// Accepts on `listener` until `stop`.
pub(crate) async fn accept_loop(
    listener: TcpListener,
    accepts: Accepts,
    accept_limits: AcceptLimits,
    destinations: Destinations,
    tasks: TaskTracker,
    stop: CancellationToken,
) {
    let deadline = accept_limits.deadline;
    while let Some((mut stream, peer, slot)) =
        stop.run_until_cancelled(accept(&listener, &accept_limits.slots)).await
    {
        let destinations = destinations.clone();
        let stop = stop.clone();
        tasks.spawn(async move {
            let sql = destinations.sql.as_ref();
            let identify = slot.until_evicted(identify(&mut stream, peer, sql, deadline));
            let Some(identified) = stop.run_until_cancelled(identify).await else { return };
            match identified {
                Some(Ok((protocol, peer))) => {
                    let connection = Connection { stream, peer, slot };
                    dispatch(connection, protocol, accepts, destinations, deadline).await;
                }
                Some(Err(error)) => {
                    debug!(%peer, %error, "connection closed before its protocol was detected");
                }
                None => {
                    debug!(%peer, "idle connection of unknown protocol evicted to free a slot");
                    if accepts != Accepts::Rpc {
                        // It is most likely a SQL client in a burst.
                        reject_now(&stream, "53300", "sorry, too many clients already");
                    }
                }
            }
        });
    }
}

/// Accepts the next connection and waits for a slot for it. Later connections wait in the kernel's
/// backlog.
pub(crate) async fn accept(
    listener: &TcpListener,
    slots: &Arc<Slots>,
) -> (NetStream, SocketAddr, Slot) {
    loop {
        match listener.accept().await {
            Ok((socket, peer)) => return (NetStream::new(socket), peer, slots.acquire().await),
            Err(error) => {
                warn!(%error, "cannot accept a connection");
                tokio::time::sleep(ACCEPT_RETRY).await;
            }
        }
    }
}

/// The protocol that a connection's first bytes indicate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Protocol {
    Http2,
    Stream,
    Postgres,
    Tls,
    ProxyV1,
    ProxyV2,
    /// A trusted proxy retires its sessions.
    Retire,
    Unknown(u8),
}

/// An accepted connection.
struct Connection {
    stream: NetStream,
    peer: RemoteAddress,
    slot: Slot,
}

/// Detects a connection's protocol and client address, both within one deadline.
async fn identify(
    stream: &mut NetStream,
    remote: SocketAddr,
    sql: &dyn SqlHandler,
    deadline: Duration,
) -> io::Result<(Protocol, RemoteAddress)> {
    stream.socket().set_nodelay(true)?;
    let keepalive = TcpKeepalive::new().with_time(KEEPALIVE).with_interval(KEEPALIVE_INTERVAL);
    SockRef::from(stream.socket()).set_tcp_keepalive(&keepalive)?;
    let mut expired = pin!(tokio::time::sleep(deadline));
    let protocol = with_deadline(&mut expired, detect_protocol(stream)).await?;
    if protocol != Protocol::ProxyV2 || !sql.trusts_proxy(remote.ip()) {
        return Ok((protocol, RemoteAddress { client: remote, proxy: None }));
    }
    let header = with_deadline(&mut expired, proxy_protocol::read(stream)).await.inspect_err(|error| {
        warn!(peer = %remote, %error, "connection refused: truncated or malformed PROXY header");
    })?;
    let proxy = Some(remote.ip());
    let Header::Client(client) = header else {
        return Ok((Protocol::Retire, RemoteAddress { client: remote, proxy }));
    };
    let peer = RemoteAddress { client: client.unwrap_or(remote), proxy };
    Ok((with_deadline(&mut expired, detect_protocol(stream)).await?, peer))
}

/// Runs `work` unless `expired` comes first.
async fn with_deadline<T>(
    expired: impl Future<Output = ()>,
    work: impl Future<Output = io::Result<T>>,
) -> io::Result<T> {
    tokio::select! {
        biased;
        outcome = work => outcome,
        () = expired => Err(io::ErrorKind::TimedOut.into()),
    }
}

async fn detect_protocol(stream: &NetStream) -> io::Result<Protocol> {
    let mut seen = [0_u8; HTTP2_PREFACE.len()];
    loop {
        let count = stream.socket().peek(&mut seen).await?;
        // A peek does not reveal that the client closed its side after a few bytes; the deadline
        // then ends the wait.
        let seen = seen.get(..count).unwrap_or_default();
        let prefaces = [&HTTP2_PREFACE[..], PREFACE, SIGNATURE, SIGNATURE_V1];
        match seen {
            [] => return Err(io::ErrorKind::UnexpectedEof.into()),
            [0, ..] => return Ok(Protocol::Postgres),
            [0x16, ..] => return Ok(Protocol::Tls),
            _ if seen == HTTP2_PREFACE => return Ok(Protocol::Http2),
            _ if seen.starts_with(PREFACE) => return Ok(Protocol::Stream),
            _ if seen.starts_with(SIGNATURE) => return Ok(Protocol::ProxyV2),
            _ if seen.starts_with(SIGNATURE_V1) => return Ok(Protocol::ProxyV1),
            [first, ..] if !prefaces.iter().any(|preface| preface.starts_with(seen)) => {
                return Ok(Protocol::Unknown(*first));
            }
            _ => {}
        }
        tokio::time::sleep(PREFACE_RECHECK).await;
    }
}

async fn dispatch(
    connection: Connection,
    protocol: Protocol,
    accepts: Accepts,
    destinations: Destinations,
    deadline: Duration,
) {
    let Connection { mut stream, peer, slot } = connection;
    match (protocol, accepts) {
        (Protocol::Http2, Accepts::Both | Accepts::Rpc) => {
            // From here on the client waits for the node, so it does not count as idle.
            let _busy = slot.activity().busy();
            let own = tokio::time::timeout(deadline, destinations.rpc_slots.acquire());
            let Ok(own) = own.await else {
                return warn!(%peer, "RPC connection refused: every slot has a call in progress");
            };
            if destinations.rpc.send(Ok(Evictable::new(stream, own))).await.is_err() {
                debug!(%peer, "RPC connection refused: the node is stopping");
            }
        }
        (Protocol::Stream, Accepts::Both | Accepts::Rpc) => {
            if destinations.streams.send((stream, slot)).await.is_err() {
                debug!(%peer, "stream refused: the node is stopping");
            }
        }
        (Protocol::Postgres, Accepts::Both | Accepts::Sql) => {
            destinations.sql.serve(stream, peer, slot).await;
        }
        (Protocol::Postgres, Accepts::Rpc) => {
            let text = "this address serves RPC between nodes, not SQL; use the SQL address";
            let rejected = slot.until_evicted(reject(&mut stream, "08004", text)).await;
            if let Some(Err(error)) = rejected {
                debug!(%peer, %error, "SQL client on the RPC address disconnected");
            }
        }
        (Protocol::Http2 | Protocol::Stream, Accepts::Sql) => {
            warn!(%peer, "RPC connection refused: this address serves only SQL");
        }
        (Protocol::Retire, _) => destinations.sql.retire_proxy(peer.client.ip()),
        (Protocol::ProxyV1 | Protocol::ProxyV2, _) if peer.proxy.is_some() => {
            warn!(%peer, "connection refused: a second PROXY header follows the first");
        }
        (Protocol::ProxyV1, _) => {
            warn!(%peer, "connection refused: PROXY protocol v1; have the proxy send v2");
        }
        (Protocol::ProxyV2, _) => {
            warn!(
                %peer,
                "connection refused: PROXY header from an address that is not in \
                 server.proxy_protocol.trusted_cidrs"
            );
        }
        (Protocol::Tls, _) => {
            warn!(%peer, "TLS connection refused: this node runs with --insecure");
        }
        (Protocol::Unknown(byte), Accepts::Both | Accepts::Sql) => {
            warn!(%peer, "first byte {byte:#04x} belongs to no known protocol");
            // Most likely a startup packet with an invalid length, which the SQL handler reports to
            // the client.
            destinations.sql.serve(stream, peer, slot).await;
        }
        (Protocol::Unknown(byte), Accepts::Rpc) => {
            warn!(%peer, "connection refused: first byte {byte:#04x} belongs to no known protocol");
        }
    }
}

#[cfg(test)]
mod tests {
    use crdb_testkit::Timeout;
    use parking_lot::Mutex;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpStream;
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
        let destinations = Destinations { rpc, rpc_slots, streams, sql };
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
        tokio::time::sleep(PREFACE_RECHECK * 3).await;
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
}
