//! Parses the output of Rust's test harness, and times each test.
//!
//! The stable harness prints no start times. It starts tests in the order of `--list` and keeps
//! all its threads busy, so each test starts when an earlier one ends. A test that first waits for
//! its turn can correct its start time by printing `test NAME has started`.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use super::results::Results;

/// The limit on the characters of a failure's message in the summary.
const MESSAGE_CHARS_MAX: usize = 300;

/// Returns the name and reason of a test that a line reports as ignored.
pub(super) fn ignored(line: &str) -> Option<(&str, &str)> {
    let (name, reason) = line.strip_prefix("test ")?.split_once(" ... ignored")?;
    Some((name, reason.trim_start_matches([',', ' '])))
}

/// Returns the names in the output of `--list`.
pub(super) fn listed(list: &str) -> impl Iterator<Item = &str> {
    list.lines().filter_map(|line| line.strip_suffix(": test"))
}

/// The parser for one run of a test binary. Times are measured from the start of that run.
pub(super) struct Parser {
    binary: String,
    queued: VecDeque<String>,
    /// The start time of each running test.
    running: BTreeMap<String, Duration>,
    results: Results,
    /// The failed test whose output is being printed, until its message has been seen.
    reporting: Option<Report>,
}

/// The position in the output of a failed test.
struct Report {
    test: String,
    /// Whether the previous line announced a panic.
    is_at_message: bool,
}

impl Parser {
    /// Creates a parser from the output of `--list` and the number of test threads.
    pub(super) fn new(binary: &str, list: &str, threads: usize) -> Parser {
        let mut queued: VecDeque<String> = listed(list).map(str::to_owned).collect();
        let first = queued.drain(..threads.min(queued.len()));
        let running = first.map(|name| (name, Duration::ZERO)).collect();
        let results = Results::default();
        Parser { binary: binary.to_owned(), queued, running, results, reporting: None }
    }

    /// Whether the binary has no test to run.
    pub(super) fn is_empty(&self) -> bool {
        self.running.is_empty()
    }

    /// Parses a line that was printed at time `at`.
    pub(super) fn line(&mut self, line: &str, at: Duration) {
        if let Some((_, counts)) = line.split_once("test result: ") {
            self.add_counts(counts);
        }
        self.find_message(line);
        let Some(event) = line.strip_prefix("test ") else { return };
        if let Some(start) =
            event.strip_suffix(" has started").and_then(|n| self.running.get_mut(n))
        {
            *start = at;
        } else if let Some((name, outcome)) = event.split_once(" ... ") {
            let name = name.trim_end_matches(" - should panic");
            let qualified = format!("{}: {name}", self.binary);
            if outcome.starts_with("FAILED") {
                self.results.problems.push(format!("failed: {qualified}"));
            }
            if let Some(start) = self.running.remove(name) {
                self.results.durations.push((at.saturating_sub(start), qualified));
                self.running.extend(self.queued.pop_front().map(|next| (next, at)));
            }
        }
    }

    /// Adds the first line of a failed test's panic or error to its problem.
    fn find_message(&mut self, line: &str) {
        if let Some(test) =
            line.strip_prefix("---- ").and_then(|it| it.strip_suffix(" stdout ----"))
        {
            self.reporting = Some(Report { test: test.to_owned(), is_at_message: false });
            return;
        }
        let Some(report) = &mut self.reporting else { return };
        let message = if report.is_at_message { Some(line) } else { line.strip_prefix("Error: ") };
        let Some(message) = message else {
            report.is_at_message = line.starts_with("thread '") && line.contains(" panicked at ");
            return;
        };
        let failed = format!("failed: {}: {}", self.binary, report.test);
        if let Some(problem) = self.results.problems.iter_mut().find(|it| **it == failed) {
            problem.push_str(": ");
            problem.extend(message.chars().take(MESSAGE_CHARS_MAX));
        }
        self.reporting = None;
    }

    fn add_counts(&mut self, counts: &str) {
        let count = |label: &str| {
            let mut fields = counts.split([';', '.']);
            fields.find_map(|field| field.trim().strip_suffix(label)?.parse().ok()).unwrap_or(0_u64)
        };
        self.results.passed += count(" passed");
        self.results.failed += count(" failed");
    }

    /// Returns the results. A binary that failed without a failed test counts as one failure.
    pub(super) fn finish(self, succeeded: bool) -> Results {
        let Parser { binary, running, mut results, .. } = self;
        if !succeeded && results.failed == 0 {
            results += Results::of_step(&format!("{binary} crashed or timed out"), false);
            let unfinished = running.keys().map(|name| format!("did not finish: {binary}: {name}"));
            results.problems.extend(unfinished);
        }
        results
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(lines: &[(u64, &str)], succeeded: bool) -> Results {
        let mut parser = Parser::new("bin", "a: test\nb: test\nc: test\n\n3 tests\n", 2);
        for (second, line) in lines {
            parser.line(line, Duration::from_secs(*second));
        }
        parser.finish(succeeded)
    }

    #[test]
    fn a_test_starts_when_a_thread_becomes_free_or_when_it_says_so() {
        let results = parse(
            &[
                (2, "test b - should panic ... ok"),
                (5, "test a has started"),
                (6, "test a ... ok"),
                (9, "test c ... FAILED"),
                (9, "test result: FAILED. 2 passed; 1 failed; 0 ignored; finished in 9.1s"),
            ],
            false,
        );
        let seconds = results.durations.iter().map(|(took, name)| (took.as_secs(), name.as_str()));
        assert_eq!(seconds.collect::<Vec<_>>(), [(2, "bin: b"), (1, "bin: a"), (7, "bin: c")]);
        assert_eq!(results.to_string(), "2 passed, 1 failed");
        assert_eq!(results.problems, ["failed: bin: c"]);
    }

    #[test]
    fn a_failed_test_is_named_with_its_first_message() {
        let lines = [
            "test a ... FAILED",
            "test b ... FAILED",
            "---- a stdout ----",
            "seed 7",
            "thread 'a' (12) panicked at a.rs:1:1:",
            "timed out",
            "Error: a later one",
            "---- b stdout ----",
            "Error: no pod",
            "test result: FAILED. 0 passed; 2 failed; 0 ignored; finished in 9.1s",
        ];
        let results = parse(&lines.map(|line| (1, line)), false);
        assert_eq!(results.problems, ["failed: bin: a: timed out", "failed: bin: b: no pod"]);
    }

    #[test]
    fn a_binary_that_crashes_fails_and_its_running_tests_are_named() {
        let results = parse(&[(1, "test a ... ok")], false);
        assert_eq!(results.failed, 1);
        let expected = [
            "failed: bin crashed or timed out",
            "did not finish: bin: b",
            "did not finish: bin: c",
        ];
        assert_eq!(results.problems, expected);
    }

    #[test]
    fn an_ignored_test_has_a_reason_or_none() {
        assert_eq!(ignored("test a::b ... ignored, slow: x"), Some(("a::b", "slow: x")));
        assert_eq!(ignored("test a ... ignored"), Some(("a", "")));
        assert_eq!(ignored("test a ... ok"), None);
    }

    #[test]
    fn a_successful_binary_has_no_problems() {
        let results = parse(&[(1, "test result: ok. 12 passed; 0 failed; 1 ignored")], true);
        assert_eq!((results.passed, results.failed, results.problems.len()), (12, 0, 0));
    }
}
