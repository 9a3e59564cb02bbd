//! Casts between types: which exist, in which contexts they apply, and their implementation.

use crate::datum::civil::{self, DAY, MAX_TIMESTAMP, MIN_TIMESTAMP, PG_EPOCH_DAYS, SECOND};
use crate::datum::datetime::{DATE_INFINITY, DATE_NEG_INFINITY, SqlTimestamp};
use crate::datum::{
    Datum, Decimal, FormatSettings, Interval, Json, Record, bits, char_byte, datetime, json,
    macaddr,
};
use crate::error::{Result, SqlError, SqlState};
use crate::semantics::Semantics;
use crate::types::{Category, SqlType, TypeSpec};

/// The stand-in for a date beyond the range of timestamps. No zone's offset brings it back.
const AFTER_ALL_TIMESTAMPS: SqlTimestamp = SqlTimestamp::unchecked(MAX_TIMESTAMP + 2 * DAY as i128);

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
        (T::Time, T::TimeTz) | (T::Cidr, T::Inet) => Implicit,
        (T::MacAddr, T::MacAddr8) | (T::MacAddr8, T::MacAddr) => Implicit,
        (T::Bit, T::Varbit) | (T::Varbit, T::Bit) => Implicit,
        (T::TimestampTz, T::TimeTz) | (T::TimeTz, T::Time) | (T::Inet, T::Cidr) => Assignment,
        (T::Json, T::Jsonb) | (T::Jsonb, T::Json) => Assignment,
        (T::Int4 | T::Int8, T::Bit) | (T::Bit, T::Int4 | T::Int8) => Explicit,
        (T::Text | T::Varchar, T::Regclass) => Implicit,
        (T::Array(elem), T::OidVector) if elem.is_oid() => Explicit,
        (T::Array(elem), T::Int2Vector) if elem.is_int() => Explicit,
        (T::Jsonb, T::Bool | T::Int2 | T::Int4 | T::Int8 | T::Float4 | T::Float8 | T::Numeric) => {
            Explicit
        }
        // The analyzer converts the fields of a record.
        (T::Composite(_), T::Record) | (T::Record, T::Composite(_)) => Implicit,
        (T::Void, _) | (_, T::Void | T::Unknown) => return None,
        // Every type casts to text on assignment, and from text explicitly.
        (_, to) if to.is_string() && to != T::QChar => Assignment,
        (from, _) if from.is_string() => Explicit,
        _ => return None,
    })
}

impl Semantics {
    /// Like [`cast_context`], for the casts that exist under these semantics.
    pub fn cast_context(self, from: SqlType, to: SqlType) -> Option<CastContext> {
        use SqlType as T;
        match (from.vector_as_array(), to) {
            _ if !self.is_postgres() || from == to => cast_context(from, to),
            (T::Array(from), T::Array(to)) => self.cast_context(*from, *to),
            (T::Int2 | T::Int8, T::Bool) | (T::Bool, T::Int2 | T::Int8) => None,
            (T::QChar, T::Int4) | (T::Int4, T::QChar) => Some(CastContext::Explicit),
            (T::QChar, to) if to.category() != Category::String => None,
            (T::Name, T::QChar) => Some(CastContext::Explicit),
            (T::Bpchar, T::Name) => Some(CastContext::Implicit),
            (T::Name, T::Varchar | T::Bpchar) => Some(CastContext::Assignment),
            (from, T::Int8) if from.is_oid() => Some(CastContext::Assignment),
            _ => cast_context(from, to),
        }
    }

    /// Returns the semantics to record in a cast. Those are the default wherever the two agree.
    #[must_use]
    pub fn for_cast(self, from: SqlType, to: SqlType) -> Self {
        if depends_on_semantics(from, to) { self } else { Self::default() }
    }
}

/// Whether the result of a cast depends on [`FormatSettings::semantics`].
pub fn depends_on_semantics(from: SqlType, to: SqlType) -> bool {
    use SqlType as T;
    match (from.element(), to.element()) {
        (from, to) if from == to => false,
        (T::Jsonb | T::Record | T::Composite(_) | T::QChar, _) | (T::Float4, T::Numeric) => true,
        (T::Int2 | T::Int4, T::Oid) | (T::Oid, T::Int4) => true,
        (from, to) if from.is_string() || from == T::Unknown => {
            matches!(to.category(), Category::DateTime | Category::Timespan)
                || matches!(
                    to,
                    T::Uuid | T::Bytea | T::Oid | T::QChar | T::Numeric | T::Composite(_)
                )
        }
        _ => false,
    }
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
    if rounded == 0.0 && value != 0.0 {
        return Err(SqlError::new(SqlState::NUMERIC_OUT_OF_RANGE, "value out of range: underflow"));
    }
    Ok(rounded)
}

