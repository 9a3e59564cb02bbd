//! A region that is cut off, under checked workloads on both sides.
//!
//! ```text
//! cut ─ DDL and a REVOKE outside ─ a node inside is killed ─ both sides serve ─ heal ─ check
//! ```

use std::fmt::Write as _;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use crdb_testkit::Timeout;
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::driver::{Clients, Driver};
use crate::history::Call;
use crate::regions::{DATABASE, REGIONS, RegionCluster, nodes_of};
use crate::report::{CallCounts, reasons};
use crate::session::Isolation;
use crate::workload::Workload;
use crate::workloads::list_append::ListAppend;

/// The indexes of the primary region and of the one that is cut off.
const OUTSIDE: usize = 0;
const INSIDE: usize = 2;
/// The transactions that each side must commit in each phase.
const PHASE_CALLS: u64 = 50;
/// The limit on the transactions of one side, whose history is kept in memory.
const CALLS_MAX: u64 = 2_000_000;

/// A read of another region's row that needs no other region.
const STALE_READ: &str =
    "SELECT id FROM notes AS OF SYSTEM TIME with_max_staleness('1h', true) WHERE id = 1";

/// The clients of one region, on a table of that region.
struct Side {
    region: &'static str,
    table: String,
    driver: Arc<Driver<ListAppend>>,
    clients: JoinSet<Vec<Call<<ListAppend as Workload>::Op>>>,
}

impl Side {
    async fn new(cluster: &RegionCluster, index: usize, seed: u64) -> Result<Self> {
        let region = *REGIONS.get(index).context("there is no such region")?;
        let clients = Clients {
            ports: cluster.0.ports().get(nodes_of(index)).unwrap_or_default().to_vec(),
            login: format!("user=root dbname={DATABASE}"),
            count: 3,
            call_timeout: ListAppend::CALL_TIMEOUT,
            isolation: Isolation::Serializable,
            seed,
        };
        let driver = Driver::new(ListAppend::new(&format!("{region}_")), clients);
        driver.set_up().await?;
        let mut tables = Vec::from_iter(driver.workload.tables().into_iter().map(|it| it.name));
        let place = |it| format!("ALTER TABLE {it} SET LOCALITY REGIONAL BY TABLE IN {region}");
        driver.clients.set_up(&Vec::from_iter(tables.iter().map(place))).await?;
        let table = tables.pop().context("the workload has no table")?;
        Ok(Self { region, table, driver, clients: JoinSet::new() })
    }

    /// Waits until the clients have committed [`PHASE_CALLS`] more transactions.
    async fn wait_for_progress(&self, phase: &str) -> Result<()> {
        let wanted = self.driver.succeeded() + PHASE_CALLS;
        let poll = Timeout::Medium.poll(format!("{} serves {phase}", self.region));
        while self.driver.succeeded() < wanted {
            poll.retry(self.driver.succeeded()).await?;
        }
        Ok(())
    }

    /// Stops the clients, checks their history, and describes it.
    async fn check(mut self, served: u64) -> Result<String> {
        self.driver.stop();
        let mut calls = Vec::new();
        while let Some(client) = self.clients.join_next().await {
            calls.extend(client?);
        }
        calls.extend(self.driver.final_reads().await?);
        let verdict = self.driver.workload.check(&calls);
        ensure!(verdict.is_valid(), "{}: {:?}", self.region, verdict.findings);
        Ok(format!(
            "{}: {served} transactions during the cut; serializable; {:?}; failures {:?}",
            self.region,
            CallCounts::of(&calls),
            reasons(&calls)
        ))
    }
}

