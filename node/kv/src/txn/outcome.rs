//! The results of a commit.

use crdb_keys::Timestamp;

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
