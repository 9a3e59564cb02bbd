//! The sums and differences of times and intervals.

use crdb_value::cast::{cast, from_local};
use crdb_value::civil::{Civil, DAY, PG_EPOCH_DAYS, SECOND};
use crdb_value::datetime::{self, DATE_INFINITY, DATE_NEG_INFINITY};
use crdb_value::{Datum, Interval, Result, SqlError, SqlState, SqlTimestamp, SqlType as S, civil};
use jiff::tz::TimeZone;

use crate::EvalCtx;
use crate::func::builtin::t::{DATE, INTERVAL, TIME, TIMETZ, TS, TSTZ};
use crate::func::builtin::{Arg, Builtin, interval_at};

/// Returns a timestamp argument, or 1970-01-01 for a value of another type.
pub(in crate::func) fn timestamp_at(args: &[Datum], i: usize) -> SqlTimestamp {
    match args.get(i) {
        Some(Datum::Timestamp(time) | Datum::TimestampTz(time)) => *time,
        _ => SqlTimestamp::unchecked(0),
    }
}

pub(in crate::func) fn out_of_range() -> SqlError {
    SqlError::new(SqlState::DATETIME_OVERFLOW, "timestamp out of range")
}

fn interval_overflow() -> SqlError {
    SqlError::new(SqlState::DATETIME_OVERFLOW, "interval out of range")
}

/// Returns the microseconds of a number of days.
pub(in crate::func) fn days_in_micros(days: i32) -> i128 {
    i128::from(days) * i128::from(DAY)
}

/// Adds an interval to a timestamp: first months, then days, then microseconds. With a zone, the
/// timestamp is in UTC, and months and days are added to its local time.
fn add_interval(
    ctx: &EvalCtx<'_>,
    (time, zone): (SqlTimestamp, Option<&TimeZone>),
    interval: Interval,
) -> Result<SqlTimestamp> {
    if time.is_infinite() {
        return Ok(time);
    }
    let mut moved = time.micros();
    let steps = [(interval.months, 0), (0, interval.days)];
    for (months, days) in steps.into_iter().filter(|it| *it != (0, 0)) {
        let mut local = zone.map_or(moved, |it| datetime::utc_to_local(it, moved));
        if months != 0 {
            let date = Civil::from_micros(local).add_months(months.into());
            local = date.ok_or_else(out_of_range)?.to_micros();
        }
        local += days_in_micros(days);
        moved = zone.map_or(local, |it| datetime::local_to_utc(it, local));
        if ctx.has_postgres_ranges() {
            SqlTimestamp::check_range(moved)?;
        }
    }
    SqlTimestamp::checked(moved + i128::from(interval.micros))
}

/// Returns `a - b` as an interval of days and microseconds.
pub(in crate::func) fn difference(
    ctx: &EvalCtx<'_>,
    a: SqlTimestamp,
    b: SqlTimestamp,
) -> Result<Interval> {
    if a.is_infinite() || b.is_infinite() {
        let message = "cannot subtract infinite timestamps";
        return Err(SqlError::new(SqlState::DATETIME_OVERFLOW, message));
    }
    let overflow = |_| ctx.overflow_error("a difference of over 292,277 years", out_of_range());
    let diff = i64::try_from(a.micros() - b.micros()).map_err(overflow)?;
    let days = i32::try_from(diff / DAY).map_err(|_| out_of_range())?;
    Ok(Interval { months: 0, days, micros: diff % DAY })
}

/// Splits an operand of `age`, in a zone with the offsets `east`. PostgreSQL 15 reads `infinity`
/// as 294277-01-09 04:00:54.775807, so that its age exceeds any other, and refuses `-infinity`.
fn age_fields(ctx: &EvalCtx<'_>, time: SqlTimestamp, east: impl Fn(i128) -> i32) -> Result<Civil> {
    let utc = match time {
        SqlTimestamp::INFINITY if ctx.is_postgres() => {
            i128::from(i64::MAX) + days_in_micros(PG_EPOCH_DAYS)
        }
        _ if time.is_infinite() => return Err(out_of_range()),
        _ => time.micros(),
    };
    Ok(Civil::from_micros(utc + i128::from(i64::from(east(utc)) * SECOND)))
}

