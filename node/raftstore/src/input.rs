//! The inputs of a store's step.

use std::fmt;
use std::sync::Arc;

use crdb_allocator::{SpanConfigs, StoreInfo};
use crdb_keys::{RangeId, StoreId};
use crdb_proto::kv::RangeDescriptor;
use crdb_proto::peer::RaftBatch;
use crdb_storage::MvccStats;

use crate::proposal::Proposal;
use crate::snapshot::{ReceivedSnapshot, SnapshotId, SnapshotOutcome};
use crate::verdict::Verdict;

/// An input for [`Store::begin`](crate::Store::begin).
#[derive(Debug)]
pub enum Input {
    /// A batch that another store sent.
    Raft {
        /// Store the batch came from, as the transport authenticated it.
        from: StoreId,
        /// The batch.
        batch: RaftBatch,
    },
    /// A write that was evaluated and is to be replicated.
    Propose(Proposal),
    /// A snapshot was received completely and written to files.
    Snapshot(Box<ReceivedSnapshot>),
    /// The ingestion of a snapshot's files has finished or failed.
    SnapshotIngested {
        /// Range of the snapshot.
        range_id: RangeId,
        /// The id of the files.
        files: u64,
        /// The result of the ingestion. An error stops the store.
        result: Result<(), crdb_storage::Error>,
    },
    /// An outgoing snapshot was delivered, failed or was deferred.
    SnapshotReport {
        /// The request.
        id: SnapshotId,
        /// Its result.
        outcome: SnapshotOutcome,
    },
    /// Messages to a store were lost, or its connection broke.
    Unreachable(StoreId),
    /// The stores of the cluster, for the allocator. Replaces the previous list.
    Stores(Vec<StoreInfo>),
    /// The span configurations. Replaces the previous ones.
    SpanConfigs(Arc<SpanConfigs>),
    /// Transfer the lease of a range to another store. Ignored unless this store leads the range.
    TransferLease {
        /// Range whose lease moves.
        range_id: RangeId,
        /// The target store; `None` lets the leader pick its most caught-up voter.
        target: Option<StoreId>,
    },
    /// Change the replicas of a range that this store leads.
    ChangeReplicas {
        /// Range to change.
        range_id: RangeId,
        /// The change to make.
        change: ReplicaChange,
    },
    /// A range's current descriptor, in response to a [`Lookup`](crate::Lookup).
    Descriptor(RangeDescriptor),
    /// A [`RangeCount`](crate::RangeCount) has finished.
    Counted {
        /// Range that was counted.
        range_id: RangeId,
        /// Index of the command that began the count.
        began: u64,
        /// The counted statistics, minus the changes between the start of the recount and its
        /// engine snapshot.
        base: MvccStats,
    },
    /// Propose a checksum command. Ignored unless this store holds the lease of the range.
    Checksum {
        /// Range to check.
        range_id: RangeId,
        /// The id for [`StoreHandle::take_checksum`](crate::StoreHandle::take_checksum).
        id: u64,
    },
    /// Record the result of a consistency check. Ignored unless this store holds the lease of the
    /// range and its descriptor is unchanged.
    Verdict {
        /// Range that was checked.
        range_id: RangeId,
        /// The result.
        verdict: Verdict,
    },
    /// Whether the store is draining. If so, it transfers each lease as soon as there is a target.
    Drain(bool),
    /// Whether the store is unhealthy, for example after disk stalls. If so, it sheds its leases as
    /// if it were draining.
    Unhealthy(bool),
    /// Whether the node receives nothing from its peers. They may still hear it, so a leader whose
    /// lease has expired names a successor instead of holding off their election.
    Isolated(bool),
}

/// One change of the replicas of a range.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReplicaChange {
    /// Add a learner on a store, or turn the store's non-voter into a learner.
    AddLearner(StoreId),
    /// Make the learners on `promote` voters and the voters on `demote` learners, in one step.
    Promote {
        /// Stores whose learner becomes a voter.
        promote: Vec<StoreId>,
        /// Stores whose voter becomes a learner.
        demote: Vec<StoreId>,
    },
    /// Leave the joint configuration that [`ReplicaChange::Promote`] entered.
    LeaveJoint,
    /// Remove the learner on a store.
    RemoveLearner(StoreId),
    /// Keep the learner on a store as a non-voter.
    MakeNonVoter(StoreId),
    /// Remove the non-voter on a store.
    RemoveNonVoter(StoreId),
}

impl fmt::Display for ReplicaChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let list = |stores: &[StoreId]| {
            stores.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ")
        };
        match self {
            Self::AddLearner(store) => write!(f, "add learner {store}"),
            Self::Promote { promote, demote } if demote.is_empty() => {
                write!(f, "promote {}", list(promote))
            }
            Self::Promote { promote, demote } => {
                write!(f, "promote {} demote {}", list(promote), list(demote))
            }
            Self::LeaveJoint => f.write_str("leave joint"),
            Self::RemoveLearner(store) => write!(f, "remove learner {store}"),
            Self::MakeNonVoter(store) => write!(f, "make non-voter {store}"),
            Self::RemoveNonVoter(store) => write!(f, "remove non-voter {store}"),
        }
    }
}
