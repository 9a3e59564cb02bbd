//! Load balancers configured by `crdb gen`, and one HAProxy with a hand-written configuration.

use std::fs;
use std::process::Command;

use anyhow::{Result, ensure};
use crdb_workload::ports::reserve_port;

use super::{ProxyProcess, ready, set, validate, wait_for_spread};
use crate::cluster::{TestCluster, binary, connect, until};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sessions_spread_and_avoid_a_draining_node() -> Result<()> {
    let mut cluster = TestCluster::start(3).await?;
    cluster.wait_replicated(3).await?;
    ready(&cluster.nodes).await?;
    let dir = tempfile::tempdir()?;
    let [haproxy, envoy, by_hand] = [reserve_port()?, reserve_port()?, reserve_port()?];
    for (program, port) in [("haproxy", haproxy), ("envoy", envoy)] {
        let mut generate = Command::new(binary()?);
        generate.args(["gen", program, "--insecure", "--host", &cluster.node(1)?.address()]);
        let output = generate.arg(format!("--listen-port={port}")).current_dir(&dir).output()?;
        ensure!(output.status.success(), "{output:?}");
        validate(program, dir.path())?;
    }
    // Test proxies must listen on loopback only.
    for (file, any, local) in
        [("haproxy.cfg", "bind :", "bind 127.0.0.1:"), ("envoy.yaml", "0.0.0.0", "127.0.0.1")]
    {
        let path = dir.path().join(file);
        fs::write(&path, fs::read_to_string(&path)?.replace(any, local))?;
    }
    // Plain TCP checks, which open a connection to the SQL port and reset it.
    let mut text = format!("listen sql\n bind 127.0.0.1:{by_hand}\n balance roundrobin\n");
    text.extend(
        cluster
            .nodes
            .iter()
            .map(|node| format!(" server n{} {} check\n", node.port, node.address())),
    );
    fs::write(dir.path().join("by-hand.cfg"), text)?;

    let mut proxies = Vec::new();
    for (port, program, args) in [
        (haproxy, "haproxy", "-db -f haproxy.cfg"),
        (envoy, "envoy", "--disable-hot-restart --concurrency 1 -l warn -c envoy.yaml"),
        (by_hand, "haproxy", "-db -n 100 -f by-hand.cfg"),
    ] {
        let log = dir.path().join(format!("{program}-{port}.log"));
        proxies.push(ProxyProcess::start(
            Command::new(program).args(args.split(' ')).current_dir(&dir),
            log,
        )?);
        until("the proxy accepts a session", async || Ok(connect(port).await.ok())).await?;
        wait_for_spread(port, [4, 4, 4]).await?;
    }

    // The node stays in the first phase of its drain: only the health check keeps clients away.
    set(&cluster.nodes, "server.shutdown.initial_wait", "10m").await?;
    cluster.node(2)?.terminate()?;
    wait_for_spread(haproxy, [6, 0, 6]).await?;
    wait_for_spread(envoy, [6, 0, 6]).await?;
    wait_for_spread(by_hand, [4, 4, 4]).await?;
    Ok(())
}
