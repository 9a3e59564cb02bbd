//! Schema changes that race with writes from every gateway.

use anyhow::{Context as _, Result, ensure};
use tokio::time::Instant;

use crate::cluster::{TestCluster, with_timeout};
use crate::writers::Writers;

/// Runs `change` several times under concurrent inserts. Rows acknowledged before the last change
/// must be gone, and rows sent after it must exist.
async fn race(change: &[&str]) -> Result<()> {
    let mut cluster = TestCluster::start(3).await?;
    cluster.wait_replicated(3).await?;
    cluster.node(1)?.execute_retrying("CREATE TABLE IF NOT EXISTS t (id INT PRIMARY KEY)").await?;
    let writers = Writers::start(&cluster.nodes, 2, 0);
    let mut last = None;
    for round in 1..=4 {
        writers.wait_for_inserts(10).await?;
        let client = cluster.node(round % 3 + 1)?.connect().await?;
        let began = Instant::now();
        for sql in change {
            with_timeout(client.batch_execute(sql)).await.with_context(|| (*sql).to_owned())?;
        }
        last = Some((began, Instant::now()));
    }
    writers.wait_for_inserts(10).await?;
    let acknowledged = writers.stop().await;
    let (began, ended) = last.context("nothing was changed")?;
    for n in 1..=3 {
        let client = cluster.node(n)?.connect().await?;
        let rows = with_timeout(client.query("SELECT id FROM t", &[])).await?;
        let seen: std::collections::BTreeSet<i64> = rows.iter().map(|row| row.get(0)).collect();
        let (mut before, mut after) = (0, 0);
        for (id, insert) in &acknowledged {
            if *insert.end() < began {
                before += 1;
                ensure!(!seen.contains(id), "node {n}: row {id} came back after {change:?}");
            } else if *insert.start() > ended {
                after += 1;
                ensure!(seen.contains(id), "node {n}: row {id}, written after {change:?}, is lost");
            }
        }
        let seen = seen.len();
        ensure!(before > 0 && after > 0, "the writers did not run: {before}, {after}, {seen}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn truncate_racing_inserts_loses_and_revives_nothing() -> Result<()> {
    race(&["TRUNCATE TABLE t"]).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn drop_and_create_racing_inserts_loses_and_revives_nothing() -> Result<()> {
    race(&["DROP TABLE t", "CREATE TABLE t (id INT PRIMARY KEY)"]).await
}

/// Catalog polls are rarer here than the wait of a schema change, so the change can finish only if
/// every node is notified of it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_nodes_are_notified_of_a_schema_change() -> Result<()> {
    let limits = "server.catalog_poll=60000,sql.schema_change_wait=15000";
    let mut cluster = TestCluster::start_with(3, Some(limits)).await?;
    cluster.wait_replicated(3).await?;
    for node in 1..=3 {
        let client = cluster.node(node)?.connect().await?;
        for sql in ["CREATE TABLE t (id INT PRIMARY KEY)", "TRUNCATE t", "DROP TABLE t"] {
            with_timeout(client.batch_execute(sql))
                .await
                .with_context(|| format!("{sql} at {node}"))?;
        }
    }
    Ok(())
}
