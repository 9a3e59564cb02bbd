//! A table under uniform load from all gateways, for tests of ranges that follow their load.
//!
//! Each client reads random rows and increments one in ten. The rows must add up to the increments
//! that were acknowledged, whatever splits, merges and moves happen meanwhile.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use anyhow::{Context as _, Result, ensure};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use tokio::task::JoinSet;
use tokio_postgres::Client;

use crate::process::{TestCluster, with_timeout};

/// The key of a manual split after the last row, which no merge may undo.
pub const MANUAL_SPLIT: i64 = 1 << 40;

/// The distribution of the table's rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Spread {
    /// The ranges before the manual split.
    pub ranges: i64,
    /// The nodes that hold their leases.
    pub leaseholders: i64,
}

#[derive(Debug, Default)]
struct Progress {
    statements: AtomicU64,
    increments: AtomicU64,
    is_stopping: AtomicBool,
}

/// The table `hot` and its clients.
#[derive(Debug)]
pub struct HotTable {
    observer: Client,
    rows: i64,
    progress: Arc<Progress>,
    clients: JoinSet<Result<()>>,
}

impl HotTable {
    /// Creates the table with `rows` rows of `bytes` each, and starts closed-loop clients.
    pub async fn start(
        cluster: &TestCluster,
        (rows, bytes): (i64, usize),
        clients: usize,
    ) -> Result<Self> {
        let observer = cluster.nodes.first().context("there is no node")?.connect().await?;
        for sql in [
            "CREATE TABLE hot (k INT8 PRIMARY KEY, n INT8 NOT NULL, pad TEXT)".to_owned(),
            format!(
                "INSERT INTO hot SELECT g, 0, repeat('x', {bytes}) FROM generate_series(1, {rows}) g"
            ),
            format!("ALTER TABLE hot SPLIT AT VALUES ({MANUAL_SPLIT})"),
        ] {
            with_timeout(observer.batch_execute(&sql)).await?;
        }
        let mut table = Self { observer, rows, progress: Arc::default(), clients: JoinSet::new() };
        let mut rng = StdRng::seed_from_u64(crdb_testkit::seed());
        for node in cluster.nodes.iter().cycle().take(clients) {
            let (client, rng) = (node.connect().await?, StdRng::from_rng(&mut rng));
            table.clients.spawn(run_client(client, rows, rng, Arc::clone(&table.progress)));
        }
        Ok(table)
    }

    /// Returns the number of statements that have succeeded so far.
    #[must_use]
    pub fn statements(&self) -> u64 {
        self.progress.statements.load(Ordering::Relaxed)
    }

    /// Returns the current distribution of the rows.
    pub async fn spread(&self) -> Result<Spread> {
        let sql = format!(
            "SELECT count(*), count(DISTINCT lease_holder) \
             FROM [SHOW RANGES FROM TABLE hot WITH DETAILS] \
             WHERE start_key NOT LIKE '%/{MANUAL_SPLIT}'"
        );
        let row = with_timeout(self.observer.query_one(&sql, &[])).await?;
        Ok(Spread { ranges: row.try_get(0)?, leaseholders: row.try_get(1)? })
    }

    /// Stops the clients. Fails if one of their statements has failed.
    pub async fn stop(&mut self) -> Result<()> {
        self.progress.is_stopping.store(true, Ordering::Relaxed);
        while let Some(ended) = self.clients.join_next().await {
            ended??;
        }
        Ok(())
    }

    /// Checks that the table has every row and every increment. The clients must have stopped.
    pub async fn check(&self) -> Result<()> {
        let sums = self.observer.query_one("SELECT count(*), sum(n)::INT8 FROM hot", &[]);
        let row = with_timeout(sums).await?;
        let found: (i64, i64) = (row.try_get(0)?, row.try_get(1)?);
        let expected = (self.rows, self.progress.increments.load(Ordering::Relaxed).try_into()?);
        ensure!(found == expected, "rows and increments: found {found:?}, expected {expected:?}");
        Ok(())
    }
}

async fn run_client(client: Client, rows: i64, mut rng: StdRng, done: Arc<Progress>) -> Result<()> {
    let read = client.prepare("SELECT n FROM hot WHERE k = $1").await?;
    let increment = client.prepare("UPDATE hot SET n = n + 1 WHERE k = $1").await?;
    while !done.is_stopping.load(Ordering::Relaxed) {
        let (key, writes) = (rng.random_range(1..=rows), rng.random_ratio(1, 10));
        let statement = if writes { &increment } else { &read };
        let found = with_timeout(client.execute(statement, &[&key])).await?;
        ensure!(found == 1, "row {key} is missing");
        done.increments.fetch_add(u64::from(writes), Ordering::Relaxed);
        done.statements.fetch_add(1, Ordering::Relaxed);
    }
    Ok(())
}
