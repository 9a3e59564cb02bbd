//! The range of dates, and the construction of dates and timestamps from calendar fields.

use crate::datum::civil::{self, Civil, SECOND};

/// The DATE value `infinity`.
pub const DATE_INFINITY: i32 = i32::MAX;
/// The DATE value `-infinity`.
pub const DATE_NEG_INFINITY: i32 = i32::MIN;

/// Returns the date of a local time, or `None` if it is out of range.
pub(super) fn date_from_civil(local: Civil) -> Option<i32> {
    let days = i32::try_from(civil::days_from_civil(local.year, local.month, local.day)).ok()?;
    (civil::MIN_DATE..=civil::MAX_DATE).contains(&days).then_some(days)
}

/// Returns the microseconds since 1970 of a local time `east` seconds ahead of UTC. Both may be out
/// of range.
pub(super) fn micros_from_civil(local: Civil, east: i32) -> i128 {
    local.to_micros() - i128::from(east) * i128::from(SECOND)
}
