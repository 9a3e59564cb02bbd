//! Restores to random times equal historical reads of the source, also after faults.

#![expect(clippy::print_stderr, reason = "the restored counts are shown with the test")]

use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use crdb_testkit::Timeout;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use tokio_postgres::Client;

use super::bank;
use super::gate::Gate;
use super::seaweed::{self, SECRET_KEY, Seaweed};
use crate::cluster::{TestCluster, rows, until};

const LIMITS: &str = "sql.range_max_bytes_min=1";
const NODE_ID: &str = "SELECT crdb_internal.node_id()";
const OUTAGE: Duration = Duration::from_secs(60);

/// The changes before each backup.
const CHANGES: [&[&str]; 6] = [
    &[],
    &["ALTER TABLE bank.accounts ADD COLUMN note TEXT DEFAULT 'new'", "DROP TABLE bank.rates"],
    &["TRUNCATE bank.transfers", "CREATE INDEX by_balance ON bank.accounts (balance)"],
    &[
        "CREATE TABLE bank.scans (id INT PRIMARY KEY, image TEXT)",
        "INSERT INTO bank.scans SELECT i, repeat(md5(i::TEXT), 30) FROM generate_series(1, 500) i",
        "ALTER TABLE bank.branches RENAME TO offices",
    ],
    &[
        "ALTER TABLE bank.accounts DROP COLUMN old",
        "CREATE TABLE bank.rates (id TEXT PRIMARY KEY)",
        "INSERT INTO bank.rates VALUES ('again')",
    ],
    &[
        "CREATE TABLE bank.late (id INT PRIMARY KEY)",
        "INSERT INTO bank.late VALUES (1)",
        "DELETE FROM bank.offices WHERE id = 1",
        "DROP TABLE bank.late",
    ],
];

/// A fault that strikes while a job's request for a data file is in flight.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    KillCoordinator,
    Split,
    Decommission,
    Outage,
}

/// The S3 server, and the gate through which nodes reach it.
struct Storage {
    server: Seaweed,
    gate: Gate,
}

impl Storage {
    /// Runs a detached statement to its end, with a fault.
    async fn run(
        &mut self,
        cluster: &mut TestCluster,
        sql: &str,
        fault: Option<Fault>,
    ) -> Result<()> {
        if fault.is_some() {
            self.gate.close();
        }
        let started = rows(&cluster.node(1)?.connect().await?, sql).await?;
        let job = started.first().context("no job id")?;
        if let Some(fault) = fault {
            let client = cluster.node(1)?.connect().await?;
            until("the job requests a data file", async || {
                ensure!(!has_succeeded(&client, job).await?, "the job has no data file");
                Ok(self.gate.is_holding().then_some(()))
            })
            .await?;
            self.strike(cluster, job, fault).await.with_context(|| format!("{fault:?}"))?;
            self.gate.open();
        }
        let client = cluster.node(1)?.connect().await?;
        let ended = async || Ok(has_succeeded(&client, job).await?.then_some(()));
        let ended = until("the job succeeds", ended).await;
        let shown = rows(&client, &format!("SHOW JOB {job}")).await?.concat();
        ensure!(!shown.contains(SECRET_KEY), "{shown}");
        ended.with_context(|| format!("{fault:?}: {shown}"))
    }

    async fn strike(&mut self, cluster: &mut TestCluster, job: &str, fault: Fault) -> Result<()> {
        let client = cluster.node(1)?.connect().await?;
        match fault {
            Fault::KillCoordinator => {
                let sql = format!("SELECT coordinator_id FROM [SHOW JOBS] WHERE job_id = {job}");
                let node = position_of(cluster, &rows(&client, &sql).await?.concat()).await?;
                cluster.node(node)?.kill();
                self.gate.open();
                // The job must finish without it.
                let client = cluster.node(if node == 1 { 2 } else { 1 })?.connect().await?;
                let adopted = async || Ok(has_succeeded(&client, job).await?.then_some(()));
                until("another node finishes the job", adopted).await?;
                cluster.node(node)?.start()?;
                cluster.node(node)?.connect().await?;
            }
            Fault::Split => {
                let small = "range_min_bytes = 0, range_max_bytes = 65536";
                rows(&client, &format!("ALTER TABLE bank.scans CONFIGURE ZONE USING {small}"))
                    .await?;
                let ranges = async || rows(&client, "SHOW RANGES FROM TABLE bank.scans").await;
                until("the table splits", async || Ok((ranges().await?.len() > 2).then_some(())))
                    .await?;
            }
            Fault::Decommission => {
                let last = cluster.nodes.last().context("no nodes")?;
                let id = last.query_value(NODE_ID).await?;
                let command = ["node", "decommission", &id];
                cluster.node(1)?.command(&command, Timeout::Medium.duration()).await?;
                cluster.nodes.pop();
            }
            Fault::Outage => {
                self.server.kill();
                self.gate.open();
                // The length of the fault, not a wait for anything.
                tokio::time::sleep(OUTAGE).await;
                ensure!(!has_succeeded(&client, job).await?, "the job needed no server");
                self.server.restart().await?;
            }
        }
        Ok(())
    }
}

