//! The admin calls about backups and jobs, and the Secrets that they need.

use std::collections::{BTreeMap, BTreeSet};

use crdb_api::keys::ANNOTATION_BACKUP_FOR;
use crdb_api::v1alpha1::{BackupInfo, BackupStorage, CrdbBackupSpec, CrdbCluster, CrdbRestoreSpec};
use crdb_operator_core::backup::{
    Collection, Gap, Inventory, JobReport, JobState, JobView, Problem, Prune, Reason, Span,
    UNRELATED_CLUSTER, allows, as_of_nanos, secret_names,
};
use crdb_proto::admin::admin_client::AdminClient;
use crdb_proto::admin::{
    self, BackupCollection, BackupRequest, BackupsRequest, CancelJobRequest, JobsRequest,
    PruneBackupSeriesRequest, RestoreRequest,
};
use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::jiff::Timestamp;
use kube::{Api, ResourceExt as _};
use tonic::transport::Channel;
use tonic::{Code, Status};

use crate::admin::{describe_status, is_refusal};
use crate::cluster::{Context, Error, access};

/// The maximum size of a response, enough for a listing of half a million backups.
const RESPONSE_BYTES_MAX: usize = 64 << 20;
/// The maximum number of a backup's notices that a status shows.
const NOTICES_MAX: usize = 16;
const NANOS_PER_SECOND: u64 = 1_000_000_000;

/// Returns a random positive job id.
pub(super) fn fresh_job_id() -> i64 {
    let (high, low) = uuid::Uuid::new_v4().as_u64_pair();
    i64::try_from((high ^ low) >> 1).unwrap_or(1).max(1)
}

/// The work of a job.
pub(super) enum JobSpec<'a> {
    /// A backup, with the series of its schedule or an empty one.
    Backup { spec: &'a CrdbBackupSpec, series: String },
    /// A restore, which may be the one of a cluster's `spec.restore`.
    Restore { spec: &'a CrdbRestoreSpec, is_initial: bool },
}

/// The admin API of one cluster. It connects at the first call.
pub(super) struct BackupAdmin<'a> {
    ctx: &'a Context,
    cluster: &'a CrdbCluster,
    client: Option<AdminClient<Channel>>,
}

