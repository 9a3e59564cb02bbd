//! The records that a store persists for its replicas, and their encoding.
//!
//! | key | family | written | holds |
//! |---|---|---|---|
//! | log entry | raft | with the log, synced | one encoded entry |
//! | hard state | raft | with the log, synced, on a new term, vote or configuration | term, vote, commit |
//! | truncated state | raft | when a truncation is applied | last truncated index and term |
//! | applied state | local | with each apply batch | index, term, lease index, lease, voters, statistics |
//! | descriptor | local | when a change is applied | span and replicas |
//! | replica | local | when the replica is created | replica id |
//! | snapshot files | local | with a snapshot's state, until its data is ingested | id of the files |
//! | tombstone | local | when the replica is destroyed | lowest replica id that may be created |
//! | wall stamp | local | every 0.3 s with the log | a reading of the clock, ahead on a slow disk |

use bytes::Bytes;
use crdb_keys::layout::{RangeLocal, range_local_key, range_local_span, store_wall_stamp_key};
use crdb_keys::{Key, RangeId, Timestamp};
use crdb_proto::kv;
use crdb_storage::{Family, Reader, WriteBatch};
use prost::Message;
use raft::eraftpb;

use crate::fence::CatalogFence;
use crate::handover::Handover;
use crate::lease::Lease;
use crate::merge::Freeze;
use crate::range_stats::AppliedStats;
use crate::verdict::Inconsistency;

/// The raft index at which a range begins. It is above zero so that a new replica always gets a
/// snapshot instead of the log from its first entry.
pub(crate) const INITIAL_INDEX: u64 = 10;
/// The raft term at which a range begins.
pub(crate) const INITIAL_TERM: u64 = 5;

/// The error for a record that cannot be read or decoded.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RecordError {
    #[error(transparent)]
    Storage(#[from] crdb_storage::Error),
    #[error("{what}: {detail}")]
    Corrupt { what: String, detail: String },
}

impl RecordError {
    pub(crate) fn corrupt(what: impl Into<String>, detail: impl Into<String>) -> Self {
        Self::Corrupt { what: what.into(), detail: detail.into() }
    }
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct HardState {
    #[prost(uint64, tag = "1")]
    pub(crate) term: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) vote: u64,
    #[prost(uint64, tag = "3")]
    pub(crate) commit: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub(crate) struct TruncatedState {
    #[prost(uint64, tag = "1")]
    pub(crate) index: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) term: u64,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct ConfState {
    #[prost(uint64, repeated, tag = "1")]
    pub(crate) voters: Vec<u64>,
    #[prost(uint64, repeated, tag = "2")]
    pub(crate) learners: Vec<u64>,
    #[prost(uint64, repeated, tag = "3")]
    pub(crate) voters_outgoing: Vec<u64>,
    #[prost(uint64, repeated, tag = "4")]
    pub(crate) learners_next: Vec<u64>,
    #[prost(bool, tag = "5")]
    pub(crate) auto_leave: bool,
}

/// The replicated state of a range, except for its data, its descriptor and its fence.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct AppliedState {
    #[prost(uint64, tag = "1")]
    pub(crate) index: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) term: u64,
    /// The highest lease index applied. A command at or below it is a duplicate.
    #[prost(uint64, tag = "3")]
    pub(crate) lease_index: u64,
    #[prost(message, required, tag = "4")]
    pub(crate) lease: Lease,
    #[prost(message, required, tag = "5")]
    pub(crate) conf: ConfState,
    /// The closed timestamp.
    #[prost(message, optional, tag = "6")]
    pub(crate) closed: Option<kv::Timestamp>,
    /// The GC threshold. Versions below it may have been removed.
    #[prost(message, optional, tag = "7")]
    pub(crate) gc_threshold: Option<kv::Timestamp>,
    /// The handover of a lease that has ended, until the next lease begins.
    #[prost(message, optional, tag = "8")]
    pub(crate) handover: Option<Handover>,
    /// The range's MVCC statistics. Absent if a version without statistics wrote the record.
    #[prost(message, optional, tag = "9")]
    pub(crate) stats: Option<AppliedStats>,
    /// The unrepaired findings of consistency checks; since
    /// [`Version::BACKUPS`](crdb_settings::Version).
    #[prost(message, optional, tag = "10")]
    pub(crate) inconsistency: Option<Inconsistency>,
    /// Set while the range is frozen for a merge; since [`Version::SCALE`](crdb_settings::Version).
    #[prost(message, optional, boxed, tag = "11")]
    pub(crate) freeze: Option<Box<Freeze>>,
    /// The highest id of a range that was merged into this one or an ancestor; since
    /// [`Version::SCALE`](crdb_settings::Version).
    #[prost(uint64, tag = "12")]
    pub(crate) merged_id_max: u64,
}

