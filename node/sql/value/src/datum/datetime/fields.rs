//! The calendar fields of a date and time, and the rules that assign numbers to them.
//!
//! The meaning of a number depends on its length, on the fields that are already set, and on the
//! field order of `DateStyle`. Ranges are checked at the end, because a later token may move a
//! number to another field, as the month name in `8 jan` does.

use super::context::DateOrder;
use super::error::InputError::{FieldOverflow, MonthOrDayOverflow, Syntax};
use super::error::{InputResult, require};
use super::keyword::{Keyword, Meridiem, keyword, month_by_prefix};
use super::number::{Clock, fraction, fraction_micros, leading_int, split_digits, truncate};
use super::unit::Unit;
use crate::datum::civil::{self, Civil};

/// A set of the parts of a text. Giving a part twice is a syntax error.
pub(super) type Parts = u16;

const YEAR: Parts = 1;
pub(super) const MONTH: Parts = 1 << 1;
pub(super) const DAY: Parts = 1 << 2;
const HOUR: Parts = 1 << 3;
const MINUTE: Parts = 1 << 4;
const SECOND: Parts = 1 << 5;
const FRACTION: Parts = 1 << 6;
pub(super) const ZONE: Parts = 1 << 7;
/// An abbreviation of a daylight saving time, or the word `dst`.
pub(super) const DAYLIGHT: Parts = 1 << 8;
pub(super) const MERIDIEM: Parts = 1 << 9;
pub(super) const ERA: Parts = 1 << 10;
pub(super) const WEEKDAY: Parts = 1 << 11;
pub(super) const SPECIAL: Parts = 1 << 12;
/// An abbreviation whose offset depends on the date. Unlike other zones, it cannot precede one.
pub(super) const HISTORICAL: Parts = 1 << 13;
pub(super) const DATE: Parts = YEAR | MONTH | DAY;
pub(super) const TIME: Parts = HOUR | MINUTE | SECOND | FRACTION;

/// The fields read so far.
#[derive(Debug, Default)]
pub(super) struct Fields {
    order: DateOrder,
    /// Whether the extensions apply.
    pub(super) extended: bool,
    seen: Parts,
    year: i64,
    month: i64,
    day: i64,
    day_of_year: Option<i64>,
    pub(super) clock: Clock,
    pub(super) meridiem: Option<Meridiem>,
    pub(super) bc: bool,
    /// Whether the year has at most two digits, and so means 1970 to 2069.
    short_year: bool,
    /// Whether the date is from a Julian day, so that its year needs no era or century.
    julian: bool,
    /// Whether the month is a token of its own, given by name.
    named_month: bool,
}

impl Fields {
    pub(super) fn new(order: DateOrder, extended: bool) -> Self {
        Self { order, extended, ..Self::default() }
    }

    pub(super) fn has(&self, parts: Parts) -> bool {
        self.seen & parts == parts
    }

    pub(super) fn has_any(&self, parts: Parts) -> bool {
        self.seen & parts != 0
    }

    /// Records that the text gives these parts, which it must not have given before.
    pub(super) fn claim(&mut self, parts: Parts) -> InputResult<()> {
        // Extension: the last of several zones applies, as in Go's `-0700 MST`.
        let repeatable = if self.extended { ZONE } else { 0 };
        require(!self.has_any(parts & !repeatable), Syntax)?;
        self.seen |= parts;
        Ok(())
    }

    /// Sets the date to a number of days since 1970-01-01.
    pub(super) fn set_date(&mut self, days: i64) {
        let (year, month, day) = civil::civil_from_days(days);
        (self.year, self.month, self.day) = (year, month.into(), day.into());
    }

    pub(super) fn set_julian_day(&mut self, day: i32) {
        self.set_date(i64::from(day) + i64::from(civil::MIN_DATE));
        self.julian = true;
    }

    /// Takes the name of a month. A number that was taken for the month becomes the day.
    pub(super) fn month_name(&mut self, month: i32) -> InputResult<()> {
        let was_day = self.has(MONTH) && !self.named_month && (1..=31).contains(&self.month);
        self.claim(if was_day { DAY } else { MONTH })?;
        if was_day {
            self.day = self.month;
        }
        (self.month, self.named_month) = (month.into(), true);
        Ok(())
    }

