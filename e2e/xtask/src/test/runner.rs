//! Runs one tier's commands and test binaries.

use std::io::Write as _;
use std::time::Duration;

use anyhow::Result;
use crdb_kind::{Cmd, Stderr, Timeout};

use super::build::TestBinary;
use super::libtest::{self, Parser};
use super::pressure;
use super::results::{Results, TierRun};
use super::suite::Suite;
use super::tiers::{Env, Tier};
use crate::audit;
use crate::profile::Profile;
use crate::workspace::{TEST_SELECTION, Workspace};

/// The number of simulator seeds in a run.
const SIM_SEEDS: u64 = 500;
/// The timeout of a test binary, in which at least one of its tests must finish.
const TEST_TIMEOUT: Timeout = Timeout::Silent(Duration::from_secs(20 * 60));
/// The same for the simulator and for ignored tests, which print only at their end.
const LONG_TIMEOUT: Timeout = Timeout::Silent(Duration::from_secs(3 * 3600));
/// The number of unit test binaries that run concurrently, so that one long test idles no core.
const UNIT_BINARIES: usize = 2;
/// The binaries whose packages have no library. Rustdoc cannot document both under one name.
const STANDALONE_BINARIES: [&str; 4] = ["crdb", "crdb-operator", "kubectl-crdb", "xtask"];

/// The settings with which one tier runs.
#[derive(Clone, Copy)]
pub(super) struct Runner<'a> {
    pub(super) workspace: &'a Workspace,
    pub(super) tier: Tier,
    pub(super) binaries: &'a [TestBinary],
    pub(super) env: &'a Env,
    pub(super) filter: Option<&'a str>,
    pub(super) suite: Option<&'static Suite>,
    pub(super) seed: u64,
    /// Whether the tier runs at low priority, concurrently with other tiers.
    pub(super) in_background: bool,
}

