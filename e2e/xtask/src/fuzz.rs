//! `cargo xtask soak fuzz`: runs each target of `e2e/fuzz` under libFuzzer.
//!
//! A target's corpus stays in the target directory, so each run continues the earlier ones. A
//! target stops at its first finding.

use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use crdb_kind::{Cmd, Stderr};

use crate::machine;
use crate::profile::Profile;
use crate::workspace::{TEST_SELECTION, Workspace, run_interactive};

/// The time after which one input counts as a finding, in seconds.
const INPUT_TIMEOUT_S: u64 = 20;
/// The longest input.
const INPUT_BYTES_MAX: usize = 4096;
/// The time allowed beyond a run's own, for reading its corpus.
const START_TIMEOUT: Duration = Duration::from_secs(600);

/// The options of a fuzzing run.
pub(crate) struct Options<'a> {
    /// The targets to run; all if empty.
    pub(crate) targets: &'a [String],
    /// The time for each target.
    pub(crate) time: Duration,
    pub(crate) seed: u64,
    /// The directory of a `crdb-fuzz` that is already built.
    pub(crate) programs: Option<&'a Path>,
}

/// The result of one target, from libFuzzer's output.
#[derive(Debug, Default, PartialEq, Eq)]
struct Report {
    executions: u64,
    /// The number of covered edges of the control flow.
    edges: u64,
    /// The files with the inputs of findings.
    findings: Vec<String>,
}

impl Report {
    fn parse(output: &str) -> Report {
        let number_after = |label: &str| {
            let (_, rest) = output.rsplit_once(label)?;
            rest.split_whitespace().next()?.parse().ok()
        };
        let files = output.lines().filter_map(|line| line.split_once("Test unit written to "));
        Report {
            executions: number_after("stat::number_of_executed_units:").unwrap_or(0),
            edges: number_after(" cov: ").unwrap_or(0),
            findings: files.map(|(_, path)| path.to_owned()).collect(),
        }
    }
}

pub(crate) fn run(workspace: &Workspace, options: &Options<'_>) -> Result<()> {
    let programs = options.programs.map_or_else(|| build(workspace), |dir| Ok(dir.to_owned()))?;
    let program = programs.join("crdb-fuzz");
    let known = Cmd::new(&program).unset("CRDB_FUZZ_TARGET").output()?;
    let known: Vec<&str> = known.lines().collect();
    for name in options.targets {
        ensure!(known.contains(&name.as_str()), "no target {name}: there are {}", known.join(", "));
    }
    let is_chosen =
        |name: &&str| options.targets.is_empty() || options.targets.iter().any(|it| it == name);
    let mut out = std::io::stdout();
    writeln!(out, "seed {}, {} s per target", options.seed, options.time.as_secs())?;
    writeln!(out, "{:<16} {:>12} {:>8} {:>8}", "target", "executions", "edges", "findings")?;
    let mut reproductions = String::new();
    for name in known.into_iter().filter(is_chosen) {
        let Report { executions, edges, findings } = fuzz(&program, name, options)?;
        writeln!(out, "{name:<16} {executions:>12} {edges:>8} {:>8}", findings.len())?;
        for input in findings {
            let program = program.display();
            reproductions.push_str(&format!("\n  CRDB_FUZZ_TARGET={name} {program} {input}"));
        }
    }
    ensure!(reproductions.is_empty(), "there are findings; reproduce them with{reproductions}");
    Ok(())
}

/// Builds the instrumented binary, with the overflow checks and assertions of the tests' profile.
fn build(workspace: &Workspace) -> Result<PathBuf> {
    machine::ready_to_build(workspace.progress())?;
    let workspace = workspace.with_libraries(Profile::Dev)?;
    let line = format!("build {TEST_SELECTION},crdb-fuzz/libfuzzer --bin crdb-fuzz --test tidy");
    let wrapper = workspace.root().join("e2e/fuzz/instrument.sh");
    run_interactive(workspace.cargo(&line).env("RUSTC_WORKSPACE_WRAPPER", wrapper.display()))?;
    Ok(workspace.bin_dir(Profile::Dev))
}

fn fuzz(program: &Path, name: &str, options: &Options<'_>) -> Result<Report> {
    let dir = program.with_file_name("fuzz").join(name);
    let (corpus, log) = (dir.join("corpus"), dir.join("log"));
    std::fs::create_dir_all(&corpus).with_context(|| format!("create {}", corpus.display()))?;
    // libFuzzer's seed has 32 bits, and 0 would draw a random one.
    let seed = (options.seed & u64::from(u32::MAX)).max(1);
    let mut output = String::new();
    let status = Cmd::new(program)
        .env("CRDB_FUZZ_TARGET", name)
        .env("CRDB_FUZZ_CORPUS", corpus.display())
        .arg(format_args!("-max_total_time={}", options.time.as_secs()))
        .arg(format_args!("-artifact_prefix={}/", dir.display()))
        .words(&format!("-seed={seed} -timeout={INPUT_TIMEOUT_S} -max_len={INPUT_BYTES_MAX}"))
        // An input that is merely slow on a busy machine is not a finding.
        .words(&format!("-report_slow_units={INPUT_TIMEOUT_S} -print_final_stats=1"))
        .path(&corpus)
        .timeout(options.time + START_TIMEOUT)
        .status_with_lines(Stderr::Merge, |line| output.extend([line, "\n"]))?;
    std::fs::write(&log, &output)?;
    let report = Report::parse(&output);
    // Without coverage the fuzzer would be blind, and still report no findings.
    let has_run = status.success() && report.edges > 0;
    ensure!(has_run || !report.findings.is_empty(), "{name} did not run: see {}", log.display());
    Ok(report)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_report_has_the_last_coverage_and_each_finding() {
        let output = "#2 INITED cov: 10 ft: 11\n#90 NEW cov: 25 ft: 40\n\
                      artifact_prefix='d/'; Test unit written to d/crash-1\n\
                      stat::number_of_executed_units: 123\n";
        let expected = Report { executions: 123, edges: 25, findings: vec!["d/crash-1".into()] };
        assert_eq!(Report::parse(output), expected);
    }
}
