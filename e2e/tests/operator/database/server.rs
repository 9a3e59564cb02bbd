//! The admin API of a fake node.

use crdb_proto::admin as api;
use crdb_proto::admin::admin_server::Admin;
use crdb_proto::admin::{
    CancelJobRequest, CancelJobResponse, ClusterStatusRequest, ClusterStatusResponse,
    ConformanceRequest, ConformanceResponse, DecommissionPreflightRequest,
    DecommissionPreflightResponse, DecommissionProgressRequest, DecommissionProgressResponse,
    DecommissionRequest, DecommissionResponse, DeleteZoneConfigRequest, DeleteZoneConfigResponse,
    DrainRequest, DrainResponse, EnqueueRequest, EnqueueResponse, InitRequest, InitResponse,
    JobsRequest, JobsResponse, Liveness, NodeStatus, PauseJobRequest, PauseJobResponse,
    RangeCounts, RangesRequest, RangesResponse, ResumeJobRequest, ResumeJobResponse,
    SetSettingRequest, SetSettingResponse, SetZoneConfigRequest, SetZoneConfigResponse,
    SettingsRequest, SettingsResponse, UndrainRequest, UndrainResponse, ZoneConfigsRequest,
    ZoneConfigsResponse,
};
use crdb_proto::kv::NodeDescriptor;
use tonic::{Request, Response, Status};

use super::{Database, InitCall, now};

pub(super) struct Node {
    pub(super) database: Database,
    pub(super) pod: String,
}

#[tonic::async_trait]
impl Admin for Node {
    async fn certificates(
        &self,
        _: Request<crdb_proto::admin::CertificatesRequest>,
    ) -> Reply<crdb_proto::admin::CertificatesResponse> {
        Ok(Response::new(self.database.mounts.report(&self.pod)))
    }

    async fn init(&self, request: Request<InitRequest>) -> Reply<InitResponse> {
        let cluster_id = request.into_inner().cluster_id;
        let mut state = self.database.state();
        let call = InitCall { pod: self.pod.clone(), cluster_id: cluster_id.clone() };
        state.init_calls.push(call);
        let Some(running) = state.running.get(&self.pod) else {
            return Err(Status::unavailable("stopping"));
        };
        let key = running.store.clone();
        match &state.cluster_id {
            Some(known) if *known != cluster_id => {
                return Err(Status::failed_precondition("cluster has already been initialized"));
            }
            Some(_) => {}
            None => {
                state.cluster_id = Some(cluster_id.clone());
                state.last_node_id = 1;
                if let Some(store) = state.stores.get_mut(&key) {
                    store.node_id = Some(1);
                }
            }
        }
        let node_id = state.stores.get(&key).and_then(|store| store.node_id).unwrap_or(0);
        self.database.changed.notify_one();
        Ok(Response::new(InitResponse { cluster_id, node_id }))
    }

    async fn cluster_status(
        &self,
        _: Request<ClusterStatusRequest>,
    ) -> Reply<ClusterStatusResponse> {
        let state = self.database.state();
        let Some(running) = state.running.get(&self.pod) else {
            return Err(Status::unavailable("stopping"));
        };
        let Some(own) = state.stores.get(&running.store) else {
            return Err(Status::internal("no store"));
        };
        let mut response = ClusterStatusResponse {
            answered_by_store_uuid: own.uuid.clone(),
            answered_by_address: own.address.clone(),
            ..ClusterStatusResponse::default()
        };
        let (Some(node_id), Some(cluster_id)) = (own.node_id, state.cluster_id.clone()) else {
            return Ok(Response::new(response));
        };
        let mut nodes: Vec<NodeStatus> = state
            .stores
            .iter()
            .filter_map(|(key, store)| {
                let alive = state.running.values().any(|running| running.store == *key);
                let liveness = if alive { Liveness::Live } else { Liveness::Suspect };
                let node_id = store.node_id?;
                Some(NodeStatus {
                    descriptor: Some(NodeDescriptor {
                        node_id,
                        address: store.address.clone(),
                        site: store.site.clone(),
                        store_uuid: store.uuid.clone(),
                        build_tag: "v0.1.0".to_owned(),
                        ..NodeDescriptor::default()
                    }),
                    liveness: liveness.into(),
                    updated_at_nanos: if alive { now() } else { store.silent_since },
                    expires_at_nanos: if alive { now() } else { store.silent_since },
                    membership: state.memberships.reported(node_id).into(),
                    replicas: state.memberships.replicas(node_id),
                    draining: state.memberships.draining.contains(&node_id),
                    ranges_unavailable: state.unavailable,
                    ..NodeStatus::default()
                })
            })
            .collect();
        nodes.sort_by_key(|node| node.descriptor.as_ref().map(|descriptor| descriptor.node_id));
        response.cluster_id = cluster_id;
        response.answered_by = node_id;
        response.initialized = true;
        response.nodes = nodes;
        response.active_version = if state.sites.is_supported { "0.2" } else { "v0.1" }.to_owned();
        response.ranges = Some(RangeCounts {
            total: 6,
            under_replicated: state.under_replicated,
            ..RangeCounts::default()
        });
        Ok(Response::new(response))
    }

