//! Admission control for background work: snapshots, backups, backfills and garbage collection.
//!
//! Every commit waits for a sync of the raft log, so its latency shows whether the disk and the
//! processors have room. After a sync that was much slower than usual, background work pauses.
//!
//! Invariants:
//! 1. Background work runs for at least a quarter of the time, however slow the syncs are.
//! 2. A disk that is always slow causes no pauses, because its latency becomes the usual one.

use std::time::Duration;

use crdb_proto::peer::SnapshotQueue;
use parking_lot::Mutex;

use crate::clock::elapsed;
use crate::limits::Limits;

/// The multiple of the usual latency above which a sync is slow.
const SLOW_FACTOR: u32 = 4;

/// The length of a pause, as a multiple of the latency of the slow sync.
const PAUSE_FACTOR: u32 = 3;

/// The inverse of the relative steps by which a sync raises or lowers the usual latency. They are
/// in balance when one sync in 17 is faster, so a burst of slow ones hardly changes it.
const RISE_DIVISOR: u32 = 256;
const FALL_DIVISOR: u32 = 16;

/// The admission control of one store.
#[derive(Debug)]
pub(crate) struct Admission {
    state: Mutex<State>,
    slow_sync_min: Duration,
    pause_max: Duration,
}

#[derive(Debug, Default)]
struct State {
    /// A low percentile of the latency of recent syncs.
    usual: Option<Duration>,
    paused_until: Duration,
    /// The earliest start of the next pause.
    running_until: Duration,
}

impl Admission {
    pub(crate) fn new(limits: &Limits) -> Self {
        let (slow_sync_min, pause_max) = (limits.slow_sync_min, limits.background_pause_max);
        Self { state: Mutex::default(), slow_sync_min, pause_max }
    }

    /// Records a log sync that ended at `now`.
    pub(crate) fn record_sync(&self, latency: Duration, now: Duration) {
        let mut state = self.state.lock();
        let usual = state.usual.unwrap_or(latency).max(Duration::from_micros(1));
        state.usual = Some(match latency > usual {
            true => usual + usual / RISE_DIVISOR,
            false => usual - usual / FALL_DIVISOR,
        });
        if latency > self.slow_sync_min.max(usual * SLOW_FACTOR) && now >= state.running_until {
            let pause = (latency * PAUSE_FACTOR).min(self.pause_max);
            (state.paused_until, state.running_until) = (now + pause, now + pause + pause / 3);
        }
    }

    /// Returns the time for which background work has to pause from `now` on.
    pub(crate) fn pause(&self, now: Duration) -> Duration {
        self.state.lock().paused_until.saturating_sub(now)
    }

    /// Returns the pause of an incoming snapshot. One that a range needs for its quorum is
    /// foreground work, and a small one may be such a snapshot.
    pub(crate) fn snapshot_pause(&self, queue: SnapshotQueue, now: Duration) -> Duration {
        match queue {
            SnapshotQueue::Normal => self.pause(now),
            SnapshotQueue::Quorum | SnapshotQueue::Small => Duration::ZERO,
        }
    }

    /// Waits until the next piece of background work may start.
    pub(crate) fn admit(&self) -> impl Future<Output = ()> + use<> {
        let pause = self.pause(elapsed());
        async move {
            if !pause.is_zero() {
                tokio::time::sleep(pause).await;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    /// Records consecutive syncs of the given milliseconds, from `now` on. Returns the percentage
    /// of their time for which background work was paused.
    fn paused_percent(admission: &Admission, now: &mut Duration, latencies: &[u32]) -> u32 {
        let mut paused = 0;
        for latency in latencies {
            for _ in 0..*latency {
                paused += u32::from(!admission.pause(*now).is_zero());
                *now += MS;
            }
            admission.record_sync(MS * *latency, *now);
        }
        paused * 100 / latencies.iter().sum::<u32>()
    }

    #[test]
    fn slow_syncs_pause_background_work_but_never_starve_it() {
        let (admission, now) = (Admission::new(&Limits::default()), &mut Duration::default());
        assert_eq!(paused_percent(&admission, now, &[1, 2, 1, 8].repeat(100)), 0);
        for slow in [12, 30, 90] {
            let percent = paused_percent(&admission, now, &[1, slow, slow].repeat(100));
            assert!((35..=75).contains(&percent), "{percent} % with syncs of {slow} ms");
        }
        paused_percent(&admission, now, &[1; 500]);
        assert_eq!(paused_percent(&admission, now, &[1; 100]), 0);
    }

    #[test]
    fn no_snapshot_pauses_that_a_quorum_may_need() {
        let (admission, now) = (Admission::new(&Limits::default()), &mut Duration::default());
        paused_percent(&admission, now, &[1, 1, 50]);
        let queues = [SnapshotQueue::Normal, SnapshotQueue::Quorum, SnapshotQueue::Small];
        assert_eq!(queues.map(|it| admission.snapshot_pause(it, *now).as_millis()), [150, 0, 0]);
    }

    #[test]
    fn a_disk_that_stays_slow_becomes_the_usual_one() {
        let (admission, now) = (Admission::new(&Limits::default()), &mut Duration::default());
        paused_percent(&admission, now, &[1; 100]);
        assert!(paused_percent(&admission, now, &[40; 700]) > 0);
        assert_eq!(paused_percent(&admission, now, &[40, 60].repeat(100)), 0);
    }
}
