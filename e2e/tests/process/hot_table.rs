//! Ranges that follow the load of a table: splits by load, lease rebalancing, and merges.

use anyhow::{Result, ensure};
use crdb_workload::hot_table::{HotTable, MANUAL_SPLIT};

use crate::cluster::{TestCluster, until, wait_for_rows, with_timeout};

const LIMITS: &str = "server.load_split_window=500,server.split_check_interval=100,\
                      server.merge_check_interval=100,server.merge_cold_period=500,\
                      server.merge_retry_delay=200,raftstore.load_sample_interval=200,\
                      raftstore.queue_scan_interval=500,raftstore.balance_interval=500,\
                      raftstore.load_unit_bytes=1024";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_hot_table_spreads_over_the_nodes_and_merges_after_the_load() -> Result<()> {
    let mut cluster = TestCluster::start_with(3, Some(LIMITS)).await?;
    cluster.wait_replicated(3).await?;
    let client = cluster.node(1)?.connect().await?;
    let no_splits = "SET CLUSTER SETTING kv.range_split.load_qps_threshold = 1000000000";
    with_timeout(client.batch_execute(no_splits)).await?;
    let mut table = HotTable::start(&cluster, (200, 16 << 10), 6).await?;
    // The large rows make even a starved machine's load stand out from that of the system ranges.
    let load = until("the table has load", async || {
        let mut load = 0;
        for node in &cluster.nodes {
            load += node.metric("rebalancing_queriespersecond ").await?;
        }
        Ok(Some(load).filter(|load| *load > 500 && table.statements() > 200))
    })
    .await?;
    let threshold = format!("load_qps_threshold = {}", load / 4);
    for setting in ["by_load_merge_delay = '2s'", &threshold] {
        let sql = format!("SET CLUSTER SETTING kv.range_split.{setting}");
        with_timeout(client.batch_execute(&sql)).await?;
    }
    until("each node serves a part of the table", async || {
        Ok((table.spread().await?.leaseholders == 3).then_some(()))
    })
    .await?;

    table.stop().await?;
    // Only the manual split stays.
    let ranges = "SELECT count(*) FROM [SHOW RANGES FROM TABLE hot]";
    wait_for_rows(&client, ranges, "2").await?;
    let sql = format!("ALTER TABLE hot UNSPLIT AT VALUES ({MANUAL_SPLIT})");
    with_timeout(client.batch_execute(&sql)).await?;
    wait_for_rows(&client, ranges, "1").await?;
    table.check().await?;

    let events = "SELECT count(DISTINCT \"eventType\") FROM system.eventlog \
                  WHERE \"eventType\" IN ('range_split_by_load', 'range_merge')";
    wait_for_rows(&client, events, "2").await?;
    let mut counts = [0, 0];
    for node in &cluster.nodes {
        counts[0] += node.metric("queue_split_load_based_total ").await?;
        counts[1] += node.metric("range_merges_total ").await?;
    }
    ensure!(counts.iter().all(|count| *count >= 2), "splits and merges: {counts:?}");
    Ok(())
}
