//! Opens streams and makes single gRPC calls to peers, trying each address that a host name
//! resolves to. See [`names`](super::names) for name resolution.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use crdb_keys::NodeId;
use crdb_proto::admin::admin_client::AdminClient;
use crdb_proto::peer::peer_client::PeerClient;
use crdb_proto::peer::{StreamKind, StreamOffer};
use tonic::transport::Channel;
use tonic::{Code, Status};

pub(super) use super::names::resolve;
use super::{AddressBook, Identity, framing, hello};
use crate::limits::Limits;
use crate::net::dialer::Dialer;
use crate::net::stream::NetStream;
use crate::security::Credentials;

/// The dialer and the limits of a node's connections to its peers. It is cheap to clone.
#[derive(Clone, Debug)]
pub struct PeerDialer {
    connections: Dialer,
    limits: Arc<Limits>,
}

impl PeerDialer {
    pub(crate) fn new(limits: &Limits, credentials: Option<Arc<Credentials>>) -> Self {
        Self { connections: Dialer::for_peers(limits, credentials), limits: Arc::new(*limits) }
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
    target: SocketAddr,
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
    let peer = book.peer_address(node).ok_or_else(|| format!("no address of {node} is known"))?;
    let hello = Some(hello::hello(own, node, &peer.store_uuid));
    let offer = StreamOffer { hello, kind: kind.into() };
    let mut last_error = format!("{} resolves to no address", peer.address);
    for target in resolve(&peer.address, &dialer.limits).await? {
        match offer_stream(&peer.address, target, &offer, own, dialer).await {
            Ok(stream) => return Ok(stream),
            Err(error) => last_error = error,
        }
    }
    Err(last_error)
}

async fn offer_stream(
    address: &str,
    target: SocketAddr,
    offer: &StreamOffer,
    own: &Identity,
    dialer: &PeerDialer,
) -> Result<NetStream, String> {
    let connected = dialer.connections.stream(address, target).await;
    let mut stream = connected.map_err(|error| format!("{target}: {error}"))?;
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

async fn connect(
    address: &str,
    target: SocketAddr,
    dialer: &PeerDialer,
) -> Result<Channel, String> {
    let connected = dialer.connections.channel_to(address, &target.to_string()).await;
    connected.map_err(|error| format!("{target}: {error}"))
}

/// Opens a client of the peer service at the first reachable address that `address` resolves to.
pub async fn dial_any(address: &str, dialer: &PeerDialer) -> Result<PeerClient<Channel>, String> {
    let mut last_error = format!("{address} resolves to no address");
    for target in resolve(address, &dialer.limits).await? {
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
    for target in resolve(address, &dialer.limits).await.map_err(Status::unavailable)? {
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
    let targets = resolve(address, &dialer.limits).await.map_err(Status::unavailable)?;
    let calls = targets.into_iter().map(|target| async move {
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
    call: impl Fn(PeerClient<Channel>) -> F,
) -> Result<T, Status>
where
    F: Future<Output = Result<tonic::Response<T>, Status>>,
{
    let mut last_error = Status::unavailable(format!("{address} resolves to no address"));
    for target in resolve(address, &dialer.limits).await.map_err(Status::unavailable)? {
        let answer = match dial(address, target, dialer).await {
            Ok(client) => tokio::time::timeout(dialer.limits.call_timeout, call(client)).await,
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

fn timed_out(target: SocketAddr) -> Status {
    Status::new(Code::DeadlineExceeded, format!("{target} did not answer"))
}
