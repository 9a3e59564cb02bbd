//! The coordinator of a restore. Its state is in the catalog and in the job's record:
//!
//! | state | meaning |
//! |---|---|
//! | the job has a reservation | it is neither published nor withdrawn |
//! | `passes` | the number of attempts that may have written rows |
//! | `next_key` | the key of the backup below which all rows are loaded |
//! | `table` | the new id below which all tables are verified |
//! | `dropped` | the keys to delete after the withdrawal |

use std::collections::BTreeSet;

use crdb_allocator::SpanConfigs;
use crdb_backup::{Chain, Collection};
use crdb_keys::Key;
use crdb_settings::{CLUSTER_VERSION, Version};
use crdb_sql_catalog::{CatalogData, Descriptor, Draft};
use crdb_sql_runtime::jobs::{ClaimedJob, DroppedKeys, JobRunner, JobStatus, JobWrite};
use crdb_sql_runtime::kv::{Batch, retry_error, sql};
use crdb_sql_schema::CatalogWait;
use crdb_value::{Result, SqlError, SqlState};
use futures::future::BoxFuture;
use futures::{FutureExt as _, StreamExt as _, stream};

use super::cluster::merge_record;
use super::load::{LoadTask, Loaded};
use super::pieces::{Piece, PieceGroup, cut_pieces, group_pieces};
use super::plan::RestorePlan;
use super::publish::{check_adopted, publish, withdraw};
use super::writer::Attempt;
use crate::Backups;
use crate::error::backup_error;
use crate::task::TaskKind;

/// Returns the id of a job's reservation, which another runner may have removed.
fn reservation(catalog: &CatalogData, job: i64) -> Result<u64> {
    catalog.reservation_of(job).map(|it| it.id).ok_or_else(|| retry_error("the job has changed"))
}

fn set_status(job: &mut ClaimedJob<'_>, status: &str) {
    status.clone_into(&mut job.record.running_status);
}

/// Lists the first key and the size of each file, sorted.
fn file_sizes(chain: &Chain) -> Vec<(Key, u64)> {
    let files = chain.backups().iter().flat_map(|it| &it.files);
    let mut files: Vec<_> = files.map(|it| (it.span.start.clone(), it.logical_bytes)).collect();
    files.sort_unstable();
    files
}

fn file_paths(chain: &Chain) -> BTreeSet<&str> {
    chain.backups().iter().flat_map(|it| &it.files).map(|it| it.path.as_str()).collect()
}

/// The runner of restores.
pub struct RestoreRunner<'a>(pub &'a Backups);

impl JobRunner for RestoreRunner<'_> {
    fn step<'a>(&'a self, job: &'a mut ClaimedJob<'_>) -> BoxFuture<'a, Result<()>> {
        Box::pin(self.0.run_restore(job))
    }
}

impl Backups {
    /// Runs the next step of a restore.
    pub(crate) async fn run_restore(&self, job: &mut ClaimedJob<'_>) -> Result<()> {
        job.while_renewing(self.node.catalog().adopt_latest()).await??;
        let catalog = self.node.catalog().pin().await?.data();
        if catalog.reservation_of(job.record.id).is_none() {
            return self.finish_restore(job).await;
        }
        let plan = job.while_renewing(self.read_restore_plan(job.record.id)).await??;
        if job.record.status() == JobStatus::Reverting {
            return self.withdraw_restore(job, &plan).await;
        }
        // The checkpoint may have survived rows that the recovery has lost.
        if job.while_renewing(self.backup_status()).await??.recovery_epoch > plan.recovery_epoch {
            let message = "the cluster was recovered from a loss of quorum during the restore";
            return Err(SqlError::new(SqlState::OBJECT_NOT_IN_STATE, message)
                .with_hint("Run the statement again."));
        }
        if job.record.passes > 0 {
            job.record.passes += 1;
            self.end_earlier_attempts(job, &plan).await?;
        }
        set_status(job, "reading the manifests");
        let chain = job.while_renewing(self.planned_chain(&plan)).await??;
        if let Err(error) = Box::pin(self.load_restore(job, &plan, &chain, &catalog)).await {
            // A compaction of the chain deletes the files that it has replaced.
            if error.code == SqlState::SYSTEM_ERROR {
                let current = job.while_renewing(self.planned_chain(&plan)).await??;
                if !file_paths(&chain).is_subset(&file_paths(&current)) {
                    job.save().await?;
                    return Err(retry_error("the backup was compacted"));
                }
            }
            return Err(error);
        }
        let objects = job.while_renewing(self.planned_objects(&plan)).await??;
        if plan.verifies {
            Box::pin(self.verify_restore(job, (&plan, &objects), &chain)).await?;
        }
        Box::pin(self.publish_restore(job, &plan, &objects)).await
    }

