//! Routes a batch to the leaseholder of its range, with retries.
//!
//! The sender looks the range up in the cache or in the meta range. It tries the cached
//! leaseholder, then the local node, then the other replicas in turn, and follows `NotLeaseholder`
//! and `RangeMismatch` errors. While no replica serves the batch, it looks the range up again.
//!
//! Invariants:
//! 1. At most one copy of a batch with writes is in flight. It is resent only after a response or a
//!    transport error proves that it was not proposed, or after it was withdrawn unsent.
//! 2. A read may be in flight to several replicas; the first one to serve it wins.
//! 3. A call fails after the timeout passes without progress, or earlier if the outcome of a write
//!    can no longer be learned. Keepalives from its node and changes of leaseholder count as
//!    progress.
//!
//! For a batch that spans several ranges, see `multi_range` and `batch_splitter`.

mod classify;
mod lock_timeout;
mod regions;

use std::cmp::Reverse;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use crdb_keys::hlc::Clock;
use crdb_keys::{NodeId, Timestamp};
use crdb_proto::kv::{
    BatchHeader, BatchRequest, BatchResponse, GetRequest, RangeDescriptor, Request, request,
};
use futures::future::BoxFuture;
use futures::stream::{FuturesUnordered, Stream};
use prost::Message as _;

use self::classify::NextAction;
use self::lock_timeout::LockTimeout;
#[cfg(feature = "planted-bugs")]
use crate::PlantedTxnBug;
use crate::background_lookup::BackgroundLookup;
use crate::batch_splitter::{drop_resume_spans, is_complete};
use crate::range_cache::{CachedRange, RangeCache, holds_replica};
use crate::span::BatchSpan;
use crate::{LastKeepalive, Limits, SendError, SendTicket, Sender, Transport, TransportError};

/// The timeouts and limits of a [`DistSender`].
#[derive(Debug, Clone, Copy)]
pub struct DistSenderConfig {
    /// The time without a response or a keepalive after which a call fails.
    pub timeout: Duration,
    /// The time after a keepalive for which a call counts as alive.
    pub keepalive_timeout: Duration,
    /// The time without a response after which other replicas are tried or probed.
    pub probe_after: Duration,
    /// The time to wait for a silent node to reject a batch of intents, once another node serves
    /// the range. After a rejection the batch is resent and the transaction continues. Other writes
    /// wait only `probe_after`, because their clients prefer a prompt ambiguous result, except for
    /// a one-phase commit on a draining node. A small transaction does not wait for a node that
    /// answers no pings.
    pub outcome_wait: Duration,
    /// The first backoff after all replicas have rejected a batch. It doubles up to `backoff_max`.
    pub backoff_min: Duration,
    /// The longest backoff.
    pub backoff_max: Duration,
    /// The maximum clock offset between two nodes.
    pub max_offset: Duration,
    /// The gateway's limits.
    pub limits: Limits,
    /// The planted bug to enable, if any.
    #[cfg(feature = "planted-bugs")]
    pub planted: Option<PlantedTxnBug>,
}

impl Default for DistSenderConfig {
    fn default() -> Self {
        Self {
            timeout: Duration::from_secs(10),
            keepalive_timeout: Duration::from_secs(3),
            probe_after: Duration::from_millis(300),
            outcome_wait: Duration::from_secs(5),
            backoff_min: Duration::from_millis(5),
            backoff_max: Duration::from_millis(50),
            max_offset: Duration::from_millis(500),
            limits: Limits::default(),
            #[cfg(feature = "planted-bugs")]
            planted: None,
        }
    }
}

/// Sends each batch to the range that holds its keys.
pub struct DistSender {
    pub(crate) transport: Arc<dyn Transport>,
    pub(crate) cache: Arc<RangeCache>,
    pub(crate) config: DistSenderConfig,
}

/// The number of leaseholder changes that may each extend the timeout of a call.
const LEASEHOLDER_CHANGES_MAX: u32 = 10;

type TransportResult = Result<BatchResponse, TransportError>;
type InFlight<'a> = FuturesUnordered<BoxFuture<'a, (NodeId, TransportResult)>>;

