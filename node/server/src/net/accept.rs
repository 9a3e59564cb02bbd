//! Accepts connections and tells by their first bytes what they speak.
//!
//! A gRPC client opens with [`HTTP2_PREFACE`]; a PostgreSQL client opens with the length of its
//! first packet, whose high byte is zero because that packet is at most 10,000 bytes long; a TLS
//! client opens with 0x16, a peer's stream with [`PREFACE`]. The bytes are only peeked at: the task
//! that takes the connection sees all of it.
//!
//! A trusted proxy may put one PROXY header in front, which is consumed; the same rules then apply
//! to the bytes behind it. With a header of its own, the proxy retires the sessions that it relays.
//!
//! A connection has [`AcceptLimits::deadline`] to name its protocol, and holds one of [`AcceptLimits::slots`]
//! meanwhile. A SQL session keeps that slot, a gRPC connection exchanges it for one of its own, and
//! a peer's stream returns it once its offer is answered. There are more slots than sessions, so no
//! kind of client keeps another kind out.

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

/// What every HTTP/2 client sends first.
const HTTP2_PREFACE: &[u8; 24] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// Pause before a preface that has come in part is looked at again.
const PREFACE_RECHECK: Duration = Duration::from_millis(10);
/// A connection is probed after this much silence, so that clients that vanished are noticed.
const KEEPALIVE: Duration = Duration::from_secs(30);
/// Pause between two probes.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);
/// Pause after the kernel refused a connection, for want of file descriptors most likely.
const ACCEPT_RETRY: Duration = Duration::from_millis(100);

/// The limits that the RPC and SQL listeners share.
#[derive(Clone, Debug)]
pub(crate) struct AcceptLimits {
    /// Timeout for a client to name its protocol.
    pub deadline: Duration,
    /// Slots for SQL sessions and for connections that have not named their protocol. Sharing them
    /// lets a burst of clients connect first and speak later, as long as sessions are free.
    pub slots: Arc<Slots>,
}

impl AcceptLimits {
    pub(crate) fn new(slots: usize, limits: &Limits) -> Self {
        Self { deadline: limits.handshake_timeout, slots: Slots::new(slots, limits) }
    }
}

/// What a listener takes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Accepts {
    /// RPC and SQL.
    Both,
    /// RPC alone; SQL has a listener of its own.
    Rpc,
    /// SQL alone.
    Sql,
}

/// Where connections go.
#[derive(Clone)]
pub(crate) struct Destinations {
    /// Connections that speak HTTP/2; full when the RPC server is overloaded, which delays accept.
    pub rpc: mpsc::Sender<io::Result<Evictable>>,
    /// Slots for those connections.
    pub rpc_slots: Arc<Slots>,
    /// Streams of raft and key-value batches.
    pub streams: mpsc::Sender<(NetStream, Slot)>,
    /// Takes a connection of a PostgreSQL client; runs it to its end.
    pub sql: Arc<dyn SqlHandler>,
}

/// The other end of a connection.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RemoteAddress {
    /// The client, as the socket or a PROXY header names it.
    pub client: SocketAddr,
    /// The proxy that sent the header.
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

/// Runs connections of PostgreSQL clients.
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
    bounds: AcceptLimits,
    destinations: Destinations,
    tasks: TaskTracker,
    stop: CancellationToken,
) {
    let deadline = bounds.deadline;
    while let Some((mut stream, peer, slot)) =
        stop.run_until_cancelled(accept(&listener, &bounds.slots)).await
    {
        let destinations = destinations.clone();
        let stop = stop.clone();
        tasks.spawn(async move {
            let sql = destinations.sql.as_ref();
            let identify = slot.until_evicted(identify(&mut stream, peer, sql, deadline));
            let Some(identified) = stop.run_until_cancelled(identify).await else { return };
            match identified {
                Some(Ok((opening, peer))) => {
                    let connection = Connection { stream, peer, slot };
                    dispatch(connection, opening, accepts, destinations, deadline).await;
                }
                Some(Err(error)) => {
                    debug!(%peer, %error, "connection closed before it said anything");
                }
                None => {
                    debug!(%peer, "silent connection closed to make room");
                    if accepts != Accepts::Rpc {
                        // It is most likely a SQL client in a burst.
                        reject_now(&stream, "53300", "sorry, too many clients already");
                    }
                }
            }
        });
    }
}