    /// Runs one attempt to load the rows from the checkpoint on.
    async fn load_restore(
        &self,
        job: &mut ClaimedJob<'_>,
        plan: &RestorePlan,
        chain: &Chain,
        catalog: &CatalogData,
    ) -> Result<()> {
        let files = file_sizes(chain);
        let (configs, left) = (catalog.span_configs(), (&plan.moves[..], &job.record.next_key));
        let pieces = cut_pieces(left, &files, &configs, self.node.limits.restore_piece_bytes)?;
        let groups = self.task_groups(&pieces, &files, &configs);
        drop(files);
        job.record.total =
            pieces.iter().fold(job.record.done, |sum, it| sum.saturating_add(it.bytes));

        // A leaseholder with older zones could move a range away again.
        let version = job.record.catalog_version;
        job.while_renewing(self.schema.announce_zones(version)).await?;
        self.schema.wait_in_job(job, CatalogWait::new(version)).await?;
        set_status(job, "waiting for the new ranges to reach their zones");
        if job.record.passes == 0 {
            job.while_renewing(self.spread_pieces(&pieces, &configs)).await??;
        }
        let placed = self.wait_for_pieces(&pieces, &configs, !plan.skips_localities_check);
        match job.while_renewing(placed).await? {
            // The ranges were in place before, so this is an outage, which must not undo the load.
            Err(error) if job.record.passes > 0 && error.code == SqlState::LOCK_NOT_AVAILABLE => {
                return Err(SqlError::new(SqlState::CANNOT_CONNECT_NOW, error.message.clone()));
            }
            outcome => outcome?,
        }

        set_status(job, "loading rows");
        job.record.passes = job.record.passes.max(1);
        job.save().await?;
        self.load_groups(job, plan, chain, &groups).await
    }

