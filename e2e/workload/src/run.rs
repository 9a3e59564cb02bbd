//! Runs one workload under one nemesis, and checks its history.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use anyhow::{Context as _, Result};
use tokio::time::Instant;

use crate::plan::Plan;
use crate::progress::RunProgress;
use crate::target::{Target, configure_layout, run_nemesis};

use crate::driver::{Clients, Driver};
use crate::history::{Call, to_json_lines};
use crate::nemesis::FaultLog;
use crate::oracle;

use crate::report::{CallCounts, RunReport, inconclusive_reason, kinds, reasons, verdict_name};
use crate::session::Isolation;
use crate::verdict::{Validity, Verdict};
use crate::workload::Workload;
use crate::workloads::as_of::AsOf;
use crate::workloads::bank::Bank;
use crate::workloads::comments::Comments;
use crate::workloads::constraints::Constraints;
use crate::workloads::g2::G2;
use crate::workloads::list_append::ListAppend;
use crate::workloads::long_fork::LongFork;
use crate::workloads::monotonic::Monotonic;
use crate::workloads::register::{GlobalRegister, Register};
use crate::workloads::sequential::Sequential;
use crate::workloads::sets::Sets;

/// The names of all workloads.
pub const NAMES: [&str; 13] = [
    Bank::NAME,
    Sets::NAME,
    Register::NAME,
    GlobalRegister::NAME,
    Monotonic::NAME,
    Sequential::NAME,
    Comments::NAME,
    LongFork::NAME,
    G2::NAME,
    AsOf::NAME,
    ListAppend::NAME,
    Constraints::NAME,
    oracle::NAME,
];

/// Whether a workload's guarantee holds at an isolation level.
#[must_use]
pub fn holds_at(name: &str, isolation: Isolation) -> bool {
    match name {
        Bank::NAME => Bank::holds_at(isolation),
        Sets::NAME => Sets::holds_at(isolation),
        Register::NAME | GlobalRegister::NAME => Register::holds_at(isolation),
        Monotonic::NAME => Monotonic::holds_at(isolation),
        Sequential::NAME => Sequential::holds_at(isolation),
        Comments::NAME => Comments::holds_at(isolation),
        LongFork::NAME => LongFork::holds_at(isolation),
        G2::NAME => G2::holds_at(isolation),
        AsOf::NAME => AsOf::holds_at(isolation),
        ListAppend::NAME => ListAppend::holds_at(isolation),
        Constraints::NAME => Constraints::holds_at(isolation),
        // The oracle chooses a level for each transaction.
        name => name == oracle::NAME,
    }
}

/// Chooses by `seed` an isolation level at which the workload's guarantee holds.
#[must_use]
pub fn random_isolation(name: &str, seed: u64) -> Isolation {
    if seed / 2 % 2 == 1 && holds_at(name, Isolation::ReadCommitted) {
        Isolation::ReadCommitted
    } else {
        Isolation::Serializable
    }
}

/// Runs the workload called `name`.
///
/// # Errors
///
/// The database could not be set up or did not recover. An anomaly is reported in the verdict, not
/// as an error.
pub async fn run(name: &str, target: &mut Target, plan: &Plan) -> Result<RunReport> {
    match name {
        Bank::NAME => run_one::<Bank>(target, plan).await,
        Sets::NAME => run_one::<Sets>(target, plan).await,
        Register::NAME => run_one::<Register>(target, plan).await,
        GlobalRegister::NAME => run_one::<GlobalRegister>(target, plan).await,
        Monotonic::NAME => run_one::<Monotonic>(target, plan).await,
        Sequential::NAME => run_one::<Sequential>(target, plan).await,
        Comments::NAME => run_one::<Comments>(target, plan).await,
        LongFork::NAME => run_one::<LongFork>(target, plan).await,
        G2::NAME => run_one::<G2>(target, plan).await,
        AsOf::NAME => run_one::<AsOf>(target, plan).await,
        ListAppend::NAME => run_one::<ListAppend>(target, plan).await,
        Constraints::NAME => run_one::<Constraints>(target, plan).await,
        oracle::NAME => oracle::run(target, plan).await,
        _ => anyhow::bail!("there is no workload {name}: there are {}", NAMES.join(", ")),
    }
}

