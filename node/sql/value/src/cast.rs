//! Casts between types: which exist, in which contexts they apply, and their implementation.

use std::sync::Arc;

use crate::datum::civil::{Civil, DAY, PG_EPOCH_DAYS, SECOND};
use crate::datum::datetime::{DATE_INFINITY, DATE_NEG_INFINITY, TS_INFINITY, TS_NEG_INFINITY};
use crate::datum::{ArrayValue, Datum, Decimal, FormatSettings, Interval, Json, datetime};
use crate::error::{Result, SqlError, SqlState};
use crate::types::{SqlType, TypeSpec};

/// The context in which a cast may be applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum CastContext {
    /// In any expression.
    Implicit,
    /// On assignment to a column.
    Assignment,
    /// Only with CAST or `::`.
    Explicit,
}

/// Returns the weakest context that allows a cast from `from` to `to`, or `None` if there is no
/// cast.
pub fn cast_context(from: SqlType, to: SqlType) -> Option<CastContext> {
    use CastContext::{Assignment, Explicit, Implicit};
    use SqlType as T;
    if from == to || from == T::Unknown {
        return Some(Implicit);
    }
    if let (T::Array(from), T::Array(to)) = (from.vector_as_array(), to) {
        return cast_context(*from, *to);
    }
    Some(match (from, to) {
        (T::Int2, T::Int4 | T::Int8) | (T::Int4, T::Int8) => Implicit,
        (T::Int8 | T::Int4, T::Int2) | (T::Int8, T::Int4) => Assignment,
        (T::Int2 | T::Int4 | T::Int8, T::Numeric | T::Float4 | T::Float8) => Implicit,
        (T::Numeric, T::Float4 | T::Float8) | (T::Float4, T::Float8) => Implicit,
        (T::Float8, T::Float4) => Assignment,
        (T::Numeric | T::Float4 | T::Float8, T::Int2 | T::Int4 | T::Int8) => Assignment,
        (T::Float4 | T::Float8, T::Numeric) => Assignment,
        (from, to) if from.is_int() && to.is_oid() => Implicit,
        (from, T::Int8) if from.is_oid() => Implicit,
        (from, T::Int4) if from.is_oid() => Assignment,
        (T::Oid, to) if to.is_oid() => Implicit,
        (from, T::Oid) if from.is_oid() => Implicit,
        (T::Int4 | T::Int8 | T::Int2, T::Bool) | (T::Bool, T::Int4 | T::Int8 | T::Int2) => Explicit,
        (T::Text | T::Varchar | T::Bpchar | T::Name, T::Text | T::Varchar | T::Bpchar) => Implicit,
        (T::Text | T::Varchar, T::Name) => Implicit,
        (T::QChar, T::Text) => Implicit,
        (T::Text | T::Varchar | T::Bpchar | T::Name, T::QChar) => Assignment,
        (T::QChar, T::Varchar | T::Bpchar) => Assignment,
        (T::Date, T::Timestamp | T::TimestampTz) | (T::Timestamp, T::TimestampTz) => Implicit,
        (T::Timestamp | T::TimestampTz, T::Date | T::Time) | (T::TimestampTz, T::Timestamp) => {
            Assignment
        }
        (T::Time, T::Interval) => Implicit,
        (T::Interval, T::Time) => Assignment,
        (T::Text | T::Varchar, T::Regclass) => Implicit,
        (T::Array(elem), T::OidVector) if elem.is_oid() => Explicit,
        (T::Array(elem), T::Int2Vector) if elem.is_int() => Explicit,
        (T::Jsonb, T::Bool | T::Int2 | T::Int4 | T::Int8 | T::Float4 | T::Float8 | T::Numeric) => {
            Explicit
        }
        (T::Void, _) | (_, T::Void | T::Unknown) => return None,
        // Every type casts to text on assignment, and from text explicitly.
        (_, to) if to.is_string() && to != T::QChar => Assignment,
        (from, _) if from.is_string() => Explicit,
        _ => return None,
    })
}

/// Checks that a value fits the integer type `ty`.
pub fn check_int(value: i64, ty: SqlType) -> Result<i64> {
    let fits = match ty {
        SqlType::Int2 => i16::try_from(value).is_ok(),
        SqlType::Int4 => i32::try_from(value).is_ok(),
        _ => true,
    };
    if fits { Ok(value) } else { Err(int_overflow(ty)) }
}

