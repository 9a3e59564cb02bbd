//! A cursor that reads the numbers and words of a date from text.

use crdb_value::{Result, SqlError, SqlState};

use super::template::is_space;

const FILL_MODE_HINT: &str =
    "If your source string is not fixed-width, try using the \"FM\" modifier.";

/// A position in the text. The `name` that its methods take is the pattern's, for errors.
pub(super) struct Scanner<'a> {
    rest: &'a str,
    previous: Option<char>,
}

/// An integer read from the text.
pub(super) struct Integer {
    pub(super) value: i32,
    /// The number of characters read, including a sign and leading whitespace.
    pub(super) length: usize,
}

impl<'a> Scanner<'a> {
    pub(super) fn new(text: &'a str) -> Self {
        Self { rest: text, previous: None }
    }

    pub(super) fn peek(&self) -> Option<char> {
        self.rest.chars().next()
    }

    /// Returns the last character that was consumed.
    pub(super) fn previous(&self) -> Option<char> {
        self.previous
    }

    fn advance(&mut self, bytes: usize) {
        if let Some((consumed, rest)) = self.rest.split_at_checked(bytes) {
            self.previous = consumed.chars().next_back().or(self.previous);
            self.rest = rest;
        }
    }

    /// Consumes the next character if `accept` holds for it.
    pub(super) fn take_if(&mut self, accept: impl FnOnce(char) -> bool) -> Option<char> {
        self.peek().filter(|next| accept(*next)).inspect(|next| self.advance(next.len_utf8()))
    }

    pub(super) fn skip_char(&mut self) {
        self.take_if(|_| true);
    }

    /// Consumes whitespace and returns its length.
    pub(super) fn skip_spaces(&mut self) -> usize {
        let length = self.rest.len() - self.rest.trim_start_matches(is_space).len();
        self.advance(length);
        length
    }

    /// Reads an integer of exactly `width` characters if `fixed`, and of any length otherwise.
    pub(super) fn integer(&mut self, name: &str, width: usize, fixed: bool) -> Result<Integer> {
        let spaces = self.skip_spaces();
        let rest = self.rest.as_bytes();
        let window = rest.get(..width).unwrap_or(rest);
        let invalid = || invalid_value(&String::from_utf8_lossy(window), name);
        let too_short = |error: SqlError, length: usize, verb: &str| {
            let detail = format!("Field requires {width} characters, but only {length} {verb}.");
            Err(error.with_detail(detail).with_hint(FILL_MODE_HINT))
        };
        if fixed && window.len() < width {
            let message = format!("source string too short for \"{name}\" formatting field");
            let error = SqlError::new(SqlState::INVALID_DATETIME, message);
            return too_short(error, window.len(), "remain");
        }
        let (value, length) = match leading_integer(if fixed { window } else { rest }) {
            Some((_, length)) if fixed && length < width => {
                return too_short(invalid(), length, "could be parsed");
            }
            Some(found) => found,
            // Whitespace alone is a zero in a fixed-width field.
            None if fixed && spaces > 0 => (0, 0),
            None => return Err(invalid().with_detail("Value must be an integer.")),
        };
        self.advance(length);
        let value = i32::try_from(value).map_err(|_| {
            let detail = format!("Value must be in the range {} to {}.", i32::MIN, i32::MAX);
            let message = format!("value for \"{name}\" in source string is out of range");
            SqlError::new(SqlState::DATETIME_OVERFLOW, message).with_detail(detail)
        })?;
        Ok(Integer { value, length: spaces + length })
    }

    /// Reads the year of `Y,YYY`.
    pub(super) fn year_with_comma(&mut self) -> Result<i32> {
        let parts = self.wrapping_integer(usize::MAX).and_then(|thousands| {
            self.take_if(|next| next == ',')?;
            Some((thousands, self.wrapping_integer(3)?))
        });
        let (thousands, units) = parts.ok_or_else(|| {
            SqlError::new(SqlState::INVALID_DATETIME, "invalid input string for \"Y,YYY\"")
        })?;
        Ok(thousands.wrapping_mul(1000).wrapping_add(units))
    }

    /// Reads an integer of at most `width` characters, and keeps its low 32 bits like `sscanf`.
    #[expect(clippy::cast_possible_truncation, reason = "PostgreSQL truncates too")]
    fn wrapping_integer(&mut self, width: usize) -> Option<i32> {
        self.skip_spaces();
        let rest = self.rest.as_bytes();
        let (value, length) = leading_integer(rest.get(..width).unwrap_or(rest))?;
        self.advance(length);
        Some(value as i32)
    }

    /// Reads the longest of `words` that matches in any case, and returns its index.
    pub(super) fn word(&mut self, name: &str, words: &[&str]) -> Result<i32> {
        let matches = |word: &str| {
            self.rest.get(..word.len()).is_some_and(|it| it.eq_ignore_ascii_case(word))
        };
        let found = (0..).zip(words).filter(|(_, word)| matches(word));
        let Some((index, word)) = found.max_by_key(|(_, word)| word.len()) else {
            let value = self.rest.split(|next: char| next.is_ascii_whitespace()).next();
            return Err(invalid_value(value.unwrap_or_default(), name).with_detail(
                "The given value did not match any of the allowed values for this field.",
            ));
        };
        self.advance(word.len());
        Ok(index)
    }
}

/// Returns the value and length of the signed integer that starts `text`. The value saturates.
fn leading_integer(text: &[u8]) -> Option<(i64, usize)> {
    let (sign, unsigned) = match text {
        [b'-', rest @ ..] => (-1, rest),
        [b'+', rest @ ..] => (1, rest),
        _ => (1, text),
    };
    let digits = unsigned.iter().take_while(|byte| byte.is_ascii_digit());
    let (value, count) = digits.fold((0_i64, 0), |(value, count), digit| {
        (value.saturating_mul(10).saturating_add(sign * i64::from(digit - b'0')), count + 1)
    });
    (count > 0).then_some((value, text.len() - unsigned.len() + count))
}

fn invalid_value(value: &str, name: &str) -> SqlError {
    SqlError::new(SqlState::INVALID_DATETIME, format!("invalid value \"{value}\" for \"{name}\""))
}
