//! `cargo xtask soak`: long checks with release builds and fresh seeds, outside `make test`.

use std::hash::{BuildHasher as _, RandomState};
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Result, ensure};
use clap::Args;
use clap::builder::{PossibleValue, PossibleValuesParser};

use crate::profile::Profile;
use crate::released::Release;
use crate::test::{self, SUITES};
use crate::workspace::{Workspace, run_interactive};
use crate::{audit, fuzz, machine, released};

/// The arguments of `cargo xtask soak`.
#[derive(Debug, Args)]
pub(crate) struct Soak {
    /// The suite to run [default: workloads]
    #[arg(value_parser = PossibleValuesParser::new(suites()))]
    suite: Option<String>,
    /// Fuzz targets, comma-separated [default: all]
    #[arg(long, value_name = "NAME,...", value_delimiter = ',', requires = "suite")]
    target: Vec<String>,
    /// Minutes per workload and nemesis, or per fuzz target [default: 1, or unlimited with
    /// --transactions]
    #[arg(long, value_name = "N", value_parser = minutes)]
    minutes: Option<Duration>,
    /// Workloads, comma-separated
    #[arg(long, value_name = "NAME,...", default_value = "all")]
    workload: String,
    /// Nemeses, comma-separated; combine several as `leases+skew`
    #[arg(long, value_name = "NAME,...", default_value = "all")]
    nemesis: String,
    /// End a run after this many successful transactions
    #[arg(long, value_name = "N")]
    transactions: Option<u64>,
    /// Use the `crdb`, `crdb-workload` or `crdb-fuzz` in this directory instead of building them.
    /// Clock nemeses need the feature test-clock, and --planted needs planted-bugs
    #[arg(long, value_name = "DIR")]
    programs: Option<PathBuf>,
    /// Number of concurrent clients
    #[arg(long, value_name = "N", default_value_t = 30)]
    clients: u32,
    /// Delay all links of the last node by this many milliseconds, each way
    #[arg(long, value_name = "MS")]
    distance_ms: Option<u64>,
    /// Seed of the workloads or the fuzzer
    #[arg(long, value_name = "N")]
    seed: Option<u64>,
    /// The release from which `upgrade` starts
    #[arg(long, value_name = "VERSION", value_enum, default_value_t)]
    release: Release,
    /// Plant each known bug in turn, and fail if one is not detected
    #[arg(long)]
    planted: bool,
    /// Run the workloads against PostgreSQL as a control: SERIALIZABLE must be valid, and READ
    /// COMMITTED must show anomalies
    #[arg(long, conflicts_with = "planted")]
    control: bool,
    /// The same as the suite `sim`
    #[arg(long, conflicts_with_all = ["planted", "control"])]
    sim: bool,
    /// Number of simulator seeds
    #[arg(long, value_name = "N", default_value_t = 20_000)]
    seeds: u64,
    /// First simulator seed [default: random]
    #[arg(long, value_name = "N")]
    from: Option<u64>,
}

/// The suites that are programs of their own, with their descriptions.
const PROGRAMS: [(&str, &str); 5] = [
    ("workloads", "The checked workloads under each nemesis"),
    ("upgrade", "The workloads during an upgrade from the last release, and a rollback"),
    ("sim", "The simulator"),
    ("fuzz", "The fuzz targets"),
    ("msrv", "A build with the minimum supported Rust version"),
];

/// Returns the name and description of each suite.
fn each_suite() -> impl Iterator<Item = (&'static str, &'static str)> {
    SUITES.iter().map(|suite| (suite.name, suite.about)).chain(PROGRAMS)
}

fn suites() -> impl Iterator<Item = PossibleValue> {
    let all = each_suite().chain([("all", "Every suite, one after another")]);
    all.map(|(name, about)| PossibleValue::new(name).help(about))
}

fn minutes(text: &str) -> Result<Duration, String> {
    let minutes: f64 = text.parse().map_err(|_| "not a number of minutes".to_owned())?;
    match Duration::try_from_secs_f64(minutes * 60.0) {
        Ok(time) if time.as_secs() > 0 => Ok(time),
        _ => Err("a run takes at least a second, 0.02 minutes".to_owned()),
    }
}

/// Workloads whose anomalies READ COMMITTED shows within seconds.
const ANOMALY_WORKLOADS: &str = "bank,register,monotonic,long-fork,g2,list-append";

