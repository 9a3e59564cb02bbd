//! The functions that format and parse by a template.

use std::borrow::Cow;

use crdb_format::{Mode, Number, Zone};
use crdb_value::cast::apply_typmod;
use crdb_value::civil::{Civil, SECOND};
use crdb_value::{Datum, Decimal, Result, SqlTimestamp, SqlType as S, TypeSpec, datetime};

use super::builtin::t::{FLOAT, INT4, INT8, INTERVAL, NUM, REAL, TEXT, TS, TSTZ};
use super::builtin::{Builtin, check_length, float_at, int_at, str_at, text};
use super::time::arithmetic::{days_in_micros, timestamp_at};
use super::time::construct::date_of;
use crate::EvalCtx;

/// Quotes the `T` of ISO 8601 in a template such as `YYYY-MM-DDTHH24`. PostgreSQL reads it as the
/// start of the ordinal suffix `TH`, but CockroachDB's semantics take it literally.
fn with_quoted_separator(template: &str) -> Cow<'_, str> {
    if !template.contains("THH") {
        return template.into();
    }
    let (mut out, mut is_quoted) = (String::new(), false);
    for (at, character) in template.char_indices() {
        is_quoted ^= character == '"';
        // `DDTHHH24` is a suffix and an hour.
        let after = template.get(at..).and_then(|rest| rest.strip_prefix("THH"));
        match !is_quoted && after.is_some_and(|it| !it.starts_with('H')) {
            true => out.push_str("\"T\""),
            false => out.push(character),
        }
    }
    out.into()
}

pub(super) fn format_time(ctx: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    let (time, written, zone) = (timestamp_at(args, 0), str_at(args, 1), &ctx.env.format.zone);
    let micros = time.micros();
    let read = if ctx.is_postgres() { written.into() } else { with_quoted_separator(written) };
    let template: &str = &read;
    let formatted = match args.first() {
        _ if time.is_infinite() || template.is_empty() => return Ok(Datum::Null),
        Some(Datum::Interval(interval)) => crdb_format::format_interval(*interval, template),
        Some(Datum::TimestampTz(_)) => {
            let (offset_seconds, name) =
                (datetime::offset_seconds(zone, micros), datetime::zone_abbreviation(zone, micros));
            let local = Civil::from_micros(micros + i128::from(i64::from(offset_seconds) * SECOND));
            crdb_format::format_timestamp(
                local,
                Some(Zone { offset_seconds, abbreviation: &name }),
                template,
            )
        }
        _ => crdb_format::format_timestamp(Civil::from_micros(micros), None, template),
    }?;
    check_length(ctx, formatted.len())?;
    text(formatted)
}

fn format_number(number: Number<'_>, args: &[Datum]) -> Result<Datum> {
    text(crdb_format::format_number(number, str_at(args, 1))?)
}

fn format_numeric(_: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    let Some(Datum::Decimal(value)) = args.first() else { return Ok(Datum::Null) };
    format_number(Number::Numeric(value), args)
}

/// Formats a `float8`. CockroachDB's semantics round its decimal digits, and not its binary value.
fn format_float(ctx: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    let value = float_at(args, 0);
    match ctx.is_postgres() {
        true => format_number(Number::Float8(value), args),
        false => format_number(Number::Numeric(&Decimal::from_f64(value)?), args),
    }
}

#[expect(clippy::cast_possible_truncation, reason = "the value has that type")]
fn format_narrow(_: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    match args.first() {
        Some(Datum::Float(value)) => format_number(Number::Float4(*value as f32), args),
        _ => format_number(Number::Int4(int_at(args, 0) as i32), args),
    }
}

fn to_timestamp(ctx: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    let parsed = crdb_format::parse_timestamp(str_at(args, 0), str_at(args, 1), Mode::Lenient)?;
    let Civil { year, month, day, micros } = parsed.time;
    let local = days_in_micros(date_of(year, month, day)?) + i128::from(micros);
    let utc = SqlTimestamp::checked(match parsed.offset_seconds {
        Some(offset) => local - i128::from(offset) * i128::from(SECOND),
        None => datetime::local_to_utc(&ctx.env.format.zone, local),
    })?;
    let digits = parsed.fraction_digits.and_then(|it| it.try_into().ok()).unwrap_or(6);
    apply_typmod(Datum::TimestampTz(utc), TypeSpec::with_fraction(S::TimestampTz, digits), true)
}

fn to_date(_: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    let time = crdb_format::parse_timestamp(str_at(args, 0), str_at(args, 1), Mode::Lenient)?.time;
    date_of(time.year, time.month, time.day).map(Datum::Date)
}

pub(super) const TABLE: &[Builtin] = &[
    Builtin::new("to_char", &[TS, TEXT], S::Text, format_time).by_semantics(),
    Builtin::new("to_char", &[TSTZ, TEXT], S::Text, format_time).by_semantics().stable(),
    Builtin::added("to_char", &[INTERVAL, TEXT], S::Text, format_time).by_semantics(),
    Builtin::new("to_char", &[NUM, TEXT], S::Text, format_numeric),
    Builtin::new("to_char", &[INT8, TEXT], S::Text, |_, a| {
        format_number(Number::Int8(int_at(a, 0)), a)
    }),
    Builtin::new("to_char", &[FLOAT, TEXT], S::Text, format_float).by_semantics(),
    Builtin::added("to_char", &[INT4, TEXT], S::Text, format_narrow),
    Builtin::added("to_char", &[REAL, TEXT], S::Text, format_narrow),
    Builtin::added("to_number", &[TEXT; 2], S::Numeric, |_, a| {
        Ok(crdb_format::parse_number(str_at(a, 0), str_at(a, 1))?
            .map_or(Datum::Null, Datum::decimal))
    }),
    Builtin::added("to_date", &[TEXT; 2], S::Date, to_date).stable(),
    Builtin::added("to_timestamp", &[TEXT; 2], S::TimestampTz, to_timestamp).stable(),
];
