//! Detection of disk stalls, and of a data directory that was removed.
//!
//! While a log write stalls, the store sends no messages, so its leases expire and other nodes take
//! them. A disk that stalls repeatedly would win them back each time. So after repeated stalls the
//! store sheds its leases and accepts no replicas, and the node reports not ready, until the disk
//! has been healthy for a while.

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

/// The health of the store's disk, derived from the duration of log writes.
#[derive(Debug, Default)]
pub(crate) struct DiskWatch {
    /// Start of the current write in nanoseconds, or 0 between writes.
    began: AtomicU64,
    /// End of the last stalled write in nanoseconds, or 0 if there was none.
    hung: AtomicU64,
    /// Whether the disk has stalled twice within the stall window.
    ails: AtomicBool,
}

impl DiskWatch {
    /// Records the start of a write.
    pub(crate) fn begin(&self, now: Duration) {
        self.began.store(nanos(now).max(1), Ordering::Release);
    }

    /// Records the end of a write. Returns `Some(true)` when the disk becomes degraded, so that the
    /// store must shed its leases, and `Some(false)` when it has recovered.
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

    /// Whether a write is stalled at `now`, or the disk is degraded.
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
        // A single stall sheds no leases, but the node is unhealthy while it lasts.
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
