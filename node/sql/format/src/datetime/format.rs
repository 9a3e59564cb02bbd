//! `to_char` for timestamps and intervals.

use crdb_value::civil::{Civil, DAY, HOUR, MINUTE, SECOND, days_in_month};
use crdb_value::{Interval, Result, SqlError, SqlState};

use super::julian::{IsoDate, julian_day};
use super::names::{MONTHS, ROMAN_MONTHS, WEEKDAYS, eras, meridiems, spell};
use super::template::{
    self, Calendar, DateField, Field, Item, Mode, Pattern, TimeField, WordField, ZoneField,
};
use crate::numeral::{Case, ordinal_suffix};

/// The time zone in which a timestamp is shown.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Zone<'a> {
    /// The offset east of UTC.
    pub offset_seconds: i32,
    /// The abbreviation that `TZ` writes, such as `CEST`.
    pub abbreviation: &'a str,
}

/// Formats a local time. Without a zone, `TZ` is empty and the offset is zero.
///
/// SQL's `to_char` returns NULL for an empty template or an infinite timestamp, which the caller
/// must check.
pub fn format_timestamp(time: Civil, zone: Option<Zone<'_>>, template: &str) -> Result<String> {
    let out_of_range = || SqlError::new(SqlState::DATETIME_OVERFLOW, "timestamp out of range");
    let year = i32::try_from(time.year).map_err(|_| out_of_range())?;
    if !(1..=12).contains(&time.month)
        || !(1..=days_in_month(time.year, time.month)).contains(&time.day)
        || !(0..=DAY).contains(&time.micros)
    {
        return Err(out_of_range());
    }
    let value = Value {
        year,
        month: time.month.cast_signed(),
        day: time.day.cast_signed(),
        day_of_year: i32::try_from(time.day_of_year()).map_err(|_| out_of_range())?,
        micros: time.micros,
        anchor: Some(Anchor { weekday: time.weekday(), zone: zone.unwrap_or_default() }),
    };
    value.format(template)
}

/// Formats an interval. Patterns that need a calendar date, such as `Month`, fail with 22007.
///
/// SQL's `to_char` returns NULL for an empty template, which the caller must check.
pub fn format_interval(interval: Interval, template: &str) -> Result<String> {
    let Interval { months, days, micros } = interval;
    let day_of_year = months.wrapping_mul(30).wrapping_add(days);
    Value { year: months / 12, month: months % 12, day: days, day_of_year, micros, anchor: None }
        .format(template)
}

/// The fields of a timestamp or an interval. Each field of an interval may be negative.
struct Value<'a> {
    year: i32,
    month: i32,
    day: i32,
    day_of_year: i32,
    micros: i64,
    /// `None` for an interval.
    anchor: Option<Anchor<'a>>,
}

/// The fields that only a point in time has.
#[derive(Clone, Copy)]
struct Anchor<'a> {
    /// Sunday is 0.
    weekday: i64,
    zone: Zone<'a>,
}

