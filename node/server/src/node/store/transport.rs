//! The key-value transport of a member: batches for the local store are evaluated directly, and
//! others go over the peer streams.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use crdb_keys::hlc::Clock;
use crdb_keys::{NodeId, RangeId, layout};
use crdb_kv::{LastKeepalive, SendTicket, Transport, TransportError};
use crdb_liveness::HealthMonitor;
use crdb_proto::kv::request::Kind;
use crdb_proto::kv::{BatchRequest, BatchResponse, RangeDescriptor};
use crdb_settings::{CLUSTER_VERSION, ISOLATED_REGION_MAX_DURATION, Settings, Version};
use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::time::{Instant, interval_at};
use tracing::warn;

use super::engine::DiskStore;
use super::evaluator::Evaluator;
use crate::clock::{elapsed, mono};
use crate::cluster_view::ClusterView;
use crate::metrics::{BatchesSent, Destination};
use crate::node::span_configs::LatestSpanConfigs;
use crate::peer::PeerLinks;

/// The [`Transport`] of a node.
pub(crate) struct NodeTransport {
    pub(crate) node: NodeId,
    pub(crate) store: DiskStore,
    pub(crate) evaluator: Arc<Evaluator>,
    pub(crate) links: Arc<PeerLinks>,
    pub(crate) clock: Clock,
    pub(crate) view: Arc<ClusterView>,
    pub(crate) span_configs: LatestSpanConfigs,
    pub(crate) settings: Arc<Settings>,
    pub(crate) monitor: Arc<Mutex<HealthMonitor>>,
    /// The interval of keepalives for batches on the local store.
    pub(crate) keepalive_interval: Duration,
    pub(crate) sent: BatchesSent,
}

impl NodeTransport {
    /// Evaluates a batch here or sends it to `node`, unless its sender has taken the `ticket`.
    fn deliver(
        &self,
        node: NodeId,
        batch: BatchRequest,
        last_keepalive: LastKeepalive,
        ticket: Option<SendTicket>,
    ) -> BoxFuture<'_, Result<BatchResponse, TransportError>> {
        match node == self.node {
            true => Box::pin(self.serve(batch, last_keepalive, ticket)),
            false => Box::pin(self.send_to_peer(node, batch, last_keepalive, ticket)),
        }
    }

    async fn send_to_peer(
        &self,
        node: NodeId,
        mut batch: BatchRequest,
        last_keepalive: LastKeepalive,
        ticket: Option<SendTicket>,
    ) -> Result<BatchResponse, TransportError> {
        if let Some(header) = &mut batch.header {
            header.now = Some(self.clock.now().into());
        }
        let kind = if has_rows(&batch) { "rows" } else { "other" };
        self.sent.get_or_create(&Destination { node: node.get(), kind }).inc();
        let keepalive = move || last_keepalive.record(elapsed());
        let response = self.links.send_with_ticket(node, batch, keepalive, ticket).await?;
        if let Some(now) = response.now
            && let Err(error) = self.clock.update(now.into())
        {
            warn!(peer = %node, %error, "the clock of a peer is too far ahead");
        }
        Ok(response)
    }

    /// Evaluates a batch locally, with the keepalives that a remote node would send.
    async fn serve(
        &self,
        batch: BatchRequest,
        last_keepalive: LastKeepalive,
        ticket: Option<SendTicket>,
    ) -> Result<BatchResponse, TransportError> {
        if ticket.is_some_and(|ticket| !ticket.take()) {
            return Err(TransportError::withdrawn());
        }
        let range = RangeId(batch.header.as_ref().map_or(0, |header| header.range_id));
        let served = pin!(self.evaluator.evaluate(batch));
        let keepalive = || {
            let now = mono();
            if self.store.holds_lease(range, now) {
                last_keepalive.record(Duration::from_nanos(now.0));
            }
        };
        Ok(with_keepalives(served, self.keepalive_interval, keepalive).await)
    }
}

/// Awaits `served`, and calls `keepalive` whenever it is pending, at least once per `every`.
async fn with_keepalives<T>(
    served: impl Future<Output = T>,
    every: Duration,
    mut keepalive: impl FnMut(),
) -> T {
    let mut served = pin!(served);
    // Most batches finish on the first poll and need no timer.
    let mut ticks = None;
    // Poll once per wake-up: a second poll would resume a batch that has just yielded.
    poll_fn(|cx| {
        if let Poll::Ready(response) = served.as_mut().poll(cx) {
            return Poll::Ready(response);
        }
        // An immediate first tick would wake the runtime's timer thread for every write.
        let ticks = ticks.get_or_insert_with(|| interval_at(Instant::now() + every, every));
        while ticks.poll_tick(cx).is_ready() {}
        // Call it on every poll, not only on ticks: busy threads fire their timers seconds late.
        keepalive();
        Poll::Pending
    })
    .await
}

