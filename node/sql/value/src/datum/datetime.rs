//! Text forms of DATE, TIME, TIMESTAMP and TIMESTAMPTZ.

use std::fmt::Write as _;

use jiff::Timestamp as JiffTimestamp;
use jiff::tz::{Offset, TimeZone};

use super::civil::{self, Civil, DAY, HOUR, MINUTE, SECOND};
use super::interval::write_fraction;
use crate::error::{Result, SqlError, SqlState};

/// The DATE value `infinity`.
pub const DATE_INFINITY: i32 = i32::MAX;
/// The DATE value `-infinity`.
pub const DATE_NEG_INFINITY: i32 = i32::MIN;
/// The timestamp value `infinity`.
pub const TS_INFINITY: i64 = i64::MAX;
/// The timestamp value `-infinity`.
pub const TS_NEG_INFINITY: i64 = i64::MIN;

/// The order of month, day and year in ambiguous dates, as set by `DateStyle`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum DateOrder {
    #[default]
    /// January 2, 2003 is `1/2/03`.
    Mdy,
    /// January 2, 2003 is `2/1/03`.
    Dmy,
    /// January 2, 2003 is `03/1/2`.
    Ymd,
}

/// The session state that parsing a date or time depends on.
#[derive(Clone, Copy, Debug, Default)]
pub struct DateTimeContext {
    /// The field order for ambiguous dates such as `1/2/2003`.
    pub order: DateOrder,
    /// The value of `now`, in microseconds since 1970-01-01 UTC.
    pub utc_now: i64,
    /// The value of `now` as local time.
    pub local_now: i64,
}

const MONTHS: [&str; 12] =
    ["jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec"];

/// Returns a zone's offset from UTC at an instant, in seconds.
pub fn offset_seconds(zone: &TimeZone, utc_micros: i64) -> i32 {
    zone.to_offset(instant(utc_micros)).seconds()
}

/// Returns the nearest instant that the time zone library supports.
fn instant(utc_micros: i64) -> JiffTimestamp {
    let seconds = utc_micros.div_euclid(SECOND).clamp(-377_000_000_000, 253_000_000_000);
    JiffTimestamp::from_second(seconds).unwrap_or_default()
}

/// Converts a local time in a zone to UTC. As in PostgreSQL, a time that a clock change repeats
/// takes the offset after the change, and a skipped time takes the offset before it.
pub fn local_to_utc(zone: &TimeZone, local_micros: i64) -> i64 {
    let offset = |at| i64::from(offset_seconds(zone, at)) * SECOND;
    let after = offset(local_micros.saturating_add(DAY));
    let utc = local_micros.saturating_sub(after);
    if offset(utc) == after {
        utc
    } else {
        local_micros.saturating_sub(offset(local_micros.saturating_sub(DAY)))
    }
}

/// Parses the zone of a setting. As in POSIX, a positive offset is west of UTC:
/// `+01:00` and `UTC+1` are an hour behind it.
pub fn parse_zone(text: &str) -> Option<TimeZone> {
    let text = text.trim();
    if ["utc", "z", "zulu", "gmt", "default", "local"]
        .iter()
        .any(|it| text.eq_ignore_ascii_case(it))
    {
        return Some(TimeZone::UTC);
    }
    match parse_offset(text) {
        Some(west) => fixed_zone(-i64::from(west)),
        None => TimeZone::get(text).or_else(|_| TimeZone::posix(text)).ok(),
    }
}

/// Parses the zone suffix of a literal. As in ISO 8601, a positive offset is east of UTC.
fn literal_zone(text: &str) -> Option<TimeZone> {
    parse_offset(text)
        .map_or_else(|| parse_zone_or_abbreviation(text), |east| fixed_zone(east.into()))
}

/// The abbreviations that are not names of zones, with their minutes east of UTC. One that is used
/// in several places has the meaning that PostgreSQL gives it.
#[rustfmt::skip]
const ABBREVIATIONS: &[(&str, i64)] = &[
    ("ACDT", 630), ("ACST", 570), ("ADT", -180), ("AEDT", 660), ("AEST", 600), ("AKDT", -480),
    ("AKST", -540), ("AST", -240), ("AWST", 480), ("BRST", -120), ("BRT", -180), ("BST", 60),
    ("CDT", -300), ("CEST", 120), ("CST", -360), ("EAT", 180), ("EDT", -240), ("EEST", 180),
    ("HKT", 480), ("IDT", 180), ("IST", 120), ("JST", 540), ("KST", 540), ("MDT", -360),
    ("MSK", 180), ("NDT", -150), ("NST", -210), ("NZDT", 780), ("NZST", 720), ("PDT", -420),
    ("PHT", 480), ("PKT", 300), ("PST", -480), ("SAST", 120), ("SGT", 480), ("WAT", 60),
];

