//! The transport between nodes.
//!
//! A node opens separate connections (*lanes*) to each peer, so that bulk traffic never delays
//! heartbeats:
//!
//! | lane | protocol |
//! |---|---|
//! | latency-sensitive raft batches | `framing` |
//! | raft batches with large entries | `framing` |
//! | liveness and transaction heartbeats | `framing` |
//! | other small key-value batches | `framing` |
//! | all remaining key-value batches | `framing` |
//! | pings of the health monitor | `framing` |
//! | one connection for each snapshot or single call | gRPC |
//!
//! A stream opens with a [`Hello`](crdb_proto::peer::Hello). Any node but the intended recipient
//! refuses it, because a load balancer may have routed it there.
//!
//! A decommissioned node is fenced: its raft messages and snapshots are refused, even on a stream
//! that was already open. Its key-value batches are still served, as it may have SQL clients.
//!
//! When the node loads new certificates, it opens new lanes. The old ones close once their batches
//! are answered, so no write becomes ambiguous.
//!
//! Every queue is bounded. A full raft queue drops batches, which raft retransmits. A full
//! key-value queue fails the batch as not sent.

mod dial;
pub(crate) mod framing;
pub mod hello;
mod kv_link;
pub mod links;
mod names;
mod pieces;
mod ping_link;
pub(crate) mod probe;
mod raft_link;
pub mod service;
mod snapshot;
mod streams;
#[cfg(test)]
mod tests;
mod tunnel;

use std::sync::Arc;

use bytes::Bytes;
use crdb_keys::{NodeId, RangeId, StoreId};
use crdb_liveness::Removed;
use crdb_proto::kv::{BatchRequest, BatchResponse, ConsistencyReport};
use crdb_proto::peer::{
    CatalogUsersQuery, ChecksumQuery, GossipMessage, InspectQuery, Inspection, JoinRequest,
    JoinResponse, ListReplicasResponse, Ping, Pong, PromiseRequest, PromiseResponse, RaftBatch,
    ReplicaChecksum, SnapshotFrame, SnapshotOffer, SnapshotQueue, SnapshotResult, SqlSession,
};
use crdb_settings::ActiveVersion;
use crdb_sql::CancelTarget;
pub use dial::{PeerDialer, admin_call, call_any, call_each, call_once, dial_any};
use futures::future::BoxFuture;
pub use links::PeerLinks;
pub use service::PeerService;
pub use snapshot::SnapshotLink;
pub(crate) use snapshot::SnapshotSlots;
pub use streams::KvStreams;
use tokio::sync::mpsc;
use tonic::Status;
pub use tunnel::Relay;

/// The identity of this process; known once it belongs to a cluster.
#[derive(Debug, Clone)]
pub struct Identity {
    /// The cluster's UUID.
    pub cluster_id: String,
    /// The node id.
    pub node_id: NodeId,
    /// The store's UUID.
    pub store_uuid: String,
    /// A random number that distinguishes this process from others on the same store.
    pub incarnation: u64,
    /// The active cluster version.
    pub version: Arc<ActiveVersion>,
}

/// A peer's address, and the store expected there.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerAddress {
    /// Advertised RPC address.
    pub address: String,
    /// The UUID of the peer's store; empty while unknown.
    pub store_uuid: String,
}

/// A lookup of peer addresses by node id.
pub trait AddressBook: Send + Sync + 'static {
    /// The latest known address of a node.
    fn peer_address(&self, node: NodeId) -> Option<PeerAddress>;
}

/// The node-side handler of incoming peer messages and calls.
pub trait PeerHandler: Send + Sync + 'static {
    /// The identity of this process; `None` before it belongs to a cluster.
    fn identity(&self) -> Option<Identity>;

    /// The UUID of the store that owns the id `node`, if known.
    fn known_store(&self, node: NodeId) -> Option<String>;

    /// The removal of `node`, if it was decommissioned. Its raft messages and snapshots are then
    /// refused.
    fn removed(&self, node: NodeId) -> Option<Removed>;

    /// The removal of `node`, if a recovery removed it. All its streams and calls are then refused.
    fn fenced(&self, _node: NodeId) -> Option<Removed> {
        None
    }

    /// Delivers a batch of raft messages to the store; never blocks.
    fn raft(&self, from: StoreId, batch: RaftBatch);

    /// Answers a ping; `None` until the store is open.
    fn ping(&self, from: NodeId, ping: &Ping) -> Option<Pong>;

    /// Whether this node holds the lease of `range`. Only batches for such ranges get keepalives.
    fn serves(&self, range: RangeId) -> bool;

    /// Evaluates a batch.
    fn batch(self: Arc<Self>, batch: BatchRequest) -> BoxFuture<'static, BatchResponse>;

    /// Checks that there is room for a snapshot; the error gives the reason if not.
    fn has_room(&self, offer: &SnapshotOffer) -> Result<(), String>;

    /// Writes a snapshot to disk as its frames arrive, header first, and then applies it.
    fn snapshot(
        self: Arc<Self>,
        from: StoreId,
        queue: SnapshotQueue,
        frames: mpsc::Receiver<SnapshotFrame>,
    ) -> BoxFuture<'static, SnapshotResult>;

    /// Admits a new node to the cluster, or returns the other nodes' addresses to an existing
    /// member.
    fn join(
        self: Arc<Self>,
        request: JoinRequest,
    ) -> BoxFuture<'static, Result<JoinResponse, Status>>;

    /// Handles a bootstrap vote request.
    fn promise(&self, request: &PromiseRequest) -> PromiseResponse;

    /// Merges a peer's gossip and returns this node's.
    fn gossip(&self, message: GossipMessage) -> Result<GossipMessage, Status>;

    /// Lists the ranges that have data on this node. Fails until the store is open, as an empty
    /// list would claim that it holds nothing.
    fn replicas(&self) -> Result<ListReplicasResponse, Status>;

    /// Compares the replicas of `range`. Returns `None` if this node does not hold its lease.
    fn check_range(
        self: Arc<Self>,
        range: RangeId,
    ) -> BoxFuture<'static, Option<ConsistencyReport>>;

    /// Hashes this node's replica as of a checksum command.
    fn checksum(
        self: Arc<Self>,
        query: ChecksumQuery,
    ) -> BoxFuture<'static, Result<ReplicaChecksum, Status>>;

    /// Reports state from this node's memory.
    fn inspect(
        self: Arc<Self>,
        query: InspectQuery,
    ) -> BoxFuture<'static, Result<Inspection, Status>>;

    /// The SQL sessions of this node; empty until it serves SQL.
    fn sql_sessions(&self) -> Vec<SqlSession>;

    /// Cancels a statement or a session on this node. Returns false if the id is unknown here.
    fn cancel_sql(&self, target: CancelTarget) -> bool;

    /// Handles a forwarded CancelRequest: cancels the session's statement if `secret` matches its
    /// key.
    fn cancel_backend(&self, process_id: i32, secret: &[u8]) -> bool;

    /// Runs a task of a backup or restore, and returns its encoded outcome.
    fn run_job_task(self: Arc<Self>, task: Bytes) -> BoxFuture<'static, Result<Bytes, Status>>;

    /// Adopts a catalog version. Returns once the liveness record shows it, or after a timeout.
    fn adopt_catalog(self: Arc<Self>, version: u64) -> BoxFuture<'static, ()>;

    /// Adopts a catalog version, and describes the users of some tables at older ones.
    fn catalog_users(
        self: Arc<Self>,
        query: CatalogUsersQuery,
    ) -> BoxFuture<'static, Result<Vec<String>, Status>>;
}
