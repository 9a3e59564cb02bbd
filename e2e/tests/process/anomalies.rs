//! Short runs of the consistency workloads under each kind of fault, and the clock offset check.
//! `cargo xtask soak` runs every workload under every fault, for longer.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use crdb_testkit::Timeout;
use crdb_workload::cluster::{Cluster, ClusterOptions, random_limits};
use crdb_workload::nemesis::{FaultKind, FaultTiming};
use crdb_workload::oracle;
use crdb_workload::plan::Plan;
use crdb_workload::process::binary;
use crdb_workload::report::ReportTable;
use crdb_workload::run::{NAMES, random_isolation, run};
use crdb_workload::session::Isolation;
use crdb_workload::target::Target;
use crdb_workload::workload::Workload as _;
use crdb_workload::workloads::constraints::Constraints;

/// The limits on pages, which only the test of statement sizes draws. The other workloads read
/// whole tables in contended transactions, which a slow machine cannot commit at a row a request.
const PAGES: [&str; 10] = [
    "sql.backfill_rows=",
    "sql.lock_rows=",
    "sql.lookup_bytes=",
    "sql.lookup_keys=",
    "sql.scan_bytes=",
    "sql.scan_rows=",
    "storage.conflicting_intents=",
    "storage.program_work=",
    "storage.response_bytes=",
    "storage.scan_keys=",
];

/// Draws the limits of `seed` but [`PAGES`], and adds `page`.
fn limits_with_page(seed: u64, page: &str) -> Result<Option<String>> {
    let drawn = random_limits(&binary()?, seed)?.unwrap_or_default();
    let is_drawn =
        |limit: &&str| !limit.is_empty() && !PAGES.iter().any(|it| limit.starts_with(it));
    Ok(Some(Vec::from_iter(drawn.split(',').filter(is_drawn).chain([page])).join(",")))
}

