//! `to_char` for timestamps and numbers. Only the common patterns are supported.

use std::fmt::Write as _;

use bigdecimal::RoundingMode;
use crdb_value::cast::cast;
use crdb_value::civil::{Civil, HOUR, MINUTE, SECOND};
use crdb_value::{Datum, Decimal, Result, SqlError, SqlType, datetime};
use jiff::tz::TimeZone;

use super::builtin::{Builtin, decimal_at, t};
use crate::EvalCtx;

const MONTHS: [&str; 12] = [
    "January",
    "February",
    "March",
    "April",
    "May",
    "June",
    "July",
    "August",
    "September",
    "October",
    "November",
    "December",
];
const DAYS: [&str; 7] =
    ["Sunday", "Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday"];

/// The timestamp patterns, longest first, so that `HH24` is not read as `HH`.
const PATTERNS: &[&str] = &[
    "SSSSS", "SSSS", "TZH", "TZM", "tz", "HH24", "HH12", "MONTH", "Month", "month", "YYYY", "IYYY",
    "DDD", "DAY", "Day", "day", "MON", "Mon", "mon", "HH", "MI", "SS", "MS", "US", "AM", "PM",
    "am", "pm", "YY", "MM", "DD", "DY", "Dy", "dy", "TZ", "OF", "IW", "WW", "ID", "D", "Q", "J",
];

fn apply_case(name: &str, pattern: &str) -> String {
    if pattern.chars().all(char::is_uppercase) {
        name.to_uppercase()
    } else if pattern.starts_with(char::is_lowercase) {
        name.to_lowercase()
    } else {
        name.to_owned()
    }
}

/// Formats a local time, or an instant in `zone`, according to a template.
pub(super) fn timestamp(micros: i64, zone: Option<&TimeZone>, template: &str) -> Result<String> {
    let offset = zone.map_or(0, |zone| datetime::offset_seconds(zone, micros));
    let c = Civil::from_micros(micros.saturating_add(i64::from(offset) * SECOND));
    let mut out = String::new();
    let mut rest = template;
    let mut trim = false;
    while !rest.is_empty() {
        if let Some(quoted) = rest.strip_prefix('"') {
            let (literal, after) = quoted.split_once('"').unwrap_or((quoted, ""));
            out.push_str(literal);
            rest = after;
            continue;
        }
        if let Some(after) = rest.strip_prefix("FM") {
            trim = true;
            rest = after;
            continue;
        }
        let Some(pattern) = PATTERNS.iter().find(|p| rest.starts_with(**p)) else {
            let mut chars = rest.chars();
            let Some(next) = chars.next() else { break };
            if next.is_ascii_alphabetic() && next != 'T' && next != 'Z' {
                return Err(SqlError::unsupported(format!("to_char pattern at \"{rest}\""))
                    .with_hint("Put literal text in double quotes."));
            }
            out.push(next);
            rest = chars.as_str();
            continue;
        };
        rest = rest.strip_prefix(pattern).unwrap_or("");
        match *pattern {
            "TZ" | "tz" => out.extend(
                zone.map(|zone| apply_case(&datetime::zone_abbreviation(zone, micros), pattern)),
            ),
            _ => write_pattern(&mut out, pattern, c, offset, trim),
        }
        trim = false;
    }
    Ok(out)
}

fn write_pattern(out: &mut String, pattern: &str, c: Civil, offset: i32, trim: bool) {
    let hour = c.micros / HOUR;
    let number = |out: &mut String, value: i64, width: usize| {
        let width = if trim { 0 } else { width };
        write!(out, "{value:0width$}").expect("writing to a string cannot fail");
    };
    // As in PostgreSQL, names are padded to the longest one unless FM is given.
    let name = |out: &mut String, names: &[&str], index: i64, width: usize| {
        let name = usize::try_from(index).ok().and_then(|i| names.get(i)).copied().unwrap_or("");
        let name = apply_case(name, pattern);
        let width = if trim { 0 } else { width };
        write!(out, "{name:width$}").expect("writing to a string cannot fail");
    };
    let short = |out: &mut String, names: &[&str], index: i64| {
        let name = usize::try_from(index).ok().and_then(|i| names.get(i)).copied().unwrap_or("");
        out.push_str(&apply_case(name.get(..3).unwrap_or(name), pattern));
    };
    match pattern {
        "YYYY" => number(out, c.year, 4),
        "IYYY" => number(out, c.iso_week().0, 4),
        "YY" => number(out, c.year.rem_euclid(100), 2),
        "MM" => number(out, c.month.into(), 2),
        "DD" => number(out, c.day.into(), 2),
        "DDD" => number(out, c.day_of_year(), 3),
        "HH24" => number(out, hour, 2),
        "HH" | "HH12" => number(out, (hour + 11) % 12 + 1, 2),
        "MI" => number(out, c.micros / MINUTE % 60, 2),
        "SS" => number(out, c.micros / SECOND % 60, 2),
        "MS" => number(out, c.micros % SECOND / 1000, 3),
        "US" => number(out, c.micros % SECOND, 6),
        "AM" | "PM" => out.push_str(if hour < 12 { "AM" } else { "PM" }),
        "am" | "pm" => out.push_str(if hour < 12 { "am" } else { "pm" }),
        "MONTH" | "Month" | "month" => name(out, &MONTHS, i64::from(c.month) - 1, 9),
        "MON" | "Mon" | "mon" => short(out, &MONTHS, i64::from(c.month) - 1),
        "DAY" | "Day" | "day" => name(out, &DAYS, c.weekday(), 9),
        "DY" | "Dy" | "dy" => short(out, &DAYS, c.weekday()),
        "D" => number(out, c.weekday() + 1, 1),
        "ID" => number(out, (c.weekday() + 6).rem_euclid(7) + 1, 1),
        "Q" => number(out, i64::from((c.month - 1) / 3 + 1), 1),
        "IW" => number(out, c.iso_week().1, 2),
        "WW" => number(out, (c.day_of_year() - 1) / 7 + 1, 2),
        "J" => number(out, c.to_micros().unwrap_or(0).div_euclid(24 * HOUR) + 2_440_588, 1),
        "SSSS" | "SSSSS" => number(out, c.micros / SECOND, 1),
        "OF" => out.push_str(&datetime::offset_text(offset)),
        "TZH" => out.extend(datetime::offset_text(offset).split(':').next()),
        "TZM" => number(out, (offset.abs() / 60 % 60).into(), 2),
        _ => {}
    }
}

