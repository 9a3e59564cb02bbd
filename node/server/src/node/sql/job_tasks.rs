//! The workers that run the tasks of backups and restores on this node.

use std::sync::{Arc, Weak};

use bytes::Bytes;
use crdb_sql::{Backups, SqlNode};
use tokio::sync::Semaphore;

use crate::node::tasks::Tasks;

const STOPPING: &str = "the node is stopping";

/// Two bounded pools of workers, each served in order of arrival. Backups have their own, because a
/// restore under `restore.max_rate` may hold its workers for hours.
pub(crate) struct JobTasks {
    sql: Weak<SqlNode>,
    tasks: Tasks,
    backup_slots: Arc<Semaphore>,
    other_slots: Arc<Semaphore>,
}

impl JobTasks {
    pub(crate) fn new(sql: &Arc<SqlNode>, tasks: Tasks, concurrency: usize) -> Self {
        let slots = || Arc::new(Semaphore::new(concurrency));
        Self { sql: Arc::downgrade(sql), tasks, backup_slots: slots(), other_slots: slots() }
    }

    /// Runs a task on a blocking thread, so that it delays no statement. Dropping the future
    /// cancels the task.
    pub(crate) async fn run(&self, task: Bytes) -> Result<Bytes, String> {
        let is_backup = Backups::is_backup_task(&task);
        let slots = if is_backup { &self.backup_slots } else { &self.other_slots };
        let slot = Arc::clone(slots).acquire_owned().await.map_err(|_| STOPPING)?;
        let sql = self.sql.upgrade().ok_or(STOPPING)?;
        let (main, cancel) = (self.tasks.main.clone(), self.tasks.stop.child_token());
        let _cancel_on_drop = cancel.clone().drop_guard();
        let work = move || {
            let _slot = slot;
            main.block_on(cancel.run_until_cancelled(Box::pin(sql.backups.serve_task(task))))
        };
        let served = self.tasks.tracker.spawn_blocking_on(work, &self.tasks.main).await;
        served.map_err(|error| error.to_string())?.ok_or_else(|| STOPPING.to_owned())
    }
}
