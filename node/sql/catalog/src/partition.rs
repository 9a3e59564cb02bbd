//! The partitions of a primary index, which are named parts of its key space.
//!
//! This module has the part of a table descriptor that lists the partitions, and the mapping from
//! keys to partitions. A partition alone moves no data; a zone configuration on it does.
//!
//! Partition columns that do not lead the declared primary key are *implicit*: the stored key
//! is the implicit columns followed by the declared key.
//!
//! ```text
//! PRIMARY KEY (id) PARTITION BY LIST (region)        /Table/104/1/"eu"/7
//!                                                                 ───┬ ┬
//!                                                      implicit prefix  declared key
//! ```
//!
//! Invariants:
//! 1. If a table has listed prefixes, every row begins with one of them. Reading a declared key
//!    under each of them therefore finds its row, or proves that there is none.
//! 2. The spans of two partitions are disjoint, or one lies within the other; the inner one wins.
//! 3. A partition keeps its id, and so its zone configuration, as long as its name stays in the
//!    table. Ids are never reused.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use crdb_keys::{Key, Span, layout};
use crdb_value::Datum;
use crdb_value::names::{quote_ident, quote_literal};
use prost::{Enumeration, Message};

use super::{KeyColumn, TableDesc, TypeDesc};
use crate::encoding::encode_key_datum;

/// The partitions of a table. Empty if the table is not partitioned.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Partitioning {
    /// The partitions in declaration order, each before its subpartitions.
    #[prost(message, repeated, tag = "1")]
    pub partitions: Vec<Partition>,
    /// The number of leading columns of the stored key that are implicit.
    #[prost(uint32, tag = "2")]
    pub implicit_columns: u32,
    /// The listed values of the implicit columns, key-encoded and sorted. Empty if a RANGE or
    /// DEFAULT partition covers them, which needs `Version::INDEXES`.
    #[prost(bytes = "bytes", repeated, tag = "3")]
    pub prefixes: Vec<Bytes>,
    /// The highest id that a partition of the table ever had.
    #[prost(uint32, tag = "4")]
    pub last_id: u32,
    /// The id of the region column, if the partitions are the regions of the database. Written from
    /// `Version::V0_2` on.
    #[prost(uint32, optional, tag = "5")]
    pub region_column: Option<u32>,
}

/// A partition or subpartition.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Partition {
    /// The partition's subzone number within the table.
    #[prost(uint32, tag = "1")]
    pub id: u32,
    #[prost(string, tag = "2")]
    pub name: String,
    /// The parent partition, if this is a subpartition.
    #[prost(uint32, optional, tag = "3")]
    pub parent: Option<u32>,
    /// The position of the partition's first column in the stored key.
    #[prost(uint32, tag = "4")]
    pub first_column: u32,
    /// Whether `tuples` are the two bounds of a range rather than a list.
    #[prost(bool, tag = "5")]
    pub is_range: bool,
    #[prost(message, repeated, tag = "6")]
    pub tuples: Vec<Tuple>,
    /// The constraints that `sql.partition.auto_zones` set for the partition.
    #[prost(string, optional, tag = "7")]
    pub auto_constraints: Option<String>,
    /// The number under which its index entries are, or 0 if that is its position. Written from
    /// `Version::V0_2` on.
    #[prost(uint64, tag = "8")]
    pub ordinal: u64,
    /// Whether its region is being added or dropped. Written from `Version::V0_2` on.
    #[prost(bool, tag = "9")]
    pub is_closed: bool,
}

/// Values for the columns of a partition: constants, then one keyword for all remaining columns.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Tuple {
    /// The constants, key-encoded.
    #[prost(bytes = "bytes", repeated, tag = "1")]
    pub constants: Vec<Bytes>,
    #[prost(enumeration = "Tail", tag = "2")]
    pub(crate) tail: i32,
    /// Each value as SQL, keywords included.
    #[prost(string, repeated, tag = "3")]
    pub texts: Vec<String>,
}

/// The keyword that follows the constants of a tuple.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Enumeration)]
#[repr(i32)]
pub enum Tail {
    Nothing = 0,
    Default = 1,
    Min = 2,
    Max = 3,
}

