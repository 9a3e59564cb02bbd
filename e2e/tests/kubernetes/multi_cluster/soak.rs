//! Runs the [`STEPS`] on three Kubernetes clusters, with a checked writer at each site.
//!
//! Invariants:
//! 1. Every row that any step has acknowledged exists after each later step.
//! 2. At most one node is stopped on purpose.
//! 3. A planned step fails no statement, except with 57P01.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use crdb_kind::cache::Cache;
use crdb_kind::{Host, Progress, Site, Sites};

use super::site::SiteHandle;
use super::steps::{Fault, STEPS, Step, create_database, handle, handles, install};
use super::stops::StopWatcher;
use crate::fixture::{environment, note, step};
use crate::sql::{ADMIN_SHUTDOWN, WriteOutcomes, Writer};

/// The variable with the step at which a run continues on the database of a failed one.
const FIRST_STEP_VARIABLE: &str = "CRDB_E2E_FIRST_STEP";
/// The pause between a writer's inserts, and so the resolution of the gaps.
const INSERT_INTERVAL: Duration = Duration::from_millis(100);
/// The rows that each writer inserts before and after a step.
const MARGIN_ROWS: u64 = 20;

#[test]
#[ignore = "needs three Kubernetes clusters: cargo xtask soak multi-cluster"]
fn a_database_on_three_clusters_survives_day_two_and_the_loss_of_a_site() -> Result<()> {
    let first = std::env::var(FIRST_STEP_VARIABLE).map_or(Some(1), |it| it.parse::<usize>().ok());
    let first = first.filter(|first| (1..=STEPS.len()).contains(first));
    let first =
        first.with_context(|| format!("{FIRST_STEP_VARIABLE} must be 1 to {}", STEPS.len()))?;
    let kubeconfig = environment()?.kubeconfig;
    let sites = Sites::of_tests(&Host::find(&Cache::open()?, &Progress::new())?);
    ensure!(kubeconfig == sites.kubeconfig(), "run this by `cargo xtask soak multi-cluster`");
    run(&sites, first).inspect_err(|error| {
        eprintln!("{error:#}");
        let existing = sites.existing().and_then(|existing| handles(&existing));
        existing.iter().flatten().for_each(SiteHandle::print_diagnostics);
    })
}

fn run(sites: &Sites, first: usize) -> Result<()> {
    sites.up()?;
    for site in Site::ALL {
        step(&format!("install the operator in {}", site.name()), || install(sites, site))?;
    }
    if first == 1 {
        step("an ordinary cluster starts in us", create_database)?;
    }
    let (mut history, mut failures) = (Vec::new(), Vec::new());
    for (number, next) in (1..).zip(&STEPS).skip(first - 1) {
        let failed = under_load(sites, number, next, &mut history)
            .with_context(|| format!("to continue here, set {FIRST_STEP_VARIABLE}={number}"))?;
        failures.extend(failed);
    }
    // The site that came back empty serves writes, and all rows of the others.
    let last = Step::planned("all sites serve", &Site::ALL, |_| Ok(()));
    failures.extend(under_load(sites, STEPS.len() + 1, &last, &mut history)?);
    ensure!(failures.is_empty(), "planned steps failed statements: {}", failures.join("; "));
    Ok(())
}

/// Runs a step, reports what its clients saw, and checks the invariants. Violations of the third
/// are returned, because the later steps are still valid after them.
fn under_load(
    sites: &Sites,
    number: usize,
    next: &Step,
    history: &mut Vec<WriteOutcomes>,
) -> Result<Vec<String>> {
    let mut writers = Vec::new();
    for &site in next.clients {
        let table = format!("step_{number}_{}", site.name());
        writers.push((site, Writer::start_at(handle(site)?.endpoint()?, &table, INSERT_INTERVAL)?));
    }
    writers.iter().try_for_each(|(_, writer)| writer.wait_for_rows(MARGIN_ROWS))?;
    let watcher = StopWatcher::start(&handles(&sites.existing()?)?)?;
    let survives = |site: Site| next.fault != Some(Fault::Destroyed(site));
    let outcome = step(&format!("step {number}: {}", next.title), || (next.action)(sites));
    let outcome = outcome.and_then(|()| {
        let mut surviving = writers.iter().filter(|(site, _)| survives(*site));
        surviving.try_for_each(|(_, writer)| writer.wait_for_rows(MARGIN_ROWS))
    });
    let mut failures = Vec::new();
    for (site, writer) in writers {
        let written = writer.stop()?;
        note(&format!("step {number}: {}", report(site, next.fault, &written)));
        if next.fault.is_none() && written.failures.keys().any(|code| code != ADMIN_SHUTDOWN) {
            let WriteOutcomes { failures: codes, last_error, .. } = &written;
            failures
                .push(format!("step {number}, {}: {codes:?}, last {last_error:?}", site.name()));
        }
        history.push(written);
    }
    outcome?;
    let reader = next.clients.iter().copied().find(|site| survives(*site)).context("no client")?;
    let (reader, mut lost) = (handle(reader)?.endpoint()?, 0);
    for written in history.iter() {
        lost += written.lost_rows(&reader)?.len();
    }
    let total: usize = history.iter().map(|written| written.acknowledged.len()).sum();
    note(&format!("step {number}: {lost} of {total} rows lost"));
    ensure!(lost == 0, "{lost} acknowledged rows are lost");
    note(&format!("step {number}: nodes stopped in turn: {:?}", watcher.finish()?));
    Ok(failures)
}

fn report(site: Site, fault: Option<Fault>, written: &WriteOutcomes) -> String {
    let gap = match fault {
        Some(Fault::Destroyed(victim)) if victim == site => "destroyed".to_owned(),
        Some(Fault::CutOff(victim)) if victim == site => format!("cut off for {:.2?}", written.gap),
        _ => format!(
            "longest gap {:.2?}, slowest insert {:.2?}, slowest login {:.2?}",
            written.gap, written.slowest_insert, written.slowest_login
        ),
    };
    format!(
        "{}: {gap}, {} rows, failed statements {:?}, {} failed connections",
        site.name(),
        written.acknowledged.len(),
        written.failures,
        written.failed_connections
    )
}
