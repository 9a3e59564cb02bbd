//! The gRPC service `crdb.admin.v1.Admin`.

use std::sync::Arc;

use crdb_proto::admin::admin_server::{Admin, AdminServer};
use crdb_proto::admin::{
    ClusterStatusRequest, ClusterStatusResponse, ConformanceRequest, ConformanceResponse,
    DecommissionPreflightRequest, DecommissionPreflightResponse, DecommissionProgressRequest,
    DecommissionProgressResponse, DecommissionRequest, DecommissionResponse,
    DeleteZoneConfigRequest, DeleteZoneConfigResponse, DrainRequest, DrainResponse, EnqueueRequest,
    EnqueueResponse, InitRequest, InitResponse, RangesRequest, RangesResponse, SetSettingRequest,
    SetSettingResponse, SetZoneConfigRequest, SetZoneConfigResponse, SettingsRequest,
    SettingsResponse, UndrainRequest, UndrainResponse, ZoneConfigsRequest, ZoneConfigsResponse,
};
use futures::future::BoxFuture;
use tonic::{Request, Response, Status};

/// The node-side implementation of the admin RPCs.
pub(crate) trait AdminSource: Send + Sync + 'static {
    /// Bootstraps the cluster, or confirms that it already has the id `cluster_id`.
    fn init(
        self: Arc<Self>,
        cluster_id: String,
    ) -> BoxFuture<'static, Result<InitResponse, Status>>;

    /// Returns this node's view of the cluster.
    fn cluster_status(&self) -> ClusterStatusResponse;

    /// Checks whether nodes can be decommissioned.
    fn preflight(
        self: Arc<Self>,
        request: DecommissionPreflightRequest,
    ) -> BoxFuture<'static, Result<DecommissionPreflightResponse, Status>>;

    /// Changes the membership of nodes.
    fn decommission(
        self: Arc<Self>,
        request: DecommissionRequest,
    ) -> BoxFuture<'static, Result<DecommissionResponse, Status>>;

    /// Reports the progress of decommissioning nodes.
    fn progress(
        self: Arc<Self>,
        request: DecommissionProgressRequest,
    ) -> BoxFuture<'static, Result<DecommissionProgressResponse, Status>>;

    /// Drains a node of its leases and SQL sessions.
    fn drain(
        self: Arc<Self>,
        request: DrainRequest,
    ) -> BoxFuture<'static, Result<DrainResponse, Status>>;

    /// Ends a drain.
    fn undrain(
        self: Arc<Self>,
        request: UndrainRequest,
    ) -> BoxFuture<'static, Result<UndrainResponse, Status>>;

    /// Lists ranges with their replicas and what each is waiting for.
    fn ranges(
        self: Arc<Self>,
        request: RangesRequest,
    ) -> BoxFuture<'static, Result<RangesResponse, Status>>;

    /// Adds a range to its leaseholder's replicate queue.
    fn enqueue(
        self: Arc<Self>,
        request: EnqueueRequest,
    ) -> BoxFuture<'static, Result<EnqueueResponse, Status>>;

    /// Lists cluster settings.
    fn settings(
        self: Arc<Self>,
        request: SettingsRequest,
    ) -> BoxFuture<'static, Result<SettingsResponse, Status>>;

    /// Changes a cluster setting.
    fn set_setting(
        self: Arc<Self>,
        request: SetSettingRequest,
    ) -> BoxFuture<'static, Result<SetSettingResponse, Status>>;

    /// Lists zone configurations.
    fn zone_configs(
        self: Arc<Self>,
        request: ZoneConfigsRequest,
    ) -> BoxFuture<'static, Result<ZoneConfigsResponse, Status>>;

    /// Changes a zone configuration.
    fn set_zone_config(
        self: Arc<Self>,
        request: SetZoneConfigRequest,
    ) -> BoxFuture<'static, Result<SetZoneConfigResponse, Status>>;

    /// Checks ranges against their zone configurations.
    fn conformance(
        self: Arc<Self>,
        request: ConformanceRequest,
    ) -> BoxFuture<'static, Result<ConformanceResponse, Status>>;

    /// Removes a zone configuration.
    fn delete_zone_config(
        self: Arc<Self>,
        request: DeleteZoneConfigRequest,
    ) -> BoxFuture<'static, Result<DeleteZoneConfigResponse, Status>>;
}