impl<'a> BackupAdmin<'a> {
    pub(super) fn new(ctx: &'a Context, cluster: &'a CrdbCluster) -> BackupAdmin<'a> {
        BackupAdmin { ctx, cluster, client: None }
    }

    async fn client(&mut self) -> Result<AdminClient<Channel>, Problem> {
        if let Some(client) = &self.client {
            return Ok(client.clone());
        }
        let timeout = self.ctx.limits.storage_call_timeout;
        // Boxed: the future is large.
        let client = Box::pin(access::admin_client_with(self.ctx, self.cluster, timeout)).await;
        let client = client.map_err(|error| Reason::Unreachable.with(error.to_string()))?;
        Ok(self.client.insert(client.max_decoding_message_size(RESPONSE_BYTES_MAX)).clone())
    }

    /// Limits a call that contacts no storage to the usual timeout.
    async fn briefly<T>(&self, call: impl Future<Output = Result<T, Status>>) -> Result<T, Status> {
        let result = tokio::time::timeout(self.ctx.limits.call_timeout, call).await;
        result.unwrap_or_else(|_| Err(Status::deadline_exceeded("the request timed out")))
    }

    /// Asks about the job with a recorded id.
    pub(super) async fn job(&mut self, id: Option<&str>) -> JobReport {
        let mut client = match self.client().await {
            Ok(client) => client,
            Err(problem) => return JobReport::Unreachable(problem.message),
        };
        match self.briefly(client.jobs(JobsRequest { job_id: Some(job_id(id)) })).await {
            Ok(response) => {
                let job = response.into_inner().jobs.pop();
                job.map_or(JobReport::NotFound, |job| JobReport::Found(job_view(job)))
            }
            // Nodes that are too old for jobs refuse the start, with a clear message.
            Err(status) if matches!(status.code(), Code::NotFound | Code::Unimplemented) => {
                JobReport::NotFound
            }
            Err(status) => JobReport::Unreachable(describe_status(&status)),
        }
    }

    /// Cancels the job with a recorded id. The next poll shows the effect.
    pub(super) async fn cancel(&mut self, id: Option<&str>) {
        let (job_id, Ok(mut client)) = (job_id(id), self.client().await) else { return };
        if let Err(status) = self.briefly(client.cancel_job(CancelJobRequest { job_id })).await {
            tracing::warn!(job_id, error = describe_status(&status), "cannot cancel a job");
        }
    }

    /// Starts the job with a recorded id. The cluster that `spec` names gives the directory, and
    /// must be named by the Secrets. In a drill it is not the one that runs the job.
    pub(super) async fn start(
        &mut self,
        spec: JobSpec<'_>,
        id: Option<&str>,
    ) -> Result<(), Problem> {
        let (storage, cluster) = match spec {
            JobSpec::Backup { spec, .. } => (&spec.storage, &spec.cluster),
            JobSpec::Restore { spec, .. } => (&spec.source.storage, &spec.cluster),
        };
        let resolved = self.collection(storage, cluster).await?;
        let (job_id, collection) = (job_id(id), Some(encode(&resolved)));
        let mut client = self.client().await?;
        let remedy = match spec {
            JobSpec::Backup { .. } => "The fields are storage.directory and takeOver",
            JobSpec::Restore { .. } => "The field is chain",
        };
        let result = match spec {
            JobSpec::Backup { spec, series } => {
                let request = BackupRequest {
                    job_id,
                    collection,
                    incremental: spec.incremental,
                    revision_history: spec.revision_history,
                    protect_seconds: spec.protect_seconds.into(),
                    series,
                    take_over: spec.take_over,
                };
                client.backup(request).await.map(drop)
            }
            JobSpec::Restore { spec, is_initial } => {
                let CrdbRestoreSpec { source, databases, new_database_name, .. } = spec;
                if let Some(as_of) = &source.as_of
                    && is_initial
                    && source.chain.is_none()
                {
                    Box::pin(self.times(&resolved, "")).await?.check_not_superseded(as_of)?;
                }
                let request = RestoreRequest {
                    job_id,
                    collection,
                    chain: source.chain.clone().unwrap_or_default(),
                    as_of_nanos: as_of_nanos(source)?,
                    databases: databases.clone(),
                    new_database_name: new_database_name.clone().unwrap_or_default(),
                    skip_zone_configs: source.skip_zone_configs,
                    verify: source.verify,
                    grants: spec.grants && !databases.is_empty(),
                };
                client.restore(request).await.map(drop)
            }
        };
        result.map_err(|status| match problem(&resolved, &status) {
            Problem { reason: Reason::Rejected, message }
                if message.contains(UNRELATED_CLUSTER) =>
            {
                Reason::ForeignBackups.with(format!("{}. {remedy}", message.trim_end_matches('.')))
            }
            other => other,
        })
    }

    /// Deletes the expired chains of a schedule, and returns their names.
    pub(super) async fn prune(
        &mut self,
        storage: &BackupStorage,
        prune: Prune,
    ) -> Result<Vec<String>, Problem> {
        let resolved = self.collection(storage, &self.cluster.name_any()).await?;
        let keep_from = u64::try_from(prune.keep_from).unwrap_or(0);
        let request = PruneBackupSeriesRequest {
            collection: Some(encode(&resolved)),
            keep_from_nanos: keep_from.saturating_mul(NANOS_PER_SECOND),
            series: prune.series,
            adopted_chains: prune.adopted_chains,
        };
        match self.client().await?.prune_backup_series(request).await {
            Ok(response) => Ok(response.into_inner().deleted_chains),
            // An old node can only delete the chains of all writers. Its listing is `limited`, by
            // which the status reports that nothing is deleted.
            Err(status) if status.code() == Code::Unimplemented => Ok(Vec::new()),
            Err(status) => Err(problem(&resolved, &status)),
        }
    }

    /// Lists the restorable times and the backups of a collection.
    pub(super) async fn list(&mut self, storage: &BackupStorage) -> Result<Inventory, Problem> {
        let resolved = self.collection(storage, &self.cluster.name_any()).await?;
        let mut inventory = self.times(&resolved, "").await?;
        if inventory.limited {
            return Ok(inventory);
        }
        match self.backups(&resolved, "").await {
            // One chain with another passphrase fails the call, and must not hide the others.
            Err(Problem { reason: Reason::Rejected, .. }) if !inventory.restorable.is_empty() => {
                let chains: BTreeSet<_> = inventory.restorable.iter().map(|it| &it.chain).collect();
                for chain in chains.into_iter().rev().take(self.ctx.limits.status_chains_max) {
                    inventory.backups.extend(self.backups(&resolved, chain).await?);
                }
            }
            result => inventory.backups = result?,
        }
        Ok(inventory)
    }

    /// Lists the restorable times of one chain.
    pub(super) async fn list_chain(
        &mut self,
        storage: &BackupStorage,
        chain: &str,
    ) -> Result<Inventory, Problem> {
        let resolved = self.collection(storage, &self.cluster.name_any()).await?;
        self.times(&resolved, chain).await
    }

    async fn times(&mut self, resolved: &Collection, chain: &str) -> Result<Inventory, Problem> {
        let request =
            BackupsRequest { collection: Some(encode(resolved)), chain: chain.to_owned() };
        match self.client().await?.backup_times(request).await {
            Ok(response) => Ok(inventory(resolved, response.into_inner())),
            Err(status) if status.code() == Code::Unimplemented => {
                self.backups(resolved, "").await.map(Inventory::of_old_node)
            }
            Err(status) => Err(problem(resolved, &status)),
        }
    }

    async fn backups(
        &mut self,
        resolved: &Collection,
        chain: &str,
    ) -> Result<Vec<BackupInfo>, Problem> {
        let request =
            BackupsRequest { collection: Some(encode(resolved)), chain: chain.to_owned() };
        let response = self.client().await?.backups(request).await;
        let backups = response.map_err(|status| problem(resolved, &status))?.into_inner().backups;
        Ok(backups.into_iter().map(backup_info).collect())
    }

    async fn collection(
        &self,
        storage: &BackupStorage,
        cluster: &str,
    ) -> Result<Collection, Problem> {
        let namespace = self.cluster.namespace().unwrap_or_default();
        let api = Api::namespaced(self.ctx.client.clone(), &namespace);
        let mut secrets = BTreeMap::new();
        for name in secret_names(storage) {
            secrets.insert(name.to_owned(), Box::pin(read_secret(&api, name, cluster)).await?);
        }
        Collection::new(storage, &namespace, cluster, &secrets)
    }
}

