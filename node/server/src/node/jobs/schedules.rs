//! The loops that run backup schedules and read the status of backups. Every node runs both.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use crdb_sql::{ScheduleTask, SqlNode};
use futures::FutureExt as _;
use futures::stream::{FuturesUnordered, StreamExt as _};
use tracing::{debug, warn};

use crate::backup_gauges::BackupGauges;

/// Polls the schedules, and runs at most one task of each kind per schedule at a time. So a slow
/// audit or deletion delays no backup.
pub(crate) async fn run_schedules(sql: Arc<SqlNode>, interval: Duration) {
    let (found, mut tasks) = tokio::sync::mpsc::channel::<ScheduleTask>(1);
    // The poll is a future of its own, so that a destination that hangs does not stall it.
    let poll = async {
        loop {
            tokio::time::sleep(interval).await;
            let polled = sql.backups.poll_schedules().await;
            let failed = |error: &_| debug!(%error, "cannot list the schedules; will retry");
            for task in polled.inspect_err(failed).unwrap_or_default() {
                drop(found.send(task).await);
            }
        }
    };
    let run = async {
        let (mut running, mut keys) = (FuturesUnordered::new(), HashSet::new());
        loop {
            tokio::select! {
                Some(task) = tasks.recv() => {
                    if keys.insert(task.key()) {
                        let key = task.key();
                        running.push(run_task(&sql, task).map(|()| key));
                    }
                }
                Some(key) = running.next() => drop(keys.remove(&key)),
            }
        }
    };
    let verify = async {
        loop {
            tokio::time::sleep(interval).await;
            Box::pin(sql.backups.run_queued_verification()).await;
        }
    };
    tokio::join!(poll, run, verify);
}

async fn run_task(sql: &Arc<SqlNode>, task: ScheduleTask) {
    let id = task.schedule_id();
    if let Err(error) = Box::pin(sql.backups.run_schedule_task(task)).await {
        warn!(schedule = id, %error, "a step of a backup schedule failed");
    }
}

/// Keeps the metrics of backups current, starting at once so that a restart leaves no gap.
pub(crate) async fn watch_backups(sql: Arc<SqlNode>, gauges: BackupGauges, interval: Duration) {
    loop {
        match sql.backups.backup_health().await {
            Ok(health) => gauges.set(health),
            Err(error) => debug!(%error, "cannot read the status of backups; will retry"),
        }
        tokio::time::sleep(interval).await;
    }
}