    async fn check_consistency(
        &self,
        _: Request<api::CheckConsistencyRequest>,
    ) -> Reply<api::CheckConsistencyResponse> {
        Err(Status::unimplemented("the fake database has no replicas"))
    }

    async fn decommission_preflight(
        &self,
        request: Request<DecommissionPreflightRequest>,
    ) -> Reply<DecommissionPreflightResponse> {
        let request = request.into_inner();
        let response = async { self.database.state().memberships.preflight(&request) };
        let what = format!("DecommissionPreflight {:?}", request.nodes);
        Ok(Response::new(self.database.points.with_crash_points(&what, response).await))
    }

    async fn decommission(
        &self,
        request: Request<DecommissionRequest>,
    ) -> Reply<DecommissionResponse> {
        let change = request.into_inner();
        let done = async {
            let result = self.database.state().memberships.change(&change);
            self.database.changed.notify_one();
            result
        };
        let what = format!("Decommission {:?} {:?}", change.nodes, change.target());
        self.database.points.with_crash_points(&what, done).await.map(Response::new)
    }

    async fn decommission_progress(
        &self,
        request: Request<DecommissionProgressRequest>,
    ) -> Reply<DecommissionProgressResponse> {
        let request = request.into_inner();
        let response = async { self.database.state().memberships.progress(&request) };
        let what = format!("DecommissionProgress {:?}", request.nodes);
        Ok(Response::new(self.database.points.with_crash_points(&what, response).await))
    }

    async fn drain(&self, request: Request<DrainRequest>) -> Reply<DrainResponse> {
        self.database.state().memberships.draining.insert(request.into_inner().node);
        self.database.changed.notify_one();
        Ok(Response::new(DrainResponse { complete: true, ..DrainResponse::default() }))
    }

    async fn undrain(&self, request: Request<UndrainRequest>) -> Reply<UndrainResponse> {
        self.database.state().memberships.draining.remove(&request.into_inner().node);
        self.database.changed.notify_one();
        Ok(Response::new(UndrainResponse {}))
    }

    async fn ranges(&self, _: Request<RangesRequest>) -> Reply<RangesResponse> {
        unsupported()
    }

    async fn apply_user(
        &self,
        request: Request<crdb_proto::admin::ApplyUserRequest>,
    ) -> Reply<crdb_proto::admin::ApplyUserResponse> {
        self.database.state().accounts.apply_user(request.get_ref()).map(Response::new)
    }

    async fn drop_user(
        &self,
        request: Request<crdb_proto::admin::DropUserRequest>,
    ) -> Reply<crdb_proto::admin::DropUserResponse> {
        self.database.state().accounts.drop_user(request.get_ref()).map(Response::new)
    }

    async fn backup(
        &self,
        request: Request<crdb_proto::admin::BackupRequest>,
    ) -> Reply<crdb_proto::admin::BackupResponse> {
        let mut state = self.database.state();
        let cluster_id = state.cluster_id.clone().unwrap_or_default();
        state.jobs.backup(request.into_inner(), cluster_id, now())?;
        Ok(Response::new(crdb_proto::admin::BackupResponse {}))
    }

    async fn restore(
        &self,
        request: Request<crdb_proto::admin::RestoreRequest>,
    ) -> Reply<crdb_proto::admin::RestoreResponse> {
        self.database.state().jobs.restore(request.into_inner())?;
        Ok(Response::new(crdb_proto::admin::RestoreResponse {}))
    }

    async fn backups(
        &self,
        _: Request<crdb_proto::admin::BackupsRequest>,
    ) -> Reply<crdb_proto::admin::BackupsResponse> {
        let backups = self.database.state().jobs.stored.clone();
        Ok(Response::new(crdb_proto::admin::BackupsResponse { backups }))
    }

    async fn prune_backups(
        &self,
        _: Request<api::PruneBackupsRequest>,
    ) -> Reply<api::PruneBackupsResponse> {
        Err(Status::internal("this call would delete the chains of other schedules"))
    }

