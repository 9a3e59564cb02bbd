//! The catalog version fence: the oldest catalog version that may use each table of a range.
//!
//! A schema change raises it once no statement uses the table at an older version. It then stops
//! the batches that such statements have left in flight. The fence is replicated state, in a record
//! of its own, because the applied state is rewritten with every command.
//!
//! A table has an entry only until the floor, the oldest version in use in the cluster, reaches it.
//! If an old transaction holds the floor back, the entries beyond `fence_tables_max` are folded
//! into a floor for writes, oldest first. That transaction can then still read, but not write.
//!
//! Invariants:
//! 1. The version that a write to a key needs never falls, also across splits and merges.
//! 2. A batch is checked under its latches, and a raise holds a write latch on its tables until it
//!    is applied. So no write of an older version is applied after the raise.

use std::sync::atomic::{AtomicU64, Ordering};

use crdb_keys::layout;
use crdb_proto::kv::{self, BatchRequest, FenceRequest, RangeDescriptor};
use crdb_proto::{Effect, RoutingKeys};
use crdb_storage::evaluate::kv_error;
use parking_lot::RwLock;
use prost::Message;

/// The fence of a range, or a raise of it; since [`Version::V0_2`](crdb_settings::Version).
#[derive(Clone, PartialEq, Eq, Message)]
pub(crate) struct CatalogFence {
    /// The version that a read of any table needs.
    #[prost(uint64, tag = "1")]
    read_floor: u64,
    /// The version that a write to any table needs.
    #[prost(uint64, tag = "2")]
    write_floor: u64,
    /// The tables that need more, by ascending id.
    #[prost(message, repeated, tag = "3")]
    tables: Vec<TableFence>,
    /// The proposer's limit on `tables`, so that all replicas fold the same entries.
    #[prost(uint64, tag = "4")]
    tables_max: u64,
}

/// The versions that one table needs; since [`Version::V0_2`](crdb_settings::Version).
#[derive(Clone, Copy, PartialEq, Eq, Message)]
struct TableFence {
    #[prost(uint64, tag = "1")]
    table: u64,
    #[prost(uint64, tag = "2")]
    reads: u64,
    /// At least `reads`.
    #[prost(uint64, tag = "3")]
    writes: u64,
}

impl CatalogFence {
    /// Returns the raise that `request` asks of `range`.
    pub(crate) fn of(request: &FenceRequest, range: &RangeDescriptor, tables_max: u64) -> Self {
        let (writes, floor) = (request.version, request.floor);
        let reads = if request.covers_reads { writes } else { 0 };
        let tables = request.tables.iter().map(|&table| TableFence { table, reads, writes });
        let all =
            Self { read_floor: floor, write_floor: floor, tables: tables.collect(), tables_max };
        all.within(range).joined(&Self::default())
    }

    /// Returns the maximum of two fences.
    pub(crate) fn joined(&self, other: &Self) -> Self {
        let read_floor = self.read_floor.max(other.read_floor);
        let mut write_floor = self.write_floor.max(other.write_floor);
        let tables_max = self.tables_max.max(other.tables_max);
        let mut tables = [&self.tables[..], &other.tables[..]].concat();
        tables.sort_by_key(|it| it.table);
        tables.dedup_by(|next, kept| {
            let is_same = next.table == kept.table;
            if is_same {
                kept.reads = kept.reads.max(next.reads);
                kept.writes = kept.writes.max(next.writes);
            }
            is_same
        });
        tables.retain(|it| it.reads > read_floor || it.writes > write_floor);
        let mut versions: Vec<u64> = tables.iter().map(|it| it.writes).collect();
        versions.sort_unstable();
        let kept = usize::try_from(tables_max).unwrap_or(usize::MAX);
        if let Some(folded) = versions.into_iter().nth_back(kept) {
            write_floor = write_floor.max(folded);
            tables.retain(|it| it.writes > folded);
        }
        Self { read_floor, write_floor, tables, tables_max }
    }

    /// Returns the fence without the tables that have no keys in `range`.
    pub(crate) fn within(&self, range: &RangeDescriptor) -> Self {
        let overlaps = |it: &TableFence| {
            let span = layout::table_span(it.table);
            span.start < range.end_key && range.start_key < span.end
        };
        Self { tables: self.tables.iter().copied().filter(overlaps).collect(), ..*self }
    }