/// Starts three nodes, or four with `spare`, with adjustable clocks and limits drawn from `seed`.
async fn start_with_test_clocks(seed: u64, spare: bool) -> Result<Cluster> {
    // A scan takes several requests, so that faults fall between them.
    let (limits, spares) = (limits_with_page(seed, "storage.scan_keys=64")?, spare.into());
    let options = ClusterOptions {
        test_clock: true,
        disk_faults: true,
        limits,
        spares,
        ..ClusterOptions::default()
    };
    Cluster::start(&options).await.context("start the cluster")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn workloads_find_no_anomaly_under_each_kind_of_fault() -> Result<()> {
    // Histories of failed runs are kept in the target directory.
    let history_dir = Path::new(env!("CARGO_TARGET_TMPDIR")).join("workload");
    let seed = crdb_testkit::seed();
    // Each fault and each workload runs at least once. The seed decides how they are paired.
    let faults = Vec::from_iter(FaultKind::ALL.map(FaultKind::name).into_iter().chain(["mix"]));
    // These two have tests of their own.
    let histories =
        NAMES.into_iter().filter(|name| ![oracle::NAME, Constraints::NAME].contains(name));
    ensure!(
        faults.len() >= histories.clone().count(),
        "there are too few faults to cover every workload"
    );
    let first = usize::try_from(seed % faults.len() as u64)?;
    let mut target = Target::Cluster(start_with_test_clocks(seed, true).await?);
    let mut reports = Vec::new();
    for (n, workload) in histories.cycle().take(faults.len()).enumerate() {
        let nemesis = faults.get((first + n) % faults.len()).context("no faults")?;
        let seed = seed.wrapping_add(n as u64);
        let plan = Plan {
            nemesis: nemesis.parse()?,
            time: Duration::from_secs(3),
            // A slow machine needs longer until each kind of call succeeded and a fault took
            // effect.
            overtime: Timeout::Medium.duration(),
            max_calls: u64::MAX,
            min_calls: 10,
            clients: 12,
            isolation: random_isolation(workload, seed),
            timing: FaultTiming::short(),
            seed,
            history_dir: history_dir.clone(),
        };
        let report = run(workload, &mut target, &plan).await.context(workload)?;
        println!("{report:#?}");
        reports.push(report);
    }
    let table = ReportTable(&reports).to_string();
    println!("{table}");
    ensure!(reports.iter().all(|report| report.is_valid()), "{table}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn statements_of_all_sizes_match_the_model() -> Result<()> {
    let seed = crdb_testkit::seed();
    let limits = random_limits(&binary()?, seed)?;
    let options = ClusterOptions { limits, ..ClusterOptions::default() };
    let mut target = Target::Cluster(Cluster::start(&options).await?);
    let plan = Plan {
        nemesis: "splits+leases".parse()?,
        time: Duration::from_secs(45),
        // On a slow machine with tiny limits, it takes longer until each kind of statement
        // committed.
        overtime: Timeout::Long.duration(),
        max_calls: u64::MAX,
        min_calls: 200,
        clients: 3,
        isolation: Isolation::Serializable,
        timing: FaultTiming::short(),
        seed,
        history_dir: Path::new(env!("CARGO_TARGET_TMPDIR")).join("workload"),
    };
    let report = run(oracle::NAME, &mut target, &plan).await?;
    println!("{report:#?}");
    ensure!(report.is_valid(), "{}: {}", report.verdict, report.findings.join("\n"));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn indexes_and_constraints_hold_across_schema_changes() -> Result<()> {
    let seed = crdb_testkit::seed();
    // A backfill takes several transactions, so that writes fall between them.
    let limits = limits_with_page(seed, "sql.backfill_rows=32")?;
    let options = ClusterOptions { limits, ..ClusterOptions::default() };
    let mut target = Target::Cluster(Cluster::start(&options).await?);
    // The seed decides which level meets which faults.
    let mut levels = [Isolation::Serializable, Isolation::ReadCommitted];
    levels.rotate_left(usize::from(seed % 2 == 1));
    for (n, (isolation, nemesis)) in (0..).zip(levels.into_iter().zip(["splits+leases", "kill"])) {
        let plan = Plan {
            nemesis: nemesis.parse()?,
            time: Duration::from_secs(10),
            overtime: Timeout::Long.duration(),
            max_calls: u64::MAX,
            min_calls: 100,
            clients: 6,
            isolation,
            timing: FaultTiming::short(),
            seed: seed.wrapping_add(n),
            history_dir: Path::new(env!("CARGO_TARGET_TMPDIR")).join("workload"),
        };
        let report = run(Constraints::NAME, &mut target, &plan).await?;
        println!("{report:#?}");
        ensure!(report.is_valid(), "{}: {}", report.verdict, report.findings.join("\n"));
    }
    Ok(())
}

/// Returns the mean offset of the other nodes' clocks as node `n` reports it, in milliseconds.
async fn mean_offset(cluster: &Cluster, n: usize) -> Result<f64> {
    let node = cluster.nodes().get(n).context("no such node")?;
    let (_, text) = node.http_get("/_status/vars").await?;
    let line = text.lines().find_map(|line| line.strip_prefix("clock_offset_meannanos "));
    Ok(line.context("no clock_offset_meannanos")?.parse::<f64>()? / 1e6)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_whose_clock_offset_is_too_large_stops_and_reports_it() -> Result<()> {
    let mut cluster = start_with_test_clocks(0, false).await?;
    let node = cluster.nodes().first().context("no node")?;
    node.execute_retrying("CREATE TABLE IF NOT EXISTS t (k INT PRIMARY KEY)").await?;
    // An offset within the limit is only reported. To this node, the other clocks are behind.
    cluster.set_clock(2, 200_000_000)?;
    let check = async || {
        let offset = mean_offset(&cluster, 2).await?;
        ensure!((-300.0..-100.0).contains(&offset), "{offset} ms");
        Ok(())
    };
    Timeout::Short.poll("the node reports an offset of 200 ms").until_async(check).await?;
    // Beyond 80 % of `--max-offset`, which is 500 ms, the node must stop.
    cluster.set_clock(2, 450_000_000)?;
    let (status, text) = cluster.wait_for_exit(2).await?;
    ensure!(!status.success(), "the node exited with {status}:\n{text}");
    let why = "the clock of this node is more than 400ms off those of 2 of the 2 other nodes";
    ensure!(text.contains(why), "{text}");
    for node in cluster.nodes().iter().take(2) {
        node.execute_retrying("UPSERT INTO t VALUES (1)").await?;
    }
    Ok(())
}
