//! The result of a successful evaluation.

use bytes::Bytes;
use crdb_keys::{Key, Span, Timestamp};
use crdb_proto::kv;

use crate::{MvccStats, WriteBatch};

/// A span that was read, for the timestamp cache: nothing may be written to it at or below
/// `timestamp` any more.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServedRead {
    /// The span that was read, truncated where a limit stopped the read.
    pub span: Span,
    /// The timestamp of the read. A one-phase batch validates at its write timestamp, so this is
    /// not always the read timestamp of the batch.
    pub timestamp: Timestamp,
    /// Whether the read is attributed to the batch's transaction, whose own writes it then does not
    /// push. If false, it pushes the writes of every transaction.
    pub by_txn: bool,
}

/// The responses, writes and side effects of a batch.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Evaluated {
    /// One response for each request. There are fewer if a read-only batch reached its byte limit;
    /// the remaining requests were then not evaluated.
    pub responses: Vec<kv::Response>,
    /// The writes; empty for a batch that changes nothing.
    pub batch: WriteBatch,
    /// The timestamp at which the reads were served. It exceeds the one in the arguments if the
    /// batch allowed that and found newer versions. The caller must then advance its clock and
    /// check again that its lease covers the timestamp.
    pub read_timestamp: Timestamp,
    /// The highest timestamp of any version, intent or transaction end that was written, or `None`
    /// if there was none. If it exceeds the one in the arguments, the caller must check again that
    /// its lease covers it.
    pub write_timestamp: Option<Timestamp>,
    /// The change in the range's MVCC statistics.
    pub stats: MvccStats,
    /// The spans that were read. They must be added to the timestamp cache before the latches are
    /// released.
    pub reads: Vec<ServedRead>,
    /// The unreplicated locks that the batch's transaction acquired. They must be added to the lock
    /// table before the latches are released.
    pub locks: Vec<(Key, kv::LockStrength)>,
    /// The highest commit timestamp of a resolved intent that had been written at a lower
    /// timestamp.
    pub moved: Option<Timestamp>,
    /// Transaction ids, each with a span in which the transaction has no intents once the batch is
    /// applied.
    pub resolved: Vec<(Bytes, Span)>,
    /// The id of the transaction that this batch commits in one phase. Its locks in this range can
    /// be released once the batch is applied.
    pub released: Option<Bytes>,
}
