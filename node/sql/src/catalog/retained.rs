//! Retained keys: rows that no statement can reach but that still obey their zone configuration.
//!
//! A schema change leaves rows behind in a dropped table, in the old index of a rewritten table, or
//! under a removed partition value. While it copies rows, it also fills an index that is not yet
//! the table's. A [`Retained`] record maps such keys to the same zone objects as live keys, so
//! stores and reports treat both alike. `schema::retention` writes and removes the records.
//!
//! Invariants:
//! 1. The zone configurations of a dropped table or database stay stored while a record needs them.
//! 2. If the table still exists, a record has private copies of the partitions' configurations
//!    under new ids, because a partition that keeps its name may later cover other rows.
//! 3. The partitions of a live table take precedence over every record, and a newer record over an
//!    older one.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use crdb_keys::{Key, Span, layout};
use crdb_value::Result;

use super::desc::{damaged, decode, encode};
use super::{CatalogData, Descriptor, TableDesc, ZoneObject};

/// A record of keys of one table that are retained until their rows are garbage collected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Retained {
    /// The record's id. Newer records have higher ids.
    pub(crate) id: u64,
    /// The descriptor under which the keys were written, without its columns. With implicit
    /// partition columns, the record covers only the keys under the listed prefixes.
    pub(crate) table: Arc<TableDesc>,
    /// The name of the table's database, which may have been dropped.
    pub(crate) database_name: String,
    /// Whether the table was dropped. If not, the record covers only the keys of its partitions.
    pub(crate) whole_table: bool,
    /// The wall time until which a copy may still add rows. Before then, an empty span cannot be
    /// released.
    pub(crate) writable_until: u64,
}

/// Written from `Version::CLEANUP` on.
#[derive(Clone, PartialEq, prost::Message)]
struct WireRetained {
    #[prost(uint64, tag = "1")]
    id: u64,
    #[prost(bytes = "bytes", tag = "2")]
    table: Bytes,
    #[prost(string, tag = "3")]
    database_name: String,
    #[prost(bool, tag = "4")]
    whole_table: bool,
    #[prost(uint64, tag = "5")]
    writable_until: u64,
}

impl Retained {
    /// The value of `writable_until` while rows are being copied to the keys.
    pub(crate) const COPYING: u64 = u64::MAX;

    /// Encodes the record for storage, which needs `Version::CLEANUP`.
    pub(crate) fn encode(&self) -> Bytes {
        encode(&WireRetained {
            id: self.id,
            table: self.table.encode(),
            database_name: self.database_name.clone(),
            whole_table: self.whole_table,
            writable_until: self.writable_until,
        })
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self> {
        const WHAT: &str = "record of retained keys";
        let WireRetained { id, table, database_name, whole_table, writable_until } =
            decode(bytes, WHAT)?;
        let Descriptor::Table(table) = Descriptor::decode(&table)? else {
            return Err(damaged(WHAT, "it names no table"));
        };
        Ok(Self { id, table, database_name, whole_table, writable_until })
    }
}

/// The innermost zone object that a span of keys belongs to.
#[derive(Clone, Debug)]
pub(crate) struct KeyOwner<'a> {
    pub(crate) object: ZoneObject,
    /// The record that retains the keys, or `None` if they belong to a live table.
    pub(crate) retained: Option<&'a Retained>,
}

/// A map in which each owner applies from its key up to the next entry.
#[derive(Default)]
struct Owners<'a>(BTreeMap<Key, Option<KeyOwner<'a>>>);

impl<'a> Owners<'a> {
    fn assign(&mut self, span: Span, object: ZoneObject, retained: Option<&'a Retained>) {
        let after = self.0.range(..=span.end.clone()).next_back().and_then(|(_, it)| it.clone());
        let covered = self.0.range(span.start.clone()..span.end.clone());
        for key in covered.map(|(key, _)| key.clone()).collect::<Vec<_>>() {
            self.0.remove(&key);
        }
        self.0.insert(span.start, Some(KeyOwner { object, retained }));
        self.0.insert(span.end, after);
    }
}

impl TableDesc {
    /// The spans that lie in a partition and may hold rows, each with its innermost partition.
    pub(crate) fn partition_zones(self: &Arc<Self>) -> Vec<(Span, ZoneObject)> {
        let prefixes = self.declared_key_prefixes();
        let is_listed = |key: &[u8]| {
            let after = prefixes.partition_point(|prefix| prefix.as_slice() <= key);
            prefixes.iter().take(after).next_back().is_some_and(|prefix| key.starts_with(prefix))
        };
        let spans = self.partition_spans().into_iter().filter(|(span, _)| is_listed(&span.start));
        spans
            .filter_map(|(span, it)| Some((span, ZoneObject::Partition(Arc::clone(self), it?.id))))
            .collect()
    }
}

impl CatalogData {
    /// The keys of all tables, live or retained, as sorted and disjoint spans.
    pub(crate) fn key_owners(&self) -> Vec<(Span, KeyOwner<'_>)> {
        let live = || self.tables.values().map(|table| (table, None));
        let retained = || self.retained.iter().map(|it| (&it.table, Some(it)));
        let mut owners = Owners::default();
        for (table, record) in retained().chain(live()) {
            if record.is_none_or(|it| it.whole_table) {
                // This includes the keys that the primary index had before it was rewritten.
                let index = ZoneObject::Index(Arc::clone(table));
                owners.assign(layout::table_span(table.id), index, record);
            }
        }
        for (table, record) in retained().chain(live()) {
            for (span, partition) in table.partition_zones() {
                owners.assign(span, partition, record);
            }
        }
        let pairs = owners.0.iter().zip(owners.0.keys().skip(1));
        pairs
            .filter_map(|((start, it), end)| {
                Some((Span::new(start.clone(), end.clone()), it.clone()?))
            })
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::catalog::{DescState, IndexDesc, Partitioning};

    #[test]
    fn the_stored_form_is_frozen() {
        let stored = b"\x01\x08\x6e\x12\x17\x01\x12\x10\x08\x68\x10\x64\x1a\x01t\x32\x03t_k\x38\x01\x40\x02\x18\x02\x20\x07\x1a\x01d\x20\x01\x28\x09";
        let partitioning = Partitioning::default();
        let table = TableDesc {
            id: 104,
            database: 100,
            name: "t".to_owned(),
            columns: Vec::new(),
            primary: IndexDesc { id: 1, name: "t_k".to_owned(), key: Vec::new(), partitioning },
            next_index_id: 2,
            rewriting: None,
            state: DescState::Dropping,
            modified: 7,
            modified_nanos: 0,
        };
        let (table, database_name) = (Arc::new(table), "d".to_owned());
        let record =
            Retained { id: 110, table, database_name, whole_table: true, writable_until: 9 };
        assert_eq!(record.encode(), stored[..]);
        assert_eq!(Retained::decode(stored).unwrap(), record);
        assert!(Retained::decode(&stored[..9]).is_err());
    }
}
