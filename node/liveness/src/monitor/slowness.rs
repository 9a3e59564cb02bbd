//! The comparison of a node's delays with those of its peers.

use std::cmp::Reverse;
use std::time::Duration;

use crdb_proto::admin::{SlowCause, Slowness};
use crdb_proto::peer::HealthReport;

use super::link::Excess;
use super::window::{Hysteresis, Peak, WINDOW_SECONDS, Window, from_millis, median, to_millis};
use crate::Limits;

/// The measures, in the order of a report. Scheduling is first, because it delays the others too.
const CAUSES: [SlowCause; 5] = [
    SlowCause::Scheduling,
    SlowCause::DiskSync,
    SlowCause::DiskRead,
    SlowCause::RoundTrip,
    SlowCause::Jitter,
];

/// A node's delays at one moment.
#[derive(Clone, Copy, Debug, Default)]
pub struct Measurements {
    /// The time by which this round is late.
    pub scheduling: Duration,
    /// The duration of the last log sync, or of the running one if that is longer.
    pub sync: Duration,
    /// The same for a test read from the disk.
    pub read: Duration,
    /// The duration of the store's running step, apart from syncs in the background.
    pub step: Duration,
}

/// A node's recent delays, and its verdict on itself.
#[derive(Debug, Default)]
pub(super) struct Delays {
    /// The measurements of the current second.
    second: Vec<Measurements>,
    windows: [Window; CAUSES.len()],
    pause: Peak,
    jitter: Peak,
    seconds: usize,
    verdict: Option<Slowness>,
    hysteresis: Hysteresis,
}

fn is_of_network(cause: SlowCause) -> bool {
    matches!(cause, SlowCause::RoundTrip | SlowCause::Jitter)
}

fn threshold(cause: SlowCause, limits: &Limits) -> Duration {
    match cause {
        SlowCause::DiskSync | SlowCause::DiskRead => limits.slow_disk_min,
        _ => limits.slow_delay_min,
    }
}

impl Delays {
    pub(super) fn record(&mut self, measured: Measurements) {
        self.second.push(measured);
    }

    /// The longest scheduling delay of the current second.
    pub(super) fn scheduling(&self) -> Duration {
        self.second.iter().map(|it| it.scheduling).max().unwrap_or_default()
    }

    /// Ends a second, in which the round trips had the given excess.
    pub(super) fn end_second(&mut self, now: Duration, excess: Excess, limits: &Limits) {
        self.pause.record(now, self.scheduling(), limits.long_pause_min, limits.long_pause_memory);
        self.jitter.record(now, excess.jitter, limits.slow_delay_min, limits.jitter_memory);
        let measured = || self.second.iter();
        let values = [
            Some(self.scheduling()),
            median(measured().map(|it| it.sync)),
            median(measured().map(|it| it.read)),
            Some(excess.delay),
            Some(excess.jitter),
        ];
        for (window, value) in self.windows.iter_mut().zip(values) {
            window.push(value.unwrap_or_default());
        }
        self.second.clear();
        self.seconds = WINDOW_SECONDS.min(self.seconds + 1);
    }

    /// Returns the delays for a report. A new process has none, or it would make others look slow.
    pub(super) fn reported(&self) -> Vec<u32> {
        let mut delays = self.windows.map(Window::recurring);
        let [scheduling, .., jitter] = &mut delays;
        (*scheduling, *jitter) =
            (self.pause.delay.max(*scheduling), self.jitter.delay.max(*jitter));
        delays.into_iter().filter(|_| self.seconds == WINDOW_SECONDS).map(to_millis).collect()
    }

    /// Compares the delays with those of each group of peers: all, and those in the region, which
    /// may share a load that the others lack. Round trips count only with two or more `links`,
    /// because the delay of one may be due to either end.
    pub(super) fn judge(
        &mut self,
        now: Duration,
        groups: [&[&HealthReport]; 2],
        links: usize,
        limits: &Limits,
    ) -> Option<Slowness> {
        let mut delays = self.windows.map(Window::sustained);
        let [scheduling, ..] = &mut delays;
        *scheduling = self.pause.repeated().max(*scheduling);
        let measures = CAUSES.into_iter().zip(delays).enumerate();
        let mut measures = measures.filter(|(_, it)| !is_of_network(it.0) || links > 1);
        let found = measures.find_map(|(at, (cause, own))| {
            let known = self.verdict.filter(|it| it.cause() == cause);
            let typical = |peers: &[&HealthReport]| {
                let fast = peers.iter().filter(|it| it.slowness.is_none_or(|it| it.recovering));
                let delays = fast.filter_map(|it| it.delays_millis.get(at).copied());
                match known {
                    // A verdict must not end because a further node slows down.
                    Some(Slowness { recovering: false, .. }) => delays.min(),
                    _ => Some(median(delays.map(Reverse))?.0),
                }
            };
            // Nor must it end because the last fast peer is gone.
            let last = known.map(|it| it.peers_millis);
            let others = from_millis(groups.into_iter().filter_map(typical).max().or(last)?);
            let limit = threshold(cause, limits).max(others.saturating_mul(limits.slow_factor));
            // A node near the limit must not cross it back and forth.
            (own >= if known.is_some() { limit / 2 } else { limit }).then(|| Slowness {
                cause: cause.into(),
                own_millis: to_millis(own),
                peers_millis: to_millis(others),
                ..Slowness::default()
            })
        });
        if found.is_some() {
            self.hysteresis.record(now, limits.node_recovery, limits);
        }
        let recovering = self.verdict.filter(|_| self.hysteresis.holds(now));
        self.verdict = found.or(recovering.map(|it| Slowness { recovering: true, ..it }));
        self.verdict
    }
}
