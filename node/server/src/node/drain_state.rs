//! The flags that say whether a node is draining, and why. [`drain`](crate::node::drain) acts on
//! them.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::sync::watch;

/// A drain that an administrator requested. It expires unless it is renewed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct DrainOrder {
    /// The expiration, on the clock of [`elapsed`](crate::clock::elapsed).
    pub(crate) until: Duration,
    /// Whether SQL clients are still served, so that only the leases move.
    pub(crate) keep_clients: bool,
}

/// The drain and shutdown requests of a node.
#[derive(Default)]
pub(crate) struct DrainState {
    /// Whether the process is shutting down gracefully.
    pub(crate) shutting_down: AtomicBool,
    /// The drain that an administrator requested, if any.
    pub(crate) order: watch::Sender<Option<DrainOrder>>,
    /// Whether all steps of that drain have run.
    pub(crate) drained: AtomicBool,
    /// An administrator's request to exit. Sending fails if the process does not listen for it.
    pub(crate) stop_requests: watch::Sender<bool>,
}

impl DrainState {
    /// Whether the node is draining, for a shutdown or for an administrator.
    pub(crate) fn is_draining(&self) -> bool {
        self.shutting_down.load(Ordering::Acquire) || self.order.borrow().is_some()
    }
}