fn decimal_to_int(value: &Decimal, to: SqlType) -> Result<i64> {
    let what = match value {
        Decimal::Finite(_) => {
            return check_int(value.to_i64().ok_or_else(|| int_overflow(to))?, to);
        }
        Decimal::NaN => "NaN",
        Decimal::NegInfinity | Decimal::PosInfinity => "infinity",
    };
    Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, format!("cannot convert {what} to {to}")))
}

/// Casts a value and applies the modifier of `to`. Only an `explicit` cast may cut a string.
pub fn cast_to_spec(
    value: &Datum,
    (from, to): (SqlType, TypeSpec),
    explicit: bool,
    fmt: &FormatSettings,
) -> Result<Datum> {
    match (value, to.ty) {
        // These two read their modifier, instead of being fitted to it afterwards.
        (Datum::Int(value), SqlType::Bit) => {
            Ok(Datum::Bits(bits::from_int(*value, to.max_bits().unwrap_or(1))))
        }
        (Datum::Text(text), SqlType::Interval) if from == SqlType::Unknown => {
            Interval::parse_typed(text, to.typmod, fmt.semantics.is_postgres()).map(Datum::Interval)
        }
        _ => apply_typmod(cast(value, from, to.ty, fmt)?, to, explicit),
    }
}

/// Converts a value between types for which [`cast_context`] knows a cast.
pub fn cast(value: &Datum, from: SqlType, to: SqlType, fmt: &FormatSettings) -> Result<Datum> {
    use SqlType as T;
    if value.is_null() || from == to {
        return Ok(value.clone());
    }
    let is_postgres = fmt.semantics.is_postgres();
    Ok(match (value, to) {
        (Datum::Int(v), T::Int2 | T::Int4 | T::Int8) => Datum::Int(check_int(*v, to)?),
        (Datum::Int(v), T::Float8) => Datum::Float(int_to_float(*v)),
        #[expect(clippy::cast_precision_loss, reason = "it has to round only once")]
        (Datum::Int(v), T::Float4) => Datum::Float(f64::from(*v as f32)),
        (Datum::Int(v), T::Numeric) => Datum::decimal(Decimal::from(*v)),
        // PostgreSQL reads the bits of an `int4` as an OID, and the reverse.
        (Datum::Int(v @ ..0), T::Oid) if is_postgres && from != T::Int8 => {
            Datum::Oid(i32::try_from(*v).unwrap_or_default().cast_unsigned())
        }
        (Datum::Oid(v), T::Int4) if is_postgres && from == T::Oid => {
            Datum::Int(v.cast_signed().into())
        }
        (Datum::Int(v), to) if to.is_oid() => Datum::Oid(
            u32::try_from(*v)
                .map_err(|_| SqlError::new(SqlState::NUMERIC_OUT_OF_RANGE, "OID out of range"))?,
        ),
        (Datum::Int(v), T::Bool) => Datum::Bool(*v != 0),
        (Datum::Bool(v), T::Int2 | T::Int4 | T::Int8) => Datum::Int(i64::from(*v)),
        (Datum::Bool(v), to) if to.is_string() && to != T::Name => {
            Datum::text(if *v { "true" } else { "false" })
        }
        (Datum::Float(v), T::Int2 | T::Int4 | T::Int8) => Datum::Int(float_to_int(*v, to)?),
        (Datum::Float(v), T::Float8) => Datum::Float(*v),
        (Datum::Float(v), T::Float4) => Datum::Float(to_float4(*v)?),
        (Datum::Float(v), T::Numeric) => Datum::decimal(if from == T::Float4 {
            Decimal::parse(&crate::datum::format_float(*v, true, i32::from(!is_postgres)))?
        } else {
            Decimal::from_f64(*v)?
        }),
        (Datum::Decimal(d), T::Int2 | T::Int4 | T::Int8) => Datum::Int(decimal_to_int(d, to)?),
        (Datum::Decimal(d), T::Float8 | T::Float4) => Datum::decode_text(to, &d.to_string(), fmt)?,
        (Datum::Oid(v), T::Int8 | T::Int4) => Datum::Int(check_int(i64::from(*v), to)?),
        (Datum::Oid(v), to) if to.is_oid() => Datum::Oid(*v),
        (Datum::Text(s), T::Text | T::Varchar | T::Unknown) => {
            // Casting a char(n) to another string type strips its padding.
            if from == T::Bpchar { Datum::text(s.trim_end_matches(' ')) } else { value.clone() }
        }
        (Datum::Text(_), T::Bpchar) => value.clone(),
        (Datum::Text(s), T::Name) if from == T::Bpchar => {
            Datum::decode_text(to, s.trim_end_matches(' '), fmt)?
        }
        (Datum::Text(s), T::Int4) if from == T::QChar && is_postgres => {
            Datum::Int(char_byte(s).cast_signed().into())
        }
        (Datum::Text(s), _) => Datum::decode_text(to, s, fmt)?,
        (
            Datum::Json(v),
            T::Bool | T::Int2 | T::Int4 | T::Int8 | T::Float4 | T::Float8 | T::Numeric,
        ) => cast_json(v, to, fmt)?,
        (Datum::Array(_), T::OidVector | T::Int2Vector) => {
            cast(value, from, to.vector_as_array(), fmt)?
        }
        (Datum::Array(a), T::Array(elem)) => {
            a.map(*elem, |it| cast(it, a.elem, *elem, fmt))?.into()
        }
        (_, T::Date | T::Time | T::TimeTz | T::Timestamp | T::TimestampTz | T::Interval) => {
            cast_time(value, from, to, fmt)?
        }
        _ => cast_uncommon(value, from, to, fmt)?,
    })
}