/// Accepts the next connection, and waits for its slot. Others wait in the kernel's queue.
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

/// What a connection's first bytes say.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Opening {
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

/// Finds out what a connection speaks and whose it is, all within one deadline.
async fn identify(
    stream: &mut NetStream,
    remote: SocketAddr,
    sql: &dyn SqlHandler,
    deadline: Duration,
) -> io::Result<(Opening, RemoteAddress)> {
    stream.socket().set_nodelay(true)?;
    let keepalive = TcpKeepalive::new().with_time(KEEPALIVE).with_interval(KEEPALIVE_INTERVAL);
    SockRef::from(stream.socket()).set_tcp_keepalive(&keepalive)?;
    let mut expired = pin!(tokio::time::sleep(deadline));
    let opening = before(&mut expired, first_bytes(stream)).await?;
    if opening != Opening::ProxyV2 || !sql.trusts_proxy(remote.ip()) {
        return Ok((opening, RemoteAddress { client: remote, proxy: None }));
    }
    let header = before(&mut expired, proxy_protocol::read(stream)).await.inspect_err(|error| {
        warn!(peer = %remote, %error, "connection refused: truncated or malformed PROXY header");
    })?;
    let proxy = Some(remote.ip());
    let Header::Client(client) = header else {
        return Ok((Opening::Retire, RemoteAddress { client: remote, proxy }));
    };
    let peer = RemoteAddress { client: client.unwrap_or(remote), proxy };
    Ok((before(&mut expired, first_bytes(stream)).await?, peer))
}

/// Runs `work` unless `expired` comes first.
async fn before<T>(
    expired: impl Future<Output = ()>,
    work: impl Future<Output = io::Result<T>>,
) -> io::Result<T> {
    tokio::select! {
        biased;
        outcome = work => outcome,
        () = expired => Err(io::ErrorKind::TimedOut.into()),
    }
}

async fn first_bytes(stream: &NetStream) -> io::Result<Opening> {
    let mut seen = [0_u8; HTTP2_PREFACE.len()];
    loop {
        let count = stream.socket().peek(&mut seen).await?;
        // Peeking does not say that the client has closed its side after some bytes: the deadline
        // ends the wait for the rest.
        let seen = seen.get(..count).unwrap_or_default();
        let openings = [&HTTP2_PREFACE[..], PREFACE, SIGNATURE, SIGNATURE_V1];
        match seen {
            [] => return Err(io::ErrorKind::UnexpectedEof.into()),
            [0, ..] => return Ok(Opening::Postgres),
            [0x16, ..] => return Ok(Opening::Tls),
            _ if seen == HTTP2_PREFACE => return Ok(Opening::Http2),
            _ if seen.starts_with(PREFACE) => return Ok(Opening::Stream),
            _ if seen.starts_with(SIGNATURE) => return Ok(Opening::ProxyV2),
            _ if seen.starts_with(SIGNATURE_V1) => return Ok(Opening::ProxyV1),
            [first, ..] if !openings.iter().any(|opening| opening.starts_with(seen)) => {
                return Ok(Opening::Unknown(*first));
            }
            _ => {}
        }
        tokio::time::sleep(PREFACE_RECHECK).await;
    }
}

