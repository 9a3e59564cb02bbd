//! Deleting chains once the files of their successors are verified.

use std::sync::Arc;

use crdb_backup::{Collection, DataFile, Deletion, Repository, Retained};
use crdb_keys::{Timestamp, nanos};
use crdb_value::{Result, SqlError};

use super::error::backup_error;
use crate::node::SqlNode;
use crate::verification_queue::{Verification, VerificationState};

impl SqlNode {
    /// Verifies the successors of a deletion, carries it out, and returns the deleted chains.
    pub(crate) async fn delete_chains(
        self: &Arc<Self>,
        repository: &Repository,
        deletion: &Deletion,
    ) -> Result<Vec<String>> {
        let files = deletion.files_to_verify().collect();
        self.verify_successors(repository.collection(), files).await?;
        Box::pin(repository.delete(deletion)).await.map_err(backup_error)
    }

    pub(super) async fn verify_successors(
        self: &Arc<Self>,
        collection: &Collection,
        files: Vec<&DataFile>,
    ) -> Result<()> {
        Box::pin(self.verify_backup_files(collection, files)).await.map_err(|error| {
            let message = format!("the newer backup fails its verification: {}", error.message);
            SqlError::new(error.code, message)
        })
    }

    /// Deletes the expired chains of a series, or nothing while its successors are being verified.
    pub(super) async fn prune_series(
        self: &Arc<Self>,
        repository: &Repository,
        (series, known): (&str, &[String]),
        keep_from: Timestamp,
    ) -> Result<Vec<String>> {
        let own = Retained::Series { cluster_id: &self.env.cluster_id, series, known };
        let (collection, now) = (repository.collection(), self.clock.wall_nanos());
        let state = self.verifications.lock().take(series, collection, now)?;
        match state {
            VerificationState::Absent => {}
            VerificationState::Pending => return Ok(Vec::new()),
            VerificationState::Passed(verified) => {
                // With the new period, frequent full backups would give each call a new successor.
                let plan = repository.plan_prune(own, verified.keep_from.min(keep_from));
                let deletion = Box::pin(plan).await.map_err(backup_error)?;
                if deletion.files_to_verify().eq(&verified.files) {
                    return Box::pin(repository.delete(&deletion)).await.map_err(backup_error);
                }
            }
        }
        let plan = repository.plan_prune(own, keep_from);
        let deletion = Box::pin(plan).await.map_err(backup_error)?;
        let files = Vec::from_iter(deletion.files_to_verify().cloned());
        if files.len() <= self.limits.prune_inline_files {
            return self.delete_chains(repository, &deletion).await;
        }
        let (series, collection) = (series.to_owned(), collection.clone());
        let work = Verification { series, collection, keep_from, files };
        self.verifications.lock().push(work, self.limits.schedules).map(|()| Vec::new())
    }

    /// Runs the oldest verification that `PruneBackupSeries` has queued, if there is one.
    pub async fn run_queued_verification(self: &Arc<Self>) {
        let Some(work) = self.verifications.lock().oldest_pending() else { return };
        let outcome = self.verify_successors(&work.collection, work.files.iter().collect()).await;
        let expires = self.clock.wall_nanos() + nanos(self.limits.prune_verification_ttl);
        self.verifications.lock().finish(&work, outcome, expires);
    }
}
