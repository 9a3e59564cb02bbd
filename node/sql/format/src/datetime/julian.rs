//! Julian day numbers and ISO weeks of fields that need not form a date.
//!
//! PostgreSQL applies `J`, `IW` and `IYYY` to the years, months and days of an interval, and
//! accepts any 32-bit week in parsed text. The results depend on truncating division and 32-bit
//! wraparound, so the exact calendar of `crdb_value::civil` does not give them.

use std::num::Wrapping;

/// Returns the Julian day number. The month is from -11 to 12.
pub(super) fn julian_day(year: i32, month: i32, day: i32) -> i32 {
    // Years start in March, which puts the leap day last, and are counted from 4801 BC.
    let in_previous_year = i32::from(month <= 2);
    let years = year.wrapping_add(4800 - in_previous_year);
    let leap_days = years / 4 - years / 100 + years / 400;
    let days_before_month = (month + 1 + 12 * in_previous_year) * 306 / 10;
    years.wrapping_mul(365).wrapping_add(leap_days + days_before_month - 32_167).wrapping_add(day)
}

/// Returns the Julian day of the Monday of an ISO week.
pub(super) fn iso_week_start(year: i32, week: i32) -> i32 {
    // January 4 is always in week 1, and Julian day 0 is a Monday.
    let january_4 = julian_day(year, 1, 4);
    let monday = Wrapping(january_4) - Wrapping(january_4.rem_euclid(7));
    (monday + (Wrapping(week) - Wrapping(1)) * Wrapping(7)).0
}

/// A position in the ISO week calendar.
#[derive(Clone, Copy, Debug)]
pub(super) struct IsoDate {
    pub(super) year: i32,
    pub(super) week: i32,
    pub(super) day_of_year: i32,
}

impl IsoDate {
    /// Finds a Julian day in the ISO year `near`, or in the one before or after it.
    pub(super) fn locate(julian_day: i32, near: i32) -> Self {
        let within = |year| {
            let days = julian_day.wrapping_sub(iso_week_start(year, 1));
            Self { year, week: days / 7 + 1, day_of_year: days.wrapping_add(1) }
        };
        let has_begun = |year| julian_day >= iso_week_start(year, 1);
        let found = within(if has_begun(near) { near } else { near.wrapping_sub(1) });
        let next = found.year.wrapping_add(1);
        if found.week >= 52 && has_begun(next) { within(next) } else { found }
    }
}
