//! The admin API's calls for backups. Only admins and nodes can make them.

use std::time::Duration;

use crdb_backup::{Collection, Gap, Repository, Retained, Scope, TimeInterval};
use crdb_keys::Timestamp;
use crdb_proto::admin::{
    BackupCollection, BackupInterval, BackupRequest, BackupTimesResponse, BackupsRequest,
    BackupsResponse, PruneBackupSeriesRequest, PruneBackupsRequest, PruneBackupsResponse,
    RestoreRequest,
};
use crdb_sql_catalog::Rights;
use crdb_sql_catalog::role::{acting_user, undefined_role};
use crdb_sql_runtime::jobs::JobKind;
use crdb_sqlfront::ast::Ident;
use crdb_value::{Result, SqlError, SqlState};

use super::Backups;
use super::error::backup_error;
use super::job::backup_info;
use super::resolve::nameable_bounds;
use super::restore::{RestoreOptions, RestoreSpec, RestoreTargets};
use super::spec::{BackupMode, BackupScope, BackupSpec, KeepProtected};

fn invalid(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
}

fn interval_message(interval: &TimeInterval) -> BackupInterval {
    let ([from, to], origin) = (nameable_bounds(interval), interval.origin.as_ref());
    BackupInterval {
        chain: interval.chain.clone(),
        cluster_id: origin.map(|it| it.cluster_id.clone()).unwrap_or_default(),
        series: origin.map(|it| it.series.clone()).unwrap_or_default(),
        from_nanos: from.wall_nanos,
        to_nanos: to.wall_nanos,
        whole_cluster: origin.is_some_and(|it| it.scope == Scope::Cluster),
        ..BackupInterval::default()
    }
}

impl Backups {
    async fn admin_collection(&self, given: Option<BackupCollection>) -> Result<Collection> {
        let BackupCollection { uris, passphrase } = given.unwrap_or_default();
        let passphrase = Some(passphrase).filter(|it| !it.is_empty());
        self.resolve_collection(&uris, passphrase, &Rights::of_node()).await
    }

    async fn admin_repository(&self, given: Option<BackupCollection>) -> Result<Repository> {
        self.open_collection(&self.admin_collection(given).await?).await
    }

    /// Whether an earlier call has created the job. Fails if the id is that of another kind of job.
    async fn has_admin_job(&self, id: i64, kind: JobKind) -> Result<bool> {
        if id <= 0 {
            return Err(invalid("job_id must be positive"));
        }
        match self.node.jobs.read_job(id).await? {
            Some((job, _)) if job.kind() != kind => {
                Err(invalid(format!("job {id} is of another type")))
            }
            found => Ok(found.is_some()),
        }
    }

