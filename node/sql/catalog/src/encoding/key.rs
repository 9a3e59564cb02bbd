//! The encoding of one key column.

use crdb_keys::encoding as prim;
use crdb_value::civil::SECOND;
use crdb_value::{Datum, Json, Result, SqlError, SqlState, SqlTimestamp, SqlType};

use super::decimal;

const DECIMAL_ASC: u8 = 0x18;
const DECIMAL_DESC: u8 = 0x19;
const INTERVAL_ASC: u8 = 0x1a;
const INTERVAL_DESC: u8 = 0x1b;
const INTERVAL_BYTES: usize = 16;
/// The byte that continues the key of [`SqlTimestamp::RESERVED_MICROS`] as that of a later time. No
/// column may begin with it. Written from `Version::V0_2` on.
const WIDE_TIMESTAMP_MARK: u8 = 0xfe;

/// Whether a type can be used in a key.
pub fn is_key_type(ty: SqlType) -> bool {
    use SqlType::{Int2Vector, OidVector, Unknown, Void};
    ty.has_order()
        && !ty.element().is_row()
        && !matches!(ty.element(), Unknown | Void | Int2Vector | OidVector)
}

/// Whether the values of a type have parts. Keys can have them from `Version::V0_2` on.
pub fn is_container_type(ty: SqlType) -> bool {
    matches!(ty, SqlType::Jsonb | SqlType::Array(_))
}

/// Whether the key encoding of a type is not decoded, so that the row's value must store it too.
pub(super) fn is_composite(ty: SqlType) -> bool {
    use SqlType::{Float4, Float8, Interval, Numeric};
    matches!(ty, Numeric | Float4 | Float8 | Interval)
        || is_container_type(ty)
        || ty.is_new_in_0_2()
}

/// Returns the error for a stored row that cannot be decoded.
pub(super) fn corrupt(why: impl std::fmt::Display) -> SqlError {
    SqlError::new(SqlState::DATA_CORRUPTED, format!("a stored row is damaged: {why}"))
}

/// Appends a value of a key column.
pub fn encode_key_datum(out: &mut Vec<u8>, value: &Datum, descending: bool) {
    let int = |out: &mut Vec<u8>, v: i64| {
        if descending { prim::encode_int_desc(out, v) } else { prim::encode_int_asc(out, v) }
    };
    let bytes = |out: &mut Vec<u8>, v: &[u8]| {
        if descending { prim::encode_bytes_desc(out, v) } else { prim::encode_bytes_asc(out, v) }
    };
    match value {
        Datum::Null if descending => prim::encode_null_desc(out),
        Datum::Null => prim::encode_null_asc(out),
        Datum::Bool(v) => int(out, i64::from(*v)),
        Datum::Int(v) | Datum::Time(v) => int(out, *v),
        Datum::Timestamp(v) | Datum::TimestampTz(v) => match v.to_i64() {
            Some(micros) => int(out, micros),
            None => {
                int(out, SqlTimestamp::RESERVED_MICROS);
                out.push(WIDE_TIMESTAMP_MARK);
                int(out, wide_offset(*v));
            }
        },
        Datum::Oid(v) => int(out, i64::from(*v)),
        Datum::Date(v) => int(out, i64::from(*v)),
        Datum::Float(v) if descending => prim::encode_float_desc(out, *v),
        Datum::Float(v) => prim::encode_float_asc(out, *v),
        Datum::Text(v) => bytes(out, v.as_bytes()),
        Datum::Bytes(v) | Datum::Enum(_, v) => bytes(out, v),
        Datum::Uuid(v) => bytes(out, v),
        Datum::Decimal(v) => {
            out.push(if descending { DECIMAL_DESC } else { DECIMAL_ASC });
            let start = out.len();
            decimal::encode(out, v);
            invert_if_descending(out, start, descending);
        }
        Datum::Interval(v) => {
            out.push(if descending { INTERVAL_DESC } else { INTERVAL_ASC });
            let start = out.len();
            decimal::encode_interval(out, *v);
            invert_if_descending(out, start, descending);
        }
        Datum::TimeTz(..)
        | Datum::Inet(_)
        | Datum::Bits(_)
        | Datum::Json(_)
        | Datum::JsonText(_)
        | Datum::Array(_)
        | Datum::Record(_) => {
            let mut parts = Vec::new();
            encode_parts(&mut parts, value);
            bytes(out, &parts);
        }
    }
}

