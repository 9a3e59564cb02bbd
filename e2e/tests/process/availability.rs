//! Availability of ranges whose quorum depends on a snapshot that outlasts several election
//! timeouts.

use anyhow::Result;
use crdb_workload::outage::SnapshotOutage;

/// Sets up a cluster in which n3 needs a snapshot that takes four seconds.
async fn snapshot_outage() -> Result<SnapshotOutage> {
    SnapshotOutage::new(4_200, "1 MiB", Some("raftstore.log_bytes_max=100000")).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_of_three_nodes_serve_although_one_needs_a_slow_snapshot() -> Result<()> {
    let mut outage = snapshot_outage().await?;
    outage.cluster.node(1)?.kill();
    outage.cluster.node(3)?.start()?;
    outage.wait_receiving().await?;
    outage.wait_served().await?;
    outage.cluster.node(3)?.execute_retrying("UPSERT INTO t VALUES (0, 'again')").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_catches_up_although_the_lease_moved_away_and_back() -> Result<()> {
    let mut outage = snapshot_outage().await?;
    outage.cluster.node(3)?.start()?;
    outage.wait_receiving().await?;
    outage.move_lease(2).await?;
    outage.move_lease(1).await?;
    outage.wait_caught_up().await?;
    outage.cluster.wait_replicated(3).await
}
