//! ISO 8601 durations: `P1Y2M3DT4H5M6S`, and the alternative formats `P0001-02-03T04:05:06` and
//! `P00010203T040506`. The date and the time may each have any of the three formats.

use super::sum::{Quantity, Sum};
use crate::datum::datetime::error::InputError::{FieldOverflow, Syntax};
use crate::datum::datetime::error::{InputResult, require};
use crate::datum::datetime::number::{split_digits, truncate};
use crate::datum::datetime::unit::Unit;

/// The largest number that PostgreSQL accepts. The integer part of a larger float may be inexact.
const MAX_NUMBER: f64 = 1e15;

/// The syntax of the date or of the time.
struct Section {
    designators: &'static [(char, Unit)],
    /// The fields of the alternative formats.
    fields: [Unit; 3],
    separator: char,
    /// The number of digits in the alternative format without separators.
    basic_digits: usize,
    /// The unit that PostgreSQL gives to a fraction after those digits.
    basic_fraction: Unit,
    /// Whether another section may follow an alternative format.
    is_date: bool,
}

const DATE: Section = Section {
    designators: &[('Y', Unit::Year), ('M', Unit::Month), ('W', Unit::Week), ('D', Unit::Day)],
    fields: [Unit::Year, Unit::Month, Unit::Day],
    separator: '-',
    basic_digits: 8,
    basic_fraction: Unit::Day,
    is_date: true,
};

const TIME: Section = Section {
    designators: &[('H', Unit::Hour), ('M', Unit::Minute), ('S', Unit::Second)],
    fields: [Unit::Hour, Unit::Minute, Unit::Second],
    separator: ':',
    basic_digits: 6,
    basic_fraction: Unit::Microsecond,
    is_date: false,
};

/// Decodes a duration.
pub(super) fn decode(text: &str, extended: bool) -> InputResult<Sum> {
    // Extension: lower case, and white space around the text.
    let text = if extended { &text.trim().to_ascii_uppercase() } else { text };
    let rest = text.strip_prefix('P').filter(|rest| !rest.is_empty()).ok_or(Syntax)?;
    let mut decoder = Decoder { rest, extended, sum: Sum::default() };
    decoder.section(&DATE)?;
    while decoder.skip('T') {
        decoder.section(&TIME)?;
    }
    Ok(decoder.sum)
}

struct Decoder<'a> {
    rest: &'a str,
    extended: bool,
    sum: Sum,
}

impl Decoder<'_> {
    fn skip(&mut self, c: char) -> bool {
        self.rest.strip_prefix(c).map(|rest| self.rest = rest).is_some()
    }

    /// Reads up to the next `T` or the end.
    fn section(&mut self, section: &Section) -> InputResult<()> {
        let mut is_first = true;
        while !self.rest.is_empty() && !self.rest.starts_with('T') {
            let digits = split_digits(self.rest.strip_prefix('-').unwrap_or(self.rest)).0.len();
            let quantity = self.quantity()?;
            match section.designators.iter().find(|(letter, _)| self.skip(*letter)) {
                Some((_, unit)) => self.sum.add(quantity, *unit)?,
                None if !is_first => return Err(Syntax),
                None if digits == section.basic_digits && self.ends(section) => {
                    return self.basic(section, quantity);
                }
                None => return self.separated(section, quantity),
            }
            is_first = false;
        }
        Ok(())
    }

    fn ends(&self, section: &Section) -> bool {
        self.rest.is_empty() || section.is_date && self.rest.starts_with('T')
    }

    fn basic(&mut self, section: &Section, quantity: Quantity) -> InputResult<()> {
        let Quantity { whole, fraction } = quantity;
        let values = [whole / 10_000, whole / 100 % 100, whole % 100];
        for (value, unit) in values.into_iter().zip(section.fields) {
            self.sum.add(value.into(), unit)?;
        }
        self.sum.add(Quantity { whole: 0, fraction }, section.basic_fraction)
    }

    fn separated(&mut self, section: &Section, first: Quantity) -> InputResult<()> {
        require(self.ends(section) || self.rest.starts_with(section.separator), Syntax)?;
        let [largest, smaller @ ..] = section.fields;
        self.sum.add(first, largest)?;
        for unit in smaller {
            if self.skip(section.separator) {
                let quantity = self.quantity()?;
                self.sum.add(quantity, unit)?;
            }
        }
        require(self.ends(section), Syntax)
    }

    /// Reads a decimal number with an optional exponent.
    fn quantity(&mut self) -> InputResult<Quantity> {
        // Extension: a plus sign.
        let signs: &[char] = if self.extended { &['-', '+'] } else { &['-'] };
        let mut rest = split_digits(self.rest.strip_prefix(signs).unwrap_or(self.rest)).1;
        if let Some(fraction) = rest.strip_prefix('.') {
            rest = split_digits(fraction).1;
        }
        if let Some(exponent) = rest.strip_prefix(['e', 'E']) {
            rest = split_digits(exponent.strip_prefix(['+', '-']).unwrap_or(exponent)).1;
        }
        let number = self.rest.strip_suffix(rest).and_then(|number| number.parse::<f64>().ok());
        let number = number.filter(|it| it.is_finite() && !it.is_subnormal()).ok_or(Syntax)?;
        require(number.abs() <= MAX_NUMBER, FieldOverflow)?;
        self.rest = rest;
        Ok(Quantity { whole: truncate(number), fraction: number.fract() })
    }
}
