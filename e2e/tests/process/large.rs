//! Transactions that exceed one batch, one raft command or one round of intent resolution. Every
//! row must exist after the COMMIT is acknowledged, whatever is killed, split or moved right after
//! it.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use crdb_testkit::Timeout;
use crdb_workload::nemesis::{ranges_of, relocate};
use futures::SinkExt as _;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use tokio::time::timeout;
use tokio_postgres::Client;

use crate::cluster::{Node, TestCluster, rows, until};

/// A large transaction.
#[derive(Clone, Copy, Debug)]
struct LargeTransaction {
    what: &'static str,
    /// A statement that prepares the table.
    before: Option<&'static str>,
    method: WriteMethod,
    /// The final number of rows.
    count: usize,
    /// The size of each value.
    bytes: usize,
}

/// The way in which a large transaction writes its rows. `$t` stands for the table.
#[derive(Clone, Copy, Debug)]
enum WriteMethod {
    /// One statement.
    Statement(&'static str),
    /// COPY FROM STDIN.
    Copy,
    /// BEGIN, one INSERT per row, COMMIT.
    SingleRows,
}

const SMALL: &str = "INSERT INTO $t SELECT g, 'small' FROM generate_series(0, 1999) AS g(g)";
const QUARTERS: &str = "ALTER TABLE $t SPLIT AT VALUES (500), (1000), (1500)";

const LARGE: [LargeTransaction; 7] = [
    LargeTransaction {
        what: "INSERT",
        before: None,
        method: WriteMethod::Statement(
            "INSERT INTO $t SELECT g, repeat('x', 20480) FROM generate_series(0, 1999) AS g(g)",
        ),
        count: 2000,
        bytes: 20480,
    },
    LargeTransaction {
        what: "COPY",
        before: None,
        method: WriteMethod::Copy,
        count: 2000,
        bytes: 20480,
    },
    LargeTransaction {
        what: "UPDATE",
        before: Some(SMALL),
        method: WriteMethod::Statement("UPDATE $t SET v = repeat('x', 20480)"),
        count: 2000,
        bytes: 20480,
    },
    LargeTransaction {
        what: "UPSERT",
        before: Some(SMALL),
        method: WriteMethod::Statement(
            "UPSERT INTO $t SELECT g, repeat('x', 20480) FROM generate_series(0, 1999) AS g(g)",
        ),
        count: 2000,
        bytes: 20480,
    },
    LargeTransaction {
        what: "ON CONFLICT",
        before: Some(SMALL),
        method: WriteMethod::Statement(
            "INSERT INTO $t SELECT g, repeat('x', 20480) FROM generate_series(0, 1999) AS g(g) \
             ON CONFLICT (k) DO UPDATE SET v = excluded.v",
        ),
        count: 2000,
        bytes: 20480,
    },
    LargeTransaction {
        what: "row by row",
        before: None,
        method: WriteMethod::SingleRows,
        count: 1000,
        bytes: 20480,
    },
    LargeTransaction {
        what: "four ranges",
        before: Some(QUARTERS),
        method: WriteMethod::Statement(
            "INSERT INTO $t SELECT g, repeat('x', 12288) FROM generate_series(0, 1999) AS g(g)",
        ),
        count: 2000,
        bytes: 12288,
    },
];

async fn execute(client: &Client, sql: &str) -> Result<u64> {
    let short = || sql.get(..200).unwrap_or(sql).to_owned();
    let ran = timeout(Timeout::Long.duration(), client.execute(sql, &[])).await;
    ran.with_context(|| format!("timed out: {}", short()))?.with_context(short)
}

impl LargeTransaction {
    async fn prepare(&self, client: &Client, table: &str) -> Result<()> {
        execute(client, &format!("CREATE TABLE {table} (k INT PRIMARY KEY, v STRING)")).await?;
        if let Some(sql) = self.before {
            execute(client, &sql.replace("$t", table)).await?;
        }
        Ok(())
    }

    /// Writes all rows in one transaction and returns once it is acknowledged.
    async fn write(&self, client: &Client, table: &str) -> Result<()> {
        let value = "x".repeat(self.bytes);
        let changed = match self.method {
            WriteMethod::Statement(sql) => execute(client, &sql.replace("$t", table)).await?,
            WriteMethod::Copy => {
                let sink = client.copy_in(&format!("COPY {table} FROM STDIN")).await?;
                futures::pin_mut!(sink);
                for k in 0..self.count {
                    sink.send(Bytes::from(format!("{k}\t{value}\n"))).await?;
                }
                timeout(Timeout::Long.duration(), sink.finish())
                    .await
                    .context("the COPY timed out")??
            }
            WriteMethod::SingleRows => {
                let mut changed = 0;
                execute(client, "BEGIN").await?;
                for k in 0..self.count {
                    let sql = format!("INSERT INTO {table} VALUES ({k}, '{value}')");
                    changed += execute(client, &sql).await?;
                }
                execute(client, "COMMIT").await?;
                changed
            }
        };
        ensure!(changed == self.count as u64, "{}: {changed} rows are reported", self.what);
        Ok(())
    }

