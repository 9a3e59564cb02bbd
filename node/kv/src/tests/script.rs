//! A transport with scripted replicas, and the batches that tests send to it.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use crdb_keys::NodeId;
use crdb_proto::kv::{
    BatchRequest, BatchResponse, Error, GetRequest, KeyValue, LockConflict, NotLeaseholder,
    PutRequest, PutResponse, RangeDescriptor, RangeMismatch, ReplicaDescriptor, Request, Response,
    ScanResponse, Unavailable, error, request, response,
};
use futures::future::BoxFuture;
use parking_lot::Mutex;
use prost::Message as _;
use tokio::time::Instant;

use crate::{
    DistSender, DistSenderConfig, LastKeepalive, RangeCache, SendTicket, Transport, TransportError,
};

/// The scripted behaviour of a node.
#[derive(Clone)]
pub(super) enum Behaviour {
    Serves,
    NotLeaseholder(Option<u32>),
    /// Rejects batches as a follower with this descriptor.
    Follows(RangeDescriptor),
    Mismatch(Vec<RangeDescriptor>),
    /// Serves batches addressed to a post-split generation, and returns the new descriptors to
    /// others.
    Split(Vec<RangeDescriptor>),
    /// Serves the meta range, which holds this descriptor, and rejects all other batches as a
    /// mismatch.
    Moved(RangeDescriptor),
    /// Serves all batches. The first entry of its meta range is this descriptor.
    Meta(RangeDescriptor),
    Unavailable,
    /// Returns an error kind from a later version.
    Unknown,
    Refuses,
    Dies,
    Silent,
    /// Is silent, and known to answer no pings.
    Frozen,
    /// Never accepts or refuses a connection.
    Connecting,
    /// Is draining, and behaves like `Learns`.
    Drains(u64),
    /// Stays silent for this many seconds, then names node 2 as the leaseholder.
    Learns(u64),
    /// Sends this many keepalives, one each second. Then serves the batch if the flag is set, or
    /// else stays silent.
    Works(u32, bool),
    /// Waits for the lock on this key until the batch's lock timeout.
    Locked(&'static [u8]),
    /// Serves all batches, except that a read of this key never ends.
    HasIntent(&'static [u8]),
}

pub(super) struct Script {
    nodes: Mutex<HashMap<u32, Behaviour>>,
    pub(super) sent: Mutex<Vec<(u32, bool)>>,
    /// The nodes in the gateway's region.
    pub(super) near: Mutex<Vec<u32>>,
    pub(super) start: Instant,
}

impl Script {
    pub(super) fn set(&self, node: u32, behaviour: Behaviour) {
        self.nodes.lock().insert(node, behaviour);
    }

    /// Nodes that got the batch itself, not a probe.
    pub(super) fn writes_sent_to(&self) -> Vec<u32> {
        self.sent.lock().iter().filter(|(_, write)| *write).map(|(node, _)| *node).collect()
    }
}

impl Transport for Script {
    fn local_node(&self) -> NodeId {
        NodeId(1)
    }

    fn shared_tiers(&self, node: NodeId) -> usize {
        usize::from(self.near.lock().contains(&node.get()))
    }

    fn send(
        &self,
        node: NodeId,
        batch: BatchRequest,
        keepalive: LastKeepalive,
    ) -> BoxFuture<'_, Result<BatchResponse, TransportError>> {
        let write = batch.has_writes();
        self.sent.lock().push((node.get(), write));
        let behaviour = self.nodes.lock().get(&node.get()).cloned().unwrap_or(Behaviour::Refuses);
        Box::pin(async move {
            let kind = match behaviour {
                Behaviour::Moved(descriptor) if scans(&batch) => return Ok(found(&descriptor)),
                Behaviour::Meta(descriptor) if scans(&batch) => return Ok(found(&descriptor)),
                Behaviour::HasIntent(key) => match &batch.requests[0].kind {
                    Some(request::Kind::Get(get)) if get.key == key => std::future::pending().await,
                    _ => return Ok(served()),
                },
                Behaviour::Frozen => std::future::pending().await,
                Behaviour::Meta(_) => return Ok(served()),
                Behaviour::Moved(_) => error::Kind::RangeMismatch(RangeMismatch::default()),
                Behaviour::Unknown => return Ok(failed(None)),
                Behaviour::Serves => return Ok(served()),
                Behaviour::NotLeaseholder(hint) => error::Kind::NotLeaseholder(NotLeaseholder {
                    leaseholder: hint.map(replica),
                    descriptor: None,
                }),
                Behaviour::Follows(range) => error::Kind::NotLeaseholder(NotLeaseholder {
                    leaseholder: None,
                    descriptor: Some(range),
                }),
                Behaviour::Split(_)
                    if batch.header.as_ref().is_some_and(|h| h.range_generation > 1) =>
                {
                    return Ok(served());
                }
                Behaviour::Split(descriptors) | Behaviour::Mismatch(descriptors) => {
                    error::Kind::RangeMismatch(RangeMismatch { descriptors })
                }
                Behaviour::Unavailable => error::Kind::Unavailable(Unavailable {}),
                Behaviour::Refuses => {
                    return Err(TransportError::NotSent("connection refused".into()));
                }
                Behaviour::Locked(key) => {
                    let timeout = batch.header.map_or(0, |header| header.lock_timeout_ms);
                    tokio::time::sleep(Duration::from_millis(timeout)).await;
                    let (key, timed_out) = (key.into(), true);
                    error::Kind::LockConflict(LockConflict { key, timed_out, holder: None })
                }
                Behaviour::Works(seconds, serves) => {
                    for _ in 0..seconds {
                        tokio::time::sleep(Duration::from_secs(1)).await;
                        keepalive.record(self.start.elapsed());
                    }
                    if serves {
                        return Ok(served());
                    }
                    std::future::pending().await
                }
                Behaviour::Dies => return Err(TransportError::Lost("reset".into())),
                Behaviour::Silent | Behaviour::Connecting => std::future::pending().await,
                Behaviour::Learns(seconds) | Behaviour::Drains(seconds) => {
                    tokio::time::sleep(Duration::from_secs(seconds)).await;
                    let leaseholder = Some(replica(2));
                    error::Kind::NotLeaseholder(NotLeaseholder { leaseholder, descriptor: None })
                }
            };
            Ok(failed(Some(kind)))
        })
    }

    fn send_write(
        &self,
        node: NodeId,
        batch: BatchRequest,
        keepalive: LastKeepalive,
        ticket: SendTicket,
    ) -> BoxFuture<'_, Result<BatchResponse, TransportError>> {
        if matches!(self.nodes.lock().get(&node.get()), Some(Behaviour::Connecting)) {
            return Box::pin(std::future::pending());
        }
        assert!(ticket.take());
        self.send(node, batch, keepalive)
    }