pub(crate) struct AdminService<S>(Arc<S>);

impl<S: AdminSource> AdminService<S> {
    pub(crate) fn server(source: Arc<S>) -> AdminServer<Self> {
        AdminServer::new(Self(source))
    }
}

#[tonic::async_trait]
impl<S: AdminSource> Admin for AdminService<S> {
    async fn init(&self, request: Request<InitRequest>) -> Result<Response<InitResponse>, Status> {
        let id = request.into_inner().cluster_id;
        Arc::clone(&self.0).init(id).await.map(Response::new)
    }

    async fn cluster_status(
        &self,
        _request: Request<ClusterStatusRequest>,
    ) -> Result<Response<ClusterStatusResponse>, Status> {
        Ok(Response::new(self.0.cluster_status()))
    }

    async fn decommission_preflight(
        &self,
        request: Request<DecommissionPreflightRequest>,
    ) -> Result<Response<DecommissionPreflightResponse>, Status> {
        Arc::clone(&self.0).preflight(request.into_inner()).await.map(Response::new)
    }

    async fn decommission(
        &self,
        request: Request<DecommissionRequest>,
    ) -> Result<Response<DecommissionResponse>, Status> {
        Arc::clone(&self.0).decommission(request.into_inner()).await.map(Response::new)
    }

    async fn decommission_progress(
        &self,
        request: Request<DecommissionProgressRequest>,
    ) -> Result<Response<DecommissionProgressResponse>, Status> {
        Arc::clone(&self.0).progress(request.into_inner()).await.map(Response::new)
    }

    async fn drain(
        &self,
        request: Request<DrainRequest>,
    ) -> Result<Response<DrainResponse>, Status> {
        Arc::clone(&self.0).drain(request.into_inner()).await.map(Response::new)
    }

    async fn undrain(
        &self,
        request: Request<UndrainRequest>,
    ) -> Result<Response<UndrainResponse>, Status> {
        Arc::clone(&self.0).undrain(request.into_inner()).await.map(Response::new)
    }

    async fn ranges(
        &self,
        request: Request<RangesRequest>,
    ) -> Result<Response<RangesResponse>, Status> {
        Arc::clone(&self.0).ranges(request.into_inner()).await.map(Response::new)
    }

    async fn enqueue(
        &self,
        request: Request<EnqueueRequest>,
    ) -> Result<Response<EnqueueResponse>, Status> {
        Arc::clone(&self.0).enqueue(request.into_inner()).await.map(Response::new)
    }

    async fn settings(
        &self,
        request: Request<SettingsRequest>,
    ) -> Result<Response<SettingsResponse>, Status> {
        Arc::clone(&self.0).settings(request.into_inner()).await.map(Response::new)
    }

    async fn set_setting(
        &self,
        request: Request<SetSettingRequest>,
    ) -> Result<Response<SetSettingResponse>, Status> {
        Arc::clone(&self.0).set_setting(request.into_inner()).await.map(Response::new)
    }

    async fn zone_configs(
        &self,
        request: Request<ZoneConfigsRequest>,
    ) -> Result<Response<ZoneConfigsResponse>, Status> {
        Arc::clone(&self.0).zone_configs(request.into_inner()).await.map(Response::new)
    }

    async fn set_zone_config(
        &self,
        request: Request<SetZoneConfigRequest>,
    ) -> Result<Response<SetZoneConfigResponse>, Status> {
        Arc::clone(&self.0).set_zone_config(request.into_inner()).await.map(Response::new)
    }

    async fn conformance(
        &self,
        request: Request<ConformanceRequest>,
    ) -> Result<Response<ConformanceResponse>, Status> {
        Arc::clone(&self.0).conformance(request.into_inner()).await.map(Response::new)
    }

    async fn delete_zone_config(
        &self,
        request: Request<DeleteZoneConfigRequest>,
    ) -> Result<Response<DeleteZoneConfigResponse>, Status> {
        Arc::clone(&self.0).delete_zone_config(request.into_inner()).await.map(Response::new)
    }
}
