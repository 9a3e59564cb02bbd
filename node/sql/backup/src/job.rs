//! The backup job: it exports, commits the manifest, or cleans up after a failure.

use crdb_backup::{Discarded, Lineage, Manifest, missing_history};
use crdb_keys::{Span, Timestamp, layout, nanos};
use crdb_proto::admin::BackupInfo;
use crdb_settings::{CLUSTER_VERSION, Version};
use crdb_sql_runtime::export_cursor::Interval;
use crdb_sql_runtime::jobs::{ClaimedJob, JobRecord, JobRunner, JobStatus, is_transient};
use crdb_sql_runtime::kv::Batch;
use crdb_value::{Result, SqlError, SqlState};
use futures::TryFutureExt as _;
use futures::future::BoxFuture;
use sha2::{Digest as _, Sha256};
use tracing::warn;

use super::Backups;
use super::contents::Contents;
use super::error::backup_error;
use super::plan::{Plan, Progress, continued_spans};
use super::protection::{OwnerKind, Protection};
use super::round::Rounds;
use super::spans::SpanSet;
use super::spec::BackupScope;

const PREPARING: &str = "preparing";
const COMMITTING: &str = "writing the manifest";

/// The runner of backups.
pub struct BackupRunner<'a>(pub &'a Backups);

impl JobRunner for BackupRunner<'_> {
    fn step<'a>(&'a self, job: &'a mut ClaimedJob<'_>) -> BoxFuture<'a, Result<()>> {
        Box::pin(self.0.run_backup(job))
    }

    fn before_archive<'a>(&'a self, job: &'a JobRecord) -> BoxFuture<'a, Result<()>> {
        Box::pin(self.0.record_backup(job))
    }
}

impl Backups {
    /// Runs a backup job from its checkpoints.
    pub(crate) async fn run_backup(&self, job: &mut ClaimedJob<'_>) -> Result<()> {
        let id = job.record.id;
        let plan = job.while_renewing(Plan::read(&self.node, id)).await??;
        if job.record.status() == JobStatus::Reverting {
            return self.revert_backup(job, &plan).await;
        }
        let mut outcome = Box::pin(self.take_backup(job, &plan)).await;
        if outcome.as_ref().is_err_and(|error| !is_transient(error)) {
            match job.while_renewing(self.replan_if_overtaken(id, &plan)).await? {
                Ok(Some(mut writes)) => {
                    Progress::clear(&mut job.record, &mut writes);
                    job.record.is_revertible = true;
                    return job.save_with(writes).await;
                }
                Ok(None) => {}
                Err(error) => outcome = Err(error),
            }
        }
        match outcome {
            // CANCEL is refused during the commit, but an error still ends the job.
            Err(error) if !job.record.is_revertible && !is_transient(&error) => {
                job.record.revert(&error);
                job.save().await
            }
            outcome => outcome,
        }
    }

    async fn take_backup(&self, job: &mut ClaimedJob<'_>, plan: &Plan) -> Result<()> {
        let (id, pending) = (job.record.id, &plan.pending);
        let floor = self.retry_step(job, PREPARING, || self.history_floor(plan)).await?;
        let open = || self.destinations.open(&plan.collection).map_err(backup_error);
        let repository = self.retry_step(job, PREPARING, open).await?;
        if job.record.is_revertible {
            let begin = || repository.begin(pending).map_err(backup_error);
            self.retry_step(job, PREPARING, begin).await?;
        }
        let read = || repository.base(pending).map_err(backup_error);
        let base = self.retry_step(job, PREPARING, read).await?;
        let read = || self.read_contents(&plan.scope, plan.interval());
        let contents = self.retry_step(job, PREPARING, read).await?;
        let mut progress =
            self.retry_step(job, PREPARING, || Progress::read(&self.node, id)).await?;

        let Contents { spans, counters, .. } = &contents;
        let continued = &continued_spans(spans, base.as_ref());
        let rounds = Rounds { backups: self, plan, spans, continued, counters };
        rounds.export(job, &spans.without(&contents.sequence_spans), &mut progress).await?;
        rounds.export(job, spans, &mut progress).await?;

        let history_start = contents.history_from.max(progress.gc_threshold).max(floor);
        if plan.revision_history && base.is_some() && history_start > pending.start().next() {
            add_notice(job, collected_history(pending.start(), history_start));
        }
        let manifest = Manifest {
            id: pending.id(),
            cluster_id: self.node.env.cluster_id.clone(),
            cluster_version: self.node.settings.get(CLUSTER_VERSION),
            scope: contents.scope.clone(),
            start: pending.start(),
            end: pending.end(),
            history_start: plan.revision_history.then_some(history_start),
            spans: spans.iter().cloned().collect(),
            introduced_spans: match base {
                Some(_) => spans.without(continued).iter().cloned().collect(),
                None => Vec::new(),
            },
            files: progress.files,
            notices: job.record.notices.clone(),
            lineage: Lineage {
                series: plan.series.clone(),
                recovery_epoch: plan.recovery_epoch,
                patterns: plan.scope.patterns().cloned(),
            },
            merged: Vec::new(),
        };
        self.retry_step(job, COMMITTING, || self.store_receipt(pending.chain(), &manifest)).await?;
        job.record.is_revertible = false;
        job.save().await?;
        let commit = || repository.commit(pending, &manifest, &contents.system);
        let commit = || commit().map_err(backup_error);
        let manifest = self.retry_step(job, COMMITTING, commit).await?;
        self.retry_step(job, COMMITTING, || self.confirm_receipt(pending.chain(), &manifest))
            .await?;
        let is_compacted = !plan.series.is_empty() && manifest.cluster_version >= Version::V0_2;
        if is_compacted
            && let Err(error) =
                job.while_renewing(Box::pin(repository.compact(pending.chain()))).await?
        {
            add_notice(job, format!("the chain was not compacted: {error}"));
        }

        job.record.backup = Some(backup_info(pending.chain(), &manifest));
        job.record.finish();
        let mut writes = Batch::new();
        writes.delete(layout::protection_key(id));
        self.kept_protection(plan, &contents).into_iter().for_each(|it| it.put(&mut writes));
        job.save_with(writes).await?;
        // DROP SCHEDULE deletes the protection only if it comes after that write.
        if let Some(schedule) = plan.keep_protected.and_then(|it| it.schedule)
            && self.schedules().await.is_ok_and(|all| all.iter().all(|it| it.id != schedule))
        {
            let mut batch = Batch::new();
            batch.delete(layout::protection_key(schedule));
            // It expires if this fails.
            drop(self.node.kv.send(batch, None, None).await);
        }
        Ok(())
    }

