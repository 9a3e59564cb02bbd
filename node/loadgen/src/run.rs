//! `run`: drives a workload's operations, and measures them.
//!
//! Each worker draws an operation, waits for its turn, and runs it on its session. Several workers
//! may share a session. The coordinator prints progress, and ends the ramp and the run.
//!
//! Invariants:
//! 1. The summary and `--max-ops` count exactly the operations that start after the ramp.
//! 2. After a stop no operation starts. Those in flight get [`DRAIN_TIMEOUT`] to finish.
//! 3. A run that has started has a summary, even if it fails.

use std::sync::Arc;
use std::time::Duration;

use crdb_shell::parse_duration;
use parking_lot::Mutex;
use rand::rngs::StdRng;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior, interval_at, sleep};
use tokio_util::sync::CancellationToken;

use crate::cluster::{Cluster, ClusterArgs};
use crate::error::Error;
use crate::random::Stream;
use crate::rate::RateLimiter;
use crate::report::{self, Format, HEADINGS, Summary, print_progress};
use crate::session::{Isolation, Session, Transaction, join_next};
use crate::stats::{Event, Figures, Stats};

/// The default of `--concurrency`.
pub(crate) const DEFAULT_CONCURRENCY: u32 = 8;
/// The timeout for the operations in flight after a stop.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(10);
/// A worker's pause after a tolerated error, which keeps it from flooding a server with logins.
const ERROR_PAUSE: Duration = Duration::from_millis(100);
/// The number of progress lines between two headings.
const LINES_PER_HEADING: usize = 20;

/// Flags of `run` for every workload.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct RunArgs {
    /// Number of sessions [default: 8, or for tpcc 2 per warehouse if that is more]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=100_000))]
    pub(crate) concurrency: Option<u32>,
    /// Duration of the run after the ramp; 0 runs until Ctrl-C or --max-ops
    #[arg(long, value_name = "DURATION", default_value = "0", value_parser = parse_duration)]
    duration: Duration,
    /// Time over which the load rises; the summary leaves it out
    #[arg(long, value_name = "DURATION", default_value = "0", value_parser = parse_duration)]
    ramp: Duration,
    /// Number of operations after the ramp at which to stop, including failed ones; 0 for no limit
    #[arg(long, value_name = "N", default_value_t = 0)]
    max_ops: u64,
    /// Limit on the operations per second of all sessions together; 0 for no limit
    #[arg(long, value_name = "N", default_value_t = 0)]
    max_rate: u32,
    /// Isolation level of the transactions
    #[arg(long, value_name = "LEVEL", default_value = "serializable")]
    isolation_level: Isolation,
    /// Seed of the operations' inputs [default: random, and printed]
    #[arg(long, value_name = "N")]
    seed: Option<u64>,
    /// Count failed operations and reconnect, instead of stopping at the first
    #[arg(long)]
    tolerate_errors: bool,
    /// Interval between progress lines
    #[arg(long, value_name = "DURATION", default_value = "1s", value_parser = parse_interval)]
    display_every: Duration,
    /// Format of the summary
    #[arg(long, default_value = "text")]
    format: Format,
    #[command(flatten)]
    pub(crate) cluster: ClusterArgs,
}

impl RunArgs {
    /// Returns `--seed`, or a random one that is short enough to type and exact in JSON.
    pub(crate) fn draw_seed(&self) -> u64 {
        self.seed.unwrap_or_else(|| rand::random::<u32>().into())
    }
}

fn parse_interval(text: &str) -> Result<Duration, String> {
    let allowed = Duration::from_millis(10)..=Duration::from_secs(24 * 3600);
    let interval = Some(parse_duration(text)?).filter(|interval| allowed.contains(interval));
    interval.ok_or_else(|| "the interval must be between 10ms and 24h".to_owned())
}

/// An operation, and the pauses of its worker.
#[derive(Debug, PartialEq)]
pub(crate) struct Step<T> {
    /// One of [`Worker::OPERATIONS`].
    pub(crate) name: &'static str,
    pub(crate) transaction: T,
    pub(crate) pause_before: Duration,
    pub(crate) pause_after: Duration,
}

impl<T> Step<T> {
    pub(crate) fn unpaced(name: &'static str, transaction: T) -> Self {
        Self { name, transaction, pause_before: Duration::ZERO, pause_after: Duration::ZERO }
    }
}

/// The generator of one sequence of operations.
pub(crate) trait Worker: Send + 'static {
    /// The name of the workload.
    const NAME: &str;
    const OPERATIONS: &[&str];
    type Transaction: Transaction<Output = ()>;

    fn next(&mut self, rng: &mut StdRng) -> Step<Self::Transaction>;

    /// The tpmC of a run, if the workload has one.
    fn tpmc(_operations: &[Figures]) -> Option<f64> {
        None
    }
}

/// The workers of a run, and what they run on.
pub(crate) struct Plan<W> {
    pub(crate) cluster: Cluster,
    pub(crate) sessions: u32,
    pub(crate) workers: Vec<W>,
    pub(crate) seed: u64,
}

