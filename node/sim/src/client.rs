//! Non-transactional clients, which run one single-key operation at a time through a gateway.
//!
//! A gateway crashes with its node, and reports an outcome that it cannot know as ambiguous. A
//! client does the same when it loses its connection or times out.

use std::sync::Arc;

use crdb_keys::Timestamp;
use crdb_kv::SendError;
use crdb_proto::kv::{
    BatchHeader, BatchRequest, BatchResponse, ConditionalPutRequest, GetRequest, PutRequest,
    Request, request, response,
};

use crate::client_state::{ActiveOp, Client, CompletedRead, WriteOutcome};
use crate::event::Event;
use crate::exec::{TaskReport, TaskRequest};
use crate::history::{Action, MAX_OPS, Op, Value};
use crate::ids::node_id;
use crate::time::{EPOCH, MS};
use crate::world::{Phase, World};

enum OpOutcome {
    Done(Action, Option<Timestamp>),
    Refused,
    Unknown,
}

impl World {
    fn client(&mut self, index: usize) -> &mut Client {
        self.clients.get_mut(index).expect("clients are numbered from zero")
    }

    /// Picks a live node for a client to connect to; usually its previous gateway, `before`.
    pub(crate) fn pick_gateway(&mut self, before: Option<usize>) -> Option<usize> {
        // While there is a preferred gateway, half of the clients use it and the others avoid it.
        let preferred = self
            .preferred_gateway
            .filter(|(_, until)| self.now < *until)
            .map(|(preferred, _)| preferred);
        if let Some(preferred) = preferred
            && self.node(preferred).is_up()
            && self.rng.chance(50)
        {
            return Some(preferred);
        }
        let before = before.filter(|index| Some(*index) != preferred);
        let before = before.filter(|index| self.node(*index).is_up());
        if before.is_some() && self.rng.chance(80) {
            return before;
        }
        let up: Vec<usize> =
            self.nodes.iter().filter(|node| node.is_up()).map(|node| node.index).collect();
        let others: Vec<usize> =
            up.iter().copied().filter(|index| Some(*index) != preferred).collect();
        if others.is_empty() { self.rng.pick(&up) } else { self.rng.pick(&others) }
    }

    pub(crate) fn invoke(&mut self, index: usize) {
        if self.phase == Phase::Settling {
            return;
        }
        let key = self.rng.index(self.keys.len());
        // Reserve part of each key's history for the operations after the faults have ended.
        let room = if self.phase == Phase::Faulty { MAX_OPS - 30 } else { MAX_OPS };
        let done = self.client(index).done_since_heal >= 2;
        let full = done || self.histories.get(key).is_none_or(|ops| ops.len() >= room);
        let before = self.client(index).gateway;
        let Some(gateway) = self.pick_gateway(before).filter(|_| !full) else {
            self.schedule_after(50 * MS, Event::Invoke { client: index });
            return;
        };
        self.next_id += 1;
        let id = self.next_id;
        let known = self.client(index).known.get(&key).copied().flatten();
        let action = match self.rng.index(10) {
            0..4 => Action::Put(id),
            4..6 => Action::Cas(known, id),
            _ => Action::Get(None),
        };
        let timed = matches!(action, Action::Get(_)) && self.rng.chance(self.plan.timed_reads);
        let timed = timed.then(|| {
            // Up to a second in the past or, with `future_reads`, up to the maximum clock offset in
            // the future.
            let longest = if self.plan.future_reads { 1_500 * MS } else { 1_000 * MS };
            let lead = self.rng.within(0..longest);
            let wall = (EPOCH + self.now + lead).saturating_sub(1_000 * MS);
            Timestamp::new(wall, 0)
        });
        if let Some(value) = action_value(action) {
            self.write_outcomes.insert(value, (key, WriteOutcome::Unknown));
        }
        let invoked = self.now;
        let task = self.start_op(index, id, gateway, key, action, timed);
        let current = ActiveOp { id, key, action, timed, invoked, task, gateway };
        let client = self.client(index);
        client.gateway = Some(gateway);
        client.current = Some(current);
        let timeout = self.rng.within(self.plan.op_timeout / 2..self.plan.op_timeout);
        self.schedule_after(timeout, Event::OpTimeout { client: index, op: id });
    }

