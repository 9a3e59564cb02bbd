//! Reads of the store on disk, and of its snapshots.

use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;
use rocksdb::{ColumnFamily, DBPinnableSlice, DBRawIterator, ReadOptions, Snapshot};

use super::{Inner, RocksEngine, read_error, without_version};
use crate::engine::Visitor;
use crate::{Error, Family, Reader};

/// A frozen state of a [`RocksEngine`], which it keeps open.
pub struct RocksSnapshot {
    // Dropped before `inner`, which it refers to.
    snapshot: Snapshot<'static>,
    inner: Arc<Inner>,
}

impl RocksSnapshot {
    pub(super) fn take(inner: Arc<Inner>) -> Self {
        let snapshot: Snapshot<'_> = inner.db.snapshot();
        #[expect(unsafe_code, reason = "a snapshot that owns its store needs a self-reference")]
        // SAFETY: the snapshot refers to the `DB` inside `inner`. It is on the heap behind the
        // `Arc`, so it does not move, and the field order of `RocksSnapshot` drops the snapshot
        // before this clone of the `Arc`. The longer lifetime never leaves this module.
        let snapshot = unsafe { std::mem::transmute::<Snapshot<'_>, Snapshot<'static>>(snapshot) };
        Self { snapshot, inner }
    }
}

/// What the store and its snapshots have in common: a value and an iterator of a family.
trait Source {
    fn inner(&self) -> &Inner;
    fn value(
        &self,
        cf: &ColumnFamily,
        key: &[u8],
    ) -> Result<Option<DBPinnableSlice<'_>>, rocksdb::Error>;
    fn iterator(&self, cf: &ColumnFamily, options: ReadOptions) -> DBRawIterator<'_>;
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

impl Source for RocksSnapshot {
    fn inner(&self) -> &Inner {
        &self.inner
    }

    fn value(
        &self,
        cf: &ColumnFamily,
        key: &[u8],
    ) -> Result<Option<DBPinnableSlice<'_>>, rocksdb::Error> {
        self.snapshot.get_pinned_cf(cf, key)
    }

    fn iterator(&self, cf: &ColumnFamily, options: ReadOptions) -> DBRawIterator<'_> {
        self.snapshot.raw_iterator_cf_opt(cf, options)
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

    fn first_version(&self, start: &[u8], end: &[u8]) -> Result<Option<(Bytes, Bytes)>, Error> {
        debug_assert_eq!(without_version(start), without_version(end), "one user key");
        let mut options = ReadOptions::default();
        options.set_prefix_same_as_start(true);
        options.set_iterate_upper_bound(end);
        let mut iterator = self.iterator(self.inner().family(Family::State), options);
        iterator.seek(start);
        match iterator.item() {
            Some((key, value)) => {
                Ok(Some((Bytes::copy_from_slice(key), Bytes::copy_from_slice(value))))
            }
            None => iterator.status().map(|()| None).map_err(read_error),
        }
    }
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
