//! Waiting for the background work that follows a load, so that it does not distort a measurement.

use std::time::Duration;

use anyhow::{Result, bail};
use crdb_workload::process::TestCluster;
use tokio::time::{Instant, sleep};

/// The CPU use of a node, in cores, below which its compactions count as finished.
const SETTLED_CORES: f64 = 0.05;
const SETTLE_TIMEOUT: Duration = Duration::from_secs(600);

/// Waits until background work has ended, and returns the cores that the idle cluster uses.
pub(crate) async fn idle_cores(cluster: &TestCluster, window: Duration) -> Result<f64> {
    let (started, mut was_settled) = (Instant::now(), false);
    while started.elapsed() < SETTLE_TIMEOUT {
        let before = cluster.cpu()?;
        sleep(window).await;
        let cores = (cluster.cpu()? - before).div_duration_f64(window);
        let is_settled = cores < SETTLED_CORES * cluster.nodes.len() as f64;
        // The first quiet window may still hold the end of a compaction.
        if was_settled && is_settled {
            return Ok(cores);
        }
        was_settled = is_settled;
    }
    bail!("the cluster is still busy after {SETTLE_TIMEOUT:?} without load")
}
