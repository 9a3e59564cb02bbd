//! The ranges of dates and timestamps, and their construction from calendar fields.

use crate::datum::civil::{self, Civil, DAY, SECOND};
use crate::error::{Result, SqlError};

/// The DATE value `infinity`.
pub const DATE_INFINITY: i32 = i32::MAX;
/// The DATE value `-infinity`.
pub const DATE_NEG_INFINITY: i32 = i32::MIN;
/// The timestamp value `infinity`.
pub const TS_INFINITY: i64 = i64::MAX;
/// The timestamp value `-infinity`.
pub const TS_NEG_INFINITY: i64 = i64::MIN;

/// The days from 1970 to the years 294247 and 294277, with which PostgreSQL's timestamps end.
const UNSUPPORTED_DAYS: std::ops::Range<i128> = 106_751_982..106_762_940;

/// Fails with 0A000 for a timestamp in the last 30 years of PostgreSQL's range. Counted from 1970,
/// only the first nine days of those fit 64 bits, and they are the room for a zone's offset.
pub fn check_supported_timestamp(micros: i128) -> Result<()> {
    match UNSUPPORTED_DAYS.contains(&micros.div_euclid(DAY.into())) {
        true => Err(SqlError::unsupported("a timestamp after the year 294246")),
        false => Ok(()),
    }
}

/// Returns the timestamp if it is within the range of stored ones.
pub fn check_timestamp(micros: i64) -> Option<i64> {
    (civil::MIN_TIMESTAMP..civil::MAX_TIMESTAMP).contains(&micros).then_some(micros)
}

/// Returns the date of a local time, or `None` if it is out of range.
pub(super) fn date_from_civil(local: Civil) -> Option<i32> {
    let days = i32::try_from(civil::days_from_civil(local.year, local.month, local.day)).ok()?;
    (civil::MIN_DATE..=civil::MAX_DATE).contains(&days).then_some(days)
}

/// Returns the microseconds since 1970 of a local time `east` seconds ahead of UTC. Both may be out
/// of range.
pub(super) fn micros_from_civil(local: Civil, east: i32) -> i128 {
    local.to_wide_micros() - i128::from(east) * i128::from(SECOND)
}
