//! A model-based test of whole statements: streams of random transactions run against both the
//! database and a simple model, which must agree after each transaction.
//!
//! This is not a history checker. Each stream owns its table, so its transactions are serial and
//! each has one correct result; isolation between concurrent transactions is for the other
//! workloads. A concurrent reader at a random node must see only complete states, none older than
//! the last acknowledged one.
//!
//! ```text
//! generate   random transactions of all sizes      statement   statements and their SQL
//! model      their expected results and effects    compare     differences from the model
//! stream     runs them and checks each outcome     context     the state of the whole run
//! ```
//!
//! Invariants:
//! 1. The generated transactions depend only on the seed and the table's contents.
//! 2. A transaction fails atomically, and only with an error that a fault explains. One with an
//!    unknown outcome is applied entirely or not at all.
//! 3. A run has the verdict unknown if too few transactions ended, or if some kind of statement
//!    never committed.

mod compare;
mod context;
mod generate;
mod model;
mod statement;
mod stream;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context as _, Result};
use compare::StateHistory;
use context::{Counters, RunContext};
use generate::KEY_COUNT;
use parking_lot::Mutex;
use statement::Dialect;
use stream::Stream;
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::driver::Clients;
use crate::history::EventClock;
use crate::nemesis::FaultLog;
use crate::plan::Plan;
use crate::progress::RunProgress;
use crate::report::{self, RunReport, inconclusive_reason, verdict_name};
use crate::target::{Target, configure_layout, run_nemesis};
use crate::verdict::Verdict;
use crate::workload;

/// The name of this workload on the command line.
pub const NAME: &str = "oracle";

/// The most concurrent streams.
const STREAMS: usize = 4;
/// The divisor for the sizes of large statements when the nodes have tiny limits.
const TINY_LIMITS_DIVISOR: usize = 16;
/// The number of calls of another workload that one transaction here counts as.
const CALLS_PER_TRANSACTION: u64 = 10;

/// Runs the oracle workload.
///
/// # Errors
///
/// The database could not be set up. An anomaly is reported in the verdict, not as an error.
pub async fn run(target: &mut Target, plan: &Plan) -> Result<RunReport> {
    let clients = Clients {
        ports: target.ports(),
        login: target.login(plan.isolation),
        count: plan.clients,
        call_timeout: Duration::from_secs(120),
        isolation: plan.isolation,
        seed: plan.seed,
    };
    let on_cluster = matches!(target, Target::Cluster(_));
    let has_tiny_limits =
        matches!(target, Target::Cluster(cluster) if !cluster.limits().is_empty());
    let context = Arc::new(RunContext {
        ports: target.ports(),
        clients,
        dialect: if on_cluster { Dialect::Crdb } else { Dialect::Postgres },
        may_fail: has_tiny_limits || !(plan.nemesis.is_none() || plan.nemesis.is_instantaneous()),
        divisor: if has_tiny_limits { TINY_LIMITS_DIVISOR } else { 1 },
        stop: AtomicBool::new(false),
        counters: Mutex::default(),
        findings: Mutex::default(),
    });
    let mut verdict = Verdict::valid();
    let (mut streams, mut states, mut tables) = (Vec::new(), Vec::new(), Vec::new());
    for n in 0..plan.clients.clamp(1, STREAMS) {
        let name = format!("r{}_{}_oracle{n}", std::process::id(), plan.seed);
        let seen = Arc::new(StateHistory::default());
        let seed = plan.seed.wrapping_mul(1000).wrapping_add(n as u64);
        let stream = Stream::new(Arc::clone(&context), Arc::clone(&seen), &name, seed);
        let columns = stream.keys().columns();
        context.clients.set_up(&[format!("CREATE TABLE {name} ({columns})")]).await?;
        tables.push(workload::Table { name, columns, keys: 0..KEY_COUNT });
        streams.push(stream);
        states.push(seen);
    }
    if let Target::Cluster(cluster) = target {
        verdict.note(configure_layout(cluster, &tables, plan.seed).await?);
    } else {
        // No concurrent readers: PostgreSQL's TRUNCATE is visible to transactions that began before
        // it.
        states.clear();
    }
    let (began, progress, clock) = (Instant::now(), plan.start(), EventClock::default());
    let nemesis = run_nemesis(&clock, tables, target, plan, &progress);
    let (ended, fault_log) =
        tokio::join!(run_streams(&context, streams, states, plan, &progress), nemesis);
    let (fault_log, seconds) = (fault_log?, began.elapsed().as_secs_f64());
    ended?;
    if let Target::Cluster(cluster) = target {
        cluster.crashes().into_iter().for_each(|crash| verdict.find(crash));
    }
    Ok(build_report(&context, plan, seconds, fault_log, verdict))
}

