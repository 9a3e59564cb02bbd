//! The test harness: a single-threaded cluster of stores on in-memory engines, with a manual clock.

mod requests;
mod stalls;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::ControlFlow;
use std::sync::Arc;
use std::task::Waker;
use std::time::Duration;

use bytes::Bytes;
use crdb_allocator::{StoreInfo, StoreStatus};
use crdb_keys::hlc::{Clock, ManualClock};
use crdb_keys::{NodeId, RangeId, StoreId};
use crdb_proto::kv::{self, BatchRequest, BatchResponse, RangeDescriptor};
use crdb_proto::peer::RaftBatch;
use crdb_raftstore::{
    DescriptorChange, Evaluation, Input, LockWait, Mono, Outputs, Progress, RangeStatus,
    ReceivedSnapshot, ReplicaChange, SnapshotError, SnapshotId, SnapshotOutcome, SnapshotRequest,
    SnapshotSend, SnapshotWork, Store, StoreConfig, StoreHandle, check_stats,
};
use crdb_storage::{Engine as _, MemoryEngine};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

pub(crate) use self::requests::*;

/// Wall time at which every test begins.
const EPOCH_NANOS: u64 = 1_700_000_000_000_000_000;
/// Time a message takes.
const LATENCY: Duration = Duration::from_millis(1);

pub(crate) const MAX_OFFSET: Duration = Duration::from_millis(500);

/// A store with its engine, clocks and pending inputs.
pub(crate) struct Node {
    pub(crate) engine: MemoryEngine,
    pub(crate) wall: Arc<ManualClock>,
    /// Nanoseconds that this node's wall clock leads.
    pub(crate) skew: i64,
    pub(crate) clock: Clock,
    pub(crate) store: Option<Store<MemoryEngine>>,
    pub(crate) inputs: Vec<Input>,
    pub(crate) deadline: Mono,
    pub(crate) descriptors: Vec<DescriptorChange>,
    incarnation: u64,
    stall: Option<stalls::Stall>,
}

/// A message or a piece of work in flight.
enum InFlight {
    Batch { from: u32, to: u32, batch: RaftBatch },
    Snapshot { from: u32, to: u32, id: SnapshotId, send: Box<SnapshotSend<MemoryEngine>> },
    Work { node: u32, incarnation: u64, work: SnapshotWork<MemoryEngine> },
    Report { to: u32, input: Input },
}

/// The events in flight, ordered by arrival time.
#[derive(Default)]
struct InFlightQueue(VecDeque<(Mono, InFlight)>);

impl InFlightQueue {
    fn push(&mut self, flight: (Mono, InFlight)) {
        let place = self.0.partition_point(|(at, _)| *at <= flight.0);
        self.0.insert(place, flight);
    }
}

/// A request in progress.
pub(crate) struct Call {
    pub(crate) node: u32,
    pub(crate) evaluation: Evaluation<MemoryEngine>,
}

/// A hook that sees each batch from one node to another, and may change it.
pub(crate) type Filter = Box<dyn FnMut(u32, u32, &mut RaftBatch)>;

/// The cluster.
pub(crate) struct Cluster {
    pub(crate) now: Mono,
    pub(crate) nodes: BTreeMap<u32, Node>,
    flights: InFlightQueue,
    /// Directed pairs of nodes between which messages are dropped.
    pub(crate) cut: BTreeSet<(u32, u32)>,
    /// A node whose raft messages take this long, each way.
    pub(crate) distant: Option<(u32, Duration)>,
    pub(crate) calls: BTreeMap<u64, Call>,
    /// The lock that each blocked call is waiting for.
    pub(crate) lock_waits: BTreeMap<u64, LockWait>,
    pub(crate) responses: BTreeMap<u64, BatchResponse>,
    next_call: u64,
    pub(crate) configure: fn(&mut StoreConfig),
    /// If set, stores that start from now on draw their limits from this seed.
    pub(crate) limits_seed: Option<u64>,
    pub(crate) members: BTreeSet<u32>,
    pub(crate) dead: BTreeSet<u32>,
    pub(crate) decommissioning: BTreeSet<u32>,
    /// Nodes that are reported as draining.
    pub(crate) draining: BTreeSet<u32>,
    /// A hook on every batch sent.
    pub(crate) filter: Option<Filter>,
    /// Whether snapshots are lost without a report to the sender.
    pub(crate) lose_snapshots: bool,
    /// Whether all nodes reject snapshots.
    pub(crate) refuse_snapshots: bool,
    /// Nodes that have no room for a snapshot.
    pub(crate) full: BTreeSet<u32>,
    /// If set, snapshot requests wait here, with their senders, until the test sends them.
    pub(crate) held_snapshots: Option<Vec<(u32, SnapshotRequest)>>,
    /// The number of snapshots sent.
    pub(crate) snapshots_sent: usize,
    /// The number of steps of snapshot work that may still run. At zero the work pauses.
    pub(crate) work_parts: usize,
}

