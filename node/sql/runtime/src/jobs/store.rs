//! Reading, listing and controlling the records of jobs.

use bytes::Bytes;
use crdb_keys::layout;
use crdb_kv::SendError;
use crdb_value::{Result, SqlError, SqlState};

use super::{JobCommand, JobInfo, JobRecord, JobRegistry, JobStatus};
use crate::kv::{Batch, retry_error, sql, to_sql_error};

/// The share of finished jobs after which old records are deleted, as 1 in this number.
const PRUNE_EVERY: u64 = 64;

impl JobRegistry {
    /// Reads a job, with its stored bytes if it is among the active jobs.
    pub async fn read_job(&self, id: i64) -> Result<Option<(JobRecord, Option<Bytes>)>> {
        let mut batch = Batch::new();
        batch.get(layout::active_job_key(id));
        batch.get(layout::finished_job_key(id));
        let mut reply = sql(self.kv.send(batch, None, None).await)?;
        let active = reply.value(0)?;
        let Some(bytes) = active.clone().or(reply.value(1)?) else { return Ok(None) };
        Ok(Some((JobRecord::from_bytes(&bytes)?, active)))
    }

    /// Lists the jobs that have not been archived, oldest first.
    pub async fn active_jobs(&self) -> Result<Vec<JobRecord>> {
        let mut batch = Batch::new();
        batch.scan(&layout::active_job_span(), 0, 0, false);
        let rows = sql(self.kv.send(batch, None, None).await)?.page(0)?.all_rows()?;
        rows.iter().map(|row| JobRecord::from_bytes(&row.value)).collect()
    }

    /// Lists one job, or all that still have a record, oldest first.
    pub async fn jobs(&self, id: Option<i64>) -> Result<Vec<JobInfo>> {
        if let Some(id) = id {
            return Ok(Vec::from_iter(self.read_job(id).await?.map(|(record, _)| record.info())));
        }
        // A job that finishes in between is read twice, and never missed.
        let mut jobs: std::collections::BTreeMap<_, _> =
            self.active_jobs().await?.into_iter().map(|it| (it.id, it.info())).collect();
        let mut spans = vec![layout::finished_job_span()];
        while let Some(span) = spans.pop() {
            let mut batch = Batch::new();
            batch.scan(&span, self.limits.scan_rows, self.limits.scan_bytes, false);
            for row in sql(self.kv.send(batch, None, None).await)?.page(0)?.into_rows(&mut spans) {
                let job = JobRecord::from_bytes(&row.value)?.info();
                jobs.insert(job.id, job);
            }
        }
        Ok(jobs.into_values().collect())
    }

    /// Replaces the record of an active job. Returns its new bytes, or `None` if it no longer has
    /// the bytes `stored` or the outcome is unknown. The writes of `batch` are atomic with it.
    pub(super) async fn replace_job(
        &self,
        stored: &Bytes,
        record: &mut JobRecord,
        mut batch: Batch,
    ) -> Result<Option<Bytes>> {
        record.modified_nanos = self.clock.wall_nanos();
        let bytes = record.to_bytes();
        batch.conditional_put(
            layout::active_job_key(record.id),
            bytes.clone(),
            Some(stored.clone()),
        );
        match self.kv.send(batch, None, None).await {
            Ok(_) => Ok(Some(bytes)),
            Err(SendError::ConditionFailed { .. } | SendError::Ambiguous { .. }) => Ok(None),
            Err(error) => Err(to_sql_error(error)),
        }
    }

    /// Applies `edit` to the record of a job, and stores it if it changed.
    pub async fn edit_job(
        &self,
        id: i64,
        edit: impl Fn(&mut JobRecord) -> Result<()>,
    ) -> Result<()> {
        for _ in 0..self.limits.schema_change_tries {
            let missing = || {
                SqlError::new(
                    SqlState::UNDEFINED_OBJECT,
                    format!("job with ID {id} does not exist"),
                )
            };
            let (before, stored) = self.read_job(id).await?.ok_or_else(missing)?;
            let mut record = before.clone();
            edit(&mut record)?;
            let Some(stored) = stored.filter(|_| record != before) else { return Ok(()) };
            if self.replace_job(&stored, &mut record, Batch::new()).await?.is_some() {
                return Ok(());
            }
        }
        Err(retry_error("too many concurrent changes of the job"))
    }

