//! Detection of disk stalls, and of a data directory that was removed.
//!
//! While a log write stalls, the store transfers its leases, or they expire and other nodes take
//! them. A disk that stalls repeatedly would win them back each time. So after repeated stalls the
//! store sheds its leases and accepts no replicas, and the node reports not ready, until the disk
//! has been healthy for a while. It stays ready between stalls if too few peers are healthy.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use crdb_keys::nanos;
use crdb_proto::admin::{SlowCause, Slowness};
use tokio_util::task::TaskTracker;
use tracing::{info, warn};

use crate::clock::elapsed;
use crate::limits::Limits;
use crate::node::error::NodeError;
use crate::node::lifecycle::Lifecycle;
use crate::store_file::StoreDir;

/// The loop that logs disk stalls. The store thread cannot, because it is the one that is blocked.
pub(crate) struct StallReporter {
    pub(crate) disk: Arc<DiskHealth>,
    pub(crate) dir: Arc<StoreDir>,
    pub(crate) limits: Limits,
}

impl StallReporter {
    pub(crate) async fn run(self) {
        let mut was_stalled = false;
        loop {
            tokio::time::sleep(self.limits.disk_check_interval).await;
            let stalled = self.disk.is_stalled(elapsed(), &self.limits);
            let store = self.dir.path().display();
            if stalled && !was_stalled {
                warn!(%store, "the disk stalls: this node is not ready and loses its leases");
            } else if was_stalled && !stalled {
                info!(%store, "the disk takes writes again");
            }
            was_stalled = stalled;
        }
    }
}

/// The loop that fails the node when its files are removed. Writes to open files still succeed
/// then, so the node would keep acknowledging data that a restart loses.
pub(crate) struct DirectoryCheck {
    pub(crate) dir: Arc<StoreDir>,
    pub(crate) tracker: TaskTracker,
    pub(crate) lifecycle: Lifecycle,
    pub(crate) interval: Duration,
}

impl DirectoryCheck {
    pub(crate) async fn run(self) {
        loop {
            tokio::time::sleep(self.interval).await;
            let current = self.dir.db().join("CURRENT");
            if let Ok(Ok(false)) = self.tracker.spawn_blocking(move || current.try_exists()).await {
                return self.lifecycle.fail(NodeError::Wiped(self.dir.path().to_owned()));
            }
        }
    }
}

/// The durations of a disk operation of which one runs at a time.
#[derive(Debug, Default)]
pub(crate) struct OperationTimer {
    /// The start of the running operation in nanoseconds, or 0.
    started: AtomicU64,
    last_nanos: AtomicU64,
}

impl OperationTimer {
    pub(crate) fn begin(&self, now: Duration) {
        self.started.store(nanos(now).max(1), Ordering::Release);
    }

    /// Records the end of the operation, and returns its duration.
    pub(crate) fn end(&self, now: Duration) -> Duration {
        let took = self.running_for(now).unwrap_or_default();
        self.last_nanos.store(nanos(took), Ordering::Release);
        self.started.store(0, Ordering::Release);
        took
    }

    pub(crate) fn running_for(&self, now: Duration) -> Option<Duration> {
        let started = self.started.load(Ordering::Acquire);
        (started > 0).then(|| now.saturating_sub(Duration::from_nanos(started)))
    }

    /// Returns the duration of the last operation, or of the running one if that is longer.
    pub(crate) fn latest(&self, now: Duration) -> Duration {
        let running = self.running_for(now).unwrap_or_default();
        running.max(Duration::from_nanos(self.last_nanos.load(Ordering::Acquire)))
    }
}

/// The health of the store's disk, derived from the duration of log writes.
#[derive(Debug, Default)]
pub(crate) struct DiskHealth {
    pub(crate) syncs: OperationTimer,
    pub(crate) reads: OperationTimer,
    /// The store's steps, each until the next begins. A write that blocks delays that.
    pub(crate) steps: OperationTimer,
    /// All writes of one step, with their syncs.
    writes: OperationTimer,
    /// End of the last stalled write in nanoseconds, or 0 if there was none.
    last_stall: AtomicU64,
    /// The duration of that write in nanoseconds.
    last_stall_duration: AtomicU64,
    /// Whether the disk has stalled twice within the stall window.
    degraded: AtomicBool,
}