/// Returns the error for an integer that is out of range for `ty`.
pub fn int_overflow(ty: SqlType) -> SqlError {
    SqlError::new(SqlState::NUMERIC_OUT_OF_RANGE, format!("{ty} out of range"))
}

/// Rounds a float to single precision.
#[expect(clippy::cast_possible_truncation, reason = "rounding to single precision is the purpose")]
pub fn round_float4(value: f64) -> f64 {
    f64::from(value as f32)
}

/// Returns the nearest float. Integers beyond 2^53 lose digits.
#[expect(clippy::cast_precision_loss, reason = "int to float casts round")]
pub fn int_to_float(value: i64) -> f64 {
    value as f64
}

fn float_to_int(value: f64, ty: SqlType) -> Result<i64> {
    let rounded = value.round_ties_even();
    // 2^63 is the first float that does not fit.
    if !(-9_223_372_036_854_775_808.0..9_223_372_036_854_775_808.0).contains(&rounded) {
        return Err(int_overflow(ty));
    }
    #[expect(clippy::cast_possible_truncation, reason = "the range was checked")]
    check_int(rounded as i64, ty)
}

fn to_float4(value: f64) -> Result<f64> {
    let rounded = round_float4(value);
    if rounded.is_infinite() && value.is_finite() {
        return Err(SqlError::new(SqlState::NUMERIC_OUT_OF_RANGE, "value out of range: overflow"));
    }
    Ok(rounded)
}

/// Converts a value between types for which [`cast_context`] knows a cast.
pub fn cast(value: &Datum, from: SqlType, to: SqlType, fmt: &FormatSettings) -> Result<Datum> {
    use SqlType as T;
    if value.is_null() || from == to {
        return Ok(value.clone());
    }
    Ok(match (value, to) {
        (Datum::Int(v), T::Int2 | T::Int4 | T::Int8) => Datum::Int(check_int(*v, to)?),
        (Datum::Int(v), T::Float8) => Datum::Float(int_to_float(*v)),
        (Datum::Int(v), T::Float4) => Datum::Float(round_float4(int_to_float(*v))),
        (Datum::Int(v), T::Numeric) => Datum::decimal(Decimal::from(*v)),
        (Datum::Int(v), to) if to.is_oid() => Datum::Oid(
            u32::try_from(*v)
                .map_err(|_| SqlError::new(SqlState::NUMERIC_OUT_OF_RANGE, "OID out of range"))?,
        ),
        (Datum::Int(v), T::Bool) => Datum::Bool(*v != 0),
        (Datum::Bool(v), T::Int2 | T::Int4 | T::Int8) => Datum::Int(i64::from(*v)),
        (Datum::Bool(v), to) if to.is_string() => Datum::text(if *v { "true" } else { "false" }),
        (Datum::Float(v), T::Int2 | T::Int4 | T::Int8) => Datum::Int(float_to_int(*v, to)?),
        (Datum::Float(v), T::Float8) => Datum::Float(*v),
        (Datum::Float(v), T::Float4) => Datum::Float(to_float4(*v)?),
        (Datum::Float(v), T::Numeric) => Datum::decimal(if from == T::Float4 {
            Decimal::parse(&crate::datum::format_float(*v, true, 1))?
        } else {
            Decimal::from_f64(*v)?
        }),
        (Datum::Decimal(d), T::Int2 | T::Int4 | T::Int8) => {
            Datum::Int(check_int(d.to_i64().ok_or_else(|| int_overflow(to))?, to)?)
        }
        (Datum::Decimal(d), T::Float8 | T::Float4) => {
            let float = d.to_f64();
            if float.is_infinite() && matches!(d, Decimal::Finite(_)) {
                return Err(SqlError::new(
                    SqlState::NUMERIC_OUT_OF_RANGE,
                    format!("\"{d}\" is out of range for type {to}"),
                ));
            }
            Datum::Float(if to == T::Float4 { to_float4(float)? } else { float })
        }
        (Datum::Oid(v), T::Int8 | T::Int4) => Datum::Int(check_int(i64::from(*v), to)?),
        (Datum::Oid(v), to) if to.is_oid() => Datum::Oid(*v),
        (Datum::Text(s), T::Text | T::Varchar | T::Unknown) => {
            // Casting a char(n) to another string type strips its padding.
            if from == T::Bpchar { Datum::text(s.trim_end_matches(' ')) } else { value.clone() }
        }
        (Datum::Text(_), T::Bpchar) => value.clone(),
        (Datum::Text(s), _) => Datum::decode_text(to, s, fmt)?,
        (
            Datum::Json(v),
            T::Bool | T::Int2 | T::Int4 | T::Int8 | T::Float4 | T::Float8 | T::Numeric,
        ) => cast_json(v, to, fmt)?,
        (Datum::Array(_), T::OidVector | T::Int2Vector) => {
            cast(value, from, to.vector_as_array(), fmt)?
        }
        (Datum::Array(a), T::Array(elem)) => {
            let items =
                a.items.iter().map(|i| cast(i, a.elem, *elem, fmt)).collect::<Result<_>>()?;
            Datum::Array(Arc::new(ArrayValue { elem: *elem, items }))
        }
        (_, T::Date | T::Time | T::Timestamp | T::TimestampTz | T::Interval) => {
            cast_time(value, from, to, fmt)?
        }
        (_, to) if to.is_string() => Datum::decode_text(to, &value.to_text(from, fmt), fmt)?,
        _ => return Err(undefined_cast_error(from, to)),
    })
}