/// Whether a word is an abbreviation, such as `PST`, and not the name of a zone.
pub fn is_zone_abbreviation(word: &str) -> bool {
    ABBREVIATIONS.iter().any(|(name, _)| name.eq_ignore_ascii_case(word.trim()))
}

/// Like [`parse_zone`], for literals and AT TIME ZONE, which also take abbreviations such as `PST`.
pub fn parse_zone_or_abbreviation(text: &str) -> Option<TimeZone> {
    let known = ABBREVIATIONS.iter().find(|(name, _)| name.eq_ignore_ascii_case(text.trim()));
    known.map_or_else(|| parse_zone(text), |(_, minutes)| fixed_zone(minutes * 60))
}

/// Returns the fixed zone `seconds` east of UTC, or `None` beyond 26 hours.
pub fn fixed_zone(seconds: i64) -> Option<TimeZone> {
    Offset::from_seconds(seconds.try_into().ok()?).ok().map(TimeZone::fixed)
}

/// Returns a zone's abbreviation at an instant, such as `CST`.
pub fn zone_abbreviation(zone: &TimeZone, utc_micros: i64) -> String {
    zone.to_offset_info(instant(utc_micros)).abbreviation().to_owned()
}

/// Formats an offset as `+02` or `-03:30`.
pub fn offset_text(seconds: i32) -> String {
    let (sign, size) = (if seconds < 0 { '-' } else { '+' }, seconds.unsigned_abs());
    let text = format!("{sign}{:02}:{:02}:{:02}", size / 3600, size / 60 % 60, size % 60);
    text.trim_end_matches(":00").to_owned()
}

/// Parses `+02`, `-05:30`, `+0530` or `+05:30:15` as seconds east of UTC.
fn parse_offset(text: &str) -> Option<i32> {
    let (sign, body) = match text.strip_prefix('-') {
        Some(rest) => (-1, rest),
        None => (1, text.strip_prefix('+')?),
    };
    let (hours, minutes, seconds) = if body.contains(':') {
        let mut parts = body.split(':');
        let hours = parts.next()?.parse::<i32>().ok()?;
        let minutes = parts.next()?.parse::<i32>().ok()?;
        let seconds = parts.next().map_or(Some(0), |s| s.parse::<i32>().ok())?;
        (hours, minutes, seconds)
    } else if body.len() > 2 {
        let (h, m) = body.split_at_checked(body.len() - 2)?;
        (h.parse().ok()?, m.parse().ok()?, 0)
    } else {
        (body.parse().ok()?, 0, 0)
    };
    if !(0..=15).contains(&hours) || !(0..60).contains(&minutes) || !(0..60).contains(&seconds) {
        return None;
    }
    Some(sign * (hours * 3600 + minutes * 60 + seconds))
}

fn invalid(ty: &str, text: &str) -> SqlError {
    SqlError::new(
        SqlState::INVALID_DATETIME,
        format!("invalid input syntax for type {ty}: \"{text}\""),
    )
}

fn out_of_range(text: &str) -> SqlError {
    SqlError::new(
        SqlState::DATETIME_OVERFLOW,
        format!("date/time field value out of range: \"{text}\""),
    )
}

/// The fields of a parsed date and time.
#[derive(Default)]
struct DateTimeFields {
    /// The year as written, the month and the day.
    date: Option<(i64, u32, u32)>,
    bc: bool,
    micros: Option<i64>,
    zone: Option<TimeZone>,
}

/// Parses `hh:mm[:ss[.ffffff]]` as microseconds since midnight.
fn parse_clock(text: &str) -> Option<i64> {
    let mut parts = text.split(':');
    let hour: i64 = parts.next()?.parse::<u32>().ok()?.into();
    let minute: i64 = parts.next()?.parse::<u32>().ok()?.into();
    let (second, fraction) = match parts.next() {
        None => (0, 0),
        Some(s) => {
            let (whole, frac) = s.split_once('.').unwrap_or((s, ""));
            (i64::from(whole.parse::<u32>().ok()?), parse_fraction(frac)?)
        }
    };
    if parts.next().is_some() || hour > 24 || minute > 59 || second > 60 {
        return None;
    }
    let micros = hour * HOUR + minute * MINUTE + second * SECOND + fraction;
    (micros <= DAY).then_some(micros)
}

