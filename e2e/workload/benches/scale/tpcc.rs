//! The servers' CPU time per new order of the unpaced `tpcc` workload, beside PostgreSQL.
//!
//! The time is that of the whole mix, divided by its new orders. Both systems keep three copies,
//! and commit once two are durable.

use std::time::Duration;

use anyhow::{Context as _, Result};
use crdb_workload::postgres::Postgres;
use crdb_workload::process::TestCluster;

use crate::loadgen::{self, Loadgen};
use crate::pgbench::spread;

/// The isolation level of each load, and the number of nodes that its clients connect to.
const LOADS: [(&str, usize); 3] =
    [("read-committed", 1), ("serializable", 1), ("read-committed", 3)];

#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Suite tpcc")]
pub(crate) struct TpccOptions {
    /// Number of warehouses
    #[arg(long, default_value_t = 4)]
    warehouses: u32,
    /// Divisor of the items, customers and orders
    #[arg(long, default_value_t = 1)]
    scale_down: u32,
    /// Number of sessions
    #[arg(long, default_value_t = 8)]
    sessions: u32,
}

/// A system under test.
enum System {
    Crdb(TestCluster),
    Postgres(Postgres),
}

/// The figures of one run.
struct Turn {
    cpu_ms: f64,
    tpmc: f64,
    p99_ms: f64,
    retries: f64,
    new_orders: f64,
}

impl System {
    fn name(&self) -> &'static str {
        match self {
            Self::Crdb(_) => "crdb",
            Self::Postgres(_) => "PostgreSQL",
        }
    }

    /// Returns the URLs of the first nodes, or that of the primary.
    fn urls(&self, gateways: usize) -> String {
        match self {
            Self::Crdb(cluster) => {
                let nodes = cluster.nodes.iter().take(gateways);
                nodes.map(|node| loadgen::url(node, "tpcc") + " ").collect()
            }
            Self::Postgres(postgres) => {
                format!("postgresql://postgres@127.0.0.1:{}/tpcc?sslmode=disable", postgres.port())
            }
        }
    }

    async fn cpu(&self) -> Result<Duration> {
        match self {
            Self::Crdb(cluster) => cluster.cpu(),
            Self::Postgres(postgres) => postgres.cpu().await,
        }
    }

    async fn take_turn(&self, client: &Loadgen, line: &str, gateways: usize) -> Result<Turn> {
        let before = self.cpu().await?;
        let orders = client.run(&format!("{line} {}", self.urls(gateways)), "newOrder").await?;
        Ok(Turn {
            cpu_ms: millis(self.cpu().await? - before) / orders.count,
            tpmc: orders.per_second * 60.0,
            p99_ms: orders.p99_ms,
            retries: orders.retries / orders.count,
            new_orders: orders.count,
        })
    }
}

fn millis(time: Duration) -> f64 {
    time.as_secs_f64() * 1e3
}

pub(crate) async fn run(client: &Loadgen, options: &TpccOptions) -> Result<()> {
    let TpccOptions { warehouses, scale_down, sessions } = options;
    let cluster = client.start_cluster(3).await?;
    loadgen::create_database(cluster.nodes.first().context("no nodes")?, "tpcc").await?;
    let buffers = format!("shared_buffers={}MB", client.cache_mib);
    let systems =
        [System::Crdb(cluster), System::Postgres(Postgres::start_with(2, &[&buffers], &[]).await?)];
    let unpaced = format!("tpcc --wait=false --concurrency={sessions}");
    for system in &systems {
        let init = format!("init tpcc --warehouses={warehouses} --scale-down={scale_down}");
        let loaded = client.command(&format!("{init} {}", system.urls(1))).await?;
        print!("{}: {loaded}", system.name());
        if let System::Crdb(cluster) = system {
            loadgen::wait_for_leases(cluster.nodes.first().context("no nodes")?, "tpcc").await?;
        }
        // This run warms the caches.
        system.take_turn(client, &format!("{unpaced} --isolation-level=read-committed"), 1).await?;
    }
    for (isolation, gateways) in LOADS {
        println!("\n{isolation}, clients at {gateways} of 3 nodes; per new order:");
        compare(client, &systems, &format!("{unpaced} --isolation-level={isolation}"), gateways)
            .await?;
    }
    println!();
    for system in &systems {
        let verdicts = client.command(&format!("check tpcc {}", system.urls(1))).await?;
        println!("{}: {} consistency conditions hold", system.name(), verdicts.lines().count());
    }
    Ok(())
}

/// Runs one load on both systems in turns, so that both see the same noise, and prints its figures.
async fn compare(
    client: &Loadgen,
    [crdb, postgres]: &[System; 2],
    line: &str,
    gateways: usize,
) -> Result<()> {
    let before = [crdb.cpu().await?, postgres.cpu().await?];
    let (mut ours, mut theirs) = (Vec::new(), Vec::new());
    for _ in 0..client.rounds {
        ours.push(crdb.take_turn(client, line, gateways).await?);
        theirs.push(postgres.take_turn(client, line, gateways).await?);
    }
    println!("system      CPU-ms  with pauses     tpmC  p99 ms  retries");
    for ((system, turns), before) in [(crdb, &ours), (postgres, &theirs)].into_iter().zip(before) {
        // Compactions, vacuums and checkpoints go on during the other system's turns.
        let new_orders: f64 = turns.iter().map(|turn| turn.new_orders).sum();
        let overall = millis(system.cpu().await? - before) / new_orders;
        let median = |figure: fn(&Turn) -> f64| spread(turns.iter().map(figure).collect())[1];
        let (cpu, tpmc) = (median(|turn| turn.cpu_ms), median(|turn| turn.tpmc));
        let (p99, retries) = (median(|turn| turn.p99_ms), median(|turn| turn.retries));
        let name = system.name();
        println!("{name:<10} {cpu:>7.2} {overall:>12.2} {tpmc:>8.0} {p99:>7.1} {retries:>8.2}");
    }
    let ratios = ours.iter().zip(&theirs).map(|(ours, theirs)| ours.cpu_ms / theirs.cpu_ms);
    let [low, ratio, high] = spread(ratios.collect());
    println!("ratio of the CPU of neighbouring runs: {ratio:.2} ({low:.2} to {high:.2})");
    Ok(())
}