/// Returns the error for a cast that does not exist.
pub fn undefined_cast_error(from: SqlType, to: SqlType) -> SqlError {
    SqlError::new(SqlState::CANNOT_COERCE, format!("cannot cast type {from} to {to}"))
}

fn cast_json(value: &Json, to: SqlType, fmt: &FormatSettings) -> Result<Datum> {
    let mismatch = |found: &str| {
        SqlError::new(
            SqlState::INVALID_PARAMETER_VALUE,
            format!("cannot cast jsonb {found} to type {to}"),
        )
    };
    match (value, to) {
        (Json::Null, _) => Ok(Datum::Null),
        (Json::Bool(b), SqlType::Bool) => Ok(Datum::Bool(*b)),
        (Json::Number(n), to) if to.is_number() => {
            let decimal = Datum::decimal(n.clone());
            cast(&decimal, SqlType::Numeric, to, fmt)
        }
        (Json::Bool(_), _) => Err(mismatch("boolean")),
        (Json::Number(_), _) => Err(mismatch("numeric")),
        (Json::String(_), _) => Err(mismatch("string")),
        (Json::Array(_), _) => Err(mismatch("array")),
        (Json::Object(_), _) => Err(mismatch("object")),
    }
}

fn date_micros(days: i32) -> Result<i64> {
    match days {
        DATE_INFINITY => Ok(TS_INFINITY),
        DATE_NEG_INFINITY => Ok(TS_NEG_INFINITY),
        days => datetime::check_timestamp(i64::from(days).saturating_mul(DAY)).ok_or_else(|| {
            SqlError::new(SqlState::DATETIME_OVERFLOW, "date out of range for timestamp")
        }),
    }
}

fn micros_date(micros: i64) -> Datum {
    Datum::Date(match micros {
        TS_INFINITY => DATE_INFINITY,
        TS_NEG_INFINITY => DATE_NEG_INFINITY,
        micros => i32::try_from(micros.div_euclid(DAY)).unwrap_or(DATE_INFINITY),
    })
}

/// Converts a UTC instant to local time in the session's zone.
pub fn to_local(micros: i64, fmt: &FormatSettings) -> i64 {
    match micros {
        TS_INFINITY | TS_NEG_INFINITY => micros,
        m => m.saturating_add(i64::from(datetime::offset_seconds(&fmt.zone, m)) * SECOND),
    }
}

/// Converts a local time in the session's zone to a UTC instant.
pub fn from_local(micros: i64, fmt: &FormatSettings) -> i64 {
    match micros {
        TS_INFINITY | TS_NEG_INFINITY => micros,
        m => datetime::local_to_utc(&fmt.zone, m),
    }
}