    async fn prune_backup_series(
        &self,
        request: Request<api::PruneBackupSeriesRequest>,
    ) -> Reply<api::PruneBackupsResponse> {
        self.database.state().jobs.prune(request.into_inner()).map(Response::new)
    }

    async fn backup_times(
        &self,
        request: Request<api::BackupsRequest>,
    ) -> Reply<api::BackupTimesResponse> {
        self.database.state().jobs.times(&request.get_ref().chain).map(Response::new)
    }

    async fn finalize_upgrade(
        &self,
        _: Request<api::FinalizeUpgradeRequest>,
    ) -> Reply<api::FinalizeUpgradeResponse> {
        Err(Status::unimplemented("the fake database has one version"))
    }

    async fn apply_database(
        &self,
        request: Request<crdb_proto::admin::ApplyDatabaseRequest>,
    ) -> Reply<crdb_proto::admin::ApplyDatabaseResponse> {
        Ok(Response::new(self.database.state().accounts.apply_database(request.into_inner())))
    }

    async fn enqueue(&self, _: Request<EnqueueRequest>) -> Reply<EnqueueResponse> {
        unsupported()
    }

    async fn settings(&self, _: Request<SettingsRequest>) -> Reply<SettingsResponse> {
        unsupported()
    }

    async fn set_setting(&self, _: Request<SetSettingRequest>) -> Reply<SetSettingResponse> {
        unsupported()
    }

    async fn zone_configs(&self, _: Request<ZoneConfigsRequest>) -> Reply<ZoneConfigsResponse> {
        unsupported()
    }

    async fn set_zone_config(
        &self,
        _: Request<SetZoneConfigRequest>,
    ) -> Reply<SetZoneConfigResponse> {
        unsupported()
    }

    async fn conformance(&self, _: Request<ConformanceRequest>) -> Reply<ConformanceResponse> {
        unsupported()
    }

    async fn jobs(&self, request: Request<JobsRequest>) -> Reply<JobsResponse> {
        self.database.state().jobs.poll(request.get_ref().job_id()).map(Response::new)
    }

    async fn pause_job(&self, _: Request<PauseJobRequest>) -> Reply<PauseJobResponse> {
        unsupported()
    }

    async fn resume_job(&self, _: Request<ResumeJobRequest>) -> Reply<ResumeJobResponse> {
        unsupported()
    }

    async fn cancel_job(&self, request: Request<CancelJobRequest>) -> Reply<CancelJobResponse> {
        self.database.state().jobs.cancel(request.get_ref().job_id)?;
        Ok(Response::new(CancelJobResponse {}))
    }

    async fn delete_zone_config(
        &self,
        _: Request<DeleteZoneConfigRequest>,
    ) -> Reply<DeleteZoneConfigResponse> {
        unsupported()
    }

    async fn what_if(&self, _: Request<api::WhatIfRequest>) -> Reply<api::WhatIfResponse> {
        unsupported()
    }

    async fn distribution(
        &self,
        _: Request<api::DistributionRequest>,
    ) -> Reply<api::DistributionResponse> {
        unsupported()
    }

    async fn range_details(
        &self,
        _: Request<api::RangeDetailsRequest>,
    ) -> Reply<api::RangeDetailsResponse> {
        unsupported()
    }

    async fn recorded_residency(
        &self,
        _: Request<api::RecordedResidencyRequest>,
    ) -> Reply<ConformanceResponse> {
        unsupported()
    }

    async fn site_records(
        &self,
        _: Request<api::SiteRecordsRequest>,
    ) -> Reply<api::SiteRecordsResponse> {
        let records = self.database.state().sites.list();
        Ok(Response::new(api::SiteRecordsResponse { records, now_nanos: now() }))
    }

    async fn update_site_record(
        &self,
        request: Request<api::UpdateSiteRecordRequest>,
    ) -> Reply<api::UpdateSiteRecordResponse> {
        self.database.state().sites.update(request.into_inner(), now()).map(Response::new)
    }

    async fn probe(&self, request: Request<api::ProbeRequest>) -> Reply<api::ProbeResponse> {
        Ok(Response::new(self.database.state().sites.probe(request.get_ref())))
    }

    async fn moves(&self, _: Request<api::MovesRequest>) -> Reply<api::MovesResponse> {
        unsupported()
    }

    async fn history(&self, _: Request<api::HistoryRequest>) -> Reply<api::HistoryResponse> {
        unsupported()
    }
}

type Reply<T> = Result<Response<T>, Status>;

fn unsupported<T>() -> Reply<T> {
    Err(Status::unimplemented("the fake database does not implement this call"))
}
