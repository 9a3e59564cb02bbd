//! Running a job in the statement that has started it.

use std::time::Duration;

use crdb_sql_catalog::TableName;
use crdb_sql_runtime::activity::CancelFlag;
use crdb_sql_runtime::jobs::{ClaimedJob, JobRecord, JobRunner, JobStatus, is_transient};
use crdb_value::{Result, SqlError, SqlState};
use futures::future::BoxFuture;

use super::SchemaChanger;
use super::alter::SchemaStatement;
use super::wait::CatalogWait;

/// The runner of online schema changes.
pub struct SchemaChangeRunner<'a>(pub &'a SchemaChanger);

impl JobRunner for SchemaChangeRunner<'_> {
    fn step<'a>(&'a self, job: &'a mut ClaimedJob<'_>) -> BoxFuture<'a, Result<()>> {
        Box::pin(self.0.step_schema_change(job))
    }
}

impl SchemaChanger {
    /// Finishes the rollback of a table's job if no node runs it, so that a statement can be
    /// repeated right after it was canceled.
    pub(super) async fn finish_abandoned_job(&self, name: &TableName) -> Result<()> {
        let catalog = self.node.catalog().pin().await?.data();
        let table = catalog.relation_id(name.schema, &name.name);
        let Some(id) = table.and_then(|id| catalog.table_by_id(id)?.elements.job) else {
            return Ok(());
        };
        if self
            .node
            .jobs
            .read_job(id)
            .await?
            .is_some_and(|(job, _)| job.status() == JobStatus::Reverting)
            && let Some(job) = self.node.jobs.claim_job(id, self.node.env.random_u64()).await?
        {
            self.node.jobs.run_job(job, &SchemaChangeRunner(self)).await?;
        }
        Ok(())
    }

    /// Runs the job of a statement, or waits while it is paused or another node runs it. Returns
    /// its final record, or its error.
    pub(super) async fn follow_job(&self, statement: &SchemaStatement<'_>) -> Result<JobRecord> {
        let SchemaStatement { job, token, lock_timeout, cancel, .. } = *statement;
        self.follow_claimed(&SchemaChangeRunner(self), job, token, lock_timeout, cancel).await
    }

    /// Like `Self::follow_job`, for any statement that claims its job under `token`.
    pub async fn follow_claimed(
        &self,
        runner: &dyn JobRunner,
        id: i64,
        token: u64,
        lock_timeout: Duration,
        cancel: &CancelFlag,
    ) -> Result<JobRecord> {
        let started = self.node.clock.wall_nanos();
        let detached = |error: SqlError| match is_transient(&error) {
            true => SqlError::new(
                SqlState::COMPLETION_UNKNOWN,
                format!("job {id} was interrupted: {}", error.message),
            )
            .with_hint("It continues in the background. SHOW JOBS has its outcome."),
            false => error,
        };
        let mut cause = None;
        loop {
            if let Some(mut job) = self.node.jobs.claim_job(id, token).await.map_err(detached)? {
                job.lock_timeout = lock_timeout;
                cause = cause.or(self.node.jobs.run_job(job, runner).await.map_err(detached)?);
            }
            match self.node.jobs.read_job(id).await.map_err(detached)? {
                Some((job, _)) if job.is_finished() => {
                    let Some(stored) = job.failure() else { return Ok(job) };
                    // No node may go on enforcing what the client knows to have failed.
                    drop(CatalogWait::new(job.catalog_version).run(&self.node).await);
                    return Err(cause.unwrap_or(stored));
                }
                Some(_) => cancel.check()?,
                None => return Err(SqlError::internal(format!("the record of job {id} is gone"))),
            }
            self.node.jobs.pause_job(started).await;
        }
    }
}
