//! The entry of all calls and streams from other nodes.

use std::sync::Arc;

use bytes::Bytes;
use crdb_keys::{NodeId, RangeId, StoreId};
use crdb_liveness::Removed;
use crdb_proto::kv::error::Kind;
use crdb_proto::kv::{BatchRequest, BatchResponse, ConsistencyReport, Error, Unavailable};
use crdb_proto::peer::{
    CatalogUsersQuery, ChecksumQuery, GossipMessage, InspectQuery, Inspection, JoinRequest,
    JoinResponse, ListReplicasResponse, Ping, Pong, PromiseRequest, PromiseResponse, RaftBatch,
    ReplicaChecksum, SnapshotFrame, SnapshotOffer, SnapshotQueue, SnapshotResult, SqlSession,
};
use crdb_raftstore::Input;
use crdb_sql::CancelTarget;
use futures::future::BoxFuture;
use tokio::sync::mpsc;
use tonic::Status;
use tracing::info;

use super::join;
use crate::clock::{elapsed, mono};
use crate::node::member::MemberSlot;
use crate::node::process::Process;
use crate::peer::{Identity, PeerHandler};

/// The error message for a request that needs the store before it is open.
const STARTING: &str = "this node is starting";

/// The [`PeerHandler`] of a real node.
pub(super) struct NodePeerHandler {
    pub(super) process: Arc<Process>,
    pub(super) slot: Arc<MemberSlot>,
}

impl PeerHandler for NodePeerHandler {
    fn identity(&self) -> Option<Identity> {
        self.slot.identity().cloned()
    }

    fn known_store(&self, node: NodeId) -> Option<String> {
        self.process.view.store_of(node)
    }

    fn removed(&self, node: NodeId) -> Option<Removed> {
        self.process.view.removed(node)
    }

    fn fenced(&self, node: NodeId) -> Option<Removed> {
        self.process.view.fenced(node)
    }

    fn raft(&self, from: StoreId, batch: RaftBatch) {
        if let Some(member) = self.slot.member() {
            member.inbox.push(Input::Raft { from, batch });
        }
    }

    fn ping(&self, from: NodeId, ping: &Ping) -> Option<Pong> {
        Some(self.slot.member()?.monitor.lock().on_ping(elapsed(), from, ping))
    }

    fn serves(&self, range: RangeId) -> bool {
        self.slot.member().is_some_and(|member| member.store.holds_lease(range, mono()))
    }

    fn batch(self: Arc<Self>, batch: BatchRequest) -> BoxFuture<'static, BatchResponse> {
        Box::pin(async move {
            let Some(member) = self.slot.member() else {
                let message = STARTING.to_owned();
                let kind = Some(Kind::Unavailable(Unavailable {}));
                let error = Some(Error { message, kind });
                return BatchResponse { error, ..BatchResponse::default() };
            };
            member.evaluator.evaluate(batch).await
        })
    }

    fn has_room(&self, offer: &SnapshotOffer) -> Result<(), String> {
        self.slot.member().ok_or(STARTING)?.snapshots.check_space(offer.bytes)
    }

    fn snapshot(
        self: Arc<Self>,
        from: StoreId,
        queue: SnapshotQueue,
        frames: mpsc::Receiver<SnapshotFrame>,
    ) -> BoxFuture<'static, SnapshotResult> {
        Box::pin(async move {
            match self.slot.member() {
                Some(member) => Arc::clone(&member.snapshots).receive(from, queue, frames).await,
                None => SnapshotResult { accepted: false, message: STARTING.to_owned() },
            }
        })
    }

    fn join(
        self: Arc<Self>,
        request: JoinRequest,
    ) -> BoxFuture<'static, Result<JoinResponse, Status>> {
        Box::pin(async move { join::admit(&self.process, &self.slot, request).await })
    }

    fn promise(&self, request: &PromiseRequest) -> PromiseResponse {
        let response = self.process.forming.machine.lock().on_request(request, elapsed());
        info!(
            from = request.from_address,
            promised = response.promised,
            "answered a bootstrap vote request"
        );
        response
    }

    fn gossip(&self, message: GossipMessage) -> Result<GossipMessage, Status> {
        if let Some(hello) = &message.hello {
            self.process.view.record_contact(NodeId(hello.from_node), elapsed());
        }
        let stats = self.slot.member().map(|member| member.stats.read());
        let own = self.process.descriptor(self.slot.node_id());
        Ok(self.process.gossip.respond(message, own, stats))
    }

    fn replicas(&self) -> Result<ListReplicasResponse, Status> {
        let member = self.slot.member().ok_or_else(|| Status::unavailable(STARTING))?;
        Ok(ListReplicasResponse { ranges: member.store.spans() })
    }

    fn check_range(
        self: Arc<Self>,
        range: RangeId,
    ) -> BoxFuture<'static, Option<ConsistencyReport>> {
        Box::pin(async move { self.slot.member()?.checker.check_if_leaseholder(range).await })
    }

    fn checksum(
        self: Arc<Self>,
        query: ChecksumQuery,
    ) -> BoxFuture<'static, Result<ReplicaChecksum, Status>> {
        Box::pin(async move {
            let member = self.slot.member().ok_or_else(|| Status::unavailable(STARTING))?;
            member.checker.replicas.local_checksum(&query).await.map_err(Status::unavailable)
        })
    }

    fn inspect(
        self: Arc<Self>,
        query: InspectQuery,
    ) -> BoxFuture<'static, Result<Inspection, Status>> {
        Box::pin(async move {
            let member = self.slot.member().ok_or_else(|| Status::unavailable(STARTING))?;
            let statements = query.statements.then(|| member.sql.runtime.statement_stats());
            let usage = query.usage.then(|| member.sql.runtime.usage.report());
            let local = member.inspector.local.inspect(query).await.map_err(Status::unavailable)?;
            Ok(Inspection { statements: statements.unwrap_or_default(), usage, ..local })
        })
    }

    fn sql_sessions(&self) -> Vec<SqlSession> {
        self.slot.member().map(|member| member.sql.runtime.sessions()).unwrap_or_default()
    }

    fn cancel_sql(&self, target: CancelTarget) -> bool {
        self.slot.member().is_some_and(|member| member.sql.runtime.cancel(target))
    }

    fn cancel_backend(&self, process_id: i32, secret: &[u8]) -> bool {
        self.slot.member().is_some_and(|member| member.connections.cancel_local(process_id, secret))
    }

    fn catalog_users(
        self: Arc<Self>,
        query: CatalogUsersQuery,
    ) -> BoxFuture<'static, Result<Vec<String>, Status>> {
        Box::pin(async move {
            let member =
                self.slot.member().ok_or_else(|| Status::unavailable("the node is starting"))?;
            member
                .sql
                .runtime
                .catalog()
                .users(&query)
                .await
                .map_err(|error| Status::unavailable(&error.message))
        })
    }

    fn run_job_task(self: Arc<Self>, task: Bytes) -> BoxFuture<'static, Result<Bytes, Status>> {
        Box::pin(async move {
            let member = self.slot.member().ok_or_else(|| Status::unavailable(STARTING))?;
            member.job_tasks.run(task).await.map_err(Status::unavailable)
        })
    }

    fn adopt_catalog(self: Arc<Self>, version: u64) -> BoxFuture<'static, ()> {
        let timeout = self.process.limits().catalog_poll;
        Box::pin(async move { self.process.catalog_adoption.adopt(version, timeout).await })
    }
}
