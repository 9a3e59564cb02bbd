//! The sums and differences of times and intervals.

use crdb_value::cast::{cast, from_local, to_local};
use crdb_value::civil::{Civil, DAY, HOUR, SECOND};
use crdb_value::datetime::{
    DATE_INFINITY, DATE_NEG_INFINITY, TS_INFINITY, TS_NEG_INFINITY, offset_seconds,
};
use crdb_value::{Datum, Interval, Result, SqlError, SqlState, SqlType as S, civil};

use crate::EvalCtx;
use crate::func::builtin::t::{DATE, INTERVAL, TIME, TIMETZ, TS, TSTZ};
use crate::func::builtin::{Arg, Builtin, interval_at};

/// Returns the microseconds of a timestamp, a time or a date. Those of a far date saturate.
pub(in crate::func) fn micros_at(args: &[Datum], i: usize) -> i64 {
    match args.get(i) {
        Some(
            Datum::Timestamp(v) | Datum::TimestampTz(v) | Datum::Time(v) | Datum::TimeTz(v, _),
        ) => *v,
        Some(Datum::Date(d)) => i64::from(*d).saturating_mul(DAY),
        _ => 0,
    }
}

pub(in crate::func) fn out_of_range() -> SqlError {
    SqlError::new(SqlState::DATETIME_OVERFLOW, "timestamp out of range")
}

fn interval_overflow() -> SqlError {
    SqlError::new(SqlState::DATETIME_OVERFLOW, "interval out of range")
}

pub(in crate::func) fn is_infinite(micros: i64) -> bool {
    matches!(micros, TS_INFINITY | TS_NEG_INFINITY)
}

/// Returns a finite timestamp, unless it is out of range.
pub(in crate::func) fn checked(ctx: &EvalCtx<'_>, micros: impl Into<i128>) -> Result<i64> {
    ctx.env.format.timestamp(micros.into())
}

/// Returns the microseconds of a number of days.
pub(in crate::func) fn days_in_micros(days: i32) -> i128 {
    i128::from(days) * i128::from(DAY)
}

/// Adds an interval to a local timestamp: first months, then days, then microseconds.
fn add_interval(ctx: &EvalCtx<'_>, local: i64, interval: Interval) -> Result<i64> {
    if is_infinite(local) {
        return Ok(local);
    }
    let after_months = match interval.months {
        0 => local.into(),
        months => {
            let moved = Civil::from_micros(local).add_months(months.into());
            moved.ok_or_else(out_of_range)?.to_wide_micros()
        }
    };
    let after_days = after_months + days_in_micros(interval.days);
    for step in [after_months, after_days] {
        if i64::try_from(step).is_err() {
            return checked(ctx, step);
        }
    }
    checked(ctx, after_days + i128::from(interval.micros))
}

/// Adds an interval to a UTC timestamp. Months and days are added in the session's time zone.
pub(in crate::func) fn add_interval_tz(
    ctx: &EvalCtx<'_>,
    utc: i64,
    interval: Interval,
) -> Result<i64> {
    if is_infinite(utc) {
        return Ok(utc);
    }
    let mut moved = utc;
    let [months, days] = [(interval.months, 0), (0, interval.days)];
    for (months, days) in [months, days].into_iter().filter(|it| *it != (0, 0)) {
        let local = add_interval(
            ctx,
            to_local(moved, &ctx.env.format),
            Interval { months, days, micros: 0 },
        )?;
        moved = from_local(local, &ctx.env.format);
    }
    checked(ctx, i128::from(moved) + i128::from(interval.micros))
}

/// Returns `a - b` as an interval of days and microseconds.
pub(in crate::func) fn difference(ctx: &EvalCtx<'_>, a: i64, b: i64) -> Result<Interval> {
    if is_infinite(a) || is_infinite(b) {
        let message = "cannot subtract infinite timestamps";
        return Err(SqlError::new(SqlState::DATETIME_OVERFLOW, message));
    }
    let overflow = || ctx.overflow_error("a difference of over 292,277 years", out_of_range());
    let diff = a.checked_sub(b).ok_or_else(overflow)?;
    let days = i32::try_from(diff / DAY).map_err(|_| out_of_range())?;
    Ok(Interval { months: 0, days, micros: diff % DAY })
}

/// Splits an operand of `age`, in the zone `east` seconds from UTC. PostgreSQL 15 reads `infinity`
/// as 294277-01-09 04:00:54.775807, so that its age exceeds any other, and refuses `-infinity`.
fn age_fields(ctx: &EvalCtx<'_>, micros: i64, east: i32) -> Result<Civil> {
    let shift = i64::from(east) * SECOND;
    match micros {
        TS_INFINITY if ctx.is_postgres() => {
            let time = 4 * HOUR + 54_775_807 + shift;
            let day = u32::try_from(9 + time.div_euclid(DAY)).map_err(|_| out_of_range())?;
            Ok(Civil { year: 294_277, month: 1, day, micros: time.rem_euclid(DAY) })
        }
        TS_INFINITY | TS_NEG_INFINITY => Err(out_of_range()),
        _ => Ok(Civil::from_micros(micros.saturating_add(shift))),
    }
}

