//! The adoption of SQL jobs that no node runs, and the refresh of table statistics.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use crdb_sql::SqlNode;
use futures::stream::{FuturesUnordered, StreamExt as _};
use tokio::time::MissedTickBehavior;
use tracing::{debug, warn};

/// The loop that adopts and runs SQL jobs. Every node runs it.
pub(crate) struct JobAdoption {
    pub(crate) sql: Arc<SqlNode>,
    pub(crate) interval: Duration,
    /// The maximum number of adopted jobs that run at once.
    pub(crate) concurrency: usize,
}

impl JobAdoption {
    pub(crate) async fn run(self) {
        let (found, mut adoptable) = tokio::sync::mpsc::channel(1);
        // The poll is a future of its own, so that a slow one does not stall the running jobs.
        let poll = async {
            let mut ticks = tokio::time::interval(self.interval);
            ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
            loop {
                ticks.tick().await;
                match self.sql.runtime.jobs.adoptable_jobs().await {
                    Ok(ids) => drop(found.send(ids).await),
                    Err(error) => debug!(%error, "cannot list the jobs to adopt; will retry"),
                }
            }
        };
        let run = async {
            let (mut running, mut ids) = (FuturesUnordered::new(), BTreeSet::new());
            loop {
                tokio::select! {
                    Some(found) = adoptable.recv() => {
                        for id in found {
                            if ids.len() < self.concurrency && ids.insert(id) {
                                running.push(self.adopt(id));
                            }
                        }
                    }
                    Some(id) = running.next() => drop(ids.remove(&id)),
                }
            }
        };
        tokio::join!(poll, run);
    }

    async fn adopt(&self, id: i64) -> i64 {
        if let Err(error) = self.sql.adopt_job(id).await {
            warn!(job = id, %error, "a job was interrupted; it will be adopted again");
        }
        id
    }
}

/// Refreshes the statistics of the tables that this node has changed or read.
pub(crate) async fn refresh_statistics(sql: Arc<SqlNode>, interval: Duration) {
    loop {
        tokio::time::sleep(interval).await;
        if let Err(error) = sql.schema.refresh_statistics().await {
            debug!(%error, "cannot refresh table statistics");
        }
    }
}
