//! The raft log of one replica, stored in the engine, with a cache of the newest entries.
//!
//! This module only adds writes to the store's batches, so that all ranges share one write and one
//! sync. Until a batch is written, its entries are served from the cache, as the raft library
//! requires.
//!
//! Invariants:
//! 1. The cache holds a suffix of the log, contiguous up to its last index.
//! 2. An entry at or below the truncated index is never read; the term at that index is kept.
//! 3. `applied` is set only after the engine holds the applied state.
//! 4. `sizes` has one element for each entry after the truncated index.
//! 5. If the log on disk has a configuration change, the commit index on disk covers the previous
//!    one.
//!
//! The reason for invariant 5: a replica campaigns and counts votes using its applied
//! configuration. Raft is safe as long as that is at most one change behind what may be committed.
//! The majorities of two consecutive configurations intersect, but those of the first and the third
//! need not, so two leaders could both commit. A leader proposes a change only after the previous
//! one is applied, and each append carries its commit index. So a replica that receives a change
//! also learns that the previous one is committed, and raft does not let a replica campaign with a
//! committed change unapplied. A crash must not undo that.
//!
//! The invariant also lets a range recover after its old members are gone. They are destroyed once
//! their removal commits, so a majority of the new members has that entry and thereby knows the new
//! configuration. One of them survives and campaigns, and its vote requests tell the others the
//! commit index.

use std::collections::VecDeque;

use crdb_keys::RangeId;
use crdb_keys::layout::{RangeLocal, raft_log_span};
use crdb_storage::{Engine, Family, WriteBatch};
use protobuf::Message as _;
use raft::eraftpb::{Entry, Snapshot};
use raft::{GetEntriesContext, RaftState, Storage, StorageError};

use crate::record::{self, ConfState, HardState, RecordError, TruncatedState};

/// The log of one replica.
pub(crate) struct LogStore<E: Engine> {
    engine: E,
    range: RangeId,
    hard_state: HardState,
    conf: ConfState,
    truncated: TruncatedState,
    last: (u64, u64),
    /// Index and term applied, for snapshots.
    applied: (u64, u64),
    cache: VecDeque<Entry>,
    cache_bytes: usize,
    cache_bytes_max: usize,
    /// The applied index at the last call of [`Self::expire_cache`].
    applied_before: u64,
    /// The encoded size of each entry after the truncated index, so that planning a truncation need
    /// not read the log.
    sizes: VecDeque<u32>,
    /// The sum of `sizes`.
    bytes: u64,
}

impl<E: Engine> LogStore<E> {
    /// Reads the log of `range` from `engine`. `conf` and `applied` come from the applied state.
    pub(crate) fn load(
        engine: E,
        range: RangeId,
        conf: ConfState,
        applied: (u64, u64),
        cache_bytes_max: usize,
    ) -> Result<Self, RecordError> {
        let mut hard_state: HardState =
            record::read(&engine, range, RangeLocal::HardState)?.unwrap_or_default();
        let truncated: TruncatedState =
            record::read(&engine, range, RangeLocal::TruncatedState)?.unwrap_or_default();
        let mut last = (truncated.index, truncated.term);
        let mut sizes = VecDeque::new();
        let span = raft_log_span(range, truncated.index + 1, u64::MAX);
        engine.scan(Family::Raft, &span.start, &span.end, &mut |_, value| {
            let entry = decode(value)?;
            if entry.index != last.0 + 1 {
                return Err(crdb_storage::Error::corrupt(
                    "the raft log",
                    format!("entry {} of {range} follows entry {}", entry.index, last.0),
                ));
            }
            last = (entry.index, entry.term);
            sizes.push_back(entry_size_u32(value.len()));
            Ok(std::ops::ControlFlow::Continue(()))
        })?;
        // The stored commit index may be stale, but every applied entry was committed.
        hard_state.commit = hard_state.commit.max(applied.0);
        if hard_state.commit > last.0 {
            return Err(RecordError::corrupt(
                format!("the raft log of {range}"),
                format!("it ends at {} and {} was committed", last.0, hard_state.commit),
            ));
        }
        Ok(Self {
            engine,
            range,
            hard_state,
            conf,
            truncated,
            last,
            applied,
            cache: VecDeque::new(),
            cache_bytes: 0,
            cache_bytes_max,
            applied_before: 0,
            bytes: sizes.iter().copied().map(u64::from).sum(),
            sizes,
        })
    }

