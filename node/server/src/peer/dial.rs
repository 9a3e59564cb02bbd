//! Connections to peers.
//!
//! Every address that a name stands for is tried; see [`names`](super::names) for how it is looked
//! up.

use std::net::SocketAddr;
use std::time::Duration;

use crdb_keys::NodeId;
use crdb_proto::admin::admin_client::AdminClient;
use crdb_proto::peer::peer_client::PeerClient;
use crdb_proto::peer::{StreamKind, StreamOffer};
use tokio::net::TcpStream;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Status};

pub(super) use super::names::resolve;
use super::{AddressBook, Identity, framing, hello};
use crate::limits::Limits;

/// Connects to one address.
pub(crate) async fn dial(
    target: SocketAddr,
    limits: &Limits,
) -> Result<PeerClient<Channel>, String> {
    Ok(PeerClient::new(connect(target, limits).await?)
        .max_decoding_message_size(limits.message_bytes_max)
        .max_encoding_message_size(limits.message_bytes_max))
}

/// Opens a stream to `node`, at the first of its addresses that accepts; fails with the last
/// problem.
pub(super) async fn open_stream(
    node: NodeId,
    kind: StreamKind,
    own: &Identity,
    book: &dyn AddressBook,
    limits: &Limits,
) -> Result<TcpStream, String> {
    let peer = book.peer_address(node).ok_or_else(|| format!("no address of {node} is known"))?;
    let hello = Some(hello::hello(own, node, &peer.store_uuid));
    let offer = StreamOffer { hello, kind: kind.into() };
    let mut problem = format!("{} resolves to no address", peer.address);
    for target in resolve(&peer.address, limits).await? {
        match offer_stream(target, &offer, limits).await {
            Ok(stream) => return Ok(stream),
            Err(error) => problem = error,
        }
    }
    Err(problem)
}

async fn offer_stream(
    target: SocketAddr,
    offer: &StreamOffer,
    limits: &Limits,
) -> Result<TcpStream, String> {
    let connected = Dialer::for_peers(limits).stream(target).await;
    let mut stream = connected.map_err(|error| format!("{target}: {error}"))?;
    let failed = |error: std::io::Error| format!("{target}: {error}");
    let answer = tokio::time::timeout(patience, answer).await;
        answer.unwrap_or_else(|_| Err(no_answer(target)))
    });
    Ok(futures::future::join_all(calls).await)
}

/// Makes a call on the addresses that `address` stands for, one after another until one succeeds.
/// Fails with the last refusal, else with the reason why none could be reached.
pub async fn call_any<T, F>(
    address: &str,
    limits: &Limits,
    call: impl Fn(PeerClient<Channel>) -> F,
) -> Result<T, Status>
where
    F: Future<Output = Result<tonic::Response<T>, Status>>,
{
    let mut problem = Status::unavailable(format!("{address} resolves to no address"));
    for target in resolve(address, limits).await.map_err(Status::unavailable)? {
        let answer = match dial(target, limits).await {
            Ok(client) => tokio::time::timeout(limits.call_timeout, call(client)).await,
            // A refusal says more than silence.
            Err(error) if problem.code() == Code::Unavailable => {
                problem = Status::unavailable(error);
                continue;
            }
            Err(_) => continue,
        };
        match answer {
            Ok(Ok(answer)) => return Ok(answer.into_inner()),
            Ok(Err(status)) => problem = status,
            Err(_) => problem = no_answer(target),
        }
    }
    Err(problem)
}

fn no_answer(target: SocketAddr) -> Status {
    Status::new(Code::DeadlineExceeded, format!("{target} did not answer"))
}

/// The innermost reason of an error, which the outer ones only wrap.
fn root_cause(error: &dyn std::error::Error) -> String {
    let mut innermost = error;
    while let Some(source) = innermost.source() {
        innermost = source;
    }
    innermost.to_string()
}