    /// Takes a token that completes the date, such as `2024-01-02`, `2-jan-24` or `2024.002`.
    pub(super) fn separated_date(&mut self, text: &str) -> InputResult<()> {
        // Extension: a whole date may follow the time or the era.
        let before = if self.extended && !self.has_any(DATE) { self.seen } else { ZONE };
        let parts = split_date(text)?;
        let is_name = |part: &&str| part.starts_with(|c: char| c.is_ascii_alphabetic());
        let mut named_month = false;
        for name in parts.iter().copied().filter(is_name) {
            self.month = match keyword(name) {
                Some(Keyword::Month(month)) => month,
                // Extension: any word that starts like a month.
                _ => month_by_prefix(name).filter(|_| self.extended).ok_or(Syntax)?,
            }
            .into();
            self.claim(MONTH)?;
            named_month = true;
        }
        for number in parts.iter().filter(|part| !is_name(part)) {
            self.date_number(number, named_month)?;
        }
        require(self.seen & !before == DATE, Syntax)
    }

    /// Takes a number without a label in a date or timestamp.
    pub(super) fn number(&mut self, text: &str) -> InputResult<()> {
        match text.find('.') {
            Some(_) if !self.has_any(DATE) => self.separated_date(text),
            Some(3..) => self.basic_time(text),
            _ if text.len() >= 6 && !(self.has_any(DATE) && self.has_any(TIME)) => self.basic(text),
            _ => self.date_number(text, self.named_month),
        }
    }

    /// Takes a number for the next field of the date, or for the time once the date is complete.
    fn date_number(&mut self, text: &str, named_month: bool) -> InputResult<()> {
        let (value, rest) = leading_int::<i32>(text)?;
        require(rest.len() < text.len(), Syntax)?;
        if !rest.is_empty() {
            self.clock.micros = fraction_micros(rest)?;
        }
        let (value, is_long) = (i64::from(value), text.len() >= 3);
        let is_year = is_long || self.order == DateOrder::Ymd;
        let is_day = (1..=31).contains(&value);
        let part = match (self.has(YEAR), self.has(MONTH), self.has(DAY)) {
            (true, false, false) if text.len() == 3 && (1..=366).contains(&value) => {
                self.day_of_year = Some(value);
                return self.claim(MONTH | DAY);
            }
            (false, false, false) if is_year => YEAR,
            (false, false, false) if self.order == DateOrder::Dmy => DAY,
            (false, false, _) | (true, false, false) => MONTH,
            (false, true, false) if named_month && is_year => YEAR,
            // Extension: in the order YMD, also a short year that cannot be a day.
            (true, true, false)
                if named_month && self.short_year && (is_long || self.extended && !is_day) =>
            {
                // The first number of `08-jan-1999` was the day after all.
                (self.day, self.year, self.short_year) = (self.year, value, !is_long);
                return self.claim(DAY);
            }
            (_, true, false) => DAY,
            (false, true, true) => YEAR,
            (true, true, true) => return self.basic_time(text),
            (true, false, true) => return Err(Syntax),
        };
        match part {
            YEAR => (self.year, self.short_year) = (value, !is_long),
            MONTH => self.month = value,
            _ => self.day = value,
        }
        self.claim(part)
    }

    /// Takes a date or a time in the basic format of ISO 8601, which has no separators.
    pub(super) fn basic(&mut self, text: &str) -> InputResult<()> {
        if self.has(DATE) || text.len() < 6 || text.contains('.') {
            return self.basic_time(text);
        }
        let (year, month_and_day) = text.split_at_checked(text.len() - 4).ok_or(Syntax)?;
        self.claim(DATE)?;
        // A year that overflows is reported with the other ranges.
        self.year = leading_int(year).map_or(i32::MAX, |(year, _)| year).into();
        (self.month, self.day) = (two_digits(month_and_day, 0), two_digits(month_and_day, 2));
        self.short_year |= year.len() == 2;
        Ok(())
    }

    /// Takes `hhmm` or `hhmmss`, with an optional fraction. PostgreSQL does not check the ranges of
    /// these fields in a timestamp.
    pub(super) fn basic_time(&mut self, text: &str) -> InputResult<()> {
        let (whole, rest) = text.split_at(text.find('.').unwrap_or(text.len()));
        require(matches!(whole.len(), 4 | 6), Syntax)?;
        if !rest.is_empty() {
            self.clock.micros = fraction_micros(rest)?;
        }
        let [hour, minute, second] = [0, 2, 4].map(|at| two_digits(whole, at));
        self.clock = Clock { hour, minute, second, ..self.clock };
        self.claim(TIME)
    }

