//! The lease that limits how long a catalog snapshot may be used.
//!
//! The lease lasts as long as the node's liveness record is valid, because schema changes wait only
//! for live nodes. On a busy machine the record can expire without any network failure. Running
//! statements then wait for the next record, and continue if the catalog has not changed:
//!
//! ```text
//! record 1 ──────────┤ expired             ┌ record 2, which reports version v as in use
//! statement on v ────┤ waits ··············│··┬── continues
//!                                          └─ the catalog is read again: still v
//! ```
//!
//! This is safe. Other nodes may have ignored this node between the expiration and record 2, but
//! any change of theirs would have raised the version. A later schema change sees record 2 and
//! waits for the statement as if the record had never expired.
//!
//! Invariant: an expired lease is renewed only if every snapshot bound to it has the current
//! catalog version.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use crdb_keys::Timestamp;
use crdb_sql_catalog::limits::Limits;
use futures::future::BoxFuture;

use crate::timer::Timer;

/// The expiration of a lease that will never be renewed.
const ENDED: u64 = 0;

/// The deadline for using the catalog snapshots that share this lease.
pub(super) struct CatalogLease {
    /// The expiration, in wall clock nanoseconds.
    until: AtomicU64,
    wait: Option<LeaseWait>,
}

/// The settings for waiting until an expired lease is renewed.
struct LeaseWait {
    timer: Arc<dyn Timer>,
    timeout: Duration,
    /// The interval between checks.
    pause: Duration,
}

impl fmt::Debug for CatalogLease {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "until {}", self.until.load(Ordering::Relaxed))
    }
}

impl CatalogLease {
    pub(super) fn new(until: Timestamp, timer: &Arc<dyn Timer>, limits: &Limits) -> Self {
        let wait = LeaseWait {
            timer: Arc::clone(timer),
            timeout: limits.liveness_wait,
            pause: limits.liveness_poll_interval,
        };
        Self { until: AtomicU64::new(until.wall_nanos), wait: Some(wait) }
    }

    /// Creates a lease that never expires.
    pub(super) fn unlimited() -> Self {
        Self { until: AtomicU64::new(u64::MAX), wait: None }
    }

    pub(super) fn is_valid_at(&self, wall_nanos: u64) -> bool {
        wall_nanos < self.until.load(Ordering::Acquire)
    }

    pub(super) fn renew(&self, until: Timestamp) {
        self.until.fetch_max(until.wall_nanos, Ordering::AcqRel);
    }

    pub(super) fn shorten(&self, until: Timestamp) {
        self.until.fetch_min(until.wall_nanos, Ordering::AcqRel);
    }

    /// Ends the lease for good, so that callers stop waiting for its renewal.
    pub(super) fn end(&self) {
        self.until.store(ENDED, Ordering::Release);
    }
}

impl crdb_kv::TxnDeadline for CatalogLease {
    fn until(&self) -> Timestamp {
        Timestamp::new(self.until.load(Ordering::Acquire), 0)
    }

    fn wait_for_extension(&self, at: Timestamp) -> BoxFuture<'_, bool> {
        Box::pin(async move {
            let mut left = self.wait.as_ref().map_or(Duration::ZERO, |wait| wait.timeout);
            loop {
                let until = self.until();
                if at <= until {
                    return true;
                }
                let Some(wait) = &self.wait else { return false };
                if until.wall_nanos == ENDED || left.is_zero() {
                    return false;
                }
                let pause = wait.pause.min(left);
                wait.timer.sleep(pause).await;
                left -= pause;
            }
        })
    }
}
