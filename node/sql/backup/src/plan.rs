//! The details of a backup job: its plan in part 0, and a checkpoint in each further part.

use bytes::Bytes;
use crdb_backup::{Collection, DataFile, Manifest, PendingBackup, TablePatterns};
use crdb_keys::{Span, Timestamp, layout, nanos};
use crdb_proto::kv;
use crdb_sql_catalog::{decode_stored, encode_stored};
use crdb_sql_runtime::export_cursor::Interval;
use crdb_sql_runtime::jobs::{ClaimedJob, JobRecord};
use crdb_sql_runtime::kv::Batch;
use crdb_sql_runtime::node::NodeRuntime;
use crdb_value::Result;
use prost::Message;

use super::error::backup_error;
use super::protection::{OwnerKind, Protection};
use super::spans::SpanSet;
use super::spec::{BackupScope, KeepProtected};

/// All that is decided when a backup starts. The spans follow from it and the protected catalog.
pub(super) struct Plan {
    pub(super) collection: Collection,
    pub(super) pending: PendingBackup,
    /// The scope, with sorted ids.
    pub(super) scope: BackupScope,
    pub(super) revision_history: bool,
    pub(super) keep_protected: Option<KeepProtected>,
    pub(super) series: String,
    /// The recovery epoch at the start. The checkpoints are void in another.
    pub(super) recovery_epoch: u64,
    /// The number of times that it may start again after another backup has continued its chain.
    pub(super) restarts_left: u32,
}

/// Written from `Version::BACKUPS` on.
#[derive(Message)]
#[prost(skip_debug)]
struct StoredPlan {
    #[prost(bytes = "bytes", tag = "1")]
    collection: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    pending: Bytes,
    /// Both lists are empty for the cluster.
    #[prost(uint64, repeated, tag = "3")]
    databases: Vec<u64>,
    #[prost(uint64, repeated, tag = "4")]
    tables: Vec<u64>,
    #[prost(bool, tag = "5")]
    revision_history: bool,
    #[prost(uint64, optional, tag = "6")]
    keep_protected_nanos: Option<u64>,
    #[prost(int64, optional, tag = "7")]
    schedule: Option<i64>,
    /// Old nodes may ignore it: their backups are in no series.
    #[prost(string, tag = "8")]
    series: String,
    /// Old nodes may ignore it: no newer node continues their backup after a recovery.
    #[prost(uint64, tag = "9")]
    recovery_epoch: u64,
    /// Written from `Version::V0_2` on.
    #[prost(message, optional, tag = "10")]
    patterns: Option<TablePatterns>,
    /// Old nodes may ignore it: their backup fails instead of starting again.
    #[prost(uint32, tag = "11")]
    restarts_left: u32,
}

/// The result of an export task, and the checkpoint that records it. Written from
/// `Version::BACKUPS` on.
#[derive(Message)]
#[prost(skip_debug)]
pub(super) struct Checkpoint {
    /// The keys that the task has exported.
    #[prost(message, repeated, tag = "1")]
    pub(super) spans: Vec<kv::Span>,
    /// The encoded entries of its files, which hold their encryption keys.
    #[prost(bytes = "bytes", repeated, tag = "2")]
    pub(super) files: Vec<Bytes>,
    /// The highest GC threshold that it met.
    #[prost(message, required, tag = "3")]
    pub(super) gc_threshold: kv::Timestamp,
}

/// The sum of a job's checkpoints.
#[derive(Default)]
pub(super) struct Progress {
    done: Vec<Span>,
    pub(super) files: Vec<DataFile>,
    pub(super) gc_threshold: Timestamp,
}

impl Plan {
    /// Adds the write that stores the plan of the job `id`.
    pub(super) fn put(&self, id: i64, batch: &mut Batch) {
        let (databases, tables) = match self.scope.clone() {
            BackupScope::Cluster => (Vec::new(), Vec::new()),
            BackupScope::Databases(ids) => (ids, Vec::new()),
            BackupScope::Tables(ids) | BackupScope::Wildcards(ids, _) => (Vec::new(), ids),
        };
        let stored = StoredPlan {
            collection: self.collection.encode(),
            pending: self.pending.encode(),
            databases,
            tables,
            revision_history: self.revision_history,
            keep_protected_nanos: self.keep_protected.map(|it| nanos(it.duration)),
            schedule: self.keep_protected.and_then(|it| it.schedule),
            series: self.series.clone(),
            recovery_epoch: self.recovery_epoch,
            restarts_left: self.restarts_left,
            patterns: self.scope.patterns().cloned(),
        };
        batch.put(layout::job_detail_key(id, 0), encode_stored(&stored));
    }

