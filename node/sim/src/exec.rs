//! A single-threaded executor that runs the nodes' async code in simulated time, in an order
//! determined by the seed.
//!
//! A task belongs to a process, and is dropped at its current await when that crashes. A task's
//! requests to the world (timers, network, store inputs) are queued in the [`Runtime`], which the
//! world drains after each poll. Results arrive in a slot that the task awaits.
//!
//! ```text
//! world: pop event ─ poll task ─▶ future: sleep, send ─▶ runtime ─▶ world: new events
//!                       ▲                                                   │
//!                       └─────────── wake ◀── slot: timer, response ◀───────┘
//! ```
//!
//! Invariants:
//! 1. A woken task is polled once, after a seeded delay, and not while its node is paused.
//! 2. Nothing here reads real time or draws a random number that does not derive from the seed.

use std::collections::BTreeMap;
use std::future::Future;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Wake, Waker};

use crdb_keys::Key;
use crdb_kv::{SendError, TransportError};
use crdb_proto::kv::{BatchRequest, BatchResponse};
use crdb_raftstore::Input;
use futures::future::BoxFuture;
use parking_lot::Mutex;

use crate::oracle::ServedRequest;
use crate::rng::Rng;

/// The result of a KV call between nodes.
pub(crate) type CallResult = Result<BatchResponse, TransportError>;

/// A one-shot value, with the waker of the task that awaits it.
#[derive(Debug)]
pub(crate) struct Slot<T>(Mutex<(Option<T>, Option<Waker>)>);

impl<T> Slot<T> {
    fn new() -> Arc<Self> {
        Arc::new(Self(Mutex::new((None, None))))
    }

    /// Fills the slot; the first value counts.
    pub(crate) fn fill(&self, value: T) {
        let waker = {
            let mut state = self.0.lock();
            if state.0.is_none() {
                state.0 = Some(value);
            }
            state.1.take()
        };
        if let Some(waker) = waker {
            waker.wake();
        }
    }

    fn poll(&self, waker: &Waker) -> Poll<T> {
        let mut state = self.0.lock();
        match state.0.take() {
            Some(value) => Poll::Ready(value),
            None => {
                state.1 = Some(waker.clone());
                Poll::Pending
            }
        }
    }
}

/// The future that awaits the value of a [`Slot`].
pub(crate) struct SlotFuture<T>(Arc<Slot<T>>);

impl<T> Future for SlotFuture<T> {
    type Output = T;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<T> {
        self.0.poll(cx.waker())
    }
}

/// A request from a task to the world.
pub(crate) enum TaskRequest {
    /// Fill `slot` at `at`.
    Timer { at: u64, slot: Weak<Slot<()>> },
    /// Send a batch to the store of `to`.
    Call { from: usize, to: usize, batch: Box<BatchRequest>, reply: Weak<Slot<CallResult>> },
    /// Send the response to a call back to its caller.
    Response { from: usize, response: Box<BatchResponse>, caller: Caller },
    /// Hand an input to the store of a node.
    Input { node: usize, input: Box<Input> },
    /// Run another task on a node.
    Spawn { node: usize, future: BoxFuture<'static, ()> },
    /// Print a line of the trace.
    Trace(String),
    /// Check a served request against the lease oracle.
    Served(Box<ServedRequest>),
    /// Report an event of the workload.
    Report(Box<TaskReport>),
}

/// The state shared by tasks and the world: time, randomness, and the queues of requests and
/// wake-ups.
pub(crate) struct Runtime {
    now: AtomicU64,
    numbers: AtomicU64,
    /// Whether the faults have ended, after which evaluations no longer pause for long.
    pauses_ended: AtomicBool,
    /// Whether tracing is enabled.
    pub(crate) traces: bool,
    rng: Mutex<Rng>,
    requests: Mutex<Vec<TaskRequest>>,
    woken: Mutex<Vec<u64>>,
    /// The highest closed timestamp that any replica of each range has served with.
    pub(crate) closed: Mutex<std::collections::BTreeMap<crdb_keys::RangeId, crdb_keys::Timestamp>>,
}

impl Runtime {
    pub(crate) fn new(seed: u64, traces: bool) -> Arc<Self> {
        Arc::new(Self {
            pauses_ended: AtomicBool::new(false),
            traces,
            now: AtomicU64::new(0),
            numbers: AtomicU64::new(0),
            rng: Mutex::new(Rng::new(seed ^ 0x5eed_0f7a_5c5c_0001)),
            requests: Mutex::default(),
            woken: Mutex::default(),
            closed: Mutex::default(),
        })
    }

