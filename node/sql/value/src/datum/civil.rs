//! The proleptic Gregorian calendar on integers: dates as days and times as microseconds.

/// The microseconds in a second.
pub const SECOND: i64 = 1_000_000;
/// The microseconds in a minute.
pub const MINUTE: i64 = 60 * SECOND;
/// The microseconds in an hour.
pub const HOUR: i64 = 60 * MINUTE;
/// The microseconds in a day.
pub const DAY: i64 = 24 * HOUR;
/// Days from 1970-01-01 to PostgreSQL's epoch, 2000-01-01.
pub const PG_EPOCH_DAYS: i32 = 10_957;
/// 4714-11-24 BC, the first date.
pub const MIN_DATE: i32 = -2_440_588;
/// 5874897-12-31, the last date.
pub const MAX_DATE: i32 = 2_145_042_905;
/// 4714-11-24 BC 00:00, the first timestamp.
pub const MIN_TIMESTAMP: i128 = MIN_DATE as i128 * DAY as i128;
/// 294277-01-01 00:00, the exclusive upper limit of timestamps.
pub const MAX_TIMESTAMP: i128 = 106_762_940 * DAY as i128;

/// Divides microseconds by a positive `unit`, rounding down. The quotient saturates.
#[inline]
pub fn div_rem(micros: i128, unit: i64) -> (i64, i64) {
    // A division of 128 bits is many times slower.
    if let Ok(micros) = i64::try_from(micros) {
        return (micros.div_euclid(unit), micros.rem_euclid(unit));
    }
    let narrow = |it: i128| i64::try_from(it).unwrap_or(if it < 0 { i64::MIN } else { i64::MAX });
    (narrow(micros.div_euclid(unit.into())), narrow(micros.rem_euclid(unit.into())))
}

/// Converts a date to days since 1970-01-01. Year 0 is 1 BC.
pub fn days_from_civil(year: i64, month: u32, day: u32) -> i64 {
    let y = if month <= 2 { year - 1 } else { year };
    let era = y.div_euclid(400);
    let yoe = y.rem_euclid(400);
    let m = i64::from(month);
    let doy = (153 * (if m > 2 { m - 3 } else { m + 9 }) + 2) / 5 + i64::from(day) - 1;
    let doe = yoe * 365 + yoe / 4 - yoe / 100 + doy;
    era * 146_097 + doe - 719_468
}

/// Converts days since 1970-01-01 to year, month and day.
pub fn civil_from_days(days: i64) -> (i64, u32, u32) {
    let z = days + 719_468;
    let era = z.div_euclid(146_097);
    let doe = z.rem_euclid(146_097);
    let yoe = (doe - doe / 1460 + doe / 36_524 - doe / 146_096) / 365;
    let doy = doe - (365 * yoe + yoe / 4 - yoe / 100);
    let mp = (5 * doy + 2) / 153;
    let day = u32::try_from(doy - (153 * mp + 2) / 5 + 1).unwrap_or(1);
    let month = u32::try_from(if mp < 10 { mp + 3 } else { mp - 9 }).unwrap_or(1);
    (yoe + era * 400 + i64::from(month <= 2), month, day)
}

/// Returns the number of days in a month.
pub fn days_in_month(year: i64, month: u32) -> u32 {
    match month {
        1 | 3 | 5 | 7 | 8 | 10 | 12 => 31,
        2 if year % 4 == 0 && (year % 100 != 0 || year % 400 == 0) => 29,
        2 => 28,
        _ => 30,
    }
}

/// A timestamp split into calendar fields.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Civil {
    /// Year; 0 is 1 BC.
    pub year: i64,
    /// The month, from 1 to 12.
    pub month: u32,
    /// The day of the month, from 1 to 31.
    pub day: u32,
    /// Microseconds since midnight.
    pub micros: i64,
}

impl Civil {
    /// Splits microseconds since 1970-01-01 into calendar fields.
    pub fn from_micros(micros: impl Into<i128>) -> Self {
        let (days, micros) = div_rem(micros.into(), DAY);
        let (year, month, day) = civil_from_days(days);
        Self { year, month, day, micros }
    }

    /// Returns the microseconds since 1970-01-01.
    pub fn to_micros(self) -> i128 {
        let days = days_from_civil(self.year, self.month, self.day);
        i128::from(days) * i128::from(DAY) + i128::from(self.micros)
    }

    /// Adds months, and clamps the day to the length of the resulting month.
    pub fn add_months(self, months: i64) -> Option<Self> {
        let total = self.year.checked_mul(12)?.checked_add(i64::from(self.month) - 1)?;
        let total = total.checked_add(months)?;
        let year = total.div_euclid(12);
        let month = u32::try_from(total.rem_euclid(12)).ok()? + 1;
        let day = self.day.min(days_in_month(year, month));
        Some(Self { year, month, day, ..self })
    }

    /// ISO week-numbering year and week.
    pub fn iso_week(self) -> (i64, i64) {
        let days = days_from_civil(self.year, self.month, self.day);
        let weekday = (days + 3).rem_euclid(7);
        let thursday = days - weekday + 3;
        let (year, _, _) = civil_from_days(thursday);
        (year, (thursday - days_from_civil(year, 1, 1)) / 7 + 1)
    }

    /// Day of the week, Sunday is 0.
    pub fn weekday(self) -> i64 {
        (days_from_civil(self.year, self.month, self.day) + 4).rem_euclid(7)
    }

    /// Day of the year, from 1.
    pub fn day_of_year(self) -> i64 {
        days_from_civil(self.year, self.month, self.day) - days_from_civil(self.year, 1, 1) + 1
    }
}