    /// Takes a number that follows the name of its field.
    pub(super) fn labelled(&mut self, unit: Unit, text: &str) -> InputResult<()> {
        let (value, rest) = leading_int::<i32>(text)?;
        let (field, part) = match unit {
            Unit::Julian => {
                self.set_julian_day(value);
                if rest.is_empty() {
                    return self.claim(DATE);
                }
                self.clock = Clock::from_micros(truncate(fraction(rest)? * 86_400e6));
                return self.claim(DATE | TIME);
            }
            Unit::Second if !rest.is_empty() => {
                self.clock.micros = fraction_micros(rest)?;
                (&mut self.clock.second, SECOND | FRACTION)
            }
            _ if !rest.is_empty() => return Err(Syntax),
            Unit::Year => (&mut self.year, YEAR),
            Unit::Month if self.has(MONTH | HOUR) => (&mut self.clock.minute, MINUTE),
            Unit::Month => (&mut self.month, MONTH),
            Unit::Day => (&mut self.day, DAY),
            Unit::Hour => (&mut self.clock.hour, HOUR),
            Unit::Minute => (&mut self.clock.minute, MINUTE),
            Unit::Second => (&mut self.clock.second, SECOND),
            _ => return Err(Syntax),
        };
        *field = value.into();
        self.claim(part)
    }

    /// Applies the era, the century and the half of the day, and checks the fields that are set.
    pub(super) fn resolve(&mut self) -> InputResult<()> {
        if self.has(YEAR) && !self.julian {
            self.year = match self.year {
                0..70 if self.short_year && !self.bc => self.year + 2000,
                70..100 if self.short_year && !self.bc => self.year + 1900,
                year if year <= 0 => return Err(FieldOverflow),
                year if self.bc => 1 - year,
                year => year,
            };
        }
        if let Some(day) = self.day_of_year {
            self.set_date(civil::days_from_civil(self.year, 1, 1) + day - 1);
        }
        require(!self.has(MONTH) || (1..=12).contains(&self.month), MonthOrDayOverflow)?;
        require(!self.has(DAY) || (1..=31).contains(&self.day), MonthOrDayOverflow)?;
        if let Some(Civil { year, month, day, .. }) = self.date() {
            require(day <= civil::days_in_month(year, month), FieldOverflow)?;
        }
        self.clock.hour = match (self.meridiem, self.clock.hour) {
            (None, hour) => hour,
            (Some(Meridiem::Am), hour @ ..=12) => hour % 12,
            (Some(Meridiem::Pm), hour @ ..=12) => hour % 12 + 12,
            // Extension: a redundant PM, as in `15:00 PM`.
            (Some(Meridiem::Pm), hour) if self.extended => hour,
            _ => return Err(FieldOverflow),
        };
        Ok(())
    }

    /// Returns the midnight of the date, if the date is complete.
    pub(super) fn date(&self) -> Option<Civil> {
        let (month, day) = (self.month.try_into().ok()?, self.day.try_into().ok()?);
        self.has(DATE).then_some(Civil { year: self.year, month, day, micros: 0 })
    }
}

/// Splits a date into its runs of digits and of letters. The character after a run is a separator,
/// whatever it is, and only one may end the date.
fn split_date(mut text: &str) -> InputResult<Vec<&str>> {
    let mut parts = Vec::with_capacity(3);
    while !text.is_empty() {
        text = text.trim_start_matches(|c: char| !c.is_ascii_alphanumeric());
        let letters = text.bytes().take_while(u8::is_ascii_alphabetic).count();
        let (part, rest) = if letters > 0 { text.split_at(letters) } else { split_digits(text) };
        require(!part.is_empty(), Syntax)?;
        parts.push(part);
        text = rest.get(1..).unwrap_or_default();
    }
    Ok(parts)
}

/// Returns the number in the two bytes from `at`, or 0 if there is none.
fn two_digits(text: &str, at: usize) -> i64 {
    let number = text.get(at..at + 2).and_then(|pair| leading_int(pair).ok());
    number.map_or(0, |(value, _)| value)
}
