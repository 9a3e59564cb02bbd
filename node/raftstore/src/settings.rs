//! The store settings that can change at run time.
//!
//! The server updates them from the cluster settings. The store reads each one where it is used, so
//! a change takes effect immediately.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::Duration;

use crdb_keys::nanos;
use crdb_settings::{ActiveVersion, Version};

/// The time that a closed timestamp may take to reach a follower: a tick, and 100 ms on the link.
const PROPAGATION_ALLOWANCE: Duration = Duration::from_millis(200);

/// Settings that change while a store runs.
#[derive(Debug)]
pub struct StoreSettings {
    version: ActiveVersion,
    closed_target: AtomicU64,
    side_transport_interval: AtomicU64,
    follower_reads: AtomicBool,
    /// The lead of ranges with global reads, or 0 for the default.
    global_reads_lead: AtomicU64,
}

impl Default for StoreSettings {
    fn default() -> Self {
        Self::new(Version::NEWEST)
    }
}

impl StoreSettings {
    /// Returns the default settings for a cluster at `version`.
    #[must_use]
    pub fn new(version: Version) -> Self {
        Self {
            version: ActiveVersion::new(version),
            closed_target: AtomicU64::new(nanos(Duration::from_secs(3))),
            side_transport_interval: AtomicU64::new(nanos(Duration::from_millis(200))),
            follower_reads: AtomicBool::new(true),
            global_reads_lead: AtomicU64::new(0),
        }
    }

    /// Returns the active cluster version. Formats of later versions are not written.
    #[must_use]
    pub fn version(&self) -> &ActiveVersion {
        &self.version
    }

    /// Returns how far the closed timestamp trails the current time.
    #[must_use]
    pub fn closed_target(&self) -> Duration {
        Duration::from_nanos(self.closed_target.load(Relaxed))
    }

    /// See [`Self::closed_target`].
    pub fn set_closed_target(&self, target: Duration) {
        self.closed_target.store(nanos(target), Relaxed);
    }

    /// Returns the interval at which leaseholders send closed timestamps to followers. If it is
    /// zero, only commands carry them.
    #[must_use]
    pub fn side_transport_interval(&self) -> Duration {
        Duration::from_nanos(self.side_transport_interval.load(Relaxed))
    }

    /// See [`Self::side_transport_interval`].
    pub fn set_side_transport_interval(&self, interval: Duration) {
        self.side_transport_interval.store(nanos(interval), Relaxed);
    }

    /// Returns how far the closed timestamp of a range with global reads leads the current time.
    #[must_use]
    pub fn global_reads_lead(&self, max_offset: Duration) -> Duration {
        match self.global_reads_lead.load(Relaxed) {
            0 => max_offset + PROPAGATION_ALLOWANCE,
            lead => Duration::from_nanos(lead),
        }
    }

    /// Overrides [`Self::global_reads_lead`]. Zero restores the default.
    pub fn set_global_reads_lead(&self, lead: Duration) {
        self.global_reads_lead.store(nanos(lead), Relaxed);
    }

    /// Whether followers serve reads at or below the closed timestamp.
    #[must_use]
    pub fn follower_reads(&self) -> bool {
        self.follower_reads.load(Relaxed)
    }

    /// See [`Self::follower_reads`].
    pub fn set_follower_reads(&self, enabled: bool) {
        self.follower_reads.store(enabled, Relaxed);
    }
}
