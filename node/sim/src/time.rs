//! Simulated time, in nanoseconds, and the clock offsets of the nodes.

use std::time::Duration;

/// One millisecond, in the nanoseconds of the simulated time.
pub(crate) const MS: u64 = 1_000_000;

/// Wall time when a run starts.
pub(crate) const EPOCH: u64 = 1_700_000_000_000_000_000;

/// The maximum clock offset that the stores are configured with.
pub(crate) const MAX_OFFSET: Duration = Duration::from_millis(500);

/// The largest clock offset at which the cluster must make progress.
pub(crate) const TOLERATED_OFFSET: u64 = 400 * MS;
