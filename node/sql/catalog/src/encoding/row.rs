//! The encoding of whole rows as keys and values of a table's primary index.

use std::collections::BTreeMap;

use bytes::Bytes;
use crdb_keys::{Key, encoding as prim, layout};
use crdb_value::{Datum, FormatSettings, Result, Row, SqlError, SqlState, SqlType};

use super::key::{corrupt, decode_key_datum, encode_key_datum, is_composite};
use super::value::{copy_datum, put_datum, put_varint, skip_datum, take_datum, take_varint};
use crate::limits::Limits;
use crate::{IndexLayout, KeyColumn, TableDesc};

/// First byte of a row's value.
const VERSION: u8 = 1;
/// The id of the only column family.
pub(super) const FAMILY: u64 = 0;
/// The number of characters of each key column that an error about an oversized key or row shows.
const SHOWN_CHARS: usize = 100;

/// Encodes the key of a row. `row` has a value for every column.
pub fn encode_row_key(table: &TableDesc, row: &[Datum]) -> Key {
    finish_key(layout::index_prefix(table.id, table.primary.id), &table.primary.key, row)
}

/// Encodes the part of a row's key that follows the implicit partition columns.
pub fn encode_declared_key(table: &TableDesc, row: &[Datum]) -> Key {
    finish_key(Vec::new(), table.declared_key(), row)
}

fn finish_key(mut key: Vec<u8>, parts: &[KeyColumn], row: &[Datum]) -> Key {
    key.reserve(24);
    for part in parts {
        let value = row.get(part.column).unwrap_or(&Datum::Null);
        encode_key_datum(&mut key, value, part.descending);
    }
    prim::encode_uvarint(&mut key, FAMILY);
    key.into()
}

/// Encodes the value of a row. `row` has a value for every column.
pub(crate) fn encode_row_value(table: &TableDesc, row: &[Datum]) -> Bytes {
    encode_columns(table, row, |at, ty| !table.is_key_column(at) || is_composite(ty))
}

/// Encodes the columns of a row for which `stores`, given position and type, is true.
pub(super) fn encode_columns(
    table: &TableDesc,
    row: &[Datum],
    stores: impl Fn(usize, SqlType) -> bool,
) -> Bytes {
    let mut out = Vec::with_capacity(16 + row.len() * 8);
    out.push(VERSION);
    let mut before = 0;
    // Column ids rise with the position, so the differences are never negative.
    for (at, (column, value)) in table.columns.iter().zip(row).enumerate() {
        if value.is_null() && column.missing.is_none() || !stores(at, column.spec.ty) {
            continue;
        }
        put_varint(&mut out, u64::from(column.id - before));
        before = column.id;
        put_datum(&mut out, value);
    }
    out.into()
}

/// Returns the encoded columns in the value of a row or index entry.
#[inline]
pub(super) fn stored_columns(value: &[u8]) -> Result<&[u8]> {
    value.strip_prefix(&[VERSION]).ok_or_else(|| corrupt("its value has an unknown format"))
}

/// Returns the value of a row or index entry with other OIDs for its enums.
pub fn remap_row_value(value: &[u8], oids: &BTreeMap<u32, u32>) -> Result<Bytes> {
    let mut rest = stored_columns(value)?;
    let mut out = Vec::with_capacity(value.len() + 8);
    out.push(VERSION);
    while !rest.is_empty() {
        put_varint(&mut out, take_varint(&mut rest)?);
        copy_datum(&mut rest, &mut out, oids)?;
    }
    Ok(out.into())
}

/// Formats key columns as `(a, b)=(1, 2)`, truncating each value to `most` characters.
fn key_text(
    table: &TableDesc,
    parts: &[KeyColumn],
    row: &[Datum],
    format: &FormatSettings,
    most: usize,
) -> String {
    let (mut names, mut values) = (Vec::new(), Vec::new());
    for part in parts {
        let Some(column) = table.columns.get(part.column) else { continue };
        names.push(column.name.as_str());
        let text = match row.get(part.column) {
            None | Some(Datum::Null) => "null".to_owned(),
            Some(value) => value.to_text(column.spec.ty, format),
        };
        values.push(match text.char_indices().nth(most) {
            None => text,
            Some((end, _)) => format!("{}…", text.get(..end).unwrap_or_default()),
        });
    }
    format!("({})=({})", names.join(", "), values.join(", "))
}

