//! The clients of a workload: they make calls while faults are injected, then read at every node.
//!
//! ```text
//! clients   ──call──call──call──┐
//! nemesis   ────fault────heal───┴─> all healed ─> final reads at every node ─> checker
//! ```
//!
//! Invariants:
//! 1. Only the final reads are retried, and each attempt is recorded as a separate call.
//! 2. After a call with an unknown outcome, the client continues as a new process on a new
//!    connection.
//! 3. A run is reported as unknown if too few calls succeeded, if some kind of call never
//!    succeeded, or if no fault took effect.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use anyhow::Result;
use crdb_testkit::Timeout;
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

use crate::history::{Call, EventClock, Outcome};
use crate::report::kind;
use crate::session::{Failure, Isolation, Session, Style};
use crate::workload::Workload;

/// The pause after a failed connection attempt.
const RECONNECT_PAUSE: Duration = Duration::from_millis(100);
/// The maximum factor by which a client raises its call timeout after a slow call.
const CALL_TIMEOUT_FACTOR_MAX: u32 = 4;
/// The SQLSTATEs for a relation, a constraint and a row that exist already.
const DUPLICATE: [&str; 3] = ["42P07", "42710", "23505"];

/// The connection settings and behaviour of a run's clients.
#[derive(Clone, Debug)]
pub struct Clients {
    /// The SQL port of each node.
    pub ports: Vec<u16>,
    /// The user and database, as a connection string.
    pub login: String,
    /// The number of concurrent clients. Each stays with one node.
    pub count: usize,
    /// The initial timeout for one call.
    pub call_timeout: Duration,
    /// The isolation level of transactions.
    pub isolation: Isolation,
    /// The seed for all random choices.
    pub seed: u64,
}

impl Clients {
    async fn connect(&self, node: usize, style: Style) -> Result<Session, Failure> {
        let port = self.ports.get(node).copied().unwrap_or_default();
        Session::connect(&self.login, port, style, self.isolation).await
    }

    /// Runs each statement until it succeeds, trying one node after another: a new cluster may need
    /// a moment, and a nemesis may have stopped a node.
    ///
    /// # Errors
    ///
    /// A statement still fails at the timeout.
    pub async fn set_up(&self, statements: &[String]) -> Result<()> {
        for sql in statements {
            let poll = Timeout::Short.poll(format!("{sql} succeeds"));
            let mut attempts = 0;
            while let Err(failure) =
                self.execute_once(attempts % self.ports.len().max(1), sql).await
            {
                attempts += 1;
                poll.retry(failure).await?;
            }
        }
        Ok(())
    }

    async fn execute_once(&self, node: usize, sql: &str) -> Result<(), Failure> {
        let mut session = self.connect(node, Style::Simple).await?;
        // A duplicate means that an earlier attempt succeeded and its response was lost.
        match timeout(Duration::from_secs(30), session.execute(sql, &[])).await {
            Ok(Err(Failure::Fail(why))) if DUPLICATE.iter().any(|state| why.starts_with(state)) => {
                Ok(())
            }
            Ok(outcome) => outcome.map(drop),
            Err(_) => Err(session.interrupted("no answer in 30 s")),
        }
    }
}

/// Runs the clients of one workload, and holds the state that they share.
#[derive(Debug)]
pub struct Driver<W> {
    /// The workload.
    pub workload: W,
    /// The clients' settings.
    pub clients: Clients,
    /// The source of event numbers and times for the history.
    pub clock: EventClock,
    stop: AtomicBool,
    processes: AtomicU64,
    succeeded: AtomicU64,
    /// The kinds of calls started so far, and whether any call of each kind succeeded.
    kinds: Mutex<BTreeMap<String, bool>>,
}

impl<W: Workload> Driver<W> {
    /// Creates the driver for one run.
    #[must_use]
    pub fn new(workload: W, clients: Clients) -> Arc<Self> {
        Arc::new(Driver {
            workload,
            clients,
            clock: EventClock::default(),
            stop: AtomicBool::new(false),
            processes: AtomicU64::new(0),
            succeeded: AtomicU64::new(0),
            kinds: Mutex::default(),
        })
    }

    /// Creates the tables and their initial rows.
    ///
    /// # Errors
    ///
    /// A statement keeps failing.
    pub async fn set_up(&self) -> Result<()> {
        let tables = self.workload.tables();
        let create = |table: &crate::workload::Table| {
            format!("CREATE TABLE {} ({})", table.name, table.columns)
        };
        let mut statements: Vec<String> = tables.iter().map(create).collect();
        statements.extend(self.workload.preload());
        self.clients.set_up(&statements).await
    }

    /// The number of successful calls so far.
    pub fn succeeded(&self) -> u64 {
        self.succeeded.load(Ordering::Relaxed)
    }

    /// Stops the clients if at least `least` calls succeeded, including one of each kind that was
    /// started. Returns whether it did.
    pub fn stop_if_conclusive(&self, least: u64) -> bool {
        // Held until the clients are stopped, so that no call of a new kind starts in between.
        let kinds = self.kinds.lock();
        let is_conclusive = self.succeeded() >= least && kinds.values().all(|ok| *ok);
        if is_conclusive {
            self.stop();
        }
        is_conclusive
    }

    /// Starts the clients. They run until [`Self::stop`], or until `most` calls have succeeded.
    pub fn start(self: &Arc<Self>, most: u64) -> JoinSet<Vec<Call<W::Op>>> {
        let mut clients = JoinSet::new();
        for n in 0..self.clients.count {
            let driver = Arc::clone(self);
            clients.spawn(async move { driver.client(n, most).await });
        }
        clients
    }

    /// Stops the clients after their current calls.
    pub fn stop(&self) {
        self.stop.store(true, Ordering::Release);
    }

