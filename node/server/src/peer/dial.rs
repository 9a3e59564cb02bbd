//! Opens streams and makes single gRPC calls to peers, trying each address that a host name
//! resolves to. See [`names`](super::names) for name resolution. While the link to a peer is
//! faulty, all of them take its [tunnel](super::tunnel) instead.

use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use crdb_keys::NodeId;
use crdb_proto::admin::admin_client::AdminClient;
use crdb_proto::peer::peer_client::PeerClient;
use crdb_proto::peer::{StreamKind, StreamOffer};
use parking_lot::Mutex;
use tokio::sync::broadcast;
use tonic::transport::Channel;
use tonic::{Code, Status};

pub(super) use super::names::resolve;
use super::{AddressBook, Identity, framing, hello};
use crate::limits::Limits;
use crate::net::dialer::{Dialer, Tunnel};
use crate::net::stream::NetStream;
use crate::security::Credentials;

/// The dialer and the limits of a node's connections to its peers. It is cheap to clone.
#[derive(Clone, Debug)]
pub struct PeerDialer {
    pub(super) connections: Dialer,
    limits: Arc<Limits>,
    /// The advertised address and the tunnel of each peer that has a relay.
    tunnels: Arc<Mutex<HashMap<NodeId, (String, Tunnel)>>>,
    /// The addresses to which a connection has just failed.
    failures: broadcast::Sender<String>,
}

/// The failed connections that a subscriber may lag behind. One that it misses recurs.
const FAILURES_QUEUED: usize = 64;

/// One way to a peer: an IP address, or its advertised address behind a tunnel.
struct Target {
    name: String,
    dialer: Dialer,
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)
    }
}

impl PeerDialer {
    pub(crate) fn new(limits: &Limits, credentials: Option<Arc<Credentials>>) -> Self {
        Self {
            connections: Dialer::for_peers(limits, credentials),
            limits: Arc::new(*limits),
            tunnels: Arc::default(),
            failures: broadcast::Sender::new(FAILURES_QUEUED),
        }
    }

    /// Makes the dialer follow `redirects`.
    pub(crate) fn redirected(self, redirects: crate::Redirects) -> Self {
        Self { connections: self.connections.redirected(redirects), ..self }
    }

    /// Returns a dialer that takes no tunnel.
    pub(super) fn direct(&self) -> Self {
        Self { tunnels: Arc::default(), ..self.clone() }
    }

    /// Sets or removes the tunnel of new connections to `peer`, which has the given address.
    pub(super) fn set_tunnel(&self, peer: NodeId, tunnel: Option<(String, Tunnel)>) {
        let mut tunnels = self.tunnels.lock();
        tunnels.remove(&peer);
        tunnels.extend(tunnel.map(|it| (peer, it)));
    }

    pub(crate) fn has_tunnel(&self, peer: NodeId) -> bool {
        self.tunnels.lock().contains_key(&peer)
    }

    /// Subscribes to the addresses to which connections fail.
    pub(super) fn failures(&self) -> broadcast::Receiver<String> {
        self.failures.subscribe()
    }

    pub(super) fn record_failure(&self, address: &str, error: String) -> String {
        drop(self.failures.send(address.to_owned()));
        error
    }

    async fn targets(&self, address: &str) -> Result<Vec<Target>, String> {
        let dialer = || self.connections.clone();
        let tunnel = self.tunnels.lock().values().find(|it| it.0 == address).cloned();
        if let Some((name, tunnel)) = tunnel {
            return Ok(vec![Target { name, dialer: dialer().through(tunnel) }]);
        }
        let resolved = resolve(address, &self.limits).await?.into_iter();
        Ok(resolved.map(|it| Target { name: it.to_string(), dialer: dialer() }).collect())
    }

