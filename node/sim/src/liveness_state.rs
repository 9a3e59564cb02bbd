//! The state of the check in `liveness`: the progress of each range since the last fault.

use std::collections::BTreeMap;

use crdb_keys::RangeId;
use crdb_proto::kv::RangeDescriptor;

/// The state of the liveness check.
#[derive(Debug, Default)]
pub(crate) struct Liveness {
    /// The time of the last fault or command.
    pub(crate) since: u64,
    pub(crate) ranges: BTreeMap<RangeId, RangeProgress>,
    /// The newest descriptor of each range, and when it was first applied.
    pub(crate) descriptors: BTreeMap<RangeId, (RangeDescriptor, u64)>,
    pub(crate) decommissioned_at: u64,
    /// The target of a pending lease transfer of the busy range.
    pub(crate) lease_wanted_at: Option<usize>,
}

/// The progress of one range since the last fault.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct RangeProgress {
    /// The highest index that any replica had applied at the fault.
    pub(crate) applied_at_fault: u64,
    /// The last index of the leaseholder when it was last seen to serve.
    pub(crate) awaited: u64,
    /// The last time at which the range served or had no majority.
    pub(crate) excused_at: u64,
    pub(crate) repaired: bool,
}