/// Subtracts two times field by field. `east` returns the offset of their zone at an instant.
fn age(
    ctx: &EvalCtx<'_>,
    a: SqlTimestamp,
    b: SqlTimestamp,
    east: impl Fn(i128) -> i32,
) -> Result<Datum> {
    let (later, earlier, sign) = if a >= b { (a, b, 1) } else { (b, a, -1) };
    let (l, e) = (age_fields(ctx, later, &east)?, age_fields(ctx, earlier, &east)?);
    let mut months = (l.year - e.year) * 12 + i64::from(l.month) - i64::from(e.month);
    let mut days = i64::from(l.day) - i64::from(e.day);
    let mut micros = l.micros - e.micros;
    if micros < 0 {
        micros += DAY;
        days -= 1;
    }
    if days < 0 {
        months -= 1;
        days += i64::from(civil::days_in_month(e.year, e.month));
    }
    interval(months * sign, days * sign, micros * sign)
}

fn zoned_age(ctx: &EvalCtx<'_>, a: SqlTimestamp, b: SqlTimestamp) -> Result<Datum> {
    age(ctx, a, b, |utc| datetime::offset_seconds(&ctx.env.format.zone, utc))
}

fn midnight(ctx: &EvalCtx<'_>) -> SqlTimestamp {
    (ctx.env.format.local_now().div_euclid(DAY) * DAY).into()
}

pub(super) fn interval(months: i64, days: i64, micros: i64) -> Result<Datum> {
    let (Ok(months), Ok(days)) = (months.try_into(), days.try_into()) else {
        return Err(interval_overflow());
    };
    Ok(Datum::Interval(Interval { months, days, micros }))
}

/// Carries `small` into `large`, of which one has `size` of the former, so that both have one sign.
fn carry(large: i64, small: i64, size: i64) -> (i64, i64) {
    match (large + small / size, small % size) {
        (large, small) if large > 0 && small < 0 => (large - 1, small + size),
        (large, small) if large < 0 && small > 0 => (large + 1, small - size),
        same => same,
    }
}

fn justify_interval(_: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    let (total, day) = (interval_at(args, 0).total_micros(), i128::from(DAY));
    let part = |value: i128| i64::try_from(value).unwrap_or(i64::MAX);
    interval(part(total / day / 30), part(total / day % 30), part(total % day))
}

fn date_bin(_: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    let (stride, time, origin) =
        (interval_at(args, 0), timestamp_at(args, 1), timestamp_at(args, 2));
    let overflow = |message| Err(SqlError::new(SqlState::DATETIME_OVERFLOW, message));
    let binned = match i64::try_from(stride.total_micros()) {
        _ if time.is_infinite() => time,
        _ if origin.is_infinite() => return overflow("origin out of range"),
        _ if stride.months != 0 => {
            return Err(SqlError::unsupported(
                "binning timestamps into intervals of months or years",
            ));
        }
        Ok(..=0) => return overflow("stride must be greater than zero"),
        stride => {
            let since = i64::try_from(time.micros() - origin.micros());
            let (stride, since) = stride.ok().zip(since.ok()).ok_or_else(interval_overflow)?;
            SqlTimestamp::checked(time.micros() - i128::from(since.rem_euclid(stride)))?
        }
    };
    Ok(if let Some(Datum::Timestamp(_)) = args.get(1) {
        Datum::Timestamp(binned)
    } else {
        Datum::TimestampTz(binned)
    })
}