/// The position in the cluster of the node with an id.
async fn position_of(cluster: &TestCluster, id: &str) -> Result<usize> {
    for (position, node) in (1..).zip(&cluster.nodes) {
        if node.query_value(NODE_ID).await? == id {
            return Ok(position);
        }
    }
    bail!("no node has the id {id:?}")
}

/// Whether a job has succeeded; an error if it has failed.
async fn has_succeeded(client: &Client, job: &str) -> Result<bool> {
    let sql = format!("SELECT status, error FROM [SHOW JOBS] WHERE job_id = {job}");
    let status = rows(client, &sql).await?.concat();
    ensure!(!status.starts_with("failed"), "job {job} has {status}");
    Ok(status.starts_with("succeeded"))
}

/// The cluster's time in nanoseconds.
async fn now(client: &Client) -> Result<u64> {
    let time = rows(client, "SELECT cluster_logical_timestamp()").await?.concat();
    Ok(time.split('.').next().unwrap_or_default().parse()?)
}

/// Waits until the bank has made some more transfers.
async fn wait_for_transfers(client: &Client) -> Result<()> {
    let count = async || {
        let count = rows(client, "SELECT count(*) FROM bank.transfers").await?;
        anyhow::Ok(count.concat().parse::<u64>()?)
    };
    let before = count().await?;
    until("the bank transfers", async || Ok((count().await? > before + 20).then_some(()))).await
}

/// Takes six backups and restores ten times, each with the fault at its position.
async fn check(nodes: usize, backups: &[Option<Fault>], restores: &[Option<Fault>]) -> Result<()> {
    let mut rng = StdRng::seed_from_u64(crdb_testkit::seed());
    let server = Seaweed::start().await?;
    let mut storage = Storage { gate: Gate::start(server.port).await?, server };
    let uri = seaweed::uri(storage.gate.port, "bank");
    let passphrase = "encryption_passphrase = 'open sesame'";

    let mut source = TestCluster::start_with(nodes, Some(LIMITS)).await?;
    source.wait_replicated(3).await?;
    bank::create(&source.node(1)?.connect().await?).await?;
    let transfers = bank::start_transfers(&source.nodes, &mut rng);
    // The interval around each group of changes, and the one during the backup before it.
    let (mut intervals, mut previous_end) = (Vec::new(), None);
    for (round, changes) in CHANGES.into_iter().enumerate() {
        let client = source.node(1)?.connect().await?;
        let start = now(&client).await?;
        for change in changes {
            wait_for_transfers(&client).await?;
            rows(&client, change).await?;
        }
        wait_for_transfers(&client).await?;
        let end = now(&client).await?;
        if let Some(previous_end) = previous_end.replace(end) {
            intervals.extend([previous_end..end, start..end]);
        }
        let into = if round == 0 { "INTO" } else { "INTO LATEST IN" };
        let sql = format!("BACKUP {into} '{uri}' WITH revision_history, detached, {passphrase}");
        storage.run(&mut source, &sql, backups.get(round).copied().flatten()).await?;
    }
    drop(transfers);

    let client = source.node(1)?.connect().await?;
    let mut expected = Vec::new();
    for interval in intervals {
        let clause = format!("AS OF SYSTEM TIME {}.0000000000", rng.random_range(interval));
        expected.push((bank::state(&client, "bank", &clause).await?, clause));
    }
    ensure!(source.nodes.iter().all(|node| !node.log().contains(SECRET_KEY)), "a log has the key");
    drop(source);

    let mut target = TestCluster::start_with(3, Some(LIMITS)).await?;
    target.wait_replicated(3).await?;
    for (round, (expected, clause)) in expected.iter().enumerate() {
        let options = format!("new_db_name = 'copy{round}', detached, {passphrase}");
        let sql = format!("RESTORE DATABASE bank FROM LATEST IN '{uri}' {clause} WITH {options}");
        storage.run(&mut target, &sql, restores.get(round).copied().flatten()).await?;
        let found =
            bank::state(&target.node(2)?.connect().await?, &format!("copy{round}"), "").await?;
        for (found, expected) in found.iter().zip(expected) {
            ensure!(found == expected, "{clause}: restored {found:?}, expected {expected:?}");
        }
        let counts = found.iter().filter_map(|(name, rows)| Some((name, rows.as_ref()?.len())));
        eprintln!("{clause}: {:?}", counts.collect::<Vec<_>>());
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs a conda client: cargo xtask soak backup"]
async fn restores_equal_historical_reads() -> Result<()> {
    Box::pin(check(3, &[], &[])).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs a conda client, and takes minutes: cargo xtask soak backup"]
async fn restores_equal_historical_reads_after_faults() -> Result<()> {
    use Fault::{Decommission, KillCoordinator, Outage, Split};
    let backups = [KillCoordinator, Outage, KillCoordinator, Split, Decommission].map(Some);
    Box::pin(check(4, &backups, &[None, Some(KillCoordinator), Some(Outage)])).await
}
