//! `cargo xtask`: builds, tests and runs this repository. `make` and CI call nothing else.
//!
//! It installs missing prerequisites, caches slow third-party builds and gives every command a
//! timeout. It contains no product code.
//!
//! Exit status: 0 success, 1 failure, 2 wrong usage, 4 missing system packages that this user
//! cannot install.

mod audit;
mod checkout;
mod dist;
mod freeze;
mod fuzz;
mod images;
mod machine;
mod native;
mod notices;
mod pgo;
mod profile;
mod proxies;
mod released;
mod soak;
mod test;
mod up;
mod up_sites;
mod workspace;

use std::process::ExitCode;

use anyhow::Result;
use clap::{Parser, Subcommand, ValueEnum};
use crdb_kind::{Cmd, Progress};

use crate::checkout::Claim;
use crate::machine::PackagesMissing;
use crate::profile::Profile;
use crate::test::Tier;
use crate::workspace::{BINARIES, TEST_SELECTION, Workspace, run_interactive};

/// The exit status for missing packages.
const EXIT_PACKAGES: u8 = 4;

#[derive(Parser)]
#[command(name = "cargo xtask", about = "Build, test and run this repository")]
struct Args {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Subcommand)]
enum Verb {
    /// Create a local Kubernetes cluster with the operator and a three-zone database
    Up {
        /// Worker nodes in each of the three zones
        #[arg(long, env = "CRDB_KIND_WORKERS_PER_ZONE", default_value_t = 2,
              value_parser = clap::value_parser!(u8).range(1..=8))]
        workers_per_zone: u8,
        /// Kubernetes clusters that the database spans; with 3, each has one machine
        #[arg(long, value_enum, default_value = "1")]
        sites: SiteCount,
        /// Create only the Kubernetes cluster, without operator or database
        #[arg(long)]
        kubernetes_only: bool,
        /// Use fully optimised binaries, which take much longer to build
        #[arg(long)]
        release: bool,
    },
    /// Delete the clusters of `up`, and those that tests have kept
    Down,
    /// Build crdb, crdb-operator and kubectl-crdb into `target/bin`
    Build {
        /// Optimise fully, which takes much longer
        #[arg(long)]
        release: bool,
    },
    /// Run a database cluster in one process, without Kubernetes
    Demo {
        /// Arguments for `crdb demo`
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        args: Vec<String>,
    },
    /// Check formatting, lints, tidiness and documentation
    Check,
    /// Check the dependencies against the RustSec advisory database, which needs the network
    Audit,
    /// Compile the product with the minimum supported Rust version
    Msrv,
    /// Run the tests: all tiers, or one
    Test(test::Options),
    /// Run the deterministic simulator
    Sim {
        /// Number of seeds
        #[arg(long, default_value_t = 500)]
        seeds: u64,
        /// The first seed
        #[arg(long, default_value_t = 0)]
        from: u64,
    },
    /// Run long workloads under injected faults, or another long suite
    Soak(soak::Soak),
    /// Benchmark a release build of three nodes on this machine
    Bench {
        /// Compare with PostgreSQL using pgbench instead: see `--pgbench -- --help`
        #[arg(long)]
        pgbench: bool,
        /// Run the benchmarks of size, load and failure instead: see `--scale -- --help`
        #[arg(long, conflicts_with = "pgbench")]
        scale: bool,
        /// Arguments of that benchmark
        #[arg(last = true)]
        args: Vec<String>,
    },
    /// Rewrite the expected output of golden tests
    Golden,
    /// Record what this build stores and sends, for the tests of later versions
    #[command(subcommand)]
    Freeze(freeze::Freeze),
    /// Rewrite `crds/` from the types
    Crds,
    /// Rewrite the rendered manifests in `deploy/`
    Manifests,
    /// Build the published crdb, with link-time and profile-guided optimisation
    Pgo,
    /// Write a release folder: binaries, images, charts, manifests, checksums and an SBOM
    Dist(dist::Options),
    /// Build the container images crdb-node, crdb-operator, crdb-envoy and crdb-haproxy
    Image {
        /// Use release binaries instead of the test build
        #[arg(long)]
        release: bool,
        /// Push the images to this registry, such as registry.example.com/crdb
        #[arg(long, value_name = "REGISTRY", value_parser = images::parse_registry)]
        push: Option<String>,
        /// Compile inside docker buildx for these platforms, such as linux/amd64,linux/arm64
        #[arg(long, requires = "push")]
        platform: Option<String>,
    },
}

/// The values of `up --sites`.
#[derive(Clone, Copy, ValueEnum)]
enum SiteCount {
    #[value(name = "1")]
    One,
    #[value(name = "3")]
    Three,
}

fn main() -> ExitCode {
    let progress = Progress::new();
    match run_in_checkout(&Args::parse().verb, &progress) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            progress.note(format_args!("error: {error:#}"));
            let packages = error.is::<PackagesMissing>();
            ExitCode::from(if packages { EXIT_PACKAGES } else { 1 })
        }
    }
}

fn run_in_checkout(verb: &Verb, progress: &Progress) -> Result<()> {
    crdb_kind::command::forward_signals()?;
    let workspace = Workspace::find(progress)?;
    let claim = Claim::acquire(workspace.target(), workspace.root())?;
    let result = progress.with_heartbeat(|| run(verb, &workspace));
    result.and(claim.release())?;
    let Verb::Demo { args } = verb else { return Ok(()) };
    // The demo's shell needs the terminal, so it replaces this process.
    let demo = Cmd::new(workspace.bin_dir(Profile::Dev).join("crdb")).arg("demo");
    Err(args.iter().fold(demo, Cmd::arg).exec())
}