fn cast_time(value: &Datum, from: SqlType, to: SqlType, fmt: &FormatSettings) -> Result<Datum> {
    use SqlType as T;
    Ok(match (value, to) {
        (Datum::Date(d), T::Timestamp) => Datum::Timestamp(date_micros(*d)?),
        (Datum::Date(d), T::TimestampTz) => Datum::TimestampTz(from_local(date_micros(*d)?, fmt)),
        (Datum::Timestamp(m), T::TimestampTz) => Datum::TimestampTz(from_local(*m, fmt)),
        (Datum::TimestampTz(m), T::Timestamp) => Datum::Timestamp(to_local(*m, fmt)),
        (Datum::Timestamp(m), T::Date) => micros_date(*m),
        (Datum::TimestampTz(m), T::Date) => micros_date(to_local(*m, fmt)),
        (Datum::Timestamp(m), T::Time) => Datum::Time(Civil::from_micros(*m).micros),
        (Datum::TimestampTz(m), T::Time) => {
            Datum::Time(Civil::from_micros(to_local(*m, fmt)).micros)
        }
        (Datum::Time(m), T::Interval) => {
            Datum::Interval(Interval { micros: *m, ..Interval::default() })
        }
        (Datum::Interval(i), T::Time) => Datum::Time(i.micros.rem_euclid(DAY)),
        _ => return Err(undefined_cast_error(from, to)),
    })
}

/// Applies a type modifier: rounds numerics and times, and pads `char(n)`. A string that is too
/// long is truncated by an explicit cast, and is an error otherwise.
pub fn apply_typmod(value: Datum, spec: TypeSpec, explicit: bool) -> Result<Datum> {
    if spec.typmod < 0 || value.is_null() {
        return Ok(value);
    }
    if let (Some(element), Datum::Array(array)) = (spec.element(), &value) {
        let items = array.items.iter().map(|item| apply_typmod(item.clone(), element, explicit));
        return Ok(Datum::array(array.elem, items.collect::<Result<_>>()?));
    }
    if let (Some((precision, scale)), Datum::Decimal(d)) = (spec.precision_scale(), &value) {
        return Ok(Datum::decimal(d.fit(precision, scale)?));
    }
    if let Some(digits) = spec.fraction() {
        return round_fraction(value, digits);
    }
    let (Some(limit), Datum::Text(text)) = (spec.max_chars(), &value) else {
        return Ok(value);
    };
    let length = text.chars().count();
    if length > limit {
        let cut = text.char_indices().nth(limit).map_or(text.len(), |(at, _)| at);
        let (kept, rest) = text.split_at_checked(cut).unwrap_or((text, ""));
        // Only an explicit cast may truncate anything other than spaces.
        if !explicit && !rest.chars().all(|c| c == ' ') {
            return Err(SqlError::new(
                SqlState::STRING_TRUNCATION,
                format!("value too long for type {}", spec.format_name()),
            ));
        }
        return Ok(Datum::text(kept));
    }
    if spec.ty == SqlType::Bpchar && length < limit {
        return Ok(Datum::text(format!("{text}{}", " ".repeat(limit - length))));
    }
    Ok(value)
}

/// Rounds a time to `digits` fractional digits. Ties round away from zero, which for PostgreSQL's
/// timestamps is the year 2000.
fn round_fraction(value: Datum, digits: u32) -> Result<Datum> {
    let unit = SECOND / 10i64.pow(digits);
    let round = |micros: i64| Some(micros.checked_add(micros.signum() * unit / 2)? / unit * unit);
    let zero = i64::from(PG_EPOCH_DAYS) * DAY;
    let timestamp = |micros: i64| match micros {
        TS_INFINITY | TS_NEG_INFINITY => Some(micros),
        _ => datetime::check_timestamp(round(micros.checked_sub(zero)?)?.checked_add(zero)?),
    };
    let rounded = match value {
        Datum::Time(micros) => round(micros).map(Datum::Time),
        Datum::Timestamp(micros) => timestamp(micros).map(Datum::Timestamp),
        Datum::TimestampTz(micros) => timestamp(micros).map(Datum::TimestampTz),
        Datum::Interval(it) => {
            round(it.micros).map(|micros| Datum::Interval(Interval { micros, ..it }))
        }
        other => Some(other),
    };
    rounded.ok_or_else(|| SqlError::new(SqlState::DATETIME_OVERFLOW, "rounded time out of range"))
}
