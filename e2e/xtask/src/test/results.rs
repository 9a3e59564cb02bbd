//! The results of tests, and the summary at the end of a run.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::AddAssign;
use std::time::Duration;

use super::tiers::Tier;

/// The number of tests in the list of the slowest.
const SLOWEST: usize = 20;

/// The results of any number of tests.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Results {
    pub(super) passed: u64,
    pub(super) failed: u64,
    /// One line for each test that failed or did not finish, and for what is known of the cause.
    pub(super) problems: Vec<String>,
    /// The duration and name of each finished test.
    pub(super) durations: Vec<(Duration, String)>,
}

impl Results {
    /// Returns the result of a step that passes or fails as a whole.
    pub(super) fn of_step(name: &str, passed: bool) -> Results {
        let problems = if passed { Vec::new() } else { vec![format!("failed: {name}")] };
        Results { passed: passed.into(), failed: (!passed).into(), problems, durations: Vec::new() }
    }
}

impl AddAssign for Results {
    fn add_assign(&mut self, other: Results) {
        self.passed += other.passed;
        self.failed += other.failed;
        self.problems.extend(other.problems);
        self.durations.extend(other.durations);
    }
}

impl fmt::Display for Results {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} passed, {} failed", self.passed, self.failed)
    }
}

/// One run of one tier.
#[derive(Debug)]
pub(super) struct TierRun {
    pub(super) tier: Tier,
    pub(super) seed: u64,
    pub(super) took: Duration,
    pub(super) results: Results,
}

/// Returns the lines of the summary. Failures come last, because logs are often truncated.
pub(super) fn summary(steps: &[(String, Duration)], runs: &[TierRun]) -> Vec<String> {
    let timed = |took: &Duration, name: &str| format!("  {:>7.1} s  {name}", took.as_secs_f64());
    let mut lines = vec!["steps (some run concurrently):".to_owned()];
    lines.extend(steps.iter().map(|(title, took)| timed(took, title)));

    let mut longest = BTreeMap::<&str, Duration>::new();
    for (took, name) in runs.iter().flat_map(|run| &run.results.durations) {
        let known = longest.entry(name).or_default();
        *known = (*known).max(*took);
    }
    let mut slowest: Vec<_> = longest.into_iter().collect();
    slowest.sort_by_key(|(_, took)| std::cmp::Reverse(*took));
    lines.push("slowest tests:".to_owned());
    lines.extend(slowest.iter().take(SLOWEST).map(|(name, took)| timed(took, name)));

    lines.push("tiers:".to_owned());
    for TierRun { tier, seed, took, results } in runs {
        lines.push(timed(took, &format!("{:<9} {results} (CRDB_SEED={seed})", tier.name())));
        lines.extend(results.problems.iter().map(|problem| format!("    {problem}")));
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_summary_lists_steps_then_the_slowest_tests_then_failures() {
        let seconds = Duration::from_secs;
        let mut results = Results::of_step("clippy", false);
        results.durations = (0..30).map(|n| (seconds(n), format!("test {n}"))).collect();
        let run = TierRun { tier: Tier::Check, seed: 7, took: seconds(60), results };
        let lines = summary(&[("build".to_owned(), seconds(5))], &[run]);
        assert_eq!(lines[1], "      5.0 s  build");
        assert_eq!(lines[3], "     29.0 s  test 29");
        let end = [
            "     10.0 s  test 10",
            "tiers:",
            "     60.0 s  check     0 passed, 1 failed (CRDB_SEED=7)",
            "    failed: clippy",
        ];
        assert_eq!(lines[2 + SLOWEST..], end);
    }
}