    /// Opens a socket, without TLS, to the first address of `address` that accepts it.
    pub(super) async fn open_socket(&self, address: &str) -> Result<tokio::net::TcpStream, String> {
        let mut last_error = format!("{address} resolves to no address");
        for target in self.targets(address).await? {
            match target.dialer.open_socket(&target.name).await {
                Ok(socket) => return Ok(socket),
                Err(error) => last_error = format!("{target}: {error}"),
            }
        }
        Err(self.record_failure(address, last_error))
    }

    pub(super) fn limits(&self) -> &Limits {
        &self.limits
    }

    /// See [`Dialer::certificate_generation`].
    pub(super) fn certificate_generation(&self) -> u64 {
        self.connections.certificate_generation()
    }
}

/// Opens a client of the peer service at `target`, one of the IP addresses of `address`.
async fn dial(
    address: &str,
    target: &Target,
    dialer: &PeerDialer,
) -> Result<PeerClient<Channel>, String> {
    Ok(PeerClient::new(connect(address, target, dialer).await?)
        .max_decoding_message_size(dialer.limits.message_bytes_max)
        .max_encoding_message_size(dialer.limits.message_bytes_max))
}

/// Opens a stream to the first address of `node` that accepts it; otherwise returns the last error.
pub(super) async fn open_stream(
    node: NodeId,
    kind: StreamKind,
    own: &Identity,
    book: &dyn AddressBook,
    dialer: &PeerDialer,
) -> Result<NetStream, String> {
    let offer = StreamOffer { kind: kind.into(), ..StreamOffer::default() };
    open_stream_with(node, offer, own, book, dialer).await
}

/// Like [`open_stream`], with an offer that lacks only its hello.
pub(super) async fn open_stream_with(
    node: NodeId,
    offer: StreamOffer,
    own: &Identity,
    book: &dyn AddressBook,
    dialer: &PeerDialer,
) -> Result<NetStream, String> {
    let peer = book.peer_address(node).ok_or_else(|| format!("no address of {node} is known"))?;
    let hello = Some(hello::hello(own, node, &peer.store_uuid));
    let offer = StreamOffer { hello, ..offer };
    let mut last_error = format!("{} resolves to no address", peer.address);
    for target in &dialer.targets(&peer.address).await? {
        match offer_stream(&peer.address, target, &offer, own, dialer).await {
            Ok(stream) => return Ok(stream),
            Err(error) => last_error = error,
        }
    }
    Err(last_error)
}

async fn offer_stream(
    address: &str,
    target: &Target,
    offer: &StreamOffer,
    own: &Identity,
    dialer: &PeerDialer,
) -> Result<NetStream, String> {
    let connected = target.dialer.stream(address, &target.name).await;
    let mut stream =
        connected.map_err(|error| dialer.record_failure(address, format!("{target}: {error}")))?;
    let failed = |error: std::io::Error| format!("{target}: {error}");
    let answer =
        tokio::time::timeout(dialer.limits.call_timeout, framing::offer(&mut stream, offer)).await;
    let answer = answer.map_err(|_| format!("{target} did not answer"))?.map_err(failed)?;
    if !answer.accepted {
        return Err(format!("{target} refused: {}", answer.refusal));
    }
    let version = hello::negotiate(own.version.get(), answer.versions)
        .map_err(|error| format!("{target} has no version in common with this node: {error}"))?;
    tracing::debug!(%target, %version, "opened a stream");
    Ok(stream)
}

async fn connect(address: &str, target: &Target, dialer: &PeerDialer) -> Result<Channel, String> {
    let connected = target.dialer.channel_to(address, &target.name).await;
    connected.map_err(|error| dialer.record_failure(address, format!("{target}: {error}")))
}

/// Opens a client of the peer service at the first reachable address that `address` resolves to.
pub async fn dial_any(address: &str, dialer: &PeerDialer) -> Result<PeerClient<Channel>, String> {
    let mut last_error = format!("{address} resolves to no address");
    for target in &dialer.targets(address).await? {
        match dial(address, target, dialer).await {
            Ok(client) => return Ok(client),
            Err(error) => last_error = error,
        }
    }
    Err(last_error)
}

