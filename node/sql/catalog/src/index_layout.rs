//! The key layout of secondary indexes, derived from their table's descriptor.
//!
//! ```text
//! /Table/<table>/<index>/[partition/]<declared columns>/[rest of the primary key]/0
//! ```
//!
//! In a partitioned table, an entry starts with the ordinal of its row's partition, and that span
//! has the partition's zone configuration. The ordinals can be listed whatever the kind of
//! partition, so a lookup reads under each of them.
//!
//! A unique index omits the rest of the primary key unless a declared column is NULL, so two rows
//! with equal values in one partition have the same key.
//!
//! Invariant: a change of the partitions or of the primary key rebuilds all indexes, except
//! that of the regions, whose partitions have fixed ordinals.

use std::collections::{BTreeMap, BTreeSet};

use crdb_keys::{Key, Span, encoding as prim, layout};
use crdb_value::SqlType;

use super::elements::SecondaryIndex;
use super::{KeyColumn, TableDesc};

/// The ordinal for rows that are in no partition.
const NO_PARTITION: u64 = 0;

/// The columns and key prefixes of a secondary index. Columns are positions in the table's row,
/// extended by the values of the index's expressions.
#[derive(Clone, Debug)]
pub struct IndexLayout {
    pub desc: SecondaryIndex,
    /// The columns that every key has: the declared ones and, unless the index is unique, the rest
    /// of the primary key.
    pub key: Vec<KeyColumn>,
    /// The type of each of `key`.
    pub types: Vec<SqlType>,
    /// The prefixes under which entries can be, in key order.
    pub prefixes: Vec<Vec<u8>>,
    /// For each column of the table, whether an entry has its value.
    pub covered: Vec<bool>,
}

impl IndexLayout {
    pub fn new(table: &TableDesc, index: &SecondaryIndex, partitions: &RowPartitions) -> Self {
        let mut expressions = table.columns.len()..;
        let declared = index.key.iter().map(|part| KeyColumn {
            column: table.column_by_id(part.column).or_else(|| expressions.next()).unwrap_or(0),
            descending: part.descending,
        });
        let mut key: Vec<KeyColumn> = declared.collect();
        let ty = |oid| SqlType::from_stored_oid(oid).unwrap_or(SqlType::Unknown);
        let mut types: Vec<SqlType> = index.key.iter().map(|part| ty(part.type_oid)).collect();
        for part in table.primary.key.iter().filter(|_| !index.unique) {
            if key.iter().all(|it| it.column != part.column) {
                key.push(*part);
                types.extend(table.columns.get(part.column).map(|column| column.spec.ty));
            }
        }
        let covered = table.columns.iter().enumerate().map(|(at, column)| {
            table.is_key_column(at)
                || index.stored.contains(&column.id)
                || key.iter().any(|part| part.column == at)
        });
        let prefix = |ordinal| entry_prefix(table.id, index.id, ordinal);
        let prefixes = match partitions.ordinals.is_empty() {
            true => vec![prefix(None)],
            false => partitions.ordinals.iter().copied().map(Some).map(prefix).collect(),
        };
        Self { desc: index.clone(), covered: covered.collect(), key, types, prefixes }
    }
}

/// Returns the prefix of an index's entries in the partition with this ordinal.
pub fn entry_prefix(table: u64, index: u64, partition: Option<u64>) -> Vec<u8> {
    let mut prefix = layout::index_prefix(table, index);
    partition.into_iter().for_each(|ordinal| prim::encode_uvarint(&mut prefix, ordinal));
    prefix
}

/// The mapping from a table's primary keys to the ordinals of their partitions. Empty if the table
/// is not partitioned.
#[derive(Clone, Debug, Default)]
pub struct RowPartitions {
    /// The ordinal that applies from each key up to the next one.
    starts: Vec<(Key, u64)>,
    /// The ordinals that can have rows.
    pub ordinals: BTreeSet<u64>,
}

impl RowPartitions {
    pub fn of(table: &TableDesc) -> Self {
        let partitions = &table.primary.partitioning.partitions;
        let mut map = Self::default();
        if partitions.is_empty() {
            return map;
        }
        let ordinals = table.primary.partitioning.with_ordinals().map(|(n, it)| (it.id, n));
        let ordinals = BTreeMap::from_iter(ordinals);
        let listed: Vec<_> =
            table.declared_key_prefixes().iter().map(|it| layout::prefix_span(it)).collect();
        for (span, partition) in table.partition_spans() {
            let ordinal = partition.and_then(|it| ordinals.get(&it.id)).copied();
            let may_have_rows = ordinal.is_some() || !table.is_regional_by_row();
            let ordinal = ordinal.unwrap_or(NO_PARTITION);
            let first = listed.partition_point(|it| it.end <= span.start);
            if may_have_rows && listed.get(first).is_some_and(|it| it.start < span.end) {
                map.ordinals.insert(ordinal);
            }
            map.starts.push((span.start, ordinal));
        }
        map
    }

    /// Lists the ordinals of the partitions that overlap a span of the primary index.
    pub fn ordinals_in<'a>(&'a self, span: &'a Span) -> impl Iterator<Item = u64> + 'a {
        let first =
            self.starts.partition_point(|(start, _)| *start <= span.start).saturating_sub(1);
        let starts = self.starts.iter().skip(first);
        starts.take_while(|(start, _)| *start <= span.start || *start < span.end).map(|(_, it)| *it)
    }

    /// Returns the ordinal for a row's primary key, or `None` if the table is not partitioned.
    pub fn ordinal(&self, key: &[u8]) -> Option<u64> {
        let after = self.starts.partition_point(|(start, _)| **start <= *key);
        self.starts.get(after.checked_sub(1)?).map(|(_, ordinal)| *ordinal)
    }
}