    pub(crate) fn set_now(&self, now: u64) {
        self.now.store(now, Ordering::Relaxed);
    }

    /// Disables the long pauses of evaluations.
    pub(crate) fn end_long_pauses(&self) {
        self.pauses_ended.store(true, Ordering::Relaxed);
    }

    pub(crate) fn long_pauses_ended(&self) -> bool {
        self.pauses_ended.load(Ordering::Relaxed)
    }

    /// Simulated time.
    pub(crate) fn now(&self) -> u64 {
        self.now.load(Ordering::Relaxed)
    }

    /// Returns a number that is unique within the run.
    pub(crate) fn unique_number(&self) -> u64 {
        self.numbers.fetch_add(1, Ordering::Relaxed) + 1
    }

    /// Calls `draw` with the random number generator of the tasks.
    pub(crate) fn draw<T>(&self, draw: impl FnOnce(&mut Rng) -> T) -> T {
        draw(&mut self.rng.lock())
    }

    pub(crate) fn submit(&self, request: TaskRequest) {
        self.requests.lock().push(request);
    }

    /// Adds a line to the trace, if tracing is enabled.
    pub(crate) fn trace(&self, line: impl FnOnce() -> String) {
        if self.traces {
            self.submit(TaskRequest::Trace(line()));
        }
    }

    pub(crate) fn take_requests(&self) -> Vec<TaskRequest> {
        std::mem::take(&mut *self.requests.lock())
    }

    pub(crate) fn take_woken(&self) -> Vec<u64> {
        std::mem::take(&mut *self.woken.lock())
    }

    /// Completes `nanos` from now, counted from the call.
    pub(crate) fn sleep(&self, nanos: u64) -> SlotFuture<()> {
        let slot = Slot::new();
        let at = self.now().saturating_add(nanos);
        self.submit(TaskRequest::Timer { at, slot: Arc::downgrade(&slot) });
        SlotFuture(slot)
    }

    /// Sends a batch from one node to another.
    pub(crate) fn call(
        &self,
        from: usize,
        to: usize,
        batch: BatchRequest,
    ) -> SlotFuture<CallResult> {
        let slot = Slot::new();
        let reply = Arc::downgrade(&slot);
        self.submit(TaskRequest::Call { from, to, batch: Box::new(batch), reply });
        SlotFuture(slot)
    }
}

struct TaskWaker {
    runtime: Arc<Runtime>,
    task: u64,
}

impl Wake for TaskWaker {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.runtime.woken.lock().push(self.task);
    }
}

/// The node that awaits the response to a call, and the slot for that response.
#[derive(Clone, Debug)]
pub(crate) struct Caller {
    pub(crate) node: usize,
    pub(crate) reply: Weak<Slot<CallResult>>,
    /// The relay of the call's connection.
    pub(crate) relay: Option<usize>,
}

struct Task {
    node: usize,
    future: BoxFuture<'static, ()>,
    waker: Waker,
    caller: Option<Caller>,
    /// Whether a poll is already scheduled.
    scheduled: bool,
}

/// All tasks of all processes.
#[derive(Default)]
pub(crate) struct Tasks {
    next: u64,
    tasks: BTreeMap<u64, Task>,
}

impl Tasks {
    /// Adds a task of `node`. It must be polled once to start.
    pub(crate) fn add(
        &mut self,
        runtime: &Arc<Runtime>,
        node: usize,
        caller: Option<Caller>,
        future: BoxFuture<'static, ()>,
    ) -> u64 {
        self.next += 1;
        let task = self.next;
        let waker = Waker::from(Arc::new(TaskWaker { runtime: Arc::clone(runtime), task }));
        self.tasks.insert(task, Task { node, future, waker, caller, scheduled: true });
        task
    }

