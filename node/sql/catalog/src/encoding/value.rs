//! One column of a row's value: a type tag and a payload.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use crdb_value::enums::FIRST_ENUM_OID;
use crdb_value::{
    ArrayValue, Datum, Decimal, Dimension, Fields, Inet, Interval, Record, Result, SqlTimestamp,
    SqlType, bits, json,
};

use super::key::{corrupt, wide_offset, wide_timestamp};

const FALSE: u8 = 1;
const TRUE: u8 = 2;
const INT: u8 = 3;
const FLOAT: u8 = 4;
const DECIMAL: u8 = 5;
const TEXT: u8 = 6;
const BYTES: u8 = 7;
const DATE: u8 = 8;
const TIME: u8 = 9;
const TIMESTAMP: u8 = 10;
const TIMESTAMPTZ: u8 = 11;
const INTERVAL: u8 = 12;
const UUID: u8 = 13;
const JSON: u8 = 14;
const OID: u8 = 15;
const ARRAY: u8 = 16;
const NULL: u8 = 17;
/// Written from `Version::MIGRATIONS` on.
const ENUM: u8 = 18;
/// Written from `Version::V0_2` on.
const TIMETZ: u8 = 19;
/// Written from `Version::V0_2` on.
const JSON_TEXT: u8 = 20;
/// Written from `Version::V0_2` on.
const INET: u8 = 21;
/// Written from `Version::V0_2` on.
const BITS: u8 = 22;
/// The dimensions of the array that follows. Written from `Version::V0_2` on.
const SHAPE: u8 = 23;
/// A `timestamp` that is too late for the 64-bit form. Written from `Version::V0_2` on.
const WIDE_TIMESTAMP: u8 = 24;
/// A `timestamptz` that is too late for the 64-bit form. Written from `Version::V0_2` on.
const WIDE_TIMESTAMPTZ: u8 = 25;
/// A value of a composite type: its OID, the number of fields, and the fields. Written from
/// `Version::V0_2` on.
const COMPOSITE: u8 = 32;

/// The deepest nesting that is decoded, so that a peer cannot overflow the stack.
const DEPTH_MAX: usize = 32;

/// Appends an unsigned varint: seven bits per byte, least significant first.
pub fn put_varint(out: &mut Vec<u8>, mut value: u64) {
    while value >= 0x80 {
        out.push(u8::try_from(value & 0x7f).unwrap_or(0) | 0x80);
        value >>= 7;
    }
    out.push(u8::try_from(value).unwrap_or(0));
}

/// Reads what [`put_varint`] wrote.
#[inline]
pub fn take_varint(input: &mut &[u8]) -> Result<u64> {
    let mut value = 0u64;
    for shift in (0..64).step_by(7) {
        let (&byte, rest) = input.split_first().ok_or_else(|| corrupt("it ends early"))?;
        *input = rest;
        value |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Ok(value);
        }
    }
    Err(corrupt("a number is too long"))
}

fn put_signed(out: &mut Vec<u8>, value: i64) {
    put_varint(out, ((value << 1) ^ (value >> 63)).cast_unsigned());
}

fn take_signed(input: &mut &[u8]) -> Result<i64> {
    let raw = take_varint(input)?;
    Ok((raw >> 1).cast_signed() ^ -(raw & 1).cast_signed())
}

fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    put_varint(out, bytes.len() as u64);
    out.extend_from_slice(bytes);
}

fn take<'a>(input: &mut &'a [u8], length: usize) -> Result<&'a [u8]> {
    let (head, tail) = input.split_at_checked(length).ok_or_else(|| corrupt("it ends early"))?;
    *input = tail;
    Ok(head)
}

fn take_bytes<'a>(input: &mut &'a [u8]) -> Result<&'a [u8]> {
    let length = usize::try_from(take_varint(input)?).map_err(corrupt)?;
    take(input, length)
}

fn take_array<const N: usize>(input: &mut &[u8]) -> Result<[u8; N]> {
    take(input, N)?.try_into().map_err(corrupt)
}

fn take_text<'a>(input: &mut &'a [u8]) -> Result<&'a str> {
    std::str::from_utf8(take_bytes(input)?).map_err(corrupt)
}

