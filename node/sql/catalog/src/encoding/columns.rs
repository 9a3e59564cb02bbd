//! Access to single columns of stored rows and index entries, without their table's descriptor.

use crdb_keys::{encoding as prim, layout};
use crdb_value::{Datum, Result, Row, SqlType};

use super::key::{corrupt, decode_key_datum};
use super::row::stored_columns;
use super::value::{put_varint, skip_datum, take_datum, take_varint};

/// A column of a key.
#[derive(Clone, Copy, Debug)]
pub struct KeyField {
    pub ty: SqlType,
    pub descending: bool,
    /// Its position in the decoded row, or `None` if it is skipped.
    pub position: Option<usize>,
}

/// A decoder whose rows have only some of a table's columns.
#[derive(Debug)]
pub struct ColumnDecoder {
    /// Whether the key's columns follow the ordinal of a partition.
    pub has_ordinal: bool,
    /// The leading columns of the key, up to the last that is decoded.
    pub key: Vec<KeyField>,
    /// The columns of the decoded row by ascending id, each with its value in rows that lack it.
    pub columns: Vec<(u64, Datum)>,
}

impl ColumnDecoder {
    /// Decodes one row into `row`, reusing its allocation.
    #[inline]
    pub fn decode_into(&self, row: &mut Row, key: &[u8], value: &[u8]) -> Result<()> {
        row.clear();
        for (_, missing) in &self.columns {
            row.push(missing.clone());
        }
        if !self.key.is_empty() {
            self.decode_key(row, key)?;
        }
        let (mut rest, mut id) = (stored_columns(value)?, 0_u64);
        let mut wanted = self.columns.iter().map(|(id, _)| *id).zip(row).peekable();
        while !rest.is_empty() && wanted.peek().is_some() {
            id = id.saturating_add(take_varint(&mut rest)?);
            while wanted.next_if(|(wanted, _)| *wanted < id).is_some() {}
            match wanted.next_if(|(wanted, _)| *wanted == id) {
                Some((_, slot)) => *slot = take_datum(&mut rest)?,
                None => skip_datum(&mut rest)?,
            }
        }
        Ok(())
    }

    fn decode_key(&self, row: &mut Row, key: &[u8]) -> Result<()> {
        let (_, _, mut rest) =
            layout::parse_table_key(key).ok_or_else(|| corrupt("its key is not a table's"))?;
        if self.has_ordinal {
            prim::decode_uvarint(&mut rest).map_err(corrupt)?;
        }
        for field in &self.key {
            let value = decode_key_datum(&mut rest, field.ty, field.descending)?;
            if let Some(slot) = field.position.and_then(|at| row.get_mut(at)) {
                *slot = value;
            }
        }
        Ok(())
    }
}

/// Replaces `out` with a stored value that has only the columns `ids`, which must ascend.
pub fn project_value(out: &mut Vec<u8>, value: &[u8], ids: &[u64]) -> Result<()> {
    let mut rest = stored_columns(value)?;
    out.clear();
    out.extend(value.first());
    let mut ids = ids.iter().copied().peekable();
    let (mut id, mut written) = (0_u64, 0);
    while !rest.is_empty() && ids.peek().is_some() {
        id = id.saturating_add(take_varint(&mut rest)?);
        let datum = rest;
        skip_datum(&mut rest)?;
        while ids.next_if(|wanted| *wanted < id).is_some() {}
        if ids.next_if_eq(&id).is_some() {
            put_varint(out, id - written);
            out.extend_from_slice(datum.get(..datum.len() - rest.len()).unwrap_or_default());
            written = id;
        }
    }
    Ok(())
}