/// Parses the fractional digits of a second, rounded to microseconds.
fn parse_fraction(digits: &str) -> Option<i64> {
    if !digits.bytes().all(|b| b.is_ascii_digit()) {
        return None;
    }
    let mut micros = 0i64;
    for b in digits.bytes().chain(std::iter::repeat(b'0')).take(6) {
        micros = micros * 10 + i64::from(b - b'0');
    }
    let round_up = digits.as_bytes().get(6).is_some_and(|b| *b >= b'5');
    Some(micros + i64::from(round_up))
}

/// Parses `2024-01-02`, `20240102`, `1/2/2024` or `2024/1/2`.
fn parse_numeric_date(text: &str, order: DateOrder, bc: bool) -> Option<(i64, u32, u32)> {
    let separator = if text.contains('-') { '-' } else { '/' };
    let parts: Vec<&str> = text.split(separator).collect();
    match parts.as_slice() {
        [y, m, d] if y.len() >= 3 && month_name(y).is_none() => {
            Some((y.parse().ok()?, month(m)?, d.parse().ok()?))
        }
        [a, b, c] => {
            let (y, m, d) = match (month_name(a), month_name(b), order) {
                (Some(_), ..) => (c, a, b),
                (_, Some(_), _) => (c, b, a),
                (.., DateOrder::Mdy) => (c, a, b),
                (.., DateOrder::Dmy) => (c, b, a),
                (.., DateOrder::Ymd) => (a, b, c),
            };
            Some((full_year(y, bc)?, month(m)?, d.parse().ok()?))
        }
        [all] if all.len() == 8 && all.bytes().all(|b| b.is_ascii_digit()) => {
            let (y, rest) = all.split_at_checked(4)?;
            let (m, d) = rest.split_at_checked(2)?;
            Some((y.parse().ok()?, m.parse().ok()?, d.parse().ok()?))
        }
        _ => None,
    }
}

/// Parses a year. Two digits mean 1970 to 2069, unless `bc` is set.
fn full_year(text: &str, bc: bool) -> Option<i64> {
    let year: i64 = text.parse().ok()?;
    Some(match (text.len(), year) {
        _ if bc => year,
        (2, 0..70) => 2000 + year,
        (2, _) => 1900 + year,
        _ => year,
    })
}

fn month_name(text: &str) -> Option<u32> {
    let lower = text.to_ascii_lowercase();
    let key = lower.get(..3)?;
    let index = MONTHS.iter().position(|m| *m == key)?;
    u32::try_from(index + 1).ok()
}

fn month(text: &str) -> Option<u32> {
    text.parse().ok().or_else(|| month_name(text))
}

/// Splits `04:05:06+02`, `04:05:06Z`, `04:05:06-05:30` into clock and zone.
fn split_clock_zone(text: &str) -> (&str, &str) {
    let at =
        text.find(|c: char| !(c.is_ascii_digit() || c == ':' || c == '.')).unwrap_or(text.len());
    text.split_at_checked(at).unwrap_or((text, ""))
}

/// Inserts the colons into a time in the basic format of ISO 8601, such as `040506.5Z` or `0405`.
fn extend_basic_clock(word: &str) -> Option<String> {
    let (hour, minute, rest) = (word.get(..2)?, word.get(2..4)?, word.get(4..)?);
    match word.bytes().take_while(u8::is_ascii_digit).count() {
        4 => Some(format!("{hour}:{minute}{rest}")),
        6 => Some(format!("{hour}:{minute}:{rest}")),
        _ => None,
    }
}

