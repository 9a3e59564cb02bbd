//! The state of a simulated cluster, and the event loop that runs one seed.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use crdb_keys::{Key, RangeId, Timestamp, layout};
use crdb_proto::kv::RangeDescriptor;
use crdb_raftstore::{DescriptorChange, Input, Outputs, RangeCount, Store};
use crdb_storage::MemoryEngine;
use futures::future::BoxFuture;
use parking_lot::Mutex;

use crate::client_state::{Client, CompletedRead, TxnClientState, WriteOutcome};
use crate::event::{Event, Scheduled};
use crate::exec::{Caller, Runtime, TaskReport, TaskRequest, Tasks};
use crate::gray_state::{GrayFailure, has_gray_failure};
use crate::history::Op;
use crate::ids::{index_of, store_id};
use crate::liveness_state::Liveness;
use crate::network::Network;
use crate::node::Node;
use crate::oracle::Oracle;
use crate::outcome::{Outcome, Stats};
use crate::plan::{Options, Plan, has_global_reads, has_quiescence, has_stalls, has_zone_configs};
use crate::replica_state::ReplicaStates;
use crate::rng::Rng;
use crate::scenario::Outage;
use crate::time::{MS, TOLERATED_OFFSET};
use crate::txn::foreign_key;
use crate::txn::log::Log;
use crate::txn::work::Keys;

/// Runs a seed.
#[must_use]
pub fn run(seed: u64, options: Options) -> Outcome {
    let mut world = World::new(seed, options);
    let result = catch_unwind(AssertUnwindSafe(|| world.run()));
    let failure = match result {
        Ok(Ok(())) => None,
        Ok(Err(failure)) => Some(failure),
        Err(panic) => {
            let text = panic.downcast_ref::<String>().map(String::as_str);
            let text = text.or_else(|| panic.downcast_ref::<&str>().copied());
            Some(format!("panic: {}", text.unwrap_or("of unknown kind")))
        }
    };
    world.stats.leases = world.oracle.leases() as u64;
    let failure = failure.map(|why| format!("at {:>6} ms: {why}", world.now / MS));
    Outcome { seed, digest: world.digest, stats: world.stats, failure }
}

/// The interval between checks whether a run has settled and can end.
const SETTLED_CHECK_INTERVAL: u64 = 10 * MS;

/// A phase of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    Forming,
    Faulty,
    Healing,
    /// A final transaction finds and resolves abandoned intents.
    Sweeping,
    Settling,
}

pub(crate) struct World {
    pub(crate) options: Options,
    pub(crate) plan: Plan,
    pub(crate) rng: Rng,
    pub(crate) now: u64,
    events: BinaryHeap<Reverse<Scheduled>>,
    sequence: u64,
    pub(crate) digest: u64,
    pub(crate) phase: Phase,
    pub(crate) phase_started: u64,
    pub(crate) nodes: Vec<Node>,
    /// Every range created in the run that was not merged away.
    pub(crate) ranges: BTreeSet<RangeId>,
    /// Whether ranges are merged during random faults.
    pub(crate) has_merges: bool,
    pub(crate) has_stalls: bool,
    /// The last descriptors of the ranges that were merged away, oldest first.
    pub(crate) merged: Vec<RangeDescriptor>,
    pub(crate) network: Network,
    pub(crate) clients: Vec<Client>,
    pub(crate) keys: Vec<Key>,
    pub(crate) histories: Vec<Vec<Op>>,
    pub(crate) write_outcomes: BTreeMap<u64, (usize, WriteOutcome)>,
    pub(crate) completed_reads: Vec<CompletedRead>,
    pub(crate) oracle: Oracle,
    pub(crate) replica_states: ReplicaStates,
    pub(crate) next_id: u64,
    /// The time at which a client last finished an operation.
    pub(crate) active_at: u64,
    pub(crate) txn_clients: Vec<TxnClientState>,
    pub(crate) txn_log: Arc<Mutex<Log>>,
    pub(crate) txn_keys: Arc<Keys>,
    /// The outcomes found in transaction records, by id: the commit timestamp, or `None` for an
    /// abort.
    pub(crate) txn_ends: BTreeMap<bytes::Bytes, Option<Timestamp>>,
    /// Whether clocks may differ by more than the maximum offset in this run.
    pub(crate) skewed: bool,
    /// The gateway that clients prefer, and until when.
    pub(crate) preferred_gateway: Option<(usize, u64)>,
    /// The node whose incoming messages the next fault delays.
    pub(crate) delayed_node: Option<usize>,
    /// The time of the last collection of abandoned transaction records.
    pub(crate) collected_at: u64,
    /// Whether a write of a cancelled request ran since the sweep began. The sweep may have
    /// missed its intent, which only the next reader would resolve.
    pub(crate) is_written_late: bool,
    /// The time of the last check whether the run has settled.
    settled_checked_at: u64,
    /// The last error of the sweep.
    pub(crate) swept: Result<(), String>,
    /// The configuration of all ranges, in a run that draws them.
    pub(crate) zone: Option<crdb_allocator::SpanConfig>,
    /// The faults of a run that has an outage instead of random ones.
    pub(crate) outage: Option<Outage>,
    /// The fault of a run that has a gray failure instead.
    pub(crate) gray: Option<GrayFailure>,
    pub(crate) liveness: Liveness,
    pub(crate) runtime: Arc<Runtime>,
    pub(crate) tasks: Tasks,
    pub(crate) stats: Stats,
}

