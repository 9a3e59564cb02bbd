//! The moment at which `crdb start --background` returns.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use crdb_workload::ports::reserve_port;
use crdb_workload::process::connect;
use rustix::process::{Signal, kill_process};

use crate::cli::{Detached, run, stop};
use crate::cluster::until;

const WAITING: &str = "does not accept SQL yet";

/// Starts node `n` of a cluster whose first three nodes are in `--join`. Returns it, and whether it
/// accepts SQL, after checking that the command said so.
async fn start(dir: &Path, ports: &[u16], n: usize) -> Result<(Detached, bool)> {
    let join: Vec<String> = ports.iter().take(3).map(|port| format!("localhost:{port}")).collect();
    let port = *ports.get(n).context("no port")?;
    let (pid_file, url_file) = (dir.join(format!("{n}.pid")), dir.join(format!("{n}.url")));
    fs::write(&url_file, "")?;
    let line = format!(
        "start --insecure --background --store=node{n} --listen-addr=localhost:{port} \
         --http-addr=localhost:0 --join={} --pid-file={n}.pid --listening-url-file={n}.url",
        join.join(",")
    );
    let node = Detached { pid_file };
    let started = run(dir, &line.split(' ').collect::<Vec<_>>()).await?;
    ensure!(started.code == Some(0), "{started:?}");
    let serves = !started.stderr.contains(WAITING);
    if serves {
        ensure!(fs::read_to_string(url_file)?.starts_with("postgresql://"), "no URL: {started:?}");
        connect(port).await?.batch_execute("SELECT 1").await?;
    }
    Ok((node, serves))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_accepts_sql_at_once_or_says_that_it_waits_for_others() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let ports = [reserve_port()?, reserve_port()?, reserve_port()?, reserve_port()?];
    // A new cluster needs all nodes. After a full stop, two of three serve, and a fourth can join.
    for steps in [[(0, false), (1, false), (2, true)], [(1, false), (0, true), (3, true)]] {
        let mut nodes = Vec::new();
        for (n, expected) in steps {
            let (node, serves) = start(dir.path(), &ports, n).await?;
            nodes.push(node);
            ensure!(serves == expected, "node {n} of {steps:?}");
        }
        stop(nodes).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_single_node_accepts_sql_at_once_also_while_its_predecessor_stops() -> Result<()> {
    let (dir, port) = (tempfile::tempdir()?, reserve_port()?);
    let line = format!(
        "start-single-node --insecure --background --listen-addr=localhost:{port} \
         --http-addr=localhost:0 --pid-file=pid"
    );
    let args: Vec<&str> = line.split(' ').collect();
    let node = Detached { pid_file: dir.path().join("pid") };
    let started = run(dir.path(), &args).await?;
    ensure!(started.code == Some(0) && !started.stderr.contains(WAITING), "{started:?}");
    // The open transaction delays the shutdown.
    let client = connect(port).await?;
    client.batch_execute("SET CLUSTER SETTING server.shutdown.transactions.timeout = '2s'").await?;
    client.batch_execute("BEGIN; SELECT 1").await?;
    let first = node.pid().context("no pid file")?;
    kill_process(first, Signal::TERM)?;
    let log = dir.path().join("crdb-data/logs/crdb.log");
    let is_stopping =
        async || Ok(fs::read_to_string(&log)?.contains("graceful shutdown").then_some(()));
    until("the node has got the signal", is_stopping).await?;

    let again = run(dir.path(), &args).await?;
    ensure!(again.code == Some(0) && node.pid().is_some_and(|pid| pid != first), "{again:?}");
    connect(port).await?.batch_execute("SELECT 1").await?;
    stop(vec![node]).await
}
