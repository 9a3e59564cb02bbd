//! The construction of times from their fields, and their conversion between time zones.

use crdb_value::civil::{
    DAY, HOUR, MAX_DATE, MIN_DATE, MINUTE, PG_EPOCH_DAYS, SECOND, days_from_civil, days_in_month,
};
use crdb_value::datetime::{self, ZoneSyntax};
use crdb_value::{Datum, Interval, Result, SqlError, SqlState, SqlTimestamp, SqlType as S};
use jiff::tz::TimeZone;

use super::arithmetic::{days_in_micros, interval, out_of_range, timestamp_at};
use crate::EvalCtx;
use crate::func::builtin::t::{FLOAT, INT, INT4, INTERVAL, TEXT, TIMETZ, TS, TSTZ};
use crate::func::builtin::{Builtin, float_at, int_at, invalid};

fn field_error(what: &str) -> SqlError {
    SqlError::new(SqlState::DATETIME_OVERFLOW, format!("{what} field value out of range"))
}

/// Returns the days since 1970 of a date, unless it is out of range. Year 0 is 1 BC.
pub(in crate::func) fn date_of(year: i64, month: u32, day: u32) -> Result<i32> {
    let days =
        i32::try_from(year).ok().and_then(|_| days_from_civil(year, month, day).try_into().ok());
    let days = days.filter(|it| (MIN_DATE..=MAX_DATE).contains(it));
    days.ok_or_else(|| SqlError::new(SqlState::DATETIME_OVERFLOW, "date out of range"))
}

/// Reads a year, a month and a day. A negative year is one BC.
fn date(args: &[Datum]) -> Result<i32> {
    let year = Some(int_at(args, 0)).filter(|it| *it != 0).map(|it| it + i64::from(it < 0));
    let month = u32::try_from(int_at(args, 1)).ok().filter(|it| (1..=12).contains(it));
    let (year, month) = year.zip(month).ok_or_else(|| field_error("date"))?;
    let day = u32::try_from(int_at(args, 2))
        .ok()
        .filter(|it| (1..=days_in_month(year, month)).contains(it));
    date_of(year, month, day.ok_or_else(|| field_error("date"))?)
}

#[expect(clippy::cast_possible_truncation, reason = "the range is checked")]
fn micros_of(seconds: f64) -> Option<i64> {
    let micros = (seconds * 1e6).round_ties_even();
    (micros.abs() < 2_f64.powi(63)).then_some(micros as i64)
}

/// Reads an hour, a minute and a second.
fn time(args: &[Datum]) -> Result<i64> {
    let (hour, minute) = (int_at(args, 0), int_at(args, 1));
    let is_valid = |it: &i64| {
        (0..=24).contains(&hour) && (0..60).contains(&minute) && (0..=MINUTE).contains(it)
    };
    let time =
        micros_of(float_at(args, 2)).filter(is_valid).map(|it| hour * HOUR + minute * MINUTE + it);
    time.filter(|it| *it <= DAY).ok_or_else(|| field_error("time"))
}

fn local_micros(args: &[Datum]) -> Result<i128> {
    Ok(days_in_micros(date(args)?) + i128::from(time(args.get(3..).unwrap_or_default())?))
}

fn make_timestamptz(ctx: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    let local = local_micros(args)?;
    SqlTimestamp::check_range(local)?;
    let zone = args.get(6).map(|it| zone(ctx, it, ZoneSyntax::MakeTimestamp)).transpose()?;
    let utc = datetime::local_to_utc(zone.as_ref().unwrap_or(&ctx.env.format.zone), local);
    SqlTimestamp::checked(utc).map(Datum::TimestampTz)
}

fn make_interval(ctx: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    let [years, months, weeks, days, hours, minutes] =
        [0, 1, 2, 3, 4, 5].map(|at| int_at(args, at));
    let micros =
        micros_of(float_at(args, 6)).and_then(|it| it.checked_add(hours * HOUR + minutes * MINUTE));
    let made = micros
        .ok_or_else(|| field_error("interval"))
        .and_then(|micros| interval(years * 12 + months, weeks * 7 + days, micros));
    made.map_err(|error| match float_at(args, 6).is_finite() {
        true => ctx.overflow_error("make_interval beyond the range of a field", error),
        false => error,
    })
}

fn from_epoch(ctx: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    // PostgreSQL rounds the distance from its own epoch.
    let epoch = if ctx.is_postgres() { i64::from(PG_EPOCH_DAYS) * DAY } else { 0 };
    Ok(Datum::TimestampTz(match float_at(args, 0) {
        f64::INFINITY => SqlTimestamp::INFINITY,
        f64::NEG_INFINITY => SqlTimestamp::NEG_INFINITY,
        seconds if seconds.is_nan() => return Err(out_of_range()),
        seconds => {
            let since = seconds - crdb_value::cast::int_to_float(epoch / SECOND);
            #[expect(clippy::cast_possible_truncation, reason = "it saturates, and is checked")]
            let since = (since * 1e6).round_ties_even() as i128;
            SqlTimestamp::checked(since.saturating_add(epoch.into()))?
        }
    }))
}

/// Returns the error for an offset beyond 32 bits, which overflows in PostgreSQL without one.
fn offset_overflow() -> SqlError {
    SqlError::unsupported("a time zone of over 68 years")
}

