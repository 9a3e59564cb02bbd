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

use crate::event::Event;
use crate::exec::{CallResult, Caller, Runtime, TaskRequest};
use crate::plan::MS;
use crate::world::World;

/// A request that a store served.
#[derive(Debug)]
pub(crate) struct ServedRequest {
    node: usize,
    range: RangeId,
    /// The sequence of the lease under which the request was last checked.
    lease: Option<u64>,
    /// The timestamp it was served at, and whether the leaseholder chose that timestamp, which must
    /// then be above the start of the lease.
    timestamp: Timestamp,
    present: bool,
    /// Whether the request allowed a follower read.
    nearest: bool,
}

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
    async fn serve(self, batch: BatchRequest, caller: Caller) {
        let kind = ServedAs::of(&batch);
        let nearest = batch.header.as_ref().is_some_and(|h| h.routing() == Routing::Nearest);
        let asked = if self.runtime.traces { show(&batch) } else { String::new() };
        let (me, from) = (self.node + 1, caller.node + 1);
        self.runtime.trace(|| format!("s{me} for s{from} begins {asked}"));
        let host = SimEvalHost { lease: Mutex::new(None), server: self };
        let waiter = Waiter::of(&batch);
        let mut evaluation = host.server.store.evaluate(batch, host.mono());
        let response = contention::drive(&mut evaluation, &waiter, &host).await;
        let SimEvalHost { server, lease } = host;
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
            server.runtime.submit(TaskRequest::Served(Box::new(ServedRequest {
                node: server.node,
                range: evaluation.range_id().unwrap_or_default(),
                lease: lease.into_inner(),
                timestamp,
                present,
                nearest,
            })));
        }
        let (from, to) = (server.node, caller.node);
        let response = Box::new(response);
        server.runtime.submit(TaskRequest::Response { from, to, response, reply: caller.reply });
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
    let nanos = at.wall_nanos.saturating_sub(crate::node::EPOCH);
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
}

impl EvalHost for SimEvalHost {
    fn mono(&self) -> Mono {
        Mono(self.server.mono_origin + self.server.runtime.now())
    }

    fn propose(&self, proposal: Proposal) {
        let input = Box::new(Input::Propose(proposal));
        self.server.runtime.submit(TaskRequest::Input { node: self.server.node, input });
    }

    fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()> {
        Box::pin(self.server.runtime.sleep(nanos(duration)))
    }

    fn sender(&self) -> Option<Arc<dyn Sender>> {
        Some(Arc::clone(&self.server.sender))
    }

    fn staging_is_aborted(&self) -> bool {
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

impl World {
    /// Starts serving a call that has reached the node `to`.
    pub(crate) fn call_arrives(&mut self, to: usize, batch: BatchRequest, caller: Caller) {
        let Some(server) = self.node(to).server.clone() else {
            self.break_call(caller, 5 * MS, "connection refused");
            return;
        };
        self.is_written_late |= batch.has_writes() && caller.reply.strong_count() == 0;
        let answer_to = caller.clone();
        self.spawn(to, Some(answer_to), Box::pin(server.serve(batch, caller)));
    }

    /// Breaks the connection of a call. The caller usually gets an error, and otherwise has to time
    /// out.
    pub(crate) fn break_call(&mut self, caller: Caller, within: u64, why: &str) {
        if self.rng.chance(70) {
            let delay = self.rng.within(0..within);
            let answer: CallResult = Err(crdb_kv::TransportError::Lost(why.to_owned()));
            self.after(delay, Event::Response { answer: Box::new(answer), caller });
        }
    }

    /// Delivers a response, unless its caller has cancelled.
    pub(crate) fn response_arrives(&mut self, caller: &Caller, answer: CallResult) {
        if let Some(slot) = caller.reply.upgrade() {
            slot.fill(answer);
        }
    }

    /// Checks a served request against the lease oracle.
    pub(crate) fn served(&mut self, served: &ServedRequest) -> Result<(), String> {
        let ServedRequest { node, range, lease, timestamp, present, nearest } = *served;
        let Some(sequence) = lease else {
            if nearest && !present {
                // A follower read needs no lease. The final checks verify its result.
                self.stats.follower_reads += 1;
                return Ok(());
            }
            return Err(format!("s{} served {range} without its lease", node + 1));
        };
        self.oracle.served(range, sequence, node, timestamp, present)
    }

    /// Checks that no two stores hold the lease of one range at this moment.
    pub(crate) fn check_leases(&mut self) -> Result<(), String> {
        for range in self.ranges.iter().copied() {
            let mut holder: Option<usize> = None;
            for node in &self.nodes {
                let Some(handle) = &node.handle else { continue };
                let Some(lease) = handle.lease_of(range, node.mono(self.now)) else { continue };
                if self.plan.steady {
                    self.oracle.held(range, lease.sequence, lease.start, lease.bound)?;
                }
                if let Some(other) = holder {
                    let index = node.index;
                    return Err(format!(
                        "s{} and s{} both hold the lease of {range}",
                        other + 1,
                        index + 1
                    ));
                }
                holder = Some(node.index);
            }
        }
        Ok(())
    }
}
