//! The benchmark of the console with 5,000 ranges and 2,000 tables. It asserts no times.

use std::ops::Range;
use std::time::Duration;

use anyhow::{Context as _, Result};
use crdb_workload::process::{Node, TestCluster};
use serde_json::json;

use super::browser::Browser;

const TABLES: u32 = 2_000;
const SPLITS: u32 = 5_000;
/// The time over which the CPU of an open page is measured.
const WINDOW: Duration = Duration::from_secs(20);

/// Returns the CPU that a node uses in the next window, in percent of a core.
async fn cpu_percent(node: &Node, window: Duration) -> Result<f64> {
    let before = node.cpu()?;
    tokio::time::sleep(window).await;
    Ok((node.cpu()? - before).div_duration_f64(window) * 100.0)
}

/// Closes the page, and returns the CPU that the node uses without it.
async fn idle_percent(browser: &mut Browser, node: &Node) -> Result<f64> {
    browser.call(json!(["open", "about:blank"])).await?;
    cpu_percent(node, WINDOW / 2).await
}

/// Makes these splits. The first half of the tables share one range, and one table has most others.
async fn split(node: &Node, splits: Range<u32>) -> Result<()> {
    let client = node.connect().await?;
    for at in splits {
        let table = (TABLES / 2 + at).min(TABLES - 1);
        client.batch_execute(&format!("ALTER TABLE t{table} SPLIT AT VALUES ({at})")).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "a benchmark: cargo xtask soak console"]
async fn pages_of_a_large_cluster() -> Result<()> {
    let mut browser = Browser::start()?;
    let cluster = TestCluster::start(3).await?;
    cluster.wait_replicated(3).await?;
    let node = cluster.nodes.first().context("no node")?;
    let client = node.connect().await?;
    for at in 0..TABLES {
        client.batch_execute(&format!("CREATE TABLE t{at} (k INT PRIMARY KEY, v TEXT)")).await?;
        client.batch_execute(&format!("INSERT INTO t{at} VALUES (1, 'a')")).await?;
    }
    let quarter = SPLITS / 4;
    let split_quarter = |at: u32| split(node, at * quarter..(at + 1) * quarter);
    tokio::try_join!(split_quarter(0), split_quarter(1), split_quarter(2), split_quarter(3))?;
    let table = node.query_value(&format!("SELECT 't{}'::regclass::oid", TABLES - 1)).await?;
    let table = format!("data/{table}");
    // Wait until no range has work left from the splits.
    cluster.wait_replicated(3).await?;
    // The first load of a browser includes its own start.
    browser.open(node, "jobs").await?;
    let mut before = idle_percent(&mut browser, node).await?;
    println!("{:<16} {:>6} {:>10} {:>10}", "page", "ms", "% CPU idle", "% CPU more");
    let pages = ["", "what-if?nodes=1", "data", &table, "ranges", "ranges/4", "charts", "network"];
    for page in pages.into_iter().chain(["statements", "sessions", "jobs"]) {
        let url = format!("http://127.0.0.1:{}/#/{page}", node.http_port);
        let millis = browser.call(json!(["time", url])).await?.as_f64().context("no time")?;
        let open = cpu_percent(node, WINDOW).await?;
        // The idle cost drifts while the leases rebalance.
        let after = idle_percent(&mut browser, node).await?;
        let idle = f64::midpoint(std::mem::replace(&mut before, after), after);
        println!("{:<16} {millis:>6.0} {idle:>10.1} {:>10.1}", format!("/{page}"), open - idle);
    }
    browser.check_no_errors(false).await
}
