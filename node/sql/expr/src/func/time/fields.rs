//! The fields of times and intervals: `extract`, `date_part` and `date_trunc`.

use bigdecimal::BigDecimal;
use bigdecimal::num_bigint::BigInt;
use crdb_value::cast::int_to_float;
use crdb_value::civil::{
    self, Civil, DAY, HOUR, MINUTE, PG_EPOCH_DAYS, SECOND, civil_from_days, days_from_civil,
};
use crdb_value::datetime::{self, DATE_INFINITY, DATE_NEG_INFINITY, Unit, ZoneSyntax};
use crdb_value::{
    Datum, Decimal, Interval, Result, SqlError, SqlState, SqlTimestamp, SqlType as S,
};

use super::arithmetic::{days_in_micros, timestamp_at};
use super::construct::zone;
use crate::EvalCtx;
use crate::func::builtin::t::{DATE, INTERVAL, TEXT, TIME, TIMETZ, TS, TSTZ};
use crate::func::builtin::{Arg, Builtin, Origin, interval_at, invalid, str_at};

/// The Julian day of 1970-01-01.
const JULIAN_EPOCH: i64 = 2_440_588;

/// The value of a field, in a form from which both a numeric and a float follow exactly.
enum Field {
    Whole(i64),
    /// Microseconds in units of 10 to the power of the second.
    Scaled(i128, i64),
    /// The epoch of a timestamp.
    Epoch(i128),
    /// A Julian day, and the microseconds since its midnight.
    Julian(i64, i64),
    /// A field of an infinite time: infinite itself if it is monotonic, and else NULL.
    Infinite(Option<Decimal>),
}

/// Returns the error for a unit that a type does not have.
fn unit_error(ctx: &EvalCtx<'_>, args: &[Datum], is_known: bool) -> SqlError {
    let ty = match args.get(1) {
        Some(Datum::Date(_)) => S::Date,
        Some(Datum::Time(_)) => S::Time,
        Some(Datum::TimeTz(..)) => S::TimeTz,
        Some(Datum::TimestampTz(_)) => S::TimestampTz,
        Some(Datum::Interval(_)) => S::Interval,
        _ => S::Timestamp,
    };
    let unit = str_at(args, 0).to_ascii_lowercase();
    match is_known && ctx.is_postgres() {
        true => SqlError::new(
            SqlState::FEATURE_NOT_SUPPORTED,
            format!("unit \"{unit}\" not supported for type {ty}"),
        ),
        false => invalid(format!("unit \"{unit}\" not recognized for type {ty}")),
    }
}

/// Converts an astronomical year to a calendar year, which skips year 0.
fn calendar_year(year: i64) -> i64 {
    if year <= 0 { year - 1 } else { year }
}

/// Returns the century or millennium of a year, for a `length` of 100 or 1000. There is no number
/// 0.
fn period_number(year: i64, length: i64) -> i64 {
    if year > 0 { (year + length - 1) / length } else { -((length - year) / length) }
}

fn time_field(unit: Unit, micros: i64) -> Option<Field> {
    Some(match unit {
        Unit::Microsecond => Field::Whole(micros % MINUTE),
        Unit::Millisecond => Field::Scaled((micros % MINUTE).into(), 3),
        Unit::Second => Field::Scaled((micros % MINUTE).into(), 6),
        Unit::Minute => Field::Whole(micros / MINUTE % 60),
        Unit::Hour => Field::Whole(micros / HOUR),
        _ => return None,
    })
}

fn date_field(unit: Unit, days: i64) -> Option<Field> {
    let (year, month, day) = civil_from_days(days);
    let date = Civil { year, month, day, micros: 0 };
    Some(Field::Whole(match unit {
        Unit::Day => day.into(),
        Unit::DayOfWeek => date.weekday(),
        Unit::IsoDayOfWeek => (date.weekday() + 6) % 7 + 1,
        Unit::DayOfYear => date.day_of_year(),
        Unit::Week => date.iso_week().1,
        Unit::IsoYear => calendar_year(date.iso_week().0),
        Unit::Month => month.into(),
        Unit::Quarter => i64::from((month - 1) / 3 + 1),
        Unit::Year => calendar_year(year),
        Unit::Decade => year.div_euclid(10),
        Unit::Century => period_number(year, 100),
        Unit::Millennium => period_number(year, 1000),
        Unit::Julian => days + JULIAN_EPOCH,
        Unit::Epoch => days * (DAY / SECOND),
        _ => return None,
    }))
}