impl DiskHealth {
    /// Records the start of a write.
    pub(crate) fn begin(&self, now: Duration) {
        self.writes.begin(now);
    }

    /// Records the end of a write. Returns `Some(true)` when the disk becomes degraded, so that the
    /// store must shed its leases, and `Some(false)` when it has recovered.
    pub(crate) fn end(&self, now: Duration, limits: &Limits) -> Option<bool> {
        let (took, now) = (nanos(self.writes.end(now)), nanos(now));
        let before = self.last_stall.load(Ordering::Acquire);
        let recently = before > 0 && now.saturating_sub(before) < nanos(limits.disk_stall_window);
        if took >= nanos(limits.disk_stall) {
            self.last_stall.store(now.max(1), Ordering::Release);
            self.last_stall_duration.store(took, Ordering::Release);
            let was_degraded = recently && self.degraded.swap(true, Ordering::AcqRel);
            return (recently && !was_degraded).then_some(true);
        }
        let recovers = !recently && self.degraded.swap(false, Ordering::AcqRel);
        recovers.then_some(false)
    }

    /// Whether a write is stalled at `now`, or the disk is degraded.
    fn is_unhealthy(&self, now: Duration, limits: &Limits) -> bool {
        self.is_stalled(now, limits) || self.degraded.load(Ordering::Acquire)
    }

    /// Whether the node must report not ready. A degraded disk works between its stalls, so it
    /// counts only if other nodes can take the clients.
    pub(crate) fn fails_readiness(
        &self,
        now: Duration,
        limits: &Limits,
        has_peers: impl FnOnce() -> bool,
    ) -> bool {
        self.is_stalled(now, limits) || self.degraded.load(Ordering::Acquire) && has_peers()
    }

    /// Returns the evidence that the disk is unhealthy: the duration of its latest stall.
    pub(crate) fn slowness(&self, now: Duration, limits: &Limits) -> Option<Slowness> {
        let running = self.writes.running_for(now).filter(|it| *it >= limits.disk_stall);
        let last = Duration::from_nanos(self.last_stall_duration.load(Ordering::Acquire));
        self.is_unhealthy(now, limits).then(|| Slowness {
            cause: SlowCause::DiskStall.into(),
            own_millis: u32::try_from(running.unwrap_or(last).as_millis()).unwrap_or(u32::MAX),
            sheds: true,
            ..Slowness::default()
        })
    }

    fn is_stalled(&self, now: Duration, limits: &Limits) -> bool {
        self.writes.running_for(now).is_some_and(|it| it >= limits.disk_stall)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_stalls_degrade_the_disk_until_a_whole_window_passes_without_one() {
        let (disk, limits) = (DiskHealth::default(), Limits::default());
        let write = |from: u64, to: u64| {
            disk.begin(Duration::from_millis(from));
            disk.end(Duration::from_millis(to), &limits)
        };
        let unhealthy = |at: u64| disk.is_unhealthy(Duration::from_millis(at), &limits);
        let stall = |at: u64| disk.slowness(Duration::from_millis(at), &limits);
        assert_eq!(write(1_000, 1_010), None);
        // A single stall sheds no leases, but the node is unhealthy while it lasts.
        disk.begin(Duration::from_millis(2_000));
        assert!(!unhealthy(2_900) && unhealthy(3_100));
        assert_eq!([2_900, 3_100].map(|at| stall(at).map(|it| it.own_millis)), [None, Some(1_100)]);
        assert_eq!(disk.end(Duration::from_millis(4_000), &limits), None);
        assert!(!unhealthy(4_000));
        assert_eq!(write(10_000, 12_000), Some(true));
        assert_eq!(write(12_000, 14_000), None);
        assert_eq!(write(14_000, 14_010), None);
        assert!(unhealthy(14_010));
        let fails = |peers| disk.fails_readiness(Duration::from_millis(14_010), &limits, || peers);
        assert_eq!([true, false].map(fails), [true, false]);
        assert_eq!(stall(14_010).map(|it| it.own_millis), Some(2_000));
        assert_eq!(write(43_900, 43_910), None);
        assert_eq!(write(44_100, 44_110), Some(false));
        assert!(!unhealthy(44_110));
        assert_eq!(write(45_000, 45_001), None);
    }
}
