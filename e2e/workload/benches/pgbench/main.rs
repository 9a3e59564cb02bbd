//! Compares three nodes with PostgreSQL and two standbys under `pgbench`, and counts the consensus
//! rounds and syncs per transaction. `cargo xtask bench --pgbench` builds optimised binaries and
//! runs it.
//!
//! Both systems run on this machine and are measured in turns while the other is idle. Servers and
//! clients share the cores, so server CPU time per transaction is more meaningful than throughput.
//! A PostgreSQL commit waits for one of its standbys, as ours waits for one of two followers. Both
//! systems sync every commit.
#![expect(clippy::print_stdout, reason = "the report is the purpose of this program")]

mod count;
mod instructions;
mod load;
mod scans;
mod server;
mod timing;
mod tpch;

use anyhow::{Context as _, Result};
use clap::Parser;
use crdb_workload::process::Node;

use crate::load::{Measurement, Mode, Script};
use crate::server::{Gateways, Servers};

/// Compares crdb with PostgreSQL under pgbench
#[derive(Debug, Parser)]
struct Args {
    /// Duration of each measurement, in seconds
    #[arg(long, default_value_t = 60)]
    seconds: u32,
    /// Size of the tables, in branches of 100,000 accounts
    #[arg(long, default_value_t = 10)]
    scale: u32,
    /// Numbers of concurrent clients
    #[arg(long, value_delimiter = ',', default_value = "1,8,32")]
    clients: Vec<u32>,
    /// pgbench scripts to run
    #[arg(
        long,
        value_delimiter = ',',
        value_enum,
        default_value = "tpcb,simple-update,select-only"
    )]
    scripts: Vec<Script>,
    /// Query protocols to use
    #[arg(long, value_delimiter = ',', value_enum, default_value = "simple,extended,prepared")]
    modes: Vec<Mode>,
    /// Number of times to repeat all measurements
    #[arg(long, default_value_t = 1)]
    rounds: u32,
    /// Only count consensus rounds and syncs
    #[arg(long)]
    count_only: bool,
    /// Count instructions, allocations, system calls and wake-ups instead; needs valgrind and perf
    #[arg(long, conflicts_with = "count_only")]
    instructions: bool,
    /// With --instructions, leave out PostgreSQL
    #[arg(long, requires = "instructions")]
    no_postgres: bool,
    /// Only load and scan a table of 100,000 rows for each unit of the scale
    #[arg(long)]
    scans: bool,
    /// Only run the queries of TPC-H, at this scale factor
    #[arg(long, value_name = "SCALE")]
    tpch: Option<f64>,
    /// Also write the results to this file as JSON
    #[arg(long)]
    json: Option<std::path::PathBuf>,
    /// Passed by `cargo bench`
    #[arg(long, hide = true)]
    bench: bool,
}

#[tokio::main(flavor = "multi_thread", worker_threads = 2)]
async fn main() -> Result<()> {
    let args = Args::parse();
    if args.instructions {
        return instructions::report(!args.no_postgres).await;
    }
    if let Some(scale) = args.tpch {
        let ours = Servers::crdb_with(Node::use_default_cache).await?;
        return tpch::all(&ours, &Servers::postgres(&[]).await?, scale).await;
    }
    let ours = Servers::crdb(&[]).await?;
    if args.scans {
        return scans::all(&ours, &Servers::postgres(&[]).await?, args.scale * 100_000).await;
    }
    println!("crdb: fill tables of scale {} ...", args.scale);
    ours.fill(args.scale).await.context("fill the tables of crdb")?;
    ours.gather_leases().await.context("gather the leases")?;
    count::all(&ours).await.context("count")?;
    if args.count_only {
        return Ok(());
    }
    let theirs = Servers::postgres(&[]).await?;
    println!("PostgreSQL: fill tables of scale {} ...", args.scale);
    theirs.fill(args.scale).await.context("fill the tables of PostgreSQL")?;
    let mut measured = Vec::new();
    println!("{}", load::heading());
    for round in 0..args.rounds {
        for script in &args.scripts {
            for mode in &args.modes {
                for clients in &args.clients {
                    let run = load::Run {
                        script: *script,
                        mode: *mode,
                        clients: *clients,
                        seconds: args.seconds,
                        scale: args.scale,
                    };
                    // Alternate the order between rounds (A B B A), to cancel out drift.
                    let mut turns = [
                        (&theirs, Gateways::First),
                        (&ours, Gateways::First),
                        (&ours, Gateways::Spread),
                    ];
                    if round % 2 == 1 {
                        turns.reverse();
                    }
                    let mut rows = Vec::new();
                    for (servers, place) in turns {
                        rows.push(load::measure(servers, place, &run).await?);
                    }
                    print_rows(&rows);
                    measured.extend(rows);
                }
            }
        }
    }
    if let Some(path) = &args.json {
        std::fs::write(path, serde_json::to_string_pretty(&measured)?)?;
    }
    Ok(())
}

fn print_rows(rows: &[Measurement]) {
    let peer = rows.iter().find(|row| row.system == "PostgreSQL").map(|row| row.cpu_us);
    for row in rows {
        println!("{}", row.line(peer));
    }
}
