//! Durability under `kill -9`: no acknowledged row is lost, and none is written twice.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use tokio::task::JoinSet;

use crate::cluster::{Node, TestCluster, connect, rows, with_timeout};

/// The number of kill rounds, which a soak run raises.
fn rounds() -> u32 {
    std::env::var("CRDB_SOAK_ROUNDS").ok().and_then(|n| n.parse().ok()).unwrap_or(3)
}

/// Inserts rows with numbers of its own through one node until told to stop; returns those that
/// were acknowledged.
async fn write(port: u16, first: i64, stop: Arc<AtomicBool>) -> Vec<i64> {
    let mut acknowledged = Vec::new();
    let mut id = first;
    while !stop.load(Ordering::Acquire) {
        let Ok(client) = connect(port).await else {
            tokio::time::sleep(Duration::from_millis(20)).await;
            continue;
        };
        while !stop.load(Ordering::Acquire) {
            id += 1;
            let sql = format!("INSERT INTO t (id) VALUES ({id})");
            match with_timeout(client.batch_execute(&sql)).await {
                Ok(()) => acknowledged.push(id),
                // Its fate may be unknown: the number is not used again.
                Err(_) => break,
            }
        }
    }
    acknowledged
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn keeps_acknowledged_rows_over_the_kill_of_all_nodes() -> Result<()> {
    let seed = std::env::var("CRDB_SEED").ok().and_then(|s| s.parse().ok());
    let seed: u64 = seed.unwrap_or_else(rand::random);
    println!("CRDB_SEED={seed}");
    let mut random = StdRng::seed_from_u64(seed);
    let mut cluster = TestCluster::start(3).await?;
    cluster.wait_replicated(3).await?;
    // No primary key, so that a row written twice is visible.
    cluster.node(1)?.execute_retrying("CREATE TABLE t (id INT)").await?;
    let mut acknowledged = BTreeSet::new();
    for round in 0..rounds() {
        let stop = Arc::new(AtomicBool::new(false));
        let mut writers = JoinSet::new();
        for writer in 0..6 {
            let node = cluster.nodes.get(writer % 3).context("no such node")?;
            let first = i64::from(round) * 100_000_000 + i64::try_from(writer)? * 10_000_000;
            writers.spawn(write(node.port, first, Arc::clone(&stop)));
        }
        tokio::time::sleep(Duration::from_millis(random.random_range(500..2500))).await;
        for node in &mut cluster.nodes {
            node.kill();
        }
        stop.store(true, Ordering::Release);
        let mut new = 0;
        while let Some(ids) = writers.join_next().await {
            let ids = ids?;
            new += ids.len();
            acknowledged.extend(ids);
        }
        println!("round {round}: {new} rows acknowledged");
        for node in &mut cluster.nodes {
            node.start()?;
        }
        for node in &cluster.nodes {
            check(node.port, &acknowledged, node).await?;
        }
        ensure!(new > 0, "nothing was written in round {round}");
    }
    Ok(())
}

async fn check(port: u16, acknowledged: &BTreeSet<i64>, node: &crate::cluster::Node) -> Result<()> {
    node.connect().await?;
    let client = connect(port).await?;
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
    cluster.node(1)?.execute_retrying("CREATE TABLE t (id INT)").await?;
    let stop = Arc::new(AtomicBool::new(false));
    let mut writers = JoinSet::new();
    for writer in 0..3 {
        let node = cluster.nodes.get(writer).context("no such node")?;
        let first = i64::try_from(writer)? * 10_000_000;
        writers.spawn(write(node.port, first, Arc::clone(&stop)));
    }
    for victim in 1..=3 {
        tokio::time::sleep(Duration::from_millis(700)).await;
        cluster.node(victim)?.kill();
        tokio::time::sleep(Duration::from_millis(1500)).await;
        cluster.node(victim)?.start()?;
        cluster.node(victim)?.connect().await?;
        cluster.wait_replicated(3).await?;
    }
    stop.store(true, Ordering::Release);
    let mut acknowledged = BTreeSet::new();
    while let Some(ids) = writers.join_next().await {
        acknowledged.extend(ids?);
    }
    println!("{} rows acknowledged", acknowledged.len());
    for node in &cluster.nodes {
        check(node.port, &acknowledged, node).await?;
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
    let status = node.exit(Duration::from_secs(60)).await?;
    let told = node.log_line_with("were removed while the node ran");
    ensure!(status.code() == Some(7) && told.is_some(), "{status}: {}", node.output());
    node.start()?;
    ensure!(rows(&node.connect().await?, "SELECT k FROM t").await? == ["1"]);
    ensure!(node.status().await?.nodes.len() == 4, "it came back under its old id");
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
