//! The outcomes of the cluster's backups, which outlast the records of their jobs.

use crdb_keys::layout;
use crdb_sql_catalog::{decode_stored, encode_stored};
use crdb_sql_runtime::jobs::{JobRecord, JobStatus};
use crdb_sql_runtime::kv::{Batch, sql};
use crdb_value::Result;
use prost::Message;

use super::Backups;

/// The outcomes of all backups so far. Written from `Version::BACKUPS` on. Times are in nanoseconds
/// since the Unix epoch, and 0 for never.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct BackupStatus {
    /// The latest end time of a backup that has succeeded.
    #[prost(uint64, tag = "1")]
    pub last_success_nanos: u64,
    /// The time of the latest failure.
    #[prost(uint64, tag = "2")]
    pub last_failure_nanos: u64,
    /// The number of backups that failed, or that a schedule could not start or finish in time.
    #[prost(uint64, tag = "3")]
    pub failures: u64,
    /// The job that `failures` counted last, so that a repeated report counts once.
    #[prost(int64, tag = "4")]
    last_failed_job: i64,
    /// The time of the last recovery from a loss of quorum. Old nodes may ignore it: they continue
    /// a chain across a recovery anyway.
    #[prost(uint64, tag = "5")]
    pub recovery_epoch: u64,
    /// The cluster from which this one was restored, or empty. Old nodes may ignore it: a backup to
    /// the collection of that cluster then needs `take_over`.
    #[prost(string, tag = "6")]
    restored_from: String,
    /// The time of that restore. Old nodes may ignore it likewise.
    #[prost(uint64, tag = "7")]
    restored_nanos: u64,
    /// The time at which the stores were found to be an older copy.
    /// Written from `Version::V0_2` on.
    #[prost(uint64, tag = "8")]
    pub(crate) older_copy_nanos: u64,
    /// The end of the newest backup of `restored_from` that the restore could see. Old nodes may
    /// ignore it: the time of the restore then stands for it.
    #[prost(uint64, optional, tag = "9")]
    source_end_nanos: Option<u64>,
}

impl BackupStatus {
    /// Returns the time before which the stored versions may not be the history that users saw.
    pub(crate) fn history_floor_nanos(&self) -> u64 {
        self.recovery_epoch.max(self.restored_nanos).max(self.older_copy_nanos)
    }

    /// Returns the cluster from which this one was restored, and the time up to which the restore
    /// could see its backups.
    pub(crate) fn restored_from(&self) -> Option<(&str, u64)> {
        (!self.restored_from.is_empty())
            .then_some((&self.restored_from, self.source_end_nanos.unwrap_or(self.restored_nanos)))
    }
}

impl Backups {
    pub async fn backup_status(&self) -> Result<BackupStatus> {
        let mut batch = Batch::new();
        batch.get(layout::backup_status_key());
        let stored = sql(self.node.kv.send(batch, None, None).await)?.value(0)?;
        let status = stored.as_deref().map(|it| decode_stored(it, "backup status")).transpose()?;
        Ok(status.unwrap_or_default())
    }

    /// Records the outcome of a finished backup job.
    pub(super) async fn record_backup(&self, job: &JobRecord) -> Result<()> {
        match (job.status(), &job.backup) {
            (JobStatus::Succeeded, Some(backup)) => {
                let raise = |it: &mut BackupStatus| {
                    it.last_success_nanos = it.last_success_nanos.max(backup.end_nanos);
                };
                self.edit_backup_status(raise).await
            }
            (JobStatus::Failed, _) => self.record_backup_failure(job.id).await,
            _ => Ok(()),
        }
    }

    /// Counts the failure of the backup that has, or would have had, the job `id`.
    pub async fn record_backup_failure(&self, id: i64) -> Result<()> {
        self.edit_backup_status(|it| {
            if it.last_failed_job != id {
                (it.last_failed_job, it.last_failure_nanos) = (id, self.node.clock.wall_nanos());
                it.failures = it.failures.saturating_add(1);
            }
        })
        .await
    }

    /// Records that this cluster is a restore of another, whose collections it may continue.
    pub(crate) async fn record_restore_source(
        &self,
        cluster_id: &str,
        end_nanos: Option<u64>,
    ) -> Result<()> {
        self.edit_backup_status(|it| {
            it.source_end_nanos = end_nanos;
            (it.restored_from, it.restored_nanos) =
                (cluster_id.to_owned(), self.node.clock.wall_nanos());
        })
        .await
    }

    pub(crate) async fn edit_backup_status(&self, edit: impl Fn(&mut BackupStatus)) -> Result<()> {
        self.node
            .edit_key(layout::backup_status_key(), None, |stored| {
                let status = stored.map(|it| decode_stored(it, "backup status")).transpose()?;
                let mut status = status.unwrap_or_default();
                edit(&mut status);
                Ok(Some(encode_stored(&status)))
            })
            .await
    }
}
