//! The consistency queue: it checks each range once per interval, and damaged ones promptly.
//!
//! Each range is due at its own phase of the interval, by the wall clock. So the schedule needs no
//! state, survives restarts and lease transfers, and spreads the checks. Until it is due, an idle
//! range is not touched.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use crdb_keys::RangeId;
use crdb_proto::kv::ConsistencyOutcome;
use crdb_raftstore::RangeStatus;
use crdb_settings::CONSISTENCY_CHECK_INTERVAL;
use tracing::info;

use super::checker::ConsistencyChecker;
use crate::clock::elapsed;
use crate::limits::Limits;

/// Whether the phase of `range` lies in `(since, now]`, both in nanoseconds of the wall clock.
fn is_due(range: RangeId, since: u64, now: u64, interval: Duration) -> bool {
    let interval = u128::from(u64::try_from(interval.as_nanos()).unwrap_or(u64::MAX));
    // Fibonacci hashing spreads consecutive ids evenly.
    let phase = (u128::from(range.get().wrapping_mul(0x9e37_79b9_7f4a_7c15)) * interval) >> 64;
    let period = |at: u64| (u128::from(at) + phase).checked_div(interval);
    period(now) > period(since)
}

/// The checks of one range so far, and the earliest time for the next.
#[derive(Clone, Copy, Debug, Default)]
struct Backoff {
    attempts: u32,
    next: Duration,
}

impl Backoff {
    fn record_attempt(&mut self, now: Duration, limits: &Limits) {
        let delay = limits.consistency_retry.saturating_mul(2_u32.saturating_pow(self.attempts));
        self.attempts = self.attempts.saturating_add(1);
        self.next = now + delay.min(limits.consistency_retry_max);
    }
}

/// The queue that starts consistency checks.
pub(crate) struct ConsistencyQueue {
    pub(crate) checker: Arc<ConsistencyChecker>,
    pub(crate) limits: Limits,
}

impl ConsistencyQueue {
    pub(crate) async fn run(self) {
        // Two loops, so that a damaged range does not wait for the scheduled checks.
        tokio::join!(self.check_on_schedule(), self.check_damaged());
    }

    async fn check_on_schedule(&self) {
        let (checker, mut due) = (&self.checker, BTreeMap::<RangeId, Backoff>::new());
        let mut since = checker.clock.wall_nanos();
        loop {
            tokio::time::sleep(self.limits.consistency_scan_interval).await;
            let now = checker.clock.wall_nanos();
            for status in checker.replicas.store.ranges_where(|range| range.is_leader) {
                let range = RangeId(status.descriptor.range_id);
                if is_due(range, since, now, self.interval()) {
                    due.entry(range).or_default();
                }
            }
            since = now;
            for (range, mut backoff) in std::mem::take(&mut due) {
                if self.interval().is_zero() || !checker.is_available() {
                    break;
                }
                if elapsed() >= backoff.next {
                    backoff.record_attempt(elapsed(), &self.limits);
                    if self.check(range).await {
                        continue;
                    }
                }
                if backoff.attempts < self.limits.consistency_attempts {
                    due.insert(range, backoff);
                }
            }
        }
    }

    fn interval(&self) -> Duration {
        self.checker.replicas.settings.get(CONSISTENCY_CHECK_INTERVAL)
    }

    async fn check_damaged(&self) {
        let mut backoffs = BTreeMap::<RangeId, Backoff>::new();
        loop {
            tokio::time::sleep(self.limits.consistency_scan_interval).await;
            // A backoff outlasts the repair, because a bad disk may damage the new replica too.
            backoffs.retain(|_, it| elapsed() < it.next + self.limits.consistency_retry_max);
            for range in self.damaged_ranges() {
                let backoff = backoffs.entry(range).or_default();
                if elapsed() >= backoff.next {
                    self.check(range).await;
                    backoff.record_attempt(elapsed(), &self.limits);
                }
            }
        }
    }

    /// Returns the unresolved ranges that this node leads, and those whose local replica has met
    /// corrupt data and is not quarantined yet.
    fn damaged_ranges(&self) -> Vec<RangeId> {
        let store = &self.checker.replicas.store;
        let suspects: BTreeSet<RangeId> = store.suspects().into_iter().collect();
        let needs_check = |status: RangeStatus| {
            let range = RangeId(status.descriptor.range_id);
            let found = status.inconsistency.unwrap_or_default();
            let is_quarantined = found.quarantined.contains(&status.replica_id.get());
            let is_suspect = suspects.contains(&range) && !is_quarantined;
            (is_suspect || (status.is_leader && found.is_unresolved())).then_some(range)
        };
        if !self.checker.is_available() || (suspects.is_empty() && store.counts().inconsistent == 0)
        {
            return Vec::new();
        }
        store.ranges().into_iter().filter_map(needs_check).collect()
    }

    /// Checks `range`, wherever its lease is by now. Returns false if that should be repeated.
    async fn check(&self, range: RangeId) -> bool {
        let Some(status) = self.checker.replicas.store.range(range) else { return true };
        let reason = match self.checker.check(&status.descriptor).await {
            Ok(report) if report.outcome() != ConsistencyOutcome::Incomplete => return true,
            Ok(report) => report.detail,
            Err(reason) => reason,
        };
        info!(%range, reason, "a consistency check was incomplete");
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_range_is_due_once_per_interval_and_the_checks_are_spread() {
        let due_at = |at: u64, interval| {
            let is_due =
                |id: &u64| is_due(RangeId(*id), at, at + 100, Duration::from_nanos(interval));
            (1..=100).filter(is_due).collect::<Vec<_>>()
        };
        let windows: Vec<_> = (0..10).map(|step| due_at(12_345 + step * 100, 1_000)).collect();
        assert!(windows.iter().all(|due| (8..=12).contains(&due.len())), "{windows:?}");
        let mut all = windows.concat();
        all.sort_unstable();
        assert!(all.into_iter().eq(1..=100));
        assert!(due_at(12_345, 0).is_empty(), "zero disables the checks");
    }

    #[test]
    fn the_backoff_doubles_up_to_its_limit() {
        let (limits, mut backoff) = (Limits::default(), Backoff::default());
        let delays = [(); 40].map(|()| {
            backoff.record_attempt(Duration::ZERO, &limits);
            backoff.next
        });
        assert_eq!(delays[..2], [limits.consistency_retry, limits.consistency_retry * 2]);
        assert_eq!(delays[39], limits.consistency_retry_max);
    }
}
