//! Benchmarks of real nodes under size, load and failure. `cargo xtask bench --scale -- SUITE`
//! builds optimised binaries and runs them.
//!
//! They print times and memory use and assert nothing about them, but fail if a row is lost or
//! wrong.
#![expect(clippy::print_stdout, reason = "the report is the purpose of this program")]

mod availability;
mod backup;
mod backup_schedule;
mod backup_tables;
mod data;
mod garbage;
mod gray;
mod growth;
mod healthy_regions;
mod hot_table;
mod idle;
mod index;
mod large;
mod loadgen;
mod membership;
mod neighbours;
mod pgbench;
mod regions;
mod settle;
mod statement_stats;
mod tables;
mod tls;
mod tpcc;
mod traffic;

use std::time::Duration;

use anyhow::Result;
use clap::{Parser, ValueEnum};

/// Measures real nodes on this machine under size, load and failure
#[derive(Debug, Parser)]
struct Args {
    suite: Suite,
    /// The largest number of ranges in the suites `idle` and `backup-ranges`, up to 50,000
    #[arg(long, default_value_t = 5_000)]
    ranges: i64,
    /// Size of the table, in MiB
    #[arg(long, default_value_t = 2048)]
    mib: i64,
    /// Size of a row's value in the backup suite, in bytes
    #[arg(long, default_value_t = data::VALUE_BYTES)]
    #[arg(value_parser = clap::value_parser!(i64).range(1..=1 << 20))]
    value_bytes: i64,
    /// Time for which the suite `backup-schedule` writes before it kills the nodes
    #[arg(long, default_value_t = 3600, value_parser = clap::value_parser!(u64).range(30..))]
    schedule_seconds: u64,
    /// Number of rows of the index suite
    #[arg(long, default_value_t = 2_000_000)]
    rows: i64,
    /// Run only these scenarios of the membership suite
    #[arg(long, value_delimiter = ',')]
    only: Vec<membership::Scenario>,
    /// Passed by cargo
    #[arg(long = "bench", hide = true)]
    _bench: bool,
    #[command(flatten)]
    garbage: garbage::Options,
    #[command(flatten)]
    loadgen: loadgen::Loadgen,
    #[command(flatten)]
    tpcc: tpcc::TpccOptions,
    #[command(flatten)]
    growth: growth::GrowthOptions,
    #[command(flatten)]
    gray: gray::GrayOptions,
    #[command(flatten)]
    regions: healthy_regions::RegionsOptions,
    #[command(flatten)]
    multi_region: regions::MultiRegionOptions,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Suite {
    /// Three nodes: the table is loaded, updated and deleted, each in one transaction
    Large,
    /// Three nodes: the table is loaded by 100 concurrent COPYs, and read
    Copies,
    /// Five nodes under load: nodes are decommissioned, added, stopped and killed
    Membership,
    /// Ranges that depend on a slow snapshot, or on a distant node
    Availability,
    /// The node with all leases becomes slow or partly unreachable, beside the others' clients
    GrayFailures,
    /// Nine nodes in three distant regions at full load, of which none may be called slow
    HealthyRegions,
    /// Nine nodes in three distant regions: the latency of statements in a multi-region database
    Regions,
    /// The same nodes: tpcc with warehouses in each region, also while one is lost
    RegionsTpcc,
    /// The same nodes: one region is cut off, under checked workloads on both sides
    IsolatedRegion,
    /// Three nodes with more and more idle ranges
    Idle,
    /// The traffic between three regions of three idle nodes each
    IdleRegions,
    /// Three nodes: a short statement concurrent with long ones, and a large result at a remote
    /// gateway
    Neighbours,
    /// Three nodes: garbage collection under a hot row, and disk space after a table is removed
    Garbage,
    /// Three nodes, and PostgreSQL: a unique index is built under load
    Index,
    /// Three nodes, and PostgreSQL: full and incremental backups and a restore, under load
    Backup,
    /// Three nodes: incremental backups of one changed row among many ranges
    BackupRanges,
    /// Three nodes: a backup every ten seconds under load, the loss of all nodes, and a restore
    BackupSchedule,
    /// Three nodes: a backup of 20,000 tables, and their restore into a new cluster
    BackupTables,
    /// Three nodes: CREATE TABLE and the catalog queries of ORMs, with up to 2,000 tables
    Tables,
    /// Three insecure and three secure nodes: pgbench in turns, and the rate of logins
    Tls,
    /// Three nodes: pgbench with and without statement statistics, in turns
    StatementStats,
    /// Three nodes, and PostgreSQL: the CPU time per new order of `crdb workload`'s tpcc, in turns
    Tpcc,
    /// The CPU time per read and write with more nodes, and with more data than the cache holds
    Growth,
    /// Three nodes: one hot table splits by load and spreads, and merges after the load has ended
    HotTable,
}

#[tokio::main(flavor = "multi_thread", worker_threads = 2)]
async fn main() -> Result<()> {
    let args = Args::parse();
    let rows = (args.mib << 20) / data::VALUE_BYTES;
    match args.suite {
        Suite::Large => large::run(rows).await,
        Suite::Copies => large::concurrent_copies(rows).await,
        Suite::Membership => membership::run(rows, &args.only).await,
        Suite::Availability => availability::run().await,
        Suite::GrayFailures => gray::run(&args.gray).await,
        Suite::HealthyRegions => healthy_regions::run(&args.loadgen, &args.regions).await,
        Suite::Regions => regions::latency(&args.multi_region).await,
        Suite::RegionsTpcc => regions::tpcc(&args.loadgen, &args.multi_region).await,
        Suite::IsolatedRegion => regions::isolated(&args.multi_region).await,
        Suite::Idle => idle::run(args.ranges).await,
        Suite::IdleRegions => idle::regions().await,
        Suite::Neighbours => neighbours::run().await,
        Suite::Garbage => garbage::run(rows, &args.garbage).await,
        Suite::Index => index::run(args.rows).await,
        Suite::Backup => backup::run(args.mib, args.value_bytes).await,
        Suite::BackupRanges => backup::many_ranges(args.ranges).await,
        Suite::BackupSchedule => {
            backup_schedule::run(Duration::from_secs(args.schedule_seconds)).await
        }
        Suite::BackupTables => backup_tables::run().await,
        Suite::Tables => tables::run().await,
        Suite::Tls => tls::run().await,
        Suite::StatementStats => statement_stats::run().await,
        Suite::Tpcc => tpcc::run(&args.loadgen, &args.tpcc).await,
        Suite::Growth => growth::run(&args.loadgen, &args.growth).await,
        Suite::HotTable => hot_table::run().await,
    }
}
