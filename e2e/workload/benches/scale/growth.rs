//! The servers' CPU time per read and write of the `kv` workload, as a cluster or its data grows.
//!
//! A remote request costs more than a local one, and random placement would make more of them
//! remote in a larger cluster. So each node holds the leases of one table, whose client connects
//! either to that node or to the next. Every client offers the same rate at every size.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use crdb_workload::process::{Node, TestCluster};
use futures::future::try_join_all;
use tokio::time::Instant;

use crate::loadgen::{self, Loadgen};
use crate::pgbench::spread;
use crate::settle::idle_cores;

const SESSIONS_PER_CLIENT: u32 = 4;
/// The reads that a client offers for each write, so that both loads take a similar share of CPU.
const READS_PER_WRITE: u32 = 5;
/// The size of a value in the part `cache`. Values are random, so they do not compress.
const VALUE_BYTES: u64 = 1024;
/// The sizes of the table in the part `cache`, in percent of the cache.
const CACHE_PERCENTS: [u64; 2] = [25, 1000];

const HEADINGS: &str = "requests  operation    ops/s  remote batches/op  CPU-us/op  without idle \
                        (range)";

#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Suite growth")]
pub(crate) struct GrowthOptions {
    /// The sizes of the clusters
    #[arg(long, value_delimiter = ',', default_value = "3,6,9")]
    #[arg(value_parser = clap::value_parser!(u8).range(3..))]
    nodes: Vec<u8>,
    /// Writes per second that each client offers; it offers five times as many reads
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=1 << 20))]
    rate: u32,
}

/// A table of the workload, and the node that holds its leases.
struct Table<'a> {
    database: String,
    leaseholder: &'a Node,
    /// The gateway for remote requests.
    neighbour: &'a Node,
}

pub(crate) async fn run(client: &Loadgen, options: &GrowthOptions) -> Result<()> {
    for size in &options.nodes {
        println!("\n{size} nodes, each with a table of 10,000 small rows and a client");
        let cluster = client.start_cluster(usize::from(*size)).await?;
        measure(client, &cluster, cluster.nodes.len(), 10_000, 8, options.rate).await?;
    }
    // There is one table, because only a leaseholder's reads compete for its cache.
    for percent in CACHE_PERCENTS {
        let keys = (client.cache_mib << 20) * percent / 100 / VALUE_BYTES;
        println!("\n3 nodes, one table of {percent} % of the cache: {keys} rows of 1 KiB");
        let cluster = client.start_cluster(3).await?;
        measure(client, &cluster, 1, keys, VALUE_BYTES, options.rate).await?;
    }
    Ok(())
}

/// Loads `count` tables, and prints the cost of local and remote reads and writes.
async fn measure(
    client: &Loadgen,
    cluster: &TestCluster,
    count: usize,
    keys: u64,
    value_bytes: u64,
    rate: u32,
) -> Result<()> {
    let blocks = format!("--min-block-bytes={value_bytes}");
    let mut tables = Vec::new();
    let neighbours = cluster.nodes.iter().cycle().skip(1);
    for (leaseholder, neighbour) in cluster.nodes.iter().zip(neighbours).take(count) {
        let database = format!("kv{}", tables.len() + 1);
        loadgen::create_database(leaseholder, &database).await?;
        let url = loadgen::url(leaseholder, &database);
        client.command(&format!("init kv --keys={keys} {blocks} {url}")).await?;
        tables.push(Table { database, leaseholder, neighbour });
    }
    for table in &tables {
        loadgen::wait_for_leases(table.leaseholder, &table.database).await?;
    }
    // A check reads every row, so the first one also fills the cache.
    check(client, &tables).await?;
    let idle = idle_cores(cluster, Duration::from_secs(client.run_seconds)).await?;
    println!("idle: {:.1} % of a core per node", idle * 100.0 / cluster.nodes.len() as f64);
    println!("{HEADINGS}");
    for (name, read_percent, rate) in [("read", 100, rate * READS_PER_WRITE), ("write", 0, rate)] {
        let line = format!(
            "kv --read-percent={read_percent} --max-rate={rate} {blocks} \
             --concurrency={SESSIONS_PER_CLIENT}"
        );
        let load = Load { client, cluster, tables: &tables, line, name, idle };
        let (mut local, mut remote) = (Vec::new(), Vec::new());
        for _ in 0..client.rounds {
            local.push(load.run(false).await?);
            remote.push(load.run(true).await?);
        }
        print_row("local", name, &local);
        print_row("remote", name, &remote);
    }
    check(client, &tables).await
}

