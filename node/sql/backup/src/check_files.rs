//! Verifying data files, each in its region: for `check_files`, and before a chain is deleted.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use crdb_backup::{Collection, DataFile};
use crdb_settings::Version;
use crdb_sql_runtime::jobs::is_transient;
use crdb_value::Result;
use prost::Message;

use super::Backups;
use super::error::backup_error;
use super::task::TaskKind;

/// A task that reads and checks data files. Sent from `Version::V0_2` on.
#[derive(Message)]
#[prost(skip_debug)]
pub(super) struct CheckFilesTask {
    /// The encoded collection, with its secrets.
    #[prost(bytes = "bytes", tag = "1")]
    collection: Bytes,
    /// The encoded entries of the files.
    #[prost(bytes = "bytes", repeated, tag = "2")]
    files: Vec<Bytes>,
}

impl Backups {
    /// Reads and checks every byte of some data files. Those of a regional destination are
    /// read by a node of that region, and the check fails if none is live.
    pub async fn verify_backup_files(
        &self,
        collection: &Collection,
        files: Vec<&DataFile>,
    ) -> Result<()> {
        let mut by_locality = BTreeMap::<Option<&str>, Vec<&DataFile>>::new();
        for file in files {
            by_locality.entry(file.locality.as_deref()).or_default().push(file);
        }
        for (locality, files) in by_locality {
            let mut files = files.into_iter().peekable();
            while files.peek().is_some() {
                let mut task =
                    CheckFilesTask { collection: collection.encode(), files: Vec::new() };
                let mut bytes = 0_u64;
                while bytes < self.node.limits.backup_task_bytes
                    && task.files.len() < self.node.limits.backup_task_spans
                    && let Some(file) = files.next()
                {
                    bytes = bytes.saturating_add(file.bytes);
                    task.files.push(file.encode());
                }
                match locality {
                    Some(tier) => Box::pin(self.check_files_in(tier, &task)).await?,
                    None => Box::pin(self.run_check_files_task(task)).await?,
                }
            }
        }
        Ok(())
    }

    /// Runs a task on the nodes with `tier` in turn, until one of them has an answer.
    async fn check_files_in(&self, tier: &str, task: &CheckFilesTask) -> Result<()> {
        let mut failed = BTreeSet::new();
        let mut worker = self.regional_reader(tier, &failed)?;
        loop {
            if worker != self.node.node_id {
                self.node
                    .require_version(Version::V0_2, "checks of files in another region")
                    .await?;
            }
            match self.run_task(worker, TaskKind::CheckFiles, task).await {
                Err(error) if is_transient(&error) => {
                    failed.insert(worker);
                    worker = self.regional_reader(tier, &failed).map_err(|_| error)?;
                }
                outcome => return outcome,
            }
        }
    }

    pub(super) async fn run_check_files_task(&self, task: CheckFilesTask) -> Result<()> {
        let collection = Collection::decode(&task.collection).map_err(backup_error)?;
        let repository = self.destinations.open(&collection).await.map_err(backup_error)?;
        for file in &task.files {
            let file = DataFile::decode(file).map_err(backup_error)?;
            repository.verify_file(&file).await.map_err(backup_error)?;
        }
        Ok(())
    }
}