    /// Returns the owner of a caller's jobs. Fails if it was dropped.
    async fn job_user<'a>(&self, caller: &'a str) -> Result<&'a str> {
        let user = acting_user(caller);
        self.node
            .catalog()
            .pin()
            .await?
            .roles
            .find(user)
            .map(|_| user)
            .ok_or_else(|| undefined_role(user))
    }

    /// Serves `Backup`.
    pub async fn admin_backup(&self, caller: &str, call: BackupRequest) -> Result<()> {
        if self.has_admin_job(call.job_id, JobKind::Backup).await? {
            return Ok(());
        }
        let collection = self.admin_collection(call.collection).await?;
        let (mode, chain) = match call.incremental {
            true => (BackupMode::IncrementalOrFull(None), "LATEST IN "),
            false => (BackupMode::Full, ""),
        };
        let duration = Duration::from_secs(call.protect_seconds);
        let spec = BackupSpec {
            description: format!("BACKUP INTO {chain}'{}'", collection.default_uri().location()),
            scope: BackupScope::Cluster,
            collection,
            mode,
            as_of: None,
            revision_history: call.revision_history,
            keep_protected: (!duration.is_zero() || !call.series.is_empty())
                .then_some(KeepProtected { schedule: None, duration }),
            series: call.series,
            take_over: call.take_over,
        };
        self.start_backup(call.job_id, self.job_user(caller).await?, spec).await
    }

    /// Serves `Restore`.
    pub async fn admin_restore(&self, caller: &str, call: RestoreRequest) -> Result<()> {
        if self.has_admin_job(call.job_id, JobKind::Restore).await? {
            return Ok(());
        }
        let collection = self.admin_collection(call.collection).await?;
        let names: Vec<_> =
            call.databases.iter().map(|it| Ident::synthetic(it).to_string()).collect();
        let (targets, shown) = match call.databases.is_empty() {
            true => (RestoreTargets::Cluster, String::new()),
            false => (
                RestoreTargets::Databases(call.databases),
                format!(" DATABASE {}", names.join(", ")),
            ),
        };
        let spec = RestoreSpec {
            description: format!("RESTORE{shown} FROM '{}'", collection.default_uri().location()),
            collection,
            chain: Some(call.chain).filter(|it| !it.is_empty()),
            as_of: (call.as_of_nanos != 0).then(|| Timestamp::new(call.as_of_nanos, 0)),
            targets,
            options: RestoreOptions {
                new_db_name: Some(call.new_database_name).filter(|it| !it.is_empty()),
                skip_zone_configs: call.skip_zone_configs,
                verify: call.verify,
                grants: call.grants,
                ..RestoreOptions::default()
            },
        };
        self.start_restore(call.job_id, self.job_user(caller).await?, spec).await
    }

    /// Serves `Backups`.
    pub async fn admin_backups(&self, call: BackupsRequest) -> Result<BackupsResponse> {
        let (repository, mut backups) = (self.admin_repository(call.collection).await?, Vec::new());
        let names = repository.chain_names().await.map_err(backup_error)?;
        for name in names.iter().filter(|it| call.chain.is_empty() || **it == call.chain) {
            let chain = repository.inspect(name).await.map_err(backup_error)?;
            // Another passphrase must not look like a collection without backups.
            let is_damaged = chain.timeline().gaps.iter().any(Gap::is_damage);
            if let Some(error) = chain.unreadable.clone().filter(|_| !is_damaged) {
                return Err(backup_error(error));
            }
            let readable = chain.readable.iter().flat_map(|it| it.backups());
            let restorable = readable.filter(|it| !is_damaged || chain.problem_of(it).is_none());
            backups.extend(restorable.map(|it| backup_info(name, it)));
        }
        Ok(BackupsResponse { backups })
    }

    /// Serves `BackupTimes`.
    pub async fn admin_backup_times(&self, call: BackupsRequest) -> Result<BackupTimesResponse> {
        let (repository, mut refusal) = (self.admin_repository(call.collection).await?, None);
        let timeline = if call.chain.is_empty() {
            let status = self.backup_status().await?;
            let claim = self.collection_claim(&status, false);
            refusal = repository.claim_refusal(claim).await.map_err(backup_error)?;
            self.backup_timeline(&repository, None).await?
        } else {
            self.backup_timeline(&repository, Some(&[call.chain])).await?
        };
        let gap = |it: &Gap| BackupInterval {
            problem: it.problem(),
            damaged: it.is_damage(),
            ..interval_message(&it.interval)
        };
        Ok(BackupTimesResponse {
            restorable: timeline.restorable.iter().map(interval_message).collect(),
            gaps: timeline.gaps.iter().map(gap).collect(),
            take_over_reason: refusal.map(|it| it.to_string()).unwrap_or_default(),
        })
    }

    /// Serves `PruneBackupSeries`. `BackupTimes` reports the chains that it cannot read.
    pub async fn admin_prune_backup_series(
        &self,
        call: PruneBackupSeriesRequest,
    ) -> Result<PruneBackupsResponse> {
        if call.series.is_empty() {
            return Err(invalid("series must not be empty"));
        }
        let repository = self.admin_repository(call.collection).await?;
        let keep_from = Timestamp::new(call.keep_from_nanos, 0);
        let pruned =
            self.prune_series(&repository, (&call.series, &call.adopted_chains), keep_from);
        Ok(PruneBackupsResponse { deleted_chains: Box::pin(pruned).await? })
    }

    /// Serves `PruneBackups`.
    pub async fn admin_prune_backups(
        &self,
        call: PruneBackupsRequest,
    ) -> Result<PruneBackupsResponse> {
        let repository = self.admin_repository(call.collection).await?;
        let keep_from = Timestamp::new(call.keep_from_nanos, 0);
        let plan = repository.plan_prune(Retained::Cluster(&self.node.env.cluster_id), keep_from);
        let deletion = Box::pin(plan).await.map_err(backup_error)?;
        let deleted = self.delete_chains(&repository, &deletion).await?;
        // The others are gone, but the caller must learn that a chain is unreadable.
        match deletion.skipped.first() {
            Some((name, error)) => {
                let message = format!("the chain {name} was not considered for deletion: {error}");
                Err(SqlError::new(SqlState::OBJECT_NOT_IN_STATE, message))
            }
            None => Ok(PruneBackupsResponse { deleted_chains: deleted }),
        }
    }
}