/// The result of sending a batch to a single range.
pub(crate) enum Routed {
    /// The range responded, possibly with a partial response.
    Answered(Arc<CachedRange>, Box<BatchResponse>),
    /// The batch spans several ranges. No part of it was proposed.
    MultiRange,
}

/// An event that a write in flight waits for.
enum WriteEvent {
    TransportResult(NodeId, TransportResult),
    Probe(NodeId, TransportResult),
    Silence,
}

/// The retry state of one call. `tried` lists the replicas tried since the last backoff.
#[derive(Default)]
struct RoutingState {
    tried: Vec<NodeId>,
    hint: Option<NodeId>,
    /// Whether a node reported a range mismatch without a newer descriptor.
    moved: bool,
    /// Any replica may serve the batch.
    nearest: bool,
    backoff: Duration,
    /// The time at which the call fails, unless progress extends it.
    fail_at: Duration,
    /// The latest reported leaseholder. `changes` counts how often it has changed.
    serves: Option<NodeId>,
    changes: u32,
}

impl DistSender {
    /// Creates a sender over `transport` that uses `cache` for range lookups.
    pub fn new(
        transport: Arc<dyn Transport>,
        cache: Arc<RangeCache>,
        config: DistSenderConfig,
    ) -> Self {
        Self { transport, cache, config }
    }

    /// The range cache, for feeding it hints.
    pub fn cache(&self) -> &Arc<RangeCache> {
        &self.cache
    }

    /// Sends a batch and follows up on partial responses until it is complete.
    pub(crate) async fn route(&self, mut batch: BatchRequest) -> Result<BatchResponse, SendError> {
        let (range, mut response) = match self.route_once(&mut batch).await? {
            Routed::Answered(range, response) => (range, response),
            Routed::MultiRange => return Box::pin(self.send_multi_range(batch)).await,
        };
        let forgets =
            self.drops_resume_spans(&batch) && drop_resume_spans(&batch, &mut response.responses);
        if forgets || is_complete(&batch, &response.responses) {
            return Ok(*response);
        }
        Box::pin(self.continue_partial(batch, &range, *response)).await
    }

    /// Whether a planted bug drops the resume spans of `batch`.
    #[cfg(feature = "planted-bugs")]
    fn drops_resume_spans(&self, batch: &BatchRequest) -> bool {
        batch.requests.iter().any(|request| match &request.kind {
            Some(request::Kind::Scan(_)) => self.has(PlantedTxnBug::ForgetRows),
            Some(request::Kind::ResolveIntent(_)) => self.has(PlantedTxnBug::ForgetIntents),
            Some(request::Kind::RevertIntent(_)) => self.has(PlantedTxnBug::ForgetReverts),
            _ => false,
        })
    }

    #[cfg(feature = "planted-bugs")]
    fn has(&self, bug: PlantedTxnBug) -> bool {
        self.config.planted == Some(bug)
    }

    /// Always false in a build without planted bugs.
    #[cfg(not(feature = "planted-bugs"))]
    #[expect(clippy::unused_self, reason = "same signature as with planted bugs")]
    fn drops_resume_spans(&self, _: &BatchRequest) -> bool {
        false
    }