/// Returns the seconds east of UTC of a zone that is an interval, if the call has PostgreSQL's
/// semantics. These allow far more than the 26 hours of a [`TimeZone`].
fn interval_offset(ctx: &EvalCtx<'_>, given: &Datum) -> Result<Option<i32>> {
    match given {
        Datum::Interval(Interval { months: 0, days: 0, micros }) if ctx.is_postgres() => {
            let east = i32::try_from(micros / SECOND).ok().filter(|it| *it != i32::MIN);
            east.map(Some).ok_or_else(offset_overflow)
        }
        _ => Ok(None),
    }
}

/// Resolves a time zone that is given by its name, or by an interval east of UTC.
pub(super) fn zone(ctx: &EvalCtx<'_>, given: &Datum, syntax: ZoneSyntax) -> Result<TimeZone> {
    let zone = match given {
        Datum::Interval(Interval { months: 0, days: 0, micros }) => {
            datetime::fixed_zone(micros / SECOND)
        }
        Datum::Text(name) if ctx.is_postgres() || syntax != ZoneSyntax::AtTimeZone => {
            datetime::parse_zone_strict(name, syntax)
        }
        other => other.as_str().and_then(datetime::parse_zone_or_abbreviation),
    };
    zone.ok_or_else(|| {
        invalid(format!("time zone \"{}\" not recognized", given.to_text(S::Text, &ctx.env.format)))
    })
}

/// Implements AT TIME ZONE, which converts between an instant and a local time.
fn at_zone(ctx: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    let ([given, time], at) = (args.first_chunk().ok_or_else(out_of_range)?, timestamp_at(args, 1));
    let zone = || zone(ctx, given, ZoneSyntax::AtTimeZone);
    let offset_at = |utc: i128| match interval_offset(ctx, given)? {
        Some(east) => Ok(east),
        None => zone().map(|it| datetime::offset_seconds(&it, utc)),
    };
    Ok(match time {
        Datum::TimestampTz(_) if at.is_infinite() => Datum::Timestamp(at),
        Datum::Timestamp(_) if at.is_infinite() => Datum::TimestampTz(at),
        Datum::TimestampTz(_) => {
            let offset = i64::from(offset_at(at.micros())?) * SECOND;
            Datum::Timestamp(SqlTimestamp::checked(at.micros() + i128::from(offset))?)
        }
        Datum::TimeTz(micros, old) => {
            let new = offset_at(ctx.env.format.now_micros.into())?;
            let shift = new.checked_sub(*old).ok_or_else(offset_overflow)?;
            Datum::TimeTz((micros + i64::from(shift) * SECOND).rem_euclid(DAY), new)
        }
        _ => Datum::TimestampTz(SqlTimestamp::checked(match interval_offset(ctx, given)? {
            Some(east) => at.micros() - i128::from(i64::from(east) * SECOND),
            None => datetime::local_to_utc(&zone()?, at.micros()),
        })?),
    })
}

const TIMESTAMP_FIELDS: &[&str] = &["year", "month", "mday", "hour", "min", "sec", "timezone"];

pub(super) const TABLE: &[Builtin] = &[
    Builtin::new("make_date", &[INT; 3], S::Date, |_, a| date(a).map(Datum::Date))
        .named(&["year", "month", "day"], &[]),
    Builtin::added("make_time", &[INT4, INT4, FLOAT], S::Time, |_, a| time(a).map(Datum::Time))
        .named(&["hour", "min", "sec"], &[]),
    Builtin::new("make_timestamp", &[INT, INT, INT, INT, INT, FLOAT], S::Timestamp, |_, a| {
        SqlTimestamp::checked(local_micros(a)?).map(Datum::Timestamp)
    })
    .named(TIMESTAMP_FIELDS, &[]),
    Builtin::added(
        "make_timestamptz",
        &[INT4, INT4, INT4, INT4, INT4, FLOAT],
        S::TimestampTz,
        make_timestamptz,
    )
    .named(TIMESTAMP_FIELDS, &[])
    .stable(),
    Builtin::added(
        "make_timestamptz",
        &[INT4, INT4, INT4, INT4, INT4, FLOAT, TEXT],
        S::TimestampTz,
        make_timestamptz,
    )
    .named(TIMESTAMP_FIELDS, &[])
    .stable(),
    Builtin::added(
        "make_interval",
        &[INT4, INT4, INT4, INT4, INT4, INT4, FLOAT],
        S::Interval,
        make_interval,
    )
    .named(&["years", "months", "weeks", "days", "hours", "mins", "secs"], &["0"; 7]),
    Builtin::new("to_timestamp", &[FLOAT], S::TimestampTz, from_epoch).by_semantics(),
    Builtin::new("timezone", &[TEXT, TSTZ], S::Timestamp, at_zone).by_semantics(),
    Builtin::new("timezone", &[TEXT, TS], S::TimestampTz, at_zone).by_semantics(),
    Builtin::new("timezone", &[INTERVAL, TSTZ], S::Timestamp, at_zone).by_semantics(),
    Builtin::new("timezone", &[INTERVAL, TS], S::TimestampTz, at_zone).by_semantics(),
    Builtin::added("timezone", &[TEXT, TIMETZ], S::TimeTz, at_zone).by_semantics().stable(),
    Builtin::added("timezone", &[INTERVAL, TIMETZ], S::TimeTz, at_zone).by_semantics(),
];