    /// The engine the log is on.
    pub(crate) fn engine(&self) -> &E {
        &self.engine
    }

    pub(crate) fn hard_state(&self) -> &HardState {
        &self.hard_state
    }

    pub(crate) fn truncated_index(&self) -> u64 {
        self.truncated.index
    }

    pub(crate) fn last_index(&self) -> u64 {
        self.last.0
    }

    /// Bytes of the entries that are not truncated.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Updates the hard state, and adds it to `batch` if the term or the vote changed or if the
    /// batch has a configuration change. A new commit index alone is not worth a write: the applied
    /// index implies most of it, and the leader resends the rest.
    pub(crate) fn set_hard_state(
        &mut self,
        state: HardState,
        changes_members: bool,
        batch: &mut WriteBatch,
    ) {
        let old = &self.hard_state;
        if (state.term, state.vote) != (old.term, old.vote) || changes_members {
            record::write(batch, self.range, RangeLocal::HardState, &state);
        }
        self.hard_state = state;
    }

    /// Adds `entries` to `batch`, replacing any entries from the first one's index on.
    pub(crate) fn append(
        &mut self,
        entries: &[Entry],
        batch: &mut WriteBatch,
    ) -> Result<(), RecordError> {
        let (Some(first), Some(last)) = (entries.first(), entries.last()) else {
            return Ok(());
        };
        self.drop_cached_from(first.index);
        for stale in last.index + 1..=self.last.0 {
            let (family, key) = record::log_key(self.range, stale);
            batch.delete(family, key);
        }
        for entry in entries {
            let encoded = entry.write_to_bytes().map_err(|error| {
                RecordError::corrupt(
                    format!("entry {} of {}", entry.index, self.range),
                    error.to_string(),
                )
            })?;
            self.sizes.push_back(entry_size_u32(encoded.len()));
            self.bytes += u64::from(entry_size_u32(encoded.len()));
            self.cache_bytes += size(entry);
            self.cache.push_back(entry.clone());
            let (family, key) = record::log_key(self.range, entry.index);
            batch.put(family, key, encoded);
        }
        self.last = (last.index, last.term);
        Ok(())
    }

    /// Drops the cached entries and sizes from `index` on.
    fn drop_cached_from(&mut self, index: u64) {
        for _ in index..=self.last.0 {
            let size = self.sizes.pop_back().unwrap_or_default();
            self.bytes = self.bytes.saturating_sub(size.into());
        }
        while self.cache.back().is_some_and(|entry| entry.index >= index) {
            if let Some(entry) = self.cache.pop_back() {
                self.cache_bytes = self.cache_bytes.saturating_sub(size(&entry));
            }
        }
    }

    /// Returns the highest index, up to `index`, at which a truncation removes at most `bytes_max`
    /// bytes. The first entry is always included.
    pub(crate) fn truncation_index_within(&self, index: u64, bytes_max: u64) -> u64 {
        let mut total = 0;
        let sizes = (self.truncated.index + 1..=index).zip(&self.sizes);
        let within = sizes.take_while(|(at, size)| {
            total += u64::from(**size);
            *at == self.truncated.index + 1 || total <= bytes_max
        });
        within.last().map_or(self.truncated.index, |(at, _)| at)
    }

