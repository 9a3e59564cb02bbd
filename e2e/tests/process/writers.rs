//! Background clients that insert unique ids into the table `t` and record which were acknowledged.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use anyhow::Result;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::cluster::{Node, connect, until, with_timeout};

/// The size of each writer's block of ids.
const IDS_PER_WRITER: i64 = 10_000_000;
/// The pause after a failure, so that a writer whose node or table is down does not spin.
const BACKOFF: Duration = Duration::from_millis(10);

/// The acknowledged ids, each with the time from sending its INSERT to the response.
pub(crate) type Acknowledged = BTreeMap<i64, RangeInclusive<Instant>>;

/// A group of running writers.
pub(crate) struct Writers {
    tasks: JoinSet<Acknowledged>,
    stop: Arc<AtomicBool>,
    /// The number of acknowledged inserts of each writer.
    counts: Vec<Arc<AtomicU64>>,
}

impl Writers {
    /// Starts `per_node` writers at each node. Their ids are above `first_id`.
    pub(crate) fn start(nodes: &[Node], per_node: usize, first_id: i64) -> Self {
        let (mut tasks, stop, mut counts) = (JoinSet::new(), Arc::default(), Vec::new());
        for (n, node) in (0..).zip(nodes.iter().cycle().take(nodes.len() * per_node)) {
            let (first_id, count) = (first_id + n * IDS_PER_WRITER, Arc::default());
            tasks.spawn(write(node.port, first_id, Arc::clone(&stop), Arc::clone(&count)));
            counts.push(count);
        }
        Writers { tasks, stop, counts }
    }

    /// Waits until every writer has sent and completed `inserts` more inserts.
    pub(crate) async fn wait_for_inserts(&self, inserts: u64) -> Result<()> {
        let load = |count: &Arc<AtomicU64>| count.load(Ordering::Acquire);
        let before: Vec<u64> = self.counts.iter().map(load).collect();
        // One more, because an insert may be in flight.
        let has_advanced = |(count, before): (_, &u64)| load(count) > before + inserts;
        let all = async || Ok(self.counts.iter().zip(&before).all(has_advanced).then_some(()));
        until("every writer makes progress", all).await
    }

    /// Stops the writers after their current statements.
    pub(crate) async fn stop(self) -> Acknowledged {
        self.stop.store(true, Ordering::Release);
        self.tasks.join_all().await.into_iter().flatten().collect()
    }
}

async fn write(
    port: u16,
    mut id: i64,
    stop: Arc<AtomicBool>,
    count: Arc<AtomicU64>,
) -> Acknowledged {
    let mut acknowledged = Acknowledged::new();
    while !stop.load(Ordering::Acquire) {
        let Ok(client) = connect(port).await else {
            sleep(BACKOFF).await;
            continue;
        };
        while !stop.load(Ordering::Acquire) && !client.is_closed() {
            // A failed insert may have taken effect, so its id is not used again.
            id += 1;
            let (sql, sent) = (format!("INSERT INTO t (id) VALUES ({id})"), Instant::now());
            if with_timeout(client.batch_execute(&sql)).await.is_ok() {
                acknowledged.insert(id, sent..=Instant::now());
                count.fetch_add(1, Ordering::Release);
            } else {
                sleep(BACKOFF).await;
            }
        }
    }
    acknowledged
}