fn parse_words(text: &str, order: DateOrder) -> Option<DateTimeFields> {
    let mut parsed = DateTimeFields::default();
    let mut words: Vec<String> = Vec::new();
    for word in text.split([' ', '\t', ',']).filter(|w| !w.is_empty()) {
        // `2024-01-02T03:04:05Z` is two words.
        match word.split_once(['T', 't']) {
            Some((date, clock))
                if date.starts_with(|c: char| c.is_ascii_digit())
                    && clock.starts_with(|c: char| c.is_ascii_digit()) =>
            {
                words.push(date.to_owned());
                words.push(clock.to_owned());
            }
            _ => words.push(word.to_owned()),
        }
    }
    let bc = words.iter().any(|word| word.eq_ignore_ascii_case("bc"));
    let mut loose: Vec<String> = Vec::new();
    for word in &words {
        let expects_clock = parsed.date.is_some() && parsed.micros.is_none();
        let extended = extend_basic_clock(word).filter(|_| expects_clock);
        let word = extended.as_ref().unwrap_or(word);
        let lower = word.to_ascii_lowercase();
        if matches!(lower.as_str(), "bc" | "ad") {
        } else if word.contains(':') && word.starts_with(|c: char| c.is_ascii_digit()) {
            let (clock, zone) = split_clock_zone(word);
            parsed.micros = Some(parse_clock(clock)?);
            if !zone.is_empty() {
                parsed.zone = Some(literal_zone(zone)?);
            }
        } else if lower == "am" || lower == "pm" {
            let micros = parsed.micros?;
            let noon = 12 * HOUR;
            parsed.micros = Some(match (lower.as_str(), micros >= noon) {
                ("am", true) => micros - noon,
                ("pm", false) => micros + noon,
                _ => micros,
            });
        } else if parsed.date.is_none() && parse_numeric_date(word, order, bc).is_some() {
            parsed.date = parse_numeric_date(word, order, bc);
        } else if parsed.date.is_none()
            && (month_name(word).is_some() && !word.contains('/')
                || word.bytes().all(|b| b.is_ascii_digit()))
        {
            loose.push(word.clone());
        } else {
            parsed.zone = Some(literal_zone(word)?);
        }
    }
    if parsed.date.is_none() && !loose.is_empty() {
        let [a, b, y] = loose.as_slice() else { return None };
        let year = full_year(y, bc)?;
        parsed.date = Some(match month_name(a) {
            Some(m) => (year, m, b.parse().ok()?),
            None => (year, month_name(b)?, a.parse().ok()?),
        });
    }
    parsed.bc = bc;
    Some(parsed)
}

/// Validates a date and returns its day number. The year is as written, so 0 is invalid.
fn checked_days(text: &str, (written, month, day): (i64, u32, u32), bc: bool) -> Result<i64> {
    let year = if bc { 1i64.saturating_sub(written) } else { written };
    if written == 0
        || !(1..=12).contains(&month)
        || !(-6_000_000..=6_000_000).contains(&year)
        || !(1..=civil::days_in_month(year, month)).contains(&day)
    {
        return Err(out_of_range(text));
    }
    Ok(civil::days_from_civil(year, month, day))
}

/// Reads a DATE as days since 1970-01-01.
pub fn parse_date(text: &str, context: &DateTimeContext) -> Result<i32> {
    let today = i32::try_from(context.local_now.div_euclid(DAY)).unwrap_or(0);
    match text.trim().to_ascii_lowercase().as_str() {
        "infinity" => return Ok(DATE_INFINITY),
        "-infinity" => return Ok(DATE_NEG_INFINITY),
        "epoch" => return Ok(0),
        "today" | "now" => return Ok(today),
        "tomorrow" => return Ok(today + 1),
        "yesterday" => return Ok(today - 1),
        _ => {}
    }
    let parsed = parse_words(text.trim(), context.order).ok_or_else(|| invalid("date", text))?;
    let date = parsed.date.ok_or_else(|| invalid("date", text))?;
    let days = checked_days(text, date, parsed.bc)?;
    i32::try_from(days)
        .ok()
        .filter(|d| (civil::MIN_DATE..=civil::MAX_DATE).contains(d))
        .ok_or_else(|| out_of_range(text))
}

/// Reads a TIME as microseconds since midnight.
pub(crate) fn parse_time(text: &str, context: &DateTimeContext) -> Result<i64> {
    match text.trim().to_ascii_lowercase().as_str() {
        "now" => return Ok(context.local_now.rem_euclid(DAY)),
        "allballs" => return Ok(0),
        _ => {}
    }
    let extended = extend_basic_clock(text.trim().trim_start_matches(['T', 't']));
    let clock = |text: &str| parse_words(text, context.order)?.micros;
    clock(text.trim()).or_else(|| clock(&extended?)).ok_or_else(|| invalid("time", text))
}

