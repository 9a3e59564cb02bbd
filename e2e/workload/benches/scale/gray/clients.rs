//! Paced clients that each stay with one gateway, and the figures of their inserts.

use std::collections::HashSet;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use crdb_workload::process::{Node, connect, with_timeout};
use parking_lot::Mutex;
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior, interval};
use tokio_postgres::error::SqlState;

pub(super) const CREATE: &str =
    "CREATE TABLE IF NOT EXISTS t (gateway INT, n INT, PRIMARY KEY (gateway, n))";
const INSERT_INTERVAL: Duration = Duration::from_millis(20);

#[derive(Clone, Debug)]
pub(super) struct Insert {
    pub(super) began: Instant,
    /// `None` while the insert runs.
    ended: Option<Instant>,
    /// The SQLSTATE of a failure.
    pub(super) error: Option<String>,
}

impl Insert {
    fn acknowledged(&self) -> Option<Instant> {
        self.ended.filter(|_| self.error.is_none())
    }

    /// The latency, or for an insert that still ran at `end`, the time until then.
    pub(super) fn latency(&self, end: Instant) -> Duration {
        self.ended.unwrap_or(end).min(end).duration_since(self.began)
    }
}

pub(super) struct PacedClient {
    port: u16,
    /// The inserts, by their value of `n`.
    inserts: Arc<Mutex<Vec<Insert>>>,
    task: JoinSet<()>,
}

impl PacedClient {
    pub(super) fn start(gateway: &Node) -> Self {
        let (port, inserts, mut task) = (gateway.port, Arc::default(), JoinSet::new());
        task.spawn(insert(port, Arc::clone(&inserts)));
        Self { port, inserts, task }
    }

    /// Returns the inserts that ran at any time of `period`.
    pub(super) fn inserts(&self, period: &Range<Instant>) -> Vec<Insert> {
        let ran =
            |it: &&Insert| it.began < period.end && it.ended.is_none_or(|at| at >= period.start);
        self.inserts.lock().iter().filter(ran).cloned().collect()
    }

    /// Returns the p99 of the inserts that did not fail, or the whole period if there is none.
    pub(super) fn p99(&self, period: &Range<Instant>) -> Duration {
        let inserts = self.inserts(period).into_iter().filter(|it| it.error.is_none());
        let mut latencies = Vec::from_iter(inserts.map(|it| it.latency(period.end)));
        latencies.sort_unstable();
        latencies.get(latencies.len() * 99 / 100).copied().unwrap_or(period.end - period.start)
    }

    /// Returns the longest time without an acknowledgement.
    pub(super) fn longest_gap(&self, period: &Range<Instant>) -> Duration {
        let inserts = self.inserts(period);
        let times = inserts.iter().filter_map(Insert::acknowledged).filter(|at| *at < period.end);
        let starts = [period.start].into_iter().chain(times.clone());
        starts.zip(times.chain([period.end])).map(|(from, to)| to - from).max().unwrap_or_default()
    }

    /// Stops the client, checks that `node` has each acknowledged row, and returns their number.
    pub(super) async fn stop_and_check(mut self, node: &Node) -> Result<usize> {
        self.task.shutdown().await;
        let sql = format!("SELECT n FROM t WHERE gateway = {}", self.port);
        let rows = with_timeout(node.connect().await?.query(&sql, &[])).await?;
        let found: HashSet<i64> = rows.iter().map(|row| row.get(0)).collect();
        let inserts = self.inserts.lock();
        let acknowledged = (0..).zip(&*inserts).filter_map(|(n, it)| it.acknowledged().map(|_| n));
        let (kept, lost): (Vec<i64>, Vec<i64>) = acknowledged.partition(|n| found.contains(n));
        ensure!(lost.is_empty(), "acknowledged rows are lost: {lost:?}");
        Ok(kept.len())
    }
}

async fn insert(port: u16, inserts: Arc<Mutex<Vec<Insert>>>) {
    let mut ticks = interval(INSERT_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut session: Option<tokio_postgres::Client> = None;
    for n in 0..i64::MAX {
        ticks.tick().await;
        inserts.lock().push(Insert { began: Instant::now(), ended: None, error: None });
        if session.as_ref().is_none_or(tokio_postgres::Client::is_closed) {
            session = connect(port).await.ok();
        }
        let error = match &session {
            Some(session) => {
                let sql = format!("INSERT INTO t VALUES ({port}, {n})");
                let error = session.batch_execute(&sql).await.err();
                error.map(|it| it.code().map_or("connection lost", SqlState::code).to_owned())
            }
            None => Some("no connection".to_owned()),
        };
        if let Some(last) = inserts.lock().last_mut() {
            (last.ended, last.error) = (Some(Instant::now()), error);
        }
    }
}