pub(super) const TABLE: &[Builtin] = &[
    Builtin::new("to_char", &[t::NUM, t::TEXT], SqlType::Text, number),
    Builtin::new("to_char", &[t::INT, t::TEXT], SqlType::Text, number),
    Builtin::new("to_char", &[t::FLOAT, t::TEXT], SqlType::Text, number),
];

/// The maximum length of a number template, which is the greatest precision of a column.
const PLACES_MAX: usize = 1000;

/// Formats a number by a template of the form `[FM][S]9,990.09`. `G` is a comma and `D` a point.
fn number(ctx: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    let [value, Datum::Text(written)] = args else { return Ok(Datum::Null) };
    let template = written.to_ascii_uppercase().replace('G', ",").replace('D', ".");
    let unfilled = template.strip_prefix("FM");
    let places = unfilled.unwrap_or(&template);
    let signed = places.strip_prefix('S');
    let places = signed.unwrap_or(places);
    let (whole, fraction) = places.split_once('.').unwrap_or((places, ""));
    let only = |text: &str, known: &str| text.chars().all(|c| known.contains(c));
    if !only(whole, "90,") || !only(fraction, "90") || !(1..=PLACES_MAX).contains(&places.len()) {
        return Err(SqlError::unsupported(format!("to_char pattern \"{written}\""))
            .with_hint("Number patterns support FM, S, 9, 0, commas and a decimal point."));
    }
    let value = match value {
        Datum::Decimal(_) => value.clone(),
        _ => cast(value, SqlType::Float8, SqlType::Numeric, &ctx.env.format)?,
    };
    let value = decimal_at(&[value], 0);
    let Decimal::Finite(value) = value else {
        return Err(SqlError::unsupported("to_char of NaN and infinity"));
    };
    let scale = i64::try_from(fraction.len()).unwrap_or(0);
    let text = value.to_big().with_scale_round(scale, RoundingMode::HalfUp).to_plain_string();
    let sign = match (text.starts_with('-'), signed) {
        (true, _) => "-",
        (_, Some(_)) => "+",
        _ => "",
    };
    let digits = fill(text.trim_start_matches('-'), places, unfilled.is_some());
    // The sign takes an extra position, directly before the first digit.
    let width = if unfilled.is_some() { 0 } else { places.len() + 1 };
    Ok(Datum::text(format!("{:>width$}", format!("{sign}{digits}"))))
}

/// Fills the template `places` with the digits of `number`, without padding. `trim` drops trailing
/// zeros at `9` positions.
fn fill(number: &str, places: &str, trim: bool) -> String {
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let (whole_places, fraction_places) = places.split_once('.').unwrap_or((places, ""));
    let forced = fraction_places.rfind('0').map_or(0, |at| at + 1);
    let kept = if trim { fraction.trim_end_matches('0').len().max(forced) } else { fraction.len() };
    // A lone zero before the point is left out where digits follow.
    let mut digits: Vec<char> =
        if whole == "0" && kept > 0 { Vec::new() } else { whole.chars().collect() };
    let padded_from = whole_places.find('0').unwrap_or(usize::MAX);
    let mut out = Vec::new();
    for (at, place) in whole_places.char_indices().rev() {
        if digits.is_empty() && at < padded_from {
            break;
        }
        out.push(if place == ',' { place } else { digits.pop().unwrap_or('0') });
    }
    if !digits.is_empty() {
        return places.replace(['0', '9'], "#");
    }
    let point = places.contains('.').then_some('.');
    out.into_iter().rev().chain(point).chain(fraction.chars().take(kept)).collect()
}