    pub(super) async fn read(node: &NodeRuntime, id: i64) -> Result<Self> {
        let stored: StoredPlan = decode_stored(&node.jobs.job_detail(id, 0).await?, "backup plan")?;
        let duration = stored.keep_protected_nanos.map(std::time::Duration::from_nanos);
        Ok(Self {
            collection: Collection::decode(&stored.collection).map_err(backup_error)?,
            pending: PendingBackup::decode(&stored.pending).map_err(backup_error)?,
            series: stored.series,
            recovery_epoch: stored.recovery_epoch,
            restarts_left: stored.restarts_left,
            scope: match (stored.databases, stored.tables, stored.patterns) {
                (_, ids, Some(patterns)) => BackupScope::Wildcards(ids, patterns),
                (ids, ..) if !ids.is_empty() => BackupScope::Databases(ids),
                (_, ids, _) if !ids.is_empty() => BackupScope::Tables(ids),
                _ => BackupScope::Cluster,
            },
            revision_history: stored.revision_history,
            keep_protected: duration
                .map(|duration| KeepProtected { schedule: stored.schedule, duration }),
        })
    }

    pub(super) fn interval(&self) -> Interval {
        Interval::of(&self.pending, self.revision_history)
    }

    pub(super) fn localities(&self) -> Vec<String> {
        self.collection.localities().map(str::to_owned).collect()
    }

    /// Returns a protection of the catalog and of `spans`.
    pub(super) fn protection(
        &self,
        node: &NodeRuntime,
        (kind, owner): (OwnerKind, i64),
        timestamp: Timestamp,
        spans: &SpanSet,
    ) -> Protection {
        let rows = match self.scope {
            // This includes the tables that are created later.
            BackupScope::Cluster => SpanSet::from_iter([layout::tables_span()]),
            _ => spans.coarsened(node.limits.protection_spans),
        };
        let catalog = layout::system_span();
        let spans = [&catalog].into_iter().chain(rows.iter()).cloned().map(Into::into).collect();
        let (kind, timestamp) = (kind.into(), timestamp.into());
        Protection { owner, kind, timestamp, spans, expires_nanos: None }
    }
}

/// Returns the keys of which a backup needs only the changes, because `base` has the rest.
pub(super) fn continued_spans(spans: &SpanSet, base: Option<&Manifest>) -> SpanSet {
    base.iter().flat_map(|base| &base.spans).flat_map(|span| spans.within(span)).collect()
}

impl Progress {
    pub(super) async fn read(node: &NodeRuntime, id: i64) -> Result<Self> {
        let mut progress = Self::default();
        let add = |bytes: Bytes| progress.add(decode_stored(&bytes, "backup checkpoint")?);
        node.jobs.scan_job_details(id, 1, add).await?;
        Ok(progress)
    }

    /// Stores a checkpoint, atomically with the job's record.
    pub(super) async fn store(
        &mut self,
        job: &mut ClaimedJob<'_>,
        checkpoint: Checkpoint,
    ) -> Result<()> {
        job.record.passes += 1;
        let (key, mut batch) =
            (layout::job_detail_key(job.record.id, job.record.passes.into()), Batch::new());
        batch.put(key, encode_stored(&checkpoint));
        job.save_with(batch).await?;
        self.add(checkpoint)
    }

    /// Resets a job's progress, and adds the deletions of its checkpoints.
    pub(super) fn clear(job: &mut JobRecord, batch: &mut Batch) {
        (1..=job.passes).for_each(|part| batch.delete(layout::job_detail_key(job.id, part.into())));
        (job.passes, job.done, job.total) = (0, 0, 0);
    }

    fn add(&mut self, checkpoint: Checkpoint) -> Result<()> {
        for file in &checkpoint.files {
            self.files.push(DataFile::decode(file).map_err(backup_error)?);
        }
        self.done.extend(checkpoint.spans.into_iter().map(Span::from));
        self.gc_threshold = self.gc_threshold.max(checkpoint.gc_threshold.into());
        Ok(())
    }

    /// Returns the keys of `spans` that no checkpoint covers.
    pub(super) fn remaining(&self, spans: &SpanSet) -> SpanSet {
        spans.without(&self.done.iter().cloned().collect())
    }
}
