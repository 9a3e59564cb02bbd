//! The functions that read a clock.

use std::time::Duration;

use crdb_keys::Timestamp;
use crdb_value::cast::cast;
use crdb_value::civil::DAY;
use crdb_value::{Datum, Decimal, Result, SqlTimestamp, SqlType as S};

use super::arithmetic::out_of_range;
use crate::EvalCtx;
use crate::func::builtin::{Builtin, Origin};
use crate::func::to_char;

/// The staleness of `follower_read_timestamp()`, at which any replica can serve a read.
pub const FOLLOWER_READ_LAG: Duration = Duration::from_millis(4200);

/// Formats a timestamp as the decimal that AS OF SYSTEM TIME accepts.
fn logical_text(timestamp: Timestamp) -> String {
    format!("{}.{:010}", timestamp.wall_nanos, timestamp.logical)
}

fn transaction_now(ctx: &EvalCtx<'_>) -> SqlTimestamp {
    ctx.env.format.now_micros.into()
}

/// Implements `cluster_logical_timestamp()`: the transaction's read timestamp at the first call, or
/// the clock's time if it had none.
fn logical_now(ctx: &EvalCtx<'_>) -> Result<Datum> {
    let at = ctx.env.transaction_identity().timestamp;
    Ok(Datum::decimal(Decimal::parse(&logical_text(at))?))
}

fn follower_read_timestamp(ctx: &EvalCtx<'_>) -> SqlTimestamp {
    let lag = i64::try_from(FOLLOWER_READ_LAG.as_micros()).unwrap_or(0);
    (ctx.env.statement_micros - lag).into()
}

fn wall_now(ctx: &EvalCtx<'_>) -> SqlTimestamp {
    SqlTimestamp::unchecked((ctx.env.node.clock.wall_nanos() / 1000).into())
}

pub(super) const TABLE: &[Builtin] = &[
    Builtin::new("now", &[], S::TimestampTz, |c, _| Ok(Datum::TimestampTz(transaction_now(c))))
        .stable(),
    Builtin::new("current_timestamp", &[], S::TimestampTz, |c, _| {
        Ok(Datum::TimestampTz(transaction_now(c)))
    })
    .stable(),
    Builtin::new("transaction_timestamp", &[], S::TimestampTz, |c, _| {
        Ok(Datum::TimestampTz(transaction_now(c)))
    })
    .stable(),
    Builtin::new("statement_timestamp", &[], S::TimestampTz, |c, _| {
        Ok(Datum::TimestampTz(c.env.statement_micros.into()))
    })
    .stable(),
    Builtin::new("follower_read_timestamp", &[], S::TimestampTz, |c, _| {
        Ok(Datum::TimestampTz(follower_read_timestamp(c)))
    })
    .stable(),
    Builtin::new("cluster_logical_timestamp", &[], S::Numeric, |c, _| logical_now(c)).volatile(),
    Builtin::new("clock_timestamp", &[], S::TimestampTz, |c, _| {
        Ok(Datum::TimestampTz(wall_now(c)))
    })
    .volatile(),
    Builtin::new("current_date", &[], S::Date, |c, _| {
        let days = c.env.format.local_now().div_euclid(DAY);
        Ok(Datum::Date(i32::try_from(days).map_err(|_| out_of_range())?))
    })
    .stable(),
    Builtin::new("current_time", &[], S::Time, |c, _| {
        Ok(Datum::Time(c.env.format.local_now().rem_euclid(DAY)))
    })
    .stable()
    .origin(Origin::Cockroach),
    Builtin::added("current_time", &[], S::TimeTz, |c, _| {
        cast(&Datum::TimestampTz(transaction_now(c)), S::TimestampTz, S::TimeTz, &c.env.format)
    })
    .stable(),
    Builtin::new("localtime", &[], S::Time, |c, _| {
        Ok(Datum::Time(c.env.format.local_now().rem_euclid(DAY)))
    })
    .stable(),
    Builtin::new("localtimestamp", &[], S::Timestamp, |c, _| {
        Ok(Datum::Timestamp(c.env.format.local_now().into()))
    })
    .stable(),
    Builtin::added("timeofday", &[], S::Text, |c, _| {
        to_char::format_time(
            c,
            &[Datum::TimestampTz(wall_now(c)), Datum::text("Dy Mon DD HH24:MI:SS.US YYYY TZ")],
        )
    })
    .volatile(),
];
