//! The commands that are stored in the entries of a range's raft log.

use bytes::Bytes;
use crdb_keys::Timestamp;
use crdb_proto::{CheckKnown, UnknownValue, kv};
use crdb_storage::MvccStats;
use prost::Message;

use crate::fence::CatalogFence;
use crate::handover::Handover;
use crate::lease::Bound;
use crate::merge::{Freeze, Merge};
use crate::range_stats::{Recount, SplitStats};
use crate::verdict::Verdict;

/// A command in the raft log.
///
/// Except for a lease acquisition, a command takes effect only if its lease sequence is that of the
/// current lease, its entry has the lease's term, the lease has not ended, and its lease index is
/// above all that were applied before. So a command evaluated under one lease never takes effect
/// under another, and none takes effect twice.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Command {
    #[prost(uint64, tag = "1")]
    pub(crate) lease_sequence: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) lease_index: u64,
    #[prost(oneof = "Kind", tags = "3, 4, 5, 6, 7, 8, 9, 11, 13, 14, 15, 16, 17, 18, 19")]
    pub(crate) kind: Option<Kind>,
    /// The closed timestamp: no later command writes at or below it.
    #[prost(message, optional, tag = "10")]
    pub(crate) closed: Option<kv::Timestamp>,
    /// The change that the command makes to the range's MVCC statistics. Absent if a version
    /// without statistics proposed it.
    #[prost(message, optional, tag = "12")]
    pub(crate) stats: Option<MvccStats>,
}

#[derive(Clone, PartialEq, prost::Oneof)]
pub(crate) enum Kind {
    /// An encoded write batch, the result of evaluating a request.
    #[prost(bytes = "bytes", tag = "3")]
    Write(Bytes),
    /// Acquires the lease for the leader of the entry's term.
    #[prost(message, tag = "4")]
    AcquireLease(AcquireLease),
    /// Ends the current lease so that it can be transferred.
    #[prost(message, tag = "5")]
    EndLease(EndLease),
    /// Truncates the log up to and including this index.
    #[prost(uint64, tag = "6")]
    Truncate(u64),
    /// Changes the replicas; carried by a raft configuration change.
    #[prost(message, tag = "7")]
    ChangeReplicas(kv::RangeDescriptor),
    /// Splits the upper keys off into a new range.
    #[prost(message, boxed, tag = "8")]
    Split(Box<Split>),
    /// Updates the descriptor without changing its span or its replicas.
    #[prost(message, tag = "9")]
    Describe(kv::RangeDescriptor),
    /// Removes versions that no read at or above the GC threshold can see.
    #[prost(message, tag = "11")]
    Gc(Gc),
    /// Begins or ends a recount of the range's statistics; since
    /// [`Version::RANGE_STATS`](crdb_settings::Version).
    #[prost(message, tag = "13")]
    Recount(Recount),
    /// Makes each replica pin its state for the checksum with this id; since
    /// [`Version::BACKUPS`](crdb_settings::Version).
    #[prost(uint64, tag = "14")]
    Checksum(u64),
    /// Records the result of a consistency check; since
    /// [`Version::BACKUPS`](crdb_settings::Version).
    #[prost(message, tag = "15")]
    Verdict(Verdict),
    /// Freezes the range for a merge into its left neighbour; since
    /// [`Version::SCALE`](crdb_settings::Version).
    #[prost(message, boxed, tag = "16")]
    Freeze(Box<Freeze>),
    /// Takes over the frozen right neighbour; since [`Version::SCALE`](crdb_settings::Version).
    #[prost(message, boxed, tag = "17")]
    Merge(Box<Merge>),
    /// Ends a freeze whose merge was aborted, with the next descriptor; since
    /// [`Version::SCALE`](crdb_settings::Version).
    #[prost(message, tag = "18")]
    Thaw(kv::RangeDescriptor),
    /// Raises the catalog version fence; since [`Version::V0_2`](crdb_settings::Version).
    #[prost(message, tag = "19")]
    Fence(CatalogFence),
}

impl CheckKnown for Command {
    fn check_known(&self) -> Result<(), UnknownValue> {
        match &self.kind {
            Some(
                Kind::ChangeReplicas(descriptor)
                | Kind::Describe(descriptor)
                | Kind::Thaw(descriptor),
            ) => descriptor.check_known(),
            Some(Kind::Split(split)) => {
                split.left.check_known()?;
                split.right.check_known()?;
                split.handover.locks.check_known()
            }
            Some(Kind::Freeze(freeze)) => {
                freeze.left.check_known()?;
                freeze.locks.check_known()
            }
            Some(Kind::Merge(merge)) => {
                merge.merged.check_known()?;
                merge.freeze.locks.check_known()
            }
            Some(Kind::EndLease(end)) => end.handover.locks.check_known(),
            Some(
                Kind::Write(_)
                | Kind::AcquireLease(_)
                | Kind::Truncate(_)
                | Kind::Gc(_)
                | Kind::Recount(_)
                | Kind::Checksum(_)
                | Kind::Fence(_)
                | Kind::Verdict(_),
            )
            | None => Ok(()),
        }
    }
}

/// The command by which a leaseholder relinquishes its lease.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct EndLease {
    /// The end of the lease. No timestamp at or above it was served.
    #[prost(message, required, tag = "1")]
    pub(crate) end: kv::Timestamp,
    /// The state that the next leaseholder inherits.
    #[prost(message, required, tag = "2")]
    pub(crate) handover: Handover,
}

/// The command for one batch of garbage collection.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Gc {
    /// The new GC threshold. Reads below it fail once the command is applied.
    #[prost(message, required, tag = "1")]
    pub(crate) threshold: kv::Timestamp,
    /// An encoded write batch that removes versions.
    #[prost(bytes = "bytes", tag = "2")]
    pub(crate) batch: Bytes,
}

/// The command that splits a range in two. The whole range is latched until it is applied.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Split {
    /// The descriptor of the existing range after the split.
    #[prost(message, required, tag = "1")]
    pub(crate) left: kv::RangeDescriptor,
    /// The descriptor of the new range, which has the same replicas.
    #[prost(message, required, tag = "2")]
    pub(crate) right: kv::RangeDescriptor,
    /// The split's timestamp. The new range's keys were never served at or above it.
    #[prost(message, required, tag = "3")]
    pub(crate) at: kv::Timestamp,
    /// The state that the new range's first leaseholder inherits.
    #[prost(message, required, tag = "4")]
    pub(crate) handover: Handover,
    /// The MVCC statistics of one side. Absent if a version without statistics proposed the split.
    #[prost(message, optional, tag = "5")]
    pub(crate) stats: Option<SplitStats>,
}

/// The command by which a new leader acquires the lease.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct AcquireLease {
    #[prost(uint64, tag = "1")]
    pub(crate) replica_id: u64,
    #[prost(message, required, tag = "2")]
    pub(crate) now: kv::Timestamp,
    /// The support bounds of the leader and of the replicas that voted for it.
    #[prost(message, repeated, tag = "3")]
    pub(crate) bounds: Vec<Bound>,
}

impl AcquireLease {
    pub(crate) fn now(&self) -> Timestamp {
        self.now.into()
    }
}