/// Returns what the wide forms store of a timestamp: its microseconds beyond the 64-bit form.
pub(super) fn wide_offset(time: SqlTimestamp) -> i64 {
    i64::try_from(time.micros() - i128::from(i64::MAX)).unwrap_or(i64::MAX)
}

/// Returns the timestamp with a [`wide_offset`].
pub(super) fn wide_timestamp(offset: i64) -> Result<SqlTimestamp> {
    let offset = u64::try_from(offset).map_err(corrupt)?;
    Ok(SqlTimestamp::unchecked(i128::from(i64::MAX) + i128::from(offset)))
}

/// Appends bytes that sort as a value with several parts does.
fn encode_parts(out: &mut Vec<u8>, value: &Datum) {
    let members = |out: &mut Vec<u8>, members: &[Datum]| {
        for member in members {
            out.push(1);
            encode_key_datum(out, member, false);
        }
        out.push(0);
    };
    match value {
        Datum::TimeTz(time, east) => {
            prim::encode_int_asc(out, time - i64::from(*east) * SECOND);
            prim::encode_int_desc(out, (*east).into());
        }
        Datum::Inet(address) => {
            out.push(address.width());
            out.extend(address.network().octets().into_iter().chain([address.prefix()]));
            out.extend(address.octets());
        }
        Datum::Bits(bits) => {
            prim::encode_bytes_asc(out, &Vec::from_iter(crdb_value::bits::pack(bits)));
            encode_count(out, bits.len());
        }
        Datum::Json(json) => encode_json(out, json),
        Datum::Array(array) => {
            members(out, &array.items);
            array.shape_key().into_iter().for_each(|it| prim::encode_int_asc(out, it));
        }
        Datum::Record(record) => members(out, &record.values),
        // No key has a `json`. Any encoding keeps the function total.
        Datum::JsonText(text) => out.extend(text.as_bytes()),
        scalar => encode_key_datum(out, scalar, false),
    }
}

fn encode_count(out: &mut Vec<u8>, count: usize) {
    prim::encode_int_asc(out, count.try_into().unwrap_or(i64::MAX));
}

fn encode_json(out: &mut Vec<u8>, json: &Json) {
    out.push(json.rank());
    match json {
        Json::Null => {}
        Json::String(text) => prim::encode_bytes_asc(out, text.as_bytes()),
        Json::Number(number) => decimal::encode(out, number),
        Json::Bool(value) => out.push((*value).into()),
        Json::Array(items) => {
            encode_count(out, items.len());
            items.iter().for_each(|item| encode_json(out, item));
        }
        Json::Object(map) => {
            encode_count(out, map.len());
            for (key, value) in map {
                prim::encode_bytes_asc(out, key.as_bytes());
                encode_json(out, value);
            }
        }
    }
}

fn invert_if_descending(out: &mut [u8], start: usize, descending: bool) {
    if descending {
        for byte in out.iter_mut().skip(start) {
            *byte = !*byte;
        }
    }
}