fn take_decimal(input: &mut &[u8]) -> Result<Decimal> {
    let text = take_bytes(input)?;
    match Decimal::parse_plain(text) {
        Some(decimal) => Ok(decimal),
        None => Decimal::parse(std::str::from_utf8(text).map_err(corrupt)?),
    }
}

/// Appends tag and payload of a value.
pub fn put_datum(out: &mut Vec<u8>, value: &Datum) {
    match value {
        Datum::Null => out.push(NULL),
        Datum::Record(record) if record.composite != 0 => {
            out.push(COMPOSITE);
            put_varint(out, record.composite.into());
            put_varint(out, record.values.len() as u64);
            record.values.iter().for_each(|field| put_datum(out, field));
        }
        // No column has this type; the tag keeps the function total, and does not decode.
        Datum::Record(_) => out.push(u8::MAX),
        Datum::Bool(v) => out.push(if *v { TRUE } else { FALSE }),
        Datum::Int(v) => put_tagged_integer(out, INT, *v),
        Datum::Float(v) => {
            out.push(FLOAT);
            out.extend(v.to_be_bytes());
        }
        Datum::Decimal(v) => {
            out.push(DECIMAL);
            put_bytes(out, v.to_string().as_bytes());
        }
        Datum::Text(v) => {
            out.push(TEXT);
            put_bytes(out, v.as_bytes());
        }
        Datum::Bytes(v) => {
            out.push(BYTES);
            put_bytes(out, v);
        }
        Datum::Date(v) => put_tagged_integer(out, DATE, i64::from(*v)),
        Datum::Time(v) => put_tagged_integer(out, TIME, *v),
        Datum::Timestamp(v) => put_timestamp(out, [TIMESTAMP, WIDE_TIMESTAMP], *v),
        Datum::TimestampTz(v) => put_timestamp(out, [TIMESTAMPTZ, WIDE_TIMESTAMPTZ], *v),
        Datum::Interval(v) => {
            out.push(INTERVAL);
            put_signed(out, i64::from(v.months));
            put_signed(out, i64::from(v.days));
            put_signed(out, v.micros);
        }
        Datum::Uuid(v) => {
            out.push(UUID);
            out.extend_from_slice(v);
        }
        Datum::Json(v) => {
            out.push(JSON);
            put_bytes(out, v.to_string().as_bytes());
        }
        Datum::Oid(v) => {
            out.push(OID);
            put_varint(out, u64::from(*v));
        }
        Datum::Enum(ty, key) => {
            out.push(ENUM);
            put_varint(out, u64::from(*ty));
            put_bytes(out, key);
        }
        Datum::Array(v) => put_array(out, v),
        Datum::TimeTz(time, east) => {
            out.push(TIMETZ);
            [*time, (*east).into()].into_iter().for_each(|it| put_signed(out, it));
        }
        Datum::JsonText(v) => {
            out.push(JSON_TEXT);
            put_bytes(out, v.as_bytes());
        }
        Datum::Inet(v) => {
            out.extend([INET, v.prefix()]);
            put_bytes(out, &v.octets());
        }
        Datum::Bits(v) => {
            out.push(BITS);
            put_varint(out, v.len() as u64);
            out.extend(bits::pack(v));
        }
    }
}

fn put_tagged_integer(out: &mut Vec<u8>, tag: u8, value: i64) {
    out.push(tag);
    put_signed(out, value);
}

fn put_timestamp(out: &mut Vec<u8>, [tag, wide_tag]: [u8; 2], time: SqlTimestamp) {
    match time.to_i64() {
        Some(micros) => put_tagged_integer(out, tag, micros),
        None => put_tagged_integer(out, wide_tag, wide_offset(time)),
    }
}

fn put_array(out: &mut Vec<u8>, array: &ArrayValue) {
    if let Some(shape) = array.shape() {
        out.push(SHAPE);
        put_varint(out, shape.len() as u64);
        for dimension in shape {
            put_signed(out, dimension.lower);
            put_varint(out, dimension.length as u64);
        }
    }
    out.push(ARRAY);
    put_varint(out, u64::from(array.elem.oid()));
    put_varint(out, array.items.len() as u64);
    array.items.iter().for_each(|item| put_datum(out, item));
}

fn take_count(input: &mut &[u8]) -> Result<usize> {
    usize::try_from(take_varint(input)?).map_err(corrupt)
}

