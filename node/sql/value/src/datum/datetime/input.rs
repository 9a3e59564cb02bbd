//! The input functions of DATE, TIME, TIMETZ, TIMESTAMP and TIMESTAMPTZ.

use jiff::tz::TimeZone;

use super::context::DateTimeContext;
use super::decoder::{Decoded, decode_time, decode_timestamp};
use super::error::{InputResult, with_extensions};
use super::iso;
use super::keyword::Special;
use super::lexer::{LexerOptions, Token, tokenize};
use super::range::{DATE_INFINITY, DATE_NEG_INFINITY, date_from_civil, micros_from_civil};
use super::timestamp::SqlTimestamp;
use super::zone::{Zone, offset_at_civil, offset_seconds};
use crate::datum::civil::{Civil, SECOND};
use crate::error::{Result, SqlError, SqlState};

/// PostgreSQL's limit on the length of the tokens of a date or a time.
const MAX_DATE_OR_TIME_BYTES: usize = 128;
/// PostgreSQL's limit on the length of the tokens of a timestamp.
const MAX_TIMESTAMP_BYTES: usize = 152;

/// Reads a DATE as days since 1970-01-01. A time and a zone are checked and ignored.
pub fn parse_date(text: &str, context: &DateTimeContext) -> Result<i32> {
    let local = match iso::parse(text) {
        Some((local, _)) => local,
        None => match decode(text, MAX_DATE_OR_TIME_BYTES, context, decode_timestamp)
            .map_err(|error| error.report("date", text))?
        {
            Decoded::Special(Special::Epoch) => return Ok(0),
            Decoded::Special(Special::Infinity) => return Ok(DATE_INFINITY),
            Decoded::Special(Special::NegInfinity) => return Ok(DATE_NEG_INFINITY),
            Decoded::Local(local, _) => local,
        },
    };
    date_from_civil(local).ok_or_else(|| out_of_range("date", text))
}

/// Reads a TIME as microseconds since midnight. A date and a zone are checked and ignored.
pub(crate) fn parse_time(text: &str, context: &DateTimeContext) -> Result<i64> {
    let (local, _) = decode(text, MAX_DATE_OR_TIME_BYTES, context, decode_time)
        .map_err(|error| error.report("time", text))?;
    Ok(local.micros)
}

/// Reads a TIMETZ as microseconds since midnight and seconds east of UTC.
pub fn parse_time_with_zone(
    text: &str,
    context: &DateTimeContext,
    session_zone: &TimeZone,
) -> Result<(i64, i32)> {
    let (local, zone) = decode(text, MAX_DATE_OR_TIME_BYTES, context, decode_time)
        .map_err(|error| error.report("time with time zone", text))?;
    Ok((local.micros, offset(local, zone, session_zone)))
}

/// Reads a TIMESTAMP (zone ignored) or TIMESTAMPTZ (zone applied, the session's if none is given).
pub fn parse_timestamp(
    text: &str,
    zone: Option<&TimeZone>,
    context: &DateTimeContext,
) -> Result<SqlTimestamp> {
    let (local, given_zone) = match iso::parse(text) {
        Some((local, east)) => (local, east.map(Zone::Fixed)),
        None => match decode_in_zone(text, zone, context)? {
            Decoded::Special(Special::Epoch) => return Ok(SqlTimestamp::unchecked(0)),
            Decoded::Special(Special::Infinity) => return Ok(SqlTimestamp::INFINITY),
            Decoded::Special(Special::NegInfinity) => return Ok(SqlTimestamp::NEG_INFINITY),
            Decoded::Local(local, given_zone) => (local, given_zone),
        },
    };
    let east = zone.map_or(0, |session_zone| offset(local, given_zone, session_zone));
    let micros = micros_from_civil(local, east);
    SqlTimestamp::check_range(micros).map_err(|_| out_of_range("timestamp", text))?;
    SqlTimestamp::unchecked(micros).unless_reserved()
}

/// Decodes a timestamp. With a zone, `now` is exactly `utc_now`, whatever `local_now` is.
fn decode_in_zone(
    text: &str,
    zone: Option<&TimeZone>,
    context: &DateTimeContext,
) -> Result<Decoded> {
    let mut context = *context;
    if let Some(zone) = zone {
        let east = i64::from(offset_seconds(zone, context.utc_now));
        context.local_now = context.utc_now.saturating_add(east * SECOND);
    }
    let type_name = if zone.is_some() { "timestamp with time zone" } else { "timestamp" };
    decode(text, MAX_TIMESTAMP_BYTES, &context, decode_timestamp)
        .map_err(|error| error.report(type_name, text))
}

fn decode<T>(
    text: &str,
    max_bytes: usize,
    context: &DateTimeContext,
    decoder: fn(&[Token<'_>], &DateTimeContext, bool) -> InputResult<T>,
) -> InputResult<T> {
    let text = text.to_ascii_lowercase();
    with_extensions(context.strict, |extended| {
        let tokens = tokenize(&text, LexerOptions { max_bytes, is_interval: false, extended })?;
        decoder(&tokens, context, extended)
    })
}

fn offset(local: Civil, given_zone: Option<Zone>, session_zone: &TimeZone) -> i32 {
    given_zone.map_or_else(|| offset_at_civil(session_zone, local), |zone| zone.offset_at(local))
}

fn out_of_range(type_name: &str, text: &str) -> SqlError {
    SqlError::new(SqlState::DATETIME_OVERFLOW, format!("{type_name} out of range: \"{text}\""))
}
