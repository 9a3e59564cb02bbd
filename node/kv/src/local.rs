//! A [`Sender`] over one in-memory store, for the tests of the layers above.
//!
//! It runs the production code for routing, evaluation and the raft log on a single store with one
//! replica of each range. The calling thread steps the store. A real node never uses it.
//!
//! ```text
//! send ─▶ DistSender ─▶ drive: Evaluation ─ Propose ─▶ Store::step, in the same call
//! ```
//!
//! Timestamps come from the given clock. The store's monotonic time advances only during sleeps and
//! lease renewals, so a slow test cannot make a lease expire. Nor does a waiting batch time out.
//! A sleep ends as soon as either the real or the monotonic time has passed. By real time alone, a
//! test could advance its clock by hours during one lock wait, the more the faster its machine.
//!
//! Invariants:
//! 1. A request that waits for another holds nothing that the other needs.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use crdb_keys::hlc::Clock;
use crdb_keys::{Key, NodeId, RangeId, Span, StoreId, layout};
use crdb_proto::kv::{BatchRequest, BatchResponse, RangeDescriptor};
use crdb_raftstore::{Input, Mono, Proposal, Store, StoreConfig, StoreError, StoreHandle};
use crdb_storage::MemoryEngine;
use futures::channel::oneshot;
use futures::future::{BoxFuture, select};
use parking_lot::Mutex;

use crate::contention::{self, ContentionCounts, ContentionMetrics, EvalHost};
use crate::{
    DistSender, DistSenderConfig, LastKeepalive, Limits, RangeCache, SendError, Sender, Transport,
    TransportError, update_meta,
};

/// The id of the only node.
const NODE: NodeId = NodeId(1);
/// The maximum number of ticks to wait for a lease.
const LEASE_STEPS: usize = 100;
/// The monotonic time that passes with each tick of a lease renewal.
const TICK: Duration = Duration::from_millis(100);
/// The time by which a batch's only keepalive is dated ahead. A real node repeats its keepalives
/// while a batch waits; here the monotonic time may jump past any interval.
const KEEPALIVE_AHEAD: Duration = Duration::from_secs(365 * 86_400);

/// Serves batches from memory. Test double of a node's [`DistSender`].
#[derive(Clone)]
pub struct LocalSender {
    local: Arc<Local>,
    dist: Arc<DistSender>,
}

impl std::fmt::Debug for LocalSender {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("LocalSender").finish_non_exhaustive()
    }
}

/// The store and its clocks.
struct Local {
    me: Weak<Self>,
    /// The sender for pushes and other requests to transaction records.
    dist: Mutex<Weak<DistSender>>,
    cache: Arc<RangeCache>,
    /// Ranges whose meta entry is to be written.
    changed: Mutex<Vec<RangeDescriptor>>,
    engine: MemoryEngine,
    clock: Clock,
    handle: StoreHandle<MemoryEngine>,
    /// Held while the store takes one step.
    store: Mutex<Store<MemoryEngine>>,
    /// Nanoseconds of the store's monotonic time.
    mono: AtomicU64,
    /// The end of each sleep, and the channel whose closing ends it.
    sleeps: Mutex<Vec<(Mono, oneshot::Sender<()>)>>,
    contention: ContentionMetrics,
}

impl LocalSender {
    /// Creates a sender over an empty cluster that takes its timestamps from `clock`.
    ///
    /// # Panics
    ///
    /// If the in-memory store cannot be created, which is a bug.
    #[must_use]
    pub fn new(clock: Clock) -> Self {
        Self::with_limits(clock, crdb_storage::Limits::default(), Limits::default())
    }

    /// Like [`LocalSender::new`], with custom limits.
    ///
    /// # Panics
    ///
    /// As [`LocalSender::new`].
    #[must_use]
    pub fn with_limits(clock: Clock, storage: crdb_storage::Limits, limits: Limits) -> Self {
        let opened = Local::open(clock, storage);
        let local = opened.unwrap_or_else(|error| panic!("a store in memory: {error}"));
        for (_, span) in layout::bootstrap_ranges() {
            if let Some(descriptor) = local.handle.descriptor_of(&span.start) {
                local.cache.insert((*descriptor).clone());
            }
        }
        let config = DistSenderConfig {
            max_offset: local.clock.max_offset(),
            limits,
            ..DistSenderConfig::default()
        };
        let cache = Arc::clone(&local.cache);
        let transport: Arc<dyn Transport> = Arc::<Local>::clone(&local);
        let dist = Arc::new(DistSender::new(transport, cache, config));
        *local.dist.lock() = Arc::downgrade(&dist);
        Self { dist, local }
    }

    /// The engine, for tests that inspect the stored data.
    #[must_use]
    pub fn engine(&self) -> &MemoryEngine {
        &self.local.engine
    }

    /// Returns the metrics of lock waits and pushes.
    #[must_use]
    pub fn contention(&self) -> ContentionCounts {
        self.local.contention.snapshot()
    }

    /// The clock that gives the timestamps.
    #[must_use]
    pub fn clock(&self) -> &Clock {
        &self.local.clock
    }