    /// Marks a woken task as scheduled, and returns whether the caller must schedule its poll.
    pub(crate) fn is_due(&mut self, task: u64) -> bool {
        self.tasks.get_mut(&task).is_some_and(|task| !std::mem::replace(&mut task.scheduled, true))
    }

    /// The node of a task, while it runs.
    pub(crate) fn node_of(&self, task: u64) -> Option<usize> {
        self.tasks.get(&task).map(|task| task.node)
    }

    /// Polls a task, and removes it if it has finished.
    pub(crate) fn poll(&mut self, id: u64) {
        let Some(task) = self.tasks.get_mut(&id) else { return };
        task.scheduled = false;
        let waker = task.waker.clone();
        let done = task.future.as_mut().poll(&mut Context::from_waker(&waker)).is_ready();
        if done {
            self.tasks.remove(&id);
        }
    }

    /// Drops a task at its current await.
    pub(crate) fn cancel(&mut self, id: u64) {
        self.tasks.remove(&id);
    }

    /// Drops all tasks of a crashed node, and returns the callers that await their responses.
    pub(crate) fn kill(&mut self, node: usize) -> Vec<Caller> {
        let dead: Vec<u64> =
            self.tasks.iter().filter(|(_, task)| task.node == node).map(|(id, _)| *id).collect();
        let mut callers = Vec::new();
        for id in dead {
            callers.extend(self.tasks.remove(&id).and_then(|task| task.caller));
        }
        callers
    }
}

/// A report from a task to the world.
pub(crate) enum TaskReport {
    /// The gateway has finished an operation of a non-transactional client.
    OpDone { client: usize, op: u64, result: Box<Result<BatchResponse, SendError>> },
    /// The request that measures the latency of a gateway has succeeded.
    Probed { node: usize },
    /// A transaction is about to commit.
    Committing { client: usize, op: u64, gateway: usize },
    /// A transaction that wrote `key` pauses before its commit.
    CommitDelayed { key: Key },
    /// A transaction ended. `violation` describes a violated guarantee, if any.
    TxnDone { client: usize, op: u64, committed: bool, violation: Option<String> },
    /// An attempt of the final sweep failed and will be retried.
    SweepFailed(String),
    /// The final sweep of all keys has finished.
    Swept { violation: Option<String> },
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_task_sleeps_until_its_timer_fires_and_dies_with_its_node() {
        let runtime = Runtime::new(1, false);
        let mut tasks = Tasks::default();
        let (done, of) = (Slot::new(), Arc::clone(&runtime));
        let filled = Arc::clone(&done);
        let task = tasks.add(
            &runtime,
            0,
            None,
            Box::pin(async move {
                of.sleep(5).await;
                filled.fill(of.now());
            }),
        );
        tasks.poll(task);
        let requests = runtime.take_requests();
        let [TaskRequest::Timer { at: 5, slot }] = requests.as_slice() else { panic!("no timer") };
        assert_eq!(done.poll(Waker::noop()), Poll::Pending);
        runtime.set_now(7);
        slot.upgrade().unwrap().fill(());
        assert_eq!(runtime.take_woken(), [task]);
        assert!(tasks.is_due(task) && !tasks.is_due(task));
        tasks.poll(task);
        assert_eq!(done.poll(Waker::noop()), Poll::Ready(7));
        assert_eq!(tasks.node_of(task), None);

        let asleep = Arc::clone(&runtime);
        let second = tasks.add(&runtime, 1, None, Box::pin(async move { asleep.sleep(1).await }));
        tasks.poll(second);
        assert!(tasks.kill(1).is_empty());
        let requests = runtime.take_requests();
        let [TaskRequest::Timer { slot, .. }] = requests.as_slice() else { panic!("no timer") };
        assert!(slot.upgrade().is_none(), "the timer still has a waiter");
    }
}