    fn next_process_id(&self) -> u64 {
        self.processes.fetch_add(1, Ordering::Relaxed)
    }

    async fn client(&self, n: usize, most: u64) -> Vec<Call<W::Op>> {
        let mut rng = StdRng::seed_from_u64(self.clients.seed.wrapping_add(n as u64 + 1));
        let node = n % self.clients.ports.len().max(1);
        let style = if rng.random_bool(0.5) { Style::Simple } else { Style::Prepared };
        let mut calls: Vec<Call<W::Op>> = Vec::new();
        let mut process = self.next_process_id();
        let mut session: Option<Session> = None;
        let mut limit = self.clients.call_timeout;
        while !self.stop.load(Ordering::Acquire) && self.succeeded() < most {
            let open = match session.take() {
                Some(open) => open,
                // No call was made yet, so there is nothing to record.
                None => match self.clients.connect(node, style).await {
                    Ok(open) => open,
                    Err(_) => {
                        tokio::time::sleep(RECONNECT_PAUSE).await;
                        continue;
                    }
                },
            };
            let Some(op) = self.next_op(&mut rng) else { break };
            let started = Instant::now();
            let (call, kept) = self.call(process, node, open, op, limit).await;
            // On an overloaded machine a fixed timeout would let no call finish.
            let (base, took) = (self.clients.call_timeout, started.elapsed());
            limit = (took * 2).clamp(base, base * CALL_TIMEOUT_FACTOR_MAX);
            session = kept;
            if call.outcome == Outcome::Info {
                process = self.next_process_id();
            }
            calls.push(call);
        }
        calls
    }

    /// Draws the next operation and records its kind, unless the clients were stopped.
    fn next_op(&self, rng: &mut StdRng) -> Option<W::Op> {
        let mut kinds = self.kinds.lock();
        if self.stop.load(Ordering::Acquire) {
            return None;
        }
        let op = self.workload.next(rng);
        kinds.entry(kind(&op)).or_default();
        Some(op)
    }

    /// Makes one call. Also returns the session if it can be reused.
    async fn call(
        &self,
        process: u64,
        node: usize,
        mut session: Session,
        requested: W::Op,
        limit: Duration,
    ) -> (Call<W::Op>, Option<Session>) {
        let (invoked, invoked_at) = self.clock.stamp();
        let perform = self.workload.perform(&mut session, requested.clone());
        let outcome = match timeout(limit, perform).await {
            Ok(outcome) => outcome,
            Err(_) => Err(session.interrupted("no answer in time")),
        };
        let (completed, completed_at) = self.clock.stamp();
        let (outcome, op, error) = match outcome {
            Ok(op) => (Outcome::Ok, op, None),
            Err(Failure::Info(why)) if !W::is_read(&requested) => {
                (Outcome::Info, requested.clone(), Some(why))
            }
            Err(failure) => (Outcome::Fail, requested.clone(), Some(failure.to_string())),
        };
        let error = error.map(|why| session.explain(why));
        *self.kinds.lock().entry(kind(&requested)).or_default() |= outcome == Outcome::Ok;
        if outcome == Outcome::Ok {
            self.succeeded.fetch_add(1, Ordering::Relaxed);
        }
        let times = (invoked_at, completed_at);
        let kept = if outcome == Outcome::Info { None } else { self.reset_session(session).await };
        let call = Call { process, node, invoked, completed, times, outcome, requested, op, error };
        (call, kept)
    }

    async fn reset_session(&self, mut session: Session) -> Option<Session> {
        if !session.is_clean() {
            timeout(self.clients.call_timeout, session.rollback()).await.ok()?.ok()?;
        }
        session.is_clean().then_some(session)
    }

    /// Runs the workload's final reads through every node, retrying each until it succeeds.
    ///
    /// # Errors
    ///
    /// A node still fails long after all faults were healed.
    pub async fn final_reads(&self) -> Result<Vec<Call<W::Op>>> {
        let (mut calls, limit) = (Vec::new(), self.clients.call_timeout * CALL_TIMEOUT_FACTOR_MAX);
        for node in 0..self.clients.ports.len() {
            let process = self.next_process_id();
            let style = if node % 2 == 0 { Style::Simple } else { Style::Prepared };
            let mut session: Option<Session> = None;
            let poll = Timeout::Short.poll(format!("the final reads at node {} succeed", node + 1));
            for op in self.workload.final_reads() {
                loop {
                    let open = match session.take() {
                        Some(open) => Ok(open),
                        None => self.clients.connect(node, style).await,
                    };
                    let why = match open {
                        Ok(open) => {
                            let (call, kept) =
                                self.call(process, node, open, op.clone(), limit).await;
                            session = kept;
                            let why = call.error.clone();
                            calls.push(call);
                            why
                        }
                        Err(failure) => Some(failure.to_string()),
                    };
                    let Some(why) = why else { break };
                    poll.retry(format!("{op:?}: {why}")).await?;
                }
            }
        }
        Ok(calls)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::workloads::bank::Bank;

    #[test]
    fn a_run_does_not_end_during_the_first_call_of_a_kind() {
        let seed = crdb_testkit::seed();
        let clients = Clients {
            ports: Vec::new(),
            login: String::new(),
            count: 1,
            call_timeout: Duration::ZERO,
            isolation: Isolation::Serializable,
            seed,
        };
        let (driver, mut rng) = (Driver::new(Bank::new(""), clients), StdRng::seed_from_u64(seed));
        let op = driver.next_op(&mut rng).unwrap();
        assert!(!driver.stop_if_conclusive(0));
        driver.kinds.lock().insert(kind(&op), true);
        assert!(driver.stop_if_conclusive(0));
        assert!(driver.next_op(&mut rng).is_none());
    }
}
