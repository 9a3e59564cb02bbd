//! The names of time zones in settings, function arguments and literals.

use jiff::tz::TimeZone;

use super::abbreviations::abbreviation;
use super::error::InputError;
use super::lexer::is_space;
use super::number::{signed_offset, truncate};
use super::posix;
use super::zone::{Zone, fixed_zone, offset_seconds};
use crate::datum::civil::{DAY, PG_EPOCH_DAYS, SECOND};
use crate::datum::interval::Interval;

/// The longest name of a zone that PostgreSQL accepts, in bytes.
const MAX_NAME_BYTES: usize = 255;

/// The ways in which PostgreSQL reads a zone. Each takes IANA names and POSIX specifications, in
/// which `+02:00` is west of UTC.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ZoneSyntax {
    /// `SET TIME ZONE`. A number of hours and `interval '...'` come first, and are east of UTC.
    Setting,
    /// `AT TIME ZONE` and `date_trunc`. Abbreviations come first.
    AtTimeZone,
    /// `make_timestamptz`. ISO 8601 offsets, which are east of UTC, and abbreviations come first.
    MakeTimestamp,
}

/// Parses a zone exactly as PostgreSQL does.
pub fn parse_zone_strict(text: &str, syntax: ZoneSyntax) -> Option<TimeZone> {
    match syntax {
        ZoneSyntax::Setting => setting(text),
        ZoneSyntax::AtTimeZone => {
            let abbreviated = abbreviation(&text.to_ascii_lowercase()).map(Zone::from);
            abbreviated.or_else(|| named_zone(text))?.into_time_zone()
        }
        ZoneSyntax::MakeTimestamp if text.starts_with(|c: char| c.is_ascii_digit()) => None,
        ZoneSyntax::MakeTimestamp => match signed_offset(text) {
            Ok(east) => fixed_zone(east.into()),
            Err(InputError::Syntax) => parse_zone_strict(text, ZoneSyntax::AtTimeZone),
            Err(_) => None,
        },
    }
}

/// Parses the zone of a setting. As in POSIX, a positive offset is west of UTC: `+01:00` and
/// `UTC+1` are an hour behind it. So is `+1`, which [`ZoneSyntax::Setting`] puts an hour ahead.
pub fn parse_zone(text: &str) -> Option<TimeZone> {
    let text = text.trim();
    extended_zone(text).or_else(|| setting(text))
}

/// Parses the zone of AT TIME ZONE, which may be an abbreviation such as `PST`. It accepts the
/// extensions of [`parse_zone`] where PostgreSQL refuses the text.
pub fn parse_zone_or_abbreviation(text: &str) -> Option<TimeZone> {
    let text = text.trim();
    parse_zone_strict(text, ZoneSyntax::AtTimeZone).or_else(|| extended_zone(text))
}

/// Whether a word is an abbreviation, such as `PST`, and not the name of a zone.
pub fn is_zone_abbreviation(word: &str) -> bool {
    abbreviation(&word.trim().to_ascii_lowercase()).is_some() && parse_zone(word).is_none()
}

/// Looks up an IANA name or parses a POSIX specification, in any case.
pub(super) fn named_zone(text: &str) -> Option<Zone> {
    if text.len() > MAX_NAME_BYTES {
        return None;
    }
    // As in the variable TZ, a leading colon rules out a POSIX specification.
    let name = text.strip_prefix(':');
    match TimeZone::get(name.unwrap_or(text)) {
        Ok(zone) if !zone.is_unknown() => Some(Zone::Rules(zone)),
        _ if name.is_none() => posix::parse(text),
        _ => None,
    }
}

/// Extension: more names for UTC, `+hhmm` west of UTC, and POSIX names that keep their case.
pub(super) fn extended_zone(text: &str) -> Option<TimeZone> {
    let names_of_utc = ["utc", "z", "zulu", "gmt", "default", "local"];
    if names_of_utc.iter().any(|name| text.eq_ignore_ascii_case(name)) {
        return Some(TimeZone::UTC);
    }
    match signed_offset(text) {
        Ok(west) if text.ends_with(|c: char| c.is_ascii_digit()) => fixed_zone(-i64::from(west)),
        _ => TimeZone::get(text).or_else(|_| TimeZone::posix(text)).ok(),
    }
}

fn setting(text: &str) -> Option<TimeZone> {
    if let Some(quoted) = text.to_ascii_lowercase().strip_prefix("interval") {
        let literal = quoted.trim_start_matches(is_space).strip_prefix('\'')?.strip_suffix('\'')?;
        let interval = Interval::parse(&literal.to_ascii_uppercase(), true).ok()?;
        let is_time_only = interval.months == 0 && interval.days == 0;
        return fixed_zone(interval.micros / SECOND).filter(|_| is_time_only);
    }
    if let Ok(hours) = text.trim_start_matches(is_space).parse::<f64>() {
        return fixed_zone(truncate(hours * 3600.0)).filter(|_| hours.is_finite());
    }
    // PostgreSQL takes an offset with seconds in the year 2000 for a sign of leap seconds.
    let zone = named_zone(text)?.into_time_zone()?;
    (offset_seconds(&zone, i64::from(PG_EPOCH_DAYS) * DAY) % 60 == 0).then_some(zone)
}
