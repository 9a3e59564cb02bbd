//! `crdb-sim`: runs seeds of the simulator on all cores and reports those that fail.
//!
//! Results are printed in the order of the seeds, or of the planted bugs. Apart from the elapsed
//! times and the effect of the time box, the report does not depend on the number of threads.
#![expect(clippy::print_stdout, reason = "the report is the purpose of this binary")]

use std::num::NonZeroUsize;
use std::ops::Range;
use std::process::ExitCode;
use std::time::Duration;

use clap::Parser;
use crdb_kv::PlantedTxnBug;
use crdb_raftstore::PlantedBug;
use crdb_sim::{Bug, Options, Outcome, Stats, has_gray_failure, has_outage, map_in_order, run};

/// The minimum number of seeds for which the simulator also checks itself: its coverage and its
/// determinism.
const SELF_CHECK_SEEDS_MIN: u64 = 20;

/// The average number of committed transactions per seed that a healthy workload exceeds.
const COMMITS_PER_SEED_MIN: u64 = 5;

/// For each planted bug, a seed that is known to find it. Some bugs take hundreds of seeds to find,
/// so this one is tried first. If a change to the simulator has invalidated it, the search
/// continues with `--from`.
const KNOWN_SEEDS: &str = include_str!("../planted.seeds");

/// The bugs that must be found within [`SHALLOW_BUG_SEEDS`] seeds with random faults. If that takes
/// longer, the simulator has become weaker.
const SHALLOW_BUGS: [Bug; 6] = [
    Bug::Store(PlantedBug::AckBeforeSync),
    Bug::Store(PlantedBug::SkipLeaseCheck),
    Bug::Store(PlantedBug::SkipSync),
    Bug::Store(PlantedBug::LeaseForgetsReads),
    Bug::Gateway(PlantedTxnBug::SkipRefresh),
    Bug::Gateway(PlantedTxnBug::StagingIsAborted),
];

const SHALLOW_BUG_SEEDS: usize = 60;

/// Simulates clusters of stores under random faults, one per seed, and checks their guarantees.
#[derive(Debug, Parser)]
#[command(name = "crdb-sim", version)]
struct Args {
    /// Number of seeds to run.
    #[arg(long, default_value_t = 200)]
    seeds: u64,
    /// The first seed.
    #[arg(long, default_value_t = 1)]
    from: u64,
    /// Number of threads; by default the number of cores. Tracing always uses one.
    #[arg(long, value_name = "N")]
    jobs: Option<NonZeroUsize>,
    /// Start no further seed after this many seconds, and fail if any seed is left.
    #[arg(long, value_name = "SECONDS")]
    time_box: Option<u64>,
    /// Run the seeds with this bug planted in every node.
    #[arg(long, value_name = "NAME")]
    bug: Option<String>,
    /// Plant each known bug in turn, and fail unless some seed finds it.
    #[arg(long, conflicts_with = "bug")]
    planted: bool,
    /// Print a trace of each run.
    #[arg(long)]
    trace: bool,
}

impl Args {
    fn seeds(&self) -> Range<u64> {
        self.from..self.from.saturating_add(self.seeds)
    }

    fn jobs(&self) -> NonZeroUsize {
        // The traces of concurrent runs would interleave.
        if self.trace {
            return NonZeroUsize::MIN;
        }
        let cores = || std::thread::available_parallelism().unwrap_or(NonZeroUsize::MIN);
        self.jobs.unwrap_or_else(cores)
    }

    fn has_time_left(&self, clock: &Stopwatch) -> bool {
        self.time_box.is_none_or(|seconds| clock.elapsed() <= Duration::from_secs(seconds))
    }
}

