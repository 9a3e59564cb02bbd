//! The check for false alarms: neither distance nor a load that is high everywhere may make a
//! node count as slow.

use std::convert::Infallible;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use crdb_workload::cluster::{Cluster, ClusterOptions};
use crdb_workload::process::Node;
use tokio::time::{Instant, sleep};

use crate::loadgen::{Loadgen, url};

const NODES: usize = 9;
/// Each pair of regions, with its one-way delay in milliseconds.
const DISTANCES: [([usize; 2], u64); 3] = [([0, 1], 32), ([0, 2], 40), ([1, 2], 70)];
/// Much shorter than the recovery period of a slow node, so that no verdict is missed.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Suite healthy-regions")]
pub(crate) struct RegionsOptions {
    /// Duration of the load
    #[arg(long, default_value_t = 30, value_parser = clap::value_parser!(u32).range(1..))]
    minutes: u32,
    /// Sessions at each node; raise it if the load leaves processors idle
    #[arg(long, default_value_t = 96, value_parser = clap::value_parser!(u16).range(1..))]
    sessions_per_node: u16,
}

pub(crate) async fn run(client: &Loadgen, options: &RegionsOptions) -> Result<()> {
    let mut cluster = start().await?;
    let urls = Vec::from_iter(cluster.nodes().iter().map(|node| url(node, "kv"))).join(" ");
    client.command(&format!("init kv --keys=100000 --splits=26 {urls}")).await?;
    let line = format!(
        "run kv --read-percent=50 --min-block-bytes=256 --tolerate-errors --display-every=1m \
         --duration={}m --concurrency={} {urls}",
        options.minutes,
        usize::from(options.sessions_per_node) * NODES
    );
    let cpu = || cluster.nodes().iter().map(Node::cpu).sum::<Result<Duration>>();
    let (began, cpu_before) = (Instant::now(), cpu()?);
    let summary = tokio::select! {
        summary = client.command(&line) => summary?,
        Err(error) = watch(&cluster) => bail!("after {:.0?}: {error:#}", began.elapsed()),
    };
    let cores = cpu()?.saturating_sub(cpu_before).div_duration_f64(began.elapsed());
    let available = std::thread::available_parallelism()?;
    println!("{summary}\nthe nodes used {cores:.2} of {available} cores");
    check(&cluster).await?;
    client.command(&format!("check kv {urls}")).await?;
    let crashes = cluster.crashes();
    ensure!(crashes.is_empty(), "{}", crashes.join("\n"));
    let faults = |node: &Node| node.log().matches("the link to a peer is faulty").count();
    let faults: usize = cluster.nodes().iter().map(faults).sum();
    println!("no node was called slow; links were called faulty {faults} times");
    Ok(())
}

async fn start() -> Result<Cluster> {
    let options = ClusterOptions { spares: NODES - 3, ..ClusterOptions::default() };
    Cluster::start_configured(&options, |n, node, links| {
        node.push_arg(format!("--locality=region=r{},zone=z{n}", n / 3));
        // The proxies in this process are the network, which must not wait for the nodes' load.
        node.set_launcher(["nice", "-n", "15"].map(str::to_owned).into());
        for peer in 0..n {
            if let Some((_, millis)) = DISTANCES.iter().find(|it| it.0 == [peer / 3, n / 3]) {
                links.set_distance(peer, n, Duration::from_millis(*millis));
            }
        }
        Ok(())
    })
    .await
}

async fn watch(cluster: &Cluster) -> Result<Infallible> {
    loop {
        check(cluster).await?;
        sleep(CHECK_INTERVAL).await;
    }
}

/// Fails if the status calls a node slow, or if a log ever did.
async fn check(cluster: &Cluster) -> Result<()> {
    for node in cluster.nodes() {
        let line = node.log_line_with("this node is slow");
        ensure!(line.is_none(), "{}\n{}", line.unwrap_or_default(), node.output());
    }
    for node in cluster.nodes().first().context("no nodes")?.status().await?.nodes {
        ensure!(node.slowness.is_none(), "a healthy node is called slow: {node:?}");
    }
    Ok(())
}
