//! The version record, which every catalog change updates.

use bytes::Bytes;
use crdb_value::Result;
use prost::Message;

use super::stored::{decode, encode};

/// The number of marks that a [`VersionRecord`] keeps.
const RECENT_MARKS: usize = 64;
/// The number of versions and descriptor ids, together, that the change log keeps. Every node reads
/// the record several times a second, so it must stay small.
const LOG_ENTRIES: usize = 256;

/// The record that every catalog change updates, which serializes them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VersionRecord {
    /// The catalog version.
    pub version: u64,
    /// The next free descriptor id.
    pub next_id: u64,
    /// Random marks of the latest changes. They reveal whether a change with an ambiguous result
    /// was applied.
    pub recent: Vec<u64>,
    /// The keys that the latest versions changed, ending with this version.
    pub log: Vec<ChangedKeys>,
}

/// The parts of the catalog that one or more versions changed.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct ChangedKeys {
    /// The ids of the descriptors that were written or deleted.
    #[prost(uint64, repeated, tag = "1")]
    pub descriptors: Vec<u64>,
    /// Whether a zone configuration or a record of retained keys changed.
    #[prost(bool, tag = "2")]
    pub zones: bool,
}

#[derive(Clone, PartialEq, Message)]
struct WireVersion {
    #[prost(uint64, tag = "1")]
    version: u64,
    #[prost(uint64, tag = "2")]
    next_id: u64,
    #[prost(fixed64, repeated, tag = "3")]
    recent: Vec<u64>,
    /// Old nodes may ignore it. They also drop it, which makes the others read the whole catalog.
    #[prost(message, repeated, tag = "4")]
    log: Vec<ChangedKeys>,
}

impl VersionRecord {
    /// Returns the record that follows this one after the change identified by `mark`.
    pub fn successor(&self, mark: u64, next_id: u64, changed: ChangedKeys) -> Self {
        let mut recent = self.recent.clone();
        recent.push(mark);
        recent.drain(..recent.len().saturating_sub(RECENT_MARKS));
        let mut log = self.log.clone();
        log.push(changed);
        let mut entries = 0;
        let kept = log.iter().rev().take_while(|changed| {
            entries += 1 + changed.descriptors.len();
            entries <= LOG_ENTRIES
        });
        let dropped = log.len() - kept.count();
        log.drain(..dropped);
        Self { version: self.version + 1, next_id, recent, log }
    }

    /// Returns the record that follows this one and only skips the versions below `version` and
    /// the ids below `next_id`.
    #[must_use]
    pub fn skipping_to(&self, version: u64, next_id: u64) -> Self {
        let next = self.successor(0, next_id.max(self.next_id), ChangedKeys::default());
        Self { version: version.max(next.version), log: Vec::new(), ..next }
    }

    /// Returns the keys that changed after `version`, or `None` if the log does not reach back that
    /// far.
    pub fn changed_since(&self, version: u64) -> Option<ChangedKeys> {
        let versions = usize::try_from(self.version.checked_sub(version)?).ok()?;
        let log = self.log.get(self.log.len().checked_sub(versions)?..)?;
        let mut descriptors: Vec<u64> =
            log.iter().flat_map(|it| &it.descriptors).copied().collect();
        descriptors.sort_unstable();
        descriptors.dedup();
        Some(ChangedKeys { descriptors, zones: log.iter().any(|it| it.zones) })
    }

    /// Encodes the record for storage.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let Self { version, next_id, recent, log } = self.clone();
        encode(&WireVersion { version, next_id, recent, log })
    }

    /// Decodes a stored record.
    pub fn decode(bytes: &[u8]) -> Result<Self> {
        let WireVersion { version, next_id, recent, log } = decode(bytes, "catalog version")?;
        Ok(Self { version, next_id, recent, log })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn changed(descriptors: impl IntoIterator<Item = u64>, zones: bool) -> ChangedKeys {
        ChangedKeys { descriptors: descriptors.into_iter().collect(), zones }
    }

    #[test]
    fn the_log_covers_only_an_unbroken_run_of_versions() {
        let first = VersionRecord { version: 1, next_id: 1, recent: Vec::new(), log: Vec::new() };
        let third =
            first.successor(0, 1, changed([7], true)).successor(0, 1, changed([7, 5], false));
        assert_eq!(third.changed_since(0), None);
        assert_eq!(third.changed_since(1), Some(changed([5, 7], true)));
        assert_eq!(third.changed_since(2), Some(changed([5, 7], false)));
        assert_eq!(third.changed_since(4), None);
        let fourth = third.successor(0, 1, changed(0..1000, false));
        assert_eq!(fourth.changed_since(3), None);
        let fifth = fourth.successor(0, 1, changed([9], false));
        assert_eq!(
            (fifth.changed_since(3), fifth.changed_since(4)),
            (None, Some(changed([9], false)))
        );
    }
}
