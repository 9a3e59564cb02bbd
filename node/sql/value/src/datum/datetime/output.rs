//! The output of dates and times in the ISO style.

use std::fmt::Write as _;

use jiff::tz::TimeZone;

use super::range::{DATE_INFINITY, DATE_NEG_INFINITY};
use super::timestamp::SqlTimestamp;
use super::zone::offset_seconds;
use crate::datum::civil::{self, Civil, HOUR, MINUTE, SECOND};
use crate::datum::interval::write_fraction;

/// Formats an offset as `+02` or `-03:30`.
pub fn offset_text(seconds: i32) -> String {
    let (sign, size) = (if seconds < 0 { '-' } else { '+' }, seconds.unsigned_abs());
    let text = format!("{sign}{:02}:{:02}:{:02}", size / 3600, size / 60 % 60, size % 60);
    text.trim_end_matches(":00").to_owned()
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
pub(crate) fn format_timestamp(out: &mut String, time: SqlTimestamp, zone: Option<&TimeZone>) {
    match time {
        SqlTimestamp::INFINITY => return out.push_str("infinity"),
        SqlTimestamp::NEG_INFINITY => return out.push_str("-infinity"),
        _ => {}
    }
    let offset = zone.map(|z| offset_seconds(z, time.micros()));
    let local = time.micros() + i128::from(i64::from(offset.unwrap_or(0)) * SECOND);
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