    /// Sends a batch to the range that holds it. The response may be partial.
    pub(crate) async fn route_once(&self, batch: &mut BatchRequest) -> Result<Routed, SendError> {
        let writes = batch.has_writes();
        let mut locks = LockTimeout::new(batch, self.config.timeout / 2);
        let nearest = !writes && self.goes_to_nearest(batch);
        let now = self.transport.elapsed();
        let (fail_at, mut lookup) = (now + self.config.timeout, BackgroundLookup::new(now));
        let backoff = self.config.backoff_min;
        let mut round = RoutingState { backoff, nearest, fail_at, ..RoutingState::default() };
        let mut reason = String::from("no replica of the range is known");
        loop {
            let Some(range) = self.find_range(batch).await? else {
                // This can also follow a range mismatch. No part of the batch has been proposed.
                locks.restore_timeout(batch);
                return Ok(Routed::MultiRange);
            };
            // The nearest replica may serve a read without its quorum.
            if !nearest || !round.tried.is_empty() {
                self.check_reachable(&range.descriptor)?;
            }
            set_routing_header(batch, &range.descriptor, self.transport.local_node());
            locks.apply(batch);
            let outcome = if writes {
                self.attempt_write(batch, &range, &mut round, &mut lookup).await
            } else {
                self.attempt_read(batch, &range, &mut round, &mut lookup).await
            };
            match outcome {
                Some(NextAction::Done(response)) => {
                    locks.restore_timeout(batch);
                    return Ok(Routed::Answered(range, response));
                }
                // The range is available, and only a slice of the lock timeout has passed.
                Some(NextAction::Fail(SendError::LockConflict {
                    timed_out: true, key, ..
                })) if locks.may_keep_waiting(&key) => {
                    round.fail_at = self.transport.elapsed() + self.config.timeout;
                    round.tried.clear();
                }
                Some(NextAction::Fail(error)) => return Err(error),
                Some(NextAction::Next { reason: why, hint, rerouted }) => {
                    reason = why;
                    self.on_leaseholder_change(&mut round, hint);
                    round.hint = hint.filter(|node| !round.tried.contains(node));
                    if rerouted {
                        round.tried.clear();
                    }
                }
                None => {
                    // Every replica rejected the batch or is unreachable, most likely because of an
                    // election. If one node no longer has a replica, the cached descriptor may be
                    // stale.
                    if std::mem::take(&mut round.moved) {
                        self.forget(&range.descriptor);
                    } else {
                        self.look_up_again(batch, &mut lookup);
                    }
                    round.tried.clear();
                    round.hint = None;
                    lookup.drive(pin!(self.transport.sleep(round.backoff))).await;
                    round.backoff = (round.backoff * 2).min(self.config.backoff_max);
                }
            }
            if self.transport.elapsed() >= round.fail_at {
                let id = range.descriptor.range_id;
                return Err(SendError::Unavailable {
                    message: format!("range r{id} is unavailable: {reason}"),
                });
            }
        }
    }

    /// Extends the timeout when a new leaseholder is reported, because a busy cluster may need
    /// several attempts. The number of extensions is limited, in case two nodes name each other.
    fn on_leaseholder_change(&self, round: &mut RoutingState, serves: Option<NodeId>) {
        if serves.is_some() && serves != round.serves {
            round.serves = serves;
            round.changes += 1;
            if round.changes <= LEASEHOLDER_CHANGES_MAX {
                round.fail_at = self.transport.elapsed() + self.config.timeout;
            }
        }
    }

    /// Whether the call had a keepalive recently. Any keepalive also extends the timeout.
    fn is_alive(&self, keepalive: &LastKeepalive, round: &mut RoutingState) -> bool {
        let Some(last) = keepalive.last() else { return false };
        round.fail_at = round.fail_at.max(last + self.config.timeout);
        self.transport.elapsed() < last + self.config.keepalive_timeout
    }

    /// Chooses the next replica: the hint, the cached leaseholder, the local node, then the others.
    /// A follower read first tries the nearest replica, preferring a follower in a tie. Nodes that
    /// answer no pings come last, or each range that names one would wait for it again.
    fn next_replica(
        &self,
        range: &CachedRange,
        round: &RoutingState,
        pending: &[NodeId],
    ) -> Option<NodeId> {
        let free = |node: &NodeId| {
            !round.tried.contains(node)
                && !pending.contains(node)
                && holds_replica(&range.descriptor, *node)
        };
        let local = self.transport.local_node();
        let is_silent = |node: &NodeId| *node != local && self.transport.is_silent(*node);
        let others = range.descriptor.replicas.iter().map(|r| NodeId(r.node_id));
        if round.nearest && round.tried.is_empty() {
            let nearness = |node: &NodeId| {
                let tiers = self.transport.shared_tiers(*node);
                (is_silent(node), *node != local, Reverse(tiers), Some(*node) == range.leaseholder)
            };
            return others.filter(free).min_by_key(nearness);
        }
        let all = round.hint.into_iter().chain(range.leaseholder).chain([local]).chain(others);
        let mut all = all.filter(free);
        all.clone().find(|node| !is_silent(node)).or_else(|| all.next())
    }