/// Formats named and typed values as `(a, b)=(1, 2)`.
pub fn format_values<'a>(
    values: impl Iterator<Item = (&'a str, Datum, SqlType)>,
    format: &FormatSettings,
) -> String {
    let text = |(name, value, ty): (&'a str, Datum, SqlType)| {
        (name, if value.is_null() { "null".to_owned() } else { value.to_text(ty, format) })
    };
    let (names, values): (Vec<_>, Vec<_>) = values.map(text).unzip();
    format!("({})=({})", names.join(", "), values.join(", "))
}

/// Formats the declared key of a row as `(a, b)=(1, 2)`.
pub fn format_declared_key(table: &TableDesc, row: &[Datum], format: &FormatSettings) -> String {
    key_text(table, table.declared_key(), row, format, usize::MAX)
}

/// Formats the implicit partition columns of a row as `(a, b)=(1, 2)`.
pub fn format_implicit_key(table: &TableDesc, row: &[Datum], format: &FormatSettings) -> String {
    key_text(table, table.implicit_key(), row, format, SHOWN_CHARS)
}

/// Encodes the key of a row to be written. Fails with 54000 if it is too long.
pub fn checked_row_key(
    limits: &Limits,
    table: &TableDesc,
    row: &[Datum],
    format: &FormatSettings,
) -> Result<Key> {
    let key = encode_row_key(table, row);
    if key.len() <= limits.key_bytes {
        return Ok(key);
    }
    let bytes = (key.len(), limits.key_bytes);
    Err(too_large("primary key of table", bytes, table, row, format))
}

/// Encodes the value of a row to be written. Fails with 54000 if key and value together are too
/// large.
pub fn checked_row_value(
    limits: &Limits,
    table: &TableDesc,
    key: &Key,
    row: &[Datum],
    format: &FormatSettings,
) -> Result<Bytes> {
    let value = encode_row_value(table, row);
    let bytes = key.len() + value.len();
    if bytes <= limits.row_bytes {
        return Ok(value);
    }
    Err(too_large("row of table", (bytes, limits.row_bytes), table, row, format))
}

fn too_large(
    what: &str,
    (bytes, most): (usize, usize),
    table: &TableDesc,
    row: &[Datum],
    format: &FormatSettings,
) -> SqlError {
    SqlError::new(
        SqlState::PROGRAM_LIMIT,
        format!("{what} \"{}\" is {bytes} bytes, more than the limit of {most}", table.name),
    )
    .with_detail(format!("Key {}", key_text(table, &table.primary.key, row, format, SHOWN_CHARS)))
    .with_table(&table.name)
}

/// Decodes the columns of a stored key, in key order. Composite values decode as NULL.
pub(super) fn decode_key_values(
    table: &TableDesc,
    key: &[u8],
    mut take: impl FnMut(usize, Datum),
) -> Result<()> {
    let (id, index, mut rest) =
        layout::parse_table_key(key).ok_or_else(|| corrupt("its key is not a table's"))?;
    if id != table.id || index != table.primary.id {
        return Err(corrupt("its key belongs to another table"));
    }
    for part in &table.primary.key {
        let ty = table.columns.get(part.column).map_or(crdb_value::SqlType::Unknown, |c| c.spec.ty);
        take(part.column, decode_key_datum(&mut rest, ty, part.descending)?);
    }
    if prim::decode_uvarint(&mut rest).map_err(corrupt)? != FAMILY || !rest.is_empty() {
        return Err(corrupt("its key has trailing bytes"));
    }
    Ok(())
}

/// Whether all key columns of a table can be decoded exactly from its keys.
pub fn has_exact_keys(table: &TableDesc) -> bool {
    let ty = |column: usize| table.columns.get(column).map(|column| column.spec.ty);
    table.primary.key.iter().all(|part| ty(part.column).is_some_and(|ty| !is_composite(ty)))
}