/// Runs the workers until a limit, a signal or an error, and appends the summary to `out`.
pub(crate) async fn run<W: Worker>(
    plan: Plan<W>,
    args: &RunArgs,
    out: &mut String,
) -> Result<(), Error> {
    let Plan { cluster, sessions, workers, seed } = plan;
    let sessions = Session::open_many(cluster, sessions, args.isolation_level).await?;
    let sessions: Vec<_> =
        sessions.into_iter().map(tokio::sync::Mutex::new).map(Arc::new).collect();
    let signals = Signals::listen()?;
    print_progress(&format!("{}: --concurrency={} --seed={seed}\n", W::NAME, sessions.len()));
    let shared = Arc::new(Shared::new(args, W::OPERATIONS));
    let mut tasks = JoinSet::new();
    let count = u32::try_from(workers.len()).unwrap_or(u32::MAX);
    for ((number, worker), session) in (0..).zip(workers).zip(sessions.iter().cycle()) {
        let (shared, session) = (Arc::clone(&shared), Arc::clone(session));
        tasks.spawn({
            let (delay, rng) = (args.ramp / count * number, Stream::Inputs(number).rng(seed));
            async move { shared.work(worker, &session, delay, rng).await }
        });
    }
    let outcome = coordinate(&shared, &mut tasks, signals, args, W::OPERATIONS).await;
    tasks.shutdown().await;

    let state = shared.state.lock();
    let elapsed = state.measured_since.map(|since| since.elapsed()).unwrap_or_default();
    let operations = state.total.figures(elapsed);
    let all_failed = operations.iter().all(|figures| figures.count == 0)
        && operations.iter().any(|figures| figures.errors > 0);
    let (elapsed_seconds, tpmc) = (elapsed.as_secs_f64(), W::tpmc(&operations));
    let summary = Summary { workload: W::NAME, seed, elapsed_seconds, operations, tpmc };
    out.push_str(&summary.render(args.format));
    outcome?;
    match state.last_error.as_ref().filter(|_| all_failed) {
        Some(error) => Err(Error::Failed {
            message: format!("every operation failed, the last with: {error}"),
            hint: "run without --tolerate-errors to see the first error.",
        }),
        None => Ok(()),
    }
}

/// Prints progress until the run ends, and then drains the workers. Returns the first error.
async fn coordinate(
    shared: &Shared,
    tasks: &mut JoinSet<Result<(), Error>>,
    mut signals: Signals,
    args: &RunArgs,
    operations: &[&'static str],
) -> Result<(), Error> {
    let mut progress = Progress::new(operations);
    let mut ticks = interval_at(Instant::now() + args.display_every, args.display_every);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
    let mut schedule = std::pin::pin!(async {
        sleep(args.ramp).await;
        shared.state.lock().measured_since.get_or_insert_with(Instant::now);
        sleep(if args.duration.is_zero() { Duration::MAX } else { args.duration }).await;
    });
    let mut outcome = Ok(());
    while outcome.is_ok() {
        tokio::select! {
            biased;
            () = &mut schedule => break,
            () = signals.next() => break,
            ended = join_next(tasks) => match ended {
                Some(ended) => outcome = ended,
                None => break,
            },
            _ = ticks.tick() => progress.print(shared),
        }
    }
    shared.stop.cancel();
    let drain = async {
        while let Some(ended) = join_next(tasks).await {
            if outcome.is_ok() {
                outcome = ended;
            }
        }
    };
    tokio::select! {
        () = drain => {}
        () = sleep(DRAIN_TIMEOUT) => {}
        () = signals.next() => {}
    }
    if !tasks.is_empty() {
        let count = tasks.len();
        print_progress(&format!(
            "warning: {count} operations did not finish and are not counted\n"
        ));
    }
    outcome
}

/// A listener for SIGINT and SIGTERM. Once it exists, they do not terminate the process.
struct Signals([Signal; 2]);

impl Signals {
    fn listen() -> Result<Self, Error> {
        let listen = |kind| {
            signal(kind).map_err(|error| Error::Failed {
                message: format!("cannot handle signals: {error}"),
                hint: "check the limit on open files.",
            })
        };
        Ok(Self([listen(SignalKind::interrupt())?, listen(SignalKind::terminate())?]))
    }

    async fn next(&mut self) {
        let [interrupt, terminate] = &mut self.0;
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
        }
    }
}

/// The printer of progress lines.
struct Progress<'a> {
    operations: &'a [&'static str],
    started: Instant,
    last_printed: Instant,
    lines_until_heading: usize,
}

