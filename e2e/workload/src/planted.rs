//! Deliberately planted bugs, each with the workload that must detect it. They show that the
//! checkers can find real anomalies.

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, Result};
use tokio::time::Instant;

use crate::cluster::{Cluster, ClusterOptions};
use crate::nemesis::FaultTiming;
use crate::plan::Plan;
use crate::run::run;
use crate::session::Isolation;
use crate::target::Target;

/// A planted bug, with the workload and faults that expose it.
#[derive(Clone, Debug)]
pub struct BugSearch {
    /// The name of the bug, as in `CRDB_PLANTED_BUG`.
    pub bug: &'static str,
    /// The workload whose checker detects the bug.
    pub workload: &'static str,
    /// The faults that make the bug likely to show.
    pub nemesis: &'static str,
    /// The pause between faults and the duration of a fault, in milliseconds.
    timing: [std::ops::Range<u64>; 2],
    clients: usize,
}

const fn search_for(
    bug: &'static str,
    workload: &'static str,
    nemesis: &'static str,
    timing: [std::ops::Range<u64>; 2],
    clients: usize,
) -> BugSearch {
    BugSearch { bug, workload, nemesis, timing, clients }
}

/// At least one search for each bug. The two general checkers, for list-append and registers, each
/// have one too.
pub const BUG_SEARCHES: [BugSearch; 8] = [
    // A leaseholder with a slow clock and slow links learns of later timestamps late, so its first
    // read can give a transaction a timestamp below a write acknowledged elsewhere. Few clients
    // keep the time between the two short.
    search_for("skip-uncertainty-restart", "comments", "leases+skew+slow", [20..100, 500..2000], 9),
    search_for("skip-refresh", "monotonic", "none", [200..600, 300..1500], 30),
    // A lease moves between one transaction's read and the other's write below that read.
    search_for("skip-tscache-on-transfer", "g2", "leases", [10..60, 10..60], 30),
    search_for("staging-is-aborted", "bank", "splits", [200..600, 300..1500], 30),
    search_for("retry-ambiguous", "sets", "kill", [200..600, 300..1500], 30),
    // A partitioned follower lacks the writes acknowledged meanwhile.
    search_for("follower-read-above-closed", "as-of", "partition", [200..600, 1000..4000], 30),
    search_for("skip-refresh", "list-append", "none", [200..600, 300..1500], 30),
    // A write that is applied twice overwrites the writes in between.
    search_for("retry-ambiguous", "register", "kill", [200..600, 300..1500], 30),
];

/// The result of a search for a planted bug.
#[derive(Debug)]
pub struct SearchResult {
    bug: &'static str,
    workload: &'static str,
    nemesis: &'static str,
    took: Duration,
    rounds: u64,
    /// The finding that exposed the bug, or `None` if it was not found.
    pub finding: Option<String>,
}

impl fmt::Display for SearchResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let found = self
            .finding
            .as_deref()
            .map_or("NOT FOUND", |finding| finding.lines().next().unwrap_or_default());
        write!(
            f,
            "{:<28} {:<12} {:<18} {:>6.0} s {:>3} rounds  {found}",
            self.bug,
            self.workload,
            self.nemesis,
            self.took.as_secs_f64(),
            self.rounds
        )
    }
}

/// Runs rounds of `seconds` each on a new cluster, until one finds the bug or `most` rounds have
/// run.
///
/// # Errors
///
/// A cluster does not start.
pub async fn search(
    bug_search: &BugSearch,
    seconds: u64,
    most: u64,
    seed: u64,
    history_dir: PathBuf,
) -> Result<SearchResult> {
    let began = Instant::now();
    let BugSearch { bug, workload, nemesis, timing: [pause, hold], clients } = bug_search.clone();
    let mut result =
        SearchResult { bug, workload, nemesis, took: Duration::ZERO, rounds: 0, finding: None };
    while result.rounds < most && result.finding.is_none() {
        let options = ClusterOptions {
            test_clock: true,
            planted_bug: Some(bug.to_owned()),
            ..ClusterOptions::default()
        };
        let cluster =
            Cluster::start(&options).await.with_context(|| format!("start with {bug}"))?;
        let plan = Plan {
            nemesis: nemesis.parse()?,
            time: Duration::from_secs(seconds),
            overtime: Duration::ZERO,
            max_calls: u64::MAX,
            min_calls: 1,
            clients,
            isolation: Isolation::Serializable,
            timing: FaultTiming { pause: pause.clone(), hold: hold.clone() },
            seed: seed.wrapping_add(result.rounds),
            history_dir: history_dir.clone(),
        };
        let report = run(workload, &mut Target::Cluster(cluster), &plan).await?;
        result.rounds += 1;
        if report.is_invalid() {
            result.finding = report.findings.into_iter().next();
        }
    }
    result.took = began.elapsed();
    Ok(result)
}