fn take_shape(input: &mut &[u8]) -> Result<Vec<Dimension>> {
    let count = take_count(input)?.min(ArrayValue::DIMENSIONS_MAX + 1);
    (0..count)
        .map(|_| Ok(Dimension { lower: take_signed(input)?, length: take_count(input)? }))
        .collect()
}

/// Reads the payload of the tag `ARRAY`.
fn take_elements(input: &mut &[u8], depth: usize) -> Result<(SqlType, Vec<Datum>)> {
    let oid = u32::try_from(take_varint(input)?).map_err(corrupt)?;
    let elem = SqlType::from_stored_oid(oid).ok_or_else(|| corrupt("unknown array type"))?;
    let mut items = Vec::new();
    for _ in 0..take_varint(input)? {
        // An element is never an array, and nesting would let a peer overflow the stack.
        if matches!(input.first(), Some(&(ARRAY | SHAPE))) {
            return Err(corrupt("an array contains an array"));
        }
        items.push(take_nested(input, depth)?);
    }
    let has_rows = oid >= FIRST_ENUM_OID && items.iter().any(|it| matches!(it, Datum::Record(_)));
    Ok((if has_rows { SqlType::of_composite(oid, None) } else { elem }, items))
}

/// Reads the payload of the tag `COMPOSITE`.
fn take_composite(input: &mut &[u8], depth: usize) -> Result<Datum> {
    if depth >= DEPTH_MAX {
        return Err(corrupt("composite values are nested too deeply"));
    }
    let composite = u32::try_from(take_varint(input)?).map_err(corrupt)?;
    let values = (0..take_varint(input)?).map(|_| take_nested(input, depth + 1));
    Ok(Record { composite, fields: Fields::default(), values: values.collect::<Result<_>>()? }
        .into())
}

/// Whether nodes before `Version::V0_2` can decode a value.
pub fn is_released_value(value: &Datum) -> bool {
    match value {
        Datum::Array(array) if array.shape().is_some() || array.elem.is_new_in_0_2() => false,
        Datum::Array(array) => {
            !matches!(array.elem, SqlType::Timestamp | SqlType::TimestampTz)
                || array.items.iter().all(is_released_value)
        }
        Datum::Timestamp(time) | Datum::TimestampTz(time) => time.to_i64().is_some(),
        Datum::TimeTz(..) | Datum::JsonText(_) | Datum::Inet(_) | Datum::Bits(_) => false,
        _ => true,
    }
}

/// Encodes a value on its own.
pub fn encode_datum(value: &Datum) -> Bytes {
    let mut out = Vec::new();
    put_datum(&mut out, value);
    out.into()
}

/// Reads tag and payload of a value.
#[inline]
pub fn take_datum(input: &mut &[u8]) -> Result<Datum> {
    take_nested(input, 0)
}

