//! The accept loop, which detects each connection's protocol from its first bytes.
//!
//! A gRPC client opens with [`HTTP2_PREFACE`], a peer's stream with [`PREFACE`], and a TLS client
//! with 0x16. A PostgreSQL client opens with the length of its startup packet, whose high byte is
//! zero because the packet has at most 10,000 bytes. The bytes are only peeked at, so the
//! protocol's handler reads the whole stream. A secure node completes the TLS handshake here, and
//! refuses RPC in plain text. SQL and HTTP refuse it themselves, in their own protocol.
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

use crdb_tls::Protocol as Alpn;
use socket2::{SockRef, TcpKeepalive};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tracing::{debug, warn};

use super::caller::Principal;
use super::evictable::Evictable;
use super::negotiate::{PEEK_RECHECK, TLS_HANDSHAKE, TlsAcceptor, refuse_http2, wants_tls};
use super::proxy_protocol::{self, Header, SIGNATURE, SIGNATURE_V1};
use super::reject::{reject, reject_now};
use super::slots::{Slot, Slots};
use super::stream::NetStream;
use crate::limits::Limits;
use crate::log_limit::warn_of_refusal;
use crate::peer::framing::PREFACE;

/// The connection preface of every HTTP/2 client.
const HTTP2_PREFACE: &[u8; 24] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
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
    /// The acceptor of a secure node.
    pub tls: Option<TlsAcceptor>,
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
    while let Some((socket, peer, slot)) =
        stop.run_until_cancelled(accept(&listener, &accept_limits.slots)).await
    {
        let destinations = destinations.clone();
        let stop = stop.clone();
        tasks.spawn(async move {
            let open = open(socket, peer, slot, accepts, &destinations, deadline);
            match stop.run_until_cancelled(open).await {
                Some(Ok((connection, protocol))) => {
                    dispatch(connection, protocol, accepts, destinations, deadline).await;
                }
                Some(Err(error)) => {
                    debug!(%peer, %error, "connection closed before its protocol was detected");
                }
                None => {}
            }
        });
    }
}

/// Detects a connection's protocol and starts TLS, within one deadline.
async fn open(
    mut socket: TcpStream,
    remote: SocketAddr,
    slot: Slot,
    accepts: Accepts,
    destinations: &Destinations,
    deadline: Duration,
) -> io::Result<(Connection, Protocol)> {
    let evicted = || io::Error::other("evicted to free a slot");
    let mut expired = pin!(tokio::time::sleep(deadline));
    let identify = identify(&mut socket, remote, destinations.sql.as_ref(), &mut expired);
    let Some(identified) = slot.until_evicted(identify).await else {
        if accepts != Accepts::Rpc {
            // It is most likely a SQL client in a burst.
            reject_now(&mut NetStream::new(socket), "53300", "sorry, too many clients already");
        }
        return Err(evicted());
    };
    let (protocol, peer) = identified?;
    let Some(tls) = &destinations.tls else {
        return Ok((Connection { stream: NetStream::new(socket), peer, slot }, protocol));
    };
    let start = with_deadline(&mut expired, start_tls(socket, peer, protocol, accepts, tls));
    let (stream, protocol) = slot.until_evicted(start).await.ok_or_else(evicted)??;
    Ok((Connection { stream, peer, slot }, protocol))
}

/// Runs the handshake of a client that wants TLS, and returns the protocol inside it.
async fn start_tls(
    mut socket: TcpStream,
    peer: RemoteAddress,
    protocol: Protocol,
    accepts: Accepts,
    tls: &TlsAcceptor,
) -> io::Result<(NetStream, Protocol)> {
    let allowed: &[Alpn] = match protocol {
        Protocol::Tls if accepts == Accepts::Sql => &[Alpn::Postgres],
        Protocol::Tls => &[Alpn::Grpc, Alpn::Peer, Alpn::Postgres],
        Protocol::Postgres if wants_tls(&mut socket).await? => &[Alpn::Postgres],
        Protocol::Http2 | Protocol::Stream if !tls.credentials.config.accept_insecure_peers => {
            if tls.credentials.may_warn() {
                warn!(%peer, "RPC connection refused: it is in plain text, and this node is secure");
            }
            if protocol == Protocol::Http2 {
                refuse_http2(&mut NetStream::new(socket)).await?;
            }
            return Err(io::ErrorKind::PermissionDenied.into());
        }
        _ => return Ok((NetStream::new(socket), protocol)),
    };
    match tls.accept(socket, peer.client, allowed).await? {
        (stream, Alpn::Postgres) => Ok((stream, Protocol::Postgres)),
        (stream, Alpn::Grpc) => Ok((stream, Protocol::Http2)),
        (stream, Alpn::Peer) if Principal::of(&stream).is_peer() => Ok((stream, Protocol::Stream)),
        (stream, Alpn::Peer | Alpn::Http) => {
            if tls.credentials.may_warn() {
                let principal = Principal::of(&stream);
                warn!(%peer, user = ?principal.name(), "stream refused: not a node certificate");
            }
            Err(io::ErrorKind::PermissionDenied.into())
        }
    }
}