/// Adds an interval to any time.
pub(in crate::func) fn plus(ctx: &EvalCtx<'_>, time: &Datum, interval: Interval) -> Result<Datum> {
    let of_day = |time: i64| (time + interval.micros % DAY).rem_euclid(DAY);
    Ok(match time {
        Datum::Timestamp(t) => Datum::Timestamp(add_interval(ctx, (*t, None), interval)?),
        Datum::TimestampTz(t) => {
            Datum::TimestampTz(add_interval(ctx, (*t, Some(&ctx.env.format.zone)), interval)?)
        }
        Datum::Time(t) => Datum::Time(of_day(*t)),
        Datum::TimeTz(t, offset) => Datum::TimeTz(of_day(*t), *offset),
        Datum::Date(_) => {
            plus(ctx, &cast(time, S::Date, S::Timestamp, &ctx.env.format)?, interval)?
        }
        _ => Datum::Null,
    })
}

/// Adds a time of day to a date. The result has a zone if the time has one.
pub(in crate::func) fn on_date(date: &Datum, time: &Datum) -> Result<Datum> {
    let at = |micros: i64| match date {
        Datum::Date(DATE_INFINITY) => Ok(SqlTimestamp::INFINITY),
        Datum::Date(DATE_NEG_INFINITY) => Ok(SqlTimestamp::NEG_INFINITY),
        Datum::Date(days) => SqlTimestamp::checked(days_in_micros(*days) + i128::from(micros)),
        _ => Err(out_of_range()),
    };
    match time {
        Datum::TimeTz(time, offset) => {
            at(time - i64::from(*offset) * SECOND).map(Datum::TimestampTz)
        }
        Datum::Time(time) => at(*time).map(Datum::Timestamp),
        _ => Ok(Datum::Null),
    }
}

/// Implements OVERLAPS. A period is two times in any order, or a time and an interval.
fn overlaps(ctx: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    let period = |pair: &[Datum; 2]| -> Result<_> {
        let [start, end] = pair.clone();
        let end = if let Datum::Interval(length) = end { plus(ctx, &start, length)? } else { end };
        // A known end stands in for an unknown start.
        Ok(if start.is_null() || !end.is_null() && end < start {
            (end, start)
        } else {
            (start, end)
        })
    };
    let [first, second] = args.as_chunks().0 else { return Ok(Datum::Null) };
    let (a, b): ((Datum, Datum), (Datum, Datum)) = (period(first)?, period(second)?);
    let ((start, end), (later, later_end)) = if a.0 <= b.0 { (a, b) } else { (b, a) };
    Ok(match (end.is_null(), later_end.is_null()) {
        _ if start.is_null() => Datum::Null,
        (false, _) if start < later && later < end => Datum::Bool(true),
        (false, false) => Datum::Bool(start == later),
        _ => Datum::Null,
    })
}

const fn overlapping(args: &'static [Arg; 4]) -> Builtin {
    Builtin::added("overlaps", args, S::Bool, overlaps).non_strict()
}