    /// The store's handle.
    #[must_use]
    pub fn store(&self) -> &StoreHandle<MemoryEngine> {
        &self.local.handle
    }

    /// Serves one batch, as [`Sender::send`] does, on this thread.
    pub fn execute(&self, batch: &BatchRequest) -> Result<BatchResponse, SendError> {
        block_on(self.send(batch.clone()))
    }
}

impl Sender for LocalSender {
    fn send(&self, batch: BatchRequest) -> BoxFuture<'_, Result<BatchResponse, SendError>> {
        Box::pin(async move {
            let outcome = self.dist.send(batch).await;
            let changed = std::mem::take(&mut *self.local.changed.lock());
            for descriptor in changed {
                update_meta(&*self.dist, &descriptor).await?;
            }
            outcome
        })
    }

    fn try_send(&self, batch: &mut BatchRequest) -> Option<BatchResponse> {
        self.dist.try_send(batch)
    }

    fn range_boundary<'a>(
        &'a self,
        span: &'a Span,
        reverse: bool,
    ) -> BoxFuture<'a, Result<Option<Key>, SendError>> {
        self.dist.range_boundary(span, reverse)
    }
}

impl Local {
    fn open(clock: Clock, storage: crdb_storage::Limits) -> Result<Arc<Self>, StoreError> {
        let engine = MemoryEngine::new();
        let store_id = StoreId(NODE.get());
        Store::bootstrap(&engine, &clock, NODE, store_id, &[])?;
        let config = StoreConfig { storage, ..StoreConfig::new(NODE, store_id, 1) };
        let store = Store::open(engine.clone(), clock.clone(), config, Mono(0))?;
        Ok(Arc::new_cyclic(|me| Self {
            me: Weak::clone(me),
            dist: Mutex::default(),
            cache: Arc::default(),
            changed: Mutex::default(),
            engine,
            clock,
            handle: store.handle(),
            store: Mutex::new(store),
            mono: AtomicU64::new(0),
            sleeps: Mutex::default(),
            contention: ContentionMetrics::default(),
        }))
    }

    /// Steps the store until it is idle. If the store fails, later requests report the error.
    fn step(&self, mut inputs: Vec<Input>) {
        let mut store = self.store.lock();
        let now = EvalHost::mono(self);
        while let Ok(outputs) = store.step(now, &mut inputs) {
            for change in outputs.descriptors {
                if self.cache.insert(change.descriptor.clone()) {
                    self.changed.lock().push(change.descriptor);
                }
            }
            if outputs.next_deadline > now {
                return;
            }
        }
    }

    /// Advances the store's monotonic time to `until` and steps the store.
    fn advance_time(&self, until: Mono) {
        self.mono.fetch_max(until.0, Ordering::Relaxed);
        self.step(Vec::new());
        self.sleeps.lock().retain(|(end, sleep)| *end > until && !sleep.is_canceled());
    }

    /// Renews the lease of a range if it does not cover the present.
    fn renew(&self, range: RangeId) {
        for _ in 0..LEASE_STEPS {
            let now = EvalHost::mono(self);
            let until = self.clock.now().add_nanos(200_000_000);
            if self.handle.lease_of(range, now).is_some_and(|lease| lease.bound > until) {
                return;
            }
            self.advance_time(now.after(TICK));
        }
    }
}

impl EvalHost for Local {
    fn mono(&self) -> Mono {
        Mono(self.mono.load(Ordering::Relaxed))
    }

    fn propose(&self, proposal: Proposal) {
        self.step(vec![Input::Propose(proposal)]);
    }

    fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()> {
        let me = Weak::clone(&self.me);
        let until = EvalHost::mono(self).after(duration);
        let (sleeping, passed) = oneshot::channel();
        self.sleeps.lock().push((until, sleeping));
        Box::pin(async move {
            select(passed, sleep(duration)).await;
            if let Some(local) = me.upgrade() {
                local.advance_time(until);
            }
        })
    }

    fn sender(&self) -> Option<Arc<dyn Sender>> {
        let dist = self.dist.lock().upgrade()?;
        Some(dist)
    }

    fn metrics(&self) -> Option<&ContentionMetrics> {
        Some(&self.contention)
    }
}

impl Transport for Local {
    fn local_node(&self) -> NodeId {
        NODE
    }

    fn shared_tiers(&self, _node: NodeId) -> usize {
        0
    }

    fn send(
        &self,
        node: NodeId,
        batch: BatchRequest,
        keepalive: LastKeepalive,
    ) -> BoxFuture<'_, Result<BatchResponse, TransportError>> {
        Box::pin(async move {
            if node != NODE {
                return Err(TransportError::NotSent(format!("there is no {node}")));
            }
            keepalive.record(self.elapsed() + KEEPALIVE_AHEAD);
            self.renew(RangeId(batch.header.as_ref().map_or(0, |header| header.range_id)));
            Ok(contention::serve(&self.handle, batch, self).await)
        })
    }

    fn try_serve_locally(&self, batch: &mut BatchRequest) -> Option<BatchResponse> {
        crate::try_serve(&self.handle, batch, self)
    }

    fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()> {
        EvalHost::sleep(self, duration)
    }

    fn elapsed(&self) -> Duration {
        Duration::from_nanos(self.mono.load(Ordering::Relaxed))
    }
}

