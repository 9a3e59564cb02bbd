//! A job while this node runs it: the claim, and checkpoints.

use std::pin::pin;
use std::time::Duration;

use bytes::Bytes;
use crdb_keys::{Key, layout};
use crdb_value::Result;
use futures::future::{Either, select};

use super::{Claim, JobKind, JobRecord, JobRegistry, JobStatus};
use crate::kv::{Batch, retry_error};

/// A conditional write that goes with a catalog version: of a job's record, or of a record that the
/// job restores.
#[derive(Clone)]
pub struct JobWrite {
    pub key: Key,
    /// The bytes that the record must have, or `None` for a new one.
    pub expected: Option<Bytes>,
    pub value: Bytes,
}

impl JobWrite {
    pub fn create(record: &JobRecord) -> Self {
        Self { key: layout::active_job_key(record.id), expected: None, value: record.to_bytes() }
    }
}

/// A job that this node has claimed.
pub struct ClaimedJob<'a> {
    registry: &'a JobRegistry,
    token: u64,
    /// The record with the progress since the last checkpoint.
    pub record: JobRecord,
    /// The bytes of the last checkpoint.
    stored: Bytes,
    /// Whether the claim is given up at the first checkpoint, because a statement should not wait
    /// longer.
    pub is_brief: bool,
    /// The `lock_timeout` of the statement that runs the job, or zero for none.
    pub lock_timeout: Duration,
    /// Whether a wait has exceeded `lock_timeout`.
    pub has_timed_out: bool,
}

impl JobRegistry {
    /// Whether any node may claim a job.
    pub(crate) fn is_claimable(&self, job: &JobRecord) -> bool {
        let timeout = crdb_keys::nanos(self.limits.job_claim_timeout);
        let has_expired = job.modified_nanos.saturating_add(timeout) < self.clock.wall_nanos();
        job.status() != JobStatus::Paused && (job.claim.is_none() || has_expired)
    }

    /// Claims a job under `token`, unless it is paused, archived or claimed by another runner.
    pub async fn claim_job(&self, id: i64, token: u64) -> Result<Option<ClaimedJob<'_>>> {
        let Some((mut record, Some(mut stored))) = self.read_job(id).await? else {
            return Ok(None);
        };
        if record.claim.is_none_or(|claim| claim.token != token) {
            if !self.is_claimable(&record) {
                return Ok(None);
            }
            if !record.is_finished() {
                record.claim = Some(Claim { node: self.node_id.get(), token });
                let Some(claimed) = self.replace_job(&stored, &mut record, Batch::new()).await?
                else {
                    return Ok(None);
                };
                stored = claimed;
            }
        }
        Ok(Some(ClaimedJob {
            registry: self,
            token,
            record,
            stored,
            is_brief: false,
            lock_timeout: Duration::ZERO,
            has_timed_out: false,
        }))
    }
}

impl ClaimedJob<'_> {
    /// Stores the record, which renews the claim. Fails with 40001 if another writer has changed
    /// it.
    pub async fn save(&mut self) -> Result<()> {
        self.save_with(Batch::new()).await
    }

    /// Like [`Self::save`], atomically with `writes` to the system range.
    pub async fn save_with(&mut self, writes: Batch) -> Result<()> {
        let saved = self.registry.replace_job(&self.stored, &mut self.record, writes).await?;
        self.stored = saved.ok_or_else(|| retry_error("the job has changed"))?;
        Ok(())
    }

    /// Stores the progress if that is due. Fails like [`Self::save`], and if the claim was given
    /// up.
    pub async fn checkpoint(&mut self) -> Result<()> {
        let interval = crdb_keys::nanos(self.registry.limits.job_checkpoint_interval);
        if self.registry.clock.wall_nanos() < self.record.modified_nanos.saturating_add(interval) {
            return Ok(());
        }
        if self.is_brief {
            self.release().await?;
            return Err(retry_error("the job continues in the background"));
        }
        self.save().await
    }

    /// Awaits `work`, and meanwhile stores the record to keep the claim. Drops the work
    /// and fails like [`Self::save`] after PAUSE, CANCEL or the loss of the claim.
    pub async fn while_renewing<T>(&mut self, work: impl Future<Output = T>) -> Result<T> {
        let (node, mut work) = (self.registry, Box::pin(work));
        let interval = node.limits.job_renewal_interval;
        loop {
            let since = node.clock.wall_nanos().saturating_sub(self.record.modified_nanos);
            let pause = interval.saturating_sub(Duration::from_nanos(since));
            if let Either::Left((output, _)) = select(&mut work, node.timer.sleep(pause)).await {
                return Ok(output);
            }
            match select(&mut work, pin!(self.save())).await {
                // A dropped write would leave it unknown which bytes are stored.
                Either::Left((output, save)) => return save.await.map(|()| output),
                Either::Right((saved, _)) => saved?,
            }
        }
    }

    /// Gives up the claim, so that any node can adopt the job at once.
    pub async fn release(&mut self) -> Result<()> {
        self.record.claim = None;
        self.save().await
    }

    /// Reads the record again, and returns whether the claim still holds.
    pub(crate) async fn reload(&mut self) -> Result<bool> {
        let Some((record, Some(stored))) = self.registry.read_job(self.record.id).await? else {
            return Ok(false);
        };
        (self.record, self.stored) = (record, stored);
        Ok(self.record.claim.is_some_and(|claim| claim.token == self.token))
    }

    /// Returns the write that replaces the last checkpoint with `record`.
    pub fn write(&self, record: &JobRecord) -> JobWrite {
        JobWrite { expected: Some(self.stored.clone()), ..JobWrite::create(record) }
    }

    /// Archives a job whose stored record is finished.
    pub(crate) async fn archive(self) -> Result<()> {
        if matches!(self.record.kind(), JobKind::Backup | JobKind::Restore) {
            self.registry.delete_job_details(self.record.id).await?;
        }
        self.registry.archive_job(self.record.id, self.stored).await
    }
}
