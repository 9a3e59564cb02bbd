//! `cargo xtask soak`: long checks with release builds and fresh seeds, outside `make test`.

use std::hash::{BuildHasher as _, RandomState};
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Result, ensure};
use clap::Args;

use crate::test::{self, SoakImage, Tier};
use crate::workspace::{Profile, Workspace, run_interactive};
use crate::{fuzz, machine, released};

/// The arguments of `cargo xtask soak`.
#[derive(Debug, Args)]
pub(crate) struct Soak {
    /// Run something else instead: the whole `clients` tier or only its `apps`, also those too slow
    /// for `make test`; the `fuzz` targets; `tls` migration, renewal and CA rotation on kind; the
    /// workloads during an `upgrade` from the oldest supported release, and a rollback;
    /// `day-two` operations on kind; `gitea` on kind during a decommission and a zone loss; or
    /// `backup-on-kind`, which restores a lost cluster and runs drills. `backup` runs backups and
    /// restores with an S3 server, under faults
    #[arg(value_parser = [
        "clients", "apps", "fuzz", "tls", "upgrade", "day-two", "gitea", "backup", "backup-on-kind",
    ])]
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
    /// Plant each known bug in turn, and fail if one is not detected
    #[arg(long)]
    planted: bool,
    /// Run the workloads against PostgreSQL as a control: SERIALIZABLE must be valid, and READ
    /// COMMITTED must show anomalies
    #[arg(long, conflicts_with = "planted")]
    control: bool,
    /// Run the simulator instead
    #[arg(long, conflicts_with_all = ["planted", "control"])]
    sim: bool,
    /// Number of simulator seeds
    #[arg(long, value_name = "N", default_value_t = 20_000)]
    seeds: u64,
    /// First simulator seed [default: random]
    #[arg(long, value_name = "N")]
    from: Option<u64>,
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
    if soak.suite.as_deref() == Some("fuzz") {
        let options = fuzz::Options {
            targets: &soak.target,
            time: soak.minutes.unwrap_or(Duration::from_secs(60)),
            seed: soak.seed.unwrap_or_else(fresh_seed),
            programs: soak.programs.as_deref(),
        };
        return fuzz::run(workspace, &options);
    }
    ensure!(soak.target.is_empty(), "--target selects fuzz targets: use `soak fuzz --target`");
    let is_upgrade = soak.suite.as_deref() == Some("upgrade");
    if let Some(suite) = soak.suite.as_ref().filter(|_| !is_upgrade) {
        // A name also selects ignored tests, and the empty name selects every test.
        let (tier, name) = match suite.as_str() {
            "tls" => (Tier::E2e, "tls::"),
            "day-two" => (Tier::E2e, "day_two::"),
            "gitea" => (Tier::E2e, "gitea::"),
            "backup" => (Tier::Process, "backup::"),
            "backup-on-kind" => (Tier::E2e, "backup::"),
            "apps" => (Tier::Clients, "apps::"),
            _ => (Tier::Clients, ""),
        };
        let (name, seed) = (Some(name.to_owned()), Some(soak.seed.unwrap_or_else(fresh_seed)));
        let soak_image = match suite.as_str() {
            "day-two" => Some(SoakImage::Release),
            "gitea" => Some(SoakImage::Gitea),
            "backup-on-kind" => Some(SoakImage::SeaweedFs),
            _ => None,
        };
        return test::run(
            workspace,
            &test::Options { name, seed, soak_image, ..test::Options::for_tier(tier) },
        );
    }
    if soak.sim {
        return sim(workspace, Profile::Release, soak.seeds, soak.from.unwrap_or_else(fresh_seed));
    }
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
        return run_interactive(run.arg("--upgrade-from").path(&released::binary(workspace)?));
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