/// Sleeps on a temporary thread, because the caller may have no async runtime.
fn sleep(duration: Duration) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let (alive, ended) = oneshot::channel::<()>();
        std::thread::spawn(move || {
            std::thread::sleep(duration);
            drop(alive);
        });
        ended.await.unwrap_or(());
    })
}

/// Wakes a thread.
struct Unpark(std::thread::Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

/// Polls `future` on this thread until it is ready.
fn block_on<T>(mut future: BoxFuture<'_, T>) -> T {
    let waker = Waker::from(Arc::new(Unpark(std::thread::current())));
    let mut cx = Context::from_waker(&waker);
    loop {
        if let Poll::Ready(output) = future.as_mut().poll(&mut cx) {
            return output;
        }
        std::thread::park();
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use crdb_keys::hlc::ManualClock;
    use crdb_proto::kv::request::Kind;
    use crdb_proto::kv::response::Kind as Answer;
    use crdb_proto::kv::{BatchHeader, GetRequest, IncrementRequest, PutRequest, Request};

    use super::*;

    fn sender() -> LocalSender {
        LocalSender::new(Clock::new(Arc::new(ManualClock::new(1_000)), Duration::from_nanos(500)))
    }

    fn batch(kinds: impl IntoIterator<Item = Kind>) -> BatchRequest {
        let requests = kinds.into_iter().map(|kind| Request { kind: Some(kind) }).collect();
        BatchRequest { header: None, requests }
    }

    fn get(key: &'static [u8]) -> Kind {
        Kind::Get(GetRequest { key: key.into(), ..Default::default() })
    }

    fn put(key: &'static [u8], value: &'static [u8]) -> Kind {
        Kind::Put(PutRequest { key: key.into(), value: value.into() })
    }

    fn value(response: &BatchResponse) -> Option<&[u8]> {
        match response.responses.last().unwrap().kind.as_ref().unwrap() {
            Answer::Get(get) => get.value.as_deref(),
            other => panic!("not a get: {other:?}"),
        }
    }

    #[test]
    fn reads_at_a_named_timestamp_see_the_past() {
        let sender = sender();
        let first = sender.execute(&batch([put(b"\x05a", b"1")])).unwrap();
        sender.execute(&batch([put(b"\x05a", b"2")])).unwrap();
        assert_eq!(value(&sender.execute(&batch([get(b"\x05a")])).unwrap()), Some(&b"2"[..]));
        let header = BatchHeader { read_timestamp: first.write_timestamp, ..Default::default() };
        let past = BatchRequest { header: Some(header), ..batch([get(b"\x05a")]) };
        let past = sender.execute(&past).unwrap();
        assert_eq!(value(&past), Some(&b"1"[..]));
        assert_eq!(past.read_timestamp, first.write_timestamp);
        assert_eq!(past.write_timestamp, None);
    }

    #[test]
    fn a_batch_stays_alive_however_the_time_jumps() {
        let (local, keepalive) = (sender().local, LastKeepalive::default());
        block_on(Transport::send(&*local, NODE, batch([get(b"\x05a")]), keepalive.clone()))
            .unwrap();
        local.advance_time(EvalHost::mono(&*local).after(Duration::from_secs(60)));
        assert!(keepalive.last() > Some(local.elapsed()));
    }

    #[test]
    fn a_sleep_ends_when_the_monotonic_time_has_passed() {
        let (local, day) = (sender().local, Duration::from_secs(86_400));
        let sleep = EvalHost::sleep(&*local, day);
        local.advance_time(EvalHost::mono(&*local).after(day));
        assert_eq!(futures::FutureExt::now_or_never(sleep), Some(()));
    }

    #[test]
    fn a_batch_over_two_ranges_or_none_is_refused() {
        let sender = sender();
        let error = sender.execute(&batch([put(b"\x05a", b""), get(b"\x04a")])).unwrap_err();
        assert!(matches!(error, SendError::CrossRange { .. }), "{error:?}");
        let error = sender.execute(&batch([get(b"\x01a")])).unwrap_err();
        assert!(matches!(error, SendError::Invalid { .. }), "{error:?}");
        let error = sender.execute(&batch([])).unwrap_err();
        assert!(matches!(error, SendError::Invalid { .. }), "{error:?}");
    }

    #[test]
    fn increments_from_many_threads_are_all_there() {
        let sender = sender();
        let one =
            || batch([Kind::Increment(IncrementRequest { key: b"\x04n"[..].into(), delta: 1 })]);
        std::thread::scope(|scope| {
            for _ in 0..4 {
                scope.spawn(|| (0..50).for_each(|_| drop(sender.execute(&one()).unwrap())));
            }
        });
        assert_eq!(value(&sender.execute(&batch([get(b"\x04n")])).unwrap()), Some(&b"200"[..]));
    }
}
