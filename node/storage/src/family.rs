//! The column families of a store, and key spans within them.

use std::fmt;

use bytes::Bytes;

/// A column family: a separate key space of the store, tuned for its contents.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Family {
    /// Raft log entries, hard states and truncation marks.
    Raft,
    /// MVCC versions of user keys, see [`crate::mvcc`].
    State,
    /// Intents and transaction records, see [`crate::lock`].
    Lock,
    /// Applied states, range descriptors, replica tombstones and store-wide metadata.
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

    /// The family's number in encoded batches and snapshots. It must never change.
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

/// The keys of one family from `start` up to, not including, `end`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FamilySpan {
    /// Family of the keys.
    pub family: Family,
    /// First key.
    pub start: Bytes,
    /// The exclusive end.
    pub end: Bytes,
}

impl FamilySpan {
    pub(crate) fn holds(&self, family: Family, key: &[u8]) -> bool {
        self.family == family && self.start <= key && key < self.end.as_ref()
    }
}