impl Default for Cluster {
    fn default() -> Self {
        Self {
            // Not zero, which the store treats as an unset time.
            now: Mono(1_000_000_000),
            nodes: BTreeMap::new(),
            flights: InFlightQueue::default(),
            cut: BTreeSet::new(),
            distant: None,
            calls: BTreeMap::new(),
            lock_waits: BTreeMap::new(),
            responses: BTreeMap::new(),
            next_call: 0,
            configure: |_| {},
            limits_seed: None,
            members: BTreeSet::new(),
            dead: BTreeSet::new(),
            decommissioning: BTreeSet::new(),
            draining: BTreeSet::new(),
            filter: None,
            lose_snapshots: false,
            refuse_snapshots: false,
            full: BTreeSet::new(),
            held_snapshots: None,
            snapshots_sent: 0,
            work_parts: usize::MAX,
        }
    }
}

impl Cluster {
    /// A cluster without stores; those it gets are configured by `configure`.
    pub(crate) fn configured(configure: fn(&mut StoreConfig)) -> Self {
        Self { configure, ..Self::default() }
    }

    /// A cluster of one store that holds all ranges.
    pub(crate) fn bootstrap() -> Self {
        Self::default().with_first_store()
    }

    fn with_first_store(self) -> Self {
        let mut cluster = self;
        cluster.add(1);
        let node = &cluster.nodes[&1];
        Store::bootstrap(&node.engine, &node.clock, NodeId(1), StoreId(1), &[]).unwrap();
        cluster.start(1);
        cluster.wait("a leaseholder", |cluster| cluster.leaseholder(4).is_some());
        cluster
    }

    /// A cluster of three stores, with three replicas of each range.
    pub(crate) fn of_three() -> Self {
        Self::default().with_three_stores()
    }

    /// Like [`Self::of_three`], for scripts that show each replica after each step: no message is
    /// held back, and no range quiesces.
    pub(crate) fn scripted() -> Self {
        let configure = |config: &mut StoreConfig| {
            config.limits.append_batching_interval = Duration::ZERO;
            config.limits.quiescing_ranges_max = 0;
        };
        Self::configured(configure).with_three_stores()
    }

    fn with_three_stores(self) -> Self {
        let mut cluster = self.with_first_store();
        cluster.add(2);
        cluster.add(3);
        cluster.start(2);
        cluster.start(3);
        cluster.publish_stores();
        cluster.wait("three voters of every range", |cluster| {
            let ranges = cluster.handle(1).ranges();
            ranges.iter().all(|range| range.descriptor.replicas.len() == 3 && !joint(range))
                && [2, 3].iter().all(|n| cluster.handle(*n).counts().replicas == 4)
        });
        cluster
    }

    /// A cluster of three stores, restarted with the configuration that `configure` makes.
    pub(crate) fn three(configure: fn(&mut StoreConfig)) -> Self {
        let mut cluster = Self::of_three();
        for id in 1..=3 {
            cluster.crash(id, usize::MAX);
        }
        cluster.configure = configure;
        for id in 1..=3 {
            cluster.start(id);
        }
        cluster.publish_stores();
        cluster.wait("a leaseholder", |cluster| cluster.leaseholder(4).is_some());
        cluster
    }

    pub(crate) fn add(&mut self, id: u32) {
        let wall = Arc::new(ManualClock::new(EPOCH_NANOS + self.now.0));
        let clock = Clock::new(Arc::clone(&wall) as _, MAX_OFFSET);
        let node = Node {
            engine: MemoryEngine::new(),
            wall,
            skew: 0,
            clock,
            store: None,
            inputs: Vec::new(),
            deadline: Mono(0),
            descriptors: Vec::new(),
            incarnation: 0,
            stall: None,
        };
        self.nodes.insert(id, node);
        self.members.insert(id);
    }

