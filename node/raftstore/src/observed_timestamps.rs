//! Observed timestamps, which shorten the uncertainty interval of a read at the leaseholder's node.
//!
//! A version above a read's timestamp may have been acknowledged before the reader began, by a node
//! whose clock is ahead. So the read must treat versions as uncertain up to its uncertainty limit:
//! the reader's clock at its start plus the maximum clock offset. If the reader's gateway is the
//! leaseholder, both share one clock, which rules out most of that interval. This does not apply to
//! intents: their transaction may have committed at a timestamp that this clock has not reached, so
//! every intent up to the limit conflicts.
//!
//! ```text
//!          read         observed (this clock at the reader's start)       uncertainty limit
//!  ──────────┼─────────────┼──────────────────────────────────────────────────┼──────────▶
//!   visible  │  uncertain  │ ignored, unless it predates the lease or was     │ ignored
//!            │             │ committed above its intent: then uncertain       │
//! ```
//!
//! Proof. Let a version at `v` be acknowledged before the reader began. If that was before the
//! first call into this module under the current lease, some clock had reached `v`, so `v` is at
//! most this node's clock at that call plus the maximum offset. Otherwise the write happened here,
//! under this lease. This node's clock is forwarded past every version and intent before the write
//! is acknowledged, so `v` is at most the observed timestamp. The exception is an intent that was
//! written below `v` and committed at `v`; then `v` was recorded here before the version became
//! readable. So `v` is at most the largest of these three timestamps.
//!
//! Invariants:
//! 1. [`ObservedTimestamps::record_commit`] is called under the key's latches, before the
//!    resolution is applied.
//! 2. (I2) A version above the result of [`ObservedTimestamps::certain_above`] was not acknowledged
//!    before the reader began, provided that clocks are within the maximum offset.

use crdb_keys::Timestamp;
use crdb_keys::hlc::Clock;
use parking_lot::Mutex;

/// The lower limit for the observed timestamps of one range.
#[derive(Debug, Default)]
pub(crate) struct ObservedTimestamps {
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// The sequence of the lease that `uncertain_up_to` applies to. No lease has sequence zero.
    lease: u64,
    /// Versions up to this timestamp are uncertain for every reader.
    uncertain_up_to: Timestamp,
}

impl State {
    fn enter_lease(&mut self, lease: u64, clock: &Clock) {
        if self.lease != lease {
            let nanos = crdb_keys::nanos(clock.max_offset());
            self.lease = lease;
            self.uncertain_up_to = self.uncertain_up_to.max(clock.now().add_nanos(nanos));
        }
    }
}

impl ObservedTimestamps {
    /// Returns the timestamp above which versions postdate a reader that `observed` this clock at
    /// its start.
    pub(crate) fn certain_above(
        &self,
        observed: Timestamp,
        lease: u64,
        clock: &Clock,
    ) -> Timestamp {
        let mut state = self.state.lock();
        state.enter_lease(lease, clock);
        state.uncertain_up_to.max(observed)
    }

    /// Records that an intent is resolved at `committed`, above the timestamp it was written at.
    pub(crate) fn record_commit(&self, committed: Timestamp, lease: u64, clock: &Clock) {
        let mut state = self.state.lock();
        state.enter_lease(lease, clock);
        state.uncertain_up_to = state.uncertain_up_to.max(committed);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use crdb_keys::hlc::ManualClock;

    use super::*;

    fn at(nanos: u64) -> Timestamp {
        Timestamp::new(nanos, 0)
    }

    #[test]
    fn versions_before_the_lease_or_committed_above_their_intent_are_uncertain() {
        let wall = Arc::new(ManualClock::new(1_000));
        let clock = Clock::new(Arc::clone(&wall) as _, Duration::from_nanos(500));
        let observed_timestamps = ObservedTimestamps::default();
        let first = observed_timestamps.certain_above(at(900), 3, &clock);
        assert!(first >= at(1_500) && first < at(1_501), "{first}");
        wall.set(2_000);
        assert_eq!(observed_timestamps.certain_above(at(1_900), 3, &clock), at(1_900));
        observed_timestamps.record_commit(at(2_300), 3, &clock);
        assert_eq!(observed_timestamps.certain_above(at(1_900), 3, &clock), at(2_300));
        assert_eq!(observed_timestamps.certain_above(at(2_400), 3, &clock), at(2_400));
        // The lease returns after another replica held it.
        wall.set(3_000);
        let again = observed_timestamps.certain_above(at(2_900), 5, &clock);
        assert!(again >= at(3_500) && again < at(3_501), "{again}");
        // The same holds if the first call under the lease records a commit.
        let fresh = ObservedTimestamps::default();
        fresh.record_commit(at(2_800), 5, &clock);
        assert!(fresh.certain_above(at(2_900), 5, &clock) >= at(3_500));
    }
}