fn zone_field(unit: Unit, offset: i32) -> Option<Field> {
    Some(Field::Whole(i64::from(match unit {
        Unit::Timezone => offset,
        Unit::TimezoneHour => offset / 3600,
        Unit::TimezoneMinute => offset / 60 % 60,
        _ => return None,
    })))
}

fn timestamp_field(unit: Unit, utc: i128, offset: Option<i32>) -> Option<Field> {
    let local = utc + i128::from(i64::from(offset.unwrap_or(0)) * SECOND);
    let (days, time) = civil::div_rem(local, DAY);
    match unit {
        Unit::Epoch => Some(Field::Epoch(utc)),
        Unit::Julian => Some(Field::Julian(days + JULIAN_EPOCH, time)),
        _ => time_field(unit, time)
            .or_else(|| date_field(unit, days))
            .or_else(|| zone_field(unit, offset?)),
    }
}

fn interval_field(unit: Unit, it: Interval) -> Option<Field> {
    let (years, months) = (i64::from(it.months / 12), i64::from(it.months % 12));
    Some(Field::Whole(match unit {
        Unit::Day => it.days.into(),
        Unit::Month => months,
        Unit::Quarter => months / 3 + 1,
        Unit::Year => years,
        Unit::Decade => years / 10,
        Unit::Century => years / 100,
        Unit::Millennium => years / 1000,
        Unit::Epoch => {
            // A year counts 365.25 days and a month 30, as in PostgreSQL.
            let seconds = years * 31_557_600 + (months * 30 + i64::from(it.days)) * 86_400;
            return Some(Field::Scaled(
                i128::from(seconds) * i128::from(SECOND) + i128::from(it.micros),
                6,
            ));
        }
        _ => return time_field(unit, it.micros),
    }))
}

/// Extracts the field `args[0]` of `args[1]`. `has_time` tells whether a date stands for midnight.
fn field(ctx: &EvalCtx<'_>, args: &[Datum], has_time: bool) -> Result<Field> {
    use Unit::{Century, Decade, Epoch, IsoYear, Julian, Millennium, Year};
    let unit = datetime::unit(str_at(args, 0)).ok_or_else(|| unit_error(ctx, args, false))?;
    let time = timestamp_at(args, 1);
    let infinite = |is_positive: bool| {
        let is_monotonic =
            matches!(unit, Year | Decade | Century | Millennium | IsoYear | Julian | Epoch);
        Field::Infinite(is_monotonic.then_some(if is_positive {
            Decimal::PosInfinity
        } else {
            Decimal::NegInfinity
        }))
    };
    let field = match args.get(1) {
        Some(Datum::Interval(interval)) => interval_field(unit, *interval),
        Some(Datum::Time(micros)) if unit == Epoch => Some(Field::Scaled((*micros).into(), 6)),
        Some(Datum::Time(micros)) => time_field(unit, *micros),
        Some(Datum::TimeTz(micros, offset)) if unit == Epoch => {
            Some(Field::Scaled((micros - i64::from(*offset) * SECOND).into(), 6))
        }
        Some(Datum::TimeTz(micros, offset)) => {
            time_field(unit, *micros).or_else(|| zone_field(unit, *offset))
        }
        Some(Datum::Date(days @ (DATE_INFINITY | DATE_NEG_INFINITY))) => {
            (has_time || date_field(unit, 0).is_some()).then(|| infinite(*days > 0))
        }
        Some(Datum::Date(days)) if has_time => {
            SqlTimestamp::check_range(days_in_micros(*days))?;
            date_field(unit, (*days).into()).or_else(|| time_field(unit, 0))
        }
        Some(Datum::Date(days)) => date_field(unit, (*days).into()),
        _ if time.is_infinite() => Some(infinite(time.micros() > 0)),
        Some(Datum::TimestampTz(_)) => timestamp_field(
            unit,
            time.micros(),
            Some(datetime::offset_seconds(&ctx.env.format.zone, time.micros())),
        ),
        _ => timestamp_field(unit, time.micros(), None),
    };
    field.ok_or_else(|| unit_error(ctx, args, true))
}

fn scaled(micros: impl Into<BigInt>, scale: i64) -> Decimal {
    BigDecimal::new(micros.into(), scale).into()
}