    pub(crate) fn start(&mut self, id: u32) {
        let (now, configure) = (self.now, self.configure);
        self.set_clock(id);
        let node = self.nodes.get_mut(&id).unwrap();
        node.incarnation += 1;
        node.clock = Clock::new(Arc::clone(&node.wall) as _, MAX_OFFSET);
        let incarnation = u64::from(id) * 1000 + node.incarnation;
        let mut config = StoreConfig::new(NodeId(id), StoreId(id), incarnation);
        config.seed = u64::from(id);
        if let Some(seed) = self.limits_seed {
            draw_limits(&mut config, seed);
        }
        configure(&mut config);
        let store = Store::open(node.engine.clone(), node.clock.clone(), config, now).unwrap();
        node.store = Some(store);
        node.deadline = now;
        node.inputs.clear();
    }

    /// Simulates a machine crash, in which `keep` unsynced writes survive.
    pub(crate) fn crash(&mut self, id: u32, keep: usize) {
        let node = self.nodes.get_mut(&id).unwrap();
        (node.store, node.stall) = (None, None);
        node.inputs.clear();
        node.engine.crash(keep);
        self.calls.retain(|_, call| call.node != id);
    }

    /// Sends the list of stores to every running store.
    pub(crate) fn publish_stores(&mut self) {
        let stores: Vec<StoreInfo> = self
            .members
            .iter()
            .map(|id| StoreInfo {
                status: if self.dead.contains(id) { StoreStatus::Dead } else { StoreStatus::Live },
                draining: self.draining.contains(id),
                decommissioning: self.decommissioning.contains(id),
                ..StoreInfo::empty(NodeId(*id))
            })
            .collect();
        for node in self.nodes.values_mut().filter(|node| node.store.is_some()) {
            node.inputs.push(Input::Stores(stores.clone()));
        }
    }

    pub(crate) fn handle(&self, id: u32) -> StoreHandle<MemoryEngine> {
        self.nodes[&id].store.as_ref().expect("the node runs").handle()
    }

    pub(crate) fn is_up(&self, id: u32) -> bool {
        self.nodes[&id].store.is_some()
    }

    pub(crate) fn input(&mut self, id: u32, input: Input) {
        self.nodes.get_mut(&id).unwrap().inputs.push(input);
    }

    fn set_clock(&mut self, id: u32) {
        let now = self.now.0;
        let node = self.nodes.get_mut(&id).unwrap();
        node.wall.set((EPOCH_NANOS + now).saturating_add_signed(node.skew));
    }

    /// The true wall time, without any node's skew.
    pub(crate) fn wall_nanos(&self) -> u64 {
        EPOCH_NANOS + self.now.0
    }

    /// Advances the simulated time by `by`.
    pub(crate) fn run(&mut self, by: Duration) {
        let end = self.now.after(by);
        while self.advance(end) {}
    }

    /// Runs until `done`, for at most 30 s of cluster time.
    pub(crate) fn wait(&mut self, what: &str, mut done: impl FnMut(&Self) -> bool) {
        let end = self.now.after(Duration::from_secs(30));
        while !done(self) {
            assert!(self.advance(end), "not within 30 s: {what}\n{}", self.describe());
        }
    }

    /// Advances to the next event before `end`. Returns false if there is none.
    pub(crate) fn advance(&mut self, end: Mono) -> bool {
        self.settle();
        let flight = self.flights.0.front().map_or(Mono::NEVER, |(at, _)| *at);
        let due = self.nodes.values().filter(|node| node.store.is_some());
        let next = due.map(|node| node.deadline).min().unwrap_or(Mono::NEVER).min(flight);
        if next > end {
            self.now = end;
            let ids: Vec<u32> = self.nodes.keys().copied().collect();
            ids.into_iter().for_each(|id| self.set_clock(id));
            return false;
        }
        self.now = self.now.max(next);
        let ids: Vec<u32> = self.nodes.keys().copied().collect();
        ids.iter().for_each(|id| self.set_clock(*id));
        while self.flights.0.front().is_some_and(|(at, _)| *at <= self.now) {
            let (_, flight) = self.flights.0.pop_front().unwrap();
            self.deliver(flight);
        }
        for id in ids {
            let node = &self.nodes[&id];
            if node.store.is_some() && (node.deadline <= self.now || !node.inputs.is_empty()) {
                self.step(id);
            }
        }
        // Let callers see their responses now rather than at the next event.
        self.settle();
        true
    }