    /// Sends a write to one replica. While that replica is silent, probes the others to see whether
    /// the lease has moved.
    async fn attempt_write<'a>(
        &'a self,
        batch: &BatchRequest,
        range: &CachedRange,
        round: &mut RoutingState,
        lookup: &mut BackgroundLookup<'a>,
    ) -> Option<NextAction> {
        let node = self.next_replica(range, round, &[])?;
        let (keepalive, ticket) = (LastKeepalive::default(), SendTicket::default());
        let answer =
            self.transport.send_write(node, batch.clone(), keepalive.clone(), ticket.clone());
        let mut flight: InFlight<'_> = FuturesUnordered::new();
        flight.push(Box::pin(async move { (node, answer.await) }));
        let withdrawn = || Err(TransportError::withdrawn());
        let (mut probes, mut probed) = (InFlight::new(), vec![]);
        let mut timer = None;
        let mut moved_to = None;
        let mut newer: Option<Arc<CachedRange>> = None;
        // The deadline for the silent node's response, once another node serves the range.
        let mut outcome_deadline = Duration::ZERO;
        loop {
            let event =
                lookup.drive(pin!(self.next_event(&mut flight, &mut probes, &mut timer))).await;
            match event {
                WriteEvent::TransportResult(node, answer) => {
                    return Some(self.classify(node, answer, range, round, true));
                }
                WriteEvent::Probe(other, answer) => {
                    probed.retain(|it| *it != other);
                    if self.record_probe(other, answer, newer.as_deref().unwrap_or(range)) {
                        // The address of a stopped node may drop packets, so that connecting to it
                        // takes longer to fail than the probe takes to find the lease.
                        if ticket.take() {
                            return Some(self.classify(node, withdrawn(), range, round, true));
                        }
                        if moved_to.replace(other).is_none() {
                            let timeout = self.outcome_timeout(node, batch);
                            outcome_deadline = self.transport.elapsed() + timeout;
                            timer = timeout.is_zero().then(|| self.transport.sleep(timeout));
                        }
                    }
                }
                // The node may be found silent only after the new lease was.
                WriteEvent::Silence
                    if self.transport.elapsed() < outcome_deadline
                        && !self.outcome_timeout(node, batch).is_zero() =>
                {
                    timer = None
                }
                WriteEvent::Silence
                    if moved_to.is_none()
                        && self.is_alive(&keepalive, round)
                        && !self.transport.is_silent(node) =>
                {
                    timer = None
                }
                WriteEvent::Silence
                    if moved_to.is_some()
                        || self.transport.elapsed() >= round.fail_at
                        || self.unreachable_regions(&range.descriptor).is_some() =>
                {
                    if ticket.take() {
                        return Some(self.classify(node, withdrawn(), range, round, true));
                    }
                    return Some(NextAction::Fail(unanswered_write(node, moved_to)));
                }
                WriteEvent::Silence => {
                    newer = self.newer_range(batch, range, &[node], lookup);
                    if newer.is_some() && ticket.take() {
                        return Some(self.classify(node, withdrawn(), range, round, true));
                    }
                    // The lease may go to a replica that the write's descriptor does not have yet.
                    let range = newer.as_deref().unwrap_or(range);
                    // The election is near its end by the time that a node counts as silent.
                    let is_urgent = self.transport.is_silent(node);
                    timer = is_urgent.then(|| self.transport.sleep(self.config.probe_after / 3));
                    for other in range.descriptor.replicas.iter().map(|r| NodeId(r.node_id)) {
                        if other != node && !probed.contains(&other) {
                            probed.push(other);
                            let probe = probe(batch, range);
                            probes.push(self.send_to(other, probe, LastKeepalive::default()));
                        }
                    }
                }
            }
        }
    }

    /// Returns the time to wait for the response of `node` once another node serves the range. A
    /// draining node has decided all its proposals before it gave up the lease, so it is only slow.
    fn outcome_timeout(&self, node: NodeId, batch: &BatchRequest) -> Duration {
        let is_one_phase = batch.header.as_ref().is_some_and(|header| header.one_phase);
        let (is_silent, limits) = (self.transport.is_silent(node), &self.config.limits);
        let txn = batch.header.as_ref().and_then(|header| header.txn.as_ref());
        let is_cheap = txn.is_some_and(|txn| txn.sequence <= limits.cheap_retry_writes)
            && batch.encoded_len() <= limits.cheap_retry_bytes;
        let saves_work = writes_intents(batch) && !(is_silent && is_cheap);
        match saves_work || (is_one_phase && self.transport.is_draining(node)) {
            true => self.config.outcome_wait,
            false if is_silent => Duration::ZERO,
            false => self.config.probe_after,
        }
    }

    /// Waits for the response to the write, a response to a probe, or the probe timer.
    async fn next_event(
        &self,
        flight: &mut InFlight<'_>,
        probes: &mut InFlight<'_>,
        timer: &mut Option<BoxFuture<'static, ()>>,
    ) -> WriteEvent {
        poll_fn(|cx| {
            if let Poll::Ready(Some((node, answer))) = Pin::new(&mut *flight).poll_next(cx) {
                return Poll::Ready(WriteEvent::TransportResult(node, answer));
            }
            if let Poll::Ready(Some((node, answer))) = Pin::new(&mut *probes).poll_next(cx) {
                return Poll::Ready(WriteEvent::Probe(node, answer));
            }
            // Create the timer lazily, because the response is often ready at once.
            let timeout = self.config.probe_after;
            let timer = timer.get_or_insert_with(|| self.transport.sleep(timeout));
            timer.as_mut().poll(cx).map(|()| WriteEvent::Silence)
        })
        .await
    }

    /// Sends a read to one replica after another, `probe_after` apart, while they stay silent.
    async fn attempt_read<'a>(
        &'a self,
        batch: &BatchRequest,
        range: &CachedRange,
        round: &mut RoutingState,
        lookup: &mut BackgroundLookup<'a>,
    ) -> Option<NextAction> {
        let mut flight: InFlight<'_> = FuturesUnordered::new();
        let mut pending: Vec<NodeId> = Vec::new();
        // All copies of the read share one keepalive.
        let keepalive = LastKeepalive::default();
        let is_alive = |pending: &[NodeId], round: &mut RoutingState| {
            self.is_alive(&keepalive, round)
                && !pending.iter().all(|it| self.transport.is_silent(*it))
        };
        loop {
            match self.next_replica(range, round, &pending) {
                Some(node) if flight.is_empty() || !is_alive(&pending, round) => {
                    pending.push(node);
                    flight.push(self.send_to(node, batch.clone(), keepalive.clone()));
                }
                None if flight.is_empty() => return None,
                _ => {}
            }
            let timeout = self.config.probe_after;
            let response = lookup.drive(pin!(self.next_response(&mut flight, timeout))).await;
            match response {
                Some((node, answer)) => {
                    pending.retain(|n| *n != node);
                    match self.classify(node, answer, range, round, false) {
                        // One replica's rejection is not final while another copy is in flight.
                        NextAction::Next { hint, rerouted: false, .. } if !flight.is_empty() => {
                            round.hint = hint;
                        }
                        action => return Some(action),
                    }
                }
                None if is_alive(&pending, round) => {}
                None if self.newer_range(batch, range, &pending, lookup).is_some() => {
                    let reason = "no replica answered, and the range has changed".to_owned();
                    return Some(NextAction::Next { reason, hint: None, rerouted: true });
                }
                None if self.transport.elapsed() >= round.fail_at
                    || self.unreachable_regions(&range.descriptor).is_some() =>
                {
                    round.tried.extend(&pending);
                    let reason = "no replica answered in time".to_owned();
                    return Some(NextAction::Next { reason, hint: None, rerouted: false });
                }
                None if self.next_replica(range, round, &pending).is_none() => {
                    // The replicas that rejected the read may serve it by now. The silent ones stay
                    // pending.
                    round.tried.clear();
                }
                None => {}
            }
        }
    }

    fn send_to(
        &self,
        node: NodeId,
        batch: BatchRequest,
        keepalive: LastKeepalive,
    ) -> BoxFuture<'_, (NodeId, TransportResult)> {
        let answer = self.transport.send(node, batch, keepalive);
        Box::pin(async move { (node, answer.await) })
    }

    /// Returns the next response in `flight`, or `None` after `timeout` or if nothing is in flight.
    async fn next_response(
        &self,
        flight: &mut InFlight<'_>,
        timeout: Duration,
    ) -> Option<(NodeId, TransportResult)> {
        let mut timer: Option<BoxFuture<'static, ()>> = None;
        poll_fn(|cx| {
            if let Poll::Ready(Some(answer)) = Pin::new(&mut *flight).poll_next(cx) {
                return Poll::Ready(Some(answer));
            }
            if flight.is_empty() {
                return Poll::Ready(None);
            }
            let timer = timer.get_or_insert_with(|| self.transport.sleep(timeout));
            timer.as_mut().poll(cx).map(|()| None)
        })
        .await
    }
}