    /// Returns `None` if the fence was never raised. Such a fence is neither stored nor sent.
    pub(crate) fn if_raised(self) -> Option<Self> {
        (self != Self::default()).then_some(self)
    }

    /// Lists the numbers that a consistency check compares.
    pub(crate) fn into_numbers(self) -> impl Iterator<Item = u64> {
        let tables = self.tables.into_iter().flat_map(|it| [it.table, it.reads, it.writes]);
        [self.read_floor, self.write_floor].into_iter().chain(tables)
    }

    /// Returns the oldest version that may read or write `table`.
    fn needed(&self, table: u64, writes: bool) -> u64 {
        let at = self.tables.binary_search_by_key(&table, |it| it.table).ok();
        let own = at.and_then(|at| self.tables.get(at)).copied().unwrap_or_default();
        if writes { own.writes.max(self.write_floor) } else { own.reads.max(self.read_floor) }
    }
}

/// A replica's applied fence, which the threads that evaluate batches read.
#[derive(Debug, Default)]
pub(crate) struct FenceCell {
    fence: RwLock<CatalogFence>,
    /// The highest version in `fence`. Nearly all batches have it, and need no lookup.
    highest: AtomicU64,
}

impl FenceCell {
    pub(crate) fn get(&self) -> CatalogFence {
        self.fence.read().clone()
    }

    pub(crate) fn set(&self, fence: CatalogFence) {
        let highest = fence.tables.iter().map(|it| it.writes).fold(fence.write_floor, u64::max);
        *self.fence.write() = fence;
        self.highest.store(highest, Ordering::Release);
    }

    /// Returns the error for a batch that reads or writes rows below the fence.
    pub(crate) fn check(&self, batch: &BatchRequest) -> Option<Box<kv::Error>> {
        let header = batch.header.as_ref().filter(|header| header.catalog_version > 0)?;
        let highest = self.highest.load(Ordering::Acquire);
        if header.catalog_version >= highest && header.older_tables.is_empty() {
            return None;
        }
        let fence = self.fence.read();
        batch.requests.iter().filter_map(|request| request.kind.as_ref()).find_map(|kind| {
            let (
                effect @ (Effect::ReadsRows | Effect::WritesRows),
                RoutingKeys::Point(key) | RoutingKeys::Span(key, _),
            ) = (kind.effect(), kind.routing_keys())
            else {
                return None;
            };
            let (table, version) = (layout::table_of(key)?, header.catalog_version_of(key));
            let needed = fence.needed(table, effect == Effect::WritesRows);
            (version < needed).then(|| {
                let why = format!("table {table} needs catalog version {needed}, not {version}");
                Box::new(kv_error(kv::error::Kind::CatalogOutdated(kv::CatalogOutdated {}), why))
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn range(from: u64, to: u64) -> RangeDescriptor {
        let [start_key, end_key] = [from, to].map(|table| layout::table_span(table).start);
        RangeDescriptor { start_key, end_key, ..RangeDescriptor::default() }
    }

    fn raise(table: u64, version: u64, floor: u64) -> CatalogFence {
        let tables = vec![table];
        let request = FenceRequest { tables, version, floor, covers_reads: true, ..<_>::default() };
        CatalogFence::of(&request, &range(0, 1 << 20), 8)
    }

    #[test]
    fn the_floor_replaces_the_entries_that_it_reaches() {
        let fence = raise(1, 5, 2).joined(&raise(2, 7, 2)).joined(&raise(2, 6, 5));
        assert_eq!(fence.tables.len(), 1);
        for writes in [false, true] {
            assert_eq!([1, 2, 3].map(|table| fence.needed(table, writes)), [5, 7, 5]);
        }
    }

    #[test]
    fn a_full_fence_admits_no_older_write_and_refuses_no_other_read() {
        let mut fence = CatalogFence::default();
        for table in 1..=20_000 {
            fence = fence.joined(&raise(table, table, 1));
            assert!(fence.tables.len() <= 8);
        }
        assert!((1..=20_000).all(|table| fence.needed(table, true) >= table));
        assert_eq!([false, true].map(|writes| fence.needed(0, writes)), [1, 19_992]);
    }

    #[test]
    fn the_halves_of_a_split_keep_their_own_tables() {
        let fence = raise(1, 5, 2).joined(&raise(2, 7, 2));
        let [left, right] = [range(0, 2), range(2, 9)].map(|half| fence.within(&half));
        assert_eq!((&left, &right), (&raise(1, 5, 2), &raise(2, 7, 2)));
    }
}
