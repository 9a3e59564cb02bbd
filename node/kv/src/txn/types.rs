//! What goes into a transaction and what comes out of it.

use std::fmt;
use std::time::Duration;

use bytes::Bytes;
use crdb_keys::Timestamp;
use crdb_proto::kv::{Isolation, TxnPriority, WaitPolicy};

use crate::SendError;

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

/// The lock handling and the byte budget of one call of [`super::Txn::read`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ReadOptions {
    /// Whether to wait for a lock, fail with [`TxnError::LockConflict`], or skip the locked rows.
    pub wait_policy: WaitPolicy,
    /// The timeout for each lock, or zero for none.
    pub lock_timeout: Duration,
    /// The total size of values above which gets fail with [`TxnError::OverBudget`], or zero for no
    /// limit. A single value never fails, nor does a response that completes the read.
    pub budget_bytes: u64,
}

/// A savepoint for [`super::Txn::rollback_to`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct SavepointId {
    /// The sequence number of the latest write before the savepoint.
    pub(crate) sequence: u32,
    /// The number of locking reads before the savepoint.
    pub(crate) locks: u64,
}

/// The protocol by which a transaction committed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CommitKind {
    /// Nothing was written.
    ReadOnly,
    /// One batch in one range, without intents and record.
    OnePhase,
    /// Intents and a STAGING record at once.
    Parallel,
    /// A COMMITTED record after the intents.
    Explicit,
}

/// The details of a successful commit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CommitInfo {
    /// The commit timestamp, or the read timestamp if nothing was written, or `None` if nothing was
    /// read either.
    pub timestamp: Option<Timestamp>,
    /// The commit protocol that was used.
    pub kind: CommitKind,
    /// The number of sequential consensus rounds that [`super::Txn::commit`] waited for.
    pub rounds: u32,
}

/// The result of one call of [`super::Txn::try_commit`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CommitOutcome {
    /// The transaction is committed.
    Committed(CommitInfo),
    /// Another transaction holds a lock on a written key. Nothing has changed, and the transaction
    /// is still open.
    Blocked,
}

/// The reason why a transaction must restart.
///
/// Clients match on its `Display` text.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RetryCause {
    /// A key that was to be locked or written has a newer version.
    WriteTooOld,
    /// Something that was read changed before the commit.
    Serializable,
    /// A read found a value in its uncertainty interval.
    Uncertainty,
    /// Another transaction aborted it, for the reason that the range reported.
    Aborted(String),
}

impl fmt::Display for RetryCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::WriteTooOld => "RETRY_WRITE_TOO_OLD",
            Self::Serializable => "RETRY_SERIALIZABLE",
            Self::Uncertainty => "ReadWithinUncertaintyIntervalError",
            Self::Aborted(reason) => reason,
        })
    }
}

