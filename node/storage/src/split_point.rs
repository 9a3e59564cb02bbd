//! Finds where a range is cut into two of about the same size.
//!
//! What it is: a walk over the versions of a span, page by page, that adds up bytes until it comes
//! to the start of a row near the place asked for. What it is not: it reads no intents, so the
//! caller that asks leaves them out of the bytes too; and it cuts nothing.
//!
//! Invariants:
//! 1. The key found starts a row, so no row, and no key with its versions, is on both sides.
//! 2. There is something on both sides.

use std::ops::ControlFlow;

use bytes::Bytes;
use crdb_keys::{Key, Span, layout};

use crate::{Error, Family, Reader, mvcc};

/// A search for the start of a row with so many bytes before it.
#[derive(Debug)]
pub struct SplitPoint {
    start: Key,
    wanted: u64,
    /// The engine keys still to be read.
    rest: (Bytes, Bytes),
    /// Bytes read.
    passed: u64,
    /// The key whose versions are being read, escaped, and the row that it belongs to.
    at: Option<(Vec<u8>, Key)>,
    /// The start of a row that was met last, and the bytes before it.
    before: Option<(Key, u64)>,
}

impl SplitPoint {
    /// Begins to look for the row that has `wanted` bytes of `span` before it.
    #[must_use]
    pub fn new(span: &Span, wanted: u64) -> Self {
        let (start, rest) = (span.start.clone(), mvcc::engine_span(span));
        Self { start, wanted, rest, passed: 0, at: None, before: None }
    }

    /// Reads up to `entries` more versions. Ends with the start of the row that is nearest, or with
    /// `None` if the span holds one row only. The state must be the same each time.
    pub fn advance(
        &mut self,
        reader: &impl Reader,
        entries: u64,
    ) -> Result<ControlFlow<Option<Key>>, Error> {
        let (start, end) = self.rest.clone();
        let mut left = entries;
        let (mut resume, mut found) = (None, None);
        reader.scan(Family::State, &start, &end, &mut |engine_key, value| {
            if left == 0 {
                resume = Some(Bytes::copy_from_slice(engine_key));
                return Ok(ControlFlow::Break(()));
            }
            left -= 1;
            found = self.read(engine_key, value)?;
            Ok(if found.is_some() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
        })?;
        if let Some(resume) = resume {
            self.rest.0 = resume;
            return Ok(ControlFlow::Continue(()));
        }
        let last = self.before.take().map(|(row, _)| row);
        Ok(ControlFlow::Break(found.or(last)))
    }

    /// Takes in a version; returns where to cut once that is behind.
    fn read(&mut self, engine_key: &[u8], value: &[u8]) -> Result<Option<Key>, Error> {
        let (escaped, _) = mvcc::split_version(engine_key)?;
        let size = |bytes: usize| u64::try_from(bytes).unwrap_or(u64::MAX);
        if self.at.as_ref().is_none_or(|(last, _)| last != escaped) {
            let key = mvcc::unescape(escaped)?;
            let row = Key::copy_from_slice(layout::row_start(&key).unwrap_or(&key));
            let begins = self.at.as_ref().is_none_or(|(_, last)| *last != row);
            if begins && self.passed > 0 && row > self.start {
                if self.passed >= self.wanted {
                    return Ok(Some(self.nearest(row)));
                }
                self.before = Some((row.clone(), self.passed));
            }
            self.passed += size(key.len());
            self.at = Some((escaped.to_vec(), row));
        }
        self.passed += size(mvcc::VERSION_LEN + value.len());
        Ok(None)
    }

    /// The start of `row`, or that of the row before if it is nearer to what was asked for.
    fn nearest(&mut self, row: Key) -> Key {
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

    use super::*;
    use crate::{Durability, Engine as _, MemoryEngine, WriteBatch};

    fn row(id: i64) -> Vec<u8> {
        let mut key = layout::index_prefix(104, 1);
        encoding::encode_int_asc(&mut key, id);
        key
    }

    /// Where a table is cut whose rows have so many versions of a hundred bytes each.
    fn cut(versions: &[u64], wanted: u64, entries: u64) -> Option<usize> {
        let engine = MemoryEngine::new();
        let mut batch = WriteBatch::new();
        for (id, versions) in (0..).zip(versions) {
            for version in 1..=*versions {
                // Two column families, of which there will be several one day.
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
    fn a_range_is_cut_at_the_row_nearest_to_the_middle() {
        for entries in [1, 3, u64::MAX] {
            let cut = |versions: &[u64], wanted| cut(versions, wanted, entries);
            assert_eq!(cut(&[1; 10], 5 * 137), Some(5));
            assert_eq!(cut(&[1; 10], 0), Some(1));
            assert_eq!(cut(&[1; 10], 1 << 20), Some(9));
            // One large row: before it, or behind it, or not at all.
            assert_eq!(cut(&[1, 50, 1], 3_000), Some(1));
            assert_eq!(cut(&[1, 50, 1], 5_000), Some(2));
            assert_eq!(cut(&[1, 50], 3_000), Some(1));
            assert_eq!(cut(&[50], 3_000), None);
            assert_eq!(cut(&[], 3_000), None);
        }
    }
}
