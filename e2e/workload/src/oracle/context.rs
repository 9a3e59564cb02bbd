//! The state that the streams and readers of an oracle run share.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;

use super::generate::Script;
use super::statement::Dialect;
use crate::driver::Clients;
use crate::session::{Failure, Row, Session, Style};

/// The SQLSTATEs that a run may encounter.
pub(super) struct SqlState;

impl SqlState {
    /// The transaction must be retried.
    pub(super) const RESTART: &str = "40001";
    /// The outcome of the transaction is unknown.
    pub(super) const UNKNOWN: &str = "40003";
    /// The errors that killed, partitioned, paused or tightly limited nodes return: shutdown,
    /// unavailable range or node, timeout, out of memory, or an unavailable table.
    const FAULT_SQLSTATES: [&str; 7] =
        ["57P01", "57P03", "57014", "58000", "08006", "53200", "55P03"];
}

/// The counters of an oracle run.
#[derive(Debug, Default)]
pub(super) struct Counters {
    /// The transactions that committed or rolled back as expected.
    pub(super) ended: u64,
    pub(super) committed: u64,
    pub(super) statements: u64,
    pub(super) bytes: usize,
    pub(super) rows_compared: u64,
    pub(super) observations: u64,
    pub(super) restarts: u64,
    pub(super) splits: u64,
    /// All errors, including those of reads.
    pub(super) failures: Vec<String>,
    pub(super) failed: u64,
    pub(super) unknown: u64,
    /// The kinds of statements in transactions that committed.
    pub(super) kinds: BTreeSet<&'static str>,
}

impl Counters {
    pub(super) fn count(&mut self, script: &Script, committed: bool) {
        self.statements += script.steps.len() as u64;
        if committed {
            self.committed += 1;
            self.bytes += script.bytes;
            self.kinds.extend(script.steps.iter().map(|step| step.statement.kind()));
        }
    }
}

/// The state that the tasks of an oracle run share.
#[derive(Debug)]
pub(super) struct RunContext {
    pub(super) ports: Vec<u16>,
    pub(super) clients: Clients,
    pub(super) dialect: Dialect,
    /// Whether faults or tiny limits may make statements fail.
    pub(super) may_fail: bool,
    /// The divisor for the row counts and sizes of large statements.
    pub(super) divisor: usize,
    pub(super) stop: AtomicBool,
    pub(super) counters: Mutex<Counters>,
    pub(super) findings: Mutex<Vec<(String, Vec<String>)>>,
}

impl RunContext {
    pub(super) fn is_over(&self) -> bool {
        self.stop.load(Ordering::Acquire)
    }

    pub(super) fn find(&self, finding: String, log: &[String]) {
        self.findings.lock().push((finding, log.to_vec()));
        // After an anomaly, later results are meaningless.
        self.stop.store(true, Ordering::Release);
    }

    /// Whether an injected fault or a conflicting transaction explains a failure.
    pub(super) fn is_expected_failure(&self, failure: &Failure) -> bool {
        match failure.state() {
            Some(SqlState::RESTART | SqlState::UNKNOWN) => true,
            Some(state) => self.may_fail && SqlState::FAULT_SQLSTATES.contains(&state),
            None => self.may_fail,
        }
    }

    pub(super) async fn connect(&self, node: usize, style: Style) -> Result<Session, Failure> {
        let port = self.ports.get(node).copied().unwrap_or_default();
        Session::connect(&self.clients.login, port, style, self.clients.isolation).await
    }

    /// Runs a query at `node` on a new connection.
    pub(super) async fn query(&self, node: usize, sql: &str) -> Result<Vec<Row>, Failure> {
        self.connect(node, Style::Simple).await?.query_unprepared(sql).await
    }
}
