//! Binary encodings of values, compatible with PostgreSQL's send and receive functions.

use std::sync::Arc;

use bigdecimal::BigDecimal;
use bigdecimal::num_bigint::{BigInt, Sign};

use super::civil::{DAY, MAX_DATE, MIN_DATE, PG_EPOCH_DAYS};
use super::datetime::{DATE_INFINITY, DATE_NEG_INFINITY, SqlTimestamp};
use super::{
    ArrayValue, Datum, Decimal, Dimension, FormatSettings, Inet, Interval, bits, json, pow10,
};
use crate::enums;
use crate::error::{Result, SqlError, SqlState};
use crate::semantics::Semantics;
use crate::types::SqlType;

const PG_EPOCH_MICROS: i128 = PG_EPOCH_DAYS as i128 * DAY as i128;
const IPV4: u8 = 2;
const IPV6: u8 = 3;
const NUMERIC_NEG: u16 = 0x4000;
const NUMERIC_NAN: u16 = 0xC000;
const NUMERIC_PINF: u16 = 0xD000;
const NUMERIC_NINF: u16 = 0xF000;

fn invalid_binary_error(ty: SqlType) -> SqlError {
    SqlError::new(
        SqlState::INVALID_BINARY,
        format!("incorrect binary data format for a value of type {ty}"),
    )
}

impl Datum {
    /// Appends the binary form of a value of type `ty`; nothing for NULL.
    #[expect(clippy::cast_possible_truncation, reason = "values lie in the range of their type")]
    pub fn encode_binary(&self, ty: SqlType, settings: &FormatSettings, out: &mut Vec<u8>) {
        match self {
            Self::Null => {}
            Self::Bool(b) => out.push(u8::from(*b)),
            Self::Int(v) => match ty {
                SqlType::Int2 => out.extend((*v as i16).to_be_bytes()),
                SqlType::Int4 => out.extend((*v as i32).to_be_bytes()),
                _ => out.extend(v.to_be_bytes()),
            },
            Self::Float(v) if ty == SqlType::Float4 => out.extend((*v as f32).to_be_bytes()),
            Self::Float(v) => out.extend(v.to_be_bytes()),
            Self::Decimal(d) => encode_numeric(d, out),
            Self::Text(path) if ty == SqlType::JsonPath => {
                out.extend([1].iter().chain(path.as_bytes()))
            }
            Self::Text(s) | Self::JsonText(s) => out.extend_from_slice(s.as_bytes()),
            Self::Bytes(b) => out.extend_from_slice(b),
            Self::Date(DATE_INFINITY) => out.extend(i32::MAX.to_be_bytes()),
            Self::Date(DATE_NEG_INFINITY) => out.extend(i32::MIN.to_be_bytes()),
            Self::Date(d) => out.extend(d.saturating_sub(PG_EPOCH_DAYS).to_be_bytes()),
            Self::Time(t) => out.extend(t.to_be_bytes()),
            Self::TimeTz(time, east) => {
                out.extend(time.to_be_bytes().into_iter().chain((-east).to_be_bytes()));
            }
            Self::Inet(address) => {
                let (octets, is_cidr) = (address.octets(), u8::from(ty == SqlType::Cidr));
                let family = if octets.len() == 4 { IPV4 } else { IPV6 };
                out.extend([family, address.prefix(), is_cidr, octets.len() as u8]);
                out.extend(octets);
            }
            Self::Bits(bits) => {
                out.extend((bits.len() as u32).to_be_bytes().into_iter().chain(bits::pack(bits)));
            }
            Self::Timestamp(t) | Self::TimestampTz(t) => {
                // Counted from 2000, only the infinities exceed 64 bits.
                let infinite = if t.micros() < 0 { i64::MIN } else { i64::MAX };
                let micros = i64::try_from(t.micros() - PG_EPOCH_MICROS).unwrap_or(infinite);
                out.extend(micros.to_be_bytes());
            }
            Self::Interval(i) => {
                out.extend(i.micros.to_be_bytes());
                out.extend(i.days.to_be_bytes());
                out.extend(i.months.to_be_bytes());
            }
            Self::Uuid(u) => out.extend_from_slice(u),
            Self::Json(v) => {
                out.push(1);
                out.extend_from_slice(v.display(settings.semantics).to_string().as_bytes());
            }
            Self::Oid(v) => out.extend(v.to_be_bytes()),
            Self::Enum(ty, key) => {
                out.extend(enums::label(*ty, key, settings.enums.as_deref()).as_bytes())
            }
            Self::Record(record) => record.encode_binary(settings, out),
            Self::Array(array) => encode_array(array, ty, settings, out),
        }
    }

