//! The recent history of a delay, and the hysteresis of a fault.

use std::time::Duration;

use crate::Limits;

/// The length of a [`Window`].
pub(super) const WINDOW_SECONDS: usize = 5;

/// One value of a delay for each of the last seconds.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Window([Duration; WINDOW_SECONDS]);

impl Window {
    pub(super) fn push(&mut self, value: Duration) {
        let [_, kept @ ..] = self.0;
        self.0 = std::array::from_fn(|at| kept.get(at).copied().unwrap_or(value));
    }

    /// The delay that was reached in four of the seconds. A single pause does not raise it.
    pub(super) fn sustained(mut self) -> Duration {
        self.0.sort_unstable();
        self.0[1]
    }

    /// The delay that was reached in two of the seconds. When all nodes slow down together, it
    /// rises on the peers two seconds before any node's sustained delay does.
    pub(super) fn recurring(mut self) -> Duration {
        self.0.sort_unstable();
        self.0[3]
    }
}

/// The latest peak of a delay that is too rare for a [`Window`].
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Peak {
    /// The delay, or zero once it is forgotten.
    pub(super) delay: Duration,
    /// Whether the peak before it was still remembered.
    is_repeat: bool,
    until: Duration,
}

impl Peak {
    /// Remembers `delay` for the time `memory` if it reaches `min`, and forgets an old peak.
    pub(super) fn record(
        &mut self,
        now: Duration,
        delay: Duration,
        min: Duration,
        memory: Duration,
    ) {
        if delay >= min {
            *self = Self { delay, is_repeat: now < self.until, until: now + memory };
        } else if now >= self.until {
            *self = Self::default();
        }
    }

    /// The delay if it is not the first of its kind, and otherwise zero.
    pub(super) fn repeated(self) -> Duration {
        if self.is_repeat { self.delay } else { Duration::ZERO }
    }
}

/// A fault that ends only after a recovery period, which doubles with each relapse.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Hysteresis {
    /// The end of the latest recovery period.
    until: Option<Duration>,
    relapses: u32,
}

impl Hysteresis {
    /// Records that the fault is present, which restarts a recovery period of at least `period`.
    pub(super) fn record(&mut self, now: Duration, period: Duration, limits: &Limits) {
        self.relapses = match self.until.and_then(|until| now.checked_sub(until)) {
            Some(well_for) if well_for >= limits.relapse_window => 0,
            Some(_) => (self.relapses + 1).min(limits.recovery_doublings_max),
            None => self.relapses,
        };
        self.until = Some(now + period.saturating_mul(2_u32.saturating_pow(self.relapses)));
    }

    pub(super) fn holds(&self, now: Duration) -> bool {
        self.until.is_some_and(|until| now < until)
    }
}

/// Returns the lower median.
pub(super) fn median<T: Copy + Ord>(values: impl Iterator<Item = T>) -> Option<T> {
    let mut values = Vec::from_iter(values);
    values.sort_unstable();
    values.get(values.len().checked_sub(1)? / 2).copied()
}

pub(super) fn to_millis(duration: Duration) -> u32 {
    u32::try_from(duration.as_millis()).unwrap_or(u32::MAX)
}

pub(super) fn from_millis(millis: u32) -> Duration {
    Duration::from_millis(millis.into())
}
