//! What the node does with calls of peers, clients of the admin API, and HTTP.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use crdb_keys::{NodeId, RangeId, StoreId};
use crdb_kv::{SendError, Sender, contention};
use crdb_liveness::Removed;
use crdb_proto::admin::{
    ClusterStatusResponse, ConformanceRequest, ConformanceResponse, DecommissionPreflightRequest,
    DecommissionPreflightResponse, DecommissionProgressRequest, DecommissionProgressResponse,
    DecommissionRequest, DecommissionResponse, DeleteZoneConfigRequest, DeleteZoneConfigResponse,
    DrainRequest, DrainResponse, EnqueueRequest, EnqueueResponse, InitResponse, RangesRequest,
    RangesResponse, SetSettingRequest, SetSettingResponse, SetZoneConfigRequest,
    SetZoneConfigResponse, SettingsRequest, SettingsResponse, UndrainRequest, UndrainResponse,
    ZoneConfigsRequest, ZoneConfigsResponse,
};
use crdb_proto::kv::error::Kind;
use crdb_proto::kv::{BatchRequest, BatchResponse, Error, NodeDescriptor, Unavailable};
use crdb_proto::peer::{
    GossipMessage, JoinRequest, JoinResponse, ListReplicasResponse, PromiseRequest,
    PromiseResponse, RaftBatch, SnapshotFrame, SnapshotOffer, SnapshotResult, SqlSession,
};
use crdb_raftstore::Input;
use crdb_settings::Version;
use crdb_sql::CancelTarget;
use futures::future::BoxFuture;
use tokio::sync::{mpsc, oneshot};
use tonic::{Code, Status};
use tracing::{info, warn};

use super::shared::Shared;
use super::{gossip, node_ids, shared, snapshots};
use crate::admin::AdminSource;
use crate::clock::{elapsed, mono};
use crate::formation::InitRefusal;
use crate::http::HttpSource;
use crate::metrics::MetricValues;
use crate::peer::hello::HelloRefusal;
use crate::peer::{Identity, PeerHandler};
use crate::status_detail::{
    ALREADY_INITIALIZED, CALLER_IS_ADDRESSEE, INIT_IN_PROGRESS, INVALID_ARGUMENT, OTHER_CLUSTER,
    OTHER_STORE, OTHER_VERSION, REMOVED, STARTING, not_initialized, status,
};

/// How long a caller of `init` waits for the outcome.
const INIT_TIMEOUT: Duration = Duration::from_secs(20);

impl PeerHandler for Shared {
    fn identity(&self) -> Option<Identity> {
        self.identity.get().cloned()
    }

    fn known_store(&self, node: NodeId) -> Option<String> {
        self.view.store_of(node)
    }

    fn removed(&self, node: NodeId) -> Option<Removed> {
        self.view.removed(node)
    }

    fn raft(&self, from: StoreId, batch: RaftBatch) {
        if let Some(running) = self.running.get() {
            running.inbox.push(Input::Raft { from, batch });
        }
    }

    fn serves(&self, range: RangeId) -> bool {
        self.running.get().is_some_and(|running| running.store.holds_lease(range, mono()))
    }

    fn batch(self: Arc<Self>, batch: BatchRequest) -> BoxFuture<'static, BatchResponse> {
        Box::pin(async move {
            let Some(running) = self.running.get() else {
                let message = "this node is starting".to_owned();
                let kind = Some(Kind::Unavailable(Unavailable {}));
                let error = Some(Error { message, kind });
                return BatchResponse { error, ..BatchResponse::default() };
            };
            contention::serve(&running.store, batch, &*running.site).await
        })
    }

    fn has_room(&self, offer: &SnapshotOffer) -> Result<(), String> {
        snapshots::has_room(self, offer.bytes)
    }

    fn snapshot(
        self: Arc<Self>,
        from: StoreId,
        frames: mpsc::Receiver<SnapshotFrame>,
    ) -> BoxFuture<'static, SnapshotResult> {
        Box::pin(snapshots::take_in(self, from, frames))
    }

    fn join(
        self: Arc<Self>,
        request: JoinRequest,
    ) -> BoxFuture<'static, Result<JoinResponse, Status>> {
        Box::pin(async move { self.admit(request).await })
    }

    fn promise(&self, request: &PromiseRequest) -> PromiseResponse {
        let response = self.forming.machine.lock().on_request(request, elapsed());
        info!(from = request.from_address, promised = response.promised, "asked for a promise");
        response
    }

    fn gossip(&self, message: GossipMessage) -> Result<GossipMessage, Status> {
        if let Some(hello) = &message.hello {
            self.view.record_contact(NodeId(hello.from_node), elapsed());
        }
        gossip::take_in(self, message);
        Ok(gossip::outgoing(self))
    }

    fn replicas(&self) -> Result<ListReplicasResponse, Status> {
        Ok(ListReplicasResponse { ranges: self.member()?.store.spans() })
    }

    fn sql_sessions(&self) -> Vec<SqlSession> {
        self.running.get().map(|running| running.sql.sessions()).unwrap_or_default()
    }

    fn cancel_sql(&self, target: CancelTarget) -> bool {
        self.running.get().is_some_and(|running| running.sql.cancel(target))
    }

    fn cancel_backend(&self, process_id: i32, secret: &[u8]) -> bool {
        self.running.get().is_some_and(|running| running.pg.cancel(process_id, secret))
    }

    fn adopt_catalog(self: Arc<Self>, version: u64) -> BoxFuture<'static, ()> {
        Box::pin(async move { self.catalog.adopt(version, self.limits().catalog_poll).await })
    }

    fn unreachable(&self, store: StoreId) {
        if let Some(running) = self.running.get() {
            running.inbox.push(Input::Unreachable(store));
        }
    }
}