impl Sender for DistSender {
    fn send(&self, batch: BatchRequest) -> BoxFuture<'_, Result<BatchResponse, SendError>> {
        Box::pin(self.route(batch))
    }

    fn try_send(&self, batch: &mut BatchRequest) -> Option<BatchResponse> {
        self.read_locally(batch)
    }

    fn is_remote(&self, key: &[u8]) -> bool {
        let leaseholder = self.cache.lookup(key).and_then(|range| range.leaseholder);
        leaseholder.is_some_and(|node| node != self.transport.local_node())
    }

    fn has_global_reads(&self, key: &[u8]) -> bool {
        self.transport.has_global_reads(key)
    }

    fn confined_span(&self, key: &[u8]) -> Option<crdb_keys::Span> {
        let mut span = self.transport.confined_span(key)?;
        if let Some(range) = self.cache().lookup(key) {
            span.start = span.start.max(range.descriptor.start_key.clone());
            span.end = span.end.min(range.descriptor.end_key.clone());
        }
        Some(span)
    }

    fn may_store_at(&self, place: &[u8], key: &[u8]) -> bool {
        self.transport.may_store_at(place, key)
    }

    fn wait_for_clock<'a>(&'a self, clock: &'a Clock, at: Timestamp) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            while let Some(left) = clock.time_until(at) {
                self.transport.sleep(left).await;
            }
        })
    }

    fn range_boundary<'a>(
        &'a self,
        span: &'a crdb_keys::Span,
        reverse: bool,
    ) -> BoxFuture<'a, Result<Option<crdb_keys::Key>, SendError>> {
        Box::pin(self.first_boundary(span, reverse))
    }
}

