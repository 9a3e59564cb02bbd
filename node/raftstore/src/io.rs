//! The inputs of a store's step.

use std::fmt;
use std::sync::Arc;

use crdb_allocator::{SpanConfigs, StoreInfo};
use crdb_keys::{Key, NodeId, RangeId, StoreId};
use crdb_proto::kv::RangeDescriptor;
use crdb_proto::peer::RaftBatch;
use crdb_storage::{Engine, MvccStats};

use crate::command::Kind;
use crate::config::Mono;
use crate::evaluate::ProposalGuards;
use crate::handle::Completion;
use crate::range_stats::RangeCount;
use crate::snapshot::{
    ReceivedSnapshot, SnapshotId, SnapshotOutcome, SnapshotRequest, SnapshotWork,
};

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
    /// A range's current descriptor, in response to a [`Lookup`].
    Descriptor(RangeDescriptor),
    /// A [`RangeCount`] has finished.
    Counted {
        /// Range that was counted.
        range_id: RangeId,
        /// Index of the command that began the count.
        began: u64,
        /// The counted statistics, minus the changes between the start of the recount and its
        /// engine snapshot.
        base: MvccStats,
    },
    /// Whether the store is draining. If so, it transfers each lease as soon as there is a target.
    Drain(bool),
    /// Whether the store is unhealthy, for example after disk stalls. If so, it sheds its leases as
    /// if it were draining.
    Unhealthy(bool),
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

/// An evaluated request that is to be appended to the raft log.
#[derive(Debug)]
pub struct Proposal {
    pub(crate) range_id: RangeId,
    pub(crate) lease_sequence: u64,
    pub(crate) effect: Effect,
    /// Whether other requests wait for this command, such as a commit or an intent resolution.
    pub(crate) unblocking: bool,
    /// Held until the command is applied or can no longer be.
    pub(crate) held: Option<Box<ProposalGuards>>,
    pub(crate) slot: Completion,
}

impl Proposal {
    /// Range that will hold the command.
    #[must_use]
    pub fn range_id(&self) -> RangeId {
        self.range_id
    }

    /// Size of the encoded effects.
    #[must_use]
    pub fn size(&self) -> usize {
        match &self.effect {
            Effect::Command(Kind::Write(batch), _) => batch.len(),
            Effect::Command(Kind::Gc(gc), _) => gc.batch.len(),
            Effect::Command(..) | Effect::TransferLease(_) | Effect::Enqueue(_) => 0,
        }
    }
}

/// The action that a proposal requests from the store.
#[derive(Debug)]
pub(crate) enum Effect {
    /// Replicate this command, with its change to the MVCC statistics.
    Command(Kind, Box<MvccStats>),
    /// Transfer the lease to this store.
    TransferLease(StoreId),
    /// Run the replicate queue on the range at once.
    Enqueue(EnqueueOptions),
}

/// The options of a manual run of the replicate queue.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct EnqueueOptions {
    /// A replica to move from the first node to the second.
    pub(crate) relocation: Option<(NodeId, NodeId)>,
    /// Whether to rebalance at once, ignoring the rate limit.
    pub(crate) rebalance: bool,
}

/// The outcome of a proposal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProposalResult {
    /// The command was applied.
    Applied,
    /// The command will never be applied, because the lease is elsewhere.
    NotLeaseholder,
    /// The command will never be applied, because the range accepts no more writes at the moment.
    Refused,
    /// The command will never be applied, for the given reason. A retry may succeed.
    Failed(&'static str),
    /// The command will never be applied, for the given reason. A retry would fail too.
    Invalid(&'static str),
    /// The command may or may not have been applied.
    Ambiguous,
}

/// A request to look up the descriptor of a range whose replica here may have been removed.
///
/// The replica has had no leader for a long time, and none of its known peers has reported its
/// removal; the range may have moved away from all of them. The driver asks the range that holds
/// `key` and passes the result in as [`Input::Descriptor`]. Without a result, the store repeats the
/// request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lookup {
    /// The range.
    pub range_id: RangeId,
    /// The range's start key, which no split changes.
    pub key: Key,
}

/// The descriptor of a range changed on this store.
#[derive(Clone, Debug)]
pub struct DescriptorChange {
    /// The new descriptor.
    pub descriptor: RangeDescriptor,
    /// Whether this store leads the range, and so must update the meta entry.
    pub leader: bool,
}

/// The work that [`Store::begin`](crate::Store::begin) or [`Store::finish`](crate::Store::finish)
/// hands to its driver.
#[derive(Debug)]
pub struct Outputs<E: Engine> {
    /// Batches to send. Those for the same store should be sent in this order.
    pub messages: Vec<(StoreId, RaftBatch)>,
    /// Snapshots to queue for sending.
    pub snapshots: Vec<SnapshotRequest>,
    /// Background work on the files of received snapshots.
    pub work: Vec<SnapshotWork<E>>,
    /// Ranges whose descriptors are to be looked up.
    pub lookups: Vec<Lookup>,
    /// Recounts of range statistics, to be run one at a time.
    pub counts: Vec<RangeCount<E>>,
    /// Descriptors that changed.
    pub descriptors: Vec<DescriptorChange>,
    /// The latest time for the next step.
    pub next_deadline: Mono,
}

impl<E: Engine> Default for Outputs<E> {
    fn default() -> Self {
        Self {
            messages: Vec::new(),
            snapshots: Vec::new(),
            work: Vec::new(),
            lookups: Vec::new(),
            counts: Vec::new(),
            descriptors: Vec::new(),
            next_deadline: Mono::NEVER,
        }
    }
}

/// A fatal error of a store. The process must stop.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// Writing or reading the data directory failed. After a failed sync nothing is known about
    /// what is durable, so there is no retry.
    #[error("the data directory of {store} failed: {source}; the node stops, check the disk")]
    Storage {
        /// Store concerned.
        store: StoreId,
        /// The engine's error.
        source: crdb_storage::Error,
    },
    /// A stored record is corrupt.
    #[error(
        "{what} in the data directory of {store} is damaged: {detail}; restore this node from \
             its peers: remove it from the cluster and start it with an empty directory"
    )]
    Corrupt {
        /// Store concerned.
        store: StoreId,
        /// The name of the record.
        what: String,
        /// A description of the damage.
        detail: String,
    },
    /// The raft library returned an error that can only be caused by a bug.
    #[error("{range_id} on {store} stopped: {detail}; this is a bug, please report it")]
    Raft {
        /// Store concerned.
        store: StoreId,
        /// Range concerned.
        range_id: RangeId,
        /// A description of the error.
        detail: String,
    },
    /// An assertion in the store or in the raft library failed.
    #[error("{store} stopped at a check that failed: {detail}; this is a bug, please report it")]
    Panicked {
        /// Store concerned.
        store: StoreId,
        /// The panic message.
        detail: String,
    },
    /// The store stopped earlier because of one of the other errors.
    #[error("{store} stopped earlier and takes no more work")]
    Stopped {
        /// Store concerned.
        store: StoreId,
    },
}
