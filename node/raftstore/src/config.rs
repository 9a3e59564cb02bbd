//! The configuration of a store: identity, timing, limits and planted bugs.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use crdb_keys::{NodeId, StoreId, nanos};

use crate::limits::Limits;
use crate::settings::StoreSettings;

/// A reading of a monotonic clock that keeps running while the machine is suspended, in
/// nanoseconds. The origin is arbitrary, but fixed for the life of a process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Mono(pub u64);

impl Mono {
    /// A deadline that never comes.
    pub const NEVER: Self = Self(u64::MAX);

    /// Returns this reading plus `by`, saturating.
    #[must_use]
    pub fn after(self, by: Duration) -> Self {
        Self(self.0.saturating_add(nanos(by)))
    }

    /// Returns the time elapsed since `earlier`, or zero if `earlier` is in the future.
    #[must_use]
    pub fn since(self, earlier: Self) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }
}

impl fmt::Display for Mono {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{:03}s", self.0 / 1_000_000_000, self.0 % 1_000_000_000 / 1_000_000)
    }
}

/// Timing of elections and leases. E, the election timeout, is `tick * election_ticks`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timing {
    /// Length of one tick.
    pub tick: Duration,
    /// Ticks between two heartbeats of a leader.
    pub heartbeat_ticks: usize,
    /// Ticks without a message from the leader after which the first-ranked follower campaigns.
    pub election_ticks: usize,
}

impl Default for Timing {
    fn default() -> Self {
        Self { tick: Duration::from_millis(100), heartbeat_ticks: 2, election_ticks: 10 }
    }
}

impl Timing {
    /// E, the election timeout.
    #[must_use]
    pub fn election_timeout(&self) -> Duration {
        self.tick.saturating_mul(u32::try_from(self.election_ticks).unwrap_or(u32::MAX))
    }

    /// Returns how long a lease lasts after the heartbeat that a quorum acknowledged: 0.8 E.
    #[must_use]
    pub fn lease_duration(&self) -> Duration {
        self.election_timeout() / 10 * 8
    }

    /// Returns how long a replica refuses to vote after it has acknowledged a leader: 0.9 E.
    #[must_use]
    pub fn support_duration(&self) -> Duration {
        self.election_timeout() / 10 * 9
    }
}

/// The configuration of a [`Store`](crate::Store).
#[derive(Clone, Debug)]
pub struct StoreConfig {
    /// Node the store belongs to.
    pub node_id: NodeId,
    /// The store's id.
    pub store_id: StoreId,
    /// A random id of this process. Acknowledgements addressed to an earlier process are ignored.
    pub incarnation: u64,
    /// Timing of elections and leases.
    pub timing: Timing,
    /// Size limits and timeouts.
    pub limits: Limits,
    /// Limits for the evaluation of one batch.
    pub storage: crdb_storage::Limits,
    /// Limits of each range's latches, lock table and timestamp cache.
    pub concurrency: crdb_concurrency::Limits,
    /// Seed of the random part of election timeouts.
    pub seed: u64,
    /// Whether the replicate queue runs, which adds and removes replicas of the ranges led here.
    pub replicate_queue: bool,
    /// The settings that can change at run time. The server keeps a clone.
    pub settings: Arc<StoreSettings>,
    /// A bug planted on purpose, to prove that the simulator finds it.
    #[cfg(feature = "planted-bugs")]
    pub planted: Option<PlantedBug>,
}

impl StoreConfig {
    /// Returns the default configuration for the given store, node and process.
    #[must_use]
    pub fn new(node_id: NodeId, store_id: StoreId, incarnation: u64) -> Self {
        Self {
            node_id,
            store_id,
            incarnation,
            timing: Timing::default(),
            limits: Limits::default(),
            storage: crdb_storage::Limits::default(),
            concurrency: crdb_concurrency::Limits::default(),
            seed: incarnation,
            replicate_queue: true,
            settings: Arc::default(),
            #[cfg(feature = "planted-bugs")]
            planted: None,
        }
    }

