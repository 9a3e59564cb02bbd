//! Notices a disk that is slow to take the log in, and a data directory that is gone.
//!
//! While a write of the log hangs, the store says nothing, so its leases lapse and other nodes take
//! them. A disk that hangs again and again would get them back each time: this is what it is for.
//! The store then gives its leases away, takes no replicas, and the node is not ready, until the
//! disk has been well for a while.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use crdb_keys::nanos;
use tracing::{info, warn};

use super::NodeError;
use super::shared::Shared;
use crate::clock::elapsed;
use crate::limits::Limits;

/// Says when the disk hangs, which the store's own thread cannot, until the node stops.
pub(crate) async fn report_stalls(shared: Arc<Shared>) {
    let mut hung = false;
    while shared.pause(shared.limits().disk_check_interval).await {
        let hangs = shared.disk.hangs(elapsed(), shared.limits());
        let store = shared.dir.path().display();
        if hangs && !hung {
            warn!(%store, "the disk stalls: this node is not ready, and others take its leases");
        } else if hung && !hangs {
            info!(%store, "the disk takes writes again");
        }
        hung = hangs;
    }
}

/// Stops the node when its files are removed. Open files still take writes then, so the node would
/// go on to acknowledge what no restart brings back.
pub(crate) async fn guard_directory(shared: Arc<Shared>) {
    while shared.pause(shared.limits().disk_check_interval).await {
        let engine = shared.dir.db().join("CURRENT");
        if let Ok(Ok(false)) = shared.tasks.spawn_blocking(move || engine.try_exists()).await {
            return shared.fail(NodeError::Wiped(shared.dir.path().to_owned()));
        }
    }
}

/// How the disk of the store does, as its steps tell.
#[derive(Debug, Default)]
pub(crate) struct DiskWatch {
    /// When the step under way began to write, nanoseconds; 0 between two.
    began: AtomicU64,
    /// When a write ended last that took too long, nanoseconds; 0: none did.
    hung: AtomicU64,
    /// Whether that has happened too often lately.
    ails: AtomicBool,
}

impl DiskWatch {
    /// A step begins to write at `now`.
    pub(crate) fn begin(&self, now: Duration) {
        self.began.store(nanos(now).max(1), Ordering::Release);
    }

    /// The step has written at `now`. Returns what the store is to be told: that it should give its
    /// leases away, or that it need not any more.
    pub(crate) fn end(&self, now: Duration, limits: &Limits) -> Option<bool> {
        let now = nanos(now);
        let took = now.saturating_sub(self.began.swap(0, Ordering::AcqRel));
        let before = self.hung.load(Ordering::Acquire);
        let lately = before > 0 && now.saturating_sub(before) < nanos(limits.disk_stall_window);
        if took >= nanos(limits.disk_stall) {
            self.hung.store(now.max(1), Ordering::Release);
            let ailed = lately && self.ails.swap(true, Ordering::AcqRel);
            return (lately && !ailed).then_some(true);
        }
        let recovers = !lately && self.ails.swap(false, Ordering::AcqRel);
        recovers.then_some(false)
    }

    /// Whether a write hangs at `now`, or too many did lately.
    pub(crate) fn is_ill(&self, now: Duration, limits: &Limits) -> bool {
        self.hangs(now, limits) || self.ails.load(Ordering::Acquire)
    }

    fn hangs(&self, now: Duration, limits: &Limits) -> bool {
        let began = self.began.load(Ordering::Acquire);
        began > 0 && nanos(now).saturating_sub(began) >= nanos(limits.disk_stall)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_that_hangs_twice_in_a_while_is_ill_until_it_was_well_for_as_long() {
        let (watch, limits) = (DiskWatch::default(), Limits::default());
        let write = |from: u64, to: u64| {
            watch.begin(Duration::from_millis(from));
            watch.end(Duration::from_millis(to), &limits)
        };
        let ill = |at: u64| watch.is_ill(Duration::from_millis(at), &limits);
        assert_eq!(write(1_000, 1_010), None);
        // Once is no reason to move anything, but while it lasts the node is of no use.
        watch.begin(Duration::from_millis(2_000));
        assert!(!ill(2_900) && ill(3_100));
        assert_eq!(watch.end(Duration::from_millis(4_000), &limits), None);
        assert!(!ill(4_000));
        assert_eq!(write(10_000, 12_000), Some(true));
        assert_eq!(write(12_000, 14_000), None);
        assert_eq!(write(14_000, 14_010), None);
        assert!(ill(14_010));
        assert_eq!(write(43_900, 43_910), None);
        assert_eq!(write(44_100, 44_110), Some(false));
        assert!(!ill(44_110));
        assert_eq!(write(45_000, 45_001), None);
    }
}
