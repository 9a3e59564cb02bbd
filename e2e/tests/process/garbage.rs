//! Background removal of deleted rows and abandoned intents, and the reclaiming of their disk
//! space.

use std::fs;
use std::path::Path;

use anyhow::{Result, ensure};
use tokio_postgres::Client;

use crate::cluster::{TestCluster, rows, until, with_timeout};

const TABLE_BYTES: u64 = 1_000 * 5_000;

fn load(table: &str) -> String {
    format!("INSERT INTO {table} SELECT g, repeat('x', 5000) FROM generate_series(1, 1000) g")
}

fn file_bytes(path: &Path) -> u64 {
    // Files may be created and deleted during the walk.
    let entries = fs::read_dir(path).into_iter().flatten().flatten();
    let own = fs::metadata(path).map_or(0, |file| file.len());
    own + entries.map(|entry| file_bytes(&entry.path())).sum::<u64>()
}

/// Returns one statistic for each range of the table `t`, without reading any row.
async fn statistic(client: &Client, name: &str) -> Result<Vec<u64>> {
    let sql = format!("SELECT span_stats->>'{name}' FROM [SHOW RANGES FROM TABLE t WITH DETAILS]");
    rows(client, &sql).await?.iter().map(|row| Ok(row.parse()?)).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn disk_space_comes_back_after_drop_truncate_and_delete() -> Result<()> {
    // With these limits a GC pass takes a hundred steps, and must not pause between them.
    let limits = "server.gc_commands=1,storage.gc_read_entries=20,server.gc_pace_max=0,\
                  server.compaction_scan_interval=200,server.compaction_dead_min=65536";
    let mut cluster = TestCluster::start_with(1, Some(limits)).await?;
    let node = cluster.node(1)?;
    let client = node.connect().await?;
    for table in ["dropped", "truncated", "deleted"] {
        let create = format!("CREATE TABLE {table} (k INT PRIMARY KEY, v STRING)");
        let ttl = format!("ALTER TABLE {table} CONFIGURE ZONE USING gc.ttlseconds = 1");
        for sql in [create, ttl, load(table)] {
            with_timeout(client.batch_execute(&sql)).await?;
        }
    }
    for sql in ["DROP TABLE dropped", "TRUNCATE truncated", "DELETE FROM deleted WHERE k > 1"] {
        with_timeout(client.batch_execute(sql)).await?;
    }
    // The rows compress too well for file sizes to show whether all three tables are gone.
    let versions = "SELECT sum((span_stats->>'val_bytes')::INT8) < 1000000 \
                    FROM [SHOW CLUSTER RANGES WITH DETAILS]";
    until("the old versions are collected", async || {
        Ok((rows(&client, versions).await? == ["t"]).then_some(()))
    })
    .await?;
    let engine = node.store.join("db");
    let is_small = async || Ok((file_bytes(&engine) < TABLE_BYTES / 5).then_some(()));
    until("the disk space is reclaimed", is_small).await?;
    ensure!(rows(&client, "SELECT k, length(v) FROM deleted").await? == ["1 5000"]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn intents_split_their_range_and_are_resolved_after_their_gateway_dies() -> Result<()> {
    let limits = "server.intent_scan_interval=100,server.intent_abandoned_after=5000,\
                  server.intent_page_keys=100,sql.range_max_bytes_min=1,\
                  kv.buffer_bytes=100000,kv.flush_bytes=100000";
    let mut cluster = TestCluster::start_with(3, Some(limits)).await?;
    cluster.wait_replicated(3).await?;
    let observer = cluster.node(1)?.connect().await?;
    with_timeout(observer.batch_execute("CREATE TABLE t (k INT PRIMARY KEY, v STRING)")).await?;
    let small = "ALTER TABLE t CONFIGURE ZONE USING range_min_bytes = 0, range_max_bytes = 3000000";
    with_timeout(observer.batch_execute(small)).await?;
    let gateway = cluster.node(2)?.connect().await?;
    with_timeout(gateway.batch_execute(&format!("BEGIN; {}", load("t")))).await?;
    until("the intents span two ranges", async || {
        let intents = statistic(&observer, "intent_count").await?;
        Ok((intents.iter().filter(|count| **count > 0).count() > 1).then_some(()))
    })
    .await?;

    cluster.node(2)?.kill();
    until("the intents are resolved", async || {
        // The query may fail while a range has no leaseholder.
        let intents = statistic(&observer, "intent_bytes").await;
        Ok(intents.ok().filter(|bytes| bytes.iter().all(|bytes| *bytes == 0)))
    })
    .await?;
    ensure!(rows(&observer, "SELECT count(*) FROM t").await? == ["0"]);
    Ok(())
}