    fn start_op(
        &mut self,
        client: usize,
        op: u64,
        gateway: usize,
        key: usize,
        action: Action,
        timed: Option<Timestamp>,
    ) -> u64 {
        let key = self.keys.get(key).cloned().expect("it was drawn from the keys");
        let bytes = |value: u64| bytes::Bytes::from(value.to_string());
        let start = key.clone();
        let kind = match action {
            Action::Put(value) => request::Kind::Put(PutRequest { key, value: bytes(value) }),
            Action::Cas(expected, value) => request::Kind::ConditionalPut(ConditionalPutRequest {
                key,
                value: bytes(value),
                expected: expected.map(bytes),
            }),
            Action::Get(_) | Action::CasFailed(_) => {
                request::Kind::Get(GetRequest { key, ..Default::default() })
            }
        };
        let header =
            BatchHeader { read_timestamp: timed.map(Into::into), ..BatchHeader::default() };
        let batch =
            BatchRequest { header: Some(header), requests: vec![Request { kind: Some(kind) }] };
        // Sometimes corrupt the leaseholder cache: a wrong entry must not affect correctness.
        let stray = self.rng.chance(self.plan.stray).then(|| self.rng.index(self.nodes.len()));
        let runtime = Arc::clone(&self.runtime);
        let gateway_of = self.node(gateway).gateway.as_ref().expect("the node is up");
        if let Some(stray) = stray {
            let cache = gateway_of.cache();
            if let Some(known) = cache.lookup(&start) {
                let (range, start) = (known.descriptor.range_id, &known.descriptor.start_key);
                cache.set_leaseholder(range, start, Some(node_id(stray)));
            }
        }
        let work = gateway_of.send(batch, move |result| {
            runtime.submit(TaskRequest::Report(Box::new(TaskReport::OpDone {
                client,
                op,
                result: Box::new(result),
            })));
        });
        self.spawn(gateway, None, work)
    }

    /// Records the result of an operation that the gateway has finished.
    pub(crate) fn op_done(
        &mut self,
        index: usize,
        op: u64,
        result: Result<BatchResponse, SendError>,
    ) -> Result<(), String> {
        let Some(client) = self.clients.get_mut(index) else { return Ok(()) };
        let Some(current) = client.current.as_ref().filter(|current| current.id == op) else {
            return Ok(());
        };
        let (key, gateway) = (current.key, current.gateway);
        let ending = match result {
            Ok(response) => {
                let read = response.read_timestamp.map(Timestamp::from).unwrap_or_default();
                match (current.action, response.responses.first()) {
                    (Action::Get(_), Some(answer)) => {
                        let value = value_of(answer)?;
                        self.completed_reads.push(CompletedRead {
                            key,
                            timestamp: read,
                            value,
                            node: gateway,
                        });
                        OpOutcome::Done(Action::Get(value), None)
                    }
                    (action, Some(_)) => {
                        let at = response.write_timestamp.ok_or("a write without timestamp")?;
                        OpOutcome::Done(action, Some(at.into()))
                    }
                    (_, None) => return Err("a success without a response".into()),
                }
            }
            Err(SendError::ConditionFailed { actual, .. }) => {
                let actual = actual.map(|bytes| parse(&bytes)).transpose()?;
                OpOutcome::Done(Action::CasFailed(actual), None)
            }
            Err(SendError::Ambiguous { .. }) => OpOutcome::Unknown,
            Err(SendError::Unavailable { message }) => {
                self.trace(|| format!("s{} does not serve: {message}", gateway + 1));
                OpOutcome::Refused
            }
            // The gateway's clock is ahead of the store's by more than the maximum offset.
            Err(SendError::Invalid { message }) if message.contains("maximum offset") => {
                OpOutcome::Refused
            }
            Err(other) => return Err(format!("s{} answered {other}: {other:?}", gateway + 1)),
        };
        self.end(index, ending);
        Ok(())
    }