/// Reads a TIMESTAMP (zone ignored) or TIMESTAMPTZ (zone applied, the session's if none is given)
/// as microseconds since 1970-01-01.
pub fn parse_timestamp(
    text: &str,
    zone: Option<&TimeZone>,
    context: &DateTimeContext,
) -> Result<i64> {
    let DateTimeContext { order, utc_now, local_now } = *context;
    let ty = if zone.is_some() { "timestamp with time zone" } else { "timestamp" };
    let midnight = local_now.div_euclid(DAY) * DAY;
    let local = match text.trim().to_ascii_lowercase().as_str() {
        "infinity" => return Ok(TS_INFINITY),
        "-infinity" => return Ok(TS_NEG_INFINITY),
        "epoch" => return Ok(0),
        "now" => return Ok(if zone.is_some() { utc_now } else { local_now }),
        "today" => Some(midnight),
        "tomorrow" => Some(midnight + DAY),
        "yesterday" => Some(midnight - DAY),
        _ => None,
    };
    if let Some(local) = local {
        return Ok(zone.map_or(local, |z| local_to_utc(z, local)));
    }
    let parsed = parse_words(text.trim(), order).ok_or_else(|| invalid(ty, text))?;
    let date = parsed.date.ok_or_else(|| invalid(ty, text))?;
    let days = checked_days(text, date, parsed.bc)?;
    let local = days
        .checked_mul(DAY)
        .and_then(|m| m.checked_add(parsed.micros.unwrap_or(0)))
        .ok_or_else(|| out_of_range(text))?;
    let value = match zone {
        None => local,
        Some(session) => local_to_utc(parsed.zone.as_ref().unwrap_or(session), local),
    };
    check_timestamp(value).ok_or_else(|| out_of_range(text))
}

/// Returns the timestamp if it is within PostgreSQL's range.
pub fn check_timestamp(micros: i64) -> Option<i64> {
    (civil::MIN_TIMESTAMP..civil::MAX_TIMESTAMP).contains(&micros).then_some(micros)
}

fn write_date(out: &mut String, year: i64, month: u32, day: u32) -> bool {
    let (shown, bc) = if year <= 0 { (1 - year, true) } else { (year, false) };
    write!(out, "{shown:04}-{month:02}-{day:02}").expect("writing to a string cannot fail");
    bc
}

fn write_clock(out: &mut String, micros: i64) {
    let (h, m, s) = (micros / HOUR, micros / MINUTE % 60, micros / SECOND % 60);
    write!(out, "{h:02}:{m:02}:{s:02}").expect("writing to a string cannot fail");
    write_fraction(out, i128::from(micros % SECOND).unsigned_abs())
        .expect("writing to a string cannot fail");
}

/// Writes a DATE.
pub(crate) fn format_date(out: &mut String, days: i32) {
    match days {
        DATE_INFINITY => out.push_str("infinity"),
        DATE_NEG_INFINITY => out.push_str("-infinity"),
        _ => {
            let (y, m, d) = civil::civil_from_days(days.into());
            if write_date(out, y, m, d) {
                out.push_str(" BC");
            }
        }
    }
}

/// Writes a TIME.
pub(crate) fn format_time(out: &mut String, micros: i64) {
    write_clock(out, micros);
}

/// Writes a TIMESTAMP, or with a zone a TIMESTAMPTZ.
pub(crate) fn format_timestamp(out: &mut String, micros: i64, zone: Option<&TimeZone>) {
    match micros {
        TS_INFINITY => return out.push_str("infinity"),
        TS_NEG_INFINITY => return out.push_str("-infinity"),
        _ => {}
    }
    let offset = zone.map(|z| offset_seconds(z, micros));
    let local = micros.saturating_add(i64::from(offset.unwrap_or(0)) * SECOND);
    let civil = Civil::from_micros(local);
    let bc = write_date(out, civil.year, civil.month, civil.day);
    out.push(' ');
    write_clock(out, civil.micros);
    if let Some(offset) = offset {
        let sign = if offset < 0 { '-' } else { '+' };
        let abs = offset.unsigned_abs();
        write!(out, "{sign}{:02}", abs / 3600).expect("writing to a string cannot fail");
        if abs % 3600 != 0 {
            write!(out, ":{:02}", abs / 60 % 60).expect("writing to a string cannot fail");
        }
        if abs % 60 != 0 {
            write!(out, ":{:02}", abs % 60).expect("writing to a string cannot fail");
        }
    }
    if bc {
        out.push_str(" BC");
    }
}
