//! The writes of a restore task, each under a *write lease*.
//!
//! A task has the lease for `restore_write_lease` from the time at which it last began to read its
//! job's record and found its attempt running. Its batches carry the end of the lease as their
//! deadline.
//!
//! Invariant: once the record has ended an attempt and [`Backups::outlast_write_leases`] has
//! returned, no write of that attempt takes effect, however long it was delayed.

use std::time::Duration;

use bytes::Bytes;
use crdb_keys::{Key, Timestamp};
use crdb_kv::SendError;
use crdb_sql_runtime::jobs::JobStatus;
use crdb_sql_runtime::kv::{Batch, retry_error, sql, to_sql_error};
use crdb_sql_runtime::node::NodeRuntime;
use crdb_sql_runtime::ranges::status;
use crdb_value::{Result, SqlError, SqlState};
use prost::Message;

use crate::Backups;

/// One attempt of a job to load its rows. Sent from `Version::BACKUPS` on.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub(super) struct Attempt {
    #[prost(int64, tag = "1")]
    pub(super) job: i64,
    /// The value of `passes` in the job's record.
    #[prost(uint32, tag = "2")]
    pub(super) number: u32,
    #[prost(uint64, tag = "3")]
    pub(super) lease_nanos: u64,
}

/// A writer of rows in key order.
pub(super) struct LeasedWriter<'a> {
    node: &'a NodeRuntime,
    attempt: Attempt,
    /// The start of the current lease.
    leased_at: Option<Timestamp>,
    /// The end of the range that got the last batch, or empty if that is unknown.
    range_end: Key,
}

impl<'a> LeasedWriter<'a> {
    pub(super) fn new(node: &'a NodeRuntime, attempt: Attempt) -> Self {
        Self { node, attempt, leased_at: None, range_end: Key::new() }
    }

    /// Returns the end of the lease, which it renews once half of it has passed.
    async fn deadline(&mut self) -> Result<Timestamp> {
        let (now, Attempt { job, number, lease_nanos }) = (self.node.clock.now(), self.attempt);
        if let Some(start) = self.leased_at.filter(|it| now < it.add_nanos(lease_nanos / 2)) {
            return Ok(start.add_nanos(lease_nanos));
        }
        match self.node.jobs.read_job(job).await? {
            Some((record, _))
                if record.status() == JobStatus::Running && record.passes == number =>
            {
                self.leased_at = Some(now);
                Ok(now.add_nanos(lease_nanos))
            }
            _ => Err(retry_error("the job has changed")),
        }
    }

    /// Writes rows whose keys follow those of the previous call. After a batch with an unknown
    /// outcome it fails instead of sending it again, because the first could still arrive later.
    pub(super) async fn write(&mut self, mut rows: &[(Key, Bytes)]) -> Result<()> {
        let mut failures = 0;
        while let Some((first, _)) = rows.first() {
            if self.range_end <= *first {
                self.range_end = sql(status(self.node, first.clone(), false).await)?.end().clone();
            }
            let (sent, rest) =
                rows.split_at(rows.partition_point(|it| it.0 < self.range_end).max(1));
            let mut batch = Batch::new();
            sent.iter().for_each(|(key, value)| batch.put(key.clone(), value.clone()));
            let deadline = self.deadline().await?;
            match self.node.kv.send(batch, None, Some(deadline)).await {
                Ok(_) => {
                    (rows, failures) = (rest, 0);
                    continue;
                }
                Err(SendError::CrossRange { .. }) => self.range_end = Key::new(),
                Err(SendError::DeadlineExceeded { .. }) => self.leased_at = None,
                Err(error) => return Err(to_sql_error(error)),
            }
            failures += 1;
            if failures >= self.node.limits.job_tries {
                let message = "a range keeps splitting, or does not accept a write in time";
                return Err(SqlError::new(SqlState::CANNOT_CONNECT_NOW, message));
            }
        }
        Ok(())
    }
}

impl Backups {
    /// Waits until all write leases that began before the call have ended on every node's clock.
    pub(super) async fn outlast_write_leases(&self, lease_nanos: u64) {
        // A worker's clock may be ahead of this one, and a leaseholder's behind it.
        let margin = 2 * crdb_keys::nanos(self.node.clock.max_offset());
        let end = self.node.clock.now().add_nanos(lease_nanos.saturating_add(margin)).wall_nanos;
        while let Some(left) = end.checked_sub(self.node.clock.wall_nanos()) {
            self.node
                .timer
                .sleep(Duration::from_nanos(left + 1).min(self.node.limits.job_renewal_interval))
                .await;
        }
    }
}
