//! `crdb-workload`: runs workloads under faults and reports the verdicts. `cargo xtask soak` calls
//! it.
#![expect(clippy::print_stdout, reason = "the report is the purpose of this program")]

use std::io::Write as _;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use clap::{Parser, ValueEnum};
use crdb_workload::cluster::{Cluster, ClusterOptions, random_limits, test_features};
use crdb_workload::nemesis::{FaultTiming, Faults};
use crdb_workload::plan::Plan;
use crdb_workload::planted::{BUG_SEARCHES, search};
use crdb_workload::postgres::Postgres;
use crdb_workload::process::binary;
use crdb_workload::release::Release;
use crdb_workload::report::{ReportTable, RunReport, table_header};
use crdb_workload::run::{NAMES, random_isolation, run};
use crdb_workload::session::Isolation;
use crdb_workload::target::Target;
use crdb_workload::workload::Workload as _;
use crdb_workload::workloads::as_of::AsOf;
use crdb_workload::workloads::constraints::Constraints;
use crdb_workload::workloads::register::GlobalRegister;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum On {
    /// Three crdb nodes, from `CRDB_BIN` or the binary next to this one
    Crdb,
    /// PostgreSQL, as a control for the checkers
    Postgres,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Level {
    Serializable,
    ReadCommitted,
    /// Chosen at random for each run, among the levels at which the workload's guarantee holds;
    /// the workload `constraints` runs at both
    Any,
}

/// Runs workloads against a cluster under faults, and checks what clients saw.
#[derive(Debug, Parser)]
#[command(name = "crdb-workload", version)]
struct Args {
    /// Workloads to run, or `all`
    #[arg(long, value_name = "NAME,...", value_delimiter = ',', default_value = "all")]
    workload: Vec<String>,
    /// Faults to inject, or `all`; combine several in one run as `leases+skew`
    #[arg(long, value_name = "NAME,...", value_delimiter = ',', default_value = "none")]
    nemesis: Vec<String>,
    /// Duration of each run in seconds [default: 30, or up to an hour with --transactions]
    #[arg(long, value_name = "N")]
    seconds: Option<u64>,
    /// End a run after this many successful calls; a run with fewer fails
    #[arg(long, value_name = "N")]
    transactions: Option<u64>,
    /// Number of concurrent clients
    #[arg(long, value_name = "N", default_value_t = 30)]
    clients: usize,
    /// Seed for all random choices [default: random, and printed]
    #[arg(long, value_name = "N")]
    seed: Option<u64>,
    /// Database to test
    #[arg(long, value_enum, default_value = "crdb")]
    on: On,
    /// Isolation level of transactions
    #[arg(long, value_enum, default_value = "serializable")]
    level: Level,
    /// Overrides of the nodes' limits, as `crate.name=number,...` [default: production or random
    /// limits, by seed]
    #[arg(long, value_name = "LIMITS")]
    limits: Option<String>,
    /// Delay all links of the last node by this many milliseconds, each way
    #[arg(long, value_name = "MS", default_value_t = 0)]
    distance_ms: u64,
    /// The older crdb that creates the cluster, for `--nemesis upgrade`
    #[arg(long, value_name = "PATH")]
    upgrade_from: Option<PathBuf>,
    /// Plant a bug; crdb must be built with the feature planted-bugs
    #[arg(long, value_name = "NAME")]
    planted_bug: Option<String>,
    /// Check that each planted bug is found; crdb must be built with test-clock and planted-bugs
    #[arg(long)]
    find_planted: bool,
    /// Rounds after which a planted bug counts as not found
    #[arg(long, value_name = "N", default_value_t = 10)]
    rounds: u64,
    /// Expect that each run finds an anomaly
    #[arg(long)]
    expect_anomalies: bool,
    /// Directory for reports and for the histories of failed runs
    #[arg(long, value_name = "DIR", default_value = "workload-reports")]
    out: PathBuf,
}

#[tokio::main(flavor = "multi_thread", worker_threads = 2)]
async fn main() -> ExitCode {
    match perform(Args::parse()).await {
        Ok(code) => code,
        // A usage error needs no backtrace.
        Err(error) => {
            drop(writeln!(std::io::stderr(), "error: {error:#}"));
            ExitCode::FAILURE
        }
    }
}

async fn perform(args: Args) -> Result<ExitCode> {
    let mut workloads = selected_workloads(&args.workload, &NAMES)?;
    // PostgreSQL has no AS OF SYSTEM TIME, and no replicas.
    let needs_crdb = [AsOf::NAME, GlobalRegister::NAME];
    workloads.retain(|name| args.on == On::Crdb || !needs_crdb.contains(&name.as_str()));
    // An older release lacks the indexes, constraints and global reads that these use.
    let needs_newest = [GlobalRegister::NAME, Constraints::NAME, crdb_workload::oracle::NAME];
    workloads.retain(|name| args.upgrade_from.is_none() || !needs_newest.contains(&name.as_str()));
    ensure!(!workloads.is_empty(), "none of these workloads runs on this database");
    // Use adjustable clocks if the binary has them.
    let test_clock = args.on == On::Crdb && test_features(&binary()?)?.contains("test-clock");
    let nemeses = nemeses(&args.nemesis, test_clock)?;
    let seed = args.seed.map_or_else(random_seed, Ok)?;
    println!("seed {seed}");
    if args.find_planted {
        return find_planted(&args, seed).await;
    }
    let mut reports = Vec::new();
    println!("{}", table_header());
    for (m, nemesis) in (0..).zip(nemeses) {
        for (n, workload) in (0..).zip(&workloads) {
            // Vary the seed, so that a workload gets different settings under each nemesis.
            let seed = seed.wrapping_add(n + 101 * m);
            for isolation in isolations(args.level, workload, seed) {
                // A new cluster for each run, so that a failure cannot affect the next.
                let mut target = start(&args, &nemesis, test_clock, seed).await?;
                let plan = plan(&args, isolation, nemesis.clone(), seed);
                let report = run(workload, &mut target, &plan).await?;
                print_report(&report);
                reports.push(report);
            }
        }
    }
    if reports.len() > 1 {
        println!("\n{}", ReportTable(&reports));
    }
    let path = write(&args, &reports)?;
    println!("report: {}", path.display());
    let as_expected = reports.iter().filter(|report| {
        if args.expect_anomalies { report.is_invalid() } else { report.is_valid() }
    });
    let passed = as_expected.count();
    println!("{passed} passed, {} failed", reports.len() - passed);
    Ok(if passed == reports.len() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

async fn find_planted(args: &Args, seed: u64) -> Result<ExitCode> {
    let mut missed = 0;
    let chosen = |bug: &str| args.planted_bug.as_ref().is_none_or(|wanted| wanted == bug);
    let searches: Vec<_> = BUG_SEARCHES.iter().filter(|search| chosen(search.bug)).collect();
    ensure!(!searches.is_empty(), "there is no planted bug of that name");
    let total = searches.len();
    for bug_search in searches {
        let seconds = args.seconds().min(20);
        let result = search(bug_search, seconds, args.rounds, seed, args.out.clone()).await?;
        println!("{result}");
        missed += usize::from(result.finding.is_none());
    }
    println!("{} passed, {missed} failed", total - missed);
    Ok(if missed == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Returns the isolation level of each run of a workload under one nemesis.
fn isolations(level: Level, workload: &str, seed: u64) -> Vec<Isolation> {
    match level {
        Level::Serializable => vec![Isolation::Serializable],
        Level::ReadCommitted => vec![Isolation::ReadCommitted],
        // Each level enforces constraints in its own way.
        Level::Any if workload == Constraints::NAME => {
            vec![Isolation::Serializable, Isolation::ReadCommitted]
        }
        Level::Any => vec![random_isolation(workload, seed)],
    }
}

fn plan(args: &Args, isolation: Isolation, nemesis: Faults, seed: u64) -> Plan {
    let short = args.seconds() < 20 || nemesis.is_instantaneous();
    let timing = if short { FaultTiming::short() } else { FaultTiming::long() };
    let overtime = match args.transactions {
        Some(_) => 0,
        // The clients run until the upgrade is finalized.
        None if nemesis.is_upgrade() => 600,
        None => 60,
    };
    Plan {
        nemesis,
        time: Duration::from_secs(args.seconds()),
        overtime: Duration::from_secs(overtime),
        max_calls: args.transactions.unwrap_or(u64::MAX),
        min_calls: args.transactions.unwrap_or((args.seconds() * 5).max(50)),
        clients: args.clients,
        isolation,
        timing,
        seed,
        history_dir: args.out.clone(),
    }
}

async fn start(args: &Args, nemesis: &Faults, test_clock: bool, seed: u64) -> Result<Target> {
    let has_older = args.upgrade_from.is_some();
    ensure!(nemesis.is_upgrade() == has_older, "--nemesis upgrade and --upgrade-from go together");
    let options = ClusterOptions {
        limits: match &args.limits {
            _ if args.on == On::Postgres => None,
            Some(limits) => Some(limits.clone()),
            // The releases name their limits differently.
            None if args.upgrade_from.is_some() => None,
            None => random_limits(&binary()?, seed)?,
        },
        test_clock,
        disk_faults: nemesis.needs_disks(),
        planted_bug: args.planted_bug.clone(),
        spares: nemesis.needs_spare_node().into(),
        distance: Duration::from_millis(args.distance_ms),
        release: args.upgrade_from.clone().map_or(Release::Current, Release::Binary),
    };
    Ok(match args.on {
        On::Crdb => Target::Cluster(Cluster::start(&options).await.context("start the cluster")?),
        On::Postgres => Target::Postgres(Postgres::start(0).await?),
    })
}

impl Args {
    fn seconds(&self) -> u64 {
        self.seconds.unwrap_or(if self.transactions.is_some() { 3600 } else { 30 })
    }
}

fn nemeses(wanted: &[String], has_clocks: bool) -> Result<Vec<Faults>> {
    let all = wanted.iter().any(|name| name == "all");
    let names = if all { Faults::names() } else { wanted.to_vec() };
    let mut nemeses: Vec<Faults> = Vec::new();
    for name in names {
        let faults: Faults = name.parse()?;
        if has_clocks || !faults.needs_clocks() {
            nemeses.push(faults);
        } else {
            // A nemesis that was requested by name must not be skipped.
            ensure!(all, "{name} needs a crdb that is built with --features test-clock");
            println!("skipped {name}, which needs a crdb built with --features test-clock");
        }
    }
    Ok(nemeses)
}

fn selected_workloads(wanted: &[String], known: &[&str]) -> Result<Vec<String>> {
    if wanted.iter().any(|name| name == "all") {
        return Ok(known.iter().map(ToString::to_string).collect());
    }
    for name in wanted {
        ensure!(
            known.contains(&name.as_str()),
            "unknown workload {name}; choose from {}",
            known.join(", ")
        );
    }
    Ok(wanted.to_vec())
}

fn random_seed() -> Result<u64> {
    let mut bytes = [0; 4];
    std::io::Read::read_exact(&mut std::fs::File::open("/dev/urandom")?, &mut bytes)?;
    Ok(u64::from(u32::from_le_bytes(bytes)))
}

fn print_report(report: &RunReport) {
    println!("{report}");
    if !report.faults.is_empty() {
        println!("    faults {:?}, {} ok during them", report.faults, report.ok_during_faults);
    }
    let refused = report.refused.iter().map(|(kind, why)| format!("refused {kind}: {why}"));
    let failures = report.failures.iter().map(|(why, n)| format!("{n} x {why}"));
    for line in report.findings.iter().chain(&report.notes).cloned().chain(refused).chain(failures)
    {
        println!("    {line}");
    }
    if let Some(history) = &report.history {
        println!("    history: {history}");
    }
}

fn write(args: &Args, reports: &[RunReport]) -> Result<PathBuf> {
    std::fs::create_dir_all(&args.out)?;
    let seed = reports.first().map(|report| report.seed).unwrap_or_default();
    let path = args.out.join(format!("report-{seed}.json"));
    let commit = std::process::Command::new("git").args(["rev-parse", "--short", "HEAD"]).output();
    let commit = commit.map(|out| String::from_utf8_lossy(&out.stdout).trim().to_owned());
    let json = serde_json::json!({
        "commit": commit.unwrap_or_default(),
        "clients": args.clients,
        "planted_bug": args.planted_bug,
        "runs": reports,
    });
    std::fs::write(&path, serde_json::to_string_pretty(&json)?)?;
    Ok(path)
}