impl<'a> Progress<'a> {
    fn new(operations: &'a [&'static str]) -> Self {
        let now = Instant::now();
        Self { operations, started: now, last_printed: now, lines_until_heading: 0 }
    }

    /// Prints the figures since the last call, and the latest error among them.
    fn print(&mut self, shared: &Shared) {
        let mut stats = Stats::new(self.operations);
        let last_error = {
            let mut state = shared.state.lock();
            std::mem::swap(&mut state.recent, &mut stats);
            state.last_error.clone()
        };
        let now = Instant::now();
        let figures = stats.figures(now - std::mem::replace(&mut self.last_printed, now));
        if self.lines_until_heading == 0 {
            print_progress(HEADINGS);
            self.lines_until_heading = LINES_PER_HEADING;
        }
        self.lines_until_heading = self.lines_until_heading.saturating_sub(figures.len());
        print_progress(&report::lines(now - self.started, &figures));
        if let Some(error) = last_error.filter(|_| figures.iter().any(|it| it.errors > 0)) {
            print_progress(&format!("warning: {error}\n"));
        }
    }
}

/// The state that the workers and the coordinator share.
struct Shared {
    state: Mutex<State>,
    limiter: Option<Mutex<RateLimiter>>,
    stop: CancellationToken,
    tolerate_errors: bool,
}

struct State {
    /// The end of the ramp, once it has passed.
    measured_since: Option<Instant>,
    /// The number of measured operations that may still start.
    remaining: u64,
    /// The events since the last progress line.
    recent: Stats,
    /// The events of the measured operations.
    total: Stats,
    /// The latest tolerated error, on one line.
    last_error: Option<String>,
}

impl Shared {
    fn new(args: &RunArgs, operations: &[&'static str]) -> Self {
        let now = Instant::now();
        let state = State {
            measured_since: args.ramp.is_zero().then_some(now),
            remaining: if args.max_ops == 0 { u64::MAX } else { args.max_ops },
            recent: Stats::new(operations),
            total: Stats::new(operations),
            last_error: None,
        };
        Self {
            state: Mutex::new(state),
            limiter: (args.max_rate > 0).then(|| Mutex::new(RateLimiter::new(args.max_rate, now))),
            stop: CancellationToken::new(),
            tolerate_errors: args.tolerate_errors,
        }
    }

    /// Runs one worker, from `delay` until the stop or an error that is not tolerated.
    async fn work(
        &self,
        mut worker: impl Worker,
        session: &tokio::sync::Mutex<Session>,
        delay: Duration,
        mut rng: StdRng,
    ) -> Result<(), Error> {
        self.pause(delay).await;
        loop {
            let Step { name, transaction, pause_before, pause_after } = worker.next(&mut rng);
            self.pause(pause_before).await;
            if let Some(limiter) = &self.limiter {
                let wait = limiter.lock().reserve(Instant::now());
                self.pause(wait).await;
            }
            // The wait for a shared session is part of the latency.
            let started = Instant::now();
            let mut session = session.lock().await;
            let Some(is_measured) = self.admit() else { return Ok(()) };
            let record = |event| self.record(name, event, is_measured);
            let outcome = session.run(&transaction, || record(Event::Retry)).await;
            drop(session);
            match outcome {
                Ok(()) => record(Event::Success(started.elapsed())),
                Err(error) => {
                    self.state.lock().last_error = Some(error.to_string().replace('\n', "; "));
                    record(Event::Error);
                    if !self.tolerate_errors {
                        return Err(error);
                    }
                    self.pause(ERROR_PAUSE).await;
                }
            }
            self.pause(pause_after).await;
        }
    }

    /// Sleeps for `duration`, or until the stop.
    async fn pause(&self, duration: Duration) {
        // Even a timer of length 0 waits for the next millisecond.
        if !duration.is_zero() {
            self.stop.run_until_cancelled(sleep(duration)).await;
        }
    }

    /// Admits an operation, and returns whether it is measured. Returns `None` after the stop.
    fn admit(&self) -> Option<bool> {
        let mut state = self.state.lock();
        if self.stop.is_cancelled() {
            return None;
        }
        let is_measured = state.measured_since.is_some();
        state.remaining -= u64::from(is_measured);
        if state.remaining == 0 {
            self.stop.cancel();
        }
        Some(is_measured)
    }

    fn record(&self, name: &str, event: Event, is_measured: bool) {
        let mut state = self.state.lock();
        state.recent.record(name, event);
        if is_measured {
            state.total.record(name, event);
        }
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Flags {
        #[command(flatten)]
        run: RunArgs,
    }

    #[test]
    fn the_ramp_counts_neither_towards_the_limit_nor_in_the_summary() {
        let shared = Shared::new(&Flags::parse_from(["", "--ramp=1s", "--max-ops=2"]).run, &["op"]);
        let operate = |()| {
            let is_measured = shared.admit()?;
            shared.record("op", Event::Success(Duration::ZERO), is_measured);
            Some(is_measured)
        };
        assert_eq!([(); 3].map(operate), [Some(false); 3]);
        shared.state.lock().measured_since = Some(Instant::now());
        assert_eq!([(); 3].map(operate), [Some(true), Some(true), None]);
        let state = shared.state.lock();
        let count = |stats: &Stats| stats.figures(Duration::from_secs(1))[0].count;
        assert_eq!((count(&state.recent), count(&state.total)), (5, 2));
    }
}