fn cast_uncommon(value: &Datum, from: SqlType, to: SqlType, fmt: &FormatSettings) -> Result<Datum> {
    use SqlType as T;
    Ok(match (value, to) {
        (Datum::Record(record), T::Record | T::Composite(_)) => {
            let composite = if to == T::Record { 0 } else { to.oid() };
            Record { composite, fields: record.fields_in(fmt), values: record.values.clone() }
                .into()
        }
        (Datum::JsonText(text), T::Jsonb) => Datum::json(json::parse_under(text, fmt.semantics)?),
        (Datum::Json(_), T::Json) => Datum::JsonText(value.to_text(from, fmt).into()),
        (Datum::Bytes(address), T::MacAddr | T::MacAddr8) => macaddr::cast(address, to)?,
        (Datum::Inet(address), T::Cidr) => Datum::Inet(address.network()),
        (Datum::Inet(_), T::Inet) | (Datum::Bits(_), T::Bit | T::Varbit) => value.clone(),
        (Datum::Inet(address), T::Text | T::Varchar | T::Bpchar) => {
            Datum::text(address.text(T::Cidr))
        }
        (Datum::Bits(bits), T::Int4 | T::Int8) => {
            Datum::Int(bits::to_int(bits, to).ok_or_else(|| int_overflow(to))?)
        }
        (Datum::Int(value), T::Bit) => Datum::Bits(bits::from_int(*value, 1)),
        (Datum::Int(value), T::QChar) => {
            Datum::char_of_byte(i8::try_from(*value).map_err(|_| int_overflow(to))?.cast_unsigned())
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
        (Json::Null, _) if fmt.semantics.is_postgres() => Err(mismatch("null")),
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

/// Casts a date or a timestamp, or an array of them, for a comparison with values of the type `to`.
/// The result may be out of range: it then lies between the last of those and `infinity`.
pub fn time_for_comparison(value: &Datum, to: SqlType, fmt: &FormatSettings) -> Result<Datum> {
    let local = match value {
        Datum::Array(times) => {
            let element = to.element();
            return Ok(times.map(element, |it| time_for_comparison(it, element, fmt))?.into());
        }
        Datum::Date(days) => midnight(*days).unwrap_or(AFTER_ALL_TIMESTAMPS),
        Datum::Timestamp(time) => *time,
        _ => return Ok(Datum::Null),
    };
    Ok(match to {
        SqlType::TimestampTz => Datum::TimestampTz(from_local(local, fmt).unless_reserved()?),
        _ => Datum::Timestamp(local),
    })
}

/// Checks the result of [`to_local`] or [`from_local`]. Only PostgreSQL's semantics refuse one that
/// is a few hours too early.
fn shifted(time: SqlTimestamp, fmt: &FormatSettings) -> Result<SqlTimestamp> {
    match time.is_infinite() || time.micros() < MIN_TIMESTAMP && !fmt.semantics.is_postgres() {
        true => Ok(time),
        false => SqlTimestamp::checked(time.micros()),
    }
}

fn midnight(days: i32) -> Result<SqlTimestamp> {
    match days {
        DATE_INFINITY => Ok(SqlTimestamp::INFINITY),
        DATE_NEG_INFINITY => Ok(SqlTimestamp::NEG_INFINITY),
        days => SqlTimestamp::checked(i128::from(days) * i128::from(DAY)).map_err(|_| {
            SqlError::new(SqlState::DATETIME_OVERFLOW, "date out of range for timestamp")
        }),
    }
}

fn date_of(time: SqlTimestamp) -> Datum {
    Datum::Date(match time {
        SqlTimestamp::INFINITY => DATE_INFINITY,
        SqlTimestamp::NEG_INFINITY => DATE_NEG_INFINITY,
        time => i32::try_from(time.day_and_time().0).unwrap_or(DATE_INFINITY),
    })
}

/// Converts a UTC instant to local time in the session's zone. The result may be out of range.
pub fn to_local(time: SqlTimestamp, fmt: &FormatSettings) -> SqlTimestamp {
    match time.is_infinite() {
        true => time,
        false => SqlTimestamp::unchecked(datetime::utc_to_local(&fmt.zone, time.micros())),
    }
}

/// Converts a local time in the session's zone to a UTC instant. The result may be out of range.
pub fn from_local(time: SqlTimestamp, fmt: &FormatSettings) -> SqlTimestamp {
    match time.is_infinite() {
        true => time,
        false => SqlTimestamp::unchecked(datetime::local_to_utc(&fmt.zone, time.micros())),
    }
}

fn cast_time(value: &Datum, from: SqlType, to: SqlType, fmt: &FormatSettings) -> Result<Datum> {
    use SqlType as T;
    Ok(match (value, to) {
        (Datum::Date(d), T::Timestamp) => Datum::Timestamp(midnight(*d)?),
        (Datum::Date(d), T::TimestampTz) => {
            Datum::TimestampTz(shifted(from_local(midnight(*d)?, fmt), fmt)?)
        }
        (Datum::Timestamp(t), T::TimestampTz) => {
            Datum::TimestampTz(shifted(from_local(*t, fmt), fmt)?)
        }
        (Datum::TimestampTz(t), T::Timestamp) => Datum::Timestamp(shifted(to_local(*t, fmt), fmt)?),
        (Datum::Timestamp(t), T::Date) => date_of(*t),
        (Datum::TimestampTz(t), T::Date) => date_of(to_local(*t, fmt)),
        (Datum::Timestamp(t) | Datum::TimestampTz(t), T::Time | T::TimeTz) if t.is_infinite() => {
            Datum::Null
        }
        (Datum::TimestampTz(t), T::TimeTz) => Datum::TimeTz(
            to_local(*t, fmt).day_and_time().1,
            datetime::offset_seconds(&fmt.zone, t.micros()),
        ),
        (Datum::Time(time), T::TimeTz) => {
            let local = fmt.local_now().div_euclid(DAY) * DAY + time;
            let today = datetime::local_to_utc(&fmt.zone, local.into());
            Datum::TimeTz(*time, datetime::offset_seconds(&fmt.zone, today))
        }
        (Datum::TimeTz(time, _), T::Time) => Datum::Time(*time),
        (Datum::Timestamp(t), T::Time) => Datum::Time(t.day_and_time().1),
        (Datum::TimestampTz(t), T::Time) => Datum::Time(to_local(*t, fmt).day_and_time().1),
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
        return Ok(array.map(array.elem, |it| apply_typmod(it.clone(), element, explicit))?.into());
    }
    if let Datum::Bits(bits) = &value {
        return bits::fit(bits, spec, explicit).map(Datum::Bits);
    }
    if let Datum::Interval(interval) = value {
        return interval.fit(spec.typmod).map(Datum::Interval);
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
/// timestamps is the year 2000. As there, the last timestamps round up to the end of the range.
fn round_fraction(value: Datum, digits: u32) -> Result<Datum> {
    let unit = SECOND / 10i64.pow(digits);
    let round = |micros: i64| Some(micros.checked_add(micros.signum() * unit / 2)? / unit * unit);
    let timestamp = |time: SqlTimestamp| {
        let is_early = time.micros() < i128::from(i64::from(PG_EPOCH_DAYS) * DAY);
        let raised = time.micros() + i128::from((unit - i64::from(is_early)) / 2);
        let rounded = raised - i128::from(civil::div_rem(raised, unit).1);
        let is_in_range = (MIN_TIMESTAMP..=MAX_TIMESTAMP).contains(&rounded);
        is_in_range.then_some(SqlTimestamp::unchecked(rounded))
    };
    let rounded = match value {
        Datum::Time(micros) => round(micros).map(Datum::Time),
        Datum::Timestamp(time) if !time.is_infinite() => timestamp(time).map(Datum::Timestamp),
        Datum::TimestampTz(time) if !time.is_infinite() => timestamp(time).map(Datum::TimestampTz),
        Datum::TimeTz(micros, offset) => round(micros).map(|it| Datum::TimeTz(it, offset)),
        other => Some(other),
    };
    rounded.ok_or_else(|| SqlError::new(SqlState::DATETIME_OVERFLOW, "rounded time out of range"))
}