    /// Steps nodes and polls requests until only time can change anything.
    pub(crate) fn settle(&mut self) {
        loop {
            self.poll_calls();
            let busy: Vec<u32> = self
                .nodes
                .iter()
                .filter(|(_, node)| node.store.is_some() && !node.inputs.is_empty())
                .map(|(id, _)| *id)
                .collect();
            if busy.is_empty() {
                return;
            }
            busy.into_iter().for_each(|id| self.step(id));
        }
    }

    fn deliver(&mut self, flight: InFlight) {
        let (to, input) = match flight {
            InFlight::Batch { from, to, batch } => (to, Input::Raft { from: StoreId(from), batch }),
            InFlight::Snapshot { from, to, id, send } => {
                let received = self.nodes[&to]
                    .store
                    .as_ref()
                    .map(|store| receive(&store.handle(), from, *send).map(Box::new));
                let outcome = match received {
                    Some(Ok(_)) => SnapshotOutcome::Delivered,
                    _ => SnapshotOutcome::Failed,
                };
                let report = Input::SnapshotReport { id, outcome };
                let report = InFlight::Report { to: from, input: report };
                self.flights.push((self.now.after(LATENCY), report));
                let Some(Ok(received)) = received else { return };
                (to, Input::Snapshot(received))
            }
            InFlight::Work { node, incarnation, mut work } => {
                if self.nodes[&node].incarnation != incarnation || !self.is_up(node) {
                    return;
                }
                let done = match self.work_parts.checked_sub(1) {
                    None => ControlFlow::Continue(()),
                    Some(left) => {
                        self.work_parts = left;
                        work.advance()
                    }
                };
                match done {
                    ControlFlow::Break(None) => return,
                    ControlFlow::Break(Some(input)) => (node, input),
                    ControlFlow::Continue(()) => {
                        let flight = InFlight::Work { node, incarnation, work };
                        return self.flights.push((self.now.after(LATENCY), flight));
                    }
                }
            }
            InFlight::Report { to, input } => (to, input),
        };
        let node = self.nodes.get_mut(&to).unwrap();
        if node.store.is_some() {
            node.inputs.push(input);
        }
    }

    fn step(&mut self, id: u32) {
        let now = self.now;
        let node = self.nodes.get_mut(&id).unwrap();
        if node.stall.is_some() {
            return self.step_stalled(id);
        }
        let Some(store) = &mut node.store else { return };
        let mut inputs = std::mem::take(&mut node.inputs);
        let outputs = match store.step(now, &mut inputs) {
            Ok(outputs) => outputs,
            Err(error) => panic!("n{id} stopped: {error}"),
        };
        node.deadline = outputs.next_deadline;
        self.send(id, outputs);
    }

    fn send(&mut self, from: u32, outputs: Outputs<MemoryEngine>) {
        let at = self.now.after(LATENCY);
        for (to, mut batch) in outputs.messages {
            let to = to.get();
            if let Some(filter) = &mut self.filter {
                filter(from, to, &mut batch);
            }
            let encoded = prost::Message::encode_to_vec(&batch);
            let batch = prost::Message::decode(Bytes::from(encoded)).unwrap();
            if !self.cut.contains(&(from, to)) && self.nodes.contains_key(&to) {
                let far = self.distant.filter(|(node, _)| [from, to].contains(node));
                let at = far.map_or(at, |(_, delay)| self.now.after(delay));
                self.flights.push((at, InFlight::Batch { from, to, batch }));
            }
        }
        for request in outputs.snapshots {
            self.send_snapshot(from, request);
        }
        let incarnation = self.nodes[&from].incarnation;
        for work in outputs.work {
            self.flights.push((at, InFlight::Work { node: from, incarnation, work }));
        }
        for lookup in outputs.lookups {
            // Answer as a lookup through the meta range would.
            let up = self.nodes.values().filter_map(|node| node.store.as_ref());
            let holder = up.map(Store::handle).find(|store| {
                let range = store.descriptor_of(&lookup.key).map_or(0, |range| range.range_id);
                store.holds_lease(RangeId(range), self.now)
                    && !self.cut.contains(&(from, id_of(store)))
            });
            if let Some(range) = holder.and_then(|store| store.descriptor_of(&lookup.key)) {
                let input = Input::Descriptor((*range).clone());
                self.flights.push((at, InFlight::Report { to: from, input }));
            }
        }
        for mut count in outputs.counts {
            let counted = loop {
                if let Some(counted) = count.advance().unwrap() {
                    break counted;
                }
            };
            self.flights.push((at, InFlight::Report { to: from, input: counted }));
        }
        self.nodes.get_mut(&from).unwrap().descriptors.extend(outputs.descriptors);
    }

