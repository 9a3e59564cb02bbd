//! The proposal by which an evaluation hands its effect to the scheduler.

use crdb_keys::{NodeId, RangeId, StoreId};
use crdb_proto::kv::RangeDescriptor;
use crdb_storage::MvccStats;

use crate::command::Kind;
use crate::completion::Completion;
use crate::guards::ProposalGuards;

/// An evaluated request that is to be appended to the raft log.
#[derive(Debug)]
pub struct Proposal {
    pub(crate) range_id: RangeId,
    pub(crate) lease_sequence: u64,
    pub(crate) effect: Effect,
    /// Whether other requests wait for this command, such as a commit or an intent resolution.
    pub(crate) unblocking: bool,
    /// Held until the command is applied or can no longer be.
    pub(crate) guards: Option<Box<ProposalGuards>>,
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
            Effect::Command(..)
            | Effect::TransferLease(_)
            | Effect::Enqueue(_)
            | Effect::Freeze(_) => 0,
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
    /// Freeze the range for a merge.
    Freeze(Box<MergeSides>),
}

/// The two ranges of a requested merge.
#[derive(Debug)]
pub(crate) struct MergeSides {
    pub(crate) left: RangeDescriptor,
    pub(crate) right: RangeDescriptor,
}

/// The options of a manual run of the replicate queue.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct EnqueueOptions {
    /// A replica to move from the first node to the second.
    pub(crate) relocation: Option<(NodeId, NodeId)>,
    /// Whether to rebalance at once, ignoring the rate limit.
    pub(crate) rebalance: bool,
}
