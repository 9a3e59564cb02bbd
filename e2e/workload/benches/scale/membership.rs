//! Five nodes with a hundred ranges under constant load, while nodes are decommissioned, added,
//! stopped and killed.
//!
//! Node 1 is never disturbed, so that it can answer status requests. The scenarios run in the order
//! of [`Scenario`].

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use clap::ValueEnum;
use crdb_proto::admin::{Liveness, Membership, NodeStatus};
use crdb_testkit::Timeout;
use crdb_workload::process::{Node, TestCluster};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};
use tokio_postgres::Client;

use crate::data;
use crate::settle::idle_cores;
use crate::traffic::Traffic;

const RANGES: i64 = 100;
const KILLS: usize = 20;
/// A time in which the compaction queue runs at least once.
const SETTLE_WINDOW: Duration = Duration::from_secs(8);
/// The time for which client latency is recorded after a node stops.
const RECOVERY_WINDOW: Duration = Duration::from_millis(2_500);

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Scenario {
    /// No fault, as a baseline
    Quiet,
    /// Only the ranges of one leaseholder are read
    HotRanges,
    /// A leaseholder gets SIGTERM
    Terminate,
    /// A leaseholder gets SIGKILL, twenty times
    Kill,
    /// The leaseholder of the system ranges decommissions itself, twice, and is recommissioned
    Leave,
    /// A decommission is cancelled half-way
    Cancel,
    /// A sixth node joins
    Join,
    /// Two nodes are decommissioned at once; one of them, then a third node, is killed and
    /// restarted meanwhile
    TwoLeave,
    /// A node is killed, then decommissioned
    DeadLeaves,
    /// A node is killed and stays down
    Repair,
}

/// Polls until `done` returns true, and returns the time that took. The interval is fixed,
/// unlike in tests, because the time is a result.
pub(crate) async fn time_until(
    what: &str,
    mut done: impl AsyncFnMut() -> Result<bool>,
) -> Result<Duration> {
    let (began, timeout) = (Instant::now(), Timeout::Long.duration());
    while !done().await? {
        ensure!(began.elapsed() < timeout, "timed out after {timeout:?} waiting for: {what}");
        sleep(Duration::from_millis(200)).await;
    }
    Ok(began.elapsed())
}

pub(crate) async fn run(rows: i64, only: &[Scenario]) -> Result<()> {
    let mut fixture = Fixture::start(rows).await?;
    for scenario in Scenario::value_variants() {
        if only.is_empty() || only.contains(scenario) {
            fixture.traffic.take();
            println!("{scenario:?}");
            fixture.run_scenario(*scenario).await.with_context(|| format!("{scenario:?}"))?;
            fixture.wait_replicated().await?;
        }
    }
    let written = fixture.traffic.stop_and_check(&fixture.client).await?;
    data::check(&fixture.client, rows, 0).await?;
    println!("all {rows} loaded and {written} acknowledged rows are there");
    Ok(())
}

struct Fixture {
    traffic: Traffic,
    client: Client,
    cluster: TestCluster,
    rows: i64,
}

impl Fixture {
    async fn start(rows: i64) -> Result<Self> {
        // Start them one at a time, so that node n gets the id n.
        let mut cluster = TestCluster::start(1).await?;
        for _ in 2..=5 {
            cluster.grow().await?;
        }
        cluster.wait_replicated(3).await?;
        let client = cluster.node(1)?.connect().await?;
        for sql in [
            data::CREATE,
            "SET CLUSTER SETTING kv.snapshot_rebalance.max_rate = '64 MiB'",
            "SET CLUSTER SETTING server.time_until_store_dead = '75s'",
        ] {
            client.batch_execute(sql).await?;
        }
        data::split(&client, (0..RANGES).map(|range| rows * range / RANGES)).await?;
        client.batch_execute("ALTER TABLE data SCATTER").await?;
        for first in (0..rows).step_by(500) {
            data::copy(&client, first..rows.min(first + 500)).await?;
        }
        idle_cores(&cluster, SETTLE_WINDOW).await?;
        let ports: Vec<u16> = cluster.nodes.iter().map(|node| node.port).collect();
        let fixture = Self { traffic: Traffic::start(&ports, rows), client, cluster, rows };
        fixture.wait_balanced().await?;
        Ok(fixture)
    }

