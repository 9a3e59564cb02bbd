//! Serving KV requests at a store, with seeded pauses at each yield point of their evaluation.

use std::sync::Arc;
use std::time::Duration;

use crdb_keys::{RangeId, Timestamp, nanos};
use crdb_kv::contention::{EvalHost, Waiter};
use crdb_kv::{PlantedTxnBug, Sender, contention};
use crdb_proto::kv::{BatchRequest, Routing};
use crdb_proto::{Effect, kv};
use crdb_raftstore::{Input, Mono, Proposal, StoreHandle, YieldPoint};
use crdb_storage::MemoryEngine;
use futures::future::BoxFuture;
use parking_lot::Mutex;

use crate::exec::{Caller, Runtime, TaskRequest};
use crate::oracle::ServedRequest;
use crate::time::{EPOCH, MS};

/// The handles with which a process serves KV requests.
#[derive(Clone)]
pub(crate) struct RequestServer {
    pub(crate) runtime: Arc<Runtime>,
    pub(crate) node: usize,
    pub(crate) store: StoreHandle<MemoryEngine>,
    /// The sender for pushing and querying other transactions.
    pub(crate) sender: Arc<dyn Sender>,
    pub(crate) mono_origin: u64,
    /// The maximum duration of an occasional long pause at a yield point.
    pub(crate) long_pause: u64,
    pub(crate) bug: Option<PlantedTxnBug>,
}

impl RequestServer {
    /// Serves one batch, reports it to the oracle, and sends the response.
    pub(crate) async fn serve(self, batch: BatchRequest, caller: Caller) {
        let kind = ServedAs::of(&batch);
        let nearest = batch.header.as_ref().is_some_and(|h| h.routing() == Routing::Nearest);
        let asked = if self.runtime.traces { show(&batch) } else { String::new() };
        let (me, from) = (self.node + 1, caller.node + 1);
        self.runtime.trace(|| format!("s{me} for s{from} begins {asked}"));
        let range = RangeId(batch.header.as_ref().map_or(0, |header| header.range_id));
        let closed = self.store.closed_timestamp_of(range).unwrap_or_default();
        // What one replica has closed binds every later leaseholder.
        let closed = *self
            .runtime
            .closed
            .lock()
            .entry(range)
            .and_modify(|it| *it = closed.max(*it))
            .or_insert(closed);
        let puts_only =
            batch.requests.iter().all(|it| matches!(it.kind, Some(kv::request::Kind::Put(_))));
        let host = SimEvalHost { lease: Mutex::new(None), proposed: false.into(), server: self };
        let waiter = Waiter::of(&batch);
        let mut evaluation = host.server.store.evaluate(batch, host.mono());
        let response = contention::drive(&mut evaluation, &waiter, &host).await;
        let SimEvalHost { server, lease, proposed } = host;
        server
            .runtime
            .trace(|| format!("s{me} for s{from} ends {asked} ─▶ {}", show_answer(&response)));
        let at = |at: Option<kv::Timestamp>| at.map(Timestamp::from).unwrap_or_default();
        let served = match kind {
            _ if response.error.is_some() => None,
            ServedAs::Write { present } => Some((at(response.write_timestamp), present)),
            ServedAs::Read { timed } => Some((at(response.read_timestamp), !timed)),
            ServedAs::Other => None,
        };
        // A write without effect has no timestamp to check.
        let served = served.filter(|(timestamp, _)| !timestamp.is_zero());
        if let Some((timestamp, present)) = served {
            // A repeated write proposes nothing, and reports the timestamp of its intent.
            assert!(
                !(puts_only && proposed.into_inner()) || timestamp > closed,
                "{range} wrote at {timestamp}, although it had closed {closed}"
            );
            server.runtime.submit(TaskRequest::Served(Box::new(ServedRequest {
                node: server.node,
                range: evaluation.range_id().unwrap_or_default(),
                lease: lease.into_inner(),
                timestamp,
                present,
                nearest,
                is_intent: matches!(kind, ServedAs::Write { present: false }),
            })));
        }
        let response = Box::new(response);
        server.runtime.submit(TaskRequest::Response { from: server.node, response, caller });
    }
}

