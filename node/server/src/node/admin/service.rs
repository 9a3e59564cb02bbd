//! The entry of every admin call.
//!
//! A call validates its request and then asks for the [`Member`], so an invalid request gets the
//! same error whether or not the node is running. `Init`, `ClusterStatus`, `Settings`, `Undrain`,
//! `Certificates`, `Probe` and forwarded drains work without a member.
//!
//! The caller's privileges were checked before a call gets here. Calls that change something are
//! audited as attempts, before they run, because a client that disconnects cancels its handler.

use std::fmt::Debug;
use std::sync::Arc;

use crdb_proto::admin::admin_server::{Admin, AdminServer};
use crdb_proto::admin::{
    ApplyDatabaseRequest, ApplyDatabaseResponse, ApplyUserRequest, ApplyUserResponse,
    BackupRequest, BackupResponse, BackupTimesResponse, BackupsRequest, BackupsResponse,
    CancelJobRequest, CancelJobResponse, CertificatesRequest, CertificatesResponse,
    ClusterStatusRequest, ClusterStatusResponse, ConformanceRequest, ConformanceResponse,
    DecommissionPreflightRequest, DecommissionPreflightResponse, DecommissionProgressRequest,
    DecommissionProgressResponse, DecommissionRequest, DecommissionResponse,
    DeleteZoneConfigRequest, DeleteZoneConfigResponse, DistributionRequest, DistributionResponse,
    DrainRequest, DrainResponse, DropUserRequest, DropUserResponse, EnqueueRequest,
    EnqueueResponse, FinalizeUpgradeRequest, FinalizeUpgradeResponse, HistoryRequest,
    HistoryResponse, InitRequest, InitResponse, JobsRequest, JobsResponse, MovesRequest,
    MovesResponse, PauseJobRequest, PauseJobResponse, ProbeRequest, ProbeResponse,
    PruneBackupSeriesRequest, PruneBackupsRequest, PruneBackupsResponse, RangeDetailsRequest,
    RangeDetailsResponse, RangesRequest, RangesResponse, RecordedResidencyRequest, RestoreRequest,
    RestoreResponse, ResumeJobRequest, ResumeJobResponse, SetSettingRequest, SetSettingResponse,
    SetZoneConfigRequest, SetZoneConfigResponse, SettingsRequest, SettingsResponse,
    SiteRecordsRequest, SiteRecordsResponse, UndrainRequest, UndrainResponse,
    UpdateSiteRecordRequest, UpdateSiteRecordResponse, WhatIfRequest, WhatIfResponse,
    ZoneConfigsRequest, ZoneConfigsResponse,
};
use crdb_sql::JobCommand;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use tonic::{Request, Response, Status};

use super::backups::HasCollection;
use super::survey::Surveys;
use super::{
    backups, certificates, decommission, drain, history, init, jobs, ranges, settings, sites,
    survey, users, zones,
};
use crate::decommission::ProgressEstimator;
use crate::net::caller::{Caller, Principal};
use crate::net::evictable::CallOrigin;
use crate::node::audit::AuditKind;
use crate::node::member::{Member, MemberSlot};
use crate::node::process::Process;

/// The error message for a call that needs the store before it is open.
const STARTING: &str = "this node is starting";

/// The implementation of the gRPC service `crdb.admin.v1.Admin`.
pub(crate) struct AdminService {
    process: Arc<Process>,
    slot: Arc<MemberSlot>,
    /// The rate of each decommission, as observed by the progress calls to this node.
    decommissions: Mutex<ProgressEstimator>,
    surveys: Arc<Surveys>,
}

/// The handler of a call that is served from a survey. The string is the caller's name.
type SurveyHandler<T, R> =
    for<'a> fn(&'a Member, &'a Surveys, &'a str, T) -> BoxFuture<'a, Result<R, Status>>;

impl AdminService {
    pub(crate) fn server(process: Arc<Process>, slot: Arc<MemberSlot>) -> AdminServer<Self> {
        AdminServer::new(Self {
            process,
            slot,
            decommissions: Mutex::default(),
            surveys: Arc::default(),
        })
    }

    fn member(&self) -> Result<&Member, Status> {
        self.slot.member().ok_or_else(|| Status::unavailable(STARTING))
    }