    /// Appends a member of an array or a record: its length, -1 for NULL, and its binary form.
    pub(super) fn encode_member(&self, ty: SqlType, settings: &FormatSettings, out: &mut Vec<u8>) {
        let mut body = Vec::new();
        self.encode_binary(ty, settings, &mut body);
        let length =
            if self.is_null() { -1 } else { i32::try_from(body.len()).unwrap_or(i32::MAX) };
        out.extend(length.to_be_bytes());
        out.extend(body);
    }

    /// Reads the binary form of a value of type `ty`.
    pub fn decode_binary(ty: SqlType, bytes: &[u8], settings: &FormatSettings) -> Result<Self> {
        let bad = || invalid_binary_error(ty);
        Ok(match ty {
            SqlType::Bool => Self::Bool(fixed::<1>(bytes).ok_or_else(bad)? != [0]),
            SqlType::Int2 => Self::Int(i16::from_be_bytes(fixed(bytes).ok_or_else(bad)?).into()),
            SqlType::Int4 => Self::Int(i32::from_be_bytes(fixed(bytes).ok_or_else(bad)?).into()),
            SqlType::Int8 => Self::Int(i64::from_be_bytes(fixed(bytes).ok_or_else(bad)?)),
            SqlType::Float4 => {
                Self::Float(f32::from_be_bytes(fixed(bytes).ok_or_else(bad)?).into())
            }
            SqlType::Float8 => Self::Float(f64::from_be_bytes(fixed(bytes).ok_or_else(bad)?)),
            SqlType::Numeric => Self::decimal(decode_numeric(bytes).ok_or_else(bad)?),
            SqlType::Unknown
            | SqlType::Text
            | SqlType::Varchar
            | SqlType::Bpchar
            | SqlType::Name
            | SqlType::QChar => Self::text(utf8(bytes)?),
            SqlType::Bytea => Self::Bytes(Arc::from(bytes)),
            SqlType::Date => Self::Date(decode_date(fixed(bytes).ok_or_else(bad)?)?),
            SqlType::Time => {
                let micros = i64::from_be_bytes(fixed(bytes).ok_or_else(bad)?);
                if !(0..=DAY).contains(&micros) {
                    return Err(SqlError::new(SqlState::DATETIME_OVERFLOW, "time out of range"));
                }
                Self::Time(micros)
            }
            SqlType::Timestamp => Self::Timestamp(decode_timestamp(ty, bytes)?),
            SqlType::TimestampTz => Self::TimestampTz(decode_timestamp(ty, bytes)?),
            SqlType::Interval => Self::Interval(decode_interval(bytes).ok_or_else(bad)?),
            SqlType::Uuid => Self::Uuid(fixed(bytes).ok_or_else(bad)?),
            SqlType::Jsonb => {
                let body = match bytes {
                    [1, body @ ..] => body,
                    [version @ (0 | 2..=8), ..] => {
                        let message = format!("unsupported jsonb version number {version}");
                        return Err(SqlError::new(SqlState::INVALID_BINARY, message));
                    }
                    // Clients also send the binary form of `json`, which is plain text.
                    text => text,
                };
                Self::json(json::parse_under(utf8(body)?, settings.semantics)?)
            }
            SqlType::Json
            | SqlType::JsonPath
            | SqlType::TimeTz
            | SqlType::Inet
            | SqlType::Cidr
            | SqlType::MacAddr
            | SqlType::MacAddr8
            | SqlType::Bit
            | SqlType::Varbit => decode_uncommon(ty, bytes, settings)?,
            SqlType::Oid
            | SqlType::Regclass
            | SqlType::Regproc
            | SqlType::Regprocedure
            | SqlType::Regtype
            | SqlType::Regnamespace => Self::Oid(u32::from_be_bytes(fixed(bytes).ok_or_else(bad)?)),
            SqlType::Enum(ty) => {
                Self::Enum(ty.oid(), ty.key(utf8(bytes)?, settings.enums.as_deref())?)
            }
            SqlType::Void => Self::Null,
            SqlType::Record => {
                return Err(SqlError::unsupported("input of anonymous composite types"));
            }
            SqlType::Composite(_) => super::Record::decode_binary(ty, bytes, settings)?.into(),
            SqlType::Int2Vector | SqlType::OidVector => {
                // A vector's subscripts start at 0, but it is held like an array.
                let settings = settings.under(Semantics::Cockroach);
                Self::decode_binary(ty.vector_as_array(), bytes, &settings)?
            }
            SqlType::Array(elem) => decode_array(ty, *elem, bytes, settings)?,
        })
    }
}