/// Accepts the next connection and waits for a slot for it. Later connections wait in the kernel's
/// backlog.
pub(crate) async fn accept(
    listener: &TcpListener,
    slots: &Arc<Slots>,
) -> (TcpStream, SocketAddr, Slot) {
    loop {
        match listener.accept().await {
            Ok((socket, peer)) => return (socket, peer, slots.acquire().await),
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

/// Detects a connection's protocol and client address, unless `expired` comes first.
async fn identify(
    stream: &mut TcpStream,
    remote: SocketAddr,
    sql: &dyn SqlHandler,
    mut expired: impl Future<Output = ()> + Unpin,
) -> io::Result<(Protocol, RemoteAddress)> {
    stream.set_nodelay(true)?;
    let keepalive = TcpKeepalive::new().with_time(KEEPALIVE).with_interval(KEEPALIVE_INTERVAL);
    SockRef::from(&*stream).set_tcp_keepalive(&keepalive)?;
    let protocol = with_deadline(&mut expired, detect_protocol(stream)).await?;
    if protocol != Protocol::ProxyV2 || !sql.trusts_proxy(remote.ip()) {
        return Ok((protocol, RemoteAddress { client: remote, proxy: None }));
    }
    let header = with_deadline(&mut expired, proxy_protocol::read(stream)).await.inspect_err(|error| {
        warn_of_refusal!(peer = %remote, %error, "connection refused: truncated or malformed PROXY header");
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

async fn detect_protocol(stream: &TcpStream) -> io::Result<Protocol> {
    let mut seen = [0_u8; HTTP2_PREFACE.len()];
    loop {
        let count = stream.peek(&mut seen).await?;
        // A peek does not reveal that the client closed its side after a few bytes; the deadline
        // then ends the wait.
        let seen = seen.get(..count).unwrap_or_default();
        let prefaces = [&HTTP2_PREFACE[..], PREFACE, SIGNATURE, SIGNATURE_V1];
        match seen {
            [] => return Err(io::ErrorKind::UnexpectedEof.into()),
            [0, ..] => return Ok(Protocol::Postgres),
            [TLS_HANDSHAKE, ..] => return Ok(Protocol::Tls),
            _ if seen == HTTP2_PREFACE => return Ok(Protocol::Http2),
            _ if seen.starts_with(PREFACE) => return Ok(Protocol::Stream),
            _ if seen.starts_with(SIGNATURE) => return Ok(Protocol::ProxyV2),
            _ if seen.starts_with(SIGNATURE_V1) => return Ok(Protocol::ProxyV1),
            [first, ..] if !prefaces.iter().any(|preface| preface.starts_with(seen)) => {
                return Ok(Protocol::Unknown(*first));
            }
            _ => {}
        }
        tokio::time::sleep(PEEK_RECHECK).await;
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
                warn_of_refusal!(%peer, "RPC connection refused: every slot has a call in progress");
                return;
            };
            if destinations.rpc.send(Ok(Evictable::new(stream, own, peer.client))).await.is_err() {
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
            warn_of_refusal!(%peer, "RPC connection refused: this address serves only SQL");
        }
        (Protocol::Retire, _) => destinations.sql.retire_proxy(peer.client.ip()),
        (Protocol::ProxyV1 | Protocol::ProxyV2, _) if peer.proxy.is_some() => {
            warn_of_refusal!(%peer, "connection refused: a second PROXY header follows the first");
        }
        (Protocol::ProxyV1, _) => {
            warn_of_refusal!(%peer, "connection refused: PROXY protocol v1; have the proxy send v2");
        }
        (Protocol::ProxyV2, _) => {
            warn_of_refusal!(
                %peer,
                "connection refused: PROXY header from an address that is not in \
                 server.proxy_protocol.trusted_cidrs"
            );
        }
        (Protocol::Tls, _) => {
            warn_of_refusal!(%peer, "TLS connection refused: this node runs with --insecure");
        }
        (Protocol::Unknown(byte), Accepts::Both | Accepts::Sql) => {
            warn_of_refusal!(%peer, "first byte {byte:#04x} belongs to no known protocol");
            // Most likely a startup packet with an invalid length, which the SQL handler reports to
            // the client.
            destinations.sql.serve(stream, peer, slot).await;
        }
        (Protocol::Unknown(byte), Accepts::Rpc) => {
            warn_of_refusal!(%peer, "connection refused: first byte {byte:#04x} belongs to no known protocol");
        }
    }
}

#[cfg(test)]
mod tests;
