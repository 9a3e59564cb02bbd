//! Progress output: a timestamped line at the start and end of each step, and a heartbeat.

use std::fmt::Display;
use std::io::Write as _;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use anyhow::Result;

/// The interval of the line that lists the running steps.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(60);

/// Reads the monotonic clock. No other code in this crate does.
#[expect(clippy::disallowed_methods, reason = "an interactive program uses the real clock")]
pub fn now() -> Instant {
    Instant::now()
}

/// A reporter that prints steps to stderr and records their durations. Clones share their state, so
/// several threads can report steps.
#[derive(Clone, Debug)]
pub struct Progress {
    started: Instant,
    steps: Arc<Mutex<Steps>>,
}

#[derive(Debug, Default)]
struct Steps {
    /// The title and start of each running step.
    running: Vec<(String, Instant)>,
    /// The title and duration of each finished step.
    finished: Vec<(String, Duration)>,
}

impl Default for Progress {
    fn default() -> Self {
        Progress::new()
    }
}

impl Progress {
    /// Starts the clock.
    pub fn new() -> Self {
        Progress { started: now(), steps: Arc::default() }
    }

    /// The time since the start.
    pub fn elapsed(&self) -> Duration {
        now().duration_since(self.started)
    }

    /// Prints a line.
    pub fn note(&self, line: impl Display) {
        // A closed stderr must not abort the work.
        drop(writeln!(std::io::stderr().lock(), "[{:>7.1}s] {line}", self.elapsed().as_secs_f64()));
    }

    /// Runs a step, and reports and records its duration.
    pub fn step<T>(&self, title: &str, work: impl FnOnce() -> Result<T>) -> Result<T> {
        let begun = now();
        let outcome = self.activity(title, work);
        let took = now().duration_since(begun);
        let seconds = took.as_secs_f64();
        match &outcome {
            Ok(_) => self.note(format_args!("{title}: done in {seconds:.1} s")),
            // Concurrent steps may delay the caller's report by minutes.
            Err(error) => self.note(format_args!("{title}: FAILED after {seconds:.1} s: {error}")),
        }
        self.lock_steps().finished.push((title.to_owned(), took));
        outcome
    }

    /// Announces `work`, and lists it in each heartbeat while it runs.
    pub fn activity<T>(&self, title: &str, work: impl FnOnce() -> T) -> T {
        let entry = (title.to_owned(), now());
        self.note(format_args!("{title} ..."));
        self.lock_steps().running.push(entry.clone());
        let outcome = work();
        self.lock_steps().running.retain(|other| *other != entry);
        outcome
    }

    /// Runs `work`, and meanwhile lists the running steps at each heartbeat.
    pub fn with_heartbeat<T>(&self, work: impl FnOnce() -> T) -> T {
        let (alive, ended) = mpsc::sync_channel::<()>(0);
        std::thread::scope(|scope| {
            scope.spawn(move || {
                while ended.recv_timeout(HEARTBEAT_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                    self.note_running();
                }
            });
            let _alive = alive;
            work()
        })
    }

    fn note_running(&self) {
        let describe = |(title, start): &(String, Instant)| {
            format!("{title} ({} s)", now().duration_since(*start).as_secs())
        };
        let running: Vec<String> = self.lock_steps().running.iter().map(describe).collect();
        if !running.is_empty() {
            self.note(format_args!("still running: {}", running.join(", ")));
        }
    }

    /// Returns the title and duration of each finished step, in the order in which they finished.
    pub fn steps(&self) -> Vec<(String, Duration)> {
        self.lock_steps().finished.clone()
    }

    fn lock_steps(&self) -> MutexGuard<'_, Steps> {
        self.steps.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
