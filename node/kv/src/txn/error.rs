//! The errors of a transaction, and the causes of its restarts.

use std::fmt;

use bytes::Bytes;
use crdb_keys::Timestamp;
use crdb_proto::abort;

use crate::SendError;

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
    /// It cannot commit for this reason: another transaction aborted it, or a write was lost.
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
    /// A bounded-staleness read has to run again at an older timestamp; see
    /// [`Txn::resolved_timestamp`](super::Txn::resolved_timestamp).
    #[error("the nearest replica can serve the keys only up to {resolved}")]
    NotResolved {
        /// The newest timestamp that the replica can serve.
        resolved: Timestamp,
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
    #[error("the transaction would continue at {would_be}, after its deadline {deadline}")]
    Deadline {
        /// The deadline set.
        deadline: Timestamp,
        /// Timestamp it would have needed.
        would_be: Timestamp,
    },
    /// The transaction's catalog version is below a fence, or its snapshot below the GC threshold.
    /// Run it again as a new one (SQLSTATE 40001).
    #[error("{message}")]
    Outdated {
        /// The range's reason.
        message: String,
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
    #[error("{what} was cancelled before it completed")]
    Cancelled {
        /// A description of the cancelled request.
        what: &'static str,
    },
    /// The timestamp of a historical read is below the GC threshold.
    #[error("the read timestamp is below the GC threshold {threshold}")]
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
    #[error("the write of {bytes} bytes exceeds the maximum command size of {limit} bytes")]
    TooLarge {
        /// The key at which the limit was exceeded.
        key: Bytes,
        /// The size of the writes up to and including `key`.
        bytes: u64,
        /// The maximum command size.
        limit: u64,
    },
    /// The reads returned more than [`crate::ReadOptions::budget_bytes`], and nothing counts as
    /// read. Retry with fewer keys.
    #[error("the read exceeded its byte budget; the largest value has {largest} bytes")]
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
            SendError::LockConflict { key, timed_out, .. } => {
                Self::LockConflict { key: key.into(), timed_out }
            }
            SendError::DeadlineExceeded { deadline, would_be } => {
                Self::Deadline { deadline, would_be }
            }
            SendError::Ambiguous { message } => Self::Ambiguous { message },
            SendError::Unavailable { message } => Self::Unavailable { message },
            error @ (SendError::ReadBelowThreshold { .. } | SendError::CatalogOutdated { .. }) => {
                Self::Outdated { message: error.to_string() }
            }
            SendError::TooLarge { key, bytes, limit } => {
                Self::TooLarge { key: key.into(), bytes, limit }
            }
            SendError::NotResolved { resolved } => Self::NotResolved { resolved },
            SendError::OverBudget { largest } => Self::OverBudget { largest },
            SendError::CrossRange { message } | SendError::Invalid { message } => {
                Self::Invalid { message }
            }
        }
    }
}

/// The error for a transaction that another one has aborted.
pub(super) fn aborted() -> TxnError {
    TxnError::Retry { cause: RetryCause::Aborted(abort::RECORD_FOUND.to_owned()) }
}
