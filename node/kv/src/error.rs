//! The errors of a [`Sender`](crate::Sender), classified by how the caller should react.

use crdb_keys::Timestamp;
use crdb_proto::kv;

/// The error for a batch that did not succeed.
///
/// Every variant except [`SendError::Ambiguous`] guarantees that the batch wrote nothing and never
/// will. For a batch that was split across ranges, this holds for at least one sub-batch, and no
/// sub-batch has an unknown outcome.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SendError {
    /// A validated span changed after the read: run the statement again from its first read.
    #[error("a key that the statement read was written again at {newer}")]
    ReadConflict {
        /// Key with the newer version.
        key: Vec<u8>,
        /// The timestamp of the newer version.
        newer: Timestamp,
    },
    /// A conditional put found another value: report a duplicate, or read again.
    #[error("request {index} of the batch expected another value at its key")]
    ConditionFailed {
        /// Index of the request in the batch.
        index: u32,
        /// Key of the request.
        key: Vec<u8>,
        /// Value found; `None` when the key does not exist.
        actual: Option<Vec<u8>>,
    },
    /// The batch would have been served or committed after its deadline: renew it and run again.
    #[error("the batch would commit at {would_be}, after its deadline {deadline}")]
    DeadlineExceeded {
        /// Deadline of the batch.
        deadline: Timestamp,
        /// The timestamp that the batch would have needed.
        would_be: Timestamp,
    },
    /// The batch's catalog version is below the fence of a table: plan it again.
    #[error("{message}")]
    CatalogOutdated {
        /// The table and the versions.
        message: String,
    },
    /// The batch may or may not have been applied (SQLSTATE 40003): report, never retry.
    #[error("result is ambiguous: {message}")]
    Ambiguous {
        /// The cause of the ambiguity.
        message: String,
    },
    /// No replica could serve the batch in time; nothing was written. Trying later is safe.
    #[error("{message}")]
    Unavailable {
        /// The range and the reason.
        message: String,
    },
    /// The keys lie in more than one range, which one batch cannot write (SQLSTATE 0A000).
    #[error("{message}")]
    CrossRange {
        /// The error text.
        message: String,
    },
    /// A version lies in the uncertainty interval of a read: retry at or above its timestamp.
    #[error("a value at {existing} is within the uncertainty interval of the read")]
    ReadUncertain {
        /// Key of the version.
        key: Vec<u8>,
        /// The version's timestamp.
        existing: Timestamp,
    },
    /// A locking read found a version above its read timestamp: retry at or above that version.
    #[error("a key that was to be locked was written at {existing}, above the read")]
    WriteTooOld {
        /// Key of the version.
        key: Vec<u8>,
        /// The version's timestamp.
        existing: Timestamp,
    },
    /// Another transaction holds a lock, and the request did not wait or timed out.
    #[error("could not obtain a lock on a key")]
    LockConflict {
        /// The key.
        key: Vec<u8>,
        /// Whether the lock timeout expired, as opposed to a NOWAIT request.
        timed_out: bool,
        /// The transaction that holds the lock, if the range named it.
        holder: Option<Box<kv::TxnMeta>>,
    },
    /// The transaction cannot commit at its timestamp.
    #[error("the transaction would have to commit at {needed}")]
    TxnRetry {
        /// The timestamp at which it can commit after refreshing its reads.
        needed: Timestamp,
    },
    /// The transaction was aborted by another one.
    #[error("the transaction was aborted: {reason}")]
    TxnAborted {
        /// Such as `ABORT_REASON_PUSHER_ABORTED`.
        reason: String,
    },
    /// The read timestamp is below the range's GC threshold.
    #[error("the read timestamp is below the GC threshold {threshold}")]
    ReadBelowThreshold {
        /// The GC threshold. Reads at or above it are served.
        threshold: Timestamp,
    },
    /// A bounded-staleness read cannot be served without waiting: repeat it at `resolved`.
    #[error("the nearest replica can serve the keys only up to {resolved}")]
    NotResolved {
        /// The newest timestamp that the replica can serve. It may be below the read's bound.
        resolved: Timestamp,
    },
    /// Writes that must be atomic exceed the maximum command size (SQLSTATE 54000).
    #[error("the write of {bytes} bytes exceeds the maximum command size of {limit} bytes")]
    TooLarge {
        /// The key at which the limit was exceeded.
        key: Vec<u8>,
        /// The size of the writes up to and including `key`.
        bytes: u64,
        /// The maximum command size.
        limit: u64,
    },
    /// The reads returned more than the batch's `budget_bytes`: retry with fewer keys. Locks that
    /// they acquired are kept.
    #[error("the batch exceeded its byte budget; the largest value has {largest} bytes")]
    OverBudget {
        /// Bytes of the largest value that was found.
        largest: usize,
    },
    /// The batch is malformed, so retrying does not help.
    #[error("{message}")]
    Invalid {
        /// The defect of the batch.
        message: String,
    },
}

impl SendError {
    /// Converts an error from a range. `NotLeaseholder` and `RangeMismatch`, which the sender
    /// normally handles itself, become `Unavailable`.
    pub fn from_range(error: kv::Error) -> Self {
        use kv::error::Kind;
        let message = error.message;
        match error.kind {
            Some(Kind::ReadConflict(e)) => Self::ReadConflict {
                key: e.key.into(),
                newer: e.newer.map(Into::into).unwrap_or_default(),
            },
            Some(Kind::ConditionFailed(e)) => Self::ConditionFailed {
                index: e.index,
                key: e.key.into(),
                actual: e.actual.map(Into::into),
            },
            Some(Kind::DeadlineExceeded(e)) => Self::DeadlineExceeded {
                deadline: e.deadline.map(Into::into).unwrap_or_default(),
                would_be: e.would_be.map(Into::into).unwrap_or_default(),
            },
            Some(Kind::ReadUncertain(e)) => Self::ReadUncertain {
                key: e.key.into(),
                existing: e.existing.map(Into::into).unwrap_or_default(),
            },
            Some(Kind::WriteTooOld(e)) => Self::WriteTooOld {
                key: e.key.into(),
                existing: e.existing.map(Into::into).unwrap_or_default(),
            },
            Some(Kind::LockConflict(e)) => Self::LockConflict {
                key: e.key.into(),
                timed_out: e.timed_out,
                holder: e.holder.map(Box::new),
            },
            Some(Kind::TxnRetry(e)) => {
                Self::TxnRetry { needed: e.needed.map(Into::into).unwrap_or_default() }
            }
            Some(Kind::TxnAborted(e)) => Self::TxnAborted { reason: e.reason },
            Some(Kind::ReadBelowThreshold(e)) => Self::ReadBelowThreshold {
                threshold: e.threshold.map(Into::into).unwrap_or_default(),
            },
            Some(Kind::NotResolved(e)) => {
                Self::NotResolved { resolved: e.resolved.map(Into::into).unwrap_or_default() }
            }
            Some(Kind::TooLarge(e)) => {
                Self::TooLarge { key: e.key.into(), bytes: e.bytes, limit: e.limit }
            }
            Some(Kind::CatalogOutdated(_)) => Self::CatalogOutdated { message },
            Some(Kind::Ambiguous(_)) => Self::Ambiguous { message },
            Some(Kind::Invalid(_)) => Self::Invalid { message },
            Some(Kind::NotLeaseholder(_) | Kind::RangeMismatch(_) | Kind::Unavailable(_))
            | None => Self::Unavailable { message },
        }
    }
}