/// Returns the keys of the clients that use no transactions.
fn client_keys(per_range: usize) -> Vec<Key> {
    let keys = |at| ["\x03zz", "\x04zz", "\x05zz"].map(|it| Key::from(format!("{it}{at}")));
    (0..per_range).flat_map(keys).collect()
}

impl World {
    fn new(seed: u64, options: Options) -> Self {
        let mut rng = Rng::new(seed);
        let mut plan = Plan::new(&mut rng);
        // The runs that measure the time of a recovery have no commit waits.
        let global_reads =
            has_global_reads(seed) && !has_gray_failure(seed) && !crate::has_outage(seed);
        let zone = (has_zone_configs(seed) || global_reads)
            .then(|| crdb_allocator::SpanConfig { global_reads, ..Default::default() });
        if zone.is_some() {
            // A new learner may replace the leaseholder, which then hands its lease over.
            (plan.stores, plan.steady) = (5, false);
        }
        plan.global_reads = global_reads;
        let outage = Outage::of(seed, &mut rng);
        if let Some(outage) = &outage {
            plan = outage.plan(plan, &mut rng);
        }
        if has_gray_failure(seed) {
            plan = plan.with_gray_failure(&mut rng);
        }
        let gray = has_gray_failure(seed).then(|| GrayFailure::draw(&mut rng, plan.stores));
        if has_quiescence(seed) {
            plan = plan.with_quiescence(&mut rng);
        }
        if crate::has_foreign_key(seed) {
            plan = plan.with_foreign_key(foreign_key::KEYS);
        }
        let has_merges = seed % 2 == 1 && gray.is_none();
        if has_merges {
            plan = plan.with_merges(&mut rng);
        }
        let keys = client_keys(plan.keys_per_range);
        Self {
            options,
            zone,
            outage,
            gray,
            liveness: Liveness::default(),
            now: 0,
            events: BinaryHeap::new(),
            sequence: 0,
            digest: seed,
            phase: Phase::Forming,
            phase_started: 0,
            nodes: (0..plan.stores).map(Node::new).collect(),
            ranges: layout::bootstrap_ranges().map(|(range, _)| range).into(),
            has_merges,
            has_stalls: has_stalls(seed),
            merged: Vec::new(),
            network: Network::default(),
            clients: (0..plan.clients).map(|_| Client::new()).collect(),
            histories: vec![Vec::new(); keys.len()],
            keys,
            write_outcomes: BTreeMap::new(),
            completed_reads: Vec::new(),
            oracle: Oracle::default(),
            replica_states: ReplicaStates::default(),
            next_id: 0,
            active_at: 0,
            txn_clients: (0..plan.txn_clients).map(|_| TxnClientState::default()).collect(),
            txn_log: Arc::default(),
            txn_keys: Arc::new(Keys::new(
                &["\x05", "\x04", "\x03"],
                plan.txn_keys,
                plan.accounts,
                plan.mix.across,
            )),
            txn_ends: BTreeMap::new(),
            skewed: plan.offset > 500 * MS || plan.future_reads,
            preferred_gateway: None,
            delayed_node: None,
            collected_at: 0,
            is_written_late: false,
            settled_checked_at: 0,
            swept: Ok(()),
            runtime: Runtime::new(seed, options.trace),
            tasks: Tasks::default(),
            stats: Stats::default(),
            plan,
            rng,
        }
    }