    /// Adds the truncation of the log up to and including `index` to `batch`, and returns whether
    /// there was anything to truncate. `index` must be applied.
    pub(crate) fn truncate(
        &mut self,
        index: u64,
        batch: &mut WriteBatch,
    ) -> Result<bool, RecordError> {
        if index <= self.truncated.index || index > self.last.0 {
            return Ok(false);
        }
        let term = self.term_of(index)?;
        for stale in self.truncated.index + 1..=index {
            let size = self.sizes.pop_front().unwrap_or_default();
            self.bytes = self.bytes.saturating_sub(size.into());
            let (family, key) = record::log_key(self.range, stale);
            batch.delete(family, key);
        }
        while self.cache.front().is_some_and(|entry| entry.index <= index) {
            self.pop_cached();
        }
        self.truncated = TruncatedState { index, term };
        record::write(batch, self.range, RangeLocal::TruncatedState, &self.truncated);
        Ok(true)
    }

    /// Adds to `batch` the replacement of the whole log by a snapshot at `index` and `term`.
    pub(crate) fn restore(
        &mut self,
        index: u64,
        term: u64,
        conf: ConfState,
        batch: &mut WriteBatch,
    ) {
        for stale in self.truncated.index + 1..=self.last.0 {
            let (family, key) = record::log_key(self.range, stale);
            batch.delete(family, key);
        }
        self.cache.clear();
        self.cache_bytes = 0;
        self.sizes.clear();
        self.bytes = 0;
        self.truncated = TruncatedState { index, term };
        self.last = (index, term);
        self.conf = conf;
        self.hold_snapshots();
        record::write(batch, self.range, RangeLocal::TruncatedState, &self.truncated);
    }

    /// Blocks outgoing snapshots until [`Self::set_applied`] reports that the engine has the data.
    pub(crate) fn hold_snapshots(&mut self) {
        self.applied = (0, 0);
    }

    /// Records the applied position that the engine holds, and evicts applied entries while the
    /// cache is over its limit.
    pub(crate) fn set_applied(&mut self, applied: (u64, u64), conf: &ConfState) {
        self.applied = applied;
        if self.conf != *conf {
            self.conf = conf.clone();
        }
        while self.cache_bytes > self.cache_bytes_max
            && self.cache.front().is_some_and(|entry| entry.index <= applied.0)
        {
            self.pop_cached();
        }
    }

    /// Evicts the entries that were already applied at the previous call. Logs are not truncated
    /// while a replica is down, so every range would otherwise keep a full cache.
    pub(crate) fn expire_cache(&mut self) {
        let expired = std::mem::replace(&mut self.applied_before, self.applied.0);
        while self.cache.front().is_some_and(|entry| entry.index <= expired) {
            self.pop_cached();
        }
        if self.cache.is_empty() {
            self.cache.shrink_to_fit();
        }
    }

    /// Whether any entry is kept in memory.
    pub(crate) fn has_cached(&self) -> bool {
        !self.cache.is_empty()
    }

    fn pop_cached(&mut self) {
        if let Some(entry) = self.cache.pop_front() {
            self.cache_bytes = self.cache_bytes.saturating_sub(size(&entry));
        }
    }

    fn cached(&self, index: u64) -> Option<&Entry> {
        let first = self.cache.front()?.index;
        self.cache.get(usize::try_from(index.checked_sub(first)?).ok()?)
    }

    fn read(&self, index: u64) -> Result<Entry, RecordError> {
        let (family, key) = record::log_key(self.range, index);
        let bytes = self.engine.get(family, &key)?.ok_or_else(|| {
            RecordError::corrupt(
                format!("the raft log of {}", self.range),
                format!("entry {index} is missing, the log ends at {}", self.last.0),
            )
        })?;
        Ok(decode(&bytes)?)
    }

    fn term_of(&self, index: u64) -> Result<u64, RecordError> {
        if index == self.truncated.index {
            return Ok(self.truncated.term);
        }
        if index == self.last.0 {
            return Ok(self.last.1);
        }
        match self.cached(index) {
            Some(entry) => Ok(entry.term),
            None => Ok(self.read(index)?.term),
        }
    }
}