fn decode_uncommon(ty: SqlType, bytes: &[u8], settings: &FormatSettings) -> Result<Datum> {
    let decoded = match (ty, bytes) {
        (SqlType::Json, text) | (SqlType::JsonPath, [1, text @ ..]) => {
            return Datum::decode_text(ty, utf8(text)?, settings);
        }
        (SqlType::TimeTz, _) => bytes.split_first_chunk().and_then(|(time, west)| {
            let (time, west) = (i64::from_be_bytes(*time), i32::from_be_bytes(fixed(west)?));
            let is_valid = (0..=DAY).contains(&time) && west.unsigned_abs() < 16 * 3600;
            is_valid.then(|| Datum::TimeTz(time, -west))
        }),
        (
            SqlType::Inet | SqlType::Cidr,
            [IPV4, prefix, _, 4, octets @ ..] | [IPV6, prefix, _, 16, octets @ ..],
        ) => Inet::from_octets(octets, *prefix)
            .filter(|it| ty == SqlType::Inet || *it == it.network())
            .map(Datum::Inet),
        (SqlType::MacAddr | SqlType::MacAddr8, _) => super::macaddr::from_bytes(bytes, ty),
        (SqlType::Bit | SqlType::Varbit, _) => {
            bytes.split_first_chunk().and_then(|(length, bytes)| {
                bits::unpack(bytes, u32::from_be_bytes(*length) as usize).map(Datum::Bits)
            })
        }
        _ => None,
    };
    decoded.ok_or_else(|| invalid_binary_error(ty))
}

fn encode_array(array: &ArrayValue, ty: SqlType, settings: &FormatSettings, out: &mut Vec<u8>) {
    let int = |value: i64| i32::try_from(value).unwrap_or(i32::MAX).to_be_bytes();
    let count = |value: usize| i32::try_from(value).unwrap_or(i32::MAX).to_be_bytes();
    // A cast that changes no value, as from `int4[]` to `int8[]`, may have kept the old type.
    let elem = if let SqlType::Array(elem) = ty { *elem } else { array.elem };
    let dimensions = array.dimensions();
    out.extend(count(dimensions.len()));
    out.extend(int(array.items.iter().any(Datum::is_null).into()));
    out.extend(elem.oid().to_be_bytes());
    for Dimension { lower, length } in dimensions {
        out.extend(count(length));
        out.extend(int(if ty == ty.vector_as_array() { lower } else { 0 }));
    }
    array.items.iter().for_each(|item| item.encode_member(elem, settings, out));
}

fn utf8(bytes: &[u8]) -> Result<&str> {
    let text = std::str::from_utf8(bytes).map_err(|_| {
        SqlError::new(
            SqlState::INVALID_BYTE_SEQUENCE,
            "invalid byte sequence for encoding \"UTF8\"",
        )
    })?;
    if text.contains('\0') {
        return Err(SqlError::new(
            SqlState::INVALID_BYTE_SEQUENCE,
            "invalid byte sequence for encoding \"UTF8\": 0x00",
        ));
    }
    Ok(text)
}

