//! Progress output: a timestamped line at the start and end of each step.

use std::fmt::Display;
use std::io::Write as _;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Result;

/// Reads the monotonic clock. No other code in this crate does.
#[expect(clippy::disallowed_methods, reason = "a program for people at a terminal: process edge")]
pub fn now() -> Instant {
    Instant::now()
}

/// A reporter that prints steps to stderr and records their durations. Clones share their state, so
/// several threads can report steps.
#[derive(Clone, Debug)]
pub struct Progress {
    started: Arc<Instant>,
}

impl Default for Progress {
    fn default() -> Self {
        Progress::new()
    }
}

impl Progress {
    /// Starts the clock.
    pub fn new() -> Self {
        Progress { started: Arc::new(now()) }
    }

    /// The time since the start.
    pub fn elapsed(&self) -> Duration {
        now().duration_since(*self.started)
    }

    /// Prints a line.
    pub fn note(&self, line: impl Display) {
        // A closed stderr must not abort the work.
        drop(writeln!(std::io::stderr().lock(), "[{:>7.1}s] {line}", self.elapsed().as_secs_f64()));
    }

    /// Runs a step, and reports and records its duration.
    pub fn step<T>(&self, title: &str, work: impl FnOnce() -> Result<T>) -> Result<T> {
        let begun = now();
        self.note(format_args!("{title} ..."));
        let outcome = work();
        let took = now().duration_since(begun).as_secs_f64();
        match &outcome {
            Ok(_) => self.note(format_args!("{title}: done in {took:.1} s")),
            Err(_) => self.note(format_args!("{title}: FAILED after {took:.1} s")),
        }
        outcome
    }
}
