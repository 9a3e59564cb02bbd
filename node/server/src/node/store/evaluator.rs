//! Evaluation of key-value batches on the local store.

use std::cell::Cell;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use crdb_keys::RangeId;
use crdb_kv::contention::{self, ContentionCounts, ContentionMetrics, EvalHost};
use crdb_kv::{DistSender, Sender};
use crdb_proto::kv::{BatchRequest, BatchResponse};
use crdb_raftstore::{Input, Mono, Proposal, YieldPoint};
use futures::future::{BoxFuture, Either};

use super::engine::DiskStore;
use super::inbox::Inbox;
use super::residency_guard::ResidencyGuard;
use crate::clock::{elapsed, mono};
use crate::limits::Limits;

/// Evaluates batches on the local store, and supplies the clock and timers that evaluation needs.
pub(crate) struct Evaluator {
    store: DiskStore,
    inbox: Arc<Inbox>,
    /// The sender for requests to transaction records. It is set late and held weakly, because the
    /// sender's transport owns this struct.
    sender: OnceLock<Weak<DistSender>>,
    residency: ResidencyGuard,
    contention: ContentionMetrics,
    /// The time that a thread evaluates before it yields.
    yield_interval: Duration,
}

impl Evaluator {
    pub(crate) fn new(
        store: DiskStore,
        inbox: Arc<Inbox>,
        residency: ResidencyGuard,
        limits: &Limits,
    ) -> Self {
        let yield_interval = limits.yield_interval;
        Self {
            store,
            inbox,
            sender: OnceLock::new(),
            residency,
            contention: ContentionMetrics::default(),
            yield_interval,
        }
    }

    pub(crate) fn evaluate(&self, batch: BatchRequest) -> impl Future<Output = BatchResponse> {
        match self.residency.refusal(&self.store, &batch) {
            None => Either::Left(contention::serve(&self.store, batch, self)),
            error => Either::Right(async { BatchResponse { error, ..BatchResponse::default() } }),
        }
    }

    /// Evaluates a read without waiting. Declines one read after each yield interval spent here,
    /// because only the general path can yield.
    pub(crate) fn try_evaluate(&self, batch: &mut BatchRequest) -> Option<BatchResponse> {
        thread_local! {
            static SPENT: Cell<Duration> = const { Cell::new(Duration::ZERO) };
        }
        let spent = SPENT.take();
        if spent >= self.yield_interval {
            return None;
        }
        let began = elapsed();
        let response = crdb_kv::try_serve(&self.store, batch, self);
        SPENT.set(spent + elapsed().saturating_sub(began));
        response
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

impl EvalHost for Evaluator {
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
    fn treats_staging_as_aborted(&self) -> bool {
        let planted = crate::node::planted::from_env().ok().and_then(|(_, bug)| bug);
        planted == Some(crdb_kv::PlantedTxnBug::StagingIsAborted)
    }
}