fn fixed<const N: usize>(bytes: &[u8]) -> Option<[u8; N]> {
    bytes.try_into().ok()
}

fn decode_interval(bytes: &[u8]) -> Option<Interval> {
    let (micros, rest) = bytes.split_first_chunk::<8>()?;
    let (days, months) = rest.split_first_chunk::<4>()?;
    Some(Interval {
        micros: i64::from_be_bytes(*micros),
        days: i32::from_be_bytes(*days),
        months: i32::from_be_bytes(fixed(months)?),
    })
}

fn decode_date(bytes: [u8; 4]) -> Result<i32> {
    match i32::from_be_bytes(bytes) {
        i32::MAX => Ok(DATE_INFINITY),
        i32::MIN => Ok(DATE_NEG_INFINITY),
        days => (days.checked_add(PG_EPOCH_DAYS))
            .filter(|days| (MIN_DATE..=MAX_DATE).contains(days))
            .ok_or_else(|| SqlError::new(SqlState::DATETIME_OVERFLOW, "date out of range")),
    }
}

fn decode_timestamp(ty: SqlType, bytes: &[u8]) -> Result<SqlTimestamp> {
    match i64::from_be_bytes(fixed(bytes).ok_or_else(|| invalid_binary_error(ty))?) {
        infinite @ (i64::MAX | i64::MIN) => Ok(infinite.into()),
        micros => SqlTimestamp::checked(i128::from(micros) + PG_EPOCH_MICROS),
    }
}

pub(super) fn take<'a>(bytes: &mut &'a [u8], n: usize) -> Option<&'a [u8]> {
    let (head, tail) = bytes.split_at_checked(n)?;
    *bytes = tail;
    Some(head)
}

pub(super) fn take_i32(bytes: &mut &[u8]) -> Option<i32> {
    take(bytes, 4).and_then(fixed).map(i32::from_be_bytes)
}

fn decode_array(
    ty: SqlType,
    elem: SqlType,
    bytes: &[u8],
    settings: &FormatSettings,
) -> Result<Datum> {
    let bad = || invalid_binary_error(ty);
    let mut rest = bytes;
    let dims = take_i32(&mut rest).ok_or_else(bad)?;
    take_i32(&mut rest).ok_or_else(bad)?;
    let oid = take(&mut rest, 4).and_then(fixed).map(u32::from_be_bytes).ok_or_else(bad)?;
    // The client's element type must resolve to the expected one.
    if oid != elem.oid() && SqlType::from_oid(oid).map(SqlType::json_as_jsonb) != Some(elem) {
        return Err(SqlError::new(
            SqlState::DATATYPE_MISMATCH,
            format!("binary data has array element type {oid} instead of expected {}", elem.oid()),
        ));
    }
    let mut dimensions = Vec::new();
    for _ in 0..usize::try_from(dims).map_err(|_| bad())?.min(ArrayValue::DIMENSIONS_MAX + 1) {
        let length = take_i32(&mut rest).and_then(|it| it.try_into().ok()).ok_or_else(bad)?;
        dimensions.push(Dimension { length, lower: take_i32(&mut rest).ok_or_else(bad)?.into() });
    }
    if let ([only], false) = (dimensions.as_mut_slice(), settings.semantics.is_postgres()) {
        // Some drivers send 0, which these semantics have always ignored.
        only.lower = 1;
    }
    let mut items = Vec::new();
    for _ in 0..ArrayValue::size_of(&dimensions)? {
        let size = take_i32(&mut rest).ok_or_else(bad)?;
        items.push(match usize::try_from(size) {
            Err(_) => None,
            Ok(size) => Some(take(&mut rest, size).ok_or_else(bad)?),
        });
    }
    let decode = |item: &Option<&[u8]>| {
        item.map_or(Ok(Datum::Null), |it| Datum::decode_binary(elem, it, settings))
    };
    // The padding of its fields can make a row far larger than its bytes.
    let items = match elem.is_row() {
        true => super::array::converted(&items, decode)?,
        false => items.iter().map(decode).collect::<Result<_>>()?,
    };
    if rest.is_empty() {
        Ok(ArrayValue::shaped(elem, items, &dimensions)?.into())
    } else {
        Err(bad())
    }
}