    async fn run_scenario(&mut self, scenario: Scenario) -> Result<()> {
        match scenario {
            Scenario::Quiet => {
                sleep(Duration::from_secs(10)).await;
                self.report("10 s");
                Ok(())
            }
            Scenario::HotRanges => self.measure_hot_ranges().await,
            Scenario::Terminate => self.terminate().await,
            Scenario::Kill => self.measure_kills().await,
            Scenario::Leave => self.decommission_one().await,
            Scenario::Cancel => {
                self.start_decommission(&[4]).await?;
                self.recommission(&[4]).await
            }
            Scenario::Join => {
                self.cluster.grow().await?;
                self.wait_balanced().await
            }
            Scenario::TwoLeave => self.decommission_two().await,
            Scenario::DeadLeaves => {
                self.cluster.node(5)?.kill();
                self.decommission(1, &[5]).await
            }
            Scenario::Repair => self.repair().await,
        }
    }

    fn report(&self, what: &str) {
        println!("  {what}; {}", self.traffic.take());
    }

    fn node(&self, n: usize) -> Result<&Node> {
        self.cluster.nodes.get(n - 1).with_context(|| format!("there is no node {n}"))
    }

    async fn status(&self, n: usize) -> Result<NodeStatus> {
        let mut nodes = self.node(1)?.status().await?.nodes.into_iter();
        nodes.nth(n - 1).with_context(|| format!("the status lacks node {n}"))
    }

    async fn gib_on(&self, n: usize) -> Result<f64> {
        Ok(self.status(n).await?.sums.unwrap_or_default().val_bytes as f64 / f64::from(1 << 30))
    }

    /// Returns a metric of each running node.
    async fn metrics(&self, name: &str) -> Result<Vec<u64>> {
        let running = self.cluster.nodes.iter().filter(|node| node.pid().is_ok());
        futures::future::try_join_all(running.map(|node| node.metric(name))).await
    }

    async fn command(&self, at: usize, words: &str, nodes: &[usize]) -> Result<()> {
        let ids: Vec<String> = nodes.iter().map(ToString::to_string).collect();
        let args: Vec<&str> = words.split(' ').chain(ids.iter().map(String::as_str)).collect();
        self.node(at)?.command(&args, Timeout::Long.duration()).await.map(drop)
    }

    async fn wait_replicated(&self) -> Result<Duration> {
        time_until("no range is under-replicated", async || {
            Ok(self.metrics("ranges_underreplicated ").await?.iter().all(|count| *count == 0))
        })
        .await
    }

    /// Waits until every member has its share of replicas and leases, within 10 %.
    async fn wait_balanced(&self) -> Result<()> {
        let added = async || -> Result<u64> {
            Ok(self.metrics("queue_replicate_addreplica ").await?.iter().sum())
        };
        let (before, mut replicas, mut leases) = (added().await?, Vec::new(), Vec::new());
        let took = time_until("the stores are balanced", async || {
            replicas = self.metrics("replicas ").await?;
            leases = self.metrics("replicas_leaseholders ").await?;
            Ok(is_balanced(&replicas, 10) && is_balanced(&leases, 10))
        })
        .await?;
        let moves = added().await? - before;
        self.report(&format!(
            "balanced after {took:.1?} and {moves} moves: replicas {replicas:?}, leases {leases:?}"
        ));
        Ok(())
    }

    async fn decommission(&self, at: usize, nodes: &[usize]) -> Result<()> {
        let (began, mut gib) = (Instant::now(), 0.0);
        for node in nodes {
            gib += self.gib_on(*node).await?;
        }
        self.command(at, "node decommission", nodes).await?;
        self.report(&format!("{gib:.2} GiB left nodes {nodes:?} in {:.1?}", began.elapsed()));
        Ok(())
    }

    /// Starts to decommission `nodes`, and waits until the first has lost a quarter of its
    /// replicas.
    async fn start_decommission(&self, nodes: &[usize]) -> Result<()> {
        let first = *nodes.first().context("no node")?;
        let before = self.status(first).await?.replicas;
        self.command(1, "node decommission --wait=none", nodes).await?;
        time_until("replicas leave", async || {
            Ok(self.status(first).await?.replicas <= before * 3 / 4)
        })
        .await?;
        ensure!(self.status(first).await?.membership() == Membership::Decommissioning);
        Ok(())
    }

    async fn recommission(&self, nodes: &[usize]) -> Result<()> {
        self.command(1, "node recommission", nodes).await?;
        self.wait_balanced().await
    }

    async fn restart(&mut self, n: usize) -> Result<()> {
        let node = self.cluster.node(n)?;
        node.start()?;
        node.connect().await.map(drop)
    }

    /// Moves to node `n` the leases of the ranges that have a replica there and meet `condition`.
    async fn move_leases(&self, n: usize, condition: &str) -> Result<()> {
        let ranges = format!(
            "SELECT range_id FROM crdb_internal.ranges_no_leases
             WHERE {n} = ANY(voting_replicas) AND {condition}"
        );
        for row in self.client.query(&ranges, &[]).await? {
            let range: i64 = row.try_get(0)?;
            self.client
                .batch_execute(&format!("ALTER RANGE {range} RELOCATE LEASE TO {n}"))
                .await?;
        }
        Ok(())
    }

