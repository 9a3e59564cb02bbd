//! The schedule of a test run.
//!
//! ```text
//! build ─────────┬─ unit ──┬─ process ─ lab ─ clients ─ operator ─ start kind ─┬─ e2e ─ summary
//! prerequisites ─┴─ check ─┴─ sim (at low priority) ───────────────────────────┘
//! ```
//!
//! On two cores every tier is bound by CPU time, so more overlap would only starve tests. The
//! simulator takes what the others leave idle. It ends before `e2e` begins, because a priority has
//! no effect on containers.

use std::collections::BTreeMap;
use std::io::Write as _;
use std::thread::ScopedJoinHandle;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use clap::{Args, ValueEnum as _};
use crdb_kind::Cmd;

use super::build::{TestBinary, build};
use super::kubernetes;
use super::results::{Results, TierRun, summary};
use super::runner::Runner;
use super::suite::{MULTI_CLUSTER, Suite};
use super::tiers::{Env, Tier};
use crate::machine;
use crate::profile::Profile;
use crate::workspace::Workspace;

/// The arguments of `cargo xtask test`.
#[derive(Args, Debug)]
pub(crate) struct Options {
    /// Run only this tier
    pub(crate) tier: Option<Tier>,
    /// Run only the tests whose name contains this, including ignored ones
    pub(crate) name: Option<String>,
    /// Run each tier this many times, incrementing the seed
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) repeat: u32,
    /// Keep the kind cluster afterwards, and reuse one that was kept
    #[arg(long)]
    pub(crate) keep: bool,
    /// Seed of all random choices [default: derived from the commit]
    #[arg(long, env = "CRDB_SEED")]
    pub(crate) seed: Option<u64>,
    /// The soak suite to run instead of a tier.
    #[arg(skip)]
    pub(crate) suite: Option<&'static Suite>,
}

impl Options {
    /// Returns the options for one run of one tier.
    pub(crate) fn for_tier(tier: Tier) -> Options {
        Options { tier: Some(tier), name: None, repeat: 1, keep: false, seed: None, suite: None }
    }

    /// Returns the options for one run of a soak suite.
    pub(crate) fn for_suite(suite: &'static Suite, seed: u64) -> Options {
        Options {
            tier: None,
            name: None,
            repeat: 1,
            keep: false,
            seed: Some(seed),
            suite: Some(suite),
        }
    }

    fn tiers(&self) -> Vec<Tier> {
        match (self.tier, self.suite) {
            (Some(tier), _) => vec![tier],
            (None, Some(suite)) => suite.tiers.to_vec(),
            (None, None) => Tier::value_variants().to_vec(),
        }
    }
}

/// Runs the selected tiers and prints the summary.
pub(crate) fn run(workspace: &Workspace, options: &Options) -> Result<()> {
    let progress = workspace.progress();
    let tiers = options.tiers();
    if tiers.iter().any(|tier| matches!(tier, Tier::Operator | Tier::E2e)) {
        machine::ready_for_kubernetes(progress)?;
    } else {
        machine::ready_to_build(progress)?;
    }
    workspace.reclaim_space();
    let seed = options.seed.unwrap_or_else(|| seed_of_commit(workspace));
    // Downloads and package installations wait for the network while the compilers use the cores.
    let (built, envs) = std::thread::scope(|scope| {
        let prepare = || tiers.iter().map(|tier| (*tier, tier.prepare(workspace))).collect();
        let envs = scope.spawn(prepare);
        let built = workspace.with_libraries(Profile::Dev).and_then(|workspace| {
            let binaries = progress.step("build the tests", || build(&workspace, &tiers))?;
            Ok((workspace, binaries))
        });
        (built, join(envs))
    });
    let mut total = Results::default();
    let mut runs = Vec::new();
    match built {
        Ok((workspace, binaries)) => {
            let workspace = &workspace;
            runs = Schedule { workspace, options, binaries, envs, seed }.run();
        }
        Err(error) => {
            progress.note(format_args!("error: {error:#}"));
            total += Results::of_step("build", false);
        }
    }
    runs.sort_by_key(|run| run.tier);
    summary(&progress.steps(), &runs).into_iter().for_each(|line| progress.note(line));
    runs.into_iter().for_each(|run| total += run.results);
    writeln!(std::io::stdout(), "{total}").context("print the result")?;
    ensure!(total.failed == 0, "not all tests passed");
    ensure!(total.passed > 0, "no test matches the name");
    Ok(())
}

