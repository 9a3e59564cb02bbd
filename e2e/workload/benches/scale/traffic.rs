//! Background traffic: clients at all gateways insert rows on a fixed schedule.
//!
//! The load is open-loop: latency counts from the time at which a statement was due, so waiting
//! clients do not hide a stall. A client whose session ends reconnects to the next node.

use std::collections::{BTreeMap, HashSet};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use parking_lot::Mutex;
use tokio::task::JoinSet;
use tokio::time::{Instant, Interval, interval_at};
use tokio_postgres::error::SqlState;
use tokio_postgres::{Client, NoTls};

const CLIENTS: u32 = 20;
/// The interval between a client's statements, for 100 statements per second in total.
const INSERT_INTERVAL: Duration = Duration::from_millis(200);

/// The clients' latencies and failures during one period.
#[derive(Debug, Default)]
pub(crate) struct TrafficStats {
    latencies: Vec<Duration>,
    /// Failure counts by SQLSTATE. 57P01 does not count as a failure.
    failures: BTreeMap<String, u32>,
}

impl TrafficStats {
    pub(crate) fn percentile(&self, percent: usize) -> Duration {
        let place = self.latencies.len().saturating_sub(1) * percent / 100;
        self.latencies.get(place).copied().unwrap_or_default()
    }
}

impl fmt::Display for TrafficStats {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [p50, p99, max] = [50, 99, 100].map(|percent| self.percentile(percent).as_millis());
        let (count, failures) = (self.latencies.len(), &self.failures);
        write!(f, "{count} statements, p50/p99/max {p50}/{p99}/{max} ms, failed {failures:?}")
    }
}

#[derive(Debug, Default)]
struct Log {
    stats: TrafficStats,
    last_number: i64,
    acknowledged: Vec<i64>,
}

pub(crate) struct Traffic {
    log: Arc<Mutex<Log>>,
    clients: JoinSet<()>,
}

impl Traffic {
    /// Starts clients that insert rows among the keys below `rows`.
    pub(crate) fn start(ports: &[u16], rows: i64) -> Self {
        Self::start_as(crdb_workload::cluster::LOGIN, ports, rows)
    }

    /// Like [`Self::start`], with the user and database of the connection string `login`.
    pub(crate) fn start_as(login: &str, ports: &[u16], rows: i64) -> Self {
        let (log, mut clients) = (Arc::default(), JoinSet::new());
        let mut targets: Vec<String> =
            ports.iter().map(|port| format!("host=127.0.0.1 port={port} {login}")).collect();
        for n in 0..CLIENTS {
            targets.rotate_left(1);
            let schedule =
                interval_at(Instant::now() + INSERT_INTERVAL * n / CLIENTS, INSERT_INTERVAL);
            clients.spawn(client(targets.clone(), rows, schedule, Arc::clone(&log)));
        }
        Self { log, clients }
    }

    /// Returns the statistics since the last call.
    pub(crate) fn take(&self) -> TrafficStats {
        let mut stats = std::mem::take(&mut self.log.lock().stats);
        stats.latencies.sort_unstable();
        stats
    }

    /// Stops the clients, checks that every acknowledged row exists, and returns the number of
    /// those rows.
    pub(crate) async fn stop_and_check(mut self, client: &Client) -> Result<usize> {
        self.clients.shutdown().await;
        let rows = client.query("SELECT writer FROM data WHERE writer > 0", &[]).await?;
        let there: HashSet<i64> = rows.iter().map(|row| row.get(0)).collect();
        let log = self.log.lock();
        let lost: Vec<_> = log.acknowledged.iter().filter(|n| !there.contains(n)).collect();
        ensure!(lost.is_empty(), "acknowledged rows are lost: {lost:?}");
        Ok(log.acknowledged.len())
    }
}

async fn client(targets: Vec<String>, rows: i64, mut schedule: Interval, log: Arc<Mutex<Log>>) {
    for target in targets.iter().cycle() {
        let Ok((client, connection)) = tokio_postgres::connect(target, NoTls).await else {
            continue;
        };
        // The error goes to the statement if one is in flight, and to the connection otherwise.
        let (failed, ended) = tokio::join!(insert(client, rows, &mut schedule, &log), connection);
        let state = failed.code().or(ended.as_ref().err().and_then(|error| error.code()));
        if state != Some(&SqlState::ADMIN_SHUTDOWN) {
            let kind = state.map_or("connection lost", SqlState::code);
            *log.lock().stats.failures.entry(kind.to_owned()).or_default() += 1;
        }
    }
}

/// Inserts until a statement fails.
async fn insert(
    client: Client,
    rows: i64,
    schedule: &mut Interval,
    log: &Mutex<Log>,
) -> tokio_postgres::Error {
    loop {
        let due = schedule.tick().await;
        let number = {
            let mut log = log.lock();
            log.last_number += 1;
            log.last_number
        };
        // A golden-ratio stride spreads consecutive inserts over all ranges.
        let key = number * (rows * 618 / 1000 + 1) % rows;
        let sql = format!("INSERT INTO data VALUES ({key}, {number}, 0, '')");
        if let Err(error) = client.batch_execute(&sql).await {
            return error;
        }
        let mut log = log.lock();
        log.stats.latencies.push(due.elapsed());
        log.acknowledged.push(number);
    }
}