async fn run_one<W: Workload>(target: &mut Target, plan: &Plan) -> Result<RunReport> {
    let clients = Clients {
        ports: target.ports(),
        login: target.login(plan.isolation),
        count: plan.clients,
        call_timeout: W::CALL_TIMEOUT,
        isolation: plan.isolation,
        seed: plan.seed,
    };
    // A cluster may serve several runs, so each gets its own tables.
    let prefix = format!("r{}_{}_", std::process::id(), plan.seed);
    let driver = Driver::new(W::new(&prefix), clients);
    driver.set_up().await.with_context(|| format!("set up {}", W::NAME))?;
    let mut verdict = Verdict::valid();
    verdict.note(format!("transactions are {}", plan.isolation.sql()));
    let tables = driver.workload.tables();
    if let Target::Cluster(cluster) = target {
        verdict.note(configure_layout(cluster, &tables, plan.seed).await?);
    }
    let began = Instant::now();
    let progress = plan.start();
    let nemesis = run_nemesis(&driver.clock, tables, target, plan, &progress);
    let (calls, fault_log) = tokio::join!(run_clients(&driver, plan, &progress), nemesis);
    let (mut calls, fault_log) = (calls?, fault_log?);
    let seconds = began.elapsed().as_secs_f64();
    match driver.final_reads().await {
        Ok(last) => calls.extend(last),
        Err(error) => verdict.unknown(format!("{error:#}")),
    }
    if let Target::Cluster(cluster) = target {
        cluster.crashes().into_iter().for_each(|crash| verdict.find(crash));
    }
    Ok(build_report(&driver.workload, plan, seconds, &calls, &fault_log, verdict))
}

/// Runs the clients until the run is over or they have made enough calls.
async fn run_clients<W: Workload>(
    driver: &Arc<Driver<W>>,
    plan: &Plan,
    progress: &RunProgress,
) -> Result<Vec<Call<W::Op>>> {
    let mut running = driver.start(plan.max_calls);
    let mut calls = Vec::new();
    let mut stopped = false;
    let over = progress.wait_until_over(|| driver.stop_if_conclusive(plan.min_calls));
    tokio::pin!(over);
    loop {
        tokio::select! {
            () = &mut over, if !stopped => {
                driver.stop();
                stopped = true;
            }
            joined = running.join_next() => match joined {
                Some(client) => calls.extend(client.context("a client")?),
                None => break,
            },
        }
    }
    progress.ended.store(true, Ordering::Release);
    Ok(calls)
}

/// Checks a history and builds the report.
fn build_report<W: Workload>(
    workload: &W,
    plan: &Plan,
    seconds: f64,
    calls: &[Call<W::Op>],
    fault_log: &FaultLog,
    before: Verdict,
) -> RunReport {
    let began = Instant::now();
    let mut verdict = workload.check(calls);
    verdict.notes.splice(0..0, before.notes);
    let checker_ms = began.elapsed().as_millis();
    let counts = CallCounts::of(calls);
    match before.validity {
        Validity::Valid => {}
        Validity::Invalid => before.findings.iter().for_each(|finding| verdict.find(finding)),
        Validity::Unknown => before.findings.iter().for_each(|finding| verdict.unknown(finding)),
    }
    let interrupted = plan.clients as u64 * fault_log.done.values().sum::<u64>();
    if let Some(why) = inconclusive_reason(counts, plan.min_calls, interrupted, &kinds(calls)) {
        verdict.unknown(why);
    }
    if !plan.nemesis.is_none() && fault_log.done.is_empty() {
        verdict.unknown(format!("no fault took effect: {:?}", fault_log.refused));
    }
    if plan.nemesis.is_upgrade() {
        // Conflicts are the workload's own. A node that stops tells its clients with 57P01.
        let expected = [&["40001", "40P01", "57P01"], W::OWN_ERRORS].concat();
        let is_expected = |why: &str| expected.iter().any(|prefix| why.starts_with(prefix));
        for (why, n) in reasons(calls).into_iter().filter(|(why, _)| !is_expected(why)) {
            verdict.find(format!("{n} calls failed during the upgrade: {why}"));
        }
    }
    let during = |call: &&Call<W::Op>| {
        let within = |(from, to): &(u64, u64)| *from < call.completed && call.completed < *to;
        call.is_ok() && fault_log.spans.iter().any(within)
    };
    let history =
        if verdict.is_valid() { None } else { save_history(plan, W::NAME, calls, fault_log) };
    RunReport {
        workload: W::NAME.to_owned(),
        nemesis: plan.nemesis.to_string(),
        seconds,
        calls: counts,
        ok_during_faults: calls.iter().filter(during).count() as u64,
        faults: fault_log.done.clone(),
        refused: fault_log.refused.clone(),
        failures: reasons(calls),
        verdict: verdict_name(&verdict).to_owned(),
        findings: verdict.findings,
        notes: verdict.notes,
        checker_ms,
        seed: plan.seed,
        history,
    }
}

/// Saves the history of a run that is not valid, and returns the file's path.
fn save_history<O: serde::Serialize>(
    plan: &Plan,
    name: &str,
    calls: &[Call<O>],
    fault_log: &FaultLog,
) -> Option<String> {
    let path = plan.history_dir.join(format!("{name}-{}-{}.jsonl", plan.nemesis, plan.seed));
    std::fs::create_dir_all(&plan.history_dir).ok()?;
    std::fs::write(&path, to_json_lines(calls, &fault_log.log)).ok()?;
    Some(path.display().to_string())
}