fn decode(bytes: &[u8]) -> Result<Entry, crdb_storage::Error> {
    Entry::parse_from_bytes(bytes)
        .map_err(|error| crdb_storage::Error::corrupt("a raft log entry", error.to_string()))
}

/// Converts an entry's size to `u32`. Real entries are far too small to saturate it.
fn entry_size_u32(bytes: usize) -> u32 {
    u32::try_from(bytes).unwrap_or(u32::MAX)
}

fn size(entry: &Entry) -> usize {
    entry.data.len() + entry.context.len() + 48
}

fn to_raft(error: RecordError) -> raft::Error {
    raft::Error::Store(StorageError::Other(Box::new(error)))
}

impl<E: Engine> Storage for LogStore<E> {
    fn initial_state(&self) -> raft::Result<RaftState> {
        Ok(RaftState::new(self.hard_state.to_raft(), self.conf.to_raft()))
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        max_size: impl Into<Option<u64>>,
        _context: GetEntriesContext,
    ) -> raft::Result<Vec<Entry>> {
        if low <= self.truncated.index {
            return Err(raft::Error::Store(StorageError::Compacted));
        }
        if high > self.last.0 + 1 {
            return Err(raft::Error::Store(StorageError::Unavailable));
        }
        let max_size = max_size.into().unwrap_or(u64::MAX);
        let mut entries = Vec::with_capacity(usize::try_from(high - low).unwrap_or(0).min(256));
        let mut total = 0_u64;
        for index in low..high {
            let entry = match self.cached(index) {
                Some(entry) => entry.clone(),
                None => self.read(index).map_err(to_raft)?,
            };
            total += u64::from(entry.compute_size());
            if !entries.is_empty() && total > max_size {
                break;
            }
            entries.push(entry);
        }
        Ok(entries)
    }

    fn term(&self, index: u64) -> raft::Result<u64> {
        if index < self.truncated.index {
            return Err(raft::Error::Store(StorageError::Compacted));
        }
        if index > self.last.0 {
            return Err(raft::Error::Store(StorageError::Unavailable));
        }
        self.term_of(index).map_err(to_raft)
    }

    fn first_index(&self) -> raft::Result<u64> {
        Ok(self.truncated.index + 1)
    }

    fn last_index(&self) -> raft::Result<u64> {
        Ok(self.last.0)
    }

    /// Returns the metadata of a snapshot at the applied index. The data is read from the engine
    /// when the snapshot is sent; see [`crate::snapshot`].
    fn snapshot(&self, request_index: u64, _to: u64) -> raft::Result<Snapshot> {
        if self.applied.0 < request_index || self.applied.0 == 0 {
            return Err(raft::Error::Store(StorageError::SnapshotTemporarilyUnavailable));
        }
        let mut snapshot = Snapshot::default();
        let metadata = snapshot.mut_metadata();
        metadata.index = self.applied.0;
        metadata.term = self.applied.1;
        metadata.set_conf_state(self.conf.to_raft());
        Ok(snapshot)
    }
}

#[cfg(test)]
mod tests {
    use crdb_storage::{Durability, MemoryEngine};

    use super::*;

    #[test]
    fn applied_entries_are_evicted_at_the_second_expiry_and_stay_readable() {
        let (engine, conf) = (MemoryEngine::new(), ConfState::default());
        let mut log =
            LogStore::load(engine.clone(), RangeId(4), conf.clone(), (0, 0), 1 << 20).unwrap();
        let entries: Vec<Entry> =
            (1..=5).map(|index| Entry { index, term: 1, ..Entry::default() }).collect();
        let mut batch = WriteBatch::new();
        log.append(&entries, &mut batch).unwrap();
        engine.write(&batch, Durability::Synced).unwrap();
        log.set_applied((3, 1), &conf);
        for cached in [5, 2, 2] {
            log.expire_cache();
            assert_eq!(log.cache.len(), cached);
            assert_eq!(log.entries(1, 6, None, GetEntriesContext::empty(false)).unwrap(), entries);
        }
    }
}
