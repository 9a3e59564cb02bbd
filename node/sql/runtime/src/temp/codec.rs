//! The encoding of rows in temporary storage.
//!
//! Scalars are encoded as in a table. Arrays and records may be of types that no column has, so
//! their types stay in memory and the encoding refers to them by number.

use std::sync::Arc;

use crdb_sql_catalog::encoding::{put_datum, put_varint, take_datum, take_varint};
use crdb_value::{
    ArrayValue, Datum, Dimension, Fields, Record, Result, SqlError, SqlState, SqlType,
};

/// Tags that [`put_datum`] does not use.
const ARRAY: u8 = 0xf0;
const RECORD: u8 = 0xf1;

/// The distinct types of the arrays and records in a run. The statement's text bounds their number.
#[derive(Default)]
pub(super) struct Codec {
    elements: Vec<SqlType>,
    fields: Vec<Fields>,
}

impl Codec {
    pub(super) fn put_values(&mut self, out: &mut Vec<u8>, values: &[Datum]) {
        put_varint(out, values.len() as u64);
        for value in values {
            match value {
                Datum::Array(array) => {
                    out.push(ARRAY);
                    put_varint(out, intern(&mut self.elements, &array.elem));
                    let shape = array.shape().unwrap_or_default();
                    put_varint(out, shape.len() as u64);
                    for dimension in shape {
                        put_varint(out, dimension.lower.cast_unsigned());
                        put_varint(out, dimension.length as u64);
                    }
                    self.put_values(out, &array.items);
                }
                Datum::Record(record) => {
                    out.push(RECORD);
                    put_varint(out, record.composite.into());
                    put_varint(out, intern(&mut self.fields, &record.fields));
                    self.put_values(out, &record.values);
                }
                scalar => put_datum(out, scalar),
            }
        }
    }

    pub(super) fn take_values(&self, input: &mut &[u8]) -> Result<Vec<Datum>> {
        let count = usize::try_from(take_varint(input)?).map_err(|_| corrupt())?;
        let mut values = Vec::with_capacity(count.min(input.len()));
        for _ in 0..count {
            values.push(match input.split_first() {
                Some((&ARRAY, rest)) => {
                    *input = rest;
                    self.take_array(input)?
                }
                Some((&RECORD, rest)) => {
                    *input = rest;
                    let composite = u32::try_from(take_varint(input)?).map_err(|_| corrupt())?;
                    let fields = Arc::clone(interned(&self.fields, input)?);
                    Record { composite, fields, values: self.take_values(input)? }.into()
                }
                _ => take_datum(input)?,
            });
        }
        Ok(values)
    }

    fn take_array(&self, input: &mut &[u8]) -> Result<Datum> {
        let elem = *interned(&self.elements, input)?;
        let mut shape = Vec::new();
        for _ in 0..take_varint(input)? {
            let lower = take_varint(input)?.cast_signed();
            let length = usize::try_from(take_varint(input)?).map_err(|_| corrupt())?;
            shape.push(Dimension { lower, length });
        }
        let items = self.take_values(input)?;
        Ok(match shape.is_empty() {
            true => Datum::array(elem, items),
            false => Datum::Array(Arc::new(ArrayValue::shaped(elem, items, &shape)?)),
        })
    }
}

fn intern<T: Clone + PartialEq>(known: &mut Vec<T>, item: &T) -> u64 {
    let at = known.iter().position(|it| it == item).unwrap_or_else(|| {
        known.push(item.clone());
        known.len() - 1
    });
    at as u64
}

fn interned<'a, T>(known: &'a [T], input: &mut &[u8]) -> Result<&'a T> {
    usize::try_from(take_varint(input)?).ok().and_then(|at| known.get(at)).ok_or_else(corrupt)
}

pub(super) fn corrupt() -> SqlError {
    SqlError::new(SqlState::DATA_CORRUPTED, "a row in temporary storage is corrupt")
}