pub(super) const TABLE: &[Builtin] = &[
    Builtin::new("age", &[TSTZ; 2], S::Interval, |c, a| {
        zoned_age(c, timestamp_at(a, 0), timestamp_at(a, 1))
    })
    .by_semantics()
    .stable(),
    Builtin::new("age", &[TS; 2], S::Interval, |c, a| {
        age(c, timestamp_at(a, 0), timestamp_at(a, 1), |_| 0)
    })
    .by_semantics(),
    Builtin::new("age", &[TSTZ], S::Interval, |c, a| {
        zoned_age(c, from_local(midnight(c), &c.env.format), timestamp_at(a, 0))
    })
    .by_semantics()
    .stable(),
    Builtin::added("age", &[TS], S::Interval, |c, a| {
        age(c, midnight(c), timestamp_at(a, 0), |_| 0)
    })
    .by_semantics()
    .stable(),
    Builtin::added("date_bin", &[INTERVAL, TS, TS], S::Timestamp, date_bin),
    Builtin::added("date_bin", &[INTERVAL, TSTZ, TSTZ], S::TimestampTz, date_bin),
    Builtin::new("isfinite", &[TSTZ], S::Bool, |_, a| {
        Ok(Datum::Bool(!timestamp_at(a, 0).is_infinite()))
    }),
    Builtin::added("isfinite", &[TS], S::Bool, |_, a| {
        Ok(Datum::Bool(!timestamp_at(a, 0).is_infinite()))
    }),
    Builtin::added("isfinite", &[DATE], S::Bool, |_, a| {
        Ok(Datum::Bool(!matches!(a, [Datum::Date(DATE_INFINITY | DATE_NEG_INFINITY)])))
    }),
    Builtin::added("isfinite", &[INTERVAL], S::Bool, |_, _| Ok(Datum::Bool(true))),
    Builtin::new("justify_days", &[INTERVAL], S::Interval, |_, a| {
        let Interval { months, days, micros } = interval_at(a, 0);
        let (months, days) = carry(months.into(), days.into(), 30);
        interval(months, days, micros)
    }),
    Builtin::new("justify_hours", &[INTERVAL], S::Interval, |_, a| {
        let Interval { months, days, micros } = interval_at(a, 0);
        let (days, micros) = carry(days.into(), micros, DAY);
        interval(months.into(), days, micros)
    }),
    Builtin::added("justify_interval", &[INTERVAL], S::Interval, justify_interval),
    overlapping(&[TIME, TIME, TIME, TIME]),
    overlapping(&[TIME, TIME, TIME, INTERVAL]),
    overlapping(&[TIME, INTERVAL, TIME, TIME]),
    overlapping(&[TIME, INTERVAL, TIME, INTERVAL]),
    overlapping(&[TS, TS, TS, TS]),
    overlapping(&[TS, TS, TS, INTERVAL]),
    overlapping(&[TS, INTERVAL, TS, TS]),
    overlapping(&[TS, INTERVAL, TS, INTERVAL]),
    overlapping(&[TSTZ, TSTZ, TSTZ, TSTZ]),
    overlapping(&[TSTZ, TSTZ, TSTZ, INTERVAL]).stable(),
    overlapping(&[TSTZ, INTERVAL, TSTZ, TSTZ]).stable(),
    overlapping(&[TSTZ, INTERVAL, TSTZ, INTERVAL]).stable(),
    overlapping(&[TIMETZ; 4]),
];

pub(in crate::func) const OPERATORS: &[Builtin] = &[
    Builtin::added("+", &[TIME, DATE], S::Timestamp, |_, a| date_and_time(a, 1)),
    Builtin::added("+", &[TIMETZ, DATE], S::TimestampTz, |_, a| date_and_time(a, 1)),
    Builtin::added("+", &[DATE, TIMETZ], S::TimestampTz, |_, a| date_and_time(a, 0)),
    Builtin::added("+", &[TIMETZ, INTERVAL], S::TimeTz, |c, a| {
        plus(c, a.first().unwrap_or(&Datum::Null), interval_at(a, 1))
    }),
    Builtin::added("+", &[INTERVAL, TIMETZ], S::TimeTz, |c, a| {
        plus(c, a.last().unwrap_or(&Datum::Null), interval_at(a, 0))
    }),
    Builtin::added("-", &[TIMETZ, INTERVAL], S::TimeTz, |c, a| {
        let back = Interval { micros: -(interval_at(a, 1).micros % DAY), ..Interval::default() };
        plus(c, a.first().unwrap_or(&Datum::Null), back)
    }),
];

/// Applies [`on_date`] to two arguments, of which the date is at `at`.
fn date_and_time(args: &[Datum], at: usize) -> Result<Datum> {
    args.get(at).zip(args.get(1 - at)).map_or(Ok(Datum::Null), |(date, time)| on_date(date, time))
}