impl Runner<'_> {
    /// Runs the tier once.
    pub(super) fn run(&self) -> TierRun {
        let (tier, progress) = (self.tier, self.workspace.progress());
        let started = progress.elapsed();
        let title = format!("tier {} with CRDB_SEED={}", tier.name(), self.seed);
        let results = progress.activity(&title, || self.run_all());
        progress.note(format_args!("tier {}: {results}", tier.name()));
        TierRun { tier, seed: self.seed, took: progress.elapsed().saturating_sub(started), results }
    }

    fn run_all(&self) -> Results {
        let progress = self.workspace.progress();
        let mut results = Results::default();
        for (name, command) in self.commands() {
            let passed = progress.step(name, || {
                anyhow::ensure!(self.execute(command, |_| ()), "{name} failed");
                Ok(())
            });
            results += self.or_failure(name, passed.map(|()| Results::of_step(name, true)));
        }
        results += self.run_binaries();
        results
    }

    /// Returns the tier's commands that pass or fail as a whole.
    fn commands(&self) -> Vec<(&'static str, Cmd)> {
        let cargo = |line: &str| self.workspace.cargo(line);
        let sim = || {
            Cmd::new(self.workspace.bin_dir(Profile::Dev).join("crdb-sim"))
                .with_timeout(LONG_TIMEOUT)
        };
        match self.tier {
            Tier::Check => {
                let clippy = format!("clippy {TEST_SELECTION} --all-targets -- -D warnings");
                // Selecting examples enables the features of dev-dependencies, so rustdoc reuses
                // the dependencies that clippy checked.
                let bins = STANDALONE_BINARIES.map(|name| format!("--bin {name}")).join(" ");
                let doc = format!("doc {TEST_SELECTION} --no-deps --lib --examples {bins}");
                let deny = "--locked --offline check --deny warnings bans licenses sources";
                vec![
                    ("rustfmt", cargo("fmt --all --check")),
                    ("cargo-deny", audit::cargo_deny(self.workspace, deny)),
                    ("clippy", cargo(&clippy)),
                    ("rustdoc", cargo(&doc).env("RUSTDOCFLAGS", "-D warnings")),
                ]
            }
            Tier::Sim => {
                let from = self.seed % (1 << 32);
                vec![
                    ("simulator", sim().words(&format!("--seeds {SIM_SEEDS} --from {from}"))),
                    ("planted bugs", sim().words(&format!("--planted --seeds {SIM_SEEDS}"))),
                ]
            }
            _ => Vec::new(),
        }
    }

    fn run_binaries(&self) -> Results {
        let queue = std::sync::Mutex::new(self.binaries.iter().filter(|b| b.tier == self.tier));
        let next = || queue.lock().ok()?.next();
        let worker = || {
            let mut results = Results::default();
            while let Some(binary) = next() {
                results += self.or_failure(&binary.name, self.run_binary(binary));
            }
            results
        };
        let workers = if self.tier == Tier::Unit { UNIT_BINARIES } else { 1 };
        let mut results = Results::default();
        std::thread::scope(|scope| {
            for thread in (0..workers).map(|_| scope.spawn(worker)).collect::<Vec<_>>() {
                results += thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
            }
        });
        results
    }

    fn run_binary(&self, binary: &TestBinary) -> Result<Results> {
        let command = Cmd::new(&binary.path)
            .dir(&binary.package_dir)
            .env(concat!("CARGO_MANIFEST", "_DIR"), binary.package_dir.display())
            .env("CRDB_SEED", self.seed)
            .env("PROPTEST_RNG_SEED", self.seed)
            .envs(self.env)
            .with_timeout(TEST_TIMEOUT);
        let cores = std::thread::available_parallelism()?.get();
        let threads = self.tier.threads(cores);
        let ignored = self.ignored_tests(&command)?;
        let mut results = Results::default();
        for (name, _) in ignored.iter().filter(|(_, suite)| suite.is_none()) {
            let problem = format!("{}: {name} is ignored, but names no soak suite", binary.name);
            results += Results::of_step(&problem, false);
        }
        if self.suite.is_some() {
            let members = ignored.iter().filter(|(_, suite)| *suite == self.suite);
            let members: Vec<&str> = members.map(|(name, _)| name.as_str()).collect();
            if !members.is_empty() {
                let command = command.words("--ignored --exact").args_of(&members);
                results += self.run_tests(binary, command.with_timeout(LONG_TIMEOUT), threads)?;
            }
        } else if let Some(name) = self.filter {
            let command = command.arg("--include-ignored").arg(name).with_timeout(LONG_TIMEOUT);
            results += self.run_tests(binary, command, threads)?;
        } else {
            let mut others = command.clone();
            for (module, threads) in self.tier.cpu_bound_modules(cores) {
                results += self.run_tests(binary, command.clone().arg(module), threads)?;
                others = others.arg("--skip").arg(module);
            }
            results += self.run_tests(binary, others, threads)?;
        }
        Ok(results)
    }

    /// Returns a binary's ignored tests, each with the suite that runs it.
    fn ignored_tests(&self, command: &Cmd) -> Result<Vec<(String, Option<&'static Suite>)>> {
        let list = command.clone().words("--list --ignored").output()?;
        let names: Vec<&str> = libtest::listed(&list).collect();
        if names.is_empty() {
            return Ok(Vec::new());
        }
        // Only a run prints the reasons. This one selects nothing but ignored tests.
        let output = command.clone().arg("--exact").args_of(&names).output()?;
        let reason = |name| output.lines().filter_map(libtest::ignored).find(|it| it.0 == name);
        let suite = |name| Suite::of_reason(reason(name)?.1, self.tier);
        Ok(names.into_iter().map(|name| (name.to_owned(), suite(name))).collect())
    }

    fn run_tests(&self, binary: &TestBinary, command: Cmd, threads: usize) -> Result<Results> {
        let mut parser =
            Parser::new(&binary.name, &command.clone().arg("--list").output()?, threads);
        if parser.is_empty() {
            return Ok(Results::default());
        }
        let progress = self.workspace.progress();
        let started = progress.elapsed();
        let command = command.arg(format_args!("--test-threads={threads}"));
        let succeeded = self.execute(command, |line| {
            parser.line(line, progress.elapsed().saturating_sub(started));
        });
        let mut results = parser.finish(succeeded);
        if !succeeded {
            results.problems.extend(pressure::report(self.workspace.cache().root()));
        }
        Ok(results)
    }

    /// Runs a command and returns whether it succeeded. If other commands run concurrently, its
    /// output is printed in one piece at the end.
    fn execute(&self, command: Cmd, mut on_line: impl FnMut(&str)) -> bool {
        let progress = self.workspace.progress();
        let command = if self.in_background { command.low_priority() } else { command };
        let buffered = self.in_background || matches!(self.tier, Tier::Check | Tier::Unit);
        let mut output = format!("$ {command}\n");
        let flush = |output: &mut String| {
            // A closed stdout must not abort the run: the exit status still reports the result.
            std::io::stdout().write_all(std::mem::take(output).as_bytes()).ok();
        };
        let stderr = if buffered { Stderr::Merge } else { Stderr::Inherit };
        let status = command.status_with_lines(stderr, |line| {
            on_line(line);
            output.extend([line, "\n"]);
            if !buffered {
                flush(&mut output);
            }
        });
        flush(&mut output);
        let status = status.inspect_err(|error| progress.note(format_args!("error: {error:#}")));
        status.is_ok_and(|status| status.success())
    }

    /// Reports an error and counts it as one failed test.
    fn or_failure(&self, name: &str, results: Result<Results>) -> Results {
        results.unwrap_or_else(|error| {
            self.workspace.progress().note(format_args!("error: {error:#}"));
            Results::of_step(name, false)
        })
    }
}