impl Tuple {
    /// Returns the span of keys that start with `prefix` followed by the constants.
    fn span(&self, prefix: &[u8]) -> Span {
        layout::prefix_span(&[prefix, &self.constants.concat()].concat())
    }

    /// Returns the key under `prefix` for this bound of a range partition.
    pub fn bound(&self, prefix: &[u8]) -> Key {
        let span = self.span(prefix);
        if self.tail() == Tail::Max { span.end } else { span.start }
    }

    /// The tuple as SQL: `('a', 1)`.
    pub fn sql(&self) -> String {
        format!("({})", self.texts.join(", "))
    }
}

impl Partition {
    /// Formats the partition's values as SQL: `('a'), ('b')` or `(1) TO (5)`.
    pub fn values_sql(&self) -> String {
        let tuples: Vec<String> = self.tuples.iter().map(Tuple::sql).collect();
        tuples.join(if self.is_range { " TO " } else { ", " })
    }

    /// Returns the names of the partition's columns, separated by commas.
    pub fn column_names(&self, table: &TableDesc) -> String {
        let width = self.tuples.first().map_or(0, |tuple| tuple.texts.len());
        table.column_names(table.primary.key.iter().skip(self.first_column as usize).take(width))
    }
}

impl Partitioning {
    /// Returns the partitions of `table` with the labels that an enum has now.
    pub fn with_labels(table: &TableDesc, ty: &TypeDesc) -> Self {
        let mut partitioning = table.primary.partitioning.clone();
        for (at, part) in table.primary.key.iter().enumerate() {
            if !table.columns.get(part.column).is_some_and(|it| ty.is_used_by(it.spec.ty)) {
                continue;
            }
            let labels = BTreeMap::from_iter(ty.datums().filter_map(|value| {
                let Datum::Enum(_, key) = &value else { return None };
                let mut encoded = Vec::new();
                encode_key_datum(&mut encoded, &value, part.descending);
                Some((Bytes::from(encoded), ty.label(key)?))
            }));
            for partition in &mut partitioning.partitions {
                let Some(at) = at.checked_sub(partition.first_column as usize) else { continue };
                for tuple in &mut partition.tuples {
                    let label = tuple.constants.get(at).and_then(|it| labels.get(it));
                    if let Some((text, label)) = tuple.texts.get_mut(at).zip(label) {
                        *text = quote_literal(label);
                    }
                }
            }
        }
        partitioning
    }

    /// Lists the partitions, each with the ordinal of its index entries.
    pub fn with_ordinals(&self) -> impl Iterator<Item = (u64, &Partition)> {
        let numbered = (1..).zip(&self.partitions);
        numbered.map(|(position, it)| (if it.ordinal == 0 { position } else { it.ordinal }, it))
    }

    /// Finds a partition by id.
    pub fn get(&self, id: u32) -> Option<&Partition> {
        self.partitions.iter().find(|partition| partition.id == id)
    }

    /// Finds a partition by name.
    pub fn find(&self, name: &str) -> Option<&Partition> {
        self.partitions.iter().find(|partition| partition.name == name)
    }

    /// The direct subpartitions of `parent`, or the top level.
    pub fn children(&self, parent: Option<u32>) -> impl Iterator<Item = &Partition> {
        self.partitions.iter().filter(move |partition| partition.parent == parent)
    }

    /// Assigns the keys under `prefix` to the subpartitions of `parent`, wider spans first.
    fn assign<'a>(&'a self, parent: Option<u32>, prefix: &[u8], map: &mut PartitionMap<'a>) {
        let mut listed = Vec::new();
        for partition in self.children(parent) {
            match partition.tuples.as_slice() {
                [from, to] if partition.is_range => {
                    map.assign(Span::new(from.bound(prefix), to.bound(prefix)), partition);
                }
                tuples => listed.extend(tuples.iter().map(|tuple| (tuple, partition))),
            }
        }
        listed.sort_by_key(|(tuple, _)| tuple.constants.len());
        for (tuple, partition) in listed {
            let span = tuple.span(prefix);
            map.assign(span.clone(), partition);
            if map.subdivided.contains(&partition.id) {
                self.assign(Some(partition.id), &span.start, map);
            }
        }
    }
}

/// A map from keys to partitions, under construction.
struct PartitionMap<'a> {
    /// The partition that applies from each key up to the next entry.
    starts: BTreeMap<Key, Option<&'a Partition>>,
    /// The partitions that have subpartitions.
    subdivided: BTreeSet<u32>,
}

