//! The arguments of a transaction: its options, those of its reads, and savepoints.

use std::time::Duration;

use crdb_keys::Timestamp;
use crdb_proto::kv::{Isolation, TxnPriority, WaitPolicy};

/// The options of a transaction, fixed when it begins.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct TxnOptions {
    /// The isolation level.
    pub isolation: Isolation,
    /// The priority, which decides which of two conflicting transactions may abort the other.
    pub priority: TxnPriority,
    /// Writes and locking reads are refused.
    pub read_only: bool,
    /// Makes the transaction a historical read (AS OF SYSTEM TIME). Implies `read_only`.
    pub as_of: Option<AsOf>,
    /// Whether this is an auto-commit statement, of which the client has seen no result yet.
    pub implicit: bool,
}

/// A timestamp in the past that a transaction reads at.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AsOf {
    /// All reads are served at this timestamp.
    pub timestamp: Timestamp,
    /// Whether the nearest replica may serve the reads as follower reads.
    pub nearest: bool,
}

/// The oldest timestamp that a bounded-staleness read accepts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StalenessBound {
    /// The timestamp.
    pub oldest: Timestamp,
    /// Whether the read fails, instead of going to the leaseholder, if the nearest replica cannot
    /// serve that.
    pub nearest_only: bool,
}

/// The lock handling and the byte budget of one call of [`super::Txn::read`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ReadOptions {
    /// Whether to wait for a lock, fail with [`crate::TxnError::LockConflict`], or skip the locked
    /// rows.
    pub wait_policy: WaitPolicy,
    /// The timeout for each lock, or zero for none.
    pub lock_timeout: Duration,
    /// The total size of values above which reads fail with [`crate::TxnError::OverBudget`], or
    /// zero for no limit. A single value never fails, nor does a response that completes the read.
    pub budget_bytes: u64,
    /// Whether the commit validates the read even under READ COMMITTED.
    pub validate: bool,
    /// Whether under READ COMMITTED the commit validates only the keys that a read has locked, and
    /// not the absence of others.
    pub allows_phantoms: bool,
}

/// A savepoint for [`super::Txn::rollback_to`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct SavepointId {
    /// The sequence number of the latest write before the savepoint.
    pub(crate) sequence: u32,
    /// The number of locking reads before the savepoint.
    pub(crate) locks: u64,
    /// The number of recorded reads before the savepoint.
    pub(crate) reads: u64,
}

/// A position among the locks of a transaction; see [`super::Txn::lock_mark`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LockMark(pub(super) u64);