async fn check(client: &Loadgen, tables: &[Table<'_>]) -> Result<()> {
    for Table { database, leaseholder, .. } in tables {
        client.command(&format!("check kv {}", loadgen::url(leaseholder, database))).await?;
    }
    Ok(())
}

/// One kind of operation on all tables at once.
struct Load<'a> {
    client: &'a Loadgen,
    cluster: &'a TestCluster,
    tables: &'a [Table<'a>],
    line: String,
    name: &'static str,
    /// The cores that the cluster uses without load.
    idle: f64,
}

/// The figures of one run. All but the rate are per operation.
struct Sample {
    per_second: f64,
    remote_batches: f64,
    cpu_us: f64,
    net_cpu_us: f64,
}

impl Load<'_> {
    async fn run(&self, is_remote: bool) -> Result<Sample> {
        let run_client = async |table: &Table<'_>| {
            let gateway = if is_remote { table.neighbour } else { table.leaseholder };
            let line = format!("{} {}", self.line, loadgen::url(gateway, &table.database));
            self.client.run(&line, self.name).await
        };
        let batches_before = remote_batches(self.cluster).await?;
        let (started, cpu_before) = (Instant::now(), self.cluster.cpu()?);
        let runs = try_join_all(self.tables.iter().map(run_client)).await?;
        let cpu = (self.cluster.cpu()? - cpu_before).as_secs_f64();
        let idle = self.idle * started.elapsed().as_secs_f64();
        let count: f64 = runs.iter().map(|run| run.count).sum();
        let remote_batches = (remote_batches(self.cluster).await? - batches_before) / count;
        ensure!(
            if is_remote { remote_batches > 0.9 } else { remote_batches < 0.1 },
            "a lease has moved: an operation sent {remote_batches:.2} batches to other nodes"
        );
        Ok(Sample {
            per_second: runs.iter().map(|run| run.per_second).sum(),
            remote_batches,
            cpu_us: cpu * 1e6 / count,
            net_cpu_us: (cpu - idle) * 1e6 / count,
        })
    }
}

/// Returns the number of batches for rows of tables that any node has sent to another.
async fn remote_batches(cluster: &TestCluster) -> Result<f64> {
    let mut batches = 0.0;
    for node in &cluster.nodes {
        let (_, metrics) = node.http_get("/_status/vars").await?;
        let is_wanted = |line: &&str| {
            line.starts_with("distsender_rpc_sent_total{") && line.contains("kind=\"rows\"")
        };
        for line in metrics.lines().filter(is_wanted) {
            batches += line.rsplit(' ').next().context("no value")?.parse::<f64>()?;
        }
    }
    Ok(batches)
}

fn print_row(requests: &str, operation: &str, samples: &[Sample]) {
    let spread_of = |figure: fn(&Sample) -> f64| spread(samples.iter().map(figure).collect());
    let [_, rate, _] = spread_of(|sample| sample.per_second);
    let [_, batches, _] = spread_of(|sample| sample.remote_batches);
    let [_, cpu, _] = spread_of(|sample| sample.cpu_us);
    let [low, net, high] = spread_of(|sample| sample.net_cpu_us);
    println!(
        "{requests:<9} {operation:<9} {rate:>8.0} {batches:>18.2} {cpu:>10.0} {net:>13.0} \
         ({low:.0} to {high:.0})"
    );
}
