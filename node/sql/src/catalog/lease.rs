//! Until when what was read of the catalog may be used: as long as the node's liveness record is
//! valid, since schema changes wait for nodes whose record is.
//!
//! On a busy machine a record may lapse although nobody is cut off. Then what runs waits for the
//! next one, and goes on by what it has read if that is still so:
//!
//! ```text
//! record 1 ──────────┤ lapsed              ┌ record 2, which says that version v is in use
//! statement on v ────┤ waits ··············│··┬── goes on
//!                                          └─ the catalog is read: still v
//! ```
//!
//! Why that is safe. Others may have gone on without this node from the lapse on, until record 2
//! was written. Had they changed anything the version would be another one. A node that changes
//! something later finds record 2, and waits for the statement as if the record had never lapsed.
//!
//! Invariant: a lease that lapsed is renewed only if all that is bound to it uses the version that
//! the catalog has.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use crdb_keys::Timestamp;
use futures::future::BoxFuture;

use super::{CatalogData, State};
use crate::limits::Limits;
use crate::timer::Timer;

/// A lease that nobody renews any more.
const ENDED: u64 = 0;

/// Until when snapshots may be used.
pub(super) struct Lease {
    /// Nanoseconds of the wall clock.
    until: AtomicU64,
    patience: Option<Patience>,
}

/// How the caller that needs a lease waits for it to be renewed.
struct Patience {
    timer: Arc<dyn Timer>,
    wait: Duration,
    /// Between two looks.
    pause: Duration,
}

impl fmt::Debug for Lease {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "until {}", self.until.load(Ordering::Relaxed))
    }
}

impl Lease {
    pub(super) fn new(until: Timestamp, timer: &Arc<dyn Timer>, limits: &Limits) -> Self {
        let patience = Patience {
            timer: Arc::clone(timer),
            wait: limits.liveness_wait,
            pause: limits.liveness_pause,
        };
        Self { until: AtomicU64::new(until.wall_nanos), patience: Some(patience) }
    }

    /// One that needs no renewal.
    pub(super) fn for_ever() -> Self {
        Self { until: AtomicU64::new(u64::MAX), patience: None }
    }

    pub(super) fn is_valid_at(&self, wall_nanos: u64) -> bool {
        wall_nanos < self.until.load(Ordering::Acquire)
    }

    pub(super) fn renew(&self, until: Timestamp) {
        self.until.fetch_max(until.wall_nanos, Ordering::AcqRel);
    }

    /// Nobody need wait for it any more.
    pub(super) fn end(&self) {
        self.until.store(ENDED, Ordering::Release);
    }
}

impl crdb_kv::TxnDeadline for Lease {
    fn until(&self) -> Timestamp {
        Timestamp::new(self.until.load(Ordering::Acquire), 0)
    }

    fn wait_for_extension(&self, at: Timestamp) -> BoxFuture<'_, bool> {
        Box::pin(async move {
            let mut left = self.patience.as_ref().map_or(Duration::ZERO, |patience| patience.wait);
            loop {
                let until = self.until();
                if at <= until {
                    return true;
                }
                let Some(patience) = &self.patience else { return false };
                if until.wall_nanos == ENDED || left.is_zero() {
                    return false;
                }
                let pause = patience.pause.min(left);
                patience.timer.sleep(pause).await;
                left -= pause;
            }
        })
    }
}

impl State {
    /// Has the current snapshot, and all that runs on it, go on under the present liveness record.
    /// Not if the catalog, which was read under it and is `data`, is another one by now, nor if
    /// something that still runs on an older version would go on as well.
    pub(super) fn carry_over(&mut self, data: &Arc<CatalogData>) -> bool {
        let Some(current) = &self.current else { return false };
        let lease = &current.lease;
        let mut older = self.older.iter().filter_map(|(_, snapshot)| snapshot.upgrade());
        if !Arc::ptr_eq(&current.data, data) || older.any(|old| Arc::ptr_eq(&old.lease, lease)) {
            return false;
        }
        lease.renew(crdb_kv::TxnDeadline::until(&*self.lease));
        self.lease = Arc::clone(lease);
        true
    }
}
