//! The time that one hot table takes to spread over the nodes, and to merge again after the load.
//! All settings and limits have their defaults.

use std::time::Duration;

use anyhow::{Result, ensure};
use crdb_workload::hot_table::HotTable;
use crdb_workload::process::TestCluster;
use tokio::time::{Instant, sleep};

const NODES: usize = 3;
const ROWS: i64 = 100_000;
const ROW_BYTES: usize = 100;
const CLIENTS: usize = 48;
const LOAD_DURATION: Duration = Duration::from_secs(90);
/// Twice the default of `kv.range_split.by_load_merge_delay`.
const MERGE_TIMEOUT: Duration = Duration::from_secs(600);
const REPORT_INTERVAL: Duration = Duration::from_secs(5);

pub(crate) async fn run() -> Result<()> {
    let cluster = TestCluster::start(NODES).await?;
    cluster.wait_replicated(3).await?;
    let mut table = HotTable::start(&cluster, (ROWS, ROW_BYTES), CLIENTS).await?;
    let (began, mut spread_after) = (Instant::now(), None);
    println!("  s  statements/s  ranges  leaseholders  load of each node");
    while began.elapsed() < LOAD_DURATION {
        let (since, before) = (Instant::now(), table.statements());
        sleep(REPORT_INTERVAL).await;
        let rate = u128::from(table.statements() - before) * 1_000 / since.elapsed().as_millis();
        let (spread, seconds) = (table.spread().await?, began.elapsed().as_secs());
        let mut loads = Vec::new();
        for node in &cluster.nodes {
            loads.push(node.metric("rebalancing_queriespersecond ").await?);
        }
        println!(
            "{seconds:>3} {rate:>13} {:>7} {:>13}  {loads:?}",
            spread.ranges, spread.leaseholders
        );
        if spread.leaseholders == i64::try_from(NODES)? {
            spread_after.get_or_insert(seconds);
        }
    }
    table.stop().await?;
    match spread_after {
        Some(seconds) => println!("all {NODES} nodes served the table after {seconds} s"),
        None => println!("the table did not spread over all {NODES} nodes"),
    }

    let (ended, mut ranges) = (Instant::now(), table.spread().await?.ranges);
    while ranges > 1 {
        ensure!(ended.elapsed() < MERGE_TIMEOUT, "{ranges} ranges are left");
        sleep(REPORT_INTERVAL).await;
        let before = std::mem::replace(&mut ranges, table.spread().await?.ranges);
        if ranges != before {
            println!("{} s after the load: {ranges} ranges", ended.elapsed().as_secs());
        }
    }
    table.check().await
}