impl Shared {
    /// Refuses a process that says it is a member, but may not be it any more.
    fn check_return(&self, descriptor: &NodeDescriptor) -> Result<(), Status> {
        let from = NodeId(descriptor.node_id);
        let refused = |reason, text: String| status(Code::FailedPrecondition, reason, &text, "");
        let record = self.view.record(from).unwrap_or_default();
        if let Some(removed) = record.removed()
            // The process that was there when its node was decommissioned may go on.
            && record.incarnation != descriptor.incarnation
        {
            return Err(refused(REMOVED, removed.to_string()));
        }
        match self.view.store_of(from) {
            Some(known) if known != descriptor.store_uuid => {
                let theirs = descriptor.store_uuid.clone();
                let impostor = HelloRefusal::CallerStoreMismatch { from, known, theirs };
                Err(refused(OTHER_STORE, impostor.to_string()))
            }
            _ => Ok(()),
        }
    }

    async fn admit(&self, request: JoinRequest) -> Result<JoinResponse, Status> {
        let own = self.identity.get().ok_or_else(not_initialized)?;
        let mut descriptor = request
            .descriptor
            .ok_or_else(|| status(Code::InvalidArgument, INVALID_ARGUMENT, "no descriptor", ""))?;
        if descriptor.store_uuid.is_empty() || descriptor.address.is_empty() {
            let text = "the descriptor names no store or no address";
            return Err(status(Code::InvalidArgument, INVALID_ARGUMENT, text, ""));
        }
        if !request.cluster_id.is_empty() && request.cluster_id != own.cluster_id {
            let text = format!(
                "the store of the caller belongs to cluster {}, this node to {}",
                request.cluster_id, own.cluster_id
            );
            return Err(status(Code::FailedPrecondition, OTHER_CLUSTER, &text, &own.cluster_id));
        }
        if descriptor.store_uuid == self.store_uuid {
            let text = "the caller is this node";
            return Err(status(Code::InvalidArgument, CALLER_IS_ADDRESSEE, text, ""));
        }
        let (oldest, newest) = (descriptor.oldest_version, descriptor.newest_version);
        let fits = self.version.get().check(Version::named(oldest), Version::named(newest));
        fits.map_err(|error| {
            status(Code::FailedPrecondition, OTHER_VERSION, &error.to_string(), "")
        })?;
        let Some(running) = self.running.get() else {
            return Err(status(Code::Unavailable, STARTING, "this node is starting", ""));
        };
        if request.cluster_id.is_empty() {
            let id = node_ids::allocate(
                running.sender.as_ref() as &dyn Sender,
                &descriptor.store_uuid,
                &descriptor.address,
                self.limits().node_id_attempts,
            );
            let id = id.await.map_err(|error| match error {
                SendError::Invalid { .. } => Status::internal(error.to_string()),
                other => Status::unavailable(other.to_string()),
            })?;
            info!(node = %id, address = descriptor.address, "node admitted");
            descriptor.node_id = id.get();
        }
        self.check_return(&descriptor)?;
        let node_id = descriptor.node_id;
        // It lives, or it could not have called.
        self.view.record_contact(NodeId(node_id), elapsed());
        if self.view.update_descriptor(descriptor) {
            gossip::keep(self);
        }
        let message = gossip::outgoing(self);
        let mut ranges = message.ranges;
        ranges.extend(self.cache.descriptors());
        Ok(JoinResponse {
            cluster_id: own.cluster_id.clone(),
            node_id,
            nodes: message.nodes,
            ranges,
            now: message.now,
            active_version: message.active_version,
        })
    }

