//! The interface between the evaluation driver and the node that runs it.

use std::sync::Arc;
use std::time::Duration;

use crdb_keys::RangeId;
use crdb_raftstore::{Mono, Proposal, YieldPoint};
use futures::future::BoxFuture;

use super::metrics::ContentionMetrics;
use crate::{Limits, Sender};

/// The services that the driver needs from the node that hosts the store.
pub trait EvalHost: Send + Sync {
    /// Reads the monotonic clock.
    fn mono(&self) -> Mono;

    /// Submits a proposal to the store.
    fn propose(&self, proposal: Proposal);

    /// Completes after `duration`.
    fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()>;

    /// The sender for requests to transaction records. Without one, lock holders are never pushed.
    fn sender(&self) -> Option<Arc<dyn Sender>>;

    /// Called at each yield point of an evaluation; `range` is the request's range, once known. The
    /// driver awaits the returned future, which lets the simulator interleave other work.
    fn at(&self, _point: YieldPoint, _range: Option<RangeId>) -> Option<BoxFuture<'static, ()>> {
        None
    }

    /// The limits for pushes and intent resolution.
    fn limits(&self) -> Limits {
        Limits::default()
    }

    /// The counters for lock waits and pushes, if the host keeps any.
    fn metrics(&self) -> Option<&ContentionMetrics> {
        None
    }

    /// Whether to treat a STAGING transaction as aborted. This is a planted bug that the checkers
    /// must find.
    #[cfg(feature = "planted-bugs")]
    fn treats_staging_as_aborted(&self) -> bool {
        false
    }
}
