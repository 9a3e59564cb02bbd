//! The effects of open transactions on other nodes: visible locks, and old versions protected from
//! garbage collection.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use crdb_proto::admin::NodeStatus;
use crdb_testkit::Timeout;
use tokio::task::JoinSet;
use tokio::time::Instant;
use tokio_postgres::Client;

use crate::cluster::{TestCluster, connect, rows, until, with_timeout};

/// Repeats a query until it returns the expected rows. No attempt may fail.
async fn wait_for_exact_rows(client: &Client, sql: &str, expected: &[&str]) -> Result<()> {
    let poll = Timeout::Short.poll(format!("{sql} returns {expected:?}"));
    loop {
        let found = rows(client, sql).await?;
        if found == expected {
            return Ok(());
        }
        poll.retry(format!("{found:?}")).await?;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_held_lock_and_its_waiter_are_shown_by_another_node() -> Result<()> {
    let mut cluster = TestCluster::start(3).await?;
    cluster.wait_replicated(3).await?;
    let holder = cluster.node(1)?.connect().await?;
    with_timeout(holder.batch_execute("CREATE TABLE t (k INT PRIMARY KEY, v INT)")).await?;
    with_timeout(holder.batch_execute("INSERT INTO t VALUES (1, 0), (2, 0)")).await?;
    with_timeout(holder.batch_execute("BEGIN; UPDATE t SET v = v + 1 WHERE k = 1")).await?;

    let port = cluster.node(2)?.port;
    let mut waiter = JoinSet::new();
    waiter.spawn(async move {
        let client = connect(port).await?;
        with_timeout(client.batch_execute("UPDATE t SET v = v + 10 WHERE k = 1")).await
    });
    let observer = cluster.node(3)?.connect().await?;
    let locks = "SELECT granted, contended, lock_strength, isolation_level \
                 FROM crdb_internal.cluster_locks WHERE table_name = 't' ORDER BY granted DESC";
    let both = ["t t Exclusive SERIALIZABLE", "f t Exclusive SERIALIZABLE"];
    wait_for_exact_rows(&observer, locks, &both).await?;
    let transactions = "SELECT count(DISTINCT txn_id), count(DISTINCT lock_key_pretty) \
                        FROM crdb_internal.cluster_locks WHERE table_name = 't'";
    let seen = rows(&observer, transactions).await?;
    ensure!(seen == ["2 1"], "two transactions at one key, not {seen:?}");

    with_timeout(holder.batch_execute("COMMIT")).await?;
    waiter.join_next().await.context("the waiter is gone")???;
    wait_for_exact_rows(&observer, locks, &[]).await?;
    let row = rows(&observer, "SELECT v FROM t WHERE k = 1").await?;
    ensure!(row == ["11"], "{row:?}");
    Ok(())
}

/// Waits until every node knows that the node at `port` has a transaction reading at `read`, a
/// timestamp as `cluster_logical_timestamp()` prints it.
async fn wait_until_protected(cluster: &TestCluster, port: u16, read: &str) -> Result<()> {
    let read: u64 = read.split('.').next().unwrap_or(read).parse()?;
    let poll = Timeout::Short.poll(format!("every node protects {read}"));
    for node in &cluster.nodes {
        loop {
            let status = node.status().await?;
            let is_reader = |node: &&NodeStatus| {
                let own = format!("127.0.0.1:{port}");
                node.descriptor.as_ref().is_some_and(|descriptor| descriptor.sql_address == own)
            };
            let reader = status.nodes.iter().find(is_reader);
            let oldest = reader.and_then(|reader| reader.oldest_read);
            if oldest.is_some_and(|oldest| oldest.wall_nanos <= read) {
                break;
            }
            poll.retry(format!("{}: {oldest:?}", node.address())).await?;
        }
    }
    Ok(())
}

/// The time that the old transaction stays open: far longer than the GC TTL plus the closed
/// timestamp lag.
const HELD: Duration = Duration::from_secs(8);
/// The pace of the updates that produce garbage meanwhile.
const UPDATE_INTERVAL: Duration = Duration::from_millis(50);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn old_versions_are_collected_when_no_open_transaction_reads_them() -> Result<()> {
    let mut cluster = TestCluster::start(3).await?;
    cluster.wait_replicated(3).await?;
    let writer = cluster.node(1)?.connect().await?;
    with_timeout(writer.batch_execute("CREATE TABLE t (k INT PRIMARY KEY, v INT)")).await?;
    with_timeout(writer.batch_execute("INSERT INTO t VALUES (1, 0)")).await?;
    let before = rows(&writer, "SELECT cluster_logical_timestamp()").await?.concat();
    with_timeout(writer.batch_execute("UPDATE t SET v = 1")).await?;
    let as_of = format!("AS OF SYSTEM TIME {before}");

    let port = cluster.node(2)?.port;
    let reader = Arc::new(cluster.node(2)?.connect().await?);
    with_timeout(reader.batch_execute(&format!("BEGIN {as_of}"))).await?;
    ensure!(rows(&reader, "SELECT v FROM t").await? == ["0"]);
    // The reader's node must publish the read timestamp before garbage collection starts.
    wait_until_protected(&cluster, port, &before).await?;
    let short = "ALTER RANGE default CONFIGURE ZONE USING gc.ttlseconds = 1";
    with_timeout(writer.batch_execute(short)).await?;
    let set = Instant::now();
    while set.elapsed() < HELD {
        with_timeout(writer.batch_execute("UPDATE t SET v = v + 1")).await?;
        let seen = rows(&reader, "SELECT v FROM t").await?;
        ensure!(seen == ["0"], "after {:?}: {seen:?}", set.elapsed());
        tokio::time::sleep(UPDATE_INTERVAL).await;
    }
    let old = format!("SELECT v FROM t {as_of}");
    let third = cluster.node(3)?.connect().await?;
    ensure!(rows(&third, &old).await? == ["0"], "the protection also covers other readers");

    with_timeout(reader.batch_execute("COMMIT")).await?;
    let refused = until("the old version is collected", async || {
        with_timeout(writer.batch_execute("UPDATE t SET v = v + 1")).await?;
        Ok(third.simple_query(&old).await.err())
    });
    let refused = refused.await?;
    let refused = refused.as_db_error().context("not a database error")?.message().to_owned();
    ensure!(refused.contains("below") && refused.contains("GC threshold"), "{refused}");
    let newest = rows(&writer, "SELECT v FROM t").await?;
    for n in 1..=3 {
        let client = cluster.node(n)?.connect().await?;
        ensure!(rows(&client, "SELECT v FROM t").await? == newest, "node {n}");
        let gone = client.simple_query(&old).await;
        ensure!(gone.is_err(), "node {n} serves a read below the GC threshold: {gone:?}");
    }
    Ok(())
}