    /// Whether `bug` is planted.
    #[cfg(feature = "planted-bugs")]
    pub(crate) fn has(&self, bug: PlantedBug) -> bool {
        self.planted == Some(bug)
    }

    /// Whether `bug` is planted; always false without the feature `planted-bugs`.
    #[cfg(not(feature = "planted-bugs"))]
    #[expect(clippy::unused_self, reason = "same signature as with planted bugs")]
    pub(crate) fn has(&self, _bug: PlantedBug) -> bool {
        false
    }
}

/// Bugs that can be planted to prove that the simulator finds bugs of their kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum PlantedBug {
    /// Votes and append acknowledgements are sent before the log is synced.
    AckBeforeSync,
    /// A former leaseholder keeps serving without checking its lease.
    SkipLeaseCheck,
    /// The log is written without a sync.
    SkipSync,
    /// A leader counts itself towards a quorum before its sync has ended.
    CountsUnsyncedLeader,
    /// A restarted replica votes at once, although it may still be supporting a leader.
    VoteAfterRestart,
    /// A lease acknowledgement is credited to the newest heartbeat, not to the one it names.
    AckCreditsNewest,
    /// A replica withdraws its support for a leader when it sees a higher term.
    PromiseClearedByTerm,
    /// A new lease ignores the support bound that its holder recorded as an earlier leader.
    LeaseForgetsOwnBound,
    /// A new leaseholder lets transactions write below reads served under earlier leases.
    LeaseForgetsReads,
    /// The target of a lease transfer does not import the timestamp cache.
    SkipTscacheOnTransfer,
    /// A follower serves reads above the closed timestamp.
    FollowerReadAboveClosed,
    /// A restarted store skips the pending ingestion of a snapshot.
    SnapshotForgotten,
    /// A split does not divide the range's statistics.
    SplitForgetsStats,
    /// A learner is promoted before it has the range's data.
    PromoteEarly,
    /// A new replica gets the id of the one added before it.
    ReplicaIdReused,
    /// A replica that learns of its removal is not destroyed.
    OrphanStays,
    /// A leaseholder keeps serving after it ended its lease, until another replica leads.
    LeaseServesAfterEnd,
    /// The acknowledgement of a learner counts in the quorum of a lease.
    LearnerInQuorum,
    /// The report of an earlier snapshot is applied to the current snapshot.
    StaleSnapshotReport,
    /// A new leader steps down while its quorum waits for a snapshot.
    StepsDownDuringSnapshot,
    /// Whether a replica is caught up is judged by its lag in entries alone, not by time.
    LagInEntries,
    /// The timeout of a lease transfer ignores the distance of its target.
    FixedTransferTimeout,
    /// The voters change based on acknowledgements from before the change was planned.
    SkipQuorumCheck,
    /// A replica that cannot be caught up is never replaced.
    WaitsForStalledReplica,
    /// A quiescent range counts the acknowledgements of a store that has refused it.
    QuiescenceIgnoresRefusal,
    /// A quiescent follower that wakes forgets that its store has supported the leader.
    QuiescenceForgetsSupport,
    /// A write to a quiescent range ignores the shared closed timestamp.
    QuiescenceIgnoresClosed,
    /// The left range of a merge lets transactions write below the reads of the right range.
    MergeForgetsReads,
    /// A merge is proposed although one store has not reported the freeze.
    MergesWithoutAllReports,
    /// A frozen range serves under its lease.
    ServesWhileFrozen,
    /// A frozen range thaws after a timeout, without proof that the merge was aborted.
    ThawsOnTimeout,
    /// The replica of a merged range is destroyed before its store has applied the merge.
    DestroysFrozenEarly,
    /// A leaseholder commits a write in the future without waiting for its clock.
    SkipsCommitWait,
    /// A follower serves a current read although its uncertainty interval is not closed.
    FollowerIgnoresUncertainty,
}

