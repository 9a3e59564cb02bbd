//! The backoff of elections that fail one after another.
//!
//! A vote needs a sync on the candidate and one on the voter. On slow disks that takes longer than
//! the election timeout, and each election would be overtaken by the next. Pre-votes keep the term
//! from rising without a quorum, so a partition causes no backoff.

/// A replica's backoff, which starts over when it knows a leader.
#[derive(Debug, Default)]
pub(super) struct ElectionBackoff {
    leaderless_terms: usize,
    /// The ticks that are left to wait beyond the election timeout.
    ticks: usize,
}

impl ElectionBackoff {
    /// Records a new term. It waits `timeout_ticks` more for each earlier one, up to `failed_max`.
    pub(super) fn begin_term(&mut self, timeout_ticks: usize, failed_max: usize) {
        let failed = self.leaderless_terms.min(failed_max);
        (self.leaderless_terms, self.ticks) = (failed + 1, failed * timeout_ticks);
    }

    /// Records a tick of waiting for the own disk. The voters' disks may be as slow.
    pub(super) fn extend(&mut self) {
        self.ticks += 1;
    }

    pub(super) fn is_over(&self) -> bool {
        self.ticks == 0
    }

    pub(super) fn tick(&mut self) {
        self.ticks = self.ticks.saturating_sub(1);
    }
}