/// Decodes a stored key into a row whose other columns are NULL.
pub fn decode_row_key(table: &TableDesc, key: &[u8]) -> Result<Row> {
    let mut row = vec![Datum::Null; table.columns.len()];
    decode_key_values(table, key, |column, datum| {
        if let Some(slot) = row.get_mut(column) {
            *slot = datum;
        }
    })?;
    Ok(row)
}

/// A decoder for selected columns of one table's rows.
#[derive(Debug)]
pub struct RowDecoder<'a> {
    table: &'a TableDesc,
    /// Whether each column of the table is needed, by position.
    wanted: &'a [bool],
    key_wanted: bool,
    /// The secondary index whose entries are decoded, or `None` for the primary index.
    index: Option<&'a IndexLayout>,
    /// The wanted columns that have a value in the rows that lack them, with its encoding.
    missing: Vec<(usize, &'a [u8])>,
}

impl<'a> RowDecoder<'a> {
    /// Creates a decoder for the columns for which `wanted` is true. The others decode as NULL.
    pub fn new(table: &'a TableDesc, wanted: &'a [bool]) -> Self {
        let key_wanted =
            table.primary.key.iter().any(|k| wanted.get(k.column).copied().unwrap_or(false));
        let columns = table.columns.iter().zip(wanted).enumerate().filter(|(_, (_, it))| **it);
        let missing = columns.filter_map(|(at, (it, _))| Some((at, it.missing.as_deref()?)));
        Self { table, wanted, key_wanted, index: None, missing: missing.collect() }
    }

    /// Creates a decoder for the entries of a secondary index. Columns that it does not cover
    /// decode as NULL.
    pub fn of_index(table: &'a TableDesc, index: &'a IndexLayout, wanted: &'a [bool]) -> Self {
        Self { table, wanted, key_wanted: false, index: Some(index), missing: Vec::new() }
    }

    /// Reads one row.
    pub fn decode(&self, key: &[u8], value: &[u8]) -> Result<Row> {
        let mut row = Row::with_capacity(self.table.columns.len());
        self.decode_into(&mut row, key, value)?;
        Ok(row)
    }

    /// Decodes one row into `row`, reusing its allocation.
    pub fn decode_into(&self, row: &mut Row, key: &[u8], value: &[u8]) -> Result<()> {
        let table = self.table;
        row.clear();
        row.resize_with(table.columns.len(), Datum::default);
        for (at, mut bytes) in self.missing.iter().copied() {
            if let Some(slot) = row.get_mut(at) {
                *slot = take_datum(&mut bytes)?;
            }
        }
        if self.key_wanted {
            decode_key_values(table, key, |column, datum| {
                if let Some(slot) = row.get_mut(column) {
                    *slot = datum;
                }
            })?;
        }
        if let Some(index) = self.index {
            // The prefixes differ only in the partition's ordinal, whose length varies.
            let prefix = index.prefixes.partition_point(|prefix| prefix.as_slice() <= key);
            let prefix = prefix.checked_sub(1).and_then(|at| index.prefixes.get(at));
            let rest = prefix.and_then(|prefix| key.strip_prefix(prefix.as_slice()));
            let mut rest = rest.ok_or_else(|| corrupt("its key belongs to another index"))?;
            for (part, ty) in index.key.iter().zip(&index.types) {
                let value = decode_key_datum(&mut rest, *ty, part.descending)?;
                if let Some(slot) = row.get_mut(part.column) {
                    *slot = value;
                }
            }
        }
        let mut rest = stored_columns(value)?;
        let mut id = 0u64;
        let mut position = 0;
        while !rest.is_empty() {
            id += take_varint(&mut rest)?;
            while table.columns.get(position).is_some_and(|c| u64::from(c.id) < id) {
                position += 1;
            }
            let known = table.columns.get(position).is_some_and(|c| u64::from(c.id) == id);
            match row.get_mut(position) {
                Some(slot) if known && self.wanted.get(position).copied().unwrap_or(false) => {
                    *slot = take_datum(&mut rest)?;
                }
                _ => skip_datum(&mut rest)?,
            }
        }
        Ok(())
    }
}