/// Subtracts two times field by field. `east` returns the offset of their zone at an instant.
fn age(ctx: &EvalCtx<'_>, a: i64, b: i64, east: impl Fn(i64) -> i32) -> Result<Datum> {
    let (later, earlier, sign) = if a >= b { (a, b, 1) } else { (b, a, -1) };
    let (l, e) = (age_fields(ctx, later, east(later))?, age_fields(ctx, earlier, east(earlier))?);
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

fn zoned_age(ctx: &EvalCtx<'_>, a: i64, b: i64) -> Result<Datum> {
    age(ctx, a, b, |utc| offset_seconds(&ctx.env.format.zone, utc))
}

fn midnight(ctx: &EvalCtx<'_>) -> i64 {
    ctx.env.format.local_now().div_euclid(DAY) * DAY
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

fn date_bin(ctx: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    let (stride, time, origin) = (interval_at(args, 0), micros_at(args, 1), micros_at(args, 2));
    let overflow = |message| Err(SqlError::new(SqlState::DATETIME_OVERFLOW, message));
    let binned = match i64::try_from(stride.total_micros()) {
        _ if is_infinite(time) => time,
        _ if is_infinite(origin) => return overflow("origin out of range"),
        _ if stride.months != 0 => {
            return Err(SqlError::unsupported(
                "binning timestamps into intervals of months or years",
            ));
        }
        Ok(..=0) => return overflow("stride must be greater than zero"),
        stride => {
            let (stride, since) =
                stride.ok().zip(time.checked_sub(origin)).ok_or_else(interval_overflow)?;
            checked(ctx, i128::from(time) - i128::from(since.rem_euclid(stride)))?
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
        Datum::Timestamp(t) => Datum::Timestamp(add_interval(ctx, *t, interval)?),
        Datum::TimestampTz(t) => Datum::TimestampTz(add_interval_tz(ctx, *t, interval)?),
        Datum::Time(t) => Datum::Time(of_day(*t)),
        Datum::TimeTz(t, offset) => Datum::TimeTz(of_day(*t), *offset),
        Datum::Date(_) => {
            plus(ctx, &cast(time, S::Date, S::Timestamp, &ctx.env.format)?, interval)?
        }
        _ => Datum::Null,
    })
}

/// Adds a time of day to a date. The result has a zone if the time has one.
pub(in crate::func) fn on_date(ctx: &EvalCtx<'_>, date: &Datum, time: &Datum) -> Result<Datum> {
    let at = |micros: i64| match date {
        Datum::Date(DATE_INFINITY) => Ok(TS_INFINITY),
        Datum::Date(DATE_NEG_INFINITY) => Ok(TS_NEG_INFINITY),
        Datum::Date(days) => checked(ctx, days_in_micros(*days) + i128::from(micros)),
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
        zoned_age(c, micros_at(a, 0), micros_at(a, 1))
    })
    .by_semantics()
    .stable(),
    Builtin::new("age", &[TS; 2], S::Interval, |c, a| {
        age(c, micros_at(a, 0), micros_at(a, 1), |_| 0)
    })
    .by_semantics(),
    Builtin::new("age", &[TSTZ], S::Interval, |c, a| {
        zoned_age(c, from_local(midnight(c), &c.env.format), micros_at(a, 0))
    })
    .by_semantics()
    .stable(),
    Builtin::added("age", &[TS], S::Interval, |c, a| age(c, midnight(c), micros_at(a, 0), |_| 0))
        .by_semantics()
        .stable(),
    Builtin::added("date_bin", &[INTERVAL, TS, TS], S::Timestamp, date_bin),
    Builtin::added("date_bin", &[INTERVAL, TSTZ, TSTZ], S::TimestampTz, date_bin),
    Builtin::new("isfinite", &[TSTZ], S::Bool, |_, a| {
        Ok(Datum::Bool(!is_infinite(micros_at(a, 0))))
    }),
    Builtin::added("isfinite", &[TS], S::Bool, |_, a| {
        Ok(Datum::Bool(!is_infinite(micros_at(a, 0))))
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
    Builtin::added("+", &[TIME, DATE], S::Timestamp, |c, a| date_and_time(c, a, 1)),
    Builtin::added("+", &[TIMETZ, DATE], S::TimestampTz, |c, a| date_and_time(c, a, 1)),
    Builtin::added("+", &[DATE, TIMETZ], S::TimestampTz, |c, a| date_and_time(c, a, 0)),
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
fn date_and_time(ctx: &EvalCtx<'_>, args: &[Datum], at: usize) -> Result<Datum> {
    args.get(at)
        .zip(args.get(1 - at))
        .map_or(Ok(Datum::Null), |(date, time)| on_date(ctx, date, time))
}
