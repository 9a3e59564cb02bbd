//! The incoming side of the peer transport: the gRPC service `crdb.peer.v1.Peer`.

use std::sync::Arc;
use std::time::Duration;

use crdb_keys::{NodeId, RangeId, StoreId};
use crdb_proto::peer::peer_server::{Peer, PeerServer};
use crdb_proto::peer::{
    AdoptCatalogRequest, AdoptCatalogResponse, CancelSqlRequest, CancelSqlResponse,
    CheckRangeRequest, CheckRangeResponse, CollectChecksumRequest, GossipMessage, Hello,
    InspectRequest, Inspection, JoinRequest, JoinResponse, ListCatalogUsersRequest,
    ListCatalogUsersResponse, ListReplicasRequest, ListReplicasResponse, ListSqlSessionsRequest,
    ListSqlSessionsResponse, PromiseRequest, PromiseResponse, ReplicaChecksum, RunJobTaskRequest,
    RunJobTaskResponse, SnapshotFrame, SnapshotResult,
};
use crdb_sql::CancelTarget;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tonic::{Code, Request as Call, Response, Status, Streaming};
use tracing::{debug, warn};

use super::{KvStreams, PeerHandler, Relay, SnapshotSlots, hello, snapshot};
use crate::limits::Limits;
use crate::net::evictable::CallOrigin;
use crate::status_detail::{REMOVED, status};

/// The minimum interval between log entries for refused peers, which retry continually.
const REFUSAL_LOG_INTERVAL: Duration = Duration::from_secs(5);

/// Serves the streams and calls of peers.
pub struct PeerService {
    pub(super) handler: Arc<dyn PeerHandler>,
    pub(super) relay: Relay,
    pub(super) limits: Limits,
    /// The limit on snapshots that are received concurrently.
    snapshots: SnapshotSlots,
    /// The runtime that evaluates batches. Only heartbeat batches run on the I/O runtime instead.
    pub(super) evaluators: Handle,
    pub(super) kv_streams: KvStreams,
    pub(super) tasks: TaskTracker,
    pub(super) stop: CancellationToken,
    refusal_logged: Mutex<Option<Instant>>,
}

impl PeerService {
    /// Creates the service. Its streams end on `stop`. Batches are evaluated on `evaluators`,
    /// except for heartbeat batches, which stay on the runtime that serves the stream.
    pub fn new(
        handler: Arc<dyn PeerHandler>,
        relay: Relay,
        limits: Limits,
        evaluators: Handle,
        kv_streams: KvStreams,
        tasks: TaskTracker,
        stop: CancellationToken,
    ) -> Arc<Self> {
        let snapshots = SnapshotSlots::new(limits.snapshots_received);
        let refusal_logged = Mutex::new(None);
        Arc::new(Self {
            handler,
            relay,
            limits,
            snapshots,
            evaluators,
            kv_streams,
            tasks,
            stop,
            refusal_logged,
        })
    }

    /// Returns the gRPC service, to be added to a server.
    pub fn calls(self: &Arc<Self>) -> PeerServer<Self> {
        let max = self.limits.message_bytes_max;
        let server = PeerServer::from_arc(Arc::clone(self));
        server.max_decoding_message_size(max).max_encoding_message_size(max)
    }

    pub(super) fn check(&self, hello: Option<&Hello>) -> Result<NodeId, Status> {
        let own = self.handler.identity();
        let from = hello::check(hello, own.as_ref(), |node| self.handler.known_store(node));
        let from = from.map_err(|refusal| {
            let mut last = self.refusal_logged.lock();
            if last.is_none_or(|at| at.elapsed() > REFUSAL_LOG_INTERVAL) {
                *last = Some(Instant::now());
                warn!(%refusal, "peer connection refused");
            }
            Status::from(refusal)
        })?;
        match self.handler.fenced(from) {
            Some(it) => Err(status(Code::FailedPrecondition, REMOVED, &it.to_string(), "")),
            None => Ok(from),
        }
    }

    /// Validates a hello for raft traffic, which also refuses decommissioned nodes.
    pub(super) fn check_member(&self, hello: Option<&Hello>) -> Result<NodeId, Status> {
        let from = self.check(hello)?;
        match self.handler.removed(from) {
            Some(removed) => {
                debug!(%removed, "peer connection refused");
                Err(Status::failed_precondition(removed.to_string()))
            }
            None => Ok(from),
        }
    }
}

#[tonic::async_trait]
impl Peer for PeerService {
    type SnapshotStream = ReceiverStream<Result<SnapshotResult, Status>>;

    async fn snapshot(
        &self,
        request: Call<Streaming<SnapshotFrame>>,
    ) -> Result<Response<Self::SnapshotStream>, Status> {
        let busy = request.extensions().get::<CallOrigin>().map(|it| it.activity.busy());
        let mut frames = request.into_inner();
        let opening = frames.message().await?.unwrap_or_default();
        let from = StoreId(self.check_member(opening.hello.as_ref())?.get());
        let offer = opening.offer.ok_or_else(|| {
            Status::failed_precondition("a snapshot stream must begin with an offer")
        })?;
        let (answers, stream) = mpsc::channel(2);
        let (handler, room) = (Arc::clone(&self.handler), self.snapshots.of(offer.queue()));
        let (stop, limits) = (self.stop.clone(), self.limits);
        self.tasks.spawn(async move {
            let _busy = busy;
            tokio::select! {
                () = stop.cancelled() => {}
                () = snapshot::receive(handler, from, offer, frames, room, answers, limits) => {}
            }
        });
        Ok(Response::new(ReceiverStream::new(stream)))
    }