/// Reads a value that is inside `depth` composite values.
fn take_nested(input: &mut &[u8], depth: usize) -> Result<Datum> {
    let (&tag, rest) = input.split_first().ok_or_else(|| corrupt("it ends early"))?;
    *input = rest;
    Ok(match tag {
        NULL => Datum::Null,
        FALSE => Datum::Bool(false),
        TRUE => Datum::Bool(true),
        INT => Datum::Int(take_signed(input)?),
        FLOAT => Datum::Float(f64::from_be_bytes(take_array(input)?)),
        DECIMAL => Datum::decimal(take_decimal(input)?),
        TEXT => Datum::text(take_text(input)?),
        BYTES => Datum::Bytes(Arc::from(take_bytes(input)?)),
        DATE => Datum::Date(i32::try_from(take_signed(input)?).map_err(corrupt)?),
        TIME => Datum::Time(take_signed(input)?),
        TIMESTAMP => Datum::Timestamp(take_signed(input)?.into()),
        TIMESTAMPTZ => Datum::TimestampTz(take_signed(input)?.into()),
        WIDE_TIMESTAMP => Datum::Timestamp(wide_timestamp(take_signed(input)?)?),
        WIDE_TIMESTAMPTZ => Datum::TimestampTz(wide_timestamp(take_signed(input)?)?),
        INTERVAL => Datum::Interval(Interval {
            months: i32::try_from(take_signed(input)?).map_err(corrupt)?,
            days: i32::try_from(take_signed(input)?).map_err(corrupt)?,
            micros: take_signed(input)?,
        }),
        UUID => Datum::Uuid(take_array(input)?),
        JSON => Datum::json(json::parse_stored(take_text(input)?)?),
        OID => Datum::Oid(u32::try_from(take_varint(input)?).map_err(corrupt)?),
        ENUM => {
            let ty = u32::try_from(take_varint(input)?).map_err(corrupt)?;
            Datum::Enum(ty, Arc::from(take_bytes(input)?))
        }
        ARRAY => take_elements(input, depth).map(|(elem, items)| Datum::array(elem, items))?,
        COMPOSITE => take_composite(input, depth)?,
        SHAPE => {
            let shape = take_shape(input)?;
            *input = input.strip_prefix(&[ARRAY]).ok_or_else(|| corrupt("a shape has no array"))?;
            let (elem, items) = take_elements(input, depth)?;
            ArrayValue::shaped(elem, items, &shape).map_err(|it| corrupt(&it.message))?.into()
        }
        TIMETZ => {
            Datum::TimeTz(take_signed(input)?, take_signed(input)?.try_into().map_err(corrupt)?)
        }
        JSON_TEXT => Datum::JsonText(take_text(input)?.into()),
        INET => {
            let [prefix] = take_array(input)?;
            Datum::Inet(
                Inet::from_octets(take_bytes(input)?, prefix).ok_or_else(|| corrupt("an inet"))?,
            )
        }
        BITS => {
            let length = take_count(input)?;
            let bits = bits::unpack(take(input, length.div_ceil(8))?, length);
            Datum::Bits(bits.ok_or_else(|| corrupt("a bit string"))?)
        }
        other => return Err(corrupt(format!("unknown type tag {other}"))),
    })
}

/// Skips the tag and payload of a value.
pub(super) fn skip_datum(input: &mut &[u8]) -> Result<()> {
    let (&tag, rest) = input.split_first().ok_or_else(|| corrupt("it ends early"))?;
    match tag {
        NULL | FALSE | TRUE => *input = rest,
        FLOAT => *input = rest.get(8..).ok_or_else(|| corrupt("it ends early"))?,
        UUID => *input = rest.get(16..).ok_or_else(|| corrupt("it ends early"))?,
        INT | DATE | TIME | TIMESTAMP | TIMESTAMPTZ | OID => {
            *input = rest;
            take_varint(input)?;
        }
        DECIMAL | TEXT | BYTES | JSON | JSON_TEXT => {
            *input = rest;
            take_bytes(input)?;
        }
        _ => {
            take_datum(input)?;
        }
    }
    Ok(())
}

/// Copies the tag and payload of a value, and replaces the OIDs of the types that `oids` has.
pub(super) fn copy_datum(
    input: &mut &[u8],
    out: &mut Vec<u8>,
    oids: &BTreeMap<u32, u32>,
) -> Result<()> {
    let mut left = 1u64;
    while left > 0 {
        left -= 1;
        if let [SHAPE, rest @ ..] = *input {
            let before = std::mem::replace(input, rest);
            take_shape(input)?;
            out.extend_from_slice(before.get(..before.len() - input.len()).unwrap_or_default());
        }
        let Some((&tag @ (ENUM | ARRAY | COMPOSITE), rest)) = input.split_first() else {
            let before = *input;
            skip_datum(input)?;
            out.extend_from_slice(before.get(..before.len() - input.len()).unwrap_or_default());
            continue;
        };
        *input = rest;
        let oid = u32::try_from(take_varint(input)?).map_err(corrupt)?;
        out.push(tag);
        put_varint(out, (*oids.get(&oid).unwrap_or(&oid)).into());
        if tag == ENUM {
            put_bytes(out, take_bytes(input)?);
        } else {
            let items = take_varint(input)?;
            put_varint(out, items);
            left = left.saturating_add(items);
        }
    }
    Ok(())
}

/// Returns a value that was encoded on its own, with other OIDs for its enums.
pub(crate) fn remap_datum(mut encoded: &[u8], oids: &BTreeMap<u32, u32>) -> Result<Bytes> {
    let mut out = Vec::with_capacity(encoded.len());
    copy_datum(&mut encoded, &mut out, oids)?;
    Ok(out.into())
}
