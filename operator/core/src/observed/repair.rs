//! Tracks the progress of the database's repair of under-replicated ranges across reconciles.
//!
//! Invariant: a count that only goes up and down is no progress. It must fall below every count
//! since the highest.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

/// The progress of one repair. A restarted operator starts afresh, and sees the next decrease.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct RepairProgress {
    highest: u64,
    lowest: u64,
    /// The time of the last progress.
    pub(crate) time: Option<Time>,
}

impl RepairProgress {
    /// Takes the number of ranges that are still to be repaired.
    pub(super) fn record(&mut self, remaining: u64, now: &Time) {
        if remaining > self.highest {
            (self.highest, self.lowest) = (remaining, remaining);
        } else if remaining < self.lowest {
            (self.lowest, self.time) = (remaining, Some(now.clone()));
        }
    }
}