    fn run(&mut self) -> Result<(), String> {
        self.begin()?;
        while let Some(Reverse(next)) = self.events.pop() {
            self.now = next.at;
            self.stats.events += 1;
            // Hash the values that determine the order of events, by multiplying and rotating.
            self.digest = (self.digest ^ next.at ^ next.tie.rotate_left(17))
                .wrapping_mul(0x9e37_79b9_7f4a_7c15)
                .rotate_left(29);
            self.runtime.set_now(self.now);
            self.handle(next.event)?;
            self.serve_tasks()?;
            // Checking all ranges costs more than most events.
            if self.phase == Phase::Settling
                && self.now >= self.settled_checked_at + SETTLED_CHECK_INTERVAL
            {
                self.settled_checked_at = self.now;
                if self.is_settled() {
                    return self.final_checks();
                }
            }
        }
        Err("the event queue is empty before the run has ended".into())
    }

    fn begin(&mut self) -> Result<(), String> {
        for node in 0..self.nodes.len() {
            // Rebalancing may move a lease to any node, so all clocks must be within the maximum
            // offset while the cluster forms.
            self.node(node).offset = self.random_clock_offset().min(TOLERATED_OFFSET);
            if node == 0 {
                let first = self.node(0);
                first.set_time(0);
                let clock = first.clock();
                Store::bootstrap(&first.engine, &clock, first.node_id(), first.store_id(), &[])
                    .map_err(|error| error.to_string())?;
            }
            self.start(node)?;
        }
        self.schedule_after(0, Event::Watch);
        Ok(())
    }

    pub(crate) fn random_clock_offset(&mut self) -> u64 {
        // Favour the extremes.
        match self.rng.index(3) {
            0 => 0,
            1 => self.plan.offset,
            _ => self.rng.within(0..self.plan.offset),
        }
    }

    pub(crate) fn node(&mut self, index: usize) -> &mut Node {
        self.nodes.get_mut(index).expect("nodes are numbered from zero")
    }

    pub(crate) fn schedule_after(&mut self, delay: u64, event: Event) {
        let tie = self.rng.bits();
        self.sequence += 1;
        let scheduled = Scheduled { at: self.now + delay, tie, sequence: self.sequence, event };
        self.events.push(Reverse(scheduled));
    }

    pub(crate) fn trace(&self, line: impl FnOnce() -> String) {
        if self.options.trace {
            print_trace(self.now, &line());
        }
    }

    fn handle(&mut self, event: Event) -> Result<(), String> {
        match event {
            Event::Step { node } => self.step(node)?,
            Event::Finish { node, process } => self.finish(node, process)?,
            Event::Poll { task } => self.poll(task),
            Event::Timer { slot } => {
                if let Some(slot) = slot.upgrade() {
                    slot.fill(());
                }
            }
            Event::Call { to, batch, caller } => self.on_call(to, *batch, caller),
            Event::Response { answer, caller } => self.on_response(&caller, *answer),
            Event::Batch { from, to, batch } => {
                let input = Input::Raft { from: store_id(from), batch: *batch };
                self.deliver(from, to, input);
            }
            Event::Snapshot(transfer) => self.advance_snapshot_transfer(transfer),
            Event::Work { node, process, work } => self.advance_snapshot_work(node, process, work),
            Event::Input { to, input } => self.queue_input(to, *input),
            Event::Invoke { client } => self.invoke(client),
            Event::OpTimeout { client, op } => self.time_out(client, op),
            Event::InvokeTxn { client } => self.invoke_txn(client),
            Event::CancelTxn { client, op } => self.cancel_txn(client, op),
            Event::Fault => self.inject_random_fault(),
            Event::Probe { node } => self.probe(node),
            Event::Health { node, event } => self.handle_health(node, event),
            Event::Load => self.write_load(),
            Event::Restart { node } => {
                if !self.node(node).is_up() && !self.node(node).lost {
                    self.start(node)?;
                }
            }
            // Scheduled faults are dropped once the fault phase has ended.
            Event::CrashNow { .. } | Event::CutNow { .. } | Event::SetOffset { .. }
                if self.phase != Phase::Faulty => {}
            Event::CrashNow { node, restart_after } => self.crash(node, restart_after),
            Event::CutNow { from, to, until } => self.network.cut(from, to, until),
            Event::SetOffset { node, offset } => self.node(node).offset = offset,
            Event::Watch => self.watch()?,
        }
        Ok(())
    }

    // Tasks.