/// Runs the streams until the run is over or an anomaly is found.
async fn run_streams(
    context: &Arc<RunContext>,
    streams: Vec<Stream>,
    states: Vec<Arc<StateHistory>>,
    plan: &Plan,
    progress: &RunProgress,
) -> Result<()> {
    let mut running = JoinSet::new();
    for stream in streams {
        running.spawn(stream.run());
    }
    for (n, states) in (0..).zip(states) {
        running.spawn(stream::observe(Arc::clone(context), states, plan.seed.wrapping_add(n)));
    }
    let is_conclusive = || {
        let counters = context.counters.lock();
        let kinds = kinds(&counters).values().all(|committed| *committed);
        kinds && counters.ended >= plan.min_calls / CALLS_PER_TRANSACTION
    };
    let over = progress.wait_until_over(is_conclusive);
    tokio::pin!(over);
    loop {
        tokio::select! {
            () = &mut over, if !context.is_over() => context.stop.store(true, Ordering::Release),
            joined = running.join_next() => match joined {
                Some(stream) => stream.context("a stream")?,
                None => break,
            },
        }
    }
    progress.ended.store(true, Ordering::Release);
    Ok(())
}

/// Returns each kind of statement, and whether a transaction with one committed.
fn kinds(counters: &Counters) -> BTreeMap<String, bool> {
    let kind = |kind: &&'static str| ((*kind).to_owned(), counters.kinds.contains(kind));
    statement::KINDS.iter().map(kind).collect()
}

fn build_report(
    context: &RunContext,
    plan: &Plan,
    seconds: f64,
    fault_log: FaultLog,
    mut verdict: Verdict,
) -> RunReport {
    let counters = std::mem::take(&mut *context.counters.lock());
    let findings = std::mem::take(&mut *context.findings.lock());
    let mut history = None;
    for (finding, log) in &findings {
        verdict.find(finding);
        if !log.is_empty() {
            history = save_history(plan, log);
        }
    }
    let calls = report::CallCounts {
        attempted: counters.ended + counters.failed + counters.unknown,
        ok: counters.ended,
        fail: counters.failed,
        info: counters.unknown,
    };
    // Each fault may leave one call of every stream with an unknown outcome, which is expected.
    let interrupted = STREAMS as u64 * fault_log.done.values().sum::<u64>();
    if let Some(why) = inconclusive_reason(
        calls,
        plan.min_calls / CALLS_PER_TRANSACTION,
        interrupted,
        &kinds(&counters),
    ) {
        verdict.unknown(why);
    }
    if !plan.nemesis.is_none() && fault_log.done.is_empty() {
        verdict.unknown(format!("no fault took effect: {:?}", fault_log.refused));
    }
    verdict.note(format!(
        "{} statements, {} commits of {} MiB, {} rows compared, {} concurrent reads, {} \
         transaction retries, {} splits",
        counters.statements,
        counters.committed,
        counters.bytes >> 20,
        counters.rows_compared,
        counters.observations,
        counters.restarts,
        counters.splits
    ));
    RunReport {
        workload: NAME.to_owned(),
        nemesis: plan.nemesis.to_string(),
        seconds,
        calls,
        ok_during_faults: 0,
        faults: fault_log.done,
        refused: fault_log.refused,
        failures: report::reasons_of(counters.failures.iter().map(String::as_str)),
        verdict: verdict_name(&verdict).to_owned(),
        findings: verdict.findings,
        notes: verdict.notes,
        checker_ms: 0,
        seed: plan.seed,
        history,
    }
}

/// Saves the statements that ran on a table with an anomaly, and returns the file's path.
fn save_history(plan: &Plan, log: &[String]) -> Option<String> {
    let path = plan.history_dir.join(format!("{NAME}-{}-{}.sql", plan.nemesis, plan.seed));
    std::fs::create_dir_all(&plan.history_dir).ok()?;
    std::fs::write(&path, log.join("\n")).ok()?;
    Some(path.display().to_string())
}

#[cfg(test)]
mod tests {
    use super::compare::{ActualRow, differences};
    use super::generate::Generator;
    use super::model::Table;
    use super::statement::Keys;

    /// Simulates a database that drops a transaction's writes beyond `most` bytes, and returns its
    /// rows.
    fn lossy_commit(before: &Table, after: &Table, most: usize) -> Vec<ActualRow> {
        let mut rows = before.rows().clone();
        rows.retain(|k, _| after.rows().contains_key(k));
        let mut written = 0;
        for (k, row) in after.rows().iter().filter(|(k, row)| before.rows().get(k) != Some(row)) {
            written += row.v.len();
            if written <= most {
                rows.insert(*k, row.clone());
            }
        }
        let seen = rows.into_iter().map(|(k, row)| {
            let (t, v) = (Keys::Long.text(k), row.v.to_string());
            ActualRow { k, t, n: row.n, v }
        });
        seen.collect()
    }

    /// Counts the transactions, of 200, after which such a lossy database differs from the model.
    fn count_detected_losses(most: usize) -> usize {
        let (mut generator, mut table) = (Generator::new(5, Keys::Long, true), Table::default());
        let mut found = 0;
        for _ in 0..200 {
            let after = generator.next(&table).after;
            let seen = lossy_commit(&table, &after, most);
            found += usize::from(differences(&after, Keys::Long, &seen).is_some());
            table = after;
        }
        found
    }

    #[test]
    fn a_database_that_loses_the_end_of_large_transactions_is_rejected() {
        assert_eq!(count_detected_losses(usize::MAX), 0);
        assert!(count_detected_losses(4 << 20) > 5);
    }
}