impl AppliedState {
    pub(crate) fn closed(&self) -> Timestamp {
        self.closed.map(Timestamp::from).unwrap_or_default()
    }

    pub(crate) fn gc_threshold(&self) -> Timestamp {
        self.gc_threshold.map(Timestamp::from).unwrap_or_default()
    }
}

/// The replicated state that travels with a snapshot.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct SnapshotState {
    #[prost(message, required, tag = "1")]
    pub(crate) applied: AppliedState,
    /// The catalog version fence; since [`Version::V0_2`](crdb_settings::Version).
    #[prost(message, optional, tag = "2")]
    pub(crate) fence: Option<CatalogFence>,
}

/// The id of the files from which a replica has yet to ingest the data of an accepted snapshot.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub(crate) struct SnapshotFiles {
    #[prost(uint64, tag = "1")]
    pub(crate) id: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub(crate) struct ReplicaRecord {
    #[prost(uint64, tag = "1")]
    pub(crate) replica_id: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub(crate) struct Tombstone {
    #[prost(uint64, tag = "1")]
    pub(crate) next_replica_id: u64,
}

impl HardState {
    pub(crate) fn from_raft(state: &eraftpb::HardState) -> Self {
        Self { term: state.term, vote: state.vote, commit: state.commit }
    }

    pub(crate) fn to_raft(&self) -> eraftpb::HardState {
        eraftpb::HardState {
            term: self.term,
            vote: self.vote,
            commit: self.commit,
            ..eraftpb::HardState::default()
        }
    }
}

/// Adds the initial state of a replica to `batch`: an empty log, and `applied`. The term and the
/// vote of an uninitialized replica, passed as `voted`, are preserved.
pub(crate) fn write_initial(
    batch: &mut WriteBatch,
    descriptor: &kv::RangeDescriptor,
    replica_id: u64,
    applied: &AppliedState,
    voted: Option<HardState>,
) {
    let range = RangeId(descriptor.range_id);
    let voted = voted.filter(|voted| voted.term >= INITIAL_TERM).unwrap_or(HardState {
        term: INITIAL_TERM,
        vote: 0,
        commit: 0,
    });
    let hard_state = HardState { commit: INITIAL_INDEX, ..voted };
    let truncated = TruncatedState { index: INITIAL_INDEX, term: INITIAL_TERM };
    write(batch, range, RangeLocal::Replica, &ReplicaRecord { replica_id });
    write(batch, range, RangeLocal::Descriptor, descriptor);
    write(batch, range, RangeLocal::AppliedState, applied);
    write(batch, range, RangeLocal::HardState, &hard_state);
    write(batch, range, RangeLocal::TruncatedState, &truncated);
}

impl ConfState {
    /// Converts raft's configuration, with sorted ids so that all replicas store identical records.
    pub(crate) fn from_raft(state: &eraftpb::ConfState) -> Self {
        let sorted = |replicas: &[u64]| {
            let mut replicas = replicas.to_vec();
            replicas.sort_unstable();
            replicas
        };
        Self {
            voters: sorted(&state.voters),
            learners: sorted(&state.learners),
            voters_outgoing: sorted(&state.voters_outgoing),
            learners_next: sorted(&state.learners_next),
            auto_leave: state.auto_leave,
        }
    }

    pub(crate) fn to_raft(&self) -> eraftpb::ConfState {
        eraftpb::ConfState {
            voters: self.voters.clone(),
            learners: self.learners.clone(),
            voters_outgoing: self.voters_outgoing.clone(),
            learners_next: self.learners_next.clone(),
            auto_leave: self.auto_leave,
            ..eraftpb::ConfState::default()
        }
    }

    /// Whether the configuration is joint, so that majorities of both the old and the new voters
    /// are needed.
    pub(crate) fn is_joint(&self) -> bool {
        !self.voters_outgoing.is_empty()
    }

    /// Voters of either configuration, each once.
    pub(crate) fn all_voters(&self) -> impl Iterator<Item = u64> {
        let old = self.voters_outgoing.iter().filter(|voter| !self.voters.contains(voter));
        self.voters.iter().chain(old).copied()
    }

    /// Whether `replica` is the only voter.
    pub(crate) fn is_sole_voter(&self, replica: u64) -> bool {
        let mut all = self.all_voters();
        all.next() == Some(replica) && all.next().is_none()
    }
}

/// The family a range-local record is kept in.
fn family(what: RangeLocal) -> Family {
    match what {
        RangeLocal::RaftLog(_) | RangeLocal::HardState | RangeLocal::TruncatedState => Family::Raft,
        RangeLocal::AppliedState
        | RangeLocal::Descriptor
        | RangeLocal::Replica
        | RangeLocal::Tombstone
        | RangeLocal::CatalogFence
        | RangeLocal::Applying => Family::Local,
    }
}

/// Reads the record `what` of `range`.
pub(crate) fn read<M: Message + Default>(
    reader: &impl Reader,
    range: RangeId,
    what: RangeLocal,
) -> Result<Option<M>, RecordError> {
    let Some(bytes) = reader.get(family(what), &range_local_key(range, what))? else {
        return Ok(None);
    };
    let record = M::decode(bytes)
        .map_err(|error| RecordError::corrupt(format!("{what:?} of {range}"), error.to_string()))?;
    Ok(Some(record))
}

/// Writes the record `what` of `range`.
pub(crate) fn write(
    batch: &mut WriteBatch,
    range: RangeId,
    what: RangeLocal,
    record: &impl Message,
) {
    batch.put(family(what), range_local_key(range, what), record.encode_to_vec());
}

/// Reads the catalog version fence of `range`.
pub(crate) fn read_fence(
    reader: &impl Reader,
    range: RangeId,
) -> Result<CatalogFence, RecordError> {
    Ok(read(reader, range, RangeLocal::CatalogFence)?.unwrap_or_default())
}

/// Writes the catalog version fence of `range`, unless it was never raised.
pub(crate) fn write_fence(batch: &mut WriteBatch, range: RangeId, fence: CatalogFence) {
    if let Some(fence) = fence.if_raised() {
        write(batch, range, RangeLocal::CatalogFence, &fence);
    }
}

/// Removes the record `what` of `range`.
pub(crate) fn remove(batch: &mut WriteBatch, range: RangeId, what: RangeLocal) {
    batch.delete(family(what), range_local_key(range, what));
}

/// Removes the log and all records of a replica of `range`, and writes its tombstone.
pub(crate) fn replace_by_tombstone(batch: &mut WriteBatch, range: RangeId, next_replica_id: u64) {
    let all = range_local_span(range);
    for family in [Family::Raft, Family::Local] {
        batch.delete_range(family, all.start.clone(), all.end.clone());
    }
    write(batch, range, RangeLocal::Tombstone, &Tombstone { next_replica_id });
}

/// Family and key of a log entry.
pub(crate) fn log_key(range: RangeId, index: u64) -> (Family, Key) {
    (Family::Raft, range_local_key(range, RangeLocal::RaftLog(index)))
}

/// A store's stored wall stamp. Old nodes read it as a `kv::Timestamp`, and ignore the lead.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct WallStamp {
    #[prost(uint64, tag = "1")]
    wall_nanos: u64,
    #[prost(uint32, tag = "2")]
    logical: u32,
    /// The time by which the stamp was ahead of the clock. Old nodes may ignore it: they forward
    /// their clock to the stamp, and peers refuse their batches for the rest of the lead.
    #[prost(uint64, tag = "3")]
    lead_nanos: u64,
}