    /// Serves a call from a survey. It runs on the main runtime, because its work grows with the
    /// cluster and must not delay heartbeats.
    async fn surveyed<T: Send + 'static, R: Send + 'static>(
        &self,
        request: Request<T>,
        serve: SurveyHandler<T, R>,
    ) -> Result<Response<R>, Status> {
        let user = sql_user(&request)?;
        let (slot, surveys) = (Arc::clone(&self.slot), Arc::clone(&self.surveys));
        let served = self.process.tasks.run_on_main(async move {
            let member = slot.member().ok_or_else(|| Status::unavailable(STARTING))?;
            serve(member, &surveys, &user, request.into_inner()).await
        });
        served.await.ok_or_else(|| Status::unavailable("this node is stopping"))?.map(Response::new)
    }

    /// Records a call in the audit trail, and returns its message. That must contain no secret.
    fn audited<T: Debug>(&self, kind: AuditKind, request: Request<T>) -> Result<T, Status> {
        let (caller, message) = (caller(&request)?, format!("{:?}", request.get_ref()));
        self.process.audit.record(kind, caller.principal.name(), caller.address, &message);
        Ok(request.into_inner())
    }

    /// Like [`Self::audited`], for a request that names a collection. Also returns the caller.
    fn audited_without_secrets<T: HasCollection>(
        &self,
        request: Request<T>,
    ) -> Result<(String, T), Status> {
        let (caller, message) = (caller(&request)?, request.get_ref().redacted());
        let user = caller.principal.name().to_owned();
        self.process.audit.record(AuditKind::AdminCall, &user, caller.address, &message);
        Ok((user, request.into_inner()))
    }

    /// Refuses a change of who can log in, unless the caller is an admin.
    fn check_setting(&self, request: &Request<SetSettingRequest>) -> Result<(), Status> {
        let Principal::User(user) = &caller(request)?.principal else { return Ok(()) };
        let setting = crdb_settings::find(&request.get_ref().name.to_lowercase());
        let is_admin = self.member()?.sql.schema.login(user).is_some_and(|login| login.is_admin);
        match setting.filter(|setting| setting.requires_admin() && !is_admin) {
            Some(setting) => Err(Status::permission_denied(format!(
                "user {user:?} needs the role admin to change {}",
                setting.name
            ))),
            None => Ok(()),
        }
    }
}

fn caller<T>(request: &Request<T>) -> Result<&Caller, Status> {
    let origin = request.extensions().get::<CallOrigin>().map(|it| &it.caller);
    // The console's calls have no connection of their own.
    origin
        .or_else(|| request.extensions().get())
        .ok_or_else(|| Status::internal("the call has no connection"))
}

/// Returns the user whose privileges decide what a call sees of tables.
fn sql_user<T>(request: &Request<T>) -> Result<String, Status> {
    Ok(match &caller(request)?.principal {
        Principal::Node => "root".to_owned(),
        other => other.name().to_owned(),
    })
}

#[tonic::async_trait]
impl Admin for AdminService {
    async fn init(&self, request: Request<InitRequest>) -> Result<Response<InitResponse>, Status> {
        let cluster_id = self.audited(AuditKind::AdminCall, request)?.cluster_id;
        if let Some(id) = &self.process.config.expected_cluster_id
            && self.slot.identity().is_none()
        {
            let text = format!("this node only joins cluster {id}, because of --expect-cluster-id");
            return Err(Status::failed_precondition(text));
        }
        init::init(&self.process.forming, &self.slot, &cluster_id).await.map(Response::new)
    }

    async fn cluster_status(
        &self,
        _request: Request<ClusterStatusRequest>,
    ) -> Result<Response<ClusterStatusResponse>, Status> {
        let process = &self.process;
        if let Some(member) = self.slot.member() {
            process.view.update_stats(member.stats.read());
        }
        let mut response = process.cluster_status();
        response.answered_by_store_uuid.clone_from(&process.store_uuid);
        let statements = self.slot.member().map(|it| it.connections.statement_counts());
        response.answered_by_statements = Some(statements.unwrap_or_default());
        response.answered_by_address = process.advertised.rpc.to_string();
        if let Some(own) = self.slot.identity() {
            response.cluster_id.clone_from(&own.cluster_id);
            response.answered_by = own.node_id.get();
            response.initialized = true;
            response.active_version = process.version.get().to_string();
        }
        Ok(Response::new(response))
    }

    async fn decommission_preflight(
        &self,
        request: Request<DecommissionPreflightRequest>,
    ) -> Result<Response<DecommissionPreflightResponse>, Status> {
        let request = request.into_inner();
        let nodes = decommission::parse_nodes(&request.nodes)?;
        decommission::run_preflight(self.member()?, &nodes, request.strict).await.map(Response::new)
    }