/// Reads a Secret's data only if its metadata names the cluster.
async fn read_secret(api: &Api<Secret>, name: &str, cluster: &str) -> Result<Secret, Problem> {
    let failed = |error| Reason::ReconcileError.with(Error::from(error).to_string());
    let missing = || Reason::SecretNotFound.with(format!("there is no Secret {name}"));
    let found = api.get_metadata_opt(name).await.map_err(failed)?.ok_or_else(missing)?;
    if allows(cluster, &found.metadata) {
        let found = api.get_opt(name).await.map_err(failed)?.ok_or_else(missing)?;
        // It may have been replaced meanwhile.
        if allows(cluster, &found.metadata) {
            return Ok(found);
        }
    }
    Err(Reason::SecretNotAllowed.with(format!(
        "Secret {name} must list {cluster} in its annotation {ANNOTATION_BACKUP_FOR}"
    )))
}

/// Returns the recorded id. No job has the id 0, which stands for a damaged record.
fn job_id(id: Option<&str>) -> i64 {
    id.and_then(|id| id.parse().ok()).unwrap_or(0)
}

fn encode(collection: &Collection) -> BackupCollection {
    BackupCollection { uris: collection.uris.clone(), passphrase: collection.passphrase.clone() }
}

fn problem(collection: &Collection, status: &Status) -> Problem {
    let reason = if is_refusal(status) { Reason::Rejected } else { Reason::Unreachable };
    collection.redact(reason.with(describe_status(status)))
}

fn job_view(job: admin::Job) -> JobView {
    let state = match job.status.as_str() {
        "paused" => JobState::Paused,
        "reverting" => JobState::Reverting,
        "succeeded" => JobState::Succeeded,
        "failed" => JobState::Failed,
        "canceled" => JobState::Canceled,
        // A status of a later version has not ended either, and the deadline still applies.
        _ => JobState::Running,
    };
    let percent = (0..100).rfind(|it| f64::from(*it) <= job.fraction_completed * 100.0);
    JobView {
        state,
        percent: percent.unwrap_or(0),
        text: if job.error.is_empty() { job.running_status } else { job.error },
        backup: job.backup.map(backup_info),
    }
}

fn time(nanos: u64) -> Timestamp {
    Timestamp::from_nanosecond(nanos.into()).unwrap_or_default()
}

fn inventory(collection: &Collection, times: admin::BackupTimesResponse) -> Inventory {
    let redact = |text: &str| collection.redact(Reason::Rejected.with(text)).message;
    let span = |it: admin::BackupInterval| Span {
        chain: it.chain,
        cluster_id: it.cluster_id,
        series: it.series,
        from: time(it.from_nanos),
        to: time(it.to_nanos),
    };
    let gap = |it: admin::BackupInterval| Gap {
        problem: redact(&it.problem),
        damaged: it.damaged,
        span: span(it),
    };
    Inventory {
        restorable: times.restorable.into_iter().map(span).collect(),
        gaps: times.gaps.into_iter().map(gap).collect(),
        take_over_reason: Some(redact(&times.take_over_reason)).filter(|it| !it.is_empty()),
        ..Inventory::default()
    }
}

fn backup_info(mut info: admin::BackupInfo) -> BackupInfo {
    info.notices.truncate(NOTICES_MAX);
    BackupInfo {
        chain: info.chain,
        incremental: info.incremental,
        end_time: time(info.end_nanos).to_string(),
        history_start_time: (info.history_from_nanos > 0)
            .then(|| time(info.history_from_nanos).to_string()),
        bytes: info.bytes,
        rows: info.rows,
        notices: info.notices,
    }
}
