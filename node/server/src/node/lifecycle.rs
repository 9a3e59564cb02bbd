//! The state that a node needs only at the two ends of its life: while it finds its cluster, and
//! while it gives its work away.

use std::sync::atomic::AtomicBool;

use parking_lot::Mutex;
use tokio::sync::{Notify, mpsc, oneshot, watch};

use super::admin_drain::DrainOrder;
use crate::formation::{Action, Formation, InitRefusal};

/// From the start of the process until the node is a known member of a replicated cluster.
pub(crate) struct Forming {
    pub(crate) machine: Mutex<Formation>,
    /// Actions that an `init` call set off, for the task that carries them out.
    pub(crate) actions: mpsc::Sender<Vec<Action>>,
    pub(crate) init_waiter: Mutex<Option<oneshot::Sender<Result<(), InitRefusal>>>>,
    /// Whether each node of `--join` has heard of this one.
    pub(crate) announced: AtomicBool,
    /// Told once each node of `--join` was asked, or tried, for the id of its cluster.
    pub(crate) join_checked: Notify,
    /// Whether the ranges of a new cluster have had their replicas, or that took too long.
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
            settled: AtomicBool::new(false),
        }
    }
}

/// Drains and orders to stop.
#[derive(Default)]
pub(crate) struct Leaving {
    /// Whether the process is shutting down.
    pub(crate) draining: AtomicBool,
    /// The drain that an administrator ordered, see [`super::admin_drain`].
    pub(crate) drain_order: watch::Sender<Option<DrainOrder>>,
    /// Whether nothing is left to be given away under that order.
    pub(crate) drained: AtomicBool,
    /// Where the process listens for an order to stop, if it does.
    pub(crate) stop_orders: watch::Sender<bool>,
}