/// Makes one call to the admin service on a new connection.
pub async fn admin_call<T, F>(
    address: &str,
    dialer: &PeerDialer,
    call: impl FnOnce(AdminClient<Channel>) -> F + Send,
) -> Result<T, Status>
where
    F: Future<Output = Result<tonic::Response<T>, Status>> + Send,
{
    let mut last_error = format!("{address} resolves to no address");
    let mut channel = None;
    for target in &dialer.targets(address).await.map_err(Status::unavailable)? {
        match connect(address, target, dialer).await {
            Ok(connected) => channel = channel.or(Some(connected)),
            Err(error) => last_error = error,
        }
    }
    let channel = channel.ok_or_else(|| Status::unavailable(last_error))?;
    match tokio::time::timeout(dialer.limits.call_timeout, call(AdminClient::new(channel))).await {
        Ok(answer) => answer.map(tonic::Response::into_inner),
        Err(_) => Err(Status::new(Code::DeadlineExceeded, format!("{address} did not answer"))),
    }
}

/// Makes one call to the peer service on a new connection.
pub async fn call_once<T, F>(
    address: &str,
    dialer: &PeerDialer,
    call: impl FnOnce(PeerClient<Channel>) -> F + Send,
) -> Result<T, Status>
where
    F: Future<Output = Result<tonic::Response<T>, Status>> + Send,
{
    let client = dial_any(address, dialer).await.map_err(Status::unavailable)?;
    match tokio::time::timeout(dialer.limits.call_timeout, call(client)).await {
        Ok(answer) => answer.map(tonic::Response::into_inner),
        Err(_) => Err(Status::new(Code::DeadlineExceeded, format!("{address} did not answer"))),
    }
}

/// Makes the same call concurrently to each address that `address` resolves to, on new connections.
/// `timeout` covers both connecting and the call.
pub async fn call_each<T, F>(
    address: &str,
    dialer: &PeerDialer,
    timeout: Duration,
    call: impl Fn(PeerClient<Channel>) -> F,
) -> Result<Vec<Result<T, Status>>, Status>
where
    F: Future<Output = Result<tonic::Response<T>, Status>>,
{
    let call = &call;
    let targets = dialer.targets(address).await.map_err(Status::unavailable)?;
    let calls = targets.iter().map(|target| async move {
        let answer = async move {
            let client = dial(address, target, dialer).await.map_err(Status::unavailable)?;
            call(client).await.map(tonic::Response::into_inner)
        };
        let answer = tokio::time::timeout(timeout, answer).await;
        answer.unwrap_or_else(|_| Err(timed_out(target)))
    });
    Ok(futures::future::join_all(calls).await)
}

/// Tries a call on each address that `address` resolves to, until one succeeds. Fails with the last
/// error of a call, or else with the last connection error.
pub async fn call_any<T, F>(
    address: &str,
    dialer: &PeerDialer,
    timeout: Duration,
    call: impl Fn(PeerClient<Channel>) -> F,
) -> Result<T, Status>
where
    F: Future<Output = Result<tonic::Response<T>, Status>>,
{
    let mut last_error = Status::unavailable(format!("{address} resolves to no address"));
    for target in &dialer.targets(address).await.map_err(Status::unavailable)? {
        let answer = match dial(address, target, dialer).await {
            Ok(client) => tokio::time::timeout(timeout, call(client)).await,
            // A connection error must not replace the more informative error of a call.
            Err(error) if last_error.code() == Code::Unavailable => {
                last_error = Status::unavailable(error);
                continue;
            }
            Err(_) => continue,
        };
        match answer {
            Ok(Ok(answer)) => return Ok(answer.into_inner()),
            Ok(Err(status)) => last_error = status,
            Err(_) => last_error = timed_out(target),
        }
    }
    Err(last_error)
}

fn timed_out(target: &Target) -> Status {
    Status::new(Code::DeadlineExceeded, format!("{target} did not answer"))
}
