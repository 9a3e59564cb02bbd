//! The job that runs the [`Migration`](super::Migration) of a cluster version.

use crdb_kv::SendError;
use crdb_settings::Version;
use crdb_sql_runtime::jobs::{ClaimedJob, JobKind, JobRecord, JobRunner, JobWrite};
use crdb_sql_runtime::kv::{Batch, to_sql_error};
use crdb_value::{Result, SqlError, SqlState};
use futures::future::BoxFuture;

use super::Upgrader;

/// The runner of migrations.
pub struct MigrationRunner<'a>(pub &'a Upgrader);

impl JobRunner for MigrationRunner<'_> {
    fn step<'a>(&'a self, job: &'a mut ClaimedJob<'_>) -> BoxFuture<'a, Result<()>> {
        Box::pin(self.0.run_migration(job))
    }
}

impl Upgrader {
    /// Creates the job of the migration of `version`, if there is one, for any node to adopt.
    /// Describes the job until it has finished.
    pub(super) async fn start_migration(&self, version: Version) -> Result<Option<String>> {
        let Some(migration) = self.migration(version) else { return Ok(None) };
        // Every node derives the same id, so there is one job.
        let id = version.bits().cast_signed();
        let waiting_for = Some(format!("job {id}, the migration of version {version}"));
        if let Some((job, _)) = self.node.jobs.read_job(id).await? {
            return Ok(waiting_for.filter(|_| !job.is_finished()));
        }
        let description = format!("upgrade to version {version}: {}", migration.description());
        let now = self.node.clock.wall_nanos();
        let job =
            JobWrite::create(&JobRecord::new(id, JobKind::Migration, description, "node", now));
        let mut batch = Batch::new();
        batch.conditional_put(job.key, job.value, job.expected);
        match self.node.kv.send(batch, None, None).await {
            Ok(_) | Err(SendError::ConditionFailed { .. }) => Ok(waiting_for),
            Err(error) => Err(to_sql_error(error)),
        }
    }

    /// Runs one part of a migration, and stores its checkpoint.
    pub(crate) async fn run_migration(&self, job: &mut ClaimedJob<'_>) -> Result<()> {
        let version = Version::from_wire(job.record.id.cast_unsigned());
        let migration = self.migration(version).ok_or_else(|| {
            let message = format!("this node does not have the migration of version {version}");
            SqlError::new(SqlState::OBJECT_NOT_IN_STATE, message).with_hint("Upgrade this node.")
        })?;
        match migration.run_from(job.record.next_key.clone()).await? {
            Some(checkpoint) => {
                job.record.next_key = checkpoint;
                job.record.done += 1;
                job.record.running_status.clear();
            }
            None => job.record.finish(),
        }
        job.save().await
    }
}