    /// Pauses, resumes or cancels a job. Its node follows at its next checkpoint.
    pub async fn control_job(&self, id: i64, command: JobCommand) -> Result<()> {
        self.edit_job(id, |job| apply_command(job, command)).await
    }

    /// Gives up the claim `token` of a statement that was canceled, and cancels its job if it can
    /// still be reverted. A paused job stays as it is.
    ///
    /// Returns whether the job fails, or `None` if it does not exist.
    pub async fn abandon_job(&self, id: i64, token: u64) -> Result<Option<bool>> {
        if self.read_job(id).await?.is_none() {
            return Ok(None);
        }
        self.edit_job(id, |job| {
            if job.is_revertible && job.status() == JobStatus::Running {
                job.revert(&canceled_error());
            }
            job.claim = job.claim.filter(|claim| claim.token != token);
            Ok(())
        })
        .await?;
        let fails = |status| {
            matches!(status, JobStatus::Reverting | JobStatus::Failed | JobStatus::Canceled)
        };
        Ok(self.read_job(id).await?.map(|(job, _)| fails(job.status())))
    }

    /// Moves the record of a finished job out of the active ones.
    pub(super) async fn archive_job(&self, id: i64, bytes: Bytes) -> Result<()> {
        let mut batch = Batch::new();
        batch.put(layout::finished_job_key(id), bytes);
        batch.delete(layout::active_job_key(id));
        sql(self.kv.send(batch, None, None).await)?;
        if self.env.random_u64().is_multiple_of(PRUNE_EVERY) {
            self.prune_jobs().await
        } else {
            Ok(())
        }
    }

    /// Deletes some of the oldest records, if they are too old or too many.
    async fn prune_jobs(&self) -> Result<()> {
        let mut batch = Batch::new();
        batch.count(&layout::finished_job_span(), 0);
        batch.scan(&layout::finished_job_span(), 4 * PRUNE_EVERY, self.limits.scan_bytes, false);
        let mut reply = sql(self.kv.send(batch, None, None).await)?;
        let excess = reply.count(0)?.0.saturating_sub(self.limits.finished_jobs);
        let oldest =
            self.clock.wall_nanos().saturating_sub(crdb_keys::nanos(self.limits.job_retention));
        let mut batch = Batch::new();
        for (nth, row) in (0..).zip(reply.page(1)?.into_rows(&mut Vec::new())) {
            if nth < excess || JobRecord::from_bytes(&row.value)?.modified_nanos < oldest {
                batch.delete(row.key);
            }
        }
        if batch.is_empty() { Ok(()) } else { sql(self.kv.send(batch, None, None).await).map(drop) }
    }
}

fn apply_command(job: &mut JobRecord, command: JobCommand) -> Result<()> {
    let refusal = |reason: &str| {
        SqlError::new(SqlState::OBJECT_NOT_IN_STATE, format!("job {} {reason}", job.id))
    };
    match (command, job.status()) {
        (JobCommand::Pause, JobStatus::Running) => {
            job.set_status(JobStatus::Paused);
            job.claim = None;
        }
        (JobCommand::Resume, JobStatus::Paused) => job.set_status(JobStatus::Running),
        (JobCommand::Cancel, _) if job.is_revertible => job.revert(&canceled_error()),
        (JobCommand::Pause, JobStatus::Paused)
        | (JobCommand::Resume, JobStatus::Running | JobStatus::Reverting)
        | (JobCommand::Cancel, JobStatus::Reverting | JobStatus::Canceled) => {}
        (JobCommand::Cancel, JobStatus::Running | JobStatus::Paused) => {
            return Err(refusal("can no longer be canceled").with_detail(
                "Its change has taken effect, and it only removes what was replaced or dropped.",
            ));
        }
        (_, status) => {
            let status = status.name();
            return Err(refusal(&format!(
                "has the status {status}, which does not allow this command"
            )));
        }
    }
    Ok(())
}

fn canceled_error() -> SqlError {
    SqlError::new(SqlState::QUERY_CANCELED, "job canceled by user")
}