    /// Starts a task of a node; it runs after the event that started it.
    pub(crate) fn spawn(
        &mut self,
        node: usize,
        caller: Option<Caller>,
        future: BoxFuture<'static, ()>,
    ) -> u64 {
        let task = self.tasks.add(&self.runtime, node, caller, future);
        self.schedule_after(0, Event::Poll { task });
        task
    }

    fn poll(&mut self, task: u64) {
        let now = self.now;
        let Some(index) = self.tasks.node_of(task) else { return };
        let node = self.node(index);
        if node.paused_until > now {
            let delay = node.paused_until - now;
            self.schedule_after(delay, Event::Poll { task });
            return;
        }
        node.set_time(now);
        self.tasks.poll(task);
    }

    /// Handles the requests of the tasks, and schedules polls for those that were woken.
    fn serve_tasks(&mut self) -> Result<(), String> {
        for request in self.runtime.take_requests() {
            match request {
                TaskRequest::Timer { at, slot } => {
                    self.schedule_after(at.saturating_sub(self.now), Event::Timer { slot });
                }
                TaskRequest::Call { from, to, batch, reply } => {
                    let caller = Caller { node: from, reply, relay: self.network.relay(from, to) };
                    let calls = self.node(from).calls.entry(to).or_default();
                    calls.retain(|it| it.reply.strong_count() > 0);
                    calls.push(caller.clone());
                    let call = Event::Call { to, batch, caller: caller.clone() };
                    self.send_call(from, to, call, caller);
                }
                TaskRequest::Response { from, response, caller } => {
                    // A write may have waited for the sweep's own lock.
                    self.is_written_late |=
                        response.write_timestamp.is_some() && caller.reply.strong_count() == 0;
                    let answer = Box::new(Ok(*response));
                    let answer = Event::Response { answer, caller: caller.clone() };
                    self.send_call(from, caller.node, answer, caller);
                }
                TaskRequest::Input { node, input } => self.queue_input(node, *input),
                TaskRequest::Spawn { node, future } => drop(self.spawn(node, None, future)),
                TaskRequest::Trace(line) => self.trace(|| line),
                TaskRequest::Served(served) => self.check_served(&served)?,
                TaskRequest::Report(report) => self.handle_report(*report)?,
            }
        }
        for task in self.runtime.take_woken() {
            if self.tasks.is_due(task) {
                let delay = self.rng.within(0..MS / 20);
                self.schedule_after(delay, Event::Poll { task });
            }
        }
        Ok(())
    }

    fn handle_report(&mut self, report: TaskReport) -> Result<(), String> {
        match report {
            TaskReport::OpDone { client, op, result } => self.op_done(client, op, *result)?,
            TaskReport::Committing { client, op, gateway } => {
                self.maybe_interrupt_commit(client, op, gateway)
            }
            TaskReport::Probed { node } => self.record_probe(node)?,
            TaskReport::CommitDelayed { key } => self.on_commit_delayed(key),
            TaskReport::TxnDone { client, op, committed, violation } => {
                self.txn_done(client, op, committed, violation)?;
            }
            TaskReport::SweepFailed(why) => {
                self.trace(|| format!("the sweep failed: {why}"));
                self.swept = Err(why);
            }
            TaskReport::Swept { violation: None } => {
                self.active_at = self.now;
                self.enter(Phase::Settling);
            }
            TaskReport::Swept { violation: Some(why) } => return Err(why),
        }
        Ok(())
    }

    /// Sends a call or its response. It arrives at most once. A lost message breaks the connection,
    /// except in a gray failure, where only the health monitor does.
    fn send_call(&mut self, from: usize, to: usize, event: Event, caller: Caller) {
        if from == to {
            self.schedule_after(0, event);
        } else if !self.send(from, to, event) && self.gray.is_none() {
            self.break_call(caller, 1_000 * MS, "connection timed out");
        }
    }

    // Stores.

    fn start(&mut self, index: usize) -> Result<(), String> {
        let (now, bits, options) = (self.now, self.rng.bits(), self.options);
        let node = self.nodes.get_mut(index).expect("nodes are numbered from zero");
        node.start(now, bits, &self.runtime, options, &self.plan)
            .map_err(|error| format!("cannot start: {error}"))?;
        let process = node.process;
        self.trace(|| format!("s{} starts as process {process}", index + 1));
        let stores = self.stores();
        self.queue_input(index, Input::Stores(stores));
        Ok(())
    }