    async fn decommission(
        &self,
        request: Request<DecommissionRequest>,
    ) -> Result<Response<DecommissionResponse>, Status> {
        let request = self.audited(AuditKind::AdminCall, request)?;
        let nodes = decommission::parse_nodes(&request.nodes)?;
        let to = decommission::parse_target(request.target)?;
        decommission::change(self.member()?, &nodes, to, request.generation)
            .await
            .map(Response::new)
    }

    async fn decommission_progress(
        &self,
        request: Request<DecommissionProgressRequest>,
    ) -> Result<Response<DecommissionProgressResponse>, Status> {
        let request = request.into_inner();
        let nodes = decommission::parse_nodes(&request.nodes)?;
        decommission::progress(self.member()?, &self.decommissions, &nodes).await.map(Response::new)
    }

    async fn drain(
        &self,
        request: Request<DrainRequest>,
    ) -> Result<Response<DrainResponse>, Status> {
        let request = self.audited(AuditKind::RenewedAdminCall, request)?;
        let own = self.slot.node_id();
        if let Some(address) = drain::route(&self.process, own, request.node, request.forwarded)? {
            return drain::forward(&self.process, &address, request).await.map(Response::new);
        }
        drain::drain(self.member()?, request).await.map(Response::new)
    }

    async fn undrain(
        &self,
        request: Request<UndrainRequest>,
    ) -> Result<Response<UndrainResponse>, Status> {
        let request = self.audited(AuditKind::RenewedAdminCall, request)?;
        drain::undrain(&self.process, self.slot.node_id(), request).await.map(Response::new)
    }

    async fn ranges(
        &self,
        request: Request<RangesRequest>,
    ) -> Result<Response<RangesResponse>, Status> {
        let request = request.into_inner();
        ranges::list(self.member()?, request).await.map(Response::new)
    }

    async fn what_if(
        &self,
        request: Request<WhatIfRequest>,
    ) -> Result<Response<WhatIfResponse>, Status> {
        self.surveyed(request, |member, surveys, user, request| {
            Box::pin(survey::what_if(member, surveys, user, request))
        })
        .await
    }

    async fn distribution(
        &self,
        request: Request<DistributionRequest>,
    ) -> Result<Response<DistributionResponse>, Status> {
        self.surveyed(request, |member, surveys, user, request| {
            Box::pin(survey::distribution(member, surveys, user, request))
        })
        .await
    }

    async fn range_details(
        &self,
        request: Request<RangeDetailsRequest>,
    ) -> Result<Response<RangeDetailsResponse>, Status> {
        self.surveyed(request, |member, surveys, user, request| {
            Box::pin(survey::range_details(member, surveys, user, request))
        })
        .await
    }

    async fn moves(
        &self,
        request: Request<MovesRequest>,
    ) -> Result<Response<MovesResponse>, Status> {
        self.surveyed(request, |member, surveys, _, _| {
            Box::pin(history::moves(member, surveys).map(Ok))
        })
        .await
    }

    async fn history(
        &self,
        request: Request<HistoryRequest>,
    ) -> Result<Response<HistoryResponse>, Status> {
        Ok(Response::new(history::history(self.member()?, request.into_inner())))
    }

    async fn enqueue(
        &self,
        request: Request<EnqueueRequest>,
    ) -> Result<Response<EnqueueResponse>, Status> {
        let request = self.audited(AuditKind::AdminCall, request)?;
        ranges::enqueue(self.member()?, request).await.map(Response::new)
    }

    async fn check_consistency(
        &self,
        request: Request<crdb_proto::admin::CheckConsistencyRequest>,
    ) -> Result<Response<crdb_proto::admin::CheckConsistencyResponse>, Status> {
        let _busy = request.extensions().get::<CallOrigin>().map(|it| it.activity.busy());
        // Without the request, whose key may hold the values of a row.
        let (caller, kind) = (caller(&request)?, AuditKind::RenewedAdminCall);
        self.process.audit.record(
            kind,
            caller.principal.name(),
            caller.address,
            "CheckConsistency",
        );
        super::consistency::check(self.member()?, request.into_inner()).await.map(Response::new)
    }

    async fn settings(
        &self,
        request: Request<SettingsRequest>,
    ) -> Result<Response<SettingsResponse>, Status> {
        let request = request.into_inner();
        settings::list(&self.process.settings, &request).map(Response::new)
    }

