//! The SQL layer of a node: its services, and the adoption of their jobs.

use std::sync::Arc;

use crdb_backup::Destinations;
use crdb_sql_backup::{BackupRunner, Backups, RestoreRunner};
use crdb_sql_runtime::jobs::{JobKind, JobRecord, JobRunner};
use crdb_sql_runtime::node::{NodeRuntime, SqlNodeConfig};
use crdb_sql_schema::upgrade::{MigrationRunner, Upgrader};
use crdb_sql_schema::{DeletionRunner, SchemaChangeRunner, SchemaChanger};
use crdb_value::{Result, SqlError, SqlState};

/// The SQL layer of a node. Each service knows only those before it.
pub struct SqlNode {
    /// The shared handles, the catalog cache and the registry of jobs.
    pub runtime: Arc<NodeRuntime>,
    /// The finalization of upgrades.
    pub upgrader: Upgrader,
    /// Schema changes, roles and zone configurations.
    pub schema: SchemaChanger,
    /// Backups and restores.
    pub backups: Backups,
}

impl SqlNode {
    /// Creates the services. They read nothing until the catalog is adopted.
    #[must_use]
    pub fn new(config: SqlNodeConfig, destinations: Destinations) -> Arc<Self> {
        let runtime = NodeRuntime::new(config);
        let schema = SchemaChanger::new(Arc::clone(&runtime));
        let backups = Backups::new(Arc::clone(&runtime), schema.clone(), destinations);
        Arc::new(Self { upgrader: Upgrader::new(Arc::clone(&runtime)), runtime, schema, backups })
    }

    /// Claims a job unless another node is faster, and runs it until it finishes or is paused.
    /// After an error the claim expires, and the job is adopted again.
    pub async fn adopt_job(&self, id: i64) -> Result<()> {
        let (jobs, token) = (&self.runtime.jobs, self.runtime.env.random_u64());
        let Some(job) = jobs.claim_job(id, token).await? else { return Ok(()) };
        let runner: &dyn JobRunner = match job.record.kind() {
            JobKind::SchemaChange => &SchemaChangeRunner(&self.schema),
            JobKind::Deletion => &DeletionRunner(&self.schema),
            JobKind::Migration => &MigrationRunner(&self.upgrader),
            JobKind::Backup => &BackupRunner(&self.backups),
            JobKind::Restore => &RestoreRunner(&self.backups),
        };
        jobs.run_job(job, runner).await.map(drop)
    }

    /// Reverts the schema changes that the recovery from a loss of quorum at `epoch` has
    /// interrupted. Their checkpoints may have survived the rows that they had copied. After
    /// [`Backups::fence_backups`] for the same recovery, this does nothing.
    pub async fn revert_schema_changes(&self, epoch: u64) -> Result<()> {
        let jobs = self.runtime.jobs.active_jobs().await?;
        // After the list, so that it has no job that began once another node had finished.
        if self.backups.backup_status().await?.recovery_epoch >= epoch {
            return Ok(());
        }
        let message = "the cluster was recovered from a loss of quorum during the schema change";
        let error = SqlError::new(SqlState::OBJECT_NOT_IN_STATE, message)
            .with_hint("Run the statement again.");
        for job in jobs.iter().filter(|it| it.kind() == JobKind::SchemaChange) {
            let revert = |job: &mut JobRecord| {
                if job.is_revertible {
                    job.revert(&error);
                }
                Ok(())
            };
            self.runtime.jobs.edit_job(job.id, revert).await?;
        }
        Ok(())
    }
}