    fn task_groups<'a>(
        &self,
        pieces: &'a [Piece<'a>],
        files: &[(Key, u64)],
        configs: &SpanConfigs,
    ) -> Vec<PieceGroup<'a>> {
        let may_join = self.node.settings.get(CLUSTER_VERSION) >= Version::V0_2;
        let most = if may_join { self.node.limits.restore_task_pieces } else { 1 };
        group_pieces(pieces, files, configs, (most, self.node.limits.restore_piece_bytes))
    }

    /// Verifies the indexes and constraints of the loaded tables, from the checkpoint on.
    async fn verify_restore(
        &self,
        job: &mut ClaimedJob<'_>,
        (plan, objects): (&RestorePlan, &[Descriptor]),
        chain: &Chain,
    ) -> Result<()> {
        if !self.node.has_version(Version::V0_2).await? {
            let notice = "indexes and constraints are not verified before cluster version 0.2";
            job.record.notices.retain(|it| it != notice);
            job.record.notices.push(notice.to_owned());
            return Ok(());
        }
        set_status(job, "verifying indexes and constraints");
        let catalog = self.node.catalog().pin().await?.data();
        check_adopted(&catalog, plan)?;
        let verified = plan.moves.partition_point(|it| it.to < job.record.table);
        let left = (plan.moves.split_at(verified).1, &Key::new());
        let (files, configs) = (file_sizes(chain), catalog.span_configs());
        let pieces = cut_pieces(left, &files, &configs, self.node.limits.restore_piece_bytes)?;
        let restored = Draft::of_descriptors(objects).apply_to(&catalog, catalog.record.next_id);
        self.verify_groups(job, &restored, &self.task_groups(&pieces, &files, &configs)).await
    }

    /// Stores the record, and waits until no task can write under an earlier one.
    async fn end_earlier_attempts(
        &self,
        job: &mut ClaimedJob<'_>,
        plan: &RestorePlan,
    ) -> Result<()> {
        set_status(job, "waiting for earlier tasks to stop");
        job.save().await?;
        job.while_renewing(self.outlast_write_leases(plan.lease_nanos)).await
    }

    async fn planned_chain(&self, plan: &RestorePlan) -> Result<Chain> {
        let collection = Collection::decode(&plan.collection).map_err(backup_error)?;
        let repository = self.destinations.open(&collection).await.map_err(backup_error)?;
        let resolved = repository.resolve(Some(&plan.chain), Some(plan.at.into()));
        let (chain, _) = resolved.await.map_err(backup_error)?;
        if chain.backup_at(plan.at.into()).is_ok_and(|(_, it)| it.includes(plan.backup)) {
            return Ok(chain);
        }
        let message = format!("backup {} was replaced during the restore", plan.chain);
        Err(SqlError::new(SqlState::OBJECT_NOT_IN_STATE, message))
    }

    async fn load_groups(
        &self,
        job: &mut ClaimedJob<'_>,
        plan: &RestorePlan,
        chain: &Chain,
        groups: &[PieceGroup<'_>],
    ) -> Result<()> {
        let attempt = Attempt {
            job: job.record.id,
            number: job.record.passes,
            lease_nanos: plan.lease_nanos,
        };
        let tasks =
            stream::iter(groups).map(|it| self.load_group(attempt, plan, chain, it).boxed());
        let mut tasks = tasks.buffered(self.restore_concurrency()).boxed();
        for group in groups {
            let Some(loaded) = job.while_renewing(tasks.next()).await?.transpose()? else { break };
            let record = &mut job.record;
            record.next_key = group.source.end.clone();
            record.done = record.done.saturating_add(group.bytes);
            let result = record.backup.get_or_insert_default();
            (result.rows, result.bytes) = (result.rows + loaded.rows, result.bytes + loaded.bytes);
        }
        job.save().await
    }

    async fn load_group(
        &self,
        attempt: Attempt,
        plan: &RestorePlan,
        chain: &Chain,
        group: &PieceGroup<'_>,
    ) -> Result<Loaded> {
        self.node.timer.yield_now().await;
        let files = chain.read_plan(&group.source, plan.at.into()).map_err(backup_error)?;
        if files.files().next().is_none() && !plan.verifies {
            return Ok(Loaded::default());
        }
        let tables = group.pieces.chunk_by(|a, b| a.keys.to == b.keys.to);
        let mut tables: Vec<_> = tables.filter_map(|it| Some(it.first()?.keys.clone())).collect();
        let task = LoadTask {
            attempt,
            collection: plan.collection.clone(),
            files: files.encode(),
            keys: tables.remove(0),
            more_keys: tables,
            verified: plan.verifies.then(|| group.target.clone().into()),
        };
        self.run_task(self.worker_for(group).await?, TaskKind::Load, &task).await
    }

    /// Publishes the objects. Every task of the attempt has succeeded, so no write is in flight.
    async fn publish_restore(
        &self,
        job: &mut ClaimedJob<'_>,
        plan: &RestorePlan,
        objects: &[Descriptor],
    ) -> Result<()> {
        let mut records = Vec::new();
        for record in &plan.records {
            let mut batch = Batch::new();
            batch.get(record.key.clone());
            let expected = sql(self.node.kv.send(batch, None, None).await)?.value(0)?;
            let value = match &expected {
                Some(own) => merge_record(record, own)?,
                None => Some(record.value.clone()),
            };
            records.extend(value.map(|value| JobWrite {
                key: record.key.clone(),
                expected,
                value,
            }));
            job.checkpoint().await?;
        }
        set_status(job, "publishing");
        job.save().await?;
        let mut record = job.record.clone();
        (record.is_revertible, record.next_key, record.table) = (false, Key::new(), 0);
        let published = self.schema.change_catalog_in_parts(Some(job), |snapshot, now| {
            let job = (&record, reservation(snapshot, record.id)?);
            Ok((publish((snapshot, now), job, (plan, objects), &records)?, record.clone()))
        });
        match Box::pin(published).await {
            // A transaction that keeps an adopted object locked is no reason to discard the rows.
            Err(error) if error.code == SqlState::LOCK_NOT_AVAILABLE => {
                Err(retry_error(&error.message))
            }
            outcome => outcome,
        }
    }

    async fn withdraw_restore(&self, job: &mut ClaimedJob<'_>, plan: &RestorePlan) -> Result<()> {
        let has_rows = job.record.passes > 0;
        if has_rows {
            self.end_earlier_attempts(job, plan).await?;
        }
        let mut record = job.record.clone();
        let keys = plan.moves.iter().map(|it| DroppedKeys { table: it.to, index: None });
        record.dropped = keys.filter(|_| has_rows).collect();
        record.dropped.sort_unstable();
        (record.done, record.total) = (0, record.dropped.len() as u64);
        (record.next_key, record.table, record.backup) = (Key::new(), 0, None);
        let withdrawn = self.schema.change_catalog_in_parts(Some(job), |snapshot, _| {
            let change = withdraw(snapshot, reservation(snapshot, record.id)?, plan, has_rows);
            Ok((change, record.clone()))
        });
        Box::pin(withdrawn).await
    }

    /// Ends a job once all nodes know its last catalog version and its unwanted rows are deleted.
    async fn finish_restore(&self, job: &mut ClaimedJob<'_>) -> Result<()> {
        // A runner that has lost its claim must not take a withdrawal for its publication.
        job.save().await?;
        if job.record.status() == JobStatus::Running
            && let RestorePlan { source_cluster: Some(source), source_end_nanos, .. } =
                self.read_first_detail(job.record.id).await?
        {
            self.record_restore_source(&source, source_end_nanos).await?;
        }
        let version = job.record.catalog_version;
        job.while_renewing(self.schema.announce_zones(version)).await?;
        self.schema.wait_in_job(job, CatalogWait::new(version)).await?;
        self.node.refresh_settings().await?;
        self.schema.run_deletion(job).await
    }
}