    async fn join(&self, request: Call<JoinRequest>) -> Result<Response<JoinResponse>, Status> {
        Arc::clone(&self.handler).join(request.into_inner()).await.map(Response::new)
    }

    async fn promise(
        &self,
        request: Call<PromiseRequest>,
    ) -> Result<Response<PromiseResponse>, Status> {
        Ok(Response::new(self.handler.promise(request.get_ref())))
    }

    async fn gossip(
        &self,
        request: Call<GossipMessage>,
    ) -> Result<Response<GossipMessage>, Status> {
        let message = request.into_inner();
        self.check(message.hello.as_ref())?;
        self.handler.gossip(message).map(Response::new)
    }

    async fn list_sql_sessions(
        &self,
        request: Call<ListSqlSessionsRequest>,
    ) -> Result<Response<ListSqlSessionsResponse>, Status> {
        self.check(request.get_ref().hello.as_ref())?;
        let sessions = self.handler.sql_sessions();
        Ok(Response::new(ListSqlSessionsResponse { sessions }))
    }

    async fn inspect(&self, request: Call<InspectRequest>) -> Result<Response<Inspection>, Status> {
        self.check(request.get_ref().hello.as_ref())?;
        let query = request.into_inner().query.unwrap_or_default();
        Arc::clone(&self.handler).inspect(query).await.map(Response::new)
    }

    async fn list_replicas(
        &self,
        request: Call<ListReplicasRequest>,
    ) -> Result<Response<ListReplicasResponse>, Status> {
        self.check(request.get_ref().hello.as_ref())?;
        self.handler.replicas().map(Response::new)
    }

    async fn run_job_task(
        &self,
        request: Call<RunJobTaskRequest>,
    ) -> Result<Response<RunJobTaskResponse>, Status> {
        self.check_member(request.get_ref().hello.as_ref())?;
        let outcome = Arc::clone(&self.handler).run_job_task(request.into_inner().task).await?;
        Ok(Response::new(RunJobTaskResponse { outcome }))
    }

    async fn adopt_catalog(
        &self,
        request: Call<AdoptCatalogRequest>,
    ) -> Result<Response<AdoptCatalogResponse>, Status> {
        self.check(request.get_ref().hello.as_ref())?;
        Arc::clone(&self.handler).adopt_catalog(request.get_ref().version).await;
        Ok(Response::new(AdoptCatalogResponse {}))
    }

    async fn check_range(
        &self,
        request: Call<CheckRangeRequest>,
    ) -> Result<Response<CheckRangeResponse>, Status> {
        self.check(request.get_ref().hello.as_ref())?;
        let _busy = request.extensions().get::<CallOrigin>().map(|it| it.activity.busy());
        let range = RangeId(request.get_ref().range_id);
        let report = Arc::clone(&self.handler).check_range(range).await;
        Ok(Response::new(CheckRangeResponse { report }))
    }

    async fn collect_checksum(
        &self,
        request: Call<CollectChecksumRequest>,
    ) -> Result<Response<ReplicaChecksum>, Status> {
        self.check_member(request.get_ref().hello.as_ref())?;
        let _busy = request.extensions().get::<CallOrigin>().map(|it| it.activity.busy());
        let query = request.into_inner().query.unwrap_or_default();
        Arc::clone(&self.handler).checksum(query).await.map(Response::new)
    }

    async fn list_catalog_users(
        &self,
        request: Call<ListCatalogUsersRequest>,
    ) -> Result<Response<ListCatalogUsersResponse>, Status> {
        self.check(request.get_ref().hello.as_ref())?;
        let query = request.into_inner().query.unwrap_or_default();
        let users = Arc::clone(&self.handler).catalog_users(query).await?;
        Ok(Response::new(ListCatalogUsersResponse { users }))
    }

    async fn cancel_sql(
        &self,
        request: Call<CancelSqlRequest>,
    ) -> Result<Response<CancelSqlResponse>, Status> {
        let request = request.get_ref();
        self.check(request.hello.as_ref())?;
        if let Some(key) = &request.backend {
            let found = self.handler.cancel_backend(key.process_id, &key.secret);
            return Ok(Response::new(CancelSqlResponse { found }));
        }
        let id = <[u8; 16]>::try_from(&*request.id).map(u128::from_be_bytes);
        let id = id.map_err(|_| Status::invalid_argument("the id must be 16 bytes long"))?;
        let target =
            if request.session { CancelTarget::Session(id) } else { CancelTarget::Query(id) };
        Ok(Response::new(CancelSqlResponse { found: self.handler.cancel_sql(target) }))
    }
}