impl WallStamp {
    pub(crate) fn stamp(self) -> Timestamp {
        Timestamp::new(self.wall_nanos, self.logical)
    }

    /// The reading of the clock when the stamp was written.
    pub(crate) fn written_at(self) -> Timestamp {
        Timestamp::new(self.wall_nanos.saturating_sub(self.lead_nanos), self.logical)
    }
}

/// Reads the wall stamp of a store.
pub(crate) fn read_stamp(reader: &impl Reader) -> Result<Option<WallStamp>, RecordError> {
    let Some(bytes) = reader.get(Family::Local, &store_wall_stamp_key())? else {
        return Ok(None);
    };
    let stamp = WallStamp::decode(bytes)
        .map_err(|error| RecordError::corrupt("the wall stamp", error.to_string()))?;
    Ok(Some(stamp))
}

/// Writes the wall stamp of a store whose clock reads `now`.
pub(crate) fn write_stamp(batch: &mut WriteBatch, stamp: Timestamp, now: Timestamp) {
    let Timestamp { wall_nanos, logical } = stamp;
    let lead_nanos = wall_nanos.saturating_sub(now.wall_nanos);
    let stamp = WallStamp { wall_nanos, logical, lead_nanos };
    batch.put(Family::Local, store_wall_stamp_key(), Bytes::from(stamp.encode_to_vec()));
}
