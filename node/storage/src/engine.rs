//! The contract between the replicas and the disk.
//!
//! Two engines keep it: RocksDB in a node, and one in memory for tests and the simulator, which
//! can lose what was not synced. The same scripts run against both.
//!
//! Durability: a write is atomic. A write with [`Durability::Synced`] returns when it and every
//! write before it survives a crash of the machine; without, a crash keeps some prefix of the
//! writes since the last sync. A write or sync that fails poisons the engine for good, because what
//! reached the disk is then unknown: it is never repeated.

use std::fmt;
use std::ops::ControlFlow;

use bytes::Bytes;

use crate::{Error, SpanFiles, WriteBatch};

/// A separate key space of the store, tuned for what it holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Family {
    /// Raft log entries, hard states and truncation marks.
    Raft,
    /// Versions of the users' keys, see [`crate::mvcc`].
    State,
    /// Locks of transactions.
    Lock,
    /// Applied states, descriptors, tombstones, the store's own values.
    Local,
}

impl Family {
    /// Every family.
    pub const ALL: [Self; 4] = [Self::Raft, Self::State, Self::Lock, Self::Local];

    /// The family's name on disk.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Raft => "raft",
            Self::State => "state",
            Self::Lock => "lock",
            Self::Local => "local",
        }
    }

    /// The family's number in encoded batches and snapshots; never changed.
    #[must_use]
    pub fn code(self) -> u8 {
        match self {
            Self::Raft => 0,
            Self::State => 1,
            Self::Lock => 2,
            Self::Local => 3,
        }
    }

    /// The family with number `code`.
    #[must_use]
    pub fn from_code(code: u8) -> Option<Self> {
        Self::ALL.into_iter().find(|family| family.code() == code)
    }
}

impl fmt::Display for Family {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// Whether a write waits until it survives a crash.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Durability {
    /// The write returns once the log is synced.
    Synced,
    /// A crash may lose the write, until a later one is synced.
    Buffered,
}

/// Called with each key and value of a scan; `Break` ends it, an error ends it and is returned.
pub type Visitor<'a> = dyn FnMut(&[u8], &[u8]) -> Result<ControlFlow<()>, Error> + 'a;

/// Where a scan that may seek goes from an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// To the next entry.
    Next,
    /// To the first entry at or behind the key that the visitor wrote; it lies behind this entry.
    Seek,
    /// Nowhere.
    Stop,
}

/// Called with each key and value of a scan that may seek, and a buffer for the key to seek.
pub type SeekingVisitor<'a> = dyn FnMut(&[u8], &[u8], &mut Vec<u8>) -> Result<Step, Error> + 'a;

/// Reads of one consistent state.
pub trait Reader {
    /// The value of `key`.
    fn get(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>, Error>;

    /// Visits the keys from `start` up to, not including, `end`, smallest first.
    fn scan(
        &self,
        family: Family,
        start: &[u8],
        end: &[u8],
        visit: &mut Visitor<'_>,
    ) -> Result<(), Error>;

    /// The same for a visitor that may pass over keys.
    fn scan_seeking(
        &self,
        family: Family,
        start: &[u8],
        end: &[u8],
        visit: &mut SeekingVisitor<'_>,
    ) -> Result<(), Error> {
        let (mut start, mut target) = (start.to_vec(), Vec::new());
        loop {
            let mut step = Step::Next;
            self.scan(family, &start, end, &mut |key, value| {
                step = visit(key, value, &mut target)?;
                Ok(if step == Step::Next {
                    ControlFlow::Continue(())
                } else {
                    ControlFlow::Break(())
                })
            })?;
            if step != Step::Seek {
                return Ok(());
            }
            start.clone_from(&target);
        }
    }

    /// Visits the keys from `start` up to, not including, `end`, largest first.
    fn scan_reverse(
        &self,
        family: Family,
        start: &[u8],
        end: &[u8],
        visit: &mut Visitor<'_>,
    ) -> Result<(), Error>;

    /// The newest version at or behind `start` of the one user key that `start` and `end` both
    /// belong to: the first entry of [`Family::State`] from `start` up to, not including, `end`.
    /// All but their last 12 bytes must be equal; engines use it to ask a filter first.
    fn first_version(&self, start: &[u8], end: &[u8]) -> Result<Option<(Bytes, Bytes)>, Error>;
}

/// A store of keys in families. Clones share one store.
pub trait Engine: Reader + Clone + Send + Sync + 'static {
    /// A state frozen when it was taken; keeps its own hold of the store.
    type Snapshot: Reader + Send + Sync + 'static;
    /// Files beside the store, whose entries can replace spans of it.
    type Files: SpanFiles;

    /// Freezes the present state for reading.
    fn snapshot(&self) -> Self::Snapshot;

    /// The same for a caller that drops it soon, such as the evaluation of one batch. It has all
    /// writes that have returned. It is cheaper, but keeps old write buffers and files alive.
    fn short_lived_snapshot(&self) -> Self::Snapshot {
        self.snapshot()
    }

    /// Applies `batch` as a whole. Any error is [`Error::Poisoned`], and so is that of every later
    /// write: the caller stops.
    fn write(&self, batch: &WriteBatch, sync: Durability) -> Result<(), Error>;

    /// About how many bytes the keys from `start` to `end` take on disk and in memory.
    fn approximate_size(&self, family: Family, start: &[u8], end: &[u8]) -> Result<u64, Error>;

    /// Moves what is in memory into sorted files.
    fn flush(&self) -> Result<(), Error>;

    /// Begins the files `id`; others with the id go. Use [`crate::SpanWriter`].
    fn create_files(&self, id: u64) -> Result<Self::Files, Error>;

    /// The ids of all files, finished or not, smallest first.
    fn files(&self) -> Result<Vec<u64>, Error>;

    /// Removes the files `id`, if they are there.
    fn remove_files(&self, id: u64) -> Result<(), Error>;

    /// Replaces all that the store holds in the spans of `family` in the finished files `id` by the
    /// entries of the files: at once, and it survives a crash. The files stay. Can be repeated as
    /// long as nothing else was written there. After an error the caller stops, as after that of a
    /// write. May take a while; others can write meanwhile.
    fn ingest(&self, id: u64, family: Family) -> Result<(), Error>;
}
