//! The state of the simulated clients, and the results that they record for the final checks.

use std::collections::BTreeMap;

use crdb_keys::Timestamp;

use crate::history::{Action, Value};

/// The state of a non-transactional client.
#[derive(Debug)]
pub(crate) struct Client {
    pub(crate) current: Option<ActiveOp>,
    /// The node that the client is connected to.
    pub(crate) gateway: Option<usize>,
    /// The last value that the client saw for each key.
    pub(crate) known: BTreeMap<usize, Value>,
    /// Operations that succeeded since the faults ended.
    pub(crate) done_since_heal: u64,
}

#[derive(Debug)]
pub(crate) struct ActiveOp {
    pub(crate) id: u64,
    pub(crate) key: usize,
    pub(crate) action: Action,
    /// The read timestamp, if the client chose one.
    pub(crate) timed: Option<Timestamp>,
    pub(crate) invoked: u64,
    /// The task that runs the operation at the gateway.
    pub(crate) task: u64,
    pub(crate) gateway: usize,
}

impl Client {
    pub(crate) fn new() -> Self {
        Self { current: None, gateway: None, known: BTreeMap::new(), done_since_heal: 0 }
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.current.is_none()
    }
}

/// The state of a transaction client.
#[derive(Debug, Default)]
pub(crate) struct TxnClientState {
    pub(crate) current: Option<RunningTxn>,
    /// The node that the client is connected to.
    pub(crate) gateway: Option<usize>,
    /// Transactions that committed since the faults ended.
    pub(crate) done_since_heal: u64,
}

#[derive(Debug)]
pub(crate) struct RunningTxn {
    pub(crate) op: u64,
    pub(crate) task: u64,
    pub(crate) gateway: usize,
}

impl TxnClientState {
    pub(crate) fn is_idle(&self) -> bool {
        self.current.is_none()
    }
}

/// A completed non-transactional read.
#[derive(Clone, Debug)]
pub(crate) struct CompletedRead {
    pub(crate) key: usize,
    pub(crate) timestamp: Timestamp,
    pub(crate) value: Option<u64>,
    pub(crate) node: usize,
}

/// The outcome of a non-transactional write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WriteOutcome {
    Written(Timestamp),
    Refused,
    Unknown,
}