impl<'a> PartitionMap<'a> {
    /// Assigns a span that has no entry inside it yet.
    fn assign(&mut self, span: Span, partition: &'a Partition) {
        let after = self.starts.range(..=span.end.clone()).next_back().and_then(|(_, it)| *it);
        self.starts.insert(span.start, Some(partition));
        self.starts.insert(span.end, after);
    }
}

impl TableDesc {
    /// The partition columns that precede the declared key in the stored key.
    pub fn implicit_key(&self) -> &[KeyColumn] {
        self.primary
            .key
            .get(..self.primary.partitioning.implicit_columns as usize)
            .unwrap_or_default()
    }

    /// The primary key as it was declared, which is what must be unique.
    pub fn declared_key(&self) -> &[KeyColumn] {
        self.primary.key.get(self.implicit_key().len()..).unwrap_or_default()
    }

    /// Whether `other` has the same stored key, and the same declared one.
    pub fn has_key_of(&self, other: &Self) -> bool {
        self.primary.key == other.primary.key && self.declared_key() == other.declared_key()
    }

    /// Whether the stored key has implicit columns whose values are all listed.
    pub fn has_listed_prefixes(&self) -> bool {
        !self.primary.partitioning.prefixes.is_empty()
    }

    /// Whether the stored key has implicit columns with a RANGE or DEFAULT partition. A secondary
    /// index then keeps the declared key unique.
    pub fn has_unlisted_prefixes(&self) -> bool {
        self.primary.partitioning.implicit_columns > 0 && !self.has_listed_prefixes()
    }

    /// Whether a partition lists the values that `row` has in the implicit columns, if any.
    pub fn accepts(&self, row: &[Datum]) -> bool {
        if let Some(column) = self.region_column() {
            let partition = row.get(column).and_then(|it| self.region_partition(it));
            return partition.is_some_and(|it| !it.is_closed);
        }
        let mut prefix = Vec::new();
        for part in self.implicit_key() {
            let value = row.get(part.column).unwrap_or(&Datum::Null);
            encode_key_datum(&mut prefix, value, part.descending);
        }
        !self.has_listed_prefixes()
            || self.primary.partitioning.prefixes.binary_search(&prefix.into()).is_ok()
    }

    /// Like [`Self::accepts`] for a stored row, which may be in a region that is being dropped.
    pub fn may_hold(&self, row: &[Datum]) -> bool {
        match self.region_column() {
            Some(column) => row.get(column).and_then(|it| self.region_partition(it)).is_some(),
            None => self.accepts(row),
        }
    }

    /// Returns every prefix under which a declared key may be stored, in key order.
    pub fn declared_key_prefixes(&self) -> Vec<Vec<u8>> {
        let index = layout::index_prefix(self.id, self.primary.id);
        if !self.has_listed_prefixes() {
            return vec![index];
        }
        self.primary
            .partitioning
            .prefixes
            .iter()
            .map(|value| [index.as_slice(), value].concat())
            .collect()
    }

    /// The names of key columns, separated by commas.
    pub fn column_names<'a>(&self, key: impl IntoIterator<Item = &'a KeyColumn>) -> String {
        let columns = key.into_iter().filter_map(|part| self.columns.get(part.column));
        columns.map(|column| quote_ident(&column.name)).collect::<Vec<_>>().join(", ")
    }

    /// All keys of the table as adjacent spans, each with its innermost partition.
    pub(crate) fn partition_spans(&self) -> Vec<(Span, Option<&Partition>)> {
        let whole = layout::table_span(self.id);
        let mut map = PartitionMap {
            starts: BTreeMap::from([(whole.start, None), (whole.end, None)]),
            subdivided: self
                .primary
                .partitioning
                .partitions
                .iter()
                .filter_map(|it| it.parent)
                .collect(),
        };
        self.primary.partitioning.assign(
            None,
            &layout::index_prefix(self.id, self.primary.id),
            &mut map,
        );
        let pairs = map.starts.iter().zip(map.starts.keys().skip(1));
        pairs.map(|((start, it), end)| (Span::new(start.clone(), end.clone()), *it)).collect()
    }
}