/// Cuts a region off for at least `duration`, and returns a report.
///
/// # Errors
///
/// A side stops serving, or its history is not serializable.
pub async fn run(cluster: &mut RegionCluster, duration: Duration, seed: u64) -> Result<String> {
    let outside = cluster.connect(OUTSIDE).await?;
    for statement in [
        "SET CLUSTER SETTING server.isolated_region.max_duration = '1h'",
        "CREATE TABLE notes (id INT PRIMARY KEY) LOCALITY REGIONAL BY ROW",
        "INSERT INTO notes (id, crdb_region) VALUES (1, 'east'), (2, 'europe')",
        "CREATE TABLE visits (id UUID PRIMARY KEY DEFAULT gen_random_uuid(), name TEXT, \
         token UUID UNIQUE DEFAULT gen_random_uuid(), UNIQUE (crdb_region, name)) \
         LOCALITY REGIONAL BY ROW",
        "CREATE USER reader",
        "GRANT SELECT ON notes TO reader",
    ] {
        outside.batch_execute(statement).await.context(statement)?;
    }
    let mut sides =
        [Side::new(cluster, OUTSIDE, seed).await?, Side::new(cluster, INSIDE, seed).await?];
    cluster.wait_for_placement().await?;
    wait_for_permission(cluster).await?;
    let inside = cluster.connect(INSIDE).await?;
    let has_row = async || read_stale_row(&inside).await;
    Timeout::Medium.poll("a stale read finds the row").until_async(has_row).await?;
    sides.iter_mut().for_each(|it| it.clients = it.driver.start(CALLS_MAX));
    wait_for_progress(&sides, "before the cut").await?;

    cluster.isolate(INSIDE);
    let (began, before) = (Instant::now(), sides.each_ref().map(|it| it.driver.succeeded()));
    let mut report = String::new();
    for statement in [
        "CREATE TABLE added (id INT PRIMARY KEY)".to_owned(),
        format!("ALTER TABLE {} ADD COLUMN extra INT", sides[0].table),
        "REVOKE SELECT ON notes FROM reader".to_owned(),
    ] {
        let started = Instant::now();
        outside.batch_execute(&statement).await.context(statement.clone())?;
        writeln!(report, "{statement}: {:.1?}", started.elapsed())?;
    }
    wait_for_progress(&sides, "after the DDL").await?;
    check_new_connection(cluster).await?;
    let killed = nodes_of(INSIDE).end - 1;
    cluster.0.kill(killed)?;
    while {
        wait_for_progress(&sides, "without one of the nodes").await?;
        began.elapsed() < duration
    } {}
    let served = [0, 1].map(|at| Some(sides.get(at)?.driver.succeeded() - before.get(at)?));
    writeln!(report, "the cut lasted {:.0?}", began.elapsed())?;

    cluster.0.links().heal();
    cluster.0.start_node(killed)?;
    wait_for_progress(&sides, "after the cut").await?;
    wait_for_revocation(cluster).await?;
    for (side, served) in sides.into_iter().zip(served) {
        writeln!(report, "{}", side.check(served.unwrap_or_default()).await?)?;
    }
    let crashes = cluster.0.crashes();
    ensure!(crashes.is_empty(), "{}", crashes.join("\n"));
    Ok(report)
}

async fn wait_for_progress(sides: &[Side], phase: &str) -> Result<()> {
    for side in sides {
        side.wait_for_progress(phase).await?;
    }
    Ok(())
}

/// Waits until the liveness record of every node allows its isolation.
pub async fn wait_for_permission(cluster: &RegionCluster) -> Result<()> {
    let query = "SELECT min(expiration) FROM crdb_internal.gossip_liveness";
    // A heartbeat that was in flight may predate the setting.
    for _ in 0..2 {
        let gateway = cluster.gateway(OUTSIDE)?;
        let newest = gateway.query_value(&query.replace("min", "max")).await?;
        let poll = Timeout::Medium.poll("every node has sent a heartbeat");
        while gateway.query_value(query).await? <= newest {
            poll.retry(&newest).await?;
        }
    }
    Ok(())
}

async fn read_stale_row(client: &tokio_postgres::Client) -> Result<()> {
    ensure!(client.query(STALE_READ, &[]).await?.len() == 1, "{STALE_READ} finds no row");
    Ok(())
}

/// Checks that a new session reads the region's own rows, and is told what others would need.
async fn check_new_connection(cluster: &RegionCluster) -> Result<()> {
    let inside = cluster.connect(INSIDE).await?;
    ensure!(inside.query("SELECT id FROM notes WHERE id = 2", &[]).await?.len() == 1);
    inside.batch_execute("INSERT INTO notes VALUES (2) ON CONFLICT DO NOTHING").await?;
    inside.batch_execute("INSERT INTO visits (name) VALUES ('inside')").await?;
    read_stale_row(&inside).await?;
    let error = inside.query("SELECT id FROM notes WHERE crdb_region = 'east'", &[]).await.err();
    let error = error.context("a row of another region was read")?;
    let message = error.as_db_error().map(|it| it.message()).unwrap_or_default();
    ensure!(message.contains("east"), "the error names no region: {error:?}");
    Ok(())
}

async fn wait_for_revocation(cluster: &RegionCluster) -> Result<()> {
    let inside = cluster.connect(INSIDE).await?;
    let query = "SELECT has_table_privilege('reader', 'notes', 'SELECT')";
    let poll = Timeout::Medium.poll("the REVOKE reaches the region");
    while inside.query_one(query, &[]).await?.try_get::<_, bool>(0)? {
        poll.retry("the privilege is still there").await?;
    }
    Ok(())
}
