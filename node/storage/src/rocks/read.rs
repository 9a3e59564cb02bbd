//! Reads of the store on disk, and of its snapshots.

use std::ops::ControlFlow;

use bytes::Bytes;
use rocksdb::{ColumnFamily, DBPinnableSlice, DBRawIterator, ReadOptions};

use super::{Inner, RocksEngine, read_error, without_version};
use crate::engine::{SeekingVisitor, Step, Visitor};
use crate::{Error, Family, Reader};

/// The key and the value of an entry, if there is one.
pub(super) type Found = Result<Option<(Bytes, Bytes)>, Error>;

/// What the store and its snapshots have in common: a value and an iterator of a family.
pub(super) trait Source {
    fn inner(&self) -> &Inner;
    fn value(
        &self,
        cf: &ColumnFamily,
        key: &[u8],
    ) -> Result<Option<DBPinnableSlice<'_>>, rocksdb::Error>;
    fn iterator(&self, cf: &ColumnFamily, options: ReadOptions) -> DBRawIterator<'_>;

    /// Lends `read` an iterator with [`versions_options`], which may stand anywhere.
    fn with_versions(&self, read: impl FnOnce(&mut DBRawIterator<'_>) -> Found) -> Found {
        read(&mut self.iterator(self.inner().family(Family::State), versions_options()))
    }
}

impl Source for RocksEngine {
    fn inner(&self) -> &Inner {
        &self.inner
    }

    fn value(
        &self,
        cf: &ColumnFamily,
        key: &[u8],
    ) -> Result<Option<DBPinnableSlice<'_>>, rocksdb::Error> {
        self.inner.db.get_pinned_cf(cf, key)
    }

    fn iterator(&self, cf: &ColumnFamily, options: ReadOptions) -> DBRawIterator<'_> {
        self.inner.db.raw_iterator_cf_opt(cf, options)
    }
}

impl<S: Source> Reader for S {
    fn get(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>, Error> {
        let value = self.value(self.inner().family(family), key).map_err(read_error)?;
        Ok(value.map(|value| Bytes::copy_from_slice(&value)))
    }

    fn scan(
        &self,
        family: Family,
        start: &[u8],
        end: &[u8],
        visit: &mut Visitor<'_>,
    ) -> Result<(), Error> {
        let Some(mut iterator) = bounded(self, family, start, end) else { return Ok(()) };
        iterator.seek(start);
        while let Some((key, value)) = iterator.item() {
            if let ControlFlow::Break(()) = visit(key, value)? {
                return Ok(());
            }
            iterator.next();
        }
        iterator.status().map_err(read_error)
    }

    fn scan_seeking(
        &self,
        family: Family,
        start: &[u8],
        end: &[u8],
        visit: &mut SeekingVisitor<'_>,
    ) -> Result<(), Error> {
        let Some(mut iterator) = bounded(self, family, start, end) else { return Ok(()) };
        let mut target = Vec::new();
        iterator.seek(start);
        while let Some((key, value)) = iterator.item() {
            match visit(key, value, &mut target)? {
                Step::Next => iterator.next(),
                Step::Seek => iterator.seek(&target),
                Step::Stop => return Ok(()),
            }
        }
        iterator.status().map_err(read_error)
    }

    fn scan_reverse(
        &self,
        family: Family,
        start: &[u8],
        end: &[u8],
        visit: &mut Visitor<'_>,
    ) -> Result<(), Error> {
        let Some(mut iterator) = bounded(self, family, start, end) else { return Ok(()) };
        iterator.seek_to_last();
        while let Some((key, value)) = iterator.item() {
            if let ControlFlow::Break(()) = visit(key, value)? {
                return Ok(());
            }
            iterator.prev();
        }
        iterator.status().map_err(read_error)
    }

    fn first_version(&self, start: &[u8], end: &[u8]) -> Found {
        debug_assert_eq!(without_version(start), without_version(end), "one user key");
        self.with_versions(|versions| {
            versions.seek(start);
            match versions.item() {
                Some((key, _)) if key >= end => Ok(None),
                Some((key, value)) => {
                    Ok(Some((Bytes::copy_from_slice(key), Bytes::copy_from_slice(value))))
                }
                None => versions.status().map(|()| None).map_err(read_error),
            }
        })
    }
}

/// The options of an iterator over the versions of one user key at a time.
pub(super) fn versions_options() -> ReadOptions {
    let mut options = ReadOptions::default();
    options.set_prefix_same_as_start(true);
    // The thread that writes drops such iterators, and must not wait for files to be removed.
    options.set_background_purge_on_iterator_cleanup(true);
    options
}

fn bounded<'a>(
    source: &'a impl Source,
    family: Family,
    start: &[u8],
    end: &[u8],
) -> Option<DBRawIterator<'a>> {
    // Bounds that are reversed would be refused by the iterator.
    if start >= end {
        return None;
    }
    let mut options = ReadOptions::default();
    options.set_iterate_lower_bound(start);
    options.set_iterate_upper_bound(end);
    options.set_total_order_seek(true);
    Some(source.iterator(source.inner().family(family), options))
}

#[cfg(test)]
mod tests {
    use crdb_keys::{Span, Timestamp};

    use super::*;
    use crate::mvcc::{self, Direction};
    use crate::{Durability, Engine as _, RocksOptions, WriteBatch};

    /// A seek that went by the prefix of its target, as point reads do, would end the scan there.
    #[test]
    fn a_scan_that_seeks_past_histories_in_files_and_in_memory_misses_no_key() {
        let directory = tempfile::TempDir::new().unwrap();
        let engine = RocksEngine::open(directory.path(), &RocksOptions::default()).unwrap();
        // Long histories side by side, then short ones, then a long one at the end of the span.
        let versions = |key: u8| if key < 20 || key == 59 { 100 } else { 1 + u64::from(key % 3) };
        for at in 1..=100 {
            let mut batch = WriteBatch::new();
            for key in (0..=60).filter(|key| at <= versions(*key)) {
                mvcc::put(&mut batch, &[key], Timestamp::new(at, 0), Some(b"v"));
            }
            engine.write(&batch, Durability::Buffered).unwrap();
            if at % 40 == 0 {
                engine.flush().unwrap();
            }
        }
        for at in [1, 2, 40, 70, 100] {
            let mut found = Vec::new();
            let (span, read) = (Span::new(vec![0], vec![60]), Timestamp::new(at, 0));
            mvcc::scan(&engine, &span, read, Direction::Forward, &mut |key, version, _| {
                found.push((key[0], version.wall_nanos));
                Ok(ControlFlow::Continue(()))
            })
            .unwrap();
            let expected: Vec<_> = (0..60).map(|key| (key, versions(key).min(at))).collect();
            assert_eq!(found, expected, "at {at}");
        }
    }
}