fn extract(ctx: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    Ok(Datum::decimal(match field(ctx, args, !ctx.is_postgres())? {
        Field::Whole(value) => value.into(),
        Field::Scaled(micros, scale) => scaled(micros, scale),
        // Beyond 64 bits PostgreSQL divides numerics, which keeps fewer digits.
        Field::Epoch(micros) if ctx.is_postgres() && micros >= i128::from(i64::MAX) => {
            Decimal::from(micros).div(&SECOND.into())?.add(&scaled(0, 6))?
        }
        Field::Epoch(micros) => scaled(micros, 6),
        Field::Julian(day, 0) if !ctx.is_postgres() => day.into(),
        Field::Julian(day, time) => Decimal::from(time).div(&DAY.into())?.add(&day.into())?,
        Field::Infinite(value) => return Ok(value.map_or(Datum::Null, Datum::decimal)),
    }))
}

/// Returns the seconds since 1970 as PostgreSQL rounds them. Beyond 64 bits, it converts its own
/// count, which begins in 2000.
fn postgres_epoch(micros: i128) -> f64 {
    let start = if micros < i128::from(i64::MAX) { 0 } else { i64::from(PG_EPOCH_DAYS) * DAY };
    let since = i64::try_from(micros - i128::from(start)).unwrap_or(i64::MAX);
    (int_to_float(since) + int_to_float(start)) / 1e6
}

fn date_part(ctx: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    let is_of_day = matches!(args.get(1), Some(Datum::Time(_)));
    match args.get(1) {
        Some(Datum::Date(DATE_INFINITY | DATE_NEG_INFINITY)) => {}
        Some(Datum::Date(days)) => SqlTimestamp::check_range(days_in_micros(*days))?,
        // PostgreSQL adds the fields as floats, and so rounds after each.
        Some(Datum::Interval(it))
            if ctx.is_postgres() && datetime::unit(str_at(args, 0)) == Some(Unit::Epoch) =>
        {
            let [years, months, days] = [it.months / 12, it.months % 12, it.days].map(f64::from);
            let seconds = int_to_float(it.micros) / 1e6 + years * 31_557_600.0;
            return Ok(Datum::Float(seconds + months * 2_592_000.0 + days * 86_400.0));
        }
        _ => {}
    }
    Ok(Datum::Float(match field(ctx, args, true)? {
        Field::Whole(value) => int_to_float(value),
        // PostgreSQL adds the fraction to the whole seconds, which rounds twice.
        Field::Scaled(micros, scale)
            if ctx.is_postgres() && (!is_of_day || micros < MINUTE.into()) =>
        {
            let [whole, part] =
                [micros / 1_000_000, micros % 1_000_000].map(|it| Decimal::from(it).to_f64());
            if scale == 3 { whole * 1e3 + part / 1e3 } else { whole + part / 1e6 }
        }
        Field::Scaled(micros, scale) => scaled(micros, scale).to_f64(),
        Field::Epoch(micros) if ctx.is_postgres() => postgres_epoch(micros),
        Field::Epoch(micros) => scaled(micros, 6).to_f64(),
        Field::Julian(day, time) => int_to_float(day) + int_to_float(time) / 1e6 / 86_400.0,
        Field::Infinite(value) => {
            return Ok(value.map_or(Datum::Null, |it| Datum::Float(it.to_f64())));
        }
    }))
}

/// Returns the length of a unit that is no longer than an hour.
fn fixed_length(unit: Unit) -> Option<i64> {
    let lengths = [
        (Unit::Microsecond, 1),
        (Unit::Millisecond, 1000),
        (Unit::Second, SECOND),
        (Unit::Minute, MINUTE),
        (Unit::Hour, HOUR),
    ];
    lengths.into_iter().find(|it| it.0 == unit).map(|it| it.1)
}

/// Returns the days since 1970 at which the `unit` of a local time begins.
fn first_day(unit: Unit, local: i128) -> Option<i64> {
    let (date, days) = (Civil::from_micros(local), civil::div_rem(local, DAY).0);
    let period =
        |length: i64| days_from_civil((date.year - 1).div_euclid(length) * length + 1, 1, 1);
    Some(match unit {
        Unit::Day => days,
        Unit::Week => days - (date.weekday() + 6) % 7,
        Unit::Month => days_from_civil(date.year, date.month, 1),
        Unit::Quarter => days_from_civil(date.year, (date.month - 1) / 3 * 3 + 1, 1),
        Unit::Year => period(1),
        Unit::Decade => days_from_civil(date.year.div_euclid(10) * 10, 1, 1),
        Unit::Century => period(100),
        Unit::Millennium => period(1000),
        _ => return None,
    })
}