    pub(crate) fn crash(&mut self, index: usize, restart_after: u64) {
        let now = self.now;
        if !self.node(index).is_up() {
            return;
        }
        let unsynced = self.node(index).engine.unsynced();
        let keep = if self.rng.chance(50) { 0 } else { self.rng.index(unsynced + 1) };
        self.trace(|| format!("s{} crashes, {unsynced} unsynced, keeps {keep}", index + 1));
        // Break the connections of the calls that the node was serving.
        for caller in self.tasks.kill(index) {
            self.break_call(caller, 5 * MS, "connection reset");
        }
        self.disconnect(index);
        self.disconnect_txns(index);
        self.node(index).crash(now, keep);
        self.stats.crashes += 1;
        self.schedule_after(restart_after, Event::Restart { node: index });
    }

    /// Queues an input for a store and schedules its next step.
    pub(crate) fn queue_input(&mut self, index: usize, input: Input) {
        let delay = self.rng.within(0..MS / 20);
        let now = self.now;
        let node = self.node(index);
        if !node.is_up() {
            return;
        }
        node.inputs.push(input);
        if !node.busy && node.wake_at > now + delay {
            node.wake_at = now + delay;
            self.schedule_after(delay, Event::Step { node: index });
        }
    }

    pub(crate) fn deliver(&mut self, from: usize, to: usize, input: Input) {
        if self.node(to).is_up() {
            self.queue_input(to, input);
        } else if self.rng.chance(50) {
            let lost = Input::Unreachable(store_id(to));
            self.send(to, from, Event::Input { to: from, input: Box::new(lost) });
        }
    }

    /// Sends `event` over the route of its connection. Returns false if it is lost.
    pub(crate) fn send(&mut self, from: usize, to: usize, event: Event) -> bool {
        let relay = match &event {
            Event::Health { .. } => None,
            Event::Response { caller, .. } => caller.relay,
            _ => self.network.relay(from, to),
        };
        let (now, healthy, kind) = (self.now, self.phase != Phase::Faulty, event.connection());
        let mut cross = |link, at| {
            self.network.arrival_times(&mut self.rng, &self.plan, healthy, link, kind, at)
        };
        let mut arrivals = cross((from, relay.unwrap_or(to)), now);
        if let (Some(relay), Some(&at)) = (relay, arrivals.first()) {
            let resumes = self.nodes.get(relay).map_or(0, |it| it.paused_until);
            arrivals = cross((relay, to), at.max(resumes));
        }
        let Some((first, more)) = arrivals.split_first() else { return false };
        if let (Event::Batch { batch, .. }, Some(second)) = (&event, more.first()) {
            let batch = batch.clone();
            self.schedule_after(second - now, Event::Batch { from, to, batch });
        }
        self.schedule_after(first - now, event);
        true
    }

    pub(crate) fn dispatch_outputs(
        &mut self,
        from: usize,
        outputs: Outputs<MemoryEngine>,
    ) -> Result<(), String> {
        for (to, batch) in outputs.messages {
            let to = index_of(to);
            self.send(from, to, Event::Batch { from, to, batch: Box::new(batch) });
        }
        for request in outputs.snapshots {
            self.queue_snapshot(from, request);
        }
        for work in outputs.work {
            self.queue_work(from, Box::new(work));
        }
        for lookup in outputs.lookups {
            if let Some(gateway) = &self.node(from).gateway {
                gateway.look_up(lookup);
            }
        }
        for count in outputs.counts {
            self.count_range(from, count);
        }
        for DescriptorChange { descriptor, leader } in outputs.descriptors {
            self.record_range(&descriptor)?;
            self.check_new_voters(&descriptor)?;
            self.check_new_quorum(&descriptor)?;
            if let Some(gateway) = &self.node(from).gateway {
                gateway.descriptor_changed(descriptor, leader);
            }
        }
        Ok(())
    }

    /// Runs a recount at once, and delivers its result to the store after a delay.
    fn count_range(&mut self, node: usize, mut count: RangeCount<MemoryEngine>) {
        self.trace(|| format!("s{} makes a {count:?}", node + 1));
        loop {
            match count.advance() {
                Ok(None) => {}
                Ok(Some(counted)) => {
                    let takes = self.rng.within(MS..500 * MS);
                    let input = Box::new(counted);
                    return self.schedule_after(takes, Event::Input { to: node, input });
                }
                // A store whose engine cannot be read stops by itself.
                Err(_) => return,
            }
        }
    }
}

/// Prints a line of the trace.
#[expect(clippy::print_stdout, reason = "printing the trace was requested")]
fn print_trace(now: u64, line: &str) {
    println!("{:>9}.{:03} ms  {line}", now / MS, now % MS / 1_000);
}
