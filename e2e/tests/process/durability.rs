//! Durability under `kill -9`: no acknowledged row is lost, and none is written twice.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use anyhow::{Result, ensure};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use crate::cluster::{Node, TestCluster, rows, with_timeout};
use crate::writers::Writers;

/// The time for which a killed node stays down while the others take writes.
const DOWNTIME: Duration = Duration::from_millis(1500);

/// The number of kill rounds, which a soak run raises.
fn rounds() -> u32 {
    std::env::var("CRDB_SOAK_ROUNDS").ok().and_then(|n| n.parse().ok()).unwrap_or(3)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn keeps_acknowledged_rows_over_the_kill_of_all_nodes() -> Result<()> {
    let mut random = StdRng::seed_from_u64(crdb_testkit::seed());
    let mut cluster = TestCluster::start(3).await?;
    cluster.wait_replicated(3).await?;
    // No primary key, so that a row written twice is visible.
    cluster.node(1)?.execute_retrying("CREATE TABLE IF NOT EXISTS t (id INT)").await?;
    let mut acknowledged = BTreeSet::new();
    for round in 0..rounds() {
        let writers = Writers::start(&cluster.nodes, 2, i64::from(round) * 100_000_000);
        writers.wait_for_inserts(1).await?;
        // The kill comes at a random moment of the load.
        tokio::time::sleep(Duration::from_millis(random.random_range(500..2500))).await;
        for node in &mut cluster.nodes {
            node.kill();
        }
        let new = writers.stop().await;
        println!("round {round}: {} rows acknowledged", new.len());
        acknowledged.extend(new.into_keys());
        for node in &mut cluster.nodes {
            node.start()?;
        }
        for node in &cluster.nodes {
            check(node, &acknowledged).await?;
        }
    }
    Ok(())
}

async fn check(node: &Node, acknowledged: &BTreeSet<i64>) -> Result<()> {
    let client = node.connect().await?;
    let rows = with_timeout(client.query("SELECT id FROM t", &[])).await?;
    let mut seen = BTreeSet::new();
    for row in &rows {
        let id: i64 = row.get(0);
        ensure!(seen.insert(id), "row {id} is there twice");
    }
    let missing: Vec<_> = acknowledged.difference(&seen).take(10).collect();
    ensure!(missing.is_empty(), "acknowledged and missing: {missing:?}\n{}", node.output());
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn keeps_acknowledged_rows_while_nodes_are_killed_in_turn() -> Result<()> {
    let mut cluster = TestCluster::start(3).await?;
    cluster.wait_replicated(3).await?;
    cluster.node(1)?.execute_retrying("CREATE TABLE IF NOT EXISTS t (id INT)").await?;
    let writers = Writers::start(&cluster.nodes, 1, 0);
    for victim in 1..=3 {
        writers.wait_for_inserts(20).await?;
        cluster.node(victim)?.kill();
        tokio::time::sleep(DOWNTIME).await;
        cluster.node(victim)?.start()?;
        cluster.node(victim)?.connect().await?;
        cluster.wait_replicated(3).await?;
    }
    let acknowledged: BTreeSet<i64> = writers.stop().await.into_keys().collect();
    println!("{} rows acknowledged", acknowledged.len());
    for node in &cluster.nodes {
        check(node, &acknowledged).await?;
    }
    Ok(())
}

/// A copied store lacks the votes and log entries that its node acknowledged since. It must never
/// join, or the up-to-date original would be the process that stops.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copied_store_does_not_start_while_its_node_runs() -> Result<()> {
    let mut cluster = TestCluster::start(3).await?;
    cluster.wait_replicated(3).await?;
    let client = cluster.node(1)?.connect().await?;
    client.batch_execute("CREATE TABLE t (k INT PRIMARY KEY); INSERT INTO t VALUES (1)").await?;
    // Copy while the node is down, so that the copy is consistent and only stale.
    cluster.node(2)?.kill();
    let (original, join) = (cluster.node(2)?.store.clone(), cluster.node(1)?.address());
    let dir = tempfile::tempdir()?;
    let mut copy = Node::new(dir.path(), "copy", "start", &[&format!("--join={join}")])?;
    copy_dir(&original, &copy.store)?;
    cluster.node(2)?.start()?;
    cluster.node(2)?.connect().await?;
    client.batch_execute("INSERT INTO t VALUES (2)").await?;

    let (status, output) = copy.run_to_exit().await?;
    let expected = format!("another process runs as n2 at {}", cluster.node(2)?.address());
    ensure!(status.code() == Some(7) && output.contains(&expected), "{status}: {output}");
    ensure!(cluster.node(2)?.is_running());
    let found = rows(&cluster.node(2)?.connect().await?, "SELECT k FROM t ORDER BY k").await?;
    ensure!(found == ["1", "2"], "{found:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_whose_store_is_wiped_stops_and_comes_back_as_a_new_one() -> Result<()> {
    let mut cluster = TestCluster::start(3).await?;
    cluster.wait_replicated(3).await?;
    let node = cluster.node(3)?;
    node.connect().await?.batch_execute("CREATE TABLE t (k INT); INSERT INTO t VALUES (1)").await?;
    // A rename is atomic, so the node cannot add a file half-way through.
    std::fs::rename(&node.store, node.store.with_extension("gone"))?;
    let status = node.exit().await?;
    let told = node.log_line_with("were removed while the node ran");
    ensure!(status.code() == Some(7) && told.is_some(), "{status}: {}", node.output());
    node.start()?;
    ensure!(rows(&node.connect().await?, "SELECT k FROM t").await? == ["1"]);
    ensure!(node.status().await?.nodes.len() == 4, "the wiped node rejoined with its old id");
    Ok(())
}

fn copy_dir(from: &Path, to: &Path) -> Result<()> {
    std::fs::create_dir_all(to)?;
    for entry in std::fs::read_dir(from)? {
        let entry = entry?;
        let target = to.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            copy_dir(&entry.path(), &target)?;
        } else {
            std::fs::copy(entry.path(), target)?;
        }
    }
    Ok(())
}