    async fn decommission_one(&self) -> Result<()> {
        self.move_leases(5, "range_id <= 4").await?;
        self.decommission(5, &[5]).await?;
        self.command(1, "node decommission", &[5]).await.context("a repeat")?;
        self.recommission(&[5]).await
    }

    async fn decommission_two(&mut self) -> Result<()> {
        self.start_decommission(&[4, 5]).await?;
        for victim in [4, 2] {
            self.cluster.node(victim)?.kill();
            sleep(RECOVERY_WINDOW).await;
            self.restart(victim).await?;
        }
        self.decommission(1, &[4, 5]).await?;
        self.recommission(&[4, 5]).await
    }

    /// Returns the node with the most leases, other than node 1.
    async fn leaseholder(&self) -> Result<usize> {
        let leases = (1..).zip(self.metrics("replicas_leaseholders ").await?).skip(1);
        Ok(leases.max_by_key(|(_, leases)| *leases).context("no nodes")?.0)
    }

    async fn terminate(&mut self) -> Result<()> {
        for _ in 0..3 {
            let victim = self.leaseholder().await?;
            self.traffic.take();
            let node = self.cluster.node(victim)?;
            node.terminate()?;
            node.exit().await?;
            sleep(RECOVERY_WINDOW).await;
            self.report(&format!("node {victim}"));
            self.restart(victim).await?;
            self.wait_replicated().await?;
        }
        Ok(())
    }

    async fn measure_kills(&mut self) -> Result<()> {
        let mut gaps = Vec::new();
        for _ in 0..KILLS {
            let victim = self.leaseholder().await?;
            // Otherwise the leases would collect on the node that is never killed.
            self.move_leases(victim, "range_id % 4 = 0").await?;
            self.traffic.take();
            self.cluster.node(victim)?.kill();
            sleep(RECOVERY_WINDOW).await;
            self.restart(victim).await?;
            self.wait_replicated().await?;
            gaps.push(self.traffic.take().percentile(100).as_millis());
        }
        gaps.sort_unstable();
        println!("  the slowest statement of each round, ms: {gaps:?}");
        Ok(())
    }

    async fn measure_hot_ranges(&self) -> Result<()> {
        let (victim, mut readers) = (self.leaseholder().await?, JoinSet::new());
        for key in (0..RANGES).map(|range| self.rows * range / RANGES) {
            let sql =
                format!("SELECT lease_holder FROM [SHOW RANGE FROM TABLE data FOR ROW ({key}, 0)]");
            let holder: i64 = self.client.query_one(&sql, &[]).await?.try_get(0)?;
            if usize::try_from(holder)? == victim {
                readers.spawn(read_steadily(self.node(1)?.connect().await?, key));
            }
        }
        let (mut loads, mut highest) = (Vec::new(), 0);
        let took = time_until("leases follow the load", async || {
            readers.try_join_next().transpose()?.transpose()?;
            loads = self.metrics("rebalancing_queriespersecond ").await?;
            let (most, total) =
                (loads.iter().copied().fold(0, u64::max), loads.iter().sum::<u64>());
            highest = highest.max(most * 100 / total.max(1));
            Ok(highest > 50 && most * 100 / total.max(1) <= 30)
        })
        .await?;
        self.report(&format!(
            "node {victim} had {highest} % of the load; after {took:.1?}: {loads:?}"
        ));
        Ok(())
    }

    async fn repair(&mut self) -> Result<()> {
        let gib = self.gib_on(4).await?;
        self.cluster.node(4)?.kill();
        let is_dead = async || Ok(self.status(4).await?.liveness() == Liveness::Dead);
        let dead = time_until("the node counts as dead", is_dead).await?;
        let took = self.wait_replicated().await?;
        self.report(&format!("dead after {dead:.1?}, {gib:.2} GiB replaced in {took:.1?}"));
        Ok(())
    }
}

/// Reads one row a hundred times a second.
async fn read_steadily(client: Client, key: i64) -> Result<()> {
    let select = client.prepare("SELECT n FROM data WHERE k = $1 AND writer = 0").await?;
    let mut schedule = tokio::time::interval(Duration::from_millis(10));
    loop {
        schedule.tick().await;
        client.query_one(&select, &[&key]).await?;
    }
}

/// Whether all counts are within `percent` of their mean, with the tolerance rounded up.
fn is_balanced(counts: &[u64], percent: u32) -> bool {
    let mean = counts.iter().sum::<u64>() as f64 / counts.len() as f64;
    let slack = (mean * f64::from(percent) / 100.0).ceil();
    counts.iter().all(|count| (*count as f64 - mean).abs() <= slack)
}