    async fn init_cluster(&self, cluster_id: String) -> Result<InitResponse, Status> {
        let wanted = match cluster_id.as_str() {
            "" => None,
            id => match uuid::Uuid::parse_str(id) {
                Ok(id) => Some(id.to_string()),
                Err(_) => {
                    let text = format!("{id:?} is not a UUID");
                    return Err(status(Code::InvalidArgument, INVALID_ARGUMENT, &text, ""));
                }
            },
        };
        let (waiter, outcome) = oneshot::channel();
        let begun = self.forming.machine.lock().init(wanted.clone(), elapsed());
        match begun {
            Ok(actions) => {
                *self.forming.init_waiter.lock() = Some(waiter);
                if self.forming.actions.send(actions).await.is_err() {
                    return Err(Status::unavailable("the node is stopping"));
                }
            }
            Err(refusal) => return self.init_refused(refusal, wanted.as_deref()),
        }
        let own = match tokio::time::timeout(INIT_TIMEOUT, outcome).await {
            Ok(Ok(Ok(()))) => self.identity.get(),
            Ok(Ok(Err(refusal))) => return self.init_refused(refusal, wanted.as_deref()),
            Ok(Err(_)) | Err(_) => None,
        };
        let own = own.ok_or_else(|| {
            let text = "the outcome is not known yet; ask for the cluster's status";
            status(Code::Unavailable, INIT_IN_PROGRESS, text, "")
        })?;
        Ok(InitResponse { cluster_id: own.cluster_id.clone(), node_id: own.node_id.get() })
    }

    fn init_refused(
        &self,
        refusal: InitRefusal,
        wanted: Option<&str>,
    ) -> Result<InitResponse, Status> {
        let text = refusal.to_string();
        match refusal {
            InitRefusal::AlreadyInitialized { cluster_id } => {
                let own = self.identity.get().filter(|own| Some(own.cluster_id.as_str()) == wanted);
                match own {
                    Some(own) => Ok(InitResponse { cluster_id, node_id: own.node_id.get() }),
                    None => Err(status(
                        Code::FailedPrecondition,
                        ALREADY_INITIALIZED,
                        &text,
                        &cluster_id,
                    )),
                }
            }
            InitRefusal::InProgress(_) | InitRefusal::TooSlow | InitRefusal::RecentlyStarted(_) => {
                Err(status(Code::Unavailable, INIT_IN_PROGRESS, &text, ""))
            }
        }
    }
}

impl AdminSource for Shared {
    fn init(
        self: Arc<Self>,
        cluster_id: String,
    ) -> BoxFuture<'static, Result<InitResponse, Status>> {
        Box::pin(async move { self.init_cluster(cluster_id).await })
    }

    fn cluster_status(&self) -> ClusterStatusResponse {
        if let Some(stats) = self.own_stats() {
            self.view.update_stats(stats);
        }
        let mut response = self.view.status(self.clock.now(), elapsed(), self.range_total());
        response.answered_by_store_uuid.clone_from(&self.store_uuid);
        response.answered_by_address = self.advertised.rpc.to_string();
        if let Some(own) = self.identity.get() {
            response.cluster_id.clone_from(&own.cluster_id);
            response.answered_by = own.node_id.get();
            response.initialized = true;
        }
        response
    }

    fn preflight(
        self: Arc<Self>,
        request: DecommissionPreflightRequest,
    ) -> BoxFuture<'static, Result<DecommissionPreflightResponse, Status>> {
        Box::pin(async move { self.preflight_of(request).await })
    }

    fn decommission(
        self: Arc<Self>,
        request: DecommissionRequest,
    ) -> BoxFuture<'static, Result<DecommissionResponse, Status>> {
        Box::pin(async move { self.decommission_nodes(request).await })
    }

    fn progress(
        self: Arc<Self>,
        request: DecommissionProgressRequest,
    ) -> BoxFuture<'static, Result<DecommissionProgressResponse, Status>> {
        Box::pin(async move { self.progress_of(request).await })
    }

    fn drain(
        self: Arc<Self>,
        request: DrainRequest,
    ) -> BoxFuture<'static, Result<DrainResponse, Status>> {
        Box::pin(async move { self.drain_node(request).await })
    }

    fn undrain(
        self: Arc<Self>,
        request: UndrainRequest,
    ) -> BoxFuture<'static, Result<UndrainResponse, Status>> {
        Box::pin(async move { self.undrain_node(request).await })
    }

    fn ranges(
        self: Arc<Self>,
        request: RangesRequest,
    ) -> BoxFuture<'static, Result<RangesResponse, Status>> {
        Box::pin(async move { self.ranges_of(request).await })
    }

    fn enqueue(
        self: Arc<Self>,
        request: EnqueueRequest,
    ) -> BoxFuture<'static, Result<EnqueueResponse, Status>> {
        Box::pin(async move { self.look_at_range(request).await })
    }

    fn settings(
        self: Arc<Self>,
        request: SettingsRequest,
    ) -> BoxFuture<'static, Result<SettingsResponse, Status>> {
        Box::pin(async move { self.settings_of(&request) })
    }

    fn set_setting(
        self: Arc<Self>,
        request: SetSettingRequest,
    ) -> BoxFuture<'static, Result<SetSettingResponse, Status>> {
        Box::pin(async move { self.change_setting(request).await })
    }

    fn zone_configs(
        self: Arc<Self>,
        request: ZoneConfigsRequest,
    ) -> BoxFuture<'static, Result<ZoneConfigsResponse, Status>> {
        Box::pin(async move { self.zone_configs_of(request).await })
    }

    fn set_zone_config(
        self: Arc<Self>,
        request: SetZoneConfigRequest,
    ) -> BoxFuture<'static, Result<SetZoneConfigResponse, Status>> {
        Box::pin(async move { self.change_zone_config(request).await })
    }

    fn conformance(
        self: Arc<Self>,
        request: ConformanceRequest,
    ) -> BoxFuture<'static, Result<ConformanceResponse, Status>> {
        Box::pin(async move { self.conformance_of(request).await })
    }

    fn delete_zone_config(
        self: Arc<Self>,
        request: DeleteZoneConfigRequest,
    ) -> BoxFuture<'static, Result<DeleteZoneConfigResponse, Status>> {
        Box::pin(async move { self.remove_zone_config(request).await })
    }
}

