//! The decoder of intervals in PostgreSQL's own form, `1 day 2 hours ago`, and in the SQL
//! standard's, `1-2 3 4:05:06`. It reads from right to left, because a unit follows its number.

use super::modifier::Modifier;
use super::sum::{Quantity, Sum};
use crate::datum::datetime::error::InputError::{FieldOverflow, Syntax};
use crate::datum::datetime::error::{InputResult, require};
use crate::datum::datetime::lexer::{LexerOptions, Token, tokenize};
use crate::datum::datetime::number::{Clock, fraction, leading_int, split_digits};
use crate::datum::datetime::unit::{Unit, interval_unit};

/// PostgreSQL's limit on the length of the tokens of an interval.
const MAX_BYTES: usize = 255;

/// A set of units. Giving a unit twice is a syntax error.
type Units = u32;

const fn only(unit: Unit) -> Units {
    1 << unit as u32
}

const SUBSECONDS: Units = only(Unit::Millisecond) | only(Unit::Microsecond);
const CLOCK_UNITS: Units = only(Unit::Hour) | only(Unit::Minute) | only(Unit::Second) | SUBSECONDS;
/// The forms `h:m:s` and `y-m`, which the extensions count as units of their own.
const CLOCK: Units = 1 << 30;
const YEAR_MONTH: Units = 1 << 31;

/// Decodes an interval. The modifier gives the unit of a last number that has none.
pub(super) fn decode(text: &str, modifier: Modifier, extended: bool) -> InputResult<Sum> {
    let text = text.to_ascii_lowercase();
    let options = LexerOptions { max_bytes: MAX_BYTES, is_interval: true, extended };
    let unit = Some(modifier.last_field());
    let mut decoder = Decoder { modifier, extended, sum: Sum::default(), seen: 0, unit };
    let mut ago = false;
    for token in tokenize(&text, options)?.into_iter().rev() {
        match token {
            Token::Number(text) | Token::Compound(text) => decoder.number(false, text)?,
            Token::Clock(text) => decoder.clock(decoder.clock_micros(text)?)?,
            Token::Signed { negative, digits } => match decoder.clock_micros(digits) {
                Ok(micros) => decoder.clock(if negative { -micros } else { micros })?,
                Err(_) => decoder.number(negative, digits)?,
            },
            Token::Word("ago") => {
                ago = true;
                // Extension: a number without a unit before `ago`.
                decoder.unit = decoder.unit.filter(|_| extended);
            }
            Token::Word(word) => decoder.unit = Some(interval_unit(word).ok_or(Syntax)?),
        }
    }
    require(decoder.seen != 0, Syntax)?;
    if ago { decoder.sum.negated().ok_or(FieldOverflow) } else { Ok(decoder.sum) }
}

struct Decoder {
    modifier: Modifier,
    extended: bool,
    sum: Sum,
    seen: Units,
    /// The unit of the next number to the left.
    unit: Option<Unit>,
}

impl Decoder {
    fn claim(&mut self, units: Units) -> InputResult<()> {
        require(self.seen & units == 0, Syntax)?;
        self.seen |= units;
        Ok(())
    }

    fn clock_micros(&self, text: &str) -> InputResult<i64> {
        Clock::parse(text, self.modifier.is_minute_to_second())?.to_micros()
    }

    fn clock(&mut self, micros: i64) -> InputResult<()> {
        self.unit = Some(Unit::Day);
        // Extension: a clock beside units of time, as in `1 hour 00:30:00`.
        if self.extended {
            self.sum.add(micros.into(), Unit::Microsecond)?;
            return self.claim(CLOCK);
        }
        // As in PostgreSQL, this drops the half day of `01:00 1.5 days`.
        self.sum.micros = micros;
        self.claim(CLOCK_UNITS)
    }

    fn number(&mut self, negative: bool, text: &str) -> InputResult<()> {
        let (digits, rest) = split_digits(text);
        let size = if digits.is_empty() { Ok(0) } else { digits.parse::<u64>() };
        let size = i128::from(size.or(Err(FieldOverflow))?);
        let whole = i64::try_from(if negative { -size } else { size }).or(Err(FieldOverflow))?;
        if let Some(months) = rest.strip_prefix('-') {
            return self.year_month(negative, whole, months);
        }
        let fraction = if negative { -fraction(rest)? } else { fraction(rest)? };
        let unit = self.unit.ok_or(Syntax)?;
        self.sum.add(Quantity { whole, fraction }, unit)?;
        if unit == Unit::Hour {
            self.unit = Some(Unit::Day);
        }
        // Extension: a fraction of a second beside smaller units, as in `1.5s 20ms`.
        let has_subseconds = unit == Unit::Second && fraction != 0.0 && !self.extended;
        self.claim(only(unit) | if has_subseconds { SUBSECONDS } else { 0 })
    }

    /// Takes the form `y-m`, whose sign applies to both numbers.
    fn year_month(&mut self, negative: bool, years: i64, months: &str) -> InputResult<()> {
        let (months, rest) = leading_int::<i32>(months)?;
        // Extension: more than 11 months, and a further quantity of months.
        require(months >= 0 && (months < 12 || self.extended), FieldOverflow)?;
        require(rest.is_empty(), Syntax)?;
        let months = i64::from(if negative { -months } else { months });
        let total = years.checked_mul(12).and_then(|total| total.checked_add(months));
        self.sum.add(total.ok_or(FieldOverflow)?.into(), Unit::Month)?;
        self.unit = Some(Unit::Month);
        self.claim(if self.extended { YEAR_MONTH } else { only(Unit::Month) })
    }
}
