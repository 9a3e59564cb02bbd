//! The state of cluster formation, shared by the start-up task and the services that answer
//! bootstrap votes and `init` calls.

use std::sync::atomic::AtomicBool;

use parking_lot::Mutex;
use tokio::sync::{Notify, mpsc, oneshot};

use crate::formation::{Action, Formation, InitRefusal};

/// The node's progress from its start to being a known member of a replicated cluster.
pub(crate) struct Forming {
    pub(crate) machine: Mutex<Formation>,
    /// The channel that passes the actions of an `init` call to the formation driver.
    pub(crate) actions: mpsc::Sender<Vec<Action>>,
    /// The `init` call that waits for the outcome of the bootstrap.
    pub(crate) init_waiter: Mutex<Option<oneshot::Sender<Result<(), InitRefusal>>>>,
    /// Whether this node has announced itself to every node of `--join`.
    pub(crate) announced: AtomicBool,
    /// Notified once every node of `--join` has reported its cluster id or was unreachable.
    pub(crate) join_checked: Notify,
    /// The last reason for which a member has refused to admit this node.
    pub(crate) join_refusal: Mutex<String>,
    /// Whether start-up has finished waiting for ranges to be fully replicated.
    pub(crate) settled: AtomicBool,
}

impl Forming {
    pub(crate) fn new(machine: Formation, actions: mpsc::Sender<Vec<Action>>) -> Self {
        Self {
            machine: Mutex::new(machine),
            actions,
            init_waiter: Mutex::new(None),
            announced: AtomicBool::new(false),
            join_checked: Notify::new(),
            join_refusal: Mutex::default(),
            settled: AtomicBool::new(false),
        }
    }

    /// Whether the node belongs to a cluster. Its store may not be open yet.
    pub(crate) fn has_joined(&self) -> bool {
        self.machine.lock().is_member()
    }

    /// Reports the outcome of the bootstrap to the waiting `init` call, if there is one.
    pub(crate) fn finish_init(&self, outcome: Result<(), InitRefusal>) {
        if let Some(waiter) = self.init_waiter.lock().take() {
            // The caller may have disconnected.
            drop(waiter.send(outcome));
        }
    }
}
