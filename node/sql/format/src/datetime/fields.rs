//! The fields read from text, and the rules that combine them into a date and time.
//!
//! Arithmetic wraps at 32 bits as in PostgreSQL 15, where it decides which error, if any, an absurd
//! century or week causes.

use std::ops::Range;

use crdb_value::civil::{
    Civil, HOUR, MINUTE, SECOND, civil_from_days, days_from_civil, days_in_month,
};
use crdb_value::{Result, SqlError, SqlState};

use super::julian::iso_week_start;
use super::template::Calendar;

/// The Julian day of 1970-01-01.
const UNIX_EPOCH: i64 = 2_440_588;
/// The Julian day of 4801-03-01 BC, from which PostgreSQL counts days in 32 unsigned bits.
const FIRST_JULIAN_DAY: i32 = -32_044;
/// The Julian days, all before the first date, that PostgreSQL wraps around to unrelated dates.
const WRAPPING_JULIAN_DAYS: Range<i32> = -88_500..FIRST_JULIAN_DAY;

/// The fields as the text gave them. As in PostgreSQL, a zero is the same as a missing field:
/// month 0 is January, and conflicts with no other month.
#[derive(Debug, Default)]
pub(super) struct Fields {
    pub(super) calendar: Option<Calendar>,
    pub(super) bc: i32,
    pub(super) century: i32,
    pub(super) year: i32,
    /// Whether the year's pattern has more than two digits, and so overrides `century`.
    pub(super) year_has_century: bool,
    pub(super) month: i32,
    pub(super) week_of_year: i32,
    pub(super) week_of_month: i32,
    pub(super) day_of_year: i32,
    pub(super) day_of_month: i32,
    /// Sunday is 1.
    pub(super) day_of_week: i32,
    pub(super) julian_day: i32,
    pub(super) twelve_hour_clock: bool,
    pub(super) pm: i32,
    pub(super) hour: i32,
    pub(super) minute: i32,
    pub(super) second: i32,
    pub(super) second_of_day: i32,
    pub(super) millisecond: i32,
    pub(super) microsecond: i32,
    pub(super) fraction_digits: Option<u32>,
    pub(super) zone_sign: Option<i32>,
    pub(super) zone_hours: i32,
    pub(super) zone_minutes: i32,
}

/// A date that is partly known and not yet validated.
#[derive(Clone, Copy)]
struct PartialDate {
    year: Option<i32>,
    month: Option<i32>,
    day: Option<i32>,
}

impl Fields {
    /// Combines the fields. Errors quote `text`.
    pub(super) fn local_time(&self, text: &str) -> Result<Civil> {
        let hour = self.hour()?;
        let date = self.date()?;
        let time = self.micros(hour).and_then(|micros| date.at(micros));
        time.ok_or_else(|| {
            let message = format!("date/time field value out of range: \"{text}\"");
            SqlError::new(SqlState::DATETIME_OVERFLOW, message)
        })
    }

    pub(super) fn offset_seconds(&self, text: &str) -> Result<Option<i32>> {
        let Some(sign) = self.zone_sign else { return Ok(None) };
        if !(0..16).contains(&self.zone_hours) || !(0..60).contains(&self.zone_minutes) {
            let message = format!("time zone displacement out of range: \"{text}\"");
            return Err(SqlError::new(SqlState::INVALID_TIME_ZONE_DISPLACEMENT, message));
        }
        Ok(Some(sign * (self.zone_hours * 3600 + self.zone_minutes * 60)))
    }

    fn hour(&self) -> Result<i32> {
        let hour = given(self.hour).unwrap_or(self.second_of_day / 3600);
        if !self.twelve_hour_clock {
            return Ok(hour);
        }
        if !(1..=12).contains(&hour) {
            let message = format!("hour \"{hour}\" is invalid for the 12-hour clock");
            return Err(SqlError::new(SqlState::INVALID_DATETIME, message)
                .with_hint("Use the 24-hour clock, or give an hour between 1 and 12."));
        }
        Ok(hour % 12 + 12 * self.pm)
    }

    /// Returns the time of day, or `None` if a field is out of range.
    fn micros(&self, hour: i32) -> Option<i64> {
        let below = |value: i32, limit| Some(i64::from(value)).filter(|it| (0..limit).contains(it));
        let minute = given(self.minute).unwrap_or(self.second_of_day / 60 % 60);
        let second = given(self.second).unwrap_or(self.second_of_day % 60);
        let fraction = self.millisecond.wrapping_mul(1000).wrapping_add(self.microsecond);
        let whole = below(hour, 24)? * HOUR + below(minute, 60)? * MINUTE;
        Some(whole + below(second, 60)? * SECOND + below(fraction, SECOND)?)
    }