fn main() -> ExitCode {
    let args = Args::parse();
    let bug = match args.bug.as_deref().map(parse_bug).transpose() {
        Ok(bug) => bug,
        Err(message) => {
            println!("error: {message}");
            return ExitCode::from(4);
        }
    };
    let clock = Stopwatch::start();
    let passed =
        if args.planted { find_planted(&args, &clock) } else { run_seeds(&args, bug, &clock) };
    if passed { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn parse_bug(name: &str) -> Result<Bug, String> {
    let known = Bug::all().find(|bug| bug.to_string() == name);
    known.ok_or_else(|| {
        let names: Vec<String> = Bug::all().map(|bug| bug.to_string()).collect();
        format!("unknown bug {name:?}; the known bugs are {}", names.join(", "))
    })
}

/// Runs all seeds, and returns whether all of them ran and passed.
fn run_seeds(args: &Args, bug: Option<Bug>, clock: &Stopwatch) -> bool {
    let options = Options { bug, trace: args.trace };
    let checks_itself = bug.is_none() && !args.trace && args.seeds >= SELF_CHECK_SEEDS_MIN;
    let (mut passed, mut failed, mut total) = (0_u64, Vec::new(), Stats::default());
    let mut first_two = Vec::new();

    let seeds = args.seeds().take_while(|_| args.has_time_left(clock));
    let report = |outcome: Outcome| {
        add(&mut total, &outcome.stats);
        match failure_of(&outcome) {
            None => passed += 1,
            Some(why) => {
                println!("seed {} FAILED {why}", outcome.seed);
                failed.push(outcome.seed);
            }
        }
        if first_two.len() < 2 {
            first_two.push(outcome);
        }
    };
    map_in_order(seeds, args.jobs(), |seed| run(seed, options), report);

    let ran = passed + failed.len() as u64;
    let mut problems = Vec::new();
    if ran < args.seeds().end - args.from {
        problems.push(format!("the time box ended after {ran} of {} seeds", args.seeds));
    } else if checks_itself {
        problems.extend(check_coverage(&total, ran));
        problems.extend(check_determinism(&first_two, args.jobs()));
    }

    print_totals(&total, clock);
    for problem in &problems {
        println!("FAILED: {problem}");
    }
    if !failed.is_empty() {
        println!("failed seeds: {failed:?}; run one with --from SEED --seeds 1 --trace");
    }
    let failures = failed.len() + problems.len();
    println!("{passed} passed, {failures} failed");
    failures == 0
}

/// Returns the reason why a run failed. A run in which nothing was served has checked nothing, so
/// it fails too.
fn failure_of(outcome: &Outcome) -> Option<String> {
    let stats = &outcome.stats;
    let served_nothing = stats.reads + stats.writes == 0 || stats.leases == 0;
    let idle = || served_nothing.then(|| format!("because no request was served: {stats:?}"));
    outcome.failure.clone().or_else(idle)
}

/// Returns the problems that show that `seeds` runs exercised too little of the database.
fn check_coverage(total: &Stats, seeds: u64) -> Vec<String> {
    let mut problems = Vec::new();
    if total.snapshots == 0 {
        problems.push(format!("no replica needed a snapshot in {seeds} seeds"));
    }
    if total.quiescent_faults == 0 {
        problems.push(format!("no fault met a quiescent replica in {seeds} seeds"));
    }
    if total.steps_during_syncs == 0 {
        problems.push(format!("no store was stepped during a sync in {seeds} seeds"));
    }
    if total.merges == 0 {
        problems.push(format!("no range was merged in {seeds} seeds"));
    }
    let committed = total.txns_committed;
    if committed <= COMMITS_PER_SEED_MIN.saturating_mul(seeds) {
        problems.push(format!("only {committed} transactions committed in {seeds} seeds"));
    }
    problems
}

/// Repeats the runs in `outcomes`, and returns a problem for each that differs from its repetition.
/// Equal digests of different seeds are a problem too, because they would make this check vacuous.
fn check_determinism(outcomes: &[Outcome], jobs: NonZeroUsize) -> Vec<String> {
    let repeat = |first: &Outcome| {
        let second = run(first.seed, Options::default());
        let differs = (first.digest, first.stats) != (second.digest, second.stats);
        differs.then(|| format!("two runs of seed {} differ: {first:?} and {second:?}", first.seed))
    };
    let mut problems = Vec::new();
    map_in_order(outcomes.iter(), jobs, repeat, |problem| problems.extend(problem));
    if let [one, other] = outcomes
        && one.digest == other.digest
    {
        problems.push(format!("seeds {} and {} have the same digest", one.seed, other.seed));
    }
    problems
}

fn print_totals(total: &Stats, clock: &Stopwatch) {
    println!(
        "{} events, {} reads, {} writes, {} unknown, {} refused, {} faults, {} crashes, {} leases, \
         {} snapshots, {} merges, {} follower reads; transactions: {} committed, {} failed, {} \
         unknown; {:.1} s",
        total.events,
        total.reads,
        total.writes,
        total.ambiguous,
        total.refused,
        total.faults,
        total.crashes,
        total.leases,
        total.snapshots,
        total.merges,
        total.follower_reads,
        total.txns_committed,
        total.txns_failed,
        total.txns_unknown,
        clock.elapsed().as_secs_f64()
    );
}

fn add(total: &mut Stats, stats: &Stats) {
    total.events += stats.events;
    total.reads += stats.reads;
    total.writes += stats.writes;
    total.ambiguous += stats.ambiguous;
    total.refused += stats.refused;
    total.faults += stats.faults;
    total.quiescent_faults += stats.quiescent_faults;
    total.steps_during_syncs += stats.steps_during_syncs;
    total.crashes += stats.crashes;
    total.leases += stats.leases;
    total.snapshots += stats.snapshots;
    total.merges += stats.merges;
    total.follower_reads += stats.follower_reads;
    total.txns_committed += stats.txns_committed;
    total.txns_failed += stats.txns_failed;
    total.txns_unknown += stats.txns_unknown;
}

/// Searches for each planted bug, and returns whether all were found.
fn find_planted(args: &Args, clock: &Stopwatch) -> bool {
    let bugs: Vec<Bug> = Bug::all().collect();
    let mut missed = 0;
    let report = |(found, line): (bool, String)| {
        missed += usize::from(!found);
        println!("{line}");
    };
    map_in_order(bugs.iter(), args.jobs(), |bug| search(*bug, args, clock), report);
    println!("{} passed, {missed} failed", bugs.len() - missed);
    missed == 0
}

/// Runs seeds with `bug` planted until one fails. Returns whether one did, and a line for the
/// report.
fn search(bug: Bug, args: &Args, clock: &Stopwatch) -> (bool, String) {
    let options = Options { bug: Some(bug), trace: false };
    let started = Stopwatch::start();
    let mut tried = 0_u64;
    for seed in candidate_seeds(bug, args) {
        if !args.has_time_left(clock) {
            return (false, format!("{bug}: NOT FOUND, the time box ended after {tried} seeds"));
        }
        tried += 1;
        if let Some(why) = run(seed, options).failure {
            let took = started.elapsed().as_secs_f64();
            let why = why.lines().next().unwrap_or_default();
            let line = format!("found by seed {seed}, after {tried} seeds and {took:.1} s: {why}");
            return (true, format!("{bug}: {line}"));
        }
    }
    let took = started.elapsed().as_secs_f64();
    (false, format!("{bug}: NOT FOUND in {tried} seeds, {took:.1} s"))
}

/// Returns the seeds to try for `bug`, the known one first and none twice.
fn candidate_seeds(bug: Bug, args: &Args) -> impl Iterator<Item = u64> {
    let (known, seeds): (_, Box<dyn Iterator<Item = u64>>) = if SHALLOW_BUGS.contains(&bug) {
        let seeds = (args.from..u64::MAX)
            .filter(|seed| !has_outage(*seed) && !has_gray_failure(*seed))
            .take(SHALLOW_BUG_SEEDS);
        let known = known_seed(bug).filter(|known| seeds.clone().any(|seed| seed == *known));
        (known, Box::new(seeds))
    } else {
        (known_seed(bug), Box::new(args.seeds()))
    };
    known.into_iter().chain(seeds.filter(move |seed| Some(*seed) != known))
}

fn known_seed(bug: Bug) -> Option<u64> {
    let name = bug.to_string();
    let mut lines = KNOWN_SEEDS.lines().filter_map(|line| line.split_once(' '));
    lines.find(|(known, _)| *known == name)?.1.parse().ok()
}

/// A measure of real time, for the report and the time box. No simulation reads it.
struct Stopwatch(std::time::Instant);

impl Stopwatch {
    #[expect(clippy::disallowed_methods, reason = "the time box is in real time")]
    fn start() -> Self {
        Self(std::time::Instant::now())
    }

    fn elapsed(&self) -> Duration {
        self.0.elapsed()
    }
}
