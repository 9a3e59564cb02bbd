//! Deleting chains once the files of their successors are verified.

use crdb_backup::{Collection, DataFile, Deletion, Repository, Retained};
use crdb_keys::{Timestamp, nanos};
use crdb_settings::Version;
use crdb_sql_runtime::jobs::JobKind;
use crdb_value::{Result, SqlError, SqlState};

use super::Backups;
use super::error::backup_error;
use super::verification_queue::{Verification, VerificationState};

fn is_damage(error: &SqlError) -> bool {
    error.code == SqlState::DATA_CORRUPTED
}

impl Backups {
    /// Verifies the successors of a deletion, carries it out, and returns the deleted chains.
    pub async fn delete_chains(
        &self,
        repository: &Repository,
        deletion: &Deletion,
    ) -> Result<Vec<String>> {
        let files = deletion.files_to_verify().collect();
        self.verify_successors(repository.collection(), files).await?;
        Box::pin(repository.delete(deletion)).await.map_err(backup_error)
    }

    pub(super) async fn verify_successors(
        &self,
        collection: &Collection,
        mut files: Vec<&DataFile>,
    ) -> Result<()> {
        if !self.node.has_version(Version::V0_2).await? {
            // Old nodes cannot verify files for another node, and the plan has checked their sizes.
            files.retain(|it| it.locality.is_none());
        }
        Box::pin(self.verify_backup_files(collection, files)).await.map_err(|error| {
            // The operator recognizes damage by these words.
            let what = if is_damage(&error) { "fails its verification" } else { "cannot be read" };
            SqlError::new(error.code, format!("the newer backup {what}: {}", error.message))
        })
    }

    pub(super) async fn active_job_ids(&self) -> Result<Vec<u64>> {
        Ok(self.node.jobs.active_jobs().await?.iter().map(|job| job.id.cast_unsigned()).collect())
    }

    /// Whether an unfinished restore of this cluster reads a chain of `deletion`.
    pub(super) async fn is_restoring_from(&self, deletion: &Deletion) -> Result<bool> {
        let restores = self
            .node
            .jobs
            .active_jobs()
            .await?
            .into_iter()
            .filter(|it| it.kind() == JobKind::Restore);
        Ok(restores.filter_map(|it| it.backup).any(|it| deletion.includes(&it.chain)))
    }

    /// Deletes the expired chains of a series, or nothing while its successors are being verified.
    pub(super) async fn prune_series(
        &self,
        repository: &Repository,
        (series, known): (&str, &[String]),
        keep_from: Timestamp,
    ) -> Result<Vec<String>> {
        let active_jobs = &self.active_job_ids().await?;
        let own =
            Retained::Series { cluster_id: &self.node.env.cluster_id, series, known, active_jobs };
        let (collection, now) = (repository.collection(), self.node.clock.wall_nanos());
        let state = self.verifications.lock().take(series, collection, now);
        let mut last_error = None;
        match state {
            VerificationState::Absent => {}
            VerificationState::Pending(work) => {
                return work.last_error.clone().map_or(Ok(Vec::new()), Err);
            }
            VerificationState::Failed(error) if is_damage(&error) => return Err(error),
            VerificationState::Failed(error) => last_error = Some(error),
            VerificationState::Passed(verified) => {
                // With the new period, frequent full backups would give each call a new successor.
                let plan = repository.plan_prune(own, verified.keep_from.min(keep_from));
                let deletion = Box::pin(plan).await.map_err(backup_error)?;
                if deletion.files_to_verify().eq(&verified.files)
                    && !self.is_restoring_from(&deletion).await?
                {
                    return Box::pin(repository.delete(&deletion)).await.map_err(backup_error);
                }
            }
        }
        let plan = repository.plan_prune(own, keep_from);
        let deletion = Box::pin(plan).await.map_err(backup_error)?;
        if self.is_restoring_from(&deletion).await? {
            return Ok(Vec::new());
        }
        let files = Vec::from_iter(deletion.files_to_verify().cloned());
        if files.len() <= self.node.limits.prune_inline_files {
            return self.delete_chains(repository, &deletion).await;
        }
        let (series, collection) = (series.to_owned(), collection.clone());
        let work =
            Verification { series, collection, keep_from, files, last_error: last_error.clone() };
        self.verifications.lock().push(work, self.node.limits.schedules)?;
        last_error.map_or(Ok(Vec::new()), Err)
    }

    /// Runs the oldest verification that `PruneBackupSeries` has queued, if there is one.
    pub async fn run_queued_verification(&self) {
        let Some(work) = self.verifications.lock().oldest_pending() else { return };
        let outcome = self.verify_successors(&work.collection, work.files.iter().collect()).await;
        let expires = self.node.clock.wall_nanos() + nanos(self.node.limits.prune_verification_ttl);
        self.verifications.lock().finish(&work, outcome, expires);
    }
}
