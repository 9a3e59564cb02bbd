//! Catalog maintenance: finishing abandoned schema changes and deleting the rows of dropped
//! indexes.

use crdb_keys::{Key, Span, layout};
use crdb_kv::SendError;
use crdb_settings::{CLUSTER_VERSION, Version};
use crdb_sql_catalog::DroppedSpan;
use crdb_sql_runtime::jobs::{ClaimedJob, JobKind, JobRunner};
use crdb_sql_runtime::kv::{Batch, ResumeSpan, sql, to_sql_error};
use crdb_sql_runtime::ranges::status;
use crdb_value::Result;
use futures::future::BoxFuture;

use super::SchemaChanger;
use super::wait::CatalogWait;

/// The runner of the jobs that delete dropped rows.
pub struct DeletionRunner<'a>(pub &'a SchemaChanger);

impl JobRunner for DeletionRunner<'_> {
    fn step<'a>(&'a self, job: &'a mut ClaimedJob<'_>) -> BoxFuture<'a, Result<()>> {
        Box::pin(self.0.run_deletion(job))
    }
}

impl SchemaChanger {
    /// Finishes schema changes whose gateway seems to have died, deletes the rows of dropped
    /// indexes, drops abandoned temporary tables, and releases retained keys that were garbage
    /// collected. The server calls this every few seconds on every node.
    pub async fn maintain_catalog(&self) -> Result<()> {
        let now = self.node.clock.wall_nanos();
        let take_over = crdb_keys::nanos(self.node.limits.schema_change_takeover);
        let stale = |since: u64| since.saturating_add(take_over) < now;
        self.remove_abandoned_locks(stale).await?;
        let (tables, databases, rewriting) = {
            let snapshot = self.node.catalog().pin().await?;
            let rewriting: Vec<(u64, Option<u64>)> = snapshot
                .unfinished_tables()
                .filter(|t| t.rewriting.is_some() && stale(t.modified_nanos))
                .map(|t| (t.id, t.rewriting))
                .collect();
            let tables: Vec<u64> = snapshot
                .unfinished_tables()
                .filter(|t| stale(t.modified_nanos))
                .map(|t| t.id)
                .collect();
            let databases: Vec<u64> = snapshot
                .unfinished_databases()
                .filter(|d| stale(d.modified_nanos))
                .map(|d| d.id)
                .collect();
            (tables, databases, rewriting)
        };
        for (table, index) in rewriting {
            self.abort_rewrite(table, index, |t| stale(t.modified_nanos)).await?;
        }
        for table in &tables {
            self.try_finish_creation(*table).await?;
        }
        if !tables.is_empty() {
            self.finish_tables(&tables).await?;
        }
        for database in databases {
            self.finish_database(database).await?;
        }
        let deleted = self.delete_listed_rows(stale).await;
        let collected = self.collect_temporary_schemas().await;
        let resumed = Box::pin(self.finish_stale_region_changes(stale)).await;
        self.release_collected().await.and(deleted).and(collected).and(resumed)
    }

    /// Starts to delete the rows that were dropped at or after `since`, and leaves the rest to the
    /// background if that takes long. It cannot fail, because the drop has already taken effect.
    pub async fn delete_dropped_rows(&self, since: u64) {
        if self.node.settings.get(CLUSTER_VERSION) < Version::INDEXES {
            return drop(self.delete_listed_rows(|dropped| dropped >= since).await);
        }
        let jobs = self.node.jobs.active_jobs().await.unwrap_or_default();
        for job in
            jobs.iter().filter(|it| it.kind() == JobKind::Deletion && it.created_nanos >= since)
        {
            if let Ok(Some(mut job)) =
                self.node.jobs.claim_job(job.id, self.node.env.random_u64()).await
            {
                job.is_brief = true;
                drop(self.node.jobs.run_job(job, &DeletionRunner(self)).await);
            }
        }
    }

    /// Runs a job that deletes dropped keys.
    pub async fn run_deletion(&self, job: &mut ClaimedJob<'_>) -> Result<()> {
        // A statement that still draws from a dropped or restarted sequence needs its old counter.
        let (catalog, mut used) = (self.node.catalog().pin().await?.data(), Vec::new());
        for keys in &job.record.dropped {
            if keys.index.is_none() || catalog.table_by_id(keys.table).is_none() {
                used.push(keys.table);
            }
        }
        if !used.is_empty() {
            // One that computes a sequence's name has pinned its session's database instead.
            used.extend(catalog.databases().map(|it| it.id));
            self.wait_in_job(job, CatalogWait::new(job.record.catalog_version).users_of(used))
                .await?;
        }
        "deleting keys".clone_into(&mut job.record.running_status);
        for (done, keys) in (0..).zip(job.record.dropped.clone()) {
            let span = keys.span();
            while job.record.next_key < span.end {
                let start = job.record.next_key.clone().max(span.start.clone());
                (job.record.next_key, job.record.done) =
                    (self.delete_some(Span::new(start, span.end.clone())).await?, done);
                job.checkpoint().await?;
            }
        }
        job.record.dropped = Vec::new();
        job.record.finish();
        job.save().await
    }

    /// Deletes the rows on the garbage list of `Version::CLEANUP` and earlier, if `chosen` accepts
    /// the time of their drop.
    pub(super) async fn delete_listed_rows(&self, chosen: impl Fn(u64) -> bool) -> Result<()> {
        let mut batch = Batch::new();
        batch.scan(&layout::dropped_span_span(), 0, 0, false);
        for row in sql(self.node.kv.send(batch, None, None).await)?.page(0)?.all_rows()? {
            let entry = DroppedSpan::decode(&row.value)?;
            if !chosen(entry.dropped_nanos) {
                continue;
            }
            let mut span = entry.span();
            while span.start < span.end {
                span.start = self.delete_some(span.clone()).await?;
            }
            // Delete the entry last, so that another node resumes the work if this one dies.
            let mut batch = Batch::new();
            batch.delete(layout::dropped_span_key(entry.id));
            sql(self.node.kv.send(batch, None, None).await)?;
        }
        Ok(())
    }

    /// Deletes some leading keys of a span, within one range. Returns the key at which to continue.
    pub(super) async fn delete_some(&self, span: Span) -> Result<Key> {
        let range = status(&self.node, span.start.clone(), false).await.map_err(to_sql_error)?;
        let piece = Span::new(span.start, range.end().clone().min(span.end));
        let mut batch = Batch::new();
        batch.delete_range(&piece, self.node.limits.delete_keys);
        match self.node.kv.send(batch, None, None).await {
            Ok(mut reply) => match reply.take_delete_resume_span(0)? {
                ResumeSpan::Nothing => Ok(piece.end),
                ResumeSpan::More(rest) => Ok(rest.start),
            },
            // The range was split meanwhile.
            Err(SendError::CrossRange { .. }) => Ok(piece.start),
            Err(error) => Err(to_sql_error(error)),
        }
    }
}