impl Value<'_> {
    fn format(&self, template: &str) -> Result<String> {
        let mut output = String::with_capacity(template.len());
        for item in template::split(template, Mode::Lenient)? {
            match item {
                Item::Separator(character) | Item::Literal(character) => output.push(character),
                Item::Pattern(pattern) => output.push_str(&self.field(pattern)?),
            }
        }
        Ok(output)
    }

    fn field(&self, pattern: Pattern<'_>) -> Result<String> {
        let mut number = match pattern.field {
            Field::Time(field) => self.time(field, pattern.fill_mode),
            Field::Date(DateField::Quarter) if self.month == 0 => return Ok(String::new()),
            Field::Date(field) => self.date(field, pattern.fill_mode)?,
            Field::Word(field) => return self.word(field, pattern),
            Field::Zone(field) => return Ok(format_zone(self.anchor()?.zone, field, pattern)),
            Field::FixedFormat => return Ok(String::new()),
        };
        if let Some(case) = pattern.ordinal {
            number += &ordinal_suffix(&number, case)?;
        }
        Ok(number)
    }

    fn anchor(&self) -> Result<Anchor<'_>> {
        self.anchor.ok_or_else(|| {
            let message = "invalid format specification for an interval value";
            SqlError::new(SqlState::INVALID_DATETIME, message)
                .with_hint("Intervals are not tied to specific calendar dates.")
        })
    }

    fn time(&self, field: TimeField, fill_mode: bool) -> String {
        let hours = self.micros / HOUR;
        let two_digits = |value| zero_pad(value, 2 + usize::from(value < 0), fill_mode);
        let fraction = |digits: u8| {
            let value = self.micros % SECOND * 10_i64.pow(digits.into()) / SECOND;
            zero_pad(value, digits.into(), false)
        };
        match field {
            TimeField::Hour12 if hours % 12 == 0 => {
                zero_pad(12, 2 + usize::from(hours < 0), fill_mode)
            }
            TimeField::Hour12 => two_digits(hours % 12),
            TimeField::Hour24 => two_digits(hours),
            TimeField::Minute => two_digits(self.micros % HOUR / MINUTE),
            TimeField::Second => two_digits(self.micros % MINUTE / SECOND),
            TimeField::SecondOfDay => (self.micros / SECOND).to_string(),
            TimeField::Millisecond => fraction(3),
            TimeField::Microsecond => fraction(6),
            TimeField::Fraction(digits) => fraction(digits),
        }
    }

    fn date(&self, field: DateField, fill_mode: bool) -> Result<String> {
        let julian_day = || julian_day(self.year, self.month, self.day);
        let iso = || IsoDate::locate(julian_day(), self.year);
        let week_of = |day: i32| day.wrapping_sub(1) / 7 + 1;
        let year = self.year_of_era(self.year);
        // The width includes a minus sign, and only some patterns are widened for it.
        let (value, width): (i64, usize) = match field {
            DateField::Century => {
                let century = match self.anchor {
                    None => year / 100,
                    Some(_) if self.year > 0 => (year + 99) / 100,
                    Some(_) => -((year + 99) / 100),
                };
                (century, 2 + usize::from(century < 0))
            }
            DateField::Year(calendar, digits) => {
                let full = match calendar {
                    Calendar::Gregorian => year,
                    Calendar::IsoWeek => self.year_of_era(iso().year),
                };
                let shown = if digits < 4 { full % 10_i64.pow(digits.into()) } else { full };
                (shown, usize::from(digits) + usize::from(year < 0 && digits > 1))
            }
            DateField::YearWithComma => return Ok(format!("{},{:03}", year / 1000, year % 1000)),
            DateField::Quarter => (((self.month - 1) / 3 + 1).into(), 1),
            DateField::Month => (self.month.into(), 2 + usize::from(self.month < 0)),
            DateField::WeekOfYear(Calendar::Gregorian) => (week_of(self.day_of_year).into(), 2),
            DateField::WeekOfYear(Calendar::IsoWeek) => (iso().week.into(), 2),
            DateField::WeekOfMonth => (week_of(self.day).into(), 1),
            DateField::DayOfYear(Calendar::Gregorian) => (self.day_of_year.into(), 3),
            DateField::DayOfYear(Calendar::IsoWeek) => (iso().day_of_year.into(), 3),
            DateField::DayOfMonth => (self.day.into(), 2),
            DateField::DayOfWeek(Calendar::Gregorian) => (self.anchor()?.weekday + 1, 1),
            DateField::DayOfWeek(Calendar::IsoWeek) => ((self.anchor()?.weekday + 6) % 7 + 1, 1),
            DateField::JulianDay => (julian_day().into(), 1),
        };
        Ok(zero_pad(value, width, fill_mode))
    }

    /// Returns the number under which a year is shown: 1 for the year 0, which is 1 BC.
    fn year_of_era(&self, year: i32) -> i64 {
        if self.anchor.is_some() && year <= 0 { 1 - i64::from(year) } else { year.into() }
    }

    fn word(&self, field: WordField, pattern: Pattern<'_>) -> Result<String> {
        let name = |names, index, abbreviated| {
            let width = if abbreviated || pattern.translated { 0 } else { "September".len() };
            (spell(nth(names, index), abbreviated), width)
        };
        let month = i64::from(self.month);
        let (word, width) = match field {
            WordField::Meridiem { periods } => {
                (nth(&meridiems(periods), (self.micros % DAY >= 12 * HOUR).into()), 0)
            }
            WordField::Era { periods } => {
                self.anchor()?;
                (nth(&eras(periods), (self.year <= 0).into()), 0)
            }
            WordField::Month { abbreviated } => {
                self.anchor()?;
                name(MONTHS.as_slice(), month - 1, abbreviated)
            }
            WordField::Weekday { abbreviated } => {
                name(WEEKDAYS.as_slice(), self.anchor()?.weekday, abbreviated)
            }
            WordField::RomanMonth if self.year == 0 && month == 0 => ("", 0),
            WordField::RomanMonth => {
                // A negative interval counts back from December.
                let is_negative = month < 0 || (month == 0 && self.year < 0);
                let index = if is_negative { month } else { month - 1 };
                (nth(&ROMAN_MONTHS, index.rem_euclid(12)), "VIII".len())
            }
        };
        let width = if pattern.fill_mode { 0 } else { width };
        Ok(format!("{:width$}", pattern.case.apply(word)))
    }
}

fn format_zone(zone: Zone<'_>, field: ZoneField, pattern: Pattern<'_>) -> String {
    let sign = if zone.offset_seconds < 0 { '-' } else { '+' };
    let seconds = zone.offset_seconds.unsigned_abs();
    let (hours, minutes) = (seconds / 3600, seconds / 60 % 60);
    let width = if pattern.fill_mode { 1 } else { 2 };
    match field {
        ZoneField::Abbreviation if pattern.case == Case::Lower => {
            zone.abbreviation.to_ascii_lowercase()
        }
        ZoneField::Abbreviation => zone.abbreviation.to_owned(),
        ZoneField::Offset if seconds.is_multiple_of(3600) => format!("{sign}{hours:0width$}"),
        ZoneField::Offset => format!("{sign}{hours:0width$}:{minutes:02}"),
        ZoneField::Hours => format!("{sign}{hours:02}"),
        ZoneField::Minutes => format!("{minutes:02}"),
    }
}

fn zero_pad(value: i64, width: usize, fill_mode: bool) -> String {
    if fill_mode { value.to_string() } else { format!("{value:0width$}") }
}

fn nth(words: &[&'static str], index: i64) -> &'static str {
    usize::try_from(index).ok().and_then(|index| words.get(index)).copied().unwrap_or_default()
}
