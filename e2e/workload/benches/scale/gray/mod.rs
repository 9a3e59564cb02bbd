//! The effect of each gray failure on the clients of the healthy nodes, when the faulty node has
//! all leases.

mod clients;

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use anyhow::{Context as _, Result, bail, ensure};
use clap::ValueEnum as _;
use crdb_proto::admin::Liveness;
use crdb_testkit::Timeout;
use crdb_workload::cluster::{Cluster, ClusterOptions};
use crdb_workload::gray::GrayFault;
use crdb_workload::nemesis::relocate;
use crdb_workload::process::Node;
use tokio::time::{Instant, sleep, timeout};

use self::clients::PacedClient;

const FAULT_TIME: Duration = Duration::from_secs(20);
/// The time into a fault from which the p99 should be at most twice the usual one.
const RECOVERY_AIM: Duration = Duration::from_secs(8);
const GAP_AIM: Duration = Duration::from_millis(1500);
const STATUS_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Suite gray-failures")]
pub(crate) struct GrayOptions {
    /// Run only these faults
    #[arg(long, value_delimiter = ',')]
    faults: Vec<GrayFault>,
    /// Number of nodes
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(3..))]
    cluster_size: u8,
    /// Packet loss on all links, before and during each fault
    #[arg(long, default_value_t = 0, value_parser = clap::value_parser!(u8).range(..=10))]
    loss_percent: u8,
    /// Save the nodes' logs and the time of each insert in this directory
    #[arg(long, value_name = "DIR")]
    logs: Option<PathBuf>,
}

pub(crate) async fn run(options: &GrayOptions) -> Result<()> {
    let GrayOptions { faults, cluster_size, loss_percent, .. } = options;
    println!("{cluster_size} nodes, {loss_percent} % loss; ms at the worst healthy gateway\n");
    println!(
        "| fault | usual p99 | longest gap | errors | p99 from 8 to 20 s | aim | leases at 20 s \
         | status at 20 s | inserts, none lost |\n|{}",
        "---|".repeat(9)
    );
    for fault in if faults.is_empty() { GrayFault::value_variants() } else { faults.as_slice() } {
        println!("{}", Box::pin(measure(*fault, options)).await.context(fault.name())?);
    }
    Ok(())
}

/// Gives the first node of a new cluster the fault, and returns the table's row.
async fn measure(fault: GrayFault, options: &GrayOptions) -> Result<String> {
    let size = usize::from(options.cluster_size);
    let (spares, disk_faults) = (size - 3, fault.needs_disks());
    let start = ClusterOptions { spares, disk_faults, ..ClusterOptions::default() };
    let mut cluster = Cluster::start(&start).await?;
    let [victim, .., observer] = cluster.nodes() else { bail!("there are too few nodes") };
    let id = victim.status().await?.answered_by;
    victim.execute_retrying(clients::CREATE).await?;
    for from in 0..size {
        (0..size).for_each(|to| cluster.links().lose(from, to, options.loss_percent));
    }
    let clients = Vec::from_iter(cluster.nodes().iter().map(PacedClient::start));
    take_leases(victim, id).await?;
    let before = wait(FAULT_TIME.saturating_sub(RECOVERY_AIM)).await;
    // The allocator may have moved some meanwhile.
    take_leases(victim, id).await?;
    let observe = async {
        (wait(FAULT_TIME).await, cell(leases(observer)).await, cell(status(observer)).await)
    };
    let (during, leases, status) = Box::pin(fault.during(&cluster, 0, observe)).await?;
    if let Some(dir) = &options.logs {
        save_logs(&dir.join(fault.name()), &cluster, &clients, &during)?;
    }
    let figures = figures(clients.get(1..).unwrap_or_default(), &before, &during);
    let mut inserts = 0;
    for client in clients {
        inserts += client.stop_and_check(observer).await?;
    }
    let crashes = cluster.crashes();
    ensure!(crashes.is_empty(), "{}", crashes.join("\n"));
    Ok(format!("| {} of n{id} | {figures} | {leases} | {status} | {inserts} |", fault.name()))
}

/// Sleeps, and returns that period.
async fn wait(time: Duration) -> Range<Instant> {
    let start = Instant::now();
    sleep(time).await;
    start..start + time
}

/// Returns the cells from the usual p99 to the aim.
fn figures(healthy: &[PacedClient], before: &Range<Instant>, during: &Range<Instant>) -> String {
    let p99 =
        |period: &Range<Instant>| healthy.iter().map(|it| it.p99(period)).max().unwrap_or_default();
    let (usual, late) = (p99(before), p99(&(during.start + RECOVERY_AIM..during.end)));
    let gap = healthy.iter().map(|it| it.longest_gap(during)).max().unwrap_or_default();
    let errors = counts(healthy.iter().flat_map(|it| it.inserts(during)).filter_map(|it| it.error));
    let aim = if gap <= GAP_AIM && late <= usual * 2 { "met" } else { "missed" };
    let [usual, gap, late] = [usual, gap, late].map(|it| it.as_secs_f64() * 1e3);
    format!("{usual:.1} | {gap:.0} | {errors} | {late:.1} | {aim}")
}