fn run(verb: &Verb, workspace: &Workspace) -> Result<()> {
    let progress = workspace.progress();
    match verb {
        Verb::Up { workers_per_zone, sites, kubernetes_only, release } => {
            machine::ready_for_kubernetes(progress)?;
            let profile = if *release { Profile::Release } else { Profile::Dev };
            match (sites, kubernetes_only) {
                (SiteCount::One, true) => up::kubernetes(workspace, *workers_per_zone),
                (SiteCount::One, false) => up::up(workspace, profile, *workers_per_zone),
                (SiteCount::Three, true) => up_sites::kubernetes(workspace),
                (SiteCount::Three, false) => up_sites::up(workspace, profile),
            }
        }
        Verb::Down => up::down(workspace),
        Verb::Build { release } => {
            build(workspace, if *release { Profile::Release } else { Profile::Dev })
        }
        Verb::Demo { .. } => {
            machine::ready_to_build(progress)?;
            run_interactive(workspace.with_libraries(Profile::Dev)?.build_for_tests(&["crdb"]))
        }
        Verb::Check => test::run(workspace, &test::Options::for_tier(Tier::Check)),
        Verb::Audit => audit::advisories(workspace),
        Verb::Msrv => audit::msrv(workspace),
        Verb::Test(options) => test::run(workspace, options),
        Verb::Sim { seeds, from } => soak::sim(workspace, Profile::Dev, *seeds, *from),
        Verb::Soak(soak) => soak::run(workspace, soak),
        Verb::Bench { pgbench, scale, args } => {
            let (package, name) = match (pgbench, scale) {
                (true, _) => ("crdb-workload", "pgbench"),
                (_, true) => ("crdb-workload", "scale"),
                _ => ("crdb-e2e", "node"),
            };
            bench(workspace, package, name, args)
        }
        Verb::Golden => {
            machine::ready_to_build(progress)?;
            let workspace = workspace.with_libraries(Profile::Dev)?;
            let test = format!("test {TEST_SELECTION} --lib --bins --test it --no-fail-fast");
            run_interactive(rewriting(workspace.cargo(&test)))?;
            manifests(&workspace)
        }
        Verb::Freeze(what) => freeze::run(workspace, *what),
        Verb::Crds => crds(workspace),
        Verb::Pgo => {
            machine::ready_to_build(progress)?;
            pgo::build_node(&workspace.with_libraries(Profile::Lto)?)
        }
        Verb::Dist(options) => dist::run(workspace, options),
        Verb::Manifests => manifests(workspace),
        Verb::Image { push: Some(registry), platform: Some(platforms), .. } => {
            images::push_from_source(workspace, platforms, registry)
        }
        Verb::Image { release, push, .. } => {
            machine::ready_for_images(progress)?;
            let profile = if *release { Profile::Lto } else { Profile::Dev };
            let docker = images::build(&workspace.with_libraries(profile)?, profile)?;
            let Some(registry) = push else { return Ok(()) };
            images::push(&docker, registry)?;
            images::release_daemon(workspace, docker)
        }
    }
}

fn build(workspace: &Workspace, profile: Profile) -> Result<()> {
    machine::ready_to_build(workspace.progress())?;
    run_interactive(workspace.with_libraries(profile)?.build_binaries(profile))?;
    let bin = workspace.root().join("target/bin");
    for name in BINARIES {
        // Unlike a copy, `install` can replace a binary that is running.
        let built = workspace.bin_dir(profile).join(name);
        Cmd::new("install").arg("-D").path(&built).path(&bin.join(name)).run()?;
    }
    workspace.progress().note(format_args!("the binaries are in {}", bin.display()));
    Ok(())
}

fn bench(workspace: &Workspace, package: &str, name: &str, args: &[String]) -> Result<()> {
    machine::ready_to_build(workspace.progress())?;
    let workspace = workspace.with_libraries(Profile::Release)?;
    // Built separately, so that the node is built without the features of the tests.
    run_interactive(workspace.cargo("build --release --package crdb"))?;
    let node = workspace.bin_dir(Profile::Release).join("crdb");
    let bench = workspace.cargo("bench").args_of(&["--package", package, "--bench", name]);
    let bench = bench.env("CRDB_BIN", node.display()).arg("--");
    run_interactive(args.iter().fold(bench, |bench, arg| bench.arg(arg)))
}

fn crds(workspace: &Workspace) -> Result<()> {
    run_interactive(rewriting(workspace.cargo("test --package crdb-api --test it crd_files")))
}

fn manifests(workspace: &Workspace) -> Result<()> {
    let tools = crdb_kind::artifact::Artifact::Cli.make(workspace.cache(), workspace.progress())?;
    let cargo = workspace.cargo("test --package crdb-operator --test manifests");
    run_interactive(rewriting(cargo.env("CRDB_E2E_HELM", tools.join("helm").display())))
}

/// Makes both golden test libraries rewrite their expected output.
fn rewriting(cargo: Cmd) -> Cmd {
    cargo.env("UPDATE_EXPECT", 1).env("UPDATE_GOLDENFILES", 1)
}