    async fn set_setting(
        &self,
        request: Request<SetSettingRequest>,
    ) -> Result<Response<SetSettingResponse>, Status> {
        if let Err(status) = self.check_setting(&request) {
            if status.code() == tonic::Code::PermissionDenied {
                self.audited(AuditKind::AdminCallDenied, request)?;
            }
            return Err(status);
        }
        let request = self.audited(AuditKind::AdminCall, request)?;
        settings::set(&self.member()?.sql, request).await.map(Response::new)
    }

    async fn backup(
        &self,
        request: Request<BackupRequest>,
    ) -> Result<Response<BackupResponse>, Status> {
        let (user, request) = self.audited_without_secrets(request)?;
        let started = Box::pin(self.member()?.sql.backups.admin_backup(&user, request)).await;
        started.map(|()| Response::new(BackupResponse {})).map_err(backups::status)
    }

    async fn restore(
        &self,
        request: Request<RestoreRequest>,
    ) -> Result<Response<RestoreResponse>, Status> {
        let (user, request) = self.audited_without_secrets(request)?;
        let started = Box::pin(self.member()?.sql.backups.admin_restore(&user, request)).await;
        started.map(|()| Response::new(RestoreResponse {})).map_err(backups::status)
    }

    async fn backups(
        &self,
        request: Request<BackupsRequest>,
    ) -> Result<Response<BackupsResponse>, Status> {
        let listed = Box::pin(self.member()?.sql.backups.admin_backups(request.into_inner())).await;
        listed.map(Response::new).map_err(backups::status)
    }

    async fn prune_backups(
        &self,
        request: Request<PruneBackupsRequest>,
    ) -> Result<Response<PruneBackupsResponse>, Status> {
        let (_, request) = self.audited_without_secrets(request)?;
        let pruned = Box::pin(self.member()?.sql.backups.admin_prune_backups(request)).await;
        pruned.map(Response::new).map_err(backups::status)
    }

    async fn prune_backup_series(
        &self,
        request: Request<PruneBackupSeriesRequest>,
    ) -> Result<Response<PruneBackupsResponse>, Status> {
        let (_, request) = self.audited_without_secrets(request)?;
        let pruned = Box::pin(self.member()?.sql.backups.admin_prune_backup_series(request)).await;
        pruned.map(Response::new).map_err(backups::status)
    }

    async fn backup_times(
        &self,
        request: Request<BackupsRequest>,
    ) -> Result<Response<BackupTimesResponse>, Status> {
        let listed =
            Box::pin(self.member()?.sql.backups.admin_backup_times(request.into_inner())).await;
        listed.map(Response::new).map_err(backups::status)
    }

    async fn finalize_upgrade(
        &self,
        request: Request<FinalizeUpgradeRequest>,
    ) -> Result<Response<FinalizeUpgradeResponse>, Status> {
        self.audited(AuditKind::RenewedAdminCall, request)?;
        settings::finalize_upgrade(&self.member()?.sql).await.map(Response::new)
    }

    async fn zone_configs(
        &self,
        request: Request<ZoneConfigsRequest>,
    ) -> Result<Response<ZoneConfigsResponse>, Status> {
        let request = request.into_inner();
        let names = zones::parse_targets(request.targets)?;
        zones::list(&self.member()?.sql, names).await.map(Response::new)
    }

    async fn set_zone_config(
        &self,
        request: Request<SetZoneConfigRequest>,
    ) -> Result<Response<SetZoneConfigResponse>, Status> {
        let request = self.audited(AuditKind::AdminCall, request)?;
        let name = zones::parse_target(request.target)?;
        let change = zones::parse_change(request.config, request.replace)?;
        let author = zones::author(&request.owner, request.take_over);
        zones::set(&self.member()?.sql, &name, &change, author).await.map(Response::new)
    }

    async fn conformance(
        &self,
        request: Request<ConformanceRequest>,
    ) -> Result<Response<ConformanceResponse>, Status> {
        let request = request.into_inner();
        let names = zones::parse_targets(request.targets)?;
        zones::conformance(&self.member()?.sql, &names, request.with_history)
            .await
            .map(Response::new)
    }

    async fn recorded_residency(
        &self,
        _request: Request<RecordedResidencyRequest>,
    ) -> Result<Response<ConformanceResponse>, Status> {
        zones::recorded_residency(&self.member()?.sql).await.map(Response::new)
    }

