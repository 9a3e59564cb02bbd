//! A job's catalog version of any size. One that exceeds `catalog_part_bytes` is written by a KV
//! transaction instead of one batch:
//!
//! ```text
//! lock the version record ─▶ write intents in parts ─▶ add the jobs and the version ─▶ commit
//! ```
//!
//! Invariants:
//! 1. The commit publishes all keys at one timestamp. After a crash the intents expire like any
//!    others, so no reader and no backup sees a part of the version.
//! 2. Other changes wait for the lock, so they cannot starve a large one. Statements read the
//!    catalog below its intents.

use std::sync::Arc;

use bytes::Bytes;
use crdb_keys::{Key, layout};
use crdb_kv::{Txn, TxnOptions};
use crdb_settings::Version;
use crdb_sql_catalog::{CatalogData, Draft};
use crdb_sql_exec::StatementTxn;
use crdb_sql_runtime::catalog_cache::Snapshot;
use crdb_sql_runtime::jobs::{ClaimedJob, JobRecord, JobWrite};
use crdb_sql_runtime::kv::{retry_error, txn_error};
use crdb_value::{Result, SqlState};

use super::SchemaChanger;
use super::change::{Change, Decision, write_size};
use super::commit::lock_key;

/// A change with the catalog that it follows, and the record that its job gets.
struct Decided {
    base: Arc<CatalogData>,
    change: Change,
    record: JobRecord,
}

impl SchemaChanger {
    /// Publishes the change of `decide` together with its record, which replaces that of `job` or
    /// creates a job. The change must not drop rows. Before `Version::V0_2` it must fit one batch.
    pub async fn change_catalog_in_parts(
        &self,
        job: Option<&mut ClaimedJob<'_>>,
        decide: impl Fn(&Snapshot, u64) -> Result<(Change, JobRecord)>,
    ) -> Result<()> {
        let may_divide = self.node.has_version(Version::V0_2).await?;
        let in_one_batch = self.change_catalog(|snapshot, now| {
            let (mut change, record) = decide(snapshot, now)?;
            let records: usize = change.jobs.iter().map(|it| it.key.len() + it.value.len()).sum();
            if may_divide && change.size() + records > self.node.limits.catalog_part_bytes {
                return Ok(Decision::Done(Some(Decided { base: snapshot.data(), change, record })));
            }
            change.jobs.push(self.job_write(job.as_deref(), record, snapshot));
            Ok(Decision::Publish(change, None))
        });
        let decided = match Box::pin(in_one_batch).await {
            Ok((Some(decided), _)) => decided,
            Err(error) if error.code == SqlState::PROGRAM_LIMIT && !may_divide => {
                return Err(error.with_hint("Finalize the upgrade to 0.2, which lifts this limit."));
            }
            outcome => return outcome.map(drop),
        };
        let mut kv = self.node.txns.begin(TxnOptions::default());
        let outcome = Box::pin(self.commit_in_parts(&mut kv, job, decided, &decide)).await;
        if outcome.is_err() {
            kv.rollback().await;
        }
        outcome
    }

    /// Returns the write of a job's record that goes with the version after `base`.
    fn job_write(
        &self,
        job: Option<&ClaimedJob<'_>>,
        mut record: JobRecord,
        base: &CatalogData,
    ) -> JobWrite {
        record.modified_nanos = self.node.clock.wall_nanos();
        record.catalog_version = base.version() + 1;
        job.map_or_else(|| JobWrite::create(&record), |job| job.write(&record))
    }

    async fn commit_in_parts(
        &self,
        kv: &mut Txn,
        mut job: Option<&mut ClaimedJob<'_>>,
        decided: Decided,
        decide: &impl Fn(&Snapshot, u64) -> Result<(Change, JobRecord)>,
    ) -> Result<()> {
        let staging = Box::pin(self.write_parts(kv, decided, decide));
        let Decided { base, change, record } = match &mut job {
            Some(job) => job.while_renewing(staging).await??,
            None => staging.await?,
        };
        self.buffer_job_write(kv, self.job_write(job.as_deref(), record, &base)).await?;
        // Not during the renewals: the merged spans of these reads may cover the job's own record.
        for write in &change.jobs {
            self.buffer_job_write(kv, write.clone()).await?;
            kv.flush().await.map_err(txn_error)?;
        }
        let mark = self.node.env.random_u64();
        let version = base.record.successor(mark, change.next_id, change.changed_keys());
        self.buffer_write(kv, (layout::catalog_version_key(), Some(version.encode()))).await?;
        // Readers of the catalog would have to wait for a commit with writes in flight.
        kv.flush().await.map_err(txn_error)?;
        kv.commit().await.map(drop).map_err(txn_error)
    }

    /// Locks the catalog, decides again if it has changed, and writes the change as intents.
    async fn write_parts(
        &self,
        kv: &mut Txn,
        mut decided: Decided,
        decide: &impl Fn(&Snapshot, u64) -> Result<(Change, JobRecord)>,
    ) -> Result<Decided> {
        let locked = lock_key(kv, layout::catalog_version_key()).await?;
        if locked.as_ref() != Some(&decided.base.record_bytes) {
            self.node.catalog().adopt_latest().await?;
            let snapshot = self.node.catalog().pin().await?;
            if locked.as_ref() != Some(&snapshot.record_bytes) {
                return Err(retry_error("the catalog has changed during the commit"));
            }
            let (change, record) = decide(&snapshot, self.node.clock.wall_nanos())?;
            decided = Decided { base: snapshot.data(), change, record };
        }
        let Decided { base, change, .. } = &decided;
        base.check_writes_unreserved(&change.writes)?;
        if base.locks().next().is_some() {
            let needed = Draft::of(&change.writes)?.needed_locks(base, self.merges_access());
            if let Some(lock) = base.locks().find(|it| needed.keys().any(|id| it.is_on(*id))) {
                let session = &lock.session;
                return Err(retry_error(&format!("session {session} has locked an object")));
            }
        }
        let mut buffered = 0;
        for write in &change.writes {
            if buffered + write_size(write) > self.node.limits.catalog_part_bytes {
                kv.flush().await.map_err(txn_error)?;
                buffered = 0;
            }
            self.buffer_write(kv, write.clone()).await?;
            buffered += write_size(write);
        }
        kv.flush().await.map_err(txn_error)?;
        Ok(decided)
    }

    async fn buffer_job_write(&self, kv: &mut Txn, write: JobWrite) -> Result<()> {
        if lock_key(kv, write.key.clone()).await? != write.expected {
            return Err(retry_error("the job has changed"));
        }
        self.buffer_write(kv, (write.key, Some(write.value))).await
    }

    async fn buffer_write(&self, kv: &mut Txn, (key, value): (Key, Option<Bytes>)) -> Result<()> {
        let mut txn = StatementTxn::new(kv, false, self.node.limits.schema_change_wait);
        match value {
            Some(value) => txn.put(key, value).await,
            None => txn.delete(key).await,
        }
    }
}
