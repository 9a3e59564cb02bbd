//! Running jobs: in the statement that started them, or in the background after their adoption.

use std::sync::Arc;
use std::time::Duration;

use crdb_value::{Result, SqlError, SqlState};
use futures::FutureExt as _;

use super::alter::SchemaStatement;
use super::wait::CatalogWait;
use crate::activity::CancelFlag;
use crate::catalog::TableName;
use crate::jobs::{ClaimedJob, JobKind, JobRecord, JobStatus};
use crate::node::SqlNode;

/// Whether an error says nothing about the change itself, so that the step is worth repeating.
pub(crate) fn is_transient(error: &SqlError) -> bool {
    [
        SqlState::SERIALIZATION_FAILURE,
        SqlState::COMPLETION_UNKNOWN,
        SqlState::CANNOT_CONNECT_NOW,
        SqlState::OUT_OF_MEMORY,
    ]
    .contains(&error.code)
}

impl SqlNode {
    /// Lists the jobs that no node runs although they are not paused, oldest first.
    pub async fn adoptable_jobs(&self) -> Result<Vec<i64>> {
        let jobs = self.active_jobs().await?;
        Ok(jobs.iter().filter(|job| self.is_claimable(job)).map(|job| job.id).collect())
    }

    /// Claims a job unless another node is faster, and runs it until it finishes or is paused.
    /// After an error the claim expires, and the job is adopted again.
    pub async fn adopt_job(self: &Arc<Self>, id: i64) -> Result<()> {
        match self.claim_job(id, self.env.random_u64()).await? {
            Some(job) => self.run_job(job).await.map(drop),
            None => Ok(()),
        }
    }

    /// Finishes the rollback of a table's job if no node runs it, so that a statement can be
    /// repeated right after it was canceled.
    pub(super) async fn finish_abandoned_job(self: &Arc<Self>, name: &TableName) -> Result<()> {
        let catalog = self.catalog().pin().await?.data();
        let table = catalog.relation_id(name.schema, &name.name);
        let Some(id) = table.and_then(|id| catalog.table_by_id(id)?.elements.job) else {
            return Ok(());
        };
        match self.read_job(id).await? {
            Some((job, _)) if job.status() == JobStatus::Reverting => self.adopt_job(id).await,
            _ => Ok(()),
        }
    }

    /// Runs the job of a statement, or waits while it is paused or another node runs it. Returns
    /// its final record, or its error.
    pub(super) async fn follow_job(
        self: &Arc<Self>,
        statement: &SchemaStatement<'_>,
    ) -> Result<JobRecord> {
        let SchemaStatement { job, token, lock_timeout, cancel, .. } = *statement;
        self.follow_claimed(job, token, lock_timeout, cancel).await
    }

    /// Like [`Self::follow_job`], for any statement that claims its job under `token`.
    pub(crate) async fn follow_claimed(
        self: &Arc<Self>,
        id: i64,
        token: u64,
        lock_timeout: Duration,
        cancel: &CancelFlag,
    ) -> Result<JobRecord> {
        let started = self.clock.wall_nanos();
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
            if let Some(mut job) = self.claim_job(id, token).await.map_err(detached)? {
                job.lock_timeout = lock_timeout;
                cause = cause.or(self.run_job(job).await.map_err(detached)?);
            }
            match self.read_job(id).await.map_err(detached)? {
                Some((job, _)) if job.is_finished() => {
                    let Some(stored) = job.failure() else { return Ok(job) };
                    // No node may go on enforcing what the client knows to have failed.
                    drop(CatalogWait::new(job.catalog_version).run(self).await);
                    return Err(cause.unwrap_or(stored));
                }
                Some(_) => cancel.check()?,
                None => return Err(SqlError::internal(format!("the record of job {id} is gone"))),
            }
            self.pause_job(started).await;
        }
    }

    /// Runs the steps of a job until it finishes or the claim is lost. Returns the whole error for
    /// which this call reverted the job, if it did.
    pub(super) async fn run_job(
        self: &Arc<Self>,
        mut job: ClaimedJob<'_>,
    ) -> Result<Option<SqlError>> {
        let (mut failures, mut cause) = (0, None);
        while !job.record.is_finished() {
            let done = job.record.done;
            let mut outcome = match job.record.kind() {
                JobKind::SchemaChange => Box::pin(self.step_schema_change(&mut job)).await,
                JobKind::Deletion => Box::pin(self.run_deletion(&mut job)).await,
                JobKind::Migration => Box::pin(self.run_migration(&mut job)).await,
                // Erasing the types keeps the check for `Send` within the recursion limit.
                JobKind::Backup => self.run_backup(&mut job).boxed().await,
                JobKind::Restore => self.run_restore(&mut job).boxed().await,
            };
            match &outcome {
                Err(error) if job.record.is_revertible && !is_transient(error) => {
                    job.record.revert(error);
                    cause = Some(error.clone());
                    outcome = job.save().await;
                }
                Err(error) if job.has_timed_out => {
                    job.release().await?;
                    let hint = format!(
                        "Job {} finishes in the background once these transactions have ended.",
                        job.record.id
                    );
                    return Err(job
                        .record
                        .failure()
                        .unwrap_or_else(|| error.clone())
                        .with_hint(hint));
                }
                _ => {}
            }
            failures = if outcome.is_ok() || job.record.done > done { 0 } else { failures + 1 };
            if let Err(error) = &outcome
                && failures >= self.limits.job_tries
            {
                job.record.running_status = format!("retrying after an error: {}", error.message);
                return job.save().await.and(Err(error.clone()));
            }
            if failures > 1 {
                self.timer.sleep(self.limits.schema_change_poll_interval * failures).await;
            }
            if !job.reload().await? {
                return Ok(cause);
            }
        }
        job.archive().await.map(|()| cause)
    }

    /// Sleeps between the polls of a wait that began at `started`, briefly enough to keep a claim.
    pub(crate) async fn pause_job(&self, started: u64) {
        let pause =
            (self.catalog().elapsed_since(started) / 16).min(self.limits.job_claim_timeout / 10);
        self.timer.sleep(pause.max(self.limits.schema_change_poll_interval)).await;
    }
}
