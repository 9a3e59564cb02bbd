//! Background work of a node's transactions: the job queue for cleanup and prefetches, and the
//! registry for heartbeats.
//!
//! ```text
//! commit, rollback ─┬▶ jobs (bounded) ─▶ TxnClient::run_cleanup
//! prefetches ───────┘
//! first lock or intent ─▶ registry ────▶ TxnClient::run_heartbeats
//! ```
//!
//! Invariants:
//! 1. The queue is bounded. A transaction that finds it full, or finds no worker, runs its cleanup
//!    itself.
//! 2. `run_jobs` returns after [`Background::close`], once every job is done.

use std::collections::{BTreeMap, VecDeque};
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::task::Poll;

use crdb_keys::Timestamp;
use crdb_proto::kv::TxnMeta;
use futures::future::BoxFuture;
use futures::stream::{FuturesUnordered, Stream as _};
use futures::task::AtomicWaker;
use parking_lot::Mutex;

use crate::Limits;

pub(crate) type Job = BoxFuture<'static, ()>;

/// The job queue of one node's transactions, and the transactions that need heartbeats.
pub(crate) struct Background {
    max_waiting: usize,
    max_running: usize,
    jobs: Mutex<VecDeque<Job>>,
    /// The number of queued and running jobs.
    unfinished: AtomicUsize,
    arrived: AtomicWaker,
    workers: AtomicUsize,
    closed: AtomicBool,
    heartbeats: Mutex<BTreeMap<u64, Arc<HeartbeatState>>>,
}

/// The heartbeat state of a transaction that holds locks or intents.
#[derive(Debug)]
pub(crate) struct HeartbeatState {
    pub(crate) meta: TxnMeta,
    /// Whether a heartbeat was ever sent, so that a record may exist.
    pub(crate) has_heartbeated: AtomicBool,
    /// Whether a heartbeat is in flight.
    pub(crate) heartbeat_in_flight: AtomicBool,
    /// The time of the last successful heartbeat, or of the registration.
    pub(crate) last: Mutex<Timestamp>,
    /// The abort reason, if a heartbeat or a read found the transaction aborted.
    pub(crate) aborted: Mutex<Option<String>>,
}

impl Background {
    pub(crate) fn new(limits: &Limits) -> Self {
        Self {
            max_waiting: limits.jobs_waiting,
            max_running: limits.jobs_running,
            jobs: Mutex::default(),
            unfinished: AtomicUsize::new(0),
            arrived: AtomicWaker::new(),
            workers: AtomicUsize::new(0),
            closed: AtomicBool::new(false),
            heartbeats: Mutex::default(),
        }
    }

    /// Queues a job, or returns it if the queue is full, closed or has no worker.
    pub(crate) fn push(&self, job: Job) -> Result<(), Job> {
        if self.workers.load(Ordering::Acquire) == 0 || self.closed.load(Ordering::Acquire) {
            return Err(job);
        }
        let mut jobs = self.jobs.lock();
        if jobs.len() >= self.max_waiting {
            return Err(job);
        }
        jobs.push_back(job);
        self.unfinished.fetch_add(1, Ordering::Relaxed);
        drop(jobs);
        self.arrived.wake();
        Ok(())
    }

    /// Whether an optional job may be queued: it would start at once and leave half of the slots to
    /// cleanup jobs.
    pub(crate) fn has_spare_capacity(&self) -> bool {
        self.unfinished.load(Ordering::Relaxed) < self.max_running / 2
    }

    /// Whether no job is queued or running.
    pub(crate) fn is_idle(&self) -> bool {
        self.unfinished.load(Ordering::Relaxed) == 0
    }

    /// Makes the worker return once all jobs are done.
    pub(crate) fn close(&self) {
        self.closed.store(true, Ordering::Release);
        self.arrived.wake();
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.closed.load(Ordering::Acquire)
    }

    pub(crate) fn register(&self, number: u64, state: Arc<HeartbeatState>) {
        self.heartbeats.lock().insert(number, state);
    }

    pub(crate) fn unregister(&self, number: u64) {
        self.heartbeats.lock().remove(&number);
    }

    /// Returns the transactions whose last heartbeat was earlier than `before`.
    pub(crate) fn last_heartbeat_before(&self, before: Timestamp) -> Vec<Arc<HeartbeatState>> {
        let heartbeats = self.heartbeats.lock();
        heartbeats.values().filter(|txn| *txn.last.lock() < before).map(Arc::clone).collect()
    }

    /// Runs jobs until the queue is closed and empty. A second concurrent caller returns at once.
    pub(crate) async fn run_jobs(&self) {
        if self.workers.fetch_add(1, Ordering::AcqRel) > 0 {
            // A second worker would steal the wakeups of the first.
            self.workers.fetch_sub(1, Ordering::AcqRel);
            return;
        }
        let mut running: FuturesUnordered<Job> = FuturesUnordered::new();
        poll_fn(|cx| {
            self.arrived.register(cx.waker());
            loop {
                while running.len() < self.max_running {
                    let Some(job) = self.jobs.lock().pop_front() else { break };
                    running.push(job);
                }
                if !matches!(Pin::new(&mut running).poll_next(cx), Poll::Ready(Some(()))) {
                    break;
                }
                self.unfinished.fetch_sub(1, Ordering::Relaxed);
            }
            if self.is_closed() && running.is_empty() && self.jobs.lock().is_empty() {
                return Poll::Ready(());
            }
            Poll::Pending
        })
        .await;
        self.workers.fetch_sub(1, Ordering::AcqRel);
    }
}