/// Lists each distinct name with its count.
fn counts(names: impl Iterator<Item = String>) -> String {
    let mut counts = BTreeMap::<String, u32>::new();
    names.for_each(|name| *counts.entry(name).or_default() += 1);
    let counts = Vec::from_iter(counts.iter().map(|(name, count)| format!("{name}: {count}")));
    if counts.is_empty() { "none".to_owned() } else { counts.join(", ") }
}

/// Moves all leases to `node`, after a replica where it has none.
async fn take_leases(node: &Node, id: u32) -> Result<()> {
    let client = node.connect().await?;
    let elsewhere = format!(
        "SELECT range_id, lease_holder, {id} = ANY (voting_replicas)
         FROM [SHOW CLUSTER RANGES WITH DETAILS] WHERE lease_holder IS DISTINCT FROM {id}"
    );
    let has_all = async || {
        let ranges = client.query(&elsewhere, &[]).await?;
        for row in &ranges {
            let (range, holder): (i64, i64) = (row.try_get(0)?, row.try_get(1)?);
            if !row.try_get::<_, bool>(2)? {
                let sql = format!("ALTER RANGE {range} RELOCATE VOTERS FROM {holder} TO {id}");
                client.batch_execute(&sql).await?;
            }
            relocate(node.port, &range.to_string(), usize::try_from(id)?).await?;
        }
        ensure!(ranges.is_empty(), "{} are elsewhere", ranges.len());
        Ok(())
    };
    Ok(Timeout::Short.poll(format!("n{id} has all leases")).until_async(has_all).await?)
}

/// Returns the result of a request that the fault may break, or else the reason.
async fn cell(request: impl Future<Output = Result<String>>) -> String {
    let result = timeout(STATUS_TIMEOUT, request).await.context("no answer");
    result.and_then(|it| it).unwrap_or_else(|error| format!("{error:#}"))
}

async fn leases(node: &Node) -> Result<String> {
    let sql = "SELECT coalesce('n' || lease_holder::STRING, 'unknown')
               FROM [SHOW CLUSTER RANGES WITH DETAILS]";
    let rows = node.try_connect().await?.query(sql, &[]).await?;
    Ok(counts(rows.iter().map(|row| row.get(0))))
}

/// Returns the problems of nodes and links in the cluster's status.
async fn status(node: &Node) -> Result<String> {
    let mut problems = Vec::new();
    for node in node.status().await?.nodes {
        let id = node.descriptor.as_ref().context("a node has no descriptor")?.node_id;
        if node.liveness() != Liveness::Live {
            problems.push(format!("n{id} {:?}", node.liveness()));
        }
        if node.disk_stalling {
            problems.push(format!("n{id} disk stalls"));
        }
        if let Some(it) = node.slowness {
            let (cause, own, peers) = (it.cause(), it.own_millis, it.peers_millis);
            problems.push(format!("n{id} slow ({cause:?}, {own} ms against {peers})"));
        }
        for it in node.link_faults {
            let state = if it.broken { "broken" } else { "slow" };
            let relay = if it.relay == 0 { "none".to_owned() } else { format!("n{}", it.relay) };
            problems.push(format!("n{id} to n{} {state} (relay {relay})", it.peer));
        }
    }
    Ok(if problems.is_empty() { "healthy".to_owned() } else { problems.join("; ") })
}

fn save_logs(
    dir: &Path,
    cluster: &Cluster,
    clients: &[PacedClient],
    during: &Range<Instant>,
) -> Result<()> {
    fs::create_dir_all(dir)?;
    let start = UNIX_EPOCH.elapsed()?.saturating_sub(during.start.elapsed()).as_secs_f64();
    for (n, (node, client)) in (1..).zip(cluster.nodes().iter().zip(clients)) {
        let mut text = format!("# ms since the fault at Unix time {start:.3}, latency, error\n");
        for insert in client.inserts(during) {
            let began = insert.began.duration_since(during.start).as_millis();
            let latency = insert.latency(during.end).as_millis();
            writeln!(text, "{began}\t{latency}\t{}", insert.error.unwrap_or_default())?;
        }
        fs::write(dir.join(format!("node{n}.tsv")), text)?;
        fs::write(dir.join(format!("node{n}.log")), node.log())?;
    }
    Ok(())
}