/// Returns the first 32 bits of the commit's hash, so that a rerun makes the same choices.
fn seed_of_commit(workspace: &Workspace) -> u64 {
    let head = Cmd::new("git").words("rev-parse HEAD").dir(workspace.root()).output().ok();
    let seed = head.and_then(|hash| u64::from_str_radix(hash.get(..8)?, 16).ok());
    seed.unwrap_or_else(|| {
        workspace.progress().note("this is not a git checkout, so the seed is 0");
        0
    })
}

fn join<T>(thread: ScopedJoinHandle<'_, T>) -> T {
    thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

/// A run whose binaries are built.
struct Schedule<'a> {
    workspace: &'a Workspace,
    options: &'a Options,
    binaries: Vec<TestBinary>,
    /// The selected tiers, each with its environment or the error of its set-up.
    envs: BTreeMap<Tier, Result<Env>>,
    seed: u64,
}

impl Schedule<'_> {
    fn run(&self) -> Vec<TierRun> {
        let run_lane = |tiers: &[Tier], in_background: bool| -> Vec<TierRun> {
            let selected = self.envs.iter().filter(|(tier, _)| tiers.contains(tier));
            let run = |(tier, env): (&Tier, &Result<Env>)| {
                self.run_tier(*tier, env.as_ref(), in_background)
            };
            selected.flat_map(run).collect()
        };
        let mut runs = std::thread::scope(|scope| {
            let check = scope.spawn(|| run_lane(&[Tier::Check], false));
            let mut runs = run_lane(&[Tier::Unit], false);
            runs.extend(join(check));
            runs
        });
        // No compiler runs from here on.
        self.workspace.reclaim_space();
        let keep = self.options.keep;
        let on_sites = self.options.suite.is_some_and(|suite| suite.name == MULTI_CLUSTER);
        let cluster = std::thread::scope(|scope| {
            let background = scope.spawn(|| run_lane(&[Tier::Sim], self.envs.len() > 1));
            runs.extend(run_lane(
                &[Tier::Process, Tier::Lab, Tier::Clients, Tier::Operator],
                false,
            ));
            let cluster = self.envs.get(&Tier::E2e).map(|prepared| match prepared {
                Ok(_) if on_sites => kubernetes::start_sites(self.workspace),
                Ok(_) => kubernetes::start(
                    self.workspace,
                    keep,
                    self.options.suite.and_then(|it| it.image),
                ),
                Err(error) => Err(anyhow::anyhow!("{error:#}")),
            });
            runs.extend(join(background));
            cluster
        });
        if let Some(env) = cluster {
            runs.extend(self.run_tier(Tier::E2e, env.as_ref(), false));
            let stopped = if on_sites {
                let has_failed = runs.iter().any(|run| run.results.failed > 0);
                kubernetes::stop_sites(self.workspace, has_failed)
            } else {
                kubernetes::stop(self.workspace, keep)
            };
            if let Err(error) = stopped {
                runs.push(self.failure(Tier::E2e, "clean-up", &error));
            }
        }
        runs
    }

    fn run_tier(
        &self,
        tier: Tier,
        env: Result<&Env, &anyhow::Error>,
        in_background: bool,
    ) -> Vec<TierRun> {
        let env = match env {
            Ok(env) => env,
            Err(error) => return vec![self.failure(tier, "set-up", error)],
        };
        let Schedule { workspace, options, ref binaries, seed, .. } = *self;
        let (filter, suite) = (options.name.as_deref(), options.suite);
        let runner = Runner { workspace, tier, binaries, env, filter, suite, seed, in_background };
        let seeds = (0..options.repeat).map(|round| seed.wrapping_add(round.into()));
        seeds.map(|seed| Runner { seed, ..runner }.run()).collect()
    }

    /// Reports an error outside a tier's tests, and counts it as one failed test.
    fn failure(&self, tier: Tier, step: &str, error: &anyhow::Error) -> TierRun {
        self.workspace.progress().note(format_args!("error: {step} of {}: {error:#}", tier.name()));
        // The summary repeats the error, because CI may show only the end of the output.
        let results = Results::of_step(&format!("{step}: {error}"), false);
        TierRun { tier, seed: self.seed, took: Duration::ZERO, results }
    }
}