    /// Cancels an operation whose client has timed out.
    pub(crate) fn time_out(&mut self, index: usize, op: u64) {
        let Some(current) = &self.client(index).current else { return };
        if current.id != op {
            return;
        }
        let task = current.task;
        self.tasks.cancel(task);
        self.lose_op(index);
    }

    /// Ends the operations of all clients of a gateway that crashed.
    pub(crate) fn disconnect(&mut self, gateway: usize) {
        for index in 0..self.clients.len() {
            if self.client(index).current.as_ref().is_some_and(|op| op.gateway == gateway) {
                self.lose_op(index);
            }
        }
    }

    fn lose_op(&mut self, index: usize) {
        let current = self.client(index).current.as_ref();
        let writes = current.is_some_and(|op| action_value(op.action).is_some());
        self.end(index, if writes { OpOutcome::Unknown } else { OpOutcome::Refused });
    }

    fn end(&mut self, index: usize, ending: OpOutcome) {
        let healed = matches!(self.phase, Phase::Healing | Phase::Settling);
        let now = self.now;
        self.active_at = now;
        let client = self.client(index);
        let Some(current) = client.current.take() else { return };
        let key = current.key;
        let op = |action, ambiguous| Op {
            client: index,
            invoked: current.invoked,
            returned: if ambiguous { u64::MAX } else { now },
            action,
            ambiguous,
        };
        let value = action_value(current.action);
        let (record, outcome) = match ending {
            OpOutcome::Done(action, written) => {
                let seen = match action {
                    Action::Put(value) | Action::Cas(_, value) => Some(value),
                    Action::Get(value) | Action::CasFailed(value) => value,
                };
                if current.timed.is_none() {
                    client.known.insert(key, seen);
                }
                client.done_since_heal += u64::from(healed);
                let outcome = written.map_or(WriteOutcome::Refused, WriteOutcome::Written);
                // A read at a chosen timestamp is not part of the linearizable history.
                (current.timed.is_none().then(|| op(action, false)), outcome)
            }
            OpOutcome::Refused => (None, WriteOutcome::Refused),
            OpOutcome::Unknown => (Some(op(current.action, true)), WriteOutcome::Unknown),
        };
        self.count(&outcome, record.is_some() || current.timed.is_some());
        if let Some(value) = value {
            self.write_outcomes.insert(value, (key, outcome));
        }
        if let (Some(op), Some(ops)) = (record, self.histories.get_mut(key)) {
            ops.push(op);
        }
        self.trace(|| format!("c{index} k{key} {:?}: {outcome:?} {record:?}", current.action));
        let think = self.rng.within(0..self.plan.think);
        self.schedule_after(think, Event::Invoke { client: index });
    }

    fn count(&mut self, outcome: &WriteOutcome, took_place: bool) {
        let counter = match outcome {
            WriteOutcome::Written(_) => &mut self.stats.writes,
            WriteOutcome::Unknown => &mut self.stats.ambiguous,
            WriteOutcome::Refused if took_place => &mut self.stats.reads,
            WriteOutcome::Refused => &mut self.stats.refused,
        };
        *counter += 1;
    }
}

fn action_value(action: Action) -> Option<u64> {
    match action {
        Action::Put(value) | Action::Cas(_, value) => Some(value),
        Action::Get(_) | Action::CasFailed(_) => None,
    }
}

fn value_of(answer: &crdb_proto::kv::Response) -> Result<Value, String> {
    match &answer.kind {
        Some(response::Kind::Get(get)) => get.value.as_deref().map(parse).transpose(),
        other => Err(format!("unexpected response to a get: {other:?}")),
    }
}

/// Parses a value that a client wrote.
pub(crate) fn parse(bytes: &[u8]) -> Result<u64, String> {
    let text = std::str::from_utf8(bytes).map_err(|error| error.to_string())?;
    text.parse().map_err(|_| format!("no client wrote the value {text:?}"))
}
