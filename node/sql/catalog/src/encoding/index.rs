//! The encoding of the entries of secondary indexes, whose keys [`IndexLayout`] describes.
//!
//! The value has the format of a row's value. It holds the covered columns that cannot be decoded
//! from the key.

use bytes::Bytes;
use crdb_keys::{Key, encoding as prim};
use crdb_value::Datum;

use super::key::{encode_key_datum, is_composite};
use super::row::{FAMILY, encode_columns};
use crate::{IndexLayout, TableDesc, entry_prefix};

/// A row's entry in a secondary index.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IndexEntry {
    pub key: Key,
    pub value: Bytes,
    /// The part of the key that no entry in any partition may repeat. `None` unless the index is
    /// unique and no key column is NULL.
    pub unique_part: Option<Key>,
}

/// Encodes the entry for a row. `computed` has the values of the index's expressions.
pub fn encode_index_entry(
    table: &TableDesc,
    index: &IndexLayout,
    partition: Option<u64>,
    row: &[Datum],
    computed: &[Datum],
) -> IndexEntry {
    let value_at = |at: usize| match at.checked_sub(table.columns.len()) {
        Some(at) => computed.get(at).unwrap_or(&Datum::Null),
        None => row.get(at).unwrap_or(&Datum::Null),
    };
    let mut key = entry_prefix(table.id, index.desc.id, partition);
    let prefix = key.len();
    let has_null = index.key.iter().any(|part| value_at(part.column).is_null());
    let suffix = table.primary.key.iter().filter(|_| index.desc.unique && has_null);
    for part in index.key.iter().chain(suffix) {
        encode_key_datum(&mut key, value_at(part.column), part.descending);
    }
    prim::encode_uvarint(&mut key, FAMILY);
    let key = Key::from(key);
    let value = encode_columns(table, row, |at, ty| {
        let in_key = index.key.iter().any(|part| part.column == at) && !is_composite(ty);
        index.covered.get(at) == Some(&true) && !in_key
    });
    let unique_part = (index.desc.unique && !has_null).then(|| key.slice(prefix..));
    IndexEntry { key, value, unique_part }
}