    pub(crate) fn send_snapshot(&mut self, from: u32, request: SnapshotRequest) {
        if let Some(held) = &mut self.held_snapshots {
            return held.push((from, request));
        }
        let (id, to) = (request.id, request.to.get());
        let at = self.now.after(LATENCY);
        let input = Input::SnapshotReport { id, outcome: SnapshotOutcome::Failed };
        if self.refuse_snapshots || self.full.contains(&to) {
            return self.flights.push((at, InFlight::Report { to: from, input }));
        }
        self.snapshots_sent += 1;
        let begun = self.handle(from).begin_snapshot(request);
        if self.lose_snapshots {
            return;
        }
        let flight = match begun {
            Ok(send) if !self.cut.contains(&(from, to)) => {
                InFlight::Snapshot { from, to, id, send: Box::new(send) }
            }
            _ => InFlight::Report { to: from, input },
        };
        self.flights.push((at, flight));
    }

    /// Checks each replica's statistics against a scan. Returns the numbers of replicas with exact
    /// and with estimated statistics.
    pub(crate) fn check_stats(&self) -> (usize, usize) {
        let (mut exact, mut estimated) = (0, 0);
        for node in self.nodes.values().filter(|node| node.store.is_some()) {
            for range in node.store.as_ref().unwrap().handle().ranges() {
                let range = RangeId(range.descriptor.range_id);
                match check_stats(&node.engine.snapshot(), range).unwrap() {
                    Some(true) => exact += 1,
                    Some(false) => estimated += 1,
                    None => {}
                }
            }
        }
        (exact, estimated)
    }

    /// Starts a request at a node.
    pub(crate) fn call(&mut self, node: u32, request: BatchRequest) -> u64 {
        let evaluation = self.handle(node).evaluate(request, self.now);
        self.next_call += 1;
        self.calls.insert(self.next_call, Call { node, evaluation });
        self.next_call
    }

    fn poll_calls(&mut self) {
        let ids: Vec<u64> = self.calls.keys().copied().collect();
        for id in ids {
            self.poll_call(id);
        }
    }

    fn poll_call(&mut self, id: u64) {
        let now = self.now;
        self.lock_waits.remove(&id);
        while let Some(call) = self.calls.get_mut(&id) {
            let node = call.node;
            match call.evaluation.poll(now, Waker::noop()) {
                Progress::Yield(_) => {}
                Progress::Propose(proposal) => {
                    let node = self.nodes.get_mut(&node).unwrap();
                    node.inputs.push(Input::Propose(proposal));
                    return;
                }
                Progress::Done(response) => {
                    self.calls.remove(&id);
                    self.responses.insert(id, *response);
                }
                Progress::WaitLock(wait) => {
                    self.lock_waits.insert(id, *wait);
                    return;
                }
                Progress::CheckHolders(holders) => {
                    call.evaluation.finish_check(
                        holders.into_iter().map(|(_, it)| it.id),
                        true,
                        now,
                    );
                }
                Progress::WaitLatch
                | Progress::WaitLease
                | Progress::WaitClock(_)
                | Progress::WaitProposal => return,
            }
        }
    }

    /// Runs a request at a node to its end.
    pub(crate) fn request(&mut self, node: u32, request: BatchRequest) -> BatchResponse {
        let id = self.call(node, request);
        self.wait("the response", |cluster| cluster.responses.contains_key(&id));
        self.responses.remove(&id).unwrap()
    }

    pub(crate) fn put(&mut self, node: u32, key: &str, value: &str) -> BatchResponse {
        self.request(node, put(key, value))
    }

    /// The value at a node, or the error.
    pub(crate) fn get(&mut self, node: u32, key: &str) -> Result<Option<String>, Box<kv::Error>> {
        let response = self.request(node, get(key));
        match response.error {
            Some(error) => Err(Box::new(error)),
            None => Ok(value_of(&response)),
        }
    }

    /// The node that leads `range` and may serve it.
    pub(crate) fn leaseholder(&self, range: u64) -> Option<u32> {
        self.nodes
            .iter()
            .filter(|(_, node)| node.store.is_some())
            .map(|(id, _)| *id)
            .find(|id| self.handle(*id).holds_lease(RangeId(range), self.now))
    }

