//! The numeric tokens of dates, times and intervals: integers, fractions, clocks and UTC offsets.

use std::str::FromStr;

use super::error::InputError::{FieldOverflow, OffsetOverflow, Syntax};
use super::error::{InputResult, require};
use crate::datum::civil::{HOUR, MINUTE, SECOND};

/// Splits a text after its leading digits.
pub(crate) fn split_digits(text: &str) -> (&str, &str) {
    let digits = text.bytes().take_while(u8::is_ascii_digit).count();
    text.split_at_checked(digits).unwrap_or((text, ""))
}

/// Reads an integer with an optional sign, and returns it with the rest of the text. Without digits
/// the value is 0 and nothing is consumed, which is why `10::30` is a valid time.
pub(crate) fn leading_int<T: FromStr + Default>(text: &str) -> InputResult<(T, &str)> {
    let (digits, rest) = split_digits(text.strip_prefix(['+', '-']).unwrap_or(text));
    if digits.is_empty() {
        return Ok((T::default(), text));
    }
    let value = text.strip_suffix(rest).and_then(|number| number.parse().ok());
    Ok((value.ok_or(FieldOverflow)?, rest))
}

/// Parses what follows the integer part of a number: nothing, or a point and any number of digits.
pub(crate) fn fraction(text: &str) -> InputResult<f64> {
    match text.strip_prefix('.').map(split_digits) {
        None if text.is_empty() => Ok(0.0),
        Some(("", "")) => Ok(0.0),
        Some((_, "")) => text.parse().or(Err(Syntax)),
        _ => Err(Syntax),
    }
}

/// Parses a [`fraction`] of a second as microseconds. It rounds in binary, as PostgreSQL does.
pub(super) fn fraction_micros(text: &str) -> InputResult<i64> {
    Ok(truncate((fraction(text)? * 1e6).round_ties_even()))
}

/// Converts a float to an integer, towards zero. It saturates.
#[expect(clippy::cast_possible_truncation, reason = "truncation is the purpose")]
pub(crate) fn truncate(value: f64) -> i64 {
    value as i64
}

/// A time of day, or the time part of an interval.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Clock {
    pub(super) hour: i64,
    pub(super) minute: i64,
    pub(super) second: i64,
    pub(super) micros: i64,
}

impl Clock {
    /// Parses `h:m`, `h:m:s`, `h:m:s.f` or `m:s.f`. With `minutes_first`, `h:m` is `m:s` instead.
    pub(crate) fn parse(text: &str, minutes_first: bool) -> InputResult<Self> {
        let (first, rest) = leading_int::<i64>(text)?;
        let (second, rest) = leading_int::<i32>(rest.strip_prefix(':').ok_or(Syntax)?)?;
        let (hour, minute, second, rest) = match rest.strip_prefix(':') {
            Some(rest) => {
                let (third, rest) = leading_int::<i32>(rest)?;
                (first, second.into(), third, rest)
            }
            None if rest.is_empty() && !minutes_first => (first, second.into(), 0, rest),
            None => (0, first, second, rest),
        };
        let clock = Self { hour, minute, second: second.into(), micros: fraction_micros(rest)? };
        require(clock.has_valid_fields(), FieldOverflow)?;
        Ok(clock)
    }

    /// Splits the microseconds since midnight.
    pub(super) fn from_micros(micros: i64) -> Self {
        Self {
            hour: micros / HOUR,
            minute: micros / MINUTE % 60,
            second: micros / SECOND % 60,
            micros: micros % SECOND,
        }
    }

    /// Returns the length in microseconds.
    pub(crate) fn to_micros(self) -> InputResult<i64> {
        let rest = self.minute * MINUTE + self.second * SECOND + self.micros;
        self.hour.checked_mul(HOUR).and_then(|hours| hours.checked_add(rest)).ok_or(FieldOverflow)
    }

    /// Checks that this is a time of day. That includes a leap second and `24:00:00`.
    pub(super) fn check_time_of_day(self) -> InputResult<()> {
        require(self.has_valid_fields() && self.to_micros()? <= 24 * HOUR, FieldOverflow)
    }

    fn has_valid_fields(self) -> bool {
        self.hour >= 0 && (0..60).contains(&self.minute) && (0..=60).contains(&self.second)
    }
}

/// Parses the `h`, `hmm`, `h:m` or `h:m:s` after the sign of a UTC offset as seconds.
pub(super) fn offset(negative: bool, text: &str) -> InputResult<i32> {
    let int = |text| leading_int::<i32>(text).or(Err(OffsetOverflow));
    let (mut hours, mut rest) = int(text)?;
    let (mut minutes, mut seconds) = (0, 0);
    if let Some(after) = rest.strip_prefix(':') {
        (minutes, rest) = int(after)?;
        if let Some(after) = rest.strip_prefix(':') {
            (seconds, rest) = int(after)?;
        }
    } else if rest.is_empty() && text.len() > 2 {
        (hours, minutes) = (hours / 100, hours % 100);
    }
    let in_range =
        (0..16).contains(&hours) && (0..60).contains(&minutes) && (0..60).contains(&seconds);
    require(in_range, OffsetOverflow)?;
    require(rest.is_empty(), Syntax)?;
    let size = hours * 3600 + minutes * 60 + seconds;
    Ok(if negative { -size } else { size })
}

/// Parses an [`offset`] together with its sign.
pub(super) fn signed_offset(text: &str) -> InputResult<i32> {
    offset(text.starts_with('-'), text.strip_prefix(['+', '-']).ok_or(Syntax)?)
}