/// Whether a batch reads or writes rows of tables.
fn has_rows(batch: &BatchRequest) -> bool {
    let mut keys = batch.requests.iter().filter_map(|request| match request.kind.as_ref()? {
        Kind::Get(get) => Some(&get.key),
        Kind::Scan(scan) => Some(&scan.start),
        Kind::Export(export) => Some(&export.start),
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
        batch: BatchRequest,
        last_keepalive: LastKeepalive,
    ) -> BoxFuture<'_, Result<BatchResponse, TransportError>> {
        self.deliver(node, batch, last_keepalive, None)
    }

    fn send_write(
        &self,
        node: NodeId,
        batch: BatchRequest,
        last_keepalive: LastKeepalive,
        ticket: SendTicket,
    ) -> BoxFuture<'_, Result<BatchResponse, TransportError>> {
        self.deliver(node, batch, last_keepalive, Some(ticket))
    }

    fn try_serve_locally(&self, batch: &mut BatchRequest) -> Option<BatchResponse> {
        self.evaluator.try_evaluate(batch)
    }

    fn local_descriptor(&self, key: &[u8]) -> Option<RangeDescriptor> {
        self.store.descriptor_of(key).map(Arc::unwrap_or_clone)
    }

    fn has_global_reads(&self, key: &[u8]) -> bool {
        self.span_configs.has_global_reads(key)
    }

    fn confined_span(&self, key: &[u8]) -> Option<crdb_keys::Span> {
        self.span_configs.get()?.confined_span(key)
    }

    fn may_store_at(&self, place: &[u8], key: &[u8]) -> bool {
        self.span_configs.get().is_none_or(|it| it.may_store_at(place, key))
    }

    fn is_in_other_region(&self, node: NodeId) -> bool {
        node != self.node && self.view.region(node) != self.view.region(self.node)
    }

    fn unreachable_region(&self, node: NodeId) -> Option<String> {
        if node == self.node
            || self.settings.get(ISOLATED_REGION_MAX_DURATION).is_zero()
            || self.settings.get(CLUSTER_VERSION) < Version::V0_2
            || !self.is_silent(node)
            || !self.is_in_other_region(node)
        {
            return None;
        }
        let region = self.view.region(node)?;
        let mut peers = self.view.peers(self.node, self.clock.now(), elapsed()).into_iter();
        let answers = |it| self.view.region(it).as_ref() == Some(&region) && !self.is_silent(it);
        (!peers.any(answers)).then_some(region)
    }

    fn is_draining(&self, node: NodeId) -> bool {
        let sheds = self.monitor.lock().sheds(node) == Some(true);
        (sheds && !self.is_silent(node)) || self.view.record(node).is_some_and(|it| it.draining)
    }

    fn is_silent(&self, node: NodeId) -> bool {
        self.monitor.lock().is_silent(node)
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

    use super::with_keepalives;

    #[tokio::test]
    async fn a_batch_sends_a_keepalive_on_each_poll_although_no_timer_fires() {
        let mut keepalives = 0;
        let turns = async {
            for _ in 0..5 {
                yield_now().await;
            }
        };
        with_keepalives(turns, Duration::from_secs(3600), || keepalives += 1).await;
        assert!(keepalives >= 5, "{keepalives}");
    }

    /// A statement whose data is all local sends batch after batch without ever blocking.
    #[tokio::test]
    async fn batches_that_yield_let_other_tasks_run() {
        let turns = Arc::new(AtomicU32::new(0));
        let counter = Arc::clone(&turns);
        let other = TaskTracker::new().spawn(async move {
            loop {
                counter.fetch_add(1, Ordering::Relaxed);
                yield_now().await;
            }
        });
        for batch in 1..=100 {
            with_keepalives(yield_now(), Duration::from_secs(3600), || ()).await;
            assert!(turns.load(Ordering::Relaxed) >= batch, "{turns:?} after {batch}");
        }
        other.abort();
    }
}