    /// Returns the earliest time that the revision history may cover. Fails if the files that the
    /// job has written may hold rows that a recovery has taken back.
    async fn history_floor(&self, plan: &Plan) -> Result<Timestamp> {
        let (status, Interval { since, end, .. }) = (self.backup_status().await?, plan.interval());
        if status.recovery_epoch <= plan.recovery_epoch {
            return Ok(since.unwrap_or(Timestamp::new(status.history_floor_nanos(), 0).min(end)));
        }
        let message = "the cluster was recovered from a loss of quorum during the backup";
        Err(SqlError::new(SqlState::OBJECT_NOT_IN_STATE, message).with_hint("Take a full backup."))
    }

    /// Returns the protection that a successful backup leaves for the next one.
    fn kept_protection(&self, plan: &Plan, contents: &Contents) -> Option<Protection> {
        let keep = plan.keep_protected?;
        let owner = match keep.schedule {
            Some(schedule) => (OwnerKind::Schedule, schedule),
            None => (OwnerKind::Collection, collection_id(plan)),
        };
        // A backup AS OF a time before a mistake also needs the tables created meanwhile.
        let later = Span::new(layout::table_prefix(contents.next_id), layout::KEY_MAX);
        // The next backup needs the history of a new partition, or else only its present rows.
        let attachable = contents.attachable_spans.as_ref().filter(|_| plan.revision_history);
        let grows = attachable.is_some()
            || matches!(plan.scope, BackupScope::Databases(_) | BackupScope::Wildcards(..));
        let spans = contents.spans.iter().chain(attachable.into_iter().flat_map(SpanSet::iter));
        let spans: SpanSet = spans.cloned().chain(grows.then_some(later)).collect();
        let expires_nanos = Some(self.node.clock.wall_nanos().saturating_add(nanos(keep.duration)));
        Some(Protection {
            expires_nanos,
            ..plan.protection(&self.node, owner, plan.pending.end(), &spans)
        })
    }

    /// Releases the protection, and makes one attempt to remove the files.
    async fn revert_backup(&self, job: &mut ClaimedJob<'_>, plan: &Plan) -> Result<()> {
        let (id, mut writes) = (job.record.id, Batch::new());
        writes.delete(layout::protection_key(id));
        "removing files".clone_into(&mut job.record.running_status);
        job.save_with(writes).await?;
        let discard =
            async { self.destinations.open(&plan.collection).await?.discard(&plan.pending).await };
        match job.while_renewing(discard).await? {
            Ok(Discarded::Deleted) => {}
            Ok(outcome) => warn!(job = id, ?outcome, "a failed backup may have been committed"),
            Err(error) => warn!(job = id, %error, "cannot remove the files of a failed backup"),
        }
        job.record.finish();
        job.save().await
    }
}

/// Adds a notice once, however often the job is resumed.
fn add_notice(job: &mut ClaimedJob<'_>, notice: String) {
    if !job.record.notices.contains(&notice) {
        warn!(job = job.record.id, "{notice}");
        job.record.notices.push(notice);
    }
}

fn collected_history(from: Timestamp, to: Timestamp) -> String {
    format!(
        "{}, because of garbage collection; use a schedule, or raise gc.ttlseconds, also of RANGE \
         system",
        missing_history(from, to)
    )
}

/// Derives the owner of a collection's protection from its location, which has no credentials, and
/// its series. It is negative, unlike the ids of jobs and schedules.
fn collection_id(plan: &Plan) -> i64 {
    let mut digest = Sha256::new_with_prefix(plan.collection.default_uri().location());
    if !plan.series.is_empty() {
        digest.update(format!("\n{}", plan.series));
    }
    let digest = digest.finalize();
    digest.iter().take(8).fold(0, |id, byte| id << 8 | i64::from(*byte)) | i64::MIN
}

/// Describes a backup of a chain for users.
#[must_use]
pub fn backup_info(chain: &str, manifest: &Manifest) -> BackupInfo {
    BackupInfo {
        chain: chain.to_owned(),
        incremental: manifest.is_incremental(),
        end_nanos: manifest.end.wall_nanos,
        // The time that is shown must be restorable, so a logical part rounds up.
        history_from_nanos: manifest
            .history_start
            .map_or(0, |it| it.wall_nanos.saturating_add(u64::from(it.logical > 0))),
        bytes: manifest.bytes(),
        rows: manifest.rows(),
        notices: manifest.notices.clone(),
    }
}