/// The error of a transaction call, classified by how the caller should react.
///
/// Every variant except [`TxnError::Ambiguous`] guarantees that the transaction has not committed,
/// and will not unless a later call commits it. [`TxnError::may_continue`] says whether later calls
/// are allowed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TxnError {
    /// Run the transaction again from its start, as a new one (SQLSTATE 40001). Under READ
    /// COMMITTED going back to the start of the statement is enough, unless the cause is
    /// [`RetryCause::Aborted`].
    #[error("restart transaction: {cause}")]
    Retry {
        /// The reason for the restart.
        cause: RetryCause,
    },
    /// A key that was inserted exists (SQLSTATE 23505).
    #[error("a key that was inserted exists already")]
    Duplicate {
        /// The key.
        key: Bytes,
        /// The existing value.
        actual: Bytes,
    },
    /// Another transaction holds a lock, and the request did not wait or timed out (SQLSTATE
    /// 55P03).
    #[error("could not obtain a lock on a key")]
    LockConflict {
        /// The key.
        key: Bytes,
        /// Whether the lock timeout expired, as opposed to a NOWAIT request.
        timed_out: bool,
    },
    /// The transaction would read or commit after its deadline.
    #[error("the transaction would go on at {would_be}, after its deadline {deadline}")]
    Deadline {
        /// The deadline set.
        deadline: Timestamp,
        /// Timestamp it would have needed.
        would_be: Timestamp,
    },
    /// The transaction may or may not be committed (SQLSTATE 40003): report, never retry.
    #[error("result is ambiguous: {message}")]
    Ambiguous {
        /// The cause of the ambiguity.
        message: String,
    },
    /// A range could not be reached in time.
    #[error("{message}")]
    Unavailable {
        /// The range and the reason.
        message: String,
    },
    /// A request was cancelled before its response arrived, so the transaction's writes are
    /// unknown. Restart the transaction (SQLSTATE 40001).
    #[error("{what} was given up halfway")]
    Cancelled {
        /// A description of the cancelled request.
        what: &'static str,
    },
    /// The read timestamp is below the GC threshold.
    #[error("the timestamp of the read is below {threshold}, which is all that is kept")]
    ReadBelowThreshold {
        /// The GC threshold. Reads at or above it are served.
        threshold: Timestamp,
    },
    /// The write buffer is full and the write was not added. Call [`super::Txn::flush`] and try
    /// again.
    #[error("the write buffer of the transaction is full")]
    BufferFull,
    /// A row, together with the earlier values that savepoints need, exceeds the maximum command
    /// size (SQLSTATE 54000).
    #[error("what is written together takes {bytes} bytes, more than the {limit} of one command")]
    TooLarge {
        /// The key at which the limit was exceeded.
        key: Bytes,
        /// The size of the writes up to and including `key`.
        bytes: u64,
        /// The maximum command size.
        limit: u64,
    },
    /// The gets returned more than [`ReadOptions::budget_bytes`], and nothing counts as read. Retry
    /// with fewer keys.
    #[error("the keys of one read hold more than its budget, in values of up to {largest} bytes")]
    OverBudget {
        /// Bytes of the largest value that was found.
        largest: usize,
    },
    /// The call is invalid or not supported.
    #[error("{message}")]
    Invalid {
        /// The defect of the call.
        message: String,
    },
}

impl TxnError {
    pub(crate) fn invalid(message: impl Into<String>) -> Self {
        Self::Invalid { message: message.into() }
    }

    /// Whether the transaction may continue after a rollback to a savepoint. If not, the caller can
    /// only roll it back or, after an ambiguous result, drop it.
    #[must_use]
    pub fn may_continue(&self) -> bool {
        let aborted = matches!(self, Self::Retry { cause: RetryCause::Aborted(_) });
        !aborted && !matches!(self, Self::Ambiguous { .. } | Self::Cancelled { .. })
    }
}

impl From<SendError> for TxnError {
    fn from(error: SendError) -> Self {
        let retry = |cause| Self::Retry { cause };
        match error {
            SendError::ReadConflict { .. } | SendError::TxnRetry { .. } => {
                retry(RetryCause::Serializable)
            }
            SendError::ReadUncertain { .. } => retry(RetryCause::Uncertainty),
            SendError::WriteTooOld { .. } => retry(RetryCause::WriteTooOld),
            SendError::TxnAborted { reason } => retry(RetryCause::Aborted(reason)),
            // `actual` is missing only if the transaction's own writes changed the key
            // unexpectedly.
            SendError::ConditionFailed { key, actual, .. } => {
                Self::Duplicate { key: key.into(), actual: actual.unwrap_or_default().into() }
            }
            SendError::LockConflict { key, timed_out } => {
                Self::LockConflict { key: key.into(), timed_out }
            }
            SendError::DeadlineExceeded { deadline, would_be } => {
                Self::Deadline { deadline, would_be }
            }
            SendError::Ambiguous { message } => Self::Ambiguous { message },
            SendError::Unavailable { message } => Self::Unavailable { message },
            SendError::ReadBelowThreshold { threshold } => Self::ReadBelowThreshold { threshold },
            SendError::TooLarge { key, bytes, limit } => {
                Self::TooLarge { key: key.into(), bytes, limit }
            }
            SendError::OverBudget { largest } => Self::OverBudget { largest },
            SendError::CrossRange { message } | SendError::Invalid { message } => {
                Self::Invalid { message }
            }
        }
    }
}