    async fn delete_zone_config(
        &self,
        request: Request<DeleteZoneConfigRequest>,
    ) -> Result<Response<DeleteZoneConfigResponse>, Status> {
        let request = self.audited(AuditKind::AdminCall, request)?;
        let name = zones::parse_target(request.target)?;
        zones::delete(&self.member()?.sql, &name, &request.owner).await.map(Response::new)
    }

    async fn jobs(&self, request: Request<JobsRequest>) -> Result<Response<JobsResponse>, Status> {
        let (user, request) = (sql_user(&request)?, request.into_inner());
        jobs::list(&self.member()?.sql, &user, request.job_id).await.map(Response::new)
    }

    async fn pause_job(
        &self,
        request: Request<PauseJobRequest>,
    ) -> Result<Response<PauseJobResponse>, Status> {
        let id = self.audited(AuditKind::AdminCall, request)?.job_id;
        jobs::control(&self.member()?.sql, id, JobCommand::Pause).await?;
        Ok(Response::new(PauseJobResponse {}))
    }

    async fn resume_job(
        &self,
        request: Request<ResumeJobRequest>,
    ) -> Result<Response<ResumeJobResponse>, Status> {
        let id = self.audited(AuditKind::AdminCall, request)?.job_id;
        jobs::control(&self.member()?.sql, id, JobCommand::Resume).await?;
        Ok(Response::new(ResumeJobResponse {}))
    }

    async fn cancel_job(
        &self,
        request: Request<CancelJobRequest>,
    ) -> Result<Response<CancelJobResponse>, Status> {
        let id = self.audited(AuditKind::AdminCall, request)?.job_id;
        jobs::control(&self.member()?.sql, id, JobCommand::Cancel).await?;
        Ok(Response::new(CancelJobResponse {}))
    }

    async fn certificates(
        &self,
        _request: Request<CertificatesRequest>,
    ) -> Result<Response<CertificatesResponse>, Status> {
        let insecure = self.slot.member().map_or(0, |it| it.connections.insecure_sessions());
        Ok(Response::new(certificates::describe(self.process.credentials.as_deref(), insecure)))
    }

    async fn site_records(
        &self,
        _request: Request<SiteRecordsRequest>,
    ) -> Result<Response<SiteRecordsResponse>, Status> {
        sites::list(self.member()?).await.map(Response::new)
    }

    async fn update_site_record(
        &self,
        request: Request<UpdateSiteRecordRequest>,
    ) -> Result<Response<UpdateSiteRecordResponse>, Status> {
        // Without the body, so that heartbeats count as repetitions.
        let record = request.get_ref().record.as_ref();
        let (site, removed) = record.map_or(("", false), |it| (&it.site, it.removed));
        let message = format!("UpdateSiteRecord {{ site: {site:?}, removed: {removed} }}");
        let (caller, kind) = (caller(&request)?, AuditKind::RenewedAdminCall);
        self.process.audit.record(kind, caller.principal.name(), caller.address, &message);
        Box::pin(sites::update(self.member()?, request.into_inner())).await?;
        Ok(Response::new(UpdateSiteRecordResponse {}))
    }

    async fn probe(
        &self,
        request: Request<ProbeRequest>,
    ) -> Result<Response<ProbeResponse>, Status> {
        sites::probe(&self.process, &self.slot, request.into_inner()).await.map(Response::new)
    }

    async fn apply_user(
        &self,
        request: Request<ApplyUserRequest>,
    ) -> Result<Response<ApplyUserResponse>, Status> {
        let actor = users::actor(caller(&request)?);
        let outcome = self.member()?.sql.schema.apply_user(request.get_ref(), &actor).await;
        outcome.map(Response::new).map_err(users::status)
    }

    async fn drop_user(
        &self,
        request: Request<DropUserRequest>,
    ) -> Result<Response<DropUserResponse>, Status> {
        let actor = users::actor(caller(&request)?);
        let outcome = self.member()?.sql.schema.drop_user(request.get_ref(), &actor).await;
        outcome.map(Response::new).map_err(users::status)
    }

    async fn apply_database(
        &self,
        request: Request<ApplyDatabaseRequest>,
    ) -> Result<Response<ApplyDatabaseResponse>, Status> {
        let actor = users::actor(caller(&request)?);
        let outcome = self.member()?.sql.schema.apply_database(request.get_ref(), &actor).await;
        outcome.map(Response::new).map_err(users::status)
    }
}