impl PlantedBug {
    /// Every bug that can be planted.
    pub const ALL: [Self; 34] = [
        Self::AckBeforeSync,
        Self::SkipLeaseCheck,
        Self::SkipSync,
        Self::CountsUnsyncedLeader,
        Self::VoteAfterRestart,
        Self::AckCreditsNewest,
        Self::PromiseClearedByTerm,
        Self::LeaseForgetsOwnBound,
        Self::LeaseForgetsReads,
        Self::SkipTscacheOnTransfer,
        Self::FollowerReadAboveClosed,
        Self::SnapshotForgotten,
        Self::SplitForgetsStats,
        Self::PromoteEarly,
        Self::ReplicaIdReused,
        Self::OrphanStays,
        Self::LeaseServesAfterEnd,
        Self::LearnerInQuorum,
        Self::StaleSnapshotReport,
        Self::StepsDownDuringSnapshot,
        Self::LagInEntries,
        Self::FixedTransferTimeout,
        Self::SkipQuorumCheck,
        Self::WaitsForStalledReplica,
        Self::QuiescenceIgnoresRefusal,
        Self::QuiescenceForgetsSupport,
        Self::QuiescenceIgnoresClosed,
        Self::MergeForgetsReads,
        Self::MergesWithoutAllReports,
        Self::ServesWhileFrozen,
        Self::ThawsOnTimeout,
        Self::DestroysFrozenEarly,
        Self::SkipsCommitWait,
        Self::FollowerIgnoresUncertainty,
    ];
}

impl fmt::Display for PlantedBug {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::AckBeforeSync => "ack-before-sync",
            Self::SkipLeaseCheck => "skip-lease-check",
            Self::SkipSync => "skip-sync",
            Self::CountsUnsyncedLeader => "counts-unsynced-leader",
            Self::VoteAfterRestart => "vote-after-restart",
            Self::AckCreditsNewest => "ack-credits-newest",
            Self::PromiseClearedByTerm => "promise-cleared-by-term",
            Self::LeaseForgetsOwnBound => "lease-forgets-own-bound",
            Self::LeaseForgetsReads => "lease-forgets-reads",
            Self::SkipTscacheOnTransfer => "skip-tscache-on-transfer",
            Self::FollowerReadAboveClosed => "follower-read-above-closed",
            Self::SnapshotForgotten => "snapshot-forgotten",
            Self::SplitForgetsStats => "split-forgets-stats",
            Self::PromoteEarly => "promote-early",
            Self::ReplicaIdReused => "replica-id-reused",
            Self::OrphanStays => "orphan-stays",
            Self::LeaseServesAfterEnd => "lease-serves-after-end",
            Self::LearnerInQuorum => "learner-in-quorum",
            Self::StaleSnapshotReport => "stale-snapshot-report",
            Self::StepsDownDuringSnapshot => "steps-down-during-snapshot",
            Self::LagInEntries => "lag-in-entries",
            Self::FixedTransferTimeout => "fixed-transfer-timeout",
            Self::SkipQuorumCheck => "skip-quorum-check",
            Self::WaitsForStalledReplica => "waits-for-stalled-replica",
            Self::QuiescenceIgnoresRefusal => "quiescence-ignores-refusal",
            Self::QuiescenceForgetsSupport => "quiescence-forgets-support",
            Self::QuiescenceIgnoresClosed => "quiescence-ignores-closed",
            Self::MergeForgetsReads => "merge-forgets-reads",
            Self::MergesWithoutAllReports => "merges-without-all-reports",
            Self::ServesWhileFrozen => "serves-while-frozen",
            Self::ThawsOnTimeout => "thaws-on-timeout",
            Self::DestroysFrozenEarly => "destroys-frozen-early",
            Self::SkipsCommitWait => "skips-commit-wait",
            Self::FollowerIgnoresUncertainty => "follower-ignores-uncertainty",
        })
    }
}
