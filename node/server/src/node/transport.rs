//! The key-value transport of a member: batches for the local store are evaluated directly, and
//! others go over the peer streams.

use std::cell::Cell;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::{Arc, OnceLock, Weak};
use std::task::Poll;
use std::time::Duration;

use crdb_keys::hlc::Clock;
use crdb_keys::{NodeId, RangeId, layout};
use crdb_kv::contention::{self, ContentionCounts, ContentionMetrics, EvalHost};
use crdb_kv::{DistSender, LastKeepalive, Sender, Transport, TransportError};
use crdb_proto::kv::request::Kind;
use crdb_proto::kv::{BatchRequest, BatchResponse};
use crdb_raftstore::{Input, Mono, Proposal, YieldPoint};
use futures::future::BoxFuture;
use tracing::warn;

use super::shared::DiskStore;
use super::store_thread::Inbox;
use crate::clock::{elapsed, mono};
use crate::cluster_view::ClusterView;
use crate::limits::Limits;
use crate::metrics::{BatchesSent, Destination};
use crate::peer::PeerLinks;

/// The environment in which requests to the local store are evaluated.
pub(crate) struct NodeSite {
    inbox: Arc<Inbox>,
    /// The sender for requests to transaction records. It is set late and held weakly, because the
    /// sender's transport owns this struct.
    sender: OnceLock<Weak<DistSender>>,
    contention: ContentionMetrics,
    /// The time that a thread evaluates before it yields.
    yield_interval: Duration,
}

impl NodeSite {
    pub(crate) fn new(inbox: Arc<Inbox>, limits: &Limits) -> Self {
        let yield_interval = limits.yield_interval;
        Self {
            inbox,
            sender: OnceLock::new(),
            contention: ContentionMetrics::default(),
            yield_interval,
        }
    }

    /// Returns the counters of lock waits on this node.
    pub(crate) fn contention(&self) -> ContentionCounts {
        self.contention.snapshot()
    }

    /// Sets the sender for requests to transaction records.
    pub(crate) fn connect(&self, sender: &Arc<DistSender>) {
        drop(self.sender.set(Arc::downgrade(sender)));
    }
}

impl EvalHost for NodeSite {
    fn mono(&self) -> Mono {
        mono()
    }

    fn propose(&self, proposal: Proposal) {
        self.inbox.push(Input::Propose(proposal));
    }

    fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()> {
        Box::pin(tokio::time::sleep(duration))
    }

    fn sender(&self) -> Option<Arc<dyn Sender>> {
        let sender: Arc<dyn Sender> = self.sender.get()?.upgrade()?;
        Some(sender)
    }

    /// Yields periodically. A statement whose data is all local never blocks, and would otherwise
    /// starve other tasks and the runtime's timers.
    fn at(&self, _: YieldPoint, _: Option<RangeId>) -> Option<BoxFuture<'static, ()>> {
        thread_local! {
            static YIELDED: Cell<Duration> = const { Cell::new(Duration::ZERO) };
        }
        let now = elapsed();
        if now.saturating_sub(YIELDED.get()) < self.yield_interval {
            return None;
        }
        YIELDED.set(now);
        Some(Box::pin(tokio::task::yield_now()))
    }

    fn metrics(&self) -> Option<&ContentionMetrics> {
        Some(&self.contention)
    }

    #[cfg(feature = "planted-bugs")]
    fn staging_is_aborted(&self) -> bool {
        let planted = super::planted::from_env().ok().and_then(|(_, bug)| bug);
        planted == Some(crdb_kv::PlantedTxnBug::StagingIsAborted)
    }
}

/// The [`Transport`] of a node.
pub(crate) struct NodeTransport {
    pub(crate) node: NodeId,
    pub(crate) store: DiskStore,
    pub(crate) site: Arc<NodeSite>,
    pub(crate) links: Arc<PeerLinks>,
    pub(crate) clock: Clock,
    pub(crate) view: Arc<ClusterView>,
    /// The interval of keepalives for batches on the local store.
    pub(crate) keepalive_interval: Duration,
    pub(crate) sent: BatchesSent,
}

