//! The ranges of dates and timestamps, and their construction from calendar fields.

use crate::datum::civil::{self, Civil, DAY, SECOND};

/// The DATE value `infinity`.
pub const DATE_INFINITY: i32 = i32::MAX;
/// The DATE value `-infinity`.
pub const DATE_NEG_INFINITY: i32 = i32::MIN;
/// The timestamp value `infinity`.
pub const TS_INFINITY: i64 = i64::MAX;
/// The timestamp value `-infinity`.
pub const TS_NEG_INFINITY: i64 = i64::MIN;

/// Returns the timestamp if it is within PostgreSQL's range.
pub fn check_timestamp(micros: i64) -> Option<i64> {
    (civil::MIN_TIMESTAMP..civil::MAX_TIMESTAMP).contains(&micros).then_some(micros)
}

/// Returns the date of a local time, or `None` if it is out of range.
pub(super) fn date_from_civil(local: Civil) -> Option<i32> {
    let days = i32::try_from(civil::days_from_civil(local.year, local.month, local.day)).ok()?;
    (civil::MIN_DATE..=civil::MAX_DATE).contains(&days).then_some(days)
}

/// Returns the timestamp of a local time `east` seconds ahead of UTC, or `None` if it is out of
/// range. The local time itself may be out of range.
pub(super) fn timestamp_from_civil(local: Civil, east: i32) -> Option<i64> {
    let days = civil::days_from_civil(local.year, local.month, local.day);
    let micros = i128::from(days) * i128::from(DAY) + i128::from(local.micros)
        - i128::from(east) * i128::from(SECOND);
    check_timestamp(micros.try_into().ok()?)
}