async fn dispatch(
    connection: Connection,
    opening: Opening,
    accepts: Accepts,
    destinations: Destinations,
    deadline: Duration,
) {
    let Connection { mut stream, peer, slot } = connection;
    match (opening, accepts) {
        (Opening::Http2, Accepts::Both | Accepts::Rpc) => {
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
        (Opening::Stream, Accepts::Both | Accepts::Rpc) => {
            if destinations.streams.send((stream, slot)).await.is_err() {
                debug!(%peer, "stream refused: the node is stopping");
            }
        }
        (Opening::Postgres, Accepts::Both | Accepts::Sql) => {
            destinations.sql.serve(stream, peer, slot).await;
        }
        (Opening::Postgres, Accepts::Rpc) => {
            let text = "this address serves RPC between nodes, not SQL; use the SQL address";
            let rejected = slot.until_evicted(reject(&mut stream, "08004", text)).await;
            if let Some(Err(error)) = rejected {
                debug!(%peer, %error, "SQL client on the RPC address left");
            }
        }
        (Opening::Http2 | Opening::Stream, Accepts::Sql) => {
            warn!(%peer, "RPC connection refused: this address serves SQL alone");
        }
        (Opening::Retire, _) => destinations.sql.retire_proxy(peer.client.ip()),
        (Opening::ProxyV1 | Opening::ProxyV2, _) if peer.proxy.is_some() => {
            warn!(%peer, "connection refused: a second PROXY header follows the first");
        }
        (Opening::ProxyV1, _) => {
            warn!(%peer, "connection refused: PROXY protocol v1; have the proxy send v2");
        }
        (Opening::ProxyV2, _) => {
            warn!(
                %peer,
                "connection refused: PROXY header from an address that is not in \
                 server.proxy_protocol.trusted_cidrs"
            );
        }
        (Opening::Tls, _) => {
            warn!(%peer, "TLS connection refused: this node runs with --insecure");
        }
        (Opening::Unknown(byte), Accepts::Both | Accepts::Sql) => {
            warn!(%peer, "first byte {byte:#04x} belongs to no known protocol");
            // Most likely a startup packet with an impossible length: the SQL side says so.
            destinations.sql.serve(stream, peer, slot).await;
        }
        (Opening::Unknown(byte), Accepts::Rpc) => {
            warn!(%peer, "connection refused: first byte {byte:#04x} belongs to no known protocol");
        }
    }
}

#[cfg(test)]
mod tests {
    use parking_lot::Mutex;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpStream;
    use tokio::sync::Notify;

    use super::*;

    /// Keeps each connection's place until told to let it go.
    #[derive(Default)]
    struct Keeper {
        came: Mutex<Vec<SocketAddr>>,
        news: Notify,
        let_go: Notify,
    }

    impl SqlHandler for Keeper {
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
                self.came.lock().push(peer.client);
                self.news.notify_one();
                self.let_go.notified().await;
                drop(slot);
            })
        }
    }

    struct World {
        address: SocketAddr,
        keeper: Arc<Keeper>,
        rpc: mpsc::Receiver<io::Result<Evictable>>,
        tasks: TaskTracker,
        stop: CancellationToken,
    }

    async fn world(bounds: AcceptLimits) -> World {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let (rpc, incoming) = mpsc::channel(4);
        let keeper = Arc::new(Keeper::default());
        let (streams, _) = mpsc::channel(1);
        let (rpc_slots, sql) = (Slots::new(1, &Limits::default()), Arc::<Keeper>::clone(&keeper));
        let destinations = Destinations { rpc, rpc_slots, streams, sql };
        let (tasks, stop) = (TaskTracker::new(), CancellationToken::new());
        tasks.spawn(accept_loop(
            listener,
            Accepts::Both,
            bounds,
            destinations,
            tasks.clone(),
            stop.clone(),
        ));
        World { address, keeper, rpc: incoming, tasks, stop }
    }

    impl World {
        async fn say(&self, bytes: &[u8]) -> TcpStream {
            let mut stream = TcpStream::connect(self.address).await.unwrap();
            stream.write_all(bytes).await.unwrap();
            stream
        }

        async fn end(self) {
            self.stop.cancel();
            self.keeper.let_go.notify_waiters();
            self.tasks.close();
            tokio::time::timeout(Duration::from_secs(10), self.tasks.wait()).await.unwrap();
        }
    }

    async fn in_time<T>(what: impl Future<Output = T>) -> T {
        tokio::time::timeout(Duration::from_secs(10), what).await.unwrap()
    }

    fn bounds() -> AcceptLimits {
        AcceptLimits::new(8, &Limits::default())
    }

    #[tokio::test]
    async fn protocols_are_told_apart_however_the_bytes_arrive() {
        let mut world = world(bounds()).await;
        let mut slow = world.say(b"PRI * HT").await;
        tokio::time::sleep(PREFACE_RECHECK * 3).await;
        slow.write_all(b"TP/2.0\r\n\r\nSM\r\n\r\n and more").await.unwrap();
        let mut taken = in_time(world.rpc.recv()).await.unwrap().unwrap();
        // The task that takes the connection sees all of it.
        let mut sent = [0; 33];
        taken.read_exact(&mut sent).await.unwrap();
        assert_eq!(sent[..], [&HTTP2_PREFACE[..], b" and more"].concat());
        for opening in [&[0, 0, 0, 8][..], b"POST / HTTP/1.1\r\n", b"x"] {
            let client = world.say(opening).await;
            in_time(world.keeper.news.notified()).await;
            let last = world.keeper.came.lock().last().copied();
            assert_eq!(last, Some(client.local_addr().unwrap()), "{opening:?}");
            world.keeper.let_go.notify_one();
        }
        world.end().await;
    }

    #[tokio::test]
    async fn who_does_not_say_what_it_speaks_is_let_go() {
        let bounds = AcceptLimits { deadline: Duration::from_millis(50), ..bounds() };
        let world = world(bounds).await;
        for opening in [&b""[..], b"P", b"PRI * HTTP/2.0\r\n", &SIGNATURE[..5], SIGNATURE] {
            let mut client = world.say(opening).await;
            let mut answer = Vec::new();
            // A reset counts as closed.
            drop(in_time(client.read_to_end(&mut answer)).await);
            assert!(answer.is_empty(), "{opening:?}: {answer:?}");
        }
        assert!(world.keeper.came.lock().is_empty());
        world.end().await;
    }

    #[tokio::test]
    async fn silent_connections_make_room_long_before_their_deadline() {
        let world = world(AcceptLimits { deadline: Duration::from_secs(3_600), ..bounds() }).await;
        let mut silent = Vec::new();
        for _ in 0..24 {
            silent.push(world.say(b"").await);
        }
        let _client = world.say(&[0]).await;
        in_time(world.keeper.news.notified()).await;
        let mut farewell = Vec::new();
        in_time(silent[0].read_to_end(&mut farewell)).await.unwrap();
        assert!(String::from_utf8_lossy(&farewell).contains("C53300"), "{farewell:?}");
        world.end().await;
    }

    #[tokio::test]
    async fn an_idle_grpc_connection_fails_when_another_needs_its_slot() {
        let mut world = world(bounds()).await;
        let _first = world.say(HTTP2_PREFACE).await;
        let mut idle = in_time(world.rpc.recv()).await.unwrap().unwrap();
        let _second = world.say(HTTP2_PREFACE).await;
        let error = in_time(idle.read_to_end(&mut Vec::new())).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::ConnectionAborted);
        drop(idle);
        in_time(world.rpc.recv()).await.unwrap().unwrap();
        world.end().await;
    }

    #[tokio::test]
    async fn strangers_beyond_the_room_wait_until_another_has_said_who_it_is() {
        let world = world(AcceptLimits::new(1, &Limits::default())).await;
        let first = world.say(&[0]).await;
        in_time(world.keeper.news.notified()).await;
        let second = world.say(&[0]).await;
        let early = tokio::time::timeout(Duration::from_millis(100), world.keeper.news.notified());
        assert!(early.await.is_err(), "there was room for one only");
        world.keeper.let_go.notify_one();
        in_time(world.keeper.news.notified()).await;
        let expected = [&first, &second].map(|client| client.local_addr().unwrap());
        assert_eq!(*world.keeper.came.lock(), expected);
        world.end().await;
    }
}