    /// Checks the count and total length of the rows through each running node.
    async fn check(&self, cluster: &TestCluster, table: &str, when: &str) -> Result<()> {
        let sql = format!("SELECT count(*), sum(length(v)) FROM {table}");
        let expected = format!("{} {}", self.count, self.count * self.bytes);
        for node in cluster.nodes.iter().filter(|node| node.pid().is_ok()) {
            // A range has no leaseholder for a moment after a kill.
            let read = async || rows(&node.connect().await?, &sql).await;
            let poll = Timeout::Medium.poll(format!("{table} is readable {when}"));
            let seen = poll.until_async(read).await?.concat();
            ensure!(
                seen == expected,
                "{} {when}, at {}: count and length are {seen}, not {expected}",
                self.what,
                node.address()
            );
        }
        Ok(())
    }
}

/// Writes in each of the ways in [`LARGE`], then repeats some and kills all nodes right after the
/// COMMIT.
async fn keeps_large_transactions(size: usize) -> Result<()> {
    let mut cluster = TestCluster::start(size).await?;
    cluster.wait_replicated(size as u64).await?;
    // Collect all failures, because the set of failing cases points to the cause.
    let mut wrong = Vec::new();
    for (n, large) in LARGE.iter().enumerate() {
        let (table, client) = (format!("w{n}"), cluster.node(n % size + 1)?.connect().await?);
        large.prepare(&client, &table).await?;
        large.write(&client, &table).await?;
        wrong.extend(large.check(&cluster, &table, "once acknowledged").await.err());
    }
    let in_turn =
        LARGE.iter().filter(|large| matches!(large.what, "COPY" | "row by row" | "four ranges"));
    for (n, large) in in_turn.enumerate() {
        let (table, client) = (format!("k{n}"), cluster.node(n % size + 1)?.connect().await?);
        large.prepare(&client, &table).await?;
        large.write(&client, &table).await?;
        cluster.nodes.iter_mut().for_each(Node::kill);
        for node in &mut cluster.nodes {
            node.start()?;
        }
        wrong.extend(large.check(&cluster, &table, "after the kill of all nodes").await.err());
    }
    let wrong: Vec<String> = wrong.iter().map(|error| format!("{error:#}")).collect();
    ensure!(wrong.is_empty(), "{}", wrong.join("\n"));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "takes minutes: cargo xtask soak nodes"]
async fn keeps_large_transactions_on_one_node() -> Result<()> {
    keeps_large_transactions(1).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn keeps_large_transactions_on_three_nodes() -> Result<()> {
    keeps_large_transactions(3).await
}

/// A fault that hits the intent resolution after a COMMIT.
#[derive(Clone, Copy, Debug)]
enum Interruption {
    /// The gateway, which resolves the intents, is killed.
    KillGateway,
    /// The leaseholder of the range with the transaction record is killed.
    KillLeaseholder,
    /// Ranges are split.
    Split,
    /// Leases move.
    MoveLeases,
    /// A node that was down receives snapshots, and then the leases.
    Snapshot,
}

impl Interruption {
    /// Prepares the snapshot case: stops the node that is to need a snapshot, and waits until each
    /// range of the table has truncated its log beyond that node's position.
    async fn prepare(self, cluster: &mut TestCluster, gateway: usize, table: &str) -> Result<()> {
        if !matches!(self, Interruption::Snapshot) {
            return Ok(());
        }
        cluster.node(bystander_node(gateway))?.kill();
        let client = cluster.node(gateway)?.connect().await?;
        let rows = "SELECT g, repeat('y', 4096) FROM generate_series(0, 1999) AS g(g)";
        execute(&client, &format!("INSERT INTO {table} {rows}")).await?;
        execute(&client, &format!("DELETE FROM {table}")).await?;
        let leader = cluster.node(gateway % 3 + 1)?;
        let is_cut = async || Ok((longest_log(leader).await? < LOG_BYTES_MAX).then_some(()));
        until("the raft logs are truncated", is_cut).await
    }

    /// Injects the fault. `gateway` is the number, from 1, of the node that committed rows to
    /// `table`.
    async fn inject(self, cluster: &mut TestCluster, gateway: usize, table: &str) -> Result<()> {
        let other = gateway % 3 + 1;
        match self {
            Interruption::KillGateway => cluster.node(gateway)?.kill(),
            Interruption::KillLeaseholder => cluster.node(other)?.kill(),
            Interruption::Split => {
                let sql =
                    format!("ALTER TABLE {table} SPLIT AT VALUES (150), (650), (1150), (1650)");
                cluster.node(other)?.execute_retrying(&sql).await?;
            }
            Interruption::MoveLeases => {
                let port = cluster.node(gateway)?.port;
                for (range, _) in ranges_of(port, table).await? {
                    relocate(port, &range, gateway).await?;
                }
            }
            Interruption::Snapshot => cluster.node(bystander_node(gateway))?.start()?,
        }
        Ok(())
    }

    /// Checks, in the snapshot case, that the node really caught up by snapshots.
    async fn check_recovery(
        self,
        cluster: &mut TestCluster,
        gateway: usize,
        table: &str,
    ) -> Result<()> {
        if !matches!(self, Interruption::Snapshot) {
            return Ok(());
        }
        let (port, log) = {
            let node = cluster.node(bystander_node(gateway))?;
            (node.port, node.store.join("logs/crdb.log"))
        };
        let ranges = ranges_of(port, table).await?;
        // Only a node that has caught up can take a lease.
        for (range, _) in &ranges {
            move_lease(port, range, bystander_node(gateway)).await?;
        }
        let log = std::fs::read_to_string(&log)?;
        for (range, _) in &ranges {
            let taken = log.contains(&format!("took over a snapshot range=r{range} "));
            ensure!(taken, "r{range} of {table} needed no snapshot");
        }
        Ok(())
    }
}

/// The size above which a raft log is truncated even if a down replica needs it. Each transaction
/// writes more than this to each range.
const LOG_BYTES_MAX: u64 = 1_000_000;

/// Returns the size in bytes of the node's longest raft log.
async fn longest_log(node: &Node) -> Result<u64> {
    let (_, metrics) = node.http_get("/_status/vars").await?;
    let value = metrics.lines().find_map(|line| line.strip_prefix("raftlog_size_max "));
    Ok(value.context("the metric raftlog_size_max is missing")?.parse()?)
}

/// Returns the one of three nodes that is neither `gateway` nor the leaseholder.
fn bystander_node(gateway: usize) -> usize {
    (gateway + 1) % 3 + 1
}

/// Moves a lease, retrying on any error.
async fn move_lease(port: u16, range: &str, to: usize) -> Result<()> {
    let poll = Timeout::Medium.poll(format!("the lease of r{range} moves to n{to}"));
    Ok(poll.until_async(async || relocate(port, range, to).await).await?)
}

/// Commits a large transaction through each of three gateways, and interrupts each clean-up.
#[expect(clippy::print_stdout, reason = "the limits are shown if the test fails")]
async fn keeps_rows_despite(interruption: Interruption) -> Result<()> {
    let seed = crdb_testkit::seed().wrapping_add(interruption as u64);
    let mut random = StdRng::seed_from_u64(seed);
    // Small limits split the clean-up into many steps, so that a fault can land between any two.
    let requests = [500, 40].choose(&mut random).context("no limits")?;
    let bytes = [4 << 20, 100_000].choose(&mut random).context("no limits")?;
    let limits = format!(
        "kv.cleanup_requests={requests},storage.resolve_bytes={bytes},\
         raftstore.log_bytes_max={LOG_BYTES_MAX}"
    );
    println!("CRDB_LIMITS={limits}");
    let mut cluster = TestCluster::start_with(3, Some(&limits)).await?;
    cluster.wait_replicated(3).await?;
    let large = LARGE.last().context("LARGE is empty")?;
    for gateway in 1..=3 {
        let table = format!("t{gateway}");
        let client = cluster.node(gateway)?.connect().await?;
        large.prepare(&client, &table).await?;
        let port = cluster.node(gateway)?.port;
        for (range, _) in ranges_of(port, &table).await? {
            move_lease(port, &range, gateway % 3 + 1).await?;
        }
        interruption.prepare(&mut cluster, gateway, &table).await?;
        large.write(&client, &table).await?;
        // The fault lands at a random point of the clean-up.
        let after = Duration::from_millis(random.random_range(0..300));
        tokio::time::sleep(after).await;
        let when = format!("after {interruption:?}, {after:?} after the COMMIT");
        interruption.inject(&mut cluster, gateway, &table).await.with_context(|| when.clone())?;
        large.check(&cluster, &table, &when).await?;
        interruption.check_recovery(&mut cluster, gateway, &table).await?;
        for node in &mut cluster.nodes {
            if node.pid().is_err() {
                node.start()?;
                node.connect().await?;
            }
        }
        large.check(&cluster, &table, &when).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn keeps_large_transactions_whose_clean_up_is_interrupted_by_a_gateway_kill() -> Result<()> {
    keeps_rows_despite(Interruption::KillGateway).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn keeps_large_transactions_whose_clean_up_is_interrupted_by_a_leaseholder_kill() -> Result<()>
{
    keeps_rows_despite(Interruption::KillLeaseholder).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn keeps_large_transactions_whose_clean_up_is_interrupted_by_splits() -> Result<()> {
    keeps_rows_despite(Interruption::Split).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn keeps_large_transactions_whose_clean_up_is_interrupted_by_lease_moves() -> Result<()> {
    keeps_rows_despite(Interruption::MoveLeases).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn keeps_large_transactions_whose_clean_up_is_interrupted_by_snapshots() -> Result<()> {
    keeps_rows_despite(Interruption::Snapshot).await
}
