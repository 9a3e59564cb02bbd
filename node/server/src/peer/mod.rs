//! How nodes talk to each other.
//!
//! Six kinds of connection a pair of nodes, so that bulk never delays heartbeats: one stream of
//! raft batches that are prompt, one of those with large entries, one of the signs of life of nodes
//! and transactions, one of other key-value batches that are small, one of the rest, and one
//! connection for each snapshot. The first five are hot and go by `framing`; snapshots and single
//! calls go by gRPC. A stream opens with a [`Hello`](crdb_proto::peer::Hello), and whoever is not
//! its addressee refuses, because a balancer may have answered in the addressee's place.
//!
//! A decommissioned node is fenced: its raft messages and snapshots are refused, also on a stream
//! that was open before. Its key-value batches are served, as it may have SQL clients.
//!
//! Bounds: every queue has a length. A full raft queue drops batches (raft repeats itself), a full
//! key-value queue answers that the batch was not sent.

mod dial;
pub(crate) mod framing;
pub mod hello;
mod kv_link;
pub mod links;
mod names;
mod pieces;
mod raft_link;
pub mod service;
mod snapshot;
mod streams;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use crdb_keys::{NodeId, RangeId, StoreId};
use crdb_liveness::Removed;
use crdb_proto::kv::{BatchRequest, BatchResponse};
use crdb_proto::peer::{
    GossipMessage, JoinRequest, JoinResponse, ListReplicasResponse, PromiseRequest,
    PromiseResponse, RaftBatch, SnapshotFrame, SnapshotOffer, SnapshotResult, SqlSession,
};
use crdb_settings::ActiveVersion;
use crdb_sql::Target;
pub use dial::{admin_call, call_any, call_each, call_once, dial_any};
use futures::future::BoxFuture;
pub use links::PeerLinks;
pub use service::PeerService;
pub use snapshot::SnapshotLink;
pub(crate) use snapshot::SnapshotSlots;
pub use streams::KvStreams;
use tokio::sync::mpsc;
use tonic::Status;

/// The identity of this process; known once it belongs to a cluster.
#[derive(Debug, Clone)]
pub struct Identity {
    /// UUID of the cluster.
    pub cluster_id: String,
    /// Number of the node.
    pub node_id: NodeId,
    /// UUID of its store.
    pub store_uuid: String,
    /// Random number of this process.
    pub incarnation: u64,
    /// Version of its cluster.
    pub version: Arc<ActiveVersion>,
}

/// How to reach a node, and how to recognise it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerAddress {
    /// Advertised RPC address.
    pub address: String,
    /// UUID of its store; empty while unknown.
    pub store_uuid: String,
}

/// Knows where nodes are.
pub trait AddressBook: Send + Sync + 'static {
    /// The latest known address of a node.
    fn peer_address(&self, node: NodeId) -> Option<PeerAddress>;
}

/// What the node does with what its peers send.
pub trait PeerHandler: Send + Sync + 'static {
    /// The identity of this process; `None` before it belongs to a cluster.
    fn identity(&self) -> Option<Identity>;

    /// UUID of the store a node is known by.
    fn known_store(&self, node: NodeId) -> Option<String>;

    /// That a node was decommissioned, if it was: neither raft messages nor snapshots of it are
    /// taken.
    fn removed(&self, node: NodeId) -> Option<Removed>;

    /// Takes in a batch of raft messages; never blocks.
    fn raft(&self, from: StoreId, batch: RaftBatch);

    /// Whether this node holds the lease of a range: what waits there is not stuck.
    fn serves(&self, range: RangeId) -> bool;

    /// Evaluates a batch.
    fn batch(self: Arc<Self>, batch: BatchRequest) -> BoxFuture<'static, BatchResponse>;

    /// Why there is no room for a snapshot, if there is none.
    fn has_room(&self, offer: &SnapshotOffer) -> Result<(), String>;

    /// Writes a snapshot down as its frames arrive, the header first, and takes it in.
    fn snapshot(
        self: Arc<Self>,
        from: StoreId,
        frames: mpsc::Receiver<SnapshotFrame>,
    ) -> BoxFuture<'static, SnapshotResult>;

    /// Makes a node a member, or tells a member where the others are.
    fn join(
        self: Arc<Self>,
        request: JoinRequest,
    ) -> BoxFuture<'static, Result<JoinResponse, Status>>;

    /// Answers a request for a promise.
    fn promise(&self, request: &PromiseRequest) -> PromiseResponse;

    /// Takes in what another node knows and answers with what this one does.
    fn gossip(&self, message: GossipMessage) -> Result<GossipMessage, Status>;

    /// The ranges with data here. Fails before the store is open: an empty list says that it holds
    /// nothing.
    fn replicas(&self) -> Result<ListReplicasResponse, Status>;

    /// The SQL sessions of this node; none before it can serve any.
    fn sql_sessions(&self) -> Vec<SqlSession>;

    /// Cancels a statement or a session of this node; false when nothing of that id is here.
    fn cancel_sql(&self, target: Target) -> bool;

    /// Interrupts the statement of a session of this node, if the secret that the wire protocol
    /// told its client is right.
    fn cancel_backend(&self, process_id: i32, secret: &[u8]) -> bool;

    /// Takes on a catalog version; returns once the liveness record says so, or after a while.
    fn adopt_catalog(self: Arc<Self>, version: u64) -> BoxFuture<'static, ()>;

    /// Hears that messages to a store were lost.
    fn unreachable(&self, store: StoreId);
}
