//! The status of ranges and stores, as published for commands, metrics and tests.

use std::sync::Arc;

use crdb_allocator::WaitReason;
use crdb_keys::{ReplicaId, StoreId, Timestamp};
use crdb_proto::kv::RangeDescriptor;
use crdb_storage::MvccStats;

use crate::config::Mono;
use crate::verdict::Inconsistency;

/// The status of a range on one store, for status commands and placement.
#[derive(Clone, Debug, Default)]
pub struct RangeStatus {
    /// The range's descriptor as applied here.
    pub descriptor: Arc<RangeDescriptor>,
    /// The id of this store's replica.
    pub replica_id: ReplicaId,
    /// Raft term.
    pub term: u64,
    /// Whether this replica is the raft leader.
    pub is_leader: bool,
    /// Whether this replica holds a valid lease.
    pub is_leaseholder: bool,
    /// Whether this replica is transferring its lease. No replica serves until the transfer ends.
    pub transferring: bool,
    /// Store of the leader, if known.
    pub leader: Option<StoreId>,
    /// The last applied index; 0 while a snapshot is being ingested.
    pub applied_index: u64,
    /// Last index of the log.
    pub last_index: u64,
    /// Bytes of the log.
    pub log_bytes: u64,
    /// At the leader: whether too few voters respond, a voter needs a snapshot and has not caught
    /// up yet, the configuration is joint, or a replica differs or is damaged.
    pub under_replicated: bool,
    /// At the leader: the range has more replicas than configured.
    pub over_replicated: bool,
    /// At the leader: its replicas violate a constraint.
    pub violates_constraints: bool,
    /// At the leader: the reason why the replicate queue cannot make progress, and since when.
    pub waits: Option<(WaitReason, Mono)>,
    /// Whether the range has no leaseholder, as far as this replica knows.
    pub unavailable: bool,
    /// At the leader: the number of voters that responded recently.
    pub live_voters: usize,
    /// At the leader: batches served per second, of which large ones count several times.
    pub load: u64,
    /// The part of `load` that comes from this node's own sessions.
    pub local_load: u64,
    /// Whether `load` is measured, which takes a new leader a moment.
    pub has_load: bool,
    /// Whether the range is frozen for a merge, and so serves nothing.
    pub frozen: bool,
    /// The range's MVCC statistics.
    pub stats: MvccStats,
    /// Whether `stats` is an estimate that awaits a recount.
    pub estimated: bool,
    /// The findings of consistency checks that are not repaired yet.
    pub inconsistency: Option<Inconsistency>,
}

/// A valid lease, as the simulator and tests see it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaseView {
    /// The lease's sequence number, which grows with each lease of the range.
    pub sequence: u64,
    /// Raft term of the leader.
    pub term: u64,
    /// The exclusive lower limit of the timestamps chosen under the lease.
    pub start: Timestamp,
    /// The time at which the lease expires.
    pub expires: Mono,
    /// The exclusive upper limit of the timestamps served under the lease.
    pub bound: Timestamp,
    /// An upper bound on the timestamps of the range's versions.
    pub newest_version: Timestamp,
}

/// Sums over the ranges of a store.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StoreCounts {
    /// Replicas here.
    pub replicas: u64,
    /// Replicas here that are quiescent.
    pub quiescent: u64,
    /// Ranges whose raft leader is here.
    pub leaders: u64,
    /// Ranges whose lease is here, including those that are being transferred away.
    pub leases: u64,
    /// Ranges led from here that are frozen for a merge.
    pub frozen: u64,
    /// Batches per second served under these leases.
    pub load: u64,
    /// Ranges led from here that miss a voter.
    pub under_replicated: u64,
    /// Ranges led from here with more replicas than configured.
    pub over_replicated: u64,
    /// Ranges led from here that violate a constraint.
    pub violating: u64,
    /// Ranges that this store knows to have a replica that differs or is damaged.
    pub inconsistent: u64,
    /// Ranges with a replica here and no known leaseholder, unless a transfer from here runs.
    pub unavailable: u64,
    /// The sum of the MVCC statistics of the replicas here.
    pub stats: MvccStats,
    /// Bytes of the raft logs here.
    pub log_bytes: u64,
    /// Bytes of the longest raft log here.
    pub log_bytes_longest: u64,
    /// Commands that leaders here appended to their logs since the store was opened.
    pub proposals: u64,
    /// Synced log writes since the store was opened.
    pub log_syncs: u64,
    /// Checks of a range by the replicate queue since the store was opened.
    pub queue_checks: u64,
    /// Ticks of replicas that were not idle since the store was opened.
    pub busy_ticks: u64,
    /// Learners that the replicate queue added since the store was opened.
    pub replicas_added: u64,
}