impl NodeTransport {
    /// Evaluates a batch locally, with the keepalives that a remote node would send.
    async fn serve(&self, batch: BatchRequest, life: &LastKeepalive) -> BatchResponse {
        let range = RangeId(batch.header.as_ref().map_or(0, |header| header.range_id));
        let served = contention::serve(&self.store, batch, &*self.site);
        signing(served, self.keepalive_interval, || {
            if self.store.holds_lease(range, mono()) {
                life.record(elapsed());
            }
        })
        .await
    }
}

/// Awaits `served`, and calls `keepalive` whenever it is pending, at least once per `every`.
async fn signing<T>(served: impl Future<Output = T>, every: Duration, mut sign: impl FnMut()) -> T {
    let mut served = pin!(served);
    // Most batches finish on the first poll and need no timer.
    let mut ticks = None;
    // Poll once per wake-up: a second poll would resume a batch that has just yielded.
    poll_fn(|cx| {
        if let Poll::Ready(response) = served.as_mut().poll(cx) {
            return Poll::Ready(response);
        }
        let ticks = ticks.get_or_insert_with(|| tokio::time::interval(every));
        while ticks.poll_tick(cx).is_ready() {}
        // Call it on every poll, not only on ticks: busy threads fire their timers seconds late.
        sign();
        Poll::Pending
    })
    .await
}

/// Whether a batch reads or writes rows of tables.
fn has_rows(batch: &BatchRequest) -> bool {
    let mut keys = batch.requests.iter().filter_map(|request| match request.kind.as_ref()? {
        Kind::Get(get) => Some(&get.key),
        Kind::Scan(scan) => Some(&scan.start),
        Kind::Put(put) => Some(&put.key),
        Kind::ConditionalPut(put) => Some(&put.key),
        Kind::Delete(delete) => Some(&delete.key),
        Kind::DeleteRange(delete) => Some(&delete.start),
        _ => None,
    });
    keys.any(|key| key.first() == Some(&layout::TABLE_PREFIX))
}

impl Transport for NodeTransport {
    fn local_node(&self) -> NodeId {
        self.node
    }

    fn shared_tiers(&self, node: NodeId) -> usize {
        self.view.shared_tiers(self.node, node)
    }

    fn send(
        &self,
        node: NodeId,
        mut batch: BatchRequest,
        life: LastKeepalive,
    ) -> BoxFuture<'_, Result<BatchResponse, TransportError>> {
        Box::pin(async move {
            if node == self.node {
                return Ok(self.serve(batch, &life).await);
            }
            if let Some(header) = &mut batch.header {
                header.now = Some(self.clock.now().into());
            }
            let kind = if has_rows(&batch) { "rows" } else { "other" };
            self.sent.get_or_create(&Destination { node: node.get(), kind }).inc();
            let sign = move || life.record(elapsed());
            let response = self.links.send_batch(node, batch, sign).await?;
            if let Some(now) = response.now
                && let Err(error) = self.clock.update(now.into())
            {
                warn!(peer = %node, %error, "the clock of a peer is too far ahead");
            }
            Ok(response)
        })
    }

    fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()> {
        Box::pin(tokio::time::sleep(duration))
    }

    fn elapsed(&self) -> Duration {
        elapsed()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicU32, Ordering};
    use std::time::Duration;

    use tokio::task::yield_now;
    use tokio_util::task::TaskTracker;

    use super::signing;

    #[tokio::test]
    async fn a_batch_signs_at_each_turn_although_no_timer_fires() {
        let mut signs = 0;
        let turns = async {
            for _ in 0..5 {
                yield_now().await;
            }
        };
        signing(turns, Duration::from_secs(3600), || signs += 1).await;
        assert!(signs >= 5, "{signs}");
    }

    /// A statement whose data is all local sends batch after batch without ever blocking.
    #[tokio::test]
    async fn batches_that_let_others_run_do() {
        let turns = Arc::new(AtomicU32::new(0));
        let counter = Arc::clone(&turns);
        let other = TaskTracker::new().spawn(async move {
            loop {
                counter.fetch_add(1, Ordering::Relaxed);
                yield_now().await;
            }
        });
        for batch in 1..=100 {
            signing(yield_now(), Duration::from_secs(3600), || ()).await;
            assert!(turns.load(Ordering::Relaxed) >= batch, "{turns:?} after {batch}");
        }
        other.abort();
    }
}