/// Decodes a key column. A composite value decodes as NULL, because its exact form is in the row's
/// value.
pub(super) fn decode_key_datum(input: &mut &[u8], ty: SqlType, descending: bool) -> Result<Datum> {
    if prim::decode_null(input) {
        return Ok(Datum::Null);
    }
    let mut int = || decode_int(input, descending);
    Ok(match ty {
        SqlType::Bool => Datum::Bool(int()? != 0),
        SqlType::Int2 | SqlType::Int4 | SqlType::Int8 => Datum::Int(int()?),
        SqlType::Time => Datum::Time(int()?),
        SqlType::Timestamp => Datum::Timestamp(decode_timestamp(input, descending)?),
        SqlType::TimestampTz => Datum::TimestampTz(decode_timestamp(input, descending)?),
        SqlType::Oid
        | SqlType::Regclass
        | SqlType::Regproc
        | SqlType::Regprocedure
        | SqlType::Regtype
        | SqlType::Regnamespace => Datum::Oid(u32::try_from(int()?).map_err(corrupt)?),
        SqlType::Date => Datum::Date(i32::try_from(int()?).map_err(corrupt)?),
        SqlType::Float4 | SqlType::Float8 => {
            if descending { prim::decode_float_desc(input) } else { prim::decode_float_asc(input) }
                .map_err(corrupt)?;
            Datum::Null
        }
        SqlType::Text | SqlType::Varchar | SqlType::Bpchar | SqlType::Name | SqlType::QChar => {
            let text = String::from_utf8(decode_bytes(input, descending)?).map_err(corrupt)?;
            Datum::text(text)
        }
        SqlType::Bytea | SqlType::MacAddr | SqlType::MacAddr8 => {
            Datum::Bytes(decode_bytes(input, descending)?.into())
        }
        SqlType::Enum(ty) => Datum::Enum(ty.oid(), decode_bytes(input, descending)?.into()),
        SqlType::Uuid => Datum::Uuid(
            decode_bytes(input, descending)?
                .try_into()
                .map_err(|_| corrupt("a uuid is not 16 bytes"))?,
        ),
        SqlType::Numeric => {
            let rest = skip_tag(input, DECIMAL_ASC, DECIMAL_DESC, descending)?;
            let length = decimal::length(rest, descending).ok_or_else(|| corrupt("a decimal"))?;
            *input = rest.get(length..).unwrap_or_default();
            Datum::Null
        }
        SqlType::Interval => {
            let rest = skip_tag(input, INTERVAL_ASC, INTERVAL_DESC, descending)?;
            *input = rest.get(INTERVAL_BYTES..).ok_or_else(|| corrupt("an interval"))?;
            Datum::Null
        }
        SqlType::Jsonb
        | SqlType::Array(_)
        | SqlType::TimeTz
        | SqlType::Inet
        | SqlType::Cidr
        | SqlType::Bit
        | SqlType::Varbit => decode_bytes(input, descending).map(|_| Datum::Null)?,
        SqlType::Json
        | SqlType::JsonPath
        | SqlType::Unknown
        | SqlType::Record
        | SqlType::Composite(_)
        | SqlType::Int2Vector
        | SqlType::OidVector
        | SqlType::Void => {
            return Err(corrupt(format!("type {ty} in a key")));
        }
    })
}

fn decode_int(input: &mut &[u8], descending: bool) -> Result<i64> {
    if descending { prim::decode_int_desc(input) } else { prim::decode_int_asc(input) }
        .map_err(corrupt)
}

fn decode_timestamp(input: &mut &[u8], descending: bool) -> Result<SqlTimestamp> {
    let micros = decode_int(input, descending)?;
    match input.strip_prefix(&[WIDE_TIMESTAMP_MARK]) {
        Some(rest) if micros == SqlTimestamp::RESERVED_MICROS => {
            *input = rest;
            wide_timestamp(decode_int(input, descending)?)
        }
        _ => Ok(micros.into()),
    }
}

fn decode_bytes(input: &mut &[u8], descending: bool) -> Result<Vec<u8>> {
    if descending { prim::decode_bytes_desc(input) } else { prim::decode_bytes_asc(input) }
        .map_err(corrupt)
}

fn skip_tag<'a>(input: &mut &'a [u8], asc: u8, desc: u8, descending: bool) -> Result<&'a [u8]> {
    input
        .strip_prefix(&[if descending { desc } else { asc }])
        .ok_or_else(|| corrupt("a key column has the tag of another type"))
}