/// Whether a batch writes intents of a transaction that continues afterwards. Heartbeats and
/// `EndTxn` are excluded, because the record would expire during a long wait for their outcome.
fn writes_intents(batch: &BatchRequest) -> bool {
    use request::Kind::{EndTxn, HeartbeatTxn};
    let goes_on = |header: &BatchHeader| header.txn.is_some() && !header.one_phase;
    let is_of_record =
        |request: &Request| matches!(request.kind, Some(EndTxn(_) | HeartbeatTxn(_)));
    batch.header.as_ref().is_some_and(goes_on) && !batch.requests.iter().any(is_of_record)
}

pub(crate) fn set_routing_header(
    batch: &mut BatchRequest,
    range: &RangeDescriptor,
    gateway: NodeId,
) {
    let header = batch.header.get_or_insert_with(BatchHeader::default);
    header.range_id = range.range_id;
    header.range_generation = range.generation;
    header.gateway_node_id = gateway.get();
}

/// Builds a probe: a read just after the first key of `batch`, which only the leaseholder serves.
/// On that key itself it could wait for an intent of the very transaction that waits for the probe.
fn probe(batch: &BatchRequest, range: &CachedRange) -> BatchRequest {
    let key = BatchSpan::of(batch).map_or_else(
        |_| range.descriptor.start_key.clone(),
        |span| bytes::Bytes::copy_from_slice(span.start),
    );
    let after = bytes::Bytes::from(crdb_keys::encoding::next_key(&key));
    let key = if after < range.descriptor.end_key { after } else { key };
    let get =
        Request { kind: Some(request::Kind::Get(GetRequest { key, ..GetRequest::default() })) };
    let mut probe = BatchRequest { header: None, requests: vec![get] };
    set_routing_header(&mut probe, &range.descriptor, NodeId(0));
    probe
}

/// The error for a write that `node` has not answered, and may have applied.
fn unanswered_write(node: NodeId, moved_to: Option<NodeId>) -> SendError {
    let message = match moved_to {
        Some(other) => format!("{node} did not respond and the lease has moved to {other}"),
        None => format!("{node} did not answer in time"),
    };
    SendError::Ambiguous { message }
}
