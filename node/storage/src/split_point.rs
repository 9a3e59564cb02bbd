//! Finds the key at which to split a range by size.
//!
//! The search walks the versions and intents of a span, page by page, and adds up their sizes until
//! it reaches the row boundary nearest to the target size.
//!
//! Invariants:
//! 1. The split key starts a row, so neither a row nor the versions of a key are divided.
//! 2. Both sides hold data.

use std::collections::VecDeque;
use std::ops::ControlFlow;

use bytes::Bytes;
use crdb_keys::{Key, Span, layout};

use crate::lock::{self, LockKey};
use crate::{Error, Family, MvccStats, Reader, mvcc};

/// An incremental search for the row boundary that has a given number of bytes before it.
#[derive(Debug)]
pub struct SplitPoint {
    start: Key,
    wanted: u64,
    versions: KeySizes,
    intents: KeySizes,
    /// The bytes counted so far.
    passed: u64,
    /// The row whose bytes are being added up.
    row: Option<Key>,
    /// The most recent row boundary, and the bytes before it.
    before: Option<(Key, u64)>,
}

/// A cursor over the keys of one family with their sizes, as [`MvccStats`] counts them.
#[derive(Debug)]
struct KeySizes {
    family: Family,
    /// The engine keys still to be read, if any.
    unread: Option<(Bytes, Bytes)>,
    /// Keys that were read but not yet consumed. A key whose versions span two pages is in both.
    page: VecDeque<(Key, u64)>,
    /// The key of the last version read, escaped and plain.
    last: (Vec<u8>, Key),
}

impl KeySizes {
    fn new(family: Family, span: &Span) -> Self {
        let unread = Some(mvcc::engine_span(span));
        Self { family, unread, page: VecDeque::new(), last: Default::default() }
    }

    /// Whether the next key is unknown until another page is read.
    fn needs_page(&self) -> bool {
        self.page.is_empty() && self.unread.is_some()
    }

    fn read_page(&mut self, reader: &impl Reader, entries: u64) -> Result<(), Error> {
        let Some((start, end)) = self.unread.take() else { return Ok(()) };
        let mut left = entries;
        reader.scan(self.family, &start, &end, &mut |engine_key, value| {
            if left == 0 {
                self.unread = Some((Bytes::copy_from_slice(engine_key), end.clone()));
                return Ok(ControlFlow::Break(()));
            }
            left -= 1;
            match self.family {
                Family::Lock => self.add_lock(engine_key, value)?,
                _ => self.add_version(engine_key, value)?,
            }
            Ok(ControlFlow::Continue(()))
        })
    }

    fn add_lock(&mut self, engine_key: &[u8], value: &[u8]) -> Result<(), Error> {
        if let LockKey::Intent(key) = lock::decode_key(engine_key)? {
            let stats = MvccStats::of_intent(key.len(), &lock::decode_intent(&key, value)?);
            self.page.push_back((key, stats.total_bytes()));
        }
        Ok(())
    }

    fn add_version(&mut self, engine_key: &[u8], value: &[u8]) -> Result<(), Error> {
        let (escaped, _) = mvcc::split_version(engine_key)?;
        let mut bytes = (mvcc::VERSION_LEN + value.len()) as u64;
        if self.last.0 != escaped {
            self.last = (escaped.to_vec(), mvcc::unescape(escaped)?.into());
            bytes += self.last.1.len() as u64;
        } else if let Some((_, sum)) = self.page.back_mut() {
            *sum += bytes;
            return Ok(());
        }
        self.page.push_back((self.last.1.clone(), bytes));
        Ok(())
    }
}

impl SplitPoint {
    /// Starts a search for the row that has `wanted` bytes of `span` before it.
    #[must_use]
    pub fn new(span: &Span, wanted: u64) -> Self {
        Self {
            start: span.start.clone(),
            wanted,
            versions: KeySizes::new(Family::State, span),
            intents: KeySizes::new(Family::Lock, span),
            passed: 0,
            row: None,
            before: None,
        }
    }

    /// Reads up to `entries` more versions and as many intents. Breaks with the start of the
    /// nearest row, or with `None` if the span holds only one row. Every call must read the same
    /// snapshot.
    pub fn advance(
        &mut self,
        reader: &impl Reader,
        entries: u64,
    ) -> Result<ControlFlow<Option<Key>>, Error> {
        for sizes in [&mut self.versions, &mut self.intents] {
            if sizes.needs_page() {
                sizes.read_page(reader, entries)?;
            }
        }
        while !self.versions.needs_page() && !self.intents.needs_page() {
            let (versions, intents) = (&mut self.versions.page, &mut self.intents.page);
            let next = match (versions.front(), intents.front()) {
                (Some((version, _)), Some((intent, _))) if intent < version => intents.pop_front(),
                _ => versions.pop_front().or_else(|| intents.pop_front()),
            };
            let Some((key, bytes)) = next else {
                return Ok(ControlFlow::Break(self.before.take().map(|(row, _)| row)));
            };
            if let Some(found) = self.add_key(&key, bytes) {
                return Ok(ControlFlow::Break(Some(found)));
            }
        }
        Ok(ControlFlow::Continue(()))
    }

