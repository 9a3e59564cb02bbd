//! Manual replica placement, and cancelling a statement through another node.

use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio_postgres::NoTls;

use crate::cli::run;
use crate::cluster::{TestCluster, connect, rows, until, with_timeout};

/// Parses a node list such as `{1,2,3}`.
fn nodes(list: &str) -> Result<Vec<u32>> {
    let inside = list.trim_matches(['{', '}']).split(',');
    inside.map(|node| node.parse().with_context(|| list.to_owned())).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn relocate_moves_a_replica_and_scatter_spreads_them() -> Result<()> {
    let mut cluster = TestCluster::start(4).await?;
    cluster.wait_replicated(3).await?;
    let client = cluster.node(1)?.connect().await?;
    let setup = "CREATE TABLE t (k INT PRIMARY KEY); INSERT INTO t SELECT generate_series(1, 200)";
    client.batch_execute(setup).await?;
    // One statement per split: each waits for an election and perhaps a replica move, so each needs
    // its own timeout.
    for key in (10..200).step_by(10) {
        rows(&client, &format!("ALTER TABLE t SPLIT AT VALUES ({key})")).await?;
    }

    let first = "SELECT range_id, replicas FROM [SHOW RANGES FROM TABLE t] ORDER BY 1 LIMIT 1";
    let found = rows(&client, first).await?;
    let (range, there) = found.first().and_then(|row| row.split_once(' ')).context("no range")?;
    let there = nodes(there)?;
    let from = there.first().context("no replica")?;
    let to = (1..=4).find(|node| !there.contains(node)).context("a range on all nodes")?;
    let order = format!("ALTER RANGE {range} RELOCATE VOTERS FROM {from} TO {to}");
    let result = rows(&client, &order).await?;
    ensure!(result.iter().all(|row| row.ends_with(" ok")), "{order}: {result:?}");
    let refused = rows(&client, &order).await?;
    ensure!(refused.iter().all(|row| row.ends_with(" ok")), "again: {refused:?}");
    let nowhere = format!("ALTER RANGE {range} RELOCATE VOTERS FROM {to} TO 9");
    let nowhere = rows(&client, &nowhere).await?;
    ensure!(nowhere.iter().all(|row| row.ends_with("not known here")), "{nowhere:?}");

    rows(&client, "ALTER TABLE t SCATTER").await?;
    until("all nodes have replicas", async || {
        let lists = rows(&client, "SELECT replicas FROM [SHOW RANGES FROM TABLE t]").await?;
        let all: Vec<u32> =
            lists.iter().map(|list| nodes(list)).collect::<Result<Vec<_>>>()?.concat();
        let on = |node: u32| all.iter().filter(|other| **other == node).count();
        // The table has 60 replicas, but the allocator also counts the 16 of the other ranges.
        Ok((1..=4).all(|node| on(node) >= 8).then_some(()))
    })
    .await?;
    let count = rows(&client, "SELECT count(*), sum(k) FROM t").await?;
    ensure!(count == ["200 20100"], "{count:?}");

    let host = format!("--host={}", cluster.node(2)?.address());
    let shown = run(Path::new("."), &["debug", "range", range, "--insecure", &host]).await?;
    ensure!(shown.code == Some(0) && shown.stdout.contains("\t3 of 3\t"), "{shown:?}");
    let all = run(Path::new("."), &["node", "status", "--all", "--insecure", &host]).await?;
    ensure!(all.code == Some(0) && all.stdout.contains("\tlive_bytes\t"), "{all:?}");
    Ok(())
}

/// Forwards the first connection to one port and all later ones to another, as a load balancer may.
async fn balance(listener: TcpListener, first: u16, others: u16) -> Result<()> {
    let mut to = first;
    let mut connections = JoinSet::new();
    loop {
        let (mut client, _) = listener.accept().await?;
        let mut server = TcpStream::connect(("127.0.0.1", to)).await?;
        connections.spawn(async move {
            // When one side closes, both are closed.
            drop(tokio::io::copy_bidirectional(&mut client, &mut server).await);
        });
        to = others;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_statement_is_cancelled_though_the_request_comes_to_another_node() -> Result<()> {
    let mut cluster = TestCluster::start(3).await?;
    let holder = cluster.node(1)?.connect().await?;
    let setup = "CREATE TABLE t (k INT PRIMARY KEY); INSERT INTO t VALUES (1)";
    holder.batch_execute(setup).await?;
    holder.batch_execute("BEGIN; SELECT * FROM t WHERE k = 1 FOR UPDATE").await?;

    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let port = listener.local_addr()?.port();
    let (first, others) = (cluster.node(2)?.port, cluster.node(3)?.port);
    let mut balancer = JoinSet::new();
    balancer.spawn(balance(listener, first, others));
    let client = connect(port).await?;
    let token = client.cancel_token();
    let mut statement = JoinSet::new();
    statement
        .spawn(async move { client.simple_query("SELECT * FROM t WHERE k = 1 FOR UPDATE").await });
    // A cancel request that arrives before the statement has no effect, so repeat it.
    let ended = until("the statement is cancelled", async || {
        with_timeout(token.cancel_query(NoTls)).await?;
        Ok(statement.try_join_next())
    });
    let error = ended.await??.err().context("the statement was not cancelled")?;
    let code = error.code().map(|code| code.code().to_owned());
    ensure!(code.as_deref() == Some("57014"), "{error:?}");
    Ok(())
}
