//! The UTC offsets of time zones.

use jiff::Timestamp;
use jiff::tz::{Offset, TimeZone};

use crate::datum::civil::{self, Civil, DAY, SECOND};

const SECONDS_PER_DAY: i64 = DAY / SECOND;
/// The seconds in 400 years, after which dates and weekdays repeat.
const GREGORIAN_CYCLE: i64 = 146_097 * SECONDS_PER_DAY;

/// A time zone that a text names.
#[derive(Clone, Debug)]
pub(super) enum Zone {
    /// Seconds east of UTC. POSIX allows a week, which is more than a [`TimeZone`] can hold.
    Fixed(i32),
    Rules(TimeZone),
}

impl Zone {
    /// Returns the offset at a local time, in seconds east of UTC.
    pub(super) fn offset_at(&self, local: Civil) -> i32 {
        match self {
            Self::Fixed(east) => *east,
            Self::Rules(zone) => offset_at_civil(zone, local),
        }
    }

    /// Whether the offset is the same on every date.
    pub(super) fn is_constant(&self) -> bool {
        let Self::Rules(zone) = self else { return true };
        let first = zone.to_offset(Timestamp::MIN);
        zone.following(Timestamp::MIN).all(|transition| transition.offset() == first)
    }

    pub(super) fn into_time_zone(self) -> Option<TimeZone> {
        match self {
            Self::Fixed(east) => fixed_zone(east.into()),
            Self::Rules(zone) => Some(zone),
        }
    }
}

/// Returns the fixed zone `seconds` east of UTC, or `None` beyond 26 hours.
pub fn fixed_zone(seconds: i64) -> Option<TimeZone> {
    Offset::from_seconds(seconds.try_into().ok()?).ok().map(TimeZone::fixed)
}

/// Returns a zone's offset from UTC at an instant, in seconds.
pub fn offset_seconds(zone: &TimeZone, utc_micros: impl Into<i128>) -> i32 {
    zone.to_offset(instant(seconds_of(utc_micros))).seconds()
}

/// Returns a zone's abbreviation at an instant, such as `CST`.
pub fn zone_abbreviation(zone: &TimeZone, utc_micros: impl Into<i128>) -> String {
    zone.to_offset_info(instant(seconds_of(utc_micros))).abbreviation().to_owned()
}

/// Lists the zones of the time zone database with their names.
pub fn named_zones() -> impl Iterator<Item = (String, TimeZone)> {
    let database = jiff::tz::db();
    let names = database.available().map(|name| name.as_str().to_owned());
    names.filter_map(move |name| database.get(&name).ok().map(|zone| (name, zone)))
}

/// Whether a zone has daylight saving time at an instant.
pub fn is_daylight_saving(zone: &TimeZone, utc_micros: impl Into<i128>) -> bool {
    zone.to_offset_info(instant(seconds_of(utc_micros))).dst().is_dst()
}

/// Converts a local time in a zone to UTC. As in PostgreSQL, a time that a clock change repeats
/// takes the offset after the change, and a skipped time takes the offset before it.
pub fn local_to_utc(zone: &TimeZone, local_micros: i128) -> i128 {
    let east = offset_at_local(zone, seconds_of(local_micros));
    local_micros - i128::from(i64::from(east) * SECOND)
}

/// Converts an instant to the local time in a zone.
pub fn utc_to_local(zone: &TimeZone, utc_micros: i128) -> i128 {
    utc_micros + i128::from(i64::from(offset_seconds(zone, utc_micros)) * SECOND)
}

fn seconds_of(micros: impl Into<i128>) -> i64 {
    civil::div_rem(micros.into(), SECOND).0
}

/// Returns the offset that [`local_to_utc`] applies, for a local time of any year.
pub(super) fn offset_at_civil(zone: &TimeZone, local: Civil) -> i32 {
    let days = civil::days_from_civil(local.year, local.month, local.day);
    offset_at_local(zone, days * SECONDS_PER_DAY + local.micros / SECOND)
}

fn offset_at_local(zone: &TimeZone, local_seconds: i64) -> i32 {
    let offset = |seconds| zone.to_offset(instant(seconds)).seconds();
    let after = offset(local_seconds + SECONDS_PER_DAY);
    if offset(local_seconds - i64::from(after)) == after {
        after
    } else {
        offset(local_seconds - SECONDS_PER_DAY)
    }
}

/// Returns an instant with the same offsets as `seconds` within the range of the time zone library,
/// which ends in the year 9999. Daylight saving rules go on for ever, and repeat with the calendar.
fn instant(seconds: i64) -> Timestamp {
    const LAST_CYCLE: i64 = 18 * GREGORIAN_CYCLE;
    let seconds = seconds.min(LAST_CYCLE + seconds.rem_euclid(GREGORIAN_CYCLE));
    Timestamp::from_second(seconds).unwrap_or(Timestamp::MIN)
}