    /// Adds the `bytes` of a key; returns the split key once it is known.
    fn add_key(&mut self, key: &Key, bytes: u64) -> Option<Key> {
        let row = key.slice(..layout::row_start(key).map_or(key.len(), <[u8]>::len));
        if self.row.as_ref() != Some(&row) {
            if self.passed > 0 && row > self.start {
                if self.passed >= self.wanted {
                    return Some(self.nearest_row_start(row));
                }
                self.before = Some((row.clone(), self.passed));
            }
            self.row = Some(row);
        }
        self.passed += bytes;
        None
    }

    /// Returns the start of `row` or of the previous row, whichever is nearer to the target.
    fn nearest_row_start(&mut self, row: Key) -> Key {
        let beyond = self.passed - self.wanted;
        match self.before.take() {
            Some((before, passed)) if self.wanted - passed < beyond => before,
            _ => row,
        }
    }
}

#[cfg(test)]
mod tests {
    use crdb_keys::{Timestamp, encoding};
    use crdb_proto::kv;

    use super::*;
    use crate::{Durability, Engine as _, MemoryEngine, WriteBatch};

    fn row(id: i64) -> Vec<u8> {
        let mut key = layout::index_prefix(104, 1);
        encoding::encode_int_asc(&mut key, id);
        key
    }

    /// Returns the split row of a table whose rows have the given numbers of 100-byte versions. The
    /// rows in `intents` also have a 1000-byte intent and a transaction record.
    fn cut(versions: &[u64], intents: &[i64], wanted: u64, entries: u64) -> Option<usize> {
        let engine = MemoryEngine::new();
        let mut batch = WriteBatch::new();
        for id in intents {
            let (txn, value) = (Some(kv::TxnMeta::default()), Some(vec![7; 1_000].into()));
            let key = [&row(*id)[..], &[0]].concat();
            lock::put_intent(&mut batch, &key, &kv::Intent { txn, value, ..<_>::default() });
            lock::put_record(&mut batch, &key, &[1; 16], &kv::TxnRecord::default());
        }
        for (id, versions) in (0..).zip(versions) {
            for version in 1..=*versions {
                // Each row has two keys, as it would with two SQL column families.
                for family in [0, 1] {
                    let key = [&row(id)[..], &[family]].concat();
                    mvcc::put(&mut batch, &key, Timestamp::new(version, 0), Some(&[7; 50]));
                }
            }
        }
        engine.write(&batch, Durability::Synced).unwrap();
        let mut search = SplitPoint::new(&layout::table_span(104), wanted);
        loop {
            if let ControlFlow::Break(found) = search.advance(&engine, entries).unwrap() {
                let at = |key: Key| (0..).position(|id| row(id) == key).unwrap();
                return found.map(at);
            }
        }
    }

    #[test]
    fn a_range_splits_at_the_row_nearest_to_the_target() {
        for entries in [1, 3, u64::MAX] {
            let cut = |versions: &[u64], wanted| cut(versions, &[], wanted, entries);
            assert_eq!(cut(&[1; 10], 5 * 137), Some(5));
            assert_eq!(cut(&[1; 10], 0), Some(1));
            assert_eq!(cut(&[1; 10], 1 << 20), Some(9));
            // A large row is never divided.
            assert_eq!(cut(&[1, 50, 1], 3_000), Some(1));
            assert_eq!(cut(&[1, 50, 1], 5_000), Some(2));
            assert_eq!(cut(&[1, 50], 3_000), Some(1));
            assert_eq!(cut(&[50], 3_000), None);
            assert_eq!(cut(&[], 3_000), None);
        }
    }

    #[test]
    fn intents_count_like_versions() {
        for entries in [1, 3, u64::MAX] {
            assert_eq!(cut(&[], &[0, 1, 2, 3, 4, 5], 3_000, entries), Some(3));
            // A bulk insert after the last committed row, and one before the first.
            assert_eq!(cut(&[1, 1], &[2, 3, 4, 5], 2_200, entries), Some(4));
            assert_eq!(cut(&[0, 0, 0, 0, 1, 1], &[0, 1, 2, 3], 2_200, entries), Some(2));
            // An intent stays with the versions of its row.
            assert_eq!(cut(&[1, 1, 1, 1], &[0, 1, 2, 3], 2_300, entries), Some(2));
            assert_eq!(cut(&[9], &[0], 1_000, entries), None);
        }
    }
}