fn show(batch: &BatchRequest) -> String {
    let header = batch.header.clone().unwrap_or_default();
    let at = |at: Option<kv::Timestamp>| at.map_or("-".to_owned(), |at| show_at(at.into()));
    let txn = header.txn.as_ref().map_or_else(String::new, |txn| {
        let (id, write) = (show_id(&txn.id), at(txn.write_timestamp));
        format!("txn {id} at {write}, ")
    });
    let mut flags = String::new();
    for (flag, name) in [
        (header.one_phase, "one phase, "),
        (header.exact_timestamp, "exact, "),
        (header.can_forward_read_timestamp, "can forward, "),
    ] {
        flags.push_str(if flag { name } else { "" });
    }
    let read = at(header.read_timestamp);
    let requests: Vec<String> = batch
        .requests
        .iter()
        .filter_map(|request| request.kind.as_ref())
        .map(|kind| format!("{kind:?}"))
        .collect();
    let range = header.range_id;
    format!("r{range} {txn}{flags}read {read}: {}", requests.join(", "))
}

fn show_answer(response: &kv::BatchResponse) -> String {
    let at = |at: Option<kv::Timestamp>| at.map_or("-".to_owned(), |at| show_at(at.into()));
    if let Some(error) = &response.error {
        return format!("{}: {:?}", error.message, error.kind);
    }
    let kinds: Vec<String> = response
        .responses
        .iter()
        .filter_map(|response| response.kind.as_ref())
        .map(|kind| format!("{kind:?}"))
        .collect();
    let (read, write) = (at(response.read_timestamp), at(response.write_timestamp));
    format!("read {read}, write {write}: {}", kinds.join(", "))
}

/// Formats a transaction id in hexadecimal.
fn show_id(id: &[u8]) -> String {
    id.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Formats a timestamp as milliseconds since the start of the run.
fn show_at(at: Timestamp) -> String {
    let nanos = at.wall_nanos.saturating_sub(EPOCH);
    format!("{}.{:06},{}", nanos / MS, nanos % MS, at.logical)
}

/// The classification of a batch for the lease oracle.
#[derive(Clone, Copy, Debug)]
enum ServedAs {
    Write {
        /// Whether the timestamp must be above the start of the lease. That of an intent need not
        /// be: the intent may predate the lease, and after a handover a transaction may write
        /// lower.
        present: bool,
    },
    Read {
        /// Whether the sender chose the timestamp.
        timed: bool,
    },
    /// A request on transaction records or locks, or an admin request.
    Other,
}

impl ServedAs {
    fn of(batch: &BatchRequest) -> Self {
        let (writes, reads) = (batch.has(Effect::WritesRows), batch.has(Effect::ReadsRows));
        let header = batch.header.as_ref();
        let timed = header.is_some_and(|header| header.read_timestamp.is_some());
        let present = header.is_none_or(|header| {
            header.txn.is_none() || header.one_phase && !header.exact_timestamp
        });
        match (writes, reads) {
            (true, _) => Self::Write { present },
            (false, true) => Self::Read { timed },
            (false, false) => Self::Other,
        }
    }
}

/// The environment in which one request is evaluated.
struct SimEvalHost {
    server: RequestServer,
    /// The sequence of the lease under which the request was last checked.
    lease: Mutex<Option<u64>>,
    proposed: Mutex<bool>,
}

impl EvalHost for SimEvalHost {
    fn mono(&self) -> Mono {
        Mono(self.server.mono_origin + self.server.runtime.now())
    }

    fn propose(&self, proposal: Proposal) {
        *self.proposed.lock() = true;
        let input = Box::new(Input::Propose(proposal));
        self.server.runtime.submit(TaskRequest::Input { node: self.server.node, input });
    }

    fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()> {
        Box::pin(self.server.runtime.sleep(nanos(duration)))
    }

    fn sender(&self) -> Option<Arc<dyn Sender>> {
        Some(Arc::clone(&self.server.sender))
    }

    fn treats_staging_as_aborted(&self) -> bool {
        self.server.bug == Some(PlantedTxnBug::StagingIsAborted)
    }

    /// Pauses the evaluation, usually briefly, so that other tasks run.
    fn at(&self, point: YieldPoint, range: Option<RangeId>) -> Option<BoxFuture<'static, ()>> {
        if point == YieldPoint::AfterLeaseCheck {
            let view = self.server.store.lease_of(range.unwrap_or_default(), self.mono());
            *self.lease.lock() = view.map(|view| view.sequence);
        }
        // Long pauses can keep a lock queue from ever draining, so they stop when the faults end.
        let long_pause =
            if self.server.runtime.long_pauses_ended() { 0 } else { self.server.long_pause };
        let pause = self.server.runtime.draw(|rng| {
            let long = rng.chance(5);
            rng.within(0..MS / 10) + if long { rng.within(0..long_pause) } else { 0 }
        });
        Some(Box::pin(self.server.runtime.sleep(pause)))
    }
}
