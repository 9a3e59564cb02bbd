//! The allocator's input for one range, and the actions that it can return.

use std::collections::BTreeSet;
use std::fmt;

use crdb_keys::StoreId;

use crate::{Relocation, Weight};

/// The leaseholder's view of its range.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RangeState {
    /// Store of the leaseholder.
    pub leaseholder: StoreId,
    /// Stores whose replica has nearly the whole log and has responded recently.
    pub caught_up: BTreeSet<StoreId>,
    /// Stores whose responses are so late that a lease transfer to them would time out.
    pub late: BTreeSet<StoreId>,
    /// Whether the range may start an optional move of a replica or of its lease, for balance or
    /// diversity.
    pub may_balance: bool,
    /// A manually requested move.
    pub relocation: Option<Relocation>,
    /// The load and the bytes of the range.
    pub weight: Weight,
    /// The part of that load which comes from sessions on the leaseholder's own node.
    pub local_load: u64,
}

/// One step towards the replicas a range should have.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// The range needs no change.
    None,
    /// The range needs a change that cannot be made now.
    Wait(WaitReason),
    /// Add a learner on a store, or turn the store's non-voter into a learner.
    AddLearner(StoreId),
    /// Promote learners and demote voters atomically, through a joint configuration.
    Promote {
        /// Stores whose learner becomes a voter.
        promote: Vec<StoreId>,
        /// Stores whose voter becomes a learner.
        demote: Vec<StoreId>,
    },
    /// Leave the joint configuration.
    LeaveJoint,
    /// Remove the learner on a store.
    RemoveLearner(StoreId),
    /// Keep the learner on a store as a non-voter.
    MakeNonVoter(StoreId),
    /// Remove the non-voter on a store.
    RemoveNonVoter(StoreId),
    /// Transfer the lease, either to a better store or so that the leaseholder's replica can be
    /// replaced.
    TransferLease(StoreId),
}

/// The reason why a range cannot take its next step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WaitReason {
    /// No other store is eligible for a replica.
    NoStore,
    /// Replicas that the range will depend on are lagging or unresponsive.
    NotCaughtUp,
    /// The lease has to move, and no remaining voter can take it.
    NoLeaseTarget,
    /// Other ranges of the store have priority. Only the replicate queue reports this.
    Throttled,
    /// The range holds keys of several configurations and must be split first. Only the replicate
    /// queue reports this.
    Split,
}

impl fmt::Display for WaitReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NoStore => "no other live store may take a replica",
            Self::NotCaughtUp => "the remaining replicas are lagging or unresponsive",
            Self::NoLeaseTarget => "no remaining replica can take the lease",
            Self::Throttled => "other ranges are being moved",
            Self::Split => "it must first be split at a zone configuration boundary",
        })
    }
}

impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let list = |stores: &[StoreId]| {
            stores.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ")
        };
        match self {
            Self::None => f.write_str("nothing"),
            Self::Wait(reason) => write!(f, "wait: {reason}"),
            Self::AddLearner(store) => write!(f, "add learner {store}"),
            Self::Promote { promote, demote } => {
                let mut parts = Vec::new();
                if !promote.is_empty() {
                    parts.push(format!("promote {}", list(promote)));
                }
                if !demote.is_empty() {
                    parts.push(format!("demote {}", list(demote)));
                }
                f.write_str(&parts.join(", "))
            }
            Self::LeaveJoint => f.write_str("leave joint configuration"),
            Self::RemoveLearner(store) => write!(f, "remove learner {store}"),
            Self::MakeNonVoter(store) => write!(f, "make non-voter {store}"),
            Self::RemoveNonVoter(store) => write!(f, "remove non-voter {store}"),
            Self::TransferLease(store) => write!(f, "transfer lease to {store}"),
        }
    }
}
