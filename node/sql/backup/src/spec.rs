//! The description of a backup to take.

use std::time::Duration;

use crdb_backup::{Collection, TablePatterns};
use crdb_keys::Timestamp;

/// A request for a backup.
#[derive(Clone, Debug)]
pub struct BackupSpec {
    /// The text for SHOW JOBS, without secrets.
    pub description: String,
    /// The objects to back up.
    pub scope: BackupScope,
    /// The destinations, with `external://` resolved.
    pub collection: Collection,
    /// Whether the backup begins a chain or continues one.
    pub mode: BackupMode,
    /// The end time, or `None` for one that includes every write acknowledged so far.
    pub as_of: Option<Timestamp>,
    /// Whether it holds every version of its interval instead of the newest.
    pub revision_history: bool,
    /// The protection that a successful backup leaves for the next incremental one.
    pub keep_protected: Option<KeepProtected>,
    /// The schedule that takes the backup, or empty.
    pub series: String,
    /// Whether a full backup may follow those of an unrelated cluster.
    pub take_over: bool,
}

/// The objects of a backup, by descriptor id. They must exist at its end time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BackupScope {
    /// All databases, with roles, settings, schedules and connections.
    Cluster,
    /// These databases, with all that they contain.
    Databases(Vec<u64>),
    /// These tables, views and sequences, with the sequences that the tables own.
    Tables(Vec<u64>),
    /// Like `Tables`, for the relations that match these patterns. With revision history it also
    /// holds those that matched earlier in the interval.
    Wildcards(Vec<u64>, TablePatterns),
}

impl BackupScope {
    pub(super) fn patterns(&self) -> Option<&TablePatterns> {
        if let Self::Wildcards(_, patterns) = self { Some(patterns) } else { None }
    }
}

/// The place of a backup in its collection. The newest chain is that of the series if there is one,
/// and otherwise the one that ends last.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BackupMode {
    /// It begins a new chain.
    Full,
    /// It continues this chain, or the newest for `None`, and fails if it cannot.
    Incremental(Option<String>),
    /// It continues this chain, or the newest for `None`, and begins a new one if it cannot.
    IncrementalOrFull(Option<String>),
}

/// A request to keep the end time of a backup from garbage collection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeepProtected {
    /// The schedule that owns the protection, or `None` for the collection and the series. It
    /// replaces the owner's previous one.
    pub schedule: Option<i64>,
    /// The time after the end of the job at which the protection expires. Zero releases the
    /// previous one.
    pub duration: Duration,
}
