//! Retrying the steps of a job while a destination, a node or a range is unavailable.

use std::time::Duration;

use crdb_sql_runtime::jobs::{ClaimedJob, is_transient};
use crdb_sql_runtime::node::NodeRuntime;
use crdb_value::{Result, SqlError, SqlState};

use super::Backups;

/// The failures of a step since it last made progress.
#[derive(Default)]
pub(super) struct Retry {
    /// The wall time of the first.
    failing_since: Option<u64>,
}

impl Retry {
    /// Shows `error` in the job's status, and pauses before the next attempt. Fails if the error
    /// is permanent, and with a permanent one after `backup_retry_timeout`.
    pub(super) async fn pause(
        &mut self,
        node: &NodeRuntime,
        job: &mut ClaimedJob<'_>,
        error: SqlError,
    ) -> Result<()> {
        if !is_transient(&error) {
            return Err(error);
        }
        let (limits, now) = (&node.limits, node.clock.wall_nanos());
        let since = *self.failing_since.get_or_insert(now);
        let failing = Duration::from_nanos(now.saturating_sub(since));
        let timeout = limits.backup_retry_timeout.as_secs();
        if failing > limits.backup_retry_timeout {
            let message = format!("no progress for {timeout} s: {}", error.message);
            return Err(SqlError::new(SqlState::SYSTEM_ERROR, message));
        }
        job.record.running_status =
            format!("retrying for up to {timeout} s after an error: {}", error.message);
        job.save().await?;
        let pause = failing.max(limits.schema_change_poll_interval).min(limits.backup_retry_pause);
        job.while_renewing(node.timer.sleep(pause)).await
    }
}

impl Backups {
    /// Runs a step under the job's claim until it succeeds or [`Retry::pause`] gives up.
    pub(super) async fn retry_step<T, F: Future<Output = Result<T>>>(
        &self,
        job: &mut ClaimedJob<'_>,
        status: &str,
        step: impl Fn() -> F,
    ) -> Result<T> {
        let mut retry = Retry::default();
        status.clone_into(&mut job.record.running_status);
        loop {
            match job.while_renewing(step()).await? {
                Ok(output) => return Ok(output),
                Err(error) => retry.pause(&self.node, job, error).await?,
            }
        }
    }
}