    /// The range that holds the row `name` by the newest descriptor, and the node that may serve
    /// it.
    pub(crate) fn owner(&self, name: &str) -> Option<(RangeDescriptor, u32)> {
        let up = self.nodes.iter().filter(|(_, node)| node.store.is_some());
        let known = up.filter_map(|(id, _)| self.handle(*id).descriptor_of(&key(name)));
        let newest = known.max_by_key(|descriptor| descriptor.generation)?;
        let holder = self.leaseholder(newest.range_id)?;
        Some(((*newest).clone(), holder))
    }

    /// Runs a request at the leaseholder of the row `name`, and retries while it is misrouted or
    /// the range is unavailable.
    pub(crate) fn routed(&mut self, name: &str, request: &BatchRequest) -> BatchResponse {
        use kv::error::Kind;
        let end = self.now.after(Duration::from_secs(30));
        loop {
            self.wait("a leaseholder", |cluster| cluster.owner(name).is_some());
            let (descriptor, holder) = self.owner(name).unwrap();
            let mut request = request.clone();
            request.header.get_or_insert_default().range_id = descriptor.range_id;
            let response = self.request(holder, request);
            let retry = response.error.as_ref().is_some_and(|error| {
                matches!(
                    error.kind,
                    Some(Kind::RangeMismatch(_) | Kind::NotLeaseholder(_) | Kind::Unavailable(_))
                )
            });
            if !retry || self.now > end {
                return response;
            }
            self.run(Duration::from_millis(10));
        }
    }

    pub(crate) fn status(&self, id: u32, range: u64) -> Option<RangeStatus> {
        self.handle(id).ranges().into_iter().find(|status| status.descriptor.range_id == range)
    }

    /// Describes each node's replica of the table range, one line per node.
    pub(crate) fn describe(&self) -> String {
        let mut out = String::new();
        for (id, node) in &self.nodes {
            let line = match &node.store {
                None => "down".into(),
                Some(_) => self.status(*id, 4).map_or("no replica".into(), |status| {
                    let holds = self.handle(*id).holds_lease(RangeId(4), self.now);
                    let role = if status.is_leader { "leader" } else { "follower" };
                    let lease = if holds { " lease" } else { "" };
                    format!(
                        "r4/{} term {} {role}{lease} applied {} last {}",
                        status.replica_id, status.term, status.applied_index, status.last_index
                    )
                }),
            };
            out.push_str(&format!("n{id} {line}\n"));
        }
        out
    }
}

/// Passes a whole snapshot to `store`, which writes it to files.
pub(crate) fn receive(
    store: &StoreHandle<MemoryEngine>,
    from: u32,
    mut send: SnapshotSend<MemoryEngine>,
) -> Result<ReceivedSnapshot, SnapshotError> {
    let mut receiver = store.receive_snapshot(StoreId(from), send.header)?;
    while let Some(frame) = send.stream.next_frame()? {
        receiver.add_frame(&frame)?;
    }
    receiver.finish()
}

/// Changes the replicas of a range, at its leaseholder, and waits until that is done.
pub(crate) fn change(cluster: &mut Cluster, range: u64, change: ReplicaChange) {
    let holder = cluster.leaseholder(range).unwrap();
    let before = cluster.status(holder, range).unwrap().descriptor.generation;
    cluster.input(holder, Input::ChangeReplicas { range_id: RangeId(range), change });
    cluster.wait("the change", |cluster| {
        cluster.status(holder, range).unwrap().descriptor.generation > before
    });
    cluster.run(Duration::from_millis(300));
}

fn id_of(store: &StoreHandle<MemoryEngine>) -> u32 {
    store.config().store_id.get()
}

/// Draws random limits from `seed`. Request timeouts keep their defaults, because tests wait only
/// briefly.
fn draw_limits(config: &mut StoreConfig, seed: u64) {
    let mut rng = StdRng::seed_from_u64(seed);
    let mut below = |below| rng.random_range(0..below);
    let (drawn, usual) = (crdb_raftstore::Limits::draw(&mut below), config.limits);
    config.limits = crdb_raftstore::Limits {
        lease_wait_timeout: usual.lease_wait_timeout,
        transfer_latch_timeout: usual.transfer_latch_timeout,
        transfer_timeout: usual.transfer_timeout,
        transfer_response_timeout: usual.transfer_response_timeout,
        ..drawn
    };
    config.concurrency = crdb_concurrency::Limits::draw(&mut below);
}

fn joint(range: &RangeStatus) -> bool {
    range
        .descriptor
        .replicas
        .iter()
        .any(|replica| !matches!(replica.r#type(), kv::ReplicaType::Voter))
}
