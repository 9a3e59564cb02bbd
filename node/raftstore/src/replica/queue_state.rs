//! The state that the replicate queue keeps for a range between its checks.

use crdb_allocator::{Action, Conformance, Priority, Relocation, WaitReason};

use super::load::LoadMeter;
use crate::config::Mono;

/// The replicate queue's state for one range, kept by its leader.
#[derive(Debug, Default)]
pub(super) struct ReplicateQueueState {
    /// The value of the store's placement counter at the last check.
    pub(super) placement: u64,
    /// The time of the next periodic check.
    pub(super) next: Mono,
    /// The reason why the queue cannot make progress, and since when.
    pub(super) waits: Option<(WaitReason, Mono)>,
    /// The range's priority, if it waits for permission to change its replicas.
    pub(super) waiting_priority: Option<Priority>,
    /// A manual relocation request, and its deadline.
    pub(super) relocation: Option<(Relocation, Mono)>,
    pub(super) quorum_check: Option<QuorumCheck>,
    /// The differences between the range and its configuration.
    pub(super) conformance: Conformance,
    /// The placement counter and the descriptor generation for which `conformance` was computed.
    pub(super) assessed: Option<(u64, u64)>,
    pub(super) meter: LoadMeter,
}

impl ReplicateQueueState {
    /// Returns the reason why the queue cannot make progress, and since when.
    pub(super) fn blocked_reason(&self) -> Option<(WaitReason, Mono)> {
        self.waits
    }

    /// Whether the range still needs a change of its replicas or its lease.
    pub(super) fn is_unfinished(&self) -> bool {
        self.waits.is_some() || self.conformance.pending
    }
}

/// A planned change of voters that waits for their acknowledgements.
#[derive(Debug)]
pub(super) struct QuorumCheck {
    pub(super) action: Action,
    pub(super) planned_at: Mono,
}