    /// Applies the fields of the date from the coarsest to the finest. Later ones override.
    fn date(&self) -> Result<PartialDate> {
        let first_day_of = |week: i32| week.wrapping_mul(7).wrapping_sub(6);
        let is_iso = self.calendar == Some(Calendar::IsoWeek);
        let year = (self.year != 0 || self.century != 0).then(|| self.year());
        let mut date = PartialDate { year, month: None, day: None };
        if let Some(day) = given(self.julian_day) {
            date = PartialDate::from_julian_day(day)?;
        }
        let mut day_of_year = given(self.day_of_year);
        match given(self.week_of_year) {
            Some(week) if is_iso => {
                let monday = iso_week_start(date.year.unwrap_or(0), week);
                let days =
                    given(self.day_of_week).map_or(0, |day| if day > 1 { day - 2 } else { 6 });
                date = PartialDate::from_julian_day(monday.wrapping_add(days))?;
            }
            Some(week) => day_of_year = given(first_day_of(week)),
            None => {}
        }
        let day = given(self.week_of_month).map_or(self.day_of_month, first_day_of);
        date.day = given(day).or(date.day);
        date.month = given(self.month).or(date.month);
        day_of_year.map_or(Ok(date), |day| self.with_day_of_year(date, day))
    }

    /// Returns the astronomical year, in which 0 is 1 BC.
    fn year(&self) -> i32 {
        let signed = |value: i32| if self.bc == 0 { value } else { value.wrapping_neg() };
        let century = signed(self.century);
        if century == 0 || (self.year != 0 && self.year_has_century) {
            let year = signed(self.year);
            return if year < 0 { year + 1 } else { year };
        }
        // A century runs from its year 01 to its year 00. Alone, it means its earliest year.
        let year_of_century = match given(self.year) {
            Some(year) => given(year % 100).unwrap_or(100),
            None if century > 0 => 1,
            None => 100,
        };
        let year =
            century.wrapping_abs().wrapping_sub(1).wrapping_mul(100).wrapping_add(year_of_century);
        if century > 0 { year } else { 1_i32.wrapping_sub(year) }
    }

    /// Takes the month and the day from the day of the year, where they are missing or 1.
    fn with_day_of_year(&self, date: PartialDate, day_of_year: i32) -> Result<PartialDate> {
        let [month, day] = [date.month, date.day].map(|field| field.filter(|value| *value > 1));
        if month.is_some() && day.is_some() {
            return Ok(date);
        }
        let year = date.year.unwrap_or(0);
        if year == 0 && self.bc == 0 {
            let message = "cannot calculate day of year without year information";
            return Err(SqlError::new(SqlState::INVALID_DATETIME, message));
        }
        if self.calendar == Some(Calendar::IsoWeek) {
            let day_before = iso_week_start(year, 1).wrapping_sub(1);
            return PartialDate::from_julian_day(day_before.wrapping_add(day_of_year));
        }
        // A day beyond the end of the year lands in month 13, which fails validation.
        let (mut found_month, mut found_day) = (1, day_of_year);
        for length in (1..=12).map(|month| days_in_month(year.into(), month).cast_signed()) {
            if found_day <= length {
                break;
            }
            (found_month, found_day) = (found_month + 1, found_day - length);
        }
        Ok(PartialDate { month: month.or(Some(found_month)), day: day.or(Some(found_day)), ..date })
    }
}

impl PartialDate {
    fn from_julian_day(day: i32) -> Result<Self> {
        if WRAPPING_JULIAN_DAYS.contains(&day) {
            return Err(SqlError::unsupported("dates before 4801 BC"));
        }
        let elapsed = i64::from(day.wrapping_sub(FIRST_JULIAN_DAY).cast_unsigned());
        let (year, month, day) =
            civil_from_days(elapsed + i64::from(FIRST_JULIAN_DAY) - UNIX_EPOCH);
        let year = i32::try_from(year).ok();
        Ok(Self { year, month: Some(month.cast_signed()), day: Some(day.cast_signed()) })
    }

    /// Adds a time of day, or returns `None` if the month or the day is out of range.
    fn at(self, micros: i64) -> Option<Civil> {
        let up_to = |field: Option<i32>, last| {
            u32::try_from(field.unwrap_or(1)).ok().filter(|value| (1..=last).contains(value))
        };
        let year = i64::from(self.year.unwrap_or(0));
        let month = up_to(self.month, 12)?;
        // Without a year, a day beyond the end of its month carries into the next month.
        let day = up_to(self.day, self.year.map_or(31, |_| days_in_month(year, month)))?;
        let (year, month, day) = civil_from_days(days_from_civil(year, month, day));
        Some(Civil { year, month, day, micros })
    }
}

fn given(field: i32) -> Option<i32> {
    (field != 0).then_some(field)
}