fn truncation_unit(args: &[Datum]) -> Result<Unit> {
    use Unit::{DayOfWeek, DayOfYear, Epoch, IsoDayOfWeek, IsoYear, Julian};
    let unit = datetime::unit(str_at(args, 0)).filter(|it| {
        !matches!(it, DayOfWeek | DayOfYear | Epoch | IsoDayOfWeek | IsoYear | Julian)
    });
    unit.ok_or_else(|| invalid(format!("unit \"{}\" not recognized", str_at(args, 0))))
}

fn truncate(ctx: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    let (time, has_zone) =
        (timestamp_at(args, 1), matches!(args.get(1), Some(Datum::TimestampTz(_))));
    let typed = if has_zone { Datum::TimestampTz } else { Datum::Timestamp };
    if time.is_infinite() {
        return Ok(typed(time));
    }
    let named = args.get(2).map(|it| zone(ctx, it, ZoneSyntax::AtTimeZone)).transpose()?;
    let zone = has_zone.then(|| named.as_ref().unwrap_or(&ctx.env.format.zone));
    let (unit, micros) = (truncation_unit(args)?, time.micros());
    let local = zone.map_or(micros, |it| datetime::utc_to_local(it, micros));
    // Units below a day keep the offset, even in an hour that daylight saving time repeats.
    if let Some(length) = fixed_length(unit) {
        let start = micros - i128::from(civil::div_rem(local, length).1);
        if ctx.has_postgres_ranges() {
            SqlTimestamp::check_range(start)?;
        }
        return Ok(typed(SqlTimestamp::unchecked(start)));
    }
    let unsupported =
        || SqlError::unsupported(format!("truncating to the unit \"{}\"", str_at(args, 0)));
    let start = i128::from(first_day(unit, local).ok_or_else(unsupported)?) * i128::from(DAY);
    SqlTimestamp::checked(zone.map_or(start, |it| datetime::local_to_utc(it, start))).map(typed)
}

fn truncate_interval(_: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    let (unit, it) = (truncation_unit(args)?, interval_at(args, 1));
    let months = |step: i32| Interval { months: it.months / step * step, ..Interval::default() };
    Ok(Datum::Interval(match unit {
        _ if let Some(length) = fixed_length(unit) => {
            Interval { micros: it.micros / length * length, ..it }
        }
        Unit::Day => Interval { micros: 0, ..it },
        Unit::Month => months(1),
        Unit::Quarter => months(3),
        Unit::Year => months(12),
        Unit::Decade => months(120),
        Unit::Century => months(1200),
        Unit::Millennium => months(12_000),
        _ => {
            return Err(SqlError::unsupported(format!(
                "truncating to the unit \"{}\"",
                str_at(args, 0)
            )));
        }
    }))
}

const fn extracting(args: &'static [Arg; 2]) -> Builtin {
    Builtin::new("extract", args, S::Numeric, extract).by_semantics()
}

const fn part_of(args: &'static [Arg; 2]) -> Builtin {
    Builtin::new("date_part", args, S::Float8, date_part).by_semantics()
}

pub(super) const TABLE: &[Builtin] = &[
    Builtin::new("date_trunc", &[TEXT, TS], S::Timestamp, truncate),
    Builtin::new("date_trunc", &[TEXT, TSTZ], S::TimestampTz, truncate).stable(),
    Builtin::added("date_trunc", &[TEXT, TSTZ, TEXT], S::TimestampTz, truncate)
        .by_semantics()
        .stable(),
    Builtin::added("date_trunc", &[TEXT, INTERVAL], S::Interval, truncate_interval),
    extracting(&[TEXT, TS]),
    extracting(&[TEXT, TSTZ]).stable(),
    extracting(&[TEXT, DATE]),
    extracting(&[TEXT, TIME]),
    extracting(&[TEXT, TIMETZ]).origin(Origin::Added),
    extracting(&[TEXT, INTERVAL]),
    part_of(&[TEXT, TS]),
    part_of(&[TEXT, TSTZ]).stable(),
    part_of(&[TEXT, DATE]),
    part_of(&[TEXT, TIME]),
    part_of(&[TEXT, TIMETZ]).origin(Origin::Added),
    part_of(&[TEXT, INTERVAL]),
];