impl HttpSource for Shared {
    fn is_ready(&self) -> bool {
        Self::is_ready(self)
    }

    fn metrics(&self) -> String {
        // A node that is no member yet still answers, with zeros, so that scrapes do not fail.
        let stats = self.own_stats().unwrap_or_default();
        let live = self.view.live_nodes(self.clock.now(), elapsed());
        let up = self.clock.wall_nanos().saturating_sub(self.started_at.wall_nanos);
        let counts = self.running.get().map(|running| running.store.counts()).unwrap_or_default();
        let activity = self.running.get().map(|running| running.sql.activity_counts());
        let (sql_statements, sql_transactions) = activity.unwrap_or_default();
        self.metrics.set_critical_localities(stats.critical_localities);
        self.metrics.encode(&MetricValues {
            live_nodes: u64::try_from(live).unwrap_or(0),
            ranges: self.range_total(),
            ranges_unavailable: stats.ranges_unavailable,
            ranges_underreplicated: stats.ranges_underreplicated,
            ranges_overreplicated: stats.ranges_overreplicated,
            ranges_violating: stats.ranges_violating,
            queue_looks: counts.queue_checks,
            replicas_added: counts.replicas_added,
            load: counts.load,
            replicas: stats.replicas,
            leaders: stats.leaders,
            leases: stats.leases,
            log_bytes: counts.log_bytes,
            log_bytes_longest: counts.log_bytes_longest,
            proposals: counts.proposals,
            log_syncs: counts.log_syncs,
            sql_connections: self.running.get().map_or(0, |running| running.pg.connections()),
            sql_connections_max: u64::try_from(self.files.sql).unwrap_or(u64::MAX),
            sql_connections_aged_out: self.running.get().map_or(0, |running| running.pg.aged_out()),
            sql_statements,
            sql_transactions,
            sql_memory_bytes: self
                .running
                .get()
                .map_or(0, |running| u64::try_from(running.sql.memory_used()).unwrap_or(u64::MAX)),
            resident_bytes: shared::resident_bytes(),
            engine: self
                .running
                .get()
                .and_then(|running| running.store.engine().memory().ok())
                .unwrap_or_default(),
            uptime_seconds: up / 1_000_000_000,
            capacity_bytes: stats.capacity_bytes,
            available_bytes: shared::available(&self.dir),
            used_bytes: stats.used_bytes,
            clock_offsets: *self.clock_offsets.lock(),
            txns: self.running.get().map(|running| running.txns.counts()).unwrap_or_default(),
            contention: self.running.get().map(|r| r.site.contention()).unwrap_or_default(),
            auto_retries: self.running.get().map_or(0, |running| running.sql.auto_retries()),
        })
    }
}

/// Warns when the liveness record lapsed, for the log of a node that was cut off.
pub(crate) fn warn_if_lapsed(shared: &Shared) {
    let until = shared.alive_until.load(Ordering::Acquire);
    if until > 0 && shared.clock.wall_nanos() > until {
        warn!("the liveness record of this node lapsed: it is cut off from the cluster");
    }
}