pub(crate) fn run(workspace: &Workspace, soak: &Soak) -> Result<()> {
    let name = soak.suite.as_deref().unwrap_or(if soak.sim { "sim" } else { "workloads" });
    let is_fuzz = name == "fuzz";
    ensure!(is_fuzz || soak.target.is_empty(), "--target selects fuzz targets: use `soak fuzz`");
    if name != "all" {
        return run_suite(workspace, soak, name);
    }
    let progress = workspace.progress();
    let fails = |name: &&str| {
        let result = progress.step(&format!("soak {name}"), || run_suite(workspace, soak, name));
        result.inspect_err(|error| progress.note(format_args!("error: {error:#}"))).is_err()
    };
    let failed: Vec<&str> = each_suite().map(|(name, _)| name).filter(fails).collect();
    ensure!(failed.is_empty(), "these suites failed: {}", failed.join(", "));
    Ok(())
}

fn run_suite(workspace: &Workspace, soak: &Soak, name: &str) -> Result<()> {
    let seed = soak.seed.unwrap_or_else(fresh_seed);
    if let Some(suite) = SUITES.iter().find(|suite| suite.name == name) {
        return test::run(workspace, &test::Options::for_suite(suite, seed));
    }
    match name {
        "fuzz" => {
            let time = soak.minutes.unwrap_or(Duration::from_secs(60));
            let programs = soak.programs.as_deref();
            fuzz::run(workspace, &fuzz::Options { targets: &soak.target, time, seed, programs })
        }
        "sim" => sim(workspace, Profile::Release, soak.seeds, soak.from.unwrap_or(seed)),
        "msrv" => audit::msrv(workspace),
        _ => run_workloads(workspace, soak, name == "upgrade"),
    }
}

fn run_workloads(workspace: &Workspace, soak: &Soak, is_upgrade: bool) -> Result<()> {
    let programs = match &soak.programs {
        Some(programs) => programs.clone(),
        None => build(workspace, soak)?,
    };
    let workload = |args: &str| {
        let command = crdb_kind::Cmd::new(programs.join("crdb-workload"))
            .env("CRDB_BIN", programs.join("crdb").display())
            .arg(format_args!("--clients={}", soak.clients))
            .arg(format_args!("--out={}", programs.join("soak").display()))
            .words(args);
        let minute = soak.transactions.is_none().then_some(Duration::from_secs(60));
        let options = [
            ("seconds", soak.minutes.or(minute).map(|time| time.as_secs())),
            ("transactions", soak.transactions),
            ("seed", soak.seed),
            ("distance-ms", soak.distance_ms),
        ];
        options.into_iter().fold(command, |command, (name, value)| match value {
            Some(value) => command.arg(format_args!("--{name}={value}")),
            None => command,
        })
    };
    let workloads = &soak.workload;
    if is_upgrade {
        let run = workload(&format!("--workload {workloads} --nemesis upgrade --level any"));
        return run_interactive(
            run.arg("--upgrade-from").path(&released::binary(workspace, soak.release)?),
        );
    }
    if soak.control {
        run_interactive(workload(&format!("--on postgres --workload {workloads}")))?;
        let weak =
            format!("--level read-committed --expect-anomalies --workload {ANOMALY_WORKLOADS}");
        return run_interactive(workload(&format!("--on postgres {weak}")));
    }
    if soak.planted {
        return run_interactive(workload("--find-planted"));
    }
    run_interactive(workload(&format!(
        "--workload {workloads} --nemesis {} --level any",
        soak.nemesis
    )))
}

/// Builds the release binaries for a soak and returns their directory.
fn build(workspace: &Workspace, soak: &Soak) -> Result<PathBuf> {
    machine::ready_to_build(workspace.progress())?;
    let workspace = workspace.with_libraries(Profile::Release)?;
    run_interactive(workspace.cargo("build --release --package crdb-workload"))?;
    if !soak.control {
        // Built separately, so that these features affect only the node.
        let features = "--features test-clock,planted-bugs";
        run_interactive(workspace.cargo(&format!("build --release --package crdb {features}")))?;
    }
    Ok(workspace.bin_dir(Profile::Release))
}

/// Runs the simulator, which needs no RocksDB.
pub(crate) fn sim(workspace: &Workspace, profile: Profile, seeds: u64, from: u64) -> Result<()> {
    let cargo = workspace.cargo("run --package crdb-sim");
    let cargo = if profile == Profile::Release { cargo.arg("--release") } else { cargo };
    run_interactive(cargo.words(&format!("-- --seeds {seeds} --from {from}")))
}

fn fresh_seed() -> u64 {
    RandomState::new().hash_one(()) >> 32
}