fn encode_numeric(value: &Decimal, out: &mut Vec<u8>) {
    let header = |out: &mut Vec<u8>, digits: usize, weight: i64, sign: u16, scale: i64| {
        out.extend(u16::try_from(digits).unwrap_or(u16::MAX).to_be_bytes());
        out.extend(i16::try_from(weight).unwrap_or(i16::MAX).to_be_bytes());
        out.extend(sign.to_be_bytes());
        out.extend(u16::try_from(scale).unwrap_or(0).to_be_bytes());
    };
    let value = match value {
        Decimal::NaN => return header(out, 0, 0, NUMERIC_NAN, 0),
        Decimal::PosInfinity => return header(out, 0, 0, NUMERIC_PINF, 0),
        Decimal::NegInfinity => return header(out, 0, 0, NUMERIC_NINF, 0),
        Decimal::Finite(value) => value.to_big(),
    };
    let (int, scale) = value.as_bigint_and_exponent();
    let (sign, magnitude) = int.into_parts();
    // Pad the digits, so that groups of four align with the decimal point.
    let mut digits = magnitude.to_string();
    let shown = scale.max(0);
    if scale < 0 {
        digits.push_str(&"0".repeat(usize::try_from(-scale).unwrap_or(0)));
    }
    let pad = (4 - shown.rem_euclid(4)) % 4;
    digits.push_str(&"0".repeat(usize::try_from(pad).unwrap_or(0)));
    let fraction_groups = (shown + pad) / 4;
    let lead = (4 - digits.len() % 4) % 4;
    digits.insert_str(0, &"0".repeat(lead));
    let mut groups: Vec<u16> = digits
        .as_bytes()
        .chunks(4)
        .map(|chunk| chunk.iter().fold(0u16, |acc, b| acc * 10 + u16::from(b - b'0')))
        .collect();
    let mut weight = i64::try_from(groups.len()).unwrap_or(i64::MAX) - fraction_groups - 1;
    let zeros = groups.iter().take_while(|g| **g == 0).count();
    groups.drain(..zeros);
    weight -= i64::try_from(zeros).unwrap_or(0);
    while groups.last() == Some(&0) {
        groups.pop();
    }
    if groups.is_empty() {
        weight = 0;
    }
    let sign = if sign == Sign::Minus { NUMERIC_NEG } else { 0 };
    header(out, groups.len(), weight, sign, shown);
    for group in groups {
        out.extend(group.to_be_bytes());
    }
}

fn decode_numeric(bytes: &[u8]) -> Option<Decimal> {
    let mut rest = bytes;
    let mut next = || take(&mut rest, 2).and_then(fixed).map(u16::from_be_bytes);
    let count = next()?;
    let weight = i64::from(next()?.cast_signed());
    let sign = next()?;
    let scale = i64::from(next()?);
    match sign {
        NUMERIC_NAN => return Some(Decimal::NaN),
        NUMERIC_PINF => return Some(Decimal::PosInfinity),
        NUMERIC_NINF => return Some(Decimal::NegInfinity),
        0 | NUMERIC_NEG => {}
        _ => return None,
    }
    let mut int = BigInt::from(0);
    for _ in 0..count {
        let group = next()?;
        if group > 9999 {
            return None;
        }
        int = int * 10_000u32 + group;
    }
    if !rest.is_empty() {
        return None;
    }
    if sign == NUMERIC_NEG {
        int = -int;
    }
    // The last group stands for 10000^(weight - count + 1).
    let exponent = 4 * (weight - i64::from(count) + 1);
    let value = if exponent >= 0 {
        BigDecimal::new(int * pow10(exponent), 0)
    } else {
        BigDecimal::new(int, -exponent)
    };
    Some(value.with_scale(scale).into())
}
