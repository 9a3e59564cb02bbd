//! The loop that runs the steps of a job, whatever its kind.

use std::time::Duration;

use crdb_value::{Result, SqlError, SqlState};
use futures::future::BoxFuture;

use super::{ClaimedJob, JobRecord, JobRegistry};

/// The work of one kind of job.
pub trait JobRunner: Sync {
    /// Advances a job from its last checkpoint. It is called until the job has finished.
    fn step<'a>(&'a self, job: &'a mut ClaimedJob<'_>) -> BoxFuture<'a, Result<()>>;

    /// Stores what must outlast the record of a finished job. It may be called more than once.
    fn before_archive<'a>(&'a self, _job: &'a JobRecord) -> BoxFuture<'a, Result<()>> {
        Box::pin(async { Ok(()) })
    }
}

/// Whether an error says nothing about the change itself, so that the step is worth repeating.
pub fn is_transient(error: &SqlError) -> bool {
    [
        SqlState::SERIALIZATION_FAILURE,
        SqlState::COMPLETION_UNKNOWN,
        SqlState::CANNOT_CONNECT_NOW,
        SqlState::OUT_OF_MEMORY,
    ]
    .contains(&error.code)
}

impl JobRegistry {
    /// Lists the jobs that no node runs although they are not paused, oldest first.
    pub async fn adoptable_jobs(&self) -> Result<Vec<i64>> {
        let jobs = self.active_jobs().await?;
        Ok(jobs.iter().filter(|job| self.is_claimable(job)).map(|job| job.id).collect())
    }

    /// Runs the steps of a job until it finishes or the claim is lost. Returns the whole error for
    /// which this call reverted the job, if it did.
    pub async fn run_job(
        &self,
        mut job: ClaimedJob<'_>,
        runner: &dyn JobRunner,
    ) -> Result<Option<SqlError>> {
        let (mut failures, mut cause) = (0, None);
        while !job.record.is_finished() {
            let done = job.record.done;
            let mut outcome = runner.step(&mut job).await;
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
        runner.before_archive(&job.record).await?;
        job.archive().await.map(|()| cause)
    }

    /// Sleeps between the polls of a wait that began at `started`, briefly enough to keep a claim.
    pub async fn pause_job(&self, started: u64) {
        let pause = (Duration::from_nanos(self.clock.wall_nanos().saturating_sub(started)) / 16)
            .min(self.limits.job_claim_timeout / 10);
        self.timer.sleep(pause.max(self.limits.schema_change_poll_interval)).await;
    }
}