    fn is_silent(&self, node: NodeId) -> bool {
        matches!(self.nodes.lock().get(&node.get()), Some(Behaviour::Frozen))
    }

    fn is_draining(&self, node: NodeId) -> bool {
        matches!(self.nodes.lock().get(&node.get()), Some(Behaviour::Drains(_)))
    }

    fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()> {
        Box::pin(tokio::time::sleep(duration))
    }

    fn elapsed(&self) -> Duration {
        self.start.elapsed()
    }
}

fn failed(kind: Option<error::Kind>) -> BatchResponse {
    let error = Error { message: "scripted".into(), kind };
    BatchResponse { error: Some(error), ..BatchResponse::default() }
}

fn scans(batch: &BatchRequest) -> bool {
    batch.requests.iter().any(|request| matches!(request.kind, Some(request::Kind::Scan(_))))
}

fn found(descriptor: &RangeDescriptor) -> BatchResponse {
    let row = KeyValue { key: Bytes::new(), value: descriptor.encode_to_vec().into() };
    let scan = ScanResponse { rows: vec![row], ..ScanResponse::default() };
    let scan = Response { kind: Some(response::Kind::Scan(scan)) };
    BatchResponse { responses: vec![scan], ..BatchResponse::default() }
}

fn served() -> BatchResponse {
    let put = Response { kind: Some(response::Kind::Put(PutResponse {})) };
    BatchResponse { responses: vec![put], ..BatchResponse::default() }
}

pub(super) fn replica(node: u32) -> ReplicaDescriptor {
    ReplicaDescriptor { node_id: node, store_id: node, replica_id: node.into(), r#type: 0 }
}

pub(super) fn range(
    id: u64,
    start: &'static str,
    end: &'static str,
    generation: u64,
) -> RangeDescriptor {
    RangeDescriptor {
        range_id: id,
        start_key: Bytes::from_static(start.as_bytes()),
        end_key: Bytes::from_static(end.as_bytes()),
        replicas: [1, 2, 3].map(replica).to_vec(),
        generation,
        next_replica_id: 4,
        ..Default::default()
    }
}

pub(super) fn put(key: &'static str) -> BatchRequest {
    let put = PutRequest { key: Bytes::from_static(key.as_bytes()), value: Bytes::new() };
    batch(request::Kind::Put(put))
}

pub(super) fn get(key: &'static str) -> BatchRequest {
    batch(request::Kind::Get(GetRequest {
        key: Bytes::from_static(key.as_bytes()),
        ..Default::default()
    }))
}

pub(super) fn batch(kind: request::Kind) -> BatchRequest {
    BatchRequest { header: None, requests: vec![Request { kind: Some(kind) }] }
}

pub(super) fn cluster(behaviours: [Behaviour; 3]) -> (Arc<Script>, DistSender) {
    let nodes = (1..).zip(behaviours).collect();
    let script = Arc::new(Script {
        nodes: Mutex::new(nodes),
        sent: Mutex::new(Vec::new()),
        near: Mutex::default(),
        start: Instant::now(),
    });
    let cache = Arc::new(RangeCache::default());
    cache.insert(range(4, "a", "z", 1));
    let sender = DistSender::new(script.clone(), cache, DistSenderConfig::default());
    (script, sender)
}
