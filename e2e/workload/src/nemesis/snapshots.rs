//! The snapshot fault: a range's quorum depends on a slow snapshot.
//!
//! The workloads' tables are too small for that, so a ballast table is created after them, which
//! shares the last of their ranges.

use std::time::Duration;

use anyhow::{Context as _, Result};
use crdb_testkit::Timeout;
use rand::RngExt as _;
use tokio::time::{Instant, timeout};

use super::{Nemesis, query};

const THROTTLE: &str = "SET CLUSTER SETTING kv.snapshot_rebalance.max_rate = '1 MiB'";
const UNTHROTTLE: &str = "RESET CLUSTER SETTING kv.snapshot_rebalance.max_rate";

/// The time after which a leader stops keeping its log for a silent replica, in milliseconds.
const SILENCE_MS: std::ops::Range<u64> = 2_200..2_500;

/// The downtime of the second node: the snapshot of 2 MiB, and an election.
const SECOND_OUTAGE: Duration = Duration::from_secs(4);

impl Nemesis<'_> {
    /// Keeps a node down until the raft log is truncated, and kills another node as the first
    /// restarts.
    pub(super) async fn throttle_snapshot(&mut self, deadline: Instant) -> Result<()> {
        let (size, absent) = (self.cluster.size(), self.random_node());
        let (second, gateway) = ((absent + 1) % size, (absent + 2) % size);
        let port = self.cluster.ports().get(gateway).copied().context("no such node")?;
        let run = async |sql: &str| {
            timeout(Timeout::Short.duration(), query(port, sql))
                .await
                .context("the statement timed out")?
        };
        let ballast = format!("{}_ballast", self.tables.last().context("no tables")?.name);
        let rows = |from, to| {
            format!(
                "INSERT INTO {ballast} SELECT g, repeat('x', 262144) \
                 FROM generate_series({from}, {to}) g ON CONFLICT DO NOTHING"
            )
        };
        run(&format!("CREATE TABLE IF NOT EXISTS {ballast} (k INT PRIMARY KEY, v TEXT)")).await?;
        run(&rows(1, 8)).await?;
        run(THROTTLE).await?;

        self.log_fault(format!("kill {absent} until it needs a snapshot"));
        self.cluster.kill(absent)?;
        tokio::time::sleep(Duration::from_millis(self.rng.random_range(SILENCE_MS))).await;
        // Write more than the 16 MiB of log that are kept for the node, and roll back to keep the
        // range small.
        let filled = run(&format!("BEGIN; {}; ROLLBACK", rows(9, 104))).await;
        self.cluster.start_node(absent)?;
        self.log_fault(format!("start {absent}, kill {second}"));
        self.cluster.kill(second)?;
        tokio::time::sleep(SECOND_OUTAGE).await;
        self.hold_fault(deadline).await;
        self.cluster.start_node(second)?;
        self.log_fault(format!("start {second}"));
        let node = self.cluster.nodes().get(gateway).context("no such node")?;
        node.execute_retrying(UNTHROTTLE).await?;
        filled.map(drop)
    }
}
